//! `torrens proposal new member`

use std::net::SocketAddr;

use super::kinds::Context;
use crate::cli::support::output::Failure;
use crate::cli::support::pasted::find;
use torrens_ceremony::addresses::is_localhost;
use torrens_client::Cluster;
use torrens_core::committee::ReplicaId;
use torrens_registry::governance::Change;
use torrens_registry::governance::member::{EndorsedKey, MemberChange, canonical_address};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Settings that you omit keep their values. Replicas and clients follow the change without a restart. The proposal does not
change where the replica listens: edit [listen] in its replica.toml.

Examples:
  torrens proposal new member 2 --name \"City Archive\"
  torrens proposal new member 2 --dns 192.0.2.7:53 --http new.example.org:5304 --peers new.example.org:5305 --dir DIR
  torrens operator link-key --dir DIR > new-key
  torrens proposal new member 2 --link-key new-key --dir DIR")]
pub struct Args {
    /// Replica ID of the member
    #[arg(value_name = "ID")]
    member: u8,
    #[command(flatten)]
    settings: Settings,
}

#[derive(Debug, clap::Args)]
#[group(id = "member_settings", required = true, multiple = true)]
struct Settings {
    /// Name of the organization that operates the replica
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Address at which clients query the replica over DNS
    #[arg(long, value_name = "IP:PORT")]
    dns: Option<SocketAddr>,
    /// Address of the HTTP API
    #[arg(long, value_name = "HOST:PORT")]
    http: Option<String>,
    /// Address that the other replicas dial
    #[arg(long, value_name = "HOST:PORT")]
    peers: Option<String>,
    /// Token from `torrens operator link-key`, or a file that contains it
    #[arg(long, value_name = "TOKEN")]
    link_key: Option<String>,
}

impl Args {
    pub(super) fn change(self, context: &Context<'_>) -> Result<Change, Failure> {
        let Settings { name, dns, http, peers, link_key } = self.settings;
        let link_key = link_key.map(|token| find(&token, "link key token", EndorsedKey::parse)).transpose()?;
        let change = MemberChange { member: ReplicaId(self.member), name, dns, http, peers, link_key };
        let addresses = [change.dns.map(|dns| dns.to_string()), change.http.clone(), change.peers.clone()];
        let addresses: Vec<String> = addresses.into_iter().flatten().collect();
        check_addresses(context.client.cluster(), &[change.member], &addresses).map_err(Failure::Usage)?;
        Ok(Change::Member(change))
    }
}

/// Compares the addresses with those in the cluster file, which the replicated state does not contain. Those of the
/// seats in `released` count as free.
pub(super) fn check_addresses(cluster: &Cluster, released: &[ReplicaId], proposed: &[String]) -> Result<(), String> {
    let is_remote = cluster.replicas.iter().all(|replica| !replica.dns.ip().to_canonical().is_loopback());
    for address in proposed.iter().map(|address| canonical_address(address)) {
        for other in cluster.replicas.iter().filter(|replica| !released.contains(&replica.id)) {
            if [other.api.clone(), other.dns.to_string()].iter().any(|taken| canonical_address(taken) == address) {
                return Err(format!("{address} is already an address of {}", other.id));
            }
        }
        let is_loopback = match address.parse::<SocketAddr>() {
            Ok(socket) => socket.ip().is_loopback(),
            Err(_) => address.rsplit_once(':').is_some_and(|(host, _)| is_localhost(host)),
        };
        if is_remote && is_loopback {
            return Err(format!("{address} is a loopback address, which the other members cannot reach"));
        }
    }
    Ok(())
}
