//! A 32-byte form for some P-256 public keys, for files that have room only for an Ed25519 key.
//!
//! Specification: `docs/auditors/cryptography.md#short-p-256-keys`.

use p256::elliptic_curve::sec1::{FromSec1Point, ToSec1Point};
use p256::{AffinePoint, ProjectivePoint, Sec1Point};

use super::Point;
use crate::crypto::ed25519::PublicKey;

/// The DNSSEC algorithm number of ECDSA P-256.
const MARK: u8 = 13;
/// SEC 1 §2.3.3 tags.
const EVEN: u8 = 2;
const UNCOMPRESSED: u8 = 4;

fn is_marked(x: &[u8; 32]) -> bool {
    x[0] == MARK && !PublicKey(*x).is_usable()
}

fn decode(tag: u8, coordinates: &[u8]) -> Option<AffinePoint> {
    AffinePoint::from_sec1_point(&Sec1Point::from_bytes([&[tag], coordinates].concat()).ok()?).into()
}

fn encode(point: &AffinePoint) -> Option<Point> {
    Point::from_sec1(point.to_sec1_point(false).as_bytes())
}

/// The short form of `key`, if it has one.
pub fn shorten(key: &Point) -> Option<[u8; 32]> {
    let x = key.0.first_chunk()?;
    (key.0[63].is_multiple_of(2) && is_marked(x)).then_some(*x)
}

/// The key that has this short form. `None` for every usable Ed25519 key.
pub fn expand(short: &[u8; 32]) -> Option<Point> {
    is_marked(short).then(|| encode(&decode(EVEN, short)?))?
}

/// The smallest k for which `key` + k·G has a short form. `None` if `key` is not on the curve.
pub fn offset(key: &Point) -> Option<u64> {
    let mut point = ProjectivePoint::from(decode(UNCOMPRESSED, &key.0)?);
    (0..).find(|_| {
        let is_short = encode(&point.to_affine()).is_some_and(|key| shorten(&key).is_some());
        point += ProjectivePoint::GENERATOR;
        is_short
    })
}

#[cfg(test)]
mod tests {
    use p256::Scalar;

    use super::*;
    use crate::crypto::ed25519::SecretKey;

    #[test]
    fn a_shifted_key_survives_its_short_form() {
        let key = |secret: u64| encode(&(ProjectivePoint::GENERATOR * Scalar::from(secret)).to_affine()).unwrap();
        for secret in (1..9).map(|seed| seed << 40) {
            let shifted = key(secret + offset(&key(secret)).unwrap());
            assert!(expand(&shorten(&shifted).unwrap()) == Some(shifted));
            assert_eq!(offset(&shifted), Some(0));
        }
        assert_eq!(offset(&Point([1; 64])), None);
    }

    #[test]
    fn no_ed25519_key_is_taken_for_a_short_form() {
        let keys = (0..4096u16).map(|seed| {
            let mut bytes = [0; 32];
            bytes[..2].copy_from_slice(&seed.to_be_bytes());
            SecretKey::from_seed(&bytes).public().0
        });
        let marked: Vec<_> = keys.filter(|key| key[0] == MARK).collect();
        assert!(marked.len() > 4 && marked.iter().all(|key| expand(key).is_none()));
    }
}
