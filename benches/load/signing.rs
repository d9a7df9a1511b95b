//! `cargo bench --bench load -- signing`

use std::fmt::Write as _;
use std::fs;
use std::net::Ipv4Addr;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use serde_json::json;
use torrens::cli::bench::network::{Network, pids};
use torrens::cli::bench::usage::Cpu;
use torrens::cli::bench::{broken, round};
use torrens::cli::output::{Failure, Report};
use torrens::limits::BENCH_PORT_BASE;

use crate::{REPLICAS, binary};

const IDLE: Duration = Duration::from_secs(10);

/// Measure the time, CPU, log volume and memory that signing a new zone takes
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Starts a testbed from an empty directory and waits until it is ready. Each name needs three signatures (A, KEY and NSEC).
Every block goes to three peers, so the log volume is a third of the loopback traffic; nothing else may use
loopback meanwhile.

Example:
  cargo bench --bench load -- signing --names 10000 --algorithm ecdsap256sha256,ed25519")]
pub struct Args {
    /// Names in the zone, with one address each
    #[arg(long, value_name = "N", default_value_t = 10_000)]
    names: u32,
    /// DNSSEC algorithm; each value in a list is a separate run
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', default_value = "ecdsap256sha256,ed25519",
          value_parser = ["ecdsap256sha256", "ed25519"])]
    algorithm: Vec<String>,
    /// First port of the testbed
    #[arg(long, value_name = "P", default_value_t = BENCH_PORT_BASE)]
    port_base: u16,
}

impl Args {
    pub fn run(self) -> Result<Report, Failure> {
        let (mut text, mut runs) = (String::new(), Vec::new());
        for algorithm in &self.algorithm {
            runs.push(self.measure(algorithm, &mut text).map_err(|error| broken(format!("{error:#}")))?);
        }
        Ok(Report::accepted(text, json!({ "names": self.names, "runs": runs })))
    }

    fn measure(&self, algorithm: &str, text: &mut String) -> anyhow::Result<serde_json::Value> {
        let folder = tempfile::tempdir()?;
        let mut records =
            String::from("$ORIGIN names.example.\n$TTL 1h\n@ SOA ns host 1 1h 10m 1d 5m\n@ NS ns\nns A 192.0.2.53\n");
        for number in 0..self.names {
            writeln!(records, "host{number} A {}", Ipv4Addr::from(0x0a00_0000 | number))?;
        }
        let (zone, policy) = (folder.path().join("zone"), folder.path().join("policy.toml"));
        fs::write(&zone, records)?;
        fs::write(&policy, format!("[default]\nalgorithm = \"{algorithm}\"\n"))?;
        let options = ["--zone".as_ref(), zone.as_os_str(), "--policy".as_ref(), policy.as_os_str()];

        let (traffic, started) = (loopback_bytes()?, Instant::now());
        let network = Network::start_with(binary(), REPLICAS, self.port_base, &options)?;
        let seconds = round(started.elapsed().as_secs_f64(), 10.0);
        let log_bytes = (loopback_bytes()? - traffic) / (REPLICAS as u64 - 1);
        let directory = network.cluster_file().with_file_name("");
        let pids: Vec<u32> = pids(&directory, REPLICAS).into_iter().flatten().collect();
        let cpu_us = || pids.iter().map(|pid| Cpu::of(*pid).total() as f64).sum::<f64>() / REPLICAS as f64;
        let signatures = 3 * u64::from(self.names.max(1));
        let cpu_ms = round(cpu_us() / 1000.0 / signatures as f64, 100.0);
        let peak_mib = pids.iter().filter_map(|pid| peak_kib(*pid)).max().context("no replica is running")? / 1024;

        // Lets compaction and the last state root finish.
        std::thread::sleep(IDLE);
        let before = cpu_us();
        std::thread::sleep(IDLE);
        let idle = round((cpu_us() - before) / IDLE.as_micros() as f64 * 100.0, 100.0);
        writeln!(
            text,
            "{algorithm}: {seconds} s; per signature {cpu_ms} ms of CPU per replica and {} bytes of log; {} MB of log in all; \
             peak memory {peak_mib} MiB; {idle}% of a core when idle",
            log_bytes / signatures,
            log_bytes / 1_000_000,
        )?;
        Ok(json!({
            "algorithm": algorithm, "seconds": seconds, "cpu_ms_per_signature": cpu_ms, "log_bytes": log_bytes,
            "peak_mib": peak_mib, "idle_cpu_percent": idle,
        }))
    }
}

fn loopback_bytes() -> anyhow::Result<u64> {
    let devices = fs::read_to_string("/proc/net/dev")?;
    let counters = devices.lines().find_map(|line| line.trim_start().strip_prefix("lo:"));
    counters.and_then(|counters| counters.split_whitespace().next()?.parse().ok()).context("no loopback device")
}

fn peak_kib(pid: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?.split_whitespace().next()?.parse().ok()
}
