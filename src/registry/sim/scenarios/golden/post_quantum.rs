//! Post-quantum keys as an owner and as the registry key.

use super::accounts::results;
use super::proposals::pass;
use super::protections::key;
use super::{MINUTE, TITLES, Writer, apex, records};
use torrens_core::internal::{OwnerKey, PostQuantumKey};
use torrens_core::time::Timestamp;
use torrens_registry::directory::invitation::InvitationCode;
use torrens_registry::directory::operation::{Action, Pass, SignedOperation};
use torrens_registry::directory::quota::Quota;
use torrens_registry::directory::quota::change::{SignedChange, TitleChange};
use torrens_registry::directory::update::testing::name;
use torrens_registry::governance::Change;
use torrens_registry::governance::registry_key::RegistryKeyChange;

const TITLE: &str = "quantum";

fn sign(log: &Writer, title: &str, action: Action, key: &OwnerKey) -> SignedOperation {
    log.next(title, action).sign_with(&[key.public()], |_, digest| Some(key.sign_seeded(digest))).unwrap()
}

pub(super) fn post_quantum(log: &mut Writer) {
    let curve = OwnerKey::Ed25519(key(1));
    let quantum = OwnerKey::PostQuantum(PostQuantumKey::from_secret(&[1; 32]));
    for (action, key) in
        [(Action::Register, &curve), (Action::Transfer { to: quantum.public() }, &curve), (Action::Accept, &quantum)]
    {
        let request = sign(log, TITLE, action, key).to_bytes();
        assert_eq!(results(log, [request]), ["accepted"]);
    }
    let edit = sign(log, TITLE, records(TITLE, &["@ A 192.0.2.1"]), &quantum);
    let stripped = SignedOperation { hardware: Vec::new(), ..edit.clone() };
    let mut padded = edit.clone();
    padded.hardware[0].key.0[63] = 1;
    assert_eq!(results(log, [stripped, padded, edit].map(|it| it.to_bytes())), ["ignored", "ignored", "accepted"]);

    let network = log.fixture.genesis.network();
    let (signature, half) = quantum.sign_seeded(&RegistryKeyChange::consent(&network, &quantum.public()).0);
    pass(
        log,
        Change::RegistryKey(RegistryKeyChange { key: quantum.public(), signature, hardware: half.map(Box::new) }),
    );
    let until = Timestamp(log.time + MINUTE);
    let (invitation, guest) = InvitationCode::by_any_key(&network, &apex(TITLES), until, &quantum, key(9), true).open();
    let registration = log.next("invited", Action::RegisterWith { pass: Pass::Invitation(invitation) });
    assert_eq!(results(log, [registration.sign_by_all(&[&key(1), &guest]).unwrap().to_bytes()]), ["accepted"]);

    let since = log.reader.machine.directory().title(&name(TITLE)).unwrap().since;
    let change = TitleChange { title: name(TITLE), since, number: 0, valid_until: until, quota: Quota::OPEN };
    let request = change.to_request(&network, |digest| quantum.sign_seeded(digest));
    let stripped = request[..request.len() - torrens_core::internal::POST_QUANTUM_BYTES].to_vec();
    assert!(SignedChange::is_meant(&stripped));
    assert_eq!(results(log, [stripped, request]), ["ignored", "accepted"]);
    log.settle();
}
