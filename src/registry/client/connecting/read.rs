//! Reads replicated state: the client polls all replicas until enough of their replies match.

mod poll;
pub(crate) mod quorum;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::de::DeserializeOwned;
use tokio::task::JoinSet;
use tokio::time::Instant;

use self::poll::{Next, Replies, Reply};
use super::transport::Transport;
use crate::limits;
use crate::report::quota::{TitleQuotaReport, ZoneQuotaReport};
use crate::report::{Answer, CertificateReport, ClusterStatus, HistoryReport, ReplicaStatus, StatusReport};
use crate::{Agreed, Client, NotConfirmed};
use torrens_core::committee::{Committee, ReplicaId};
use torrens_state::vote::Votes;
use torrens_zone::name::Name;

/// The state of the cluster, and what each replica says of itself.
#[derive(Clone, Debug)]
pub struct Status {
    pub cluster: Agreed<ClusterStatus>,
    /// For each replica its own word, which nothing vouches for; none if it did not answer.
    pub replicas: BTreeMap<ReplicaId, Option<ReplicaWord>>,
}

#[derive(Clone, Debug)]
pub struct ReplicaWord {
    pub height: u64,
    pub zones_as_agreed: bool,
    /// Cut to a size and alphabet in which a liar can do no harm on a terminal.
    pub status: ReplicaStatus,
}

impl ReplicaWord {
    fn new(height: u64, zones_as_agreed: bool, mut status: ReplicaStatus, committee: &Committee) -> Self {
        status.version = status.version.chars().filter(char::is_ascii_graphic).take(limits::MAX_VERSION_TEXT).collect();
        let peers: BTreeSet<u8> = status.peers_connected.drain(..).collect();
        status.peers_connected = peers.into_iter().filter(|&id| committee.contains(ReplicaId(id))).collect();
        status.jobs.truncate(limits::MAX_JOBS_SHOWN);
        let known = |what: &str| ["equivocation", "coin-share"].contains(&what);
        status
            .evidence
            .retain(|misbehaviour| committee.contains(ReplicaId(misbehaviour.culprit)) && known(&misbehaviour.what));
        status.evidence.truncate(limits::MAX_MISBEHAVIOUR_REPORTED);
        Self { height, zones_as_agreed, status }
    }
}

impl Client {
    /// The newest operations on the title, of those with a sequence number below `before`.
    pub async fn history(
        &self,
        name: &Name,
        before: Option<u64>,
    ) -> Result<Agreed<Option<HistoryReport>>, NotConfirmed> {
        let before = before.map_or_else(String::new, |before| format!("?before={before}"));
        self.read(format!("/v1/titles/{}/history{before}", escaped(name)), Some).await
    }

    /// The certificate that the operation at `position` asked for: waits until it is signed.
    pub async fn certificate(&self, position: u64) -> Result<Agreed<CertificateReport>, NotConfirmed> {
        self.read(format!("/v1/certificates/{position}"), |body: Option<CertificateReport>| body).await
    }

    /// The ACME account whose key has this thumbprint now, by that of its first key; none if the account that had it has
    /// another one.
    pub async fn acme_account(&self, key: &str) -> Result<Agreed<Option<String>>, NotConfirmed> {
        self.read(format!("/v1/acme-accounts/{key}"), Some).await
    }

    /// A title's quota and usage. Returns `None` if the name is not registered or the replicas are too old to have quotas.
    #[doc(hidden)]
    pub async fn title_quota(&self, name: &Name) -> Result<Option<Agreed<TitleQuotaReport>>, NotConfirmed> {
        let path = format!("/v1/titles/{}/quota", escaped(name));
        let agreed: Option<Agreed<Option<TitleQuotaReport>>> = self.read_if_supported(path, Some).await?;
        Ok(agreed.and_then(|Agreed { height, agreed_time, body }| Some(Agreed { height, agreed_time, body: body? })))
    }

    /// The quota of each zone. The list is empty if the replicas are too old to have quotas.
    #[doc(hidden)]
    pub async fn zone_quotas(&self) -> Result<Vec<ZoneQuotaReport>, NotConfirmed> {
        let agreed: Option<Agreed<Vec<ZoneQuotaReport>>> = self.read_if_supported("/v1/quotas".into(), Some).await?;
        Ok(agreed.map(|agreed| agreed.body).unwrap_or_default())
    }

