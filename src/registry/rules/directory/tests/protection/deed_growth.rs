//! The bound that `history-per-day` puts on a deed, and what it must not delay.

use std::collections::BTreeSet;

use proptest::prelude::{any, proptest};

use super::*;
use crate::directory::access::grant::GrantId;
use crate::directory::protection::Party;
use crate::directory::rules::WITH_BOUNDED_DEEDS;
use crate::directory::signed_forms::{Naming, Parties, Quorum, Step};
use crate::limits::{
    MAX_AUTHENTICATOR_DATA, MAX_CLIENT_DATA, MAX_DELEGATED_TYPES, MAX_DELEGATES, MAX_KEPT_GRANTS, MAX_KEYS_PER_SET,
    MAX_SIGNATURES, MAX_STEP_WITHOUT_GRANTS, STEP_INTERVAL_MS,
};
use torrens_core::codec;
use torrens_core::internal::{POST_QUANTUM_BYTES, PostQuantumKey};
use torrens_core::rows::Table;

const THIEF: u8 = 9;
const TOO_SOON: &str = "step-too-soon";

fn report(protection: Protection, grants: usize) -> Action {
    let id = |number: usize| GrantId(std::array::from_fn(|at| number.to_be_bytes()[at % size_of::<usize>()]));
    AccessRequest::Stolen { protection: Box::new(protection), kept: (0..grants).map(id).collect() }.to_action()
}

fn delegate() -> Delegate {
    Delegate { key: public(SERVER), name: name(ALICE), types: Vec::new() }
}

/// Without a lock, so that the owner key decides at once.
fn recoverable(owner: u8) -> Protection {
    Protection { owners: KeySet::one(public(owner)), lock: None, delegates: vec![delegate()], ..protected() }
}

fn declaration(Protection { owners, lock, recovery, .. }: Protection) -> Action {
    Naming::Declaration { owners, lock, recovery }.to_action()
}

/// A title whose owners have used up their allowance, and have just had their turn.
fn exhausted() -> Case {
    let mut case = Case::new(recoverable(OWNER));
    case.limit("2KiB");
    case.act(report(recoverable(THIEF), 100), &[OWNER, THIEF]).unwrap();
    case.act(protect(recoverable(OWNER)), &[THIEF, OWNER]).unwrap();
    case
}

#[test]
fn beyond_the_allowance_grants_are_refused_and_other_steps_are_spaced() {
    let mut case = exhausted();
    let start = case.now;
    case.refused(report(recoverable(NEW_OWNER), 1), &[OWNER, NEW_OWNER], "history-limit");
    let marked = Naming::Change { action: report(recoverable(NEW_OWNER), 1), named: (&recoverable(NEW_OWNER)).into() };
    case.refused(marked.to_action(), &[OWNER, NEW_OWNER], "history-limit");
    case.now.0 += STEP_INTERVAL_MS - 1;
    case.refused(report(recoverable(NEW_OWNER), 0), &[OWNER, NEW_OWNER], TOO_SOON);
    case.now.0 += 1;
    case.act(report(recoverable(NEW_OWNER), 0), &[OWNER, NEW_OWNER]).unwrap();

    // Only the first report is owed, however many steps have followed it.
    for owner in [OWNER, NEW_OWNER].into_iter().cycle().take(20) {
        case.now.0 += STEP_INTERVAL_MS;
        case.act(protect(recoverable(owner)), &[NEW_OWNER, OWNER]).unwrap();
    }
    case.now = Timestamp(start.0 + 2 * DAY);
    case.act(report(recoverable(OWNER), 100), &[NEW_OWNER, OWNER]).unwrap();
}

#[test]
fn acceptances_releases_and_registrations_share_the_allowance() {
    let mut case = exhausted();
    case.act(Action::Transfer { to: public(THIEF) }, &[OWNER]).unwrap();
    for (action, signer) in [(Action::Accept, THIEF), (Action::Release, THIEF), (Action::Register, NEW_OWNER)] {
        case.refused(action.clone(), &[signer], TOO_SOON);
        case.now.0 += STEP_INTERVAL_MS;
        case.act(action, &[signer]).unwrap();
    }
    case.refused(report(recoverable(OWNER), 1), &[NEW_OWNER, OWNER], "history-limit");
}

