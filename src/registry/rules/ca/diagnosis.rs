//! Explains why a CSR or a key is refused.
//!
//! The verdicts of [`super::csr`] and [`super::public_key`] are part of the protocol, and too coarse for a person to act
//! on. This module examines refused input again. It never changes a verdict, and never quotes key material.

mod csr;
pub(super) mod keys;

pub use self::csr::{check_csr, check_csr_for};
