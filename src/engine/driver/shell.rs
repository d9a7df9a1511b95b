//! The loop that carries out a replica's [`Effect`]s.
//!
//! A process, a simulation and a benchmark differ in their disks, links and readers. The order of effects is the same for
//! all of them:
//!
//! 1. *Persist, then send.* An own block is written in one batch with everything before it. The replica is told only when
//!    that batch is durable ([`Replica::persisted`]), and only then asks for the block to be sent. No peer therefore sees a
//!    block that its author could forget. Likewise, only durable state is signed ([`Replica::durable`]).
//! 2. *Other writes wait* for the next sync, or until something may look for them in the store: a copy of the state
//!    or an answer to a peer. Rows are synced before readers see them, so that no power failure undoes a confirmation.
//! 3. The effects that follow from an effect come after all that are already queued.
//! 4. When a replica ends, its remaining effects are dropped. Its successor never performs them.

pub mod defaults;

use std::collections::VecDeque;

use crate::heads::Head;
use crate::{BlocksAnswer, Effect, Host, Replica};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_state::message::{PeerMessage, StatePart};
use torrens_store::{Batch, Store, StoreError};
use torrens_threshold::RsaJob;

/// The effects that have not been carried out yet.
pub struct Todo<E> {
    /// The changes that go into the next write.
    pub writes: Batch,
    pub effects: VecDeque<E>,
}

impl<E> Default for Todo<E> {
    fn default() -> Self {
        Self { writes: Batch::default(), effects: VecDeque::new() }
    }
}

/// The form in which a shell queues the effects of `H`, normally [`Effect`] itself.
pub trait Queued<H: Host>: From<Effect<H::Notice>> + Into<Effect<H::Notice>> {}

impl<H: Host, E: From<Effect<H::Notice>> + Into<Effect<H::Notice>>> Queued<H> for E {}

/// The environment of a replica. Most shells implement only the required methods, and call [`Self::perform`].
pub trait Shell<H: Host, E: Queued<H> = Effect<<H as Host>::Notice>>: Sized {
    type Store: Store;
    type Error: From<StoreError>;

    fn replica(&mut self) -> &mut Replica<H>;
    fn store(&mut self) -> &mut Self::Store;
    fn todo(&mut self) -> &mut Todo<E>;

    fn send(&mut self, to: ReplicaId, message: PeerMessage) -> Result<(), Self::Error>;
    fn broadcast(&mut self, message: PeerMessage) -> Result<(), Self::Error>;

    /// Shows readers the replica's current state. All of it is in the store.
    fn publish(&mut self, signatures: bool) -> Result<(), Self::Error>;

    /// Launches a replica from the staged store, and passes it to [`Self::take_over`].
    fn adopt(&mut self) -> Result<(), Self::Error>;

    /// Handles [`Effect::Diverged`].
    fn diverged(&mut self, ours: Head, theirs: Head) -> Result<(), Self::Error>;

    /// Handles [`Effect::Outdated`], once the version is recorded in the store.
    fn outdated(&mut self, version: u16) -> Result<(), Self::Error>;

    /// Handles [`Effect::Fault`].
    fn fault(&mut self, culprit: ReplicaId, what: &str) -> Result<(), Self::Error>;

    /// Handles a report from the host.
    fn notice(&mut self, notice: H::Notice) -> Result<(), Self::Error> {
        let _ = notice;
        Ok(())
    }

    /// Takes the next effect. Override this to observe effects, or to simulate a crash between two.
    fn next_effect(&mut self) -> Option<E> {
        self.todo().effects.pop_front()
    }

    /// Whether the block of `round` is synced in the background. If so, [`Self::next_effect`] must return nothing until the
    /// shell has called [`Self::persisted`].
    fn waits_for_disk(&mut self, round: u64) -> bool {
        let _ = round;
        false
    }

    /// Deletes the copies of the state below this height, except those in use.
    fn release_copies(&mut self, below: u64) -> Result<(), Self::Error> {
        Ok(self.store().release_copies(below)?)
    }

    /// Readers can see something new. A shell may defer this to combine it with what follows.
    fn show(&mut self, signatures: bool) -> Result<(), Self::Error> {
        defaults::show(self, signatures)
    }

    /// Answers a request for blocks.
    fn serve(&mut self, to: ReplicaId, answer: BlocksAnswer) -> Result<(), Self::Error> {
        defaults::serve(self, to, answer)
    }

    /// Answers a request for a part of the state.
    fn serve_state(&mut self, to: ReplicaId, height: u64, part: StatePart) -> Result<(), Self::Error> {
        defaults::serve_state(self, to, height, part)
    }

    /// Computes a signature share, now or in the background, and passes it to [`Replica::computed`].
    fn compute(&mut self, job: RsaJob) -> Result<(), Self::Error> {
        defaults::compute(self, job)
    }

    /// Carries out the effects, and those that follow from them.
    fn perform(&mut self, effects: Vec<E>) -> Result<(), Self::Error> {
        defaults::perform(self, effects)
    }

    /// Makes the own block of `round` durable with all that was written before it, and tells the replica.
    fn persisted(&mut self, round: u64) -> Result<(), Self::Error> {
        defaults::persisted(self, round)
    }

    /// Makes all writes so far durable.
    fn sync(&mut self) -> Result<(), Self::Error> {
        defaults::sync(self)
    }

    /// Passes the pending writes to the store, without waiting for the disk.
    fn flush(&mut self) -> Result<(), Self::Error> {
        defaults::flush(self)
    }

    /// Replaces the replica with one that was just launched from the store. The links to `peers` stay up.
    fn take_over(&mut self, launched: (Replica<H>, Vec<E>), peers: ReplicaSet) -> Result<(), Self::Error> {
        defaults::take_over(self, launched, peers)
    }
}