#[test]
fn a_completion_pays_for_the_grants_that_its_request_keeps() {
    let mut case = Case::new(protected());
    case.limit("2KiB");
    for (owner, grants, expected) in [(THIEF, 1000, Ok(())), (OWNER, 0, Ok(())), (THIEF, 1, Err("history-limit"))] {
        let protection = Protection { owners: KeySet::one(public(owner)), ..protected() };
        case.act(report(protection, grants), &[OWNER, THIEF]).unwrap();
        case.now.0 += DAY;
        assert_eq!(case.act(Action::Complete, &[owner]).map_err(|it| it.code()), expected);
    }
}

#[test]
fn cancellations_and_removals_of_delegates_never_wait() {
    let mut case = exhausted();
    case.act(Action::Transfer { to: public(THIEF) }, &[OWNER]).unwrap();
    case.act(Action::Cancel, &[OWNER]).unwrap();
    case.act(protect(Protection { delegates: Vec::new(), ..recoverable(OWNER) }), &[OWNER]).unwrap();
    case.refused(protect(recoverable(THIEF)), &[OWNER, THIEF], TOO_SOON);
}

#[test]
fn a_thief_of_the_owner_key_does_not_delay_a_rescue() {
    let mut case = exhausted();
    case.refused(protect(recoverable(NEW_OWNER)), &[OWNER, NEW_OWNER], TOO_SOON);
    case.act(report(recoverable(NEW_OWNER), 100), &[OWNER, RECOVERY, NEW_OWNER]).unwrap();

    // The new owner alone signs these, so only the stored request shows the recovery key.
    let mut case = exhausted();
    case.act(protect(Protection { delay: Some(1), ..recoverable(OWNER) }), &[OWNER]).unwrap();
    case.act(report(recoverable(NEW_OWNER), 100), &[RECOVERY, NEW_OWNER]).unwrap();
    case.now.0 += 1000;
    case.act(Action::Complete, &[NEW_OWNER]).unwrap();
    let mut case = exhausted();
    case.act(Action::Transfer { to: public(NEW_OWNER) }, &[OWNER, RECOVERY]).unwrap();
    case.act(Action::Accept, &[NEW_OWNER]).unwrap();
}

#[test]
fn declarations_and_records_do_not_delay_a_change_of_keys() {
    let mut case = Case::new(recoverable(OWNER));
    case.limit("2KiB");
    assert!((0..100).any(|_| case.act(declaration(recoverable(OWNER)), &[OWNER]).is_err()));
    case.exhaust(SERVER);
    for owner in [NEW_OWNER, OWNER, NEW_OWNER] {
        case.act(report(recoverable(owner), 1), &[OWNER, NEW_OWNER]).unwrap();
    }
}

#[test]
fn an_earlier_time_does_not_prolong_a_wait() {
    let mut case = exhausted();
    case.now.0 -= DAY;
    case.act(protect(recoverable(NEW_OWNER)), &[OWNER, NEW_OWNER]).unwrap();
}

