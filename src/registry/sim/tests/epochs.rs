//! One script for each way in which epoch changes are known to fail. Every script ends with [`Cluster::finish`].

mod post_quantum;
mod restores;

use std::collections::BTreeSet;
use std::sync::Arc;

use super::keyring;
use super::script::*;
use crate::adversary::Secrets;
use crate::adversary::dealers::Cheat;
use crate::cluster::Cluster;
use crate::cluster::operators::Arrival;
use crate::delays::MS;
use crate::founders::Founders;
use crate::limits::MIN_REFRESH_INTERVAL_S;
use crate::operation::Act;
use crate::plan::Plan;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::ecdsa;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::internal::MemberSecret;
use torrens_driver::heads::ThresholdKey;
use torrens_harness::world::{EventLoop, Fuse, Lifecycle, Stop};
use torrens_machine::fixture::{Fixture, p256_fixture};
use torrens_machine::genesis::Genesis;
use torrens_order::OrderPublic;
use torrens_registry::ca::certificate::assemble_signed;
use torrens_registry::governance::Change;
use torrens_registry::governance::authorities::IssuerKey;
use torrens_registry::governance::epochs::{EpochChange, Phase, RefreshSchedule};
use torrens_registry::governance::member::MemberChange;
use torrens_registry::signing::Signer;
use torrens_store::Read;

impl Founders for &'static Fixture {
    fn genesis(&self) -> &Arc<Genesis> {
        &self.genesis
    }

    fn order(&self) -> OrderPublic {
        OrderPublic::clone(&self.public)
    }

    fn identity(&self, id: ReplicaId) -> SecretKey {
        Fixture::identity(self, id)
    }

    fn secrets(&self, id: ReplicaId) -> Secrets {
        let heads = Box::new(ThresholdKey { public: self.genesis.heads.clone(), secret: self.head_secret(id) });
        let identity = Fixture::identity(self, id);
        let member = Arc::new(MemberSecret::seeded(&identity));
        Secrets { identity: identity.countersigned_by(member), coin: self.coin(id), sealing: self.sealing(id), heads }
    }

    fn signer(&self, id: ReplicaId, boot: u64) -> Signer {
        Fixture::signer(self, id, boot)
    }

    fn sign_as_root(&self, tbs: &[u8]) -> Vec<u8> {
        let (key, shares) = self.p256_root.as_ref().unwrap();
        assemble_signed(tbs, &ecdsa::testing::sign(key, shares, tbs)).unwrap()
    }
}

/// Four founders with an RSA CA.
fn rsa(seed: u64, cheats: &[(ReplicaId, Cheat)]) -> Cluster {
    let corrupt = cheats.iter().map(|(id, _)| (*id, strategy("cheating-dealer"))).collect();
    let mut cluster = cluster(Plan { corrupt, reorders: seed.is_multiple_of(4), ..calm(seed, 4) }, true);
    cheats.iter().for_each(|&(id, cheat)| cluster.set_cheat(id, cheat));
    cluster
}

/// Four founders with a P-256 CA.
fn p256(seed: u64) -> Cluster {
    Cluster::new(calm(seed, 4), Box::new(p256_fixture()), true)
}

impl Cluster {
    fn refresh(&mut self) -> Result<(), Stop> {
        self.enter(EpochChange::default())
    }

    fn replace(&mut self, leavers: &[ReplicaId], newcomers: usize) -> Result<(), Stop> {
        let change = self.change(leavers, newcomers);
        self.enter(change)
    }

    fn peer_ids(&self) -> Vec<u8> {
        self.configuration().members.iter().map(|member| member.peer_id.0).collect()
    }
}

#[test]
fn a_refresh_rotates_member_keys_and_loses_no_operation() {
    let cluster = play(rsa(1, &[]), |cluster| {
        cluster.observed.reloaded.every = 1;
        (cluster.owners.concurrent, cluster.owners.retries) = (3, false);
        let before = cluster.configuration().clone();
        cluster.refresh()?;
        for (old, new) in before.members.iter().zip(&cluster.configuration().members) {
            assert!(
                old.block_key != new.block_key && old.link_key != new.link_key && old.approval_key == new.approval_key
            );
        }
        Ok(())
    });
    assert_eq!((cluster.configuration().epoch, cluster.times("state sync")), (1, 0));
}

