//! While other signers flood a chain, its owner's request is admitted and proposed.

use super::*;

const SIZES: [usize; 5] = [100, LARGE_OPERATION - 1, LARGE_OPERATION, 40_000, MAX_OPERATION];

/// Returns whether the pool admits the request, whose bytes start with its digest.
fn flood(pool: &mut Pool, thief: u8, sequence: u64, size: usize) -> bool {
    let Kind::Operation { place, valid_until } = kind(sequence, Digest::ZERO) else { unreachable!() };
    let place = Place { signer: PublicKey([thief; 32]), ..place };
    let digest = hash("flood", &[&sequence.to_be_bytes()]);
    let bytes = [&digest.0[..], &vec![0; size - 32]].concat();
    pool.add(digest, bytes.into(), Kind::Operation { valid_until, place }, 0).is_ok()
}

fn add_owners(pool: &mut Pool, size: usize) {
    pool.add(Digest::ZERO, vec![0; size].into(), kind(u64::MAX, Digest::ZERO), 0).unwrap();
}

#[test]
fn no_flood_starves_the_owner() {
    for seed in 0..300u64 {
        let mut drawn = 0u64;
        let mut below = |bound: usize| {
            drawn += 1;
            usize::from(hash("draw", &[&seed.to_be_bytes(), &drawn.to_be_bytes()]).0[0]) % bound
        };
        let (mut pool, mut sent) = (pool(0), 0);
        let thieves: Vec<_> = (0..=below(3)).map(|_| (1 + below(200) as u8, SIZES[below(5)])).collect();
        let (has_budget, limits) = (below(2) == 0, ([2, 100][below(2)], MAX_OPERATION));
        let is_proposed = (0..150).any(|round| {
            if round == 10 {
                // It stays behind the rest of its lane.
                flood(&mut pool, thieves[0].0, u64::MAX, SIZES[seed as usize % 5]);
                add_owners(&mut pool, SIZES[below(5)]);
            }
            for &(thief, size) in &thieves {
                for _ in 0..if size > LARGE_OPERATION { 1 } else { 20 } {
                    sent += u64::from(flood(&mut pool, thief, sent + 1, size));
                }
            }
            pool.budgets.available = has_budget.then(|| [0, 1, 300][below(3)]);
            pool.note_size(0);
            pool.forward();
            for bytes in pool.take(round, limits, Timestamp(0), |_| Standing::Past, |_, _| Timestamp(0)).operations {
                pool.executed(&Digest(*bytes.first_chunk().unwrap()), true);
            }
            round >= 10 && !pool.contains(&Digest::ZERO)
        });
        assert!(is_proposed, "seed {seed}: {thieves:?}, budget {has_budget}, {limits:?}");
    }
}

#[test]
fn many_full_lanes_leave_room_and_survive_an_epoch_change() {
    for size in [LARGE_OPERATION - 1, MAX_OPERATION] {
        let (mut pool, mut sent) = (pool(0), 0);
        for thief in 1..=40 {
            while flood(&mut pool, thief, sent + 1, size) {
                sent += 1;
            }
        }
        add_owners(&mut pool, MAX_OPERATION);
        pool.enter_epoch(Committee::new(4).unwrap(), Some(ReplicaId(0)), 0, |_, _| true);
        assert_eq!(pool.len() as u64, sent + 1);
    }
}

/// Fills the shared room, largest requests first.
fn filled() -> Pool {
    let (mut pool, mut sent) = (pool(0), 0);
    for size in [MAX_OPERATION, LARGE_OPERATION - 1, 100] {
        for thief in 1..=u8::MAX {
            while flood(&mut pool, thief, sent + 1, size) {
                sent += 1;
            }
        }
    }
    pool
}

#[test]
fn a_full_pool_has_a_reserve_and_is_inherited_whole() {
    let mut full = filled();
    let reserve = |pool: &mut Pool, number: u8, slot: u8| {
        let Kind::Operation { place, valid_until } = kind(1, Digest::ZERO) else { unreachable!() };
        let kind = Kind::Operation { valid_until, place: Place { chain: number.into(), ..place } };
        let slot = |pool: &Pool| Some(Digest([slot; 32])).filter(|it| pool.is_slot_free(it));
        pool.admit(Digest([number; 32]), vec![0; MAX_OPERATION].into(), kind, 0, None, slot).is_ok()
    };
    assert!(!flood(&mut full, 0, 0, 100));
    assert_eq!((0..100).filter(|at| reserve(&mut full, *at, *at)).count(), POOL_RESERVE_BYTES / MAX_OPERATION);

    let (mut next, bytes) = (pool(1).salted(Digest([1; 32])), full.bytes());
    next.inherit(full, 0, |_, _, _, _| true);
    assert_eq!(next.bytes(), bytes);
    next.executed(&Digest([3; 32]), true);
    assert_eq!([2, 3].map(|slot| reserve(&mut next, 200, slot)), [false, true]);
}

#[test]
fn direct_requests_of_one_signer_share_a_lane_in_order_of_arrival() {
    let mut pool = pool(0);
    let mut add = |signer, number: u16| {
        let place = Place { chain: DIRECT, sequence: 0, previous: Digest::ZERO, signer, needs_quota: false };
        let bytes = number.to_be_bytes().repeat(1024);
        pool.add(hash("direct", &[&bytes]), bytes.into(), Kind::Operation { valid_until: Timestamp(1000), place }, 0)
            .is_ok()
    };
    assert_eq!((1..1000).filter(|at| add(PublicKey([1; 32]), *at)).count(), MAX_TITLE_POOL_BYTES / 2048);
    assert!(add(OWNER, 0));
    let mut taken: Vec<_> = (0..2).flat_map(|round| take(&mut pool, round, 5000).operations).map(|it| it[1]).collect();
    taken.sort_unstable();
    assert_eq!(taken, [0, 1, 2, 3]);
}

#[test]
fn a_pipeline_of_several_signers_keeps_its_order_under_any_salt() {
    for salt in 0..20 {
        let mut pool = pool(0).salted(Digest([salt; 32]));
        for at in (0..6u8).rev() {
            let Kind::Operation { place, valid_until } = kind(at.into(), Digest([at; 32])) else { unreachable!() };
            let place = Place { signer: PublicKey([at % 3; 32]), ..place };
            pool.add(Digest([at + 1; 32]), [at].into(), Kind::Operation { valid_until, place }, 0).unwrap();
        }
        let mut order = Vec::new();
        for round in 0..6 {
            for bytes in take(&mut pool, round, 1000).operations {
                pool.seen(Digest([bytes[0] + 1; 32]), round);
                order.push(bytes[0]);
            }
        }
        assert_eq!(order, [0, 1, 2, 3, 4, 5]);
    }
}
