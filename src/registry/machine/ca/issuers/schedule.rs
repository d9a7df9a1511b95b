//! When a new issuer takes over, and when deployed chains become outdated. The encoding of the [`AuthoritySet`] is
//! released, so these times have a row of their own, from protocol version 16.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Retirements;
use crate::limits::{CERTIFICATE_BACKDATE_S, CRL_PREPUBLICATION_S};
use crate::machine::{Executed, Machine, Snapshot};
use torrens_core::codec;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_registry::ca::certificate::begins;
use torrens_registry::directory::rules::WITH_CRL_PREPUBLICATION;
use torrens_registry::governance::authorities::{AuthoritySet, IssuerStatus};

const ROW: &[u8] = b"issuer-schedule";

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Schedule {
    /// The starting issuer, and since when it has published a CRL.
    published: Option<(u32, Timestamp)>,
    /// The issuer that `activate-issuer` has exempted from waiting.
    pub exempt: Option<u32>,
    /// When each issuer was last superseded, or certified again by the same root.
    pub replaced: BTreeMap<u32, Timestamp>,
}

impl Schedule {
    /// Returns `None` if the row is damaged.
    pub fn load(meta: &BTreeMap<Vec<u8>, Vec<u8>>) -> Option<Self> {
        meta.get(ROW).map_or_else(|| Some(Self::default()), |row| codec::decode(row, usize::MAX).ok())
    }

    /// Drops what no longer applies, and corrects times that `recover-time` has left in the future.
    pub fn reconcile(&mut self, set: &AuthoritySet, now: Timestamp) {
        let is = |number: u32, status| set.issuer(number).is_some_and(|issuer| issuer.status == status);
        let starting = self.published.filter(|(number, _)| is(*number, IssuerStatus::Starting));
        self.published = starting.map(|(number, since)| (number, since.min(now)));
        self.replaced.retain(|number, _| !is(*number, IssuerStatus::Retired));
        self.replaced.values_mut().for_each(|at| *at = now.min(*at));
    }

    /// Starts the wait, unless it has started.
    pub fn publish(&mut self, issuer: u32, now: Timestamp) {
        self.published.get_or_insert((issuer, now));
    }

    /// When the starting issuer takes over, once it has a CRL.
    ///
    /// No certificate outlives its chain. If a chain of the active issuer is about to expire, the wait therefore takes
    /// only a quarter of the remaining time, and leaves the rest for renewals.
    pub fn takeover(&self, set: &AuthoritySet) -> Option<Timestamp> {
        let (number, since) = self.published?;
        let next = set.issuer(number).filter(|issuer| issuer.status == IssuerStatus::Starting)?;
        if self.exempt == Some(number) {
            return Some(since);
        }
        let extended = set.trusted_certificates(next).filter_map(|new| {
            let same_root = set.active().certificates.iter().filter(|old| old.root == new.root);
            let end = same_root.map(|old| old.certificate.lifetime.not_after).max();
            end.filter(|end| *end < new.certificate.lifetime.not_after)
        });
        let end = extended.chain(set.expires(set.active())).min().unwrap_or(since);
        Some(since.later_by(CRL_PREPUBLICATION_S.min(end.seconds().saturating_sub(since.seconds()) / 4)))
    }
}

impl Machine {
    /// Changes the schedule and stores it. Before [`WITH_CRL_PREPUBLICATION`] it stays empty.
    pub(crate) fn change_schedule(&mut self, executed: &mut Executed, change: impl FnOnce(&mut Schedule)) {
        let mut next = self.issuers.schedule.clone();
        change(&mut next);
        if self.rules.in_force() >= WITH_CRL_PREPUBLICATION && next != self.issuers.schedule {
            executed.rows.push(Row::put(Table::Meta, ROW, codec::encode(&next)));
            executed.changed = true;
            self.issuers.schedule = next;
        }
    }
}

impl Snapshot {
    /// When the next issuer takes over, if it waits only for its CRL to reach relying parties.
    #[doc(hidden)]
    pub fn issuer_takeover(&self) -> Option<Timestamp> {
        self.attachment::<Schedule>().takeover(self.authorities())
    }

    /// When a chain that was delivered with the certificate at `position` became outdated: its root was retired or began
    /// to retire, or its issuer was superseded or certified again.
    #[doc(hidden)]
    pub fn chain_outdated(&self, position: u64) -> Option<Timestamp> {
        let set = self.authorities();
        let issuer = set.issuer_at(position);
        let issued = begins(self.certificates.issued(position)?)?.later_by(CERTIFICATE_BACKDATE_S);
        let plans = &self.attachment::<Retirements>().plans;
        let switched = issuer.certificates.iter().filter_map(|it| plans.get(&it.root));
        let switched = switched.filter(|plan| position <= plan.position).map(|plan| plan.switched);
        let retired = issuer.certificates.iter().filter_map(|it| set.root(it.root)?.retired);
        let replaced = self.attachment::<Schedule>().replaced.get(&issuer.number).copied();
        retired.chain(replaced).filter(|at| issued <= *at).chain(switched).min()
    }
}
