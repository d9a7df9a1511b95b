//! What operators see of trouble: `torrens status` in words, and a stock Prometheus with the rules that come along.

use std::collections::BTreeSet;
use std::fs;
use std::net::TcpStream;
use std::process::{Command, Stdio};

use serde_json::Value;
use torrens::limits::MAX_DNS_CONNECTIONS_PER_CLIENT;

use crate::support::ports::Ports;
use crate::support::process::{Process, Run};
use crate::support::testbed::Testbed;
use crate::support::tls::openssl;
use crate::support::{LIBFAKETIME, eventually};

const RULES: &str = "deploy/prometheus/torrens.rules.yml";
const RULE_TESTS: &str = "deploy/prometheus/torrens.rules.test.yml";

/// What Prometheus answers.
fn ask(port: u16, path: &str) -> Result<Value, String> {
    let url = format!("http://127.0.0.1:{port}/api/v1/{path}");
    let out = Command::new("curl").args(["--silent", "--globoff", "--max-time", "5", &url]).output().unwrap();
    let answer: Value = serde_json::from_slice(&out.stdout).map_err(|error| format!("{url}: {error}"))?;
    if answer["status"] == "success" { Ok(answer["data"].clone()) } else { Err(answer.to_string()) }
}

/// Prometheus as a package installs it, with our rules and these replicas, a look each second.
fn prometheus(bed: &Testbed, port: u16) -> Process {
    let config = fs::read_to_string("deploy/prometheus/prometheus.yml").unwrap();
    let targets: Vec<String> = (0..4).map(|id| format!("\"127.0.0.1:{}\"", bed.http(id))).collect();
    let config = config.replace("\"torrens.example.org:5304\"", &targets.join(", ")).replace("15s", "1s");
    let config = config.replace("torrens.rules.yml", &fs::canonicalize(RULES).unwrap().display().to_string());
    fs::write(bed.file("prometheus.yml"), config).unwrap();
    let mut command = Command::new("prometheus");
    command.arg(format!("--config.file={}", bed.file("prometheus.yml")));
    command.arg(format!("--storage.tsdb.path={}", bed.file("tsdb")));
    command.arg(format!("--web.listen-address=127.0.0.1:{port}")).stdout(Stdio::null());
    Process::start(&mut command, &bed.folder.path().join("prometheus.log"))
}

#[test]
fn faults_are_reported_by_status_and_by_alerts() {
    let bed = Testbed::start(&[]);
    expect_status(&bed, "All is well.");
    let ports = Ports::take();
    let _prometheus = prometheus(&bed, ports.base);
    let value = |query: &str| -> Result<Vec<Value>, String> {
        Ok(ask(ports.base, &format!("query?query={query}"))?["result"].as_array().unwrap().clone())
    };
    eventually("all four are seen", || {
        let ready = value("torrens_ready==1")?;
        if ready.len() == 4 { Ok(()) } else { Err(format!("{ready:?}")) }
    });
    let alerts = || -> Result<Vec<String>, String> {
        let groups = ask(ports.base, "rules")?;
        let rules = groups["groups"][0]["rules"].as_array().ok_or("no rules yet")?.clone();
        if let Some(bad) = rules.iter().find(|rule| rule["health"] != "ok") {
            return Err(bad.to_string());
        }
        let active = rules.iter().filter(|rule| rule["state"] != "inactive");
        Ok(active.map(|rule| rule["name"].as_str().unwrap().to_owned()).collect())
    };
    assert_eq!(eventually("every rule can be evaluated", alerts), Vec::<String>::new());

    bed.kill_replica(2);
    eventually("the alerts go off", || {
        let active = alerts()?;
        let expected = ["TorrensReplicaDown", "TorrensLinkDown"];
        if expected.iter().all(|alert| active.iter().any(|it| it == alert)) {
            Ok(())
        } else {
            Err(format!("{active:?}"))
        }
    });
    let said = bed.run("status").ok();
    assert!(
        said.contains("- replica-2 (Library) does not answer at 127.0.0.1:") && said.contains("systemctl status"),
        "{said}"
    );
    assert!(!said.contains("All is well"), "{said}");
}

