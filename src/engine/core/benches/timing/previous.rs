//! The BLS code of release a0e7fcb1, for valid inputs. It makes the same calls to `threshold_crypto` and `pairing` 0.16.

use threshold_crypto::ff::{Field, PrimeField, PrimeFieldRepr};
use threshold_crypto::group::{CurveAffine, CurveProjective, EncodedPoint};
use threshold_crypto::pairing::{Engine, PairingCurveAffine};
use threshold_crypto::poly::Poly;
use threshold_crypto::{
    Ciphertext, DecryptionShare, Fr, FrRepr, G1Affine, G2Affine, IntoFr, PEngine, PublicKeySet, SecretKeyShare, hash_g2,
};
use tiny_keccak::{Hasher, Sha3};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::{Digest, hash};

pub fn secret(big_endian: &[u8]) -> SecretKeyShare {
    let mut limbs = FrRepr::default();
    limbs.read_be(big_endian).unwrap();
    SecretKeyShare::from_mut(&mut Fr::from_repr(limbs).unwrap())
}

/// Signs a state root, combines `shares` and verifies the result. Returns the share and the signature.
pub fn state_root(key: G1Affine, secret: &SecretKeyShare, head: &Digest, shares: &[(Fr, Vec<u8>)]) -> [Vec<u8>; 2] {
    let point = hash_g2(hash("torrens v1 head signature", &[&head.0]).0).into_affine();
    let share = secret.sign_g2(point).to_bytes().to_vec();
    let signature = encode(combination(shares.iter().map(|(by, share)| (*by, decode_on_curve::<G2Affine>(share)))));
    assert!(pairings_cancel(&[(key, point), (negated(G1Affine::one()), decode(&signature))]));
    [share, signature]
}

pub struct Sealed {
    inner: Ciphertext,
    u: G1Affine,
    w: G2Affine,
    point: G2Affine,
}

impl Sealed {
    /// Decodes a ciphertext, and hashes it to the curve.
    pub fn new(bytes: &[u8]) -> Self {
        let (u, w, v) = (&bytes[..48], &bytes[48..144], &bytes[144..]);
        let length = postcard::to_vec(&v.len()).unwrap();
        let inner: Ciphertext = postcard::from_bytes(&[u, &length[..], v, w].concat()).unwrap();
        let (mut sha3, mut digest) = (Sha3::v256(), [0u8; 32]);
        sha3.update(v);
        sha3.finalize(&mut digest);
        let point = hash_g2([&digest[..], u].concat()).into_affine();
        Self { inner, u: decode_on_curve(u), w: decode_on_curve(w), point }
    }

    /// Validates the ciphertexts together, with 128-bit coefficients of which the first is 1.
    pub fn check_all(ciphertexts: &[Vec<u8>]) -> Vec<Self> {
        let all: Vec<Self> = ciphertexts.iter().map(|bytes| Self::new(bytes)).collect();
        let seed = hash("torrens v1 ciphertexts", &ciphertexts.iter().map(Vec::as_slice).collect::<Vec<_>>());
        let coefficient = |at: u32| {
            let drawn = hash("torrens v1 coefficient", &[&seed.0, &at.to_be_bytes()]).0;
            let limb = |at: usize| u64::from_le_bytes(drawn.as_chunks::<8>().0[at]);
            if at == 0 { Fr::one() } else { Fr::from_repr(FrRepr([limb(0), limb(1), 0, 0])).unwrap() }
        };
        let terms: Vec<(Fr, &Self)> = (0..).map(coefficient).zip(&all).collect();
        let mut pairs = vec![(negated(G1Affine::one()), combination(terms.iter().map(|(by, one)| (*by, one.w))))];
        pairs.extend(terms.iter().map(|(by, one)| (combination([(*by, one.u)]), one.point)));
        assert!(pairings_cancel(&pairs));
        all
    }

    pub fn share(&self, secret: &SecretKeyShare) -> Vec<u8> {
        let share = postcard::to_vec(&secret.decrypt_share_no_verify(&self.inner)).unwrap();
        encode(decode_on_curve::<G1Affine>(&share))
    }

    pub fn open(&self, key: G1Affine, shares: &[(Fr, Vec<u8>)]) -> Vec<u8> {
        let whole = combination(shares.iter().map(|(by, share)| (*by, decode::<G1Affine>(share))));
        assert!(pairings_cancel(&[(whole, self.point), (negated(key), self.w)]));
        let share: DecryptionShare = postcard::from_bytes(&encode(whole)).unwrap();
        PublicKeySet::from(Poly::one().commitment()).decrypt([(0u64, &share)], &self.inner).unwrap()
    }
}

/// Pairs each encoded share with its Lagrange coefficient.
pub fn weighted<S>(shares: &[(ReplicaId, S)], encode: impl Fn(&S) -> Vec<u8>) -> Vec<(Fr, Vec<u8>)> {
    let abscissa = |id: &ReplicaId| (u64::from(id.0) + 1).into_fr();
    let coefficient = |own: &ReplicaId| {
        let mut product = Fr::one();
        for (other, _) in shares.iter().filter(|(other, _)| other != own) {
            let mut difference = abscissa(other);
            difference.sub_assign(&abscissa(own));
            product.mul_assign(&abscissa(other));
            product.mul_assign(&difference.inverse().unwrap());
        }
        product
    };
    shares.iter().map(|(id, share)| (coefficient(id), encode(share))).collect()
}

pub fn decode<P: CurveAffine>(bytes: &[u8]) -> P {
    compressed::<P>(bytes).into_affine().unwrap()
}

fn decode_on_curve<P: CurveAffine>(bytes: &[u8]) -> P {
    compressed::<P>(bytes).into_affine_unchecked().unwrap()
}

fn compressed<P: CurveAffine>(bytes: &[u8]) -> P::Compressed {
    let mut compressed = P::Compressed::empty();
    compressed.as_mut().copy_from_slice(bytes);
    compressed
}

fn encode<P: CurveAffine>(point: P) -> Vec<u8> {
    point.into_compressed().as_ref().to_vec()
}

fn negated(mut point: G1Affine) -> G1Affine {
    point.negate();
    point
}

fn combination<P: CurveAffine>(terms: impl IntoIterator<Item = (Fr, P)>) -> P
where
    Fr: Into<<P::Scalar as PrimeField>::Repr>,
{
    let mut sum = P::Projective::zero();
    for (coefficient, point) in terms {
        sum.add_assign(&point.mul(coefficient));
    }
    sum.into_affine()
}

fn pairings_cancel(pairs: &[(G1Affine, G2Affine)]) -> bool {
    let prepared: Vec<_> = pairs.iter().map(|(left, right)| (left.prepare(), right.prepare())).collect();
    let terms: Vec<_> = prepared.iter().map(|(left, right)| (left, right)).collect();
    PEngine::final_exponentiation(&PEngine::miller_loop(&terms)).is_some_and(|product| product == Field::one())
}
