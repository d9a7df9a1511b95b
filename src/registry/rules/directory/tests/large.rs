//! Titles that are stored in one row per owner name.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore, SeedableRng};

use super::*;
use crate::directory::access::grant::Record;
use crate::directory::access::request::{AccessRequest, Removal};
use crate::directory::changed_rrsets::ChangedRrsets;
use crate::directory::layout::{read_title, records_key};
use crate::directory::primary::Changes;
use crate::directory::quota::Quota;
use crate::directory::rrsets::Rrsets;
use crate::directory::rules::WITH_LARGE_TITLES;
use crate::directory::state::LoadError;
use crate::directory::terms::{AllTerms, Terms};
use crate::directory::title::{Event, Title};
use crate::limits::{
    MAX_INLINE_RRSETS, MAX_MIGRATED_RRSETS, MAX_NAMES_BELOW_CUT, MAX_TITLE_ROW, SWEEP_NAMES, TITLES_PER_HOUR,
};
use torrens_core::codec;
use torrens_core::rows::{Row, Table, TableRows};
use torrens_zone::master::ZoneFile;
use torrens_zone::records::{RecordsError, check_relations};

const ALICE: &str = "alice.example.";

/// A directory, its stored titles, and the zone as it follows from the dirty names alone.
struct Case {
    directory: Directory,
    stored: BTreeMap<Vec<u8>, Vec<u8>>,
    zone: BTreeMap<Name, Vec<Rrset>>,
    now: Timestamp,
}

fn file(text: &str) -> ZoneFile {
    parse_zone(text, "zone", Some(name("example.")), &mut |_: &str| Err(String::new())).unwrap()
}

fn hosts(range: Range<usize>) -> Action {
    let lines: Vec<String> = range.map(|host| format!("host{host:05} A 192.0.2.1")).collect();
    set(&lines.iter().map(String::as_str).collect::<Vec<_>>())
}

fn without_hosts(range: Range<usize>) -> Action {
    let delete = |host| RecordChange::Delete { name: name(&format!("host{host:05}.{ALICE}")), rtype: Rtype::A };
    Action::Set { changes: range.map(delete).collect() }
}

fn bytes(rows: &[Row]) -> usize {
    rows.iter().map(|row| row.key.len() + row.value.as_ref().map_or(0, Vec::len)).sum()
}

impl Case {
    fn founded(file: ZoneFile, rules: u16) -> Self {
        let (directory, rows) = Directory::genesis_under(vec![file], registry().public(), NOW, rules).unwrap();
        let mut case = Self { directory, stored: BTreeMap::new(), zone: BTreeMap::new(), now: NOW };
        case.zone = case.published();
        case.store(&rows, BTreeMap::new());
        case
    }

    /// Alice's title with `count` hosts.
    fn new(count: usize, terms: Terms) -> Self {
        let mut case = Self::founded(file(INNER), NEWEST);
        case.directory.set_terms(AllTerms::new([(name("example."), terms)]));
        case.directory.begin_quota(&name("example."), Quota::MANAGED);
        case.must(Action::Register, &alice());
        for start in (0..count).step_by(1000) {
            case.must(hosts(start..count.min(start + 1000)), &alice());
        }
        case
    }

    fn store(&mut self, rows: &[Row], dirty: BTreeMap<Name, Vec<Rrset>>) {
        for Row { key, value, .. } in rows.iter().filter(|row| row.table == Table::Title).cloned() {
            match value {
                Some(value) => self.stored.insert(key, value),
                None => self.stored.remove(&key),
            };
        }
        self.zone.extend(dirty);
        self.zone.retain(|_, rrsets| !rrsets.is_empty());
    }

    fn decide(&self, action: Action, signer: &SecretKey) -> Result<Change, Refusal> {
        let operation = Operation { valid_until: Timestamp(u64::MAX), ..next(&self.directory, ALICE, action) };
        decide(&self.directory, &verified(operation, signer), Context { now: self.now, ..context(1) })
    }

    fn act(&mut self, action: Action, signer: &SecretKey) -> Result<Applied, Refusal> {
        let change = self.decide(action, signer)?;
        let applied = self.directory.apply(change);
        self.store(&applied.rows, applied.dirty.clone());
        Ok(applied)
    }

    #[track_caller]
    fn must(&mut self, action: Action, signer: &SecretKey) {
        let _ = self.act(action, signer).unwrap();
    }

