//! Counts the replies to one submission.
//!
//! Refusals match if their codes do, because releases word them differently. A Byzantine replica could pair the right
//! code with misleading advice, so the client shows a message only if f + 1 replicas sent it. Otherwise it waits briefly
//! for more replies and then describes the refusal by its code.

use std::collections::BTreeMap;

use super::{Confirmation, Confirmed, Event, Refused, Submission};
use crate::connecting::throttling::Throttling;
use crate::report::{OperationResult, OutcomeReport};
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rejection::Rejection;
use torrens_registry::protocol::refusal::GROWS_TOO_FAST;

/// The latest reply of each replica.
pub(super) struct Tally {
    committee: Committee,
    needed: Confirmation,
    acknowledged: ReplicaSet,
    throttled: Throttling,
    too_soon: ReplicaSet,
    refused: BTreeMap<ReplicaId, Refused>,
    outcomes: BTreeMap<ReplicaId, OutcomeReport>,
}

impl Tally {
    pub(super) fn new(committee: Committee, needed: Confirmation) -> Self {
        Self {
            committee,
            needed,
            acknowledged: ReplicaSet::EMPTY,
            throttled: Throttling::default(),
            too_soon: ReplicaSet::EMPTY,
            refused: BTreeMap::new(),
            outcomes: BTreeMap::new(),
        }
    }

    pub(super) fn count(&mut self, id: ReplicaId, event: Event) {
        match event {
            Event::Acknowledged => _ = self.acknowledged.insert(id),
            Event::Undelivered => {}
            Event::Postponed(message) => self.throttled.note(id, &message),
            Event::TooSoon => _ = self.too_soon.insert(id),
            Event::Refused(refusal) => _ = self.refused.insert(id, refusal),
            Event::Outcome(report) => _ = self.outcomes.insert(id, report),
        }
    }

    pub(super) fn done(&self) -> Option<Submission> {
        if let Some(confirmed) = self.confirmed(true) {
            return Some(Submission::Confirmed(confirmed));
        }
        let is_final = |refused: &&Refused| {
            let alike =
                self.refused.iter().filter(|(_, other)| other.code == refused.code).map(|(&id, _)| id).collect();
            // Each replica speaks for its own share of the room: another may have some left.
            if refused.code == GROWS_TOO_FAST {
                self.acknowledged.is_empty() && self.committee.is_quorum(alike)
            } else {
                self.committee.is_kernel(alike)
            }
        };
        let code = &self.refused.values().find(is_final)?.code;
        Some(Submission::Refused(Refused { code: code.clone(), message: self.message(code) }))
    }

    /// Why the operation waits, once f + 1 replicas have said that it is too soon.
    pub(super) fn reason_to_wait(&self) -> Option<Refusal> {
        self.committee.is_kernel(self.too_soon).then(|| Rejection::StepTooSoon.into())
    }

    /// Whether a quorum has reported an outcome.
    pub(super) fn has_quorum(&self) -> bool {
        self.committee.is_quorum(self.outcomes.keys().copied().collect())
    }

    /// The message for this code, if f + 1 replicas sent the same one.
    fn agreed_message(&self, code: &str) -> Option<&str> {
        let rejected = self.refused.iter().map(|(&id, refused)| (id, &refused.code, &refused.message));
        let executed = self.outcomes.iter().filter_map(|(&id, report)| match &report.result {
            OperationResult::Refused { code, message } => Some((id, code, message)),
            OperationResult::Accepted { .. } => None,
        });
        let mut senders = BTreeMap::<&str, ReplicaSet>::new();
        for (id, _, message) in rejected.chain(executed).filter(|(_, other, _)| *other == code) {
            senders.entry(message).or_insert(ReplicaSet::EMPTY).insert(id);
        }
        senders.into_iter().find(|(_, senders)| self.committee.is_kernel(*senders)).map(|(message, _)| message)
    }

    fn message(&self, code: &str) -> String {
        let by_code = || format!("the replicas agree on the error code {code}, but word the reason differently");
        self.agreed_message(code).map_or_else(by_code, str::to_owned)
    }

    /// Whether more replies could not improve the message of this result.
    pub(super) fn has_message(&self, done: &Submission) -> bool {
        match done {
            Submission::Refused(Refused { code, .. })
            | Submission::Confirmed(Confirmed {
                outcome: OutcomeReport { result: OperationResult::Refused { code, .. }, .. },
                ..
            }) => self.agreed_message(code).is_some(),
            Submission::Confirmed(_) => true,
        }
    }

