//! Which titles appear as zones to tools that find their zone by an SOA query.
//!
//! Only SOA and NS queries for the title's own name are affected. Negative answers keep the SOA record of the cluster's
//! zone, so `nsupdate` without a `zone` command picks the title only if it changes that very name.

use super::Agent;
use crate::reader::{records_of, unavailable};
use torrens_client::cluster::Zone;
use torrens_registry::directory::state::can_be_title;
use torrens_registry::directory::update::apply;
use torrens_zone::delegation::hidden;
use torrens_zone::internal::is_classless;
use torrens_zone::name::Name;
use torrens_zone::prefix::Prefix;
use torrens_zone::rrset::Rtype;
use torrens_zone::update::{Change, Refusal, Update};

impl Agent {
    pub(super) async fn is_title_zone(&self, zone: &Zone, name: &Name) -> Result<bool, Refusal> {
        // The PTR records of these titles are not below their names.
        let is_part_of_parent = is_classless(name) || Prefix::of_name(name).is_some_and(|it| it.is_address());
        if *name == zone.name || !can_be_title(&zone.name, name) || name.is_wildcard() || is_part_of_parent {
            return Ok(false);
        }
        let title = self.client.title_at(name, std::slice::from_ref(name));
        let (title, settings) = tokio::try_join!(title, self.client.settings()).map_err(unavailable)?;
        let title = title.body.filter(|it| it.name == *name && it.is_published() && self.keys.has_key_of(it));
        // The registry's titles are the hosts of its own zone, imported or registered by DHCP.
        let Some(title) = title.filter(|title| settings.is_none_or(|it| it.registry != title.owner)) else {
            return Ok(false);
        };
        // Tools read a delegation from its referral, and an alias cannot be an apex.
        let records = records_of(&title)?;
        Ok([Rtype::NS, Rtype::CNAME].iter().all(|rtype| !records.contains_key(&(name.clone(), *rtype))))
    }

    /// Moves an update to the cluster's zone if it turns its title into an alias or a delegation. No zone can do that to
    /// its own apex, but a tool that discovers the zone has no other choice.
    pub(super) async fn choose_zone(&self, update: &mut Update) -> Result<(), Refusal> {
        let zone = self.zone(&update.zone).await?;
        let at_apex = || update.changes.iter().filter(|change| *change.name() == update.zone);
        let adds = |wanted| at_apex().any(|it| matches!(it, Change::Add { rtype, .. } if *rtype == wanted));
        // A tool that reconciles the apex's NS records does not mean to delegate.
        let reconciles = at_apex().any(|it| matches!(it, Change::DeleteRecord { rtype: Rtype::NS, .. }));
        if (adds(Rtype::CNAME) || adds(Rtype::NS))
            && !reconciles
            && self.is_title_zone(zone, &update.zone).await?
            && (!adds(Rtype::NS) || self.hides_nothing(zone, update).await?)
        {
            update.zone = zone.name.clone();
        }
        Ok(())
    }

    async fn hides_nothing(&self, zone: &Zone, update: &Update) -> Result<bool, Refusal> {
        let Some(title) = self.client.title(&update.zone).await.map_err(unavailable)?.body else { return Ok(false) };
        let mut records = records_of(&title)?;
        let changes = apply(&update.changes, &zone.name, &records)?.changes;
        crate::batch::write(&mut records, &changes);
        Ok(hidden(&Vec::from_iter(records.into_iter().map(|((name, _), rrset)| (name, rrset)))).is_empty())
    }
}
