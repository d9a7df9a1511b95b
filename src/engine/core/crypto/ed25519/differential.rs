//! Compares our arithmetic with dalek's. Its field is private, so ours is compared with `crypto-bigint`.

use crypto_bigint::U256;
use curve25519_dalek::Scalar;
use curve25519_dalek::constants::EIGHT_TORSION;
use curve25519_dalek::edwards::{CompressedEdwardsY, EdwardsPoint};
use curve25519_dalek::traits::IsIdentity;
use ed25519_dalek::{Verifier, VerifyingKey};
use proptest::collection::vec;
use proptest::prelude::*;
use sha2::{Digest, Sha512};

use super::field::{Element, inverses};
use super::multiples::Multiples;
use super::points::{Point, addends, encode_all};
use super::{FrequentKey, PublicKey, Signature};
use crate::crypto::dealing::{Edwards, Group};
use crate::crypto::frost::NonceCommitment;
use crate::crypto::generators::{ED25519_ORDER, check, ed25519_scalars, integers, little_endian};

const PRIME: U256 = U256::from_be_hex("7fffffffffffffffffffffffffffffffffffffffffffffffffffffffffffffed");

/// Points of every order, each with the logarithm of its prime-order component.
fn points() -> impl Strategy<Value = (Scalar, EdwardsPoint)> {
    (prop_oneof![1 => Just(Scalar::ZERO), 3 => ed25519_scalars()], prop_oneof![Just(0usize), 1..8usize])
        .prop_map(|(scalar, torsion)| (scalar, EdwardsPoint::mul_base(&scalar) + EIGHT_TORSION[torsion]))
}

/// Encoded [`points`], and values of y from p − 1 up with either sign, whose logarithm is given as zero.
fn encodings() -> impl Strategy<Value = (Scalar, [u8; 32])> {
    let high = (prop_oneof![0xec..=0xeeu8, 0xef..=0xffu8], any::<bool>()).prop_map(|(low, sign)| {
        let mut bytes = [0xff; 32];
        (bytes[0], bytes[31]) = (low, if sign { 0xff } else { 0x7f });
        (Scalar::ZERO, bytes)
    });
    prop_oneof![3 => points().prop_map(|(scalar, point)| (scalar, point.compress().0)), 1 => high]
}

fn is_non_canonical(bytes: [u8; 32]) -> bool {
    CompressedEdwardsY(bytes).decompress().is_some_and(|point| point.compress().0 != bytes)
}

fn has_mixed_order(point: EdwardsPoint) -> bool {
    !point.is_small_order() && !point.is_torsion_free()
}

#[test]
fn the_field_matches_integers_modulo_p() {
    let p = PRIME.to_nz_vartime().unwrap();
    check(2048, prop::array::uniform4(integers(PRIME, 51)), |inputs, coverage| {
        let ours = inputs.map(|input| Element::from_bytes(little_endian(input)));
        let [a, b, c, d] = inputs.map(|input| input.rem2k_vartime(255).rem_vartime(&p));
        let (sum, difference) = (a.add_mod(&b, &p), c.sub_mod(&d, &p));
        let (our_sum, our_difference) = (ours[0].plus(&ours[1]), ours[2].minus(&ours[3]));
        let mut results = vec![
            (ours[0], a),
            (ours[0].times(&ours[1]), a.mul_mod(&b, &p)),
            (our_sum.reduced(), sum),
            (our_difference.reduced(), difference),
            (our_sum.times(&our_difference), sum.mul_mod(&difference, &p)),
        ];
        for &(element, expected) in &results {
            assert_eq!((element.to_bytes(), element.is_odd()), (little_endian(expected), expected.bit_vartime(0)));
        }
        results.retain(|(_, expected)| *expected != U256::ZERO);
        let (elements, expected): (Vec<Element>, Vec<U256>) = results.into_iter().unzip();
        for (inverse, value) in inverses(&elements).into_iter().zip(expected) {
            assert_eq!(U256::from_le_slice(&inverse.to_bytes()).mul_mod(&value, &p), U256::ONE);
        }
        coverage.require("unreduced input", inputs[0].rem2k_vartime(255) >= PRIME);
        coverage.require("top bit set", inputs[0].bit_vartime(255));
        coverage.require("sum wraps", sum < a);
        coverage.require("difference wraps", c < d);
        coverage.require("zero difference", c == d);
        let carries = a.wrapping_add(&b) ^ a ^ b;
        coverage.require("carry out of every limb", (1..=5).all(|limb| carries.bit_vartime(51 * limb)));
    });
}

