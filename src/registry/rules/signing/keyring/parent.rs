//! What the ring knows about the zone's DS RRset at the parent.
//!
//! A replica reports the RRset when all of the parent's servers return the same one. The ring accepts an RRset that a
//! quorum has reported. Of their TTLs it takes the largest that f + 1 replicas reach, so that Byzantine replicas can
//! neither shorten nor lengthen the wait. Reports name a *request* number, which advances whenever the ring wants a
//! different DS RRset, so that an earlier observation cannot complete a later step.
//!
//! The parent's responses are not authenticated, and a replica reports nothing while a server is unreachable. When the
//! wait for a reported RRset ends, a quorum must therefore report it again before a key is removed.
//!
//! The ring also accepts an RRset that operators confirm by proposal, and one that the cluster publishes itself.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256, Sha384};

use super::{CdsPolicy, Key, KeyRing, SEP, State, Timer, Trust};
use crate::limits::{ASSUMED_DS_TTL, MAX_DS_BYTES, MAX_DS_RECORDS, MAX_TTL};
use crate::signing::rrsig::key_tag;
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;

/// DS digest types (RFC 4509, RFC 6605).
const SHA256: u8 = 2;
const SHA384: u8 = 4;

/// A DS RRset at the parent. It is empty for an insecure delegation.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DsSet {
    ttl: u32,
    records: Vec<Vec<u8>>,
}

impl DsSet {
    /// A TTL above [`MAX_TTL`] is lowered to that, as resolvers do.
    pub fn new(ttl: u32, mut records: Vec<Vec<u8>>) -> Self {
        records.sort();
        records.dedup();
        Self { ttl: ttl.min(MAX_TTL), records }
    }

    pub fn ttl(&self) -> u32 {
        self.ttl
    }

    /// RDATA in canonical order.
    pub fn records(&self) -> &[Vec<u8>] {
        &self.records
    }

    /// Whether it is in canonical form and within the limits. Decoding does not ensure that.
    pub fn is_valid(&self) -> bool {
        self.ttl <= MAX_TTL
            && self.records.len() <= MAX_DS_RECORDS
            && self.records.is_sorted_by(|a, b| a < b)
            && self.records.iter().all(|rdata| (5..=MAX_DS_BYTES).contains(&rdata.len()))
    }

    /// Whether a record certainly refers to this key.
    fn lists(&self, apex: &Name, dnskey: &[u8]) -> bool {
        self.records.contains(&ds_of(apex, dnskey)) || self.records.contains(&ds::<Sha384>(apex, dnskey, SHA384))
    }

    /// Whether a record refers to this key, or has its tag and algorithm and a digest type that cannot be checked.
    pub(super) fn may_list(&self, apex: &Name, dnskey: &[u8]) -> bool {
        let [high, low] = key_tag(dnskey).to_be_bytes();
        let is_unchecked = |rdata: &Vec<u8>| {
            rdata.starts_with(&[high, low, dnskey[3]]) && !matches!(rdata.get(3), Some(&(SHA256 | SHA384)))
        };
        self.lists(apex, dnskey) || self.records.iter().any(is_unchecked)
    }
}

/// DS or CDS RDATA with a SHA-256 digest (RFC 4034 §5.1.4) for well-formed DNSKEY RDATA.
pub fn ds_of(apex: &Name, dnskey: &[u8]) -> Vec<u8> {
    ds::<Sha256>(apex, dnskey, SHA256)
}

fn ds<D: Digest>(apex: &Name, dnskey: &[u8], digest_type: u8) -> Vec<u8> {
    let digest = D::new().chain_update(apex.as_wire()).chain_update(dnskey).finalize();
    let algorithm = dnskey.get(3).copied().unwrap_or(0);
    [&key_tag(dnskey).to_be_bytes()[..], &[algorithm, digest_type], &digest[..]].concat()
}

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub(super) struct Parent {
    request: u64,
    /// Each replica's latest report for this request, and when it made it.
    reports: BTreeMap<ReplicaId, (DsSet, Timestamp)>,
    /// The RRset that was last accepted, and the request for which it was.
    accepted: Option<(DsSet, u64)>,
    /// Whether that RRset came from reports.
    is_reported: bool,
    /// Whether the wait for a reported RRset has ended, and none has been accepted since.
    pub needs_recheck: bool,
    /// Runs while caches may hold a DS for one of the cluster's keys, after the parent has removed the last one.
    pub former_ds: Option<Timer>,
    /// Since when the ring has been waiting for the parent to change the RRset, or for the recheck.
    pub pending_since: Option<Timestamp>,
}

