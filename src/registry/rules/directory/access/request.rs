//! Requests that remove access, from protocol version 18.
//!
//! [`Action`] cannot gain variants. These requests are encoded as actions that mention the root name, which no title
//! contains, so earlier versions refuse them. Drafts, hardware keys, sealing and receipts work as for any operation.
//!
//! | Request | Action |
//! |---|---|
//! | `Stolen` | `Protect`, whose delegations end with some for the root: a key of zeros, then each kept id as a key |
//! | Any other | `Set` of one record of type 0 at the root, whose data is the encoded request. A long request continues in further records, so that it can be [staged](crate::directory::staged) |
//!
//! A co-signer with an older client thus still sees a change of keys as one.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::Serial;
use super::blocked::KeyDigest;
use super::grant::{GrantId, Record};
use super::withdrawn::Withdrawal;
use crate::directory::operation::{Action, RecordChange};
use crate::directory::protection::{Delegate, Protection};
use crate::directory::rrsets::Rrsets;
use crate::directory::rules::WITH_PERSONAL_WITHDRAWALS;
use crate::directory::title::NOBODY;
use crate::limits::{MAX_KEPT_GRANTS, MAX_OPERATION, MAX_STAGED_UPDATE};
use torrens_core::codec;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

/// Bytes of an encoded request in one record, which fits in one staged part.
const CHUNK: usize = MAX_OPERATION - 4096 - 64;
/// The TTL in the mark of [`Withdrawal::Personal`].
const PERSONAL_MARK: u32 = 1;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum AccessRequest {
    /// Applies at once, with the signatures that a change of records needs.
    Remove(Removal),
    /// Invalidates the earlier operations that these signers could have authorized. Pending requests stay.
    VoidDrafts,
    /// Lets these keys be certified again. Needs the signatures of a certificate request.
    UnblockKeys(Vec<KeyDigest>),
    /// Replaces the keys. When that takes effect, every grant and certificate that is not `kept` ends.
    #[serde(skip)]
    Stolen { protection: Box<Protection>, kept: BTreeSet<GrantId> },
}

/// Names what to remove instead of what remains, so that other keys' changes do not make it stale.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Removal {
    /// Records that do not exist are ignored. A delegated key can sign a removal that changes only records.
    pub records: Vec<Record>,
    /// These keys lose their delegations, and the grants within their reach are deleted.
    pub delegates: Vec<PublicKey>,
    /// Grants within that reach that stay.
    pub kept: BTreeSet<GrantId>,
    /// Certificates to revoke. Those that the title does not have are ignored.
    pub certificates: Vec<Serial>,
    /// The position of the title's newest certificate that the signers saw, or 0. If set, later certificates that the
    /// removed consents and delegations can have authorized are revoked too, and validated challenges end.
    pub reviewed: Option<u64>,
    /// The thumbprints of ACME accounts to treat as if their consent were removed, if `reviewed` is set.
    pub accounts: BTreeSet<String>,
    /// Records that take the place of removed ones. They join the current RRset.
    /// A removal of delegates can have none, because its history entry lists no RRset.
    pub added: Vec<(Name, Rrset)>,
    /// The TTLs that the signers saw and want to change. An existing RRset gets the TTL of the added records only if
    /// its current TTL is listed here, so a concurrent change of the TTL neither is undone nor blocks the request.
    pub replaced_ttls: Vec<(Name, Rtype, u32)>,
    /// The request is refused unless the title's current records meet all of these.
    pub conditions: Vec<Condition>,
    /// These RRsets lose every record except those with the listed RDATA, including records that other delegated keys
    /// have added meanwhile. Unlike `records`, an entry does not grow with the number of deleted records.
    pub cleared: Vec<(Name, Rtype, Vec<Vec<u8>>)>,
}

impl Removal {
    /// A removal whose grants replicas list as withdrawn, unlike those of an ordinary edit.
    pub fn withdrawal(records: Vec<Record>) -> Self {
        Self { records, ..Self::default() }.marked(Withdrawal::All)
    }

    /// The mark is a first entry for the root name in `replaced_ttls`, which protocol version 18 ignores.
    pub fn marked(mut self, withdrawal: Withdrawal) -> Self {
        if withdrawal != Withdrawal::None {
            let mark = if withdrawal == Withdrawal::Personal { PERSONAL_MARK } else { 0 };
            self.replaced_ttls.insert(0, (Name::root(), Rtype(0), mark));
        }
        self
    }

