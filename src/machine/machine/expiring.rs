//! Titles whose terms are over ([`torrens_registry::directory::expiry`]): some of them in each commit, however many there are.
//!
//! A million that end together would hold up more than the commit. Each takes room in a version of its zone, where the
//! oldest and smallest changes go first, and owners' would come after all of them. So there are never more on their way
//! to a version than leave room for those.

use super::{Executed, Machine};
use crate::limits::{MAX_NAMES_ENDED, MAX_WAITING_WHILE_ENDING};
use torrens_registry::directory::apply::Revocation;
use torrens_registry::protocol::progress::Progress;

impl Machine {
    /// Ends what is to be ended by now, of each zone as much as of every other one.
    pub(super) fn end_titles(&mut self, executed: &mut Executed) {
        let Progress { agreed_time: now, position, .. } = self.progress;
        if self.directory.next_end().is_none_or(|due| due > now) {
            return;
        }
        let share = MAX_NAMES_ENDED / self.zones.len();
        let mut ended = Vec::new();
        for (apex, zone) in &mut self.zones {
            let mut names = 0;
            while (names == 0 || names < share && zone.titles_waiting() < MAX_WAITING_WHILE_ENDING)
                && let Some(applied) = self.directory.end_next(apex, now, position)
            {
                names += 1 + applied.dirty.len();
                executed.rows.extend(applied.rows);
                // As if by the next operation: those before may be shown already.
                let _ = zone.gather(&self.directory, &applied.title, position + 1, applied.dirty);
                ended.push(applied.title);
            }
        }
        // Its certificates ended with it, unless it was renewed on terms with less grace.
        for title in ended {
            executed.rows.extend(self.authorizations.end(&title));
            if self.certificates.of_title(&title).any(|(_, expires, _)| expires > now) {
                self.revoke(&title, Revocation::OfTitle, executed);
            }
        }
        executed.changed = true;
    }
}
