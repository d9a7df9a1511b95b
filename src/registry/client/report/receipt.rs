//! Receipts: a fact of the agreed state, as a file that anybody checks without asking anybody (`client::receipt` does).
//!
//! A receipt holds rows of the state ([`Table`]), or shows that there are none, with what leads from them to the root
//! that a quorum signed ([`torrens_core::crypto::merkle`], `torrens_replica::heads`):
//!
//! ```json
//! {
//!   "torrens-receipt": 2,
//!   "of": "title",
//!   "subject": "alice.names.example.",
//!   "network": "64 hexadecimal digits",
//!   "height": 84,
//!   "agreed_time": "2026-12-23T16:36:52Z",
//!   "head": "BASE64",
//!   "parts": [
//!     {
//!       "rows": ["BASE64"],
//!       "proof": "BASE64"
//!     }
//!   ]
//! }
//! ```
//!
//! Network, height and time stand there for people: `head` has them too, and they must be the same. Which rows there
//! have to be follows from `of` and `subject`:
//!
//! | `of` | `subject` | parts |
//! |---|---|---|
//! | `operation` | digest of the signed operation | its outcome; the operation itself may stand beside `head`, as `operation` |
//! | `title` | name | the title, its protection and its end, if it has them; no rows if nobody ever held the name |
//! | `history` | name | the same, then each page of its history |
//!
//! If the name is unregistered and its zone was added after the cluster was founded, a last part has the configuration.
//!
//! Once the cluster has replaced its state root key, `head` also has the endorsements that lead from the key in the
//! cluster file to the one that signed.
//!
//! Version 1 has no part for a title's end. Operations, of which it says all, are still told in it.
//!
//! The row of a large title has no records ([`torrens_registry::directory::layout`]). A [`RecordsReceipt`] adds those of
//! selected owner names, with one more proof for each.
//!
//! A file has one form: that of [`Receipt::to_text`]. Any replica makes the same one of the same head, today and after
//! restarts. What it is of must be in the state still: refusals are there for
//! [`OUTCOME_KEPT_MS`](crate::limits::OUTCOME_KEPT_MS) at least, what was accepted is in its title's history for ever.

use serde::{Deserialize, Serialize};

use super::{as_base64, as_text};
use crate::connecting::head::ChainedHead;
use crate::limits::MAX_PROOF;
use torrens_core::codec;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::merkle::{PAGE_ROWS, Proof};
use torrens_core::rows::Table;
use torrens_registry::directory::layout::records_key;
use torrens_registry::directory::state::{history_key, title_key};
use torrens_registry::protocol::head::SignedHead;
use torrens_zone::name::Name;

/// The version of the format.
pub const VERSION: u32 = 2;
/// The format version of a [`RecordsReceipt`].
pub const RECORDS_VERSION: u32 = 3;

/// Unstable: the format version of a [`Receipt`] whose state root is attested. Its parts are those of [`VERSION`].
#[doc(hidden)]
pub const ATTESTED_VERSION: u32 = 4;

