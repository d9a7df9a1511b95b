//! `torrens title undo`

use std::fmt::Write;

use serde_json::json;

use super::set::Mode;
use crate::cli::support::edit;
use crate::cli::support::edit::undo::{self, Author, State, Target};
use crate::cli::support::operation::OwnerArgs;
use crate::cli::support::output::{Failure, Report, date};

/// Lines that `--list` prints of each change.
const MAX_LINES_LISTED: usize = 20;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each edit, `title show` and `title export` saves the records that it verified in a journal in the state
directory. This command reverts the newest change in that journal; repeat it to go further back.

A change that was not made on this machine is reverted only with --force. After a theft, replace the
key first. ACME consents and published keys that were removed are never restored: they are listed.

Examples:
  torrens title undo alice.names.example --key alice.key
  torrens title undo alice.names.example --key alice.key --list
  torrens title undo alice.names.example --key alice.key --to 3 --force --dry-run")]
pub struct Args {
    #[command(flatten)]
    owner: OwnerArgs,
    /// List the journal's states and the changes between them
    #[arg(long, conflicts_with_all = ["to", "mine", "force", "dry_run"])]
    list: bool,
    /// Restore this state from --list, reverting all later changes
    #[arg(long, value_name = "STATE", conflicts_with = "mine")]
    to: Option<u64>,
    /// Revert this machine's newest change, and keep later changes made elsewhere
    #[arg(long)]
    mine: bool,
    /// Also revert changes that another key, machine or tool made
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    mode: Mode,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let owner = self.owner.open()?;
        if self.list {
            let states = undo::states(&owner.client, &owner.name).await;
            return edit::finish(states.map(|(first, states)| list(first, &states)));
        }
        let target = self.to.map_or(if self.mine { Target::Mine } else { Target::Latest }, Target::State);
        let edit = undo::prepare(&owner, target, self.force).await;
        self.mode.run(&owner, edit, |applied| applied.report("")).await
    }
}

fn list(first: u64, states: &[State]) -> Report {
    let mut text = format!("state {first}: the oldest known records\n");
    for State { state, time, by, undone, diff } in states {
        let by = match by {
            Author::ThisClient => "changed here at",
            Author::Undo => "undo at",
            Author::Other => "changed elsewhere, by",
        };
        let undone = if *undone { " (undone)" } else { "" };
        let _ = writeln!(text, "state {state}: {by} {}; {}{undone}", date(*time), diff.summary());
        let mut lines = diff.text().lines();
        for line in lines.by_ref().take(MAX_LINES_LISTED) {
            let _ = writeln!(text, "  {line}");
        }
        if let more @ 1.. = lines.count() {
            let _ = writeln!(text, "  and {more} more, which --json lists");
        }
    }
    Report::accepted(text, json!({ "oldest": first, "states": states }))
}
