//! `torrens proposal new certified-addresses`

use torrens_registry::governance::Change;
use torrens_registry::governance::authorities::outermost;
use torrens_registry::governance::prefixes::CertifiedAddresses;
use torrens_zone::prefix::Prefix;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The ranges replace the current ones. Each must be inside a zone whose policy has `titles = \"prefixes\"`. The CA's chain
must permit them too: that takes a new root or an outside chain. It requires protocol version 16.

Examples:
  torrens proposal new certified-addresses 192.0.2.0/24 2001:db8::/32
  torrens proposal new certified-addresses --none")]
pub struct Args {
    /// Range in which the owners of prefixes can get certificates for their addresses
    #[arg(value_name = "PREFIX", required_unless_present = "none")]
    ranges: Vec<Prefix>,
    /// Stop issuing certificates for addresses
    #[arg(long, conflicts_with = "ranges")]
    none: bool,
}

impl Args {
    pub fn change(self) -> Change {
        Change::CertifiedAddresses(CertifiedAddresses { ranges: outermost(self.ranges) })
    }
}
