//! The file of claim codes. Registries add their own columns to it, so a change leaves all other cells as they are.

use std::collections::HashMap;
use std::ops::Range;
use std::path::Path;

use rand_core::OsRng;
use zeroize::Zeroizing;

use super::csv::is_line_break;
use super::table::{Line, Table};
use super::{Problem, Row, title};
use crate::input::InputError;
use crate::internal::durable;
use crate::limits::{MAX_SHEET_BYTES, MAX_SHEET_ROWS};
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::internal::OwnerKey;
use torrens_registry::internal::post_quantum::{claim_text, parse_claim};
use torrens_zone::name::Name;

struct Entry {
    line: usize,
    key: PublicKey,
    code: Range<usize>,
    /// The cell with the cluster's id and the title's head before the offer.
    state: Range<usize>,
}

pub struct Codes {
    file: Zeroizing<Vec<u8>>,
    separator: String,
    newline: &'static str,
    /// Of the title, the code and the state.
    columns: [usize; 3],
    /// The columns of the header, if there is one.
    width: Option<usize>,
    /// Rows other than the header.
    rows: usize,
    entries: HashMap<Name, Entry>,
    replaced_cells: Vec<(Range<usize>, Zeroizing<String>)>,
    new_rows: Vec<Zeroizing<String>>,
}

impl Default for Codes {
    fn default() -> Self {
        Self::parse(Zeroizing::default()).expect("an empty file is valid")
    }
}

impl Codes {
    /// A missing file has no codes. Any other content is an error, so that it is not overwritten.
    pub fn read(path: &Path) -> Result<Self, InputError> {
        if !path.exists() {
            return Ok(Self::default());
        }
        Self::parse(super::read(path)?).map_err(|problem| InputError::new(path, Some(problem.line), problem.message))
    }

    pub fn parse(file: Zeroizing<Vec<u8>>) -> Result<Self, Problem> {
        let table = Table::new(&file, [&["title"], &["code"], &["state"]])?;
        let (mut entries, mut replaced_cells, mut rows) = (HashMap::new(), Vec::new(), 0);
        for line in table.lines() {
            rows += 1;
            let Line::Data(record) = line? else { continue };
            let problem = |cause: &str| Problem::new(record.line, cause);
            let [Some(name), Some(code), Some(state)] = table.columns.map(|column| record.cells.get(column)) else {
                return Err(problem("expected a title, its claim code and its state, as this command writes them"));
            };
            let title = title::parse(&name.text()).map_err(|cause| problem(&cause))?;
            let key = parse_claim(&code.text()).map(|code| code.public());
            let key =
                key.ok_or_else(|| problem("the claim code is missing or damaged: restore it, or delete the row"))?;
            // Earlier releases wrote titles unescaped.
            let written = title::inert(&name.text(), &title);
            if written != name.text() {
                replaced_cells.push((name.span.clone(), Zeroizing::new(written.clone())));
            }
            let entry = Entry { line: record.line, key, code: code.span.clone(), state: state.span.clone() };
            if let Some(earlier) = entries.insert(title, entry) {
                return Err(problem(&format!("{written} is also on line {}: delete one of the rows", earlier.line)));
            }
        }
        let (separator, columns) = (char::from(table.separator).to_string(), table.columns);
        let width = table.header.map(|header| header.cells.len());
        let newline = if file.windows(2).any(|pair| pair == b"\r\n") { "\r\n" } else { "\n" };
        Ok(Self { file, separator, newline, columns, width, rows, entries, replaced_cells, new_rows: Vec::new() })
    }

    /// The key of the code that the file had when it was read.
    pub fn key_of(&self, title: &Name) -> Option<PublicKey> {
        self.entries.get(title).map(|entry| entry.key)
    }

    /// The key for an offer of a title at `head`. Call it at most once for each title.
    ///
    /// A code from before the title's last change, or from another cluster, may have been used or withdrawn, so it is
    /// replaced. A post-quantum `registry` gets a post-quantum code, because anyone who breaks a curve could use another.
    pub fn key_for_offer(&mut self, row: &Row, registry: &PublicKey, network: Digest, head: Digest) -> PublicKey {
        // A successor keeps the heads of its predecessor.
        let state = format!("{network}:{head}");
        let entry = self.entries.get(&row.title);
        if let Some(entry) = entry.filter(|it| String::from_utf8_lossy(&self.file[it.state.clone()]).contains(&state)) {
            return entry.key;
        }
        let code = OwnerKey::generate(registry.is_post_quantum(), &mut OsRng);
        match entry {
            Some(entry) => {
                let cells = [(entry.code.clone(), claim_text(&code)), (entry.state.clone(), Zeroizing::new(state))];
                self.replaced_cells.extend(cells);
            }
            None => {
                if self.width.is_none() && self.entries.is_empty() && self.new_rows.is_empty() {
                    self.append(["title", "code", "state"]);
                }
                self.append([&row.written, &claim_text(&code), &state]);
            }
        }
        code.public()
    }

    fn append(&mut self, values: [&str; 3]) {
        let mut cells = vec![""; self.width.unwrap_or(0).max(values.len())];
        for (column, value) in self.columns.into_iter().zip(values) {
            cells[column] = value;
        }
        self.new_rows.push(Zeroizing::new(cells.join(&self.separator)));
    }

    /// The file with its changes.
    pub fn to_bytes(&self) -> Zeroizing<Vec<u8>> {
        let mut replaced = Vec::from_iter(&self.replaced_cells);
        replaced.sort_by_key(|(span, _)| span.start);
        let (mut parts, mut at) = (Vec::new(), 0);
        for (span, text) in replaced {
            parts.extend([&self.file[at..span.start], text.as_bytes()]);
            at = span.end;
        }
        parts.push(&self.file[at..]);
        if !self.file.last().is_none_or(is_line_break) {
            parts.push(self.newline.as_bytes());
        }
        parts.extend(self.new_rows.iter().flat_map(|row| [row.as_bytes(), self.newline.as_bytes()]));
        // `concat` allocates once, so no copy of a code is left behind.
        Zeroizing::new(parts.concat())
    }

    pub fn save(&self, path: &Path) -> Result<(), InputError> {
        if self.replaced_cells.is_empty() && self.new_rows.is_empty() {
            return Ok(());
        }
        let (bytes, error) = (self.to_bytes(), |cause: String| InputError::new(path, None, cause));
        let rows = usize::from(self.width.is_some()) + self.rows + self.new_rows.len();
        if bytes.len() as u64 > MAX_SHEET_BYTES || rows > MAX_SHEET_ROWS {
            return Err(error(format!(
                "would exceed {MAX_SHEET_BYTES} bytes or {MAX_SHEET_ROWS} rows: split the titles, and use a codes file \
                 for each part"
            )));
        }
        durable::replace(path, &bytes, 0o600).map_err(|cause| error(format!("cannot be written: {cause}")))
    }
}
