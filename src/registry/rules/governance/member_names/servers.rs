//! Computes the NS records and the CRL URLs that follow the member list.

use std::collections::BTreeSet;

use super::update::{Inputs, Update, addresses_at};
use super::{Peer, targets};
use crate::directory::Directory;
use crate::directory::member_hosts::Role;
use crate::governance::Member;
use crate::governance::crl_urls::CrlUrlsChange;
use torrens_core::committee::ReplicaSet;
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};
use torrens_zone::wire::name_at;

impl Update {
    /// Whether new NS records and URLs may name the member's host. In the cluster's zones, somebody else controls any
    /// name that the member was not assigned.
    fn may_advertise(&self, directory: &Directory, member: &Peer<'_>) -> bool {
        member.host.as_ref().is_none_or(|name| match self.state.hosts.get(name) {
            Some(host) => host.role == Role::Current(member.id),
            None => is_outside(directory, name),
        })
    }

    pub(super) fn follow_name_servers(&mut self, inputs: Inputs<'_>, members: &[Peer<'_>]) {
        let directory = inputs.directory;
        let managed = inputs.previous.map(|previous| {
            let hosts = previous.iter().chain(inputs.members).filter_map(|it| Peer::new(it, &self.state).host);
            hosts.chain(former_hosts(directory)).collect::<BTreeSet<_>>()
        });
        self.state.following_zones.retain(|zone| directory.zones().contains_key(zone));
        self.state.outdated_delegations.retain(|zone| directory.zones().contains_key(zone));
        for zone in self.state.following_zones.clone() {
            let records = &directory.zones()[&zone].records;
            let Some(rrset) = records.get(&Rtype::NS) else { continue };
            let current = targets(Some(rrset));
            let is_lame = |name: &Name| {
                let vacant = self.state.hosts.get(name).filter(|host| matches!(host.role, Role::Vacant | Role::Lapsed));
                vacant.is_some_and(|host| addresses_at(directory, &host.zone, name).is_empty())
            };
            let listed = |it: &Peer<'_>| {
                it.host
                    .clone()
                    .filter(|host| current.contains(host) && !is_lame(host) || self.may_advertise(directory, it))
            };
            let hosts: BTreeSet<Name> = members.iter().filter_map(listed).collect();
            let further = managed.as_ref().map(|managed| &current - managed).unwrap_or_default();
            let wanted = &hosts | &further;
            let Some(first) = hosts.first().filter(|_| wanted != current) else { continue };
            let rdatas = wanted.iter().map(|host| host.as_wire().to_vec()).collect();
            self.edit(&zone, &zone, Rtype::NS, Some(Rrset::new(Rtype::NS, rrset.ttl, rdatas)));
            // Clients send DNS updates to the SOA's primary server (RFC 2136 §4).
            if let Some(soa) = records.get(&Rtype::SOA)
                && let Some(primary) = primary_of(soa).filter(|it| current.contains(it) && !wanted.contains(it))
                && let Some(rest) = soa.rdatas().first().and_then(|rdata| rdata.get(primary.as_wire().len()..))
            {
                let rdata = [first.as_wire(), rest].concat();
                self.edit(&zone, &zone, Rtype::SOA, Some(Rrset::new(Rtype::SOA, soa.ttl, vec![rdata])));
            }
        }
    }

    /// Names f + 1 members. A URL stays while its member does, because each change needs the offline root's signature.
    pub(super) fn follow_crl_urls(&mut self, inputs: Inputs<'_>, members: &[Peer<'_>]) {
        if !self.state.crl_urls_follow {
            return;
        }
        let seats = inputs.committee.ids().zip(members);
        let mut candidates: Vec<_> = seats.filter_map(|(seat, it)| Some((seat, it, crl_url(it.api?)))).collect();
        let position = |url: &String| inputs.crl_urls.iter().position(|current| current == url);
        candidates.sort_by_key(|(.., url)| position(url).unwrap_or(usize::MAX));
        let (mut next, mut named) = (CrlUrlsChange { urls: Vec::new() }, ReplicaSet::EMPTY);
        for (seat, member, url) in candidates {
            if position(&url).is_some()
                || !inputs.committee.is_kernel(named) && self.may_advertise(inputs.directory, member)
            {
                next.urls.push(url);
                if next.check(inputs.max_crl_url_bytes).is_ok() {
                    named.insert(seat);
                } else {
                    next.urls.pop();
                }
            }
        }
        if !next.urls.is_empty() {
            self.crl_urls = next.urls;
        }
    }

    /// The zones whose NS records or glue change.
    pub fn changed_delegations(&self, directory: &Directory) -> Vec<Name> {
        let mut zones = Vec::new();
        for (zone, edits) in self.edits.iter().filter(|(zone, _)| !zone.is_root()) {
            let servers = targets(self.at_apex(directory, zone, Rtype::NS));
            if edits.keys().any(|(name, rtype)| *rtype == Rtype::NS || servers.contains(name)) {
                zones.push(zone.clone());
            }
        }
        zones
    }
}

/// The reserved hosts that no member or newcomer has. They have lost their addresses, or will.
fn former_hosts(directory: &Directory) -> impl Iterator<Item = Name> {
    let hosts = directory.member_hosts().hosts.iter();
    hosts.filter(|(_, host)| !matches!(host.role, Role::Current(_) | Role::InTitle(Some(_)))).map(|it| it.0.clone())
}

/// Whether NS records that name `servers` follow the member list, from protocol version 19. They must name every member,
/// and following must not undo the operators' choice.
pub(crate) fn can_follow(directory: &Directory, servers: Option<&Rrset>, members: &[Member]) -> bool {
    let hosts: Option<BTreeSet<Name>> = members.iter().map(|it| Peer::new(it, directory.member_hosts()).host).collect();
    let servers = targets(servers);
    hosts.is_some_and(|hosts| {
        hosts.is_subset(&servers) && former_hosts(directory).all(|it| hosts.contains(&it) || !servers.contains(&it))
    })
}

pub(super) fn crl_url(api: &str) -> String {
    format!("http://{api}/ca.crl")
}

pub(super) fn is_outside(directory: &Directory, name: &Name) -> bool {
    directory.zone_of_title(name).is_none() && !directory.zones().contains_key(name)
}

/// MNAME (RFC 1035 §3.3.13).
pub(super) fn primary_of(soa: &Rrset) -> Option<Name> {
    name_at(soa.rdatas().first()?, 0).map(|(name, _)| name.as_ref().to_name())
}
