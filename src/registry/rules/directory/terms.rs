//! On what terms names of a zone are registered: who may, at what price, and for how long.
//!
//! The genesis says the first terms of each zone, its operators later ones ([`change`]). What was registered keeps what
//! it was registered for: other terms are for registrations and renewals after them.

pub mod change;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::limits::{
    MAX_ANNOUNCED_TERMS, MAX_NAME_PRICE, MAX_PRICE_DOUBLINGS, MAX_TERMS_NOTICE, NAMES_PER_DAY, PRICE_DOUBLING_MS,
    TERMS_NOTICE, TRIES_PER_SECOND,
};
use torrens_core::codec::{self, CodecError};
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;

/// Key of the row of [`Table::Meta`] that holds the terms of all zones, if they are not those of the genesis.
pub const TERMS_ROW: &[u8] = b"terms";

/// The terms of a zone. Times are seconds. By default anyone registers a name, for nothing and for ever.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Terms {
    /// How long a registration lasts, and what a renewal adds; none: for ever.
    pub term: Option<u32>,
    /// How long after its end a title goes on as it was, for its owner to renew it.
    pub grace: u32,
    /// How long after that its owner can still renew it, while nothing of it is published.
    pub redemption: u32,
    /// Who may register.
    pub open_to: OpenTo,
    /// What anyone pays for a name in a quiet time: so long one core works for it ([`super::work`]). 0: names cost
    /// nothing.
    pub price: u32,
    /// Names that can be sold in a day and leave the price as it is.
    pub names_per_day: u32,
    /// How long before they hold other terms have to be ordered.
    pub notice: u32,
}

/// Who may register names. Whom the zone's registry lets in by its own signature may always.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum OpenTo {
    /// Whoever pays the price, if there is one, or is invited.
    #[default]
    Anyone,
    /// Whoever has an invitation of the registry ([`super::invitation`]).
    Invited,
    /// Nobody else.
    Registry,
}

/// Why terms cannot be kept.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum TermsFault {
    #[error(
        "a proof-of-work price of {0} s per name exceeds the maximum of {MAX_NAME_PRICE} s; the difficulty rises \
         automatically with demand"
    )]
    TooDear(u32),
    #[error("a proof-of-work price requires a target registration rate: set names-per-day to at least 1")]
    NoNamesPerDay,
    #[error("a notice period of {0} s for policy changes exceeds the maximum of {MAX_TERMS_NOTICE} s")]
    LongNotice(u32),
    #[error("the registration term is 0 s: set `term` to a duration or to \"for ever\"")]
    NoTerm,
}

impl Terms {
    /// Those of whoever sets none.
    pub const FOR_EVER: Self = Self {
        term: None,
        grace: 0,
        redemption: 0,
        open_to: OpenTo::Anyone,
        price: 0,
        names_per_day: NAMES_PER_DAY,
        notice: TERMS_NOTICE,
    };

    /// Tries that a name costs in a quiet time.
    pub fn base_price(&self) -> u64 {
        u64::from(self.price) * TRIES_PER_SECOND
    }

    /// Tries that a name costs at most.
    pub fn highest_price(&self) -> u64 {
        self.base_price() << MAX_PRICE_DOUBLINGS
    }

    pub fn check(&self) -> Result<(), TermsFault> {
        if self.term == Some(0) {
            return Err(TermsFault::NoTerm);
        }
        if self.price > MAX_NAME_PRICE {
            return Err(TermsFault::TooDear(self.price));
        }
        if self.price > 0 && self.names_per_day == 0 {
            return Err(TermsFault::NoNamesPerDay);
        }
        if self.notice > MAX_TERMS_NOTICE { Err(TermsFault::LongNotice(self.notice)) } else { Ok(()) }
    }
}

/// As `policy.toml` has them, in one line.
impl fmt::Display for Terms {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { term, grace, redemption, open_to, price, names_per_day, notice } = *self;
        let open_to = match open_to {
            OpenTo::Anyone => "anyone",
            OpenTo::Invited => "invited",
            OpenTo::Registry => "registry",
        };
        write!(f, "open-to {open_to}, price ")?;
        match price {
            0 => write!(f, "off")?,
            price => write!(f, "{}, names-per-day {names_per_day}", Period(price))?,
        }
        match term {
            None => write!(f, ", term for ever")?,
            Some(term) => write!(f, ", term {}", Period(term))?,
        }
        write!(f, ", grace {}, redemption {}, notice {}", Period(grace), Period(redemption), Period(notice))
    }
}

/// Seconds as people write them: `1h30m`.
pub struct Period(pub u32);

impl fmt::Display for Period {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut rest = self.0;
        for (unit, seconds) in [('d', 86_400), ('h', 3600), ('m', 60)] {
            if rest >= seconds {
                write!(f, "{}{unit}", rest / seconds)?;
                rest %= seconds;
            }
        }
        if rest > 0 || self.0 == 0 { write!(f, "{rest}s") } else { Ok(()) }
    }
}

impl Default for Terms {
    fn default() -> Self {
        Self::FOR_EVER
    }
}

/// The terms of all zones, by apex. Cheap to clone.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct AllTerms {
    zones: Arc<BTreeMap<Name, ZoneTerms>>,
    /// The number of zones that ask for proof of work.
    priced: usize,
}

