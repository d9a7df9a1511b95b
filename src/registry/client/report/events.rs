//! A title's history with typed fields: the body of `GET /v1/titles/{name}/events`.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::protection::{in_units, of_party};
use super::{HistoryLine, as_text};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::directory::protection::Delegate;
use torrens_registry::directory::title::{Event, HistoryEntry};
use torrens_registry::internal::access::{Details, Fact, GrantTag};
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;

/// Has the fields of a [`HistoryReport`](super::HistoryReport).
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EventPage {
    pub name: Name,
    pub omitted: u64,
    pub entries: Vec<TitleEvent>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub zone: Vec<HistoryLine>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TitleEvent {
    #[serde(flatten)]
    pub line: HistoryLine,
    pub kind: EventKind,
    /// Every signer. `None` before protocol version 19, which recorded only the first.
    pub signers: Option<Vec<KeyText>>,
    /// Before protocol version 16, this includes the deleted RRsets.
    pub set: Vec<(Name, Rtype)>,
    pub deleted: Vec<(Name, Rtype)>,
    /// The number of further changed RRsets.
    pub unlisted: usize,
    pub access: Vec<AccessEvent>,
}

/// A public key that JSON has as text.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct KeyText(#[serde(with = "as_text")] pub PublicKey);

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EventKind {
    Imported,
    Registered,
    RecordsChanged,
    Offered,
    Transferred,
    OwnersChanged,
    AccessChanged,
    ChangeRequested,
    Cancelled,
    CertificateRequested,
    CertificateRevoked,
    Notarised,
    Renewed,
    Expired,
    Released,
    PolicyChanged,
    /// Counts as a change of everything.
    #[serde(other)]
    Unknown,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "change", rename_all = "kebab-case")]
pub enum AccessEvent {
    KeyAdded {
        party: String,
        key: KeyText,
    },
    KeyRemoved {
        party: String,
        key: KeyText,
    },
    Threshold {
        party: String,
        threshold: u8,
    },
    DelegateAdded {
        key: KeyText,
        name: Name,
        types: Vec<Rtype>,
    },
    DelegateRemoved {
        key: KeyText,
        name: Name,
        types: Vec<Rtype>,
    },
    Delay {
        seconds: Option<u32>,
    },
    LockRecords {
        locked: bool,
    },
    GrantsAdded {
        tags: Vec<GrantTag>,
        unlisted: u64,
    },
    GrantsWithdrawn {
        count: u64,
    },
    CertificatesRevoked {
        count: u64,
    },
    AccountsRemoved,
    /// A report of a theft, or the removal of a co-owner.
    GrantsReset,
    DraftsVoided,
    KeysUnblocked,
    RequestCompleted,
    RecordsRemoved,
    KeysDeclared,
    KeysEndorsed {
        count: u64,
    },
    #[serde(other)]
    Unknown,
}

impl TitleEvent {
    /// `is_complete` says that the entry has no details other than these.
    pub fn new(entry: &HistoryEntry, details: Option<&Details>, is_complete: bool) -> Self {
        let mut event = Self::bare(entry.into(), kind_of(&entry.event));
        // An entry that nobody signed shares its position with an operation.
        let details = details.filter(|_| event.line.is_signed());
        let facts = || details.iter().flat_map(|it| &it.facts);
        match facts()
            .find_map(|it| if let Fact::Records(event) = it { Some(&**event) } else { None })
            .unwrap_or(&entry.event)
        {
            Event::RecordsSet { changed } => event.set.clone_from(changed),
            Event::RecordsChanged { first, count } => {
                let super::ChangedRrsets { set, deleted, unlisted } = super::ChangedRrsets::read(first, *count);
                (event.set, event.deleted, event.unlisted) = (set.to_vec(), deleted.to_vec(), unlisted);
            }
            _ => {}
        }
        if !event.line.is_signed() {
            event.signers = Some(Vec::new());
        } else if is_complete || details.is_some() {
            let signers = [&entry.signer].into_iter().chain(details.iter().flat_map(|it| &it.cosigners));
            event.signers = Some(signers.copied().map(KeyText).collect());
            event.access = facts().cloned().map(AccessEvent::from).collect();
        }
        event
    }

    pub(crate) fn bare(line: HistoryLine, kind: EventKind) -> Self {
        Self { line, kind, signers: None, set: Vec::new(), deleted: Vec::new(), unlisted: 0, access: Vec::new() }
    }

    pub fn is_registration(&self) -> bool {
        matches!(self.kind, EventKind::Imported | EventKind::Registered)
    }

    /// The signers that the history has recorded.
    pub fn known_signers(&self) -> Vec<PublicKey> {
        match &self.signers {
            Some(all) => all.iter().map(|key| key.0).collect(),
            None => self.line.is_signed().then_some(self.line.signer).into_iter().collect(),
        }
    }

    /// Whether the operation may have changed a selected RRset. True if the entry does not list them all.
    pub fn may_change(&self, is_selected: impl Fn(&(Name, Rtype)) -> bool) -> bool {
        use EventKind::{AccessChanged, ChangeRequested, OwnersChanged, Transferred};
        matches!(self.kind, Transferred | OwnersChanged | AccessChanged | ChangeRequested)
            || self.may_write(is_selected)
    }

    /// Like [`Self::may_change`], but false for a change of keys, which can only delete records.
    pub fn may_write(&self, is_selected: impl Fn(&(Name, Rtype)) -> bool) -> bool {
        matches!(self.kind, EventKind::Imported | EventKind::Expired | EventKind::Released | EventKind::Unknown)
            || self.unlisted > 0
            || self.set.iter().chain(&self.deleted).any(is_selected)
    }

