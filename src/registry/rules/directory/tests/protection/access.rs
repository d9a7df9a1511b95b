//! Overtaken requests and the removal of access, from protocol version 18.

use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;

use super::*;
use crate::directory::access::blocked::{BlockedKey, KeyDigest};
use crate::directory::access::grant::{Access, Grant, GrantId, Record};
use crate::directory::access::request::{Condition, Removal};
use crate::directory::access::withdrawn::{GrantTag, Withdrawal};
use crate::directory::decide::decide_records;
use crate::directory::reads::Reads;
use crate::directory::rules::{NEWEST, WITH_ACCESS_CONTROL, WITH_PERSONAL_WITHDRAWALS};
use crate::limits::{MAX_BLOCKED_KEYS, MAX_INLINE_RRSETS, MAX_KEPT_GRANTS, MAX_RECENT_CHANGES, MAX_RECENT_VERSIONS};
use crate::limits::{
    MAX_CHALLENGE_ALIASES, MAX_NAMES_BELOW_CUT, MAX_REMOVED_CONSENTS, MAX_WITHDRAWN_GRANTS, OFFER_PAUSE_S,
};
use torrens_core::codec;
use torrens_zone::prefix::Titles;

fn below(label: &str) -> Name {
    Name::parse(label, Some(&name(ALICE))).unwrap()
}

fn delegate(seed: u8, at: &str) -> Delegate {
    Delegate { key: public(seed), name: below(at), types: vec![Rtype::TXT] }
}

fn with_delegates(seeds: &[u8], protection: &Protection) -> Protection {
    Protection { delegates: seeds.iter().map(|seed| delegate(*seed, "www")).collect(), ..protection.clone() }
}

fn text(at: &str, letter: u8) -> Record {
    Record { name: below(at), rtype: Rtype::TXT, rdata: vec![1, letter] }
}

fn remove(records: &[Record], delegates: &[u8]) -> Action {
    let delegates = delegates.iter().copied().map(public).collect();
    AccessRequest::Remove(Removal { records: records.to_vec(), delegates, ..Removal::default() }).to_action()
}

fn replacement() -> Action {
    let added = vec![(below("www"), Rrset::new(Rtype::TXT, 7, vec![vec![1, b'c']]))];
    let replaced_ttls = vec![(below("www"), Rtype::TXT, 60)];
    AccessRequest::Remove(Removal { records: vec![text("www", b'a')], added, replaced_ttls, ..Removal::default() })
        .to_action()
}

fn stolen(before: &Protection, kept: &[Record]) -> Action {
    let protection = Box::new(Protection { owners: set_of(1, &[NEW_OWNER]), ..before.clone() });
    AccessRequest::Stolen { protection, kept: kept.iter().map(Record::id).collect() }.to_action()
}

fn many(count: usize) -> Action {
    let lines: Vec<String> = (0..count).map(|host| format!("h{host}.www TXT x")).collect();
    set(&lines.iter().map(String::as_str).collect::<Vec<_>>())
}

fn title(case: &Case) -> &Title {
    case.directory.title(&name(ALICE)).unwrap()
}

fn access(case: &Case) -> Access {
    Access::new(&title(case).protected().protection, title(case).offered_to, title(case).records.iter())
}

#[test]
fn a_delegates_flood_conflicts_only_with_copies_within_its_reach() {
    for (action, signer, applies) in [
        (set(&["www TXT c"]), OWNER, false),
        (delete("www.alice.example.", Rtype::TXT), OWNER, false),
        (set(&["www A 192.0.2.1", "@ TXT a", "_ssh-user.www TXT a"]), OWNER, true),
        (remove(&[text("www", b'a')], &[]), OWNER, true),
        (remove(&[text("www", b'a')], &[]), 9, true),
        (replacement(), OWNER, true),
        (remove(&[], &[SERVER]), OWNER, true),
        (protect(protected()), OWNER, true),
    ] {
        let mut case = Case::new(with_delegates(&[SERVER, 9], &protected()));
        case.act(set(&["www TXT a"]), &[OWNER]).unwrap();
        let draft = next(&case.directory, ALICE, action);
        case.act(set(&["www TXT a", "www TXT b"]), &[SERVER]).unwrap();
        case.act(many(MAX_RECENT_CHANGES + 1), &[SERVER]).unwrap();
        assert_eq!(case.submit(draft.clone(), &[signer]).is_ok(), applies, "{draft:?}");
        assert!(title(&case).records.get(&below("www"), Rtype::TXT).unwrap().rdatas().contains(&vec![1, b'b']));
        assert_eq!(case.submit(draft, &[signer]).unwrap_err().code(), "wrong-sequence", "a replay");
    }
}

#[test]
fn a_removal_applies_to_the_current_records() {
    let mut case = Case::new(protected());
    let ds = format!("sub DS 1 15 2 {}", "0".repeat(64));
    case.act(set(&["www 60 TXT a", "www 60 TXT b", "sub NS ns.example.", &ds]), &[OWNER]).unwrap();
    let ns = Record { name: below("sub"), rtype: Rtype::NS, rdata: name("ns.example.").as_wire().to_vec() };
    for action in [replacement(), remove(&[ns], &[])] {
        case.act(action, &[OWNER]).unwrap();
    }
    let expected = Rrset::new(Rtype::TXT, 7, vec![vec![1, b'b'], vec![1, b'c']]);
    assert_eq!(Vec::from_iter(title(&case).records.to_map().into_values()), [expected]);
}

