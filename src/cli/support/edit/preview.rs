//! Works out what an edit would change.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::diff::{self, Diff, Effect, Effects};
use super::journal::Journal;
use super::notice::{Notice, locate};
use super::parse::doubled_title_notice;
use super::prefixes::Classless;
use super::reading::{SMALL_TITLE, View};
use super::records::{self, Place, Records, Stored};
use super::{EditError, Input, Verb, check, grants, hidden, lints};
use crate::cli::support::denial::Denial;
use crate::cli::support::operation::Session;
use crate::cli::support::output::Report;
use torrens_client::internal::edit::{change, contains, fits_one_operation};
use torrens_client::report::TitleReport;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::directory::operation::RecordChange;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rules::WITH_ACCESS_CONTROL;
use torrens_zone::name::Name;
use torrens_zone::prefix::{Prefix, Titles};
use torrens_zone::rrset::{Rrset, Rtype};

/// An edit's effect on one version of a title.
pub struct Preview {
    pub diff: Diff,
    pub warnings: Vec<Notice>,
    pub(super) view: View,
    /// What to submit.
    pub(super) changes: Vec<RecordChange>,
    /// Includes the aliases that the replicas derive.
    pub(super) effects: Effects,
    /// The number of RRsets that the edit specifies, if they exceed one operation.
    pub(super) large: Option<usize>,
    pub(super) version: u16,
    pub(super) max_ttl: u32,
    removal_fingerprint: Option<String>,
}

/// What a plan needs to know about the cluster. It is read first, so that the title has little time to change before the
/// operation arrives.
#[derive(Clone, Copy)]
pub(super) struct Context {
    /// Set if the title has a classless label.
    pub prefix: Option<Prefix>,
    pub version: u16,
    pub max_ttl: u32,
    /// The number of RRsets in the title, if the edit may read only some of them.
    pub size: Option<u64>,
}

impl Context {
    /// Also adapts the records of `input` to the protocol version.
    pub(super) async fn read(owner: &Session, input: &mut Input) -> Result<Self, EditError> {
        let Session { client, name, .. } = owner;
        // Only a classless label needs any adaptation, and a request for it.
        let classless = Prefix::of_title(name).filter(|prefix| !prefix.is_aligned());
        // A request for the names of a sealed operation or a draft would reveal them.
        let reads_all = owner.sealed || !owner.cosigners.is_empty() || input.prune.is_some();
        let layout = async {
            if classless.is_some() && client.prefix_of(name).await?.is_some() {
                return Ok((classless, None));
            }
            let quota = if reads_all { None } else { client.title_quota(name).await? };
            Ok((None, quota.map(|quota| quota.body.used.rrsets)))
        };
        let (max_ttl, (prefix, size)) = tokio::try_join!(Self::read_max_ttl(owner), layout)?;
        input.edit.adapt_case(client).await?;
        // The reply with the TTL also had the version, so this sends no request.
        Ok(Self { prefix, max_ttl, size, version: client.protocol_version(0).await? })
    }

    async fn read_max_ttl(owner: &Session) -> Result<u32, EditError> {
        let mut zone = match owner.api().known_zone() {
            Ok(zone) => zone,
            Err(_) => owner.zone().await?,
        };
        loop {
            let max_ttl = owner.client.max_ttl(&zone).await?;
            // The read has updated the configuration, which may have a new zone for the title.
            if std::mem::replace(&mut zone, owner.api().known_zone()?) == zone {
                return Ok(max_ttl.unwrap_or(u32::MAX));
            }
        }
    }
}

impl Preview {
    /// Reads the records that the edit depends on.
    pub(super) async fn read(
        owner: &Session,
        input: &Input,
        context: &Context,
        journal: &mut Journal,
    ) -> Result<View, EditError> {
        let Session { client, name, .. } = owner;
        let changes = input.changes();
        let loads_grants =
            input.load.is_some() && changes.clone().any(|change| grants::is_login_or_consent(&change.place()));
        if input.prune.is_some() || context.prefix.is_some() || loads_grants {
            return View::read(client, name, None, journal).await;
        }
        let hosts = changes.clone().flat_map(|change| lints::names_around(name, change));
        let mut names: BTreeSet<Name> = changes.clone().map(|change| change.name().clone()).chain(hosts).collect();
        if context.size.is_some_and(|size| size > SMALL_TITLE.max(names.len() as u64))
            && let Some(around) = hidden::names_around(client, name, &Vec::from_iter(changes)).await?
        {
            names.extend(around);
            return View::read(client, name, Some(&Vec::from_iter(names)), journal).await;
        }
        View::read(client, name, None, journal).await
    }