#[test]
fn sums_of_points_match_dalek() {
    // A step without a point uses the sum itself, whose Z is not 1.
    let steps = vec((prop::option::weighted(0.7, points()), any::<bool>()), 1..8);
    check(128, (points(), steps), |((_, mut expected), steps), coverage| {
        let (mut sum, mut sums, mut encoded) = (Point::from(&expected), Vec::new(), Vec::new());
        for (term, subtracts) in steps {
            let (ours, term) = term.map_or((sum, expected), |(_, point)| (Point::from(&point), point));
            coverage.require("identity", term.is_identity());
            coverage.require("small order", term.is_small_order() && !term.is_identity());
            coverage.require("mixed order", has_mixed_order(term));
            coverage.require("doubling", term == expected && !subtracts && !term.is_small_order());
            coverage.require("cancellation", term == expected && subtracts && !term.is_small_order());
            let addend = addends(&[sum, ours])[1];
            if subtracts {
                sum.subtract(&addend);
                expected -= term;
            } else {
                sum.add(&addend);
                expected += term;
            }
            sums.push(sum);
            encoded.push(expected.compress().0);
        }
        assert_eq!(encode_all(&sums), encoded);
    });
}

#[test]
fn tables_of_any_point_match_dalek() {
    check(96, (points(), points(), vec(ed25519_scalars(), 16)), |((_, base), (_, start), scalars), coverage| {
        coverage.require("identity", base.is_identity());
        coverage.require("small order", base.is_small_order() && !base.is_identity());
        coverage.require("mixed order", has_mixed_order(base));
        let table = Multiples::new(&base);
        for scalar in scalars {
            let mut sum = Point::from(&start);
            table.add_to(&mut sum, &scalar);
            assert_eq!(encode_all(&[sum]), [(start + base * scalar).compress().0]);
            coverage.require("zero", scalar == Scalar::ZERO);
            coverage.require("largest scalar", scalar == -Scalar::ONE);
            coverage.require("last entry of a window", scalar.as_bytes()[0] % 64 == 32);
            coverage.require("carry through every window", scalar.as_bytes()[..31] == [0xff; 31]);
        }
    });
}

#[test]
fn the_table_verifier_matches_verify_strict() {
    let attempts = vec((encodings(), any::<[u8; 4]>(), prop::bool::weighted(0.2)), 0..24);
    check(192, (encodings(), attempts), |((secret, key), attempts), coverage| {
        let dalek = VerifyingKey::from_bytes(&key).ok();
        let is_mixed = CompressedEdwardsY(key).decompress().is_some_and(has_mixed_order);
        let is_weak = dalek.is_some_and(|key| key.is_weak());
        coverage.require("non-canonical key", is_non_canonical(key));
        coverage.require("key off the curve", dalek.is_none());
        let (mut signed, mut expected) = (Vec::new(), Vec::new());
        for ((nonce, r), message, is_unreduced) in &attempts {
            let digest = Sha512::new().chain_update(r).chain_update(key).chain_update(message).finalize();
            let challenge = Scalar::from_bytes_mod_order_wide(&digest.into());
            let reduced = (nonce + challenge * secret).to_bytes();
            let unreduced = little_endian(U256::from_le_slice(&reduced).wrapping_add(&ED25519_ORDER));
            let s = if *is_unreduced { unreduced } else { reduced };
            let with = |s| ed25519_dalek::Signature::from_components(*r, s);
            let is_valid = dalek.is_some_and(|key| key.verify_strict(message, &with(s)).is_ok());
            signed.push((&message[..], Signature::new(*r, s)));
            expected.push(is_valid);

            let holds = dalek.is_some_and(|key| key.verify(message, &with(reduced)).is_ok());
            let (known_key, known_r) = (secret != Scalar::ZERO, *nonce != Scalar::ZERO);
            coverage.require("valid", is_valid && !is_mixed);
            coverage.require("valid under a mixed-order key", is_valid && is_mixed);
            coverage.require("only the cofactored equation holds", !holds && known_key && known_r && !is_unreduced);
            coverage.require("valid but for an unreduced s", holds && known_key && known_r && *is_unreduced);
            coverage.require("valid but for a small-order key", holds && is_weak && known_r && !is_unreduced);
            coverage.require("valid but for a small-order R", holds && known_key && !known_r && !is_unreduced);
            coverage.require("non-canonical R", is_non_canonical(*r));
        }
        assert_eq!(FrequentKey::from(PublicKey(key)).verify_all(&signed), expected);
    });
}

#[test]
fn commitments_are_decoded_as_by_dalek_and_frost() {
    check(512, encodings(), |(_, bytes), coverage| {
        let point = CompressedEdwardsY(bytes).decompress();
        let is_large = point.is_some_and(|point| !point.is_small_order());
        let commitment = NonceCommitment { hiding: bytes, binding: bytes };
        assert_eq!(commitment.check().is_ok(), is_large && !is_non_canonical(bytes));
        let has_prime_order = frost_ed25519::VerifyingKey::deserialize(&bytes).is_ok();
        assert_eq!(Edwards::decode(&bytes), point.filter(|_| has_prime_order));
        coverage.require("prime order", has_prime_order);
        coverage.require("mixed order", point.is_some_and(has_mixed_order));
        coverage.require("identity", point.is_some_and(|point| point.is_identity()));
        coverage.require("off the curve", point.is_none());
        coverage.require("non-canonical, small order", is_non_canonical(bytes) && !is_large);
        coverage.require("non-canonical, large order", is_non_canonical(bytes) && is_large);
    });
}
