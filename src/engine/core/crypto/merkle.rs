//! The state root: a Merkle commitment to all rows, with inclusion proofs.
//!
//! A row's *place* is the hash of its table and key, and selects its bucket.
//!
//! Specification: `docs/auditors/cryptography.md#state-tree`.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::digest::{Digest, Domain};
use crate::limits::STATE_BUCKET_BITS;
use crate::rows::{CopiedRow, Table, row_bytes};

static PLACE: Domain = Domain::new("torrens v1 state place");
static ROW: Domain = Domain::new("torrens v1 state row");
static PAGE: Domain = Domain::new("torrens v1 state page");
static BUCKET: Domain = Domain::new("torrens v1 state bucket");
static LEAF: Domain = Domain::new("torrens v1 state leaf");
static NODE: Domain = Domain::new("torrens v1 state node");

/// Number of buckets.
pub const BUCKETS: usize = 1 << STATE_BUCKET_BITS;

/// Rows in every page of a history except the last.
pub const PAGE_ROWS: u64 = 256;

/// The summary of one bucket that the root commits to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BucketDigest {
    /// The encoded size of the bucket's rows.
    pub bytes: u64,
    pub content: Digest,
}

/// A proof that a row is in the state, or that it is absent.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Proof {
    /// The encoded size of the bucket's rows.
    pub bytes: u64,
    /// Place and content of each row in the bucket.
    pub entries: Vec<(Digest, Digest)>,
    /// The sibling at each level, from the leaf up.
    pub path: Vec<Digest>,
}

impl BucketDigest {
    /// `entries` are the (place, content) pairs of the bucket, sorted by place.
    pub fn new<'a>(bytes: u64, entries: impl Iterator<Item = (&'a Digest, &'a Digest)>) -> Self {
        let entries: Vec<_> = entries.map(|(place, content)| [place.0, content.0]).collect();
        Self { bytes, content: BUCKET.hash(&[entries.as_flattened().as_flattened()]) }
    }

    /// Hashes rows received in state sync. They may be in any order, except that history rows must be in key order.
    /// Returns `None` if two rows have the same key, or if one belongs to another bucket.
    pub fn of_rows<'a>(bucket: usize, rows: impl IntoIterator<Item = CopiedRow<'a>>) -> Option<Self> {
        let mut bytes = 0;
        let mut entries = BTreeMap::new();
        for (table, key, value) in rows {
            let place = place(table, key);
            bytes += row_bytes(key, value) as u64;
            let mut content = row_content(table, key, value);
            if let Some(page) = entries.get(&place) {
                // Within a page, a repeated or misordered row changes the digest.
                content = is_next_of_page(table, key).then(|| page_content(page, &content))?;
            }
            if bucket_of(&place) != bucket {
                return None;
            }
            entries.insert(place, content);
        }
        Some(Self::new(bytes, entries.iter()))
    }

    /// The bucket's leaf in the Merkle tree.
    pub fn leaf(&self) -> Digest {
        LEAF.hash(&[&self.bytes.to_be_bytes(), &self.content.0])
    }
}

/// The Merkle root of `buckets`, or `None` unless there are exactly [`BUCKETS`] of them.
pub fn root_of(buckets: &[BucketDigest]) -> Option<Digest> {
    if buckets.len() != BUCKETS {
        return None;
    }
    let mut level: Vec<Digest> = buckets.iter().map(BucketDigest::leaf).collect();
    while level.len() > 1 {
        level = level.as_chunks::<2>().0.iter().map(|[left, right]| node(left, right)).collect();
    }
    level.pop()
}

impl Proof {
    /// Whether this proves, under `root`, that the row with this key has `value`, or is absent if `value` is `None`. A
    /// history row can be proven this way only while it is the only row of its page.
    pub fn shows(&self, root: &Digest, table: Table, key: &[u8], value: Option<&[u8]>) -> bool {
        self.holds(root, &place(table, key), value.map(|value| row_content(table, key, value)))
    }

    /// Whether this proves, under `root`, that `rows` are exactly the rows of one history page. They must be in key
    /// order.
    pub fn shows_page<'a>(&self, root: &Digest, rows: impl IntoIterator<Item = (Vec<u8>, &'a [u8])>) -> bool {
        let mut page: Option<(Digest, Digest)> = None;
        for (key, value) in rows {
            let (place, row) = (place(Table::History, &key), row_content(Table::History, &key, value));
            page = match page {
                None => Some((place, row)),
                Some((same, content)) if same == place => Some((place, page_content(&content, &row))),
                Some(_) => return false,
            };
        }
        page.is_some_and(|(place, content)| self.holds(root, &place, Some(content)))
    }

    /// Whether this proves that `place` has `content`, or is empty if `content` is `None`.
    fn holds(&self, root: &Digest, place: &Digest, content: Option<Digest>) -> bool {
        let ascends = self.entries.windows(2).all(|pair| pair[0].0 < pair[1].0);
        let found = self.entries.iter().find(|entry| entry.0 == *place).map(|entry| entry.1);
        if !ascends || found != content || self.path.len() != STATE_BUCKET_BITS as usize {
            return false;
        }
        let entries = self.entries.iter().map(|(place, content)| (place, content));
        let mut digest = BucketDigest::new(self.bytes, entries).leaf();
        let mut at = BUCKETS + bucket_of(place);
        for other in &self.path {
            digest = if at.is_multiple_of(2) { node(&digest, other) } else { node(other, &digest) };
            at /= 2;
        }
        digest == *root
    }
}

/// The bucket of a row.
pub fn bucket(table: Table, key: &[u8]) -> usize {
    bucket_of(&place(table, key))
}

/// The place of a row, or of its page. It selects the bucket and is the sort key within it.
pub fn place(table: Table, key: &[u8]) -> Digest {
    let rest = key.split_last().filter(|_| table == Table::History).map(|(_, rest)| rest);
    PLACE.hash(&[&[table as u8], rest.unwrap_or(key)])
}

/// Whether a row continues the page of the preceding row.
pub fn is_next_of_page(table: Table, key: &[u8]) -> bool {
    table == Table::History && key.last().is_some_and(|&last| last > 0)
}

/// The content digest of a page after appending a row.
pub fn page_content(page: &Digest, row: &Digest) -> Digest {
    PAGE.hash(&[&page.0, &row.0])
}

/// The bucket that contains `place`.
pub fn bucket_of(place: &Digest) -> usize {
    usize::from(u16::from_be_bytes([place.0[0], place.0[1]]) >> (16 - STATE_BUCKET_BITS))
}

/// The content digest of a row.
pub fn row_content(table: Table, key: &[u8], value: &[u8]) -> Digest {
    ROW.hash(&[&[table as u8], key, value])
}

/// The parent of two nodes of the Merkle tree.
pub fn node(left: &Digest, right: &Digest) -> Digest {
    NODE.hash(&[&left.0, &right.0])
}
