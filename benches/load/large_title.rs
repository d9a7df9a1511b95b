//! `cargo bench --bench load -- large-title`

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use indicatif::ProgressBar;
use serde_json::{Value, json};
use torrens::cli::bench::{bar, broken, round};
use torrens::cli::output::{Failure, Report};
use torrens::config::SecretBundle;
use torrens::crypto::ed25519::SecretKey;
use torrens::crypto::frost::FrostSecret;
use torrens::directory::operation::{Action, Operation, RecordChange, SignedOperation};
use torrens::directory::publish::owner_key;
use torrens::limits::{BENCH_PORT_BASE, NONCES_AHEAD};
use torrens::order::{Commit, Header, OrderPublic, VerifiedBlock};
use torrens::replica::genesis::Genesis;
use torrens::replica::machine::Machine;
use torrens::replica::payload::Payload;
use torrens::rows::{Row, Table, row_bytes};
use torrens::signing::{Assignment, Signer};
use torrens::store::tree::StateTree;
use torrens::time::Timestamp;
use torrens::zone::name::Name;
use torrens::zone::rrset::{Rrset, Rtype};

use crate::certificates::{Network, empty_commit};

/// Measure the cost of one change in titles of different sizes, and memory per host
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Signs a zone that has one title of each size, then changes one address at a time, taking the titles in turn. Times are
medians and cover one replica's state machine and state root, without consensus, signature shares or the disk. The
first figures are for the commit that executes the change, the others for all commits until it is published. Memory is
the resident size of a replica that loads these titles and their signed records.

Example:
  cargo bench --bench load -- large-title --hosts 10,10000")]
pub struct Args {
    /// Hosts in each title, with one address each; ratios are relative to the first title
    #[arg(long, value_name = "N,...", value_delimiter = ',', default_value = "10,10000,100000",
          value_parser = clap::value_parser!(u32).range(1..))]
    hosts: Vec<u32>,
    /// Changes to each title
    #[arg(long, value_name = "N", default_value_t = 200, value_parser = clap::value_parser!(u32).range(1..))]
    changes: u32,
    /// First port of the replica
    #[arg(long, value_name = "P", default_value_t = BENCH_PORT_BASE)]
    port_base: u16,
}

/// Commits after which a change that is still unpublished counts as a failure.
const PATIENCE: usize = 100;

#[derive(Clone, Copy, Default)]
struct Cost {
    time: Duration,
    bytes: usize,
}

