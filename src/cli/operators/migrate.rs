//! `torrens migrate`

use std::path::PathBuf;

use anyhow::Context;
use serde_json::json;

use crate::cli::support::output::{Failure, Report};
use crate::cli::support::spinner::spinner;
use torrens_core::committee::ReplicaId;
use torrens_server::node::migration::Migration;

/// Convert a testbed of release e43a5b6 into a new directory, leaving the original unchanged
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The new testbed has the same titles, histories and certificates. Owners' keys, the zones' trust anchors and the root
certificate stay valid. Clients need the new cluster.toml. Stop the old testbed first, and do not start it again: both
sign with the same keys.

Examples:
  torrens migrate demo
  torrens migrate demo --out demo-2 --port-base 6300
  torrens migrate demo --skip-replica 2")]
pub struct Args {
    /// The old testbed's directory
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// The directory to create [default: DIR-migrated]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// DNS port of replica 0 [default: keep all addresses]
    #[arg(long, value_name = "P")]
    port_base: Option<u16>,
    /// Do not read this replica's database, because it is damaged or lost. May be repeated
    #[arg(long, value_name = "I")]
    skip_replica: Vec<u8>,
}

impl Args {
    pub fn run(self) -> Result<Report, Failure> {
        self.migrate().map_err(|error| Failure::Usage(format!("{error:#}")))
    }

    fn migrate(&self) -> anyhow::Result<Report> {
        let out = self.out.clone().map_or_else(|| self.default_out(), Ok)?;
        let skipped: Vec<ReplicaId> = self.skip_replica.iter().copied().map(ReplicaId).collect();
        let bar = spinner();
        let migration = Migration { from: &self.dir, to: &out, port_base: self.port_base, skipped: &skipped };
        let migrated = migration.run(&|what| bar.set_message(what.to_owned()))?;

        let out = out.display();
        let mut text = format!(
            "{out}: migrated from {} at height {}\nzones: {}, titles: {}, history entries: {}, certificates: {}\n",
            migrated.replica,
            migrated.height,
            migrated.zones,
            migrated.titles,
            migrated.history_entries,
            migrated.certificates
        );
        if migrated.unsigned_certificates > 0 {
            text += &format!("certificates that must be requested again: {}\n", migrated.unsigned_certificates);
        }
        text += &format!("Start it with `torrens testbed --dir {out}`. Clients need {out}/cluster.toml.\n");
        let json = json!({
            "result": "migrated",
            "directory": out.to_string(),
            "network": migrated.network.to_string(),
            "replica": migrated.replica.0,
            "height": migrated.height,
            "zones": migrated.zones,
            "titles": migrated.titles,
            "history_entries": migrated.history_entries,
            "certificates": migrated.certificates,
            "unsigned_certificates": migrated.unsigned_certificates,
        });
        Ok(Report::accepted(text, json))
    }

    fn default_out(&self) -> anyhow::Result<PathBuf> {
        // `.` and `..` have no name of their own.
        let dir = if self.dir.file_name().is_some() { self.dir.clone() } else { self.dir.canonicalize()? };
        let mut name = dir.file_name().context("specify the new directory with --out")?.to_owned();
        name.push("-migrated");
        Ok(dir.with_file_name(name))
    }
}
