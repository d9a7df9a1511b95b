//! Differential tests of the `blst` arithmetic against `threshold_crypto`, which earlier releases use.

use ::group::CurveAffine;
use blstrs::{G1Affine, G2Affine, Scalar};
use proptest::prelude::*;
use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore, SeedableRng};
use threshold_crypto as old;
use threshold_crypto::ff::{Field as _, PrimeField, PrimeFieldRepr};
use threshold_crypto::group::{CurveAffine as OldAffine, CurveProjective, EncodedPoint};

use super::group::{combination, decode, decode_on_curve, multiply, pairings_cancel};
use super::heads::{self, HeadShare};
use super::scalar::Element;
use super::sealing::{self, Ciphertext};
use super::tests::{hostile, outside};
use crate::codec;
use crate::committee::Committee;
use crate::crypto::digest::{Digest, hash};
use crate::crypto::lsss::Field;
use crate::limits::SEALED_PADDING;

/// The cofactor of G2, divided by 13² and by 23².
const WITHOUT_13: &str = "8d5fc7522f6c4d5a3c5663541d68b60a5f9bdc250555d81be2a9b0c6483045a5\
    b213dcb71085945e0aef29c5e8629edf4046db800a8373336b3150941cfdd";
const WITHOUT_23: &str = "2d2a367b86ae74a8af1a258a2d34cf3528b4f0309b1c647efceb33a28d243b07\
    71fe9a3b739d5ddb42e36473f96c739a13152f610a9e2359fc03a804bb595";

/// Adapts a generator to `rand_core` 0.5.
struct OldRng(ChaCha20Rng);

impl rand_core_05::RngCore for OldRng {
    fn next_u32(&mut self) -> u32 {
        self.0.next_u32()
    }

    fn next_u64(&mut self) -> u64 {
        self.0.next_u64()
    }

    fn fill_bytes(&mut self, bytes: &mut [u8]) {
        self.0.fill_bytes(bytes);
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), rand_core_05::Error> {
        self.0.fill_bytes(bytes);
        Ok(())
    }
}

fn old_scalar(bytes: &[u8; 32]) -> Option<old::Fr> {
    let mut limbs = old::FrRepr::default();
    limbs.read_be(&bytes[..]).unwrap();
    old::Fr::from_repr(limbs).ok()
}

fn converted(scalar: Element) -> old::Fr {
    old_scalar(&scalar.to_bytes()).unwrap()
}

fn old_point<P: OldAffine>(bytes: &[u8]) -> P::Compressed {
    let mut compressed = P::Compressed::empty();
    compressed.as_mut().copy_from_slice(bytes);
    compressed
}

/// Decodes U ‖ W ‖ V.
pub fn ciphertext(bytes: &[u8]) -> Option<old::Ciphertext> {
    let (u, w, v) = (&bytes[..48], &bytes[48..144], &bytes[144..]);
    postcard::from_bytes(&[u, &postcard::to_vec(&v.len()).unwrap(), v, w].concat()).ok()
}

/// Multiplies an encoded point of G2.
pub fn sign(scalar: Element, point: &[u8]) -> [u8; 96] {
    let point = old_point::<old::G2Affine>(point).into_affine().unwrap();
    old::SecretKeyShare::from_mut(&mut converted(scalar)).sign_g2(point).to_bytes()
}

/// Both libraries accept the same bytes as the same point. Returns whether it is on the curve, and in the subgroup.
fn compare_decoding<New: CurveAffine, Old: OldAffine>(bytes: &[u8]) -> (bool, bool) {
    let new = |point: Option<New>| point.map(|point| point.to_bytes().as_ref().to_vec());
    let old = |point: Option<Old>| point.filter(|it| !it.is_zero()).map(|it| it.into_compressed().as_ref().to_vec());
    let (on_curve, in_subgroup) = (new(decode_on_curve(bytes)), new(decode(bytes)));
    assert_eq!(in_subgroup, old(old_point::<Old>(bytes).into_affine().ok()), "{bytes:?}");
    assert!(on_curve.as_ref().is_none_or(|again| again == bytes), "{bytes:?}");
    // Only shares in G2 are decoded without the subgroup check. In G1, `blst` rejects the points of order 3 even then.
    if bytes.len() == 96 {
        assert_eq!(on_curve, old(old_point::<Old>(bytes).into_affine_unchecked().ok()), "{bytes:?}");
    }
    (on_curve.is_some(), in_subgroup.is_some())
}

