//! Sealed requests: ordered while encrypted, then decrypted and executed at their position in the log.
//!
//! This is secure causal atomic broadcast (Cachin, Kursawe, Petzold, Shoup, *Secure and Efficient Asynchronous
//! Broadcast Protocols*, CRYPTO 2001, §5). Clients encrypt to the cluster's threshold key, and consensus orders the
//! ciphertexts. Replicas release decryption shares, in their next blocks, only once a ciphertext's position is fixed.
//! Valid shares from f + 1 replicas decrypt it.
//!
//! - A ciphertext ([`crate::envelope`]) is validated before it counts as ordered. Otherwise a chosen-ciphertext attack
//!   could reveal other clients' requests. An invalid ciphertext gets no ticket and no share. It is evidence against
//!   the block's author, since correct replicas validate on admission.
//! - A valid ciphertext gets the next *ticket* where it is first ordered, regardless of its proposer. Later copies are
//!   duplicates. A replica that copies a ciphertext and gets the copy ordered first only helps the client, whose
//!   request it still contains.
//! - A replica releases its share once its own state has the ticket. On every replica, the share is thus ordered in a
//!   later commit than the ciphertext, and a share for an unassigned ticket proves that its author is Byzantine. Only
//!   an author's first share for a ticket counts, valid or not, and an invalid one is evidence. Shares that arrive
//!   after decryption are not faults, since not all are needed.
//! - Commits execute in order. A commit with undecrypted tickets waits as a whole, and so do all later commits
//!   ([`backlog`]). The waiting commits are stored in the replicated state.
//!
//! # Cost and limits
//!
//! A sealed request costs each replica several milliseconds of CPU time (`benches/README.md`), so
//! [`MAX_SEALED_PER_BLOCK`](crate::limits::MAX_SEALED_PER_BLOCK) is 4, and a machine can charge the proposer for each
//! before it is validated. Sealing is intended for requests that others could exploit, not for all of them.
//! A ciphertext is validated only on admission or when it is ordered, and a replica that admitted it does
//! not validate it again. Blocks that are never ordered cost nothing.
//!
//! Each proposer may have at most [`MAX_SEALED_WAITING`] open tickets and
//! [`MAX_BACKLOG_BYTES`](crate::limits::MAX_BACKLOG_BYTES) bytes waiting. Anything beyond that is treated as not
//! ordered. All replicas reach the same result, and a correct replica that holds such a request for a client proposes
//! it again.

pub mod backlog;
pub mod stored;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::envelope::{Envelope, digest_of_bytes};
use crate::limits::{MAX_CHECKED_ENVELOPES, MAX_SEALED_WAITING};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::bls::sealing::NotOpened;
use torrens_core::crypto::bls::{Ciphertext, DecryptionShare, SealingPublic, VerifiedCiphertext};
use torrens_core::crypto::digest::Digest;
use torrens_core::mutants::{Mutant, planted};

// Deprecated paths from release e43a5b6.
#[doc(hidden)]
pub use self::Misbehaviour as Misdeed;

/// The position of an envelope among the valid envelopes in the log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Ticket(pub u64);

/// A decryption share for the envelope with this ticket.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Opening {
    pub ticket: Ticket,
    pub share: DecryptionShare,
}

/// The envelopes that are ordered but not executed yet.
pub struct Sealed {
    key: Arc<SealingPublic>,
    next: Ticket,
    waiting: BTreeMap<Ticket, Waiting>,
    by_digest: BTreeMap<Digest, Ticket>,
    /// The tickets that have changed since [`Self::take_rows`] was last called.
    dirty: BTreeSet<Ticket>,
    /// Ciphertexts that this replica validated on admission, and that are not ordered yet. This is a cache, not
    /// replicated state.
    checked: BTreeMap<Digest, VerifiedCiphertext>,
}

struct Waiting {
    /// The author of the block that contained the envelope.
    author: ReplicaId,
    envelope: Envelope,
    state: State,
}

enum State {
    Sealed {
        shares: BTreeMap<ReplicaId, DecryptionShare>,
        /// The replicas whose shares were invalid.
        bad: ReplicaSet,
    },
    Opened(Vec<u8>),
}

/// A faulty replica, and a description of its fault.
pub type Misbehaviour = (ReplicaId, String);

