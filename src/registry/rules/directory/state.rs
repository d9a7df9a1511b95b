//! The directory as a value: zones and titles. Cheap to clone; read by everybody, changed by `apply` only.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use super::access::store::AccessStore;
use super::beacon::Beacons;
use super::consent_index::ConsentIndex;
use super::decide::pass::Used;
use super::delays::AllDelays;
use super::expiry::Expiries;
use super::invitation::Invitation;
use super::key_index::KeyIndex;
use super::layout::{self, split_key};
use super::member_hosts::MemberHosts;
use super::operator_names::OperatorNames;
use super::policies::Policies;
use super::policy::Policy;
use super::prefixes::PrefixZone;
use super::primary::ZoneSource;
use super::primary::holds::Primaries;
use super::quota::Quotas;
use super::rewind::Rewound;
use super::safeguards::Safeguards;
use super::safeguards::allowance::Allowances;
use super::sharing::Resident;
use super::sweep::Sweep;
use super::terms::AllTerms;
use super::title::Title;
use crate::limits::MAX_INVITATIONS_FORGOTTEN;
use torrens_core::codec::{self, CodecError};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::rows::{Row, Table, TableRows};
use torrens_core::time::Timestamp;
use torrens_zone::internal::Visit;
use torrens_zone::name::Name;
use torrens_zone::prefix::Prefix;
use torrens_zone::rrset::{Rrset, Rtype};

/// All zones of the cluster and all titles in them.
#[derive(Clone, PartialEq, Debug)]
pub struct Directory {
    zones: Arc<BTreeMap<Name, ZoneRegistry>>,
    titles: OrdMap<Name, Arc<Title>>,
    pub(super) key_index: KeyIndex,
    pub(super) consent_index: ConsentIndex,
    /// Large titles that are being withdrawn, restored or deleted.
    pub(super) sweeps: OrdMap<Name, Sweep>,
    pub(super) terms: AllTerms,
    policies: Policies,
    pub(super) delays: AllDelays,
    pub(super) quotas: Quotas,
    /// By apex.
    pub(super) operator_names: OrdMap<Name, Arc<OperatorNames>>,
    pub(super) member_hosts: Arc<MemberHosts>,
    /// By apex.
    pub(super) prefix_zones: OrdMap<Name, PrefixZone>,
    /// By apex.
    pub(super) safeguards: OrdMap<Name, Safeguards>,
    /// By title. Like its history, an entry outlasts the title's release.
    pub(super) allowances: OrdMap<Name, Allowances>,
    /// The titles with records that a secondary rejects. Rebuilt on loading.
    pub(super) unportable_titles: OrdSet<Name>,
    pub(super) access: AccessStore,
    pub(super) primaries: Primaries,
    pub(super) beacons: Beacons,
    pub(super) rewound: Rewound,
    expiries: Expiries,
    /// The latest post-quantum registry key, and its Ed25519 half.
    pub(super) invitation_key: Option<(PublicKey, PublicKey)>,
    /// Used ones, by their end.
    invitations: OrdSet<(Timestamp, PublicKey)>,
}

/// What belongs to a zone itself. Proposals change the registry key and the records; a primary changes its zone's records.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ZoneRegistry {
    pub apex: Name,
    /// The current registry key. The first one owns the names that were in the zone's file.
    pub registry: PublicKey,
    /// RRsets at the apex as the file, or the primary, has them; the SOA record's serial is theirs.
    pub records: BTreeMap<Rtype, Rrset>,
    pub source: ZoneSource,
}

/// Key of the row of [`Table::Meta`] that holds the zones.
pub const ZONES_ROW: &[u8] = b"zones";

#[derive(Debug, thiserror::Error, PartialEq, Eq)]
pub enum LoadError {
    #[error("cannot read the stored zones ({0}): the database is damaged, restore it from another replica")]
    Zones(CodecError),
    #[error("cannot read the stored title {key} ({error}): the database is damaged, restore it from another replica")]
    Title { key: String, error: CodecError },
    #[error("the title {name} is stored under the wrong key: the database is damaged, restore it from another replica")]
    Misplaced { name: Name },
}

impl Directory {
    /// What was stored: the value of the row [`ZONES_ROW`] and the rows of [`Table::Title`].
    pub fn load(zones: &[u8], titles: &TableRows) -> Result<Self, LoadError> {
        Self::load_sharing(zones, titles, &Resident::default())
    }

