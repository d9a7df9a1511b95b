//! The registry's part in each step of a commit.

use std::collections::BTreeMap;

use super::{Executed, Machine};
use crate::compat::proposer_limits;
use crate::compat::service::{Registry, Titles};
use crate::metering::budget::Budget;
use crate::primary::{Candidate, Part, Vote};
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::dealing::Suite;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::crypto::frost::Aggregation;
use torrens_core::internal::FixedBug;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_order::Commit;
use torrens_registry::directory::rules::{
    RULES_ROW, WITH_BEACONS, WITH_ECDSA_PIPELINING, WITH_ENROLMENT_BURSTS, WITH_KEY_CONFIRMATION,
    WITH_KEY_REPLACEMENT_TIMES, WITH_MEGA_ENCRYPTION, WITH_MEMBER_NAMES, WITH_PACKED_ROWS, WITH_POST_QUANTUM_KEYS,
    WITH_PROPOSALS, WITH_RECOVERY_DECISIONS, WITH_ROAST_RETRIES, WITH_ROUND_ROBIN_RETRIES, WITH_SHARING_ORIGINS,
    WITH_UNIQUE_FROST_SIGNATURES,
};
use torrens_registry::governance::Membership;
use torrens_registry::governance::card::Card;
use torrens_registry::signing::TaskId;
use torrens_state::{Core, Moment};
use torrens_threshold::Retries;
use torrens_zone::name::Name;

impl torrens_state::Machine for Machine {
    type Interface = Titles;
    type Service = Registry;
    type Label = Name;
    type Vote = Vote;
    type Part = Part;
    type Taken = BTreeMap<Name, Candidate>;
    type Card = Card;

    fn core(&self) -> &Core<Self> {
        &self.core
    }

    fn core_mut(&mut self) -> &mut Core<Self> {
        &mut self.core
    }

    fn membership(&self) -> &Membership {
        self.configuration()
    }

    fn is_key_taken(&self, key: &PublicKey) -> bool {
        self.governance.without_pending_keys().is_member_key(key)
    }

    fn change_membership(&mut self, executed: &mut Executed, change: impl FnOnce(&mut Membership)) {
        self.configure(executed, |configuration| change(configuration));
    }

    fn knows(&self, request: &Digest) -> bool {
        Self::knows(self, request)
    }

    fn accepted(&self, request: &Digest) -> bool {
        Self::accepted(self, request)
    }

    fn has_work(&self, now: Timestamp) -> bool {
        Self::has_work(self, now)
    }

    fn ordered(&mut self, commit: &Commit, reading: Timestamp) {
        self.recovery.reading = Some(reading);
        self.meter_commit(commit);
    }

    fn has_room_for_sealed(&self, proposer: ReplicaId, now: Timestamp) -> bool {
        Self::has_room_for_sealed(self, proposer, now)
    }

    fn meter_sealed(&mut self, proposer: ReplicaId, envelopes: &[Vec<u8>], now: Timestamp) -> usize {
        self.charge_sealed(proposer, envelopes, now)
    }

    fn invalid_ciphertext(&mut self, proposer: ReplicaId, now: Timestamp) {
        proposer_limits::on_invalid_ciphertext(&mut self.refusal_quota, proposer, now, self.rules.in_force());
    }

    fn begin_commit(&mut self, executed: &mut Executed) {
        self.zones.wake_due(self.core.progress.agreed_time);
        self.end_titles(executed);
        self.restore_titles(executed);
        self.sweep_titles(executed);
        self.step_proposals(executed);
    }

    fn signed(&mut self, task: TaskId, signature: Vec<u8>, executed: &mut Executed) {
        if let Some(rows) = self
            .zones
            .signing_mut()
            .find_map(|zone| zone.signed_in_bulk(task, &signature).or_else(|| zone.signed_ahead(task, &signature)))
        {
            return executed.rows.extend(rows);
        }
        let row = self.zones.signing_mut().find_map(|zone| zone.signed(task, &signature));
        let rows = row.map(|row| vec![row]).or_else(|| {
            executed.changed = true;
            let certificate = self.certificates.signed(task, &signature).map(|row| vec![row]);
            let now = self.core.progress.agreed_time;
            certificate
                .or_else(|| self.revocations.signed(task, &signature))
                .or_else(|| self.time_stamps.signed(task, &signature, now, self.issuers.founding()))
                .or_else(|| self.issuers.signed(task, &signature))
        });
        executed.rows.extend(rows.into_iter().flatten());
    }

    fn execute_sealed(
        &mut self,
        envelope: Digest,
        message: &[u8],
        proposer: ReplicaId,
        moment: &Moment,
        executed: &mut Executed,
    ) {
        self.execute_envelope(envelope, message, proposer, moment, executed);
    }

    fn execute_requests(
        &mut self,
        requests: Vec<Vec<u8>>,
        proposer: ReplicaId,
        moment: &Moment,
        executed: &mut Executed,
    ) {
        self.execute_operations(requests, proposer, moment, executed);
        self.budget.level(&self.core.committee);
    }

    fn execute_attachments(
        &mut self,
        proposer: ReplicaId,
        votes: Vec<Vote>,
        parts: Vec<Part>,
        executed: &mut Executed,
    ) {
        self.count_votes(proposer, votes, parts, executed);
    }

    fn request_signatures(&mut self, executed: &mut Executed) {
        self.take_from_primaries(executed);
        self.publish_versions(executed);
        // A zone that the next step adds has no reserved names until the end of the commit.
        self.step_member_names(executed);
        self.step_zone_set(executed);
        self.step_key_rings(executed);
        self.start_versions(executed);
        self.step_issuers(executed);
        executed.rows.extend(self.sign_queued());
        executed.rows.extend(self.list_revoked());
        executed.rows.extend(self.sign_time_stamps());
    }

