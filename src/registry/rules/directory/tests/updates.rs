//! RFC 2136 in its own words: messages as they are sent, records as they are afterwards.

use std::slice::from_ref;

use crate::directory::operation::RecordChange;
use crate::directory::update::testing::{ANY, NONE, ZONE, add, bare, given, message, name, record, records};
use crate::directory::update::{Effect, Records, UpdateFault, apply, check};
use torrens_zone::name::Name;
use torrens_zone::rdata::rdata_to_text;
use torrens_zone::rrset::{Rrset, Rtype};
use torrens_zone::update::{Change, Prerequisite, Refusal, Signature, read};
use torrens_zone::wire::Rcode;

/// The code that a message gets, with these records in the zone.
fn code(there: &Records, prerequisites: &[Vec<u8>], updates: &[Vec<u8>]) -> Rcode {
    let message = message(prerequisites, updates);
    let done = read(&message).and_then(|update| {
        check(&update.prerequisites, there)?;
        Ok::<_, Refusal>(apply(&update.changes, &update.zone, there)?)
    });
    done.map_or_else(|refusal| refusal.rcode, |_| Rcode::NOERROR)
}

fn done(there: &Records, apex: &str, updates: &[Vec<u8>]) -> Result<Effect, UpdateFault> {
    let message = message(&[], updates);
    apply(&read(&message).unwrap().changes, &name(apex), there)
}

/// What an update changes: `www 300 A 192.0.2.1 192.0.2.2`, `- www A`.
fn effect(there: &[&str], updates: &[Vec<u8>]) -> Vec<String> {
    let text = |change: RecordChange| match change {
        RecordChange::Put { name, rrset } => {
            let rdatas: Vec<String> = rrset.rdatas().iter().map(|it| rdata_to_text(rrset.rtype, it)).collect();
            format!("{} {} {} {}", short(&name), rrset.ttl, rrset.rtype, rdatas.join(" "))
        }
        RecordChange::Delete { name, rtype } => format!("- {} {rtype}", short(&name)),
    };
    done(&records(there), "@", updates).unwrap().changes.into_iter().map(text).collect()
}

fn short(name: &Name) -> String {
    name.to_string().trim_end_matches(ZONE).trim_end_matches('.').to_string()
}

/// §2.4: each with a zone in which it holds, and the code in one in which it does not.
#[test]
fn failed_prerequisites_have_the_rcodes_of_rfc_2136() {
    let with = records(&["www A 192.0.2.1", "www A 192.0.2.2", "mail A 192.0.2.3"]);
    let without = records(&["mail A 192.0.2.3"]);
    for (prerequisite, holds, fails, expected) in [
        (bare("www", Rtype::A, ANY), &with, &without, Rcode::NXRRSET),
        (bare("www", Rtype::A, NONE), &without, &with, Rcode::YXRRSET),
        (bare("www", Rtype::ANY, ANY), &with, &without, Rcode::NXDOMAIN),
        (bare("www", Rtype::ANY, NONE), &without, &with, Rcode::YXDOMAIN),
    ] {
        assert_eq!(code(holds, from_ref(&prerequisite), &[]), Rcode::NOERROR, "{expected}");
        assert_eq!(code(fails, &[prerequisite], &[]), expected);
    }
}

/// §2.4.2: "RRset exists (value dependent)".
#[test]
fn a_value_dependent_prerequisite_needs_an_exact_match() {
    let there = records(&["www 60 A 192.0.2.1", "www 60 A 192.0.2.2"]);
    let has =
        |line: &str| record(&name("www"), Rtype::A, 1, 0, &records(&[line])[&(name("www"), Rtype::A)].rdatas()[0]);
    let (one, two, three) = (has("www A 192.0.2.1"), has("www A 192.0.2.2"), has("www A 192.0.2.3"));
    assert_eq!(code(&there, &[two.clone(), one.clone()], &[]), Rcode::NOERROR);
    assert_eq!(code(&there, from_ref(&one), &[]), Rcode::NXRRSET);
    assert_eq!(code(&there, &[one, two, three], &[]), Rcode::NXRRSET);
}

