//! The `apex` proposal: changes the records that belong to a zone itself.
//!
//! | Owner name | Allowed types |
//! |---|---|
//! | The apex | All but CNAME (RFC 1034 §3.6.2) and DNAME, which would hide every title (RFC 6672 §2.4) |
//! | A service label such as `_dmarc` (RFC 8552), and its subdomains | All but NS and DNAME |
//! | A host that an apex NS or MX record names, outside all titles | A and AAAA |
//! | A member's host that the cluster holds | All but NS, CNAME and DNAME |
//!
//! DNSSEC types are never allowed, and the cluster keeps its own SOA serial. A wildcard below the apex is refused.
//!
//! No title can be changed, with one exception. The genesis stores every label of a zone file as a title of the registry
//! key, including service labels, which nobody can register. If no operation was ever signed for such a service label, the
//! first proposal that touches it converts it to operators' records. Once the registry key has been replaced, the old key
//! is an ordinary owner, so a conversion waits for the notice period. The owner prevents it by signing any operation.
//!
//! Three changes wait for the notice period, because they decide which public CAs issue certificates that cover owners'
//! names: CAA at the apex (RFC 8659 §3), `_acme-challenge` (RFC 8555 §8.4) and `_validation-persist`.

mod preview;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::member_names::REDIRECTING_TYPES;
use super::member_names::servers::can_follow;
use super::{Describe, Member, Subject};
use crate::directory::Directory;
use crate::directory::operator_names::Records;
use crate::directory::policy::heartbeat_name;
use crate::directory::primary::ZoneSource;
use crate::directory::publish::Standing;
use crate::directory::state::ZoneRegistry;
use crate::limits::{MAX_RRSETS_PER_TITLE, MAX_TITLE_BYTES};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::rows::Row;
use torrens_zone::internal::check_portable;
use torrens_zone::name::Name;
use torrens_zone::prefix::{Prefix, Titles};
use torrens_zone::rdata::rdata_to_text;
use torrens_zone::records::{self, CHALLENGE_LABEL, CONSENT_LABEL, RecordsError};
use torrens_zone::rrset::{Rrset, Rtype};

const CAA: Rtype = Rtype(257);
const ADDRESSES: [Rtype; 2] = [Rtype::A, Rtype::AAAA];
const DNSSEC_TYPES: [Rtype; 12] = [
    Rtype::SIG,
    Rtype::KEY,
    Rtype::NXT,
    Rtype::DS,
    Rtype::RRSIG,
    Rtype::NSEC,
    Rtype::DNSKEY,
    Rtype::NSEC3,
    Rtype::NSEC3PARAM,
    Rtype::CDS,
    Rtype::CDNSKEY,
    Rtype::ZONEMD,
];

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ApexChange {
    pub zone: Name,
    /// Applied in order.
    pub edits: Vec<Edit>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Edit {
    /// Sets the whole RRset.
    Replace(Name, Rrset),
    /// Adds records. An existing RRset keeps its TTL.
    Add(Name, Rrset),
    /// Removes records, whatever their TTL.
    Remove(Name, Rrset),
    /// Deletes the whole RRset.
    Delete(Name, Rtype),
}

/// A valid change, resolved against one state of the directory.
pub struct Plan {
    zone: Name,
    before: Records,
    after: Records,
    /// Service labels that are converted from titles.
    imported: Vec<Name>,
    /// Whether the resulting NS records can follow the member list.
    can_follow: bool,
}

impl Describe for ApexChange {
    fn subject(&self) -> Subject {
        Subject::of_zone("apex", &self.zone)
    }

    fn summary(&self) -> String {
        let types: BTreeSet<Rtype> = self.edits.iter().map(|edit| edit.key().1).collect();
        let mut types: Vec<String> = types.iter().map(Rtype::to_string).collect();
        if types.len() > 4 {
            types.splice(3.., ["other".to_owned()]);
        }
        format!("change {} records of {}", types.join(", "), self.zone)
    }

    fn details(&self) -> Vec<String> {
        let describe = |edit: &Edit| {
            let (verb, name, rrset) = match edit {
                Edit::Replace(name, rrset) => ("set", name, rrset),
                Edit::Add(name, rrset) => ("add", name, rrset),
                Edit::Remove(name, rrset) => ("remove", name, rrset),
                Edit::Delete(name, rtype) => return vec![format!("delete {name} {rtype}")],
            };
            lines(name, rrset).into_iter().map(|line| format!("{verb} {line}")).collect()
        };
        self.edits.iter().flat_map(describe).collect()
    }
}

impl Edit {
    fn key(&self) -> (Name, Rtype) {
        match self {
            Self::Replace(name, rrset) | Self::Add(name, rrset) | Self::Remove(name, rrset) => {
                (name.clone(), rrset.rtype)
            }
            Self::Delete(name, rtype) => (name.clone(), *rtype),
        }
    }

    fn apply(&self, records: &mut Records) -> Result<(), String> {
        if let Self::Replace(name, rrset) | Self::Add(name, rrset) | Self::Remove(name, rrset) = self {
            let checked = records::check_rrset(name, rrset).and_then(|()| records::check_spelling(name, rrset));
            checked.map_err(|error| error.to_string())?;
        }
        let (name, rtype) = self.key();
        // An imported RRset may have upper-case names, which proposals cannot express.
        let rrset = match (self, records.remove(&self.key()).map(|old| old.to_lowercase().into_owned())) {
            (Self::Replace(_, rrset), _) | (Self::Add(_, rrset), None) => rrset.clone(),
            (Self::Add(_, rrset), Some(old)) => Rrset::new(rtype, old.ttl, [old.rdatas(), rrset.rdatas()].concat()),
            (Self::Remove(..) | Self::Delete(..), None) => return Err(format!("{name} has no {rtype} records")),
            (Self::Remove(_, rrset), Some(old)) => {
                if let Some(rdata) = rrset.rdatas().iter().find(|rdata| !old.rdatas().contains(rdata)) {
                    return Err(format!("{name} has no record {rtype} {}", rdata_to_text(rtype, rdata)));
                }
                let kept = old.rdatas().iter().filter(|rdata| !rrset.rdatas().contains(rdata));
                Rrset::new(rtype, old.ttl, kept.cloned().collect())
            }
            (Self::Delete(..), Some(_)) => return Ok(()),
        };
        if !rrset.rdatas().is_empty() {
            records::check_rrset(&name, &rrset).map_err(|error| error.to_string())?;
            records.insert((name, rtype), rrset);
        }
        Ok(())
    }
}

/// The zone with this apex, if its names are titles.
pub(super) fn title_zone<'a>(directory: &'a Directory, apex: &Name) -> Result<&'a ZoneRegistry, String> {
    match directory.zones().get(apex) {
        Some(zone) if zone.source == ZoneSource::Titles => Ok(zone),
        Some(_) => Err(format!("{apex} is transferred from a primary server: make the change there")),
        None => Err(format!("{apex} is not a zone of this cluster: `torrens status` lists the zones")),
    }
}

