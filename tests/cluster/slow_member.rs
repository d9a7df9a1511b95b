//! One member orders blocks but cannot sign, and a correct one has the minimum bandwidth. Signing needs the slow one.

use std::fs;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::cluster::monitoring::{expect_metric, expect_status};
use crate::support::dns::dig;
use crate::support::eventually_within;
use crate::support::namespace::in_namespace;
use crate::support::process::Run;
use crate::support::testbed::Testbed;

const ZONE: &str = "$ORIGIN second.example.\n@ 60 SOA ns h 1 3600 600 432000 60\n@ 60 NS ns\nns 60 A 192.0.2.53\n";
const BOB: &str = "bob.second.example";
const WAITING: &str = "torrens_waiting_for_peer{peer_id=\"1\"} ";
const PATIENCE: Duration = Duration::from_secs(180);

fn run(command: &str) {
    let mut words = command.split_whitespace();
    Run::of(Command::new(words.next().unwrap()).args(words)).ok();
}

/// Replaces 60 kB of records again and again, in a zone that needs no ECDSA.
fn flood(bed: &Testbed, title: &str, is_over: &AtomicBool) {
    bed.run(&format!("title register {title} --key owner.key")).ok();
    let end = Instant::now() + 2 * PATIENCE;
    for number in (0..).take_while(|_| !is_over.load(Ordering::Relaxed) && Instant::now() < end) {
        let text = format!("{number:0250} ").repeat(60);
        let record = ["a", "b", "c", "d"].map(|name| format!("{name} TXT {text}\n")).concat();
        // A waiting cluster takes large requests slowly, so this may time out.
        bed.run_with(&format!("title set {title} --key owner.key --timeout 5"), &[&record]);
    }
}

#[test]
#[ignore = "long"]
fn a_change_is_signed_while_the_load_exceeds_a_needed_members_bandwidth() {
    if !in_namespace("net") {
        return;
    }
    run("ip link set lo up mtu 1500");
    let mut bed = Testbed::start(&[]);
    bed.stop();
    fs::write(bed.path("replica-3/shares"), "not a directory").unwrap();
    bed.start_again();
    fs::write(bed.file("zone"), ZONE).unwrap();
    fs::write(bed.file("policy.toml"), "[default]\nalgorithm = \"ecdsap256sha256\"\n").unwrap();
    bed.pass("add-zone", &[&bed.file("zone"), "--policy", &bed.file("policy.toml")]);
    bed.key("owner");
    eventually_within(PATIENCE, "the new zone", || {
        let run = bed.run(&format!("title register {BOB} --key owner.key"));
        if run.code == 0 { Ok(()) } else { Err(run.err) }
    });

    let peer_port = bed.dns(1) + 5;
    run("tc qdisc add dev lo root handle 1: htb");
    run("tc class add dev lo parent 1: classid 1:1 htb rate 2mbit");
    run(&format!("tc filter add dev lo parent 1: protocol ip u32 match ip dport {peer_port} 0xffff flowid 1:1"));

    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        for title in ["a.names.example", "b.names.example", "c.names.example"] {
            scope.spawn(|| flood(&bed, title, &is_over));
        }
        eventually_within(PATIENCE, "a lag of replica 1", || {
            let status = bed.run("status").out;
            if status.contains("commits behind") { Ok(()) } else { Err(status) }
        });
        // These are more than the stock of presignatures.
        let hosts: String = (0..150).map(|host| format!("h{host} A 192.0.2.9\n")).collect();
        bed.run_with(&format!("title set {BOB} --key owner.key --timeout 10"), &[&hosts]);
        expect_metric(&bed, WAITING, |value| value == 1);
        expect_status(&bed, "is waiting for replica-1");
        eventually_within(PATIENCE, "the change", || {
            let reply = dig(bed.dns(0), &format!("h149.{BOB} A"));
            if reply.data("A") == ["192.0.2.9"] { Ok(()) } else { Err(format!("{reply:?}")) }
        });
        is_over.store(true, Ordering::Relaxed);
    });
    run("tc qdisc del dev lo root");
    expect_metric(&bed, WAITING, |value| value == 0);
}
