//! Tests of state sync, including Byzantine peers.

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore, SeedableRng};

use super::*;
use crate::limits::{MAX_SYNC_EXTENSIONS, SYNC_READMISSION_TICKS, SYNC_ROWS_INDEXED_PER_TICK};
use torrens_core::codec;
use torrens_core::crypto::bls::HeadSignature;
use torrens_core::crypto::digest::Digest;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_order::OrderPublic;
use torrens_order::tests::some_block;
use torrens_state::epochs::{EPOCHS_ROW, Epochs};
use torrens_state::head::Head;
use torrens_state::membership::{CONFIGURATION_ROW, Member, Membership};
use torrens_store::internal::SPARSE_MANIFEST_OFFSET;
use torrens_store::memory::MemoryStore;
use torrens_store::{Durability, Store};

const ME: ReplicaId = ReplicaId(0);
const BYZANTINE: ReplicaId = ReplicaId(1);

fn source_state() -> (MemoryStore, SignedHead) {
    let row = |number: u32| Row::put(Table::SERVICE, number.to_be_bytes(), vec![number as u8; 700]);
    let large = (0u8..2).map(|number| Row::put(Table::Meta, [number], vec![number; 3 * SYNC_CHUNK]));
    let rows = (0..4000).map(row).chain(large).collect();
    after(MemoryStore::create(Digest::ZERO, b""), 7, rows)
}

/// Adds `rows` to the store, and returns it with its signed head.
fn after(mut store: MemoryStore, height: u64, rows: Vec<Row>) -> (MemoryStore, SignedHead) {
    store.commit(Batch { rows, ..Batch::default() }, Durability::Sync).unwrap();
    let mut tree = tree_of(&store).unwrap();
    let head = Head {
        network: Digest::ZERO,
        epoch: 0,
        height,
        round: 1000,
        agreed_time: Timestamp(5),
        position: 9,
        rows: tree.rows(),
        checkpoint: true,
        root: tree.root(),
    };
    (store, SignedHead { head, signature: HeadSignature::from_bytes(&[0; 96]) })
}

/// Syncs from three peers. `lie` alters the first peer's messages, and returns false to drop them. The sync is
/// interrupted after `cut` chunks and resumed. Returns the blamed peers and the number of chunks.
fn copy(seed: u64, cut: usize, mut lie: impl FnMut(&mut PeerMessage) -> bool) -> (ReplicaSet, usize) {
    let (store, signed) = source_state();
    let server = StateServer::new(store).unwrap();
    let peers: ReplicaSet = (0..4).map(ReplicaId).collect();
    let mut rng = ChaCha20Rng::seed_from_u64(seed);
    let mut joiner = MemoryStore::create(Digest::ZERO, b"");
    let (mut sync, mut steps) = Sync::begin(ME, signed);
    steps.extend(sync.ask(peers));
    let (mut blamed, mut pieces) = (ReplicaSet::EMPTY, 0);
    let mut inbox: Vec<(ReplicaId, PeerMessage)> = Vec::new();
    for _ in 0..10_000 {
        for step in std::mem::take(&mut steps) {
            match step {
                Step::Begin => joiner.begin_staging().unwrap(),
                Step::Stage(batch) => joiner.stage(batch).unwrap(),
                Step::Fault { culprit, .. } => drop(blamed.insert(culprit)),
                Step::Adopt => {
                    assert!(is_whole(&joiner).unwrap());
                    assert_eq!(sync.progress().done, server.len());
                    return (blamed, pieces);
                }
                Step::Send { to, message: PeerMessage::StateQuery { height, part } } => {
                    let mut message = answer(Some(&server), height, part).unwrap();
                    if to != BYZANTINE || lie(&mut message) {
                        inbox.push((to, message));
                    }
                }
                Step::Send { message, .. } => panic!("{message:?}"),
            }
        }
        if pieces == cut {
            pieces += 1;
            inbox.clear();
            sync = Sync::resume(ME, Staged::read(joiner.staged().unwrap()).unwrap().unwrap());
            steps = sync.ask(peers);
            continue;
        }
        if inbox.is_empty() {
            if sync.is_alone(peers) {
                sync.readmit_peers();
            }
            steps = sync.tick(peers);
            continue;
        }
        let (from, message) = inbox.swap_remove(rng.next_u64() as usize % inbox.len());
        pieces += 1;
        steps = match message {
            PeerMessage::StateAnswer { height, part, bytes } => sync.receive(from, height, part, &bytes, peers),
            PeerMessage::StateRefusal { height } => sync.refused(from, height, peers),
            other => panic!("{other:?}"),
        };
    }
    panic!("seed {seed}: it never ends: {:?}", sync.progress());
}