impl Parent {
    pub fn observe_again(&mut self) {
        self.request += 1;
        self.reports.clear();
    }

    /// Called when the timer of a DS record has expired.
    pub fn on_wait_ended(&mut self) {
        if self.is_reported {
            self.needs_recheck = true;
            self.observe_again();
        }
    }

    /// Whether the keys' DS states alone decide if a key can be removed.
    pub fn is_settled(&self) -> bool {
        !self.needs_recheck && self.former_ds.is_none()
    }

    pub fn accepted(&self) -> Option<&DsSet> {
        self.accepted.as_ref().map(|(set, _)| set)
    }

    /// Whether the parent has been seen without DS records since the ring last asked for a change.
    fn is_seen_empty(&self) -> bool {
        self.accepted.as_ref().is_some_and(|(set, request)| set.records.is_empty() && *request == self.request)
    }

    /// The RRset that f + 1 replicas report, or else the accepted one. That suffices for a warning, but not for a step.
    pub fn observed(&self, committee: &Committee) -> Option<&DsSet> {
        let is_confirmed = |set: &&DsSet| {
            let alike = self.reports.iter().filter(|(_, (other, _))| other.records == set.records);
            committee.is_kernel(alike.map(|(replica, _)| *replica).collect())
        };
        let newest = self.reports.values().filter(|(set, _)| is_confirmed(&set)).max_by_key(|(_, made)| *made);
        newest.map(|(set, _)| set).or(self.accepted())
    }

    pub fn reporters(&self) -> impl Iterator<Item = ReplicaId> {
        self.reports.keys().copied()
    }
}

impl Key {
    pub(super) fn is_entry_point(&self) -> bool {
        self.rdata[1] & SEP != 0
    }
}

impl KeyRing {
    /// Whether the DS RRset matters. Whatever the policy says, it does if the parent is known to list one of the keys.
    pub(super) fn needs_parent(&self) -> bool {
        let is_deleted = self.cds == CdsPolicy::Delete && self.parent.is_seen_empty();
        self.policy.trust != Trust::Anchor && !is_deleted || self.parent_lists_own_key()
    }

    pub(super) fn parent_lists_own_key(&self) -> bool {
        self.parent.accepted().is_some_and(|set| self.own().any(|key| set.may_list(&self.apex, &key.rdata)))
    }

    /// Whether `set` lists a key that signs the DNSKEY RRset.
    pub(super) fn is_validated_by(&self, set: &DsSet) -> bool {
        self.own().any(|key| key.dnskey.is_present() && !key.is_revoked() && set.lists(&self.apex, &key.rdata))
    }

    /// The number that reports must name.
    pub fn request(&self) -> u64 {
        self.parent.request
    }

    /// Since when the ring has been waiting for the parent to change the DS RRset.
    pub fn waits_for_parent(&self) -> Option<Timestamp> {
        self.parent.pending_since
    }

    /// Whether a report that a replica made at `made` is valid and new.
    pub fn needs_report(&self, replica: ReplicaId, request: u64, set: &DsSet, made: Timestamp) -> bool {
        let is_new = self.parent.reports.get(&replica).is_none_or(|(known, at)| known != set && *at < made);
        request == self.parent.request && set.is_valid() && is_new
    }

