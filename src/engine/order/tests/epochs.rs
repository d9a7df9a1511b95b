//! Closing a graph and starting the next one.

use std::collections::{BTreeMap, VecDeque};

use super::*;
use crate::startup::{Outcome, Question};
use torrens_core::rows::Table;

const DEPTH: u64 = 50;

type Rows = BTreeMap<(Table, Vec<u8>), Vec<u8>>;

fn apply(rows: &mut Rows, commit: &Commit) {
    for Row { table, key, value } in commit.rows.iter().cloned() {
        match value {
            Some(value) => rows.insert((table, key), value),
            None => rows.remove(&(table, key)),
        };
    }
}

fn emitted(rows: &Rows) -> Vec<(Vec<u8>, Vec<u8>)> {
    let emitted = rows.iter().filter(|((table, _), _)| *table == Table::Emitted);
    emitted.map(|((_, key), value)| (key.clone(), value.clone())).collect()
}

fn read_back(rows: &Rows) -> Recovered {
    let row = |table, key: &[u8]| rows.get(&(table, key.to_vec())).map(Vec::as_slice);
    let recovered = Recovered::from_rows(DEPTH, row(Table::Meta, CURSOR_KEY), &emitted(rows)).unwrap();
    recovered.with_closing_blocks(row(Table::Evidence, CLOSING_BLOCKS_KEY)).unwrap()
}

fn keys_of(epoch: u64) -> Keys {
    let mut keys = Keys::new(4, WaveLength::Five, DEPTH);
    keys.public = Arc::new(OrderPublic { epoch, ..OrderPublic::clone(&keys.public) });
    keys
}

/// Complete rounds above `base`, in order.
fn graph(keys: &Keys, base: u64, rounds: u64) -> Vec<Arc<VerifiedBlock>> {
    let mut blocks: Vec<Arc<VerifiedBlock>> = Vec::new();
    for round in base + 1..=base + rounds {
        let parents: Vec<BlockRef> = blocks.iter().rev().take(4).map(|block| block.reference()).collect();
        blocks.extend((0..4).map(|author| keys.block(round, r(author), &parents, b"")));
    }
    blocks
}

fn commits(effects: Vec<Effect>) -> Vec<Commit> {
    effects
        .into_iter()
        .filter_map(|effect| if let Effect::Commit(commit) = effect { Some(commit) } else { None })
        .collect()
}

/// Feeds an observer until it has the commit at `height`, and closes the graph there.
fn close_at<'a>(keys: &Keys, height: u64, blocks: impl Iterator<Item = &'a Arc<VerifiedBlock>>) -> (Rows, Recovered) {
    let (mut order, _) = Order::observing(Arc::clone(&keys.public), None, Recovered::empty());
    let mut rows = Rows::new();
    for block in blocks {
        for mut commit in commits(order.receive(block.author(), Arc::clone(block))) {
            let next = (commit.height == height).then(|| order.close(&mut commit));
            apply(&mut rows, &commit);
            if let Some(next) = next {
                return (rows, next);
            }
        }
    }
    panic!("height {height} was not reached");
}

#[test]
fn the_next_graph_is_the_same_however_many_commits_followed_the_close_and_after_a_restart() {
    let (old, new) = (keys_of(0), keys_of(1));
    let blocks = graph(&old, 0, 90);
    let (rows, prompt) = close_at(&old, 121, blocks.iter());
    // In reverse, the last block releases all commits at once.
    let (_, late) = close_at(&old, 121, blocks.iter().rev());
    assert!(emitted(&rows).len() > crate::limits::STALE_SLOTS_PER_COMMIT);
    assert_eq!(read_back(&rows).closing_blocks, prompt.closing_blocks);

    let blocks = graph(&new, base_round(1), 8);
    let follow = |start| {
        let (mut order, _) = Order::observing(Arc::clone(&new.public), None, start);
        let verified = |block: &VerifiedBlock| VerifiedBlock::verify(&new.public, block.bytes().to_vec()).unwrap();
        commits(blocks.iter().flat_map(|block| order.receive(block.author(), verified(block))).collect())
    };
    let followed = follow(prompt);
    assert_eq!((followed[0].height, followed[0].round), (122, base_round(1) + 1));
    assert_eq!(followed, follow(late));
    assert_eq!(followed, follow(read_back(&rows)));

    let mut rows = rows;
    followed.iter().for_each(|commit| apply(&mut rows, commit));
    assert!(emitted(&rows).iter().all(|(key, value)| epoch_of(settled_block(key, value).unwrap().round) == 1));
}

