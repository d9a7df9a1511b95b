//! Runs an edit through the client's edit loop, and reports what it did.

use std::collections::BTreeSet;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};
use serde::Serialize;
use serde_json::{Value, json};

use super::diff::{self, Diff, Effects};
use super::journal::Journal;
use super::preview::{Context, Preview};
use super::reading::{SMALL_TITLE, View};
use super::records::Place;
use super::{EditError, Input, Notice, Verb, check, grants, hidden, overtaken};
use crate::cli::support::denial::Denial;
use crate::cli::support::operation::{Done, RequestReport, Session, conclude};
use crate::cli::support::output::{Failure, Report, readable};
use crate::cli::support::prompt::{confirm, declined, is_interactive};
use crate::cli::support::replacement::Replacement;
use crate::limits::MAX_OPERATION;
use torrens_client::edit as library;
use torrens_client::input::fingerprint;
use torrens_client::internal::edit::{Editor, Intent, Options, Plan, Reading, fits_one_operation};
use torrens_client::owner::Entry;
use torrens_client::report::TitleReport;
use torrens_registry::directory::operation::{Operation, RecordChange, SignedOperation};
use torrens_registry::directory::rules::WITH_ACCESS_HISTORY;
use torrens_registry::internal::access::{GrantTag, Withdrawal};
use torrens_registry::internal::signed::Endorsement;
use torrens_zone::internal::Lint;
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;

const RESTORED: &str = "access-restored";

pub struct Applied {
    /// For a draft, what it will change.
    pub diff: Diff,
    pub warnings: Vec<Notice>,
    /// That of the last operation. It is never a refusal.
    pub outcome: Done,
    /// What was submitted.
    pub changes: Vec<RecordChange>,
    /// The title as it was read, with the resulting records at the edited names at least.
    pub title: TitleReport,
    effects: Effects,
    tally: Option<Tally>,
}

/// The progress of an edit that exceeds one operation, in RRsets.
#[derive(Clone, Copy, Serialize)]
struct Tally {
    rrsets: usize,
    unchanged: usize,
    applied: usize,
    operations: usize,
}

#[derive(Serialize)]
struct EditReport<'a> {
    removed: &'a [String],
    added: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    batches: Option<Tally>,
    grants: grants::Difference,
    notices: &'a [Notice],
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
        let access = grants::Difference::of(&self.effects);
        text += &access.text();
        if let Some(Tally { unchanged, applied, operations, .. }) = self.tally.filter(|tally| tally.operations > 0) {
            let noun = if operations == 1 { "operation" } else { "operations" };
            text += &format!(
                "Set or deleted {applied} RRsets in {operations} {noun}; {unchanged} were already in place.\n"
            );
        }
        let summary = match self.outcome {
            Done::Draft(_) if self.diff.is_empty() => String::new(),
            Done::Draft(_) => format!("Once all have signed, the change is:\n{text}"),
            _ => text + next,
        };
        let report =
            RequestReport { summary, warnings: Some(Notice::print(&self.warnings)), ..self.outcome.clone().into() };
        let Diff { removed, added, .. } = &self.diff;
        report.with(EditReport { removed, added, batches: self.tally, grants: access, notices: &self.warnings }).into()
    }
}

fn needs_one_operation() -> EditError {
    EditError::Failed(Failure::Usage(format!(
        "the change exceeds one operation ({MAX_OPERATION} bytes), but --cosigner and --receipt apply to a single \
         operation: split the records into smaller parts"
    )))
}

fn fields(diff: &Diff, tally: Option<Tally>) -> impl Iterator<Item = (&'static str, Value)> {
    [("removed", json!(diff.removed)), ("added", json!(diff.added))]
        .into_iter()
        .chain(tally.map(|it| ("batches", json!(it))))
}

/// Previews an edit, with the checks that the client can make. Nothing is signed.
pub async fn plan(owner: &Session, edit: &Input) -> Result<Preview, EditError> {
    let mut run = Run::new(owner, edit, Journal::open_if_free(&owner.client, &owner.name), true);
    let result = owner.client.plan_edit(&owner.name, &mut run).await;
    run.journal.save();
    let mut plan = result.map(|_| run.plan.expect("a run succeeds only with a plan"))?;
    let checked = check::before_submitting(owner, &plan).await;
    checked.map_err(|error| check::explain(error, edit, &plan, &owner.signers()))?;
    plan.warnings.extend(check::unknown_signers(&plan.view.title, &owner.signers()));
    Ok(plan)
}