#[test]
fn an_unseen_change_is_protected_across_the_upgrade_a_removal_and_a_pipeline() {
    for situation in ["upgrade", "removal", "pipeline"] {
        let mut case = Case::under(WITH_ACCESS_CONTROL - 1, with_delegates(&[SERVER], &protected()));
        let [first, mut stale] = ["@ TXT a", "www TXT a"].map(|line| next(&case.directory, ALICE, set(&[line])));
        case.rules += u16::from(situation != "upgrade");
        case.act(set(&["www TXT b"]), &[SERVER]).unwrap();
        case.rules = WITH_ACCESS_CONTROL;
        if situation == "removal" {
            case.act(remove(&[], &[SERVER]), &[OWNER]).unwrap();
        } else if situation == "pipeline" {
            case.submit(first, &[OWNER]).unwrap();
            (stale.sequence, stale.previous) = (stale.sequence + 1, title(&case).head);
        }
        assert_eq!(case.submit(stale, &[OWNER]).unwrap_err().code(), "wrong-sequence", "{situation}");
    }
}

#[test]
fn a_stale_joint_decision_applies_only_what_its_signers_changed() {
    let base = Protection { owners: set_of(1, &[OWNER, 3]), lock: None, ..protected() };
    let owners = |seeds| Protection { owners: set_of(1, seeds), ..base.clone() };
    let (slower, rekeyed, both) = (Protection { delay: Some(99), ..base.clone() }, owners(&[NEW_OWNER]), [8, 9]);
    for row in [
        [(&base, &[8, 9, 10][..]), (&base, &[9, 11]), (&base, &[9, 10, 11])],
        [(&rekeyed, &both), (&base, &[9, 11]), (&rekeyed, &[9])],
        [(&base, &[8, 9, 10]), (&slower, &both), (&slower, &[8, 9, 10])],
        [(&base, &[8, 9, 10]), (&owners(&[OWNER]), &both), (&owners(&[OWNER]), &[8, 9, 10])],
        [(&owners(&[NEW_OWNER, 3]), &both), (&owners(&[OWNER]), &both), (&rekeyed, &both)],
    ] {
        let [copy, meanwhile, expected] = row.map(|(protection, delegates)| with_delegates(delegates, protection));
        let mut case = Case::new(with_delegates(&both, &base));
        let draft = next(&case.directory, ALICE, protect(copy));
        case.act(protect(meanwhile), &[OWNER]).unwrap();
        for party in [OWNER, RECOVERY] {
            case.act(AccessRequest::VoidDrafts.to_action(), &[party]).unwrap();
        }
        case.submit(draft, &[OWNER, RECOVERY, NEW_OWNER]).unwrap();
        assert_eq!(title(&case).protected().protection, expected);
    }
}

#[test]
fn the_signers_of_a_draft_can_void_it_without_cancelling_a_request() {
    let offer = Action::Transfer { to: public(9) };
    for action in [offer, set(&["@ TXT a"]), remove(&[], &[SERVER]), protect(protected()), certificate(&[ALICE])] {
        for signers in [&[OWNER][..], &[OWNER, LOCK]] {
            let mut case = Case::new(with_delegates(&[SERVER], &protected()));
            case.act(owned_by(9, &protected()), &[RECOVERY, 9]).unwrap();
            let draft = next(&case.directory, ALICE, action.clone());
            case.refused(AccessRequest::VoidDrafts.to_action(), &[SERVER], "wrong-owner");
            case.act(AccessRequest::VoidDrafts.to_action(), signers).unwrap();
            assert_eq!(case.submit(draft, signers).unwrap_err().code(), "wrong-sequence", "{action:?}");
            assert_eq!(title(&case).protected().waiting.len(), 1);
        }
    }
}

#[test]
fn a_delegate_is_removed_at_once_and_a_pending_request_does_not_restore_it() {
    for locks_records in [false, true] {
        let plain = Protection { locks_records, ..protected() };
        for removal in [remove(&[], &[SERVER]), protect(plain.clone())] {
            let mut case = Case::new(with_delegates(&[SERVER], &plain));
            let wider = Protection { delegates: vec![delegate(SERVER, "@")], ..plain.clone() };
            case.act(owned_by(NEW_OWNER, &wider), &[RECOVERY, NEW_OWNER]).unwrap();
            case.refused(remove(&[text("www", b'a')], &[SERVER]), &[SERVER], "wrong-owner");
            case.refused(remove(&[text("@", b'a')], &[]), &[SERVER], "not-delegated");
            if locks_records {
                case.refused(remove(&[], &[SERVER]), &[OWNER], "locked");
            }
            case.act(removal, if locks_records { &[OWNER, LOCK] } else { &[OWNER] }).unwrap();
            case.refused(set(&["www TXT a"]), &[SERVER], "wrong-owner");
            case.now.0 += DAY;
            case.act(Action::Complete, &[NEW_OWNER]).unwrap();
            case.refused(set(&["www TXT a"]), &[SERVER], "wrong-owner");
        }
    }
}

