//! Replicas obtain their own TLS certificates, which stock clients accept with only `trust/ca.pem`.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};

use serde_json::Value;

use crate::cluster::monitoring::{expect_metric, expect_status};
use crate::support::hosts::Hosts;
use crate::support::process::{Process, Run};
use crate::support::testbed::{Testbed, torrens};
use crate::support::tls::openssl;
use crate::support::{LIBFAKETIME, Steps, eventually};

const SHARED: &str = "cluster.names.example";
const REGISTRY: &str = "--key bed/keys/registry.key";

fn own(replica: u16) -> String {
    format!("replica-{replica}.{SHARED}")
}

fn stored(replica: u16) -> String {
    format!("replica-{replica}/tls/{SHARED}.pem")
}

fn run(bed: &Testbed, line: &str) -> Run {
    let mut words = line.split_whitespace();
    let mut command = Command::new(words.next().unwrap());
    command.args(words).current_dir(bed.folder.path()).env("no_proxy", "*");
    Run::of(command.env("LEGO_CA_CERTIFICATES", bed.path("trust/ca.pem")))
}

fn curl(bed: &Testbed, arguments: &str) -> Run {
    run(bed, &format!("curl --silent --show-error --fail --max-time 30 --cacert bed/trust/ca.pem {arguments}"))
}

/// The serial number of the certificate that a replica's API presents for `host`, if it is valid in `days` days.
fn served(bed: &Testbed, replica: u16, host: &str, days: u64) -> Result<String, String> {
    let (port, time) = (bed.http(replica), torrens::client::local_time().seconds() + days * 86_400);
    let verify = format!("-verify_hostname {host} -attime {time} -CAfile bed/trust/ca.pem -verify_return_error");
    let client = run(bed, &format!("openssl s_client -connect 127.0.0.1:{port} -servername {host} {verify}"));
    if client.code != 0 {
        return Err(client.err);
    }
    fs::write(bed.file("served.pem"), client.out).unwrap();
    let serial = openssl(&format!("x509 -in {} -noout -serial", bed.file("served.pem"))).ok();
    Ok(serial.trim().trim_start_matches("serial=").to_owned())
}

fn serials(bed: &Testbed, days: u64) -> [String; 4] {
    [0, 1, 2, 3].map(|replica| eventually("a certificate", || served(bed, replica, &own(replica), days)))
}

/// Waits until replica 0 presents a certificate other than `old`.
fn replaced(bed: &Testbed, old: &str) -> String {
    eventually("a new certificate", || {
        served(bed, 0, &own(0), 0).and_then(|new| if new == old { Err(new) } else { Ok(new) })
    })
}

#[test]
fn stock_clients_reach_a_testbed_over_tls() {
    let bed = Testbed::start_with_https(&[]);
    let directory = format!("https://localhost:{}/acme/directory", bed.http(0));
    let expected = [format!("ACME {directory}"), format!("trust {}", bed.path("trust/ca.pem").display())];
    assert_eq!(bed.announced[1..3], expected);
    assert!(curl(&bed, &directory).ok().contains(&format!("https://localhost:{}/acme/new-order", bed.http(0))));
    for scheme in ["https", "http"] {
        curl(&bed, &format!("{scheme}://127.0.0.1:{}/livez", bed.http(3))).ok();
    }

    serials(&bed, 0);
    for (host, code) in [(own(1), 0), (SHARED.into(), 0), (own(2), 60)] {
        let address = format!("{host}:{}", bed.http(1));
        assert_eq!(curl(&bed, &format!("--resolve {address}:127.0.0.1 https://{address}/livez")).code, code, "{host}");
    }
    // The order of kdig's options matters: TLS options after +quic turn QUIC off.
    for host in ["localhost", &own(1)] {
        for (offset, transport) in [(1, "+tls"), (2, "+https"), (1, "+quic")] {
            let verify = format!("+tls-ca=bed/trust/ca.pem +tls-hostname={host} +tls-sni={host}");
            let port = bed.dns(1) + offset;
            let answer = run(&bed, &format!("kdig @127.0.0.1 -p {port} +time=10 {verify} {transport} +short {SHARED}"));
            assert_eq!(answer.ok().trim(), "127.0.0.1", "{host} {transport}");
        }
    }

    bed.key("alice");
    bed.run("title register alice.names.example --key alice.key").ok();
    bed.await_execution([0]);
    let options = "--accept-tos -m a@example.org -d alice.names.example --http --http.port 127.0.0.1:0";
    let lego = || run(&bed, &format!("lego --server {directory} {options} run"));
    assert!(lego().err.contains("could not determine solvers"));
    let account = format!(".lego/accounts/localhost_{}/a@example.org/keys/a@example.org.key", bed.http(0));
    bed.run(&format!("title allow-acme alice.names.example --key alice.key --account-key {account}")).ok();
    bed.await_execution([0]);
    lego().ok();
    let chain = ".lego/certificates/alice.names.example.crt";
    run(&bed, &format!("openssl verify -CAfile bed/trust/ca.pem -untrusted {chain} {chain}")).ok();
    expect_status(&bed, "All is well.");
}

