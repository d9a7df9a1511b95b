use super::*;
use crate::directory::refusal::LabelFault;
use crate::directory::title::Event;
use crate::limits::{MAX_OPERATION, MAX_TTL};
use torrens_core::crypto::ed25519::{PublicKey, Signature};

#[track_caller]
fn refused(directory: &Directory, operation: Operation, signer: &SecretKey, code: &str) -> Refusal {
    let refusal = judge(directory, operation, signer).unwrap_err();
    assert_eq!(refusal.code(), code, "{refusal}");
    assert!(!refusal.to_string().is_empty());
    refusal
}

/// Alice sets records under `alice.example.` and is refused.
#[track_caller]
fn set_refused(action: Action, code: &str) {
    let directory = with_alice();
    refused(&directory, next(&directory, "alice.example.", action), &alice(), code);
}

#[test]
fn a_malformed_operation_has_an_outcome() {
    let signed = next(&genesis(), "alice.example.", Action::Register).sign(&alice());
    let bytes = signed.to_bytes();
    assert!(admit(&bytes, NEWEST).is_ok());
    assert_eq!(admit(b"hello", NEWEST), Err(Refusal::Malformed));
    assert_eq!(admit(b"", NEWEST), Err(Refusal::Malformed));
    let longer = [bytes.as_slice(), &[0]].concat();
    assert_eq!(admit(&longer, NEWEST), Err(Refusal::Malformed), "a second encoding");
    let bytes_over = MAX_OPERATION + 1;
    assert_eq!(admit(&vec![0; bytes_over], NEWEST), Err(Refusal::TooLarge { bytes: bytes_over }));
}

#[test]
fn an_invalid_signature_is_refused() {
    let signed = next(&genesis(), "alice.example.", Action::Register).sign(&alice());
    let other = SignedOperation { signer: bob().public(), ..signed.clone() };
    assert_eq!(admit(&other.to_bytes(), NEWEST), Err(Refusal::BadSignature { signer: bob().public() }));
    let zero = SignedOperation { signature: Signature::from_bytes([0; 64]), ..signed.clone() };
    assert_eq!(admit(&zero.to_bytes(), NEWEST), Err(Refusal::BadSignature { signer: alice().public() }));
    let small_order = PublicKey([0; 32]);
    let weak = SignedOperation { signer: small_order, ..signed };
    assert_eq!(admit(&weak.to_bytes(), NEWEST), Err(Refusal::BadPublicKey { key: small_order }));
}

#[test]
fn an_operation_for_another_cluster_or_zone_is_refused() {
    let directory = genesis();
    let good = next(&directory, "alice.example.", Action::Register);
    refused(&directory, Operation { network: Digest([8; 32]), ..good.clone() }, &alice(), "wrong-network");
    let refusal = refused(&directory, Operation { zone: name("other."), ..good.clone() }, &alice(), "wrong-zone");
    assert_eq!(refusal, Refusal::WrongZone { name: name("alice.example."), expected: name("example.") });
    refused(&directory, Operation { title: name("alice.org."), ..good.clone() }, &alice(), "outside-zones");
    refused(&directory, Operation { title: Name::root(), ..good.clone() }, &alice(), "outside-zones");
    refused(&directory, Operation { title: name("example."), ..good }, &alice(), "is-zone");
}

#[test]
fn a_title_is_one_label_below_its_zone_and_the_refusal_says_which() {
    let directory = genesis();
    let operation = next(&directory, "www.alice.example.", Action::Register);
    let refusal = refused(&directory, operation, &alice(), "not-one-label-below");
    assert!(refusal.to_string().contains("use alice.example., which includes all its subdomains"), "{refusal}");
}

