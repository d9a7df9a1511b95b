//! Queries a zone's parent and name servers. The system's resolver only supplies their names and addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::slice;

use futures_util::future::join_all;
use tokio::net::lookup_host;
use tokio::time::timeout;

use super::chain::lists;
use super::{Zone, hosts};
use crate::cli::local_time;
use crate::limits::{HOST_LOOKUP_TIMEOUT, MAX_OBSERVED_ADDRESSES, MAX_OBSERVED_HOPS, MAX_OBSERVED_SERVERS};
use torrens_client::Client;
use torrens_client::internal::Delegation;
use torrens_client::internal::dns::Response;
use torrens_registry::signing::keyring::ZoneAlgorithm;
use torrens_registry::signing::keyring::parent::ds_of;
use torrens_registry::signing::rrsig::Validity;
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

const PORT: u16 = 53;
const ADDRESS_TYPES: [Rtype; 2] = [Rtype::A, Rtype::AAAA];

/// Name servers, with the addresses of those inside the zone.
pub(super) type Referral = BTreeMap<Name, BTreeSet<IpAddr>>;

#[derive(Clone)]
pub(super) struct Observation {
    /// The distinct answers of the parent's servers, at least one.
    pub parents: Vec<Parent>,
    /// The referral that matches the zone's own NS records or, if it is leaving, the next provider's servers.
    pub wanted: Referral,
    /// The servers of any referral, and those to which their own NS and address records lead (RFC 2181 §5.4.1).
    pub reachable: Vec<Server>,
    /// The servers of the parent's referrals.
    pub delegated: Vec<Server>,
    /// The servers of `wanted`.
    pub targets: Vec<Server>,
    /// Why this observation is too incomplete for a step. It can still show a fault.
    pub obstacle: Option<Obstacle>,
}

#[derive(Clone)]
pub(super) struct Parent {
    pub host: Name,
    pub referral: Referral,
    pub ns_ttl: u32,
    pub ds: Vec<Vec<u8>>,
    pub ds_ttl: u32,
    /// Whether the server answers from a copy of the zone that must be given up, instead of with the referral.
    pub hides_referral: bool,
}

/// A host appears once for each address that answers, or else once without a copy.
#[derive(Clone)]
pub(super) struct Server {
    pub host: Name,
    pub address: Option<IpAddr>,
    /// The server whose records lead here, unless the parent's do.
    pub via: Option<Name>,
    pub copy: Option<ZoneCopy>,
    /// Whether its signatures have expired. It then counts as having no copy.
    pub is_expired: bool,
}

/// What one server has at the apex.
#[derive(Clone, Default)]
pub(super) struct ZoneCopy {
    /// Whether the cluster has signed it, as at a member or a secondary.
    pub is_clusters: bool,
    pub goal: Option<Delegation>,
    pub ns: Referral,
    pub ns_ttl: u32,
    pub dnskeys: Vec<Vec<u8>>,
    pub dnskey_ttl: u32,
    /// The keys that sign `dnskeys`.
    pub signers: Vec<Vec<u8>>,
    /// The keys that sign the other records.
    pub zone_signers: Vec<Vec<u8>>,
    /// The DS records that its CDS RRset and its CDNSKEY RRset ask for, if it has them (RFC 7344).
    pub requested_ds: Vec<Vec<Vec<u8>>>,
}

impl Observation {
    /// The first answer. Steps are chosen only if there is no other.
    pub fn parent(&self) -> &Parent {
        &self.parents[0]
    }

    /// Whether a resolver can reach the cluster's zone or a current copy of it, or the parent trusts its keys.
    pub fn involves_cluster(&self, zone: &Zone) -> bool {
        let is_listed = |key: &Vec<u8>| self.parents.iter().any(|parent| lists(&zone.name, &parent.ds, key));
        let mut copies = self.reachable.iter().flat_map(|server| &server.copy);
        copies.any(|copy| copy.is_clusters || copy.goal.as_ref() == Some(&zone.goal))
            || zone.dnskeys(|key| !key.foreign).iter().any(is_listed)
    }
}

impl Server {
    /// A member that is down has an empty copy, and no answer.
    pub fn answer(&self) -> Option<&ZoneCopy> {
        self.copy.as_ref().filter(|copy| !copy.ns.is_empty())
    }
}

/// The hosts and addresses that have been queried.
#[derive(Default)]
pub(super) struct Visited(BTreeSet<(Name, Option<IpAddr>)>);

