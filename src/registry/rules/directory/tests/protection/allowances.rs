//! The option `history-per-day`.

use proptest::prelude::{any, prop_assert, prop_assert_eq, proptest};

use super::*;
use crate::directory::rewind::Rewind;
use crate::directory::safeguards::{HistoryLimit, Safeguards};
use crate::directory::signed_forms::Naming;
use crate::limits::STEP_INTERVAL_MS;
use torrens_core::rows::Table;

const LIMIT: usize = 2048;

fn delegating() -> Protection {
    let delegates = vec![Delegate { key: public(SERVER), name: name(ALICE), types: Vec::new() }];
    Protection { delegates, ..protected() }
}

fn limited() -> Case {
    let mut case = Case::new(delegating());
    case.act(set(&["www A 192.0.2.1", "www A 192.0.2.2", "t TXT x"]), &[OWNER]).unwrap();
    case.limit(&format!("{LIMIT}B"));
    case
}

impl Case {
    pub(super) fn limit(&mut self, size: &str) {
        let safeguards = Safeguards { history_per_day: size.parse().unwrap(), ..Safeguards::default() };
        self.directory.set_safeguards(&name("example."), safeguards);
    }

    /// Changes a record until that is refused, and returns the number of accepted changes.
    pub(super) fn exhaust(&mut self, signer: u8) -> usize {
        let attempt = |at| Some((at, self.act(set(&[&format!("t TXT {at}")]), &[signer]).err()?));
        let (accepted, refusal) = (0..100).find_map(attempt).expect("a refusal");
        assert_eq!(refusal.code(), "history-limit");
        accepted
    }
}

#[test]
fn the_allowance_refills_steadily_up_to_one_day() {
    let mut case = limited();
    assert_eq!(case.exhaust(OWNER), 13);
    case.now.0 += DAY / 2;
    assert_eq!(case.exhaust(OWNER), 6);
    case.now.0 += 100 * DAY;
    assert_eq!(case.exhaust(OWNER), 13);
    case.limit("4KiB");
    assert_eq!(case.exhaust(OWNER), 12);
    case.limit("off");
    case.act(set(&["t TXT x"]), &[OWNER]).unwrap();
}

#[test]
fn delegated_keys_and_owners_cannot_spend_each_others_allowance() {
    for [first, second] in [[SERVER, OWNER], [OWNER, SERVER]] {
        let mut case = limited();
        assert_eq!([first, second].map(|signer| case.exhaust(signer)), [13; 2]);
    }
}

#[test]
fn an_exhausted_title_can_do_everything_but_set_records() {
    let mut case = limited();
    assert_eq!([OWNER, SERVER].map(|signer| case.exhaust(signer)), [13; 2]);
    for action in [
        set(&["www A 192.0.2.3"]),
        set(&["www A 192.0.2.1", "new TXT x"]),
        set(&["www A 192.0.2.1", "t 5 TXT 12"]),
        set(&["t TXT 12"]),
        delete("absent.alice.example.", Rtype::A),
    ] {
        case.refused(action, &[OWNER], "history-limit");
    }
    for (action, signers) in [
        (set(&["www A 192.0.2.1", "t TXT 12"]), &[SERVER][..]),
        (delete("www.alice.example.", Rtype::A), &[OWNER]),
        (certificate(&[ALICE]), &[OWNER]),
        (Action::RevokeCertificate { serial: [1; 20], reason: 1 }, &[OWNER]),
        (protect(protected()), &[OWNER, LOCK]),
        (Action::Transfer { to: public(9) }, &[OWNER]),
        (Action::Cancel, &[OWNER, LOCK]),
        (Action::Transfer { to: public(9) }, &[OWNER, LOCK]),
        (Action::Accept, &[9]),
    ] {
        case.act(action, signers).unwrap();
    }
    assert_eq!(case.exhaust(9), 13);
    case.act(Action::Release, &[9]).unwrap();
}

#[test]
fn a_recovery_restores_both_allowances_but_not_in_a_loop() {
    for is_delayed in [false, true] {
        let mut case = limited();
        let recovery = owned_by(NEW_OWNER, &delegating());
        if is_delayed {
            case.act(recovery.clone(), &[RECOVERY, NEW_OWNER]).unwrap();
            case.now.0 += DAY;
        }
        // The thief overdraws the allowance for many days.
        let lines: Vec<String> = (0..200).map(|host| format!("h{host} TXT x")).collect();
        case.act(set(&Vec::from_iter(lines.iter().map(String::as_str))), &[OWNER]).unwrap();
        assert_eq!([OWNER, SERVER].map(|signer| case.exhaust(signer)), [0, 13]);
        if is_delayed {
            case.act(Action::Complete, &[NEW_OWNER]).unwrap();
        } else {
            case.act(recovery, &[LOCK, RECOVERY, NEW_OWNER]).unwrap();
        }
        assert_eq!([NEW_OWNER, SERVER].map(|signer| case.exhaust(signer)), [13; 2]);

        case.act(owned_by(OWNER, &delegating()), &[LOCK, RECOVERY, OWNER]).unwrap();
        assert_eq!([OWNER, SERVER].map(|signer| case.exhaust(signer)), [0; 2]);
        case.act(Action::Release, &[OWNER, LOCK]).unwrap();
        case.act(Action::Register, &[OWNER]).unwrap();
        assert_eq!(case.exhaust(OWNER), 0);
    }
}

