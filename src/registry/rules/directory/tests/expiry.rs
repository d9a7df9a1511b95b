//! How long titles last: each row of the table in [`crate::directory::expiry`], and a model that knows these only.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::directory::expiry::Period;
use crate::directory::protection::{Delegate, KeySet, Protection};
use crate::directory::rules::WITH_TERMS;
use crate::directory::terms::{AllTerms, Terms};
use crate::directory::title::{Event, HistoryEntry, Title};
use torrens_core::rows::Table;

const ALICE: &str = "alice.example.";
const DAY: u32 = 86_400;
/// A year, a month, a month.
const TERMS: Terms = Terms { term: Some(365 * DAY), grace: 30 * DAY, redemption: 30 * DAY, ..Terms::FOR_EVER };

struct Case {
    directory: Directory,
    now: Timestamp,
}

impl Case {
    /// Alice registers a name of `example.` on these terms.
    fn new(terms: Terms) -> Self {
        let mut directory = genesis();
        directory.set_terms(AllTerms::new([(name("example."), terms)]));
        let mut case = Self { directory, now: NOW };
        case.act(ALICE, Action::Register, &[&alice()]).unwrap();
        case
    }

    fn act(&mut self, title: &str, action: Action, signers: &[&SecretKey]) -> Result<(), Refusal> {
        self.apply(title, action, signers).map(|_| ())
    }

    fn apply(&mut self, title: &str, action: Action, signers: &[&SecretKey]) -> Result<Applied, Refusal> {
        let operation = Operation { valid_until: Timestamp(u64::MAX), ..next(&self.directory, title, action) };
        let verified = operation.sign_by_all(signers).unwrap().verify().unwrap();
        let change = decide(&self.directory, &verified, Context { now: self.now, ..context(1) })?;
        Ok(self.directory.apply(change))
    }

    #[track_caller]
    fn refused(&mut self, action: Action, signers: &[&SecretKey], code: &str) {
        assert_eq!(self.act(ALICE, action, signers).unwrap_err().code(), code);
    }

    /// Time goes on, and what follows from it.
    fn pass(&mut self, days: u32) -> Vec<Applied> {
        self.now = self.now.later_by(u64::from(days * DAY));
        let (directory, now) = (&mut self.directory, self.now);
        std::iter::from_fn(|| directory.end_next(&name("example."), now, 7)).collect()
    }

    /// Days from now to the end of the term.
    fn days_left(&self) -> u64 {
        let ends = self.directory.title(&name(ALICE)).unwrap().expiry.as_ref().unwrap().ends;
        (ends.0 - self.now.0) / (1000 * u64::from(DAY))
    }
}

#[test]
fn a_title_lasts_for_its_term_is_redeemable_and_then_becomes_free() {
    let mut case = Case::new(TERMS);
    assert_eq!(case.pass(365 + 29), []);
    case.act(ALICE, set(&["www A 192.0.2.1"]), &[&alice()]).expect("in the grace period all is as always");

    let ended = case.pass(1);
    let [Applied { dirty, entry, .. }] = &ended[..] else { panic!("{ended:?}") };
    assert_eq!(dirty.keys().cloned().collect::<Vec<_>>(), [name(ALICE), name("www.alice.example.")]);
    assert!(dirty.values().all(Vec::is_empty), "nothing of it is published");
    assert_eq!(entry.event, Event::TermEnded { until: case.now.later_by(u64::from(30 * DAY)) });
    assert!(types_at(&case.directory, "www.alice.example.").is_empty());
    case.refused(set(&["www A 192.0.2.1"]), &[&alice()], "in-redemption");
    case.refused(Action::Register, &[&bob()], "name-taken");

    assert_eq!(case.pass(29), []);
    let ended = case.pass(1);
    assert_eq!(ended.iter().map(|ended| &ended.entry.event).collect::<Vec<_>>(), [&Event::Expired]);
    case.refused(Action::Renew, &[&alice()], "no-such-title");
    let registered = case.apply(ALICE, Action::Register, &[&bob()]).unwrap();
    assert_eq!(registered.entry.sequence, 4, "its history goes on");
    case.act(ALICE, set(&["www A 192.0.2.2"]), &[&bob()]).unwrap();
}

