//! Turns a software fault into a [pause](super::paused).
//!
//! Execution is not transactional, and a panic may occur on only some replicas. The request is therefore never refused or
//! skipped, which could fork the state: the reloaded replica executes it again.

use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use super::paused::Pause;
use super::{CoreError, CoreResult, CoreThread, Input, LaunchError, Process, Started};
use crate::halt::{Halt, ReloadTimer, catch_panic, unloadable};
use crate::limits::{RECOVERED_AFTER_TICKS, RETRY_INTERVAL};
use torrens_driver::recovery::stored_progress;

#[derive(Default)]
pub(super) struct Halting {
    backoff: ReloadTimer,
    /// Consecutive ticks in consensus since the last fault.
    healthy_ticks: u32,
    /// The last back-off delay. A fault that keeps recurring must stay away for as long before it counts as over.
    delay: Duration,
}

/// Why a step of the core thread did not complete.
pub(super) enum Interruption<E> {
    /// The cause of a [`Halt`].
    Fault(String),
    Error(CoreError<E>),
}

impl<P: Process> CoreThread<P>
where
    Started<P::Host>: Send,
{
    pub(super) fn guarded(
        &mut self,
        step: impl FnOnce(&mut Self) -> CoreResult<P, bool>,
    ) -> Result<bool, Interruption<P::Error>> {
        catch_panic(|| step(self)).map_err(Interruption::Fault)?.map_err(|error| match error {
            CoreError::Panicked => Interruption::Fault(error.to_string()),
            // Real damage is repaired where it is found.
            CoreError::Process(error) if error.is_damage() => Interruption::Fault(unloadable(&error)),
            error => Interruption::Error(error),
        })
    }

    /// Reports the fault, and pauses until the replica has been reloaded. Returns whether to continue.
    pub(super) fn halt(&mut self, cause: &str, inputs: &Receiver<Input<P::Request>>) -> CoreResult<P, bool> {
        let height = stored_progress(&self.store).map_or(0, |progress| progress.height);
        let delay = self.halting.backoff.after_fault(Instant::now());
        tracing::error!(height, cause, "the replica has halted, and reloads in {} s", delay.as_secs());
        (self.halting.healthy_ticks, self.halting.delay) = (0, delay);
        self.handle.set_halt(Some(Halt::new(height, cause)));
        self.pause_and_reload(Pause::Fault, delay, inputs)
    }

    /// Ends the report of a halt. A reload alone does not, so that a recurring fault shows as one continuous halt.
    pub(super) fn watch_recovery(&mut self) {
        if self.handle.halt().is_none() {
            return;
        }
        let ticks = &mut self.halting.healthy_ticks;
        *ticks = if self.replica.absence().is_none() { *ticks + 1 } else { 0 };
        if *ticks >= RECOVERED_AFTER_TICKS && RETRY_INTERVAL * *ticks >= self.halting.delay {
            tracing::info!("the replica has resumed after its halt");
            self.handle.set_halt(None);
        }
    }
}
