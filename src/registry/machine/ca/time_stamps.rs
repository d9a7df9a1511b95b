//! Time-stamp requests in progress ([`torrens_registry::ca::time_stamp`]): ordered, signed, fetched by the client, then
//! discarded.
//!
//! # Tokens cannot be backdated
//!
//! A commit's consensus time comes from correct replicas' clocks when they created the blocks *preceding* its leader's.
//! A query can enter the commit in such a block that was created late, and an attacker who controls the network can
//! stall consensus for hours. For example, the replicas create their blocks at 09:00, the attacker adds a block at
//! 12:00 with the digest of a document written since, and the commit is dated 09:00.
//!
//! A token therefore does not use the time of the commit that contains the query. It uses that of the first commit
//! whose leader is at least an anchor's distance later ([`WaveLength::anchor_offset`] rounds). Every block in the round
//! before such a leader has a path to the committed leader, and hence to the query (`order::decide` gives the
//! argument). That commit's time is no earlier than a correct replica's clock when it created one of those blocks, at
//! which point it had the query.
//!
//! Tokens are signed in query order, with strictly increasing times.
//!
//! # Changing the key
//!
//! A request is signed with the TSA key that is current when its turn comes. Tokens that were begun earlier keep their
//! certificate, so a rollover loses none. Revoking an issuer discards its unfetched tokens.
//!
//! # Denial of service
//!
//! Anyone may request a time-stamp, and each CA signature costs the replicas several milliseconds. The limits are:
//!
//! - Each replica charges requests to the client prefix's rate limit for submissions
//!   (`COST_OF_TIME_STAMP`).
//! - Each proposer may have at most [`MAX_TIME_STAMPS_PER_CARRIER`] in progress. Further requests from a Byzantine
//!   proposer are skipped and counted as wasted ([`crate::metering::refusal_quota`]). It can keep that many ahead of
//!   other clients' requests, but no more.
//! - Time-stamps do not delay certificates. At most [`MAX_TIME_STAMPS_AT_ONCE`] are being signed, in half of the
//!   signing slots, and each replica computes its certificate shares first. Zones use another key, and CA shares get
//!   the CPU time that zone signing leaves.
//! - A request that no client is still waiting for is not signed.
//! - Nothing is stored permanently. A token is kept for a minute, and its query's digest for as long as any
//!   operation's.

mod stamping;

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use crate::limits::{
    MAX_ECDSA_TIME_STAMPS_AT_ONCE, MAX_TIME_STAMPS_AT_ONCE, MAX_TIME_STAMPS_PER_CARRIER, TIME_STAMP_KEPT_MS,
};
use crate::signing;
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::rows::{Row, Table, TableRows};
use torrens_core::time::Timestamp;
use torrens_order::WaveLength;
use torrens_registry::ca::Authority;
use torrens_registry::ca::time_stamp::certificate::Certificate;
use torrens_registry::ca::time_stamp::{Content, Facts, Request};
use torrens_registry::governance::SeatMap;
use torrens_registry::governance::authorities::IssuerKey;
use torrens_registry::protocol::progress::Progress;
use torrens_registry::signing::{Scheduler, TaskId};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct TimeStamp {
    /// Digest of the ordered request.
    request: Digest,
    content: Content,
    /// The proposer of the query.
    proposer: ReplicaId,
    /// The round of the leader that committed it.
    round: u64,
    /// When the client stops waiting for it.
    until: Timestamp,
    stage: Stage,
}

/// Each `time` is the token's time, in microseconds since 1970.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum Stage {
    Ordered,
    Signing {
        task: TaskId,
        time: u64,
    },
    Signed {
        time: u64,
        /// The consensus time at which the signature became final.
        at: Timestamp,
        #[serde(with = "codec::bytes")]
        signature: Vec<u8>,
    },
}

impl TimeStamp {
    fn is_signed(&self) -> bool {
        matches!(self.stage, Stage::Signed { .. })
    }
}

#[derive(Clone, Default, Debug, Serialize, Deserialize)]
struct State {
    /// The time of the last token, in microseconds since the epoch.
    last: u64,
    /// The task that signs the first TSA certificate of an RSA cluster, while it is open.
    certifying: Option<TaskId>,
    /// The current TSA certificate. An RSA cluster has none before its first query.
    certificate: Option<Arc<Certificate>>,
}

