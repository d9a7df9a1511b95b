//! Restores and power failures. Each script ends with a check that no confirmed operation is lost.

use super::script::*;
use crate::delays::MS;
use crate::operation::Act;
use torrens_driver::recovery::stored_progress;
use torrens_harness::faults::Incident;
use torrens_harness::world::{EventLoop, Faults, Lifecycle};

#[test]
fn restored_replicas_wait_and_name_the_members_that_they_need() {
    for (n, restored, lagging) in
        [(4, &[R1, R2][..], &[R3][..]), (4, &[R1, R2, R3], &[]), (4, &[R0, R1, R2, R3], &[]), (7, &[R0, R1], &[R2, R3])]
    {
        play(cluster(calm(1, n), false), |cluster| cluster.restore_at_once(restored, lagging));
    }
}

#[test]
fn one_restore_during_a_power_failure_needs_no_operator() {
    play(cluster(calm(1, 4), false), |cluster| {
        cluster.settle()?;
        let backup = cluster.node(R0).backup();
        cluster.add_owner(vec![Act::Register]);
        cluster.settle()?;
        cluster.inject(Incident::PowerCut { back_after: 100 * MS });
        cluster.restore_backup(R0, backup);
        cluster.add_owner(vec![Act::Register]);
        Ok(())
    });
}

/// The replica executes without proposing, so no block of its own takes the outcome to the disk.
#[test]
fn a_published_outcome_survives_a_power_failure() {
    play(cluster(calm(1, 4), false), |cluster| {
        cluster.settle()?;
        cluster.filter = Some(Box::new(|_, to, message| {
            to != R0 || !matches!(message, torrens_state::message::PeerMessage::StartupAnswer(_))
        }));
        cluster.crash(R0, MS);
        cluster.add_owner(vec![Act::Register, Act::Set(1), Act::Set(2)]);
        cluster.run_until("all three operations are published", |cluster| {
            let Some(published) = cluster.replica(R0).map(|it| it.machine().progress().position) else { return false };
            assert_eq!(stored_progress(&cluster.node(R0).backup().store).unwrap().position, published);
            published == 3
        })?;
        cluster.filter = None;
        Ok(())
    });
}
