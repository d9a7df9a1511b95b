//! Reads the file of a zone's previous server, and drops what belongs to that server or to the transfer. Zones and titles
//! share these steps.

use std::collections::BTreeSet;

use super::findings::FindingKind;
use super::parse::{Reader, State};
use super::token::Entry;
use super::{dnssec, left_out};
use crate::lint::target_of;
use crate::name::Name;
use crate::rdata::rtype_from_text;
use crate::rrset::Rtype;
use crate::wire::name_at;

/// `apex` is the name that the user gave for the zone or title.
pub(super) fn read(reader: &mut Reader<'_, '_>, text: &str, file: &str, apex: Option<&Name>, mut state: State) {
    let (budget, apex) = (reader.budget, apex.filter(|apex| !apex.is_root()));
    reader.read(text, file, &mut state.clone(), 0);
    // Such an SOA record shows that the file omits the dot after the zone's name, as Cloudflare and Azure do.
    let doubled = apex.and_then(|apex| Name::parse(&apex.to_host(), Some(apex)).ok());
    if doubled.is_some_and(|name| reader.rrsets.contains_key(&(name, Rtype::SOA))) {
        reader.restart(budget);
        state.undotted = apex.cloned();
        reader.read(text, file, &mut state, 0);
    }
    move_root_soa(reader, apex);
    dnssec::drop_signer_state(reader);
}

/// Older Cloudflare exports have the SOA record alone at `@` under `$ORIGIN .`, with the zone's name as its MNAME.
fn move_root_soa(Reader { rrsets, warnings, .. }: &mut Reader<'_, '_>, apex: Option<&Name>) -> Option<()> {
    let root = (Name::root(), Rtype::SOA);
    let (mname, _) = name_at(rrsets.get(&root)?.rdatas.first()?, 0)?;
    let place = (apex.cloned().unwrap_or_else(|| mname.as_ref().to_name()), Rtype::SOA);
    if rrsets.len() > 1 && rrsets.keys().all(|it| *it == root || it.0.is_within(&place.0) && *it != place) {
        let soa = rrsets.remove(&root)?;
        warnings.push(soa.file, soa.line, format!("the SOA record is at the root: reading it as that of {}", place.0));
        rrsets.insert(place, soa);
    }
    Some(())
}

/// Removes the tokens that are not zone data, which may be all. Warns once about each kind.
pub(super) fn strip(reader: &mut Reader<'_, '_>, entry: &mut Entry<'_>, file: usize) {
    let word = |at: usize| entry.tokens.get(at).filter(|token| !token.quoted).map_or("", |token| token.text);
    let after_owner = usize::from(!entry.starts_blank);
    let what = if word(1) == "0" && ["ANY", "CLASS255"].contains(&word(2)) && is_tsig(word(3)) {
        entry.tokens.clear();
        "the TSIG records: they authenticated the zone transfer"
    } else if word(after_owner).starts_with("[AGE:") {
        entry.tokens.remove(after_owner);
        "the [AGE:…] time stamps of Windows DNS: these records will not expire"
    } else {
        return;
    };
    if reader.stripped.insert(what) {
        reader.warnings.push_kind(file, entry.line, format!("skipped {what}"), FindingKind::Skipped);
    }
}

fn is_tsig(word: &str) -> bool {
    word == "TSIG" || rtype_from_text(word) == Some(Rtype::TSIG)
}

/// What a zone file becomes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Destination {
    Zone,
    Title,
}

/// Drops the records that the previous server ignored or generated.
pub(super) fn drop_records(reader: &mut Reader<'_, '_>, apex: &Name, destination: Destination) {
    let is_title = destination == Destination::Title;
    let delegations = reader.rrsets.iter().filter(|((_, rtype), _)| is_title && *rtype == Rtype::NS);
    let servers: BTreeSet<Name> =
        delegations.flat_map(|(_, it)| &it.rdatas).filter_map(|rdata| target_of(Rtype::NS, rdata)).collect();
    for (place, why) in left_out(reader.rrsets.keys(), apex) {
        // Other outside records suggest the wrong domain. Skipping them would let `--prune` empty the title.
        if is_title && !place.0.is_within(apex) && !servers.contains(&place.0) {
            continue;
        }
        if let Some(it) = reader.rrsets.remove(&place) {
            let kind = if is_title { FindingKind::Skipped } else { FindingKind::Other };
            reader.warnings.push_kind(it.file, it.line, format!("skipped: {why}"), kind);
            reader.skipped.push(place);
        }
    }
    for rtype in dnssec::REPLACED_AT_APEX {
        if let Some(rrset) = reader.rrsets.remove(&(apex.clone(), rtype)) {
            reader.dropped.insert(rtype, (rrset.file, rrset.line));
            reader.skipped.push((apex.clone(), rtype));
        }
    }
    let dropped = std::mem::take(&mut reader.dropped);
    if let Some(&(file, line)) = dropped.values().min() {
        let types = dropped.into_keys().collect();
        let message = if is_title { dnssec::title_warning(&types) } else { dnssec::warning(&types) };
        reader.warnings.push_kind(file, line, message, FindingKind::Skipped);
    }
}