    /// Ends the title's current period.
    fn expire(&mut self) {
        self.now = self.directory.next_end().unwrap();
        let applied = self.directory.end_next(&name("example."), self.now, 1).unwrap();
        assert!(applied.dirty.len() <= SWEEP_NAMES + 1);
        self.store(&applied.rows, applied.dirty);
    }

    /// Takes one step of a sweep, if there is one.
    fn sweep(&mut self) -> bool {
        let Some(title) = self.directory.sweeping(&name("example.")).next().cloned() else { return false };
        let mut rows = Vec::new();
        let dirty = self.directory.sweep(&title, &mut rows);
        assert!((1..=SWEEP_NAMES + 1).contains(&dirty.len()) && rows.len() <= SWEEP_NAMES);
        self.store(&rows, dirty);
        true
    }

    /// Applies a version from the primary, and returns its rows.
    fn transfer(&mut self, file: &ZoneFile, rules: u16) -> Vec<Row> {
        let changes = Changes::between(&self.directory, file);
        let update = self.directory.judge_changes_under(&file.apex, &changes, None, rules).unwrap();
        let (dirty, rows) = self.directory.apply_changes(update, NOW, 1);
        let dirty = dirty.into_iter().map(|name| (name.clone(), self.directory.rrsets_at(&file.apex, &name))).collect();
        self.store(&rows, dirty);
        assert!(Changes::between(&self.directory, file).is_empty());
        rows
    }

    fn title(&self) -> &Title {
        self.directory.title(&name(ALICE)).unwrap()
    }

    fn published(&self) -> BTreeMap<Name, Vec<Rrset>> {
        let apex = name("example.");
        self.directory.names(&apex).map(|name| (name.clone(), self.directory.rrsets_at(&apex, &name))).collect()
    }

    fn load(&self) -> Result<Directory, LoadError> {
        let rows: TableRows = self.stored.clone().into_iter().collect();
        Directory::load(&self.directory.zones_row().value.unwrap(), &rows)
    }

    #[track_caller]
    fn assert_loads(&self) {
        let loaded = self.load().unwrap();
        assert!(loaded.sweeps == self.directory.sweeps);
        assert_eq!(loaded.title_count(), self.directory.title_count());
        for title in self.directory.titles(&name("example.")) {
            let other = loaded.title(&title.name).unwrap();
            assert!(**other == Title { expiry: None, ..Title::clone(title) });
            assert_eq!(other.records.is_split(), title.records.is_split());
            assert_eq!(other.records.acme_names(), title.records.acme_names());
            assert_eq!(other.records.size(), title.records.size());
        }
    }

    /// Finishes all sweeps, and compares the zone with one that is computed from scratch.
    #[track_caller]
    fn assert_settles(&mut self) {
        self.assert_loads();
        while self.sweep() {
            self.assert_loads();
        }
        assert!(self.zone == self.published());
    }
}

