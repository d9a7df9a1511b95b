//! `cargo bench --bench load -- idle-zones`

use std::ffi::OsStr;
use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::json;
use torrens::cli::bench::link::Link;
use torrens::cli::bench::network::Network;
use torrens::cli::bench::{bar, broken, round};
use torrens::cli::output::{Failure, Report, table};
use torrens::limits::{BENCH_PORT_BASE, MAX_CONSTRAINED_ZONES};
use torrens_client::report::{Answer, StatusReport};

use crate::operators::{Testbed, ZONE};
use crate::{REPLICAS, binary};

const BASELINE_ZONES: usize = 2;
/// How long the last zones may take to be signed.
const SIGNING_TIMEOUT: Duration = Duration::from_secs(600);

/// Compare the CPU time per update in clusters with two zones and with many
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Runs `torrens bench update` on one zone. The others have no titles and no heartbeat. The cluster with two zones is measured
before and after the other, and the ratio is to the mean. Zones beyond the 256 of a genesis are added by proposal.

Example:
  cargo bench --profile release --bench load -- idle-zones --zones 1000")]
pub struct Args {
    /// Number of zones in the larger cluster
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = clap::value_parser!(u16).range(2..=1280))]
    zones: u16,
    /// Number of concurrent clients; each value in a list is a separate run
    #[arg(long, value_name = "N,...", value_delimiter = ',', default_value = "1,64")]
    concurrency: Vec<usize>,
    /// Duration of each run
    #[arg(long, value_name = "SECONDS", default_value_t = 10)]
    seconds: u64,
    /// First port of the testbed
    #[arg(long, value_name = "P", default_value_t = BENCH_PORT_BASE)]
    port_base: u16,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        self.compare().await.map_err(|error| broken(format!("{error:#}")))
    }

    async fn compare(&self) -> anyhow::Result<Report> {
        let before = self.measure(BASELINE_ZONES).await?;
        let many = self.measure(self.zones.into()).await?;
        let after = self.measure(BASELINE_ZONES).await?;
        let (mut rows, mut runs) = (Vec::new(), Vec::new());
        for (index, &clients) in self.concurrency.iter().enumerate() {
            let (before, many, after) = (before[index], many[index], after[index]);
            let ratio = round(2.0 * many / (before + after), 100.0);
            rows.push([clients as f64, before, many, after, ratio].map(|figure| figure.to_string()));
            runs.push(
                json!({ "concurrency": clients, "baseline_cpu_us": [before, after], "cpu_us": many, "ratio": ratio }),
            );
        }
        let text = table(["clients", "CPU µs, 2 zones", "many zones", "2 zones again", "ratio"], rows);
        Ok(Report::accepted(text, json!({ "zones": self.zones, "runs": runs })))
    }

    /// The replicas' CPU time per update, for each number of clients.
    async fn measure(&self, zones: usize) -> anyhow::Result<Vec<f64>> {
        let network = self.start(zones).await?;
        let (testbed, mut times) = (Testbed::of(&network)?, Vec::new());
        for clients in &self.concurrency {
            let options =
                format!("bench update --concurrency {clients} --names {} --seconds {}", 2 * clients, self.seconds);
            let report = testbed.torrens(&options.split(' ').collect::<Vec<_>>(), None).await?;
            let run = &report["runs"][0];
            ensure!(run["failures"] == json!({}), "updates failed: {}", run["failures"]);
            times.push(run["cpu_us_per_update"]["replicas"].as_f64().context("no update completed")?);
        }
        Ok(times)
    }

    /// Starts a testbed, and waits until it serves this many zones.
    async fn start(&self, zones: usize) -> anyhow::Result<Network> {
        let folder = tempfile::tempdir()?;
        let write = |name: &str, text: &str| {
            let path = folder.path().join(name);
            fs::write(&path, text).map(|()| path.display().to_string())
        };
        let policy = write("policy.toml", "[default]\nalgorithm = \"ed25519\"\nheartbeat = \"off\"\n")?;
        let mut files = Vec::new();
        for index in 0..zones {
            let apex = if index == 0 { ZONE.to_owned() } else { format!("z{index}.example.") };
            let text = format!("$ORIGIN {apex}\n$TTL 1h\n@ SOA ns.example. host 1 1h 10m 1d 5m\n@ NS ns.example.\n");
            files.push(write(&format!("{apex}zone"), &text)?);
        }
        let (founding, added) = files.split_at(zones.min(MAX_CONSTRAINED_ZONES));
        let options = founding.iter().flat_map(|file| ["--zone", file.as_str()]).chain(["--policy", policy.as_str()]);
        let options: Vec<&OsStr> = options.map(OsStr::new).collect();
        let network = Network::start_with(binary(), REPLICAS, self.port_base, &options)?;

        let (testbed, bar) = (Testbed::of(&network)?, bar(added.len() as u64));
        bar.set_message("adding zones");
        for (index, file) in added.iter().enumerate() {
            // The number of stored proposals is limited per author.
            testbed.pass_as(index % REPLICAS, &["add-zone", file, "--policy", &policy]).await?;
            bar.inc(1);
        }
        bar.finish_and_clear();
        let (mut link, started) = (Link::new(testbed.cluster.replicas[0].api.clone()), Instant::now());
        loop {
            let status: Answer<StatusReport> = link.read("/v1/status").await.map_err(anyhow::Error::msg)?;
            let served = status.body.cluster.zones.len();
            if served == zones {
                return Ok(network);
            }
            ensure!(started.elapsed() < SIGNING_TIMEOUT, "only {served} of {zones} zones are served");
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
    }
}
