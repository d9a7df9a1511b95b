use super::*;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_order::{base_round, epoch_of};
use torrens_store::memory::MemoryStore;
use torrens_store::{Batch, Durability, Store};

const HOUR: u64 = 3600;
const DAY: u64 = 24 * HOUR;
const MIB: u64 = 1 << 20;

/// A log with one file for each step. The timeline is reloaded in every step.
struct Log {
    retention: Retention,
    store: MemoryStore,
    files: Vec<BlockFile>,
    first_round: u64,
    round: u64,
    now: Timestamp,
}

impl Log {
    fn new(max_bytes: u64) -> Self {
        let (retention, store) = (Retention { period: LOG_PERIOD, max_bytes }, MemoryStore::create(Digest::ZERO, b""));
        Self { retention, store, files: Vec::new(), first_round: 0, round: 0, now: Timestamp(1 << 40) }
    }

    fn step(&mut self, seconds: u64, rounds: u64) -> RetainedLog {
        (self.now, self.round) = (self.now.later_by(seconds), self.round + rounds);
        self.files.push(BlockFile { freed_below: self.round + 1, bytes: MIB });
        let mut timeline = Timeline::load(&self.store);
        timeline.record(self.round, self.now);
        let cutoff = timeline.cutoff(self.retention, &self.files, self.now);
        if cutoff > self.first_round {
            self.first_round = cutoff;
            self.files.retain(|file| file.freed_below > cutoff);
            timeline.on_pruned(cutoff, self.retention, self.now);
        }
        self.store.commit(Batch { rows: vec![timeline.row()], ..Batch::default() }, Durability::Sync).unwrap();
        timeline.report(self.first_round, self.retention, &self.files, self.now)
    }

    fn run(&mut self, days: u64) -> Vec<RetainedLog> {
        (0..24 * days).map(|_| self.step(HOUR, 10_000)).collect()
    }
}

#[test]
fn the_log_covers_its_period_at_any_pace_and_across_epochs() {
    for seed in 0..8u8 {
        let (mut log, mut commits) = (Log::new(u64::MAX), Vec::new());
        for step in 0..2000u32 {
            let [pause, pace, event, ..] = hash("retention test", &[&[seed], &step.to_be_bytes()]).0.map(u64::from);
            if event < 3 {
                log.round = base_round(epoch_of(log.round) + 1);
            }
            let report = log.step(pause * HOUR / 256, 1 + (pace << seed));
            commits.push((log.round, log.now));
            let aged = |age| commits.iter().rfind(|(_, time)| time.later_by(age) <= log.now).map_or(0, |it| it.0);
            let needed = |age| aged(age).saturating_sub(ORDER_DEPTH);
            assert!((needed(8 * DAY + 2 * HOUR)..=needed(8 * DAY)).contains(&log.first_round), "{seed} {step}");
            assert!((aged(DAY + 2 * HOUR)..=aged(DAY)).contains(&report.recent_round), "{seed} {step}");
            assert!(!report.is_limited);
        }
        assert!(log.first_round > 0 && Timeline::load(&log.store).marks.len() < 300);
    }
}

#[test]
fn the_disk_limit_wins_and_is_reported_until_it_is_raised() {
    let mut log = Log::new(48 * MIB);
    assert!(log.run(2).iter().all(|report| !report.is_limited));
    for report in log.run(20) {
        assert!(report.is_limited && (42 * MIB..=48 * MIB).contains(&report.bytes), "{report:?}");
        assert_eq!(report.span.as_secs(), (report.bytes / MIB - 1) * HOUR);
    }
    log.retention.max_bytes = 200 * MIB;
    assert!(!log.step(HOUR, 10_000).is_limited);
    let report = log.run(9).pop().unwrap();
    assert!(!report.is_limited && report.span >= LOG_PERIOD, "{report:?}");
}

#[test]
fn neither_a_reset_of_time_nor_a_repair_expires_blocks_early() {
    let mut log = Log::new(u64::MAX);
    log.run(4);
    let mut timeline = Timeline::load(&log.store);
    timeline.record(1, Timestamp(0));
    assert_eq!(timeline, Timeline::load(&log.store));

    let round = log.round;
    log.now = Timestamp(log.now.0 - 1000 * 365 * DAY);
    log.run(8);
    assert_eq!(log.first_round, 0);
    log.run(1);
    assert!(log.first_round > round);
}

#[test]
fn a_small_disk_lowers_the_limit() {
    let retention = Retention { period: LOG_PERIOD, max_bytes: 4096 * MIB };
    let limit = |free| retention.on_disk(&[BlockFile { freed_below: 1, bytes: 100 * MIB }], free).max_bytes / MIB;
    assert_eq!([None, Some(u64::MAX), Some(3900 * MIB), Some(0)].map(limit), [4096, 4096, 1000, 64]);
}
