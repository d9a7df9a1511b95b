//! `torrens title access`

mod overview;

use std::collections::BTreeSet;

use self::overview::Overview;
use super::pins::warn_of_pins;
use crate::cli::support::access::{AccessList, Preview, Selection, Selector, Sweep, SweepArgs, without_signer};
use crate::cli::support::operation::{Done, OwnerArgs};
use crate::cli::support::output::{Failure, Report};
use torrens_registry::directory::protection::Party;
use torrens_registry::internal::access::{Grant, RecordKind};

#[derive(Debug, clap::Args)]
#[command(mut_arg("keys", |keys| keys.required(false)), mut_arg("dry_run", |flag| flag.requires("remove")))]
#[command(after_help = "\
Lists owner, lock, recovery and delegated keys, ACME accounts, published keys and certificates, with
what each can do and which changes wait.

--remove also ends what the key can have granted, unless you keep it:
  a delegated key   published keys, ACME accounts and ACME certificates within its delegation
  an ACME account   its certificates
  a co-owner        all delegated keys, published keys, ACME accounts and certificates

At a terminal, the command shows the change and asks first. Removing an owner, lock or recovery key
waits like any key change. Other removals apply at once, with the signatures for a change of records.

Examples:
  torrens title access alice.names.example
  torrens title access alice.names.example --remove server.pub --key alice.key --dry-run
  torrens title access alice.names.example --remove server.pub --key alice.key --keep id_ed25519.pub")]
pub struct Args {
    #[command(flatten)]
    owner: OwnerArgs,
    /// Remove this key, ACME account or certificate: its file, or its id in the list; repeat for several
    #[arg(long, value_name = "KEY", allow_hyphen_values = true, requires = "keys", group = "sweep")]
    remove: Vec<String>,
    #[command(flatten)]
    sweep: SweepArgs,
    #[command(flatten)]
    preview: Preview,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        if self.remove.is_empty() {
            return Overview::report(&self.owner.cluster.client()?, &self.owner.name).await;
        }
        Box::pin(self.remove()).await
    }

    async fn remove(&self) -> Result<Report, Failure> {
        let owner = self.owner.open()?;
        let mut list = match AccessList::signers(&owner.client, &owner.name).await? {
            Ok(list) => list,
            Err(missing) => return Ok(missing),
        };
        let read = list.complete(&owner.client).await;
        let (selector, mut selection) = (Selector::new(&list), Selection::default());
        for (number, key) in (1..).zip(&self.remove) {
            let found = selector.select(&owner.client, key).await?;
            if found.is_empty() {
                // Only now, so that a signer cannot escape removal by making the title too large or too busy to read.
                read?;
                // The argument is not repeated, because it may be a secret.
                let which = if self.remove.len() > 1 { format!("--remove number {number}") } else { "this key".into() };
                let message =
                    format!("{which} has no access to {0}: see the ids in `torrens title access {0}`", owner.name);
                return Ok(Report::refused("no-such-key", &message));
            }
            selection.add(&found);
        }
        let (sweep, mut warnings) = match sweep_of(&list, selection) {
            Ok(found) => found,
            Err(refusal) => return Ok(refusal),
        };
        if !matches!(sweep, Sweep::SecondKey(_)) {
            list.require_access_control("--remove")?;
        }
        warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        if let Sweep::Owner(protection, _) = &sweep {
            warnings.extend(warn_of_pins(&owner.name, &list.protection.owners, &protection.owners));
        }
        let mut report = match self.sweep.run(&owner, list, &sweep, self.preview).await? {
            (Done::Told(report), _) => report,
            (Done::Accepted(accepted), change) => {
                change.add_to(accepted.decision(&owner.client, &owner.name, "").await)
            }
        };
        report.json["warnings"] = warnings.into();
        Ok(report)
    }
}

/// The request that ends the selected grants, and a warning for each role that needs another request.
fn sweep_of(list: &AccessList, mut selection: Selection) -> Result<(Sweep, Vec<String>), Report> {
    let (roles, grants): (BTreeSet<_>, _) =
        selection.grants.into_iter().partition(|grant| matches!(grant, Grant::Signer { .. } | Grant::Offer(_)));
    selection.grants = grants;
    // Grants go first, because they never wait. But a co-owner could keep granting itself more.
    let is_coowner = matches!(roles.first(), Some(Grant::Signer { party: Party::Owners, .. }))
        && list.protection.owners.keys().len() > 1;
    if !selection.is_empty() && !is_coowner {
        let warning = |role| {
            format!(
                "the key remains listed as {}: to remove that too, repeat the command for that key",
                list.entry(role)
            )
        };
        let mut warnings: Vec<String> = roles.iter().map(warning).collect();
        let is_challenge =
            |grant: &Grant| matches!(grant, Grant::Record(RecordKind::Challenge | RecordKind::ChallengeAlias, _));
        if !selection.accounts.is_empty() {
            let challenges = list.entries(list.access().grants.iter().filter(|grant| is_challenge(grant)));
            warnings
                .extend(challenges.iter().map(|entry| format!("{entry} remains, and may authorize the account again")));
        }
        return Ok((Sweep::Grants(selection), warnings));
    }
    let name = &list.title.name;
    let Some(Grant::Signer { party, .. }) = roles.first() else {
        let message = format!("{name} is only offered to this key: withdraw the offer with `torrens title cancel`");
        return Err(Report::refused("no-such-key", &message));
    };
    let keys = roles.iter().filter_map(|it| if let Grant::Signer { key, .. } = it { Some(*key) } else { None });
    let protection = without_signer(list, &list.protection, &Vec::from_iter(keys))
        .map_err(|why| Report::refused("bad-protection", &why))?;
    // A change of keys deletes no referral, and one party's request leaves a joint offer.
    let offers = roles.iter().filter(|it| matches!(it, Grant::Offer(_)));
    let beyond_reach = &selection.grants - &list.reach_of_owners();
    let warning = |grant| format!("{} may remain: remove it with another command", list.entry(grant));
    let warnings = beyond_reach.iter().chain(offers).map(warning).collect();
    let sweep =
        if *party == Party::Owners { Sweep::Owner(protection, selection.grants) } else { Sweep::SecondKey(protection) };
    Ok((sweep, warnings))
}
