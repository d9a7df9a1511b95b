//! Detects that the oldest work of some kind makes no progress although consensus does.
//!
//! Only the oldest step counts. A long queue that moves is therefore no stall, and a faulty member cannot hide one by
//! taking part in newer work.

use std::collections::BTreeMap;

use crate::limits::{NEWCOMER_STALL_TICKS, SIGNING_STALL_ROUNDS, SLOW_STALL_FACTOR, STALL_ROUNDS, STALL_TICKS};

/// Work that can need a member outside the ordering quorum.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Kind {
    Ecdsa,
    Rsa,
    StateRoot,
    /// The generation or resharing of a key.
    Sharing,
    /// The rest of an epoch change, once its keys are reshared.
    Confirmations,
    /// An epoch change needs all its newcomers.
    Newcomers,
}

impl Kind {
    pub const ALL: [Self; 6] =
        [Self::Ecdsa, Self::Rsa, Self::StateRoot, Self::Sharing, Self::Confirmations, Self::Newcomers];

    /// Such work is rare, and each restart of a member sets it back. A replica therefore waits for it more readily.
    pub fn is_key_generation(self) -> bool {
        matches!(self, Self::Sharing | Self::Confirmations)
    }

    fn patience(self) -> u64 {
        if self == Self::Newcomers { NEWCOMER_STALL_TICKS } else { STALL_TICKS }
    }

    fn rounds(self) -> u64 {
        if matches!(self, Self::Ecdsa | Self::Rsa) { SIGNING_STALL_ROUNDS } else { STALL_ROUNDS }
    }
}

/// Identifies one step among those of its kind.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Step(pub u64, pub u32);

/// What consensus is doing at a tick.
#[derive(Clone, Copy)]
pub(super) struct Time {
    pub round: u64,
    /// This replica is delaying its block. That time does not count, or one wait would cause the next.
    pub is_delaying: bool,
    /// A member is throttled for useless payload. Rounds that need it take seconds each, so they are not counted.
    pub has_flooder: bool,
}

#[derive(Default)]
pub(super) struct Stalls {
    /// `None` for a kind that has no work. A kind that was never observed is absent.
    watches: BTreeMap<Kind, Option<Watch>>,
}

struct Watch {
    step: Step,
    first_round: u64,
    ticks: u64,
    is_stalled: bool,
}

impl Stalls {
    /// Records the next step of this kind at a tick, and returns whether it has stalled.
    pub fn observe(&mut self, kind: Kind, step: Option<Step>, time: Time) -> bool {
        let earlier = self.watches.insert(kind, None);
        let Some(step) = step else { return false };
        // The age of a step that this replica finds at its start is unknown.
        let is_stalled = earlier.is_none() && kind.is_key_generation();
        let new = Watch { step, first_round: time.round, ticks: 0, is_stalled };
        let mut watch = earlier.flatten().filter(|watch| watch.step == step).unwrap_or(new);
        watch.ticks += u64::from(!time.is_delaying);
        // Without rounds, a partition or a long round trip explains the time.
        let rounds = if time.has_flooder { u64::MAX } else { time.round.saturating_sub(watch.first_round) };
        let has_outlasted = |factor: u64| watch.ticks > kind.patience() * factor && rounds >= kind.rounds() / factor;
        watch.is_stalled |= has_outlasted(1) || has_outlasted(SLOW_STALL_FACTOR);
        let is_stalled = watch.is_stalled;
        self.watches.insert(kind, Some(watch));
        is_stalled
    }

    pub fn is_stalled(&self, kind: Kind) -> bool {
        matches!(self.watches.get(&kind), Some(Some(Watch { is_stalled: true, .. })))
    }
}
