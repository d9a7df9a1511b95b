//! Tests of the head schedule, of signing, and of handling conflicting or forged heads.

use std::convert::Infallible;
use std::sync::OnceLock;

use super::*;
use crate::limits::{
    BLOCKS_KEPT_ROUNDS, CHECKPOINT_INTERVAL_MS, CHECKPOINT_OPERATIONS, CHECKPOINT_PAUSE_MS, HEAD_INTERVAL_MS,
    MANY_FOR_A_HEAD, MAX_HEAD_MESSAGE, PRUNE_STEP_ROUNDS,
};
use torrens_core::crypto::bls::heads::deal;
use torrens_core::crypto::bls::{HeadPublic, HeadSignature};
use torrens_order::base_round;
use torrens_state::epochs::HeadKeyLink;
use torrens_state::message::PeerMessage;

const NETWORK: Digest = Digest([3; 32]);

/// One key of a cluster of four. The secrets are cached as bytes, because they cannot be cloned.
fn key(me: usize) -> ThresholdKey {
    type Dealt = (HeadPublic, Vec<Vec<u8>>);
    static DEALT: OnceLock<Dealt> = OnceLock::new();
    let (public, secrets) = DEALT.get_or_init(|| {
        use rand_core::SeedableRng;
        let mut rng = rand_chacha::ChaCha20Rng::seed_from_u64(4);
        let (public, secrets) = deal(&Committee::new(4).unwrap(), &mut rng);
        (public, secrets.iter().map(|secret| secret.to_bytes().to_vec()).collect())
    });
    ThresholdKey { public: public.clone(), secret: HeadSecret::from_bytes(&secrets[me]).unwrap() }
}

fn heads() -> Heads {
    heads_of(0, signers(0, [0, 1, 2, 3], Some(0)), None)
}

fn signers(epoch: u64, peers: [u8; 4], own_seat: Option<usize>) -> Signers {
    let own = own_seat.map(|seat| Box::new(key(seat)) as _);
    Signers {
        epoch,
        committee: Committee::new(4).unwrap(),
        peers: peers.map(ReplicaId).into(),
        public: key(0).public,
        own,
    }
}

fn heads_of(me: u8, current: Signers, previous: Option<Signers>) -> Heads {
    let keyring = Keyring { current, previous, founding: key(0).public.key(), chain: HeadKeyChain::default() };
    Heads::new(ReplicaId(me), NETWORK, keyring, HEAD_INTERVAL_MS, Stored::default())
}

fn progress(height: u64, round: u64) -> Progress {
    Progress { height, agreed_time: Timestamp(height * 1_000_000), position: height, round }
}

fn execute(heads: &mut Heads, height: u64, round: u64) -> (Batch, Vec<Effect>) {
    let mut batch = Batch { rows: vec![Row::put(Table::SERVICE, b"key", vec![height as u8])], ..Batch::default() };
    let effects = heads.executed::<Infallible>(&progress(height, round), true, &mut batch);
    (batch, effects)
}

fn due(batch: &Batch) -> Head {
    codec::decode(&batch.local[&Local::Due], MAX_HEAD_MESSAGE).unwrap()
}

fn share(of: usize, head: &Head) -> Vec<u8> {
    codec::encode(&(*head, key(of).sign(&head.digest())))
}

fn sign(head: &Head) -> SignedHead {
    let shares: Vec<_> = (1..4).map(|of| (ReplicaId(of as u8), key(of).sign(&head.digest()))).collect();
    SignedHead { head: *head, signature: key(0).combine(&head.digest(), &shares).unwrap() }
}

#[test]
fn a_share_goes_out_only_when_the_state_is_durable_and_a_quorum_signs() {
    let mut heads = heads();
    let (batch, effects) = execute(&mut heads, 1, 10);
    assert!(matches!(effects.as_slice(), [Effect::KeepCopy { height: 1 }]));
    let head = due(&batch);
    assert!(heads.receive_share::<Infallible>(ReplicaId(1), &share(1, &head)).is_empty());
    assert!(heads.receive_share::<Infallible>(ReplicaId(2), &share(2, &head)).is_empty());
    assert_eq!(heads.undurable(), Some(1));
    let effects = heads.durable::<Infallible>(1);
    assert!(matches!(effects[0], Effect::Broadcast(PeerMessage::HeadShare(_))));
    assert_eq!((heads.newest().unwrap(), heads.undurable()), (&sign(&head), None));
}

