//! `torrens proposal new upgrade`

use torrens_registry::directory::rules::NEWEST;
use torrens_registry::governance::Change;
use torrens_registry::governance::upgrade::UpgradeChange;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Propose or approve an upgrade only after your replica runs a release that supports the version.

Example:
  torrens proposal new upgrade")]
pub struct Args {
    /// Protocol version to activate [default: the latest that this release supports]
    #[arg(long, value_name = "VERSION", default_value_t = NEWEST, hide_default_value = true)]
    protocol_version: u16,
}

impl Args {
    pub fn change(self) -> Change {
        Change::Upgrade(UpgradeChange { version: self.protocol_version })
    }
}