impl ApexChange {
    /// Validates the change. `founding_registry` is the key that received the titles in the zone's file.
    pub fn plan(&self, directory: &Directory, founding_registry: PublicKey) -> Result<Plan, String> {
        let registry = title_zone(directory, &self.zone)?;
        if !(1..=MAX_RRSETS_PER_TITLE).contains(&self.edits.len()) {
            return Err(format!("a proposal must change 1 to {MAX_RRSETS_PER_TITLE} RRsets"));
        }
        let (mut before, mut imported) = (directory.operator_records(&self.zone), Vec::new());
        for (name, rtype) in self.edits.iter().map(Edit::key) {
            let Some(label) = self.check_owner_name(directory, &name, rtype)? else { continue };
            let Some(title) = directory.title(&label).filter(|_| !imported.contains(&label)) else { continue };
            let is_import = is_service(&label) && title.sequence == 0 && title.owner == founding_registry;
            let hides = || title.records.iter().any(|((_, rtype), _)| [Rtype::NS, Rtype::DNAME].contains(rtype));
            if !is_import || title.records.is_split() || hides() {
                return Err(format!(
                    "{name} belongs to the title {label}, which operators cannot change: its owner can change it \
                     with `torrens title set`, or release it"
                ));
            }
            before.extend(title.records.to_map());
            imported.push(label);
        }
        let mut after = before.clone();
        self.edits.iter().try_for_each(|edit| edit.apply(&mut after))?;
        if let Some(soa) = after.get_mut(&(self.zone.clone(), Rtype::SOA)) {
            *soa = soa.with_serial(registry.serial());
        }
        let plan = Plan { zone: self.zone.clone(), before, after, imported, can_follow: false };
        plan.check_records()?;
        plan.check_hosts(directory)?;
        Ok(plan)
    }

