//! Summarizes the stored history, and checks a peer's summary against it.
//!
//! Two histories conflict if neither is a prefix of the other. Each check is sound on its own, and covers another distance:
//!
//! | Check | Applies while |
//! |---|---|
//! | Rounds, positions and consensus time grow with the height | Always |
//! | The same state roots were due | The replica remembers its roots at the peer's height |
//! | The same blocks were ordered at the same heights | Their rounds are in the consensus graph |
//! | The peer's ordered blocks are stored | Their rounds are not pruned, and their epoch's committee is known |
//!
//! The core thread writes concurrently, so the order of the reads matters.

use std::cmp::Ordering;
use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::internal::stored_time_resets;
use crate::limits::{HISTORY_ROOTS, HISTORY_ROUNDS, MAX_BLOCKS_ANSWER, MAX_HEAD_MESSAGE, MAX_META_ROW};
use torrens_core::codec;
use torrens_core::committee::{Committee, ReplicaId};
use torrens_core::crypto::digest::Digest;
use torrens_core::rows::Table;
use torrens_driver::recovery::{RecoverError, stored_progress};
use torrens_order::{base_round, epoch_of};
use torrens_state::head::Head;
use torrens_state::membership::Membership;
use torrens_state::progress::{DamagedState, Progress};
use torrens_store::{Local, Read};

/// The end of a history.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Summary {
    pub progress: Progress,
    /// How often consensus time had been set back at `progress`, if that is known.
    time_resets: Option<u64>,
    /// The latest state root that the replica computed itself. A stored signed root might be a replay.
    root: Option<Head>,
    /// The ordered blocks of the round of `progress`, and then of each round below.
    rounds: [Vec<Ordered>; HISTORY_ROUNDS as usize],
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Ordered {
    author: ReplicaId,
    height: u64,
    digest: Digest,
}

/// A state root, and a height below which no later one was due.
#[derive(Clone, Copy)]
struct Span {
    root: Head,
    end: u64,
}

impl Span {
    fn conflicts_with(&self, other: &Self) -> bool {
        match self.root.height.cmp(&other.root.height) {
            Ordering::Less => other.root.height < self.end,
            Ordering::Equal => self.root != other.root,
            Ordering::Greater => self.root.height < other.end,
        }
    }
}

impl Summary {
    fn span(&self) -> Option<Span> {
        self.root.map(|root| Span { root, end: self.progress.height })
    }

    /// Whether this is at most as high as `other`, but further in a quantity that never decreases.
    fn overtakes(&self, other: &Self) -> bool {
        let (lower, higher) = (self.progress, other.progress);
        let is_same_clock = self.time_resets.is_some() && self.time_resets == other.time_resets;
        (1..=higher.height).contains(&lower.height)
            && (lower.round > higher.round
                || lower.position > higher.position
                || is_same_clock && lower.agreed_time > higher.agreed_time)
    }
}

/// The committees that a replica knows. Seats and the number of faulty members differ between epochs.
#[derive(Clone, Copy)]
pub struct Committees<'a> {
    pub(super) founders: &'a Committee,
    /// The current epoch and its committee, if they are known.
    pub(super) current: Option<(u64, &'a Committee)>,
}

impl<'a> Committees<'a> {
    pub fn new(founders: &'a Committee, membership: Option<&'a Membership>) -> Self {
        Self { founders, current: membership.map(|it| (it.epoch, it.committee.as_ref().unwrap_or(founders))) }
    }

    fn of_epoch(self, epoch: u64) -> Option<&'a Committee> {
        match self.current {
            Some((current, committee)) if current == epoch => Some(committee),
            _ => (epoch == 0).then_some(self.founders),
        }
    }
}

/// What a replica remembers about the history in one database.
#[derive(Default)]
pub struct History {
    /// Oldest first. Roots that were due between two summaries are missing.
    spans: VecDeque<Span>,
}

impl History {
    /// Reads the end of the history, and remembers its state root.
    pub fn summarize(&mut self, store: &impl Read) -> Result<Summary, RecoverError> {
        let mut summary = self.sample(store)?;
        for (ordered, round) in summary.rounds.iter_mut().zip((1..=summary.progress.round).rev()) {
            *ordered = ordered_in(store, round)?;
        }
        Ok(summary)
    }

