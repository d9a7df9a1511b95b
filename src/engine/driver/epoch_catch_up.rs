//! How a replica reaches the closing commit of an epoch that its peers have left ([`super::handover`]).
//!
//! Within an epoch, a replica that has decided keeps proposing, and its blocks lead the others to the evidence. One that has
//! closed the epoch proposes nothing there. It sends a notice instead: at the close, at every tick until the new epoch has
//! signed a head, and with every answer to a head query, which each new link begins with.
//!
//! A replica asks the sender of a notice for the rest of its graph, at once and after each answer. The answer has the next rounds
//! and the sender's [closing blocks](torrens_order::Order::closing_blocks), whose history is fetched by digest as usual. No later
//! block references a closing block, so the bounds on twins could keep it out forever. They are therefore waived for such a
//! sender if it is a member, except for its own blocks. Each member gets [`MAX_WAIVED_BLOCKS`] and [`MAX_WAIVED_BYTES`] for a
//! whole transition.
//!
//! If the peers no longer have those blocks, the replica stops advancing, and syncs to a signed checkpoint after
//! [`CROSSING_PATIENCE`] ticks. Notices are unsigned and expire after as many ticks. A correct peer renews its notice with
//! each answer.

use std::collections::BTreeMap;

use crate::fetching::{BlocksAnswer, Found};
use crate::limits::{CROSSING_PATIENCE, MAX_WAIVED_BLOCKS, MAX_WAIVED_BYTES};
use crate::{Effect, Effects, Host, Replica};
use torrens_core::committee::ReplicaId;
use torrens_order::{BlockRef, epoch_of};
use torrens_state::message::PeerMessage;
use torrens_state::{Epochal, Machine};
use torrens_threshold::keys::KeyNumber;

#[derive(Default)]
pub(super) struct CatchUp {
    /// The peers that claim to be in a later epoch, with that epoch and the age of the notice in ticks.
    ahead: BTreeMap<ReplicaId, (u64, u32)>,
    /// The height at the last tick, and for how many ticks it has been below a signed checkpoint.
    stalled: (u64, u32),
    /// How often each peer was sent closing blocks.
    served: BTreeMap<ReplicaId, usize>,
    waivers: Waivers,
}

/// The blocks and bytes that were waived for each seat during one transition.
#[derive(Default)]
struct Waivers {
    transition: Option<KeyNumber>,
    used: BTreeMap<ReplicaId, (usize, usize)>,
}

impl Waivers {
    /// Charges `sender` for a block of `size` bytes, if it has that much left.
    fn grant(&mut self, transition: KeyNumber, sender: ReplicaId, size: usize) -> bool {
        if self.transition.replace(transition) != Some(transition) {
            self.used.clear();
        }
        let (blocks, bytes) = self.used.entry(sender).or_default();
        let is_granted = *blocks < MAX_WAIVED_BLOCKS && *bytes + size <= MAX_WAIVED_BYTES;
        if is_granted {
            (*blocks, *bytes) = (*blocks + 1, *bytes + size);
        }
        is_granted
    }
}

impl<H: Host> Replica<H> {
    pub(super) fn receive_epoch_notice(&mut self, from: ReplicaId, epoch: u64) -> Effects<H> {
        self.note_epoch_of(from, epoch);
        let is_new = epoch > self.machine.epoch() && self.catch_up.ahead.insert(from, (epoch, 0)).is_none();
        let is_due = is_new && self.sync.is_none() && self.pacer.fetches_closed_epoch(from);
        if is_due { vec![self.fetch_rest(from)] } else { Vec::new() }
    }

    fn fetch_rest(&self, to: ReplicaId) -> Effect<H::Notice> {
        Effect::Send { to, message: PeerMessage::Fetch { refs: Vec::new(), above: self.order.quorum_round() } }
    }

    /// Asks the peers that are ahead for their blocks. Call it at each tick.
    pub(super) fn fetch_from_those_ahead(&mut self) -> Effects<H> {
        let due: Vec<_> = self.catch_up.ahead.keys().filter(|peer| self.pacer.fetches_closed_epoch(**peer)).collect();
        due.into_iter().map(|peer| self.fetch_rest(*peer)).collect()
    }

