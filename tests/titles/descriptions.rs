//! Operations that differ in effect never have the same description.

use std::collections::BTreeSet;

use proptest::collection::vec;
use proptest::prelude::*;

use crate::support::corpus;
use torrens_client::internal::describe;
use torrens_core::codec;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::{PublicKey, SecretKey, Signature};
use torrens_core::time::Timestamp;
use torrens_registry::directory::invitation::Invitation;
use torrens_registry::directory::operation::{Action, Operation, Pass, RecordChange, Side};
use torrens_registry::directory::protection::{Delegate, KeySet, Party, Protection};
use torrens_registry::internal::access::{AccessRequest, Condition, GrantId, KeyDigest, Record, Removal};
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

/// The inputs of the signed digest.
type Request = (Operation, Vec<PublicKey>);

fn name(text: &str) -> Name {
    Name::parse(text, None).unwrap()
}

fn key(seed: u8) -> PublicKey {
    SecretKey::from_seed(&[seed; 32]).public()
}

fn operation(action: Action, number: u64) -> Operation {
    let (zone, title) = (name("example."), name("a.example."));
    let (network, previous) = (Digest([1; 32]), Digest([2; 32]));
    Operation { network, zone, title, sequence: number, previous, valid_until: Timestamp(number), action }
}

/// The description, which must be safe to print.
fn shown((operation, signers): &Request) -> String {
    let text = describe(operation, signers);
    assert!(text.bytes().all(|byte| byte == b'\n' || (b' '..=b'~').contains(&byte)), "{text:?}");
    assert!(text.lines().skip(1).all(|line| line.starts_with("  ")), "{text:?}");
    text
}

/// Every variant, with each optional field both present and absent.
fn actions(bytes: [u8; 32], number: u64, hosts: usize) -> Vec<Action> {
    let names: Vec<Name> = (0..hosts).map(|host| name(&format!("h{host}.a.example."))).collect();
    let put = |rdatas| RecordChange::Put { name: name("a.example."), rrset: Rrset::new(Rtype::TXT, 60, rdatas) };
    let deletions = names.iter().map(|name| RecordChange::Delete { name: name.clone(), rtype: Rtype::A });
    let texts = vec![[&[32], &bytes[..]].concat(), b"\x03a\nb".to_vec()];
    let invitation = Invitation { key: key(1), until: Timestamp(number), signature: Signature::from_bytes([0; 64]) };
    let mut actions = vec![
        Action::Register,
        Action::RegisterWith { pass: Pass::Work(number) },
        Action::RegisterWith { pass: Pass::WorkSince { beacon: Timestamp(number), work: number } },
        Action::RegisterWith { pass: Pass::Invitation(invitation) },
        Action::Set { changes: deletions.chain([put(texts)]).collect() },
        Action::Set { changes: vec![put(Vec::new())] },
        Action::Transfer { to: PublicKey(bytes) },
        Action::Accept,
        Action::AcceptWithCertificates,
        Action::IssueCertificate { public_key: bytes.into(), names: names.clone() },
        Action::IssueCertificateFor { public_key: bytes.into(), names: names.clone(), days: bytes[0] },
        Action::RevokeCertificate { serial: [bytes[1]; 20], reason: bytes[2] % 8 },
        Action::Cancel,
        Action::CancelOf { party: Party::Owners },
        Action::Complete,
        Action::CompleteWithCertificates,
        Action::Release,
        Action::Renew,
        Action::Notarise { digest: bytes },
    ];
    for days in [None, Some(bytes[0])] {
        let (public_key, names) = (bytes.into(), names.clone());
        actions.push(Action::IssueOneSidedCertificate { public_key, names, days, side: Side::Server });
    }
    let plain = Protection { delay: None, ..Protection::none(key(1)) };
    let pair = KeySet::new(2, vec![key(2), key(3)]).unwrap();
    let delegates = |types| vec![Delegate { key: key(4), name: name("a.example."), types }];
    for protection in [
        Protection { owners: pair.clone(), ..plain.clone() },
        Protection { lock: Some(pair.clone()), ..plain.clone() },
        Protection { recovery: Some(pair), ..plain.clone() },
        Protection { delay: Some(number as u32), ..plain.clone() },
        Protection { delegates: delegates(Vec::new()), ..plain.clone() },
        Protection { delegates: delegates(vec![Rtype::A, Rtype::TXT]), ..plain.clone() },
        plain.clone(),
    ] {
        actions.push(Action::Protect { protection: protection.into() });
    }
    let kept = BTreeSet::from([GrantId(bytes)]);
    let records = vec![Record { name: name("a.example."), rtype: Rtype::TXT, rdata: b"\x03a\nb".to_vec() }];
    let removal = Removal {
        records,
        delegates: vec![key(4)],
        kept: kept.clone(),
        certificates: vec![[bytes[1]; 20]],
        reviewed: Some(number),
        accounts: BTreeSet::from(["a\nb".into()]),
        added: vec![(name("b.example."), Rrset::new(Rtype::A, 60, vec![bytes[..4].into()]))],
        replaced_ttls: vec![(name("b.example."), Rtype::A, 300)],
        cleared: vec![(name("d.example."), Rtype::A, vec![bytes[..4].into()])],
        conditions: vec![
            Condition::Present(name("c.example."), None),
            Condition::Absent(name("c.example."), Some(Rtype::A)),
            Condition::Equal(name("c.example."), Rtype::TXT, vec![b"\x03a\nb".to_vec()]),
        ],
    };
    let requests = [
        AccessRequest::Remove(removal),
        AccessRequest::VoidDrafts,
        AccessRequest::UnblockKeys(vec![KeyDigest(bytes)]),
        AccessRequest::Stolen { protection: plain.clone().into(), kept },
    ];
    actions.extend(requests.iter().map(AccessRequest::to_action));
    actions.push(Action::ProtectWithCertificates { protection: plain.into() });
    actions
}