    /// Checks that operators may use this name and type. Returns its ancestor one label below the apex, if it has one.
    fn check_owner_name(&self, directory: &Directory, name: &Name, rtype: Rtype) -> Result<Option<Name>, String> {
        let zone = &self.zone;
        if !name.is_within(zone) {
            return Err(format!("{name} is outside the zone {zone}"));
        }
        if DNSSEC_TYPES.contains(&rtype) {
            return Err(format!("{rtype} records cannot be changed this way, because the cluster manages DNSSEC"));
        }
        if let Some(why) = records::why_not_allowed(rtype).filter(|_| rtype != Rtype::SOA || name != zone) {
            return Err(format!("{rtype} records cannot be set at {name}: {why}"));
        }
        let Some(label) = name.suffix(zone.label_count() + 1) else {
            return match rtype {
                Rtype::CNAME => Err("the apex cannot have a CNAME record (RFC 1034 §3.6.2)".into()),
                Rtype::DNAME => Err("a DNAME record at the apex would hide every title".into()),
                _ => Ok(None),
            };
        };
        if let Some(inner) = directory.zone_beneath(&label) {
            return Err(format!("{label} contains this cluster's zone {inner}"));
        }
        if directory.titles_of(zone) == Titles::Prefixes && Prefix::of_name(&label) != Prefix::of_zone(zone) {
            return Err(format!("{label} stands for addresses: register a prefix for it instead"));
        }
        if label.is_wildcard() {
            return Err(format!("{label} would answer for every unregistered name, so operators cannot set it"));
        }
        if heartbeat_name(zone).as_ref() == Some(&label) {
            return Err(format!("{label} is reserved for the zone's heartbeat"));
        }
        if is_service(&label) && [Rtype::NS, Rtype::DNAME].contains(&rtype) {
            return Err(format!("a service label cannot have {rtype} records: use CNAME"));
        }
        Ok(Some(label))
    }
}

impl Plan {
    /// Unstable: refuses added records that a secondary rejects.
    #[doc(hidden)]
    pub fn check_portable(&self) -> Result<(), records::RecordsError> {
        self.after.iter().try_for_each(|(key, rrset)| check_portable(&key.0, rrset, self.before.get(key)))
    }

    fn check_records(&self) -> Result<(), String> {
        let zone = &self.zone;
        if !self.after.contains_key(&(zone.clone(), Rtype::NS)) {
            return Err(format!("{zone} would have no NS record"));
        }
        let soa = self.after.get(&(zone.clone(), Rtype::SOA));
        let [refresh, retry, expire, _] =
            soa.and_then(timers).ok_or_else(|| format!("{zone} would have no SOA record"))?;
        if self.changes(zone, Rtype::SOA) && (refresh == 0 || retry == 0 || expire <= refresh) {
            return Err("in the SOA record, refresh and retry must be positive, and expire must exceed refresh".into());
        }
        // The cluster's own delegations have a limit of their own.
        let mut own = self.after.clone();
        own.retain(|(name, rtype), _| name == zone || ![Rtype::NS, Rtype::DS].contains(rtype));
        records::check_together(&own).map_err(|error| match error {
            RecordsError::TooManyRrsets { .. } | RecordsError::TooManyBytes { .. } => format!(
                "the operators' records would exceed the limit of {MAX_RRSETS_PER_TITLE} RRsets or {MAX_TITLE_BYTES} \
                 bytes per zone, which cannot be raised"
            ),
            error => error.to_string(),
        })
    }

    /// Checks that names outside the service labels are glue, and that no name server in the zone loses its address.
    fn check_hosts(&self, directory: &Directory) -> Result<(), String> {
        let zone = &self.zone;
        let servers = targets(&self.after, zone, Rtype::NS);
        let hosts = &servers | &targets(&self.after, zone, Rtype::MX);
        for key @ (name, rtype) in self.changed() {
            let Some(label) = name.suffix(zone.label_count() + 1).filter(|label| !is_service(label)) else { continue };
            let state = directory.member_hosts();
            let is_members =
                state.held(name).is_some() && !state.has_lapsed(name) && !REDIRECTING_TYPES.contains(rtype);
            if self.after.contains_key(key) && !is_members && !(ADDRESSES.contains(rtype) && hosts.contains(name)) {
                return Err(format!(
                    "{name} {rtype} is neither under a service label nor the address of an NS or MX host of the apex: \
                     register {label} as a title instead"
                ));
            }
        }
        let former = targets(&self.before, zone, Rtype::NS);
        for host in servers.iter().filter(|host| host.is_within(zone)) {
            let was_broken = former.contains(host) && !self.has_address(&self.before, directory, host);
            if !was_broken && !self.has_address(&self.after, directory, host) {
                return Err(format!("the name server {host} would have no address: add an A or AAAA record for it"));
            }
        }
        Ok(())
    }

