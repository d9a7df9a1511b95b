//! Versions from a primary that wait before the cluster adopts them, from protocol version 15.
//!
//! A version that f + 1 replicas have transferred is *pending* while either of these is true:
//!
//! * It removes more records than the zone's [`PrimaryPolicy`] allows. Records are counted per RRset, so a changed
//!   value is not a removal, and records that are added elsewhere do not offset one.
//! * At least f + 1 replicas have a check command for the zone and have not reported that the version passed it.
//!
//! The version is *held* if it removes too much or f + 1 checks have failed. It is adopted when it is no longer pending,
//! or when a quorum of operators releases it by its id.
//!
//! # Why f + 1
//!
//! If f + 1 correct replicas' checks fail, the version is never adopted without a release, however slow they are: a
//! missing result blocks like a failure, and no timeout exists. If all correct replicas' checks pass, the version is
//! adopted whatever f Byzantine or crashed replicas report. A lower threshold would let one replica freeze the zone.
//! Replicas announce their check commands in advance, so a zone without any waits for nothing.
//!
//! # Later versions
//!
//! Every version is compared with the last adopted one, and adopting any version discards all pending ones. A new
//! pending version replaces the earlier ones, with two exceptions that keep a busy primary from starving the zone: the
//! oldest version that is still being checked, and versions that open proposals release. Of those, each author's newest
//! counts, and the f + 1 authors with the most approvals keep theirs. One of them is correct, so f members cannot displace
//! every version that the others want to release. A zone thus has at most f + 3 pending versions.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::Changes;
use super::policy::{DEFAULT, PrimaryPolicy};
use crate::directory::state::Directory;
use crate::limits::CHANGE_PART;
use torrens_core::codec;
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};
use torrens_core::crypto::digest::Digest;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_state::membership::SeatMap;
use torrens_zone::name::Name;

/// Key prefixes of rows in [`Table::Meta`]. The zone's name follows the first two, and a version's id the third.
const POLICY_ROW: &[u8] = b"primary/policy/";
const HOLDS_ROW: &[u8] = b"primary/holds/";
const PART_ROW: &[u8] = b"primary/part/";

/// The policies and holds of all zones that come from primaries. Cheap to clone.
#[derive(Clone, PartialEq, Default, Debug)]
pub(in crate::directory) struct Primaries {
    policies: Arc<BTreeMap<Name, PrimaryPolicy>>,
    holds: Arc<BTreeMap<Name, Holds>>,
}

/// One zone's pending versions, and the state that decides them.
#[derive(Clone, PartialEq, Default, Debug, Serialize, Deserialize)]
pub struct Holds {
    /// The replicas that have a check command for the zone.
    checkers: ReplicaSet,
    /// The serial from which the primary may restart, until a version is adopted.
    reset: Option<u32>,
    /// Oldest first.
    pending: Vec<Pending>,
}

static NO_HOLDS: Holds = Holds { checkers: ReplicaSet::EMPTY, reset: None, pending: Vec::new() };

/// A version that is not adopted yet.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Pending {
    /// Identifies the changes and the version that they apply to.
    pub id: Digest,
    /// The primary's serial.
    pub serial: u32,
    pub since: Timestamp,
    /// The removed records and the zone's records, if that exceeded the policy when the version arrived.
    removal: Option<(u64, u64)>,
    /// Each replica's latest result: why its check failed, or `None` if it passed.
    results: BTreeMap<ReplicaId, Option<String>>,
    /// The number of rows that store `changes`.
    parts: u32,
    #[serde(skip)]
    changes: Arc<Changes>,
}

/// An open proposal to release a version.
#[doc(hidden)]
pub struct Release {
    pub version: Digest,
    pub author: ReplicaId,
    pub approvals: usize,
}