#[test]
fn incremental_validation_and_publishing_equal_a_computation_from_scratch() {
    let (mut accepted, mut errors) = (0, BTreeSet::new());
    for seed in 0..12 {
        let mut rng = ChaCha20Rng::seed_from_u64(seed);
        let mut random = |below: usize| rng.next_u32() as usize % below;
        // Inline, about to be split, and split.
        let mut case = Case::new([0, MAX_INLINE_RRSETS - 5, MAX_INLINE_RRSETS + 1][seed as usize % 3], Terms::FOR_EVER);
        for step in 0..120 {
            let mut model = case.title().records.to_map();
            let mut changes = BTreeMap::new();
            for _ in 0..=random(3) {
                let labels = ["a.", "b.", "_acme-challenge."];
                let owner: String = (0..random(4)).map(|_| labels[random(labels.len())]).collect();
                let records =
                    ["A 192.0.2.1", "A 192.0.2.2", "TXT x", "NS ns.", "CNAME c.", "DNAME d.", "DS 1 13 200 00"];
                let line = format!("{owner}{ALICE} {}", records[random(records.len())]);
                let (name, rrset) = parse_records(&[line], &name(ALICE), 300).unwrap().remove(0);
                let existing: Vec<_> = model.keys().filter(|(name, _)| !name.to_string().starts_with("host")).collect();
                match random(3) {
                    0 if !existing.is_empty() => changes.insert(existing[random(existing.len())].clone(), None),
                    _ => changes.insert((name, rrset.rtype), Some(rrset)),
                };
            }
            let change = |((name, rtype), rrset): ((Name, Rtype), Option<Rrset>)| match rrset {
                Some(rrset) => {
                    model.insert((name.clone(), rtype), rrset.clone());
                    RecordChange::Put { name, rrset }
                }
                None => {
                    model.remove(&(name.clone(), rtype));
                    RecordChange::Delete { name, rtype }
                }
            };
            let action = Action::Set { changes: changes.into_iter().map(change).collect() };
            let before = case.directory.clone();
            let result = case.act(action, &alice());
            let expected = check_relations(&model).map_err(Refusal::from);
            assert_eq!(result.as_ref().err(), expected.as_ref().err(), "seed {seed}, step {step}");
            let Ok(applied) = result.inspect_err(|refusal| _ = errors.insert(refusal.code())) else { continue };
            accepted += 1;
            let title = case.title();
            assert!(title.records.to_map() == model, "seed {seed}, step {step}");
            assert_eq!(title.records.size(), Rrsets::from(model).size());
            assert_eq!(applied.dirty, before.dirty_within(title, Some(&title.name)), "seed {seed}, step {step}");
            let differences = before.title(&title.name).unwrap().records.differences(&title.records);
            let exists = |key: &(Name, Rtype)| title.records.iter().any(|(other, _)| other == key);
            let (set, deleted): (Vec<_>, Vec<_>) = differences.into_iter().cloned().partition(exists);
            let Event::RecordsChanged { first, count } = &applied.entry.event else { panic!("another event") };
            assert_eq!(*count as usize, first.len());
            assert_eq!(ChangedRrsets::read(first, *count), ChangedRrsets { set: &set, deleted: &deleted, unlisted: 0 });
        }
        case.assert_settles();
        case.must(Action::Transfer { to: bob().public() }, &alice());
        let mut kept = case.title().records.to_map();
        kept.retain(|(name, _), _| !name.to_string().contains("_acme-challenge"));
        case.must(Action::Accept, &bob());
        assert!(case.title().records.to_map() == kept, "seed {seed}");
        case.assert_settles();
    }
    assert!(accepted > 300, "{accepted}");
    assert_eq!(errors, ["cname-conflict", "delegation-conflict", "dname-conflict"].into());
}

#[test]
fn a_change_writes_as_much_in_a_title_of_ten_thousand_hosts_as_in_one_of_a_thousand() {
    let written = [1000, 10_000].map(|count| {
        let mut case = Case::new(count, Terms::FOR_EVER);
        let transfer = Action::Transfer { to: bob().public() };
        let actions = [set(&["host00007 A 192.0.2.9"]), set(&["sub NS ns."]), without_hosts(8..9), transfer];
        let mut applied: Vec<Applied> = actions.map(|action| case.act(action, &alice()).unwrap()).into();
        applied.push(case.act(Action::Accept, &bob()).unwrap());
        case.assert_settles();
        assert!(applied.iter().all(|applied| applied.dirty.len() <= 1));
        applied.iter().map(|applied| bytes(&applied.rows)).collect::<Vec<_>>()
    });
    // The offer and the acceptance also store their signed bytes for the deed.
    for ((small, large), limit) in written[0].iter().zip(&written[1]).zip([500, 500, 500, 600, 900]) {
        // The title's totals are variable-length integers.
        assert!(*large <= small + 3 && *large < limit, "{written:?}");
    }
}

#[test]
fn earlier_releases_read_every_title_that_they_could_create_and_reject_larger_ones() {
    let mut case = Case::new(MAX_INLINE_RRSETS, Terms::FOR_EVER);
    let as_earlier = |case: &Case| codec::decode::<Title>(&case.stored[name(ALICE).as_wire()], MAX_TITLE_ROW);
    assert_eq!(as_earlier(&case).as_ref(), Ok(case.title()));
    case.must(set(&["more A 192.0.2.1"]), &alice());
    assert!(as_earlier(&case).is_err());
    let header = read_title(&case.stored[name(ALICE).as_wire()]).unwrap();
    assert_eq!((header.records.len(), header.records.iter().count()), (MAX_INLINE_RRSETS + 1, 0));
    case.assert_settles();

    case.must(without_hosts(0..MAX_INLINE_RRSETS / 2), &alice());
    assert!(case.title().records.is_split(), "a title near the limit keeps its layout");
    case.must(delete("more.alice.example.", Rtype::A), &alice());
    assert_eq!(as_earlier(&case).as_ref(), Ok(case.title()));
    assert_eq!(case.stored.keys().filter(|key| key.starts_with(name(ALICE).as_wire())).count(), 1);
    case.assert_settles();
}

