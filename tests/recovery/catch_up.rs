//! Runs `torrens bench recovery` for both ways of catching up after an outage.

use serde_json::Value;

use crate::support::process::Run;
use crate::support::testbed::torrens;

fn catch_up_after(operations: u64) -> Value {
    let command = format!("bench recovery --operations {operations} --titles 500 --json");
    let report: Value = serde_json::from_str(&Run::of(torrens().args(command.split(' '))).ok()).unwrap();
    assert_eq!(report["equal"], true, "{report}");
    let (answered, without) = (&report["answered_meanwhile"], &report["without_data"]);
    assert!(answered.as_u64().unwrap() > 0 && *without == 0, "the replica must serve its old state: {report}");
    assert!(report["commits_compared"].as_u64().unwrap() >= 1000, "{report}");
    report
}

#[test]
#[ignore = "long"]
fn after_a_short_outage_a_replica_executes_the_missed_blocks() {
    let report = catch_up_after(5_000);
    assert!(report["state_sync"] == false && report["copied_bytes"] == 0, "{report}");
}

/// The missed blocks must overflow the peers' outbound queues. Otherwise the replica can execute them all before it
/// learns of a checkpoint.
#[test]
#[ignore = "long"]
fn after_a_long_outage_a_replica_syncs_to_the_same_signed_state() {
    let report = catch_up_after(100_000);
    assert!(report["state_sync"] == true && report["copied_bytes"].as_u64().unwrap() > 1_000_000, "{report}");
}
