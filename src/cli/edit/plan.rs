//! Works out what an edit would change.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::diff::{self, Diff, Effect, Effects};
use super::journal::Journal;
use super::parse::{bad_record, doubled_title};
use super::prefixes::Classless;
use super::reading::View;
use super::records::{self, Place, Records, Stored};
use super::{Edit, EditError, Verb, batches, check, targets};
use crate::cli::operation::Owner;
use crate::cli::output::Report;
use torrens_client::internal::keys::Confirmation;
use torrens_client::report::TitleReport;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::directory::operation::RecordChange;
use torrens_registry::directory::refusal::Refusal;
use torrens_zone::case::canonical;
use torrens_zone::name::Name;
use torrens_zone::prefix::{Prefix, Titles};
use torrens_zone::rrset::{Rrset, Rtype};

/// An edit's effect on one version of a title.
pub struct Plan {
    pub diff: Diff,
    pub warnings: Vec<String>,
    pub(super) view: View,
    /// What to submit.
    pub(super) changes: Vec<RecordChange>,
    /// Includes the aliases that the replicas derive.
    pub(super) effects: Effects,
    /// The number of RRsets that the edit specifies, if they exceed one operation.
    pub(super) large: Option<usize>,
    pub(super) prefix: Option<Prefix>,
    pub(super) max_ttl: u32,
}

/// Previews an edit, with the checks that the client can make. Nothing is signed.
pub async fn plan(owner: &Owner, edit: &Edit) -> Result<Plan, EditError> {
    let mut journal = Journal::open_if_free(&owner.client, &owner.name);
    let plan = Plan::read(owner, edit, &mut journal).await;
    journal.save();
    let mut plan = plan?;
    check::before_submitting(owner, &plan).await?;
    plan.warnings.extend(check::unknown_signers(&plan.view.title, &owner.signers()));
    Ok(plan)
}

impl Plan {
    pub(super) async fn read(owner: &Owner, edit: &Edit, journal: &mut Journal) -> Result<Self, EditError> {
        let Owner { client, name, .. } = owner;
        let zone = owner.zone().await?;
        // Only a classless label needs any adaptation, and a request for it.
        let prefix = match Prefix::of_title(name).filter(|prefix| !prefix.is_aligned()) {
            Some(prefix) if client.prefix_of(name).await?.is_some() => {
                Some((prefix, client.status().await?.cluster.body.rules))
            }
            _ => None,
        };
        let mut edit = edit.clone();
        let rrsets = edit.items.iter_mut().filter_map(|(_, change)| match change {
            RecordChange::Put { rrset, .. } => Some(rrset),
            RecordChange::Delete { .. } => None,
        });
        client.adapt_case(rrsets.collect::<Vec<_>>().into_iter()).await?;
        // The title comes last, so that it has little time to change before the operation arrives.
        let max_ttl = client.max_ttl(&zone).await?.unwrap_or(u32::MAX);
        let needs_quorum = edit.may_change_keys();
        if needs_quorum {
            client.catch_up(name).await?;
        }
        let view = if edit.prune.is_some() || prefix.is_some() {
            View::read(client, name, None, journal).await
        } else {
            let changes = edit.items.iter().map(|(_, change)| change);
            let glue = changes.clone().flat_map(|change| targets::inside(name, change, Rtype::NS));
            View::covering(owner, changes.map(|change| change.name().clone()).chain(glue).collect(), journal).await
        };
        let sequence = view.as_ref().ok().map(|view| view.title.sequence);
        let plan = view.and_then(|view| Self::new(&edit, view, &owner.signers(), prefix, max_ttl));
        // Unless a quorum is going to confirm an operation, the owner learns from this read alone that a key is gone.
        let rests_on_read = match &plan {
            Ok(plan) => Confirmation::of_changes(&plan.changes) != Confirmation::Quorum,
            Err(error) => matches!(error, EditError::Refused(_)),
        };
        if needs_quorum && rests_on_read {
            client.confirm_read(name, sequence).await?;
        }
        plan
    }

