//! Receipts of a small state, as a replica makes them and as others may change them.

mod records;

use std::collections::BTreeMap;

use super::*;
use crate::cli::support::receipt::report;
use torrens_client::cluster::tests::cluster_of;
use torrens_client::head::tests::{head, signed};
use torrens_client::receipt::Fact;
use torrens_client::receipt::{Unproven, verify, verify_copy};
use torrens_client::report::receipt::{Bytes, Part, Receipt, Subject};
use torrens_core::codec;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::rows::{Row, Table};
use torrens_registry::directory::decide::{Context, decide};
use torrens_registry::directory::operation::{Action, Operation, SignedOperation};
use torrens_registry::directory::protection::{KeySet, Protection};
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rules::NEWEST;
use torrens_registry::directory::state::Directory;
use torrens_registry::directory::terms::{AllTerms, Terms};
use torrens_registry::directory::title::Event;
use torrens_registry::protocol::head::Head;
use torrens_registry::protocol::outcome::Outcome;
use torrens_store::tree::StateTree;
use torrens_zone::master::parse_zone;
use torrens_zone::name::Name;

const START: u64 = 1_795_231_145_000;
const DAY: u64 = 86_400_000;
const ALICE: &str = "alice.names.example.";

fn name(text: &str) -> Name {
    Name::parse(text, None).unwrap()
}

fn key(seed: u8) -> SecretKey {
    SecretKey::from_seed(&[seed; 32])
}

fn cluster() -> Cluster {
    cluster_of(&[0, 1, 2, 3].map(|at| format!("127.0.0.1:{}", 5304 + 20 * at)))
}

/// The state, and the network that signs it.
struct World {
    directory: Directory,
    rows: BTreeMap<(Table, Vec<u8>), Vec<u8>>,
    tree: StateTree,
    position: u64,
}

impl World {
    fn new() -> Self {
        let zone = "$TTL 300\n@ SOA ns h 1 2 3 4 5\n NS ns\nns A 192.0.2.1\n";
        let file = parse_zone(zone, "", Some(name("names.example.")), &mut |_: &str| Err(String::new())).unwrap();
        let (directory, rows) = Directory::genesis(vec![file], key(1).public(), Timestamp(START)).unwrap();
        let mut world = Self { directory, rows: BTreeMap::new(), tree: StateTree::default(), position: 0 };
        world.write(rows);
        world
    }

    fn write(&mut self, rows: Vec<Row>) {
        for row in rows {
            self.tree.apply(&row);
            match row.value {
                Some(value) => self.rows.insert((row.table, row.key), value),
                None => self.rows.remove(&(row.table, row.key)),
            };
        }
    }

    /// Alice's title is operated on, a day after the last time.
    fn act(&mut self, action: Action, signer: u8) -> (SignedOperation, Result<(), Refusal>) {
        self.position += 1;
        let now = Timestamp(START + self.position * DAY);
        let held = self.directory.title(&name(ALICE)).filter(|_| action != Action::Register);
        let (sequence, previous) = held.map_or((0, Digest::ZERO), |held| (held.sequence + 1, held.head));
        let (zone, title, network) = (name("names.example."), name(ALICE), cluster().network);
        let valid_until = Timestamp(now.0 + 60_000);
        let signed = Operation { network, zone, title, sequence, previous, valid_until, action }.sign(&key(signer));
        let context = Context { network, now, position: self.position, rules: NEWEST };
        let decided = decide(&self.directory, &signed.clone().verify().unwrap(), context);
        (
            signed,
            decided.map(|change| {
                let applied = self.directory.apply(change);
                self.write(applied.rows);
            }),
        )
    }

    fn receipt(&mut self, subject: Subject) -> Receipt {
        let root = self.tree.root();
        let last = self.directory.title(&name(ALICE)).map(|title| title.sequence);
        let parts = subject.keys(last).into_iter().map(|(table, key)| {
            let proof = self.tree.prove(table, &key).unwrap();
            let end = if table == Table::History { [&key[..key.len() - 1], &[255]].concat() } else { key.clone() };
            let rows = self.rows.range((table, key)..=(table, end)).map(|(_, value)| value.clone());
            Part::new(rows.collect(), &proof)
        });
        let agreed_time = Timestamp(START + 100 * DAY);
        Receipt::new(subject, &signed(Head { root, agreed_time, ..head(84) }), parts.collect())
    }
}

