//! Starts, advances and abandons transitions.

use std::sync::Arc;

use super::{
    Claim, EPOCHS_ROW, EpochChange, Epochs, Exposure, Failure, HeadKeyLink, Holders, KEY_REPLACEMENTS_ROW, KeyRange,
    NextMember, Phase, ROTATION_ROW, Rejoining, Transition,
};
use crate::limits::{DISPUTE_GRACE_MS, TRANSITION_GRACE_MS};
use crate::machine::{Core, ExecutedBy, Machine};
use crate::membership::{Member, Membership};
use crate::rosters::{MEMBER_KEYS_ROW, NextRoster};
use torrens_core::codec;
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};
use torrens_core::crypto::bls::{HeadKey, HeadPublic};
use torrens_core::crypto::digest::Digest;
use torrens_core::internal::FixedBug;
use torrens_core::label::Label;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_order::OrderPublic;
use torrens_threshold::keygen::Keys;

/// Who signs the closing checkpoint of the previous epoch.
#[derive(Clone)]
pub struct PreviousEpoch {
    pub committee: Committee,
    pub members: Vec<Member>,
    pub heads: HeadPublic,
}

/// Who holds which keys now.
pub struct Held<'a> {
    pub membership: &'a Membership,
    pub committee: &'a Committee,
    pub exposure: &'a Exposure,
    pub keys: KeyRange,
}

impl Held<'_> {
    /// The exposure once the peers in `next` are the members.
    pub fn exposure_after(&self, next: impl Iterator<Item = ReplicaId>, replace_keys: bool) -> Exposure {
        let (mut exposure, members) = (self.exposure.clone(), &self.membership.members);
        exposure.record(self.holders(self.committee, members.iter().map(|member| member.peer_id)), next.collect());
        if replace_keys {
            exposure.expose(self.keys.next_key);
        }
        exposure
    }

    fn holders(&self, committee: &Committee, peer_ids: impl Iterator<Item = ReplicaId>) -> Holders {
        Holders { committee: committee.clone(), members: peer_ids.map(Some).collect(), keys: self.keys }
    }
}

/// The epochs of every [`Machine`]. The machine decides who may start or cancel a transition, and the engine does the rest.
pub trait Epochal: Machine {
    fn epoch(&self) -> u64 {
        self.membership().epoch
    }

    /// The parameters of consensus in the current epoch.
    fn order_public(&self) -> OrderPublic {
        let (core, block_keys) = (self.core(), self.membership().members.iter().map(|it| it.block_key).collect());
        let graph = core.epochs.decisions.last().map_or(self.epoch(), |it| it.decision.terms.graph(self.epoch()));
        let mut public =
            OrderPublic::new(core.committee.clone(), core.network, graph, block_keys, core.keys.coin().clone())
                .expect("the members and the coin key change together with the committee");
        if let Some(roster) = self.membership().rosters.in_epoch(self.epoch()) {
            for (key, identity) in public.identities.iter_mut().zip(&roster.members) {
                let member = core.epochs.member_keys.get(identity).expect("an epoch closes only with all its keys");
                *key = key.clone().countersigned_by(member.clone());
            }
        }
        public
    }

    fn previous_epoch(&self) -> Option<PreviousEpoch> {
        let (committee, members) = self.core().epochs.previous.clone()?;
        Some(PreviousEpoch { committee, members, heads: self.core().keys.previous_heads()?.clone() })
    }

    /// The key that signs the state roots of `epoch`, as far as this state knows.
    fn head_key(&self, epoch: u64) -> Option<HeadKey> {
        self.membership().head_keys.key_of(&self.core().founding_head_key, epoch)
    }

    /// What the current members sign to endorse the next state root key, while that is known and not endorsed.
    fn endorsement_message(&self) -> Option<Digest> {
        let core = self.core();
        core.epochs.transition.as_ref().filter(|it| it.replaces_head_key && it.endorsement.is_none())?;
        Some(HeadKeyLink::message(&core.network, self.epoch() + 1, &core.keys.next_head_key()?))
    }

    /// Whether the epoch is about to close, so that sealed requests get no more tickets.
    fn is_closing(&self) -> bool {
        self.core().epochs.transition.as_ref().is_some_and(|transition| transition.phase == Phase::Closing)
    }

