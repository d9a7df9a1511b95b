//! `torrens bench start`

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use indicatif::ProgressBar;
use serde_json::json;

use super::network::deal;
use crate::cli::developers::bench::answer::query;
use crate::cli::developers::bench::serve::{origin, read};
use crate::cli::developers::bench::usage::resident_kib;
use crate::cli::developers::bench::{bar, broken, round};
use crate::cli::support::output::{Failure, Report};
use crate::limits::{BENCH_PORT_BASE, MAX_UDP_RESPONSE, ROWS_AT_A_TIME};
use torrens_core::codec;
use torrens_core::rows::{Row, Table};
use torrens_machine::genesis::Genesis;
use torrens_machine::machine::Machine;
use torrens_machine::zones::signed_key;
use torrens_registry::directory::Directory;
use torrens_server::config::ReplicaConfig;
use torrens_store::rocks::RocksStore;
use torrens_store::tree::StateTree;
use torrens_store::{Batch, Durability, Local, Read, Store};
use torrens_zone::master::ZoneFile;
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;
use torrens_zone::signed::{RrsetRef, SignedZone};

/// Measure the time from replica start to the first answer and to the fully loaded state
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The benchmark fills one replica's database with a title for each name and with the signed zone. It then
starts that replica alone and queries names from across the zone.

Example:
  torrens bench start --zone example.signed --json")]
pub struct Args {
    /// Zone file with RRSIG and NSEC records
    #[arg(long, value_name = "FILE")]
    zone: PathBuf,
    /// Origin for relative names in the zone file
    #[arg(long, value_name = "NAME", default_value = ".", value_parser = origin)]
    origin: Name,
    /// Create the replica's files in this directory and keep them
    #[arg(long, value_name = "DIR")]
    keep: Option<PathBuf>,
    /// DNS port of the replica
    #[arg(long, value_name = "P", default_value_t = BENCH_PORT_BASE)]
    port_base: u16,
}

/// Names asked for, one after the other.
const ASKED: usize = 1000;
/// How long the process may take.
const PATIENCE: Duration = Duration::from_secs(600);

struct Outcome {
    /// From the start of the process.
    first: Duration,
    whole: Duration,
    /// Questions between these two, and those that had an answer.
    asked: u64,
    answered: u64,
    rows: u64,
    resident_kib: u64,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let kept = self.keep.is_some();
        let own = std::env::temp_dir().join(format!("torrens-bench-start-{}", std::process::id()));
        let folder = self.keep.clone().unwrap_or(own);
        let zone = read(&self.zone, &self.origin)?;
        let names = zone.len();
        let measured = {
            let folder = folder.clone();
            tokio::task::spawn_blocking(move || self.measure(&zone, &folder)).await.map_err(broken)?
        };
        if !kept {
            // What could not be measured may not have made it.
            let _ = fs::remove_dir_all(&folder);
        }
        Ok(report(names, &measured.map_err(|error| broken(format!("{error:#}")))?))
    }

    fn measure(&self, zone: &SignedZone, folder: &Path) -> anyhow::Result<Outcome> {
        let bar = bar(zone.len() as u64);
        bar.enable_steady_tick(Duration::from_millis(200));
        let home = folder.join("replica-0");
        if !home.exists() {
            self.deal(zone, folder, &bar)?;
        }
        let rows = fill(&home, zone, &bar)?;
        bar.set_message("starting the replica");
        let config = ReplicaConfig::read(&home.join("replica.toml"))?;
        let questions = questions(zone);
        anyhow::ensure!(!questions.is_empty(), "{} has no A record to query", zone.apex());
        let mut replica = Process::start(&std::env::current_exe()?, &home)?;
        let outcome = replica.watch(config.listen.dns, config.listen.http, &questions, rows);
        bar.finish_and_clear();
        outcome
    }

    /// Keys of a network whose genesis has the apex only.
    fn deal(&self, zone: &SignedZone, folder: &Path, bar: &ProgressBar) -> anyhow::Result<()> {
        let file = ZoneFile { apex: zone.apex().clone(), records: records(zone, |name| name == zone.apex()) };
        deal(folder, file, self.port_base, &|what| bar.set_message(what.to_owned()))
    }
}

/// What an owner, or the registry, wrote at these names.
fn records(zone: &SignedZone, of: impl Fn(&Name) -> bool) -> BTreeMap<(Name, Rtype), torrens_zone::rrset::Rrset> {
    const MADE: [Rtype; 6] = [Rtype::NSEC, Rtype::NSEC3, Rtype::NSEC3PARAM, Rtype::DNSKEY, Rtype::RRSIG, Rtype::ZONEMD];
    let nodes = zone.nodes().map(|node| (node.owner().to_name(), node)).filter(|(name, _)| of(name));
    let written = nodes.flat_map(|(name, node)| {
        let rrsets = node.rrsets().filter(|rrset| !MADE.contains(&rrset.rtype)).map(RrsetRef::rrset);
        rrsets.map(move |rrset| ((name.clone(), rrset.rtype), rrset)).collect::<Vec<_>>()
    });
    written.collect()
}

