//! Simulations of correct and faulty services.

#![expect(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    reason = "the harness must detect a service that uses them"
)]

use std::cell::Cell;
use std::collections::HashSet;
use std::rc::Rc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;

use rand_core::{OsRng, RngCore};

use crate::cluster::Cluster;
use crate::history::History;
use crate::limits::MAX_REQUEST;
use crate::plan::Plan;
use crate::run::Runner;
use crate::strategies::Strategy;
use crate::traced::{Call, Execution, Traced};
use crate::{Client, Difference, Error, FinalState, Simulation, Summary, strategies};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::bls::blind::{BlindedSignature, Blinding};
use torrens_core::crypto::digest::Digest;
use torrens_ledger::Outcome;
use torrens_state::Service;
use torrens_state::standard::{Context, KeyKind, PublicKey, Refusal, View};

/// Adds each one-byte request to a total. The parameters name a bug, which appears at position [`BUG_AT`].
struct Counter;

const BUG_AT: u64 = 3;

static CALLS: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// Stands for a clock that is too slow to change within one run.
    static RUNS: Cell<u8> = const { Cell::new(0) };
    static ADMISSIONS: Cell<u64> = const { Cell::new(0) };
}

fn total(row: Option<&[u8]>) -> u64 {
    row.map_or(0, |bytes| u64::from_be_bytes(bytes.try_into().unwrap()))
}

impl Service for Counter {
    const NAME: &'static str = "counter";

    fn admit(view: &View<'_>, request: &[u8]) -> Result<(), Refusal> {
        assert!(view.parameters() != b"panic in admit" || request != [0], "zero");
        if view.parameters() == b"moody admit" && total(view.get("total")) > 0 {
            ADMISSIONS.set(ADMISSIONS.get() + 1);
            return if ADMISSIONS.get().is_multiple_of(3) { Err("not now".into()) } else { Ok(()) };
        }
        if matches!(request, [0..100]) { Ok(()) } else { Err("not a small number".into()) }
    }

    fn execute(context: &mut Context<'_>, request: &[u8]) -> Result<Vec<u8>, Refusal> {
        let [amount @ 0..100] = *request else { return Err("not a small number".into()) };
        let mut reply = (total(context.get("total")) + u64::from(amount)).to_be_bytes().to_vec();
        context.put("total", reply.clone())?;
        context.put("last", [&context.coin()[..], &context.time().0.to_be_bytes()].concat())?;
        let bug = if context.position() >= BUG_AT { context.parameters().to_vec() } else { Vec::new() };
        match &bug[..] {
            b"clock" => reply = format!("{:?}", SystemTime::now()).into_bytes(),
            b"slow clock" => reply = vec![RUNS.get()],
            b"hash order" => context.put("set", (0..32).collect::<HashSet<u8>>().into_iter().collect::<Vec<_>>())?,
            b"static" => context.put("calls", CALLS.fetch_add(1, Ordering::Relaxed).to_be_bytes())?,
            b"random key" => context.put(format!("id/{}", OsRng.next_u64()), "x")?,
            b"panic" => panic!("out of range"),
            _ => {}
        }
        Ok(reply)
    }
}

/// Sends 1, 2, 3 and so on.
fn counter() -> Simulation<Counter> {
    let mut last = 0;
    let workload = move |_: &mut Client| {
        last += 1;
        vec![last]
    };
    Simulation::new(workload).invariant(total_is_the_sum)
}

fn total_is_the_sum(state: &FinalState) -> Result<(), String> {
    let accepted = state.executed.iter().filter(|request| request.result.is_ok());
    assert_eq!(
        total(state.rows.get(&b"total"[..]).map(Vec::as_slice)),
        accepted.map(|it| u64::from(it.request[0])).sum()
    );
    Ok(())
}

fn count(summary: &Summary, name: &str) -> u64 {
    summary.counts.get(name).copied().unwrap_or(0)
}

