use super::*;
use crate::limits::*;
use torrens_core::crypto::digest::hash;
use torrens_core::crypto::ed25519::PublicKey;

mod floods;
mod independent;

type Pool = super::Pool<Place>;
type Kind = super::Kind<Place>;

/// The chain of direct requests.
const DIRECT: u64 = u64::MAX;

/// A placement with chains and a single quota.
#[derive(Clone)]
struct Place {
    chain: u64,
    sequence: u64,
    previous: Digest,
    signer: PublicKey,
    needs_quota: bool,
}

impl Placement for Place {
    type Quota = ();

    const PACES_LARGE_REQUESTS: bool = true;

    fn link(&self) -> Option<Link> {
        let Self { sequence, previous, signer, .. } = *self;
        Some(Link { chain: turn_of(&self.chain), sequence, previous, signer })
    }

    fn is_direct(&self) -> bool {
        self.chain == DIRECT
    }

    fn quota(&self) -> &() {
        &()
    }

    fn needs_quota(&self) -> bool {
        self.needs_quota
    }

    fn cost(request: &[u8]) -> u64 {
        Independent::cost(request)
    }

    fn sealed_cost(envelope: &[u8]) -> u64 {
        Independent::sealed_cost(envelope)
    }
}

fn turn_of(chain: &u64) -> Digest {
    hash("chain", &[&chain.to_be_bytes()])
}

const OWNER: PublicKey = PublicKey([0; 32]);

fn pool(me: u8) -> Pool {
    Pool::new(Committee::new(4).unwrap(), ReplicaId(me))
}

/// A chain for which this replica has rank 0.
fn chain_of(first: u8) -> u64 {
    let mut chains = 0u64..;
    let committee = Committee::new(4).unwrap();
    chains.find(|chain| rank(&committee, &turn_of(chain), ReplicaId(first)) == 0).unwrap()
}

/// An operation that replica 0 is to propose first.
fn kind(sequence: u64, previous: Digest) -> Kind {
    let chain = chain_of(0);
    let place = Place { chain, sequence, previous, signer: OWNER, needs_quota: sequence == 0 };
    Kind::Operation { valid_until: Timestamp(1000), place }
}

fn add(pool: &mut Pool, digest: Digest) {
    pool.add(digest, Arc::from(&b"operation"[..]), kind(0, Digest::ZERO), 10).unwrap();
}

/// Takes requests, treating all but the first of each chain as early.
fn take(pool: &mut Pool, round: u64, limit: usize) -> Taken {
    let standing = |place: &Place| if place.sequence == 0 { Standing::Past } else { Standing::Early };
    pool.take(round, (MAX_OPERATIONS_PER_BLOCK, limit), Timestamp(0), standing, |_, _| Timestamp(0))
}

#[test]
fn rank_0_proposes_at_once_and_the_others_as_backup() {
    let digest = Digest([0; 32]);
    let (mut first, mut second) = (pool(0), pool(1));
    add(&mut first, digest);
    add(&mut second, digest);
    assert_eq!(take(&mut first, 10, 100).operations.len(), 1);
    assert_eq!(take(&mut second, 10, 100).operations.len(), 0);
    assert_eq!(take(&mut second, 10 + BACKUP_ROUNDS, 100).operations.len(), 1);
}

#[test]
fn a_direct_request_is_proposed_at_once_by_the_replica_that_received_it() {
    let chain = DIRECT;
    let (previous, signer) = (Digest::ZERO, OWNER);
    let place = Place { chain, sequence: 0, previous, signer, needs_quota: false };
    let kind = Kind::Operation { valid_until: Timestamp(1000), place };
    let mut taken = Vec::new();
    for me in 0..4 {
        let mut pool = pool(me);
        pool.add(Digest([0; 32]), Arc::from(&b"order"[..]), kind.clone(), 10).unwrap();
        pool.add_forwarded(ReplicaId((me + 1) % 4), Digest([1; 32]), Arc::from(&b"other"[..]), kind.clone(), 10);
        taken.push(take(&mut pool, 10, 100).operations.iter().any(|bytes| bytes == b"order"));
    }
    assert_eq!(taken, [true; 4]);
}

