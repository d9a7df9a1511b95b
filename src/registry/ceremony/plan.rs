//! What all members of a new network agree to before there is a key.

use std::collections::BTreeSet;

use super::card::Card;
use super::certification::SIGNING_ROUNDS;
use super::p384::GENERATION_ROUNDS;
use crate::internal::check_distinct;
use crate::limits::MAX_PLANNED_ZONES;
use torrens_core::committee::{Committee, ReplicaId};
use torrens_core::crypto::dealing::{Suite, TransportKey};
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::ecdsa::EcdsaPublic;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::internal::Fingerprint;
use torrens_core::time::Timestamp;
use torrens_machine::authorities;
use torrens_machine::genesis::{GenesisError, check_policy, crl_urls};
use torrens_registry::ca::root::AuthorityError;
use torrens_registry::directory::rules;
use torrens_registry::internal::post_quantum::MAX_ROSTER_MEMBERS;
use torrens_registry::signing::keyring::ZoneAlgorithm;
use torrens_registry::signing::policy::Policy;
use torrens_zone::master::ZoneFile;
use torrens_zone::name::Name;

/// A plan as it was read. Members whose plans differ by a byte have different [`Plan::digest`]s, and come to nothing
/// together.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Of the plan as it was written.
    pub digest: Digest,
    /// The rules that the network begins with.
    pub rules: u16,
    /// When the network's time begins.
    pub created: Timestamp,
    pub committee: Committee,
    /// By id.
    pub members: Vec<Card>,
    /// Owner of the titles that the zones bring.
    pub registry: PublicKey,
    pub zones: Vec<(ZoneFile, Policy)>,
    /// The member that deals the CA's RSA keys, or [`NO_DEALER`]. See [`Self::dealer`].
    pub authority_dealer: ReplicaId,
}

/// [`Plan::authority_dealer`] of a plan whose members generate P-256 CA keys together.
pub const NO_DEALER: ReplicaId = ReplicaId(u8::MAX);

/// Unstable: like [`NO_DEALER`], for P-384 keys.
pub const NO_DEALER_P384: ReplicaId = ReplicaId(u8::MAX - 1);

