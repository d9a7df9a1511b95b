//! `torrens status` names what is wrong with links, the parent's DS records and replicas that are down.

use std::fs;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use serde_json::Value;

use crate::cluster::monitoring::{expect_metric, expect_status};
use crate::support::Steps;
use crate::support::paths::serve;
use crate::support::process::{Run, signal};
use crate::support::testbed::{Testbed, torrens};

/// Forwards to `port`. While `is_cut`, connections stay open and carry nothing, as when packets are dropped.
fn relay(port: u16, is_cut: &Arc<AtomicBool>) -> u16 {
    let is_cut = Arc::clone(is_cut);
    let copy = move |mut from: TcpStream, mut to: TcpStream| {
        let mut buffer = [0; 16_384];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            while is_cut.load(Ordering::Relaxed) {
                thread::sleep(Duration::from_millis(20));
            }
            to.write_all(&buffer[..length])?;
        }
        to.shutdown(Shutdown::Both)
    };
    serve(move |near| {
        let far = TcpStream::connect(("127.0.0.1", port))?;
        let (from, to, back) = (far.try_clone()?, near.try_clone()?, copy.clone());
        thread::spawn(move || back(from, to));
        copy(near, far)
    })
}

/// A parent zone's server. It has no DS record, or one for an unknown key while `is_wrong`.
fn parent(is_wrong: &Arc<AtomicBool>) -> u16 {
    let is_wrong = Arc::clone(is_wrong);
    serve(move |mut stream| {
        let mut length = [0; 2];
        stream.read_exact(&mut length)?;
        let mut reply = vec![0; u16::from_be_bytes(length).into()];
        stream.read_exact(&mut reply)?;
        reply[2..4].copy_from_slice(&[0x84, 0]);
        if is_wrong.load(Ordering::Relaxed) {
            reply[7] = 1;
            reply.extend([0xc0, 12, 0, 43, 0, 1, 0, 0, 1, 44, 0, 36, 0x30, 0x39, 13, 2].into_iter().chain(0..32));
        }
        stream.write_all(&[&(reply.len() as u16).to_be_bytes()[..], &reply].concat())
    })
}

/// The quick start runs `status` while the replicas get their first certificates, which precede the first CRL.
#[test]
fn a_new_cluster_has_no_warning_about_its_crl() {
    let report = Testbed::start_with_https(&[]).run("status").ok();
    assert!(!report.contains("is missing although"), "{report}");
}

#[test]
fn status_names_each_fault_and_its_remedy() {
    let (mut steps, mut bed) = (Steps::new(), Testbed::start(&[]));
    let (is_cut, is_wrong) = (Arc::default(), Arc::default());
    bed.stop();
    let parent = parent(&is_wrong);
    for id in 0..4 {
        let file = format!("replica-{id}/replica.toml");
        let mut config = bed.text(&file);
        for peer in (0..4).filter(|peer| (id == 3) != (*peer == 3)) {
            let port = bed.http(peer) + 1;
            config = config.replace(&format!(":{port}\""), &format!(":{}\"", relay(port, &is_cut)));
        }
        config += &format!("[[parent]]\nzone = \"names.example.\"\nservers = [\"127.0.0.1:{parent}\"]\n");
        fs::write(bed.path(&file), config + "check_interval = 1\n").unwrap();
    }
    bed.start_again();
    expect_status(&bed, "All is well.");
    assert_eq!(bed.json("status", &[])["membership"]["members"][2]["name"], "Library");

    steps.next("a partition of an idle cluster shows before any connection has timed out");
    is_cut.store(true, Ordering::Relaxed);
    expect_status(&bed, "replica-0 (University) has no link to replica-3 (Archive): the connection has gone silent");
    expect_metric(&bed, "torrens_peers_up", |peers| peers == 2);
    is_cut.store(false, Ordering::Relaxed);
    expect_status(&bed, "All is well.");

    steps.next("the parent publishes a DS record for another key");
    is_wrong.store(true, Ordering::Relaxed);
    expect_status(&bed, "DS RRset for names.example. matches none of the zone's keys");
    expect_metric(&bed, r#"torrens_findings{kind="parent-ds",zone="names.example.",result="failed"}"#, |it| it == 1);
    let check = bed.run("check names.example.");
    assert!(check.code == 5 && check.out.contains("the records from `torrens ds names.example.`"), "{check:?}");
    is_wrong.store(false, Ordering::Relaxed);
    expect_status(&bed, "All is well.");

    steps.next("three replicas are down, each for its own reason");
    bed.kill_replica(0);
    bed.kill_replica(1);
    let reason = format!("this replica has a long story to tell{}. Run this command", ", and more".repeat(50));
    let body = serde_json::json!({ "code": "not-ready", "detail": reason }).to_string();
    let keyless = TcpListener::bind(("127.0.0.1", bed.http(1))).unwrap();
    thread::spawn(move || {
        for mut stream in keyless.incoming().flatten() {
            let _ = stream.read(&mut [0; 4096]);
            let _ = write!(stream, "HTTP/1.1 503 Unavailable\r\ncontent-length: {}\r\n\r\n{body}", body.len());
        }
    });
    signal(bed.pid(2), "STOP");
    let status = bed.run("status --json");
    signal(bed.pid(2), "CONT");
    assert_eq!(status.code, 3, "{status:?}");
    let troubles = serde_json::from_str::<Value>(&status.out).unwrap()["troubles"].take();
    let expected = [("University", "the port is closed"), ("Exchange point", &reason), ("Library", "does not respond")];
    for (trouble, (name, why)) in troubles.as_array().unwrap()[1..4].iter().zip(expected) {
        assert!(trouble["name"] == name && trouble["what"].as_str().unwrap().ends_with(why), "{trouble}");
    }

    steps.next("a replica that cannot start says what to do");
    let start = |id| Run::of(torrens().args(["replica", "--dir"]).arg(bed.path(&format!("replica-{id}"))));
    start(1).wrong("Stop the process that has this port");
    fs::copy(bed.path("replica-1/secrets.key"), bed.path("replica-0/secrets.key")).unwrap();
    start(0).wrong("belongs to peer id 1, but replica.toml has id = 0: use this member's own secrets.key");
    fs::remove_file(bed.path("replica-0/secrets.key")).unwrap();
    start(0).wrong("Restore it from your copy");
    start(9).wrong("Pass the replica's directory as --dir");
}

#[test]
fn check_config_finds_mistakes_while_the_replica_runs() {
    let (bed, file) = (Testbed::start(&[]), "replica-0/replica.toml");
    let valid = bed.text(file);
    let check = || Run::of(torrens().args(["operator", "check-config", "--dir"]).arg(bed.path("replica-0")));
    check().ok();
    for (old, new, expected) in [
        ("transfers = []", "transfer = []", "transfer"),
        ("transfers = []", "tsig_keys = 'missing.keys'", "missing.keys"),
        ("transfers = []", "cookie_secrets = 'missing.key'", "missing.key"),
        ("transfers = []", "certificate = 'missing.pem'\nkey = 'tls.key'", "missing.pem"),
        ("dns = \"127.0.0.1", "dns = \"203.0.113.9", "cannot listen on 203.0.113.9"),
        ("data = \"", "data = \"mistyped-", "no database in"),
        ("id = 0", "id = 0\nuser = 'no-such-user'", "no-such-user"),
    ] {
        std::fs::write(bed.path(file), valid.replace(old, new)).unwrap();
        let run = check();
        assert!(run.code == 1 && run.out.contains(expected), "{new}: {}{}", run.out, run.err);
    }
}
