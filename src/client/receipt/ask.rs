//! Where receipts come from: any replica, since none has to be believed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::http::StatusCode;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use super::{Fact, Proven, Unproven, verify};
use crate::limits;
use crate::read::escaped;
use crate::report::receipt::{Receipt, Subject};
use crate::submit::Refused;
use crate::transport::{Backoff, Transport};
use crate::{Agreed, Client, Cluster, NotConfirmed};

impl Client {
    /// A receipt, checked; of a title, as f + 1 replicas have it. One replica is asked after the other, since any one
    /// will do and a long history is long.
    pub async fn receipt(&self, subject: &Subject) -> Result<(Receipt, Proven), NotConfirmed> {
        let known = match subject {
            Subject::Operation(_) => Known::default(),
            Subject::Title(name) | Subject::History(name) => {
                let Agreed { height, body: title, .. } = self.title(name).await?;
                let free_at = title.is_none().then_some(height);
                let operations = title.map_or(0, |title| title.sequence + 1);
                Known { operations, free_at, height: self.seen.proven() }
            }
        };
        let (deadline, mut next_at) = (Instant::now() + self.timeout, Instant::now());
        let mut replicas: Vec<_> = self.cluster.replicas.iter().collect();
        replicas.sort_by_key(|replica| self.liars.has(replica.id));
        let (mut rest, mut asked, mut why) = (replicas.into_iter(), JoinSet::new(), BTreeMap::new());
        while rest.len() > 0 || !asked.is_empty() {
            tokio::select! {
                () = sleep_until(next_at), if rest.len() > 0 => {
                    let Some(replica) = rest.next() else { continue };
                    let question = Question {
                        transport: self.transport.clone(),
                        cluster: Arc::clone(&self.cluster),
                        host: replica.api.clone(),
                        subject: subject.clone(),
                        known,
                        within: self.timeout,
                    };
                    let id = replica.id;
                    asked.spawn(async move { (id, question.ask().await) });
                    next_at = Instant::now() + Duration::from_millis(limits::ESCALATE_AFTER_MS);
                }
                Some(answer) = asked.join_next() => {
                    next_at = Instant::now();
                    match answer {
                        Ok((_, Ok(found))) => return Ok(found),
                        Ok((id, Err(problem))) => {
                            if let Problem::Lie { what, text } = &problem {
                                self.liars.note(id, &format!("invalid receipt: {what}"), text);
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

/// Asks one replica.
struct Question {
    transport: Transport,
    cluster: Arc<Cluster>,
    host: String,
    subject: Subject,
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
                title.sequence + 1 >= self.operations && self.free_at.is_none_or(|free_at| head.height > free_at)
            }
            Fact::Free(_) | Fact::Operation { .. } => self.operations == 0,
        };
        !is_new || head.height < self.height
    }
}

impl Question {
    /// Asks until the replica has one, or says why it never will.
    async fn ask(self) -> Result<(Receipt, Proven), Problem> {
        let path = match &self.subject {
            Subject::Operation(digest) => format!("/v1/operations/{digest}/receipt"),
            Subject::Title(name) => format!("/v1/titles/{}/receipt", escaped(name)),
            Subject::History(name) => format!("/v1/titles/{}/history/receipt", escaped(name)),
        };
        let mut backoff = Backoff::new();
        loop {
            match self.transport.get(&self.host, &path, limits::MAX_RECEIPT, self.within).await {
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
            backoff.pause().await;
        }
    }

    /// None if it is of a state before one that was seen.
    fn judge(&self, text: &[u8]) -> Result<Option<(Receipt, Proven)>, Unproven> {
        let text = std::str::from_utf8(text).map_err(|error| Unproven::Unreadable(error.to_string()))?;
        let proven = verify(text, &self.cluster)?;
        let receipt: Receipt = serde_json::from_str(text).map_err(|error| Unproven::Unreadable(error.to_string()))?;
        if receipt.subject != self.subject {
            return Err(Unproven::Unreadable("it is for a different name or operation".into()));
        }
        Ok((!self.known.is_before(&proven)).then_some((receipt, proven)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::head::tests::head;
    use torrens_core::crypto::digest::Digest;
    use torrens_core::crypto::ed25519::PublicKey;
    use torrens_core::time::Timestamp;
    use torrens_registry::directory::rrsets::Rrsets;
    use torrens_registry::directory::title::Title;
    use torrens_zone::name::Name;

    #[test]
    fn who_gave_a_name_back_is_not_shown_as_its_owner_by_an_old_receipt() {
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
