//! Cryptographic schemes, without protocol logic or I/O. Callers supply all randomness.
//!
//! Specification: `docs/auditors/cryptography.md#notation`.

pub mod bls;
pub mod coin;
pub mod dealing;
pub mod digest;
#[doc(hidden)]
pub mod ecdsa;
pub mod ed25519;
pub mod frost;
#[cfg(test)]
mod generators;
pub mod lsss;
mod memory;
pub mod merkle;
pub mod p256;
pub(crate) mod post_quantum;
#[doc(hidden)]
pub mod seeded;
pub mod shoup;
#[cfg(test)]
mod vectors;
