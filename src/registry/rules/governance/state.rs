//! The replicated state of proposals: their records, the revisions of their subjects, and the configuration.
//!
//! This module knows nothing about the effect of a change. The state machine validates and applies it.

mod annotations;
pub(crate) mod key_use;

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use self::annotations::Annotations;
use self::key_use::KeyUse;
use super::registry_key;
use super::{Action, CONFIGURATION_ROW, Configuration, Proposal, Subject, VerifiedAction};
use crate::directory::refusal::Refusal;
use crate::directory::rejection::Rejection;
use crate::limits::{
    CLOSED_PROPOSAL_KEPT_DAYS, MAX_PENDING_PROPOSALS, MAX_PROPOSAL, MAX_PROPOSAL_DAYS, MAX_STORED_PROPOSALS,
};
use torrens_core::codec;
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_state::rosters::{ROSTERS_ROW, Rosters};
use torrens_zone::name::Name;

/// Key prefixes in [`Table::Meta`], followed by an id and by an encoded subject.
const PROPOSAL_ROW: &[u8] = b"proposal/";
const REVISION_ROW: &[u8] = b"revision/";
const COUNTERS_ROW: &[u8] = b"proposal-counters";
/// Key prefix of the applied proposals in [`Table::History`]. No name in wire format starts with this byte.
pub const HISTORY_PREFIX: &[u8] = b"\xffproposals";

const DAY: u64 = 86_400;

/// The key of the applied proposal with this number. Its value is a [`Record`].
pub fn history_key(number: u64) -> Vec<u8> {
    [HISTORY_PREFIX, &number.to_be_bytes()].concat()
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Status {
    Open,
    /// Approved, and in its notice period.
    Waiting,
    Applied,
    Withdrawn,
    Cancelled,
    Expired,
    Stale,
    Failed,
}

impl Status {
    pub fn is_pending(self) -> bool {
        matches!(self, Self::Open | Self::Waiting)
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Waiting => "waiting",
            Self::Applied => "applied",
            Self::Withdrawn => "withdrawn",
            Self::Cancelled => "cancelled",
            Self::Expired => "expired",
            Self::Stale => "stale",
            Self::Failed => "failed",
        }
    }
}

/// A proposal and what has become of it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Record {
    pub proposal: Proposal,
    pub status: Status,
    pub made: Timestamp,
    /// When it entered its status.
    pub since: Timestamp,
    /// When an open proposal expires, a waiting one applies, or a closed one is forgotten.
    pub due: Timestamp,
    pub approvals: ReplicaSet,
    pub withdrawals: ReplicaSet,
    /// The notice period in seconds, as of the latest approval.
    pub notice: u32,
    /// Its number in the history, if it was applied.
    pub number: Option<u64>,
    /// Why it failed. This is not stored, because releases may word it differently.
    #[serde(skip)]
    pub failure: Option<String>,
}

impl Record {
    pub fn from_row(value: &[u8]) -> Option<Self> {
        codec::decode(value, usize::MAX).ok()
    }

