//! Adds, removes and expires requests.
//!
//! The pool's size is capped in total, for each forwarding peer, and for each signer on each chain. Only a few mutually
//! exclusive requests are kept. Large requests leave room for small ones, and both leave a reserve. The host admits
//! requests to the reserve by naming slots, each of which holds one request.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::{Claims, Kind, Placement, Pool, PoolFull, Source, Waiting, rank};
use crate::limits::{
    BACKUP_ROUNDS, FORWARD_TICKS, HELD_TICKS, LARGE_OPERATION, MAX_FORWARDED_BYTES, MAX_HOLDING_BYTES, MAX_POOL_BYTES,
    MAX_RIVALS, MAX_TITLE_POOL_BYTES, POOL_RESERVE_BYTES, SHORT_LANE_BYTES,
};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::internal::POST_QUANTUM_BYTES;
use torrens_core::time::Timestamp;
use torrens_state::window::{is_too_early, last_time};

/// The part of the pool that can hold a request.
enum Room {
    Shared,
    Reserve,
}

impl<P: Placement> Pool<P> {
    /// Adds an admitted request from a client. `round` is the next round that this replica would propose.
    pub fn add(&mut self, digest: Digest, bytes: Arc<[u8]>, kind: Kind<P>, round: u64) -> Result<(), PoolFull> {
        self.admit(digest, bytes, kind, round, None, |_| None)
    }

    /// Adds an admitted request that `peer` forwarded, unless that exceeds the peer's quota.
    pub fn add_forwarded(&mut self, peer: ReplicaId, digest: Digest, bytes: Arc<[u8]>, kind: Kind<P>, round: u64) {
        _ = self.admit(digest, bytes, kind, round, Some(peer), |_| None);
    }

    /// Adds a request. If only the reserve has room, `slot` chooses a [free](Self::is_slot_free) slot in it.
    pub(crate) fn admit(
        &mut self,
        digest: Digest,
        bytes: Arc<[u8]>,
        kind: Kind<P>,
        round: u64,
        forwarder: Option<ReplicaId>,
        slot: impl FnOnce(&Self) -> Option<Digest>,
    ) -> Result<(), PoolFull> {
        if self.contains(&digest) {
            return Ok(());
        }
        let slot = match self.room_for(&kind, &bytes, forwarder)? {
            Room::Shared => None,
            Room::Reserve => Some(slot(self).ok_or(PoolFull)?),
        };
        self.insert(digest, bytes, kind, round, forwarder, slot);
        Ok(())
    }

    /// Unstable: whether no request occupies this slot of the reserve.
    #[doc(hidden)]
    pub fn is_slot_free(&self, slot: &Digest) -> bool {
        !self.slots.contains(slot)
    }

    /// Fills a new pool from an earlier one. `is_kept` also gets whether a peer forwarded the request. The limits
    /// are not checked again, because they depend on the order of arrival.
    pub(crate) fn inherit(&mut self, old: Self, round: u64, is_kept: impl Fn(&Digest, &Kind<P>, &[u8], bool) -> bool) {
        let Self { mut waiting, queue, .. } = old;
        // The queue preserves the order of arrival where that matters.
        let all = queue.into_iter().filter_map(|(_, digest)| waiting.remove_entry(&digest));
        for (digest, Waiting { bytes, kind, source, slot, .. }) in all {
            let peer = if let Source::Peer(peer) = source { Some(peer) } else { None };
            if !self.contains(&digest) && is_kept(&digest, &kind, &bytes, peer.is_some()) {
                self.insert(digest, bytes, kind, round, peer, slot);
            }
        }
    }

    fn is_large(kind: &Kind<P>, bytes: &[u8]) -> bool {
        match kind {
            Kind::Operation { .. } => P::size_for_pacing(bytes) >= LARGE_OPERATION,
            // Its signers are hidden, and may include a post-quantum one.
            Kind::Envelope { .. } => bytes.len() >= LARGE_OPERATION + POST_QUANTUM_BYTES,
        }
    }

    fn room_for(&self, kind: &Kind<P>, bytes: &[u8], forwarder: Option<ReplicaId>) -> Result<Room, PoolFull> {
        let size = bytes.len();
        let turn = kind.place().and_then(P::link).map(|link| (link.lane(&self.salt), link.sequence));
        let in_lane = turn.and_then(|(lane, _)| self.bytes_by_lane.get(&lane)).copied().unwrap_or_default();
        let has_rivals = turn.is_some_and(|turn| self.rivals.get(&turn) >= Some(&MAX_RIVALS));
        if self.bytes + size > MAX_POOL_BYTES || in_lane + size > MAX_TITLE_POOL_BYTES || has_rivals {
            return Err(PoolFull);
        }
        let shared =
            if Self::is_large(kind, bytes) { MAX_POOL_BYTES / 4 * 3 } else { MAX_POOL_BYTES - POOL_RESERVE_BYTES };
        // Once the pool is crowded, only short lanes may grow. Filling it then takes about a hundred lanes.
        let exceeds_share = in_lane >= SHORT_LANE_BYTES && self.bytes > MAX_HOLDING_BYTES
            || forwarder.is_some_and(|peer| self.bytes_by_peer[peer.index()] + size > MAX_FORWARDED_BYTES);
        Ok(if self.bytes + size > shared || exceeds_share { Room::Reserve } else { Room::Shared })
    }

