//! Builds the first state of a cluster that succeeds another ([`crate::inheritance`]).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Inheritance;
use super::handover::{self, Handover};
use crate::ca::acme::account_keys::AccountKeys;
use crate::ca::certificates::Certificates;
use crate::ca::revocations::Revocations;
use crate::genesis::Genesis;
use crate::limits::{ORDER_VALIDITY_MS, SIG0_BEHIND_S};
use crate::machine::{Machine, load_directory};
use crate::zones::key_rings::{CDS_POLICY_ROW, cds_policy_row, load_cds_policy};
use crate::zones::zone_set::REMOVED_ROW;
use torrens_core::codec;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_registry::directory::Directory;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rules::WITH_ACCESS_HISTORY;
use torrens_registry::protocol::progress::DamagedState;
use torrens_registry::signing::keyring::KeyRing;
use torrens_registry::signing::keyring::parent::ds_of;
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

const ROW: &[u8] = b"predecessor";

/// What a successor has to remember about its predecessor.
#[derive(Serialize, Deserialize)]
pub(crate) struct Succeeded {
    /// When the successor's genesis was created.
    at: Timestamp,
    /// Stands in for the latest inception of every key's SIG(0) updates.
    pub inception_floor: u32,
    dnskeys: BTreeMap<Name, Vec<Vec<u8>>>,
}

impl Machine {
    /// Like [`Self::genesis`], for a genesis with a predecessor.
    #[doc(hidden)]
    pub fn succeeding(genesis: &Genesis, inheritance: &Inheritance) -> Result<(Self, Vec<Row>), DamagedState> {
        if genesis.predecessor().is_none_or(|predecessor| predecessor.inheritance != inheritance.digest()) {
            return Err(damaged("it does not match the genesis"));
        }
        Self::succeeding_unchecked(genesis, inheritance)
    }

    /// Unstable: like [`Self::succeeding`], if the caller has compared the digest. It may omit [`Table::History`], and
    /// must then store those rows before the returned ones.
    #[doc(hidden)]
    pub fn succeeding_unchecked(
        genesis: &Genesis,
        inheritance: &Inheritance,
    ) -> Result<(Self, Vec<Row>), DamagedState> {
        let meta: BTreeMap<Vec<u8>, Vec<u8>> = inheritance.rows(Table::Meta).iter().cloned().collect();
        let mut directory = load_directory(genesis, None, &meta, |table| inheritance.rows(table).clone())?;
        // Its entries would appear to have every signer.
        if genesis.rules < WITH_ACCESS_HISTORY && directory.details_since().is_some() {
            return Err(damaged("its history needs protocol version 19, but the plan has an earlier one"));
        }
        let is_known = |apex| directory.zones().get(apex).is_some_and(|zone| zone.records.contains_key(&Rtype::SOA));
        if genesis.zones.len() != directory.zones().len() || !genesis.zones.iter().all(|zone| is_known(&zone.apex)) {
            return Err(damaged("its zones differ from those of the genesis"));
        }
        let inherited = Table::STATE.into_iter().flat_map(|table| {
            inheritance.rows(table).iter().map(move |(key, value)| Row::put(table, key.clone(), value.clone()))
        });
        // CDS policies are written with the key rings, so that a removed zone leaves none behind.
        let is_consumed = |key: &[u8]| key.starts_with(CDS_POLICY_ROW) || key == handover::ROW;
        let mut rows: Vec<Row> = inherited.filter(|row| row.table != Table::Meta || !is_consumed(&row.key)).collect();
        for removed in meta.keys().filter(|key| key.starts_with(REMOVED_ROW)) {
            let apex = Name::from_wire(&removed[REMOVED_ROW.len()..]).map_err(|_| damaged("a removed zone"))?;
            while directory.delete_titles(&apex, (genesis.created, inheritance.position()), &mut rows).is_some() {}
            rows.push(Row::delete(Table::Meta, removed.clone()));
        }
        rows.push(directory.set_registry_key(genesis.registry));
        replace_ds_records(genesis, &mut directory, &mut rows);

        let mut machine = Self::with(genesis, directory)?;
        machine.core.progress.position = inheritance.position();
        machine.certificates =
            Certificates::load(inheritance.rows(Table::Certificate)).ok_or_else(|| damaged("certificates"))?;
        machine.revocations =
            Revocations::load(inheritance.rows(Table::Revoked)).ok_or_else(|| damaged("revoked certificates"))?;
        machine.certificates.load_revocations(&machine.revocations);
        machine.account_keys =
            AccountKeys::load(inheritance.rows(Table::AccountKey)).ok_or_else(|| damaged("ACME account keys"))?;
        machine.ballots.values_mut().for_each(|ballot| ballot.follow(&machine.directory));
        // An update is accepted up to `SIG0_BEHIND_S` before the latest inception.
        let latest = u32::try_from(genesis.created.seconds()).unwrap_or(u32::MAX).max(inheritance.last_inception());
        let inception_floor = latest.saturating_add(SIG0_BEHIND_S + 1);
        let succeeded = Succeeded { at: genesis.created, inception_floor, dnskeys: inheritance.dnskeys().clone() };
        rows.push(Row::put(Table::Meta, ROW, codec::encode(&succeeded)));
        machine.succeeded = Some(succeeded);
        for (apex, zone) in machine.zones.iter_mut() {
            let mut ring = KeyRing::clone(zone.key_ring());
            let cds = load_cds_policy(apex, &meta).ok_or_else(|| damaged("a CDS policy"))?;
            if inheritance.key_policy(apex).is_some_and(|policy| ring.set_policies(policy, cds).is_ok()) {
                rows.extend((!cds.is_auto()).then(|| cds_policy_row(apex, cds)));
                rows.extend(zone.set_key_ring(ring, &mut machine.core.keys, genesis.created));
            }
        }
        let (mut machine, mut rows) = machine.begin(genesis, rows);
        if let Some(row) = meta.get(handover::ROW) {
            let handover: Handover = codec::decode(row, usize::MAX).map_err(|_| damaged("schedules and consents"))?;
            rows.extend(handover.apply(&mut machine));
        }
        Ok((machine, rows))
    }

