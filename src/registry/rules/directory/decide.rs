//! Decides what a signed operation changes in the directory, or why it is refused.
//!
//! `decide` is a pure, total function of the state, the operation, and the consensus time and position. Equal inputs
//! give equal outcomes on every replica. [`Directory::apply`](super::apply) applies the change to the state against
//! which it was decided.
//!
//! Replay protection: an operation specifies the cluster, zone, title, next sequence number and the digest of the
//! previous operation, so it is valid only once. On a protected title it also stays valid if only unrelated
//! operations intervened ([`super::protection`]). Its expiry time lets replicas discard old outcomes
//! (`replica::outcome`).
//!
//! Deviations:
//! - Labels with `--` in the third and fourth positions cannot be registered, including A-labels (`xn--`). Without a
//!   table of confusable characters in the protocol, they would allow homograph attacks. Names imported from a zone
//!   file may contain them.
//! - There is no limit on titles per owner, because keys are free to create. The zone's registration policy controls
//!   who may register and at what cost ([`pass`]). The zone's growth rate is limited per proposer, not per operation.

mod conflicts;
mod evidence;
pub mod pass;
mod removal;
pub(super) mod signers;
mod succession;

use std::collections::BTreeSet;

use x509_cert::der::Decode;
use x509_cert::spki::SubjectPublicKeyInfoOwned;

use self::conflicts::Theft;
use self::removal::{adds_orphan, delete_grants, delete_orphans, sweep_cost};
use self::succession::is_decision;
use super::access::challenges::ChallengeAliases;
use super::access::consents::{Cause, RemovedConsents};
use super::access::details::Fact;
use super::access::request::AccessRequest;
use super::access::store::AccessChange;
use super::access::withdrawn::Withdrawal;
use super::apply::{CertificateRequest, Change, Revocation};
use super::delays::Delays;
use super::frozen_text;
use super::operation::{Action, Operation, RecordChange, SignedOperation, VerifiedOperation};
use super::post_quantum::is_owner_key;
use super::prefixes::aliases;
use super::primary::ZoneSource;
use super::quota::Quota;
use super::refusal::{LabelFault, Refusal};
use super::rejection::Rejection;
use super::rrsets::{Edits, Rrsets, edited_names, is_consent};
use super::rules::{
    NEWEST, WITH_ACCESS_CONTROL, WITH_ACME, WITH_CHALLENGES, WITH_CLASSLESS_TITLES, WITH_DELAYS, WITH_LARGE_TITLES,
    WITH_OWNER_SIGNATURES, WITH_PAID_READS, WITH_PASSKEY_ORIGINS, WITH_PERSONAL_WITHDRAWALS, WITH_PORTABLE_RECORDS,
    WITH_POST_QUANTUM_KEYS, WITH_RDATA_CASE, WITH_REKEY_REVOKING, WITH_REVOCATION, WITH_SHORT_HISTORIES, WITH_TERMS,
    WITH_UNDISTURBED_OWNERS,
};
use super::safeguards::is_subset;
use super::signed_forms::{Endorsement, Naming};
use super::state::{Directory, ZoneRegistry};
use super::title::{Event, HistoryEntry, Title};
use crate::limits::{MAX_NAMES_BELOW_CUT, MAX_SANS, MAX_SPKI, QUOTA_NAMES_PER_RRSET};
use torrens_core::codec::CodecError;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::internal::FixedBug;
use torrens_core::time::Timestamp;
use torrens_zone::case::Case;
use torrens_zone::internal::check_portable;
use torrens_zone::name::Name;
use torrens_zone::prefix::{Prefix, Titles};
use torrens_zone::records::{self, RecordsError, check_spelling, check_together};
use torrens_zone::rrset::Rtype;

/// What an operation is judged against beside the state: the same on all replicas.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Context {
    /// Digest of the genesis.
    pub network: Digest,
    /// Agreed time.
    pub now: Timestamp,
    /// Place of the operation in the order, from 1.
    pub position: u64,
    /// Version of the rules in force.
    pub rules: u16,
}

/// Ordered bytes as an operation whose signature holds. The first half of an outcome, and the costly one: it needs no
/// state but the version of the rules.
pub fn admit(bytes: &[u8], rules: u16) -> Result<VerifiedOperation, Refusal> {
    verify_under(rules, read(bytes, rules)?)
}