    /// Whether the shares of the next epoch are dealt, so that its members should confirm their keys.
    fn is_dealt(&self) -> bool {
        let core = self.core();
        let transition = core.epochs.transition.as_ref().filter(|it| it.phase != Phase::Announcing);
        transition.is_some_and(|it| it.could_work(&core.committee, it.ready(&core.keys)))
    }

    /// Changes the epochs and stores them.
    fn change_epochs(&mut self, executed: &mut ExecutedBy<Self>, change: impl FnOnce(&mut Epochs)) {
        let epochs = Arc::make_mut(&mut self.core_mut().epochs);
        let (rotation, replacements) = (epochs.rotation.clone(), epochs.key_replacements.len());
        let member_keys = epochs.member_keys.clone();
        change(epochs);
        if epochs.member_keys != member_keys {
            executed.rows.push(Row::put(Table::Meta, MEMBER_KEYS_ROW, codec::encode(&epochs.member_keys)));
        }
        if epochs.key_replacements.len() != replacements {
            executed.rows.push(Row::put(Table::Meta, KEY_REPLACEMENTS_ROW, codec::encode(&epochs.key_replacements)));
        }
        if epochs.rotation != rotation {
            executed.rows.push(Row::put(Table::Meta, ROTATION_ROW, codec::encode(&epochs.rotation)));
        }
        executed.rows.push(Row::put(Table::Meta, EPOCHS_ROW, codec::encode(epochs)));
        executed.changed = true;
    }

    /// Starts a transition. The caller must have checked that none is in progress, that [`EpochChange::roster`] succeeds, and
    /// that every key can be shared under the next structure.
    fn start_transition(&mut self, change: &EpochChange, executed: &mut ExecutedBy<Self>) {
        self.start_rejoining(change, &[], executed);
    }

    /// Like [`Self::start_transition`], and gives these members new keys. The caller must have verified the keys, and
    /// [`Machine::confirms_member_keys`] must hold if there are any.
    fn start_rejoining(&mut self, change: &EpochChange, rejoining: &[Rejoining], executed: &mut ExecutedBy<Self>) {
        let Core { committee, epochs, .. } = self.core();
        let Ok(mut roster) = change.roster::<Self::Card>(self.membership(), committee, epochs.last_peer_id) else {
            return;
        };
        let mut exposure = held(self).exposure_after(roster.members.iter().map(|it| it.peer_id), change.replace_keys);
        exposure.record_loss(rejoining.iter().filter(|it| !it.shares_destroyed).map(|it| it.peer_id).collect());
        let rejoining = |peer_id| rejoining.iter().find(|it| it.peer_id == peer_id);
        if let Some(next) = NextRoster::after(self, change, &mut roster) {
            // The machine looks up the newcomers' identities when they join.
            self.change_epochs(executed, |epochs| epochs.member_keys.next = Some(next));
        }
        let last_peer_id = roster.newcomers.last().map(|member| member.peer_id);
        if last_peer_id.is_some() {
            self.change_membership(executed, |membership| membership.joining = roster.newcomers);
            // Newcomers sync from this checkpoint.
            executed.checkpoint = true;
        }
        let next = |member: &Member| {
            let speaker = self.membership().speaker_of(member.peer_id)?;
            Some(NextMember { peer_id: member.peer_id, speaker, new_keys: rejoining(member.peer_id).map(|it| it.keys) })
        };
        let members: Vec<NextMember> = roster.members.iter().filter_map(next).collect();
        let claim = |member: &NextMember| match rejoining(member.peer_id) {
            Some(&Rejoining { entry, shares_destroyed, .. }) => Claim::Rejoining { entry, shares_destroyed },
            None => Claim::Unconfirmed,
        };
        let confirms = self.confirms_member_keys() && !FixedBug::MemberKeysUnconfirmed.is_planted();
        let claims = members.iter().filter(|_| confirms).map(claim).collect();
        let core = self.core_mut();
        let transition = Transition {
            key_entry: core.keys.reserve(),
            committee: roster.committee,
            members,
            expires: core.progress.agreed_time.later_by(change.within.into()),
            replaces_head_key: exposure.is_exposed(core.epochs.head_key_number),
            replaces_all_keys: change.replace_keys,
            phase: Phase::Announcing,
            endorsement_shares: Vec::new(),
            endorsement: None,
        };
        self.change_epochs(executed, |epochs| {
            (epochs.transition, epochs.failure, epochs.rotation.claims) = (Some(transition), None, claims);
            epochs.last_peer_id = last_peer_id.or(epochs.last_peer_id);
        });
    }

