//! The limits on a title's certificates, from protocol version 15 on.
//!
//! | Limit | Counts | Value |
//! |---|---|---|
//! | [`Limit::NameSets`] | sets of names with an unrevoked certificate | the quota |
//! | [`Limit::SameNames`] | certificates for one set of names, including revoked ones | [`most_of_set`] |
//! | [`Limit::Stored`] | all certificates, including revoked ones | [`STORED_PER_CERTIFICATE`] times the quota |
//!
//! A seller could exhaust the last two for weeks. Where fewer than [`FEW_CERTIFICATES`] are unrevoked, they therefore
//! still allow one certificate per hour.

use super::Certificates;
use super::usage::NameSet;
use crate::limits::{
    CERTIFICATE_BACKDATE_S, FEW_CERTIFICATES, FEW_QUEUED_CERTIFICATES, MAX_CERTIFICATES_OF_NAMES,
    MAX_CERTIFICATES_WITH_RENEWED, MAX_QUEUED_CERTIFICATES, NEXT_OF_FEW_CERTIFICATES_MS, POOL_PER_FREE_CERTIFICATE,
    STORED_PER_CERTIFICATE, STORED_PER_RESERVED_CERTIFICATE,
};
use torrens_core::crypto::digest::Digest;
use torrens_core::time::Timestamp;
use torrens_registry::ca::acme::Order;
use torrens_registry::ca::certificate::{begins, set_of_names};
use torrens_registry::directory::quota::Quota;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rules::WITH_CERTIFICATE_POOLS;
use torrens_zone::name::Name;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Limit {
    NameSets,
    SameNames,
    Stored,
}

/// An ACME order that a replica has admitted and that has not executed yet.
#[derive(Clone, Debug)]
#[doc(hidden)]
pub struct PendingOrder {
    pub(crate) title: Name,
    order: Digest,
    set: NameSet,
    is_renewal: bool,
}

pub(crate) fn names_digest(names: &[Name]) -> Digest {
    let hosts: Vec<String> = names.iter().map(Name::to_host).collect();
    set_of_names(hosts.iter().map(String::as_str))
}

fn name_set(title: &Name, names: &[Name]) -> NameSet {
    NameSet::new(title, Some(names_digest(names)))
}

/// The limit on a title's unexpired certificates, including renewed and revoked ones.
pub(crate) fn most_stored(quota: Quota) -> usize {
    (quota.certificates as usize * STORED_PER_CERTIFICATE).max(MAX_CERTIFICATES_WITH_RENEWED)
}

/// The part of [`most_stored`] that pools can fill. The rest is reserved for small sets.
pub(crate) fn most_for_pools(quota: Quota) -> usize {
    most_stored(quota) - most_stored(quota) / STORED_PER_RESERVED_CERTIFICATE
}

/// The limit on one name set's certificates, in a title that has `stored` in all.
///
/// From protocol version 16 it is proportional to the title's free capacity, like the dynamic threshold of a shared
/// packet buffer. A pool can use most of the title. The largest set is refused first, so a host that renews in a loop
/// leaves room for smaller sets, and yields more as they grow.
fn most_of_set(stored: usize, quota: Quota, rules: u16) -> usize {
    let free = if rules >= WITH_CERTIFICATE_POOLS { most_for_pools(quota).saturating_sub(stored) } else { 0 };
    MAX_CERTIFICATES_OF_NAMES.max(POOL_PER_FREE_CERTIFICATE * free)
}

impl Certificates {
    /// Checks that `title` may have another certificate for `names`.
    pub(crate) fn check_quota(
        &self,
        title: &Name,
        names: &[Name],
        quota: Quota,
        now: Timestamp,
        rules: u16,
    ) -> Result<(), Refusal> {
        let (counts, set) = (self.usage.counts(title), name_set(title, names));
        // Each limit that is reached gives a time to retry, or none if the hourly allowance applies now.
        let retry = |expiry: Option<Timestamp>, unrevoked: usize, newest: Option<u64>| {
            let expiry = expiry.unwrap_or_default().max(now.later_by(1));
            let hourly = newest.filter(|_| unrevoked < FEW_CERTIFICATES).and_then(|newest| self.hour_after(newest));
            // A certificate that was requested while consensus time was ahead does not use up the allowance.
            let latest = now.later_by(CERTIFICATE_BACKDATE_S + NEXT_OF_FEW_CERTIFICATES_MS / 1000);
            let hourly = hourly.map(|hourly| if hourly > latest { now } else { hourly });
            Some(hourly.map_or(expiry, |hourly| hourly.min(expiry))).filter(|until| *until > now)
        };
        let first_expiry = || self.of_title(title).next().map(|(_, expires, _)| expires);
        let mut until = None;
        if self.is_full(title, set, quota, rules) {
            let expiry = match rules >= WITH_CERTIFICATE_POOLS {
                true => first_expiry(),
                false => self.same_names(set).filter_map(|at| Some(self.by_position.get(&at)?.expires)).min(),
            };
            let newest = [false, true].map(|is_revoked| self.usage.of_set(set, is_revoked).next_back());
            let unrevoked = self.usage.of_set(set, false).take(FEW_CERTIFICATES).count();
            until = retry(expiry, unrevoked, newest[0].max(newest[1]));
        }
        if counts.stored >= most_stored(quota) {
            until = until.max(retry(first_expiry(), counts.unrevoked, self.usage.newest(title)));
        }
        if counts.name_sets >= quota.certificates as usize && !self.usage.is_counted(set) {
            until = until.max(retry(first_expiry(), counts.unrevoked, None));
        }
        until.map_or(Ok(()), |until| Err(Refusal::TooManyCertificates { title: title.clone(), until }))
    }