/// The manual's bound rests on this limit. Larger signatures must raise both.
#[test]
fn the_largest_step_without_grants_is_within_its_limit() {
    let longest = name(&format!("{0}.{0}.{0}.{1}.", "a".repeat(63), "a".repeat(61)));
    let keys = set_of(1, &Vec::from_iter(0..MAX_KEYS_PER_SET as u8));
    let types = vec![Rtype(u16::MAX); MAX_DELEGATED_TYPES];
    let protection = Protection {
        owners: keys.clone(),
        lock: Some(keys.clone()),
        recovery: Some(keys.clone()),
        locks_records: true,
        delay: Some(u32::MAX),
        delegates: vec![Delegate { key: public(SERVER), name: longest.clone(), types }; MAX_DELEGATES],
    };
    let sign = |action| {
        let operation = Operation {
            zone: longest.clone(),
            title: longest.clone(),
            sequence: u64::MAX,
            valid_until: Timestamp(u64::MAX),
            ..next(&genesis(), ALICE, action)
        };
        let signers = Vec::from_iter((0..MAX_SIGNATURES as u8).map(key));
        // No hardware key's entry is as large.
        const { assert!(128 + MAX_AUTHENTICATOR_DATA + MAX_CLIENT_DATA < POST_QUANTUM_BYTES) };
        let hardware = vec![PostQuantumKey::from_secret(&[0; 32]).sign(&[0; 32]).1; MAX_SIGNATURES];
        SignedOperation { hardware, ..operation.sign_by_all(&Vec::from_iter(&signers)).unwrap() }.to_bytes()
    };
    let result = Parties(std::array::from_fn(|_| Quorum::from(&keys)));
    let size = |grants| {
        let request = Naming::Change { action: report(protection.clone(), grants), named: result.clone() }.to_action();
        let step = Step {
            sequence: u64::MAX,
            time: Timestamp(u64::MAX),
            operation: sign(Action::Complete),
            request: Some(sign(request)),
            result: result.clone(),
        };
        codec::encode(&step).len()
    };
    assert!(size(0) <= MAX_STEP_WITHOUT_GRANTS, "{}", size(0));

    // Each of three allowances is overdrawn once, two have a step in every interval, and a first step is not metered.
    let overdrafts = (3 * size(MAX_KEPT_GRANTS)).div_ceil(MAX_STEP_WITHOUT_GRANTS);
    let steps = overdrafts as u64 + 2 * (DAY / STEP_INTERVAL_MS + 1) + 1;
    assert!(steps <= 8650, "the manual promises at most 8,650 steps a day, not {steps}");
}

const PER_DAY: u64 = 4096;

/// The current owner acts at random, and always signs with enough keys to get as far as the meter.
struct Run {
    case: Case,
    /// The time and size of each step, and whether it keeps grants.
    steps: Vec<(Timestamp, u64, bool)>,
    /// The codes of the refusals.
    seen: BTreeSet<&'static str>,
}

impl Run {
    fn of(rules: u16, choices: &[[u8; 4]]) -> Self {
        let mut run = Self { case: Case::under(rules, recoverable(OWNER)), steps: Vec::new(), seen: BTreeSet::new() };
        run.case.limit(&format!("{PER_DAY}B"));
        choices.iter().for_each(|choice| run.play(*choice));
        run
    }

    fn play(&mut self, [kind, fresh, others, pause]: [u8; 4]) {
        self.case.now.0 += [0, 0, 0, 1, 1000, STEP_INTERVAL_MS - 1, STEP_INTERVAL_MS, DAY / 24][usize::from(pause % 8)];
        let fresh = 10 + fresh % 32;
        let Some(title) = self.case.directory.title(&name(ALICE)).cloned() else {
            return self.attempt(Action::Register, &[fresh], false);
        };
        let current = title.protected().protection;
        let owner = (0..42).find(|seed| public(*seed) == title.owner).unwrap();
        let choices: [&[u8]; 4] = [&[owner], &[owner], &[owner, RECOVERY], &[RECOVERY]];
        let deciders = choices[usize::from(others % 4)];
        let signers = Vec::from_iter(BTreeSet::from_iter([deciders, &[fresh]].concat()));
        let next = Protection { delay: Some(1), ..recoverable(fresh) };
        match kind % 12 {
            0..3 => self.attempt(protect(next), &signers, false),
            3 => self.attempt(report(next, 0), &signers, false),
            4..7 => self.attempt(report(next, 1 + 4 * usize::from(others)), &signers, true),
            7 => self.attempt(declaration(current), &[owner], true),
            8 => self.attempt(Action::Release, deciders, false),
            9 => {
                _ = self.case.act(Action::Transfer { to: public(fresh) }, deciders);
                self.attempt(Action::Accept, &[fresh], false);
            }
            10 => {
                let kept = self.case.directory.pending_theft(&title.name, Party::Recovery);
                self.case.now.0 += 1000;
                self.attempt(Action::Complete, &[RECOVERY], kept.is_some_and(|it| !it.is_empty()));
            }
            _ => self.bystanders(owner),
        }
    }

