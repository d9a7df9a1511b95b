//! The two CSV files of `torrens registry assign`: titles with their owners, and titles with their claim codes.
//!
//! Every row that is not blank is the header, is used, or is reported. A misplaced cell may be a secret, so messages
//! repeat only valid titles.

mod codes;
mod csv;
mod owners;
mod table;
mod title;

use std::path::Path;

use serde::Serialize;
use zeroize::Zeroizing;

pub use self::codes::Codes;
pub use self::owners::{Owners, Row};
use crate::input::{self, InputError};
use crate::limits::{MAX_SHEET_BYTES, MAX_SHEET_PROBLEMS};
use torrens_core::text;

const BOM: &[u8] = "\u{feff}".as_bytes();

#[derive(Debug, Serialize)]
pub struct Problem {
    pub line: usize,
    pub message: String,
}

impl Problem {
    fn new(line: usize, message: impl Into<String>) -> Self {
        Self { line, message: message.into() }
    }
}

/// Counts problems, and keeps those on the first lines.
#[derive(Default, Debug)]
pub struct Problems {
    first: Vec<Problem>,
    count: usize,
}

impl Problems {
    pub fn push(&mut self, problem: Problem) {
        let at = self.first.partition_point(|other| other.line <= problem.line);
        self.first.insert(at, problem);
        self.first.truncate(MAX_SHEET_PROBLEMS);
        self.count += 1;
    }

    /// In the order of their lines.
    pub fn first(&self) -> &[Problem] {
        &self.first
    }

    pub fn count(&self) -> usize {
        self.count
    }
}

/// Converts UTF-16 to UTF-8. Other files keep their bytes, because notes may be in any superset of ASCII.
fn read(path: &Path) -> Result<Zeroizing<Vec<u8>>, InputError> {
    let bytes = input::read_up_to(path, MAX_SHEET_BYTES)?;
    if !text::is_utf16(&bytes) {
        return Ok(bytes);
    }
    let text = input::text(path, bytes)?;
    Ok(Zeroizing::new([BOM, text.as_bytes()].concat()))
}
