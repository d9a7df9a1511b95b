//! Builds edits from command lines and zone files.

use std::collections::BTreeSet;
use std::hint::black_box;
use std::path::Path;
use std::slice;
use std::sync::Arc;

use super::load::{AccessChanges, Load};
use super::notice::locate;
use super::records::{EXPORT_HEADER, Place};
use super::{EditError, Input, Notice, Verb};
use crate::cli::support::denial::Denial;
use crate::cli::support::operation::{Session, missing_title};
use crate::cli::support::output::Failure;
use torrens_client::edit::Edit;
use torrens_client::internal::edit::DEFAULT_TTL;
use torrens_client::shell::shell_word;
use torrens_registry::directory::quota::Quota;
use torrens_registry::internal::access::Withdrawal;
use torrens_zone::confusable;
use torrens_zone::internal::{
    AUTOMATIC_TTL, AUTOMATIC_TTL_SECONDS, FileQuota, FindingKind, Location, OwnerRecords, ReadRrset, Rejected,
    read_arguments, read_title_file,
};
use torrens_zone::master::{Findings, redaction};
use torrens_zone::name::Name;
use torrens_zone::prefix::parse_owner;
use torrens_zone::rdata::rtype_from_text;
use torrens_zone::rrset::{Rrset, Rtype};

/// Bytes of a file that needs little memory, whatever it has besides ranges.
const SMALL_FILE: usize = 64 * 1024;
/// Estimated bytes of the copies in the plan, the journal and the report.
const MEMORY_PER_RRSET: usize = 1200;
const MEMORY_PER_RECORD: usize = 800;
const MEMORY_PER_BYTE: usize = 16;

/// What to do with the TTL that stands for "automatic" in a DNS host's export.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AutomaticTtl {
    Warn,
    Replace,
}

/// Deletes the RRsets that a zone file does not mention.
#[derive(Clone, Debug)]
pub(super) struct Prune {
    /// The RRsets that are in the file, but that the reader did not load.
    skipped: Vec<Place>,
}

impl Prune {
    pub(super) fn was_skipped(&self, place: &Place) -> bool {
        self.skipped.contains(place)
    }
}

impl Input {
    /// Replaces the RRsets of these records.
    pub fn set_lines(mut self, lines: &[String], title: &Name) -> Result<Self, EditError> {
        let rrsets = self.accept(read_lines(lines, title)?);
        Ok(rrsets.into_iter().fold(self, |input, it| input.map(|edit| edit.set(it.name, it.rrset))))
    }

    /// Adds these records. A line with a TTL sets that of its whole RRset.
    pub fn add_lines(mut self, lines: &[String], title: &Name) -> Result<Self, EditError> {
        let mut read = read_lines(lines, title)?;
        // A line without a TTL takes that of the others.
        read.warnings.remove(FindingKind::DifferentTtls);
        let rrsets = self.accept(read);
        for ReadRrset { name, rrset, stated_ttl, .. } in rrsets {
            let (verb, ttl) = stated_ttl.map_or((Verb::Add, DEFAULT_TTL), |ttl| (Verb::AddWithTtl, ttl));
            // Adding them one by one merges records that differ only in case.
            for rdata in rrset.rdatas() {
                self.edit = self.edit.push(verb, name.clone(), Rrset::new(rrset.rtype, ttl, vec![rdata.clone()]));
            }
        }
        Ok(self)
    }

    /// Removes these records, whatever their TTL.
    pub fn remove_lines(mut self, lines: &[String], title: &Name) -> Result<Self, EditError> {
        for (line, number) in lines.iter().zip(1..) {
            if let [owner, rtype] = line.split_whitespace().collect::<Vec<_>>()[..]
                && rtype_from_text(rtype).is_some()
                && read_lines(slice::from_ref(line), title).is_err()
            {
                let mut message = format!(
                    "the record's value is missing. To delete all values, use `torrens title set` with --delete {} {rtype}",
                    shell_word(owner)
                );
                if parse_owner(owner, title).is_ok_and(|name| Withdrawal::Personal.covers(&name, Rtype::TXT)) {
                    message += ". To end this access for good, use `torrens title access --remove` instead";
                }
                let input = if lines.len() == 1 { String::new() } else { format!("argument {number}") };
                return Err(locate(Denial::new("bad-record", &message), Some(&Location { input, line: 1 })).into());
            }
        }
        if !lines.is_empty() {
            self.edit = self.edit.withdrawing(Withdrawal::Personal);
        }
        // Advice on how to write a record is of no use for one that is being removed.
        let rrsets = self.accept(OwnerRecords {
            warnings: Findings::default(),
            doubted: BTreeSet::new(),
            ..read_lines(lines, title)?
        });
        Ok(rrsets.into_iter().fold(self, |input, it| input.map(|edit| edit.remove(it.name, it.rrset))))
    }

