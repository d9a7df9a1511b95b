//! `torrens proposal list`

use serde_json::json;

use super::Connection;
use crate::cli::operators::status::proposals::table_of;
use crate::cli::support::output::{Failure, Report};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  torrens proposal list
  torrens proposal list --history --before 16")]
pub struct Args {
    /// Also list the most recently closed proposals
    #[arg(long, conflicts_with = "history")]
    all: bool,
    /// List the applied changes instead, newest first, one page at a time
    #[arg(long)]
    history: bool,
    /// Continue the history below this number
    #[arg(long, value_name = "NUMBER", requires = "history")]
    before: Option<u64>,
    #[command(flatten)]
    connection: Connection,
}

impl Args {
    pub async fn run(mut self) -> Result<Report, Failure> {
        let (client, _) = self.connection.open().await?;
        let (proposals, next) = if self.history {
            let page = client.proposal_history(self.before).await?;
            (page.proposals.into_iter().map(|detail| detail.report).collect(), page.next)
        } else {
            let mut proposals = client.proposals("").await?;
            proposals.retain(|proposal| self.all || proposal.status.is_pending());
            (proposals, None)
        };
        let mut text = if proposals.is_empty() {
            "No proposals.\n".into()
        } else {
            table_of(&proposals, &client.member_names().await)
        };
        if let Some(next) = next {
            text += &format!("Older changes: torrens proposal list --history --before {next}\n");
        }
        Ok(Report::accepted(text, json!({ "proposals": proposals, "next": next })))
    }
}