/// The pending versions that stay because of `releases`.
fn proposed(pending: &[Pending], releases: &[Release], committee: &Committee) -> Vec<Digest> {
    let mut newest = BTreeMap::new();
    for release in releases {
        if let Some(index) = pending.iter().position(|version| version.id == release.version) {
            let best = newest.entry(release.author).or_insert((index, release.approvals));
            *best = (index, release.approvals).max(*best);
        }
    }
    let mut ranked: Vec<_> = newest.into_iter().collect();
    ranked.sort_by_key(|&(_, (index, approvals))| Reverse((approvals, index)));
    let (mut authors, mut kept) = (ReplicaSet::EMPTY, Vec::new());
    for (author, (index, _)) in ranked {
        if committee.is_kernel(authors) {
            break;
        }
        authors.insert(author);
        kept.push(pending[index].id);
    }
    kept
}

/// What keeps a pending version from being adopted.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct Obstacles {
    /// The removed records and the zone's records, if that exceeds the policy.
    pub removal: Option<(u64, u64)>,
    pub failed: BTreeMap<ReplicaId, String>,
    /// The replicas whose results are missing.
    pub awaited: ReplicaSet,
}

impl Obstacles {
    /// Whether the version is held, and not just waiting for results.
    pub fn is_held(&self, committee: &Committee) -> bool {
        self.removal.is_some() || committee.is_kernel(self.failed.keys().copied().collect())
    }

    /// Whether the version can be adopted without a release.
    pub fn is_clear(&self, committee: &Committee) -> bool {
        self.removal.is_none() && !committee.is_kernel(self.awaited.union(self.failed.keys().copied().collect()))
    }

    /// One clause for each obstacle.
    pub fn reasons(&self) -> Vec<String> {
        let removal = self.removal.map(|(removed, total)| format!("it removes {removed} of {total} records"));
        let failed = self.failed.iter().map(|(id, why)| format!("the check of replica {} failed ({why})", id.0));
        let awaited = self.awaited.iter().map(|id| format!("replica {} has not checked it yet", id.0));
        removal.into_iter().chain(failed).chain(awaited).collect()
    }
}

impl Pending {
    pub fn changes(&self) -> &Changes {
        &self.changes
    }

    /// Whether the version passed the check of `replica`, or `None` if it has not reported.
    pub fn passed(&self, replica: ReplicaId) -> Option<bool> {
        self.results.get(&replica).map(Option::is_none)
    }

    fn part_keys(&self) -> impl Iterator<Item = Vec<u8>> + use<> {
        let id = self.id;
        (0..self.parts).map(move |index| [PART_ROW, &id.0, &index.to_be_bytes()].concat())
    }
}

impl Holds {
    pub fn checkers(&self) -> ReplicaSet {
        self.checkers
    }

    /// Oldest first.
    pub fn pending(&self) -> &[Pending] {
        &self.pending
    }

    pub fn find(&self, id: &Digest) -> Option<&Pending> {
        self.pending.iter().find(|version| version.id == *id)
    }

    /// The serial that the next version must exceed, if it is not that of the adopted version.
    pub fn baseline(&self) -> Option<u32> {
        self.pending.last().map(|version| version.serial).or(self.reset.map(|first| first.wrapping_sub(1)))
    }
}

impl Directory {
    /// The settings of a zone that comes from a primary.
    pub fn primary_policy(&self, zone: &Name) -> &PrimaryPolicy {
        self.primaries.policies.get(zone).unwrap_or(&DEFAULT)
    }

    #[doc(hidden)]
    pub fn set_primary_policy(&mut self, zone: &Name, policy: PrimaryPolicy) -> Row {
        let row = Row::put(Table::Meta, [POLICY_ROW, zone.as_wire()].concat(), codec::encode(&policy));
        Arc::make_mut(&mut self.primaries.policies).insert(zone.clone(), policy);
        row
    }

    pub fn holds(&self, zone: &Name) -> &Holds {
        self.primaries.holds.get(zone).unwrap_or(&NO_HOLDS)
    }

