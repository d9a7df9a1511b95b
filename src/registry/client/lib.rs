//! Client library: submits operations and reads titles without trusting any single replica.
//!
//! A [`Client`] connects over HTTPS to every replica of a [`Cluster`] and authenticates each one by its public key in
//! `cluster.toml`. It accepts a reply only when f + 1 replicas agree on it, where f is the number of Byzantine replicas
//! that the cluster tolerates, so at least one of them is correct. Weighted and general fault models use the equivalent
//! set of replicas, called a kernel in [`torrens_core::committee`]. Each replica is queried by its own task with size and time
//! limits, so a crashed, slow or Byzantine replica cannot block a result. If a direct connection fails or is slow, the client
//! also tries the proxy in `HTTPS_PROXY`, unless `NO_PROXY` excludes the replica.
//!
//! - [`Client::owner`] registers and transfers a name, issues and revokes certificates, publishes keys and ends access.
//!   Each request has a preview, and can have co-signers; see [`owner`].
//! - [`Client::access`] lists who can act for a name, and [`Client::look_up_keys`] returns its published keys.
//! - [`Client::edit`] changes a title's records atomically, and keeps the concurrent changes of other clients.
//! - [`Client::submit`] sends a signed operation and waits for its outcome. [`Client::submit_sealed`] also keeps the
//!   operation encrypted until it is ordered, which prevents front-running.
//! - [`Client::title`], [`Client::history`], [`Client::certificate`] and [`Client::status`] read replicated state.
//!   [`Client::title_at`] reads only some names of a title, which is much cheaper if the title is large.
//! - [`Client::revocation_list`] downloads the active issuing CA's CRL and verifies its signature.
//! - [`Client::receipt`] fetches a proof that third parties can verify offline; see [`receipt`].
//! - [`Client::deed`] fetches the owners' own signatures, which [`Deed::verify`] checks without trusting the replicas.
//! - [`Client::resolve`] queries the replicas over DNS and validates the answer against the zone's DNSSEC key.
//! - [`Client::check`] compares a zone's servers and reports stale, missing, forged or conflicting data.
//! - [`Client::progress`] reports which replicas have ordered, signed and served a change.
//! - [`Client::cluster`] follows changes of members, addresses, link keys, zones and DNSSEC keys by proof; see [`configuration`].
//! - [`Client::recoveries`] verifies decisions to give up history. Check [`Client::unaccepted_recoveries`] before granting access.
//! - [`liars::Liars`] records replicas that sent provably invalid replies, with evidence. They are queried last.
//! - [`seen::Seen`] stores the greatest height observed, so that later reads never return older state.
//!
//! This example looks up a name's owner and saves a receipt that proves it:
//!
//! ```no_run
//! use torrens_client::{Client, Cluster, Name, seen::Seen};
//! use torrens_client::report::receipt::Subject;
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let cluster = Cluster::load("cluster.toml".as_ref())?;
//! let seen = Seen::of_user(&cluster);
//! let client = Client::new(cluster, seen);
//! let name = Name::parse("alice.names.example.", None)?;
//! match client.title(&name).await?.body {
//!     Some(title) => println!("{name} belongs to {}", title.owner),
//!     None => println!("{name} is not registered"),
//! }
//! let (receipt, _) = client.receipt(&Subject::Title(name)).await?;
//! std::fs::write("alice.receipt", receipt.to_text())?;
//! # Ok(())
//! # }
//! ```
//!
//! Replies are compared without their height and consensus time, because replicas answer at different moments. The
//! returned height is the greatest that f + 1 replicas report for the accepted reply. Agreement does not depend on the
//! local clock, which is used for timeouts, the expiry of new operations, and validity checks on signatures and CRLs.
//!
//! # Stability
//!
//! Everything that this documentation shows is stable, and so are the codes in [`Refused`]. Types marked
//! `#[non_exhaustive]` can gain fields and variants. The wording of messages can change, as can the hidden `internal`
//! module and every hidden item whose comment starts with "Unstable". Warnings go to the `tracing` crate.
#![forbid(unsafe_code)]

mod connecting;
#[doc(hidden)]
pub mod files;
pub mod input;
#[doc(hidden)]
pub mod internal;
#[doc(hidden)]
pub mod limits;
mod operating;
mod owning;
mod relying;
pub mod report;
#[doc(hidden)]
pub mod shell;
mod signing;
pub mod types;
#[doc(hidden)]
pub use torrens_link::tls;

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::AtomicU16;
use std::time::Duration;

pub use connecting::{cluster, configuration, fetch, head, liars, seen};
#[doc(hidden)]
pub use operating::{denial, health};
pub use operating::{diagnosis, probe};
#[doc(hidden)]
pub use owning::prefixes;
pub use owning::{edit, owner, progress, work};
#[doc(hidden)]
pub use relying::authorities;
pub use relying::{check, receipt};
pub use signing::{keyfile, passkey, signer, ssh_agent};

pub use cluster::Cluster;
#[doc(hidden)]
pub use connecting::read::escaped;
pub use connecting::read::{ReplicaWord, Status};
pub use connecting::recoveries::Recovery;
pub use connecting::submit::{Confirmed, Refused, Submission, came_too_late};
#[doc(hidden)]
pub use connecting::transport::Transport;
#[doc(hidden)]
pub use owning::listing::Listing;
pub use owning::next_operation::local_time;
pub use relying::deeds::Deed;
pub use relying::deeds::report::{DeedError, DeedReport};
pub use relying::keys::lookup::{LookupError, PublishedKey};
pub use relying::keys::pin::Pin;
pub use relying::keys::record::Purpose;
pub use torrens_core::crypto::digest::Digest;
pub use torrens_core::crypto::ed25519::PublicKey;
pub use torrens_core::time::Timestamp;
pub use torrens_state::vote::Agreed;
pub use torrens_zone::name::Name;
pub use torrens_zone::rrset::{Rrset, Rtype};

