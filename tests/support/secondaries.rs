//! NSD, Knot, BIND and PowerDNS as secondaries, configured with no more than zones, a primary and places for their
//! files.

use std::fs;
use std::path::Path;
use std::process::Command;

use super::dns::try_dig;
use super::process::{Process, Run};
use super::{eventually, tail};

/// A server that transfers zones from a primary on this machine.
pub struct Stock {
    name: &'static str,
    port: u16,
    log: std::path::PathBuf,
    _process: Process,
}

impl Stock {
    /// All four, on the ports after `port`, each with a folder of its own in `folder`.
    pub fn start_all(folder: &Path, zones: &[String], primary: u16, port: u16) -> Vec<Self> {
        let servers: [(&'static str, Configure); 4] =
            [("NSD", nsd), ("Knot", knot), ("BIND", bind), ("PowerDNS", powerdns)];
        let start = |(at, (name, configure)): (u16, (&'static str, Configure))| {
            let work = folder.join(name);
            fs::create_dir(&work).unwrap();
            let port = port + at;
            let (config, mut command) = configure(work.to_str().unwrap(), zones, primary, port);
            // PowerDNS insists on this name, the others take any.
            fs::write(work.join("pdns.conf"), config).unwrap();
            let log = work.join("log");
            command.stdout(fs::File::create(work.join("out")).unwrap());
            Self { name, port, _process: Process::start(&mut command, &log), log }
        };
        (0..).zip(servers).map(start).collect()
    }

    /// Without a database for the zone's metadata, PowerDNS serves no signatures.
    pub fn powerdns_with_dnssec(folder: &Path, zone: &str, primary: u16, port: u16) -> Self {
        let work = folder.to_str().unwrap();
        let (config, mut command) = powerdns(work, &[zone.into()], primary, port);
        // An unpacked pdnsutil cannot load a backend, and needs none.
        fs::write(folder.join("pdns.conf"), "").unwrap();
        Run::of(Command::new("pdnsutil").args([
            &format!("--config-dir={work}"),
            "create-bind-db",
            &format!("{work}/db"),
        ]))
        .ok();
        fs::write(folder.join("pdns.conf"), format!("{config}bind-dnssec-db={work}/db\nzone-metadata-cache-ttl=0\n"))
            .unwrap();
        let log = folder.join("log");
        command.stdout(fs::File::create(folder.join("out")).unwrap());
        Self { name: "PowerDNS", port, _process: Process::start(&mut command, &log), log }
    }

    /// Waits until it serves the zone.
    #[track_caller]
    pub fn has(&self, zone: &str) {
        eventually(&format!("{} takes {zone}", self.name), || {
            let soa = try_dig(self.port, &format!("+norecurse {zone} SOA"))?.data("SOA");
            (!soa.is_empty()).then_some(()).ok_or_else(|| tail(&self.log) + &tail(&self.log.with_file_name("out")))
        });
    }
}

/// Makes the configuration and the command: folder, zones, ports of the primary and its own.
type Configure = fn(&str, &[String], u16, u16) -> (String, Command);

fn each(zones: &[String], line: impl Fn(&str) -> String) -> String {
    zones.iter().map(|zone| line(zone)).collect()
}

fn nsd(work: &str, zones: &[String], primary: u16, port: u16) -> (String, Command) {
    let config = format!(
        "server:\n ip-address: 127.0.0.1@{port}\n username: \"\"\n database: \"\"\n zonesdir: \"{work}\"\n pidfile: \
         \"{work}/pid\"\n xfrdfile: \"{work}/xfrd\"\n xfrdir: \"{work}\"\n zonelistfile: \"{work}/zones\"\nremote-control:\n \
         control-enable: no\n"
    );
    let zones = each(zones, |zone| format!("zone:\n name: \"{zone}\"\n request-xfr: AXFR 127.0.0.1@{primary} NOKEY\n"));
    let mut command = Command::new("nsd");
    command.args(["-d", "-c", &format!("{work}/pdns.conf")]);
    (config + &zones, command)
}

fn knot(work: &str, zones: &[String], primary: u16, port: u16) -> (String, Command) {
    let config = format!(
        "server:\n  rundir: \"{work}\"\n  listen: 127.0.0.1@{port}\nlog:\n  - target: stderr\n    any: info\ndatabase:\n  \
         storage: \"{work}\"\nremote:\n  - id: primary\n    address: 127.0.0.1@{primary}\ntemplate:\n  - id: default\n    \
         storage: \"{work}\"\n    master: primary\nzone:\n"
    );
    let mut command = Command::new("knotd");
    command.args(["-c", &format!("{work}/pdns.conf")]);
    (config + &each(zones, |zone| format!("  - domain: \"{zone}\"\n")), command)
}

fn bind(work: &str, zones: &[String], primary: u16, port: u16) -> (String, Command) {
    let config = format!(
        "options {{ directory \"{work}\"; listen-on port {port} {{ 127.0.0.1; }}; listen-on-v6 {{ none; }}; pid-file \
         \"{work}/pid\"; session-keyfile \"{work}/session\"; recursion no; dnssec-validation no; \
         notify no; }};\ncontrols {{ }};\n"
    );
    let zones = each(zones, |zone| {
        format!("zone \"{zone}\" {{ type secondary; primaries port {primary} {{ 127.0.0.1; }}; }};\n")
    });
    let mut command = Command::new("named");
    command.args(["-g", "-c", &format!("{work}/pdns.conf")]);
    (config + &zones, command)
}

fn powerdns(work: &str, zones: &[String], primary: u16, port: u16) -> (String, Command) {
    let list = each(zones, |zone| {
        format!("zone \"{zone}\" {{ type slave; file \"{work}/{zone}zone\"; masters {{ 127.0.0.1:{primary}; }}; }};\n")
    });
    fs::write(format!("{work}/zones"), list).unwrap();
    let config = format!(
        "launch=bind\nbind-config={work}/zones\nlocal-address=127.0.0.1\nlocal-port={port}\nsecondary=yes\nsocket-dir={work}\n\
         xfr-cycle-interval=2\nsecurity-poll-suffix=\n"
    );
    let mut command = Command::new("pdns_server");
    command.args([&format!("--config-dir={work}"), "--daemon=no", "--guardian=no"]);
    (config, command)
}
