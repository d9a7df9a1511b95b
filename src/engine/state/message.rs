//! The messages that replicas exchange.
//!
//! The encoding is written by hand because blocks make up most traffic, and must be copied whole instead of being
//! deserialized byte by byte. Integers are fixed-width and big-endian, and nothing may follow the last field, so each
//! message has exactly one encoding.
//!
//! ```text
//! Block          0 ‖ bytes
//! Fetch          1 ‖ above u64 ‖ (round u64 ‖ author u8 ‖ digest 32)*
//! Blocks         2 ‖ (length u32 ‖ bytes)*
//! StartupQuery   3 ‖ nonce 32
//! StartupAnswer  4 ‖ bytes
//! Operation      5 ‖ bytes
//! HeadShare      6 ‖ bytes
//! Head           7 ‖ bytes
//! HeadQuery      8 ‖ height u64
//! StateQuery     9 ‖ height u64 ‖ part
//! StateAnswer   10 ‖ height u64 ‖ part ‖ bytes
//! StateRefusal  11 ‖ height u64
//! Envelope      15 ‖ bytes
//! Awaits        16 ‖ round u64
//! Ceremony      17 ‖ bytes
//!
//! part           0 (manifest)  or  1 ‖ offset u64 ‖ length u32
//! ```

use crate::limits::{
    MAX_ANSWERED_BLOCKS, MAX_BLOCK_MESSAGE, MAX_BLOCKS_ANSWER, MAX_CEREMONY_MESSAGE, MAX_ENVELOPE, MAX_FETCH,
    MAX_OPERATION, MAX_REPLICAS, MAX_STARTUP_ANSWER, SYNC_CHUNK,
};
use crate::rosters::MAX_ATTESTED_HEAD;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_order::BlockRef;

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum PeerMessage {
    /// A block, normally the sender's own.
    Block(Vec<u8>),
    /// Requests these blocks, and their ancestors above round `above`.
    Fetch { refs: Vec<BlockRef>, above: u64 },
    /// Answer to `Fetch`, or as much of it as fits: see [`PeerMessage::blocks`].
    Blocks(Vec<Vec<u8>>),
    /// Sent by a starting replica, to learn its own last block and the receiver's round.
    StartupQuery { nonce: [u8; 32] },
    /// Answer to `StartupQuery`.
    StartupAnswer(Vec<u8>),
    /// The sender lost the record of its own blocks, and may propose only from this round on. It waits for the others
    /// to reach it. The base round of an epoch instead announces that the sender has entered that epoch.
    Awaits { round: u64 },
    /// A client's request, forwarded.
    Operation(Vec<u8>),
    /// A sealed request, forwarded.
    Envelope(Vec<u8>),
    /// A head of the sender's state, with the sender's signature share.
    HeadShare(Vec<u8>),
    /// A signed head.
    Head(Vec<u8>),
    /// Requests the signed heads above `height`.
    HeadQuery { height: u64 },
    /// Requests a part of the state at the signed head of this height.
    StateQuery { height: u64, part: StatePart },
    /// Answer to `StateQuery`.
    StateAnswer { height: u64, part: StatePart, bytes: Vec<u8> },
    /// Answer to `StateQuery`: the sender does not have the state of this height.
    StateRefusal { height: u64 },
    /// A step of the key ceremony that founds a cluster or, after founding, of a share recovery.
    Ceremony(Vec<u8>),
}

/// Which part of the state: see `torrens_store::serve`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StatePart {
    /// Lengths and digests of all buckets.
    Manifest,
    Range {
        offset: u64,
        length: u32,
    },
}

#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum MessageError {
    #[error("unknown message type {0}")]
    Kind(u8),
    #[error("truncated message")]
    Truncated,
    #[error("{what}: {length} exceeds the maximum of {limit}")]
    TooMany { what: &'static str, length: usize, limit: usize },
    #[error("unknown replica ID {0}")]
    Author(u8),
    #[error("unknown state sync part type {0}")]
    Part(u8),
}

const REFERENCE: usize = 8 + 1 + 32;