/// The time-stamps in progress, by position. Cheap to clone.
#[derive(Clone, Default)]
pub struct TimeStamps {
    state: State,
    /// The certificates that were replaced, oldest first, each with the position of its last token.
    earlier: Vec<(u64, Arc<Certificate>)>,
    by_position: OrdMap<u64, Arc<TimeStamp>>,
    of_request: OrdMap<Digest, u64>,
    /// The positions of the queries that have no signing task yet.
    ordered: OrdSet<u64>,
    signing: OrdMap<TaskId, u64>,
    /// The number of unsigned queries of each proposer.
    unsigned: OrdMap<ReplicaId, usize>,
}

/// The key of the row for [`State`]. A query's key is its position.
const STATE_ROW: &[u8] = b"";
const EARLIER_ROW: &[u8] = b"earlier";

/// The proposer of requests whose proposer has left the cluster. No seat has this id.
const FORMER_MEMBER: ReplicaId = ReplicaId(u8::MAX);

fn most_at_once(key: IssuerKey) -> usize {
    if key == IssuerKey::Rsa { MAX_TIME_STAMPS_AT_ONCE } else { MAX_ECDSA_TIME_STAMPS_AT_ONCE }
}

impl TimeStamps {
    /// The token for this request in DER, once it is signed. See [`Facts::token`] for `above`.
    pub fn token(&self, request: &Digest, above: Option<&[Vec<u8>]>) -> Option<Vec<u8>> {
        let position = *self.of_request.get(request)?;
        let TimeStamp { content, stage, .. } = &**self.by_position.get(&position)?;
        let Stage::Signed { time, signature, .. } = stage else { return None };
        Facts { content, position, time: *time }.token_signed(self.certificate_at(position)?, signature, above)
    }

    /// The certificate and time of the token that this request asked for, once it is signed.
    pub(super) fn signer_of(&self, request: &Digest) -> Option<(&Certificate, Timestamp)> {
        let position = *self.of_request.get(request)?;
        let Stage::Signed { time, .. } = self.by_position.get(&position)?.stage else { return None };
        Some((self.certificate_at(position)?, Timestamp(time / 1000)))
    }

    fn certificate_at(&self, position: u64) -> Option<&Certificate> {
        let earlier = self.earlier.iter().find(|(last, _)| position <= *last);
        earlier.map(|(_, certificate)| &**certificate).or(self.certificate())
    }

    /// Uses this TSA certificate for further tokens. Returns whether it differs from the current one.
    pub(crate) fn switch_to(&mut self, der: &[u8], rows: &mut Vec<Row>) -> bool {
        if self.certificate().is_some_and(|current| current.der() == der) {
            return false;
        }
        let Some(next) = Certificate::from_der(der) else { return false };
        let last = self.by_position.iter().rev().find(|(_, it)| it.stage != Stage::Ordered).map(|(last, _)| *last);
        if let Some(earlier) = last.zip(self.state.certificate.replace(Arc::new(next))) {
            self.earlier.push(earlier);
            rows.push(self.earlier_row());
        }
        self.state.certifying = None;
        rows.push(self.state_row());
        true
    }

    /// Whether a token is being signed with a certificate that has been replaced.
    pub(super) fn signs_with_earlier_certificate(&self) -> bool {
        self.earlier.last().is_some_and(|(last, _)| self.signing.values().any(|position| position <= last))
    }

    /// Discards the tokens whose certificate is revoked, and returns their signing tasks.
    pub(crate) fn discard(&mut self, is_revoked: impl Fn(&[u8]) -> bool, rows: &mut Vec<Row>) -> Vec<TaskId> {
        let mut tasks = Vec::new();
        for (position, time_stamp) in self.by_position.clone() {
            if time_stamp.stage != Stage::Ordered
                && self.certificate_at(position).is_some_and(|it| is_revoked(it.der()))
            {
                if let Stage::Signing { task, .. } = time_stamp.stage {
                    tasks.push(task);
                }
                rows.push(self.remove(position));
            }
        }
        tasks
    }

    /// Discards the requests that have no token yet, because there is no key to sign them.
    pub(super) fn discard_ordered(&mut self) -> Vec<Row> {
        self.ordered.clone().into_iter().map(|position| self.remove(position)).collect()
    }

    /// The current TSA certificate. An RSA cluster has none before its first query.
    pub fn certificate(&self) -> Option<&Certificate> {
        self.state.certificate.as_deref()
    }

    pub(crate) fn contains(&self, request: &Digest) -> bool {
        self.of_request.contains_key(request)
    }

    /// Whether `proposer` may add another query.
    pub(crate) fn has_capacity(&self, proposer: ReplicaId) -> bool {
        self.unsigned.get(&proposer).is_none_or(|count| *count < MAX_TIME_STAMPS_PER_CARRIER)
    }

    /// Whether a query waits for its signing task, which takes further commits.
    pub(crate) fn are_due(&self) -> bool {
        !self.ordered.is_empty()
    }

