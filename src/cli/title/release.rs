//! `torrens title release` and `torrens title notarise`

use std::path::PathBuf;

use crate::cli::access::Preview;
use crate::cli::notarise::digest_of;
use crate::cli::operation::{Done, OwnerArgs};
use crate::cli::output::{Failure, Report};
use torrens_registry::directory::operation::Action;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Deletes the name's records, revokes its certificates and lets anyone register it. This cannot be
undone. If the zone's policy delays changes signed by a single key, apply the release after the delay
with `torrens title complete`, or cancel it before then with `torrens title cancel`.

Example:
  torrens title release alice.names.example. --key alice.key")]
pub struct ReleaseArgs {
    #[command(flatten)]
    owner: OwnerArgs,
    #[command(flatten)]
    preview: Preview,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Sends only the file's SHA-256 digest. The cluster appends the digest to the name's history with the
consensus time. `torrens title history` shows the entry.

To get an RFC 3161 timestamp instead, which needs no name, use `torrens notarise`.

Example:
  torrens title notarise alice.names.example. contract.pdf --key alice.key")]
pub struct NotariseArgs {
    #[command(flatten)]
    owner: OwnerArgs,
    /// File whose digest to record
    #[arg(value_name = "FILE")]
    file: PathBuf,
}

impl ReleaseArgs {
    pub async fn run(self) -> Result<Report, Failure> {
        let owner = self.owner.open()?;
        let (done, change) = self.preview.run(&owner, Action::Release).await?;
        Ok(match done {
            Done::Told(report) => report,
            Done::Accepted(accepted) => {
                let name = &owner.name;
                let title = owner.client.title_at(name, &[]).await.ok().and_then(|answer| answer.body);
                let names = owner.client.settings().await.ok().flatten().and_then(|settings| settings.member_names);
                let has_host = names.is_some_and(|names| names.hosts.iter().any(|host| host.label == *name));
                change.add_to(accepted.report(&match title.and_then(|title| title.protection) {
                    None if has_host => format!("{name} is released, and stays reserved for a member's host\n"),
                    None => format!("{name} is released and available for registration\n"),
                    Some(_) => format!(
                        "The release of {name} is pending and can be cancelled. To see when the delay ends, and then apply it:\n  torrens title show {name}{}\n  \
                         torrens title complete {name}{}\n",
                        self.owner.cluster.option(),
                        self.owner.repeated()
                    ),
                }))
            }
        })
    }
}

impl NotariseArgs {
    pub async fn run(self) -> Result<Report, Failure> {
        let digest = digest_of(&self.file)?;
        let owner = self.owner.open()?;
        Ok(match owner.act(Action::Notarise { digest }).await? {
            Done::Told(report) => report,
            Done::Accepted(accepted) => {
                let (digest, file) = (data_encoding::HEXLOWER.encode(&digest), self.file.display());
                let time = accepted.confirmed.outcome.agreed_time;
                accepted.report(&format!(
                    "Recorded the digest of {file} in the history of {} at {time}:\n  {digest}\n",
                    owner.name
                ))
            }
        })
    }
}
