//! Dispatches the messages of peers. Expensive checks are limited for each peer ([`crate::peer_budget`]).

use crate::backpressure::lag::Report;
use crate::host::PayloadOf;
use crate::limits::COST_OF_FORWARDED_ENVELOPE;
use crate::pacing::probe::is_probe;
use crate::{Effect, Effects, Host, Replica};
use torrens_core::committee::ReplicaId;
use torrens_core::mutants::{Mutant, planted};
use torrens_order::{Order, VerifiedBlock, epoch_of, round_in_epoch};
use torrens_state::message::PeerMessage;
use torrens_state::{Epochal, Machine, envelope};

/// Changes when consensus keeps a new block.
fn held(order: &Order) -> (u64, usize) {
    (order.inserted(), order.suspended_blocks())
}

impl<H: Host> Replica<H> {
    /// Handles a message from an authenticated peer.
    pub fn receive(&mut self, from: ReplicaId, message: PeerMessage) -> Effects<H> {
        if self.is_over() {
            return Vec::new();
        }
        self.linked.insert(from);
        let (size, before) = (message.size(), held(&self.order));
        self.pacer.received(from, size);
        let effects = self.take(from, message);
        if held(&self.order) == before && self.sync.is_none() {
            self.peer_budgets.charge_useless(from, size);
        }
        effects
    }

    /// Whether `peer` has sent so much useless data that the shell should stop reading from it. Ask again after each tick.
    pub fn is_tired_of(&self, peer: ReplicaId) -> bool {
        !self.is_over() && self.peer_budgets.is_over_budget(peer)
    }

    fn take(&mut self, from: ReplicaId, message: PeerMessage) -> Effects<H> {
        match message {
            PeerMessage::Block(bytes) if self.sync.is_some() => self.sync_broadcast(from, bytes),
            PeerMessage::Blocks(blocks) if self.sync.is_some() => self.sync_blocks(from, &blocks),
            PeerMessage::Block(bytes) => self.receive_block(from, &bytes),
            PeerMessage::Blocks(blocks) => {
                let before = held(&self.order);
                let mut effects: Effects<H> = blocks.iter().flat_map(|bytes| self.receive_block(from, bytes)).collect();
                if self.pacer.answered(from, held(&self.order) != before) {
                    effects.extend(self.release_fetches());
                }
                let more = self.seat_of(from).map_or_else(Vec::new, |seat| self.order.fetched(seat));
                effects.extend(self.perform(more));
                effects
            }
            PeerMessage::Fetch { refs, above } => self.fetch_asked(from, &refs, above),
            PeerMessage::StartupQuery { nonce } => self.answer_startup(from, nonce),
            PeerMessage::StartupAnswer(bytes) => self.startup_answered(from, &bytes),
            PeerMessage::Awaits { round } if round_in_epoch(round) == 0 => {
                self.receive_epoch_notice(from, epoch_of(round))
            }
            PeerMessage::Awaits { round } => {
                if let Some(seat) = self.seat_of(from) {
                    self.order.awaited_by(seat, round);
                }
                Vec::new()
            }
            PeerMessage::Operation(bytes) => {
                let digest = H::digest(&bytes);
                let now = self.clock.max(self.machine.core().progress.agreed_time);
                self.forwarded(from, digest, 1, |machine| H::check_forwarded(machine, &bytes, now))
            }
            PeerMessage::Envelope(bytes) => {
                let digest = envelope::digest_of_bytes(&bytes);
                self.forwarded(from, digest, COST_OF_FORWARDED_ENVELOPE, |_| H::check_envelope(&bytes))
            }
            PeerMessage::HeadShare(_) | PeerMessage::Head(_) | PeerMessage::HeadQuery { .. }
                if !self.peer_budgets.may_check_head(from) =>
            {
                Vec::new()
            }
            PeerMessage::HeadShare(bytes) => self.heads.receive_share(from, &bytes),
            PeerMessage::Head(bytes) => {
                let own_height = self.machine.core().progress.height;
                self.heads.set_needs_witnesses(!self.may_depend_on(from));
                let mut effects = self.heads.receive_signed(from, &bytes, own_height);
                effects.extend(self.sync_if_far_behind());
                if effects.is_empty() && self.sync.is_none() && !self.order.is_behind() {
                    effects.extend(self.ask_for_what_is_signed(from, &bytes, own_height));
                }
                effects
            }
            PeerMessage::HeadQuery { height } => {
                let mut effects = self.heads.answer_in_turn(from, height);
                effects.extend(
                    (self.machine.epoch() > 0).then(|| Effect::Send { to: from, message: self.epoch_notice() }),
                );
                effects
            }
            PeerMessage::StateQuery { height, part } => {
                let is_kept = self.heads.checkpoint().is_some_and(|signed| height <= signed.head.height);
                let refusal = PeerMessage::StateRefusal { height };
                if is_kept {
                    vec![Effect::ServeState { to: from, height, part }]
                } else {
                    vec![Effect::Send { to: from, message: refusal }]
                }
            }
            PeerMessage::StateAnswer { height, part, bytes } => {
                self.drive_sync(|sync, peers| sync.receive(from, height, part, &bytes, peers))
            }
            PeerMessage::StateRefusal { height } if is_probe(height) => match Report::of_height(height) {
                Some(report) => self.receive_lag_report(from, report),
                None => self.receive_echo(from, height),
            },
            PeerMessage::StateRefusal { height } => self.drive_sync(|sync, peers| sync.refused(from, height, peers)),
            PeerMessage::Ceremony(bytes) => self.receive_recovery(from, &bytes),
        }
    }

