//! A title's records in the presentation format in which replicas report them.
//!
//! Record data is parsed only where an edit needs it, so an unusual record cannot block the editing of others.

use std::collections::BTreeMap;
use std::fmt::Write;

use serde::{Deserialize, Serialize};

use super::load::Baseline;
use crate::cli::support::output::Failure;
use crate::limits::MAX_ENTRY_TOKENS;
pub use torrens_client::internal::edit::Place;
use torrens_client::report::TitleReport;
use torrens_zone::case::Case;
use torrens_zone::master::check_records_with;
use torrens_zone::name::Name;
use torrens_zone::rdata::{rdata_to_generic_text, rdata_to_text, rtype_from_text};
use torrens_zone::rrset::{Rrset, Rtype};

/// How an exported file starts.
pub(super) const EXPORT_HEADER: &str = "; torrens title export";
/// Record data with more words than this is too long for one entry of a zone file.
const MAX_WORDS: usize = MAX_ENTRY_TOKENS / 2;

pub type Records = BTreeMap<Place, Stored>;

/// An RRset as the title stores it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Stored {
    pub ttl: u32,
    /// The data of each record, in canonical order.
    pub data: Vec<String>,
}

impl From<&Rrset> for Stored {
    fn from(rrset: &Rrset) -> Self {
        Self { ttl: rrset.ttl, data: rrset.rdatas().iter().map(|rdata| rdata_to_text(rrset.rtype, rdata)).collect() }
    }
}

impl Stored {
    pub(super) fn to_rrset(&self, (name, rtype): &Place) -> Result<Rrset, Failure> {
        let rdatas: Option<Vec<Vec<u8>>> = self.data.iter().map(|data| parse_data(*rtype, data)).collect();
        let unreadable = || Failure::Usage(format!("cannot read {name} {rtype}: replace it with `torrens title set`"));
        Ok(Rrset::new(*rtype, self.ttl, rdatas.ok_or_else(unreadable)?))
    }

    /// One line for each record, with a TTL of at most `max_ttl`.
    pub(super) fn lines(&self, (name, rtype): &Place, max_ttl: u32) -> impl Iterator<Item = String> {
        self.data.iter().map(move |data| format!("{name} {} IN {rtype} {data}", self.ttl.min(max_ttl)))
    }
}

fn parse_data(rtype: Rtype, data: &str) -> Option<Vec<u8>> {
    let parse = |data: &str| {
        let line = [format!(". 0 IN {rtype} {data}")];
        let (rrsets, _) = check_records_with(Case::Preserved, &line, &Name::root(), 0).ok()?;
        rrsets.first()?.1.rdatas().first().cloned()
    };
    if ![Rtype::TXT, Rtype::SPF].contains(&rtype) {
        return parse(data);
    }
    // Text can have more strings than an entry has words. Its wire format is the concatenation of theirs.
    let (mut is_quoted, mut is_escaped) = (false, false);
    let is_separator = |character| {
        is_quoted ^= character == '"' && !is_escaped;
        is_escaped = character == '\\' && !is_escaped;
        character == ' ' && !is_quoted
    };
    let strings: Vec<&str> = data.split(is_separator).collect();
    let parts: Option<Vec<Vec<u8>>> = strings.chunks(MAX_WORDS).map(|part| parse(&part.join(" "))).collect();
    parts.map(|parts| parts.concat())
}

/// Groups the lines of a [`TitleReport`] into RRsets.
pub(super) fn from_lines(lines: &[String]) -> Result<Records, Failure> {
    let mut records = Records::new();
    for line in lines {
        let split = || {
            let mut fields = line.splitn(5, ' ');
            let (name, ttl) = (Name::parse(fields.next()?, None).ok()?, fields.next()?.parse().ok()?);
            Some(((name, rtype_from_text(fields.nth(1)?)?), ttl, fields.next().unwrap_or_default()))
        };
        let unknown = || Failure::Usage(format!("this release cannot read the record {line}: upgrade torrens"));
        let (place, ttl, data) = split().ok_or_else(unknown)?;
        records.entry(place).or_insert(Stored { ttl, data: Vec::new() }).data.push(data.into());
    }
    Ok(records)
}

/// The RRsets at one owner name.
pub(super) fn at<'a>(records: &'a Records, name: &Name) -> impl Iterator<Item = (&'a Place, &'a Stored)> + use<'a> {
    records.range((name.clone(), Rtype(0))..=(name.clone(), Rtype(u16::MAX)))
}

/// Replaces or deletes an RRset.
pub(super) fn put(records: &mut Records, place: &Place, stored: Option<Stored>) {
    match stored {
        Some(stored) => records.insert(place.clone(), stored),
        None => records.remove(place),
    };
}

/// A zone file with fully qualified names and the stored TTLs.
pub fn export(title: &TitleReport, records: &Records) -> String {
    let (name, baseline) = (&title.name, Baseline::of(title, title.sequence, records));
    let mut text = format!("{EXPORT_HEADER} {name} {baseline}\n$ORIGIN {name}\n");
    for ((owner, rtype), stored) in records {
        for data in &stored.data {
            let is_long = data.matches(' ').count() > MAX_WORDS;
            let generic = is_long.then(|| parse_data(*rtype, data)).flatten().map(|wire| rdata_to_generic_text(&wire));
            let _ = writeln!(text, "{owner} {} IN {rtype} {}", stored.ttl, generic.as_ref().unwrap_or(data));
        }
    }
    text
}
