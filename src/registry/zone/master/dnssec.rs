//! The DNSSEC records that importing a signed zone discards.

use std::collections::BTreeSet;

use super::parse::Reader;
use crate::name::Name;
use crate::rrset::Rtype;

/// Discarded at any name.
pub(super) const REPLACED: [Rtype; 5] = [Rtype::RRSIG, Rtype::NSEC, Rtype::NSEC3, Rtype::NSEC3PARAM, Rtype::ZONEMD];
/// Discarded at the apex, where the cluster publishes its own.
pub(super) const REPLACED_AT_APEX: [Rtype; 3] = [Rtype::DNSKEY, Rtype::CDS, Rtype::CDNSKEY];

/// The private type in which BIND tracks its signing progress at the apex.
const SIGNER_STATE: Rtype = Rtype(65534);

/// Drops the private records of a previous signer, with a warning.
pub(super) fn drop_signer_state(reader: &mut Reader<'_, '_>) {
    if let Some((apex, _)) = reader.rrsets.keys().find(|(_, rtype)| *rtype == Rtype::SOA).cloned() {
        reader.skip(&apex, SIGNER_STATE, "it holds the state of the zone's previous signer");
    }
}

/// A title has no key or DS record of its own, so its owner has nothing to do.
pub(super) fn title_warning(types: &BTreeSet<Rtype>) -> String {
    let names: Vec<String> = types.iter().map(Rtype::to_string).collect();
    format!("skipped the {} records of the previous signer: the cluster signs the title", names.join(", "))
}

/// Returns the warning for a zone transfer with these owners and types, if it is signed.
#[doc(hidden)]
pub fn transfer_warning<'a>(apex: &Name, records: impl Iterator<Item = (&'a Name, Rtype)>) -> Option<String> {
    let replaced =
        records.filter(|(name, rtype)| REPLACED.contains(rtype) || *name == apex && REPLACED_AT_APEX.contains(rtype));
    let types: BTreeSet<Rtype> = replaced.map(|(_, rtype)| rtype).collect();
    (!types.is_empty()).then(|| warning(&types))
}

/// Explains the consequences of discarding records of these types.
pub(super) fn warning(types: &BTreeSet<Rtype>) -> String {
    let names: Vec<String> = types.iter().map(Rtype::to_string).collect();
    let mut text =
        format!("{} records are not imported: the cluster signs the zone with its own key", names.join(", "));
    if types.iter().any(|rtype| *rtype != Rtype::ZONEMD) {
        text += ". Change the parent's DS records only when `torrens status` asks (docs/operators/adoption.md)";
    }
    if types.contains(&Rtype::NSEC3) || types.contains(&Rtype::NSEC3PARAM) {
        text += ". Unless the zone's policy sets `denial = \"nsec3\"`, NSEC replaces NSEC3, so anyone can list the \
                 zone's names";
    }
    text
}
