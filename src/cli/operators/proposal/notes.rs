//! `torrens proposal prove-key`, and the author's reason for a proposal.

use serde_json::json;

use super::{Connection, versions};
use crate::cli::local_time;
use crate::cli::operators::approver::ApproverArgs;
use crate::cli::support::denial::Denial;
use crate::cli::support::operation::position_if_accepted;
use crate::cli::support::output::{Failure, Report};
use torrens_client::Client;
use torrens_client::internal::public_key::checksummed;
use torrens_core::crypto::digest::Digest;
use torrens_core::internal::ApprovalKey;
use torrens_registry::directory::rules::WITH_NOTES;
use torrens_registry::internal::{Note, SignedNote};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The proof approves nothing. The cluster records its time, and a new approval key then replaces the previous one.

Examples:
  torrens proposal prove-key --approval-key approval.key
  torrens proposal prove-key --approval-key approval.key --offline > proof")]
pub struct ProveArgs {
    /// Use no network: print the proof for `torrens proposal submit`
    #[arg(long, requires = "approval_key")]
    offline: bool,
    #[command(flatten)]
    approver: ApproverArgs,
    #[command(flatten)]
    connection: Connection,
}

impl ProveArgs {
    pub async fn run(mut self) -> Result<Report, Failure> {
        if self.offline
            && let Some(key) = self.approver.named_key()?
        {
            let made = local_time();
            let signed = Note::KeyProof { made }.sign_with(&key);
            let (key, checked) = (signed.key, checksummed(&signed.key));
            let text = format!(
                "{signed}\n\nThis proves that {key} was usable at {made}. If the key is new, first register it:\n  \
                 torrens proposal new approval-key {checked}\n"
            );
            return Ok(Report::accepted(text, json!({ "signed": signed.to_string(), "key": signed.key.to_string() })));
        }
        let (client, settings) = self.connection.open().await?;
        let approver = self.approver.load(self.connection.dir.as_deref(), &settings.members)?;
        Ok(submit(&client, &Note::KeyProof { made: local_time() }.sign_with(&approver.key))
            .await?
            .unwrap_or_else(Report::from))
    }
}

#[derive(Debug, clap::Args)]
pub(super) struct Reason {
    /// As the author: tell the approvers why. The text is public and cannot be changed
    #[arg(long, value_name = "TEXT", value_parser = reason)]
    pub why: Option<String>,
}

impl Reason {
    /// Fails if there is a reason that the cluster cannot store.
    pub async fn check(&self, client: &Client) -> Result<(), Failure> {
        if self.why.is_some() { versions::require(client, WITH_NOTES, "--why").await } else { Ok(()) }
    }

    pub fn sign(&self, proposal: Digest, key: &ApprovalKey) -> Option<SignedNote> {
        self.why.clone().map(|text| Note::Reason { proposal, text }.sign_with(key))
    }
}

fn reason(text: &str) -> Result<String, String> {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    Note::check_reason(&text).map(|()| text)
}

pub(in crate::cli) async fn submit(client: &Client, signed: &SignedNote) -> Result<Result<Report, Denial>, Failure> {
    let what = match signed.note {
        Note::Reason { .. } => "the author's reason".to_owned(),
        Note::KeyProof { .. } => format!("the proof of {}", signed.key),
    };
    versions::require(client, WITH_NOTES, &what).await?;
    Ok(position_if_accepted(client.submit_note(signed).await?).map(|position| {
        let json = json!({ "result": "accepted", "position": position, "key": signed.key.to_string() });
        Report::accepted(format!("accepted at position {position}: {what}\n"), json)
    }))
}
