//! Signed state roots (*heads* in the code): the cluster's signed statement of its state.
//!
//! A head contains a commit height and the Merkle root of all rows at that height ([`torrens_core::crypto::merkle`]), with the
//! round, consensus time, position and row count. The cluster's threshold key signs it. This takes shares from a
//! quorum, and a replica releases its share only when its state and blocks up to that height are on disk. A signed head
//! therefore survives any power failure. It is the starting point for state sync ([`super::sync`]) and the anchor of
//! all proofs.
//!
//! # Schedule
//!
//! A head is due at a commit if visible state has changed since the last head and consensus time has advanced by
//! [`HeadKeys::interval_ms`], or by twice that if many requests executed in between. The schedule is itself a row of
//! the state, so all replicas agree on which heads are due. Many rounds without a change also make a head due, because
//! old blocks are pruned only below checkpoints and a Byzantine replica can keep empty rounds running. When changes
//! stop, rounds continue until consensus time makes the last head due, and no longer.
//!
//! The interval bounds the cost of the shares and of the pairings that verify the combined signature. Some heads are
//! *checkpoints*: replicas retain the rows at that height for state sync.
//!
//! # Shares bypass consensus
//!
//! The signature is unique: any quorum of shares yields the same bytes, so no agreement on signers is needed. A share
//! in a block would wait for a round, and would trigger one for every head. Sent directly to peers, it takes one
//! message delay and triggers nothing. Shares lost with a connection are requested again. Only the
//! newest head matters, since it covers all earlier ones.
//!
//! Shares are combined optimistically and only the result is verified, at two pairings per head. If it is invalid, each
//! share is verified and the sender of an invalid one is reported.
//!
//! One replica in four could exhaust the others' CPU with forged heads, at one pairing each. A replica therefore drops,
//! without verification, heads that cannot be due according to its own state, and never verifies the same head twice.
//! After a peer sends something invalid, its head messages are ignored for a period that doubles each time
//! (`Distrust`). The remaining replicas still form a quorum.
//!
//! # Epochs
//!
//! A head belongs to the epoch of its round, whose members sign it. The commit that closes an epoch is always a checkpoint
//! (see the `handover` module). An observer signs nothing, but combines the members' shares and detects divergence in the same way.
//!
//! A key is replaced when former members could use it. Once a replica knows of the replacement, a signature under the old key
//! counts only for a head that the replica has computed itself. It neither syncs to any other such head nor takes it as a sign
//! of divergence, and it forgets those that it accepted before. It reaches the new epoch by blocks, or syncs to a checkpoint
//! under the new key, or to one that a kernel of the current members has sent it (`witnesses`).
//!
//! In a post-quantum cluster, a head also needs the ML-DSA signatures of a quorum (`attesting`).
//!
//! # Divergence
//!
//! If f + 1 members send shares of a different head for a height that this replica has executed, or send that head with
//! its signature, the replica stops and reports [`Effect::Diverged`]. A signature alone is no evidence: after a forced
//! recovery, the heads of the lost history still verify, and any one peer can replay them.

mod attesting;
mod floor;
mod key;
mod sharing;
mod signed;
mod signers;
#[cfg(test)]
mod tests;
mod witnesses;

use std::collections::{BTreeMap, VecDeque};

pub use torrens_state::head::{Head, SCHEDULE_KEY, Schedule, SignedHead};

pub(crate) use self::attesting::ATTESTATIONS_PREFIX;
use self::attesting::Attesting;
pub use self::key::{HeadKeys, HeadSigning, ThresholdKey};
pub(crate) use self::signers::{Keyring, Signers};
use self::witnesses::Witnesses;
use crate::Effect;
use crate::limits::{MAX_REPLICAS, PENDING_HEADS};
use crate::peer_budget::Distrust;
use torrens_core::codec;
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};
use torrens_core::crypto::bls::{HeadSecret, HeadShare};
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::merkle::Proof;
use torrens_core::internal::{Countersignature, FixedBug};
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_order::epoch_of;
use torrens_state::Machine;
use torrens_state::decision::Floor;
use torrens_state::epochs::HeadKeyChain;
use torrens_state::progress::Progress;
use torrens_store::tree::StateTree;
use torrens_store::{Batch, Local};

/// The stored heads, and the tree of the state that they belong to.
#[derive(Default)]
pub struct Stored {
    pub tree: StateTree,
    pub schedule: Schedule,
    pub newest: Option<SignedHead>,
    pub checkpoint: Option<SignedHead>,
    /// The newest head that was due.
    pub due: Option<Head>,
    /// The rows that changed since then, if they were recorded.
    pub changes: Option<Vec<u8>>,
    /// The lowest round with a block.
    pub first_block: u64,
}

