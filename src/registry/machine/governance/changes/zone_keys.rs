//! The proposals that act on a zone's key ring. Each is checked by applying it to a copy of the ring.

use super::Kind;
use crate::limits::HOLD_DOWN_S;
use crate::machine::{Executed, Machine, Snapshot};
use crate::zones::key_rings::cds_policy_row;
use torrens_core::time::Timestamp;
use torrens_registry::directory::terms::Period;
use torrens_registry::governance::zone_keys::{
    AddForeignKeys, CdsPolicyChange, ConfirmDs, KeyPolicyChange, RemoveForeignKeys, RollKey, RollKeyTo,
};
use torrens_registry::governance::{Describe, Preview};
use torrens_registry::signing::keyring::{CdsPolicy, KeyRing, KeyRingError, Trust, ZoneAlgorithm};
use torrens_zone::name::Name;

/// A copy of the zone's ring after `request`.
fn changed(
    machine: &Machine,
    zone: &Name,
    request: impl FnOnce(&mut KeyRing) -> Result<(), KeyRingError>,
) -> Result<KeyRing, String> {
    let mut ring = machine.key_ring(zone)?.clone();
    request(&mut ring).map_err(|error| error.to_string())?;
    Ok(ring)
}

fn store(machine: &mut Machine, zone: &Name, ring: Result<KeyRing, String>, executed: &mut Executed) {
    if let Ok(ring) = ring {
        machine.set_key_ring(zone, ring, executed);
    }
}

fn rolled(change: &RollKeyTo, machine: &Machine) -> Result<KeyRing, String> {
    let algorithm = change.algorithm.unwrap_or(machine.key_ring(&change.zone)?.zone_algorithm());
    algorithm.check(&machine.core.committee)?;
    changed(machine, &change.zone, |ring| ring.roll_to_any(algorithm, change.emergency))
}

impl Kind for RollKey {
    fn check(&self, machine: &Machine, now: Timestamp) -> Result<(), String> {
        RollKeyTo::from(self).check(machine, now)
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        RollKeyTo::from(self).apply(machine, executed);
    }

    fn preview(&self, snapshot: &Snapshot) -> Preview {
        RollKeyTo::from(self).preview(snapshot)
    }
}

impl Kind for RollKeyTo {
    fn check(&self, machine: &Machine, _: Timestamp) -> Result<(), String> {
        rolled(self, machine).map(drop)
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        // A key whose generation has begun may be compromised too.
        if let Some(abandoned) = machine.key_ring(&self.zone).ok().and_then(KeyRing::generating) {
            machine.core.keys.retire(&abandoned.label());
        }
        let ring = rolled(self, machine);
        store(machine, &self.zone, ring, executed);
    }