    /// Deletes the RRset with this owner name and type.
    pub fn delete_text(mut self, owner: &str, rtype: &str, title: &Name) -> Result<Self, EditError> {
        let name = parse_owner(owner, title).map_err(|error| bad_record(&format!("{owner}: {error}")))?;
        let unknown =
            || bad_record(&format!("{rtype}: unknown record type; expected a type such as A, MX or TYPE65280"));
        self.warnings.extend(confusable::warning(owner).map(|warning| Notice::new("look-alike-name", warning)));
        let rtype = rtype_from_text(rtype).ok_or_else(unknown)?;
        self.load.iter_mut().for_each(|load| load.exempt((name.clone(), rtype)));
        Ok(self.map(|edit| edit.delete(name, rtype)))
    }

    /// Replaces the RRsets that are in a zone file. With `prune`, also deletes the others.
    pub async fn from_zone_file(
        owner: &Session,
        text: &str,
        path: &Path,
        prune: bool,
        access: AccessChanges,
        ttl: AutomaticTtl,
    ) -> Result<Self, EditError> {
        let edit = Self::read_file(text, &owner.name, prune, ttl, quota(owner, text).await?)?;
        let edit = if access == AccessChanges::Apply { edit.map(Edit::restoring) } else { edit };
        Ok(Self { load: Some(Load::new(text, path, &owner.name, access)), ..edit })
    }

    pub(super) fn read_file(
        text: &str,
        title: &Name,
        prune: bool,
        ttl: AutomaticTtl,
        quota: FileQuota,
    ) -> Result<Self, EditError> {
        let mut read = read_title_file(text, "", title, DEFAULT_TTL, quota).map_err(|mut rejected| {
            // The file could be a key that was passed by mistake.
            if let Some(message) = redaction(text) {
                let hint =
                    if message.starts_with("not a zone file") { ". At a DNS host, export in BIND format" } else { "" };
                rejected.errors.redact("", &format!("{message}{hint}"));
            }
            rejected
        })?;
        check_memory(&read.rrsets)?;
        let is_export = text.trim_start_matches('\u{feff}').starts_with(EXPORT_HEADER);
        let skipped = read.skipped.clone();
        // A failed `export > FILE` leaves such a file.
        if prune && read.rrsets.is_empty() && skipped.is_empty() && !is_export {
            return Err(bad_record(&format!(
                "the file has no records, so --prune would delete all records of {}. To do that, load an export \
                 from which you have deleted them",
                title.to_host()
            )));
        }
        if prune
            && read.warnings.with_kinds().iter().any(|(_, kind)| *kind == FindingKind::Provider("incomplete-transfer"))
        {
            return Err(bad_record(
                "the zone transfer in this file failed, so --prune would delete the missing records: repeat it",
            ));
        }
        let mut edit = Self {
            is_from_file: true,
            prune: prune.then_some(Prune { skipped }),
            submits_unchanged: !prune && !is_export,
            ..Self::default()
        };
        if is_export || ttl == AutomaticTtl::Replace {
            read.warnings.remove(FindingKind::AutomaticTtl);
        }
        // In a title's own export, one second means one second.
        if !is_export && ttl == AutomaticTtl::Replace {
            let automatic = read.rrsets.iter_mut().filter(|it| it.rrset.ttl == AUTOMATIC_TTL);
            automatic.for_each(|it| it.rrset.ttl = AUTOMATIC_TTL_SECONDS);
        }
        let omitted = read.warnings.omitted();
        let rrsets = edit.accept(read);
        if omitted > 0 {
            edit.warnings.push(Notice::new("warnings-omitted", format!("the file has {omitted} more warnings")));
        }
        Ok(rrsets.into_iter().fold(edit, |input, it| input.map(|edit| edit.set(it.name, it.rrset))))
    }

    /// Keeps the reader's warnings, and the line of each RRset.
    fn accept(&mut self, OwnerRecords { rrsets, warnings, doubted, .. }: OwnerRecords) -> Vec<ReadRrset> {
        self.warnings.extend(warnings.with_kinds().iter().map(|(finding, kind)| match kind {
            FindingKind::Skipped => Notice::from_finding("record-skipped", finding),
            FindingKind::Provider(code) => Notice::from_finding(code, finding),
            FindingKind::AutomaticTtl => Notice {
                name: rrsets.iter().find(|it| it.location.line == finding.line).map(|it| it.name.clone()),
                ..Notice::from_finding("automatic-ttl", finding)
            },
            FindingKind::DifferentTtls | FindingKind::Other => Notice::from_finding("doubtful-record", finding),
        }));
        self.doubted.extend(doubted);
        let locations = rrsets.iter().map(|it| ((it.name.clone(), it.rrset.rtype), it.location.clone()));
        Arc::make_mut(&mut self.locations).extend(locations);
        rrsets
    }
}

