//! Runs random interleavings of owners, co-signers, delegates, the agent, ACME accounts and a thief against a model.
//!
//! Requests are delayed, reordered and replayed. The thief has every owner key. `TORRENS_FUZZ` sets the number of seeds,
//! and `TORRENS_SEED` the first.

#![cfg(debug_assertions)]

mod model;
mod obstruction;
mod world;

use std::collections::BTreeSet;

use torrens_client::internal::edit::Attempts;
use torrens_harness::stream::Stream;
use torrens_registry::directory::rules::{NEWEST, WITH_ACCESS_CONTROL};

use self::model::{AGENT, CHALLENGES, CONSENTS, Fault, Intent, Key, LOCK, LOGINS, Model, NAMES};
use self::model::{NEW_OWNER, RECOVERY, SCOPES, THIEF, TITLE};
use self::world::{World, consent_of};

const SEEDS: u64 = 24;

struct Request {
    intent: Intent,
    signers: Vec<Key>,
    attempts: Option<Attempts>,
    /// Whether it is a draft or a retry.
    is_final: bool,
    seen: u64,
    bytes: Vec<u8>,
}

struct Run {
    world: World,
    model: Model,
    rng: Stream,
    /// The keys before the rescue, which the thief keeps using afterwards.
    owners: Vec<Key>,
    has_lock: bool,
    in_flight: Vec<Request>,
    executed: Vec<Vec<u8>>,
    /// The requests up to the first fault.
    trace: String,
}

impl Run {
    fn of(version: u16, seed: u64) -> Self {
        let (owners, has_lock) = [(vec![0], false), (vec![0], true), (vec![0, 1], true)][seed as usize % 3].clone();
        let (world, rng) = (World::new(version, &owners, has_lock), Stream::new(seed, "access", 0));
        let (model, in_flight, executed, trace) = Default::default();
        let mut run = Self { world, model, rng, owners, has_lock, in_flight, executed, trace };
        run.model.state = run.world.state();
        run.steps(70, true);
        // A joint decision that is still under way would rightly void the rescue.
        run.in_flight.retain(|request| !request.signers.contains(&RECOVERY));
        let rescue = run.rescue();
        run.steps(40, false);
        run.deliver(rescue);
        run.steps(15, false);
        while let Some(request) = run.in_flight.pop() {
            run.deliver(request);
        }
        run
    }

    fn pick<T: Clone>(&mut self, among: &[T]) -> T {
        self.rng.pick(among).unwrap().clone()
    }

    fn rescue(&mut self) -> Request {
        let delegates = self.model.state.delegates.iter().copied().filter(|key| *key != THIEF).collect();
        let kept = self.model.state.records.iter().filter(|_| self.rng.chance(1, 2)).cloned().collect();
        let mut parties = vec![self.owners.clone(), vec![RECOVERY]];
        if self.has_lock {
            parties.push(vec![LOCK]);
            parties.remove(self.rng.below(3) as usize);
        }
        parties.push(vec![NEW_OWNER]);
        self.sign(Intent::Rescue { delegates, kept }, parties.concat(), None, true).unwrap()
    }

    fn steps(&mut self, count: usize, may_be_joint: bool) {
        for _ in 0..count {
            if let Some((intent, signers)) = self.intend(may_be_joint) {
                let is_draft = signers.len() > 1;
                let attempts = self.rng.chance(2, 3).then(|| Attempts::new(self.world.version, is_draft));
                let request = self.sign(intent, signers, attempts, is_draft);
                self.in_flight.extend(request);
            }
            while self.in_flight.len() as u64 > self.rng.below(7) {
                let request = self.in_flight.remove(self.rng.below(self.in_flight.len() as u64) as usize);
                self.deliver(request);
            }
            if let Some(replay) = self.rng.pick(&self.executed).filter(|_| self.rng.chance(1, 8)) {
                let _ = self.world.execute(replay);
                self.model.compare(&self.world.state());
            }
            if self.rng.chance(1, 20) {
                self.world.pipeline.reload();
            }
        }
    }

