//! The handover from one epoch to the next.
//!
//! The state machine decides which commit closes epoch e ([`torrens_state::epochs`]). A replica that executes
//! it follows these rules:
//!
//! 1. **Close.** It discards the later commits of that graph. It writes the closing state, a cursor at the base of the next
//!    graph and the names of its last blocks in one batch. It never again proposes or answers a start-up question in e.
//! 2. **Sign.** When that batch is durable, it sends its share of the *closing checkpoint*, made with its share of epoch e.
//! 3. **Observe.** It follows the next graph at once, in memory. With a seat and that epoch's credentials, it also takes part
//!    in the start-up rule ([`torrens_order::startup`]), while the checkpoint is being signed.
//! 4. **Enter.** It proposes only with proof that the closing checkpoint is signed: that signature, a later signed head, or a
//!    commit of the next graph.
//! 5. **Erase.** It keeps its shares of e until it has a head signed in e + 1 ([`super::shares`]). A member that leaves may
//!    stop then.
//!
//! A restart needs no other record. The batch of rule 1 leaves the replica either in e before the close, or in e + 1. State
//! sync to the closing checkpoint gives the same state. The pause costs one disk sync, the exchange of shares, and the first
//! wave of the new graph. None of these waits for a tick or reloads the state.
//!
//! # Safety
//!
//! Each epoch has at most as many faulty members as its structure tolerates. A member that lost its disk counts as faulty
//! until its gap block is ordered.
//!
//! *One history.* Correct replicas execute the same commits of e and therefore close at the same one. They differ in how many
//! later commits the same input produced, which is why rule 1 discards them. Their operations are still in the pools and are
//! proposed again. Commits of e + 1 come from one graph, whose members and coin follow from the closing state.
//!
//! *No equivocation across the change.* The own record is a single round, and a record below the base of e + 1 is taken to mean
//! that the replica has not proposed in e + 1. That would be false if a replica proposed in e + 1, lost its disk, synced to a
//! state of e, and got a new record by proposing there. By rule 4, a quorum of e had signed the closing checkpoint before the
//! loss. By rules 1 and 2, its correct members answer no question in e afterwards, even after a restart. The replica therefore
//! gets no quorum of answers, and its record stays lost until it passes the start-up rule in e + 1. A replica that keeps its
//! record but gives up its state only observes the epochs before that of the record.
//!
//! Where a structure is not a threshold, Byzantine replicas can combine a signature from as many members as the smallest quorum
//! has, even if these form no quorum ([`torrens_core::crypto::bls::heads`]). A disk that is lost in that short period counts as
//! rolled back in e + 1.
//!
//! # Liveness
//!
//! *All correct members of e close.* Rounds continue until one of them does. That one proposes no more, so the others may lack
//! both a quorum and the blocks that decided the commit, which a Byzantine member may have shown to it alone. It therefore
//! announces its epoch and serves those blocks from its store ([`super::epoch_catch_up`]).
//!
//! *The checkpoint is signed.* The correct members of e form a quorum. No correct member proposes in e + 1 before the signature
//! exists, so no head of e + 1 does, and by rule 5 none has erased its share or left. Shares are made again after a restart and
//! offered at every tick and on every new link.
//!
//! *The next epoch starts.* The machine closes only when a quorum of the next members have stored their shares; the others
//! recover theirs from those over peer links. Each crosses by blocks or syncs to a checkpoint. All have intact records below
//! the base or count as faulty, so the start-up rule ends as after a power failure. The first head of the epoch is due without
//! any operation. Its signers have the state on disk, so those that leave are no longer needed.
//!
//! The `handover_model` test of `torrens_order` checks these rules under all schedules, and finds the failures of broken ones.

use std::sync::Arc;

use rand_core::RngCore;

use crate::executing::stored;
use crate::pool::Kind;
use crate::{Effect, Effects, Host, Replica};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::bls::{HeadSecret, SealingSecret};
use torrens_core::crypto::coin::CoinSecret;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::internal::{FixedBug, MemberSecret};
use torrens_order::{self as order, Order, OrderPublic, Recovered, base_round, epoch_of};
use torrens_state::epochs::HeadKeyChain;
use torrens_state::membership::Membership;
use torrens_state::message::PeerMessage;
use torrens_state::rosters::Rosters;
use torrens_state::statement::is_statement;
use torrens_state::{Epochal, Machine};
use torrens_store::Batch;

