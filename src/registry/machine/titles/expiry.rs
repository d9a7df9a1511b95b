//! Ends the titles whose terms are over ([`torrens_registry::directory::expiry`]), a bounded number per commit.
//!
//! A million titles that expire together would delay more than one commit. Each takes capacity in a zone version, which
//! prefers the oldest and smallest changes, so owners' changes would wait behind all of them. Expiry therefore slows
//! down while [`MAX_WAITING_WHILE_ENDING`] titles wait for a version.

use crate::limits::{MAX_NAMES_ENDED, MAX_WAITING_WHILE_ENDING};
use crate::machine::{Executed, Machine};
use torrens_registry::directory::apply::Revocation;
use torrens_registry::protocol::progress::Progress;

impl Machine {
    /// Withdraws or restores the next names of one large title in each zone.
    ///
    /// No timer is needed. Every step queues a name, and signing that name takes further commits.
    pub(crate) fn sweep_titles(&mut self, executed: &mut Executed) {
        for apex in &self.directory.sweeping_zones() {
            let Some(zone) = self.zones.get_mut(apex) else { continue };
            let next = self.directory.sweeping(apex).find(|title| zone.has_capacity_for_sweep(title));
            let Some(title) = next.cloned() else { continue };
            let dirty = self.directory.sweep(&title, &mut executed.rows);
            let _ = zone.queue_changes(&self.directory, &title, self.core.progress.position + 1, dirty);
            executed.changed = true;
        }
    }

    /// Ends titles that are due. Each zone gets an equal share of [`MAX_NAMES_ENDED`].
    pub(crate) fn end_titles(&mut self, executed: &mut Executed) {
        let Progress { agreed_time: now, position, .. } = self.core.progress;
        if self.directory.next_end().is_none_or(|due| due > now) {
            return;
        }
        let share = MAX_NAMES_ENDED / self.zones.len();
        let mut ended = Vec::new();
        for apex in &self.directory.expiring_zones(now) {
            let Some(zone) = self.zones.get_mut(apex) else { continue };
            let mut names = 0;
            while (names == 0 || names < share && zone.titles_waiting() < MAX_WAITING_WHILE_ENDING)
                && let Some(applied) = self.directory.end_next(apex, now, position)
            {
                names += 1 + applied.dirty.len();
                executed.rows.extend(applied.rows);
                // Use the next operation's position, because the earlier ones may already be published.
                let _ = zone.queue_changes(&self.directory, &applied.title, position + 1, applied.dirty);
                ended.push(applied.title);
            }
        }
        // A title's certificates normally expire with it. They can outlast it if it was renewed with a shorter grace
        // period.
        for title in ended {
            executed.rows.extend(self.authorizations.end(&title));
            if self.certificates.of_title(&title).any(|(_, expires, _)| expires > now) {
                self.revoke(&title, Revocation::OfTitle, executed);
            }
        }
        executed.changed = true;
    }
}
