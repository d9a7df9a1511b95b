//! Reads proposals and submits members' actions on them. Every reply needs f + 1 matching senders.

use crate::connecting::read::escaped;
use crate::report::proposals::{ConfigurationReport, HistoryPage, MemberReport, ProposalDetail, ProposalReport};
use crate::{Agreed, Client, NotConfirmed, Submission};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::internal::MemberSecret;
use torrens_registry::governance::{SignedAction, SignedStatement, Status, Subject};
use torrens_registry::internal::SignedNote;

impl Client {
    /// The pending and the most recently closed proposals whose ids start with the hexadecimal digits `prefix`, newest
    /// first. The list is empty if the replicas are too old to have proposals.
    #[doc(hidden)]
    pub async fn proposals(&self, prefix: &str) -> Result<Vec<ProposalReport>, NotConfirmed> {
        let path = format!("/v1/proposals?prefix={prefix}");
        let agreed: Option<Agreed<Vec<ProposalReport>>> = self.read_if_supported(path, Some).await?;
        Ok(agreed.map(|agreed| agreed.body).unwrap_or_default())
    }

    /// Unstable: the open proposals that this member can still approve, oldest first.
    #[doc(hidden)]
    pub async fn proposals_awaiting(&self, member: &MemberReport) -> Result<Vec<ProposalReport>, NotConfirmed> {
        let mut awaiting = Vec::new();
        for report in self.proposals("").await?.into_iter().rev() {
            let has_signed = report.approvals.contains(&member.id) || report.withdrawals.contains(&member.id);
            if report.status != Status::Open || has_signed {
                continue;
            }
            let proposal = self.proposal(report.id).await?.and_then(|it| it.proposal(&self.cluster().network));
            if proposal.is_none_or(|it| it.needs(ReplicaId(member.id), ReplicaId(member.peer_id))) {
                awaiting.push(report);
            }
        }
        Ok(awaiting)
    }

    /// A pending or recently closed proposal.
    #[doc(hidden)]
    pub async fn proposal(&self, id: Digest) -> Result<Option<ProposalDetail>, NotConfirmed> {
        let vote =
            |detail: Option<ProposalDetail>| detail.as_ref().is_none_or(|it| it.report.id == id).then_some(detail);
        Ok(self.read(format!("/v1/proposals/{id}"), vote).await?.body)
    }

    /// The newest applied proposals with a number below `before`.
    #[doc(hidden)]
    pub async fn proposal_history(&self, before: Option<u64>) -> Result<HistoryPage, NotConfirmed> {
        let before = before.map_or_else(String::new, |before| format!("?before={before}"));
        let agreed: Agreed<HistoryPage> = self.read(format!("/v1/proposals/history{before}"), Some).await?;
        Ok(agreed.body)
    }

    /// The revision that a new proposal for this subject must name.
    #[doc(hidden)]
    pub async fn revision(&self, subject: &Subject) -> Result<Agreed<u64>, NotConfirmed> {
        let zone = subject.zone.iter().map(|zone| format!("&zone={}", escaped(zone)));
        let scope: String = zone.chain(subject.member.map(|member| format!("&member={}", member.0))).collect();
        self.read(format!("/v1/revision?setting={}{scope}", subject.setting), Some).await
    }

    /// The current settings, or `None` if the cluster's release or protocol version has no proposals.
    #[doc(hidden)]
    pub async fn settings(&self) -> Result<Option<ConfigurationReport>, NotConfirmed> {
        let agreed: Option<Agreed<ConfigurationReport>> =
            self.read_if_supported("/v1/configuration".into(), Some).await?;
        Ok(agreed.map(|agreed| agreed.body).filter(|report| report.revision > 0))
    }

    /// Submits a statement that an operator signed with its replica's key.
    #[doc(hidden)]
    pub async fn submit_statement(&self, signed: &SignedStatement) -> Result<Submission, NotConfirmed> {
        self.submit_setting(signed.to_bytes()).await
    }

    /// Unstable: like [`Self::submit_statement`], in a post-quantum cluster.
    #[doc(hidden)]
    pub async fn submit_countersigned(
        &self,
        signed: &SignedStatement,
        member: &MemberSecret,
    ) -> Result<Submission, NotConfirmed> {
        self.submit_setting(signed.to_countersigned_bytes(&self.cluster.network, member)).await
    }

    /// Unstable: submits the reason for a proposal, or the proof of an approval key.
    #[doc(hidden)]
    pub async fn submit_note(&self, signed: &SignedNote) -> Result<Submission, NotConfirmed> {
        self.submit_setting(signed.to_bytes()).await
    }

    /// Submits an action. If it applies a change to a zone, waits until the zone is served with it.
    #[doc(hidden)]
    pub async fn act_on_proposal(&self, signed: &SignedAction) -> Result<Submission, NotConfirmed> {
        self.submit_setting(signed.to_bytes()).await
    }
}
