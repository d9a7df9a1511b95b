//! Executes the requests of a block, whatever their kind: skips duplicates, charges the proposer and stores outcomes.

use std::sync::Arc;

use super::extensions::Request;
use super::kind::{RequestKind, classify};
use crate::ca::acme::orders::since_rules;
use crate::compat::proposer_limits::{self, BlockLimits};
use crate::limits::{MAX_CREDITED, SAME_TIME_COMMITS};
use crate::machine::{Executed, Machine};
use crate::titles::operations::TooSoon;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::time::Timestamp;
use torrens_registry::ca::acme::{ChallengeResponse, Finalization, KeyChange, Revocation};
use torrens_registry::directory::decide::{admit, read};
use torrens_registry::directory::operation::{SignedOperation, VerifiedOperation};
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rejection::Rejection;
use torrens_registry::directory::rules::{NotUpgraded, WITH_ABRIDGED_REFUSALS, WITH_CHALLENGES};
use torrens_registry::directory::terms::change::ApprovedTerms;
use torrens_registry::directory::update::SignedUpdate;
use torrens_registry::protocol::envelope::operation_of;
use torrens_registry::protocol::outcome::{self, Accepted, Outcome};
use torrens_registry::protocol::progress::Progress;
use torrens_state::Moment;
use torrens_zone::name::Name;

impl Machine {
    /// Executes a decrypted envelope, and charges its proposer.
    pub(crate) fn execute_envelope(
        &mut self,
        envelope: Digest,
        message: &[u8],
        proposer: ReplicaId,
        moment: &Moment,
        executed: &mut Executed,
    ) {
        let (mut meter, operation) = (self.start_meter(executed), operation_of(message));
        meter.is_sealed = true;
        // Only owners' operations can be sealed.
        let verified = operation.map_or(Err(Refusal::NotAnOperation), |bytes| admit(bytes, self.rules.in_force()));
        // Anyone can seal an operation again that has already executed, which reads nothing.
        let new = verified.as_ref().ok().filter(|it| !self.outcomes.knows(&it.digest()) && !self.is_pruned(it));
        self.charges.reads = new.and_then(|verified| self.reads_of_operation(verified));
        let is_accepted = self.execute_decrypted(verified, envelope, proposer, moment, executed);
        if is_accepted {
            executed.carried(proposer).bytes_of_use += message.len();
        } else {
            executed.carried(proposer).in_vain += 1;
            let refusals = proposer_limits::refusals_per_sealed(self.rules.in_force());
            self.refusal_quota.charge_refusal(proposer, refusals, self.core.progress.agreed_time);
        }
        self.charge(proposer, operation.unwrap_or_default(), is_accepted, meter, executed);
        executed.changed = true;
    }

    /// Returns whether the operation was accepted. Its outcome is stored under its own digest, which only its owner
    /// knew before, and under that of the envelope.
    fn execute_decrypted(
        &mut self,
        operation: Result<VerifiedOperation, Refusal>,
        envelope: Digest,
        proposer: ReplicaId,
        moment: &Moment,
        executed: &mut Executed,
    ) -> bool {
        let (valid_until, outcome) = match operation {
            Ok(verified) => {
                // Only the envelope is refused, which tells the owner to submit the same operation again.
                let outcome = self
                    .execute_or_defer(&verified, proposer, moment, executed)
                    .unwrap_or_else(|TooSoon| Some(self.next_outcome(Err(Rejection::StepTooSoon.into()))));
                (verified.operation().valid_until, outcome)
            }
            Err(refusal) => (Timestamp(0), Some(self.next_outcome(Err(refusal)))),
        };
        let is_accepted = outcome.as_ref().is_some_and(|outcome| outcome.result.is_ok());
        // Stored even beyond the quota of refusals, so that no ciphertext is decrypted twice.
        self.outcomes.insert(envelope, valid_until, self.core.progress.agreed_time, outcome, &mut executed.rows);
        is_accepted
    }

    /// Executes the unsealed requests in a block of `author`.
    pub(crate) fn execute_operations(
        &mut self,
        operations: Vec<Vec<u8>>,
        author: ReplicaId,
        moment: &Moment,
        executed: &mut Executed,
    ) {
        let mut limits = BlockLimits::default();
        for bytes in operations {
            // The digest identifies a duplicate without verifying its signature again.
            let digest = SignedOperation::digest_of_bytes(&bytes);
            if self.outcomes.knows(&digest) {
                // Several proposers can include a request before they see each other's blocks. That is not wasted work.
                let lately = |outcome: &Outcome| outcome.height + SAME_TIME_COMMITS > self.core.progress.height;
                if self.outcomes.get(&digest).is_some_and(lately) {
                    self.credit(author, digest, bytes.len(), executed);
                }
                executed.operations.push(digest);
                continue;
            }
            if self.defers(author, bytes.len(), &mut limits) {
                executed.passed_over.push(digest);
                continue;
            }
            let meter = self.start_meter(executed);
            let is_accepted = self.execute_bytes(&bytes, digest, author, moment, executed);
            if is_accepted {
                self.record_quorum(&bytes, executed);
            }
            #[cfg(debug_assertions)]
            crate::planted_panic::check("execution", &bytes);
            self.charge(author, &bytes, is_accepted, meter, executed);
            if is_accepted {
                self.credit(author, digest, bytes.len(), executed);
            } else {
                executed.carried(author).in_vain += 1;
            }
        }
    }

