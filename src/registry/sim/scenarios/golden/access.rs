//! Removal of access, reports of a theft, and compromised keys.

use data_encoding::BASE64URL_NOPAD;
use p256::ecdsa::signature::Signer;
use p256::ecdsa::{Signature, SigningKey};

use super::accounts::{finalize, may_finalize, meet, order_for, response, results, with_title};
use super::certificates::{certify, spki};
use super::protections::{key, keys};
use super::{MINUTE, Writer, alice, records};
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_registry::ca::acme::request::tests::Client;
use torrens_registry::ca::acme::{ChallengeResponse, Order, Revocation, consent};
use torrens_registry::ca::certificate::subject;
use torrens_registry::ca::crl::{Reason, serial_of};
use torrens_registry::ca::testing::P384_KEY;
use torrens_registry::directory::operation::{Action, Operation, RecordChange};
use torrens_registry::directory::protection::{Delegate, Protection};
use torrens_registry::directory::update::testing::name;
use torrens_registry::internal::access::{AccessRequest, GrantId, KeyDigest, Record, Removal, Withdrawal};
use torrens_zone::rrset::Rtype;

const OWNER: u8 = 1;
const NEW_OWNER: u8 = 2;
const LOCK: u8 = 13;
const SERVER: u8 = 15;

fn submit(log: &mut Writer, operation: Operation, signers: &[u8]) -> &'static str {
    let signers: Vec<_> = signers.iter().copied().map(key).collect();
    results(log, [operation.sign_by_all(&Vec::from_iter(&signers)).unwrap().to_bytes()])[0]
}

#[track_caller]
pub(super) fn act(log: &mut Writer, title: &str, action: Action, signers: &[u8], expected: &str) {
    let operation = log.next(title, action);
    assert_eq!(submit(log, operation, signers), expected);
}

fn newest(log: &mut Writer, title: &str) -> Vec<u8> {
    log.settle();
    let certificates = log.reader.machine.snapshot().certificates;
    let (position, ..) = certificates.of_title(&name(title)).max().unwrap();
    certificates.issued(position).unwrap().to_vec()
}

fn issue(log: &mut Writer, title: &str, public_key: &[u8]) -> Vec<u8> {
    act(log, title, certify(public_key, &[title]), &[OWNER], "accepted");
    newest(log, title)
}

fn reason(log: &Writer, der: &[u8]) -> Option<Reason> {
    log.reader.machine.snapshot().revocations.get(&serial_of(der).unwrap()).map(|revoked| revoked.reason)
}

fn revoke(der: &[u8], reason: u8) -> Action {
    Action::RevokeCertificate { serial: serial_of(der).unwrap(), reason }
}

fn locked(title: &str, owner: u8) -> Box<Protection> {
    let delegates = vec![Delegate { key: key(SERVER).public(), name: name(title), types: vec![Rtype::TXT] }];
    let lock = Some(keys(1, &[LOCK]));
    Box::new(Protection { lock, delay: Some(60), delegates, ..Protection::none(key(owner).public()) })
}

fn remove_server(certificates: &[&[u8]]) -> Action {
    let certificates = certificates.iter().filter_map(|der| serial_of(der)).collect();
    let removal = Removal { delegates: vec![key(SERVER).public()], certificates, ..Removal::default() };
    AccessRequest::Remove(removal).to_action()
}

