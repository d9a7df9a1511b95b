//! Members come back from a backup or from `secrets.key` alone, during an epoch change and after one.

use std::fs;

use super::members::{containing, parse};
use super::{with_title, write};
use crate::support::dns::{dig, try_dig};
use crate::support::owner::NAME;
use crate::support::process::Process;
use crate::support::testbed::{Testbed, copy_folder};
use crate::support::{Steps, eventually};

impl Testbed {
    fn back_up(&self, replica: u16) {
        self.run_local(&format!("backup --dir bed/replica-{replica} --out backup-{replica}")).ok();
    }

    /// Kills the replica and deletes its directory.
    fn destroy(&self, replica: u16) {
        self.kill_replica(replica);
        fs::remove_dir_all(self.path(&format!("replica-{replica}"))).unwrap();
    }

    fn restore(&self, replica: u16) -> Process {
        self.destroy(replica);
        copy_folder(&self.folder.path().join(format!("backup-{replica}")), &self.path(&format!("replica-{replica}")));
        self.start_replica(replica)
    }

    #[track_caller]
    fn await_text(&self, replica: u16, text: &str) {
        eventually(&format!("{text} at replica {replica}"), || {
            containing(try_dig(self.dns(replica), &format!("{NAME} TXT"))?.answers.concat(), text)
        });
    }

    #[track_caller]
    fn await_lockout(&self, replica: u16, reason: &str) {
        eventually(reason, || containing(self.get(replica, "/readyz").err().unwrap_or_default(), reason));
        self.await_log(replica, reason);
        eventually("SERVFAIL", || containing(try_dig(self.dns(replica), &format!("{NAME} TXT"))?.status, "SERVFAIL"));
    }
}

#[test]
#[ignore = "long"]
fn restores_during_and_after_an_epoch_change_end_in_working_members() {
    let mut steps = Steps::new();
    let bed = &with_title(Testbed::start(&[]));
    [1, 2, 3].into_iter().for_each(|replica| bed.back_up(replica));
    let old_secrets = fs::read(bed.path("replica-0/secrets.key")).unwrap();

    steps.next("two members lose the keys that they have announced");
    bed.pass_as(&[0, 1, 2], &format!("add-member {}", bed.new_card(4)));
    eventually("the members' announcements", || {
        let report = bed.get(0, "/v1/epoch")?;
        let waiting = parse(&report)["body"]["transition"]["waiting_for"].as_array().map(Vec::len);
        if waiting == Some(1) { Ok(()) } else { Err(report) }
    });
    let restored = [2, 3].map(|replica| {
        let process = bed.restore(replica);
        bed.await_epoch(0, &[replica]);
        process
    });
    let _newcomer = bed.join(4, "");
    bed.await_epoch(1, &[0, 1, 2, 3, 4]);
    let kept = parse(&bed.get(0, "/v1/epoch").unwrap())["body"]["stale_keys"].take();
    assert_eq!(kept.as_array().unwrap().iter().map(|member| &member["peer_id"]).collect::<Vec<_>>(), [2, 3]);

    steps.next("a backup from the earlier epoch is locked out, and rejoins without a restart");
    let _first = bed.restore(1);
    bed.await_lockout(1, "locked out of epoch 1");
    eventually("the remedy in the status", || {
        let status = bed.run("status");
        containing(status.out + &status.err, "torrens operator rejoin")
    });
    bed.run_local("operator link-key --dir bed/replica-1").wrong("torrens operator rejoin");
    let request = bed.run_local("operator rejoin --dir bed/replica-1").ok();
    let repeated = parse(&bed.run_local("operator rejoin --json --dir bed/replica-1").ok());
    assert!(request.starts_with(repeated["request"].as_str().unwrap()), "{request}");
    fs::write(bed.folder.path().join("request"), &request).unwrap();
    let id = bed.propose("rejoin request --shares-destroyed", &[]);
    containing(bed.run(&format!("proposal show {id}")).ok(), repeated["fingerprint"].as_str().unwrap()).unwrap();
    bed.run_local(&format!("proposal approve {id} --yes --dir bed/replica-1")).refused("its own return");
    [2, 3, 4].into_iter().for_each(|replica| drop(bed.as_operator(replica, &format!("approve {id} --yes"), &[]).ok()));
    bed.await_epoch(2, &[0, 1, 2, 3, 4]);
    write(bed, "rejoined", "");
    bed.await_text(1, "rejoined");
    containing(
        bed.run_local("operator rejoin --dir bed/replica-1").ok(),
        "has its keys for epoch 2, and needs no approval",
    )
    .unwrap();

    steps.next("a founder has nothing but its first copy of secrets.key");
    bed.destroy(0);
    let secrets = bed.path("replica-0/secrets.key");
    fs::create_dir(bed.path("replica-0")).unwrap();
    torrens::config::file::write_new(&secrets, &old_secrets, 0o600).unwrap();
    bed.run_local("operator rejoin --dir bed/replica-0").wrong("download /cluster-pq.toml");
    bed.run_local("operator rejoin bed/cluster.toml --fingerprint 0000-0000-0000-0000-0000 --dir bed/replica-0")
        .wrong("fingerprint is");
    let request = bed.run_local("operator rejoin bed/cluster.toml --dir bed/replica-0").ok();
    fs::write(bed.folder.path().join("request"), &request).unwrap();
    let _founder = bed.start_replica(0);
    bed.pass_as(&[1, 2, 3, 4], "rejoin request");
    bed.await_epoch(3, &[0, 1, 2, 3, 4]);
    let keys = parse(&bed.get(0, "/v1/epoch").unwrap())["body"]["keys"].take();
    assert_eq!(keys[0]["former_holders"], 1, "{keys}");

    steps.next("a forced recovery does not reopen a closed epoch");
    let [second, third] = restored;
    drop(second);
    fs::remove_dir_all(bed.path("replica-2/data")).unwrap();
    copy_folder(&bed.folder.path().join("backup-2/data"), &bed.path("replica-2/data"));
    let _second = bed.start_replica_with(2, &["--skip-startup-check"]);
    bed.await_log(2, "its database is from epoch 0, but the cluster reached epoch 3");
    bed.await_epoch(3, &[2]);

    steps.next("both are needed for a quorum");
    drop(third);
    write(bed, "needed", "");
    bed.await_text(0, "needed");
    bed.assert_no_impersonation(&[0, 1, 2, 3, 4]);

    steps.next("a member that was removed while it was down finds out");
    bed.pass_as(&[0, 1, 2, 4], "remove-member 3");
    bed.await_epoch(4, &[0, 1, 2, 4]);
    bed.pass_as(&[0, 1, 2], "refresh");
    bed.await_epoch(5, &[0, 1, 2, 4]);
    let _removed = bed.start_replica(3);
    bed.await_lockout(3, "not part of the cluster");
    bed.run_local("operator rejoin --dir bed/replica-3").wrong("belongs to no member");
    assert_eq!(dig(bed.dns(2), &format!("{NAME} TXT")).status, "NOERROR");
}
