//! How long decisions over titles wait, as a zone's policy says. [`super::protection`] argues what that is good for.
//!
//! The genesis says the first delays of each zone. Operators order others as they do terms of registration, with the
//! same notice ([`super::terms::change`]). What waits already goes on to wait as long as it was told.
//!
//! Owners who name a lock or recovery keys say themselves how long one party alone waits: they know best how often they
//! look, and how far away the second key is. The policy sets bounds to that, which are wide by default. They are for
//! what is chosen from then on: a delay that a title has can stay, or whoever flees from a thief to another key would
//! first have to think of a new one.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::protection::{Protection, ProtectionFault};
use super::terms::{Period, in_force};
use crate::limits::{MAX_PROTECTION_DELAY, SETUP_TIME};
use torrens_core::codec::{self, CodecError};
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;

/// Key of the row of [`Table::Meta`] that holds the delays of all zones, if they are not those of the genesis.
pub const DELAYS_ROW: &[u8] = b"delays";

/// Those of a zone, in seconds. By default nobody waits, and owners choose freely.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Delays {
    /// How long a title without a lock waits for what one owner's key alone decides. 0: not at all; none: it never
    /// decides. With recovery keys no longer than its owners chose, be it not at all.
    pub decision: Option<u32>,
    /// How long after its registration it need not yet.
    pub setup: u32,
    /// The shortest delay that owners can choose for a lock and recovery keys.
    pub least: u32,
    /// The longest; none: also that one party alone never decides.
    pub longest: Option<u32>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum DelaysFault {
    #[error("a delay of {0} s for ownership changes exceeds the maximum of {MAX_PROTECTION_DELAY} s")]
    TooLong(u32),
    #[error("owners could not choose any delay: the minimum ({least} s) exceeds the maximum ({longest} s)")]
    NothingToChoose { least: u32, longest: u32 },
}

impl Default for Delays {
    fn default() -> Self {
        Self::NONE
    }
}

impl Delays {
    /// Nobody waits.
    pub const NONE: Self = Self { decision: Some(0), setup: SETUP_TIME, least: 0, longest: None };

    pub fn check(&self) -> Result<(), DelaysFault> {
        let Self { decision, setup, least, longest } = *self;
        if let Some(long) =
            [decision.unwrap_or(0), setup, least].into_iter().find(|delay| *delay > MAX_PROTECTION_DELAY)
        {
            return Err(DelaysFault::TooLong(long));
        }
        match longest {
            Some(longest) if longest < least => Err(DelaysFault::NothingToChoose { least, longest }),
            _ => Ok(()),
        }
    }

    /// How many seconds a title that was registered then waits for what one owner's key alone decides, or none for
    /// ever, and from when on. `None`: not at all, or as long as its own protection says.
    pub fn of_one_key(&self, protection: &Protection, registered: Timestamp) -> Option<(Option<u32>, Timestamp)> {
        let Protection { owners, lock, recovery, .. } = protection;
        if self.decision == Some(0) || lock.is_some() || owners.needed() > 1 {
            return None;
        }
        if recovery.is_none() {
            return Some((self.decision, registered.later_by(self.setup.into())));
        }
        // Whoever has named recovery keys has made use of that time, and said how long one party waits: with a stolen
        // recovery key somebody would otherwise be faster than the owner who takes its say away.
        let seconds = [protection.delay, self.decision].into_iter().flatten().min();
        (seconds != Some(0)).then_some((seconds, registered))
    }

    /// Whether owners can choose the delay of this protection in the place of the one before.
    pub(super) fn check_choice(&self, chosen: &Protection, before: Option<&Protection>) -> Result<(), ProtectionFault> {
        let has_delay = |it: &&Protection| it.lock.is_some() || it.recovery.is_some();
        let is_kept = before.filter(has_delay).is_some_and(|before| before.delay == chosen.delay);
        let is_within = match (chosen.delay, self.longest) {
            (Some(delay), longest) => delay >= self.least && longest.is_none_or(|longest| delay <= longest),
            (None, longest) => longest.is_none(),
        };
        if is_kept || is_within || !has_delay(&chosen) {
            return Ok(());
        }
        Err(ProtectionFault::OutsidePolicy { least: self.least, longest: self.longest })
    }
}