fn read_lines(lines: &[String], title: &Name) -> Result<OwnerRecords, EditError> {
    let read = |lines: &[String]| read_arguments(lines, title, DEFAULT_TTL);
    read(lines).map_err(|rejected| {
        // The shell has split a record into words if the first argument is a single word.
        if lines.len() < 2 || lines[0].contains(char::is_whitespace) {
            return rejected.into();
        }
        let joined = [lines.iter().map(|word| requote(word)).collect::<Vec<_>>().join(" ")];
        let example = if read(&joined).is_ok() { shell_word(&joined[0]) } else { "'www A 192.0.2.1'".into() };
        bad_record(&format!("each record must be one argument: put it in quotes, as in {example}"))
    })
}

impl From<Rejected> for EditError {
    fn from(Rejected { code, errors }: Rejected) -> Self {
        let listed: Vec<Notice> = errors.iter().map(|finding| Notice::from_finding(code, finding)).collect();
        let omitted = (errors.omitted() > 0).then(|| format!("and {} more", errors.omitted()));
        let lines: Vec<String> = listed.iter().map(ToString::to_string).chain(omitted).collect();
        let mut denial = Denial::new(code, &lines.join("\n")).with("errors", listed);
        denial.line = errors.iter().next().and_then(|it| it.line.try_into().ok());
        denial.into()
    }
}

/// Restores the quotes that the shell removed from a word with spaces.
fn requote(word: &str) -> String {
    if word.contains(' ') && !word.contains('"') { format!("\"{word}\"") } else { word.into() }
}

fn bad_record(message: &str) -> EditError {
    Denial::new("bad-record", message).into()
}

/// Fails if the process cannot get the memory to plan these records. A failed allocation would abort it later.
fn check_memory(rrsets: &[ReadRrset]) -> Result<(), Failure> {
    let records = rrsets.iter().flat_map(|it| it.rrset.rdatas());
    let needed = records.fold(rrsets.len() * MEMORY_PER_RRSET, |sum, rdata| {
        sum.saturating_add(MEMORY_PER_RECORD + MEMORY_PER_BYTE * rdata.len())
    });
    let mut probe = Vec::<u8>::new();
    let reserved = probe.try_reserve_exact(needed);
    black_box(&probe);
    reserved.map_err(|_| {
        let mebibytes = needed >> 20;
        Failure::Usage(format!(
            "these records need about {mebibytes} MiB of memory, which is not available: split the file"
        ))
    })
}

/// The most that the title can hold. It is not looked up for a file that is cheap to read whole.
async fn quota(owner: &Session, text: &str) -> Result<FileQuota, EditError> {
    if text.len() <= SMALL_FILE && !text.contains("$G") && !text.contains("$g") {
        return Ok(FileQuota::UNLIMITED);
    }
    let Session { client, name, .. } = owner;
    let size = |used: u64| usize::try_from(used).unwrap_or(usize::MAX);
    let (quota, rrsets, bytes) = match client.title_quota(name).await?.map(|agreed| agreed.body) {
        Some(report) => (report.quota, size(report.used.rrsets), size(report.used.bytes)),
        None if client.title_at(name, &[]).await?.body.is_none() => {
            return Err(missing_title(client, name).await?.into());
        }
        None => (Quota::MINIMUM, 0, 0),
    };
    Ok(FileQuota { rrsets: rrsets.max(quota.rrsets as usize), bytes: bytes.max(quota.bytes()) })
}

/// A warning if owner names end in the title twice, as they do when a fully qualified name lacks its trailing dot.
pub fn doubled_title(owners: &[Name], title: &Name) -> Option<String> {
    doubled_title_notice(owners, title).map(|notice| notice.message)
}

pub(super) fn doubled_title_notice(owners: &[Name], title: &Name) -> Option<Notice> {
    let doubled = Name::parse(&title.to_host(), Some(title)).ok()?;
    let mut affected = owners.iter().filter(|owner| owner.is_within(&doubled));
    let name = affected.next()?;
    let first = name.to_string();
    let written = first.strip_suffix(&format!(".{title}"))?;
    let others = match affected.count() {
        0 => String::new(),
        count => format!(" (and {count} more like it)"),
    };
    let message = format!(
        "the owner name {written} has no trailing dot, so it expands to {first}: write {written}. if it is fully \
         qualified{others}"
    );
    Some(Notice::new("missing-dot", message).about(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_owner_name_that_repeats_the_title_gets_one_warning() {
        let title = Name::parse("alice.names.example.", None).unwrap();
        let warning = |owners: &[&str]| {
            let owners: Vec<Name> = owners.iter().map(|owner| Name::parse(owner, Some(&title)).unwrap()).collect();
            doubled_title(&owners, &title)
        };
        assert_eq!(warning(&["@", "www", "www.alice.names.example.", "malice.names.example"]), None);
        let text = warning(&["www.alice.names.example", "mail", "alice.names.example"]).unwrap();
        assert!(text.contains("write www.alice.names.example. if") && text.ends_with("1 more like it)"), "{text}");
    }
}
