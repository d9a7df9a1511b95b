//! Cards with member keys, and the ceremony that collects those keys.

use super::*;
use crate::plan::{NO_DEALER, NO_DEALER_P384};
use torrens_core::internal::{Countersignature, MemberSecret, PostQuantumKey, encode_with};

fn world(seed: u64, dealer: ReplicaId) -> World {
    World::with_cards(seed, Card::post_quantum, |plan| {
        plan.registry = PostQuantumKey::from_secret(&[9; 32]).public();
        plan.authority_dealer = dealer;
    })
}

fn roster_of(world: &World) -> Option<Vec<torrens_core::crypto::ed25519::PublicKey>> {
    let (_, genesis, _) = world.members[0].kept.as_ref().unwrap();
    let configuration = Genesis::from_bytes(&genesis.to_bytes()).unwrap().configuration();
    configuration.rosters.all.first().map(|roster| roster.members.clone())
}

#[test]
fn the_genesis_has_the_member_keys_on_the_cards_also_after_a_restart() {
    for (seed, dealer) in (0..).zip([ReplicaId(1), NO_DEALER, NO_DEALER_P384]) {
        let mut world = world(seed, dealer);
        (0..30).for_each(|_| _ = world.step());
        world.restart(2);
        world.run();
        world.assert_finished();
        assert_eq!(roster_of(&world), world.plan.members.iter().map(Card::post_quantum_key).collect());
    }
}

#[test]
fn a_curve_registry_key_founds_a_cluster_without_a_roster() {
    let mut world = World::with_cards(3, Card::post_quantum, |_| {});
    world.run();
    world.assert_finished();
    assert_eq!(roster_of(&world), None);
}

#[test]
fn whoever_strips_or_replaces_a_founders_member_key_is_named() {
    let mut world = world(4, ReplicaId(1));
    world.run();
    let dealing = world.members[1].ceremony.said().find_map(|message| Countersignature::split_off(message)).unwrap().0;
    let signed: Signed = codec::decode(dealing, usize::MAX).unwrap();
    let own = MemberSecret::of(&world.members[3].keys.identity).countersign(&signed.member_key_message(&world.plan));
    for countersignature in [None, Some(&own)] {
        let mut victim = self::world(4, ReplicaId(1)).members.swap_remove(0).ceremony;
        let effects = victim.receive(ReplicaId(3), &encode_with(&signed, countersignature));
        assert!(matches!(effects[..], [Effect::Stop { culprit: Some(ReplicaId(3)), .. }]), "{effects:?}");
    }
}

#[test]
fn a_card_binds_its_member_key_and_contains_the_earlier_form() {
    let keys = MemberKeys::generate(&mut ChaCha20Rng::from_seed([3; 32]));
    let earlier = Card::new(facts(1), &keys).unwrap();
    let card = Card::post_quantum(facts(1), &keys).unwrap();
    assert_eq!(card.post_quantum_key(), Some(MemberSecret::of(&keys.identity).identity()));
    assert_ne!(card.fingerprint(), earlier.fingerprint());
    let text = card.to_string();
    assert_eq!(Card::parse(&text).unwrap().without_post_quantum_key(), earlier);
    for at in "torrens-member:".len()..text.len() {
        let mut bytes = text.clone().into_bytes();
        bytes[at] = if bytes[at] == b'A' { b'B' } else { b'A' };
        assert!(Card::parse(str::from_utf8(&bytes).unwrap()).is_err(), "character {at}");
    }
}
