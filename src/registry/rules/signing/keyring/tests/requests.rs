use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::limits::{ASSUMED_DS_TTL, KEY_TIMER_MARGIN_S, MIN_KEY_LIFETIME_S};
use crate::signing::keyring::parent::{DsSet, ds_of};
use crate::signing::keyring::report::Work;
use crate::signing::rrsig::{dnskey_rdata, ds_rdata};
use torrens_core::committee::{Committee, ReplicaId};
use torrens_core::crypto::ed25519::SecretKey;

const HOUR: u64 = 3600;

fn default_ring() -> KeyRing {
    ring(KeyPolicy::default_for(&apex()))
}

fn ds_set(ttl: u32, dnskeys: &[&Vec<u8>]) -> DsSet {
    DsSet::new(ttl, dnskeys.iter().map(|key| ds_of(&apex(), key)).collect())
}

/// Publishes at once and runs all timers. Returns the time at which the last one expired.
fn settle(ring: &mut KeyRing, mut now: Timestamp) -> Timestamp {
    loop {
        ring.advance(now);
        ring.on_keys_published(now);
        ring.on_zone_signed(now);
        match ring.next_due().filter(|due| *due < now.later_by(100 * HOUR)) {
            Some(due) => now = due,
            None => return now,
        }
    }
}

/// A ring whose second key waits for the parent.
fn waiting_for_parent() -> (KeyRing, Timestamp) {
    let mut ring = default_ring();
    ring.on_parent_serves(ds_set(60, &[&dnskey(257, 15, 0)]), START);
    start_rollover(ring)
}

fn start_rollover(mut ring: KeyRing) -> (KeyRing, Timestamp) {
    ring.roll(false).unwrap();
    generate(&mut ring, 15, 1, START);
    let now = settle(&mut ring, START);
    (ring, now)
}

/// These replicas, out of four, report `set`.
fn report(ring: &mut KeyRing, replicas: &[u8], set: &DsSet, now: Timestamp) {
    for &replica in replicas {
        assert!(ring.needs_report(ReplicaId(replica), ring.request(), set, now));
        ring.on_report(ReplicaId(replica), now, set.clone(), &Committee::new(4).unwrap(), now);
        ring.advance(now);
    }
}

#[test]
fn a_key_is_removed_only_if_a_quorum_still_sees_the_new_ds_after_the_wait() {
    let ((mut ring, now), old, new) = (waiting_for_parent(), dnskey(257, 15, 0), dnskey(257, 15, 1));
    report(&mut ring, &[0, 1, 2], &ds_set(60, &[&new]), now);
    let now = settle(&mut ring, now);
    assert_eq!(ring.key_set().dnskeys.len(), 2);
    assert!(ring.waits_for_parent().is_some() && !ring.report(&Work::default()).next.is_empty());

    let (mut reverted, mut confirmed) = (ring.clone(), ring.clone());
    report(&mut reverted, &[0, 1, 2], &ds_set(60, &[&old]), now);
    settle(&mut reverted, now);
    assert_eq!((reverted.key_set().dnskeys.len(), reverted.key_set().cdnskeys), (2, vec![new.clone()]));

    confirmed.confirm_ds(&ds_set(60, &[&new]), now).unwrap();
    report(&mut ring, &[1, 2, 3], &ds_set(60, &[&new]), now);
    for mut ring in [ring, confirmed] {
        settle(&mut ring, now);
        assert!(!ring.is_rolling() && ring.waits_for_parent().is_none());
    }
}

#[test]
fn the_wait_assumes_a_long_ttl_if_the_previous_ds_was_never_seen() {
    let (mut ring, now) = start_rollover(default_ring());
    ring.confirm_ds(&ds_set(60, &[&dnskey(257, 15, 1)]), now).unwrap();
    let until = ring.report(&Work::default()).next[0].until;
    assert_eq!(until, Some(now.later_by(KEY_TIMER_MARGIN_S + u64::from(ASSUMED_DS_TTL) + HOUR)));
}