/// Applies an edit to the title's current records, and journals it.
pub async fn apply(owner: &Session, edit: &Input) -> Result<Applied, EditError> {
    let mut run = Run::new(owner, edit, Journal::open(&owner.client, &owner.name).await, false);
    let result = run.until_done().await;
    run.progress.finish_and_clear();
    if matches!(result, Err(EditError::Refused(_))) {
        run.journal.abandon();
    }
    run.journal.save();
    match (result, run.plan.take()) {
        (Ok(outcome), Some(plan)) => Ok(run.finish(plan, outcome)),
        (Err(error), plan) => Err(run.stopped(error, plan.as_ref())),
        (Ok(_), None) => unreachable!("a run succeeds only with a plan"),
    }
}

/// What one edit has done so far.
struct Run<'a> {
    owner: &'a Session,
    /// Adapted to the cluster's protocol version.
    input: Input,
    /// Read on first use.
    context: Option<Context>,
    is_preview: bool,
    journal: Journal,
    /// The latest plan, those of its effects that are not yet committed, and the operations that they take.
    plan: Option<Preview>,
    pending: Effects,
    pending_operations: usize,
    changes: Vec<RecordChange>,
    effects: Effects,
    operations: usize,
    /// The sequence number that the last accepted operation was signed with.
    sequence: Option<u64>,
    progress: ProgressBar,
    /// The warning about the first operation that others overtook.
    overtaken: Option<String>,
    /// The restorations of withdrawn access that the user has confirmed.
    confirmed: Vec<Notice>,
}

impl Editor for Run<'_> {
    type Error = EditError;

    fn options(&self) -> Options {
        Options { may_split: true, ..self.owner.api().edit_options(&self.input.edit) }
    }

    fn skip_withdrawn(&mut self, places: Vec<Place>) -> bool {
        let Input { load, reversal, withheld, .. } = &mut self.input;
        let known = withheld.len();
        if reversal.is_some() || load.as_ref().is_some_and(|load| load.skips_access()) {
            withheld.extend(places);
        }
        withheld.len() > known
    }

    fn restore(&mut self, grants: Vec<Entry>) -> Result<(), EditError> {
        let notices = grants.iter().map(|it| format!("this restores withdrawn access: {it} can then {}", it.can));
        let notices = Vec::from_iter(notices.map(|message| Notice::new(RESTORED, message)));
        // A plan after a conflict can restore more than the user has confirmed.
        if self.input.asks_to_restore && !self.is_preview && is_interactive() {
            let new =
                String::from_iter(notices.iter().filter(|it| !self.confirmed.contains(it)).map(|it| format!("{it}\n")));
            if !new.is_empty() && !confirm(&format!("{}Restore it?", readable(&new)))? {
                return Err(declined().into());
            }
            self.confirmed.clone_from(&notices);
        }
        if let Some(plan) = &mut self.plan {
            plan.warnings.retain(|earlier| !notices.contains(earlier));
            plan.warnings.extend(notices);
        }
        Ok(())
    }

    fn scope(&self) -> Option<Vec<Place>> {
        self.input.prune.is_none().then(|| self.input.edit.places().collect())
    }

    fn endorsement(&self) -> Option<&Endorsement> {
        self.input.edit.endorsement()
    }

    async fn prepare(&mut self) -> Result<(), EditError> {
        self.context().await.map(drop)
    }

    async fn plan(&mut self) -> Result<Reading<EditError>, EditError> {
        let context = self.context().await?;
        let view = Preview::read(self.owner, &self.input, &context, &mut self.journal).await;
        let sequence = view.as_ref().ok().map(|view| view.title.sequence);
        match async { self.plan_for(view?, &context).await }.await {
            Err(failure @ EditError::Failed(_)) => Err(failure),
            plan => Ok(Reading { sequence, plan: plan.map(Some) }),
        }
    }

    async fn begin(&mut self, operations: usize) -> Result<(), EditError> {
        self.pending_operations = operations;
        if operations > 1 && self.owner.receipt.is_some() {
            return Err(needs_one_operation());
        }
        self.check_fingerprint()?;
        let Some(plan) = self.plan.as_ref().filter(|plan| !fits_one_operation(&plan.changes)) else { return Ok(()) };
        check::before_submitting(self.owner, plan).await?;
        let rrsets = plan.changes.len();
        if operations > 1 {
            tracing::warn!(
                "{rrsets} RRsets need {operations} operations, so this change is not atomic; if it stops, run the same command again"
            );
        }
        let style =
            ProgressStyle::with_template("{elapsed:>4} [{bar:30}] {pos} of {len} RRsets").expect("a valid template");
        self.progress = ProgressBar::new(rrsets as u64).with_style(style).with_finish(ProgressFinish::AndClear);
        self.progress.enable_steady_tick(Duration::from_secs(1));
        Ok(())
    }

    async fn approve(&self, operation: &Operation) -> Result<(), EditError> {
        Ok(self.owner.api().approve(operation, None).await?)
    }

    fn sign(&self, operation: Operation) -> Result<SignedOperation, EditError> {
        Ok(self.owner.api().sign(operation)?)
    }

    fn staged(&self, parts: usize, total: usize) {
        self.progress.set_position(self.progress.length().unwrap_or(0) * parts as u64 / total as u64);
    }

    async fn committed(&mut self, base: &Plan, applied: library::Applied) {
        let library::Applied { changes, confirmed, is_guarded, .. } = applied;
        let sequence = *self.sequence.insert(base.title.sequence.saturating_add(1));
        if !is_guarded && self.overtaken.is_none() {
            self.overtaken =
                overtaken::unguarded_warning(&self.owner.client, &self.owner.name, sequence, &confirmed).await;
        }
        (self.operations, self.pending_operations) = (self.operations + 1, self.pending_operations - 1);
        let effects = match self.pending_operations {
            // These include the aliases that the replicas derive.
            0 => std::mem::take(&mut self.pending),
            _ => changes.iter().filter_map(|change| self.pending.remove_entry(&change.place())).collect(),
        };
        self.journal.commit(&base.title, confirmed.outcome.agreed_time, effects.clone());
        diff::compose(&mut self.effects, effects);
        self.progress.inc(changes.len() as u64);
        self.changes.extend(changes);
    }
}

