//! What is around a replica: the one loop that carries out its [`Effect`]s, over what a shell can do.
//!
//! A process, a simulation and a benchmark differ in their disks, links and readers. The order of things is the same
//! for all of them, and is argued here:
//!
//! 1. *Persist, then send.* An own block is written in one batch with everything before it. Only when that batch is
//!    durable does the replica hear of it ([`Replica::persisted`]), and only then does it ask for the block to be sent:
//!    nobody sees a block that its author could forget. Heads are likewise signed for what is durable
//!    ([`Replica::durable`]).
//! 2. *Other writes wait* for the next sync, but not beyond the moment when somebody may look for them in the store: a
//!    copy of the state is made, or readers are shown something new, or a peer is answered from there.
//! 3. What comes of an effect is done after all that was asked for before it.
//! 4. What is not done when a replica ends, ends with it: another one never finishes it.

use std::collections::VecDeque;

use super::heads::Head;
use super::message::{PeerMessage, StatePart};
use super::sync;
use super::{BlocksAnswer, Effect, NotVotedFor, Replica};
use torrens_core::codec;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_registry::signing::CertificateShare;
use torrens_store::serve::StateServer;
use torrens_store::{Batch, Durability, Local, Store, StoreError};

/// What a replica asked for and is not done yet.
#[derive(Default)]
pub struct Todo {
    /// What the next write takes along.
    pub writes: Batch,
    pub effects: VecDeque<Effect>,
}

/// What a shell can do for its replica. The methods with a body are the same for all, or for most.
pub trait Shell: Sized {
    type Store: Store;
    type Error: From<StoreError>;

    fn replica(&mut self) -> &mut Replica;
    fn store(&mut self) -> &mut Self::Store;
    fn todo(&mut self) -> &mut Todo;

    fn send(&mut self, to: ReplicaId, message: PeerMessage) -> Result<(), Self::Error>;
    fn broadcast(&mut self, message: PeerMessage) -> Result<(), Self::Error>;

    /// Shows readers what the replica has now. All of it is in the store.
    fn publish(&mut self, zones: bool) -> Result<(), Self::Error>;

    /// There is something new to show: now, or together with what follows at once.
    fn show(&mut self, zones: bool) -> Result<(), Self::Error> {
        self.flush()?;
        self.publish(zones)
    }

    /// Has a replica made from the staged store, which then takes the place of this one: [`Self::take_over`].
    fn adopt(&mut self) -> Result<(), Self::Error>;

    fn diverged(&mut self, ours: Head, theirs: Head) -> Result<(), Self::Error>;
    fn outdated(&mut self, rules: u16) -> Result<(), Self::Error>;
    fn fault(&mut self, culprit: ReplicaId, what: &str) -> Result<(), Self::Error>;
    fn not_voted_for(&mut self, error: NotVotedFor) -> Result<(), Self::Error>;

    /// What is to be done now, if anything is: for those who watch, or have the process die at any moment.
    fn next_effect(&mut self) -> Option<Effect> {
        self.todo().effects.pop_front()
    }

    /// Whether the disk takes its time for the block of `round`. Then there is no next effect before
    /// [`Self::persisted`] is called.
    fn waits_for_disk(&mut self, round: u64) -> bool {
        let _ = round;
        false
    }

    /// Answers a request for blocks.
    fn serve(&mut self, to: ReplicaId, answer: BlocksAnswer) -> Result<(), Self::Error> {
        self.flush()?;
        let answer = answer.read(self.store())?;
        self.send(to, answer)
    }

    /// Answers a request for a part of the state.
    fn serve_state(&mut self, to: ReplicaId, height: u64, part: StatePart) -> Result<(), Self::Error> {
        let server = self.store().copy(height)?.map(StateServer::new).transpose()?;
        let answer = sync::answer(server.as_ref(), height, part)?;
        self.send(to, answer)
    }

    /// Lets go of the copies below this height, but for those in use.
    fn release_copies(&mut self, below: u64) -> Result<(), Self::Error> {
        Ok(self.store().release_copies(below)?)
    }

    /// Computes the share, now or while all else goes on.
    fn compute(&mut self, share: CertificateShare) -> Result<(), Self::Error> {
        let effects = self.replica().computed(share.compute());
        self.todo().effects.extend(effects);
        Ok(())
    }

    /// Does what the replica asks for, and what comes of it.
    fn perform(&mut self, effects: Vec<Effect>) -> Result<(), Self::Error> {
        self.todo().effects.extend(effects);
        while let Some(effect) = self.next_effect() {
            match effect {
                Effect::Write(batch) => self.todo().writes.append(batch),
                Effect::Persist { batch, round } => {
                    self.todo().writes.append(batch);
                    if !self.waits_for_disk(round) {
                        self.persisted(round)?;
                    }
                }
                Effect::Sync { height } => {
                    self.sync()?;
                    let effects = self.replica().durable(height);
                    self.todo().effects.extend(effects);
                }
                Effect::Send { to, message } => self.send(to, message)?,
                Effect::Broadcast(message) => self.broadcast(message)?,
                Effect::Serve { to, answer } => self.serve(to, answer)?,
                Effect::Publish { zones } => self.show(zones)?,
                Effect::KeepCopy { height } => {
                    self.flush()?;
                    self.store().keep_copy(height)?;
                }
                Effect::ReleaseCopies { below } => self.release_copies(below)?,
                Effect::ServeState { to, height, part } => self.serve_state(to, height, part)?,
                Effect::BeginStaging => self.store().begin_staging()?,
                Effect::Stage(batch) => self.store().stage(batch)?,
                Effect::Adopt => self.adopt()?,
                Effect::Diverged { ours, theirs } => self.diverged(ours, theirs)?,
                Effect::Outdated { rules } => {
                    self.todo().effects.clear();
                    self.todo().writes.local.insert(Local::Outdated, codec::encode(&rules));
                    self.sync()?;
                    self.outdated(rules)?;
                }
                Effect::Compute(share) => self.compute(share)?,
                Effect::Fault { culprit, what } => self.fault(culprit, &what)?,
                Effect::NotVotedFor(error) => self.not_voted_for(error)?,
            }
        }
        Ok(())
    }

    /// Makes the own block of `round` durable with all that was written before it, and tells the replica.
    fn persisted(&mut self, round: u64) -> Result<(), Self::Error> {
        self.sync()?;
        let effects = self.replica().persisted(round);
        self.todo().effects.extend(effects);
        Ok(())
    }

    /// Makes everything durable that was written so far.
    fn sync(&mut self) -> Result<(), Self::Error> {
        let writes = std::mem::take(&mut self.todo().writes);
        Ok(self.store().commit(writes, Durability::Sync)?)
    }

    /// Writes what waits, without waiting for the disk.
    fn flush(&mut self) -> Result<(), Self::Error> {
        let writes = std::mem::take(&mut self.todo().writes);
        if writes.is_empty() {
            return Ok(());
        }
        Ok(self.store().commit(writes, Durability::Lazy)?)
    }

    /// `replica`, just started from the store, goes on in the place of the one before it: in the same process, where
    /// links to `peers` are up.
    fn take_over(
        &mut self,
        (replica, mut effects): (Replica, Vec<Effect>),
        peers: ReplicaSet,
    ) -> Result<(), Self::Error> {
        *self.todo() = Todo::default();
        let before = std::mem::replace(self.replica(), replica);
        effects.extend(self.replica().inherit(before));
        for peer in peers.iter() {
            effects.extend(self.replica().connected(peer));
        }
        self.perform(effects)
    }
}