#[test]
fn confirming_the_current_ds_before_a_rollover_sets_the_wait() {
    let (mut ring, current) = (default_ring(), ds_set(60, &[&dnskey(257, 15, 0)]));
    ring.confirm_ds(&current, START).unwrap();
    assert_eq!(ring.confirm_ds(&current, START), Err(KeyRingError::NotWaiting));
    let (mut ring, now) = start_rollover(ring);
    ring.confirm_ds(&ds_set(60, &[&dnskey(257, 15, 1)]), now).unwrap();
    let until = ring.report(&Work::default()).next[0].until;
    assert_eq!(until, Some(now.later_by(KEY_TIMER_MARGIN_S + 60 + HOUR)));
}

#[test]
fn earlier_reports_cannot_undo_a_confirmation() {
    let ((mut ring, now), old) = (waiting_for_parent(), dnskey(257, 15, 0));
    report(&mut ring, &[0, 1, 2], &ds_set(60, &[&old]), now);
    ring.confirm_ds(&ds_set(60, &[&dnskey(257, 15, 1)]), now).unwrap();
    report(&mut ring, &[3], &ds_set(60, &[&old]), now);
    assert_eq!(ring.waits_for_parent(), None);
}

#[test]
fn a_trust_anchor_is_not_revoked_while_its_deleted_ds_may_be_cached() {
    let old = dnskey(257, 15, 0);
    let mut ring = ring(KeyPolicy { trust: Trust::Anchor, hold_down: 60, ..KeyPolicy::default_for(&apex()) });
    ring.on_parent_serves(ds_set(86_400, &[&old]), START);
    let (mut ring, now) = start_rollover(ring);
    ring.on_parent_serves(ds_set(0, &[]), now);
    ring.advance(now);
    assert!(ring.key_set().dnskeys.contains(&old));
    assert!(settle(&mut ring, now) > now.later_by(24 * HOUR));
    assert!(!ring.is_rolling());
}

#[test]
fn signatures_from_before_time_was_set_back_do_not_prolong_a_rollover() {
    const VALIDITY: u32 = 10 * HOUR as u32;
    let (mut ring, future) = (default_ring(), START.later_by(9000 * HOUR));
    ring.on_replaced(3600, 0, future);
    ring.on_key_signatures_replaced(valid_for(VALIDITY, future), future);
    ring.on_time_set_back(VALIDITY, START);
    ring.on_key_signatures_replaced(valid_for(VALIDITY, future), START);
    ring.roll(false).unwrap();
    generate(&mut ring, 15, 1, START);
    ring.on_keys_published(START);
    assert_eq!(ring.report(&Work::default()).next[0].until, Some(START.later_by(KEY_TIMER_MARGIN_S + 11 * HOUR)));
}

#[test]
fn the_replay_window_shortens_the_wait_down_to_the_ttl() {
    // One hour each is the DNSKEY TTL and the propagation delay. The RRSIG expires after ten.
    for (window, hours) in [(None, 11), (Some(50), 11), (Some(3), 5), (Some(0), 2)] {
        let replay_window = window.map(|hours: u32| hours * 3600);
        let mut ring = ring(KeyPolicy { replay_window, ..KeyPolicy::default_for(&apex()) });
        ring.roll(false).unwrap();
        generate(&mut ring, 15, 1, START);
        ring.on_replaced(3600, 0, START);
        ring.on_key_signatures_replaced(valid_for(10 * 3600, START), START);
        ring.on_keys_published(START);
        let until = ring.report(&Work::default()).next[0].until;
        assert_eq!(until, Some(START.later_by(KEY_TIMER_MARGIN_S + hours * HOUR)), "{window:?}");
    }
}

