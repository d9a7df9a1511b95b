//! Stores a zone's denial method, and paces a switch to another one ([`Chains`]).
//!
//! A switch advances when a version starts, and its row is written together with that version's plan. A replica that
//! restarts or copies the state thus continues at the same place.

use std::collections::BTreeMap;

use super::ZoneMachine;
use crate::limits::{MAX_RENEWALS_PER_VERSION, SWITCH_SIGNATURES, SWITCH_SIGNATURES_WHILE_BUSY};
use torrens_core::codec;
use torrens_core::rows::{Row, Table};
use torrens_registry::signing::version::{Chains, Step};
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};
use torrens_zone::signed::Denial;

impl ZoneMachine {
    pub(crate) fn chains(&self) -> &Chains {
        &self.chains
    }

    /// Sets the method for the first version, or starts a switch to it. Does nothing if the zone cannot use it, or if
    /// it is set already.
    pub(crate) fn set_denial(&mut self, denial: Denial) -> Option<Row> {
        let is_changed = denial != self.chains.wanted() && self.chains.want(denial, &self.apex).is_ok();
        is_changed.then(|| self.denial_row())
    }

    /// What the version that is starting does to the chains. `has_changes` says whether it also changes records.
    pub(super) fn advance_chains(&mut self, has_changes: bool, rows: &mut Vec<Row>) -> Step {
        if !self.chains.is_switching() {
            return self.chains.maintain();
        }
        let intervals = self.policy.renewals_at_once() / MAX_RENEWALS_PER_VERSION;
        let signatures = if has_changes { SWITCH_SIGNATURES_WHILE_BUSY } else { SWITCH_SIGNATURES };
        let step = self.chains.advance(&self.published, intervals * signatures);
        rows.push(self.denial_row());
        step
    }

    pub(super) fn has_nsec3_chain(&self) -> bool {
        self.chains.settled() != Denial::Nsec || self.chains.is_switching()
    }

    /// For each name that one operation changes, an estimate of the signatures that NSEC3 adds to those for NSEC.
    pub(crate) fn nsec3_signatures(&self, changed: &BTreeMap<Name, Vec<Rrset>>) -> Vec<u32> {
        if !self.has_nsec3_chain() {
            return vec![0; changed.len()];
        }
        let mut subtree: Option<&Name> = None;
        let estimates = changed.iter().map(|(name, wanted)| {
            let top = subtree.filter(|top| name.is_within(top)).unwrap_or(name);
            subtree = Some(top);
            self.nsec3_signatures_at(name, wanted, top)
        });
        estimates.collect()
    }

    /// `top` is the highest changed name at or above `name`.
    fn nsec3_signatures_at(&self, name: &Name, wanted: &[Rrset], top: &Name) -> u32 {
        let (around, name) = (self.published.around(name.as_ref()), name.as_ref());
        let ancestors = (self.apex.label_count() + 1..name.label_count()).rev().map(|labels| name.suffix(labels));
        let count = match (around.exact, wanted.is_empty()) {
            // The name's predecessor, and each new empty non-terminal with its own.
            (false, false) => {
                let neighbours = [around.at_or_before, around.after].into_iter().flatten();
                let existing = neighbours.map(|node| name.shared_labels(node.owner())).max().unwrap_or(0);
                let is_omitted =
                    self.chains.settled() == Denial::Nsec3OptOut && wanted.iter().all(|it| it.rtype == Rtype::NS);
                usize::from(!is_omitted) + 2 * ancestors.take_while(|above| above.label_count() > existing).count()
            }
            // The predecessor of each empty non-terminal that may disappear.
            (true, true) => ancestors.take_while(|above| self.published.find(*above).is_none()).count(),
            // A delegation at `top` may hide or expose the empty non-terminals in between, which changes their
            // predecessors.
            (true, false) => 2 * ancestors.take_while(|above| above.label_count() > top.label_count()).count(),
            (false, true) => 0,
        };
        count as u32
    }

    /// Returns `None` if the row is damaged.
    pub(super) fn load_chains(&mut self, meta: &BTreeMap<Vec<u8>, Vec<u8>>) -> Option<()> {
        if let Some(row) = meta.get(&denial_key(&self.apex)) {
            self.chains = codec::decode(row, usize::MAX).ok()?;
        }
        Some(())
    }

    fn denial_row(&self) -> Row {
        Row::put(Table::Meta, denial_key(&self.apex), codec::encode(&self.chains))
    }
}

pub(super) fn denial_key(apex: &Name) -> Vec<u8> {
    [b"denial/", apex.as_wire()].concat()
}
