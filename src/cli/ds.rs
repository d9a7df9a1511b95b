//! `torrens ds`: what the parent of a zone is to publish.

use std::path::PathBuf;

use serde_json::{Value, json};

use super::cluster::{CLUSTER_FILE, absolute_name, file_or_default};
use super::output::{Failure, Report};
use crate::limits::DNSKEY_TTL;
use torrens_client::Cluster;
use torrens_client::cluster::Zone;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::signing::rrsig::{dnskey_text, ds_text};
use torrens_zone::name::Name;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  torrens ds --cluster cluster.toml
  torrens ds names.example. --cluster cluster.toml >> db.example
  torrens ds names.example. --dnskey --cluster cluster.toml > names.example.key

Publish the DS record in the parent zone, next to the delegation's NS records; the parent may use a
different TTL. Use the DNSKEY record as a trust anchor, for example in Unbound's trust-anchor-file.")]
pub struct Args {
    /// Zone to print [default: all zones of the cluster]
    #[arg(value_name = "ZONE", value_parser = absolute_name)]
    zone: Option<Name>,
    /// Cluster file with the zones' public keys [default: the one saved by `torrens trust add`]
    #[arg(long, value_name = "FILE", env = CLUSTER_FILE)]
    cluster: Option<PathBuf>,
    /// Print the DNSKEY record instead of the DS record
    #[arg(long)]
    dnskey: bool,
}

impl Args {
    pub fn run(self) -> Result<Report, Failure> {
        let cluster = Cluster::load(&file_or_default(self.cluster.as_deref())?)?;
        let zones: Vec<&Zone> = match &self.zone {
            None => cluster.zones.iter().collect(),
            Some(name) => vec![named(&cluster, name)?],
        };
        let line = if self.dnskey { dnskey_text } else { ds_text };
        let text: String =
            zones.iter().map(|zone| line(&zone.name, &PublicKey(zone.dnskey), DNSKEY_TTL) + "\n").collect();
        Ok(Report::accepted(text, json!({ "zones": zones.into_iter().map(to_json).collect::<Vec<_>>() })))
    }
}

/// The zone of exactly this name.
pub fn named<'a>(cluster: &'a Cluster, name: &Name) -> Result<&'a Zone, Failure> {
    cluster.zones.iter().find(|zone| zone.name == *name).ok_or_else(|| {
        let zones: Vec<String> = cluster.zones.iter().map(|zone| zone.name.to_string()).collect();
        Failure::Usage(format!("{name} is not a zone of this cluster: expected one of {}", zones.join(", ")))
    })
}

fn to_json(zone: &Zone) -> Value {
    let key = PublicKey(zone.dnskey);
    json!({
        "zone": zone.name.to_string(),
        "ds": ds_text(&zone.name, &key, DNSKEY_TTL),
        "dnskey": dnskey_text(&zone.name, &key, DNSKEY_TTL),
    })
}
