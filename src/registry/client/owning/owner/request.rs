//! Signs and submits a request, and tries again after a conflict where that does no harm.

use rand_core::{OsRng, RngCore};

use super::observer::Signing;
use super::{Change, Draft, Error, Kind, Owner};
use crate::limits::{MAX_OPERATION, MAX_OPERATION_VALIDITY_MS, MAX_UPDATE_TRIES, OPERATION_VALIDITY_MS};
use crate::owning::access::{AccessList, Prediction, protection_of};
use crate::owning::edit::attempts::backoff;
use crate::owning::edit::editor::{Ended, Options};
use crate::owning::edit::{Direct, Edit};
use crate::report::TitleReport;
use crate::signer::sign_by_all;
use crate::{Client, Confirmed, Submission, came_too_late};
use torrens_core::time::Timestamp;
use torrens_registry::directory::invitation::Invitation;
use torrens_registry::directory::operation::{Action, Operation, SignedOperation};
use torrens_registry::directory::protection::Protection;
use torrens_registry::directory::rules::{WITH_ACCESS_CONTROL, WITH_PERSONAL_WITHDRAWALS};
use torrens_registry::internal::LostCertificate;
use torrens_registry::internal::access::AccessRequest;
use torrens_registry::internal::post_quantum::signature_overhead;

/// A change that nobody has signed yet.
#[must_use = "a request does nothing until it is submitted"]
pub struct Request<'a> {
    pub(super) owner: Owner<'a>,
    work: Work,
    change: Change,
    prediction: Option<Box<Prediction>>,
    /// The operation for the first attempt, if it was prepared in advance.
    prepared: Option<Operation>,
    /// The certificate to revoke, in case the cluster has lost it.
    pub(super) certificate: Option<LostCertificate>,
}

pub(super) enum Work {
    Register(Option<Invitation>),
    Act(Action),
    Edit(Edit),
}

/// How a request ended, unless it failed.
#[derive(Debug)]
#[non_exhaustive]
pub enum Outcome {
    Accepted(Box<Accepted>),
    /// The local keys have signed, and co-signers have yet to.
    Draft(Box<Draft>),
    /// The records were already in place, so nothing was signed.
    Unchanged,
}

/// A request that the replicas have executed. If [`Change::timing`] is a delay, it is now pending.
#[derive(Debug)]
#[non_exhaustive]
pub struct Accepted {
    pub confirmed: Confirmed,
    pub change: Change,
}

/// Like [`Outcome`], with what a receipt needs. A refusal can have one too.
pub enum Sent {
    Submitted { request: Vec<u8>, submission: Box<Submission> },
    Draft(Box<Draft>),
    Unchanged,
}

impl Sent {
    pub(super) fn is_refused(&self, has_code: impl Fn(&str) -> bool) -> bool {
        matches!(self, Self::Submitted { submission, .. } if submission.accepted().is_err_and(|it| has_code(&it.code)))
    }
}

impl<'a> Request<'a> {
    pub(super) fn new(owner: Owner<'a>, work: Work, change: Change) -> Self {
        Self { owner, work, change, prediction: None, prepared: None, certificate: None }
    }

    pub(super) fn predicted(owner: Owner<'a>, action: Action, prediction: Prediction) -> Self {
        let change = prediction.change.clone();
        Self { prediction: Some(Box::new(prediction)), ..Self::new(owner, Work::Act(action), change) }
    }

    /// The expected effect on access. Replicas can still refuse the request.
    pub fn preview(&self) -> &Change {
        &self.change
    }

    /// Signs the request with the local keys. Without co-signers, submits it and waits until its result is served.
    pub async fn submit(mut self) -> Result<Outcome, Error> {
        let confirmed = match self.send().await? {
            Sent::Submitted { submission, .. } => submission.accepted().map_err(Error::Refused)?.clone(),
            Sent::Draft(draft) => return Ok(Outcome::Draft(draft)),
            Sent::Unchanged => return Ok(Outcome::Unchanged),
        };
        Ok(Outcome::Accepted(Box::new(Accepted { change: self.observe(&confirmed).await, confirmed })))
    }

    /// Unstable: what the preview rests on, if it has read the access list.
    #[doc(hidden)]
    pub fn prediction(&self) -> Option<&Prediction> {
        self.prediction.as_deref()
    }

    /// Unstable: reads the title now, and returns the operation that the first attempt will sign.
    #[doc(hidden)]
    pub async fn prepare(&mut self) -> Result<&Operation, Error> {
        let operation = self.next_operation().await?;
        Ok(self.prepared.insert(operation))
    }

