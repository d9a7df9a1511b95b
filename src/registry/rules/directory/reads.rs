//! Prices the stored records that a request makes every replica read.
//!
//! A small request can name large RRsets, or sweep all grants of a title. The price follows from the request and the
//! state before it, so a replica knows it at admission, and it is the same if the request is refused. It approximates
//! microseconds, and is part of the protocol from [`WITH_PAID_READS`](super::rules::WITH_PAID_READS).
//!
//! A request whose signers have no role in the title is refused before any record is read. It has no such price, or
//! anyone could exhaust a proposer's budget by naming another owner's records.

use std::collections::{BTreeMap, BTreeSet};

use super::access::endorsements::StoredEndorsement;
use super::access::request::{AccessRequest, Condition, Removal};
use super::decide::{Context, check_network, check_validity};
use super::operation::{Action, RecordChange, VerifiedOperation};
use super::protection::Party;
use super::rrsets::{Entry, Rrsets};
use super::signed_forms::{Endorsement, unmarked};
use super::state::Directory;
use super::title::Title;
use crate::limits::MAX_NAMES_BELOW_CUT;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::internal::FixedBug;
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};
use torrens_zone::update::{Change, Update};

/// Finding a name, and each of its RRsets.
const NAME: u64 = 2;
const RRSET: u64 = 1;
/// Comparing, copying or hashing 1 KiB of RDATA, and validating it again.
const READ_KIB: u64 = 16;
const VALIDATED_KIB: u64 = 80;
/// The bytes that each record counts in addition to its RDATA.
const RECORD_BYTES: u64 = 16;

/// All prices, for the test that freezes a protocol version.
pub const READ_PRICES: [u64; 5] = [NAME, RRSET, READ_KIB, VALIDATED_KIB, RECORD_BYTES];

/// What one request reads, and who asks for it.
#[derive(Clone, Debug)]
pub struct Reads {
    pub title: Name,
    /// Empty for an ACME request.
    pub signers: Vec<Role>,
    pub purpose: Purpose,
    pub price: u64,
    /// What several signers have signed. A thief among them can make any number of copies, each with another digest.
    pub joint: Option<Digest>,
}

/// Whether the request may cost the price that has been found so far. Pricing visits records too, so it stops once this
/// is false, and returns that partial price.
pub type Affordable<'a> = &'a dyn Fn(&Reads) -> bool;

/// A key's position in a title. Unlike keys, an owner has only a few of these.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Role {
    /// A current key, or one in a party's pending request.
    Party {
        requested_by: Option<Party>,
        party: Party,
        index: usize,
    },
    Delegate(usize),
    Recipient,
}