    fn insert(
        &mut self,
        digest: Digest,
        bytes: Arc<[u8]>,
        kind: Kind<P>,
        round: u64,
        forwarder: Option<ReplicaId>,
        slot: Option<Digest>,
    ) {
        let (size, link, is_direct) = (bytes.len(), kind.place().and_then(P::link), kind.is_direct());
        let chained = link.filter(|_| !is_direct);
        self.arrivals += 1;
        let turn = match (link, &kind) {
            (Some(link), _) => (link.lane(&self.salt), if is_direct { self.arrivals } else { link.sequence }),
            (None, Kind::Envelope { .. }) => (Digest::ZERO, self.arrivals),
            (None, Kind::Operation { .. }) => (digest, 0),
        };
        let source = if let Some(peer) = forwarder {
            self.bytes_by_peer[peer.index()] += size;
            Source::Peer(peer)
        } else {
            self.has_unforwarded = true;
            Source::Client { next: self.tick + FORWARD_TICKS, backoff: FORWARD_TICKS }
        };
        let is_only_here = is_direct && forwarder.is_none();
        let rank = if is_only_here { 0 } else { self.replicas_ahead(&chained.map_or(digest, |link| link.chain)) };
        let waiting = Waiting {
            cost: kind.estimate(&bytes),
            is_large: Self::is_large(&kind, &bytes),
            bytes,
            kind,
            link,
            turn,
            from_round: round + rank * BACKUP_ROUNDS,
            was_deferred: false,
            held_until: self.tick + HELD_TICKS,
            spent: 0,
            slot,
            is_proposed: false,
            source,
        };
        self.slots.extend(slot);
        self.bytes += size;
        if let Some(lane) = waiting.lane() {
            *self.bytes_by_lane.entry(lane).or_default() += size;
        }
        if let Some(rivals) = waiting.rivals() {
            *self.rivals.entry(rivals).or_default() += 1;
        }
        match &waiting.kind {
            Kind::Operation { valid_until, place } => {
                self.next_expiry = self.next_expiry.min(last_time(*valid_until));
                if place.needs_quota() {
                    self.claims.entry(place.quota().clone()).or_default().all.insert(digest);
                }
            }
            Kind::Envelope { .. } => self.next_expiry = Timestamp(0),
        }
        self.queue.insert((waiting.turn, digest));
        self.waiting.insert(digest, waiting);
        self.is_idle = false;
    }

    /// How many replicas are expected to propose a request with this ranking before this replica does.
    fn replicas_ahead(&self, turn: &Digest) -> u64 {
        let Some(seat) = self.seat else { return 0 };
        let own = rank(&self.committee, turn, seat);
        own - self.budgets.exhausted.iter().filter(|&id| rank(&self.committee, turn, id) < own).count() as u64
    }

    pub(super) fn remove(&mut self, digest: &Digest) -> Option<Waiting<P>> {
        let waiting = self.waiting.remove(digest)?;
        let size = waiting.bytes.len();
        self.queue.remove(&(waiting.turn, *digest));
        self.large_due.take_if(|due| due == digest);
        self.bytes -= size;
        if let Some(slot) = &waiting.slot {
            self.slots.remove(slot);
        }
        if let Some(lane) = waiting.lane() {
            subtract(&mut self.bytes_by_lane, &lane, size);
        }
        if let Some(rivals) = waiting.rivals() {
            subtract(&mut self.rivals, &rivals, 1);
        }
        if let Source::Peer(peer) = waiting.source {
            self.bytes_by_peer[peer.index()] -= size;
        }
        if let Some(place) = waiting.kind.place()
            && let Some(Claims { all, proposed }) = self.claims.get_mut(place.quota())
        {
            all.remove(digest);
            proposed.remove(digest);
            if all.is_empty() {
                self.claims.remove(place.quota());
            }
        }
        Some(waiting)
    }

    /// Drops the requests whose bytes satisfy `condition`.
    pub fn drop_if(&mut self, condition: impl Fn(&[u8]) -> bool) {
        let dropped = self.waiting.iter().filter(|(_, waiting)| condition(&waiting.bytes));
        for digest in dropped.map(|(digest, _)| *digest).collect::<Vec<_>>() {
            self.remove(&digest);
        }
    }

    /// Drops the requests that can no longer have an outcome, and forgets the blocks below the round `horizon`.
    pub fn expire(&mut self, now: Timestamp, horizon: u64) {
        self.in_dag.retain(|_, last| *last >= horizon);
        if now < self.next_expiry {
            return;
        }
        self.next_expiry = Timestamp(u64::MAX);
        let mut expired = Vec::new();
        for (digest, waiting) in &mut self.waiting {
            match last_time(waiting.kind.valid_until(now)) {
                last if now > last => expired.push(*digest),
                last => self.next_expiry = self.next_expiry.min(last),
            }
        }
        for digest in expired {
            self.remove(&digest);
        }
    }

    /// Drops the requests that are too early at `now`, to which consensus time was set back. They would keep rounds running.
    pub fn rewind(&mut self, now: Timestamp) {
        let is_early = |waiting: &mut Waiting<P>| match &mut waiting.kind {
            Kind::Operation { valid_until, .. } => valid_until.0 < u64::MAX && is_too_early(*valid_until, now),
            Kind::Envelope { seen_at } => {
                *seen_at = None;
                false
            }
        };
        let early = self.waiting.iter_mut().filter_map(|(digest, waiting)| is_early(waiting).then_some(*digest));
        for digest in early.collect::<Vec<_>>() {
            self.remove(&digest);
        }
        self.next_expiry = Timestamp(0);
        self.room_from = self.room_from.min(now);
    }
}

fn subtract<K: Ord>(counts: &mut BTreeMap<K, usize>, key: &K, count: usize) {
    if let Some(counted) = counts.get_mut(key) {
        *counted -= count;
        if *counted == 0 {
            counts.remove(key);
        }
    }
}