    /// Unstable: like [`Self::load`], sharing memory with `resident`.
    #[doc(hidden)]
    pub fn load_sharing(zones: &[u8], titles: &TableRows, resident: &Resident<'_>) -> Result<Self, LoadError> {
        let zones: BTreeMap<Name, ZoneRegistry> = codec::decode(zones, usize::MAX).map_err(LoadError::Zones)?;
        let mut directory = Self::new(zones);
        for rows in titles.chunk_by(|(a, _), (b, _)| split_key(a).0 == split_key(b).0) {
            let (title, sweep) = layout::load(rows)?;
            if let Some(sweep) = sweep {
                directory.sweeps.insert(title.name.clone(), sweep);
            }
            let zone = directory.zone_of_title(&title.name).map(|zone| zone.apex.clone());
            match zone.filter(|zone| *zone == title.zone) {
                // All titles share one name of their zone.
                Some(zone) => directory.put(resident.share(Title { zone, ..title })),
                // Its zone was removed, or another one was added in place of a released prefix.
                None if can_be_title(&title.zone, &title.name) => directory.put(title),
                None => return Err(LoadError::Misplaced { name: title.name }),
            }
        }
        Ok(directory)
    }

    /// Adds the rows of [`Table::Protection`].
    pub fn load_protections(&mut self, rows: &TableRows) -> Result<(), LoadError> {
        self.load_beside(rows, Title::load_protection)
    }

    /// Adds the rows of [`Table::Term`].
    pub fn load_expiries(&mut self, rows: &TableRows) -> Result<(), LoadError> {
        self.load_beside(rows, Title::load_expiry)?;
        for title in rows.iter().filter_map(|(key, _)| self.titles.get(&Name::from_wire(key).ok()?)) {
            self.expiries.update(&title.zone, &title.name, None, title.period_ends());
        }
        Ok(())
    }

    /// Each row belongs to the title whose key it stands under.
    fn load_beside(
        &mut self,
        rows: &TableRows,
        load: impl Fn(&mut Title, &[u8]) -> Result<(), CodecError>,
    ) -> Result<(), LoadError> {
        for (key, value) in rows {
            let named = Name::from_wire(key).ok().and_then(|name| self.titles.get_mut(&name));
            let damaged = |error| LoadError::Title { key: data_encoding::HEXLOWER.encode(key), error };
            let title = named.ok_or_else(|| damaged(CodecError::Malformed))?;
            let before = Title::clone(title);
            load(Arc::make_mut(title), value).map_err(damaged)?;
            self.key_index.update(&title.name, Some(&before), Some(&**title));
        }
        Ok(())
    }

    /// Adds the rows of [`Table::Invitation`].
    pub fn load_invitations(&mut self, rows: &TableRows) -> Result<(), LoadError> {
        for (key, _) in rows {
            let damaged = |error| LoadError::Title { key: data_encoding::HEXLOWER.encode(key), error };
            let (until, key) = key.split_first_chunk().ok_or_else(|| damaged(CodecError::Malformed))?;
            let key = key.try_into().map_err(|_| damaged(CodecError::Malformed))?;
            self.invitations.insert((Timestamp(u64::from_be_bytes(*until)), PublicKey(key)));
        }
        Ok(())
    }

    /// Adds the rows of [`Table::Beacon`].
    pub fn load_beacons(&mut self, rows: &TableRows) -> Result<(), CodecError> {
        self.beacons = Beacons::load(rows)?;
        Ok(())
    }

    /// Adds the rows of [`Table::HardwareKey`].
    pub fn load_hardware(&mut self, rows: &TableRows) -> Result<(), LoadError> {
        self.load_beside(rows, Title::load_hardware)
    }

    pub(super) fn new(zones: BTreeMap<Name, ZoneRegistry>) -> Self {
        Self {
            zones: Arc::new(zones),
            titles: OrdMap::new(),
            key_index: KeyIndex::default(),
            consent_index: ConsentIndex::default(),
            sweeps: OrdMap::new(),
            terms: AllTerms::default(),
            policies: Policies::default(),
            delays: AllDelays::default(),
            quotas: Quotas::default(),
            operator_names: OrdMap::new(),
            member_hosts: Arc::default(),
            prefix_zones: OrdMap::new(),
            safeguards: OrdMap::new(),
            allowances: OrdMap::new(),
            unportable_titles: OrdSet::new(),
            access: AccessStore::default(),
            primaries: Primaries::default(),
            beacons: Beacons::default(),
            rewound: Rewound::default(),
            expiries: Expiries::default(),
            invitation_key: None,
            invitations: OrdSet::new(),
        }
    }

