//! Who decides over a title: each row of the tables in [`crate::directory::protection`].

mod access;
mod allowances;
mod deed_growth;
mod key_index;
mod model;
mod one_key;
mod rekeying;
mod rewinding;

use super::*;
use crate::directory::access::request::AccessRequest;
use crate::directory::delays::{AllDelays, Delays};
use crate::directory::protection::{Delegate, KeySet, Protection, ProtectionFault};
use crate::directory::rules::{WITH_JOINT_DECISIONS, WITH_UNDISTURBED_OWNERS};
use crate::directory::title::Title;
use crate::limits::OBJECTING_DELAYS;
use torrens_core::crypto::ed25519::PublicKey;

const DAY: u64 = 86_400_000;
const ALICE: &str = "alice.example.";

/// Keys by what they are for: 2 is Alice's first one, the owner's.
const OWNER: u8 = 2;
const NEW_OWNER: u8 = 5;
const LOCK: u8 = 6;
const RECOVERY: u8 = 7;
const SERVER: u8 = 8;

fn public(seed: u8) -> PublicKey {
    key(seed).public()
}

fn set_of(needed: u8, seeds: &[u8]) -> KeySet {
    KeySet::new(needed, seeds.iter().copied().map(public).collect()).unwrap()
}

/// With a lock, recovery keys, and a day to object.
fn protected() -> Protection {
    Protection {
        lock: Some(set_of(1, &[LOCK])),
        recovery: Some(set_of(1, &[RECOVERY])),
        delay: Some(86_400),
        ..Protection::none(public(OWNER))
    }
}

fn owned_by(seed: u8, before: &Protection) -> Action {
    protect(Protection { owners: KeySet::one(public(seed)), ..before.clone() })
}

fn protect(protection: Protection) -> Action {
    Action::Protect { protection: Box::new(protection) }
}

fn signed(operation: Operation, signers: &[u8]) -> VerifiedOperation {
    let keys: Vec<SecretKey> = signers.iter().copied().map(key).collect();
    let signed = operation.sign_by_all(&keys.iter().collect::<Vec<_>>()).unwrap();
    assert_eq!(SignedOperation::from_bytes(&signed.to_bytes()).as_ref(), Ok(&signed));
    signed.verify().unwrap()
}

/// A title and the time, in which its keys act.
struct Case {
    directory: Directory,
    now: Timestamp,
    rules: u16,
}

impl Case {
    fn new(protection: Protection) -> Self {
        Self::under(NEWEST, protection)
    }

    fn under(rules: u16, protection: Protection) -> Self {
        let mut case = Self { directory: with_alice(), now: NOW, rules };
        let mut signers = vec![OWNER, LOCK];
        signers.extend(3..=4);
        case.act(protect(protection), &signers).unwrap();
        case
    }

    fn act(&mut self, action: Action, signers: &[u8]) -> Result<(), Refusal> {
        let operation = next(&self.directory, ALICE, action);
        self.submit(operation, signers)
    }

    fn submit(&mut self, operation: Operation, signers: &[u8]) -> Result<(), Refusal> {
        let operation = Operation { valid_until: Timestamp(u64::MAX), ..operation };
        let context = Context { now: self.now, rules: self.rules, ..context(1) };
        let change = decide(&self.directory, &signed(operation, signers), context)?;
        let _ = self.directory.apply(change);
        Ok(())
    }

    #[track_caller]
    fn refused(&mut self, action: Action, signers: &[u8], code: &str) {
        assert_eq!(self.act(action, signers).unwrap_err().code(), code);
    }

    fn owners(&self) -> Vec<PublicKey> {
        self.directory.title(&name(ALICE)).unwrap().owners().to_vec()
    }
}

#[test]
fn a_stolen_owners_key_changes_records_and_cannot_take_a_locked_title() {
    let mut case = Case::new(protected());
    // The thief.
    case.act(set(&["www A 192.0.2.66"]), &[OWNER]).unwrap();
    case.act(Action::Transfer { to: public(9) }, &[OWNER]).unwrap();
    case.refused(Action::Accept, &[9], "waits");
    // Lock and recovery together need not wait, and what the thief asked for is void.
    case.act(owned_by(NEW_OWNER, &protected()), &[LOCK, RECOVERY, NEW_OWNER]).unwrap();
    case.now.0 += 2 * DAY;
    case.refused(Action::Accept, &[9], "not-offered");
    case.refused(set(&["www A 192.0.2.66"]), &[OWNER], "wrong-owner");
    case.act(set(&["www A 192.0.2.1"]), &[NEW_OWNER]).unwrap();
}

