//! The end of `torrens status`: what waits for an operator, and the next deadlines.

use std::collections::BTreeSet;

use serde::Serialize;

use super::problems::sentence;
use crate::cli::local_time;
use torrens_client::health::{Check, Survey};
use torrens_client::internal::{Problem, Rank};
use torrens_client::limits::DEADLINES_SHOWN;
use torrens_client::report::proposals::ProposalReport;
use torrens_client::{Client, NotConfirmed};
use torrens_core::time::Timestamp;
use torrens_registry::governance::Status;

#[derive(Default)]
pub(super) struct Agenda {
    /// Whether the tasks are those of this machine's operator, rather than of any.
    pub is_personal: bool,
    pub tasks: Vec<Task>,
    pub deadlines: BTreeSet<Deadline>,
}

#[derive(Serialize)]
pub(super) struct Task {
    pub what: String,
    pub action: String,
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct Deadline {
    at: Timestamp,
    what: String,
}

impl Task {
    pub fn review(proposal: &ProposalReport) -> Self {
        Self { what: format!("{} awaits approval", name(proposal)), action: "run `torrens proposal review`".into() }
    }
}

fn name(proposal: &ProposalReport) -> String {
    format!("proposal {:.12} ({})", proposal.id.to_string(), proposal.summary.replace('\n', " "))
}

impl Agenda {
    pub async fn read(client: &Client) -> Result<Self, NotConfirmed> {
        let (proposals, epoch) = tokio::try_join!(client.proposals(""), client.epoch_report())?;
        let mut agenda = Self::default();
        for proposal in proposals {
            let is_open = proposal.status == Status::Open;
            agenda.tasks.extend(is_open.then(|| Task::review(&proposal)));
            agenda.add(proposal.due, format!("{} {}", name(&proposal), if is_open { "expires" } else { "applies" }));
        }
        if let Some(epoch) = epoch {
            agenda.add(epoch.transition.map(|it| it.expires), "the epoch change is abandoned unless it is complete");
            agenda.add(epoch.next_refresh, "shares are refreshed, which makes all backups obsolete");
        }
        Ok(agenda)
    }

    /// Ignores a time that has passed.
    pub fn add(&mut self, at: Option<Timestamp>, what: impl Into<String>) {
        self.deadlines.extend(at.filter(|at| *at >= local_time()).map(|at| Deadline { at, what: what.into() }));
    }

    /// Adds what only operators can renew. Without a quorum, the replicas renew nothing either.
    pub fn add_expiries(&mut self, checks: &[Check], survey: &Survey, problems: &[Problem]) {
        let is_stopped = problems.iter().any(|problem| problem.rank == Rank::Quorum);
        for check in checks.iter().filter(|it| it.replicas.is_empty() || is_stopped && it.subject.name == "CRL") {
            self.add(check.expires, format!("the {} expires", check.subject.name));
        }
        let what = "the first DNSSEC signatures expire, and resolvers reject those records".into();
        self.deadlines.extend(survey.signed_until().filter(|_| is_stopped).map(|at| Deadline { at, what }));
    }

    pub fn text(&self) -> String {
        let task = |Task { what, action }: &Task| format!("  {} {}\n", sentence(what), sentence(action));
        let deadline = |Deadline { at, what }: &Deadline| format!("  {at}  {what}\n");
        let list = |heading: &str, lines: String| if lines.is_empty() { lines } else { format!("{heading}:\n{lines}") };
        let heading = if self.is_personal { "Waiting for you" } else { "Waiting for the operators" };
        list(heading, self.tasks.iter().map(task).collect())
            + &list("Next deadlines", self.deadlines.iter().take(DEADLINES_SHOWN).map(deadline).collect())
    }
}
