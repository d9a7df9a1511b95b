//! `torrens testbed`: a whole network on this machine, one process for each replica.

mod current;

use std::fs;
use std::io::Write;
use std::net::{SocketAddr, TcpListener, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use anyhow::{Context, anyhow, bail};
use indicatif::{ProgressBar, ProgressStyle};
use tokio::signal::unix::{SignalKind, signal};

use self::current::Current;
use crate::cli::support::ca_algorithm::{self, CaAlgorithm};
use crate::cli::support::post_quantum::PostQuantumArgs;
use crate::limits::{JOB_LOG_INTERVAL, TESTBED_POLL};
use torrens_ceremony::hosts::parse_host;
use torrens_client::Cluster;
use torrens_client::probe::Probe;
use torrens_client::report::jobs::Job;
use torrens_client::shell::shell_word;
use torrens_core::committee::{Committee, ReplicaId};
use torrens_registry::ca::Authority;
use torrens_registry::directory::primary::ZoneSource;
use torrens_registry::directory::quota::Quota;
use torrens_registry::directory::rules;
use torrens_registry::signing::policy::Policy;
use torrens_replica::recovery::stored_progress;
use torrens_server::config;
use torrens_server::config::replica::Listen;
use torrens_server::config::zone::Source;
use torrens_server::internal::{Choices, found_locally, trusted_file};
use torrens_server::node::ceremony::{Deal, Primes, cluster_file, ports, zone_file_stem};
use torrens_server::node::clock::{self, ConfirmedDate};
use torrens_server::node::migration;
use torrens_server::node::tls::localhost;
use torrens_server::node::tls::testbed::Https;
use torrens_store::rocks::{is_in_use, open_rows};
use torrens_zone::internal::check_portable_zone;
use torrens_zone::master::{Checked, ZoneFile, parse_zone};
use torrens_zone::name::Name;
use torrens_zone::prefix::Prefix;

/// The glibc allocator settings of `deploy/torrens-replica.service`. One arena lets the core thread reuse memory that the
/// loading thread freed. Large per-thread caches keep most allocations off that arena's lock.
const ALLOCATOR: (&str, &str) = (
    "GLIBC_TUNABLES",
    "glibc.malloc.arena_max=1:glibc.malloc.mmap_threshold=262144:glibc.malloc.trim_threshold=4194304:\
     glibc.malloc.tcache_count=256",
);

/// Create a test cluster and run all its replicas on this machine until Ctrl-C. Run it again to resume.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  torrens testbed --dir demo
  torrens testbed --dir demo-7 --replicas 7 --zone zones/names.example.zone --zone zones/types.example.zone
  torrens testbed --dir demo-9 --structure config/classes-9.toml
  torrens testbed --dir demo-fresh --policy config/policy.toml

Replica i listens on 127.0.0.1: DNS on port P + 20·i, DoT and DoQ 1 port higher, DoH 2 higher, the API (HTTP and HTTPS) 4
higher, and peers 5 higher. Pass DIR/cluster-pq.toml to other commands with --cluster. DIR/trust has the files for clients: a
trust anchor for each zone, unbound.conf for a validating resolver, and ca.pem. That file has the
cluster's root certificate and a second root that covers only localhost, 127.0.0.1 and ::1.")]
pub struct TestbedArgs {
    /// Directory for keys and databases; created if missing
    #[arg(long, value_name = "DIR")]
    dir: PathBuf,
    /// Number of replicas; a cluster of 3f + 1 tolerates f faults [default: 4]
    #[arg(long, value_name = "N")]
    replicas: Option<usize>,
    /// File that defines which replicas may fail together, instead of any f of N; see config/ for examples
    #[arg(long, value_name = "FILE", conflicts_with = "replicas")]
    structure: Option<PathBuf>,
    /// Zone file to serve; give NAME if the file does not set its origin. May be repeated
    #[arg(long = "zone", value_name = "[NAME=]FILE")]
    zones: Vec<Source>,
    /// Zone policy file, as in config/policy.toml: signature lifetimes, heartbeat, maximum TTL and registration policy
    #[arg(long, value_name = "FILE")]
    policy: Option<PathBuf>,
    /// Algorithm of the CA's keys [default: p384, or rsa if the failure structure has weights or classes]
    #[arg(long, value_name = "ALGORITHM")]
    ca_algorithm: Option<CaAlgorithm>,
    /// DNS port of replica 0 [default: 5300]
    #[arg(long, value_name = "P")]
    port_base: Option<u16>,
    /// Shared host name of the replicas, in one of the zones. Each replica gets a certificate from the cluster's CA for
    /// NAME and replica-I.NAME [default: cluster.names.example without --zone, otherwise none]
    #[arg(long, value_name = "NAME", value_parser = parse_host)]
    domain: Option<Name>,
    /// Do not set up HTTPS, encrypted DNS or host names for the replicas
    #[arg(long, conflicts_with = "domain")]
    no_https: bool,
    /// Today's date, to confirm the system clock after the whole cluster was down for more than 30 days
    #[arg(long, value_name = "YYYY-MM-DD")]
    confirm_date: Option<ConfirmedDate>,
    #[command(flatten)]
    post_quantum: PostQuantumArgs,
    /// Use publicly known RSA primes (insecure, for tests)
    #[cfg(debug_assertions)]
    #[arg(long)]
    fixture_primes: bool,
    /// Run the key generation ceremony even for RSA with --fixture-primes
    #[cfg(debug_assertions)]
    #[arg(long, requires = "fixture_primes")]
    together: bool,
    /// Make this replica serve altered DNS answers and invalid signature shares
    #[cfg(debug_assertions)]
    #[arg(long, value_name = "I")]
    misbehave: Option<u8>,
}

const DEFAULT_REPLICAS: usize = 4;
const DEFAULT_PORT_BASE: u16 = 5300;
const DEFAULT_DOMAIN: &str = "cluster.names.example";
const DEFAULT_ZONE: &str = include_str!("../../../zones/names.example.zone");

impl TestbedArgs {
    pub fn run(self) -> anyhow::Result<()> {
        migration::check_current(&self.dir.join("replica-0"))?;
        let progress = Progress::new();
        let is_there = cluster_file(&self.dir).exists();
        if !is_there {
            self.deal(&progress)?;
        }
        let cluster = Cluster::load(&cluster_file(&self.dir))?;
        if is_there {
            self.compare(&cluster, &progress)?;
            self.check_clock(&cluster)?;
            progress.tell(&format!("resuming from {}", self.dir.display()));
        }
        if !self.no_https {
            localhost::provide(&self.dir, &cluster, clock::now())?;
        }
        let current = Current::read(&self.dir, &cluster);
        write_unbound(&self.dir, &current.cluster, cluster.replicas[0].dns.port() + UNBOUND_PORT_OFFSET)?;
        current.write_trust_anchors(&self.dir.join("trust"))?;
        progress.tell("starting the replicas and waiting for signed zones");
        let replicas = Replicas::start(&self, &cluster, &progress)?;
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(self.supervise(replicas, &cluster, &progress))?;
        Ok(())
    }

    /// Fails at once if every replica would wait for the date to be confirmed. Replicas report their own damage.
    fn check_clock(&self, cluster: &Cluster) -> Result<(), clock::Unconfirmed> {
        let stored = cluster.replicas.iter().filter_map(|replica| {
            let rows = open_rows(&self.dir.join(format!("replica-{}/data", replica.id.0))).ok()?;
            stored_progress(&rows).ok().filter(|progress| progress.height > 0).map(|progress| progress.agreed_time)
        });
        stored.chain(self.confirm_date.and_then(ConfirmedDate::matching_time)).max().map_or(Ok(()), clock::check_start)
    }

    fn deal(&self, progress: &Progress) -> anyhow::Result<()> {
        let zones = if self.zones.is_empty() {
            vec![parse_zone(DEFAULT_ZONE, "names.example.zone", None, &mut no_includes)?]
        } else {
            self.zones.iter().map(|source| read_zone(source, progress)).collect::<anyhow::Result<_>>()?
        };
        let committee = match &self.structure {
            Some(path) => config::structure::read(path)?,
            None => Committee::new(self.replicas.unwrap_or(DEFAULT_REPLICAS))?,
        };
        let dealer = ca_algorithm::dealer(self.ca_algorithm, None, &committee).map_err(anyhow::Error::msg)?;
        if let Some(warning) = CaAlgorithm::of(dealer).warning(&committee) {
            progress.warn(warning);
        }
        let port_base = self.port_base.unwrap_or(DEFAULT_PORT_BASE);
        // Before the keys are made, which takes a while.
        for id in committee.ids() {
            check_free(&ports(port_base, id)?, !self.no_https, "choose other ports with --port-base P")?;
        }
        let (policies, warnings) =
            self.policy.as_deref().map(config::policy::read_with_warnings).transpose()?.unwrap_or_default();
        warnings.iter().for_each(|warning| progress.warn(warning));
        if self.policy.is_none() {
            progress.keep("registration needs no proof of work here, unlike in clusters from `torrens network plan`; use --policy to change this");
        }
        zones.iter().try_for_each(check_portable_zone)?;
        let zones = policies.with_automatic_quota(Quota::MANAGED).assign(zones)?;
        config::policy::check_denial(&zones, rules::NEWEST).map_err(anyhow::Error::msg)?;
        config::policy::check_titles(&zones, rules::NEWEST).map_err(anyhow::Error::msg)?;
        config::policy::check_algorithms(&zones, &committee, rules::NEWEST).map_err(anyhow::Error::msg)?;
        let https = self.https(&zones)?;
        let is_post_quantum = self.post_quantum.for_members(committee.len()).is_on();
        let deal = Deal { directory: self.dir.clone(), committee, zones, port_base, primes: self.primes() };
        fs::create_dir_all(&self.dir).with_context(|| format!("cannot create {}", self.dir.display()))?;
        #[cfg(debug_assertions)]
        if self.fixture_primes && !self.together && CaAlgorithm::of(dealer) == CaAlgorithm::Rsa {
            return deal.run_choosing(is_post_quantum, https.as_ref(), &|what| progress.tell(what));
        }
        let choices = Choices { authority_dealer: dealer, is_post_quantum, https: https.as_ref() };
        found_locally(deal, choices, &|what| progress.tell(what))
    }

    /// Only the built-in zone gets records for the replicas without --domain.
    fn https(&self, zones: &[(ZoneFile, Policy)]) -> anyhow::Result<Option<Https>> {
        if self.no_https {
            return Ok(None);
        }
        let use_default = self.zones.is_empty() && zones.iter().all(|(_, policy)| policy.source == ZoneSource::Titles);
        let default = use_default.then(|| parse_host(DEFAULT_DOMAIN)).transpose()?;
        Https::new(self.domain.clone().or(default), zones).map(Some).context("--domain")
    }

    /// The lines for standard output once all replicas are ready.
    fn announcement(&self, cluster: &Cluster) -> String {
        let api = &cluster.replicas[0].api;
        let mut text = format!("ready\nopen http://{api}/\n");
        if let Some((_, port)) = api.rsplit_once(':').filter(|_| !self.no_https) {
            let roots = self.dir.join("trust/ca.pem");
            text += &format!("ACME https://localhost:{port}/acme/directory\ntrust {}\n", roots.display());
        }
        let file = shell_word(&trusted_file(&self.dir).to_string_lossy());
        text + &format!(
            "manage names: torrens key generate --post-quantum --out alice.key; torrens ui --key alice.key --cluster {file}\n"
        )
    }

    /// A network stays as it was made: whoever asks for another one is told so.
    fn compare(&self, cluster: &Cluster, progress: &Progress) -> anyhow::Result<()> {
        let dir = self.dir.display();
        let same = |option: &str, is_same: bool, made: &str| match is_same {
            true => Ok(()),
            false => Err(anyhow!(
                "{option}: the cluster in {dir} was created with {made}, which cannot be changed. Omit the option, or \
                 create a new cluster with another --dir"
            )),
        };
        let (count, port_base) = (cluster.replicas.len(), cluster.replicas[0].dns.port());
        same("--replicas", self.replicas.is_none_or(|asked| asked == count), &format!("{count} replicas"))?;
        same("--port-base", self.port_base.is_none_or(|asked| asked == port_base), &format!("port {port_base}"))?;
        if let Some(asked) = self.ca_algorithm {
            let made = Authority::from_certificate(&cluster.ca)?.key_type();
            same("--ca-algorithm", made == asked.key_type(), &format!("a root on {}", made.authority_name()))?;
        }
        if let Some(path) = &self.structure {
            same("--structure", config::structure::read(path)? == cluster.committee, &cluster.committee.to_string())?;
        }
        // A file that is gone since says nothing.
        let asked = self.zones.iter().map(|source| Some(source.check().ok()?.zone?.apex));
        if let Some(mut asked) = asked.collect::<Option<Vec<Name>>>().filter(|asked| !asked.is_empty()) {
            let mut served: Vec<Name> = cluster.zones.iter().map(|zone| zone.name.clone()).collect();
            asked.sort();
            served.sort();
            let names: Vec<String> = served.iter().map(Name::to_string).collect();
            same("--zone", asked == served, &names.join(" and "))?;
        }
        let changed = |path: &Path| fs::metadata(path).and_then(|file| file.modified()).ok();
        for Source { path, .. } in &self.zones {
            if changed(path) > changed(&cluster_file(&self.dir)) {
                progress.warn(&format!(
                    "{} has changed since the cluster was created and is not reloaded: to serve its new contents, create a \
                     new cluster with another --dir",
                    path.display()
                ));
            }
        }
        if self.domain.is_some() {
            progress.warn("--domain applies only to a new cluster: use `torrens network allow-https` to add names");
        }
        if self.policy.is_some() {
            progress.warn(
                "--policy applies only to a new cluster: use `torrens proposal new policy` to change an existing policy",
            );
        }
        Ok(())
    }

    /// Says when all are ready, and stops them when asked to.
    async fn supervise(&self, mut replicas: Replicas, cluster: &Cluster, progress: &Progress) -> anyhow::Result<()> {
        let mut terminate = signal(SignalKind::terminate())?;
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut ready = false;
        loop {
            tokio::select! {
                _ = terminate.recv() => break,
                _ = interrupt.recv() => break,
                () = tokio::time::sleep(TESTBED_POLL) => {
                    let running = replicas.look(self, ready, progress)?;
                    if !ready && running < cluster.replicas.len() {
                        replicas.stop(progress).await;
                        bail!("a replica exited before the cluster was ready");
                    }
                    if !ready {
                        // A replica that catches up may add or remove a zone.
                        let current = Current::read(&self.dir, cluster).cluster;
                        let probe = Probe::new(&current);
                        let mut unsigned = probe.unsigned().await;
                        // A liar's word on its own answers is not waited for.
                        unsigned.retain(|(id, _)| !self.is_byzantine(*id));
                        ready = unsigned.is_empty();
                        if let Some((id, zone)) = unsigned.first() {
                            progress.waits_for(*id, zone, probe.jobs(*id).await.first());
                        }
                        if ready {
                            progress.done();
                            // One write, because a reader may close the pipe after the first line.
                            std::io::stdout().write_all(self.announcement(&current).as_bytes())?;
                            std::io::stdout().flush()?;
                        }
                    }
                }
            }
        }
        replicas.stop(progress).await;
        Ok(())
    }

    fn primes(&self) -> Primes {
        #[cfg(debug_assertions)]
        if self.fixture_primes {
            return Primes::Fixture;
        }
        Primes::Fresh
    }

    fn is_byzantine(&self, id: ReplicaId) -> bool {
        #[cfg(debug_assertions)]
        return self.misbehave == Some(id.0);
        #[cfg(not(debug_assertions))]
        {
            let _ = id;
            false
        }
    }
}

/// Reads a zone's master file and what it includes, and tells what is odd in them.
fn read_zone(source: &Source, progress: &Progress) -> anyhow::Result<ZoneFile> {
    let Checked { zone, errors, warnings } = source.check()?;
    warnings.iter().for_each(|warning| progress.warn(&warning.to_string()));
    if warnings.omitted() > 0 {
        progress.warn(&format!("and {} more", warnings.omitted()));
    }
    Ok(zone.ok_or(errors)?)
}

fn no_includes(name: &str) -> Result<String, String> {
    Err(format!("{name}: the built-in zone cannot include files"))
}

/// Checks that a replica can bind its ports, including those for encrypted DNS if `encrypted`.
fn check_free(listen: &Listen, encrypted: bool, remedy: &str) -> anyhow::Result<()> {
    let more: &[SocketAddr] = if encrypted { &Https::listeners(listen.dns) } else { &[] };
    let udp = [&listen.dns].into_iter().chain(more.first()).map(|at| (at, UdpSocket::bind(at).err()));
    let tcp = [&listen.dns, &listen.http, &listen.peers].into_iter().chain(more);
    let tcp = tcp.map(|at| (at, TcpListener::bind(at).err()));
    let taken = udp.chain(tcp).find_map(|(at, error)| Some((at, error?)));
    taken.map_or(Ok(()), |(at, error)| Err(anyhow!("cannot listen on {at} ({error}): {remedy}")))
}

/// The replica processes. Dropped, those that are ours are told to stop: their standard input ends.
struct Replicas(Vec<(ReplicaId, PathBuf, State)>);

enum State {
    Ours(Child),
    /// Somebody has started it by hand, and may go on with it.
    Theirs,
    Ended,
}

impl State {
    fn child(&mut self) -> Option<&mut Child> {
        match self {
            Self::Ours(child) => Some(child),
            Self::Theirs | Self::Ended => None,
        }
    }
}

impl Replicas {
    fn start(args: &TestbedArgs, cluster: &Cluster, progress: &Progress) -> anyhow::Result<Self> {
        let mut replicas = Self(Vec::new());
        for replica in &cluster.replicas {
            let (id, home) = (replica.id, current::home(&args.dir, replica.id));
            let state = if is_in_use(&home.join("data")) {
                progress.warn(&format!("{id} is already running: the testbed will not start or stop it"));
                State::Theirs
            } else {
                let remedy =
                    "stop the process that uses the port, or create a new cluster with another --dir and --port-base";
                current::listen(&args.dir, id).map_or(Ok(()), |listen| check_free(&listen, false, remedy))?;
                State::Ours(start_replica(args, id, &home)?)
            };
            replicas.0.push((id, home, state));
        }
        Ok(replicas)
    }

    /// Says which replicas died since the last look. How many run.
    fn look(&mut self, args: &TestbedArgs, ready: bool, progress: &Progress) -> anyhow::Result<usize> {
        for (id, home, state) in &mut self.0 {
            let ended = match state {
                State::Ours(child) => child.try_wait().ok().flatten().map(|status| reason(status, &home.join("log"))),
                State::Theirs if is_in_use(&home.join("data")) => None,
                // One of the last testbed, perhaps, which was about to end.
                State::Theirs if !ready => {
                    *state = State::Ours(start_replica(args, *id, home)?);
                    None
                }
                State::Theirs => Some(String::new()),
                State::Ended => None,
            };
            if let Some(reason) = ended {
                *state = State::Ended;
                let home = home.display();
                progress.keep(&format!("{id} exited{reason}. Restart it with: torrens replica --dir {home}"));
            }
        }
        Ok(self.0.iter().filter(|(.., state)| !matches!(state, State::Ended)).count())
    }

    /// Ends every replica that still runs: first asked, then killed.
    async fn stop(mut self, progress: &Progress) {
        progress.tell("stopping");
        for child in self.0.iter_mut().filter_map(|(.., state)| state.child()) {
            drop(child.stdin.take());
        }
        for _ in 0..100 {
            let running = self.0.iter_mut().filter_map(|(.., state)| state.child());
            if running.filter_map(|child| child.try_wait().ok()).all(|status| status.is_some()) {
                return;
            }
            tokio::time::sleep(TESTBED_POLL).await;
        }
        for child in self.0.iter_mut().filter_map(|(.., state)| state.child()) {
            // It may just have ended.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

fn start_replica(args: &TestbedArgs, id: ReplicaId, home: &Path) -> anyhow::Result<Child> {
    let log = fs::File::options().create(true).append(true).open(home.join("log"))?;
    let mut command = Command::new(std::env::current_exe()?);
    command.env(ALLOCATOR.0, ALLOCATOR.1);
    command.arg("replica").arg("--dir").arg(home).arg("--until-stdin-ends");
    command.args(args.confirm_date.map(|date| format!("--confirm-date={date}")));
    if args.is_byzantine(id) {
        command.arg("--misbehave");
    }
    command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log);
    // Ctrl-C at the terminal is for the testbed; it stops the replicas itself.
    std::os::unix::process::CommandExt::process_group(&mut command, 0);
    command.spawn().with_context(|| format!("cannot start {id}"))
}

/// A replica's exit status, and the last line of its log if it exited with an error.
fn reason(status: ExitStatus, log: &Path) -> String {
    let said = status.code().filter(|code| *code != 0).and_then(|_| fs::read(log).ok()).unwrap_or_default();
    let said = String::from_utf8_lossy(&said[said.len().saturating_sub(LAST_WORDS)..]).into_owned();
    let last = said.lines().rfind(|line| !line.trim().is_empty()).map(|line| format!(": {line}"));
    format!(" ({status}){}; its log is {}", last.unwrap_or_default(), log.display())
}

/// Bytes of a log that hold its last line.
const LAST_WORDS: usize = 4096;

/// unbound's configuration for this network: anchors, and the replicas as the only servers of its zones.
fn write_unbound(directory: &Path, cluster: &Cluster, port: u16) -> anyhow::Result<()> {
    let trust = fs::canonicalize(directory.join("trust"))?;
    let mut text = format!(
        "# unbound -d -c {}\nserver:\n  interface: 127.0.0.1\n  port: {port}\n  chroot: \"\"\n  username: \"\"\n  \
         directory: \"{}\"\n  pidfile: \"\"\n  use-syslog: no\n  do-not-query-localhost: no\n  module-config: \
         \"validator iterator\"\n",
        trust.join("unbound.conf").display(),
        trust.display()
    );
    for zone in &cluster.zones {
        let anchor = trust.join(format!("{}.key", zone_file_stem(&zone.name)));
        text += &format!("  trust-anchor-file: \"{}\"\n", anchor.display());
        // By default, Unbound answers for private and reverse zones itself (RFC 6303).
        text += &format!("  local-zone: \"{}\" transparent\n", zone.name);
    }
    if cluster.zones.iter().any(|zone| Prefix::of_name(&zone.name).is_some()) {
        // Such a zone can also lie inside one of ours.
        text += "  unblock-lan-zones: yes\n";
    }
    text += "remote-control:\n  control-enable: no\n";
    for zone in &cluster.zones {
        text += &format!("stub-zone:\n  name: \"{}\"\n  stub-prime: no\n", zone.name);
        for replica in &cluster.replicas {
            text += &format!("  stub-addr: {}@{}\n", replica.dns.ip(), replica.dns.port());
        }
    }
    fs::write(trust.join("unbound.conf"), text)?;
    Ok(())
}

/// unbound listens this far above replica 0's DNS port, in the gap before replica 1's.
const UNBOUND_PORT_OFFSET: u16 = 10;

/// What is under way, on standard error: a bar on a terminal, lines elsewhere.
struct Progress {
    bar: ProgressBar,
    on_terminal: bool,
    /// When the last line was written elsewhere.
    last_line: Mutex<Instant>,
}

const UNDER_WAY: &str = "{spinner} {elapsed:>4} {wide_msg}";
const MEASURED: &str = "{spinner} {elapsed:>4} {bar:10} {wide_msg}";

impl Progress {
    fn new() -> Self {
        let bar = ProgressBar::new_spinner();
        bar.set_style(style(UNDER_WAY));
        bar.enable_steady_tick(Duration::from_millis(120));
        let on_terminal = !bar.is_hidden();
        Self { bar, on_terminal, last_line: Mutex::new(Instant::now()) }
    }

    fn tell(&self, what: &str) {
        self.bar.set_message(what.to_string());
        if !self.on_terminal || self.bar.is_finished() {
            self.write_line(what);
        }
    }

    /// What stays on a terminal, too.
    fn keep(&self, what: &str) {
        self.bar.suspend(|| self.write_line(what));
    }

    fn warn(&self, what: &str) {
        self.keep(&format!("warning: {what}"));
    }

    fn write_line(&self, what: &str) {
        *self.last_line.lock().expect("never poisoned: nothing panics while it is held") = Instant::now();
        eprintln!("{what}");
    }

    /// The first replica without this signed zone, and what it is at.
    fn waits_for(&self, id: ReplicaId, zone: &Name, job: Option<&Job>) {
        let what = job.map_or_else(|| format!("waiting for {id} to serve a signed {zone}"), Job::to_string);
        match job.filter(|job| job.total > 0) {
            Some(job) => {
                self.bar.set_style(style(MEASURED));
                self.bar.set_length(job.total);
                self.bar.set_position(job.done);
            }
            None => self.bar.set_style(style(UNDER_WAY)),
        }
        let silent = self.last_line.lock().expect("never poisoned: nothing panics while it is held").elapsed();
        if !self.on_terminal && silent >= JOB_LOG_INTERVAL {
            self.write_line(&what);
        }
        self.bar.set_message(what);
    }

    fn done(&self) {
        self.bar.finish_and_clear();
    }
}

fn style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template).expect("a sound template")
}
