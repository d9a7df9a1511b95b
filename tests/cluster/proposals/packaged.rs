//! Commands find a packaged replica's directory, keys and cluster file by themselves.

use std::process::Command;

use super::without_cluster;
use crate::support::manual::Page;
use crate::support::namespace::in_namespace;
use crate::support::process::Run;
use crate::support::testbed::Testbed;

/// Gives replica 0 the package's layout, in this test's mount namespace.
const INSTALL: &str = "\
    mkdir -p etc/torrens lib/torrens && cp -L /etc/passwd /etc/group /etc/ld.so.cache etc/ && \
    mv bed/replica-0/secrets.key etc/torrens/ && mount --bind etc /etc && mount --bind lib /var/lib && \
    mount --bind bed/replica-0 /var/lib/torrens";

#[test]
fn no_command_on_a_packaged_replica_needs_a_path() {
    if !in_namespace("mount") {
        return;
    }
    let bed = &Testbed::start(&[]);
    let id = bed.as_operator(1, "new refresh", &[]).ok();
    let shell = |line: &str| Run::of(Command::new("sh").args(["-c", line]).current_dir(bed.folder.path())).ok();
    shell(INSTALL);
    shell("echo 'several unrelated words' > passphrase && rm bed/replica-1/secrets.key");
    std::fs::write(bed.file("proposal"), bed.run(&format!("proposal show {id} --export")).ok()).unwrap();
    let documented = Page::read("docs/operators/ca-renewal.md").command("torrens proposal new roll-issuer");
    for command in [
        "status",
        "ds names.example",
        "proposal review",
        "proposal approve proposal --offline --yes",
        "proposal approve proposal --yes",
        "proposal withdraw proposal --dir /var/lib/torrens/",
        "proposal prove-key",
        "operator link-key",
        "operator erase-shares",
        "operator rejoin",
        "operator lock --passphrase-file passphrase",
        "operator unlock --passphrase-file passphrase",
        "backup --out backup",
        "zone export --out zones",
        "proposal new roll-key names.example --emergency",
        documented.trim_start_matches("torrens "),
    ] {
        let run = without_cluster(bed, command);
        assert_eq!(run.code, 0, "{command}: {run:?}");
    }
    // Another replica's directory never gets the packaged keys.
    without_cluster(bed, "proposal prove-key --dir bed/replica-1").wrong("with --keys");
    shell("umount -l /var/lib /etc");
}