impl Sealed {
    pub fn new(key: SealingPublic) -> Self {
        Self {
            key: Arc::new(key),
            next: Ticket(0),
            waiting: BTreeMap::new(),
            by_digest: BTreeMap::new(),
            dirty: BTreeSet::new(),
            checked: BTreeMap::new(),
        }
    }

    /// Uses the next epoch's sharing. No ticket may be open.
    pub(crate) fn set_key(&mut self, key: SealingPublic) {
        debug_assert!(self.waiting.is_empty(), "an epoch closes only when all its tickets have executed");
        self.key = Arc::new(key);
    }

    /// Drops all envelopes that have not executed.
    pub(crate) fn clear(&mut self) {
        self.dirty.extend(std::mem::take(&mut self.waiting).into_keys());
        self.by_digest.clear();
    }

    /// The ticket of the next envelope.
    pub fn next(&self) -> Ticket {
        self.next
    }

    /// Whether this envelope is ordered and waits for its execution.
    pub fn has(&self, envelope: &Digest) -> bool {
        self.by_digest.contains_key(envelope)
    }

    /// Whether a block of `author` contained an envelope that has not executed yet.
    pub fn waits_for(&self, author: ReplicaId) -> bool {
        self.waiting.values().any(|waiting| waiting.author == author)
    }

    /// The number of envelopes that are ordered but not decrypted. Rounds are due while there are any.
    pub fn unopened(&self) -> usize {
        self.waiting.values().filter(|waiting| matches!(waiting.state, State::Sealed { .. })).count()
    }

    pub fn is_unopened(&self, ticket: Ticket) -> bool {
        self.waiting.get(&ticket).is_some_and(|waiting| matches!(waiting.state, State::Sealed { .. }))
    }

    pub fn is_open(&self, ticket: Ticket) -> bool {
        self.waiting.get(&ticket).is_some_and(|waiting| matches!(waiting.state, State::Opened(_)))
    }

    /// The tickets for which no share of `me` is ordered yet, with their ciphertexts. They follow from the replicated
    /// state, so a restart does not change them.
    pub fn owed_by(&self, me: ReplicaId) -> impl Iterator<Item = (Ticket, &VerifiedCiphertext)> {
        let early = self.checked.values().next().filter(|_| planted(Mutant::ShareBeforeOrder));
        let owed = self.waiting.iter().filter_map(move |(&ticket, waiting)| match &waiting.state {
            State::Sealed { shares, bad } if !shares.contains_key(&me) && !bad.contains(me) => {
                Some((ticket, &waiting.envelope.ciphertext))
            }
            _ => None,
        });
        owed.chain(early.map(|ciphertext| (self.next, ciphertext)))
    }

    /// Caches a validated envelope, so that it is not validated again when it is ordered.
    pub fn checked_on_admission(&mut self, envelope: &Envelope) {
        if self.checked.len() >= MAX_CHECKED_ENVELOPES {
            self.checked.pop_first();
        }
        self.checked.insert(envelope.digest, envelope.ciphertext.clone());
    }

    /// Applies the decryption shares of a block. Call this before the envelopes of its commit get their tickets.
    pub fn on_openings(&mut self, author: ReplicaId, openings: Vec<Opening>) -> Vec<Misbehaviour> {
        let mut misbehaviour = Vec::new();
        let mut early = None;
        for Opening { ticket, share } in openings {
            if ticket >= self.next {
                early = Some(ticket);
            } else if let Some(waiting) = self.waiting.get_mut(&ticket)
                && waiting.take(author, share)
            {
                self.dirty.insert(ticket);
                let culprits = waiting.try_to_open(&self.key);
                misbehaviour.extend(
                    culprits.iter().map(|id| (id, format!("invalid decryption share for ticket {}", ticket.0))),
                );
            }
        }
        misbehaviour.extend(early.map(|ticket| {
            (author, format!("decryption share for ticket {} before that ticket was assigned", ticket.0))
        }));
        misbehaviour
    }