impl PeerMessage {
    /// A `Blocks` message with the longest prefix of `blocks` that fits.
    pub fn blocks(blocks: impl IntoIterator<Item = Vec<u8>>) -> Self {
        let mut total = 0;
        let fits = |block: &Vec<u8>| {
            total += 4 + block.len();
            total <= MAX_BLOCKS_ANSWER
        };
        Self::Blocks(blocks.into_iter().take(MAX_ANSWERED_BLOCKS).take_while(fits).collect())
    }

    /// The approximate size of the message's contents, in bytes.
    pub fn size(&self) -> usize {
        match self {
            Self::Block(bytes)
            | Self::StartupAnswer(bytes)
            | Self::Operation(bytes)
            | Self::Envelope(bytes)
            | Self::HeadShare(bytes)
            | Self::Head(bytes)
            | Self::Ceremony(bytes)
            | Self::StateAnswer { bytes, .. } => bytes.len(),
            Self::Blocks(blocks) => blocks.iter().map(Vec::len).sum(),
            Self::Fetch { refs, .. } => refs.len() * REFERENCE,
            Self::StartupQuery { .. }
            | Self::HeadQuery { .. }
            | Self::StateQuery { .. }
            | Self::StateRefusal { .. }
            | Self::Awaits { .. } => 0,
        }
    }

    /// Encodes the message. Fails if it exceeds a limit that receivers enforce.
    pub fn encode(&self) -> Result<Vec<u8>, MessageError> {
        self.check()?;
        let mut bytes = Vec::new();
        match self {
            Self::Block(block) => tagged(&mut bytes, 0, block),
            Self::Fetch { refs, above } => {
                tagged(&mut bytes, 1, &above.to_be_bytes());
                for reference in refs {
                    bytes.extend_from_slice(&reference.round.to_be_bytes());
                    bytes.push(reference.author.0);
                    bytes.extend_from_slice(&reference.digest.0);
                }
            }
            Self::Blocks(blocks) => {
                bytes.push(2);
                for block in blocks {
                    bytes.extend_from_slice(&(block.len() as u32).to_be_bytes());
                    bytes.extend_from_slice(block);
                }
            }
            Self::StartupQuery { nonce } => tagged(&mut bytes, 3, nonce),
            Self::StartupAnswer(answer) => tagged(&mut bytes, 4, answer),
            Self::Awaits { round } => tagged(&mut bytes, 16, &round.to_be_bytes()),
            Self::Operation(operation) => tagged(&mut bytes, 5, operation),
            Self::Envelope(envelope) => tagged(&mut bytes, 15, envelope),
            Self::HeadShare(share) => tagged(&mut bytes, 6, share),
            Self::Head(head) => tagged(&mut bytes, 7, head),
            Self::HeadQuery { height } => tagged(&mut bytes, 8, &height.to_be_bytes()),
            Self::StateQuery { height, part } => {
                tagged(&mut bytes, 9, &height.to_be_bytes());
                part.write(&mut bytes);
            }
            Self::StateAnswer { height, part, bytes: piece } => {
                bytes.reserve_exact(1 + 8 + PART + piece.len());
                tagged(&mut bytes, 10, &height.to_be_bytes());
                part.write(&mut bytes);
                bytes.extend_from_slice(piece);
            }
            Self::StateRefusal { height } => tagged(&mut bytes, 11, &height.to_be_bytes()),
            Self::Ceremony(step) => tagged(&mut bytes, 17, step),
        }
        Ok(bytes)
    }