#[test]
fn a_stolen_lock_key_achieves_nothing_if_the_owner_objects() {
    let mut case = Case::new(protected());
    case.refused(set(&["www A 192.0.2.66"]), &[LOCK], "wrong-owner");
    case.act(owned_by(9, &protected()), &[LOCK, 9]).unwrap();
    case.refused(Action::Complete, &[LOCK], "waits");
    case.act(Action::Cancel, &[OWNER]).unwrap();
    case.now.0 += 2 * DAY;
    case.refused(Action::Complete, &[9], "nothing-waits");
    // Another lock, with the recovery keys.
    let other = Protection { lock: Some(set_of(1, &[10])), ..protected() };
    case.act(protect(other), &[OWNER, RECOVERY, 10]).unwrap();
}

#[test]
fn a_lost_owner_key_is_recovered_after_the_delay_unless_the_owner_objects() {
    for objects in [false, true] {
        let mut case = Case::new(protected());
        case.act(owned_by(NEW_OWNER, &protected()), &[RECOVERY, NEW_OWNER]).unwrap();
        case.now.0 += DAY - 1;
        case.refused(Action::Complete, &[NEW_OWNER], "waits");
        if objects {
            case.act(Action::Cancel, &[OWNER]).unwrap();
        }
        case.now.0 += 1;
        let completed = case.act(Action::Complete, &[NEW_OWNER]);
        assert_eq!(completed.is_ok(), !objects, "{completed:?}");
        assert_eq!(case.owners(), [public(if objects { OWNER } else { NEW_OWNER })]);
    }
}

#[test]
fn a_lost_lock_key_is_replaced_after_the_delay_or_with_the_recovery_keys() {
    let open = Protection { lock: None, ..protected() };
    let mut case = Case::new(protected());
    case.act(protect(open.clone()), &[OWNER]).unwrap();
    case.now.0 += DAY;
    case.act(Action::Complete, &[OWNER]).unwrap();
    case.act(Action::Transfer { to: public(9) }, &[OWNER]).unwrap();
    case.act(Action::Accept, &[9]).unwrap();

    let mut case = Case::new(protected());
    case.act(protect(open), &[OWNER, RECOVERY]).unwrap();
}

#[test]
fn a_lock_without_a_delay_always_needs_two_parties() {
    let never = Protection { delay: None, ..protected() };
    let mut case = Case::new(never.clone());
    for one in [OWNER, LOCK, RECOVERY] {
        case.refused(Action::Transfer { to: public(9) }, &[one], "locked");
    }
    case.act(Action::Transfer { to: public(9) }, &[OWNER, LOCK]).unwrap();
    case.refused(Action::Cancel, &[OWNER], "joint-offer");
    case.act(Action::Cancel, &[OWNER, LOCK]).unwrap();
    case.refused(Action::Accept, &[9], "not-offered");
}

#[test]
fn locked_records_need_two_parties_and_delegated_keys_still_work() {
    let server =
        Delegate { key: public(SERVER), name: name("_acme-challenge.alice.example."), types: vec![Rtype::TXT] };
    let locked = Protection { locks_records: true, delegates: vec![server], ..protected() };
    let mut case = Case::new(locked);
    case.refused(set(&["www A 192.0.2.66"]), &[OWNER], "locked");
    case.refused(certificate(&[ALICE]), &[OWNER], "locked");
    case.act(set(&["www A 192.0.2.1"]), &[OWNER, LOCK]).unwrap();
    case.act(certificate(&[ALICE]), &[OWNER, LOCK]).unwrap();
    case.act(set(&["_acme-challenge TXT x"]), &[SERVER]).unwrap();
    case.refused(set(&["_acme-challenge TXT x", "www A 192.0.2.66"]), &[SERVER], "not-delegated");
    case.refused(set(&["_acme-challenge A 192.0.2.66"]), &[SERVER], "not-delegated");
    case.refused(Action::Transfer { to: public(9) }, &[SERVER], "wrong-owner");
}

