//! Whose signatures an operation takes, and what waits until others had time to object
//! ([`crate::directory::protection`]).

use crate::directory::decide::Context;
use crate::directory::delays::Delays;
use crate::directory::operation::{Action, RecordChange};
use crate::directory::protection::{Consent, Party, Protected, Protection, Waiting};
use crate::directory::refusal::Refusal;
use crate::directory::rules::{WITH_CLAIM_CODES, WITH_OWNERS_TOLD, WITH_THRESHOLD_HISTORY, WITH_UNDISTURBED_OWNERS};
use crate::directory::title::{Event, Title};
use crate::limits::MAX_PROTECTION_DELAY;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::time::Timestamp;
use torrens_zone::prefix::Titles;

/// Needs the signatures that can change any record, because no delegation covers an empty change.
pub(super) const ALL_RECORDS: &Action = &Action::Set { changes: Vec::new() };

/// When a decision over a title takes effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Effect {
    Now,
    /// One party asked for it, and others may object until then.
    From(Timestamp, Party),
    /// One owner's key asked for it, and whoever has the same may object until then.
    OneKey(OneKey),
}

/// From when on one owner's key alone has its way.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct OneKey {
    /// None: never.
    decides: Option<Timestamp>,
    /// When the title has the second key that it names. That has an end: or nobody could ever decide.
    names_another: Timestamp,
}

/// From when on what these signers decide takes effect, if they are one owner's key that has to wait for it.
pub(super) fn one_key(
    title: &Title,
    setup_start: Timestamp,
    signers: &[PublicKey],
    now: Timestamp,
    delays: &Delays,
) -> Option<OneKey> {
    if delays.decision == Some(0) {
        return None;
    }
    let unprotected = Protection::none(title.owner);
    let protection = title.protected.as_ref().map_or(&unprotected, |protected| &protected.protection);
    let (seconds, since) = delays.of_one_key(protection, setup_start)?;
    let is_one = protection.is_by_owners_alone(signers) && protection.owners.count(signers) == 1;
    let later = |seconds: u32| now.later_by(seconds.into());
    (is_one && since <= now)
        .then(|| OneKey { decides: seconds.map(later), names_another: later(seconds.unwrap_or(MAX_PROTECTION_DELAY)) })
}

/// What an operation of one owner's key counts as that would have to wait: whoever lets others change records changes
/// no more than these.
pub(super) fn counts_as<'a>(title: &Title, action: &'a Action, is_one_key: bool) -> &'a Action {
    match action {
        Action::Protect { protection } | Action::ProtectWithCertificates { protection }
            if is_one_key && protection.delegates_otherwise(&title.protected().protection) =>
        {
            ALL_RECORDS
        }
        _ => action,
    }
}

/// Refuses an operation whose signers have no say in what it asks for.
pub(in crate::directory) fn check(
    (title, titles): (&Title, Titles),
    action: &Action,
    signers: &[PublicKey],
    (now, rules): (Timestamp, u16),
) -> Result<(), Refusal> {
    let name = || title.name.clone();
    let is_claim = |to| rules >= WITH_CLAIM_CODES && matches!(signers, [code, _] if *code == to);
    match action {
        Action::Accept | Action::AcceptWithCertificates => match title.offered_to {
            None => Err(Refusal::NotOffered { name: name() }),
            Some(to) if signers != [to] && !is_claim(to) => Err(Refusal::NotOfferedToYou { name: name(), to }),
            Some(_) => {
                let from = title.protected.as_ref().and_then(|protected| protected.offer_from());
                from.filter(|from| *from > now).map_or(Ok(()), |until| Err(Refusal::Waits { name: name(), until }))
            }
        },
        Action::Set { changes } => check_records((title, titles), changes, signers, rules),
        Action::IssueCertificate { .. }
        | Action::IssueCertificateFor { .. }
        | Action::IssueOneSidedCertificate { .. } => check_records((title, titles), &[], signers, rules),
        Action::RevokeCertificate { .. } | Action::Notarise { .. } => check_owners(title, signers),
        // Whoever completes a protection may be its new owner, who has no say yet.
        Action::Complete | Action::CompleteWithCertificates => Ok(()),
        // Whoever renews it has it stay with whose it is: any one party may.
        Action::Renew
        | Action::Register
        | Action::RegisterWith { .. }
        | Action::Transfer { .. }
        | Action::Protect { .. }
        | Action::ProtectWithCertificates { .. }
        | Action::Cancel
        | Action::CancelOf { .. }
        | Action::Release => {
            if title.consent(signers) == Consent::Nobody {
                check_owners(title, signers)
            } else {
                Ok(())
            }
        }
    }
}