    /// Decodes a message. Allocates no more than a small multiple of the input's length.
    pub fn decode(bytes: &[u8]) -> Result<Self, MessageError> {
        let (&kind, rest) = bytes.split_first().ok_or(MessageError::Truncated)?;
        let message = match kind {
            0 => Self::Block(checked_bytes("bytes in a block", rest, MAX_BLOCK_MESSAGE)?),
            1 => decode_fetch(rest)?,
            2 => decode_blocks(rest)?,
            3 => Self::StartupQuery { nonce: rest.try_into().map_err(|_| MessageError::Truncated)? },
            4 => Self::StartupAnswer(checked_bytes("bytes in a start-up reply", rest, MAX_STARTUP_ANSWER)?),
            5 => Self::Operation(checked_bytes("bytes in an operation", rest, MAX_OPERATION)?),
            15 => Self::Envelope(checked_bytes("bytes in a sealed operation", rest, MAX_ENVELOPE)?),
            6 => Self::HeadShare(checked_bytes("bytes in a state root signature share", rest, MAX_ATTESTED_HEAD)?),
            7 => Self::Head(checked_bytes("bytes in a signed state root", rest, MAX_ATTESTED_HEAD)?),
            8 => Self::HeadQuery { height: decode_number(rest)? },
            9 | 10 => decode_state(kind, rest)?,
            11 => Self::StateRefusal { height: decode_number(rest)? },
            16 => Self::Awaits { round: decode_number(rest)? },
            17 => Self::Ceremony(checked_bytes("bytes in a ceremony message", rest, MAX_CEREMONY_MESSAGE)?),
            other => return Err(MessageError::Kind(other)),
        };
        Ok(message)
    }

    fn check(&self) -> Result<(), MessageError> {
        match self {
            Self::Block(block) => within("bytes in a block", block.len(), MAX_BLOCK_MESSAGE),
            Self::Fetch { refs, .. } => within("blocks requested", refs.len(), MAX_FETCH),
            Self::Blocks(blocks) => {
                within("blocks returned", blocks.len(), MAX_ANSWERED_BLOCKS)?;
                let total = blocks.iter().map(|block| 4 + block.len()).sum();
                within("bytes in returned blocks", total, MAX_BLOCKS_ANSWER)
            }
            Self::StartupQuery { .. } | Self::Awaits { .. } => Ok(()),
            Self::StartupAnswer(answer) => within("bytes in a start-up reply", answer.len(), MAX_STARTUP_ANSWER),
            Self::Operation(operation) => within("bytes in an operation", operation.len(), MAX_OPERATION),
            Self::Envelope(envelope) => within("bytes in a sealed operation", envelope.len(), MAX_ENVELOPE),
            Self::HeadShare(share) => within("bytes in a state root signature share", share.len(), MAX_ATTESTED_HEAD),
            Self::Head(head) => within("bytes in a signed state root", head.len(), MAX_ATTESTED_HEAD),
            Self::HeadQuery { .. } | Self::StateQuery { .. } | Self::StateRefusal { .. } => Ok(()),
            Self::StateAnswer { bytes, .. } => within("bytes in a state sync reply", bytes.len(), SYNC_CHUNK),
            Self::Ceremony(step) => within("bytes in a ceremony message", step.len(), MAX_CEREMONY_MESSAGE),
        }
    }
}

/// The maximum size of an encoded [`StatePart`].
const PART: usize = 1 + 8 + 4;

impl StatePart {
    fn write(self, bytes: &mut Vec<u8>) {
        match self {
            Self::Manifest => bytes.push(0),
            Self::Range { offset, length } => {
                bytes.push(1);
                bytes.extend_from_slice(&offset.to_be_bytes());
                bytes.extend_from_slice(&length.to_be_bytes());
            }
        }
    }

    fn read(bytes: &[u8]) -> Result<(Self, &[u8]), MessageError> {
        match bytes.split_first().ok_or(MessageError::Truncated)? {
            (0, rest) => Ok((Self::Manifest, rest)),
            (1, rest) => {
                let (offset, rest) = rest.split_first_chunk().ok_or(MessageError::Truncated)?;
                let (length, rest) = rest.split_first_chunk().ok_or(MessageError::Truncated)?;
                let (offset, length) = (u64::from_be_bytes(*offset), u32::from_be_bytes(*length));
                Ok((Self::Range { offset, length }, rest))
            }
            (other, _) => Err(MessageError::Part(*other)),
        }
    }
}

fn decode_number(bytes: &[u8]) -> Result<u64, MessageError> {
    bytes.try_into().map(u64::from_be_bytes).map_err(|_| MessageError::Truncated)
}