impl Role {
    /// Each role that one of the `signers` has in the title, starting with those in its current parties.
    pub fn all(title: &Title, signers: &[PublicKey]) -> Vec<(PublicKey, Self)> {
        let protected = title.protected();
        let mut roles = Vec::new();
        let pending = protected.waiting.iter().filter_map(|it| Some((Some(it.by), it.protection.as_deref()?)));
        for (requested_by, protection) in [(None, &protected.protection)].into_iter().chain(pending) {
            for (party, set) in protection.sets() {
                roles.extend(
                    (0..).zip(set.keys()).map(|(index, key)| (*key, Self::Party { requested_by, party, index })),
                );
            }
        }
        let delegation = |key: &PublicKey| protected.protection.delegates.iter().position(|it| it.key == *key);
        roles.extend(signers.iter().filter_map(|key| Some((*key, Self::Delegate(delegation(key)?)))));
        roles.extend(title.offered_to.map(|key| (key, Self::Recipient)));
        roles.retain(|(key, _)| signers.contains(key));
        roles
    }
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Purpose {
    /// It cancels, revokes or renews something, or changes settings, and reads no records of a large title.
    Control,
    /// It replaces the owners, or removes delegates, accounts or certificates.
    EndsAccess,
    Other,
}

impl Reads {
    /// Returns `None` if the operation reads no records.
    pub fn of_operation(
        directory: &Directory,
        verified: &VerifiedOperation,
        context: Context,
        is_affordable: Affordable<'_>,
    ) -> Option<Self> {
        let operation = verified.operation();
        check_network(operation, context.network).and(check_validity(operation, context.now)).ok()?;
        let title = directory.title(&operation.title)?;
        let (mut reads, records) = (Self::by(directory, title, verified.signers())?, &title.records);
        reads.joint = (verified.signers().len() > 1).then(|| operation.digest_to_sign(verified.signers()));
        let action = &*unmarked(&operation.action);
        let request = AccessRequest::from_action(action);
        // Whether all grants are swept, or only those of ACME accounts.
        let sweep = match (&request, action) {
            (Some(AccessRequest::Remove(_)), _) if FixedBug::RemovalUnpaid.is_planted() => return Some(reads),
            (Some(AccessRequest::Remove(removal)), _) => {
                if removal.reviewed.is_some() || !removal.certificates.is_empty() {
                    reads.purpose = Purpose::EndsAccess;
                }
                (!removal.delegates.is_empty()).then_some(true)
            }
            (Some(AccessRequest::Stolen { .. }), _) => Some(true),
            (None, Action::Protect { protection } | Action::ProtectWithCertificates { protection }) => {
                reads.purpose = Purpose::Control;
                (!protection.owners.keeps(&title.protected().protection.owners)).then_some(false)
            }
            (None, Action::Complete | Action::CompleteWithCertificates) => {
                Some(directory.access.thefts.get(&title.name).is_some_and(|thefts| !thefts.is_empty()))
            }
            (None, Action::Accept | Action::AcceptWithCertificates) => Some(false),
            (Some(AccessRequest::VoidDrafts), _)
            | (None, Action::Cancel | Action::CancelOf { .. } | Action::RevokeCertificate { .. } | Action::Renew) => {
                reads.purpose = Purpose::Control;
                None
            }
            _ => None,
        };
        if let Some(all) = sweep {
            reads.purpose = Purpose::EndsAccess;
            reads.price += records.price_of_grants(all);
        }
        reads.price += match (&request, action) {
            _ if !is_affordable(&reads) => 0,
            (Some(AccessRequest::Remove(removal)), _) => of_removal(records, removal),
            (None, Action::Set { changes }) => {
                let places: Vec<_> = changes.iter().map(RecordChange::place).collect();
                let places = places.iter().map(|(name, rtype)| (name, *rtype));
                let joined = Endorsement::from_action(action).map_or(0, |it| {
                    let evidence = StoredEndorsement::size(directory.access.endorsements.at(&title.name, &it.owner));
                    of_validation(records, places.clone().collect()) + evidence as u64 * READ_KIB / 1024
                });
                of_places(records, places) + joined
            }
            _ => 0,
        };
        Some(reads)
    }

    /// The same for a DNS update. Each of its lines is applied separately, and a prerequisite can name another title.
    pub(super) fn of_update(
        directory: &Directory,
        title: &Title,
        signer: PublicKey,
        update: &Update,
        is_affordable: Affordable<'_>,
    ) -> Option<Self> {
        let mut reads = Self::by(directory, title, &[signer])?;
        if !is_affordable(&reads) {
            return Some(reads);
        }
        for name in update.prerequisites.iter().map(|it| it.name()).chain(update.changes.iter().map(Change::name)) {
            reads.price += directory.title_in(&update.zone, name).map_or(0, |it| price_of_name(it.records.at(name)));
        }
        // A line also reads what earlier ones have added, which name compression makes larger than the message.
        let mut added = BTreeMap::<&Name, u64>::new();
        for change in &update.changes {
            let bytes = if let Change::Add { rdata, .. } = change { RECORD_BYTES + rdata.len() as u64 } else { 0 };
            let earlier = added.entry(change.name()).or_default();
            reads.price += (*earlier * READ_KIB + bytes * VALIDATED_KIB) / 1024;
            *earlier += bytes;
        }
        let places = update.changes.iter().map(|change| match change {
            Change::Add { name, rtype, .. }
            | Change::DeleteRrset { name, rtype }
            | Change::DeleteRecord { name, rtype, .. } => (name, *rtype),
            Change::DeleteName { name } => (name, Rtype::NS),
        });
        let places: BTreeSet<_> = places.collect();
        reads.price += of_cuts(&title.records, places.iter().copied()) + of_validation(&title.records, places);
        Some(reads)
    }

