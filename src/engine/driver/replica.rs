//! The state of a replica, and what it reports.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use rand_chacha::ChaCha20Rng;

use crate::backpressure::Backpressure;
use crate::deciding::Deciding;
use crate::epoch_catch_up::CatchUp;
use crate::handover::Credentials;
use crate::heads::{Heads, SignedHead};
use crate::host::LabelOf;
use crate::lost_history::Fence;
use crate::pacing::Pacer;
use crate::peer_budget::PeerBudgets;
use crate::pool::{Kind, Pool};
use crate::shares::Keeper;
use crate::sync::{Sync, SyncProgress};
use crate::{Effect, Effects, FarBehind, Host, Tuning, Usage, Work};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::crypto::merkle::Proof;
use torrens_core::internal::MemberSecret;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_order::startup::Startup;
use torrens_order::{Commit, Order, OrderPublic, Verifier};
use torrens_state::Machine;
use torrens_state::message::PeerMessage;
use torrens_state::sealed::Ticket;
use torrens_store::Batch;
use torrens_threshold::{Assignment, ShareEntry, Signer};

/// One replica of the service that `H` hosts.
pub struct Replica<H: Host> {
    pub(crate) host: H,
    pub(crate) peer_id: ReplicaId,
    pub(crate) seat: Option<ReplicaId>,
    /// Peer ids, by seat.
    pub(crate) members: Vec<ReplicaId>,
    /// The peers that have had a link since the start.
    pub(crate) linked: ReplicaSet,
    pub(crate) tuning: Tuning,
    pub(crate) public: Arc<OrderPublic>,
    pub(crate) order: Order,
    /// The round of the last own block, or `None` while that record is lost.
    pub(crate) own_last: Option<u64>,
    /// `None` if this replica can never propose in the current epoch.
    pub(crate) startup: Option<Startup>,
    pub(crate) speaks_at_once: bool,
    /// The nonce of each peer's latest start-up question. The peer may be waiting for an answer in the next epoch.
    pub(crate) questions: BTreeMap<ReplicaId, [u8; 32]>,
    /// The start-up rule and the handover allow this replica to propose.
    pub(crate) started: bool,
    pub(crate) catch_up: CatchUp,
    pub(crate) deciding: Deciding,
    pub(crate) fence: Fence,
    /// Effects of calls that return none, for the next [`Self::advance`] or [`Self::retry`].
    pub(crate) queued: Effects<H>,
    pub(crate) machine: H::Machine,
    pub(crate) heads: Heads,
    /// The running state sync.
    pub(crate) sync: Option<Sync>,
    /// An earlier state was lost or discarded, so this one may be older than what clients have seen.
    pub(crate) forgot: bool,
    /// The round of this replica's block that is being synced to disk, and the height that becomes durable with it.
    pub(crate) covers: Option<(u64, u64)>,
    pub(crate) far_behind: FarBehind,
    pub(crate) signer: Signer<LabelOf<H>>,
    pub(crate) credentials: Option<Credentials>,
    pub(crate) keeper: Keeper<LabelOf<H>>,
    /// The block-signing key, which also signs statements.
    pub(crate) identity: Arc<SecretKey>,
    /// The permanent post-quantum key, which `identity` shares.
    pub(crate) member_secret: Arc<MemberSecret>,
    /// The digests of own statements in the pool, by the digest of their content.
    pub(crate) statements: BTreeMap<Digest, Digest>,
    pub(crate) pool: Pool<H::Place>,
    /// The signing assignments that have not been processed, except those for RSA.
    pub(crate) asked: VecDeque<Assignment<LabelOf<H>>>,
    /// The RSA assignments, which the shell computes.
    pub(crate) asked_rsa: VecDeque<Assignment<LabelOf<H>>>,
    /// The shell is computing an RSA share.
    pub(crate) is_computing: bool,
    /// Shares that wait for the next block.
    pub(crate) outbox: Vec<ShareEntry>,
    /// Shares in blocks that were received since the last [`Self::advance`], by author.
    pub(crate) heard: Vec<(ReplicaId, Vec<ShareEntry>)>,
    /// Rounds of the own blocks with decryption shares that are not ordered yet.
    pub(crate) given: BTreeMap<Ticket, u64>,
    pub(crate) nonces_ahead: usize,
    pub(crate) verifier: Arc<dyn Verifier>,
    pub(crate) rng: ChaCha20Rng,
    /// Commits and the machine's rows for each. A simulator sets this to `Some` to record them.
    #[doc(hidden)]
    pub recorded: Option<Vec<(Commit, Vec<Row>)>>,
    /// The last block was empty because it followed an idle period.
    pub(crate) held_back: bool,
    /// The height at which the local clock was last compared with consensus time, and its lead in milliseconds.
    pub(crate) compared_at: u64,
    pub(crate) ahead: u64,
    /// The last reading of the local clock. Consensus time stands still while nothing is ordered.
    pub(crate) clock: Timestamp,
    /// The work that each peer may still cause until the next tick.
    pub(crate) peer_budgets: PeerBudgets,
    pub(crate) pacer: Pacer,
    pub(crate) backpressure: Backpressure,
    /// The highest complete round at the last tick.
    pub(crate) round_at_tick: Option<u64>,
    /// The cluster has activated a protocol version that this release does not support.
    pub(crate) is_outdated: bool,
    /// See [`Self::retire`].
    pub(crate) is_retired: bool,
}

