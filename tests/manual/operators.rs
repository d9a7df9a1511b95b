//! Four operators on separate hosts follow the deployment guides, with the Debian package and its units.
//!
//! Commands run as the manual prints them. Only names, addresses and fingerprints are filled in, absolute paths are
//! placed under each host's folder, and [`Network::systemctl`] stands in for systemd.

use std::fs;
use std::ops::Range;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Instant;

use tempfile::TempDir;

use torrens::directory::rules::NEWEST;

use crate::support::eventually;
use crate::support::hosts::Hosts;
use crate::support::manual::Page;
use crate::support::process::{Process, Run, signal};

const NAMES: [&str; 4] = ["St Mary's Hospital", "University", "Archive", "Exchange point"];
const APPROVALS: [&str; 4] = ["st-marys.approval", "university.approval", "archive.approval", "exchange.approval"];
const CARDS: [&str; 4] = ["st-marys.card", "university.card", "archive.card", "exchange.card"];
/// Where owners and resolvers are.
const CLIENT: usize = 4;

/// Stops a thread when dropped, even after a failed assertion.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

fn last_release() -> Option<String> {
    std::env::var("TORRENS_LAST_RELEASE").ok()
}

fn guide(page: &str) -> Page {
    Page::read(format!("docs/{page}.md"))
}

/// Before its upgrade a replica acts as a release that supports no later protocol version. The round-trip time between
/// replicas is 20 ms.
const LAST_RELEASE: &str = "--known-rules 13 --link-delay 10";
const THIS_RELEASE: &str = "--link-delay 10";

/// Without network namespaces, all tests would use the same loopback addresses.
fn exclusive() -> std::fs::File {
    let file = std::fs::File::create(concat!(env!("CARGO_TARGET_TMPDIR"), "/operators.lock")).unwrap();
    file.lock().unwrap();
    file
}

struct Network {
    hosts: Hosts,
    /// By host, what its replica is started with.
    options: [String; 4],
    replicas: Vec<Option<Process>>,
    folder: TempDir,
}

impl Network {
    /// Five hosts with the package of `binary`, whose replicas will start with `options`.
    fn installed(binary: &str, options: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let hosts = Hosts::new(5, folder.path());
        let (options, replicas) = ([options; 4].map(str::to_owned), (0..4).map(|_| None).collect());
        let network = Self { hosts, options, replicas, folder };
        network.install(binary, 0..5);
        (0..4).for_each(|host| fs::create_dir_all(network.file(host, "media/usb")).unwrap());
        network
    }

    fn install(&self, binary: &str, mut hosts: Range<usize>) {
        let package = self.folder.path().join("torrens.deb");
        let mut make = Command::new("deploy/package.sh");
        Run::of(make.arg(binary).arg(&package).env("DPKG_DEB_COMPRESSOR_TYPE", "none")).ok();
        let extract =
            |host| Run::of(Command::new("dpkg-deb").arg("--extract").arg(&package).arg(self.hosts.folder(host)));
        hosts.all(|host| extract(host).code == 0).then_some(()).expect("a package that can be unpacked");
    }

    /// Runs a line of the guide on a host, whose root directory is its folder.
    fn run(&self, host: usize, line: &str) -> Run {
        Run::of(self.shell(host).args(["-c", &self.here(host, line)]))
    }

    fn shell(&self, host: usize) -> Command {
        let root = self.hosts.folder(host);
        let mut shell = self.hosts.command(host, "sh");
        let path = format!("{}:{}", root.join("usr/bin").display(), std::env::var("PATH").unwrap());
        shell.env("PATH", path).env("HOME", &root).env_remove("XDG_CONFIG_HOME").env_remove("XDG_STATE_HOME");
        shell.env_remove("TORRENS_CLUSTER");
        shell
    }

    fn here(&self, host: usize, line: &str) -> String {
        let root = self.hosts.folder(host).display().to_string();
        ["/var/lib/torrens", "/etc/torrens", "/usr/bin/torrens", "/var/backups", "/media/usb"]
            .iter()
            .fold(line.to_owned(), |line, path| line.replace(path, &format!("{root}{path}")))
    }

