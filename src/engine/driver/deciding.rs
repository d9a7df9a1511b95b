//! This replica's part in reaching and applying a [recovery decision](torrens_state::decision).

use std::collections::BTreeSet;

use rand_core::RngCore;

use crate::handover::Credentials;
use crate::limits::{CONVERGENCE_ROUNDS, CONVERGENCE_TICKS, MIN_ANSWER_ROUNDS};
use crate::{Effect, Effects, Host, Replica};
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::internal::FixedBug;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_order::{base_round, epoch_of};
use torrens_state::decision::{self, Cut, Decision, Participant, Refusal, Report, Submission, Terms, clock_epoch};
use torrens_state::limits::MAX_CLOCK_EPOCH;
use torrens_state::membership::Member;
use torrens_state::message::PeerMessage;
use torrens_state::{Epochal, Machine};
use torrens_store::{Batch, OwnRecord};

/// The key of [`Deciding::applied`] in [`Table::Evidence`].
pub(crate) const APPLIED_KEY: &[u8] = &[3];

#[derive(Default)]
pub(crate) struct Deciding {
    /// Never stored, so that no backup can revive it. With the time at which it was drawn.
    nonce: Option<([u8; 32], Timestamp)>,
    attempts: Vec<Decision>,
    /// The terms that the operator has authorized for this nonce.
    authorized: BTreeSet<Digest>,
    /// The decisions that this replica has applied, with the approvals that it saw.
    applied: Vec<Decision>,
    /// Whether somebody has asked for a report since the replica last compared its state with the members', or
    /// failed to sync.
    pub is_asked: bool,
    /// The height at the last tick, and the ticks without a commit or a comparison.
    idle: (u64, u32),
}

impl Deciding {
    /// From the value of [`APPLIED_KEY`], which is empty if it is absent.
    pub fn new(applied: &[u8]) -> Self {
        Self { applied: codec::decode(applied, applied.len()).unwrap_or_default(), ..Self::default() }
    }
}

impl<H: Host> Replica<H> {
    /// What this replica can contribute to a forced recovery. Repeat the call until a quorum offers the same state: while
    /// nothing is committed, it also makes the replica fetch the members' last blocks.
    pub fn recovery_report(&mut self) -> Report {
        self.deciding.is_asked = true;
        let offer = self.offer().map(|(_, offer)| offer);
        let latest = self.machine.core().epochs.decisions.last().map(|record| &record.decision.terms);
        let unfinished = latest.filter(|terms| self.head().is_none_or(|signed| signed.head.epoch < terms.epoch));
        let first = self.next_unused_epoch().unwrap_or_default();
        Report {
            progress: self.machine.core().progress,
            offer,
            epochs: first..=first.max(clock_epoch(self.clock) + 1),
            resharings: self.machine.membership().resharings(),
            attempts: self.deciding.attempts.clone(),
            unfinished: self.deciding.applied.last().filter(|it| Some(&it.terms) == unfinished).cloned(),
            decided: latest.cloned(),
        }
    }

    /// Takes operators' approvals from any source, and applies the decision once it has a quorum.
    pub fn submit_decision(&mut self, submission: &Submission) -> Result<Effects<H>, Refusal> {
        if self.machine.core().epochs.decisions.iter().any(|it| it.decision.terms == submission.decision.terms) {
            return Ok(Vec::new());
        }
        let (seat, offer) = self.offer()?;
        // Clocks are for the operators to check: a quorum's decision must not fail on this replica's.
        let first = self.next_unused_epoch()?;
        if !(first..=first.max(MAX_CLOCK_EPOCH + 1)).contains(&submission.decision.terms.epoch) {
            return Err(Refusal::OtherState);
        }
        let complete = submission.admit(&self.public.committee, (seat, &offer), &mut self.deciding.attempts)?;
        let is_authorized = self.note_authorization(submission, seat, &offer)?;
        let complete = complete.filter(|_| is_authorized);
        Ok(complete.map_or_else(Vec::new, |it| self.apply_decision(&it, it.terms.includes(seat, &offer))))
    }

    /// Whether this replica may apply the submission's terms. A post-quantum approval key does not sign the approvals, so the
    /// replica of such an operator waits for its authorization.
    fn note_authorization(&mut self, submission: &Submission, seat: ReplicaId, offer: &Terms) -> Result<bool, Refusal> {
        let keys = self.approval_keys(seat);
        if !keys.iter().all(PublicKey::is_post_quantum) || FixedBug::DecisionWithoutOperator.is_planted() {
            return Ok(true);
        }
        let terms = submission.decision.terms.digest();
        if submission.is_authorized(seat, offer, &keys)? {
            self.deciding.authorized.insert(terms);
        }
        Ok(self.deciding.authorized.contains(&terms))
    }

    fn approval_keys(&self, seat: ReplicaId) -> Vec<PublicKey> {
        let listed = self.machine.membership().member(seat).map(|member| member.approval_key);
        listed.into_iter().chain(self.machine.previous_approval_key(seat)).collect()
    }