fn compare_encodings<New: CurveAffine<Scalar = Scalar>, Old: OldAffine>() {
    let rng = &mut ChaCha20Rng::seed_from_u64(1);
    let valid = multiply(New::generator(), &Element::random(rng).0).to_bytes().as_ref().to_vec();
    let mut cases = hostile(&valid, outside::<Old>());
    // Small coordinates, which include the points of order 3 in G1, and coordinates around the modulus.
    let mut modulus = Vec::new();
    old::pairing::bls12_381::Fq::char().write_be(&mut modulus).unwrap();
    for at in (0..valid.len()).step_by(48) {
        for last in 0..8 {
            let mut small = vec![0; valid.len()];
            small[at + 47] = last;
            let mut large = vec![0; valid.len()];
            large[at..at + 48].copy_from_slice(&modulus);
            large[at + 47] += last;
            large[at + 47] -= 2;
            cases.extend([small, large]);
        }
    }
    cases.push(valid.clone());
    for _ in 0..16 {
        let mut random = valid.clone();
        rng.fill_bytes(&mut random[valid.len() - 32..]);
        cases.push(random);
    }
    let mut seen = std::collections::BTreeSet::new();
    for mut bytes in cases {
        for flags in 0..8 {
            bytes[0] = (bytes[0] & 0x1f) | (flags << 5);
            seen.insert(compare_decoding::<New, Old>(&bytes));
        }
    }
    assert_eq!(Vec::from_iter(seen), [(false, false), (true, false), (true, true)]);
}

#[test]
fn both_libraries_reject_the_same_encodings() {
    compare_encodings::<G1Affine, old::G1Affine>();
    compare_encodings::<G2Affine, old::G2Affine>();
}

/// A point whose order is a power of `prime`. `rest` is the cofactor without that prime's powers, in hexadecimal.
fn torsion<P: CurveAffine<Scalar = Scalar>>(prime: u64, rest: &str) -> P {
    let times = |point: P, by: Scalar| combination([(by, point)]);
    let on_curve = (1..=u8::MAX).filter_map(|x| {
        let mut bytes = vec![0; P::Repr::default().as_ref().len()];
        (bytes[0], bytes[47]) = (0x80, x);
        decode_on_curve::<P>(&bytes)
    });
    let mut points = on_curve.map(|point| {
        // The order of the subgroup is not a scalar, so it is split into two.
        let point = combination([(-Scalar::from(1), point), (Scalar::from(1), point)]);
        let digits = rest.chars().map(|digit| Scalar::from(u64::from(digit.to_digit(16).unwrap())));
        digits.fold(P::identity(), |sum, digit| combination([(Scalar::from(16), sum), (digit, point)]))
    });
    let point = points.find(|point| *point != P::identity()).unwrap();
    assert_eq!(times(point, Scalar::from(prime * prime)), P::identity());
    point
}

/// The libraries check the subgroup by different methods.
#[test]
fn both_libraries_reject_a_component_of_low_order() {
    fn check<New: CurveAffine<Scalar = Scalar>, Old: OldAffine>(prime: u64, rest: &str) {
        let point = combination([New::generator(), torsion(prime, rest)].map(|point| (Scalar::from(1), point)));
        assert_eq!(compare_decoding::<New, Old>(point.to_bytes().as_ref()), (true, false), "{prime}");
    }
    check::<G1Affine, old::G1Affine>(3, "13242eaac71ca0722eaae38e55558e39");
    check::<G1Affine, old::G1Affine>(11, "797dfbc5773068627ab75c63702343");
    check::<G2Affine, old::G2Affine>(13, WITHOUT_13);
    check::<G2Affine, old::G2Affine>(23, WITHOUT_23);
}

/// Earlier releases accept such shares too, because they check only the combination.
#[test]
fn shares_whose_components_of_low_order_cancel_are_combined() {
    let (public, secrets) = heads::deal(&Committee::new(4).unwrap(), &mut ChaCha20Rng::seed_from_u64(3));
    let (head, torsion) = (Digest([1; 32]), torsion::<G2Affine>(13, WITHOUT_13));
    let mut shares: Vec<_> = secrets[..3].iter().map(|secret| (secret.index(), secret.sign(&head))).collect();
    let signature = public.combine(&head, &shares).unwrap();
    // The Lagrange coefficients of the first and the third share are 3 and 1.
    for (at, factor) in [(0, 1), (2, 13 * 13 - 3)] {
        let share = decode(&codec::encode(&shares[at].1)).unwrap();
        let share = combination([(Scalar::from(1), share), (Scalar::from(factor), torsion)]);
        shares[at].1 = HeadShare::from_bytes(&share.to_compressed());
        assert!(!public.verify_share(shares[at].0, &head, &shares[at].1));
    }
    assert_eq!(public.combine(&head, &shares), Some(signature));
}

