//! Finds the NS records, glue and CRL URLs that the operators or an owner chose, and that still lead to a former member or
//! to an address that a member has left.
//!
//! The configuration has only the current addresses. Earlier ones come from the cluster file and the applied proposals.
//! Servers that never were members, such as secondaries and CRL mirrors, are not judged.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use axum::http::Uri;

use super::procedures::{Intent, Target};
use super::{Check, Level, Subject};
use crate::connecting::cluster::Zone;
use crate::limits::MAX_HISTORY_PAGES_SEARCHED;
use crate::report::proposals::ConfigurationReport;
use crate::{Client, NotConfirmed};
use torrens_core::committee::ReplicaId;
use torrens_registry::directory::primary::ZoneSource;
use torrens_registry::governance::Change;
use torrens_registry::governance::card::Card;
use torrens_registry::governance::member::canonical_address;
use torrens_registry::internal::member_names::{self, Control, NamesReport};
use torrens_zone::name::Name;
use torrens_zone::rdata::rdata_to_text;
use torrens_zone::rrset::Rtype;

/// The addresses of some replicas, in canonical form.
#[derive(Clone, Default, Debug)]
pub(super) struct Addresses {
    /// `host:port` of their APIs.
    apis: BTreeSet<String>,
    /// The hosts of their APIs and DNS services, as names or IP addresses.
    hosts: BTreeSet<String>,
}

impl Addresses {
    pub fn add(&mut self, dns: Option<SocketAddr>, api: Option<&str>) {
        let api = api.map(canonical_address);
        self.hosts.extend(dns.map(|dns| host_of(&dns.to_string())).into_iter().chain(api.as_deref().map(host_of)));
        self.apis.extend(api);
    }

    /// Adds the addresses that a change gives to members.
    fn add_from(&mut self, change: &Change) {
        match change {
            Change::Member(change) => self.add(change.dns, change.http.as_deref()),
            Change::Epoch(change) => {
                for card in change.add.iter().filter_map(|card| Card::parse(card).ok()) {
                    self.add(Some(card.facts.dns), Some(&card.facts.http));
                }
            }
            _ => {}
        }
    }

    pub fn without(&self, others: &Self) -> Self {
        Self { apis: &self.apis - &others.apis, hosts: &self.hosts - &others.hosts }
    }

    /// Whether the server at `host:port` is one of these. `resolved` has the host's addresses, if the cluster serves them:
    /// a name that was pointed elsewhere no longer counts.
    pub fn contains(&self, address: &str, resolved: &[String]) -> bool {
        match resolved {
            [] => self.apis.contains(&canonical_address(address)) || self.hosts.contains(&host_of(address)),
            _ => resolved.iter().any(|ip| self.hosts.contains(ip)),
        }
    }
}

fn host_of(address: &str) -> String {
    let address = canonical_address(address);
    let host = address.rsplit_once(':').map_or(&*address, |(host, _)| host);
    host.trim_matches(['[', ']']).to_owned()
}

impl Client {
    /// Warnings for the members' host names, and for records and URLs that lead to an address without a member.
    #[doc(hidden)]
    pub async fn departed_members(&self) -> Result<Vec<Check>, NotConfirmed> {
        let Some(settings) = self.settings().await? else { return Ok(Vec::new()) };
        let mut checks = self.references_to(&self.abandoned().await?, &settings, None).await;
        if let Some(names) = &settings.member_names {
            checks.extend(self.host_checks(names, &settings.zones).await?);
        }
        Ok(checks)
    }

    /// The addresses at which there is no member any more.
    async fn abandoned(&self) -> Result<Addresses, NotConfirmed> {
        let current = self.addresses(|_| true);
        let mut known = Addresses::default();
        self.cluster.listed_replicas().for_each(|replica| known.add(Some(replica.dns), Some(&replica.api)));
        if self.epoch() == 0 && known.apis == current.apis && known.hosts == current.hosts {
            return Ok(Addresses::default());
        }
        let mut before = None;
        for _ in 0..MAX_HISTORY_PAGES_SEARCHED {
            let page = self.proposal_history(before).await?;
            let proposals = page.proposals.iter().filter_map(|detail| detail.proposal(&self.cluster.network));
            proposals.for_each(|proposal| known.add_from(&proposal.change));
            before = page.next;
            if before.is_none() {
                break;
            }
        }
        Ok(known.without(&current))
    }