#[test]
fn a_cheated_member_recovers_its_coin_share_when_the_dealer_falls_silent() {
    play(rsa(2, &[(R0, Cheat::BadSharesThenSilence(set(&[R3])))]), |cluster| {
        cluster.pass(Change::Epoch(EpochChange::default()))?;
        // The victim has enrolled, and is cut off before it can complain.
        cluster.run_until("the victim has enrolled", |cluster| cluster.node(R3).shares.entries.len() > 3)?;
        cluster.run_for(100 * MS)?;
        cluster.isolate(set(&[R3]));
        cluster.run_until("the dealer has stopped", |cluster| cluster.node(R0).is_stopped)?;
        cluster.run_for(2000 * MS)?;
        assert!(cluster.correct().all(|(_, replica)| replica.head().unwrap().head.epoch == 0), "the victim is needed");
        cluster.isolate(ReplicaSet::EMPTY);
        cluster.await_epoch(1)
    });
}

#[test]
#[ignore = "long"]
fn a_member_that_missed_the_whole_transition_is_needed_afterwards() {
    play(rsa(3, &[]), |cluster| {
        cluster.run_for(500 * MS)?;
        cluster.stop(R3);
        cluster.refresh()?;
        cluster.stop(R0);
        cluster.resume(R3);
        Ok(())
    });
}

#[test]
fn a_dealer_of_the_wrong_secret_is_blamed() {
    let cluster = play(rsa(4, &[(R0, Cheat::WrongSecret)]), Cluster::refresh);
    assert!(cluster.times("fault reported") > 0);
}

#[test]
fn the_epoch_continues_if_a_newcomer_cannot_store_shares_or_never_appears() {
    play(rsa(5, &[]), |cluster| {
        for arrival in [Arrival::ReadOnly, Arrival::Never] {
            let add = vec![cluster.card(arrival)];
            cluster.pass(Change::Epoch(EpochChange { add, within: 4, ..EpochChange::default() }))?;
            let newcomer = cluster.configuration().joining[0].clone();
            cluster.run_until("the transition has expired", |cluster| cluster.phase().is_none())?;
            let failure = cluster.machine().epochs().failure.clone().unwrap();
            assert_eq!(
                (failure.phase, failure.was_cancelled, failure.missing),
                (Phase::Announcing, false, vec![newcomer])
            );
            assert_eq!((cluster.configuration().epoch, cluster.peer_ids()), (0, vec![0, 1, 2, 3]));
        }
        Ok(())
    });
}

#[test]
#[ignore = "long"]
fn a_transition_is_cancelled_after_dealing_and_the_next_one_succeeds() {
    play(rsa(6, &[]), |cluster| {
        let change = cluster.change(&[], 1);
        cluster.pass(Change::Epoch(change))?;
        cluster.run_until("the members deal", |cluster| cluster.phase() == Some(Phase::Resharing))?;
        cluster.stop(ReplicaId(4));
        cluster.run_for(2000 * MS)?;
        assert_eq!(cluster.cancel()?, Ok(()));
        assert!(cluster.machine().epochs().failure.as_ref().unwrap().was_cancelled);
        cluster.refresh()
    });
}

#[test]
fn a_dead_founder_is_replaced_and_the_rsa_issuer_keeps_signing() {
    let cluster = play(rsa(7, &[]), |cluster| {
        cluster.stop(R1);
        cluster.owners.concurrent = 1;
        cluster.owners.acts.push(Act::Certify);
        cluster.replace(&[R1], 1)?;
        assert_eq!(cluster.peer_ids(), [0, 4, 2, 3]);
        Ok(())
    });
    assert_eq!(cluster.machine().authorities().active().key, IssuerKey::Rsa);
}

#[test]
#[ignore = "long"]
fn founders_sign_with_the_rsa_key_from_other_seats() {
    let cluster = play(cluster(calm(22, 5), true), |cluster| {
        cluster.replace(&[R0, R1, R2], 2)?;
        // Only the two remaining founders can sign, and one of them has moved.
        assert_eq!(cluster.peer_ids(), [5, 6, 4, 3]);
        Ok(())
    });
    assert_eq!(cluster.machine().authorities().active().key, IssuerKey::Rsa);
}

