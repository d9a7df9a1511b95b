//! `cargo bench --bench load -- flood`

use std::net::{Ipv4Addr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use rand_core::{OsRng, RngCore};
use serde_json::{Value, json};
use torrens::cli::bench::answer::query;
use torrens::cli::bench::network::{Network, pids};
use torrens::cli::bench::owner::{Owner, Title};
use torrens::cli::bench::usage::Cpu;
use torrens::cli::bench::{bar, broken, round};
use torrens::cli::output::{Failure, Report, table};
use torrens::client::Cluster;
use torrens::client::cluster::Zone;
use torrens::crypto::ed25519::SecretKey;
use torrens::directory::publish::owner_key;
use torrens::limits::BENCH_PORT_BASE;
use torrens::zone::name::Name;
use torrens::zone::rrset::Rtype;
use torrens::zone::sig0::key_tag;

/// Measure query throughput under a UDP flood of updates with invalid signatures
#[derive(Clone, Debug, clap::Args)]
#[command(after_help = "\
Floods one of four replicas with updates (RFC 2136) that name a title's key but have an invalid SIG(0) signature, so the
replica must verify each one. Queries go to the same port, first at a fixed rate and then as fast as they are answered.
Rounds with and without the flood alternate. Without it, the same datagrams go to an unread port, so the sender uses the
same CPU time. Reports medians over all rounds, and the replica's share of one core.

Example:
  CARGO_PROFILE_DEV_OPT_LEVEL=1 cargo bench --profile dev --bench load -- flood")]
pub struct Args {
    /// Invalid updates per second
    #[arg(long, value_name = "N", default_value_t = 10_000)]
    updates: u64,
    /// Queries per second in the fixed-rate rows
    #[arg(long, value_name = "N", default_value_t = 2_000)]
    queries: u64,
    /// Seconds per round
    #[arg(long, value_name = "SECONDS", default_value_t = 1)]
    seconds: u64,
    /// Pairs of rounds, without and with the flood, per row
    #[arg(long, value_name = "N", default_value_t = 7)]
    rounds: usize,
    /// First port of the testbed
    #[arg(long, value_name = "P", default_value_t = BENCH_PORT_BASE)]
    port_base: u16,
}

/// Addresses of those who are many, each in a network (/24) of its own.
const MANY: usize = 512;
const DATAGRAM: usize = 1500;

struct Kind {
    name: &'static str,
    addresses: usize,
    with_cookie: bool,
}

const KINDS: [Kind; 4] = [
    Kind { name: "one address", addresses: 1, with_cookie: false },
    Kind { name: "one address, with its cookie", addresses: 1, with_cookie: true },
    Kind { name: "512 addresses", addresses: MANY, with_cookie: false },
    Kind { name: "512 addresses, each with its cookie", addresses: MANY, with_cookie: true },
];

#[derive(Clone, Copy)]
enum Load {
    /// So many queries a second.
    Steady(u64),
    /// As many as are answered.
    Saturating,
}

struct Target {
    server: SocketAddr,
    pid: u32,
    question: Vec<u8>,
    zone: Name,
    /// Whose key the updates name.
    title: Name,
    key_tag: u16,
}

/// Queries answered a second, and microseconds of CPU time that the replica took for a second.
#[derive(Clone, Copy)]
struct Turn {
    answered: f64,
    cpu: f64,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        crate::on_testbed(self.port_base, async |network| self.measure(network).await).await
    }

    async fn measure(&self, network: &Network) -> Result<Report, Failure> {
        let file = network.cluster_file();
        let folder = file.parent().map(PathBuf::from).unwrap_or_default();
        let cluster = Arc::new(Cluster::load(&file)?);
        let target = Target::new(Arc::clone(&cluster), cluster.zones[0].clone(), &folder).await.map_err(broken)?;
        let args = self.clone();
        let rows = tokio::task::spawn_blocking(move || args.rows(&target)).await.map_err(broken)?.map_err(broken)?;
        let header = ["updates from", "queries", "answered/s", "under flood", "kept", "CPU", "under flood"];
        let text = table(header, rows.iter().map(Row::cells));
        Ok(Report::accepted(
            text,
            json!({ "updates": self.updates, "rows": rows.iter().map(Row::json).collect::<Vec<_>>() }),
        ))
    }

    fn rows(&self, target: &Target) -> std::io::Result<Vec<Row>> {
        let bar = bar((KINDS.len() * 2 * self.rounds) as u64 * 2);
        let mut rows = Vec::new();
        for kind in &KINDS {
            let flood = Flood::new(kind, target)?;
            for load in [Load::Steady(self.queries), Load::Saturating] {
                bar.set_message(kind.name);
                rows.push(self.row(kind, load, target, &flood, &bar)?);
            }
        }
        bar.finish_and_clear();
        Ok(rows)
    }

    fn row(
        &self,
        kind: &'static Kind,
        load: Load,
        target: &Target,
        flood: &Flood,
        bar: &ProgressBar,
    ) -> std::io::Result<Row> {
        // Bound, so that nothing comes back, and full soon.
        let nobody = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
        let (mut without, mut with) = (Vec::new(), Vec::new());
        for _ in 0..self.rounds {
            for (turns, to) in [(&mut without, nobody.local_addr()?), (&mut with, target.server)] {
                turns.push(self.turn(load, target, flood, to)?);
                bar.inc(1);
            }
        }
        Ok(Row { kind, load, without, with })
    }

    fn turn(&self, load: Load, target: &Target, flood: &Flood, to: SocketAddr) -> std::io::Result<Turn> {
        let stop = AtomicBool::new(false);
        thread::scope(|scope| {
            scope.spawn(|| flood.send(to, self.updates, &stop));
            let (began, cpu) = (Instant::now(), Cpu::of(target.pid));
            let answered = match load {
                Load::Steady(rate) => ask_steadily(target, rate, began + Duration::from_secs(self.seconds)),
                Load::Saturating => ask_as_fast_as_answered(target, began + Duration::from_secs(self.seconds)),
            };
            let (seconds, cpu) = (began.elapsed().as_secs_f64(), (Cpu::of(target.pid) - cpu).total());
            stop.store(true, Ordering::Relaxed);
            Ok(Turn { answered: answered? as f64 / seconds, cpu: cpu as f64 / seconds })
        })
    }
}

