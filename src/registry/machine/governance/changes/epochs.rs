//! The proposals that start, cancel and schedule epoch changes. None has a notice period: a compromised member must be
//! removable at once.

use std::sync::Arc;

use super::migration::check_member_keys;
use super::{Kind, invalid};
use crate::governance::epochs::{Founding, keys_in_use, rsa_issuer};
use crate::governance::keygen::Keys;
use crate::limits::{MAX_CERTIFICATE_DAYS, MIN_REFRESH_INTERVAL_S};
use crate::machine::{Executed, Machine, Snapshot};
use torrens_core::crypto::ecdsa::EcdsaPublic;
use torrens_core::time::Timestamp;
use torrens_registry::directory::rules::WITH_MEMBER_NAMES;
use torrens_registry::directory::rules::WITH_PROPOSALS;
use torrens_registry::directory::terms::Period;
use torrens_registry::governance::card::Card;
use torrens_registry::governance::epochs::MemberCard;
use torrens_registry::governance::epochs::{
    CancelEpoch, EpochChange, Epochal, Exposure, MemberReport, RefreshSchedule, Roster, roster,
};
use torrens_registry::governance::{Member, Preview};
use torrens_registry::signing::keyring::ZoneAlgorithm;

fn founders(roster: &Roster) -> usize {
    roster.members.iter().filter(|member| member.founding_seat().is_some()).count()
}

fn next_roster(change: &EpochChange, machine: &Machine) -> Result<Roster, String> {
    let configuration = machine.governance.without_pending_keys();
    roster(change, &configuration, &machine.core.committee, machine.core.epochs.last_peer_id)
}

impl Kind for EpochChange {
    fn check(&self, machine: &Machine, _: Timestamp) -> Result<(), String> {
        if let Some(transition) = &machine.core.epochs.transition {
            return Err(format!(
                "another epoch change is in progress until {} at the latest: wait for it, or end it with `torrens \
                 proposal new cancel-epoch`",
                transition.expires
            ));
        }
        // Clients and replicas take revision 1 to be the genesis, so no change may precede it.
        if machine.configuration().revision == 0 {
            return Err("the cluster has not stored its configuration yet: try again".into());
        }
        let roster = next_roster(self, machine)?;
        check_member_keys(self, roster.members.len(), machine)?;
        Keys::check_structure(&roster.committee)?;
        let mut algorithms = machine.zones.values().map(|zone| zone.key_ring().zone_algorithm());
        let needs_ecdsa = machine.core.keys.has_p256_keys() || algorithms.any(|it| it != ZoneAlgorithm::Ed25519);
        if needs_ecdsa && !EcdsaPublic::supports(&roster.committee) {
            return Err("this cluster has P-256 keys, which need a plain threshold without weights or classes".into());
        }
        let (left, needed) = (founders(&roster), machine.founding.rsa_threshold);
        match rsa_issuer(machine.authorities()).filter(|_| left < needed) {
            Some(issuer) => Err(format!(
                "issuer {} has an RSA key, which stays with the founders and takes {needed} of them, but {left} would \
                 remain: replace it with `torrens proposal new roll-issuer`, and wait until it is retired. That \
                 takes until its last certificate expires, at most {MAX_CERTIFICATE_DAYS} days",
                issuer.number
            )),
            None => Ok(()),
        }
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        let newcomers = next_roster(self, machine).map(|roster| roster.newcomers).unwrap_or_default();
        let member_keys = self.add.iter().filter_map(|card| Card::member_key(card));
        for key in newcomers.iter().flat_map(|newcomer| [newcomer.block_key, newcomer.link_key]).chain(member_keys) {
            machine.cancel_pending_key(key, executed);
        }
        machine.start_transition(self, executed);
    }

