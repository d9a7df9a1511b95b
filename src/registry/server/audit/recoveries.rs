//! Crosses a forced recovery. Blocks do not show whether they were given up, so the auditor keeps its last good state aside,
//! and continues from a checkpoint of the new history as after any other gap.

use super::Auditor;
use torrens_client::{NotConfirmed, Recovery};
use torrens_registry::protocol::head::Head;

impl Auditor {
    /// The forced recoveries that the auditor has verified, oldest first.
    pub fn recoveries(&self) -> &[Recovery] {
        &self.recoveries
    }

    fn recovery_epoch(&self) -> u64 {
        self.client.configuration().map_or(0, |proven| proven.configuration().recovery_epoch())
    }

    pub(super) fn is_before_recovery(&self) -> bool {
        self.follower.machine().configuration().recovery_epoch() < self.recovery_epoch()
    }

    fn has_verified_recoveries(&self) -> bool {
        self.recoveries.last().map_or(0, |recovery| recovery.epoch) == self.recovery_epoch()
    }

    /// Whether a root must be on the log that the auditor follows. An unknown epoch may have started with a recovery.
    pub(super) fn is_comparable(&self, root: &Head) -> bool {
        let latest = self.client.epoch().max(self.follower.machine().epoch());
        self.has_verified_recoveries() && (self.recovery_epoch()..=latest).contains(&root.epoch)
    }

    /// Verifies any new decision, and discards a state from before it.
    pub(super) async fn follow_recoveries(&mut self) -> anyhow::Result<Result<(), NotConfirmed>> {
        if self.has_verified_recoveries() || !self.can_follow() {
            return Ok(Ok(()));
        }
        (self.tell)("verifying the decision of a forced recovery");
        match self.client.recoveries().await {
            Ok(recoveries) => self.recoveries = recoveries,
            Err(error) => return Ok(Err(error)),
        }
        if self.is_before_recovery() {
            if let Some(state) = self.good_state()? {
                self.directory.set_aside(&state)?;
            }
            self.follower.start_over()?;
        }
        Ok(Ok(()))
    }
}