    /// Released clients set no mark, but their edits never remove delegates or review certificates.
    pub fn withdrawal_under(&self, rules: u16) -> Withdrawal {
        let mark = self.replaced_ttls.first().filter(|(name, ..)| name.is_root());
        match mark {
            _ if !self.delegates.is_empty() || self.reviewed.is_some() => Withdrawal::All,
            Some((.., PERSONAL_MARK)) if rules >= WITH_PERSONAL_WITHDRAWALS => Withdrawal::Personal,
            Some(_) => Withdrawal::All,
            None => Withdrawal::None,
        }
    }

    /// An upper bound on the number of RRsets that the request names.
    pub fn change_count(&self) -> usize {
        self.records.len() + self.added.len() + self.cleared.len()
    }
}

/// A prerequisite of a change, as in RFC 2136 §2.4. Without a type, it concerns all RRsets at the name.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Condition {
    Present(Name, Option<Rtype>),
    Absent(Name, Option<Rtype>),
    /// The RRset has exactly this RDATA, in its stored order.
    Equal(Name, Rtype, Vec<Vec<u8>>),
}

impl Condition {
    pub(in crate::directory) fn holds(&self, records: &Rrsets) -> bool {
        let has = |name, rtype: &Option<Rtype>| {
            records.at(name).iter().any(|(_, rrset)| rtype.is_none_or(|rtype| rrset.rtype == rtype))
        };
        match self {
            Self::Present(name, rtype) => has(name, rtype),
            Self::Absent(name, rtype) => !has(name, rtype),
            Self::Equal(name, rtype, rdatas) => records.get(name, *rtype).is_some_and(|it| it.rdatas() == rdatas),
        }
    }
}

/// Each record is `reserved` bytes shorter than usual.
fn to_chunks(encoded: &[u8], reserved: usize) -> Vec<RecordChange> {
    let put =
        |chunk: &[u8]| RecordChange::Put { name: Name::root(), rrset: Rrset::new(Rtype(0), 0, vec![chunk.into()]) };
    encoded.chunks(CHUNK.saturating_sub(reserved).max(1)).map(put).collect()
}

fn from_chunks(changes: &[RecordChange]) -> Option<Vec<u8>> {
    let chunks = changes.iter().map(|change| match change {
        RecordChange::Put { name, rrset } if name.is_root() => rrset.rdatas().first().map(Vec::as_slice),
        _ => None,
    });
    Some(chunks.collect::<Option<Vec<_>>>()?.concat())
}

/// Divides an encoded request again, so that each staged part has `reserved` bytes for post-quantum signatures. With 0,
/// it restores the usual form. Other changes stay as they are.
pub(in crate::directory) fn rechunk(changes: Vec<RecordChange>, reserved: usize) -> Vec<RecordChange> {
    from_chunks(&changes).map_or(changes, |encoded| to_chunks(&encoded, reserved))
}

impl AccessRequest {
    pub fn to_action(&self) -> Action {
        let Self::Stolen { protection, kept } = self else {
            return Action::Set { changes: to_chunks(&codec::encode(self), 0) };
        };
        let mut protection = protection.clone();
        let keys = [NOBODY].into_iter().chain(kept.iter().map(|id| PublicKey(id.0)));
        protection.delegates.extend(keys.map(|key| Delegate { key, name: Name::root(), types: Vec::new() }));
        Action::Protect { protection }
    }

    /// Returns `None` unless `action` is exactly what [`Self::to_action`] produces.
    pub fn from_action(action: &Action) -> Option<Self> {
        let request = match action {
            Action::Set { changes } => codec::decode(&from_chunks(changes)?, MAX_STAGED_UPDATE).ok()?,
            Action::Protect { protection } => {
                let marker = protection.delegates.iter().position(|delegate| delegate.name.is_root())?;
                let mut protection = protection.clone();
                let ids = protection.delegates.drain(marker..).skip(1).take(MAX_KEPT_GRANTS);
                let kept = ids.map(|delegate| GrantId(delegate.key.0)).collect();
                Self::Stolen { protection, kept }
            }
            _ => return None,
        };
        (request.to_action() == *action).then_some(request)
    }
}
