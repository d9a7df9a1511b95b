//! Threshold ECDSA through the log. [`torrens_core::crypto::ecdsa`] specifies the arithmetic and its deviations from
//! Groth and Shoup (ePrint 2022/506). This module decides who deals, which presignature signs which message, and who
//! has cheated.
//!
//! # Protocol
//!
//! Every message travels in its author's block, so all replicas see the same messages in the same order.
//!
//! 1. **Enrol.** Each replica process draws a transport key, keeps it in memory only, and publishes it.
//! 2. **Open.** When a key's tasks need more presignatures, a *batch* opens for the members that are enrolled. They are
//!    its *holders*, until they enrol again.
//! 3. **Deal.** Every holder deals factors, and the first f + 1 well-formed dealings count. Every holder whose shares
//!    are valid then deals products, and the first 2f + 1 with valid proofs count. The batch is then ready.
//! 4. **Bind.** At the end of a commit, waiting messages take the next unused presignatures. Such a *binding* is
//!    permanent. Its digest covers the batch's whole transcript, the positions and the messages.
//! 5. **Toss.** Each holder releases its share of a common coin that is named by that digest. The shares of a quorum
//!    determine the coin, and the coin determines each δ.
//! 6. **Answer.** Each holder opens its shares and erases them. The first f + 1 valid answers give the signatures.
//!
//! With a reserve of presignatures, a signature thus takes two commits. There is no timeout.
//!
//! # Cheats
//!
//! A malformed message, an invalid proof, coin share or answer, an invalid share that a complaint reveals, and a false
//! complaint each prove a fault. The culprit is reported and *suspended*: its messages are ignored for
//! [`ECDSA_SUSPENSION_ROUNDS`], and twice as long after each further fault.
//! At most f members are suspended at a time. A justified complaint also discards the batch, and
//! its messages are bound again to other presignatures.
//!
//! # Safety: a presignature signs one message
//!
//! The log binds each position of a batch once. Safety does not depend on that, and holds even if the log forks:
//!
//! * A process releases a coin share only for a batch that it holds, and for one binding of each position. Two quorums
//!   share a correct holder, so at most one binding of a position ever gets its coin.
//! * A process answers only when it has verified a quorum's coin shares. A replica whose state has diverged computes
//!   another digest, so it never answers.
//! * Shares and transport keys are never stored. A process that was restarted, restored from a backup or started from a
//!   copied disk holds no earlier batch, whatever state it is given. It can neither toss nor answer for one.
//! * A [`Participant`] is never used with an earlier state than it has seen. State sync starts a new one.
//! * A process erases a share when it answers, and draws a new transport key when a key is retired.
//!
//! A copy of a running process's *memory* breaks the first point, because the two copies can toss for different
//! bindings. On the same log they give the same answers. On a forked log, such a member counts as one of the f
//! Byzantine ones.
//!
//! # Liveness
//!
//! Take a batch whose holders include all correct members, who are a quorum. It becomes ready, and its bindings are
//! signed, unless it is discarded. That takes a justified complaint, which suspends a Byzantine dealer, or the restart
//! of a correct member. Suspensions grow until one outlasts any delay. Signing therefore needs a quorum of processes
//! that stay up from their enrolment to their answer, and a restarted member may have to wait
//! [`ECDSA_ENROLMENT_ROUNDS`](crate::limits::ECDSA_ENROLMENT_ROUNDS) to enrol.
//!
//! A batch that lacks an enrolled member is *partial*: it is stuck if that member is correct and a Byzantine one is
//! silent. It does not count as supply, and the messages that are bound to it also wait for other presignatures. The
//! oldest unfinished batch of each set of holders is kept, so signing completes however often a Byzantine member enrols
//! again.
//!
//! Batches open only for keys that have unsigned messages, so an idle cluster stays idle.
//!
//! # Deviations
//!
//! * The paper selects dealings that 2f + 1 members have acknowledged, and repairs a complainant's share from the
//!   others'. Here a batch is cheap to discard, so there is neither step. The product dealings show that f + 1 correct
//!   members have verified the factors. An answer is a linear function of valid shares, so it reveals no more than the
//!   signature's numerator and denominator.
//! * δ comes from a coin for each binding, not from a random tape that is common to the commit.
//! * Presignature shares and their transport keys do not survive a restart.

