//! Owners whose keys live in hardware.

use data_encoding::BASE64URL_NOPAD;
use sha2::Sha256;

use super::*;
use crate::directory::operation::VerifiedOperation;
use crate::directory::protection::{KeySet, Protection};
use crate::directory::rules::{OLDEST, WITH_HARDWARE_KEYS, WITH_PASSKEY_ORIGINS, WITH_PROTECTION};
use torrens_core::crypto::ed25519::{PublicKey, Signature};
use torrens_core::crypto::p256::tests::Token;
use torrens_core::crypto::p256::{Assertion, HardwareKey};

/// Signed by the token and by these.
fn signed(operation: Operation, token: &Token, others: &[&SecretKey]) -> SignedOperation {
    let identity = token.key().identity();
    let signers: Vec<PublicKey> = [identity].into_iter().chain(others.iter().map(|key| key.public())).collect();
    let digest = operation.digest_to_sign(&signers);
    let (known, signature) = token.assert(&digest.0);
    let others = others.iter().map(|key| (key.public(), key.sign(&digest.0)));
    let signed = operation.signed_by([(identity, signature)].into_iter().chain(others).collect()).unwrap();
    SignedOperation { hardware: vec![known], ..signed }
}

fn admitted(signed: &SignedOperation) -> VerifiedOperation {
    admit(&signed.to_bytes(), NEWEST).unwrap()
}

fn owned_by(token: &Token) -> Directory {
    let mut directory = genesis();
    let operation = admitted(&signed(next(&directory, "token.example.", Action::Register), token, &[]));
    let _ = directory.apply(decide(&directory, &operation, context(1)).unwrap());
    directory
}

fn key_record(directory: &Directory) -> Vec<u8> {
    let rrsets = directory.rrsets_at(&name("example."), &name("token.example."));
    rrsets.iter().find(|rrset| rrset.rtype == Rtype::KEY).unwrap().rdatas()[0].clone()
}

#[test]
fn a_hardware_key_owns_a_name_and_is_published_there() {
    let token = Token::new();
    let directory = owned_by(&token);
    assert_eq!(directory.title(&name("token.example.")).unwrap().owner, token.key().identity());
    // Algorithm 13 (RFC 6605 §4), x and y.
    assert_eq!(key_record(&directory), [&[2, 0, 3, 13][..], &token.key().0].concat());
}

#[test]
fn a_hardware_key_is_dropped_when_the_owner_changes() {
    let token = Token::new();
    let mut directory = owned_by(&token);
    let protection =
        Box::new(Protection { owners: KeySet::one(bob().public()), ..Protection::none(token.key().identity()) });
    let rekey = next(&directory, "token.example.", Action::Protect { protection });
    let operation = admitted(&signed(rekey, &token, &[&bob()]));
    let applied = directory.apply(decide(&directory, &operation, context(2)).unwrap());
    assert!(applied.rows.iter().any(|row| row.table == torrens_core::rows::Table::HardwareKey && row.value.is_none()));
    assert_eq!(directory.title(&name("token.example.")).unwrap().hardware, None);
    assert_eq!(key_record(&directory)[..4], [2, 0, 3, 15]);
}

#[test]
fn earlier_protocol_versions_cannot_decode_hardware_signed_operations() {
    let bytes = signed(next(&genesis(), "token.example.", Action::Register), &Token::new(), &[]).to_bytes();
    assert!(admit(&bytes, WITH_HARDWARE_KEYS).is_ok());
    assert_eq!(admit(&bytes, WITH_HARDWARE_KEYS - 1), Err(Refusal::Malformed));
}

/// Releases that know earlier rules alone read an operation of another network there, and everybody can seal one.
#[test]
fn earlier_protocol_versions_decode_any_prefix_as_a_single_signer_operation() {
    let network = Digest(*b"torrens: signed by hardware keys");
    let bytes = Operation { network, ..next(&genesis(), "a.example.", Action::Register) }.sign(&alice()).to_bytes();
    for rules in [WITH_PROTECTION - 1, WITH_HARDWARE_KEYS - 1] {
        let refused = decide(&genesis(), &admit(&bytes, rules).unwrap(), Context { rules, ..context(1) });
        assert_eq!(refused, Err(Refusal::WrongNetwork));
    }
    assert_eq!(admit(&bytes, NEWEST), Err(Refusal::Malformed));
}

/// Whoever carries it could have it executed under another digest, and its owners hear that it was refused.
#[test]
fn an_operation_signed_by_several_hardware_keys_has_one_encoding() {
    let (operation, tokens) = (next(&genesis(), "token.example.", Action::Register), [Token::new(), Token::new()]);
    let signers = tokens.each_ref().map(|token| token.key().identity());
    let digest = operation.digest_to_sign(&signers).0;
    let [(first, one), (second, other)] = tokens.each_ref().map(|token| token.assert(&digest));
    let signed = operation.signed_by(vec![(signers[0], one), (signers[1], other)]).unwrap();
    let right = signed.clone().with_hardware(vec![second.clone(), first.clone()]);
    assert!(admit(&right.to_bytes(), NEWEST).is_ok());
    let changed = SignedOperation { hardware: vec![second, first], ..signed };
    assert_eq!(admit(&changed.to_bytes(), NEWEST).unwrap_err().code(), "bad-signature");
}

