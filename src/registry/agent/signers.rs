//! Chooses which of the agent's keys sign a change, by the rules of [`torrens_registry::directory::protection`].

use std::collections::{BTreeMap, BTreeSet};

use crate::limits::MAX_SIGNATURES;
use torrens_client::report::TitleReport;
use torrens_client::report::protection::ProtectionReport;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::internal::OwnerKey;
use torrens_registry::directory::operation::{Operation, RecordChange, SignedOperation};
use torrens_registry::directory::protection::{KeySet, Protection};
use torrens_registry::directory::rules::WITH_ACCESS_CONTROL;
use torrens_zone::name::Name;
use torrens_zone::prefix::Titles;
use torrens_zone::update::Refusal;
use torrens_zone::wire::Rcode;

/// The agent's signing keys.
pub(crate) struct Keys(BTreeMap<PublicKey, OwnerKey>);

/// What the agent may change in one title.
#[derive(Clone)]
pub(crate) enum Authority {
    /// Any record, if all of these keys sign.
    Full(BTreeSet<PublicKey>),
    /// The records of these delegations, which are to keys that the agent has.
    Delegated(Box<Protection>),
}

impl Keys {
    pub fn new(keys: Vec<OwnerKey>) -> Self {
        Self(keys.into_iter().map(|key| (key.public(), key)).collect())
    }

    pub fn contains(&self, key: &PublicKey) -> bool {
        self.0.contains_key(key)
    }

    /// Whether the agent has an owner key or a delegated key of the title.
    pub fn has_key_of(&self, title: &TitleReport) -> bool {
        let protection = protection_of(title);
        let delegates = protection.delegates.iter().map(|delegate| &delegate.key);
        protection.owners.keys().iter().chain(delegates).any(|key| self.0.contains_key(key))
    }

    pub fn authority(&self, title: &Name, mut protection: Protection) -> Result<Authority, Refusal> {
        let held = |set: &KeySet| set.keys().iter().filter(|key| self.0.contains_key(key)).copied().collect::<Vec<_>>();
        let enough = |set: &KeySet| held(set).get(..set.needed().into()).map(<[_]>::to_vec);
        if let Some(owners) = enough(&protection.owners).filter(|_| !protection.locks_records) {
            return Ok(Authority::Full(owners.into_iter().collect()));
        }
        let parties = [&protection.owners].into_iter().chain(&protection.lock).chain(&protection.recovery);
        if let [one, other, ..] = &parties.filter_map(enough).collect::<Vec<_>>()[..] {
            return Ok(Authority::Full(one.iter().chain(other).copied().collect()));
        }
        protection.delegates.retain(|delegate| self.0.contains_key(&delegate.key));
        if !protection.delegates.is_empty() {
            return Ok(Authority::Delegated(Box::new(protection)));
        }
        let owners = &protection.owners;
        let why = match (held(owners).len(), usize::from(owners.needed())) {
            (0, _) => format!("{title} is owned by {}, and the agent does not have that key", owners.keys()[0]),
            (held, needed) if held < needed => {
                format!("{needed} owner keys of {title} must sign, and the agent has {held}: add the others with --key")
            }
            _ => format!("the records of {title} are locked: add the lock key or a delegated key with --key"),
        };
        Err(Refusal::new(Rcode::REFUSED, why))
    }

    /// `None` if `signers` is empty or has a key that the agent lacks.
    pub fn sign(&self, operation: Operation, signers: &[PublicKey]) -> Option<SignedOperation> {
        operation.sign_with(signers, |signer, digest| Some(self.0.get(signer)?.sign(digest)))
    }
}

impl Authority {
    /// The keys that must sign `changes`.
    pub fn signers(&self, changes: &[RecordChange]) -> Result<BTreeSet<PublicKey>, Refusal> {
        let protection = match self {
            Self::Full(keys) => return Ok(keys.clone()),
            Self::Delegated(protection) => protection,
        };
        let mut signers = BTreeSet::new();
        for change in changes {
            let keys = || signers.iter().copied().chain(protection.delegates.iter().map(|delegate| delegate.key));
            let under =
                |version| keys().find(|key| protection.is_delegated_under(version, Titles::Prefixes, &[*key], change));
            // A delegation reaches further in earlier versions. If only that suffices, the replicas decide.
            let Some(key) = under(WITH_ACCESS_CONTROL).or_else(|| under(WITH_ACCESS_CONTROL - 1)) else {
                let (name, rtype) = change.place();
                let why = format!(
                    "{name} {rtype} is not delegated to any of the agent's keys: the owner can delegate it with \
                     `torrens title protect --delegate`"
                );
                return Err(Refusal::new(Rcode::REFUSED, why));
            };
            signers.insert(key);
        }
        if signers.len() > MAX_SIGNATURES {
            let why = format!("the update needs more than {MAX_SIGNATURES} delegated keys: split it");
            return Err(Refusal::new(Rcode::REFUSED, why));
        }
        Ok(signers)
    }
}

