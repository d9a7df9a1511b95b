//! The timers of planned root retirements, from protocol version 18.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::limits::{CHAIN_SWITCH_GRACE_S, MAX_CERTIFICATE_DAYS, ROOT_PREPUBLICATION_S};
use crate::machine::{Executed, Machine, Snapshot};
use torrens_core::codec;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_registry::ca::constraints::Subjects;
use torrens_registry::directory::rules::WITH_PLANNED_RETIREMENT;
use torrens_registry::governance::authorities::{AuthoritySet, RetireRoot};

const ROW: &[u8] = b"root-retirements";

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Retirements {
    /// The root that was added last, and when. A root from before version 18 counts from the activation.
    newest_root: Option<(u32, Timestamp)>,
    /// By the number of the retiring root.
    pub plans: BTreeMap<u32, Plan>,
}

#[derive(Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) struct Plan {
    /// When chains stopped leading to the root.
    pub switched: Timestamp,
    /// The last position before the switch.
    pub position: u64,
    /// The last position whose certificate may have been delivered with the root.
    pub last_covered: u64,
    /// When the last of those certificates expires.
    pub due: Timestamp,
}

impl Retirements {
    /// Returns `None` if the row is damaged.
    pub fn load(meta: &BTreeMap<Vec<u8>, Vec<u8>>) -> Option<Self> {
        meta.get(ROW).map_or_else(|| Some(Self::default()), |row| codec::decode(row, usize::MAX).ok())
    }

    pub fn next_due(&self) -> Option<Timestamp> {
        self.plans.values().map(|plan| plan.due).min()
    }

    /// The seconds that machines still have to fetch the newest root.
    pub fn remaining_prepublication(&self, set: &AuthoritySet, now: Timestamp) -> u32 {
        let Some((_, added)) = self.newest_root(set, now) else { return 0 };
        ROOT_PREPUBLICATION_S.saturating_sub((now.0 - added.0) / 1000) as u32
    }

    /// Accounts for a certificate that is ordered at `now`.
    pub fn cover(&mut self, position: u64, expires: Timestamp, now: Timestamp) {
        for plan in self.plans.values_mut().filter(|plan| now < plan.switched.later_by(CHAIN_SWITCH_GRACE_S)) {
            (plan.last_covered, plan.due) = (position, plan.due.max(expires));
        }
    }

    /// The time is never after `now`.
    fn newest_root(&self, set: &AuthoritySet, now: Timestamp) -> Option<(u32, Timestamp)> {
        let newest = set.roots.last().filter(|root| root.number > 0)?.number;
        let recorded = self.newest_root.filter(|(number, _)| *number == newest);
        Some((newest, recorded.map_or(now, |(_, added)| added.min(now))))
    }

    /// Drops the plans of roots that are retired or in service again, and corrects times that `recover-time` has left in
    /// the future.
    fn reconcile(&mut self, set: &AuthoritySet, now: Timestamp) {
        self.newest_root = self.newest_root(set, now);
        self.plans.retain(|root, _| set.is_retiring(*root));
        for plan in self.plans.values_mut().filter(|plan| plan.switched > now) {
            plan.switched = now;
            plan.due = plan.due.min(now.later_by(u64::from(MAX_CERTIFICATE_DAYS) * 86_400 + CHAIN_SWITCH_GRACE_S));
        }
    }
}

impl Machine {
    /// Changes the timers and stores them. Before [`WITH_PLANNED_RETIREMENT`] there are none.
    pub(crate) fn change_retirements(&mut self, executed: &mut Executed, change: impl FnOnce(&mut Retirements)) {
        let mut next = self.issuers.retirements.clone();
        change(&mut next);
        if self.rules.in_force() >= WITH_PLANNED_RETIREMENT && next != self.issuers.retirements {
            executed.rows.push(Row::put(Table::Meta, ROW, codec::encode(&next)));
            executed.changed = true;
            self.issuers.retirements = next;
        }
    }

    /// Starts the wait of a root whose chains have just been withdrawn.
    pub(crate) fn plan_retirement(&mut self, root: u32, executed: &mut Executed) {
        let (set, progress) = (self.authorities(), self.core.progress);
        let has_chain = |position| set.has_had_chain(set.issuer_at(position), root, Subjects::Names(&[]));
        let earliest = progress.agreed_time.later_by(CHAIN_SWITCH_GRACE_S);
        let due = self.certificates.last_expiry(has_chain).map_or(earliest, |last| last.max(earliest));
        let plan =
            Plan { switched: progress.agreed_time, position: progress.position, last_covered: progress.position, due };
        self.change_retirements(executed, |retirements| _ = retirements.plans.insert(root, plan));
    }

    /// Retires the roots whose wait is over.
    pub(super) fn step_retirements(&mut self, executed: &mut Executed) {
        let (set, now) = (Arc::clone(self.issuers.set()), self.core.progress.agreed_time);
        self.change_retirements(executed, |retirements| retirements.reconcile(&set, now));
        let mut due = Vec::new();
        self.change_retirements(executed, |it| due.extend(it.plans.extract_if(.., |_, plan| plan.due <= now)));
        for (root, _) in due {
            self.apply_to_authorities(executed, |set, _| RetireRoot { root }.apply(set, now));
        }
    }
}

impl Snapshot {
    /// Unstable: when a retiring root leaves the trust bundle.
    #[doc(hidden)]
    pub fn root_retirement(&self, root: u32) -> Option<Timestamp> {
        Some(self.attachment::<Retirements>().plans.get(&root)?.due)
    }

    /// Unstable: the stored certificates from position `from`, except those that are too new for a retiring `root`.
    #[doc(hidden)]
    pub fn positions_under(&self, root: u32, from: u64) -> impl Iterator<Item = u64> {
        let last = self.attachment::<Retirements>().plans.get(&root).map_or(u64::MAX, |plan| plan.last_covered);
        self.certificates.positions_from(from).take_while(move |position| *position <= last)
    }
}
