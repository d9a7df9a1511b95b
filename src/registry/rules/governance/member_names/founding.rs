//! The founders' addresses, and the hosts that a genesis gives to the operators instead of the registry key.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use super::servers::can_follow;
use super::{Peer, has_address, host_of, is_dedicated, overlap, targets};
use crate::directory::Directory;
use crate::directory::member_hosts::{ADDRESS_TYPES, Endpoint, RecordEdits};
use crate::directory::operator_names::RESERVED_BY_DEFAULT;
use crate::directory::primary::ZoneSource;
use crate::directory::rules::WITH_FURTHER_SERVERS;
use crate::governance::Member;
use torrens_zone::master::ZoneFile;
use torrens_zone::name::Name;
use torrens_zone::prefix::Titles;
use torrens_zone::rrset::Rtype;

/// The founders' first addresses, by seat. A genesis has them from protocol version 18. In an older cluster, each replica
/// reports those of its signed cluster file in a statement, and f + 1 equal reports count.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct Founders(pub Vec<Endpoint>);

impl Founders {
    /// Takes each founder's DNS and API addresses. Returns `None` for a testbed, whose addresses are not worth publishing.
    pub fn new<'a>(addresses: impl Iterator<Item = (SocketAddr, &'a str)>) -> Option<Self> {
        let endpoints: Vec<_> = addresses.map(|(dns, api)| Endpoint { dns, api: api.to_owned() }).collect();
        let is_local = |it: &Endpoint| it.api.parse::<SocketAddr>().is_ok_and(|api| api.ip().is_loopback());
        (!endpoints.iter().all(is_local)).then_some(Self(endpoints))
    }

    /// The hosts that the founders get in a zone of titles, by label. `apexes` are those of all zones.
    ///
    /// A founder chooses its own host. So the label must have no other use, and the file must not give the host to
    /// another address.
    pub fn hosts_in(&self, file: &ZoneFile, apexes: &[Name]) -> BTreeMap<Name, Vec<Name>> {
        let all: Vec<_> = self.0.iter().filter_map(|it| Some((host_of(&it.api)?, it.dns.ip()))).collect();
        let apex = &file.apex;
        let rrset = |name: &Name, rtype| file.records.get(&(name.clone(), rtype));
        let mut labels = BTreeMap::<Name, Vec<Name>>::new();
        for (host, _) in all.iter().filter(|(host, _)| host.is_within(apex) && Titles::of_file(file) == Titles::Names) {
            if let Some(label) = host.suffix(apex.label_count() + 1) {
                labels.entry(label).or_default().push(host.clone());
            }
        }
        labels.retain(|label, hosts| {
            let is_reserved = RESERVED_BY_DEFAULT.iter().any(|it| label.labels().next() == Some(it.as_bytes()))
                || targets(rrset(apex, Rtype::MX)).iter().chain(apexes).any(|name| name.is_within(label));
            let are_own = all.iter().filter(|(host, _)| hosts.contains(host)).all(|(host, address)| {
                let addresses: Vec<_> = ADDRESS_TYPES.iter().filter_map(|rtype| rrset(host, *rtype)).collect();
                (addresses.is_empty() || has_address(addresses, *address))
                    && hosts.iter().filter(|other| overlap(other, host)).count() == 1
            });
            !is_reserved && are_own && is_dedicated(rrsets_within(file, label), &Vec::from_iter(&*hosts))
        });
        labels
    }

    /// Moves the records of [`Self::hosts_in`] from `file` to `edits`, and drops their ACME consents.
    pub fn take_records(&self, file: &mut ZoneFile, apexes: &[Name], edits: &mut RecordEdits) {
        for (label, hosts) in self.hosts_in(file, apexes) {
            let keys: Vec<_> = rrsets_within(file, &label).cloned().collect();
            for key in keys {
                let rrset = file.records.remove(&key).filter(|_| hosts.contains(&key.0));
                edits.entry(file.apex.clone()).or_default().insert(key, rrset);
            }
        }
    }

    /// Whether a new zone's NS records will follow the member list under this protocol version.
    pub fn are_name_servers(&self, file: &ZoneFile, version: u16) -> bool {
        let hosts: Option<BTreeSet<Name>> = self.0.iter().map(|it| host_of(&it.api)).collect();
        let servers = targets(file.records.get(&(file.apex.clone(), Rtype::NS)));
        hosts.is_some_and(|hosts| hosts == servers || version >= WITH_FURTHER_SERVERS && hosts.is_subset(&servers))
    }
}

/// Whether the NS records of a new zone follow the member list under this protocol version.
pub fn are_name_servers(directory: &Directory, zone: &Name, members: &[Member], version: u16) -> bool {
    let hosts: Option<BTreeSet<Name>> = members.iter().map(|it| Peer::new(it, directory.member_hosts()).host).collect();
    let zone = directory.zones().get(zone).filter(|zone| zone.source == ZoneSource::Titles);
    zone.map(|zone| zone.records.get(&Rtype::NS)).is_some_and(|servers| {
        hosts == Some(targets(servers)) || version >= WITH_FURTHER_SERVERS && can_follow(directory, servers, members)
    })
}

fn rrsets_within<'a>(file: &'a ZoneFile, root: &'a Name) -> impl Iterator<Item = &'a (Name, Rtype)> {
    file.records.range((root.clone(), Rtype(0))..).map(|(key, _)| key).take_while(move |(name, _)| name.is_within(root))
}
