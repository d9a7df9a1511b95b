//! Tests of the pacing rules. The simulator measures their effect on whole replicas.

use super::*;
use crate::limits::{FETCH_HEDGE_TICKS, MAX_ECHO_TICKS, MIN_WASTED_ANSWER, RANGE_HEDGE_TICKS};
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
    !pacer.release(0, |_| true).is_empty()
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
        assert!(pacer.fetch(SLOW, refs, 0, Urgency::First).is_some());
        assert!(pacer.fetch(FAST, refs, 0, Urgency::Retry).is_none());
        // It cannot prolong the wait by having itself asked again.
        let is_released = |it: &mut Pacer| it.fetch(SLOW, refs, 0, Urgency::Dropped).is_some() && is_released(it);
        assert_eq!(ticks_until(pacer, FAST, is_released), Some(ticks));
    }
}

#[test]
fn a_deferred_request_leaves_in_the_end_unless_its_block_arrives() {
    for (is_missing, ticks) in [(true, Some(MAX_ECHO_TICKS)), (false, None)] {
        let pacer = &mut Pacer::default();
        assert!(pacer.fetch(SLOW, &[BLOCK], 0, Urgency::Retry).is_none());
        assert_eq!(ticks_until(pacer, FAST, |it| !it.release(0, |_| is_missing).is_empty()), ticks);
        assert_eq!(ticks_until(pacer, FAST, |it| it.take_probes().count() > 0), None);
    }
}

#[test]
fn a_wasted_answer_delays_only_its_sender_until_it_sends_a_new_block() {
    let pacer = &mut Pacer::default();
    let is_sent = |pacer: &mut Pacer, peer| pacer.fetch(peer, &[BLOCK], 0, Urgency::First).is_some();
    assert!(is_sent(pacer, SLOW));
    (0..3).for_each(|_| pacer.tick());
    pacer.answered(SLOW, MIN_WASTED_ANSWER, false);
    assert!(!is_sent(pacer, SLOW) && is_sent(pacer, FAST));
    assert_eq!(ticks_until(pacer, SLOW, is_released), Some(6));
    pacer.answered(SLOW, MIN_WASTED_ANSWER, true);
    assert!(is_sent(pacer, SLOW));
}

#[test]
fn pipelined_requests_do_not_overlap() {
    let (mut pacer, next) = (Pacer::default(), BlockRef { round: BLOCK.round + 1, ..BLOCK });
    let mut fetch = |refs: &[BlockRef]| pacer.fetch(SLOW, refs, 0, Urgency::First);
    assert_eq!(fetch(&[BLOCK]), Some(PeerMessage::Fetch { refs: vec![BLOCK], above: 0 }));
    assert_eq!(fetch(&[BLOCK, next]), Some(PeerMessage::Fetch { refs: vec![next], above: BLOCK.round }));
    assert_eq!(fetch(&[BLOCK, next]), None);
}

#[test]
fn a_closed_epoch_is_requested_again_only_after_its_answers_have_arrived() {
    let (pacer, is_sent) = (&mut Pacer::default(), |it: &mut Pacer| it.fetches_closed_epoch(SLOW));
    assert!(is_sent(pacer));
    assert!(pacer.fetch(FAST, &[], 0, Urgency::First).is_some(), "a false notice delays no other request");
    assert!(!pacer.fetches_closed_epoch(FAST), "the same blocks are in flight");
    pacer.answered(SLOW, 0, true);
    assert_eq!(ticks_until(pacer, FAST, is_sent), None, "the closing blocks follow in a second answer");
    assert_eq!(ticks_until(pacer, SLOW, is_sent), Some(1));
    pacer.connected(SLOW);
    assert!(is_sent(pacer));
}
