//! Stored rounds and heights that are out of range.

use super::*;
use crate::startup::{Answer, Outcome};
use torrens_core::codec;
use torrens_core::crypto::digest::Digest;

#[test]
fn a_cursor_out_of_range_is_refused() {
    let load = |height, round| {
        let cursor = codec::encode(&Cursor { height, round, ..Cursor::default() });
        Recovered::from_rows(100, Some(&cursor), &Vec::new()).err()
    };
    assert!(load(5, 5).is_none());
    assert!(matches!(load(u64::MAX, 5), Some(RecoveryError::Cursor)));
    assert!(matches!(load(5, u64::MAX), Some(RecoveryError::Cursor)));
}

#[test]
fn a_stored_block_out_of_range_is_left_to_validation() {
    assert!(Recovered::empty().wants(&BlockRef { round: u64::MAX, author: r(0), digest: Digest::ZERO }));
}

#[test]
fn a_record_out_of_range_counts_as_missing() {
    let keys = Keys::new(4, WaveLength::Five, 100);
    let mut order = keys.fresh(r(0));
    let mut startup = order.begin_start(Some(u64::MAX), [9; 32]);
    for peer in [r(1), r(2), r(3)] {
        startup.receive(&Answer::new(&keys.public, peer, &keys.identity(peer), startup.question(), 0, None)).unwrap();
    }
    assert_eq!(startup.outcome(0), Some(Outcome::Resume { round: 2 }));
    assert!(order.follow(&startup));
}