fn decode_state(kind: u8, bytes: &[u8]) -> Result<PeerMessage, MessageError> {
    let (height, rest) = bytes.split_first_chunk().ok_or(MessageError::Truncated)?;
    let height = u64::from_be_bytes(*height);
    let (part, rest) = StatePart::read(rest)?;
    if kind == 10 {
        let bytes = checked_bytes("bytes in a state sync reply", rest, SYNC_CHUNK)?;
        return Ok(PeerMessage::StateAnswer { height, part, bytes });
    }
    if rest.is_empty() { Ok(PeerMessage::StateQuery { height, part }) } else { Err(MessageError::Truncated) }
}

fn decode_fetch(bytes: &[u8]) -> Result<PeerMessage, MessageError> {
    let (above, references) = bytes.split_first_chunk::<8>().ok_or(MessageError::Truncated)?;
    let (references, rest) = references.as_chunks::<REFERENCE>();
    if !rest.is_empty() {
        return Err(MessageError::Truncated);
    }
    within("blocks requested", references.len(), MAX_FETCH)?;
    let refs = references.iter().map(decode_reference).collect::<Result<_, _>>()?;
    Ok(PeerMessage::Fetch { refs, above: u64::from_be_bytes(*above) })
}

fn decode_reference(bytes: &[u8; REFERENCE]) -> Result<BlockRef, MessageError> {
    let author = bytes[8];
    if usize::from(author) >= MAX_REPLICAS {
        return Err(MessageError::Author(author));
    }
    let round = u64::from_be_bytes(bytes[..8].try_into().expect("8 of 41"));
    Ok(BlockRef { round, author: ReplicaId(author), digest: Digest(bytes[9..].try_into().expect("32 of 41")) })
}

fn decode_blocks(mut bytes: &[u8]) -> Result<PeerMessage, MessageError> {
    within("bytes in returned blocks", bytes.len(), MAX_BLOCKS_ANSWER)?;
    let mut blocks = Vec::new();
    while !bytes.is_empty() {
        let (length, rest) = bytes.split_first_chunk::<4>().ok_or(MessageError::Truncated)?;
        let length = u32::from_be_bytes(*length) as usize;
        let (block, rest) = rest.split_at_checked(length).ok_or(MessageError::Truncated)?;
        within("blocks returned", blocks.len() + 1, MAX_ANSWERED_BLOCKS)?;
        blocks.push(checked_bytes("bytes in a block", block, MAX_BLOCK_MESSAGE)?);
        bytes = rest;
    }
    Ok(PeerMessage::Blocks(blocks))
}

fn tagged(bytes: &mut Vec<u8>, kind: u8, rest: &[u8]) {
    bytes.reserve_exact(1 + rest.len());
    bytes.push(kind);
    bytes.extend_from_slice(rest);
}

fn checked_bytes(what: &'static str, bytes: &[u8], limit: usize) -> Result<Vec<u8>, MessageError> {
    within(what, bytes.len(), limit)?;
    Ok(bytes.to_vec())
}