    /// Remembers the latest state root. The result lacks the ordered blocks, which take a scan per round.
    pub fn sample(&mut self, store: &impl Read) -> Result<Summary, RecoverError> {
        let time_resets = stored_time_resets(store);
        let progress = stored_progress(store)?;
        let time_resets = time_resets.filter(|_| time_resets == stored_time_resets(store));
        let root = store.local(Local::Due)?.map(|root| codec::decode(&root, MAX_HEAD_MESSAGE)).transpose();
        let root = root.map_err(|error| DamagedState(format!("due state root: {error}")))?;
        let summary = Summary { progress, time_resets, root, rounds: Default::default() };
        if let Some(span) = summary.span() {
            if self.spans.back().is_some_and(|last| last.root == span.root) {
                self.spans.pop_back();
            } else if self.spans.len() == HISTORY_ROOTS {
                self.spans.pop_front();
            }
            self.spans.push_back(span);
        }
        Ok(summary)
    }

    /// Whether `theirs` is provably not part of the history in `store`. `ours` was read from that store earlier.
    pub fn contradicts(
        &self,
        store: &impl Read,
        committees: Committees<'_>,
        ours: &Summary,
        theirs: &Summary,
    ) -> Result<bool, RecoverError> {
        let roots_differ = theirs.span().is_some_and(|span| self.spans.iter().any(|own| own.conflicts_with(&span)));
        if roots_differ || ours.overtakes(theirs) || theirs.overtakes(ours) {
            return Ok(true);
        }
        for (ordered, round) in theirs.rounds.iter().zip((1..=theirs.progress.round).rev()) {
            let own = ordered_in(store, round)?;
            let differs = |block: &Ordered| own.iter().any(|own| own.author == block.author && own != block);
            let is_missing = |block: &Ordered| block.height <= ours.progress.height && !own.contains(block);
            let missing: Vec<Ordered> = ordered.iter().copied().filter(is_missing).collect();
            if ordered.iter().any(differs) || never_ordered(store, committees, &ours.progress, round, &missing)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

/// The rows of [`Table::Emitted`] for one round, without those of skipped twins, which have longer keys.
fn ordered_in(store: &impl Read, round: u64) -> Result<Vec<Ordered>, RecoverError> {
    let mut ordered = Vec::new();
    for (key, value) in store.scan(Table::Emitted, &round.to_be_bytes())? {
        if let Some(&[author]) = key.get(size_of::<u64>()..) {
            let (height, digest) =
                codec::decode(&value, MAX_META_ROW).map_err(|error| DamagedState(format!("ordered block: {error}")))?;
            ordered.push(Ordered { author: ReplicaId(author), height, digest });
        }
    }
    Ok(ordered)
}

/// Whether blocks of `round` have no row because they were never ordered, and not because the rows have expired.
fn never_ordered(
    store: &impl Read,
    committees: Committees<'_>,
    progress: &Progress,
    round: u64,
    blocks: &[Ordered],
) -> Result<bool, RecoverError> {
    if blocks.is_empty() {
        return Ok(false);
    }
    // Rows expire in the order of their rounds.
    if round > progress.round || !ordered_in(store, round - 1)?.is_empty() {
        return Ok(true);
    }
    let epoch = epoch_of(round);
    let has_blocks_from = |from| store.next_round(from).map(|next| next.is_some_and(|next| epoch_of(next) == epoch));
    // The epoch closed before this round.
    if epoch < epoch_of(progress.round) && !has_blocks_from(round - 1)? && has_blocks_from(base_round(epoch))? {
        return Ok(true);
    }
    let Some(committee) = committees.of_epoch(epoch) else { return Ok(false) };
    // After state sync, any block may be absent, and a Byzantine member's twin present instead.
    let mut absent = Vec::new();
    for block in blocks.iter().take(committee.len()) {
        if store.block(round, block.author, &block.digest)?.is_none() {
            absent.push(block.author);
        }
    }
    if absent.is_empty() {
        return Ok(false);
    }
    let stored = store.first_blocks(round..round.saturating_add(1), MAX_BLOCKS_ANSWER)?;
    let twins = stored.iter().filter(|stored| blocks.iter().all(|block| block.digest != stored.digest));
    let authors = twins.map(|twin| twin.author).filter(|author| absent.contains(author) && committee.contains(*author));
    Ok(committee.is_kernel(authors.collect()))
}