impl Stored {
    /// The height of the checkpoint, signed or due, whose rows are exactly the stored ones. The executed height does not
    /// show that, because commits that wait for decryption change rows without advancing it.
    pub(crate) fn exact_checkpoint(&mut self) -> Option<u64> {
        let root = self.tree.root();
        let mut known = self.checkpoint.map(|signed| signed.head).into_iter().chain(self.due);
        known
            .find(|head| head.checkpoint && (head.root == root || FixedBug::CheckpointCopyOverwritten.is_planted()))
            .map(|head| head.height)
    }
}

/// A locally computed head that is not signed yet.
struct Pending {
    head: Head,
    digest: Digest,
    is_durable: bool,
    /// Whether its state has a roster, so that it needs attestations.
    is_attested: bool,
    /// This replica's signature share.
    share: Option<Share>,
    /// The seats that have sent a different signed head for this height.
    dissenters: ReplicaSet,
}

/// One member's signatures on a head.
struct Share {
    bls: HeadShare,
    attestation: Option<Countersignature>,
}

impl Pending {
    fn new(head: Head, is_durable: bool) -> Self {
        Self { head, digest: head.digest(), is_durable, is_attested: false, share: None, dissenters: ReplicaSet::EMPTY }
    }
}

pub(crate) struct Heads {
    /// A peer id, like all replica ids here.
    me: ReplicaId,
    network: Digest,
    keyring: Keyring,
    attesting: Attesting,
    /// The members of an epoch that has the newest known key.
    witnesses: Option<Witnesses>,
    interval_ms: u64,
    tree: StateTree,
    schedule: Schedule,
    /// Oldest first.
    pending: VecDeque<Pending>,
    /// Up to this height, a restart or a full queue may have dropped unsigned heads from `pending`.
    forgotten: u64,
    /// The newest shares of each peer.
    received: BTreeMap<ReplicaId, VecDeque<(Head, Share)>>,
    /// The greatest height for which each peer has sent a share. Only one share per height is accepted, which limits
    /// the cost of invalid ones.
    heard: BTreeMap<ReplicaId, u64>,
    newest: Option<SignedHead>,
    /// Height of the newest signed head that matches the local state.
    agreed: u64,
    checkpoint: Option<SignedHead>,
    /// The previous checkpoint, if it is of an earlier epoch. It is kept for peers that do not know the current epoch's
    /// key.
    closing: Option<SignedHead>,
    /// The highest signed checkpoint above the local height.
    ahead: Option<SignedHead>,
    ahead_from: Option<ReplicaId>,
    /// The peers whose checkpoints are ignored, with the remaining ticks.
    ignored: BTreeMap<ReplicaId, u32>,
    floor: Floor,
    /// Whether a checkpoint needs f + 1 senders after a forced recovery.
    needs_witnesses: bool,
    /// The last verified head above the local height.
    checked: Option<SignedHead>,
    distrust: Distrust,
    /// Rate-limits the peers whose heads of later epochs did not verify, which is not a fault.
    throttle: Distrust,
    /// Blocks of lower rounds were deleted.
    pruned: u64,
    /// Whether the shell decides when to delete blocks.
    pub is_pruned_by_shell: bool,
    diverged: bool,
}

impl Heads {
    pub fn new(me: ReplicaId, network: Digest, keyring: Keyring, interval_ms: u64, stored: Stored) -> Self {
        let Stored { mut tree, schedule, newest, checkpoint, due, changes, first_block } = stored;
        // An idle cluster may sign no other head for a long time, so proofs for the last one must work at once. If its
        // signature did not reach the disk, the peers still have it.
        let last = [newest.map(|newest| newest.head.root), due.map(|due: Head| due.root)];
        let is_last = |root: Option<Digest>| root.is_some() && last.contains(&root);
        if !is_last(Some(tree.root())) && !is_last(changes.and_then(|changes| tree.recall(&changes))) {
            tree.root();
        }
        let due = due.filter(|due| newest.is_none_or(|newest| newest.head.height < due.height));
        let mut heads = Self {
            me,
            distrust: Distrust::new(MAX_REPLICAS),
            throttle: Distrust::new(MAX_REPLICAS),
            network,
            keyring,
            attesting: Attesting::default(),
            witnesses: None,
            interval_ms,
            tree,
            schedule,
            pending: VecDeque::new(),
            forgotten: due.map_or(0, |due| due.height),
            received: BTreeMap::new(),
            heard: BTreeMap::new(),
            newest,
            agreed: newest.map_or(0, |newest| newest.head.height),
            checkpoint,
            closing: None,
            ahead: None,
            ahead_from: None,
            ignored: BTreeMap::new(),
            floor: Floor::default(),
            needs_witnesses: false,
            checked: None,
            pruned: first_block,
            is_pruned_by_shell: false,
            diverged: false,
        };
        if let Some(head) = due {
            // The head was read from the store together with its state, so both are durable.
            heads.pending.push_back(Pending::new(head, true));
            // The share is offered on each new connection, so these messages are not needed.
            heads.sign_durable::<()>();
        }
        heads.forget_previous_epoch();
        heads
    }