impl<'a> Run<'a> {
    fn new(owner: &'a Session, edit: &Input, journal: Journal, is_preview: bool) -> Self {
        Self {
            owner,
            input: edit.clone(),
            context: None,
            is_preview,
            journal,
            plan: None,
            pending: Effects::new(),
            pending_operations: 0,
            changes: Vec::new(),
            effects: Effects::new(),
            operations: 0,
            sequence: None,
            progress: ProgressBar::hidden(),
            overtaken: None,
            confirmed: Vec::new(),
        }
    }

    async fn context(&mut self) -> Result<Context, EditError> {
        match self.context {
            Some(context) => Ok(context),
            None => Ok(*self.context.insert(Context::read(self.owner, &mut self.input).await?)),
        }
    }

    async fn until_done(&mut self) -> Result<Done, EditError> {
        let owner @ Session { client, name, .. } = self.owner;
        let receipt = owner.receipt.as_deref().map(Replacement::open).transpose()?.zip(owner.receipt.as_deref());
        let ended = client.run_edit(name, self).await?;
        let Preview { changes, view: View { agreed_time, .. }, .. } =
            self.plan.as_ref().expect("a run succeeds only with a plan");
        if changes.is_empty() {
            self.check_fingerprint()?;
        }
        let sent = owner.api().finish_edit(ended).await?;
        let outcome = match conclude(client, sent, owner.sealed, receipt).await? {
            draft @ Done::Draft(_) => return Ok(draft),
            Done::Refused(denial) => return Err(denial.into()),
            done => done,
        };
        self.journal.complete(*agreed_time);
        Ok(outcome)
    }

    /// Plans the edit, and journals the intent.
    async fn plan_for(&mut self, view: View, context: &Context) -> Result<Plan, EditError> {
        let removal = self.input.removal_fingerprint(&view.title);
        // The records existed at the preview or the last attempt. A delegate must not save the others by deleting one.
        self.input.ignores_absent = self.input.selection.is_some()
            || removal.is_some() && (self.plan.is_some() || self.input.fingerprint.is_some());
        // A withdrawal also names the records that an ordinary edit has just deleted, so that replicas list them.
        let names_absent = self.input.selection.is_some()
            && self.input.intent() == Intent::Removal
            && context.version >= WITH_ACCESS_HISTORY;
        self.input.submits_unchanged |= names_absent;
        let (owner, edit) = (self.owner, &self.input);
        let mut plan = Preview::new(edit, view, &owner.signers(), context)?;
        // A new plan omits the changes that are committed.
        for earlier in self.plan.iter().filter(|_| self.operations > 0).flat_map(|earlier| &earlier.warnings) {
            let is_about_result = hidden::CODES.contains(&earlier.code) || Lint::CODES.contains(&earlier.code);
            if is_about_result && !plan.warnings.iter().any(|it| it.code == earlier.code && it.name == earlier.name)
                || earlier.code == RESTORED
            {
                plan.warnings.push(earlier.clone());
            }
        }
        let plan = self.plan.insert(plan);
        if let Some(load) = &edit.load {
            load.check(&owner.client, plan).await?;
        }
        if !self.is_preview {
            // The edit loop may find a shorter form for a removal.
            let may_shrink = edit.intent() == Intent::Removal && plan.view.title.protection.is_some();
            if !fits_one_operation(&plan.changes)
                && !may_shrink
                && (!owner.cosigners.is_empty() || owner.receipt.is_some())
            {
                return Err(needs_one_operation());
            }
            self.pending = plan.effects.clone();
            self.journal.intend(plan.effects.clone(), edit.reversal.as_ref().map(|reversal| reversal.steps.clone()));
        }
        let View { title, agreed_time, records } = &plan.view;
        let places = || plan.changes.iter().map(RecordChange::place);
        let withdrawal = edit.edit.withdrawal();
        let withdraws = places().any(|(name, rtype)| withdrawal.covers(&name, rtype));
        let needed = places().filter(|it| withdraws || title.protection.is_some() || GrantTag::applies_to(&it.0, it.1));
        let existing = needed.filter_map(|place| records.get_key_value(&place));
        let before: Result<_, _> =
            existing.map(|(place, stored)| stored.to_rrset(place).map(|rrset| (place.clone(), rrset))).collect();
        let before = if withdrawal == Withdrawal::Personal && withdraws { before? } else { before.unwrap_or_default() };
        let mut next = Plan::new(title.clone(), *agreed_time, plan.changes.clone(), before);
        for step in edit.changes().filter(|_| names_absent) {
            let rrset = Verb::Add.apply(next.before.remove(&step.place()), step.clone());
            next.before.extend(rrset.map(|rrset| (step.place(), rrset)));
        }
        next.intent = edit.intent();
        next.is_costly |= records.len() as u64 > SMALL_TITLE && context.prefix.is_none();
        Ok(next)
    }

