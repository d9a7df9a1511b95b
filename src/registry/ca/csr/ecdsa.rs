//! ECDSA verification (FIPS 186-5 §6.4.2) over a given digest, for CSRs signed with SHA-512, which `ring` does not offer.
//!
//! All values are public, so the arithmetic need not run in constant time. It is used only for a CSR's proof of possession.

use crypto_bigint::modular::{FixedMontyForm, FixedMontyParams};
use crypto_bigint::{Odd, Uint};
use x509_cert::der::Decode;
use x509_cert::der::asn1::UintRef;

use crate::ca::public_key::Curve;

/// A point in homogeneous projective coordinates. The identity is (0 : 1 : 0).
type Point<const LIMBS: usize> = [FixedMontyForm<LIMBS>; 3];

/// Verifies a DER signature. `key` is an uncompressed point that is known to be on the curve.
pub(super) fn verify<const LIMBS: usize>(curve: &Curve<LIMBS>, key: &[u8], digest: &[u8], signature: &[u8]) -> bool {
    let check = || {
        let size = Uint::<LIMBS>::BYTES;
        let (x, y) = key.get(1..)?.split_at_checked(size)?;
        let [r, s] = <[UintRef<'_>; 2]>::try_from(Vec::from_der(signature).ok()?).ok()?;
        let in_range = |value: &Uint<LIMBS>| *value != Uint::ZERO && *value < curve.order;
        let (r, s) = (integer(r.as_bytes()).filter(in_range)?, integer(s.as_bytes()).filter(in_range)?);

        let scalars = FixedMontyParams::new_vartime(Odd::new(curve.order).into_option()?);
        let scalar = |value: &Uint<LIMBS>| FixedMontyForm::new(value, &scalars);
        let truncated = integer(digest.get(..size).unwrap_or(digest))?;
        let inverse = scalar(&s).invert_vartime().into_option()?;
        let [u, v] = [truncated, r].map(|value| scalar(&value).mul(&inverse).retrieve());

        let field = FixedMontyParams::new_vartime(Odd::new(curve.p).into_option()?);
        let point = |coordinates: [Uint<LIMBS>; 3]| coordinates.map(|value| FixedMontyForm::new(&value, &field));
        let b = FixedMontyForm::new(&curve.b, &field);
        let generator = point([curve.generator[0], curve.generator[1], Uint::ONE]);
        let key = point([integer(x)?, integer(y)?, Uint::ONE]);
        let both = add(&generator, &key, &b);
        let mut sum = point([Uint::ZERO, Uint::ONE, Uint::ZERO]);
        for bit in (0..Uint::<LIMBS>::BITS).rev() {
            sum = add(&sum, &sum, &b);
            sum = match (u.bit_vartime(bit), v.bit_vartime(bit)) {
                (false, false) => sum,
                (true, false) => add(&sum, &generator, &b),
                (false, true) => add(&sum, &key, &b),
                (true, true) => add(&sum, &both, &b),
            };
        }
        // The identity has no inverse of z, and is rejected here.
        let affine_x = sum[0].mul(&sum[2].invert_vartime().into_option()?).retrieve();
        Some(scalar(&affine_x).retrieve() == r)
    };
    check().unwrap_or(false)
}

/// Reads a big-endian integer, or returns `None` if it does not fit.
fn integer<const LIMBS: usize>(bytes: &[u8]) -> Option<Uint<LIMBS>> {
    let padding = vec![0; Uint::<LIMBS>::BYTES.checked_sub(bytes.len())?];
    Some(Uint::from_be_slice(&[padding.as_slice(), bytes].concat()))
}

/// The complete addition law for a = −3 (Renes, Costello and Batina, EUROCRYPT 2016). It also covers doubling and the
/// identity.
fn add<const LIMBS: usize>(p: &Point<LIMBS>, q: &Point<LIMBS>, b: &FixedMontyForm<LIMBS>) -> Point<LIMBS> {
    let triple = |value: FixedMontyForm<LIMBS>| value.double().add(&value);
    let cross = |i: usize, j: usize| p[i].mul(&q[j]).add(&p[j].mul(&q[i]));
    let [xx, yy, zz] = [0, 1, 2].map(|i| p[i].mul(&q[i]));
    let (xy, yz, xz) = (cross(0, 1), cross(1, 2), cross(0, 2));
    let t = triple(xz.sub(&b.mul(&zz)));
    let (plus, minus) = (yy.add(&t), yy.sub(&t));
    let u = triple(b.mul(&xz).sub(&xx).sub(&triple(zz)));
    let v = triple(xx.sub(&zz));
    [xy.mul(&plus).sub(&yz.mul(&u)), plus.mul(&minus).add(&v.mul(&u)), yz.mul(&minus).add(&xy.mul(&v))]
}

#[cfg(test)]
mod tests {
    use ring::digest::{SHA256, SHA384, digest};
    use ring::rand::SystemRandom;
    use ring::signature::{ECDSA_P256_SHA256_ASN1_SIGNING, ECDSA_P384_SHA384_ASN1_SIGNING, EcdsaKeyPair, KeyPair};
    use x509_cert::der::Encode;

    use super::*;
    use crate::ca::public_key::{P256, P384};

    #[test]
    fn accepts_the_signatures_of_ring_and_no_others() {
        type Verify = fn(&[u8], &[u8], &[u8]) -> bool;
        let cases: [(_, _, Verify); 2] = [
            (&ECDSA_P256_SHA256_ASN1_SIGNING, &SHA256, |key, digest, signature| verify(&P256, key, digest, signature)),
            (&ECDSA_P384_SHA384_ASN1_SIGNING, &SHA384, |key, digest, signature| verify(&P384, key, digest, signature)),
        ];
        let rng = SystemRandom::new();
        for (algorithm, hash, verify) in cases {
            let generate = || EcdsaKeyPair::generate_pkcs8(algorithm, &rng).unwrap();
            let [pair, other] =
                [(); 2].map(|()| EcdsaKeyPair::from_pkcs8(algorithm, generate().as_ref(), &rng).unwrap());
            let (key, signature) = (pair.public_key().as_ref(), pair.sign(&rng, b"message").unwrap());
            let (signed, signature) = (digest(hash, b"message"), signature.as_ref());
            assert!(verify(key, signed.as_ref(), signature), "{key:02x?} {signature:02x?}");
            assert!(!verify(key, digest(hash, b"other").as_ref(), signature));
            assert!(!verify(other.public_key().as_ref(), signed.as_ref(), signature));
            assert!(!verify(key, signed.as_ref(), &[signature, &[0]].concat()));
            assert!((0..signature.len()).all(|length| !verify(key, signed.as_ref(), &signature[..length])));
        }
    }

    #[test]
    fn rejects_integers_out_of_range_and_a_sum_at_infinity() {
        let bytes = |value: crypto_bigint::U256| value.to_be_bytes().to_vec();
        let key = [vec![4], bytes(P256.generator[0]), bytes(P256.generator[1])].concat();
        let encode = |r: &[u8], s: &[u8]| vec![UintRef::new(r).unwrap(), UintRef::new(s).unwrap()].to_der().unwrap();
        // With the private key 1 and the nonce 1, r is the generator's x and s is r + digest.
        let r = bytes(P256.generator[0]);
        assert!(verify(&P256, &key, &[0; 32], &encode(&r, &r)));
        let order = bytes(P256.order);
        for wrong in [&[0][..], &order, &[1; 33]] {
            assert!(!verify(&P256, &key, &[0; 32], &encode(wrong, &r)));
            assert!(!verify(&P256, &key, &[0; 32], &encode(&r, wrong)));
        }
        assert!(!verify(&P256, &key, &bytes(P256.order.wrapping_sub(&P256.generator[0])), &encode(&r, &[1])));
    }
}
