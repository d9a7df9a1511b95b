//! Verifies, follows and accepts [forced recoveries](torrens_state::decision).
//!
//! Every proven configuration names the epoch of the latest recovery. The client then fetches the decision, with a proof under
//! a signed state root, and verifies its approvals. Only then does it *follow*: it forgets the height that it had observed.
//!
//! A recovery can restore a withdrawn key, so whatever grants access also needs the administrator to *accept* it. Lookups save
//! no height, and a joined machine's state lags by minutes, so a client cannot tell whether it saw the lost history. Every
//! state from before the recovery must therefore accept it. A new state starts from the history that it finds.

use std::fmt;
use std::io;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use axum::http::StatusCode;
use serde::Serialize;
use tokio::task::JoinSet;
use tokio::time::timeout;

use crate::connecting::configuration::current::Standing;
use crate::connecting::seen::recoveries::Epochs;
use crate::connecting::transport::{RETRY, Transport};
use crate::files::file;
use crate::limits::{MAX_CONFIGURATION_PROOF, REQUEST_TIMEOUT_MS};
use crate::report::proposals::ConfigurationProof;
use crate::{Client, Cluster, NotConfirmed};
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};
use torrens_core::crypto::digest::Digest;
use torrens_core::rows::Table;
use torrens_core::time::Timestamp;
use torrens_link::internal::client_state;
use torrens_registry::protocol::head::{Head, SignedHead};
use torrens_state::decision::{DECISIONS_ROW, Record};

const PROOF_PATH: &str = "/v1/recoveries/proof";
const FILE_EXTENSION: &str = "decisions";

/// A verified decision of the operators to give up history.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
#[non_exhaustive]
pub struct Recovery {
    /// The digest that the operators signed.
    pub decision: Digest,
    /// The epoch that it started.
    pub epoch: u64,
    /// The seats that approved it. Empty if another recovery followed before they were recorded.
    pub approved_by: Vec<ReplicaId>,
    /// With the next three fields, the last commit that was kept.
    pub kept_epoch: u64,
    pub kept_height: u64,
    pub kept_position: u64,
    pub kept_time: Timestamp,
}

impl Recovery {
    fn new(Record { decision, .. }: &Record) -> Self {
        let cut = decision.terms.cut;
        Self {
            decision: decision.terms.digest(),
            epoch: decision.terms.epoch,
            approved_by: decision.approvers().iter().collect(),
            kept_epoch: cut.epoch,
            kept_height: cut.progress.height,
            kept_position: cut.progress.position,
            kept_time: cut.progress.agreed_time,
        }
    }

    /// Whether this state root belongs to the history that was given up.
    pub fn discards(&self, head: &Head) -> bool {
        head.epoch < self.epoch && (head.epoch > self.kept_epoch || head.height > self.kept_height)
    }
}

impl fmt::Display for Recovery {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { epoch, kept_height, kept_time, .. } = self;
        write!(
            f,
            "a forced recovery gave up all changes after {kept_time} (height {kept_height}), and started epoch {epoch}"
        )
    }
}

/// The row that `GET /v1/recoveries/proof` proves.
pub fn decisions_key() -> (Table, Vec<u8>) {
    (Table::Meta, DECISIONS_ROW.to_vec())
}

#[derive(Default)]
pub(crate) struct Cache {
    verified: Mutex<Vec<Recovery>>,
    /// Concurrent requests share one verification.
    following: tokio::sync::Mutex<()>,
}

struct Proven {
    signed: SignedHead,
    /// Oldest first.
    recoveries: Vec<Recovery>,
    proof: ConfigurationProof,
}

impl Proven {
    /// The state root vouches for the approval keys, and the last decision for the state that has the earlier ones.
    fn verify(bytes: &[u8], cluster @ Cluster { network, .. }: &Cluster) -> Option<Self> {
        let proof: ConfigurationProof = serde_json::from_slice(bytes).ok()?;
        let (root, row) = proof.open(&decisions_key()).filter(|_| cluster.verify_root(&proof.head).is_some())?;
        let records = Record::from_row(row?)?;
        let (last, earlier) = records.split_last()?;
        let is_approved =
            last.verify(network) && earlier.iter().all(|it| it.decision.approvals.is_empty() || it.verify(network));
        is_approved.then(|| Self {
            signed: root.signed,
            recoveries: records.iter().map(Recovery::new).collect(),
            proof,
        })
    }
}

impl Client {
    /// The cluster's forced recoveries, oldest first. It sends no request if the configuration in use shows none, so call
    /// it after another request.
    pub async fn recoveries(&self) -> Result<Vec<Recovery>, NotConfirmed> {
        self.across_epochs(|transport| self.fetch_recoveries(transport, Committee::is_kernel)).await
    }

    /// The recoveries that this client's state has verified, oldest first. It sends no request.
    pub fn known_recoveries(&self) -> Vec<Recovery> {
        let verified = self.recoveries.verified.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let saved = || {
            let bytes =
                file::read_bytes(&self.seen.beside(FILE_EXTENSION)?, MAX_CONFIGURATION_PROOF as u64, |_| Ok(()));
            // It was verified when it was saved, perhaps under an earlier cluster file.
            Some(Proven::verify(&bytes.ok()?, &self.anchor().with_curves_only())?.recoveries)
        };
        if verified.is_empty() { saved().unwrap_or_default() } else { verified }
    }

    /// Those of [`Self::recoveries`] that this client's state predates and has not accepted. While there are any, a read
    /// may return a key that was withdrawn.
    pub async fn unaccepted_recoveries(&self) -> Result<Vec<Recovery>, NotConfirmed> {
        Ok(self.unaccepted(self.recoveries().await?))
    }

