//! `cargo bench --bench load -- history`

use std::ops::Range;
use std::time::{Duration, Instant};

use serde_json::json;
use torrens::cli::bench::{bar, broken, round};
use torrens::cli::output::{Failure, Report};
use torrens::codec;
use torrens::crypto::digest::hash;
use torrens::crypto::ed25519::PublicKey;
use torrens::directory::state::history_key;
use torrens::directory::title::{Event, HistoryEntry};
use torrens::limits::BENCH_PORT_BASE;
use torrens::rows::{Row, Table};
use torrens::zone::name::Name;
use torrens::zone::rrset::Rtype;
use torrens_store::internal::HistoryIndexer;

use crate::certificates::Network;
use crate::titles;

/// Compare start-up time and memory with those at ten times the history
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Fills one replica's database, and starts the replica five times at each size. Reports the medians.

Example:
  cargo bench --bench load -- history --titles 20000 --changes 10")]
pub struct Args {
    /// Number of titles
    #[arg(long, value_name = "N", default_value_t = 100_000)]
    titles: u64,
    /// Changes of each title in the smaller history
    #[arg(long, value_name = "N", default_value_t = 10)]
    changes: u32,
    /// First port of the replica
    #[arg(long, value_name = "P", default_value_t = BENCH_PORT_BASE)]
    port_base: u16,
}

const STARTS: usize = 5;
const TITLES_PER_WRITE: usize = 5000;

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let measured = tokio::task::spawn_blocking(move || self.measure()).await.map_err(broken)?;
        measured.map_err(|error| broken(format!("{error:#}")))
    }

    fn measure(&self) -> anyhow::Result<Report> {
        let (folder, bar, changes) = (tempfile::tempdir()?, bar(3 * self.titles), u64::from(self.changes));
        let mut network = Network::deal(&folder.path().join("cluster"), self.port_base, &bar)?;
        let rows = titles::rows(self.titles, &network.genesis, &bar)?;
        let names = rows.iter().filter(|row| row.table == Table::Title).map(|row| Name::from_wire(&row.key));
        let names = names.collect::<Result<Vec<_>, _>>()?;
        network.write(rows)?;
        let mut grow = |sequences: Range<u64>| -> anyhow::Result<(f64, u64)> {
            bar.set_message(format!("{} changes per title", sequences.end));
            for names in names.chunks(TITLES_PER_WRITE) {
                let changes = names.iter().flat_map(|name| sequences.clone().map(move |sequence| (name, sequence)));
                let rows = changes.map(|(name, sequence)| change(&network, name, sequence)).collect();
                network.write(rows)?;
                bar.inc(names.len() as u64);
            }
            // A running replica does this as its history grows.
            if let Some(index) = HistoryIndexer::default().due(&network.store()?, &network.tree) {
                index.write()?;
            }
            median_start(&network).map(|(time, mib)| (round(time.as_secs_f64(), 100.0), mib))
        };
        let ((seconds, mib), (more_seconds, more_mib)) = (grow(0..changes)?, grow(changes..10 * changes)?);
        bar.finish_and_clear();
        let (time, memory) = (round(more_seconds / seconds, 100.0), round(more_mib as f64 / mib as f64, 100.0));
        let text = format!(
            "{changes} changes per title: {seconds} s, {mib} MiB\n\
             ten times as many: {more_seconds} s ({time} times), {more_mib} MiB ({memory} times)\n"
        );
        let json = json!({
            "seconds": [seconds, more_seconds], "resident_mib": [mib, more_mib], "time_ratio": time, "memory_ratio": memory,
        });
        Ok(Report::accepted(text, json))
    }
}

fn change(network: &Network, title: &Name, sequence: u64) -> Row {
    let key = history_key(title, sequence);
    let (digest, event) =
        (hash("torrens bench head", &[&key]), Event::RecordsSet { changed: vec![(title.clone(), Rtype::A)] });
    let entry = HistoryEntry {
        sequence,
        position: sequence,
        time: network.genesis.created,
        digest,
        signer: PublicKey(digest.0),
        event,
    };
    Row::put(Table::History, key, codec::encode(&entry))
}

fn median_start(network: &Network) -> anyhow::Result<(Duration, u64)> {
    let (mut times, mut sizes) = (Vec::new(), Vec::new());
    for _ in 0..STARTS {
        let began = Instant::now();
        let (_replica, mib) = network.start()?;
        times.push(began.elapsed());
        sizes.push(mib);
    }
    times.sort();
    sizes.sort();
    Ok((times[STARTS / 2], sizes[STARTS / 2]))
}