    /// Unstable: whether neither the zones nor their holds were modified since `earlier` was cloned from this directory.
    #[doc(hidden)]
    pub fn shares_holds_with(&self, earlier: &Self) -> bool {
        Arc::ptr_eq(&self.primaries.holds, &earlier.primaries.holds) && std::ptr::eq(self.zones(), earlier.zones())
    }

    /// What keeps `version` from being adopted under the zone's current policy and check commands.
    pub fn obstacles(&self, zone: &Name, version: &Pending) -> Obstacles {
        let (policy, checkers) = (self.primary_policy(zone), self.holds(zone).checkers);
        let failure = |id: ReplicaId| Some((id, version.results.get(&id)?.clone()?));
        Obstacles {
            removal: version.removal.filter(|&(removed, total)| !policy.allows_removal(removed, total)),
            failed: checkers.iter().filter_map(failure).collect(),
            awaited: checkers.difference(version.results.keys().copied().collect()),
        }
    }

    /// Makes a valid version pending unless it can be adopted at once, and returns whether it did. `releases` are the
    /// open proposals to release a version.
    #[doc(hidden)]
    pub fn defer_version(
        &mut self,
        zone: &Name,
        (id, serial, changes): (Digest, u32, Changes),
        (committee, now): (&Committee, Timestamp),
        releases: &[Release],
        rows: &mut Vec<Row>,
    ) -> bool {
        let (removal, results) = (self.excessive_removal(zone, &changes), BTreeMap::new());
        let mut version = Pending { id, serial, since: now, removal, results, parts: 0, changes: Arc::new(changes) };
        if self.obstacles(zone, &version).is_clear(committee) {
            return false;
        }
        let bytes = version.changes.to_bytes();
        version.parts = bytes.len().div_ceil(CHANGE_PART) as u32;
        let parts = version.part_keys().zip(bytes.chunks(CHANGE_PART));
        rows.extend(parts.map(|(key, part)| Row::put(Table::Meta, key, part.to_vec())));

        let earlier = &self.holds(zone).pending;
        let being_checked = earlier.iter().find(|it| !self.obstacles(zone, it).is_held(committee)).map(|it| it.id);
        let kept: Vec<Digest> = being_checked.into_iter().chain(proposed(earlier, releases, committee)).collect();
        self.edit_holds(zone, rows, |holds| {
            holds.pending.retain(|it| kept.contains(&it.id));
            holds.pending.push(version);
        });
        true
    }

    /// The removed records and the zone's records, if `changes` remove more than the policy allows.
    fn excessive_removal(&self, zone: &Name, changes: &Changes) -> Option<(u64, u64)> {
        let (policy, removed) = (self.primary_policy(zone), changes.removed_records(self, zone));
        let (mut rrsets, mut total) = (self.content(zone), 0);
        // Counting stops as soon as the zone is known to be large enough.
        while !policy.allows_removal(removed, total) {
            let Some((_, rrset)) = rrsets.next() else { return Some((removed, total)) };
            total += rrset.rdatas().len() as u64;
        }
        None
    }

    /// Discards the zone's pending versions. If `reset` is given, the primary may restart from that serial.
    #[doc(hidden)]
    pub fn clear_holds(&mut self, zone: &Name, reset: Option<u32>, rows: &mut Vec<Row>) {
        self.edit_holds(zone, rows, |holds| (holds.pending, holds.reset) = (Vec::new(), reset));
    }

    #[doc(hidden)]
    pub fn discard_pending(&mut self, zone: &Name, id: &Digest, rows: &mut Vec<Row>) {
        self.edit_holds(zone, rows, |holds| holds.pending.retain(|version| version.id != *id));
    }

    /// Records whether `replica` has a check command for the zone.
    #[doc(hidden)]
    pub fn set_checker(&mut self, zone: &Name, replica: ReplicaId, has_check: bool, rows: &mut Vec<Row>) {
        self.edit_holds(zone, rows, |holds| {
            holds.checkers.remove(replica);
            if has_check {
                holds.checkers.insert(replica);
            }
        });
    }

