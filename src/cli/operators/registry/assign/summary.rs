//! What became of the rows, as text and JSON.

use std::fmt::Write;
use std::path::Path;

use serde_json::json;

use super::Args;
use crate::cli::support::output::{Exit, Report};
use torrens_client::internal::sheet::{Problem, Problems};

/// Problems and ignored lines that the text lists.
const MAX_LISTED: usize = 20;

/// Each row is offered, waiting, claimed, skipped or a problem.
#[derive(Default)]
pub(super) struct Summary {
    pub rows: usize,
    pub registered: usize,
    pub offered: usize,
    pub waiting: usize,
    pub claimed: usize,
    pub skipped: Problems,
    pub problems: Problems,
    pub ignored_lines: Vec<usize>,
}

impl Summary {
    /// The report for a file that failed the checks.
    pub fn refusal(&self, file: &Path) -> Report {
        let message = format!("nothing was changed, because of these rows:\n{}", list(file, &self.problems));
        let mut report = Report::refused("bad-record", message.trim_end());
        report.json["problems"] = json!(self.problems.first());
        report.json["refused"] = json!(self.problems.count());
        report
    }

    pub fn warn(&self, file: &Path) {
        list(file, &self.skipped).lines().for_each(|warning| tracing::warn!("{}", warning.trim_start()));
    }

    pub fn report(&self, args: &Args) -> Report {
        let Self { rows, registered, offered, waiting, claimed, .. } = *self;
        let (skipped, refused) = (self.skipped.count(), self.problems.count());
        let (offer, register) = if args.dry_run { ("To offer", "To register") } else { ("Offered", "Registered") };
        let mut text =
            format!("{offer}: {offered}. Offered earlier: {waiting}. Claimed: {claimed}. Skipped: {skipped}.\n");
        if args.register {
            let _ = writeln!(text, "{register}: {registered} of {rows} rows.");
        }
        if !self.ignored_lines.is_empty() {
            let lines = self.ignored_lines.iter().take(MAX_LISTED).map(usize::to_string);
            let lines: Vec<_> = lines.chain(more(self.ignored_lines.len())).collect();
            let _ = writeln!(text, "Ignored lines (comments, or above the header): {}.", lines.join(", "));
        }
        if refused > 0 {
            let _ = write!(text, "Refused: {refused}.\n{}", list(&args.file, &self.problems));
        }
        if offered + waiting > 0 && !args.dry_run {
            let _ = writeln!(
                text,
                "Each owner runs:\n  torrens title accept TITLE --key OWNER.key{}",
                args.cluster.option()
            );
            text += "Those with an SSH key load it with `ssh-add`, and pass its .pub file to --key.\n";
            if let Some(path) = args.codes.as_ref().filter(|path| path.exists()) {
                let _ = writeln!(
                    text,
                    "Those with a code from {} add --code CODE. Send each code privately.",
                    path.display()
                );
            }
        }
        let json = json!({
            "result": if refused == 0 { "accepted" } else { "refused" },
            "dry_run": args.dry_run,
            "rows": rows,
            "registered": registered,
            "offered": offered,
            "waiting": waiting,
            "claimed": claimed,
            "skipped": skipped,
            "refused": refused,
            "ignored_lines": self.ignored_lines,
            "problems": self.problems.first(),
            "warnings": self.skipped.first(),
        });
        Report { exit: if refused == 0 { Exit::Accepted } else { Exit::Refused }, text, json }
    }
}

fn list(file: &Path, problems: &Problems) -> String {
    let describe = |Problem { line, message }: &Problem| format!("{}:{line}: {message}", file.display());
    let lines = problems.first().iter().take(MAX_LISTED).map(describe).chain(more(problems.count()));
    lines.map(|line| format!("  {line}\n")).collect()
}

fn more(count: usize) -> Option<String> {
    (count > MAX_LISTED).then(|| format!("and {} more", count - MAX_LISTED))
}
