//! Meters the history that a title's record changes add, with leaky buckets that drain `history-per-day` each day.
//!
//! - The owners have one allowance, and the delegated keys share another.
//! - A change is accepted while its bucket is below the limit, so no change is too large to ever fit.
//! - Removing records is never refused, and pays only for further signers.
//!   Each added record pays in advance for the entry that may remove it; otherwise one large
//!   change would buy thousands of free entries.
//! - A change of the owners' keys restores both allowances. What it restores goes into a second
//!   bucket with the same limit, so changing keys in a loop at most doubles the rate.
//! - A thief of the owners' keys can fill that bucket, so recoveries have a third. It ignores overdrafts, and therefore
//!   has room again within a day. This adds at most one allowance and one overdraft per day.

use serde::{Deserialize, Serialize};

use super::{TITLE_ROW, is_subset};
use crate::directory::access::grant::RecordKind;
use crate::directory::access::withdrawn::GrantTag;
use crate::directory::decide::{Context, signers};
use crate::directory::operation::{Action, RecordChange};
use crate::directory::refusal::Refusal;
use crate::directory::rejection::Rejection;
use crate::directory::rrsets::Rrsets;
use crate::directory::rules::WITH_ACCESS_HISTORY;
use crate::directory::state::Directory;
use crate::directory::title::{Event, Title};
use crate::limits::{HISTORY_ENTRY_OVERHEAD, MAX_GRANTS_PER_ENTRY};
use torrens_core::codec;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;

/// Buckets count in fractions of a byte, so that they drain a whole number of units per millisecond.
pub(super) const DAY_MS: u128 = 86_400_000;

/// What a title had used at consensus time `at`.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub(in crate::directory) struct Allowances {
    at: Timestamp,
    owners: Allowance,
    delegates: Allowance,
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
struct Allowance {
    used: u128,
    restored: u128,
    recovered: u128,
}

impl Allowance {
    fn restore(&mut self, capacity: u128, is_recovery: bool) {
        let used = self.used;
        if self.restored < capacity {
            (self.used, self.restored) = (0, self.restored.saturating_add(used));
        }
        if is_recovery && self.recovered < capacity {
            (self.used, self.recovered) = (0, self.recovered.saturating_add(used.min(capacity)));
        }
    }
}

impl Directory {
    /// The title's allowances now, and the capacity of each bucket. Returns `None` if its zone has no limit.
    fn allowances(&self, title: &Title, context: Context) -> Option<(Allowances, u128)> {
        let per_day = u128::from(self.history_per_day(&title.zone, context.rules)?);
        let Allowances { at, owners, delegates } = self.allowances.get(&title.name).copied().unwrap_or_default();
        let drained = per_day * u128::from(context.now.0.saturating_sub(at.0));
        let [owners, delegates] = [owners, delegates].map(|Allowance { used, restored, recovered }| Allowance {
            used: used.saturating_sub(drained),
            restored: restored.saturating_sub(drained),
            recovered: recovered.saturating_sub(drained),
        });
        Some((Allowances { at: at.max(context.now), owners, delegates }, per_day * DAY_MS))
    }

    /// The allowances after `changes` have turned `title` into `next`, or `None` if they cost nothing.
    pub(in crate::directory) fn charge_history(
        &self,
        (title, next): (&Title, &Title),
        (changes, event): (&[RecordChange], &Event),
        signers: &[PublicKey],
        context: Context,
    ) -> Result<Option<Allowances>, Refusal> {
        let Some((mut allowances, capacity)) = self.allowances(title, context) else { return Ok(None) };
        let details = if context.rules >= WITH_ACCESS_HISTORY { details_cost(title, changes, signers) } else { 0 };
        let is_prepaid = only_removes(changes, &title.records, &next.records);
        if is_prepaid && (details == 0 || signers.len() == 1) {
            return Ok(None);
        }
        // No delegation covers an empty change, so this asks whether the signers may change every record.
        let (any_change, titles) = (Action::Set { changes: Vec::new() }, self.titles_of(&title.zone));
        let is_owner = signers::check((title, titles), &any_change, signers, (context.now, context.rules)).is_ok();
        let allowance = if is_owner { &mut allowances.owners } else { &mut allowances.delegates };
        if allowance.used >= capacity && !is_prepaid {
            return Err(Rejection::HistoryLimit.into());
        }
        let entries = if is_prepaid { 0 } else { cost(title, next, changes, event) };
        allowance.used = allowance.used.saturating_add((entries + details) as u128 * DAY_MS);
        Ok(Some(allowances))
    }