/// Registered on the first day, given to Bob on the third and fourth, and something set on each of the next `more`
/// days.
fn with_history(more: usize) -> World {
    let mut world = World::new();
    let to = key(3).public();
    let delete = || Action::Set {
        changes: vec![torrens_registry::directory::operation::RecordChange::Delete {
            name: name(ALICE),
            rtype: torrens_zone::rrset::Rtype::A,
        }],
    };
    for (action, signer) in [(Action::Register, 2), (delete(), 2), (Action::Transfer { to }, 2), (Action::Accept, 3)] {
        world.act(action, signer).1.unwrap();
    }
    (0..more).for_each(|_| world.act(delete(), 3).1.unwrap());
    world
}

fn refusal() -> Receipt {
    let mut world = with_history(0);
    let (operation, refused) = world.act(Action::Register, 9);
    let outcome = Outcome { position: 5, height: 80, time: Timestamp(START), result: Err(refused.unwrap_err()) };
    // In a state of its own, so that the file changes with the format alone.
    (world.tree, world.rows) = Default::default();
    let digest = SignedOperation::digest_of_bytes(&operation.to_bytes());
    let value = codec::encode(&(Timestamp(START), Some(outcome)));
    world.write(vec![Row::put(Table::Outcome, digest.0, value)]);
    Receipt { operation: Some(Bytes(operation.to_bytes())), ..world.receipt(Subject::Operation(digest)) }
}

#[test]
fn a_moment_is_a_day_or_a_second() {
    assert_eq!(moment("2026-11-21T03:19:05Z"), Ok(Moment(Timestamp(START), Timestamp(START + 999))));
    assert_eq!(moment("1970-01-02"), Ok(Moment(Timestamp(DAY), Timestamp(2 * DAY - 1))));
    assert!(moment("yesterday").is_err() && moment("2026-02-30").is_err());
}

#[test]
fn the_format_of_receipts_is_frozen() {
    let (file, text) = ("tests/golden/refusal.receipt", refusal().to_text());
    if std::env::var_os("TORRENS_WRITE_GOLDEN").is_some() {
        std::fs::write(file, &text).unwrap();
    }
    let golden = std::fs::read_to_string(file).unwrap();
    assert_eq!(golden, text);
    let said = report(&verify(&golden, &cluster()).unwrap(), &cluster()).text;
    for part in [
        "alice.names.example.: to register it, signed by ed25519:",
        "refused (name-taken)",
        "ordered at position 5",
        "Not proven: that the operation's effect",
    ] {
        assert!(said.contains(part), "{part}: {said}");
    }
}

#[test]
fn a_receipt_with_any_value_changed_by_one_bit_proves_nothing() {
    let mut world = with_history(0);
    let history = world.receipt(Subject::History(name(ALICE)));
    let free = world.receipt(Subject::Title(name("bob.names.example.")));
    for text in [refusal().to_text(), history.to_text(), free.to_text()] {
        assert_eq!(verify(&text, &cluster()).err(), None);
        let mut at = 0;
        for line in text.split_inclusive('\n') {
            // The middle of the value, and its end.
            let value = line.rsplit("\": ").next().unwrap();
            let is_value = |at: &usize| value.as_bytes()[*at].is_ascii_alphanumeric();
            let places: Vec<usize> = (0..value.len()).filter(is_value).collect();
            for place in [places.get(places.len() / 2), places.last()].into_iter().flatten() {
                let mut changed = text.clone().into_bytes();
                changed[at + line.len() - value.len() + place] ^= 1;
                let changed = String::from_utf8(changed).unwrap();
                assert!(verify(&changed, &cluster()).is_err(), "{line}");
                assert!(verify_copy(&changed, &cluster()).is_err(), "{line}");
            }
            at += line.len();
        }
    }
}

