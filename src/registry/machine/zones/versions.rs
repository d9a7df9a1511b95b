//! Starts and publishes the versions of zones.

use std::collections::BTreeSet;

use crate::machine::{Executed, Machine};
use torrens_registry::directory::rules::WITH_PRUNED_PROPOSERS;
use torrens_state::handle_events;

impl Machine {
    pub(crate) fn publish_versions(&mut self, executed: &mut Executed) {
        let mut events = Vec::new();
        for zone in self.zones.signing_mut() {
            if let Some((row, more)) = zone.make_digest(&mut self.core.scheduler) {
                executed.rows.push(row);
                events.extend(more);
            }
        }
        handle_events(self, events, executed);
        let (before, mut cuts) = (executed.rows.len(), Vec::new());
        self.zones.step(&mut executed.rows, |_, zone| zone.publish(&self.directory, &mut cuts).unwrap_or_default());
        if executed.rows.len() > before {
            (executed.published, executed.changed) = (true, true);
        }
        // A child zone reads its DS RRset from its parent.
        cuts.iter().for_each(|cut| self.zones.wake_within(cut));
    }

    /// Applies the announced policies that are due, in the zones that are not signing a version.
    fn begin_policies(&mut self, executed: &mut Executed) {
        let now = self.core.progress.agreed_time;
        for apex in &self.directory.policies().due_zones(now).cloned().collect::<BTreeSet<_>>() {
            let Some(zone) = self.zones.get_mut(apex).filter(|zone| zone.signing().is_none()) else { continue };
            let Some((policy, row)) = self.directory.begin_policy(apex, now) else { continue };
            executed.rows.push(row);
            executed.rows.extend(zone.set_policy(policy, now));
            if let Some(growth) = self.growth.get_mut(apex) {
                growth.set_policy(&policy, &self.core.committee);
            }
            executed.changed = true;
        }
    }

    pub(crate) fn start_versions(&mut self, executed: &mut Executed) {
        self.begin_policies(executed);
        if self.rules.in_force() >= WITH_PRUNED_PROPOSERS {
            self.batch_delay.prune(self.core.progress.round);
        }
        self.zones.step(&mut executed.rows, |apex, zone| {
            let is_idle = zone.signing().is_none();
            zone.is_held = is_idle && self.batch_delay.waits(apex, self.core.progress.round, &self.core.committee);
            let mut rows = zone.start(&self.directory, self.core.progress, &mut self.window, &mut self.core.scheduler);
            if is_idle && zone.signing().is_some() {
                self.batch_delay.on_version_started(apex);
            }
            rows.extend(zone.ask_in_bulk(&mut self.core.scheduler));
            rows
        });
    }
}