    /// Whether a query waits only for rounds to pass, and not for a certificate or a signing slot.
    pub(crate) fn await_rounds(&self, key: IssuerKey) -> bool {
        self.are_due() && self.state.certificate.is_some() && self.signing.len() < most_at_once(key)
    }

    /// Adds a query at the position and round of `progress`.
    pub(crate) fn ask(&mut self, digest: Digest, asked: Request, proposer: ReplicaId, progress: Progress) -> Row {
        let (Progress { position, round, .. }, Request { content, until, .. }) = (progress, asked);
        self.put(position, TimeStamp { request: digest, content, proposer, round, until, stage: Stage::Ordered })
    }

    /// Starts signing the first certificate of an RSA cluster, if a request waits for it.
    pub(crate) fn certify(&mut self, founding: &Authority, scheduler: &mut Scheduler) -> Option<Row> {
        if self.state.certificate.is_some() || self.state.certifying.is_some() || !self.are_due() {
            return None;
        }
        self.state.certifying = signing::founding_tsa_certificate(scheduler, founding);
        Some(self.state_row())
    }

    /// Starts signing as many tokens as possible. `key` belongs to the current certificate.
    pub(crate) fn sign(&mut self, progress: Progress, key: IssuerKey, scheduler: &mut Scheduler) -> Vec<Row> {
        let mut rows = Vec::new();
        let Some(certificate) = self.state.certificate.clone() else { return rows };
        while self.signing.len() < most_at_once(key)
            && let Some(&position) = self.ordered.get_min()
            && let Some(found) = self.by_position.get(&position).cloned()
            && found.round + WaveLength::Five.anchor_offset() <= progress.round
        {
            let now = progress.agreed_time;
            let time = now.0.saturating_mul(1000).max(self.state.last.saturating_add(1));
            let facts = Facts { content: &found.content, position, time };
            // A token that fails its lint or has expired is never signed.
            let signable = facts.to_be_signed(&certificate).ok().filter(|_| now <= found.until);
            let Some(signable) = signable else {
                rows.push(self.remove(position));
                continue;
            };
            self.state.last = time;
            let stage = Stage::Signing { task: signing::time_stamp(scheduler, key, signable), time };
            rows.push(self.put(position, TimeStamp { stage, ..TimeStamp::clone(&found) }));
        }
        if !rows.is_empty() {
            rows.push(self.state_row());
        }
        rows
    }

    /// Takes the signature of `task`, if a token or the first TSA certificate waits for it.
    pub(crate) fn signed(
        &mut self,
        task: TaskId,
        signature: &[u8],
        now: Timestamp,
        founding: Option<&Authority>,
    ) -> Option<Vec<Row>> {
        if self.state.certifying.take_if(|certifying| *certifying == task).is_some()
            && let Some(authority) = founding
        {
            let signature = signature.try_into().expect("the scheme's signatures have the modulus' length");
            self.state.certificate = Some(Arc::new(Certificate::new(authority, signature)));
            return Some(vec![self.state_row()]);
        }
        let position = *self.signing.get(&task)?;
        let found = TimeStamp::clone(self.by_position.get(&position)?);
        let Stage::Signing { time, .. } = found.stage else { return None };
        let stage = Stage::Signed { time, at: now, signature: signature.to_vec() };
        Some(vec![self.put(position, TimeStamp { stage, ..found })])
    }

    /// Deletes the tokens that were signed at least [`TIME_STAMP_KEPT_MS`] ago, in order of position.
    pub(crate) fn expire(&mut self, now: Timestamp) -> Vec<Row> {
        let mut rows = Vec::new();
        while let Some(&(position, ref first)) = self.by_position.get_min()
            && let Stage::Signed { at, .. } = first.stage
            && at.0.saturating_add(TIME_STAMP_KEPT_MS) <= now.0
        {
            rows.push(self.remove(position));
        }
        let first = self.by_position.get_min().map_or(u64::MAX, |(position, _)| *position);
        if self.earlier.first().is_some_and(|(last, _)| *last < first) {
            self.earlier.retain(|(last, _)| *last >= first);
            rows.push(self.earlier_row());
        }
        rows
    }

    /// Discards the tokens that already have a time, because consensus time is set back to `now`.
    pub(crate) fn rewind(&mut self, now: Timestamp, rows: &mut Vec<Row>) {
        for (position, time_stamp) in self.by_position.clone() {
            if time_stamp.stage != Stage::Ordered {
                rows.push(self.remove(position));
            }
        }
        self.state.last = self.state.last.min(now.0.saturating_mul(1000));
        rows.push(self.state_row());
    }

