//! A model that only knows the tables in [`crate::directory::protection`], beside the real thing.

use std::collections::BTreeSet;

use proptest::prelude::*;

use super::*;
use crate::directory::rules::WITH_ACCESS_CONTROL;

/// What a title's keys may do, by what they did since they became its keys: nothing is remembered but this.
#[derive(Clone)]
struct Model {
    owners: (usize, BTreeSet<u8>),
    lock: Option<u8>,
    recovery: Option<u8>,
    /// Milliseconds.
    delay: Option<u64>,
    /// What the zone has one key wait without a lock.
    wait: u64,
    /// Number of the title's last operation.
    last: u64,
    /// When they became its keys, and what they did since, with when, and as which operation.
    since: u64,
    past: Vec<(u64, u64, Past)>,
    /// From protocol version 18, the number of the last joint decision.
    joint: Option<u64>,
    has_joint_offer: bool,
    /// Whether an offer by the current lock or recovery key has ended. No run outlasts the pause that follows.
    are_offers_paused: bool,
}

/// `by`: the one party that did it, if it was one that others may object to; or else nobody alone.
#[derive(Clone, PartialEq)]
enum Past {
    Asked { by: char, plan: usize, from: u64 },
    Offered { by: Option<char>, to: u8, from: u64 },
    Cancelled { by: Option<char>, taken: Vec<usize>, objects: bool },
}

impl Past {
    fn by(&self) -> Option<char> {
        match self {
            Past::Asked { by, .. } => Some(*by),
            Past::Offered { by, .. } | Past::Cancelled { by, .. } => *by,
        }
    }
}

#[derive(Clone, Debug)]
enum Try {
    Protect(usize),
    Transfer(u8),
    Accept,
    Cancel,
    Complete,
}

const SECONDS: u32 = 10;

/// Plans of protection, with keys 2 to 4 as owners, 6 as lock, 7 for recovery.
fn plan(number: usize) -> (Protection, Model) {
    let (needed, owners): (u8, &[u8]) = [(1, &[2][..]), (1, &[3]), (2, &[2, 3, 4])][number % 3];
    let lock = (number / 3).is_multiple_of(2).then_some(LOCK);
    let recovery = (number / 6).is_multiple_of(2).then_some(RECOVERY);
    let delay = if (number / 12).is_multiple_of(2) { Some(SECONDS) } else { None };
    let protection = Protection {
        owners: set_of(needed, owners),
        lock: lock.map(|seed| set_of(1, &[seed])),
        recovery: recovery.map(|seed| set_of(1, &[seed])),
        delay,
        ..Protection::none(public(2))
    };
    let owners = (usize::from(needed), owners.iter().copied().collect());
    let delay = delay.map(|delay| u64::from(delay) * 1000);
    (protection, Model { owners, lock, recovery, delay, ..Model::of(2) })
}

impl Model {
    /// Of a title that one key has.
    fn of(owner: u8) -> Self {
        let (owners, past) = ((1, [owner].into()), Vec::new());
        Self {
            owners,
            lock: None,
            recovery: None,
            delay: Some(0),
            wait: 0,
            last: 0,
            since: 0,
            past,
            joint: None,
            has_joint_offer: false,
            are_offers_paused: false,
        }
    }

    /// Whether one owner's key alone has to wait, and no lock says so.
    fn waits_for_zone(&self) -> bool {
        self.wait > 0 && self.lock.is_none() && self.owners.0 == 1
    }

    /// Whether one key does all, and nothing waits: then the next operation counts, and no other.
    fn is_plain(&self) -> bool {
        let is_of_one = self.owners.1.len() == 1 && self.lock.is_none() && self.recovery.is_none();
        is_of_one && self.standing().iter().all(|at| self.past[*at].2.by().is_none())
    }

    /// Parties that signed: `o`, `l`, `r`.
    fn parties(&self, signers: &[u8]) -> Vec<char> {
        let owners = signers.iter().filter(|signer| self.owners.1.contains(signer)).count() >= self.owners.0;
        let has = |key: Option<u8>| key.is_some_and(|key| signers.contains(&key));
        let said = [(owners, 'o'), (has(self.lock), 'l'), (has(self.recovery), 'r')];
        said.into_iter().filter(|(said, _)| *said).map(|(_, party)| party).collect()
    }

