//! Keeps a remedy from proposing a change that is already under way.

use super::Procedures;
use super::instructions::AWAIT_EPOCH;
use crate::operating::health::listed;
use crate::report::proposals::ProposalReport;
use torrens_registry::governance::Status;

/// These kinds start an epoch change. Only one can run, and it makes the other proposals stale.
const EPOCH_KINDS: [&str; 6] = ["refresh", "add-member", "remove-member", "replace-member", "structure", "rejoin"];
/// How the routine checks of copies begin. An epoch change outdates those copies.
const COPY_CHECKS: [&str; 2] =
    ["run `torrens operator check --key-copy DIR`,", "run `torrens operator check --backup DIR`,"];

impl Procedures {
    /// Replaces a remedy that would duplicate a pending proposal, or that an epoch change would refuse or outdate.
    pub fn defer(&self, remedy: &mut String) {
        let is_changing_epoch = self.epoch.as_ref().is_some_and(|it| it.transition.is_some());
        if is_changing_epoch && COPY_CHECKS.iter().any(|check| remedy.starts_with(check)) {
            *remedy = AWAIT_EPOCH.into();
        }
        let Some((kind, target)) = remedy.split('`').skip(1).step_by(2).find_map(proposed_by) else { return };
        if EPOCH_KINDS.contains(&kind) && is_changing_epoch {
            *remedy = AWAIT_EPOCH.into();
        } else if let Some(proposal) = self.proposals.iter().find(|proposal| covers(proposal, kind, target)) {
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

    /// The next step of an open proposal.
    pub fn review(&self, proposal: &ProposalReport) -> String {
        let has_signed = |seat: u8| proposal.approvals.contains(&seat) || proposal.withdrawals.contains(&seat);
        match listed(self.committee.ids().filter(|seat| !has_signed(seat.0)).collect()) {
            seats if seats.is_empty() => "wait for the deadline".into(),
            seats => format!("the operators of {seats} run `torrens proposal review`"),
        }
    }
}

/// The kind of proposal that a command leads to or depends on, and the zone or number that it concerns.
fn proposed_by(command: &str) -> Option<(&str, Option<&str>)> {
    match command.split(' ').collect::<Vec<_>>()[..] {
        ["torrens", "root", "request", _, "--new-root"] => Some(("add-root", None)),
        // Both a resharing and a signing name holder IDs, which are outdated until a finished resharing is recorded.
        ["torrens", "root", "request", _, "--root", root, ..] => Some(("root-reshared", Some(root))),
        // A new share passes its check only after the resharing is recorded.
        ["torrens", "operator", "check", "--offline", "--root-share", ..] => Some(("root-reshared", None)),
        ["torrens", "proposal", "new", kind, ref rest @ ..] => {
            Some((kind, rest.first().copied().filter(|it| it.ends_with('.') || it.parse::<u32>().is_ok())))
        }
        _ => None,
    }
}

fn covers(proposal: &ProposalReport, kind: &str, target: Option<&str>) -> bool {
    // Every epoch change refreshes the shares.
    let is_same_kind = proposal.kind == kind || kind == "refresh" && EPOCH_KINDS.contains(&proposal.kind.as_str());
    let mut words = proposal.summary.split([' ', '\n', ',', ':', '\'']).map(|word| word.trim_start_matches("replica-"));
    proposal.status.is_pending() && is_same_kind && target.is_none_or(|target| words.any(|word| word == target))
}