#[test]
#[ignore = "long"]
fn the_cluster_grows_to_seven_and_shrinks_until_no_founder_is_left() {
    let cluster = play(p256(8), |cluster| {
        cluster.stop(R1);
        cluster.owners.concurrent = 1;
        cluster.owners.acts.push(Act::Certify);
        cluster.replace(&[], 3)?;
        cluster.replace(&[R0, R1, R2], 0)?;
        assert_eq!(cluster.peer_ids(), [6, 5, 4, 3]);
        cluster.replace(&[R3], 1)?;
        cluster.certify_issuer()
    });
    assert_eq!(cluster.peer_ids(), [6, 5, 4, 7]);
}

#[test]
fn a_leaver_can_stop_as_soon_as_the_new_epoch_has_signed() {
    play(rsa(9, &[]), |cluster| {
        cluster.owners.concurrent = 1;
        cluster.replace(&[R0], 1)?;
        cluster.stop(R0);
        cluster.stop(R2);
        Ok(())
    });
}

/// Returns whether unopened operations held up the end of the epoch.
fn close_under_a_flood(seed: u64) -> bool {
    let mut was_blocked = false;
    let cluster = play(rsa(seed, &[]), |cluster| {
        cluster.pass(Change::Epoch(EpochChange::default()))?;
        cluster.run_until("the members deal", |cluster| cluster.phase() == Some(Phase::Resharing))?;
        (cluster.owners.sealed, cluster.owners.retries) = (100, false);
        let mut next = cluster.now;
        cluster.run_until("the epoch has closed", |cluster| {
            // More than the cluster decrypts.
            while next <= cluster.now {
                cluster.add_owner(vec![Act::Register]);
                next += 25 * MS;
            }
            was_blocked |= cluster.phase() == Some(Phase::Closing) && cluster.machine().sealed().unopened() > 0;
            cluster.configuration().epoch == 1
        })?;
        assert!(!cluster.owners.is_idle());
        Ok(())
    });
    assert!(cluster.owners.confirmed.len() > 24);
    was_blocked
}

#[test]
#[ignore = "long"]
fn the_epoch_closes_under_a_flood_of_sealed_operations() {
    // In about one schedule of six, the epoch ends without waiting for an operation.
    let blocked = [10, 11, 12].map(close_under_a_flood);
    assert!(blocked.contains(&true));
}

/// With one member dead, the cluster cannot continue without the one that crashes.
fn crash_at_every_write(seed: u64, from: Option<fn(&mut Cluster) -> bool>) -> Cluster {
    play(rsa(seed, &[]), |cluster| {
        cluster.stop(R3);
        cluster.node_mut(R1).downtime = 10 * MS;
        // A member stores its seeds in the commit that applies the proposal.
        if from.is_none() {
            cluster.node_mut(R1).fuse = Fuse::AtEveryWrite(BTreeSet::new());
        }
        cluster.pass(Change::Epoch(EpochChange::default()))?;
        if let Some(from) = from {
            cluster.run_until("the crashes begin", from)?;
            cluster.node_mut(R1).fuse = Fuse::AtEveryWrite(BTreeSet::new());
        }
        cluster.add_owner(vec![Act::Register, Act::Set(1)]);
        cluster.await_epoch(1)?;
        let entries = |cluster: &Cluster, id| cluster.node(id).shares.entries.len();
        cluster.run_until("it has erased", |cluster| {
            cluster.is_healthy() && entries(cluster, R1) == entries(cluster, R0)
        })?;
        cluster.node_mut(R1).fuse = Fuse::Never;
        Ok(())
    })
}

#[test]
fn a_member_crashes_at_every_write_around_the_close() {
    let cluster =
        crash_at_every_write(11, Some(|cluster| matches!(cluster.phase(), Some(Phase::Ready(_) | Phase::Closing))));
    assert!(cluster.times("crash at a write to the database") > 10);
}

#[test]
#[ignore = "long"]
fn a_member_crashes_at_every_write_of_a_transition() {
    let cluster = crash_at_every_write(12, None);
    assert!(cluster.times("crash at a write to the share store") >= 16);
}

#[test]
fn all_members_lose_power_at_the_close() {
    play(rsa(13, &[]), |cluster| {
        cluster.refresh()?;
        cluster.pass(Change::Epoch(EpochChange::default()))?;
        // The closing state root then needs shares from the store, not those of the genesis.
        let has_closed =
            |cluster: &mut Cluster| cluster.correct().filter(|(_, it)| it.machine().epoch() == 2).count() > 1;
        cluster.run_until("two replicas have closed the epoch", has_closed)?;
        [R0, R1, R2, R3].into_iter().for_each(|id| cluster.crash(id, 100 * MS));
        cluster.await_epoch(2)
    });
}

