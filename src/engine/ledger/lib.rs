//! The standard state machine, which hosts a [`Service`](torrens_state::Service).
//!
//! | Task | Start at |
//! |---|---|
//! | Found a cluster without a dealer | [`Card`], [`Plan`], [`Founder`], [`Genesis`] |
//! | Run a replica | [`launch`], which gives the driver a [`Ledger`] and its [`LedgerHost`] |
//! | Admit requests and read the state | [`Snapshot`] |
//! | Send a request | [`Request`], [`Outcome`] |
//! | Change the members, replace a key or upgrade the protocol | [`Proposal`] |
//! | Verify a row offline | [`Receipt`] |
//!
//! # What becomes of ordered bytes
//!
//! A Byzantine replica can order anything, so execution repeats every check of admission.
//!
//! | Bytes | Result | Stored |
//! |---|---|---|
//! | Undecodable, oversized, expired, or for another network | Dropped | Nothing |
//! | A request that has an outcome | Dropped | Nothing more |
//! | A request whose expiry is too far ahead, or that waits for the service's keys, for room to sign or for room for its outcome | Deferred | Nothing |
//! | A request in a block that has already caused 128 refusals or 8 MiB of writes | Deferred | Nothing |
//! | A request that `admit` refuses, or an invalid proposal | Refused, or dropped once the proposer has used its quota of such outcomes | The outcome, if refused |
//! | Any other request | Executed | The outcome |
//! | A sealed request | As its content, but refused where a plain one would be dropped or deferred | The outcome, and a link to it |
//!
//! A deferred request stays in the pools, and is proposed again until it expires. An outcome outlives its request, so no
//! request executes twice. Every outcome is final, except that of an envelope which is refused as
//! [`Premature`](torrens_state::standard::Refusal::Premature).
//!
//! The engine does not authenticate clients. A service that needs to must verify signatures in its requests, and should
//! give them sequence numbers: an attacker can replay an observed body in a new [`Request`].
//!
//! This crate has no clock, I/O or threads.
#![forbid(unsafe_code)]

mod card;
mod founding;
mod genesis;
mod host;
mod keys;
mod ledger;
#[doc(hidden)]
pub mod limits;
mod outcome;
mod proposal;
mod receipt;
mod records;
mod request;
mod secrets;
mod signing;
mod snapshot;
mod statement;
#[cfg(test)]
mod tests;
mod version;

pub use self::card::{Card, CardError};
pub use self::founding::{Founder, FoundingError, found};
pub use self::genesis::{Genesis, GenesisError, Plan};
pub use self::host::{LedgerHost, launch};
pub use self::keys::KeyReport;
pub use self::ledger::Ledger;
pub use self::outcome::{Outcome, Signed, Status};
pub use self::proposal::{Basis, Change, Proposal};
pub use self::receipt::{Receipt, ReceiptError};
pub use self::request::{Rejection, Request, Submission, request_id};
pub use self::secrets::{MemberKeys, Shares};
pub use self::snapshot::Snapshot;
pub use self::statement::Statement;
pub use self::version::NEWEST_VERSION;
/// The key of the membership's row in the meta table.
pub use torrens_state::membership::CONFIGURATION_ROW as MEMBERSHIP_ROW;
