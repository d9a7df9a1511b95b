//! Merges updates to one title into one operation. This module performs no I/O.
//!
//! Updates are evaluated in arrival order, each against the records that the earlier ones leave. An update therefore
//! gets the result that it would get if they ran one at a time. That result is provisional until the operation commits.
//!
//! The agent itself checks authorization and every rule that depends only on the names in an update, so most invalid
//! updates never enter an operation. If replicas still refuse one, [`Merger`] finds the cause by bisection and evaluates
//! the later updates again.
//!
//! Replicas see only the combined change. So that one update cannot conceal that another is invalid, a batch ends
//! before an update that deletes an RRset set earlier in the batch, and an update that changes a DNAME is never merged.
//! The quota is the exception: it applies to the combined change, so a deletion makes room for the rest of its batch.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::limits::{MAX_MERGED_BYTES, MAX_OPERATION, MAX_SIGNATURES, MAX_STRICT_TRIES, RRSET_OVERHEAD};
use crate::managed::Managed;
use crate::signers::Authority;
use torrens_client::internal::edit::Intent;
use torrens_client::{Refused, came_too_late};
use torrens_core::codec;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::directory::operation::RecordChange;
use torrens_registry::directory::update::{Records, apply, check, names};
use torrens_registry::internal::post_quantum::signature_overhead;
use torrens_registry::protocol::refusal::GROWS_TOO_FAST;
use torrens_zone::case::Case;
use torrens_zone::name::Name;
use torrens_zone::records::{RecordsError, bytes_of, check_relations, check_spelling};
use torrens_zone::rrset::{Rrset, Rtype};
use torrens_zone::update::{Change, Refusal, Update};
use torrens_zone::wire::Rcode;

/// The result of one update.
pub(crate) type Outcome = Result<(), Refusal>;

/// The part of the cluster's state that some updates refer to.
pub(crate) struct Snapshot {
    /// The owners' records at every name in the updates.
    pub records: Records,
    /// The KEY RRset of each title.
    pub owner_keys: Records,
    /// The zone's SOA and NS RRsets, if an update refers to the apex of its zone.
    pub apex: Result<Vec<Rrset>, Refusal>,
    /// What the agent may change in the title, or why it may change nothing.
    pub authority: Result<Authority, Refusal>,
    pub managed: Arc<Managed>,
}

/// One operation, and the results that the first few updates have if it commits.
#[derive(Default)]
pub(crate) struct Batch {
    outcomes: Vec<Outcome>,
    /// Positions in `outcomes` of the updates that change something.
    writers: Vec<usize>,
    changes: BTreeMap<(Name, Rtype), RecordChange>,
    /// Encoded size of `changes`.
    bytes: usize,
    signers: BTreeSet<PublicKey>,
    growth: Growth,
    /// The most demanding intent of the updates that change something.
    intent: Option<Intent>,
}

/// What one valid update does.
#[derive(Default)]
struct Step {
    changes: Vec<RecordChange>,
    signers: BTreeSet<PublicKey>,
    growth: Growth,
    /// Changes that RFC 2136 requires a server to ignore, for the log.
    ignored: Vec<String>,
}

/// A difference in the size of a title.
#[derive(Clone, Copy, Default)]
struct Growth {
    rrsets: isize,
    bytes: isize,
}

/// A size limit that an update has hit.
struct Full {
    measure: fn(Growth) -> isize,
    /// The title cannot grow by more than this.
    headroom: isize,
    refusal: Refusal,
}

/// Divides a fixed list of updates into batches, and learns from the operations that replicas refuse.
#[derive(Default)]
pub(crate) struct Merger {
    /// If nonzero, replicas refuse one of the next so many updates that change something.
    suspects: usize,
    /// Saves an operation for each further update that would hit the same limit.
    full: Option<Full>,
    /// Conflicts since the last accepted batch.
    conflicts: usize,
}