#[test]
fn labels_with_a_special_meaning_cannot_be_registered() {
    let directory = genesis();
    for (label, why) in [
        ("*", LabelFault::Wildcard),
        ("_dmarc", LabelFault::Underscore),
        ("xn--caf-dma", LabelFault::ReservedHyphens),
        ("ab--cd", LabelFault::ReservedHyphens),
        ("-a", LabelFault::OuterHyphen),
        ("a-", LabelFault::OuterHyphen),
        ("a\\.b", LabelFault::Character),
        ("a\\000", LabelFault::Character),
        ("caf\\233", LabelFault::Character),
        ("a_b", LabelFault::Character),
    ] {
        // With the wildcard of the zone's file out of the way.
        let place = if label == "*" { "*.zone.inner.example.".into() } else { format!("{label}.example.") };
        let operation = next(&directory, &place, Action::Register);
        let refusal = refused(&directory, operation, &alice(), "label-not-allowed");
        assert_eq!(refusal, Refusal::LabelNotAllowed { name: name(&place), why });
    }
}

#[test]
fn a_classless_block_can_be_registered_in_a_reverse_zone_from_version_16() {
    let file = |apex: &str| parse_zone(INNER, apex, Some(name(apex)), &mut |_: &str| Err(String::new())).unwrap();
    let files = vec![file("2.0.192.in-addr.arpa."), file("example.")];
    let directory = Directory::genesis(files, registry().public(), NOW).unwrap().0;
    let refusal = |title: &str, rules| {
        let operation = verified(next(&directory, title, Action::Register), &alice());
        decide(&directory, &operation, Context { rules, ..context(1) }).err().map(|refusal| refusal.code())
    };
    assert_eq!(refusal("64/26.2.0.192.in-addr.arpa.", 16), None);
    assert_eq!(refusal("64/26.2.0.192.in-addr.arpa.", 15), Some("label-not-allowed"));
    assert_eq!(refusal("64/26.example.", 16), Some("label-not-allowed"));
}

#[test]
fn a_name_above_another_zone_is_not_registered() {
    let directory = genesis();
    refused(&directory, next(&directory, "inner.example.", Action::Register), &alice(), "holds-zone");
}

#[test]
fn a_name_can_be_registered_only_once() {
    let directory = with_alice();
    refused(&directory, next(&directory, "alice.example.", Action::Register), &bob(), "name-taken");
    refused(&directory, next(&directory, "held.example.", Action::Register), &bob(), "name-taken");
    let capital = Operation { title: name("ALICE.example."), ..next(&directory, "alice.example.", Action::Register) };
    refused(&directory, capital, &bob(), "name-taken");
}

#[test]
fn only_the_owner_operates_on_a_title() {
    let directory = with_alice();
    let actions = [set(&["@ A 192.0.2.1"]), Action::Transfer { to: bob().public() }, certificate(&["alice.example."])];
    for action in actions {
        refused(&directory, next(&directory, "alice.example.", action), &bob(), "wrong-owner");
    }
    refused(&directory, next(&directory, "bob.example.", set(&["@ A 192.0.2.1"])), &bob(), "no-such-title");
}

#[test]
fn an_operation_must_chain_to_the_previous_one() {
    let directory = with_alice();
    let good = next(&directory, "alice.example.", set(&["@ A 192.0.2.1"]));
    for sequence in [0, 2, u64::MAX] {
        let refusal = refused(&directory, Operation { sequence, ..good.clone() }, &alice(), "wrong-sequence");
        assert_eq!(refusal, Refusal::WrongSequence { given: sequence, expected: 1 });
    }
    refused(&directory, Operation { previous: Digest::ZERO, ..good }, &alice(), "wrong-previous");
    let register = next(&directory, "carol.example.", Action::Register);
    refused(&directory, Operation { sequence: 1, ..register.clone() }, &alice(), "wrong-sequence");
    refused(&directory, Operation { previous: Digest([1; 32]), ..register }, &alice(), "wrong-previous");
}

#[test]
fn an_operation_is_valid_until_its_deadline() {
    let directory = genesis();
    let good = next(&directory, "alice.example.", Action::Register);
    let until = |ms: u64| Operation { valid_until: Timestamp(ms), ..good.clone() };
    assert!(judge(&directory, until(NOW.0), &alice()).is_ok());
    refused(&directory, until(NOW.0 - 1), &alice(), "expired");
    refused(&directory, until(0), &alice(), "expired");
}

