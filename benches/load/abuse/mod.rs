//! `cargo bench --profile dev --bench load -- abuse`

mod attacks;

use std::fs;
use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use rand_core::{OsRng, RngCore};
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use torrens::cli::bench::answer::Resolver;
use torrens::cli::bench::network::{Network, pids};
use torrens::cli::bench::owner::{Owner, Title};
use torrens::cli::bench::usage::resident_kib;
use torrens::cli::bench::{bar, pass, round};
use torrens::cli::output::{Failure, Report, table};
use torrens::client::Cluster;
use torrens::client::cluster::Zone;
use torrens::crypto::ed25519::SecretKey;
use torrens::limits::{BENCH_PORT_BASE, BENCH_WARM_UP_S};
use torrens::zone::name::Name;
use torrens_registry::protocol::rank::{rank, turn_of};

use self::attacks::{ATTACKS, Kind};

/// Measure update and query throughput under attacks by unauthenticated clients and one Byzantine replica
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The cluster passes if owners and resolvers keep more than half their throughput, memory and disk use stay bounded, and
throughput recovers within seconds of the attack. The last replica is the Byzantine one; that requires a debug build.

Examples:
  cargo bench --profile dev --bench load -- abuse
  cargo bench --profile dev --bench load -- abuse --kind false-heads --kind junk --seconds 20 --json
  cargo bench --profile dev --bench load -- abuse --kind own-changes --kind sealed-changes --owners 64")]
pub struct Args {
    /// Run only this attack; may be repeated [default: all]
    #[arg(long = "kind", value_name = "NAME")]
    kinds: Vec<String>,
    /// Seconds measured before each attack and during it
    #[arg(long, value_name = "SECONDS", default_value_t = 15)]
    seconds: u64,
    /// Number of owners that submit updates concurrently
    #[arg(long, value_name = "N", default_value_t = 2)]
    owners: usize,
    /// Queries per second, spread over all replicas except the last
    #[arg(long, value_name = "N", default_value_t = 300)]
    queries: u64,
    /// First port of the testbed
    #[arg(long, value_name = "P", default_value_t = BENCH_PORT_BASE)]
    port_base: u16,
}

/// How long after an attack it is waited for all to be as before.
const PATIENCE: Duration = Duration::from_secs(60);

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let known = |name: &String| ATTACKS.iter().any(|kind| kind.name == name);
        if let Some(unknown) = self.kinds.iter().find(|name| !known(name)) {
            let names: Vec<&str> = ATTACKS.iter().map(|kind| kind.name).collect();
            return Err(Failure::Usage(format!("unknown attack {unknown}: expected one of {}", names.join(", "))));
        }
        let chosen = |kind: &&Kind| self.kinds.is_empty() || self.kinds.iter().any(|name| name == kind.name);
        let kinds: Vec<&Kind> = ATTACKS.iter().filter(chosen).collect();
        let bar = bar(kinds.len() as u64 * (BENCH_WARM_UP_S + 2 * self.seconds));
        let mut runs = Vec::new();
        // Each attack gets a new cluster: the debt that one leaves behind would disarm the next.
        for kind in kinds {
            bar.set_message(kind.about);
            runs.push(
                crate::on_testbed(self.port_base, async |network| self.measure(network, kind, &bar).await).await?,
            );
        }
        bar.finish_and_clear();
        let header = [
            "kind",
            "updates/s",
            "during",
            "after",
            "answers/s",
            "during",
            "after",
            "memory MiB",
            "disk MiB",
            "attacker changes",
            "recovery s",
            "",
        ];
        let text = table(header, runs.iter().map(Run::row));
        let runs: Vec<Value> = runs.iter().map(Run::json).collect();
        Ok(Report::accepted(text, json!({ "seconds": self.seconds, "runs": runs })))
    }

    async fn measure(&self, network: &Network, kind: &Kind, bar: &ProgressBar) -> Result<Run, Failure> {
        let file = network.cluster_file();
        let cluster = Arc::new(Cluster::load(&file)?);
        let folder = file.parent().map(PathBuf::from).unwrap_or_default();
        let scene = Arc::new(Scene { zone: cluster.zones[0].clone(), cluster, folder, done: Done::default() });
        let mut honest = JoinSet::new();
        for _ in 0..self.owners {
            honest.spawn(own(Arc::clone(&scene)));
        }
        for _ in 0..RESOLVERS {
            honest.spawn(resolve(Arc::clone(&scene), self.queries));
        }
        let started = Instant::now();
        while scene.done.updates.load(Ordering::Relaxed) < self.owners as u64 && started.elapsed() < PATIENCE {
            sleep(Duration::from_millis(100)).await;
        }
        pass(BENCH_WARM_UP_S, bar).await;
        Ok(scene.suffer(kind, self.seconds, bar).await)
    }
}

