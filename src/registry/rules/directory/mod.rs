//! The registry's rules: who may change which names, and what each zone publishes. Deterministic and free of I/O.
//!
//! A *title* is a registered name directly below a zone apex, together with its subdomains. An operation on a title
//! passes through three steps:
//!
//! 1. [`decide::admit`] decodes the ordered bytes and verifies their signatures.
//! 2. [`decide::decide`] turns the operation into a change or a [`refusal::Refusal`].
//! 3. [`state::Directory::apply`], which cannot fail, applies the change and returns the names to re-sign.
//!
//! Every ordered byte string has an outcome; no input causes a panic.
//!
//! | Item | Defines |
//! |---|---|
//! | [`protection`] | which signatures an operation requires |
//! | [`terms`] | the registration policy: who may register, and at what proof-of-work difficulty |
//! | [`quota`] | how many records and certificates a title may have |
//! | [`expiry`] | how long a registration lasts |
//! | [`delays`] | how long ownership changes are delayed |
//! | [`policies`] | the policy that applies to each zone |
//! | [`prefixes`] | reverse zones whose titles are address prefixes |
//! | [`primary`] | zones transferred from a registry's primary server instead of edited by owners |
//! | [`update`] | how DNS UPDATE messages are evaluated |
//! | [`staged`] | atomic record changes that exceed one operation |
//! | [`rules`] | the active protocol version |
//! | [`state::Directory::rrsets_at`] | the records that a zone publishes |
//! | [`torrens_zone::differences`] | what changed between zone versions |
//! | [`torrens_zone::master`] | the parser for zone files and owners' records |

pub(crate) mod access;
pub mod apply;
pub mod beacon;
#[doc(hidden)]
pub mod changed_rrsets;
#[doc(hidden)]
pub mod claim;
mod consent_index;
pub mod decide;
pub mod delays;
pub mod expiry;
pub(crate) mod exported_keys;
mod frozen_text;
pub(crate) mod genesis;
pub mod invitation;
mod key_index;
#[doc(hidden)]
pub mod layout;
pub(crate) mod member_hosts;
pub mod operation;
#[doc(hidden)]
pub mod operator_names;
pub(crate) mod passkey_origin;
pub mod place;
pub mod policies;
pub mod policy;
pub(crate) mod portability;
pub(crate) mod post_quantum;
#[doc(hidden)]
pub mod prefixes;
pub mod primary;
pub mod protection;
pub mod publish;
pub mod quota;
pub(crate) mod reads;
pub mod refusal;
#[doc(hidden)]
pub mod rejection;
mod restart_delays;
#[doc(hidden)]
pub mod rewind;
pub mod rrsets;
pub mod rules;
pub(crate) mod safeguards;
mod search;
pub(crate) mod sharing;
pub(crate) mod signed_forms;
#[doc(hidden)]
pub mod staged;
pub mod state;
pub(crate) mod strict_succession;
mod sweep;
pub mod terms;
#[cfg(test)]
mod tests;
pub mod title;
pub mod update;
pub mod work;
mod zones;

pub use state::Directory;

// Deprecated paths from release e43a5b6.
#[doc(hidden)]
pub use torrens_core::time::Timestamp;
#[doc(hidden)]
pub use torrens_zone::{differences, master, name, name_ref, rdata, records, rrset, signed as zone};