    pub(super) fn put(&mut self, title: impl Into<Arc<Title>>) {
        let title: Arc<Title> = title.into();
        if title.records.unportable().next().is_some() {
            self.unportable_titles.insert(title.name.clone());
        } else {
            self.unportable_titles.remove(&title.name);
        }
        let before = self.titles.insert(title.name.clone(), Arc::clone(&title));
        self.key_index.update(&title.name, before.as_deref(), Some(&*title));
        self.consent_index.update(before.as_deref(), Some(&*title));
        if before.as_ref().is_some_and(|before| before.is_held()) != title.is_held() {
            self.index(&title, title.is_held());
        }
        let before = before.and_then(|before| before.period_ends());
        self.expiries.update(&title.zone, &title.name, before, title.period_ends());
    }

    pub(super) fn remove(&mut self, title: &Name) {
        if let Some(removed) = self.titles.remove(title) {
            self.index(&removed, false);
            self.key_index.update(title, Some(&*removed), None);
            self.consent_index.update(Some(&*removed), None);
            self.unportable_titles.remove(title);
        }
    }

    pub(super) fn put_zone(&mut self, zone: ZoneRegistry) {
        Arc::make_mut(&mut self.zones).insert(zone.apex.clone(), zone);
    }

    pub(super) fn take_zone(&mut self, apex: &Name) {
        Arc::make_mut(&mut self.zones).remove(apex);
    }

    /// Whether a name was registered with it.
    pub(super) fn is_used(&self, invitation: &Invitation) -> bool {
        self.invitations.contains(&(invitation.until, invitation.key))
    }

    pub(super) fn use_up(&mut self, zone: &Name, used: Used, now: Timestamp) -> Row {
        match used {
            Used::Work => self.terms.sell(zone, now),
            Used::Invitation(until, key) => {
                self.invitations.insert((until, key));
                Row::put(Table::Invitation, invitation_key(until, &key), Vec::new())
            }
        }
    }

    /// Forgets used invitations that have ended, some at a time.
    pub fn forget_invitations(&mut self, now: Timestamp) -> Vec<Row> {
        let mut rows = Vec::new();
        while let Some(&(until, key)) = self.invitations.get_min().filter(|(until, _)| *until < now)
            && rows.len() < MAX_INVITATIONS_FORGOTTEN
        {
            self.invitations.remove(&(until, key));
            rows.push(Row::delete(Table::Invitation, invitation_key(until, &key)));
        }
        rows
    }

    /// On what terms names are registered.
    pub fn terms(&self) -> &AllTerms {
        &self.terms
    }

    /// From now on names are registered on these.
    pub fn set_terms(&mut self, terms: AllTerms) {
        self.terms = terms;
    }

    /// What work for a name is done for.
    pub fn beacons(&self) -> &Beacons {
        &self.beacons
    }

    /// When the next beacon is due; none if no name costs anything, nor will.
    pub fn next_beacon(&self) -> Option<Timestamp> {
        self.terms.ask_for_work().then(|| self.beacons.next_due())
    }

    /// Draws a beacon from the coin of a commit at this agreed time, if one is due.
    pub fn draw_beacon(&mut self, coin: &[u8; 32], now: Timestamp) -> Vec<Row> {
        if self.terms.ask_for_work() { self.beacons.draw(coin, now) } else { Vec::new() }
    }

    /// How long decisions over titles wait.
    pub fn delays(&self) -> &AllDelays {
        &self.delays
    }

    /// From now on they wait so long.
    pub fn set_delays(&mut self, delays: AllDelays) {
        self.delays = delays;
    }

    /// How zones are kept.
    pub fn policies(&self) -> &Policies {
        &self.policies
    }

    /// From now on they are kept so.
    pub fn set_policies(&mut self, policies: Policies) {
        self.policies = policies;
    }

    /// Has a policy come into force that was announced for now or earlier, if one was. No version of the zone is being
    /// signed.
    pub fn begin_policy(&mut self, zone: &Name, now: Timestamp) -> Option<(Policy, Row)> {
        self.policies.begin(zone, now)
    }

    pub(super) fn expiries(&self) -> &Expiries {
        &self.expiries
    }

    pub fn zones(&self) -> &BTreeMap<Name, ZoneRegistry> {
        &self.zones
    }

    /// The zone in which `name` would be a title: the one with the closest apex above it.
    pub fn zone_of_title(&self, name: &Name) -> Option<&ZoneRegistry> {
        let mut at = name.parent()?;
        loop {
            // In canonical order a name stands behind its ancestors, and between them only what they share: so the apex
            // is found in as many steps as zones lie within each other, however long the name is.
            let (apex, zone) = self.zones.range::<Name, _>(..=&at).next_back()?;
            if at.is_within(apex) {
                return Some(zone);
            }
            at = at.suffix(at.as_ref().shared_labels(apex.as_ref()))?;
        }
    }