    /// What every request of these signers reads.
    fn by(directory: &Directory, title: &Title, signers: &[PublicKey]) -> Option<Self> {
        // Every role counts, because a thief's pending request can put another's key in a position that is in debt.
        let signers: Vec<_> = Role::all(title, signers).into_iter().map(|(_, role)| role).collect();
        signers.first()?;
        // An inline title is copied whole, though not its RDATA. A prefix may update the alias of each address.
        let inline =
            (!title.records.is_split()).then(|| title.records.iter().map(|(_, it)| it.rdatas().len() as u64).sum());
        let blocks = directory.prefix_of(title).map_or(0, |prefix| prefix.blocks().count() as u64);
        let price = inline.unwrap_or(0) * RECORD_BYTES * READ_KIB / 1024 + blocks * NAME;
        Some(Self { title: title.name.clone(), signers, purpose: Purpose::Other, price, joint: None })
    }
}

/// The price of reading the RRsets of one name.
pub fn price_of_name(entries: &[Entry]) -> u64 {
    NAME + entries.iter().map(|(_, rrset)| RRSET + per_kib(rrset, READ_KIB)).sum::<u64>()
}

fn per_kib(rrset: &Rrset, price: u64) -> u64 {
    rrset.rdatas().iter().map(|rdata| RECORD_BYTES + rdata.len() as u64).sum::<u64>() * price / 1024
}

fn of_removal(records: &Rrsets, removal: &Removal) -> u64 {
    let added = || removal.added.iter().map(|(name, rrset)| (name, rrset.rtype));
    let cleared = removal.cleared.iter().map(|(name, rtype, _)| (name, *rtype));
    let places = removal.records.iter().map(|record| (&record.name, record.rtype)).chain(cleared).chain(added());
    let conditions = removal.conditions.iter().map(|condition| {
        let (Condition::Present(name, _) | Condition::Absent(name, _) | Condition::Equal(name, ..)) = condition;
        // The type takes no part, because only the name's price counts.
        (name, Rtype::ANY)
    });
    of_places(records, places.chain(conditions)) + of_validation(records, added().collect())
}

/// A change checks and stores all RRsets of its name.
fn of_places<'a>(records: &Rrsets, places: impl Iterator<Item = (&'a Name, Rtype)> + Clone) -> u64 {
    let names: BTreeSet<&Name> = places.clone().map(|(name, _)| name).collect();
    names.into_iter().map(|name| price_of_name(records.at(name))).sum::<u64>() + of_cuts(records, places)
}

/// A change of NS records visits the names below them, up to the limit at which it is refused or published in steps.
fn of_cuts<'a>(records: &Rrsets, places: impl Iterator<Item = (&'a Name, Rtype)>) -> u64 {
    let cuts: BTreeSet<&Name> = places.filter(|(_, rtype)| *rtype == Rtype::NS).map(|(name, _)| name).collect();
    cuts.into_iter().flat_map(|cut| records.names_below(cut)).take(MAX_NAMES_BELOW_CUT).count() as u64 * NAME
}

/// An RRset that gains a record is validated whole.
fn of_validation(records: &Rrsets, places: BTreeSet<(&Name, Rtype)>) -> u64 {
    places.into_iter().filter_map(|(name, rtype)| records.get(name, rtype)).map(|it| per_kib(it, VALIDATED_KIB)).sum()
}
