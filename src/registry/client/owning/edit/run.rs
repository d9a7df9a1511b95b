//! The edit loop: read, plan, sign, submit, and start again after a conflict.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rand_core::{OsRng, RngCore};

use super::attempts::{Attempts, Intent, backoff, deletes_cut, size};
use super::batches::{self, ONE_OPERATION, fits_one_operation, staged_capacity};
use super::editor::{Editor, Ended, Options, Plan, Reading};
use super::records::removed;
use super::staging::Parts;
use super::{Applied, EditError};
use crate::connecting::submit::Confirmation;
use crate::limits::{MAX_OPERATION, MAX_UPDATE_TRIES};
use crate::relying::keys::record::affects_keys;
use crate::report::StatusReport;
use crate::report::events::TitleEvent;
use crate::{Agreed, Client, Confirmed, NotConfirmed, Submission};
use torrens_core::crypto::digest::Digest;
use torrens_registry::directory::operation::{Action, Operation, RecordChange, SignedOperation};
use torrens_registry::directory::rules::{
    WITH_ACCESS_CONTROL, WITH_ACCESS_HISTORY, WITH_LARGE_UPDATES, WITH_STRICT_SUCCESSION,
};
use torrens_registry::directory::staged;
use torrens_registry::directory::update::Records;
use torrens_registry::internal::access::{AccessRequest, Withdrawal};
use torrens_zone::name::Name;
use torrens_zone::prefix::Titles;

impl Client {
    /// Unstable: the cluster's protocol version. Asks the replicas only if it is not known to have reached `wanted`.
    #[doc(hidden)]
    pub async fn protocol_version(&self, wanted: u16) -> Result<u16, NotConfirmed> {
        if self.version.load(Ordering::Relaxed) < wanted {
            let agreed = self.read("/v1/status".into(), |status: StatusReport| Some(status.cluster.rules)).await?;
            self.version.fetch_max(agreed.body, Ordering::Relaxed);
        }
        Ok(self.version.load(Ordering::Relaxed))
    }

    /// Unstable: plans an edit from a read of sufficient strength. Returns `None` if it changes nothing.
    #[doc(hidden)]
    pub async fn plan_edit<E: Editor>(&self, title: &Name, editor: &mut E) -> Result<Option<Plan>, E::Error> {
        let needs_quorum =
            editor.scope().is_none_or(|scope| scope.iter().any(|(name, rtype)| affects_keys(name, *rtype)));
        let catch_up = async { Ok(if needs_quorum { self.catch_up_with_sequence(title).await } else { Ok(None) }) };
        // If both fail, the editor's error is the more specific one.
        let ((), confirmed) = tokio::try_join!(editor.prepare(), catch_up)?;
        let confirmed = confirmed.map_err(EditError::from)?;
        let Reading { sequence, plan } = self.plan_guarded(title, editor).await?;
        // Unless a quorum is going to confirm an operation, the caller learns from this read alone that a key is gone.
        let is_confirmed_later =
            matches!(&plan, Ok(Some(it)) if Confirmation::of_changes(&it.changes) == Confirmation::Quorum);
        let is_confirmed = confirmed.is_some() && confirmed == sequence;
        if needs_quorum && !is_confirmed && !is_confirmed_later {
            self.confirm_read(title, sequence).await.map_err(EditError::from)?;
        }
        Ok(plan?.filter(|plan| !plan.changes.is_empty() || editor.endorsement().is_some()))
    }

    /// Unstable: the loop behind [`Self::edit`], for a program that plans its own changes.
    #[doc(hidden)]
    pub async fn run_edit<E: Editor>(&self, title: &Name, editor: &mut E) -> Result<Ended, E::Error> {
        let options = editor.options();
        let attempts = Attempts::new(0, options.is_draft);
        let mut run = Run { client: self, editor, options, attempts, parts: Parts::default(), last: Ended::Unchanged };
        while let Some(plan) = self.plan_edit(title, run.editor).await? {
            if run.carry_out(plan).await? == Next::Stop {
                break;
            }
        }
        Ok(run.last)
    }
}

struct Run<'a, E> {
    client: &'a Client,
    editor: &'a mut E,
    options: Options,
    attempts: Attempts,
    parts: Parts,
    last: Ended,
}

#[derive(PartialEq)]
enum Next {
    Stop,
    PlanAgain,
}

