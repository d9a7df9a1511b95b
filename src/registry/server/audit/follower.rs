//! An observer replica on the auditor's database.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::bail;

use super::forks::Forks;
use super::replay::{due_in, launch};
use super::roots::{Roots, is_of_closed_epoch};
use crate::config::{inherited, streamed_inheritance};
use crate::limits::{AUDIT_ATTESTED_ROOTS, MAX_HEAD_MESSAGE};
use torrens_core::codec;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::internal::encode_with;
use torrens_core::rows::Table;
use torrens_driver::internal::knows_roster;
use torrens_driver::shell::{Shell, Todo};
use torrens_driver::sync::SyncProgress;
use torrens_machine::genesis::Genesis;
use torrens_machine::host::{Effect, RegistryHost, Replica};
use torrens_machine::machine::Machine;
use torrens_machine::storage::published::Outdated;
use torrens_machine::storage::recovery::stored_progress;
use torrens_order::{BlockRef, base_round, epoch_of};
use torrens_registry::governance::epochs::HeadKeyChain;
use torrens_registry::protocol::head::{Head, SignedHead};
use torrens_state::message::PeerMessage;
use torrens_state::rosters::{Attestations, Rosters};
use torrens_store::rocks::RocksStore;
use torrens_store::{Batch, Local, Read, Store};

pub(super) struct Follower {
    home: PathBuf,
    genesis: Arc<Genesis>,
    replica: Replica,
    pub store: RocksStore,
    todo: Todo<Effect>,
    pub roots: Roots,
    /// After a fork, nothing more is written or compared.
    pub forks: Forks,
    /// Verified. It may reach further than the state.
    chain: HeadKeyChain,
    /// Those of the latest signed roots, for the observer. By height.
    attestations: BTreeMap<u64, Attestations>,
    /// The highest round in the graph.
    top: u64,
    requests: Vec<(ReplicaId, PeerMessage)>,
    connected: ReplicaSet,
    /// Whether a copied checkpoint is complete, and waits to be examined.
    is_staged: bool,
    /// Every value that these rows of [`Table::Signed`] have taken since they were added.
    pub watched: BTreeMap<Vec<u8>, Vec<Option<Vec<u8>>>>,
}

impl Follower {
    pub fn start(home: &Path, genesis: Arc<Genesis>, mut store: RocksStore) -> anyhow::Result<Self> {
        let progress = stored_progress(&store)?;
        let due = store.local(Local::Due)?.and_then(|bytes| codec::decode(&bytes, MAX_HEAD_MESSAGE).ok());
        let stored = [store.local(Local::Head)?, store.local(Local::Checkpoint)?].into_iter().flatten();
        let good = stored.filter_map(|bytes| SignedHead::from_bytes(&bytes)).max_by_key(|root| root.head.height);
        let mut top = progress.round;
        while let Some(round) = store.next_round(top + 1)? {
            top = round;
        }
        streamed_inheritance::install(home, &genesis, &mut store)?;
        let (replica, effects) = launch(&genesis, &mut store, &|| inherited::read(home, &genesis))?;
        let mut follower = Self {
            home: home.into(),
            chain: replica.machine().configuration().head_keys.clone(),
            genesis,
            replica,
            store,
            todo: Todo::default(),
            roots: Roots::new(progress.height, due, good),
            forks: Forks::default(),
            attestations: BTreeMap::new(),
            top,
            requests: Vec::new(),
            connected: ReplicaSet::EMPTY,
            is_staged: false,
            watched: BTreeMap::new(),
        };
        let mut from = follower.floor();
        while let Some(round) = follower.store.next_round(from)? {
            from = round + 1;
            for block in follower.store.blocks_in(round..from)? {
                follower.note_block(BlockRef { round, author: block.author, digest: block.digest });
            }
        }
        follower.run(effects)?;
        Ok(follower)
    }

    pub fn machine(&self) -> &Machine {
        self.replica.machine()
    }

    pub fn height(&self) -> u64 {
        self.machine().progress().height
    }

    pub fn top(&self) -> u64 {
        self.top.max(base_round(self.machine().epoch()))
    }

    /// Changes whenever a block or a part of a checkpoint arrives.
    pub fn progress(&self) -> (u64, Option<SyncProgress>) {
        (self.top(), self.replica.sync_progress())
    }

    /// How many rounds below its leader a commit can reach.
    pub fn depth(&self) -> u64 {
        self.replica.order_public().depth
    }

    pub fn chain(&self) -> &HeadKeyChain {
        &self.chain
    }