#[test]
fn several_owners_must_reach_their_threshold() {
    let several = Protection { owners: set_of(2, &[OWNER, 3, 4]), ..Protection::none(public(OWNER)) };
    let mut case = Case::new(several);
    case.refused(set(&["www A 192.0.2.66"]), &[OWNER], "too-few-signed");
    case.refused(set(&["www A 192.0.2.66"]), &[OWNER, 9], "too-few-signed");
    case.act(set(&["www A 192.0.2.1"]), &[3, OWNER]).unwrap();
    let keys = case.directory.rrsets_at(&name("example."), &name(ALICE));
    assert_eq!(keys[0].rdatas().len(), 3, "all are published");
    case.act(Action::Transfer { to: public(9) }, &[4, 3]).unwrap();
    case.act(Action::Accept, &[9]).unwrap();
    assert_eq!(case.owners(), [public(9)], "the new owner has no protection");
}

#[test]
fn a_title_cannot_go_to_a_key_that_does_not_sign_or_counts_twice() {
    let mut case = Case::new(protected());
    case.refused(owned_by(9, &protected()), &[OWNER, LOCK], "new-keys-must-sign");
    case.refused(
        protect(Protection { lock: Some(set_of(1, &[9])), ..protected() }),
        &[OWNER, LOCK],
        "new-keys-must-sign",
    );
    let fault = |change: fn(&mut Protection)| {
        let mut protection = protected();
        change(&mut protection);
        protection.check(&name(ALICE)).unwrap_err()
    };
    assert_eq!(fault(|it| it.recovery = it.lock.clone()), ProtectionFault::TwoParts(public(LOCK)));
    assert_eq!(fault(|it| it.delay = Some(u32::MAX)), ProtectionFault::TooSlow(u32::MAX));
    assert_eq!(fault(|it| (it.lock, it.locks_records) = (None, true)), ProtectionFault::NoLock);
    assert_eq!(KeySet::new(0, vec![public(1)]), Err(ProtectionFault::Quorum { needed: 0, keys: 1 }));
    assert_eq!(KeySet::new(2, vec![public(1)]), Err(ProtectionFault::Quorum { needed: 2, keys: 1 }));
    assert_eq!(KeySet::new(1, vec![public(1); 2]), Err(ProtectionFault::Quorum { needed: 1, keys: 2 }));
    assert!(matches!(KeySet::new(1, vec![PublicKey([0; 32])]), Err(ProtectionFault::BadKey(_))));
    let elsewhere = Delegate { key: public(SERVER), name: name("bob.example."), types: Vec::new() };
    let protection = Protection { delegates: vec![elsewhere], ..protected() };
    assert!(matches!(protection.check(&name(ALICE)), Err(ProtectionFault::BadDelegate { .. })));
}

#[test]
fn a_released_name_is_free_and_its_history_continues() {
    let mut directory = with_alice();
    let before = directory.rrsets_at(&name("example."), &name(ALICE));
    let _ = act(&mut directory, ALICE, set(&["www A 192.0.2.1"]), &alice());
    let operation = next(&directory, ALICE, Action::Release);
    let change = judge(&directory, operation, &alice()).unwrap();
    assert_eq!(change.revocation(), Some(crate::directory::apply::Revocation::OfTitle));
    let released = directory.apply(change);
    assert_eq!(released.dirty.len(), 2, "the name and www are published no more");
    assert!(released.dirty.values().all(Vec::is_empty) && directory.title(&name(ALICE)).is_none());
    assert_eq!(
        try_act(&mut directory, ALICE, set(&["www A 192.0.2.1"]), &alice()).unwrap_err().code(),
        "no-such-title"
    );

    let again = act(&mut directory, ALICE, Action::Register, &bob());
    assert_eq!((again.entry.sequence, again.dirty.len()), (3, 1));
    assert_ne!(directory.rrsets_at(&name("example."), &name(ALICE)), before, "the new owner's key");
    let _ = act(&mut directory, ALICE, set(&["www A 192.0.2.2"]), &bob());
}

/// Only an inherited state that was forged can hold such a number.
#[test]
fn registering_a_released_name_with_the_greatest_sequence_number_wraps() {
    let mut directory = with_alice();
    let _ = act(&mut directory, ALICE, Action::Release, &alice());
    let mut released = directory.released(&name(ALICE)).unwrap().as_ref().clone();
    released.sequence = u64::MAX;
    directory.put(released);
    assert_eq!(act(&mut directory, ALICE, Action::Register, &bob()).entry.sequence, 0);
}

