//! Offline verification of receipts. [`crate::report::receipt`] defines the file format.
//!
//! The cluster file is the only trusted input. The verifier recomputes the state root from the receipt's rows and
//! Merkle proofs, and compares it with the signed state root ([`Head`]). That root must carry a valid signature from
//! the cluster's threshold key, which requires shares from a quorum of replicas. If that key has been replaced, the
//! receipt carries each new key with its predecessor's endorsement.
//!
//! # Histories
//!
//! A title stores the digest and sequence number of its last operation. The state has one history entry per operation,
//! and the entries of each page form a hash chain. Sequence numbers reveal a history with missing entries at its start,
//! middle or end, and the hash chain reveals one that was renumbered. Expiry events ([`torrens_registry::directory::expiry`]) also
//! have entries. They carry no owner signature, because every correct replica derives them from the consensus time.
//!
//! # Added and removed zones
//!
//! Verification does not depend on which zones the cluster has now. A title's row shows that its name is a title. A
//! receipt for a name without a row needs its zone to be known, so in a zone that is not in the cluster file it also
//! proves the configuration, which lists the zones.
//!
//! # What is not proven
//!
//! A receipt describes the state at one height and says nothing about later changes. An old receipt remains valid, so
//! callers that need current information must check its consensus time.
//!
//! These functions accept every key that the cluster has had, and former members may hold a replaced one. Prefer
//! [`Client::verify_receipt`](crate::Client::verify_receipt), which also uses the replacements that the client has seen.

mod fetch;
pub mod records;

use crate::Cluster;
use crate::connecting::head::chain::roster_proof;
use crate::limits;
use crate::report::proposals::ConfigurationProof;
use crate::report::receipt::{ATTESTED_VERSION, Bytes, Receipt, Subject, VERSION};
use torrens_core::codec;
use torrens_core::crypto::digest::Digest;
use torrens_core::text::{layout, normalize, without_whitespace};
use torrens_core::time::Timestamp;
use torrens_registry::directory::layout::read_title;
use torrens_registry::directory::operation::SignedOperation;
use torrens_registry::directory::title::{Event, HistoryEntry, Title};
use torrens_registry::governance::Configuration;
use torrens_registry::protocol::head::Head;
use torrens_registry::protocol::outcome::Outcome;
use torrens_zone::name::Name;

/// What a receipt proves.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Proven {
    /// When it was so.
    pub head: Head,
    /// Whether a title's end would be told: receipts of earlier releases say nothing of it, and anybody can make one.
    pub tells_end: bool,
    pub fact: Fact,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Fact {
    /// What became of an operation.
    Operation {
        digest: Digest,
        /// What was asked for, if the receipt has it. What was refused may bear a false signature.
        operation: Option<Box<SignedOperation>>,
        outcome: Box<Outcome>,
    },
    /// The records of a large title are counted, but only those at names that the receipt proves are present.
    Title(Box<Title>),
    /// Nobody held it.
    Free(Name),
    /// All that was done with a title, from its registration on.
    History(Box<Title>, Vec<HistoryEntry>),
}

