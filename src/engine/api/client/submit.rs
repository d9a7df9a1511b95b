//! Delivers a request and waits until f + 1 replicas report the same outcome.
//!
//! The request first goes to the f + 1 replicas that rank first for it, so that a correct one has it. It goes to all
//! others as soon as one of these fails or disagrees, and after `CLIENT_WIDEN_MS` in any case.
//!
//! Replicas admit a request against their own state, so one may take what f + 1 others reject. The client therefore
//! reports a rejection only if no replica can be holding the request, and otherwise waits for the outcome. While it
//! waits, it offers the request again to those that rejected it. A holder that outlasts f + 1 matching rejections may
//! only pretend to have taken the request, so later requests go to it last.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use rand_core::{OsRng, RngCore};
use tokio::time::{Instant, sleep, timeout};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::digest::Digest;
use torrens_core::time::Timestamp;
use torrens_ledger::limits::{MAX_REQUEST, MAX_REQUEST_LIFETIME_MS, OUTCOME_RETENTION_MS};
use torrens_ledger::{Change, Outcome, Proposal, Rejection, Request};
use torrens_runtime::clock;
use torrens_state::envelope;
use torrens_state::standard::Refusal;

use super::connection::Failure;
use super::replica::{longer, pause};
use super::roster::Roster;
use super::tally::Tally;
use super::{Client, Error, Reply, lock};
use crate::limits::{CLIENT_REDIAL_MS, CLIENT_WIDEN_MS, PROPOSAL_LIFETIME_MS, REQUEST_GRACE_MS};
use crate::wire::{Answer, Query, Response};

const WIDEN: Duration = Duration::from_millis(CLIENT_WIDEN_MS);
const FORGOTTEN: &str = "it has expired, and the replicas may have forgotten its outcome";

/// A request whose outcome is unknown.
#[derive(Clone)]
pub struct Unconfirmed {
    request: Request,
    is_sealed: bool,
    holders: BTreeSet<ReplicaId>,
}

impl Unconfirmed {
    pub fn id(&self) -> Digest {
        self.request.id()
    }

    /// The consensus time after which it cannot be executed. Replicas forget its outcome a minute later.
    pub fn expires(&self) -> Timestamp {
        self.request.expires()
    }
}

/// Omits the body, which may be confidential.
impl fmt::Debug for Unconfirmed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Unconfirmed").field("id", &self.id()).field("expires", &self.expires()).finish_non_exhaustive()
    }
}

impl Client {
    /// Submits a request, and waits until it has been executed and its signatures are complete.
    pub async fn submit(&self, request: &[u8]) -> Result<Reply, Error> {
        self.send(self.frame(request)?, false, None).await
    }

    /// Like [`Self::submit`], but no replica can read the request until its position in the log is fixed.
    ///
    /// Replicas cannot run `Service::admit` before ordering it, and decryption costs each of them milliseconds.
    pub async fn submit_sealed(&self, request: &[u8]) -> Result<Reply, Error> {
        self.send(self.frame(request)?, true, None).await
    }

    /// Sends a request again after [`Error::Unknown`]. It is still executed at most once.
    ///
    /// Call this promptly: once replicas have forgotten the outcome ([`Unconfirmed::expires`]), it stays unknown.
    pub async fn resume(&self, request: &Unconfirmed) -> Result<Reply, Error> {
        self.send(request.request.clone(), request.is_sealed, Some(request.holders.clone())).await
    }

    /// Drafts the next proposal, which is valid for a day or until the epoch ends. A quorum of the members must approve it.
    pub async fn propose(&self, change: Change) -> Result<Proposal, Error> {
        let basis = self.status().await?.next_proposal;
        Ok(Proposal::new(self.genesis().network(), basis, from_now(PROPOSAL_LIFETIME_MS), change))
    }

    /// Submits an approved proposal. A reply means that the change has started, not that it is complete.
    pub async fn submit_proposal(&self, proposal: &Proposal) -> Result<Reply, Error> {
        self.send(Request::membership(self.genesis().network(), self.expiry(), nonce(), proposal), false, None).await
    }

    fn frame(&self, body: &[u8]) -> Result<Request, Error> {
        if body.len() > MAX_REQUEST {
            return Err(Error::Rejected(Rejection::TooLarge { bytes: body.len() }));
        }
        Ok(Request::new(self.genesis().network(), self.expiry(), nonce(), body))
    }

    fn expiry(&self) -> Timestamp {
        let timeout = u64::try_from(self.timeout.as_millis()).unwrap_or(u64::MAX);
        from_now(timeout.saturating_add(REQUEST_GRACE_MS).min(MAX_REQUEST_LIFETIME_MS - REQUEST_GRACE_MS))
    }