#[test]
fn a_locked_title_needs_two_parties_to_release_and_its_owners_to_notarise() {
    let mut case = Case::new(protected());
    case.refused(Action::Release, &[OWNER], "locked");
    case.act(Action::Notarise { digest: [1; 32] }, &[OWNER]).unwrap();
    case.refused(Action::Notarise { digest: [1; 32] }, &[RECOVERY], "wrong-owner");
    case.act(Action::Release, &[OWNER, LOCK]).unwrap();
}

/// They sign on machines of their own, which takes minutes; a program changes records every second.
#[test]
fn constant_record_changes_cannot_block_the_removal_of_their_key() {
    let server = Delegate { key: public(SERVER), name: name("www.alice.example."), types: Vec::new() };
    let owners = Protection { owners: set_of(2, &[OWNER, 3, 4]), ..Protection::none(public(OWNER)) };
    let mut case = Case::new(Protection { delegates: vec![server], ..owners.clone() });
    let taken_back = next(&case.directory, ALICE, protect(owners.clone()));
    let given_away = next(&case.directory, ALICE, Action::Transfer { to: public(9) });
    case.act(set(&["www A 192.0.2.66"]), &[SERVER]).unwrap();
    case.act(set(&["www A 192.0.2.67"]), &[SERVER]).unwrap();
    case.submit(taken_back.clone(), &[OWNER, 3]).unwrap();
    case.refused(set(&["www A 192.0.2.66"]), &[SERVER], "wrong-owner");
    // One of them signs again, which makes another operation; or has kept one that nobody wants any more.
    assert_eq!(case.submit(taken_back, &[3, OWNER]).unwrap_err().code(), "wrong-sequence");
    // The removal was no decision, so it voided no other draft.
    case.act(AccessRequest::VoidDrafts.to_action(), &[OWNER, 3]).unwrap();
    assert_eq!(case.submit(given_away, &[OWNER, 3]).unwrap_err().code(), "wrong-sequence");

    // A thief with an owner's key asks for the title, too.
    let mut case = Case::new(protected());
    let rescue = next(&case.directory, ALICE, owned_by(NEW_OWNER, &protected()));
    for _ in 0..2 {
        case.act(set(&["www A 192.0.2.66"]), &[OWNER]).unwrap();
        case.act(Action::Transfer { to: public(9) }, &[OWNER]).unwrap();
    }
    case.submit(rescue, &[LOCK, RECOVERY, NEW_OWNER]).unwrap();
    assert_eq!(case.owners(), [public(NEW_OWNER)]);
}

/// There are no recovery keys, so his victim has the same key and the lock's.
#[test]
fn constant_decisions_by_a_thief_cannot_block_a_decision_with_the_lock() {
    let locked = Protection { recovery: None, ..protected() };
    let mut case = Case::new(locked.clone());
    let rescue = next(&case.directory, ALICE, owned_by(NEW_OWNER, &locked));
    let given_away = next(&case.directory, ALICE, Action::Transfer { to: public(10) });
    for _ in 0..2 {
        case.act(Action::Transfer { to: public(9) }, &[OWNER]).unwrap();
        case.act(Action::Cancel, &[OWNER]).unwrap();
    }
    // As released.
    let operation = Operation { valid_until: Timestamp(u64::MAX), ..rescue.clone() };
    let by_earlier_rules = Context { rules: WITH_JOINT_DECISIONS - 1, ..context(1) };
    let refused = decide(&case.directory, &signed(operation, &[OWNER, LOCK, NEW_OWNER]), by_earlier_rules);
    assert_eq!(refused.unwrap_err().code(), "wrong-sequence");

    case.submit(rescue, &[OWNER, LOCK, NEW_OWNER]).unwrap();
    assert_eq!(case.owners(), [public(NEW_OWNER)]);
    assert_eq!(case.submit(given_away, &[LOCK, NEW_OWNER]).unwrap_err().code(), "wrong-sequence");
}

#[test]
fn a_decision_by_two_parties_invalidates_operations_signed_earlier() {
    let mut case = Case::new(protected());
    let kept = next(&case.directory, ALICE, Action::Transfer { to: public(10) });
    case.act(Action::Transfer { to: public(9) }, &[OWNER, RECOVERY]).unwrap();
    assert_eq!(case.submit(kept, &[OWNER, LOCK]).unwrap_err().code(), "wrong-sequence");
    case.act(Action::Accept, &[9]).unwrap();
}