fn is_rows(part: StatePart) -> bool {
    matches!(part, StatePart::Range { offset, .. } if offset < SPARSE_MANIFEST_OFFSET)
}

fn bytes_of(message: &mut PeerMessage) -> &mut Vec<u8> {
    let PeerMessage::StateAnswer { bytes, .. } = message else { panic!("not an answer") };
    bytes
}

#[test]
fn the_whole_state_is_synced_from_several_peers() {
    let (blamed, pieces) = copy(0, usize::MAX, |_| true);
    assert!(blamed.is_empty());
    assert!((9..30).contains(&pieces), "{pieces}");
}

#[test]
fn an_interrupted_sync_resumes() {
    for cut in 0..10 {
        assert!(copy(1, cut, |_| true).0.is_empty());
    }
}

/// The source's next checkpoint, in which one row in a hundred is changed, deleted or new.
fn next_checkpoint() -> (MemoryStore, SignedHead) {
    let key = |number: u32| number.to_be_bytes();
    let changed = (0..4000).step_by(200).map(|number| Row::put(Table::SERVICE, key(number), vec![1; 900]));
    let gone = (100..4000).step_by(200).map(|number| Row::delete(Table::SERVICE, key(number)));
    let new = (4000..4020).map(|number| Row::put(Table::SERVICE, key(number), vec![2; 700]));
    after(source_state().0, 8, changed.chain(gone).chain(new).collect())
}

/// All peers release the first checkpoint when most of its rows are copied, with or without a restart right afterwards.
#[test]
fn a_sync_reuses_unchanged_buckets_at_the_next_checkpoint() {
    for cut in [false, true] {
        let servers =
            [source_state(), next_checkpoint()].map(|(store, signed)| (StateServer::new(store).unwrap(), signed));
        let peers: ReplicaSet = (0..4).map(ReplicaId).collect();
        let mut joiner = MemoryStore::create(Digest::ZERO, b"");
        let (mut sync, mut steps) = Sync::begin(ME, servers[0].1);
        steps.extend(sync.ask(peers));
        let (mut at, mut copied, mut done) = (0, [0, 0], 0);
        let mut whole = false;
        while !whole {
            let mut asked = Vec::new();
            for step in std::mem::take(&mut steps) {
                match step {
                    Step::Begin => joiner.begin_staging().unwrap(),
                    Step::Stage(batch) => joiner.stage(batch).unwrap(),
                    Step::Adopt => whole = true,
                    Step::Send { to, message: PeerMessage::StateQuery { height, part } } => {
                        asked.push((to, height, part));
                    }
                    other => panic!("{other:?}"),
                }
            }
            if at == 0 && sync.progress().done > servers[0].0.len() / 4 {
                (at, done) = (1, sync.progress().done);
                steps = sync.move_on(servers[1].1);
                if cut {
                    steps.into_iter().for_each(|step| {
                        let Step::Stage(batch) = step else { panic!("{step:?}") };
                        joiner.stage(batch).unwrap();
                    });
                    sync = Sync::resume(ME, Staged::read(joiner.staged().unwrap()).unwrap().unwrap());
                    steps = Vec::new();
                }
                steps.extend(sync.ask(peers));
                continue;
            }
            for (to, height, part) in asked {
                let PeerMessage::StateAnswer { bytes, .. } = answer(Some(&servers[at].0), height, part).unwrap() else {
                    panic!("not an answer")
                };
                if is_rows(part) {
                    copied[at] += bytes.len();
                }
                steps.extend(sync.receive(to, height, part, &bytes, peers));
            }
        }
        assert!(is_whole(&joiner).unwrap(), "cut: {cut}");
        assert_eq!(sync.progress(), SyncProgress { height: 8, done: servers[1].0.len(), total: servers[1].0.len() });
        // Only the missing data and the few changed buckets are fetched.
        let missing = servers[1].0.len() - done;
        assert!(copied[1] > 0 && (copied[1] as u64) < missing + 100_000, "{copied:?}, {done} were done");
    }
}