    /// Ends the transition in progress, if there is one. The current epoch continues.
    fn abandon_transition(&mut self, was_cancelled: bool, executed: &mut ExecutedBy<Self>) {
        let core = self.core();
        let Some(transition) = core.epochs.transition.clone() else { return };
        let missing =
            core.epochs.awaited(&core.keys).into_iter().filter_map(|it| self.membership().peer(it.peer_id)).cloned();
        let (at, phase, exposed) = (core.progress.agreed_time, transition.phase, core.epochs.exposure.exposed);
        let failure = Failure { at, was_cancelled, phase, missing: missing.collect() };
        // Recipients keep the shares that they were dealt, whether or not the epoch begins.
        let was_dealt = self.core_mut().keys.abandon_handover();
        let holders = held(self).holders(&transition.committee, transition.members.iter().map(|it| it.peer_id));
        let remaining = self.membership().members.iter().map(|member| member.peer_id).collect();
        let rosters = self.membership().rosters.clone();
        self.change_epochs(executed, |epochs| {
            (epochs.transition, epochs.failure, epochs.scheduled_from) = (None, Some(failure), at);
            epochs.member_keys.conclude(&rosters);
            epochs.rotation.claims.clear();
            if was_dealt {
                epochs.exposure.record(holders, remaining);
            }
        });
        if !self.membership().joining.is_empty() {
            self.change_membership(executed, |membership| membership.joining.clear());
        }
        if self.core().epochs.exposure.exposed != exposed {
            self.review_keys(false, executed);
            // Only an epoch change can replace the state root key.
            self.start_transition(&EpochChange::default(), executed);
        }
    }

    /// Sets the seconds between automatic refreshes, counted from now.
    fn schedule_refreshes(&mut self, interval: Option<u32>, executed: &mut ExecutedBy<Self>) {
        let now = self.core().progress.agreed_time;
        self.change_epochs(executed, |epochs| (epochs.refresh_interval, epochs.scheduled_from) = (interval, now));
    }
}

impl<M: Machine> Epochal for M {}

pub(super) fn held<M: Machine>(machine: &M) -> Held<'_> {
    let core = machine.core();
    let keys = KeyRange { next_key: core.keys.next_number(), next_offline_key: machine.offline_keys() };
    Held { membership: machine.membership(), committee: &core.committee, exposure: &core.epochs.exposure, keys }
}

pub(super) fn change_transition<M: Machine>(
    machine: &mut M,
    executed: &mut ExecutedBy<M>,
    change: impl FnOnce(&mut Transition),
) {
    machine.change_epochs(executed, |epochs| epochs.transition.as_mut().map_or((), change));
}

/// Starts a scheduled refresh, and the resharing once no newcomer is missing.
pub(crate) fn start_resharing<M: Machine>(machine: &mut M, executed: &mut ExecutedBy<M>) {
    let core = machine.core();
    if core.epochs.next_refresh().is_some_and(|due| due <= core.progress.agreed_time) {
        machine.start_transition(&EpochChange::default(), executed);
    }
    let core = machine.core_mut();
    let Some(transition) = core.epochs.transition.as_ref().filter(|it| it.phase == Phase::Announcing) else { return };
    if transition.newcomers(&core.committee).is_subset(transition.ready(&core.keys)) {
        let speakers = transition.members.iter().map(|member| member.speaker).collect();
        core.keys.begin_handover(transition.committee.clone(), speakers, transition.replaces_head_key);
        change_transition(machine, executed, |transition| transition.phase = Phase::Resharing);
    }
}

