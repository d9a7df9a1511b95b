//! Reading and replacing the replicas' disks.

use super::World;
use torrens_core::committee::ReplicaId;
use torrens_core::rows::{Table, TableRows};
use torrens_driver::shares::MemoryShares;
use torrens_harness::world::{Decisions, EventLoop, Lifecycle};
use torrens_machine::storage::published::RecoverError;
use torrens_machine::storage::recovery::{self, Reading, Recovery};
use torrens_order::BlockRef;
use torrens_registry::directory::rules::NEWEST;
use torrens_state::message::PeerMessage;
use torrens_store::memory::MemoryStore;
use torrens_store::{Read, StoredBlock, serve};
use torrens_zone::view::View;

impl World {
    fn store(&self, id: u8) -> &MemoryStore {
        &self.node(ReplicaId(id)).store
    }

    /// The answer of `id` to a request for blocks.
    pub fn answer(&self, id: u8, refs: &[BlockRef], above: u64) -> Vec<Vec<u8>> {
        let message = self.replica(id).find_blocks(refs, above).read(self.store(id)).unwrap();
        let PeerMessage::Blocks(blocks) = message else { panic!("an answer to a fetch is blocks") };
        blocks
    }

    /// The stored blocks of a round.
    pub fn stored(&self, id: u8, round: u64) -> Vec<StoredBlock> {
        self.store(id).blocks_in(round..round + 1).unwrap()
    }

    /// The stored rows of a table.
    pub fn rows(&self, id: u8, table: Table, prefix: &[u8]) -> TableRows {
        self.store(id).scan(table, prefix).unwrap()
    }

    /// All stored rows of the state, by table and key.
    pub fn state_rows(&self, id: u8) -> Vec<(Table, Vec<u8>, Vec<u8>)> {
        let mut rows = Vec::new();
        serve::for_each_row(self.store(id), |table, key, value| rows.push((table, key.to_vec(), value.to_vec())))
            .unwrap();
        rows
    }

    /// Passes the replica's pending writes to its store.
    pub fn flush(&mut self, id: u8) {
        EventLoop::flush(self, ReplicaId(id));
        self.expect(self.verdict());
    }

    /// Changes the store of a replica that is down, and loads it. Also returns the views that were served meanwhile.
    pub fn recover_after(
        &mut self,
        id: u8,
        change: impl FnOnce(&mut MemoryStore),
    ) -> (Result<Recovery, RecoverError>, Vec<View>) {
        let store = &mut self.inner.node_mut(ReplicaId(id)).store;
        change(store);
        let mut shown = Vec::new();
        let mut report = |reading| {
            if let Reading::Shown(view) = reading {
                shown.push(view);
            }
        };
        let recovered =
            recovery::recover(ReplicaId(id), &self.fixture.genesis, &self.public, store, NEWEST, &mut report);
        (recovered, shown)
    }

    /// Gives a replica that is down an empty disk.
    pub fn lose_disk(&mut self, id: u8) {
        self.lose_database(ReplicaId(id));
        let node = self.node_mut(ReplicaId(id));
        (node.shares, node.membership) = (MemoryShares::default(), None);
    }

    /// The share store, which survives crashes but not a lost disk.
    pub fn shares(&mut self, id: u8) -> &mut MemoryShares {
        &mut self.node_mut(ReplicaId(id)).shares
    }

    /// A backup of the database.
    pub fn copy_disk(&self, id: u8) -> MemoryStore {
        self.store(id).durable_copy()
    }

    /// Restores the database of a replica that is down. The replica is not excused.
    pub fn restore(&mut self, id: u8, disk: MemoryStore) {
        self.node_mut(ReplicaId(id)).store = disk;
    }

    /// Runs until these members have the same state.
    pub fn converge(&mut self, members: &[ReplicaId]) {
        let verdict = EventLoop::run_until(self, "the replicas have one state", |world| world.have_converged(members));
        self.expect(verdict);
    }

    /// Has the operators of these members, which are a minimal quorum, sign a decision. Runs until their replicas vote.
    pub fn recover_by_decision(&mut self, members: &[ReplicaId]) {
        self.converge(members);
        for &operator in members {
            let submission = self.approve_recovery(operator, &self.fixture.identity(operator), members).unwrap();
            self.submit_decision(&submission, members);
        }
        self.run_until(|world| members.iter().all(|id| world.replica(id.0).absence().is_none()));
    }

    /// Prepares the checks for a rollback of the cluster, after which heights, serials and tasks recur with other content.
    pub fn forget_lost_history(&mut self) {
        self.shown.clear();
        self.questions.clear();
        self.forget_history();
    }

    /// Like [`Self::forget_lost_history`], for snapshots, after which rounds can recur too.
    pub fn expect_rollback(&mut self) {
        self.forget_lost_history();
        self.node_ids().into_iter().for_each(|id| self.excuse_equivocation(id.peer));
    }
}
