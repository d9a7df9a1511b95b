//! Diagnosis tells a distant replica from a dead one, and an outage from a broken local network.

use std::thread;

use serde_json::Value;
use torrens::client::seen::Seen;
use torrens::client::{Client, Cluster};
use torrens::zone::name::Name;

use crate::cluster::monitoring::expect_status;
use crate::support::paths::Path::{self, Closed, Far, Near, Silent, WithoutDns};
use crate::support::paths::{ROUND_TRIP, Remote};
use crate::support::process::Run;
use crate::support::testbed::Testbed;

struct Case {
    paths: [Path; 4],
    /// The exit code of `status`, and a part of each cause that it lists.
    status: (i32, &'static [&'static str]),
    verdicts: [&'static str; 4],
    blames_local_network: bool,
}

const HEALTHY: [&str; 4] = ["healthy"; 4];
const SILENT: [&str; 4] = ["silent"; 4];
const THIRD_SILENT: [&str; 4] = ["healthy", "healthy", "silent", "healthy"];

const fn remote(paths: [Path; 4], causes: &'static [&'static str], verdicts: [&'static str; 4]) -> Case {
    Case { paths, status: (0, causes), verdicts, blames_local_network: false }
}

const fn local(path: Path, code: i32, causes: &'static [&'static str]) -> Case {
    Case { paths: [path; 4], status: (code, causes), verdicts: SILENT, blames_local_network: true }
}

const ALL_RUNNING: [Case; 7] = [
    remote([Near, Near, Near, Far], &[], HEALTHY),
    remote([Far; 4], &[], HEALTHY),
    remote([Near, Near, Silent, Far], &["does not respond"], THIRD_SILENT),
    remote([Near, Near, WithoutDns, Far], &["DNS service"], ["healthy", "healthy", "withholding", "healthy"]),
    local(WithoutDns, 0, &["DNS service of every replica"]),
    local(Silent, 3, &["the state of the cluster is unknown"]),
    local(Closed, 3, &["either a firewall rejects its connections, or all are down"]),
];

const THIRD_DEAD: [Case; 2] = [
    remote([Near, Near, Near, Far], &["the port is closed"], THIRD_SILENT),
    remote([Far, Far, Near, Far], &["the port is closed"], THIRD_SILENT),
];

fn verify(bed: &Testbed, case: &Case) {
    let remote = Remote::new(bed, case.paths);
    let report = |words| {
        let run = Run::of(&mut remote.command(words));
        let json: Value = serde_json::from_str(&run.out).unwrap_or_else(|_| panic!("{:?}: {run:?}", case.paths));
        let context = format!("{:?}: {words}: {:#}", case.paths, json["troubles"]);
        let remedy = json["troubles"][0]["remedy"].as_str().unwrap_or_default();
        assert_eq!(remedy.starts_with("check the local network first"), case.blames_local_network, "{context}");
        (run.code, json, context)
    };

    let (code, status, context) = report("status --json");
    let causes: Vec<_> =
        status["troubles"].as_array().unwrap().iter().filter(|it| it["consequence"] == false).collect();
    assert_eq!((code, causes.len()), (case.status.0, case.status.1.len()), "{context}");
    for (cause, expected) in causes.iter().zip(case.status.1) {
        assert!(cause["what"].as_str().unwrap().contains(expected), "{context}");
        assert!(case.blames_local_network || cause["replica"] == 2, "{context}");
    }
    if !matches!(case.paths[0], Closed) {
        assert!(!context.contains("no quorum") && !context.contains("successor"), "{context}");
    }

    let (_, check, context) = report("check names.example --json");
    let verdicts: Vec<_> = check["servers"].as_array().unwrap().iter().map(|it| it["verdict"].as_str()).collect();
    assert_eq!(verdicts, case.verdicts.map(Some), "{context}");
    assert_eq!(check["verdict"], case.verdicts[2], "{context}");
}

#[test]
fn status_and_check_blame_only_what_is_broken() {
    let bed = &Testbed::start(&[]);
    let verify_all = |cases: &[Case]| {
        thread::scope(|scope| {
            for case in cases {
                scope.spawn(move || verify(bed, case));
            }
        });
    };
    expect_status(bed, "All is well.");
    verify_all(&ALL_RUNNING);
    bed.kill_replica(2);
    verify_all(&THIRD_DEAD);
}

#[test]
fn reads_keep_the_connection_to_the_slowest_replica() {
    let bed = Testbed::start(&[]);
    let remote = Remote::new(&bed, [Near, Near, Near, Far]);
    let client = Client::new(Cluster::load(&remote.home().join("cluster.toml")).unwrap(), Seen::in_memory());
    let (runtime, name) = (tokio::runtime::Runtime::new().unwrap(), Name::parse("free.names.example.", None).unwrap());
    // The move to the post-quantum cluster file closes the first connections.
    runtime.block_on(client.refresh()).unwrap();
    thread::sleep(4 * ROUND_TRIP);
    let before = remote.connections();
    // Each read ends before the distant replica has answered. The pause lets that request finish.
    for round_trips in [4, 2, 2, 2, 2] {
        assert!(runtime.block_on(client.title(&name)).unwrap().body.is_none());
        thread::sleep(round_trips * ROUND_TRIP);
    }
    // No other is needed, unless a busy machine delays a request beyond the pause.
    assert!(before >= 1 && remote.connections() <= before + 1, "{before}, then {} connections", remote.connections());
}