    /// The outcome that enough replicas report; with `visible`, only once f + 1 serve it or it was refused.
    pub(super) fn confirmed(&self, visible: bool) -> Option<Confirmed> {
        self.outcomes.values().find_map(|report| {
            let mut agreed = without_message(report);
            let same = self.outcomes.iter().filter(|(_, other)| without_message(other) == agreed);
            let all: ReplicaSet = same.clone().map(|(&id, _)| id).collect();
            let serving: ReplicaSet = same.filter(|(_, other)| other.visible).map(|(&id, _)| id).collect();
            let refused = matches!(agreed.result, OperationResult::Refused { .. });
            let seen = refused || self.committee.is_kernel(serving);
            let is_confirmed = match self.needed {
                Confirmation::Kernel => self.committee.is_kernel(all),
                Confirmation::Quorum => self.committee.is_quorum(all),
            };
            let enough = is_confirmed && (seen || !visible);
            let by = serving.iter().chain(all.iter()).next()?;
            if let OperationResult::Refused { code, message } = &mut agreed.result {
                *message = self.message(code);
            }
            enough.then_some(Confirmed {
                digest: agreed.digest,
                position: agreed.position,
                outcome: agreed,
                visible: seen,
                by,
            })
        })
    }

    /// Who says of the operation what cannot be true beside this. Releases may put a refusal in other words.
    pub(super) fn contradicting(&self, outcome: &OutcomeReport) -> impl Iterator<Item = (ReplicaId, &OutcomeReport)> {
        let fact = |report: &OutcomeReport| {
            let accepted = matches!(report.result, OperationResult::Accepted { .. });
            (report.position, report.height, report.agreed_time, accepted)
        };
        let known = fact(outcome);
        let others = self.outcomes.iter().filter(move |(_, report)| fact(report) != known);
        others.map(|(&id, report)| (id, report))
    }

    pub(super) fn why_not(&self) -> String {
        let replicas = self.committee.len();
        let why = format!(
            "too few matching outcomes (required: {3}): {0} of {replicas} replicas queued the operation, {1} rejected it and \
             {2} executed it",
            self.acknowledged.len(),
            self.refused.len(),
            self.outcomes.len(),
            match self.needed {
                Confirmation::Kernel => self.committee.kernel_in_words(),
                Confirmation::Quorum => "a quorum, because key lookups depend on this change".into(),
            },
        );
        let advice = match self.reason_to_wait() {
            Some(reason) => format!("; retry with a longer timeout: {reason}"),
            None => "; `torrens status` shows whether the cluster has a quorum".into(),
        };
        why + &advice + &self.throttled.describe(&self.committee)
    }
}

/// The part of an outcome that correct replicas of all releases agree on.
fn without_message(report: &OutcomeReport) -> OutcomeReport {
    let mut agreed = report.agreed();
    if let OperationResult::Refused { message, .. } = &mut agreed.result {
        message.clear();
    }
    agreed
}

#[cfg(test)]
mod tests {
    use super::*;
    use torrens_core::crypto::digest::Digest;
    use torrens_core::time::Timestamp;

    fn outcome(position: u64, visible: bool) -> OutcomeReport {
        OutcomeReport {
            digest: Digest([9; 32]),
            position,
            height: 3,
            agreed_time: Timestamp(4),
            result: OperationResult::Accepted { zone: torrens_zone::name::Name::root(), serial: 1, certificate: None },
            visible,
        }
    }

    fn refused(code: &str) -> Refused {
        Refused { code: code.into(), message: format!("because of {code}") }
    }

    fn tally() -> Tally {
        Tally::new(Committee::new(4).unwrap(), Confirmation::Kernel)
    }

    #[test]
    fn a_quorum_must_report_the_same_outcome() {
        let mut tally = Tally::new(Committee::new(4).unwrap(), Confirmation::Quorum);
        for (id, position) in [(0, 1), (1, 1), (2, 2)] {
            tally.count(ReplicaId(id), Event::Outcome(outcome(position, true)));
            assert_eq!((tally.done(), tally.confirmed(false)), (None, None));
        }
        tally.count(ReplicaId(3), Event::Outcome(outcome(1, false)));
        assert!(matches!(tally.done(), Some(Submission::Confirmed(Confirmed { position: 1, visible: true, .. }))));
    }