/// The registry's signature on an invitation decides only whether the operation is valid.
fn effective(mut request: Request) -> Request {
    if let Action::RegisterWith { pass: Pass::Invitation(invitation) } = &mut request.0.action {
        invitation.signature = Signature::from_bytes([0; 64]);
    }
    request
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(8))]

    /// Changes the encoding rather than named fields, so that no field can be overlooked.
    #[test]
    fn every_signed_byte_changes_the_description(
        bytes in any::<[u8; 32]>(),
        number in any::<u64>(),
        hosts in 1_usize..24,
        signers in vec(any::<[u8; 32]>().prop_map(PublicKey), 1..4),
        mask in 2_u8..=255,
    ) {
        for action in actions(bytes, number, hosts) {
            let request = (operation(action, number), signers.clone());
            let (encoded, description, mut compared) = (codec::encode(&request), shown(&request), 0);
            for (at, mask) in (0..encoded.len()).flat_map(|at| [(at, 1), (at, mask)]) {
                let mut changed = encoded.clone();
                changed[at] ^= mask;
                let other = codec::decode::<Request>(&changed, changed.len()).map(effective);
                if let Some(other) = other.ok().filter(|other| *other != request) {
                    prop_assert_ne!(&shown(&other), &description, "{:?}", other);
                    compared += 1;
                }
            }
            prop_assert!(compared > encoded.len() / 2);
        }
    }

    #[test]
    fn actions_and_lists_of_signers_have_distinct_descriptions(bytes in any::<[u8; 32]>(), number in any::<u64>()) {
        let [a, b, c] = [1, 2, 3].map(key);
        let mut seen = BTreeSet::new();
        for action in actions(bytes, number, 2) {
            for signers in [vec![a], vec![b], vec![a, b], vec![b, a], vec![a, b, c], vec![a, c, b]] {
                let description = shown(&(operation(action.clone(), number), signers));
                prop_assert!(seen.insert(description.clone()), "{}", description);
            }
        }
    }
}

#[test]
fn records_of_every_type_have_distinct_descriptions() {
    let (mut records, mut descriptions, signer) = (BTreeSet::new(), BTreeSet::new(), key(1));
    corpus::replay("rdata", 200, |bytes| {
        let Some((&rtype, rdata)) = bytes.split_first_chunk() else { return };
        let rtype = Rtype(u16::from_be_bytes(rtype));
        let put = RecordChange::Put { name: name("a.example."), rrset: Rrset::new(rtype, 60, vec![rdata.into()]) };
        let description = shown(&(operation(Action::Set { changes: vec![put] }, 1), vec![signer]));
        if records.insert(bytes.to_vec()) {
            assert!(descriptions.insert(description.clone()), "{bytes:?}: {description}");
        }
    });
    assert!(records.len() > 1000);
}
