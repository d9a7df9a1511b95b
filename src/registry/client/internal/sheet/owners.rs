//! The file of titles and their owners.

use std::collections::HashMap;
use std::path::Path;

use super::csv::Record;
use super::table::{Heading, Line, Table, is_named};
use super::{Problem, Problems, title};
use crate::input::InputError;
use crate::internal::public_key;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_zone::name::Name;

const TITLE: Heading = &["title", "name", "domain", "prefix"];
const OWNER: Heading = &["owner", "key", "public key"];

#[derive(Debug)]
pub struct Row {
    pub line: usize,
    /// The title as the file has it, escaped if a terminal or a spreadsheet would interpret it.
    pub written: String,
    pub title: Name,
    /// `None` asks for a claim code.
    pub owner: Option<PublicKey>,
}

impl Row {
    pub fn problem(&self, what: &str) -> Problem {
        Problem::new(self.line, format!("{} {what}", self.written))
    }

    fn parse(table: &Table<'_, 2>, record: &Record<'_>) -> Result<Self, Problem> {
        let [written, owner] = table.columns.map(|column| record.text(column));
        let title = title::parse(&written).map_err(|cause| Problem::new(record.line, cause))?;
        let mut row = Self { line: record.line, written: title::inert(&written, &title), title, owner: None };
        let owner = (!owner.is_empty()).then(|| public_key::parse(&owner)).transpose();
        row.owner = owner.map_err(|cause| row.problem(&format!("has an invalid owner: {cause}")))?;

        // A key under a synonym of `owner`, or one that has slipped into a column without a name.
        let has_other_key = |&column: &usize| {
            let heading = table.header.as_ref().map(|header| header.text(column)).unwrap_or_default();
            let (text, may_be_owner) = (record.text(column), is_named(&heading, OWNER));
            match row.owner {
                None => (may_be_owner || heading.is_empty()) && public_key::has_prefix(&text),
                Some(owner) => may_be_owner && public_key::parse(&text).is_ok_and(|other| other != owner),
            }
        };
        match (0..record.cells.len()).filter(|column| !table.columns.contains(column)).find(has_other_key) {
            Some(column) => Err(row.problem(&format!(
                "has a key in column {}, but its owner is read from column {}: move or remove the key",
                column + 1,
                table.columns[1] + 1
            ))),
            None => Ok(row),
        }
    }
}

#[derive(Default, Debug)]
pub struct Owners {
    pub rows: Vec<Row>,
    pub problems: Problems,
    /// The lines of comments, and of rows above the header.
    pub ignored: Vec<usize>,
}

impl Owners {
    pub fn read(path: &Path) -> Result<Self, InputError> {
        let owners = Self::parse(&super::read(path)?);
        if owners.rows.is_empty() && owners.problems.count() == 0 {
            return Err(InputError::new(path, None, "lists no titles"));
        }
        Ok(owners)
    }

    pub fn parse(bytes: &[u8]) -> Self {
        let mut owners = Self::default();
        match Table::new(bytes, [TITLE, OWNER]) {
            Ok(table) => owners.add_rows(&table),
            Err(problem) => owners.problems.push(problem),
        }
        owners
    }

    fn add_rows(&mut self, table: &Table<'_, 2>) {
        let mut lines = HashMap::new();
        for line in table.lines() {
            match line {
                Ok(Line::Data(record)) => match Row::parse(table, &record) {
                    Ok(row) => match lines.insert(row.title.clone(), row.line) {
                        Some(earlier) => self.problems.push(row.problem(&format!("is also on line {earlier}"))),
                        None => self.rows.push(row),
                    },
                    Err(problem) => self.problems.push(problem),
                },
                Ok(Line::Ignored(line)) => self.ignored.push(line),
                Err(problem) => self.problems.push(problem),
            }
        }
    }
}