    /// Fetches blocks if a signed head is ahead of this replica. In an idle cluster, nothing else reveals that a round
    /// is missing.
    fn ask_for_what_is_signed(&mut self, from: ReplicaId, head: &[u8], own_height: u64) -> Effects<H> {
        if !self.heads.was_checked(head, own_height) {
            return Vec::new();
        }
        let rest = self.seat_of(from).map_or_else(Vec::new, |seat| self.order.ask_for_rest(seat));
        self.perform(rest)
    }

    /// Verifies a block, unless its reference shows that it is useless or its sender has sent too many useless ones.
    fn receive_block(&mut self, from: ReplicaId, bytes: &[u8]) -> Effects<H> {
        // A correct peer may be in another epoch.
        let epoch = VerifiedBlock::peek_round(bytes).map(epoch_of);
        if epoch.is_some_and(|epoch| epoch != self.machine.epoch()) || self.heads.is_fenced() {
            return Vec::new();
        }
        let (seat, reference) = (self.seat_of(from), VerifiedBlock::peek(&self.public, bytes));
        let is_waived = reference.is_some_and(|reference| self.waive(from, &reference, bytes.len()));
        // Answers overlap with broadcasts, so known blocks are not verified again.
        if let Some(reference) = reference.filter(|_| !is_waived) {
            if !self.order.wants(&reference) {
                self.order.sent_again(seat.unwrap_or(reference.author), &reference);
                return Vec::new();
            }
            let suspended = self.order.suspended_bytes(reference.author);
            let throttled =
                self.peer_at(reference.author).filter(|author| !self.peer_budgets.admits_block_of(*author, suspended));
            // During catch-up, a block from another member's history may be all that its answer holds.
            let is_history = || seat.is_some_and(|seat| seat != reference.author) && self.order.is_behind();
            if let Some(author) = throttled.filter(|_| !self.order.is_needed(&reference) && !is_history()) {
                self.peer_budgets.mark_throttled(author);
                return Vec::new();
            }
        }
        if !self.peer_budgets.may_check(from) {
            return Vec::new();
        }
        match self.verifier.verify(&self.public, bytes) {
            Ok(block) if planted(Mutant::ShareJudgedOnArrival) && self.answers_unasked(&block) => {
                self.blame(block.author(), "an unsolicited signature share".into()).into_iter().collect()
            }
            Ok(block) => {
                let before = self.order.inserted();
                // A peer without a seat cannot vouch for a block, so the block is treated as sent by its author.
                let sender = seat.unwrap_or(block.author());
                let effects =
                    if is_waived { self.order.admit(sender, block) } else { self.order.receive(sender, block) };
                if self.order.inserted() > before && !is_waived {
                    self.peer_budgets.was_useful(from);
                }
                self.perform(effects)
            }
            Err(error) => vec![Effect::Fault { culprit: from, what: error.to_string() }],
        }
    }

    /// Whether the block has shares that the current state has not asked for. Only a mutant uses this.
    fn answers_unasked(&self, block: &VerifiedBlock) -> bool {
        let payload = PayloadOf::<H>::from_bytes(block.payload()).unwrap_or_default();
        let (scheduler, next) = (&self.machine.core().scheduler, self.machine.core().sealed.next());
        payload.shares.iter().any(|share| !scheduler.owes(block.author(), share.task, share.attempt))
            || payload.openings.iter().any(|opening| opening.ticket >= next)
    }
}
