//! Tools that find their zone by an SOA query.

use std::fs;

use crate::support::dns::{dig, try_dig};
use crate::support::eventually;
use crate::support::manual::Page;
use crate::support::owner::{NAME, Owner};
use crate::support::process::{Process, Run};
use crate::support::testbed::Testbed;
use crate::titles::prefixes;

fn is_zone(owner: &Owner, name: &str) -> bool {
    let answers = dig(owner.port, &format!("+norecurse {name} SOA")).answers;
    answers.iter().any(|line| line.starts_with(name) && line.contains("SOA"))
}

/// The first block in this language of a section of the manual, for this agent.
fn recipe(owner: &Owner, heading: &str, language: &str) -> String {
    let section = Page::read("docs/owners/dynamic-dns.md").section(heading);
    let (_, text) = section.blocks().find(|(it, _)| *it == language).unwrap();
    text.replace("AGENT/", &owner.file("")).replace("5310", &owner.port.to_string())
}

#[test]
fn bind_follows_a_title_and_a_saved_transfer_loads() {
    let owner = Owner::start(&[], &[]);
    let (folder, port) = (owner.bed.folder.path(), owner.bed.ports.base + 17);
    let options = format!(
        "controls {{ }}; options {{ directory {folder:?}; listen-on port {port} {{ 127.0.0.1; }}; listen-on-v6 {{ none; }};
         pid-file none; session-keyfile none; recursion no; dnssec-validation no; min-refresh-time 1; }};\n"
    );
    let zone = recipe(&owner, "BIND as a secondary", "text").replace("max-refresh-time 300", "max-refresh-time 1");
    fs::write(folder.join("named.conf"), options + &zone).unwrap();
    let _bind = Process::start(&mut owner.tool("named", "-g -c named.conf"), &folder.join("named.log"));
    for address in ["192.0.2.1", "192.0.2.2"] {
        owner.update("nsupdate", "-v", &format!("del {NAME} A\nadd {NAME} 60 A {address}")).ok();
        eventually("the transfer", || {
            let is_served = try_dig(port, &format!("{NAME} A"))?.data("A") == [address];
            is_served.then_some(()).ok_or_else(|| fs::read_to_string(folder.join("named.log")).unwrap())
        });
    }
    let servers = |port| std::collections::BTreeSet::from_iter(dig(port, &format!("{NAME} NS")).data("NS"));
    assert_eq!(servers(owner.port), servers(port));

    fs::write(folder.join("saved"), owner.dig(&format!("-k {} {NAME} AXFR", owner.file("nsupdate.key")))).unwrap();
    let preview = owner.bed.run(&format!("title set {NAME} --key alice.key --file saved --prune --dry-run")).ok();
    assert!(preview.contains("no records would change"), "{preview}");
}

#[test]
fn nsupdate_without_a_zone_can_alias_and_delegate_a_title() {
    let owner = Owner::start(&[], &[]);
    let update = |lines: &str| owner.update("nsupdate", "-v", &lines.replace('@', NAME));
    assert!(["www.names.example", "free.names.example", &format!("www.{NAME}")].iter().all(|it| !is_zone(&owner, it)));
    for rtype in ["CNAME", "NS"] {
        assert!(is_zone(&owner, NAME));
        update(&format!("add @ 60 {rtype} host.example.")).ok();
        assert_eq!(owner.records(), [format!("{NAME}. 60 IN {rtype} host.example.")]);
        assert!(!is_zone(&owner, NAME));
        update(&format!("zone names.example\ndel @ {rtype}")).ok();
    }
    // Neither a tool that reconciles the apex nor a further name server takes the title offline.
    assert!(update("del @ NS ns0.names.example.\nadd @ 60 NS host.example.").err.contains("REFUSED"));
    update("prereq yxdomain www.names.example\nadd www.@ 60 A 192.0.2.1").ok();
    assert!(update("add @ 60 NS host.example.").err.contains("REFUSED"));
    update("add sub.@ 60 NS host.example.").ok();
    assert!(is_zone(&owner, NAME));
    update("zone names.example\nadd @ 60 NS host.example.").ok();
    assert_eq!(owner.records().len(), 3);
}

#[test]
fn addresses_and_the_registrys_hosts_stay_in_the_clusters_zone() {
    let bed = prefixes::start("prefixes", "");
    for prefix in ["192.0.3.0/24", "192.0.2.64/27", "192.0.2.7/32"] {
        bed.run(&format!("title register {prefix} --key alice.key")).ok();
    }
    bed.run("title register 192.0.4.0/24 --key bed/keys/registry.key").ok();
    bed.run("title register 192.0.5.0/24 --key bob.key").ok();
    let owner = Owner::with_key(bed, "alice.key", &["--key", "bed/keys/registry.key"]);
    let names = ["3", "1.3", "2", "64/27.2", "70.2", "7.2", "4", "5"].into_iter();
    assert_eq!(Vec::from_iter(names.filter(|it| is_zone(&owner, &format!("{it}.0.192.in-addr.arpa")))), ["3"]);
    for name in ["3", "1.3", "70.2", "7.2"].map(|it| format!("{it}.0.192.in-addr.arpa")) {
        owner.update("nsupdate", "-v", &format!("add {name} 60 PTR host.example.")).ok();
        assert_eq!(dig(owner.port, &format!("{name} PTR")).data("PTR"), ["host.example."]);
    }
}

#[test]
fn the_home_recipe_writes_only_a_changed_address() {
    let bed = Testbed::start(&[]);
    bed.key("alice");
    bed.run(&format!("title register {NAME} --key alice.key")).ok();
    let section = Page::read("docs/owners/dynamic-dns.md").section("A home connection");
    let arguments = |prefix: &str| section.command(prefix).replacen("torrens ", "", 1);
    crate::cluster::input_files::run(bed.folder.path(), &arguments("torrens key generate")).ok();
    bed.run(&arguments("torrens title protect")).ok();
    let owner = Owner::with_key(bed, "home.key", &[]);
    fs::write(owner.bed.file("update-home"), recipe(&owner, "A home connection", "sh")).unwrap();
    let run = |address: &str| {
        let code = Run::of(owner.tool("sh", "update-home").arg(address)).code;
        (code == 0, owner.bed.json(&format!("title show {NAME}"), &[])["title"]["sequence"].as_u64().unwrap())
    };
    let (_, first) = run("192.0.2.1");
    assert_eq!(run("192.0.2.1"), (true, first));
    for invalid in ["", "<html>", "192.0.2"] {
        assert_eq!(run(invalid), (false, first));
    }
    assert_eq!([run("192.0.2.2"), run("2001:db8::1")], [(true, first + 1), (true, first + 2)]);
    assert_eq!(owner.records(), ["A 192.0.2.2", "AAAA 2001:db8::1"].map(|it| format!("home.{NAME}. 60 IN {it}")));
}