/// One state machine, and the signers of all replicas.
struct Cluster {
    machine: Machine,
    tree: StateTree,
    public: OrderPublic,
    members: Vec<(SecretBundle, Signer)>,
    assignments: Vec<Assignment>,
    /// The rows of titles and signed records, for the replica whose memory is measured.
    rows: Vec<Row>,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let folder = std::env::temp_dir().join(format!("torrens-bench-large-title-{}", std::process::id()));
        let measured = {
            let folder = folder.clone();
            tokio::task::spawn_blocking(move || self.measure(&folder)).await.map_err(broken)?
        };
        // A failed run may not have created it.
        let _ = fs::remove_dir_all(&folder);
        measured.map_err(|error| broken(format!("{error:#}")))
    }

    fn measure(&self, folder: &Path) -> anyhow::Result<Report> {
        let bar = bar(u64::from(self.changes));
        bar.enable_steady_tick(Duration::from_millis(200));
        let mut network = Network::deal(folder, self.port_base, &bar)?;
        let empty = network.resident_mib()?;

        let (owner, mut genesis) = (SecretKey::from_seed(&[7; 32]), network.genesis.clone());
        let zone = &mut genesis.zones[0];
        let mut titles = Vec::new();
        for (index, &hosts) in self.hosts.iter().enumerate() {
            let title = zone.apex.child(format!("title{index}").as_bytes())?;
            zone.records.push((title.clone(), owner_key(&owner.public())));
            for number in 0..hosts {
                zone.records.push((host(&title, number)?, address(0)));
            }
            titles.push(title);
        }
        let mut cluster = Cluster::found(&genesis, folder, &bar)?;
        bar.set_message("memory");
        network.write(std::mem::take(&mut cluster.rows))?;
        let full = network.resident_mib()?;

        bar.set_message("changes");
        let mut costs = vec![Vec::new(); titles.len()];
        for change in 1..=self.changes {
            for ((title, &hosts), costs) in titles.iter().zip(&self.hosts).zip(&mut costs) {
                let name = host(title, change.wrapping_mul(7919) % hosts)?;
                costs.push(cluster.change(title, RecordChange::Put { name, rrset: address(change) }, &owner)?);
            }
            bar.inc(1);
        }
        bar.finish_and_clear();
        Ok(self.report(&costs, full.saturating_sub(empty)))
    }

    fn report(&self, costs: &[Vec<[Cost; 2]>], mib: u64) -> Report {
        let (mut text, mut titles) = (String::new(), Vec::new());
        for (hosts, of_title) in self.hosts.iter().zip(costs) {
            let mut figures = json!({ "hosts": hosts });
            text += &format!("{hosts} hosts:\n");
            for (index, stage) in ["executed", "published"].into_iter().enumerate() {
                let (cost, base) = (median(of_title, index), median(&costs[0], index));
                let (micros, bytes) = (cost.time.as_micros() as u64, cost.bytes);
                let time_ratio = round(cost.time.as_secs_f64() / base.time.as_secs_f64(), 100.0);
                let bytes_ratio = round(bytes as f64 / base.bytes as f64, 100.0);
                text +=
                    &format!("  {stage:<9}  {micros} µs ({time_ratio} ×), {bytes} bytes written ({bytes_ratio} ×)\n");
                figures[stage] =
                    json!({ "us": micros, "time_ratio": time_ratio, "bytes": bytes, "bytes_ratio": bytes_ratio });
            }
            titles.push(figures);
        }
        let per_host = mib * 1024 * 1024 / self.hosts.iter().copied().map(u64::from).sum::<u64>();
        text += &format!("memory: {mib} MiB, {per_host} bytes per host\n");
        Report::accepted(text, json!({ "titles": Value::from(titles), "bytes_per_host": per_host }))
    }
}

impl Cluster {
    /// Signs the first version of the zone with the keys in `folder`.
    fn found(genesis: &Genesis, folder: &Path, bar: &ProgressBar) -> anyhow::Result<Self> {
        let (zone, committee) = (&genesis.zones[0], &genesis.committee);
        let mut members = Vec::new();
        for id in committee.ids() {
            let secrets = SecretBundle::read(&folder.join(format!("replica-{}/secrets.key", id.0)))?;
            let share = secrets.zone_shares.get(&zone.apex).context("no key share for the zone")?;
            let share = FrostSecret::from_bytes(id, share.as_slice().try_into()?, &zone.key)?;
            members.push((secrets, Signer::new(id, 1, BTreeMap::from([(zone.apex.clone(), share)]), None)));
        }
        let (identities, coin) = (genesis.identities.clone(), genesis.coin.clone());
        let public = OrderPublic::new(committee.clone(), genesis.network(), 0, identities, coin)?;
        let (machine, mut rows) = Machine::genesis(genesis)?;
        let mut tree = StateTree::default();
        rows.iter().for_each(|row| tree.apply(row));
        rows.retain(|row| row.table == Table::Title);
        let mut cluster = Self { machine, tree, public, members, assignments: Vec::new(), rows };
        loop {
            let Some((_, done, total)) = cluster.machine.long_signings().next() else { return Ok(cluster) };
            bar.set_message(format!("{done} of {total} signatures"));
            let (_, rows) = cluster.commit(None)?;
            cluster.rows.extend(rows.into_iter().filter(|row| row.table == Table::Signed));
        }
    }

