//! Each proposer's budget of execution cost, from protocol version 15.
//!
//! Every replica executes what any replica proposes, so the proposers share one processor. The budget is a fair queue
//! for it. Everything that a block makes the replicas do has a [price](crate::metering::cost), which is added to its
//! proposer's *debt*. While the debt is at [`BUDGET_LIMIT_US`], the proposer's operations are deferred unexamined. They
//! have no outcome, and any replica may propose them again.
//!
//! # Fair queueing without a known capacity
//!
//! The state machine cannot measure the processor, and a fixed rate would be too low for one cluster and too high for
//! the next. Debt is therefore a proposer's lead over a virtual time, as in start-time fair queueing, and three things
//! advance that time:
//!
//! 1. **Rounds.** Each round repays [`BUDGET_PER_ROUND_US`], about a third of what an empty round costs. Rounds
//!    slow down when the processor is busy, so this share scales with the hardware. If network latency paces the rounds
//!    instead, the processor is mostly idle, and the proposers split [`BUDGET_PER_MS_US`] of consensus time.
//! 2. **Other proposers.** Let the *level* be the highest debt that f + 1 proposers have reached. One of them is
//!    correct, so real clients asked for that much. Whatever the level exceeds [`BUDGET_SLACK_US`] by is cancelled for
//!    all proposers. Load that is even across f + 1 proposers is thus never limited. The slack lets proposers that take
//!    turns advance the level together, and not once each.
//! 3. **Spare capacity.** A proposer is *alone* if no other has had an operation executed for [`BUDGET_ACTIVE_ROUNDS`]
//!    and [`BUDGET_ACTIVE_MS`]. Each round then repays [`BUDGET_ALONE_PER_ROUND_US`], far more than a round costs, so a
//!    single busy replica gets nearly the whole processor. A proposer of many refused operations does not get this.
//!
//! # Bound
//!
//! Take any period in which correct proposers are active. Let R be the cost of its rounds, B what rule 1 repays, and H
//! the work of the correct proposers. Rule 3 does not apply to a Byzantine proposer, and whatever rule 2 cancels for it
//! is also cancelled from a correct proposer's debt. Apart from one burst, its work is therefore at most B + H, and
//! Byzantine proposers cannot raise each other's share. With one of them the period takes at most R + H + B + H, which
//! is less than twice R + H because B < R. One sequential client, for which R dominates, keeps half its rate, and so do
//! many concurrent clients, for which H dominates. The bound is only as accurate as the prices, and it covers
//! processor time. [`crate::zones::batch_delay`] keeps a proposer from delaying the zone versions that clients wait
//! for.
//!
//! The state machine cannot tell a busy correct proposer from a Byzantine one. Next to a lightly loaded proposer, it
//! also gets B + H. Its excess moves to the backup proposers that clients submit to, which raises the level.
//!
//! # Deferral and liveness
//!
//! An operation executes if the debt is below the limit before it, so no operation is too expensive to execute. A
//! correct proposer adds the estimated cost of its unexecuted operations to its debt and stops at
//! [`BUDGET_TARGET_US`]. The rest stay in its pool and keep rounds running, and rounds alone repay any debt. No timer
//! is involved.
//!
//! An estimate can be too low, because a small operation can change many names. Successors of a deferred operation may
//! already be in later blocks, and would be refused for their sequence numbers. For [`BUDGET_DEFERRAL_ROUNDS`] after a
//! deferral, that proposer's operations are therefore also deferred if they are ahead of their title.
//!
//! Signature shares, nonces, decryption shares and zone votes are never deferred, since other clients wait for them.
//! Their bytes count towards the debt.
//!
//! The budget is one row of the replicated state, so restarts and state sync preserve it.

#[cfg(test)]
mod tests;

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::limits::{
    BUDGET_ACTIVE_MS, BUDGET_ACTIVE_ROUNDS, BUDGET_ALONE_PER_ROUND_US, BUDGET_DEFERRAL_ROUNDS, BUDGET_LIMIT_US,
    BUDGET_PER_MS_US, BUDGET_PER_ROUND_US, BUDGET_SLACK_US, BUDGET_TARGET_US,
};
use torrens_core::codec;
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};
use torrens_core::mutants::{Mutant, planted};
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_registry::directory::rewind::Rewind;
use torrens_registry::governance::SeatMap;

/// Key of the budget in [`Table::Meta`].
pub const BUDGET_ROW: &[u8] = b"budget";

/// The leader round and consensus time of a commit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Clock {
    pub round: u64,
    pub time: Timestamp,
}

/// The accounts of all proposers.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Budget {
    /// The most recently ordered commit.
    clock: Clock,
    accounts: BTreeMap<ReplicaId, Account>,
}

/// One proposer's account. Costs are in microseconds.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Account {
    pub debt: u64,
    /// The total cost of its operations.
    pub for_operations: u64,
    /// Total cost of receiving its blocks.
    pub for_blocks: u64,
    /// When it was last charged for an operation.
    active: Option<Clock>,
    /// The last round in which it exceeded the limit.
    deferred: Option<u64>,
}