/// Bytes as an operation, whoever signed it.
pub fn read(bytes: &[u8], rules: u16) -> Result<SignedOperation, Refusal> {
    let signed = SignedOperation::read(bytes, rules).map_err(|error| match error {
        CodecError::TooLong { length, .. } => Refusal::TooLarge { bytes: length },
        CodecError::Malformed | CodecError::NotCanonical => Refusal::Malformed,
    })?;
    // Releases that know these rules alone could not read it.
    if signed.since_rules() > rules { Err(Refusal::Malformed) } else { Ok(signed) }
}

/// An operation whose signature holds.
pub fn verify(signed: SignedOperation) -> Result<VerifiedOperation, Refusal> {
    verify_under(NEWEST, signed)
}

/// Earlier versions decode a post-quantum signature and find it invalid. A sealed operation stores that refusal.
pub(super) fn verify_under(rules: u16, signed: SignedOperation) -> Result<VerifiedOperation, Refusal> {
    let signer = signed.signer;
    let is_supported = rules >= WITH_POST_QUANTUM_KEYS || signed.post_quantum_signers() == 0;
    is_supported.then(|| signed.verify()).flatten().ok_or_else(|| {
        if is_owner_key(&signer, rules) {
            Refusal::BadSignature { signer }
        } else {
            Refusal::BadPublicKey { key: signer }
        }
    })
}

/// What `verified` changes, if the rules let it.
pub fn decide(directory: &Directory, verified: &VerifiedOperation, context: Context) -> Result<Change, Refusal> {
    let has_deed = context.rules >= WITH_OWNER_SIGNATURES && !matches!(verified.operation().action, Action::Set { .. });
    let decide = if has_deed { evidence::decide_with_deed } else { decide_action };
    Ok(decide(directory, verified, context)?.with_cosigners(&verified.signers()[1..], context.rules))
}

fn decide_action(directory: &Directory, verified: &VerifiedOperation, context: Context) -> Result<Change, Refusal> {
    let (operation, signer) = (verified.operation(), *verified.signer());
    // Not in `verify`, whose result is cached across protocol versions.
    if let Some(signer) = verified.foreign_passkey().filter(|_| context.rules >= WITH_PASSKEY_ORIGINS) {
        return Err(Refusal::BadSignature { signer });
    }
    check_network(operation, context.network)?;
    check_validity(operation, context.now)?;
    let zone = check_place(directory, operation)?;
    if operation.action.is_registration() {
        let mut title = register(directory, zone, verified, context)?;
        title.keep_hardware(verified.hardware());
        let used = pass::check(directory, zone, operation, verified.signers(), context.now, context.rules)?;
        let entry = entry(&title, verified, context, Event::Registered { owner: signer });
        let allowances = directory.restored_allowances(&title, false, context);
        return Ok(Change::new(title, entry, None, None).using(used).with_allowances(allowances));
    }
    let name = &operation.title;
    let title = directory.title(name).ok_or_else(|| Refusal::NoSuchTitle { name: name.clone() })?;
    // Whoever asked for a title just before its redemption period would otherwise have it as soon as that is over.
    let is_cancelling = matches!(operation.action, Action::Cancel | Action::CancelOf { .. });
    let is_objection = is_cancelling && context.rules >= WITH_DELAYS;
    if operation.action != Action::Renew && !is_objection {
        title.check_published()?;
    }
    let step = Step { directory, title, titles: directory.titles_of(&title.zone), verified, context };
    if context.rules < WITH_ACCESS_CONTROL {
        return step.decide(&operation.action, None);
    }
    if context.rules >= WITH_OWNER_SIGNATURES {
        if let Some(endorsement) = Endorsement::from_action(&operation.action) {
            return step.endorse(&endorsement);
        }
        // Only the signed action can be a declaration, not one that was unmarked.
        if let Some(naming @ Naming::Declaration { .. }) =
            verified.bytes().and_then(|_| Naming::from_action(&operation.action))
        {
            return step.declare(&naming.named());
        }
    }
    match (AccessRequest::from_action(&operation.action), &operation.action) {
        (Some(AccessRequest::Remove(removal)), _) => step.remove(&removal),
        (Some(AccessRequest::VoidDrafts), _) => step.void_drafts(),
        (Some(AccessRequest::UnblockKeys(keys)), _) => step.unblock(&keys),
        (Some(AccessRequest::Stolen { protection, kept }), _) => step.protect(&protection, Some(&kept)),
        (None, Action::Protect { protection } | Action::ProtectWithCertificates { protection }) => {
            step.protect(protection, None)
        }
        (None, action @ (Action::Complete | Action::CompleteWithCertificates)) => {
            step.decide(action, step.theft_to_complete())
        }
        (None, action) => step.decide(action, None),
    }
}

