//! Starts and crashes of processes, and what operators do to their disks.

use super::events::{Event, Input, Timer, enqueue};
use super::shell::{advance, perform};
use super::{Backup, Launched, NodeId, Role, Simulator, TICK};
use crate::delays::{MS, Micros};
use crate::faults::cut_power;
use torrens_driver::Replica;
use torrens_state::Epochal;
use torrens_store::Store;
use torrens_store::internal::invalidate_own_record;
use torrens_store::memory::MemoryStore;

/// How long a replica is down after it has found damage on its disk.
const REPAIR: Micros = 20 * MS;

/// Why [`Simulator::launch`] failed.
pub enum LaunchError {
    /// The store cannot be read. That is a violation, unless damage was injected.
    Damaged(String),
    /// The replica had stopped for good, for example because its state had diverged.
    Halted,
}

/// Starts and stops a simulator's nodes.
pub trait Lifecycle: Simulator {
    /// Starts the node's process, unless it is running or [stopped](Self::stop).
    fn start(&mut self, id: impl Into<NodeId>) {
        let id = id.into();
        if self.replica(id).is_some() || self.node(id).is_stopped {
            return;
        }
        let Some((replica, effects)) = launch(self, id) else { return };
        self.node_mut(id).replica = Some(replica);
        let first = 1 + self.rng.below(TICK);
        self.set_timer(id, first, Timer::Tick);
        perform(self, id, effects);
        advance(self, id);
        self.update_links();
    }

    /// Ends the process as a power cut does, and starts it again after `downtime`.
    fn crash(&mut self, id: impl Into<NodeId>, downtime: Micros) {
        let id = id.into();
        if end_process(self, id).is_some() {
            self.schedule_start(downtime, id);
        }
    }

    /// Ends the process as a power cut does. It stays down until [`Self::resume`].
    fn stop(&mut self, id: impl Into<NodeId>) {
        self.take_replica(id);
    }

    /// Stops the node, and returns the replica that it was running.
    fn take_replica(&mut self, id: impl Into<NodeId>) -> Option<Replica<Self::Host>> {
        let id = id.into();
        self.node_mut(id).is_stopped = true;
        end_process(self, id)
    }

    fn resume(&mut self, id: impl Into<NodeId>) {
        let id = id.into();
        self.node_mut(id).is_stopped = false;
        self.start(id);
    }

    /// Brings up the link between two nodes at once, if they can have one.
    fn connect(&mut self, a: NodeId, b: NodeId) {
        if self.may_link(a, b) && !self.net.links.is_up(a.index(), b.index()) {
            self.net.links.up(a.index(), b.index());
            self.on_link(a, b.peer);
            self.on_link(b, a.peer);
            enqueue(self, a, Input::Connected(b.peer));
            enqueue(self, b, Input::Connected(a.peer));
        }
    }

    /// Replaces the database of a node that is down with an empty one, as `--lost-disk` does.
    fn lose_database(&mut self, id: impl Into<NodeId>) {
        let store = MemoryStore::create_after_loss(self.origin.0, &self.origin.1);
        let node = self.node_mut(id);
        assert!(node.replica.is_none(), "the node is down");
        node.store = store;
        node.backups.clear();
    }

    /// Restores a backup on a node that is down. The replica knows that it was restored, and must not equivocate.
    fn restore_backup(&mut self, id: impl Into<NodeId>, mut backup: Backup) {
        invalidate_own_record(&mut backup.store).expect("a store in memory does not fail");
        self.node_mut(id).replace_directory(backup);
    }

    /// Rolls a node that is down back to a snapshot, which the replica may not notice.
    fn restore(&mut self, id: impl Into<NodeId>, backup: Backup) {
        let id = id.into();
        self.node_mut(id).replace_directory(backup);
        self.excuse_equivocation(id.peer);
    }

    /// Makes the next start of a node that is down use `--skip-startup-check`.
    fn force_recovery(&mut self, id: impl Into<NodeId>) {
        let id = id.into();
        self.node_mut(id).skips_startup_check = true;
        self.excuse_equivocation(id.peer);
    }
}

impl<S: Simulator> Lifecycle for S {}

/// Returns the replica, if the process was running.
fn end_process<S: Simulator>(sim: &mut S, id: NodeId) -> Option<Replica<S::Host>> {
    let world = &mut **sim;
    let node = world.nodes.get_mut(&id).expect("a known node");
    let replica = node.replica.take()?;
    node.life += 1;
    node.inbox.clear();
    (node.paused_until, node.skips_startup_check) = (0, false);
    // A write that was being synced may have reached the disk.
    let (writes, was_syncing) = (std::mem::take(&mut node.todo).writes, node.syncing.take().is_some());
    cut_power(&mut node.store, writes, was_syncing, &mut world.rng);
    world.count("process ended");
    world.update_links();
    sim.on_crash(id);
    Some(replica)
}

/// Creates a replica from the node's disk. If that fails, the node is down afterwards.
pub(super) fn launch<S: Simulator>(sim: &mut S, id: NodeId) -> Option<Launched<S::Host>> {
    let (mut replica, effects) = sim.launch(id).map_err(|error| fail_to_launch(sim, id, error)).ok()?;
    let node = sim.node(id);
    if node.role != Role::Correct {
        torrens_driver::internal::disable_backpressure(&mut replica);
    }
    node.membership.iter().for_each(|membership| replica.trust_membership(membership));
    // As a server does, a node ignores the option while its directory shows a later epoch than its database.
    if node.skips_startup_check && node.membership.as_ref().is_none_or(|it| it.epoch <= replica.machine().epoch()) {
        replica.speak_at_once();
        sim.count("forced recovery");
    }
    sim.safety.agreement.started(id.peer);
    Some((replica, effects))
}

fn fail_to_launch<S: Simulator>(sim: &mut S, id: NodeId, error: LaunchError) {
    end_process(sim, id);
    let LaunchError::Damaged(what) = error else { return };
    if !sim.node(id).may_be_damaged {
        sim.violate("storage", format!("{id} cannot start, but no damage was injected: {what}"));
    } else if sim.rng.chance(1, 2) {
        replace_damaged_disk(sim, id);
    } else {
        // A server does this by itself, and keeps the record of its last block.
        sim.count("state given up");
        sim.node_mut(id).store.give_up_state().expect("a store in memory does not fail");
        sim.push(REPAIR, Event::Start(id));
    }
}

pub(super) fn replace_damaged_disk<S: Simulator>(sim: &mut S, id: NodeId) {
    sim.count("disk replaced");
    end_process(sim, id);
    sim.lose_database(id);
    sim.push(REPAIR, Event::Start(id));
}