    /// This replica's seat and offer. Drops the attempts on earlier offers.
    fn offer(&mut self) -> Result<(ReplicaId, Terms), Refusal> {
        let root = *self.head().filter(|_| self.sync.is_none()).ok_or(Refusal::Syncing)?;
        if !self.machine.recovers_by_decision() {
            return Err(Refusal::Version);
        }
        let first = self.next_unused_epoch()?;
        let is_running = self.clock != Timestamp::default() && !self.is_over();
        let seat = self.seat.filter(|_| self.block_key().is_some() && is_running).ok_or(Refusal::Unavailable)?;
        let (nonce, drawn) = *self.deciding.nonce.get_or_insert_with(|| {
            let mut nonce = [0; 32];
            self.rng.fill_bytes(&mut nonce);
            (nonce, self.clock)
        });
        let epoch = first.max(clock_epoch(drawn.min(self.clock)));
        // Released clients verify the approvals, and know only Ed25519.
        let curve_key = |key: PublicKey, member: &Member| if key.is_post_quantum() { member.block_key } else { key };
        let participant = |(id, member): (ReplicaId, &Member)| Participant {
            approval_keys: self.approval_keys(id).into_iter().map(|key| curve_key(key, member)).collect(),
            nonce: (id == seat).then_some(nonce),
        };
        let members = self.public.committee.ids().zip(&self.machine.membership().members).map(participant).collect();
        let (progress, state) = (self.machine.core().progress, self.heads.tree().sum());
        let cut = Cut { epoch: self.machine.epoch(), progress, commits: self.order.height(), state };
        let offer = Terms { epoch, root, cut, members };
        self.deciding.attempts.retain(|attempt| attempt.terms.includes(seat, &offer));
        Ok((seat, offer))
    }

    /// A lost epoch can be skipped only if it came from another recovery. Undoing a resharing would revive old shares.
    fn next_unused_epoch(&self) -> Result<u64, Refusal> {
        let own = self.machine.membership();
        let latest = self.fence.trusted().filter(|trusted| trusted.epoch > own.epoch).unwrap_or(own);
        let is_skippable = latest.resharings() == own.resharings();
        let reached = latest.epoch.max(self.own_last.map_or(0, epoch_of));
        if reached == own.epoch || reached == latest.epoch && is_skippable {
            Ok(reached + 1)
        } else {
            Err(Refusal::LaterEpoch(reached))
        }
    }

    /// Only a replica whose nonce `is_included` knows that it has never proposed in the new epoch.
    fn apply_decision(&mut self, decision: &Decision, is_included: bool) -> Effects<H> {
        let epoch = decision.terms.epoch;
        let (start, mut rows) = self.order.abandon(epoch);
        rows.extend(decision::apply(&mut self.machine, &decision.terms).rows);
        (self.deciding.nonce, self.deciding.attempts) = Default::default();
        self.deciding.authorized.clear();
        self.deciding.applied.push(decision.clone());
        rows.push(Row::put(Table::Evidence, APPLIED_KEY, codec::encode(&self.deciding.applied)));
        let own = is_included.then_some(OwnRecord { round: base_round(epoch) });
        self.own_last = own.map(|own| own.round).or(self.own_last);
        self.heads.enter_recovered_epoch(epoch);
        self.signer.enter_epoch_with_shares();

        let mut batch = Batch { rows, own, ..Batch::default() };
        let due = self.heads.executed_checkpoint(&self.machine.core().progress, true, &mut batch);
        let mut effects: Effects<H> = [Effect::Write(batch)].into_iter().chain(due).collect();
        effects.extend(self.start_graph(start, true));
        effects.push(Effect::Publish { signatures: true });
        if let Some(Credentials { coin, sealing }) = self.credentials.take() {
            self.start_voting(coin, sealing);
        }
        effects
    }

    /// A recovery keeps the shares, but forgets which nonces were used. This separates them even if system randomness repeats.
    pub(crate) fn bound_to_decision(&self, fresh: &[u8; 32]) -> [u8; 32] {
        if self.machine.core().epochs.decisions.is_empty() {
            return *fresh;
        }
        hash("torrens v1 randomness after a recovery", &[fresh, &self.public.epoch.to_be_bytes()]).0
    }

    /// The request that publishes a decision's approvals, while the state lacks them.
    pub(crate) fn unrecorded_approvals(&self) -> Option<Vec<u8>> {
        self.deciding.applied.iter().find_map(|decision| decision::approvals_request(&self.machine, decision))
    }

    /// Fetches the members' last blocks and roots. Without further rounds, no block refers to them.
    pub(crate) fn converge_on_tick(&mut self) -> Effects<H> {
        let (height, (before, ticks)) = (self.order.height(), self.deciding.idle);
        self.deciding.idle = (height, if height == before { ticks.saturating_add(1) } else { 0 });
        if self.deciding.idle.1 < CONVERGENCE_TICKS || !std::mem::take(&mut self.deciding.is_asked) {
            return Vec::new();
        }
        self.deciding.idle.1 = 0;
        let top = self.order.quorum_round();
        // An answer may have only a few rounds.
        let depths = (0..=CONVERGENCE_ROUNDS).step_by(MIN_ANSWER_ROUNDS);
        let rounds: Vec<u64> = depths.map(|depth| top.saturating_sub(depth).max(self.order.base())).collect();
        let ask = |to| {
            let fetch =
                move |&above: &u64| Effect::Send { to, message: PeerMessage::Fetch { refs: Vec::new(), above } };
            rounds.iter().map(fetch).chain(self.heads.offer_head(to))
        };
        self.other_members().flat_map(ask).collect()
    }
}
