//! Fetches signed state roots from replicas and detects conflicts between them.
//!
//! A head (`torrens_replica::heads`) contains a height and the Merkle root of the state at that height. The cluster
//! signs it with its threshold key, and a correct replica signs at most one head per height. Two signed heads that
//! cannot belong to the same log prove a safety violation: either more replicas are Byzantine than the cluster
//! tolerates, or the threshold key is compromised. Any third party can verify this evidence.

pub(crate) mod chain;
mod history;

use std::time::Duration;

use axum::http::StatusCode;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

#[doc(hidden)]
pub use self::chain::ChainedHead;
pub use self::history::{Distrusted, Replacement};
use super::configuration::current::{Current, Standing};
use super::transport::{RETRY, Transport};
use crate::limits::{HEAD_PATIENCE_MS, MAX_OUTCOME_ANSWER, REQUEST_TIMEOUT_MS};
use crate::report::HeadReport;
use crate::{Client, Cluster};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_registry::protocol::head::{Head, SignedHead};

/// What came of asking for it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum HeadReply {
    /// The cluster's key signed it.
    Proven(Box<SignedHead>),
    /// It has none yet, or only one under a key that has been replaced.
    Nothing,
    /// What the cluster's key did not sign.
    Forged,
    /// Nobody was asked, or nothing came that has to do with heads.
    Silent,
}

impl HeadReply {
    pub fn proven(&self) -> Option<&SignedHead> {
        match self {
            Self::Proven(signed) => Some(signed),
            _ => None,
        }
    }
}

/// Asks the replica with this API address for its newest signed state root, and verifies it.
pub async fn ask(transport: &Transport, api: &str, cluster: &Cluster) -> HeadReply {
    match cluster.replicas.iter().find(|replica| replica.api.eq_ignore_ascii_case(api)) {
        Some(replica) => ask_replica(transport, replica.id).await,
        None => HeadReply::Silent,
    }
}

pub(crate) async fn ask_replica(transport: &Transport, id: ReplicaId) -> HeadReply {
    let within = Duration::from_millis(REQUEST_TIMEOUT_MS);
    match transport.get(id, "/v1/head", MAX_OUTCOME_ANSWER, within).await {
        Some((StatusCode::OK, body)) => judge(&body, transport.cluster()),
        Some((StatusCode::NOT_FOUND, _)) => HeadReply::Nothing,
        _ => HeadReply::Silent,
    }
}

fn judge(body: &[u8], cluster: &Current) -> HeadReply {
    let report = serde_json::from_slice::<HeadReport>(body).ok();
    let Some(signed) = report.and_then(|report| SignedHead::from_bytes(&report.head)) else { return HeadReply::Forged };
    match cluster.standing(&signed) {
        Standing::Current => HeadReply::Proven(Box::new(signed)),
        Standing::Superseded => HeadReply::Nothing,
        Standing::LaterEpoch => HeadReply::Silent,
        Standing::Invalid => HeadReply::Forged,
    }
}

impl Client {
    /// Ignores replies below `height` from now on, and in later commands as far as a signed state root covers it. With
    /// `needs_proof`, waits briefly for one, because proofs of the configuration are compared only with proven heights.
    pub(crate) async fn remember(&self, height: u64, needs_proof: bool) {
        self.seen.raise(height);
        if !self.is_long_running && (needs_proof || !self.transport.is_for_command) {
            self.save(height, needs_proof).await;
        }
    }

    /// Like [`Self::remember`] for the height of an outcome, which later commands get even without a proof.
    pub(crate) async fn remember_outcome(&self, height: u64) {
        self.remember(height, false).await;
        if !self.is_long_running {
            self.seen.save_unproven(height);
        }
    }

    /// Saves the observed height for later commands; see [`Self::long_running`].
    #[doc(hidden)]
    pub async fn save_height(&self) {
        self.save(self.seen.height(), false).await;
    }

    /// Unstable: runs a command's last read, and saves the observed height without a further round trip.
    #[doc(hidden)]
    pub async fn finish_command<T>(&self, last_read: impl Future<Output = T>) -> T {
        let until = Instant::now() + Duration::from_millis(HEAD_PATIENCE_MS);
        let newest = timeout_at(until, self.across_epochs(|transport| self.newest_head(transport)));
        let (result, newest) = tokio::join!(last_read, newest);
        // The read may have revealed a forced recovery, after which heights repeat.
        if let Ok(Some(signed)) = newest
            && signed.head.epoch >= self.cluster.recovery_epoch()
        {
            self.seen.prove_chained(&self.cluster.chained(signed));
        }
        result
    }

    /// Whether the cluster has signed a state root in this epoch or a later one.
    #[doc(hidden)]
    pub async fn has_signed_in(&self, epoch: u64) -> bool {
        let newest =
            tokio::time::timeout(self.timeout, self.across_epochs(|transport| self.newest_head(transport))).await;
        newest.is_ok_and(|newest| newest.is_some_and(|signed| signed.head.epoch >= epoch))
    }