    /// What happened, for people.
    pub fn description(&self) -> String {
        let changes = Vec::from_iter(self.access.iter().map(ToString::to_string)).join(", ");
        match self.kind {
            _ if changes.is_empty() => self.line.event.clone(),
            EventKind::AccessChanged => format!("protection set: {changes}"),
            EventKind::OwnersChanged => format!("owner keys changed: {changes}"),
            EventKind::Cancelled => changes,
            _ => format!("{} ({changes})", self.line.event),
        }
    }
}

fn kind_of(event: &Event) -> EventKind {
    match event {
        Event::Genesis { .. } => EventKind::Imported,
        Event::Registered { .. } => EventKind::Registered,
        Event::RecordsSet { .. } | Event::RecordsChanged { .. } => EventKind::RecordsChanged,
        Event::Offered { .. } | Event::OfferedFrom { .. } => EventKind::Offered,
        Event::Accepted { .. } | Event::AcceptedWithCertificates { .. } => EventKind::Transferred,
        Event::Protected { .. } | Event::ProtectionSet { has_other_owners: true, .. } => EventKind::OwnersChanged,
        Event::ProtectionSet { .. } => EventKind::AccessChanged,
        Event::AskedToProtect { .. } => EventKind::ChangeRequested,
        Event::Cancelled => EventKind::Cancelled,
        Event::CertificateRequested { .. } => EventKind::CertificateRequested,
        Event::CertificateRevoked { .. } => EventKind::CertificateRevoked,
        Event::Notarised { .. } => EventKind::Notarised,
        Event::Renewed { .. } => EventKind::Renewed,
        Event::TermEnded { .. } => EventKind::Expired,
        Event::Released | Event::Expired => EventKind::Released,
        Event::TermsChanged { .. } | Event::PolicyChanged { .. } | Event::DelaysChanged { .. } => {
            EventKind::PolicyChanged
        }
    }
}

impl From<Fact> for AccessEvent {
    fn from(fact: Fact) -> Self {
        match fact {
            Fact::KeyAdded(party, key) => Self::KeyAdded { party: of_party(party).into(), key: KeyText(key) },
            Fact::KeyRemoved(party, key) => Self::KeyRemoved { party: of_party(party).into(), key: KeyText(key) },
            Fact::Threshold(party, threshold) => Self::Threshold { party: of_party(party).into(), threshold },
            Fact::DelegateAdded(Delegate { key, name, types }) => {
                Self::DelegateAdded { key: KeyText(key), name, types }
            }
            Fact::DelegateRemoved(Delegate { key, name, types }) => {
                Self::DelegateRemoved { key: KeyText(key), name, types }
            }
            Fact::Delay(seconds) => Self::Delay { seconds },
            Fact::RecordsLocked(locked) => Self::LockRecords { locked },
            Fact::GrantsAdded(tags, unlisted) => Self::GrantsAdded { tags, unlisted },
            Fact::GrantsWithdrawn(count) => Self::GrantsWithdrawn { count },
            Fact::CertificatesRevoked(count) => Self::CertificatesRevoked { count },
            Fact::AccountsRemoved => Self::AccountsRemoved,
            Fact::TheftReported => Self::GrantsReset,
            Fact::DraftsVoided => Self::DraftsVoided,
            Fact::KeysUnblocked => Self::KeysUnblocked,
            Fact::RequestCompleted => Self::RequestCompleted,
            Fact::Records(_) => Self::RecordsRemoved,
            Fact::KeysDeclared => Self::KeysDeclared,
            Fact::KeysEndorsed(count) => Self::KeysEndorsed { count },
        }
    }
}

impl fmt::Display for AccessEvent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let counted = |count: u64, noun: &str| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
        let scope = |name: &Name, types: &[Rtype]| {
            let listed = Vec::from_iter(types.iter().map(Rtype::to_string)).join(" ");
            format!("{} records at {name}", if types.is_empty() { "all" } else { &listed })
        };
        match self {
            Self::KeyAdded { party, key } => write!(f, "{} key {} added", party.trim_end_matches('s'), key.0),
            Self::KeyRemoved { party, key } => write!(f, "{} key {} removed", party.trim_end_matches('s'), key.0),
            Self::Threshold { party, threshold } => write!(f, "{} threshold {threshold}", party.trim_end_matches('s')),
            Self::DelegateAdded { key, name, types } => {
                write!(f, "delegate {} added for {}", key.0, scope(name, types))
            }
            Self::DelegateRemoved { key, name, types } => {
                write!(f, "delegate {} removed from {}", key.0, scope(name, types))
            }
            Self::Delay { seconds } => write!(f, "delay {}", seconds.map_or_else(|| "never".into(), in_units)),
            Self::LockRecords { locked } => f.write_str(if *locked { "records locked" } else { "records unlocked" }),
            Self::GrantsAdded { tags, unlisted } => {
                write!(f, "{} added", counted(unlisted.saturating_add(tags.len() as u64), "grant"))
            }
            Self::GrantsWithdrawn { count } => write!(f, "{} withdrawn", counted(*count, "grant")),
            Self::CertificatesRevoked { count } => write!(f, "{} revoked", counted(*count, "certificate")),
            Self::AccountsRemoved => f.write_str("ACME account removed"),
            Self::GrantsReset => f.write_str("grants end unless kept"),
            Self::DraftsVoided => f.write_str("drafts voided"),
            Self::KeysUnblocked => f.write_str("TLS key unblocked"),
            Self::RequestCompleted => f.write_str("pending request applied"),
            Self::RecordsRemoved => f.write_str("records removed"),
            Self::KeysDeclared => f.write_str("keys declared"),
            Self::KeysEndorsed { count } => write!(f, "{} signed", counted(*count, "key")),
            Self::Unknown => f.write_str("a change that this release does not know"),
        }
    }
}
