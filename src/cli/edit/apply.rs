//! Submits an edit, in several operations if necessary.
//!
//! A sequence of operations is not atomic. It is safe to repeat, because each run submits only what is still missing.

use std::collections::BTreeSet;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use serde::Serialize;
use serde_json::json;

use super::diff::{self, Diff, Effects};
use super::journal::Journal;
use super::plan::Plan;
use super::reading::View;
use super::{Edit, EditError, batches, check, overtaken};
use crate::cli::operation::{Accepted, Done, Owner, Until};
use crate::cli::output::{Exit, Failure, Report};
use crate::limits::{MAX_OPERATION, MAX_UPDATE_TRIES};
use torrens_client::report::TitleReport;
use torrens_registry::directory::operation::{Action, RecordChange};
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;

pub struct Applied {
    /// For a draft, what it will change.
    pub diff: Diff,
    pub warnings: Vec<String>,
    pub outcome: Outcome,
    /// What was submitted.
    pub changes: Vec<RecordChange>,
    /// The title as it was read, with the resulting records at the edited names at least.
    pub title: TitleReport,
    effects: Effects,
    tally: Option<Tally>,
}

pub enum Outcome {
    /// The records were already in place, and nothing was submitted.
    Unchanged,
    /// The last operation.
    Accepted(Box<Accepted>),
    /// Co-signers have yet to sign.
    Draft(Report),
}

/// The progress of an edit that exceeds one operation, in RRsets.
#[derive(Clone, Copy, Serialize)]
struct Tally {
    rrsets: usize,
    unchanged: usize,
    applied: usize,
    operations: usize,
}

impl Applied {
    /// The owner names at which RRsets were set or really deleted.
    pub fn names(&self) -> Vec<Name> {
        let counts =
            |it: &&RecordChange| matches!(it, RecordChange::Put { .. }) || self.effects.contains_key(&it.place());
        let names: BTreeSet<&Name> = self.changes.iter().filter(counts).map(RecordChange::name).collect();
        names.into_iter().cloned().collect()
    }

    /// The outcome and the difference. `next` follows unless co-signers have yet to sign.
    pub fn report(&self, next: &str) -> Report {
        let mut text = if self.diff.is_empty() { "No records changed.\n".into() } else { self.diff.text().to_owned() };
        if let Some(Tally { unchanged, applied, operations, .. }) = self.tally.filter(|tally| tally.operations > 0) {
            let noun = if operations == 1 { "operation" } else { "operations" };
            text += &format!(
                "Set or deleted {applied} RRsets in {operations} {noun}; {unchanged} were already in place.\n"
            );
        }
        let mut report = match &self.outcome {
            Outcome::Unchanged => Report::accepted(text + next, json!({ "result": "unchanged" })),
            Outcome::Accepted(accepted) => accepted.report(&(text + next)),
            Outcome::Draft(draft) if self.diff.is_empty() => draft.clone(),
            Outcome::Draft(draft) => {
                Report { text: format!("Once all have signed, the change is:\n{text}{}", draft.text), ..draft.clone() }
            }
        };
        add_to(&mut report, &self.diff, self.tally);
        report.json["warnings"] = json!(self.warnings);
        report
    }
}

fn add_to(report: &mut Report, diff: &Diff, tally: Option<Tally>) {
    report.json["removed"] = json!(diff.removed);
    report.json["added"] = json!(diff.added);
    if let Some(tally) = tally {
        report.json["batches"] = json!(tally);
    }
}

/// Applies an edit to the title's current records, and journals it.
pub async fn apply(owner: &Owner, edit: &Edit) -> Result<Applied, EditError> {
    let mut run = Run {
        owner,
        edit,
        journal: Journal::open(&owner.client, &owner.name).await,
        changes: Vec::new(),
        effects: Effects::new(),
        operations: 0,
        attempts: 0,
        last: None,
        overtaken: None,
    };
    let mut plan = None;
    let result = run.until_done(&mut plan).await;
    if matches!(result, Err(EditError::Refused(_))) {
        run.journal.abandon();
    }
    run.journal.save();
    match (result, plan) {
        (Ok(draft), Some(plan)) => Ok(run.finish(plan, draft).await),
        (Err(error), plan) => Err(run.stopped(error, plan.as_ref())),
        (Ok(_), None) => unreachable!("a run succeeds only with a plan"),
    }
}