#[test]
fn a_silent_or_refusing_peer_is_excluded_without_blame() {
    assert!(copy(2, usize::MAX, |_| false).0.is_empty());
    let refuse = |message: &mut PeerMessage| {
        *message = PeerMessage::StateRefusal { height: 7 };
        true
    };
    assert!(copy(3, usize::MAX, refuse).0.is_empty());
    // The peer drops every second answer.
    let mut count = 0;
    let sometimes = |_: &mut PeerMessage| {
        count += 1;
        count % 2 == 0
    };
    assert!(copy(4, usize::MAX, sometimes).0.is_empty());
}

#[test]
fn invalid_chunks_are_rejected_and_their_sender_is_blamed() {
    type Lie = fn(&mut Vec<u8>);
    let lies: [Lie; 6] = [
        |bytes| bytes.truncate(bytes.len() / 2),
        |bytes| bytes.clear(),
        |bytes| bytes.resize(SYNC_CHUNK, 7),
        |bytes| *bytes.last_mut().unwrap() ^= 1,
        |bytes| bytes[0] ^= 1,
        |bytes| bytes.rotate_left(40),
    ];
    for (seed, lie) in (10..).zip(lies) {
        let (blamed, _) = copy(seed, usize::MAX, |message| {
            lie(bytes_of(message));
            true
        });
        assert_eq!(blamed, ReplicaSet::from_iter([BYZANTINE]), "seed {seed}");
    }
}

#[test]
fn an_answer_to_another_question_changes_nothing() {
    let mut other_height = |message: &mut PeerMessage| {
        let PeerMessage::StateAnswer { height, .. } = message else { panic!("not an answer") };
        *height += 1;
        true
    };
    assert!(copy(20, usize::MAX, &mut other_height).0.is_empty());
    let elsewhere = |message: &mut PeerMessage| {
        if let PeerMessage::StateAnswer { part: StatePart::Range { offset, .. }, .. } = message {
            *offset += 1;
        }
        true
    };
    assert!(copy(21, usize::MAX, elsewhere).0.is_empty());
}

/// The peer that was asked for the last block stays silent, and another one sends it unasked. The sync must still
/// finish.
#[test]
fn a_complete_sync_finishes_although_the_last_peer_asked_is_silent() {
    let (public, block) = some_block(1000, ReplicaId(3));
    let settled =
        Row::put(Table::Emitted, [&1000u64.to_be_bytes()[..], &[3], &block.reference().digest.0].concat(), Vec::new());
    let (store, signed) = after(MemoryStore::create(Digest::ZERO, b""), 7, vec![settled]);
    let server = StateServer::new(store).unwrap();
    let peers: ReplicaSet = (0..4).map(ReplicaId).collect();
    let (mut sync, _) = Sync::begin(ME, signed);
    let mut steps = sync.ask(peers);
    let silent = loop {
        let Some(Step::Send { to, message }) = steps.pop() else { panic!("{steps:?}") };
        let PeerMessage::StateQuery { height, part } = message else { break to };
        let PeerMessage::StateAnswer { bytes, .. } = answer(Some(&server), height, part).unwrap() else {
            panic!("not an answer")
        };
        steps = sync.receive(to, height, part, &bytes, peers);
    };
    let other = peers.iter().find(|&peer| peer != ME && peer != silent).unwrap();
    let steps = sync.receive_blocks(other, &[block.bytes().to_vec()], &public, peers);
    assert!(matches!(steps[..], [Step::Stage(_)]), "{steps:?}");
    let ends = (0..2 * SYNC_PATIENCE).find_map(|_| sync.tick(peers).pop());
    assert!(matches!(ends, Some(Step::Adopt)), "{ends:?}");
    // Later input does not make the shell adopt the store a second time.
    assert!(sync.tick(peers).is_empty() && sync.refused(silent, 7, peers).is_empty());
}