#[test]
fn a_text_delegation_reaches_a_published_key_only_by_name_and_its_removal_deletes_older_ones() {
    for label in ["_ssh-user", "_ssh-host.www", "_signing"] {
        let any_type = Delegate { types: Vec::new(), ..delegate(10, "@") };
        let delegates = vec![delegate(SERVER, "@"), delegate(9, label), any_type];
        let mut case = Case::under(WITH_ACCESS_CONTROL - 1, Protection { delegates, ..protected() });
        let publish = set(&[&format!("{label} TXT a"), &format!("{label} TXT b")]);
        case.act(publish.clone(), &[SERVER]).unwrap();
        case.refused(remove(&[], &[SERVER]), &[OWNER], "outside-title");
        assert!(case.act(stolen(&protected(), &[]), &[OWNER, LOCK, NEW_OWNER]).is_err());
        case.rules = WITH_ACCESS_CONTROL;
        assert_eq!([SERVER, 9, 10].map(|key| case.act(publish.clone(), &[key]).is_ok()), [false, true, true]);
        case.act(set(&["_validation-persist TXT a"]), &[OWNER]).unwrap();

        let (before, [gone, kept]) = (access(&case), [text(label, b'a'), text(label, b'b')]);
        assert_eq!(before.within_reach(WITH_ACCESS_CONTROL, Titles::Names, &public(SERVER)), [&gone, &kept]);
        assert!(before.within_reach(NEWEST, Titles::Names, &public(SERVER)).is_empty());
        let removal = Removal { delegates: vec![public(SERVER)], kept: [kept.id()].into(), ..Removal::default() };
        case.act(AccessRequest::Remove(removal).to_action(), &[OWNER]).unwrap();
        let removed = before.difference(&access(&case)).removed;
        assert!(matches!(&removed[..], [Grant::Delegate(_), Grant::Record(_, record)] if *record == gone));
    }
}

#[test]
fn a_theft_ends_every_grant_that_is_not_kept_whoever_completes_it() {
    let digest = "0".repeat(64);
    let grants = set(&[
        "_ssh-user TXT a",
        "_ssh-user TXT b",
        "_ssh-host.www TXT a",
        "_signing TXT a",
        "_validation-persist TXT a",
        "_acme-challenge CNAME thief.example.",
        "_acme-challenge.www NS thief.example.",
        &format!("_acme-challenge.www DS 1 15 2 {digest}"),
        &format!("www SSHFP 4 2 {digest}"),
        &format!("_443._tcp TLSA 3 1 1 {digest}"),
    ]);
    for (completion, signer, others) in [
        (Action::Complete, RECOVERY, 1),
        (Action::CompleteWithCertificates, NEW_OWNER, 1),
        (Action::Complete, NEW_OWNER, MAX_INLINE_RRSETS),
    ] {
        let (mut case, kept) = (Case::new(with_delegates(&[SERVER], &protected())), [text("_ssh-user", b'a')]);
        case.act(owned_by(NEW_OWNER, &protected()), &[RECOVERY, NEW_OWNER]).unwrap();
        case.act(stolen(&protected(), &kept), &[RECOVERY, NEW_OWNER]).unwrap();
        for other in [owned_by(NEW_OWNER, &protected()), stolen(&protected(), &[])] {
            case.refused(other, &[RECOVERY, NEW_OWNER], "request-pending");
        }
        for action in [many(others), grants.clone(), Action::Transfer { to: public(9) }, owned_by(9, &protected())] {
            case.act(action, &[OWNER, 9]).unwrap();
        }
        case.now.0 += DAY;
        case.act(completion, &[signer]).unwrap();
        let left: Vec<_> = access(&case).grants.into_iter().filter(|it| !matches!(it, Grant::Signer { .. })).collect();
        assert!(matches!(&left[..], [Grant::Record(_, record)] if *record == kept[0]), "{left:?}");
        assert_eq!((title(&case).records.len(), title(&case).protected().waiting.len()), (others + 1, 0));
    }
}

#[test]
fn a_joint_offer_ends_with_a_theft_and_binds_no_sole_party() {
    let unlocked = with_delegates(&[SERVER], &Protection { lock: None, ..protected() });
    let alone = with_delegates(&[SERVER], &Protection::none(public(OWNER)));
    for actions in [vec![stolen(&unlocked, &[])], vec![protect(alone), Action::Cancel]] {
        let mut case = Case::new(unlocked.clone());
        case.act(Action::Transfer { to: public(9) }, &[OWNER, RECOVERY]).unwrap();
        case.refused(Action::Cancel, &[OWNER], "joint-offer");
        for action in actions {
            case.act(action, &[OWNER, NEW_OWNER]).unwrap();
        }
        assert_eq!(title(&case).offered_to, None);
    }
}

