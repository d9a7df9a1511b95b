//! The difference between two access lists.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::json;

use super::{AccessList, Entry, Kind, granting_record};
use crate::cli::support::output::{Failure, Report};
use crate::limits::MAX_LISTED_GRANTS;
use torrens_client::Client;
use torrens_client::internal::PendingProtection;
use torrens_client::internal::grants::Timing;
use torrens_client::report::protection::{WaitingReport, in_units};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::directory::protection::Protection;
use torrens_registry::internal::access::{ChallengeAliases, Grant, RecordKind};
use torrens_zone::name::Name;
use torrens_zone::prefix::Titles;
use torrens_zone::rrset::Rtype;

#[derive(Clone, Default, Debug, Serialize)]
pub struct Change {
    #[serde(flatten)]
    pub(super) timing: Timing,
    /// Whether it was read from the cluster after the request, rather than predicted.
    pub applied: bool,
    pub added: Vec<Entry>,
    pub removed: Vec<Entry>,
    /// The new values of the settings that change.
    settings: Vec<Setting>,
    /// Pending requests that are completed, cancelled or replaced.
    pub(super) ended_requests: Vec<WaitingReport>,
    /// What stays in force although a removed key can have granted it.
    pub surviving: Vec<Entry>,
    /// The ended delegations that could answer the challenges of any other title with an alias into them.
    possible_alias_targets: BTreeSet<Name>,
    /// After a revocation, the serial numbers of the title's revoked certificates that do not fit into the CRL.
    pub(super) missing_from_crl: Vec<String>,
    /// `lock` or `recovery`, if the request named such keys and the title now has none.
    pub(super) missing_parties: Vec<&'static str>,
}

#[derive(Clone, Copy, PartialEq, Debug, Serialize)]
#[serde(tag = "setting", content = "value", rename_all = "kebab-case")]
enum Setting {
    LockRecords(bool),
    Delay(Option<u32>),
}

impl Setting {
    fn all(Protection { lock, recovery, locks_records, delay, .. }: &Protection) -> Vec<Self> {
        let delay = (lock.is_some() || recovery.is_some()).then_some(Self::Delay(*delay));
        [Self::LockRecords(*locks_records)].into_iter().chain(delay).collect()
    }

    fn text(self) -> String {
        match self {
            Self::LockRecords(is_set) => format!("  * records are {}\n", if is_set { "locked" } else { "unlocked" }),
            Self::Delay(delay) => format!("  * delay: {}\n", delay.map_or_else(|| "never".into(), in_units)),
        }
    }
}

impl Change {
    pub(super) fn between(before: &AccessList, after: &AccessList, signers: &[PublicKey]) -> Self {
        let difference = before.access().difference(&after.access());
        let unchanged = Setting::all(&before.protection);
        let stays = |old: &WaitingReport| after.pending.iter().any(|new| (&new.by, new.from) == (&old.by, old.from));
        Self {
            added: after.entries(&difference.added),
            removed: before.entries(&difference.removed),
            settings: Setting::all(&after.protection).into_iter().filter(|it| !unchanged.contains(it)).collect(),
            ended_requests: before.pending.iter().filter(|it| !stays(it)).cloned().collect(),
            surviving: after.entries(&survivors(before, after, signers)),
            possible_alias_targets: possible_alias_targets(before, after),
            ..Self::default()
        }
    }

    /// The grants among removed and added record lines. A new TTL changes no access.
    pub fn of_records(removed: &[String], added: &[String]) -> Self {
        let entries = |lines: &[String]| -> BTreeSet<Entry> {
            let records = lines.iter().filter_map(|line| granting_record(line, &ChallengeAliases::default()));
            records.map(|(kind, record)| Entry::of_record(kind, &record)).collect()
        };
        let (removed, added) = (entries(removed), entries(added));
        Self { added: Vec::from_iter(&added - &removed), removed: Vec::from_iter(&removed - &added), ..Self::default() }
    }

