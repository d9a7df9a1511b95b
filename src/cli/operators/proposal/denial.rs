//! `torrens proposal new denial`

use crate::cli::support::cluster::absolute_name;
use crate::cli::support::output::Failure;
use torrens_registry::governance::Change;
use torrens_registry::governance::denial::DenialChange;
use torrens_zone::name::Name;
use torrens_zone::signed::Denial;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The switch starts when a quorum approves. The zone stays valid and accepts updates meanwhile, and `torrens status` shows
the progress. NSEC3 uses no salt and no extra iterations (RFC 9276).

Examples:
  torrens proposal new denial names.example nsec3
  torrens proposal new denial names.example nsec3 --opt-out
  torrens proposal new denial names.example nsec")]
pub struct Args {
    /// Zone to switch
    #[arg(value_name = "ZONE", value_parser = absolute_name)]
    zone: Name,
    /// nsec, nsec3 or nsec3-opt-out
    #[arg(value_name = "METHOD", value_parser = |text: &str| text.to_ascii_lowercase().parse::<Denial>())]
    method: Denial,
    /// Leave delegations without DS records out of the NSEC3 chain, which weakens proofs of nonexistence
    #[arg(long)]
    opt_out: bool,
}

impl Args {
    pub(super) fn change(self) -> Result<Change, Failure> {
        let denial = match (self.method, self.opt_out) {
            (Denial::Nsec, true) => return Err(Failure::Usage("--opt-out applies only to nsec3".into())),
            (_, true) => Denial::Nsec3OptOut,
            (method, false) => method,
        };
        Ok(Change::Denial(DenialChange { zone: self.zone, denial }))
    }
}
