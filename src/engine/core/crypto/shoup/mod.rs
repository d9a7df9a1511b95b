//! Threshold RSA signatures (Shoup, *Practical Threshold Signatures*, protocol 1), as PKCS#1 v1.5 with SHA-256.
//!
//! Specification: `docs/auditors/cryptography.md#threshold-rsa`.

mod combine;
mod deal;
mod guard;
mod lagrange;
mod number;
mod pkcs1;
mod prime;
mod proof;
mod public;
mod share;
#[cfg(test)]
mod tests;
mod unproven;

pub use combine::{CombineError, Combined};
pub use deal::{DealError, deal};
pub use pkcs1::encode_pkcs1v15_sha256;
pub use prime::{SafePrime, generate_safe_prime, seek_safe_prime};
#[cfg(any(test, debug_assertions))]
pub use prime::{fixture_primes, fixture_primes_of};
pub use public::{KeyError, RsaPublic};
pub use share::{RsaSecret, RsaShare, ShareError};
pub use unproven::{FalseShares, UnprovenShare};

/// The public exponent: prime, and larger than any n, as the scheme needs.
pub const EXPONENT: u32 = 65537;

const _: () = assert!(crate::limits::MAX_REPLICAS < EXPONENT as usize);