#[test]
#[ignore = "long"]
fn certificates_are_reused_replaced_and_renewed() {
    let mut steps = Steps::new();
    let mut bed = Testbed::start_with_https(&[]);
    let first = serials(&bed, 0);
    for file in (0..4).map(stored).chain(["replica-0/localhost.pem".into()]) {
        let metadata = eventually("a stored key", || fs::metadata(bed.path(&file)).map_err(|error| error.to_string()));
        assert_eq!(metadata.permissions().mode() & 0o777, 0o600, "{file}");
    }

    steps.next("a restart reuses the certificates, except a damaged one");
    let (roots, localhost) = (bed.text("trust/ca.pem"), served(&bed, 0, "localhost", 0).unwrap());
    bed.stop();
    fs::write(bed.path(&stored(3)), "damaged").unwrap();
    bed.start_again();
    let second = serials(&bed, 0);
    assert_eq!(second[..3], first[..3]);
    assert_ne!(second[3], first[3]);
    assert_eq!((bed.text("trust/ca.pem"), served(&bed, 0, "localhost", 0).unwrap()), (roots, localhost));
    expect_metric(&bed, "torrens_certificates_issued", |count| count == 5);

    steps.next("a revoked certificate is replaced");
    bed.run(&format!("cert revoke {SHARED} {REGISTRY} --serial {}", first[0])).ok();
    let third = replaced(&bed, &first[0]);

    steps.next("the owner withdraws the shared name from one replica, and restores it");
    bed.run(&format!("network allow-https {SHARED} --replica 0 --remove {REGISTRY}")).ok();
    let fourth = replaced(&bed, &third);
    served(&bed, 0, SHARED, 0).unwrap_err();
    assert_eq!(served(&bed, 1, SHARED, 0).unwrap(), first[1]);
    expect_metric(&bed, "torrens_tls_renewal_failing", |failing| failing == 1);
    expect_status(&bed, &format!("has not run `torrens network allow-https {SHARED} --replica 0 --key FILE`"));
    bed.key("mallory");
    bed.run(&format!("network allow-https {SHARED} --key mallory.key")).refused("does not own");
    bed.run(&format!("network allow-https {SHARED} {REGISTRY}")).ok();
    replaced(&bed, &fourth);
    served(&bed, 0, SHARED, 0).unwrap();
    expect_metric(&bed, "torrens_tls_renewal_failing", |failing| failing == 0);

    steps.next("five days later all renew, and none gets a name that it merely lists");
    bed.stop();
    let config = "replica-1/replica.toml";
    let greedy = format!("tls_names = [\"{}\", \"www.names.example\", ", own(2));
    fs::write(bed.path(config), bed.text(config).replace("tls_names = [", &greedy)).unwrap();
    let _replicas = [0, 1, 2, 3].map(|replica| {
        let (mut command, home) = (torrens(), bed.path(&format!("replica-{replica}")));
        command.env("LD_PRELOAD", LIBFAKETIME).env("FAKETIME", "+5d").env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        Process::start(command.args(["replica", "--dir"]).arg(&home).stdout(Stdio::null()), &home.join("log"))
    });
    // The old certificates have expired by day 10.
    serials(&bed, 10);
    for host in [&own(2), "www.names.example"] {
        assert!(served(&bed, 1, host, 10).unwrap_err().contains("hostname mismatch"), "{host}");
    }
    let expiry = torrens::client::local_time().seconds() + 12 * 86_400;
    let series = r#"torrens_certificate_not_after_seconds{certificate="tls"}"#;
    expect_metric(&bed, series, |time| time.abs_diff(expiry) < 2 * 3600);
    steps.next("end");
}

#[test]
fn configured_files_take_precedence() {
    let bed = Testbed::start_with_https(&["--together", "--domain", "ca.names.example"]);
    eventually("a certificate", || served(&bed, 2, "replica-2.ca.names.example", 0));
    bed.kill_replica(2);
    let files = "-keyout bed/replica-2/own.key -out bed/replica-2/own.pem";
    run(&bed, &format!("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=localhost {files}")).ok();
    let (config, settings) = ("replica-2/replica.toml", "[dns]\ncertificate = \"own.pem\"\nkey = \"own.key\"\n");
    fs::write(bed.path(config), bed.text(config).replace("[dns]\n", settings)).unwrap();
    let _replica = bed.start_replica(2);
    eventually("the configured certificate", || {
        let run = curl(&bed, &format!("--cacert bed/replica-2/own.pem https://localhost:{}/readyz", bed.http(2)));
        if run.code == 0 { Ok(()) } else { Err(run.err) }
    });
    assert!(served(&bed, 2, "ca.names.example", 0).unwrap_err().contains("self-signed"));
}