#[test]
fn a_stale_report_of_a_theft_applies_and_restores_no_removed_key() {
    let of = |owners: (u8, &[u8]), lock: &[u8], recovery: &[u8]| Protection {
        owners: set_of(owners.0, owners.1),
        lock: lock.first().map(|_| set_of(1, lock)),
        recovery: recovery.first().map(|_| set_of(1, recovery)),
        ..protected()
    };
    let (old, new, lock, recovery) = ((1, &[OWNER][..]), (1, &[NEW_OWNER][..]), &[LOCK][..], &[RECOVERY][..]);
    // The protection that the signers saw, the one that the owner key makes of it, the report's, and the result.
    for ([seen, meanwhile, copy, expected], signers) in [
        (
            [
                of(old, &[], &[RECOVERY, 9]),
                of(old, &[], recovery),
                of(new, &[], &[RECOVERY, 9]),
                of(new, &[], recovery),
            ],
            &[OWNER, RECOVERY, NEW_OWNER][..],
        ),
        (
            [of(old, lock, recovery), of(old, lock, &[9]), of(new, lock, recovery), of(new, lock, &[])],
            &[OWNER, LOCK, NEW_OWNER],
        ),
        (
            [of(old, lock, recovery), of(old, &[9], recovery), of(new, lock, recovery), of(new, &[], recovery)],
            &[OWNER, RECOVERY, NEW_OWNER],
        ),
        (
            [
                of(old, &[LOCK, 8], recovery),
                of(old, &[LOCK, 9], recovery),
                of(new, &[LOCK, 8], recovery),
                of(new, lock, recovery),
            ],
            &[OWNER, RECOVERY, NEW_OWNER],
        ),
        (
            [
                of((1, &[OWNER, 8]), lock, recovery),
                of(old, lock, recovery),
                of((2, &[NEW_OWNER, 8]), lock, recovery),
                of(new, lock, recovery),
            ],
            &[LOCK, RECOVERY, NEW_OWNER, 8],
        ),
        // The thief cannot win by removing the only owner that the report keeps.
        (
            [
                of((1, &[OWNER, 8]), lock, recovery),
                of(old, lock, recovery),
                of((1, &[8]), lock, recovery),
                of((1, &[8]), lock, recovery),
            ],
            &[LOCK, RECOVERY, 8],
        ),
    ] {
        // Without a lock, the owner key can make the replicas forget what the signers saw.
        for further_changes in [0, if seen.lock.is_none() { MAX_RECENT_VERSIONS as u32 } else { 0 }] {
            let mut case = Case::new(seen.clone());
            let report = AccessRequest::Stolen { protection: Box::new(copy.clone()), kept: BTreeSet::new() };
            let mut draft = next(&case.directory, ALICE, report.to_action());
            draft.valid_until = Timestamp(u64::MAX);
            case.act(protect(meanwhile.clone()), if seen.lock.is_some() { &[OWNER, 9] } else { &[OWNER] }).unwrap();
            if seen.lock.is_some() {
                case.now.0 += DAY;
                case.act(Action::Complete, &[OWNER]).unwrap();
            }
            for delay in 0..further_changes {
                case.act(protect(Protection { delay: Some(100 + delay), ..meanwhile.clone() }), &[OWNER]).unwrap();
            }
            case.submit(draft, signers).unwrap();
            assert_eq!(title(&case).protected().protection, expected);
        }
    }
}

#[test]
fn a_removal_is_refused_only_if_its_condition_no_longer_holds() {
    let (www, texts) = (below("www"), |letters: &[u8]| letters.iter().map(|letter| vec![1, *letter]).collect());
    for (condition, holds) in [
        (Condition::Present(www.clone(), None), true),
        (Condition::Present(www.clone(), Some(Rtype::A)), false),
        (Condition::Absent(www.clone(), Some(Rtype::A)), true),
        (Condition::Absent(below("new.www"), None), false),
        (Condition::Equal(www.clone(), Rtype::TXT, texts(b"a")), false),
        (Condition::Equal(www.clone(), Rtype::TXT, texts(b"ab")), true),
    ] {
        let mut case = Case::new(with_delegates(&[SERVER], &protected()));
        case.act(set(&["www TXT a"]), &[OWNER]).unwrap();
        let removal = Removal { records: vec![text("www", b'a')], conditions: vec![condition], ..Removal::default() };
        let draft = next(&case.directory, ALICE, AccessRequest::Remove(removal).to_action());
        case.act(set(&["www TXT a", "www TXT b", "new.www TXT a"]), &[SERVER]).unwrap();
        let refusal = case.submit(draft.clone(), &[OWNER]).err().map(|refusal| refusal.code());
        assert_eq!(refusal, (!holds).then_some("wrong-previous"), "{draft:?}");
    }
}