    /// `prefix` is set, with the protocol version, if the title has a classless label.
    pub(super) fn new(
        edit: &Edit,
        view: View,
        signers: &[PublicKey],
        prefix: Option<(Prefix, u16)>,
        max_ttl: u32,
    ) -> Result<Self, EditError> {
        let (title, current) = (&view.title, &view.records);
        let mut warnings = edit.warnings.clone();
        // Replacing an RRset is possible without knowing its records.
        let is_blind = title.omitted > 0;
        if !edit.submits_unchanged || edit.items.iter().any(|(verb, _)| *verb != Verb::Replace) {
            view.require_complete()?;
        } else if is_blind {
            warnings.push("the replicas are too old to list this title, so removed records may not be shown".into());
        }
        let classless = prefix.map(|(prefix, rules)| Classless::new(prefix, rules, current));
        let mut wanted = wanted(edit, current, classless.as_ref(), &mut warnings)?;
        if let Some(reversal) = &edit.reversal {
            reversal.check(current, &wanted)?;
        }
        if let Some(prune) = &edit.prune {
            let delegated = check::delegated(title, signers);
            for place in current.keys().filter(|place| !prune.was_skipped(place)) {
                if delegated
                    .as_ref()
                    .is_none_or(|it| it.is_delegated_in(Titles::Prefixes, signers, &change(place, None)))
                {
                    wanted.entry(place.clone()).or_default();
                }
            }
        }
        let requested: Vec<RecordChange> = wanted.iter().map(|(place, rrset)| change(place, rrset.clone())).collect();
        let large = (!batches::fits_one_operation(&requested)).then_some(requested.len());
        let submits_all = edit.submits_unchanged && (large.is_none() || is_blind);

        let mut edits: BTreeMap<Place, Option<Stored>> =
            wanted.into_iter().map(|(place, rrset)| (place, rrset.as_ref().map(Stored::from))).collect();
        edits.retain(|place, after| submits_all || current.get(place) != after.as_ref());
        if let Some(classless) = &classless {
            classless.add_aliases(&mut edits);
        }
        let effects = edits.into_iter().map(|(place, after)| {
            let before = current.get(&place).cloned();
            (place, Effect { before, after })
        });
        let effects: Effects = effects.filter(|(_, effect)| effect.before != effect.after).collect();
        let changes = requested.into_iter().filter(|change| submits_all || effects.contains_key(&change.place()));
        let changes: Vec<RecordChange> = changes.collect();

        let is_set = |change: &&RecordChange| edit.file.is_none() || matches!(change, RecordChange::Put { .. });
        let names: BTreeSet<Name> = changes.iter().filter(is_set).map(|change| change.name().clone()).collect();
        match (doubled_title(&Vec::from_iter(names), &title.name), &edit.file) {
            // One missing dot in a file can misplace thousands of records.
            (Some(why), Some(file)) => {
                return Err(bad_record(&format!("{file}: {why}. Also check that $ORIGIN ends with a dot")));
            }
            (doubled, _) => warnings.extend(doubled),
        }
        if effects.values().any(|effect| effect.after.as_ref().is_some_and(|after| after.ttl > max_ttl)) {
            warnings.push(format!(
                "{} serves TTLs of at most {max_ttl} seconds, so larger ones are shown as that",
                title.zone
            ));
        }
        let (diff, prefix) = (Diff::new(&effects, max_ttl), prefix.map(|(prefix, _)| prefix));
        let mut plan = Self { diff, warnings, view, changes, effects, large, prefix, max_ttl };
        let after = plan.after();
        if !is_blind {
            plan.warnings.extend(targets::warning(&plan.view.title.name, &plan.changes, &after, &plan.warnings));
        }
        if let Some(classless) = classless {
            plan.warnings.extend(classless.warnings(&plan.changes, &after));
        }
        Ok(plan)
    }

    /// The records that were read, as the edit leaves them.
    pub(super) fn after(&self) -> Records {
        let mut after = self.view.records.clone();
        self.effects.iter().for_each(|(place, effect)| records::put(&mut after, place, effect.after.clone()));
        after
    }

    /// The title with those records, as the zone serves them.
    pub(super) fn served(&self) -> TitleReport {
        let after = self.after();
        let records = after.iter().flat_map(|(place, stored)| stored.lines(place, self.max_ttl)).collect();
        TitleReport { records, ..self.view.title.clone() }
    }

    /// For [`Edit::only_if`].
    pub fn fingerprint(&self) -> String {
        diff::fingerprint(&self.effects)
    }

    pub fn report(&self) -> Report {
        let Self { diff, warnings, .. } = self;
        let text = match diff.is_empty() {
            true => "Dry run: no records would change.\n".into(),
            false => format!(
                "{}Dry run: {}; nothing was changed.\nTo apply exactly this, replace --dry-run with --only-if {}\n",
                diff.text(),
                diff.summary(),
                self.fingerprint()
            ),
        };
        Report::accepted(
            text,
            json!({
                "result": "dry-run",
                "removed": diff.removed,
                "added": diff.added,
                "fingerprint": self.fingerprint(),
                "warnings": warnings,
            }),
        )
    }
}

