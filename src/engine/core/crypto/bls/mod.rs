//! Threshold cryptography on BLS12-381: signatures on state roots (*heads*), sealed operations and blind signatures.
//!
//! Each purpose has its own key and types, so a key that signs state roots cannot decrypt.
//!
//! Specification: `docs/auditors/cryptography.md#bls12-381`.

pub mod blind;
pub mod dealing;
mod group;
pub mod heads;
mod keys;
#[cfg(test)]
mod oracle;
mod scalar;
mod scheme;
pub mod sealing;
#[cfg(test)]
mod tests;

pub use heads::{HeadKey, HeadPublic, HeadSecret, HeadShare, HeadSignature};
pub use sealing::{Ciphertext, DecryptionShare, SealingPublic, SealingSecret, VerifiedCiphertext};
