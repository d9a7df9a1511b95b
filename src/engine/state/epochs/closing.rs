//! The last step of the commit that closes an epoch.

use super::transition::{can_close, held};
use super::{Claim, Epochal, HeadKeyLink, NextMember, Transition};
use crate::machine::{ExecutedBy, Machine};
use crate::membership::{Member, Membership};
use crate::rosters::{ROSTERS_ROW, next_roster, record_endorsement};
use torrens_core::codec;
use torrens_core::committee::ReplicaSet;
use torrens_core::internal::FixedBug;
use torrens_core::rows::{Row, Table};
use torrens_threshold::keys::KeyNumber;

/// Closes the epoch if the transition is ready and no sealed request depends on the current shares.
pub(crate) fn close<M: Machine>(machine: &mut M, executed: &mut ExecutedBy<M>) {
    let core = machine.core();
    let is_drained = core.backlog.is_empty() && core.sealed.unopened() == 0 && executed.unknown_rules.is_none();
    // This commit may have requested a key after the phase was set.
    let is_due = |transition: &&Transition| machine.is_closing() && is_drained && can_close(core, transition);
    let Some(transition) = core.epochs.transition.as_ref().filter(is_due).cloned() else { return };
    let (previous, now) = (machine.membership().clone(), core.progress.agreed_time);
    let peer_ids = || transition.members.iter().map(|member| member.peer_id);
    let mut exposure = held(machine).exposure_after(peer_ids(), transition.replaces_all_keys);
    exposure.record_loss(core.epochs.lost_shares());
    let entries: Vec<Option<KeyNumber>> = transition
        .members
        .iter()
        .map(|member| match core.epochs.claim(member.peer_id) {
            Some(Claim::Rejoining { entry, .. }) => Some(entry),
            claim => member.new_keys.filter(|_| claim.is_none_or(Claim::takes_effect)).map(|_| transition.key_entry),
        })
        .collect();
    let kept_keys: ReplicaSet = peer_ids().zip(&entries).filter(|(_, it)| it.is_none()).map(|(id, _)| id).collect();
    let has_same_members = peer_ids().eq(previous.members.iter().map(|member| member.peer_id));
    let roster = next_roster(machine);
    record_endorsement(machine, executed);

    let core = machine.core_mut();
    core.keys.complete_handover(&mut core.scheduler);
    let previous_committee = std::mem::replace(&mut core.committee, transition.committee.clone());
    let new_keys = transition.endorsement.map(|endorsement| {
        let key = core.keys.heads().key().to_bytes().to_vec();
        (HeadKeyLink { epoch: previous.epoch + 1, key, endorsement }, core.keys.sealing().key().to_bytes().to_vec())
    });
    // The new keys get a number above the exposed range that was just recorded.
    let head_key_number = new_keys.is_some().then(|| core.keys.reserve());
    machine.change_membership(executed, |membership| {
        enter(membership, &transition, &entries);
        roster.iter().for_each(|roster| membership.add_roster(roster.clone()));
        if let Some((link, sealing_key)) = new_keys {
            membership.head_keys.0.push(link);
            membership.sealing_key = Some(sealing_key);
        }
    });
    if !has_same_members || previous_committee != transition.committee {
        machine.forget_approvals(executed);
    }
    let has_new_exposure = exposure.exposed != machine.core().epochs.exposure.exposed;
    let is_recorded = head_key_number.is_some()
        && machine.records_key_replacements()
        && !FixedBug::KeyReplacementUnrecorded.is_planted();
    let rosters = machine.membership().rosters.clone();
    executed.rows.extend(roster.map(|_| Row::put(Table::Meta, ROSTERS_ROW, codec::encode(&rosters))));
    let replacement = is_recorded.then_some((previous.epoch + 1, machine.core().progress));
    machine.change_epochs(executed, |epochs| {
        epochs.key_replacements.extend(replacement);
        epochs.member_keys.conclude(&rosters);
        (epochs.transition, epochs.scheduled_from, epochs.exposure) = (None, now, exposure);
        if !std::mem::take(&mut epochs.rotation.claims).is_empty() {
            epochs.rotation.kept_keys = Some(kept_keys);
        }
        epochs.head_key_number = head_key_number.or(epochs.head_key_number);
        epochs.previous = Some((previous_committee, previous.members.clone()));
    });
    executed.assignments.clear();
    let founding_seats = machine.membership().founding_seats();
    let core = machine.core_mut();
    core.scheduler.change_seats(core.keys.coin(), founding_seats);
    core.sealed.set_key(core.keys.sealing().clone());
    machine.change_seats(&previous, executed);
    if has_new_exposure || !has_same_members {
        machine.review_keys(!has_same_members, executed);
    }
    (executed.closed, executed.checkpoint) = (true, true);
}

/// Moves `membership` to the next epoch. `entries` has, by seat, the share store entry of the member's new keys if
/// those take effect.
fn enter(membership: &mut Membership, transition: &Transition, entries: &[Option<KeyNumber>]) {
    let seated = |(next, entry): (&NextMember, &Option<KeyNumber>)| {
        let mut member: Member = membership.peer(next.peer_id)?.clone();
        if let Some(keys) = next.new_keys.filter(|_| entry.is_some()) {
            (member.block_key, member.link_key, member.key_entry) = (keys.block_key, keys.link_key, *entry);
        }
        Some(member)
    };
    let members = transition.members.iter().zip(entries).filter_map(seated).collect();
    membership.former = std::mem::replace(&mut membership.members, members);
    membership.former.retain(|member| transition.member(member.peer_id).is_none());
    membership.joining.clear();
    membership.committee = Some(transition.committee.clone());
    membership.epoch += 1;
}