    async fn save(&self, height: u64, needs_proof: bool) {
        if !self.seen.wants_proof() {
            return;
        }
        let until = Instant::now() + Duration::from_millis(HEAD_PATIENCE_MS);
        let mut backoff = RETRY;
        while let Ok(Some(signed)) =
            timeout_at(until, self.across_epochs(|transport| self.newest_head(transport))).await
        {
            self.seen.prove_chained(&self.cluster.chained(signed));
            if !needs_proof || signed.head.height >= height {
                return;
            }
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }

    /// The newest signed head of the first replicas that answer, as soon as they are f + 1.
    async fn newest_head(&self, transport: Transport) -> Option<SignedHead> {
        let (committee, mut tasks) = (transport.committee(), JoinSet::new());
        for id in committee.ids() {
            let transport = transport.clone();
            tasks.spawn(async move { (id, ask_replica(&transport, id).await) });
        }
        let (mut answered, mut newest) = (ReplicaSet::EMPTY, None::<SignedHead>);
        while !committee.is_kernel(answered)
            && let Some(Ok((id, reply))) = tasks.join_next().await
        {
            if !matches!(reply, HeadReply::Silent | HeadReply::Forged) {
                answered.insert(id);
            }
            newest = newest.into_iter().chain(reply.proven().copied()).max_by_key(|signed| signed.head.height);
        }
        self.linger(tasks);
        newest
    }
}

/// Whether no order has both heads: for one height they differ, or what only grows is less at the greater height.
pub fn contradict(a: &Head, b: &Head) -> bool {
    let (low, high) = if a.height <= b.height { (a, b) } else { (b, a) };
    if low.height == high.height {
        return low != high;
    }
    low.epoch > high.epoch || low.round > high.round || low.position > high.position
}

#[cfg(any(test, debug_assertions))]
#[cfg_attr(not(test), allow(dead_code, unused_imports))]
#[doc(hidden)]
pub mod tests {
    use super::*;
    use crate::connecting::cluster::tests::{cluster_of, head_key};
    use torrens_core::crypto::digest::Digest;
    use torrens_core::time::Timestamp;

    pub fn head(height: u64) -> Head {
        Head {
            network: Digest([0x11; 32]),
            epoch: 0,
            height,
            round: 2 * height,
            agreed_time: Timestamp(1000 * height),
            position: 10 * height,
            rows: 5,
            checkpoint: false,
            root: Digest([7; 32]),
        }
    }

    /// Signed by three of four.
    pub fn signed(head: Head) -> SignedHead {
        let (public, secrets) = head_key();
        let digest = head.digest();
        let shares: Vec<_> = secrets[1..].iter().map(|secret| (secret.index(), secret.sign(&digest))).collect();
        SignedHead { head, signature: public.combine(&digest, &shares).unwrap() }
    }

    /// What a replica answers.
    fn answer(head: &[u8]) -> String {
        serde_json::to_string(&HeadReport { head: head.to_vec() }).unwrap()
    }

    #[test]
    fn a_state_root_must_be_signed_by_this_clusters_key_for_this_cluster() {
        let cluster = cluster_of(&["a:1", "b:1", "c:1", "d:1"].map(String::from));
        let cluster = Current::new(cluster, &crate::connecting::seen::Seen::in_memory());
        let judged = |head: &[u8]| judge(answer(head).as_bytes(), &cluster);
        let sound = signed(head(7));
        assert_eq!(judged(&sound.to_bytes()), HeadReply::Proven(Box::new(sound)));
        let elsewhere = signed(Head { network: Digest([0x12; 32]), ..head(7) });
        assert_eq!(judged(&elsewhere.to_bytes()), HeadReply::Forged, "of another network");
        let other = SignedHead { head: head(8), ..sound };
        assert_eq!(judged(&other.to_bytes()), HeadReply::Forged, "signed for another height");
        for length in 0..sound.to_bytes().len() {
            assert_eq!(judged(&sound.to_bytes()[..length]), HeadReply::Forged, "{length} bytes");
        }
        assert_eq!(judge(b"{}", &cluster), HeadReply::Forged);
    }

    #[test]
    fn state_roots_of_one_log_are_monotonic_in_every_field() {
        assert!(!contradict(&head(7), &head(7)) && !contradict(&head(7), &head(9)) && !contradict(&head(9), &head(7)));
        assert!(contradict(&head(7), &Head { root: Digest([8; 32]), ..head(7) }), "two roots at one height");
        for earlier in [Head { round: 13, ..head(9) }, Head { position: 69, ..head(9) }] {
            assert!(contradict(&head(7), &earlier) && contradict(&earlier, &head(7)), "{earlier:?}");
        }
        assert!(!contradict(&head(7), &Head { rows: 1, ..head(9) }), "rows may be deleted");
        assert!(!contradict(&head(7), &Head { agreed_time: Timestamp(6999), ..head(9) }), "time may be set back");
    }
}