impl Target {
    /// The first replica, with a title that somebody holds.
    async fn new(cluster: Arc<Cluster>, zone: Zone, folder: &Path) -> Result<Self, String> {
        let key = SecretKey::generate(&mut OsRng);
        let name = zone.name.child(format!("flooded-{:08x}", OsRng.next_u32()).as_bytes()).expect("a short label");
        let key_tag = key_tag(&owner_key(&key.public()).rdatas()[0]);
        let mut title = Title::new(name.clone(), key);
        let owner = Owner::new(Arc::clone(&cluster), zone.clone()).await;
        owner.map_err(|error| error.to_string())?.register(&mut title).await?;
        let pid = pids(folder, crate::REPLICAS)[0].ok_or("the first replica is not running")?;
        let question = query(0, &zone.name.child(b"www").expect("a short label"));
        Ok(Self { server: cluster.replicas[0].dns, pid, question, zone: zone.name, title: name, key_tag })
    }
}

/// Who sends updates, and what.
struct Flood {
    senders: Vec<(UdpSocket, Vec<u8>)>,
}

impl Flood {
    fn new(kind: &Kind, target: &Target) -> std::io::Result<Self> {
        let sender = |number: usize| {
            let address = Ipv4Addr::new(127, 1 + (number >> 8) as u8, number as u8, 1);
            let socket = UdpSocket::bind((address, 0))?;
            let cookie = if kind.with_cookie { learn_cookie(&socket, target)? } else { Vec::new() };
            Ok((socket, forged(target, &cookie)))
        };
        Ok(Self { senders: (0..kind.addresses).map(sender).collect::<std::io::Result<_>>()? })
    }