pub(super) fn access(log: &mut Writer) {
    const TITLE: &str = "robbed";
    for title in [TITLE, "neighbour"] {
        act(log, title, Action::Register, &[OWNER], "accepted");
    }
    act(log, TITLE, Action::Protect { protection: locked(TITLE, OWNER) }, &[OWNER, LOCK], "accepted");
    let [stale, unrelated, void] =
        ["@ TXT a", "_ssh-user TXT a", "b TXT a"].map(|it| log.next(TITLE, records(TITLE, &[it])));
    act(log, TITLE, records(TITLE, &["_ssh-user TXT b"]), &[SERVER], "not-delegated");
    act(log, TITLE, records(TITLE, &["@ TXT b"]), &[SERVER], "accepted");
    assert_eq!([stale, unrelated].map(|it| submit(log, it, &[OWNER])), ["wrong-sequence", "accepted"]);
    act(log, TITLE, AccessRequest::VoidDrafts.to_action(), &[OWNER], "accepted");
    assert_eq!(submit(log, void, &[OWNER]), "wrong-sequence");

    let [compromised, sibling, foreign] = [TITLE, TITLE, "neighbour"].map(|title| issue(log, title, &spki()));
    let [removed, kept, stolen] = [(); 3].map(|()| issue(log, TITLE, &P384_KEY));
    act(log, TITLE, revoke(&compromised, 1), &[OWNER], "accepted");
    act(log, TITLE, certify(&spki(), &[TITLE]), &[OWNER], "key-blocked");
    let unblock = AccessRequest::UnblockKeys(vec![KeyDigest::of(&spki())]).to_action();
    for (signer, expected) in [(SERVER, "wrong-owner"), (OWNER, "accepted"), (OWNER, "no-changes")] {
        act(log, TITLE, unblock.clone(), &[signer], expected);
    }
    issue(log, TITLE, &spki());

    act(log, TITLE, Action::Transfer { to: key(11).public() }, &[LOCK], "accepted");
    act(log, TITLE, Action::Cancel, &[OWNER], "accepted");
    act(log, TITLE, Action::Transfer { to: key(11).public() }, &[LOCK], "offer-too-soon");
    act(log, TITLE, Action::Transfer { to: key(11).public() }, &[OWNER, LOCK], "accepted");
    act(log, TITLE, Action::Cancel, &[OWNER], "joint-offer");
    let ids = [GrantId::of_certificate(&serial_of(&kept).unwrap())].into();
    let report = AccessRequest::Stolen { protection: locked(TITLE, NEW_OWNER), kept: ids };
    act(log, TITLE, report.to_action(), &[LOCK, NEW_OWNER], "accepted");
    act(log, TITLE, Action::Protect { protection: locked(TITLE, 11) }, &[LOCK, 11], "request-pending");
    act(log, TITLE, remove_server(&[&removed, &foreign]), &[OWNER], "accepted");
    assert!(reason(log, &removed).is_some() && reason(log, &stolen).is_none());
    log.time += 2 * MINUTE;
    act(log, TITLE, Action::CompleteWithCertificates, &[NEW_OWNER], "accepted");
    act(log, TITLE, Action::Accept, &[11], "not-offered");
    assert_eq!(
        [sibling, foreign, kept, stolen].map(|der| reason(log, &der)),
        [Some(Reason::KeyCompromise), None, None, Some(Reason::CessationOfOperation)]
    );
    log.settle();
}

pub(super) fn withdrawals(log: &mut Writer) {
    const TITLE: &str = "resold";
    act(log, TITLE, Action::Register, &[OWNER], "accepted");
    let grants =
        ["_ssh-user TXT a", "_ssh-host TXT a", "_validation-persist TXT a", "_acme-challenge CNAME a.example."];
    act(log, TITLE, records(TITLE, &grants), &[OWNER], "accepted");
    for label in ["_ssh-user", "_ssh-host"] {
        let record = Record { name: name(&format!("{label}.{TITLE}")), rtype: Rtype::TXT, rdata: vec![1, b'a'] };
        let removal = Removal { records: vec![record], ..Removal::default() }.marked(Withdrawal::Personal);
        act(log, TITLE, AccessRequest::Remove(removal).to_action(), &[OWNER], "accepted");
    }
    act(log, TITLE, Action::Transfer { to: key(NEW_OWNER).public() }, &[OWNER], "accepted");
    act(log, TITLE, Action::Accept, &[NEW_OWNER], "accepted");
    assert_eq!(log.reader.machine.directory().withdrawn_grants(&name(TITLE)).len(), 2);
    log.settle();
}

#[test]
fn each_removal_revokes_only_the_certificates_that_it_covers() {
    access(&mut with_title());
}

#[test]
fn a_validated_challenge_ends_with_the_key_that_could_answer_it() {
    let undelegated = Box::new(Protection { delegates: Vec::new(), ..*locked("alice", OWNER) });
    let report = AccessRequest::Stolen { protection: locked("alice", NEW_OWNER), kept: [].into() };
    for removal in [remove_server(&[]), Action::Protect { protection: undelegated }, report.to_action()] {
        let (log, client) = (&mut with_title(), Client::new(20));
        act(log, "alice", Action::Protect { protection: locked("alice", OWNER) }, &[OWNER, LOCK], "accepted");
        let order = order_for(log, "alice");
        let response = response(log, &client, &order, "dns-01");
        meet(log, &key(SERVER), &response);
        assert!(may_finalize(log, &client, &order));
        act(log, "alice", removal, &[OWNER, LOCK, NEW_OWNER], "accepted");
        assert!(!may_finalize(log, &client, &order));
    }
}