#[test]
fn a_mismatch_is_reported() {
    let mut world = with_history(0);
    let sound = world.receipt(Subject::Title(name(ALICE)));
    let why = |receipt: &Receipt| verify(&receipt.to_text(), &cluster()).unwrap_err();
    let signed = "85".to_owned();
    let later = Receipt { height: 85, ..sound.clone() };
    assert_eq!(why(&later), Unproven::Says { what: "height", said: signed, signed: "84".into() });
    let others = Receipt { network: Digest([0x12; 32]), ..sound.clone() };
    assert!(matches!(why(&others), Unproven::OtherNetwork { .. }));
    let mut forged = signed_by_nobody(&sound);
    assert_eq!(why(&forged), Unproven::NotSigned);
    forged = Receipt { subject: Subject::Title(name("bob.names.example.")), ..sound.clone() };
    assert_eq!(why(&forged), Unproven::NotUnderRoot("the title"));
    forged = Receipt { subject: Subject::Title(name("www.alice.names.example.")), ..sound.clone() };
    assert!(matches!(why(&forged), Unproven::NoTitle(_)), "nobody could hold it, and it looks free");
    forged = Receipt { operation: Some(Bytes(vec![1])), ..refusal() };
    assert_eq!(why(&forged), Unproven::OtherOperation);
    forged = Receipt { operation: refusal().operation, ..sound.clone() };
    assert_eq!(why(&forged), Unproven::TooMuch);
    forged = Receipt { parts: [sound.parts.clone(), sound.parts.clone()].concat(), ..sound.clone() };
    assert_eq!(why(&forged), Unproven::TooMuch);
    forged = Receipt { version: 3, ..sound.clone() };
    assert_eq!(why(&forged), Unproven::Version(3));
    assert_eq!(verify(&(sound.to_text() + "\n"), &cluster()), Err(Unproven::Rewritten));
    assert!(matches!(verify("{}", &cluster()), Err(Unproven::Unreadable(_))));
    let other = Cluster { network: Digest([0x12; 32]), ..cluster() };
    assert!(matches!(verify(&sound.to_text(), &other), Err(Unproven::OtherNetwork { .. })));
}

/// With a root of the forger's own.
fn signed_by_nobody(receipt: &Receipt) -> Receipt {
    let mut head = torrens_registry::protocol::head::SignedHead::from_bytes(&receipt.head).unwrap();
    head.head.root = Digest([9; 32]);
    Receipt { head: head.to_bytes(), ..receipt.clone() }
}

#[test]
fn a_history_with_a_transfer_left_out_or_the_end_cut_off_proves_nothing() {
    // More than a page.
    let sound = with_history(300).receipt(Subject::History(name(ALICE)));
    assert_eq!(sound.parts.len(), 5);
    let verified = |receipt: &Receipt| verify(&receipt.to_text(), &cluster());
    assert!(matches!(verified(&sound).unwrap().fact, Fact::History(_, entries) if entries.len() == 304));
    let mut forged = sound.clone();
    forged.parts[3].rows.remove(3);
    assert_eq!(verified(&forged), Err(Unproven::Missing(3)));
    forged = sound.clone();
    forged.parts[4].rows.pop();
    assert_eq!(verified(&forged), Err(Unproven::CutShort { found: 303, expected: 304 }));
    forged = sound.clone();
    forged.parts.pop();
    assert_eq!(verified(&forged), Err(Unproven::CutShort { found: 256, expected: 304 }));
    forged = sound.clone();
    let (first, last) = (sound.parts[3].rows[1].clone(), &mut forged.parts[3].rows[3]);
    let mut entry: torrens_registry::directory::title::HistoryEntry = codec::decode(&first.0, 10_000).unwrap();
    entry.sequence = 3;
    *last = Bytes(codec::encode(&entry));
    assert_eq!(verified(&forged), Err(Unproven::NotUnderRoot("the history")), "numbered anew");
}

#[test]
fn a_history_shows_whether_the_title_was_transferred_within_a_time() {
    let mut world = with_history(2);
    let proven = verify(&world.receipt(Subject::History(name(ALICE))).to_text(), &cluster()).unwrap();
    let day = |day: u64| Timestamp(START + day * DAY);
    assert_eq!(proven.not_transferred(day(1), day(3)), Ok(()));
    assert_eq!(proven.not_transferred(day(5), day(100)), Ok(()));
    assert_eq!(proven.not_transferred(day(1), day(4)), Err(NotShown::Transferred(day(4))));
    assert_eq!(proven.not_transferred(day(0), day(2)), Err(NotShown::BeginsLater(day(1))));
    assert_eq!(proven.not_transferred(day(5), day(101)), Err(NotShown::EndsBefore(day(100))));
    let backwards = NotShown::Backwards { from: day(200), to: day(5) };
    assert_eq!(proven.not_transferred(day(200), day(5)), Err(backwards), "it says nothing of day 200");
    let mut misdated = proven;
    let torrens_client::receipt::Fact::History(_, entries) = &mut misdated.fact else { panic!("a history") };
    entries.iter_mut().filter(|entry| entry.time == day(4)).for_each(|entry| entry.time = day(400));
    assert_eq!(misdated.not_transferred(day(2), day(50)), Err(NotShown::Transferred(day(400))), "time was set back");
    let title = verify(&world.receipt(Subject::Title(name(ALICE))).to_text(), &cluster()).unwrap();
    assert_eq!(title.not_transferred(day(1), day(2)), Err(NotShown::NoHistory));
}

