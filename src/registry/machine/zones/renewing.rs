//! Selects the signatures that a zone version renews.
//!
//! Jitter gives almost every signature its own renewal time. A version that has to start anyway, for a heartbeat or a due
//! signature, therefore also renews those that are due soon. No renewal is postponed, so batching takes nothing from the
//! policy's margin, and a large zone simply starts its batches more often.
//!
//! A zone signs one version at a time. To keep owners from waiting for a batch, nothing is renewed early in a version
//! with changes, or between the versions of a stream of changes.

use std::collections::BTreeSet;

use super::ZoneMachine;
use super::window::Window;
use crate::limits::{MAX_RENEWALS_PER_VERSION, RESIGNING_BUSY_S};
use torrens_core::time::Timestamp;
use torrens_registry::directory::rules::WITH_BATCHED_RENEWAL;
use torrens_registry::protocol::progress::Progress;
use torrens_registry::signing::policy::unfold;
use torrens_registry::signing::rrsig::validity_of;
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;

impl ZoneMachine {
    pub(super) fn due_renewals(&self, has_new_policy: bool, now: Timestamp) -> BTreeSet<(Name, Rtype)> {
        let follows_interval = has_new_policy || self.rules >= WITH_BATCHED_RENEWAL;
        let most = if follows_interval { self.policy.renewals_at_once() } else { MAX_RENEWALS_PER_VERSION };
        self.renewals.due(now, most).map(|(name, rtype)| (name.clone(), rtype)).collect()
    }

    /// Fills up the renewals of a version that has no changes.
    pub(super) fn add_early_renewals(&self, renew: &mut BTreeSet<(Name, Rtype)>, window: &Window, progress: Progress) {
        let now = progress.agreed_time;
        let is_busy = window.is_narrow(progress.round) && self.has_just_published(now);
        let has_other_batches = self.keys.resigning.is_some() || self.chains.is_switching();
        if self.rules >= WITH_BATCHED_RENEWAL && !is_busy && !has_other_batches {
            self.renewals.fill_batch(renew, now);
        }
    }

    /// Every version signs the SOA record, so that signature dates the published one.
    fn has_just_published(&self, now: Timestamp) -> bool {
        let validity = self.published.rrset(&self.apex, Rtype::SOA).and_then(|soa| validity_of(soa.rrsig()?));
        let started = validity.map(|validity| unfold(validity.inception.wrapping_add(self.policy.backdating), now));
        started.is_some_and(|started| started.abs_diff(now.seconds()) <= RESIGNING_BUSY_S)
    }
}
