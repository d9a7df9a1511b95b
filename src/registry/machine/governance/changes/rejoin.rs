//! The `rejoin` proposal. Like other epoch changes, it has no notice period.

use std::sync::Arc;

use super::epochs::note_exposure;
use super::{Kind, invalid};
use crate::governance::epochs::Founding;
use crate::governance::statements::Handler;
use crate::machine::{Executed, Machine, Snapshot};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::time::Timestamp;
use torrens_registry::governance::epochs::{EpochChange, Epochal, MemberReport};
use torrens_registry::governance::rejoin::Rejoin;
use torrens_registry::governance::{Member, Origin, Preview};
use torrens_registry::internal::Objection;

/// Whether `key` is the one in the member's `secrets.key`. `None` if that cannot be decided: the state keeps the first
/// key of a member that is not a founder only as its approval key, which may since have been replaced by an offline
/// one.
pub(super) fn is_first_key(key: PublicKey, member: &Member, founding: &Founding) -> Option<bool> {
    let founder = member.founding_seat().and_then(|seat| founding.identities.get(seat.index()).copied());
    let first = founder.or(member.key_entry.is_none().then_some(member.block_key));
    first.map(|first| first == key).or((member.approval_key == key).then_some(true))
}

fn refresh(rejoin: &Rejoin) -> EpochChange {
    EpochChange { within: rejoin.within, ..EpochChange::default() }
}

impl Kind for Rejoin {
    fn check(&self, machine: &Machine, now: Timestamp) -> Result<(), String> {
        let configuration = &*machine.governance.without_pending_keys();
        Kind::check(&refresh(self), machine, now)?;
        Rejoin::check(self, &machine.core.network, configuration, &machine.core.committee)?;
        for request in &self.requests {
            let member = configuration.peer(request.peer_id());
            if member.and_then(|it| is_first_key(request.identity(), it, &machine.founding)) == Some(false) {
                return Err(format!(
                    "the request {} was not signed with that member's secrets.key: if the file is lost, use \
                     `replace-member` with a new card",
                    request.fingerprint()
                ));
            }
        }
        Ok(())
    }

    fn check_approver(&self, machine: &Machine, seat: ReplicaId) -> Result<(), String> {
        match self.peer_ids().any(|peer_id| machine.configuration().seat_of(peer_id) == Some(seat)) {
            true => Err(format!("{seat} cannot approve its own return: a quorum of the other members must")),
            false => Ok(()),
        }
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        machine.start_rejoining(&refresh(self), &self.members(), executed);
    }

    fn preview(&self, snapshot: &Snapshot) -> Preview {
        let (configuration, mut preview) = (&*snapshot.governance().without_pending_keys(), Preview::default());
        preview.replace("epoch", configuration.epoch, configuration.epoch + 1);
        for request in &self.requests {
            let Some(member) = configuration.members.iter().find(|member| request.applies_to(member)) else {
                return invalid(&format!("the request {} is out of date", request.fingerprint()));
            };
            let name = MemberReport::new(member, configuration.seat_of(member.peer_id));
            preview.replace(&format!("block key of {name}"), member.block_key, request.block_key());
            preview.note(format!(
                "Ask the operator of {name} for the fingerprint over a second channel. It must be {}.",
                request.fingerprint()
            ));
            snapshot.note_carried_consents(member, &mut preview);
            if is_first_key(request.identity(), member, snapshot.attachment::<Arc<Founding>>()).is_none() {
                preview.note(format!("The cluster cannot verify that the request is from the secrets.key of {name}."));
            }
        }
        preview
            .note("Every member gets new shares. If keys were stolen rather than lost, use `replace-member` instead.");
        let lost: ReplicaSet = self.peer_ids().filter(|_| !self.shares_destroyed).collect();
        if self.shares_destroyed {
            preview.note("Approve only if no disk, snapshot or backup can still have the lost shares.");
        }
        let mut exposure = snapshot.held().exposure_after(configuration.members.iter().map(|it| it.peer_id), false);
        let before = exposure.exposed;
        exposure.record_loss(lost);
        if exposure.exposed != before {
            preview.note(
                "This exposes keys. To avoid that, have the member restore a backup from the current epoch instead, or \
                 propose with --shares-destroyed if that is true.",
            );
        }
        note_exposure(snapshot, &exposure, false, &mut preview);
        preview
    }
}

impl Handler for Objection {
    fn check(&self, machine: &Machine, origin: Origin, _: Timestamp) -> Result<(), String> {
        match (machine.governance.get(&self.proposal), machine.configuration().member(origin.member)) {
            (Some(record), Some(member)) if Self::is_possible(record, member) => Ok(()),
            _ => Err("a member can object only to an open `rejoin` proposal in its name".into()),
        }
    }

    fn apply(&self, machine: &mut Machine, origin: Origin, executed: &mut Executed) {
        let peer_id = machine.configuration().members[origin.member.index()].peer_id;
        machine.governance.object(self.proposal, peer_id, machine.core.progress.agreed_time, &mut executed.rows);
    }
}