#[test]
fn a_correct_service_passes_under_every_kind_of_fault() {
    let summary = counter().requests(9).seeds(0..8).run().unwrap();
    assert!(summary.accepted >= 8 * 9, "{summary}");
    let expected = ["crash", "power-cut", "partition", "link-reset", "message lost", "lost-disk", "state sync"];
    for name in expected.into_iter().chain(["sealed request", "slow-disk", "clock-jump", "fault reported"]) {
        assert!(count(&summary, name) > 0, "no {name} in {summary:?}");
    }
}

#[test]
fn the_seed_determines_the_run() {
    let run = |seed| counter().adversary("silent").requests(2).seeds(seed..seed + 1).run().unwrap();
    let first = run(0);
    assert_eq!(run(0), first);
    assert_ne!(run(1).trace, first.trace);
}

#[test]
fn nondeterminism_is_reported_at_its_first_position() {
    let bugs = [
        ("clock", "the reply"),
        ("hash order", "the row \"set\""),
        ("static", "the row \"calls\""),
        ("random key", "the row \"id/"),
    ];
    for (bug, what) in bugs {
        let error = counter().parameters(bug.as_bytes()).seeds(2..3).run().unwrap_err();
        let Error::Nondeterministic { seed: 2, position: BUG_AT, request, difference, .. } = &error else {
            panic!("{bug}: {error}");
        };
        assert!(matches!(request[..], [1..=5]) && difference.to_string().starts_with(what), "{bug}: {error}");
        let start =
            format!("seed 2: the service is not deterministic: at position 3, request 0x0{}, {what}", request[0]);
        assert!(error.to_string().starts_with(&start), "{error}");
    }
}

#[test]
fn nondeterminism_between_runs_is_reported() {
    let next_run = |_: &FinalState| {
        RUNS.set(RUNS.get() + 1);
        Ok(())
    };
    let error = counter().parameters(b"slow clock").requests(4).seeds(2..3).invariant(next_run).run().unwrap_err();
    assert!(
        matches!(error, Error::Nondeterministic { position: BUG_AT, difference: Difference::Reply, .. }),
        "{error}"
    );
}

#[test]
fn nondeterministic_admission_is_reported() {
    let error = counter().parameters(b"moody admit").seeds(2..3).run().unwrap_err();
    // Admission is deterministic until the first request has executed.
    let Error::Nondeterministic { position: 2.., difference: Difference::Reply, request, detail, .. } = &error else {
        panic!("{error}");
    };
    assert!(request.len() == 1 && detail.contains("not now"), "{error}");
}

#[test]
fn a_request_with_two_positions_is_a_violation() {
    let mut history = History::new(0);
    let mut store = |id, position| {
        let (height, time, signatures) = Default::default();
        history.stored(
            ReplicaId(0),
            Digest([id; 32]),
            Outcome { position, height, time, result: Ok(vec![]), signatures },
        )
    };
    assert_eq!((store(1, 1), store(1, 1), store(2, 2)), (Ok(()), Ok(()), Ok(())));
    assert!(store(1, 3).unwrap_err().contains("at position 1"));
    assert!(store(3, 2).unwrap_err().starts_with("position 2 has"));
}

#[test]
fn a_cluster_without_a_quorum_fails_the_liveness_check() {
    let cluster = Cluster::<Traced<Counter>>::found(4, &[]).unwrap();
    let byzantine = [0, 1].map(|id| (ReplicaId(id), Strategy::find("silent").unwrap())).into();
    let plan = Plan { byzantine, incidents: Vec::new(), ..Plan::draw(0, cluster.committee(), None) };
    let error = Runner::new(&cluster, plan, Box::new(|_| vec![1]), 1).run().err().unwrap();
    assert!(matches!(error, Error::Violation { check: "liveness", .. }), "{error}");
}