    /// Queries the peers that were ahead, after this replica has closed an epoch. Until now it dropped their messages
    /// of the next epoch.
    pub(super) fn catch_up_on_close(&mut self) -> Effects<H> {
        let ask = |&peer: &ReplicaId| [self.fetch_rest(peer)].into_iter().chain(self.heads.offer_head(peer));
        let (effects, own) = (self.catch_up.ahead.keys().flat_map(ask).collect(), self.machine.epoch());
        self.catch_up.ahead.retain(|_, (epoch, _)| *epoch > own);
        effects
    }

    pub(super) fn catch_up_on_tick(&mut self) -> Effects<H> {
        self.catch_up.ahead.retain(|_, (_, age)| {
            *age += 1;
            *age <= CROSSING_PATIENCE
        });
        let mut effects: Effects<H> = self.catch_up.ahead.keys().flat_map(|&it| self.heads.offer_head(it)).collect();
        if self.heads.newest().map_or(0, |newest| newest.head.epoch) < self.machine.epoch() && !self.is_unproven() {
            effects.push(Effect::Broadcast(self.epoch_notice()));
        }
        let height = self.machine.core().progress.height;
        // An observer counts as unaided too, because it cannot make the members continue their rounds.
        let is_unaided = !self.catch_up.ahead.is_empty() || !self.is_voting();
        let signed = self.heads.ahead().copied().filter(|signed| is_unaided && signed.head.height > height);
        let (before, ticks) = self.catch_up.stalled;
        let ticks = if signed.is_some() && before == height { ticks + 1 } else { 0 };
        self.catch_up.stalled = (height, ticks % CROSSING_PATIENCE);
        if let Some(signed) = signed.filter(|_| ticks == CROSSING_PATIENCE) {
            effects.extend(self.begin_sync(signed));
        }
        effects
    }

    /// Grants a waiver if this block of `size` bytes may be one of the closing blocks of `from`, and needs one.
    pub(super) fn waive(&mut self, from: ReplicaId, block: &BlockRef, size: usize) -> bool {
        let sender = self.seat_of(from).filter(|&seat| seat != block.author && self.catch_up.ahead.contains_key(&from));
        let (Some(sender), Some(transition)) = (sender, &self.machine.core().epochs.transition) else { return false };
        let is_refused = |author| self.order.may_refuse(block) || !self.peer_budgets.accepts_payload_of(author);
        let is_needed = !self.order.knows(block) && self.peer_at(block.author).is_some_and(is_refused);
        is_needed && self.catch_up.waivers.grant(transition.key_entry, sender, size)
    }

    /// The closing blocks for a peer that asks for the rounds above `above`. One answer may not hold them all, so each
    /// answer starts one block further in the list.
    pub(super) fn closing_blocks(&mut self, to: ReplicaId, above: u64) -> Option<BlocksAnswer> {
        let mut blocks = self.order.closing_blocks().to_vec();
        blocks.retain(|block| epoch_of(block.round) == epoch_of(above));
        let served = self.catch_up.served.entry(to).or_default();
        let first = served.checked_rem(blocks.len())?;
        *served = first + 1;
        blocks.rotate_left(first);
        let named = blocks.into_iter().map(Found::Stored).collect();
        Some(BlocksAnswer::Named { chain: Vec::new(), recent: Vec::new(), named })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::MAX_PAYLOAD;

    #[test]
    fn waivers_are_limited_for_each_sender_until_the_next_transition() {
        let mut waivers = Waivers::default();
        let mut granted = |transition, sender, size| {
            (0..1000).filter(|_| waivers.grant(KeyNumber(transition), ReplicaId(sender), size)).count()
        };
        assert_eq!(granted(1, 0, 100), MAX_WAIVED_BLOCKS);
        assert_eq!(granted(1, 1, MAX_PAYLOAD), MAX_WAIVED_BYTES / MAX_PAYLOAD);
        assert_eq!((granted(1, 0, 1), granted(1, 1, 1)), (0, 0));
        assert_eq!(granted(2, 0, 100), MAX_WAIVED_BLOCKS);
    }
}