#[test]
fn the_closing_blocks_convince_a_replica_that_has_a_twin_of_one() {
    let keys = keys_of(0);
    // Replica 2 has not proposed in round 5, so the first commit depends on the block of replica 3.
    let mut blocks = graph(&keys, 0, 5);
    blocks.remove(18);
    let (_, next) = close_at(&keys, 1, blocks.iter());
    let decisive = blocks.pop().unwrap();
    assert!(next.closing_blocks.contains(&decisive.reference()));

    let header = Header { coin: keys.block(6, r(3), &[], b"").header().coin.clone(), ..decisive.header().clone() };
    blocks.push(Arc::new(VerifiedBlock::sign(&keys.public, header, b"", &keys.identity(r(3)))));
    let mut order = keys.fresh(r(1));
    blocks.push(Arc::clone(&decisive));
    assert!(commits(blocks.into_iter().flat_map(|block| order.receive(r(0), block)).collect()).is_empty());
    assert!(order.may_refuse(&decisive.reference()));
    assert_eq!(commits(order.admit(r(0), decisive))[0].height, 1);
}

#[test]
fn members_start_the_next_graph_and_a_lost_record_stays_lost() {
    let (old, new, base) = (keys_of(0), keys_of(1), base_round(1));
    let (rows, _) = close_at(&old, 3, graph(&old, 0, 8).iter());
    let mut members = Vec::new();
    for (id, record) in [(0, Some(7)), (1, Some(0)), (2, Some(8)), (3, None)] {
        let (mut order, _) = Order::observing(Arc::clone(&new.public), Some(r(id)), read_back(&rows));
        let startup = order.begin_start(record, [id; 32]);
        order.set_keys(new.identity(r(id)), new.coin(r(id)));
        members.push((order, startup));
    }
    for (asker, by) in (0..4).flat_map(|asker| [1, 2, 3].map(|step| (asker, (asker + step) % 4))) {
        let answer = members[by].0.answer_start(Question { asker: r(asker as u8), nonce: [asker as u8; 32] });
        assert_eq!((answer.epoch(), members[asker].1.receive(&answer)), (1, Ok(())));
    }
    assert_eq!(members[0].1.outcome(base), Some(Outcome::GoOn { last: base }));
    assert_eq!(members[3].1.outcome(base), Some(Outcome::Resume { round: base + 2 }));

    let mut sent = VecDeque::new();
    for _ in 0..8 {
        for (order, startup) in &mut members {
            assert!(order.follow(startup));
            if let Some(Effect::Persist(block)) = order.propose(Timestamp(9000), b"payload") {
                sent.push_back(VerifiedBlock::verify(&new.public, block.bytes().to_vec()).unwrap());
                _ = order.persisted(block.round());
            }
        }
        for block in sent.drain(..) {
            assert_eq!(block.header().gap, (block.author(), block.round()) == (r(3), base + 2));
            members.iter_mut().for_each(|(order, _)| _ = order.receive(block.author(), block.clone()));
        }
    }
    assert!(members.iter().all(|(order, _)| order.height() > 3 && order.own_last_round() == base + 8));
}

#[test]
fn a_late_epoch_has_valid_rounds_but_no_base_block_or_earlier_parent() {
    let (keys, base) = (keys_of(1000), base_round(1000));
    let verify = |block: Arc<VerifiedBlock>| VerifiedBlock::verify(&keys.public, block.bytes().to_vec()).map(drop);
    assert_eq!(verify(keys.block(base + 1, r(0), &[], b"")), Ok(()));
    assert_eq!(verify(keys.block(base, r(0), &[], b"")), Err(BlockFault::Round(base)));
    let parent = BlockRef { round: base - 1, author: r(0), digest: hash("parent", &[]) };
    assert_eq!(verify(keys.block(base + 1, r(0), &[parent], b"")), Err(BlockFault::Parent(parent)));
}