    /// Returns `None` if the row is damaged.
    pub(crate) fn load_succeeded(&mut self, meta: &BTreeMap<Vec<u8>, Vec<u8>>) -> Option<()> {
        self.succeeded = meta.get(ROW).map(|row| codec::decode(row, usize::MAX)).transpose().ok()?;
        Some(())
    }

    /// Refuses an ACME order that expires at `until` if the predecessor created it. Orders do not name their cluster.
    pub(crate) fn check_not_inherited(&self, until: Timestamp) -> Result<(), Refusal> {
        match self.succeeded {
            Some(Succeeded { at, .. }) if until.0 < at.0.saturating_add(ORDER_VALIDITY_MS) => {
                Err(Refusal::Expired { valid_until: at, now: self.core.progress.agreed_time })
            }
            _ => Ok(()),
        }
    }

    /// Whether the predecessor published this DNSKEY RDATA in the zone.
    pub(crate) fn is_predecessor_key(&self, zone: &Name, dnskey: &[u8]) -> bool {
        let keys = self.succeeded.as_ref().and_then(|succeeded| succeeded.dnskeys.get(zone));
        keys.is_some_and(|keys| keys.iter().any(|key| key == dnskey))
    }
}

fn damaged(what: &str) -> DamagedState {
    DamagedState(format!("inherited state: {what}"))
}

/// Where the operators delegate one of the cluster's zones from another, makes the DS record refer to the new key.
fn replace_ds_records(genesis: &Genesis, directory: &mut Directory, rows: &mut Vec<Row>) {
    for zone in &genesis.zones {
        let child = &zone.apex;
        let Some(parent) = directory.delegating_zone(child).cloned() else { continue };
        let mut records = directory.operator_names(&parent).records.clone();
        records.retain(|(name, _), _| name.is_within(child));
        if let Some(ds) = records.get_mut(&(child.clone(), Rtype::DS)) {
            *ds = Rrset::new(Rtype::DS, ds.ttl, vec![ds_of(child, &genesis.dnskey(zone))]);
            directory.delegate(&parent, child, records, rows);
        }
    }
}
