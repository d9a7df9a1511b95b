//! Exchanges signature shares of pending heads, and combines them.

use std::collections::BTreeMap;

use super::{Head, Heads, Pending, Share, SignedHead, Signers};
use crate::limits::{HEADS_PER_PEER, MAX_HEAD_MESSAGE};
use crate::{Effect, share_use};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::bls::HeadShare;
use torrens_core::crypto::digest::Digest;
use torrens_core::internal::{decode_with, encode_with};
use torrens_core::mutants::{Mutant, planted};
use torrens_order::epoch_of;
use torrens_state::message::PeerMessage;

impl Heads {
    /// The height of the newest head whose share waits for the disk.
    pub fn undurable(&self) -> Option<u64> {
        self.pending.iter().rev().find(|pending| !pending.is_durable).map(|pending| pending.head.height)
    }

    /// Releases this replica's shares, now that the state and the blocks up to `height` are durable.
    pub fn durable<N>(&mut self, height: u64) -> Vec<Effect<N>> {
        self.pending.iter_mut().for_each(|pending| pending.is_durable |= pending.head.height <= height);
        let mut effects = self.sign_durable();
        effects.extend(self.combine());
        effects
    }

    pub(super) fn sign_durable<N>(&mut self) -> Vec<Effect<N>> {
        let mut effects = Vec::new();
        for pending in self.pending.iter_mut().filter(|pending| pending.is_durable && pending.share.is_none()) {
            let own = self.keyring.signers(pending.head.epoch).and_then(|signers| signers.own.as_ref());
            pending.share = own.map(|own| Share {
                bls: share_use::state_root(own.as_ref(), &pending.head),
                attestation: pending.is_attested.then(|| self.attesting.sign(&pending.head)).flatten(),
            });
            effects.extend(pending.share_message().map(Effect::Broadcast));
        }
        effects
    }

    /// Handles a peer's signature share.
    pub fn receive_share<N>(&mut self, from: ReplicaId, bytes: &[u8]) -> Vec<Effect<N>> {
        let Ok(((head, bls), attestation)) = decode_with::<(Head, HeadShare), _>(bytes, MAX_HEAD_MESSAGE) else {
            return vec![Effect::Fault { culprit: from, what: "a malformed signature share for a state root".into() }];
        };
        let signers = self.keyring.signers(head.epoch);
        let is_outsider = signers.is_some_and(|signers| signers.seat_of(from).is_none());
        if head.network != self.network || head.epoch != epoch_of(head.round) || is_outsider {
            return vec![Effect::Fault {
                culprit: from,
                what: "a state root signature share for another cluster or epoch".into(),
            }];
        }
        let is_stale = self.newest.is_some_and(|newest| head.height <= newest.head.height);
        if signers.is_none() || is_stale || !self.floor.admits(head.epoch) {
            return Vec::new();
        }
        if self.heard.get(&from).is_some_and(|heard| *heard >= head.height) || !self.distrust.allows(from) {
            return Vec::new();
        }
        self.heard.insert(from, head.height);
        let received = self.received.entry(from).or_default();
        if received.len() == HEADS_PER_PEER {
            received.pop_front();
        }
        received.push_back((head, Share { bls, attestation }));
        self.combine()
    }

    /// Combines the signature of the newest pending head that has shares from a quorum.
    fn combine<N>(&mut self) -> Vec<Effect<N>> {
        let mut effects = Vec::new();
        for at in (0..self.pending.len()).rev() {
            let Pending { head, digest, is_attested, .. } = self.pending[at];
            let Some(signers) = self.keyring.signers(head.epoch) else { continue };
            if !self.keyring.is_replaced(head.epoch)
                && let Some(found) = self.others_signed(&head, signers)
            {
                effects.extend(self.stop(head, found));
                return effects;
            }
            loop {
                let shares = self.shares(&self.pending[at], signers);
                if !signers.committee.is_quorum(shares.keys().copied().collect()) {
                    break;
                }
                let lacks_attestation = |(seat, share): &(&ReplicaId, &&Share)| {
                    is_attested && !self.attesting.is_signed_by(**seat, &head, share.attestation.as_ref())
                };
                let mut bad: ReplicaSet = shares.iter().filter(lacks_attestation).map(|(seat, _)| *seat).collect();
                if bad.is_empty() {
                    let bls: Vec<_> = shares.iter().map(|(seat, share)| (*seat, share.bls)).collect();
                    if let Some(signature) = signers.combine(&digest, &bls) {
                        let attestations =
                            shares.iter().filter_map(|(seat, it)| Some((*seat, it.attestation.clone()?)));
                        let attestations = is_attested.then(|| attestations.collect());
                        self.attesting.insert(&head, attestations);
                        effects.extend(self.take_signed(SignedHead { head, signature }));
                        return effects;
                    }
                    let others = bls.iter().filter(|(seat, _)| signers.peers[seat.index()] != self.me);
                    bad =
                        others.filter(|(seat, it)| !signers.verify_share(*seat, &digest, it)).map(|it| it.0).collect();
                }
                let culprits: Vec<ReplicaId> =
                    bad.iter().map(|seat| signers.peers[seat.index()]).filter(|peer| *peer != self.me).collect();
                if culprits.is_empty() {
                    break;
                }
                for culprit in culprits {
                    let what = format!("an invalid signature share for the state root at height {}", head.height);
                    effects.push(Effect::Fault { culprit, what });
                    self.distrust.record_invalid(culprit);
                    let received = self.received.entry(culprit).or_default();
                    received.retain(|(other, _)| other.height != head.height);
                }
            }
        }
        effects
    }

