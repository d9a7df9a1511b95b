//! Keeps a remedy from proposing a change that is already under way.

use std::collections::BTreeMap;

use super::Procedures;
use super::instructions::AWAIT_EPOCH;
use crate::operating::health::listed;
use crate::report::proposals::{ProposalDetail, ProposalReport};
use crate::{Client, NotConfirmed};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_registry::governance::{Change, Status};
use torrens_zone::name::Name;

/// These kinds start an epoch change. Only one can run, and it makes the other proposals stale.
const EPOCH_KINDS: [&str; 6] = ["refresh", "add-member", "remove-member", "replace-member", "structure", "rejoin"];
/// The kinds that have a [`Target`]. Reading one takes a request, which the other kinds can do without.
const TARGETED_KINDS: [&str; 8] = [
    "add-foreign-key",
    "remove-foreign-key",
    "apex",
    "confirm-ds",
    "member",
    "revoke-issuer",
    "retire-root",
    "root-reshared",
];

/// What a remedy asks for, if a change that is under way can make that pointless.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Intent {
    /// It leads to or depends on a proposal of this [kind](Change::kind). Without a target, any such proposal counts.
    Proposal(String, Option<Target>),
    /// A routine check of a key copy or a backup, which an epoch change outdates.
    CheckCopy,
    /// Nothing: the step only needs time.
    Wait,
}

impl Intent {
    pub fn propose(kind: &str) -> Self {
        Self::Proposal(kind.into(), None)
    }

    pub fn propose_for(kind: &str, target: Target) -> Self {
        debug_assert!(TARGETED_KINDS.contains(&kind));
        Self::Proposal(kind.into(), Some(target))
    }
}

/// What a proposal concerns.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Target {
    Zone(Name),
    Member(ReplicaId),
    Issuer(u32),
    Root(u32),
}

impl Target {
    pub(super) fn of(change: Change) -> Option<Self> {
        Some(match change {
            Change::Apex(it) => Self::Zone(it.zone),
            Change::AddForeignKeys(it) => Self::Zone(it.zone),
            Change::RemoveForeignKeys(it) => Self::Zone(it.zone),
            Change::ConfirmDs(it) => Self::Zone(it.zone),
            Change::Member(it) => Self::Member(it.member),
            Change::RevokeIssuer(it) => Self::Issuer(it.issuer),
            Change::RetireRoot(it) => Self::Root(it.root),
            Change::PlannedRetirement(it) => Self::Root(it.root),
            Change::RootReshared(it) => Self::Root(it.root),
            Change::RootSharing(it) => Self::Root(it.reshared.root),
            _ => return None,
        })
    }
}

/// Reads the targets of the pending proposals from their content, which every release serves.
pub(super) async fn targets(
    client: &Client,
    proposals: &[ProposalReport],
) -> Result<BTreeMap<Digest, Target>, NotConfirmed> {
    let (network, mut targets) = (client.cluster().network, BTreeMap::new());
    for proposal in proposals {
        if proposal.status.is_pending() && TARGETED_KINDS.contains(&proposal.kind.as_str()) {
            // Only the target is voted on, because releases word the preview differently.
            let vote =
                |detail: Option<ProposalDetail>| Some(detail.and_then(|it| Target::of(it.proposal(&network)?.change)));
            let agreed = client.read(format!("/v1/proposals/{}", proposal.id), vote).await?;
            targets.extend(agreed.body.map(|target| (proposal.id, target)));
        }
    }
    Ok(targets)
}

impl Procedures {
    /// Replaces a remedy that would duplicate a pending proposal, or that an epoch change would refuse or outdate.
    pub fn defer(&self, intent: Option<&Intent>, remedy: &mut String) {
        let is_changing_epoch = self.epoch.as_ref().is_some_and(|it| it.transition.is_some());
        if is_changing_epoch && intent == Some(&Intent::CheckCopy) {
            *remedy = AWAIT_EPOCH.into();
        }
        let Some(Intent::Proposal(kind, target)) = intent else { return };
        if EPOCH_KINDS.contains(&kind.as_str()) && is_changing_epoch {
            *remedy = AWAIT_EPOCH.into();
        } else if let Some(proposal) = self.proposals.iter().find(|it| self.covers(it, kind, target.as_ref())) {
            let id = format!("proposal {:.12}", proposal.id.to_string());
            // Any member can make a proposal, so this must not vouch for it.
            *remedy = match proposal.due.filter(|_| proposal.status != Status::Open) {
                Some(due) => format!("wait: {id} applies at {due}"),
                None => {
                    format!("{} for {id}. If that is the wrong change, propose {kind} again", self.review(proposal))
                }
            };
        }
    }

    /// Whether a remedy needs only time, which includes the notice period of an approved proposal.
    pub fn only_waits(&self, intent: Option<&Intent>) -> bool {
        match intent {
            Some(Intent::Proposal(kind, target)) => {
                self.proposals.iter().any(|it| it.status == Status::Waiting && self.covers(it, kind, target.as_ref()))
            }
            other => other == Some(&Intent::Wait),
        }
    }

    /// The next step of an open proposal.
    pub fn review(&self, proposal: &ProposalReport) -> String {
        let has_signed = |seat: u8| proposal.approvals.contains(&seat) || proposal.withdrawals.contains(&seat);
        match listed(self.committee.ids().filter(|seat| !has_signed(seat.0)).collect()) {
            seats if seats.is_empty() => "wait for the deadline".into(),
            seats => format!("the operators of {seats} run `torrens proposal review`"),
        }
    }

    fn covers(&self, proposal: &ProposalReport, kind: &str, target: Option<&Target>) -> bool {
        // Every epoch change refreshes the shares.
        let is_same_kind = proposal.kind == kind || kind == "refresh" && EPOCH_KINDS.contains(&proposal.kind.as_str());
        proposal.status.is_pending() && is_same_kind && (target.is_none() || target == self.targets.get(&proposal.id))
    }
}