    /// Accepts this recovery and all earlier ones, for every client that starts from the same state.
    pub fn accept_recovery(&self, recovery: &Recovery) -> io::Result<()> {
        self.seen.advance(Epochs { followed: recovery.epoch, accepted: recovery.epoch })
    }

    /// Like [`Self::unaccepted_recoveries`], for the end of a lookup: it needs a quorum, and marks a new state as used.
    pub(crate) async fn unaccepted_by_quorum(&self) -> Result<Vec<Recovery>, NotConfirmed> {
        let recoveries = self.across_epochs(|transport| self.fetch_recoveries(transport, Committee::is_quorum)).await?;
        self.advance(Epochs::default());
        Ok(self.unaccepted(recoveries))
    }

    fn unaccepted(&self, mut recoveries: Vec<Recovery>) -> Vec<Recovery> {
        recoveries.retain(|recovery| recovery.epoch > self.seen.recoveries().unwrap_or_default().accepted);
        recoveries
    }

    fn advance(&self, epochs: Epochs) {
        if let Err(error) = self.seen.advance(epochs) {
            tracing::debug!(%error, "cannot save which history the client follows");
        }
    }

    pub(crate) fn is_behind_recovery(&self) -> bool {
        self.cluster.recovery_epoch() > self.seen.recoveries().unwrap_or_default().followed
    }

    /// Verifies and follows the latest recovery. If that fails, the observed height stays, and the next request tries again.
    pub(crate) async fn follow_recovery(&self) {
        self.seen.start_from(self.cluster.recovery_epoch());
        let follow = async {
            let _following = self.recoveries.following.lock().await;
            !self.is_behind_recovery()
                || self.fetch_recoveries(self.transport.in_current_epoch(), Committee::is_kernel).await.is_ok()
        };
        if timeout(self.timeout.min(Duration::from_millis(REQUEST_TIMEOUT_MS)), follow).await != Ok(true) {
            tracing::warn!("the cluster has had a forced recovery, but has not proven its operators' decision");
        }
    }

    /// Replicas must agree, because a recovery that was itself lost can have had the same epoch.
    async fn fetch_recoveries(
        &self,
        transport: Transport,
        is_enough: fn(&Committee, ReplicaSet) -> bool,
    ) -> Result<Vec<Recovery>, NotConfirmed> {
        let (epoch, committee) = (self.cluster.recovery_epoch(), transport.committee());
        if epoch == 0 {
            return Ok(Vec::new());
        }
        let mut requests: JoinSet<_> = committee.ids().map(|id| ask(transport.clone(), id, epoch)).collect();
        let agreed = async {
            let mut votes = Vec::new();
            loop {
                let (id, proven) = requests.join_next().await?.ok()?;
                let decision = proven.recoveries.last()?.decision;
                votes.push((id, decision));
                if is_enough(committee, votes.iter().filter(|vote| vote.1 == decision).map(|vote| vote.0).collect()) {
                    return Some(proven);
                }
            }
        };
        let Ok(Some(proven)) = timeout(self.timeout, agreed).await else {
            return Err(
                self.not_confirmed(format!("too few replicas proved the forced recovery that started epoch {epoch}"))
            );
        };
        self.adopt_recoveries(proven, epoch)
    }

    fn adopt_recoveries(
        &self,
        Proven { recoveries, proof, .. }: Proven,
        epoch: u64,
    ) -> Result<Vec<Recovery>, NotConfirmed> {
        let known = self.known_recoveries();
        if known.iter().any(|known| known.epoch >= epoch && recoveries.iter().all(|it| it.decision != known.decision)) {
            return Err(self.not_confirmed(format!(
                "the forced recovery that started epoch {epoch} contradicts one that this client has verified. If the \
                 operators confirm that they lost the earlier one, delete this client's state for the cluster"
            )));
        }
        if known != recoveries
            && let Some(file) = self.seen.beside(FILE_EXTENSION)
            && let Err(error) =
                client_state::save(&file, &serde_json::to_vec(&proof).expect("strings and lists always encode"))
        {
            tracing::warn!("{}: {error}; the recovery decision will be fetched again", file.display());
        }
        self.recoveries.verified.lock().unwrap_or_else(PoisonError::into_inner).clone_from(&recoveries);
        let followed = self.seen.recoveries().unwrap_or_default().followed;
        for recovery in recoveries.iter().filter(|recovery| recovery.epoch > followed) {
            tracing::warn!("{recovery}; check your names, and repeat your later changes");
        }
        self.advance(Epochs { followed: epoch, accepted: 0 });
        Ok(recoveries)
    }
}

/// Retries until the replica proves a decision that started `epoch`. The epoch's first state roots lack the approvals.
async fn ask(transport: Transport, id: ReplicaId, epoch: u64) -> (ReplicaId, Proven) {
    let transport = transport.accepting_slow_bodies();
    let (cluster, within, mut backoff) = (transport.cluster(), Duration::from_millis(REQUEST_TIMEOUT_MS), RETRY);
    loop {
        if let Some((StatusCode::OK, bytes)) =
            transport.get(id, &cluster.proof_path(PROOF_PATH), MAX_CONFIGURATION_PROOF, within).await
            && let Some(proven) = Proven::verify(&bytes, cluster.anchor())
            && proven.recoveries.last().is_some_and(|last| last.epoch == epoch)
            && cluster.standing(&proven.signed) == Standing::Current
        {
            return (id, proven);
        }
        tokio::time::sleep(backoff.next_delay()).await;
    }
}
