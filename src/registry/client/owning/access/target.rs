//! Requests that remove a key together with its grants, except those that the owner keeps.

use std::collections::BTreeSet;

use super::{AccessList, Change, Preview, Selection, Selector};
use crate::cli::support::operation::{Done, Owner};
use crate::cli::support::output::{Failure, readable};
use crate::cli::support::prompt::{ask, declined, is_interactive};
use crate::limits::{MAX_KEPT_GRANTS, MAX_REMOVED_CERTIFICATES};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::ca::crl::Serial;
use torrens_registry::directory::operation::Action;
use torrens_registry::directory::protection::{KeySet, Protection};
use torrens_registry::internal::access::{AccessRequest, Grant, Removal};
use torrens_zone::prefix::Titles;

#[derive(Debug, clap::Args)]
pub struct SweepArgs {
    /// Keep this key, ACME account or certificate: its file, or its id in `torrens title access`; repeat for several
    #[arg(long, value_name = "KEY", allow_hyphen_values = true, requires = "sweep")]
    keep: Vec<String>,
    /// Do not ask for confirmation at a terminal
    #[arg(long, requires = "sweep")]
    yes: bool,
}

pub enum Sweep {
    /// Sets this protection, and ends everything that an owner can have granted. These grants cannot be kept.
    Owner(Protection, BTreeSet<Grant>),
    /// Sets a protection that lacks a lock or recovery key. Such a key grants nothing by itself.
    SecondKey(Protection),
    /// Ends these delegations, records and certificates, and what their holder can have granted.
    Grants(Selection),
}

impl SweepArgs {
    /// Like [`Preview::run_on`]. At a terminal, the owner first reviews the change and can keep more.
    pub async fn run(
        &self,
        owner: &Owner,
        mut list: AccessList,
        sweep: &Sweep,
        preview: Preview,
    ) -> Result<(Done, Change), Failure> {
        list.list_answers_if(matches!(sweep, Sweep::Owner(..)));
        let asks = !self.yes && !preview.dry_run && is_interactive();
        // Unless something is to be kept, a failed read must not stop a rescue. The plan warns of it.
        if asks || !self.keep.is_empty() {
            list.complete(&owner.client).await.or_else(|failure| self.keep.is_empty().then_some(()).ok_or(failure))?;
        }
        let (selector, reach, mut kept) = (Selector::new(&list), sweep.reach(&list), BTreeSet::new());
        for (index, argument) in self.keep.iter().enumerate() {
            let selection = selector.select(&owner.client, argument).await?;
            let found = &selection.with_certificates() & &reach;
            // A grant beyond the key's reach stays anyway.
            if selection.is_empty() {
                // The argument is not repeated, because it may be a secret.
                return Err(Failure::Usage(format!(
                    "--keep number {} matches no grant: see the ids in `torrens title access {}`",
                    index + 1,
                    owner.name
                )));
            }
            if selection.grants.len() > 1 && !found.is_empty() {
                let grants: String = list.entries(&found).iter().map(|entry| entry.text("")).collect();
                tracing::warn!(
                    "one --keep matches several grants; check that you made each:\n{}",
                    readable(grants.trim_end())
                );
            }
            kept.extend(found);
        }
        if asks && !review(owner, &list, sweep, &mut kept).await? {
            return Ok((Done::Told(declined()), Change::default()));
        }
        let action = sweep.action(&list, &kept)?;
        preview.run_on(owner, list, action).await
    }
}

/// Shows the change until the user signs or declines it, and adds their choices to `kept`.
async fn review(owner: &Owner, list: &AccessList, sweep: &Sweep, kept: &mut BTreeSet<Grant>) -> Result<bool, Failure> {
    let (selector, reach) = (Selector::new(list), sweep.reach(list));
    loop {
        let action = sweep.action(list, kept)?;
        let plan = Preview { dry_run: false }.plan(&owner.client, list.clone(), &action, owner.signers()).await?;
        eprint!("{}", readable(&plan.change.text()));
        let option = if reach == *kept { "" } else { " To keep a grant, enter its id or file instead." };
        let answer = ask(&format!("Sign this?{option} [y/N]"))?;
        match answer.to_lowercase().as_str() {
            "y" | "yes" => return Ok(true),
            "" | "n" | "no" => return Ok(false),
            _ => {}
        }
        let found = &selector.select(&owner.client, &answer).await?.with_certificates() & &reach;
        if found.is_empty() {
            eprintln!("That matches no grant that can be kept.");
        }
        kept.extend(found);
    }
}

