//! The rule of a working delegation: every server that a resolver can reach validates under each DS RRset that the
//! parent serves.

use std::net::IpAddr;

use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA256, SHA384, digest};

use super::Zone;
use super::caches::Caches;
use super::observe::{Observation, Parent, Server, ZoneCopy, foreign};
use torrens_client::internal::Delegation;
use torrens_registry::signing::keyring::parent::ds_of;
use torrens_zone::name::Name;

/// DS digest types (RFC 4034, RFC 4509, RFC 6605).
const DS_SHA1: u8 = 1;
const DS_SHA256: u8 = 2;
const DS_SHA384: u8 = 4;

/// Why resolvers fail, or no longer reach the cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Fault {
    /// No DS record of `parent` matches a key with which this server signs.
    Bogus { server: Route, parent: Name },
    /// A resolver can get the DNSKEY RRset from `lacking`, and then an answer from `server`.
    MissingKey { server: Route, lacking: Name },
    /// Its signatures have expired. The other servers can still take the next step.
    Expired(Route),
    /// No server in the referral from this server of the parent answers for the zone.
    Lame(Name),
    /// This server of the parent no longer delegates the zone.
    Gone(Name),
    /// The zone had moved in, but is now delegated to this other provider.
    Foreign(Name),
    /// The zone had moved in and was secure, but this server of the parent has no DS record for it.
    Insecure(Name),
}

/// A server, and how a resolver finds it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Route {
    pub host: Name,
    pub address: Option<IpAddr>,
    pub via: Option<Name>,
}

impl Fault {
    /// Whether the last change must be undone before any step is safe.
    pub(super) fn stops_advice(&self) -> bool {
        matches!(self, Self::Bogus { .. } | Self::MissingKey { .. })
    }
}

pub(super) fn fault(zone: &Zone, seen: &Observation, caches: &Caches) -> Option<Fault> {
    if caches.is_exit_finished(zone, seen) {
        return None;
    }
    let mut secure = seen.parents.iter().filter(|parent| !parent.ds.is_empty());
    let invalid = secure.find_map(|parent| invalid_server(zone, seen, parent));
    let lost = || seen.parents.iter().find_map(|parent| lost_delegation(zone, seen, caches, parent));
    let moved = || foreign(&seen.delegated).first().map(|(host, _)| Fault::Foreign((*host).clone()));
    let insecure = || seen.parents.iter().find(|it| it.ds.is_empty() && caches.was_secure);
    let insecure = || insecure().map(|parent| Fault::Insecure(parent.host.clone()));
    invalid.or_else(lost).or_else(|| moved().or_else(insecure).filter(|_| caches.has_arrived))
}

fn invalid_server(zone: &Zone, seen: &Observation, parent: &Parent) -> Option<Fault> {
    let route = |it: &Server| Route { host: it.host.clone(), address: it.address, via: it.via.clone() };
    // A faulty member can replay the cluster's DNSKEY RRset, and must not pass for another provider with it.
    let own = zone.dnskeys(|key| !key.foreign);
    // Validators ignore SHA-1 digests beside stronger ones (RFC 4509 §3).
    let mut records = parent.ds.clone();
    if records.iter().any(|ds| matches!(ds.get(3), Some(&(DS_SHA256 | DS_SHA384)))) {
        records.retain(|ds| ds.get(3) != Some(&DS_SHA1));
    }
    let is_valid = |copy: &ZoneCopy| {
        let is_trusted = |key: &Vec<u8>| lists(&zone.name, &records, key) && (copy.is_clusters || !own.contains(key));
        copy.signers.iter().any(is_trusted) && !copy.zone_signers.is_empty()
    };
    let answering = || seen.reachable.iter().filter_map(|server| Some((server, server.answer()?)));
    if let Some((bogus, _)) = answering().find(|(_, copy)| !is_valid(copy)) {
        return Some(Fault::Bogus { server: route(bogus), parent: parent.host.clone() });
    }
    let missing_key = answering().find_map(|(server, copy)| {
        let mut others = answering().filter(|(_, other)| other.is_clusters != copy.is_clusters);
        // One valid signature suffices (RFC 6840 §5.4).
        let (lacking, _) =
            others.find(|(_, other)| !copy.zone_signers.iter().any(|key| other.dnskeys.contains(key)))?;
        Some(Fault::MissingKey { server: route(server), lacking: lacking.host.clone() })
    });
    missing_key.or_else(|| seen.reachable.iter().find(|it| it.is_expired).map(route).map(Fault::Expired))
}

fn lost_delegation(zone: &Zone, seen: &Observation, caches: &Caches, parent: &Parent) -> Option<Fault> {
    if parent.referral.is_empty() {
        // The cluster's record of the DS RRset also serves an operator who has never seen the delegation.
        let had_ds = zone.goal == Delegation::Public && zone.keys.parent_ds.iter().flatten().next().is_some();
        return (caches.was_delegated || had_ds).then(|| Fault::Gone(parent.host.clone()));
    }
    let mut delegated = seen.delegated.iter().filter(|it| parent.referral.contains_key(&it.host));
    delegated.all(|it| it.copy.is_none() && !it.is_expired).then(|| Fault::Lame(parent.host.clone()))
}

pub(super) fn lists(zone: &Name, records: &[Vec<u8>], key: &[u8]) -> bool {
    records.iter().any(|ds| refers(zone, ds, key))
}

/// For an unknown digest type, the key tag and the algorithm decide.
pub(super) fn refers(zone: &Name, ds: &[u8], key: &[u8]) -> bool {
    let Some(([signer @ .., digest_type], value)) = ds.split_first_chunk::<4>() else { return false };
    let algorithm = match *digest_type {
        DS_SHA1 => Some(&SHA1_FOR_LEGACY_USE_ONLY),
        DS_SHA256 => Some(&SHA256),
        DS_SHA384 => Some(&SHA384),
        _ => None,
    };
    ds_of(zone, key).starts_with(signer)
        && algorithm.is_none_or(|algorithm| digest(algorithm, &[zone.as_wire(), key].concat()).as_ref() == value)
}
