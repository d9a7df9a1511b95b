//! The bounds on consensus time and on useless bytes.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::Rc;

use super::script::*;
use crate::cluster::Cluster;
use crate::delays::MS;
use crate::limits::MAX_IDLE_BYTES;
use crate::operation::Act;
use crate::plan::Plan;
use torrens_core::crypto::digest::hash;
use torrens_driver::internal::disable_backpressure;
use torrens_harness::world::{EventLoop, Lifecycle, NodeId, Stop};
use torrens_state::message::PeerMessage;

#[test]
fn consensus_time_follows_fast_clocks_only_if_there_are_enough() {
    for (errors, is_ahead) in [([60_000, -60_000, 0], false), ([60_000; 3], true)] {
        let mut cluster = cluster(calm(1, 4), false);
        for (id, error) in [R0, R1, R2].into_iter().zip(errors) {
            cluster.node_mut(id).clock_error = error;
        }
        cluster.add_owner(vec![Act::Register]);
        assert!(cluster.run_until("the owner has its outcome", |it| it.owners.is_idle()).is_ok());
        assert_eq!(cluster.machine().progress().agreed_time > cluster.time(), is_ahead);
    }
}

#[test]
fn a_consensus_time_that_only_one_clock_has_shown_is_a_violation() {
    let mut cluster = cluster(Plan { corrupt: [(R3, strategy("silent"))].into(), ..calm(1, 4) }, false);
    // Consensus time starts at the genesis, which is now in the future.
    cluster.clock_base.0 -= 60_000;
    cluster.node_mut(R0).clock_error = 120_000;
    cluster.add_owner(vec![Act::Register]);
    let result = cluster.run_until("the owner has its outcome", |it| it.owners.is_idle());
    assert!(matches!(result, Err(Stop::Violation(violation)) if violation.checker == "consensus time"));
}

/// Nothing restarts, so the check of wasted work allows nothing extra.
#[test]
fn junk_stays_within_the_bound_without_restarts() {
    let cluster = play(cluster(Plan { corrupt: [(R3, strategy("junk"))].into(), ..calm(1, 4) }, false), |cluster| {
        cluster.owners.concurrent = 1;
        cluster.run_until("the author is throttled", |it| {
            it.correct().any(|(_, replica)| replica.work()[R3.index()].idle_bytes > MAX_IDLE_BYTES)
        })?;
        // One unthrottled block in each of these rounds would exceed the bound.
        let round = cluster.machine().progress().round + 64;
        cluster.run_until("the flood has continued", |it| it.machine().progress().round > round)
    });
    assert_eq!(cluster.times("state sync"), 0);
}

/// While the slow replica lags, every round needs the Byzantine one. Three links of 3,333 kbit/s are the recommended bandwidth.
///
/// Peers that do not wait for it, like those of earlier releases, leave it a backlog above [`MAX_IDLE_BYTES`]. Waiting peers can
/// leave less, but each link still begins with a copy.
#[test]
fn a_slow_replica_catches_up_with_a_flood_of_junk() {
    for (seed, kbit_per_second, seconds_down) in [(1, 3333, 1), (2, 3333, 60), (3, 10_000, 60)] {
        let (sent_without_wait, distinct) = catch_up_with_junk(seed, kbit_per_second, seconds_down, false);
        assert!(distinct > MAX_IDLE_BYTES && 10 * sent_without_wait <= 13 * distinct);
        let (sent, distinct) = catch_up_with_junk(seed, kbit_per_second, seconds_down, true);
        assert!(sent < sent_without_wait && 10 * sent <= 13 * distinct.max(MAX_IDLE_BYTES));
    }
}

/// Returns the bytes of blocks that correct peers sent in answers to the slow replica, with and without copies.
fn catch_up_with_junk(seed: u64, kbit_per_second: u64, seconds_down: u64, peers_wait: bool) -> (usize, usize) {
    let plan = Plan { corrupt: [(R3, strategy("junk"))].into(), ..calm(seed, 4) };
    let answers = Rc::new(RefCell::new(Vec::new()));
    let record = Rc::clone(&answers);
    let mut sent = 0;
    let mut distinct = 0;
    play(cluster(plan, false), |cluster| {
        let round = |it: &Cluster, id| {
            it.correct().find(|(it, _)| *it == id).map_or(0, |(_, it)| it.machine().progress().round)
        };
        cluster.patience = 300_000 * MS;
        cluster.owners.concurrent = 1;
        cluster.run_until("the cluster has started", |it| round(it, R1) > 0)?;
        if !peers_wait {
            [R0, R2].into_iter().for_each(|id| disable_backpressure(cluster.replica_mut(id)));
        }
        cluster.net.bandwidth.limit(NodeId::from(R1).index(), kbit_per_second);
        cluster.crash(R1, seconds_down * 1000 * MS);
        cluster.filter = Some(Box::new(move |from, to, message| {
            if let (R0 | R2, R1, PeerMessage::Blocks(blocks)) = (from, to, message) {
                record.borrow_mut().extend(blocks.iter().map(|block| (hash("block", &[block]), block.len())));
            }
            true
        }));
        let back = cluster.now + (seconds_down + 1) * 1000 * MS;
        cluster.run_until("the slow replica has caught up", |it| it.now > back && round(it, R1) >= round(it, R0))?;
        sent = answers.borrow().iter().map(|(_, size)| size).sum();
        distinct = BTreeSet::from_iter(answers.take()).iter().map(|(_, size)| size).sum();
        println!("{kbit_per_second} kbit/s: {sent} bytes for {distinct}, {} ms", (cluster.now - back) / MS);
        Ok(())
    });
    (sent, distinct)
}
