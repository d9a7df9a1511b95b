//! Optimistic signing with shares that have no proof, and identification of Byzantine signers when it fails.
//!
//! Specification: `docs/auditors/cryptography.md#rsa-shares-without-proofs`.

use std::collections::BTreeMap;

use rand_core::CryptoRngCore;
use serde::{Deserialize, Serialize};
use torrens_powers::Power;

use super::number::{Element, LIMBS, Number, Ring};
use super::share::Blinding;
use super::{RsaPublic, RsaSecret, RsaShare, ShareError, guard, lagrange};
use crate::committee::ReplicaId;
use crate::limits::RSA_MODULUS_BYTES;

/// A signature share `x_i = x^{2Δ s_i}` without a proof. The encoding takes 256 bytes.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UnprovenShare(pub(super) Number<LIMBS>);

/// The authors of invalid shares, separately for proven and unproven shares.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct FalseShares {
    pub proven: Vec<ReplicaId>,
    pub unproven: Vec<ReplicaId>,
}

impl RsaSecret {
    /// This replica's share of the signature of `message`, without a proof. The secret must belong to `public`.
    pub fn unproven_share(
        &self,
        public: &RsaPublic,
        message: &[u8],
        rng: &mut impl CryptoRngCore,
    ) -> Result<UnprovenShare, ShareError> {
        let ring = public.ring();
        let doubled = public.doubled(&ring, message);
        let blinding = Blinding::new(public, &ring, self.owner(), self.nonces(public, message, rng).blind);
        let value = blinding.and_then(|blinding| {
            let power = guard::power(public, &blinding.blind(&doubled), self)?;
            Some(blinding.unblind(&ring.element(&Number(power))))
        });
        value.map(|value| UnprovenShare(Number(value.retrieve()))).ok_or(ShareError::Fault(self.owner()))
    }
}

impl RsaPublic {
    /// Combines the first k shares into a verified signature. Returns `None` if one of them is invalid.
    pub fn combine_unproven(
        &self,
        message: &[u8],
        shares: &BTreeMap<ReplicaId, UnprovenShare>,
    ) -> Option<[u8; RSA_MODULUS_BYTES]> {
        let ring = self.ring();
        let possible = |(&who, share): (&ReplicaId, &UnprovenShare)| {
            (self.verification_key(who).is_some() && self.in_range(&share.0)).then(|| (who, ring.element(&share.0)))
        };
        let values: Option<Vec<_>> = shares.iter().take(self.threshold()).map(possible).collect();
        values.and_then(|values| self.signature(&ring, message, &values))
    }

    /// Identifies the invalid shares of `message`. Judging unproven shares needs k valid proven ones; with fewer, only
    /// invalid proven shares are reported. Each proof takes 8.5 ms to verify.
    pub fn liars(
        &self,
        message: &[u8],
        proven: &BTreeMap<ReplicaId, RsaShare>,
        unproven: &BTreeMap<ReplicaId, UnprovenShare>,
    ) -> FalseShares {
        let (ring, mut squares, mut liars) = (self.ring(), Vec::new(), FalseShares::default());
        for (&who, share) in proven {
            if squares.len() == self.threshold() {
                break;
            }
            match self.verify_share(who, message, share) {
                true => squares.push((who, ring.element(&share.value).square())),
                false => liars.proven.push(who),
            }
        }
        if squares.len() == self.threshold() {
            let is_false = |&(&who, share): &(&ReplicaId, &UnprovenShare)| !self.agrees(&ring, who, share, &squares);
            liars.unproven.extend(unproven.iter().filter(is_false).map(|(&who, _)| who));
        }
        liars
    }

    /// Whether `x_i²` matches the value interpolated from `squares`, the squared valid shares of k replicas.
    fn agrees(&self, ring: &Ring, who: ReplicaId, share: &UnprovenShare, squares: &[(ReplicaId, Element)]) -> bool {
        if self.verification_key(who).is_none() || !self.in_range(&share.0) {
            return false;
        }
        let square = ring.element(&share.0).square();
        if let Some((_, same)) = squares.iter().find(|(other, _)| *other == who) {
            return square == *same;
        }
        let delta = self.delta();
        let basis: Vec<_> = squares.iter().map(|&(who, square)| (who.0 + 1, square)).collect();
        let (above, below) = lagrange::interpolate(ring, &delta, who.0 + 1, &basis);
        square.to_the_public(&delta).mul(&below) == above
    }
}
