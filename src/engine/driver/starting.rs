//! Launches a replica, and runs the start-up rule ([`torrens_order::startup`]).

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use rand_chacha::ChaCha20Rng;

use crate::backpressure::Backpressure;
use crate::deciding::Deciding;
use crate::epoch_catch_up::CatchUp;
use crate::handover::{outlasts_epoch, seat_in_order};
use crate::heads::{HeadSigning, Heads, Keyring};
use crate::host::LabelOf;
use crate::limits::{MAX_REPLICAS, MAX_STARTUP_ANSWER};
use crate::lost_history::Fence;
use crate::pacing::Pacer;
use crate::peer_budget::PeerBudgets;
use crate::pool::Pool;
use crate::recovery::Recovery;
use crate::shares::Keeper;
use crate::sync::Sync;
use crate::sync_control::FarBehind;
use crate::{Effect, Effects, Host, Replica};
use torrens_core::codec;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::bls::SealingSecret;
use torrens_core::crypto::coin::CoinSecret;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::internal::{Countersignature, FixedBug, MemberSecret, decode_with, encode_with};
use torrens_core::time::Timestamp;
use torrens_order::startup::{Answer, AnswerFault, Question, Startup};
use torrens_order::{Order, OrderPublic, Verifier};
use torrens_state::message::PeerMessage;
use torrens_state::{Epochal, Machine};
use torrens_threshold::Signer;
use torrens_threshold::keygen::{Purpose, Stage};

/// Why a replica does not take part in consensus yet. Until it does, it counts as one of the tolerated failures.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Absence {
    #[error("this replica is syncing state from its peers. Do not stop or restart another replica until it finishes")]
    Copying,
    #[error(
        "this replica is asking its peers for its own latest blocks, and too few have replied. Do not stop or restart \
         another replica until they have, unless the cluster has lost its quorum for good"
    )]
    Asking,
    #[error(
        "this replica's disk was lost or rolled back: it rejoins consensus when its peers reach round {0}. Do not \
         stop or restart another replica until then. If this persists with all available replicas up, more disks failed \
         at once than the cluster tolerates"
    )]
    Waiting(u64),
    #[error(
        "this replica has caught up and is rejoining consensus, which is complete when the cluster commits one of its \
         new blocks. Do not stop or restart another replica until then"
    )]
    Returning,
}

/// The members that a starting replica waits for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct StartupWait {
    /// The peer ids of the members whose replies or blocks are missing. Any that complete a quorum suffice.
    pub peers: ReplicaSet,
    /// Whether its database was lost or restored. It then needs a quorum of other members that kept theirs.
    pub has_lost_blocks: bool,
}

/// Adjusts the parameters of consensus in every epoch. Only tests and simulations change any.
pub type Tuning = Arc<dyn Fn(OrderPublic) -> OrderPublic + Send + std::marker::Sync>;

/// The standard parameters of consensus.
pub fn untuned() -> Tuning {
    Arc::new(|public| public)
}

/// A tuning that returns `first` for epoch 0, and applies its settings to later epochs.
pub fn tuning_like(first: Arc<OrderPublic>) -> Tuning {
    Arc::new(move |public| {
        let OrderPublic { epoch, wave, leaders_per_round, depth, .. } = *first;
        match public.epoch {
            0 => OrderPublic::clone(&first),
            later => OrderPublic { epoch: epoch.saturating_add(later), wave, leaders_per_round, depth, ..public },
        }
    })
}

/// What a member, a newcomer or another observer starts from, in any epoch. Secrets of later epochs come from the share store
/// ([`Replica::tend_keys`]).
pub struct Launch<H: Host> {
    pub host: H,
    /// Must be below [`MAX_REPLICAS`].
    pub peer_id: ReplicaId,
    pub recovery: Recovery<H::Machine>,
    pub tuning: Tuning,
    /// The replica's first block key.
    pub identity: SecretKey,
    pub founding: Option<FoundingShares>,
    /// The signer, with the founding shares of signing keys if there are any.
    pub signer: Signer<LabelOf<H>>,
    /// Milliseconds between signed state roots while the state changes.
    pub head_interval_ms: u64,
    pub far_behind: FarBehind,
    /// Nonce commitments to keep ready, normally [`NONCES_AHEAD`](crate::limits::NONCES_AHEAD).
    pub nonces_ahead: usize,
    /// Verifies the blocks of peers, normally [`VerifyEach`](torrens_order::VerifyEach).
    pub verifier: Arc<dyn Verifier>,
    pub rng: ChaCha20Rng,
}

