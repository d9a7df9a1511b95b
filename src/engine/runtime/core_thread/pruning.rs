//! Applies the [`Retention`] to the store.

use super::{CoreResult, CoreThread, Process, Started};
use crate::limits::{BLOCK_BYTES_TICKS, MIN_BLOCKS_KEPT_ROUNDS, TIMELINE_INTERVAL_MS};
use crate::retention::{Retention, Timeline};
use torrens_driver::Effect;
use torrens_driver::internal::{first_round, prune_below};
use torrens_driver::shell::Shell;
use torrens_state::Machine;
use torrens_store::Batch;

impl<P: Process> CoreThread<P>
where
    Started<P::Host>: Send,
{
    /// Unstable: sets how much of the log the replica keeps.
    #[doc(hidden)]
    pub fn set_retention(&mut self, retention: Retention) {
        self.retention = retention;
    }

    /// Consensus time passes faster than ticks while the replica catches up.
    pub(super) fn is_pruning_due(&self) -> bool {
        let now = self.replica.machine().core().progress.agreed_time;
        self.ticks.is_multiple_of(BLOCK_BYTES_TICKS) || now.0.abs_diff(self.last_pruning.0) >= TIMELINE_INTERVAL_MS
    }

    pub(super) fn prune_log(&mut self) -> CoreResult<P> {
        // The checkpoint that makes blocks obsolete must reach the disk no later than their deletion.
        self.flush()?;
        let progress = self.replica.machine().core().progress;
        let (stored, now) = (Timeline::load(&self.store), progress.agreed_time);
        self.last_pruning = now;
        let mut timeline = stored.clone();
        timeline.record(progress.round, now);
        let files = self.store.block_files()?;
        let retention = self.retention.on_disk(&files, self.store.free_space());
        let cutoff = timeline.cutoff(retention, &files, now);
        if let Some(round) = prune_below(&mut self.replica, cutoff, MIN_BLOCKS_KEPT_ROUNDS) {
            self.store.prune_blocks(round)?;
            timeline.on_pruned(round, retention, now);
        }
        self.handle.set_retained_log(timeline.report(first_round(&self.replica), retention, &files, now));
        if timeline != stored {
            self.perform(vec![Effect::Write(Batch { rows: vec![timeline.row()], ..Batch::default() })])?;
        }
        Ok(())
    }
}