    /// Warnings for the records and URLs that would lead to no member after `change`.
    #[doc(hidden)]
    pub async fn departing_members(&self, change: &Change) -> Result<Vec<Check>, NotConfirmed> {
        let mut after = match change {
            Change::Epoch(change) => self.addresses(|seat| !change.remove.contains(&seat)),
            Change::Member(change) => {
                let mut after = self.addresses(|seat| seat != change.member);
                if let Some(replica) = self.cluster.replicas.get(change.member.index()) {
                    after.add(change.dns.or(Some(replica.dns)), change.http.as_deref().or(Some(&replica.api)));
                }
                after
            }
            _ => return Ok(Vec::new()),
        };
        after.add_from(change);
        let leaving = self.addresses(|_| true).without(&after);
        let Some(settings) = self.settings().await? else { return Ok(Vec::new()) };
        Ok(self.references_to(&leaving, &settings, Some(change)).await)
    }

    /// The addresses of the newcomers, and of the members whose seats pass `filter`.
    fn addresses(&self, filter: impl Fn(ReplicaId) -> bool) -> Addresses {
        let mut addresses = Addresses::default();
        for replica in self.cluster.replicas.iter().filter(|replica| filter(replica.id)) {
            addresses.add(Some(replica.dns), Some(&replica.api));
        }
        for newcomer in self.configuration().iter().flat_map(|proven| &proven.configuration().joining) {
            addresses.add(newcomer.service, newcomer.http.as_deref());
        }
        addresses
    }

    /// `change` is the pending one after which the addresses will be `gone`. Omits what the cluster corrects by itself.
    async fn references_to(
        &self,
        gone: &Addresses,
        settings: &ConfigurationReport,
        change: Option<&Change>,
    ) -> Vec<Check> {
        let mut checks = Vec::new();
        if gone.apis.is_empty() && gone.hosts.is_empty() {
            return checks;
        }
        let place = if change.is_some() {
            "where no member will run after this change"
        } else {
            "where no member runs any more"
        };
        let names = settings.member_names.clone().unwrap_or_default();
        let removes_members = matches!(change, Some(Change::Epoch(_)));
        let mut warn = |subject: Subject, detail: String, host: &str| {
            let subject =
                if removes_members { Some(subject) } else { self.remedy_for_host(&names, host, change, subject) };
            checks.extend(subject.map(|it| it.result(Level::Warning, format!("{detail}, {place}"))));
        };
        for url in settings.crl_urls.iter().filter(|_| !(removes_members && names.crl_urls_follow)) {
            let Some((host, port)) =
                url.parse::<Uri>().ok().and_then(|it| Some((it.host()?.to_owned(), it.port_u16())))
            else {
                continue;
            };
            let address = format!("{host}:{}", port.unwrap_or(80));
            let is_replaced =
                change.is_some() && names.crl_urls_follow && gone.apis.contains(&canonical_address(&address));
            if !is_replaced && gone.contains(&address, &self.resolve_host(&host).await) {
                let can_follow = settings.member_names.is_some() && names.unknown.is_empty() && !names.crl_urls_follow;
                let remedy = if can_follow {
                    "any operator runs `torrens proposal new member-names --follow-crl-urls`"
                } else {
                    "replace the URL with `torrens proposal new crl-urls`, and keep it working until the certificates \
                     that name it have expired"
                };
                let intent = Intent::propose(if can_follow { "member-names" } else { "crl-urls" });
                let subject = Subject::new(format!("CRL URL {url}"), remedy).with_intent(Some(intent));
                warn(subject, format!("in new certificates leads to {address}"), &host);
            }
        }
        for zone in self.cluster.zones.iter().filter(|_| !gone.hosts.is_empty()) {
            let (apex, servers) = (&zone.name, self.records(zone, &zone.name, Rtype::NS).await);
            let is_followed = change.is_some() && names.following_zones.contains(apex);
            let has_titles = settings.zones.iter().any(|it| it.zone == *apex && it.source == ZoneSource::Titles);
            for server in &servers {
                let address = format!("{server}:53");
                let mut resolved = self.resolve_host(server).await;
                if !gone.contains(&address, &resolved)
                    || is_followed && (removes_members || gone.contains(&address, &[]))
                {
                    continue;
                }
                let mut records = settings.zones.iter().filter(|it| it.zone == *apex).flat_map(|it| &it.records);
                let is_server = |record: &String| record.split_whitespace().rev().take(2).eq([server.as_str(), "NS"]);
                let is_removed = has_titles && !records.any(is_server);
                let remedy: String = if is_removed {
                    "wait for the next zone version, which no longer has it".into()
                } else if has_titles && servers.len() > 1 && gone.contains(&address, &[]) {
                    format!(
                        "any operator runs `torrens proposal new apex {apex} --remove '@ NS {server}'`, and the parent's \
                         operator removes the server from the delegation"
                    )
                } else {
                    format!(
                        "change the NS record or its addresses with `torrens proposal new apex {apex}`, or at the \
                         zone's hidden primary, and the delegation and glue at the parent"
                    )
                };
                resolved.retain(|ip| gone.hosts.contains(ip));
                let target = if resolved.is_empty() { "a host".into() } else { resolved.join(", ") };
                let intent =
                    if is_removed { Intent::Wait } else { Intent::propose_for("apex", Target::Zone(apex.clone())) };
                let subject = Subject::new(format!("NS record {server} of {apex}"), remedy).with_intent(Some(intent));
                warn(Subject { is_stale_delegation: true, ..subject }, format!("leads to {target}"), server);
            }
        }
        checks
    }

