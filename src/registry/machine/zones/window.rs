//! Decides how much of a large batch is signed at a time ([`super::ahead`]), from protocol version 17.
//!
//! A wide window saves rounds, but makes each round slower for all zones. It therefore shrinks while versions of any zone
//! are taking small changes. Bulks then also start at intervals, which bounds their share of the CPU on fast links.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::limits::{
    BATCH_INTERVALS, BULK_INTERVAL_MS, BULK_INTERVAL_ROUNDS, CONTENTION_ROUNDS, NARROW_WINDOW_BULKS, WINDOW_BULKS,
};
use torrens_core::codec;
use torrens_core::rows::{Row, Table};
use torrens_registry::protocol::progress::Progress;

const ROW: &[u8] = b"signing-window";

/// How far the signing of a batch has come.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Stage {
    Start,
    FirstPass,
    /// The batch changed meanwhile. Signing has to outrun its owner, and so keeps no interval.
    LaterPass,
}

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Window {
    /// The round from which the window is wide again.
    narrow_until: u64,
    /// The last commit that opened bulks in a narrow window. Each zone could open one in it.
    last_opened: Progress,
    /// The last such commit that opened the first bulk of a batch.
    last_batch: Progress,
}

impl Window {
    /// Returns `None` if the row is damaged.
    pub fn load(meta: &BTreeMap<Vec<u8>, Vec<u8>>) -> Option<Self> {
        meta.get(ROW).map_or(Some(Self::default()), |row| codec::decode(row, usize::MAX).ok())
    }

    fn row(&self) -> Row {
        Row::put(Table::Meta, ROW, codec::encode(self))
    }

    /// Records that a version took changes that needed no background signing.
    pub fn narrow(&mut self, round: u64) -> Row {
        self.narrow_until = round.saturating_add(CONTENTION_ROUNDS);
        self.row()
    }

    /// Whether any zone has taken such changes in the last few rounds.
    pub fn is_narrow(&self, round: u64) -> bool {
        round < self.narrow_until
    }

    /// The bulks that a zone may have open for each of its signing keys after this commit, if it has `open` now.
    pub fn bulks(&self, open: usize, stage: Stage, now: Progress) -> usize {
        if !self.is_narrow(now.round) {
            return WINDOW_BULKS;
        }
        let has_passed = |intervals: u64, last: Progress| {
            now.height == last.height
                || now.agreed_time.0.abs_diff(last.agreed_time.0) >= intervals * BULK_INTERVAL_MS
                || now.round.abs_diff(last.round) >= intervals * BULK_INTERVAL_ROUNDS
        };
        let is_due = match stage {
            Stage::Start => has_passed(1, self.last_opened) && has_passed(BATCH_INTERVALS, self.last_batch),
            Stage::FirstPass => has_passed(1, self.last_opened),
            Stage::LaterPass => true,
        };
        if is_due { NARROW_WINDOW_BULKS.min(open + 1) } else { 0 }
    }

    /// Records that a zone has opened bulks.
    pub fn on_opened(&mut self, stage: Stage, now: Progress) -> Option<Row> {
        (self.is_narrow(now.round) && stage != Stage::LaterPass).then(|| {
            self.last_opened = now;
            if stage == Stage::Start {
                self.last_batch = now;
            }
            self.row()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use torrens_core::time::Timestamp;

    #[test]
    fn a_narrow_window_opens_one_bulk_per_zone_and_interval() {
        let at = |round, time| Progress { height: round, round, agreed_time: Timestamp(time), position: 0 };
        let (mut window, end) = (Window::default(), 1000 + CONTENTION_ROUNDS);
        window.narrow(1000);
        let row = window.on_opened(Stage::Start, at(1, 5000)).unwrap();
        let window = Window::load(&[(row.key, row.value.unwrap())].into()).unwrap();
        for (case, open, now, expected) in [
            ("another zone", 0, at(1, 5000), 1),
            ("too early", 0, at(2, 4999 + BULK_INTERVAL_MS), 0),
            ("due", 1, at(2, 5000 + BULK_INTERVAL_MS), 2),
            ("full", NARROW_WINDOW_BULKS, at(2, 9000), NARROW_WINDOW_BULKS),
            ("time was set back", 0, at(2, 0), 1),
            ("time stands still", 0, at(1 + BULK_INTERVAL_ROUNDS, 5000), 1),
            ("wide", 0, at(end, 5000), WINDOW_BULKS),
        ] {
            assert_eq!(window.bulks(open, Stage::FirstPass, now), expected, "{case}");
        }
        assert_eq!(window.bulks(0, Stage::LaterPass, at(2, 5000)), 1);
        let next_batch = 5000 + BATCH_INTERVALS * BULK_INTERVAL_MS;
        assert_eq!(
            [at(1, 5000), at(2, next_batch - 1), at(2, next_batch)].map(|now| window.bulks(0, Stage::Start, now)),
            [1, 0, 1]
        );
    }
}
