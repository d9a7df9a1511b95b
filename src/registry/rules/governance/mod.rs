//! How operators change a running cluster. Deterministic and free of I/O.
//!
//! # Proposals
//!
//! A [`Proposal`] contains one [`Change`], its author, an expiry, a nonce and the revision of the change's [`Subject`]
//! that the author saw. Its id is the digest of all that and of the cluster's identity. Members act on it with a
//! [`SignedAction`], signed with their approval key: the replica's block-signing key until they register another.
//!
//! ```text
//! Open ──quorum──> Waiting ──notice period──> Applied
//!  │                │
//!  ├─> Withdrawn    ├─> Cancelled  a quorum withdrew
//!  ├─> Expired      ├─> Failed     the change is no longer valid, or a member objected while it was open
//!  └─> Stale        └─> Stale      the subject's revision has advanced
//! ```
//!
//! - Making a proposal counts as its author's approval. Any two quorums share a correct member, so f members can neither
//!   force a change nor block one.
//! - The state machine validates the change when it is proposed, at each approval and when it applies. The notice period
//!   is zero unless the change affects owners' rights.
//! - Applying a change advances its subject's revision, which closes the other proposals for that subject.
//! - No proposal can be replayed. An applied or stale one names an old revision, and the state remembers a withdrawn,
//!   cancelled or failed one until it has expired. A member that has withdrawn its approval cannot give it again.
//! - Actions have no expiry. One that was refused can be ordered again once its refusal is forgotten, and may then apply.
//! - Each member can have a bounded number of proposals, so a Byzantine member uses up only its own share.
//!
//! Deviation: a member replaces its own approval key without a quorum ([`approval_key`]).
//!
//! # Statements
//!
//! A [`Statement`] is something that a replica reports automatically, signed with its block-signing key.
//!
//! # Configuration
//!
//! The [`Configuration`] is one row of the state, which clients can verify against a signed state root.
//!
//! `CONTRIBUTING.md` shows how to add a kind of proposal.

mod action;
#[doc(hidden)]
pub mod addresses;
pub mod apex;
pub mod approval_key;
pub mod authorities;
pub mod card;
mod change;
mod configuration;
pub mod crl_urls;
pub mod denial;
pub mod epochs;
pub mod introduction;
pub mod key_generation;
pub mod member;
pub(crate) mod member_names;
pub(crate) mod migration;
pub(crate) mod note;
pub(crate) mod objection;
pub mod policy;
pub mod prefixes;
pub mod primary;
mod proposal;
pub(crate) mod quota;
pub mod recover_time;
pub mod registry_key;
pub mod rejoin;
pub mod reserved_names;
pub(crate) mod restore_revocations;
pub mod root_holders;
pub(crate) mod root_sharing;
pub(crate) mod root_signers;
pub(crate) mod safeguards;
pub(crate) mod state;
mod statement;
#[cfg(test)]
mod tests;
pub mod upgrade;
pub mod zone_keys;
pub mod zones;

pub use self::action::{Action, SignedAction, VerifiedAction};
pub use self::change::{Change, Describe, Preview, Subject};
pub use self::configuration::{CONFIGURATION_ROW, Configuration, Member, ZoneConfiguration};
pub use self::proposal::{Draft, Proposal};
pub use self::state::{Governance, HISTORY_PREFIX, Record, Status, history_key};
pub use self::statement::{Origin, SignedStatement, Statement, VerifiedStatement};
pub use torrens_state::membership::{Membership, SeatMap};
