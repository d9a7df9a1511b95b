//! `torrens title transfer`

use crate::cli::owners::recipient::Recipient;
use crate::cli::support::access::{AccessList, Preview};
use crate::cli::support::operation::{Accepted, Done, Owner, OwnerArgs};
use crate::cli::support::output::{Failure, Report};
use crate::cli::support::prompt::{confirm_signing, declined, is_interactive};
use torrens_client::internal::describe;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::directory::operation::Action;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A name stands for the key that owns it now, and must have a single owner. The command shows that key
and, at a terminal, asks before it signs.

Examples:
  torrens title transfer alice.names.example. --key alice.key --to bob.names.example.
  torrens title transfer alice.names.example. --key alice.key \\
      --to \"$(torrens key show bob.key)\" --cluster cluster.toml")]
pub struct Args {
    #[command(flatten)]
    owner: OwnerArgs,
    /// New owner: a public key from `torrens key show`, an SSH public key, a key file, or a name that they own
    #[arg(long, value_name = "PUBKEY|NAME", value_parser = Recipient::from_argument)]
    to: Recipient,
    /// Do not ask to confirm the key that a name stands for
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    preview: Preview,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let owner = self.owner.open()?;
        let to = self.to.resolve(&owner.client).await?;
        let action = Action::Transfer { to };
        owner.zone().await?;
        let plan = match AccessList::signers(&owner.client, &owner.name).await? {
            Ok(list) => self.preview.plan(&owner.client, list, &action, owner.signers()).await?,
            Err(missing) => return Ok(missing),
        };
        if self.preview.dry_run {
            return Ok(plan.report());
        }
        let operation = match owner.prepare(action).await? {
            Ok(operation) => operation,
            Err(refusal) => return Ok(refusal),
        };
        if let Recipient::OwnerOf(name) = &self.to {
            eprintln!("{name} belongs to {to}");
            if !self.yes && is_interactive() && !confirm_signing(&describe(&operation, &owner.signers()))? {
                return Ok(declined());
            }
        }
        let done = owner.sign_and_submit(operation).await?;
        Ok(match plan.conclude(&owner.client, done).await {
            (Done::Told(report), _) => report,
            (Done::Accepted(accepted), change) => {
                change.add_to(report(&owner, &accepted, to, &self.owner.cluster.option()).await)
            }
        })
    }
}

/// Reports the outcome of an offer to `to`. `cluster` is the option to repeat in suggested commands.
async fn report(owner: &Owner, accepted: &Accepted, to: PublicKey, cluster: &str) -> Report {
    let name = &owner.name;
    let next = format!(
        "{name} is offered to {to}. You remain the owner until the recipient runs:\n  torrens title accept {name} --key NEW{cluster}\n"
    );
    let mut report = accepted.decision(&owner.client, name, &next).await;
    report.json["offered_to"] = to.to_string().into();
    report
}
