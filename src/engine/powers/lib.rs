//! Modular exponentiation and primality testing, the operations that dominate the cost of threshold RSA.
//!
//! This is a separate crate only so that it can have its own optimization level. The functions of crypto-bigint are
//! generic, so they are compiled in the crate that instantiates them, at that crate's level. This crate instantiates
//! them for the sizes in use. The workspace builds it at `opt-level = 3` in every profile, whereas the `dev` profile
//! builds its caller, `torrens-core`, at level 2.
#![forbid(unsafe_code)]

use crypto_bigint::modular::FixedMontyForm;
use crypto_bigint::{Odd, Uint};
use crypto_primes::hazmat::MillerRabin;

/// Exponentiation of a number in Montgomery form by an exponent of this type.
pub trait Power<Exponent> {
    /// Constant-time: the running time depends on the width of the exponent's type, not on its value.
    #[must_use]
    fn to_the(&self, exponent: &Exponent) -> Self;

    /// Faster, but variable-time, so the exponent must be public.
    #[must_use]
    fn to_the_public(&self, exponent: &Exponent) -> Self;
}

macro_rules! powers {
    ($($base:literal: $($exponent:literal)*;)*) => {
        $($(
            impl Power<Uint<$exponent>> for FixedMontyForm<$base> {
                fn to_the(&self, exponent: &Uint<$exponent>) -> Self {
                    self.pow(exponent)
                }

                fn to_the_public(&self, exponent: &Uint<$exponent>) -> Self {
                    self.pow_vartime(exponent)
                }
            }
        )*)*
    };
}

// Each line has the size of a base, then the sizes of its exponents, in 64-bit limbs.
powers! {
    1: 1;
    32: 1 2 4 16 32 40;
    33: 32;
}

/// A candidate for the Miller–Rabin test.
pub trait Candidate {
    /// Whether the number is a strong probable prime to base 2. All primes pass, and very few composites.
    fn may_be_prime(self) -> bool;
}

macro_rules! candidates {
    ($($limbs:literal)*) => {
        $(
            impl Candidate for Odd<Uint<$limbs>> {
                fn may_be_prime(self) -> bool {
                    MillerRabin::new(self).test_base_two().is_probably_prime()
                }
            }
        )*
    };
}

candidates!(16 32);