/// Advances or abandons the transition after a commit's statements have executed.
pub(crate) fn step<M: Machine>(machine: &mut M, executed: &mut ExecutedBy<M>) {
    if machine.core().epochs.is_replacing_keys {
        machine.replace_keys(executed);
    }
    let core = machine.core();
    let (Some(transition), now) = (&core.epochs.transition, core.progress.agreed_time) else { return };
    let is_disputed = || !core.epochs.seats_with(|claim| claim == Claim::Disputed).is_empty();
    let is_complete = || core.epochs.answered(&core.keys) == transition.committee.everybody() && !is_disputed();
    let grace = || if is_disputed() { DISPUTE_GRACE_MS } else { TRANSITION_GRACE_MS };
    let phase = match transition.phase {
        Phase::Announcing => Phase::Announcing,
        _ if !can_close(core, transition) => Phase::Resharing,
        _ if is_complete() => Phase::Closing,
        Phase::Resharing => Phase::Ready(Timestamp(now.0.saturating_add(grace()))),
        Phase::Ready(until) if now < until => Phase::Ready(until),
        Phase::Ready(_) | Phase::Closing => Phase::Closing,
    };
    if matches!(phase, Phase::Announcing | Phase::Resharing) && now >= transition.expires {
        machine.abandon_transition(false, executed);
    } else if phase != transition.phase {
        change_transition(machine, executed, |transition| transition.phase = phase);
    }
}

/// Whether the next epoch could work.
pub(super) fn can_close<M: Machine>(core: &Core<M>, transition: &Transition) -> bool {
    transition.could_work(&core.committee, core.epochs.answered(&core.keys))
        && core.epochs.member_keys.allows_close(transition, &core.committee)
}

impl Epochs {
    /// The seats in the next epoch whose members have their shares, and have said whether they have their keys.
    fn answered<L: Label>(&self, keys: &Keys<L>) -> ReplicaSet {
        let answered = self.seats_with(|claim| matches!(claim, Claim::Confirmed | Claim::Disputed | Claim::Final));
        self.transition.as_ref().map_or(ReplicaSet::EMPTY, |it| it.ready(keys).intersection(answered))
    }

    /// The members that hold up the transition: [`Transition::missing`] without those that rejoin, and with those whose
    /// confirmation is overdue.
    pub fn awaited<L: Label>(&self, keys: &Keys<L>) -> Vec<&NextMember> {
        let Some(transition) = &self.transition else { return Vec::new() };
        let missing: ReplicaSet = transition.missing(keys).map(|member| member.peer_id).collect();
        let is_confirming = !self.seats_with(|claim| matches!(claim, Claim::Confirmed | Claim::Final)).is_empty();
        let is_awaited = |member: &&NextMember| match self.claim(member.peer_id) {
            Some(Claim::Rejoining { .. }) => false,
            Some(Claim::Unconfirmed) if is_confirming => true,
            _ => missing.contains(member.peer_id) || self.member_keys.awaits(member.peer_id),
        };
        transition.members.iter().filter(is_awaited).collect()
    }
}

impl Transition {
    /// Whether the next epoch could work with the members in the seats `ready`.
    fn could_work(&self, current: &Committee, ready: ReplicaSet) -> bool {
        self.committee.is_quorum(ready)
            && self.newcomers(current).is_subset(ready)
            && (self.endorsement.is_some() || !self.replaces_head_key)
    }

    fn newcomers(&self, current: &Committee) -> ReplicaSet {
        self.seats(|member| !current.contains(member.speaker))
    }

    /// The seats in the next epoch whose members have done what the phase asks of them.
    fn ready<L: Label>(&self, keys: &Keys<L>) -> ReplicaSet {
        let announced = self.seats(|member| member.new_keys.is_some());
        if self.phase == Phase::Announcing { announced } else { announced.intersection(keys.handover_holders()) }
    }

    /// The members that hold up the transition. While no member is ready, only those that have not announced keys are
    /// listed, if there are any, because the others may just be waiting for them.
    pub fn missing<'a, L: Label>(&'a self, keys: &Keys<L>) -> impl Iterator<Item = &'a NextMember> + use<'a, L> {
        let silent = self.seats(|member| member.new_keys.is_none());
        let (everybody, ready) = (self.committee.everybody(), self.ready(keys));
        let missing = if ready.is_empty() && !silent.is_empty() { silent } else { everybody.difference(ready) };
        missing.iter().map(|seat| &self.members[seat.index()])
    }
}