    pub fn keyring(&self) -> &Keyring {
        &self.keyring
    }

    /// Follows the machine into the next epoch. Returns whether that epoch has a new state root key.
    pub fn enter_epoch(&mut self, machine: &impl Machine) -> bool {
        let next = Signers::current(machine);
        let is_new = next.public.key() != self.keyring.current.public.key();
        self.keyring.previous = Some(std::mem::replace(&mut self.keyring.current, next));
        // A peer id may pass to a newcomer.
        self.heard.clear();
        is_new
    }

    /// Trusts `chain`, and returns whether it has a key that was unknown.
    pub fn trust(&mut self, chain: &HeadKeyChain) -> bool {
        let is_new = self.keyring.trust(chain);
        if is_new {
            self.witnesses = None;
            self.forget_untrusted();
        }
        is_new
    }

    /// Judges the heads above the local height again, after new keys have become known.
    fn forget_untrusted(&mut self) {
        self.throttle = Distrust::new(MAX_REPLICAS);
        self.ahead = self.ahead.filter(|signed| self.still_trusts(signed));
        self.checked = self.checked.filter(|signed| self.still_trusts(signed));
    }

    /// Makes the members of `epoch` the witnesses, unless its key is replaced or a later epoch is known. `peers` is by
    /// seat.
    pub fn set_witnesses(&mut self, epoch: u64, committee: &Committee, peers: impl Iterator<Item = ReplicaId>) {
        if !self.keyring.is_replaced(epoch) && self.witnesses.as_ref().is_none_or(|known| known.epoch < epoch) {
            self.witnesses = Some(Witnesses::new(epoch, committee.clone(), peers.collect()));
        }
    }

    /// Takes over the witnesses from the previous instance of this replica. Its key chain must have been trusted first.
    pub fn inherit_witnesses(&mut self, before: Self) {
        self.witnesses = before.witnesses.filter(|witnesses| !self.keyring.is_replaced(witnesses.epoch));
    }

    /// Whether a head that was accepted earlier is valid under the keys that are known now.
    pub fn still_trusts(&self, signed: &SignedHead) -> bool {
        !self.is_under_replaced_key(signed)
            && self.keyring.has_signed(signed, self.network)
            && self.attesting.accepts(&signed.head, self.attesting.of(&signed.head))
    }

    /// Whether nothing but a replaced key vouches for this head.
    pub fn is_under_replaced_key(&self, signed: &SignedHead) -> bool {
        let is_ours = self.checkpoint == Some(*signed) || self.pending.iter().any(|ours| ours.head == signed.head);
        let is_confirmed = self.witnesses.as_ref().is_some_and(|witnesses| witnesses.confirmed == Some(*signed));
        !is_ours && !is_confirmed && self.keyring.is_replaced(signed.head.epoch)
    }

    /// Sets this replica's share of the key of `epoch`, and signs the heads that waited for it.
    pub fn set_secret<N>(&mut self, epoch: u64, secret: HeadSecret) -> Vec<Effect<N>> {
        let Some(signers) = self.keyring.signers_mut(epoch) else { return Vec::new() };
        signers.own = Some(signers.with_secret(secret));
        self.durable(0)
    }

    fn forget_previous_epoch(&mut self) {
        if self.newest.is_some_and(|newest| newest.head.epoch == self.keyring.current.epoch) {
            self.keyring.previous = None;
        }
    }

    /// The greatest height of which a signed head was seen.
    pub fn signed_height(&self) -> u64 {
        [self.newest, self.ahead, self.checked].iter().flatten().map(|signed| signed.head.height).max().unwrap_or(0)
    }

    pub fn newest(&self) -> Option<&SignedHead> {
        self.newest.as_ref()
    }

    /// The height up to which a quorum has durably stored the same state as this replica.
    pub fn agreed_height(&self) -> u64 {
        self.agreed
    }

    /// Whether a head that this replica has signed lacks the shares of others.
    pub fn awaits_shares(&self) -> bool {
        self.pending.iter().any(|pending| pending.share.is_some())
    }

    pub fn checkpoint(&self) -> Option<&SignedHead> {
        self.checkpoint.as_ref()
    }