/// An operation on a registered title, with the state in which it is decided.
struct Step<'a> {
    directory: &'a Directory,
    title: &'a Title,
    titles: Titles,
    verified: &'a VerifiedOperation,
    context: Context,
}

impl Step<'_> {
    /// The title's next version, before the operation has changed anything.
    fn next(&self) -> Title {
        Title { sequence: self.title.sequence.saturating_add(1), head: self.verified.digest(), ..self.title.clone() }
    }

    /// Decides the operation as `action`.
    fn decide(&self, action: &Action, theft: Theft<'_>) -> Result<Change, Refusal> {
        let Self { directory, title, titles, verified, context } = *self;
        let (operation, signer, name) = (verified.operation(), *verified.signer(), &title.name);
        self.authorize(action)?;
        let has_delays = context.rules >= WITH_DELAYS;
        let delays = if has_delays { directory.delays().of(&title.zone, context.now) } else { Delays::default() };
        let one_key = signers::one_key(title, directory.setup_start(title), verified.signers(), context.now, &delays);
        let like = signers::counts_as(title, action, one_key.is_some());
        self.check_succession(|protected| self.survives(protected, like))?;

        let mut next = self.next();
        // An offer that the signers cannot withdraw is set aside meanwhile.
        let binding_offer = next.offered_to.take_if(|_| is_decision(action) && self.is_offer_binding());
        let quota = directory.quota(name, context.now, context.rules);
        let (mut certificate, mut revocation, mut edited, mut examined) = (None, None, Vec::new(), 0);
        let event = match action {
            Action::Register | Action::RegisterWith { .. } => unreachable!("registered above"),
            Action::Set { changes } => {
                set_records(directory, &mut next, &mut edited, changes, (quota, Cuts::AddedOrRemoved), context.rules)?
            }
            Action::Transfer { .. } if binding_offer.is_some() => return Err(Rejection::JointOffer.into()),
            Action::Cancel if binding_offer.is_some() && next.protected().waiting.is_empty() => {
                return Err(Rejection::JointOffer.into());
            }
            Action::Transfer { to } => {
                check_recipient(title, *to, context.rules)?;
                let effect = signers::effect(title, verified.signers(), context.now, one_key)?;
                signers::offer(&mut next, *to, verified.signers(), effect, context.rules)?
            }
            Action::Protect { protection } | Action::ProtectWithCertificates { protection } => {
                delays.check_choice(protection, title.protected.as_ref().map(|protected| &protected.protection))?;
                let effect = signers::effect(title, verified.signers(), context.now, one_key)?;
                let signed = (verified.signers(), self.have_new_keys_signed(protection));
                let event = signers::protect((&mut next, titles), protection, signed, effect, context.rules)?;
                let theft = theft.filter(|_| matches!(event, Event::Protected { .. }));
                revocation = rekeyed((title, &mut next), (&mut edited, &mut examined), (action, theft), context.rules);
                event
            }
            Action::Cancel => signers::cancel(&mut next, verified.signers(), context, one_key.is_some(), None)?,
            Action::CancelOf { party } => {
                signers::cancel(&mut next, verified.signers(), context, one_key.is_some(), Some(*party))?
            }
            Action::Renew => {
                next.expiry = title.renewed(&directory.terms().of(&title.zone, context.now), context.now)?;
                Event::Renewed { ends: next.expiry.as_ref().map(|expiry| expiry.ends) }
            }
            Action::Release => {
                if context.rules >= WITH_TERMS
                    && let Some(zone) = directory.zone_beneath(name)
                {
                    return Err(Refusal::KeepsZone { name: name.clone(), zone: zone.clone() });
                }
                signers::release(&mut next, signers::effect(title, verified.signers(), context.now, one_key)?)?
            }
            Action::Notarise { digest } => Event::Notarised { digest: *digest },
            Action::Complete | Action::CompleteWithCertificates => {
                let event = signers::complete(&mut next, verified.signers(), context.now)?;
                if action.keeps_certificates() {
                    // Only the new owners may keep certificates, because a thief may have the old key.
                    signers::check_owners(&next, verified.signers())?;
                }
                revocation = rekeyed((title, &mut next), (&mut edited, &mut examined), (action, theft), context.rules);
                event
            }
            Action::Accept | Action::AcceptWithCertificates => {
                // After a claim code's key, the second signer is the new owner.
                next.owner = verified.signers().get(1).copied().unwrap_or(signer);
                next.offered_to = None;
                next.protected = None;
                if context.rules >= WITH_ACME {
                    edited = delete_consents(&mut next, context.rules);
                }
                if *action == Action::Accept {
                    revocation = (context.rules >= WITH_REVOCATION).then_some(Revocation::OfTitle);
                    Event::Accepted { from: title.owner, to: next.owner }
                } else {
                    revocation = Some(Revocation::OfAccounts);
                    Event::AcceptedWithCertificates { from: title.owner, to: next.owner }
                }
            }
            Action::RevokeCertificate { serial, reason } => {
                revocation = Some(Revocation::One { serial: *serial, reason: *reason });
                Event::CertificateRevoked { serial: *serial }
            }
            Action::IssueCertificate { public_key, names }
            | Action::IssueCertificateFor { public_key, names, .. }
            | Action::IssueOneSidedCertificate { public_key, names, .. } => {
                check_certificate(directory, title, public_key, names)?;
                let (days, side) = match action {
                    Action::IssueCertificateFor { days, .. } => (Some(*days), None),
                    Action::IssueOneSidedCertificate { days, side, .. } => (*days, Some(*side)),
                    _ => (None, None),
                };
                certificate = Some(CertificateRequest {
                    title: name.clone(),
                    owner: signer,
                    public_key: public_key.clone(),
                    names: names.clone(),
                    days,
                    side,
                    position: context.position,
                    time: context.now,
                });
                Event::CertificateRequested { names: names.clone() }
            }
        };
        if matches!(event, Event::Released) {
            if self.is_offer_binding() {
                return Err(Rejection::JointOffer.into());
            }
            revocation = Some(Revocation::OfTitle);
        }
        // A thief can add a second party of his own, so a report of a theft ends even a joint offer.
        if binding_offer.is_some() && (theft.is_none() || revocation.is_none()) {
            next.offered_to = binding_offer;
        }
        let mut access = AccessChange::default();
        if context.rules >= WITH_ACCESS_CONTROL {
            let changes = if let Action::Set { changes } = action { changes.as_slice() } else { &[] };
            let places: Vec<_> = changes.iter().map(RecordChange::place).collect();
            access = self.note(&next, &places, is_decision(like) && *action != Action::Renew);
            access.thefts = changes.is_empty().then(|| self.check_pending(&next, &event, theft)).transpose()?;
            let is_sale = matches!(action, Action::Accept | Action::AcceptWithCertificates);
            access.blocked = is_sale.then(Vec::new);
            let swept = || edited.iter().map(|at| (at.clone(), Rtype::TXT)).collect();
            let (places, cause) = match (revocation, theft) {
                (None, _) => (places, Cause::Edit),
                (Some(_), None) => (swept(), Cause::Rekey),
                (Some(_), Some(_)) => (swept(), Cause::Theft),
            };
            access.removed_consents = match access.blocked {
                Some(_) => Some(RemovedConsents::default()),
                None => directory.consents_removed_by((title, &next), &places, cause),
            };
            if cause == Cause::Theft {
                access.withdrawal = Withdrawal::All;
            } else if is_sale && context.rules >= WITH_PERSONAL_WITHDRAWALS {
                access.withdrawal = Withdrawal::Personal;
            }
            access.facts.extend(theft.map(|_| Fact::TheftReported));
            let completes = matches!(action, Action::Complete | Action::CompleteWithCertificates);
            access.facts.extend(completes.then_some(Fact::RequestCompleted));
            access.ended.examined = examined;
            access.ended.all_certificates_except = theft.filter(|_| revocation.is_some()).cloned();
            if let Some(recent) =
                access.recent.as_mut().filter(|_| revocation.is_some() && theft.is_some() && next.protected.is_some())
            {
                recent.void_record_changes(next.sequence);
            }
        }
        let event = signers::told(event, title, &next, context.rules);
        next.keep_hardware(verified.hardware());
        if context.rules >= WITH_UNDISTURBED_OWNERS {
            next.note_signed(verified.signers(), operation.sequence, is_decision(like));
        }
        let allowances = match action {
            Action::Set { changes } => {
                directory.charge_history((title, &next), (changes, &event), verified.signers(), context)?
            }
            _ if next.is_held() && next.owners() != title.owners() => {
                let is_recovery = signers::is_recovery(title, action, verified.signers());
                directory.restored_allowances(title, is_recovery, context)
            }
            _ => None,
        };
        let entry = entry(&next, verified, context, event);
        Ok(Change::new(next, entry, certificate, revocation)
            .editing(edited, quota, context.rules)
            .with_allowances(allowances)
            .with_access(access))
    }
}

