//! Builds the zone from which a query or a transfer is answered: owners' records, plus the SOA and NS records of the
//! cluster's zone.
//!
//! - A query is answered from the cluster's zone, with only the names that determine the answer ([`crate::excerpt`]).
//!   The SOA and NS records of a title are those of its transfer ([`crate::title_zone`]).
//! - A transfer (AXFR, RFC 5936) contains one title as its own zone, or the cluster's zone with the configured titles.
//!   It omits the owner's KEY record, which clients cannot change and some cannot parse, and [`crate::managed`] ones.
//! - IXFR returns the whole zone, or reports no change, according to the serial of the cluster's zone.

use std::sync::Arc;

use tokio::sync::Semaphore;

use super::Agent;
use crate::excerpt::{self, insert};
use crate::limits::{MAX_AGENT_QUERIES, MAX_AGENT_TRANSFERS, MAX_QUEUED_QUERIES};
use crate::reader::{records_of, unavailable};
use torrens_client::cluster::Zone;
use torrens_dns::Rcode;
use torrens_dns::query::Query;
use torrens_zone::name::Name;
use torrens_zone::prefix::Prefix;
use torrens_zone::rrset::Rtype;
use torrens_zone::signed::{SignedRrset, SignedZone};
use torrens_zone::update::Refusal;
use torrens_zone::view::View;
use torrens_zone::wire::CLASS_IN;

/// Limits the requests that read from the cluster. Queries need no TSIG, so they must not crowd out updates.
pub(super) struct ReadPermits {
    /// Queries and transfers that are waiting or running.
    admitted: Semaphore,
    queries: Semaphore,
    transfers: Semaphore,
}

impl Default for ReadPermits {
    fn default() -> Self {
        let [admitted, queries, transfers] =
            [MAX_QUEUED_QUERIES, MAX_AGENT_QUERIES, MAX_AGENT_TRANSFERS].map(Semaphore::new);
        Self { admitted, queries, transfers }
    }
}

impl Agent {
    /// The view is empty if the name is outside the cluster's zones.
    pub(super) async fn view(&self, query: &Query<'_>) -> Result<View, Refusal> {
        let name = query.name.to_name();
        if query.class != CLASS_IN {
            return Ok(View::default());
        }
        let _admitted = self.reads.admitted.try_acquire().map_err(|_| {
            let why = format!("the agent is at its fixed limit of {MAX_QUEUED_QUERIES} queries: send fewer at once");
            Refusal::new(Rcode::SERVFAIL, why)
        })?;
        let records = if query.asks_for_transfer() {
            let _running = self.reads.transfers.acquire().await;
            self.for_transfer(self.zone(&name).await?, &name).await?
        } else {
            let Some(zone) = self.client.find_zone(&name).await else { return Ok(View::default()) };
            let _running = self.reads.queries.acquire().await;
            self.for_query(zone, &name, query.rtype).await?
        };
        Ok(View { zones: [(records.apex().clone(), Arc::new(records))].into(), ..View::default() })
    }

    async fn for_query(&self, zone: &Zone, name: &Name, rtype: Rtype) -> Result<SignedZone, Refusal> {
        let is_apex = *name == zone.name;
        if is_apex && ![Rtype::SOA, Rtype::NS].contains(&rtype) {
            let why = "the agent serves only SOA and NS at the zone apex: query a resolver for other types";
            return Err(Refusal::new(Rcode::REFUSED, why));
        }
        if [Rtype::SOA, Rtype::NS].contains(&rtype) && self.is_title_zone(zone, name).await? {
            return self.apex_only(zone, name, rtype == Rtype::SOA).await;
        }
        let mut records = self.apex_only(zone, &zone.name, is_apex && rtype == Rtype::SOA).await?;
        excerpt::fill(&*self.client, &mut records, name, rtype).await?;
        Ok(records)
    }

    async fn for_transfer(&self, zone: &Zone, apex: &Name) -> Result<SignedZone, Refusal> {
        let in_zone = |name: &&Name| self.is_in(zone, name);
        // Several prefixes can share one reverse name.
        let below: Vec<&Name> = self.names.iter().filter(in_zone).filter(|name| name.is_within(apex)).collect();
        let is_shared = Prefix::of_zone(apex).is_some() && !below.is_empty();
        let titles = if *apex == zone.name || is_shared { below } else { vec![apex] };
        if titles.is_empty() {
            let why = "no titles to transfer: start the agent with --name for each title, or transfer a title as its own zone";
            return Err(Refusal::new(Rcode::REFUSED, why));
        }
        // Reading the serial first ensures that it is not newer than the records.
        let mut records = self.apex_only(zone, apex, true).await?;
        for name in titles {
            let title = self.client.title(name).await.map_err(unavailable)?.body;
            let Some(title) = title.filter(|title| self.keys.has_key_of(title)) else {
                return Err(Refusal::new(Rcode::REFUSED, format!("the agent has no key for {name}")));
            };
            let mut visible = records_of(&title)?;
            self.managed.hide(&mut visible);
            visible.retain(|(owner, _), _| owner.is_within(apex));
            insert(&mut records, visible);
        }
        Ok(records)
    }

    /// A zone at `apex` with only the SOA and NS records of the cluster's zone.
    async fn apex_only(&self, zone: &Zone, apex: &Name, needs_serial: bool) -> Result<SignedZone, Refusal> {
        let mut records = SignedZone::new(apex.clone());
        for rrset in self.apexes.get(zone, needs_serial).await? {
            records.put(apex, SignedRrset { rrset, rrsig: None });
        }
        Ok(records)
    }
}