#[test]
fn empty_non_terminals_and_wildcard_matches_are_not_in_use() {
    let there = records(&["a.b A 192.0.2.1", "*.wild A 192.0.2.1"]);
    for unused in ["b", "www.wild"] {
        assert_eq!(code(&there, &[bare(unused, Rtype::ANY, NONE)], &[]), Rcode::NOERROR, "{unused}");
    }
    assert_eq!(code(&there, &[bare("*.wild", Rtype::ANY, ANY)], &[]), Rcode::NOERROR);
}

/// §3.2.5 and §3.4.1.3.
#[test]
fn malformed_records_get_formerr_and_outside_names_get_notzone() {
    let there = Records::new();
    let with_ttl = record(&name("www"), Rtype::A, ANY, 1, &[]);
    let with_data = record(&name("www"), Rtype::A, ANY, 0, &[192, 0, 2, 1]);
    let chaos = record(&name("www"), Rtype::A, 3, 0, &[192, 0, 2, 1]);
    let cut = record(&name("www"), Rtype::A, 1, 0, &[192, 0, 2]);
    for wrong in [with_ttl, with_data, chaos, cut] {
        assert_eq!(code(&there, from_ref(&wrong), &[]), Rcode::FORMERR, "{wrong:?}");
        assert_eq!(code(&there, &[], from_ref(&wrong)), Rcode::FORMERR, "{wrong:?}");
    }
    for rtype in [252, 253, 254, 255] {
        assert_eq!(code(&there, &[], &[record(&name("www"), Rtype(rtype), 1, 0, &[1])]), Rcode::FORMERR);
        assert_eq!(code(&there, &[], &[record(&name("www"), Rtype(rtype), NONE, 0, &[1])]), Rcode::FORMERR);
    }
    for elsewhere in [bare("www.example.", Rtype::A, ANY), bare("example.", Rtype::ANY, ANY)] {
        assert_eq!(code(&there, from_ref(&elsewhere), &[]), Rcode::NOTZONE);
        assert_eq!(code(&there, &[], &[elsewhere]), Rcode::NOTZONE);
    }
    let mut two_zones = message(&[], &[]);
    two_zones[5] = 2;
    assert_eq!(read(&two_zones).unwrap_err().rcode, Rcode::FORMERR);
    let whole = message(&[bare("www", Rtype::A, ANY)], &[add("www A 192.0.2.1")]);
    for length in 0..whole.len() {
        assert_eq!(read(&whole[..length]).unwrap_err().rcode, Rcode::FORMERR, "{length}");
    }
}

/// §2.5.1 to §2.5.4.
#[test]
fn records_are_added_and_deleted_in_each_of_the_four_ways() {
    let there = ["www 60 A 192.0.2.1", "www 60 A 192.0.2.2", "www TXT old", "mail A 192.0.2.3"];
    assert_eq!(effect(&there, &[add("www 60 A 192.0.2.9")]), ["www 60 A 192.0.2.1 192.0.2.2 192.0.2.9"]);
    assert_eq!(effect(&there, &[add("New.WWW 60 A 192.0.2.9")]), ["new.www 60 A 192.0.2.9"]);
    assert_eq!(effect(&there, &[bare("www", Rtype::A, ANY)]), ["- www A"]);
    assert_eq!(effect(&there, &[bare("www", Rtype::ANY, ANY)]), ["- www A", "- www TXT"]);
    assert_eq!(effect(&there, &[given("www A 192.0.2.1", NONE)]), ["www 60 A 192.0.2.2"]);
    assert_eq!(effect(&there, &[given("mail A 192.0.2.3", NONE)]), ["- mail A"]);
}

/// §3.4.2: "duplicates are silently ignored", and so is the deletion of what is not there.
#[test]
fn an_update_without_effect_succeeds() {
    let there = ["www 60 A 192.0.2.1"];
    for nothing in [
        add("www 60 A 192.0.2.1"),
        given("www A 192.0.2.7", NONE),
        bare("www", Rtype::TXT, ANY),
        bare("other", Rtype::ANY, ANY),
    ] {
        assert_eq!(effect(&there, &[nothing]), [""; 0]);
    }
}