/// What a DNS update changes ([`super::update`]), as if `signer` had asked for it by [`Action::Set`]. `digest` names
/// the update.
pub(super) fn decide_records(
    directory: &Directory,
    title: &Title,
    changes: Vec<RecordChange>,
    (signer, digest): (PublicKey, Digest),
    context: Context,
) -> Result<Change, Refusal> {
    title.check_published()?;
    let set = Action::Set { changes };
    let titles = directory.titles_of(&title.zone);
    signers::check((title, titles), &set, &[signer], (context.now, context.rules))?;
    let Action::Set { mut changes } = set else { unreachable!("made above") };
    // As in a removal, no record of a delegate keeps the owners from deleting NS records.
    let protection = title.protected.as_ref().map(|it| &it.protection).filter(|_| context.rules >= WITH_ACCESS_CONTROL);
    let cuts = if protection.is_some_and(|it| !it.delegates.is_empty() && it.may_change_records(&[signer]))
        && !adds_orphan(&title.records, &changes)
    {
        delete_orphans(&mut changes);
        Cuts::Added
    } else {
        Cuts::AddedOrRemoved
    };
    let mut next = Title { sequence: title.sequence.saturating_add(1), head: digest, ..Title::clone(title) };
    let (quota, mut edited) = (directory.quota(&title.name, context.now, context.rules), Vec::new());
    let event = set_records(directory, &mut next, &mut edited, &changes, (quota, cuts), context.rules)?;
    if context.rules >= WITH_UNDISTURBED_OWNERS {
        next.note_signed(&[signer], next.sequence, false);
    }
    let allowances = directory.charge_history((title, &next), (&changes, &event), &[signer], context)?;
    let entry = entry_of(&next, (signer, digest), context, event);
    let mut access = AccessChange::default();
    if context.rules >= WITH_ACCESS_CONTROL {
        let places: Vec<_> = changes.iter().map(RecordChange::place).collect();
        access.removed_consents = directory.consents_removed_by((title, &next), &places, Cause::Edit);
        access.recent = title.protected.is_some().then(|| {
            let mut recent = directory.recent(title).into_owned();
            recent.note((title, &next), &[signer], &places);
            Box::new(recent)
        });
    }
    Ok(Change::new(next, entry, None, None)
        .editing(edited, quota, context.rules)
        .with_allowances(allowances)
        .with_access(access)
        .with_cosigners(&[], context.rules))
}