#[test]
fn foreign_keys_and_trust_anchors_exclude_each_other() {
    let (mut with_foreign_key, foreign) = (default_ring(), [dnskey(257, 15, 5)]);
    with_foreign_key.add_foreign(&foreign).unwrap();
    for trust in [Trust::Anchor, Trust::Both] {
        let policy = KeyPolicy { trust, ..KeyPolicy::default_for(&apex()) };
        assert_eq!(ring(policy).add_foreign(&foreign), Err(KeyRingError::ForeignTrustAnchor));
        assert_eq!(with_foreign_key.set_policy(policy), Err(KeyRingError::ForeignTrustAnchor));
    }
}

#[test]
fn the_old_key_stays_until_the_parent_has_replaced_its_ds() {
    let ((mut ring, now), old, new) = (waiting_for_parent(), dnskey(257, 15, 0), dnskey(257, 15, 1));
    assert_eq!(ring.key_set().cdnskeys, ring.entry_points());
    assert_eq!(ring.entry_points(), std::slice::from_ref(&new));
    assert!(ring.waits_for_parent().is_some());
    assert_eq!(ring.roll(false), Err(KeyRingError::Rolling));
    assert_eq!(ring.confirm_ds(&ds_set(60, &[&old]), now), Err(KeyRingError::DsUnchanged));
    assert_eq!(ring.confirm_ds(&ds_set(60, &[&dnskey(257, 15, 9)]), now), Err(KeyRingError::DsMatchesNoKey));
    assert_eq!(ring.confirm_ds(&ds_set(60, &[]), now), Err(KeyRingError::DsMatchesNoKey));

    ring.confirm_ds(&ds_set(60, &[&old, &new]), now).unwrap();
    let now = settle(&mut ring, now);
    assert_eq!(ring.key_set().dnskeys.len(), 2);
    let waits: Vec<String> = ring.report(&Work::default()).next.into_iter().map(|step| step.waits_for).collect();
    assert_eq!(waits, [format!("the parent to remove the DS record of key {}", key_tag(&old))]);

    ring.confirm_ds(&ds_set(60, &[&new]), now).unwrap();
    settle(&mut ring, now);
    assert_eq!((ring.key_set().dnskeys, ring.key_set().cdnskeys), (vec![new.clone()], vec![]));
    assert_eq!(ring.confirm_ds(&ds_set(60, &[&new]), now), Err(KeyRingError::NotWaiting));
}

#[test]
fn a_parent_that_reverts_its_change_restarts_the_wait() {
    let (mut ring, now) = waiting_for_parent();
    ring.on_parent_serves(ds_set(60, &[&dnskey(257, 15, 1)]), now);
    ring.advance(now);
    assert_eq!(ring.waits_for_parent(), None);
    ring.on_parent_serves(ds_set(60, &[&dnskey(257, 15, 0)]), now);
    settle(&mut ring, now);
    assert!(ring.waits_for_parent().is_some());
    assert_eq!(ring.key_set().dnskeys.len(), 2);
}

#[test]
fn only_a_quorum_of_fresh_reports_counts_and_one_replica_cannot_choose_the_ttl() {
    let (committee, new) = (Committee::new(4).unwrap(), dnskey(257, 15, 1));
    for false_ttl in [0, 600_000] {
        let (mut ring, now) = waiting_for_parent();
        let request = ring.request();
        let mut report = |replica, request, ttl| {
            let (replica, set) = (ReplicaId(replica), ds_set(ttl, &[&new]));
            if ring.needs_report(replica, request, &set, now) {
                ring.on_report(replica, now, set, &committee, now);
            }
            ring.advance(now);
            ring.waits_for_parent().is_none()
        };
        assert!(!(0..4).any(|replica| report(replica, request - 1, 500)));
        assert!(!report(0, request, false_ttl) && !report(1, request, 500) && !report(1, request, 500));
        assert!(report(2, request, 500));
        let until = ring.report(&Work::default()).next[0].until;
        assert_eq!(until, Some(now.later_by(KEY_TIMER_MARGIN_S + 500 + HOUR)));
    }
}