#[test]
fn changes_apply_in_order_and_atomically() {
    let there = ["www 60 A 192.0.2.1"];
    let (delete, add_again) = (bare("www", Rtype::A, ANY), add("www 60 A 192.0.2.2"));
    assert_eq!(effect(&there, &[delete.clone(), add_again.clone()]), ["www 60 A 192.0.2.2"]);
    assert_eq!(effect(&there, &[add_again.clone(), delete]), ["- www A"]);
    let refused = record(&name("www"), Rtype::KEY, ANY, 0, &[]);
    assert_eq!(code(&records(&there), &[], &[add_again, refused]), Rcode::REFUSED);
}

#[test]
fn two_challenges_at_one_name_are_added_and_removed_one_by_one() {
    let (one, two) = ("_acme-challenge.alice 60 TXT one", "_acme-challenge.alice 60 TXT two");
    assert_eq!(effect(&[], &[add(one)]), ["_acme-challenge.alice 60 TXT \"one\""]);
    assert_eq!(effect(&[one], &[add(two)]), ["_acme-challenge.alice 60 TXT \"one\" \"two\""]);
    assert_eq!(effect(&[one, two], &[given(one, NONE)]), ["_acme-challenge.alice 60 TXT \"two\""]);
    assert_eq!(effect(&[two], &[given(two, NONE)]), ["- _acme-challenge.alice TXT"]);
}

/// RFC 2181 §5.2.
#[test]
fn an_rrset_has_the_ttl_of_the_record_that_was_added_last() {
    assert_eq!(effect(&["www 60 A 192.0.2.1"], &[add("www 90 A 192.0.2.2")]), ["www 90 A 192.0.2.1 192.0.2.2"]);
    assert_eq!(effect(&["www 60 A 192.0.2.1"], &[add("www 90 A 192.0.2.1")]), ["www 90 A 192.0.2.1"]);
}

/// §3.4.2.2, and §1.1.5 of one that takes another's place.
#[test]
fn nothing_is_added_beside_a_cname_and_a_cname_replaces_another() {
    let (alias, address) = (["www 60 CNAME a"], ["www 60 A 192.0.2.1"]);
    assert_eq!(effect(&alias, &[add("www 60 CNAME b")]), ["www 60 CNAME b.names.example."]);
    assert_eq!(effect(&alias, &[add("www 60 A 192.0.2.1")]), [""; 0]);
    assert_eq!(effect(&address, &[add("www 60 CNAME b")]), [""; 0]);
    assert_eq!(done(&records(&alias), "@", &[add("www A 192.0.2.1")]).unwrap().ignored.len(), 1);
}

/// §3.4.2.3 and §3.4.2.4: "all Zone RRs with the same NAME are deleted, unless the NAME is the same as ZNAME in which
/// case only those RRs whose TYPE is other than SOA or NS are deleted".
#[test]
fn a_title_addressed_as_a_zone_keeps_its_soa_and_ns_records() {
    let mut there = records(&["alice NS ns1", "alice NS ns2", "alice A 192.0.2.1"]);
    there.insert((name("alice"), Rtype::SOA), Rrset::new(Rtype::SOA, 60, vec![vec![0; 22]]));
    let changes = |updates: &[Vec<u8>]| done(&there, "alice", updates).map(|effect| effect.changes);
    let only_address = vec![RecordChange::Delete { name: name("alice"), rtype: Rtype::A }];
    assert_eq!(changes(&[bare("alice", Rtype::ANY, ANY)]), Ok(only_address));
    for kept in [bare("alice", Rtype::SOA, ANY), bare("alice", Rtype::NS, ANY), add("alice NS ns2")] {
        assert_eq!(changes(&[kept]), Ok(Vec::new()));
    }
    // Some tools put one there while they change the others.
    let dummy = "alice NS dummy.invalid.";
    assert_eq!(changes(&[add(dummy), given(dummy, NONE)]), Ok(Vec::new()));
    let all = [given("alice NS ns1", NONE), given("alice NS ns2", NONE)];
    assert_eq!(changes(&[&all[..], &[add("alice NS ns1")]].concat()), Ok(Vec::new()), "the last one stays");
    // It would take everything beneath away from this zone.
    let refusal = changes(&[add("alice NS ns.elsewhere.example.")]).unwrap_err();
    assert_eq!(refusal, UpdateFault::ServersOfZone(name("alice")));
    assert_eq!(effect(&[], &[add("alice 60 NS ns.elsewhere.example.")]), ["alice 60 NS ns.elsewhere.example."]);
}

