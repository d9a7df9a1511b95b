//! Expiry of titles in zones whose registration policy sets a finite term.
//!
//! A title is registered for a term. It then moves through the periods below as consensus time advances, without any
//! operation. The periods are those of EPP (RFC 3915 §3.1), except that there is no automatic renewal:
//!
//! | Period | Ends | Owners can | Published |
//! |---|---|---|---|
//! | registered | at the end of the term | do everything | all records |
//! | grace | a configured time after the term | do everything | all records |
//! | redemption | a configured time after the grace period was ended | renew, and cancel pending changes | nothing |
//! | available | when the name is registered again | | |
//!
//! [`Directory::end_next`] ends one period of one title. A million may be due at once, so each commit processes only
//! some. The current period is stored state and is not derived from the clock: a title stays in its period until it is
//! processed, so a backlog can only give owners more time. Likewise, after an outage with no commits, the redemption
//! period begins when commits resume.
//!
//! A renewal adds one term, under the zone's current policy, to the previous term. In the redemption period, during
//! which the owner had no service, the new term starts at the renewal. A registration can extend at most
//! [`MAX_TERMS_AHEAD`] terms from now. Otherwise an owner could escape a policy change by renewing a thousand times the
//! day before, and abandoned names would never become available.
//!
//! Three kinds of title never expire: names that the registry holds from the zone file, names that contain another zone
//! of the cluster (which could not be registered again), and names registered without a term. Titles with an owner key
//! in the zone file come from an earlier cluster, and start a new term in this one.

use std::collections::BTreeSet;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use super::apply::{Applied, Change};
use super::primary::ZoneSource;
use super::refusal::Refusal;
use super::state::Directory;
use super::terms::Terms;
use super::title::{Event, HistoryEntry, NOBODY, Title};
use crate::limits::MAX_TERMS_AHEAD;
use torrens_core::codec;
use torrens_core::crypto::digest::hash;
use torrens_core::rows::Row;
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;

const ENDED_DOMAIN: &str = "torrens v1 period of a title ended";

/// When a title ends.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Expiry {
    /// The end of its term.
    pub ends: Timestamp,
    pub period: Period,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Period {
    /// All is as always. How long it stays so after the term, and how long it can be redeemed then, in seconds.
    Registered { grace: u32, redemption: u32 },
    /// Nothing of it is published, and it can be renewed until then.
    Redemption { until: Timestamp },
}

impl Expiry {
    /// Of what is registered on these terms, or renewed, until `ends`.
    fn new(ends: Timestamp, terms: &Terms) -> Self {
        let Terms { grace, redemption, .. } = *terms;
        Self { ends, period: Period::Registered { grace, redemption } }
    }

    /// When its period is to be ended.
    pub fn due(&self) -> Timestamp {
        match self.period {
            Period::Registered { grace, .. } => self.ends.later_by(grace.into()),
            Period::Redemption { until } => until,
        }
    }
}

impl Terms {
    /// When a title ends that is registered now.
    pub(super) fn expiry(&self, now: Timestamp) -> Option<Box<Expiry>> {
        self.term.map(|term| Box::new(Expiry::new(now.later_by(term.into()), self)))
    }
}

impl Title {
    /// Whether it is not in its redemption period, in which nothing of it is published, and it can only be renewed.
    pub fn is_published(&self) -> bool {
        self.check_published().is_ok()
    }

