//! Decides which blocks a replica keeps: those of a period of consensus time, as far as they fit a limit on disk space.
//!
//! Rounds have no fixed duration, so the replica dates them in a [`Timeline`]. It does not use the timestamps in blocks,
//! which a Byzantine author chooses. A gap in the timeline makes rounds appear younger, and so never deletes one early.

#[cfg(test)]
mod tests;

use std::time::Duration;

use crate::limits::{LOG_DISK_SHARE, LOG_PERIOD, ORDER_DEPTH, RECENT_MISBEHAVIOUR, STORE_BLOCKS, TIMELINE_INTERVAL_MS};
use torrens_core::codec;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_store::Read;
use torrens_store::internal::BlockFile;

/// The key of the timeline in [`Table::Evidence`], which is local and survives state sync.
const TIMELINE_KEY: &[u8] = b"timeline";

/// How much of the log a replica keeps, beyond the rounds that consensus needs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Retention {
    pub period: Duration,
    pub max_bytes: u64,
}

impl Default for Retention {
    fn default() -> Self {
        Self { period: LOG_PERIOD, max_bytes: STORE_BLOCKS }
    }
}

impl Retention {
    /// Lowers the limit on a small disk, which must also hold the state and any backups.
    pub(crate) fn on_disk(self, files: &[BlockFile], free: Option<u64>) -> Self {
        let share = free.map_or(u64::MAX, |free| free.saturating_add(total(files)) / LOG_DISK_SHARE);
        Self { max_bytes: self.max_bytes.min(share.max(STORE_BLOCKS)), ..self }
    }
}

/// The log that a replica has.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct RetainedLog {
    pub bytes: u64,
    pub max_bytes: u64,
    /// The consensus time for which the replica is known to have all blocks.
    pub span: Duration,
    /// Whether the log exceeds `max_bytes`, or is shorter than the period because of that limit.
    pub is_limited: bool,
    /// Misbehaviour in lower rounds is not recent.
    pub recent_round: u64,
}

#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub(crate) struct Timeline {
    /// Committed rounds with their consensus times. Both ascend.
    marks: Vec<(u64, Timestamp)>,
    /// The round below which blocks were last deleted for lack of space.
    evicted_below: u64,
}

impl Timeline {
    /// An unreadable timeline counts as empty.
    pub fn load(store: &impl Read) -> Self {
        let row = store.get(Table::Evidence, TIMELINE_KEY).ok().flatten();
        let (marks, evicted_below) = row.and_then(|row| codec::decode(&row, row.len()).ok()).unwrap_or_default();
        Self { marks, evicted_below }
    }

    pub fn row(&self) -> Row {
        Row::put(Table::Evidence, TIMELINE_KEY, codec::encode(&(&self.marks, self.evicted_below)))
    }

    /// Records that `round` was committed at `now`.
    pub fn record(&mut self, round: u64, now: Timestamp) {
        // A replica that repairs its state returns to an earlier round.
        if round <= self.marks.last().map_or(0, |(last, _)| *last) {
            return;
        }
        // Operators may have set consensus time back.
        self.marks.retain(|(_, time)| *time <= now);
        if self.marks.last().is_none_or(|(_, time)| now.0 - time.0 >= TIMELINE_INTERVAL_MS) {
            self.marks.push((round, now));
        }
    }

    /// The highest round that is known to have this age, or 0.
    fn round_aged(&self, age: Duration, now: Timestamp) -> u64 {
        self.marks.iter().rfind(|(_, time)| time.later_by(age.as_secs()) <= now).map_or(0, |(round, _)| *round)
    }

    /// No commit of the last `period` has ordered a block below this round.
    fn expired_below(&self, period: Duration, now: Timestamp) -> u64 {
        self.round_aged(period, now).saturating_sub(ORDER_DEPTH)
    }

    /// The round below which blocks have expired or do not fit. Eviction frees an eighth of the limit, so that it is rare.
    pub fn cutoff(&self, retention: Retention, files: &[BlockFile], now: Timestamp) -> u64 {
        let mut cutoff = self.expired_below(retention.period, now);
        let files = &files[files.partition_point(|file| file.freed_below <= cutoff)..];
        let mut bytes = total(files);
        let target = if bytes > retention.max_bytes { retention.max_bytes / 8 * 7 } else { bytes };
        for file in files {
            if bytes <= target {
                break;
            }
            (cutoff, bytes) = (file.freed_below, bytes - file.bytes);
        }
        cutoff
    }

    /// Records that the blocks below `round` were deleted.
    pub fn on_pruned(&mut self, round: u64, retention: Retention, now: Timestamp) {
        if round > self.expired_below(retention.period, now) {
            self.evicted_below = round;
        }
        let needed = round.min(self.round_aged(retention.period.max(RECENT_MISBEHAVIOUR), now));
        self.marks.retain(|(round, _)| *round >= needed);
    }

    /// Describes a log that starts at `first_round`.
    pub fn report(&self, first_round: u64, retention: Retention, files: &[BlockFile], now: Timestamp) -> RetainedLog {
        // Files with only pruned blocks await a compaction.
        let bytes = total(&files[files.partition_point(|file| file.freed_below <= first_round)..]);
        let since = self.marks.iter().find(|(round, _)| *round >= first_round).map_or(now, |(_, time)| *time);
        // Evicted blocks do not return, but the condition ends when the operator has doubled the limit.
        let is_short =
            self.evicted_below > self.expired_below(retention.period, now) && bytes > retention.max_bytes / 2;
        RetainedLog {
            bytes,
            max_bytes: retention.max_bytes,
            span: Duration::from_millis(now.0.saturating_sub(since.0)),
            is_limited: is_short || bytes > retention.max_bytes,
            recent_round: self.round_aged(RECENT_MISBEHAVIOUR, now),
        }
    }
}

fn total(files: &[BlockFile]) -> u64 {
    files.iter().map(|file| file.bytes).sum()
}
