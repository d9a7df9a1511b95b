//! Signs the first version of a large zone in *bulks*: tasks of many signatures each
//! ([`torrens_registry::signing::bulk`]).
//!
//! Nothing is served until the version is complete, and there is no earlier version. Each finished bulk can therefore
//! go straight into the zone and into its final rows. No commit has to write half a million rows, and the RRsets are in
//! memory only once. The SOA record is signed separately and stored last, so rows without one belong to an incomplete
//! first version ([`crate::storage::published`]).

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use super::ZoneMachine;
use super::signing::{Due, Plan, Put, Version, unsigned};
use super::stored::{plan_key, signed_key, version_key};
use crate::limits::{BULK_FROM, BULK_SIGNATURES, MAX_BULKS_AT_ONCE, MAX_ECDSA_TASKS};
use torrens_core::codec;
use torrens_core::crypto::ed25519::Signature;
use torrens_core::rows::{Row, Table};
use torrens_registry::directory::Directory;
use torrens_registry::signing::bulk::Joined;
use torrens_registry::signing::renewal::Renewals;
use torrens_registry::signing::version::VersionPlan;
use torrens_registry::signing::{Scheduler, TaskId};
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;
use torrens_zone::signed::{SignedRrset, SignedZone};

/// Marks an index in [`Table::Version`] as the number of a bulk.
const BULK: u32 = 1 << 30;

/// A first version that is being signed.
pub(super) struct Growing {
    /// The RRsets of the finished bulks.
    zone: SignedZone,
    /// The index in the plan at which each bulk ends. No name is split between bulks.
    ends: Vec<usize>,
    /// The number of bulks that have been opened.
    asked: usize,
    /// The finished signatures, out of `total`.
    signed: usize,
    total: usize,
}

impl Growing {
    /// Returns `None` if the plan has no bulks. `zone` is the part that is already signed.
    pub fn new(plan: &Plan, zone: SignedZone) -> Option<Self> {
        let (mut ends, mut in_last, mut total) = (Vec::new(), 0, 0);
        for (at, put) in plan.puts.iter().enumerate() {
            if in_last >= BULK_SIGNATURES && plan.puts[at - 1].name != put.name {
                ends.push(at);
                in_last = 0;
            }
            in_last += usize::from(put.is_in_bulk());
            total += usize::from(put.is_in_bulk());
        }
        if in_last == 0 {
            ends.pop();
        }
        ends.push(plan.puts.len());
        (total > 0).then_some(Self { zone, ends, asked: 0, signed: 0, total })
    }

    /// Resumes after a restart, and returns the tasks of the bulks that are still open.
    pub fn resume(&mut self, plan: &Plan, asked: BTreeMap<u32, Vec<u8>>) -> Option<Vec<(TaskId, u32)>> {
        while self.asked < self.ends.len() {
            let puts = &plan.puts[self.range(self.asked)];
            let is_signed = |put: &Put| self.zone.rrset(&put.name, put.rrset.rtype).is_some();
            if puts.iter().find(|put| put.is_in_bulk()).is_some_and(is_signed) {
                self.signed += puts.iter().filter(|put| put.is_in_bulk()).count();
            } else if !asked.contains_key(&(BULK | self.asked as u32)) {
                break;
            }
            self.asked += 1;
        }
        asked.into_iter().map(|(index, task)| Some((codec::decode(&task, usize::MAX).ok()?, index))).collect()
    }

    /// Splits the rows of bulks off a version's rows.
    pub fn rows(rows: &mut BTreeMap<u32, Vec<u8>>) -> BTreeMap<u32, Vec<u8>> {
        rows.split_off(&BULK)
    }

    pub fn progress(&self) -> (usize, usize) {
        (self.signed, self.total)
    }

    /// Whether a finished bulk has records at `name`.
    pub fn contains(&self, name: &Name) -> bool {
        self.zone.get(name).is_some() || self.zone.rrset(name, Rtype::NSEC3).is_some()
    }

    /// Removes the bulks before `first_open` from the plan in memory, once they are an eighth of it. The first bulk stays,
    /// because the slot of the SOA record is an index into it.
    fn forget_finished(&mut self, plan: &mut Plan, first_open: usize) {
        let finished = self.ends[0]..self.ends[first_open.saturating_sub(1)];
        if finished.len() > plan.puts.len() / 8 {
            for end in &mut self.ends {
                *end = end.saturating_sub(finished.len()).max(finished.start);
            }
            plan.puts.drain(finished);
            plan.puts.shrink_to_fit();
        }
    }

    fn range(&self, number: usize) -> Range<usize> {
        number.checked_sub(1).map_or(0, |before| self.ends[before])..self.ends[number]
    }
}

impl Put {
    fn is_in_bulk(&self) -> bool {
        matches!(self.signature, Due::Bulk)
    }
}