    /// Unstable: the first half of [`Self::submit`].
    #[doc(hidden)]
    pub async fn send(&mut self) -> Result<Sent, Error> {
        if let Work::Edit(edit) = &self.work {
            let mut editor = Direct::new(&self.owner, edit.clone());
            let ended = Box::pin(self.owner.client.run_edit(&self.owner.name, &mut editor)).await?;
            return self.owner.finish_edit(ended).await;
        }
        let sent = Box::pin(self.attempt()).await?;
        if self.restore_certificate(&sent).await? { Box::pin(self.attempt()).await } else { Ok(sent) }
    }

    /// Unstable: the second half of [`Self::submit`].
    #[doc(hidden)]
    pub async fn observe(&self, confirmed: &Confirmed) -> Change {
        let Some(prediction) = &self.prediction else { return self.change.clone() };
        let change = Box::pin(prediction.observe(self.owner.client, confirmed)).await;
        if matches!(self.action(), Some(Action::Accept | Action::AcceptWithCertificates))
            && prediction.before.version < WITH_PERSONAL_WITHDRAWALS
            && change.removed.iter().any(|entry| entry.kind == Kind::AcmeAccount)
        {
            tracing::warn!(
                "before protocol version {WITH_PERSONAL_WITHDRAWALS}, an old copy of the records can restore the seller's ACME consents"
            );
        }
        change
    }

    /// Unstable: `None` for a registration or an edit.
    #[doc(hidden)]
    pub fn action(&self) -> Option<&Action> {
        if let Work::Act(action) = &self.work { Some(action) } else { None }
    }

    /// Unstable: the current protection and the requested one, if the request replaces it.
    #[doc(hidden)]
    pub fn protections(&self) -> Option<(&Protection, &Protection)> {
        let (Action::Protect { protection } | Action::ProtectWithCertificates { protection }) = self.action()? else {
            return None;
        };
        Some((&self.prediction()?.before.protection, protection))
    }

    async fn attempt(&mut self) -> Result<Sent, Error> {
        let (mut attempt, mut previous) = (1, None);
        loop {
            let operation = match self.prepared.take() {
                Some(operation) => operation,
                None => self.next_operation().await?,
            };
            let is_rescue = matches!(AccessRequest::from_action(&operation.action), Some(AccessRequest::Stolen { .. }));
            // A rescue names all that it keeps, so the thief's activity does not change its meaning.
            let is_new = previous.replace(operation.sequence) != Some(operation.sequence);
            let may_retry = is_rescue && is_new || is_safe_to_retry(&operation.action);
            let sent = self.owner.sign_and_send(operation, self.prediction().map(|it| &it.change)).await?;
            if !may_retry || attempt == MAX_UPDATE_TRIES || !sent.is_refused(came_too_late) {
                return Ok(sent);
            }
            if attempt.is_multiple_of(8) {
                let name = &self.owner.name;
                tracing::warn!(
                    "other clients keep changing {name}: attempt {attempt} of {MAX_UPDATE_TRIES} came too late"
                );
            }
            if !is_rescue {
                tokio::time::sleep(backoff(attempt, OsRng.next_u64())).await;
            }
            attempt += 1;
        }
    }

    async fn next_operation(&self) -> Result<Operation, Error> {
        let owner @ Owner { client, name, .. } = &self.owner;
        let action = match &self.work {
            Work::Register(invitation) => return owner.registration(invitation.as_ref()).await,
            Work::Act(action) => action,
            Work::Edit(_) => return Err(Error::Invalid("an edit has no operation until it is submitted".into())),
        };
        let copies_protection = matches!(action, Action::Protect { .. } | Action::ProtectWithCertificates { .. });
        let copied = self.prediction().map(|it| &it.before).filter(|_| copies_protection);
        let answer = if copied.is_some() {
            client.title_at(name, &[]).await?
        } else {
            owner.zone().await?;
            client.title_for(name, action).await?
        };
        let title = answer.body.ok_or_else(|| Error::NoSuchTitle(name.clone()))?;
        let TitleReport { zone, sequence, head, .. } = copied.map_or(Ok(&title), |copied| basis(copied, &title))?;
        let next = (sequence.saturating_add(1), *head);
        let action = owner.marked(action.clone(), self.prediction().map_or(0, |it| it.before.version));
        Ok(owner.with_validity(client.operation(zone, name, next, answer.agreed_time, action)))
    }
}

/// The version of the title on which to base an edited copy of the protection in `copied`.
fn basis<'t>(copied: &'t AccessList, title: &'t TitleReport) -> Result<&'t TitleReport, Error> {
    match protection_of(title)? {
        current if current == copied.protection => Ok(title),
        // The older sequence number tells replicas which delegations the signers did not see.
        current if copied.version >= WITH_ACCESS_CONTROL && current.delegates_otherwise(&copied.protection) => {
            Ok(&copied.title)
        }
        _ => Err(Error::refused(
            "wrong-sequence",
            "the title's keys or protection have just changed: check them, then run the command again",
        )),
    }
}