#[test]
fn an_operation_in_the_dag_is_proposed_again_only_if_it_lags() {
    let digest = Digest([0; 32]);
    let mut pool = pool(1);
    add(&mut pool, digest);
    pool.seen(digest, 11);
    assert_eq!(take(&mut pool, 10 + BACKUP_ROUNDS, 100).operations.len(), 0);
    assert_eq!(take(&mut pool, 11 + REPROPOSE_ROUNDS, 100).operations.len(), 1);
}

#[test]
fn an_operation_that_is_not_in_the_dag_is_forwarded_less_and_less_often() {
    let mut pool = pool(0);
    add(&mut pool, Digest([0; 32]));
    add(&mut pool, Digest([4; 32]));
    pool.seen(Digest([4; 32]), 10);
    let ticks: Vec<u64> = (1..=40).filter(|_| !pool.forward().is_empty()).collect();
    assert_eq!(ticks, [2, 6, 14, 30], "only the one that nobody has proposed");
}

#[test]
fn a_small_limit_forwards_every_request_in_turn() {
    let mut pool = pool(0);
    let count = 2 * MAX_FORWARD_TICKS;
    for chain in 0..count {
        let place = Place { chain, sequence: 1, previous: Digest::ZERO, signer: OWNER, needs_quota: false };
        let kind = Kind::Operation { valid_until: Timestamp(1000), place };
        pool.add(turn_of(&chain), Arc::from(chain.to_be_bytes()), kind, 10).unwrap();
    }
    let forwarded = (0..count + FORWARD_TICKS).flat_map(|_| pool.forward_up_to(1));
    let distinct: BTreeSet<_> = forwarded.map(|(_, bytes)| bytes).collect();
    assert_eq!(distinct.len() as u64, count);
}

#[test]
fn forwarded_operations_are_capped_per_peer_and_not_forwarded_again() {
    let mut pool = pool(0);
    let bytes: Arc<[u8]> = vec![0; MAX_FORWARDED_BYTES / 4].into();
    for i in 0..10 {
        pool.add_forwarded(ReplicaId(3), Digest([i; 32]), Arc::clone(&bytes), kind(i.into(), Digest::ZERO), 10);
    }
    assert_eq!(pool.len(), 4);
    let Kind::Operation { place, valid_until } = kind(0, Digest::ZERO) else { unreachable!() };
    let other = Kind::Operation { valid_until, place: Place { chain: chain_of(1), ..place } };
    pool.add_forwarded(ReplicaId(2), Digest([20; 32]), bytes, other, 10);
    assert_eq!(pool.len(), 5, "another's part is its own");
    assert!((0..40).all(|_| pool.forward().is_empty()));
    pool.executed(&Digest([0; 32]), true);
    pool.expire(Timestamp(1001 + LATE_OPERATION_MS), 0);
    assert!(pool.bytes == 0 && pool.bytes_by_peer.iter().all(|&bytes| bytes == 0));
}

#[test]
fn executed_and_expired_operations_leave() {
    let mut pool = pool(0);
    add(&mut pool, Digest([0; 32]));
    add(&mut pool, Digest([4; 32]));
    pool.executed(&Digest([0; 32]), true);
    assert_eq!(pool.len(), 1);
    pool.expire(Timestamp(1001), 0);
    assert_eq!(pool.len(), 1, "its owner is to be told");
    pool.expire(Timestamp(1001 + LATE_OPERATION_MS), 0);
    assert!(pool.is_empty() && pool.bytes == 0);
}

