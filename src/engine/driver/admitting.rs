//! Adds requests to the pool, from clients and from peers.

use crate::host::{Content, Local, Source};
use crate::pool::PoolFull;
use crate::{Effect, Effects, Host, Replica};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_state::Machine;

impl<H: Host> Replica<H> {
    /// Keeps a request that passed [`Host::check`] or [`Host::check_envelope`] until it is ordered. Succeeds without effect
    /// if the request is pending or has an outcome.
    pub fn submit(&mut self, submission: &H::Submission) -> Result<(), H::Refusal> {
        let Content { digest, envelope, .. } = H::content(submission);
        if self.knows(&digest) || H::is_settled(&self.machine, submission) {
            return Ok(());
        }
        let local = Local { machine: &self.machine, pool: &self.pool, seat: self.seat, clock: self.clock };
        self.host.check_capacity(&local, submission, Source::Client)?;
        self.host.check_state(&local, submission)?;
        if let Some(envelope) = envelope {
            self.machine.core_mut().sealed.checked_on_admission(envelope);
        }
        H::submitted(&mut self.machine, submission);
        self.add_to_pool(submission, None).map_err(|PoolFull| H::busy())
    }

    fn add_to_pool(&mut self, submission: &H::Submission, forwarder: Option<ReplicaId>) -> Result<(), PoolFull> {
        let Content { digest, bytes, .. } = H::content(submission);
        let (machine, seat, clock) = (&self.machine, self.seat, self.clock);
        let (kind, round) = (H::kind_in(machine, submission), self.order.own_last_round() + 1);
        if let Some(peer) = forwarder {
            self.peer_budgets.charge_forwarded(peer, kind.estimate(bytes));
        }
        let slot = |pool: &_| H::reserve_slot(&Local { machine, pool, seat, clock }, submission);
        self.pool.admit(digest, bytes.clone(), kind, round, forwarder, slot)
    }

    /// Whether a request is pending here or has been ordered.
    pub(crate) fn knows(&self, digest: &Digest) -> bool {
        self.pool.contains(digest) || self.machine.knows(digest) || self.machine.core().sealed.has(digest)
    }

    /// Admits a request that a peer forwarded because it has not been ordered yet. A correct peer forwards only what it
    /// has admitted.
    pub(crate) fn forwarded(
        &mut self,
        from: ReplicaId,
        digest: Digest,
        cost: u32,
        check: impl FnOnce(&H::Machine) -> Result<H::Submission, H::Refusal>,
    ) -> Effects<H> {
        if self.knows(&digest) || self.seat.is_none() || !self.peer_budgets.may_forward(from, cost) {
            return Vec::new();
        }
        let submission = match check(&self.machine) {
            Ok(submission) => submission,
            Err(refusal) if H::proves_fault(&refusal) => {
                self.peer_budgets.charge_invalid(from);
                return vec![Effect::Fault {
                    culprit: from,
                    what: format!("forwarded an invalid operation: {refusal}"),
                }];
            }
            // The peer may have checked it against another state.
            Err(_) => return Vec::new(),
        };
        let local = Local { machine: &self.machine, pool: &self.pool, seat: self.seat, clock: self.clock };
        if self.host.check_capacity(&local, &submission, Source::Peer).is_err() {
            return Vec::new();
        }
        if self.host.check_state(&local, &submission).is_err() {
            self.peer_budgets.charge_refusal(from, 1);
            return Vec::new();
        }
        if let Some(envelope) = H::content(&submission).envelope {
            self.machine.core_mut().sealed.checked_on_admission(envelope);
        }
        // The peer forwards it again if there is no room.
        _ = self.add_to_pool(&submission, Some(from));
        Vec::new()
    }
}