#[test]
fn a_delegated_key_authorizes_acme_accounts_only_if_its_scope_allows() {
    let delegate = |at: &str| Delegate { key: public(SERVER), name: name(at), types: vec![Rtype::TXT] };
    let case = |at: &str| Case::new(Protection { delegates: vec![delegate(at)], ..protected() });
    let mut for_texts = case(ALICE);
    for_texts.act(set(&["@ TXT x", "a.b TXT x"]), &[SERVER]).unwrap();
    for_texts.refused(set(&["_validation-persist TXT x"]), &[SERVER], "not-delegated");
    for_texts.refused(set(&["_validation-persist.a TXT x"]), &[SERVER], "not-delegated");
    case("_validation-persist.alice.example.").act(set(&["_validation-persist TXT x"]), &[SERVER]).unwrap();
}

#[test]
fn a_protection_that_would_freeze_a_title_forever_is_refused() {
    let never = Protection { delay: None, ..protected() };
    let check = |protection: Protection| protection.check(&name(ALICE));
    assert_eq!(check(Protection { lock: None, ..never.clone() }), Err(ProtectionFault::NoWayBack));
    assert_eq!(check(Protection { recovery: None, ..never.clone() }), Err(ProtectionFault::NoWayBack));
    let owners = set_of(7, &[2, 3, 4, 11, 12, 13, 14]);
    assert_eq!(check(Protection { owners: owners.clone(), ..never.clone() }), Ok(()));
    let lock = Some(set_of(2, &[LOCK, 15]));
    assert_eq!(check(Protection { owners, lock, ..never }), Err(ProtectionFault::TooManyNeeded { needed: 9 }));
}

/// All replicas would stay down for one title otherwise.
#[test]
fn the_largest_protection_with_all_pending_decisions_round_trips() {
    let long = [[b'a'; 63].as_slice(), &[b'b'; 63], &[b'c'; 63], &[b'd'; 47]];
    let long = long.into_iter().fold(name(ALICE), |at, label| at.child(label).unwrap());
    assert_eq!(long.as_wire().len(), 255);
    let types: Vec<Rtype> = (0..16).map(|at| Rtype(65280 + at)).collect();
    let delegate = |seed: u8| Delegate { key: public(seed), name: long.clone(), types: types.clone() };
    let keys = |first: u8, from: u8| Some(set_of(1, &[vec![first], (from..from + 7).collect()].concat()));
    let largest = Protection {
        owners: keys(OWNER, 20).unwrap(),
        lock: keys(LOCK, 30),
        recovery: keys(RECOVERY, 40),
        delegates: (50..66).map(delegate).collect(),
        ..protected()
    };
    let mut case = Case::new(largest.clone());
    let places = case.directory.title(&name(ALICE)).unwrap().places;
    for party in [OWNER, LOCK, RECOVERY] {
        case.act(protect(largest.clone()), &[party]).unwrap();
    }
    case.act(Action::Transfer { to: public(9) }, &[LOCK]).unwrap();
    let mut title = Title::clone(case.directory.title(&name(ALICE)).unwrap());
    assert_eq!(title.protected.as_ref().unwrap().waiting.len(), 4);
    let row = title.protection_row(None).unwrap().value.unwrap();
    assert_eq!(title.load_protection(&row), Ok(()));
    assert!(title.places > places, "it takes room as records do");
}

/// Releases that know earlier rules alone read an operation of another network there, and everybody can seal one.
#[test]
fn earlier_protocol_versions_decode_any_prefix_as_a_single_signer_operation() {
    let directory = with_alice();
    let network = Digest(*b"torrens: signed by several keys ");
    let bytes = Operation { network, ..next(&directory, ALICE, Action::Accept) }.sign(&alice()).to_bytes();
    let refused = decide(&directory, &admit(&bytes, 9).unwrap(), Context { rules: 9, ..context(1) });
    assert_eq!(refused, Err(Refusal::WrongNetwork));
    assert_eq!(admit(&bytes, NEWEST), Err(Refusal::Malformed));
}

