//! What queries and transfers are answered from: an owner's records, as f + 1 replicas have them alike, with SOA and NS
//! as the network's zone has them, signed. No replica is believed alone, so none can keep a tool from its work.
//!
//! - To most questions the answer is in the title that the name belongs to, and the zone is the network's.
//! - A transfer (AXFR, RFC 5936) is of a title as a zone of its own, or of the network's zone with the names that the
//!   agent was told of. The owner's key is left out: tools want to see what they can change, and some stumble over
//!   types that they do not know.
//! - IXFR gives the whole zone, or says that there is nothing new, by the serial of the network's zone.

use std::sync::Arc;

use super::Agent;
use super::owner::{key_record, records_of, title_of};
use torrens_client::cluster::Zone;
use torrens_client::report::TitleReport;
use torrens_dns::Rcode;
use torrens_dns::query::Query;
use torrens_registry::directory::update::Records;
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;
use torrens_zone::signed::{SignedRrset, SignedZone};
use torrens_zone::update::Refusal;
use torrens_zone::view::View;
use torrens_zone::wire::CLASS_IN;

impl Agent {
    /// What holds the answer; nothing, if the name lies in no zone of the network.
    pub(super) async fn view(&self, query: &Query<'_>) -> Result<View, Refusal> {
        let name = query.name.to_name();
        if query.class != CLASS_IN {
            return Ok(View::default());
        }
        if query.asks_for_transfer() {
            let zone = self.zone(&name)?;
            return self.view_of(zone, &name, self.transferred(zone, &name).await?).await;
        }
        let Some(zone) = self.client.cluster().zone_for(&name) else { return Ok(View::default()) };
        let mut records = Records::new();
        match title_of(&name, zone) {
            Some(title) => {
                if let Some(title) = self.title(&title).await? {
                    records = records_of(&title)?;
                    records.extend([key_record(&title)]);
                }
            }
            None if [Rtype::SOA, Rtype::NS].contains(&query.rtype) => {}
            None => {
                let why = "the agent serves only SOA and NS at the zone apex: query a resolver for other types";
                return Err(Refusal::new(Rcode::REFUSED, why));
            }
        }
        self.view_of(zone, &zone.name, records).await
    }

    async fn view_of(&self, zone: &Zone, apex: &Name, mut records: Records) -> Result<View, Refusal> {
        self.add_apex(zone, apex, &mut records).await?;
        let mut zone = SignedZone::new(apex.clone());
        for ((name, _), rrset) in records {
            zone.put(&name, SignedRrset { rrset, rrsig: None });
        }
        Ok(View { zones: [(apex.clone(), Arc::new(zone))].into(), ..View::default() })
    }

    /// The owner's records in a zone as a tool names it.
    async fn transferred(&self, zone: &Zone, apex: &Name) -> Result<Records, Refusal> {
        let of_zone = |name: &&Name| self.client.cluster().zone_for(name) == Some(zone);
        let names: Vec<&Name> =
            if *apex == zone.name { self.names.iter().filter(of_zone).collect() } else { vec![apex] };
        if names.is_empty() {
            let why = "no titles to transfer: start the agent with --name for each title, or transfer a title as its own zone";
            return Err(Refusal::new(Rcode::REFUSED, why));
        }
        let mut records = Records::new();
        for name in names {
            let Some(title) = self.title(name).await?.filter(|title| self.key_of(title).is_some()) else {
                return Err(Refusal::new(Rcode::REFUSED, format!("the agent has no key for {name}")));
            };
            records.extend(records_of(&title)?);
        }
        Ok(records)
    }

    async fn title(&self, name: &Name) -> Result<Option<TitleReport>, Refusal> {
        let agreed = self.client.title(name).await;
        agreed.map(|agreed| agreed.body).map_err(|error| Refusal::new(Rcode::SERVFAIL, error.to_string()))
    }
}