/// As `policy.toml` has them, in one line.
impl fmt::Display for Delays {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { decision, setup, least, longest } = *self;
        let or_never = |delay: Option<u32>| delay.map_or("never".into(), |delay| Period(delay).to_string());
        let [setup, least] = [setup, least].map(Period);
        write!(
            f,
            "decision-delay {}, setup-time {setup}, least-delay {least}, longest-delay {}",
            or_never(decision),
            or_never(longest)
        )
    }
}

/// The delays of all zones, by apex. Cheap to clone.
#[derive(Clone, PartialEq, Default, Debug)]
pub struct AllDelays(Arc<BTreeMap<Name, ZoneDelays>>);

/// What holds in a zone, and what is announced.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct ZoneDelays {
    first: Delays,
    /// In ascending order: from these agreed times on.
    next: Vec<(Timestamp, Delays)>,
}

impl ZoneDelays {
    /// Those that hold at this agreed time.
    pub fn at(&self, now: Timestamp) -> Delays {
        in_force(self.first, &self.next, now)
    }

    /// Those that are ordered, and hold from a later time on.
    pub fn announced(&self, now: Timestamp) -> impl Iterator<Item = &(Timestamp, Delays)> {
        self.next.iter().skip_while(move |(from, _)| *from <= now)
    }
}

impl AllDelays {
    pub fn new(zones: impl IntoIterator<Item = (Name, Delays)>) -> Self {
        let delays = |(apex, first)| (apex, ZoneDelays { first, next: Vec::new() });
        Self(Arc::new(zones.into_iter().map(delays).collect()))
    }

    pub fn zone(&self, zone: &Name) -> Option<&ZoneDelays> {
        self.0.get(zone)
    }

    /// Those of the zone at this agreed time.
    pub fn of(&self, zone: &Name, now: Timestamp) -> Delays {
        self.zone(zone).map_or_else(Delays::default, |delays| delays.at(now))
    }

    /// From this time on others hold. What was announced for earlier still does.
    pub(super) fn change(&mut self, zone: &Name, from: Timestamp, delays: Delays, now: Timestamp) -> Row {
        let changed = Arc::make_mut(&mut self.0).entry(zone.clone()).or_default();
        changed.first = changed.at(now);
        changed.next.retain(|(begin, _)| *begin > now && *begin < from);
        changed.next.push((from, delays));
        Row::put(Table::Meta, DELAYS_ROW, codec::encode(&*self.0))
    }

    /// Keeps owners from losing the protection of the current delays when consensus time is set back.
    pub(super) fn rewind(&mut self, rewind: super::rewind::Rewind) -> Row {
        for zone in Arc::make_mut(&mut self.0).values_mut() {
            let current = zone.at(rewind.from);
            let begun = zone.next.iter_mut().filter(|(from, _)| *from <= rewind.from).map(|(_, delays)| delays);
            for delays in begun.chain([&mut zone.first]) {
                // `None` means that one key never decides.
                delays.decision = delays.decision.zip(current.decision).map(|(own, current)| own.max(current));
                delays.setup = delays.setup.min(current.setup);
            }
        }
        Row::put(Table::Meta, DELAYS_ROW, codec::encode(&*self.0))
    }

    /// Starts the zone afresh.
    pub(super) fn reset(&mut self, zone: &Name, first: Delays) -> Row {
        Arc::make_mut(&mut self.0).insert(zone.clone(), ZoneDelays { first, next: Vec::new() });
        Row::put(Table::Meta, DELAYS_ROW, codec::encode(&*self.0))
    }

    /// What was stored.
    pub fn load(row: &[u8]) -> Result<Self, CodecError> {
        Ok(Self(Arc::new(codec::decode(row, usize::MAX)?)))
    }
}