impl Owner<'_> {
    /// Co-signers need time. The margin below the replicas' limit allows for a fast local clock.
    pub(super) fn with_validity(&self, mut operation: Operation) -> Operation {
        if !self.cosigners.is_empty() {
            let more = MAX_OPERATION_VALIDITY_MS - 2 * OPERATION_VALIDITY_MS;
            operation.valid_until = Timestamp(operation.valid_until.0.saturating_add(more) / 1000 * 1000);
        }
        operation
    }

    /// Unstable: for an editor that signs with these keys.
    #[doc(hidden)]
    pub fn edit_options(&self, edit: &Edit) -> Options {
        Options {
            is_draft: !self.cosigners.is_empty(),
            is_sealed: self.sealed == Some(true),
            may_split: false,
            waits_until_served: true,
            restores: edit.restores(),
            withdrawal: edit.withdrawal(),
            signature_overhead: signature_overhead(&self.signers()),
        }
    }

    /// Unstable: signs the draft, if the edit loop has ended with one.
    #[doc(hidden)]
    pub async fn finish_edit(&self, ended: Ended) -> Result<Sent, Error> {
        match ended {
            Ended::Unchanged => Ok(Sent::Unchanged),
            Ended::Draft(operation) => self.sign_and_send(self.with_validity(*operation), None).await,
            Ended::Submitted { request, submission } => Ok(Sent::Submitted { request, submission }),
        }
    }

    /// Unstable: waits until the observer lets the operation be signed.
    #[doc(hidden)]
    pub async fn approve(&self, operation: &Operation, change: Option<&Change>) -> Result<(), Error> {
        let local_keys = &self.local_keys();
        self.observer.approve(Signing { operation, signers: self.signers(), local_keys, change }).await
    }

    /// Unstable: signs with the local keys, as the only signers.
    #[doc(hidden)]
    pub fn sign(&self, operation: Operation) -> Result<SignedOperation, Error> {
        sign_by_all(operation, &self.local_keys())?.ok_or(Error::NoSigner)
    }

    async fn sign_and_send(&self, operation: Operation, change: Option<&Change>) -> Result<Sent, Error> {
        self.approve(&operation, change).await?;
        if self.cosigners.is_empty() {
            return self.client.send(&self.sign(operation)?, self.sealed == Some(true)).await;
        }
        let mut draft = Draft::new(operation, self.signers());
        for key in self.local_keys() {
            draft.sign(key)?;
        }
        Ok(Sent::Draft(Box::new(draft)))
    }
}

impl Client {
    /// Unstable: like [`Self::submit`] or [`Self::submit_sealed`], with the errors of a request.
    #[doc(hidden)]
    pub async fn send(&self, signed: &SignedOperation, is_sealed: bool) -> Result<Sent, Error> {
        let submission = Box::new(self.submit_signed(signed, is_sealed).await?);
        Ok(Sent::Submitted { request: signed.to_bytes(), submission })
    }

    pub(super) async fn submit_signed(&self, signed: &SignedOperation, is_sealed: bool) -> Result<Submission, Error> {
        let request = signed.to_bytes();
        if request.len() > MAX_OPERATION {
            return Err(Error::TooLarge { bytes: request.len(), limit: MAX_OPERATION });
        }
        let submission = if is_sealed { self.submit_sealed(signed).await } else { self.submit(signed).await };
        let (title, valid_until) = (signed.operation.title.clone(), signed.operation.valid_until);
        let digest = SignedOperation::digest_of_bytes(&request);
        submission.map_err(|cause| Error::OutcomeUnknown { cause, title, digest, valid_until })
    }
}

/// Whether the action can be signed again after a concurrent change to the title. A decision over the title cannot,
/// because the owner made it for the state that they saw.
fn is_safe_to_retry(action: &Action) -> bool {
    match action {
        // RRsets must be computed again, which the edit loop does.
        Action::Set { .. } => AccessRequest::from_action(action).is_some(),
        Action::Renew | Action::Notarise { .. } | Action::Accept => true,
        Action::IssueCertificate { .. }
        | Action::IssueCertificateFor { .. }
        | Action::IssueOneSidedCertificate { .. } => true,
        Action::RevokeCertificate { .. } => true,
        Action::Register | Action::RegisterWith { .. } | Action::Release | Action::AcceptWithCertificates => false,
        Action::Transfer { .. } | Action::Protect { .. } | Action::ProtectWithCertificates { .. } => false,
        Action::Cancel | Action::CancelOf { .. } => false,
        Action::Complete | Action::CompleteWithCertificates => false,
    }
}