    /// What each pending request would change of the title's keys and settings, by the party that made it.
    pub async fn pending(client: &Client, name: &Name) -> Result<BTreeMap<String, Self>, Failure> {
        let Ok(before) = AccessList::signers(client, name).await? else { return Ok(BTreeMap::new()) };
        let requests = client.title_access(name).await?.into_iter().flat_map(|state| state.waiting);
        let change = |request: PendingProtection| {
            let after = AccessList { protection: request.protection.meant()?, ..before.clone() };
            Some((
                request.by,
                Self {
                    surviving: Vec::new(),
                    possible_alias_targets: BTreeSet::new(),
                    ..Self::between(&before, &after, &[])
                },
            ))
        };
        Ok(requests.filter_map(change).collect())
    }

    pub fn is_delayed(&self) -> bool {
        matches!(self.timing, Timing::Delayed { .. })
    }

    pub fn count_removed(&self, kind: Kind) -> usize {
        self.removed.iter().filter(|entry| entry.kind == kind).count()
    }

    /// Empty if access does not change.
    pub fn text(&self) -> String {
        let mut text = lines(&self.removed, "-") + &lines(&self.added, "+");
        text.extend(self.settings.iter().map(|setting| setting.text()));
        for WaitingReport { by, protection, .. } in &self.ended_requests {
            text += &format!("  - pending request by {by}: {}\n", protection.as_deref().unwrap_or("a transfer"));
        }
        if !text.is_empty() {
            let heading = match self.timing {
                Timing::Immediate if self.applied => "Access changed".into(),
                Timing::Immediate => "Access changes at once".into(),
                Timing::Delayed { seconds } => format!("Access changes after a delay of {}", in_units(seconds)),
                Timing::Never => "These keys are not enough for this change of access".into(),
            };
            text = format!("{heading}:\n{text}");
        }
        for party in &self.missing_parties {
            text += &format!(
                "The name now has no {party} key, because another request removed the one that this request names. Set \
                 one at once with `torrens title protect --{party}`.\n"
            );
        }
        if !self.surviving.is_empty() {
            text += "This access remains. End any that you do not recognize with `torrens title access --remove`:\n";
            text += &lines(&self.surviving, "");
        }
        if !self.possible_alias_targets.is_empty() {
            let names: Vec<String> = self.possible_alias_targets.iter().map(Name::to_string).collect();
            text += &format!(
                "If another title has had a challenge alias into {}, check the TXT and CNAME records there, and tell that \
                 title's owners to review its certificates with `torrens title access`. This request cannot revoke them.\n",
                names.join(" or ")
            );
        }
        text
    }

    /// Accounts for a second request that withdraws all published keys.
    pub fn remove_published_keys(&mut self) {
        self.removed.extend(self.surviving.extract_if(.., |entry| matches!(entry.kind, Kind::PublishedKey(_))));
        self.removed.sort();
    }

    pub fn dry_run(&self) -> Report {
        let mut report = self.add_to(Report::accepted("", json!({ "result": "dry-run" })));
        if report.text.is_empty() {
            report.text += match self.timing {
                Timing::Never => "The request would be refused.\n",
                _ => "The access list would not change.\n",
            };
        }
        report.text += "This was a dry run: nothing was signed.\n";
        report
    }

    /// Appends the difference to both forms of a report.
    pub fn add_to(&self, mut report: Report) -> Report {
        report.text += &self.text();
        report.json["access"] = json!(self);
        report
    }
}

/// Abridges each kind separately, so that a flood of one kind hides no other.
fn lines(entries: &[Entry], marker: &str) -> String {
    let mut text = String::new();
    for group in entries.chunk_by(|one, other| one.kind == other.kind) {
        text.extend(group.iter().take(MAX_LISTED_GRANTS).map(|entry| entry.text(marker)));
        if let more @ 1.. = group.len().saturating_sub(MAX_LISTED_GRANTS) {
            text += &format!("{marker:>3} and {more} more of this kind; --json lists them all\n");
        }
    }
    text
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
