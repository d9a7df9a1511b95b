//! Master files (RFC 1035 §5), with $TTL (RFC 2308 §4), unknown types (RFC 3597 §5) and BIND's
//! $GENERATE.
//!
//! No I/O is done here: $INCLUDE asks a loader that the caller brings. All that is wrong is said at once, with file and
//! line. What other servers warn of and go on with, or what would make a stock secondary refuse the zone though nobody
//! could ever see it, is no error: it is left out or changed, and a warning says so.
//!
//! Deviations, of which the first three are what BIND and NSD do:
//! - TTLs that an included file states hold after it, too; origin and owner are what they were (RFC 1035 §5.1).
//! - Where no TTL is stated before the SOA record, its minimum is that of all records without one.
//! - `$INCLUDE` takes a path relative to the file it stands in, and if nothing is there, to where the program runs.
//! - Signatures, NSEC and NSEC3 records, zone digests, and the apex's DNSKEY, CDS and CDNSKEY are dropped: the service
//!   makes its own. One warning lists the dropped types.
//! - A KEY record at a title's name, of an Ed25519 key, says who owns the title. So do the KEY records that
//!   `torrens zone export` writes for a protected title. All others are dropped.
//! - TTLs that differ within an RRset are not an error: the lowest counts (RFC 2181 §5.2 deprecates them, and says so).

mod check;
mod dnssec;
pub(crate) mod findings;
mod generate;
mod habits;
mod parse;
mod previous;
pub(crate) mod provider;
mod signed;
pub(crate) mod size;
#[cfg(test)]
mod tests;
mod text;
pub(crate) mod title;
pub(super) mod token;
#[doc(hidden)]
pub mod transferred;
pub(crate) mod typed;

use std::collections::BTreeMap;

use super::name::Name;
use super::rdata::{rdata_to_generic_text, rdata_to_text};
use super::rrset::{Rrset, Rtype};
use super::signed::SignedZone;
use crate::case::Case;
use crate::limits::{MAX_ENTRY_TOKENS, MAX_GENESIS};
pub use check::{check_contents, check_place, left_out};
#[doc(hidden)]
pub use dnssec::transfer_warning;
pub use findings::{Finding, Findings};
use parse::{Dialect, Reader, State};
#[doc(hidden)]
pub use size::OVER_QUOTA;
#[doc(hidden)]
pub use text::redaction;
pub use text::text_from_bytes;
#[doc(hidden)]
pub use title::check_title_file;
pub use token::parse_seconds;

/// A zone as its master file says it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ZoneFile {
    pub apex: Name,
    pub records: BTreeMap<(Name, Rtype), Rrset>,
}

impl ZoneFile {
    /// The zone as a master file, each record with its whole name and its TTL.
    pub fn to_text(&self) -> String {
        let mut text = String::new();
        // The SOA record comes first in every server's files.
        let apex = |(name, rtype): &&(Name, Rtype)| *name == self.apex && *rtype == Rtype::SOA;
        let (first, others): (Vec<_>, Vec<_>) = self.records.keys().partition(apex);
        for key @ (name, rtype) in first.into_iter().chain(others) {
            let rrset = &self.records[key];
            for rdata in rrset.rdatas() {
                let mut data = rdata_to_text(*rtype, rdata);
                // A TXT record may be of more strings than a line has words.
                if data.matches(' ').count() > MAX_ENTRY_TOKENS / 2 {
                    data = rdata_to_generic_text(rdata);
                }
                text += &format!("{name} {} IN {rtype} {data}\n", rrset.ttl);
            }
        }
        text
    }
}

/// What was found in a master file. There is a zone if there are no errors.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Checked {
    pub zone: Option<ZoneFile>,
    pub errors: Findings,
    pub warnings: Findings,
}

/// Reads a file for `$INCLUDE`: its path, to its text or to why there is none.
pub type Loader<'a> = dyn FnMut(&str) -> Result<String, String> + 'a;

/// The zone that `text` holds, and all that is wrong or odd in it. `origin` is what relative names take until the first
/// `$ORIGIN`; the apex is the owner of the SOA record.
pub fn check_zone(text: &str, file_name: &str, origin: Option<Name>, loader: &mut Loader<'_>) -> Checked {
    let mut reader = Reader::new(loader);
    reader.read(text, file_name, &mut State::new(origin), 0);
    finish_zone(reader, Dialect::Strict)
}

/// Like [`check_zone`], for protocol version 16: names in the RDATA of titles keep their case, and the private records
/// of a previous signer are dropped.
#[doc(hidden)]
pub fn import_zone(text: &str, file_name: &str, origin: Option<Name>, loader: &mut Loader<'_>) -> Checked {
    // Plans are read with this, and every release must derive the same genesis from one. So it gains no tolerance.
    let mut reader = Reader::new(loader);
    (reader.budget.max_encoded, reader.case) = (MAX_GENESIS, Case::Preserved);
    reader.read(text, file_name, &mut State::new(origin), 0);
    dnssec::drop_signer_state(&mut reader);
    finish_zone(reader, Dialect::Strict)
}

