//! Runs the [comparison of histories](torrens_machine::internal::divergence), and reports and stores its verdict.

mod guard;
mod monitor;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

pub(crate) use self::guard::refusal;
pub(crate) use self::monitor::{Inbox, Parts};
use crate::config::file;
use torrens_client::internal::Condition;
use torrens_client::report::health::Finding;
use torrens_link::internal::durable;
pub(crate) use torrens_machine::internal::divergence::{Committees, History, Verdict};
use torrens_order::epoch_of;

/// Present in the data directory while the verdict is [`Verdict::Diverged`].
const MARKER_FILE: &str = "diverged";

/// The current verdict, which the monitor shares with the other threads.
#[derive(Default)]
pub(crate) struct Divergence(Mutex<State>);

#[derive(Default)]
struct State {
    verdict: Verdict,
    /// The labels of the members whose history conflicts.
    dissenters: Vec<String>,
    /// Whether the answers so far predate a conflict that the core thread has found.
    has_new_conflict: bool,
    /// Whether they concern a database that may have been replaced.
    is_reloaded: bool,
    /// Whether a recovery decision has given up part of the history. The members' answers cannot change that.
    is_superseded: bool,
    /// Whether the verified configuration has a recovery decision that the database has not reached.
    has_missed_decision: bool,
}

impl State {
    /// Compares the round of the last stored commit with the epoch of the latest verified decision.
    fn note_progress(&mut self, round: u64, recovery_epoch: u64) {
        self.has_missed_decision = epoch_of(round) < recovery_epoch;
    }

    fn must_hide_zones(&self) -> bool {
        match self.verdict {
            // The core thread's fence decides, because it also detects a decision that was itself lost.
            Verdict::Consistent => false,
            // The core thread has paused, possibly before it learned of the decision.
            Verdict::Disputed => self.has_missed_decision,
            Verdict::Diverged => true,
        }
    }
}

impl Divergence {
    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Restores the verdict of an earlier process.
    pub fn load(&self, data: &Path) {
        if is_marked_diverged(data) {
            self.state().verdict = Verdict::Diverged;
        }
    }

    pub fn verdict(&self) -> Verdict {
        self.state().verdict
    }

    pub fn has_diverged(&self) -> bool {
        self.verdict() == Verdict::Diverged
    }

    pub fn must_hide_zones(&self) -> bool {
        self.state().must_hide_zones()
    }

    /// Records that f + 1 members have sent the core thread a conflicting state root. They may run a release that does
    /// not compare histories.
    pub fn report_conflict(&self) {
        let mut state = self.state();
        state.has_new_conflict = true;
        if state.verdict == Verdict::Consistent {
            state.verdict = Verdict::Disputed;
        }
    }

    pub fn report_superseded(&self) {
        let mut state = self.state();
        (state.verdict, state.is_superseded) = (Verdict::Diverged, true);
    }

    /// Records that the core thread has loaded its state again, possibly from another database.
    pub fn report_reload(&self) {
        self.state().is_reloaded = true;
    }

    pub fn finding(&self) -> Option<Finding> {
        let state = self.state();
        let (detail, remedy) = match state.verdict {
            Verdict::Consistent => return None,
            Verdict::Disputed => {
                let others =
                    if state.dissenters.is_empty() { "other members".into() } else { state.dissenters.join(", ") };
                let service = if state.must_hide_zones() {
                    "and, because it missed a recovery decision, has stopped answering DNS queries"
                } else {
                    "but still answers queries"
                };
                (
                    format!("conflicts with that of {others}, so the replica has paused {service}"),
                    "start all members. If no history has a quorum, agree on the one to keep, and start the other \
                     replicas once with --lost-disk; see TorrensHistoryConflict in the runbook",
                )
            }
            Verdict::Diverged => (
                "has diverged from the cluster's, so the replica has stopped answering queries".into(),
                "`torrens operator recover` shows what only this replica has and, like --lost-disk, moves its database \
                 aside; see TorrensDiverged in the runbook",
            ),
        };
        let mut finding = Finding::new("divergence", "commit history", detail, remedy);
        (finding.local, finding.failed) = (true, state.verdict == Verdict::Diverged);
        Some(finding)
    }

    /// Like [`Self::why_not_ready`], with the condition.
    pub(crate) fn obstacle(&self) -> Option<(Condition, String)> {
        let Finding { failed, subject, detail, remedy, .. } = self.finding()?;
        let condition = if failed { Condition::Diverged } else { Condition::HistoryConflict };
        Some((condition, format!("the {subject} {detail}: {remedy}")))
    }

    pub fn why_not_ready(&self) -> Option<String> {
        self.obstacle().map(|(_, reason)| reason)
    }
}

/// Whether a quorum has contradicted the database in `data`.
pub(crate) fn is_marked_diverged(data: &Path) -> bool {
    marker(data).exists()
}

fn marker(data: &Path) -> PathBuf {
    data.join(MARKER_FILE)
}

/// Makes the verdict [`Verdict::Diverged`], or its end, last across restarts.
fn save(data: &Path, verdict: Verdict) -> anyhow::Result<()> {
    if verdict == Verdict::Diverged {
        return Ok(file::replace(&marker(data), b"See TorrensDiverged in the runbook.\n", 0o644)?);
    }
    match durable::remove_file(&marker(data)) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error.into()),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::Divergence;
    use torrens_order::base_round;

    #[test]
    fn a_conflict_and_a_missed_decision_hide_the_zones_in_either_order() {
        let conflict: fn(&Divergence) = Divergence::report_conflict;
        let decision: fn(&Divergence) = |divergence| divergence.state().note_progress(900, 7);
        for [first, second] in [[conflict, decision], [decision, conflict]] {
            let divergence = Divergence::default();
            first(&divergence);
            assert!(!divergence.must_hide_zones());
            second(&divergence);
            assert!(divergence.must_hide_zones() && !divergence.has_diverged());
            assert!(divergence.why_not_ready().unwrap().contains("stopped answering"));
        }
    }

    #[test]
    fn a_disputed_replica_that_missed_no_decision_keeps_answering() {
        for (round, recovery_epoch) in [(900, 0), (base_round(7), 7), (base_round(8) + 1, 7)] {
            let divergence = Divergence::default();
            divergence.report_conflict();
            divergence.state().note_progress(round, recovery_epoch);
            assert!(!divergence.must_hide_zones());
            assert!(divergence.why_not_ready().unwrap().contains("still answers"));
        }
    }
}
