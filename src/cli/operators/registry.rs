//! `torrens registry`: what the registry of a zone does.

mod assign;
mod quota;

use std::path::PathBuf;

use rand_core::OsRng;
use serde_json::json;

use crate::cli::local_time;
use crate::cli::support::cluster::{ClusterArgs, absolute_name};
use crate::cli::support::output::{Failure, Report};
use torrens_client::keyfile;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::time::Timestamp;
use torrens_registry::directory::invitation::InvitationCode;
use torrens_zone::master::parse_seconds;
use torrens_zone::name::Name;

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Offer many titles to their owners' keys, or make claim codes for them
    Assign(assign::Args),
    /// Create invitation codes, each valid for one registration
    Invite(Invite),
    /// Show or raise a title's quota of RRsets and certificates
    Quota(quota::Args),
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Works offline, so the registry key can stay on a disconnected machine. The holder of a code can
register any one available name, without the proof of work that the zone may otherwise require.

Example:
  torrens registry invite names.example. --key registry.key --count 10 > codes
  torrens title register alice.names.example. --key alice.key --invitation torrens-invitation:…")]
pub struct Invite {
    /// Zone in which the codes are valid
    #[arg(value_name = "ZONE", value_parser = absolute_name)]
    zone: Name,
    /// Registry key file (the key that owns the zone's initial names)
    #[arg(long, value_name = "FILE")]
    key: PathBuf,
    /// Number of codes to create
    #[arg(long, value_name = "N", default_value_t = 1)]
    count: usize,
    /// Validity period of the codes, such as 30d or 12h
    #[arg(long = "valid-for", alias = "valid", value_name = "DURATION", default_value = "30d")]
    #[arg(value_parser = |text: &str| parse_seconds(text).ok_or("expected a duration such as 30d"))]
    valid: u32,
    /// Make codes that work after a recover-time proposal. Implied once this machine has seen protocol version 15
    #[arg(long)]
    after_recovery: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl Command {
    pub async fn run(self) -> Result<Report, Failure> {
        match self {
            Self::Assign(args) => args.run().await,
            Self::Invite(invite) => invite.run(),
            Self::Quota(args) => args.run().await,
        }
    }
}

impl Invite {
    fn run(self) -> Result<Report, Failure> {
        let Self { zone, key, count, valid, after_recovery, cluster } = self;
        let (registry, client) = (keyfile::load_any(&key)?, cluster.client()?);
        // Only a cluster at protocol version 15 has a provable configuration.
        let (network, is_version_15) = (client.cluster().network, after_recovery || client.configuration().is_some());
        let until = Timestamp(local_time().0 + 1000 * u64::from(valid));
        let code = |_| {
            let key = SecretKey::generate(&mut OsRng);
            InvitationCode::by_any_key(&network, &zone, until, &registry, key, is_version_15).to_text().to_string()
        };
        let codes: Vec<String> = (0..count).map(code).collect();
        let text = codes.iter().map(|code| format!("{code}\n")).collect::<String>();
        Ok(Report::accepted(text, json!({ "zone": zone, "until": until, "codes": codes })))
    }
}
