//! Reads that f + 1 replicas agree on, and receipts that prove themselves.

use std::sync::Mutex;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use rand_core::{OsRng, RngCore};
use tokio::time::{sleep, timeout};
use torrens_core::codec;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::digest::Digest;
use torrens_ledger::{KeyReport, Outcome, Receipt, ReceiptError};
use torrens_state::membership::Membership;
use torrens_state::standard::PublicKey;
use torrens_state::vote::{self, Agreed, Votes};

use super::connection::Failure;
use super::replica::{longer, pause};
use super::roster::Roster;
use super::{Client, Error, lock};
use crate::limits::{CLIENT_WIDEN_MS, MAX_ROW_KEY};
use crate::wire::{Answer, Query, Response, Status, Subject};

const WIDEN: Duration = Duration::from_millis(CLIENT_WIDEN_MS);

/// Why an operation has not succeeded yet.
type Diagnosis = Mutex<String>;

impl Client {
    /// Reads a row of the service. Rows are not confidential: any client can read any row.
    pub async fn get(&self, key: impl AsRef<[u8]>) -> Result<Option<Vec<u8>>, Error> {
        let (key, diagnosis) = (checked(key.as_ref())?, Diagnosis::default());
        Ok(self.in_time(&diagnosis, self.vote(Query::Get(key), value, &diagnosis)).await?.body)
    }

    /// The current public key for `Service::KEYS[index]`. In a new cluster, this waits until it has been generated.
    pub async fn public_key(&self, index: usize) -> Result<PublicKey, Error> {
        let count = self.genesis().keys().len();
        if index >= count {
            return Err(Error::NoSuchKey { index, count });
        }
        let key = |answer| status(answer)?.keys.into_iter().nth(index)?.public_key;
        let diagnosis = Diagnosis::default();
        Ok(self.in_time(&diagnosis, self.vote(Query::Status, key, &diagnosis)).await?.body)
    }

    /// The state of the service's threshold keys, in the order of `Service::KEYS`.
    pub async fn keys(&self) -> Result<Vec<KeyReport>, Error> {
        Ok(self.status().await?.keys)
    }

    /// The current members, which the client uses from then on.
    pub async fn membership(&self) -> Result<Membership, Error> {
        let diagnosis = Diagnosis::default();
        let membership = async {
            let mut delay = Duration::ZERO;
            loop {
                let revision = self.vote(Query::Status, |answer| Some(status(answer)?.revision), &diagnosis).await.body;
                let roster = self.shared.roster();
                if roster.membership.revision >= revision {
                    return roster.membership.clone();
                }
                *lock(&diagnosis) = format!("no replica has proven revision {revision} of the membership");
                delay = longer(delay);
                sleep(delay).await;
            }
        };
        self.in_time(&diagnosis, membership).await
    }

    /// Learns the membership from the client port at `address`, which is `host:port` and need not be trusted.
    ///
    /// This is necessary only if all the members that the client knows have left.
    pub async fn refresh_from(&self, address: &str) -> Result<(), Error> {
        let diagnosis = Diagnosis::new(format!("{address} has sent no proof of the membership"));
        let followed = self.in_time(&diagnosis, self.shared.follow_unpinned(address)).await?;
        followed.map_err(|error| Error::Unavailable(format!("{address}: {error}")))
    }

    /// A verified proof of a row's value or absence, which anyone can check with the genesis alone.
    ///
    /// It is as recent as [`Self::get`]. After a write, it takes until the replicas have signed the next state root.
    pub async fn receipt(&self, key: impl AsRef<[u8]>) -> Result<Receipt, Error> {
        let (key, diagnosis) = (checked(key.as_ref())?, Diagnosis::default());
        let receipt = async {
            let current = self.vote(Query::Get(key.clone()), value, &diagnosis).await;
            // An idle cluster signs no new state roots, so an earlier root will do if the value is the same.
            let is_recent = |_: &Roster, receipt: &Receipt| {
                receipt.value == current.body || receipt.head.head.height > current.height
            };
            let verify = |receipt: &Receipt| receipt.row(self.genesis(), &key).map(drop);
            self.prove(Subject::Row(key.clone()), is_recent, verify, &diagnosis).await
        };
        self.in_time(&diagnosis, receipt).await
    }