    /// What adds no step neither waits nor makes anything wait.
    fn bystanders(&mut self, owner: u8) {
        let meter = self.case.directory.deed_meter(&name(ALICE));
        let current = self.case.directory.title(&name(ALICE)).unwrap().protected().protection;
        for (action, signer) in [
            (set(&[&format!("t TXT {}", self.steps.len())]), SERVER),
            (protect(recoverable(THIEF)), THIEF),
            (Action::Accept, THIEF),
            (Action::Transfer { to: public(THIEF) }, owner),
            (Action::Cancel, owner),
            (protect(Protection { delegates: Vec::new(), ..current }), owner),
        ] {
            let is_edit = matches!(action, Action::Set { .. });
            let code = self.case.act(action, &[signer]).err().map(|it| it.code());
            assert!(code != Some(TOO_SOON) && (is_edit || code != Some("history-limit")), "{code:?}");
        }
        assert_eq!(self.case.directory.deed_meter(&name(ALICE)), meter);
    }

    fn attempt(&mut self, action: Action, signers: &[u8], is_optional: bool) {
        let operation = Operation { valid_until: Timestamp(u64::MAX), ..next(&self.case.directory, ALICE, action) };
        let verified = signed(operation, signers);
        let at = |now| decide(&self.case.directory, &verified, Context { now, rules: self.case.rules, ..context(1) });
        let change = match at(self.case.now) {
            Ok(change) => change,
            Err(refusal) => {
                assert!(is_optional || refusal.code() != "history-limit", "a step without grants is refused");
                if refusal.is_too_soon() {
                    let last = self.steps.last().expect("only a step makes another wait").0;
                    at(Timestamp(last.0 + STEP_INTERVAL_MS)).expect("the wait has ended");
                }
                self.seen.insert(refusal.code());
                return;
            }
        };
        for row in self.case.directory.apply(change).rows {
            if row.table == Table::History && row.key.starts_with(Step::PREFIX) {
                self.steps.push((self.case.now, row.value.unwrap().len() as u64, is_optional));
            }
        }
    }

    /// Checks every period against the bound for the sizes of its own steps, which is far below the manual's.
    fn is_within_bound(&self) -> bool {
        let periods = (0..self.steps.len()).flat_map(|last| (0..=last).map(move |first| &self.steps[first..=last]));
        periods.into_iter().all(|steps| {
            let elapsed = steps[steps.len() - 1].0.0 - steps[0].0.0;
            let largest = steps.iter().map(|it| it.1).max().unwrap_or(0);
            let largest_plain = steps.iter().filter(|it| !it.2).map(|it| it.1).max().unwrap_or(0);
            let allowances = 3 * (PER_DAY + PER_DAY * elapsed / DAY + largest);
            let plain = steps.iter().filter(|it| !it.2).count() as u64;
            let spaced = plain.min(2 * (1 + elapsed / STEP_INTERVAL_MS)) * largest_plain;
            steps.iter().map(|it| it.1).sum::<u64>() <= allowances + spaced
        })
    }
}

#[test]
fn a_flood_of_small_or_large_steps_exceeds_the_bound_only_before_version_20() {
    for (kind, code) in [(0, TOO_SOON), (4, "history-limit")] {
        let choices = Vec::from_iter((0..80).map(|number| [kind, number, 252, 0]));
        assert!(!Run::of(WITH_BOUNDED_DEEDS - 1, &choices).is_within_bound());
        let run = Run::of(NEWEST, &choices);
        assert!(run.is_within_bound() && run.seen.contains(code));
    }
}

proptest! {
    #![proptest_config(proptest::test_runner::Config::with_cases(48))]

    #[test]
    fn any_interleaving_keeps_the_bound_and_lets_every_rekey_pass(
        choices in proptest::collection::vec(any::<[u8; 4]>(), 40..120),
    ) {
        assert!(Run::of(NEWEST, &choices).is_within_bound());
    }
}
