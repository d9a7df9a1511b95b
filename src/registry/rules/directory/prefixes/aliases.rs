//! Delegates a prefix that consists of several blocks.
//!
//! While an IPv4 prefix longer than /24 has NS records, each of its addresses without other records has a CNAME record
//! that leads into the delegation (RFC 2317 §4). The aliases are stored with the owner's records, so receipts, histories
//! and exports need no rule for them.
//!
//! From [`WITH_KEPT_DELEGATIONS`] on, that also holds for a delegation under another name, such as `64-95`, and the NS and
//! DS records of the title name stand for those of that name.

use std::collections::BTreeMap;

use super::delegation::{Edited, delegated_zone};
use crate::directory::refusal::Refusal;
use crate::directory::rejection::Rejection;
use crate::directory::rrsets::{Edits, Rrsets};
use crate::directory::rules::WITH_KEPT_DELEGATIONS;
use torrens_zone::internal::{fills, prefix_named};
use torrens_zone::name::Name;
use torrens_zone::prefix::Prefix;
use torrens_zone::rrset::{Rrset, Rtype};

/// Adds the changes of aliases that follow from the owner's `edits` of `records`.
pub fn complete(
    records: &Rrsets,
    prefix: Prefix,
    edits: &mut BTreeMap<(Name, Rtype), Option<Rrset>>,
    rules: u16,
) -> Result<(), Refusal> {
    let edits_delegation = || edits.keys().any(|(_, rtype)| [Rtype::NS, Rtype::DS].contains(rtype));
    if prefix.is_aligned() || !prefix.needs_aliases() && !edits_delegation() {
        return Ok(());
    }
    let (title, keeps_names) = (prefix.title(), rules >= WITH_KEPT_DELEGATIONS);
    let before = if keeps_names { delegated_zone(records, prefix) } else { None };
    if let Some(zone) = before.as_ref().filter(|zone| **zone != title || !prefix.needs_aliases()) {
        redirect(records, prefix, zone, edits);
    }
    if !prefix.needs_aliases() {
        let is_set = |rtype| edits.get(&(title.clone(), rtype)).is_some_and(Option::is_some);
        let is_refused = before.as_ref() != Some(&title) && (is_set(Rtype::NS) || is_set(Rtype::DS));
        return match prefix.blocks().next().filter(|_| is_refused) {
            Some(first) => Err(Rejection::SeveralZones.because(format!(
                "{prefix} consists of several reverse zones: set NS and DS records for each of them, starting with {first}"
            ))),
            None => Ok(()),
        };
    }
    if !keeps_names && edits.contains_key(&(title.clone(), Rtype::NS)) {
        remove_imported_delegation(records, prefix, edits);
    }
    update_aliases(records, prefix, &title, true, edits);
    if keeps_names {
        let edited = Edited { records, edits };
        let kept = before.filter(|zone| edited.servers(zone).is_some());
        if let Some(zone) = kept.or_else(|| edited.delegated_zone(prefix)).filter(|zone| *zone != title) {
            // A delegation such as `10-20` must not gain the rest of the prefix.
            let used = prefix.blocks().filter(|name| !records.at(name).is_empty());
            let is_whole = prefix_named(&zone) == Some(prefix)
                || fills(&used.filter_map(|name| Prefix::of_name(&name)).collect(), prefix);
            update_aliases(records, prefix, &zone, is_whole, edits);
        }
    }
    Ok(())
}

/// The aliases that a delegated prefix lacks.
pub fn missing(records: &Rrsets, prefix: Prefix, rules: u16) -> Edits {
    let mut edits = Edits::new();
    // Only an edit can be refused.
    let _ = complete(records, prefix, &mut edits, rules);
    edits.retain(|(name, _), _| records.at(name).is_empty());
    edits
}

/// Moves the edits of the title's NS and DS records to `zone`, unless the owner edits the NS records there too. Deleting
/// those also deletes the DS records and the aliases.
fn redirect(records: &Rrsets, prefix: Prefix, zone: &Name, edits: &mut Edits) {
    if !edits.contains_key(&(zone.clone(), Rtype::NS)) {
        for rtype in [Rtype::NS, Rtype::DS] {
            if let Some(edit) = edits.remove(&(prefix.title(), rtype)) {
                edits.entry((zone.clone(), rtype)).or_insert(edit);
            }
        }
    }
    if edits.get(&(zone.clone(), Rtype::NS)) == Some(&None) {
        let is_in_zone = |rdata: &Vec<u8>| Name::from_wire(rdata).is_ok_and(|target| target.is_within(zone));
        for (key, rrset) in prefix.blocks().flat_map(|block| records.at(&block)) {
            if [Rtype::CNAME, Rtype::DNAME].contains(&rrset.rtype) && rrset.rdatas().iter().all(is_in_zone) {
                edits.entry(key.clone()).or_default();
            }
        }
        edits.entry((zone.clone(), Rtype::DS)).or_default();
    }
}

/// Makes the aliases into `zone` follow its NS records, and give way to other records.
fn update_aliases(records: &Rrsets, prefix: Prefix, zone: &Name, adds_missing: bool, edits: &mut Edits) {
    let ttl = Edited { records, edits }.servers(zone).map(|servers| servers.ttl);
    if ttl.is_none() && records.get(zone, Rtype::NS).is_none() {
        return;
    }
    for address in prefix.blocks() {
        let Some(target) = address.labels().next().and_then(|label| zone.child(label).ok()) else { continue };
        let is_alias = |rrset: &&Rrset| {
            rrset.rtype == Rtype::CNAME
                && rrset.rdatas().iter().all(|it| Name::from_wire(it).is_ok_and(|it| it == target))
        };
        let (aliases, others): (Vec<_>, Vec<_>) = Edited { records, edits }.at(&address).partition(is_alias);
        let wanted = ttl.filter(|_| others.is_empty() && (adds_missing || !aliases.is_empty()));
        if wanted != aliases.first().map(|alias| alias.ttl) {
            let alias = wanted.map(|ttl| Rrset::new(Rtype::CNAME, ttl, vec![target.as_wire().to_vec()]));
            edits.insert((address, Rtype::CNAME), alias);
        }
    }
}

/// Before [`WITH_KEPT_DELEGATIONS`]: removes a delegation of the whole prefix under another name, with the aliases that
/// lead into it. The owner's own edits prevail.
fn remove_imported_delegation(records: &Rrsets, prefix: Prefix, edits: &mut Edits) {
    for ((address, _), alias) in prefix.blocks().flat_map(|address| records.at(&address)) {
        let target = alias.rdatas().first().filter(|_| alias.rtype == Rtype::CNAME);
        let Some(cut) = target.and_then(|target| Name::from_wire(target).ok()?.parent()) else { continue };
        let delegation = records.at(&cut).iter().filter(|((_, rtype), _)| [Rtype::NS, Rtype::DS].contains(rtype));
        let keys: Vec<_> = delegation.map(|(key, _)| key.clone()).collect();
        if cut != prefix.title() && Prefix::spelled_by(&cut) == Some(prefix) && !keys.is_empty() {
            keys.into_iter().chain([(address.clone(), Rtype::CNAME)]).for_each(|key| _ = edits.entry(key).or_default());
        }
    }
}
