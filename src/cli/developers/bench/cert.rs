//! `torrens bench cert`

use super::{Work, update};
use crate::cli::support::output::{Failure, Report};

/// Measure certificate issuance throughput and latency
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Latency columns:
  ordered  from submission until f + 1 replicas report the same outcome
  signed   from submission until a replica has the certificate
One set of names can have 16 unexpired certificates, so a run with --names 200 stops after 3,200.

Examples:
  torrens bench cert
  torrens bench cert --cluster demo/cluster-pq.toml --concurrency 1,32 --seconds 30 --json")]
pub struct CertArgs {
    #[command(flatten)]
    load: update::Args,
}

impl CertArgs {
    pub async fn run(self) -> Result<Report, Failure> {
        self.load.run(Work::Certificates).await
    }
}
