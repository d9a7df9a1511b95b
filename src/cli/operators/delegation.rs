//! Guides a public zone's delegation into the cluster, and out again.
//!
//! [`observe`] queries the parent and the zone's servers, [`caches`] works out what resolvers may still hold, [`chain`]
//! finds faults, [`steps`] chooses the one step that is safe, and [`wording`] describes it. The responses are not
//! authenticated, so the result is only advice: nothing here changes the cluster.

mod caches;
mod chain;
#[cfg(test)]
mod model;
#[cfg(feature = "server")]
pub(super) mod new_zone;
mod observe;
mod steps;
#[cfg(test)]
mod tests;
mod wording;

use std::collections::BTreeSet;

use futures_util::{StreamExt, stream};

use self::caches::Caches;
use self::chain::Fault;
use self::observe::{Observation, Obstacle};
pub(super) use self::steps::Step;
use crate::cli::local_time;
use crate::limits::{CONCURRENT_DELEGATIONS, MAX_TTL};
use torrens_client::internal::{Delegation, apex_rrset};
use torrens_client::report::proposals::ConfigurationReport;
use torrens_client::{Client, NotConfirmed};
use torrens_core::time::Timestamp;
use torrens_registry::directory::primary::ZoneSource;
use torrens_registry::internal::member_names::host_of;
use torrens_registry::signing::keyring::report::{KeyReport, KeysReport};
use torrens_zone::master::parse_records;
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

const UNDECLARED: &str = "a DS record breaks a domain that is not delegated to this cluster yet. To move a domain in, \
    pass `torrens proposal new delegation ZONE public`, and follow `torrens status`.";

/// What the replicas agree on.
#[derive(Clone)]
struct Zone {
    name: Name,
    goal: Delegation,
    source: ZoneSource,
    ns: Rrset,
    member_hosts: BTreeSet<Name>,
    keys: KeysReport,
    max_ttl: u32,
}

pub(super) struct Guide {
    zone: Zone,
    seen: Option<Observation>,
    fault: Option<Fault>,
    pub step: Step,
    /// Whether resolvers query only servers of the cluster's zone, at their current addresses.
    pub is_settled: bool,
    /// Whether the referral is unchanged for its TTL. It may have changed just before this user's first look.
    pub is_referral_aged: bool,
}

impl Zone {
    /// The DNSKEY RDATA of some of the zone's keys.
    fn dnskeys(&self, filter: impl Fn(&KeyReport) -> bool) -> Vec<Vec<u8>> {
        let lines: Vec<_> =
            self.keys.keys.iter().filter(|it| filter(it)).map(|it| format!("@ DNSKEY {}", it.record)).collect();
        let rrsets = parse_records(&lines, &self.name, 0).unwrap_or_default();
        rrsets.into_iter().flat_map(|(_, rrset)| rrset.rdatas().to_vec()).collect()
    }
}

impl Guide {
    /// Adds the observation to `caches`, and chooses the step.
    fn new(zone: Zone, seen: Observation, caches: &mut Caches, now: Timestamp) -> Self {
        if let Some(obstacle) = seen.obstacle.clone() {
            return Self::without_step(zone, seen, caches, obstacle);
        }
        caches.observe(&zone, &seen, now);
        let fault = chain::fault(&zone, &seen, caches);
        let situation = steps::Situation { zone: &zone, seen: &seen, caches, now };
        let step = if fault.as_ref().is_some_and(Fault::stops_advice) { Step::Repair } else { situation.next() };
        let is_settled = situation.is_settled();
        caches.has_arrived |= is_settled && fault.is_none();
        caches.was_secure |= caches.has_arrived && step == Step::Done && !seen.parent().ds.is_empty();
        caches.has_left |= step == Step::Left;
        Self { zone, seen: Some(seen), fault, step, is_settled, is_referral_aged: caches.referral.settled <= now }
    }

    fn without_step(zone: Zone, seen: Observation, caches: &Caches, obstacle: Obstacle) -> Self {
        // The caller's copy stays as it is, because an incomplete observation must start no wait.
        let mut caches = caches.clone();
        caches.observe(&zone, &seen, Timestamp(0));
        let fault = chain::fault(&zone, &seen, &caches);
        let step = if caches.is_exit_finished(&zone, &seen) { Step::Left } else { Step::Unknown(obstacle.clone()) };
        Self { fault, step, seen: Some(seen), ..Self::unknown(zone, obstacle) }
    }

    fn unknown(zone: Zone, obstacle: Obstacle) -> Self {
        let step = Step::Unknown(obstacle);
        Self { zone, seen: None, fault: None, step, is_settled: false, is_referral_aged: false }
    }

    /// Whether there is a step or a fault to report.
    pub fn has_verdict(&self) -> bool {
        self.fault.is_some() || !matches!(self.step, Step::Unknown(_))
    }