    /// Replaces the remedy if `host` is a member's, whose address has to change instead. Returns `None` if the cluster does
    /// that, or if [`Self::host_checks`] reports it.
    fn remedy_for_host(
        &self,
        names: &NamesReport,
        host: &str,
        change: Option<&Change>,
        subject: Subject,
    ) -> Option<Subject> {
        let name = member_names::host_of(host);
        let Some(host) = names.hosts.iter().find(|it| Some(&it.name) == name.as_ref()) else { return Some(subject) };
        match (host.control, change) {
            (Control::Owner, None) => {
                let members = names.hosts.iter().filter(|other| other.name == host.name);
                let addresses =
                    members.filter_map(|it| Some(self.cluster.replicas.get(usize::from(it.seat?))?.dns.ip()));
                let record = |ip: IpAddr| format!(" '{} {} {ip}'", host.name, if ip.is_ipv4() { "A" } else { "AAAA" });
                let (title, records) = (host.label.to_host(), addresses.map(record).collect::<String>());
                let remedy = format!("the owner of {title} runs `torrens title set {title} --key FILE{records}`");
                Some(Subject::new(subject.name, remedy))
            }
            (Control::Cluster, None) if host.missing_address.is_none() => Some(subject),
            _ => None,
        }
    }

    /// The IP addresses of `host`, if it is in one of the cluster's zones.
    async fn resolve_host(&self, host: &str) -> Vec<String> {
        let Ok(name) = Name::parse(host, None) else { return Vec::new() };
        let Some(zone) = self.cluster.zone_for(&name) else { return Vec::new() };
        let (v4, v6) = tokio::join!(self.records(zone, &name, Rtype::A), self.records(zone, &name, Rtype::AAAA));
        v4.iter().chain(&v6).filter_map(|text| Some(text.parse::<IpAddr>().ok()?.to_canonical().to_string())).collect()
    }

    /// The validated record data at `name`, in presentation format.
    async fn records(&self, zone: &Zone, name: &Name, rtype: Rtype) -> Vec<String> {
        let rrset = self.look_up_once(zone, name, rtype).await;
        rrset.iter().flat_map(|rrset| rrset.rdatas()).map(|rdata| rdata_to_text(rtype, rdata)).collect()
    }
}