#[test]
fn a_missing_or_damaged_row_of_an_owner_name_is_detected() {
    let mut case = Case::new(600, Terms::FOR_EVER);
    let key = records_key(&name(ALICE), &name("host00007.alice.example."));
    let row = case.stored.remove(&key).unwrap();
    assert!(matches!(case.load(), Err(LoadError::Title { .. })));
    case.stored.insert(key, row[1..].to_vec());
    assert!(matches!(case.load(), Err(LoadError::Title { .. })));
}

#[test]
fn a_quota_refuses_only_growth() {
    let mut case = Case::new(600, Terms::FOR_EVER);
    case.directory.begin_quota(&name("example."), Quota::new(601, 64).unwrap());
    case.must(hosts(600..601), &alice());
    let too_many = Err(RecordsError::TooManyRrsets { rrsets: 602 }.into());
    assert_eq!(case.act(hosts(601..602), &alice()), too_many);
    let opaque = |owner| put(owner, Rtype(65280), 300, &[&[1; 16_000], &[2; 16_000]]);
    case.must(without_hosts(0..2), &alice());
    case.must(opaque("a.alice.example."), &alice());
    assert_eq!(case.act(opaque("b.alice.example."), &alice()).unwrap_err().code(), "too-many-bytes");

    case.directory.begin_quota(&name("example."), Quota::MINIMUM);
    case.must(set(&["host00007 A 192.0.2.9"]), &alice());
    case.must(without_hosts(2..3), &alice());
    assert_eq!(case.act(hosts(2..3), &alice()).unwrap_err().code(), "too-many-rrsets");
}

#[test]
fn empty_non_terminals_count_against_the_quota() {
    let deep = |host: usize| set(&[&format!("{}h{host} A 192.0.2.1", "a.".repeat(99))]);
    let mut case = Case::new(0, Terms::FOR_EVER);
    case.directory.begin_quota(&name("example."), Quota::new(525, 64).unwrap());
    (0..21).for_each(|host| case.must(deep(host), &alice()));
    let refusal = case.act(hosts(0..1), &alice()).unwrap_err().to_string();
    assert!(refusal.contains("2101 names") && refusal.contains("allows 2100"), "{refusal}");

    case.directory.begin_quota(&name("example."), Quota::MINIMUM);
    case.must(set(&["a.h0 A 192.0.2.1"]), &alice());
    assert!(case.act(deep(21), &alice()).is_err());
}

#[test]
fn one_proposer_has_capacity_for_ten_thousand_hosts_at_once() {
    let mut case = Case::new(0, Terms::FOR_EVER);
    let mut places = 0;
    for start in (0..10_000).step_by(1000) {
        let change = case.decide(hosts(start..start + 1000), &alice()).unwrap();
        places += case.directory.growth(&change);
        let _ = case.directory.apply(change);
    }
    // In the largest cluster, a proposer has a 64th of the hourly growth.
    assert!((1..TITLES_PER_HOUR / 64).contains(&places), "{places}");
    let open = with_alice();
    let change = judge(&open, next(&open, ALICE, hosts(0..1000)), &alice()).unwrap();
    assert!(open.growth(&change) > 50, "the default quota of an open zone gives no discount");
}

#[test]
fn expiry_renewal_and_release_proceed_in_steps_whenever_they_are_interrupted() {
    let terms = Terms { term: Some(86_400), grace: 0, redemption: 86_400, ..Terms::FOR_EVER };
    for steps in 0..4 {
        let mut case = Case::new(2 * SWEEP_NAMES + 100, terms);
        let interrupt = |case: &mut Case| (0..steps).for_each(|_| _ = case.sweep());
        case.expire();
        interrupt(&mut case);
        case.assert_loads();
        case.must(Action::Renew, &alice());
        case.must(without_hosts(0..3), &alice());
        case.assert_settles();
        assert!(case.zone.len() > 2 * SWEEP_NAMES);

        case.expire();
        interrupt(&mut case);
        case.expire();
        interrupt(&mut case);
        case.assert_loads();
        // The next owner must not inherit the rows that are left, even with a title that is split again.
        case.must(Action::Register, &bob());
        case.must(hosts(5..[6, 700][steps % 2]), &bob());
        case.assert_settles();
        case.must(Action::Release, &bob());
        case.assert_settles();
        assert_eq!(case.stored.keys().filter(|key| key.starts_with(name(ALICE).as_wire())).count(), 1);
        assert!(case.zone.keys().all(|owner| !owner.is_within(&name(ALICE))));
    }
}

