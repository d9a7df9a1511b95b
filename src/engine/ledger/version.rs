//! The protocol versions of the ledger, which are independent of the registry's.
//!
//! Any change to what a ledger computes from the log needs a new version. A released version never changes.

use torrens_core::crypto::dealing::Suite;

/// The version of clusters whose state has no [`VERSION_ROW`].
pub(crate) const FIRST_VERSION: u16 = 1;

/// The newest protocol version that this release supports. A new [`Plan`](crate::Plan) has it, and a running cluster
/// activates it with [`Change::Upgrade`](crate::Change::Upgrade).
pub const NEWEST_VERSION: u16 = 3;

/// The key of the active version in the meta table.
pub(crate) const VERSION_ROW: &[u8] = b"ledger/version";

// The first version with each behaviour. The methods of `Machine` describe them.
pub(crate) const WITH_KEY_CONFIRMATION: u16 = 2;
pub(crate) const WITH_KEY_REPLACEMENT_TIMES: u16 = 2;
pub(crate) const WITH_SHARING_ORIGINS: u16 = 2;
pub(crate) const WITH_MEGA_ENCRYPTION: u16 = 2;
pub(crate) const WITH_ROAST_RETRIES: u16 = 2;
pub(crate) const WITH_UNIQUE_FROST_SIGNATURES: u16 = 2;
pub(crate) const WITH_ECDSA_PIPELINING: u16 = 2;
pub(crate) const WITH_ENROLMENT_BURSTS: u16 = 2;
pub(crate) const WITH_RECOVERY_DECISIONS: u16 = 3;

pub(crate) fn dealing_suite(version: u16) -> Suite {
    if version >= WITH_MEGA_ENCRYPTION { Suite::Mega } else { Suite::Schnorr }
}