#[test]
fn the_agreed_height_is_that_of_the_last_signed_local_head() {
    let mut heads = heads();
    let dues: Vec<Head> = (1..=3).map(|height| due(&execute(&mut heads, height, 10 * height).0)).collect();
    assert_eq!(heads.agreed_height(), 0);
    let _ = heads.receive_signed::<Infallible>(ReplicaId(1), &sign(&dues[1]).to_bytes(), 3);
    assert_eq!(heads.agreed_height(), 2);
    // A signed head of a height that this replica has not reached.
    let later = Head { height: 9, ..dues[2] };
    let _ = heads.receive_signed::<Infallible>(ReplicaId(1), &sign(&later).to_bytes(), 3);
    assert_eq!(heads.agreed_height(), 2);
}

#[test]
fn heads_are_due_at_a_bounded_rate_and_only_after_a_change() {
    let mut schedule = Schedule::default();
    let at = |time, position| Progress { height: time, agreed_time: Timestamp(time), position, round: 1 };
    let begin = CHECKPOINT_INTERVAL_MS;
    assert_eq!(schedule.step(&at(begin, 0), false, HEAD_INTERVAL_MS), None);
    assert_eq!(schedule.step(&at(begin, 0), true, HEAD_INTERVAL_MS), Some(true));
    assert_eq!(schedule.step(&at(begin + 1, 1), true, HEAD_INTERVAL_MS), None);
    assert_eq!(schedule.step(&at(begin + HEAD_INTERVAL_MS, 1), false, HEAD_INTERVAL_MS), Some(false));
    assert_eq!(schedule.step(&at(begin + 9 * HEAD_INTERVAL_MS, 1), false, HEAD_INTERVAL_MS), None);
    let busy = CHECKPOINT_OPERATIONS;
    assert_eq!(schedule.step(&at(begin + CHECKPOINT_PAUSE_MS - 1, busy), true, HEAD_INTERVAL_MS), Some(false));
    let later = begin + CHECKPOINT_PAUSE_MS + HEAD_INTERVAL_MS;
    assert_eq!(schedule.step(&at(later, busy), true, HEAD_INTERVAL_MS), Some(true));
    assert_eq!(Schedule::from_row(Some(&codec::encode(&schedule))), Some(schedule));
}

/// Under load, heads are signed less often, which leaves more CPU time for requests.
#[test]
fn the_head_interval_doubles_under_load() {
    let mut schedule = Schedule::default();
    let mut heads = 0;
    for (operations, expected) in [(1, 10), (MANY_FOR_A_HEAD, 5)] {
        let begin = 1_000_000 * operations;
        for tick in 0..100 {
            let position = begin + tick * operations;
            let progress = Progress {
                height: position,
                agreed_time: Timestamp(begin + tick * HEAD_INTERVAL_MS / 10),
                position,
                round: 1,
            };
            heads += usize::from(schedule.step(&progress, true, HEAD_INTERVAL_MS).is_some());
        }
        assert_eq!(std::mem::take(&mut heads), expected, "{operations} operations at a time");
    }
}

#[test]
fn f_plus_1_shares_of_a_conflicting_head_prove_divergence_but_one_does_not() {
    let mut heads = heads();
    let (batch, _) = execute(&mut heads, 1, 10);
    let _ = heads.durable::<Infallible>(1);
    let ours = due(&batch);
    let theirs = Head { root: Digest([9; 32]), ..ours };
    assert!(heads.receive_share::<Infallible>(ReplicaId(1), &share(1, &theirs)).is_empty());
    // A share that its sender did not create is ignored.
    assert!(heads.receive_share::<Infallible>(ReplicaId(3), &share(1, &theirs)).is_empty() && !heads.diverged());
    let effects = heads.receive_share::<Infallible>(ReplicaId(2), &share(2, &theirs));
    let [Effect::Write(batch), Effect::Diverged { ours: a, theirs: b }] = &effects[..] else { panic!("{effects:?}") };
    assert_eq!((*a, *b), (ours, theirs));
    assert_eq!(codec::decode(&batch.local[&Local::Diverged], MAX_HEAD_MESSAGE), Ok((ours, theirs)));
    assert!(heads.diverged());
}