    /// Checks the final plan, which can lack withdrawn grants that an earlier one had.
    fn check_fingerprint(&self) -> Result<(), Denial> {
        let (Some(previewed), Some(plan)) = (&self.input.fingerprint, &self.plan) else { return Ok(()) };
        let mut effects = self.effects.clone();
        diff::compose(&mut effects, plan.effects.clone());
        let current = self.input.removal_fingerprint(&plan.view.title).unwrap_or_else(|| diff::fingerprint(&effects));
        let message = match fingerprint::matches(previewed, &current) {
            Ok(true) => return Ok(()),
            Ok(false) => "the edit no longer has the effect that the preview showed: preview it again".into(),
            Err(malformed) => malformed.to_string(),
        };
        Err(Denial::new("preview-outdated", &message))
    }

    fn tally(&self, plan: &Preview, pending: usize) -> Option<Tally> {
        let (applied, operations) = (self.changes.len(), self.operations);
        let rrsets = plan.large.or((operations > 1).then_some(applied))?;
        Some(Tally { rrsets, unchanged: rrsets.saturating_sub(applied + pending), applied, operations })
    }

    fn finish(self, mut plan: Preview, outcome: Done) -> Applied {
        let is_draft = matches!(outcome, Done::Draft(_));
        if let Some(load) = self.input.load.as_ref().filter(|_| !is_draft) {
            let sequence = self.sequence.unwrap_or(plan.view.title.sequence);
            let unsaved = load.record(&self.owner.client, &plan, sequence).err();
            plan.warnings.extend(unsaved.map(|message| Notice::new("local-state", message)));
        }
        let (tally, title) = (self.tally(&plan, 0).filter(|_| !is_draft), plan.served());
        let Self { owner, journal, changes, effects, overtaken, .. } = self;
        let Preview { mut warnings, max_ttl, .. } = plan;
        warnings.extend(journal.warnings().iter().map(|message| Notice::new("local-state", message)));
        warnings.extend(overtaken.map(|message| Notice::new("overtaken", message)));
        if matches!(outcome, Done::Unchanged) && owner.receipt.is_some() {
            warnings.push(Notice::new("no-receipt", "no receipt was written: nothing was submitted"));
        }
        let effects = if is_draft { plan.effects } else { effects };
        Applied { diff: Diff::new(&effects, max_ttl), warnings, outcome, changes, title, effects, tally }
    }

    /// Adds to an error what was changed before it.
    fn stopped(&self, mut error: EditError, plan: Option<&Preview>) -> EditError {
        if let EditError::Refused(denial) = &mut error {
            let fields = Notice::announce(plan.map_or(&self.input.warnings, |plan| &plan.warnings));
            fields.into_iter().for_each(|(field, value)| denial.set(field, value));
        }
        let Some(plan) = plan else { return error };
        let mut error = check::explain(error, &self.input, plan, &self.owner.signers());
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
            EditError::Refused(denial) => {
                denial.advice.extend(note.strip_prefix('\n').map(|note| format!("{note}\n")));
                fields(&diff, self.tally(plan, pending)).for_each(|(field, value)| denial.set(field, value));
            }
            EditError::Failed(Failure::Usage(why) | Failure::NotConfirmed(why)) => *why += &note,
        }
        error
    }
}