    /// Charges the owners for a step of the deed, or counts it as restored with the rest. It neither refuses nor
    /// overdraws, because a thief could otherwise prevent a rekey, or leave a debt to the next owners. The
    /// [deed's own meter](super::deed_meter) bounds the steps.
    pub(in crate::directory) fn charge_step(
        &self,
        title: &Title,
        restored: Option<Allowances>,
        bytes: usize,
        context: Context,
    ) -> Option<Allowances> {
        let (current, capacity) = self.allowances(title, context)?;
        let mut allowances = restored.unwrap_or(current);
        let owners = &mut allowances.owners;
        let bucket = if restored.is_some() && owners.used == 0 { &mut owners.restored } else { &mut owners.used };
        *bucket += (bytes as u128 * DAY_MS).min(capacity.saturating_sub(*bucket));
        Some(allowances)
    }

    /// A declaration ends no access, so it is refused and overdraws like a change of records.
    pub(in crate::directory) fn charge_declaration(
        &self,
        title: &Title,
        bytes: usize,
        context: Context,
    ) -> Result<Option<Allowances>, Refusal> {
        let Some((mut allowances, capacity)) = self.allowances(title, context) else { return Ok(None) };
        if allowances.owners.used >= capacity {
            return Err(Rejection::HistoryLimit.into());
        }
        allowances.owners.used += bytes as u128 * DAY_MS;
        Ok(Some(allowances))
    }

    /// The allowances after the title has passed to other keys, or `None` if it has used none.
    pub(in crate::directory) fn restored_allowances(
        &self,
        title: &Title,
        is_recovery: bool,
        context: Context,
    ) -> Option<Allowances> {
        self.allowances.get(&title.name)?;
        let (mut allowances, capacity) = self.allowances(title, context)?;
        allowances.owners.restore(capacity, is_recovery);
        allowances.delegates.restore(capacity, is_recovery);
        Some(allowances)
    }

    pub(in crate::directory) fn put_allowances(&mut self, title: &Name, allowances: Allowances) -> Row {
        self.allowances.insert(title.clone(), allowances);
        Row::put(Table::Meta, row_key(title), codec::encode(&allowances))
    }

    /// Resets all allowances. After consensus time is set back, they would not drain until it has caught up.
    pub(in crate::directory) fn reset_allowances(&mut self) -> Vec<Row> {
        std::mem::take(&mut self.allowances).keys().map(|title| Row::delete(Table::Meta, row_key(title))).collect()
    }
}

fn row_key(title: &Name) -> Vec<u8> {
    [TITLE_ROW, title.as_wire()].concat()
}

/// The size of the RRset that `change` replaces.
fn count(records: &Rrsets, change: &RecordChange) -> usize {
    let (name, rtype) = change.place();
    records.get(&name, rtype).map_or(0, |rrset| rrset.rdatas().len())
}

/// Whether `changes` remove at least one record, add none, and change no other RRset.
fn only_removes(changes: &[RecordChange], before: &Rrsets, after: &Rrsets) -> bool {
    let sets = |change: &RecordChange| match change {
        RecordChange::Put { name, rrset } => {
            let stored = before.get(name, rrset.rtype);
            // An RRset that only gets another TTL would lengthen the entry for free.
            let keeps_size = count(after, change) == count(before, change);
            !is_subset(rrset, stored) || keeps_size && stored != Some(rrset)
        }
        RecordChange::Delete { .. } => false,
    };
    !changes.iter().any(sets) && changes.iter().any(|change| count(after, change) < count(before, change))
}

/// An upper bound on the bytes of the entry's [details](crate::directory::access::details).
fn details_cost(title: &Title, changes: &[RecordChange], signers: &[PublicKey]) -> usize {
    let grants = changes.iter().map(|change| match change {
        RecordChange::Put { name, rrset }
            if RecordKind::of(name, rrset.rtype).is_some_and(RecordKind::is_lasting_grant) =>
        {
            rrset.rdatas().len()
        }
        _ => 0,
    });
    match size_of_val(&signers[1..]) + size_of::<GrantTag>() * grants.sum::<usize>().min(MAX_GRANTS_PER_ENTRY) {
        0 => 0,
        bytes => HISTORY_ENTRY_OVERHEAD / 4 + title.name.as_wire().len() + bytes,
    }
}

/// The bytes of the change's own entry, and of one entry for each record by which an RRset grows.
fn cost(title: &Title, next: &Title, changes: &[RecordChange], event: &Event) -> usize {
    let entry = HISTORY_ENTRY_OVERHEAD + title.name.as_wire().len();
    let removals = changes.iter().map(|change| {
        let added = count(&next.records, change).saturating_sub(count(&title.records, change));
        added * (entry + change.name().as_wire().len())
    });
    entry + codec::encode(event).len() + removals.sum::<usize>()
}