    /// Credits `author` for a useful operation, once however often it proposes it.
    fn credit(&mut self, author: ReplicaId, digest: Digest, bytes: usize, executed: &mut Executed) {
        if self.credited.len() >= MAX_CREDITED {
            self.credited.clear();
        }
        if self.credited.insert((digest, author)) {
            executed.carried(author).bytes_of_use += bytes;
        }
    }

    /// Executes a request of any kind. Returns whether it was accepted.
    pub(crate) fn execute_bytes(
        &mut self,
        bytes: &[u8],
        digest: Digest,
        author: ReplicaId,
        moment: &Moment,
        executed: &mut Executed,
    ) -> bool {
        let (now, rules) = (self.core.progress.agreed_time, self.rules.in_force());
        let kind = classify(bytes).under(rules);
        if kind == RequestKind::Upgrade && self.execute_upgrade(bytes, digest, executed) {
            return true;
        }
        // An unsigned or malformed request gets no outcome, and no correct replica proposes one. An operation beyond
        // its proposer's growth quota gets none either, so that another block can include it.
        let outcome = match kind {
            // An invalid upgrade is read as an operation, like a prefix that this version lacks.
            RequestKind::Operation | RequestKind::Upgrade => {
                let verified = self.admitted.take(&digest).map_or_else(|| admit(bytes, rules), Ok);
                if verified.as_ref().is_ok_and(|it| self.may_follow_deferred(author, it.operation())) {
                    executed.passed_over.push(digest);
                    return false;
                }
                match verified.inspect(|it| self.charges.reads = self.reads_of_operation(it)) {
                    Ok(verified) if self.has_room(author, &verified, now) => {
                        Some(self.execute_operation(&verified, author, moment, executed))
                    }
                    Ok(_) => {
                        executed.without_room.push((author, digest));
                        None
                    }
                    Err(_) => None,
                }
            }
            RequestKind::Terms => {
                let read = ApprovedTerms::read(bytes, &self.rules).ok();
                executed.operations.extend(read.is_none().then_some(digest));
                read.map(|(change, signer)| self.execute_terms(&change, (digest, signer), author, moment, executed))
            }
            RequestKind::Order => {
                let read = Finalization::read(bytes).ok().filter(|order| since_rules(order) <= rules);
                self.charges.reads = read.as_ref().and_then(|it| self.reads_of_order(it, &|_| true));
                read.map(|finalization| self.execute_order(&finalization, digest, author, moment, executed))
            }
            RequestKind::Revocation => {
                let read = Revocation::read(bytes).ok().filter(|it| it.key().is_none() || rules >= WITH_CHALLENGES);
                self.charges.reads = read.as_ref().and_then(|it| self.reads_of_revocation(it));
                read.map(|revocation| self.execute_acme_revocation(&revocation, digest, author, moment, executed))
            }
            RequestKind::ChallengeResponse => {
                let read = ChallengeResponse::read(bytes).ok();
                read.map(|response| self.execute_response(&response, digest, author, moment, executed))
            }
            RequestKind::KeyChange => {
                let read = KeyChange::read(bytes).ok();
                read.map(|change| self.execute_key_change(&change, digest, author, moment, executed))
            }
            RequestKind::TimeStamp => return self.execute_time_stamp(bytes, digest, author, moment, executed),
            RequestKind::Update => {
                match SignedUpdate::read(bytes)
                    .inspect(|it| self.charges.reads = it.reads(&self.directory, now, &|_| true))
                {
                    Ok(update) if self.has_room_for_update(0, author, &update, now) => {
                        Some(self.execute_update(&update, author, moment, executed))
                    }
                    Ok(_) => {
                        executed.without_room.push((author, digest));
                        None
                    }
                    Err(_) => None,
                }
            }
            RequestKind::Extension(_) => {
                match Request::read(bytes, &self.rules, &self.directory).inspect(|it| self.meter_request(it)) {
                    Ok(request) if self.has_room_for_request(author, &request, now) => {
                        Some(self.execute_request(&request, digest, author, moment, executed))
                    }
                    Ok(_) => {
                        executed.without_room.push((author, digest));
                        None
                    }
                    Err(_) => {
                        // A key may have changed since admission. Pools must not propose the request again.
                        executed.operations.push(digest);
                        None
                    }
                }
            }
        };
        let Some(outcome) = outcome else {
            // Several signatures may have been verified.
            let others = read(bytes, rules).map_or(0, |signed| signed.others.len());
            self.refusal_quota.charge_refusal(author, 1 + others as u64, now);
            return false;
        };
        outcome.is_some_and(|outcome| outcome.result.is_ok())
    }

