//! State sync in a busy cluster, and the copies of checkpoints across restarts.

use std::cell::{Cell, RefCell};
use std::rc::Rc;

use super::script::*;
use crate::cluster::Cluster;
use crate::delays::MS;
use crate::limits::{CHECKPOINT_INTERVAL_MS, MAX_HEAD_MESSAGE};
use crate::operation::Act;
use torrens_core::codec;
use torrens_harness::world::{EventLoop, Lifecycle, Stop};
use torrens_state::head::Head;
use torrens_state::message::{PeerMessage, StatePart};
use torrens_store::serve::tree_of;
use torrens_store::{Batch, Durability, Local, Read, Store};

impl Cluster {
    /// Makes checkpoints due under load until `find` returns one. Then stops [`R0`] without losing a write.
    fn stop_at_checkpoint(&mut self, find: impl Fn(&Self) -> Option<Head>) -> Result<Head, Stop> {
        self.owners.concurrent = 3;
        let mut next = self.now;
        self.run_until("the replica is at a checkpoint", |cluster| {
            if cluster.now >= next {
                // No multiple of the owners' polling interval, so that checkpoints fall into every phase of a request.
                next = cluster.now + 310 * MS;
                cluster.clock_base.0 += CHECKPOINT_INTERVAL_MS;
            }
            find(cluster).is_some()
        })?;
        let head = find(self).unwrap();
        self.flush(R0);
        self.node_mut(R0).store.commit(Batch::default(), Durability::Sync).unwrap();
        self.stop(R0);
        Ok(head)
    }

    fn assert_copy_of(&self, head: Head) {
        let copy = self.node(R0).store.copy(head.height).unwrap().expect("a copy");
        assert_eq!(tree_of(&copy).unwrap().root(), head.root);
    }
}

/// Commits that wait for decryption change the rows, but not the executed height.
#[test]
fn a_restart_with_sealed_operations_pending_keeps_the_copy_of_the_checkpoint() {
    play(cluster(calm(1, 4), false), |cluster| {
        // Each sealed operation is then ordered before the previous one is decrypted.
        (cluster.owners.sealed, cluster.owners.acts) = (100, vec![Act::Register]);
        for number in 0..30 {
            cluster.add_owner_after(number * 100 * MS, vec![Act::Register], false);
        }
        let head = cluster.stop_at_checkpoint(|cluster| {
            let replica = cluster.replica(R0)?;
            let (head, executed) = (replica.checkpoint()?.head, replica.machine().progress().height);
            (head.height == executed && replica.order().height() > executed).then_some(head)
        })?;
        assert_ne!(tree_of(&cluster.node(R0).store).unwrap().root(), head.root);
        cluster.resume(R0);
        cluster.assert_copy_of(head);
        Ok(())
    });
}

#[test]
fn a_restart_makes_the_copy_that_a_crash_interrupted() {
    play(cluster(calm(2, 4), false), |cluster| {
        let head = cluster.stop_at_checkpoint(|cluster| {
            let (replica, due) = (cluster.replica(R0)?, cluster.node(R0).store.local(Local::Due).unwrap()?);
            let head: Head = codec::decode(&due, MAX_HEAD_MESSAGE).unwrap();
            let is_signed = replica.checkpoint().is_some_and(|signed| signed.head == head);
            (head.checkpoint && !is_signed && head.height == replica.order().height()).then_some(head)
        })?;
        cluster.node_mut(R0).store.release_copies(u64::MAX).unwrap();
        cluster.resume(R0);
        cluster.assert_copy_of(head);
        Ok(())
    });
}

/// A peer broadcasts new blocks while a distant replica waits for its answer. They are not that answer.
#[test]
fn broadcasts_do_not_exclude_a_peer_from_a_state_sync() {
    play(cluster(calm(3, 4), false), |cluster| {
        cluster.settle()?;
        cluster.owners.concurrent = 3;
        cluster.lose_disk(R3, false);
        cluster.node_mut(R3).lag = 100 * MS;
        // Each peer that was asked for the checkpoint's blocks, and how many blocks it has broadcast since.
        let asked = Rc::new(RefCell::new(Vec::new()));
        let seen = Rc::clone(&asked);
        cluster.filter = Some(Box::new(move |from, to, message| {
            let mut seen = seen.borrow_mut();
            match message {
                PeerMessage::Fetch { above: u64::MAX, .. } if from == R3 => seen.push((to, 0)),
                PeerMessage::Block(_) if to == R3 => {
                    seen.iter_mut().filter(|(peer, _)| *peer == from).for_each(|(_, blocks)| *blocks += 1);
                }
                _ => {}
            }
            true
        }));
        cluster.run_until("the state sync has ended", |cluster| cluster.times("state sync") > 0)?;
        assert!(matches!(asked.borrow()[..], [(_, 1..)]), "{asked:?}");
        cluster.node_mut(R3).lag = 0;
        Ok(())
    });
}

/// The restarts come sooner than the sync's patience with one peer ends.
#[test]
fn a_replica_that_keeps_restarting_syncs_although_its_first_peer_ignores_it() {
    play(cluster(calm(4, 4), false), |cluster| {
        cluster.settle()?;
        cluster.lose_disk(R3, false);
        let has_asked = Rc::new(Cell::new(false));
        let seen = Rc::clone(&has_asked);
        // The first attempt gets no answer from any peer.
        cluster.filter = Some(Box::new(move |from, _, message| {
            let is_request = matches!(message, PeerMessage::StateQuery { part: StatePart::Range { .. }, .. });
            seen.set(seen.get() || from == R3 && is_request);
            !(from == R3 && is_request)
        }));
        cluster.run_until("the state sync has begun", |_| has_asked.get())?;
        cluster.filter = Some(Box::new(|from, to, _| !(from == R3 && to == R0)));
        for _ in 0..3 {
            cluster.stop(R3);
            cluster.resume(R3);
            cluster.run_for(2000 * MS)?;
        }
        assert_eq!(cluster.times("state sync"), 1);
        cluster.filter = None;
        Ok(())
    });
}
