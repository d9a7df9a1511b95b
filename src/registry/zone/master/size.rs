//! Limits the size of a master file's records, as early as it can be known.

use super::generate;
use super::token::{Entries, Entry};
use crate::limits::{MAX_GENESIS, MAX_TITLE_FILE_RECORDS, MAX_ZONE_FILE, MAX_ZONE_RECORDS};

/// The limits of one file with its includes, and how much of them is used.
#[derive(Clone, Copy)]
pub(super) struct Budget {
    max_records: usize,
    max_bytes: usize,
    records: usize,
    bytes: usize,
}

impl Budget {
    pub const ZONE: Self = Self { max_records: MAX_ZONE_RECORDS, max_bytes: MAX_GENESIS, records: 0, bytes: 0 };
    pub const SIGNED_ZONE: Self = Self { max_bytes: MAX_ZONE_FILE, ..Self::ZONE };
    pub const TITLE: Self = Self { max_records: MAX_TITLE_FILE_RECORDS, ..Self::ZONE };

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
    use crate::master::{check_title_file, check_zone};
    use crate::name::Name;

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
        let errors = check_title_file("$GENERATE 1-2540000 h$ A 192.0.2.1", "f", &Name::root(), 60).unwrap_err();
        assert!(errors.to_string().contains("2000000 records"), "{errors}");
    }
}