    pub(super) fn new(input: &Input, view: View, signers: &[PublicKey], context: &Context) -> Result<Self, EditError> {
        let &Context { prefix, version, max_ttl, .. } = context;
        let (title, current) = (&view.title, &view.records);
        let mut warnings = input.warnings.clone();
        // Replacing an RRset is possible without knowing its records.
        let is_blind = title.omitted > 0;
        if !input.submits_unchanged || input.edit.steps().iter().any(|(verb, _)| *verb != Verb::Set) {
            view.require_complete()?;
        } else if is_blind {
            let message = "the replicas are too old to list this title, so removed records may not be shown";
            warnings.push(Notice::new("incomplete-preview", message));
        }
        let classless = prefix.map(|prefix| Classless::new(prefix, version, current));
        let mut wanted = wanted(input, current, classless.as_ref(), &mut warnings)?;
        if let Some(reversal) = &input.reversal {
            reversal.check(current, &wanted)?;
        }
        if let Some(prune) = &input.prune {
            let delegated = check::delegated(title, signers);
            for place in current.keys().filter(|place| !prune.was_skipped(place)) {
                if delegated
                    .as_ref()
                    .is_none_or(|it| it.is_delegated_under(version, Titles::Prefixes, signers, &change(place, None)))
                {
                    wanted.entry(place.clone()).or_default();
                }
            }
        }
        if let Some(load) = &input.load {
            warnings.extend(load.skip(&mut wanted, current));
        }
        for place @ (name, rtype) in &input.withheld {
            let message = format!("skipped the change to {name} {rtype}, which would restore withdrawn access");
            warnings.extend(wanted.remove(place).map(|_| Notice::new("access-skipped", message).about(name)));
        }
        // The owners' withdrawal is a removal request, for which replicas delete such DS records in any case.
        let withdraws = wanted.keys().any(|(name, rtype)| input.edit.withdrawal().covers(name, *rtype))
            && check::delegated(title, signers).is_none();
        // A delegated key could otherwise keep the owners from deleting NS records, by adding a DS record.
        if version >= WITH_ACCESS_CONTROL && (withdraws || check::overrules_delegates(title, signers)) {
            let cuts = wanted.iter().filter(|((_, rtype), rrset)| *rtype == Rtype::NS && rrset.is_none());
            let orphans: Vec<Place> = cuts.map(|((name, _), _)| (name.clone(), Rtype::DS)).collect();
            for place in orphans.into_iter().filter(|place| current.contains_key(place)) {
                let old = &current[&place].data;
                wanted
                    .entry(place)
                    .or_default()
                    .take_if(|new| Stored::from(&*new).data.iter().all(|it| old.contains(it)));
            }
        }
        let requested: Vec<RecordChange> = wanted.iter().map(|(place, rrset)| change(place, rrset.clone())).collect();
        let large = (!fits_one_operation(&requested)).then_some(requested.len());
        let submits_all = input.submits_unchanged && (large.is_none() || is_blind);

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

        let is_set = |change: &&RecordChange| !input.is_from_file || matches!(change, RecordChange::Put { .. });
        let names: BTreeSet<Name> = changes.iter().filter(is_set).map(|change| change.name().clone()).collect();
        match doubled_title_notice(&Vec::from_iter(names), &title.name) {
            // One missing dot in a file can misplace thousands of records.
            Some(Notice { message, name: Some(name), .. }) if input.is_from_file => {
                let report = Denial::new("bad-record", &format!("{message}. Also check that $ORIGIN ends with a dot"));
                return Err(locate(report, input.location(&name, None)).into());
            }
            doubled => warnings.extend(doubled),
        }
        if effects.values().any(|effect| effect.after.as_ref().is_some_and(|after| after.ttl > max_ttl)) {
            let message =
                format!("{} serves TTLs of at most {max_ttl} seconds, so larger ones are shown as that", title.zone);
            warnings.push(Notice::new("ttl-capped", message));
        }
        let diff = Diff::new(&effects, max_ttl);
        let removal_fingerprint = input.removal_fingerprint(title);
        let mut plan = Self { diff, warnings, view, changes, effects, large, version, max_ttl, removal_fingerprint };
        let after = plan.after();
        if !is_blind {
            plan.warnings.extend(lints::notices(&plan.view.title.name, &plan.view.records, &plan.changes, input));
        }
        if let Some(classless) = classless {
            let messages = classless.warnings(&plan.changes, &after).into_iter();
            plan.warnings.extend(messages.map(|message| Notice::new("reverse-lookup", message)));
        }
        plan.warnings.extend(hidden::notices(&plan.changes, &after));
        for notice in plan.warnings.iter_mut().filter(|notice| notice.location.is_none()) {
            notice.location = notice.name.as_ref().and_then(|name| input.location(name, Some(Rtype::NS))).cloned();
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

    /// For [`Input::only_if`].
    pub fn fingerprint(&self) -> String {
        self.removal_fingerprint.clone().unwrap_or_else(|| diff::fingerprint(&self.effects))
    }

    pub fn report(&self) -> Report {
        let Self { diff, warnings, .. } = self;
        let access = grants::Difference::of(&self.effects);
        let text = match diff.is_empty() {
            true => "Dry run: no records would change.\n".into(),
            false => format!(
                "{}{}Dry run: {}; nothing was changed.\nTo apply exactly this, replace --dry-run with --only-if {}\n",
                diff.text(),
                access.text(),
                diff.summary(),
                self.fingerprint()
            ),
        };
        let mut report = Report::accepted(
            text,
            json!({
                "result": "dry-run",
                "removed": diff.removed,
                "added": diff.added,
                "grants": access,
                "fingerprint": self.fingerprint(),
            }),
        );
        Notice::add_all(warnings, &mut report);
        report
    }
}

/// Each RRset that the edit mentions, as it should be afterwards.
fn wanted(
    input: &Input,
    current: &Records,
    classless: Option<&Classless>,
    warnings: &mut Vec<Notice>,
) -> Result<BTreeMap<Place, Option<Rrset>>, EditError> {
    let mut wanted = BTreeMap::<Place, Option<Rrset>>::new();
    let puts_or_servers =
        |change: &&RecordChange| matches!(change, RecordChange::Put { .. }) || change.place().1 == Rtype::NS;
    let changes = input.changes().filter(|_| classless.is_some());
    let written: BTreeSet<Place> = changes.filter(puts_or_servers).map(RecordChange::place).collect();
    for (verb, change) in input.edit.steps() {
        let changes = match classless.filter(|_| input.reversal.is_none()) {
            Some(classless) => classless.adapt(change, &written, current),
            None => vec![change.clone()],
        };
        for change in changes {
            let place = change.place();
            let earlier = wanted.remove(&place);
            let located = |report| locate(report, input.location(&place.0, Some(place.1)));
            let rrset = match change {
                _ if *verb == Verb::Set && earlier.is_some() => {
                    let refusal = Refusal::ChangedTwice { name: place.0.clone(), rtype: place.1 };
                    return Err(located(Denial::from(refusal)).into());
                }
                RecordChange::Delete { .. } => {
                    if !current.contains_key(&place) && input.reversal.is_none() {
                        let message = format!("nothing to delete: {}", no_rrset(&place, current));
                        warnings.push(Notice::new("nothing-to-delete", message).about(&place.0));
                    }
                    None
                }
                RecordChange::Put { rrset, .. } if *verb == Verb::Set => Some(rrset),
                RecordChange::Put { ref rrset, .. } => {
                    let existing = match earlier {
                        Some(earlier) => earlier,
                        None => current.get(&place).map(|stored| stored.to_rrset(&place)).transpose()?,
                    };
                    if *verb == Verb::Remove && !input.ignores_absent {
                        require_present(existing.as_ref(), rrset, &place, current).map_err(located)?;
                    }
                    verb.apply(existing, change)
                }
            };
            wanted.insert(place, rrset);
        }
    }
    Ok(wanted)
}

fn require_present(existing: Option<&Rrset>, removed: &Rrset, place: &Place, current: &Records) -> Result<(), Denial> {
    let absent = |why: String| Denial::new("no-such-record", &format!("nothing was changed, because {why}"));
    let existing = existing.ok_or_else(|| absent(no_rrset(place, current)))?;
    if let Some(rdata) = removed.rdatas().iter().find(|rdata| !contains(existing, rdata)) {
        let ((name, rtype), data) = (place, torrens_zone::rdata::rdata_to_text(place.1, rdata));
        let lines: String = Stored::from(existing).lines(place, u32::MAX).map(|line| format!("\n  {line}")).collect();
        return Err(absent(format!("{name} has no record {rtype} {data}. It has:{lines}")));
    }
    Ok(())
}

fn no_rrset((name, rtype): &Place, current: &Records) -> String {
    let types: Vec<Rtype> = records::at(current, name).map(|(place, _)| place.1).collect();
    if types.is_empty() {
        return format!("{name} has no records; check its spelling");
    }
    let types: Vec<String> = types.iter().map(Rtype::to_string).collect();
    format!("{name} has no {rtype} records, only {}", types.join(", "))
}