#[test]
fn a_redeemed_title_is_published_as_it_was() {
    let mut case = Case::new(TERMS);
    case.act(ALICE, set(&["www A 192.0.2.1"]), &[&alice()]).unwrap();
    case.pass(400);
    let renewed = case.apply(ALICE, Action::Renew, &[&alice()]).unwrap();
    assert_eq!(renewed.dirty.len(), 2);
    assert_eq!((types_at(&case.directory, "www.alice.example."), case.days_left()), (vec!["A".to_owned()], 365));
}

#[test]
fn a_renewal_adds_a_term_and_none_ends_more_than_ten_terms_ahead() {
    let mut case = Case::new(TERMS);
    case.pass(100);
    for terms in 2..=10 {
        case.act(ALICE, Action::Renew, &[&alice()]).unwrap();
        assert_eq!(case.days_left(), terms * 365 - 100);
    }
    let ends = case.directory.title(&name(ALICE)).unwrap().expiry.as_ref().unwrap().ends;
    let from = NOW.later_by(u64::from(365 * DAY));
    let refusal = case.act(ALICE, Action::Renew, &[&alice()]).unwrap_err();
    assert_eq!(refusal, Refusal::RenewedFarAhead { name: name(ALICE), ends, from });
    case.pass(265);
    case.act(ALICE, Action::Renew, &[&alice()]).expect("when it said");
}

#[test]
fn renewing_in_the_grace_period_gains_no_time() {
    let mut case = Case::new(TERMS);
    case.pass(365 + 20);
    case.act(ALICE, Action::Renew, &[&alice()]).unwrap();
    assert_eq!(case.days_left(), 365 - 20);
}

/// No replica could order anything for years.
#[test]
fn an_owner_who_could_not_renew_gets_the_full_redemption_period() {
    let mut case = Case::new(TERMS);
    assert_eq!(case.pass(2000).len(), 1, "it is not free at once");
    assert_eq!(case.pass(29), []);
    case.act(ALICE, Action::Renew, &[&alice()]).unwrap();
    assert_eq!(case.days_left(), 365);
}

#[test]
fn any_one_party_renews_a_protected_title_and_a_servers_key_does_not() {
    let mut case = Case::new(TERMS);
    let [lock, recovery, server] = [6, 7, 8].map(key);
    let one = |key: &SecretKey| Some(KeySet::one(key.public()));
    let delegates = vec![Delegate { key: server.public(), name: name(ALICE), types: Vec::new() }];
    let protection = Protection {
        lock: one(&lock),
        recovery: one(&recovery),
        locks_records: true,
        delay: None,
        delegates,
        ..Protection::none(alice().public())
    };
    case.act(ALICE, Action::Protect { protection: Box::new(protection) }, &[&alice(), &lock]).unwrap();
    for key in [&alice(), &lock, &recovery] {
        case.act(ALICE, Action::Renew, &[key]).unwrap();
    }
    case.refused(Action::Renew, &[&server], "wrong-owner");
    // Whoever has a server's key, and changes records all the time, does not have the renewal come too late.
    let renewal = Operation { valid_until: Timestamp(u64::MAX), ..next(&case.directory, ALICE, Action::Renew) };
    case.act(ALICE, set(&["www A 192.0.2.66"]), &[&server]).unwrap();
    decide(&case.directory, &verified(renewal, &recovery), context(1)).unwrap();
}

#[test]
fn permanent_titles_stay_permanent_and_expiring_ones_can_become_permanent() {
    let mut case = Case::new(Terms::FOR_EVER);
    case.refused(Action::Renew, &[&alice()], "no-end");
    case.directory.set_terms(AllTerms::new([(name("example."), TERMS)]));
    case.refused(Action::Renew, &[&alice()], "no-end");
    assert_eq!(case.pass(10_000), []);

    let mut case = Case::new(TERMS);
    case.directory.set_terms(AllTerms::new([(name("example."), Terms::FOR_EVER)]));
    let renewed = case.apply(ALICE, Action::Renew, &[&alice()]).unwrap();
    assert_eq!(renewed.entry.event, Event::Renewed { ends: None });
    assert_eq!((case.pass(10_000), case.directory.next_end()), (vec![], None));
}

