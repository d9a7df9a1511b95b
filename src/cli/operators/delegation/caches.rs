//! Works out how long resolvers may hold records that have since been replaced.
//!
//! DNS does not say when a record changed. Each wait therefore starts when this user first sees the new records, which is
//! never too early. The client's state directory keeps those times.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::Zone;
use super::chain::refers;
use super::observe::{Observation, Obstacle, foreign};
use crate::limits::{ASSUMED_DS_TTL, MAX_TTL};
use torrens_client::Client;
use torrens_client::internal::{Delegation, client_state};
use torrens_core::codec;
use torrens_core::crypto::digest::hash;
use torrens_core::time::Timestamp;
use torrens_registry::signing::keyring::{CdsPolicy, Trust};
use torrens_zone::name::Name;

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Caches {
    pub referral: Cached,
    pub ds: Cached,
    /// The DNSKEY RRsets of other providers.
    pub dnskeys: Cached,
    /// Whether the zone had no delegation at first, and no other provider has served it since.
    pub is_new: bool,
    #[serde(default)]
    pub was_delegated: bool,
    /// Whether a move in has settled, and no exit has been declared since.
    #[serde(default)]
    pub has_arrived: bool,
    #[serde(default)]
    pub has_left: bool,
    /// Whether the parent had DS records after the move in, and the zone still wants them.
    #[serde(default)]
    pub was_secure: bool,
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
pub(super) struct Cached {
    /// Of the records at the last observation.
    digest: Option<String>,
    ttl: u32,
    /// When copies with an earlier TTL have expired.
    horizon: Timestamp,
    /// When no cache has other records any more.
    pub settled: Timestamp,
    /// If not, `settled` only allows for a change just before the first observation.
    pub has_changed: bool,
}

impl Cached {
    pub fn observe(&mut self, records: &impl Serialize, ttl: u32, delay: u32, now: Timestamp) {
        let digest = Some(hash("torrens v1 observed records", &[&codec::encode(records)]).to_string());
        if digest != self.digest || ttl != self.ttl {
            let seconds = u64::from(self.ttl.max(ttl).min(MAX_TTL)) + u64::from(delay);
            self.horizon = self.horizon.max(now.later_by(seconds));
        }
        if digest != self.digest {
            (self.settled, self.has_changed) = (self.horizon, self.digest.is_some());
        }
        (self.digest, self.ttl) = (digest, ttl);
    }

    /// When a copy that was fetched until `fetched` has expired. `None` if the records were never observed.
    pub fn expiry(&self, fetched: Timestamp) -> Option<Timestamp> {
        self.digest.is_some().then(|| self.horizon.max(fetched.later_by(u64::from(self.ttl.min(MAX_TTL)))))
    }
}

impl Caches {
    pub fn observe(&mut self, zone: &Zone, seen: &Observation, now: Timestamp) {
        let is_public = zone.goal == Delegation::Public;
        self.has_arrived &= is_public;
        self.has_left &= !is_public;
        self.was_secure &= is_public && zone.keys.cds != CdsPolicy::Delete && zone.keys.policy.trust != Trust::Anchor;
        // A change has not happened until all of the parent's servers show it.
        let [parent] = &seen.parents[..] else { return };
        let delay = zone.keys.policy.propagation_delay;
        self.was_delegated |= !parent.referral.is_empty();
        self.is_new |= self.referral.digest.is_none() && parent.referral.is_empty();
        self.is_new &= parent.referral.is_empty() || parent.referral == seen.wanted && parent.ds.is_empty();
        self.is_new &= foreign(&seen.delegated).is_empty();
        // A resolver may prefer the NS records of the zone itself (RFC 2181 §5.4.1).
        let ns_ttl = seen.delegated.iter().flat_map(|it| &it.copy).map(|it| it.ns_ttl).fold(parent.ns_ttl, u32::max);
        // A provider can also leave by becoming a secondary, under the same name and address.
        self.referral.observe(&(&parent.referral, foreign(&seen.delegated).is_empty()), ns_ttl, delay, now);
        // Just before this user's first look, a move may have removed the DS records, or added to them.
        let mut copies = seen.delegated.iter().flat_map(|it| &it.copy);
        let is_signed = !copies.all(|copy| copy.dnskeys.is_empty() || copy.is_clusters && is_public);
        let own = zone.dnskeys(|key| !key.foreign);
        let own_records = parent.ds.iter().filter(|ds| own.iter().any(|key| refers(&zone.name, ds, key))).count();
        let has_both = (1..parent.ds.len()).contains(&own_records);
        if self.ds.digest.is_none() && (parent.ds.is_empty() && is_signed || has_both) {
            self.ds.ttl = ASSUMED_DS_TTL;
        }
        self.ds.observe(&parent.ds, parent.ds_ttl, delay, now);
        let others = [foreign(&seen.delegated), foreign(&seen.targets)].concat();
        if let Some(ttl) = others.iter().map(|(_, copy)| copy.dnskey_ttl).max() {
            let dnskeys: BTreeSet<_> = others.iter().map(|(_, copy)| &copy.dnskeys).collect();
            self.dnskeys.observe(&dnskeys, ttl, delay, now);
        }
    }

    /// Whether the zone has left, and nothing leads back to the cluster.
    pub fn is_exit_finished(&self, zone: &Zone, seen: &Observation) -> bool {
        self.has_left && !seen.involves_cluster(zone)
    }

    /// Lets `change` update a zone's stored observations. A damaged file only restarts the waits.
    pub fn update<T>(client: &Client, zone: &Name, change: impl FnOnce(&mut Self) -> T) -> Result<T, Obstacle> {
        let file = client.state_file("delegations").ok_or(Obstacle::NoState)?;
        let stored = std::fs::read(&file).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok());
        let mut all: BTreeMap<Name, Self> = stored.unwrap_or_default();
        let mut caches = all.get(zone).cloned().unwrap_or_default();
        let result = change(&mut caches);
        if all.insert(zone.clone(), caches.clone()) != Some(caches) {
            let save = || client_state::save(&file, &serde_json::to_vec(&all)?);
            save().map_err(|_| Obstacle::NoState)?;
        }
        Ok(result)
    }
}
