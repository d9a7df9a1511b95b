//! Keeps the members' host names, the NS records and the CRL URLs in step with the member list.

use super::changes::note_crl_urls;
use super::statements::Handler;
use crate::limits::MAX_CRL_URLS;
use crate::machine::{Executed, Machine, Snapshot};
use crate::zones::zone_set::ZoneSet;
use torrens_core::codec;
use torrens_core::committee::{Committee, ReplicaSet};
use torrens_core::crypto::digest::hash;
use torrens_core::internal::FixedBug;
use torrens_core::time::Timestamp;
use torrens_registry::directory::Directory;
use torrens_registry::directory::apply::Revocation;
use torrens_registry::directory::rules::{WITH_FURTHER_SERVERS, WITH_MEMBER_NAMES};
use torrens_registry::governance::{Member, Origin, Preview};
use torrens_registry::internal::member_names::{
    Founders, Inputs, MemberHosts, NamesReport, Role, Update, are_name_servers, is_due, with_earlier_hosts,
};
use torrens_zone::name::Name;

impl Machine {
    /// Runs after every proposal.
    pub(crate) fn follow_members(&mut self, executed: &mut Executed) {
        self.follow_change_of_members(Some(&self.configuration().members.clone()), executed);
    }

    /// Runs after every change of the configuration. See [`Inputs::previous`].
    pub(crate) fn follow_change_of_members(&mut self, previous: Option<&[Member]>, executed: &mut Executed) {
        let Some(mut update) = self.name_update(previous) else { return };
        let delegations = outside_delegations(&update, &self.directory, &self.zone_set);
        update.state.outdated_delegations.extend(delegations);
        let Update { state, edits, crl_urls, revoked } = update;
        self.change_member_hosts(executed, |current| *current = state);
        for (apex, edits) in &edits {
            if let Some(zone) = self.zones.get_mut(apex) {
                zone.queue_all(edits.keys().map(|(name, _)| name.clone()));
            }
        }
        executed.rows.extend(self.directory.edit_operator_records(edits));
        for host in revoked {
            self.revoke(&host, Revocation::OfTitle, executed);
        }
        if crl_urls != self.configuration().crl_urls {
            executed.rows.push(self.governance.configure(|configuration| configuration.crl_urls.clone_from(&crl_urls)));
            self.follow_configuration();
            let now = self.core.progress.agreed_time;
            // This fails only if the CA's history is full. New certificates need working URLs even then, and the hosts in
            // the issuer's certificate stay reserved.
            self.apply_to_authorities(executed, |set, _| set.request_crl_urls(&crl_urls, now));
        }
    }

    /// Runs in every commit, after the operations and before zone versions start. A host's title thus ends in the same
    /// version that has the operators' records.
    pub(crate) fn step_member_names(&mut self, executed: &mut Executed) {
        if is_due(&self.directory, self.reservation_time()) {
            self.follow_members(executed);
        }
    }

    /// Reserves the hosts of an existing cluster's members, without changing any record.
    pub(crate) fn adopt_member_names(&mut self, executed: &mut Executed) {
        let reserved = with_earlier_hosts(&self.directory, &self.configuration().crl_urls, self.authorities());
        self.change_member_hosts(executed, |state| *state = reserved);
        if let Some(update) = self.name_update(Some(&self.configuration().members)) {
            self.change_member_hosts(executed, |state| *state = update.state);
        }
    }

    /// Completes the first state. A successor inherits its predecessor's hosts, but not the members that had them.
    pub(crate) fn found_member_names(&mut self, Founders(founders): Founders, executed: &mut Executed) {
        self.change_member_hosts(executed, |state| {
            state.crl_urls_follow = !founders.is_empty();
            state.founders = founders;
            state.reports.clear();
            let assigned = state.hosts.values_mut().filter(|host| host.role.member().is_some());
            assigned.for_each(|host| host.role = Role::Vacant);
        });
        if self.succeeded.is_none() {
            self.follow_new_zones(self.directory.zones().keys().cloned().collect(), executed);
            self.follow_members(executed);
        } else {
            // The inherited state does not tell the predecessor's members from its secondaries.
            self.follow_change_of_members(None, executed);
        }
    }

    /// Makes the NS records of these zones follow the member list, if they name the members.
    pub(crate) fn follow_new_zones(&mut self, mut zones: Vec<Name>, executed: &mut Executed) {
        zones.retain(|zone| {
            are_name_servers(&self.directory, zone, &self.configuration().members, self.rules.in_force())
        });
        self.change_member_hosts(executed, |state| state.following_zones.extend(zones));
    }

    pub(crate) fn change_member_hosts(&mut self, executed: &mut Executed, change: impl FnOnce(&mut MemberHosts)) {
        if self.rules.in_force() >= WITH_MEMBER_NAMES
            && let Some(row) = self.directory.change_member_hosts(change)
        {
            executed.rows.push(row);
            executed.changed = true;
        }
    }