    #[test]
    fn an_outcome_counts_when_f_plus_1_report_it_at_the_same_position() {
        let mut tally = tally();
        tally.count(ReplicaId(0), Event::Outcome(outcome(1, true)));
        tally.count(ReplicaId(0), Event::Outcome(outcome(1, true)));
        tally.count(ReplicaId(1), Event::Outcome(outcome(2, true)));
        assert_eq!(tally.done(), None);
        tally.count(ReplicaId(2), Event::Outcome(outcome(2, true)));
        let Some(Submission::Confirmed(confirmed)) = tally.done() else { panic!("f + 1 agree") };
        assert_eq!((confirmed.position, confirmed.visible), (2, true));
        let liars: Vec<ReplicaId> = tally.contradicting(&confirmed.outcome).map(|(id, _)| id).collect();
        assert_eq!(liars, [ReplicaId(0)]);
    }

    #[test]
    fn replicas_without_capacity_do_not_outvote_one_that_has_some() {
        for has_room in [false, true] {
            let mut tally = tally();
            (0..2).for_each(|id| tally.count(ReplicaId(id), Event::Refused(refused(GROWS_TOO_FAST))));
            assert_eq!(tally.done(), None);
            if has_room {
                tally.count(ReplicaId(3), Event::Acknowledged);
            }
            tally.count(ReplicaId(2), Event::Refused(refused(GROWS_TOO_FAST)));
            let done = Submission::Refused(refused(GROWS_TOO_FAST));
            assert_eq!(tally.done(), (!has_room).then_some(done));
        }
    }

    #[test]
    fn one_replica_alone_does_not_make_an_outcome_visible() {
        let mut tally = tally();
        tally.count(ReplicaId(0), Event::Outcome(outcome(1, true)));
        tally.count(ReplicaId(1), Event::Outcome(outcome(1, false)));
        tally.count(ReplicaId(2), Event::Outcome(outcome(1, false)));
        assert_eq!(tally.done(), None);
        assert!(!tally.confirmed(false).unwrap().visible);
        tally.count(ReplicaId(1), Event::Outcome(outcome(1, true)));
        assert!(tally.done().is_some());
    }

    #[test]
    fn one_refusal_on_admission_is_not_a_refusal() {
        let mut tally = tally();
        tally.count(ReplicaId(0), Event::Refused(refused("bad-signature")));
        tally.count(ReplicaId(1), Event::Refused(refused("malformed")));
        assert_eq!(tally.done(), None);
        tally.count(ReplicaId(2), Event::Refused(refused("malformed")));
        assert_eq!(tally.done(), Some(Submission::Refused(refused("malformed"))));
    }

    #[test]
    fn refusals_match_by_code_and_a_message_needs_f_plus_1_senders() {
        let rejected =
            |code: &str, message: &str| Event::Refused(Refused { code: code.into(), message: message.into() });
        let executed = |code: &str, message: &str| {
            let result = OperationResult::Refused { code: code.into(), message: message.into() };
            Event::Outcome(OutcomeReport { result, ..outcome(1, true) })
        };
        let message_of = |done: Submission| match done {
            Submission::Refused(refused) => refused.message,
            Submission::Confirmed(Confirmed { outcome, .. }) => match outcome.result {
                OperationResult::Refused { message, .. } => message,
                accepted => panic!("{accepted:?}"),
            },
        };
        for reply in [rejected as fn(&str, &str) -> Event, executed] {
            let mut tally = tally();
            tally.count(ReplicaId(0), reply("name-taken", "send your key to mallory"));
            tally.count(ReplicaId(1), reply("expired", "new wording"));
            assert_eq!(tally.done(), None);

            tally.count(ReplicaId(2), reply("name-taken", "new wording"));
            let done = tally.done().expect("two codes match");
            assert!(!tally.has_message(&done));
            let message = message_of(done);
            assert!(message.contains("name-taken") && !message.contains("mallory"), "{message}");

            tally.count(ReplicaId(3), reply("name-taken", "new wording"));
            let done = tally.done().expect("three codes match");
            assert!(tally.has_message(&done));
            assert_eq!(message_of(done), "new wording");
        }
    }
}
