//! Compares a replicated key-value service with etcd on this machine. `benches/README.md` describes the method.

mod engine;
mod etcd;
mod load;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, bail};
use clap::{Parser, value_parser};
use serde::Serialize;

use self::engine::Engine;
use self::etcd::Etcd;
use self::load::{Load, Measurement, Target};

const EXAMPLES: &str = "\
Examples:
  cargo bench -p torrens-engine --bench kv
  cargo bench -p torrens-engine --bench kv -- --etcd /opt/etcd/bin/etcd --clients 1,16,256 --seconds 20 --json

Both systems keep their data in the temporary directory. Set TMPDIR to choose the disk, and do not use a tmpfs.";

/// Compare a key-value service on four replicas with a three-node etcd cluster, both with fsync
#[derive(Parser)]
#[command(name = "kv", after_help = EXAMPLES)]
struct Options {
    /// Path of the etcd server
    #[arg(long, env = "ETCD", default_value = "etcd", value_name = "PATH")]
    etcd: PathBuf,
    /// Numbers of concurrent clients to measure
    #[arg(long, default_value = "1,256", value_delimiter = ',', value_name = "N,...")]
    #[arg(value_parser = value_parser!(u16).range(1..=1024))]
    clients: Vec<u16>,
    /// Duration of each measurement, after a warm-up that is a fifth as long
    #[arg(long, default_value_t = 5, value_name = "N", value_parser = value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// Runs of each system, in alternation; the run with the median rate is reported
    #[arg(long, default_value_t = 3, value_name = "N", value_parser = value_parser!(u8).range(1..))]
    rounds: u8,
    /// Number of distinct keys, each of 8 bytes
    #[arg(long, default_value_t = 100_000, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    keys: u64,
    /// Size of each value
    #[arg(long, default_value_t = 256, value_name = "BYTES", value_parser = value_parser!(u16).range(8..=16_384))]
    value_size: u16,
    /// Print one JSON object instead of a Markdown table
    #[arg(long)]
    json: bool,
    /// Passed by Cargo to every benchmark
    #[arg(long = "bench", hide = true)]
    _bench: bool,
}

#[derive(Serialize)]
struct Report {
    etcd_version: String,
    cores: usize,
    key_size: usize,
    value_size: u16,
    seconds: u64,
    rounds: u8,
    results: Vec<Comparison>,
}

#[derive(Serialize)]
struct Comparison {
    clients: u16,
    torrens: Measurement,
    etcd: Measurement,
    /// Torrens's rate divided by etcd's.
    ratio: f64,
}

// The load generator has the main thread to itself, so that its CPU time can be told from the servers'.
#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let options = Options::parse();
    let report = tokio::select! {
        report = compare(&options) => report?,
        _ = tokio::signal::ctrl_c() => bail!("interrupted"),
    };
    if options.json {
        println!("{}", serde_json::to_string_pretty(&report)?);
    } else {
        print_table(&report);
    }
    Ok(())
}

async fn compare(options: &Options) -> Result<Report> {
    let etcd_version = etcd::version(&options.etcd)?;
    if cfg!(debug_assertions) {
        eprintln!("warning: this is a debug build, so the figures are not representative");
    }
    let (mut ours, mut theirs) = (Vec::new(), Vec::new());
    for round in 1..=options.rounds {
        eprintln!("round {round} of {}: Torrens", options.rounds);
        ours.push(measure(Engine::start().await?, options).await?);
        eprintln!("round {round} of {}: etcd", options.rounds);
        theirs.push(measure(Etcd::start(&options.etcd).await?, options).await?);
    }
    let results = options.clients.iter().enumerate().map(|(level, &clients)| {
        let (torrens, etcd) = (median(&ours, level), median(&theirs, level));
        Comparison { clients, torrens, etcd, ratio: torrens.writes_per_second / etcd.writes_per_second }
    });
    Ok(Report {
        etcd_version,
        cores: std::thread::available_parallelism()?.get(),
        key_size: size_of::<load::Key>(),
        value_size: options.value_size,
        seconds: options.seconds,
        rounds: options.rounds,
        results: results.collect(),
    })
}

/// Measures each number of clients, and then stops the cluster.
async fn measure(target: impl Target, options: &Options) -> Result<Vec<Measurement>> {
    let load = Load::new(options.keys, options.value_size.into());
    let duration = Duration::from_secs(options.seconds);
    let mut measurements = Vec::new();
    for &clients in &options.clients {
        load.run(&target, clients, duration / 5).await?;
        let measurement = load.run(&target, clients, duration).await?;
        eprintln!("  {clients} concurrent: {:.0} writes per second", measurement.writes_per_second);
        measurements.push(measurement);
    }
    load.check(&target).await?;
    Ok(measurements)
}

fn median(rounds: &[Vec<Measurement>], level: usize) -> Measurement {
    let mut runs: Vec<Measurement> = rounds.iter().map(|round| round[level]).collect();
    runs.sort_by(|a, b| a.writes_per_second.total_cmp(&b.writes_per_second));
    runs[runs.len() / 2]
}

fn print_table(report: &Report) {
    let Report { etcd_version, cores, key_size, value_size, seconds, rounds, results } = report;
    println!(
        "{cores} cores, etcd {etcd_version}, keys of {key_size} bytes, values of {value_size} bytes, \
         median of {rounds} × {seconds} s.\n"
    );
    println!(
        "| Clients | System | Writes per second | Ratio | p50 | p99 | CPU per write, servers | CPU per write, client |"
    );
    println!("|--:|---|--:|--:|--:|--:|--:|--:|");
    for Comparison { clients, torrens, etcd, ratio } in results {
        for (system, it, ratio) in [("Torrens", torrens, format!("{ratio:.2}")), ("etcd", etcd, String::new())] {
            println!(
                "| {clients} | {system} | {:.0} | {ratio} | {:.1} ms | {:.1} ms | {:.0} µs | {:.0} µs |",
                it.writes_per_second, it.p50_ms, it.p99_ms, it.server_cpu_us, it.client_cpu_us
            );
        }
    }
}