    /// Moves unsigned requests to their proposers' next seats. Those without a time wait as if they had been ordered in
    /// `first_round` of the next epoch, because its first commit may still have the previous epoch's time.
    pub(crate) fn change_seats(&mut self, seats: &SeatMap, first_round: u64, rows: &mut Vec<Row>) {
        let unsigned: Vec<u64> = self.ordered.iter().chain(self.signing.values()).copied().collect();
        for position in unsigned {
            let found = TimeStamp::clone(&self.by_position[&position]);
            let proposer = seats.get(found.proposer).unwrap_or(FORMER_MEMBER);
            rows.push(self.put(position, TimeStamp { proposer, round: first_round, ..found }));
        }
    }

    fn put(&mut self, position: u64, time_stamp: TimeStamp) -> Row {
        let row = Row::put(Table::TimeStamp, position.to_be_bytes(), codec::encode(&time_stamp));
        let _ = self.remove(position);
        self.insert(position, time_stamp);
        row
    }

    fn insert(&mut self, position: u64, time_stamp: TimeStamp) {
        match time_stamp.stage {
            Stage::Ordered => drop(self.ordered.insert(position)),
            Stage::Signing { task, .. } => drop(self.signing.insert(task, position)),
            Stage::Signed { .. } => {}
        }
        if !time_stamp.is_signed() {
            *self.unsigned.entry(time_stamp.proposer).or_default() += 1;
        }
        self.of_request.insert(time_stamp.request, position);
        self.by_position.insert(position, Arc::new(time_stamp));
    }

    fn remove(&mut self, position: u64) -> Row {
        if let Some(removed) = self.by_position.remove(&position) {
            self.of_request.remove(&removed.request);
            match removed.stage {
                Stage::Ordered => drop(self.ordered.remove(&position)),
                Stage::Signing { task, .. } => drop(self.signing.remove(&task)),
                Stage::Signed { .. } => {}
            }
            if !removed.is_signed() {
                *self.unsigned.entry(removed.proposer).or_default() -= 1;
            }
        }
        Row::delete(Table::TimeStamp, position.to_be_bytes())
    }

    fn state_row(&self) -> Row {
        Row::put(Table::TimeStamp, STATE_ROW, codec::encode(&self.state))
    }

    fn earlier_row(&self) -> Row {
        match self.earlier.is_empty() {
            true => Row::delete(Table::TimeStamp, EARLIER_ROW),
            false => Row::put(Table::TimeStamp, EARLIER_ROW, codec::encode(&self.earlier)),
        }
    }

