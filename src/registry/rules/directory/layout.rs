//! How titles are stored in [`Table::Title`].
//!
//! | Key | Value |
//! |---|---|
//! | title | an *inline* title: the [`Title`] with its records |
//! | title | a *split* title: the [`Title`] without records, then the number and total size of its RRsets |
//! | title, owner name | the RRsets at that name of a split title |
//! | title, `0xff` | how far the title has been withdrawn from its zone or restored to it |
//!
//! From [`WITH_LARGE_TITLES`](super::rules::WITH_LARGE_TITLES), a change that leaves a title above
//! [`MAX_INLINE_RRSETS`](crate::limits::MAX_INLINE_RRSETS) or [`MAX_INLINE_BYTES`](crate::limits::MAX_INLINE_BYTES)
//! splits it. Earlier releases can therefore verify receipts for every title that an owner could create with them. They
//! reject the row of a split title because of its trailing bytes, and so never mistake it for a title without records.
//!
//! Rows of owner names count only while the title's own row is split. Otherwise they are left over from a released title
//! and await deletion.

use std::sync::Arc;

use super::rrsets::{ByName, Entry, Rrsets, Size};
use super::state::{LoadError, title_key};
use super::sweep::{CURSOR_SUFFIX, Sweep};
use super::title::Title;
use torrens_core::codec::{self, CodecError};
use torrens_core::rows::{Row, Table};
use torrens_zone::name::Name;
use torrens_zone::prefix::Titles;
use torrens_zone::rrset::Rrset;

/// The key of the row with the RRsets at `owner` in a split title.
pub fn records_key(title: &Name, owner: &Name) -> Vec<u8> {
    [title.as_wire(), owner.as_wire()].concat()
}

/// Splits a key into the title's key and the rest, which is empty for the title's own row.
pub fn split_key(key: &[u8]) -> (&[u8], &[u8]) {
    let mut end = 0;
    while let Some(&length @ 1..) = key.get(end) {
        end += 1 + usize::from(length);
    }
    key.split_at(key.len().min(end + 1))
}

/// Decodes a title's own row. A split title has no owner names until [`with_names`] adds them.
pub fn read_title(row: &[u8]) -> Result<Title, CodecError> {
    codec::decode(row, usize::MAX).or_else(|error| match codec::decode::<(Title, Size)>(row, usize::MAX) {
        Ok((title, size)) if title.records.is_empty() => Ok(Title { records: Rrsets::split(size, []), ..title }),
        _ => Err(error),
    })
}

/// Decodes the row of an owner name.
pub fn read_records(owner: &Name, row: &[u8]) -> Result<Arc<[Entry]>, CodecError> {
    let rrsets: Vec<Rrset> = codec::decode(row, usize::MAX)?;
    if rrsets.is_empty() || !rrsets.is_sorted_by(|a, b| a.rtype < b.rtype) {
        return Err(CodecError::Malformed);
    }
    Ok(rrsets.into_iter().map(|rrset| ((owner.clone(), rrset.rtype), rrset)).collect())
}

/// Decodes a row of `title` whose key ends in `suffix`, or returns `None` if it has no records.
pub fn read_suffixed(title: &Name, suffix: &[u8], row: &[u8]) -> Result<Option<Arc<[Entry]>>, CodecError> {
    if suffix == CURSOR_SUFFIX {
        return Ok(None);
    }
    let owner = Name::from_wire(suffix).ok().filter(|owner| Titles::Prefixes.covers(title, owner));
    read_records(&owner.ok_or(CodecError::Malformed)?, row).map(Some)
}

/// Gives a split title from [`read_title`] the records of these owner names.
pub fn with_names(title: Title, names: Vec<Arc<[Entry]>>) -> Title {
    Title { records: Rrsets::split(title.records.size(), names), ..title }
}

/// Decodes all rows of one title, which are sorted by key.
pub(super) fn load(rows: &[(Vec<u8>, Vec<u8>)]) -> Result<(Title, Option<Sweep>), LoadError> {
    let damaged = |key: &[u8], error| LoadError::Title { key: data_encoding::HEXLOWER.encode(key), error };
    let (own_key, own_row) = &rows[0];
    let title = read_title(own_row).map_err(|error| damaged(own_key, error))?;
    if *own_key != title.name.as_wire() {
        return Err(LoadError::Misplaced { name: title.name });
    }
    let (mut names, mut sweep) = (Vec::new(), None);
    for (key, row) in &rows[1..] {
        match read_suffixed(&title.name, split_key(key).1, row).map_err(|error| damaged(key, error))? {
            Some(entries) => names.push(entries),
            None => sweep = Some(Sweep::Visit(codec::decode(row, usize::MAX).map_err(|error| damaged(key, error))?)),
        }
    }
    if title.records.is_split() {
        let size = names.iter().map(|entries| Size::of(entries)).fold(Size::default(), Size::plus);
        if size != title.records.size() {
            return Err(damaged(own_key, CodecError::Malformed));
        }
        return Ok((with_names(title, names), sweep));
    }
    if !names.is_empty() {
        let leftovers: ByName = names.into_iter().map(|entries| (entries[0].0.0.clone(), entries)).collect();
        sweep = Some(Sweep::Delete(leftovers));
    }
    Ok((title, sweep))
}

impl Title {
    pub(super) fn own_row(&self) -> Row {
        let value = if self.records.is_split() {
            codec::encode(&(Self { records: Rrsets::default(), ..self.clone() }, self.records.size()))
        } else {
            codec::encode(self)
        };
        Row::put(Table::Title, title_key(&self.name), value)
    }

    /// The rows of owner names to write when the title replaces `before`, from which it differs only at `edited`.
    pub(super) fn name_rows(&self, before: Option<&Self>, edited: &[Name]) -> Vec<Row> {
        let row = |name: &Name, entries: &[Entry]| {
            let rrsets: Vec<&Rrset> = entries.iter().map(|(_, rrset)| rrset).collect();
            let value = (!rrsets.is_empty()).then(|| codec::encode(&rrsets));
            Row { table: Table::Title, key: records_key(&self.name, name), value }
        };
        let stored = before.map(|title| &title.records).filter(|records| records.is_split());
        match (stored, self.records.is_split()) {
            (None, false) => Vec::new(),
            (None, true) => self.records.names().map(|(name, entries)| row(name, entries)).collect(),
            (Some(stored), false) => stored.names().map(|(name, _)| row(name, &[])).collect(),
            (Some(stored), true) => {
                let changed = edited.iter().filter(|name| stored.at(name) != self.records.at(name));
                changed.map(|name| row(name, self.records.at(name))).collect()
            }
        }
    }
}