    fn end_commit(&mut self, moment: &Moment, executed: &mut Executed) {
        let now = self.core.progress.agreed_time;
        executed.rows.extend(self.outcomes.expire(now));
        self.pruning.step(self.core.progress, &mut self.outcomes, &mut executed.rows);
        executed.rows.extend(self.certificates.expire(now));
        self.lost_certificates.expire(now, &mut executed.rows);
        executed.rows.extend(self.authorizations.expire(now));
        executed.rows.extend(self.time_stamps.expire(now));
        self.retire_issuers(executed);
        executed.rows.extend(self.inceptions.expire(now));
        self.staging.expire(now, &mut executed.rows);
        executed.rows.extend(self.directory.forget_invitations(self.irrevocable_time()));
        if self.rules.in_force() >= WITH_BEACONS {
            executed.rows.extend(self.directory.draw_beacon(&moment.coin.0, now));
        }
        if let Some(version) = self.upgraded.take() {
            self.upgrade(version, executed);
        }
        self.update_configuration(executed);
        #[cfg(debug_assertions)]
        self.check_idle_zone();
        self.zones.end_commit(now);
    }

    fn settle(&mut self, last: &Commit, executed: &mut Executed) {
        self.recover_time(last, executed);
    }

    fn finish(&mut self, executed: &mut Executed) {
        if self.rules.in_force() >= WITH_MEMBER_NAMES {
            // Members' records can change after the zones have stored their queues.
            self.zones.step(&mut executed.rows, |_, zone| Vec::from_iter(zone.take_queue_row()));
        }
        self.zone_rows.observe(&executed.rows);
        self.core.store_keys(executed);
        self.recovery.finish(self.core.progress.agreed_time, &mut executed.rows);
        self.core.store_tasks(executed);
        executed.rows.extend(self.refusal_quota.take_row());
        executed.rows.extend(self.budget().map(Budget::row));
        executed.rows.extend(self.batch_delay.take_row());
        self.core.store_progress(executed);
        self.packed_rows.pack(&mut executed.rows, self.rules.in_force() >= WITH_PACKED_ROWS);
    }

    fn confirms_member_keys(&self) -> bool {
        self.rules.in_force() >= WITH_KEY_CONFIRMATION
    }

    fn records_key_replacements(&self) -> bool {
        self.rules.in_force() >= WITH_KEY_REPLACEMENT_TIMES
    }

    fn records_sharing_origins(&self) -> bool {
        self.rules.in_force() >= WITH_SHARING_ORIGINS
    }

    fn dealing_suite(&self) -> Suite {
        if self.rules.in_force() >= WITH_MEGA_ENCRYPTION && !FixedBug::MegaNotActivated.is_planted() {
            Suite::Mega
        } else {
            Suite::Schnorr
        }
    }

    fn signing_retries(&self) -> Retries {
        match self.rules.in_force() {
            WITH_ROAST_RETRIES.. => Retries::Roast,
            WITH_ROUND_ROBIN_RETRIES.. => Retries::RoundRobin,
            _ => Retries::Doubling,
        }
    }

    fn frost_aggregation(&self) -> Aggregation {
        if self.rules.in_force() >= WITH_UNIQUE_FROST_SIGNATURES { Aggregation::Unique } else { Aggregation::AnyValid }
    }

    fn retries_selections(&self) -> bool {
        self.rules.in_force() >= WITH_POST_QUANTUM_KEYS
    }

    fn allows_enrolment_bursts(&self) -> bool {
        self.rules.in_force() >= WITH_ENROLMENT_BURSTS
    }

    fn pipelines_ecdsa(&self) -> bool {
        self.rules.in_force() >= WITH_ECDSA_PIPELINING
    }

    fn recovers_by_decision(&self) -> bool {
        self.rules.in_force() >= WITH_RECOVERY_DECISIONS
    }

    fn previous_approval_key(&self, seat: ReplicaId) -> Option<PublicKey> {
        self.governance.previous_key(seat)
    }

    fn resume_after_recovery(&mut self, executed: &mut Executed) {
        let rows = self.directory.restart_delays(self.core.progress.agreed_time);
        executed.changed |= !rows.is_empty();
        executed.rows.extend(rows);
    }

    fn offline_keys(&self) -> u32 {
        self.authorities().roots.len() as u32
    }

    fn change_seats(&mut self, previous: &Membership, executed: &mut Executed) {
        self.move_seats(previous, executed);
        self.step_serials(executed);
    }

    fn review_keys(&mut self, has_other_members: bool, executed: &mut Executed) {
        self.replace_exposed_keys(has_other_members, executed);
    }

    fn replace_keys(&mut self, executed: &mut Executed) {
        self.roll_exposed_zone_keys(executed);
    }

    fn forget_approvals(&mut self, executed: &mut Executed) {
        self.governance.invalidate_all(self.core.progress.agreed_time, &mut executed.rows);
    }
}

impl Machine {
    fn upgrade(&mut self, version: u16, executed: &mut Executed) {
        if (self.rules.in_force() + 1..=version).contains(&WITH_PROPOSALS) {
            self.keep_acme_in_use(executed);
            self.recovery.begin(self.core.progress.agreed_time, self.outcomes.known(), &mut executed.rows);
        }
        self.rules.go_over_to(version);
        self.activate(version);
        self.admitted.forget_all();
        self.adopt_member_names(executed);
        executed.rows.push(Row::put(Table::Meta, RULES_ROW, codec::encode(&version)));
        executed.unknown_rules = Some(version).filter(|version| *version > self.known_rules);
        self.step_issuers(executed);
    }
}
