//! The registry's deterministic simulator: production replicas in virtual time, with a simulated network and disks.
//!
//! [`torrens_harness`] has the event loop, the faults, and the adversaries and checks that apply to any service. This crate
//! adds the registry's workloads, adversaries and checks.
//!
//! ```text
//! seed ─▶ plan: committee, adversaries, network, incidents
//!      ─▶ scenario: owners, proposals, epoch changes, further faults
//!      ─▶ cluster on the event loop ─▶ checks ─▶ a report, with the command that replays the run
//! ```
//!
//! # Runs
//!
//! Each seed enables a different subset of the faults (swarm testing: Groce et al., ISSTA 2012), and any seed can combine all
//! of the following.
//!
//! | Part | What a seed draws |
//! |---|---|
//! | Byzantine replicas | One of the [`adversary::STRATEGIES`] each, including twins. They act in every epoch, with its keys and seats |
//! | Network and processes | Adversarial schedules, duplicates, partitions, crashes, power cuts, pauses, slow disks and wrong clocks |
//! | Disks | Loss, damage, rollback, restore from an old backup, and forced recovery by a signed decision |
//! | Divergence monitor | In one run of 2: it filters all peer messages, and Byzantine replicas lie to it |
//! | Owners | Plain and sealed registrations, some for the same name, record changes and certificates |
//! | Workloads | In one run of 20: an ACME order, the recovery of a protected title, or a staged update |
//! | Protocol versions | In one run of 6: a genesis of an older version, from 15, and activations up to the newest |
//! | A hidden primary | In one run of [`plan::REGISTRY_EVERY`]: versions of a second zone, about which Byzantine replicas may lie |
//! | Proposals | In one run of 8: a new zone, and sometimes an apex change, NSEC3, a key rollover and a removal |
//! | Epoch changes | In one run of 40, or always with `--epochs`: refreshes, new keys, members and structures, cancellations and expiry |
//!
//! The network heals at [`plan::Plan::heal_at`], or after the last epoch change. Byzantine replicas continue, and everything
//! must complete within a bounded time and number of commits. Then they stop, and the cluster must go idle.
//!
//! # What counts towards f
//!
//! Byzantine replicas count, together with one whose disk is lost, damaged or rolled back ([`torrens_order::startup`]
//! explains why). The operators choose changes that keep these within the budget of each epoch. Crashes and power cuts that
//! leave the disk intact do not count, and may affect every replica. Two faults exceed the budget, also beside Byzantine
//! replicas. A healed cluster may lose more than f databases at once, and must then recover as the manual describes. It may
//! also restore any number of backups at once, and must then wait until a quorum has its data again.
//!
//! # Checks
//!
//! Every run has the event loop's checks, those in [`check`], and these:
//!
//! - State roots are validly signed, and each height has only one.
//! - No confirmed operation is lost without a decision, and no valid one is refused.
//! - No lookup returns a withdrawn key without reporting a decision, and a new client can use every correct member.
//! - Zones, certificates and state roots verify under the original public keys, unless those were exposed or rolled.
//! - In the end, every correct member votes, has all its shares, and has erased the old ones.
//! - In a debug build: no presignature is opened twice, and a machine that is loaded from its rows behaves like a running one.
//!
//! # Shortcuts
//!
//! Expensive pure functions are memoized instead of being computed n times:
//!
//! - Blocks and sealed operations are validated once per run.
//! - Coin shares are verified and combined once. Those of epoch 0 are also created only once for all runs
//!   ([`torrens_core::crypto::coin::CoinMemory`]).
//! - Signatures that founding keys have created in this process are not verified
//!   ([`torrens_core::crypto::ed25519::SignatureMemory`]).
//! - For founding zone keys, nonce commitments are validated and shares aggregated once
//!   ([`torrens_core::crypto::frost::FrostMemory`]).
//! - State roots are signed with an unforgeable substitute. It cannot be reshared, so a run with epoch changes has the real key,
//!   and verifies each signature of epoch 0 once.
//!
//! With `--real`, and in one seed of [`plan::REAL_EVERY`], the replicas take none of these shortcuts. Keys are generated once
//! per committee. All randomness comes from named ChaCha streams, so an extra draw in one component does not shift the others.
//! A seed gives the same run, event for event, which [`run::Report::trace`] demonstrates.
#![forbid(unsafe_code)]
#![cfg_attr(not(debug_assertions), allow(clippy::disallowed_methods, reason = "simulated shares"))]

pub mod adversary;
pub mod check;
mod cluster;
#[doc(hidden)]
pub mod epochs;
mod founders;
mod keys;
#[doc(hidden)]
pub mod limits;
#[cfg(all(test, feature = "mutants"))]
mod mutants;
mod operation;
mod outside_ca;
pub mod plan;
pub mod run;
mod scenario;
#[cfg(test)]
mod scenarios;
#[cfg(test)]
mod tests;
pub mod twins;

use torrens_harness::{delays, heads, stream};

pub use keys::{Keyring, Primes};
pub use plan::Options;
