//! Members join and leave, and shares are refreshed, while real processes and stock clients keep working.

mod forgeries;
mod impostors;
mod members;
mod post_quantum;
mod rejoins;
mod restores;
mod stale_references;
mod users;

use std::collections::BTreeSet;
use std::fs;
use std::process::{Command, Stdio};
use std::thread;

use torrens::ceremony::hosts;
use torrens::config::SecretBundle;
use torrens::crypto::ed25519::PublicKey;
use torrens_client::Cluster;
use torrens_machine::genesis::Genesis;

use self::members::{containing, parse};
use self::users::{Stop, Users};
use crate::cluster::monitoring::{expect_metric, expect_status};
use crate::recovery::full_disk::SmallDisk;
use crate::support::namespace::in_namespace;
use crate::support::owner::NAME;
use crate::support::process::{Process, Run};
use crate::support::testbed::{RSA, Testbed};
use crate::support::{Steps, eventually};

fn with_title(bed: Testbed) -> Testbed {
    bed.key("alice");
    bed.run(&format!("title register {NAME} --key alice.key")).ok();
    bed
}

#[track_caller]
fn write(bed: &Testbed, text: &str, options: &str) {
    bed.run_with(&format!("title set {NAME} --key alice.key {options}"), &[&format!("@ 60 TXT {text}")]).ok();
}

/// Waits until `secrets.key` in `directory` has no share, except perhaps the RSA one. Returns whether it has that.
#[track_caller]
fn await_erasure(bed: &Testbed, directory: &str) -> bool {
    eventually("erased founding shares", || {
        let secrets =
            SecretBundle::read(&bed.path(directory).join("secrets.key")).map_err(|error| error.to_string())?;
        let shares = [&secrets.coin_share, &secrets.head_share, &secrets.sealing_share];
        let is_erased = shares.iter().all(|share| share.is_empty()) && secrets.zone_shares.is_empty();
        is_erased.then_some(!secrets.rsa_share.is_empty()).ok_or_else(|| directory.to_owned())
    })
}

#[test]
#[ignore = "long"]
fn four_members_become_seven_and_then_four_without_any_founder() {
    let mut steps = Steps::new();
    let bed = &with_title(Testbed::start(&[]));
    bed.kill_replica(3);
    bed.run(&format!("title prove {NAME} --out first.receipt")).ok();
    let (users, mut newcomers) = (Users::start(bed, &[0, 1, 2, 3]), Vec::new());
    thread::scope(|scope| {
        let _stop = Stop(&users);
        scope.spawn(|| users.keep_writing());
        scope.spawn(|| users.keep_resolving());

        steps.next("three members join");
        let site = users.start_site("growing");
        let cards = [4, 5, 6].map(|replica| bed.new_card(replica)).join(" ");
        newcomers.extend([4, 5, 6].map(|replica| bed.join(replica, "")));
        bed.await_log(4, "waiting for the members to approve");
        bed.pass_as(&[0, 1, 2], &format!("add-member {cards}"));
        bed.await_epoch(1, &[0, 1, 2, 4, 5, 6]);
        bed.await_log(6, "this replica is a member in epoch 1, as replica-6");
        users.delegate_to(&[0, 1, 2, 3, 4, 5, 6]);
        users.await_progress(site);

        steps.next("three founders leave, and two of them stop as soon as they may");
        let site = users.start_site("shrinking");
        bed.pass_as(&[4, 0, 2, 5, 6], "remove-member 0 1 3");
        users.delegate_to(&[2, 4, 5, 6]);
        for founder in [0, 1] {
            bed.await_departure(founder);
            await_erasure(bed, &format!("replica-{founder}"));
            eventually("an empty share store", || {
                let left = bed.files(founder, "shares");
                if left.is_empty() { Ok(()) } else { Err(format!("{:?}", left.keys())) }
            });
            bed.kill_replica(founder);
        }
        bed.await_epoch(2, &[2, 4, 5, 6]);
        users.await_progress(site);

        steps.next("the last founder is replaced");
        let site = users.start_site("replacing");
        bed.pass_as(&[4, 5, 6], &format!("replace-member 2 {}", bed.new_card(7)));
        newcomers.push(bed.join(7, ""));
        bed.await_departure(2);
        bed.await_epoch(3, &[4, 5, 6, 7]);
        users.delegate_to(&[4, 5, 6, 7]);
        bed.kill_replica(2);
        users.await_progress(site);
    });

    steps.next("nothing was lost, and the first day's files still work");
    users.check_journal();
    let status = bed.json("status", &[]);
    assert_eq!(status["epoch"], 3, "{status}");
    let members = parse(&bed.get(7, "/v1/epoch").unwrap())["body"]["members"].take();
    assert!(
        members.as_array().is_some_and(|all| all.len() == 4 && all.iter().all(|it| it["joined"] != 0)),
        "{members}"
    );
    assert_eq!(bed.get(7, "/cluster.toml").unwrap(), bed.text("cluster.toml"));
    bed.run(&format!("title prove {NAME} --out last.receipt")).ok();
    for receipt in ["first.receipt", "last.receipt"] {
        bed.run_local(&format!("verify {receipt} --trust bed")).ok();
    }
}