#[test]
fn records_lie_within_the_title() {
    set_refused(put("bob.example.", Rtype::A, 300, &[&[192, 0, 2, 1]]), "outside-title");
    set_refused(put("xalice.example.", Rtype::A, 300, &[&[192, 0, 2, 1]]), "outside-title");
    set_refused(delete("example.", Rtype::NS), "outside-title");
}

#[test]
fn a_set_operation_needs_at_least_one_rrset_and_no_duplicates() {
    set_refused(Action::Set { changes: vec![] }, "no-changes");
    let Action::Set { changes } = set(&["@ A 192.0.2.1"]) else { unreachable!() };
    set_refused(Action::Set { changes: [changes.clone(), changes].concat() }, "changed-twice");
}

#[test]
fn meta_types_and_types_that_the_cluster_generates_are_refused() {
    for rtype in [0, 6, 10, 24, 25, 30, 38, 41, 46, 47, 48, 50, 51, 63, 128, 249, 250, 251, 252, 253, 254, 255, 65535] {
        set_refused(put("alice.example.", Rtype(rtype), 300, &[b""]), "type-not-allowed");
        set_refused(delete("alice.example.", Rtype(rtype)), "type-not-allowed");
    }
}

/// PowerDNS keeps transferred zones in files, where it does not escape them.
#[test]
fn names_that_a_secondary_would_reject_are_refused() {
    for owner in ["\\$a.alice.example.", "a\\(b.alice.example.", "\\@.alice.example.", "\\..alice.example."] {
        set_refused(put(owner, Rtype::A, 300, &[&[192, 0, 2, 1]]), "bad-record-data");
    }
    set_refused(put("alice.example.", Rtype::MX, 300, &[b"\x00\x01\x02(x\x00"]), "bad-record-data");
    set_refused(put("alice.example.", Rtype(260), 300, &[b"\x00\x83\x02(x\x00"]), "bad-record-data");
    let directory = with_alice();
    let odd = put("a\\032b.first\\.last.alice.example.", Rtype::TXT, 300, &[b"\x03(;\""]);
    assert!(judge(&directory, next(&directory, "alice.example.", odd), &alice()).is_ok());
}

#[test]
fn rdata_that_is_invalid_for_its_type_is_refused() {
    set_refused(put("alice.example.", Rtype::A, 300, &[&[192, 0, 2, 1, 5]]), "bad-record-data");
    set_refused(put("alice.example.", Rtype(52), 300, &[&[3]]), "bad-record-data");
    set_refused(put("alice.example.", Rtype::NS, 300, &[b"\x03ns1"]), "bad-record-data");
    // The target of an HTTPS record does not keep its case.
    set_refused(put("alice.example.", Rtype(65), 300, &[b"\x00\x01\x03WWW\x00"]), "bad-record-data");
    set_refused(put("alice.example.", Rtype::A, 300, &[]), "bad-record-data");
}

#[test]
fn records_in_non_canonical_order_are_refused() {
    let directory = with_alice();
    let mut bytes = codec_of(next(&directory, "alice.example.", set(&["@ A 192.0.2.1", "@ A 192.0.2.2"])));
    let at = bytes.windows(5).position(|window| window == [4, 192, 0, 2, 1]).unwrap();
    bytes[at + 4] = 3;
    let operation: Operation = torrens_core::codec::decode(&bytes, MAX_OPERATION).unwrap();
    refused(&directory, operation, &alice(), "bad-record-data");
}

fn codec_of(operation: Operation) -> Vec<u8> {
    torrens_core::codec::encode(&operation)
}