    pub(crate) fn load(rows: &TableRows) -> Option<Self> {
        let mut time_stamps = Self::default();
        for (key, value) in rows {
            match key.as_slice() {
                STATE_ROW => time_stamps.state = codec::decode(value, usize::MAX).ok()?,
                EARLIER_ROW => time_stamps.earlier = codec::decode(value, usize::MAX).ok()?,
                key => {
                    let position = u64::from_be_bytes(key.try_into().ok()?);
                    time_stamps.insert(position, codec::decode(value, usize::MAX).ok()?);
                }
            }
        }
        Some(time_stamps)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ca::rsa::AuthorityKey;
    use crate::fixture::fixture;
    use torrens_registry::ca::time_stamp::query::Hash;

    const HOUR: u64 = 3_600_000;
    const NINE: Timestamp = Timestamp(9 * HOUR);

    struct Bench {
        authority: Authority,
        scheduler: Scheduler,
        time_stamps: TimeStamps,
        progress: Progress,
    }

    impl Bench {
        /// Starts with a TSA certificate.
        fn new() -> Self {
            let genesis = &fixture().genesis;
            let combiner = Arc::new(AuthorityKey(genesis.authority.key.clone()));
            let authority = genesis.signing_authority().unwrap();
            let mut time_stamps = TimeStamps::default();
            time_stamps.state.certificate = Some(Arc::new(Certificate::new(&authority, &[1; 256])));
            let scheduler = Scheduler::new(genesis.committee.clone(), [].into(), Some(combiner));
            let progress = Progress { height: 1, agreed_time: NINE, position: 0, round: 10 };
            Self { authority, scheduler, time_stamps, progress }
        }

        fn ask(&mut self, proposer: u8) -> Row {
            self.progress.position += 1;
            let content = Content { hash: Hash::Sha256, has_null: true, digest: vec![7; 32], nonce: None };
            let request = Digest([self.progress.position as u8; 32]);
            let asked = Request { content, until: Timestamp(13 * HOUR), number: [7; 16] };
            self.time_stamps.ask(request, asked, ReplicaId(proposer), self.progress)
        }

        /// Commits a leader this many rounds later. Returns the times of all tokens that have one.
        fn commit(&mut self, rounds: u64, time: Timestamp) -> Vec<u64> {
            self.progress = Progress { round: self.progress.round + rounds, agreed_time: time, ..self.progress };
            let _ = self.time_stamps.sign(self.progress, IssuerKey::Rsa, &mut self.scheduler);
            let time = |time_stamp: &Arc<TimeStamp>| match time_stamp.stage {
                Stage::Signing { time, .. } | Stage::Signed { time, .. } => Some(time),
                Stage::Ordered => None,
            };
            self.time_stamps.by_position.values().filter_map(time).collect()
        }
    }

    /// An attacker who stalls consensus from 09:00 to 12:00 can get a document from 12:00 into a commit that is dated
    /// 09:00.
    #[test]
    fn a_token_has_a_time_at_which_a_correct_replica_had_the_query() {
        let mut bench = Bench::new();
        let _ = bench.ask(3);
        assert_eq!(bench.commit(0, NINE), [0; 0]);
        assert_eq!(bench.commit(4, Timestamp(NINE.0 + 1)), [0; 0], "its leader's parents may be of nine o'clock, too");
        assert_eq!(bench.commit(1, Timestamp(12 * HOUR)), [12 * HOUR * 1000]);
    }

    #[test]
    fn a_request_survives_its_proposer_and_gets_no_time_from_before_the_epoch_change() {
        let (mut bench, first_round) = (Bench::new(), torrens_order::base_round(1) + 1);
        let (_, mut rows) = ([bench.ask(0), bench.ask(3)], Vec::new());
        let seats = SeatMap::new([None, Some(1), Some(2), Some(0)].map(|seat| seat.map(ReplicaId)), 4);
        bench.time_stamps.change_seats(&seats, first_round, &mut rows);
        let loaded = TimeStamps::load(&rows.into_iter().map(|row| (row.key, row.value.unwrap())).collect()).unwrap();
        assert_eq!(loaded.by_position, bench.time_stamps.by_position);
        assert_eq!([0, 3].map(|seat| bench.time_stamps.unsigned[&ReplicaId(seat)]), [1, 0]);
        assert_eq!(bench.commit(first_round - bench.progress.round, NINE), [0; 0]);
        assert_eq!(bench.commit(5, Timestamp(12 * HOUR)), [12 * HOUR * 1000, 12 * HOUR * 1000 + 1]);
    }

    #[test]
    fn an_expired_query_is_not_signed() {
        let mut bench = Bench::new();
        let _ = [bench.ask(0), bench.ask(0)];
        assert_eq!(bench.commit(5, Timestamp(13 * HOUR + 1)), [0; 0]);
        assert!(!bench.time_stamps.are_due() && bench.time_stamps.by_position.is_empty());
    }

    #[test]
    fn token_times_increase_while_consensus_time_stands_still() {
        let mut bench = Bench::new();
        let _ = [bench.ask(0), bench.ask(1), bench.ask(2)];
        let first = NINE.0 * 1000;
        assert_eq!(bench.commit(5, NINE), [first, first + 1, first + 2]);
        let _ = bench.ask(0);
        assert_eq!(bench.commit(5, NINE).last(), Some(&(first + 3)));
    }

    #[test]
    fn queries_are_limited_per_proposer_and_use_half_of_the_signing_slots() {
        let mut bench = Bench::new();
        let (byzantine, other) = (ReplicaId(3), ReplicaId(0));
        let rows: Vec<Row> = (0..MAX_TIME_STAMPS_PER_CARRIER).map(|_| bench.ask(byzantine.0)).collect();
        let read = TimeStamps::load(&rows.into_iter().map(|row| (row.key, row.value.unwrap())).collect()).unwrap();
        for time_stamps in [&read, &bench.time_stamps] {
            assert!(!time_stamps.has_capacity(byzantine) && time_stamps.has_capacity(other));
        }
        assert_eq!(bench.commit(5, NINE).len(), MAX_TIME_STAMPS_AT_ONCE);
        assert!(!bench.time_stamps.has_capacity(byzantine), "they are not signed yet");
        let &(task, _) = bench.time_stamps.signing.get_min().unwrap();
        bench.time_stamps.signed(task, &[1; 256], NINE, Some(&bench.authority)).unwrap();
        assert!(bench.time_stamps.has_capacity(byzantine));
        assert_eq!(bench.commit(1, NINE).len(), MAX_TIME_STAMPS_AT_ONCE + 1);
    }
}
