//! What a replica's HTTP API says, as values that both sides share: JSON on the wire.
//!
//! No answer is trusted singly: a client compares what the replicas say and believes what f + 1 of them say
//! alike. So everything that correct replicas must agree on stands apart from what each says of itself: an [`Answer`]
//! is compared by its `body`, never by height or time; an [`OutcomeReport`] without `visible`; a [`StatusReport`] by
//! its `cluster`. Digests are hexadecimal, names and keys in the forms that people use.

pub(crate) mod events;
pub mod expiry;
#[doc(hidden)]
pub mod health;
pub mod jobs;
#[doc(hidden)]
pub mod pages;
#[doc(hidden)]
pub mod proposals;
pub mod protection;
#[doc(hidden)]
pub mod quota;
pub mod receipt;
mod status;
pub mod terms;

use std::ops::Range;

use data_encoding::BASE64;
use serde::{Deserialize, Serialize};

use self::expiry::ExpiryReport;
use self::protection::ProtectionReport;
pub use self::status::{BeaconReport, ClusterStatus, Misbehaviour, ReplicaStatus, StatusReport, ZoneStatus};
use self::terms::TermsReport;
use crate::limits;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::crypto::p256::Point;
use torrens_core::time::Timestamp;
use torrens_registry::ca::crl::serial_text;
use torrens_registry::directory::changed_rrsets::ChangedRrsets;
use torrens_registry::directory::operation::{Action, RecordChange};
use torrens_registry::directory::title::{Event, HistoryEntry, NOBODY, Title};
use torrens_registry::internal::access::AccessRequest;
use torrens_registry::internal::signed::{Endorsement, Naming, unmarked};
pub use torrens_state::vote::Answer;
use torrens_zone::name::Name;
use torrens_zone::rdata::rdata_to_text;
use torrens_zone::rrset::{Rrset, Rtype};

/// What became of an operation.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct OutcomeReport {
    #[serde(with = "as_text")]
    pub digest: Digest,
    /// Ordinal among executed operations, from 1.
    pub position: u64,
    /// The commit that it was executed in.
    pub height: u64,
    pub agreed_time: Timestamp,
    #[serde(flatten)]
    pub result: OperationResult,
    /// Whether this replica answers questions with what follows from it, and the certificate, if there is one, is
    /// signed. The zone is published under its serial, to secondaries, moments later. True if it was refused, since
    /// nothing follows. Not part of the outcome: replicas get there one after the other.
    pub visible: bool,
}

impl OutcomeReport {
    /// The part that correct replicas agree on.
    pub fn agreed(&self) -> Self {
        Self { visible: true, ..self.clone() }
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "result", rename_all = "lowercase")]
pub enum OperationResult {
    Accepted {
        #[serde(with = "as_text")]
        zone: Name,
        /// Serial of the first zone version that may show the change: under load a later one does.
        serial: u32,
        /// The position under which the certificate asked for can be fetched.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        certificate: Option<u64>,
    },
    Refused {
        /// Stable, for programs: `name-taken`.
        code: String,
        /// For the owner: what is wrong and what to do.
        message: String,
    },
}

/// A replica has taken an operation in.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Received {
    #[serde(with = "as_text")]
    pub digest: Digest,
}

/// An operation that a replica took in, and that is not ordered yet.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct WaitingReport {
    #[serde(with = "as_text")]
    pub digest: Digest,
    /// By the replica's clock.
    pub since: Timestamp,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TitleReport {
    #[serde(with = "as_text")]
    pub name: Name,
    #[serde(with = "as_text")]
    pub zone: Name,
    #[serde(with = "as_text")]
    pub owner: PublicKey,
    pub sequence: u64,
    #[serde(with = "as_text")]
    pub head: Digest,
    pub since: Timestamp,
    #[serde(with = "as_optional_text", default)]
    pub offered_to: Option<PublicKey>,
    /// The owner's records in presentation form, one to a line, in canonical order.
    pub records: Vec<String>,
    /// The number of RRsets that did not fit in the reply.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub omitted: u64,
    /// Who decides over it, if that is not its owner alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protection: Option<Box<ProtectionReport>>,
    /// Owners' keys that live in hardware: x and y of each, in base64.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hardware: Vec<String>,
    /// When it ends, if it ever does.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expiry: Option<ExpiryReport>,
    /// On what terms names of its zone are registered, if operators ever said.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub terms: Option<Box<TermsReport>>,
}

