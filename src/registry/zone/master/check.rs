//! What makes records a zone that can be served, and what in them is odd.

use std::collections::BTreeMap;
use std::mem;

use super::ZoneFile;
use super::parse::{Collected, Dialect, Reader};
use super::previous::{self, Destination};
use super::token::Token;
use crate::case::Case;
use crate::lint::Lint;
use crate::name::Name;
use crate::prefix::Prefix;
use crate::rdata::parse_name;
use crate::rdata::portability::check_portable;
use crate::records::{self, OWNER_KEY, PROTECTION_KEY, Placed, RecordsError};
use crate::rrset::{Rrset, Rtype};

/// The zone that was read, as far as there is one. What is wrong or odd is noted.
pub(super) fn zone(reader: &mut Reader<'_, '_>, dialect: Dialect) -> Option<ZoneFile> {
    let apex = apex(reader)?;
    targets(reader);
    let owners = owners(reader, &apex);
    previous::drop_records(reader, &apex, Destination::Zone);
    let mut last = None;
    for ((name, rtype), it) in &reader.rrsets {
        if let Err(message) = check_place(name, *rtype, &apex) {
            reader.errors.push(it.file, it.line, message);
        }
        if last != Some(name) && repeats(name, &apex) {
            let message = format!("{name} contains the zone name twice: add a trailing dot to the name in the file");
            reader.warnings.push(it.file, it.line, message);
        }
        last = Some(name);
    }

    let mut places = Vec::with_capacity(reader.rrsets.len());
    let records = mem::take(&mut reader.rrsets).into_iter().map(|((name, rtype), it)| {
        places.push((it.file, it.line));
        let rrset = Rrset::new(rtype, it.ttl, it.rdatas);
        // Only titles keep the case of names.
        let rrset = if name == apex { rrset.to_lowercase().into_owned() } else { rrset };
        ((name, rtype), rrset)
    });
    let mut records: BTreeMap<(Name, Rtype), Rrset> = records.collect();
    let entries: Vec<Placed<'_>> = records.iter().collect();
    for error in faults(&entries, &apex) {
        let at = error.place().map_or(0, |place| entries.partition_point(|(key, _)| **key < place));
        let (file, line) = places.get(at).copied().unwrap_or((0, 1));
        reader.errors.push(file, line, error.to_string());
    }
    for (((name, _), rrset), &(file, line)) in entries.iter().zip(&places) {
        if let Err(error) = check_portable(name, rrset, None) {
            reader.warnings.push(file, line, error.to_string());
        }
        // BIND refuses a zone whose name server has no address, so every caller gets that warning.
        if dialect == Dialect::File || rrset.rtype == Rtype::NS {
            let lints = Lint::find(&records, &apex, name, rrset).into_iter();
            for lint in lints.filter(|lint| lint.target.as_ref().is_none_or(|it| !reader.doubted.contains(it))) {
                reader.warnings.push(file, line, lint.message);
            }
        }
    }
    records.extend(owners);
    Some(ZoneFile { apex, records })
}

/// The KEY records that say who owns a title: one at its name, of an Ed25519 key. They are none of the title's records:
/// they may stand beside a CNAME and at a cut. Hosts that update their own records have such keys, too (SIG(0), RFC
/// 2931): so there is a warning.
fn owners(reader: &mut Reader<'_, '_>, apex: &Name) -> Vec<((Name, Rtype), Rrset)> {
    let is_owner_key = |(name, rtype): &(Name, Rtype), it: &mut Collected| {
        let is_prefix = || name != apex && Prefix::of_zone(apex).and(Prefix::of_title(name)).is_some();
        let is_title = name.is_within(apex) && (name.label_count() == apex.label_count() + 1 || is_prefix());
        let is_key = |rdata: &Vec<u8>| rdata.len() == OWNER_KEY.len() + 32 && rdata.starts_with(&OWNER_KEY);
        let is_protected = it.rdatas.iter().any(|rdata| rdata.starts_with(PROTECTION_KEY));
        *rtype == Rtype::KEY && is_title && (is_protected || it.rdatas.len() == 1 && it.rdatas.iter().all(is_key))
    };
    let found: Vec<_> = reader.rrsets.extract_if(.., is_owner_key).collect();
    if let Some(((first, _), it)) = found.first() {
        let message = format!(
            "KEY records assign ownership of {} names (first: {first}) to the holders of those keys: remove any that \
             are not owner keys",
            found.len()
        );
        reader.warnings.push(it.file, it.line, message);
    }
    found.into_iter().map(|(key, it)| (key, Rrset::new(Rtype::KEY, it.ttl, it.rdatas))).collect()
}