    /// The cost of the commit that executes a change, and of all commits until it is published.
    fn change(&mut self, title: &Name, change: RecordChange, owner: &SecretKey) -> anyhow::Result<[Cost; 2]> {
        let current = self.machine.directory().title(title).context("the title is missing")?;
        let operation = Operation {
            network: self.machine.network(),
            zone: current.zone.clone(),
            title: title.clone(),
            sequence: current.sequence + 1,
            previous: current.head,
            valid_until: self.machine.progress().agreed_time.later_by(60),
            action: Action::Set { changes: vec![change] },
        };
        let bytes = operation.sign(owner).to_bytes();
        let digest = SignedOperation::digest_of_bytes(&bytes);
        let (executed, _) = self.commit(Some(bytes))?;
        ensure!(self.machine.accepted(&digest), "a change to {title} was refused");
        let mut total = executed;
        for _ in 0..PATIENCE {
            if self.machine.snapshot().unshown.values().all(|titles| titles.is_empty()) {
                return Ok([executed, total]);
            }
            let (cost, _) = self.commit(None)?;
            total = Cost { time: total.time + cost.time, bytes: total.bytes + cost.bytes };
        }
        anyhow::bail!("a change to {title} was not published")
    }

    /// Executes a commit with `operation` and with the shares and nonces that are due.
    fn commit(&mut self, mut operation: Option<Vec<u8>>) -> anyhow::Result<(Cost, Vec<Row>)> {
        let progress = self.machine.progress();
        let (height, timestamp) = (progress.height + 1, Timestamp(progress.agreed_time.0 + 10));
        let scheduler = self.machine.scheduler();
        let mut blocks = Vec::new();
        for (secrets, signer) in &mut self.members {
            let shares = self.assignments.iter().filter_map(|assignment| signer.sign(assignment)).collect();
            // These keys are deleted after the run, so their nonces need no fresh randomness.
            let nonces = signer.refill(scheduler, scheduler.nonces_due().max(NONCES_AHEAD), height, &[7; 32]);
            let payload =
                Payload { operations: operation.take().into_iter().collect(), nonces, shares, ..Payload::default() };
            // A block of the first round needs no parents.
            let (parents, coin) = Default::default();
            let header = Header { epoch: 0, round: 1, author: secrets.id, parents, coin, timestamp, gap: false };
            let bytes = VerifiedBlock::forge(&self.public, header, &payload.to_bytes(), &secrets.identity);
            blocks.push(Arc::new(VerifiedBlock::verify(&self.public, bytes)?));
        }
        let commit = Commit { blocks, ..empty_commit(height, timestamp) };
        let began = Instant::now();
        let executed = self.machine.execute(&commit);
        executed.rows.iter().for_each(|row| self.tree.apply(row));
        self.tree.root();
        let time = began.elapsed();
        ensure!(executed.faults.is_empty(), "{:?}", executed.faults);
        self.assignments = executed.assignments;
        let bytes = executed.rows.iter().map(|row| row_bytes(&row.key, row.value.as_deref().unwrap_or_default())).sum();
        Ok((Cost { time, bytes }, executed.rows))
    }
}

fn host(title: &Name, number: u32) -> anyhow::Result<Name> {
    Ok(title.child(format!("host{number:06}").as_bytes())?)
}

fn address(number: u32) -> Rrset {
    Rrset::new(Rtype::A, 300, vec![(0x0a00_0000 | number).to_be_bytes().to_vec()])
}

/// The median time and the median size of one stage.
fn median(costs: &[[Cost; 2]], stage: usize) -> Cost {
    let (mut times, mut sizes): (Vec<_>, Vec<_>) = costs.iter().map(|it| (it[stage].time, it[stage].bytes)).unzip();
    times.sort_unstable();
    sizes.sort_unstable();
    Cost { time: times[times.len() / 2], bytes: sizes[sizes.len() / 2] }
}
