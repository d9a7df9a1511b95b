//! `torrens proposal new primary-policy`, `release-version` and `reset-serial`

use super::kinds::Context;
use crate::cli::support::cluster::absolute_name;
use crate::cli::support::output::Failure;
use torrens_registry::directory::primary::policy::PrimaryOptions;
use torrens_registry::governance::Change;
use torrens_registry::governance::primary::{PrimaryPolicyChange, ReleaseVersion, ResetSerial};
use torrens_zone::name::Name;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Settings that are not given keep their values.

Examples:
  torrens proposal new primary-policy example --max-removal 5 --removal-floor 100
  torrens proposal new primary-policy example --acme true --public-suffixes co.example org.example")]
pub struct PolicyArgs {
    /// Zone that comes from a hidden primary
    #[arg(value_name = "ZONE", value_parser = absolute_name)]
    zone: Name,
    /// Hold a version that removes more than this percentage of the records; 100 holds none
    #[arg(long, value_name = "PERCENT")]
    max_removal: Option<u8>,
    /// Never hold a version for removing this many records or fewer
    #[arg(long, value_name = "RECORDS")]
    removal_floor: Option<u32>,
    /// Validate ACME challenges against the transferred records
    #[arg(long, value_name = "BOOL")]
    acme: Option<bool>,
    /// Replace the list of names, such as co.uk, under which the registry registers names
    #[arg(long, value_name = "NAME", num_args = 0.., value_parser = absolute_name)]
    public_suffixes: Option<Vec<Name>>,
}

impl PolicyArgs {
    pub fn change(self) -> Change {
        let Self { zone, max_removal, removal_floor, acme, public_suffixes } = self;
        let public_suffixes = public_suffixes.map(|names| names.into_iter().collect());
        let options = PrimaryOptions { max_removal, removal_floor, acme, public_suffixes };
        Change::PrimaryPolicy(PrimaryPolicyChange { zone, options })
    }
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The proposal fixes the version's content, and stays valid if the primary publishes further versions that are held too.
`torrens status` shows the held version and the reason.

Example:
  torrens proposal new release-version example 2026010102")]
pub struct ReleaseArgs {
    /// Zone that comes from a hidden primary
    #[arg(value_name = "ZONE", value_parser = absolute_name)]
    zone: Name,
    /// The primary's serial of the held version [default: the newest held version]
    #[arg(value_name = "SERIAL")]
    serial: Option<u32>,
}

impl ReleaseArgs {
    pub async fn change(self, context: &Context<'_>) -> Result<Change, Failure> {
        let zone = self.zone;
        let Some((serial, version)) = context.client.pending_version(&zone).await else {
            return Err(Failure::Usage(format!("the replicas report no held version of {zone}: see `torrens status`")));
        };
        if let Some(wanted) = self.serial.filter(|wanted| *wanted != serial) {
            return Err(Failure::Usage(format!("the held version of {zone} has serial {serial}, not {wanted}")));
        }
        Ok(Change::ReleaseVersion(ReleaseVersion { zone, serial, version }))
    }
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Use this after the primary was restored from a backup or changed its serial scheme. The published serial keeps increasing.

Example:
  torrens proposal new reset-serial example 1")]
pub struct ResetArgs {
    /// Zone that comes from a hidden primary
    #[arg(value_name = "ZONE", value_parser = absolute_name)]
    zone: Name,
    /// The serial that the primary serves now
    #[arg(value_name = "SERIAL")]
    serial: u32,
}

impl ResetArgs {
    pub fn change(self) -> Change {
        Change::ResetSerial(ResetSerial { zone: self.zone, serial: self.serial })
    }
}