    /// `holders` is `None` for a request that has never been sent.
    async fn send(
        &self,
        request: Request,
        is_sealed: bool,
        holders: Option<BTreeSet<ReplicaId>>,
    ) -> Result<Reply, Error> {
        let is_resumed = holders.is_some();
        let delivery = Delivery {
            client: self,
            request: &request,
            is_sealed,
            is_resumed,
            was_sent: AtomicBool::new(is_resumed),
            holders: Mutex::new(holders.unwrap_or_default()),
            diagnosis: Mutex::new("no replica responded".into()),
        };
        let reason = match timeout(self.timeout, delivery.run()).await {
            // A new envelope around an old request gets this outcome even if the request was executed.
            Ok(Ok(outcome))
                if outcome.result == Err(Refusal::Expired)
                    && outcome.time.0 >= request.expires().0 + OUTCOME_RETENTION_MS =>
            {
                FORGOTTEN.into()
            }
            // Only the envelope was refused. The request is public now, and anybody can submit it once it is valid.
            Ok(Ok(outcome)) if is_sealed && outcome.result == Err(Refusal::Premature) => {
                "it was decrypted, but expires too far ahead to execute yet: check the client's clock".into()
            }
            Ok(Ok(outcome)) if outcome.signatures.iter().all(|signed| signed.verify()) => {
                return reply(request.id(), Arc::unwrap_or_clone(outcome));
            }
            Ok(Ok(_)) => "f + 1 replicas reported an invalid signature, so more than f are faulty".into(),
            Ok(Err(Rejection::Expired { .. })) if is_resumed => FORGOTTEN.into(),
            Ok(Err(rejection)) => return Err(Error::Rejected(rejection)),
            Err(_) => format!("timed out after {:?}: {}", self.timeout, lock(&delivery.diagnosis)),
        };
        if !delivery.was_sent.load(Ordering::Relaxed) {
            return Err(Error::Unavailable(reason));
        }
        let holders = lock(&delivery.holders).clone();
        Err(Error::Unknown { request: Box::new(Unconfirmed { request, is_sealed, holders }), reason })
    }
}

fn reply(id: Digest, outcome: Outcome) -> Result<Reply, Error> {
    let Outcome { position, height, time, result, signatures, .. } = outcome;
    let signatures = signatures.into_iter().map(|signed| signed.signature).collect();
    Ok(Reply { id, output: result.map_err(Error::Refused)?, signatures, position, height, time })
}

fn from_now(milliseconds: u64) -> Timestamp {
    Timestamp(clock::system().0 + milliseconds)
}

fn nonce() -> [u8; 16] {
    let mut nonce = [0; 16];
    OsRng.fill_bytes(&mut nonce);
    nonce
}

/// The delivery of one request, across changes of the membership.
struct Delivery<'a> {
    client: &'a Client,
    request: &'a Request,
    is_sealed: bool,
    is_resumed: bool,
    was_sent: AtomicBool,
    /// The peer ids of the replicas that got the request and did not decline it.
    holders: Mutex<BTreeSet<ReplicaId>>,
    /// Why there is no outcome yet.
    diagnosis: Mutex<String>,
}

/// A finished call.
struct Event {
    seat: ReplicaId,
    was_submit: bool,
    paused: Duration,
    result: Result<Response, Failure>,
}