/// This replica's shares of the current epoch's keys, apart from that of the state root key.
pub(super) struct Credentials {
    /// A copy of the share that consensus uses, for the coins of threshold ECDSA.
    pub coin: CoinSecret,
    pub sealing: SealingSecret,
}

impl<H: Host> Replica<H> {
    pub fn peer_id(&self) -> ReplicaId {
        self.peer_id
    }

    /// This replica's seat in the epoch of [`Self::machine`].
    pub fn seat(&self) -> Option<ReplicaId> {
        self.seat
    }

    /// The parameters of consensus in the epoch of [`Self::machine`].
    pub fn order_public(&self) -> &Arc<OrderPublic> {
        &self.public
    }

    /// Whether this replica has a seat and credentials. Otherwise it is an observer.
    pub fn is_voting(&self) -> bool {
        self.voter().is_some()
    }

    /// Whether this replica has closed an epoch, but lacks proof that the closing checkpoint is signed.
    ///
    /// In a post-quantum cluster, the same holds after a recovery decision. Its approvals can be forged, so only the checkpoint
    /// shows that a quorum has applied this one.
    pub fn is_entering(&self) -> bool {
        let progress = self.machine.core().progress;
        let is_at_decision = !self.machine.membership().rosters.is_empty()
            && progress.round == base_round(self.machine.epoch())
            && !FixedBug::DecisionUnattested.is_planted();
        (self.is_at_close() || is_at_decision) && self.heads.signed_height() < progress.height
    }

    /// Accepts state roots under these keys, which the caller has verified. A replica that is several epochs behind needs
    /// them to sync.
    pub fn trust_head_keys(&mut self, chain: HeadKeyChain) {
        if self.learn_head_keys(&chain) {
            self.queued.extend(self.linked.iter().flat_map(|peer| self.heads.offer_head(peer)));
        }
    }

    /// Like [`Self::trust_head_keys`], for a membership that the caller has verified. A kernel of its members can also vouch
    /// for a checkpoint under a replaced key.
    pub fn trust_membership(&mut self, membership: &Membership) {
        self.trust_head_keys(membership.head_keys.clone());
        self.trust_rosters(&membership.rosters);
        self.watch_membership(membership);
        if let Some(committee) = &membership.committee {
            let peers = membership.members.iter().map(|member| member.peer_id);
            self.heads.set_witnesses(membership.epoch, committee, peers);
        }
        self.fence.trust(membership);
        self.update_floor();
    }

    /// Trusts `chain`, and returns whether it has a key that was unknown. Abandons a state sync that relies on a
    /// replaced key.
    pub(super) fn learn_head_keys(&mut self, chain: &HeadKeyChain) -> bool {
        let is_new = self.heads.trust(chain);
        if is_new {
            self.abandon_untrusted_sync();
        }
        is_new
    }

    /// Unstable: the part of [`Self::trust_membership`] that concerns the rosters.
    #[doc(hidden)]
    pub fn trust_rosters(&mut self, rosters: &Rosters) {
        if self.heads.trust_rosters(rosters) {
            self.abandon_untrusted_sync();
            self.queued.extend(self.linked.iter().flat_map(|peer| self.heads.offer_head(peer)));
        }
    }

    fn abandon_untrusted_sync(&mut self) {
        if self.sync.take_if(|sync| !self.heads.still_trusts(sync.signed())).is_some() {
            // The members' blocks were dropped during the sync.
            self.peer_budgets.mark_dropped(self.other_members().collect());
        }
    }

    /// Whether the last commit closed an epoch.
    pub(crate) fn is_at_close(&self) -> bool {
        let progress = self.machine.core().progress;
        epoch_of(progress.round) < self.machine.epoch() && self.order.height() == progress.height
    }

