//! Builds a [`Machine`] from a genesis or from stored rows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::{Executed, Machine};
use crate::ca::acme::account_keys::AccountKeys;
use crate::ca::acme::authorizations::Authorizations;
use crate::ca::acme::replica_accounts::ReplicaAccounts;
use crate::ca::certificates::Certificates;
use crate::ca::issuers::Issuers;
use crate::ca::issuers::root_holders::Resharings;
use crate::ca::revocations::Revocations;
use crate::ca::revocations::lost::LostCertificates;
use crate::ca::time_stamps::TimeStamps;
use crate::genesis::{Genesis, GenesisZone};
use crate::governance::configuration::founding_governance;
use crate::governance::epochs::Founding;
use crate::governance::time_recovery::Recovery;
use crate::metering::budget::{BUDGET_ROW, Budget};
use crate::metering::charging::Charges;
use crate::metering::growth::Growth;
use crate::metering::refusal_quota::{REFUSAL_QUOTA_ROW, RefusalQuota};
use crate::primary::Ballot;
use crate::requests::admitted::Admitted;
use crate::requests::pruning::Pruning;
use crate::storage::packed::PackedRows;
use crate::titles::inceptions::Inceptions;
use crate::titles::staging::Staging;
use crate::zones::ZoneMachine;
use crate::zones::batch_delay::BatchDelay;
use crate::zones::window::Window;
use crate::zones::zone_set::ZoneSet;
use crate::zones::zone_set::delegations::Delegations;
use crate::zones::zone_set::rows::ZoneRows;
use torrens_core::codec;
use torrens_core::rows::{Row, Table, TableRows};
use torrens_order as order;
use torrens_registry::directory::Directory;
use torrens_registry::directory::delays::{AllDelays, DELAYS_ROW};
use torrens_registry::directory::primary::ZoneSource;
use torrens_registry::directory::rules::{self, RULES_ROW, Rules, WITH_PROPOSALS, WITH_QUOTAS, WITH_ZONE_SAFEGUARDS};
use torrens_registry::directory::state::ZONES_ROW;
use torrens_registry::directory::terms::{AllTerms, TERMS_ROW};
use torrens_registry::internal::Resident;
use torrens_registry::internal::member_names::RecordEdits;
use torrens_registry::protocol::outcome::Outcomes;
use torrens_registry::protocol::progress::{DamagedState, PROGRESS_ROW};
use torrens_state::rosters::store_founding_roster;
use torrens_state::{Core, Machine as _};
use torrens_zone::name::Name;
use torrens_zone::signed::SignedZone;

impl Machine {
    /// Builds the initial state, and returns it with its rows.
    pub fn genesis(genesis: &Genesis) -> Result<(Self, Vec<Row>), DamagedState> {
        let (machine, rows) = Self::import(genesis)?;
        Ok(machine.begin(genesis, rows))
    }

    /// Imports the zone files. [`Self::begin`] completes the initial state.
    pub(crate) fn import(genesis: &Genesis) -> Result<(Self, Vec<Row>), DamagedState> {
        let damaged = |error: &dyn std::fmt::Display| DamagedState(format!("genesis: {error}"));
        if genesis.predecessor().is_some() {
            return Err(damaged(&"it needs the state that it inherits"));
        }
        let mut files: Vec<_> = genesis.zones.iter().map(|zone| zone.to_marked_file()).collect();
        let apexes: Vec<Name> = files.iter().map(|file| file.apex.clone()).collect();
        let (founders, mut hosts) = (genesis.founders(), RecordEdits::new());
        for (file, zone) in files.iter_mut().zip(&genesis.zones) {
            if zone.policy.source == ZoneSource::Titles {
                founders.take_records(file, &apexes, &mut hosts);
            }
        }
        let (mut directory, mut rows) =
            Directory::genesis_under(files, genesis.registry, genesis.created, genesis.rules)
                .map_err(|error| damaged(&error))?;
        for zone in genesis.zones.iter().filter(|zone| zone.policy.source == ZoneSource::Primary) {
            rows.extend(directory.leave_to_primary(&zone.apex));
            let policy = zone.primary_policy().filter(|_| genesis.rules >= WITH_PROPOSALS);
            rows.extend(policy.map(|policy| directory.set_primary_policy(&zone.apex, policy)));
        }
        rows.extend(directory.edit_operator_records(hosts));
        directory.set_terms(genesis.terms());
        directory.set_delays(genesis.delays());
        directory.set_policies(genesis.policies());
        for zone in genesis.zones.iter().filter(|_| genesis.rules >= WITH_QUOTAS) {
            rows.extend(zone.quota().map(|quota| directory.begin_quota(&zone.apex, quota)));
        }
        for zone in genesis.zones.iter().filter(|_| genesis.rules >= WITH_PROPOSALS) {
            rows.extend(directory.reserve_defaults(&zone.apex));
        }
        for zone in genesis.zones.iter().filter(|_| genesis.rules >= WITH_ZONE_SAFEGUARDS) {
            rows.extend(directory.set_safeguards(&zone.apex, zone.safeguards()));
        }
        rows.extend(directory.begin_terms(genesis.created));
        Ok((Self::with(genesis, directory)?, rows))
    }