/// The zone cuts to which [`MAX_NAMES_BELOW_CUT`] applies.
#[derive(Clone, Copy, PartialEq)]
enum Cuts {
    AddedOrRemoved,
    /// A delegate then cannot add names to keep the owners from removing NS records.
    Added,
}

/// Applies `changes` to the records of `next`, and stores their owner names in `edited`.
fn set_records(
    directory: &Directory,
    next: &mut Title,
    edited: &mut Vec<Name>,
    changes: &[RecordChange],
    (quota, cuts): (Quota, Cuts),
    rules: u16,
) -> Result<Event, Refusal> {
    let titles = directory.titles_of(&next.zone);
    let mut edits = check_changes((next, titles), changes, rules)?;
    check_additions(directory, next, &edits, rules)?;
    if titles == Titles::Prefixes
        && let Some(prefix) = Prefix::of_title(&next.name)
    {
        aliases::complete(&next.records, prefix, &mut edits, rules)?;
    }
    *edited = edited_names(&edits);
    let records = next.records.edited(&edits);
    if rules >= WITH_LARGE_TITLES {
        check_quota(&next.records, &records, directory.access.endorsements.bytes(&next.name), quota)?;
        check_names(next, &records, &edits, quota)?;
        records.check_edited(edited)?;
        check_cuts(&next.records, &records, edited, cuts)?;
    } else {
        check_together(&records.to_map())?;
    }
    let before = std::mem::replace(&mut next.records, records.fitted(rules));
    next.places = next.places.max(next.places_needed());
    if rules < WITH_SHORT_HISTORIES {
        return Ok(Event::RecordsSet { changed: changes.iter().map(|change| change.place()).collect() });
    }
    let changed = before.differences_at(&next.records, edited);
    Ok(super::changed_rrsets::event(&changed, &next.records, rules))
}

/// Of the title as it is afterwards.
fn entry(title: &Title, verified: &VerifiedOperation, context: Context, event: Event) -> HistoryEntry {
    entry_of(title, (*verified.signer(), verified.digest()), context, event)
}

fn entry_of(title: &Title, (signer, digest): (PublicKey, Digest), context: Context, event: Event) -> HistoryEntry {
    HistoryEntry { sequence: title.sequence, position: context.position, time: context.now, digest, signer, event }
}