#[test]
fn an_operation_waits_for_the_one_before_it_and_goes_into_the_same_block() {
    let mut pool = pool(0);
    let digest = |sequence: u64| Digest([7 * sequence as u8 % 11; 32]);
    let add = |pool: &mut Pool, sequence: u64| {
        let previous = digest(sequence - 1);
        pool.add(digest(sequence), Arc::from(sequence.to_be_bytes()), kind(sequence, previous), 10).unwrap();
    };
    let taken = |pool: &mut Pool, round: u64| {
        let standing = |place: &Place| if place.sequence <= 1 { Standing::Due } else { Standing::Early };
        let operations =
            pool.take(round, (MAX_OPERATIONS_PER_BLOCK, 1000), Timestamp(0), standing, |_, _| Timestamp(0)).operations;
        operations.iter().map(|bytes| bytes[7]).collect::<Vec<_>>()
    };
    for sequence in [5, 3, 4, 6] {
        add(&mut pool, sequence);
    }
    assert_eq!(taken(&mut pool, 10), [0; 0]);
    assert!(!pool.wants_round(Timestamp(0)), "no rounds are made for what has to wait");
    add(&mut pool, 1);
    assert!(pool.wants_round(Timestamp(0)));
    assert_eq!(taken(&mut pool, 11), [1]);
    pool.seen(digest(2), 12);
    assert_eq!(taken(&mut pool, 12), [0; 0], "another's block of this round is not in the past of this one");
    assert_eq!(taken(&mut pool, 13), [3, 4, 5, 6]);
    add(&mut pool, 9);
    let ticks = (1..).find(|_| {
        pool.forward();
        taken(&mut pool, 14) == [9]
    });
    assert_eq!(ticks, Some(HELD_TICKS), "then its owner is to hear what is missing");
}

/// Otherwise one client could get a correct replica throttled for proposing refused requests.
#[test]
fn a_rival_operation_waits_until_the_first_has_executed() {
    let mut pool = pool(0);
    let place = |signer: u8| {
        let Kind::Operation { place, .. } = kind(7, Digest::ZERO) else { unreachable!() };
        Kind::Operation { valid_until: Timestamp(1000), place: Place { signer: PublicKey([signer; 32]), ..place } }
    };
    for (at, signer) in [1, 1, 1, 2, 2].into_iter().enumerate() {
        pool.add(Digest([at as u8; 32]), Arc::from([at as u8; 10]), place(signer), 10).unwrap();
    }
    let taken = |pool: &mut Pool, round: u64, standing: Standing| {
        let operations = pool
            .take(round, (MAX_OPERATIONS_PER_BLOCK, 1000), Timestamp(0), |_| standing, |_, _| Timestamp(0))
            .operations;
        Vec::from_iter(operations.iter().map(|bytes| bytes[0]).collect::<BTreeSet<_>>())
    };
    assert_eq!(taken(&mut pool, 10, Standing::Due), [0, 3], "a stranger keeps no owner waiting");
    [0, 3].iter().for_each(|&at| pool.seen(Digest([at; 32]), 10));
    assert_eq!(taken(&mut pool, 11, Standing::Due), [0; 0]);
    assert!(pool.wants_round(Timestamp(0)));
    pool.executed(&Digest([0; 32]), true);
    assert_eq!(taken(&mut pool, 12, Standing::Past), [1, 2, 4], "their owner is to hear that they came too late");
}

