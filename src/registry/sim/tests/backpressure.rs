//! The cluster waits for a slow member if signing needs it, and only then.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::{Arc, LazyLock};

use super::keyring;
use super::script::*;
use crate::adversary::{AdversaryState, Kind, RegistryTarget, Strategy};
use crate::cluster::Cluster;
use crate::delays::{MS, Micros};
use crate::limits::{ACCEPT_WINDOW, CATCH_UP_ROUNDS, CRL_RENEWAL_S, MAX_IDLE_BYTES, MAX_PAYLOAD};
use crate::operation::Act;
use crate::plan::{Options, Plan};
use crate::run::run_scenario;
use crate::scenario::Scenario;
use crate::scenario::slow_links::minimum_bandwidth;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::internal::{MemberSecret, PostQuantumKey};
use torrens_driver::internal::awaited_peers;
use torrens_harness::adversary::Behavior;
use torrens_harness::world::{EventLoop, Lifecycle, Stop};
use torrens_machine::fixture::{Fixture, deal_p256, p256_fixture};
use torrens_machine::machine::Machine;
use torrens_machine::payload::Payload;
use torrens_order::VerifiedBlock;
use torrens_registry::governance::Change;
use torrens_registry::signing::policy::Policy;
use torrens_state::epochs::Phase;
use torrens_state::message::PeerMessage;

const SLOW: ReplicaId = R1;
const FAULTY: ReplicaId = R3;
const NEWCOMER: ReplicaId = ReplicaId(4);
/// The time in which the load leaves the slow member behind.
const HEAD_START: Micros = 6000 * MS;
/// Far more rounds than a member may trail and still sign.
const LARGE_LAG: u64 = 4 * CATCH_UP_ROUNDS;

#[derive(Clone, Copy, PartialEq, Debug)]
enum Work {
    Certificate,
    Crl,
    StateRoot,
    Replacement,
}

/// Four members with a P-256 CA that has issued a certificate.
fn with_ca(plan: Plan) -> Result<Cluster, Stop> {
    founded_with_ca(p256_fixture(), plan)
}

/// [`p256_fixture`], with a roster.
fn post_quantum_fixture() -> &'static Fixture {
    static FIXTURE: LazyLock<Fixture> = LazyLock::new(|| {
        let mut fixture = deal_p256(&[(include_str!("../../../../zones/names.example.zone"), Policy::default())]);
        let keys = fixture.genesis.committee.ids().map(|id| MemberSecret::of(&fixture.identity(id)).public()).collect();
        let genesis = Arc::make_mut(&mut fixture.genesis);
        genesis.registry = PostQuantumKey::from_secret(&[9; 32]).public();
        genesis.set_member_keys(keys);
        fixture.public = Arc::new(Machine::genesis(genesis).unwrap().0.order_public());
        fixture
    });
    &FIXTURE
}

fn founded_with_ca(fixture: &'static Fixture, plan: Plan) -> Result<Cluster, Stop> {
    let mut cluster = Cluster::new(plan, Box::new(fixture), true);
    cluster.add_owner(vec![Act::Register, Act::Certify]);
    cluster.settle()?;
    Ok(cluster)
}

impl Cluster {
    /// Starts a load of about twice the minimum bandwidth, which continues until [`Self::settle`].
    fn overload(&mut self, slow: ReplicaId) {
        // The peers share the bandwidth equally, and none can use what another leaves idle.
        let rate = minimum_bandwidth(self.plan.n) / (self.plan.n as u64 - 1);
        self.net.bandwidth.limit(slow.index(), rate);
        self.owners.acts = [Act::Register].into_iter().chain((0..10).map(Act::Fill)).collect();
        self.owners.sealed = 0;
        self.owners.concurrent = 16;
    }

    fn awaited(&self) -> ReplicaSet {
        self.correct().map(|(_, replica)| awaited_peers(replica)).fold(ReplicaSet::EMPTY, ReplicaSet::union)
    }

    fn lag_of(&self, id: ReplicaId) -> u64 {
        self.machine().progress().round - self.replica(id).map_or(0, |replica| replica.machine().progress().round)
    }