#[test]
fn removed_consents_are_remembered_until_the_title_changes_hands() {
    let consent = |letter| text("_validation-persist", letter);
    let narrow = set(&["_validation-persist TXT b"]);
    for removal in [remove(&[consent(b'a')], &[]), narrow, remove(&[], &[SERVER])] {
        let delegates = vec![delegate(SERVER, "_validation-persist")];
        let mut case = Case::new(Protection { delegates, ..protected() });
        case.act(set(&["_validation-persist TXT a", "www TXT c"]), &[OWNER]).unwrap();
        for action in [removal, remove(&[text("www", b'c')], &[])] {
            case.act(action, &[OWNER]).unwrap();
        }
        assert_eq!(case.directory.removed_consents(&name(ALICE)), [&consent(b'a')]);
        case.act(set(&["_validation-persist TXT a", "_validation-persist TXT d"]), &[OWNER]).unwrap();
        assert!(!case.directory.removed_consents(&name(ALICE)).contains(&&consent(b'a')));
        case.act(stolen(&protected(), &[]), &[OWNER, LOCK, NEW_OWNER]).unwrap();
        assert_eq!(case.directory.removed_consents(&name(ALICE)).last(), Some(&&consent(b'd')));
        case.act(Action::Transfer { to: public(9) }, &[NEW_OWNER, LOCK]).unwrap();
        case.act(Action::Accept, &[9]).unwrap();
        assert!(case.directory.removed_consents(&name(ALICE)).is_empty());
    }
}

#[test]
fn a_consent_stays_removed_after_narrowing_a_rekey_or_a_flood() {
    let (consent, alice) = (text("_validation-persist", b'a'), name(ALICE));
    let start = || {
        let mut case = Case::new(protected());
        case.act(set(&["_validation-persist TXT a"]), &[OWNER]).unwrap();
        case
    };
    let mut case = start();
    for action in [remove(std::slice::from_ref(&consent), &[]), set(&["_validation-persist.www TXT a"])] {
        case.act(action, &[OWNER]).unwrap();
    }
    for host in 0..MAX_REMOVED_CONSENTS {
        assert_eq!(case.directory.removed_consents(&alice)[0], &consent);
        assert!(!case.directory.has_evicted_consents(&alice));
        case.act(set(&[&format!("_validation-persist.www TXT {host}")]), &[OWNER]).unwrap();
    }
    assert_eq!(case.directory.removed_consents(&alice).len(), MAX_REMOVED_CONSENTS);
    assert!(case.directory.has_evicted_consents(&alice));

    let mut case = start();
    case.act(owned_by(9, &protected()), &[OWNER, LOCK, 9]).unwrap();
    assert!(case.directory.removed_consents(&alice).is_empty());
    case.act(stolen(&protected(), &[]), &[RECOVERY, LOCK, NEW_OWNER]).unwrap();
    assert_eq!(case.directory.removed_consents(&alice), [&consent]);
    assert_eq!(case.directory.consents_removed_before(&alice), title(&case).sequence);
}

#[test]
fn a_sweep_follows_challenge_aliases_as_far_as_validation_does() {
    let (last, answer) = (MAX_CHALLENGE_ALIASES, format!("{} {}", "a".repeat(40), "-_0"));
    let mut lines: Vec<String> = (1..last).map(|hop| format!("h{hop}.auth CNAME h{}.auth", hop + 1)).collect();
    lines.extend(
        ["_x._acme-challenge CNAME H1.auth", "_acme-challenge.www CNAME loop", "loop CNAME loop"].map(String::from),
    );
    lines.extend([format!("h{last}.auth TXT {answer}"), format!("h{last}.auth TXT a"), format!("auth TXT {answer}")]);
    lines.push(format!("outside TXT {answer}"));
    for others in [1, MAX_INLINE_RRSETS] {
        for (removal, cnames, outside) in [(remove(&[], &[SERVER]), 3, 1), (stolen(&protected(), &[]), last, 0)] {
            let delegates = vec![Delegate { types: Vec::new(), ..delegate(SERVER, "auth") }];
            let mut case = Case::new(Protection { delegates, ..protected() });
            for action in [many(others), set(&Vec::from_iter(lines.iter().map(String::as_str)))] {
                case.act(action, &[OWNER]).unwrap();
            }
            assert_eq!(access(&case).within_reach(NEWEST, Titles::Names, &public(SERVER)).len(), last + 1);
            case.act(removal, &[OWNER, LOCK, NEW_OWNER]).unwrap();
            let records = &title(&case).records;
            assert_eq!(records.get(&below(&format!("h{last}.auth")), Rtype::TXT).unwrap().rdatas(), [vec![1, b'a']]);
            assert!(records.at(&below("auth")).is_empty());
            assert_eq!(records.at(&below("outside")).len(), outside);
            assert_eq!(records.len(), others + cnames + outside + 1);
        }
    }
}

#[test]
fn a_delegates_alias_does_not_make_a_rescue_delete_records_beyond_its_scope() {
    let delegates = vec![Delegate { types: Vec::new(), ..delegate(SERVER, "lab") }];
    let mut case = Case::new(Protection { delegates, ..protected() });
    case.act(set(&["www CNAME cdn.example."]), &[OWNER]).unwrap();
    case.act(set(&["_acme-challenge.lab CNAME hop.lab", "hop.lab CNAME www"]), &[SERVER]).unwrap();
    case.act(stolen(&protected(), &[]), &[OWNER, LOCK, NEW_OWNER]).unwrap();
    // Without the first link, no challenge leads to the second.
    let places: Vec<_> = title(&case).records.to_map().into_keys().collect();
    assert_eq!(places, ["hop.lab", "www"].map(|name| (below(name), Rtype::CNAME)));
}