fn is_zero(omitted: &u64) -> bool {
    *omitted == 0
}

impl From<&Title> for TitleReport {
    /// With the title's first records, as many as the lowest quota allows.
    fn from(title: &Title) -> Self {
        let shown = title.first_records();
        let records = shown.iter().flat_map(|((name, _), rrset)| lines(name, rrset)).collect();
        Self { records, omitted: (title.records.len() - shown.len()) as u64, ..Self::header(title) }
    }
}

impl TitleReport {
    /// Everything but the records.
    pub(crate) fn header(title: &Title) -> Self {
        Self {
            name: title.name.clone(),
            zone: title.zone.clone(),
            owner: title.owner,
            sequence: title.sequence,
            head: title.head,
            since: title.since,
            offered_to: title.offered_to,
            records: Vec::new(),
            omitted: 0,
            protection: title.protected.as_deref().map(|protected| Box::new(protected.into())),
            hardware: title
                .hardware
                .iter()
                .flat_map(|known| known.iter())
                .map(|(_, key)| BASE64.encode(&key.0))
                .collect(),
            expiry: title.expiry.as_deref().map(ExpiryReport::from),
            terms: None,
        }
    }

    /// Whether it is not in its redemption period, in which nothing of it is published.
    pub fn is_published(&self) -> bool {
        self.expiry.as_ref().is_none_or(|expiry| expiry.published_until.is_some())
    }

    /// Owners' keys that live in hardware, each with what it is known by.
    pub fn hardware(&self) -> Vec<(PublicKey, Point)> {
        let read = |text: &String| BASE64.decode(text.as_bytes()).ok()?.try_into().ok().map(Point);
        self.hardware.iter().filter_map(read).map(|key| (key.identity(), key)).collect()
    }
}

/// An RRset in presentation form.
pub fn lines(name: &Name, rrset: &Rrset) -> impl Iterator<Item = String> {
    let Rrset { rtype, ttl, .. } = rrset;
    rrset.rdatas().iter().map(move |rdata| format!("{name} {ttl} IN {rtype} {}", rdata_to_text(*rtype, rdata)))
}

/// Some operations on a title, oldest first: a page of its history.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HistoryReport {
    #[serde(with = "as_text")]
    pub name: Name,
    /// Accepted operations before the first one listed.
    pub omitted: u64,
    pub entries: Vec<HistoryLine>,
    /// The last changes of the terms of the title's zone, oldest first, beside the newest page. They have numbers of
    /// their own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub zone: Vec<HistoryLine>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HistoryLine {
    pub sequence: u64,
    /// 0 for the genesis.
    pub position: u64,
    pub time: Timestamp,
    #[serde(with = "as_text")]
    pub digest: Digest,
    #[serde(with = "as_text")]
    pub signer: PublicKey,
    /// What was done, for people.
    pub event: String,
}

impl HistoryReport {
    /// `entries` come oldest first, after `omitted` others.
    pub fn new(name: Name, omitted: u64, entries: &[HistoryEntry]) -> Self {
        Self { name, omitted, entries: entries.iter().map(HistoryLine::from).collect(), zone: Vec::new() }
    }

    /// Sequence numbers of the newest page of a title's history below `before`; `last` is the title's.
    pub fn page(last: u64, before: Option<u64>) -> Range<u64> {
        let end = last.saturating_add(1).min(before.unwrap_or(u64::MAX));
        end.saturating_sub(limits::MAX_HISTORY_ENTRIES)..end
    }
}

impl From<&HistoryEntry> for HistoryLine {
    fn from(entry: &HistoryEntry) -> Self {
        Self {
            sequence: entry.sequence,
            position: entry.position,
            time: entry.time,
            digest: entry.digest,
            signer: entry.signer,
            event: describe(&entry.event),
        }
    }
}

impl HistoryLine {
    /// Whether anybody asked for it: otherwise it followed from the title's term.
    pub fn is_signed(&self) -> bool {
        self.signer != PublicKey([0; 32])
    }
}

