//! The proof that commitments hold products.
//!
//! Specification: `docs/auditors/cryptography.md#product-proof`.

use zeroize::Zeroizing;

use super::curve::{
    G, H, Opening, POINT_BYTES, Point, Scalar, Stream, decode_points, decode_scalar, encode_points, encode_scalar,
};
use super::sum::public_sum;
use crate::crypto::dealing::SHARE_BYTES;
use crate::crypto::digest::Digest;

/// The openings of A, B and C.
pub(super) struct Witness<'a> {
    pub factor: &'a Scalar,
    pub masked: &'a Opening,
    pub product: &'a Opening,
}

/// The two products of one presignature, which have the same B.
pub(super) struct Statement {
    /// The first product's A. The second's is the dealer's share of the key.
    pub factor: Point,
    pub masked: Point,
    pub products: [Point; 2],
}

/// `context` must determine all statements. The proof is every T and U, followed by every y and w.
pub(super) fn prove(context: &Digest, witnesses: &[Witness<'_>], rng: &mut Stream) -> Vec<u8> {
    let mut draw = || Zeroizing::new(witnesses.iter().map(|_| rng.scalar()).collect::<Vec<_>>());
    let (ts, us) = (draw(), draw());
    let nonces = || witnesses.iter().zip(ts.iter().zip(us.iter()));
    let open = |(witness, (t, u)): (&Witness<'_>, (&Scalar, &Scalar))| {
        witness.masked.times(t).plus(&Opening { value: Scalar::ZERO, blinding: *u })
    };
    let openings = Zeroizing::new(nonces().map(open).collect::<Vec<_>>());
    let points = G.times_all(&ts).into_iter().zip(Opening::commit_all(openings.iter()));
    let mut proof = encode_points(points.flat_map(<[_; 2]>::from));
    let e = challenge(context, &proof);
    for (Witness { factor, masked, product }, (t, u)) in nonces() {
        let z = Zeroizing::new(product.blinding - masked.blinding * *factor);
        proof.extend(*encode_scalar(&(e * *factor + t)));
        proof.extend(*encode_scalar(&(e * *z + u)));
    }
    proof
}

pub(super) fn verify(context: &Digest, key: Point, statements: &[Statement], proof: &[u8]) -> bool {
    let count = 4 * statements.len();
    let parts = proof.split_at_checked(count * POINT_BYTES).filter(|(_, rest)| rest.len() == count * SHARE_BYTES);
    let Some((first, second)) = parts else { return false };
    let responses: Option<Vec<Scalar>> = second.as_chunks().0.iter().map(decode_scalar).collect();
    let (Some(nonces), Some(responses)) = (decode_points(first, count), responses) else { return false };
    let e = challenge(context, first);
    let mut weights = Stream::new("torrens v1 ecdsa proof weights", &[&context.0, proof]);
    let (mut of_g, mut of_h, mut of_key) = (Scalar::ZERO, Scalar::ZERO, Scalar::ZERO);
    // The terms that e multiplies are summed first, so that their scalars stay short.
    let (mut terms, mut times_e) = (Vec::new(), Vec::new());
    for (index, statement) in statements.iter().enumerate() {
        let mut of_masked = Scalar::ZERO;
        for side in 0..2 {
            let at = 4 * index + 2 * side;
            let (left, right, y, w) = (weights.weight(), weights.weight(), responses[at], responses[at + 1]);
            terms.extend([(nonces[at], left), (nonces[at + 1], right)]);
            times_e.push((statement.products[side], right));
            if side == 0 {
                times_e.push((statement.factor, left));
            } else {
                of_key += left;
            }
            of_g -= left * y;
            of_masked -= right * y;
            of_h -= right * w;
        }
        terms.push((statement.masked, of_masked));
    }
    terms.extend([(G.base(), of_g), (H.base(), of_h), (key, of_key * e), (public_sum(&times_e), e)]);
    public_sum(&terms) == Point::IDENTITY
}

fn challenge(context: &Digest, nonces: &[u8]) -> Scalar {
    Stream::new("torrens v1 ecdsa product challenge", &[&context.0, nonces]).scalar()
}