#[test]
fn a_stale_rescue_deletes_a_cname_only_behind_kept_aliases() {
    let cname =
        |at: &str, to: &str| Record { name: below(at), rtype: Rtype::CNAME, rdata: below(to).as_wire().to_vec() };
    for (thief, is_dropped) in [(SERVER, true), (SERVER, false), (OWNER, false)] {
        let delegates = vec![Delegate { types: Vec::new(), ..delegate(SERVER, "lab") }];
        let mut case = Case::new(Protection { delegates, ..protected() });
        case.act(set(&["www CNAME cdn", "www.lab CNAME cdn", "_acme-challenge CNAME hop.lab"]), &[OWNER]).unwrap();
        let before = title(&case).records.to_map();
        let draft = next(&case.directory, ALICE, stolen(&protected(), &[cname("_acme-challenge", "hop.lab")]));
        let aliases = ["_acme-challenge.lab CNAME www", "_acme-challenge.a.lab CNAME www.lab", "hop.lab CNAME www"];
        case.act(set(&aliases), &[thief]).unwrap();
        if is_dropped {
            case.act(protect(protected()), &[OWNER]).unwrap();
        }
        case.submit(draft, &[RECOVERY, LOCK, NEW_OWNER]).unwrap();
        assert_eq!(title(&case).records.to_map(), before, "{thief} {is_dropped}");
    }
}

#[test]
fn a_delegates_names_do_not_block_an_edit_that_deletes_one_cut_and_adds_another() {
    let rdata = name("ns.example.").as_wire().to_vec();
    let moved = |from: &str, to: &str| {
        let records = vec![Record { name: below(from), rtype: Rtype::NS, rdata: rdata.clone() }];
        let added = vec![(below(to), Rrset::new(Rtype::NS, 300, vec![rdata.clone()]))];
        AccessRequest::Remove(Removal { records, added, ..Removal::default() }).to_action()
    };
    let mut case = Case::new(with_delegates(&[SERVER], &protected()));
    case.act(set(&["www NS ns.example."]), &[OWNER]).unwrap();
    case.act(many(MAX_NAMES_BELOW_CUT + 1), &[SERVER]).unwrap();
    case.act(moved("www", "sub"), &[OWNER]).unwrap();
    assert!(title(&case).records.get(&below("www"), Rtype::NS).is_none());
    case.refused(moved("sub", "www"), &[OWNER], "delegation-conflict");
}

#[test]
fn a_delegates_records_do_not_block_the_owners_dns_update_that_deletes_a_cut() {
    for obstacle in [many(MAX_NAMES_BELOW_CUT + 1), set(&[&format!("www DS 1 15 2 {}", "0".repeat(64))])] {
        let delegates = vec![Delegate { types: Vec::new(), ..delegate(SERVER, "www") }];
        let mut case = Case::new(Protection { delegates, ..protected() });
        case.act(set(&["www NS ns.example."]), &[OWNER]).unwrap();
        case.act(obstacle, &[SERVER]).unwrap();
        let update = |signer, rules| {
            let changes = vec![RecordChange::Delete { name: below("www"), rtype: Rtype::NS }];
            let context = Context { rules, ..context(1) };
            decide_records(&case.directory, title(&case), changes, (public(signer), Digest::ZERO), context)
                .map_err(|refusal| refusal.code())
        };
        assert_eq!(update(OWNER, WITH_ACCESS_CONTROL - 1).err(), Some("delegation-conflict"));
        assert_eq!(update(SERVER, WITH_ACCESS_CONTROL).err(), Some("delegation-conflict"));
        let Action::Set { mut changes } = set(&[&format!("www DS 2 15 2 {}", "0".repeat(64))]) else { unreachable!() };
        changes.insert(0, RecordChange::Delete { name: below("www"), rtype: Rtype::NS });
        let (signer, newest) = ((public(OWNER), Digest::ZERO), Context { rules: WITH_ACCESS_CONTROL, ..context(1) });
        let refusal = decide_records(&case.directory, title(&case), changes, signer, newest).err();
        assert_eq!(refusal.map(|it| it.code()), Some("delegation-conflict"), "a new DS record was discarded");
        let change = update(OWNER, WITH_ACCESS_CONTROL).unwrap();
        let _ = case.directory.apply(change);
        assert!(title(&case).records.at(&below("www")).is_empty());
    }
}

#[test]
fn a_second_key_cannot_block_the_owners_offer_by_repeating_its_own() {
    let offer = |to| Action::Transfer { to: public(to) };
    for (thief, canceller) in [(RECOVERY, OWNER), (RECOVERY, RECOVERY), (LOCK, OWNER), (LOCK, LOCK)] {
        let mut case = Case::new(protected());
        case.act(offer(9), &[thief]).unwrap();
        case.refused(offer(8), &[OWNER], "request-pending");
        case.act(Action::Cancel, &[canceller]).unwrap();
        case.now = case.now.later_by(OFFER_PAUSE_S - 1);
        case.refused(offer(9), &[thief], "offer-too-soon");
        case.act(offer(8), &[OWNER]).unwrap();
        case.act(Action::Cancel, &[OWNER]).unwrap();
        // A thief of the owner key can neither delay a rescue with the pause, nor prolong it.
        case.act(stolen(&protected(), &[]), &[thief, NEW_OWNER]).unwrap();
        case.now = case.now.later_by(1);
        case.act(offer(9), &[thief]).unwrap();
    }
}