/// A founder's shares, which are valid until the first resharing.
pub struct FoundingShares {
    pub coin: CoinSecret,
    pub sealing: SealingSecret,
    pub head: Box<dyn HeadSigning>,
}

impl<H: Host> Replica<H> {
    /// Starts a replica, which proposes nothing until the start-up rule allows. The effects execute the commits that were
    /// ordered but not yet stored as executed.
    pub fn launch(launch: Launch<H>) -> (Self, Effects<H>) {
        let Launch { peer_id, recovery, tuning, mut signer, far_behind, nonces_ahead, verifier, rng, .. } = launch;
        let Recovery { mut machine, order: mut recovered, own_last, forgot, mut heads, staged, .. } = recovery;
        // The process enrols before its first commit.
        let allows_bursts = machine.allows_enrolment_bursts();
        machine.core_mut().scheduler.set_ecdsa_enrolment_bursts(allows_bursts);
        let (epoch, seat) = (machine.epoch(), machine.membership().seat_of(peer_id));
        let public = Arc::new(tuning(machine.order_public()));
        let deciding = Deciding::new(&recovered.decisions);
        let attestations = std::mem::take(&mut recovered.attestations);
        let member_secret = launch.identity.member_secret().cloned();
        let member_secret = member_secret.unwrap_or_else(|| Arc::new(MemberSecret::of(&launch.identity)));
        let (order, effects) = Order::observing(Arc::clone(&public), seat_in_order(seat, own_last, epoch), recovered);
        let is_reshared = machine.membership().committee.is_some();
        if is_reshared {
            signer.enter_epoch(seat);
        }
        let salt = hash("torrens pool salt", &[&rng.get_seed()]);
        let mut pool = Pool::with_seat(public.committee.clone(), seat).salted(salt);
        pool.set_budget(H::budgets(&machine, seat));
        let (mut keyring, mut founding) = (Keyring::of(&machine), None);
        if let Some(FoundingShares { coin, sealing, head }) = launch.founding
            && machine.core().keys.sharing(Stage::Previous, &Purpose::Heads).is_none()
            && let Some(founders) = keyring.signers_mut(epoch.saturating_sub(is_reshared.into()))
            && founders.seat_of(peer_id).is_some()
        {
            founders.own = Some(head);
            founding = (!is_reshared).then_some((coin, sealing));
        }
        // A state sync leaves no copy for peers, and a crash can interrupt one.
        let mut kept: Effects<H> =
            heads.exact_checkpoint().map(|height| Effect::KeepCopy { height }).into_iter().collect();
        let mut heads = Heads::new(peer_id, public.network, keyring, launch.head_interval_ms, heads);
        heads.load_attestations(Arc::clone(&member_secret), &machine.membership().rosters, &attestations);
        let sync = staged.map(|staged| Sync::resume(peer_id, staged));
        let sync = sync.filter(|sync| !heads.is_under_replaced_key(sync.signed()));
        kept.extend(sync.as_ref().and_then(|sync| heads.keep_for_sync(*sync.signed())));
        let compared_at = machine.core().progress.height;
        let mut replica = Self {
            host: launch.host,
            peer_id,
            seat,
            members: machine.membership().members.iter().map(|member| member.peer_id).collect(),
            linked: ReplicaSet::EMPTY,
            tuning,
            public,
            order,
            own_last,
            startup: None,
            speaks_at_once: false,
            questions: BTreeMap::new(),
            started: false,
            catch_up: CatchUp::default(),
            deciding,
            fence: Fence::default(),
            queued: Vec::new(),
            machine,
            heads,
            sync,
            forgot,
            covers: None,
            far_behind,
            signer,
            credentials: None,
            keeper: Keeper::default(),
            identity: Arc::new(launch.identity.countersigned_by(Arc::clone(&member_secret))),
            member_secret,
            statements: BTreeMap::new(),
            pool,
            asked: VecDeque::new(),
            asked_rsa: VecDeque::new(),
            is_computing: false,
            outbox: Vec::new(),
            heard: Vec::new(),
            given: BTreeMap::new(),
            nonces_ahead,
            verifier,
            rng,
            held_back: false,
            compared_at,
            ahead: 0,
            clock: Timestamp::default(),
            peer_budgets: PeerBudgets::new(MAX_REPLICAS),
            pacer: Pacer::default(),
            backpressure: Backpressure::default(),
            round_at_tick: None,
            is_outdated: false,
            is_retired: false,
            recorded: None,
        };
        replica.update_floor();
        replica.begin_startup();
        if let Some((coin, sealing)) = founding {
            replica.start_voting(coin, sealing);
        }
        for block in replica.order.unordered().cloned().collect::<Vec<_>>() {
            replica.note_operations(&block);
        }
        let height = replica.machine.core().progress.height;
        let is_signed = replica.heads.checkpoint().is_some_and(|signed| signed.head.height == height);
        if is_signed || replica.is_at_close() {
            // The members' blocks may have been dropped during a sync, and an idle cluster sends no more.
            replica.peer_budgets.mark_dropped(replica.other_members().collect());
        }
        kept.extend(replica.perform(effects));
        // The previous process may have owed shares. If all replicas crashed at once, no other would provide them.
        replica.ask_open_assignments();
        (replica, kept)
    }