/// Whether the owners signed, so many as have to.
pub(super) fn check_owners(title: &Title, signers: &[PublicKey]) -> Result<(), Refusal> {
    let name = title.name.clone();
    let Some(protected) = &title.protected else {
        let is_owner = signers.contains(&title.owner);
        return if is_owner { Ok(()) } else { Err(Refusal::WrongOwner { name, signer: signers[0] }) };
    };
    let owners = &protected.protection.owners;
    match owners.count(signers) {
        0 => Err(Refusal::WrongOwner { name, signer: signers[0] }),
        signed if signed < usize::from(owners.needed()) => {
            Err(Refusal::TooFewSigned { name, signed, needed: owners.needed() })
        }
        _ => Ok(()),
    }
}

/// Whether they may change these records; none: have a certificate.
fn check_records(
    (title, titles): (&Title, Titles),
    changes: &[RecordChange],
    signers: &[PublicKey],
    rules: u16,
) -> Result<(), Refusal> {
    let Some(protected) = &title.protected else { return check_owners(title, signers) };
    let protection = &protected.protection;
    if protection.consent(signers) == Consent::Enough {
        return Ok(());
    }
    let is_free = |change: &&RecordChange| !protection.is_delegated_under(rules, titles, signers, change);
    let beyond = changes.iter().find(is_free);
    if !changes.is_empty() && beyond.is_none() {
        return Ok(());
    }
    if protection.owners.agrees(signers) {
        let name = title.name.clone();
        return if protection.locks_records { Err(Refusal::Locked { name }) } else { Ok(()) };
    }
    let is_delegate = protection.delegates.iter().any(|delegate| signers.contains(&delegate.key));
    match beyond.filter(|_| is_delegate) {
        Some(change) => {
            let (name, rtype) = change.place();
            Err(Refusal::NotDelegated { name, rtype, signer: signers[0] })
        }
        None => check_owners(title, signers),
    }
}

/// When a decision of these signers over the title takes effect, if it ever does. `one_key`: what [`one_key`] says.
pub(super) fn effect(
    title: &Title,
    signers: &[PublicKey],
    now: Timestamp,
    one_key: Option<OneKey>,
) -> Result<Effect, Refusal> {
    if let Some(one_key) = one_key {
        return Ok(Effect::OneKey(one_key));
    }
    let delay = title.protected.as_ref().map_or(Some(0), |protected| protected.protection.delay);
    match (title.consent(signers), delay) {
        (Consent::Enough, _) | (Consent::One(_), Some(0)) => Ok(Effect::Now),
        (Consent::One(party), Some(delay)) => {
            Ok(Effect::From(Timestamp(now.0.saturating_add(u64::from(delay) * 1000)), party))
        }
        (Consent::One(_), None) => Err(Refusal::Locked { name: title.name.clone() }),
        (Consent::Nobody, _) => Err(Refusal::WrongOwner { name: title.name.clone(), signer: signers[0] }),
    }
}

/// Gives `next` back. What has a lock waits for nobody with that: two give it back.
pub(super) fn release(next: &mut Title, effect: Effect) -> Result<Event, Refusal> {
    match effect {
        Effect::Now => next.release(),
        Effect::From(..) => return Err(Refusal::Locked { name: next.name.clone() }),
        Effect::OneKey(key) => {
            let from = key.decides(next)?;
            return Ok(ask(next, Protection::of_nobody(), from));
        }
    }
    Ok(Event::Released)
}

impl OneKey {
    fn decides(self, title: &Title) -> Result<Timestamp, Refusal> {
        let never = || Refusal::OneKeyNeverDecides { name: title.name.clone(), zone: title.zone.clone() };
        self.decides.ok_or_else(never)
    }
}

/// Has another protection of `next` wait, which one owner's key asks for.
fn ask(next: &mut Title, protection: Protection, from: Timestamp) -> Event {
    let mut protected = next.protected_until_now();
    let owner = protection.owners.keys()[0];
    if protected.wait_for_one_key(next.sequence, from, Some(Box::new(protection))) {
        next.offered_to = None;
    }
    next.protect(protected);
    Event::AskedToProtect { owner, from }
}

/// Offers `next`, which is the title so far, to another key.
pub(super) fn offer(
    next: &mut Title,
    to: PublicKey,
    signers: &[PublicKey],
    effect: Effect,
    rules: u16,
) -> Result<Event, Refusal> {
    if let Effect::OneKey(key) = effect {
        let from = key.decides(next)?;
        let mut protected = next.protected_until_now();
        protected.wait_for_one_key(next.sequence, from, None);
        next.protect(protected);
        next.offered_to = Some(to);
        return Ok(Event::OfferedFrom { to, from });
    }
    let mut protected = next.protected();
    if let Effect::From(_, party) = effect
        && rules >= WITH_UNDISTURBED_OWNERS
        && !protected.may_offer(party, next.offered_to.is_some())
    {
        return Err(Refusal::OtherOffer { name: next.name.clone() });
    }
    next.offered_to = Some(to);
    protected.note_decision(signers, next.sequence, rules);
    protected.waiting.retain(|it| it.protection.is_some());
    let event = match effect {
        Effect::Now => Event::Offered { to },
        Effect::From(from, by) => {
            protected.wait(Waiting { from, by, protection: None });
            Event::OfferedFrom { to, from }
        }
        Effect::OneKey(_) => unreachable!("returned above"),
    };
    next.protect(protected);
    Ok(event)
}

