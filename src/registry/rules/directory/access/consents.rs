//! The ACME consents that were removed from a title, so that an agent does not restore one that it never saw.

use std::collections::BTreeSet;

use super::grant::RecordKind;
use super::recent::Place;
use crate::directory::Directory;
use crate::directory::rrsets::Rrsets;
use crate::directory::title::Title;
use crate::limits::{MAX_REMOVED_CONSENT, MAX_REMOVED_CONSENTS};
use torrens_zone::name::Name;
use torrens_zone::rrset::Rrset;

impl Directory {
    /// Unstable: the RDATA of the consents that a change of records or a theft has removed, and that nobody has published
    /// again, oldest first. A new holder starts without any.
    #[doc(hidden)]
    pub fn removed_consents(&self, title: &Name) -> &[Vec<u8>] {
        self.access.removed_consents.get(title).map_or(&[], Vec::as_slice)
    }

    /// The new list, if these changed RRsets include consents.
    pub(in crate::directory) fn consents_removed_by(
        &self,
        (title, next): (&Title, &Title),
        places: &[Place],
    ) -> Option<Vec<Vec<u8>>> {
        places.iter().find(|(name, rtype)| RecordKind::of(name, *rtype) == Some(RecordKind::Consent))?;
        let mut deleted = deleted_consents(&title.records, &next.records, places);
        let published = BTreeSet::from_iter(deleted_consents(&next.records, &title.records, places));
        deleted.retain(|rdata| rdata.len() <= MAX_REMOVED_CONSENT);
        deleted.sort();
        deleted.dedup();
        let mut list = self.removed_consents(&title.name).to_vec();
        list.retain(|rdata| deleted.binary_search(rdata).is_err() && !published.contains(rdata));
        list.extend(deleted);
        Some(list.split_off(list.len().saturating_sub(MAX_REMOVED_CONSENTS)))
    }
}

/// The RDATA of the consents at `places` that only `before` has.
pub(in crate::directory) fn deleted_consents(before: &Rrsets, after: &Rrsets, places: &[Place]) -> Vec<Vec<u8>> {
    let mut deleted = Vec::new();
    for (name, rtype) in places.iter().filter(|(name, rtype)| RecordKind::of(name, *rtype) == Some(RecordKind::Consent))
    {
        let [old, new] = [before, after].map(|records| records.get(name, *rtype).map_or(&[][..], Rrset::rdatas));
        deleted.extend(old.iter().filter(|rdata| !new.contains(rdata)).cloned());
    }
    deleted
}