/// What attackers and honest clients have before them.
pub struct Scene {
    pub cluster: Arc<Cluster>,
    pub zone: Zone,
    /// The testbed's directory.
    pub folder: PathBuf,
    done: Done,
}

/// What honest clients got done so far.
#[derive(Default)]
struct Done {
    updates: AtomicU64,
    answers: AtomicU64,
    /// Addresses given out: no two updates set the same.
    addresses: AtomicU32,
}

/// Updates and answers a second.
#[derive(Clone, Copy)]
struct Rates {
    updates: f64,
    answers: f64,
}

/// Mebibytes that honest replicas take.
#[derive(Clone, Copy)]
struct Room {
    memory: f64,
    disk: f64,
}

impl Scene {
    /// A new title, with a key of its own.
    pub fn title(&self, what: &str) -> Title {
        let name = self.zone.name.child(format!("{what}-{:016x}", OsRng.next_u64()).as_bytes());
        Title::new(name.expect("a short label"), SecretKey::generate(&mut OsRng))
    }

    pub async fn owner(&self) -> Result<Owner, String> {
        Owner::new(Arc::clone(&self.cluster), self.zone.clone()).await.map_err(|error| error.to_string())
    }

    async fn rates(&self, during: impl Future<Output = ()>) -> Rates {
        let count = || [&self.done.updates, &self.done.answers].map(|count| count.load(Ordering::Relaxed) as f64);
        let (begin, before) = (Instant::now(), count());
        during.await;
        let (seconds, after) = (begin.elapsed().as_secs_f64(), count());
        Rates { updates: (after[0] - before[0]) / seconds, answers: (after[1] - before[1]) / seconds }
    }

    /// The largest honest replica's.
    fn room(&self) -> Room {
        let honest = pids(&self.folder, crate::REPLICAS - 1).into_iter().flatten();
        let memory = honest.map(resident_kib).max().unwrap_or(0) as f64 / 1024.0;
        let disk = (0..crate::REPLICAS - 1).map(|id| bytes_in(&self.folder.join(format!("replica-{id}/data")))).max();
        Room { memory, disk: disk.unwrap_or(0) as f64 / 1024.0 / 1024.0 }
    }

    /// The published changes of the Byzantine replica's own title. Each one sets the address to its sequence number.
    async fn byzantine_changes(&self) -> u32 {
        let name = Name::parse(&format!("host0.byzantine-{}", crate::REPLICAS - 1), Some(&self.zone.name));
        let (Ok(name), Ok(mut resolver)) = (name, Resolver::new().await) else { return 0 };
        let addresses = resolver.addresses(self.cluster.replicas[0].dns, &self.zone, &name).await;
        addresses.ok().and_then(|addresses| addresses.first().copied()).map_or(0, u32::from)
    }

    /// Measures, is attacked, and waits until all is as before.
    async fn suffer(self: &Arc<Self>, kind: &Kind, seconds: u64, bar: &ProgressBar) -> Run {
        let before = self.rates(pass(seconds, bar)).await;
        let (room, earlier_changes) = (self.room(), self.byzantine_changes().await);
        let attack = tokio::spawn((kind.attack)(Arc::clone(self)));
        let during = self.rates(pass(seconds, bar)).await;
        let then = self.room();
        attack.abort();
        // Whatever it holds open is closed when it is gone.
        let _ = attack.await;
        let ended = Instant::now();
        let changes = self.byzantine_changes().await.saturating_sub(earlier_changes);
        let mut after = self.rates(sleep(Duration::from_secs(1))).await;
        while !after.are_like(before) && ended.elapsed() < PATIENCE {
            after = self.rates(sleep(Duration::from_secs(1))).await;
        }
        let over = after.are_like(before).then(|| ended.elapsed().as_secs_f64() - 1.0);
        let grown = Room { memory: then.memory - room.memory, disk: then.disk - room.disk };
        Run { name: kind.name, before, during, after, grown, changes, over }
    }
}

