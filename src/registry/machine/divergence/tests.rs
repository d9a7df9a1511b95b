//! Tests of the comparison, the tally and the gate. `tests/recovery/divergence.rs` forks real replicas.

use proptest::prelude::*;

use super::gate::Gate;
use super::history::{Committees, History};
use super::monitor::Monitor;
use super::tally::Verdict::{self, Consistent, Disputed, Diverged};
use super::tally::{Members, Tally};
use super::wire::{Answer, Message};
use crate::limits::{HISTORY_CONFIRMATIONS, HISTORY_DEFERRED, HISTORY_FRESH_POLLS};
use torrens_core::codec;
use torrens_core::committee::{Committee, ReplicaId};
use torrens_core::crypto::digest::Digest;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_order::{base_round, epoch_of};
use torrens_state::head::Head;
use torrens_state::message::PeerMessage;
use torrens_state::progress::{PROGRESS_ROW, Progress};
use torrens_store::memory::MemoryStore;
use torrens_store::{Batch, Durability, Local, Store};

/// A history with one commit per round. Its first ten commits are the same for all values.
#[derive(Clone, Copy)]
struct Log {
    height: u64,
    /// Distinguishes the blocks of the first `twins` seats.
    branch: u8,
    twins: u8,
    state: u8,
    delay: u64,
    root_interval: u64,
    close: u64,
    /// The heights below which rows have expired and blocks are pruned.
    rows_from: u64,
    blocks_from: u64,
}

const LOG: Log = Log {
    height: 20,
    branch: 0,
    twins: 4,
    state: 0,
    delay: 0,
    root_interval: 4,
    close: 99,
    rows_from: 0,
    blocks_from: 0,
};

impl Log {
    fn stored(self) -> (MemoryStore, History) {
        let (mut store, mut history) = (MemoryStore::create(Digest::ZERO, &[]), History::default());
        for height in 1..=self.height {
            let log = if height > 10 { self } else { LOG };
            let round = if height > log.close { base_round(1) + height - log.close } else { height };
            let agreed_time = Timestamp(height + log.delay);
            let progress = Progress { height, agreed_time, position: 0, round };
            let mut batch = Batch::default();
            batch.rows.push(Row::put(Table::Meta, PROGRESS_ROW, codec::encode(&progress)));
            for author in 0..4 {
                let digest = Digest([author + if author < log.twins { 4 * log.branch } else { 0 }; 32]);
                let key = [&round.to_be_bytes()[..], &[author]].concat();
                let row = Row::put(Table::Emitted, key, codec::encode(&(height, digest)));
                batch.rows.extend((height >= self.rows_from).then_some(row));
                batch.blocks.extend((height >= self.blocks_from).then(|| (round, ReplicaId(author), digest, vec![0])));
            }
            if height >= self.rows_from && height.is_multiple_of(log.root_interval) {
                let (network, epoch, root) = (Digest::ZERO, epoch_of(round), Digest([log.state; 32]));
                let head =
                    Head { network, epoch, height, round, agreed_time, position: 0, rows: 0, checkpoint: false, root };
                batch.local.insert(Local::Due, codec::encode(&head));
            }
            store.commit(batch, Durability::Sync).unwrap();
            history.summarize(&store).unwrap();
        }
        (store, history)
    }

    fn contradicts(self, other: Self) -> bool {
        self.contradicts_under(other, Committees::new(&Committee::new(4).unwrap(), None))
    }

    fn contradicts_under(self, other: Self, committees: Committees<'_>) -> bool {
        let (store, mut history) = self.stored();
        let ours = history.summarize(&store).unwrap();
        history.contradicts(&store, committees, &ours, &other.answer().summary).unwrap()
    }

    fn answer(self) -> Message {
        let summary = History::default().summarize(&self.stored().0).unwrap();
        Message { nonce: [1; 32], summary, answer: Some(FORKED) }
    }
}

#[test]
fn a_prefix_never_conflicts() {
    for (close, rows_from, blocks_from) in
        [(99, 0, 0), (99, 25, 0), (99, 25, 15), (99, 0, 29), (18, 22, 0), (18, 16, 19)]
    {
        let whole = Log { height: 30, close, rows_from, blocks_from, ..LOG };
        for height in 0..=30 {
            let prefix = Log { height, close, ..LOG };
            let conflicts = whole.contradicts(prefix) || prefix.contradicts(whole);
            assert!(!conflicts, "height {height} of {:?}", (close, rows_from, blocks_from));
        }
    }
}

#[test]
fn each_kind_of_fork_is_found_at_any_distance() {
    let far = Log { height: 60, rows_from: 40, ..LOG };
    for (case, ours, theirs) in [
        ("other blocks", Log { branch: 1, ..LOG }, LOG),
        ("other blocks, ahead", Log { branch: 1, height: 33, ..LOG }, LOG),
        ("other blocks, rows expired", Log { branch: 1, ..far }, LOG),
        ("another state", Log { state: 1, height: 33, ..LOG }, LOG),
        ("roots at other heights", Log { root_interval: 7, height: 33, ..LOG }, Log { height: 17, ..LOG }),
        ("an earlier close", Log { close: 12, ..far }, LOG),
        ("lower but later, all pruned", Log { blocks_from: 40, ..far }, Log { delay: 100, ..LOG }),
    ] {
        assert!(ours.contradicts(theirs), "{case}");
    }
    assert!(!Log { branch: 1, twins: 1, ..far }.contradicts(LOG), "one member's stored twins prove nothing");
}