    /// This replica's seat, if it votes.
    pub(crate) fn voter(&self) -> Option<ReplicaId> {
        self.seat.filter(|_| self.credentials.is_some() && self.startup.is_some())
    }

    /// The id under which this replica makes statements.
    pub(crate) fn speaker(&self) -> Option<ReplicaId> {
        self.machine.membership().speaker_of(self.peer_id)
    }

    /// The peer id of the member in this seat.
    pub(crate) fn peer_at(&self, seat: ReplicaId) -> Option<ReplicaId> {
        self.members.get(seat.index()).copied()
    }

    pub(crate) fn seat_of(&self, peer: ReplicaId) -> Option<ReplicaId> {
        self.public.committee.ids().find(|&seat| self.peer_at(seat) == Some(peer))
    }

    /// The peer ids of the other members.
    pub(crate) fn other_members(&self) -> impl Iterator<Item = ReplicaId> {
        self.members.iter().copied().filter(|&peer| peer != self.peer_id)
    }

    /// This replica's block key, if it has the one that the membership lists.
    pub(crate) fn block_key(&self) -> Option<&SecretKey> {
        let listed = self.machine.membership().peer(self.peer_id)?.block_key;
        (self.identity.public() == listed).then_some(&self.identity)
    }

    pub(crate) fn set_block_key(&mut self, key: SecretKey) {
        self.identity = Arc::new(key.countersigned_by(Arc::clone(&self.member_secret)));
    }

    /// This replica's post-quantum key, if the current epoch needs it.
    pub(crate) fn countersigner(&self) -> Option<&MemberSecret> {
        (!self.machine.membership().rosters.is_empty()).then_some(&self.member_secret)
    }

    pub(crate) fn has_credentials(&self) -> bool {
        self.credentials.is_some()
    }

    pub(crate) fn head_secret(&self) -> Option<&HeadSecret> {
        self.heads.keyring().current.own.as_ref()?.secret()
    }

    pub(crate) fn sealing_secret(&self) -> Option<&SealingSecret> {
        self.credentials.as_ref().map(|credentials| &credentials.sealing)
    }

    /// Starts voting with these shares of the current epoch. The block key must have been set.
    pub(crate) fn set_credentials(&mut self, coin: CoinSecret, head: HeadSecret, sealing: SealingSecret) {
        let released = self.heads.set_secret(self.machine.epoch(), head);
        self.queued.extend(released);
        self.start_voting(coin, sealing);
    }

    pub(super) fn start_voting(&mut self, coin: CoinSecret, sealing: SealingSecret) {
        let copy = CoinSecret::from_bytes(&coin.to_bytes()).expect("its own encoding");
        self.credentials = Some(Credentials { coin: copy, sealing });
        self.order.set_keys(Arc::clone(&self.identity), coin);
        self.ask_open_assignments();
        for (asker, nonce) in std::mem::take(&mut self.questions) {
            let answer = self.startup_answer(asker, nonce);
            self.queued.extend(answer);
        }
    }

    /// Whether this replica should sign the closing checkpoint, but has not reloaded its share since a restart.
    pub(crate) fn needs_closing_share(&self) -> bool {
        let signers = self.heads.keyring().previous.as_ref();
        self.is_entering() && signers.is_some_and(|it| it.own.is_none() && it.seat_of(self.peer_id).is_some())
    }

    /// Sets this replica's share of the previous epoch's state root key.
    pub(crate) fn set_closing_share(&mut self, head: HeadSecret) {
        let released = self.heads.set_secret(self.machine.epoch().saturating_sub(1), head);
        self.queued.extend(released);
    }

    /// Whether this replica's state is recent enough to base a statement on, and it has the key to sign one.
    pub(crate) fn can_make_statements(&self) -> bool {
        let is_current = (self.started || !self.is_voting()) && !self.order.is_behind() && !self.is_unproven();
        let may_speak = self.speaker().is_some_and(|speaker| !self.machine.core().epochs.is_rejoining(speaker));
        is_current && !self.is_entering() && may_speak && self.block_key().is_some()
    }

