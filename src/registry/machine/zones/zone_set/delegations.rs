//! Maintains the delegations between the cluster's zones. Two zones from the genesis are left as they were founded.

use std::collections::BTreeSet;

use crate::machine::{Executed, Machine};
use crate::zones::activity::Revision;
use torrens_registry::directory::operator_names::Records;
use torrens_registry::directory::primary::ZoneSource;
use torrens_registry::signing::keyring::DELETE_CDS;
use torrens_registry::signing::keyring::parent::ds_of;
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};
use torrens_zone::signed::{RrsetRef, SignedZone};

/// The flags of a DNSKEY that is a secure entry point (RFC 4034 §2.1.1) and not revoked.
const ENTRY_POINT: [u8; 2] = 257u16.to_be_bytes();

/// Which delegations may be outdated. This is not replicated state.
#[derive(Default)]
pub(crate) struct Delegations {
    /// When they were last examined.
    examined: Revision,
    /// The children whose delegations were not current then. A title or the parent's size limit can be in the way.
    outdated: BTreeSet<Name>,
}

enum Delegation {
    /// It is up to date, or the cluster does not maintain it.
    Current,
    /// The name belongs to a title.
    Blocked,
    Outdated {
        parent: Name,
        records: Records,
    },
}

impl Machine {
    /// Publishes `records` as everything that the cluster's parent zone has at and below `child`.
    pub(crate) fn delegate(&mut self, parent: &Name, child: &Name, records: Records, executed: &mut Executed) {
        let names = self.directory.delegate(parent, child, records, &mut executed.rows);
        if let Some(zone) = self.zones.get_mut(parent).filter(|_| !names.is_empty()) {
            zone.queue_all(names);
        }
    }

    pub(super) fn undelegate(&mut self, child: &Name, executed: &mut Executed) {
        if let Some(parent) = self.directory.delegating_zone(child).cloned() {
            self.delegate(&parent, child, Records::new(), executed);
        }
    }

    /// Makes each parent follow what its children publish.
    pub(super) fn update_delegations(&mut self, executed: &mut Executed) {
        let mut children = std::mem::take(&mut self.delegations.outdated);
        children.extend(self.zones.active_since(&self.delegations.examined).map(|(apex, _)| apex.clone()));
        self.delegations.examined = self.zones.revision();
        for child in children {
            match self.examine_delegation(&child) {
                Delegation::Current => continue,
                Delegation::Blocked => {}
                Delegation::Outdated { parent, records } => self.delegate(&parent, &child, records, executed),
            }
            self.delegations.outdated.insert(child);
        }
    }

    fn examine_delegation(&self, child: &Name) -> Delegation {
        let is_added = |zone: &Name| self.zone_set.added.contains_key(zone);
        let parent = self.directory.zone_of_title(child).filter(|parent| parent.source == ZoneSource::Titles);
        if !parent.is_some_and(|parent| is_added(child) || is_added(&parent.apex)) {
            return Delegation::Current;
        }
        let Some(zone) = self.zones.get(child) else { return Delegation::Current };
        let Some(parent) = self.directory.delegating_zone(child) else { return Delegation::Blocked };
        let existing = &self.directory.operator_names(parent).records;
        let current = existing.range((child.clone(), Rtype(0))..).take_while(|((name, _), _)| name.is_within(child));
        let wanted = delegation(zone.published(), existing.get(&(child.clone(), Rtype::DS)));
        let is_outdated = wanted.as_ref().is_some_and(|wanted| current.ne(wanted));
        match wanted.filter(|_| is_outdated) {
            Some(records) => Delegation::Outdated { parent: parent.clone(), records },
            None => Delegation::Current,
        }
    }

    /// Whether the delegation is outdated, and the next update would not examine it.
    #[cfg(debug_assertions)]
    pub(crate) fn misses_delegation(&self, child: &Name) -> bool {
        matches!(self.examine_delegation(child), Delegation::Outdated { .. })
            && !self.delegations.outdated.contains(child)
            && self.zones.active_since(&self.delegations.examined).all(|(apex, _)| apex != child)
    }
}

/// The NS, glue and DS records for a published zone. The DS RRset starts from its entry points, and then changes only
/// as its CDS RRset asks (RFC 7344 §4.1, RFC 8078 §4).
fn delegation(child: &SignedZone, current_ds: Option<&Rrset>) -> Option<Records> {
    let apex = child.apex();
    let servers = child.rrset(apex, Rtype::NS)?.rrset();
    let hosts = servers.rdatas().iter().filter_map(|rdata| Name::from_wire(rdata).ok());
    let mut records = Records::new();
    for host in hosts.filter(|host| host.is_within(apex)) {
        let addresses = [Rtype::A, Rtype::AAAA].into_iter().filter_map(|rtype| child.rrset(&host, rtype));
        records.extend(addresses.map(|rrset| ((host.clone(), rrset.rtype), rrset.rrset())));
    }
    let ds = match (child.rrset(apex, Rtype::CDS).map(RrsetRef::rrset), current_ds) {
        (Some(cds), _) if cds.rdatas() == [DELETE_CDS] => Rrset::new(Rtype::DS, cds.ttl, Vec::new()),
        (Some(cds), _) => Rrset::new(Rtype::DS, cds.ttl, cds.rdatas().to_vec()),
        (None, Some(ds)) => ds.clone(),
        (None, None) => {
            let keys = child.rrset(apex, Rtype::DNSKEY)?;
            let entry_points = keys.rdatas().filter(|rdata| rdata.starts_with(&ENTRY_POINT));
            Rrset::new(Rtype::DS, keys.ttl, entry_points.map(|rdata| ds_of(apex, rdata)).collect())
        }
    };
    let at_cut = [servers, ds].into_iter().filter(|rrset| !rrset.rdatas().is_empty());
    records.extend(at_cut.map(|rrset| ((apex.clone(), rrset.rtype), rrset)));
    Some(records)
}
