//! Whether a running replica's newest backup could still restore it.

use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Instant;

use super::manifest::{FILE, LATEST_FILE, Manifest, Shares, read_shares};
use super::presence::Presence;
use crate::limits::{BACKUP_CHECK_INTERVAL, BACKUP_GRACE, BACKUP_STALE_AFTER};
use crate::node::api::Api;
use crate::node::maintenance::checks::is_backup_damaged;
use crate::node::maintenance::setup::{Answers, BACKUPS};
use crate::node::process::clock;
use torrens_client::report::health::Finding;
use torrens_core::time::Timestamp;

const START_SERVICE: &str = "run `systemctl start torrens-backup` on that replica's host. Without the package, or if \
                             this recurs, see TorrensBackupStale in the runbook";
const RUN_BACKUP: &str =
    "run `torrens backup --dir DIR --into BACKUPS` on that replica's host, and schedule that command";
const CHECK_AGAIN: &str = "run `torrens operator check --backup DIR` on that replica's host, with an intact backup";

#[derive(Clone, Default)]
pub struct BackupStatus {
    /// When the newest backup was made.
    pub time: Option<Timestamp>,
    /// Completes the sentence "the newest backup ...".
    pub problem: Option<String>,
    /// Whether an automatic backup is expected to solve the problem shortly.
    pub(crate) is_pending: bool,
    remedy: &'static str,
}

impl BackupStatus {
    /// The warning for `torrens status`, if the backup is stale and the next one is late.
    pub fn finding(self) -> Option<Finding> {
        let problem = self.problem.filter(|_| !self.is_pending)?;
        let mut finding = Finding::new("backup-stale", "newest backup", problem, self.remedy);
        finding.local = true;
        Some(finding)
    }
}

impl Api {
    pub(crate) fn backup_status(&self) -> BackupStatus {
        let epoch = *self.signed_epoch.borrow();
        self.jobs.backups.status(&self.membership.home, epoch, self.snapshot().rules.in_force())
    }
}

pub struct Freshness {
    started: Instant,
    /// Anyone can ask for the status, so the files are read at a limited rate.
    cached: Mutex<Option<(Instant, BackupStatus)>>,
    /// When the newest backup was made, and when the replica first found it stale.
    stale: Mutex<Option<(Option<Timestamp>, Timestamp)>>,
    presence: Mutex<Presence>,
}

impl Default for Freshness {
    fn default() -> Self {
        Self { started: Instant::now(), cached: Mutex::default(), stale: Mutex::default(), presence: Mutex::default() }
    }
}

impl Freshness {
    /// The status for the replica in `home`, whose newest signed state root is of `epoch`, under protocol `version`.
    fn status(&self, home: &Path, epoch: u64, version: u16) -> BackupStatus {
        let mut cached = self.cached.lock().unwrap_or_else(PoisonError::into_inner);
        cached.take_if(|(at, _)| at.elapsed() >= BACKUP_CHECK_INTERVAL);
        cached.get_or_insert_with(|| (Instant::now(), self.read(home, epoch, version, clock::system()))).1.clone()
    }