#[test]
fn a_cancelled_report_of_a_theft_does_not_affect_the_next_rekey() {
    let mut case = Case::new(protected());
    for action in
        [set(&["_ssh-user TXT a"]), stolen(&protected(), &[]), Action::Cancel, owned_by(NEW_OWNER, &protected())]
    {
        case.act(action, &[OWNER, NEW_OWNER]).unwrap();
    }
    case.now.0 += DAY;
    case.act(Action::Complete, &[NEW_OWNER]).unwrap();
    assert_eq!(title(&case).records.len(), 1);
}

#[test]
fn accounts_never_evict_the_owners_blocked_keys_and_a_new_holder_starts_without_any() {
    let entry = |number: usize, by_owners| BlockedKey { key: KeyDigest::of(&number.to_be_bytes()), by_owners };
    let (mut directory, title) = (with_alice(), name(ALICE));
    for number in 0..=MAX_BLOCKED_KEYS {
        for entry in [entry(number, true), entry(number, false), entry(1000 + number, false)] {
            directory.block_key(&title, entry);
        }
    }
    assert_eq!(directory.blocked_keys(&title), Vec::from_iter((1..=MAX_BLOCKED_KEYS).map(|it| entry(it, true))));
    let (row, mut loaded) = (directory.block_key(&title, entry(0, true)).unwrap(), with_alice());
    loaded.load_access(&BTreeMap::from([(row.key, row.value.unwrap())])).unwrap();
    assert_eq!(loaded.access.blocked, directory.access.blocked);

    let _ = act(&mut directory, ALICE, Action::Transfer { to: bob().public() }, &alice());
    assert_eq!(directory.blocked_keys(&title).len(), MAX_BLOCKED_KEYS);
    for (action, key) in [(Action::Accept, bob()), (Action::AcceptWithCertificates, bob()), (Action::Release, alice())]
    {
        let mut directory = directory.clone();
        let _ = act(&mut directory, ALICE, action, &key);
        assert_eq!(directory.blocked_keys(&title), []);
    }
}

#[test]
fn a_report_that_keeps_too_much_is_refused() {
    for (count, is_valid) in [(MAX_KEPT_GRANTS, true), (MAX_KEPT_GRANTS + 1, false)] {
        let kept: Vec<_> = (0..count).map(|host| text(&format!("h{host}"), b'a')).collect();
        let result = Case::new(protected()).act(stolen(&protected(), &kept), &[OWNER, LOCK, NEW_OWNER]);
        assert_eq!(result.is_ok(), is_valid);
    }
}

proptest! {
    #[test]
    fn a_request_has_exactly_one_encoding(ids: BTreeSet<u8>, at: prop::sample::Index, mask: u8) {
        let kept: BTreeSet<_> = ids.iter().take(3).map(|id| GrantId([*id; 32])).collect();
        let removal = Removal { records: vec![text("@", b'a')], kept: kept.clone(), ..Removal::default() };
        let theft = AccessRequest::Stolen { protection: Box::new(Protection::of_nobody()), kept };
        for request in [AccessRequest::Remove(removal), AccessRequest::VoidDrafts, theft] {
            let mut bytes = codec::encode(&request.to_action());
            *at.get_mut(&mut bytes) ^= mask;
            let read = codec::decode(&bytes, usize::MAX).ok().and_then(|action| AccessRequest::from_action(&action));
            prop_assert_eq!(read.as_ref() == Some(&request), mask == 0);
            prop_assert_eq!(AccessRequest::from_action(&request.to_action()), Some(request));
        }
    }
}

/// Pacing admits a request if any role of its signers is free of debt.
#[test]
fn a_thiefs_pending_request_takes_no_role_from_another_key() {
    let roles = |case: &Case| {
        let request = signed(next(&case.directory, ALICE, Action::Complete), &[NEW_OWNER]);
        Reads::of_operation(&case.directory, &request, context(1), &|_| true).unwrap().signers
    };
    let [mut quiet, mut contested] = [(); 2].map(|()| Case::new(protected()));
    contested.act(protect(Protection { recovery: Some(set_of(1, &[NEW_OWNER])), ..protected() }), &[OWNER]).unwrap();
    for case in [&mut quiet, &mut contested] {
        case.act(stolen(&protected(), &[]), &[RECOVERY, NEW_OWNER]).unwrap();
    }
    assert!(roles(&contested).contains(&roles(&quiet)[0]));
}

/// No admission policy can protect such a request, so the guarantee needs a key that the thief lacks.
#[test]
fn whoever_holds_every_signing_key_of_a_request_can_void_it() {
    for action in [stolen(&protected(), &[]), remove(&[], &[SERVER])] {
        for (signers, applies) in [(&[OWNER, NEW_OWNER][..], false), (&[OWNER, LOCK, NEW_OWNER], true)] {
            let mut case = Case::new(with_delegates(&[SERVER], &protected()));
            let draft = next(&case.directory, ALICE, action.clone());
            case.act(AccessRequest::VoidDrafts.to_action(), &[OWNER]).unwrap();
            assert_eq!(case.submit(draft, signers).is_ok(), applies, "{action:?} {signers:?}");
        }
    }
}