    /// Takes a verified chain, if it continues the known one.
    pub fn extend_chain(&mut self, chain: &HeadKeyChain) {
        if chain.0.len() > self.chain.0.len() && chain.0.starts_with(&self.chain.0) {
            self.chain = chain.clone();
            self.replica.trust_head_keys(chain.clone());
        }
    }

    /// Takes verified rosters. Without `may_fence`, the observer executes the migration first.
    pub fn extend_rosters(&mut self, rosters: &Rosters, may_fence: bool) {
        if may_fence || knows_roster(&self.replica) {
            self.replica.trust_rosters(rosters);
        }
    }

    /// The message that passes a signed root to the observer.
    fn message_of(&self, root: &SignedHead) -> PeerMessage {
        let attestations = self.attestations.get(&root.head.height).filter(|_| knows_roster(&self.replica));
        PeerMessage::Head(encode_with(root, attestations))
    }

    pub fn has_attestations(&self, root: &SignedHead) -> bool {
        self.roots.knows(root) && self.attestations.contains_key(&root.head.height)
    }

    /// Takes a root from a replica. An invalid one is dropped: it may be of an epoch whose key is not known yet.
    #[allow(clippy::disallowed_methods, reason = "the caller has verified the attestations")]
    pub fn offer(&mut self, root: SignedHead, attestations: Option<Attestations>) {
        if is_of_closed_epoch(&root.head, &self.machine().progress()) {
            return;
        }
        // A root from a receipt is known, but has no attestations here yet.
        let is_known = self.roots.knows(&root);
        if is_known || self.chain.has_signed(&root, &self.genesis.heads.key(), self.machine().network()) {
            if !is_known {
                self.roots.add(root);
            }
            self.attestations.extend(attestations.map(|attestations| (root.head.height, attestations)));
            let checkpoint = self.roots.checkpoint().map(|checkpoint| checkpoint.head.height);
            if self.attestations.len() > AUDIT_ATTESTED_ROOTS
                && let Some(&oldest) = self.attestations.keys().find(|height| Some(**height) != checkpoint)
            {
                self.attestations.remove(&oldest);
            }
        }
    }

    pub fn receive(&mut self, from: ReplicaId, message: PeerMessage) -> anyhow::Result<()> {
        self.connect(ReplicaSet::from_iter([from]))?;
        let effects = self.replica.receive(from, message);
        self.run(effects)
    }

    pub fn tick(&mut self, peers: ReplicaSet) -> anyhow::Result<()> {
        self.connect(peers)?;
        if self.replica.sync_progress().is_some() {
            // The replicas may have dropped the checkpoint that is being copied.
            self.announce_checkpoint(peers)?;
        }
        let effects = self.replica.retry();
        self.run(effects)
    }

    pub fn take_requests(&mut self) -> Vec<(ReplicaId, PeerMessage)> {
        std::mem::take(&mut self.requests)
    }

    /// Starts to copy the newest checkpoint. Returns false if there is none ahead, or if a copy is under way.
    pub fn begin_sync(&mut self, peers: ReplicaSet) -> anyhow::Result<bool> {
        if self.replica.sync_progress().is_some() {
            return Ok(false);
        }
        self.announce_checkpoint(peers)?;
        Ok(self.replica.sync_progress().is_some())
    }

    pub fn take_staged(&mut self) -> bool {
        std::mem::take(&mut self.is_staged)
    }

    /// Replaces the state with the copied checkpoint.
    pub fn adopt_staged(&mut self, checkpoint: SignedHead) -> anyhow::Result<()> {
        self.store.adopt_staged()?;
        let (home, genesis) = (&self.home, &self.genesis);
        let started = launch(genesis, &mut self.store, &|| inherited::read(home, genesis))?;
        self.roots.skip_to(checkpoint);
        self.top = checkpoint.head.round;
        self.take_over(started, self.connected)?;
        self.run(Vec::new())
    }

    /// Empties the database, and forgets all roots.
    pub fn start_over(&mut self) -> anyhow::Result<()> {
        self.save()?;
        self.store.begin_staging()?;
        self.store.adopt_staged()?;
        let (home, genesis) = (&self.home, &self.genesis);
        streamed_inheritance::install(home, genesis, &mut self.store)?;
        let (replica, effects) = launch(genesis, &mut self.store, &|| inherited::read(home, genesis))?;
        (self.replica, self.roots) = (replica, Roots::new(0, None, None));
        (self.chain, self.top, self.requests, self.connected, self.forks) = Default::default();
        self.run(effects)
    }