fn get(bed: &Testbed, replica: u16, path: &str) -> Result<String, String> {
    let url = format!("http://127.0.0.1:{}{path}", bed.http(replica));
    let run = Run::of(Command::new("curl").args(["--silent", "--fail", "--noproxy", "*", &url]));
    if run.code == 0 { Ok(run.out) } else { Err(format!("{url}: {run:?}")) }
}

/// Waits until a series of replica 0 has an acceptable value.
pub fn expect_metric(bed: &Testbed, series: &str, accept: impl Fn(u64) -> bool) {
    eventually(series, || {
        let text = get(bed, 0, "/metrics")?;
        let value = text.lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok());
        if value.is_some_and(&accept) { Ok(()) } else { Err(format!("{value:?}")) }
    });
}

/// Waits until the conclusion of `torrens status` contains `expected`.
pub fn expect_status(bed: &Testbed, expected: &str) {
    eventually(expected, || {
        let run = bed.run("status");
        let is_reported = run.code == 0 && run.out.rsplit("\n\n").next().unwrap().contains(expected);
        if is_reported { Ok(()) } else { Err(run.out + &run.err) }
    });
}

/// The identifiers that follow each occurrence of `marker`.
fn names_after<'a>(text: &'a str, marker: &str) -> BTreeSet<&'a str> {
    text.split(marker)
        .skip(1)
        .filter_map(|rest| rest.split(|c: char| !c.is_alphanumeric() && c != '_').next())
        .collect()
}

fn manual_dashboard_and_rules_match(metrics: &str) {
    let manual = fs::read_to_string("docs/reference/metrics.md").unwrap();
    let mut exported = BTreeSet::new();
    for (family, kind) in metrics.lines().filter_map(|line| line.strip_prefix("# TYPE torrens_")?.split_once(' ')) {
        let name = if kind == "counter" { format!("{family}_total") } else { family.to_owned() };
        assert!(manual.contains(&format!("| `torrens_{name}` | {kind} |")), "{name} is not documented as a {kind}");
        exported.insert(name);
    }
    for file in ["docs/reference/metrics.md", "docs/on-call/runbook.md", "deploy/prometheus/grafana.json", RULES] {
        for name in names_after(&fs::read_to_string(file).unwrap(), "torrens_") {
            assert!(exported.contains(name.trim_end_matches("_bucket")), "{file}: there is no metric {name}");
        }
    }
}

#[test]
fn every_alert_is_tested() {
    Run::of(Command::new("promtool").args(["test", "rules", RULE_TESTS])).ok();
    let rules = fs::read_to_string(RULES).unwrap();
    let tests = fs::read_to_string(RULE_TESTS).unwrap();
    assert_eq!(names_after(&tests, "{alertname=\"Torrens"), names_after(&rules, "alert: Torrens"));
}

/// Runs a command with the client's clock shifted by `offset`.
pub(crate) fn shifted(bed: &Testbed, offset: &str, arguments: &[&str]) -> Run {
    let mut command = Command::new(env!("CARGO_BIN_EXE_torrens"));
    command.env("LD_PRELOAD", LIBFAKETIME).env("FAKETIME", offset).args(arguments);
    command.env("FAKETIME_DONT_FAKE_MONOTONIC", "1").env("XDG_STATE_HOME", bed.folder.path());
    Run::of(command.current_dir(bed.folder.path()).arg("--cluster").arg(bed.path("cluster.toml")))
}