#[test]
fn a_delegate_cannot_displace_withdrawals_of_another_kind() {
    let delegates = vec![Delegate { types: vec![Rtype::CNAME], ..delegate(SERVER, "www") }];
    let mut case = Case::new(Protection { delegates, ..protected() });
    let withdraw = |records| AccessRequest::Remove(Removal::withdrawal(records)).to_action();
    let (login, later) = (text("_ssh-user", b'a'), text("_ssh-user", b'b'));
    case.act(withdraw(vec![login.clone()]), &[OWNER]).unwrap();
    for host in 0..=MAX_WITHDRAWN_GRANTS / 16 {
        let at = format!("h{host}.www");
        let alias = |letter| Record { rtype: Rtype::CNAME, rdata: vec![1, letter, 0], ..text(&at, letter) };
        case.act(withdraw((b'a'..=b'p').map(alias).collect()), &[SERVER]).unwrap();
    }
    case.act(withdraw(vec![later.clone()]), &[OWNER]).unwrap();
    let listed = case.directory.withdrawn_grants(&name(ALICE));
    assert_eq!(listed.len(), MAX_WITHDRAWN_GRANTS);
    assert!([login, later].iter().all(|it| listed.contains(&GrantTag::of(&it.name, it.rtype, &it.rdata))));
}

#[test]
fn a_sale_and_a_marked_edit_list_the_personal_grants_that_they_delete() {
    let grants = ["_ssh-user", "_ssh-host", "_validation-persist"].map(|label| text(label, b'a'));
    let removal = Removal { records: grants.to_vec(), ..Removal::default() };
    let edit = AccessRequest::Remove(removal.marked(Withdrawal::Personal)).to_action();
    for (rules, is_sale, expected) in [
        (WITH_PERSONAL_WITHDRAWALS - 1, false, [true, true, true]),
        (WITH_PERSONAL_WITHDRAWALS, false, [true, false, true]),
        (WITH_PERSONAL_WITHDRAWALS - 1, true, [false, false, false]),
        (WITH_PERSONAL_WITHDRAWALS, true, [false, false, true]),
    ] {
        let mut case = Case::under(rules, protected());
        case.act(Action::Transfer { to: public(NEW_OWNER) }, &[OWNER, LOCK]).unwrap();
        // After a joint offer, the acceptance applies although the seller's edit overtakes it.
        let acceptance = next(&case.directory, ALICE, Action::Accept);
        case.act(set(&["_ssh-user TXT a", "_ssh-host TXT a", "_validation-persist TXT a"]), &[OWNER]).unwrap();
        if is_sale {
            case.submit(acceptance, &[NEW_OWNER]).unwrap();
        } else {
            case.act(edit.clone(), &[OWNER]).unwrap();
        }
        let listed = case.directory.withdrawn_grants(&name(ALICE));
        let is_listed = |it: &Record| listed.contains(&GrantTag::of(&it.name, it.rtype, &it.rdata));
        assert_eq!(grants.each_ref().map(is_listed), expected, "{rules} {is_sale}");
    }
}

#[test]
fn the_list_of_withdrawn_grants_forgets_the_oldest_and_refuses_nothing() {
    let mut case = Case::new(protected());
    let login = text("_ssh-user", b'a');
    let tag = GrantTag::of(&login.name, login.rtype, &login.rdata);
    let listed = |case: &Case| case.directory.withdrawn_grants(&name(ALICE)).to_vec();
    let withdraw = |records| AccessRequest::Remove(Removal::withdrawal(records)).to_action();
    for is_withdrawal in [true, false, true] {
        case.act(set(&["_ssh-user TXT a"]), &[OWNER]).unwrap();
        let records = vec![login.clone()];
        case.act(if is_withdrawal { withdraw(records) } else { remove(&records, &[]) }, &[OWNER]).unwrap();
        assert_eq!(listed(&case), is_withdrawal.then_some(tag).as_slice());
    }
    for action in [set(&["_ssh-user TXT a"]), remove(std::slice::from_ref(&login), &[]), withdraw(vec![login])] {
        case.act(action, &[OWNER]).unwrap();
    }
    for host in 0..MAX_WITHDRAWN_GRANTS / 16 {
        assert_eq!(listed(&case)[0], tag);
        let at = format!("_ssh-user.h{host}");
        let lines = Vec::from_iter(('a'..='p').map(|letter| format!("{at} TXT {letter}")));
        case.act(set(&Vec::from_iter(lines.iter().map(String::as_str))), &[OWNER]).unwrap();
        case.act(withdraw((b'a'..=b'p').map(|letter| text(&at, letter)).collect()), &[OWNER]).unwrap();
    }
    assert!(listed(&case).len() == MAX_WITHDRAWN_GRANTS && !listed(&case).contains(&tag));
}