    /// Counts a replica's report of the RRset that the parent's servers return. It has passed [`Self::needs_report`].
    pub fn on_report(
        &mut self,
        replica: ReplicaId,
        made: Timestamp,
        set: DsSet,
        committee: &Committee,
        now: Timestamp,
    ) {
        self.parent.reports.insert(replica, (set.clone(), made));
        let alike = self.parent.reports.iter().filter(|(_, (other, _))| other.records == set.records);
        let mut ttls: Vec<(u32, ReplicaId)> = alike.map(|(replica, (other, _))| (other.ttl, *replica)).collect();
        if !committee.is_quorum(ttls.iter().map(|(_, replica)| *replica).collect()) {
            return;
        }
        ttls.sort_unstable();
        let mut reached = ReplicaSet::EMPTY;
        let kernel = ttls.into_iter().rev().find(|(_, replica)| {
            reached.insert(*replica);
            committee.is_kernel(reached)
        });
        if let Some((ttl, _)) = kernel {
            self.accept(DsSet { ttl, ..set }, true, now);
        }
    }

    /// Discards the reports, because the members or their quorums have changed. Replicas then repeat theirs.
    pub fn forget_reports(&mut self) {
        self.parent.reports.clear();
    }

    /// Whether [`Self::on_parent_serves`] has already seen `set` since the ring last asked for a change.
    pub fn knows_parent_serves(&self, set: &DsSet) -> bool {
        self.parent.accepted.as_ref().is_some_and(|(known, request)| known == set && *request == self.parent.request)
    }

    /// Accepts from a trusted source that all of the parent's servers return `set`.
    pub fn on_parent_serves(&mut self, set: DsSet, now: Timestamp) {
        self.accept(set, false, now);
    }

    /// Whether `set` has a change that the ring is waiting for.
    pub(super) fn is_progress(&self, set: &DsSet) -> bool {
        self.keys.iter().any(|key| match key.ds {
            State::Introducing(None) => set.lists(&self.apex, &key.rdata),
            State::Withdrawing(None) => !set.may_list(&self.apex, &key.rdata),
            _ => false,
        })
    }

    /// If the parent undoes a change, the wait for it starts again.
    fn accept(&mut self, set: DsSet, is_reported: bool, now: Timestamp) {
        if self.knows_parent_serves(&set) {
            return;
        }
        // Caches hold the RRset from before a change, which the ring may never have seen.
        let is_deletion = self.awaits_ds_deletion() && set.records.is_empty();
        let unseen_ttl = if is_deletion || self.is_progress(&set) { ASSUMED_DS_TTL } else { 0 };
        let previous = self.parent.accepted().filter(|previous| !is_deletion || !previous.records.is_empty());
        let ttl = previous.map_or(unseen_ttl, DsSet::ttl).max(set.ttl);
        self.cached.ds = self.cached.ds.max(now.later_by(ttl.into()));
        let (seconds, is_alone) = (self.wait_for(self.cached.ds, now), self.keys.len() == 1);
        for key in &mut self.keys {
            // An insecure delegation of a zone with one key is the operators' choice.
            if key.is_wanted && key.ds.is_present() && !(is_alone && key.ds == State::Propagated) {
                if set.lists(&self.apex, &key.rdata) {
                    key.ds.start(seconds, now);
                } else {
                    key.ds = State::Introducing(None);
                }
            } else if !key.is_wanted && !key.ds.is_present() {
                if set.may_list(&self.apex, &key.rdata) {
                    key.ds = State::Withdrawing(None);
                } else {
                    key.ds.start(seconds, now);
                }
            }
        }
        let listed_own_key = self.parent_lists_own_key();
        self.parent.accepted = Some((set, self.parent.request));
        (self.parent.is_reported, self.parent.needs_recheck) = (is_reported, false);
        if is_deletion || listed_own_key && !self.parent_lists_own_key() {
            self.parent.former_ds = Some(Timer::new(seconds, now));
        }
    }

    /// DNSKEY RDATA of the keys that the parent should list now. Without a parent, those are the keys that are trusted.
    pub fn entry_points(&self) -> Vec<Vec<u8>> {
        let has_ds = self.keys.iter().any(|key| key.ds.is_present());
        let listed = |key: &&Key| if has_ds { key.ds.is_present() } else { key.is_own() && key.rrsig.is_present() };
        self.keys.iter().filter(listed).map(|key| key.rdata.clone()).collect()
    }
}
