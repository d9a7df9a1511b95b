//! Reads a title's history with typed fields.

use crate::limits::MAX_TITLE_HISTORY_PAGES;
use crate::report::TitleReport;
use crate::report::events::{EventPage, TitleEvent};
use crate::{Agreed, Client, NotConfirmed, escaped};
use torrens_zone::name::Name;

impl Client {
    /// Unstable: like [`Self::history`], with typed fields. Replicas can return more or fewer than `limit` entries.
    #[doc(hidden)]
    pub async fn events(
        &self,
        name: &Name,
        before: Option<u64>,
        limit: u64,
    ) -> Result<Agreed<Option<EventPage>>, NotConfirmed> {
        let end = before.map(|before| format!("&before={before}")).unwrap_or_default();
        let path = format!("/v1/titles/{}/events?limit={limit}{end}", escaped(name));
        if let Some(page) = self.read_if_supported(path, Some).await? {
            return Ok(page);
        }
        let Agreed { height, agreed_time, body } = self.history(name, before).await?;
        Ok(Agreed { height, agreed_time, body: body.map(EventPage::from) })
    }

    /// Unstable: the operations that led to `title` after the sequence number `after`, or from its registration, newest
    /// first. Returns `None` if they are too many, or not all available.
    #[doc(hidden)]
    pub async fn history_since(
        &self,
        title: &TitleReport,
        after: Option<u64>,
    ) -> Result<Option<Vec<TitleEvent>>, NotConfirmed> {
        let (entries, is_whole) = self.latest_events(title, after, MAX_TITLE_HISTORY_PAGES).await?;
        Ok(is_whole.then_some(entries))
    }

    /// As many of those operations as fit in `pages` replies, and whether they are all.
    pub(crate) async fn latest_events(
        &self,
        title: &TitleReport,
        after: Option<u64>,
        pages: usize,
    ) -> Result<(Vec<TitleEvent>, bool), NotConfirmed> {
        let (mut entries, mut next) = (Vec::new(), title.sequence);
        if let Some(after) = after.filter(|after| *after >= next) {
            return Ok((entries, after == next));
        }
        for _ in 0..pages {
            let end = next.saturating_add(1);
            let page = self.events(&title.name, Some(end), after.map_or(end, |after| next - after)).await?.body;
            let Some(page) = page.filter(|page| !page.entries.is_empty()) else { break };
            for entry in page.entries.into_iter().rev() {
                if entry.line.sequence != next {
                    return Ok((entries, false));
                }
                let is_first = entry.is_registration() || next == 0;
                entries.push(entry);
                if is_first {
                    return Ok((entries, after.is_none()));
                }
                next -= 1;
                if after == Some(next) {
                    return Ok((entries, true));
                }
            }
        }
        Ok((entries, false))
    }
}
