//! Runs the [comparison of histories](torrens_machine::internal::divergence), and reports and stores its verdict.

mod guard;
mod monitor;

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError};

pub(crate) use self::guard::refusal;
pub(crate) use self::monitor::{Inbox, Parts};
use crate::config::file;
use torrens_client::report::health::Finding;
use torrens_link::internal::durable;
pub(crate) use torrens_machine::internal::divergence::{Committees, History, Verdict};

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
                (
                    format!("conflicts with that of {others}, so the replica has paused but still answers queries"),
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

    pub fn why_not_ready(&self) -> Option<String> {
        self.finding().map(|finding| format!("the {} {}: {}", finding.subject, finding.detail, finding.remedy))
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