#[test]
fn the_owner_key_and_dnssec_records_cannot_be_updated() {
    let mut there = records(&["alice A 192.0.2.1"]);
    there.insert((name("alice"), Rtype::KEY), Rrset::new(Rtype::KEY, 60, vec![vec![2, 0, 3, 15, 7]]));
    for rtype in [Rtype::KEY, Rtype::NSEC, Rtype::RRSIG, Rtype::DNSKEY] {
        assert_eq!(code(&there, &[], &[bare("alice", rtype, ANY)]), Rcode::REFUSED, "{rtype}");
    }
    // It goes and comes with the title, whatever else does.
    let gone = done(&there, "@", &[bare("alice", Rtype::ANY, ANY)]).unwrap().changes;
    assert_eq!(gone, [RecordChange::Delete { name: name("alice"), rtype: Rtype::A }]);
    let alias = done(&records(&[]), "@", &[add("alice CNAME b")]).unwrap().changes.len();
    assert_eq!(alias, 1);
}

/// §2.4 and §2.5 name no compression, and RFC 3597 §4 has receivers expect it.
#[test]
fn compressed_names_are_read_in_owners_and_in_data() {
    // "names.example." stands at 12; this is "mx.names.example." and a preference before a pointer to it.
    let pointer = [0xc0, 12];
    let owner = [&[3, b'w', b'w', b'w'][..], &pointer].concat();
    let rdata = [&[0, 10, 2, b'm', b'x'][..], &pointer].concat();
    let fixed = [0, 15, 0, 1, 0, 0, 0, 60, 0, rdata.len() as u8];
    let message = message(&[], &[[&owner[..], &fixed, &rdata].concat()]);
    let Change::Add { name: owner, rtype, ttl, rdata } = read(&message).unwrap().changes.remove(0) else {
        panic!("a record of the zone's class is added")
    };
    assert_eq!((owner, ttl, rdata_to_text(rtype, &rdata)), (name("www"), 60, "10 mx.names.example.".to_string()));
}

#[test]
fn a_signature_is_the_last_record() {
    let mut message = message(&[bare("www", Rtype::ANY, ANY)], &[]);
    let at = message.len();
    message.extend(record(&name("k"), Rtype(250), ANY, 0, &[7]));
    message[11] = 1;
    let update = read(&message).unwrap();
    let prerequisite = Prerequisite::InUse { name: name("www") };
    assert_eq!((update.signature, &update.prerequisites[0]), (Some(Signature::Tsig(at)), &prerequisite));
    message.extend(record(&name("k"), Rtype(250), ANY, 0, &[7]));
    message[11] = 2;
    assert_eq!(read(&message).unwrap_err().rcode, Rcode::FORMERR);
}

mod signed {
    //! Updates signed with SIG(0), by the law of titles (RFC 2931, RFC 3007).

    use proptest::prelude::*;

    use super::*;
    use crate::directory::Directory;
    use crate::directory::decide::Context;
    use crate::directory::expiry::{Expiry, Period};
    use crate::directory::operation::Action;
    use crate::directory::protection::{Delegate, KeySet, Protection};
    use crate::directory::refusal::Refusal;
    use crate::directory::rules::{NEWEST, WITH_SIG0};
    use crate::directory::tests::{NOW, act, alice, bob, context, key};
    use crate::directory::title::{Event, Title};
    use crate::directory::update::signed::Decided;
    use crate::directory::update::testing::signed;
    use crate::directory::update::{SignedUpdate, rcode};
    use torrens_core::crypto::ed25519::SecretKey;
    use torrens_core::time::Timestamp;
    use torrens_zone::master::parse_zone;

    const NOW_S: u32 = (NOW.0 / 1000) as u32;
    const ALICE: &str = "alice.names.example.";

