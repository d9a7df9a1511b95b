//! The invariant that bounds a deed where `history-per-day` is set, and the requests that try to break it.

use std::collections::BTreeMap;

use torrens_core::codec;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_machine::fixture::Fixture;
use torrens_registry::directory::Directory;
use torrens_registry::directory::operation::{Action, SignedOperation};
use torrens_registry::directory::protection::{KeySet, Protection};
use torrens_registry::directory::rules::{WITH_BOUNDED_DEEDS, WITH_POST_QUANTUM_KEYS};
use torrens_registry::governance::Change;
use torrens_registry::internal::SafeguardsChange;
use torrens_registry::internal::access::{AccessRequest, GrantId};
use torrens_registry::internal::signed::{Naming, Step, unmarked};
use torrens_registry::limits::{MAX_KEPT_GRANTS, MAX_STEP_WITHOUT_GRANTS, STEP_INTERVAL_MS};
use torrens_zone::name::Name;

use crate::examples::{key, name};
use crate::input::Input;
use crate::pipeline::Pipeline;
use crate::requests::{approved, next_operation, next_proposal};
use crate::signed_request::deliver;
use crate::{post_quantum, setup};

pub const FAULT: &str = "a deed outgrows its bound";
pub const TITLE: &str = "deed";
pub const RECOVERY: u8 = 7;
const DAY_MS: u128 = 86_400_000;
const FLOOD_STEPS: usize = 32;

struct Stored {
    time: Timestamp,
    bytes: u128,
    keeps_grants: bool,
}

/// Watches the rows of deeds, and shares no state with the replicas' meter.
pub struct Deeds {
    /// The first protocol version that must keep the bound.
    pub since: u16,
    /// Each name's `history-per-day`, and its steps under that limit.
    names: BTreeMap<Name, (u64, Vec<Stored>)>,
}

impl Default for Deeds {
    fn default() -> Self {
        Self { since: WITH_BOUNDED_DEEDS, names: BTreeMap::new() }
    }
}

fn limit(directory: &Directory, title: &Name) -> Option<u64> {
    let limit = directory.safeguards(&directory.zone_of_title(title)?.apex).history_per_day;
    codec::decode(&codec::encode(&limit), usize::MAX).unwrap()
}

impl Deeds {
    /// Checks the `rows` of a commit that ran under `version`, and turned `before` into `after`. Returns whether
    /// any step is subject to the bound so far.
    pub(crate) fn check(&mut self, version: u16, before: &Directory, after: &Directory, rows: &[Row]) -> bool {
        let steady = |title: &Name| limit(before, title).filter(|it| Some(*it) == limit(after, title));
        self.names.retain(|title, (per_day, _)| steady(title) == Some(*per_day));
        for row in rows.iter().filter(|row| row.table == Table::History && row.key.starts_with(Step::PREFIX)) {
            let bytes = row.value.as_deref().expect("no step is deleted");
            let step: Step = codec::decode(bytes, usize::MAX).unwrap();
            let signed = [Some(&step.operation), step.request.as_ref()].into_iter().flatten();
            let operations = Vec::from_iter(signed.map(|it| SignedOperation::from_bytes(it).unwrap().operation));
            let keeps_grants = operations.iter().any(|it| {
                let request = AccessRequest::from_action(&unmarked(&it.action));
                matches!(request, Some(AccessRequest::Stolen { kept, .. }) if !kept.is_empty())
            });
            assert!(keeps_grants || bytes.len() <= MAX_STEP_WITHOUT_GRANTS, "a step has {} bytes", bytes.len());

            let title = &operations[0].title;
            let Some(per_day) = steady(title).filter(|_| version >= self.since) else { continue };
            if row.key == Step::key(title, 0) && operations[0].action.is_registration() {
                continue;
            }
            let (_, steps) = self.names.entry(title.clone()).or_insert((per_day, Vec::new()));
            if steps.last().is_some_and(|last| last.time > step.time) {
                steps.clear();
            }
            steps.push(Stored { time: step.time, bytes: bytes.len() as u128, keeps_grants });
            (0..steps.len()).for_each(|first| check_period(title, per_day.into(), &steps[first..]));
        }
        !self.names.is_empty()
    }
}

/// The manual's formula for any period, with the sizes of these steps in place of the largest possible ones.
fn check_period(title: &Name, per_day: u128, steps: &[Stored]) {
    let elapsed = u128::from(steps[steps.len() - 1].time.0 - steps[0].time.0);
    let sizes = || steps.iter().map(|it| it.bytes);
    let plain = || steps.iter().filter(|it| !it.keeps_grants).map(|it| it.bytes);
    let allowances = 3 * (per_day + per_day * elapsed / DAY_MS + sizes().max().unwrap_or(0));
    let turns = (2 * (1 + elapsed / u128::from(STEP_INTERVAL_MS))).min(plain().count() as u128);
    let bound = allowances + turns * plain().max().unwrap_or(0);
    let stored: u128 = sizes().sum();
    assert!(stored <= bound, "{FAULT}: {title} has stored {stored} bytes in {elapsed} ms, and may store {bound}");
}