    pub fn save(&mut self) -> anyhow::Result<()> {
        self.sync()
    }

    fn connect(&mut self, peers: ReplicaSet) -> anyhow::Result<()> {
        for peer in peers.difference(self.connected).iter() {
            self.connected.insert(peer);
            let effects = self.replica.connected(peer);
            self.run(effects)?;
        }
        Ok(())
    }

    fn announce_checkpoint(&mut self, peers: ReplicaSet) -> anyhow::Result<()> {
        let ahead = self.roots.checkpoint().filter(|root| root.head.height > self.height());
        let Some((root, from)) = ahead.zip(peers.iter().next()) else { return Ok(()) };
        self.receive(from, self.message_of(&root))
    }

    /// Carries out effects, and then passes the roots that were reproduced to the replica, which stores them and prunes.
    fn run(&mut self, effects: Vec<Effect>) -> anyhow::Result<()> {
        self.perform(effects)?;
        if self.forks.first().is_some() {
            return self.flush();
        }
        self.forks.forget_below(self.floor());
        let chain = self.machine().configuration().head_keys.clone();
        self.extend_chain(&chain);
        if let Some(from) = self.connected.iter().next() {
            let reproduced = self.roots.compare(&self.machine().progress());
            // The replica reads only so many roots in a tick, and needs only the newest of each kind.
            let checkpoint = reproduced.iter().rfind(|root| root.head.checkpoint);
            for root in checkpoint.into_iter().chain(reproduced.last().filter(|root| !root.head.checkpoint)) {
                let message = self.message_of(root);
                let effects = self.replica.receive(from, message);
                self.perform(effects)?;
            }
        }
        self.flush()
    }

    /// The observer accepts no block below this round.
    fn floor(&self) -> u64 {
        self.machine().progress().round.saturating_sub(self.depth())
    }

    fn note_block(&mut self, block: BlockRef) {
        if epoch_of(block.round) == self.machine().epoch() {
            self.forks.add(block, &self.replica.order_public().committee);
        }
    }

    fn observe(&mut self, batch: &Batch) {
        self.top = batch.blocks.iter().map(|(round, ..)| *round).fold(self.top, u64::max);
        if let Some(head) = due_in(batch) {
            self.roots.note_computed(head);
        }
        for row in batch.rows.iter().filter(|row| row.table == Table::Signed) {
            if let Some(values) = self.watched.get_mut(&row.key) {
                values.push(row.value.clone());
            }
        }
    }
}

impl Shell<RegistryHost> for Follower {
    type Store = RocksStore;
    type Error = anyhow::Error;

    fn replica(&mut self) -> &mut Replica {
        &mut self.replica
    }

    fn store(&mut self) -> &mut RocksStore {
        &mut self.store
    }

    fn todo(&mut self) -> &mut Todo<Effect> {
        &mut self.todo
    }

    fn next_effect(&mut self) -> Option<Effect> {
        loop {
            let effect = self.todo.effects.pop_front()?;
            if let Effect::Write(batch) = &effect {
                for &(round, author, digest, _) in &batch.blocks {
                    self.note_block(BlockRef { round, author, digest });
                }
            }
            match &effect {
                _ if self.forks.first().is_some() => continue,
                Effect::Write(batch) => self.observe(batch),
                // A long log has thousands of checkpoints, and only a signed one would release their copies.
                Effect::KeepCopy { height } if !self.roots.needs_copy(*height) => continue,
                _ => {}
            }
            return Some(effect);
        }
    }

    fn send(&mut self, to: ReplicaId, message: PeerMessage) -> anyhow::Result<()> {
        self.requests.push((to, message));
        Ok(())
    }

    fn broadcast(&mut self, _: PeerMessage) -> anyhow::Result<()> {
        Ok(())
    }

    fn publish(&mut self, _: bool) -> anyhow::Result<()> {
        Ok(())
    }

    fn adopt(&mut self) -> anyhow::Result<()> {
        self.is_staged = true;
        Ok(())
    }

    fn diverged(&mut self, ours: Head, _: Head) -> anyhow::Result<()> {
        bail!("the observer rejected its own state root at height {}: audit in a new directory", ours.height)
    }

    fn outdated(&mut self, rules: u16) -> anyhow::Result<()> {
        Err(Outdated { rules }.into())
    }

    /// The cluster tolerates faults of single replicas, and reports them itself.
    fn fault(&mut self, culprit: ReplicaId, what: &str) -> anyhow::Result<()> {
        tracing::debug!(%culprit, what, "fault");
        Ok(())
    }
}