    /// Begins the start-up rule in the current graph, if this replica may ever propose in it.
    pub(super) fn begin_startup(&mut self) {
        let mut nonce = [0; 32];
        self.rng.fill_bytes(&mut nonce);
        let seat = seat_in_order(self.seat, self.own_last, self.machine.epoch());
        self.startup = seat.map(|_| self.order.begin_start(self.own_last, nonce));
        self.started = false;
    }

    /// Converts a consensus effect that follows the closing commit in the same input. Only writes and faults are kept.
    pub(super) fn perform_after_close(&self, effect: order::Effect) -> Option<Effect<H::Notice>> {
        match effect {
            order::Effect::Store(block) => {
                Some(Effect::Write(Batch { blocks: vec![stored(&block)], ..Batch::default() }))
            }
            order::Effect::Keep(rows) => Some(Effect::Write(Batch { rows, ..Batch::default() })),
            order::Effect::Fault(fault) => self.blame(fault.culprit(), fault.to_string()),
            _ => None,
        }
    }

    /// Follows the machine into the next epoch, whose graph starts from `start`.
    pub(super) fn enter_next_graph(&mut self, start: Recovered) -> Effects<H> {
        self.credentials = None;
        self.signer.enter_epoch(self.machine.membership().seat_of(self.peer_id));
        // A sealing key is replaced only together with the state root key.
        let keeps_sealing_key = !self.heads.enter_epoch(&self.machine);
        self.start_graph(start, keeps_sealing_key)
    }

    /// Replaces consensus with that of the machine's epoch.
    pub(super) fn start_graph(&mut self, start: Recovered, keeps_sealing_key: bool) -> Effects<H> {
        let membership = self.machine.membership();
        self.seat = membership.seat_of(self.peer_id);
        self.members = membership.members.iter().map(|member| member.peer_id).collect();
        self.public = Arc::new((self.tuning)(self.machine.order_public()));
        let seat = seat_in_order(self.seat, self.own_last, self.machine.epoch());
        // A graph without blocks has no effects.
        (self.order, _) = Order::observing(Arc::clone(&self.public), seat, start);
        self.begin_startup();
        if self.speaks_at_once && self.own_last.is_none() {
            self.speak_at_once();
        }
        self.update_floor();
        let is_kept = |kind: &Kind<H::Place>, bytes: &[u8]| outlasts_epoch(kind, bytes, keeps_sealing_key);
        self.pool.enter_epoch(self.public.committee.clone(), self.seat, self.order.base() + 1, is_kept);
        self.pool.set_budget(H::budgets(&self.machine, self.seat));
        self.peer_budgets.clear_payload_charges();
        self.asked.clear();
        self.asked_rsa.clear();
        self.outbox.clear();
        self.heard.clear();
        self.given.clear();
        self.held_back = false;

        let height = self.machine.core().progress.height;
        let mut effects = vec![Effect::Sync { height }, Effect::Broadcast(self.epoch_notice())];
        effects.extend(self.other_members().filter_map(|peer| self.ask_startup(peer)));
        effects.extend(self.catch_up_on_close());
        effects
    }

    /// The message which announces that this replica has closed all earlier epochs. It reuses `Awaits`, which never
    /// names a base round otherwise.
    pub(super) fn epoch_notice(&self) -> PeerMessage {
        PeerMessage::Awaits { round: self.order.base() }
    }
}

/// The seat under which a replica takes part in the graph of `epoch`: none, if it has proposed in a later one.
pub(super) fn seat_in_order(seat: Option<ReplicaId>, own_last: Option<u64>, epoch: u64) -> Option<ReplicaId> {
    seat.filter(|_| own_last.is_none_or(|round| epoch_of(round) <= epoch))
}

/// Whether a pending request can be proposed in a later epoch. A statement names its speaker, whose id and key may change.
pub(super) fn outlasts_epoch<P>(kind: &Kind<P>, bytes: &[u8], keeps_sealing_key: bool) -> bool {
    match kind {
        Kind::Operation { .. } => !is_statement(bytes),
        Kind::Envelope { .. } => keeps_sealing_key,
    }
}