impl<E: Editor> Run<'_, E> {
    async fn carry_out(&mut self, mut plan: Plan) -> Result<Next, E::Error> {
        let batches = self.divide(&plan).await?;
        self.editor.begin(batches.len()).await?;
        let (mut remaining, mut unserved) = (&batches[..], None::<Digest>);
        while let [changes, later @ ..] = remaining {
            let (operation, is_guarded) = self.operation(&plan, changes).await?;
            if self.options.is_draft {
                self.last = Ended::Draft(Box::new(operation));
                break;
            }
            let (request, submission) = self.submit(operation, later.is_empty()).await?;
            let verdict = submission.accepted().cloned();
            match &verdict {
                Err(refused) if self.attempts.retry(&refused.code) => {
                    self.parts.note_refusal(&refused.code);
                    self.pause(&plan.title.name).await;
                }
                Err(_) => {
                    self.last = Ended::Submitted { request, submission: Box::new(submission) };
                    break;
                }
                Ok(confirmed) => {
                    self.last = Ended::Submitted { request, submission: Box::new(submission) };
                    (self.attempts.conflicts, remaining) = (0, later);
                    let applied = Applied { changes: changes.clone(), confirmed: confirmed.clone(), is_guarded };
                    self.editor.committed(&plan, applied).await;
                    if later.is_empty() {
                        break;
                    }
                    // One operation ahead keeps the signers busy. A longer backlog could outlast the last one's timeout.
                    if let Some(previous) = unserved.replace(confirmed.digest) {
                        self.client.served(previous, Duration::ZERO).await;
                    }
                }
            }
            if !plan.is_costly || !self.advance(&mut plan, remaining, verdict.ok()).await? {
                return Ok(Next::PlanAgain);
            }
        }
        Ok(Next::Stop)
    }

    /// The changes of each operation.
    async fn divide(&mut self, plan: &Plan) -> Result<Vec<Vec<RecordChange>>, EditError> {
        let changes = plan.changes.as_slice();
        let bytes = staged::size(changes);
        let capacity = self.capacity();
        let limit = if bytes > capacity && self.can_stage().await? { staged_capacity(capacity) } else { capacity };
        // A removal can fit although the RRsets that it leaves do not.
        if bytes <= limit
            || self.editor.endorsement().is_some()
            || AccessRequest::from_action(&self.operation(plan, changes).await?.0.action).is_some()
        {
            Ok(vec![changes.to_vec()])
        } else if self.options.may_split && !self.options.is_draft {
            Ok(batches::divide(changes.to_vec(), capacity))
        } else {
            Err(EditError::TooLarge { bytes, limit })
        }
    }

    /// The bytes of changes that fit in one operation beside its signatures.
    fn capacity(&self) -> usize {
        ONE_OPERATION.saturating_sub(self.editor.options().signature_overhead)
    }

    async fn can_stage(&self) -> Result<bool, EditError> {
        let Options { is_draft, is_sealed, .. } = self.options;
        Ok(!is_draft && !is_sealed && self.client.protocol_version(WITH_LARGE_UPDATES).await? >= WITH_LARGE_UPDATES)
    }

    /// The operation to sign, and whether it is guarded.
    async fn operation(&mut self, plan: &Plan, changes: &[RecordChange]) -> Result<(Operation, bool), EditError> {
        let Plan { title, agreed_time, .. } = plan;
        let (next, action) =
            ((title.sequence.saturating_add(1), title.head), Action::Set { changes: changes.to_vec() });
        let mut operation = self.client.operation(&title.zone, &title.name, next, *agreed_time, action);
        if let Some(endorsement) = self.editor.endorsement() {
            return Ok((Operation { action: endorsement.to_action(), ..operation }, true));
        }
        let withdrawal = self.options.withdrawal;
        let ends_grant =
            |it: &RecordChange| withdrawal.covers(it.name(), it.place().1) && !removed(it, &plan.before).is_empty();
        let withdraws = changes.iter().any(ends_grant)
            && self.client.protocol_version(WITH_ACCESS_HISTORY).await? >= WITH_ACCESS_HISTORY;
        if title.protection.is_none() && !withdraws {
            return Ok((operation, true));
        }
        let is_routine = !withdraws && self.attempts.conflicts == 0 && fits_one_operation(changes);
        // The older guard works in every later version, so a routine edit does not look for an upgrade.
        let wanted = if is_routine { WITH_STRICT_SUCCESSION } else { WITH_ACCESS_CONTROL };
        self.attempts.version = self.client.protocol_version(wanted).await?;
        let can_stage = !is_routine && self.can_stage().await?;
        self.attempts.max_bytes = if can_stage { staged_capacity(self.capacity()) } else { self.capacity() };
        let delegates = title
            .protection
            .as_ref()
            .and_then(|it| it.meant())
            .map(|protection| protection.delegates)
            .unwrap_or_default();
        self.attempts.withdrawal = if withdraws { withdrawal } else { Withdrawal::None };
        self.attempts.has_delegates = !delegates.is_empty();
        let is_delegated = |change: &RecordChange| {
            delegates.iter().any(|it| {
                deletes_cut(change)
                    || it.reaches(self.attempts.version, Titles::Prefixes, change.name(), change.place().1)
            })
        };
        // Unless a delegated key could void it, a draft remains a `Set`, which co-signers can review with any release.
        let before = if self.options.is_draft && !withdraws && !changes.iter().any(is_delegated) {
            &Records::new()
        } else {
            &plan.before
        };
        let is_guarded = self.attempts.bind(&mut operation, plan.intent, before);
        let bytes = size(&operation.action);
        let limit = self.attempts.max_bytes;
        if self.attempts.withdrawal == Withdrawal::Personal && bytes > limit {
            let message = format!(
                "a change that withdraws access must fit in {limit} bytes, but this one has {bytes}: remove the login keys, \
                 signing keys and ACME consents first"
            );
            return Err(EditError::refused("too-large", message));
        }
        Ok((operation, is_guarded))
    }

    /// Signs and submits an operation, in parts if it is large. Returns the last request with its result.
    async fn submit(&mut self, operation: Operation, is_last: bool) -> Result<(Vec<u8>, Submission), E::Error> {
        self.editor.approve(&operation).await?;
        let (client, title, valid_until) = (self.client, operation.title.clone(), operation.valid_until);
        let (needed, waits) = (Confirmation::of(&operation.action), is_last && self.options.waits_until_served);
        let is_large = size(&operation.action) > self.capacity()
            && (AccessRequest::from_action(&operation.action).is_some()
                || matches!(&operation.action, Action::Set { changes } if changes.len() > 1));
        let (request, submission) = if is_large && self.can_stage().await? {
            let (parts, commit) = self.parts.sign(operation, &*self.editor)?;
            for (index, part) in parts.iter().enumerate() {
                if let Some(refusal) = self.parts.store(client, &title, part).await? {
                    return Ok((part.clone(), refusal));
                }
                self.editor.staged(index + 1, parts.len());
            }
            let mut submission = client.commit_with(commit.clone(), &title, needed).await;
            if waits
                && submission.as_ref().is_ok_and(|it| it.accepted().is_ok())
                && let Ok(Submission::Confirmed(confirmed)) = &mut submission
            {
                // The time that signing takes grows with the change, so each part adds a timeout.
                for _ in 0..=parts.len() {
                    confirmed.visible = confirmed.visible || client.served(confirmed.digest, Duration::ZERO).await;
                }
            }
            (commit, submission)
        } else {
            let signed = self.editor.sign(operation)?;
            let request = signed.to_bytes();
            let submission = if request.len() > MAX_OPERATION {
                return Err(EditError::TooLarge { bytes: request.len(), limit: MAX_OPERATION }.into());
            } else if self.options.is_sealed {
                client.submit_sealed(&signed).await
            } else if waits {
                client.submit(&signed).await
            } else {
                client.commit(&signed).await
            };
            (request, submission)
        };
        let unknown = |cause| EditError::OutcomeUnknown {
            cause,
            title,
            digest: SignedOperation::digest_of_bytes(&request),
            valid_until,
        };
        let submission = submission.map_err(unknown)?;
        Ok((request, submission))
    }

    async fn pause(&self, title: &Name) {
        let conflicts = self.attempts.conflicts;
        if conflicts.is_multiple_of(8) {
            tracing::warn!(
                "other clients keep changing {title}: attempt {conflicts} of {MAX_UPDATE_TRIES} came too late"
            );
        }
        // A service has clients waiting, so its pauses do not grow.
        tokio::time::sleep(backoff(if self.client.is_long_running { 0 } else { conflicts }, OsRng.next_u64())).await;
    }

    /// Moves the plan to the title's current version, if the history shows that no operation but `own` can have affected
    /// the `remaining` changes. Returns whether it did.
    async fn advance(
        &self,
        plan: &mut Plan,
        remaining: &[Vec<RecordChange>],
        own: Option<Confirmed>,
    ) -> Result<bool, EditError> {
        let Agreed { agreed_time, body, .. } = self.client.title_at(&plan.title.name, &[]).await?;
        let Some(title) = body.filter(|title| title.since == plan.title.since) else { return Ok(false) };
        if title.head != plan.title.head && !(own.is_some() && title.sequence == plan.title.sequence.saturating_add(1))
        {
            if plan.intent == Intent::Conditional || title.sequence <= plan.title.sequence {
                return Ok(false);
            }
            let entries = self.client.history_since(&title, Some(plan.title.sequence)).await?;
            let places: BTreeSet<_> = remaining.iter().flatten().map(RecordChange::place).collect();
            let is_unrelated = |entry: &TitleEvent| {
                own.as_ref().is_some_and(|own| own.position == entry.line.position)
                    || !entry.may_change(|it| places.contains(it))
            };
            if !entries.is_some_and(|entries| entries.iter().all(is_unrelated)) {
                return Ok(false);
            }
        }
        (plan.title, plan.agreed_time) = (title, agreed_time);
        Ok(true)
    }
}