    /// The limit that [`Self::check_quota`] reports. `names` is empty if the request's names are unknown.
    pub(crate) fn limit_reached(&self, title: &Name, names: &[Name], quota: Quota, rules: u16) -> Limit {
        let counts = self.usage.counts(title);
        if self.is_full(title, name_set(title, names), quota, rules) {
            Limit::SameNames
        } else if counts.stored >= most_stored(quota) {
            Limit::Stored
        } else if counts.name_sets >= quota.certificates as usize {
            Limit::NameSets
        } else {
            Limit::SameNames
        }
    }

    /// Checks that the signing queue has capacity for `title`, after `ahead` more of the title's certificates. Half of
    /// the queue is reserved for titles that have few in it, so that a few large titles cannot fill it.
    pub(crate) fn check_queue(&self, title: &Name, quota: Quota, ahead: usize) -> Result<(), Refusal> {
        let (all, own) = (self.waiting.len() + self.queue.len() + ahead, self.waiting_of(title) + ahead);
        if own >= quota.certificates as usize {
            return Err(Refusal::CertificatesOfTitleWait { title: title.clone() });
        }
        let capacity =
            if own < FEW_QUEUED_CERTIFICATES { MAX_QUEUED_CERTIFICATES } else { MAX_QUEUED_CERTIFICATES / 2 };
        if all < capacity { Ok(()) } else { Err(Refusal::CertificatesWait) }
    }

    pub(crate) fn pending_order(&self, title: &Name, order: &Order) -> PendingOrder {
        let set = name_set(title, &order.names);
        PendingOrder { title: title.clone(), order: order.digest(), set, is_renewal: self.usage.is_counted(set) }
    }

    /// Whether `order`, which would be accepted now, would also be accepted after the title's orders in `ahead`.
    pub(crate) fn fits_after(&self, order: &PendingOrder, ahead: &[&PendingOrder], quota: Quota, rules: u16) -> bool {
        let counts = self.usage.counts(&order.title);
        let same_names = ahead.iter().filter(|other| other.set == order.set).count();
        let new_sets = ahead.iter().filter(|other| !other.is_renewal).count();
        // Other sets' orders can take a pool's capacity, so this check does not depend on `same_names` alone.
        let is_uncontested = same_names == 0 && rules < WITH_CERTIFICATE_POOLS;
        let fits_set = is_uncontested
            || self.usage.size(order.set) + same_names < most_of_set(counts.stored + ahead.len(), quota, rules);
        ahead.is_empty()
            || ahead.iter().all(|other| other.order != order.order)
                && fits_set
                && (order.is_renewal || counts.name_sets + new_sets < quota.certificates as usize)
                && counts.stored + ahead.len() < most_stored(quota)
                && self.check_queue(&order.title, quota, ahead.len()).is_ok()
    }

    /// Whether a name set has reached [`Limit::SameNames`].
    fn is_full(&self, title: &Name, set: NameSet, quota: Quota, rules: u16) -> bool {
        self.usage.size(set) >= most_of_set(self.usage.counts(title).stored, quota, rules)
    }

    /// The positions of a name set's certificates, up to the limit on them.
    fn same_names(&self, set: NameSet) -> impl Iterator<Item = u64> {
        self.usage.of_set(set, true).chain(self.usage.of_set(set, false)).take(MAX_CERTIFICATES_OF_NAMES)
    }

    /// An hour after the certificate at `position` was requested, or `None` if it is not signed yet.
    pub(crate) fn hour_after(&self, position: u64) -> Option<Timestamp> {
        let requested = begins(self.issued(position)?)?.later_by(CERTIFICATE_BACKDATE_S);
        Some(Timestamp(requested.0.saturating_add(NEXT_OF_FEW_CERTIFICATES_MS)))
    }
}