mod batches;
mod bindings;
#[cfg(test)]
mod bugs;
mod epoch;
mod interface;
mod members;
mod message;
mod participant;
mod stored;
mod supply;
mod tasks;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use self::batches::OpenBatch;
use self::bindings::Binding;
#[cfg(test)]
use self::bugs::planted;
pub use self::interface::Status;
use self::members::Members;
pub(crate) use self::message::CARRIER;
use self::message::Message;
pub use self::participant::{Cheat, Participant, Use};
use self::stored::Part;
use self::tasks::Tasks;
use super::scheduler::Event;
#[cfg(doc)]
use crate::limits::ECDSA_SUSPENSION_ROUNDS;
use crate::limits::MAX_ECDSA_MESSAGE;
use torrens_core::codec;
use torrens_core::committee::{Committee, ReplicaId};
use torrens_core::crypto::coin::CoinPublic;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ecdsa::EcdsaPublic;
use torrens_core::label::Label;

/// Bugs that the tests plant, to show that they detect them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Bug {
    /// Positions are bound again, and shares are not erased.
    PresignatureTwice,
    /// The transport key is the same after a restart.
    TransportKeyKept,
    /// A binding's digest omits the messages.
    CoinWithoutMessage,
    /// A process releases coin shares for batches that it does not hold.
    StrangerTosses,
    /// A member that enrols again remains a holder.
    RestartIgnored,
    /// Product proofs are not verified.
    ProductUnverified,
    /// Complaints are accepted without verification.
    ComplaintBelieved,
}

#[cfg(not(test))]
const fn planted(_: Bug) -> bool {
    false
}

/// A proven fault.
struct Blame(ReplicaId, &'static str);

/// The replicated state.
#[derive(Clone)]
pub struct Ecdsa<L> {
    network: Digest,
    coin: Arc<CoinPublic>,
    keys: BTreeMap<L, Arc<EcdsaPublic>>,
    members: Members,
    /// The number of the next batch or binding.
    next: u64,
    batches: BTreeMap<u64, OpenBatch<L>>,
    bindings: BTreeMap<u64, Binding>,
    pub(crate) tasks: Tasks<L>,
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
        let blamed = match codec::decode(bytes, MAX_ECDSA_MESSAGE) {
            Ok(Message::Enrol(transport)) => self.on_enrolment(author, round, transport),
            Ok(Message::Deal { batch, phase, dealing }) => self.on_dealing(author, batch, phase, dealing),
            Ok(Message::Complain { batch, phase, dealer, complaint }) => {
                self.on_complaint(author, batch, (phase, dealer), &complaint)
            }
            Ok(Message::Toss { binding, shares }) => self.on_coin_shares(author, binding, shares),
            Ok(Message::Answer { binding, answers }) => self.on_answers(author, binding, answers, events),
            Err(_) => vec![Blame(author, "a malformed message")],
        };
        for Blame(culprit, what) in blamed {
            self.members.suspend(culprit, round, self.coin.committee().faults());
            self.dirty.insert(Part::Header);
            self.faults.push((culprit, format!("threshold ECDSA: {what}")));
        }
    }

    /// Ends a commit.
    pub(crate) fn step(&mut self, round: u64, coin: &[u8; 32]) {
        if self.members.end_suspensions(round) {
            self.dirty.insert(Part::Header);
        }
        self.bind_waiting();
        self.open_batches(coin);
    }

    /// Removes a key with its presignatures, and cancels its tasks.
    pub(crate) fn remove_key(&mut self, label: &L) {
        if self.keys.remove(label).is_some() {
            let batches = self.batches.iter().filter(|(_, batch)| batch.header.label == *label);
            batches.map(|(number, _)| *number).collect::<Vec<_>>().into_iter().for_each(|number| self.discard(number));
            self.tasks.cancel_all(label);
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