/// Ends the grants that a change of keys ends: all after a theft, and otherwise those of ACME accounts if an owner has
/// gone. Returns what is revoked.
fn rekeyed(
    (title, next): (&Title, &mut Title),
    (edited, examined): (&mut Vec<Name>, &mut usize),
    (action, theft): (&Action, Theft<'_>),
    rules: u16,
) -> Option<Revocation> {
    if let Some(kept) = theft {
        // Deleting a chain's first link that is not kept ends the grant. That link may be the thief's, and lead anywhere.
        let aliases = ChallengeAliases::kept(&title.records, kept).with_answers(&title.records, |_| true);
        *examined = sweep_cost(&title.records, &aliases);
        *edited = edited_names(&delete_grants(next, &aliases, |_, _| true, kept, rules));
        return Some(Revocation::OfAccounts);
    }
    let has_same = next.protected().protection.owners.keeps(&title.protected().protection.owners);
    if has_same || rules < WITH_REKEY_REVOKING {
        return None;
    }
    *edited = delete_consents(next, rules);
    Some(if action.keeps_certificates() { Revocation::OfAccounts } else { Revocation::OfTitle })
}

/// Deletes the records with which the previous owner authorized ACME accounts, and returns their names. These include
/// challenge records, which authorize an account for as long as they exist.
fn delete_consents(next: &mut Title, rules: u16) -> Vec<Name> {
    if FixedBug::RekeyScansGrants.is_planted() {
        delete_grants(next, &ChallengeAliases::default(), |_, _| false, &BTreeSet::new(), rules);
    }
    let names = next.records.acme_names().into_iter().filter(|name| rules >= WITH_CHALLENGES || is_consent(name));
    let edits: Edits = names.flat_map(|name| next.records.at(name)).map(|(key, _)| (key.clone(), None)).collect();
    next.records = next.records.edited(&edits).fitted(rules);
    edited_names(&edits)
}

/// An operation for another cluster means nothing here.
pub fn check_network(operation: &Operation, network: Digest) -> Result<(), Refusal> {
    if operation.network == network { Ok(()) } else { Err(Refusal::WrongNetwork) }
}

/// Nor does one that comes after its time.
pub(super) fn check_validity(operation: &Operation, now: Timestamp) -> Result<(), Refusal> {
    let valid_until = operation.valid_until;
    if valid_until < now { Err(Refusal::Expired { valid_until, now }) } else { Ok(()) }
}

/// The zone of the title, which must lie directly below its apex or be a prefix. Depends only on the operation and the
/// zones.
pub fn check_place<'a>(directory: &'a Directory, operation: &Operation) -> Result<&'a ZoneRegistry, Refusal> {
    let name = operation.title.clone();
    let Some(zone) = directory.zone_of_title(&name) else {
        if directory.zones().contains_key(&name) {
            return Err(Refusal::IsZone { name });
        }
        return Err(Refusal::OutsideZones { name, zones: directory.zones().keys().cloned().collect() });
    };
    let apex = &zone.apex;
    if operation.zone != *apex {
        return Err(Refusal::WrongZone { name, expected: apex.clone() });
    }
    if zone.source == ZoneSource::Primary {
        return Err(Refusal::NamesOfRegistry { name, zone: apex.clone() });
    }
    if directory.titles_of(apex) == Titles::Prefixes {
        return directory.check_prefix_place(apex, &name).map(|()| zone);
    }
    match name.suffix(apex.label_count() + 1) {
        Some(title) if title != name => Err(Refusal::NotOneLabelBelow { name, zone: apex.clone(), title }),
        _ => Ok(zone),
    }
}

fn register(
    directory: &Directory,
    zone: &ZoneRegistry,
    verified: &VerifiedOperation,
    context: Context,
) -> Result<Title, Refusal> {
    let operation = verified.operation();
    let name = operation.title.clone();
    check_free_in_version(directory, &name, context.rules)?;
    if operation.sequence != 0 {
        return Err(Refusal::WrongSequence { given: operation.sequence, expected: 0 });
    }
    if operation.previous != Digest::ZERO {
        return Err(Refusal::WrongPrevious { expected: Digest::ZERO });
    }
    Ok(Title {
        zone: zone.apex.clone(),
        name,
        owner: *verified.signer(),
        // A released name continues its history. Earlier releases wrapped here, and their logs must replay unchanged.
        sequence: directory.released(&operation.title).map_or(0, |title| title.sequence.wrapping_add(1)),
        head: verified.digest(),
        since: context.now,
        offered_to: None,
        places: 1,
        records: Rrsets::default(),
        protected: None,
        hardware: None,
        expiry: directory.terms().of(&zone.apex, context.now).expiry(context.now),
    })
}