#[test]
fn an_outage_right_after_publication_does_not_count_as_waiting() {
    let mut ring = default_ring();
    ring.roll(false).unwrap();
    generate(&mut ring, 15, 1, START);
    ring.on_keys_published(START);
    let signer = |ring: &KeyRing| ring.key_set().zone_signers[0].label.clone();
    ring.advance(START.later_by(48 * HOUR));
    ring.advance(START.later_by(49 * HOUR - 1));
    assert_eq!(signer(&ring), apex());
    ring.advance(START.later_by(49 * HOUR));
    assert_eq!(signer(&ring), KeyNumber(1).label());
}

#[test]
fn a_key_is_replaced_at_the_end_of_its_lifetime() {
    let policy = KeyPolicy { lifetime: Some(MIN_KEY_LIFETIME_S), ..KeyPolicy::default_for(&apex()) };
    let (mut ring, end) = (ring(policy), START.later_by(MIN_KEY_LIFETIME_S.into()));
    assert_eq!((default_ring().next_due(), ring.next_due()), (None, Some(end)));
    ring.advance(Timestamp(end.0 - 1));
    assert!(!ring.needs_key());
    ring.advance(end);
    assert!(ring.needs_key());
    assert_eq!(ring.set_policy(KeyPolicy { lifetime: Some(60), ..policy }), Err(KeyRingError::LifetimeTooShort));
}

#[test]
fn a_generated_key_whose_tag_collides_is_discarded() {
    let old = dnskey(257, 15, 0);
    let (mut same_tag, mut revoked_tag) = (old.clone(), old.clone());
    same_tag.swap(4, 6);
    revoked_tag[5] += REVOKE;
    assert_eq!((key_tag(&same_tag), key_tag(&revoked_tag)), (key_tag(&old), key_tag(&revoked(&old))));
    let mut ring = default_ring();
    ring.roll(false).unwrap();
    for colliding in [same_tag, revoked_tag] {
        ring.on_generating(KeyNumber(0));
        assert!(!ring.on_generated(colliding, START));
        assert!(ring.needs_key());
    }
}

#[test]
fn an_emergency_waits_for_the_parent_but_not_for_caches() {
    let (mut ring, new) = (default_ring(), dnskey(257, 15, 1));
    ring.roll(true).unwrap();
    generate(&mut ring, 15, 1, START);
    assert!(ring.report(&Work::default()).lists_compromised_key());
    for _ in 0..3 {
        ring.on_keys_published(START);
        ring.on_zone_signed(START);
        ring.advance(START);
    }
    assert_eq!((ring.key_set().dnskeys.len(), ring.key_set().cdnskeys), (2, vec![new.clone()]));
    assert!(!ring.report(&Work::default()).lists_compromised_key());
    ring.on_parent_serves(ds_set(86_400, &[&new]), START);
    ring.advance(START);
    assert_eq!(ring.key_set().dnskeys, [new]);
}

#[test]
fn a_zone_with_a_ds_cannot_ignore_its_parent() {
    let mut ring = default_ring();
    ring.on_parent_serves(ds_set(60, &[&dnskey(257, 15, 0)]), START);
    assert_eq!(ring.set_policy(KeyPolicy { trust: Trust::Anchor, ..ring.policy() }), Err(KeyRingError::ParentHasDs));
}

