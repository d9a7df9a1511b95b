//! Limits the size of a master file's records, as early as it can be known.

use super::generate;
use super::token::{Entries, Entry};
use crate::limits::{
    MAX_GENESIS, MAX_RRSETS_PER_TITLE, MAX_TITLE_BYTES, MAX_TITLE_FILE_RECORDS, MAX_ZONE_FILE, MAX_ZONE_RECORDS,
};

/// Part of the errors for records that exceed a title's quota.
pub const OVER_QUOTA: &str = "the title's quota of";

/// A range of this many names is expanded at once, and the check of the whole change then gives exact figures.
const SMALL_RANGE: usize = 4096;

/// Room for the SOA, NS, DS, key and private records of an exported zone, which a title skips.
const SKIPPED_RRSETS: usize = 7;

/// Estimated bytes of memory for each imported record, and for each byte of its text.
const MEMORY_PER_RECORD: usize = 800;
const MEMORY_PER_BYTE: usize = 3;

/// The limits of one file with its includes, and how much of them is used.
#[derive(Clone, Copy)]
pub(super) struct Budget {
    max_records: usize,
    max_bytes: usize,
    /// The quota of the title that the file is for.
    pub max_rrsets: usize,
    pub max_title_bytes: usize,
    /// The limit on the encoded RRsets, with their owner names.
    pub max_encoded: usize,
    pub records: usize,
    bytes: usize,
    /// Like `bytes`, without duplicates.
    title_bytes: usize,
}

impl Budget {
    pub const ZONE: Self = Self {
        max_records: MAX_ZONE_RECORDS,
        max_bytes: MAX_GENESIS,
        max_rrsets: usize::MAX,
        max_title_bytes: usize::MAX,
        max_encoded: MAX_GENESIS,
        records: 0,
        bytes: 0,
        title_bytes: 0,
    };
    pub const SIGNED_ZONE: Self = Self { max_bytes: MAX_ZONE_FILE, max_encoded: MAX_ZONE_FILE, ..Self::ZONE };

    pub fn limit_to_title(&mut self) {
        self.max_records = MAX_TITLE_FILE_RECORDS;
    }

    pub fn is_exceeded(&self) -> bool {
        self.records > self.max_records || self.bytes > self.max_bytes
    }

    /// Counts records with this many bytes of RDATA each.
    pub fn spend(&mut self, records: usize, bytes_each: usize) -> Result<(), String> {
        self.records = self.records.saturating_add(records);
        self.bytes = self.bytes.saturating_add(records.saturating_mul(bytes_each));
        let limit = match self.is_exceeded() {
            false => return Ok(()),
            true if self.records > self.max_records => format!("{} records", self.max_records),
            true => format!("{} MiB of record data", self.max_bytes >> 20),
        };
        Err(match records {
            1 => format!("the file exceeds the limit of {limit}: delegate part of the zone"),
            _ => format!("with these {records} records, the file exceeds the limit of {limit}: check the range"),
        })
    }

    /// Counts a distinct record of a title that has `rrsets` so far. The error has a code and a message.
    pub fn keep(&mut self, rrsets: usize, bytes: usize) -> Result<(), (&'static str, String)> {
        self.title_bytes = self.title_bytes.saturating_add(bytes);
        let small_bytes = SMALL_RANGE * (MAX_TITLE_BYTES / MAX_RRSETS_PER_TITLE);
        let (code, quota) = if rrsets.saturating_sub(SKIPPED_RRSETS) > self.max_rrsets.max(SMALL_RANGE) {
            ("too-many-rrsets", format!("{} RRsets", self.max_rrsets))
        } else if self.title_bytes > self.max_title_bytes.max(small_bytes) {
            ("too-many-bytes", format!("{} bytes", self.max_title_bytes))
        } else {
            return Ok(());
        };
        Err((
            code,
            format!("the records up to here exceed {OVER_QUOTA} {quota}: remove some, or ask the registry to raise it"),
        ))
    }

    pub fn is_over_quota(&self, owners: usize) -> bool {
        owners > self.max_rrsets.max(SMALL_RANGE)
    }

    /// Refuses a range of owner names that alone exceeds a limit. Each has an RRset of at least `bytes_each`.
    pub fn check_range(&self, owners: usize, bytes_each: usize) -> Result<(), String> {
        let limit = if self.is_over_quota(owners) {
            format!("{OVER_QUOTA} {} RRsets, which `torrens registry quota` can raise", self.max_rrsets)
        } else if owners.saturating_mul(bytes_each) > self.max_encoded {
            format!("the limit of {} MiB", self.max_encoded >> 20)
        } else {
            return Ok(());
        };
        Err(format!("these {owners} names exceed {limit}: check the range"))
    }