    fn file(&self, host: usize, name: &str) -> PathBuf {
        self.hosts.folder(host).join(name)
    }

    fn log(&self, host: usize) -> PathBuf {
        self.folder.path().join(format!("replica-{host}.log"))
    }

    /// Runs commands of the manual in order, and waits for the replica after each `systemctl start` or `restart`.
    fn follow(&mut self, host: usize, commands: &[String]) {
        for command in commands {
            let words = shlex::split(command).unwrap();
            match words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
                ["systemctl", ref arguments @ ..] => self.systemctl(host, arguments),
                // The namespace has a single user, so only check that the files exist.
                ["chown", "-R", "torrens:", ref files @ ..] | ["chown", "torrens:", ref files @ ..] => {
                    self.run(host, &format!("ls {}", files.join(" "))).ok();
                }
                _ => _ = self.run(host, command).ok(),
            }
        }
    }

    fn systemctl(&mut self, host: usize, arguments: &[&str]) {
        match *arguments {
            ["status", "torrens-replica"] => assert!(self.replicas[host].as_mut().unwrap().ended().is_none()),
            ["enable", "--now", "torrens-replica"] => self.start(host),
            ["stop", "torrens-replica"] => assert!(self.replicas[host].take().unwrap().stop().success()),
            ["start", "torrens-replica"] => {
                self.start(host);
                eventually("the started replica", || self.is_ready(host));
            }
            ["restart", unit] => ["stop", "start"].into_iter().for_each(|verb| self.systemctl(host, &[verb, unit])),
            // An enabled timer is run once.
            ["start", unit] | ["enable", "--now", unit] => {
                let (template, instance) = unit.trim_end_matches(".timer").split_once('@').unwrap();
                let line = self.setting(host, &format!("{template}@.service"), "ExecStart");
                self.run(host, &line.replace("%i", instance)).ok();
            }
            _ => panic!("unsupported: systemctl {arguments:?}"),
        }
    }

    /// A value from a unit file of the installed package.
    fn setting(&self, host: usize, unit: &str, key: &str) -> String {
        let unit = fs::read_to_string(self.file(host, "usr/lib/systemd/system").join(unit)).unwrap();
        unit.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('=')).unwrap().to_owned()
    }

    /// Starts the replica with its unit's command line and credential.
    fn start(&mut self, host: usize) {
        let setting = |key| self.setting(host, "torrens-replica.service", key);
        let (line, credential, credentials) = (setting("ExecStart"), setting("LoadCredential"), self.file(host, "run"));
        let (name, source) = credential.split_once(':').unwrap();
        fs::create_dir_all(&credentials).unwrap();
        fs::copy(self.here(host, source), credentials.join(name)).unwrap();
        let mut shell = self.shell(host);
        shell.args(["-c", &format!("exec {}", self.here(host, &line))]).stdout(Stdio::null());
        shell.env("TORRENS_OPTIONS", &self.options[host]).env("CREDENTIALS_DIRECTORY", credentials);
        self.replicas[host] = Some(Process::start(&mut shell, &self.log(host)));
    }

    fn is_ready(&self, host: usize) -> Result<(), String> {
        let url = format!("http://{}:5304/readyz", self.hosts.address(host));
        let run = Run::of(self.hosts.command(host, "curl").args(["--silent", "--fail-with-body", &url]));
        if run.code == 0 { Ok(()) } else { Err(run.out) }
    }

    /// Whether a resolver gives its clients the name's address, validated; else what it says.
    fn resolves(&self, name: &str) -> Result<(), String> {
        let mut dig = self.hosts.command(CLIENT, "dig");
        dig.args([&*format!("@{}", self.hosts.address(CLIENT)), "+time=10", "+tries=1", "+dnssec", name, "A"]);
        let run = Run::of(&mut dig);
        let is_authentic = run.out.lines().any(|line| line.starts_with(";; flags:") && line.contains(" ad"));
        if run.out.contains("status: NOERROR") && is_authentic { Ok(()) } else { Err(run.out) }
    }

    fn resolver(&self) -> Process {
        let stubs: String = (0..4).map(|host| format!("  stub-addr: {}\n", self.hosts.address(host))).collect();
        let anchor = self.file(0, "var/lib/torrens/trust/names.example.key");
        let config = format!(
            "server:\n  interface: {}\n  access-control: 0.0.0.0/0 allow\n  do-not-query-localhost: no\n  \
             directory: \"\"\n  chroot: \"\"\n  username: \"\"\n  pidfile: \"\"\n  use-syslog: no\n  do-daemonize: no\n  cache-max-ttl: 0\n  trust-anchor-file: \"{}\"\nremote-control:\n  control-enable: no\n\
             stub-zone:\n  name: names.example.\n  stub-prime: no\n{stubs}",
            self.hosts.address(CLIENT),
            anchor.display()
        );
        let file = self.file(CLIENT, "unbound.conf");
        fs::write(&file, config).unwrap();
        let mut unbound = self.hosts.command(CLIENT, "unbound");
        Process::start(
            unbound.arg("-d").arg("-c").arg(file).stdout(Stdio::null()),
            &self.folder.path().join("unbound.log"),
        )
    }
}