/// Whether somebody may register this name in the newest protocol version.
pub fn check_free(directory: &Directory, name: &Name) -> Result<(), Refusal> {
    check_free_in_version(directory, name, NEWEST)
}

fn check_free_in_version(directory: &Directory, name: &Name, rules: u16) -> Result<(), Refusal> {
    if directory.title(name).is_some() {
        return Err(Refusal::NameTaken { name: name.clone() });
    }
    if let Some(zone) = directory.zone_of_title(name).filter(|zone| directory.titles_of(&zone.apex) == Titles::Prefixes)
    {
        return directory.check_free_prefix(&zone.apex, name);
    }
    if let Some(why) = label_fault(name.labels().next().unwrap_or_default())
        && !(rules >= WITH_CLASSLESS_TITLES && is_classless_block(name))
    {
        return Err(Refusal::LabelNotAllowed { name: name.clone(), why });
    }
    if let Some(inner) = directory.zone_beneath(name) {
        return Err(Refusal::HoldsZone { name: name.clone(), zone: inner.clone() });
    }
    if directory.member_hosts().within(name).next().is_some() {
        return Err(
            Rejection::NameReserved.because(format!("{name} is reserved for a member's host: choose another name"))
        );
    }
    if name.parent().is_some_and(|zone| directory.operator_names(&zone).has_records_within(name)) {
        return Err(Rejection::NameReserved.into());
    }
    Ok(())
}

/// Whether `name` has the form `64/26.2.0.192.in-addr.arpa`, which delegates a block of addresses (RFC 2317).
fn is_classless_block(name: &Name) -> bool {
    let labels: Vec<&[u8]> = name.labels().collect();
    let [first, .., b"in-addr", b"arpa"] = labels[..] else { return false };
    let is_number = |part: &[u8]| (1..=3).contains(&part.len()) && part.iter().all(u8::is_ascii_digit);
    first.split(|&byte| byte == b'/').map(is_number).eq([true, true])
}

/// Letters, digits and hyphens (RFC 5890 §2.3.1), and none of the labels that mean something else.
///
/// Unstable: other crates use it through the `internal` module.
#[doc(hidden)]
pub fn label_fault(label: &[u8]) -> Option<LabelFault> {
    if label == b"*" {
        Some(LabelFault::Wildcard)
    } else if label.starts_with(b"_") {
        Some(LabelFault::Underscore)
    } else if !label.iter().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit() || *byte == b'-') {
        Some(LabelFault::Character)
    } else if label.starts_with(b"-") || label.ends_with(b"-") {
        Some(LabelFault::OuterHyphen)
    } else if label.get(2..4) == Some(b"--") {
        Some(LabelFault::ReservedHyphens)
    } else {
        None
    }
}

/// Validates each change by itself.
fn check_changes((title, titles): (&Title, Titles), changes: &[RecordChange], rules: u16) -> Result<Edits, Refusal> {
    let case = if rules >= WITH_RDATA_CASE { Case::Preserved } else { Case::Lower };
    if changes.is_empty() {
        return Err(Refusal::NoChanges);
    }
    let mut edits = Edits::new();
    for change in changes {
        let (name, rtype) = change.place();
        if !titles.covers(&title.name, &name) {
            return Err(Refusal::OutsideTitle { name, title: title.name.clone() });
        }
        if records::why_not_allowed(rtype).is_some() {
            return Err(RecordsError::TypeNotAllowed { name, rtype }.into());
        }
        let rrset = match change {
            RecordChange::Put { rrset, .. } => Some(rrset),
            RecordChange::Delete { .. } => None,
        };
        if edits.insert((name.clone(), rtype), rrset.cloned()).is_some() {
            return Err(Refusal::ChangedTwice { name, rtype });
        }
        if let Some(rrset) = rrset {
            // Every stored RRset is valid, and so is any part of one.
            let stored = title.records.get(&name, rtype).filter(|stored| stored.ttl == rrset.ttl);
            let is_known = is_subset(rrset, stored)
                && rrset.is_canonical()
                && !rrset.rdatas().is_empty()
                && !FixedBug::RemovalUnpaid.is_planted();
            if !is_known {
                case.check_rrset(&name, rrset)?;
            }
            // Records from a zone file can fail this check, so skipping it changes some verdicts.
            if !is_known || rules < WITH_PAID_READS {
                check_spelling(&name, rrset)?;
            }
        }
    }
    Ok(edits)
}