    /// The time by which reservations end.
    fn reservation_time(&self) -> Timestamp {
        if FixedBug::TimeJumpFreesHost.is_planted() { self.core.progress.agreed_time } else { self.irrevocable_time() }
    }

    fn name_update(&self, previous: Option<&[Member]>) -> Option<Update> {
        if self.rules.in_force() < WITH_MEMBER_NAMES || FixedBug::MemberHostIsFree.is_planted() {
            return None;
        }
        let configuration = self.configuration();
        Some(Update::new(Inputs {
            directory: &self.directory,
            committee: configuration.committee.as_ref().unwrap_or(&self.core.committee),
            members: &configuration.members,
            previous: previous.filter(|_| self.rules.in_force() >= WITH_FURTHER_SERVERS),
            joining: &configuration.joining,
            crl_urls: &configuration.crl_urls,
            max_crl_url_bytes: MAX_CRL_URLS,
            authorities: self.authorities(),
            now: self.core.progress.agreed_time,
            irrevocable: self.reservation_time(),
        }))
    }
}

impl Snapshot {
    /// Unstable: `None` before protocol version 18.
    #[doc(hidden)]
    pub fn member_names(&self) -> Option<NamesReport> {
        let configuration = self.configuration();
        (self.rules.in_force() >= WITH_MEMBER_NAMES)
            .then(|| NamesReport::new(&self.directory, &configuration.members, &configuration.joining))
    }

    /// Adds what would follow from this directory and these members.
    pub(crate) fn preview_names(
        &self,
        directory: &Directory,
        committee: &Committee,
        members: &[Member],
        preview: &mut Preview,
    ) {
        let configuration = self.configuration();
        let inputs = Inputs {
            directory,
            committee,
            members,
            previous: (self.rules.in_force() >= WITH_FURTHER_SERVERS).then_some(&configuration.members),
            joining: &configuration.joining,
            crl_urls: &configuration.crl_urls,
            max_crl_url_bytes: MAX_CRL_URLS,
            authorities: self.authorities(),
            now: self.progress.agreed_time,
            // No proposal ends a reservation early.
            irrevocable: Timestamp(0),
        };
        let update = Update::new(inputs);
        update.preview(inputs, &configuration.members, preview);
        if let [zone, others @ ..] = &outside_delegations(&update, directory, self.zone_set())[..] {
            let others = if others.is_empty() { String::new() } else { format!(" and of {} more zones", others.len()) };
            preview
                .note(format!("The parent's delegation of {zone}{others} must be updated. `torrens status` will ask."));
        }
        if update.crl_urls != configuration.crl_urls {
            note_crl_urls(self, &update.crl_urls, preview);
        }
    }
}

/// The changed delegations that the cluster does not update itself.
fn outside_delegations(update: &Update, directory: &Directory, zones: &ZoneSet) -> Vec<Name> {
    let is_added = |zone: &Name| zones.added.contains_key(zone);
    let mut changed = update.changed_delegations(directory);
    changed.retain(|child| !directory.delegating_zone(child).is_some_and(|parent| is_added(child) || is_added(parent)));
    changed
}

impl Handler for Founders {
    fn check(&self, machine: &Machine, origin: Origin, _: Timestamp) -> Result<(), String> {
        let (state, member) = (machine.directory.member_hosts(), machine.configuration().member(origin.member));
        if !state.founders.is_empty() || member.is_none_or(|member| state.reports.contains_key(&member.peer_id)) {
            return Err("the founders' addresses are already reported".into());
        }
        if self.0.len() != machine.founding.identities.len() {
            return Err("the report has the wrong number of founders".into());
        }
        Ok(())
    }

    /// Until a correct member is among the reporters, the state stores only a digest.
    fn apply(&self, machine: &mut Machine, origin: Origin, executed: &mut Executed) {
        let digest = hash("torrens v1 founders' addresses", &[&codec::encode(self)]);
        let (mut reports, mut agreeing) = (machine.directory.member_hosts().reports.clone(), ReplicaSet::EMPTY);
        reports.extend(machine.configuration().member(origin.member).map(|member| (member.peer_id, digest)));
        for (seat, member) in machine.core.committee.ids().zip(&machine.configuration().members) {
            if reports.get(&member.peer_id) == Some(&digest) {
                agreeing.insert(seat);
            }
        }
        if !machine.is_kernel(agreeing) {
            return machine.change_member_hosts(executed, |state| state.reports = reports);
        }
        // Adoption publishes nothing, so a title that has ended earlier in this commit must be replaced first.
        machine.step_member_names(executed);
        machine.change_member_hosts(executed, |state| {
            state.founders.clone_from(&self.0);
            state.reports.clear();
        });
        machine.adopt_member_names(executed);
    }
}
