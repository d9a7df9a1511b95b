//! The cluster's current roots and issuing CAs, verified against the original `cluster.toml`.
//!
//! The [`AuthoritySet`] is one row of the replicated state, proven like the [configuration](crate::connecting::configuration). A
//! proof is valid whoever delivers it, but may be outdated, so the client takes the highest revision among f + 1 replicas.
//! It saves that proof for offline use and never returns to a lower revision. A root that is in neither the cluster file
//! nor a proven row is never trusted.

pub(crate) mod anchor;
mod crl;
pub(crate) mod root_bundle;
pub(crate) mod root_usage;
#[cfg(test)]
mod tests;
mod time_stamp;
mod verify;

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use axum::http::StatusCode;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

pub use self::verify::{Chains, Untrusted, authority_of, bundle, is_stranded, verify_certificate, verify_time_stamp};
use crate::connecting::configuration::current::Standing;
use crate::connecting::transport::{RETRY, Transport};
use crate::files::file;
use crate::limits::{AUTHORITIES_REUSE_MS, MAX_CONFIGURATION_PROOF, REQUEST_TIMEOUT_MS, STRAGGLERS_MS};
use crate::report::proposals::ConfigurationProof;
use crate::{Agreed, Client, Cluster, NotConfirmed};
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};
use torrens_core::rows::Table;
use torrens_core::time::Timestamp;
use torrens_link::internal::client_state;
use torrens_registry::ca::root::AuthorityError;
use torrens_registry::governance::authorities::{AUTHORITIES_ROW, AuthoritySet, EXTENDED_AUTHORITIES_ROW};
use torrens_registry::protocol::head::SignedHead;

const PROOF_PATH: &str = "/v1/authorities/proof?extended";
const REUSE: Duration = Duration::from_millis(AUTHORITIES_REUSE_MS);
const FILE_EXTENSION: &str = "authorities";

/// The row that `GET /v1/authorities/proof` proves.
pub fn row_key() -> (Table, Vec<u8>) {
    (Table::Meta, AUTHORITIES_ROW.to_vec())
}

/// The row that it proves with the query `extended`, if that row exists.
pub fn extended_row_key() -> (Table, Vec<u8>) {
    (Table::Meta, EXTENDED_AUTHORITIES_ROW.to_vec())
}

#[derive(Default)]
pub(crate) struct Cache {
    /// Loaded from the saved proof on first use.
    newest: OnceLock<Mutex<Option<Arc<Proven>>>>,
    /// When the last successful fetch began. Locked during a fetch, so that concurrent callers share it.
    fetched: tokio::sync::Mutex<Option<Instant>>,
}

struct Proven {
    signed: SignedHead,
    /// `None` before protocol version 15.
    set: Option<AuthoritySet>,
    proof: ConfigurationProof,
}

impl Proven {
    fn verify(bytes: &[u8], cluster: &Cluster) -> Option<Self> {
        let proof: ConfigurationProof = serde_json::from_slice(bytes).ok()?;
        let (head, set) = match proof.open(&extended_row_key()) {
            Some((head, Some(row))) => (head, Some(AuthoritySet::from_extended_row(row)?)),
            _ => match proof.open(&row_key())? {
                // An abridged row would make trusted roots seem retired.
                (head, Some(row)) => (head, Some(AuthoritySet::from_row(row).filter(|set| !set.is_abridged())?)),
                (head, None) => (head, None),
            },
        };
        cluster.verify_root(&proof.head).map(|_| Self { signed: head.signed, set, proof })
    }

    /// A file that is missing or unusable counts as none.
    fn load(path: &Path, cluster: &Cluster) -> Option<Self> {
        Self::verify(&file::read_bytes(path, MAX_CONFIGURATION_PROOF as u64, |_| Ok(())).ok()?, cluster)
    }

