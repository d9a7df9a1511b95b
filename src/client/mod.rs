//! For owners and applications: submit operations, read titles, believe no single replica.
//!
//! A [`Client`] speaks HTTPS to all replicas of a [`Cluster`], each of which proves the key that `cluster.toml` gives
//! it ([`transport`]), and believes what f + 1 of them say alike, so at least one correct replica; under another
//! failure structure, a kernel of it ([`crate::committee`]). Nothing that fewer say is ever returned, and no replica
//! that is dead, slow or lying holds an answer up: every replica is followed by a task of its own, and bounded in bytes
//! and time.
//!
//! - [`Client::submit`] carries a signed operation to enough replicas and waits for its outcome;
//!   [`Client::submit_sealed`] does so without anybody knowing what it is before it is ordered.
//! - [`Client::title`], [`Client::history`], [`Client::certificate`], [`Client::status`] read, and so does
//!   [`Client::revocation_list`], which need not be believed.
//! - [`Client::receipt`] gets a file that proves something to anybody who trusts the network: [`receipt`].
//! - [`Client::look_up`] asks their DNS servers, and believes what the zone's key signed.
//! - [`Client::check`] asks each server of a zone over DNS and each replica for its signed head, and tells which lag,
//!   withhold, forge or contradict each other.
//! - [`Client::progress`] says where a change is, [`liars::Liars`] who lied, with the evidence: those are asked last.
//! - [`seen::Seen`] remembers how far the directory had come, so that no later read goes back behind it.
//!
//! Who holds a name, and a proof of it for somebody else:
//!
//! ```no_run
//! use torrens::client::{Client, Cluster, seen::Seen};
//! use torrens::http::report::receipt::Subject;
//! use torrens::zone::name::Name;
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let cluster = Cluster::load("cluster.toml".as_ref())?;
//! let seen = Seen::of_user(&cluster);
//! let client = Client::new(cluster, seen);
//! let name = Name::parse("alice.names.example.", None)?;
//! match client.title(&name).await?.body {
//!     Some(title) => println!("{name} belongs to {}", title.owner),
//!     None => println!("nobody holds {name}"),
//! }
//! let (receipt, _) = client.receipt(&Subject::Title(name)).await?;
//! std::fs::write("alice.receipt", receipt.to_text())?;
//! # Ok(())
//! # }
//! ```
//!
//! Deviations: heights and times are not part of what is compared, since replicas are asked at different moments; what
//! is returned as height is the greatest that f + 1 replicas claim to have reached with that very answer. A time limit
//! ends waiting and is the only use of the local clock, besides the validity of new operations.

pub mod check;
pub mod cluster;
mod crl;
pub mod fetch;
pub mod head;
pub(crate) mod health;
pub mod input;
pub mod keyfile;
pub mod liars;
mod next;
pub mod passkey;
pub mod probe;
pub mod progress;
mod question;
mod read;
pub mod receipt;
pub mod seen;
pub mod signer;
pub mod ssh_agent;
mod submit;
mod time_stamp;
mod transport;
pub mod troubles;
mod upgrade;
mod vote;
pub mod work;

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

pub use cluster::Cluster;
pub use next::local_time;
pub use read::{ReplicaWord, Status};
pub use submit::{Confirmed, Refused, Submission, came_too_late};
pub use vote::Agreed;

use crate::limits;
use liars::Liars;
use seen::Seen;
use transport::Transport;

/// A cluster as one of its clients reaches it. Cheap to share: all methods take `&self`.
pub struct Client {
    cluster: Arc<Cluster>,
    transport: Transport,
    seen: Seen,
    liars: Liars,
    timeout: Duration,
}

/// Too few replicas said the same in time. What was asked for may still have happened, or happen yet.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("not confirmed within {} s: {why}", timeout.as_secs_f32())]
pub struct NotConfirmed {
    pub timeout: Duration,
    /// What was missing, in figures.
    pub why: String,
}

impl Client {
    pub fn new(cluster: Cluster, seen: Seen) -> Self {
        Self {
            transport: Transport::new(&cluster),
            cluster: Arc::new(cluster),
            liars: Liars::load(seen.beside("liars")),
            seen,
            timeout: Duration::from_millis(limits::CLIENT_TIMEOUT_MS),
        }
    }

    /// Waits this long for agreement.
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Replicas that lied to this user.
    pub fn liars(&self) -> &Liars {
        &self.liars
    }

    fn not_confirmed(&self, why: String) -> NotConfirmed {
        NotConfirmed { timeout: self.timeout, why }
    }
}
