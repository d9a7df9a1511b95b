//! The states from which the request target starts. Each is built once per process.

use std::sync::{Arc, OnceLock};

use torrens_machine::fixture::{Fixture, deal};
use torrens_machine::genesis::Genesis;
use torrens_order::OrderPublic;
use torrens_registry::ca::acme::Finalization;
use torrens_registry::ca::acme::request::tests::order;
use torrens_registry::directory::operation::Action;
use torrens_registry::directory::primary::ZoneSource;
use torrens_registry::directory::rules::NEWEST;
use torrens_registry::directory::terms::Terms;
use torrens_registry::governance::Change;
use torrens_registry::governance::prefixes::TitlesChange;
use torrens_registry::signing::policy::Policy;
use torrens_store::memory::MemoryStore;
use torrens_zone::prefix::Titles;

use crate::acme;
use crate::examples::{REGISTERED, TERMS, ZONES, key, name, protection, zone_file};
use crate::input::Input;
use crate::pipeline::Pipeline;
use crate::requests::{approved, next_operation, next_proposal, set_record};

/// Chooses a cluster at the newest protocol version, or at the one before it.
pub fn choose(input: &mut Input) -> (&'static Fixture, MemoryStore) {
    at(NEWEST - u16::from(input.one_in(3)))
}

pub fn at(version: u16) -> (&'static Fixture, MemoryStore) {
    type State = (OnceLock<Fixture>, OnceLock<MemoryStore>);
    static STATES: [State; NEWEST as usize + 1] = [const { (OnceLock::new(), OnceLock::new()) }; _];
    let (fixture, store) = &STATES[usize::from(version)];
    let fixture = fixture.get_or_init(|| found(version));
    (fixture, store.get_or_init(|| populate(fixture)).durable_copy())
}

fn found(version: u16) -> Fixture {
    let first = Policy { terms: Terms { notice: 0, ..Terms::FOR_EVER }, ..Policy::default() };
    let quiet = Policy { heartbeat: None, zonemd_names: 0, ..first };
    let policies = [first, Policy { terms: TERMS, ..quiet }, quiet, Policy { source: ZoneSource::Primary, ..quiet }];
    let files = ZONES.map(zone_file);
    at_version(deal(&files.iter().map(String::as_str).zip(policies).collect::<Vec<_>>()), version)
}

pub fn at_version(mut fixture: Fixture, version: u16) -> Fixture {
    Arc::make_mut(&mut fixture.genesis).rules = version;
    let Genesis { committee, identities, coin, .. } = Genesis::clone(&fixture.genesis);
    fixture.public = Arc::new(OrderPublic::new(committee, fixture.genesis.network(), 0, identities, coin).unwrap());
    fixture
}

fn populate(fixture: &'static Fixture) -> MemoryStore {
    let mut pipeline = Pipeline::at_genesis(fixture);
    settle(&mut pipeline);

    let change = Change::Titles(TitlesChange { zone: name(ZONES[2]), titles: Titles::Prefixes });
    for request in approved(fixture, next_proposal(&pipeline.machine, change)) {
        accept(&mut pipeline, &request);
    }
    let mut act = |title, action, signers: &[_]| {
        let operation = next_operation(&pipeline.machine, &name(title), action);
        accept(&mut pipeline, &operation.sign_by_all(signers).unwrap().to_bytes());
    };
    let (owner, lock, client) = (key(0), key(1), acme::authorized());
    for title in REGISTERED {
        act(title, Action::Register, &[&owner]);
    }
    act("kept", Action::Protect { protection: Box::new(protection(&name("kept"))) }, &[&owner, &lock]);
    let consent = format!("names.example; accounturi={}; policy=wildcard", client.account.uri(&name("@")));
    act("alice", set_record(format!("_validation-persist.alice TXT \"{consent}\"")), &[&owner]);
    let order = order(&["alice.names.example."], pipeline.clock.later_by(600));
    accept(&mut pipeline, &Finalization::to_bytes(&client.finalize(&order, "1")));
    settle(&mut pipeline);
    pipeline.store
}

pub fn accept(pipeline: &mut Pipeline, request: &[u8]) {
    let digest = pipeline.submit(request).expect("the request is admitted");
    pipeline.force(vec![request.to_vec()]);
    assert!(pipeline.machine.accepted(&digest), "{:?}", pipeline.machine.snapshot().outcomes.get(&digest));
}

fn settle(pipeline: &mut Pipeline) {
    let is_settled = (0..200).any(|_| {
        pipeline.sign();
        !pipeline.machine.has_work(pipeline.clock)
    });
    assert!(is_settled, "the initial state is not signed");
}