impl ZoneMachine {
    /// What the zone has in [`Table::Signed`]: the published version, or the finished part of its first one.
    pub(crate) fn into_stored(self) -> SignedZone {
        let growing = self.version.and_then(|version| version.growing);
        growing.map_or_else(|| Arc::unwrap_or_clone(self.published), |growing| growing.zone)
    }

    /// Whether to sign in bulk: only a large first version without ZONEMD.
    pub(super) fn is_signed_in_bulk(&self, plan: &VersionPlan, zonemd: bool) -> bool {
        let due = plan.puts.iter().filter(|put| put.needs_signature);
        self.serial().is_none() && !zonemd && due.count() >= BULK_FROM
    }

    /// Opens further bulks, up to the limit on open ones.
    pub(crate) fn ask_in_bulk(&mut self, scheduler: &mut Scheduler) -> Vec<Row> {
        let mut rows = Vec::new();
        let Some(Version { plan, waiting, growing: Some(growing), .. }) = &mut self.version else { return rows };
        let at_once = if self.keys.uses_ecdsa() { MAX_ECDSA_TASKS / BULK_SIGNATURES } else { MAX_BULKS_AT_ONCE };
        while waiting.len() < at_once && growing.asked < growing.ends.len() {
            let due = plan.puts[growing.range(growing.asked)].iter().filter(|put| put.is_in_bulk());
            let message = |put: &Put| {
                unsigned(&self.apex, self.keys.zone_signer(), self.policy, &put.name, &put.rrset, plan.started).message
            };
            let task = scheduler.open_bulk(&self.keys.zone_signer().label, Joined::new(due.map(message)));
            let task = task.expect("the scheduler was made with the keys of all zones");
            let index = BULK | growing.asked as u32;
            waiting.insert(task, index);
            rows.push(Row::put(Table::Version, version_key(&self.apex, index), codec::encode(&task)));
            growing.asked += 1;
        }
        rows
    }

    /// Takes the signatures of `task`, if it is one of this zone's bulks.
    pub(crate) fn signed_in_bulk(&mut self, task: TaskId, signatures: &[u8]) -> Option<Vec<Row>> {
        let Some(Version { plan, waiting, growing: Some(growing), .. }) = &mut self.version else { return None };
        let index = *waiting.get(&task).filter(|index| **index >= BULK)?;
        waiting.remove(&task);
        let mut rows = vec![Row::delete(Table::Version, version_key(&self.apex, index))];
        let mut signatures = signatures.as_chunks().0.iter().map(|signature| Signature::from_bytes(*signature));
        let range = growing.range((index ^ BULK) as usize);
        for puts in plan.puts[range].chunk_by(|one, other| one.name == other.name) {
            let name = puts[0].name.clone();
            let mut rrsets = Vec::with_capacity(puts.len());
            for put in puts.iter().filter(|put| !matches!(put.signature, Due::Task(_))) {
                let rrsig = put.is_in_bulk().then(|| {
                    growing.signed += 1;
                    let signature = signatures.next().expect("a signature for each message");
                    let unsigned =
                        unsigned(&self.apex, self.keys.zone_signer(), self.policy, &name, &put.rrset, plan.started);
                    unsigned.rrsig_rdata(&signature)
                });
                let signed = SignedRrset { rrset: put.rrset.clone(), rrsig };
                let key = signed_key(&self.apex, &name, signed.rrset.rtype);
                rows.push(Row::put(Table::Signed, key, codec::encode(&signed)));
                rrsets.push(signed);
            }
            growing.zone.put_name(&name, &rrsets);
        }
        let first_open = waiting.values().filter_map(|index| index.checked_sub(BULK)).min();
        growing.forget_finished(plan, first_open.map_or(growing.asked, |number| number as usize));
        Some(rows)
    }

    /// Publishes the first version, if all its signatures are final.
    pub(super) fn publish_grown(&mut self, directory: &Directory) -> Option<Vec<Row>> {
        let is_whole = |version: &mut Version| {
            let is_asked_for = |growing: &Growing| growing.asked == growing.ends.len();
            version.waiting.is_empty() && version.growing.as_ref().is_some_and(is_asked_for)
        };
        let Version { plan, signed, growing, .. } = self.version.take_if(is_whole)?;
        let mut zone = growing?.zone;
        let mut rows = vec![Row::delete(Table::Meta, plan_key(&self.apex))];
        for (index, rrsig) in signed {
            rows.push(Row::delete(Table::Version, version_key(&self.apex, index)));
            let Put { name, rrset, .. } = &plan.puts[index as usize];
            let signed = SignedRrset { rrset: rrset.clone(), rrsig: Some(rrsig) };
            rows.push(Row::put(Table::Signed, signed_key(&self.apex, name, rrset.rtype), codec::encode(&signed)));
            zone.put(name, signed);
        }
        self.unshown = self.unshown_after(&plan.titles);
        self.renewals = Renewals::sharing_names(self.policy, &zone, plan.started, |name| directory.shared_name(name));
        self.published = Arc::new(zone);
        Some(rows)
    }
}