/// Like [`import_zone`], for a file that another server or a DNS host wrote.
///
/// Refuses a `$GENERATE` range that cannot be encoded in `max_bytes` without expanding it.
#[doc(hidden)]
pub fn import_zone_within(
    max_bytes: usize,
    text: &str,
    file_name: &str,
    origin: Option<Name>,
    loader: &mut Loader<'_>,
) -> Checked {
    let mut reader = Reader::new(loader);
    reader.budget.max_encoded = max_bytes;
    reader.case = Case::Preserved;
    let mut state = State::new(origin.clone());
    state.dialect = Dialect::File;
    previous::read(&mut reader, text, file_name, origin.as_ref(), state);
    provider::check_records(&mut reader);
    finish_zone(reader, Dialect::File)
}

fn finish_zone(mut reader: Reader<'_, '_>, dialect: Dialect) -> Checked {
    let zone = check::zone(&mut reader, dialect);
    let (errors, warnings) = reader.findings();
    Checked { zone: zone.filter(|_| errors.is_empty()), errors, warnings }
}

/// As [`check_zone`], for those who take the zone or tell what is wrong.
pub fn parse_zone(
    text: &str,
    file_name: &str,
    origin: Option<Name>,
    loader: &mut Loader<'_>,
) -> Result<ZoneFile, Findings> {
    let Checked { zone, errors, .. } = check_zone(text, file_name, origin, loader);
    zone.ok_or(errors)
}

/// The zone that `text` holds with its signatures and NSEC records, as somebody else made them; nothing of it is
/// verified.
pub fn parse_signed_zone(
    text: &str,
    file_name: &str,
    origin: Option<Name>,
    loader: &mut Loader<'_>,
) -> Result<SignedZone, Findings> {
    let mut reader = Reader::keeping_signatures(loader);
    reader.read(text, file_name, &mut State::new(origin), 0);
    let zone = reader.signed();
    let (errors, _) = reader.findings();
    zone.filter(|_| errors.is_empty()).ok_or(errors)
}

/// The RRsets that record lines say: `www 300 A 192.0.2.1`, relative to `origin`.
pub fn parse_records(lines: &[String], origin: &Name, default_ttl: u32) -> Result<Vec<(Name, Rrset)>, Findings> {
    check_records(lines, origin, default_ttl).map(|(rrsets, _)| rrsets)
}

/// As [`parse_records`], with what is odd in them. Nothing in a line is a comment: shells have comments of their own,
/// and `v=DMARC1; p=reject` is one text. In findings the file is `record` and the line is the place in the list.
pub fn check_records(
    lines: &[String],
    origin: &Name,
    default_ttl: u32,
) -> Result<(Vec<(Name, Rrset)>, Findings), Findings> {
    check_records_with(Case::Lower, lines, origin, default_ttl)
}

/// Like [`check_records`], which converts names in RDATA to lower case.
#[doc(hidden)]
pub fn check_records_with(
    case: Case,
    lines: &[String],
    origin: &Name,
    default_ttl: u32,
) -> Result<(Vec<(Name, Rrset)>, Findings), Findings> {
    let mut loader = |_: &str| Err("directives are allowed only in zone files".to_string());
    let mut reader = Reader::new(&mut loader);
    reader.case = case;
    reader.files.push("record".into());
    for (at, line) in lines.iter().enumerate() {
        if let Err(message) = reader.line(line, at + 1, State::of_title(origin, default_ttl, Dialect::Strict)) {
            reader.errors.push(0, at + 1, message);
        }
    }
    finish_records(reader)
}

/// Like [`check_records`], for the text of a master file that holds some of a zone's records. It may have comments and
/// directives, except `$INCLUDE`. Signatures are skipped, and the zone's name may lack its final dot, as from PowerDNS.
#[doc(hidden)]
pub fn check_record_file(
    text: &str,
    file_name: &str,
    origin: &Name,
    default_ttl: u32,
) -> Result<(Vec<(Name, Rrset)>, Findings), Findings> {
    let mut loader = refuse_includes;
    let mut reader = Reader::new(&mut loader);
    let mut state = State::of_title(origin, default_ttl, Dialect::Strict);
    state.undotted = Some(origin.clone());
    reader.budget.limit_to_title();
    reader.read(text, file_name, &mut state, 0);
    finish_records(reader)
}

fn refuse_includes(_: &str) -> Result<String, String> {
    Err("$INCLUDE is not supported here: concatenate the files".into())
}

fn read_record_file(reader: &mut Reader<'_, '_>, text: &str, file_name: &str, mut state: State) {
    reader.budget.limit_to_title();
    reader.read(text, file_name, &mut state, 0);
    refuse_generated(reader);
}

fn refuse_generated(reader: &mut Reader<'_, '_>) {
    for (rtype, (file, line)) in std::mem::take(&mut reader.dropped) {
        reader.errors.push(file, line, format!("{rtype} records are generated by the cluster: omit them"));
    }
}

fn finish_records(mut reader: Reader<'_, '_>) -> Result<(Vec<(Name, Rrset)>, Findings), Findings> {
    check::targets(&mut reader);
    let rrsets = std::mem::take(&mut reader.rrsets).into_iter();
    let rrsets = rrsets.map(|((name, rtype), it)| (name, Rrset::new(rtype, it.ttl, it.rdatas))).collect();
    let (errors, warnings) = reader.findings();
    if errors.is_empty() { Ok((rrsets, warnings)) } else { Err(errors) }
}