impl Merger {
    /// Evaluates as many of the unanswered `updates` as fit in one operation, and at least one.
    pub fn next_batch<'a>(&self, updates: impl IntoIterator<Item = &'a Update>, mut snapshot: Snapshot) -> Batch {
        let max_writers = match self.suspects {
            // An update to a contested RRset must not hold up those that arrived before it.
            0 if self.conflicts >= MAX_STRICT_TRIES => 1,
            0 => usize::MAX,
            suspects => suspects.div_ceil(2),
        };
        let mut batch = Batch::default();
        for update in updates {
            let step = snapshot.evaluate(update).and_then(|step| self.check_size(&batch, step));
            if let Ok(step) = &step {
                if !step.changes.is_empty() {
                    // A contested removal cannot lose again, unless another kind of update joins it.
                    let is_set_apart = self.conflicts > 0
                        && batch.intent == Some(Intent::Removal)
                        && intent_of(update) != Intent::Removal;
                    if is_set_apart || batch.writers.len() == max_writers || !batch.can_take(step) {
                        break;
                    }
                    batch.add(step);
                    batch.intent = batch.intent.max(Some(intent_of(update)));
                    write(&mut snapshot.records, &step.changes);
                }
                step.ignored.iter().for_each(|what| tracing::warn!("change ignored as RFC 2136 requires: {what}"));
            }
            batch.outcomes.push(step.map(drop));
        }
        batch
    }

    /// Takes the replicas' verdict on a batch. Returns the final results of the first updates, which may be none. The
    /// others must be evaluated again. An empty batch counts as accepted.
    pub fn settle(&mut self, batch: Batch, verdict: Result<(), Refused>) -> Vec<Outcome> {
        let Batch { mut outcomes, writers, growth, .. } = batch;
        let (Err(Refused { code, message }), Some(&first)) = (verdict, writers.first()) else {
            (self.suspects, self.conflicts) = (self.suspects.saturating_sub(writers.len()), 0);
            if let Some(full) = &mut self.full {
                full.headroom -= (full.measure)(growth);
            }
            return outcomes;
        };
        outcomes.truncate(first);
        if came_too_late(&code) {
            self.note_conflict();
        } else if writers.len() > 1 {
            self.suspects = writers.len();
        } else {
            let refusal = Refusal::new(if code == GROWS_TOO_FAST { Rcode::SERVFAIL } else { Rcode::REFUSED }, message);
            self.suspects = 0;
            if let Some(measure) = measure_of(&code).filter(|measure| measure(growth) > 0) {
                self.full = Some(Full { measure, headroom: measure(growth) - 1, refusal: refusal.clone() });
            }
            outcomes.push(Err(refusal));
        }
        outcomes
    }

    /// Another client changed the title, so what was learned about it is outdated.
    pub fn note_conflict(&mut self) {
        *self = Self { conflicts: self.conflicts + 1, ..Self::default() };
    }

    fn check_size(&self, batch: &Batch, step: Step) -> Result<Step, Refusal> {
        match &self.full {
            Some(Full { measure, headroom, refusal }) if measure(batch.growth) + measure(step.growth) > *headroom => {
                Err(refusal.clone())
            }
            _ => Ok(step),
        }
    }
}

fn intent_of(update: &Update) -> Intent {
    if !update.prerequisites.is_empty() {
        Intent::Conditional
    } else if update.changes.iter().all(|change| matches!(change, Change::DeleteRecord { .. })) {
        Intent::Removal
    } else {
        Intent::Change
    }
}

/// How the limit behind this error code measures a title, if it is a size limit.
fn measure_of(code: &str) -> Option<fn(Growth) -> isize> {
    match code {
        "too-many-rrsets" => Some(|growth| growth.rrsets),
        "too-many-bytes" => Some(|growth| growth.bytes),
        GROWS_TOO_FAST => Some(|growth| growth.bytes + growth.rrsets * RRSET_OVERHEAD as isize),
        _ => None,
    }
}

impl Batch {
    pub fn intent(&self) -> Intent {
        self.intent.unwrap_or_default()
    }

    /// Empty if no update changes anything.
    pub fn changes(&self) -> Vec<RecordChange> {
        self.changes.values().cloned().collect()
    }

    pub fn signers(&self) -> Vec<PublicKey> {
        self.signers.iter().copied().collect()
    }