    fn is_joint(&self, signers: &[u8]) -> bool {
        let owners = signers.iter().filter(|signer| self.owners.1.contains(signer)).count();
        self.joint.is_some() && (self.parties(signers).len() > 1 || self.lock.is_none() && owners > self.owners.0)
    }

    fn offer(&self) -> Option<usize> {
        self.standing().into_iter().find(|at| matches!(self.past[*at].2, Past::Offered { .. }))
    }

    /// The party that asks alone, if others may object.
    fn alone(&self, parties: &[char]) -> Option<char> {
        match parties {
            ['o'] if self.lock.is_none() && !self.waits_for_zone() => None,
            [party] => Some(*party),
            _ => None,
        }
    }

    /// From when on what they ask for is possible; none: never.
    fn from(&self, parties: &[char], now: u64) -> Option<u64> {
        match (parties, self.alone(parties)) {
            ([], _) => None,
            (_, Some('o')) if self.waits_for_zone() => {
                // An owner never waits longer than the recovery key does.
                let recovery_delay = self.recovery.and(self.delay);
                Some(now + recovery_delay.map_or(self.wait, |delay| delay.min(self.wait)))
            }
            (_, Some(_)) => Some(now + self.delay?),
            (_, None) => Some(now),
        }
    }

    /// Places in the past of what stands of it: not cancelled, and no later one of its kind in its place.
    fn standing(&self) -> Vec<usize> {
        let stands = |at: &usize| {
            let (_, _, past) = &self.past[*at];
            let is_of_one_key = |past: &Past| self.waits_for_zone() && past.by() == Some('o');
            let replaces = |later: &Past| match (past, later) {
                (_, Past::Cancelled { taken, .. }) => taken.contains(at),
                _ if is_of_one_key(past) && is_of_one_key(later) => true,
                (Past::Asked { by, .. }, Past::Asked { by: other, .. }) => by == other,
                (Past::Offered { .. }, Past::Offered { .. }) => true,
                _ => false,
            };
            !matches!(past, Past::Cancelled { .. }) && !self.past[at + 1..].iter().any(|(_, _, later)| replaces(later))
        };
        (0..self.past.len()).filter(stands).collect()
    }

    /// Whether the party has decided nothing, alone or with others, since an operation of this number was signed.
    fn is_silent(&self, party: char, number: u64) -> bool {
        let decided = |past: &Past| past.by().is_none_or(|by| by == party);
        self.since < number && self.past.iter().all(|(_, done, past)| !decided(past) || *done < number)
    }

    /// Whether an operation of this number still counts.
    fn counts(&self, tried: &Try, signers: &[u8], number: u64) -> bool {
        if number > self.last || self.is_plain() {
            return number == self.last + 1;
        }
        let is_silent = |party: &char| self.is_silent(*party, number);
        let made_by = |by: Option<char>| by.map_or_else(|| "olr".chars().any(|it| is_silent(&it)), |by| is_silent(&by));
        match tried {
            Try::Accept if self.has_joint_offer => self.joint < Some(number),
            Try::Accept => self.offer().is_some_and(|at| made_by(self.past[at].2.by())),
            _ if self.is_joint(signers) => self.joint < Some(number),
            Try::Complete if self.completed(signers).is_some_and(|(_, by, _)| is_silent(&by)) => true,
            _ => self.parties(signers).iter().any(is_silent),
        }
    }

    /// What they would complete: from when on, who asked for it, and what the title is then.
    fn completed(&self, signers: &[u8]) -> Option<(u64, char, Self)> {
        let parties = self.parties(signers);
        let asked = self.standing().into_iter().filter_map(|at| match &self.past[at].2 {
            Past::Asked { by, plan: number, from } => Some((*from, *by, plan(*number).1)),
            Past::Offered { .. } | Past::Cancelled { .. } => None,
        });
        let theirs = asked.filter(|(_, by, asked)| parties.contains(by) || asked.parties(signers).contains(&'o'));
        theirs.min_by_key(|(from, by, _)| (*from, "olr".find(*by)))
    }