#[test]
fn a_refresh_erases_the_old_shares_and_rotates_the_keys() {
    let mut steps = Steps::new();
    let bed = &with_title(Testbed::start_with_https(&RSA));
    let link_keys = || -> Vec<String> {
        let replicas = bed.json("trust refresh", &[])["replicas"].take();
        replicas.as_array().unwrap().iter().map(|replica| replica["link"].as_str().unwrap().to_owned()).collect()
    };
    let mut seen: BTreeSet<String> = link_keys().into_iter().collect();
    let account_of = |key: &str| hosts::account(&PublicKey::parse(key).unwrap()).thumbprint();
    let account = account_of(&link_keys()[0]);
    eventually("a certificate", || bed.files(0, "tls").pop_first().ok_or_else(String::new));
    bed.kill_replica(3);
    fs::create_dir(bed.path("credentials")).unwrap();
    fs::rename(bed.path("replica-3/secrets.key"), bed.path("credentials/secrets.key")).unwrap();
    let start_with_credential = |options: &str| {
        let mut command = bed.local(&format!("replica --dir bed/replica-3 {options}"));
        command.env("CREDENTIALS_DIRECTORY", bed.path("credentials")).stdout(Stdio::null());
        Process::start(&mut command, &bed.path("replica-3/log"))
    };
    let fourth = start_with_credential("");
    bed.await_epoch(0, &[3]);
    let erase = "operator erase-shares --json --dir bed/replica-3 --keys bed/credentials";
    assert_eq!(parse(&bed.run_local(erase).ok())["result"], "unchanged");

    // A compromised replica can write any file in its directory.
    fs::write(bed.file("passphrase"), "several unrelated words").unwrap();
    fs::create_dir(bed.path("copy")).unwrap();
    fs::copy(bed.path("credentials/secrets.key"), bed.path("copy/secrets.key")).unwrap();
    let original = bed.text("copy/secrets.key");
    let refuses = |command: &str, forged: &str, content: &[u8], cause: &str| {
        let command = command.replace(" --json", "");
        let (path, before) = (bed.path(forged), fs::read(bed.path(forged)));
        fs::write(&path, content).unwrap();
        let installed = bed.text("credentials/secrets.key");
        bed.run_local(&format!("{command} --key-copy bed/copy --passphrase-file passphrase")).wrong(cause);
        assert!(bed.text("credentials/secrets.key") == installed && bed.text("copy/secrets.key") == original);
        before.map_or_else(|_| fs::remove_file(&path), |bytes| fs::write(&path, bytes)).unwrap();
    };
    let identity = SecretBundle::read(&bed.path("copy/secrets.key")).unwrap().identity.public();
    let (note, all) = ("replica-3/unerased-shares.json", format!(r#"{{"identity":"{identity}","superseded":"all"}}"#));
    refuses(erase, note, all.as_bytes(), "no proof of an epoch change");

    let mut earlier_entries = BTreeSet::new();
    for epoch in [1, 2] {
        steps.next("a refresh");
        bed.pass_as(&[0, 1, 2], "refresh");
        bed.await_epoch(epoch, &[0, 1, 2, 3]);
        write(bed, &format!("epoch-{epoch}"), "");
        let keys = link_keys();
        assert!(keys.iter().all(|key| seen.insert(key.clone())), "{keys:?}");
        earlier_entries = eventually("only entries of this epoch", || {
            let entries: BTreeSet<String> = bed.files(0, "shares").into_keys().collect();
            let is_new = !entries.is_empty() && entries.is_disjoint(&earlier_entries);
            if is_new { Ok(entries) } else { Err(format!("{entries:?}")) }
        });
        eventually("the replica's ACME account under its new link key, and no older key", || {
            containing(bed.get(0, &format!("/v1/acme-accounts/{}", account_of(&keys[0])))?, &account)?;
            let copies = bed.files(0, "link-keys");
            if copies.len() == 1 { Ok(()) } else { Err(format!("{:?}", copies.keys())) }
        });
    }
    expect_metric(bed, "torrens_epoch ", |epoch| epoch == 2);
    let settings = bed.run("proposal settings").ok();
    assert_eq!(settings.lines().filter(|line| line.trim_end().ends_with(" online")).count(), 4, "{settings}");
    assert!(await_erasure(bed, "replica-0"), "the RSA share is still needed");

    steps.next("the operator erases the shares in a credential");
    expect_status(bed, "operator erase-shares");
    bed.run_local("operator erase-shares --dir bed/replica-3 --keys bed/replica-0").wrong("does not belong");
    refuses(erase, note, all.as_bytes(), "still needs the RSA share");
    let mut genesis = Genesis::from_bytes(&fs::read(bed.path("replica-3/genesis")).unwrap()).unwrap();
    fs::write(bed.path("credentials/cluster-id"), genesis.network().to_string()).unwrap();
    genesis.registry = identity;
    refuses(erase, "replica-3/genesis", &genesis.to_bytes(), "belongs to another cluster");
    let cluster = Cluster { network: genesis.network(), ..Cluster::load(&bed.path("cluster.toml")).unwrap() };
    refuses(erase, "replica-3/cluster.toml", cluster.to_toml().as_bytes(), "may be forged");
    let fingerprint = Cluster::load(&bed.path("cluster.toml")).unwrap().fingerprint().replace(' ', "");
    let confirmed = format!("{erase} --fingerprint {fingerprint}");
    refuses(&confirmed, "replica-3/cluster.toml", cluster.to_toml().as_bytes(), "has another fingerprint");
    // The released invocation does not depend on the cluster ID.
    let pinned = bed.text("credentials/cluster-id");
    fs::write(bed.path("credentials/cluster-id"), cluster.network.to_string()).unwrap();
    assert_eq!(parse(&bed.run_local(erase).ok())["result"], "erased");
    fs::write(bed.path("credentials/cluster-id"), pinned).unwrap();
    assert!(await_erasure(bed, "credentials"));
    let mut stripped = SecretBundle::read(&bed.path("credentials/secrets.key")).unwrap();
    stripped.rsa_share.clear();
    stripped.write(&bed.path("stripped.key")).unwrap();
    let copy_keys = erase.replace("erase-shares", "copy-keys");
    refuses(&copy_keys, "credentials/secrets.key", bed.text("stripped.key").as_bytes(), "still needs the RSA share");
    expect_status(bed, "All is well.");

    steps.next("a link key is endorsed by the rotated block key");
    let made = parse(&bed.run_local("operator link-key --json --dir bed/replica-1").ok());
    bed.pass(&format!("member 1 --link-key {}", made["token"].as_str().unwrap()), &[]);
    assert_eq!(link_keys()[1], made["key"]);

    steps.next("a replica without its database and one from a backup are both needed");
    fourth.stop();
    let _fourth = start_with_credential("--lost-disk");
    bed.await_epoch(2, &[3]);
    bed.run_local("backup --dir bed/replica-2 --out backup").ok();
    bed.run_local("backup --verify backup").ok();
    bed.kill_replica(2);
    fs::remove_dir_all(bed.path("replica-2")).unwrap();
    fs::rename(bed.file("backup"), bed.path("replica-2")).unwrap();
    let _third = bed.start_replica(2);
    bed.await_epoch(2, &[2]);
    bed.kill_replica(0);
    write(bed, "restored", "--sealed");
    let mut request = Command::new("openssl");
    let words = "req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj / -keyout tls.key -out tls.csr";
    Run::of(request.args(words.split(' ')).current_dir(bed.folder.path())).ok();
    bed.run(&format!("cert issue {NAME} --key alice.key --csr tls.csr --out rsa.pem")).ok();
    bed.assert_no_impersonation(&[0, 1, 2, 3]);
}

#[test]
#[ignore = "long"]
fn a_replica_and_a_client_catch_up_after_every_other_member_was_replaced() {
    let mut steps = Steps::new();
    let bed = &with_title(Testbed::start(&[]));
    for state in ["absent", "stranded"] {
        bed.run(&format!("title show {NAME} --state {state}")).ok();
    }
    bed.kill_replica(3);
    let (mut members, mut newcomers) = ([0, 1, 2], Vec::new());
    for founder in 0..3 {
        steps.next("a founder is replaced");
        let newcomer = founder + 4;
        bed.pass_as(&members, &format!("replace-member {founder} {}", bed.new_card(newcomer)));
        newcomers.push(bed.join(newcomer, ""));
        members[usize::from(founder)] = newcomer;
        bed.await_departure(founder);
        bed.await_epoch(u64::from(founder) + 1, &members);
        write(bed, &format!("after-{founder}"), "");
        bed.kill_replica(founder);
    }

    steps.next("a client that knows no working address is given one");
    bed.run(&format!("trust refresh --state stranded --from {}", bed.address(5, 4))).ok();
    containing(bed.run(&format!("title show {NAME} --state stranded")).ok(), "after-2").unwrap();

    steps.next("the replica catches up, recovers its shares and completes the quorum");
    let _returned = bed.start_replica(3);
    bed.await_epoch(3, &[3]);
    await_erasure(bed, "replica-3");
    newcomers.pop().unwrap().stop();
    write(bed, "returned", "--state absent --sealed");
    assert_eq!(bed.json("status --state absent", &[])["epoch"], 3);
}

#[test]
#[ignore = "long"]
fn a_change_that_cannot_succeed_leaves_the_epoch_as_it_was() {
    let mut steps = Steps::new();
    let bed = &with_title(Testbed::start(&[]));
    let [card, other_card] = [4, 5].map(|replica| bed.new_card(replica));
    let await_failure = |reason: &str| {
        eventually(reason, || {
            let report = parse(&bed.get(0, "/v1/epoch")?)["body"].take();
            assert_eq!(report["epoch"], 0);
            containing(report["failure"]["reason"].to_string(), reason)
        });
    };

    steps.next("invalid changes and commands");
    bed.as_operator(0, "new remove-member 3", &[]).refused("3 members would remain");
    bed.as_operator(0, &format!("new add-member {card} {card}"), &[]).refused("is a duplicate");
    bed.run_local("operator join bed/cluster.toml --dir bed/replica-4 --fingerprint 0000-0000-0000-0000-0000")
        .wrong("fingerprint is");
    bed.run_local("operator join bed/cluster.toml --dir absent").wrong("torrens operator new");

    steps.next("a newcomer never appears, and a second proposal conflicts with the first");
    let conflicting = bed.propose(&format!("replace-member 3 {card}"), &[]);
    bed.pass_as(&[0, 1, 2], &format!("add-member {other_card} --within 2s"));
    bed.as_operator(1, &format!("approve {conflicting} --yes"), &[]).refused("stale");
    await_failure("member-5");
    expect_metric(bed, "torrens_epoch_change_failed", |failed| failed == 1);
    write(bed, "absent", "");

    steps.next("a newcomer cannot write its share store");
    fs::write(bed.path("replica-4/shares"), "not a directory").unwrap();
    bed.pass_as(&[0, 1, 2], &format!("add-member {card}"));
    let joining = bed.join(4, "");
    bed.await_log(4, "cannot use the share store");
    containing(bed.get(4, "/readyz").unwrap_err(), "joining").unwrap();
    containing(bed.run("status").out, "member-4").unwrap();
    bed.as_operator(0, "new refresh", &[]).refused("another epoch change is in progress");
    write(bed, "unwritable", "");
    bed.pass_as(&[0, 1, 2], "cancel-epoch");
    assert_eq!(joining.wait().code(), Some(2));
    bed.await_log(4, "was abandoned");
    assert_eq!(bed.json("status", &[])["epoch"], 0);

    steps.next("it joins with the same card, prepared for a service manager");
    fs::remove_file(bed.path("replica-4/shares")).unwrap();
    bed.pass_as(&[0, 1, 2], &format!("add-member {card}"));
    let prepare = || bed.run_local("operator join bed/cluster.toml --dir bed/replica-4 --prepare --json").ok();
    assert_eq!(prepare(), prepare());
    let _member = bed.start_replica(4);
    bed.await_epoch(1, &[0, 1, 2, 3, 4]);
    bed.as_operator(4, &format!("new add-member {card}"), &[]).wrong("is already an address of replica-4");
    write(bed, "joined", "");
}

#[test]
fn a_newcomer_waits_for_disk_space() {
    if !in_namespace("mount") {
        return;
    }
    let bed = &Testbed::start(&[]);
    let disk = SmallDisk::mount(&bed.path("replica-4"), 100);
    bed.pass_as(&[0, 1, 2], &format!("add-member {}", bed.new_card(4)));
    std::os::unix::fs::symlink(bed.file("newcomer.log"), bed.path("replica-4/log")).unwrap();
    disk.fill();
    let _newcomer = bed.join(4, "");
    bed.await_log(4, "MiB of free space");
    disk.free();
    bed.await_epoch(1, &[0, 1, 2, 3, 4]);
}
