//! Reads an ordinary zone file as the records of a title.

use std::collections::BTreeSet;

use super::parse::{Dialect, Reader, State};
use super::previous::{self, Destination};
use super::{Findings, check, provider, refuse_generated, refuse_includes};
use crate::case::Case;
use crate::delegation::hidden;
use crate::name::Name;
use crate::prefix::Titles;
use crate::rrset::{Rrset, Rtype};

/// A line of a file or an argument.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Location {
    /// The name that the caller gave to the text.
    pub input: String,
    pub line: usize,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReadRrset {
    pub name: Name,
    pub rrset: Rrset,
    /// The last TTL that the text gives for one of the records.
    pub stated_ttl: Option<u32>,
    /// Where the first record is.
    pub location: Location,
}

/// What an owner's file or arguments contain.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct OwnerRecords {
    pub rrsets: Vec<ReadRrset>,
    /// The RRsets that are in the text, but were not loaded.
    pub skipped: Vec<(Name, Rtype)>,
    /// The targets that have a warning.
    pub doubted: BTreeSet<Name>,
    pub warnings: Findings,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rejected {
    /// `bad-record`, or the error code of a limit.
    pub code: &'static str,
    pub errors: Findings,
}

/// The most that a title can hold.
#[derive(Clone, Copy, Debug)]
pub struct FileQuota {
    pub rrsets: usize,
    pub bytes: usize,
}

impl FileQuota {
    pub const UNLIMITED: Self = Self { rrsets: usize::MAX, bytes: usize::MAX };
}

/// Like [`read_title_file`], without locations.
pub fn check_title_file(
    text: &str,
    file_name: &str,
    title: &Name,
    default_ttl: u32,
    quota: Option<usize>,
) -> Result<(Vec<(Name, Rrset)>, Findings), Findings> {
    let quota = FileQuota { rrsets: quota.unwrap_or(usize::MAX), ..FileQuota::UNLIMITED };
    let read = read_title_file(text, file_name, title, default_ttl, quota).map_err(|rejected| rejected.errors)?;
    Ok((read.rrsets.into_iter().map(|it| (it.name, it.rrset)).collect(), read.warnings))
}

/// Reads an owner's zone file, and stops once it is clear that the records exceed `quota`.
///
/// A title is part of its parent zone, where NS records at its name delegate it. They are skipped if that would hide
/// other records of the file, or if an SOA record, which is skipped too, shows that the file is the zone itself.
/// For a prefix, that zone can also be one of its blocks, or have a name such as `64-95`.
pub fn read_title_file(
    text: &str,
    file_name: &str,
    title: &Name,
    default_ttl: u32,
    quota: FileQuota,
) -> Result<OwnerRecords, Rejected> {
    let mut loader = refuse_includes;
    let mut reader = Reader::new(&mut loader);
    reader.case = Case::Preserved;
    (reader.budget.max_rrsets, reader.budget.max_title_bytes) = (quota.rrsets, quota.bytes);
    reader.budget.limit_to_title();
    previous::read(&mut reader, text, file_name, Some(title), State::of_title(title, default_ttl, Dialect::File));
    let is_prefix_zone = |name: &Name| name.parent() == title.parent() && Titles::Prefixes.covers(title, name);
    let apex = reader.rrsets.keys().find(|(name, rtype)| *rtype == Rtype::SOA && is_prefix_zone(name));
    let title = &apex.map_or(title, |(name, _)| name).clone();
    let is_zone = reader.rrsets.contains_key(&(title.clone(), Rtype::SOA));
    if is_zone {
        previous::drop_records(&mut reader, title, Destination::Title);
    } else if !reader.rrsets.keys().any(|(_, rtype)| *rtype == Rtype::SOA) {
        // The file of another domain is refused for that reason instead.
        refuse_generated(&mut reader);
    }
    reader.skip(title, Rtype::SOA, "this record describes the previous DNS host, and is not needed");
    if reader.rrsets.contains_key(&(title.clone(), Rtype::NS)) {
        let records = reader.rrsets.iter().map(|((name, rtype), it)| {
            (name.clone(), Rrset::new(*rtype, it.ttl, if *rtype == Rtype::NS { it.rdatas.clone() } else { Vec::new() }))
        });
        if is_zone || !hidden(&Vec::from_iter(records)).is_empty() {
            let why = "these name servers would answer in place of your other records. To delegate the name to them, set only NS, DS and glue";
            reader.skip(title, Rtype::NS, why);
            reader.skip(title, Rtype::DS, "it belongs to the skipped NS records");
        }
    }
    provider::check_records(&mut reader);
    finish(reader)
}

