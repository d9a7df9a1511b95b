//! When the zone publishes CDS and CDNSKEY records (RFC 7344), and the delete signal (RFC 8078 §4).

use std::fmt;

use serde::{Deserialize, Serialize};

use super::parent::ds_of;
use super::{Key, KeyPolicy, KeyRing, KeyRingError, KeySet};
use torrens_zone::name::Name;

/// `CDS 0 0 0 00` (RFC 8078 §4, erratum 5049).
pub const DELETE_CDS: [u8; 5] = [0; 5];
/// `CDNSKEY 0 3 0 AA==`
const DELETE_CDNSKEY: [u8; 5] = [0, 0, 3, 0, 0];

/// What a zone asks of a parent that scans for CDS or CDNSKEY records.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum CdsPolicy {
    /// Publish the records while the DS RRset is to change, or the zone has foreign keys.
    #[default]
    Auto,
    /// Publish them permanently, so that the parent can add the first DS record (RFC 8078 §3).
    Always,
    /// Ask the parent to remove all DS records.
    Delete,
}

impl CdsPolicy {
    pub fn is_auto(&self) -> bool {
        *self == Self::Auto
    }
}

impl fmt::Display for CdsPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Auto => "auto",
            Self::Always => "always",
            Self::Delete => "delete",
        })
    }
}

impl KeySet {
    /// RDATA of the CDS RRset.
    pub fn cds(&self, apex: &Name) -> Vec<Vec<u8>> {
        let cds = |key: &Vec<u8>| if *key == DELETE_CDNSKEY { DELETE_CDS.to_vec() } else { ds_of(apex, key) };
        self.cdnskeys.iter().map(cds).collect()
    }
}

impl KeyRing {
    pub fn cds_policy(&self) -> CdsPolicy {
        self.cds
    }

    /// Completes a decoded ring, whose encoding omits the CDS policy.
    #[must_use]
    pub fn with_stored_cds_policy(self, cds: CdsPolicy) -> Self {
        Self { cds, ..self }
    }

    /// Like [`Self::set_policy`], and replaces the CDS policy in the same step.
    pub fn set_policies(&mut self, policy: KeyPolicy, cds: CdsPolicy) -> Result<(), KeyRingError> {
        if self.apex.is_root() && !cds.is_auto() {
            return Err(KeyRingError::RootHasNoCds);
        }
        let mut changed = Self { cds, ..self.clone() };
        changed.set_policy(policy)?;
        if cds == CdsPolicy::Delete && self.cds != cds {
            if self.foreign().next().is_some() {
                return Err(KeyRingError::DeleteDuringMove);
            }
            changed.parent.observe_again();
        }
        *self = changed;
        Ok(())
    }

    /// Whether the zone publishes the delete signal, and the parent may still have DS records.
    pub(super) fn awaits_ds_deletion(&self) -> bool {
        self.cds == CdsPolicy::Delete && self.needs_parent()
    }

    /// RDATA of the CDNSKEY RRset.
    pub(super) fn cdnskeys(&self) -> Vec<Vec<u8>> {
        let listed = || self.keys.iter().filter(|key| key.ds.is_present());
        let needs_cds = |key: &Key| key.ds.is_changing() || !key.is_own() && key.ds.is_present();
        let is_published = match self.cds {
            CdsPolicy::Auto => self.keys.iter().any(needs_cds),
            CdsPolicy::Always => !listed().any(|key| key.is_compromised),
            CdsPolicy::Delete => return vec![DELETE_CDNSKEY.to_vec()],
        };
        listed().filter(|_| is_published).map(|key| key.rdata.clone()).collect()
    }
}