/// Lists the RRsets that are set and those that are deleted, each after its heading.
fn describe_changes(changes: ChangedRrsets<'_>, [setting, deleting]: [&str; 2]) -> String {
    let list = |heading: &str, keys: &[(Name, Rtype)], unlisted: usize| {
        let shown = keys.iter().take(limits::MAX_EVENT_ITEMS).map(|(name, rtype)| format!("{name} {rtype}"));
        format!("{heading}: {}", some_of(&shown.collect::<Vec<_>>(), keys.len() + unlisted))
    };
    match changes {
        ChangedRrsets { set, deleted: [], unlisted } => list(setting, set, unlisted),
        ChangedRrsets { set: [], deleted, unlisted } => list(deleting, deleted, unlisted),
        ChangedRrsets { set, deleted, unlisted } => {
            let more = if unlisted == 0 { String::new() } else { format!("; {unlisted} more set or deleted") };
            format!("{}; {}{more}", list(setting, set, 0), list(deleting, deleted, 0))
        }
    }
}

/// Released clients parse this text, so its wording is frozen.
pub(crate) fn describe(event: &Event) -> String {
    const HEADINGS: [&str; 2] = ["records set", "records deleted"];
    match event {
        Event::Genesis { owner } => format!("from the zone's file, owner {owner}"),
        Event::Registered { owner } => format!("registered by {owner}"),
        Event::RecordsSet { changed } => {
            describe_changes(ChangedRrsets { set: changed, deleted: &[], unlisted: 0 }, HEADINGS)
        }
        Event::RecordsChanged { count: 0, .. } => "records set, unchanged".into(),
        Event::RecordsChanged { first, count } => describe_changes(ChangedRrsets::read(first, *count), HEADINGS),
        Event::Offered { to } => format!("offered to {to}"),
        Event::Accepted { from, to } => format!("transferred from {from} to {to}"),
        Event::AcceptedWithCertificates { from, to } => {
            format!("transferred from {from} to {to}, with its certificates")
        }
        Event::CertificateRevoked { serial } => format!("certificate {} revoked", serial_text(serial)),
        Event::Protected { owner } => format!("keys and protection set, owner {owner}"),
        Event::ProtectionSet { owner, has_other_owners: true } => format!("owner keys changed, owner {owner}"),
        Event::ProtectionSet { owner, .. } => format!("protection set, owner {owner} unchanged"),
        Event::AskedToProtect { owner: NOBODY, from } => format!("release requested, possible from {from}"),
        Event::AskedToProtect { owner, from } => {
            format!("key or protection change requested, owner {owner}, possible from {from}")
        }
        Event::OfferedFrom { to, from } => format!("offered to {to}, from {from}"),
        Event::Cancelled => "pending change cancelled".into(),
        Event::Released => "released".into(),
        Event::Notarised { digest } => {
            format!("witnessed the SHA-256 digest {}", data_encoding::HEXLOWER.encode(digest))
        }
        Event::Renewed { ends: Some(ends) } => format!("renewed until {ends}"),
        Event::Renewed { ends: None } => "renewed with no expiry".into(),
        Event::TermEnded { until } => {
            format!("expired: its records are no longer published, and it can be renewed until {until}")
        }
        Event::Expired => "not renewed, now available for registration".into(),
        Event::TermsChanged { from, terms } => format!("registration policy changes at {from}: {terms}"),
        Event::PolicyChanged { from, terms, policy } => format!("zone policy changes at {from}: {terms}; {policy}"),
        Event::DelaysChanged { from, terms, policy, delays } => {
            let policy = policy.as_ref().map_or_else(String::new, |policy| format!("; {policy}"));
            format!("delays for title changes are updated at {from}: {delays}; {terms}{policy}")
        }
        Event::CertificateRequested { names } => {
            let names: Vec<String> = names.iter().map(Name::to_string).collect();
            format!("certificate for {}", some_of(&names, names.len()))
        }
    }
}