    /// The state of the cluster. Once it is agreed, waits a moment for the replicas whose requests are still running, so a
    /// distant replica may be missing from the result.
    pub async fn status(&self) -> Result<Status, NotConfirmed> {
        let deadline = Instant::now() + self.timeout;
        let status = self.across_epochs(|transport| self.status_of(transport, deadline)).await?;
        self.remember(status.cluster.height, false).await;
        Ok(status)
    }

    async fn status_of(&self, transport: Transport, deadline: Instant) -> Result<Status, NotConfirmed> {
        let (committee, floor) = (transport.committee(), self.seen.height());
        let mut votes = Votes::new(committee.clone(), floor);
        let (mut words, mut agreed) = (BTreeMap::new(), None);
        let count = |replies: &Replies, id, answer: Option<Answer<StatusReport>>| {
            if let Some(Answer { height, agreed_time, body: StatusReport { cluster, replica } }) = answer {
                words.insert(id, (height, cluster.clone(), replica));
                votes.cast(id, Answer { height, agreed_time, body: cluster });
                agreed = votes.agreed().or(agreed.take());
            }
            if votes.settled().is_some() && replies.tried == committee.everybody() {
                Next::Stop
            } else {
                Next::stop_soon_if(agreed.is_some())
            }
        };
        self.poll(&transport, "/v1/status", deadline, count).await;
        let cluster = agreed.ok_or_else(|| self.not_agreed(&votes, floor, ""))?;
        let mut word = |id| {
            let (height, said, status) = words.remove(&id)?;
            Some(ReplicaWord::new(height, said == cluster.body, status, committee))
        };
        let replicas = committee.ids().map(|id| (id, word(id))).collect();
        Ok(Status { cluster, replicas })
    }

    /// Unstable: asks the replicas that are missing from `status` once more, and waits long enough for distant ones. Call it
    /// before concluding that a replica is down.
    #[doc(hidden)]
    pub async fn complete_status(&self, mut status: Status) -> Status {
        let transport = self.transport.in_current_epoch().without_lost_history();
        let within = Duration::from_millis(limits::DIAGNOSIS_TIMEOUT_MS);
        let mut requests = JoinSet::new();
        for (&id, _) in status.replicas.iter().filter(|(_, word)| word.is_none()) {
            let transport = transport.clone();
            requests.spawn(async move { (id, transport.get(id, "/v1/status", limits::MAX_ANSWER, within).await) });
        }
        for (id, response) in requests.join_all().await {
            let reply = response.and_then(|(code, body)| Reply::<StatusReport>::parse(code, &body));
            if let Some(Reply::Answer(Answer { height, body, .. })) = reply {
                let matches = body.cluster == status.cluster.body;
                status
                    .replicas
                    .insert(id, Some(ReplicaWord::new(height, matches, body.replica, transport.committee())));
            }
        }
        status
    }

    /// Asks all replicas for `path`. `vote` returns the part of a reply that must match, or `None` to ignore the reply.
    pub(crate) async fn read<T, V>(
        &self,
        path: String,
        vote: impl Fn(T) -> Option<V>,
    ) -> Result<Agreed<V>, NotConfirmed>
    where
        T: DeserializeOwned + Send + 'static,
        V: PartialEq + Clone,
    {
        let agreed = self.read_if_supported(path, vote).await?.ok_or_else(|| self.unsupported())?;
        self.remember(agreed.height, false).await;
        Ok(agreed)
    }

    /// Like [`Self::read`], but returns `None` if f + 1 replicas lack the route and the others do not agree shortly
    /// afterwards. It does not save the height to disk, which would cost a round trip for each page of a listing.
    pub(crate) async fn read_if_supported<T, V>(
        &self,
        path: String,
        vote: impl Fn(T) -> Option<V>,
    ) -> Result<Option<Agreed<V>>, NotConfirmed>
    where
        T: DeserializeOwned + Send + 'static,
        V: PartialEq + Clone,
    {
        let deadline = Instant::now() + self.timeout;
        let agreed = self.across_epochs(|transport| self.read_from(transport, &path, &vote, deadline)).await?;
        if let Some(agreed) = &agreed {
            self.seen.raise(agreed.height);
        }
        Ok(agreed)
    }