/// The cluster starts at protocol version 14. Its plan keeps the record for member 0 and lacks those for members 1 and
/// 2, like a plan from release 5139d82. Member 3 is outside the zone.
#[test]
fn members_are_authorized_by_the_plan_or_by_one_command() {
    const MEMBERS: [&str; 4] = ["a.names.example", "b.names.example", "dns.c.names.example", "d.example.org"];
    let folder = tempfile::tempdir().unwrap();
    let Some(hosts) = Hosts::isolated(1, folder.path()) else { return };
    let home = hosts.folder(0);
    let command = |line: &str| {
        let line = line.replacen("torrens", env!("CARGO_BIN_EXE_torrens"), usize::from(line.starts_with("torrens ")));
        let mut command = hosts.command_with_names(0, &format!("192.0.2.1 {}\n", MEMBERS.join(" ")), "sh");
        command.args(["-c", &format!("exec {line}")]).env("XDG_STATE_HOME", &home).env("no_proxy", "*");
        command
    };
    let run = |line: &str| Run::of(&mut command(line));
    let start_all = |line: &str| {
        // `command` rewrites the hosts file, so no process starts before all commands exist.
        let commands = [0, 1, 2, 3].map(|id| (command(&format!("torrens {line} --dir m{id}")), id));
        commands.map(|(mut it, id)| Process::start(it.stdout(Stdio::null()), &home.join(format!("{id}.log"))))
    };
    for (id, host) in MEMBERS.iter().enumerate() {
        let ports = format!("--dns-port 53{id}0 --http-port 53{id}4 --peers-port 53{id}5");
        run(&format!("torrens operator new --name M{id} --address {host} {ports} --dir m{id}")).ok();
    }
    let zone = "$ORIGIN names.example.\n$TTL 60\n@ SOA a admin 1 3600 600 86400 60\n@ NS a\n\
                a A 192.0.2.1\nb A 192.0.2.1\ndns.c A 192.0.2.1\n";
    fs::write(home.join("zone"), zone).unwrap();
    let members = "--member m0 --member m1 --member m2 --member m3";
    let shown = run(&format!(
        "torrens network plan {members} --no-post-quantum --zone zone --ca-algorithm rsa --out plan.toml"
    ))
    .ok();
    let outside = "d.example.org is outside the CA's name constraints";
    assert!(shown.contains("M2: dns.c.names.example\n") && shown.contains(&format!("because {outside}")), "{shown}");
    let plan = fs::read_to_string(home.join("plan.toml")).unwrap();
    assert_eq!(plan.matches("_validation-persist").count(), 3);
    let is_kept = |line: &&str| !line.starts_with("_validation-persist.") || line.starts_with("_validation-persist.a.");
    let line = |line: &str| if line.starts_with("rules = ") { "rules = 14\n".to_owned() } else { format!("{line}\n") };
    fs::write(home.join("plan.toml"), plan.lines().filter(is_kept).map(line).collect::<String>()).unwrap();
    let join = "network join plan.toml --fixture-primes --allow-protocol-version 14";
    assert!(start_all(join).into_iter().all(|member| member.wait().success()));

    let _replicas = start_all("replica");
    let https = |id: usize| {
        let run =
            run(&format!("curl -sSf --max-time 30 --cacert m0/trust/ca.pem https://{}:53{id}4/livez", MEMBERS[id]));
        if run.code == 0 { Ok(()) } else { Err(run.err) }
    };
    eventually("the certificate that the plan authorized", || https(0));
    eventually("the reasons in `torrens check`", || {
        let checked = run("torrens check names.example --trust m0/cluster.toml");
        let has_reasons = checked.out.contains(outside) && checked.out.contains("allow-https b.names.example");
        if checked.code == 0 && has_reasons { Ok(()) } else { Err(format!("{checked:?}")) }
    });
    eventually("the reason in the log of member 3", || {
        let log = fs::read_to_string(home.join("3.log")).unwrap();
        if log.contains(outside) { Ok(()) } else { Err(log) }
    });
    https(1).unwrap_err();

    let allowed = run("torrens network allow-https --key plan.registry.key --cluster m0/cluster.toml --json");
    let report: Value = serde_json::from_str(&allowed.out).unwrap();
    assert_eq!((allowed.code, &report["replicas"][3]["error"]), (1, &Value::from(outside)), "{allowed:?}");
    for id in [1, 2] {
        eventually("the certificate that the command authorized", || https(id));
    }
    https(3).unwrap_err();
}