    fn read(&self, home: &Path, epoch: u64, version: u16, now: Timestamp) -> BackupStatus {
        // A testbed, or a member that was founded from a plan file, has no such answer.
        let answer = Answers::of(home).get::<Option<PathBuf>>(BACKUPS);
        let (is_required, destination) = (answer.is_some(), answer.flatten());
        let remedy = if is_required && destination.is_none() { RUN_BACKUP } else { START_SERVICE };
        // A restored directory has the manifest of the backup that it came from, which may no longer exist.
        let origin = || Manifest::read(&home.join(FILE)).filter(|_| !is_required);
        let newest = Manifest::read(&home.join(LATEST_FILE)).or_else(origin);
        let time = newest.as_ref().map(|it| it.time);
        let problem = match &newest {
            // The replica reports an unreadable share store separately.
            Some(newest) => problem(newest, epoch, version, &read_shares(home).unwrap_or_default(), now),
            None if is_required => Some("is missing: none was made since the set-up or recovery".into()),
            None => {
                (self.started.elapsed() > BACKUP_STALE_AFTER).then(|| "is missing: none was made in two days".into())
            }
        };
        let mut stale = self.stale.lock().unwrap_or_else(PoisonError::into_inner);
        stale.take_if(|(made, _)| problem.is_none() || *made != time);
        if problem.is_some() {
            let since = stale.get_or_insert((time, now)).1;
            // Only rotation verifies its backups, but an operator can also run it by hand.
            let is_automatic = destination.is_some()
                && newest.is_none_or(|it| it.is_verified && now <= it.time.later_by(BACKUP_STALE_AFTER.as_secs()));
            let is_recent = since.seconds().abs_diff(now.seconds()) < BACKUP_GRACE.as_secs();
            return BackupStatus { time, problem, is_pending: is_automatic && is_recent, remedy };
        }
        let (problem, remedy) = match newest {
            Some(newest) if self.is_missing(&newest, destination.as_deref()) => {
                (Some("was deleted, or its storage is unavailable"), remedy)
            }
            Some(newest) if newest.next_failed => (Some("is overdue: the latest attempt failed"), remedy),
            _ if is_required && is_backup_damaged(home) => (Some("or its mirror was found damaged"), CHECK_AGAIN),
            _ => (None, remedy),
        };
        BackupStatus { time, problem: problem.map(String::from), is_pending: false, remedy }
    }

    /// Looks only in the scheduled `destination`. Other backups may be offline, or hidden by the replica's sandbox.
    fn is_missing(&self, newest: &Manifest, destination: Option<&Path>) -> bool {
        let path = newest.path.as_deref().filter(|path| path.parent() == destination);
        path.is_some_and(|path| self.presence.lock().unwrap_or_else(PoisonError::into_inner).is_missing(path))
    }
}