    /// Whether the lock has objected for eight delays, and not rested for as many.
    fn has_to_rest(&self, now: u64) -> bool {
        let span = 8 * self.delay.unwrap_or_default();
        let goes_on = |(begun, last): &(u64, u64), at: u64| {
            let has_paused = last + span / 2 < at && last + span / 2 < begun + span;
            !has_paused && at <= begun + 2 * span
        };
        let objecting = self.past.iter().fold(None, |objecting: Option<(u64, u64)>, (at, _, past)| match past {
            Past::Cancelled { objects: true, .. } => {
                Some((objecting.filter(|objecting| goes_on(objecting, *at)).map_or(*at, |(begun, _)| begun), *at))
            }
            _ if past.by().is_none() => None,
            _ => objecting,
        });
        objecting.is_some_and(|objecting| goes_on(&objecting, now) && now > objecting.0 + span)
    }

    /// Like [`Self::act`], with the rules that version 18 adds.
    fn step(&self, tried: &Try, signers: &[u8], number: u64, now: u64) -> Option<Self> {
        let mut next = Self { joint: self.joint, ..self.act(tried, signers, number, now)? };
        if self.joint.is_none() {
            return Some(next);
        }
        let request = |past: &Past| match past {
            Past::Asked { by, plan, .. } => Some((*by, Some(*plan), None)),
            Past::Offered { by, to, .. } => Some(((*by)?, None, Some(*to))),
            Past::Cancelled { .. } => None,
        };
        let pending = |it: &Self| BTreeSet::from_iter(it.standing().iter().filter_map(|at| request(&it.past[*at].2)));
        if next.past.last().is_some_and(|it| request(&it.2).is_some()) && !pending(self).is_subset(&pending(&next)) {
            return None;
        }
        let has_second_keys_offer =
            |it: &Self| it.offer().is_some_and(|at| matches!(it.past[at].2.by(), Some('l' | 'r')));
        if self.are_offers_paused && has_second_keys_offer(&next) {
            return None;
        }
        let settings = |it: &Self| (it.owners.clone(), it.lock, it.recovery, it.delay);
        next.are_offers_paused = settings(self) == settings(&next)
            && (self.are_offers_paused || has_second_keys_offer(self) && next.offer().is_none());
        let is_binding = self.has_joint_offer && !self.is_joint(signers);
        if is_binding && next.past.is_empty() && !matches!(tried, Try::Accept) {
            next.past.extend(self.offer().map(|at| self.past[at].clone()));
        }
        next.has_joint_offer = match tried {
            Try::Transfer(_) if is_binding => return None,
            Try::Transfer(_) => self.is_joint(signers),
            _ => self.has_joint_offer && next.offer().is_some() && !next.is_plain(),
        };
        if self.is_joint(signers) || next.is_joint(signers) || next.is_plain() {
            next.joint = Some(next.last);
        }
        Some(next)
    }

    /// Whether the rules allow it, as the operation of this number, and what the title is then.
    fn act(&self, tried: &Try, signers: &[u8], number: u64, now: u64) -> Option<Self> {
        let parties = self.parties(signers);
        let (alone, last) = (self.alone(&parties), self.last + 1);
        let by = |at: &usize| self.past[*at].2.by();
        if !self.counts(tried, signers, number) {
            return None;
        }
        let done = match tried {
            Try::Protect(number) => {
                let asked = plan(*number).1;
                let is_new = asked.owners != self.owners && !asked.parties(signers).contains(&'o')
                    || asked.lock != self.lock && asked.lock.is_some_and(|lock| !signers.contains(&lock));
                let has_no_way_back = asked.delay.is_none() && asked.lock.is_some() != asked.recovery.is_some();
                let from = self.from(&parties, now).filter(|_| !is_new && !has_no_way_back)?;
                if from == now {
                    return Some(Self { last, since: last, wait: self.wait, ..asked });
                }
                Past::Asked { by: parties[0], plan: *number, from }
            }
            Try::Transfer(to) => {
                let from = self.from(&parties, now).filter(|_| !self.owners.1.contains(to))?;
                let is_others = |at: &usize| matches!(self.past[*at].2, Past::Offered { .. }) && by(at) != alone;
                if matches!(alone, Some('l' | 'r')) && self.standing().iter().any(is_others) {
                    return None;
                }
                Past::Offered { by: alone, to: *to, from }
            }
            Try::Accept => {
                // A second signer claims the title with the first as its code.
                let (&[offeree @ owner] | &[offeree, owner]) = signers else { return None };
                let offered = |at: &usize| matches!(self.past[*at].2, Past::Offered { to, from, .. } if offeree == to && from <= now);
                self.standing().iter().find(|at| offered(at))?;
                return Some(Self { last, wait: self.wait, ..Self::of(owner) });
            }
            Try::Cancel => {
                let mut taken = self.standing();
                taken.retain(|at| !self.has_joint_offer || self.is_joint(signers) || Some(*at) != self.offer());
                let is_others = |at: &usize| by(at).is_some_and(|by| Some(by) != alone);
                match alone {
                    Some('r') => taken.retain(|at| by(at) == alone),
                    Some(_) if taken.iter().any(is_others) => taken.retain(is_others),
                    _ => {}
                }
                let objects = alone == Some('l') && self.recovery.is_none() && taken.iter().any(|at| by(at) != alone);
                if parties.is_empty() || taken.is_empty() || objects && self.has_to_rest(now) {
                    return None;
                }
                Past::Cancelled { by: alone, taken, objects }
            }
            Try::Complete => {
                let (from, _, asked) = self.completed(signers)?;
                return (from <= now).then_some(Self { last, since: last, wait: self.wait, ..asked });
            }
        };
        let mut next = Self { last, ..self.clone() };
        if self.waits_for_zone() && self.is_plain() {
            // Whatever was signed before has come too late.
            (next.since, next.past) = (self.last, Vec::new());
        }
        next.past.push((now, last, done));
        Some(next)
    }
}