/// Founds a cluster with a plan file, as every release can, from `operator new` to a client that trusts the running cluster.
fn deploy(network: &mut Network, edit_plan: impl Fn(String) -> String) {
    let (deployment, older) = (guide("operators/deployment"), guide("older-releases"));
    let guide = older.section("Found with a plan file");
    let can_lock = network.run(0, "torrens operator new --help").ok().contains("--lock");
    // These clusters use approval files or an earlier protocol version.
    let has_choice = network.run(0, "torrens operator new --help").ok().contains("--no-post-quantum");
    let curves = if has_choice { " --no-post-quantum" } else { "" };
    // There is no terminal to type the passphrase at, and earlier releases lack these options.
    let founding = |prefix: &str| match guide.command(prefix) {
        line if can_lock => format!("echo several unrelated words | {line} --passphrase-file /dev/stdin"),
        line => line.replace(" --lock", "").replace(" --root-share /media/usb/root-share.key", ""),
    };
    for host in 0..4 {
        let new = founding("torrens operator new").replace("St Mary's Hospital", NAMES[host]);
        let new = new.replace(" --no-post-quantum", "").replace("operator new", &format!("operator new{curves}"));
        network.run(host, &new.replace("torrens.example.org", &network.hosts.address(host))).ok();
        fs::copy(network.file(host, "var/lib/torrens/card"), network.file(0, CARDS[host])).unwrap();
    }
    fs::copy("zones/names.example.zone", network.file(0, "names.example.zone")).unwrap();
    network.follow(0, &[guide.command("torrens network plan")]);
    let plan = edit_plan(fs::read_to_string(network.file(0, "plan.toml")).unwrap());
    for host in 0..4 {
        fs::write(network.file(host, "plan.toml"), &plan).unwrap();
        let shown = network.run(host, &guide.command("torrens network show")).ok();
        assert!(NAMES.iter().all(|name| shown.contains(name)), "{shown}");
    }
    let mut join = founding("torrens network join") + " --fixture-primes --json";
    // Earlier releases accept any version without this option.
    if network.run(0, "torrens network join --help").ok().contains("--allow-protocol-version") {
        let version = plan.lines().find_map(|line| line.strip_prefix("rules = ")).unwrap();
        join += &format!(" --allow-protocol-version {version}");
    }
    let joined = std::thread::scope(|scope| {
        let (network, join) = (&*network, &join);
        let joining: Vec<_> = (0..4).map(|host| scope.spawn(move || network.run(host, join).ok())).collect();
        joining.into_iter().map(|member| member.join().unwrap()).collect::<Vec<_>>()
    });
    let last_joined = Instant::now();
    (0..4).for_each(|host| network.follow(host, &older.section("Start the service manually").commands()));
    (0..4).for_each(|host| eventually("a replica takes part", || network.is_ready(host)));
    eprintln!("from the end of `join` to ready: {:?}", last_joined.elapsed());

    let joined: serde_json::Value = serde_json::from_str(&joined[0]).unwrap();
    let trust = deployment.command("torrens trust add").replace("torrens.example.org", &network.hosts.address(2));
    let trust = trust.replace(trust.split('"').nth(1).unwrap(), joined["fingerprint"].as_str().unwrap());
    network.run(CLIENT, &trust).ok();
    network.run(CLIENT, &deployment.command("torrens status")).ok();
}

