//! What a replica wants done, and how much it holds.

use super::fetching::BlocksAnswer;
use super::heads::Head;
use super::message::{PeerMessage, StatePart};
use torrens_core::committee::ReplicaId;
use torrens_machine::primary::local_transfers::NotVotedFor;
use torrens_registry::signing::CertificateShare;
use torrens_store::Batch;

/// What the shell is to do, in this order: [`Shell::perform`](super::shell::Shell::perform).
#[must_use]
#[derive(Debug)]
pub enum Effect {
    /// Write, lazily.
    Write(Batch),
    /// Write and sync, then call [`super::Replica::persisted`] with the round.
    Persist {
        batch: Batch,
        round: u64,
    },
    Send {
        to: ReplicaId,
        message: PeerMessage,
    },
    Broadcast(PeerMessage),
    /// Answer a request for blocks, from the store.
    Serve {
        to: ReplicaId,
        answer: BlocksAnswer,
    },
    /// Write what was said so far and sync, then call [`super::Replica::durable`] with the height.
    Sync {
        height: u64,
    },
    /// [`Store::keep_copy`](torrens_store::Store::keep_copy), after all writes so far.
    KeepCopy {
        height: u64,
    },
    /// [`Store::release_copies`](torrens_store::Store::release_copies).
    ReleaseCopies {
        below: u64,
    },
    /// Answer a request for a part of the state, from the copy of this height: [`super::sync::answer`].
    ServeState {
        to: ReplicaId,
        height: u64,
        part: StatePart,
    },
    /// [`Store::begin_staging`](torrens_store::Store::begin_staging).
    BeginStaging,
    /// [`Store::stage`](torrens_store::Store::stage).
    Stage(Batch),
    /// [`Store::adopt_staged`](torrens_store::Store::adopt_staged); then this replica ends, and another starts from the
    /// store as after a restart.
    Adopt,
    /// Our state is not the cluster's. The replica says nothing any more; stop, and keep the files.
    Diverged {
        ours: Head,
        theirs: Head,
    },
    /// The network has gone over to rules that this release does not know. The replica says nothing any more; write
    /// nothing that comes after this, and stop.
    Outdated {
        rules: u16,
    },
    /// Compute this, wherever it holds up nothing, then call [`Replica::computed`](super::Replica::computed). One at a
    /// time.
    Compute(CertificateShare),
    /// Readers can see something new. `zones`: a zone version was published.
    Publish {
        zones: bool,
    },
    /// Somebody did what no correct replica does.
    Fault {
        culprit: ReplicaId,
        what: String,
    },
    /// A zone that was handed to [`Replica::transferred`](super::Replica::transferred) and voted for is not voted for
    /// any more, since a version took effect meanwhile. For the operator.
    NotVotedFor(NotVotedFor),
}

/// How much a replica holds in memory that others can make it hold.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Usage {
    /// Blocks whose parents are missing.
    pub suspended_blocks: usize,
    /// Blocks with a payload that are not ordered yet.
    pub unordered: usize,
    /// Operations that wait to be ordered, and their bytes.
    pub pool: usize,
    pub pool_bytes: usize,
    /// Assignments not looked at yet.
    pub asked: usize,
    /// Shares that wait for a block.
    pub outbox: usize,
    /// Signatures that are due, by everybody.
    pub pending: usize,
}

/// What one replica made another do in vain since the other's start. Costly operations, counted.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Work {
    /// False signatures of heads, and false shares: a pairing each, or some.
    pub false_heads: u64,
    /// Operations in its blocks that were looked at and refused.
    pub refused: u64,
    /// Blocks that were looked for on the disk for it.
    pub lookups: u64,
    /// Bytes that its blocks carried lately and that were of no use so far.
    pub idle_bytes: usize,
}
