//! Fault-attack countermeasures for signature shares that are computed without a proof.
//!
//! They do not detect a corrupted modulus, so the caller compares it with the loaded value before it releases a share.
//!
//! Specification: `docs/auditors/cryptography.md#rsa-fault-checks`.

use crypto_bigint::modular::{FixedMontyForm, FixedMontyParams};
use crypto_bigint::{Limb, NonZero, Odd, Uint};
use torrens_powers::Power;
use zeroize::Zeroizing;

use super::number::{Element, LIMBS};
use super::{RsaPublic, RsaSecret};

/// r, the largest safe prime below 2⁶⁴.
const PRIME: u64 = 0xffff_ffff_ffff_fa43;

/// `s_i` mod r − 1.
pub(super) fn residue(exponent: &Uint<LIMBS>) -> Zeroizing<Uint<1>> {
    Zeroizing::new(remainder(exponent, PRIME - 1))
}

/// Computes `base^{s_i}` modulo N. Returns `None` if Shamir's check detects a fault.
pub(super) fn power(public: &RsaPublic, base: &Element, secret: &RsaSecret) -> Option<Uint<LIMBS>> {
    let prime = Uint::<1>::from_u64(PRIME);
    let modulus = public.modulus.0.resize::<{ LIMBS + 1 }>().wrapping_mul(&prime);
    let ring = FixedMontyParams::new_vartime(Odd::new(modulus).expect("a product of odd numbers"));
    let base = base.retrieve();
    let power = FixedMontyForm::new(&base.resize(), &ring).to_the(secret.exponent()).retrieve();

    let small = FixedMontyParams::new_vartime(Odd::new(prime).expect("a prime above 2"));
    let expected = FixedMontyForm::new(&remainder(&base, PRIME), &small).to_the(secret.residue()).retrieve();
    let modulus = NonZero::new(public.modulus.0).expect("a value's modulus is odd");
    (remainder(&power, PRIME) == expected).then(|| power.rem(&modulus))
}

fn remainder<const LIMBS: usize>(number: &Uint<LIMBS>, divisor: u64) -> Uint<1> {
    Uint::from(number.rem_limb(NonZero::new(Limb::from(divisor)).expect("r and r − 1 are not zero")))
}