impl Visited {
    /// The part of `referral` that no earlier call has returned.
    pub fn unvisited(&mut self, referral: &Referral) -> Referral {
        let mut new = Referral::new();
        for (host, glue) in referral {
            for address in glue.iter().copied().map(Some).chain(glue.is_empty().then_some(None)) {
                if self.0.len() < MAX_OBSERVED_SERVERS * MAX_OBSERVED_ADDRESSES
                    && self.0.insert((host.clone(), address))
                {
                    new.entry(host.clone()).or_default().extend(address);
                }
            }
        }
        new
    }
}

/// Why there is no advice.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(in crate::cli::operators) enum Obstacle {
    NoParent,
    ParentSilent,
    /// Two servers of the parent with different answers.
    ParentDiffers(Name, Name),
    SharedServer,
    MembersSilent,
    NoAddress(Name),
    NoState,
}

pub(super) async fn observe(client: &Client, zone: &Zone) -> Result<Observation, Obstacle> {
    let (parents, wanted) = tokio::join!(parents(zone), wanted(client, zone));
    let (parents, has_majority) = parents?;
    let without_glue = wanted.iter().find(|(host, glue)| host.is_within(&zone.name) && glue.is_empty());
    let obstacle = if parents.iter().any(|parent| parent.hides_referral) {
        Some(Obstacle::SharedServer)
    } else if !has_majority {
        Some(Obstacle::ParentSilent)
    } else {
        without_glue.map(|(host, _)| Obstacle::NoAddress(host.clone()))
    };
    let (reachable, targets) = tokio::join!(reachable(client, zone, &parents), async {
        let is_delegated = parents.iter().all(|parent| parent.referral == wanted);
        if is_delegated { None } else { Some(servers(client, zone, &wanted, None).await) }
    });
    let delegated = Vec::from_iter(reachable.iter().filter(|server| server.via.is_none()).cloned());
    let targets = targets.unwrap_or_else(|| delegated.clone());
    Ok(Observation { parents, wanted, reachable, delegated, targets, obstacle })
}

async fn reachable(client: &Client, zone: &Zone, parents: &[Parent]) -> Vec<Server> {
    let mut visited = Visited::default();
    let mut found = Vec::new();
    // A server of the parent that has the zone answers resolvers itself.
    let sharing = parents.iter().filter(|parent| parent.hides_referral);
    let sharing = Referral::from_iter(sharing.map(|parent| (parent.host.clone(), BTreeSet::new())));
    let first = parents.iter().map(|parent| &parent.referral).chain([&sharing]);
    let mut next = Vec::from_iter(first.map(|referral| (visited.unvisited(referral), None)));
    for _ in 0..MAX_OBSERVED_HOPS {
        let new =
            join_all(next.iter().map(|(referral, via)| servers(client, zone, referral, via.clone()))).await.concat();
        let follow = |it: &Server| Some((visited.unvisited(&it.copy.as_ref()?.ns), Some(it.host.clone())));
        next = new.iter().filter_map(follow).collect();
        found.extend(new);
    }
    found
}

async fn wanted(client: &Client, zone: &Zone) -> Referral {
    let hosts = if let Delegation::Leaving { to, .. } = &zone.goal { to.clone() } else { hosts(&zone.ns) };
    let with_glue = async |host: Name| {
        let Some(home) = client.cluster().zone_for(&host).filter(|_| host.is_within(&zone.name)) else {
            return (host, BTreeSet::new());
        };
        let glue = addresses(join_all(ADDRESS_TYPES.map(|rtype| client.look_up(home, &host, rtype))).await);
        (host, glue)
    };
    join_all(hosts.into_iter().map(with_glue)).await.into_iter().collect()
}

fn addresses(rrsets: impl IntoIterator<Item = Option<Rrset>>) -> BTreeSet<IpAddr> {
    let address = |rdata: Vec<u8>| {
        <[u8; 4]>::try_from(rdata).map(IpAddr::from).or_else(|rdata| <[u8; 16]>::try_from(rdata).map(IpAddr::from)).ok()
    };
    rrsets.into_iter().flatten().flat_map(|rrset| rrset.rdatas().to_vec()).filter_map(address).collect()
}

async fn resolve(host: &Name) -> BTreeSet<IpAddr> {
    let found = timeout(HOST_LOOKUP_TIMEOUT, lookup_host((host.to_string(), PORT))).await;
    found.into_iter().flatten().flatten().map(|address| address.ip()).collect()
}