#[test]
fn a_slower_replica_can_lower_the_reported_position() {
    let mut history = History::new(7);
    let mut execute = |replica, position, message: u8| {
        let (request, result) = (vec![position as u8], Ok(Vec::new()));
        let (time, coin) = Default::default();
        let execution =
            Execution { request, time, coin, result, writes: Default::default(), to_sign: vec![vec![message]] };
        history.called(ReplicaId(replica), Call::Executed { position, execution });
    };
    for (replica, messages) in [(0, [0, 0, 0]), (1, [0, 0, 1]), (2, [0, 1, 1])] {
        (1..).zip(messages).for_each(|(position, message)| execute(replica, position, message));
    }
    let error = history.failure().unwrap();
    assert!(
        matches!(error, Error::Nondeterministic { position: 2, difference: Difference::Signatures, .. }),
        "{error}"
    );
}

#[test]
fn a_panic_is_reported_with_its_position() {
    let error = counter().parameters(b"panic").seeds(2..3).run().unwrap_err();
    let Error::Panic { seed: 2, position: Some(BUG_AT), request, message } = &error else { panic!("{error}") };
    assert!(request.len() == 1 && message == "out of range", "{error}");

    let error = Simulation::<Counter>::new(|_| vec![0]).parameters(b"panic in admit").seeds(3..4).run().unwrap_err();
    assert_eq!(error, Error::Panic { seed: 3, position: None, request: vec![0], message: "zero".into() });
}

#[test]
fn failures_of_invariants_and_workloads_name_the_seed() {
    let error = counter().requests(1).seeds(3..9).invariant(|_| Err("too low".into())).run().unwrap_err();
    assert_eq!(error, Error::Invariant { seed: 3, message: "too low".into() });

    let error = Simulation::<Counter>::new(|client| client.public_key(0).to_bytes()).seeds(3..9).run().unwrap_err();
    assert_eq!(error, Error::Workload { seed: 3, message: "the service has no key with index 0".into() });

    let shared = Rc::new(Cell::new(0));
    let unrepeatable = Simulation::<Counter>::new(move |_| vec![shared.replace(shared.get() + 1)]);
    assert!(matches!(unrepeatable.requests(1).seeds(3..4).run(), Err(Error::Workload { seed: 3, .. })));
}

#[test]
fn invalid_settings_are_refused() {
    let invalid = [
        counter().seeds(1..1),
        counter().requests(0),
        counter().replicas(3),
        counter().replicas(1000),
        counter().adversary("nobody"),
        counter().parameters(&vec![0; 1 << 24]),
    ];
    for simulation in invalid {
        assert!(matches!(simulation.run(), Err(Error::Setup(_))));
    }
}

#[test]
fn inadmissible_and_oversized_requests_are_refused_before_ordering() {
    let mut requests = vec![vec![0; MAX_REQUEST + 1], vec![200]];
    let simulation = Simulation::<Counter>::new(move |_| requests.pop().unwrap());
    let summary = simulation.requests(2).adversary("silent").seeds(0..1).run().unwrap();
    assert_eq!((count(&summary, "refused before ordering"), summary.accepted + summary.refused), (2, 0));
}

/// Asserts that an attack has the expected effect in one of the first seeds. Whether it does depends on the schedule: a
/// false share, for example, is noticed only if it arrives early enough to be used.
fn assert_effect(name: &str, requests: usize, has_effect: impl Fn(&Summary) -> bool) {
    let run = |seed| counter().adversary(name).requests(requests).seeds(seed..seed + 1).run_seeds(false);
    assert!((0..8).any(|seed| has_effect(&run(seed).unwrap_or_else(|error| panic!("{name}: {error}")))), "{name}");
}

#[test]
fn byzantine_requests_are_ordered() {
    assert_effect("mutated-requests", 6, |run| run.accepted > 6 && run.refused > 0);
    assert_effect("garbage-requests", 2, |run| run.refused > 0);
    assert_effect("oversized-requests", 2, |run| run.refused > 0);
    assert_effect("replayed-requests", 2, |run| {
        assert_eq!(run.accepted, 2);
        count(run, "request in a Byzantine block") > 8
    });
}