#[test]
fn setting_a_lock_is_not_a_transfer_and_differs_from_a_key_change() {
    let mut world = with_history(0);
    let protect = |protection| Action::Protect { protection: Box::new(protection) };
    let own = Protection::none(key(3).public());
    let recovered = Protection { recovery: Some(KeySet::one(key(7).public())), ..own.clone() };
    world.act(protect(recovered), 3).1.unwrap();
    world.act(protect(own.clone()), 3).1.unwrap();
    let several = KeySet::new(1, vec![key(3).public(), key(8).public()]).unwrap();
    world.act(protect(Protection { owners: several, ..own }), 3).1.unwrap();
    let mut proven = verify(&world.receipt(Subject::History(name(ALICE))).to_text(), &cluster()).unwrap();
    let day = |day: u64| Timestamp(START + day * DAY);
    assert_eq!(proven.not_transferred(day(5), day(6)), Ok(()));
    assert_eq!(proven.not_transferred(day(5), day(7)), Err(NotShown::OtherKeys(day(7))));
    // As rules before version 13 tell it.
    let Fact::History(_, entries) = &mut proven.fact else { panic!("a history was asked for") };
    entries[4].event = Event::Protected { owner: key(3).public() };
    assert_eq!(proven.not_transferred(day(5), day(6)), Err(NotShown::KeysOrProtection(day(5))));
}

#[test]
fn a_name_has_no_owner_between_its_release_and_its_next_registration() {
    let mut world = with_history(0);
    world.act(Action::Release, 3).1.unwrap();
    world.position += 10;
    world.act(Action::Register, 3).1.unwrap();
    let proven = verify(&world.receipt(Subject::History(name(ALICE))).to_text(), &cluster()).unwrap();
    let day = |day: u64| Timestamp(START + day * DAY);
    assert_eq!(proven.not_transferred(day(6), day(15)), Err(NotShown::GivenBack(day(5))));
    assert_eq!(proven.not_transferred(day(6), day(16)), Err(NotShown::Transferred(day(16))));
    assert_eq!(proven.not_transferred(day(17), day(18)), Ok(()));
}

#[test]
fn a_receipt_shows_the_protection_and_that_a_name_was_released() {
    let mut world = with_history(0);
    let recovery = Some(KeySet::one(key(7).public()));
    let protection = Protection { recovery, delay: Some(60), ..Protection::none(key(3).public()) };
    world.act(Action::Protect { protection: Box::new(protection) }, 3).1.unwrap();
    let proven = |world: &mut World, subject| verify(&world.receipt(subject).to_text(), &cluster()).unwrap();
    let said = report(&proven(&mut world, Subject::Title(name(ALICE))), &cluster()).text;
    assert!(said.contains(&key(7).public().to_string()), "{said}");

    world.act(Action::Release, 3).1.unwrap();
    for subject in [Subject::Title(name(ALICE)), Subject::History(name(ALICE))] {
        assert_eq!(proven(&mut world, subject).fact, Fact::Free(name(ALICE)));
    }
}

#[test]
fn a_receipt_shows_the_expiry_unless_it_is_from_an_earlier_release() {
    let mut world = World::new();
    let terms = Terms { term: Some(365 * 86_400), redemption: 86_400, ..Terms::FOR_EVER };
    world.directory.set_terms(AllTerms::new([(name("names.example."), terms)]));
    world.act(Action::Register, 2).1.unwrap();
    let receipt = world.receipt(Subject::Title(name(ALICE)));
    let said = |receipt: &Receipt| report(&verify(&receipt.to_text(), &cluster()).unwrap(), &cluster()).text;
    assert!(said(&receipt).contains("term ends   2027-11-22"), "{}", said(&receipt));
    let mut earlier = Receipt { version: 1, ..receipt.clone() };
    assert_eq!(verify(&earlier.to_text(), &cluster()), Err(Unproven::TooMuch));
    earlier.parts.pop();
    assert!(!said(&earlier).contains("term ends  "));
    assert!(said(&earlier).contains("Not proven: later changes to the title, or the registration's expiry"));

    let now = Timestamp(START + 400 * DAY);
    let ended = world.directory.end_next(&name("names.example."), now, 1).unwrap();
    world.write(ended.rows);
    let history = verify(&world.receipt(Subject::History(name(ALICE))).to_text(), &cluster()).unwrap();
    let said = report(&history, &cluster()).text;
    assert!(
        said.contains("expired: its records are no longer published") && said.contains("Published: nothing"),
        "{said}"
    );
}