fn sockets(addresses: BTreeSet<IpAddr>) -> impl Iterator<Item = SocketAddr> {
    addresses.into_iter().take(MAX_OBSERVED_ADDRESSES).map(|address| (address, PORT).into())
}

/// The name servers of the closest zone above `zone`.
async fn parent_hosts(zone: &Name) -> Option<BTreeSet<Name>> {
    let settings = std::fs::read_to_string("/etc/resolv.conf").ok()?;
    let resolver = |line: &str| line.strip_prefix("nameserver")?.split_whitespace().next()?.parse::<IpAddr>().ok();
    for resolver in settings.lines().filter_map(resolver).collect::<Vec<_>>() {
        for ancestor in std::iter::successors(zone.parent(), Name::parent) {
            let Some(response) = Response::from_resolver((resolver, PORT).into(), &ancestor, Rtype::NS).await else {
                break;
            };
            if let Some(ns) = response.rrset(&ancestor, Rtype::NS) {
                return Some(hosts(&ns));
            }
        }
    }
    None
}

/// Also returns whether most of the parent's servers have answered. One that is always down must not prevent a move.
async fn parents(zone: &Zone) -> Result<(Vec<Parent>, bool), Obstacle> {
    let hosts = parent_hosts(&zone.name).await.ok_or(Obstacle::NoParent)?;
    let ask_host =
        async |host: Name| join_all(sockets(resolve(&host).await).map(|it| ask_parent(&host, it, zone))).await;
    let answers = join_all(hosts.into_iter().take(MAX_OBSERVED_SERVERS).map(ask_host)).await;
    let has_majority = 2 * answers.iter().filter(|host| host.iter().any(Option::is_some)).count() > answers.len();
    let mut distinct = Vec::<Parent>::new();
    for answer in answers.into_iter().flatten().flatten() {
        match distinct.iter_mut().find(|other| other.referral == answer.referral && other.ds == answer.ds) {
            Some(other) if answer.hides_referral => *other = answer,
            Some(_) => {}
            None => distinct.push(answer),
        }
    }
    if distinct.is_empty() { Err(Obstacle::ParentSilent) } else { Ok((distinct, has_majority)) }
}

async fn ask_parent(host: &Name, server: SocketAddr, child: &Zone) -> Option<Parent> {
    let zone = &child.name;
    let ask = |rtype| Response::from_server(server, zone, rtype);
    let (response, ds) = tokio::join!(ask(Rtype::NS), ask(Rtype::DS));
    let response = response?;
    // A parent without DNSSEC support answers with the referral (RFC 1034 §4.3.2).
    let ds = ds.filter(|it| it.is_authoritative || it.rrset(zone, Rtype::NS).is_some())?.rrset(zone, Rtype::DS);
    let ns = response.rrset(zone, Rtype::NS);
    let glue =
        |host: &Name| addresses(ADDRESS_TYPES.map(|it| response.rrset(host, it).filter(|_| host.is_within(zone))));
    let stays = child.goal == Delegation::Public && own_signature(&response, child).is_some_and(is_current);
    let ns_ttl = ns.as_ref().map_or(0, |ns| ns.ttl);
    Some(Parent {
        host: host.clone(),
        referral: ns.iter().flat_map(hosts).map(|host| (host.clone(), glue(&host))).collect(),
        ns_ttl,
        ds: ds.as_ref().map(|ds| ds.rdatas().to_vec()).unwrap_or_default(),
        ds_ttl: ds.map_or(ns_ttl, |ds| ds.ttl),
        hides_referral: ns.is_some() && response.is_authoritative && !stays,
    })
}

async fn servers(client: &Client, zone: &Zone, referral: &Referral, via: Option<Name>) -> Vec<Server> {
    let ask_host = async |(host, glue): (Name, BTreeSet<IpAddr>)| {
        let addresses = Vec::from_iter(sockets(if glue.is_empty() { resolve(&host).await } else { glue }));
        let silent = Server {
            host,
            address: addresses.first().map(SocketAddr::ip),
            via: via.clone(),
            copy: None,
            is_expired: false,
        };
        let answers = join_all(addresses.iter().map(|address| ask_server(*address, zone))).await;
        let answering = addresses.iter().zip(answers).filter_map(|(address, answer)| {
            let (copy, is_expired) = answer?;
            Some(Server {
                address: Some(address.ip()),
                copy: (!is_expired).then_some(copy),
                is_expired,
                ..silent.clone()
            })
        });
        let mut found = Vec::from_iter(answering);
        if found.is_empty() {
            // Other checks report a member that is down.
            let is_member = client.cluster().replicas.iter().any(|member| addresses.contains(&member.dns));
            found.push(Server {
                copy: is_member.then(|| ZoneCopy { is_clusters: true, ..ZoneCopy::default() }),
                ..silent
            });
        }
        found
    };
    join_all(referral.clone().into_iter().take(MAX_OBSERVED_SERVERS).map(ask_host)).await.concat()
}