#[test]
fn a_key_counts_for_its_own_signature_only_and_none_is_named_that_did_not_sign() {
    let (token, other) = (Token::new(), Token::new());
    let right = signed(next(&genesis(), "token.example.", Action::Register), &token, &[&alice()]);
    assert!(admit(&right.to_bytes(), NEWEST).is_ok());
    let refused = |changed: SignedOperation| {
        let error = admit(&changed.to_bytes(), NEWEST).unwrap_err();
        assert!(matches!(error, Refusal::BadSignature { .. } | Refusal::Malformed), "{error:?}");
    };
    let of_other = HardwareKey { key: other.key(), assertion: right.hardware[0].assertion.clone() };
    refused(SignedOperation { hardware: vec![of_other.clone()], ..right.clone() });
    refused(SignedOperation { hardware: vec![right.hardware[0].clone(), of_other], ..right.clone() });
    refused(SignedOperation { hardware: vec![right.hardware[0].clone(); 2], ..right.clone() });
    refused(SignedOperation { hardware: Vec::new(), ..right.clone() });
    refused(SignedOperation { signature: Signature::from_bytes([1; 64]), ..right });
}

/// Made once; ECDSA gives another signature each time.
#[test]
fn the_encoding_of_a_hardware_signed_operation_is_frozen() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/golden/operation-hardware.hex");
    if std::env::var_os("TORRENS_WRITE_GOLDEN").is_some() && !std::path::Path::new(path).exists() {
        let made = signed(next(&genesis(), "token.example.", Action::Register), &Token::new(), &[&alice()]);
        std::fs::write(path, data_encoding::HEXLOWER.encode(&made.to_bytes()) + "\n").unwrap();
    }
    let bytes = data_encoding::HEXLOWER.decode(std::fs::read_to_string(path).unwrap().trim().as_bytes()).unwrap();
    let verified = admit(&bytes, WITH_HARDWARE_KEYS).unwrap();
    assert_eq!(verified.signers(), [verified.hardware()[0].0, alice().public()]);
}

/// A release that knows no keys in hardware finds an operation there for another network, signed as it should be, and
/// counts it. One that found nothing would come to another state, while operators upgrade their replicas one after the
/// other.
#[test]
fn versions_before_hardware_keys_give_the_hardware_prefix_no_meaning() {
    let operation = next(&genesis(), "new.example.", Action::Register);
    let other = Operation { network: Digest(*b"torrens: signed by hardware keys"), ..operation };
    let bytes = other.sign(&alice()).to_bytes();
    for rules in OLDEST..WITH_HARDWARE_KEYS {
        assert!(admit(&bytes, rules).is_ok(), "rules {rules}");
    }
    assert_eq!(admit(&bytes, WITH_HARDWARE_KEYS), Err(Refusal::Malformed));
}

#[test]
fn a_restricted_passkey_signs_only_from_the_reserved_origins() {
    let sha256 = |text: &str| <Sha256 as sha2::Digest>::digest(text).to_vec();
    let (token, directory) = (Token::new(), genesis());
    let signer = token.key().identity();
    let operation = next(&directory, "token.example.", Action::Register);
    let challenge = BASE64URL_NOPAD.encode(&operation.digest_to_sign(&[signer]).0);
    for (host, origin, is_allowed) in [
        ("torrens.localhost", "http://torrens.localhost:28461", true),
        ("torrens.localhost", "http://torrens.localhost:28468", true),
        ("torrens.localhost", "http://torrens.localhost:28460", false),
        ("torrens.localhost", "http://torrens.localhost:28469", false),
        ("torrens.localhost", "http://torrens.localhost:2846", false),
        ("torrens.localhost", "http://torrens.localhost", false),
        ("torrens.localhost", "https://torrens.localhost:28461", false),
        ("torrens.localhost", "http://a.torrens.localhost:28461", false),
        ("localhost", "http://localhost:5304", true),
    ] {
        let client = format!(r#"{{"type":"webauthn.get","challenge":"{challenge}","origin":"{origin}"}}"#);
        let authenticator = [sha256(host), vec![1, 0, 0, 0, 7]].concat();
        let signature = token.sign(&[authenticator.clone(), sha256(&client)].concat());
        let assertion = Some(Assertion { authenticator, client: client.into_bytes() });
        let signed = operation.clone().signed_by(vec![(signer, signature)]).unwrap();
        let direct = admitted(&signed.with_hardware(vec![HardwareKey { key: token.key(), assertion }]));
        let staged = direct.standing_for(operation.clone(), direct.digest());
        // From version 19, a registration needs its own signed bytes. Only changes of records are really staged.
        for (verified, otherwise) in [(direct, None), (staged, Some(Refusal::Malformed))] {
            let refusal = |rules| decide(&directory, &verified, Context { rules, ..context(1) }).err();
            assert_eq!(refusal(WITH_PASSKEY_ORIGINS - 1), None, "{origin}");
            let expected = (!is_allowed).then_some(Refusal::BadSignature { signer });
            assert_eq!(refusal(WITH_PASSKEY_ORIGINS), expected, "{origin}");
            assert_eq!(refusal(NEWEST), expected.or(otherwise), "{origin}");
        }
    }
}
