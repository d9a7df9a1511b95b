//! The cost of ECDSA presignatures in rounds, bytes and work on the core thread.

use std::collections::BTreeSet;

use super::EcdsaZone;
use crate::scenarios::world::World;
use torrens_core::codec;
use torrens_driver::host::PayloadOf;
use torrens_harness::delays::MS;
use torrens_machine::host::{RegistryHost, RegistryReplica};
use torrens_order::VerifiedBlock;
use torrens_registry::directory::operation::{Action, RecordChange};
use torrens_threshold::{Share, ShareEntry};
use torrens_zone::master::parse_records;

impl EcdsaZone {
    /// Adds hosts, and returns the rounds from the submission until replica 0 answers for them.
    fn add_hosts(&mut self, count: usize) -> u64 {
        let lines: Vec<_> = (0..count).map(|host| format!("h{}-{host} A 192.0.2.1", self.sequence)).collect();
        let records = parse_records(&lines, &self.title, 300).unwrap();
        let (host, apex, start) = (records[0].0.clone(), self.title.parent().unwrap(), self.world.replica(0).round());
        let changes = records.into_iter().map(|(name, rrset)| RecordChange::Put { name, rrset }).collect();
        self.order(Action::Set { changes });
        self.world.run_until(|world| {
            let view = world.replica(0).view();
            view.early.get(&apex).unwrap_or(&view.zones[&apex]).get(&host).is_some()
        });
        let rounds = self.world.replica(0).round() - start;
        self.world.run_until_quiet();
        rounds
    }
}

#[test]
fn a_change_right_after_all_replicas_restart_takes_at_most_30_rounds() {
    let mut zone = EcdsaZone::new(4);
    for restart in 0..3 {
        (0..4).for_each(|replica| drop(zone.world.remove(replica)));
        (0..4).for_each(|replica| zone.world.start(replica));
        zone.world.run_until(|world| (0..4).all(|replica| world.replica(replica).absence().is_none()));
        let rounds = zone.add_hosts(1);
        println!("restart {restart}: {rounds} rounds");
        assert!(rounds <= 30, "restart {restart}: {rounds} rounds");
    }
    zone.world.assert_agreement();
    assert_eq!(zone.world.faults, []);
}

#[test]
fn a_signature_takes_at_most_5800_block_bytes_and_workers_handle_its_dealings() {
    const DEAL: u8 = 1;
    let verified_inline = |world: &World| -> u64 {
        (0..4).map(|id| world.replica(id).machine().scheduler().ecdsa_dealings_verified_inline()).sum()
    };
    let reserve = |world: &World| world.replica(0).machine().scheduler().ecdsa_status().presignatures;
    let mut zone = EcdsaZone::new(5);
    zone.world.compute_delay = 100 * MS;
    zone.world.broadcasts.clear();
    zone.world.counts.clear();
    zone.world.replica_mut(0).ecdsa().uses = Some(Vec::new());
    let (reserve_before, inline_before) = (reserve(&zone.world), verified_inline(&zone.world));
    for _ in 0..8 {
        zone.add_hosts(20);
    }

    let world = &mut zone.world;
    let signatures = world.replica_mut(0).ecdsa().uses.take().unwrap().len();
    let presignatures = signatures + reserve(world) - reserve_before;
    let shares = |(_, bytes): &(_, Vec<u8>)| {
        let block = VerifiedBlock::verify(&world.fixture().public, bytes.clone()).unwrap();
        PayloadOf::<RegistryHost>::from_bytes(block.payload()).unwrap().shares
    };
    let is_dealing = |entry: &ShareEntry| matches!(&entry.share, Share::Rsa(bytes) if bytes[0] == DEAL);
    let (dealings, others): (Vec<_>, Vec<_>) = world.broadcasts.iter().flat_map(shares).partition(is_dealing);
    let bytes = codec::encode(&dealings).len() / presignatures + codec::encode(&others).len() / signatures;
    let (dealings, inline) = (dealings.len() as u64, verified_inline(world) - inline_before);
    let resent = world.broadcasts.len() - BTreeSet::from_iter(&world.broadcasts).len();
    println!("{signatures} signatures of {bytes} bytes, {dealings} dealings, {inline} inline, {resent} blocks resent");
    assert!(signatures >= 320 && bytes <= 5800);
    assert!(world.times("ECDSA dealing job") >= dealings);
    // A batch has at most eight dealings, and four members decrypt two phases.
    assert!(world.times("ECDSA decryption job") >= dealings);
    assert!(inline * 10 <= 4 * dealings, "workers do nine in ten verifications");
    assert!(resent * 100 <= world.broadcasts.len());
    assert_eq!(world.faults, []);
}