    /// Schedules a protocol upgrade for the end of the commit. Returns whether it is valid.
    fn execute_upgrade(&mut self, bytes: &[u8], digest: Digest, executed: &mut Executed) -> bool {
        match self.rules.read(bytes) {
            Some(Ok(version)) => {
                self.upgraded = self.upgraded.max(Some(version));
                let now = self.core.progress.agreed_time;
                self.outcomes.insert(digest, Timestamp(u64::MAX), now, None, &mut executed.rows);
                executed.operations.push(digest);
                executed.changed = true;
                true
            }
            // Another upgrade was faster, or an approval key has changed since admission.
            Some(Err(NotUpgraded::Past { .. } | NotUpgraded::BadSignature(_))) => {
                executed.operations.push(digest);
                false
            }
            Some(Err(_)) | None => false,
        }
    }

    /// Executes a request that only its signed expiry protects from a replay once it is forgotten.
    pub(crate) fn execute_once(
        &mut self,
        (digest, valid_until): (Digest, Timestamp),
        proposer: ReplicaId,
        moment: &Moment,
        executed: &mut Executed,
        judge: impl FnOnce(&mut Self, &mut Executed) -> Result<Accepted, Refusal>,
    ) -> Option<Arc<Outcome>> {
        let is_new = !self.outcomes.knows(&digest);
        if is_new && self.recovery.is_void(&digest, valid_until) {
            executed.operations.push(digest);
            return None;
        }
        let outcome = self.execute_unless_known((digest, valid_until), proposer, moment, executed, judge);
        if is_new && outcome.is_some() {
            self.note_executed(&digest, valid_until);
        }
        outcome
    }

    /// Executes a request, unless it is remembered or outside its window, and remembers it until `valid_until`.
    pub(crate) fn execute_unless_known(
        &mut self,
        (digest, valid_until): (Digest, Timestamp),
        proposer: ReplicaId,
        moment: &Moment,
        executed: &mut Executed,
        judge: impl FnOnce(&mut Self, &mut Executed) -> Result<Accepted, Refusal>,
    ) -> Option<Arc<Outcome>> {
        let now = self.core.progress.agreed_time;
        if self.outcomes.knows(&digest) {
            executed.operations.push(digest);
            return self.outcomes.shared(&digest);
        }
        if !outcome::counts(valid_until, now, moment.reached) {
            self.refusal_quota.charge_refusal(proposer, 1, now);
            return None;
        }
        let result = judge(self, executed);
        if result.as_ref().is_err_and(Refusal::is_too_soon) {
            // The pools keep it, and run rounds until consensus time lets it pass.
            executed.passed_over.push(digest);
            return None;
        }
        if result.is_err() {
            let is_throttled = self.refusal_quota.is_throttled(proposer, now);
            self.refusal_quota.charge_refusal(proposer, 1, now);
            if is_throttled {
                executed.passed_over.push(digest);
                return None;
            }
        }
        executed.operations.push(digest);
        let outcome = self.next_outcome(result);
        self.outcomes.insert(digest, valid_until, now, Some(Arc::clone(&outcome)), &mut executed.rows);
        executed.changed = true;
        Some(outcome)
    }

    /// Assigns the next position, and builds the outcome for it.
    fn next_outcome(&mut self, result: Result<Accepted, Refusal>) -> Arc<Outcome> {
        self.core.progress.position += 1;
        let Progress { height, agreed_time: time, position, .. } = self.core.progress;
        let result =
            if self.rules.in_force() >= WITH_ABRIDGED_REFUSALS { result.map_err(Refusal::abridged) } else { result };
        Arc::new(Outcome { position, height, time, result: result.map_err(Refusal::without_reason) })
    }

    /// The outcome of an accepted request that changes no published record.
    pub(crate) fn accept(&self, title: &Name) -> Accepted {
        let zone = self.directory.zone_of_title(title).and_then(|zone| self.zones.get(&zone.apex));
        let serial = zone.and_then(|zone| zone.serial()).unwrap_or_default();
        Accepted { title: title.clone(), serial, certificate: false }
    }
}