    /// Whether a rollover's own DS step is safe, and needed because the parent cannot be observed from here.
    pub fn defers_to_rollover(&self) -> bool {
        let keys = &self.zone.keys;
        // If the parent already trusts only the cluster, no other provider depends on its DS records.
        let is_own = |ds: &String| keys.keys.iter().any(|key| ds.starts_with(&format!("{} ", key.tag)));
        !self.has_verdict()
            && self.zone.goal == Delegation::Public
            && keys.keys.iter().all(|key| !key.foreign)
            && keys.parent_ds.as_ref().is_some_and(|seen| !seen.is_empty() && seen.iter().all(is_own))
    }
}

/// A guide for each zone that is not private. Sends no request if there is none.
pub(super) async fn guides(client: &Client, settings: &ConfigurationReport) -> Result<Vec<Guide>, NotConfirmed> {
    let public: Vec<_> = settings.zones.iter().filter(|zone| Delegation::of(zone) != Delegation::Private).collect();
    if public.is_empty() {
        return Ok(Vec::new());
    }
    let (keys, status) = tokio::try_join!(client.zone_keys(None), client.status())?;
    let mut tasks = Vec::new();
    for keys in keys.unwrap_or_default() {
        let Some(report) = public.iter().find(|it| it.zone == keys.zone) else { continue };
        let published = status.cluster.body.zones.iter().find(|it| it.zone == keys.zone);
        let Some((ns, published)) = apex_rrset(report, Rtype::NS).zip(published) else { continue };
        let max_ttl = published.terms.as_ref().map_or(MAX_TTL, |terms| {
            terms.policy.as_ref().map_or(0, |policy| policy.now.max_ttl).max(terms.last().max_ttl)
        });
        let (name, goal, source) = (keys.zone.clone(), Delegation::of(report), report.source);
        tasks.push(guide(client, Zone { name, goal, source, ns, member_hosts: member_hosts(client), keys, max_ttl }));
    }
    Ok(stream::iter(tasks).buffered(CONCURRENT_DELEGATIONS).collect().await)
}

async fn guide(client: &Client, zone: Zone) -> Guide {
    let seen = match Box::pin(observe::observe(client, &zone)).await {
        Ok(seen) => seen,
        Err(obstacle) => return Guide::unknown(zone, obstacle),
    };
    let advise = |caches: &mut Caches| Guide::new(zone.clone(), seen.clone(), caches, local_time());
    // Without stored observations no wait would end, but a fault still shows.
    Caches::update(client, &zone.name, advise)
        .unwrap_or_else(|obstacle| Guide::without_step(zone, seen, &Caches::default(), obstacle))
}

/// Warnings for commands that print the DS records of these zones. Also prints [`UNDECLARED`] where it applies.
pub(super) async fn ds_warnings(client: &Client, zones: &[KeysReport]) -> Vec<String> {
    unsettled(client, zones)
        .await
        .unwrap_or_else(|error| vec![format!("cannot check whether these DS records are safe yet: {error}")])
}

async fn unsettled(client: &Client, zones: &[KeysReport]) -> Result<Vec<String>, NotConfirmed> {
    let settings = client.settings().await?;
    let is_declared = |name: &Name| {
        settings.iter().flat_map(|it| &it.zones).any(|it| it.zone == *name && Delegation::of(it) != Delegation::Private)
    };
    if zones.iter().any(|keys| may_be_first_ds(keys) && !is_declared(&keys.zone)) {
        // Not among the warnings, which scripts read: a private zone has no problem.
        eprintln!("note: {UNDECLARED}");
    }
    let Some(mut settings) = settings else { return Ok(Vec::new()) };
    settings.zones.retain(|zone| zones.iter().any(|keys| keys.zone == zone.zone));
    let guides = guides(client, &settings).await?;
    let warning = |guide: &Guide| {
        format!(
            "these DS records may break {}, because resolvers may use another provider. Give the parent only the \
             records that `torrens status` prints.",
            guide.name()
        )
    };
    Ok(guides.iter().filter(|guide| !guide.is_settled).map(warning).collect())
}

/// Whether the zone asks for a DS record, and its parent is not known to have any.
fn may_be_first_ds(keys: &KeysReport) -> bool {
    !keys.zone.is_root() && !keys.ds.is_empty() && keys.parent_ds.as_ref().is_none_or(Vec::is_empty)
}

fn member_hosts(client: &Client) -> BTreeSet<Name> {
    client.cluster().replicas.iter().filter_map(|replica| host_of(&replica.api)).collect()
}

/// The zones with an NS record for a member, each with its other servers.
pub(super) fn further_servers<'a>(
    client: &Client,
    settings: &'a ConfigurationReport,
) -> Vec<(&'a Name, BTreeSet<Name>)> {
    let members = member_hosts(client);
    let zones = settings.zones.iter().filter_map(|zone| Some((&zone.zone, hosts(&apex_rrset(zone, Rtype::NS)?))));
    zones.filter(|(_, hosts)| !hosts.is_disjoint(&members)).map(|(zone, hosts)| (zone, &hosts - &members)).collect()
}

fn hosts(ns: &Rrset) -> BTreeSet<Name> {
    ns.rdatas().iter().filter_map(|rdata| Name::from_wire(rdata).ok()).collect()
}

pub(super) fn listed<'a>(hosts: impl IntoIterator<Item = &'a Name>) -> String {
    hosts.into_iter().map(Name::to_host).collect::<Vec<_>>().join(", ")
}