/// Why a file proves nothing.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Unproven {
    #[error("not a valid receipt ({0})")]
    Unreadable(String),
    #[error("cannot read a receipt of format version {0}: upgrade torrens")]
    Version(u32),
    #[error("the receipt is not in canonical form: it was modified after it was issued")]
    Rewritten,
    #[error("the receipt is from cluster {found}, but the trusted cluster is {expected}")]
    OtherNetwork { found: Digest, expected: Digest },
    #[error("the receipt's state root is not signed by this cluster")]
    NotSigned,
    #[error("the receipt states {what} {said}, but the signed state root has {signed}")]
    Says { what: &'static str, said: String, signed: String },
    #[error("{0} does not match the signed state root")]
    NotUnderRoot(&'static str),
    #[error("the receipt's operation does not match its outcome")]
    OtherOperation,
    #[error("this release cannot decode {0}: upgrade torrens")]
    LaterRelease(&'static str),
    #[error("operation {0} is missing from the title's history")]
    Missing(u64),
    #[error("the history contains {found} of {expected} operations")]
    CutShort { found: u64, expected: u64 },
    #[error("the history does not end with the title's last operation")]
    OtherEnd,
    #[error("the receipt contains unexpected extra data")]
    TooMuch,
    #[error("{0} cannot be registered: a title must be exactly one label below a zone of the cluster")]
    NoTitle(Name),
}

/// Why a receipt does not show that a title was not transferred within a time.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotShown {
    #[error("{from} is after {to}: specify the earlier time first")]
    Backwards { from: Timestamp, to: Timestamp },
    #[error("the receipt has no history: create one with `torrens title prove NAME --history`")]
    NoHistory,
    #[error("the receipt only covers the time up to {0}")]
    EndsBefore(Timestamp),
    #[error("the name was not registered before {0}")]
    BeginsLater(Timestamp),
    #[error("the name was transferred or re-registered at {0}")]
    Transferred(Timestamp),
    #[error("the owner keys were changed at {0}")]
    OtherKeys(Timestamp),
    #[error("the keys or protection changed at {0}; the protocol version active then did not record which")]
    KeysOrProtection(Timestamp),
    #[error("the name was released or expired at {0} and had no owner")]
    GivenBack(Timestamp),
}

impl Unproven {
    /// Whether no correct replica gives such a receipt to somebody who asks for it.
    pub fn is_lie(&self) -> bool {
        !matches!(self, Self::Version(_) | Self::LaterRelease(_) | Self::NoTitle(_))
    }
}

impl Proven {
    /// Whether this shows that the title had one owner from `from` to `to`, the seconds of both included: nobody is
    /// told of less.
    pub fn not_transferred(&self, from: Timestamp, to: Timestamp) -> Result<(), NotShown> {
        if from > to {
            return Err(NotShown::Backwards { from, to });
        }
        let Fact::History(_, entries) = &self.fact else { return Err(NotShown::NoHistory) };
        if to.seconds() > self.head.agreed_time.seconds() {
            return Err(NotShown::EndsBefore(self.head.agreed_time));
        }
        // If consensus time was set back, an entry can have a later date than its successor. It then happened at some
        // unknown time before that.
        let (mut owners, mut latest) = (Vec::new(), self.head.agreed_time);
        for entry in entries.iter().rev() {
            latest = latest.min(entry.time);
            if entry.event.changes_owner() {
                if entry.time > latest && from.seconds() <= latest.seconds() {
                    return Err(NotShown::Transferred(entry.time));
                }
                owners.push((latest, entry));
            }
        }
        let mut owners = owners.into_iter().rev();
        let mut last = match owners.next() {
            Some((time, first)) if time.seconds() <= from.seconds() => first,
            first => return Err(NotShown::BeginsLater(first.map_or_else(Timestamp::default, |(time, _)| time))),
        };
        for (time, entry) in owners.take_while(|(time, _)| time.seconds() <= to.seconds()) {
            if time.seconds() >= from.seconds() {
                return Err(match entry.event {
                    Event::Protected { .. } => NotShown::KeysOrProtection(entry.time),
                    Event::ProtectionSet { .. } => NotShown::OtherKeys(entry.time),
                    _ => NotShown::Transferred(entry.time),
                });
            }
            last = entry;
        }
        match last.event {
            Event::Released | Event::Expired => Err(NotShown::GivenBack(last.time)),
            _ => Ok(()),
        }
    }
}

/// Like [`verify`], for a copy whose byte order mark, line endings, indentation or wrapping may have changed in transit.
pub fn verify_copy(text: &str, cluster: &Cluster) -> Result<Proven, Unproven> {
    let text = normalize(text);
    // No value in a receipt contains whitespace.
    let compact = without_whitespace(&layout::trim_document(&text));
    match serde_json::from_str::<Receipt>(&compact).map(|receipt| receipt.to_text()) {
        Ok(original) if without_whitespace(&original) == compact => verify(&original, cluster),
        _ => verify(&text, cluster),
    }
}

/// What this file proves to a verifier who trusts `cluster`. For a receipt with selected records, use [`records::verify`].
pub fn verify(text: &str, cluster: &Cluster) -> Result<Proven, Unproven> {
    match format_version(text)? {
        1..=VERSION | ATTESTED_VERSION => {}
        other => return Err(Unproven::Version(other)),
    }
    let mut receipt: Receipt = serde_json::from_str(text).map_err(unreadable)?;
    if receipt.to_text() != text || roster_proof(&receipt.head).is_some() != (receipt.version == ATTESTED_VERSION) {
        return Err(Unproven::Rewritten);
    }
    let head = check_head(&receipt, cluster)?;
    let configuration = take_configuration(&mut receipt, &head);
    let fact = match &receipt.subject {
        Subject::Operation(digest) => operation(&receipt, &head, *digest)?,
        Subject::Title(name) | Subject::History(name) => {
            let check_name = || match &configuration {
                Some(Configuration { zones, .. }) => check_title(name, zones.keys()),
                None => check_name(name, cluster),
            };
            match title(&receipt, &head, name).map_err(|error| check_name().err().unwrap_or(error))? {
                None => {
                    // Any row for the name shows that it is a title. Its absence means something only in a known zone.
                    if receipt.parts.first().is_none_or(|part| part.rows.is_empty()) {
                        check_name()?;
                    }
                    Fact::Free(name.clone())
                }
                Some(title) if receipt.subject == Subject::Title(name.clone()) => Fact::Title(title.into()),
                Some(title) => {
                    let entries = history(&receipt, &head, &title)?;
                    Fact::History(title.into(), entries)
                }
            }
        }
    };
    let is_of_operation = matches!(fact, Fact::Operation { .. });
    let last = if let Fact::History(title, _) = &fact { Some(title.sequence) } else { None };
    if receipt.parts.len() != receipt.subject.keys_in(receipt.version, last).len()
        || receipt.operation.is_some() && !is_of_operation
    {
        return Err(Unproven::TooMuch);
    }
    Ok(Proven { head, tells_end: receipt.version > 1, fact })
}

fn format_version(text: &str) -> Result<u32, Unproven> {
    let version = serde_json::from_str::<serde_json::Value>(text).map_err(unreadable)?["torrens-receipt"].as_u64();
    let version = version.and_then(|version| u32::try_from(version).ok());
    version.ok_or_else(|| Unproven::Unreadable("missing or invalid `torrens-receipt` field".into()))
}

fn unreadable(error: impl std::fmt::Display) -> Unproven {
    Unproven::Unreadable(error.to_string())
}

/// Whether anybody can hold this name: of one beneath another nothing is proven by its absence.
pub fn check_name(name: &Name, cluster: &Cluster) -> Result<(), Unproven> {
    check_title(name, cluster.zones.iter().map(|zone| &zone.name))
}

fn check_title<'z>(name: &Name, zones: impl Iterator<Item = &'z Name>) -> Result<(), Unproven> {
    match zones.filter(|zone| name.is_within(zone)).map(Name::label_count).max() {
        Some(labels) if name.label_count() == labels + 1 => Ok(()),
        _ => Err(Unproven::NoTitle(name.clone())),
    }
}