/// What one call of [`apply`] has done so far.
struct Run<'a> {
    owner: &'a Owner,
    edit: &'a Edit,
    journal: Journal,
    changes: Vec<RecordChange>,
    effects: Effects,
    operations: usize,
    /// Operations that came too late since the last one that was accepted.
    attempts: usize,
    last: Option<Accepted>,
    /// The warning about the first operation that others overtook.
    overtaken: Option<String>,
}

/// How the submission of a plan ended.
enum End {
    Complete,
    Draft(Report),
    /// The records that it depends on have changed.
    Outdated,
}

impl Run<'_> {
    /// Returns the draft, if there are co-signers. Leaves the latest plan in `latest`.
    async fn until_done(&mut self, latest: &mut Option<Plan>) -> Result<Option<Report>, EditError> {
        loop {
            let plan = latest.insert(Plan::read(self.owner, self.edit, &mut self.journal).await?);
            if let Some(previewed) = &self.edit.fingerprint {
                let mut effects = self.effects.clone();
                diff::compose(&mut effects, plan.effects.clone());
                if diff::fingerprint(&effects) != *previewed {
                    let message = "the edit no longer has the effect that the preview showed: preview it again";
                    return Err(Report::refused("preview-outdated", message).into());
                }
            }
            match self.submit(plan).await? {
                End::Complete => return Ok(None),
                End::Draft(draft) => return Ok(Some(draft)),
                End::Outdated => {}
            }
        }
    }

    async fn submit(&mut self, plan: &Plan) -> Result<End, EditError> {
        let owner = self.owner;
        let batches = batches::split(plan.changes.clone());
        let count = batches.len();
        let mut bar = ProgressBar::hidden();
        if count > 1 {
            if !owner.cosigners.is_empty() || owner.receipt.is_some() {
                return Err(EditError::Failed(Failure::Usage(format!(
                    "the change exceeds one operation ({MAX_OPERATION} bytes), but --cosigner and --receipt apply to a single \
                     operation: split the records into smaller parts"
                ))));
            }
            check::before_submitting(owner, plan).await?;
            let rrsets = plan.changes.len();
            tracing::warn!(
                "{rrsets} RRsets need {count} operations, so this change is not atomic; if it stops, run the same command again"
            );
            let style = ProgressStyle::with_template("{elapsed:>4} [{bar:30}] {pos} of {len} RRsets")
                .expect("a valid template");
            bar = ProgressBar::new(rrsets as u64).with_style(style).with_finish(ProgressFinish::AndClear);
        }
        let reverted = self.edit.reversal.as_ref().map(|reversal| reversal.steps.clone());
        self.journal.intend(plan.effects.clone(), reverted);

        let mut remaining = plan.effects.clone();
        let mut base = (plan.view.title.clone(), plan.view.agreed_time);
        // Whether only this run has changed the title since the plan was made.
        let mut is_alone = true;
        for (index, changes) in batches.into_iter().enumerate() {
            if index > 0 {
                let view = View::read(&owner.client, &owner.name, Some(&[]), &mut self.journal).await?;
                is_alone &= view.title.sequence == base.0.sequence.saturating_add(1);
                base = (view.title, view.agreed_time);
            }
            let until = if index + 1 == count { Until::Served } else { Until::Ordered };
            let (accepted, is_strict) = loop {
                if !is_alone {
                    let Some(view) = self.if_unchanged(plan, &changes).await? else { return Ok(End::Outdated) };
                    base = (view.title, view.agreed_time);
                }
                let mut operation = owner.next_operation(&base.0, base.1, Action::Set { changes: changes.clone() });
                let is_strict =
                    base.0.protection.is_some() && overtaken::forbid(owner, &mut operation, self.attempts).await?;
                let done = owner.sign_and_submit_until(until, operation).await?;
                self.attempts += 1;
                match done {
                    _ if done.came_too_late() && self.attempts < MAX_UPDATE_TRIES => {
                        owner.back_off(self.attempts).await
                    }
                    Done::Accepted(accepted) => break (accepted, is_strict),
                    Done::Told(draft) if draft.exit == Exit::Accepted => return Ok(End::Draft(draft)),
                    Done::Told(refusal) => return Err(refusal.into()),
                }
                // Planning again is cheap, unless it reads a large title, which a busy one would not wait for.
                if count == 1 && (self.edit.prune.is_none() || plan.prefix.is_some()) {
                    return Ok(End::Outdated);
                }
                is_alone = false;
            };
            if base.0.protection.is_some() && !is_strict && self.overtaken.is_none() {
                let sequence = base.0.sequence.saturating_add(1);
                self.overtaken = overtaken::warning(&owner.client, &owner.name, sequence, &accepted.confirmed).await;
            }
            let effects = if index + 1 == count {
                std::mem::take(&mut remaining)
            } else {
                changes.iter().filter_map(|change| remaining.remove_entry(&change.place())).collect()
            };
            self.journal.commit(&base.0, accepted.confirmed.outcome.agreed_time, effects.clone());
            diff::compose(&mut self.effects, effects);
            bar.inc(changes.len() as u64);
            self.changes.extend(changes);
            (self.operations, self.attempts) = (self.operations + 1, 0);
            // One operation ahead keeps the signers busy. A longer backlog could outlast the last one's timeout.
            if let (Some(previous), Until::Ordered) = (self.last.replace(accepted), until)
                && !previous.confirmed.visible
            {
                owner.client.served(previous.confirmed.digest, Duration::ZERO).await;
            }
        }
        self.journal.complete(base.1);
        Ok(End::Complete)
    }

    /// The current title, if the RRsets that `changes` replace are still as the plan found them.
    async fn if_unchanged(&mut self, plan: &Plan, changes: &[RecordChange]) -> Result<Option<View>, EditError> {
        let names = changes.iter().map(|change| change.name().clone()).collect();
        let view = View::covering(self.owner, names, &mut self.journal).await?;
        let is_same = |place| view.records.get(&place) == plan.view.records.get(&place);
        let is_unchanged = changes.iter().map(RecordChange::place).all(is_same);
        Ok(is_unchanged.then_some(view))
    }

    fn tally(&self, plan: &Plan, pending: usize) -> Option<Tally> {
        let (applied, operations) = (self.changes.len(), self.operations);
        let rrsets = plan.large.or((operations > 1).then_some(applied))?;
        Some(Tally { rrsets, unchanged: rrsets.saturating_sub(applied + pending), applied, operations })
    }

    async fn finish(self, plan: Plan, draft: Option<Report>) -> Applied {
        let (tally, title) = (self.tally(&plan, 0).filter(|_| draft.is_none()), plan.served());
        let Self { owner, journal, changes, effects, last, overtaken, .. } = self;
        let Plan { mut warnings, max_ttl, .. } = plan;
        warnings.extend(journal.warnings().iter().cloned().chain(overtaken));
        drop(journal);
        let puts = changes.iter().filter(|change| matches!(change, RecordChange::Put { .. }));
        let puts: BTreeSet<(Name, Rtype)> = puts.map(RecordChange::place).collect();
        if !puts.is_empty() {
            warnings.extend(owner.client.occlusion_warnings(&owner.name, &puts).await);
        }
        let (outcome, effects) = match (draft, last) {
            (Some(draft), _) => (Outcome::Draft(draft), plan.effects),
            (None, Some(accepted)) => (Outcome::Accepted(Box::new(accepted)), effects),
            (None, None) => {
                warnings.extend(owner.receipt.iter().map(|_| "no receipt was written: nothing was submitted".into()));
                (Outcome::Unchanged, effects)
            }
        };
        Applied { diff: Diff::new(&effects, max_ttl), warnings, outcome, changes, title, effects, tally }
    }

    /// Adds to an error what was changed before it.
    fn stopped(&self, mut error: EditError, plan: Option<&Plan>) -> EditError {
        if let EditError::Refused(report) = &mut error {
            report.json["warnings"] = json!(plan.map_or(&self.edit.warnings, |plan| &plan.warnings));
        }
        let Some(plan) = plan else { return error };
        let done: BTreeSet<(Name, Rtype)> = self.changes.iter().map(RecordChange::place).collect();
        let pending = plan.changes.iter().filter(|change| !done.contains(&change.place())).count();
        let diff = Diff::new(&self.effects, plan.max_ttl);
        let note = match self.operations {
            0 => String::new(),
            _ => format!(
                "\n{}Stopped with {pending} RRsets left to change. Run the same command again to apply the rest.",
                diff.text()
            ),
        };
        match &mut error {
            EditError::Refused(report) => {
                report.text = format!("{}{note}\n", report.text.trim_end());
                add_to(report, &diff, self.tally(plan, pending));
            }
            EditError::Failed(Failure::Usage(why) | Failure::NotConfirmed(why)) => *why += &note,
        }
        error
    }
}
