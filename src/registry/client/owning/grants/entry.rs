//! Describes a grant: who holds it, and what they can do.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::Serialize;

use crate::relying::keys::record::{KeyRecord, Purpose};
use crate::report::pages::ListedCertificate;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::time::Timestamp;
use torrens_registry::ca::acme::{account, consent};
use torrens_registry::ca::crl::Serial;
use torrens_registry::directory::protection::{Delegate, Party, Protection};
use torrens_registry::internal::access::{ChallengeAliases, Grant, Record, RecordKind};
use torrens_zone::name::Name;
use torrens_zone::prefix::Titles;
use torrens_zone::rdata::rdata_to_text;
use torrens_zone::rrset::Rtype;

/// How a holder can act for a title.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(into = "&str")]
#[non_exhaustive]
pub enum Kind {
    Owner,
    Lock,
    Recovery,
    Offer,
    Delegate,
    AcmeAccount,
    AcmeChallenge,
    ChallengeAlias,
    PublishedKey(Purpose),
    Certificate,
    Referral,
}

impl From<Kind> for &str {
    fn from(kind: Kind) -> Self {
        match kind {
            Kind::Owner => "owner",
            Kind::Lock => "lock",
            Kind::Recovery => "recovery",
            Kind::Offer => "offer",
            Kind::Delegate => "delegate",
            Kind::AcmeAccount => "acme-account",
            Kind::AcmeChallenge => "acme-challenge",
            Kind::ChallengeAlias => "challenge-alias",
            Kind::PublishedKey(purpose) => purpose.as_str(),
            Kind::Certificate => "certificate",
            Kind::Referral => "referral",
        }
    }
}

/// One entry of a title's access list.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[non_exhaustive]
pub struct Entry {
    pub kind: Kind,
    /// What `--remove` and `--keep` take: a public key, fingerprint, account, serial number, or a record's data.
    pub id: String,
    #[serde(flatten)]
    pub scope: Scope,
    /// Completes the sentence "Its holder can".
    pub can: String,
    /// Set by [`Client::access`](crate::Client::access) and by removals, where the history can tell.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub added: Option<Origin>,
}

/// The operation that made a grant.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[non_exhaustive]
pub struct Origin {
    /// Every signer.
    #[serde(serialize_with = "keys_as_text")]
    pub by: Vec<PublicKey>,
    pub time: Timestamp,
}

fn keys_as_text<S: serde::Serializer>(keys: &[PublicKey], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(keys.iter().map(PublicKey::to_string))
}

/// What an entry applies to.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(untagged)]
#[non_exhaustive]
pub enum Scope {
    /// The number of the party's keys that must sign.
    Title {
        threshold: u8,
    },
    /// All types if none is listed.
    Subtree {
        name: Name,
        types: Vec<String>,
    },
    Record {
        name: Name,
        rtype: String,
        data: String,
    },
    Certificate {
        names: BTreeSet<String>,
        account: Option<String>,
        expires: Timestamp,
    },
}

impl fmt::Display for Entry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", <&str>::from(self.kind), self.id)
    }
}

impl Entry {
    /// Unstable: a few lines, of which the first starts with `marker`.
    #[doc(hidden)]
    pub fn text(&self, marker: &str) -> String {
        let added = self.added.iter().map(|Origin { by, time }| {
            format!("      added {time} by {}\n", Vec::from_iter(by.iter().map(PublicKey::to_string)).join(", "))
        });
        format!("{marker:>3} {self}\n      can {}\n{}", self.can, String::from_iter(added))
    }

    /// Unstable: describes a record.
    #[doc(hidden)]
    pub fn of_record(kind: RecordKind, record: &Record) -> Self {
        let (name, rtype, data) = (&record.name, record.rtype, rdata_to_text(record.rtype, &record.rdata));
        let key = key_record(record);
        let host = key.as_ref().map(|key| key.slot.name.clone()).or_else(|| name.parent()).unwrap_or_else(Name::root);
        let (kind, can) = match kind {
            RecordKind::Login => (Kind::PublishedKey(Purpose::SshUser), format!("log in as {host}")),
            RecordKind::HostKey => {
                (Kind::PublishedKey(Purpose::SshHost), format!("act as the SSH server {host} ({rtype} record)"))
            }
            RecordKind::SigningKey => (Kind::PublishedKey(Purpose::Signing), format!("sign as {host}")),
            RecordKind::TlsKey => (Kind::PublishedKey(Purpose::Tls), format!("pass DANE checks of {name} {rtype}")),
            RecordKind::Consent => (Kind::AcmeAccount, format!("order certificates under {host}")),
            RecordKind::Challenge if RecordKind::of(name, rtype) != Some(kind) => {
                (Kind::AcmeChallenge, format!("pass an ACME challenge through an alias to {name}"))
            }
            RecordKind::Challenge => (Kind::AcmeChallenge, format!("pass an ACME challenge for {host}")),
            RecordKind::ChallengeAlias => {
                (Kind::ChallengeAlias, format!("answer ACME challenges through {name} {rtype}"))
            }
            RecordKind::Referral => (Kind::Referral, format!("control DNS answers through {name} {rtype}")),
        };
        let id = key.and_then(|key| Some(key.fingerprint()?.to_string())).or_else(|| account_of(record));
        let id = id.unwrap_or_else(|| data.clone());
        Self { kind, id, scope: Scope::Record { name: name.clone(), rtype: rtype.to_string(), data }, can, added: None }
    }
}