/// An ACME report of a compromise, by an account or else by the key of [`spki`].
fn acme_report(account: Option<&Client>, der: &[u8]) -> Vec<u8> {
    let header = |signer: String| format!(r#"{{{signer},"nonce":"1","url":"https://ca.example/acme/revoke-cert"}}"#);
    let payload = format!(r#"{{"certificate":"{}","reason":1}}"#, BASE64URL_NOPAD.encode(der));
    if let Some(client) = account {
        let signer = format!(r#""alg":"EdDSA","kid":"https://ca.example/acme/acct/{}""#, client.account.id());
        return Revocation::to_bytes(&client.sign(&header(signer), &payload));
    }
    let [x, y] = [27..59, 59..91].map(|range| BASE64URL_NOPAD.encode(&spki()[range]));
    let header = header(format!(r#""alg":"ES256","jwk":{{"kty":"EC","crv":"P-256","x":"{x}","y":"{y}"}}"#));
    let signed = [&header, &payload].map(|part| BASE64URL_NOPAD.encode(part.as_bytes())).join(".");
    let one = SigningKey::from_slice(&[&[0; 31][..], &[1]].concat()).unwrap();
    let signature: Signature = one.sign(signed.as_bytes());
    // The signature is a private field.
    let fields = codec::encode(&[header.into_bytes(), payload.into_bytes(), signature.to_bytes().to_vec()]);
    Revocation::to_bytes(&codec::decode(&fields, usize::MAX).unwrap())
}

#[test]
fn only_the_owners_the_key_or_the_ordering_account_can_block_a_key() {
    for reporter in
        ["owners", "owners, too late", "key", "key, too late", "account", "account, too late", "other account"]
    {
        let (log, [ordering, other]) = (&mut with_title(), [20, 21].map(Client::new));
        let order = order_for(log, "alice");
        for client in [&ordering, &other] {
            let response = response(log, client, &order, "dns-01");
            meet(log, &alice(), &response);
        }
        assert_eq!(results(log, [finalize(&ordering, &order)]), ["accepted"]);
        let der = if reporter.starts_with("key") { issue(log, "alice", &spki()) } else { newest(log, "alice") };
        let (_, public_key) = subject(&der).unwrap();
        let sibling = issue(log, "alice", &public_key);
        if reporter.ends_with("too late") {
            act(log, "alice", revoke(&der, 4), &[OWNER], "accepted");
            assert_eq!(reason(log, &sibling), None);
        }
        let report = match reporter {
            "key" | "key, too late" => acme_report(None, &der),
            "account" | "account, too late" => acme_report(Some(&ordering), &der),
            "other account" => acme_report(Some(&other), &der),
            _ => log.next("alice", revoke(&der, 1)).sign(&alice()).to_bytes(),
        };
        assert_eq!(results(log, [report]), ["accepted"], "{reporter}");
        assert!(reason(log, &der).is_some());
        let blocks = reporter != "other account";
        assert_eq!(
            [der, sibling].map(|der| reason(log, &der) == Some(Reason::KeyCompromise)),
            [blocks; 2],
            "{reporter}"
        );
        let expected = if blocks { "key-blocked" } else { "accepted" };
        act(log, "alice", certify(&public_key, &["www.alice"]), &[OWNER], expected);
        if !reporter.starts_with("key") {
            assert_eq!(results(log, [finalize(&other, &Order { number: [1; 16], ..order })]), [expected]);
        }
        act(log, "bob", certify(&public_key, &["bob"]), &[OWNER], "accepted");
    }
}

#[test]
fn a_removal_revokes_what_its_grant_authorized_after_the_review() {
    for removes_delegate in [false, true] {
        let (log, [consenting, answering]) = (&mut with_title(), [20, 21].map(Client::new));
        act(log, "alice", Action::Protect { protection: locked("alice", OWNER) }, &[OWNER, LOCK], "accepted");
        let text = consent::text(&name("@"), &consenting.account.uri(&name("@")));
        act(log, "alice", records("alice", &[&format!("_validation-persist TXT \"{text}\"")]), &[OWNER], "accepted");
        let order = order_for(log, "alice");
        let response = response(log, &answering, &order, "dns-01");
        meet(log, &key(SERVER), &response);
        let certificates = [(&consenting, 1), (&consenting, 2), (&answering, 3)].map(|(client, number)| {
            assert_eq!(
                results(log, [finalize(client, &Order { number: [number; 16], ..order.clone() })]),
                ["accepted"]
            );
            newest(log, "alice")
        });
        let reviewed = log.reader.machine.snapshot().certificates.of_title(&name("alice")).map(|(at, ..)| at).min();
        let mut removal = Removal { reviewed, ..Removal::default() };
        if removes_delegate {
            removal.delegates.push(key(SERVER).public());
        } else {
            let rdata = [&[text.len() as u8], text.as_bytes()].concat();
            removal.records.push(Record { name: name("_validation-persist.alice"), rtype: Rtype::TXT, rdata });
        }
        act(log, "alice", AccessRequest::Remove(removal).to_action(), &[OWNER], "accepted");
        let revoked = certificates.each_ref().map(|der| reason(log, der).is_some());
        assert_eq!(revoked, [false, !removes_delegate, removes_delegate]);
        let expected = if removes_delegate { "accepted" } else { "may-not-revoke" };
        assert_eq!(results(log, [acme_report(Some(&consenting), &certificates[0])]), [expected]);
    }
}

#[test]
fn a_delegate_behind_a_challenge_alias_keeps_no_certificate_or_prepared_order() {
    let alias = GrantId::of_record(&name("_acme-challenge.www.alice"), Rtype::CNAME, name("www.auth.alice").as_wire());
    let removal = Removal { delegates: vec![key(SERVER).public()], reviewed: Some(0), ..Removal::default() };
    let report = AccessRequest::Stolen { protection: locked("alice", NEW_OWNER), kept: [alias].into() };
    for request in [AccessRequest::Remove(removal), report] {
        let (log, client) = (&mut with_title(), Client::new(20));
        act(log, "alice", Action::Protect { protection: locked("auth.alice", OWNER) }, &[OWNER, LOCK], "accepted");
        act(log, "alice", records("alice", &["_acme-challenge.www CNAME www.auth"]), &[OWNER], "accepted");
        let orders = [1, 2].map(|number| Order { number: [number; 16], ..order_for(log, "www.alice") });
        let [used, prepared] =
            orders.each_ref().map(|it| ChallengeResponse::to_bytes(&response(log, &client, it, "dns-01")));
        let lines =
            [&used, &prepared].map(|it| format!("www.auth TXT {}", ChallengeResponse::read(it).unwrap().record.text));
        act(log, "alice", records("alice", &[&lines[0], &lines[1]]), &[SERVER], "accepted");
        assert_eq!(results(log, [used, finalize(&client, &orders[0])]), ["accepted"; 2]);
        let der = newest(log, "alice");
        act(log, "alice", request.to_action(), &[OWNER, LOCK, NEW_OWNER], "accepted");
        assert_eq!(reason(log, &der), Some(Reason::CessationOfOperation));
        assert_eq!(results(log, [prepared]), ["challenge-not-met"]);
    }
}

#[test]
fn a_prepared_answer_behind_another_titles_alias_goes_with_the_delegate() {
    let cases = ["removed", "kept", "stolen", "stolen, kept"];
    for (title, case) in ["alice", "bob"].into_iter().flat_map(|title| cases.map(|case| (title, case))) {
        let (log, client, target) = (&mut with_title(), Client::new(20), format!("auth.{title}"));
        // A thief of the owner key needs no delegation for the target.
        let (scope, writer) =
            if case.starts_with("stolen") { (format!("other.{title}"), OWNER) } else { (target.clone(), SERVER) };
        act(log, title, Action::Protect { protection: locked(&scope, OWNER) }, &[OWNER, LOCK], "accepted");
        for (title, from, to) in [("alice", "_acme-challenge.www", "hop.bob"), ("bob", "hop", target.as_str())] {
            act(log, title, records(title, &[&format!("{from} CNAME {}", name(to))]), &[OWNER], "accepted");
        }
        let order = order_for(log, "www.alice");
        let prepared = ChallengeResponse::to_bytes(&response(log, &client, &order, "dns-01"));
        let text = ChallengeResponse::read(&prepared).unwrap().record.text;
        act(log, title, records(title, &[&format!("auth TXT {text}")]), &[writer], "accepted");
        let rdata = [&[text.len() as u8], text.as_bytes()].concat();
        let alias = GrantId::of_record(&name("_acme-challenge.www.alice"), Rtype::CNAME, name("hop.bob").as_wire());
        let answer = case.ends_with("kept").then(|| GrantId::of_record(&name(&target), Rtype::TXT, &rdata));
        let kept = answer.into_iter().chain([alias]).collect();
        let request = match case {
            "stolen" | "stolen, kept" => AccessRequest::Stolen { protection: locked(title, NEW_OWNER), kept },
            _ => AccessRequest::Remove(Removal { delegates: vec![key(SERVER).public()], kept, ..Removal::default() }),
        };
        act(log, title, request.to_action(), &[OWNER, LOCK, NEW_OWNER], "accepted");
        let expected = if case.ends_with("kept") { "accepted" } else { "challenge-not-met" };
        assert_eq!(results(log, [prepared]), [expected], "{title}: {case}");
    }
}

#[test]
fn a_removal_revokes_the_certificates_that_were_validated_through_the_delegation() {
    let title_of = |host: &'static str| host.rsplit('.').next().unwrap();
    // The names that the challenge is redirected to, the removed delegation, and whether the certificate is revoked.
    let cases: [(&[&'static str], &'static str, bool); 7] = [
        (&["www.auth.alice"], "auth.alice", true),
        (&["hop.bob", "www.auth.alice"], "auth.alice", true),
        (&["hop.auth.alice", "auth.bob"], "auth.alice", true),
        (&["_acme-challenge.mail.alice"], "_acme-challenge.mail.alice", true),
        (&["www.auth.alice"], "mail.auth.alice", false),
        (&[], "auth.alice", false),
        (&["auth.bob"], "auth.bob", false),
    ];
    for (targets, delegated, is_revoked) in cases {
        let (log, client, title) = (&mut with_title(), Client::new(20), title_of(delegated));
        act(log, title, Action::Protect { protection: locked(delegated, OWNER) }, &[OWNER, LOCK], "accepted");
        let order = order_for(log, "www.alice");
        let response = ChallengeResponse::to_bytes(&response(log, &client, &order, "dns-01"));
        let answer = format!("TXT {}", ChallengeResponse::read(&response).unwrap().record.text);
        let chain = [&["_acme-challenge.www.alice"][..], targets].concat();
        let values = targets.iter().map(|target| format!("CNAME {}", name(target))).chain([answer]);
        for (&host, value) in chain.iter().zip(values) {
            let set = records(title_of(host), &[&format!("{} {value}", name(host))]);
            act(log, title_of(host), set, &[OWNER], "accepted");
        }
        assert_eq!(results(log, [response]), ["accepted"]);
        // The aliases are gone even before the order is finalized.
        for &host in &chain[..targets.len()] {
            let changes = vec![RecordChange::Delete { name: name(host), rtype: Rtype::CNAME }];
            act(log, title_of(host), Action::Set { changes }, &[OWNER], "accepted");
        }
        assert_eq!(results(log, [finalize(&client, &order)]), ["accepted"]);
        let der = newest(log, "alice");
        let removal = Removal { delegates: vec![key(SERVER).public()], reviewed: Some(0), ..Removal::default() };
        act(log, title, AccessRequest::Remove(removal).to_action(), &[OWNER], "accepted");
        assert_eq!(reason(log, &der).is_some(), is_revoked, "{delegated}: {targets:?}");
        let next = Order { number: [9; 16], ..order };
        assert_eq!(may_finalize(log, &client, &next), title == "bob", "{delegated}: {targets:?}");
    }
}

#[test]
fn a_removed_delegates_account_cannot_block_the_key_of_a_revoked_certificate() {
    for case in ["named", "unreviewed", "revoked before"] {
        let (log, client) = (&mut with_title(), Client::new(20));
        act(log, "alice", Action::Protect { protection: locked("alice", OWNER) }, &[OWNER, LOCK], "accepted");
        let order = order_for(log, "alice");
        let response = response(log, &client, &order, "dns-01");
        meet(log, &key(SERVER), &response);
        assert_eq!(results(log, [finalize(&client, &order)]), ["accepted"]);
        let der = newest(log, "alice");
        let mut removal =
            Removal { delegates: vec![key(SERVER).public()], reviewed: Some(u64::MAX), ..Removal::default() };
        match case {
            "named" => removal.certificates.extend(serial_of(&der)),
            "unreviewed" => removal.reviewed = Some(0),
            _ => act(log, "alice", revoke(&der, 4), &[OWNER], "accepted"),
        }
        act(log, "alice", AccessRequest::Remove(removal).to_action(), &[OWNER], "accepted");
        assert_eq!(results(log, [acme_report(Some(&client), &der)]), ["already-revoked"], "{case}");
    }
}

#[test]
fn a_scan_of_the_certificates_is_charged_even_if_it_revokes_nothing() {
    let price = |certificates: u64| {
        let log = &mut with_title();
        for _ in 0..certificates {
            issue(log, "alice", &spki());
        }
        let removal = Removal { reviewed: Some(u64::MAX), accounts: ["a".into()].into(), ..Removal::default() };
        let spent = |log: &Writer| {
            let budget = log.reader.machine.budget().unwrap();
            (0..4).map(|proposer| budget.account(ReplicaId(proposer)).for_operations).sum::<u64>()
        };
        let before = spent(log);
        act(log, "alice", AccessRequest::Remove(removal).to_action(), &[OWNER], "accepted");
        spent(log) - before
    };
    assert_eq!(price(5) - price(1), 4 * crate::limits::CERTIFICATE_SCAN_US);
}