#[test]
fn the_identity_pairs_to_one() {
    let (g1, g2) = (G1Affine::generator(), G2Affine::generator());
    assert!(pairings_cancel(&[(G1Affine::identity(), g2), (g1, G2Affine::identity())]));
    assert!(!pairings_cancel(&[(G1Affine::identity(), g2), (g1, g2)]));
}

#[test]
fn both_libraries_draw_the_same_scalars() {
    let mut rng = ChaCha20Rng::seed_from_u64(2);
    let mut old_rng = OldRng(rng.clone());
    // About one draw in ten is rejected.
    for _ in 0..1000 {
        assert_eq!(converted(Element::random(&mut rng)), old::Fr::random(&mut old_rng));
    }
}

#[test]
fn both_libraries_reject_the_same_scalars() {
    let largest = *Element::zero().minus(&Element::one()).to_bytes();
    let above = |by: u8| std::array::from_fn(|at| largest[at] + if at == 31 { by } else { 0 });
    for (bytes, is_valid) in
        [([0; 32], true), (largest, true), (above(1), false), (above(2), false), ([255; 32], false)]
    {
        assert_eq!(Element::from_bytes(&bytes).map(converted), old_scalar(&bytes));
        assert_eq!(old_scalar(&bytes).is_some(), is_valid);
    }
}

fn scalars() -> impl Strategy<Value = Element> {
    prop_oneof![
        (0..3u64).prop_map(Element::from_u64),
        (1..3u64).prop_map(|small| Element::zero().minus(&Element::from_u64(small))),
        any::<u64>().prop_map(|seed| Element::random(&mut ChaCha20Rng::seed_from_u64(seed))),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(32))]

    #[test]
    fn scalar_arithmetic_matches(left in scalars(), right in scalars()) {
        let [mut sum, mut difference, mut product] = [converted(left); 3];
        sum.add_assign(&converted(right));
        difference.sub_assign(&converted(right));
        product.mul_assign(&converted(right));
        let ours = [left.plus(&right), left.minus(&right), left.times(&right)];
        prop_assert_eq!(ours.map(converted), [sum, difference, product]);
        prop_assert_eq!(left.inverse().map(converted), converted(left).inverse());
    }

    #[test]
    fn multiplication_matches(scalar in scalars()) {
        let old = old::G1Affine::one().mul(converted(scalar)).into_affine().into_compressed();
        prop_assert_eq!(&multiply(G1Affine::generator(), &scalar.0).to_compressed()[..], old.as_ref());
        let point = G2Affine::generator();
        prop_assert_eq!(multiply(point, &scalar.0).to_compressed(), sign(scalar, &point.to_compressed()));
    }

    /// The points repeat, and one of them is outside the subgroup.
    #[test]
    fn combinations_match(terms in prop::collection::vec((scalars(), 0..2usize), 0..4)) {
        let points = [G2Affine::generator().to_compressed().to_vec(), outside::<old::G2Affine>()];
        let mut expected = old::G2::zero();
        for &(scalar, at) in &terms {
            let point = old_point::<old::G2Affine>(&points[at]).into_affine_unchecked().unwrap();
            expected.add_assign(&point.mul(converted(scalar)));
        }
        let sum: G2Affine = combination(terms.iter().map(|&(scalar, at)| (scalar.0, decode_on_curve(&points[at]).unwrap())));
        let expected = expected.into_affine().into_compressed();
        prop_assert_eq!(&sum.to_compressed()[..], expected.as_ref());
    }

    #[test]
    fn ciphertexts_and_decryption_shares_match(seed: u64, blocks in 1..4usize) {
        let rng = &mut ChaCha20Rng::seed_from_u64(seed);
        let (public, secrets) = sealing::deal(&Committee::new(4).unwrap(), rng);
        let (key, mut message, mut fresh) = (public.key().to_bytes(), vec![0; blocks * SEALED_PADDING], [0; 32]);
        rng.fill_bytes(&mut message);
        rng.clone().fill_bytes(&mut fresh);
        let sealed = public.key().seal(&message, rng).to_bytes();
        let mut old_rng = OldRng(ChaCha20Rng::from_seed(hash("torrens v1 seal randomness", &[&fresh, &key, &message]).0));
        let expected = old::PublicKey::from_bytes(key).unwrap().encrypt_with_rng(&mut old_rng, &message);
        prop_assert_eq!(ciphertext(&sealed), Some(expected.clone()));

        let share = secrets[0].share(&Ciphertext::from_bytes(&sealed).unwrap().check().unwrap());
        let mut scalar = old_scalar(secrets[0].to_bytes()[1..].try_into().unwrap()).unwrap();
        let expected = old::SecretKeyShare::from_mut(&mut scalar).decrypt_share(&expected).unwrap();
        prop_assert_eq!(&codec::encode(&share)[1..], postcard::to_vec(&expected).unwrap());
    }
}