#[test]
fn stored_twins_are_judged_by_the_committee_of_their_epoch() {
    let [four, seven] = [4, 7].map(|size| Committee::new(size).unwrap());
    // The peer is in epoch 1 if epoch 0 closed below its height of 20.
    for (case, close, founders, current, expected) in [
        ("the cluster has shrunk", 30, &seven, (1, &four), false),
        ("the cluster has grown", 30, &four, (1, &seven), true),
        ("the current epoch", 11, &seven, (1, &four), true),
        ("an unknown committee", 11, &four, (2, &four), false),
    ] {
        let ours = Log { height: 60, rows_from: 40, branch: 1, twins: 2, close, ..LOG };
        let theirs = Log { close, rows_from: 15, ..LOG };
        assert_eq!(ours.contradicts_under(theirs, Committees { founders, current: Some(current) }), expected, "{case}");
    }
}

#[test]
fn the_encoding_is_frozen() {
    let bytes = Log { height: 4, rows_from: 4, ..LOG }.answer().encode().encode().unwrap();
    let golden = include_str!("../../../../tests/golden/history-answer.hex");
    assert_eq!(data_encoding::HEXLOWER.encode(&bytes), golden.trim_end());
}

proptest! {
    #[test]
    fn no_message_causes_a_panic(
        round in prop_oneof![0..30u64, Just(u64::MAX), any::<u64>()],
        height in prop_oneof![0..30u64, Just(u64::MAX)],
        change in any::<(prop::sample::Index, u8)>(),
    ) {
        let mut message = LOG.answer();
        (message.summary.progress.round, message.summary.progress.height) = (round, height);
        let mut bytes = message.encode().encode().unwrap();
        prop_assert_eq!(Message::decode(&message.encode()), Some(message));
        *change.0.get_mut(&mut bytes) = change.1;
        if let Some(message) = PeerMessage::decode(&bytes).ok().as_ref().and_then(Message::decode) {
            let (store, mut history) = Log { height: 30, rows_from: 25, ..LOG }.stored();
            let ours = history.summarize(&store).unwrap();
            let founders = Committee::new(4).unwrap();
            prop_assert!(history.contradicts(&store, Committees::new(&founders, None), &ours, &message.summary).is_ok());
        }
    }
}

const FORKED: Answer = Answer { instance: [2; 32], conflicts: true, has_quorum: true };
const SPLIT: Answer = Answer { has_quorum: false, ..FORKED };
const AGREES: Answer = Answer { conflicts: false, ..FORKED };
const REPAIRED: Answer = Answer { instance: [3; 32], ..AGREES };

/// Peer 3 has been replaced by peer 7.
fn members() -> Members {
    Members { committee: Committee::new(4).unwrap(), peers: [0, 1, 2, 7].map(ReplicaId).into(), me: ReplicaId(0) }
}

/// The verdict after these answers have been repeated until all earlier ones are stale.
fn poll(tally: &mut Tally, mut verdict: Verdict, answers: &[(u8, Answer)], is_ahead: bool) -> Verdict {
    for _ in 0..HISTORY_FRESH_POLLS {
        let nonce = [tally.nonce().unwrap_or_default()[0] + 1; 32];
        tally.begin_poll(nonce);
        for &(from, answer) in answers {
            tally.record(ReplicaId(from), nonce, answer, is_ahead).unwrap();
        }
        verdict = tally.verdict(&members(), verdict);
    }
    verdict
}

#[test]
fn only_a_united_quorum_of_current_members_stops_answers() {
    for (case, answers, expected) in [
        ("one Byzantine member", [(1, FORKED), (1, FORKED), (2, AGREES)], Consistent),
        ("with a former member and a newcomer", [(1, FORKED), (3, FORKED), (8, FORKED)], Consistent),
        ("a 2-2 split", [(1, AGREES), (2, SPLIT), (7, SPLIT)], Disputed),
        ("a split with a Byzantine partner", [(1, FORKED), (2, SPLIT), (7, SPLIT)], Disputed),
        ("four histories", [(1, SPLIT), (2, SPLIT), (7, SPLIT)], Disputed),
        ("a quorum of a former epoch", [(1, FORKED), (2, FORKED), (3, FORKED)], Disputed),
        ("a quorum", [(1, FORKED), (2, FORKED), (7, FORKED)], Diverged),
    ] {
        assert_eq!(poll(&mut Tally::default(), Consistent, &answers, false), expected, "{case}");
    }
}

