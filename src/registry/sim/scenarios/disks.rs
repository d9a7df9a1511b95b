//! Disks that are lost or set back one after the other, in a cluster that is quiet: all order again after each. And the
//! way out of what is too much at a time.

use super::fixture::Owner;
use super::world::World;
use torrens_core::committee::ReplicaId;
use torrens_driver::Absence;
use torrens_registry::directory::operation::Action;

/// Everybody runs, and there is nothing to order.
fn quiet(seed: u64) -> World {
    let mut world = World::new(seed, &[0, 1, 2, 3]);
    world.run_until_quiet();
    orders(&mut world, "first", 1);
    world.run_until_quiet();
    world
}

/// Somebody registers through `door`, and all who run execute it.
fn orders(world: &mut World, name: &str, door: u8) {
    let running: Vec<u8> = (0..4).filter(|&id| world.is_running(id)).collect();
    let executed = |world: &World, id| world.outcomes(id).0;
    let before = executed(world, door);
    world.submit(1, door, &Owner::new(name).act(Action::Register));
    world.run_until(|world| running.iter().all(|&id| executed(world, id) > before));
}

fn is_back(world: &World, id: u8) -> bool {
    world.is_running(id) && world.replica(id).absence().is_none()
}

fn replace_disk(world: &mut World, id: u8) {
    world.remove(id);
    world.lose_disk(id);
    world.start(id);
    assert_eq!(world.replica(id).absence(), Some(Absence::Asking));
}

/// With work between the two it went on; without, nothing was ordered ever after, though three ran.
#[test]
#[ignore = "long"]
pub fn after_a_disk_was_replaced_in_a_quiet_cluster_another_replica_may_go_down() {
    for seed in 0..3 {
        let mut world = quiet(seed);
        replace_disk(&mut world, 3);
        world.run_until_quiet();
        assert!(is_back(&world, 3), "seed {seed}: {:?}", world.replica(3).absence());
        world.remove(0);
        orders(&mut world, "second", 1);
        assert_eq!(world.faults, [], "seed {seed}");
    }
}

#[test]
#[ignore = "long"]
fn every_replica_in_turn_loses_its_disk_or_has_it_set_back() {
    for seed in 0..3 {
        let mut world = quiet(seed);
        for (turn, id) in [2, 0, 3, 1, 2].into_iter().enumerate() {
            if world.random(2) == 0 {
                replace_disk(&mut world, id);
            } else {
                let copy = world.copy_disk(id);
                orders(&mut world, &format!("turn-{turn}"), id);
                world.run_until_quiet();
                world.remove(id);
                world.restore(id, copy);
                world.start(id);
            }
            world.run_until(|world| is_back(world, id));
            world.run_until_quiet();
        }
        orders(&mut world, "last", 2);
        world.run_until_quiet();
        world.assert_agreement();
        assert_eq!(world.faults, [], "seed {seed}");
    }
}

/// All are set back, each to another moment: those who learn from the others' copies that they said more than they
/// remember wait for rounds that too few are left to make. Their operators are told, and have a way out. What nobody
/// remembers is said anew, so one of them may be blamed for it.
#[test]
#[ignore = "long"]
fn a_cluster_restored_from_staggered_backups_resumes_after_a_forced_recovery() {
    for seed in 0..3 {
        let mut world = quiet(seed);
        let mut copies = Vec::new();
        for id in 0..4 {
            copies.push(world.copy_disk(id));
            orders(&mut world, &format!("backup-{id}"), id);
            world.run_until_quiet();
        }
        (0..4).for_each(|id| drop(world.remove(id)));
        world.expect_rollback();
        for (id, copy) in (0..).zip(copies) {
            world.restore(id, copy);
            world.start(id);
        }
        world.run_for(10_000);
        let waits = |world: &World, id| world.replica(id).startup_wait().is_some_and(|wait| wait.has_lost_blocks);
        let waiting: Vec<u8> = (0..4).filter(|&id| waits(&world, id)).collect();
        assert!(waiting.len() > 1, "seed {seed}: {waiting:?}");

        world.converge(&[0, 1, 2, 3].map(ReplicaId));
        world.recover_by_decision(&[0, 1, 2].map(ReplicaId));
        world.run_until(|world| (0..4).all(|id| is_back(world, id)));
        world.run_until_quiet();
        orders(&mut world, "later", 0);
        world.run_until_quiet();
        world.assert_agreement();
    }
}