    /// Starts the zones' first versions and the CA. `rows` are those of the state so far.
    pub(crate) fn begin(mut self, genesis: &Genesis, mut rows: Vec<Row>) -> (Self, Vec<Row>) {
        self.activate(genesis.rules);
        self.core.progress.agreed_time = genesis.created;
        rows.push(order::first_cursor(genesis.created));
        for zone in genesis.zones.iter().filter(|_| genesis.rules >= WITH_PROPOSALS) {
            rows.extend(self.zones.get_mut(&zone.apex).and_then(|it| it.set_denial(zone.denial())));
        }
        for (apex, zone) in self.zones.iter_mut() {
            zone.queue_all(self.directory.names(apex));
            zone.queue_all([apex.clone()]);
        }
        let mut executed = Executed::default();
        executed.rows = rows;
        store_founding_roster(&mut self, genesis.member_keys(), &mut executed);
        let half = genesis.invitation_key();
        executed.rows.extend(half.map(|half| self.directory.set_invitation_key(genesis.registry, half)));
        self.found_member_names(genesis.founders(), &mut executed);
        self.start_versions(&mut executed);
        self.step_issuers(&mut executed);
        self.update_configuration(&mut executed);
        self.finish(&mut executed);
        (self, executed.rows)
    }

    pub(crate) fn with(genesis: &Genesis, directory: Directory) -> Result<Self, DamagedState> {
        let issuers = Issuers::new(genesis).map_err(|error| DamagedState(format!("CA certificate: {error}")))?;
        let policy = |zone: &GenesisZone| directory.policies().of(&zone.apex);
        let zones =
            genesis.zones.iter().map(|zone| (zone.apex.clone(), ZoneMachine::founding(genesis, zone, policy(zone))));
        let from_primary = genesis.zones.iter().filter(|zone| zone.policy.source == ZoneSource::Primary);
        let of_titles = genesis.zones.iter().filter(|zone| zone.policy.source == ZoneSource::Titles);
        let growth =
            of_titles.map(|zone| (zone.apex.clone(), Growth::new(&zone.apex, &policy(zone), &genesis.committee)));
        let ballots = from_primary.map(|zone| (zone.apex.clone(), Ballot::new(zone)));
        let (zones, growth) = (zones.collect(), growth.collect());
        let (network, committee) = (genesis.network(), genesis.committee.clone());
        Ok(Self {
            core: Core::new(network, crate::governance::keygen::founding(genesis), genesis.scheduler()),
            rules: Rules::new(genesis.rules, network, committee, genesis.identities.clone()),
            known_rules: rules::NEWEST,
            upgraded: None,
            issuers,
            resharings: Resharings::default(),
            directory,
            governance: founding_governance(genesis),
            founding: Arc::new(Founding::of(genesis)),
            outcomes: Outcomes::default(),
            certificates: Certificates::default(),
            authorizations: Authorizations::default(),
            account_keys: AccountKeys::default(),
            replica_accounts: Arc::default(),
            revocations: Revocations::default(),
            lost_certificates: LostCertificates::default(),
            time_stamps: TimeStamps::default(),
            inceptions: Inceptions::default(),
            staging: Staging::default(),
            zones,
            delegations: Delegations::default(),
            zone_set: ZoneSet::default(),
            zone_rows: ZoneRows::default(),
            packed_rows: PackedRows::default(),
            growth,
            ballots: ballots.collect(),
            refusal_quota: RefusalQuota::default(),
            budget: Budget::default(),
            changed_names: 0,
            ecdsa_rrsigs: 0,
            scanned_certificates: 0,
            charges: Charges::default(),
            pruning: Pruning::default(),
            recovery: Recovery::new(genesis.created),
            succeeded: None,
            batch_delay: BatchDelay::default(),
            window: Window::default(),
            admitted: Admitted::default(),
            credited: BTreeSet::new(),
        })
    }