/// Also returns whether the signatures have expired.
async fn ask_server(server: SocketAddr, zone: &Zone) -> Option<(ZoneCopy, bool)> {
    let apex = &zone.name;
    let ask =
        async |name: &Name, rtype| Response::from_server(server, name, rtype).await.filter(|it| it.is_authoritative);
    let records = async |name: &Name, rtype| ask(name, rtype).await?.rrset(name, rtype);
    let (ns, txt, keys, cds, cdnskey) = tokio::join!(
        ask(apex, Rtype::NS),
        ask(apex, Rtype::TXT),
        ask(apex, Rtype::DNSKEY),
        records(apex, Rtype::CDS),
        records(apex, Rtype::CDNSKEY)
    );
    let response = ns?;
    let ns = response.rrset(apex, Rtype::NS)?;
    let goal = Some(Delegation::in_rrset(txt?.rrset(apex, Rtype::TXT).as_ref()));
    let keys = keys?;
    let (dnskeys, dnskey_ttl) =
        keys.rrset(apex, Rtype::DNSKEY).map(|it| (it.rdatas().to_vec(), it.ttl)).unwrap_or_default();
    let signs = |key: &&Vec<u8>| signature_by(key, &keys, apex, Rtype::DNSKEY).is_some_and(is_current);
    let signature = |key: &Vec<u8>| signature_by(key, &response, apex, Rtype::NS);
    let zone_signers = Vec::from_iter(dnskeys.iter().filter(|key| signature(key).is_some_and(is_current)).cloned());
    let own_signature = own_signature(&response, zone);
    // A DS record makes such a server's answers bogus.
    let is_expired = match own_signature {
        Some(validity) => !is_current(validity),
        None => zone_signers.is_empty() && dnskeys.iter().any(|key| signature(key).is_some()),
    };
    let with_addresses = async |host: Name| {
        let types = ADDRESS_TYPES.into_iter().filter(|_| host.is_within(apex));
        let found = addresses(join_all(types.map(|rtype| records(&host, rtype))).await);
        (host, found)
    };
    let cdnskey = cdnskey.map(|keys| keys.rdatas().iter().map(|key| ds_of(apex, key)).collect());
    let copy = ZoneCopy {
        is_clusters: own_signature.is_some(),
        goal,
        ns: join_all(hosts(&ns).into_iter().take(MAX_OBSERVED_SERVERS).map(with_addresses)).await.into_iter().collect(),
        ns_ttl: ns.ttl,
        signers: dnskeys.iter().filter(signs).cloned().collect(),
        zone_signers,
        requested_ds: cds.map(|it| it.rdatas().to_vec()).into_iter().chain(cdnskey).collect(),
        dnskeys,
        dnskey_ttl,
    };
    Some((copy, is_expired))
}

/// For an algorithm that this program lacks, such as RSA, a signature counts if it names the key.
pub(super) fn signature_by(key: &Vec<u8>, response: &Response, apex: &Name, rtype: Rtype) -> Option<Validity> {
    match ZoneAlgorithm::from_number(*key.get(3)?) {
        Some(_) => response.signature(apex, rtype, apex, slice::from_ref(key)),
        None => response.claimed_signature(apex, rtype, key),
    }
}

fn own_signature(response: &Response, zone: &Zone) -> Option<Validity> {
    response.signature(&zone.name, Rtype::NS, &zone.name, &zone.dnskeys(|key| !key.foreign))
}

/// Signature times use serial number arithmetic (RFC 4034 §3.1.5).
fn is_current(validity: Validity) -> bool {
    validity.expiration.wrapping_sub((local_time().0 / 1000) as u32).cast_signed() > 0
}

/// The servers with another provider's copy of the zone.
pub(super) fn foreign(servers: &[Server]) -> Vec<(&Name, &ZoneCopy)> {
    servers.iter().filter_map(|it| Some((&it.host, it.copy.as_ref().filter(|copy| !copy.is_clusters)?))).collect()
}