impl<H: Host> Replica<H> {
    /// Whether the replica has stopped for good.
    pub(crate) fn is_over(&self) -> bool {
        self.heads.diverged() || self.is_outdated || self.needs_reload() || self.superseded_by().is_some()
    }

    /// Sends clients' requests that have not been ordered to the other members, which may be able to propose them.
    pub(crate) fn forward(&self, operations: impl IntoIterator<Item = (Kind<H::Place>, Arc<[u8]>)>) -> Effects<H> {
        let mut effects = Vec::new();
        // A member that lags proposes nothing soon, and needs its link for blocks.
        let recipients: ReplicaSet = self.other_members().filter(|peer| !self.spares_link_of(*peer)).collect();
        for (kind, bytes) in operations {
            let message = match kind {
                Kind::Operation { .. } => PeerMessage::Operation(bytes.to_vec()),
                Kind::Envelope { .. } => PeerMessage::Envelope(bytes.to_vec()),
            };
            effects.extend(recipients.iter().map(|to| Effect::Send { to, message: message.clone() }));
        }
        effects
    }

    /// Reports that this replica's block of `round` is durable.
    pub fn persisted(&mut self, round: u64) -> Effects<H> {
        let effects = self.order.persisted(round);
        let mut effects = self.perform(effects);
        if let Some((_, height)) = self.covers.take_if(|(covered, _)| *covered == round) {
            effects.extend(self.durable(height));
        }
        effects
    }

    /// Reports that all writes up to the commit of this height are durable.
    pub fn durable(&mut self, height: u64) -> Effects<H> {
        self.heads.durable(height)
    }

    /// The newest signed head.
    pub fn head(&self) -> Option<&SignedHead> {
        self.heads.newest()
    }

    /// The height up to which a quorum has durably stored the same state as this replica.
    pub fn agreed_height(&self) -> u64 {
        self.heads.agreed_height()
    }

    /// The newest signed head that peers can sync to.
    pub fn checkpoint(&self) -> Option<&SignedHead> {
        self.heads.checkpoint()
    }

    /// Proves the rows under these keys, or their absence. Returns `None` until a suitable state root is signed.
    pub fn prove(&self, keys: &[(Table, Vec<u8>)]) -> Option<(SignedHead, Vec<Proof>)> {
        self.heads.prove(keys)
    }

    /// The current state root.
    pub fn root(&mut self) -> Digest {
        self.heads.root()
    }

    /// The progress of a running state sync.
    pub fn sync_progress(&self) -> Option<SyncProgress> {
        self.sync.as_ref().map(Sync::progress)
    }

    /// Deletes the blocks beyond `kept` rounds, for a shell whose disk is filling up.
    pub fn prune(&mut self, kept: u64) -> Effects<H> {
        let prune_blocks_below = self.heads.prune(kept);
        let batch = Batch { prune_blocks_below, ..Batch::default() };
        if batch.is_empty() { Vec::new() } else { vec![Effect::Write(batch)] }
    }

    /// Bytes of the blocks with a payload that wait to be ordered.
    pub fn unordered_bytes(&self) -> usize {
        self.order.unordered_bytes()
    }

    /// The replicated state. Do not serve it to clients while [`Self::is_unproven`].
    pub fn machine(&self) -> &H::Machine {
        &self.machine
    }

    pub fn host(&self) -> &H {
        &self.host
    }

    /// The host, for inputs that only the service has, and the state to judge them by.
    pub fn host_mut(&mut self) -> (&mut H, &H::Machine) {
        (&mut self.host, &self.machine)
    }

    /// The requests that wait to be ordered.
    pub fn pool(&self) -> &Pool<H::Place> {
        &self.pool
    }

    /// Consensus in the current epoch.
    pub fn order(&self) -> &Order {
        &self.order
    }

    /// The local time of the last [`Self::advance`].
    pub fn clock(&self) -> Timestamp {
        self.clock
    }

    pub fn usage(&self) -> Usage {
        Usage {
            suspended_blocks: self.order.suspended_blocks(),
            unordered: self.order.unordered().count(),
            pool: self.pool.len(),
            pool_bytes: self.pool.bytes(),
            asked: self.asked.len() + self.asked_rsa.len(),
            outbox: self.outbox.len(),
            pending: self.machine.core().scheduler.pending(),
        }
    }

    /// The useless work that each member has caused this replica, by seat.
    pub fn work(&self) -> Vec<Work> {
        let of =
            |id: ReplicaId| Work { false_heads: self.heads.invalid_count_of(id), ..self.peer_budgets.work_for(id) };
        self.members.iter().copied().map(of).collect()
    }

    /// Round of the last own block.
    pub fn round(&self) -> u64 {
        self.order.own_last_round()
    }
}