/// What an operation asks for, for people.
pub fn asked_for(action: &Action) -> String {
    if let Some(Endorsement { owner, .. }) = Endorsement::from_action(action) {
        return format!("to publish and vouch for keys at {owner}");
    }
    if let Some(Naming::Declaration { .. }) = Naming::from_action(action) {
        return "to declare its keys".into();
    }
    let action = &*unmarked(action);
    if let Some(request) = AccessRequest::from_action(action) {
        return access_asked_for(&request);
    }
    match action {
        Action::Register | Action::RegisterWith { .. } => "to register it".into(),
        Action::Set { changes } => {
            let [set, deleted] = [false, true].map(|deletes| {
                let of_kind = changes.iter().filter(|change| matches!(change, RecordChange::Delete { .. }) == deletes);
                of_kind.map(RecordChange::place).collect::<Vec<_>>()
            });
            let changes = ChangedRrsets { set: &set, deleted: &deleted, unlisted: 0 };
            describe_changes(changes, ["to set records", "to delete records"])
        }
        Action::Transfer { to } => format!("to offer it to {to}"),
        Action::Accept => "to accept its transfer".into(),
        Action::AcceptWithCertificates => "to accept its transfer with its certificates".into(),
        Action::IssueCertificate { names, .. }
        | Action::IssueCertificateFor { names, .. }
        | Action::IssueOneSidedCertificate { names, .. } => {
            let names: Vec<String> = names.iter().map(Name::to_string).collect();
            format!("a certificate for {}", some_of(&names, names.len()))
        }
        Action::RevokeCertificate { serial, .. } => format!("to revoke certificate {}", serial_text(serial)),
        Action::Protect { protection } => format!("to set its protection to {}", protection::in_words(protection)),
        Action::ProtectWithCertificates { protection } => {
            format!("to set its protection to {}, and to keep its certificates", protection::in_words(protection))
        }
        Action::Cancel => "to cancel the pending change".into(),
        Action::CancelOf { party } => format!("to cancel the change requested by {}", protection::of_party(*party)),
        Action::Complete => "to apply the pending change".into(),
        Action::CompleteWithCertificates => "to apply the pending change, and to keep its certificates".into(),
        Action::Release => "to release it".into(),
        Action::Renew => "to renew it for one term".into(),
        Action::Notarise { digest } => {
            format!("to timestamp the SHA-256 digest {}", data_encoding::HEXLOWER.encode(digest))
        }
    }
}

fn access_asked_for(request: &AccessRequest) -> String {
    match request {
        AccessRequest::Remove(removal) => {
            let keys = removal.delegates.iter().map(|key| format!("the delegated key {key}"));
            let records = removal.records.iter().map(|record| format!("a record of {} {}", record.name, record.rtype));
            let cleared = removal.cleared.iter().map(|(name, rtype, _)| format!("records of {name} {rtype}"));
            let certificates = removal.certificates.iter().map(|serial| format!("certificate {}", serial_text(serial)));
            let accounts = removal.accounts.iter().map(|account| format!("account {}", account.escape_default()));
            let items: Vec<String> = keys.chain(accounts).chain(records).chain(cleared).chain(certificates).collect();
            let added = if removal.added.is_empty() { "" } else { ", and to add records" };
            format!("to remove {}{added}", some_of(&items, items.len()))
        }
        AccessRequest::VoidDrafts => "to void its drafts".into(),
        AccessRequest::UnblockKeys(keys) => {
            let keys: Vec<String> = keys.iter().map(ToString::to_string).collect();
            format!("to unblock the TLS keys {}", some_of(&keys, keys.len()))
        }
        AccessRequest::Stolen { protection, kept } => {
            let protection = protection::in_words(protection);
            format!("to set its protection to {protection}, and to keep only {} of its grants", kept.len())
        }
    }
}

/// Lists the first few of `count` items, so that a history entry stays short.
pub(crate) fn some_of(items: &[String], count: usize) -> String {
    let shown = &items[..items.len().min(limits::MAX_EVENT_ITEMS)];
    let more = count.saturating_sub(shown.len());
    let more = if more == 0 { String::new() } else { format!(" and {more} more") };
    format!("{}{more}", shown.join(", "))
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CertificateReport {
    /// The signed certificate: base64 of its DER.
    #[serde(with = "as_base64", rename = "der_base64")]
    pub der: Vec<u8>,
}

/// One of a title's certificates.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CertificateLine {
    /// Of the operation that asked for it.
    pub position: u64,
    pub expires: Timestamp,
    /// Whether it is signed.
    pub issued: bool,
    /// Thumbprint of the ACME account that ordered it, if its title's owner did not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub account: Option<String>,
    /// In hexadecimal digits.
    #[serde(default)]
    pub serial: String,
    /// When it was revoked, if it was.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub revoked: Option<Timestamp>,
}

