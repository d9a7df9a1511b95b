//! `cargo bench --bench load -- titles`

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use indicatif::ProgressBar;
use serde_json::json;
use torrens::cli::bench::{Spread, bar, broken, round};
use torrens::cli::output::{Failure, Report};
use torrens::codec;
use torrens::crypto::digest::{Digest, hash};
use torrens::crypto::ed25519::PublicKey;
use torrens::directory::expiry::{Expiry, Period};
use torrens::directory::protection::{KeySet, Protected, Protection};
use torrens::directory::title::Title;
use torrens::limits::BENCH_PORT_BASE;
use torrens::replica::genesis::Genesis;
use torrens::rows::{Row, Table};
use torrens::time::Timestamp;
use torrens::zone::name::Name;
use torrens::zone::rrset::{Rrset, Rtype};

use crate::certificates::{Network, empty_commit};

/// Measure memory per title, and commit time when many locked titles expire at once
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Fills one replica's database, starts the replica and reports its resident memory. Then measures the CPU time of empty
commits, including the state root, before and after the titles expire. Each zone version removes a limited number of
titles, so the first commits after expiry take longest.

Example:
  CARGO_PROFILE_DEV_OPT_LEVEL=1 cargo bench --profile dev --bench load -- titles --titles 100000")]
pub struct Args {
    /// Number of titles, each with an address record, an expiry date and a lock
    #[arg(long, value_name = "N", default_value_t = 1_000_000)]
    titles: u64,
    /// Number of times to load the state and let the titles expire
    #[arg(long, value_name = "N", default_value_t = 5)]
    rounds: u64,
    /// First port of the replica
    #[arg(long, value_name = "P", default_value_t = BENCH_PORT_BASE)]
    port_base: u16,
}

/// Commits before the end, and after it: then as many titles wait for the zone's next version as may.
const COMMITS: u64 = 2;
/// Milliseconds from the beginning of the network to the end of all terms.
const TERM_MS: u64 = 3_600_000;
const MONTH: u32 = 30 * 86_400;

/// How long commits took.
#[derive(Default)]
struct Commits {
    before: Vec<Duration>,
    after: Vec<Duration>,
    /// Rows that the longest of these changed.
    rows: usize,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let folder = std::env::temp_dir().join(format!("torrens-bench-titles-{}", std::process::id()));
        let measured = {
            let folder = folder.clone();
            tokio::task::spawn_blocking(move || self.measure(&folder)).await.map_err(broken)?
        };
        // What could not be measured may not have made it.
        let _ = fs::remove_dir_all(&folder);
        measured.map_err(|error| broken(format!("{error:#}")))
    }

    fn measure(&self, folder: &Path) -> anyhow::Result<Report> {
        let bar = bar(self.titles);
        bar.enable_steady_tick(Duration::from_millis(200));
        let mut network = Network::deal(folder, self.port_base, &bar)?;
        let empty = network.resident_mib()?;
        bar.set_message("titles");
        let rows = rows(self.titles, &network.genesis, &bar)?;
        network.write(rows)?;
        bar.set_message("memory");
        let full = network.resident_mib()?;
        let mut commits = Commits::default();
        for number in 0..self.rounds {
            bar.set_message(format!("expiring titles, round {number} of {}", self.rounds));
            commits.run(&network)?;
        }
        bar.finish_and_clear();
        let bytes = full.saturating_sub(empty) * 1024 * 1024 / self.titles.max(1);
        let ms = |times: &[Duration], percent| Spread::new(times.iter().copied()).percentile_ms(percent);
        let [before, after, longest] = [ms(&commits.before, 50), ms(&commits.after, 50), ms(&commits.after, 100)]
            .map(|ms| round(ms.unwrap_or_default(), 10.0));
        let titles = self.titles;
        let text = format!(
            "{titles} locked titles with expiry dates: {full} MiB, {bytes} bytes each\na commit takes {before} ms before \
             expiry (median), {after} ms after and {longest} ms at most, with {} rows\n",
            commits.rows
        );
        let json = json!({
            "titles": titles, "resident_mib": full, "resident_mib_without": empty, "bytes_for_each": bytes,
            "commit_ms": before, "commit_ms_ending": after, "commit_ms_ending_most": longest, "rows": commits.rows,
        });
        Ok(Report::accepted(text, json))
    }
}

pub fn rows(titles: u64, genesis: &Genesis, bar: &ProgressBar) -> anyhow::Result<Vec<Row>> {
    let zone = &genesis.zones[0].apex;
    let ends = Timestamp(genesis.created.0 + TERM_MS);
    let expiry = codec::encode(&Expiry { ends, period: Period::Registered { grace: 0, redemption: MONTH } });
    let mut rows = Vec::new();
    for number in 0..titles {
        bar.inc(1);
        let name = Name::parse(&format!("name{number}"), Some(zone))?;
        let key = |of: &str| PublicKey(hash(of, &[&number.to_be_bytes()]).0);
        let owner = key("torrens bench owner");
        let protection = Protection {
            owners: KeySet::one(owner),
            lock: Some(KeySet::one(key("torrens bench lock"))),
            recovery: None,
            locks_records: true,
            delay: Some(MONTH),
            delegates: Vec::new(),
        };
        let protected = Protected { protection, waiting: Vec::new(), decided: [0; 3], acted: Default::default() };
        let address = Rrset::new(Rtype::A, 300, vec![(number as u32).to_be_bytes().to_vec()]);
        let title = Title {
            zone: zone.clone(),
            name: name.clone(),
            owner,
            sequence: 2,
            head: Digest(key("torrens bench head").0),
            since: genesis.created,
            offered_to: None,
            places: 1,
            records: BTreeMap::from([((name.clone(), Rtype::A), address)]).into(),
            protected: None::<Arc<Protected>>,
            hardware: None,
            expiry: None,
        };
        let row = |table, value| Row::put(table, name.as_wire(), value);
        rows.push(row(Table::Title, codec::encode(&title)));
        rows.push(row(Table::Protection, codec::encode(&protected)));
        rows.push(row(Table::Term, expiry.clone()));
    }
    Ok(rows)
}

impl Commits {
    fn run(&mut self, network: &Network) -> anyhow::Result<()> {
        let (mut machine, mut tree) = (network.machine()?, network.tree.clone());
        // A running replica has the one of all rows that did not change.
        tree.root();
        let created = network.genesis.created.0;
        for height in 1..=2 * COMMITS {
            let is_over = height > COMMITS;
            let commit = empty_commit(height, Timestamp(created + height + if is_over { TERM_MS } else { 0 }));
            let began = on_cpu()?;
            let executed = machine.execute(&commit);
            executed.rows.iter().for_each(|row| tree.apply(row));
            tree.root();
            let took = on_cpu()?.saturating_sub(began);
            if is_over && self.after.iter().all(|other| *other < took) {
                self.rows = executed.rows.len();
            }
            if is_over { &mut self.after } else { &mut self.before }.push(took);
        }
        Ok(())
    }
}

/// CPU time of this thread, by proc(5): others may use the machine.
fn on_cpu() -> anyhow::Result<Duration> {
    let spent = fs::read_to_string("/proc/thread-self/schedstat")?;
    let nanoseconds = spent.split_whitespace().next().context("schedstat begins with nanoseconds")?;
    Ok(Duration::from_nanos(nanoseconds.parse()?))
}