    /// Why this replica does not take part in consensus yet, if it is a member or is syncing state.
    pub fn absence(&self) -> Option<Absence> {
        if self.sync.is_some() || self.heads.is_fenced() || self.superseded_by().is_some() {
            return Some(Absence::Copying);
        }
        self.seat?;
        let waiting = || self.order.awaits().map(Absence::Waiting);
        let returning = || self.order.is_gap_open().then_some(Absence::Returning);
        if self.started { waiting().or_else(returning) } else { Some(Absence::Asking) }
    }

    /// Unstable: whether the state may lack changes that this replica once confirmed. Quorum reads rely on a replica never
    /// going back, so it must not answer them until this is false.
    #[doc(hidden)]
    pub fn may_have_forgotten(&self) -> bool {
        // The replacement of a damaged state keeps the own record, but not the parents of that block.
        let lacks_own_history = self.own_last.is_none_or(|round| round > self.order.quorum_round() + 1);
        let is_rolled_back = self.startup.as_ref().is_some_and(|startup| !self.order.may_answer_start(startup));
        // The gap block is ordered after every commit from before the loss.
        let is_returning = self.order.awaits().is_some() || self.order.is_gap_open();
        lacks_own_history || is_rolled_back || is_returning || self.is_unproven() || self.is_fenced()
    }

    /// The members that this replica waits for, during [`Absence::Asking`] and [`Absence::Waiting`].
    pub fn startup_wait(&self) -> Option<StartupWait> {
        let startup = self.startup.as_ref().filter(|_| self.sync.is_none())?;
        let peers: ReplicaSet =
            self.order.awaited_at_start(startup).iter().filter_map(|seat| self.peer_at(seat)).collect();
        (!peers.is_empty()).then(|| StartupWait { peers, has_lost_blocks: startup.has_lost_blocks() })
    }

    /// Skips the start-up rule, at the risk of equivocation: [`Startup::speak_at_once`]. This has no effect once the
    /// machine [recovers by decision](Machine::recovers_by_decision).
    pub fn speak_at_once(&mut self) {
        if self.machine.recovers_by_decision() {
            return;
        }
        self.speaks_at_once = true;
        self.startup.iter_mut().for_each(Startup::speak_at_once);
    }

    /// Unstable: erases the nonces, presignatures and signing shares of a replica that will never be advanced again.
    #[doc(hidden)]
    pub fn erase_signing_state(&mut self) {
        self.signer = Signer::new(ReplicaId(0), 0, BTreeMap::new(), None);
        self.outbox.clear();
    }

    /// Unstable: drops the pending requests, so that the next replica does not [inherit](Self::inherit) one that causes a
    /// panic.
    #[doc(hidden)]
    pub fn clear_pool(&mut self) {
        self.pool = Pool::with_seat(self.public.committee.clone(), self.seat);
    }

