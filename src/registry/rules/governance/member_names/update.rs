//! Computes which member has which host, and the hosts' address records.

use std::collections::BTreeSet;

use super::servers::primary_of;
use super::{Peer, address_record, has_address, host_of, host_of_url, overlap, targets};
use crate::ca::certificate::crl_urls_of;
use crate::directory::Directory;
use crate::directory::decide::pass::is_reserved;
use crate::directory::member_hosts::{ADDRESS_TYPES, Host, MemberHosts, RecordEdits, Role};
use crate::directory::primary::ZoneSource;
use crate::directory::rules::WITH_MEMBER_NAMES;
use crate::directory::state::ZoneRegistry;
use crate::governance::Member;
use crate::governance::authorities::AuthoritySet;
use crate::limits::{MAX_CERTIFICATE_DAYS, MAX_MEMBER_HOSTS, MEMBER_ADDRESS_TTL};
use torrens_core::committee::Committee;
use torrens_core::internal::FixedBug;
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;
use torrens_zone::prefix::Titles;
use torrens_zone::rrset::{Rrset, Rtype};

const LONGEST_CERTIFICATE_S: u64 = MAX_CERTIFICATE_DAYS as u64 * 86_400;

/// The state that the names follow.
#[derive(Clone, Copy)]
pub struct Inputs<'a> {
    pub directory: &'a Directory,
    pub committee: &'a Committee,
    /// By seat.
    pub members: &'a [Member],
    pub joining: &'a [Member],
    /// The members when the NS records last followed them. Any other server in those records is a *further server*, and
    /// stays. With `None`, the records name only members.
    pub previous: Option<&'a [Member]>,
    pub crl_urls: &'a [String],
    pub max_crl_url_bytes: usize,
    pub authorities: &'a AuthoritySet,
    pub now: Timestamp,
    /// The earliest time to which `recover-time` can return. Names become free by this time, because `now` may be ahead
    /// and a registration cannot be undone.
    pub irrevocable: Timestamp,
}

/// What has to change. Once it is applied, the same members yield no further change.
pub struct Update {
    pub state: MemberHosts,
    pub edits: RecordEdits,
    pub crl_urls: Vec<String>,
    /// The hosts that their members lose.
    pub revoked: Vec<Name>,
}

/// Where a host is, if its zone can have the operators' records there.
pub(super) struct Location<'a> {
    zone: &'a ZoneRegistry,
    /// The ancestor directly below the apex.
    pub label: Name,
}

impl<'a> Location<'a> {
    pub fn of(directory: &'a Directory, host: &Name) -> Option<Self> {
        let zone = directory.zone_of_title(host).filter(|_| directory.zone_beneath(host).is_none())?;
        let has_names = zone.source == ZoneSource::Titles && directory.titles_of(&zone.apex) == Titles::Names;
        Some(Self { zone, label: host.suffix(zone.apex.label_count() + 1).filter(|_| has_names)? })
    }

    pub fn is_reserved(&self, directory: &Directory) -> bool {
        is_reserved(directory, self.zone, &self.label, WITH_MEMBER_NAMES)
    }
}

/// Whether an [`Update`] is due without any proposal: a host's title has ended, or a name may have become free.
pub fn is_due(directory: &Directory, irrevocable: Timestamp) -> bool {
    directory.member_hosts().hosts.iter().any(|(name, host)| {
        let has_title = || directory.title_in(&host.zone, name).is_some_and(|title| title.is_held());
        host.free_at.is_some_and(|at| at <= irrevocable) || matches!(host.role, Role::InTitle(_)) && !has_title()
    })
}

impl Update {
    pub fn new(inputs: Inputs<'_>) -> Self {
        let (directory, before) = (inputs.directory, inputs.directory.member_hosts());
        let peers: Vec<_> = inputs.members.iter().chain(inputs.joining).map(|it| Peer::new(it, before)).collect();
        let members = &peers[..inputs.members.len()];
        let (state, crl_urls) = (before.clone(), inputs.crl_urls.to_vec());
        let mut update = Self { state, edits: RecordEdits::new(), crl_urls, revoked: Vec::new() };
        update.follow_zones(directory);
        update.assign_hosts(directory, &peers);
        update.follow_name_servers(inputs, members);
        update.follow_crl_urls(inputs, members);
        update.follow_addresses(directory, &peers);
        update.free_unused(inputs, &peers);
        update
    }

    /// Moves each reservation to the zone that now contains the name. Its period starts again there.
    fn follow_zones(&mut self, directory: &Directory) {
        for (name, host) in &directory.member_hosts().hosts {
            if Location::of(directory, name).is_none_or(|location| location.zone.apex != host.zone) {
                self.free(directory, name);
                let role = if host.needs_signature() { Role::Lapsed } else { Role::Vacant };
                self.state.displaced.insert(name.clone(), role);
            }
        }
        let MemberHosts { hosts, displaced, .. } = &mut self.state;
        displaced.retain(|name, role| {
            let Some(location) = Location::of(directory, name).filter(|it| !it.is_reserved(directory)) else {
                return true;
            };
            hosts.insert(name.clone(), Host::new(location.zone.apex.clone(), *role));
            false
        });
    }

