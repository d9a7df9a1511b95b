//! The migration to a post-quantum cluster, and what such a cluster requires of later epoch changes.

use super::Kind;
use super::rejoin::is_first_key;
use crate::machine::{Executed, Machine, Snapshot};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::time::Timestamp;
use torrens_registry::directory::rules::WITH_POST_QUANTUM_KEYS;
use torrens_registry::governance::Preview;
use torrens_registry::governance::card::Card;
use torrens_registry::governance::epochs::{EpochChange, MemberCard};
use torrens_registry::internal::Migration;
use torrens_state::rosters::{MAX_ENDORSEMENTS, MAX_ROSTER_MEMBERS, start_migration};

impl Kind for Migration {
    fn check(&self, machine: &Machine, now: Timestamp) -> Result<(), String> {
        if !machine.configuration().rosters.is_empty() {
            return Err("the cluster is already post-quantum".into());
        }
        check_size(machine.core.committee.len())?;
        check_curve_keys(machine)?;
        EpochChange::default().check(machine, now)
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        start_migration(machine, executed);
    }

    fn preview(&self, snapshot: &Snapshot) -> Preview {
        let mut preview = EpochChange::default().preview(snapshot);
        preview.note("Every member must be running, to announce its post-quantum key. This cannot be undone.");
        let members = snapshot.configuration().members.len();
        preview.note(format!(
            "Blocks grow about tenfold. Each member needs at least {} Mbit/s, and more disk for the log.",
            (members * members).div_ceil(8)
        ));
        preview.note("Titles that curve keys control stay unprotected, including those of an earlier registry key.");
        preview
    }
}

impl Machine {
    pub(super) fn is_migrating(&self) -> bool {
        self.configuration().rosters.is_empty() && self.core.epochs.member_keys.is_preparing()
    }
}

/// Refuses the curve keys that the migration does not replace. A later member's offline key shows only when it announces.
fn check_curve_keys(machine: &Machine) -> Result<(), String> {
    let configuration = machine.configuration();
    if !configuration.registry.is_post_quantum() {
        return Err("first replace the registry key with a post-quantum one: see `proposal new registry-key`".into());
    }
    for (seat, member) in machine.core.committee.ids().zip(&configuration.members) {
        if machine.governance.previous_key(seat).is_some() {
            return Err(format!("{seat} must first sign with its new approval key: see `proposal prove-key`"));
        }
        let key = member.approval_key;
        if !key.is_post_quantum() && is_first_key(key, member, &machine.founding).is_some_and(|is_online| !is_online) {
            return Err(format!("{seat} must first replace its offline approval key with a post-quantum one"));
        }
    }
    Ok(())
}

/// Checks that a new approval key or registry key is of a kind that the cluster can use.
pub(super) fn check_key_kind(key: &PublicKey, machine: &Machine) -> Result<(), String> {
    if key.is_post_quantum() && machine.rules.in_force() < WITH_POST_QUANTUM_KEYS {
        return Err(format!("post-quantum keys need protocol version {WITH_POST_QUANTUM_KEYS}"));
    }
    if !key.is_post_quantum() && (machine.is_migrating() || !machine.configuration().rosters.is_empty()) {
        return Err(
            "this cluster needs a post-quantum key: create one with `torrens key generate --post-quantum`".into()
        );
    }
    Ok(())
}

fn check_size(members: usize) -> Result<(), String> {
    if members > MAX_ROSTER_MEMBERS {
        return Err(format!("a post-quantum cluster can have at most {MAX_ROSTER_MEMBERS} members, not {members}"));
    }
    Ok(())
}

/// Checks the member keys on the valid cards of a change that leaves so many members.
pub(super) fn check_member_keys(change: &EpochChange, members: usize, machine: &Machine) -> Result<(), String> {
    let mut keys = change.add.iter().map(|card| Card::member_key(card));
    let Some(roster) = machine.configuration().rosters.all.last() else {
        // Earlier releases cannot read a card with such a key.
        if machine.rules.in_force() < WITH_POST_QUANTUM_KEYS && keys.any(|key| key.is_some()) {
            return Err(format!("a card with a post-quantum key needs protocol version {WITH_POST_QUANTUM_KEYS}"));
        }
        return Ok(());
    };
    let endorsements: usize = machine.core.epochs.roster_endorsements.iter().map(|it| it.len()).sum();
    let is_refresh = change.add.is_empty() && change.remove.is_empty() && change.committee.is_none();
    if endorsements >= MAX_ENDORSEMENTS && !is_refresh {
        return Err(format!(
            "the members have signed {MAX_ENDORSEMENTS} changes in all, which is the limit: found a successor"
        ));
    }
    let mut taken = roster.members.clone();
    for key in keys {
        let key = key.ok_or("this cluster is post-quantum, so each newcomer needs a card with a post-quantum key")?;
        if taken.contains(&key) || machine.governance.without_pending_keys().is_member_key(&key) {
            return Err(format!("the key {key} is already in use: each newcomer needs its own card"));
        }
        taken.push(key);
    }
    check_size(members)
}