    fn preview(&self, snapshot: &Snapshot) -> Preview {
        let mut preview = Preview::default();
        let Some(report) = snapshot.key_report(&self.zone) else { return preview };
        report.keys.iter().filter(|key| !key.foreign).for_each(|key| preview.remove(format!("key {}", key.tag)));
        preview.add("a new key, which the replicas generate together");
        if let Some(algorithm) = self.algorithm.filter(|algorithm| report.zone_algorithm() != Some(*algorithm)) {
            preview.note("Every RRset has signatures of both algorithms until the old key has been removed.");
            if [Some(algorithm), report.zone_algorithm()].contains(&Some(ZoneAlgorithm::EcdsaP384Sha384)) {
                preview.note(
                    "Meanwhile, NSEC3 denials can exceed 1,232 bytes, and resolvers then repeat the query over TCP.",
                );
            }
            if algorithm == ZoneAlgorithm::EcdsaP384Sha384 {
                preview.note("This helps only resolvers that trust the zone's own anchor, unless the parent's keys are as strong.");
                preview.note(
                    "First upgrade `torrens` to 0.1.3 or later on joined machines and other clients: earlier releases then no \
                     longer know the zone, so their key lookups, and the logins that depend on them, fail.",
                );
            }
            if algorithm != ZoneAlgorithm::Ed25519 {
                let renewal = Period(snapshot.directory.policies().of(&self.zone).renewal);
                preview.note(format!(
                    "ECDSA signatures need much more processor time and log space. The zone keeps renewing them every \
                     {renewal}; a `policy` proposal can change `renewal` and `validity`."
                ));
            }
        }
        let (trust, hold_down) = (report.policy.trust, Period(report.policy.hold_down));
        if trust != Trust::Anchor && report.cds == CdsPolicy::Delete {
            preview.note("The old key stays until the parent has no DS record.");
        } else if trust != Trust::Anchor {
            preview.note("The old key stays until the parent has replaced its DS record.");
        }
        preview.note(match (trust, self.emergency) {
            (Trust::Parent, _) => "Resolvers that have the old key as a trust anchor fail once it is removed.".into(),
            (_, false) => format!("Resolvers that follow RFC 5011 have {hold_down} to learn the new key; others fail."),
            (_, true) => "The old key is revoked early, so every resolver needs the new trust anchor by hand.".into(),
        });
        if self.emergency {
            preview.note("Resolvers may fail to validate the zone until the records in their caches expire.");
        }
        if report.keys.iter().any(|key| key.foreign) {
            preview.note("Answers can fail to validate until the other operator publishes the new key.");
        }
        preview
    }
}

impl Kind for KeyPolicyChange {
    fn check(&self, machine: &Machine, _: Timestamp) -> Result<(), String> {
        if machine.key_ring(&self.zone)?.policy() == self.policy {
            return Err(format!("{} already has this key policy", self.zone));
        }
        changed(machine, &self.zone, |ring| ring.set_policy(self.policy)).map(drop)
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        let ring = changed(machine, &self.zone, |ring| ring.set_policy(self.policy));
        store(machine, &self.zone, ring, executed);
    }

    fn preview(&self, snapshot: &Snapshot) -> Preview {
        let mut preview = Preview::default();
        let Some(before) = snapshot.key_ring(&self.zone).map(KeyRing::policy) else { return preview };
        for ((option, old), (_, new)) in before.settings().into_iter().zip(self.policy.settings()) {
            preview.replace(option, old, new);
        }
        if self.policy.lifetime.is_some() {
            preview.note("A rollover starts without a proposal whenever the key reaches its lifetime.");
        }
        if self.policy.propagation_delay < before.propagation_delay {
            preview
                .note("A secondary that lags by more than the propagation delay can break validation in a rollover.");
        }
        if self.policy.replay_window.is_some() {
            preview.note("One faulty replica can then break validation in a rollover, by replaying the previous keys.");
        }
        if self.policy.trust == Trust::Anchor {
            preview.note("Rollovers do not wait for the parent. If it has a DS record, they break validation.");
        }
        if self.policy.trust != Trust::Parent && self.policy.hold_down < HOLD_DOWN_S {
            preview.note("Resolvers with the standard hold-down time of 30 days cannot follow a rollover.");
        }
        preview
    }
}

impl Kind for CdsPolicyChange {
    fn check(&self, machine: &Machine, now: Timestamp) -> Result<(), String> {
        if machine.key_ring(&self.keys.zone)?.cds_policy() == self.cds {
            return self.keys.check(machine, now);
        }
        changed(machine, &self.keys.zone, |ring| ring.set_policies(self.keys.policy, self.cds)).map(drop)
    }

    /// Removing the DS records lets anyone forge owners' records. Notice protects them only if the cluster serves the
    /// parent, because operators can ask any other parent directly.
    fn notice(&self, machine: &Machine, now: Timestamp) -> u32 {
        let zone = &self.keys.zone;
        let affects_owners = self.cds == CdsPolicy::Delete && machine.own_delegation(zone).is_some();
        if affects_owners { machine.notice_period(zone, now) } else { 0 }
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        let ring = changed(machine, &self.keys.zone, |ring| ring.set_policies(self.keys.policy, self.cds));
        store(machine, &self.keys.zone, ring, executed);
        executed.rows.push(cds_policy_row(&self.keys.zone, self.cds));
    }

