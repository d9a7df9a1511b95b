//! Requests a time-stamp (RFC 3161) from any one replica and verifies it.

use std::collections::BTreeMap;
use std::time::Duration;

use axum::body::Bytes;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::verify::{Untrusted, verify_new_time_stamp};
use crate::limits;
use crate::{Client, NotConfirmed, Transport};
use torrens_core::committee::ReplicaSet;
use torrens_registry::ca::certificate::to_pem;
use torrens_registry::ca::time_stamp::query::Hash;
use torrens_registry::ca::time_stamp::reply::{NotStamped, Stamped};
use torrens_registry::ca::time_stamp::{Content, Query};
use torrens_registry::governance::authorities::AuthoritySet;

impl Client {
    /// Has the network witness a document by its SHA-256 digest. Gives what keeps the proof, a TimeStampResp as OpenSSL
    /// reads it, and what it says. One replica is asked after the other: each time-stamp is a signature of many.
    pub async fn time_stamp(&self, digest: [u8; 32]) -> Result<(Bytes, Stamped), NotConfirmed> {
        // Without a nonce: whoever gives an earlier time-stamp of the same document proves more.
        let content = Content { hash: Hash::Sha256, has_null: true, digest: digest.into(), nonce: None };
        let authorities = self.recent_authorities().await?.body;
        let deadline = Instant::now() + self.timeout;
        self.across_epochs(|transport| self.first_time_stamp(transport, &authorities, &content, deadline)).await
    }

    /// Unstable: the root of the chain that timestamps carry, according to f + 1 replicas.
    #[doc(hidden)]
    pub async fn time_stamp_root(&self, set: &AuthoritySet) -> Option<u32> {
        let (transport, mut asked) = (self.transport.in_current_epoch(), JoinSet::new());
        for id in transport.committee().ids() {
            let (transport, within) = (transport.clone(), Duration::from_millis(limits::REQUEST_TIMEOUT_MS));
            asked.spawn(async move { (id, transport.get(id, "/tsa.pem", limits::MAX_AUTHORITY_SET, within).await) });
        }
        let mut votes = BTreeMap::<u32, ReplicaSet>::new();
        while let Some(answer) = asked.join_next().await {
            let Ok((id, Some((_, pem)))) = answer else { continue };
            for certified in set.trusted_certificates(set.active()) {
                if pem.ends_with(set.path(certified).into_iter().map(to_pem).collect::<String>().as_bytes()) {
                    let voters = votes.entry(certified.root).or_default();
                    voters.insert(id);
                    if transport.committee().is_kernel(*voters) {
                        return Some(certified.root);
                    }
                }
            }
        }
        None
    }

    async fn first_time_stamp(
        &self,
        transport: Transport,
        authorities: &AuthoritySet,
        content: &Content,
        deadline: Instant,
    ) -> Result<(Bytes, Stamped), NotConfirmed> {
        let query = Bytes::from(Query { content: content.clone(), wants_certificate: true }.to_der());
        let (replicas, mut next_at) =
            (self.byzantine_last(&transport, transport.committee().ids().collect()), Instant::now());
        let (mut rest, mut asked, mut why) = (replicas.into_iter(), JoinSet::new(), String::new());
        while rest.len() > 0 || !asked.is_empty() {
            tokio::select! {
                () = sleep_until(next_at), if rest.len() > 0 => {
                    let Some(id) = rest.next() else { continue };
                    let (transport, query, within) = (transport.clone(), query.clone(), self.timeout);
                    asked.spawn(async move { (id, transport.post(id, "/tsa", query, within).await) });
                    next_at = Instant::now() + Duration::from_millis(limits::REQUEST_TIMEOUT_MS);
                }
                Some(answer) = asked.join_next() => {
                    next_at = Instant::now();
                    let Ok((id, answer)) = answer else { continue };
                    let Some(answer) = answer else {
                        why += &format!("; {id} did not respond");
                        continue;
                    };
                    match verify_new_time_stamp(authorities, &answer.body, content) {
                        Ok(stamped) => return Ok((answer.body, stamped)),
                        Err(error) => {
                            if error == Untrusted::TimeStamp(NotStamped::Forged) && answer.status.is_success() {
                                self.liars.note(transport.peer_id(id), "invalid timestamp", &answer.body);
                            }
                            why += &match error {
                                Untrusted::TimeStamp(error) => format!("; {id} {error}"),
                                error => format!("; {id} returned a timestamp, but {error}"),
                            };
                        }
                    }
                }
                () = sleep_until(deadline) => break,
            }
        }
        Err(self.not_confirmed(format!("no replica returned a valid timestamp{why}")))
    }
}
