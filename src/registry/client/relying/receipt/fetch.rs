//! Fetches a receipt from any one replica and verifies it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use axum::body::Bytes;
use axum::http::StatusCode;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::records::{self, ProvenRecords};
use super::{Fact, Proven, Unproven, unreadable, verify};
use crate::connecting::configuration::current::Standing;
use crate::connecting::head::ChainedHead;
use crate::connecting::read::escaped;
use crate::connecting::submit::Refused;
use crate::connecting::transport::{RETRY, Transport};
use crate::limits;
use crate::report::receipt::{Receipt, RecordsReceipt, Subject};
use crate::{Agreed, Client, Cluster, NotConfirmed};
use torrens_core::committee::ReplicaId;
use torrens_zone::name::Name;

impl Client {
    /// A receipt, checked; of a title, as f + 1 replicas have it. One replica is asked after the other, since any one
    /// will do and a long history is long.
    pub async fn receipt(&self, subject: &Subject) -> Result<(Receipt, Proven), NotConfirmed> {
        self.ask_for_receipt(subject, subject.clone()).await
    }

    /// Like [`Self::receipt`], for a title and its records at `names`, which must be within it. A replica proves at most
    /// [`MAX_RECEIPT_NAMES`](limits::MAX_RECEIPT_NAMES) names at a time.
    pub async fn records_receipt(
        &self,
        title: &Name,
        names: &BTreeSet<Name>,
    ) -> Result<(RecordsReceipt, ProvenRecords), NotConfirmed> {
        self.ask_for_receipt(&Subject::Title(title.clone()), Selection { title: title.clone(), names: names.clone() })
            .await
    }

    async fn ask_for_receipt<W: Wanted>(&self, subject: &Subject, wanted: W) -> Result<W::Found, NotConfirmed> {
        let known = match subject {
            Subject::Operation(_) => Known::default(),
            Subject::Title(name) | Subject::History(name) => {
                let Agreed { height, body: title, .. } = self.title_at(name, &[]).await?;
                let free_at = title.is_none().then_some(height);
                let operations = title.map_or(0, |title| title.sequence.saturating_add(1));
                Known { operations, free_at, height: self.seen.proven() }
            }
        };
        let deadline = Instant::now() + self.timeout;
        self.across_epochs(|transport| self.first_receipt(transport, &wanted, known, deadline)).await
    }

    async fn first_receipt<W: Wanted>(
        &self,
        transport: Transport,
        wanted: &W,
        known: Known,
        deadline: Instant,
    ) -> Result<W::Found, NotConfirmed> {
        let (replicas, mut next_at) =
            (self.byzantine_last(&transport, transport.committee().ids().collect()), Instant::now());
        let (mut rest, mut asked, mut why) = (replicas.into_iter(), JoinSet::new(), BTreeMap::new());
        while rest.len() > 0 || !asked.is_empty() {
            tokio::select! {
                () = sleep_until(next_at), if rest.len() > 0 => {
                    let Some(id) = rest.next() else { continue };
                    let question = Question {
                        transport: transport.clone(),
                        replica: id,
                        wanted: wanted.clone(),
                        known,
                        within: self.timeout,
                    };
                    asked.spawn(async move { (id, question.ask().await) });
                    next_at = Instant::now() + Duration::from_millis(limits::ESCALATE_AFTER_MS);
                }
                Some(answer) = asked.join_next() => {
                    next_at = Instant::now();
                    match answer {
                        Ok((_, Ok(found))) => return Ok(found),
                        Ok((id, Err(problem))) => {
                            if let Problem::Lie { what, text } = &problem {
                                self.liars.note(transport.peer_id(id), &format!("invalid receipt: {what}"), text);
                            }
                            why.insert(id, problem);
                        }
                        Err(_) => {}
                    }
                }
                () = sleep_until(deadline) => break,
            }
        }
        let why: String = why.into_iter().map(|(id, problem)| format!("; {id} {problem}")).collect();
        Err(self.not_confirmed(format!("no replica returned a valid receipt{why}")))
    }
}

/// Why a replica's answer is of no use.
#[derive(Debug, thiserror::Error)]
enum Problem {
    #[error("did not respond")]
    Silent,
    #[error("reported: {0}")]
    Says(String),
    #[error("returned an invalid receipt: {what}")]
    Lie { what: String, text: Bytes },
}

/// A kind of receipt.
trait Wanted: Clone + Send + Sync + 'static {
    type Found: Send + 'static;

    fn path(&self) -> String;

    /// Verifies a reply, and that it is the receipt that was requested.
    fn verify(&self, text: &str, cluster: &Cluster) -> Result<Self::Found, Unproven>;

    /// The receipt that has the state root, and what it proves.
    fn proven(found: &Self::Found) -> (&Receipt, &Proven);
}

impl Wanted for Subject {
    type Found = (Receipt, Proven);

    fn path(&self) -> String {
        match self {
            Self::Operation(digest) => format!("/v1/operations/{digest}/receipt"),
            Self::Title(name) => format!("/v1/titles/{}/receipt", escaped(name)),
            Self::History(name) => format!("/v1/titles/{}/history/receipt", escaped(name)),
        }
    }

    fn verify(&self, text: &str, cluster: &Cluster) -> Result<Self::Found, Unproven> {
        let proven = verify(text, cluster)?;
        let receipt: Receipt = serde_json::from_str(text).map_err(unreadable)?;
        if receipt.subject != *self {
            return Err(unreadable("it is for a different name or operation"));
        }
        Ok((receipt, proven))
    }

    fn proven((receipt, proven): &Self::Found) -> (&Receipt, &Proven) {
        (receipt, proven)
    }
}