/// Has three operators run `command`, and sends their approvals to the client host.
fn approve(network: &Network, command: &str) {
    for (host, approval) in APPROVALS.into_iter().enumerate().take(3) {
        network.run(host, &command.replace(APPROVALS[0], approval)).ok();
        fs::copy(network.file(host, approval), network.file(CLIENT, approval)).unwrap();
    }
}

#[test]
fn operators_follow_the_guides_for_policy_encrypted_dns_and_backups() {
    let _addresses = exclusive();
    let mut network = Network::installed(env!("CARGO_BIN_EXE_torrens"), "");
    deploy(&mut network, |plan| plan);

    let policy = guide("older-releases").section("Change a policy with files");
    network.run(CLIENT, &policy.command("torrens network propose names.example. 'price")).ok();
    (0..3).for_each(|host| _ = fs::copy(network.file(CLIENT, "draft"), network.file(host, "draft")).unwrap());
    approve(&network, &policy.command("torrens operator approve"));
    let changed = network.run(CLIENT, &policy.command("torrens network change")).ok();
    policy.assert_output("torrens network change", &changed);
    fs::copy(network.file(0, "plan.registry.key"), network.file(CLIENT, "plan.registry.key")).unwrap();
    network.run(CLIENT, &guide("operators/zone-policy").command("torrens registry invite")).ok();
    let codes = fs::read_to_string(network.file(CLIENT, "codes")).unwrap();
    let code = codes.split_whitespace().find(|word| word.starts_with("torrens-invitation:")).unwrap();

    // The invitation saves the proof of work.
    let (older, address) = (guide("older-releases"), network.hosts.address(0));
    let fill_in = |line: &str| match line.replace("192.0.2.1", &address) {
        line if line.starts_with("torrens title register") => format!("{line} --invitation {code}"),
        line => line,
    };
    let commands = |section| older.section(section).commands().iter().map(|it| fill_in(it)).collect::<Vec<_>>();
    network.follow(0, &commands("Get a certificate"));
    let section = older.section("Enable the listeners");
    let (_, listeners) = section.blocks().find(|(language, _)| *language == "toml").unwrap();
    let config = network.file(0, "var/lib/torrens/replica.toml");
    fs::write(&config, fs::read_to_string(&config).unwrap().replacen("[dns]\n", &fill_in(listeners), 1)).unwrap();
    network.follow(0, &commands("Enable the listeners"));

    // The restored replica must still find its certificate, and so must the renewal unit.
    let (backup, recovery) = (guide("operators/backup"), guide("on-call/recovery"));
    // The default paths are outside the host's folder. `tests/hosts` covers them.
    let (make, dir) = (backup.section("Make a backup"), " --dir /var/lib/torrens");
    network.follow(0, &[make.command("torrens backup --out") + dir, make.command("torrens backup --verify")]);
    network.follow(0, &recovery.section("Restore a backup").commands());
    network.follow(
        0,
        &[older.command("systemctl start"), fill_in(&older.command("dig @192.0.2.1 dns0.names.example +tls"))],
    );

    network.systemctl(1, &["stop", "torrens-replica"]);
    fs::remove_dir_all(network.file(1, "var/lib/torrens/data")).unwrap();
    let recover = recovery.section("Recover a member").command("torrens operator recover");
    let recovered = network.run(1, &format!("{recover}{dir} --keys /etc/torrens --yes --json")).ok();
    assert!(recovered.contains("\"lost-disk\""), "{recovered}");
    network.systemctl(1, &["start", "torrens-replica"]);
    network.follow(1, &guide("on-call/successor").section("Start from zone files").commands());
    let exported = fs::read_to_string(network.file(1, "zones/names.example.zone")).unwrap();
    assert!(exported.contains("dns0.names.example"), "{exported}");
}