#[test]
fn limits_on_ttl_records_types_and_bytes_are_enforced() {
    set_refused(put("alice.example.", Rtype::A, MAX_TTL + 1, &[&[192, 0, 2, 1]]), "ttl-too-large");
    let addresses: Vec<[u8; 4]> = (0..101).map(|last| [192, 0, 2, last]).collect();
    let addresses: Vec<&[u8]> = addresses.iter().map(<[u8; 4]>::as_slice).collect();
    set_refused(put("alice.example.", Rtype::A, 300, &addresses), "too-many-records");
    set_refused(put("alice.example.", Rtype(65280), 300, &[&[0; 16 * 1024 + 1]]), "bad-record-data");

    let opaque = |owner: &str, rtype: u16, rdata: Vec<Vec<u8>>| RecordChange::Put {
        name: name(owner),
        rrset: Rrset::new(Rtype(rtype), 300, rdata),
    };
    let types = (0..101).map(|at| opaque("alice.example.", 65280 + at, vec![vec![]])).collect();
    set_refused(Action::Set { changes: types }, "too-many-types");
    let big = |first: u8| vec![first; 16_000];
    let at_name = vec![opaque("alice.example.", 65280, (0..4).map(big).collect())];
    set_refused(Action::Set { changes: at_name }, "too-many-bytes-at-name");
    let mut directory = with_alice();
    directory.begin_quota(&name("example."), crate::directory::quota::Quota::MINIMUM);
    let names = ["a.alice.example.", "b.alice.example."];
    let title = names.map(|owner| opaque(owner, 65280, (0..3).map(|first| vec![first; 11_500]).collect()));
    let rrsets = (0..513).map(|at| opaque(&format!("n{at}.alice.example."), 65280, vec![vec![]]));
    for (changes, code) in [(title.into(), "too-many-bytes"), (rrsets.collect(), "too-many-rrsets")] {
        let refusal = try_act(&mut directory, "alice.example.", Action::Set { changes }, &alice()).unwrap_err();
        assert_eq!(refusal.code(), code);
    }
}

#[test]
fn cname_is_exclusive_dname_occludes_and_ds_needs_ns() {
    set_refused(set(&["www CNAME a", "www A 192.0.2.1"]), "cname-conflict");
    set_refused(set(&["www CNAME a", "www CNAME b"]), "only-one-record");
    set_refused(set(&["old DNAME a", "www.old A 192.0.2.1"]), "dname-conflict");
    set_refused(set(&["old DNAME a", "old NS b"]), "delegation-conflict");
    set_refused(set(&["*.w NS ns"]), "delegation-conflict");
    let ds = "@ DS 1 15 2 D4B7D520E7BB5F0F67674A0CCEB1E3E0614B93C4F9E99B8383F6A1E4469DA50A";
    set_refused(set(&[ds]), "delegation-conflict");
    let mut directory = with_alice();
    let _ = act(&mut directory, "alice.example.", set(&[ds, "@ NS ns"]), &alice());
    let only_ds_left = next(&directory, "alice.example.", delete("alice.example.", Rtype::NS));
    refused(&directory, only_ds_left, &alice(), "delegation-conflict");
}

#[test]
fn a_conflict_is_judged_after_the_whole_operation() {
    let mut directory = with_alice();
    let _ = act(&mut directory, "alice.example.", set(&["www A 192.0.2.1"]), &alice());
    let Action::Set { mut changes } = set(&["www CNAME a"]) else { unreachable!() };
    changes.push(RecordChange::Delete { name: name("www.alice.example."), rtype: Rtype::A });
    let _ = act(&mut directory, "alice.example.", Action::Set { changes }, &alice());
    assert_eq!(types_at(&directory, "www.alice.example."), ["CNAME"]);
}

#[test]
fn a_title_goes_to_a_usable_key_that_is_not_its_owners_and_only_that_key_takes_it() {
    let mut directory = with_alice();
    let offer = |to: PublicKey| next(&with_alice(), "alice.example.", Action::Transfer { to });
    refused(&directory, offer(alice().public()), &alice(), "same-owner");
    refused(&directory, offer(PublicKey([0; 32])), &alice(), "unusable-recipient");
    refused(&directory, next(&directory, "alice.example.", Action::Accept), &bob(), "not-offered");
    let _ = act(&mut directory, "alice.example.", Action::Transfer { to: bob().public() }, &alice());
    let refusal =
        refused(&directory, next(&directory, "alice.example.", Action::Accept), &key(9), "not-offered-to-you");
    assert!(refusal.to_string().contains(&bob().public().to_string()));
    refused(&directory, next(&directory, "alice.example.", Action::Accept), &alice(), "not-offered-to-you");
}