    /// `alice` and `bob` are titles.
    fn directory() -> Directory {
        let text = "$TTL 300\n@ SOA ns h 1 2 3 4 5\n NS ns\nns A 192.0.2.1\n";
        let file = parse_zone(text, "test", Some(name("@")), &mut |_: &str| Err(String::new())).unwrap();
        let mut directory = Directory::genesis(vec![file], key(1).public(), NOW).unwrap().0;
        let _ = act(&mut directory, ALICE, Action::Register, &alice());
        let _ = act(&mut directory, "bob.names.example.", Action::Register, &bob());
        directory
    }

    fn decide(directory: &Directory, message: &[u8], last: Option<u32>) -> Result<Decided, Refusal> {
        SignedUpdate::read(&SignedUpdate::to_bytes(message)).unwrap().decide(directory, |_, _| last, context(2))
    }

    /// The code for an update that Alice's key signed a moment ago.
    fn answer(directory: &Directory, prerequisites: &[Vec<u8>], updates: &[Vec<u8>]) -> Rcode {
        let message = signed(message(prerequisites, updates), ALICE, &alice(), NOW_S - 300);
        decide(directory, &message, None).map_or_else(|refusal| rcode(&refusal), |_| Rcode::NOERROR)
    }

    fn with(directory: &mut Directory, updates: &[Vec<u8>]) {
        let message = signed(message(&[], updates), ALICE, &alice(), NOW_S - 300);
        let _ = directory.apply(decide(directory, &message, None).unwrap().change.unwrap());
    }

    #[test]
    fn an_update_signed_by_the_owner_is_applied_and_recorded_in_the_history() {
        let mut directory = directory();
        let message = signed(message(&[], &[add("www.alice 60 A 192.0.2.7")]), ALICE, &alice(), NOW_S - 300);
        let change = decide(&directory, &message, None).unwrap().change.unwrap();
        let entry = change.entry().clone();
        assert_eq!(entry.event, Event::RecordsChanged { first: vec![(name("www.alice"), Rtype::A)], count: 1 });
        assert_eq!((entry.sequence, entry.signer), (1, alice().public()));
        let _ = directory.apply(change);
        let title = directory.title(&name("alice")).unwrap();
        assert_eq!((title.sequence, title.head, title.records.len()), (1, entry.digest, 1));
        assert_eq!(decide(&directory, &message, None).unwrap().change, None, "all is so already");
        // The owner's next operation follows on it.
        let delete = RecordChange::Delete { name: name("www.alice"), rtype: Rtype::A };
        let _ = act(&mut directory, ALICE, Action::Set { changes: vec![delete] }, &alice());
        assert!(directory.title(&name("alice")).unwrap().records.is_empty());
    }

    /// RFC 2136 §2.2, §3.1.2, §3.2: each code where the RFC has it.
    #[test]
    fn each_refusal_has_the_code_of_the_rfc() {
        let mut directory = directory();
        with(&mut directory, &[add("www.alice 60 A 192.0.2.7")]);
        let update = [add("mail.alice 60 A 192.0.2.8")];
        for (prerequisite, expected) in [
            (bare("www.alice", Rtype::A, ANY), Rcode::NOERROR),
            (bare("alice", Rtype::KEY, ANY), Rcode::NOERROR),
            (bare("bob", Rtype::ANY, ANY), Rcode::NOERROR),
            (bare("@", Rtype::SOA, ANY), Rcode::NOERROR),
            (bare("www.alice", Rtype::TXT, ANY), Rcode::NXRRSET),
            (bare("www.alice", Rtype::A, NONE), Rcode::YXRRSET),
            (bare("www.alice", Rtype::ANY, NONE), Rcode::YXDOMAIN),
            (bare("carol", Rtype::ANY, ANY), Rcode::NXDOMAIN),
            (record(&name("www.alice"), Rtype::A, 1, 0, &[192, 0, 2, 9]), Rcode::NXRRSET),
            (bare("@", Rtype::DNSKEY, ANY), Rcode::REFUSED),
        ] {
            assert_eq!(answer(&directory, from_ref(&prerequisite), &update), expected, "{prerequisite:?}");
        }
        for (update, expected) in [
            (add("bob 60 A 192.0.2.8"), Rcode::REFUSED),
            (add("carol 60 A 192.0.2.8"), Rcode::REFUSED),
            (add("@ 60 A 192.0.2.8"), Rcode::REFUSED),
            (bare("alice", Rtype::KEY, ANY), Rcode::REFUSED),
        ] {
            assert_eq!(answer(&directory, &[], &[update]), expected);
        }
        let both = [add("alice 60 A 192.0.2.8"), add("bob 60 A 192.0.2.8")];
        assert_eq!(answer(&directory, &[], &both), Rcode::REFUSED, "two titles");
    }