#[test]
fn no_more_is_proposed_than_the_quota_allows() {
    let mut pool = pool(0);
    for at in [0, 1, 2, 3, 4, 9] {
        let Kind::Operation { place, valid_until } = kind(at.into(), Digest::ZERO) else { unreachable!() };
        let place = Place { needs_quota: at < 5, ..place };
        pool.add(Digest([at; 32]), Arc::from([at; 10]), Kind::Operation { valid_until, place }, 10).unwrap();
    }
    // The quota covers two requests at first, and one more every second from the tenth second on.
    let taken = |pool: &mut Pool, round: u64, now: u64, used: usize| {
        let room_from =
            |_: Option<&Place>, others: usize| Timestamp(9000 + 1000 * (used + others).saturating_sub(1) as u64);
        let taken = pool.take(round, (MAX_OPERATIONS_PER_BLOCK, 1000), Timestamp(now), |_| Standing::Past, room_from);
        taken.operations.iter().map(|bytes| bytes[0]).collect::<Vec<_>>()
    };
    assert_eq!(pool.growing(&()), 5);
    assert_eq!(taken(&mut pool, 10, 9000, 0), [0, 1, 9], "the last one needs no quota");
    assert_eq!(taken(&mut pool, 11, 9000, 0), [0; 0], "the places are as good as taken");
    [0, 1, 9].iter().for_each(|&at| assert_eq!(pool.executed(&Digest([at; 32]), true), None));
    assert_eq!(taken(&mut pool, 12, 9000, 2), [0; 0]);
    pool.forward();
    assert!(!pool.wants_round(Timestamp(9999)), "no rounds are made for what has to wait");
    assert!(pool.wants_round(Timestamp(10_000)));
    assert_eq!(taken(&mut pool, 13, 10_000, 2), [2]);
    // Other operations have used up the quota.
    pool.without_room(ReplicaId(0), &Digest([2; 32]));
    assert_eq!(taken(&mut pool, 14, 10_000, 3), [0; 0]);
    assert_eq!(taken(&mut pool, 15, 11_000, 3), [2], "it has kept its turn");
    [2, 3, 4].iter().for_each(|&at| assert_eq!(pool.executed(&Digest([at; 32]), true), None));
    assert!(pool.claims.is_empty());
}

#[test]
fn envelopes_have_their_own_block_limit_and_expire_by_arrival_time() {
    let mut pool = pool(0);
    for at in 0..2 * MAX_SEALED_PER_BLOCK as u8 {
        let kind = Kind::Envelope { seen_at: None };
        pool.add(Digest([4 * at; 32]), Arc::from([at; 10]), kind, 10).unwrap();
    }
    add(&mut pool, Digest([0xfc; 32]));
    let taken = take(&mut pool, 10, 1000);
    assert_eq!((taken.sealed.len(), taken.operations.len()), (MAX_SEALED_PER_BLOCK, 1));
    assert_eq!(take(&mut pool, 11, 1000).sealed.len(), 0, "the order has had enough of them for now");
    pool.forward();
    assert_eq!(take(&mut pool, 12, 1000).sealed.len(), SEALED_PER_TICK / 4, "its part");
    // Consensus time may have stood still for a long time before.
    let now = 1 << 40;
    pool.expire(Timestamp(now), 0);
    assert_eq!(pool.len(), 2 * MAX_SEALED_PER_BLOCK);
    pool.expire(Timestamp(now + 2 * MAX_OPERATION_VALIDITY_MS + 1), 0);
    assert!(pool.is_empty());
}

#[test]
fn large_operations_are_proposed_one_after_the_other_and_small_ones_at_once() {
    let mut pool = pool(0);
    let chains = 0u64..;
    let committee = Committee::new(4).unwrap();
    // The first of these chains belongs to the small operation.
    let chains = chains.filter(|chain| rank(&committee, &turn_of(chain), ReplicaId(0)) == 0).skip(1);
    let kind = |chain: &u64, sequence| {
        let place = Place { chain: *chain, sequence, previous: Digest::ZERO, signer: OWNER, needs_quota: false };
        Kind::Operation { valid_until: Timestamp(1000), place }
    };
    // One large operation per chain, the first of the maximum size, each followed by a small one.
    for (number, chain) in (0..8).zip(chains) {
        let large = if number == 0 { MAX_OPERATION } else { 20 * 1024 };
        pool.add(Digest([2 * number; 32]), vec![number; large].into(), kind(&chain, 0), 10).unwrap();
        pool.add(Digest([2 * number + 1; 32]), vec![number; 100].into(), kind(&chain, 1), 10).unwrap();
    }
    add(&mut pool, Digest([99; 32]));
    let take = |pool: &mut Pool, round| {
        let taken = pool
            .take(round, (MAX_OPERATIONS_PER_BLOCK, 512 * 1024), Timestamp(0), |_| Standing::Past, |_, _| Timestamp(0))
            .operations;
        taken.into_iter().map(|bytes| (bytes[0], bytes.len())).collect::<Vec<_>>()
    };
    let first = take(&mut pool, 10);
    assert!(first.contains(&(b'o', 9)), "a small one of another chain does not wait: {first:?}");
    assert!(first.iter().map(|(_, length)| length).sum::<usize>() < MAX_OPERATION + 1000);
    let (mut proposed, mut ticks) = (first, 0);
    while proposed.len() < 17 {
        assert!(take(&mut pool, 11).is_empty(), "nothing more before the next tick");
        pool.forward();
        ticks += 1;
        proposed.extend(take(&mut pool, 11));
    }
    assert!((24..=40).contains(&ticks), "{ticks} ticks");
    for number in 0..8 {
        let of_chain = proposed.iter().filter(|(of, _)| *of == number).map(|(_, length)| *length > 100);
        assert!(of_chain.eq([true, false]), "in succession: {proposed:?}");
    }
}

