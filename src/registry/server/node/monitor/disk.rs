//! Watches the free space on the database's file system, and forecasts when it runs out.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use arc_swap::ArcSwap;
use tokio::time::{Instant, sleep};

use super::jobs::Jobs;
use crate::limits::{
    DISK_NEARLY_FULL, DISK_RETRY, DISK_SAMPLE_INTERVAL, DISK_TREND_PERIODS, DISK_WARNING_INTERVAL, DISK_WARNING_LEAD_S,
    STORE_RESUME_ROOM,
};
use torrens_client::report::health::Finding;
use torrens_machine::storage::published::RecoverError;
use torrens_store::StoreError;
use torrens_store::rocks::{free_space, has_room_to_resume};

const REMEDY: &str = "free some space or enlarge the file system";

#[derive(Default)]
pub struct Disk {
    is_full: AtomicBool,
    trend: Mutex<Trend>,
    quarantined: ArcSwap<Vec<PathBuf>>,
}

impl Disk {
    /// Whether the replica is paused for lack of space.
    pub fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    /// Records and logs that the replica pauses or resumes.
    pub fn set_full(&self, is_full: bool) {
        match (self.is_full.swap(is_full, Ordering::Relaxed), is_full) {
            (false, true) => tracing::error!("{}", self.full_message()),
            (true, false) => tracing::info!("the disk has space again: the replica has resumed"),
            _ => {}
        }
    }

    pub fn why_not_ready(&self) -> Option<String> {
        self.is_full().then(|| self.full_message())
    }

    /// Records the damaged databases that the operator can give up to free space.
    pub fn set_quarantined(&self, paths: Vec<PathBuf>) {
        self.quarantined.store(Arc::new(paths));
    }

    fn full_message(&self) -> String {
        let advice = |path: &PathBuf| {
            format!(". If other replicas are ready, you can delete the damaged database in {}", path.display())
        };
        format!(
            "the disk is full, so this replica signs nothing and serves its last signed zones until they expire. Free at \
             least {} MiB, and it resumes by itself{}",
            STORE_RESUME_ROOM >> 20,
            self.quarantined.load().iter().find(|path| path.exists()).map(advice).unwrap_or_default()
        )
    }

    /// `None` unless the free space is shrinking steadily.
    pub fn seconds_until_full(&self) -> Option<u64> {
        self.trend().seconds_until_full()
    }

    /// The warning for `torrens status`, if the disk will soon be full.
    pub fn finding(&self) -> Option<Finding> {
        let detail = forecast(self.seconds_until_full()).filter(|_| !self.is_full())?;
        let mut finding = Finding::new("disk-filling-up", "disk", detail, REMEDY);
        finding.local = true;
        Some(finding)
    }

    fn trend(&self) -> MutexGuard<'_, Trend> {
        self.trend.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether `error` was caused by a full disk.
pub(crate) fn is_full(error: &anyhow::Error) -> bool {
    let recovering = error.downcast_ref().and_then(|error| match error {
        RecoverError::Store(error) => Some(error),
        _ => None,
    });
    matches!(recovering.or_else(|| error.downcast_ref()), Some(StoreError::Full { .. }))
}

/// For a replica that has nothing to serve until it can write to `data`.
pub(crate) async fn wait_for_space(data: &Path, cause: &anyhow::Error) {
    tracing::error!(
        path = %data.display(),
        cause = format!("{cause:#}"),
        "the disk is full, and the database cannot be loaded without writing to it. Free at least {} MiB, and the \
         replica starts by itself",
        STORE_RESUME_ROOM >> 20
    );
    sleep(DISK_RETRY).await;
    // With --lost-disk, the data directory may not exist yet.
    while !has_room_to_resume(data.ancestors().find(|path| path.exists()).unwrap_or(data)) {
        sleep(DISK_RETRY).await;
    }
}

/// Samples the free space of `data` and logs warnings, until the task is dropped.
pub(crate) async fn watch(data: PathBuf, jobs: Arc<Jobs>) {
    let mut warned: Option<Instant> = None;
    loop {
        if let Some(free) = free_space(&data) {
            jobs.disk.trend().push(free);
            let warning = jobs.disk.why_not_ready().or_else(|| warning(free, jobs.disk.seconds_until_full()));
            if let Some(warning) = warning.filter(|_| warned.is_none_or(|at| at.elapsed() >= DISK_WARNING_INTERVAL)) {
                tracing::warn!(path = %data.display(), "{warning}");
                warned = Some(Instant::now());
            }
        }
        sleep(DISK_SAMPLE_INTERVAL).await;
    }
}

fn warning(free: u64, seconds_until_full: Option<u64>) -> Option<String> {
    let forecast = forecast(seconds_until_full).map(|forecast| format!(", and {forecast}"));
    (forecast.is_some() || free < DISK_NEARLY_FULL)
        .then(|| format!("the disk has {} MiB left{}: {REMEDY}", free >> 20, forecast.unwrap_or_default()))
}

fn forecast(seconds_until_full: Option<u64>) -> Option<String> {
    let seconds = seconds_until_full.filter(|seconds| *seconds < DISK_WARNING_LEAD_S)?;
    Some(format!("will be full in about {} hours at the current rate", seconds.div_ceil(3600)))
}

/// Samples of the free space, the newest first.
#[derive(Default)]
struct Trend(VecDeque<u64>);

impl Trend {
    fn push(&mut self, free: u64) {
        self.0.push_front(free);
        self.0.truncate(3 * DISK_TREND_PERIODS[DISK_TREND_PERIODS.len() - 1]);
    }