#[test]
fn expiry_rejections_and_stalls_are_reported() {
    // Without a heartbeat, only validity periods can make `check` fail.
    let policy = tempfile::NamedTempFile::new().unwrap();
    fs::write(&policy, "[default]\nheartbeat = \"off\"\n").unwrap();
    let bed = Testbed::start(&["--policy", policy.path().to_str().unwrap()]);
    let [key, csr, chain] = ["tls.key", "tls.csr", "chain.pem"].map(|name| bed.file(name));
    bed.kill_replica(0);
    let tls = format!("[dns]\ntls = \"127.0.0.1:{}\"\ncertificate = \"{chain}\"\nkey = \"{key}\"\n", bed.dns(0) + 6);
    let config = "replica-0/replica.toml";
    fs::write(bed.path(config), bed.text(config).replace("[dns]\n", &tls)).unwrap();
    let _replica = bed.start_replica(0);
    expect_status(&bed, "replica-0 (University) needs attention: the TLS certificate could not be loaded");
    expect_metric(&bed, "torrens_tls_certificate_loaded", |loaded| loaded == 0);

    bed.key("alice");
    bed.run("title register alice.names.example. --key alice.key").ok();
    openssl(&format!("genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out {key}")).ok();
    openssl(&format!("req -new -key {key} -subj / -out {csr}")).ok();
    bed.run(&format!("cert issue alice.names.example. --key alice.key --csr {csr} --out {chain}")).ok();
    bed.run("notarise tls.csr").ok();
    expect_status(&bed, "All is well.");
    manual_dashboard_and_rules_match(&get(&bed, 0, "/metrics").unwrap());
    let now = torrens::client::local_time().seconds();
    for (series, days) in [
        (r#"torrens_certificate_not_after_seconds{certificate="root"}"#, 7305),
        (r#"torrens_certificate_not_after_seconds{certificate="issuing"}"#, 3652),
        (r#"torrens_certificate_not_after_seconds{certificate="tsa"}"#, 3652),
        (r#"torrens_certificate_not_after_seconds{certificate="tls"}"#, 7),
        (r#"torrens_crl_next_update_seconds{issuer="issuing"}"#, 2),
        (r#"torrens_zone_signed_from_seconds{zone="names.example."}"#, 0),
    ] {
        expect_metric(&bed, series, |time| time.abs_diff(now + days * 86_400) < 2 * 3600);
    }

    let cases: [(&str, i32, &[&str]); 8] = [
        ("-365d", 5, &["signature of names.example. is not valid before", "s ahead of the local clock"]),
        ("+30h", 0, &["the CRL expires at"]),
        ("+3d", 5, &["the CRL expired at", "re-signing is overdue"]),
        ("+6d", 5, &["TLS certificate expires at"]),
        ("+8d", 5, &["signature of names.example. expired at", "TLS certificate expired at"]),
        ("+3400d", 5, &["issuing CA certificate expires at", "TSA certificate expires at"]),
        ("+11y", 5, &["issuing CA certificate expired at", "TSA certificate expired at"]),
        ("+21y", 5, &["root CA certificate expired at", "root CRL expired at"]),
    ];
    for (offset, code, expected) in cases {
        let status = shifted(&bed, offset, &["status"]).ok();
        let (_, problems) = status.split_once("Problems:").unwrap_or_default();
        assert!(expected.iter().all(|problem| problems.contains(problem)), "{offset}: {status}");
        let check = shifted(&bed, offset, &["check", "names.example."]);
        assert_eq!(check.code, code, "{offset}: {check:?}");
    }

    for (options, labels) in [
        ("example.org", r#"transport="udp",rcode="REFUSED""#),
        ("+tcp absent.names.example", r#"transport="tcp",rcode="NXDOMAIN""#),
        ("+edns=1 +noednsnegotiation names.example", r#"transport="udp",rcode="BADVERS""#),
    ] {
        let mut dig = Command::new("dig");
        Run::of(dig.args(["@127.0.0.1", "-p", &bed.dns(0).to_string()]).args(options.split(' '))).ok();
        expect_metric(&bed, &format!("torrens_dns_queries_total{{{labels}}}"), |count| count > 0);
    }

    let excess = 3;
    let connect = |_| TcpStream::connect(("127.0.0.1", bed.dns(0))).unwrap();
    let connections: Vec<_> = (0..MAX_DNS_CONNECTIONS_PER_CLIENT as u64 + excess).map(connect).collect();
    expect_metric(&bed, r#"torrens_rejections_total{limit="dns_connections"}"#, |count| count == excess);
    drop(connections);
    expect_metric(&bed, r#"torrens_http_request_duration_seconds_count{service="crl"}"#, |count| count > 0);

    let stalled = "torrens_ordering_stalled_seconds";
    expect_metric(&bed, stalled, |seconds| seconds == 0);
    bed.kill_replica(2);
    bed.kill_replica(3);
    let set = bed.run_with("title set alice.names.example. --key alice.key --timeout 4", &["@ 300 A 192.0.2.1"]);
    assert_eq!(set.code, 3, "{set:?}");
    expect_metric(&bed, stalled, |seconds| seconds >= 3);
    let _restarted = [2, 3].map(|id| bed.start_replica(id));
    expect_metric(&bed, stalled, |seconds| seconds == 0);
    expect_metric(&bed, "torrens_operation_duration_seconds_count", |count| count > 0);
}