#[test]
fn a_silent_peer_is_skipped_only_if_nothing_is_in_flight_and_another_is_idle() {
    for (replicas, has_drained, is_skipped) in [(4, true, true), (4, false, false), (2, true, false)] {
        let peers: ReplicaSet = (0..replicas).map(ReplicaId).collect();
        let (mut sync, _) = Sync::begin(ME, source_state().1);
        assert_eq!(sync.ask(peers).len(), 1);
        let late = (0..=SYNC_PATIENCE).find(|_| {
            sync.skip_silent(peers, |_, _| has_drained);
            sync.tick(peers);
            sync.late_peers().any(|peer| peer == BYZANTINE)
        });
        assert_eq!(late, Some(if is_skipped { crate::limits::SYNC_SILENCE_TICKS } else { SYNC_PATIENCE }));
    }
}

#[test]
fn a_peer_gets_time_to_index_a_large_state() {
    let (_, mut signed) = source_state();
    signed.head.rows = 1_000_000;
    let peers: ReplicaSet = (0..2).map(ReplicaId).collect();
    let (mut sync, _) = Sync::begin(ME, signed);
    assert_eq!(sync.ask(peers).len(), 1);
    for _ in 0..SYNC_PATIENCE + 1_000_000 / SYNC_ROWS_INDEXED_PER_TICK {
        assert!(sync.tick(peers).is_empty() && !sync.is_alone(peers));
    }
    assert!(sync.tick(peers).is_empty() && sync.is_alone(peers));
}

/// A digest does not cover the signature. Staging such a block would make the synced state unreadable.
#[test]
fn a_block_with_an_invalid_signature_is_not_staged_and_another_peer_is_asked() {
    let (public, block) = some_block(1000, ReplicaId(3));
    let founders = || public.identities.iter().map(|key| Member::new(key.key(), key.key())).collect::<Vec<_>>();
    let configuration = |epoch, members| {
        let mut membership = Membership::founding(members);
        membership.epoch = epoch;
        Row::put(Table::Meta, CONFIGURATION_ROW, codec::encode(&(membership, "settings of the service")))
    };
    let mut epochs = Epochs::default();
    epochs.previous = Some((public.committee.clone(), founders()));
    let epochs = Row::put(Table::Meta, EPOCHS_ROW, codec::encode(&epochs));
    let closed = vec![configuration(1, founders().into_iter().rev().collect()), epochs];
    // If the rows contain the block keys, the keys of the replica's own epoch do not matter.
    let other = OrderPublic { identities: Vec::new(), ..OrderPublic::clone(&public) };
    for (mut rows, own) in [(Vec::new(), &*public), (vec![configuration(0, founders())], &other), (closed, &other)] {
        let key = [&1000u64.to_be_bytes()[..], &[3], &block.reference().digest.0].concat();
        rows.push(Row::put(Table::Emitted, key, Vec::new()));
        let (store, signed) = after(MemoryStore::create(Digest::ZERO, b""), 7, rows);
        let (server, peers) = (StateServer::new(store).unwrap(), (0..4).map(ReplicaId).collect());
        let (mut sync, _) = Sync::begin(ME, signed);
        let mut steps = sync.ask(peers);
        while let Some(Step::Send { to, message: PeerMessage::StateQuery { height, part } }) = steps.pop() {
            let mut message = answer(Some(&server), height, part).unwrap();
            steps = sync.receive(to, height, part, bytes_of(&mut message), peers);
        }
        let mut forged = block.bytes().to_vec();
        *forged.last_mut().unwrap() ^= 1;
        let steps = sync.receive_blocks(BYZANTINE, &[forged.clone()], own, peers);
        let [Step::Fault { culprit: BYZANTINE, .. }, Step::Send { to, .. }] = steps[..] else { panic!("{steps:?}") };
        assert!(sync.receive_blocks(BYZANTINE, &[forged], own, peers).is_empty());
        let steps = sync.receive_blocks(to, &[block.bytes().to_vec()], own, peers);
        let [Step::Stage(batch), Step::Adopt] = &steps[..] else { panic!("{steps:?}") };
        assert_eq!(batch.blocks[0].3, block.bytes());
    }
}