    /// The refusal of an approval, unless the proposal is open.
    pub fn check_open(&self, now: Timestamp) -> Result<(), Refusal> {
        let since = self.since;
        Err(match self.status {
            Status::Open if now < self.proposal.expires => return Ok(()),
            Status::Open | Status::Expired => expired(&self.proposal),
            Status::Stale => stale(&self.proposal),
            Status::Waiting => {
                Rejection::ProposalClosed.because(format!("the proposal is approved and applies at {}", self.due))
            }
            Status::Failed => Rejection::ProposalClosed.because(format!("the proposal failed at {since}")),
            status @ (Status::Applied | Status::Withdrawn | Status::Cancelled) => {
                Rejection::ProposalClosed.because(format!("the proposal was {} at {since}", status.as_str()))
            }
        })
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
struct Counters {
    applied: u64,
    /// Added to the revision of every subject.
    base_revision: u64,
}

/// Cheap to clone.
#[derive(Clone, PartialEq, Debug)]
pub struct Governance {
    configuration: Arc<Configuration>,
    /// The registry key of the genesis, which owns the titles that came from its zone files.
    founding_registry: PublicKey,
    revisions: OrdMap<Subject, u64>,
    records: OrdMap<Digest, Arc<Record>>,
    /// The pending records by [`Record::due`]. `closed_due` has the others.
    pending_due: OrdSet<(Timestamp, Digest)>,
    closed_due: OrdSet<(Timestamp, Digest)>,
    annotations: OrdMap<Digest, Arc<Annotations>>,
    /// By peer id.
    key_uses: Arc<BTreeMap<ReplicaId, KeyUse>>,
    counters: Counters,
}

impl Governance {
    /// The state of a genesis with this configuration.
    pub fn new(configuration: Configuration) -> Self {
        Self {
            founding_registry: configuration.registry,
            configuration: Arc::new(configuration),
            revisions: OrdMap::new(),
            records: OrdMap::new(),
            pending_due: OrdSet::new(),
            closed_due: OrdSet::new(),
            annotations: OrdMap::new(),
            key_uses: Arc::default(),
            counters: Counters::default(),
        }
    }

    /// Reads its rows from all of [`Table::Meta`]. Returns `None` if one is damaged.
    pub fn load(&mut self, meta: &BTreeMap<Vec<u8>, Vec<u8>>) -> Option<()> {
        if let Some(row) = meta.get(CONFIGURATION_ROW) {
            self.configuration = Arc::new(Configuration::from_row(row)?);
        }
        if let Some(row) = meta.get(ROSTERS_ROW) {
            Arc::make_mut(&mut self.configuration).rosters = Rosters::from_row(row)?;
        }
        if let Some(row) = meta.get(COUNTERS_ROW) {
            self.counters = codec::decode(row, usize::MAX).ok()?;
        }
        if let Some(row) = meta.get(key_use::ROW) {
            self.key_uses = Arc::new(codec::decode(row, usize::MAX).ok()?);
        }
        let with_prefix = |prefix: &'static [u8]| {
            meta.range(prefix.to_vec()..).map_while(move |(key, value)| Some((key.strip_prefix(prefix)?, value)))
        };
        for (id, value) in with_prefix(PROPOSAL_ROW) {
            self.insert_record(Digest(id.try_into().ok()?), Record::from_row(value)?);
        }
        for (id, value) in with_prefix(annotations::ROW) {
            self.annotations.insert(Digest(id.try_into().ok()?), Arc::new(codec::decode(value, usize::MAX).ok()?));
        }
        for (subject, value) in with_prefix(REVISION_ROW) {
            self.revisions.insert(codec::decode(subject, usize::MAX).ok()?, codec::decode(value, usize::MAX).ok()?);
        }
        Some(())
    }

    pub fn configuration(&self) -> &Configuration {
        &self.configuration
    }

    /// Changes the configuration and advances its revision.
    pub fn configure(&mut self, change: impl FnOnce(&mut Configuration)) -> Row {
        let configuration = Arc::make_mut(&mut self.configuration);
        change(configuration);
        configuration.revision += 1;
        Row::put(Table::Meta, CONFIGURATION_ROW, codec::encode(&*configuration))
    }

    pub fn founding_registry(&self) -> PublicKey {
        self.founding_registry
    }

    /// Whether a `registry-key` proposal has ever applied. Changing the key back does not undo that.
    pub fn has_replaced_registry_key(&self) -> bool {
        self.revisions.contains_key(&Subject::of_cluster(registry_key::SETTING))
    }

    pub fn revision(&self, subject: &Subject) -> u64 {
        self.counters.base_revision + self.revisions.get(subject).copied().unwrap_or_default()
    }

    pub fn get(&self, id: &Digest) -> Option<&Record> {
        self.records.get(id).map(|record| &**record)
    }

    /// The pending and recently closed proposals, in order of id.
    pub fn records(&self) -> impl Iterator<Item = (&Digest, &Record)> {
        self.records.iter().map(|(id, record)| (id, &**record))
    }

    /// The length of the history.
    pub fn applied(&self) -> u64 {
        self.counters.applied
    }

    /// When the next proposal expires or applies.
    pub fn next_due(&self) -> Option<Timestamp> {
        self.pending_due.get_min().map(|(due, _)| *due)
    }

    /// Checks an action at consensus time `now`. If it is an approval, returns the proposal, whose change the caller must
    /// validate.
    pub fn check<'a>(&'a self, action: &'a VerifiedAction, now: Timestamp) -> Result<Option<&'a Proposal>, Refusal> {
        let member = action.member;
        let record = match (self.get(&action.id), &action.action) {
            (Some(record), _) => record,
            (None, Action::Propose(proposal)) => return self.check_new(proposal, now).map(|()| Some(&**proposal)),
            (None, _) => return Err(Rejection::NoSuchProposal.into()),
        };
        let is_withdrawal = matches!(action.action, Action::Withdraw(_));
        if !(is_withdrawal && record.status == Status::Waiting) {
            record.check_open(now)?;
        }
        if record.withdrawals.contains(member) {
            return Err(Rejection::AlreadySigned.because(format!("{member} has withdrawn from this proposal for good")));
        }
        let (has_approved, author) = (record.approvals.contains(member), record.proposal.author);
        match is_withdrawal {
            false if has_approved => Err(Rejection::AlreadySigned.because(format!("{member} has already approved"))),
            false => Ok(Some(&record.proposal)),
            true if has_approved || member == author || record.status == Status::Waiting => Ok(None),
            true => Err(Rejection::NotAuthor.because(format!(
                "only its author, {author}, can withdraw this proposal, and {member} has no approval to take back"
            ))),
        }
    }

    fn check_new(&self, proposal: &Proposal, now: Timestamp) -> Result<(), Refusal> {
        if proposal.expires <= now {
            return Err(expired(proposal));
        }
        if proposal.expires > now.later_by(MAX_PROPOSAL_DAYS * DAY) {
            return Err(Rejection::BadProposal.because(format!(
                "a proposal can stay open for at most {MAX_PROPOSAL_DAYS} days after consensus time, which is {now}"
            )));
        }
        let bytes = codec::encode(proposal).len();
        if bytes > MAX_PROPOSAL {
            return Err(Rejection::BadProposal.because(format!(
                "the proposal has {bytes} bytes, and the limit is {MAX_PROPOSAL}. This limit cannot be raised"
            )));
        }
        if proposal.revision != self.revision(&proposal.change.subject()) {
            return Err(stale(proposal));
        }
        let author = proposal.author;
        let own = || self.records.values().filter(|record| record.proposal.author == author);
        if own().filter(|record| record.status.is_pending()).count() >= MAX_PENDING_PROPOSALS {
            return Err(Rejection::TooManyProposals.because(format!(
                "{author} has reached the limit of {MAX_PENDING_PROPOSALS} pending proposals, which cannot be raised: \
                 withdraw one, or have another member make this one"
            )));
        }
        if own().count() >= MAX_STORED_PROPOSALS {
            return Err(Rejection::TooManyProposals.because(format!(
                "{author} has reached the limit of {MAX_STORED_PROPOSALS} pending and recently closed proposals, which \
                 cannot be raised: have another member make this one"
            )));
        }
        Ok(())
    }

    /// Records an action that passed [`Self::check`]. `notice` is the change's notice period in seconds.
    pub fn act(
        &mut self,
        action: &VerifiedAction,
        notice: u32,
        committee: &Committee,
        now: Timestamp,
        rows: &mut Vec<Row>,
    ) {
        let (id, member) = (action.id, action.member);
        let mut record = match (self.get(&id), &action.action) {
            (Some(record), _) => record.clone(),
            (None, Action::Propose(proposal)) => Record {
                proposal: Proposal::clone(proposal),
                status: Status::Open,
                made: now,
                since: now,
                due: proposal.expires,
                approvals: ReplicaSet::EMPTY,
                withdrawals: ReplicaSet::EMPTY,
                notice,
                number: None,
                failure: None,
            },
            (None, _) => return,
        };
        if !matches!(action.action, Action::Withdraw(_)) {
            record.approvals.insert(member);
            record.notice = notice;
            let decider = record.proposal.change.describe().decided_by();
            if decider.map_or(committee.is_quorum(record.approvals), |decider| decider == member) {
                (record.status, record.since, record.due) = (Status::Waiting, now, now.later_by(notice.into()));
            }
            return self.put(id, record, rows);
        }
        record.withdrawals.insert(member);
        match record.status {
            Status::Waiting if committee.is_quorum(record.withdrawals) => {
                record = closed(record, Status::Cancelled, now)
            }
            Status::Waiting => {}
            _ if member == record.proposal.author => record = closed(record, Status::Withdrawn, now),
            _ => record.approvals.remove(member),
        }
        self.put(id, record, rows);
    }

    /// Closes the proposals that have expired, and forgets closed ones. Returns whether anything changed.
    pub fn expire(&mut self, now: Timestamp, rows: &mut Vec<Row>) -> bool {
        if self.pending_due.get_min().into_iter().chain(self.closed_due.get_min()).all(|(due, _)| *due > now) {
            return false;
        }
        let due = self.select(|record| record.due <= now && record.status != Status::Waiting);
        let any = !due.is_empty();
        for (id, record) in due {
            if record.status == Status::Open {
                self.put(id, closed(record, Status::Expired, now), rows);
            } else {
                self.remove_record(id);
                rows.extend(self.forget_annotations(&id));
                rows.push(Row::delete(Table::Meta, [PROPOSAL_ROW, &id.0].concat()));
            }
        }
        any
    }

    /// The approved proposal whose notice period ended first, if one has ended.
    pub fn next_to_apply(&self, now: Timestamp) -> Option<(Digest, Proposal)> {
        self.pending_due.iter().take_while(|(due, _)| *due <= now).find_map(|(_, id)| {
            let record = self.records.get(id).filter(|record| record.status == Status::Waiting)?;
            Some((*id, record.proposal.clone()))
        })
    }

    /// Closes a proposal from [`Self::next_to_apply`]: as applied, or as failed for the reason in `verdict`.
    pub fn conclude(&mut self, id: Digest, verdict: Result<(), String>, now: Timestamp, rows: &mut Vec<Row>) {
        let Some(record) = self.get(&id).cloned() else { return };
        if let Err(reason) = verdict {
            return self.put(id, Record { failure: Some(reason), ..closed(record, Status::Failed, now) }, rows);
        }
        let (number, subject) = (self.counters.applied, record.proposal.change.subject());
        let record = Record { number: Some(number), ..closed(record, Status::Applied, now) };
        self.counters.applied += 1;
        rows.push(Row::put(Table::Meta, COUNTERS_ROW, codec::encode(&self.counters)));
        rows.push(Row::put(Table::History, history_key(number), codec::encode(&record)));
        self.put(id, record, rows);
        self.advance_revision(&subject, now, rows);
    }

    /// Makes all proposals for this subject stale. The state machine also calls it if the subject changes by other means.
    pub fn advance_revision(&mut self, subject: &Subject, now: Timestamp, rows: &mut Vec<Row>) {
        let revision = self.revisions.get(subject).map_or(1, |revision| revision + 1);
        self.revisions.insert(subject.clone(), revision);
        rows.push(Row::put(Table::Meta, [REVISION_ROW, &codec::encode(subject)].concat(), codec::encode(&revision)));
        self.close_stale(now, rows);
    }

    /// Makes the pending proposals for a zone stale.
    pub fn invalidate_zone(&mut self, zone: &Name, now: Timestamp, rows: &mut Vec<Row>) {
        for (_, record) in self.select(|record| record.status.is_pending()) {
            let subject = record.proposal.change.subject();
            if subject.zone.as_ref() == Some(zone) {
                self.advance_revision(&subject, now, rows);
            }
        }
    }

    /// Makes every proposal that was signed so far stale, including forgotten ones. If consensus time is set back, their
    /// expiry no longer prevents a replay.
    pub fn invalidate_all(&mut self, now: Timestamp, rows: &mut Vec<Row>) {
        self.counters.base_revision += 1;
        rows.push(Row::put(Table::Meta, COUNTERS_ROW, codec::encode(&self.counters)));
        self.close_stale(now, rows);
    }

    /// Discards what `member` signed on pending proposals, because the key may have been stolen. A change that a quorum
    /// has approved stays approved.
    pub fn discard_signatures(&mut self, member: ReplicaId, rows: &mut Vec<Row>) {
        let has_signed = |record: &Record| record.approvals.union(record.withdrawals).contains(member);
        for (id, mut record) in self.select(|record| record.status.is_pending() && has_signed(record)) {
            record.withdrawals.remove(member);
            if record.status == Status::Open {
                record.approvals.remove(member);
            }
            self.put(id, record, rows);
        }
    }

    fn close_stale(&mut self, now: Timestamp, rows: &mut Vec<Row>) {
        let is_stale = |proposal: &Proposal| proposal.revision != self.revision(&proposal.change.subject());
        let stale = self.select(|record| record.status.is_pending() && is_stale(&record.proposal));
        for (id, record) in stale {
            self.put(id, closed(record, Status::Stale, now), rows);
        }
    }

    fn select(&self, wanted: impl Fn(&Record) -> bool) -> Vec<(Digest, Record)> {
        self.records().filter(|(_, record)| wanted(record)).map(|(id, record)| (*id, record.clone())).collect()
    }

    fn put(&mut self, id: Digest, record: Record, rows: &mut Vec<Row>) {
        rows.push(Row::put(Table::Meta, [PROPOSAL_ROW, &id.0].concat(), codec::encode(&record)));
        self.insert_record(id, record);
    }

    fn insert_record(&mut self, id: Digest, record: Record) {
        self.remove_record(id);
        let index = if record.status.is_pending() { &mut self.pending_due } else { &mut self.closed_due };
        index.insert((record.due, id));
        self.records.insert(id, Arc::new(record));
    }

    fn remove_record(&mut self, id: Digest) {
        if let Some(record) = self.records.remove(&id) {
            self.pending_due.remove(&(record.due, id));
            self.closed_due.remove(&(record.due, id));
        }
    }
}

fn closed(record: Record, status: Status, now: Timestamp) -> Record {
    let mut due = now.later_by(CLOSED_PROPOSAL_KEPT_DAYS * DAY);
    // Their revision is still current, so only the record prevents a replay before they expire.
    if matches!(status, Status::Withdrawn | Status::Cancelled | Status::Failed) {
        due = due.max(record.proposal.expires);
    }
    Record { status, since: now, due, ..record }
}

fn expired(proposal: &Proposal) -> Refusal {
    Rejection::ProposalExpired
        .because(format!("the proposal expired at {}: propose the change again", proposal.expires))
}

fn stale(proposal: &Proposal) -> Refusal {
    let subject = proposal.change.subject();
    Rejection::ProposalStale.because(format!("{subject} has changed since the proposal was made: propose it again"))
}