    fn crl(&self) -> Option<Vec<u8>> {
        self.machine().snapshot().revocations.list().map(|crl| crl.to_vec())
    }

    fn has_certificate_after(&self, position: u64) -> bool {
        let mut requests = self.owners.confirmed.iter().filter(|(it, at)| it.act == Act::Certify && *at > position);
        requests.any(|(_, at)| self.machine().snapshot().certificates.issued(*at).is_some())
    }

    /// Runs until `is_done`, and returns the peers that correct replicas have waited for meanwhile.
    fn awaited_until(&mut self, what: &str, is_done: impl Fn(&Self) -> bool) -> Result<ReplicaSet, Stop> {
        let mut awaited = ReplicaSet::EMPTY;
        let mut next = 0;
        self.run_until(what, |cluster| {
            if cluster.now < next {
                return false;
            }
            next = cluster.now + 100 * MS;
            awaited = awaited.union(cluster.awaited());
            is_done(cluster)
        })?;
        Ok(awaited)
    }
}

fn completes(seed: u64, work: Work, adversary: &str) {
    completes_in(p256_fixture(), seed, work, adversary);
}

fn completes_in(fixture: &'static Fixture, seed: u64, work: Work, adversary: &str) {
    let plan = Plan { corrupt: [(FAULTY, strategy(adversary))].into(), ..calm(seed, 4) };
    play(founded_with_ca(fixture, plan).unwrap(), |cluster| {
        cluster.patience = 4 * crate::scenario::EPOCH_PATIENCE;
        if work == Work::Crl {
            // The first CRL is at most as old as the run, so its renewal is due after the head start.
            cluster.run_until("the first CRL is signed", |it| it.crl().is_some())?;
            cluster.clock_base.0 += CRL_RENEWAL_S * 1000 - (cluster.now + HEAD_START) / MS;
        }
        let crl = cluster.crl();
        cluster.overload(SLOW);
        cluster.run_for(HEAD_START)?;
        assert!(cluster.lag_of(SLOW) > LARGE_LAG, "{work:?}: {}", cluster.describe());
        let since = cluster.now;
        let position = cluster.machine().progress().position;
        let awaited = match work {
            Work::Certificate => {
                cluster.add_owner(vec![Act::Register, Act::Certify]);
                cluster.awaited_until("the certificate is issued", |it| it.has_certificate_after(position))?
            }
            Work::Crl => cluster.awaited_until("the CRL is renewed", |it| it.crl() != crl)?,
            Work::StateRoot => cluster.awaited_until("a state root is signed", |it| {
                it.replica(R0).and_then(|it| it.head()).is_some_and(|signed| signed.head.position >= position)
            })?,
            Work::Replacement => {
                let change = cluster.change(&[FAULTY], 1);
                cluster.pass(Change::Epoch(change))?;
                cluster.awaited_until("the next epoch has signed a state root", |it| {
                    it.replica(R0).and_then(|it| it.head()).is_some_and(|signed| signed.head.epoch == 1)
                })?
            }
        };
        println!("{work:?} against {adversary}, seed {seed}: {} ms", (cluster.now - since) / MS);
        assert_eq!(awaited, set(&[SLOW]), "{work:?}");
        cluster.lift_rate_limits();
        Ok(())
    });
}

const STALLS: [(Work, &str); 4] = [
    (Work::Certificate, "no-shares"),
    (Work::Crl, "no-shares"),
    (Work::StateRoot, "no-heads"),
    (Work::Replacement, "no-shares"),
];

#[test]
fn signing_continues_while_a_faulty_member_outruns_a_slow_one() {
    for (work, adversary) in STALLS {
        completes(1, work, adversary);
    }
}

#[test]
#[ignore = "long"]
fn signing_continues_under_further_schedules() {
    for seed in 2..8 {
        STALLS.into_iter().for_each(|(work, adversary)| completes(seed, work, adversary));
    }
}

#[test]
#[ignore = "long"]
fn signing_continues_in_a_post_quantum_cluster() {
    for seed in 1..3 {
        STALLS.into_iter().for_each(|(work, adversary)| completes_in(post_quantum_fixture(), seed, work, adversary));
    }
}

