//! The difference between two access lists.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::{AccessList, Entry, Written, granting_record};
use crate::Client;
use crate::internal::PendingProtection;
use crate::internal::grants::Timing;
use crate::owner::Error;
use crate::report::protection::WaitingReport;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::directory::protection::Protection;
use torrens_registry::internal::access::{ChallengeAliases, Grant, RecordKind};
use torrens_zone::name::Name;
use torrens_zone::prefix::Titles;
use torrens_zone::rrset::Rtype;

/// How a request changes access to a title.
#[derive(Clone, Default, Debug, Serialize)]
#[non_exhaustive]
pub struct Change {
    #[serde(flatten)]
    pub timing: Timing,
    /// Whether it was read from the cluster after the request, rather than predicted.
    pub applied: bool,
    /// Whether a failed read may have shortened the lists. The request does not depend on them.
    #[serde(skip)]
    pub is_partial: bool,
    pub added: Vec<Entry>,
    pub removed: Vec<Entry>,
    /// What stays in force although a removed key can have granted it.
    pub surviving: Vec<Entry>,
    /// The other records that a removed key has changed.
    pub written: Vec<Written>,
    /// Unstable: for the command line.
    #[doc(hidden)]
    #[serde(flatten)]
    pub notes: Notes,
}

#[derive(Clone, Default, Debug, Serialize)]
pub struct Notes {
    /// The new values of the settings that change.
    pub settings: Vec<Setting>,
    /// Pending requests that are completed, cancelled or replaced.
    pub ended_requests: Vec<WaitingReport>,
    /// The ended delegations that could answer the challenges of any other title with an alias into them.
    pub possible_alias_targets: BTreeSet<Name>,
    /// Whether removed keys can have deleted RRsets that are not listed as written.
    pub history_has_gaps: bool,
    /// After a revocation, the serial numbers of the title's revoked certificates that do not fit into the CRL.
    pub missing_from_crl: Vec<String>,
    /// `lock` or `recovery`, if the request named such keys and the title now has none.
    pub missing_parties: Vec<&'static str>,
    /// Whether the title gets its first post-quantum key, so that releases up to 0.1.2 no longer work with it.
    pub needs_upgrade: bool,
}

#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
#[serde(tag = "setting", content = "value", rename_all = "kebab-case")]
pub enum Setting {
    LockRecords(bool),
    Delay(Option<u32>),
}

impl Setting {
    fn all(Protection { lock, recovery, locks_records, delay, .. }: &Protection) -> Vec<Self> {
        let delay = (lock.is_some() || recovery.is_some()).then_some(Self::Delay(*delay));
        [Self::LockRecords(*locks_records)].into_iter().chain(delay).collect()
    }
}

impl Change {
    pub(super) fn between(before: &AccessList, after: &AccessList, signers: &[PublicKey]) -> Self {
        let difference = before.access().difference(&after.access());
        let unchanged = Setting::all(&before.protection);
        let stays = |old: &WaitingReport| after.pending.iter().any(|new| (&new.by, new.from) == (&old.by, old.from));
        let (removed, surviving) =
            (before.with_origins(&difference.removed), after.entries(&survivors(before, after, signers)));
        let (written, history_has_gaps) = after.written_by_removed(before, removed.iter().chain(&surviving));
        let notes = Notes {
            settings: Setting::all(&after.protection).into_iter().filter(|it| !unchanged.contains(it)).collect(),
            ended_requests: before.pending.iter().filter(|it| !stays(it)).cloned().collect(),
            possible_alias_targets: possible_alias_targets(before, after),
            history_has_gaps,
            needs_upgrade: after.has_post_quantum_key() && !before.has_post_quantum_key(),
            ..Notes::default()
        };
        Self { added: after.entries(&difference.added), removed, surviving, written, notes, ..Self::default() }
    }

    /// Unstable: the grants among removed and added record lines. A new TTL changes no access.
    #[doc(hidden)]
    pub fn of_records(removed: &[String], added: &[String]) -> Self {
        let entries = |lines: &[String]| -> BTreeSet<Entry> {
            let records = lines.iter().filter_map(|line| granting_record(line, &ChallengeAliases::default()));
            records.map(|(kind, record)| Entry::of_record(kind, &record)).collect()
        };
        let (removed, added) = (entries(removed), entries(added));
        Self { added: Vec::from_iter(&added - &removed), removed: Vec::from_iter(&removed - &added), ..Self::default() }
    }

    /// Unstable: what each pending request would change of the title's keys and settings, by the party that made it.
    #[doc(hidden)]
    pub async fn pending(client: &Client, name: &Name) -> Result<BTreeMap<String, Self>, Error> {
        let before = AccessList::signers(client, name, &()).await?;
        let requests = client.title_access(name).await?.into_iter().flat_map(|state| state.waiting);
        let change = |request: PendingProtection| {
            let after = AccessList { protection: request.protection.meant()?, ..before.clone() };
            let mut change = Self { surviving: Vec::new(), ..Self::between(&before, &after, &[]) };
            change.notes.possible_alias_targets.clear();
            Some((request.by, change))
        };
        Ok(requests.filter_map(change).collect())
    }
}

/// The names of the ended delegations for TXT or CNAME records.
fn possible_alias_targets(before: &AccessList, after: &AccessList) -> BTreeSet<Name> {
    let dropped = before.protection.delegates.iter().filter(|it| !after.protection.delegates.contains(it));
    let writers =
        dropped.filter(|it| it.types.is_empty() || it.types.contains(&Rtype::TXT) || it.types.contains(&Rtype::CNAME));
    writers.map(|it| it.name.clone()).collect()
}

fn survivors(before: &AccessList, after: &AccessList, signers: &[PublicKey]) -> BTreeSet<Grant> {
    let mut grants = after.access().grants;
    if before.loses_signer(&after.protection) {
        grants.retain(|grant| !matches!(grant, Grant::Signer { key, .. } if signers.contains(key)));
        return grants;
    }
    let mut dropped = after.clone();
    dropped.protection.delegates.clone_from(&before.protection.delegates);
    dropped.protection.delegates.retain(|delegate| !after.protection.delegates.contains(delegate));
    let (delegates, could_answer) = (&dropped.protection.delegates, !possible_alias_targets(before, after).is_empty());
    grants.retain(|grant| match grant {
        Grant::Record(RecordKind::Referral, record) => delegates
            .iter()
            .any(|delegate| delegate.reaches(after.version, Titles::Prefixes, &record.name, record.rtype)),
        // Validations before protocol version 18 can have followed an alias to any name.
        Grant::Certificate(serial) => {
            let line = &after.certificates[serial].line;
            could_answer && line.account.is_some() && !after.alias_targets.contains_key(&line.serial)
        }
        _ => false,
    });
    grants.extend(delegates.iter().flat_map(|delegate| dropped.reach_of_delegate(&delegate.key)));
    grants
}
