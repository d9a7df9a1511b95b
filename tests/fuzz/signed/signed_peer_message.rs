//! One member's validly signed messages must not make the others panic, diverge, blame each other or stop ordering.

use std::sync::{Arc, Mutex};

use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_driver::Host;
use torrens_harness::delays::MS;
use torrens_harness::world::{EventLoop, Lifecycle, Stop};
use torrens_machine::fixture::certificate_for;
use torrens_machine::host::{RegistryHost, Replica};
use torrens_registry::directory::operation::{Action, Operation};
use torrens_registry::governance::{Change, Origin, Statement};
use torrens_registry::protocol::envelope;

use crate::Coverage;
use crate::adversary::{Attack, Fuzzer};
use crate::cluster::{BYZANTINE, Cluster, FIXTURE};
use crate::comparison;
use crate::examples::{self, key, name};
use crate::input::Input;
use crate::requests::{approved, next_operation, next_proposal};

const MAX_STEPS: usize = 6;
/// The replica that serves clients, and is never restarted.
const GATEWAY: ReplicaId = ReplicaId(3);
const RESTARTED: ReplicaId = ReplicaId(1);

/// Runs one input.
pub fn run(bytes: &[u8]) -> Coverage {
    // The script has bytes of its own, so that a change to the attack does not shift it.
    let (script, rest) = bytes.split_at(bytes.len().min(2 + MAX_STEPS));
    let mut script = Input::new(script);
    let attack = Attack { input: Input::new(rest), coverage: Coverage::new(), requests: Vec::new(), checkpoint: 0 };
    let attack = Arc::new(Mutex::new(attack));
    let cluster = &mut Cluster::new(script.byte().into(), Fuzzer(Arc::clone(&attack)));
    order(cluster, operation(cluster, "alice", Action::Register));
    if script.one_in(3) {
        let proposal = next_proposal(gateway(cluster).machine(), Change::Epoch(examples::refresh()));
        approved(&FIXTURE, proposal).into_iter().for_each(|request| order(cluster, request));
    }
    let mut summaries = Input::new(rest);
    while !script.is_empty() {
        arm(cluster, &mut attack.lock().unwrap());
        step(cluster, &mut script);
        check(cluster.run_for(300 * MS));
        comparison::attack(cluster, GATEWAY, &mut summaries, &mut attack.lock().unwrap().coverage);
    }

    // The correct replicas must continue by themselves, one of them from its disk.
    cluster.stop(BYZANTINE);
    cluster.crash(RESTARTED, 10 * MS);
    let last = operation(cluster, "last", Action::Register);
    let digest = RegistryHost::digest(&last);
    cluster.input(GATEWAY, last);
    await_acceptance(cluster, &[1, 2, 3].map(ReplicaId), digest);
    std::mem::take(&mut attack.lock().unwrap().coverage)
}

/// What a sample of inputs must reach.
pub fn expected() -> Coverage {
    let altered = ["start-up answer", "statement", "state root", "state sync answer", "history summary"];
    altered.iter().map(|what| format!("altered a {what}")).chain(["forged a valid block".into()]).collect()
}

/// Gives the adversary what depends on the state: a statement, an owner's operation, and the checkpoint.
fn arm(cluster: &Cluster, Attack { input, requests, checkpoint, .. }: &mut Attack) {
    let (machine, title) = (gateway(cluster).machine(), name("mallory"));
    let examples = examples::current(&FIXTURE, machine, &title);
    if let Some(statement) = examples.generate::<Statement>(input) {
        let origin = examples.mutate(input, Origin { member: BYZANTINE, made: cluster.time() });
        requests.push(statement.sign(&machine.network(), origin, &FIXTURE.identity(BYZANTINE)).to_bytes());
    }
    let action = machine.directory().title(&title).and_then(|_| examples.generate(input));
    let operation = next_operation(machine, &title, action.unwrap_or(Action::Register));
    requests.push(examples.mutate(input, operation).sign(&key(0)).to_bytes());
    *checkpoint = gateway(cluster).checkpoint().map_or(0, |signed| signed.head.height);
}

/// Starts something in which the adversary takes part.
fn step(cluster: &mut Cluster, script: &mut Input) {
    match script.below(5) {
        0 => cluster.input(GATEWAY, operation(cluster, "alice", Action::Renew)),
        1 => cluster.input(GATEWAY, operation(cluster, "alice", certificate_for(name("alice")))),
        2 => {
            let request = operation(cluster, "sealed", Action::Register);
            let sealed = envelope::seal(&request, &FIXTURE.genesis.sealing.key(), &mut cluster.rng.generator());
            cluster.input(GATEWAY, sealed);
        }
        3 => cluster.crash(RESTARTED, 10 * MS),
        _ => cluster.act(RESTARTED, |replica| replica.repair().unwrap_or_default()),
    }
}

fn gateway(cluster: &Cluster) -> &Replica {
    cluster.replica(GATEWAY).expect("the replica is running")
}

fn operation(cluster: &Cluster, title: &str, action: Action) -> Vec<u8> {
    let next = next_operation(gateway(cluster).machine(), &name(title), action);
    Operation { valid_until: cluster.time().later_by(600), ..next }.sign(&key(0)).to_bytes()
}

fn order(cluster: &mut Cluster, request: Vec<u8>) {
    let digest = RegistryHost::digest(&request);
    cluster.input(GATEWAY, request);
    await_acceptance(cluster, &[GATEWAY], digest);
}

fn await_acceptance(cluster: &mut Cluster, replicas: &[ReplicaId], digest: Digest) {
    check(cluster.run_until("the request is accepted", |cluster| {
        replicas.iter().all(|&id| cluster.replica(id).is_some_and(|replica| replica.machine().accepted(&digest)))
    }));
}

fn check(verdict: Result<(), Stop>) {
    match verdict {
        Ok(()) => {}
        Err(Stop::Violation(violation)) => panic!("{}: {}", violation.checker, violation.what),
        Err(Stop::EventLimit) => panic!("too many events"),
    }
}