impl Rates {
    /// Whether both are more than half of `before`.
    fn are_like(self, before: Self) -> bool {
        2.0 * self.updates >= before.updates && 2.0 * self.answers >= before.answers
    }
}

/// An attack, and what came of it.
struct Run {
    name: &'static str,
    before: Rates,
    during: Rates,
    after: Rates,
    grown: Room,
    /// Valid changes that the Byzantine replica got published.
    changes: u32,
    /// Seconds from its end until all was as before.
    over: Option<f64>,
}

impl Run {
    fn is_borne(&self) -> bool {
        self.during.are_like(self.before) && self.over.is_some()
    }

    fn row(&self) -> [String; 12] {
        let Rates { updates, answers } = self.before;
        let figures =
            [updates, self.during.updates, self.after.updates, answers, self.during.answers, self.after.answers];
        let [a, b, c, d, e, f] = figures.map(|figure| round(figure, 10.0).to_string());
        let [memory, disk] = [self.grown.memory, self.grown.disk].map(|figure| round(figure, 10.0).to_string());
        let over = self.over.map_or("never".to_owned(), |seconds| round(seconds, 10.0).to_string());
        let verdict = if self.is_borne() { "pass" } else { "FAIL" };
        [self.name.to_owned(), a, b, c, d, e, f, memory, disk, self.changes.to_string(), over, verdict.to_owned()]
    }

    fn json(&self) -> Value {
        let rates = |rates: Rates| json!({ "updates_per_second": round(rates.updates, 10.0), "answers_per_second": round(rates.answers, 10.0) });
        json!({
            "kind": self.name,
            "before": rates(self.before),
            "during": rates(self.during),
            "after": rates(self.after),
            "memory_mib": round(self.grown.memory, 10.0),
            "disk_mib": round(self.grown.disk, 10.0),
            "attacker_changes": self.changes,
            "over_after_s": self.over.map(|seconds| round(seconds, 10.0)),
            "borne": self.is_borne(),
        })
    }
}

/// Bytes of all files below a directory. Files may go while it looks.
fn bytes_in(folder: &Path) -> u64 {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let size = |entry: fs::DirEntry| match entry.metadata() {
        Ok(data) if data.is_dir() => bytes_in(&entry.path()),
        Ok(data) => data.len(),
        Err(_) => 0,
    };
    entries.map(size).sum()
}

/// An honest owner, who changes its titles in turn and takes others if one is lost. Each replica is the first proposer of
/// one title, so that the result does not depend on whether a random title is the Byzantine replica's.
async fn own(scene: Arc<Scene>) {
    let committee = &scene.cluster.committee;
    loop {
        let Ok(mut owner) = scene.owner().await else { return };
        let mut titles = Vec::new();
        for seat in committee.ids() {
            let mut candidates = std::iter::repeat_with(|| scene.title("honest"));
            if let Some(mut title) = candidates.find(|title| rank(committee, &turn_of(&title.name), seat) == 0)
                && owner.register(&mut title).await.is_ok()
            {
                titles.push(title);
            }
        }
        for index in (0..titles.len()).cycle() {
            let host = scene.done.addresses.fetch_add(1, Ordering::Relaxed) & 0x00ff_ffff;
            if owner.update(&mut titles[index], Ipv4Addr::from(0x0a00_0000 | host)).await.is_err() {
                break;
            }
            scene.done.updates.fetch_add(1, Ordering::Relaxed);
        }
    }
}

const RESOLVERS: u64 = 6;

/// An honest resolver, one of [`RESOLVERS`] that together ask so many `queries` a second.
async fn resolve(scene: Arc<Scene>, queries: u64) {
    let Ok(mut resolver) = Resolver::new().await else { return };
    let servers: Vec<_> = scene.cluster.replicas[..crate::REPLICAS - 1].iter().map(|replica| replica.dns).collect();
    let name = scene.zone.name.child(b"www").expect("a short label");
    let mut ticks = tokio::time::interval(Duration::from_secs(RESOLVERS) / u32::try_from(queries.max(1)).unwrap_or(1));
    for server in servers.iter().cycle() {
        ticks.tick().await;
        let answer = timeout(Duration::from_secs(1), resolver.addresses(*server, &scene.zone, &name)).await;
        if matches!(answer, Ok(Ok(_))) {
            scene.done.answers.fetch_add(1, Ordering::Relaxed);
        }
    }
}
