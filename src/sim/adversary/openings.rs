//! Liars who would read what is sealed before its place is fixed.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::blocks::edit;
use super::{Conduct, Mind};
use crate::limits::{MAX_OPENINGS_PER_BLOCK, MAX_SEALED_PER_BLOCK};
use crate::stream::Stream;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::bls::DecryptionShare;
use torrens_core::crypto::bls::sealing::second_reading;
use torrens_core::crypto::digest::Digest;
use torrens_machine::payload::Payload;
use torrens_machine::sealed::{Opening, Ticket};
use torrens_order::VerifiedBlock;
use torrens_registry::protocol::envelope::{self, Envelope};
use torrens_replica::message::PeerMessage;

/// Gives its share of every envelope as soon as it sees it, under the ticket that it may get.
pub struct EarlyOpener {
    shares: BTreeMap<Digest, Option<DecryptionShare>>,
    given: usize,
}

impl EarlyOpener {
    pub fn new(_: &mut Stream) -> Self {
        Self { shares: BTreeMap::new(), given: 0 }
    }

    fn note(&mut self, mind: &Mind, bytes: &[u8]) {
        let share = || envelope::check(bytes).ok().map(|envelope| mind.sealing.share(&envelope.ciphertext));
        self.shares.entry(envelope::digest_of_bytes(bytes)).or_insert_with(share);
    }
}

impl Conduct for EarlyOpener {
    fn hear(&mut self, mind: &mut Mind, _: ReplicaId, message: &PeerMessage) -> bool {
        match message {
            PeerMessage::Envelope(bytes) => self.note(mind, bytes),
            PeerMessage::Block(_) => {
                let blocks = mind.seen.last_key_value().map(|(_, blocks)| blocks.clone()).unwrap_or_default();
                for block in blocks.values() {
                    let payload = Payload::from_bytes(block.payload()).unwrap_or_default();
                    payload.sealed.iter().for_each(|envelope| self.note(mind, envelope));
                }
            }
            _ => {}
        }
        true
    }

    fn block(&mut self, mind: &mut Mind, block: &Arc<VerifiedBlock>) {
        // Not over and over: its blocks keep the rounds going.
        let shares: Vec<&DecryptionShare> = self.shares.values().flatten().collect();
        let often = self.given >= 4 * shares.len();
        let bytes = if often {
            block.bytes().to_vec()
        } else {
            self.given += 1;
            let first = mind.rng.below(3);
            mind.alter(block, |_, bytes| {
                *bytes = edit(bytes, |payload| {
                    let early = (first..).zip(shares).map(|(ticket, share)| (Ticket(ticket), share.clone()));
                    payload.openings.extend(early.map(|(ticket, share)| Opening { ticket, share }));
                    payload.openings.truncate(MAX_OPENINGS_PER_BLOCK);
                });
            })
        };
        mind.broadcast(&PeerMessage::Block(bytes));
    }

    fn send(&mut self, mind: &mut Mind, to: ReplicaId, message: PeerMessage) {
        // The core's own version of the block stays hidden.
        if !matches!(message, PeerMessage::Block(_)) {
            mind.send(to, &message);
        }
    }
}

/// Has something else ordered in the place of each envelope that it sees, which the same shares may open, and tries all
/// that it hears on the envelope.
pub struct Thief {
    envelopes: BTreeMap<Digest, Wanted>,
    heard: BTreeMap<Ticket, Vec<(ReplicaId, DecryptionShare)>>,
}

/// An envelope that was seen.
struct Wanted {
    bytes: Vec<u8>,
    /// None if it was read, or is none.
    closed: Option<Envelope>,
    /// Blocks that had something in its place.
    tries: usize,
}

impl Thief {
    pub fn new(_: &mut Stream) -> Self {
        Self { envelopes: BTreeMap::new(), heard: BTreeMap::new() }
    }

    fn note(&mut self, bytes: &[u8]) {
        let wanted = || Wanted { bytes: bytes.to_vec(), closed: envelope::check(bytes).ok(), tries: 0 };
        self.envelopes.entry(envelope::digest_of_bytes(bytes)).or_insert_with(wanted);
    }

    fn listen(&mut self, mind: &mut Mind, author: ReplicaId, Opening { ticket, share }: Opening) {
        let heard = self.heard.entry(ticket).or_default();
        heard.push((author, share));
        for wanted in self.envelopes.values_mut() {
            let Some(Envelope { ciphertext, .. }) = &wanted.closed else { continue };
            let own = (mind.me, mind.sealing.share(ciphertext));
            let shares: Vec<_> = heard.iter().cloned().chain([own]).collect();
            if mind.sealed_to.open(ciphertext, &shares).is_ok() {
                wanted.closed = None;
                mind.read.push(wanted.bytes.clone());
            }
        }
    }
}

impl Conduct for Thief {
    fn hear(&mut self, mind: &mut Mind, _: ReplicaId, message: &PeerMessage) -> bool {
        if let PeerMessage::Envelope(bytes) = message {
            self.note(bytes);
        }
        if let PeerMessage::Block(_) = message
            && let Some(block) = mind.heard.clone()
        {
            let Payload { sealed, openings, .. } = Payload::from_bytes(block.payload()).unwrap_or_default();
            sealed.iter().for_each(|envelope| self.note(envelope));
            openings.into_iter().for_each(|opening| self.listen(mind, block.author(), opening));
        }
        true
    }

    fn block(&mut self, mind: &mut Mind, block: &Arc<VerifiedBlock>) {
        let payload = Payload::from_bytes(block.payload()).unwrap_or_default();
        payload.sealed.iter().for_each(|envelope| self.note(envelope));
        // Not over and over: its blocks keep the rounds going.
        let wanted = self.envelopes.values_mut().filter(|wanted| wanted.closed.is_some() && wanted.tries < 4);
        let others = wanted.take(MAX_SEALED_PER_BLOCK).map(|wanted| {
            wanted.tries += 1;
            second_reading(&wanted.bytes)
        });
        let sealed = others.collect();
        let bytes = mind.alter(block, |_, bytes| *bytes = edit(bytes, |payload| payload.sealed = sealed));
        mind.broadcast(&PeerMessage::Block(bytes));
    }

    fn send(&mut self, mind: &mut Mind, to: ReplicaId, message: PeerMessage) {
        // What owners gave to it alone stays with it.
        if !matches!(message, PeerMessage::Block(_) | PeerMessage::Envelope(_)) {
            mind.send(to, &message);
        }
    }
}
