//! The forms in which owners state what they chose themselves, as opposed to what replicas showed them.
//!
//! Specification: `docs/reference/owner-signatures.md`. Verifiers use this module, so it must not depend on the
//! directory's state.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::fmt;

use serde::{Deserialize, Serialize};

use super::access::grant::{GrantId, RecordKind};
use super::operation::{Action, RecordChange, SignedOperation, VerifiedOperation};
use super::protection::{KeySet, Protection};
use super::title::{NOBODY, Title};
use torrens_core::codec;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

/// Decodes an operation and verifies all its signatures, including the origin of a passkey.
pub fn authentic(bytes: &[u8]) -> Option<VerifiedOperation> {
    SignedOperation::from_bytes(bytes).ok()?.verify().filter(|it| it.foreign_passkey().is_none())
}

/// Unlike a [`KeySet`], this can be empty or have an unreachable threshold. A threshold of 0 is unknown.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Quorum {
    pub threshold: u8,
    pub keys: BTreeSet<PublicKey>,
}

impl Quorum {
    pub fn new(threshold: u8, keys: &[PublicKey]) -> Self {
        Self { threshold, keys: keys.iter().copied().collect() }
    }

    pub fn is_met_by(&self, signers: &[PublicKey]) -> bool {
        self.threshold > 0 && self.keys.iter().filter(|key| signers.contains(key)).count() >= self.threshold.into()
    }
}

impl From<&KeySet> for Quorum {
    fn from(set: &KeySet) -> Self {
        Self::new(set.needed(), set.keys())
    }
}

impl fmt::Display for Quorum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let keys = Vec::from_iter(self.keys.iter().map(PublicKey::to_string)).join(", ");
        match (self.threshold, self.keys.len()) {
            (_, 0) => f.write_str("none"),
            (0, _) | (1, 1) => f.write_str(&keys),
            (threshold, _) => write!(f, "{threshold} of {keys}"),
        }
    }
}

/// The owners, the lock and the recovery keys.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Parties(pub [Quorum; 3]);

impl Parties {
    pub fn owned_by(owners: Quorum) -> Self {
        Self([owners, Quorum::default(), Quorum::default()])
    }

    pub fn owners(&self) -> &Quorum {
        &self.0[0]
    }

    /// The parties that have keys, with their roles.
    pub fn present(&self) -> impl Iterator<Item = (&'static str, &Quorum)> {
        ["owners", "lock", "recovery"].into_iter().zip(&self.0).filter(|(_, it)| !it.keys.is_empty())
    }
}

impl From<&Protection> for Parties {
    fn from(protection: &Protection) -> Self {
        Self(sets(protection).map(|set| set.map(Quorum::from).unwrap_or_default()))
    }
}

impl From<&Title> for Parties {
    fn from(title: &Title) -> Self {
        if title.is_held() { Self::from(&title.protected().protection) } else { Self::default() }
    }
}

fn sets(protection: &Protection) -> [Option<&KeySet>; 3] {
    [Some(&protection.owners), protection.lock.as_ref(), protection.recovery.as_ref()]
}

/// One change of a title's parties. Only the two operations are signed.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Step {
    pub sequence: u64,
    pub time: Timestamp,
    #[serde(with = "codec::bytes")]
    pub operation: Vec<u8>,
    /// The offer or request that the operation completes, unless that preceded protocol version 19.
    #[serde(with = "codec::bytes")]
    pub request: Option<Vec<u8>>,
    pub result: Parties,
}

/// An action, with the keys and thresholds in it that its signers named themselves.
///
/// It is encoded as a `Protect` whose owner keys end with a key of zeros and a bitmap. Replicas cannot make a released
/// client copy that, because every release validates the key sets that it reads. Some do not validate delegates.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Naming {
    /// A `Protect` or `ProtectWithCertificates`.
    Change { action: Action, named: Parties },
    /// A `Transfer`.
    Offer(PublicKey),
    /// Names all current keys and changes nothing.
    Declaration { owners: KeySet, lock: Option<KeySet>, recovery: Option<KeySet> },
}

impl Naming {
    pub fn to_action(&self) -> Action {
        let whole = |it: Protection| (Parties::from(&it), Action::Protect { protection: Box::new(it) });
        let (kind, (named, mut action)) = match self.clone() {
            Self::Change { action, named } => (1, (named, action)),
            Self::Offer(to) => (2, whole(Protection::none(to))),
            Self::Declaration { owners, lock, recovery } => {
                (3, whole(Protection { owners, lock, recovery, ..Protection::of_nobody() }))
            }
        };
        let Some(protection) = protection_in(&mut action) else { return action };
        let mut mark = [0; 32];
        for ((set, named), fields) in sets(protection).into_iter().zip(&named.0).zip(mark[1..].chunks_mut(2)) {
            let Some(set) = set else { continue };
            fields[0] = (named.threshold > 0 && named.threshold == set.needed()).into();
            fields[1] = (0..8).zip(set.keys()).map(|(bit, key)| u8::from(named.keys.contains(key)) << bit).sum();
        }
        if mark != [0; 32] {
            mark[0] = kind;
            protection.owners.keys_mut().extend([NOBODY, PublicKey(mark)]);
        }
        action
    }