    #[test]
    fn version_16_caps_the_ttl_and_keeps_the_case_of_names() {
        let stored = |rules: u16, ttl: u32| {
            let (mut directory, owner) = (directory(), name("p.alice"));
            let update = message(&[], &[record(&owner, Rtype::PTR, 1, ttl, b"\x01A\0")]);
            let bytes = SignedUpdate::to_bytes(&signed(update, ALICE, &alice(), NOW_S - 300));
            let mut context = context(2);
            context.rules = rules;
            let decided = SignedUpdate::read(&bytes).unwrap().decide(&directory, |_, _| None, context);
            decided.map_err(|refusal| rcode(&refusal)).map(|decided| {
                let rrset = &directory.apply(decided.change.unwrap()).dirty[&owner][0];
                rrset.rdatas()[0][1]
            })
        };
        assert_eq!([stored(15, u32::MAX), stored(15, 60)], [Err(Rcode::REFUSED), Ok(b'a')]);
        assert_eq!(stored(16, u32::MAX), Ok(b'A'));
    }

    #[test]
    fn an_unknown_zone_gets_notauth() {
        let mut message = message(&[], &[]);
        // "games.example."
        message[13] = b'g';
        let message = signed(message, ALICE, &alice(), NOW_S - 300);
        assert_eq!(decide(&directory(), &message, None), Err(UpdateFault::NoSuchZone(name("games.example.")).into()));
    }

    /// RFC 2931 §3: the signer's name is that of the KEY record.
    #[test]
    fn the_signer_is_a_key_of_the_title_that_its_name_lies_in() {
        let directory = directory();
        let update = || message(&[], &[add("www.alice 60 A 192.0.2.7")]);
        let by = |signer: &str, key: &SecretKey| decide(&directory, &signed(update(), signer, key, NOW_S - 300), None);
        assert!(by(ALICE, &alice()).is_ok() && by("host.alice.names.example.", &alice()).is_ok());
        for (signer, key) in [(ALICE, bob()), ("bob.names.example.", alice()), ("carol.names.example.", alice())] {
            assert_eq!(by(signer, &key), Err(UpdateFault::NoSuchKey(name(signer)).into()));
        }
        for signer in [".", "names.example.", "alice.example."] {
            assert_eq!(by(signer, &alice()), Err(UpdateFault::NoSuchKey(name(signer)).into()));
        }
        let of_bob = by("bob.names.example.", &bob());
        assert_eq!(of_bob, Err(Refusal::WrongOwner { name: name("alice"), signer: bob().public() }));
        // The tag of Alice's key, and somebody else's signature.
        let mut forged = signed(update(), ALICE, &alice(), NOW_S - 300);
        *forged.last_mut().unwrap() ^= 1;
        assert_eq!(decide(&directory, &forged, None), Err(Refusal::BadSignature { signer: alice().public() }));
    }

    /// The same key has other tags as one for a user or for a zone: `dnssec-keygen -n`.
    #[test]
    fn flags_of_the_key_record_do_not_matter() {
        for flags in [[2, 0], [0, 0], [1, 0]] {
            let rdata = [&flags[..], &[3, 15], &alice().public().0].concat();
            let mut message = message(&[], &[]);
            let (place, times) = ((&name("alice"), 15, torrens_zone::sig0::key_tag(&rdata)), (NOW_S, NOW_S + 1));
            torrens_zone::sig0::sign(&mut message, place, times, |signed| alice().sign(signed).to_bytes());
            assert!(decide(&directory(), &message, None).is_ok());
        }
    }

