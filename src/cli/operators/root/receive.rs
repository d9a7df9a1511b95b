//! `torrens root receive`

use super::generate::MemberArgs;
use crate::cli::support::output::{Failure, Report};
use torrens_server::root;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Uses no network. Every current member runs it through three rounds, even if it already has a share of the root. After the
first round, the members and the dealers compare a fingerprint. It says what to do next.

Example:
  torrens root receive handover --as 2 --share /media/usb/root-share-2027.key --lock \\
      --request 8c0d-f0ac-2375-21c9-5ce3-77b1-09de-4a62-c813-5f2e")]
pub struct Args {
    #[command(flatten)]
    member: MemberArgs,
}

impl Args {
    pub fn run(self) -> Result<Report, Failure> {
        self.member.run(root::receive)
    }
}
