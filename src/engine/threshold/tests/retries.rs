//! Retries after power failures, which void attempts and demote correct signers.

use super::world::{Behavior, World};
use crate::Retries;
use crate::limits::{BULK_DEADLINE_ROUNDS, SHARE_DEADLINE_ROUNDS};
use torrens_core::committee::ReplicaId;

const ATTEMPTS: usize = 12;

/// Opens one task, and restarts all replicas before they answer, for [`ATTEMPTS`] attempts. Then f of them stay silent.
fn after_power_failures(retries: Retries, replicas: usize, seed: u64, is_bulk: bool) -> World {
    let mut world = World::new(replicas, seed, &[]);
    (world.retries, world.behavior) = (retries, vec![Behavior::Silent; replicas]);
    if is_bulk {
        world.open_bulk(2);
    }
    world.commit(usize::from(!is_bulk), 0);
    while world.assignments < ATTEMPTS {
        (0..replicas).for_each(|id| world.restart(ReplicaId(id as u8)));
        (0..3).for_each(|_| world.commit(0, 0));
    }
    assert!(!world.committee.can_sign(world.committee.everybody().difference(world.veteran.demoted())));
    (0..replicas).for_each(|id| world.restart(ReplicaId(id as u8)));
    world.behavior[world.committee.faults()..].fill(Behavior::Correct);
    world
}

/// Whether the task is signed within one deadline for each silent signer, if deadlines grow linearly from `first`.
fn is_signed_in_time(mut world: World, first: u64) -> bool {
    let (silent, started) = (world.committee.faults() as u64, world.round);
    while world.veteran.pending() > 0 && world.round < started + silent * first * (world.assignments as u64 + 2) {
        world.commit(0, 0);
        // Skip most of the idle rounds.
        world.round += first / 8;
    }
    world.veteran.pending() == 0
}

#[test]
fn each_silent_signer_costs_at_most_one_deadline_after_power_failures() {
    for (replicas, seed) in [4, 7, 10].into_iter().flat_map(|replicas| (0..3).map(move |seed| (replicas, seed))) {
        for (is_bulk, first) in [(false, SHARE_DEADLINE_ROUNDS), (true, BULK_DEADLINE_ROUNDS)] {
            let world = after_power_failures(Retries::RoundRobin, replicas, seed, is_bulk);
            assert!(is_signed_in_time(world, first), "{replicas} replicas, seed {seed}, bulk {is_bulk}");
        }
    }
}

#[test]
fn doubling_deadlines_stall_after_power_failures() {
    let world = |seed| after_power_failures(Retries::Doubling, 7, seed, false);
    assert!((0..3).any(|seed| !is_signed_in_time(world(seed), SHARE_DEADLINE_ROUNDS)));
}

/// Shares take about 40 rounds, so each new task demotes its signers before a bulk's shares arrive.
#[test]
fn new_tasks_do_not_starve_a_bulk_whose_signers_are_slow() {
    for (retries, is_signed) in [(Retries::RoundRobin, true), (Retries::Doubling, false)] {
        let mut world = World::new(4, 1, &[]);
        (world.retries, world.lag) = (retries, 20);
        (0..60).for_each(|_| world.commit(1, 0));
        world.open_bulk(1);
        (0..100).for_each(|_| world.commit(1, 0));
        assert_eq!(world.bulks.is_empty(), is_signed, "{retries:?}");
    }
}
