//! Downloads the issuing CAs' CRLs. A CRL is signed, but a replica can return an old one, so the client takes the newest
//! among f + 1 replicas.

use std::path::PathBuf;

use axum::http::StatusCode;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::authority_of;
use crate::connecting::transport::{RETRY, Transport};
use crate::limits;
use crate::{Client, NotConfirmed};
use torrens_core::committee::ReplicaSet;
use torrens_core::time::Timestamp;
use torrens_registry::ca::Authority;
use torrens_registry::ca::certificate::verify_signature;
use torrens_registry::ca::crl::edition;
use torrens_registry::governance::authorities::{AuthoritySet, CrlName, Issuer, IssuerStatus};

impl Client {
    /// Unstable: the directory that records the TLS keys known to be compromised.
    #[doc(hidden)]
    pub fn compromised_keys_folder(&self) -> Option<PathBuf> {
        self.seen.beside("compromised")
    }

    /// The active issuing CA's CRL in DER, verified and unexpired at `now`.
    pub async fn revocation_list(&self, now: Timestamp) -> Result<Vec<u8>, NotConfirmed> {
        let set = self.recent_authorities().await?.body;
        let found = self.crl_of(&set, set.active(), now, false).await?;
        found.map(|(_, list)| list).ok_or_else(|| self.no_crl(0))
    }

    /// The current CRL of each issuing CA that has one, with that CA. The active one comes first.
    #[doc(hidden)]
    pub async fn revocation_lists(
        &self,
        set: &AuthoritySet,
        now: Timestamp,
    ) -> Result<Vec<(Authority, Vec<u8>)>, NotConfirmed> {
        let with_status = |status| set.issuers.iter().rev().filter(move |issuer| issuer.status == status);
        let publishing = [IssuerStatus::Active, IssuerStatus::Starting, IssuerStatus::Superseded];
        let issuers: Vec<_> = publishing.into_iter().flat_map(with_status).collect();
        let mut lists = Vec::new();
        for issuer in &issuers {
            lists.extend(self.crl_of(set, issuer, now, issuers.len() > 1).await?);
        }
        if lists.is_empty() { Err(self.no_crl(0)) } else { Ok(lists) }
    }

    /// An issuer without certificates lets its CRL lapse. If `is_optional`, the result is `None` once a quorum has no
    /// current CRL; otherwise the client waits for one.
    async fn crl_of(
        &self,
        set: &AuthoritySet,
        issuer: &Issuer,
        now: Timestamp,
        is_optional: bool,
    ) -> Result<Option<(Authority, Vec<u8>)>, NotConfirmed> {
        let deadline = Instant::now() + self.timeout;
        self.across_epochs(|transport| self.newest_crl(transport, set, issuer, now, is_optional, deadline)).await
    }

    async fn newest_crl(
        &self,
        transport: Transport,
        set: &AuthoritySet,
        issuer: &Issuer,
        now: Timestamp,
        is_optional: bool,
        deadline: Instant,
    ) -> Result<Option<(Authority, Vec<u8>)>, NotConfirmed> {
        let authority = authority_of(set, issuer).ok_or_else(|| self.not_confirmed("invalid CA chain".into()))?;
        let (committee, within) = (transport.committee(), self.timeout);
        let (mut tasks, (sender, mut replies)) = (JoinSet::new(), mpsc::channel(committee.len()));
        for id in committee.ids() {
            let (transport, sender) = (transport.clone(), sender.clone());
            let path = format!("/{}", CrlName::Issuer(issuer.number).file());
            tasks.spawn(async move {
                let mut backoff = RETRY;
                loop {
                    // A long list takes as long as it takes.
                    let list = match transport.get(id, &path, limits::MAX_CRL, within).await {
                        Some((StatusCode::OK, list)) => Some(Some(list)),
                        Some((StatusCode::NOT_FOUND, _)) => Some(None),
                        _ => None,
                    };
                    if let Some(list) = list {
                        let is_final = list.is_some();
                        if sender.send((id, list)).await.is_err() || is_final {
                            return;
                        }
                    }
                    tokio::time::sleep(backoff.next_delay()).await;
                }
            });
        }
        drop(sender);
        let (mut current, mut lacking, mut newest) = (ReplicaSet::EMPTY, ReplicaSet::EMPTY, None);
        while let Ok(Some((id, list))) = timeout_at(deadline, replies.recv()).await {
            let list = list.filter(|list| verify_signature(list, &authority));
            match list.as_ref().and_then(|list| edition(list)).filter(|(_, until)| *until >= now) {
                Some((number, _)) => {
                    current.insert(id);
                    newest = newest.max(list.map(|list| (number, list)));
                }
                None => _ = lacking.insert(id),
            }
            if committee.is_kernel(current) || is_optional && committee.is_quorum(lacking) {
                return Ok(newest.map(|(_, list)| (authority, list.to_vec())));
            }
        }
        Err(self.no_crl(current.len()))
    }

    fn no_crl(&self, replies: usize) -> NotConfirmed {
        let need = self.cluster.committee.kernel_in_words();
        self.not_confirmed(format!(
            "{replies} replicas returned a current CRL (required: {need}); the first CRL is issued with the first \
             certificate"
        ))
    }
}
