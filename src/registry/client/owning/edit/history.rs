//! Finds out from a title's history which RRsets may have changed since an earlier version.

use super::records::Place;
use crate::limits::MAX_TITLE_HISTORY_PAGES;
use crate::report::{HistoryLine, TitleReport};
use crate::{Client, NotConfirmed};
use torrens_zone::name::Name;
use torrens_zone::rdata::rtype_from_text;

/// How the events begin that leave all records as they are.
const WITHOUT_RECORDS: [&str; 7] = [
    "registered",
    "certificate",
    "witnessed",
    "renewed",
    "offered",
    "pending change cancelled",
    "records set, unchanged",
];
/// How the events begin that can delete grants, but add no record.
const DELETING: [&str; 4] =
    ["transferred", "owner keys changed", "protection set", "key or protection change requested"];

impl Client {
    /// Unstable: the operations that led to `title` after the sequence number `after`, or from its registration, newest
    /// first. Returns `None` if they are too many, or not all available.
    #[doc(hidden)]
    pub async fn history_since(
        &self,
        title: &TitleReport,
        after: Option<u64>,
    ) -> Result<Option<Vec<HistoryLine>>, NotConfirmed> {
        let (mut entries, mut next) = (Vec::new(), title.sequence);
        if let Some(after) = after.filter(|after| *after >= next) {
            return Ok((after == next).then_some(entries));
        }
        for _ in 0..MAX_TITLE_HISTORY_PAGES {
            let page = self.history(&title.name, Some(next.saturating_add(1))).await?.body;
            let Some(page) = page.filter(|page| !page.entries.is_empty()) else { break };
            for entry in page.entries.into_iter().rev() {
                if entry.sequence != next {
                    return Ok(None);
                }
                let is_first = entry.is_registration() || next == 0;
                entries.push(entry);
                if is_first {
                    return Ok(after.is_none().then_some(entries));
                }
                next -= 1;
                if after == Some(next) {
                    return Ok(Some(entries));
                }
            }
        }
        Ok(None)
    }
}

impl HistoryLine {
    /// Unstable: whether the operation may have changed a selected RRset. True if the entry does not list them all.
    #[doc(hidden)]
    pub fn may_change(&self, is_selected: impl Fn(&Place) -> bool) -> bool {
        !WITHOUT_RECORDS.iter().any(|start| self.event.starts_with(start))
            && listed_rrsets(&self.event).is_none_or(|places| places.iter().any(is_selected))
    }

    /// Unstable: like [`Self::may_change`], but false for a change of keys, which can only delete records.
    #[doc(hidden)]
    pub fn may_write(&self, is_selected: impl Fn(&Place) -> bool) -> bool {
        !DELETING.iter().any(|start| self.event.starts_with(start)) && self.may_change(is_selected)
    }
}

/// `None` unless the event is a complete list. A name in presentation format has no spaces, so it cannot imitate one.
fn listed_rrsets(event: &str) -> Option<Vec<Place>> {
    let mut places = Vec::new();
    for list in event.split("; ") {
        for item in list.strip_prefix("records set: ").or_else(|| list.strip_prefix("records deleted: "))?.split(", ") {
            let (name, rtype) = item.split_once(' ')?;
            places.push((Name::parse(name, None).ok()?, rtype_from_text(rtype)?));
        }
    }
    Some(places)
}

#[cfg(test)]
mod tests {
    use rand_chacha::ChaCha8Rng;
    use rand_core::{RngCore, SeedableRng};

    use super::*;
    use crate::report::describe;
    use torrens_registry::directory::title::Event;
    use torrens_zone::rrset::Rtype;

    #[test]
    fn an_event_yields_all_its_rrsets_or_none() {
        let mut rng = ChaCha8Rng::seed_from_u64(1);
        let mut below = |bound: usize| rng.next_u32() as usize % bound;
        for _ in 0..2000 {
            let (listed, unlisted) = (1 + below(8), below(2));
            let place = |_| {
                let label = [(); 4].map(|()| b"a ,;:.\\\n"[below(8)]);
                (Name::root().child(&label).unwrap(), Rtype([1, 16, 44, 65_280][below(4)]))
            };
            let places: Vec<Place> = (0..listed).map(place).collect();
            let (mut first, set) = (places.clone(), below(listed + 1));
            if set < listed {
                first.insert(set, (Name::root(), Rtype(0)));
            }
            let text = describe(&Event::RecordsChanged { count: (first.len() + unlisted) as u32, first });
            assert_eq!(listed_rrsets(&text), (unlisted == 0).then_some(places), "{text}");
        }
    }
}
