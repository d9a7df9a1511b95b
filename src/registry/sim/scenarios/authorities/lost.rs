//! Certificates that a forced recovery has lost. A second cluster with the same keys stands in for the lost log.

use data_encoding::BASE64URL_NOPAD;

use super::early::revocation_refusal;
use super::*;
use crate::limits::MAX_RESTORED_REVOCATIONS;
use crate::scenarios::fixture::Fixture;
use torrens_core::committee::Committee;
use torrens_core::crypto::ecdsa;
use torrens_registry::ca::acme::{Revocation, SignedRequest};
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::internal::{LostCertificate, RestoreRevocations, RestoredEntry, crl_entries};
use torrens_registry::protocol::refusal::AdmissionError;

fn lost<const N: usize>(fixture: &'static Fixture, days: [u8; N]) -> [LostCertificate; N] {
    let mut ca = Ca::new(fixture, 99, &ALL);
    days.map(|days| LostCertificate::from_der(&ca.issue(days)).unwrap())
}

fn restore(issuer: u32, number: u64, serials: impl IntoIterator<Item = crl::Serial>) -> Change {
    let entry = |serial| RestoredEntry { issuer, serial, revoked: Timestamp(u64::MAX), reason: Reason::KeyCompromise };
    let (crl_numbers, entries) = ([(issuer, number)].into(), serials.into_iter().map(entry).collect());
    Change::RestoreRevocations(RestoreRevocations { crl_numbers, entries })
}

#[test]
fn a_lost_certificate_stays_with_its_issuer_until_it_expires() {
    let [short, revoked, reported, late] = lost(quiet_fixture(), [1, 30, 30, 30]);
    let (mut ca, root) = start(1, &ALL);
    ca.issue(30);
    ca.pass(roll(false));
    ca.sign_with(&root);
    for certificate in [&short, &revoked, &reported] {
        ca.world.order(&certificate.to_request()).unwrap();
    }
    let revocation = ca.operation(|_| Action::RevokeCertificate { serial: revoked.serial, reason: 3 });
    ca.world.order(&revocation).unwrap();
    ca.wait(DAY);
    let lists = |ca: &Ca| [0, 1].map(|issuer| listed(ca.snapshot().revocations.list_of(issuer).unwrap()));
    assert_eq!(lists(&ca), [vec![revoked.serial], vec![]]);
    assert_eq!(ca.world.rows(0, Table::Meta, b"lost-certificate/").len(), 2);
    assert_eq!(ca.world.order(&short.to_request()).unwrap_err().code(), "no-such-certificate");
    assert_eq!(ca.world.order(&reported.to_request()).unwrap_err().code(), "certificate-known");

    ca.pass(revoke(0));
    ca.wait(0);
    assert!(lists(&ca)[0].contains(&reported.serial));
    assert_eq!(ca.world.order(&late.to_request()).unwrap_err().code(), "no-such-certificate");
    ca.world.assert_agreement();
    assert_restarts_change_nothing(&ca.world);
}

#[test]
fn a_reported_certificate_keeps_its_issuer_and_crl_current() {
    let ([certificate], (mut ca, root)) = (lost(quiet_fixture(), [7]), start(1, &ALL));
    ca.world.order(&certificate.to_request()).unwrap();
    ca.pass(roll(false));
    ca.sign_with(&root);
    ca.wait(3 * DAY);
    assert_eq!(ca.statuses(), [Superseded, Active]);
    let (_, next_update) = crl::edition(ca.snapshot().revocations.list_of(0).unwrap()).unwrap();
    assert!(next_update > ca.now());
    ca.wait(5 * DAY);
    assert_eq!(ca.statuses(), [Retired, Active]);
    ca.world.assert_agreement();
}

