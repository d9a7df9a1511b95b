//! Members' addresses, NS records, CRL URLs and HTTPS follow the member list, as `dig` and `curl` see them.

use std::fs;
use std::process::{Command, Stdio};

use crate::support::eventually;
use crate::support::hosts::Hosts;
use crate::support::process::{Process, Run};
use torrens_registry::directory::rules::{NEWEST, WITH_MEMBER_NAMES};

const ADDRESS: &str = "192.0.2.1";

/// Member N has the directory `mN`, the host `nsN.names.example` and the ports 53N0 to 53N5.
struct Members(Hosts);

impl Members {
    fn command(&self, line: &str) -> Command {
        let line = line.replacen("torrens", env!("CARGO_BIN_EXE_torrens"), usize::from(line.starts_with("torrens ")));
        let names: String = (0..5).map(|id| format!("{ADDRESS} ns{id}.names.example\n")).collect();
        let mut command = self.0.command_with_names(0, &names, "sh");
        command.args(["-c", &format!("exec {line}")]).env("XDG_STATE_HOME", self.0.folder(0)).env("no_proxy", "*");
        command.env("TORRENS_CLUSTER", "m1/cluster.toml");
        command
    }

    fn run(&self, line: &str) -> Run {
        Run::of(&mut self.command(line))
    }

    fn start<const N: usize>(&self, line: &str, ids: [u8; N]) -> [Process; N] {
        let commands = ids.map(|id| (self.command(&format!("torrens {line} --dir m{id}")), id));
        commands
            .map(|(mut it, id)| Process::start(it.stdout(Stdio::null()), &self.0.folder(0).join(format!("{id}.log"))))
    }

    fn found(&self, version: u16, policy: &str) -> [Process; 4] {
        for id in 0..5 {
            let ports = format!("--dns-port 53{id}0 --http-port 53{id}4 --peers-port 53{id}5");
            self.run(&format!("torrens operator new --name M{id} --address ns{id}.names.example {ports} --dir m{id}"))
                .ok();
        }
        let servers: String = (0..4).map(|id| format!("@ NS ns{id}\nns{id} A {ADDRESS}\n")).collect();
        let zone = format!("$ORIGIN names.example.\n$TTL 60\n@ SOA ns0 admin 1 3600 600 86400 60\n{servers}");
        fs::write(self.0.folder(0).join("zone"), zone).unwrap();
        fs::write(self.0.folder(0).join("policy"), format!("[default]\n{policy}")).unwrap();
        let members = "--member m0 --member m1 --member m2 --member m3";
        self.run(&format!(
            "torrens network plan {members} --no-post-quantum --zone zone --policy policy --out plan.toml"
        ))
        .ok();
        self.run(&format!("sed -i 's/^rules = .*/rules = {version}/' plan.toml")).ok();
        let join = format!("network join plan.toml --allow-protocol-version {version}");
        assert!(self.start(&join, [0, 1, 2, 3]).into_iter().all(|member| member.wait().success()));
        let replicas = self.start("replica", [0, 1, 2, 3]);
        (0..4).for_each(|id| self.await_https(id));
        replicas
    }

    /// Returns what the approvers saw.
    fn pass(&self, change: &str) -> String {
        let id = self.run(&format!("torrens proposal new {change} --dir m1")).ok();
        let shown = self.run(&format!("torrens proposal show {}", id.trim())).ok();
        for member in [2, 3] {
            self.run(&format!("torrens proposal approve {} --yes --dir m{member}", id.trim())).ok();
        }
        shown
    }

    fn await_output(&self, line: &str, is_expected: impl Fn(&str) -> bool) {
        eventually(line, || {
            let run = self.run(line);
            if is_expected(&run.out.split_whitespace().collect::<Vec<_>>().join(" ")) {
                Ok(())
            } else {
                Err(format!("{run:?}"))
            }
        });
    }

    fn await_https(&self, id: u8) {
        let url = format!("https://ns{id}.names.example:53{id}4/readyz");
        self.await_output(&format!("curl -sSf --max-time 30 --cacert m1/trust/ca.pem {url}"), |out| out == "ok");
    }

    fn await_dns(&self, question: &str, expected: &str) {
        self.await_output(&format!("dig +short -p 5310 @{ADDRESS} {question} | sort"), |out| out == expected);
    }

    fn await_revocations(&self, count: usize) {
        let list = format!("curl -sSf http://{ADDRESS}:5314/ca.crl | openssl crl -inform DER -noout -text");
        self.await_output(&list, |out| out.matches("Serial Number").count() == count);
    }

    fn assert_reserved(&self, id: u8) {
        self.run(&format!("torrens title register ns{id}.names.example --key plan.registry.key")).refused("reserved");
        self.run(&format!("torrens title show ns{id}.names.example")).refused("is reserved for a member's host");
        for (label, expected) in [(format!("ns{id}"), true), (format!("www.ns{id}"), true), ("free".into(), false)] {
            let lookup = format!("curl -sSf http://{ADDRESS}:5314/v1/lookup/{label}.names.example");
            self.await_output(&lookup, |out| out.contains(&format!("\"reserved_for_host\":{expected}")));
        }
    }
}

