//! Builds the action that removes some holders together with their grants.

use std::collections::BTreeSet;

use super::{AccessList, Selection};
use crate::limits::{MAX_KEPT_GRANTS, MAX_REMOVED_CERTIFICATES};
use crate::owner::Error;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::ca::crl::Serial;
use torrens_registry::directory::operation::Action;
use torrens_registry::directory::protection::{KeySet, Party, Protection};
use torrens_registry::directory::rules::WITH_ACCESS_HISTORY;
use torrens_registry::internal::access::{AccessRequest, Grant, GrantId, RecordKind, Removal};
use torrens_zone::prefix::Titles;

pub(super) enum Target {
    /// Sets this protection, and ends everything that an owner can have granted. These grants cannot be kept.
    Owner(Protection, Selection),
    /// Sets a protection that lacks a lock or recovery key. Such a key grants nothing by itself.
    SecondKey(Protection),
    /// Ends these delegations, records and certificates, and what their holder can have granted.
    Grants(Selection),
}

/// The request that ends the selected grants, and a warning for each role that needs another request.
pub(super) fn target_of(list: &AccessList, mut selection: Selection) -> Result<(Target, Vec<String>), Error> {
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
        return Ok((Target::Grants(selection), warnings));
    }
    let name = &list.title.name;
    let Some(Grant::Signer { party, .. }) = roles.first() else {
        let message = format!("{name} is only offered to this key: withdraw the offer with `torrens title cancel`");
        return Err(Error::refused("no-such-key", message));
    };
    let keys = roles.iter().filter_map(|it| if let Grant::Signer { key, .. } = it { Some(*key) } else { None });
    let protection = without_signer(list, &list.protection, &Vec::from_iter(keys))
        .map_err(|why| Error::refused("bad-protection", why))?;
    // A change of keys deletes no referral, and one party's request leaves a joint offer.
    let offers = roles.iter().filter(|it| matches!(it, Grant::Offer(_)));
    let beyond_reach = &selection.grants - &list.reach_of_owners();
    let warning = |grant| format!("{} may remain: remove it with another command", list.entry(grant));
    let warnings = beyond_reach.iter().chain(offers).map(warning).collect();
    let target =
        if *party == Party::Owners { Target::Owner(protection, selection) } else { Target::SecondKey(protection) };
    Ok((target, warnings))
}

impl Target {
    /// The holders' own grants and certificates.
    pub(super) fn named(&self) -> BTreeSet<Grant> {
        match self {
            Self::Owner(_, selection) | Self::Grants(selection) => selection.with_certificates(),
            Self::SecondKey(_) => BTreeSet::new(),
        }
    }

    /// The grants that end unless they are kept.
    pub(super) fn reach(&self, list: &AccessList) -> BTreeSet<Grant> {
        match self {
            Self::Owner(_, named) => &list.reach_of_owners() - &named.grants,
            Self::SecondKey(_) => BTreeSet::new(),
            Self::Grants(selection @ Selection { grants, .. }) => {
                let mut reach = selection.with_certificates();
                reach.extend(delegated_keys(grants).iter().flat_map(|key| list.reach_of_delegate(key)));
                &reach - grants
            }
        }
    }

    pub(super) fn action(&self, list: &AccessList, kept: &BTreeSet<Grant>) -> Result<Action, Error> {
        let ids = kept_ids(kept)?;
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
    let empty = if list.version >= WITH_ACCESS_HISTORY { Removal::withdrawal(Vec::new()) } else { Removal::default() };
    let mut removal = Removal { delegates, accounts: accounts.clone(), ..empty };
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

pub(super) fn kept_ids(kept: &BTreeSet<Grant>) -> Result<BTreeSet<GrantId>, Error> {
    let ids = Some(BTreeSet::from_iter(kept.iter().filter_map(Grant::id))).filter(|ids| ids.len() <= MAX_KEPT_GRANTS);
    ids.ok_or_else(|| Error::Invalid(format!("at most {MAX_KEPT_GRANTS} records and certificates can be kept")))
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