/// Former members can sign any state under a key whose replacement this replica has not learned of yet.
#[test]
fn a_staged_row_that_names_the_largest_round_is_not_fetched() {
    let key = [&u64::MAX.to_be_bytes()[..], &[3], &Digest::ZERO.0].concat();
    let (mut store, signed) =
        after(MemoryStore::create(Digest::ZERO, b""), 7, vec![Row::put(Table::Emitted, key, Vec::new())]);
    store.commit(first_batch(&signed), Durability::Sync).unwrap();
    let staged = Staged::read(&store).unwrap().unwrap();
    assert_eq!(staged.buckets.values().map(|bucket| bucket.blocks.len()).collect::<Vec<_>>(), [0]);
}

/// Syncs from peers whose links take `ticks` for an answer of a given size. Returns the ticks, and the requested bytes
/// of rows as a percentage of the state.
fn copy_slowly(peers: u8, ticks: impl Fn(ReplicaId, u64) -> u64) -> (u64, u64) {
    let rows = (0u32..4000).map(|number| Row::put(Table::SERVICE, number.to_be_bytes(), vec![7; 700]));
    let (store, signed) = after(MemoryStore::create(Digest::ZERO, b""), 7, rows.collect());
    let (server, peers) = (StateServer::new(store).unwrap(), (0..=peers).map(ReplicaId).collect());
    let (mut joiner, (mut sync, mut steps)) = (MemoryStore::create(Digest::ZERO, b""), Sync::begin(ME, signed));
    let (mut in_flight, mut requested) = (Vec::new(), 0);
    for now in 0..10_000 {
        for step in std::mem::take(&mut steps) {
            match step {
                Step::Begin => joiner.begin_staging().unwrap(),
                Step::Stage(batch) => joiner.stage(batch).unwrap(),
                Step::Send { to, message: PeerMessage::StateQuery { height, part } } => {
                    assert!(!in_flight.iter().any(|(_, peer, asked, _)| (*peer, *asked) == (to, part)), "{part:?}");
                    let bytes = std::mem::take(bytes_of(&mut answer(Some(&server), height, part).unwrap()));
                    requested += if is_rows(part) { bytes.len() as u64 } else { 0 };
                    in_flight.push((now + ticks(to, bytes.len() as u64), to, part, bytes));
                }
                Step::Adopt => {
                    assert!(is_whole(&joiner).unwrap() && sync.progress().done == server.len());
                    sync.drop_index();
                    for (_, from, part, bytes) in in_flight {
                        assert!(sync.receive(from, 7, part, &bytes, peers).is_empty());
                    }
                    return (now, 100 * requested / server.len());
                }
                other => panic!("{other:?}"),
            }
        }
        for (_, from, part, bytes) in in_flight.extract_if(.., |(at, ..)| *at <= now) {
            steps.extend(sync.receive(from, 7, part, &bytes, peers));
        }
        if sync.is_alone(peers) {
            sync.readmit_peers();
        }
        steps.extend(sync.tick(peers));
    }
    panic!("it never ends: {:?}", sync.progress());
}

#[test]
fn late_answers_complete_a_sync_and_are_not_requested_twice() {
    for peers in [1, 3, 6] {
        for bytes_per_tick in [1_000, 4_000, 16_000] {
            let (_, percent) = copy_slowly(peers, |_, size| size / bytes_per_tick);
            assert!(percent <= 105, "{percent} % from {peers} peers at {bytes_per_tick}");
        }
    }
}

#[test]
fn a_trickling_peer_delays_only_the_manifest_and_the_last_chunk() {
    let (without, _) = copy_slowly(2, |_, _| 1);
    for delay in [SYNC_PATIENCE - 1, SYNC_PATIENCE + 2, 1000] {
        let (ticks, _) = copy_slowly(3, |peer, _| if peer == BYZANTINE { delay } else { 1 });
        assert!(ticks <= without + 2 * SYNC_PATIENCE, "{ticks} against {without}");
    }
}

