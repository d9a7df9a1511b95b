//! A client that trusts no single replica.
//!
//! A [`Client`] accepts a reply when f + 1 replicas have given it, so that at least one of them is correct. It starts
//! with f + 1 replicas, and turns to the others if one of them is down, slow or disagrees. Replicas that have
//! contradicted an accepted reply are asked last.
//!
//! # Retries
//!
//! Each submission is one request with a random nonce and an expiry time, and replicas execute a request at most once.
//! The client resends it as necessary until its time limit. If that ends with [`Error::Unknown`], call
//! [`Client::resume`]: submitting the same bytes again would create a second request. The outcome is equally unknown if
//! the future is dropped.
//!
//! # Reads
//!
//! Reads are not ordered by consensus. A result was true at a correct replica during the call, and is never older than
//! an earlier result of the same client or its clones. It may lag behind the writes of other clients. For a
//! linearizable read, submit a request.
//!
//! # Membership
//!
//! The genesis is the only trust anchor. When a replica announces a newer membership or presents another link key, the
//! client fetches the membership with a proof to a signed state root, and continues with the new members. Until then it
//! relies on the members that it knows. If none of their addresses works any more, use [`Client::refresh_from`].

mod connection;
mod error;
mod read;
mod replica;
mod roster;
mod submit;
mod tally;
#[cfg(test)]
mod tests;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::time::Timestamp;
use torrens_ledger::Genesis;

pub use self::error::Error;
use self::roster::Shared;
pub use self::submit::Unconfirmed;
use crate::limits::CLIENT_TIMEOUT_MS;

/// A client of one cluster. Its methods need a Tokio runtime.
///
/// Clones are cheap, and share one connection to each replica, which carries many requests at a time.
#[derive(Clone)]
pub struct Client {
    shared: Arc<Shared>,
    timeout: Duration,
    via: Option<ReplicaId>,
}

/// The outcome of a request that the service accepted.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Reply {
    /// Identifies the request, for [`Client::outcome_receipt`].
    pub id: Digest,
    /// What `Service::execute` returned.
    pub output: Vec<u8>,
    /// The verified threshold signatures that the service asked for, in the same order.
    pub signatures: Vec<Vec<u8>>,
    /// The request's place among all executed requests.
    pub position: u64,
    /// The commit that executed it.
    pub height: u64,
    /// The consensus time of that commit.
    pub time: Timestamp,
}

impl Client {
    /// Creates a client, which connects to each replica when it first needs it.
    pub fn new(genesis: &Genesis) -> Self {
        let shared = Arc::new(Shared::new(genesis.clone()));
        Self { shared, timeout: Duration::from_millis(CLIENT_TIMEOUT_MS), via: None }
    }

    /// Returns a clone with another time limit for each operation. The default is 30 seconds.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self { timeout, ..self.clone() }
    }

    /// Returns a clone that first submits requests only to the member with this peer id, if there is one.
    ///
    /// Replies still need f + 1 replicas, which get the request too if that member rejects it, fails or is slow.
    #[must_use]
    pub fn via(&self, replica: ReplicaId) -> Self {
        Self { via: Some(replica), ..self.clone() }
    }

    pub fn genesis(&self) -> &Genesis {
        &self.shared.genesis
    }

    /// The peer ids of the replicas that have contradicted an accepted outcome or sent an invalid proof.
    pub fn faulty(&self) -> Vec<ReplicaId> {
        self.shared.faulty()
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let genesis = self.genesis();
        f.debug_struct("Client")
            .field("service", &genesis.service())
            .field("network", &genesis.network())
            .finish_non_exhaustive()
    }
}

/// Locks a mutex whose data is valid at every step, so that poisoning does not matter.
fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
