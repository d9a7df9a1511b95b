//! The manual's recipes make BIND and PowerDNS publish the cluster's key, and no CDS record that omits it.

use std::fs;
use std::path::Path;
use std::process::Command;

use crate::support::dns::{signatures, try_dig};
use crate::support::eventually;
use crate::support::manual::Page;
use crate::support::ports::Ports;
use crate::support::process::{Process, Run};

const ZONE: &str = "names.example";

fn shell(folder: &Path, script: &str) -> String {
    Run::of(Command::new("sh").args(["-ec", script]).current_dir(folder)).ok()
}

/// Writes the zone, and the cluster's DNSKEY record as `records`.
fn prepare(folder: &Path) {
    fs::write(folder.join("zone"), "$TTL 60\n@ SOA ns h 1 60 60 3600 60\n@ NS ns\nns A 127.0.0.1\n").unwrap();
    let generate = format!("dnssec-keygen -q -a ECDSAP256SHA256 -f KSK -L 3600 {ZONE}");
    shell(folder, &format!("grep -v '^;' $({generate}).key >records; rm K*"));
}

fn await_records(port: u16, rtype: &str, count: usize) {
    eventually(&format!("{count} {rtype} records"), || {
        let records = try_dig(port, &format!("{ZONE} {rtype}"))?.data(rtype);
        if records.len() == count { Ok(()) } else { Err(format!("{records:?}")) }
    });
    assert!(count == 0 || signatures(port, ZONE, rtype).len() == 1);
}

fn recipe(server: &str) -> Page {
    Page::read("docs/operators/adoption.md").section(server)
}

#[test]
fn bind_publishes_the_clusters_key_and_cds_record() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let ports = Ports::take();
    let port = ports.base;
    prepare(folder);
    let config = format!(
        r#"options {{ directory "{}"; listen-on port {port} {{ 127.0.0.1; }}; listen-on-v6 {{ none; }}; recursion no;
                     dnssec-validation no; pid-file none; session-keyfile "session.key"; }};
           controls {{ }};
           zone {ZONE} {{ type primary; file "zone"; dnssec-policy default; update-policy local; }};"#,
        folder.display()
    );
    fs::write(folder.join("named.conf"), config).unwrap();
    let _named =
        Process::start(Command::new("named").args(["-g", "-c", "named.conf"]).current_dir(folder), &folder.join("log"));
    await_records(port, "DNSKEY", 1);
    let add =
        recipe("BIND").with("nsupdate -l", &format!("nsupdate -l -p {port} -k session.key")).commands().join("\n");
    shell(folder, &add);
    await_records(port, "DNSKEY", 2);
    shell(
        folder,
        &format!("dnssec-dsfromkey -C -2 -f records {ZONE} | sed 's/ IN / 3600 IN /' >cds; mv cds records\n{add}"),
    );
    await_records(port, "CDS", 1);
}

#[test]
fn powerdns_publishes_the_clusters_key_and_no_cds_record() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let ports = Ports::take();
    let port = ports.base;
    prepare(folder);
    let directory = folder.display();
    let pdnsutil = format!("pdnsutil --config-dir={directory}");
    fs::write(folder.join("zones.conf"), format!(r#"zone "{ZONE}" {{ type native; file "{directory}/zone"; }};"#))
        .unwrap();
    shell(folder, &format!(": >pdns.conf; {pdnsutil} create-bind-db db"));
    // An unpacked pdnsutil does not know where the server's backends are.
    let modules = shell(folder, "pdns_server --no-config --config=diff | grep '^module-dir=' || true");
    let setting = recipe("PowerDNS").spans().find(|span| span.contains('=')).unwrap();
    let config = format!(
        "launch=bind\n{modules}bind-config={directory}/zones.conf\nbind-dnssec-db={directory}/db\nlocal-address=127.0.0.1\n\
         local-port={port}\nsocket-dir={directory}\nsecurity-poll-suffix=\n{setting}\n"
    );
    fs::write(folder.join("pdns.conf"), config).unwrap();
    for command in ["secure-zone", "set-publish-cds", "set-publish-cdnskey"] {
        shell(folder, &format!("{pdnsutil} {command} {ZONE}"));
    }
    shell(
        folder,
        &format!("cat records >>zone\n{}", recipe("PowerDNS").with("pdnsutil", &pdnsutil).commands().join("\n")),
    );
    let _server =
        Process::start(Command::new("pdns_server").arg(format!("--config-dir={directory}")), &folder.join("log"));
    for (rtype, count) in [("DNSKEY", 2), ("CDS", 0), ("CDNSKEY", 0)] {
        await_records(port, rtype, count);
    }
}