/// Whoever carries an operation could otherwise have one of two signers ask alone, and the other object.
#[test]
fn no_signature_can_be_removed_or_counted_twice() {
    let directory = with_alice();
    let operation = next(&directory, ALICE, Action::Transfer { to: public(9) });
    let keys = [public(OWNER), public(LOCK), public(RECOVERY)];
    let signature = |seed: u8| (public(seed), operation.cosign(&keys, &key(seed)));
    let [owner, lock, recovery] = [OWNER, LOCK, RECOVERY].map(signature);
    let admitted = |signatures: Vec<_>| admit(&operation.clone().signed_by(signatures).unwrap().to_bytes(), NEWEST);
    assert!(admitted(vec![owner, lock, recovery]).is_ok());
    for tampered in [vec![owner], vec![owner, lock], vec![lock, owner, recovery]] {
        assert_eq!(admitted(tampered).unwrap_err().code(), "bad-signature");
    }
    assert_eq!(admitted(vec![owner, lock, recovery, owner]), Err(Refusal::Malformed));
    let by_earlier_rules = operation.clone().signed_by(vec![owner, lock, recovery]).unwrap().to_bytes();
    assert_eq!(admit(&by_earlier_rules, 9), Err(Refusal::Malformed));
}

/// He changes the records that the key is for, every second.
#[test]
fn a_stolen_delegated_key_cannot_block_operations_of_other_keys() {
    let server = Delegate { key: public(SERVER), name: name("www.alice.example."), types: Vec::new() };
    let delegated = Protection { delegates: vec![server], ..protected() };
    let case = |before: &[(Action, &[u8])], signed: Action| {
        let mut case = Case::new(delegated.clone());
        before.iter().for_each(|(action, signers)| case.act(action.clone(), signers).unwrap());
        case.now.0 += DAY;
        let signed = next(&case.directory, ALICE, signed);
        for last in 1..4 {
            case.act(set(&[&format!("www A 192.0.2.{last}")]), &[SERVER]).unwrap();
        }
        (case, signed)
    };
    let offer = (Action::Transfer { to: public(9) }, &[OWNER, LOCK][..]);
    let (mut offered, accepted) = case(&[offer], Action::Accept);
    let operation = Operation { valid_until: Timestamp(u64::MAX), ..accepted.clone() };
    let by_earlier_rules = Context { now: offered.now, rules: WITH_UNDISTURBED_OWNERS - 1, ..context(1) };
    let refused = decide(&offered.directory, &signed(operation, &[9]), by_earlier_rules);
    assert_eq!(refused.unwrap_err().code(), "wrong-sequence");
    offered.submit(accepted, &[9]).unwrap();
    assert_eq!(offered.owners(), [public(9)]);

    let (mut given_back, released) = case(&[], Action::Release);
    given_back.submit(released, &[OWNER, LOCK]).unwrap();

    let asked = (owned_by(NEW_OWNER, &delegated), &[RECOVERY, NEW_OWNER][..]);
    let (mut recovered, completed) = case(&[asked], Action::Complete);
    recovered.submit(completed, &[NEW_OWNER]).unwrap();
    assert_eq!(recovered.owners(), [public(NEW_OWNER)]);

    let (mut changed, records) = case(&[], set(&["@ A 192.0.2.1"]));
    let other = Operation { action: set(&["@ A 192.0.2.2"]), ..records.clone() };
    changed.submit(records, &[OWNER]).unwrap();
    // Of two that know nothing of each other one counts, as before.
    assert_eq!(changed.submit(other, &[OWNER]).unwrap_err().code(), "wrong-sequence");
}

#[test]
fn a_strict_operation_is_valid_only_directly_after_its_predecessor() {
    use crate::directory::rules::WITH_STRICT_SUCCESSION;
    use crate::directory::strict_succession::strictly_after;

    let server = Delegate { key: public(SERVER), name: name(ALICE), types: Vec::new() };
    let mut case = Case::new(Protection { delegates: vec![server], ..protected() });
    let strict = |case: &Case| {
        let operation = next(&case.directory, ALICE, set(&["@ TXT owner"]));
        Operation { previous: strictly_after(operation.previous), valid_until: Timestamp(u64::MAX), ..operation }
    };
    let overtaken = strict(&case);
    case.act(set(&["@ TXT server"]), &[SERVER]).unwrap();
    let current = strict(&case);
    let misplaced = Operation { previous: overtaken.previous, ..current.clone() };
    for (operation, before, since) in [
        (overtaken, None, Some("wrong-sequence")),
        (current, Some("wrong-previous"), None),
        (misplaced, Some("wrong-previous"), Some("wrong-previous")),
    ] {
        let verified = signed(operation, &[OWNER]);
        let refusals = [WITH_STRICT_SUCCESSION - 1, WITH_STRICT_SUCCESSION].map(|rules| {
            decide(&case.directory, &verified, Context { now: case.now, rules, ..context(1) }).err().map(|it| it.code())
        });
        assert_eq!(refusals, [before, since]);
    }
}

