//! Tests of the pacing rules. The simulator measures their effect on whole replicas.

use super::*;
use crate::limits::{FETCH_HEDGE_TICKS, MAX_ANSWER_TICKS, MAX_ECHO_TICKS, MAX_FETCH_WAIT_TICKS, RANGE_HEDGE_TICKS};
use torrens_order::BlockRef;

const SLOW: ReplicaId = ReplicaId(1);
const FAST: ReplicaId = ReplicaId(2);
const BLOCK: BlockRef = BlockRef { round: 5, author: ReplicaId(3), digest: Digest::ZERO };

/// Sends the probes, of which only `echoing` answers its own, and begins the next tick.
fn tick(pacer: &mut Pacer, echoing: ReplicaId) {
    for (peer, probe) in pacer.take_probes().filter(|(peer, _)| *peer == echoing).collect::<Vec<_>>() {
        let PeerMessage::StateQuery { height, .. } = probe else { panic!("{probe:?}") };
        assert!(probe::is_probe(height) && pacer.echoed(peer, Mark::of_height(height)));
    }
    pacer.tick();
}

fn ticks_until(pacer: &mut Pacer, echoing: ReplicaId, mut is_sent: impl FnMut(&mut Pacer) -> bool) -> Option<u64> {
    (1..1000).find(|_| {
        tick(pacer, echoing);
        is_sent(pacer)
    })
}

fn is_released(pacer: &mut Pacer) -> bool {
    !pacer.release(0, |_, _| Some(0)).is_empty()
}

#[test]
fn a_message_is_repeated_only_after_an_echo_or_on_a_new_link() {
    let (pacer, admits) = (&mut Pacer::default(), |it: &mut Pacer| it.admits(SLOW, &PeerMessage::Operation(vec![1])));
    assert!(admits(pacer) && pacer.admits(SLOW, &PeerMessage::Operation(vec![2])));
    assert!(!pacer.echoed(SLOW, Mark(7)), "no such probe was sent");
    assert_eq!(ticks_until(pacer, FAST, admits), None);
    assert_eq!(ticks_until(pacer, SLOW, admits), Some(1));
    pacer.connected(SLOW);
    assert!(admits(pacer));
}

#[test]
fn a_block_is_repeated_after_it_has_arrived_and_later_if_it_is_large() {
    for (size, ticks) in [(400, 1), (5000, 5), (1 << 20, 21)] {
        let (pacer, repeats) = (&mut Pacer::default(), |it: &mut Pacer| it.repeats_block(SLOW, 1, size));
        for _ in 0..2 {
            assert_eq!(ticks_until(pacer, FAST, repeats), None);
            assert_eq!(ticks_until(pacer, SLOW, repeats), Some(ticks));
        }
    }
}

#[test]
fn a_peer_that_withholds_its_answer_delays_the_next_request_briefly() {
    for (refs, ticks) in [(&[BLOCK][..], FETCH_HEDGE_TICKS), (&[], RANGE_HEDGE_TICKS)] {
        let pacer = &mut Pacer::default();
        assert!(pacer.fetch(SLOW, refs, 0, None, Urgency::First).is_some());
        assert!(pacer.fetch(FAST, refs, 0, None, Urgency::Retry).is_none());
        // It cannot prolong the wait by having itself asked again.
        let is_released = |it: &mut Pacer| it.fetch(SLOW, refs, 0, None, Urgency::Dropped).is_some() && is_released(it);
        assert_eq!(ticks_until(pacer, FAST, is_released), Some(ticks));
    }
}

#[test]
fn a_deferred_request_leaves_in_the_end_unless_its_block_arrives() {
    for (is_missing, ticks) in [(true, Some(MAX_ECHO_TICKS)), (false, None)] {
        let pacer = &mut Pacer::default();
        assert!(pacer.fetch(SLOW, &[BLOCK], 0, None, Urgency::Retry).is_none());
        assert_eq!(ticks_until(pacer, FAST, |it| !it.release(0, |_, _| is_missing.then_some(0)).is_empty()), ticks);
        // Probes time the answer for a while, and then end.
        (0..MAX_FETCH_WAIT_TICKS).for_each(|_| tick(pacer, FAST));
        assert_eq!(ticks_until(pacer, FAST, |it| it.take_probes().count() > 0), None);
    }
}