fn within(what: &'static str, length: usize, limit: usize) -> Result<(), MessageError> {
    if length > limit { Err(MessageError::TooMany { what, length, limit }) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn samples() -> Vec<PeerMessage> {
        let reference = BlockRef { round: 0x0102, author: ReplicaId(3), digest: Digest([0xab; 32]) };
        vec![
            PeerMessage::Block(b"block".to_vec()),
            PeerMessage::Fetch { refs: vec![reference], above: 7 },
            PeerMessage::Blocks(vec![b"one".to_vec(), Vec::new(), b"three".to_vec()]),
            PeerMessage::StartupQuery { nonce: [0xcd; 32] },
            PeerMessage::StartupAnswer(b"answer".to_vec()),
            PeerMessage::Operation(b"operation".to_vec()),
            PeerMessage::Envelope(b"envelope".to_vec()),
            PeerMessage::HeadShare(b"share".to_vec()),
            PeerMessage::Head(b"head".to_vec()),
            PeerMessage::HeadQuery { height: 0x0304 },
            PeerMessage::StateQuery { height: 5, part: StatePart::Manifest },
            PeerMessage::StateQuery { height: 5, part: StatePart::Range { offset: 6, length: 7 } },
            PeerMessage::StateAnswer { height: 5, part: StatePart::Manifest, bytes: b"manifest".to_vec() },
            PeerMessage::StateAnswer {
                height: 5,
                part: StatePart::Range { offset: 6, length: 7 },
                bytes: b"piece".to_vec(),
            },
            PeerMessage::StateRefusal { height: 8 },
            PeerMessage::Awaits { round: 9 },
            PeerMessage::Ceremony(b"step".to_vec()),
        ]
    }

    #[test]
    fn the_bytes_of_each_message_are_frozen() {
        let lines: Vec<_> =
            samples().iter().map(|message| data_encoding::HEXLOWER.encode(&message.encode().unwrap())).collect();
        assert_eq!(lines.join("\n"), include_str!("../../../tests/golden/peer-messages.txt").trim_end());
    }

    #[test]
    fn messages_over_a_limit_are_neither_sent_nor_read() {
        let reference = BlockRef { round: 0, author: ReplicaId(0), digest: Digest::ZERO };
        for message in [
            PeerMessage::Block(vec![0; MAX_BLOCK_MESSAGE + 1]),
            PeerMessage::Fetch { refs: vec![reference; MAX_FETCH + 1], above: 0 },
            PeerMessage::Blocks(vec![Vec::new(); MAX_ANSWERED_BLOCKS + 1]),
            PeerMessage::Blocks(vec![vec![0; MAX_BLOCKS_ANSWER / 4]; 5]),
            PeerMessage::StartupAnswer(vec![0; MAX_STARTUP_ANSWER + 1]),
            PeerMessage::Operation(vec![0; MAX_OPERATION + 1]),
            PeerMessage::Envelope(vec![0; MAX_ENVELOPE + 1]),
            PeerMessage::HeadShare(vec![0; MAX_ATTESTED_HEAD + 1]),
            PeerMessage::Head(vec![0; MAX_ATTESTED_HEAD + 1]),
            PeerMessage::StateAnswer { height: 0, part: StatePart::Manifest, bytes: vec![0; SYNC_CHUNK + 1] },
        ] {
            assert!(matches!(message.encode(), Err(MessageError::TooMany { .. })));
        }
        let mut fetch = vec![1; 9];
        fetch.resize(9 + REFERENCE * (MAX_FETCH + 1), 0);
        assert!(matches!(PeerMessage::decode(&fetch), Err(MessageError::TooMany { .. })));
        let many_empty_blocks = [vec![2], vec![0; 4 * (MAX_ANSWERED_BLOCKS + 1)]].concat();
        assert!(matches!(PeerMessage::decode(&many_empty_blocks), Err(MessageError::TooMany { .. })));
    }

    #[test]
    fn an_answer_takes_the_blocks_that_fit() {
        let PeerMessage::Blocks(taken) = PeerMessage::blocks(vec![vec![0; MAX_BLOCKS_ANSWER / 3]; 4]) else {
            unreachable!()
        };
        assert_eq!(taken.len(), 2);
        assert!(PeerMessage::blocks(vec![Vec::new(); 2 * MAX_ANSWERED_BLOCKS]).encode().is_ok());
    }

    #[test]
    fn a_reference_with_an_out_of_range_author_is_refused() {
        let reference = BlockRef { round: 0, author: ReplicaId(64), digest: Digest::ZERO };
        let bytes = PeerMessage::Fetch { refs: vec![reference], above: 0 }.encode().unwrap();
        assert_eq!(PeerMessage::decode(&bytes), Err(MessageError::Author(64)));
    }

    proptest! {
        #[test]
        fn a_decoded_message_encodes_to_the_same_bytes(
            sample in 0usize..16, change in any::<(prop::sample::Index, u8)>(), cut in any::<prop::sample::Index>(),
        ) {
            let sound = samples()[sample].encode().unwrap();
            prop_assert_eq!(PeerMessage::decode(&sound).unwrap(), samples()[sample].clone());
            let mut bytes = sound[..=cut.index(sound.len())].to_vec();
            let at = change.0.index(bytes.len());
            bytes[at] = change.1;
            if let Ok(message) = PeerMessage::decode(&bytes) {
                prop_assert_eq!(message.encode().unwrap(), bytes);
            }
        }
    }
}
