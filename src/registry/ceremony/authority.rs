//! The keys of an RSA CA, which one member deals and all verify.
//!
//! Specification: `docs/auditors/cryptography.md#rsa-dealer`.

use rand_core::CryptoRngCore;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::limits::RSA_AUTHORITY_BYTES;
use torrens_core::committee::{Committee, ReplicaId};
use torrens_core::crypto::dealing::transport::Shared;
use torrens_core::crypto::dealing::{Complaint, Ephemeral, Suite, TransportKey, TransportSecret};
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::shoup::{RsaPublic, RsaSecret};
use torrens_machine::authorities::{AuthorityPublic, DealtRsa, Facts, RootPublic, certify, certify_dealt};
use torrens_registry::ca::root::AuthorityError;

/// What its dealer hands out of one key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AuthorityDealing {
    key: RsaPublic,
    /// All that it signs before there is a network, one after the other.
    signatures: Vec<u8>,
    ephemeral: Ephemeral,
    /// By member, each encrypted to it. The trailer of `ephemeral` follows, if the suite has one.
    shares: Vec<Vec<u8>>,
}

/// Hands out keys that were just dealt: that of the authority that signs, and of the root above it if there is one.
/// `places` are as for any other dealing.
pub fn deal(
    keys: &[DealtRsa],
    members: &[TransportKey],
    places: &[Digest],
    facts: Facts,
    rng: &mut impl CryptoRngCore,
) -> Result<Vec<AuthorityDealing>, AuthorityError> {
    deal_with(Suite::Schnorr, keys, members, places, facts, rng)
}

pub(crate) fn deal_with(
    suite: Suite,
    keys: &[DealtRsa],
    members: &[TransportKey],
    places: &[Digest],
    facts: Facts,
    rng: &mut impl CryptoRngCore,
) -> Result<Vec<AuthorityDealing>, AuthorityError> {
    let [first, above @ ..] = keys else { return Ok(Vec::new()) };
    let (.., signatures) = certify_dealt(first, above.first(), facts, rng)?;
    let dealing = |(at, (dealt, place))| {
        let is_uppermost = at + 1 == keys.len();
        AuthorityDealing::new(
            suite,
            dealt,
            if is_uppermost { signatures.concat() } else { Vec::new() },
            members,
            place,
            rng,
        )
    };
    Ok(keys.iter().zip(places).enumerate().map(dealing).collect())
}

/// The authorities that such dealings make, if the uppermost key signed all that it has to, and nothing else is signed.
pub fn certified(
    dealings: &[AuthorityDealing],
    facts: Facts,
) -> Result<(AuthorityPublic, Option<RootPublic>), AuthorityError> {
    let signed: Vec<u8> = dealings.iter().flat_map(|dealing| dealing.signatures.iter().copied()).collect();
    let (signatures, rest) = signed.as_chunks::<RSA_AUTHORITY_BYTES>();
    let mut signatures = signatures.iter();
    let (key, root) = (&dealings[0].key, dealings.get(1).map(|dealing| &dealing.key));
    let made = certify(key, root, facts, |_| signatures.next().copied().ok_or(AuthorityError::Signature))?;
    if signatures.next().is_none() && rest.is_empty() { Ok(made) } else { Err(AuthorityError::Signature) }
}

impl AuthorityDealing {
    fn new(
        suite: Suite,
        (key, shares): &DealtRsa,
        signatures: Vec<u8>,
        members: &[TransportKey],
        place: &Digest,
        rng: &mut impl CryptoRngCore,
    ) -> Self {
        let secret = TransportSecret::generate(rng);
        let (ephemeral, trailer) = suite.prove(&secret, place, &TransportSecret::generate(rng));
        let encrypt = |(share, member): (&RsaSecret, &TransportKey)| {
            let mut bytes = share.to_bytes();
            let context = suite.pad_context(place, member, &ephemeral.key);
            secret.agree(member).expect("members' keys were checked").mask(&context, &mut bytes);
            bytes.to_vec()
        };
        let shares = shares.iter().zip(members).map(encrypt).chain(trailer.map(Vec::from)).collect();
        Self { key: key.clone(), signatures, ephemeral, shares }
    }

    pub fn key(&self) -> &RsaPublic {
        &self.key
    }

    /// Whether everything holds that all can check but for the certificates; if not, why.
    pub fn check(&self, committee: &Committee, place: &Digest) -> Result<(), String> {
        self.check_with(Suite::Schnorr, committee, place)
    }

    pub(crate) fn check_with(&self, suite: Suite, committee: &Committee, place: &Digest) -> Result<(), String> {
        self.key.check().map_err(|error| error.to_string())?;
        if self.shares.len() != committee.len() + suite.trailers() || !self.key.suits(committee) {
            return Err("its shares do not match the plan's failure structure".into());
        }
        if !suite.verify(&self.ephemeral, &self.shares[committee.len()..].concat(), place) {
            return Err("the dealer's proof of knowledge is invalid".into());
        }
        Ok(())
    }

    /// The member's share, or what to show everybody if it is none.
    pub fn open(
        &self,
        me: ReplicaId,
        secret: &TransportSecret,
        place: &Digest,
    ) -> Result<Zeroizing<Vec<u8>>, Box<Complaint>> {
        self.open_with(Suite::Schnorr, me, secret, place)
    }

    pub(crate) fn open_with(
        &self,
        suite: Suite,
        me: ReplicaId,
        secret: &TransportSecret,
        place: &Digest,
    ) -> Result<Zeroizing<Vec<u8>>, Box<Complaint>> {
        let context = suite.pad_context(place, &secret.key(), &self.ephemeral.key);
        let read = || self.read(me, &secret.agree(&self.ephemeral.key)?, &context);
        read().ok_or_else(|| Box::new(secret.complain(&self.ephemeral.key, place)))
    }

    #[cfg(test)]
    pub fn spoil(&mut self, member: ReplicaId) {
        self.shares[member.index()][40] ^= 1;
    }

    /// As [`torrens_core::crypto::dealing::Checked::is_just`].
    pub fn is_just(&self, member: ReplicaId, key: &TransportKey, complaint: &Complaint, place: &Digest) -> bool {
        self.is_just_with(Suite::Schnorr, member, key, complaint, place)
    }

    pub(crate) fn is_just_with(
        &self,
        suite: Suite,
        member: ReplicaId,
        key: &TransportKey,
        complaint: &Complaint,
        place: &Digest,
    ) -> bool {
        let shared = complaint.shared(key, &self.ephemeral.key, place);
        let context = suite.pad_context(place, key, &self.ephemeral.key);
        shared.is_some_and(|shared| self.read(member, &shared, &context).is_none())
    }

    fn read(&self, member: ReplicaId, shared: &Shared, pad_context: &Digest) -> Option<Zeroizing<Vec<u8>>> {
        let mut bytes = Zeroizing::new(self.shares.get(member.index())?.clone());
        shared.mask(pad_context, &mut bytes);
        let share = RsaSecret::from_bytes(&bytes).ok()?;
        (share.owner() == member && share.belongs_to(&self.key)).then_some(bytes)
    }
}