/// Delivers `bytes` from `peer` ahead of an echo that takes `ticks`.
fn delay(pacer: &mut Pacer, peer: ReplicaId, ticks: u64, bytes: usize) {
    pacer.probe(peer);
    assert_eq!(pacer.take_probes().count(), 1);
    (0..ticks).for_each(|_| pacer.tick());
    pacer.received(peer, bytes);
    pacer.probe(peer);
    tick(pacer, peer);
}

#[test]
fn a_trickling_peer_delays_a_request_by_twice_the_delay_of_its_link() {
    for (refs, is_asked) in [(&[BLOCK][..], false), (&[BLOCK], true), (&[], false), (&[], true)] {
        let pacer = &mut Pacer::default();
        delay(pacer, BLOCK.author, 100, 1 << 20);
        delay(pacer, SLOW, 6, 1 << 20);
        let trickle = |pacer: &mut Pacer| {
            pacer.received(BLOCK.author, 1 << 20);
            assert!(!is_asked || pacer.fetch(BLOCK.author, refs, 0, None, Urgency::Dropped).is_some());
            is_released(pacer)
        };
        for wait in [12, 6, 4] {
            assert!(pacer.fetch(SLOW, refs, 0, None, Urgency::First).is_none() && !trickle(pacer));
            assert_eq!(ticks_until(pacer, SLOW, trickle), Some(wait));
            pacer.answered(SLOW, true);
        }
    }
}

#[test]
fn a_peer_that_has_supplied_blocks_gets_the_time_for_a_full_answer() {
    for (has_new_block, wait) in [(true, crate::limits::FULL_ANSWER_TICKS), (false, 12)] {
        let pacer = &mut Pacer::default();
        delay(pacer, SLOW, 6, 1 << 20);
        assert!(pacer.fetch(FAST, &[], 0, None, Urgency::Dropped).is_some());
        pacer.answered(FAST, has_new_block);
        assert!(pacer.fetch(FAST, &[], 0, None, Urgency::Dropped).is_some());
        assert!(pacer.fetch(SLOW, &[], 0, None, Urgency::First).is_none());
        assert_eq!(ticks_until(pacer, SLOW, is_released), Some(wait));
    }
}

#[test]
fn a_slow_link_skips_a_block_that_another_peer_is_sending_only_once() {
    let pacer = &mut Pacer::default();
    let chain = [5, 6, 7].map(|round| BlockRef { round, ..BLOCK });
    delay(pacer, SLOW, 6, 1 << 20);
    assert!(pacer.fetch(FAST, &chain, 0, None, Urgency::First).is_some());
    for (expected, expected_above) in [(&chain[1..], 5), (&chain[..], 0)] {
        assert!(pacer.fetch(SLOW, &chain, 0, None, Urgency::First).is_none());
        let is_sent = |pacer: &mut Pacer| {
            let Some((_, PeerMessage::Fetch { refs, above })) = pacer.release(0, |_, _| Some(0)).pop() else {
                return false;
            };
            assert_eq!((&refs[..], above), (expected, expected_above));
            pacer.answered(SLOW, false)
        };
        assert!(ticks_until(pacer, SLOW, is_sent).is_some());
    }
}

#[test]
fn only_data_makes_a_link_slow() {
    for (distance, ticks, bytes, is_slow) in [(0, 3, 1 << 20, true), (3, 3, 1 << 20, false), (0, 100, 1000, false)] {
        let pacer = &mut Pacer::default();
        delay(pacer, SLOW, distance, 0);
        delay(pacer, SLOW, ticks, bytes);
        assert_eq!(pacer.fetch(SLOW, &[BLOCK], 0, None, Urgency::First).is_none(), is_slow);
    }
}