impl Delivery<'_> {
    async fn run(&self) -> Result<Arc<Outcome>, Rejection> {
        let shared = &self.client.shared;
        loop {
            let roster = shared.surveyed_roster(&self.diagnosis).await;
            let Some(result) = shared.while_current(&roster, self.attempt(&roster)).await else { continue };
            let outcome = result?;
            shared.observe(outcome.height);
            // An envelope for a replaced sealing key decrypts to noise, and the request inside is not executed.
            if self.is_sealed && outcome.result == Err(Refusal::Malformed) {
                let is_known = self.client.membership().await.is_ok();
                if !is_known || shared.roster().sealing_key != roster.sealing_key {
                    continue;
                }
            }
            return Ok(outcome);
        }
    }

    async fn attempt(&self, roster: &Roster) -> Result<Arc<Outcome>, Rejection> {
        let (shared, everybody) = (&self.client.shared, roster.committee.everybody());
        let (id, submit) = if self.is_sealed {
            let envelope = self.request.seal(&roster.sealing_key, &mut OsRng)?;
            (envelope::digest_of_bytes(&envelope), Query::SubmitSealed(envelope))
        } else {
            (self.request.id(), Query::Submit(self.request.as_bytes().to_vec()))
        };
        let start = |seat, is_submit, after| {
            self.call(roster, seat, if is_submit { submit.clone() } else { Query::Wait(id) }, after)
        };

        let via = self.client.via.and_then(|peer_id| roster.membership.seat_of(peer_id));
        let first = via.map_or_else(|| roster.kernel(&shared.order(roster, &id)), |seat| [seat].into_iter().collect());
        // The replicas that should have the request, and those that should only be asked for its outcome.
        let (mut carriers, mut watchers) = (first, via.map_or(ReplicaSet::EMPTY, |_| everybody.difference(first)));
        // The replicas with a call of each kind in progress.
        let (mut submitting, mut watching) = (ReplicaSet::EMPTY, ReplicaSet::EMPTY);
        let (mut calls, mut tally, mut delay) =
            (FuturesUnordered::new(), Tally::new(roster.committee.clone()), Duration::ZERO);
        let mut tick = std::pin::pin!(sleep(WIDEN));
        // The holders at the previous tick.
        let mut held = BTreeSet::new();
        let mut is_late = false;
        let mut failure = String::new();
        loop {
            let unfinished = everybody.difference(tally.finished());
            for seat in carriers.intersection(unfinished).difference(submitting.union(tally.rejecting())).iter() {
                submitting.insert(seat);
                calls.push(start(seat, true, Duration::ZERO));
            }
            for seat in watchers.intersection(unfinished).difference(submitting.union(watching)).iter() {
                watching.insert(seat);
                // After one rejection, the others usually follow and make this call unnecessary.
                let after = if tally.rejecting().is_empty() { 0 } else { CLIENT_REDIAL_MS };
                calls.push(start(seat, false, Duration::from_millis(after)));
            }
            let Event { seat, was_submit, paused, result } = tokio::select! {
                Some(event) = calls.next() => event,
                () = &mut tick => {
                    tick.as_mut().reset(Instant::now() + WIDEN);
                    (carriers, is_late) = (everybody, true);
                    let holders = lock(&self.holders).clone();
                    match tally.rejection() {
                        // The holders from an earlier attempt stay holders, so waiting would only end in a timeout.
                        Some(expired @ Rejection::Expired { .. }) if self.is_resumed => return Err(expired.clone()),
                        Some(_) if !self.is_resumed => {
                            let seats = holders.intersection(&held).filter_map(|&id| roster.membership.seat_of(id));
                            seats.for_each(|seat| roster.replica(seat).shun());
                        }
                        _ => {}
                    }
                    held = holders;
                    // All at once, because each counts as a holder until it has answered.
                    for seat in tally.rejecting().intersection(unfinished).difference(submitting).iter() {
                        submitting.insert(seat);
                        calls.push(start(seat, true, Duration::ZERO));
                    }
                    continue;
                }
            };
            match result.map(|response| (response.answer, response.height)) {
                Ok((Answer::Outcome(outcome), _)) => {
                    if !tally.contradicting(&outcome).is_empty() {
                        carriers = everybody;
                    }
                    tally.add_outcome(seat, outcome);
                }
                Ok((Answer::Rejected(rejection), height))
                    if was_submit && !rejection.is_transient() && height >= shared.height() =>
                {
                    tally.add_rejection(seat, rejection);
                    submitting.remove(seat);
                    watchers = everybody;
                }
                other => {
                    let what = match other {
                        Ok((Answer::Pending, _)) => "it has no outcome yet".into(),
                        Ok((Answer::Rejected(rejection), _)) if rejection.is_transient() => rejection.to_string(),
                        Ok(_) => "it is not ready".into(),
                        Err(failure) => failure.to_string(),
                    };
                    failure = format!("; replica {}: {what}", roster.replica(seat).peer_id);
                    if was_submit {
                        carriers = everybody;
                    }
                    calls.push(start(seat, was_submit, longer(paused)));
                }
            }

            if let Some(outcome) = tally.outcome() {
                for seat in tally.contradicting(outcome).iter() {
                    shared.accuse(roster.replica(seat), "it reported a false outcome");
                }
                if is_late {
                    first.difference(tally.finished()).iter().for_each(|seat| roster.replica(seat).avoid());
                }
                return Ok(Arc::clone(outcome));
            }
            if !tally.rejecting().is_empty() && lock(&self.holders).is_empty() {
                if let Some(rejection) = tally.rejection() {
                    return Err(rejection.clone());
                }
                // Nobody has the request, and the reasons differ. Correct replicas converge as they catch up.
                if carriers == everybody {
                    delay = longer(delay);
                    for seat in tally.rejecting().difference(submitting).iter() {
                        submitting.insert(seat);
                        calls.push(start(seat, true, delay));
                    }
                }
                carriers = everybody;
            }
            *lock(&self.diagnosis) = tally.summary() + &failure;
        }
    }

    async fn call(&self, roster: &Roster, seat: ReplicaId, query: Query, paused: Duration) -> Event {
        pause(paused).await;
        let (replica, was_submit) = (roster.replica(seat), !matches!(query, Query::Wait(_)));
        let sending = || {
            self.was_sent.fetch_or(was_submit, Ordering::Relaxed);
            was_submit && lock(&self.holders).insert(replica.peer_id)
        };
        let received = |is_first_copy, answer: &Answer| {
            // A replica that declines a later copy may still hold the first.
            if is_first_copy && matches!(answer, Answer::Rejected(_) | Answer::Unavailable) {
                lock(&self.holders).remove(&replica.peer_id);
            }
        };
        let result = self.client.shared.call_with(replica, query, sending, received).await;
        Event { seat, was_submit, paused, result }
    }
}