#[test]
fn a_conflicting_signed_head_stops_us_only_if_f_plus_1_members_send_it() {
    let mut heads = heads();
    let (batch, _) = execute(&mut heads, 1, 10);
    let theirs = sign(&Head { root: Digest([9; 32]), ..due(&batch) });
    // One member twice, and a peer without a seat.
    for from in [1, 1, 9] {
        assert!(heads.receive_signed::<Infallible>(ReplicaId(from), &theirs.to_bytes(), 1).is_empty());
    }
    let effects = heads.receive_signed::<Infallible>(ReplicaId(2), &theirs.to_bytes(), 1);
    assert!(matches!(&effects[..], [Effect::Write(_), Effect::Diverged { .. }]) && heads.diverged());
}

#[test]
fn replayed_heads_of_a_lost_history_neither_stop_us_nor_replace_ours() {
    let mut heads = heads();
    let first = due(&execute(&mut heads, 1, 10).0);
    // A pending height, an executed height without a head, and a height that becomes due later.
    for height in [1, 2, 5] {
        let lost = sign(&Head { height, root: Digest([9; 32]), ..first });
        assert!(heads.receive_signed::<Infallible>(ReplicaId(1), &lost.to_bytes(), 3).is_empty(), "height {height}");
    }
    assert!(heads.ahead().is_some());
    let ours = sign(&due(&execute(&mut heads, 5, 50).0));
    assert_eq!((heads.diverged(), heads.newest(), heads.ahead()), (false, None, None));
    let _ = heads.receive_signed::<Infallible>(ReplicaId(2), &ours.to_bytes(), 5);
    assert_eq!(heads.newest(), Some(&ours));
}

/// Executes a checkpoint at height 1, and then a head at height 5 that is no checkpoint.
fn checkpoint_and_later_head(heads: &mut Heads) -> [SignedHead; 2] {
    let (checkpoint, mut batch) = (due(&execute(heads, 1, 10).0), Batch::default());
    let agreed_time = Timestamp(checkpoint.agreed_time.0 + 2 * HEAD_INTERVAL_MS);
    let _ = heads.executed::<Infallible>(&Progress { agreed_time, ..progress(5, 50) }, true, &mut batch);
    assert!(checkpoint.checkpoint && !due(&batch).checkpoint);
    [sign(&checkpoint), sign(&due(&batch))]
}

#[test]
fn a_lost_head_below_our_latest_one_is_not_stored() {
    for (signed, restarts, checkpoint) in
        [(1, false, false), (1, false, true), (1, true, true), (2, false, true), (2, true, true)]
    {
        let mut heads = heads();
        let ours = checkpoint_and_later_head(&mut heads);
        for head in &ours[..signed] {
            let _ = heads.receive_signed::<Infallible>(ReplicaId(2), &head.to_bytes(), 5);
        }
        if restarts {
            let Heads { keyring, schedule, newest, checkpoint, .. } = heads;
            let stored = Stored { schedule, newest, checkpoint, due: Some(ours[1].head), ..Stored::default() };
            heads = Heads::new(ReplicaId(0), NETWORK, keyring, HEAD_INTERVAL_MS, stored);
        }
        let lost = sign(&Head { height: 3, round: 30, checkpoint, root: Digest([9; 32]), ..ours[0].head });
        let effects = heads.receive_signed::<Infallible>(ReplicaId(1), &lost.to_bytes(), 5);
        assert!(effects.is_empty(), "{signed} signed, restart {restarts}, checkpoint {checkpoint}");
        assert_eq!((heads.checkpoint(), heads.newest()), (Some(&ours[0]), Some(&ours[signed - 1])));
    }
}

#[test]
fn a_lost_checkpoint_ahead_is_forgotten_once_it_is_passed() {
    let mut heads = heads();
    let lost = sign(&Head { height: 3, ..due(&execute(&mut heads, 1, 10).0) });
    let _ = heads.receive_signed::<Infallible>(ReplicaId(1), &lost.to_bytes(), 1);
    assert_eq!(heads.ahead(), Some(&lost));
    let _ = execute(&mut heads, 5, 50);
    assert_eq!((heads.ahead(), heads.checkpoint()), (None, None));
}