/// Limits the first zone and registers [`TITLE`] for key 0, as far as the state allows that.
fn prepare(fixture: &Fixture, pipeline: &mut Pipeline, per_day: &str) {
    pipeline.informs_hosts = true;
    let change = SafeguardsChange { zone: name("@"), record_types: None, history_per_day: per_day.parse().ok() };
    pipeline.force(approved(fixture, next_proposal(&pipeline.machine, Change::Safeguards(change))));
    pipeline.force(vec![sign(pipeline, Action::Register, &[0])]);
}

/// A cluster at `version` in which key 0 owns [`TITLE`].
pub fn limited(version: u16, per_day: &str) -> Pipeline {
    let (fixture, store) = setup::at(version);
    let mut pipeline = Pipeline::new(fixture, store);
    prepare(fixture, &mut pipeline, per_day);
    pipeline
}

/// The next operation on [`TITLE`].
pub fn sign(pipeline: &Pipeline, action: Action, signers: &[u8]) -> Vec<u8> {
    let mut operation = next_operation(&pipeline.machine, &name(TITLE), action);
    operation.valid_until = pipeline.clock.later_by(600);
    post_quantum::sign(operation, signers).to_bytes()
}

fn owned_by(owner: u8) -> Protection {
    let recovery = Some(KeySet::one(key(RECOVERY).public()));
    Protection { recovery, delay: Some(1), ..Protection::none(key(owner).public()) }
}

/// A report of a theft that keeps invented grants.
pub fn report(owner: u8, grants: usize) -> Action {
    let id = |number: usize| GrantId(std::array::from_fn(|at| number.to_be_bytes()[at % size_of::<usize>()]));
    AccessRequest::Stolen { protection: Box::new(owned_by(owner)), kept: (0..grants).map(id).collect() }.to_action()
}

/// Generated requests rarely change one title's keys twice, so this does it in every way that adds a step.
pub(crate) fn flood(input: &mut Input, fixture: &Fixture, pipeline: &mut Pipeline) {
    prepare(fixture, pipeline, input.pick(&["1B", "1KiB", "16KiB"]));
    change_keys(input, pipeline);
}

/// Runs only the flood, and requires the bound of a cluster at `version`.
pub fn run(bytes: &[u8], version: u16) {
    let mut pipeline = limited(version, "1KiB");
    pipeline.deeds.since = version;
    change_keys(&mut Input::new(bytes), &mut pipeline);
}

fn change_keys(input: &mut Input, pipeline: &mut Pipeline) {
    for _ in 0..FLOOD_STEPS {
        pipeline.clock = pipeline.clock.later_by(input.pick(&[0, 0, 0, 1, 1, 19, 20, 3600]));
        let title = pipeline.machine.directory().title(&name(TITLE)).cloned();
        let owner = (0..RECOVERY).find(|it| title.as_ref().is_some_and(|title| title.owner == key(*it).public()));
        let fresh = (owner.unwrap_or(0) + 1 + input.below(5) as u8) % RECOVERY;
        let deciders = owner.map(|it| input.pick(&[vec![it], vec![it], vec![it, RECOVERY], vec![RECOVERY]]));
        let mut signers = [deciders.as_deref().unwrap_or_default(), &[fresh]].concat();
        // Needless post-quantum co-signers make the largest steps.
        if owner.is_some() && pipeline.machine.rules().in_force() >= WITH_POST_QUANTUM_KEYS && input.one_in(8) {
            signers.extend(post_quantum::FIRST..post_quantum::FIRST + 5);
        }
        let mut actions = match (title, input.below(12)) {
            (None, _) => vec![(Action::Register, signers)],
            (Some(_), 0..6) => vec![(report(fresh, input.pick(&[0, 1, MAX_KEPT_GRANTS, MAX_KEPT_GRANTS])), signers)],
            (Some(_), 6..9) => vec![(Action::Protect { protection: Box::new(owned_by(fresh)) }, signers)],
            (Some(_), 9) => {
                vec![(Action::Transfer { to: key(fresh).public() }, signers), (Action::Accept, vec![fresh])]
            }
            (Some(_), 10) => vec![(Action::Release, signers)],
            (Some(title), _) => {
                let Protection { owners, lock, recovery, .. } =
                    title.protected.as_ref().map_or(Protection::none(title.owner), |it| it.protection.clone());
                vec![(Naming::Declaration { owners, lock, recovery }.to_action(), signers)]
            }
        };
        if deciders == Some(vec![RECOVERY]) {
            actions.push((Action::Complete, vec![RECOVERY]));
        }
        for (action, signers) in actions {
            pipeline.clock = pipeline.clock.later_by((action == Action::Complete).into());
            let requests = vec![sign(pipeline, action, &signers)];
            if input.one_in(2) {
                pipeline.force(requests);
            } else {
                deliver(pipeline, input, requests);
            }
        }
    }
}