    /// Takes over the pending requests of clients, and the host's state, from the replica that this one replaces after
    /// state sync.
    pub fn inherit(&mut self, before: Self) -> Effects<H> {
        self.learn_head_keys(&before.heads.keyring().chain);
        self.heads.trust_rosters(before.heads.trusted_rosters());
        self.heads.inherit_witnesses(before.heads);
        self.fence = before.fence.inherited();
        self.backpressure.lag = before.backpressure.lag;
        // The links stayed up while blocks were dropped, so no peer sends its last one at once.
        self.peer_budgets.mark_dropped(self.other_members().collect());
        self.update_floor();
        let is_same_epoch = before.machine.epoch() == self.machine.epoch();
        let keeps_sealing_key = before.machine.membership().sealing_key == self.machine.membership().sealing_key;
        let round = self.order.own_last_round() + 1;
        self.pool.inherit(before.pool, round, |digest, kind, bytes, is_forwarded| {
            let is_valid = is_same_epoch || outlasts_epoch(kind, bytes, keeps_sealing_key);
            !is_forwarded && is_valid && !self.machine.knows(digest) && !self.machine.core().sealed.has(digest)
        });
        self.host.inherit(&self.machine, before.host).into_iter().map(Effect::Notice).collect()
    }

    /// Whether the answer of `peer` to the start-up question is missing.
    fn is_unanswered(&self, peer: ReplicaId) -> bool {
        self.startup.as_ref().zip(self.seat_of(peer)).is_some_and(|(startup, seat)| startup.unanswered().contains(seat))
    }

    /// Asks a peer the start-up question, if its answer is still missing.
    pub(super) fn ask_startup(&self, peer: ReplicaId) -> Option<Effect<H::Notice>> {
        let startup = self.startup.as_ref().filter(|_| self.is_unanswered(peer))?;
        Some(Effect::Send { to: peer, message: PeerMessage::StartupQuery { nonce: startup.question().nonce } })
    }

    pub(super) fn answer_startup(&mut self, asker: ReplicaId, nonce: [u8; 32]) -> Effects<H> {
        self.questions.insert(asker, nonce);
        if !self.peer_budgets.may_answer_startup(asker) {
            return Vec::new();
        }
        self.startup_answer(asker, nonce).into_iter().collect()
    }

    pub(super) fn startup_answer(&self, to: ReplicaId, nonce: [u8; 32]) -> Option<Effect<H::Notice>> {
        let may_answer = self.is_voting() && self.order.may_answer_start(self.startup.as_ref()?);
        let asker = self.seat_of(to).filter(|_| may_answer)?;
        let answer = self.order.answer_start(Question { asker, nonce });
        let countersignature = self.countersigner().map(|member| member.countersign(&self.answer_message(&answer)));
        Some(Effect::Send { to, message: PeerMessage::StartupAnswer(encode_with(&answer, countersignature.as_ref())) })
    }

    fn answer_message(&self, answer: &Answer) -> Digest {
        let (network, graph) = (&self.public.network.0, self.public.epoch.to_be_bytes());
        hash("torrens v1 start-up answer countersignature", &[network, &graph, &codec::encode(answer)])
    }

    /// Whether the answer has the countersignature that the current epoch needs, if any.
    fn is_countersigned(&self, answer: &Answer, countersignature: Option<&Countersignature>) -> bool {
        self.machine.membership().rosters.all.last().is_none_or(|roster| {
            countersignature.is_some_and(|it| roster.is_signed_by(answer.answerer(), &self.answer_message(answer), it))
                || FixedBug::AnswerCountersignatureUnchecked.is_planted()
        })
    }

    pub(super) fn startup_answered(&mut self, from: ReplicaId, bytes: &[u8]) -> Effects<H> {
        if !self.is_unanswered(from) || !self.peer_budgets.may_check(from) {
            return Vec::new();
        }
        let decoded = decode_with::<Answer, Countersignature>(bytes, MAX_STARTUP_ANSWER);
        // A correct peer in another epoch countersigns another message, or none.
        if decoded.as_ref().is_ok_and(|(answer, it)| !self.is_countersigned(answer, it.as_ref())) {
            return Vec::new();
        }
        let Some(startup) = &mut self.startup else { return Vec::new() };
        let what = match decoded {
            Ok((answer, _)) => match startup.receive(&answer) {
                // The answer is to a question from before the restart.
                Ok(()) | Err(AnswerFault::Question) => return Vec::new(),
                // Questions do not name their epoch.
                Err(_) if answer.epoch() != self.machine.epoch() => return Vec::new(),
                Err(fault) => fault.to_string(),
            },
            Err(error) => error.to_string(),
        };
        vec![Effect::Fault { culprit: from, what }]
    }
}