    fn save_if_newer(&self, path: &Path, cluster: &Cluster, recovery_epoch: u64) -> Result<(), String> {
        if Self::load(path, cluster)
            .is_some_and(|saved| saved.signed.head.epoch >= recovery_epoch && saved.revision() >= self.revision())
        {
            return Ok(());
        }
        let proof = serde_json::to_vec(&self.proof).expect("strings and lists always encode");
        client_state::save(path, &proof).map_err(|error| format!("{}: {error}", path.display()))
    }

    /// Of the two rows with one revision, the extended one counts as newer.
    fn revision(&self) -> (u64, bool) {
        self.set.as_ref().map_or((0, false), |set| (set.revision, set.is_extended()))
    }
}

/// Whether the answers of these replicas suffice.
type Enough = fn(&Committee, ReplicaSet) -> bool;

impl Client {
    /// Fetches the roots and issuing CAs. The height and time are those of the state root that proves them, or 0 if the
    /// replicas' release has no such proof.
    #[doc(hidden)]
    pub async fn authorities(&self) -> Result<Agreed<AuthoritySet>, NotConfirmed> {
        self.authorities_within(Duration::ZERO, Committee::is_kernel).await
    }

    /// Like [`Self::authorities`], but waits for a quorum, so that a Byzantine replica and one that lags cannot hide a revocation.
    #[doc(hidden)]
    pub async fn authorities_from_quorum(&self) -> Result<Agreed<AuthoritySet>, NotConfirmed> {
        self.authorities_within(Duration::ZERO, Committee::is_quorum).await
    }

    /// Like [`Self::authorities`], but reuses a fetch of the last few seconds.
    #[doc(hidden)]
    pub async fn recent_authorities(&self) -> Result<Agreed<AuthoritySet>, NotConfirmed> {
        self.authorities_within(REUSE, Committee::is_kernel).await
    }

    /// Like [`Self::recent_authorities`], but waits only briefly, and then makes do with [`Self::known_authorities`].
    #[doc(hidden)]
    pub async fn best_authorities(&self) -> Result<Agreed<AuthoritySet>, AuthorityError> {
        let patience = self.timeout.min(Duration::from_millis(REQUEST_TIMEOUT_MS));
        if let Err(error) = self.update_authorities(REUSE, patience, Committee::is_kernel).await {
            tracing::debug!(%error, "using the saved CAs");
        }
        self.known_authorities()
    }

    /// The newest roots and issuing CAs that were ever proven to this user, or else those of the cluster file. It sends no
    /// request.
    #[doc(hidden)]
    pub fn known_authorities(&self) -> Result<Agreed<AuthoritySet>, AuthorityError> {
        let proven = self.newest_authorities().clone();
        let (height, agreed_time) =
            proven.as_ref().map_or((0, Timestamp(0)), |it| (it.signed.head.height, it.signed.head.agreed_time));
        let Cluster { ca, issuer, .. } = self.anchor();
        let body = match (proven.and_then(|proven| proven.set.clone()), issuer) {
            (Some(set), _) => set,
            (None, Some(issuer)) => AuthoritySet::founding(Some((ca, &issuer.root_list)), &issuer.certificate, None)?,
            (None, None) => AuthoritySet::founding(None, ca, None)?,
        };
        Ok(Agreed { height, agreed_time, body })
    }

    /// The chains of a certificate, or `None` if no issuing CA of the cluster signed it.
    #[doc(hidden)]
    pub async fn chains(&self, leaf: &[u8]) -> Result<Option<Chains>, NotConfirmed> {
        match self.best_authorities().await.ok().and_then(|set| Chains::of(&set.body, leaf)) {
            Some(chains) => Ok(Some(chains)),
            None => Ok(Chains::of(&self.authorities().await?.body, leaf)),
        }
    }

    async fn authorities_within(&self, age: Duration, is_enough: Enough) -> Result<Agreed<AuthoritySet>, NotConfirmed> {
        self.update_authorities(age, self.timeout, is_enough).await?;
        self.known_authorities().map_err(|error| self.not_confirmed(format!("invalid CA chain: {error}")))
    }