    fn assign_hosts(&mut self, directory: &Directory, peers: &[Peer<'_>]) {
        let before = &directory.member_hosts().hosts;
        for name in peers.iter().flat_map(|peer| peer.host.iter().chain(&peer.link_host)) {
            reserve(&mut self.state, directory, name);
        }
        let needs_signature: BTreeSet<Name> = self
            .state
            .hosts
            .iter()
            .filter(|(_, host)| host.needs_signature() && !FixedBug::ExpiryHandsHostOver.is_planted())
            .filter_map(|(name, _)| Some(Location::of(directory, name)?.label))
            .collect();
        for (name, host) in &mut self.state.hosts {
            host.is_handed_over = false;
            let Some(location) = Location::of(directory, name) else { continue };
            let holder = peers.iter().find(|peer| Some(peer.id) == host.role.member());
            // Addresses that the operators have set, such as a secondary's glue, show whose name it is.
            let is_unassigned = host.address.is_none() && !matches!(host.role, Role::InTitle(Some(_)));
            let chosen = if is_unassigned { addresses_at(directory, &host.zone, name) } else { Vec::new() };
            let claimant = sole_claimant(name, &location.label, peers)
                .filter(|peer| chosen.is_empty() || peer.address.is_some_and(|address| has_address(&chosen, address)))
                .filter(|_| !location.is_reserved(directory))
                .map(|peer| peer.id);
            host.role = match (holder, claimant) {
                _ if directory.title(&location.label).is_some() => Role::InTitle(claimant),
                _ if needs_signature.contains(&location.label) => Role::Lapsed,
                (Some(holder), _) if holder.host.as_ref() == Some(name) => Role::Current(holder.id),
                (Some(holder), Some(_)) if holder.uses(name) => Role::Former(holder.id),
                (_, Some(claimant)) => Role::Current(claimant),
                (Some(holder), None) => Role::Former(holder.id),
                (None, None) => Role::Vacant,
            };
        }
        for (name, host) in before.iter().filter(|(_, host)| matches!(host.role, Role::Current(_))) {
            if self.state.hosts.get(name).is_none_or(|now| now.role != host.role) {
                self.revoked.push(name.clone());
            }
        }
    }

    /// Changes a host's records only when its member's address changes, so the operators can add further addresses.
    fn follow_addresses(&mut self, directory: &Directory, peers: &[Peer<'_>]) {
        let mut hosts = std::mem::take(&mut self.state.hosts);
        for (name, host) in &mut hosts {
            let address = peers.iter().find(|peer| Some(peer.id) == host.role.member()).and_then(|peer| peer.address);
            // A secondary rejects a zone in which a name server has no address.
            let servers =
                self.edits.get(&host.zone).and_then(|edits| edits.get(&(host.zone.clone(), Rtype::NS))?.as_ref());
            let is_unchanged = address == host.address;
            if is_unchanged && !targets(servers).contains(name)
                || address.is_none() && self.servers_of(directory, &host.zone).contains(name)
            {
                continue;
            }
            let current = addresses_at(directory, &host.zone, name);
            let has_old = std::mem::replace(&mut host.address, address).is_some_and(|old| has_address(&current, old));
            let lacks_new = address.is_some_and(|new| !has_address(&current, new));
            if current.is_empty() || !is_unchanged && (has_old || lacks_new) {
                let ttl = current.first().map_or(MEMBER_ADDRESS_TTL, |rrset| rrset.ttl);
                current.iter().for_each(|rrset| self.edit(&host.zone, name, rrset.rtype, None));
                if let Some((rtype, rdata)) = address.map(address_record) {
                    self.edit(&host.zone, name, rtype, Some(Rrset::new(rtype, ttl, vec![rdata])));
                }
            }
        }
        self.state.hosts = hosts;
    }

    fn free_unused(&mut self, inputs: Inputs<'_>, peers: &[Peer<'_>]) {
        let Inputs { directory, authorities, now, irrevocable, .. } = inputs;
        let mut used: BTreeSet<Name> =
            peers.iter().flat_map(|it| [it.host.clone(), it.link_host.clone()]).flatten().collect();
        if self.state.hosts.keys().any(|name| !used.contains(name)) {
            let requested = authorities.issuers.iter().flat_map(|issuer| &issuer.requests).flat_map(|it| &it.crl_urls);
            used.extend(self.crl_urls.iter().chain(requested).filter_map(|url| host_of_url(url)));
            for zone in directory.zones().keys() {
                used.extend(self.servers_of(directory, zone));
                used.extend(self.at_apex(directory, zone, Rtype::SOA).and_then(primary_of));
            }
        }
        let mut unused = Vec::new();
        for (name, host) in &mut self.state.hosts {
            host.free_at = match host.free_at {
                _ if used.contains(name) => None,
                None => Some(now.later_by(LONGEST_CERTIFICATE_S)),
                Some(at) if at <= irrevocable => Some(last_ca_reference(authorities, name).unwrap_or(at)),
                later => later,
            };
            unused.extend(host.free_at.filter(|at| *at <= irrevocable).map(|_| name.clone()));
        }
        unused.iter().for_each(|name| self.free(directory, name));
    }

    fn free(&mut self, directory: &Directory, name: &Name) {
        let held = self.state.hosts.remove(name).filter(|host| !matches!(host.role, Role::InTitle(_)));
        let Some(Host { zone, .. }) = held else { return };
        self.state.freed.insert(name.clone());
        if let Some(edits) = self.edits.get_mut(&zone) {
            edits.retain(|(owner, _), _| owner != name);
        }
        for rrset in directory.operator_names(&zone).rrsets_at(name) {
            self.edit(&zone, name, rrset.rtype, None);
        }
    }

    pub(super) fn edit(&mut self, zone: &Name, name: &Name, rtype: Rtype, rrset: Option<Rrset>) {
        self.edits.entry(zone.clone()).or_default().insert((name.clone(), rtype), rrset);
    }

    /// An RRset of the apex, after the edits so far.
    pub(super) fn at_apex<'a>(&'a self, directory: &'a Directory, zone: &Name, rtype: Rtype) -> Option<&'a Rrset> {
        match self.edits.get(zone).and_then(|edits| edits.get(&(zone.clone(), rtype))) {
            Some(edited) => edited.as_ref(),
            None => directory.zones().get(zone)?.records.get(&rtype),
        }
    }

    /// The name servers and mail servers of the apex.
    fn servers_of(&self, directory: &Directory, zone: &Name) -> BTreeSet<Name> {
        [Rtype::NS, Rtype::MX].into_iter().flat_map(|rtype| targets(self.at_apex(directory, zone, rtype))).collect()
    }
}

fn reserve(state: &mut MemberHosts, directory: &Directory, name: &Name) {
    let has_capacity = state.hosts.len() + state.displaced.len() + state.freed.len() < MAX_MEMBER_HOSTS;
    if let Some(location) = Location::of(directory, name).filter(|it| has_capacity && !it.is_reserved(directory)) {
        state.hosts.entry(name.clone()).or_insert_with(|| Host::new(location.zone.apex.clone(), Role::Vacant));
    }
}

/// The state with the founders' first hosts and the hosts of all CRL URLs reserved. In an upgraded cluster, these can be
/// the names of members that have already left or moved.
pub fn with_earlier_hosts(directory: &Directory, crl_urls: &[String], authorities: &AuthoritySet) -> MemberHosts {
    let mut urls = crl_urls.to_vec();
    for certified in authorities.issuers.iter().flat_map(|issuer| &issuer.certificates) {
        urls.extend(crl_urls_of(&certified.certificate.der).unwrap_or_default());
    }
    let mut state = directory.member_hosts().clone();
    let founders = directory.member_hosts().founders.iter().filter_map(|founder| host_of(&founder.api));
    for name in founders.chain(urls.iter().filter_map(|url| host_of_url(url))) {
        reserve(&mut state, directory, &name);
    }
    state
}

/// The operators' A and AAAA RRsets at `name`.
pub(super) fn addresses_at(directory: &Directory, zone: &Name, name: &Name) -> Vec<Rrset> {
    let mut rrsets = directory.operator_names(zone).rrsets_at(name);
    rrsets.retain(|rrset| ADDRESS_TYPES.contains(&rrset.rtype));
    rrsets
}

/// The member whose host is `name`, if no other's host is at, above or below it within `label`.
fn sole_claimant<'p, 'a>(name: &Name, label: &Name, peers: &'p [Peer<'a>]) -> Option<&'p Peer<'a>> {
    let mut near =
        peers.iter().filter(|peer| peer.host.as_ref().is_some_and(|host| host.is_within(label) && overlap(host, name)));
    near.next().filter(|peer| peer.host.as_ref() == Some(name) && near.next().is_none())
}

/// When the last certificate of an issuer or a TSA has expired that has a CRL URL at `host`.
fn last_ca_reference(authorities: &AuthoritySet, host: &Name) -> Option<Timestamp> {
    let certificates = authorities.issuers.iter().flat_map(|issuer| {
        issuer.certificates.iter().map(|certified| &certified.certificate).chain(&issuer.tsa_certificates)
    });
    let names_host = |der: &[u8]| crl_urls_of(der).iter().flatten().any(|url| host_of_url(url).as_ref() == Some(host));
    certificates.filter(|it| names_host(&it.der)).map(|it| it.lifetime.not_after.later_by(1)).max()
}