    /// Counts the records of `text` without building them. Returns the line at which they exceed the limit.
    pub fn forecast(mut self, text: &str) -> Result<(), (usize, String)> {
        let lines = text.bytes().filter(|byte| *byte == b'\n').count();
        if self.records.saturating_add(lines) < self.max_records && !text.contains("$G") && !text.contains("$g") {
            return Ok(());
        }
        let mut entries = Entries::new(text);
        loop {
            match entries.next_entry() {
                Ok(None) => return Ok(()),
                Ok(Some(entry)) => self.spend(records_in(&entry), 0).map_err(|message| (entry.line, message))?,
                Err(_) => entries.skip_line(),
            }
        }
    }
}

/// Estimates the bytes of memory that importing `text` takes, without its includes. Returns 0 if the text has
/// too many records to be imported at all.
pub fn memory_to_import(text: &str) -> usize {
    let (mut entries, mut records, mut bytes) = (Entries::new(text), 0usize, 0usize);
    while records <= MAX_ZONE_RECORDS {
        match entries.next_entry() {
            Ok(None) => {
                return records * MEMORY_PER_RECORD + MEMORY_PER_BYTE * bytes.min(MAX_ZONE_FILE);
            }
            Ok(Some(entry)) if is_discarded(&entry) => {}
            Ok(Some(entry)) => {
                let (count, length) = (records_in(&entry), entry.tokens.iter().map(|it| it.text.len()).sum());
                records = records.saturating_add(count);
                bytes = bytes.saturating_add(count.saturating_mul(length));
            }
            Err(_) => entries.skip_line(),
        }
    }
    0
}

/// Whether the entry looks like a signature or a denial record, which an import does not keep.
fn is_discarded(entry: &Entry<'_>) -> bool {
    let is_type = |text: &str| ["RRSIG", "NSEC", "NSEC3"].iter().any(|name| text.eq_ignore_ascii_case(name));
    entry.tokens.iter().take(4).any(|token| is_type(token.text))
}

fn records_in(entry: &Entry<'_>) -> usize {
    match &entry.tokens[..] {
        [first, range, ..] if first.text.eq_ignore_ascii_case("$GENERATE") => {
            generate::range(range.text).map_or(0, |numbers| numbers.size_hint().0)
        }
        [first, ..] if !first.text.starts_with('$') => 1,
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn signatures_take_no_memory_in_an_import() {
        let signed = "a 60 IN A 192.0.2.1\na 60 IN NSEC b A\n\t60 RRSIG A 15 1 60 ( 2 1\n 1 a. AAAA )\n";
        assert_eq!(super::memory_to_import(signed), super::memory_to_import("a 60 IN A 192.0.2.1\n"));
        assert!(super::memory_to_import("$GENERATE 1-1000 h$ A 192.0.2.1") > 1000 * super::MEMORY_PER_RECORD);
    }

    use crate::master::{check_title_file, check_zone, import_zone_within};
    use crate::name::Name;

    #[test]
    fn a_range_is_compared_with_the_limit_of_its_destination() {
        let title = |text| check_title_file(text, "f", &Name::root(), 60, Some(10)).map(|(rrsets, _)| rrsets.len());
        assert_eq!(title("$GENERATE 1-10 h$ A 192.0.2.1"), Ok(10));
        assert_eq!(title("$GENERATE 1-20 h A 192.0.2.$"), Ok(1));
        assert!(title("$GENERATE 1-5000 h$ A 192.0.2.1").unwrap_err().to_string().contains("quota of 10 RRsets"));
        let text = "$GENERATE 1-7000000 h$.example. 60 A 192.0.2.1";
        let errors = import_zone_within(64 << 20, text, "f", None, &mut |_| unreachable!()).errors.to_string();
        assert!(errors.contains("exceed the limit of 64 MiB"), "{errors}");
    }

    #[test]
    fn an_excessive_range_is_refused_before_it_is_expanded() {
        let long = format!("$GENERATE 1-2000000 h$ TXT {}", "x".repeat(200));
        for (lines, line, limit) in [
            ("$GENERATE 1-25400000 h$ A 192.0.2.1", 2, "8000000 records"),
            ("$generate 0-4294967295 h$ NSEC x A", 2, "8000000 records"),
            ("$GENERATE 1-5000000 a$ A 192.0.2.1\n$GENERATE 1-5000000 b$ A 192.0.2.1", 3, "8000000 records"),
            (&long, 2, "256 MiB"),
            ("$GENERATE 1-5000000 host TXT $", 2, "100 per RRset"),
        ] {
            let text = format!("$TTL 60\n{lines}");
            let errors = check_zone(&text, "f", Some(Name::root()), &mut |_| unreachable!()).errors.to_string();
            assert!(errors.starts_with(&format!("f:{line}: ")) && errors.contains(limit), "{errors}");
            assert!(errors.contains("check the range") && !errors.contains('\n'), "{errors}");
        }
        let errors = check_title_file("$GENERATE 1-2540000 h$ A 192.0.2.1", "f", &Name::root(), 60, None).unwrap_err();
        assert!(errors.to_string().contains("2000000 records"), "{errors}");
    }
}
