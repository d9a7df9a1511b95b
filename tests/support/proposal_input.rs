//! What must hold for any bytes that are read as a proposal: for the fuzzer and its corpus.

use std::sync::LazyLock;

use torrens::codec;
use torrens::crypto::digest::Digest;
use torrens::crypto::ed25519::SecretKey;
use torrens::directory::Directory;
use torrens::directory::staged::Staged;
use torrens::governance::apex::ApexChange;
use torrens::governance::rejoin::RejoinRequest;
use torrens::governance::{Change, Draft, SignedAction, SignedStatement};
use torrens::time::Timestamp;
use torrens::zone::master::{check_contents, parse_zone};
use torrens::zone::rrset::Rtype;
use torrens_registry::internal::SignedNote;

const ZONE: &str = "$ORIGIN example.\n$TTL 300\n@ SOA ns host 7 3600 600 86400 60\n@ NS ns\n@ TXT a\nns A 192.0.2.1\n";

static DIRECTORY: LazyLock<Directory> = LazyLock::new(|| {
    let file = parse_zone(ZONE, "zone", None, &mut |_| Err(String::new())).unwrap();
    Directory::genesis(vec![file], SecretKey::from_seed(&[1; 32]).public(), Timestamp(0)).unwrap().0
});

/// Returns whether the bytes are a valid `apex` change. One leaves a valid zone and changes no title.
pub fn proposal(bytes: &[u8]) -> bool {
    if let Some(action) = SignedAction::from_bytes(bytes) {
        assert_eq!(action.to_bytes(), bytes);
    }
    if let Some(statement) = SignedStatement::from_bytes(bytes) {
        assert_eq!(statement.to_bytes(), bytes);
    }
    if let Some(note) = SignedNote::from_bytes(&[b"torrens: note by an approval key", bytes].concat()) {
        assert_eq!(SignedNote::parse(&note.to_string()), Some(note));
    }
    let _ = Staged::read(&[b"torrens: staged record changes  ", bytes].concat(), Digest::ZERO);
    let text = String::from_utf8_lossy(bytes);
    let _ = (Draft::parse(&text), SignedAction::parse(&text), SignedNote::parse(&text));
    if let Some(request) = RejoinRequest::parse(&text) {
        assert_eq!(request.to_string(), text.trim());
    }
    if let Ok(change) = codec::decode::<Change>(bytes, usize::MAX) {
        let _ = (change.subject(), change.describe().summary(), change.describe().details());
    }
    let Ok(change) = codec::decode::<ApexChange>(bytes, usize::MAX) else { return false };
    let _ = Change::Apex(change.clone()).describe().details();
    let (mut directory, zone) = (DIRECTORY.clone(), &change.zone);
    let Ok(plan) = change.plan(&directory, SecretKey::from_seed(&[1; 32]).public()) else { return false };
    let _ = plan.preview(&directory);
    let _ = plan.apply(&mut directory);
    let records = directory.operator_records(zone);
    assert_eq!(check_contents(&records, zone), Ok(()));
    assert!([Rtype::SOA, Rtype::NS].iter().all(|rtype| records.contains_key(&(zone.clone(), *rtype))));
    assert!(directory.titles(zone).eq(DIRECTORY.titles(zone)));
    true
}
