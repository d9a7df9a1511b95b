//! Builds the [`EpochReport`].

use super::keys_in_use;
use crate::machine::Snapshot;
use torrens_core::committee::ReplicaId;
use torrens_registry::governance::epochs::{
    EpochReport, Failure, FailureReport, MemberReport, Phase, Transition, TransitionReport,
};
use torrens_registry::internal::EpochReply;

impl Snapshot {
    #[doc(hidden)]
    pub fn epoch_report(&self) -> EpochReport {
        self.epoch_reply().report
    }

    /// Unstable: like [`Self::epoch_report`], with the owner of each key.
    #[doc(hidden)]
    pub fn epoch_reply(&self) -> EpochReply {
        let (configuration, epochs) = (self.configuration(), self.epochs());
        let latest = configuration.members.iter().filter_map(|member| member.key_entry).max();
        let stale = configuration.members.iter().filter(|member| match epochs.rotation.kept_keys {
            Some(kept) => kept.contains(member.peer_id),
            None => member.key_entry != latest,
        });
        let (keys, key_owners) = keys_in_use(self, &epochs.exposure).into_iter().unzip();
        let report = EpochReport {
            epoch: configuration.epoch,
            structure: self.rules.committee().to_string(),
            members: self.member_reports(configuration.members.iter().map(|member| member.peer_id)),
            former: self.member_reports(configuration.former.iter().map(|member| member.peer_id)),
            stale_keys: self.member_reports(stale.map(|member| member.peer_id)),
            transition: epochs.transition.as_ref().map(|transition| self.transition_report(transition)),
            failure: epochs.failure.as_ref().map(|failure| self.failure_report(failure)),
            refresh_interval: epochs.refresh_interval,
            next_refresh: epochs.next_refresh(),
            keys,
        };
        EpochReply { report, key_owners }
    }

    fn member_reports(&self, peer_ids: impl Iterator<Item = ReplicaId>) -> Vec<MemberReport> {
        let configuration = self.configuration();
        peer_ids.filter_map(|id| Some(MemberReport::new(configuration.peer(id)?, configuration.seat_of(id)))).collect()
    }

    fn transition_report(&self, transition: &Transition) -> TransitionReport {
        TransitionReport {
            number: transition.key_entry.0,
            phase: transition.phase.as_str().into(),
            expires: transition.expires,
            members: self.member_reports(transition.members.iter().map(|member| member.peer_id)),
            waiting_for: self
                .member_reports(self.epochs().awaited(self.keys()).into_iter().map(|member| member.peer_id)),
        }
    }

    fn failure_report(&self, failure: &Failure) -> FailureReport {
        let name = |member| MemberReport::new(member, self.configuration().seat_of(member.peer_id)).to_string();
        let names = failure.missing.iter().map(name).collect::<Vec<_>>().join(", ");
        let reason = match failure.phase {
            _ if failure.was_cancelled => "it was cancelled".into(),
            Phase::Announcing => format!(
                "it expired without new keys from {names}: a replica must be running, reach its peers and be able to \
                 write its `shares` directory"
            ),
            _ if names.is_empty() => "it expired before a quorum endorsed the next state root key".into(),
            _ => format!("it expired before enough members had stored their shares, and was waiting for {names}"),
        };
        FailureReport { at: failure.at, reason }
    }
}
