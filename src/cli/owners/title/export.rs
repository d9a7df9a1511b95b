//! `torrens title export`

use serde_json::json;

use crate::cli::support::cluster::{ClusterArgs, title_name};
use crate::cli::support::edit;
use crate::cli::support::output::{Failure, Report};
use torrens_zone::name::Name;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The file has the records that owners set, without the KEY and DNSSEC records that the cluster adds.
Loading it again changes nothing. Edit it and load it with --prune to make the name match it.
Keep its first line, by which a load detects that login keys or ACME consents have changed since.

Example:
  torrens title export alice.names.example > alice.zone
  torrens title set alice.names.example --key alice.key --file alice.zone --prune --dry-run")]
pub struct Args {
    /// Domain name, with or without its trailing dot, or address prefix
    #[arg(value_parser = title_name)]
    pub name: Name,
    #[command(flatten)]
    pub cluster: ClusterArgs,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let client = self.cluster.client()?;
        edit::finish(edit::read(&client, &self.name).await.map(|(title, records)| {
            let text = edit::export(&title, &records);
            let json = json!({ "name": title.name, "sequence": title.sequence, "zone_file": text });
            Report::accepted(text, json)
        }))
    }
}