/// The owner of the SOA record, which has NS too. What is missing is only told if all lines could be read: it may be
/// there.
fn apex(reader: &mut Reader<'_, '_>) -> Option<Name> {
    let Reader { rrsets, errors, warnings, .. } = reader;
    let mut found: Vec<(&Name, &Collected)> =
        rrsets.iter().filter(|((_, rtype), _)| *rtype == Rtype::SOA).map(|((name, _), it)| (name, it)).collect();
    found.sort_by_key(|(_, it)| (it.file, it.line));
    let Some((&(apex, soa), others)) = found.split_first() else {
        if errors.is_empty() {
            errors.push(0, 1, "no SOA record: add one, such as @ SOA PRIMARY MAILBOX 1 3h 1h 1w 1h".into());
        }
        return None;
    };
    for (other, it) in others {
        let message = format!("SOA records at both {apex} and {other}: a zone must have exactly one");
        errors.push(it.file, it.line, message);
    }
    let undotted = apex.suffix(apex.label_count() / 2).filter(|half| apex.label_count() == 2 * half.label_count());
    let undotted = undotted.filter(|half| repeats(apex, half)).map(|half| {
        format!(
            "the SOA record's name repeats the zone's name: write {half} with its trailing dot, here and in $ORIGIN"
        )
    });
    if errors.is_empty() && !rrsets.contains_key(&(apex.clone(), Rtype::NS)) {
        if let Some(message) = undotted {
            errors.push(soa.file, soa.line, message);
            return None;
        }
        errors.push(soa.file, soa.line, format!("no NS record at {apex}: add @ NS followed by a name server's name"));
    } else if let Some(message) = undotted {
        warnings.push(soa.file, soa.line, message);
    }
    Some(apex.clone())
}

/// What is not taken over, and why: what other servers ignore, what nobody could ever see, and what only the service
/// may say. Some stock secondaries refuse a zone that has it. `keys` are in canonical order.
pub fn left_out<'a>(keys: impl Iterator<Item = &'a (Name, Rtype)>, apex: &Name) -> Vec<((Name, Rtype), String)> {
    let (mut cut, mut dname): (Option<&Name>, Option<&Name>) = (None, None);
    let mut found = Vec::new();
    for (name, rtype) in keys {
        dname = dname.filter(|above| name.is_within(above));
        let why = match *rtype {
            _ if !name.is_within(apex) => format!("{name} is outside the zone {apex}"),
            _ if dname.is_some_and(|above| above != name) => {
                format!("{name} {rtype} is occluded by a DNAME record")
            }
            Rtype::NS => {
                cut = Some(name);
                continue;
            }
            Rtype::DNAME if name != apex => {
                dname = Some(name);
                continue;
            }
            Rtype::DS if name == apex => "DS records belong in the parent zone, not at the apex".into(),
            Rtype::DS if cut != Some(name) => {
                format!("a DS record requires a delegation, but {name} has no NS record")
            }
            Rtype::DNSKEY if name == apex => continue,
            Rtype::NULL | Rtype::SIG | Rtype::KEY | Rtype::NXT | Rtype::A6 | Rtype::DNSKEY => {
                format!("{rtype} at {name}: {}", records::why_not_allowed(*rtype).unwrap_or_default())
            }
            _ => continue,
        };
        found.push(((name.clone(), *rtype), why));
    }
    found
}

/// Whether a type may stand at a name.
pub fn check_place(name: &Name, rtype: Rtype, apex: &Name) -> Result<(), String> {
    if !name.is_within(apex) {
        return Err(format!("{name} is outside the zone {apex}: remove the trailing dot, or remove the record"));
    }
    if name == apex {
        return match rtype {
            Rtype::DNAME => Err("a DNAME record at the apex would occlude every title: remove it".into()),
            Rtype::DS => Err("DS records belong in the parent zone, not at the apex: remove the record".into()),
            Rtype::KEY => Err("KEY records belong to titles, not to the apex: remove the record".into()),
            _ => Ok(()),
        };
    }
    if let Some(reason) = records::why_not_allowed(rtype) {
        return Err(format!("{rtype} records cannot be set: {reason}"));
    }
    Ok(())
}

/// The rules for RRsets side by side: for the apex, and for each title as for an owner's own records; how many there
/// are aside.
pub fn check_contents(records: &BTreeMap<(Name, Rtype), Rrset>, apex: &Name) -> Result<(), RecordsError> {
    let entries: Vec<Placed<'_>> = records.iter().collect();
    faults(&entries, apex).next().map_or(Ok(()), Err)
}