    /// Returns `None` unless `marked` is exactly what [`Self::to_action`] produces.
    pub fn from_action(marked: &Action) -> Option<Self> {
        let (Action::Protect { protection } | Action::ProtectWithCertificates { protection }) = marked else {
            return None;
        };
        let [keys @ .., NOBODY, PublicKey(mark)] = protection.owners.keys() else { return None };
        let mut action = marked.clone();
        let protection = protection_in(&mut action)?;
        protection.owners.keys_mut().truncate(keys.len());
        let mut named = Parties::default();
        for ((set, named), fields) in sets(protection).into_iter().zip(&mut named.0).zip(mark[1..].chunks(2)) {
            let Some(set) = set else { continue };
            (1..=8).contains(&set.keys().len()).then_some(())?;
            named.threshold = if fields[0] == 1 { set.needed() } else { 0 };
            named.keys.extend((0..8).zip(set.keys()).filter(|(bit, _)| fields[1] >> bit & 1 == 1).map(|(_, key)| *key));
        }
        let Protection { owners, lock, recovery, .. } = protection.clone();
        let naming = match mark[0] {
            1 => Self::Change { action, named },
            2 => Self::Offer(*keys.first()?),
            _ => Self::Declaration { owners, lock, recovery },
        };
        (naming.to_action() == *marked).then_some(naming)
    }

    pub fn named(&self) -> Parties {
        match self.clone() {
            Self::Change { named, .. } => named,
            Self::Offer(to) => Parties::owned_by(Quorum::new(1, &[to])),
            Self::Declaration { owners, lock, recovery } => {
                Parties::from(&Protection { owners, lock, recovery, ..Protection::of_nobody() })
            }
        }
    }
}

fn protection_in(action: &mut Action) -> Option<&mut Protection> {
    match action {
        Action::Protect { protection } | Action::ProtectWithCertificates { protection } => Some(protection),
        _ => None,
    }
}

/// The ordinary action that has the same effect. That of a declaration is an empty `Set`.
pub fn unmarked(action: &Action) -> Cow<'_, Action> {
    Naming::from_action(action).map_or(Cow::Borrowed(action), |naming| {
        Cow::Owned(match naming {
            Naming::Change { action, .. } => action,
            Naming::Offer(to) => Action::Transfer { to },
            Naming::Declaration { .. } => Action::Set { changes: Vec::new() },
        })
    })
}

/// Publishes keys and vouches for them.
///
/// It is encoded as a `Set` that starts with the same marker record twice. Replicas can make an edit copy any record
/// that they have shown, but no release's edit changes one RRset twice.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Endorsement {
    /// The name of the TXT or TLSA records, which determines the host and the purpose.
    pub owner: Name,
    pub keys: Rrset,
    /// The SSHFP records of host keys. They are published too, but lookups need no evidence for them.
    pub digests: Option<(Name, Rrset)>,
}

impl Endorsement {
    fn marker() -> RecordChange {
        let rrset = Rrset::new(Rtype(0), u32::MAX, vec![b"torrens v1 endorsement".to_vec()]);
        RecordChange::Put { name: Name::root(), rrset }
    }

    /// `additions` are the records of one purpose, optionally followed by SSHFP records.
    pub fn new(additions: &[RecordChange]) -> Option<Self> {
        const SSHFP: Rtype = Rtype(44);
        let (RecordChange::Put { name, rrset }, rest) = additions.split_first()? else { return None };
        let digests = match rest {
            [] => None,
            [RecordChange::Put { name, rrset }] if rrset.rtype == SSHFP => Some((name.clone(), rrset.clone())),
            _ => return None,
        };
        let has_keys = RecordKind::of(name, rrset.rtype)?.is_published_key() && rrset.rtype != SSHFP;
        (has_keys && !rrset.rdatas().is_empty()).then(|| Self { owner: name.clone(), keys: rrset.clone(), digests })
    }

    pub fn from_action(action: &Action) -> Option<Self> {
        let Action::Set { changes } = action else { return None };
        let [first, second, additions @ ..] = changes.as_slice() else { return None };
        (first.name().is_root() && first == second && *first == Self::marker()).then(|| Self::new(additions))?
    }

    pub fn to_action(&self) -> Action {
        let additions =
            self.additions().map(|(name, rrset)| RecordChange::Put { name: name.clone(), rrset: rrset.clone() });
        Action::Set { changes: [Self::marker(), Self::marker()].into_iter().chain(additions).collect() }
    }

    /// These records join the existing RRsets.
    pub fn additions(&self) -> impl Iterator<Item = (&Name, &Rrset)> + Clone {
        [(&self.owner, &self.keys)].into_iter().chain(self.digests.as_ref().map(|(name, rrset)| (name, rrset)))
    }

    pub fn ids(&self) -> BTreeSet<GrantId> {
        self.keys.rdatas().iter().map(|rdata| GrantId::of_record(&self.owner, self.keys.rtype, rdata)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `title undo` signs such a `Set` if the replicas have shown the marker as a record of the title.
    #[test]
    fn an_edit_that_copies_the_marker_endorses_nothing() {
        let name = Name::parse("_ssh-user.alice.example.", None).unwrap();
        let keys = RecordChange::Put { name, rrset: Rrset::new(Rtype::TXT, 300, vec![vec![1, b'k']]) };
        assert_eq!(Endorsement::from_action(&Action::Set { changes: vec![Endorsement::marker(), keys.clone()] }), None);
        let endorsement = Endorsement::new(&[keys]).unwrap();
        assert_eq!(Endorsement::from_action(&endorsement.to_action()), Some(endorsement));
    }
}