    #[test]
    fn a_signature_is_valid_from_inception_to_expiration_for_a_bounded_time() {
        let directory = directory();
        let at = |inception: u32| signed(message(&[], &[]), ALICE, &alice(), inception);
        assert!(decide(&directory, &at(NOW_S - 600), None).is_ok());
        assert!(matches!(decide(&directory, &at(NOW_S - 601), None), Err(Refusal::Expired { .. })));
        let read = |message: &[u8]| SignedUpdate::read(&SignedUpdate::to_bytes(message));
        assert!(
            !read(&at(NOW_S + 300)).unwrap().is_too_early(NOW) && read(&at(NOW_S + 301)).unwrap().is_too_early(NOW)
        );
        for (inception, expiration) in [(NOW_S, NOW_S + 601), (NOW_S, NOW_S - 1), (0, u32::MAX)] {
            let mut message = message(&[], &[]);
            torrens_zone::sig0::sign(&mut message, (&name("alice"), 15, 7), (inception, expiration), |_| [0; 64]);
            assert_eq!(read(&message).unwrap_err().rcode, Rcode::NOTAUTH);
        }
    }

    #[test]
    fn an_abandoned_update_cannot_be_applied_after_a_later_one() {
        let message = signed(message(&[], &[]), ALICE, &alice(), NOW_S - 300);
        let update = SignedUpdate::read(&SignedUpdate::to_bytes(&message)).unwrap();
        let after = |seconds: u32, rules| {
            let latest = NOW_S - 300 + seconds;
            update.decide(&directory(), |_, _| Some(latest), Context { rules, ..context(2) }).map(|_| ())
        };
        let superseded = Err(UpdateFault::Superseded.into());
        assert_eq!(after(10, NEWEST), Ok(()), "by a clock that is ten seconds late");
        assert_eq!(after(11, NEWEST), superseded);
        assert_eq!([after(0, WITH_SIG0), after(1, WITH_SIG0)], [Ok(()), superseded], "by the first rules");
    }

    /// Nothing of it is published, so the DNS knows no such name.
    #[test]
    fn an_update_sees_nothing_of_a_title_in_its_redemption_period() {
        let mut directory = directory();
        let period = Period::Redemption { until: Timestamp(NOW.0 + 1) };
        let expiry = Some(Box::new(Expiry { ends: NOW, period }));
        let lapsed = Title { expiry, ..Title::clone(directory.title(&name("alice")).unwrap()) };
        directory.put(lapsed);
        let decide = |signer: &str, key: &SecretKey, prerequisite: Vec<u8>, rules| {
            let message = signed(message(&[prerequisite], &[]), signer, key, NOW_S);
            let update = SignedUpdate::read(&SignedUpdate::to_bytes(&message)).unwrap();
            let decided = update.decide(&directory, |_, _| None, Context { rules, ..context(2) });
            decided.map_or_else(|refusal| rcode(&refusal), |_| Rcode::NOERROR)
        };
        let of_bob = |prerequisite, rules| decide("bob.names.example.", &bob(), prerequisite, rules);
        let (unused, has_key) = (bare("alice", Rtype::ANY, NONE), bare("alice", Rtype::KEY, ANY));
        assert_eq!([of_bob(unused.clone(), NEWEST), of_bob(has_key, NEWEST)], [Rcode::NOERROR, Rcode::NXRRSET]);
        assert_eq!(of_bob(unused, WITH_SIG0), Rcode::YXDOMAIN, "by the first rules");
        assert_eq!(decide(ALICE, &alice(), bare("bob", Rtype::ANY, ANY), NEWEST), Rcode::REFUSED);
    }