    /// Records the result of a replica's check, if the version is still pending.
    #[doc(hidden)]
    pub fn set_check_result(
        &mut self,
        (zone, id): (&Name, &Digest),
        replica: ReplicaId,
        failure: Option<String>,
        rows: &mut Vec<Row>,
    ) {
        self.edit_holds(zone, rows, |holds| {
            if let Some(version) = holds.pending.iter_mut().find(|version| version.id == *id) {
                version.results.insert(replica, failure);
            }
        });
    }

    /// Moves check commands and results to their members' next seats. If the zone has any check command, newcomers count as
    /// having one until they deny it. Otherwise a change of members could release a version before they have checked it.
    #[doc(hidden)]
    pub fn change_checker_seats(&mut self, zone: &Name, seats: &SeatMap, rows: &mut Vec<Row>) {
        self.edit_holds(zone, rows, |holds| {
            if !holds.checkers.is_empty() {
                holds.checkers = seats.map_set(holds.checkers).union(seats.newcomers());
            }
            holds.pending.iter_mut().for_each(|version| seats.remap(&mut version.results));
        });
    }

    /// Deletes the policy and holds of a zone that leaves the cluster.
    #[doc(hidden)]
    pub fn forget_primary(&mut self, zone: &Name, rows: &mut Vec<Row>) {
        self.edit_holds(zone, rows, |holds| *holds = Holds::default());
        if Arc::make_mut(&mut self.primaries.policies).remove(zone).is_some() {
            rows.push(Row::delete(Table::Meta, [POLICY_ROW, zone.as_wire()].concat()));
        }
    }

    /// Applies `edit`, and appends the rows that changed. Empty holds have no row.
    fn edit_holds(&mut self, zone: &Name, rows: &mut Vec<Row>, edit: impl FnOnce(&mut Holds)) {
        let before = self.holds(zone);
        let mut after = before.clone();
        edit(&mut after);
        let value = codec::encode(&after);
        if value == codec::encode(before) {
            return;
        }
        let discarded = before.pending.iter().filter(|version| after.find(&version.id).is_none());
        rows.extend(discarded.flat_map(Pending::part_keys).map(|key| Row::delete(Table::Meta, key)));
        let (key, all) = ([HOLDS_ROW, zone.as_wire()].concat(), Arc::make_mut(&mut self.primaries.holds));
        if after == NO_HOLDS {
            all.remove(zone);
            rows.push(Row::delete(Table::Meta, key));
        } else {
            all.insert(zone.clone(), after);
            rows.push(Row::put(Table::Meta, key, value));
        }
    }

    /// Loads the policies and holds from the rows of [`Table::Meta`]. Returns `None` if one is missing or damaged.
    #[doc(hidden)]
    pub fn load_primaries(&mut self, meta: &BTreeMap<Vec<u8>, Vec<u8>>) -> Option<()> {
        for (key, value) in meta {
            if let Some(zone) = key.strip_prefix(POLICY_ROW) {
                let policy = codec::decode(value, usize::MAX).ok()?;
                Arc::make_mut(&mut self.primaries.policies).insert(Name::from_wire(zone).ok()?, policy);
            } else if let Some(zone) = key.strip_prefix(HOLDS_ROW) {
                let mut holds: Holds = codec::decode(value, usize::MAX).ok()?;
                for version in &mut holds.pending {
                    let parts: Option<Vec<&[u8]>> = version.part_keys().map(|key| Some(&meta.get(&key)?[..])).collect();
                    version.changes = Arc::new(Changes::from_bytes(&parts?.concat()).ok()?);
                }
                Arc::make_mut(&mut self.primaries.holds).insert(Name::from_wire(zone).ok()?, holds);
            }
        }
        Some(())
    }
}