#[test]
fn our_checkpoint_is_accepted_after_it_has_left_the_queue() {
    for overflows in [false, true] {
        let (mut heads, top) = (heads(), 5 + PENDING_HEADS as u64);
        let [checkpoint, later] = checkpoint_and_later_head(&mut heads);
        if overflows {
            (6..=top).for_each(|height| drop(execute(&mut heads, height, 10 * height)));
        } else {
            let _ = heads.receive_signed::<Infallible>(ReplicaId(1), &later.to_bytes(), top);
        }
        let _ = heads.receive_signed::<Infallible>(ReplicaId(1), &checkpoint.to_bytes(), top);
        assert_eq!(heads.checkpoint(), Some(&checkpoint), "overflow {overflows}");
    }
}

#[test]
fn a_shell_can_keep_blocks_of_any_epoch_but_not_delete_those_that_consensus_needs() {
    let mut heads = heads_of(0, signers(2, [0, 1, 2, 3], None), None);
    heads.is_pruned_by_shell = true;
    let round = base_round(2) + 5 * BLOCKS_KEPT_ROUNDS;
    let head = due(&execute(&mut heads, 1, round).0);
    let _ = heads.receive_signed::<Infallible>(ReplicaId(1), &sign(&head).to_bytes(), 1);
    assert_eq!(heads.pruned(), 0);
    assert_eq!(heads.prune_below(5000, 100), Some(5000));
    assert_eq!(heads.prune_below(round, 100), Some(round - 100));
}

#[test]
fn blocks_far_below_the_newest_checkpoint_are_pruned_in_steps() {
    let mut heads = heads();
    let mut pruned = Vec::new();
    let rounds = [10, BLOCKS_KEPT_ROUNDS, BLOCKS_KEPT_ROUNDS + PRUNE_STEP_ROUNDS, BLOCKS_KEPT_ROUNDS * 2];
    for (height, round) in (1..).zip(rounds) {
        let (batch, _) = execute(&mut heads, height, round);
        for effect in heads.receive_signed::<Infallible>(ReplicaId(1), &sign(&due(&batch)).to_bytes(), height) {
            if let Effect::Write(batch) = effect {
                pruned.extend(batch.prune_blocks_below);
            }
        }
    }
    assert_eq!(pruned, [PRUNE_STEP_ROUNDS, BLOCKS_KEPT_ROUNDS]);
    assert_eq!(heads.prune(BLOCKS_KEPT_ROUNDS), None);
    assert_eq!(heads.prune(BLOCKS_KEPT_ROUNDS / 2), Some(BLOCKS_KEPT_ROUNDS * 3 / 2));
}

#[test]
fn a_checkpoint_ahead_is_kept_and_a_lower_one_later_changes_nothing() {
    let mut heads = heads();
    let (batch, _) = execute(&mut heads, 1, 10);
    let at = |height| sign(&Head { height, ..due(&batch) });
    assert!(heads.receive_signed::<Infallible>(ReplicaId(1), &at(9).to_bytes(), 1).is_empty());
    assert!(heads.receive_signed::<Infallible>(ReplicaId(2), &at(5).to_bytes(), 1).is_empty());
    assert_eq!(heads.ahead(), Some(&at(9)));
    let mut forged = at(12);
    forged.head.height += 1;
    let effects = heads.receive_signed::<Infallible>(ReplicaId(1), &forged.to_bytes(), 1);
    assert!(matches!(effects[..], [Effect::Fault { culprit: ReplicaId(1), .. }]));
    assert_eq!(heads.ahead(), Some(&at(9)));
}

