//! `torrens proposal new rejoin`

use super::epochs::Deadline;
use crate::cli::support::output::Failure;
use crate::cli::support::pasted::find;
use torrens_registry::governance::Change;
use torrens_registry::governance::rejoin::{Rejoin, RejoinRequest};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A member that has lost its current keys, but still has secrets.key, makes a request with `torrens operator rejoin`. A
quorum of the other members compares its fingerprint with that operator and approves. The member keeps its seat, and
everyone gets new shares. If the keys were stolen, use `replace-member` instead.

Examples:
  torrens proposal new rejoin library.request
  torrens proposal new rejoin library.request --shares-destroyed")]
pub struct Args {
    /// Output of `torrens operator rejoin`, or a file that contains it
    #[arg(value_name = "REQUEST", required = true)]
    requests: Vec<String>,
    /// Declare that no disk, snapshot or backup still has the lost shares. Otherwise they count as a former member's
    #[arg(long)]
    shares_destroyed: bool,
    #[command(flatten)]
    deadline: Deadline,
}

impl Args {
    pub(super) fn change(self) -> Result<Change, Failure> {
        let requests = self.requests.iter().map(|text| find(text, "rejoin request", RejoinRequest::parse));
        let (requests, within) = (requests.collect::<Result<_, _>>()?, self.deadline.seconds());
        Ok(Change::Rejoin(Rejoin { requests, shares_destroyed: self.shares_destroyed, within }))
    }
}