#[test]
fn a_certificate_has_some_names_and_a_key() {
    let directory = with_alice();
    let ask = |names: &[&str]| next(&directory, "alice.example.", certificate(names));
    refused(&directory, ask(&[]), &alice(), "wrong-number-of-names");
    let many: Vec<String> = (0..33).map(|at| format!("n{at}.alice.example.")).collect();
    let many: Vec<&str> = many.iter().map(String::as_str).collect();
    refused(&directory, ask(&many), &alice(), "wrong-number-of-names");
    for public_key in [vec![], vec![0; 1201], spki()[1..].to_vec(), [spki(), vec![0]].concat()] {
        let names = vec![name("alice.example.")];
        let operation = next(&directory, "alice.example.", Action::IssueCertificate { public_key, names });
        refused(&directory, operation, &alice(), "bad-certificate-key");
    }
}

#[test]
fn a_certificate_does_not_reach_into_another_zone() {
    let mut directory = genesis();
    // The registry holds inner.example. only if the outer zone's file has it: give it a file that does.
    let file = |text: &str, origin: &str| {
        parse_zone(text, origin, Some(name(origin)), &mut |_: &str| Err(String::new())).unwrap()
    };
    let outer = format!("{OUTER}zone.inner NS ns.zone.inner\n");
    let files = vec![file(&outer, "example."), file(INNER, "zone.inner.example.")];
    directory.clone_from(&Directory::genesis(files, registry().public(), NOW).unwrap().0);
    for reaching in ["ns.zone.inner.example.", "zone.inner.example.", "*.zone.inner.example.", "*.inner.example."] {
        let operation = next(&directory, "inner.example.", certificate(&["inner.example.", reaching]));
        let refusal = refused(&directory, operation, &registry(), "certificate-name");
        assert!(refusal.to_string().contains("covers names in this cluster's zone zone.inner.example."), "{refusal}");
    }
    let _ = act(&mut directory, "inner.example.", certificate(&["*.www.inner.example."]), &registry());
}

#[test]
fn refusals_round_trip_through_their_encoding() {
    let refusal = Refusal::WrongZone { name: name("a.example."), expected: name("example.") };
    assert_eq!(torrens_core::codec::decode(&torrens_core::codec::encode(&refusal), 1000), Ok(refusal.clone()));
    let json = serde_json::to_string(&refusal).unwrap();
    assert_eq!(json, r#"{"WrongZone":{"name":"a.example.","expected":"example."}}"#);
    assert_eq!(serde_json::from_str::<Refusal>(&json).unwrap(), refusal);
}

#[test]
fn the_registry_cannot_change_names_that_others_own() {
    let mut directory = with_alice();
    let actions = [
        put("alice.example.", Rtype::A, 300, &[&[192, 0, 2, 66]]),
        Action::Transfer { to: registry().public() },
        Action::Release,
        certificate(&["alice.example."]),
    ];
    for action in actions {
        let refused = try_act(&mut directory, "alice.example.", action, &registry());
        assert!(matches!(refused, Err(Refusal::WrongOwner { .. })), "{refused:?}");
    }
}

#[test]
fn what_one_key_can_do_without_a_lock() {
    let mut directory = with_alice();
    let title = name("alice.example.");
    let entries: Vec<_> = [Action::Transfer { to: bob().public() }, Action::Accept]
        .into_iter()
        .zip([alice(), bob()])
        .map(|(action, key)| act(&mut directory, "alice.example.", action, &key).entry.event)
        .collect();
    assert_eq!(directory.title(&title).unwrap().owner, bob().public());
    let told = Event::Accepted { from: alice().public(), to: bob().public() };
    assert_eq!(entries.last(), Some(&told), "whoever looks at the history sees it");
}