    fn preview(&self, snapshot: &Snapshot) -> Preview {
        let mut preview = self.keys.preview(snapshot);
        let Some(before) = snapshot.key_ring(&self.keys.zone).map(KeyRing::cds_policy) else { return preview };
        preview.replace("cds", before, self.cds);
        if self.cds == CdsPolicy::Delete {
            preview.note("The parent is asked to remove all DS records. Resolvers then accept forged answers.");
        } else if self.keys.policy.trust != Trust::Anchor
            && (self.cds == CdsPolicy::Always || before == CdsPolicy::Delete)
        {
            preview.note("The parent may add a DS record. Every server of the zone must then serve it signed.");
        }
        preview
    }
}

impl Kind for ConfirmDs {
    fn check(&self, machine: &Machine, now: Timestamp) -> Result<(), String> {
        machine.check_external_parent(&self.zone)?;
        changed(machine, &self.zone, |ring| ring.confirm_ds(&self.set, now)).map(drop)
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        let ring = changed(machine, &self.zone, |ring| ring.confirm_ds(&self.set, machine.core.progress.agreed_time));
        store(machine, &self.zone, ring, executed);
    }

    fn preview(&self, _: &Snapshot) -> Preview {
        let mut preview = Preview::default();
        preview.note("Query every server of the parent yourself: keys that are not listed can then be removed.");
        preview.note("If a server still returns other DS records, the zone can become bogus.");
        preview
    }
}

impl Kind for AddForeignKeys {
    fn check(&self, machine: &Machine, _: Timestamp) -> Result<(), String> {
        changed(machine, &self.zone, |ring| ring.add_foreign(&self.dnskeys)).map(drop)
    }

    fn notice(&self, machine: &Machine, now: Timestamp) -> u32 {
        machine.notice_period(&self.zone, now)
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        let ring = changed(machine, &self.zone, |ring| ring.add_foreign(&self.dnskeys));
        store(machine, &self.zone, ring, executed);
    }

    fn preview(&self, _: &Snapshot) -> Preview {
        let mut preview = Preview::default();
        self.details().into_iter().for_each(|line| preview.add(line));
        preview.note("The holder of any of these keys can sign any record in the zone, without its owner or a quorum.");
        preview.note("CDS and CDNSKEY records ask the parent to list both operators' keys.");
        preview.note("The cluster's key is not rolled until the foreign keys have been removed.");
        preview
    }
}

fn without_foreign_keys(change: &RemoveForeignKeys, machine: &Machine, now: Timestamp) -> Result<KeyRing, String> {
    let largest_ttl = machine.directory.policies().of(&change.zone).max_ttl;
    changed(machine, &change.zone, |ring| ring.remove_foreign(&change.tags, change.emergency, largest_ttl, now))
}

impl Kind for RemoveForeignKeys {
    fn check(&self, machine: &Machine, now: Timestamp) -> Result<(), String> {
        without_foreign_keys(self, machine, now).map(drop)
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        let ring = without_foreign_keys(self, machine, machine.core.progress.agreed_time);
        store(machine, &self.zone, ring, executed);
    }

    fn preview(&self, snapshot: &Snapshot) -> Preview {
        let mut preview = Preview::default();
        self.details().into_iter().for_each(|line| preview.remove(line));
        preview.note(
            "No resolver may still be querying the other operator's servers: the old NS records must have expired.",
        );
        preview.note("CDS and CDNSKEY records ask the parent to remove the DS records of these keys.");
        preview.note(if self.emergency {
            "The keys are removed at once, so cached answers from the other operator fail to validate.".into()
        } else {
            let largest_ttl = Period(snapshot.directory.policies().of(&self.zone).max_ttl);
            format!("The keys stay for the zone's largest TTL of {largest_ttl} and the propagation delay.")
        });
        preview
    }
}