fn change((name, rtype): &Place, rrset: Option<Rrset>) -> RecordChange {
    match rrset {
        Some(rrset) => RecordChange::Put { name: name.clone(), rrset },
        None => RecordChange::Delete { name: name.clone(), rtype: *rtype },
    }
}

/// Each RRset that the edit mentions, as it should be afterwards.
fn wanted(
    edit: &Edit,
    current: &Records,
    classless: Option<&Classless>,
    warnings: &mut Vec<String>,
) -> Result<BTreeMap<Place, Option<Rrset>>, EditError> {
    let mut wanted = BTreeMap::<Place, Option<Rrset>>::new();
    let puts_or_servers =
        |change: &&RecordChange| matches!(change, RecordChange::Put { .. }) || change.place().1 == Rtype::NS;
    let changes = edit.items.iter().filter(|_| classless.is_some()).map(|(_, change)| change);
    let written: BTreeSet<Place> = changes.filter(puts_or_servers).map(RecordChange::place).collect();
    for (verb, change) in &edit.items {
        let changes = match classless.filter(|_| edit.reversal.is_none()) {
            Some(classless) => classless.adapt(change, &written, current),
            None => vec![change.clone()],
        };
        for change in changes {
            let place = change.place();
            let earlier = wanted.remove(&place);
            let rrset = match change {
                _ if *verb == Verb::Replace && earlier.is_some() => {
                    return Err(Refusal::ChangedTwice { name: place.0, rtype: place.1 }.into());
                }
                RecordChange::Delete { .. } => {
                    if !current.contains_key(&place) && edit.reversal.is_none() {
                        warnings.push(format!("nothing to delete: {}", no_rrset(&place, current)));
                    }
                    None
                }
                RecordChange::Put { rrset, .. } if *verb == Verb::Replace => Some(rrset),
                RecordChange::Put { rrset, .. } => {
                    let existing = match earlier {
                        Some(earlier) => earlier,
                        None => current.get(&place).map(|stored| stored.to_rrset(&place)).transpose()?,
                    };
                    match verb {
                        Verb::Remove => without(existing, &rrset, &place, current)?,
                        _ => Some(with(existing, rrset, *verb == Verb::AddWithTtl)),
                    }
                }
            };
            wanted.insert(place, rrset);
        }
    }
    Ok(wanted)
}

/// Names in record data compare without regard to case.
fn contains(rrset: &Rrset, rdata: &[u8]) -> bool {
    rrset.rdatas().iter().any(|other| canonical(rrset.rtype, other) == canonical(rrset.rtype, rdata))
}

fn with(existing: Option<Rrset>, added: Rrset, sets_ttl: bool) -> Rrset {
    let Some(existing) = existing else { return added };
    let new = added.rdatas().iter().filter(|rdata| !contains(&existing, rdata));
    let ttl = if sets_ttl { added.ttl } else { existing.ttl };
    Rrset::new(added.rtype, ttl, existing.rdatas().iter().chain(new).cloned().collect())
}

fn without(
    existing: Option<Rrset>,
    removed: &Rrset,
    place: &Place,
    current: &Records,
) -> Result<Option<Rrset>, Report> {
    let absent = |why: String| Report::refused("no-such-record", &format!("nothing was changed, because {why}"));
    let existing = existing.ok_or_else(|| absent(no_rrset(place, current)))?;
    if let Some(rdata) = removed.rdatas().iter().find(|rdata| !contains(&existing, rdata)) {
        let ((name, rtype), data) = (place, torrens_zone::rdata::rdata_to_text(place.1, rdata));
        let lines: String = Stored::from(&existing).lines(place, u32::MAX).map(|line| format!("\n  {line}")).collect();
        return Err(absent(format!("{name} has no record {rtype} {data}. It has:{lines}")));
    }
    let kept: Vec<Vec<u8>> = existing.rdatas().iter().filter(|rdata| !contains(removed, rdata)).cloned().collect();
    Ok((!kept.is_empty()).then(|| Rrset::new(existing.rtype, existing.ttl, kept)))
}

fn no_rrset((name, rtype): &Place, current: &Records) -> String {
    let types: Vec<Rtype> = records::at(current, name).map(|(place, _)| place.1).collect();
    if types.is_empty() {
        return format!("{name} has no records; check its spelling");
    }
    let types: Vec<String> = types.iter().map(Rtype::to_string).collect();
    format!("{name} has no {rtype} records, only {}", types.join(", "))
}
