//! Protocol versions and their activation.

use super::cluster::Cluster;
use super::fixture::{Log, Notary, Store, approved, founded, in_version, keys, plan, proposing, request, rng};
use super::proposals::{QUORUM, apply, assert_invalid};
use super::replicas::{assert_signed, propose, signing_requests, started};
use crate::version::VERSION_ROW;
use crate::{Change, Genesis, GenesisError, Ledger, NEWEST_VERSION, Plan, Status, launch};
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::dealing::Suite;
use torrens_core::crypto::frost::Aggregation;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_driver::recovery::RecoverError;
use torrens_driver::untuned;
use torrens_state::Machine;
use torrens_store::memory::MemoryStore;
use torrens_store::{Batch, Durability};
use torrens_threshold::Retries;

fn behaviour(ledger: &Ledger<Store>) -> (u16, [bool; 5], Suite, Retries, Aggregation) {
    let switches = [
        ledger.confirms_member_keys(),
        ledger.records_key_replacements(),
        ledger.records_sharing_origins(),
        ledger.pipelines_ecdsa(),
        ledger.recovers_by_decision(),
    ];
    (ledger.version(), switches, ledger.dealing_suite(), ledger.signing_retries(), ledger.frost_aggregation())
}

#[test]
fn a_quorum_gives_an_old_cluster_the_behaviour_of_a_new_one() {
    let new = behaviour(&Log::<Store>::new().tables.load());
    assert_eq!(new, (3, [true; 5], Suite::Mega, Retries::Roast, Aggregation::Unique));
    in_version(1, || {
        let mut log = Log::<Store>::new();
        assert_invalid(&mut log, &approved::<Store>(0, Change::Upgrade(2), &[0, 1]), "not a quorum");
        for version in [0, 1, 3, u16::MAX] {
            assert_invalid(&mut log, &approved::<Store>(0, Change::Upgrade(version), QUORUM), "only the next one");
        }
        assert_eq!(behaviour(&log.ledger), (1, [false; 5], Suite::Schnorr, Retries::Doubling, Aggregation::AnyValid));
        apply(&mut log, &approved::<Store>(0, Change::Upgrade(2), QUORUM));
        assert!(!log.ledger.recovers_by_decision());
        apply(&mut log, &approved::<Store>(1, Change::Upgrade(3), QUORUM));
        assert_eq!([behaviour(&log.ledger), behaviour(&log.tables.load())], [new; 2]);
        assert_invalid(&mut log, &approved::<Store>(2, Change::Upgrade(1), QUORUM), "only the next one");
    });
}

#[test]
fn an_upgrade_counts_only_the_approvals_of_replicas() {
    in_version(1, || {
        let mut log = Log::<Store>::new();
        for version in [u16::MAX, 2] {
            let mut proposal = approved::<Store>(0, Change::Upgrade(version), &[0, 1]);
            (2..4).for_each(|member| proposal.approve(&keys(member)));
            assert_invalid(&mut log, &proposal, "2 of the 4 members have approved the proposal with `Node::approve`");
        }
        assert_eq!(log.ledger.version(), 1);
        let mut proposal = approved::<Store>(0, Change::Upgrade(2), &[0, 1]);
        proposal.merge(&approved::<Store>(0, Change::Upgrade(2), &[3]));
        apply(&mut log, &proposal);
        assert_eq!(log.ledger.version(), 2);
    });
}

#[test]
fn a_replica_stops_at_a_version_that_it_does_not_support() {
    let (mut log, next) = (Log::<Store>::new(), NEWEST_VERSION + 1);
    let request = proposing::<Store>(log.now, &approved::<Store>(0, Change::Upgrade(next), QUORUM));
    let rejection = log.ledger.snapshot().check::<Store>(request.as_bytes(), Timestamp(log.now)).err().unwrap();
    assert!(rejection.to_string().contains("supports only"), "{rejection}");
    assert_eq!(log.order(0, &[&request]).unknown_rules, Some(next));

    let genesis = &founded::<Store>().0;
    let mut store = MemoryStore::create(genesis.network(), &genesis.to_bytes());
    let rows = vec![Row::put(Table::Meta, VERSION_ROW, codec::encode(&next))];
    torrens_store::Store::commit(&mut store, Batch { rows, ..Batch::default() }, Durability::Sync).unwrap();
    let launched = launch::<Store>(genesis, ReplicaId(0), &keys(0), None, untuned(), &mut store, rng(0));
    assert!(matches!(launched, Err(RecoverError::Outdated { version, .. }) if version == next));
}