impl CertificateLine {
    /// Unstable: the account's thumbprint alone. Replicas append a note once the account has lost control of the
    /// certificate, as after a rekey.
    #[doc(hidden)]
    pub fn thumbprint(&self) -> Option<&str> {
        self.account.as_deref()?.split(' ').next()
    }
}

/// The newest signed head that a replica has. Nobody need believe the replica: the cluster's key signed it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HeadReport {
    /// As [`SignedHead::from_bytes`](torrens_registry::protocol::head::SignedHead::from_bytes) reads it.
    #[serde(with = "as_base64", rename = "head_base64")]
    pub head: Vec<u8>,
}

/// A signed block that proves misbehaviour, as it was sent.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Proof {
    #[serde(with = "as_base64", rename = "block_base64")]
    pub block: Vec<u8>,
}

/// Values that have a text form which parses back.
pub trait TextForm: Sized + std::fmt::Display {
    fn parse_text(text: &str) -> Option<Self>;
}

impl TextForm for Digest {
    fn parse_text(text: &str) -> Option<Self> {
        Self::parse(text)
    }
}

impl TextForm for PublicKey {
    /// Any 32 bytes: a key under which nothing verifies can still stand in a history.
    fn parse_text(text: &str) -> Option<Self> {
        let base64 = text.strip_prefix("ed25519:")?;
        Some(Self(data_encoding::BASE64.decode(base64.as_bytes()).ok()?.try_into().ok()?))
    }
}

impl TextForm for Name {
    fn parse_text(text: &str) -> Option<Self> {
        Self::parse(text, None).ok()
    }
}

#[doc(hidden)]
pub mod as_text {
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    use super::TextForm;

    pub fn serialize<T: TextForm, S: Serializer>(value: &T, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(value)
    }

    pub fn deserialize<'de, T: TextForm, D: Deserializer<'de>>(deserializer: D) -> Result<T, D::Error> {
        let text = String::deserialize(deserializer)?;
        T::parse_text(&text).ok_or_else(|| D::Error::custom("invalid text form for this value"))
    }
}

pub(crate) mod as_optional_text {
    use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

    use super::TextForm;

    pub fn serialize<T: TextForm, S: Serializer>(value: &Option<T>, serializer: S) -> Result<S::Ok, S::Error> {
        value.as_ref().map(T::to_string).serialize(serializer)
    }

    pub fn deserialize<'de, T: TextForm, D: Deserializer<'de>>(deserializer: D) -> Result<Option<T>, D::Error> {
        let Some(text) = Option::<String>::deserialize(deserializer)? else { return Ok(None) };
        T::parse_text(&text).map(Some).ok_or_else(|| D::Error::custom("invalid text form for this value"))
    }
}

