//! Adversaries that send conflicting or altered blocks.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::{AdversaryState, Behavior, Payload, Target};
use crate::limits::MAX_OPERATIONS_PER_BLOCK;
use crate::stream::Stream;
use torrens_core::codec;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_order::{Header, VerifiedBlock};
use torrens_state::message::PeerMessage;
use torrens_state::sealed::Opening;
use torrens_threshold::{NonceBatch, Share};

/// Sends different blocks for one round to different replicas.
pub struct Equivocator {
    split: Split,
}

enum Split {
    Halves,
    Victim,
    All,
}

impl Equivocator {
    pub fn halves(_: &mut Stream) -> Self {
        Self { split: Split::Halves }
    }

    pub fn victim(_: &mut Stream) -> Self {
        Self { split: Split::Victim }
    }

    pub fn all(_: &mut Stream) -> Self {
        Self { split: Split::All }
    }
}

/// A conflicting block with another timestamp, and sometimes no payload.
fn variant<T: Target>(state: &mut AdversaryState<T>, block: &VerifiedBlock, number: u64) -> Vec<u8> {
    let empty = state.rng.chance(1, 3);
    state.alter(block, |header, payload| {
        header.timestamp.0 += number;
        if empty {
            payload.clear();
        }
    })
}

impl<T: Target> Behavior<T> for Equivocator {
    fn block(&mut self, state: &mut AdversaryState<T>, block: &Arc<VerifiedBlock>) {
        let mut peers = state.peers();
        state.rng.shuffle(&mut peers);
        let unaltered = match self.split {
            Split::Halves => peers.len() / 2,
            Split::Victim => peers.len() - 1,
            Split::All => 1,
        };
        let other = variant(state, block, 1);
        for (number, &to) in (0..).zip(&peers) {
            let bytes = if number < unaltered {
                block.bytes().to_vec()
            } else if matches!(self.split, Split::All) {
                variant(state, block, 1 + number as u64)
            } else {
                other.clone()
            };
            state.send(to, &PeerMessage::Block(bytes));
        }
    }
}

/// Alters some of its blocks, and sends all replicas the same version.
pub struct Tamperer {
    how: How,
    /// The nonce commitments that it has sent.
    used: Vec<NonceBatch>,
    /// Blocks in ten that are altered.
    often: u64,
}

#[derive(Clone, Copy)]
enum How {
    Coin,
    EarlyCoin,
    Shares,
    Openings,
    Nonces,
    Garbage,
    Censor(Option<ReplicaId>),
    Mutate,
}

impl Tamperer {
    fn new(how: How, rng: &mut Stream) -> Self {
        Self { how, used: Vec::new(), often: rng.between(3, 10) }
    }

    pub fn coin(rng: &mut Stream) -> Self {
        Self::new(How::Coin, rng)
    }

    pub fn early_coin(rng: &mut Stream) -> Self {
        Self::new(How::EarlyCoin, rng)
    }

    pub fn shares(rng: &mut Stream) -> Self {
        Self::new(How::Shares, rng)
    }

    pub fn openings(rng: &mut Stream) -> Self {
        Self::new(How::Openings, rng)
    }

    pub fn nonces(rng: &mut Stream) -> Self {
        Self::new(How::Nonces, rng)
    }

    pub fn garbage(rng: &mut Stream) -> Self {
        Self::new(How::Garbage, rng)
    }

    pub fn censor(rng: &mut Stream) -> Self {
        Self::new(How::Censor(None), rng)
    }

    pub fn mutate(rng: &mut Stream) -> Self {
        Self::new(How::Mutate, rng)
    }

    fn change<T: Target>(&mut self, state: &mut AdversaryState<T>, block: &VerifiedBlock) -> Vec<u8> {
        let (mut header, mut payload) = (block.header().clone(), block.payload().to_vec());
        match &mut self.how {
            How::Coin => spoil_coin(state, &mut header),
            How::EarlyCoin => {
                let later = state.public.share_name(header.round + state.rng.between(1, 4));
                header.coin = later.map(|name| state.coin.shares(&name)).unwrap_or_default();
            }
            How::Shares => payload = edit::<T>(&payload, |payload| spoil_shares::<T>(&mut state.rng, payload)),
            How::Openings => payload = edit::<T>(&payload, |payload| spoil_openings::<T>(&mut state.rng, payload)),
            How::Nonces => {
                payload = edit::<T>(&payload, |payload| replay_nonces::<T>(&mut state.rng, &mut self.used, payload))
            }
            How::Garbage => payload = garbage::<T>(&mut state.rng),
            How::Censor(victim) => {
                let peers = state.peers();
                let victim = *victim.get_or_insert_with(|| *state.rng.pick(&peers).expect("there are peers"));
                payload = edit::<T>(&payload, |payload| payload.operations.clear());
                leave_out(state, &mut header, victim);
            }
            How::Mutate => mutate(&mut state.rng, &mut header, &mut payload),
        }
        state.forge(header, &payload)
    }
}

