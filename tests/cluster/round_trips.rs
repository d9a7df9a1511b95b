//! The round trips and connections that common commands cost a distant client, handshakes included.
//!
//! A relay holds back all replies until the client has nothing more to send. The TCP and TLS handshakes take two round
//! trips. The others are:
//!
//! | Command | Round trips after the handshakes |
//! |---|---|
//! | `title set`, `title add` | Zone policy and quota; records; operation and outcome; alerts |
//! | `cert issue` | Title and blocked keys; operation and outcome; certificate and CAs; alerts |
//! | `cert issue --if-due` | The same, but revocations are read before the blocked keys |
//! | `title show` | Records, quota and certificates; alerts |
//! | `key lookup` | Keys; with `--pin`, the ownership that the pin covers |
//!
//! A signed state root travels with the alerts. The client uses it to save the height that it has observed.

use std::fs;

use torrens::client::Cluster;
use torrens::client::seen::Seen;

use crate::support::eventually;
use crate::support::paths::Path::{Closed, Counted, Near, Silent};
use crate::support::paths::Remote;
use crate::support::process::Run;
use crate::support::testbed::Testbed;

const MAX_CONNECTIONS: usize = 12;
const ALICE: &str = "alice.names.example";
const SSH_KEY: &str = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAINdamAGCsQq31Uv+08lkBzoO4XLz2qYjJa8CGmj3B1Ea";

fn testbed() -> Testbed {
    let bed = Testbed::start(&[]);
    bed.key("alice");
    fs::write(bed.file("laptop.pub"), SSH_KEY).unwrap();
    fs::write(bed.file("alice.csr"), include_bytes!("../../src/cli/testdata/alice.csr")).unwrap();
    bed.run(&format!("title register {ALICE} --key alice.key")).ok();
    bed.run(&format!("key publish {ALICE} --key alice.key --for ssh-user laptop.pub")).ok();
    bed
}

/// A busy machine can raise a count, so the command gets several attempts. `#` stands for the attempt's number.
///
/// Fewer round trips fail too: a read that must follow another, as a pin follows the keys, would have lost its order.
fn assert_cost(remote: &Remote, round_trips: usize, command: &str) {
    let mut costs = Vec::new();
    for attempt in 0..5 {
        let line =
            command.replace("OWNER", "NAME --key alice.key").replace("NAME", ALICE).replace('#', &attempt.to_string());
        let (run, cost) = remote.lockstep.run(remote.command("").args(shlex::split(&line).unwrap()));
        run.ok();
        println!("{cost:?}: {line}");
        if cost.round_trips <= round_trips && cost.connections <= MAX_CONNECTIONS {
            return assert_eq!(cost.round_trips, round_trips, "{line}");
        }
        costs.push(cost);
    }
    panic!("{command}: expected {round_trips} round trips and at most {MAX_CONNECTIONS} connections: {costs:?}");
}

#[test]
fn common_commands_take_few_round_trips_and_connections() {
    let bed = testbed();
    let remote = Remote::new(&bed, [Counted; 4]);
    let pin = bed.run(&format!("key pin {ALICE}")).ok();
    assert_cost(&remote, 6, "title set OWNER '@ A 192.0.2.#'");
    assert_cost(&remote, 6, "title add OWNER '_ssh-user.host TXT needs-a-quorum-#'");
    assert_cost(&remote, 6, "cert issue OWNER --new-key tls-#.key --out chain.pem");
    assert_cost(&remote, 6, "cert issue www.OWNER --csr alice.csr --out chain.pem");
    assert_cost(&remote, 4, "title show NAME");
    assert_cost(&remote, 3, "key lookup NAME --for ssh-user --timeout 30");
    assert_cost(&remote, 4, &format!("key lookup NAME --for ssh-user --timeout 30 --pin {pin}"));
}

#[test]
#[ignore = "long"]
fn protection_size_and_a_dead_replica_add_no_round_trip() {
    let bed = testbed();
    let remote = Remote::new(&bed, [Counted; 4]);
    bed.key("bob");
    bed.run(&format!("title protect {ALICE} --key alice.key --delegate bob.key=www")).ok();
    for attempt in 0..5 {
        fs::write(bed.file(&format!("{attempt}.zone")), format!("www 300 A 192.0.2.{attempt}\n")).unwrap();
    }
    assert_cost(&remote, 6, "title set OWNER --file #.zone --prune --skip-access");
    assert_cost(&remote, 6, "title set OWNER --sealed '@ A 192.0.2.#'");
    assert_cost(&remote, 7, "cert issue www.OWNER --csr alice.csr --out chain-#.pem --if-due");
    assert_cost(&remote, 5, "cert issue www.OWNER --csr alice.csr --out chain-0.pem --if-due");
    for dead in [Closed, Silent] {
        let remote = Remote::new(&bed, [Counted, dead, Counted, Counted]);
        assert_cost(&remote, 6, "title set OWNER '@ A 192.0.2.#'");
        assert_cost(&remote, 4, "title show NAME");
    }
    fs::write(bed.file("large.zone"), "$GENERATE 1-600 host$ 300 A 192.0.2.1\n").unwrap();
    bed.run(&format!("title set {ALICE} --key alice.key --file large.zone --timeout 120")).ok();
    assert_cost(&remote, 6, "title add OWNER 'host7 A 198.51.100.#'");
}

#[test]
#[ignore = "long"]
fn authors_and_withdrawn_grants_add_no_round_trip() {
    let bed = testbed();
    let remote = Remote::new(&bed, [Counted; 4]);
    bed.key("bob");
    bed.run(&format!("title protect {ALICE} --key alice.key --delegate bob.key=www")).ok();
    assert_cost(&remote, 6, "title set OWNER 'www cname host-#.example.'");
    assert_cost(&remote, 8, "title access NAME");
    assert_cost(&remote, 8, "title access OWNER --remove bob.key --dry-run");
}

#[test]
fn a_command_saves_the_height_that_it_observed() {
    let bed = testbed();
    let (remote, cluster) = (Remote::new(&bed, [Near; 4]), Cluster::load(&bed.path("cluster.toml")).unwrap());
    let run = |words: &str| Run::of(&mut remote.command(words));
    let saved = |state: &str| Seen::in_folder(bed.file(state).as_ref(), &cluster);
    let written = run("title register bob.names.example --key alice.key --state writer --json").ok();
    let height = serde_json::from_str::<serde_json::Value>(&written).unwrap()["height"].as_u64().unwrap();
    assert!(saved("writer").height() >= height && saved("writer").proven() > 0);
    for (state, name, code) in [("reader", ALICE, 0), ("refused", "free.names.example", 1)] {
        eventually("a signed state root covers the read", || {
            assert_eq!(run(&format!("title show {name} --state {state}")).code, code);
            let proven = saved(state).proven();
            if proven >= height { Ok(()) } else { Err(format!("height {proven} of {height}")) }
        });
    }
}