    fn intend(&mut self, may_be_joint: bool) -> Option<(Intent, Vec<Key>)> {
        let (owners, (delegate, scope), account) = (self.owners.clone(), self.pick(&SCOPES), self.pick(&[20, 21]));
        let (writer, name) = match self.rng.below(8) {
            0..3 => (owners.clone(), self.pick(&NAMES)),
            3 => (vec![AGENT], CHALLENGES),
            4 => (vec![delegate], LOGINS),
            _ => (vec![delegate], scope),
        };
        let party = if self.has_lock && self.rng.chance(1, 2) { vec![LOCK] } else { owners.clone() };
        let is_delegated = self.model.state.delegates.contains(&delegate);
        Some(match self.rng.below(32) {
            0..10 if name == CONSENTS => (Intent::Add(consent_of(account)), writer),
            0..5 if name == TITLE => (Intent::Add((name, self.rng.below(1 << 40).to_string())), writer),
            // The text has the form of an answer to a challenge.
            0..10 => (Intent::Add((name, format!("{:043}", self.rng.below(1 << 40)))), writer),
            10..17 => (Intent::Remove(self.model.state.records.iter().find(|it| it.0 == name)?.clone()), writer),
            17 if name == scope => (Intent::Flood(name), writer),
            18..20 if is_delegated => {
                (Intent::Undelegate { key: delegate, ends_grants: self.rng.chance(1, 2) }, owners)
            }
            18..23 if !is_delegated && may_be_joint && (self.has_lock || self.rng.chance(1, 2)) => {
                (Intent::Delegate(delegate), [owners, vec![RECOVERY]].concat())
            }
            18..23 if !is_delegated && !self.has_lock => (Intent::Delegate(delegate), owners),
            23..25 => (Intent::Offer(self.pick(&[8, THIEF])), owners),
            25 => (Intent::Cancel, party),
            26 => (Intent::VoidDrafts, party),
            27..30 => (Intent::Order(consent_of(account)), vec![account]),
            30 => (Intent::ReportCompromise, owners),
            31 => (Intent::Unblock, owners),
            _ => return None,
        })
    }

    fn sign(
        &mut self,
        intent: Intent,
        signers: Vec<Key>,
        mut attempts: Option<Attempts>,
        is_final: bool,
    ) -> Option<Request> {
        let bytes = self.world.sign(&intent, &signers, attempts.as_mut())?;
        let is_final = is_final && attempts.is_some();
        Some(Request { intent, signers, attempts, is_final, seen: self.model.version, bytes })
    }

    fn deliver(&mut self, Request { intent, signers, mut attempts, is_final, seen, bytes }: Request) {
        let result = self.world.execute(&bytes);
        if self.model.faults.is_empty() {
            self.trace +=
                &format!("at {}: {intent:?} by {signers:?}, signed at {seen}: {result:?}\n", self.model.version);
        }
        match result {
            Ok(()) => self.model.accept(&intent, &signers, seen),
            Err(_) => self.model.refuse(&intent, (&signers, seen), is_final),
        }
        self.model.compare(&self.world.state());
        self.executed.push(bytes);
        if let (Intent::Add(_) | Intent::Remove(_), Err(code)) = (&intent, result)
            && attempts.as_mut().is_some_and(|attempts| attempts.retry(code))
        {
            let retry = self.sign(intent, signers, attempts, true);
            self.in_flight.extend(retry);
        }
    }
}

#[test]
fn no_change_is_undone_unseen_and_removed_access_stays_removed() {
    let setting = |variable| std::env::var(variable).ok().map(|text| text.parse::<u64>().expect("a number"));
    let first = setting("TORRENS_SEED").unwrap_or(0);
    for seed in first..first + setting("TORRENS_FUZZ").unwrap_or(SEEDS) {
        let Run { model, trace, .. } = Run::of(NEWEST, seed);
        assert!(model.faults.is_empty(), "{trace}seed {seed}: {:?}", model.faults);
        assert_eq!(model.state.owners, [NEW_OWNER], "seed {seed}");
    }
}

#[test]
fn the_model_finds_the_faults_of_version_17() {
    let mut missing = BTreeSet::from([
        Fault::Unauthorized,
        Fault::RecordLost,
        Fault::RecordReturned,
        Fault::DelegateRemains,
        Fault::RequestReplaced,
        Fault::CompromisedKeyCertified,
        Fault::WrongCertificates,
        Fault::RemovalDelayed,
        Fault::NeedlessConflict,
        Fault::RescueBlocked,
        Fault::ThiefKeepsAccess,
    ]);
    let has_found_all = (0..4 * SEEDS).any(|seed| {
        missing = &missing - &Run::of(WITH_ACCESS_CONTROL - 1, seed).model.faults;
        missing.is_empty()
    });
    assert!(has_found_all, "no seed shows {missing:?}");
}