/// The registry's `held`; `alice`, and `inner` above another zone, which came with Alice's key from an earlier network.
fn with_owners() -> Directory {
    let mut earlier = torrens_zone::master::ZoneFile { apex: name("example."), records: BTreeMap::new() };
    for (owner, key) in [("alice.example.", &alice()), ("inner.example.", &alice()), ("held.example.", &registry())] {
        let rrset = crate::directory::publish::owner_key(&key.public());
        earlier.records.insert((name(owner), Rtype::KEY), rrset);
    }
    let inner = parse_zone(INNER, "", Some(name("zone.inner.example.")), &mut |_: &str| Err(String::new())).unwrap();
    Directory::genesis(vec![earlier, inner], registry().public(), NOW).unwrap().0
}

/// Nobody could register it again.
#[test]
fn a_title_that_contains_a_zone_is_never_freed() {
    let mut directory = with_owners();
    let release = next(&directory, "inner.example.", Action::Release);
    assert_eq!(judge(&directory, release.clone(), &alice()).unwrap_err().code(), "keeps-zone");
    let before = Context { rules: WITH_TERMS - 1, ..context(1) };
    decide(&directory, &verified(release, &alice()), before).expect("by the rules before");
    let _ = act(&mut directory, "held.example.", Action::Release, &registry());
}

#[test]
fn the_registrys_titles_never_expire_and_imported_owned_titles_start_a_term() {
    let mut directory = with_owners();
    directory.set_terms(AllTerms::new([(name("example."), TERMS)]));
    let rows = directory.begin_terms(NOW);
    assert_eq!(
        rows.iter().map(|row| (row.table, &row.key)).collect::<Vec<_>>(),
        [(Table::Term, &name(ALICE).as_wire().to_vec())]
    );
    let ends = directory.titles(&name("example.")).map(|title| (title.name.to_string(), title.expiry.is_some()));
    assert_eq!(
        ends.collect::<Vec<_>>(),
        [("alice.example.", true), ("held.example.", false), ("inner.example.", false)]
            .map(|(name, ends)| (name.to_owned(), ends))
    );
}

#[test]
fn the_expiry_is_stored_in_its_own_row_and_reloaded() {
    let mut case = Case::new(TERMS);
    let mut stored = BTreeMap::new();
    let mut load = |rows: Vec<torrens_core::rows::Row>, expected: &Directory| {
        stored.extend(rows.into_iter().map(|row| ((row.table, row.key), row.value)));
        let of = |wanted: Table| -> Vec<(Vec<u8>, Vec<u8>)> {
            let rows = stored.iter().filter(|((table, _), _)| *table == wanted);
            rows.filter_map(|((_, key), value)| Some((key.clone(), value.clone()?))).collect()
        };
        let mut read = genesis();
        read.set_terms(expected.terms().clone());
        for (_, row) in of(Table::Title) {
            read.put(torrens_core::codec::decode::<Title>(&row, usize::MAX).unwrap());
        }
        read.load_expiries(&of(Table::Term)).unwrap();
        read.access.details_since.clone_from(&expected.access.details_since);
        read.access.deed_length.clone_from(&expected.access.deed_length);
        assert!(read == *expected);
        of(Table::Term).len()
    };
    let renewed = case.apply(ALICE, Action::Renew, &[&alice()]).unwrap();
    assert_eq!(load(renewed.rows, &case.directory), 1);
    for (days, left) in [(1000, 1), (30, 0)] {
        let rows = case.pass(days).into_iter().flat_map(|ended| ended.rows).collect();
        assert_eq!(load(rows, &case.directory), left);
    }
}

/// Nobody signed it, and still no later operation can stand in its place.
#[test]
fn the_next_operation_chains_to_expiry_events() {
    let mut case = Case::new(TERMS);
    let before = next(&case.directory, ALICE, Action::Renew);
    let HistoryEntry { digest, sequence, position, signer, .. } = case.pass(395)[0].entry.clone();
    assert_eq!((sequence, position, signer.is_usable()), (1, 7, false));
    let title = case.directory.title(&name(ALICE)).unwrap();
    assert_eq!((title.head, title.sequence), (digest, 1));
    let late = Operation { valid_until: Timestamp(u64::MAX), ..before };
    let renewed = judge(&case.directory, late, &alice()).unwrap();
    assert_eq!(renewed.entry().sequence, 2, "a renewal counts whatever came before it, and stands behind that");
}