#[derive(Debug, thiserror::Error)]
pub enum PlanError {
    #[error(
        "the plan requires protocol version {0}, but this release supports versions {oldest} to {newest}: all members \
         must run the same release",
        oldest = rules::OLDEST,
        newest = rules::NEWEST
    )]
    Rules(u16),
    #[error("the plan has {found} members, but its failure structure has {expected} replicas")]
    Members { found: usize, expected: usize },
    #[error("{first} and {second} have the same {what}: each member needs its own card, listed once")]
    Twice { first: String, second: String, what: &'static str },
    #[error("the plan has no zones: a cluster needs at least one")]
    NoZones,
    #[error("the plan has {0} zones; the maximum is {MAX_PLANNED_ZONES}")]
    TooManyZones(usize),
    #[error("zone {0} is listed twice")]
    ZoneTwice(Name),
    #[error("{}", no_dealer(*.0))]
    NoDealer(u8),
    #[error("cannot create the certificate authority: {0}")]
    Authority(#[from] AuthorityError),
    #[error(transparent)]
    Zone(#[from] GenesisError),
}

/// Stands for a dealer in [`PlanError::NoDealer`], because that enum cannot gain a variant.
const NEEDS_P384_CA: ReplicaId = ReplicaId(u8::MAX - 2);

fn no_dealer(id: u8) -> String {
    let (curve, version) = match ReplicaId(id) {
        NO_DEALER => ("P-256", rules::WITH_ECDSA),
        NO_DEALER_P384 => ("P-384", rules::WITH_P384),
        NEEDS_P384_CA => return "founding with DNSSEC algorithm 14 needs a P-384 CA: omit --ca-algorithm, or roll the zone's key later".into(),
        _ => return format!("the CA key dealer is member {id}, but the plan has no such member"),
    };
    format!(
        "{curve} CA keys need protocol version {version} and a failure structure without weights or classes: use RSA, and set \
         `authority-dealer` to the ID of a member"
    )
}

impl Plan {
    /// The digest of a plan's text.
    pub fn digest_of(text: &str) -> Digest {
        hash("torrens v1 plan", &[text.as_bytes()])
    }

    /// How the ceremony encrypts shares.
    pub(crate) fn suite(&self) -> Suite {
        if self.rules >= rules::WITH_MEGA_ENCRYPTION { Suite::Mega } else { Suite::Schnorr }
    }

    pub fn check(&self) -> Result<(), PlanError> {
        if !(rules::OLDEST..=rules::NEWEST).contains(&self.rules) {
            return Err(PlanError::Rules(self.rules));
        }
        let (found, expected) = (self.members.len(), self.committee.len());
        if found != expected {
            return Err(PlanError::Members { found, expected });
        }
        check_distinct(&self.members)?;
        if self.zones.is_empty() {
            return Err(PlanError::NoZones);
        }
        if self.zones.len() > MAX_PLANNED_ZONES {
            return Err(PlanError::TooManyZones(self.zones.len()));
        }
        let mut apexes = BTreeSet::new();
        if let Some((zone, _)) = self.zones.iter().find(|(zone, _)| !apexes.insert(&zone.apex)) {
            return Err(PlanError::ZoneTwice(zone.apex.clone()));
        }
        let needed = if self.has_p384_ca() { rules::WITH_P384 } else { rules::WITH_ECDSA };
        let can_do_without = self.rules >= needed && EcdsaPublic::supports(&self.committee);
        if !self.dealer().map_or(can_do_without, |dealer| self.committee.contains(dealer)) {
            return Err(PlanError::NoDealer(self.authority_dealer.0));
        }
        let is_p384 = |zone| ZoneAlgorithm::of_zone(zone) == ZoneAlgorithm::EcdsaP384Sha384;
        if !self.has_p384_ca() && self.zones.iter().any(|(zone, _)| is_p384(zone)) {
            return Err(PlanError::NoDealer(NEEDS_P384_CA.0));
        }
        // All that the genesis will be asked for and that needs no key: found now, and not by all members later.
        authorities::check(&self.apexes(), self.created)?;
        for (zone, policy) in &self.zones {
            let names = zone.records.keys().map(|(name, _)| name);
            check_policy(&zone.apex, policy, names.chain(self.zones.iter().map(|(zone, _)| &zone.apex)))?;
        }
        Ok(())
    }

    /// The member that generates the CA's RSA keys and could keep them. Without one, the CA's keys are ECDSA keys.
    pub fn dealer(&self) -> Option<ReplicaId> {
        Some(self.authority_dealer).filter(|&dealer| dealer != NO_DEALER && dealer != NO_DEALER_P384)
    }

    /// Unstable: whether the CA's keys are P-384.
    pub fn has_p384_ca(&self) -> bool {
        self.authority_dealer == NO_DEALER_P384
    }

    /// Unstable: why the cluster will not be post-quantum, or `None` if it will.
    #[doc(hidden)]
    pub fn post_quantum_obstacle(&self) -> Option<String> {
        if self.rules < rules::WITH_POST_QUANTUM_KEYS {
            Some(format!("that needs protocol version {}", rules::WITH_POST_QUANTUM_KEYS))
        } else if self.members.len() > MAX_ROSTER_MEMBERS {
            Some(format!("it has more than {MAX_ROSTER_MEMBERS} members"))
        } else if let Some(card) = self.members.iter().find(|card| card.post_quantum_key().is_none()) {
            Some(format!("the card of {} has no post-quantum key", card.facts.name))
        } else {
            (!self.registry.is_post_quantum()).then(|| "its registry key is a curve key".into())
        }
    }

    /// Unstable: whether the genesis will have member keys.
    #[doc(hidden)]
    pub fn is_post_quantum(&self) -> bool {
        self.post_quantum_obstacle().is_none()
    }

    /// The rounds that follow the dealings, if there is no dealer.
    pub(crate) fn rounds(&self) -> usize {
        SIGNING_ROUNDS + if self.has_p384_ca() { GENERATION_ROUNDS } else { 0 }
    }

    /// The member with these keys.
    pub fn member(&self, identity: &PublicKey) -> Option<ReplicaId> {
        let at = self.members.iter().position(|card| card.identity == *identity)?;
        u8::try_from(at).ok().map(ReplicaId)
    }

    /// What people call a member.
    pub fn name(&self, id: ReplicaId) -> &str {
        self.members.get(id.index()).map_or("an unknown member", |card| &card.facts.name)
    }

    pub fn apexes(&self) -> Vec<Name> {
        self.zones.iter().map(|(zone, _)| zone.apex.clone()).collect()
    }

    /// Where certificates say that the list of revoked ones is.
    pub fn crl_urls(&self) -> Vec<String> {
        if self.rules < rules::WITH_LONG_LIVES {
            return Vec::new();
        }
        crl_urls(&self.committee, self.members.iter().map(|card| &*card.facts.http))
    }

    /// The number of keys that a dealer generates: the issuing CA's, and since protocol version 12 the root's.
    pub fn authority_keys(&self) -> usize {
        if self.rules < rules::WITH_ISSUING_AUTHORITY { 1 } else { 2 }
    }

    /// The first 80 bits of the fingerprint, as releases up to 0.1.2 print it.
    pub fn fingerprint(&self) -> String {
        self.full_fingerprint().short()
    }

    /// Unstable: what members compare before they run the plan.
    #[doc(hidden)]
    pub fn full_fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&self.digest)
    }

    pub(super) fn transport_keys(&self) -> Vec<TransportKey> {
        self.members.iter().map(|card| card.transport).collect()
    }
}