fn problem(newest: &Manifest, epoch: u64, version: u16, shares: &Shares, now: Timestamp) -> Option<String> {
    if newest.epoch < epoch {
        Some(format!("is from epoch {}, but the cluster is in epoch {epoch}", newest.epoch))
    } else if newest.lacks_any(shares) {
        Some("lacks a current key share or link key".into())
    } else if newest.predates(version) {
        Some(format!("is from before the activation of protocol version {version}"))
    } else {
        (newest.time.later_by(BACKUP_STALE_AFTER.as_secs()) < now)
            .then(|| format!("is old: it was made at {}", newest.time))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::maintenance::backup::manifest::record_failure;
    use crate::node::maintenance::checks;
    use torrens_registry::directory::rules::NEWEST;

    fn manifest() -> Manifest {
        Manifest { protocol_version: Some(NEWEST), ..Manifest::default() }
    }

    #[test]
    fn a_member_needs_a_backup_from_its_set_up_or_recovery_on() {
        let (directory, freshness) = (tempfile::tempdir().unwrap(), Freshness::default());
        let (home, answers) = (directory.path(), Answers::of(directory.path()));
        let read = |seconds: u64| freshness.read(home, 0, NEWEST, Timestamp(0).later_by(seconds));
        assert_eq!(read(0).problem, None, "a testbed needs no backup");
        answers.require_backups().unwrap();
        assert_eq!(read(0).finding().unwrap().remedy, RUN_BACKUP);
        manifest().write(&home.join(FILE)).unwrap();
        assert!(read(0).finding().is_some(), "the source of a restore does not count");
        answers.set(BACKUPS, &"/mnt/backups").unwrap();
        answers.require_backups().unwrap();
        assert!(read(0).is_pending);
        assert_eq!(read(BACKUP_GRACE.as_secs()).finding().unwrap().remedy, START_SERVICE);
        manifest().record(home, home);
        assert_eq!(read(0).problem, None);
    }

    #[test]
    fn a_failed_or_damaged_backup_is_reported_at_once() {
        let [directory, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let home = directory.path();
        let finding = || Freshness::default().read(home, 0, NEWEST, Timestamp(0)).finding();
        Answers::of(home).require_backups().unwrap();
        manifest().record(home, home);
        record_failure(home, other.path());
        assert_eq!(finding(), None);
        record_failure(home, home);
        assert!(finding().unwrap().detail.contains("attempt failed"));
        manifest().record(home, home);
        assert_eq!(finding(), None);
        std::fs::write(home.join(checks::FILE), r#"{"backup": {"is_damaged": true}}"#).unwrap();
        assert_eq!(finding().unwrap().remedy, CHECK_AGAIN);
    }

    #[test]
    fn only_a_late_automatic_backup_is_a_problem() {
        let (home, freshness) = (tempfile::tempdir().unwrap(), Freshness::default());
        let (at, grace) = (|seconds: u64| Timestamp(0).later_by(seconds), BACKUP_GRACE.as_secs());
        let record = |epoch, seconds, is_verified| {
            Manifest { epoch, time: at(seconds), is_verified, ..manifest() }.record(home.path(), home.path());
        };
        let is_reported = |epoch, seconds| freshness.read(home.path(), epoch, NEWEST, at(seconds)).finding().is_some();
        record(0, 0, true);
        assert!(is_reported(1, 0), "no backups are scheduled");
        Answers::of(home.path()).set("backups", &PathBuf::from("/mnt/backups")).unwrap();
        assert!(!is_reported(0, 0) && !is_reported(1, grace) && !is_reported(1, 2 * grace - 1));
        assert!(is_reported(2, 2 * grace), "a further epoch must not extend the wait");
        record(2, 2 * grace, true);
        assert!(!is_reported(3, 3 * grace));
        record(3, 3 * grace, false);
        assert!(is_reported(4, 3 * grace), "nothing replaces a manual backup");
        record(4, 4 * grace, true);
        assert!(is_reported(5, 5 * grace + BACKUP_STALE_AFTER.as_secs()), "the timer has stopped");
    }

    #[test]
    fn a_restored_replica_knows_the_backup_that_it_came_from() {
        let home = tempfile::tempdir().unwrap();
        let of_epoch = |epoch| Manifest { epoch, time: clock::system(), ..manifest() };
        let problem = |epoch| Freshness::default().read(home.path(), epoch, NEWEST, clock::system()).problem;
        of_epoch(1).write(&home.path().join(FILE)).unwrap();
        assert_eq!(problem(1), None);
        assert!(problem(2).unwrap().contains("from epoch 1"));
        of_epoch(2).record(home.path(), home.path());
        assert_eq!(problem(2), None);
    }

    #[test]
    fn a_backup_is_stale_after_an_activation() {
        let is_stale = |protocol_version, active| {
            problem(&Manifest { protocol_version, ..manifest() }, 0, active, &Shares::new(), Timestamp(0)).is_some()
        };
        assert!(is_stale(Some(18), 19));
        assert!(!is_stale(Some(19), 19));
        assert!(is_stale(None, 19), "release 680fe25b recorded no version, and lacks this one");
        assert!(!is_stale(None, 18));
    }

    #[test]
    fn a_backup_is_stale_after_an_epoch_change_a_new_share_or_two_days() {
        let shares = |entries: &[(&str, &str)]| -> Shares {
            entries.iter().map(|(name, digest)| (name.to_string(), digest.to_string())).collect()
        };
        let newest = Manifest { epoch: 1, shares: shares(&[("1", "a"), ("2", "b")]), ..manifest() };
        let check = |epoch, entries: &[_], hours: u64| {
            problem(&newest, epoch, NEWEST, &shares(entries), Timestamp(0).later_by(hours * 3600)).unwrap_or_default()
        };
        assert_eq!(check(1, &[("1", "a")], 47), "");
        assert!(check(2, &[("1", "a")], 0).contains("from epoch 1"));
        assert!(check(1, &[("3", "c")], 0).contains("lacks"));
        assert!(check(1, &[("2", "rewritten")], 0).contains("lacks"));
        assert!(check(1, &[], 49).contains("is old"));
    }
}