    pub fn check_published(&self) -> Result<(), Refusal> {
        match self.expiry.as_deref() {
            Some(&Expiry { period: Period::Redemption { until }, .. }) => {
                Err(Refusal::InRedemption { name: self.name.clone(), until })
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Until when it is published if nobody renews it: no certificate holds longer.
    pub fn published_until(&self) -> Option<Timestamp> {
        self.period_ends().filter(|_| self.is_published())
    }

    /// When its period is to be ended, if it ever is.
    pub(super) fn period_ends(&self) -> Option<Timestamp> {
        self.expiry.as_ref().map(|expiry| expiry.due())
    }

    /// Its end after one more term.
    pub(super) fn renewed(&self, terms: &Terms, now: Timestamp) -> Result<Option<Box<Expiry>>, Refusal> {
        let name = || self.name.clone();
        let before = self.expiry.as_ref().ok_or_else(|| Refusal::NoEnd { name: name() })?;
        let Some(term) = terms.term.map(u64::from) else { return Ok(None) };
        let added = before.ends.later_by(term);
        let ends = if self.is_published() && added > now { added } else { now.later_by(term) };
        let ahead = term * MAX_TERMS_AHEAD;
        if ends > now.later_by(ahead) {
            let from = Timestamp(ends.0.saturating_sub(ahead * 1000));
            return Err(Refusal::RenewedFarAhead { name: name(), ends: before.ends, from });
        }
        Ok(Some(Box::new(Expiry::new(ends, terms))))
    }

    /// The title in the period after this one, and what its history says of that.
    fn ended(&self, now: Timestamp, position: u64) -> (Self, HistoryEntry) {
        let mut next = Self { sequence: self.sequence.saturating_add(1), ..self.clone() };
        let event = match self.expiry.as_deref() {
            Some(&Expiry { ends, period: Period::Registered { redemption: seconds @ 1.., .. } }) => {
                let until = now.later_by(seconds.into());
                next.expiry = Some(Box::new(Expiry { ends, period: Period::Redemption { until } }));
                Event::TermEnded { until }
            }
            _ => {
                next.release();
                Event::Expired
            }
        };
        // Nobody signed anything that could have a digest. The next operation has to follow on this all the same.
        next.head = hash(ENDED_DOMAIN, &[&self.head.0, &codec::encode(&(next.sequence, now, &event))]);
        let entry =
            HistoryEntry { sequence: next.sequence, position, time: now, digest: next.head, signer: NOBODY, event };
        (next, entry)
    }
}

/// Titles that end, by zone and by when their periods are to be ended. Cheap to clone.
#[derive(Clone, PartialEq, Default, Debug)]
pub(super) struct Expiries {
    zones: OrdMap<Name, OrdSet<(Timestamp, Name)>>,
    /// The earliest time in each zone, with the zone's apex.
    earliest: OrdSet<(Timestamp, Name)>,
}

impl Expiries {
    /// A title has another end than before.
    pub fn update(&mut self, zone: &Name, title: &Name, before: Option<Timestamp>, now: Option<Timestamp>) {
        if before == now {
            return;
        }
        let of_zone = self.zones.entry(zone.clone()).or_default();
        if let Some((due, _)) = of_zone.get_min() {
            self.earliest.remove(&(*due, zone.clone()));
        }
        before.map(|due| of_zone.remove(&(due, title.clone())));
        now.map(|due| of_zone.insert((due, title.clone())));
        self.earliest.extend(of_zone.get_min().map(|(due, _)| (*due, zone.clone())));
        if of_zone.is_empty() {
            self.zones.remove(zone);
        }
    }

    fn first(&self, zone: &Name) -> Option<&(Timestamp, Name)> {
        self.zones.get(zone)?.get_min()
    }
}

impl Directory {
    /// When the next period of a title is to be ended.
    pub fn next_end(&self) -> Option<Timestamp> {
        self.expiries().earliest.get_min().map(|(due, _)| *due)
    }

    /// Unstable: the zones in which a title's period is over at `now`.
    #[doc(hidden)]
    pub fn expiring_zones(&self, now: Timestamp) -> BTreeSet<Name> {
        self.expiries().earliest.iter().take_while(|(due, _)| *due <= now).map(|(_, zone)| zone.clone()).collect()
    }

    /// Ends the period of a zone's title that was to be ended first, if that was by `now`. `position`: of the operation
    /// before.
    pub fn end_next(&mut self, zone: &Name, now: Timestamp, position: u64) -> Option<Applied> {
        let (_, name) = self.expiries().first(zone).filter(|(due, _)| *due <= now)?;
        let (next, entry) = self.title(name)?.ended(now, position);
        Some(self.apply(Change::new(next, entry, None, None)))
    }

    /// Names that came with their owners begin a term. For the genesis, once the terms are known. The rows that say so.
    pub fn begin_terms(&mut self, now: Timestamp) -> Vec<Row> {
        self.begin_terms_of(|_| true, now)
    }

    pub(super) fn begin_terms_of(&mut self, is_new: impl Fn(&Name) -> bool, now: Timestamp) -> Vec<Row> {
        let zones = self.zones().values().filter(|zone| zone.source == ZoneSource::Titles && is_new(&zone.apex));
        let ends = |zone: &Name| self.terms().of(zone, now).expiry(now);
        let with_term: Vec<_> = zones.filter_map(|zone| Some((zone.clone(), ends(&zone.apex)?))).collect();
        let mut rows = Vec::new();
        for (zone, expiry) in with_term {
            let is_owned =
                |title: &&Arc<Title>| title.owner != zone.registry && self.zone_beneath(&title.name).is_none();
            let owned: Vec<Title> = self.titles(&zone.apex).filter(is_owned).map(|title| Title::clone(title)).collect();
            for title in owned {
                let next = Title { expiry: Some(expiry.clone()), ..title };
                rows.extend(next.expiry_row(None));
                self.put(next);
            }
        }
        rows
    }
}