    /// Whether a host in the zone has an address, or is delegated, if the operators' records are `records`.
    fn has_address(&self, records: &Records, directory: &Directory, host: &Name) -> bool {
        let zone = &self.zone;
        let in_title = || directory.rrsets_at(zone, host).iter().any(|rrset| ADDRESSES.contains(&rrset.rtype));
        let is_operators = ADDRESSES.iter().any(|rtype| self.before.contains_key(&(host.clone(), *rtype)));
        ADDRESSES.iter().any(|rtype| records.contains_key(&(host.clone(), *rtype)))
            || !is_operators && in_title()
            || directory.standing_in(zone, host) != Standing::Authoritative
            || directory.zones().keys().any(|inner| inner != zone && inner.is_within(zone) && host.is_within(inner))
    }

    /// The RRsets that differ, in canonical order.
    fn changed(&self) -> BTreeSet<&(Name, Rtype)> {
        let keys = self.before.keys().chain(self.after.keys());
        keys.filter(|key| self.before.get(key) != self.after.get(key)).collect()
    }

    fn changes(&self, name: &Name, rtype: Rtype) -> bool {
        let key = (name.clone(), rtype);
        self.before.get(&key) != self.after.get(&key)
    }

    /// Whether it changes anything at or below this service label.
    fn changes_label(&self, label: &str) -> bool {
        let root = self.zone.child(label.as_bytes());
        root.is_ok_and(|root| self.changed().iter().any(|(name, _)| name.is_within(&root)))
    }

    /// Unstable: lets changed NS records follow the member list if they name all `members`, from protocol version 19.
    #[doc(hidden)]
    pub fn allow_further_servers(&mut self, directory: &Directory, members: &[Member]) {
        self.can_follow = can_follow(directory, self.after.get(&(self.zone.clone(), Rtype::NS)), members);
    }

    /// Whether the NS records start or stop following the member list.
    fn switches_following(&self, directory: &Directory) -> bool {
        let key = (self.zone.clone(), Rtype::NS);
        let [before, after] = [&self.before, &self.after].map(|it| super::member_names::targets(it.get(&key)));
        before != after && directory.member_hosts().following_zones.contains(&self.zone) != self.can_follow
    }

    /// Whether it converts a title to operators' records.
    pub fn converts_titles(&self) -> bool {
        !self.imported.is_empty()
    }

    /// Whether it changes which public CAs issue certificates for owners' names.
    pub fn affects_owners(&self) -> bool {
        self.changes(&self.zone, CAA) || self.changes_label(CHALLENGE_LABEL) || self.changes_label(CONSENT_LABEL)
    }

    /// Applies it to the state that it was made for. Returns the names to publish again, and the rows.
    pub fn apply(self, directory: &mut Directory) -> (BTreeSet<Name>, Vec<Row>) {
        // A converted label loses its owner's KEY record.
        let names = self.changed().into_iter().map(|(name, _)| name).chain(&self.imported).cloned().collect();
        let is_switch = self.switches_following(directory);
        let mut rows = directory.set_operator_records(&self.zone, self.after, &self.imported);
        if is_switch && self.can_follow {
            rows.extend(directory.change_member_hosts(|state| _ = state.following_zones.insert(self.zone.clone())));
        } else if is_switch {
            rows.extend(directory.change_member_hosts(|state| _ = state.following_zones.remove(&self.zone)));
        }
        (names, rows)
    }
}

fn is_service(label: &Name) -> bool {
    label.labels().next().is_some_and(|first| first.starts_with(b"_"))
}

/// The hosts that the apex's NS or MX records name.
fn targets(records: &Records, zone: &Name, rtype: Rtype) -> BTreeSet<Name> {
    let preference = if rtype == Rtype::MX { 2 } else { 0 };
    let rdatas = records.get(&(zone.clone(), rtype)).map_or(&[][..], Rrset::rdatas);
    rdatas.iter().filter_map(|rdata| Name::from_wire(rdata.get(preference..)?).ok()).collect()
}

/// REFRESH, RETRY, EXPIRE and MINIMUM (RFC 1035 §3.3.13).
fn timers(soa: &Rrset) -> Option<[u32; 4]> {
    let (fields, _) = soa.rdatas().first()?.last_chunk::<16>()?.as_chunks::<4>();
    Some(std::array::from_fn(|index| u32::from_be_bytes(fields[index])))
}

/// The records in zone file syntax.
pub(super) fn lines(name: &Name, rrset: &Rrset) -> Vec<String> {
    let Rrset { ttl, rtype, .. } = rrset;
    rrset.rdatas().iter().map(|rdata| format!("{name} {ttl} IN {rtype} {}", rdata_to_text(*rtype, rdata))).collect()
}