    fn seconds_until_full(&self) -> Option<u64> {
        let free = u128::from(*self.0.front()?);
        let forecasts = DISK_TREND_PERIODS.into_iter().filter_map(|period| {
            let seconds = u128::from(DISK_SAMPLE_INTERVAL.as_secs()) * period as u128;
            u64::try_from((free * seconds).checked_div(self.decline(period)?.into())?).ok()
        });
        forecasts.min()
    }

    /// The bytes lost per `period` samples. It compares the peaks of the last three periods and takes the smaller decline,
    /// so that neither temporary files nor one large file look like a trend.
    fn decline(&self, period: usize) -> Option<u64> {
        if self.0.len() < 3 * period {
            return None;
        }
        let peak = |age: usize| self.0.range(age * period..(age + 1) * period).max().copied();
        let (newest, middle, oldest) = (peak(0)?, peak(1)?, peak(2)?);
        // The operator may have freed space during the newest period.
        let is_lowest = *self.0.front()? <= *self.0.get(period)?;
        is_lowest.then_some(oldest.saturating_sub(middle).min(middle.saturating_sub(newest)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const GIB: u64 = 1 << 30;
    const DAY: u64 = 1440;

    /// The forecast in hours after `minutes`, given the free space at each minute.
    fn hours_left(minutes: u64, free: impl Fn(u64) -> u64) -> Option<u64> {
        let mut trend = Trend::default();
        (0..=minutes).for_each(|minute| trend.push(free(minute)));
        trend.seconds_until_full().map(|seconds| (seconds + 1800) / 3600)
    }

    #[test]
    fn steady_growth_is_forecast_days_ahead() {
        let steady = |minute| 10 * GIB - minute * GIB / DAY;
        assert_eq!(hours_left(100, steady), None, "too few samples");
        assert_eq!(hours_left(4 * 60, steady), Some(236));
        assert_eq!(hours_left(5 * DAY, steady), Some(120));
        let nightly = |minute| 10 * GIB - minute / DAY * GIB;
        assert_eq!(hours_left(5 * DAY + 700, nightly), Some(120));
        let runaway = |minute: u64| 100 * GIB - minute.saturating_sub(3 * DAY) * GIB / 60;
        assert_eq!(hours_left(3 * DAY + 4 * 60, runaway), Some(96));
    }

    #[test]
    fn one_large_file_and_temporary_files_are_no_trend() {
        for minutes in (DAY..5 * DAY).step_by(97) {
            assert_eq!(hours_left(minutes, |minute| if minute < 2 * DAY { 50 * GIB } else { 5 * GIB }), None);
            assert_eq!(hours_left(minutes, |minute| 5 * GIB - minute % 30 * GIB / 10), None);
        }
    }

    #[test]
    fn status_warns_a_week_ahead() {
        let disk = Disk::default();
        let mut hours_left_at_first_warning = None;
        for minutes_left in (0..9 * DAY).rev() {
            disk.trend().push(minutes_left << 20);
            if minutes_left % 60 == 0 && disk.finding().is_some() {
                hours_left_at_first_warning = Some(minutes_left / 60);
                break;
            }
        }
        assert_eq!(hours_left_at_first_warning, Some(7 * 24 - 1));
    }

    #[test]
    fn the_log_warns_of_little_space_and_of_a_short_forecast() {
        assert_eq!(warning(5 * GIB, Some(DISK_WARNING_LEAD_S)), None);
        assert!(warning(5 * GIB, Some(7200)).unwrap().contains("5120 MiB left, and will be full in about 2 hours"));
        assert!(warning(GIB / 2, None).unwrap().contains("512 MiB left: free"));
    }
}