    /// A verified proof of the outcome of the request with this id.
    ///
    /// Replicas forget an outcome a minute after its request has expired, so ask soon after the reply.
    pub async fn outcome_receipt(&self, id: &Digest) -> Result<Receipt, Error> {
        let is_recent = |_: &Roster, receipt: &Receipt| {
            let outcome = receipt.value.as_deref().and_then(Outcome::from_row);
            outcome.is_some_and(|outcome| outcome.is_complete())
        };
        let verify = |receipt: &Receipt| receipt.outcome(self.genesis(), id).map(drop);
        let diagnosis = Diagnosis::default();
        self.in_time(&diagnosis, self.prove(Subject::Outcome(*id), is_recent, verify, &diagnosis)).await
    }

    /// A verified proof of the current membership. A newcomer needs one to join, and [`Self::from_receipt`] starts from one.
    pub async fn membership_receipt(&self) -> Result<Receipt, Error> {
        self.membership().await?;
        let is_recent = |roster: &Roster, receipt: &Receipt| {
            // The row is not verified yet, and decoding a hostile failure structure is slow.
            receipt.value.as_deref().is_some_and(|row| codec::strip(&roster.membership, row).is_some())
        };
        let verify = |receipt: &Receipt| receipt.membership(self.genesis()).map(drop);
        let diagnosis = Diagnosis::default();
        self.in_time(&diagnosis, self.prove(Subject::Membership, is_recent, verify, &diagnosis)).await
    }

    pub(super) async fn status(&self) -> Result<Status, Error> {
        let diagnosis = Diagnosis::default();
        Ok(self.in_time(&diagnosis, self.vote(Query::Status, status, &diagnosis)).await?.body)
    }

    pub(super) async fn in_time<T>(
        &self,
        diagnosis: &Diagnosis,
        operation: impl Future<Output = T>,
    ) -> Result<T, Error> {
        timeout(self.timeout, operation).await.map_err(|_| {
            let diagnosis = lock(diagnosis);
            let reason = if diagnosis.is_empty() { "no replica responded" } else { diagnosis.as_str() };
            Error::Unavailable(format!("timed out after {:?}: {reason}", self.timeout))
        })
    }

    /// Asks until f + 1 replicas give answers from which `read` extracts the same thing.
    async fn vote<T: Clone + PartialEq>(
        &self,
        query: Query,
        read: impl Fn(Answer) -> Option<T>,
        diagnosis: &Diagnosis,
    ) -> Agreed<T> {
        loop {
            let roster = self.shared.surveyed_roster(diagnosis).await;
            if let Some(agreed) =
                self.shared.while_current(&roster, self.vote_in(&roster, &query, &read, diagnosis)).await
            {
                self.shared.observe(agreed.height);
                return agreed;
            }
        }
    }

    async fn vote_in<T: Clone + PartialEq>(
        &self,
        roster: &Roster,
        query: &Query,
        read: impl Fn(Answer) -> Option<T>,
        diagnosis: &Diagnosis,
    ) -> Agreed<T> {
        let first = roster.kernel(&self.shared.order(roster, &random_digest()));
        let mut rest = Some(roster.committee.everybody().difference(first));
        let mut calls: FuturesUnordered<_> =
            first.iter().map(|seat| self.ask(roster, seat, query, Duration::ZERO)).collect();
        let (mut votes, mut answered) = (Votes::new(roster.committee.clone(), self.shared.height()), ReplicaSet::EMPTY);
        let mut widen = std::pin::pin!(sleep(WIDEN));
        let mut failure = String::new();
        loop {
            let should_widen = tokio::select! {
                Some((seat, paused, result)) = calls.next() => {
                    calls.push(self.ask(roster, seat, query, longer(paused)));
                    answered.insert(seat);
                    let vote = result.map_err(|failure| failure.to_string()).and_then(|response| {
                        let body = read(response.answer).ok_or("it is not ready")?;
                        Ok(vote::Answer { height: response.height, agreed_time: response.time, body })
                    });
                    let is_failure = vote.is_err();
                    match vote {
                        Ok(vote) => votes.cast(seat, vote),
                        Err(what) => failure = format!("; replica {}: {what}", roster.replica(seat).peer_id),
                    }
                    if let Some(agreed) = votes.agreed() {
                        return agreed;
                    }
                    *lock(diagnosis) = votes.why_not() + &failure;
                    is_failure || first.is_subset(answered)
                }
                () = &mut widen, if rest.is_some() => {
                    first.difference(answered).iter().for_each(|seat| roster.replica(seat).avoid());
                    true
                }
            };
            for seat in rest.take_if(|_| should_widen).into_iter().flat_map(ReplicaSet::iter) {
                calls.push(self.ask(roster, seat, query, Duration::ZERO));
            }
        }
    }