/// What holds in a zone, what is announced, and how the price stands.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct ZoneTerms {
    now: Terms,
    /// In ascending order: from these agreed times on.
    next: Vec<(Timestamp, Terms)>,
    /// How often operators changed them.
    changes: u64,
    /// When as many names as were sold until now could have been sold without a rise of the price.
    sold_until: Timestamp,
}

/// What holds at this agreed time, if others follow on the first from these times on.
pub(super) fn in_force<T: Copy>(first: T, next: &[(Timestamp, T)], now: Timestamp) -> T {
    next.iter().take_while(|(from, _)| *from <= now).last().map_or(first, |(_, begun)| *begun)
}

impl ZoneTerms {
    /// Those that hold at this agreed time.
    pub fn at(&self, now: Timestamp) -> Terms {
        in_force(self.now, &self.next, now)
    }

    /// Those that are ordered, and hold from a later time on.
    pub fn announced(&self, now: Timestamp) -> impl Iterator<Item = &(Timestamp, Terms)> {
        self.next.iter().skip_while(move |(from, _)| *from <= now)
    }

    /// Those that hold when all that is announced does.
    pub fn last(&self) -> Terms {
        self.next.last().map_or(self.now, |(_, terms)| *terms)
    }

    /// How often they, or the rest of the zone's policy, were changed: the next change has this number.
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// Tries that a name costs now. It doubles with every half a day's names that were sold faster than
    /// [`Terms::names_per_day`] says, in eight steps, up to [`MAX_PRICE_DOUBLINGS`] times, and falls as fast while none
    /// is sold.
    pub fn price(&self, now: Timestamp) -> u64 {
        const STEPS: u64 = 8;
        let ahead = self.sold_until.0.saturating_sub(now.0);
        let steps = (ahead / (PRICE_DOUBLING_MS / STEPS)).min(STEPS * MAX_PRICE_DOUBLINGS);
        (self.at(now).base_price() * (STEPS + steps % STEPS) / STEPS) << (steps / STEPS)
    }

    /// A name was sold.
    fn sell(&mut self, now: Timestamp) {
        let interval = 86_400_000 / u64::from(self.at(now).names_per_day.max(1));
        let highest = now.0.saturating_add(PRICE_DOUBLING_MS * MAX_PRICE_DOUBLINGS);
        self.sold_until = Timestamp(self.sold_until.max(now).0.saturating_add(interval).min(highest));
    }

    /// From this time on others hold. What was announced for earlier still does.
    fn change(&mut self, from: Timestamp, terms: Terms, now: Timestamp) {
        self.now = self.at(now);
        self.next.retain(|(begin, _)| *begin > now && *begin < from);
        self.next.push((from, terms));
        self.changes += 1;
    }

    fn asks_for_work(&self) -> bool {
        let asks = |terms: &Terms| terms.price > 0 && terms.open_to == OpenTo::Anyone;
        asks(&self.now) || self.next.iter().any(|(_, terms)| asks(terms))
    }

    fn is_full(&self, now: Timestamp) -> bool {
        self.announced(now).count() >= MAX_ANNOUNCED_TERMS
    }
}

impl AllTerms {
    pub fn new(zones: impl IntoIterator<Item = (Name, Terms)>) -> Self {
        let terms = |(apex, now)| (apex, ZoneTerms { now, ..ZoneTerms::default() });
        Self::from_zones(zones.into_iter().map(terms).collect())
    }

    fn from_zones(zones: BTreeMap<Name, ZoneTerms>) -> Self {
        Self { priced: zones.values().filter(|zone| zone.asks_for_work()).count(), zones: Arc::new(zones) }
    }

    /// Those of the zone at this agreed time.
    pub fn of(&self, zone: &Name, now: Timestamp) -> Terms {
        self.zone(zone).map_or_else(Terms::default, |terms| terms.at(now))
    }

    pub fn zone(&self, zone: &Name) -> Option<&ZoneTerms> {
        self.zones.get(zone)
    }

    fn update(&mut self, zone: &Name, change: impl FnOnce(&mut ZoneTerms)) {
        let terms = Arc::make_mut(&mut self.zones).entry(zone.clone()).or_default();
        self.priced -= usize::from(terms.asks_for_work());
        change(terms);
        self.priced += usize::from(terms.asks_for_work());
    }

    /// Whether a name costs work in any zone, now or by terms that are announced.
    pub(super) fn ask_for_work(&self) -> bool {
        self.priced > 0
    }

    /// Starts the zone afresh, except for the number of its next change.
    pub(super) fn reset(&mut self, zone: &Name, now: Terms) -> Row {
        self.update(zone, |terms| *terms = ZoneTerms { now, changes: terms.changes, ..ZoneTerms::default() });
        self.row()
    }

    /// Somebody paid for a name.
    pub(super) fn sell(&mut self, zone: &Name, now: Timestamp) -> Row {
        self.update(zone, |terms| terms.sell(now));
        self.row()
    }

    /// Keeps the current prices when consensus time is set back.
    pub(super) fn rewind(&mut self, rewind: super::rewind::Rewind) -> Row {
        Arc::make_mut(&mut self.zones).values_mut().for_each(|zone| zone.sold_until = rewind.shift(zone.sold_until));
        self.row()
    }

    pub fn row(&self) -> Row {
        Row::put(Table::Meta, TERMS_ROW, codec::encode(&*self.zones))
    }

    /// What was stored.
    pub fn load(row: &[u8]) -> Result<Self, CodecError> {
        Ok(Self::from_zones(codec::decode(row, usize::MAX)?))
    }
}

#[cfg(test)]
mod tests;