#[test]
fn replayed_and_stale_answers_do_not_count() {
    let mut tally = Tally::default();
    poll(&mut tally, Consistent, &[(1, FORKED)], false);
    let stale = tally.nonce().unwrap();
    poll(&mut tally, Consistent, &[], false);
    assert_eq!(poll(&mut tally, Consistent, &[(2, FORKED)], false), Consistent);
    assert_eq!(tally.record(ReplicaId(1), stale, FORKED, false), None);
    for from in [1, 2, 7].repeat(HISTORY_CONFIRMATIONS as usize) {
        tally.record(ReplicaId(from), tally.nonce().unwrap(), FORKED, false);
    }
    assert_eq!(tally.verdict(&members(), Consistent), Disputed);
}

#[test]
fn a_slow_link_permits_catch_up_but_changes_no_verdict() {
    let (mut tally, stale) = (Tally::default(), [0xff; 32]);
    poll(&mut tally, Consistent, &[(1, FORKED)], false);
    for (from, answer, expected) in [
        (2, AGREES, Some(false)),
        (7, AGREES, Some(false)),
        (2, FORKED, None),
        (1, AGREES, None),
        (1, REPAIRED, Some(false)),
    ] {
        assert_eq!(tally.record(ReplicaId(from), stale, answer, false), expected, "{answer:?} from {from}");
        assert_eq!(tally.verdict(&members(), Disputed), Disputed);
    }
}

#[test]
fn a_verdict_lasts_until_a_quorum_shares_the_history() {
    for (answer, verdict, if_ahead) in [(SPLIT, Disputed, Consistent), (FORKED, Diverged, Diverged)] {
        let (mut tally, all) = (Tally::default(), |answer| [1, 2, 7].map(|from| (from, answer)));
        assert_eq!(poll(&mut tally, Consistent, &all(answer), false), verdict);
        assert_eq!(poll(&mut tally, verdict, &[], false), verdict, "silence");
        let pruned = Answer { conflicts: false, ..answer };
        assert_eq!(poll(&mut tally, verdict, &all(pruned), true), verdict, "the peers have pruned the evidence");
        assert_eq!(poll(&mut tally, verdict, &all(REPAIRED), true), if_ahead);
        assert_eq!(poll(&mut tally, verdict, &all(REPAIRED), false), Consistent);
    }
}

#[test]
fn catch_up_waits_for_the_comparison_on_each_link() {
    let (mut gate, peer) = (Gate::default(), ReplicaId(1));
    for conflicts in [false, true, false] {
        gate.reset(peer);
        assert!(gate.admit(peer, PeerMessage::Operation(Vec::new()), ()).is_some());
        for message in
            [PeerMessage::Block(vec![1]), PeerMessage::Block(vec![2]), PeerMessage::StartupAnswer(Vec::new())]
        {
            assert!(gate.admit(peer, message, ()).is_none());
        }
        for _ in 0..2 * HISTORY_DEFERRED {
            assert!(gate.admit(peer, PeerMessage::Head(Vec::new()), ()).is_none());
        }
        let released = gate.compared(peer, conflicts);
        assert_eq!(released.len(), if conflicts { 0 } else { HISTORY_DEFERRED });
        assert!(conflicts || released[0].0 == PeerMessage::Block(vec![2]), "the latest block is kept");
        for message in [PeerMessage::Head(Vec::new()), PeerMessage::Block(Vec::new())] {
            assert_eq!(gate.admit(peer, message, ()).is_none(), conflicts);
        }
    }
}

#[test]
fn a_comparison_releases_no_state_root_of_an_earlier_link() {
    let (mut gate, peer, block) = (Gate::default(), ReplicaId(1), || PeerMessage::Block(vec![1]));
    for message in [PeerMessage::Head(Vec::new()), PeerMessage::StartupAnswer(Vec::new()), block()] {
        assert!(gate.admit(peer, message, ()).is_none());
    }
    gate.reset(peer);
    assert_eq!(gate.compared(peer, false), [(block(), ())], "an idle peer does not repeat its block");
}

#[test]
fn idle_replicas_compare_rarely_until_a_history_changes() {
    let (members, peer, (store, _)) = (members(), ReplicaId(1), LOG.stored());
    let committees = Committees::new(&members.committee, None);
    let [mut ours, mut theirs] = [[1; 32], [2; 32]].map(Monitor::new);
    let mut queried = Vec::new();
    for poll in 0..20 {
        ours.begin_poll([poll; 32]);
        if ours.needs_query(&store, peer) {
            queried.push(poll);
            let answer = theirs.receive(&store, &members, committees, peer, &ours.ask(&store, peer).send[0]);
            assert_eq!(ours.receive(&store, &members, committees, peer, &answer.send[0]).conflicts, Some(false));
        }
    }
    assert_eq!(queried, [0, 8, 16]);
    assert!(ours.needs_query(&Log { height: 21, ..LOG }.stored().0, peer));
    let forked = Message { answer: None, ..Log { branch: 1, ..LOG }.answer() };
    drop(ours.receive(&store, &members, committees, peer, &forked.encode()));
    assert!(ours.needs_query(&store, peer));
}
