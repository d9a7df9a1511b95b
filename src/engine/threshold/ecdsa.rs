//! Threshold ECDSA through the log. [`torrens_core::crypto::ecdsa`] has the arithmetic. This module decides who deals,
//! which presignature signs which message, and who has cheated.
//!
//! A [`Participant`] must never be used with an earlier state than it has seen.
//!
//! Specification: `docs/auditors/cryptography.md#ecdsa-through-the-log`.

mod active;
mod arrivals;
mod batches;
mod bindings;
mod early;
mod epoch;
mod interface;
pub(crate) mod jobs;
mod members;
mod message;
mod participant;
mod reservations;
pub(crate) mod spares;
mod stored;
mod supply;
mod tasks;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use self::active::ActiveKeys;
use self::batches::OpenBatch;
use self::bindings::Binding;
use self::early::Early;
pub use self::interface::Status;
use self::members::Members;
pub(crate) use self::message::CARRIER;
use self::message::Message;
pub use self::participant::{Cheat, Participant, Use};
use self::stored::Part;
use self::tasks::Tasks;
use super::scheduler::Event;
use crate::bugs::{Bug, planted};
#[cfg(doc)]
use crate::limits::ECDSA_SUSPENSION_ROUNDS;
use crate::limits::MAX_ECDSA_MESSAGE;
use crate::task::TaskId;
use torrens_core::codec;
use torrens_core::committee::{Committee, ReplicaId};
use torrens_core::crypto::coin::CoinPublic;
use torrens_core::crypto::dealing::Suite;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ecdsa::EcdsaPublic;
use torrens_core::label::Label;

/// A proven fault.
#[derive(Clone)]
struct Blame(ReplicaId, &'static str);

/// The replicated state.
#[derive(Clone)]
pub struct Ecdsa<L> {
    network: Digest,
    coin: Arc<CoinPublic>,
    keys: BTreeMap<L, Arc<EcdsaPublic>>,
    members: Members,
    /// The suite of all batches.
    suite: Suite,
    /// The number of the next batch or binding.
    next: u64,
    batches: BTreeMap<u64, OpenBatch<L>>,
    bindings: BTreeMap<u64, Binding>,
    pub(crate) tasks: Tasks<L>,
    active: ActiveKeys<L>,
    /// Whether shares are used on arrival, and active keys keep a reserve. The caller sets it in each commit.
    is_pipelined: bool,
    /// The enrolments that a member may make in a row, at least one. The caller sets it in each commit.
    enrolment_burst: u64,
    /// The dependencies of each task without a message that was opened in this commit.
    dependent: Vec<Range<TaskId>>,
    /// The faults of this commit whose authors are not suspended yet.
    blamed: Vec<Blame>,
    early: Early,
    /// The rows that have changed.
    dirty: BTreeSet<Part>,
    /// Faults that the caller has not taken yet.
    faults: Vec<(ReplicaId, String)>,
    /// The bytes that each member was asked for and has not sent. Not replicated.
    expected: BTreeMap<ReplicaId, usize>,
}

impl<L: Label> Ecdsa<L> {
    fn committee(&self) -> &Committee {
        self.coin.committee()
    }

    /// Whether there is a P-256 key. No message is interpreted otherwise, so earlier protocol versions execute as
    /// before.
    pub(crate) fn is_in_use(&self) -> bool {
        !self.keys.is_empty()
    }

    /// The number of messages without a signature.
    pub(crate) fn pending(&self) -> usize {
        self.tasks.unsigned()
    }

    /// Executes a message from the block of `author` in `round`.
    pub(crate) fn receive(&mut self, author: ReplicaId, round: u64, bytes: &[u8], events: &mut Vec<Event>) {
        if self.members.suspended().contains(author) {
            return;
        }
        match codec::decode(bytes, MAX_ECDSA_MESSAGE) {
            Ok(Message::Enrol(transport)) => self.on_enrolment(author, round, transport),
            Ok(Message::Deal { batch, phase, dealing }) => self.on_dealing(author, batch, phase, dealing),
            Ok(Message::Complain { batch, phase, dealer, complaint }) => {
                self.on_complaint(author, batch, (phase, dealer), &complaint)
            }
            Ok(Message::Toss { binding, shares }) => self.on_coin_shares(author, binding, shares, events),
            Ok(Message::Answer { binding, answers }) => self.on_answers(author, binding, answers, events),
            Err(_) => self.blamed.push(Blame(author, "a malformed message")),
        }
        self.suspend_blamed(round);
    }

    fn suspend_blamed(&mut self, round: u64) {
        for Blame(culprit, what) in std::mem::take(&mut self.blamed) {
            self.members.suspend(culprit, round, self.coin.committee().faults());
            self.dirty.insert(Part::Header);
            self.faults.push((culprit, format!("threshold ECDSA: {what}")));
        }
    }

    /// Ends a commit.
    pub(crate) fn step(&mut self, round: u64, coin: &[u8; 32]) {
        self.suspend_blamed(round);
        if self.members.end_suspensions(round) {
            self.dirty.insert(Part::Header);
        }
        self.bind_waiting();
        if self.is_pipelined {
            self.note_activity();
            self.discard_superseded();
        }
        self.open_batches(coin);
        self.prune_early();
    }

    /// Removes a key with its presignatures, and cancels its tasks.
    pub(crate) fn remove_key(&mut self, label: &L) {
        if self.keys.remove(label).is_some() {
            let batches = self.batches.iter().filter(|(_, batch)| batch.header.label == *label);
            batches.map(|(number, _)| *number).collect::<Vec<_>>().into_iter().for_each(|number| self.discard(number));
            self.tasks.cancel_all(label);
            self.dirty.extend(self.active.remove(label).map(|_| Part::ActiveKeys));
        }
    }

    fn take_number(&mut self) -> u64 {
        self.dirty.insert(Part::Header);
        self.next += 1;
        self.next - 1
    }

    /// Notes that every member may send this many more bytes.
    fn expect(&mut self, bytes: usize) {
        for id in self.coin.committee().ids() {
            let expected = self.expected.entry(id).or_default();
            *expected = (*expected + bytes).min(crate::limits::MAX_ECDSA_EXPECTED_BYTES);
        }
    }
}