mod as_base64 {
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&data_encoding::BASE64.encode(bytes))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
        let text = String::deserialize(deserializer)?;
        data_encoding::BASE64.decode(text.as_bytes()).map_err(D::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use torrens_core::crypto::digest::hash;
    use torrens_core::crypto::ed25519::SecretKey;

    #[test]
    fn an_outcome_on_the_wire() {
        let outcome = OutcomeReport {
            digest: Digest([0xab; 32]),
            position: 17,
            height: 40,
            agreed_time: Timestamp(1_795_000_000_000),
            result: OperationResult::Accepted {
                zone: Name::parse("names.example.", None).unwrap(),
                serial: 2026112103,
                certificate: None,
            },
            visible: true,
        };
        let json = serde_json::to_string(&outcome).unwrap();
        let digest = "ab".repeat(32);
        assert_eq!(
            json,
            format!(
                r#"{{"digest":"{digest}","position":17,"height":40,"agreed_time":1795000000000,"result":"accepted","zone":"names.example.","serial":2026112103,"visible":true}}"#
            )
        );
        assert_eq!(serde_json::from_str::<OutcomeReport>(&json).unwrap(), outcome);
    }

    #[test]
    fn a_refusal_on_the_wire() {
        let json = format!(
            r#"{{"digest":"{}","position":1,"height":2,"agreed_time":3,"result":"refused","code":"name-taken","message":"taken","visible":true}}"#,
            "00".repeat(32)
        );
        let outcome: OutcomeReport = serde_json::from_str(&json).unwrap();
        let refused = OperationResult::Refused { code: "name-taken".into(), message: "taken".into() };
        assert_eq!(outcome.result, refused);
    }

    #[test]
    fn a_title_parses_back() {
        let key = SecretKey::from_seed(&[1; 32]).public();
        let title = TitleReport {
            name: Name::parse("alice.names.example.", None).unwrap(),
            zone: Name::parse("names.example.", None).unwrap(),
            owner: key,
            sequence: 3,
            head: hash("test", &[]),
            since: Timestamp(5),
            offered_to: Some(key),
            records: vec!["alice.names.example. 300 IN A 192.0.2.1".into()],
            omitted: 0,
            protection: None,
            hardware: Vec::new(),
            expiry: None,
            terms: None,
        };
        let json = serde_json::to_string(&Answer { height: 1, agreed_time: Timestamp(2), body: Some(&title) }).unwrap();
        let answer: Answer<Option<TitleReport>> = serde_json::from_str(&json).unwrap();
        assert_eq!(answer.body.as_ref(), Some(&title));
        assert!(!json.contains("omitted"), "of an owner's title all is shown");
        let more = TitleReport { omitted: 7, ..title };
        assert_eq!(serde_json::from_str::<TitleReport>(&serde_json::to_string(&more).unwrap()).unwrap(), more);
        assert!(serde_json::from_str::<Answer<Option<TitleReport>>>(&json.replace("ed25519:", "rsa:")).is_err());
    }

    #[test]
    fn deletions_are_called_deletions() {
        let name = Name::parse("a.", None).unwrap();
        let (key, separator) = ((name.clone(), Rtype::A), (Name::root(), Rtype(0)));
        for (first, expected) in [
            (vec![key.clone()], "records set: a. A and 3 more"),
            (vec![separator.clone(), key.clone()], "records deleted: a. A and 2 more"),
            (vec![key.clone(), separator, key], "records set: a. A; records deleted: a. A; 1 more set or deleted"),
        ] {
            assert_eq!(describe(&Event::RecordsChanged { first, count: 4 }), expected);
        }
        let changes = vec![RecordChange::Delete { name, rtype: Rtype::A }];
        assert_eq!(asked_for(&Action::Set { changes }), "to delete records: a. A");
    }

    #[test]
    fn extreme_counts_in_a_history_do_not_overflow() {
        assert_eq!(HistoryReport::page(u64::MAX, None), u64::MAX - limits::MAX_HISTORY_ENTRIES..u64::MAX);
        assert_eq!(some_of(&["www A".to_owned()], 0), "www A");
    }

    #[test]
    fn a_history_is_paged_and_its_events_are_abbreviated() {
        const PAGE: u64 = limits::MAX_HISTORY_ENTRIES;
        assert_eq!(HistoryReport::page(PAGE + 4, None), 5..PAGE + 5, "the newest");
        assert_eq!(HistoryReport::page(PAGE + 4, Some(5)), 0..5);
        assert_eq!(HistoryReport::page(PAGE + 4, Some(u64::MAX)), 5..PAGE + 5);
        assert_eq!((HistoryReport::page(0, None), HistoryReport::page(7, Some(0))), (0..1, 0..0));
        let name = Name::parse("alice.names.example.", None).unwrap();
        let entry = HistoryEntry {
            sequence: 5,
            position: 6,
            time: Timestamp(0),
            digest: Digest::ZERO,
            signer: PublicKey([0; 32]),
            event: Event::RecordsSet { changed: vec![(name.clone(), Rtype::A); 200] },
        };
        let report = HistoryReport::new(name, 5, &[entry]);
        assert_eq!((report.omitted, report.entries[0].sequence), (5, 5));
        assert!(report.entries[0].event.ends_with("and 192 more"), "{}", report.entries[0].event);
    }
}