#[test]
fn provable_misbehavior_is_reported() {
    for name in ["equivocate-halves", "bad-heads", "false-shares"] {
        assert_effect(name, 4, |run| count(run, "fault reported") > 0);
    }
}

#[test]
fn a_lagging_replica_syncs_despite_false_state() {
    assert_effect("lying-state", 6, |run| count(run, "state sync") > 0 && count(run, "fault reported") > 0);
}

#[test]
fn timing_adversaries_act() {
    for name in ["withholder", "late", "clock-liar"] {
        assert_effect(name, 1, |run| count(run, "Byzantine action") > 0);
    }
}

#[test]
#[ignore = "long"]
fn every_adversary_acts_and_is_tolerated() {
    for name in strategies().filter(|&name| name != "silent") {
        let summary =
            counter().adversary(name).seeds(0..3).run_seeds(false).unwrap_or_else(|error| panic!("{name}: {error}"));
        assert!(count(&summary, "Byzantine action") > 0, "{name}");
    }
}

#[test]
#[ignore = "long"]
fn many_seeds_pass() {
    assert_eq!(counter().seeds(0..72).run().unwrap().adversaries.len(), strategies().count());
    counter().replicas(7).seeds(0..8).run().unwrap();
    signer().seeds(0..12).run().unwrap();
}

/// Signs the rest of each request with the key that its first byte selects.
struct Notary;

impl Service for Notary {
    const NAME: &'static str = "notary";
    const KEYS: &'static [KeyKind] = &[KeyKind::Ed25519, KeyKind::Blind];

    fn admit(_: &View<'_>, _: &[u8]) -> Result<(), Refusal> {
        Ok(())
    }

    fn execute(context: &mut Context<'_>, request: &[u8]) -> Result<Vec<u8>, Refusal> {
        let (&key, message) = request.split_first().ok_or("empty")?;
        context.sign(key.into(), message)?;
        Ok(Vec::new())
    }
}

thread_local! {
    /// Signatures that the workload of [`signer`] has verified, for each key.
    static VERIFIED: Cell<[u32; 2]> = const { Cell::new([0; 2]) };
}

/// Alternates between the keys, and verifies the signatures of earlier requests.
fn signer() -> Simulation<Notary> {
    let (mut blindings, mut made, mut verified) = (Vec::<(Vec<u8>, Rc<Blinding>)>::new(), 0, 0);
    let workload = move |client: &mut Client| {
        let PublicKey::Blind(blind) = *client.public_key(1) else { panic!("the second key is blind") };
        for done in &client.completed()[verified..] {
            match blindings.iter().find(|(request, _)| *request == done.request) {
                Some((_, blinding)) => {
                    let signature = BlindedSignature::from_bytes(&done.signatures[0]).unwrap();
                    assert!(blinding.unblind(&blind, b"token", &signature).is_some());
                }
                None => assert!(client.public_key(0).verify(b"text", &done.signatures[0])),
            }
            let mut counts = VERIFIED.get();
            counts[usize::from(done.request[0])] += 1;
            VERIFIED.set(counts);
        }
        (made, verified) = (made + 1, client.completed().len());
        if made % 2 == 1 {
            return b"\0text".to_vec();
        }
        let (blinded, blinding) = blind.blind(b"token", client);
        let request = [&[1][..], &blinded.to_bytes()].concat();
        blindings.push((request.clone(), Rc::new(blinding)));
        request
    };
    Simulation::new(workload).requests(7)
}

#[test]
fn a_workload_sees_public_keys_and_signatures_despite_false_shares() {
    // A false share is only examined if a signature needs it, which depends on the schedule.
    let run = |seed| signer().adversary("false-shares").seeds(seed..seed + 1).run_seeds(false).unwrap();
    assert!((0..8u64).map(run).any(|summary| count(&summary, "fault reported") > 0));
    assert!(VERIFIED.get().iter().all(|&count| count > 0));
}