    async fn read_from<T, V>(
        &self,
        transport: Transport,
        path: &str,
        vote: &impl Fn(T) -> Option<V>,
        deadline: Instant,
    ) -> Result<Option<Agreed<V>>, NotConfirmed>
    where
        T: DeserializeOwned + Send + 'static,
        V: PartialEq + Clone,
    {
        let (committee, floor) = (transport.committee(), self.seen.height());
        let mut votes = Votes::new(committee.clone(), floor);
        let mut agreed = None;
        let count = |replies: &Replies, id, answer: Option<Answer<T>>| {
            if let Some(Answer { height, agreed_time, body }) = answer
                && let Some(body) = vote(body)
            {
                votes.cast(id, Answer { height, agreed_time, body });
                // Under frequent changes, newer replies can evict the matching ones from `votes`.
                agreed = votes.agreed().or(agreed.take());
            }
            if votes.settled().is_some() || committee.is_quorum(replies.unsupported) {
                Next::Stop
            } else {
                Next::stop_soon_if(agreed.is_some() || committee.is_kernel(replies.unsupported))
            }
        };
        let replies @ Replies { answered, unsupported, halted, .. } =
            self.poll(&transport, path, deadline, count).await;
        if agreed.is_none() && !committee.is_kernel(unsupported) {
            if committee.is_kernel(halted) {
                let (count, all) = (halted.len(), committee.len());
                let why = format!("{count} of {all} replicas have halted; see TorrensHalted in the runbook");
                return Err(self.not_confirmed(why));
            }
            if answered.is_empty() {
                let why = format!("0 of {} replicas answered{}", committee.len(), replies.describe(committee));
                return Err(self.not_confirmed(why));
            }
            return Err(self.not_agreed(&votes, floor, &replies.describe(committee)));
        }
        Ok(agreed)
    }

    fn unsupported(&self) -> NotConfirmed {
        self.not_confirmed("the replicas run a release that does not support this request".into())
    }

    /// The error for a read that timed out. If a quorum stayed below an unproven `floor`, it may be false, and is dropped.
    fn not_agreed<V: PartialEq>(&self, votes: &Votes<V>, floor: u64, detail: &str) -> NotConfirmed {
        let mut why = votes.why_not() + detail;
        if votes.is_quorum_stale() && self.seen.forget_unproven(floor) {
            why += "; no signed state root covers that height, so the next command will accept older replies";
        }
        self.not_confirmed(why)
    }
}

/// A name as one segment of a path: everything but letters, digits, dots and hyphens percent-encoded.
pub fn escaped(name: &Name) -> String {
    let mut path = String::new();
    for byte in name.to_string().bytes() {
        match byte {
            b'a'..=b'z' | b'0'..=b'9' | b'-' | b'_' => path.push(char::from(byte)),
            b'.' if name.label_count() > 0 => path.push('.'),
            _ => path += &format!("%{byte:02X}"),
        }
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::Misbehaviour;
    use torrens_core::time::Timestamp;

    #[test]
    fn a_replica_cannot_write_to_the_terminal() {
        let status = ReplicaStatus {
            id: 7,
            height: 0,
            round: 0,
            pending_signatures: 0,
            jobs: Vec::new(),
            peers_connected: vec![3, 200, 1, 3],
            evidence: vec![Misbehaviour { culprit: 1, round: 1, what: "\x1b[2J".into(), proven: true }],
            clock: Timestamp(0),
            disk_free: None,
            signed_until: None,
            known_rules: 8,
            version: format!("0.1.0\x1b[2J\u{202e}{}", "x".repeat(1000)),
        };
        let word = ReplicaWord::new(0, true, status, &Committee::new(4).unwrap());
        assert_eq!(word.status.peers_connected, [1, 3]);
        assert!(word.status.evidence.is_empty());
        assert_eq!(word.status.version, "0.1.0[2Jxxxxxxxxxxxxxxxx");
    }

    #[test]
    fn a_name_is_one_segment_of_a_path() {
        let escaped = |text: &str| escaped(&Name::parse(text, None).unwrap());
        assert_eq!(escaped("a-1.names.example."), "a-1.names.example.");
        assert_eq!(escaped("a/b?\\..example."), "a%2Fb%3F%5C..example.");
        assert_eq!(escaped("."), "%2E");
    }
}