    /// So many a second, some each millisecond, until it is told to stop.
    fn send(&self, to: SocketAddr, rate: u64, stop: &AtomicBool) {
        let (began, mut sent) = (Instant::now(), 0);
        let mut message = Vec::with_capacity(DATAGRAM);
        for (socket, forged) in self.senders.iter().cycle() {
            while sent >= began.elapsed().as_micros() as u64 * rate / 1_000_000 {
                if stop.load(Ordering::Relaxed) {
                    return;
                }
                thread::sleep(Duration::from_millis(1));
            }
            sent += 1;
            message.clear();
            message.extend_from_slice(forged);
            // Another ID is another message, and so another digest to verify the signature of.
            OsRng.fill_bytes(&mut message[..2]);
            // A full buffer loses it, as anywhere.
            let _ = socket.send_to(&message, to);
        }
    }
}

/// An update of the title, that names its key and that another one signed.
fn forged(target: &Target, cookie: &[u8]) -> Vec<u8> {
    let additional = if cookie.is_empty() { 1 } else { 2 };
    let mut message = vec![0, 0, 0x28, 0, 0, 1, 0, 0, 0, 1, 0, additional];
    let record = |owner: &[u8], rtype: Rtype, class: u16, ttl: u32, rdata: &[u8]| {
        let fixed = [rtype.0.to_be_bytes(), class.to_be_bytes()].concat();
        [owner, &fixed, &ttl.to_be_bytes(), &(rdata.len() as u16).to_be_bytes(), rdata].concat()
    };
    message.extend([target.zone.as_wire(), &[0, 6, 0, 1]].concat());
    message.extend(record(target.title.as_wire(), Rtype::A, 1, 60, &[192, 0, 2, 1]));
    if !cookie.is_empty() {
        let option = [&[0, 10, 0, cookie.len() as u8], cookie].concat();
        message.extend(record(&[0], Rtype::OPT, 1232, 0, &option));
    }
    let now = torrens::client::local_time().seconds() as u32;
    // RFC 2931 §3: algorithm 15, and a signature that is a good one of something else.
    let mut rdata = vec![0, 0, 15, 0, 0, 0, 0, 0];
    rdata.extend([(now + 300).to_be_bytes(), (now - 300).to_be_bytes()].concat());
    rdata.extend(target.key_tag.to_be_bytes());
    rdata.extend(target.title.as_wire());
    rdata.extend(SecretKey::generate(&mut OsRng).sign(b"another message").to_bytes());
    message.extend(record(&[0], Rtype::SIG, 255, 0, &rdata));
    message
}

/// Asks with a client cookie, as in RFC 7873 §5.1, and gives the whole one of the answer.
fn learn_cookie(socket: &UdpSocket, target: &Target) -> std::io::Result<Vec<u8>> {
    const COOKIE: [u8; 4] = [0, 10, 0, 24];
    let mut question = target.question.clone();
    // The OPT record ends the query, with its length.
    question.truncate(question.len() - 2);
    question.extend([0, 12, 0, 10, 0, 8]);
    question.extend(OsRng.next_u64().to_be_bytes());
    socket.set_read_timeout(Some(Duration::from_secs(1)))?;
    let mut answer = [0; DATAGRAM];
    for _ in 0..5 {
        socket.send_to(&question, target.server)?;
        let Ok(length) = socket.recv(&mut answer) else { continue };
        let option = answer[..length].windows(COOKIE.len()).rposition(|bytes| bytes == COOKIE);
        if let Some(cookie) = option.and_then(|at| answer[..length].get(at + 4..at + 28)) {
            return Ok(cookie.to_vec());
        }
    }
    Err(std::io::Error::other("the replica returned no cookie"))
}