#[test]
fn four_operators_found_a_cluster_by_the_guide_and_clients_notice_no_faults() {
    let _addresses = exclusive();
    let mut network = match last_release() {
        Some(binary) => Network::installed(&binary, ""),
        None => Network::installed(env!("CARGO_BIN_EXE_torrens"), LAST_RELEASE),
    };
    // An earlier protocol version leaves something to upgrade to. Registration is free and has no delays.
    deploy(&mut network, |plan| {
        assert!(plan.contains("price = \"on\""), "{plan}");
        let plan = plan.replace("price = \"on\"", "price = \"off\"");
        let plan = plan.replace("decision-delay = \"5d\"", "decision-delay = \"0s\"");
        let plan = plan.replace("authority-dealer = 254", "authority-dealer = 0");
        plan.replacen(&format!("rules = {NEWEST}"), "rules = 13", 1)
    });
    for line in [
        "torrens key generate --out alice.key",
        "torrens title register alice.names.example --key alice.key",
        "torrens title set alice.names.example --key alice.key '@ A 192.0.2.7'",
        "openssl req -new -newkey rsa:2048 -nodes -subj / -keyout tls.key -out tls.csr",
        "torrens cert issue alice.names.example --key alice.key --csr tls.csr --out chain.pem",
        "openssl verify -verify_hostname alice.names.example -CAfile .config/torrens/trust/ca.pem -untrusted chain.pem chain.pem",
    ] {
        network.run(CLIENT, line).ok();
    }
    let order = format!(
        "lego --server http://{}:5304/acme/directory --accept-tos --email a@example.org --domains alice.names.example --http run",
        network.hosts.address(0)
    );
    // What a history says of this is new with the last rules.
    let set_again = "torrens title set alice.names.example --key alice.key '@ A 192.0.2.7'";
    let history = "torrens title history alice.names.example";
    network.run(CLIENT, set_again).ok();
    assert!(!network.run(CLIENT, history).ok().contains("records set, unchanged"));
    let _resolver = network.resolver();
    eventually("a resolver", || network.resolves("alice.names.example"));

    let (stop, answers, failures) = (AtomicBool::new(false), AtomicUsize::new(0), Mutex::new(Vec::new()));
    let network = std::sync::RwLock::new(network);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !stop.load(Ordering::Relaxed) {
                // As the resolver of any C library: it asks twice (resolv.conf(5), `attempts`).
                let ask = || network.read().unwrap().resolves("alice.names.example");
                match ask().or_else(|first| ask().map_err(|second| first + &second)) {
                    Ok(()) => _ = answers.fetch_add(1, Ordering::Relaxed),
                    Err(said) => failures.lock().unwrap().push(said),
                }
            }
        });
        let _at_the_end = Stop(&stop);
        let mut changes = 0;
        let mut owner_changes_a_record = || {
            changes += 1;
            let set = format!("torrens title set alice.names.example --key alice.key 'n{changes} A 192.0.2.{changes}'");
            network.read().unwrap().run(CLIENT, &set).ok();
        };
        let is_ready = |host| eventually("it takes part again", || network.read().unwrap().is_ready(host));

        // Power cut at one machine.
        signal(network.read().unwrap().replicas[1].as_ref().unwrap().id(), "KILL");
        owner_changes_a_record();
        network.write().unwrap().start(1);
        is_ready(1);
        // The cable of another.
        network.read().unwrap().hosts.cable(2, "down");
        owner_changes_a_record();
        network.read().unwrap().hosts.cable(2, "up");
        owner_changes_a_record();
        eventually("nothing is wrong any more", || {
            let status = network.read().unwrap().run(CLIENT, "torrens status");
            if status.code == 0 && status.out.contains("All is well") { Ok(()) } else { Err(status.out + &status.err) }
        });
        // An upgrade, one after the other. The exchange point forgets it.
        let upgraded = if last_release().is_some() { 0..4 } else { 0..3 };
        if last_release().is_some() {
            network.read().unwrap().install(env!("CARGO_BIN_EXE_torrens"), 0..5);
        }
        for host in upgraded.clone() {
            let replica = network.write().unwrap().replicas[host].take().unwrap();
            assert!(replica.stop().success());
            network.write().unwrap().options[host] = THIS_RELEASE.into();
            network.write().unwrap().start(host);
            is_ready(host);
            owner_changes_a_record();
        }
        let run = |host: usize, line: &str| network.read().unwrap().run(host, line);
        let activation = guide("older-releases").section("Activate a version with files");
        approve(&network.read().unwrap(), &activation.command("torrens operator approve"));
        let upgrade = activation.command("torrens network upgrade");
        if upgraded.contains(&3) {
            run(CLIENT, &upgrade).ok();
        } else {
            run(CLIENT, &upgrade).wrong("replica-3. Upgrade them first");
            run(CLIENT, &(upgrade + " --leave-behind 3")).ok();
            let left_behind = network.write().unwrap().replicas[3].take().unwrap();
            assert!(!left_behind.wait().success());
            let log = fs::read_to_string(network.read().unwrap().log(3)).unwrap();
            assert!(log.contains("Install a newer release and restart: no data is lost"), "{log}");
            owner_changes_a_record();
            network.write().unwrap().options[3] = THIS_RELEASE.into();
            network.write().unwrap().start(3);
            is_ready(3);
        }
        owner_changes_a_record();
        eventually("nothing is wrong, by the new rules", || {
            let Run { code, out: said, err } = run(CLIENT, "torrens status --json");
            if code == 0 && said.contains(&format!("\"rules\": {NEWEST}")) && said.contains("\"troubles\": []") {
                Ok(())
            } else {
                Err(said + &err)
            }
        });
        run(CLIENT, set_again).ok();
        assert!(run(CLIENT, history).ok().contains("records set, unchanged"));
        let pending = run(CLIENT, &order);
        assert!(pending.err.contains("Could not find solver for: dns-01"), "{pending:?}");
    });
    let (answers, failures) = (answers.into_inner(), failures.into_inner().unwrap());
    assert!(answers > 20 && failures.is_empty(), "{answers} answers, and {failures:?}");
}

