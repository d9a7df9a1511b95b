//! Threshold signing and key generation through the consensus log. Deterministic, and free of I/O.
//!
//! ```text
//! a service's message ─▶ Scheduler::open ────────────────────────┐
//!                                                                ▼
//! blocks: nonces, shares ─▶ Scheduler::{on_nonces, on_shares} ─▶ Scheduler::step ─▶ Assignment ─▶ Signer ─▶ next block
//!                                       │
//!                                       └─▶ Event::Signed
//! ```
//!
//! The [`Scheduler`] is replicated state, and the [`Signer`] holds one replica's secrets. [`keygen`] generates keys
//! without a dealer and reshares them. Types that refer to a key are generic over its
//! [`Label`](torrens_core::label::Label); [`keys::KeyNumber`] serves as the label if a service has no names of its own.
//!
//! A *task* is one message to sign. A *kernel* is a set of replicas that must contain a correct one, normally f + 1.
//!
//! Tasks for P-256 keys ([`ecdsa`]) and blind signatures ([`blind`]) have their own protocols. The rest of this page is
//! about FROST and RSA.
//!
//! # Scheduling FROST through the consensus log
//!
//! FROST (RFC 9591) needs the signer set to be fixed in advance, and single-use nonces. Asynchronous systems usually
//! use coordinators for this (ROAST, Ruffing et al., CCS 2022). Here the total order takes that role ([`scheduler`]):
//!
//! 1. Replicas include nonce commitments in their blocks. A commitment becomes usable once it is ordered ([`nonces`]).
//! 2. For each task that is open at the end of a commit, the common coin selects a kernel of live replicas in good
//!    standing and takes the next unused commitment of each. This is an *attempt* ([`assign`]).
//! 3. Each signer includes its share in its next block. The first attempt to have all its shares ordered determines the
//!    signature (`shares`), so all replicas compute the same bytes. A replica may use a signature, and a message
//!    derived from it, before then ([`early`]).
//! 4. A signer that misses the deadline is demoted, and the task is reassigned in the same step, with others that
//!    wait for that signer ([`Retries`]). So is any task with an invalid share; that share is a fault, and its block is
//!    the evidence.
//! 5. Demoted replicas are selected only when too few others are available. Each is occasionally given a *probe*: an
//!    extra attempt at some task with that replica among the signers. A valid share restores its standing (`standing`).
//!
//! # Safety: no nonce is used twice
//!
//! * A commitment belongs to at most one attempt. The cursor in its author's pool only advances, within and across
//!   restarts, and repeated commitments are rejected ([`nonces`]).
//! * A nonce is derived from its position in its author's batches as well as from system randomness. A machine restored
//!   from a disk image or memory snapshot does not generate the same nonce for a different position.
//! * An attempt's signers, commitments and message never change, and depend only on the log. One kind of message is
//!   derived from signatures that the log will contain ([`early`]). A replica that re-executes commits, or a clone
//!   running beside it, is asked for the same share of the same signing package.
//! * A [`Signer`] removes a nonce from memory before computing with it. Nonces are never persisted: they are lost on
//!   restart, and the new process's first batch invalidates their commitments.
//! * If the log holds a commitment that another process made under the same boot counter and number, it does not match
//!   the local nonce, and FROST rejects the package (RFC 9591 §5.2 assumes this check; the library performs it).
//!
//! # Liveness with f Byzantine replicas
//!
//! While a kernel has nonces, every open task is either assigned or waiting for a deadline. An attempt can fail only
//! through a signer, which is then demoted. There are n − f ≥ f + 1 correct signers, either in good standing or
//! selected for lack of others. Deadlines grow until they exceed any message delay, and a late share still completes
//! its attempt. Byzantine replicas that answer probes but fail real attempts are probed at increasing intervals, as are
//! those that claim to have restarted.
//!
//! Restarts can leave every correct signer demoted. With [`Retries::RoundRobin`], a signer that fails an attempt then
//! ranks behind the live signers that were demoted in earlier rounds. From the round after the last demotion of a correct
//! signer, and while those have nonces, each Byzantine signer therefore fails a task once per epoch, and once more for
//! each probe that it answers. Until then it can answer just before each deadline, which delays every task. Correct
//! signers that are slower than the first deadline are demoted again and again, so the coin still chooses among the
//! demoted ones at every third attempt from the eighteenth. Those attempts are outside the bound, and a Byzantine signer
//! that has just answered a probe still ranks ahead of the draw.
//!
//! # Deviations
//!
//! * ROAST keeps every session open indefinitely. Here only a task's latest sixteen attempts stay live
//!   ([`crate::limits::MAX_LIVE_ATTEMPTS`]). Liveness then relies on the growing deadlines.
//! * ROAST never selects a signer that owes a share or has sent an invalid one. Here such a signer is only demoted,
//!   because a correct one may have lost its share with a block or its nonce in a restart. ROAST's bound on the number
//!   of attempts therefore holds only while correct shares meet the first deadline.
//! * An author's batch numbers must increase but may have gaps, because a block can be lost with its batch.
//! * An RSA key uses threshold RSA (Shoup, EUROCRYPT 2000), which needs neither nonces nor a fixed signer set. A few
//!   replicas are asked first, then all. Any kernel of valid shares suffices, and proofs are requested only after an
//!   invalid share (`rsa`). An RSA share takes 40 times as long as a FROST share, so FROST tasks are assigned
//!   first and RSA tasks a few at a time.

pub mod assign;
pub mod blind;
pub mod bulk;
pub mod early;
pub mod ecdsa;
mod epoch;
mod holders;
pub mod keygen;
pub mod keys;
#[doc(hidden)]
pub mod limits;
pub mod nonces;
mod retries;
mod rsa;
mod rsa_key;
pub mod scheduler;
mod shares;
pub mod signer;
mod standing;
mod state;
pub mod stored;
pub mod task;
#[cfg(test)]
mod tests;

pub use assign::Step;
pub use nonces::{NonceBatch, NonceRef};
pub use retries::Retries;
pub use scheduler::{Event, Fault, FaultKind, Liars, RsaCombiner, Scheduler, UnknownKey};
pub use signer::{RsaJob, RsaSigner, Signer};
pub use stored::CorruptRows;
pub use task::{Assignment, Role, Share, ShareEntry, TaskId};