/// Adds `range` of delegations under `label`.
fn delegate(file: &mut ZoneFile, label: &str, range: Range<usize>) {
    let rrset = Rrset::new(Rtype::NS, 300, vec![name("ns.").as_wire().to_vec()]);
    file.records.extend(range.map(|at| ((name(&format!("d{at}.{label}.example.")), Rtype::NS), rrset.clone())));
}

#[test]
fn labels_from_protocol_version_14_are_migrated_when_they_change_and_a_few_at_a_time() {
    const SIZE: usize = MAX_MIGRATED_RRSETS - 100;
    let mut zone = file(INNER);
    for (label, size) in [("ac", SIZE), ("co", 1000), ("org", 1000)] {
        delegate(&mut zone, label, 0..size);
    }
    let mut case = Case::founded(zone.clone(), WITH_LARGE_TITLES - 1);
    case.directory.leave_to_primary(&zone.apex).unwrap();
    case.zone = case.published();
    delegate(&mut zone, "co", 1000..1001);
    case.transfer(&zone, WITH_LARGE_TITLES - 1);
    let split = |case: &Case| {
        ["ac", "co", "org"].map(|at| case.directory.title(&name(&format!("{at}.example."))).unwrap().records.is_split())
    };
    assert_eq!((split(&case), case.stored.len()), ([false; 3], 4));

    case.directory = case.load().unwrap();
    delegate(&mut zone, "ac", SIZE..SIZE + 1);
    delegate(&mut zone, "co", 1001..1002);
    assert!(case.transfer(&zone, WITH_LARGE_TITLES).len() < MAX_MIGRATED_RRSETS);
    assert_eq!(split(&case), [true, false, false]);
    delegate(&mut zone, "co", 1002..1003);
    case.transfer(&zone, WITH_LARGE_TITLES);
    assert_eq!(split(&case), [true, true, false]);

    let head = |case: &Case| case.directory.title(&name("ac.example.")).unwrap().head;
    let before = head(&case);
    delegate(&mut zone, "ac", SIZE + 1..SIZE + 2);
    assert!(bytes(&case.transfer(&zone, WITH_LARGE_TITLES)) < 500);
    assert_ne!(head(&case), before);
    zone.records.retain(|(owner, _), _| !owner.is_within(&name("co.example.")));
    case.transfer(&zone, WITH_LARGE_TITLES);
    assert!(case.stored.keys().all(|key| !key.starts_with(name("co.example.").as_wire())));
    case.assert_settles();
}

#[test]
fn a_zone_file_can_bring_a_title_up_to_the_quota() {
    let mut zone = file(INNER);
    delegate(&mut zone, "alice", 0..600);
    let zone = file(&zone.to_text());
    assert_eq!(zone.check_titles_within(600, 1 << 20), Ok(()));
    assert_eq!(zone.check_titles_within(599, 1 << 20).unwrap_err().rrsets, 600);
    assert!(zone.check_titles_within(600, 1000).is_err());
    let mut case = Case::founded(zone, NEWEST);
    assert!(case.title().records.is_split());
    case.assert_settles();
}

#[test]
fn a_delegation_cannot_hide_or_expose_more_names_than_the_limit() {
    let mut case = Case::new(MAX_NAMES_BELOW_CUT + 1, Terms::default());
    let is_refused = |result: Result<Change, Refusal>| result.is_err_and(|it| it.code() == "delegation-conflict");
    assert!(is_refused(case.decide(set(&["@ NS ns."]), &alice())));
    case.must(without_hosts(0..1), &alice());
    case.must(set(&["@ NS ns."]), &alice());
    case.must(hosts(0..1), &alice());
    case.must(set(&["@ NS other."]), &alice());
    let delete = RecordChange::Delete { name: name(ALICE), rtype: Rtype::NS };
    assert!(is_refused(case.decide(Action::Set { changes: vec![delete] }, &alice())));
}

#[test]
fn the_owners_can_remove_a_delegation_whatever_was_written_below_it() {
    let mut case = Case::new(0, Terms::default());
    case.must(set(&["@ NS ns."]), &alice());
    for start in [0, 1000] {
        case.must(hosts(start..start + 1000), &alice());
    }
    let records = vec![Record { name: name(ALICE), rtype: Rtype::NS, rdata: name("ns.").as_wire().to_vec() }];
    let applied = case.act(AccessRequest::Remove(Removal { records, ..Removal::default() }).to_action(), &alice());
    assert_eq!(applied.unwrap().dirty.len(), 1);
    case.assert_loads();
    case.assert_settles();
    assert_eq!(case.zone, case.published());
    assert_eq!(case.decide(set(&["@ NS ns."]), &alice()).unwrap_err().code(), "delegation-conflict");
}