#[test]
fn the_startup_check_is_not_skipped_after_the_activation_of_decisions() {
    const MARKER: &str = "var/lib/torrens/recovers-by-decision";
    let _addresses = exclusive();
    let mut network = Network::installed(env!("CARGO_BIN_EXE_torrens"), "");
    deploy(&mut network, |plan| plan.replacen(&format!("rules = {NEWEST}"), "rules = 17", 1));
    for host in 1..4 {
        network.run(host, "torrens backup --dir /var/lib/torrens --out before").ok();
    }
    let activation = guide("older-releases").section("Activate a version with files");
    approve(&network, &activation.command("torrens operator approve"));
    network.run(CLIENT, &activation.command("torrens network upgrade")).ok();
    for host in 0..4 {
        eventually("the marker", || fs::read(network.file(host, MARKER)).map_err(|error| error.to_string()));
    }
    network.run(0, "torrens backup --dir /var/lib/torrens --out after && ls after/recovers-by-decision").ok();
    (0..4).for_each(|host| network.systemctl(host, &["stop", "torrens-replica"]));

    let restore = "rm -r /var/lib/torrens/data && cp -a before/data /var/lib/torrens/";
    let forget = format!("rm /{MARKER}");
    for (preparation, option, resumes) in [("true", "--lost-disk", false), (restore, "", false), (&forget, "", true)] {
        for host in 1..4 {
            network.run(host, preparation).ok();
            fs::remove_file(network.log(host)).unwrap();
            network.options[host] = format!("--skip-startup-check {option}");
            network.start(host);
        }
        for host in 1..4 {
            eventually("the effect of the option", || {
                let log = fs::read_to_string(network.log(host)).unwrap();
                let is_ignored = log.contains("ignoring --skip-startup-check") && log.contains("Waiting for");
                if (network.is_ready(host).is_ok(), is_ignored) == (resumes, !resumes) { Ok(()) } else { Err(log) }
            });
        }
        (1..4).for_each(|host| network.systemctl(host, &["stop", "torrens-replica"]));
    }
}