    /// What follows from the bytes: no replica forwards it, none orders it.
    #[test]
    fn a_badly_signed_update_is_refused_without_reading_the_state() {
        let plain = || message(&[], &[add("www.alice 60 A 192.0.2.7")]);
        let good = signed(plain(), ALICE, &alice(), NOW_S);
        let at = plain().len();
        let changed = |change: &dyn Fn(&mut Vec<u8>)| {
            let mut message = good.clone();
            change(&mut message);
            SignedUpdate::read(&SignedUpdate::to_bytes(&message)).map(|_| ()).map_err(|refusal| refusal.rcode)
        };
        assert_eq!(changed(&|_| {}), Ok(()));
        assert_eq!(changed(&|message| *message = plain()), Err(Rcode::REFUSED), "not signed");
        let tsig = |message: &mut Vec<u8>| message[at + 1..at + 3].copy_from_slice(&[0, 250]);
        assert_eq!(changed(&tsig), Err(Rcode::NOTAUTH), "TSIG");
        let twice = |message: &mut Vec<u8>| {
            message.extend_from_slice(&good[at..]);
            message[11] += 1;
        };
        assert_eq!(changed(&twice), Err(Rcode::FORMERR), "two signatures");
        let not_last = |message: &mut Vec<u8>| {
            message.extend(add("www.alice 60 A 192.0.2.7"));
            message[11] += 1;
        };
        assert_eq!(changed(&not_last), Err(Rcode::FORMERR), "not the last record");
        // Class, TTL, type covered, labels: not covered by the signature, or without meaning.
        for byte in [4, 8, 12, 14] {
            assert_eq!(changed(&|message| message[at + byte] ^= 1), Err(Rcode::FORMERR), "{byte}");
        }
        let long = |message: &mut Vec<u8>| message.resize(crate::limits::MAX_SIGNED_UPDATE + 1, 0);
        assert_eq!(changed(&long), Err(Rcode::FORMERR), "too long");
        assert_eq!(changed(&|message| message[2] |= 0x80), Err(Rcode::FORMERR), "a reply");
        assert_eq!(changed(&|message| message[2] = 0), Err(Rcode::FORMERR), "a query");
        for length in 0..good.len() {
            assert!(changed(&|message| message.truncate(length)).is_err(), "{length}");
        }
    }

    proptest! {
        /// Whatever owners sign, there is an outcome.
        #[test]
        fn arbitrary_signed_bytes_cause_no_panic(changes in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..4)) {
            let mut bytes = message(
                &[bare("www.alice", Rtype::A, ANY), bare("bob", Rtype::ANY, NONE)],
                &[add("www.alice 60 A 192.0.2.7"), bare("alice", Rtype::ANY, ANY), given("alice MX 10 mail", NONE)],
            );
            for (at, value) in changes {
                *at.get_mut(&mut bytes) = value;
            }
            bytes[11] = 0;
            let message = SignedUpdate::to_bytes(&signed(bytes, ALICE, &alice(), NOW_S - 300));
            if let Ok(update) = SignedUpdate::read(&message) {
                let _ = update.decide(&directory(), |_, _| None, context(2));
            }
        }
    }

    /// As by [`Action::Set`]: a lock on records, keys of which several sign, keys that are for some records.
    #[test]
    fn a_protection_also_applies_to_updates() {
        let mut directory = directory();
        let server = key(9);
        let delegate = Delegate { key: server.public(), name: name("_acme-challenge.alice"), types: vec![Rtype::TXT] };
        let keys = |needed, keys: &[&SecretKey]| KeySet::new(needed, keys.iter().map(|key| key.public()).collect());
        let protection = Protection {
            owners: keys(1, &[&alice()]).unwrap(),
            lock: Some(keys(1, &[&key(8)]).unwrap()),
            recovery: None,
            locks_records: true,
            delay: Some(60),
            delegates: vec![delegate],
        };
        let protect = Action::Protect { protection: Box::new(protection) };
        let operation = crate::directory::tests::next(&directory, ALICE, protect);
        let operation = operation.sign_by_all(&[&alice(), &key(8)]).unwrap().verify().unwrap();
        let change = crate::directory::decide::decide(&directory, &operation, context(2)).unwrap();
        let _ = directory.apply(change);

        let by = |key: &SecretKey, line: &str| {
            let message = signed(message(&[], &[add(line)]), ALICE, key, NOW_S - 300);
            decide(&directory, &message, None).map(|decided| decided.change.is_some())
        };
        assert_eq!(by(&alice(), "alice 60 A 192.0.2.7"), Err(Refusal::Locked { name: name("alice") }));
        assert_eq!(by(&server, "_acme-challenge.alice 60 TXT x"), Ok(true));
        assert!(matches!(by(&server, "_acme-challenge.alice 60 A 192.0.2.7"), Err(Refusal::NotDelegated { .. })));
        assert!(matches!(by(&server, "www.alice 60 TXT x"), Err(Refusal::NotDelegated { .. })));
    }
}