    /// Asks one replica, and another after each quarter of [`WIDEN`], until a receipt is recent and valid. Late answers
    /// still count.
    async fn prove(
        &self,
        subject: Subject,
        is_recent: impl Fn(&Roster, &Receipt) -> bool,
        verify: impl Fn(&Receipt) -> Result<(), ReceiptError>,
        diagnosis: &Diagnosis,
    ) -> Receipt {
        let query = Query::Prove(subject);
        loop {
            let roster = self.shared.surveyed_roster(diagnosis).await;
            let attempt = async {
                let order = self.shared.order(&roster, &random_digest()).into_iter().zip(0..);
                let mut calls: FuturesUnordered<_> =
                    order.map(|(seat, turn)| self.ask(&roster, seat, &query, WIDEN / 4 * turn)).collect();
                while let Some((seat, paused, result)) = calls.next().await {
                    let replica = roster.replica(seat);
                    let what = match result.map(|response| response.answer) {
                        Ok(Answer::Receipt(receipt))
                            if receipt.head.head.epoch >= roster.membership.recovery_epoch()
                                && receipt.follows(&roster.membership.head_keys)
                                && is_recent(&roster, &receipt) =>
                        {
                            let Err(error) = verify(&receipt) else { return *receipt };
                            self.shared.accuse(replica, "it sent an invalid receipt");
                            *lock(diagnosis) = format!("replica {}: {error}", replica.peer_id);
                            continue;
                        }
                        Ok(_) => "it has no signed state root that covers the row".into(),
                        Err(failure) => failure.to_string(),
                    };
                    *lock(diagnosis) = format!("replica {}: {what}", replica.peer_id);
                    calls.push(self.ask(&roster, seat, &query, longer(paused)));
                }
                std::future::pending().await
            };
            if let Some(receipt) = self.shared.while_current(&roster, attempt).await {
                self.shared.observe(receipt.head.head.height);
                return receipt;
            }
        }
    }

    pub(super) async fn ask(
        &self,
        roster: &Roster,
        seat: ReplicaId,
        query: &Query,
        paused: Duration,
    ) -> (ReplicaId, Duration, Result<Response, Failure>) {
        pause(paused).await;
        (seat, paused, self.shared.call(roster.replica(seat), query.clone()).await)
    }
}

fn checked(key: &[u8]) -> Result<Vec<u8>, Error> {
    if key.len() > MAX_ROW_KEY {
        return Err(Error::KeyTooLong { bytes: key.len(), limit: MAX_ROW_KEY });
    }
    Ok(key.to_vec())
}

fn value(answer: Answer) -> Option<Option<Vec<u8>>> {
    if let Answer::Value(value) = answer { Some(value) } else { None }
}

fn status(answer: Answer) -> Option<Status> {
    if let Answer::Status(status) = answer { Some(status) } else { None }
}

/// Spreads reads over the replicas.
fn random_digest() -> Digest {
    let mut digest = Digest::ZERO;
    OsRng.fill_bytes(&mut digest.0);
    digest
}