impl Budget {
    /// Decodes the row, if there is one. Returns `None` if it is damaged.
    pub fn load(row: Option<&Vec<u8>>) -> Option<Self> {
        row.map_or(Some(Self::default()), |row| codec::decode(row, usize::MAX).ok())
    }

    pub(crate) fn row(&self) -> Row {
        Row::put(Table::Meta, BUDGET_ROW, codec::encode(self))
    }

    pub fn clock(&self) -> Clock {
        self.clock
    }

    pub fn account(&self, proposer: ReplicaId) -> Account {
        self.accounts.get(&proposer).copied().unwrap_or_default()
    }

    /// The cost that a correct proposer may have in unexecuted blocks.
    pub fn available(&self, proposer: ReplicaId) -> u64 {
        BUDGET_TARGET_US.saturating_sub(self.account(proposer).debt)
    }

    /// Whether `proposer` recently had an operation deferred.
    pub fn is_deferring(&self, proposer: ReplicaId) -> bool {
        self.account(proposer).deferred.is_some_and(|round| self.clock.round < round + BUDGET_DEFERRAL_ROUNDS)
    }

    /// The proposers that other replicas should not wait for.
    pub fn exhausted(&self) -> ReplicaSet {
        self.accounts.keys().copied().filter(|&id| self.available(id) == 0 || self.is_deferring(id)).collect()
    }

    /// Moves the stored times along with consensus time, which is set back.
    pub(crate) fn rewind(&mut self, rewind: Rewind) {
        let active = self.accounts.values_mut().filter_map(|account| account.active.as_mut());
        active.chain([&mut self.clock]).for_each(|clock| clock.time = rewind.shift(clock.time));
    }

    /// Each account follows its member. The jump in rounds repays the debts at the epoch's first commit.
    pub(crate) fn change_seats(&mut self, seats: &SeatMap) {
        seats.remap(&mut self.accounts);
    }

    /// Repays debts for the rounds and the time up to `now`. Spare capacity goes only to proposers that
    /// `may_use_spare`.
    pub(crate) fn advance(&mut self, now: Clock, committee: &Committee, may_use_spare: impl Fn(ReplicaId) -> bool) {
        self.level(committee);
        let rounds = now.round.saturating_sub(self.clock.round);
        let by_time = now.time.0.saturating_sub(self.clock.time.0).saturating_mul(BUDGET_PER_MS_US);
        let base = rounds.saturating_mul(BUDGET_PER_ROUND_US).max(by_time / committee.len() as u64);
        let spare = rounds.saturating_mul(BUDGET_ALONE_PER_ROUND_US).max(base);
        self.clock = now;
        let is_recent = |last: Clock| {
            now.round < last.round + BUDGET_ACTIVE_ROUNDS || now.time.0 < last.time.0.saturating_add(BUDGET_ACTIVE_MS)
        };
        let active = self.accounts.iter().filter(|(_, account)| account.active.is_some_and(is_recent));
        let active: ReplicaSet = active.map(|(&id, _)| id).collect();
        for (&id, account) in &mut self.accounts {
            let is_alone = active.iter().all(|other| other == id);
            let repaid = if is_alone && may_use_spare(id) { spare } else { base };
            // Debt within the slack stays, so that light load also raises the level.
            account.debt = account.debt.saturating_sub(repaid).max(account.debt.min(BUDGET_SLACK_US));
        }
    }

    /// Cancels the debt beyond the slack that f + 1 proposers have in common.
    pub(crate) fn level(&mut self, committee: &Committee) {
        let beyond = self.accounts.iter().filter(|(_, account)| account.debt > BUDGET_SLACK_US);
        let mut debts: Vec<_> = beyond.map(|(&id, account)| (Reverse(account.debt), id)).collect();
        debts.sort_unstable();
        let mut proposers = ReplicaSet::EMPTY;
        let level = debts.into_iter().find_map(|(Reverse(debt), id)| {
            proposers.insert(id);
            committee.is_kernel(proposers).then_some(debt)
        });
        let Some(level) = level else { return };
        for account in self.accounts.values_mut() {
            account.debt = account.debt.saturating_sub(level - BUDGET_SLACK_US);
        }
    }

    /// Decides whether the next operation of `proposer` is deferred, and records it if so.
    pub(crate) fn defers(&mut self, proposer: ReplicaId) -> bool {
        let account = self.accounts.entry(proposer).or_default();
        let is_over = account.debt >= BUDGET_LIMIT_US && !planted(Mutant::LargeForFree);
        if is_over {
            account.deferred = Some(self.clock.round);
        }
        is_over
    }

    pub(crate) fn charge_operation(&mut self, proposer: ReplicaId, cost: u64) {
        let account = self.accounts.entry(proposer).or_default();
        account.debt = account.debt.saturating_add(cost);
        account.for_operations = account.for_operations.saturating_add(cost);
        account.active = Some(self.clock);
    }

    /// Every replica proposes blocks, so this charge does not make a proposer active.
    pub(crate) fn charge_block(&mut self, proposer: ReplicaId, cost: u64) {
        let account = self.accounts.entry(proposer).or_default();
        account.debt = account.debt.saturating_add(cost);
        account.for_blocks = account.for_blocks.saturating_add(cost);
    }
}
