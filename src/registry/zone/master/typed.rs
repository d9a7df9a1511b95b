//! Reads the records that an owner types as arguments or pastes into a form.
//!
//! The grammar is that of a zone file, with two differences. A semicolon in an unquoted value is data, so that
//! `v=DMARC1; p=none` stays whole. And the indentation of the first record is removed from every line.

use super::parse::{Dialect, Reader, State};
use super::title::{OwnerRecords, Rejected, finish};
use super::token::{Comments, Entries};
use super::{read_record_file, refuse_includes};
use crate::case::Case;
use crate::name::Name;
use crate::rrset::Rtype;
use torrens_core::text::{BOM, secret};

/// HINFO, TXT, NAPTR, SVCB, HTTPS, SPF, URI and CAA, whose values can contain a semicolon.
const TEXT_TYPES: [Rtype; 8] =
    [Rtype(13), Rtype::TXT, Rtype(35), Rtype(64), Rtype(65), Rtype::SPF, Rtype(256), Rtype(257)];

/// Reads each argument with a new origin, TTL and owner name. If there are several, their names in locations and
/// findings are `argument 1` and so on. The name of a single argument is empty.
pub fn read_arguments(arguments: &[String], title: &Name, default_ttl: u32) -> Result<OwnerRecords, Rejected> {
    let mut loader = refuse_includes;
    let mut reader = Reader::new(&mut loader);
    reader.case = Case::Preserved;
    let mut secrets = Vec::new();
    for (at, text) in arguments.iter().enumerate() {
        let input = if arguments.len() == 1 { String::new() } else { format!("argument {}", at + 1) };
        let (has_several_lines, before) = (text.contains('\n'), reader.budget.records);
        let state = State::of_title(title, default_ttl, Dialect::Typed { has_several_lines });
        read_record_file(&mut reader, &unindent(text), &input, state);
        if reader.budget.records == before && reader.errors.is_empty() {
            reader.errors.push(at, 1, "no record: expected one such as 'www 300 A 192.0.2.1'".into());
        }
        if has_several_lines && secret::is_recognized(text) {
            secrets.push(input);
        }
    }
    finish(reader).map_err(|mut rejected| {
        for input in secrets {
            rejected
                .errors
                .redact(&input, "invalid record; details are hidden because the text appears to contain a key");
        }
        rejected
    })
}

fn unindent(text: &str) -> String {
    let lines = || text.trim_start_matches(BOM).split_inclusive('\n');
    let first = lines().find(|line| line.trim_start().starts_with(|first| first != ';')).unwrap_or_default();
    let margin = &first[..first.len() - first.trim_start().len()];
    lines().map(|line| line.strip_prefix(margin).unwrap_or(line)).collect()
}

/// The reading of the next entry that keeps the most semicolons as data, and yields a valid record.
pub(super) fn comments(entries: &Entries<'_>, state: &State) -> Comments {
    let read = |comments| {
        let mut entries = entries.clone();
        entries.comments = comments;
        let entry = entries.next_entry().ok()??;
        if entry.tokens.first().is_some_and(|first| first.text.starts_with('$') && !first.quoted) {
            return (comments == Comments::Anywhere).then_some(Rtype(0));
        }
        state.clone().record(&entry, false).ok().map(|record| record.rtype)
    };
    if read(Comments::AfterQuotes).is_some() {
        Comments::AfterQuotes
    } else if read(Comments::BetweenWords).is_none()
        && read(Comments::Anywhere).is_some_and(|rtype| !TEXT_TYPES.contains(&rtype))
    {
        Comments::Anywhere
    } else {
        Comments::BetweenWords
    }
}