pub fn key_record(Record { name, rtype, rdata }: &Record) -> Option<KeyRecord> {
    KeyRecord::parse(&format!("{name} 0 IN {rtype} {}", rdata_to_text(*rtype, rdata)))
}

/// The thumbprint of the ACME account that a record authorizes.
fn account_of(record: &Record) -> Option<String> {
    account::thumbprint_of_uri(consent::Record::read(&consent_text(record)?)?.account)
}

/// The joined strings of an authorization record.
pub fn consent_text(record: &Record) -> Option<Vec<u8>> {
    let is_consent = record.rtype == Rtype::TXT && consent::is_place(&record.name);
    let (mut rest, mut text) = (is_consent.then_some(record.rdata.as_slice())?, Vec::new());
    while let Some((&length, tail)) = rest.split_first() {
        let (string, tail) = tail.split_at_checked(length.into())?;
        text.extend_from_slice(string);
        rest = tail;
    }
    Some(text)
}

impl Entry {
    /// Unstable: `version` is the active protocol version. If `grant` is a certificate, `certificates` must contain it.
    #[doc(hidden)]
    pub fn of(
        grant: &Grant,
        protection: &Protection,
        version: u16,
        aliases: impl FnOnce() -> ChallengeAliases,
        certificates: &BTreeMap<Serial, ListedCertificate>,
    ) -> Self {
        match grant {
            Grant::Signer { party, key, needed } => Self::of_signer(protection, *party, key, *needed),
            Grant::Offer(key) => Self {
                kind: Kind::Offer,
                id: key.to_string(),
                scope: Scope::Title { threshold: 1 },
                can: "accept the name and become its only owner".into(),
                added: None,
            },
            Grant::Delegate(delegate) => Self::of_delegate(delegate, version, &aliases()),
            Grant::Record(kind, record) => Self::of_record(*kind, record),
            Grant::Certificate(serial) => Self::of_certificate(&certificates[serial]),
        }
    }

    pub(crate) fn of_signer(protection: &Protection, party: Party, key: &PublicKey, threshold: u8) -> Self {
        let (kind, can) = match party {
            Party::Owners if protection.locks_records => (
                Kind::Owner,
                "request and cancel key changes and transfers; change records and get certificates with a second party",
            ),
            Party::Owners => {
                (Kind::Owner, "change records, get certificates, request and cancel key changes and transfers")
            }
            Party::Lock => (Kind::Lock, "request, co-sign and cancel key changes and transfers"),
            Party::Recovery => {
                (Kind::Recovery, "request and co-sign key changes and transfers, but cancel only its own")
            }
        };
        let can = if threshold > 1 { format!("{can} ({threshold} keys must sign)") } else { can.into() };
        Self { kind, id: key.to_string(), scope: Scope::Title { threshold }, can, added: None }
    }

    fn of_delegate(delegate: &Delegate, version: u16, aliases: &ChallengeAliases) -> Self {
        let Delegate { key, name, types } = delegate;
        let types: Vec<String> = types.iter().map(ToString::to_string).collect();
        let listed = if types.is_empty() { "all".into() } else { types.join(", ") };
        let mut can = format!("set {listed} records at and below {name}");
        let mut places = Name::parse("_ssh-user", Some(name)).into_iter().chain([name.clone()]);
        if places.any(|place| {
            RecordKind::of(&place, Rtype::TXT) == Some(RecordKind::Login)
                && delegate.reaches(version, Titles::Prefixes, &place, Rtype::TXT)
        }) {
            can += "; publish login keys";
        }
        if aliases.scope([delegate]).includes_any_host() {
            can += "; get certificates through ACME";
        }
        Self {
            kind: Kind::Delegate,
            id: key.to_string(),
            scope: Scope::Subtree { name: name.clone(), types },
            can,
            added: None,
        }
    }

    /// Unstable: describes a certificate.
    #[doc(hidden)]
    pub fn of_certificate(listed: &ListedCertificate) -> Self {
        let (names, account) = (listed.names.clone().unwrap_or_default(), listed.line.account.clone());
        let hosts = if names.is_empty() { "a host".into() } else { Vec::from_iter(names.clone()).join(", ") };
        let by = account.as_ref().map_or_else(|| "an owner".into(), |account| format!("ACME account {account}"));
        let expires = listed.line.expires;
        Self {
            kind: Kind::Certificate,
            id: listed.line.serial.clone(),
            can: format!("authenticate as {hosts} until {expires}; ordered by {by}"),
            scope: Scope::Certificate { names, account, expires },
            added: None,
        }
    }
}