    /// The highest signed checkpoint above the local height.
    pub fn ahead(&self) -> Option<&SignedHead> {
        self.ahead.as_ref()
    }

    pub fn diverged(&self) -> bool {
        self.diverged
    }

    /// Blocks below this round are deleted, or about to be.
    pub fn pruned(&self) -> u64 {
        self.pruned
    }

    /// The Merkle root of the current rows.
    pub fn root(&mut self) -> Digest {
        self.tree.root()
    }

    /// Proves against the newest signed head, for each key, its row, the page that contains it, or its absence. Returns
    /// `None` while the next head waits for its signature, and briefly after a start.
    pub fn prove(&self, keys: &[(Table, Vec<u8>)]) -> Option<(SignedHead, Vec<Proof>)> {
        let signed = self.newest.filter(|newest| self.tree.proven_root() == Some(newest.head.root))?;
        let proofs = keys.iter().map(|(table, key)| self.tree.prove(*table, key)).collect::<Option<_>>()?;
        Some((signed, proofs))
    }

    /// Whether a round is needed to make a head due for the latest changes.
    pub fn wants_round(&self, now: Timestamp) -> bool {
        self.schedule.changed && now.0 >= self.schedule.next(self.interval_ms)
    }

    /// Frees the tree. There are no more proofs, and no commit may follow.
    pub(crate) fn drop_tree(&mut self) {
        self.tree = StateTree::default();
    }

    pub(crate) fn tree(&self) -> &StateTree {
        &self.tree
    }

    /// Applies a commit's rows to the tree, and adds the records that must be written with them to `batch`.
    pub fn executed<N>(&mut self, progress: &Progress, changed: bool, batch: &mut Batch) -> Vec<Effect<N>> {
        let before = self.schedule;
        let due = self.schedule.step(progress, changed, self.interval_ms);
        self.record(before, due, progress, batch)
    }

    /// Like [`Self::executed`], for a commit that demands a checkpoint.
    pub fn executed_checkpoint<N>(
        &mut self,
        progress: &Progress,
        closed_epoch: bool,
        batch: &mut Batch,
    ) -> Vec<Effect<N>> {
        let before = self.schedule;
        self.schedule.step_to_checkpoint(progress, closed_epoch);
        self.record(before, Some(true), progress, batch)
    }

    /// Applies the rows of `batch` to the tree, and records a head if one is due. `due` is the result of
    /// [`Schedule::step`].
    fn record<N>(
        &mut self,
        before: Schedule,
        due: Option<bool>,
        progress: &Progress,
        batch: &mut Batch,
    ) -> Vec<Effect<N>> {
        if self.schedule != before {
            batch.rows.push(Row::put(Table::Meta, SCHEDULE_KEY, codec::encode(&self.schedule)));
        }
        for row in &batch.rows {
            self.tree.apply(row);
        }
        batch.local.extend(self.tree.local_sums());
        let Some(checkpoint) = due else {
            // Save the changes, so that proofs against the last head survive a restart. If visible state has changed, a
            // new head follows soon and this is unnecessary.
            if !self.schedule.changed
                && let Some(changes) = self.tree.changes()
            {
                batch.local.insert(Local::Changes, changes);
            }
            return Vec::new();
        };
        let head = Head {
            network: self.network,
            epoch: epoch_of(progress.round),
            height: progress.height,
            round: progress.round,
            agreed_time: progress.agreed_time,
            position: progress.position,
            rows: self.tree.rows(),
            checkpoint,
            root: self.tree.root(),
        };
        batch.local.insert(Local::Due, codec::encode(&head));
        if self.pending.len() == PENDING_HEADS
            && let Some(oldest) = self.pending.pop_front()
        {
            self.forgotten = oldest.head.height;
        }
        self.pending.push_back(Pending { is_attested: self.attesting.is_on(), ..Pending::new(head, false) });
        let ahead = self.ahead.take_if(|ahead| ahead.head.height <= head.height).filter(|ahead| ahead.head == head);
        let mut effects = if checkpoint { vec![Effect::KeepCopy { height: head.height }] } else { Vec::new() };
        effects.extend(ahead.into_iter().flat_map(|signed| self.take_signed(signed)));
        effects
    }

    /// The number of invalid signatures and shares from this peer that were checked.
    pub fn invalid_count_of(&self, peer: ReplicaId) -> u64 {
        self.distrust.invalid_count_of(peer)
    }

    /// Shortens the periods for which peers are ignored.
    pub fn tick(&mut self) {
        self.distrust.tick();
        self.throttle.tick();
        self.ignored.retain(|_, ticks| {
            *ticks -= 1;
            *ticks > 0
        });
    }
}
