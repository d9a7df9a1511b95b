//! The manual's planned and immediate retirement of a root, as servers and relying machines see them.

use std::fs;

use super::serving::{NEW_ROOT, agent, alternates, is_due, obtain, renewal_window};
use super::{NAME, Site, containing, succeeded};
use crate::ca::acme::client::{Client, text};
use crate::support::manual::{Page, compare_output};
use crate::support::process::Run;
use crate::support::testbed::{Testbed, torrens};
use crate::support::{Steps, eventually};

/// The arguments of `torrens proposal new` in a section of the manual.
fn documented(section: &str) -> String {
    let command =
        Page::read("docs/operators/ca-renewal.md").section(section).command("torrens proposal new retire-root");
    command.trim_start_matches("torrens proposal new ").to_owned()
}

/// Whether a machine that joins or updates now accepts this chain.
fn machine_accepts(site: &Site, chain: &str) -> bool {
    let trust = site.bed.json("trust show", &[]);
    let mut install = site.command(torrens(), "trust install bed/cluster.toml --resolver none --dry-run --json");
    let plan = Run::of(install.args(["--fingerprint", text(&trust["fingerprint"])])).ok();
    let plan: serde_json::Value = serde_json::from_str(&plan).unwrap();
    fs::write(site.bed.file("machine.pem"), text(&plan["files"]["/var/lib/torrens-trust/ca.pem"])).unwrap();
    site.verify(chain, "machine.pem", "").code == 0
}

#[test]
fn a_planned_retirement_switches_every_chain_and_breaks_no_server() {
    let mut steps = Steps::new();
    let site = Site::on(Testbed::start_with_https(&[]));
    let bed = &site.bed;
    fs::create_dir_all(bed.path("replica-1/trust")).unwrap();
    fs::copy(bed.file(super::FOUNDING_ROOT), bed.path("replica-1/trust/ca.pem")).unwrap();
    let (_agent, through_agent) = agent(&site);
    let mut direct = Client::new(&site.directory(), None);
    direct.register("{}").ok();
    bed.run(&format!("title allow-acme {NAME} --key alice.key --account {}", direct.account)).ok();
    site.add_root();
    site.sign("cross", "new", [0, 1, 2]);
    let ordered = obtain(&direct);
    site.issue(&format!("printer.{NAME}"), "old.pem --days 30").ok();
    site.issue(NAME, "renewed.pem").ok();
    site.issue(NAME, "revoked.pem").ok();
    bed.run(&format!("cert revoke {NAME} --key alice.key --cert revoked.pem")).ok();
    let lists = |output: &str, file: &str| output.contains(&site.field(file, "serial"));

    steps.next("the plain command names the certificates, and asks only at a terminal");
    let (immediate, planned) = ("retire root 0", "switch chains away from root 0");
    for (options, typed, code, expected) in [
        ("", "planned\n", 0, planned),
        ("", "compromised\n", 0, immediate),
        ("", "\n", 2, "nothing was proposed"),
        ("--yes", "", 0, immediate),
        ("--compromised", "", 0, immediate),
    ] {
        let run = bed.at_terminal(0, &format!("new retire-root 0 --draft {options}"), typed);
        assert!(run.code == code && lists(&run.out, "old.pem") && !lists(&run.out, "revoked.pem"), "{run:?}");
        let answered = run.out.split_once("Which do you mean?").map(|(_, rest)| rest);
        assert!(answered.is_some() == options.is_empty() && answered.unwrap_or(&run.out).contains(expected), "{run:?}");
    }
    let scripted = bed.as_operator(0, "new retire-root 0 --draft", &[]);
    assert!(scripted.out.contains(immediate) && scripted.err.contains(&format!("printer.{NAME}")), "{scripted:?}");

    steps.next("chains wait for machines to fetch the new root");
    let command = documented("Planned retirement");
    assert_eq!(bed.pass(&command, &[])["status"], "waiting");
    let if_due = format!("cert issue {NAME} --key alice.key --csr tls.csr --out renewed.pem --if-due");
    assert_eq!(bed.json(&if_due, &[])["result"], "not-due");

    steps.next("every route delivers the new chain");
    assert_eq!(bed.pass(&command, &["--switch-now"])["status"], "applied");
    bed.await_execution(0..4);
    assert_eq!(bed.json(&if_due, &[])["result"], "accepted");
    site.verify("renewed.pem", NEW_ROOT, "").ok();
    for client in [&direct, &through_agent] {
        assert!(is_due(&renewal_window(client, &ordered)));
        eventually("only the new chain", || {
            let chain = obtain(client);
            fs::write(bed.file("acme.pem"), &chain.text).unwrap();
            succeeded(site.verify("acme.pem", NEW_ROOT, "")).inspect(|_| assert!(alternates(&chain).is_empty()))
        });
    }
    let server = format!("-connect 127.0.0.1:{} -servername replica-0.cluster.names.example", bed.http(0));
    eventually("the replica's new chain", || {
        succeeded(site.openssl(&format!("s_client {server} -CAfile {NEW_ROOT} -verify_return_error")))
    });
    bed.run("notarise tls.csr").ok();
    site.openssl(&format!("ts -verify -CAfile {NEW_ROOT} -data tls.csr -in tls.csr.tsr")).ok();

    steps.next("the old chain stays valid");
    bed.run("cert crl --out all.crl").ok();
    for chain in ["old.pem", "renewed.pem"] {
        assert!(machine_accepts(&site, chain));
        site.verify(chain, "machine.pem", "-crl_check_all -CRLfile all.crl").ok();
        bed.run(&format!("verify {chain}")).ok();
    }
    let expiry = site.field("old.pem -dateopt iso_8601", "enddate");
    let guide = Page::read("docs/operators/ca-renewal.md").section("Planned retirement");
    eventually("the date in the status", || {
        let status = succeeded(bed.run("status"))?;
        containing(status.clone(), "retiring")?;
        compare_output(guide.with("2027-01-14T09:12:41Z", &format!("{}T…Z", &expiry[..10])).sample(), &status)
    });

    steps.next("a compromise ends the wait");
    let command = documented("Compromised root");
    let listed = bed.as_operator(0, &format!("new {command} --draft"), &[]).err;
    // Just after the switch, a client with cached CAs could still have attached the old chain.
    assert!(lists(&listed, "old.pem") && lists(&listed, "renewed.pem"), "{listed}");
    assert_eq!(bed.pass(&command, &[])["status"], "applied");
    eventually("the root's removal", || if machine_accepts(&site, "old.pem") { Err("trusted".into()) } else { Ok(()) });
    assert!(machine_accepts(&site, "renewed.pem"));
    eventually("only the new root in the replica's own bundle", || {
        let bundle = bed.text("replica-1/trust/ca.pem");
        let retired = fs::read_to_string(bed.path("replica-1/trust/ca.retired.pem")).map_err(|it| it.to_string())?;
        containing(site.text(super::FOUNDING_ROOT), &retired)?;
        if bundle.contains(&site.text(NEW_ROOT)) && !bundle.contains(&retired) { Ok(()) } else { Err(bundle) }
    });
}