/// Sets the keys and the protection of `next`, now or later.
pub(super) fn protect(
    (next, titles): (&mut Title, Titles),
    protection: &Protection,
    (signers, have_new_keys_signed): (&[PublicKey], bool),
    effect: Effect,
    rules: u16,
) -> Result<Event, Refusal> {
    protection.check_under(rules, titles, &next.name)?;
    let mut protected = next.protected();
    if !have_new_keys_signed {
        return Err(Refusal::NewKeysMustSign { name: next.name.clone() });
    }
    let owner = protection.owners.keys()[0];
    Ok(match effect {
        Effect::Now => {
            take_effect(next, protection.clone());
            Event::Protected { owner }
        }
        Effect::From(from, by) => {
            protected.note_decision(signers, next.sequence, rules);
            protected.wait(Waiting { from, by, protection: Some(Box::new(protection.clone())) });
            next.protect(protected);
            Event::AskedToProtect { owner, from }
        }
        Effect::OneKey(_) if protection.delegates_otherwise(&protected.protection) => {
            let mut protected = next.protected_until_now();
            protected.set_delegates(&protection.delegates, rules);
            next.protect(protected);
            Event::Protected { owner }
        }
        Effect::OneKey(key) => {
            let names_another = protection.has_another_party_than(&protected.protection);
            let from = if names_another { key.names_another } else { key.decides(next)? };
            ask(next, protection.clone(), from)
        }
    })
}

/// Nothing that others asked for before, nor an offer, outlives a change of the keys.
fn take_effect(next: &mut Title, protection: Protection) {
    next.offered_to = None;
    next.protect(Protected::new(protection, next.sequence));
}

/// Whether the lock or the recovery keys authorized this accepted change of the owners' keys.
pub(super) fn is_recovery(title: &Title, action: &Action, signers: &[PublicKey]) -> bool {
    title.protected.as_ref().is_some_and(|protected| match action {
        Action::Protect { .. } | Action::ProtectWithCertificates { .. } => {
            !protected.protection.is_by_owners_alone(signers)
        }
        Action::Complete | Action::CompleteWithCertificates => {
            protected.to_complete(signers).is_some_and(|waiting| waiting.by != Party::Owners)
        }
        _ => false,
    })
}

/// Completes what these signers can.
pub(super) fn complete(next: &mut Title, signers: &[PublicKey], now: Timestamp) -> Result<Event, Refusal> {
    let name = next.name.clone();
    let protected = next.protected();
    let Some(waiting) = protected.to_complete(signers) else { return Err(Refusal::NothingWaits { name }) };
    if waiting.from > now {
        return Err(Refusal::Waits { name, until: waiting.from });
    }
    let protection = waiting.protection.clone().ok_or(Refusal::NothingWaits { name })?;
    if protection.is_of_nobody() {
        next.release();
        return Ok(Event::Released);
    }
    take_effect(next, *protection);
    Ok(Event::Protected { owner: next.owner })
}

/// What the history says of an event that has made `next` of `title`.
pub(super) fn told(event: Event, title: &Title, next: &Title, rules: u16) -> Event {
    match event {
        Event::Protected { owner } if rules >= WITH_OWNERS_TOLD => {
            let threshold = |title: &Title| title.protected.as_ref().map_or(1, |it| it.protection.owners.needed());
            let has_other_threshold = rules >= WITH_THRESHOLD_HISTORY && threshold(title) != threshold(next);
            Event::ProtectionSet { owner, has_other_owners: has_other_threshold || title.owners() != next.owners() }
        }
        event => event,
    }
}

/// Takes back what these signers may; `asked_by`: of what this party asked for.
pub(super) fn cancel(
    next: &mut Title,
    signers: &[PublicKey],
    Context { now, rules, .. }: Context,
    is_one_key: bool,
    asked_by: Option<Party>,
) -> Result<Event, Refusal> {
    let mut protected = next.protected();
    let before = (next.offered_to, protected.waiting.len());
    let objected = match asked_by {
        Some(party) => protected.object_to(party, signers, now),
        None if rules >= WITH_UNDISTURBED_OWNERS => {
            protected.object(signers, (next.offered_to.is_some(), is_one_key), now)
        }
        None => Ok(protected.cancel(signers)),
    };
    let takes_offer = objected.map_err(|until| Refusal::ObjectedLong { name: next.name.clone(), until })?;
    if takes_offer {
        next.offered_to = None;
    }
    if (next.offered_to, protected.waiting.len()) == before {
        return Err(Refusal::NothingWaits { name: next.name.clone() });
    }
    if is_one_key {
        protected.decided[Party::Owners as usize] = next.sequence;
    } else {
        protected.note_decision(signers, next.sequence, rules);
    }
    next.protect(protected);
    Ok(Event::Cancelled)
}