/// Applies the rules from which stored records are exempt, so that their owner can still change the rest of the RRset.
fn check_additions(directory: &Directory, title: &Title, edits: &Edits, rules: u16) -> Result<(), RecordsError> {
    let types = directory.safeguards_under(&title.zone, rules).record_types;
    for ((name, rtype), rrset) in edits {
        let Some(rrset) = rrset else { continue };
        let stored = title.records.get(name, *rtype);
        types.check(name, rrset, stored)?;
        if rules >= WITH_PORTABLE_RECORDS && !FixedBug::UnportableRecordAccepted.is_planted() {
            check_portable(name, rrset, stored)?;
        }
    }
    Ok(())
}

/// Refuses growth beyond the quota. A title that exceeds a lowered quota can still replace and delete records.
fn check_quota(before: &Rrsets, after: &Rrsets, evidence: usize, quota: Quota) -> Result<(), RecordsError> {
    let (before, after) = (before.size(), after.size());
    if after.rrsets > before.rrsets.max(quota.rrsets as usize) {
        return Err(RecordsError::TooManyRrsets { rrsets: after.rrsets });
    }
    if after.bytes > before.bytes.max(quota.bytes().saturating_sub(evidence)) {
        return Err(RecordsError::TooManyBytes { bytes: after.bytes + evidence });
    }
    Ok(())
}

/// Refuses more names than the quota allows, counting empty non-terminals. This applies to every zone, because any can
/// switch to NSEC3.
fn check_names(title: &Title, after: &Rrsets, edits: &Edits, quota: Quota) -> Result<(), RecordsError> {
    let below = |records: &Rrsets| records.tree_size().saturating_sub(title.name.label_count());
    let (names, limit) = (below(after), quota.rrsets as usize * QUOTA_NAMES_PER_RRSET);
    if names <= limit || names <= below(&title.records) {
        return Ok(());
    }
    let added = edits.iter().find(|((name, _), rrset)| rrset.is_some() && title.records.at(name).is_empty());
    added.map_or(Ok(()), |((name, rtype), _)| {
        Err(RecordsError::BadData { name: name.clone(), rtype: *rtype, why: frozen_text::too_many_names(names, limit) })
    })
}

/// Refuses to add or remove a delegation above many names, which would republish them all in one step.
fn check_cuts(before: &Rrsets, after: &Rrsets, edited: &[Name], cuts: Cuts) -> Result<(), RecordsError> {
    let is_cut = |records: &Rrsets, name: &Name| records.at(name).iter().any(|((_, rtype), _)| *rtype == Rtype::NS);
    let mut remaining = MAX_NAMES_BELOW_CUT;
    let limited = edited.iter().filter(|name| cuts == Cuts::AddedOrRemoved || is_cut(after, name));
    for name in limited.filter(|name| is_cut(before, name) != is_cut(after, name)) {
        let below = after.names_below(name).take(remaining + 1).count();
        remaining = remaining.checked_sub(below).ok_or_else(|| RecordsError::DelegationConflict {
            name: name.clone(),
            rtype: Rtype::NS,
            why: frozen_text::TOO_MANY_NAMES_BELOW_CUT.into(),
        })?;
    }
    Ok(())
}

fn check_recipient(title: &Title, to: PublicKey, rules: u16) -> Result<(), Refusal> {
    let name = title.name.clone();
    if title.owners().contains(&to) {
        return Err(Refusal::SameOwner { name });
    }
    if !is_owner_key(&to, rules) {
        return Err(Refusal::UnusableRecipient { name, key: to });
    }
    Ok(())
}

/// What the state can say about a certificate. Which names and keys may be certified, `ca` says.
pub fn check_certificate(
    directory: &Directory,
    title: &Title,
    public_key: &[u8],
    names: &[Name],
) -> Result<(), Refusal> {
    if names.is_empty() || names.len() > MAX_SANS {
        return Err(Refusal::WrongNumberOfNames { names: names.len() });
    }
    if public_key.len() > MAX_SPKI || SubjectPublicKeyInfoOwned::from_der(public_key).is_err() {
        return Err(Refusal::BadCertificateKey);
    }
    for name in names {
        // A wildcard stands for every name of one more label than its parent: an apex may be among them.
        let beside = |apex: &Name| name.is_wildcard() && apex.parent() == name.parent();
        let covers = |apex: &Name| name.is_within(apex) || beside(apex);
        let inner = directory.zones().keys().find(|apex| directory.covers(title, apex) && covers(apex));
        if let Some(zone) = inner {
            return Err(Refusal::CertificateName { name: name.clone(), zone: zone.clone() });
        }
    }
    Ok(())
}