/// In this schedule, the slow member's pool holds enough requests to fill its uplink.
#[test]
fn forwarded_requests_do_not_keep_a_member_from_catching_up() {
    completes(7, Work::StateRoot, "no-heads");
}

/// Sends no shares, and fills its blocks with junk after the head start, when it is still in step.
struct LateJunk;

impl Behavior<RegistryTarget> for LateJunk {
    fn block(&mut self, state: &mut AdversaryState, block: &Arc<VerifiedBlock>) {
        let payload = if state.now < HEAD_START { Payload::default().to_bytes() } else { vec![0xff; MAX_PAYLOAD] };
        state.broadcast_with(block, |_| payload);
    }

    fn send(&mut self, state: &mut AdversaryState, to: ReplicaId, message: PeerMessage) {
        let message = state.with_what_was_sent(message);
        state.send(to, &message);
    }
}

static LATE_JUNK: Strategy = Strategy { name: "late-junk", about: "", kind: Kind::Layer(|_| Box::new(LateJunk)) };

/// Each block of junk that crosses the slow link makes a round late. That time must not pay for the next one.
#[test]
fn signing_continues_while_junk_makes_rounds_late() {
    for seed in 1..5 {
        play(with_ca(Plan { corrupt: [(FAULTY, &LATE_JUNK)].into(), ..calm(seed, 4) }).unwrap(), |cluster| {
            cluster.patience = crate::scenario::EPOCH_PATIENCE;
            cluster.net.bandwidth.limit(SLOW.index(), minimum_bandwidth(4));
            cluster.owners.concurrent = 1;
            // Long enough for the flooder to spend its burst.
            cluster.run_for(16 * HEAD_START)?;
            assert!(cluster.net.bandwidth.bytes_to(SLOW.index()) > MAX_IDLE_BYTES as u64);
            let position = cluster.machine().progress().position;
            cluster.add_owner(vec![Act::Register, Act::Certify]);
            cluster.run_until("the certificate is issued", |it| it.has_certificate_after(position))?;
            cluster.lift_rate_limits();
            Ok(())
        });
    }
}

/// Few seeds combine the minimum bandwidth with an adversary that both adds load and withholds shares.
#[test]
#[ignore = "long"]
fn seeds_with_a_flooder_and_the_minimum_bandwidth_pass() {
    let options = Options::default();
    for has_epochs in [false, true] {
        let draw = if has_epochs { Scenario::draw_with_epochs } else { Scenario::draw };
        let is_wanted = |it: &Scenario| {
            it.features.slow_links.is_some_and(|links| links.has_minimum)
                && it.plan.corrupt.values().any(|strategy| strategy.name == "junk")
        };
        for scenario in (0..).map(|seed| draw(seed, &options).with_features(&options)).filter(is_wanted).take(4) {
            let report = run_scenario(scenario, &options, keyring());
            super::assert_sound(&report, &options);
        }
    }
}

/// In this schedule, crashes stall a resharing while the faulty member is far behind.
#[test]
fn a_lagging_faulty_member_does_not_prolong_a_stall_that_crashes_cause() {
    let options = Options::default();
    let scenario = Scenario::draw_with_epochs(270_105_929, &options).with_features(&options);
    super::assert_sound(&run_scenario(scenario, &options, keyring()), &options);
}

#[test]
fn no_replica_waits_for_a_member_that_signing_does_not_need() {
    for fault in ["dead", "slow", "lying"] {
        let mut plan = calm(1, 4);
        plan.corrupt.extend((fault == "lying").then(|| (FAULTY, strategy("late"))));
        play(with_ca(plan).unwrap(), |cluster| {
            cluster.overload(FAULTY);
            cluster.owners.concurrent = 10;
            cluster.owners.acts.insert(1, Act::Certify);
            if fault == "dead" {
                cluster.stop(FAULTY);
            }
            let change = cluster.change(&[], 0);
            let until = cluster.now + 2 * HEAD_START;
            let before = cluster.awaited_until("the load has run", |it| it.now > until)?;
            assert!(cluster.lag_of(FAULTY) > LARGE_LAG, "{fault}");
            cluster.pass(Change::Epoch(change))?;
            let during = cluster.awaited_until("the epoch has closed", |it| it.machine().epoch() == 1)?;
            assert_eq!(before.union(during), ReplicaSet::EMPTY, "{fault}");
            cluster.lift_rate_limits();
            cluster.resume(FAULTY);
            Ok(())
        });
    }
}

