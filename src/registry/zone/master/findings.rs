//! What is wrong or odd in a master file, and where.

use std::fmt;

use crate::limits::MAX_FINDINGS;

/// Something in a master file, and what to write instead.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finding {
    pub file: String,
    /// From 1.
    pub line: usize,
    pub message: String,
}

/// The findings that callers treat specially.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum FindingKind {
    /// An RRset is in the text, but was not loaded.
    Skipped,
    DifferentTtls,
    AutomaticTtl,
    /// Something in an export that works only at the previous DNS host, with the code of its warning.
    Provider(&'static str),
    Other,
}

/// Errors or warnings, in the order of their places. Of very many the first found.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct Findings {
    found: Vec<(Finding, FindingKind)>,
    omitted: usize,
}

/// Findings while files are read: file, as an index, line, message and kind.
#[derive(Default)]
pub(super) struct Notes {
    notes: Vec<(usize, usize, String, FindingKind)>,
    omitted: usize,
}

impl Notes {
    pub fn push(&mut self, file: usize, line: usize, message: String) {
        self.push_kind(file, line, message, FindingKind::Other);
    }

    /// A skipped RRset, a failed transfer and the one note on automatic TTLs are listed even if the limit has been reached.
    pub fn push_kind(&mut self, file: usize, line: usize, message: String, kind: FindingKind) {
        if self.is_full()
            && !matches!(
                kind,
                FindingKind::Skipped | FindingKind::AutomaticTtl | FindingKind::Provider("incomplete-transfer")
            )
        {
            self.omitted += 1;
        } else {
            self.notes.push((file, line, message, kind));
        }
    }

    /// Adds a note that is listed even if the limit has been reached.
    pub fn push_always(&mut self, file: usize, line: usize, message: String) {
        self.notes.push((file, line, message, FindingKind::Other));
    }

    pub fn is_empty(&self) -> bool {
        self.notes.is_empty()
    }

    fn is_full(&self) -> bool {
        self.notes.len() >= MAX_FINDINGS
    }

    pub fn finish(mut self, files: &[String]) -> Findings {
        self.notes.sort();
        let found = self.notes.into_iter().map(|(file, line, message, kind)| {
            (Finding { file: files.get(file).cloned().unwrap_or_default(), line, message }, kind)
        });
        Findings { found: found.collect(), omitted: self.omitted }
    }
}

impl Findings {
    pub fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Finding> {
        self.found.iter().map(|(finding, _)| finding)
    }

    /// Unstable: each finding with its kind.
    #[doc(hidden)]
    pub fn with_kinds(&self) -> &[(Finding, FindingKind)] {
        &self.found
    }

    /// Unstable: removes the findings of one kind.
    #[doc(hidden)]
    pub fn remove(&mut self, kind: FindingKind) {
        self.found.retain(|(_, it)| *it != kind);
    }

    /// Replaces the findings in `file` with `message` at the line of the first.
    #[doc(hidden)]
    pub fn redact(&mut self, file: &str, message: &str) {
        self.found.dedup_by(|(next, _), (first, _)| next.file == file && first.file == file);
        for (finding, _) in self.found.iter_mut().filter(|(finding, _)| finding.file == file) {
            finding.message = message.to_owned();
        }
    }

    /// How many more there were than are listed.
    pub fn omitted(&self) -> usize {
        self.omitted
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}: {}", self.file, self.line, self.message)
    }
}

impl fmt::Display for Findings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, finding) in self.iter().enumerate() {
            write!(f, "{}{finding}", if at == 0 { "" } else { "\n" })?;
        }
        if self.omitted > 0 {
            write!(f, "\nand {} more", self.omitted)?;
        }
        Ok(())
    }
}

impl std::error::Error for Findings {}
