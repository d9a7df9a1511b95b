//! The pending proposals in `torrens status`.

use serde_json::json;

use super::sections::{Read, Section};
use crate::cli::support::output::{date, table};
use torrens_client::Client;
use torrens_client::health::MemberNames;
use torrens_client::report::proposals::ProposalReport;
use torrens_registry::governance::Status;

pub(super) async fn section(client: &Client, names: &MemberNames) -> Read {
    let mut proposals = client.proposals("").await?;
    proposals.retain(|proposal| proposal.status.is_pending());
    let text =
        if proposals.is_empty() { String::new() } else { format!("\nProposals:\n{}", table_of(&proposals, names)) };
    Ok(Some(Section { key: "proposals", json: json!(proposals), text, troubles: Vec::new() }))
}

/// Only pending proposals get names, because a closed one may refer to the seats of an earlier epoch.
pub(in crate::cli) fn table_of(proposals: &[ProposalReport], names: &MemberNames) -> String {
    let row = |proposal: &ProposalReport| {
        let (word, time) = (proposal.status.as_str(), date(proposal.due.unwrap_or(proposal.since)));
        let preposition = if matches!(proposal.status, Status::Open | Status::Waiting) { "until" } else { "at" };
        let approvals: Vec<String> = proposal.approvals.iter().map(u8::to_string).collect();
        let summary = proposal.summary.replace('\n', " ");
        [
            proposal.id.to_string(),
            format!("{word} {preposition} {time}"),
            approvals.join(","),
            if proposal.status.is_pending() { names.annotate(&summary) } else { summary },
        ]
    };
    table(["id", "status", "approved by seats", "change"], proposals.iter().map(row))
}