#[test]
fn a_dead_newcomer_does_not_make_a_slow_member_needed() {
    play(cluster(calm(1, 4), true), |cluster| {
        let change = cluster.change(&[FAULTY], 1);
        cluster.overload(FAULTY);
        cluster.pass(Change::Epoch(change))?;
        cluster.run_until("the resharing has begun", |it| it.phase() == Some(Phase::Resharing))?;
        cluster.stop(NEWCOMER);
        let until = cluster.now + 2 * HEAD_START;
        assert_eq!(cluster.awaited_until("the load has run", |it| it.now > until)?, ReplicaSet::EMPTY);
        assert!(cluster.lag_of(FAULTY) > LARGE_LAG && cluster.phase() == Some(Phase::Resharing));
        cluster.lift_rate_limits();
        cluster.resume(NEWCOMER);
        cluster.await_epoch(1)
    });
}

#[test]
#[ignore = "long"]
fn an_epoch_change_waits_for_a_newcomer_that_the_load_outruns() {
    play(cluster(calm(1, 4), true), |cluster| {
        cluster.patience = 3_600_000 * MS;
        // Few, large rounds keep the simulation of several minutes short.
        cluster.nodes.values_mut().for_each(|node| node.lag = 200 * MS);
        let change = cluster.change(&[FAULTY], 1);
        cluster.net.bandwidth.limit(NEWCOMER.index(), 250);
        cluster.owners.acts = [Act::Register].into_iter().chain((0..150).map(Act::Fill)).collect();
        cluster.owners.concurrent = 8;
        cluster.pass(Change::Epoch(change))?;
        assert_eq!(cluster.awaited_until("the epoch has closed", |it| it.machine().epoch() == 1)?, set(&[NEWCOMER]));
        println!("closed after {} s", cluster.now / MS / 1000);
        cluster.lift_rate_limits();
        cluster.await_epoch(1)
    });
}

#[test]
fn a_replica_that_catches_up_gets_few_blocks_that_it_would_drop() {
    play(cluster(calm(1, 4), false), |cluster| {
        cluster.settle()?;
        cluster.stop(SLOW);
        cluster.overload(SLOW);
        cluster.run_for(HEAD_START)?;
        cluster.resume(SLOW);
        // The replica first notices that it is behind, and then reports that.
        cluster.run_for(5000 * MS)?;
        let ahead = cluster.machine().progress().round;
        let pushed = Rc::new(Cell::new(0));
        let counter = Rc::clone(&pushed);
        cluster.filter = Some(Box::new(move |_, to, message| {
            let blocks = match &*message {
                PeerMessage::Block(block) => std::slice::from_ref(block),
                PeerMessage::Blocks(blocks) => blocks,
                _ => &[],
            };
            let early = blocks.iter().filter(|block| to == SLOW && VerifiedBlock::peek_round(block) > Some(ahead));
            counter.set(counter.get() + early.map(Vec::len).sum::<usize>() as u64);
            true
        }));
        let reached = cluster.replica_mut(SLOW).order().quorum_round();
        let ordered = cluster.net.bandwidth.bytes_to(R0.index());
        cluster.run_for(20_000 * MS)?;
        let ordered = cluster.net.bandwidth.bytes_to(R0.index()) - ordered;
        let round = cluster.replica_mut(SLOW).order().quorum_round();
        assert!(reached < round && round + ACCEPT_WINDOW < ahead, "from {reached} to {round} of {ahead}");
        assert!(50 * pushed.get() < ordered, "{} of {ordered} bytes", pushed.get());
        cluster.lift_rate_limits();
        Ok(())
    });
}