/// The sender of an invalid share is ignored afterwards. The other replicas still form a quorum, so shares need not be
/// verified one by one again.
#[test]
fn the_sender_of_an_invalid_share_is_ignored_for_the_next_head() {
    let mut heads = heads();
    for height in 1..3 {
        let (batch, _) = execute(&mut heads, height, 10 * height);
        let _ = heads.durable::<Infallible>(height);
        let head = due(&batch);
        let bad = codec::encode(&(head, key(1).sign(&head.digest())));
        assert!(heads.receive_share::<Infallible>(ReplicaId(3), &bad).is_empty());
        let faults = heads.receive_share::<Infallible>(ReplicaId(1), &share(1, &head)).len();
        assert_eq!(faults, usize::from(height == 1), "height {height}");
        let _ = heads.receive_share::<Infallible>(ReplicaId(2), &share(2, &head));
        assert_eq!(heads.newest(), Some(&sign(&head)));
    }
}

#[test]
fn a_signed_head_between_two_of_ours_is_not_checked() {
    let mut heads = heads();
    let (batch, _) = execute(&mut heads, 1, 10);
    let _ = execute(&mut heads, 5, 50);
    let head = Head { height: 3, ..due(&batch) };
    let forged = SignedHead { head, signature: sign(&due(&batch)).signature };
    assert!(heads.receive_signed::<Infallible>(ReplicaId(3), &forged.to_bytes(), 5).is_empty());
}

#[test]
fn the_previous_members_sign_the_closing_checkpoint_under_their_seats() {
    let mut heads = heads_of(9, signers(1, [9, 5, 6, 7], None), Some(signers(0, [7, 6, 9, 4], None)));
    let mut batch = Batch::default();
    let _ = heads.executed_checkpoint::<Infallible>(&progress(1, 10), true, &mut batch);
    let head = due(&batch);
    assert!(head.checkpoint && heads.wants_round(Timestamp(head.agreed_time.0 + HEAD_INTERVAL_MS)));
    assert!(heads.durable::<Infallible>(1).is_empty() && heads.undurable().is_none());
    assert!(matches!(heads.receive_share::<Infallible>(ReplicaId(5), &share(1, &head))[..], [Effect::Fault { .. }]));
    assert!(heads.receive_share::<Infallible>(ReplicaId(7), &share(0, &head)).is_empty());
    assert!(heads.receive_share::<Infallible>(ReplicaId(4), &share(3, &head)).is_empty());
    let effects = heads.set_secret::<Infallible>(0, key(2).secret);
    assert!(matches!(effects[0], Effect::Broadcast(PeerMessage::HeadShare(_))));
    assert_eq!(heads.checkpoint(), Some(&sign(&head)));

    // The next epoch's first head is a checkpoint. Once it is signed, the old share is dropped, but the old blocks
    // stay.
    let first = due(&execute(&mut heads, 2, base_round(1) + 1).0);
    assert!(first.checkpoint && first.epoch == 1 && heads.keyring().previous.is_some());
    let _ = heads.receive_signed::<Infallible>(ReplicaId(5), &sign(&first).to_bytes(), 2);
    assert_eq!((heads.newest(), heads.pruned()), (Some(&sign(&first)), 0));
    assert!(heads.keyring().previous.is_none());
    assert_eq!(heads.answer::<Infallible>(ReplicaId(4), 0).len(), 2, "both checkpoints");
    let later = due(&execute(&mut heads, 3, base_round(1) + BLOCKS_KEPT_ROUNDS + 7).0);
    let _ = heads.receive_signed::<Infallible>(ReplicaId(5), &sign(&later).to_bytes(), 3);
    assert_eq!(heads.pruned(), base_round(1) + 7);
}

#[test]
fn a_head_of_a_later_epoch_under_an_unknown_key_is_paced_but_no_fault() {
    let mut heads = heads();
    let head = Head { epoch: 2, round: base_round(2) + 1, height: 9, ..due(&execute(&mut heads, 1, 10).0) };
    let unknown = SignedHead { head, signature: sign(&Head { height: 8, ..head }).signature };
    assert!(heads.receive_share::<Infallible>(ReplicaId(1), &share(1, &head)).is_empty());
    assert!(heads.receive_signed::<Infallible>(ReplicaId(1), &unknown.to_bytes(), 1).is_empty());
    let _ = heads.receive_signed::<Infallible>(ReplicaId(1), &sign(&head).to_bytes(), 1);
    assert_eq!(heads.ahead(), None);
    heads.tick();
    let _ = heads.receive_signed::<Infallible>(ReplicaId(1), &sign(&head).to_bytes(), 1);
    assert_eq!(heads.ahead(), Some(&sign(&head)));
}

