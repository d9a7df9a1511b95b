//! Adapts an edit to a title that is a prefix with a classless label, and predicts the aliases of its delegation.

use std::collections::{BTreeMap, BTreeSet};

use super::records::{Place, Records, Stored, at};
use torrens_registry::directory::operation::RecordChange;
use torrens_registry::directory::rrsets::Rrsets;
use torrens_registry::directory::rules::WITH_KEPT_DELEGATIONS;
use torrens_registry::internal::{complete_aliases, delegated_zone};
use torrens_zone::internal::is_classless;
use torrens_zone::name::Name;
use torrens_zone::prefix::{Prefix, Titles};
use torrens_zone::rrset::{Rrset, Rtype};

/// A prefix of several blocks, before an edit.
pub(super) struct Classless {
    prefix: Prefix,
    /// The cluster's protocol version.
    rules: u16,
    outline: Rrsets,
    /// The name of the zone that it is delegated as.
    zone: Option<Name>,
}

impl Classless {
    pub fn new(prefix: Prefix, rules: u16, records: &Records) -> Self {
        let outline = outline(records);
        Self { prefix, rules, zone: delegated_zone(&outline, prefix), outline }
    }

    /// The changes that `change` stands for, where `written` has the RRsets that the edit sets and the NS RRsets that it
    /// deletes.
    ///
    /// The title's NS and DS records are those of the zone that it is delegated as, or of each block if these are zones.
    /// A record such as `70` in a /27 moves to its address, so that the file of a delegated zone can be loaded as it is.
    pub fn adapt(&self, change: &RecordChange, written: &BTreeSet<Place>, current: &Records) -> Vec<RecordChange> {
        let at = |name| match change {
            RecordChange::Put { rrset, .. } => RecordChange::Put { name, rrset: rrset.clone() },
            RecordChange::Delete { rtype, .. } => RecordChange::Delete { name, rtype: *rtype },
        };
        let ((name, rtype), is_deletion) = (change.place(), matches!(change, RecordChange::Delete { .. }));
        if name == self.prefix.title() && [Rtype::NS, Rtype::DS].contains(&rtype) {
            // Earlier versions delete the aliases only with the NS records of the title name.
            let stays = is_deletion && rtype == Rtype::NS && self.rules < WITH_KEPT_DELEGATIONS;
            let is_meant = |zone: &&Name| **zone == name || !written.contains(&((*zone).clone(), Rtype::NS));
            return match (self.zone.as_ref().filter(is_meant), self.prefix.needs_aliases()) {
                (Some(zone), true) if stays && *zone != name => vec![at(name), at(zone.clone())],
                (Some(zone), _) => vec![at(zone.clone())],
                (None, false) if rtype == Rtype::NS || is_deletion => self.prefix.blocks().map(at).collect(),
                (None, _) => vec![at(name)],
            };
        }
        // Glue stays, and so does an RRset that exists under the name as written, or that the edit adds an alias for.
        let may_move = ![Rtype::A, Rtype::AAAA].contains(&rtype) && !current.contains_key(&change.place());
        let address = self.address_of(&name).filter(|it| may_move && !written.contains(&(it.clone(), Rtype::CNAME)));
        vec![at(address.unwrap_or(name))]
    }

    /// The reverse name of the address that `name` refers to in a zone such as `64/27`, `64-95` or `64`.
    fn address_of(&self, name: &Name) -> Option<Name> {
        let title = self.prefix.title();
        let labels: Vec<&[u8]> = name.labels().take(name.label_count().checked_sub(title.label_count())?).collect();
        let moved = labels.iter().rev().try_fold(title.parent()?, |above, label| above.child(label).ok())?;
        let is_held = Prefix::address_of(&moved).is_some_and(|address| self.prefix.contains(address.into()));
        (is_held && Titles::Prefixes.covers(&title, name)).then_some(moved)
    }

    /// Adds to `edits` what the replicas derive from them.
    pub fn add_aliases(&self, edits: &mut BTreeMap<Place, Option<Stored>>) {
        let own: BTreeMap<Place, Option<Rrset>> =
            edits.iter().map(|(place, it)| (place.clone(), it.as_ref().map(|it| outlined(place, it)))).collect();
        let mut all = own.clone();
        // The replicas report a refusal.
        if complete_aliases(&self.outline, self.prefix, &mut all, self.rules).is_ok() {
            all.retain(|place, rrset| own.get(place) != Some(rrset));
            edits.extend(all.into_iter().map(|(place, rrset)| (place, rrset.as_ref().map(Stored::from))));
        }
    }

    /// Warns about what reverse lookups will not reach once `changes` have led to the records `after`.
    pub fn warnings(&self, changes: &[RecordChange], after: &Records) -> Vec<String> {
        let puts = || changes.iter().filter(|it| matches!(it, RecordChange::Put { .. })).map(RecordChange::place);
        let mut warnings = Vec::new();
        if let Some((name, _)) =
            puts().find(|(name, rtype)| [Rtype::PTR, Rtype::CNAME].contains(rtype) && is_classless(name))
        {
            warnings.push(format!(
                "{name} is not the reverse name of an address: write the address itself, as in '{} PTR …'",
                self.prefix.last()
            ));
        }
        let zone = delegated_zone(&outline(after), self.prefix);
        if let Some(zone) = zone.filter(|zone| puts().any(|(name, rtype)| name == *zone && rtype == Rtype::NS)) {
            if let Some(old) = self.zone.as_ref().filter(|old| **old != zone) {
                warnings.push(format!("the name servers must serve the zone {zone} instead of {old}"));
            }
            warnings.extend(self.undelegated(&zone, after));
        }
        warnings
    }

    /// A warning about the addresses that the delegation `zone` does not reach.
    fn undelegated(&self, zone: &Name, records: &Records) -> Option<String> {
        let is_alias = |((_, rtype), stored): (&Place, &Stored)| {
            *rtype == Rtype::CNAME && Name::parse(&stored.data.concat(), None).is_ok_and(|it| it.is_within(zone))
        };
        let kept = self.prefix.blocks().filter(|name| name != zone && !at(records, name).all(is_alias));
        let mut kept = kept.filter_map(|name| Prefix::address_of(&name));
        let first = kept.next()?;
        let others = Some(kept.count()).filter(|count| *count > 0).map(|count| format!(" and {count} more addresses"));
        Some(format!(
            "the cluster keeps answering for {first}{} with their own records: delete those to delegate them too",
            others.unwrap_or_default()
        ))
    }
}

/// The records without the data that aliases do not depend on.
fn outline(records: &Records) -> Rrsets {
    records.iter().map(|(place, it)| (place.clone(), outlined(place, it))).collect::<BTreeMap<_, _>>().into()
}

fn outlined(place: &Place, stored: &Stored) -> Rrset {
    let alias = [Rtype::CNAME, Rtype::DNAME].contains(&place.1).then(|| stored.to_rrset(place).ok());
    alias.flatten().unwrap_or_else(|| Rrset::new(place.1, stored.ttl, Vec::new()))
}