    fn preview(&self, snapshot: &Snapshot) -> Preview {
        let (configuration, committee) = (&*snapshot.governance().without_pending_keys(), snapshot.rules.committee());
        let roster = match roster(self, configuration, committee, snapshot.epochs().last_peer_id) {
            Ok(roster) => roster,
            Err(reason) => return invalid(&reason),
        };
        let mut preview = Preview::default();
        preview.replace("epoch", configuration.epoch, configuration.epoch + 1);
        preview.replace("structure", committee, &roster.committee);
        let name = |member: &Member| MemberReport::new(member, configuration.seat_of(member.peer_id));
        self.remove.iter().for_each(|seat| preview.remove(name(&configuration.members[seat.index()])));
        for (seat, member) in roster.committee.ids().zip(&roster.members) {
            match configuration.seat_of(member.peer_id) {
                None => preview.add(MemberReport::new(member, Some(seat))),
                Some(before) if before != seat => preview.note(format!("{} moves to seat {}.", name(member), seat.0)),
                Some(_) => {}
            }
        }
        preview.note("Every member gets new shares. Those that take part also get new block and link keys.");
        if !self.add.is_empty() {
            preview.note("The current epoch continues until every newcomer has joined and stored its shares.");
        }
        let has_other_members = !self.add.is_empty() || !self.remove.is_empty();
        if snapshot.rules.in_force() >= WITH_MEMBER_NAMES {
            snapshot.preview_names(&snapshot.directory, &roster.committee, &roster.members, &mut preview);
        } else if has_other_members {
            preview.note("No NS or address record changes. Update them in the zones and their parents.");
        }
        if has_other_members || roster.committee != *committee {
            preview.note("All other pending proposals become stale.");
        }
        if let Some(issuer) = rsa_issuer(snapshot.authorities()).filter(|_| has_other_members) {
            preview.note(format!(
                "The RSA key of issuer {} stays with {} founders, of whom {} must work.",
                issuer.number,
                founders(&roster),
                snapshot.attachment::<Arc<Founding>>().rsa_threshold
            ));
            if EcdsaPublic::supports(&roster.committee) && snapshot.authorities().active().number == issuer.number {
                preview.note("A P-256 issuer is generated, which the root must certify with `torrens root sign`.");
            }
        }
        for shortage in snapshot.holder_shortages(&roster.members) {
            preview.note(format!(
                "Afterwards, root {} {}. Then {}.",
                shortage.root,
                shortage.detail(),
                shortage.remedy()
            ));
        }
        let exposure = snapshot.held().exposure_after(roster.members.iter().map(|it| it.peer_id), self.replace_keys);
        note_exposure(snapshot, &exposure, self.replace_keys, &mut preview);
        if snapshot.predates(WITH_PROPOSALS) {
            preview
                .note("Clients from before protocol version 15 stop working, because they pin the current link keys.");
        }
        preview
    }
}

pub(super) fn note_exposure(snapshot: &Snapshot, exposure: &Exposure, replace_keys: bool, preview: &mut Preview) {
    let (exposed, shared): (Vec<_>, Vec<_>) =
        keys_in_use(snapshot, exposure).into_iter().map(|(key, _)| key).partition(|it| it.exposed);
    if let Some(most) = shared.iter().filter_map(|key| key.former_holders).max() {
        let keys = shared.iter().map(|key| key.key.as_str()).collect::<Vec<_>>().join(", ");
        preview.note(format!("Too few former members (at most {most}) have shares from one epoch to use {keys}."));
    }
    let holders = if replace_keys { "Holders of the old shares" } else { "Former members" };
    for key in &exposed {
        preview.note(format!("{holders} could use {}: {}.", key.key, key.remedy.as_deref().unwrap_or_default()));
    }
    if !exposed.is_empty() {
        preview.note("Zone key rollovers start by themselves. Each needs a new DS record or trust anchor to finish.");
    }
}

impl Kind for CancelEpoch {
    fn check(&self, machine: &Machine, _: Timestamp) -> Result<(), String> {
        let is_current = machine.core.epochs.transition.as_ref().is_some_and(|it| it.key_entry == self.transition);
        if is_current { Ok(()) } else { Err(format!("epoch change {} is not in progress", self.transition.0)) }
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        machine.abandon_transition(true, executed);
    }

    fn preview(&self, snapshot: &Snapshot) -> Preview {
        let mut preview = Preview::default();
        preview.note(format!("Epoch {} continues.", snapshot.configuration().epoch));
        preview.note("Newcomers that have been dealt shares count as former members.");
        preview
    }
}

impl Kind for RefreshSchedule {
    fn check(&self, machine: &Machine, _: Timestamp) -> Result<(), String> {
        if self.interval.is_some_and(|interval| interval < MIN_REFRESH_INTERVAL_S) {
            return Err(format!("refreshes must be at least {} apart", Period(MIN_REFRESH_INTERVAL_S)));
        }
        if self.interval == machine.core.epochs.refresh_interval {
            Err("this is the current schedule".into())
        } else {
            Ok(())
        }
    }

    fn apply(&self, machine: &mut Machine, executed: &mut Executed) {
        machine.schedule_refreshes(self.interval, executed);
    }

    fn preview(&self, snapshot: &Snapshot) -> Preview {
        let show = |interval: Option<u32>| interval.map_or_else(|| "off".into(), |it| Period(it).to_string());
        let mut preview = Preview::default();
        preview.replace("refresh interval", show(snapshot.epochs().refresh_interval), show(self.interval));
        if self.interval.is_some() {
            preview.note("A refresh starts without a proposal this long after the latest epoch change.");
            preview.note("Each refresh outdates the keys in every member's backups.");
            if snapshot.predates(WITH_PROPOSALS) {
                preview.note("Clients from before protocol version 15 stop working at the first one.");
            }
        }
        preview
    }
}
