//! Finds the ACME consents in the registry's titles without scanning the zones.
//!
//! The index is a function of the titles. It is rebuilt on loading, and never stored.

use imbl::OrdSet;

use super::Directory;
use super::rrsets::is_consent;
use super::title::Title;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_zone::name::Name;

/// The titles with records that can authorize ACME accounts, by owner.
#[derive(Clone, PartialEq, Default, Debug)]
pub(super) struct ConsentIndex(OrdSet<(PublicKey, Name)>);

impl ConsentIndex {
    pub fn update(&mut self, before: Option<&Title>, after: Option<&Title>) {
        let entry = |title: &Title| title.records.has_acme_names().then(|| (title.owner, title.name.clone()));
        let (before, after) = (before.and_then(entry), after.and_then(entry));
        if before == after {
            return;
        }
        if let Some(entry) = before {
            self.0.remove(&entry);
        }
        if let Some(entry) = after {
            self.0.insert(entry);
        }
    }
}

impl Directory {
    /// Unstable: the names that have consent records in the titles of `owner`.
    #[doc(hidden)]
    pub fn names_with_consents(&self, owner: PublicKey) -> impl Iterator<Item = Name> {
        let entries = self.consent_index.0.range((owner, Name::root())..).take_while(move |(key, _)| *key == owner);
        let places = entries.filter_map(|(_, name)| self.title(name)).flat_map(|title| title.records.acme_names());
        places.filter(|place| is_consent(place)).filter_map(Name::parent)
    }
}
