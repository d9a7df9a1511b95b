//! Adopts the versions that replicas have transferred from primaries, or holds them
//! ([`torrens_registry::directory::primary::holds`]).

use super::{Part, Taken, Vote};
use crate::governance::statements::Handler;
use crate::limits::MAX_CHECK_FAILURE;
use crate::machine::{Executed, Machine};
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::time::Timestamp;
use torrens_registry::directory::primary::Update;
use torrens_registry::directory::primary::holds::{Pending, Release};
use torrens_registry::directory::rules::WITH_PROPOSALS;
use torrens_registry::governance::primary::{ZoneCheck, version_subject};
use torrens_registry::governance::{Change, Origin};
use torrens_registry::protocol::progress::Progress;
use torrens_zone::name::Name;

impl Machine {
    pub(crate) fn count_votes(
        &mut self,
        author: ReplicaId,
        votes: Vec<Vote>,
        parts: Vec<Part>,
        executed: &mut Executed,
    ) {
        for vote in votes {
            self.zones.wake(&vote.zone);
            match self.ballots.get_mut(&vote.zone) {
                Some(ballot) => ballot.vote(author, vote, &self.core.committee, &mut executed.rows),
                // The zone may have been removed since the vote was cast.
                None if self.zone_set.changes() > 0 => {}
                None => executed.faults.push((author, format!("vote on {}, which has no primary", vote.zone))),
            }
        }
        for Part { zone, bytes } in parts {
            if let Some(ballot) = self.ballots.get_mut(&zone) {
                let (size, rows) = (bytes.len(), executed.rows.len());
                ballot.part(bytes, &mut executed.rows);
                if executed.rows.len() > rows {
                    executed.carried(author).bytes_of_use += size;
                }
            }
        }
    }

    /// Handles the versions whose last part was ordered, and adopts the pending versions that nothing holds any more.
    pub(crate) fn take_from_primaries(&mut self, executed: &mut Executed) {
        let waiting = self.zones.active().map(|(apex, _)| apex).filter(|apex| self.awaits_adoption(apex));
        for apex in waiting.cloned().collect::<Vec<_>>() {
            // The zone stays active, so parts and check results need not wake it.
            self.zones.wake(&apex);
            let ballot = self.ballots.get_mut(&apex);
            if let Some(taken) = ballot.and_then(|ballot| ballot.take(&self.directory, &mut executed.rows)) {
                self.receive_version(&apex, taken, executed);
            }
            let is_clear = |version: &&Pending| self.directory.obstacles(&apex, version).is_clear(&self.core.committee);
            if let Some(id) = self.directory.holds(&apex).pending().iter().rfind(is_clear).map(|version| version.id) {
                self.adopt_pending(&apex, &id, executed);
            }
        }
    }

    /// Whether the zone has a version from its primary that has won the vote, but is not adopted yet.
    pub(crate) fn awaits_adoption(&self, apex: &Name) -> bool {
        let Some(ballot) = self.ballots.get(apex) else { return false };
        ballot.chosen().is_some() || !self.directory.holds(apex).pending().is_empty()
    }

    fn receive_version(&mut self, apex: &Name, taken: Taken, executed: &mut Executed) {
        let Taken { candidate, voters, judged } = taken;
        executed.taken.insert(apex.clone(), candidate.clone());
        let (changes, update) = match judged {
            Ok(judged) => judged,
            Err(error) => {
                let fault = |voter| (voter, format!("vote for invalid zone changes: {error}"));
                return executed.faults.extend(voters.iter().map(fault));
            }
        };
        // The height makes the id unique, so a release cannot apply to the same changes against another base.
        let id =
            hash("torrens v1 pending zone version", &[&codec::encode(&(apex, self.core.progress.height, &candidate))]);
        let pending = self.governance.records().filter(|(_, record)| record.status.is_pending());
        let releases: Vec<Release> = pending
            .filter_map(|(_, record)| {
                let Change::ReleaseVersion(change) = &record.proposal.change else { return None };
                Some(Release {
                    version: change.version,
                    author: record.proposal.author,
                    approvals: record.approvals.len(),
                })
            })
            .collect();
        let (version, context) =
            ((id, candidate.serial, changes), (&self.core.committee, self.core.progress.agreed_time));
        let is_pending = self.rules.in_force() >= WITH_PROPOSALS
            && self.directory.defer_version(apex, version, context, &releases, &mut executed.rows);
        if !is_pending {
            self.adopt(apex, update, executed);
        }
        self.ballots.entry(apex.clone()).and_modify(|ballot| ballot.follow(&self.directory));
        executed.changed = true;
    }