/// Whether it is one, with a record, and no refusal.
fn is_answer(message: &[u8]) -> bool {
    const FLAGS_AND_ANSWERS: std::ops::Range<usize> = 3..8;
    matches!(message.get(FLAGS_AND_ANSWERS), Some([flags, _, _, _, answers]) if flags & 15 == 0 && *answers > 0)
}

/// How many were answered, a tenth of a second after the last one at most.
fn ask_steadily(target: &Target, rate: u64, until: Instant) -> std::io::Result<u64> {
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
    socket.set_nonblocking(true)?;
    let (began, mut sent, mut answered, mut answer) = (Instant::now(), 0, 0, [0; DATAGRAM]);
    let mut last = until;
    while Instant::now() < last {
        let due = (Instant::now().min(until) - began).as_micros() as u64 * rate / 1_000_000;
        for _ in sent..due {
            let _ = socket.send_to(&target.question, target.server);
        }
        sent = due.max(sent);
        while let Ok(length) = socket.recv(&mut answer) {
            answered += u64::from(is_answer(&answer[..length]));
        }
        if Instant::now() >= until && answered < sent {
            last = until + Duration::from_millis(100);
        }
        thread::sleep(Duration::from_micros(500));
    }
    Ok(answered)
}

/// Each answer makes room for another question. How many there were.
fn ask_as_fast_as_answered(target: &Target, until: Instant) -> std::io::Result<u64> {
    const UNDER_WAY: usize = 64;
    let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
    socket.set_read_timeout(Some(Duration::from_millis(20)))?;
    let (mut answered, mut answer) = (0, [0; DATAGRAM]);
    let mut missing = UNDER_WAY;
    while Instant::now() < until {
        for _ in 0..missing {
            socket.send_to(&target.question, target.server)?;
        }
        // What was lost is asked again.
        missing = match socket.recv(&mut answer) {
            Ok(length) => {
                answered += u64::from(is_answer(&answer[..length]));
                1
            }
            Err(_) => UNDER_WAY,
        };
    }
    Ok(answered)
}

/// One kind of flood under one load.
struct Row {
    kind: &'static Kind,
    load: Load,
    without: Vec<Turn>,
    with: Vec<Turn>,
}

impl Row {
    /// Medians: answers a second without and with the flood, which part the second is of the first in one round; and
    /// parts of a core.
    fn figures(&self) -> [f64; 5] {
        let of = |turns: &[Turn], figure: fn(&Turn) -> f64| median(turns.iter().map(figure).collect());
        let kept = self.without.iter().zip(&self.with).map(|(without, with)| with.answered / without.answered.max(1.0));
        let cpu = |turns| of(turns, |turn| turn.cpu / 1e6);
        let answered = |turns| of(turns, |turn| turn.answered);
        [answered(&self.without), answered(&self.with), median(kept.collect()), cpu(&self.without), cpu(&self.with)]
    }

    fn load(&self) -> String {
        match self.load {
            Load::Steady(rate) => format!("{rate}/s"),
            Load::Saturating => "saturating".into(),
        }
    }

    fn cells(&self) -> [String; 7] {
        let [without, with, kept, cpu, cpu_with] = self.figures();
        let percent = |part: f64| format!("{} %", round(part * 100.0, 10.0));
        let count = |figure: f64| round(figure, 1.0).to_string();
        [
            self.kind.name.into(),
            self.load(),
            count(without),
            count(with),
            percent(kept),
            percent(cpu),
            percent(cpu_with),
        ]
    }

    fn json(&self) -> Value {
        let [without, with, kept, cpu, cpu_with] = self.figures();
        json!({
            "updates_from": self.kind.name, "queries": self.load(), "answered": without, "answered_under_flood": with,
            "kept": kept, "cores": cpu, "cores_under_flood": cpu_with,
        })
    }
}

fn median(mut figures: Vec<f64>) -> f64 {
    figures.sort_unstable_by(f64::total_cmp);
    figures.get(figures.len() / 2).copied().unwrap_or_default()
}