#[test]
fn foreign_keys_that_would_break_the_zone_are_refused() {
    let (mut ring, own) = (default_ring(), dnskey(257, 15, 0));
    let mut colliding = own.clone();
    colliding.swap(4, 6);
    let ecdsa = dnskey(257, 13, 5);
    let cases = [
        (ecdsa.clone(), KeyRingError::OtherAlgorithm { tag: key_tag(&ecdsa), theirs: 13, ours: 15 }),
        (dnskey(385, 15, 5), KeyRingError::NotZoneKey),
        (dnskey(257, 15, 5)[..20].to_vec(), KeyRingError::NotZoneKey),
        (dnskey(256, 15, 5), KeyRingError::NoEntryPoint),
        (own.clone(), KeyRingError::KnownKey(key_tag(&own))),
        (colliding, KeyRingError::TagCollision(key_tag(&own))),
    ];
    for (rdata, error) in cases {
        assert_eq!(ring.add_foreign(&[rdata]), Err(error));
        assert_eq!(ring, default_ring());
    }
}

#[test]
fn a_zone_moves_in() {
    let (mut ring, own, ksk, zsk) = (default_ring(), dnskey(257, 15, 0), dnskey(257, 15, 5), dnskey(256, 15, 6));
    let tags = [key_tag(&ksk), key_tag(&zsk)];
    ring.add_foreign(&[ksk.clone(), zsk]).unwrap();
    ring.advance(START);
    let set = ring.key_set();
    assert_eq!((set.dnskeys.len(), set.key_signers.len(), set.cdnskeys), (3, 1, vec![own.clone(), ksk.clone()]));
    assert_eq!(ring.roll(false), Err(KeyRingError::HasForeignKeys));

    ring.on_parent_serves(ds_set(60, &[&ksk]), START);
    let now = settle(&mut ring, START);
    assert_eq!(ring.remove_foreign(&tags, false, 600, now), Err(KeyRingError::OnlyKeyWithDs(tags[0])));
    report(&mut ring, &[0, 1, 2], &ds_set(60, &[&own, &ksk]), now);
    let now = settle(&mut ring, now);
    assert_eq!(ring.remove_foreign(&tags, false, 600, now), Err(KeyRingError::OnlyKeyWithDs(tags[0])));
    report(&mut ring, &[0, 1, 2], &ds_set(60, &[&own, &ksk]), now);
    assert_eq!(ring.remove_foreign(&[1], false, 600, now), Err(KeyRingError::UnknownKey(1)));

    let mut in_emergency = ring.clone();
    in_emergency.remove_foreign(&tags, true, 600, now).unwrap();
    in_emergency.advance(now);
    assert_eq!(in_emergency.key_set().dnskeys.len(), 1);

    ring.remove_foreign(&tags, false, 600, now).unwrap();
    ring.advance(now);
    assert_eq!((ring.key_set().dnskeys.len(), ring.key_set().cdnskeys), (3, vec![own.clone()]));
    let now = settle(&mut ring, now);
    assert_eq!((ring.key_set().dnskeys.len(), ring.foreign_tags()), (1, vec![tags[0]]), "its DS still gives it power");
    ring.on_parent_serves(ds_set(60, &[&own]), now);
    settle(&mut ring, now);
    assert!(ring.foreign_tags().is_empty() && ring.is_idle());
}

#[test]
fn cds_records_equal_the_ds_records_of_the_genesis() {
    let key = SecretKey::from_seed(&[1; 32]).public();
    assert_eq!(ds_of(&apex(), &dnskey_rdata(&key)), ds_rdata(&apex(), &key));
}

proptest! {
    #[test]
    fn arbitrary_records_leave_a_valid_ring(tails in vec(vec(0u8..16, 0..40), 0..4), prefix in 0usize..5) {
        let records: Vec<Vec<u8>> = tails.iter().map(|tail| [&[1, 1, 3, 15][..prefix], tail].concat()).collect();
        let mut ring = default_ring();
        let added = ring.add_foreign(&records).map_or(0, |()| records.len());
        ring.advance(START);
        prop_assert!(ring.confirm_ds(&DsSet::new(60, records), START).is_err());
        prop_assert!(ring.is_valid());
        prop_assert_eq!(ring.report(&Work::default()).keys.len(), 1 + added);
    }
}