impl<T: Target> Behavior<T> for Tamperer {
    fn block(&mut self, state: &mut AdversaryState<T>, block: &Arc<VerifiedBlock>) {
        let bytes = if state.rng.chance(self.often, 10) { self.change(state, block) } else { block.bytes().to_vec() };
        state.broadcast(&PeerMessage::Block(bytes));
    }

    fn send(&mut self, state: &mut AdversaryState<T>, to: ReplicaId, message: PeerMessage) {
        // Hide the core's version of the block.
        if !matches!(message, PeerMessage::Block(_)) {
            state.send(to, &message);
        }
    }
}

/// Applies `change` to an encoded payload. Undecodable bytes stay as they are.
pub fn edit<T: Target>(bytes: &[u8], change: impl FnOnce(&mut Payload<T>)) -> Vec<u8> {
    let Ok(mut payload) = Payload::<T>::from_bytes(bytes) else { return bytes.to_vec() };
    change(&mut payload);
    payload.to_bytes()
}

fn spoil_coin<T: Target>(state: &mut AdversaryState<T>, header: &mut Header) {
    if let Some(share) = header.coin.first_mut() {
        let mut bytes = codec::encode(share);
        let at = state.rng.below(bytes.len() as u64) as usize;
        bytes[at] ^= 1 << state.rng.below(8);
        if let Ok(spoilt) = codec::decode(&bytes, bytes.len()) {
            *share = spoilt;
        }
    }
}

pub(super) fn spoil_shares<T: Target>(rng: &mut Stream, payload: &mut Payload<T>) {
    for entry in &mut payload.shares {
        match rng.below(4) {
            0 => entry.attempt += 1,
            // ECDSA messages have the highest task id.
            1 => entry.task.0 = entry.task.0.wrapping_add(rng.between(1, 3)),
            _ => match &mut entry.share {
                Share::Frost(share) => {
                    let sum = share.sum.as_mut().filter(|_| rng.chance(1, 2));
                    sum.unwrap_or(&mut share.answer)[rng.below(31) as usize] ^= 1;
                }
                Share::Rsa(bytes) => {
                    let at = rng.below(bytes.len() as u64) as usize;
                    bytes[at] ^= 1;
                }
                Share::Bulk(share) => *share = std::mem::take(share).spoilt(),
            },
        }
    }
}

/// Replaces each decryption share with an empty or invalid one.
pub(super) fn spoil_openings<T: Target>(rng: &mut Stream, payload: &mut Payload<T>) {
    for Opening { share, .. } in &mut payload.openings {
        let mut bytes = codec::encode(share);
        let at = rng.below(bytes.len() as u64) as usize;
        match rng.below(3) {
            0 => bytes = codec::encode(&Vec::<u8>::new()),
            1 => bytes[at] = bytes[at].wrapping_add(1),
            _ => bytes[1..].fill(0),
        }
        if let Ok(spoilt) = codec::decode(&bytes, bytes.len()) {
            *share = spoilt;
        }
    }
}

fn replay_nonces<T: Target>(rng: &mut Stream, used: &mut Vec<NonceBatch>, payload: &mut Payload<T>) {
    if let Some(batch) = &payload.nonces {
        used.push(batch.clone());
    }
    if let Some(old) = rng.pick(used) {
        let mut batch = old.clone();
        batch.index += rng.below(4);
        batch.boot = (batch.boot + rng.below(3)).saturating_sub(1);
        payload.nonces = Some(batch);
    }
}

fn garbage<T: Target>(rng: &mut Stream) -> Vec<u8> {
    match rng.below(3) {
        0 => {
            let length = rng.between(1, 2000) as usize;
            rng.bytes(length)
        }
        1 => {
            let operations = (0..rng.between(1, 40)).map(|_| rng.bytes(100)).collect();
            Payload::<T> { operations, ..Default::default() }.to_bytes()
        }
        _ => {
            let operations = vec![Vec::new(); MAX_OPERATIONS_PER_BLOCK + 1];
            Payload::<T> { operations, ..Default::default() }.to_bytes()
        }
    }
}

