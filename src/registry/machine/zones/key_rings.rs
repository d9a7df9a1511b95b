//! Drives the zones' key rings ([`torrens_registry::signing::keyring`]) and shows them to readers.

use std::collections::BTreeMap;

use crate::governance::statements::Handler;
use crate::machine::{Executed, Machine, Snapshot};
use torrens_core::codec;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_registry::directory::rules::WITH_PROPOSALS;
use torrens_registry::governance::Origin;
use torrens_registry::governance::zone_keys::DsObservation;
use torrens_registry::signing::keyring::parent::DsSet;
use torrens_registry::signing::keyring::report::KeysReport;
use torrens_registry::signing::keyring::{CdsPolicy, KeyRing};
use torrens_zone::name::Name;

/// Precedes the apex of a zone whose CDS policy is not the default.
pub(crate) const CDS_POLICY_ROW: &[u8] = b"cds/";

pub(crate) fn cds_policy_row(apex: &Name, cds: CdsPolicy) -> Row {
    let key = [CDS_POLICY_ROW, apex.as_wire()].concat();
    if cds.is_auto() { Row::delete(Table::Meta, key) } else { Row::put(Table::Meta, key, codec::encode(&cds)) }
}

/// Returns `None` if the row is damaged.
pub(crate) fn load_cds_policy(apex: &Name, meta: &BTreeMap<Vec<u8>, Vec<u8>>) -> Option<CdsPolicy> {
    let row = meta.get(&[CDS_POLICY_ROW, apex.as_wire()].concat());
    row.map_or(Some(CdsPolicy::Auto), |row| codec::decode(row, usize::MAX).ok())
}

impl Snapshot {
    #[doc(hidden)]
    pub fn key_ring(&self, zone: &Name) -> Option<&KeyRing> {
        self.zone_details().rings.get(zone).map(|(ring, ..)| &**ring)
    }

    #[doc(hidden)]
    pub fn key_rings(&self) -> impl Iterator<Item = (&Name, &KeyRing)> {
        self.zone_details().rings.iter().map(|(zone, (ring, ..))| (zone, &**ring))
    }

    #[doc(hidden)]
    pub fn key_report(&self, zone: &Name) -> Option<KeysReport> {
        self.zone_details().rings.get(zone).map(|(ring, work, _)| ring.report(work))
    }

    /// When the zone stops serving its predecessor's signature at the latest, if it serves one.
    #[doc(hidden)]
    pub fn introduction_end(&self, zone: &Name) -> Option<Timestamp> {
        self.zone_details().rings.get(zone)?.2
    }
}

impl Machine {
    /// The zone's key ring, or why there is none.
    pub(crate) fn key_ring(&self, zone: &Name) -> Result<&KeyRing, String> {
        let zone = self.zones.get(zone).ok_or_else(|| format!("{zone} is not a zone of this cluster"))?;
        Ok(zone.key_ring())
    }

    /// Stores a changed copy of the zone's key ring.
    pub(crate) fn set_key_ring(&mut self, zone: &Name, ring: KeyRing, executed: &mut Executed) {
        let Some(zone) = self.zones.get_mut(zone) else { return };
        executed.rows.extend(zone.set_key_ring(ring, &mut self.core.keys, self.core.progress.agreed_time));
        executed.changed = true;
    }

    /// Runs after versions have been published, and before the next ones start.
    pub(crate) fn step_key_rings(&mut self, executed: &mut Executed) {
        if self.rules.in_force() < WITH_PROPOSALS {
            self.zones.step(&mut executed.rows, |_, zone| {
                zone.skip_keys();
                Vec::new()
            });
            return;
        }
        self.read_own_parents(executed);
        self.zones.step(&mut executed.rows, |apex, zone| {
            let had_other_policy = self.directory.policies().has_changed(apex);
            let mut rows = zone.step_introduction(&mut self.core.keys, self.core.progress.agreed_time);
            rows.extend(zone.step_keys(&mut self.core.keys, had_other_policy, self.core.progress.agreed_time));
            // Readers see nothing of a zone before its first version.
            executed.changed |= !rows.is_empty() && zone.serial().is_some();
            rows
        });
        // A key that became ready in this commit signs the version that starts in it.
        self.core.keys.update_scheduler(&mut self.core.scheduler);
    }

    /// Due at once if a ring's new key is ready.
    pub(crate) fn next_key_due(&self) -> Option<Timestamp> {
        let mut generating = self.zones.active().filter_map(|(_, zone)| zone.key_ring().generating());
        generating.any(|number| self.core.keys.public_key(number).is_some()).then_some(Timestamp(0))
    }

    /// Gives each child zone's key ring the DS records that its parent publishes, if the parent is also in this
    /// cluster.
    fn read_own_parents(&mut self, executed: &mut Executed) {
        let news = self.zones.active().filter_map(|(apex, zone)| {
            let set = self.unseen_delegation(apex)?;
            Some((apex.clone(), KeyRing::clone(zone.key_ring()), set))
        });
        for (apex, mut ring, set) in news.collect::<Vec<_>>() {
            ring.on_parent_serves(set, self.core.progress.agreed_time);
            self.set_key_ring(&apex, ring, executed);
        }
    }

    /// Like [`Self::own_delegation`], unless the child's key ring already has that RRset.
    pub(super) fn unseen_delegation(&self, child: &Name) -> Option<DsSet> {
        let set = self.own_delegation(child)?;
        (!self.zones.get(child)?.key_ring().knows_parent_serves(&set)).then_some(set)
    }

    /// The DS RRset of `child`, if the cluster itself publishes the delegation.
    pub(crate) fn own_delegation(&self, child: &Name) -> Option<DsSet> {
        let mut ancestors = std::iter::successors(child.parent(), Name::parent);
        ancestors.find_map(|name| self.zones.get(&name))?.delegation(child)
    }

    pub(crate) fn check_external_parent(&self, zone: &Name) -> Result<(), String> {
        match self.own_delegation(zone) {
            Some(_) => Err(format!("this cluster serves the parent of {zone} and reads the DS records there")),
            None => Ok(()),
        }
    }
}

impl Handler for DsObservation {
    fn check(&self, machine: &Machine, origin: Origin, _: Timestamp) -> Result<(), String> {
        let ring = machine.key_ring(&self.zone)?;
        machine.check_external_parent(&self.zone)?;
        let is_new = ring.needs_report(origin.member, self.request, &self.set, origin.made);
        if is_new { Ok(()) } else { Err("the observation is malformed, outdated or already known".into()) }
    }

    fn apply(&self, machine: &mut Machine, origin: Origin, executed: &mut Executed) {
        let Ok(mut ring) = machine.key_ring(&self.zone).cloned() else { return };
        ring.on_report(
            origin.member,
            origin.made,
            self.set.clone(),
            &machine.core.committee,
            machine.core.progress.agreed_time,
        );
        machine.set_key_ring(&self.zone, ring, executed);
    }
}