#[test]
fn acme_revokes_a_lost_certificate_with_its_own_key_and_no_other() {
    let key = |seed: u64| ecdsa::testing::deal(&Committee::new(4).unwrap(), &mut ChaCha20Rng::seed_from_u64(seed));
    let (own, unrelated) = (1, 2);
    let mut lost_log = Ca::new(quiet_fixture(), 99, &ALL);
    let public_key = key(own).0.spki_der();
    let request = lost_log.operation(|title| Action::IssueCertificate { public_key, names: vec![title.clone()] });
    lost_log.world.order(&request).unwrap();
    lost_log.world.run_until_quiet();
    let snapshot = lost_log.snapshot();
    let (position, ..) = snapshot.certificates.of_title(Owner::new("alice").title()).next().unwrap();
    let der = snapshot.certificates.issued(position).unwrap();

    let revocation = |seed: u64| {
        let encode = |bytes: &[u8]| BASE64URL_NOPAD.encode(bytes);
        let (public, shares) = key(seed);
        let spki = public.spki_der();
        let (x, y) = spki[spki.len() - 64..].split_at(32);
        let jwk = format!(r#"{{"kty":"EC","crv":"P-256","x":"{}","y":"{}"}}"#, encode(x), encode(y));
        let header =
            format!(r#"{{"alg":"ES256","jwk":{jwk},"nonce":"1","url":"https://ca.example/acme/revoke-cert"}}"#);
        let payload = format!(r#"{{"certificate":"{}","reason":1}}"#, encode(der));
        let (header, payload) = (encode(header.as_bytes()), encode(payload.as_bytes()));
        let signature = encode(&ecdsa::testing::sign(&public, &shares, format!("{header}.{payload}").as_bytes()));
        let jws = format!(r#"{{"protected":"{header}","payload":"{payload}","signature":"{signature}"}}"#);
        Revocation::to_bytes(&SignedRequest::from_json(jws.as_bytes()).unwrap())
    };
    let (mut ca, _) = start(1, &ALL);
    assert_eq!(ca.world.order(&revocation(unrelated)).unwrap_err().code(), "may-not-revoke");
    ca.world.order(&revocation(own)).unwrap();
    ca.wait(0);
    assert_eq!(listed(ca.snapshot().revocations.list().unwrap()), [serial_of(der).unwrap()]);
    ca.world.assert_agreement();
}

#[test]
fn a_certificate_that_an_earlier_version_lost_needs_an_upgrade() {
    let fixture: &Fixture = Box::leak(Box::new(with_genesis(Policy::default(), |genesis| genesis.rules = 16)));
    let ([certificate], mut ca) = (lost(fixture, [7]), Ca::new(fixture, 1, &ALL));
    assert!(matches!(ca.world.order(&certificate.to_request()), Err(AdmissionError::LaterRules(17))));
    assert!(matches!(ca.world.propose(0, restore(0, 1, [])), Err(AdmissionError::LaterRules(17))));
    assert_eq!(revocation_refusal(&ca, &certificate.der), Refusal::NoSuchCertificate);
    ca.world.upgrade_to_newest();
    assert_eq!(revocation_refusal(&ca, &certificate.der), Refusal::MayNotRevoke);
    ca.world.order(&certificate.to_request()).unwrap();
}

#[test]
fn restored_revocations_are_validated_up_to_their_limits() {
    let (mut ca, _) = start(1, &ALL);
    let serials = |count: usize| {
        (0..count as u64).map(|index| [&[0x40; 12][..], &index.to_be_bytes()].concat().try_into().unwrap())
    };
    for (change, reason) in [
        (Change::RestoreRevocations(RestoreRevocations::default()), "lacks the number"),
        (restore(1, 1, []), "does not sign CRLs"),
        (restore(0, u64::MAX, []), "CRL number exceeds"),
        (restore(0, 1, [[0; 20]]), "not a serial number"),
        (restore(0, 1, [[0x80; 20]]), "not a serial number"),
        (restore(0, 1, serials(MAX_RESTORED_REVOCATIONS + 1)), "limit of 2000 entries"),
    ] {
        assert!(change.describe().details().iter().all(|line| line.contains("of issuer")));
        ca.assert_refused(change, reason);
    }
    ca.pass(restore(0, u64::MAX / 2, serials(MAX_RESTORED_REVOCATIONS)));
    let list = ca.snapshot().revocations.list().unwrap().clone();
    assert_eq!(crl::edition(&list).unwrap().0, u64::MAX / 2 + 1);
    let dated = crl_entries(&list).unwrap().into_iter().filter(|entry| entry.revoked <= ca.now());
    assert_eq!(dated.count(), MAX_RESTORED_REVOCATIONS);
}

#[test]
fn a_damaged_report_is_refused_and_a_damaged_crl_causes_no_panic() {
    let ([certificate], (mut ca, _)) = (lost(quiet_fixture(), [7]), start(1, &ALL));
    ca.pass(restore(0, 1, [[0x41; 20]]));
    let (list, mut rng) = (ca.snapshot().revocations.list().unwrap().to_vec(), ChaCha20Rng::seed_from_u64(1));
    let mut damage = |mut bytes: Vec<u8>| {
        let at = rng.next_u32() as usize % bytes.len();
        bytes[at] ^= 1 << (rng.next_u32() % 8);
        [bytes[..at].to_vec(), bytes]
    };
    for _ in 0..500 {
        assert!(damage(certificate.to_request()).iter().all(|request| ca.world.order(request).is_err()));
        assert!(damage(list.clone()).iter().all(|list| crl_entries(list).is_none_or(|entries| entries.len() <= 1)));
    }
    ca.world.order(&certificate.to_request()).unwrap();
}

#[test]
fn a_restored_report_of_a_compromise_blocks_the_key_again() {
    let (mut ca, _) = start(1, &ALL);
    let [reported, sibling] = [30, 7].map(|days| crl::serial_of(&ca.issue(days)).unwrap());
    ca.pass(restore(0, 1, [reported]));
    let snapshot = ca.snapshot();
    let revoked = snapshot.revocations.get(&sibling).unwrap();
    assert_eq!((revoked.reason, snapshot.directory.blocked_keys(&revoked.title).len()), (Reason::KeyCompromise, 1));
    assert_restarts_change_nothing(&ca.world);
}