/// Removes the parents by `victim`, if a quorum remains.
fn leave_out<T: Target>(state: &AdversaryState<T>, header: &mut Header, victim: ReplicaId) {
    let mut parents = header.parents.clone();
    parents.retain(|parent| parent.author != victim);
    let before = parents.iter().filter(|parent| parent.round + 1 == header.round).map(|parent| parent.author);
    if header.round == state.base_round() + 1 || state.public.committee.is_quorum(before.collect::<ReplicaSet>()) {
        header.parents = parents;
    }
}

/// Changes one field slightly.
fn mutate(rng: &mut Stream, header: &mut Header, payload: &mut [u8]) {
    let up = rng.chance(1, 2);
    let step = |value: u64| if up { value + 1 } else { value.saturating_sub(1) };
    match rng.below(9) {
        0 => header.round = step(header.round),
        1 => header.epoch = step(header.epoch),
        2 => header.author = ReplicaId(step(u64::from(header.author.0)) as u8),
        3 => header.gap ^= true,
        4 => drop(header.coin.pop()),
        5 => drop(header.parents.pop()),
        6 => {
            if let Some(parent) = header.parents.first_mut() {
                parent.round = step(parent.round);
            }
        }
        7 => {
            let doubled = header.parents.last().copied();
            header.parents.extend(doubled);
        }
        _ => {
            if !payload.is_empty() {
                let at = rng.below(payload.len() as u64) as usize;
                payload[at] = payload[at].wrapping_add(1);
            }
        }
    }
}

/// Repeatedly proposes every request that it has seen.
pub struct OperationReplayer {
    seen: BTreeSet<Vec<u8>>,
}

impl OperationReplayer {
    pub fn new(_: &mut Stream) -> Self {
        Self { seen: BTreeSet::new() }
    }
}

impl<T: Target> Behavior<T> for OperationReplayer {
    fn block(&mut self, state: &mut AdversaryState<T>, block: &Arc<VerifiedBlock>) {
        // Not in every block, because each replay causes further rounds.
        let replays = state.rng.chance(1, 3);
        let all = self.seen.iter().take(100).cloned();
        let bytes = state.alter(block, |_, bytes| {
            if replays {
                *bytes = edit::<T>(bytes, |payload| payload.operations.extend(all));
            }
        });
        state.broadcast(&PeerMessage::Block(bytes));
    }

    fn hear(&mut self, state: &mut AdversaryState<T>, _: ReplicaId, message: &PeerMessage) -> bool {
        if let PeerMessage::Block(_) = message
            && let Some((_, blocks)) = state.seen.last_key_value()
        {
            for block in blocks.values() {
                self.seen.extend(Payload::<T>::from_bytes(block.payload()).unwrap_or_default().operations);
            }
        }
        true
    }

    fn send(&mut self, state: &mut AdversaryState<T>, to: ReplicaId, message: PeerMessage) {
        if !matches!(message, PeerMessage::Block(_)) {
            state.send(to, &message);
        }
    }
}

/// Flips one bit in some messages.
pub struct BitFlipper {
    /// Messages in ten that are altered.
    often: u64,
}

impl BitFlipper {
    pub fn new(rng: &mut Stream) -> Self {
        Self { often: rng.between(1, 10) }
    }

    fn garble<T: Target>(&self, state: &mut AdversaryState<T>, to: ReplicaId, message: &PeerMessage) {
        let Ok(mut bytes) = message.encode() else { return };
        if state.rng.chance(self.often, 10) {
            let at = state.rng.below(bytes.len() as u64) as usize;
            bytes[at] ^= 1 << state.rng.below(8);
        }
        state.send_bytes(to, bytes);
    }
}

impl<T: Target> Behavior<T> for BitFlipper {
    fn block(&mut self, state: &mut AdversaryState<T>, block: &Arc<VerifiedBlock>) {
        for to in state.peers() {
            self.garble(state, to, &PeerMessage::Block(block.bytes().to_vec()));
        }
    }

    fn send(&mut self, state: &mut AdversaryState<T>, to: ReplicaId, message: PeerMessage) {
        self.garble(state, to, &message);
    }
}