pub(crate) fn protection_of(title: &TitleReport) -> Protection {
    let protection = title.protection.as_deref().and_then(ProtectionReport::meant);
    protection.unwrap_or_else(|| Protection::none(title.owner))
}

#[cfg(test)]
mod tests {
    use super::*;
    use torrens_core::crypto::digest::Digest;
    use torrens_core::crypto::ed25519::SecretKey;
    use torrens_core::time::Timestamp;
    use torrens_registry::directory::operation::Action;
    use torrens_registry::directory::protection::Delegate;
    use torrens_registry::directory::update::testing::name;
    use torrens_zone::rrset::Rtype;

    fn public(seed: u8) -> PublicKey {
        SecretKey::from_seed(&[seed; 32]).public()
    }

    fn keys(seeds: &[u8]) -> Keys {
        Keys::new(seeds.iter().map(|&seed| OwnerKey::Ed25519(SecretKey::from_seed(&[seed; 32]))).collect())
    }

    /// Two of the owners 1, 2 and 3 must sign. Key 4 is the lock, 5 the recovery key, and 6 and 7 are delegated.
    fn protection(locks_records: bool) -> Protection {
        let delegate = |seed, at| Delegate { key: public(seed), name: name(at), types: Vec::new() };
        Protection {
            owners: KeySet::new(2, [1, 2, 3].map(public).into()).unwrap(),
            lock: Some(KeySet::one(public(4))),
            recovery: Some(KeySet::one(public(5))),
            locks_records,
            delay: Some(60),
            delegates: vec![delegate(6, "a.alice"), delegate(7, "b.alice")],
        }
    }

    /// The seeds of the keys that sign a change at each of `names`.
    fn signers(held: &[u8], locked: bool, names: &[&str]) -> Result<Vec<u8>, String> {
        let changes: Vec<_> = names.iter().map(|at| RecordChange::Delete { name: name(at), rtype: Rtype::A }).collect();
        let authority = keys(held).authority(&name("alice"), protection(locked));
        let signers = authority.and_then(|authority| authority.signers(&changes)).map_err(|refusal| refusal.why)?;
        Ok((1..8).filter(|&seed| signers.contains(&public(seed))).collect())
    }

    #[test]
    fn the_agent_signs_with_the_keys_that_a_change_needs() {
        assert_eq!(signers(&[1, 3, 4, 6], false, &["alice"]), Ok(vec![1, 3]));
        assert_eq!(signers(&[1, 2, 3], false, &["alice"]).unwrap().len(), 2);
        assert_eq!(signers(&[1, 3, 4], true, &["alice"]), Ok(vec![1, 3, 4]));
        assert_eq!(signers(&[4, 5], true, &["alice"]), Ok(vec![4, 5]));
        assert_eq!(signers(&[1, 6, 7], false, &["www.b.alice"]), Ok(vec![7]));
        assert_eq!(signers(&[1, 2, 6, 7], true, &["a.alice", "b.alice"]), Ok(vec![6, 7]));
    }

    #[test]
    fn a_refusal_says_which_key_is_missing() {
        for (held, locked, expected) in [
            (&[9][..], false, "does not have that key"),
            (&[1], false, "2 owner keys"),
            (&[1, 2], true, "are locked"),
            (&[6], false, "b.alice.names.example. A is not delegated"),
        ] {
            let why = signers(held, locked, &["a.alice", "b.alice"]).unwrap_err();
            assert!(why.contains(expected), "{why}");
        }
    }

    #[test]
    fn operations_with_one_or_several_signers_verify() {
        let operation = Operation {
            network: Digest::ZERO,
            zone: name("@"),
            title: name("alice"),
            sequence: 1,
            previous: Digest::ZERO,
            valid_until: Timestamp(1),
            action: Action::Set { changes: Vec::new() },
        };
        for signers in [vec![public(1)], vec![public(2), public(1)]] {
            let signed = keys(&[1, 2]).sign(operation.clone(), &signers).unwrap();
            assert_eq!(signed.verify().unwrap().signers(), signers);
        }
        assert_eq!(keys(&[1]).sign(operation, &[public(2)]), None);
    }
}
