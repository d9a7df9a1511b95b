//! Maintains the [`Configuration`] row, and the parts of the machine that follow it.

use crate::genesis::{Genesis, GenesisZone};
use crate::machine::{Executed, Machine};
use torrens_registry::directory::rules::WITH_PROPOSALS;
use torrens_registry::directory::state::ZoneRegistry;
use torrens_registry::governance::{Configuration, Governance, Member, Membership, ZoneConfiguration};
use torrens_registry::signing::keyring::ZoneAlgorithm;
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;
use torrens_zone::signed::RrsetRef;

/// The state before any proposal.
pub(crate) fn founding_governance(genesis: &Genesis) -> Governance {
    Governance::new(genesis.configuration())
}

impl Genesis {
    /// The configuration before any proposal.
    #[doc(hidden)]
    pub fn configuration(&self) -> Configuration {
        let members = self.identities.iter().zip(&self.links).map(|(block, link)| Member::new(*block, *link));
        let zone = |zone: &GenesisZone| {
            (zone.apex.clone(), ZoneConfiguration::new(zone.policy.source, vec![self.dnskey(zone)]))
        };
        let zones = self.zones.iter().map(zone).collect();
        let mut configuration = Configuration::new(members.collect(), zones, self.crl_urls.clone(), self.registry);
        self.roster().into_iter().for_each(|roster| configuration.add_roster(roster));
        configuration
    }
}

impl Machine {
    #[doc(hidden)]
    pub fn configuration(&self) -> &Configuration {
        self.governance.configuration()
    }

    /// Changes the configuration and stores it. Its zones need no such call: see [`Self::update_configuration`].
    pub(crate) fn configure(&mut self, executed: &mut Executed, change: impl FnOnce(&mut Configuration)) {
        let before = self.configuration().members.clone();
        executed.rows.push(self.governance.configure(change));
        self.carry_consents(&before, executed);
        executed.rows.extend(self.governance.forget_former_keys());
        executed.changed = true;
        self.follow_configuration();
        self.follow_change_of_members(Some(&before), executed);
    }

    /// Passes the configuration to the parts that keep a copy.
    pub(crate) fn follow_configuration(&mut self) {
        let Configuration { membership: Membership { members, joining, .. }, crl_urls, .. } =
            self.governance.configuration();
        let block_keys = members.iter().chain(joining).map(|member| member.block_key).collect();
        let approval_keys = members.iter().map(|member| member.approval_key).collect();
        self.rules.set_members(self.core.committee.clone(), block_keys, approval_keys);
        let previous = self.core.committee.ids().filter_map(|seat| Some((seat, self.governance.previous_key(seat)?)));
        self.rules.set_previous_keys(previous.collect());
        self.issuers.set_crl_urls(crl_urls);
        let member_keys = torrens_state::rosters::speakers(self);
        self.rules.set_member_keys(member_keys);
    }

    /// Brings the configuration's zones up to date with the directory and the published keys. This runs after every
    /// commit and every applied proposal, and first writes the row when [`WITH_PROPOSALS`] becomes active.
    ///
    /// A zone that was added gets the default reserved names. A zone that was removed loses its pending proposals, its
    /// reserved names and its operators' records.
    pub(crate) fn update_configuration(&mut self, executed: &mut Executed) {
        if self.rules.in_force() < WITH_PROPOSALS {
            return;
        }
        let (Configuration { membership, zones: known, .. }, zones) = (self.configuration(), self.directory.zones());
        let is_current = known.len() == zones.len() && self.zones.active().all(|(apex, _)| self.is_configured(apex));
        // `cluster.toml` has no room for a key of algorithm 14 or a roster, and clients fetch only revisions after the first.
        let is_p384 = |key: &Vec<u8>| key.get(3) == Some(&ZoneAlgorithm::EcdsaP384Sha384.number());
        let needs_second = membership.revision == 1
            && (!membership.rosters.is_empty() || known.values().flat_map(|zone| &zone.dnskeys).any(is_p384));
        if membership.revision > 0 && is_current && !needs_second {
            return;
        }
        let describe = |zone: &ZoneRegistry| {
            let published = self.dnskeys(&zone.apex).map(|keys| keys.rdatas().map(<[u8]>::to_vec).collect());
            let dnskeys = published.or_else(|| known.get(&zone.apex).map(|known| known.dnskeys.clone()));
            (zone.apex.clone(), ZoneConfiguration::new(zone.source, dnskeys.unwrap_or_default()))
        };
        let current = zones.values().map(describe).collect();
        let added: Vec<Name> = zones.keys().filter(|apex| !known.contains_key(*apex)).cloned().collect();
        let removed: Vec<Name> = known.keys().filter(|apex| !zones.contains_key(*apex)).cloned().collect();
        for apex in &added {
            executed.rows.extend(self.directory.reserve_defaults(apex));
        }
        for apex in &removed {
            executed.rows.extend(self.directory.forget_operator_names(apex));
            self.governance.invalidate_zone(apex, self.core.progress.agreed_time, &mut executed.rows);
        }
        self.follow_new_zones(added, executed);
        self.configure(executed, |configuration| configuration.zones = current);
    }

    /// Whether the configuration has the zone's current source and keys.
    pub(crate) fn is_configured(&self, apex: &Name) -> bool {
        self.configuration().zones.get(apex).is_some_and(|known| {
            self.directory.zones().get(apex).is_some_and(|zone| zone.source == known.source)
                && self.dnskeys(apex).is_none_or(|keys| keys.rdatas().eq(known.dnskeys.iter().map(Vec::as_slice)))
        })
    }

    /// The zone's DNSKEY RRset, once the zone is published.
    fn dnskeys(&self, apex: &Name) -> Option<RrsetRef<'_>> {
        self.zones.get(apex).filter(|zone| zone.serial().is_some())?.published().rrset(apex, Rtype::DNSKEY)
    }
}
