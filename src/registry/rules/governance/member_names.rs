//! Derives names from the member list, from protocol version 18.
//!
//! A member's *host* is the name in its API address. If that name is in one of the cluster's zones and in no title, the
//! cluster holds it: it has the IP of the member's DNS address, and only the member's link key can order its certificate.
//! A zone's NS records and the CRL URLs name the members too, unless the operators have chosen others.
//!
//! # Invariants
//!
//! * No title changes, and no member gets a record or a certificate within one. The owner hands a host over by releasing
//!   its title, with the usual signatures and delays. A title that ends in another way gives no member a name.
//! * Nobody can register the label of a host, from the member's admission until no certificate refers to the name.
//!   This holds even if consensus time jumps ahead, or the zone is removed and added again.
//! * Members choose their own hosts. So an apex, a reserved label, another member's host and a name in a zone from a
//!   primary are never assigned.
//!
//! [`update`] computes the changes, for execution and for previews alike.

pub(crate) mod change;
pub(crate) mod founding;
pub(crate) mod preview;
pub(crate) mod report;
pub(crate) mod servers;
pub(crate) mod update;

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use super::Member;
use crate::ca::acme::consent;
use crate::ca::authorize::Hostname;
use crate::directory::member_hosts::MemberHosts;
use torrens_core::committee::ReplicaId;
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

/// These types would hide or replace a host's addresses.
pub(super) const REDIRECTING_TYPES: [Rtype; 3] = [Rtype::NS, Rtype::CNAME, Rtype::DNAME];

/// What the state knows of a member's addresses.
struct Peer<'a> {
    id: ReplicaId,
    api: Option<&'a str>,
    host: Option<Name>,
    /// The name by which other replicas dial it.
    link_host: Option<Name>,
    address: Option<IpAddr>,
}

impl<'a> Peer<'a> {
    fn new(member: &'a Member, state: &'a MemberHosts) -> Self {
        let founder = member.founding_seat().and_then(|seat| state.founders.get(seat.index()));
        let first_api = founder.map(|founder| &*founder.api);
        let api = member.http.as_deref().or(first_api);
        Self {
            id: member.peer_id,
            api,
            host: api.and_then(host_of),
            link_host: member.peers.as_deref().or(first_api).and_then(host_of),
            address: member.service.or(founder.map(|founder| founder.dns)).map(|dns| dns.ip().to_canonical()),
        }
    }

    fn uses(&self, name: &Name) -> bool {
        self.host.as_ref() == Some(name) || self.link_host.as_ref() == Some(name)
    }
}

/// The host name in `HOST` or `HOST:PORT`, unless it is an IP address.
pub fn host_of(address: &str) -> Option<Name> {
    if address.parse::<SocketAddr>().is_ok() {
        return None;
    }
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    Name::parse(host, None).ok().filter(|name| !name.is_wildcard() && Hostname::of(name).is_ok())
}

fn host_of_url(url: &str) -> Option<Name> {
    host_of(url.strip_prefix("http://")?.split('/').next()?)
}

fn overlap(a: &Name, b: &Name) -> bool {
    a.is_within(b) || b.is_within(a)
}

fn address_record(address: IpAddr) -> (Rtype, Vec<u8>) {
    match address.to_canonical() {
        IpAddr::V4(address) => (Rtype::A, address.octets().into()),
        IpAddr::V6(address) => (Rtype::AAAA, address.octets().into()),
    }
}

fn has_address<'a>(rrsets: impl IntoIterator<Item = &'a Rrset>, address: IpAddr) -> bool {
    let (rtype, rdata) = address_record(address);
    rrsets.into_iter().any(|rrset| rrset.rtype == rtype && rrset.rdatas().contains(&rdata))
}

/// The hosts that an NS or MX RRset names.
pub(super) fn targets(rrset: Option<&Rrset>) -> BTreeSet<Name> {
    let Some(rrset) = rrset.map(Rrset::to_lowercase) else { return BTreeSet::new() };
    let preference = if rrset.rtype == Rtype::MX { 2 } else { 0 };
    rrset.rdatas().iter().filter_map(|rdata| Name::from_wire(rdata.get(preference..)?).ok()).collect()
}

/// Whether a label with these RRsets serves no other purpose than to name the `hosts`.
fn is_dedicated<'a>(mut rrsets: impl Iterator<Item = &'a (Name, Rtype)>, hosts: &[&Name]) -> bool {
    rrsets.all(|(name, rtype)| {
        let host = name.parent().filter(|_| consent::is_place(name));
        hosts.contains(&host.as_ref().unwrap_or(name)) && !REDIRECTING_TYPES.contains(rtype) && *rtype != Rtype::KEY
    })
}