#[test]
fn chains_with_large_operations_are_served_round_robin() {
    let mut pool = pool(0);
    let committee = Committee::new(4).unwrap();
    let chains = 0u64..;
    let mut chains = chains.filter(|chain| rank(&committee, &turn_of(chain), ReplicaId(0)) == 0).take(2);
    let (many, one) = (chains.next().unwrap(), chains.next().unwrap());
    let kind = |chain: &u64, sequence: u64| {
        let Kind::Operation { place, .. } = kind(sequence, Digest::ZERO) else { unreachable!() };
        Kind::Operation { valid_until: Timestamp(1000), place: Place { chain: *chain, ..place } }
    };
    for sequence in 0..10 {
        pool.add(Digest([sequence; 32]), vec![0; 60 * 1024].into(), kind(&many, sequence.into()), 10).unwrap();
    }
    let take = |pool: &mut Pool| {
        pool.forward();
        let all = (MAX_OPERATIONS_PER_BLOCK, 512 * 1024);
        let taken = pool.take(11, all, Timestamp(0), |_| Standing::Past, |_, _| Timestamp(0)).operations;
        taken.into_iter().map(|bytes| bytes[0]).collect::<Vec<_>>()
    };
    assert_eq!(take(&mut pool), [0]);
    pool.add(Digest([99; 32]), vec![1; 5 * 1024].into(), kind(&one, 0), 10).unwrap();
    let mut before = 0;
    while !take(&mut pool).contains(&1) {
        before += 1;
        assert!(before < 20, "two of the others, which take ten ticks each");
    }
}

#[test]
fn one_chain_key_or_size_cannot_fill_the_pool() {
    let mut pool = pool(0);
    let mut next = 0u64;
    let mut add = |pool: &mut Pool, chain: u64, signer: u64, sequence: u64, size: usize| {
        next += 1;
        let Kind::Operation { place, .. } = kind(sequence, Digest::ZERO) else { unreachable!() };
        let signer = PublicKey(hash("signer", &[&signer.to_be_bytes()]).0);
        let kind = Kind::Operation { valid_until: Timestamp(1000), place: Place { chain, signer, ..place } };
        pool.add(hash("operation", &[&next.to_be_bytes()]), vec![0; size].into(), kind, 10)
    };
    let rivals = (0..10).filter(|_| add(&mut pool, 0, 0, 7, 100).is_ok()).count();
    assert_eq!(rivals, MAX_RIVALS);
    let of_one_key = (1..100).filter(|sequence| add(&mut pool, 0, 1, *sequence, 60 * 1024).is_ok()).count();
    assert_eq!(of_one_key, MAX_TITLE_POOL_BYTES / (60 * 1024));
    assert_eq!(add(&mut pool, 0, 2, 7, 60 * 1024), Ok(()), "a stranger takes no room of the chain's owner");
    let large = (1..1000).take_while(|chain| add(&mut pool, *chain, 0, 7, 60 * 1024).is_ok()).count();
    assert!(large > 100);
    assert!(pool.bytes() <= MAX_POOL_BYTES / 4 * 3);
    assert_eq!(add(&mut pool, 1_000_000, 0, 7, 1000), Ok(()), "a small one");
    pool.expire(Timestamp(1001 + LATE_OPERATION_MS), 0);
    assert!(pool.is_empty() && pool.bytes_by_lane.is_empty() && pool.rivals.is_empty());
}