#[test]
fn members_follow_the_only_one_that_has_closed() {
    play(rsa(20, &[]), |cluster| {
        cluster.pass(Change::Epoch(EpochChange::default()))?;
        cluster.run_until("a replica has closed the epoch", |cluster| cluster.machine().epoch() == 1)?;
        let behind: Vec<_> = cluster.correct().filter(|(_, it)| it.machine().epoch() == 0).map(|(id, _)| id).collect();
        assert_eq!(behind.len(), 3);
        // They lose the blocks in flight, and the author of some never returns.
        behind.iter().for_each(|&id| cluster.crash(id, 300 * MS));
        cluster.stop(behind[0]);
        cluster.await_epoch(1)
    });
}

#[test]
#[ignore = "long"]
fn a_member_that_missed_the_close_follows_a_new_state_root_key_without_state_sync() {
    let cluster = play(rsa(21, &[]), |cluster| {
        cluster.pass(Change::Epoch(EpochChange { replace_keys: true, ..EpochChange::default() }))?;
        cluster.isolate(set(&[R3]));
        cluster.await_epoch(1)?;
        cluster.isolate(ReplicaSet::EMPTY);
        Ok(())
    });
    assert_eq!((cluster.configuration().head_keys.0.len(), cluster.times("state sync")), (1, 0));
}

#[test]
fn a_replica_catches_up_over_three_epochs_whose_blocks_are_pruned() {
    let cluster = play(rsa(14, &[]), |cluster| {
        cluster
            .run_until("it has a state root", |cluster| cluster.replica(R3).is_some_and(|it| it.head().is_some()))?;
        let old = *cluster.replica(R3).unwrap().head().unwrap();
        cluster.stop(R3);
        cluster.refresh()?;
        cluster.enter(EpochChange { replace_keys: true, ..EpochChange::default() })?;
        cluster.refresh()?;
        cluster.settle()?;
        let first = cluster.node(R0).store.next_round(0).unwrap().unwrap();
        assert!(torrens_order::epoch_of(first) > 0, "blocks are kept from round {first:#x}");
        let genesis = cluster.founders.genesis();
        assert!(cluster.configuration().head_keys.has_signed(&old, &genesis.heads.key(), genesis.network()));
        cluster.resume(R3);
        cluster.run_until("it votes", |cluster| cluster.is_healthy())?;
        cluster.stop(R0);
        Ok(())
    });
    assert!(cluster.times("state sync") > 0);
}

#[test]
fn a_member_recovers_from_losing_its_database_and_shares() {
    play(rsa(15, &[]), |cluster| {
        cluster.refresh()?;
        cluster.settle()?;
        cluster.lose_disk(R2, true);
        cluster.run_until("it votes", |cluster| cluster.is_healthy())?;
        cluster.stop(R0);
        Ok(())
    });
}

#[test]
#[ignore = "long"]
fn stolen_secrets_and_the_whole_log_give_no_share_of_the_next_epoch() {
    play(rsa(16, &[]), |cluster| {
        cluster.refresh()?;
        cluster.settle()?;
        let (stolen, old) = (cluster.node(R3).shares.clone(), cluster.machine().keys().clone());
        cluster.refresh()?;
        cluster.settle()?;
        let new = cluster.machine().keys().clone();
        assert!(new.heads().key() == old.heads().key() && new.heads() != old.heads() && new.sealing() != old.sealing());

        // The thief has secrets.key, the old share store, the current database and links to all members.
        cluster.crash(R3, 10 * MS);
        let own = std::mem::replace(&mut cluster.node_mut(R3).shares, stolen);
        cluster.run_for(5000 * MS)?;
        let thief = cluster.replica(R3).unwrap();
        assert!(thief.machine().epoch() == 2 && !thief.is_voting());
        for (_, key) in new.iter() {
            assert!(cluster.node(R3).shares.entries.values().all(|secrets| key.share(R3, secrets).is_none()));
        }
        cluster.crash(R3, 10 * MS);
        cluster.node_mut(R3).shares = own;
        Ok(())
    });
}

