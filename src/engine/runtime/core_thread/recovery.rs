//! Replaces the replica after state sync, damage or divergence.

use std::sync::Arc;

use super::quarantine::{self, DAMAGED};
use super::{CoreError, CoreResult, CoreThread, LaunchError, Process, Started};
use crate::takeover::{Prepared, Preparing};
use torrens_driver::Effects;
use torrens_driver::internal::is_intact;
use torrens_driver::internal::leave_pruning_to_shell;
use torrens_driver::shell::{Shell, defaults};
use torrens_state::Machine;
use torrens_state::decision::{Refusal, Submission};
use torrens_state::head::Head;
use torrens_store::{Store, StoreError};

pub(super) type Adoption<P> = Preparing<Started<<P as Process>::Host>, AdoptionError<<P as Process>::Error>>;

/// Why a synced state was not adopted.
pub(super) enum AdoptionError<E> {
    Damaged(E),
    Other(E),
}

impl<E: LaunchError> From<StoreError> for AdoptionError<E> {
    fn from(error: StoreError) -> Self {
        Self::Other(error.into())
    }
}

impl<P: Process> CoreThread<P>
where
    Started<P::Host>: Send,
{
    /// Unstable: passes operators' approvals of a forced recovery to the replica.
    #[doc(hidden)]
    pub fn submit_decision(&mut self, submission: &Submission) -> CoreResult<P, Result<(), Refusal>> {
        let effects = match self.replica.submit_decision(submission) {
            Ok(effects) => effects,
            Err(refusal) => return Ok(Err(refusal)),
        };
        if !effects.is_empty() {
            let terms = &submission.decision.terms;
            let (epoch, height) = (terms.epoch, terms.cut.progress.height);
            tracing::warn!(epoch, decision = %terms.digest(), "forced recovery: giving up any history after height {height}");
        }
        self.perform(effects).map(Ok)
    }

    /// Starts to load a synced state on another thread. Readers keep the old state meanwhile.
    pub(super) fn begin_adoption(&mut self) -> CoreResult<P> {
        let (successor, launcher) = (self.store.detach_staged()?, Arc::clone(&self.launcher));
        self.process.retire(self.replica.retire());
        let preparing = Preparing::begin(successor, move |store| match launcher(store) {
            Err(error) if error.is_damage() && !is_intact(store)? => Err(AdoptionError::Damaged(error)),
            started => started.map_err(AdoptionError::Other),
        });
        self.adopting = Some(preparing.map_err(CoreError::Thread)?);
        Ok(())
    }

    /// Switches to the synced state once it is loaded.
    pub(super) fn poll_adoption(&mut self) -> CoreResult<P> {
        if self.adopting.is_none() && self.replica.needs_reload() {
            self.sync()?;
            let started =
                quarantine::launch_or_discard(&mut self.store, &*self.launcher).map_err(CoreError::Process)?;
            return self.replace_replica(started);
        }
        let Some(prepared) = self.adopting.as_ref().and_then(Preparing::outcome) else { return Ok(()) };
        self.adopting = None;
        match prepared {
            Ok(prepared) => self.finish_adoption(prepared),
            Err(CoreError::Process(AdoptionError::Damaged(error))) => {
                tracing::error!(
                    %error,
                    "the synced state differs from what was written; the disk may be failing. Restarting state sync"
                );
                let effects = self.replica.copy_again();
                self.perform(effects)
            }
            Err(CoreError::Process(AdoptionError::Other(error))) if !error.is_damage() => {
                Err(CoreError::Process(error))
            }
            Err(fault) => {
                // The reloaded replica syncs again, because a later state may not trigger the fault.
                self.store.begin_staging()?;
                Err(match fault {
                    CoreError::Process(AdoptionError::Other(error)) => CoreError::Process(error),
                    _ => CoreError::Panicked,
                })
            }
        }
    }

    fn finish_adoption(&mut self, prepared: Prepared<Started<P::Host>>) -> CoreResult<P> {
        let (started, retiring) = prepared.install(&mut self.store)?;
        self.background.retain(|thread| !thread.is_finished());
        self.background.extend(retiring);
        self.replace_replica(started)?;
        let progress = self.replica.machine().core().progress;
        tracing::info!(
            height = progress.height,
            position = progress.position,
            "state sync completed at a signed state root"
        );
        Ok(())
    }

    /// Ends or pauses the thread, unless a state that the cluster signed was about to replace the diverged one.
    pub(super) fn stop_diverged(&mut self, ours: Head, theirs: Head) -> CoreResult<P> {
        let diverged = CoreError::Diverged { ours: Box::new(ours), theirs: Box::new(theirs) };
        if let Some(prepared) = self.adopting.take().and_then(Preparing::wait) {
            tracing::error!(%diverged, "replacing the diverged state with the synced state");
            return self.finish_adoption(prepared);
        }
        if let Err(error) = self.sync() {
            tracing::error!(%error, "cannot record the divergence for the next start");
        }
        Err(diverged)
    }

    /// Starts a state sync because a reader found damaged rows. The state in memory was executed or verified, so it is
    /// still served.
    pub(super) fn repair(&mut self, error: &StoreError) -> CoreResult<P, Effects<P::Host>> {
        // The report may concern a store that has been replaced since.
        let is_current = matches!(error, StoreError::Corrupt { path, .. } if path == self.store.path());
        if !is_current || self.adopting.is_some() || self.replica.sync_progress().is_some() {
            return Ok(Vec::new());
        }
        if let Some(effects) = self.replica.repair() {
            tracing::error!(%error, "{DAMAGED}");
            return Ok(effects);
        }
        // No checkpoint has been signed yet.
        self.restart_without_state(error)?;
        Ok(Vec::new())
    }

    /// Quarantines the database, either because the store accepts no more writes, as after a compaction has found damage,
    /// or because there is no checkpoint to sync to. Readers keep what was last published.
    pub(super) fn restart_without_state(&mut self, error: &StoreError) -> CoreResult<P> {
        tracing::error!(%error, "{DAMAGED}");
        if let Some(prepared) = self.adopting.take().and_then(Preparing::wait) {
            return self.finish_adoption(prepared);
        }
        quarantine::set_aside(&mut self.store)?;
        self.reader.store(Arc::new(self.store.reader()));
        let started = (self.launcher)(&mut self.store).map_err(CoreError::Process)?;
        self.replace_replica(started)
    }

    /// Continues with a replica that was launched from the current store.
    pub(super) fn replace_replica(&mut self, mut started: Started<P::Host>) -> CoreResult<P> {
        leave_pruning_to_shell(&mut started.0);
        self.reader.store(Arc::new(self.store.reader()));
        self.quarantined = quarantine::list(&self.store);
        self.process.replacing_replica();
        self.take_over(started, self.mesh.connected())?;
        defaults::show(self, true)
    }
}
