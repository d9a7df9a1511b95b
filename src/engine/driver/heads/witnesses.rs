//! Checkpoints under a replaced key, for which the current members vouch instead.
//!
//! Until an epoch with a new key has signed a checkpoint, all existing ones are under the old key. The epoch may need a member
//! that can only catch up by syncing to one of them. A correct member sends only genuine checkpoints, and a kernel includes one.

use std::collections::BTreeMap;

use super::SignedHead;
use torrens_core::committee::{Committee, ReplicaId};

pub(super) struct Witnesses {
    pub epoch: u64,
    committee: Committee,
    /// Peer ids, by seat.
    peers: Vec<ReplicaId>,
    /// The highest checkpoint that each member has sent, by seat.
    reports: BTreeMap<ReplicaId, SignedHead>,
    /// The latest checkpoint that a kernel has sent.
    pub confirmed: Option<SignedHead>,
}

impl Witnesses {
    pub fn new(epoch: u64, committee: Committee, peers: Vec<ReplicaId>) -> Self {
        Self { epoch, committee, peers, reports: BTreeMap::new(), confirmed: None }
    }

    pub fn clear(&mut self) {
        (self.reports, self.confirmed) = Default::default();
    }

    pub fn report(&mut self, from: ReplicaId, signed: SignedHead) {
        let seat = self.committee.ids().find(|seat| self.peers.get(seat.index()) == Some(&from));
        let Some(seat) = seat.filter(|_| signed.head.checkpoint) else { return };
        if self.reports.get(&seat).is_none_or(|before| before.head.height < signed.head.height) {
            self.reports.insert(seat, signed);
        }
        let agreeing = self.reports.iter().filter(|(_, report)| **report == signed).map(|(seat, _)| *seat);
        if self.committee.is_kernel(agreeing.collect()) {
            self.confirmed = Some(signed);
        }
    }
}