#[test]
fn a_thief_cannot_use_up_what_a_recovery_restores() {
    const THIEF: u8 = 9;
    let overdraw = |case: &mut Case, signer: u8| {
        let lines: Vec<String> = (0..60).map(|host| format!("h{signer}-{host} TXT x")).collect();
        case.act(set(&Vec::from_iter(lines.iter().map(String::as_str))), &[signer]).unwrap();
    };
    for signers in [&[LOCK, RECOVERY][..], &[LOCK, THIEF], &[RECOVERY], &[LOCK]] {
        let mut case = limited();
        case.act(owned_by(THIEF, &delegating()), &[OWNER, THIEF]).unwrap();
        case.now.0 += DAY;
        overdraw(&mut case, OWNER);
        case.act(Action::Complete, &[THIEF]).unwrap();
        overdraw(&mut case, THIEF);

        case.act(owned_by(NEW_OWNER, &delegating()), &[signers, &[NEW_OWNER]].concat()).unwrap();
        if signers.len() == 1 {
            case.now.0 += DAY;
            case.act(Action::Complete, &[NEW_OWNER]).unwrap();
        }
        overdraw(&mut case, NEW_OWNER);

        // A day later, the owners alone still restore nothing, but another recovery does.
        case.act(owned_by(THIEF, &delegating()), &[NEW_OWNER, THIEF]).unwrap();
        case.now.0 += DAY;
        case.act(Action::Complete, &[THIEF]).unwrap();
        assert_eq!(case.exhaust(THIEF), 0, "{signers:?}");
        case.act(owned_by(OWNER, &delegating()), &[LOCK, RECOVERY, OWNER]).unwrap();
        assert_eq!(case.exhaust(OWNER), 13, "{signers:?}");
    }
}

#[test]
fn steps_of_the_deed_are_charged_but_leave_no_debt() {
    let mut case = limited();
    for owner in [NEW_OWNER, OWNER].into_iter().cycle().take(40) {
        case.now.0 += STEP_INTERVAL_MS;
        case.act(owned_by(owner, &delegating()), &[LOCK, NEW_OWNER, OWNER]).unwrap();
    }
    for recovery in [None, delegating().recovery].into_iter().cycle().take(40) {
        case.now.0 += STEP_INTERVAL_MS;
        case.act(protect(Protection { recovery, ..delegating() }), &[LOCK, OWNER]).unwrap();
    }
    assert_eq!(case.exhaust(OWNER), 0);
    case.now.0 += DAY;
    assert_eq!(case.exhaust(OWNER), 13);
}

#[test]
fn declarations_are_limited_while_time_passes() {
    let (mut case, Protection { owners, lock, recovery, .. }) = (limited(), protected());
    let declaration = Naming::Declaration { owners, lock, recovery }.to_action();
    let refusal = (0..10).find_map(|_| {
        case.now.0 += 1000;
        case.act(declaration.clone(), &[OWNER]).err()
    });
    assert_eq!(refusal.unwrap().code(), "history-limit");
}

#[test]
fn free_removals_do_not_let_history_outgrow_the_limit() {
    let (mut case, mut bytes) = (limited(), 0);
    case.limit("8KiB");
    let add = set(&["a TXT x", "b TXT x", "c TXT x", "d TXT x"]);
    let remove = ["a", "b", "c", "d"].map(|host| (delete(&format!("{host}.{ALICE}"), Rtype::TXT), SERVER));
    for (action, signer) in [(add, OWNER)].into_iter().chain(remove).cycle().take(500) {
        let Ok(applied) = try_act(&mut case.directory, ALICE, action, &key(signer)) else { break };
        let entries = applied.rows.iter().filter(|row| row.table == Table::History);
        bytes += entries.map(|row| row.key.len() + row.value.as_ref().unwrap().len()).sum::<usize>();
    }
    assert!((4096..=8192).contains(&bytes), "{bytes}");
}

#[test]
fn setting_time_back_does_not_freeze_an_allowance() {
    let mut case = limited();
    case.now.0 += 1000 * DAY;
    case.exhaust(OWNER);
    case.directory.rewind(Rewind { from: case.now, to: NOW }, NOW);
    for now in [NOW, NOW.later_by(2 * 86_400)] {
        case.now = now;
        assert_eq!(case.exhaust(OWNER), 13);
    }
}

#[test]
fn the_largest_limit_and_time_do_not_overflow() {
    let mut case = limited();
    case.limit(&format!("{}B", u64::MAX));
    case.now = Timestamp(u64::MAX);
    case.act(set(&["t TXT y"]), &[OWNER]).unwrap();
}

proptest! {
    #[test]
    fn sizes_round_trip_or_are_refused(number in any::<u64>(), shift in 0..64, unit in "([KMGT]i?)?B?") {
        let number: u64 = number >> shift;
        match format!("{number}{unit}").parse::<HistoryLimit>() {
            Ok(limit) => prop_assert_eq!(limit.to_string().parse::<HistoryLimit>(), Ok(limit)),
            Err(_) => prop_assert!(!(1..1 << 34).contains(&number) || !["B", "KiB", "MiB", "GiB"].contains(&&*unit)),
        }
    }
}
