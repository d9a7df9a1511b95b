//! `torrens proposal new upgrade`

use super::versions::VersionCheck;
use torrens_registry::directory::rules::NEWEST;
use torrens_registry::governance::Change;
use torrens_registry::governance::upgrade::UpgradeChange;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Install the release on every replica first. This command and each approval refuse if one reports an older release.

Example:
  torrens proposal new upgrade")]
pub struct Args {
    /// Protocol version to activate [default: the latest that this release supports]
    #[arg(long, value_name = "VERSION", default_value_t = NEWEST, hide_default_value = true)]
    protocol_version: u16,
    #[command(flatten)]
    pub(super) check: VersionCheck,
}

impl Args {
    pub fn change(self) -> Change {
        Change::Upgrade(UpgradeChange { version: self.protocol_version })
    }
}