/// One corrupt replica kept the first for later, and so brought the records back that were there before the second.
#[test]
fn the_later_signed_of_two_changes_to_locked_records_wins() {
    let mut case = Case::new(Protection { locks_records: true, ..protected() });
    let kept = next(&case.directory, ALICE, set(&["www A 192.0.2.66"]));
    case.act(set(&["www A 192.0.2.1"]), &[LOCK, RECOVERY]).unwrap();
    assert_eq!(case.submit(kept, &[LOCK, RECOVERY]).unwrap_err().code(), "wrong-sequence");
}

/// One corrupt replica kept it back, and the owner thought better of it: anybody could have registered the name.
#[test]
fn a_withheld_release_is_refused_after_a_later_operation() {
    let recoverable = Protection { lock: None, ..protected() };
    let mut case = Case::new(recoverable);
    let kept = next(&case.directory, ALICE, Action::Release);
    case.act(set(&["www A 192.0.2.1"]), &[OWNER]).unwrap();
    assert_eq!(case.submit(kept, &[OWNER]).unwrap_err().code(), "wrong-sequence");
}

/// A lock that had objected once, to a mistake, could not object to a thief eight to sixteen delays later.
#[test]
fn an_earlier_objection_does_not_prevent_objecting_to_a_thief() {
    let locked = Protection { recovery: None, ..protected() };
    for quiet in 1..=2 * OBJECTING_DELAYS + 1 {
        let mut case = Case::new(locked.clone());
        case.act(owned_by(NEW_OWNER, &locked), &[OWNER, NEW_OWNER]).unwrap();
        case.act(Action::Cancel, &[LOCK]).unwrap();
        case.now.0 += quiet * DAY;
        for _ in 0..OBJECTING_DELAYS / 2 {
            case.act(owned_by(9, &locked), &[OWNER, 9]).unwrap();
            case.now.0 += DAY - 1;
            let objected = case.act(Action::Cancel, &[LOCK]);
            assert!(objected.is_ok(), "{quiet} days later: {objected:?}");
        }
    }
}

/// There are no recovery keys, and his victim has no copy of the lock's.
#[test]
fn a_stolen_lock_key_delays_the_owner_only_for_a_bounded_time() {
    let locked = Protection { recovery: None, ..protected() };
    let other_lock = || protect(Protection { lock: Some(set_of(1, &[10])), ..locked.clone() });
    let ask = owned_by(9, &locked);

    // He asks for the title, so the owner has to object: that leaves what the owner asked for as it is.
    let mut case = Case::new(locked.clone());
    case.act(other_lock(), &[OWNER, 10]).unwrap();
    let records = next(&case.directory, ALICE, set(&["www A 192.0.2.1"]));
    case.act(ask.clone(), &[LOCK, 9]).unwrap();
    case.act(Action::Cancel, &[OWNER]).unwrap();
    case.submit(records, &[OWNER]).unwrap();
    case.now.0 += DAY;
    case.refused(Action::Complete, &[9], "nothing-waits");
    case.act(Action::Complete, &[OWNER]).unwrap();
    case.refused(ask, &[LOCK, 9], "wrong-owner");

    // He makes an offer of his own.
    let mut case = Case::new(locked.clone());
    case.act(Action::Transfer { to: public(11) }, &[OWNER]).unwrap();
    case.refused(Action::Transfer { to: public(9) }, &[LOCK], "other-offer");
    case.now.0 += DAY;
    case.act(Action::Accept, &[11]).unwrap();

    // He objects to whatever the owner asks for.
    let mut case = Case::new(locked.clone());
    let begun = case.now.0;
    loop {
        case.act(other_lock(), &[OWNER, 10]).unwrap();
        case.now.0 += DAY / 2;
        if let Err(refusal) = case.act(Action::Cancel, &[LOCK]) {
            assert_eq!(refusal.code(), "objected-long");
            break;
        }
    }
    assert_eq!(case.now.0 - begun, OBJECTING_DELAYS * DAY + DAY);
    case.now.0 += DAY / 2;
    case.act(Action::Complete, &[OWNER]).unwrap();
    case.refused(Action::Cancel, &[LOCK], "wrong-owner");
}