#[test]
fn a_late_request_is_extended_and_then_repeated_after_a_late_echo() {
    let (peer, peers): (_, ReplicaSet) = (ReplicaId(1), (0..2).map(ReplicaId).collect());
    let (mut sync, _) = Sync::begin(ME, source_state().1);
    assert_eq!(sync.ask(peers).len(), 1);
    for extensions in 0..=MAX_SYNC_EXTENSIONS {
        while !sync.is_alone(peers) {
            assert!(sync.tick(peers).is_empty());
        }
        assert_eq!(sync.should_move_on(peers), extensions == MAX_SYNC_EXTENSIONS);
        sync.readmit_peers();
    }
    assert!(sync.tick(peers).is_empty());
    sync.link_drained(peer);
    assert!(matches!(sync.tick(peers)[..], [Step::Send { .. }]));
}

#[test]
fn peers_that_are_still_indexing_are_not_asked_for_a_newer_checkpoint() {
    let peers: ReplicaSet = (0..4).map(ReplicaId).collect();
    let (mut sync, _) = Sync::begin(ME, source_state().1);
    for extensions in 0..=MAX_SYNC_EXTENSIONS {
        while !sync.is_alone(peers) {
            sync.tick(peers);
            peers.iter().for_each(|peer| sync.link_drained(peer));
        }
        assert_eq!(sync.should_move_on(peers), extensions == MAX_SYNC_EXTENSIONS);
        sync.readmit_peers();
    }
}

#[test]
fn a_trickling_peer_does_not_stay_the_only_source() {
    let (store, signed) = source_state();
    let (server, peers): (_, ReplicaSet) = (StateServer::new(store).unwrap(), (0..4).map(ReplicaId).collect());
    let (mut sync, _) = Sync::begin(ME, signed);
    let (mut steps, mut refusals) = (sync.ask(peers), 0);
    while refusals < 4 {
        assert!(sync.tick <= 3 * SYNC_READMISSION_TICKS);
        assert_eq!(sync.should_move_on(peers), refusals >= 2);
        let Step::Send { to, message: PeerMessage::StateQuery { height, part } } = steps.remove(0) else {
            continue;
        };
        if to == BYZANTINE {
            (0..SYNC_PATIENCE).for_each(|_| steps.extend(sync.tick(peers)));
            let mut message = answer(Some(&server), height, part).unwrap();
            steps.extend(sync.receive(to, height, part, bytes_of(&mut message), peers));
        } else {
            refusals += 1;
            steps.extend(sync.refused(to, height, peers));
        }
    }
}

/// Syncs from one peer, whose link breaks whenever it has carried `capacity` bytes. Returns the number of links.
fn copy_over_breaking_links(capacity: usize, has_sparse_manifest: bool) -> usize {
    let (store, signed) = source_state();
    let (server, peers) = (StateServer::new(store).unwrap(), ReplicaSet::first(2));
    let (mut sync, _) = Sync::begin(ME, signed);
    let (mut steps, mut links, mut carried) = (sync.ask(peers), 1, 0);
    while let Some(&Step::Send { to, message: PeerMessage::StateQuery { height, part } }) = steps.last() {
        let mut bytes = std::mem::take(bytes_of(&mut answer(Some(&server), height, part).unwrap()));
        if !has_sparse_manifest && part != StatePart::Manifest && !is_rows(part) {
            bytes.clear();
        }
        carried += bytes.len();
        if carried > capacity {
            (steps, links, carried) = (sync.connected(to), links + 1, 0);
            assert!(links * capacity < 3 * server.len() as usize, "{:?}", sync.progress());
        } else {
            steps = sync.receive(to, height, part, &bytes, peers);
        }
    }
    assert!(matches!(steps.last(), Some(Step::Adopt)) && sync.progress().done == server.len());
    links
}

#[test]
fn the_manifest_and_large_buckets_resume_on_a_new_link() {
    assert!(copy_over_breaking_links(100_000, true) > 90);
}

#[test]
fn a_peer_of_an_earlier_release_sends_the_whole_manifest() {
    assert!(copy_over_breaking_links(700_000, false) > 10);
}

#[test]
fn an_endless_manifest_is_rejected() {
    let endless = |message: &mut PeerMessage| {
        if let PeerMessage::StateAnswer { part: StatePart::Range { length, .. }, bytes, .. } = message {
            *bytes = vec![0; *length as usize];
        }
        true
    };
    assert_eq!(copy(22, usize::MAX, endless).0, ReplicaSet::from_iter([BYZANTINE]));
}