/// Removes the last part of a title's receipt and returns its content, if it proves the configuration.
fn take_configuration(receipt: &mut Receipt, head: &Head) -> Option<Configuration> {
    let part = receipt.parts.last().filter(|_| !matches!(receipt.subject, Subject::Operation(_)))?;
    let Bytes(row) = part.rows.first().filter(|_| part.is_under(&head.root, &ConfigurationProof::key()))?;
    let configuration = Configuration::from_row(row)?;
    receipt.parts.pop();
    Some(configuration)
}

/// The head, if the network signed it and the receipt says the same.
fn check_head(receipt: &Receipt, cluster: &Cluster) -> Result<Head, Unproven> {
    let (found, expected) = (receipt.network, cluster.network);
    if found != expected {
        return Err(Unproven::OtherNetwork { found, expected });
    }
    let head = cluster.verify_root(&receipt.head).ok_or(Unproven::NotSigned)?.signed.head;
    let says = [
        ("height", receipt.height.to_string(), head.height.to_string()),
        ("consensus time", receipt.agreed_time.clone(), head.agreed_time.to_string()),
    ];
    match says.into_iter().find(|(_, said, signed)| said != signed) {
        Some((what, said, signed)) => Err(Unproven::Says { what, said, signed }),
        None => Ok(head),
    }
}

