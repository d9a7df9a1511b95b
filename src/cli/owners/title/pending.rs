//! `torrens title cancel` and `torrens title complete`: what waits, so that others can object.

use super::keep::{Keep, losses};
use super::release::reserved_text;
use crate::cli::support::access::{ChangeReport, DryRun, read_signers};
use crate::cli::support::operation::{Done, OwnerArgs};
use crate::cli::support::output::{Failure, Report, date};
use torrens_client::report::protection::{WaitingReport, of_party};
use torrens_registry::directory::operation::Action;
use torrens_registry::directory::protection::Party;
use torrens_registry::directory::rules::WITH_ACCESS_CONTROL;
use torrens_registry::internal::access::AccessRequest;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The owners and the lock key can cancel any pending change. Recovery keys can cancel only their own
requests. If several changes are pending, select one with --requested-by; a request made with a stolen
owner key appears as one by `owners`. Cancelling only delays an attacker, so also replace the stolen
key with `torrens title rekey --stolen`, signed by two parties.

A draft from --cosigner is unknown to the cluster until its last signature. To void it, sign --drafts
with the keys that it needs. That is also the default if several keys sign and nothing is pending.

Examples:
  torrens title cancel alice.names.example. --key alice.key
  torrens title cancel alice.names.example. --key alice.key --requested-by owners
  torrens title cancel alice.names.example. --key alice.key --key bob.key --drafts")]
pub struct CancelArgs {
    #[command(flatten)]
    pub owner: OwnerArgs,
    /// Cancel only the change requested by this party: `owners`, `lock` or `recovery`
    #[arg(long = "requested-by", alias = "asked-by", value_name = "PARTY", value_parser = party)]
    pub asked_by: Option<Party>,
    /// Void all drafts that these keys could authorize, and leave pending changes
    #[arg(long, conflicts_with = "asked_by")]
    pub drafts: bool,
    #[command(flatten)]
    pub preview: DryRun,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The party that requested the change or the new owner can apply it. Only the new owner can use
--keep-certificates.

Example:
  torrens title complete alice.names.example. --key new.key")]
pub struct CompleteArgs {
    #[command(flatten)]
    pub owner: OwnerArgs,
    #[command(flatten)]
    pub keep: Keep,
    #[command(flatten)]
    pub preview: DryRun,
}

pub fn party(text: &str) -> Result<Party, String> {
    let all = [Party::Owners, Party::Lock, Party::Recovery];
    all.into_iter().find(|party| of_party(*party) == text).ok_or_else(|| "expected owners, lock or recovery".into())
}

impl CancelArgs {
    pub async fn run(self) -> Result<Report, Failure> {
        let owner = self.owner.open()?;
        owner.zone().await?;
        let list = match read_signers(&owner.client, &owner.name).await? {
            Ok(list) => list,
            Err(missing) => return Ok(missing),
        };
        let is_idle = list.pending.is_empty() && list.title.offered_to.is_none();
        let implies_drafts = is_idle && owner.signers().len() > 1 && list.version >= WITH_ACCESS_CONTROL;
        let can_select = list.title.terms.as_ref().is_some_and(|terms| terms.delays.is_some());
        let (action, result) = match self.asked_by {
            Some(party) => (Action::CancelOf { party }, "Cancelled"),
            None if self.drafts || implies_drafts => {
                list.require_access_control("--drafts")?;
                (AccessRequest::VoidDrafts.to_action(), "Voided the drafts that need no other keys")
            }
            None if can_select && list.pending.len() > 1 => {
                let what = in_words(&list.pending);
                return Err(Failure::Usage(format!(
                    "several changes are pending. Select one with --requested-by:\n{what}"
                )));
            }
            None => (Action::Cancel, "Cancelled"),
        };
        let (accepted, change) = match self.preview.run_on(&owner, list, action).await? {
            (Done::Told(report), _) => return Ok(report),
            (Done::Accepted(accepted), change) => (accepted, change),
        };
        let protection = owner.client.title_at(&owner.name, &[]).await?.body.and_then(|title| title.protection);
        let text = match in_words(&protection.map(|it| it.waiting).unwrap_or_default()).as_str() {
            "" => format!("{result}. No other change is pending.\n"),
            rest => format!("{result}. Still pending:\n{rest}"),
        };
        Ok(change.add_to(accepted.report(&text)))
    }
}

fn in_words(waiting: &[WaitingReport]) -> String {
    let line = |WaitingReport { by, from, protection, .. }: &WaitingReport| {
        let what = protection.as_deref().unwrap_or("a transfer");
        format!("  {by}: {what}, can be applied from {}\n", date(*from))
    };
    waiting.iter().map(line).collect()
}

impl CompleteArgs {
    pub async fn run(self) -> Result<Report, Failure> {
        let owner = self.owner.open()?;
        let action = self.keep.action(Action::Complete, owner.client.active_version().await?);
        let (done, change) = self.preview.run(&owner, action).await?;
        Ok(match done {
            Done::Told(report) => report,
            Done::Accepted(accepted) => {
                let (name, cluster) = (&owner.name, self.owner.cluster.option());
                let lost = losses(&change, name);
                let text = reserved_text(&owner).await.unwrap_or_else(|| {
                    format!("{lost}The change was applied. To see the result:\n  torrens title show {name}{cluster}\n")
                });
                change.add_to(accepted.report(&text))
            }
        })
    }
}