/// A client must not get ahead by choosing a low digest.
#[test]
fn envelopes_are_proposed_in_order_of_arrival() {
    let mut pool = pool(0);
    for at in [9, 3, 7, 1] {
        pool.add(Digest([4 * at; 32]), Arc::from([at; 10]), Kind::Envelope { seen_at: None }, 10).unwrap();
    }
    let taken = take(&mut pool, 10, 1000).sealed;
    assert_eq!(taken.iter().map(|bytes| bytes[0]).collect::<Vec<_>>(), [9, 3, 7, 1]);
}

/// Adds the operation with this sequence number on a chain that replica 0 proposes first. Its bytes repeat `chain`.
fn add_on(pool: &mut Pool, chain: u8, sequence: u8, size: usize) {
    let chains = 0u64..;
    let mut chains = chains.filter(|chain| rank(&pool.committee, &turn_of(chain), ReplicaId(0)) == 0);
    let Kind::Operation { place, valid_until } = kind(sequence.into(), Digest::ZERO) else { unreachable!() };
    let place = Place { chain: chains.nth(chain.into()).unwrap(), ..place };
    let digest = hash("operation", &[&[chain, sequence]]);
    pool.add(digest, vec![chain; size].into(), Kind::Operation { valid_until, place }, 10).unwrap();
}

/// The chains of the operations that are taken.
fn take_chains(pool: &mut Pool, round: u64) -> Vec<u8> {
    let all = (MAX_OPERATIONS_PER_BLOCK, 512 * 1024);
    let taken = pool.take(round, all, Timestamp(0), |_| Standing::Past, |_, _| Timestamp(0));
    taken.operations.iter().map(|bytes| bytes[0]).collect()
}

#[test]
fn chains_share_a_scarce_budget_in_round_robin_order() {
    let mut pool = pool(0);
    for chain in 0..3 {
        (1..=10).for_each(|sequence| add_on(&mut pool, chain, sequence, 100));
    }
    let mut served = Vec::new();
    for round in 10..13 {
        // Each commit adds budget for two more operations, and those in flight still count.
        pool.budgets.available = Some((round - 9) * 2 * Place::cost(&[0; 100]));
        served.extend(take_chains(&mut pool, round));
        assert_eq!(take_chains(&mut pool, round), [0; 0]);
        assert!(pool.wants_round(Timestamp(0)), "rounds refill the budget, not ticks");
    }
    served.sort_unstable();
    assert_eq!(served, [0, 0, 1, 1, 2, 2]);
}

#[test]
fn a_backup_does_not_wait_for_a_replica_without_budget() {
    let mut pool = pool(1);
    pool.budgets.exhausted = [ReplicaId(0), ReplicaId(3)].into_iter().collect();
    add_on(&mut pool, 0, 1, 100);
    assert_eq!(take_chains(&mut pool, 10), [0]);
}

#[test]
fn large_operations_are_paced_only_while_small_ones_are_ordered() {
    let mut pool = pool(0);
    pool.budgets.available = Some(u64::MAX);
    (1..=8).for_each(|sequence| add_on(&mut pool, 0, sequence, 64 * 1024));
    assert_eq!([10, 11, 12].map(|round| take_chains(&mut pool, round).len()), [1; 3]);
    pool.note_size(100);
    assert_eq!(take_chains(&mut pool, 13), [0; 0]);
    (0..SMALL_OPERATION_TICKS).for_each(|_| drop(pool.forward()));
    assert_eq!(take_chains(&mut pool, 14), [0]);
}