impl Sweep {
    /// The grants that end unless they are kept.
    fn reach(&self, list: &AccessList) -> BTreeSet<Grant> {
        match self {
            Self::Owner(_, named) => &list.reach_of_owners() - named,
            Self::SecondKey(_) => BTreeSet::new(),
            Self::Grants(selection @ Selection { grants, .. }) => {
                let mut reach = selection.with_certificates();
                reach.extend(delegated_keys(grants).iter().flat_map(|key| list.reach_of_delegate(key)));
                &reach - grants
            }
        }
    }

    fn action(&self, list: &AccessList, kept: &BTreeSet<Grant>) -> Result<Action, Failure> {
        let ids: BTreeSet<_> = kept.iter().filter_map(Grant::id).collect();
        if ids.len() > MAX_KEPT_GRANTS {
            return Err(Failure::Usage(format!("at most {MAX_KEPT_GRANTS} records and certificates can be kept")));
        }
        Ok(match self {
            Self::SecondKey(protection) => Action::Protect { protection: Box::new(protection.clone()) },
            Self::Owner(protection, _) => {
                let mut protection = Box::new(protection.clone());
                protection.delegates.retain(|delegate| kept.contains(&Grant::Delegate(delegate.clone())));
                AccessRequest::Stolen { protection, kept: ids }.to_action()
            }
            Self::Grants(selection) => {
                let removal = removal(list, selection, &(&self.reach(list) - kept));
                AccessRequest::Remove(Removal { kept: ids, ..removal }).to_action()
            }
        })
    }
}

/// Removes the selection, and revokes the certificates among `swept`. Replicas find the swept records themselves.
fn removal(list: &AccessList, Selection { grants, accounts, .. }: &Selection, swept: &BTreeSet<Grant>) -> Removal {
    let delegates = delegated_keys(grants).into_iter().collect();
    let mut removal = Removal { delegates, accounts: accounts.clone(), ..Removal::default() };
    let mut may_order = !removal.delegates.is_empty() || !accounts.is_empty();
    for grant in grants.union(swept) {
        match grant {
            Grant::Record(kind, record) if grants.contains(grant) => {
                may_order |= kind.is_acme();
                removal.records.push(record.clone());
            }
            Grant::Certificate(serial) => removal.certificates.push(*serial),
            _ => {}
        }
    }
    let position = |serial: &Serial| list.certificates[serial].line.position;
    removal.reviewed = may_order.then_some(list.reviewed);
    if removal.certificates.len() > MAX_REMOVED_CERTIFICATES {
        // Replicas revoke the rest as if they had been ordered after the review.
        removal.certificates.sort_by_key(position);
        removal.certificates.truncate(MAX_REMOVED_CERTIFICATES);
        removal.reviewed = removal.certificates.last().map(|last| position(last).min(list.reviewed));
        tracing::warn!(
            "too many certificates to name: the holder's newer ones are revoked too, and cannot be kept. Repeat \
             the command for any from before a rekey"
        );
    }
    removal
}

fn delegated_keys(grants: &BTreeSet<Grant>) -> BTreeSet<PublicKey> {
    grants.iter().filter_map(|it| if let Grant::Delegate(delegate) = it { Some(delegate.key) } else { None }).collect()
}

/// The protection without these owner, lock or recovery keys. A threshold drops only if too few keys remain.
pub fn without_signer(list: &AccessList, protection: &Protection, keys: &[PublicKey]) -> Result<Protection, String> {
    let without = |set: &KeySet| {
        let rest: Vec<PublicKey> = set.keys().iter().copied().filter(|key| !keys.contains(key)).collect();
        KeySet::new(set.needed().min(rest.len().try_into().ok()?), rest).ok()
    };
    let owners = without(&protection.owners).ok_or("the last owner cannot be removed: use `torrens title rekey`")?;
    let (lock, recovery) = (protection.lock.as_ref().and_then(without), protection.recovery.as_ref().and_then(without));
    let locks_records = protection.locks_records && lock.is_some();
    let next = Protection { owners, lock, recovery, locks_records, ..protection.clone() };
    next.check_in(Titles::Prefixes, &list.title.name).map_err(|fault| fault.to_string())?;
    Ok(next)
}