    /// Loads the stored state, or returns `None` if there is none. `zones` come from
    /// [`crate::storage::published::read`], and `table` returns all rows of any other table.
    pub fn load(
        genesis: &Genesis,
        zones: BTreeMap<Name, Arc<SignedZone>>,
        table: impl Fn(Table) -> TableRows,
    ) -> Result<Option<Self>, DamagedState> {
        Self::load_sharing(genesis, None, zones, table)
    }

    /// Like [`Self::load`]. Unchanged titles share the memory of `previous`.
    pub(crate) fn load_sharing(
        genesis: &Genesis,
        previous: Option<&Directory>,
        mut zones: BTreeMap<Name, Arc<SignedZone>>,
        table: impl Fn(Table) -> TableRows,
    ) -> Result<Option<Self>, DamagedState> {
        let mut meta: BTreeMap<Vec<u8>, Vec<u8>> = table(Table::Meta).into_iter().collect();
        if !meta.contains_key(PROGRESS_ROW) {
            return Ok(None);
        }
        let directory = load_directory(genesis, previous, &meta, &table)?;
        let mut machine = Self::with(genesis, directory)?;
        if let Some(row) = meta.get(RULES_ROW) {
            machine.rules.go_over_to(codec::decode(row, usize::MAX).map_err(|_| missing("rules"))?);
        }
        machine.governance.load(&meta).ok_or_else(|| missing("proposals"))?;
        machine.core.load_epochs(&meta, machine.governance.configuration())?;
        machine.load_zone_set(&meta, &mut zones).ok_or_else(|| missing("set of zones"))?;
        machine.activate(machine.rules.in_force());

        machine.issuers.load(&meta).ok_or_else(|| missing("roots and issuers"))?;
        machine.resharings = Resharings::load(&meta).ok_or_else(|| missing("holders of roots"))?;
        machine.follow_configuration();
        machine.outcomes = Outcomes::load(&table(Table::Outcome)).ok_or_else(|| missing("outcomes"))?;
        machine.certificates = Certificates::load(&table(Table::Certificate)).ok_or_else(|| missing("certificates"))?;
        machine.authorizations =
            Authorizations::load(&table(Table::Authorization)).ok_or_else(|| missing("authorizations"))?;
        machine.account_keys =
            AccountKeys::load(&table(Table::AccountKey)).ok_or_else(|| missing("ACME account keys"))?;
        machine.replica_accounts = ReplicaAccounts::load(&meta).ok_or_else(|| missing("replicas' ACME accounts"))?;
        machine.revocations =
            Revocations::load(&table(Table::Revoked)).ok_or_else(|| missing("revoked certificates"))?;
        machine.certificates.load_revocations(&machine.revocations);
        machine.lost_certificates = LostCertificates::load(&meta).ok_or_else(|| missing("lost certificates"))?;
        machine.time_stamps = TimeStamps::load(&table(Table::TimeStamp)).ok_or_else(|| missing("time-stamps"))?;
        machine.inceptions =
            Inceptions::load(&table(Table::Inception)).ok_or_else(|| missing("latest SIG(0) inception times"))?;
        let (mut tasks, mut versions) = (table(Table::Task), table(Table::Version));
        machine.packed_rows =
            PackedRows::unpack(&mut meta, &mut tasks, &mut versions).ok_or_else(|| missing("packed rows"))?;
        let unpacked = |wanted| if wanted == Table::Task { tasks.clone() } else { table(wanted) };
        machine.core.load_tasks(&meta, machine.governance.configuration(), unpacked)?;
        machine.follow_growth();
        machine.refusal_quota = RefusalQuota::load(meta.get(REFUSAL_QUOTA_ROW)).ok_or_else(|| missing("carriers"))?;
        machine.budget = Budget::load(meta.get(BUDGET_ROW)).ok_or_else(|| missing("execution budgets"))?;
        machine.pruning = Pruning::load(&meta).ok_or_else(|| missing("pruned outcomes"))?;
        machine.staging = Staging::load(&meta).ok_or_else(|| missing("staged updates"))?;
        machine.recovery.load(&meta).ok_or_else(|| missing("record of executed requests"))?;
        machine.load_succeeded(&meta).ok_or_else(|| missing("predecessor"))?;
        machine.batch_delay = BatchDelay::load(&meta).ok_or_else(|| missing("proposers of zone versions"))?;
        machine.window = Window::load(&meta).ok_or_else(|| missing("signing window"))?;
        let differences = table(Table::Difference);
        machine.zone_rows.load(&meta, &versions, &differences);
        for (apex, zone) in machine.zones.iter_mut() {
            let published = zones.remove(apex).ok_or_else(|| missing("published zone"))?;
            zone.load(&machine.directory, &meta, published, &versions, &differences, machine.core.progress.agreed_time)
                .ok_or_else(|| missing("zone version"))?;
        }
        for growth in machine.growth.values_mut() {
            growth.load(&meta).ok_or_else(|| missing("zone growth quota"))?;
        }
        for ballot in machine.ballots.values_mut() {
            let loaded = ballot.load(&meta, &machine.directory, &machine.core.committee);
            loaded.ok_or_else(|| missing("zone transfer votes"))?;
        }
        Ok(Some(machine))
    }
}