    /// The shares of a pending head, by seat.
    fn shares<'a>(&'a self, pending: &'a Pending, signers: &Signers) -> BTreeMap<ReplicaId, &'a Share> {
        let of_peers = self.received.iter().filter_map(|(peer, received)| {
            Some((signers.seat_of(*peer)?, &received.iter().find(|(other, _)| *other == pending.head)?.1))
        });
        signers.seat_of(self.me).zip(pending.share.as_ref()).into_iter().chain(of_peers).collect()
    }

    /// Another head for the same height that f + 1 replicas signed.
    fn others_signed(&self, head: &Head, signers: &Signers) -> Option<Head> {
        let differs = |(theirs, _): &(Head, Share)| theirs.height == head.height && theirs != head;
        let by_seat = || self.received.iter().filter_map(|(peer, received)| Some((signers.seat_of(*peer)?, received)));
        let differing = by_seat().filter(|(_, received)| received.iter().any(differs));
        let is_enough = |authors| {
            signers.committee.is_kernel(authors) || planted(Mutant::DivergedByOne) && authors != ReplicaSet::EMPTY
        };
        if !is_enough(differing.map(|(author, _)| author).collect()) {
            return None;
        }
        let mut other: BTreeMap<Digest, (Head, ReplicaSet)> = BTreeMap::new();
        for (author, received) in by_seat() {
            for (theirs, share) in received.iter().filter(|share| differs(share)) {
                let digest = theirs.digest();
                // A former member's link needs no proof, so its share could be anybody's.
                let is_attested =
                    !self.attesting.is_on() || self.attesting.is_signed_by(author, theirs, share.attestation.as_ref());
                if is_attested && signers.verify_share(author, &digest, &share.bls) {
                    other.entry(digest).or_insert((*theirs, ReplicaSet::EMPTY)).1.insert(author);
                }
            }
        }
        other.into_values().find(|(_, authors)| is_enough(*authors)).map(|(theirs, _)| theirs)
    }

    /// Answers a peer's query with the signed heads above `height`, and this replica's share of the newest pending
    /// head.
    pub fn answer<N>(&self, to: ReplicaId, height: u64) -> Vec<Effect<N>> {
        let signed = [self.checkpoint, self.newest, self.closing];
        let mut newer: Vec<SignedHead> =
            signed.into_iter().flatten().filter(|signed| signed.head.height > height).collect();
        newer.dedup();
        let mut messages: Vec<PeerMessage> = newer.iter().map(|signed| self.message_of(signed)).collect();
        messages.extend(self.pending.back().and_then(Pending::share_message));
        messages.into_iter().map(|message| Effect::Send { to, message }).collect()
    }

    /// Asks a peer for newer heads ([`Self::answer`]), and sends it this replica's newest share again. An attested
    /// share is too large to repeat unasked.
    pub fn offer_head<N>(&self, peer: ReplicaId) -> Vec<Effect<N>> {
        let height = self.newest.filter(|_| !self.is_fenced()).map_or(0, |newest| newest.head.height);
        let mut effects = vec![Effect::Send { to: peer, message: PeerMessage::HeadQuery { height } }];
        let share = self.pending.back().filter(|pending| !pending.is_attested).and_then(Pending::share_message);
        effects.extend(share.map(|message| Effect::Send { to: peer, message }));
        effects
    }

    /// Queries all peers if a head is waiting for its signature. Called at each tick.
    pub fn retry<N>(&self) -> Vec<Effect<N>> {
        if self.pending.iter().all(|pending| !pending.is_durable) {
            return Vec::new();
        }
        let signers = self.keyring.previous.iter().chain([&self.keyring.current]);
        let peers: ReplicaSet = signers.flat_map(|signers| &signers.peers).copied().collect();
        peers.iter().filter(|peer| *peer != self.me).flat_map(|peer| self.offer_head(peer)).collect()
    }
}

impl Pending {
    fn share_message(&self) -> Option<PeerMessage> {
        let Share { bls, attestation } = self.share.as_ref()?;
        Some(PeerMessage::HeadShare(encode_with(&(&self.head, bls), attestation.as_ref())))
    }
}
