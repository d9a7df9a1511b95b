//! `title list` is complete: across pages, with a Byzantine replica, and after a restart or the loss of a disk.

use std::fs;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::routing::get;
use axum::{Json, Router};
use data_encoding::HEXLOWER;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use torrens::client::Cluster;
use torrens::client::tls::server_config_for_owners;
use torrens::crypto::ed25519::{PublicKey, SecretKey};
use torrens::http::{Entry, Tls, serve};
use torrens::limits::MAX_KEY_PAGE;

use super::{NAME, answer};
use crate::support::eventually;
use crate::support::process::Run;
use crate::support::testbed::{CURVES, Testbed, torrens};

/// One replica's first page.
fn page(bed: &Testbed, replica: u16, key: &str) -> Result<Value, String> {
    let key = HEXLOWER.encode(&PublicKey::parse(key).unwrap().0);
    let url = format!("http://127.0.0.1:{}/v1/keys/{key}/titles", bed.http(replica));
    let run = Run::of(Command::new("curl").args(["-sSf", "--noproxy", "*", &url]));
    serde_json::from_str::<Value>(&run.out).map(|answer| answer["body"].clone()).map_err(|_| run.err)
}

/// Lists the key's titles while a server in the place of replica 0 returns `page`, and claims the newest state.
fn list_despite(bed: &Testbed, key: &str, page: &Value) -> Value {
    let (runtime, link) = (Runtime::new().unwrap(), SecretKey::from_seed(&[9; 32]));
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let mut cluster = Cluster::load(&bed.path("cluster.toml")).unwrap();
    (cluster.replicas[0].api, cluster.replicas[0].link) = (listener.local_addr().unwrap().to_string(), link.public());
    fs::write(bed.file("byzantine.toml"), cluster.to_toml()).unwrap();
    let was_asked = Arc::new(AtomicBool::new(false));
    let (flag, reply) = (was_asked.clone(), json!({ "height": u64::MAX, "agreed_time": u64::MAX, "body": page }));
    let lie = move || async move {
        flag.store(true, Ordering::SeqCst);
        Json(reply)
    };
    let tls = Tls { owners: Arc::new(server_config_for_owners(&link)), others: None };
    runtime.spawn(serve(listener, Router::new().route("/v1/keys/{key}/titles", get(lie)), tls, Entry::default()));
    eventually("a listing that the Byzantine replica takes part in", || {
        let mut command = torrens();
        command.args(["title", "list", "--json", "--key", key, "--cluster", &bed.file("byzantine.toml")]);
        let listed = Run::of(command.args(["--state", &bed.file("byzantine")])).ok();
        if was_asked.load(Ordering::SeqCst) { Ok(serde_json::from_str(&listed).unwrap()) } else { Err(listed) }
    })
}

#[test]
fn a_keys_list_is_complete() {
    let zone = tempfile::NamedTempFile::new().unwrap();
    let mut text = String::from("$TTL 300\n@ SOA ns.other. h 1 3h 1h 2w 5m\n NS ns.other.\n");
    text.extend((0..=MAX_KEY_PAGE).map(|number| format!("t{number:04} NS ns.other.\n")));
    fs::write(&zone, text).unwrap();
    let bed = Testbed::start(&[CURVES, "--zone", &format!("names.example.={}", zone.path().display())]);
    let list = |key: &str| bed.json(&format!("title list --key {key}"), &[]);

    let registry = bed.json("title show t0000.names.example", &[])["title"]["owner"].as_str().unwrap().to_owned();
    let all = list(&registry);
    let names = all["titles"].as_array().unwrap().iter().map(|title| title["name"].as_str().unwrap());
    assert!(names.eq((0..=MAX_KEY_PAGE).map(|number| format!("t{number:04}.names.example."))), "{all}");
    let first = page(&bed, 1, &registry).unwrap();
    let titles = first["titles"].as_array().unwrap();
    for lie in [
        json!({ "titles": [] }),
        json!({ "titles": titles }),
        json!({ "titles": titles[1..], "next": first["next"] }),
        json!({ "titles": titles, "next": "z.names.example." }),
    ] {
        assert_eq!(list_despite(&bed, &registry, &lie), all);
    }

    let roles = ["owner", "lock", "recovery", "delegate", "pending-owner", "offered"];
    let keys = roles.map(|role| bed.key(role));
    let [_, lock, recovery, delegate, _, offered] = &keys;
    assert_eq!(list("owner.key")["titles"], json!([]));
    bed.run("title register aaa.names.example --key owner.key").ok();
    bed.run(&format!("title register {NAME} --key owner.key")).ok();
    let protection = format!("--lock {lock} --recovery {recovery} --delegate {delegate}=www:A");
    bed.run(&format!("title protect {NAME} --key owner.key --key lock.key {protection}")).ok();
    bed.run(&format!("title rekey {NAME} --key recovery.key --new-key pending-owner.key")).ok();
    bed.run(&format!("title transfer {NAME} --key owner.key --to {offered}")).ok();
    for (role, key) in roles.iter().zip(&keys) {
        let first = &list(key)["titles"][0];
        assert_eq!((&first["name"], &first["roles"]), (&json!(NAME), &json!([role])), "alerts come first");
    }

    bed.await_execution(0..4);
    let mut running = Vec::new();
    for (replica, options) in [(2, &[][..]), (3, &["--lost-disk"])] {
        bed.kill_replica(replica);
        if !options.is_empty() {
            fs::remove_dir_all(bed.path(&format!("replica-{replica}/data"))).unwrap();
        }
        running.push(bed.start_replica_with(replica, options));
        for key in keys.iter().chain([&registry]) {
            eventually("the same page from a rebuilt index", || {
                let rebuilt = page(&bed, replica, key)?;
                if rebuilt == page(&bed, 0, key)? { Ok(()) } else { Err(rebuilt.to_string()) }
            });
        }
    }

    // With two requests pending, each command selects its own.
    for alert in list("lock.key")["titles"][0]["alerts"].as_array().unwrap() {
        answer(&bed, alert);
    }
    assert!(["pending-owner.key", "offered.key"].iter().all(|key| list(key)["titles"] == json!([])));
}
