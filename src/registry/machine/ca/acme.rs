//! The replicated part of ACME (RFC 8555).
//!
//! An account is authorized for a name by a persistent TXT record ([`consents`]) or by a completed challenge
//! ([`authorizations`]). [`validation`] decides that, with [`transferred`] for zones that come from a primary.
//! [`orders`], [`accounts`] and [`deactivation`] execute the accounts' requests.

pub mod account_keys;
pub(crate) mod accounts;
pub mod authorizations;
pub(crate) mod consents;
mod deactivation;
pub(crate) mod orders;
pub(crate) mod replica_accounts;
pub mod transferred;
pub(crate) mod validation;