#[test]
fn foreign_keys_and_the_cluster_must_share_an_algorithm() {
    let (mut ring, foreign) = (default_ring(), [dnskey(257, 13, 5)]);
    assert!(ring.add_foreign(&foreign).unwrap_err().to_string().contains("roll-key --algorithm 13"));
    assert!(ring.add_foreign(&[dnskey(257, 8, 5)]).unwrap_err().to_string().contains("roll to algorithm 15"));
    ring = KeyRing::new(apex(), apex(), dnskey(257, 13, 0));
    ring.add_foreign(&foreign).unwrap();
    assert_eq!(ring.roll_to(Algorithm::Ed25519, true), Err(KeyRingError::HasForeignKeys));
    assert_eq!((ring.roll(true), ring.algorithm()), (Ok(()), Algorithm::EcdsaP256Sha256));
}

#[test]
fn a_wrong_ds_is_a_fault_once_more_than_f_replicas_see_it() {
    let (mut ring, committee, wrong) = (default_ring(), Committee::new(4).unwrap(), dnskey(257, 15, 9));
    report(&mut ring, &[0], &ds_set(60, &[&wrong]), START);
    assert_eq!(ring.delegation_fault(&committee), None);
    report(&mut ring, &[1], &ds_set(60, &[&wrong]), START);
    assert_eq!(ring.delegation_fault(&committee), Some(DelegationFault::NoMatchingKey));
    report(&mut ring, &[2, 3], &ds_set(60, &[&wrong, &dnskey(257, 15, 0)]), START.later_by(1));
    assert_eq!(ring.delegation_fault(&committee), None);
}

#[test]
fn an_introduction_lapses_only_if_the_parent_never_had_the_new_ds() {
    let (mut ring, committee, old) = (default_ring(), Committee::new(4).unwrap(), dnskey(257, 15, 9));
    ring.add_predecessor(&old).unwrap();
    ring.advance(START);
    ring.on_parent_serves(ds_set(60, &[&old]), START);
    assert_eq!(ring.delegation_fault(&committee), None);
    ring.remove_predecessor(&old);
    let now = settle(&mut ring, START);
    assert_eq!(ring.delegation_fault(&committee), Some(DelegationFault::PredecessorWithdrawn(key_tag(&old))));
    ring.on_parent_serves(ds_set(60, &[&dnskey(257, 15, 0)]), now);
    assert_eq!(ring.delegation_fault(&committee), None);
}

#[test]
fn only_an_emergency_makes_a_rollover_a_fault() {
    let ((mut ring, _), committee) = (waiting_for_parent(), Committee::new(4).unwrap());
    assert_eq!(ring.delegation_fault(&committee), None);
    ring.roll(true).unwrap();
    assert!(matches!(ring.delegation_fault(&committee), Some(DelegationFault::CompromisedKey(_))));
}

fn set_cds(ring: &mut KeyRing, cds: CdsPolicy, now: Timestamp) {
    ring.set_policies(ring.policy(), cds).unwrap();
    ring.advance(now);
}

#[test]
fn permanent_cds_records_name_only_a_key_that_the_parent_can_safely_list() {
    let (mut ring, old, new) = (default_ring(), dnskey(257, 15, 0), dnskey(257, 15, 1));
    set_cds(&mut ring, CdsPolicy::Always, START);
    let mut compromised = ring.clone();
    compromised.roll(true).unwrap();
    assert!(compromised.key_set().cdnskeys.is_empty());

    ring.roll(false).unwrap();
    generate(&mut ring, 15, 1, START);
    assert_eq!(ring.key_set().cdnskeys, [old]);
    let now = settle(&mut ring, START);
    ring.confirm_ds(&ds_set(60, &[&new]), now).unwrap();
    settle(&mut ring, now);
    assert_eq!((ring.is_rolling(), ring.key_set().cdnskeys), (false, vec![new]));
}

