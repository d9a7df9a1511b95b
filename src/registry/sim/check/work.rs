//! The work that one replica can make another waste is bounded, whatever it sends. The check counts expensive operations
//! instead of timing them.

use std::collections::BTreeMap;

use super::spending::budget_in;
use super::{Checker, Seats, Sight};
use crate::keys::START_MS;
use crate::limits::{
    BUDGET_LIMIT_US, BUDGET_PER_MS_US, BUDGET_PER_ROUND_US, HEADS_PER_PEER, LOOKUPS_PER_FETCH_COST, MAX_FETCH_COST,
    MAX_IDLE_BYTES, MAX_OPERATIONS_PER_BLOCK, MAX_PAYLOAD,
};
use torrens_core::committee::ReplicaId;

/// The lowest price of a refusal that involves a signature check.
const CHEAPEST_REFUSAL_US: u64 = 90;

#[derive(Default)]
pub struct Work {
    seats: BTreeMap<u64, Seats>,
    /// The most that consensus time has repaid of any proposer's debt.
    repaid_by_time: u64,
    /// The most that the correct proposers' work has repaid of it, by epoch.
    repaid_by_work: BTreeMap<u64, u64>,
    /// The ticks at which each replica was checked since its last start.
    looks: BTreeMap<ReplicaId, u64>,
    /// The restarts and state syncs of correct replicas.
    restarts: usize,
}

impl Checker for Work {
    fn name(&self) -> &'static str {
        "work"
    }

    fn enter_epoch(&mut self, epoch: u64, seats: &Seats) {
        self.seats.insert(epoch, *seats);
    }

    fn see(&mut self, sight: &Sight<'_>) -> Result<(), String> {
        let (by, work, rounds) = match sight {
            Sight::Started { by, .. } => {
                self.restarts += usize::from(self.looks.remove(by).is_some());
                return Ok(());
            }
            Sight::Wrote { rows, .. } => {
                if let Some((epoch, budget)) = budget_in(rows) {
                    let seats = self.seats[&epoch];
                    let by_time = budget.clock().time.0.saturating_sub(START_MS) * BUDGET_PER_MS_US;
                    self.repaid_by_time = self.repaid_by_time.max(by_time / seats.count() as u64);
                    let accounts = seats.correct.iter().map(|id| budget.account(id));
                    let repaid = self.repaid_by_work.entry(epoch).or_default();
                    *repaid = accounts.map(|it| it.for_operations + it.for_blocks).sum::<u64>().max(*repaid);
                }
                return Ok(());
            }
            Sight::Worked { by, work, rounds } => (*by, work, *rounds),
            _ => return Ok(()),
        };
        let repaid = self.repaid_by_time + self.repaid_by_work.values().sum::<u64>();
        let replicas = self.seats.values().map(Seats::count).max().unwrap_or(0);
        let looks = self.looks.entry(by).or_default();
        *looks += 1;
        // The replica's ticks are out of phase with the checks.
        let ticks = *looks + 2;
        for (seat, work) in work.iter().enumerate() {
            let within = |what: &str, done: u64, limit: u64| {
                if done <= limit {
                    return Ok(());
                }
                Err(format!("seat {seat} made {by} waste work: {what}, {done} times, over the limit of {limit}"))
            };
            // A peer may leave a few invalid shares, and is then ignored for ever longer periods.
            let times = 2 + u64::from(ticks.ilog2()) / 4 + ticks / 128;
            within("verify a state root signature", work.false_heads, (HEADS_PER_PEER as u64 + 1) * times)?;
            let budget = BUDGET_LIMIT_US + rounds * BUDGET_PER_ROUND_US + repaid;
            let operations = MAX_OPERATIONS_PER_BLOCK as u64 + ticks + budget / CHEAPEST_REFUSAL_US;
            within("validate an operation", work.refused, operations)?;
            let lookups = u64::from(MAX_FETCH_COST + 1) * LOOKUPS_PER_FETCH_COST as u64 * ticks;
            within("look up a block on disk", work.lookups, lookups)?;
            // Each correct replica may accept some, which the others then need. It forgets their number when it restarts.
            let bytes = (replicas + self.restarts) * (MAX_IDLE_BYTES + MAX_PAYLOAD);
            within("store a byte", work.idle_bytes as u64, bytes as u64)?;
        }
        Ok(())
    }
}
