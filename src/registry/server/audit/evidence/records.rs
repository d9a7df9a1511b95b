//! Decides whether anybody ever set a signed RRset.
//!
//! An old signature stays valid after its RRset is replaced, and a forger chooses the inception time. So it is not enough
//! that the state lacks the RRset now. A title's history names the RRsets that each operation changed, but not their values.
//! An RRset is therefore provably forged only if the history never touched it, or did so once and left another value.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Verdict, contains, titles};
use torrens_core::rows::Table;
use torrens_machine::machine::Machine;
use torrens_registry::directory::policy::heartbeat_name;
use torrens_registry::directory::primary::ZoneSource;
use torrens_registry::directory::state::can_be_title;
use torrens_registry::directory::title::Event;
use torrens_registry::governance::HISTORY_PREFIX;
use torrens_registry::signing::rrsig::verify_with_dnskey;
use torrens_store::{Read, StoreError};
use torrens_zone::name::Name;
use torrens_zone::prefix::Prefix;
use torrens_zone::rrset::{Rrset, Rtype};

/// The types that the cluster derives below an apex: KEY, NSEC and NSEC3.
const DERIVED_TYPES: [u16; 3] = [25, 47, 50];

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SignedRecord {
    pub zone: Name,
    /// The wildcard, if the answer was synthesized from one.
    pub owner: Name,
    pub rrset: Rrset,
    /// RRSIG RDATA.
    pub rrsig: Vec<u8>,
}

impl SignedRecord {
    /// Whether it is signed by a key that signs the zone's SOA. The DNSKEY RRset may also have keys that others hold.
    pub(in crate::audit) fn is_by_cluster(&self, machine: &Machine) -> bool {
        let (view, zone) = (machine.view(), &self.zone);
        let at_apex = |rtype| view.zones.get(zone)?.rrset(zone, rtype);
        let (Some(soa), Some(keys)) = (at_apex(Rtype::SOA), at_apex(Rtype::DNSKEY)) else { return false };
        let is_well_formed = self.owner.is_within(zone)
            && self.rrset.is_canonical()
            && self.rrset.rdatas().iter().all(|rdata| u16::try_from(rdata.len()).is_ok());
        is_well_formed
            && keys.rdatas().any(|key| {
                verify_with_dnskey(&self.owner, &self.rrset, &self.rrsig, zone, key)
                    && soa.rrsigs().any(|rrsig| verify_with_dnskey(zone, &soa.rrset(), rrsig, zone, key))
            })
    }
}

/// The name that an RRSIG in an answer for `name` was made for (RFC 4035 §5.3.2).
pub(in crate::audit) fn owner(name: &Name, rrsig: &[u8]) -> Option<Name> {
    let labels = usize::from(*rrsig.get(3)?);
    if labels >= name.label_count() { Some(name.clone()) } else { name.suffix(labels)?.child(b"*").ok() }
}

pub fn judge(machine: &Machine, store: &dyn Read, record: &SignedRecord) -> Result<Verdict, StoreError> {
    let (SignedRecord { zone, owner, rrset, .. }, directory) = (record, machine.directory());
    if !record.is_by_cluster(machine) {
        return Ok(Verdict::Undecided("it has no valid signature by the cluster's current key"));
    }
    let published = machine.view().zones.get(zone).and_then(|zone| Some(zone.rrset(owner, rrset.rtype)?.rrset()));
    let entries = directory.title_in(zone, owner).map_or(&[][..], |title| title.records.at(owner));
    let current = entries.iter().map(|(_, rrset)| rrset).find(|current| current.rtype == rrset.rtype);
    let wanted = directory.rrsets_at(zone, owner);
    let mut known = published.iter().chain(current).chain(&wanted);
    if known.any(|known| known.has_same_records(rrset)) {
        return Ok(Verdict::Explained);
    }

    let is_of_titles = directory.zones().get(zone).is_some_and(|zone| zone.source == ZoneSource::Titles);
    let Some(title) = owner.suffix(zone.label_count() + 1).filter(|_| is_of_titles) else {
        return Ok(Verdict::Undecided("the state keeps no history of an apex, or of a zone from a primary"));
    };
    if DERIVED_TYPES.contains(&rrset.rtype.0) || heartbeat_name(zone).as_ref() == Some(owner) {
        return Ok(Verdict::Undecided("the cluster derives this RRset, and keeps no history of it"));
    }
    let is_operators = directory.operator_names(zone).has_records_within(&title)
        || directory.member_hosts().has_ever_held(owner)
        || directory.zone_beneath(&title).is_some()
        || store.scan(Table::History, HISTORY_PREFIX)?.iter().any(|(_, proposal)| contains(proposal, title.as_wire()));
    if is_operators {
        return Ok(Verdict::Undecided("a proposal may have set it earlier"));
    }
    let place = (owner.clone(), rrset.rtype);
    let may_have_set = |event: &Event| match event {
        Event::Genesis { .. } => true,
        Event::RecordsSet { changed } => changed.contains(&place),
        Event::RecordsChanged { first, count } => first.contains(&place) || first.len() < *count as usize,
        _ => false,
    };
    // Any prefix that contains the name may have been a title, also in a zone that has since been switched to names.
    let prefixes = Prefix::of_name(owner).into_iter().flat_map(Prefix::ancestors).map(Prefix::title);
    let mut history = Vec::new();
    for title in prefixes.filter(|prefix| can_be_title(zone, prefix)).chain([title]).collect::<BTreeSet<_>>() {
        history.extend(titles::read(store, &title)?.into_iter().flat_map(|title| title.history));
    }
    // A removal of access can shrink an RRset without listing it.
    let mut later = history.iter().skip_while(|entry| !may_have_set(&entry.event));
    let may_have_shrunk = later.any(|entry| matches!(entry.event, Event::ProtectionSet { .. }))
        && current.is_some_and(|current| current.rdatas().len() < rrset.rdatas().len());
    Ok(match history.iter().filter(|entry| may_have_set(&entry.event)).count() {
        0 => Verdict::Forged,
        1 if current.is_some() && !may_have_shrunk => Verdict::Forged,
        _ => Verdict::Undecided("the owner has changed this RRset before, so it may be an earlier value"),
    })
}