    fn can_take(&self, step: &Step) -> bool {
        if self.writers.is_empty() {
            return true;
        }
        let earlier = |change: &RecordChange| self.changes.get(&change.place());
        let undoes = |change| matches!((earlier(change), change), (Some(_), &RecordChange::Delete { .. }));
        let has_dname = self.changes.values().chain(&step.changes).any(|change| change.place().1 == Rtype::DNAME);
        // An operation carries whole RRsets, so it is cheaper to extend a large one than to send it twice.
        let same_rrsets = step.changes.iter().all(|change| earlier(change).is_some());
        let overhead = || signature_overhead(&Vec::from_iter(&self.signers | &step.signers));
        let max_bytes = if same_rrsets { MAX_OPERATION.saturating_sub(overhead()) / 2 } else { MAX_MERGED_BYTES };
        !has_dname
            && !step.changes.iter().any(undoes)
            && self.bytes_with(step) <= max_bytes
            && self.signers.union(&step.signers).count() <= MAX_SIGNATURES
    }

    fn bytes_with(&self, step: &Step) -> usize {
        let size = |change: &RecordChange| codec::encode(change).len();
        let replaced = step.changes.iter().filter_map(|change| self.changes.get(&change.place()));
        self.bytes + step.changes.iter().map(size).sum::<usize>() - replaced.map(size).sum::<usize>()
    }

    fn add(&mut self, step: &Step) {
        self.writers.push(self.outcomes.len());
        self.bytes = self.bytes_with(step);
        self.changes.extend(step.changes.iter().map(|change| (change.place(), change.clone())));
        self.signers.extend(&step.signers);
        self.growth.rrsets += step.growth.rrsets;
        self.growth.bytes += step.growth.bytes;
    }
}

impl Snapshot {
    fn evaluate(&self, update: &Update) -> Result<Step, Refusal> {
        let names = names(update);
        let mut visible = select(&self.records, names.iter().copied());
        visible.append(&mut select(&self.owner_keys, names.iter().copied()));
        if names.contains(&update.zone) {
            for rrset in self.apex.clone()? {
                visible.entry((update.zone.clone(), rrset.rtype)).or_insert(rrset);
            }
        }
        check(&update.prerequisites, &visible)?;
        if update.changes.is_empty() {
            return Ok(Step::default());
        }
        let authority = self.authority.as_ref().map_err(Refusal::clone)?;
        let mut effect = apply(&update.changes, &update.zone, &visible)?;
        self.managed.protect(&mut effect.changes, &visible);
        let signers = authority.signers(&effect.changes)?;
        let growth = self.validate(&effect.changes).map_err(|error| Refusal::new(Rcode::REFUSED, error.to_string()))?;
        Ok(Step { changes: effect.changes, signers, growth, ignored: effect.ignored })
    }

    /// Applies the replicas' rules to the changed names.
    fn validate(&self, changes: &[RecordChange]) -> Result<Growth, RecordsError> {
        for change in changes {
            if let RecordChange::Put { name, rrset } = change {
                Case::Preserved.check_rrset(name, rrset)?;
                check_spelling(name, rrset)?;
            }
        }
        let size = |records: &Records| (records.len() as isize, records.iter().map(bytes_of).sum::<usize>() as isize);
        let mut records = select(&self.records, changes.iter().map(RecordChange::name));
        let before = size(&records);
        write(&mut records, changes);
        check_relations(&records)?;
        let after = size(&records);
        Ok(Growth { rrsets: after.0 - before.0, bytes: after.1 - before.1 })
    }
}

/// Copies the RRsets at `names`.
fn select<'a>(records: &Records, names: impl Iterator<Item = &'a Name>) -> Records {
    let at = |name: &Name| records.range((name.clone(), Rtype(0))..=(name.clone(), Rtype(u16::MAX)));
    names.flat_map(at).map(|(key, rrset)| (key.clone(), rrset.clone())).collect()
}

pub(crate) fn write(records: &mut Records, changes: &[RecordChange]) {
    for change in changes {
        match change {
            RecordChange::Put { rrset, .. } => records.insert(change.place(), rrset.clone()),
            RecordChange::Delete { .. } => records.remove(&change.place()),
        };
    }
}