// Deprecated path from releases 5139d82 and a0e7fcb1.
#[doc(hidden)]
pub use diagnosis as troubles;

use configuration::current::Current;
use connecting::recoveries;
use liars::Liars;
use seen::Seen;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_link::connect::AddressBook;

/// A cluster as one of its clients reaches it. Cheap to share: all methods take `&self`.
pub struct Client {
    cluster: Current,
    authorities: authorities::Cache,
    recoveries: recoveries::Cache,
    /// Holds the connections. Requests use the one that [`Self::across_epochs`] provides.
    transport: Transport,
    seen: Arc<Seen>,
    liars: Liars,
    timeout: Duration,
    /// See [`Self::protocol_version`].
    version: AtomicU16,
    /// See [`Self::long_running`].
    is_long_running: bool,
    /// See [`Self::refresh_after_miss`].
    last_refresh: tokio::sync::Mutex<Option<tokio::time::Instant>>,
    /// See [`Self::linger`].
    lingering: Arc<tokio::sync::Semaphore>,
    /// Tasks that end with the client.
    background: tokio::task::JoinSet<()>,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Client").field("network", &self.cluster.network).finish_non_exhaustive()
    }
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
    /// `cluster` is the trust anchor. The client applies the configuration that is saved beside `seen`.
    pub fn new(cluster: Cluster, seen: Seen) -> Self {
        let cluster = Current::new(cluster, &seen);
        let book = seen.beside("addresses").map(AddressBook::open).unwrap_or_default();
        Self::with_transport(Transport::new(cluster, book), Arc::new(seen))
    }

    fn with_transport(transport: Transport, seen: Arc<Seen>) -> Self {
        Self {
            cluster: transport.cluster().clone(),
            transport,
            authorities: authorities::Cache::default(),
            recoveries: recoveries::Cache::default(),
            liars: Liars::load(seen.beside("liars")),
            seen,
            timeout: Duration::from_millis(limits::CLIENT_TIMEOUT_MS),
            version: AtomicU16::new(0),
            is_long_running: false,
            last_refresh: tokio::sync::Mutex::default(),
            lingering: Arc::new(tokio::sync::Semaphore::new(limits::MAX_LINGERING)),
            background: tokio::task::JoinSet::new(),
        }
    }

    /// Waits this long for agreement.
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Keeps the observed height in memory until [`Self::save_height`] is called. Saving it after each request takes a
    /// signed state root, which can be half a second away. Also polls for configuration changes while idle.
    #[doc(hidden)]
    pub fn long_running(mut self) -> Self {
        self.is_long_running = true;
        self.poll_configuration();
        self
    }

    /// Unstable: for a short series of requests that ends with [`Self::finish_command`]. The client opens its connections
    /// early, limits their number, and fetches no signed state root between requests.
    #[doc(hidden)]
    pub fn for_command(mut self) -> Self {
        self.transport.is_for_command = true;
        self
    }

    /// Unstable: another client with the same connections, configuration and observed height.
    #[doc(hidden)]
    pub fn share(&self) -> Self {
        Self::with_transport(self.transport.clone(), Arc::clone(&self.seen)).with_timeout(self.timeout)
    }

    /// The cluster with the newest members, addresses, keys and zones that the client knows. Any request can update them.
    /// Its [`Cluster::fingerprint`] changes with the epoch; the one to show is that of [`Self::anchor`].
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Replicas that lied to this user, by peer id.
    pub fn liars(&self) -> &Liars {
        &self.liars
    }

    /// Why the last attempt to connect to the replica at `seat` failed, if it did. The text tells a failed host name lookup
    /// from a closed port.
    pub fn connection_error(&self, seat: ReplicaId) -> Option<String> {
        self.transport.connection_error(seat)
    }

    /// The `host:port` of every member's API, for requests whose replies the caller verifies. The IP addresses that stand in
    /// for host names come first, because they need no lookup.
    #[doc(hidden)]
    pub fn api_addresses(&self) -> Vec<String> {
        let replicas = &self.cluster().replicas;
        let fallbacks = replicas.iter().flat_map(|replica| self.transport.fallbacks(replica));
        fallbacks.map(|address| address.to_string()).chain(replicas.iter().map(|it| it.api.clone())).collect()
    }

    fn not_confirmed(&self, mut why: String) -> NotConfirmed {
        if let Some(error) = self.state_error() {
            return NotConfirmed { timeout: self.timeout, why: error.to_string() };
        }
        let errors = self.cluster().committee.ids().filter_map(|seat| Some((seat, self.connection_error(seat)?)));
        // Each error has one cause for each route. Replicas can share a cause, such as a proxy that is down.
        let mut causes: Vec<(String, ReplicaSet)> = Vec::new();
        for (seat, error) in errors.take(limits::MAX_CONNECTION_ERRORS_SHOWN) {
            for cause in error.split("; ") {
                match causes.iter_mut().find(|(known, _)| known.as_str() == cause) {
                    Some((_, seats)) => _ = seats.insert(seat),
                    None => causes.push((cause.to_owned(), [seat].into_iter().collect())),
                }
            }
        }
        causes.sort_by_key(|(_, seats)| std::cmp::Reverse(seats.len()));
        for (cause, seats) in causes {
            why += &format!(". Cannot connect to {} ({cause})", health::listed(seats));
        }
        NotConfirmed { timeout: self.timeout, why }
    }
}