/// All that breaks these rules.
fn faults<'a>(entries: &'a [Placed<'a>], apex: &Name) -> impl Iterator<Item = RecordsError> + use<'a> {
    let labels = apex.label_count() + 1;
    let by_title = entries.chunk_by(move |((a, _), _), ((b, _), _)| title_of(a, labels) == title_of(b, labels));
    let case = move |name: &Name| if name.label_count() < labels { Case::Lower } else { Case::Preserved };
    by_title.flat_map(move |title| {
        let alone = title.iter().filter_map(move |((name, _), rrset)| case(name).check_rrset(name, rrset).err());
        alone.chain(records::conflicts(title))
    })
}

/// The last `labels` labels of a name, or all, in wire form.
fn title_of(name: &Name, labels: usize) -> &[u8] {
    let mut rest = name.as_wire();
    for _ in labels..name.label_count() {
        rest = &rest[1 + usize::from(rest[0])..];
    }
    rest
}

/// Whether a name ends with that of the zone twice, as `www.example.com` does without its last dot. A zone of one label
/// may well have a name like its own.
fn repeats(name: &Name, apex: &Name) -> bool {
    let (name, apex) = (name.as_wire(), &apex.as_wire()[..apex.as_wire().len() - 1]);
    let several_labels = apex.first().is_some_and(|length| usize::from(*length) + 1 < apex.len());
    several_labels
        && name.strip_suffix(&[0]).and_then(|rest| rest.strip_suffix(apex)).is_some_and(|rest| rest.ends_with(apex))
}

/// Where the host stands among the words of a record.
fn host_at(rtype: Rtype) -> Option<usize> {
    match rtype.0 {
        // NS, CNAME, PTR, DNAME.
        2 | 5 | 12 | 39 => Some(0),
        // MX, AFSDB, RT, KX, SVCB, HTTPS, LP.
        15 | 18 | 21 | 36 | 64 | 65 | 107 => Some(1),
        // SRV, NAPTR.
        33 => Some(3),
        35 => Some(5),
        _ => None,
    }
}

/// A host of several labels without a last dot: as it is written, and what it means.
pub(super) fn undotted_host(rtype: Rtype, tokens: &[Token<'_>], origin: Option<&Name>) -> Option<(String, Name)> {
    let token = tokens.get(host_at(rtype)?)?;
    if token.text.ends_with('.') || !token.text.contains('.') || address_as_host(rtype, tokens).is_some() {
        return None;
    }
    parse_name(token, origin).ok().map(|means| (token.text.to_string(), means))
}

/// Warns of such hosts, unless there is something where they lead.
pub(super) fn targets(reader: &mut Reader<'_, '_>) {
    for suspect in mem::take(&mut reader.suspects) {
        if !leads_somewhere(&reader.rrsets, &suspect.means) {
            let (written, means) = (suspect.written, suspect.means);
            let message = format!(
                "{written} has no trailing dot, so it expands to {means}: write {written}. if it is fully \
                     qualified"
            );
            reader.warnings.push(suspect.file, suspect.line, message);
            reader.doubted.insert(means);
        }
    }
}

/// Whether there is a name, or what answers for it: a delegation, a DNAME or a wildcard above it.
fn leads_somewhere(rrsets: &BTreeMap<(Name, Rtype), Collected>, name: &Name) -> bool {
    let next = |name: &Name| rrsets.range((name.clone(), Rtype(0))..).next();
    let has = |name: &Name, rtype: Rtype| rrsets.contains_key(&(name.clone(), rtype));
    if next(name).is_some_and(|((found, _), _)| found.is_within(name)) {
        return true;
    }
    std::iter::successors(name.parent(), Name::parent).any(|above| {
        let is_cut = has(&above, Rtype::NS) && !has(&above, Rtype::SOA);
        let wildcard = above.child(b"*").ok();
        let is_matched = wildcard.is_some_and(|name| next(&name).is_some_and(|((found, _), _)| *found == name));
        is_cut || is_matched || has(&above, Rtype::DNAME)
    })
}

/// Warns of an IP address where the record needs a host name.
pub(super) fn address_as_host(rtype: Rtype, tokens: &[Token<'_>]) -> Option<String> {
    let address: std::net::IpAddr = tokens.get(host_at(rtype)?)?.text.trim_end_matches('.').parse().ok()?;
    Some(format!("{rtype} takes a host name, not an address: give {address} a name with an A or AAAA record"))
}

/// Warns of a TTL such as `12M`, which could be meant as months.
pub(super) fn months(ttl: &str) -> Option<String> {
    let number: u32 = ttl.strip_suffix('M')?.parse().ok()?;
    Some(format!("{ttl} means minutes, not months: write {number}m if that is intended"))
}

/// What is odd about the strings of a TXT record: blanks between them that are lost, or quotes written twice.
pub(super) fn strings(rtype: Rtype, tokens: &[Token<'_>]) -> Option<String> {
    if tokens.iter().any(|token| !token.quoted && token.text.starts_with(['\u{201c}', '\u{201e}', '\u{2018}'])) {
        return Some("typographic quotes become part of the text: use straight double quotes".into());
    }
    if ![Rtype::TXT, Rtype::SPF].contains(&rtype) || tokens.len() < 2 || tokens[0].text == "\\#" {
        return None;
    }
    let pairs = || tokens.windows(2).map(|pair| (pair[0], pair[1]));
    if pairs().any(|(empty, next)| empty.quoted && empty.text.is_empty() && next.glued) {
        return Some("doubled quotes end the string immediately: use one quote on each side".into());
    }
    pairs().any(|(one, other)| !other.glued && (!one.quoted || !other.quoted)).then(|| {
        let count = tokens.len();
        let harm = if tokens[0].text.eq_ignore_ascii_case("v=spf1") { ", which breaks the SPF policy" } else { "" };
        format!("{count} strings will be concatenated without spaces{harm}: quote text that contains spaces")
    })
}
