//! The founders' addresses in a genesis, from protocol version 18.

use super::Genesis;
use crate::limits::MAX_META_ROW;
use torrens_core::codec;
use torrens_registry::directory::rules::WITH_MEMBER_NAMES;
use torrens_registry::internal::member_names::Founders;
use torrens_zone::rrset::{Rrset, Rtype};

/// The fields of [`Genesis`] are frozen, so the first zone stores the addresses in an RRset of this meta-type.
pub(super) const RTYPE: Rtype = Rtype(142);

impl Genesis {
    /// Empty if the genesis has no addresses.
    pub(crate) fn founders(&self) -> Founders {
        let zone = self.zones.first().filter(|_| self.rules >= WITH_MEMBER_NAMES);
        let stored = zone.and_then(|zone| zone.records.iter().rfind(|(_, rrset)| rrset.rtype == RTYPE));
        stored.and_then(|(_, rrset)| codec::decode(rrset.rdatas().first()?, MAX_META_ROW).ok()).unwrap_or_default()
    }

    /// Unstable: the genesis must have a zone, and protocol version 18 or later.
    #[doc(hidden)]
    pub fn set_founders(&mut self, founders: &Founders) {
        let Some(zone) = self.zones.first_mut() else { return };
        zone.records.retain(|(_, rrset)| rrset.rtype != RTYPE);
        zone.records.push((zone.apex.clone(), Rrset::new(RTYPE, 0, vec![codec::encode(founders)])));
    }
}
