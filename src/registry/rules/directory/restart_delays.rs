//! Restarts the delays of pending requests after a forced recovery, which may have lost their cancellations.

use std::sync::Arc;

use super::protection::Party;
use super::state::Directory;
use super::title::Title;
use crate::limits::MAX_PROTECTION_DELAY;
use torrens_core::rows::Row;
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;

impl Directory {
    /// Unstable: makes each pending request wait at least as long as one that is made at `now`.
    #[doc(hidden)]
    pub fn restart_delays(&mut self, now: Timestamp) -> Vec<Row> {
        let restarted = self.titles_from(&Name::root()).filter_map(|title| self.restarted(title, now));
        let (titles, rows): (Vec<Title>, _) = restarted.unzip();
        titles.into_iter().for_each(|title| self.put(title));
        rows
    }

    fn restarted(&self, title: &Title, now: Timestamp) -> Option<(Title, Row)> {
        let mut protected = title.protected.as_deref().filter(|it| !it.waiting.is_empty())?.clone();
        let of_one_key = self.delays.of(&title.zone, now).of_one_key(&protected.protection, title.since);
        for request in &mut protected.waiting {
            let seconds = match of_one_key.filter(|_| request.by == Party::Owners) {
                Some((seconds, _)) => seconds.unwrap_or(MAX_PROTECTION_DELAY),
                None => protected.protection.delay.unwrap_or(0),
            };
            request.from = request.from.max(now.later_by(seconds.into()));
        }
        let next = Title { protected: Some(Arc::new(protected)), ..title.clone() };
        next.protection_row(Some(title)).map(|row| (next, row))
    }
}