/// What a receipt is of.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "of", content = "subject", rename_all = "lowercase")]
pub enum Subject {
    /// What became of the operation with this digest, and its place in the order.
    Operation(#[serde(with = "as_text")] Digest),
    /// A title as it stands, or that nobody holds the name.
    Title(#[serde(with = "as_text")] Name),
    /// The same with everything that was ever done with the title.
    History(#[serde(with = "as_text")] Name),
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Receipt {
    #[serde(rename = "torrens-receipt")]
    pub version: u32,
    #[serde(flatten)]
    pub subject: Subject,
    #[serde(with = "as_text")]
    pub network: Digest,
    pub height: u64,
    pub agreed_time: String,
    /// An encoded [`SignedHead`], followed by the chain of state root keys if the first one has been replaced.
    #[serde(with = "as_base64")]
    pub head: Vec<u8>,
    /// The signed operation, if whoever asked for the receipt had it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub operation: Option<Bytes>,
    pub parts: Vec<Part>,
}

/// A receipt for a title and for its records at some owner names.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct RecordsReceipt {
    #[serde(rename = "torrens-receipt")]
    pub version: u32,
    /// Its subject is [`Subject::Title`].
    pub title: Receipt,
    /// In canonical order, each name once.
    pub names: Vec<NamePart>,
}

/// The row of one owner name, or the proof that there is none.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct NamePart {
    #[serde(with = "as_text")]
    pub name: Name,
    pub part: Part,
}

/// What is under one place of the state.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Part {
    /// Values: none if there is no row, several in a page of a history.
    pub rows: Vec<Bytes>,
    /// A [`Proof`], in its one encoding.
    #[serde(with = "as_base64")]
    pub proof: Vec<u8>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Bytes(#[serde(with = "as_base64")] pub Vec<u8>);

impl Subject {
    /// Under which keys its rows stand, each the first of its part. `last`: the title's sequence number, if somebody
    /// holds it.
    pub fn keys(&self, last: Option<u64>) -> Vec<(Table, Vec<u8>)> {
        self.keys_in(self.version(), last)
    }

    /// The first version that says all of it.
    fn version(&self) -> u32 {
        if matches!(self, Self::Operation(_)) { 1 } else { VERSION }
    }

    /// The same in a receipt of this version.
    pub fn keys_in(&self, version: u32, last: Option<u64>) -> Vec<(Table, Vec<u8>)> {
        let of_title = [Table::Title, Table::Protection, Table::Term];
        let of_title = if version == 1 { &of_title[..2] } else { &of_title };
        match self {
            Self::Operation(digest) => vec![(Table::Outcome, digest.0.to_vec())],
            Self::Title(name) => of_title.iter().map(|table| (*table, title_key(name))).collect(),
            Self::History(name) => {
                let pages = last.map_or(0, |last| last / PAGE_ROWS + 1);
                let page = |page| (Table::History, history_key(name, page * PAGE_ROWS));
                Self::Title(name.clone()).keys_in(version, None).into_iter().chain((0..pages).map(page)).collect()
            }
        }
    }
}

impl Receipt {
    pub fn new(subject: Subject, signed: &SignedHead, parts: Vec<Part>) -> Self {
        Self::with_chain(subject, &ChainedHead::from(*signed), parts)
    }

    #[doc(hidden)]
    pub fn with_chain(subject: Subject, head: &ChainedHead, parts: Vec<Part>) -> Self {
        let signed = &head.signed;
        Self {
            version: subject.version(),
            subject,
            network: signed.head.network,
            height: signed.head.height,
            agreed_time: signed.head.agreed_time.to_string(),
            head: head.to_bytes(),
            operation: None,
            parts,
        }
    }

    /// The file.
    pub fn to_text(&self) -> String {
        serde_json::to_string_pretty(self).expect("receipts always encode") + "\n"
    }
}

impl RecordsReceipt {
    pub fn new(title: Receipt, names: impl IntoIterator<Item = (Name, Part)>) -> Self {
        let names = names.into_iter().map(|(name, part)| NamePart { name, part }).collect();
        Self { version: RECORDS_VERSION, title, names }
    }

    /// Where the row of an owner name is in the state.
    pub fn key(title: &Name, name: &Name) -> (Table, Vec<u8>) {
        (Table::Title, records_key(title, name))
    }

    /// The file.
    pub fn to_text(&self) -> String {
        serde_json::to_string_pretty(self).expect("receipts always encode") + "\n"
    }
}

impl Part {
    pub fn new(rows: Vec<Vec<u8>>, proof: &Proof) -> Self {
        Self { rows: rows.into_iter().map(Bytes).collect(), proof: codec::encode(proof) }
    }

    /// Whether these rows, and no others, are under `root` at this place.
    pub fn is_under(&self, root: &Digest, (table, key): &(Table, Vec<u8>)) -> bool {
        let Ok(proof) = codec::decode::<Proof>(&self.proof, MAX_PROOF) else { return false };
        let values = self.rows.iter().map(|Bytes(value)| value.as_slice());
        if *table == Table::History {
            let key = |last: u8| [&key[..key.len() - 1], &[last]].concat();
            let rows = (0..=u8::MAX).map(key).zip(values);
            return self.rows.len() <= PAGE_ROWS as usize && proof.shows_page(root, rows);
        }
        self.rows.len() <= 1 && proof.shows(root, *table, key, values.into_iter().next())
    }
}