#[test]
fn the_version_is_part_of_the_identity_of_a_cluster() {
    let (plan, genesis) = (plan::<Store>(), &founded::<Store>().0);
    let made = Plan::new::<Store>(plan.cards().to_vec(), b"", Timestamp(0)).unwrap();
    assert_eq!(made.version(), NEWEST_VERSION);
    assert_ne!(plan.clone().with_version(1).unwrap().digest(), plan.digest());
    let relabelled = |version: &str| {
        let bytes = genesis.to_bytes();
        let body = bytes.strip_prefix(b"torrens service genesis 3\n").unwrap();
        Genesis::from_bytes(&[format!("torrens service genesis {version}\n").as_bytes(), body].concat())
    };
    assert_ne!(relabelled("1").unwrap().network(), genesis.network());
    for version in [0, NEWEST_VERSION + 1] {
        assert_eq!(relabelled(&version.to_string()), Err(GenesisError::Version(version)));
        assert_eq!(plan.clone().with_version(version), Err(GenesisError::Version(version)));
    }
    for version in ["", "02", "+2", "65536"] {
        assert_eq!(relabelled(version), Err(GenesisError::Malformed("genesis")));
    }
}

/// Restores the share stores of two members after they have announced their next keys. Returns whether the cluster
/// still signs in the next epoch.
fn survives_two_restores(cluster: &mut Cluster) -> bool {
    cluster.run_for(500);
    let backups = [2, 3].map(|id: u8| (id, cluster.nodes[usize::from(id)].shares.clone()));
    propose(cluster, Change::refresh());
    cluster.run_until("the announcements", |replica| {
        let transition = replica.machine().core().epochs.transition.as_ref();
        transition.is_some_and(|it| it.members.iter().all(|member| member.new_keys.is_some()))
    });
    for (id, backup) in backups {
        cluster.nodes[usize::from(id)].shares = backup;
        cluster.restart(id);
    }
    cluster.run_until("the next epoch", |replica| replica.machine().membership().epoch == 1);
    let request = request::<Notary>(cluster.now, 0, [0, 1]);
    cluster.submit(&request);
    cluster.run_for(5_000);
    matches!(cluster.snapshot().status(&request.id()), Status::Done(outcome) if outcome.signatures[0].verify())
}

#[test]
fn two_restores_stop_only_a_cluster_of_the_first_version() {
    assert!(!in_version(1, || survives_two_restores(&mut started().0)));
    assert!(survives_two_restores(&mut started().0));
}

#[test]
fn a_cluster_upgrades_while_it_signs_and_then_survives_two_restores() {
    in_version(1, || {
        let (mut cluster, keys) = started();
        let requests = signing_requests(cluster.now, &keys);
        requests.iter().for_each(|request| cluster.submit(request));
        cluster.run_for(40);
        propose(&mut cluster, Change::Upgrade(2));
        assert!(requests[..2].iter().all(|request| cluster.snapshot().status(&request.id()) == Status::Signing));
        requests.iter().zip(&keys).for_each(|(request, key)| assert_signed(&cluster.outcome(request), key));
        assert!(survives_two_restores(&mut cluster));
        cluster.replay(7);
    });
}

#[test]
fn an_epoch_change_that_began_before_the_upgrade_completes() {
    in_version(1, || {
        let (mut cluster, keys) = started();
        propose(&mut cluster, Change::refresh());
        propose(&mut cluster, Change::Upgrade(2));
        assert!(cluster.snapshot().epochs().transition.is_some());
        cluster.run_until("the next epoch", |replica| replica.machine().membership().epoch == 1);
        for (request, key) in signing_requests(cluster.now, &keys).iter().zip(&keys) {
            cluster.submit(request);
            assert_signed(&cluster.outcome(request), key);
        }
    });
}