/// The rows of the part at `index`, if they are under the head's root where they have to be.
fn rows<'r>(
    receipt: &'r Receipt,
    head: &Head,
    index: usize,
    last: Option<u64>,
    what: &'static str,
) -> Result<&'r [Bytes], Unproven> {
    let keys = receipt.subject.keys_in(receipt.version, last);
    let found = receipt.parts.get(index).zip(keys.get(index));
    let sound = found.filter(|(part, key)| part.is_under(&head.root, key));
    sound.map(|(part, _)| part.rows.as_slice()).ok_or(Unproven::NotUnderRoot(what))
}

fn operation(receipt: &Receipt, head: &Head, digest: Digest) -> Result<Fact, Unproven> {
    const WHAT: &str = "the outcome of the operation";
    let [Bytes(row)] = rows(receipt, head, 0, None, WHAT)? else { return Err(Unproven::NotUnderRoot(WHAT)) };
    let (_, outcome) = codec::decode::<(Timestamp, Option<Outcome>)>(row, limits::MAX_OPERATION)
        .map_err(|_| Unproven::LaterRelease(WHAT))?;
    let outcome = outcome.ok_or(Unproven::NotUnderRoot(WHAT))?.into();
    let operation = match &receipt.operation {
        Some(Bytes(bytes)) if SignedOperation::digest_of_bytes(bytes) == digest => {
            let signed = SignedOperation::from_bytes(bytes);
            Some(Box::new(signed.map_err(|_| Unproven::LaterRelease("the operation"))?))
        }
        Some(_) => return Err(Unproven::OtherOperation),
        None => None,
    };
    Ok(Fact::Operation { digest, operation, outcome })
}

/// The title with its protection and its end, if somebody holds it.
fn title(receipt: &Receipt, head: &Head, name: &Name) -> Result<Option<Title>, Unproven> {
    const WHAT: &str = "the title";
    const PROTECTION: &str = "the title's protection";
    const END: &str = "the title's expiry";
    let row = rows(receipt, head, 0, None, WHAT)?.first();
    let protection = rows(receipt, head, 1, None, PROTECTION)?.first();
    let end = if receipt.version == 1 { None } else { rows(receipt, head, 2, None, END)?.first() };
    let Some(Bytes(row)) = row else { return Ok(None) };
    let mut title = read_title(row).map_err(|_| Unproven::LaterRelease(WHAT))?;
    if title.name != *name {
        return Err(Unproven::NotUnderRoot(WHAT));
    }
    if let Some(Bytes(row)) = protection {
        title.load_protection(row).map_err(|_| Unproven::LaterRelease(PROTECTION))?;
    }
    if let Some(Bytes(row)) = end {
        title.load_expiry(row).map_err(|_| Unproven::LaterRelease(END))?;
    }
    // What was given back is still there, and nobody's.
    Ok(Some(title).filter(Title::is_held))
}

/// Every operation on the title, the first one first.
fn history(receipt: &Receipt, head: &Head, title: &Title) -> Result<Vec<HistoryEntry>, Unproven> {
    const WHAT: &str = "the history";
    // The first part that is one, after the title and what is beside it.
    let first = receipt.subject.keys_in(receipt.version, None).len();
    let mut entries: Vec<HistoryEntry> = Vec::new();
    for Bytes(row) in receipt.parts.iter().skip(first).flat_map(|part| &part.rows) {
        let entry: HistoryEntry =
            codec::decode(row, limits::MAX_OPERATION).map_err(|_| Unproven::LaterRelease(WHAT))?;
        let expected = entries.len() as u64;
        if entry.sequence != expected {
            return Err(Unproven::Missing(expected));
        }
        entries.push(entry);
    }
    let (found, expected) = (entries.len() as u64, title.sequence.saturating_add(1));
    if found != expected {
        return Err(Unproven::CutShort { found, expected });
    }
    for page in first..receipt.parts.len() {
        rows(receipt, head, page, Some(title.sequence), WHAT)?;
    }
    if entries.last().is_none_or(|last| last.digest != title.head) {
        return Err(Unproven::OtherEnd);
    }
    Ok(entries)
}