/// Some owner names of a title.
#[derive(Clone)]
struct Selection {
    title: Name,
    names: BTreeSet<Name>,
}

impl Wanted for Selection {
    type Found = (RecordsReceipt, ProvenRecords);

    fn path(&self) -> String {
        let query: Vec<String> = self.names.iter().map(|name| format!("at={}", escaped(name))).collect();
        format!("/v1/titles/{}/records/receipt?{}", escaped(&self.title), query.join("&"))
    }

    fn verify(&self, text: &str, cluster: &Cluster) -> Result<Self::Found, Unproven> {
        let proven = records::verify(text, cluster)?;
        let receipt: RecordsReceipt = serde_json::from_str(text).map_err(unreadable)?;
        if receipt.title.subject != Subject::Title(self.title.clone()) || !proven.names.keys().eq(&self.names) {
            return Err(unreadable("it is for different names"));
        }
        Ok((receipt, proven))
    }

    fn proven((receipt, proven): &Self::Found) -> (&Receipt, &Proven) {
        (&receipt.title, &proven.title)
    }
}

/// Asks one replica.
struct Question<W> {
    transport: Transport,
    replica: ReplicaId,
    wanted: W,
    known: Known,
    within: Duration,
}

/// What is known of the state: whatever shows less is too old.
#[derive(Clone, Copy, Default)]
struct Known {
    /// How many there were on the title.
    operations: u64,
    /// The height at which nobody held the name, if nobody does.
    free_at: Option<u64>,
    height: u64,
}

impl Known {
    fn is_before(&self, Proven { head, fact, .. }: &Proven) -> bool {
        let is_new = match fact {
            Fact::Title(title) | Fact::History(title, _) => {
                title.sequence.saturating_add(1) >= self.operations
                    && self.free_at.is_none_or(|free_at| head.height > free_at)
            }
            Fact::Free(_) | Fact::Operation { .. } => self.operations == 0,
        };
        !is_new || head.height < self.height
    }
}

impl<W: Wanted> Question<W> {
    /// Asks until the replica has one, or says why it never will.
    async fn ask(self) -> Result<W::Found, Problem> {
        let path = self.transport.cluster().proof_path(&self.wanted.path());
        let mut backoff = RETRY;
        loop {
            match self.transport.get(self.replica, &path, limits::MAX_RECEIPT, self.within).await {
                Some((StatusCode::OK, text)) => match self.judge(&text) {
                    Ok(Some(found)) => return Ok(found),
                    Ok(None) => {}
                    Err(error) if error.is_lie() => return Err(Problem::Lie { what: error.to_string(), text }),
                    Err(error) => return Err(Problem::Says(error.to_string())),
                },
                // It will: the change is about to be signed, or we ask too often.
                Some((StatusCode::SERVICE_UNAVAILABLE | StatusCode::TOO_MANY_REQUESTS, _)) => {}
                Some((status, problem)) => {
                    let why = serde_json::from_slice::<Refused>(&problem).map(|refused| refused.message);
                    return Err(Problem::Says(why.unwrap_or_else(|_| status.to_string())));
                }
                None => return Err(Problem::Silent),
            }
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }

    /// None if it is of a state before one that was seen, or under another key than the newest that the client knows.
    fn judge(&self, text: &[u8]) -> Result<Option<W::Found>, Unproven> {
        let text = std::str::from_utf8(text).map_err(unreadable)?;
        let cluster = self.transport.cluster();
        let found = match self.wanted.verify(text, cluster) {
            // A correct replica may still be before the client's roster.
            Err(Unproven::NotSigned) if self.wanted.verify(text, &cluster.with_curves_only()).is_ok() => {
                return Ok(None);
            }
            found => found?,
        };
        let (receipt, proven) = W::proven(&found);
        let head = ChainedHead::from_bytes(&receipt.head).ok_or(Unproven::NotSigned)?;
        match self.transport.cluster().standing(&head.signed) {
            Standing::Current => Ok((!self.known.is_before(proven)).then_some(found)),
            Standing::Superseded | Standing::LaterEpoch => Ok(None),
            Standing::Invalid => Err(Unproven::NotSigned),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connecting::head::tests::head;
    use torrens_core::crypto::digest::Digest;
    use torrens_core::crypto::ed25519::PublicKey;
    use torrens_core::time::Timestamp;
    use torrens_registry::directory::rrsets::Rrsets;
    use torrens_registry::directory::title::Title;

    #[test]
    fn an_old_receipt_cannot_show_the_former_owner_of_a_released_name() {
        let (zone, name) = (Name::root(), Name::parse("alice.", None).unwrap());
        let title = Title {
            zone,
            name: name.clone(),
            owner: PublicKey([1; 32]),
            sequence: 7,
            head: Digest::ZERO,
            since: Timestamp(0),
            offered_to: None,
            places: 1,
            records: Rrsets::default(),
            protected: None,
            hardware: None,
            expiry: None,
        };
        let proven = |height, fact| Proven { head: head(height), tells_end: true, fact };
        let held = |height| proven(height, Fact::Title(Box::new(title.clone())));
        let free = |height| proven(height, Fact::Free(name.clone()));
        let given_back = Known { operations: 0, free_at: Some(50), height: 0 };
        assert!(given_back.is_before(&held(49)) && !given_back.is_before(&free(49)));
        assert!(!given_back.is_before(&held(51)), "somebody was faster");
        let taken = Known { operations: 8, free_at: None, height: 40 };
        assert!(taken.is_before(&held(39)) && taken.is_before(&free(60)) && !taken.is_before(&held(40)));
    }
}