    /// Issues tickets for the envelopes of a commit, given in log order with the authors of their blocks. Returns each
    /// envelope's ticket, if it gets one, and the faults. `is_known` reports whether an envelope has already executed.
    pub fn on_envelopes(
        &mut self,
        envelopes: Vec<(ReplicaId, Vec<u8>)>,
        is_known: impl Fn(&Digest) -> bool,
    ) -> (Vec<Option<Ticket>>, Vec<Misbehaviour>) {
        let named = envelopes.into_iter().map(|(author, bytes)| (author, digest_of_bytes(&bytes), bytes));
        let named: Vec<(ReplicaId, Digest, Vec<u8>)> = named.collect();
        let verdicts = self.check(named.iter().filter(|(_, digest, _)| !is_known(digest)));
        let mut misbehaviour = Vec::new();
        let mut tickets = Vec::new();
        for (author, digest, _) in &named {
            tickets.push(match verdicts.get(digest) {
                Some(Some(ciphertext)) if !self.has(digest) && self.has_room(*author) => {
                    let envelope = Envelope { digest: *digest, ciphertext: ciphertext.clone() };
                    Some(self.issue(*author, envelope))
                }
                Some(None) => {
                    misbehaviour.push((*author, format!("sealed operation {digest} is not a valid ciphertext")));
                    None
                }
                Some(Some(_)) | None => None,
            });
        }
        (tickets, misbehaviour)
    }

    /// Validates the envelopes that have no ticket yet. Maps each digest to its ciphertext, or to `None` if that is
    /// invalid.
    fn check<'a>(
        &mut self,
        envelopes: impl Iterator<Item = &'a (ReplicaId, Digest, Vec<u8>)>,
    ) -> BTreeMap<Digest, Option<VerifiedCiphertext>> {
        let mut verdicts = BTreeMap::new();
        let (mut digests, mut unchecked) = (Vec::new(), Vec::new());
        for (_, digest, bytes) in envelopes {
            if self.has(digest) || verdicts.contains_key(digest) {
                continue;
            }
            let checked = self.checked.remove(digest);
            if checked.is_none()
                && let Some(ciphertext) = Ciphertext::from_bytes(bytes)
            {
                digests.push(*digest);
                unchecked.push(ciphertext);
            }
            verdicts.insert(*digest, checked);
        }
        verdicts.extend(digests.into_iter().zip(Ciphertext::check_all(unchecked)));
        verdicts
    }

    fn has_room(&self, author: ReplicaId) -> bool {
        self.waiting.values().filter(|waiting| waiting.author == author).count() < MAX_SEALED_WAITING
    }

    fn issue(&mut self, author: ReplicaId, envelope: Envelope) -> Ticket {
        let ticket = self.next;
        self.next.0 += 1;
        self.by_digest.insert(envelope.digest, ticket);
        let state = State::Sealed { shares: BTreeMap::new(), bad: ReplicaSet::EMPTY };
        self.waiting.insert(ticket, Waiting { author, envelope, state });
        self.dirty.insert(ticket);
        ticket
    }

    /// Removes a decrypted envelope for execution, and returns its digest and plaintext.
    pub fn take(&mut self, ticket: Ticket) -> (Digest, Vec<u8>) {
        let Some(Waiting { envelope, state: State::Opened(message), .. }) = self.waiting.remove(&ticket) else {
            unreachable!("a commit is executed when all its tickets are opened, once");
        };
        self.by_digest.remove(&envelope.digest);
        self.dirty.insert(ticket);
        (envelope.digest, message)
    }
}

impl Waiting {
    /// Records a share if it is the author's first for this ticket and is still needed. Returns whether it was
    /// recorded.
    fn take(&mut self, author: ReplicaId, share: DecryptionShare) -> bool {
        let State::Sealed { shares, bad } = &mut self.state else { return false };
        if bad.contains(author) || shares.contains_key(&author) {
            return false;
        }
        shares.insert(author, share);
        true
    }

    /// Decrypts the envelope if f + 1 replicas have given valid shares. Returns the authors of invalid shares.
    fn try_to_open(&mut self, key: &SealingPublic) -> ReplicaSet {
        let State::Sealed { shares, bad } = &mut self.state else { return ReplicaSet::EMPTY };
        let given: Vec<(ReplicaId, DecryptionShare)> =
            shares.iter().map(|(&author, share)| (author, share.clone())).collect();
        match key.open(&self.envelope.ciphertext, &given) {
            Ok(message) => self.state = State::Opened(message),
            Err(NotOpened::TooFew) => {}
            Err(NotOpened::Bad(culprits)) => {
                for &culprit in &culprits {
                    shares.remove(&culprit);
                    bad.insert(culprit);
                }
                return culprits.into_iter().collect();
            }
        }
        ReplicaSet::EMPTY
    }
}