pub(super) fn finish(mut reader: Reader<'_, '_>) -> Result<OwnerRecords, Rejected> {
    check::targets(&mut reader);
    let rrsets = std::mem::take(&mut reader.rrsets).into_iter().map(|((name, rtype), it)| ReadRrset {
        name,
        rrset: Rrset::new(rtype, it.ttl, it.rdatas),
        stated_ttl: it.stated_ttl,
        location: Location { input: reader.files[it.file].clone(), line: it.line },
    });
    let (rrsets, stopped, has_large_range) = (Vec::from_iter(rrsets), reader.stopped, reader.has_large_range);
    let (skipped, doubted) = (std::mem::take(&mut reader.skipped), std::mem::take(&mut reader.doubted));
    let (errors, warnings) = reader.findings();
    if errors.is_empty() {
        return Ok(OwnerRecords { rrsets, skipped, doubted, warnings });
    }
    Err(Rejected { code: stopped.unwrap_or(if has_large_range { "too-many-rrsets" } else { "bad-record" }), errors })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::internal::FindingKind;
    use crate::limits::MAX_FINDINGS;

    fn read(text: &str) -> (Vec<Rtype>, String) {
        let (records, warnings) =
            check_title_file(text, "f", &Name::parse("a.example.", None).unwrap(), 60, None).unwrap();
        (records.iter().map(|(_, rrset)| rrset.rtype).collect(), warnings.to_string())
    }

    #[test]
    fn a_skipped_rrset_is_reported_however_many_warnings_precede_it() {
        let title = Name::parse("a.example.", None).unwrap();
        let mut text: String = (0..=MAX_FINDINGS).map(|n| format!("h{n} 300 TXT a\nh{n} 600 TXT b\n")).collect();
        text += "@ SOA @ h 1 1 1 1 1\n";
        let mut read = read_title_file(&text, "f", &title, 60, FileQuota::UNLIMITED).unwrap();
        assert_eq!(read.skipped, [(title, Rtype::SOA)]);
        assert!(read.warnings.omitted() > 0);
        read.warnings.remove(FindingKind::DifferentTtls);
        assert!(matches!(read.warnings.with_kinds(), [(_, FindingKind::Skipped)]), "{}", read.warnings);
    }

    #[test]
    fn only_a_range_over_the_quota_gets_its_error_code() {
        let code = |text: &str| {
            let quota = FileQuota { rrsets: 10, ..FileQuota::UNLIMITED };
            read_title_file(text, "f", &Name::root(), 60, quota).unwrap_err().code
        };
        assert_eq!(code("$GENERATE 1-5000 h$ A 192.0.2.1"), "too-many-rrsets");
        assert_eq!(code("h A \"the title's quota of\""), "bad-record");
    }

    #[test]
    fn only_a_file_without_other_records_delegates_the_title() {
        let delegation = "@ NS NS1\n@ DS 1 13 99 00\nns1 A 192.0.2.1\n";
        assert_eq!(read(delegation), (vec![Rtype::NS, Rtype::DS, Rtype::A], String::new()));
        assert_eq!(read("@ SOA @ h 1 1 1 1 1\n@ NS @\n@ A 192.0.2.1").0, [Rtype::A]);
        assert_eq!(read("@ NS ns1\nwww A 192.0.2.1").0, [Rtype::A]);
        for other in ["www A 192.0.2.2", "@ MX 10 ns1", "ns1 TXT x", "sub NS ns1"] {
            let (types, warnings) = read(&format!("@ SOA ns1 h 1 1 1 1 1\n{delegation}{other}\n@ TYPE65534 \\# 1 00"));
            assert_eq!(types.len(), 2, "{other}: {types:?}");
            assert!(warnings.contains("f:1: skipped a.example. SOA"), "{warnings}");
            assert!(warnings.contains("f:2: skipped a.example. NS"), "{warnings}");
        }
    }

    #[test]
    fn text_that_people_read_differently_gets_a_warning() {
        for (line, warning) in [
            ("$TTL 12M", "minutes"),
            ("www 1M A 192.0.2.1", "minutes"),
            ("@ TXT \u{201c}token\u{201d}", "typographic"),
            ("@ MX 10 192.0.2.1.", "not an address"),
            ("www CNAME 2001:db8::1", "not an address"),
        ] {
            assert!(read(line).1.contains(warning), "{line}: {}", read(line).1);
        }
        assert_eq!(read("$TTL 12m\n@ 1H30M MX 10 mail").1, "");
    }
}
