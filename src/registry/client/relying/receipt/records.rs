//! Offline verification of a [`RecordsReceipt`], which proves a title's records at selected owner names.

use std::collections::BTreeMap;

use super::{Fact, Proven, Unproven, format_version, unreadable};
use crate::Cluster;
use crate::report::receipt::{Bytes, NamePart, RECORDS_VERSION, RecordsReceipt, Subject};
use torrens_core::text::{layout, normalize, without_whitespace};
use torrens_registry::directory::layout::{read_records, with_names};
use torrens_registry::directory::rrsets::Entry;
use torrens_zone::name::Name;
use torrens_zone::prefix::Titles;
use torrens_zone::rrset::Rrset;

/// What a [`RecordsReceipt`] proves.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ProvenRecords {
    /// The title, or that its name is free.
    pub title: Proven,
    /// All RRsets that the title has at each name. An empty list proves that it has none there.
    pub names: BTreeMap<Name, Vec<Rrset>>,
}

/// Verifies a receipt of any format version, whose whitespace may have changed in transit. Only a [`RecordsReceipt`]
/// proves any [`ProvenRecords::names`].
pub fn verify_any(text: &str, cluster: &Cluster) -> Result<ProvenRecords, Unproven> {
    // No value in a receipt contains whitespace.
    let compact = without_whitespace(&layout::trim_document(&normalize(text)));
    if format_version(&compact) != Ok(RECORDS_VERSION) {
        return Ok(ProvenRecords { title: super::verify_copy(text, cluster)?, names: BTreeMap::new() });
    }
    let original = serde_json::from_str::<RecordsReceipt>(&compact).map_err(unreadable)?.to_text();
    if without_whitespace(&original) == compact { verify(&original, cluster) } else { Err(Unproven::Rewritten) }
}

/// What this file proves to a verifier who trusts `cluster`.
pub fn verify(text: &str, cluster: &Cluster) -> Result<ProvenRecords, Unproven> {
    const WHAT: &str = "the records";
    match format_version(text)? {
        RECORDS_VERSION => {}
        ..RECORDS_VERSION => return Err(unreadable("it does not prove selected records")),
        later => return Err(Unproven::Version(later)),
    }
    let receipt: RecordsReceipt = serde_json::from_str(text).map_err(unreadable)?;
    if receipt.to_text() != text || !receipt.names.is_sorted_by(|a, b| a.name < b.name) {
        return Err(Unproven::Rewritten);
    }
    let Subject::Title(subject) = &receipt.title.subject else { return Err(unreadable("it is not for a title")) };
    let mut proven = super::verify(&receipt.title.to_text(), cluster)?;
    let mut stored = Vec::new();
    for NamePart { name, part } in &receipt.names {
        // A title has no row for another title's name, which would look like a proof that the name has no records.
        if !Titles::Prefixes.covers(subject, name) {
            return Err(unreadable(format!("{name} is outside the title {subject}")));
        }
        if !part.is_under(&proven.head.root, &RecordsReceipt::key(subject, name)) {
            return Err(Unproven::NotUnderRoot(WHAT));
        }
        if let Some(Bytes(row)) = part.rows.first() {
            stored.push(read_records(name, row).map_err(|_| Unproven::LaterRelease(WHAT))?);
        }
    }
    // Unless the title is split, such rows are left over from an earlier registration.
    if let Fact::Title(title) = &mut proven.fact
        && title.records.is_split()
    {
        **title = with_names((**title).clone(), stored);
    }
    let rrsets = |name: &Name| {
        let entries: &[Entry] = if let Fact::Title(title) = &proven.fact { title.records.at(name) } else { &[] };
        entries.iter().map(|(_, rrset)| rrset.clone()).collect()
    };
    let names = receipt.names.iter().map(|NamePart { name, .. }| (name.clone(), rrsets(name))).collect();
    Ok(ProvenRecords { title: proven, names })
}
