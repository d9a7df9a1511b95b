//! Starts and publishes the versions of zones.

use crate::machine::{Executed, Machine};
use torrens_state::handle_events;

impl Machine {
    pub(crate) fn publish_versions(&mut self, executed: &mut Executed) {
        let mut events = Vec::new();
        for zone in self.zones.values_mut() {
            if let Some((row, more)) = zone.make_digest(&mut self.core.scheduler) {
                executed.rows.push(row);
                events.extend(more);
            }
        }
        handle_events(self, events, executed);
        for zone in self.zones.values_mut() {
            if let Some(rows) = zone.publish() {
                executed.rows.extend(rows);
                executed.published = true;
                executed.changed = true;
            }
        }
    }

    /// Applies the announced policies that are due, in the zones that are not signing a version.
    fn begin_policies(&mut self, executed: &mut Executed) {
        let now = self.core.progress.agreed_time;
        for (apex, zone) in self.zones.iter_mut().filter(|(_, zone)| zone.signing().is_none()) {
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
        for (apex, zone) in &mut self.zones {
            let is_idle = zone.signing().is_none();
            zone.is_held = is_idle && self.batch_delay.waits(apex, self.core.progress.round, &self.core.committee);
            let rows = zone.start(&self.directory, self.core.progress, &mut self.window, &mut self.core.scheduler);
            if is_idle && zone.signing().is_some() {
                self.batch_delay.on_version_started(apex);
            }
            executed.rows.extend(rows);
            executed.rows.extend(zone.ask_in_bulk(&mut self.core.scheduler));
        }
    }
}
