//! Splits CSV (RFC 4180) into records.
//!
//! The `csv` crate does not suit these files: it takes everything after an unclosed quote for one cell, and copies cells
//! to buffers that cannot be wiped.

use std::borrow::Cow;
use std::ops::Range;

use super::{BOM, Problem};
use crate::limits::MAX_SHEET_COLUMNS;

pub(super) struct Cell<'a> {
    /// Its position in the file, with its quotes.
    pub span: Range<usize>,
    content: &'a [u8],
    is_quoted: bool,
}

impl<'a> Cell<'a> {
    /// Without quotes and surrounding whitespace. A valid key or claim code is not copied.
    pub fn text(&self) -> Cow<'a, str> {
        match String::from_utf8_lossy(self.content) {
            text if self.is_quoted && text.contains('"') => text.trim().replace("\"\"", "\"").into(),
            Cow::Borrowed(text) => text.trim().into(),
            Cow::Owned(text) => text.trim().to_owned().into(),
        }
    }

    pub fn lines(&self) -> impl Iterator<Item = &'a [u8]> {
        self.content.split(is_line_break)
    }
}

pub(super) struct Record<'a> {
    /// Where it starts, counted from 1.
    pub line: usize,
    pub cells: Vec<Cell<'a>>,
}

impl<'a> Record<'a> {
    /// A missing cell is empty.
    pub fn text(&self, column: usize) -> Cow<'a, str> {
        self.cells.get(column).map(Cell::text).unwrap_or_default()
    }

    /// A spreadsheet's error values, such as `#N/A` and `#REF!`, are not comments.
    pub fn is_comment(&self) -> bool {
        let is_error = |it: &str| it == "N/A" || it.ends_with(['!', '?']) && !it.contains(char::is_whitespace);
        self.text(0).strip_prefix('#').is_some_and(|rest| !is_error(rest))
    }
}

pub(super) fn is_line_break(byte: &u8) -> bool {
    matches!(byte, b'\r' | b'\n')
}

/// The records that are not blank. An error is the last item, because the next record's start is unknown.
pub(super) struct Records<'a> {
    bytes: &'a [u8],
    separator: u8,
    at: usize,
    line: usize,
}

impl<'a> Records<'a> {
    pub fn new(bytes: &'a [u8], separator: u8) -> Self {
        let marks = bytes.chunks(BOM.len()).take_while(|chunk| *chunk == BOM).count();
        Self { bytes, separator, at: marks * BOM.len(), line: 1 }
    }

    fn skip_byte(&mut self, byte: u8) -> bool {
        let is_next = self.bytes.get(self.at) == Some(&byte);
        self.at += usize::from(is_next);
        is_next
    }

    fn skip_line_break(&mut self) -> bool {
        self.at += match self.bytes[self.at..] {
            [b'\r', b'\r', b'\n', ..] => 3,
            [b'\r', b'\n', ..] => 2,
            [b'\r' | b'\n', ..] => 1,
            _ => return false,
        };
        self.line += 1;
        true
    }

    fn ends_cell(&self, byte: &u8) -> bool {
        *byte == self.separator || is_line_break(byte)
    }

    /// Reads up to and including the closing quote.
    fn quoted(&mut self) -> Option<&'a [u8]> {
        let start = self.at;
        while self.at < self.bytes.len() {
            if self.skip_byte(b'"') {
                if !self.skip_byte(b'"') {
                    return Some(&self.bytes[start..self.at - 1]);
                }
            } else if !self.skip_line_break() {
                self.at += 1;
            }
        }
        None
    }

    /// Whether the quote that was just read is closed at the end of a cell on the same line.
    fn closes_on_this_line(&self) -> bool {
        let rest = &self.bytes[self.at..];
        let end = rest.iter().position(|byte| *byte == b'"' || is_line_break(byte));
        end.is_some_and(|end| rest[end] == b'"' && rest.get(end + 1).is_none_or(|next| self.ends_cell(next)))
    }

    fn cell(&mut self, is_in_comment: bool) -> Result<Cell<'a>, Problem> {
        let (start, line) = (self.at, self.line);
        let error = |cause: &str| {
            Problem::new(line, format!("a quote {cause}, so the rest of the file cannot be read: close or remove it"))
        };
        while self.skip_byte(b' ') {}
        let is_quoted = self.skip_byte(b'"') && (!is_in_comment || self.closes_on_this_line());
        let quoted = is_quoted.then(|| self.quoted().ok_or_else(|| error("is never closed"))).transpose()?;
        let rest = self.bytes[self.at..].split(|byte| self.ends_cell(byte)).next().unwrap_or_default();
        self.at += rest.len();
        let span = start..self.at;
        match quoted {
            Some(content) if rest.trim_ascii().is_empty() => Ok(Cell { span, content, is_quoted }),
            Some(content) if content.iter().any(|byte| self.ends_cell(byte)) => {
                Err(error(&format!("ends in the middle of a cell on line {}", self.line)))
            }
            // The quotes of `"Bob" Smith` make no difference to where the cell ends.
            _ => Ok(Cell { content: &self.bytes[span.clone()], span, is_quoted: false }),
        }
    }

    fn record(&mut self) -> Result<Record<'a>, Problem> {
        let line = self.line;
        let mut record = Record { line, cells: vec![self.cell(false)?] };
        let is_comment = record.is_comment();
        while self.skip_byte(self.separator) {
            if record.cells.len() == MAX_SHEET_COLUMNS {
                return Err(Problem::new(line, format!("the row has more than {MAX_SHEET_COLUMNS} columns")));
            }
            record.cells.push(self.cell(is_comment)?);
        }
        self.skip_line_break();
        Ok(record)
    }
}

impl<'a> Iterator for Records<'a> {
    type Item = Result<Record<'a>, Problem>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.at < self.bytes.len() {
            match self.record() {
                Ok(record) if record.cells.iter().all(|cell| cell.text().is_empty()) => {}
                Ok(record) => return Some(Ok(record)),
                Err(problem) => {
                    self.at = self.bytes.len();
                    return Some(Err(problem));
                }
            }
        }
        None
    }
}
