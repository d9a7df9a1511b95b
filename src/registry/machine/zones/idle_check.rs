//! Checks in debug builds that skipping [idle zones](super::activity) changes no result.

use crate::machine::Machine;
use torrens_registry::directory::rules::WITH_PROPOSALS;

impl Machine {
    /// Runs a commit's steps on one idle zone, and panics if any has an effect.
    pub(crate) fn check_idle_zone(&mut self) {
        let (progress, has_proposals) = (self.core.progress, self.rules.in_force() >= WITH_PROPOSALS);
        let Some(zone) = self.zones.sample_idle(progress.height) else { return };
        let (apex, due, now) = (zone.apex.clone(), zone.next_due(), progress.agreed_time);
        let mut rows = Vec::from_iter(self.directory.begin_policy(&apex, now).map(|(_, row)| row));
        if has_proposals {
            rows.extend(zone.step_introduction(&mut self.core.keys, now));
            rows.extend(zone.step_keys(&mut self.core.keys, self.directory.policies().has_changed(&apex), now));
        }
        rows.extend(zone.start(&self.directory, progress, &mut self.window, &mut self.core.scheduler));
        assert!(rows.is_empty() && zone.next_due() == due, "the idle zone {apex} has work");
        assert!(!self.awaits_adoption(&apex), "the idle zone {apex} has a version from its primary");
        assert!(!self.misses_delegation(&apex), "the delegation of the idle zone {apex} is outdated");
        if has_proposals {
            assert!(self.unseen_delegation(&apex).is_none(), "the idle zone {apex} has missed its DS RRset");
            assert!(self.is_configured(&apex), "the configuration of the idle zone {apex} is outdated");
        }
    }
}