#[test]
fn one_proposal_replaces_a_member_in_dns_https_and_the_crl_urls() {
    let folder = tempfile::tempdir().unwrap();
    let Some(members) = Hosts::isolated(1, folder.path()).map(Members) else { return };
    let _founders = members.found(NEWEST, "");
    let shown = members.pass("replace-member 0 m4/card");
    for effect in [
        "- names.example. 60 IN NS ns0.names.example.",
        "+ ns4.names.example. 300 IN A 192.0.2.1",
        "- http://ns0.names.example:5304/ca.crl",
        "The certificates of ns0.names.example are revoked",
    ] {
        assert!(shown.contains(effect), "{effect} in {shown}");
    }
    members.assert_reserved(4);
    let fingerprint =
        torrens::client::Cluster::load(&members.0.folder(0).join("m1/cluster.toml")).unwrap().fingerprint();
    let _newcomer = members.start(&format!("operator join m1/cluster.toml --fingerprint '{fingerprint}'"), [4]);
    members.await_https(4);
    members.await_dns("names.example NS", &[1, 2, 3, 4].map(|id| format!("ns{id}.names.example.")).join(" "));
    members.await_dns("ns4.names.example A", ADDRESS);
    members.await_dns("ns0.names.example A", "");
    members.assert_reserved(0);
    members.await_revocations(1);
    let urls = "CRL URLs http://ns1.names.example:5314/ca.crl http://ns4.names.example:5344/ca.crl";
    members.await_output("torrens proposal settings", |out| out.contains(urls));

    let confirm = "torrens proposal new confirm-delegation names.example.";
    members.await_output("torrens status", |out| out.contains(confirm) && out.contains("torrens root request"));
    members.await_output("torrens status", |out| out.contains("keep them running until no delegation"));
    members.run(&format!("{confirm} --dir m2")).ok();
    members.await_output("torrens status", |out| out.contains("they can be stopped") && !out.contains(confirm));
    members.pass("member-names --revoke ns4.names.example");
    members.await_revocations(2);
}

fn activation_triggers_a_backup(members: &Members) {
    let rotate = || members.run("torrens backup --dir m1 --into backups").ok();
    let stale = "before the activation of protocol version";
    rotate();
    assert!(rotate().contains("still current"));
    members.run("test ! -e m1/backup-due").ok();
    members.pass("upgrade");
    members.await_output("ls m1", |out| out.contains("backup-due"));
    members.await_output("torrens status", |out| out.contains(stale));
    assert!(rotate().contains("protocol version"));
    assert!(rotate().contains("still current"));
    members.await_output("torrens status", |out| out.contains("names.example") && !out.contains(stale));
}

#[test]
fn an_upgraded_cluster_asks_for_the_hand_over_and_then_moves_the_member() {
    let folder = tempfile::tempdir().unwrap();
    let Some(members) = Hosts::isolated(1, folder.path()).map(Members) else { return };
    let _founders = members.found(WITH_MEMBER_NAMES - 1, "");
    let hand_over = |id: u8| format!("torrens title hand-over ns{id}.names.example --key");
    members.run(&format!("{} plan.registry.key", hand_over(0))).wrong("needs protocol version");
    activation_triggers_a_backup(&members);
    members.await_output("torrens status", |out| (0..4).all(|id| out.contains(&hand_over(id))));
    members.run("torrens title set ns1.names.example --key plan.registry.key 'www TXT used'").ok();
    members.run(&format!("{} plan.registry.key", hand_over(1))).wrong("has other names");
    members.run(&format!("{} plan.registry.key", hand_over(4))).wrong("is not a title with a member's host");

    let stored = || fs::read(members.0.folder(0).join("m0/tls/ns0.names.example.pem")).unwrap();
    let first = stored();
    members.run(&format!("{} plan.registry.key", hand_over(0))).ok();
    members.assert_reserved(0);
    members.await_revocations(1);
    eventually("a new certificate", || if stored() == first { Err(String::new()) } else { Ok(()) });
    members.await_https(0);
    members.await_output("torrens status", |out| out.contains(&hand_over(2)) && !out.contains(&hand_over(0)));
    members.pass("member 0 --dns 192.0.2.9:53");
    members.await_dns("ns0.names.example A", "192.0.2.9");
}

#[test]
fn a_delayed_hand_over_is_waiting_and_not_a_problem() {
    let folder = tempfile::tempdir().unwrap();
    let Some(members) = Hosts::isolated(1, folder.path()).map(Members) else { return };
    let _founders = members.found(WITH_MEMBER_NAMES - 1, "decision-delay = '5d'\nsetup-time = '0s'\n");
    members.pass("upgrade");
    members.await_output("torrens status", |out| out.contains("hand-over ns3") && out.contains("--follow-ns"));
    members.run("torrens title hand-over ns3.names.example --key plan.registry.key").ok();
    members.await_output("torrens status --json", |out| {
        let status: serde_json::Value = serde_json::from_str(out).unwrap();
        ["troubles", "waiting_for_others"].map(|list| status[list].to_string().contains("host ns3")) == [false, true]
    });
}
