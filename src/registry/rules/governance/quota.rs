//! The proposal that changes a zone's quota.
//!
//! Like a [policy](super::policy), it applies at once by announcing the change. A lower quota takes effect after the
//! zone's notice period.

use serde::{Deserialize, Serialize};

use super::{Describe, Subject};
use crate::directory::Directory;
use crate::directory::quota::Quota;
use crate::directory::quota::change::{VerifiedChange, ZoneChange};
use crate::directory::refusal::Refusal;
use torrens_core::rows::Row;
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct QuotaChange {
    pub zone: Name,
    /// The number of earlier changes to the quota, by any means.
    pub number: u64,
    pub quota: Quota,
}

impl QuotaChange {
    /// Seconds from the approval until the quota takes effect.
    pub fn delay(&self, directory: &Directory, now: Timestamp) -> u32 {
        let is_lower = self.quota.is_lower_than(directory.zone_quota(&self.zone, now));
        if is_lower { directory.terms().of(&self.zone, now).notice } else { 0 }
    }

    pub fn check(&self, directory: &Directory, now: Timestamp) -> Result<(), String> {
        if !directory.zones().contains_key(&self.zone) {
            return Err(format!("{} is not a zone of this cluster", self.zone));
        }
        self.quota.check().map_err(|error| error.to_string())?;
        directory.check_quota_change(&self.announced(directory, now), now).map_err(|refusal| match refusal {
            Refusal::TermsHaveChanged { zone } => format!("the quota of {zone} has changed: propose the change again"),
            refusal => refusal.to_string(),
        })
    }

    /// Applies a change that passed [`Self::check`].
    pub fn apply(&self, directory: &mut Directory, now: Timestamp) -> Row {
        let change = self.announced(directory, now);
        directory.change_quota(&change, now)
    }

    fn announced(&self, directory: &Directory, now: Timestamp) -> VerifiedChange {
        let Self { zone, number, quota } = self.clone();
        let from = now.later_by(self.delay(directory, now).into());
        VerifiedChange::by_proposal(ZoneChange { zone, number, from, quota })
    }
}

impl Describe for QuotaChange {
    fn subject(&self) -> Subject {
        Subject::of_zone("quota", &self.zone)
    }

    fn summary(&self) -> String {
        format!("change the quota of {}", self.zone)
    }

    fn details(&self) -> Vec<String> {
        vec![format!("title-rrsets {}", self.quota.rrsets), format!("title-certificates {}", self.quota.certificates)]
    }
}