/// A chain in which epoch 1 has a new key. `Heads` does not verify endorsements.
fn replacing_chain() -> HeadKeyChain {
    use rand_core::SeedableRng;
    let (public, _) = deal(&Committee::new(4).unwrap(), &mut rand_chacha::ChaCha20Rng::seed_from_u64(5));
    let endorsement = HeadSignature::from_bytes(&[0; 96]);
    HeadKeyChain(vec![HeadKeyLink { epoch: 1, key: public.key().to_bytes().into(), endorsement }])
}

#[test]
fn a_replaced_key_can_neither_stop_us_nor_start_a_sync_but_signs_our_closing_checkpoint() {
    for mut heads in [heads(), heads_of(0, signers(1, [0, 4, 5, 6], None), Some(signers(0, [0, 1, 2, 3], Some(0))))] {
        assert!(heads.trust(&replacing_chain()));
        let closing = due(&execute(&mut heads, 1, 10).0);
        let _ = heads.durable::<Infallible>(1);
        let other = Head { root: Digest([9; 32]), ..closing };
        for forged in [other, Head { height: 1 << 50, ..other }] {
            assert!(heads.receive_signed::<Infallible>(ReplicaId(1), &sign(&forged).to_bytes(), 1).is_empty());
        }
        for former in 1..4 {
            assert!(heads.receive_share::<Infallible>(ReplicaId(former as u8), &share(former, &other)).is_empty());
        }
        assert_eq!((heads.diverged(), heads.ahead(), heads.signed_height()), (false, None, 0));
        let _ = heads.receive_signed::<Infallible>(ReplicaId(1), &sign(&closing).to_bytes(), 1);
        assert_eq!(heads.checkpoint(), Some(&sign(&closing)));
    }
}

#[test]
fn a_head_ahead_is_forgotten_when_its_key_turns_out_to_be_replaced() {
    // Former members can claim their own epoch or a later one.
    for epoch in [0, 1, 2] {
        let mut heads = heads();
        let ours = due(&execute(&mut heads, 1, 10).0);
        let forged = sign(&Head { epoch, round: base_round(epoch) + 20, height: 1 << 50, ..ours });
        let _ = heads.receive_signed::<Infallible>(ReplicaId(1), &forged.to_bytes(), 1);
        assert_eq!(heads.ahead(), Some(&forged));
        assert!(heads.trust(&replacing_chain()) && !heads.still_trusts(&forged));
        let _ = heads.receive_signed::<Infallible>(ReplicaId(1), &forged.to_bytes(), 1);
        assert_eq!((heads.ahead(), heads.signed_height()), (None, 0), "epoch {epoch}");
    }
}

#[test]
fn a_kernel_of_the_current_members_vouches_for_a_checkpoint_under_a_replaced_key() {
    let (mut heads, committee) = (heads(), Committee::new(4).unwrap());
    let closing = sign(&Head { height: 9, round: 90, ..due(&execute(&mut heads, 1, 10).0) });
    let forged = sign(&Head { height: 1 << 50, ..closing.head });
    heads.trust(&replacing_chain());
    heads.set_witnesses(0, &committee, [0, 1, 2, 3].map(ReplicaId).into_iter());
    assert!(heads.witnesses.is_none(), "their key is replaced");
    heads.set_witnesses(1, &committee, [0, 4, 5, 6].map(ReplicaId).into_iter());
    // Former members, a Byzantine member, and one correct member.
    for (from, signed) in [(1, forged), (2, forged), (6, forged), (6, forged), (1, closing), (4, closing), (4, closing)]
    {
        assert!(heads.receive_signed::<Infallible>(ReplicaId(from), &signed.to_bytes(), 1).is_empty());
        assert_eq!(heads.ahead(), None);
    }
    let _ = heads.receive_signed::<Infallible>(ReplicaId(5), &closing.to_bytes(), 1);
    assert_eq!(heads.ahead(), Some(&closing));
    assert!(heads.still_trusts(&closing) && !heads.still_trusts(&forged));
}