#[test]
fn made_up_gaps_occupy_a_slow_link_only_briefly() {
    let (pacer, refs) = (&mut Pacer::default(), Vec::from_iter((1..60).map(|round| BlockRef { round, ..BLOCK })));
    delay(pacer, SLOW, 50, 1 << 20);
    assert!(pacer.fetch(SLOW, &refs, 0, None, Urgency::First).is_none());
    let is_done =
        |it: &mut Pacer| it.release(0, |block, _| Some(block.round - 1)).is_empty() || !it.answered(SLOW, false);
    assert_eq!(ticks_until(pacer, SLOW, is_done), Some(38), "five answers, the shortest span, and the rest at once");
}

#[test]
fn a_deferred_range_is_dropped_only_if_every_request_for_it_had_a_goal() {
    for (goals, is_sent) in [([Some(5), Some(9)], false), ([Some(5), None], true), ([None, Some(5)], true)] {
        let pacer = &mut Pacer::default();
        assert!(goals.into_iter().all(|goal| pacer.fetch(SLOW, &[], 0, goal, Urgency::Retry).is_none()));
        tick(pacer, SLOW);
        assert_eq!(!pacer.release(5, |_, _| None).is_empty(), is_sent);
    }
}

#[test]
fn a_range_never_shares_a_link_with_another_request() {
    for (first, second) in [(&[BLOCK][..], &[][..]), (&[], &[BLOCK]), (&[], &[])] {
        let pacer = &mut Pacer::default();
        assert!(pacer.fetch(SLOW, first, 0, None, Urgency::First).is_some());
        assert!(pacer.fetch(SLOW, second, 0, None, Urgency::First).is_none());
        assert_eq!(ticks_until(pacer, FAST, is_released), Some(MAX_ANSWER_TICKS), "the first request is lost");
        assert!(pacer.fetch(SLOW, first, 0, None, Urgency::First).is_none());
        tick(pacer, SLOW);
        assert!(!is_released(pacer) && pacer.answered(SLOW, true));
        assert!(is_released(pacer));
    }
}

#[test]
fn requests_for_dropped_blocks_and_for_named_ones_take_turns() {
    let (pacer, dropped) = (&mut Pacer::default(), |it: &mut Pacer| it.fetch(SLOW, &[], 0, None, Urgency::Dropped));
    assert!(dropped(pacer).is_some() && pacer.fetch(SLOW, &[BLOCK], 0, None, Urgency::First).is_none());
    assert!(dropped(pacer).is_none());
    tick(pacer, SLOW);
    for refs in [vec![BLOCK], vec![]] {
        assert!(pacer.answered(SLOW, true));
        assert_eq!(pacer.release(0, |_, _| Some(0)), [(SLOW, PeerMessage::Fetch { refs, above: 0 })]);
    }
}

#[test]
fn pipelined_requests_do_not_overlap() {
    let (mut pacer, next) = (Pacer::default(), BlockRef { round: BLOCK.round + 1, ..BLOCK });
    let mut fetch = |refs: &[BlockRef]| pacer.fetch(SLOW, refs, 0, None, Urgency::First);
    assert_eq!(fetch(&[BLOCK]), Some(PeerMessage::Fetch { refs: vec![BLOCK], above: 0 }));
    assert_eq!(fetch(&[BLOCK, next]), Some(PeerMessage::Fetch { refs: vec![next], above: BLOCK.round }));
    assert_eq!(fetch(&[BLOCK, next]), None);
}

#[test]
fn a_closed_epoch_is_requested_again_only_after_its_answers_have_arrived() {
    let (pacer, is_sent) = (&mut Pacer::default(), |it: &mut Pacer| it.fetches_closed_epoch(SLOW));
    assert!(is_sent(pacer));
    assert!(pacer.fetch(FAST, &[], 0, None, Urgency::First).is_some(), "a false notice delays no other request");
    assert!(!pacer.fetches_closed_epoch(FAST), "the same blocks are in flight");
    pacer.answered(SLOW, true);
    assert_eq!(ticks_until(pacer, FAST, is_sent), None, "the closing blocks follow in a second answer");
    assert_eq!(ticks_until(pacer, SLOW, is_sent), Some(1));
    pacer.connected(SLOW);
    assert!(is_sent(pacer));
}