/// Writes what the replica would hold; how many rows these are.
fn fill(home: &Path, zone: &SignedZone, bar: &ProgressBar) -> anyhow::Result<u64> {
    let config = ReplicaConfig::read(&home.join("replica.toml"))?;
    let mut store = RocksStore::open_any(&config.data)?;
    let genesis = Genesis::from_bytes(&store.genesis()?)?;
    if store.local(Local::Sum)?.is_some() {
        // Kept from an earlier run.
        return Ok(0);
    }
    bar.set_message("creating titles");
    let file = ZoneFile { apex: zone.apex().clone(), records: records(zone, |_| true) };
    let (_, titles) = Directory::genesis(vec![file], genesis.registry, genesis.created)?;
    let (_, start) = Machine::genesis(&genesis)?;
    let titles = titles.into_iter().filter(|row| row.table != Table::Meta);
    let published = zone.nodes().flat_map(|node| {
        bar.inc(1);
        let name = node.owner().to_name();
        let row = |rrset: RrsetRef<'_>| {
            let key = signed_key(zone.apex(), &name, rrset.rtype);
            Row::put(Table::Signed, key, codec::encode(&rrset.to_signed()))
        };
        node.rrsets().map(row).collect::<Vec<_>>()
    });
    bar.set_message("writing the replica's database");
    let mut tree = StateTree::default();
    let mut rows = start.into_iter().chain(titles).chain(published).inspect(|row| tree.apply(row)).peekable();
    while rows.peek().is_some() {
        let rows = rows.by_ref().take(ROWS_AT_A_TIME).collect();
        store.commit(Batch { rows, ..Batch::default() }, Durability::Lazy)?;
    }
    drop(rows);
    let local = tree.local_sums().into();
    store.commit(Batch { local, ..Batch::default() }, Durability::Sync)?;
    Ok(tree.rows())
}

/// Queries for addresses all over the zone.
fn questions(zone: &SignedZone) -> Vec<Vec<u8>> {
    let nodes = (0..ASKED).filter_map(|at| zone.at(at * zone.len() / ASKED)).filter(|node| node.has(Rtype::A));
    (0..).zip(nodes).map(|(id, node)| query(id, &node.owner().to_name())).collect()
}

/// The replica. Dropped, it is stopped.
pub struct Process {
    child: Child,
    began: Instant,
}

impl Process {
    pub fn start(program: &Path, home: &Path) -> anyhow::Result<Self> {
        let log = fs::File::create(home.join("log"))?;
        let mut command = Command::new(program);
        command.arg("replica").arg("--dir").arg(home).arg("--until-stdin-ends");
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(log);
        let began = Instant::now();
        Ok(Self { child: command.spawn()?, began })
    }

    /// What it takes, in KiB, once it has read its state.
    pub fn resident(&mut self, http: SocketAddr) -> anyhow::Result<u64> {
        while !has_read_all(http) {
            anyhow::ensure!(self.child.try_wait()?.is_none(), "the replica exited");
            anyhow::ensure!(self.began.elapsed() < PATIENCE, "the replica did not start within {PATIENCE:?}");
            std::thread::sleep(Duration::from_millis(100));
        }
        Ok(resident_kib(self.child.id()))
    }

    fn watch(
        &mut self,
        dns: SocketAddr,
        http: SocketAddr,
        questions: &[Vec<u8>],
        rows: u64,
    ) -> anyhow::Result<Outcome> {
        let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
        socket.set_read_timeout(Some(Duration::from_millis(20)))?;
        let (mut first, mut asked, mut answered) = (None, 0, 0);
        for question in questions.iter().cycle() {
            anyhow::ensure!(self.began.elapsed() < PATIENCE, "the replica did not start within {PATIENCE:?}");
            if let Some(status) = self.child.try_wait()? {
                anyhow::bail!("the replica exited ({status}); run with --keep DIR and read DIR/replica-0/log");
            }
            let has_answer = ask(&socket, dns, question);
            if has_answer {
                first.get_or_insert(self.began.elapsed());
            }
            if first.is_some() {
                asked += 1;
                answered += u64::from(has_answer);
            }
            if let Some(first) = first.filter(|_| has_read_all(http)) {
                let (whole, resident_kib) = (self.began.elapsed(), resident_kib(self.child.id()));
                return Ok(Outcome { first, whole, asked, answered, rows, resident_kib });
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        anyhow::bail!("no names to query")
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        drop(self.child.stdin.take());
        // It may have ended already.
        let _ = self.child.wait();
    }
}

/// Whether the API speaks of the state: it says 503 before all is read.
fn has_read_all(http: SocketAddr) -> bool {
    let exchange = || {
        let mut stream = TcpStream::connect(http)?;
        stream.write_all(b"GET /v1/head HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n")?;
        let mut status = [0; 12];
        stream.read_exact(&mut status).map(|()| status)
    };
    exchange().is_ok_and(|status: [u8; 12]| !status.ends_with(b"503"))
}

/// Whether there is an answer, with data.
fn ask(socket: &UdpSocket, server: SocketAddr, question: &[u8]) -> bool {
    const RCODE_AND_ANSWERS: [u8; 3] = [0, 0, 1];
    let mut answer = [0; MAX_UDP_RESPONSE as usize];
    if socket.send_to(question, server).is_err() {
        return false;
    }
    while let Ok((length, _)) = socket.recv_from(&mut answer) {
        if answer[..length].starts_with(&question[..2]) {
            let [_, _, _, flags, _, _, high, low, ..] = answer;
            return [flags & 15, high, low.min(1)] == RCODE_AND_ANSWERS;
        }
    }
    false
}

fn report(names: usize, outcome: &Outcome) -> Report {
    let Outcome { first, whole, asked, answered, rows, resident_kib } = outcome;
    let seconds = |time: &Duration| round(time.as_secs_f64(), 100.0);
    let mib = round(*resident_kib as f64 / 1024.0, 1.0);
    let json = json!({
        "names": names, "rows": rows, "first_answer_seconds": seconds(first), "all_read_seconds": seconds(whole),
        "asked_meanwhile": asked, "answered_meanwhile": answered, "resident_mib": mib,
    });
    let text = format!(
        "{names} names: first answer after {} s, state loaded after {} s\nanswered {answered} of {asked} queries while loading\n\
         resident memory: {mib} MiB\n",
        seconds(first),
        seconds(whole),
    );
    Report::accepted(text, json)
}