fn missing(what: &str) -> DamagedState {
    DamagedState::missing(what)
}

/// Reads the directory from all of [`Table::Meta`], and from the other tables that `table` returns.
pub(crate) fn load_directory(
    genesis: &Genesis,
    previous: Option<&Directory>,
    meta: &BTreeMap<Vec<u8>, Vec<u8>>,
    table: impl Fn(Table) -> TableRows,
) -> Result<Directory, DamagedState> {
    let registries = meta.get(ZONES_ROW).ok_or_else(|| missing("zones"))?;
    let records = genesis.zones.iter().map(|zone| (&zone.apex, zone.records.as_slice())).collect();
    let resident = Resident { directory: previous, records };
    let mut directory = Directory::load_sharing(registries, &table(Table::Title), &resident)
        .map_err(|error| DamagedState(error.to_string()))?;
    let protected = directory.load_protections(&table(Table::Protection));
    let hardware = protected.and_then(|()| directory.load_hardware(&table(Table::HardwareKey)));
    let expiries = hardware.and_then(|()| directory.load_expiries(&table(Table::Term)));
    let invitations = expiries.and_then(|()| directory.load_invitations(&table(Table::Invitation)));
    invitations.map_err(|error| DamagedState(error.to_string()))?;
    let terms = meta.get(TERMS_ROW).map_or_else(|| Ok(genesis.terms()), |row| AllTerms::load(row));
    directory.set_terms(terms.map_err(|_| missing("registration policies"))?);
    let delays = meta.get(DELAYS_ROW).map_or_else(|| Ok(genesis.delays()), |row| AllDelays::load(row));
    directory.set_delays(delays.map_err(|_| missing("ownership-change delays"))?);
    let mut policies = genesis.policies();
    policies.load(&table(Table::Policy)).map_err(|_| missing("policies"))?;
    directory.load_beacons(&table(Table::Beacon)).map_err(|_| missing("beacons"))?;
    directory.load_quotas(meta).ok_or_else(|| missing("quotas"))?;
    directory.load_operator_names(meta).ok_or_else(|| missing("operators' names"))?;
    directory.load_invitation_key(meta).ok_or_else(|| missing("key for invitations"))?;
    directory.load_member_hosts(meta).ok_or_else(|| missing("members' hosts"))?;
    directory.load_prefix_zones(meta).ok_or_else(|| missing("zones of prefixes"))?;
    directory.load_access(meta).ok_or_else(|| missing("access state"))?;
    directory.load_safeguards(meta).ok_or_else(|| missing("zone safeguards"))?;
    directory.load_primaries(meta).ok_or_else(|| missing("held zone versions"))?;
    directory.load_rewound(meta).ok_or_else(|| missing("titles after a time recovery"))?;
    directory.set_policies(policies);
    Ok(directory)
}
