//! Executes [`EpochStatement`]s. The caller verifies their signatures.

use super::transition::change_transition;
use super::{EpochStatement, EpochStep, Epochal, NewKeys, Transition};
use crate::machine::{ExecutedBy, Machine};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::bls::HeadShare;

impl EpochStatement {
    /// Validates the statement of `speaker` in the current state. The error is not replicated state.
    pub fn check<M: Machine>(&self, machine: &M, speaker: ReplicaId) -> Result<(), String> {
        let transition = machine.core().epochs.transition.as_ref().filter(|it| it.key_entry == self.transition);
        let transition = transition.ok_or("this epoch change is not in progress")?;
        match &self.step {
            EpochStep::NewKeys(keys) => check_new_keys(machine, transition, speaker, keys),
            EpochStep::Endorse(share) => check_endorsement(machine, transition, speaker, share),
        }
    }

    /// Applies the statement, which has just passed [`Self::check`].
    pub fn apply<M: Machine>(&self, machine: &mut M, speaker: ReplicaId, executed: &mut ExecutedBy<M>) {
        match self.step {
            EpochStep::NewKeys(keys) => change_transition(machine, executed, |transition| {
                let own = transition.members.iter_mut().filter(|member| member.speaker == speaker);
                own.for_each(|member| member.new_keys = Some(keys));
            }),
            EpochStep::Endorse(share) => add_endorsement(machine, speaker, share, executed),
        }
    }
}

/// Validates an announcement of new keys. Only the first counts; otherwise a thief of the current block key could
/// always replace it.
fn check_new_keys<M: Machine>(
    machine: &M,
    transition: &Transition,
    speaker: ReplicaId,
    keys: &NewKeys,
) -> Result<(), String> {
    let member = transition.members.iter().find(|member| member.speaker == speaker);
    let member = member.ok_or_else(|| format!("{speaker} is not a member of the next epoch"))?;
    if member.new_keys.is_some() {
        return Err(format!("{speaker} has already announced its keys"));
    }
    let announced = || transition.members.iter().filter_map(|member| member.new_keys);
    let is_used = |key| machine.is_key_taken(&key) || announced().any(|it| [it.block_key, it.link_key].contains(&key));
    if is_used(keys.block_key) || is_used(keys.link_key) {
        return Err("these keys are already in use".into());
    }
    let is_signed = keys.verify(&machine.core().network, transition.key_entry, member.peer_id);
    if is_signed { Ok(()) } else { Err("the new keys have not signed this announcement".into()) }
}

fn check_endorsement<M: Machine>(
    machine: &M,
    transition: &Transition,
    seat: ReplicaId,
    share: &HeadShare,
) -> Result<(), String> {
    let (core, message) =
        (machine.core(), machine.endorsement_message().ok_or("no state root key needs an endorsement")?);
    if !core.committee.contains(seat) || transition.endorsement_shares.iter().any(|(other, _)| *other == seat) {
        return Err(format!("{seat} has no endorsement to give"));
    }
    let is_valid = core.keys.heads().verify_share(seat, &message, share);
    if is_valid { Ok(()) } else { Err("the signature share is invalid".into()) }
}

fn add_endorsement<M: Machine>(machine: &mut M, seat: ReplicaId, share: HeadShare, executed: &mut ExecutedBy<M>) {
    let core = machine.core();
    let (Some(transition), Some(message)) = (&core.epochs.transition, machine.endorsement_message()) else { return };
    let shares = [&transition.endorsement_shares[..], &[(seat, share)]].concat();
    let is_enough = core.committee.is_quorum(shares.iter().map(|(seat, _)| *seat).collect());
    let endorsement = is_enough.then(|| core.keys.heads().combine(&message, &shares)).flatten();
    change_transition(machine, executed, |it| (it.endorsement_shares, it.endorsement) = (shares, endorsement));
}