/// What somebody tries with a name.
#[derive(Clone, Copy, Debug)]
enum Try {
    Register,
    Renew,
    Set,
    Release,
}

/// Days, as the table in the module has them.
#[derive(Clone, Copy, Debug)]
struct Held {
    by: u8,
    ends: u32,
    redeemable_until: Option<u32>,
}

fn model(held: Option<Held>, tried: Try, signer: u8, today: u32) -> Option<Option<Held>> {
    let new = Held { by: signer, ends: today + 365, redeemable_until: None };
    let Some(held) = held else { return matches!(tried, Try::Register).then_some(Some(new)) };
    if held.by != signer {
        return None;
    }
    let is_dark = held.redeemable_until.is_some();
    match tried {
        Try::Register => None,
        Try::Renew if is_dark => Some(Some(new)),
        Try::Renew => (held.ends + 365 <= today + 3650).then_some(Some(Held { ends: held.ends + 365, ..held })),
        Try::Set => (!is_dark).then_some(Some(held)),
        Try::Release => (!is_dark).then_some(None),
    }
}

fn after(held: Held, today: u32) -> Option<Held> {
    match held.redeemable_until {
        None if held.ends + 30 <= today => Some(Held { redeemable_until: Some(today + 30), ..held }),
        Some(until) if until <= today => None,
        _ => Some(held),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(200))]

    #[test]
    fn expiry_matches_the_model(
        tries in proptest::collection::vec(
            (
                prop_oneof![2 => Just(Try::Register), 3 => Just(Try::Renew), 2 => Just(Try::Set), 1 => Just(Try::Release)],
                0..3usize,
                2..4u8,
                prop_oneof![2 => 0..3u32, 2 => 0..40u32, 1 => 300..500u32],
            ),
            1..60,
        ),
    ) {
        const NAMES: [&str; 3] = [ALICE, "bob.example.", "carol.example."];
        let mut case = Case::new(TERMS);
        let mut titles = [Some(Held { by: 2, ends: 365, redeemable_until: None }), None, None];
        let mut today = 0;
        for (tried, at, signer, days) in tries {
            today += days;
            let ended = case.pass(days).len();
            let expected = titles.map(|held| held.and_then(|held| after(held, today)));
            let changed = |(before, after): (&Option<Held>, &Option<Held>)| {
                before.map(|held| held.redeemable_until) != after.map(|held| held.redeemable_until)
            };
            prop_assert_eq!(ended, titles.iter().zip(&expected).filter(|pair| changed(*pair)).count());
            titles = expected;
            let action = match tried {
                Try::Register => Action::Register,
                Try::Renew => Action::Renew,
                Try::Release => Action::Release,
                Try::Set => put(NAMES[at], Rtype::A, 300, &[&[192, 0, 2, signer]]),
            };
            let expected = model(titles[at], tried, signer, today);
            let found = case.act(NAMES[at], action, &[&key(signer)]);
            prop_assert_eq!(expected.is_some(), found.is_ok(), "{:?} on day {}: {:?}", tried, today, found);
            titles[at] = expected.unwrap_or(titles[at]);
            for (held, text) in titles.iter().zip(NAMES) {
                let title = case.directory.title(&name(text));
                prop_assert_eq!(held.map(|held| key(held.by).public()), title.map(|title| title.owner));
                let is_shown = held.is_some_and(|held| held.redeemable_until.is_none());
                prop_assert_eq!(is_shown, !types_at(&case.directory, text).is_empty());
                let is_dark = title.is_some_and(|title| {
                    matches!(title.expiry.as_ref().unwrap().period, Period::Redemption { .. })
                });
                prop_assert_eq!(is_dark, held.is_some_and(|held| held.redeemable_until.is_some()));
            }
        }
    }
}