    /// Fetches the proof, unless a fetch has succeeded that began at most `age` ago.
    async fn update_authorities(
        &self,
        age: Duration,
        patience: Duration,
        is_enough: Enough,
    ) -> Result<(), NotConfirmed> {
        let asked = Instant::now();
        self.across_epochs(|transport| self.fetch_authorities(transport, asked, age, patience, is_enough)).await
    }

    async fn fetch_authorities(
        &self,
        transport: Transport,
        asked: Instant,
        age: Duration,
        patience: Duration,
        is_enough: Enough,
    ) -> Result<(), NotConfirmed> {
        let committee = transport.committee();
        let (mut until, mut answered) = (asked + patience, ReplicaSet::EMPTY);
        if let Ok(mut fetched) = timeout_at(until, self.authorities.fetched.lock()).await {
            if fetched.is_some_and(|began| began + age >= asked) {
                return Ok(());
            }
            let (began, min_height) = (Instant::now(), self.seen.proven());
            let ask = |id| ask(transport.clone(), id, min_height);
            let mut requests: JoinSet<_> = committee.ids().map(ask).collect();
            while !committee.is_quorum(answered)
                && let Ok(Some(Ok((id, proven)))) = timeout_at(until, requests.join_next()).await
            {
                answered.insert(id);
                if let Some(proven) = proven {
                    self.adopt_authorities(proven);
                }
                if is_enough(committee, answered) {
                    until = until.min(Instant::now() + Duration::from_millis(STRAGGLERS_MS));
                }
            }
            self.linger(requests);
            if is_enough(committee, answered) {
                *fetched = Some(began);
                return Ok(());
            }
        }
        Err(self.not_confirmed(format!(
            "{} of {} replicas proved the cluster's current CAs (required: {})",
            answered.len(),
            committee.len(),
            if committee.is_kernel(answered) { "a quorum".into() } else { committee.kernel_in_words() },
        )))
    }

    fn adopt_authorities(&self, proven: Proven) {
        let mut newest = self.newest_authorities();
        // A lost history may have reached a higher revision.
        let recovery_epoch = self.cluster.recovery_epoch();
        newest.take_if(|known| known.signed.head.epoch < recovery_epoch);
        let known = newest.as_ref().map_or(((0, false), 0), |known| (known.revision(), known.signed.head.height));
        if proven.revision() > known.0
            && let Some(path) = self.seen.beside(FILE_EXTENSION)
            && let Err(error) = proven.save_if_newer(&path, self.anchor(), recovery_epoch)
        {
            tracing::warn!("cannot save the cluster's CAs for offline use: {error}");
        }
        if (proven.revision(), proven.signed.head.height) >= known {
            *newest = Some(Arc::new(proven));
        }
    }

    fn newest_authorities(&self) -> MutexGuard<'_, Option<Arc<Proven>>> {
        let saved = || Proven::load(&self.seen.beside(FILE_EXTENSION)?, self.anchor()).map(Arc::new);
        self.authorities.newest.get_or_init(|| Mutex::new(saved())).lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Retries until the replica returns a valid proof that is not stale, or `None` if its release lacks the route.
async fn ask(transport: Transport, id: ReplicaId, min_height: u64) -> (ReplicaId, Option<Proven>) {
    let (transport, mut backoff) = (transport.accepting_slow_bodies(), RETRY);
    loop {
        let path = transport.cluster().proof_path(PROOF_PATH);
        match transport.get(id, &path, MAX_CONFIGURATION_PROOF, Duration::from_millis(REQUEST_TIMEOUT_MS)).await {
            Some((StatusCode::NOT_FOUND, _)) => return (id, None),
            Some((StatusCode::OK, bytes)) => {
                let proven = Proven::verify(&bytes, transport.cluster().anchor());
                let is_fresh = |Proven { signed, .. }: &Proven| {
                    signed.head.height >= min_height && transport.cluster().standing(signed) == Standing::Current
                };
                if let Some(proven) = proven.filter(is_fresh) {
                    return (id, Some(proven));
                }
            }
            _ => {}
        }
        tokio::time::sleep(backoff.next_delay()).await;
    }
}