/// What is tried by whom, how long after the one before, and how many operations ago it was signed.
fn any_try() -> impl Strategy<Value = (Try, Vec<u8>, u64, u64)> {
    let tried = prop_oneof![
        4 => (0..24usize).prop_map(Try::Protect),
        2 => prop_oneof![Just(3u8), Just(9)].prop_map(Try::Transfer),
        2 => Just(Try::Accept),
        2 => Just(Try::Cancel),
        3 => Just(Try::Complete),
    ];
    let keys = vec![2u8, 3, 4, LOCK, RECOVERY, 9];
    let late = prop_oneof![3 => Just(0u64), 1 => 1..4u64];
    (tried, proptest::sample::subsequence(keys, 1..=4), 0..8000u64, late)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn decisions_over_a_title_match_the_model(
        tries in proptest::collection::vec(any_try(), 1..60),
        wait in prop_oneof![Just(0), Just(SECONDS / 2), Just(2 * SECONDS)],
        rules in WITH_ACCESS_CONTROL - 1..=NEWEST,
    ) {
        let mut case = Case { directory: with_alice(), now: NOW, rules };
        let delays = Delays { decision: Some(wait), setup: 0, ..Delays::default() };
        case.directory.set_delays(AllDelays::new([(name("example."), delays)]));
        let (joint, mut heads) = ((rules >= WITH_ACCESS_CONTROL).then_some(0), vec![Digest::ZERO]);
        let mut model = Model { wait: u64::from(wait) * 1000, joint, ..Model::of(OWNER) };
        for (tried, signers, passed, late) in tries {
            case.now.0 += passed;
            let action = match &tried {
                Try::Protect(number) => protect(plan(*number).0),
                Try::Transfer(to) => Action::Transfer { to: public(*to) },
                Try::Accept => Action::Accept,
                Try::Cancel => Action::Cancel,
                Try::Complete => Action::Complete,
            };
            let operation = next(&case.directory, ALICE, action);
            let number = operation.sequence.saturating_sub(late);
            heads.resize(operation.sequence as usize + 1, operation.previous);
            // A merged protection is none of the plans. The tests in `access` cover it.
            if matches!(tried, Try::Protect(_)) && model.is_joint(&signers) && model.joint < Some(number) && number <= model.since {
                continue;
            }
            let operation = Operation { previous: heads[number as usize], ..operation };
            let expected = model.step(&tried, &signers, number, case.now.0);
            let found = case.submit(Operation { sequence: number, ..operation }, &signers);
            prop_assert_eq!(expected.is_some(), found.is_ok(), "{:?} by {:?}, late {}: {:?}", tried, signers, late, found);
            model = expected.unwrap_or(model);
            let owners: BTreeSet<PublicKey> = model.owners.1.iter().copied().map(public).collect();
            prop_assert_eq!(owners, case.owners().into_iter().collect::<BTreeSet<_>>());
        }
    }
}
