//! Finds the separator, the header and the columns of a CSV file, and tells data from other rows.

use super::csv::{Cell, Record, Records, is_line_break};
use super::{BOM, Problem, title};
use crate::internal::public_key;
use crate::limits::{MAX_SHEET_HEADER_ROW, MAX_SHEET_ROWS};

const SEPARATORS: [u8; 3] = *b",;\t";

/// The name of a column, followed by synonyms, which apply if no column has that name.
pub(super) type Heading = &'static [&'static str];

/// A file with `N` columns of interest. The first has titles, and the second keys or claim codes.
pub(super) struct Table<'a, const N: usize> {
    bytes: &'a [u8],
    pub separator: u8,
    pub header: Option<Record<'a>>,
    pub columns: [usize; N],
}

pub(super) enum Line<'a> {
    Data(Record<'a>),
    /// The number of a line with a comment, or above the header.
    Ignored(usize),
}

impl<'a, const N: usize> Table<'a, N> {
    /// Without a header, the columns are the first `N`.
    pub fn new(bytes: &'a [u8], headings: [Heading; N]) -> Result<Self, Problem> {
        let complete = |separator| Some((separator, Some(find_header(bytes, separator, &headings[..2])?)));
        let (separator, header) = SEPARATORS.into_iter().find_map(complete).unwrap_or_else(|| {
            let separator = first_separator(bytes);
            (separator, find_header(bytes, separator, &headings[..1]))
        });
        if let Some(excess) = Records::new(bytes, separator).flatten().nth(MAX_SHEET_ROWS) {
            return Err(Problem::new(excess.line, format!("the file has more than {MAX_SHEET_ROWS} rows: split it")));
        }
        let mut columns = std::array::from_fn(|column| column);
        if let Some(header) = header.as_ref().filter(|it| it.cells[1..].iter().any(|cell| !cell.text().is_empty())) {
            for (column, heading) in columns.iter_mut().zip(headings) {
                *column = find_column(header, heading).map_err(|cause| Problem::new(header.line, cause))?;
            }
        }
        if header.is_none()
            && let Some(line) = partial_header(bytes, separator, headings[0])
        {
            let [first, second] = [headings[0], headings[1]].map(accepted);
            return Err(Problem::new(line, format!("the header needs two columns: {first}, and {second}")));
        }
        Ok(Self { bytes, separator, header, columns })
    }

    /// Every row that is not blank, except the header.
    pub fn lines(&self) -> impl Iterator<Item = Result<Line<'a>, Problem>> {
        Records::new(self.bytes, self.separator)
            .filter_map(|record| record.and_then(|it| self.classify(it)).transpose())
    }

    fn classify(&self, record: Record<'a>) -> Result<Option<Line<'a>>, Problem> {
        let (line, header_line) = (record.line, self.header.as_ref().map_or(0, |header| header.line));
        let has_title = || title::is_likely(&record.text(self.columns[0]));
        let cause = if record.cells.iter().enumerate().any(|(column, cell)| self.encloses_row(column, cell)) {
            "a quoted cell spans lines that look like rows: remove the quotes or the line breaks"
        } else if line == header_line {
            return Ok(None);
        } else if record.is_comment() {
            if self.columns[0] == 0 || line < header_line || !has_title() {
                return Ok(Some(Line::Ignored(line)));
            }
            "the row starts like a comment, but has a title: remove the # or the row"
        } else if line > header_line && !record.text(0).starts_with("sep=") {
            return Ok(Some(Line::Data(record)));
        } else if has_title() || is_likely_data(&record) {
            "the row looks like data, but is above the header: move it down, or start it with #"
        } else {
            return Ok(Some(Line::Ignored(line)));
        };
        Err(Problem::new(line, cause))
    }

    /// Two stray quotes, such as ditto marks, turn the rows between them into one valid cell.
    fn encloses_row(&self, column: usize, cell: &Cell<'_>) -> bool {
        let is_row = |(index, line): (usize, &[u8])| {
            let text = |wanted: usize| {
                let at = wanted.checked_sub(if index == 0 { column } else { 0 })?;
                str::from_utf8(line.split(|byte| *byte == self.separator).nth(at)?).ok().map(str::trim)
            };
            line.contains(&self.separator)
                && text(self.columns[0]).is_some_and(title::is_likely)
                && text(self.columns[1]).is_none_or(|it| it.is_empty() || is_key_or_code(it))
        };
        cell.lines().nth(1).is_some() && cell.lines().enumerate().any(is_row)
    }
}

/// Whether a header's cell has one of `names`.
pub(super) fn is_named(text: &str, names: &[&str]) -> bool {
    let normalize = |byte: u8| if b"_-".contains(&byte) { b' ' } else { byte.to_ascii_lowercase() };
    names.iter().any(|name| text.bytes().map(normalize).eq(name.bytes()))
}

fn is_key_or_code(text: &str) -> bool {
    public_key::has_prefix(text) || ["torrens-claim:", "torrens-pq-claim:"].iter().any(|it| text.starts_with(it))
}

fn is_likely_data(record: &Record<'_>) -> bool {
    title::is_likely(&record.text(0)) || record.cells.iter().any(|cell| is_key_or_code(&cell.text()))
}

fn first_separator(bytes: &[u8]) -> u8 {
    let lines = bytes.strip_prefix(BOM).unwrap_or(bytes).split(is_line_break).filter(|line| !line.starts_with(b"#"));
    lines.flatten().copied().find(|byte| SEPARATORS.contains(byte)).unwrap_or(b',')
}

fn find_header<'a>(bytes: &'a [u8], separator: u8, headings: &[Heading]) -> Option<Record<'a>> {
    // A column of row numbers may be headed `#`.
    let records = Records::new(bytes, separator).flatten().filter(|it| !it.is_comment() || it.text(0) == "#");
    // One heading is weak evidence: further down, it may be a note or a top-level domain.
    records.take(if headings.len() > 1 { MAX_SHEET_HEADER_ROW } else { 2 }).find(|record| {
        let has = |names: &Heading| record.cells.iter().any(|cell| is_named(&cell.text(), names));
        headings.iter().all(has) && !is_likely_data(record)
    })
}

/// The line of a row above all data that has `heading`, and whose second cell would be an invalid key.
fn partial_header(bytes: &[u8], separator: u8, heading: Heading) -> Option<usize> {
    let records = Records::new(bytes, separator).flatten().filter(|it| !it.is_comment()).take(MAX_SHEET_HEADER_ROW);
    let is_header = |record: &Record<'_>| {
        !record.text(1).is_empty() && record.cells.iter().any(|cell| is_named(&cell.text(), heading))
    };
    records.take_while(|it| !is_likely_data(it)).find(is_header).map(|it| it.line)
}

fn accepted(heading: Heading) -> String {
    format!("name one `{}`", heading.join("` or `"))
}

fn find_column(header: &Record<'_>, heading: Heading) -> Result<usize, String> {
    let name = heading[0];
    for names in [&heading[..1], &heading[1..]] {
        let mut found = (0..header.cells.len()).filter(|&column| is_named(&header.text(column), names));
        match (found.next(), found.next()) {
            (Some(column), None) => return Ok(column),
            (Some(first), Some(second)) => {
                let [first, second] = [first, second].map(|at| format!("{} (`{}`)", at + 1, header.text(at)));
                return Err(format!("columns {first} and {second} are ambiguous: name exactly one of them `{name}`"));
            }
            (None, _) => {}
        }
    }
    Err(format!("the header has no column `{name}`: {}", accepted(heading)))
}