    /// A zone that lies at or beneath this name: whoever holds a name above a zone's apex answers for its delegation.
    pub fn zone_beneath(&self, name: &Name) -> Option<&Name> {
        self.zones.range::<Name, _>(name..).next().map(|(apex, _)| apex).filter(|apex| apex.is_within(name))
    }

    /// The title of exactly that name, if somebody has it.
    pub fn title(&self, name: &Name) -> Option<&Arc<Title>> {
        self.titles.get(name).filter(|title| title.is_held())
    }

    /// What is left of a title that was given back.
    pub(super) fn released(&self, name: &Name) -> Option<&Arc<Title>> {
        self.titles.get(name).filter(|title| !title.is_held())
    }

    /// The title of `zone` that `name` lies within, also where a zone inside of it has taken over the name.
    pub fn title_in(&self, zone: &Name, name: &Name) -> Option<&Arc<Title>> {
        if !name.is_within(zone) {
            return None;
        }
        let title = match self.prefix_zones.get(zone).and_then(|zone| Some((zone, zone.prefix_of(name)?))) {
            Some((zone, prefix)) => self.titles.get(zone.containing(prefix)?.1),
            None => self.titles.get(&name.suffix(zone.label_count() + 1)?),
        };
        title.filter(|title| title.zone == *zone)
    }

    /// The titles of a zone, in canonical order.
    pub fn titles<'a>(&'a self, zone: &Name) -> impl Iterator<Item = &'a Arc<Title>> + use<'a> {
        self.all_titles(zone).filter(|title| title.is_held())
    }

    /// The zone of a title that is held or was released.
    pub(super) fn zone_holding(&self, title: &Name) -> Option<Name> {
        self.titles.get(title).map(|title| title.zone.clone()).or_else(|| title.parent())
    }

    /// As [`Self::titles`], including released ones.
    pub(super) fn all_titles<'a>(&'a self, zone: &Name) -> impl Iterator<Item = &'a Arc<Title>> + use<'a> {
        let (start, apex) = (zone.clone(), zone.clone());
        let within = self.titles.range(start.clone()..).take_while(move |(name, _)| name.is_within(&start));
        within.map(|(_, title)| title).inspect(|_| Visit::Row.count(1)).filter(move |title| title.zone == apex)
    }

    /// The titles of all zones from `start` on, in canonical order.
    pub(super) fn titles_from<'a>(&'a self, start: &Name) -> impl Iterator<Item = &'a Arc<Title>> + use<'a> {
        self.titles.range(start.clone()..).map(|(_, title)| title).filter(|title| title.is_held())
    }

    /// Titles in all zones, those that were given back included.
    pub fn title_count(&self) -> usize {
        self.titles.len()
    }

    /// The row that [`Directory::load`] wants for the zones.
    pub fn zones_row(&self) -> Row {
        Row::put(Table::Meta, ZONES_ROW, codec::encode(&*self.zones))
    }
}

/// Whether `name` can be a title of `zone`, whichever option `titles` that has.
#[doc(hidden)]
pub fn can_be_title(zone: &Name, name: &Name) -> bool {
    let is_prefix = || name != zone && Prefix::of_zone(zone).and(Prefix::of_title(name)).is_some();
    name.is_within(zone) && (name.label_count() == zone.label_count() + 1 || is_prefix())
}

/// Key of the row of a used invitation: its end first, so that the first rows are forgotten first.
fn invitation_key(until: Timestamp, key: &PublicKey) -> Vec<u8> {
    [&until.0.to_be_bytes()[..], &key.0].concat()
}

/// Key of a title's row: its name in wire form, which ends itself, so that no key is a prefix of another's.
pub fn title_key(name: &Name) -> Vec<u8> {
    name.as_wire().to_vec()
}

/// What keys of the rows of a zone's own history begin with, where those of a title have [`title_key`]. A name can be
/// both, beneath a zone of this service; and no title has the root's name, whose key is a zero.
pub fn zone_key(zone: &Name) -> Vec<u8> {
    [&[0], zone.as_wire()].concat()
}

/// Key of a history row: the title's key, then the sequence number as u64 big-endian; a title's history is one range.
pub fn history_key(title: &Name, sequence: u64) -> Vec<u8> {
    [title.as_wire(), &sequence.to_be_bytes()].concat()
}