#[test]
fn after_the_delete_signal_a_rollover_waits_until_no_cache_has_a_ds_record() {
    let (none, old) = (ds_set(0, &[]), ds_set(90_000, &[&dnskey(257, 15, 0)]));
    for (earlier, ttl) in [(None, ASSUMED_DS_TTL), (Some(&none), ASSUMED_DS_TTL), (Some(&old), old.ttl())] {
        let mut ring = default_ring();
        assert_eq!(ring.confirm_ds(&none, START), Err(KeyRingError::DsMatchesNoKey));
        if let Some(set) = earlier {
            ring.on_parent_serves(set.clone(), START);
        }
        set_cds(&mut ring, CdsPolicy::Delete, START);
        assert_eq!(ring.waits_for_parent(), Some(START));
        let (mut observed, now) = start_rollover(ring);
        assert_eq!(observed.key_set().dnskeys.len(), 2);
        assert!(observed.report(&Work::default()).ds.is_empty());

        let mut confirmed = observed.clone();
        confirmed.confirm_ds(&none, now).unwrap();
        report(&mut observed, &[0, 1, 2], &none, now);
        for mut ring in [observed, confirmed] {
            let cached = now.later_by(ttl.into());
            ring.advance(now.later_by(HOUR / 2));
            ring.advance(cached);
            assert_eq!(ring.key_set().dnskeys.len(), 2);
            let end = settle(&mut ring, cached);
            assert!(!ring.is_rolling() && ring.waits_for_parent().is_none());
            assert_eq!(ring.key_set().cds(&apex()), [DELETE_CDS]);
            set_cds(&mut ring, CdsPolicy::Auto, end);
            assert_eq!(ring.key_set().cdnskeys, [dnskey(257, 15, 1)]);
        }
    }
}

#[test]
fn a_cds_policy_that_contradicts_other_settings_is_refused() {
    let (mut ring, foreign) = (default_ring(), [dnskey(257, 15, 5)]);
    let (policy, anchor) = (ring.policy(), KeyPolicy { trust: Trust::Anchor, ..ring.policy() });
    assert_eq!(ring.set_policies(anchor, CdsPolicy::Always), Err(KeyRingError::CdsWithoutParent));
    assert_eq!(ring, default_ring());
    set_cds(&mut ring, CdsPolicy::Delete, START);
    assert_eq!(ring.add_foreign(&foreign), Err(KeyRingError::DeleteDuringMove));
    set_cds(&mut ring, CdsPolicy::Always, START);
    assert_eq!(ring.set_policy(anchor), Err(KeyRingError::CdsWithoutParent));
    ring.add_foreign(&foreign).unwrap();
    assert_eq!(ring.set_policies(policy, CdsPolicy::Delete), Err(KeyRingError::DeleteDuringMove));
    let mut root = KeyRing::new(Name::root(), Name::root(), dnskey(257, 15, 0));
    assert_eq!(root.set_policies(anchor, CdsPolicy::Delete), Err(KeyRingError::RootHasNoCds));
}

#[test]
fn an_expected_foreign_key_gets_a_ds_record_unless_the_zone_is_moving_out() {
    let (own, ksk) = (dnskey(257, 15, 0), dnskey(257, 15, 5));
    let cases = [
        (None, 2, false),
        (Some(vec![&ksk]), 2, true),
        (Some(vec![&own, &ksk]), 2, false),
        (Some(vec![&own]), 1, false),
    ];
    for (listed, count, is_unknown) in cases {
        let mut ring = default_ring();
        if let Some(keys) = listed {
            ring.on_parent_serves(ds_set(60, &keys), START);
        }
        let mut report = ring.report(&Work::default());
        assert_eq!(report.has_unknown_signer(), is_unknown);
        report.expect_foreign(&[ksk.clone(), dnskey(256, 15, 6), ksk.clone()]);
        assert_eq!((report.ds.len(), report.dnskey.len(), report.has_unknown_signer()), (count, count, false));
    }
}
