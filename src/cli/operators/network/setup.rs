//! Takes a machine from an empty directory to a running replica with one command.
//!
//! [`found`] is the inviter's command, [`invited`] that of the other founders, and [`newcomer`] that of a later member.
//! Each step tells from the replica's directory whether it is still needed, so a command can be repeated after an
//! interruption. Questions and progress go to standard error.

pub(super) mod found;
mod founder;
mod home;
pub(super) mod invited;
mod machine;
pub(super) mod newcomer;
mod review;

use std::net::IpAddr;
use std::path::PathBuf;

use crate::cli::operators::setup::{failure, progress, questions};

/// The options that do not apply to a plan file.
#[derive(Debug, Default, PartialEq, clap::Args)]
pub(super) struct SetupArgs {
    /// Name of the organization that operates this replica [default: ask]
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Host name or IP address at which other members and clients reach this machine [default: ask]
    #[arg(long, value_name = "HOST")]
    address: Option<String>,
    /// IP address at which resolvers reach this machine [default: the address of HOST, preferring IPv4]
    #[arg(long, value_name = "IP")]
    dns_address: Option<IpAddr>,
    /// DNS port (UDP and TCP) [default: 53]
    #[arg(long, value_name = "PORT")]
    dns_port: Option<u16>,
    /// Port of the HTTP API and web page [default: 5304]
    #[arg(long, value_name = "PORT")]
    http_port: Option<u16>,
    /// Port for connections from other replicas [default: 5305]
    #[arg(long, value_name = "PORT")]
    peers_port: Option<u16>,
    /// The plan's fingerprint, once all operators have compared it; or a running cluster's, as its members publish it
    /// [default: ask]
    #[arg(long, value_name = "FINGERPRINT")]
    fingerprint: Option<String>,
    /// Directory for automatic backups, on another disk; needs the package, systemd and the default directory
    /// [default: ask; without a terminal, /var/backups/torrens]
    #[arg(long, value_name = "DIR", conflicts_with = "no_service")]
    backups: Option<PathBuf>,
    /// Directory on removable storage for an encrypted copy of secrets.key [default: ask; without a terminal, none]
    #[arg(long, value_name = "DIR")]
    key_copy: Option<PathBuf>,
    /// Only write the replica's directory; do not install the keys or start any service
    #[arg(long)]
    no_service: bool,
}