    /// Validates a pending version again, because a policy change can reserve a name that it uses.
    pub(crate) fn judge_pending(&self, apex: &Name, id: &Digest) -> Result<Update, String> {
        let found = self.ballots.get(apex).zip(self.directory.holds(apex).find(id));
        let (ballot, version) = found.ok_or("this version is not pending: `torrens status` shows the current one")?;
        ballot.judge(&self.directory, version.changes()).map_err(|error| error.to_string())
    }

    /// Adopts a pending version, or discards it if it has become invalid.
    pub(crate) fn adopt_pending(&mut self, apex: &Name, id: &Digest, executed: &mut Executed) {
        match self.judge_pending(apex, id) {
            Ok(update) => self.adopt(apex, update, executed),
            Err(_) => self.directory.discard_pending(apex, id, &mut executed.rows),
        }
        self.restart_ballot(apex, executed);
    }

    fn adopt(&mut self, apex: &Name, update: Update, executed: &mut Executed) {
        let Progress { agreed_time: now, position, .. } = self.core.progress;
        let (dirty, rows) = self.directory.apply_changes(update, now, position);
        executed.rows.extend(rows);
        self.directory.clear_holds(apex, None, &mut executed.rows);
        // Releases and serial resets were proposed against the previous version.
        let subject = version_subject(apex);
        if self.governance.records().any(|(_, it)| it.status.is_pending() && it.proposal.change.subject() == subject) {
            self.governance.advance_revision(&subject, now, &mut executed.rows);
        }
        self.zones.get_mut(apex).expect("every ballot has a zone").queue_all(dirty);
    }

    /// Discards the zone's votes, after its content or its baseline changed without one.
    pub(crate) fn restart_ballot(&mut self, apex: &Name, executed: &mut Executed) {
        if let Some(ballot) = self.ballots.get_mut(apex) {
            ballot.restart(&mut executed.rows);
            ballot.follow(&self.directory);
        }
        executed.changed = true;
    }

    /// Earlier protocol versions did not refuse ACME orders in zones that come from a primary. The upgrade enables
    /// `acme` for the zones that have certificates, so that their renewals continue.
    pub(crate) fn keep_acme_in_use(&mut self, executed: &mut Executed) {
        for apex in self.ballots.keys() {
            if self.directory.titles(apex).any(|title| self.certificates.of_title(&title.name).next().is_some()) {
                let mut policy = self.directory.primary_policy(apex).clone();
                policy.acme = true;
                executed.rows.push(self.directory.set_primary_policy(apex, policy));
            }
        }
    }

    pub(crate) fn check_has_primary(&self, zone: &Name) -> Result<(), String> {
        self.ballots.get(zone).map(drop).ok_or_else(|| format!("{zone} is not a zone that comes from a hidden primary"))
    }
}

/// Statements that are reordered do no lasting harm: a replica repeats its statement until the state shows it.
impl Handler for ZoneCheck {
    fn check(&self, machine: &Machine, origin: Origin, _: Timestamp) -> Result<(), String> {
        let (Self::Configured { zone, .. } | Self::Result { zone, .. }) = self;
        machine.check_has_primary(zone)?;
        let holds = machine.directory.holds(zone);
        let is_known = match self {
            Self::Configured { has_check, .. } => holds.checkers().contains(origin.member) == *has_check,
            Self::Result { version, failure, .. } => {
                let is_printable = |text: &String| text.bytes().all(|byte| byte == b' ' || byte.is_ascii_graphic());
                if !failure.iter().all(|text| text.len() <= MAX_CHECK_FAILURE && is_printable(text)) {
                    return Err(format!("the reason must be at most {MAX_CHECK_FAILURE} printable ASCII characters"));
                }
                let version = holds.find(version).ok_or("the version is no longer pending")?;
                version.passed(origin.member) == Some(failure.is_none())
            }
        };
        if is_known { Err("the state already records this".into()) } else { Ok(()) }
    }

    fn apply(&self, machine: &mut Machine, origin: Origin, executed: &mut Executed) {
        let (directory, rows) = (&mut machine.directory, &mut executed.rows);
        match self {
            Self::Configured { zone, has_check } => directory.set_checker(zone, origin.member, *has_check, rows),
            Self::Result { zone, version, failure } => {
                directory.set_check_result((zone, version), origin.member, failure.clone(), rows);
            }
        }
    }
}