#[test]
#[ignore = "long"]
fn presignatures_do_not_survive_a_refresh() {
    let presignatures = |cluster: &Cluster| cluster.machine().scheduler().ecdsa_status().presignatures;
    let cluster = play(p256(17), |cluster| {
        cluster.add_owner(vec![Act::Register, Act::Certify]);
        cluster.settle()?;
        cluster.pass(Change::Epoch(EpochChange::default()))?;
        let mut before = 0;
        cluster.run_until("the epoch has closed", |cluster| {
            let has_closed = cluster.machine().epoch() == 1;
            before = if has_closed { before } else { presignatures(cluster) };
            has_closed
        })?;
        assert!(before > 0 && presignatures(cluster) == 0);
        Ok(())
    });
    assert_eq!(cluster.machine().authorities().active().key, IssuerKey::FoundingIssuer);
}

#[test]
#[ignore = "long"]
fn keys_are_replaced_once_former_members_could_use_them() {
    let cluster = play(rsa(18, &[]), |cluster| {
        cluster.replace(&[R0], 1)?;
        assert!(
            !cluster.machine().epochs().exposure.is_exposed(None) && cluster.configuration().head_keys.0.is_empty()
        );
        cluster.owners.concurrent = 1;
        cluster.replace(&[R1], 1)?;
        cluster.owners.concurrent = 0;
        cluster.certify_issuer()
    });
    let (configuration, snapshot) = (cluster.configuration(), cluster.machine().snapshot());
    assert_eq!(configuration.head_keys.0.iter().map(|link| link.epoch).collect::<Vec<_>>(), [2]);
    let (genesis, signed) = (cluster.founders.genesis(), cluster.replica(R2).unwrap().head().unwrap());
    assert!(!signed.verify(&genesis.heads.key(), genesis.network()) && configuration.sealing_key.is_some());
    assert!(snapshot.key_ring(&genesis.zones[0].apex).unwrap().is_rolling());
    assert!(matches!(snapshot.authorities().active().key, IssuerKey::Generated(_)));
}

#[test]
fn an_idle_cluster_refreshes_on_schedule() {
    play(rsa(19, &[]), |cluster| {
        cluster.pass(Change::RefreshSchedule(RefreshSchedule { interval: Some(MIN_REFRESH_INTERVAL_S) }))?;
        cluster.settle()?;
        let due = cluster.machine().epochs().next_refresh().unwrap();
        cluster.clock_base.0 += due.0 - cluster.time().0 - 3000;
        cluster.run_for(2000 * MS)?;
        assert_eq!((cluster.configuration().epoch, cluster.phase()), (0, None));
        cluster.await_epoch(1)?;
        assert!(cluster.machine().epochs().next_refresh() >= Some(due.later_by(MIN_REFRESH_INTERVAL_S.into())));
        Ok(())
    });
}

#[test]
#[ignore = "long"]
fn ten_members_replace_one() {
    let corrupt =
        [(R1, "equivocate-halves"), (R2, "twins"), (R3, "silent")].map(|(id, name)| (id, strategy(name))).into();
    let cluster = play(cluster(Plan { corrupt, ..calm(23, 10) }, true), |cluster| {
        cluster.owners.concurrent = 1;
        cluster.replace(&[R3], 1)
    });
    assert_eq!((cluster.times("replace-member"), cluster.peer_ids()[3]), (1, 10));
}

#[test]
#[ignore = "long"]
fn a_seed_gives_the_same_run_twice() {
    let report = crate::epochs::run(2, None, keyring());
    assert_eq!((&report.violation, &report), (&None, &crate::epochs::run(2, None, keyring())));
}

#[test]
fn records_that_change_when_an_epoch_closes_survive_a_reload() {
    play(rsa(1, &[]), |cluster| {
        cluster.observed.reloaded.every = 1;
        cluster.run_until("a replica runs", |cluster| cluster.newest().is_some())?;
        let apex = cluster.machine().directory().zones().keys().next().unwrap().clone();
        let host = apex.child(b"leaver").unwrap();
        let has_address = |cluster: &Cluster| {
            cluster.newest().is_some_and(|it| it.view().zones.get(&apex).is_some_and(|zone| zone.get(&host).is_some()))
        };
        let (http, dns) = (Some(format!("{}:5304", host.to_host())), Some(([192, 0, 2, 200], 53).into()));
        cluster.pass(Change::Member(MemberChange { http, dns, ..MemberChange::of(R1) }))?;
        cluster.run_until("the host has an address", |cluster| has_address(cluster))?;
        cluster.replace(&[R1], 1)?;
        cluster.run_until("the address is gone", |cluster| !has_address(cluster))
    });
}
