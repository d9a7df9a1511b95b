//! Lets the caller of a command approve each request before it is signed.

use std::cell::Cell;
use std::time::Duration;

use serde::Serialize;
use serde_json::Value;
use tokio::sync::{mpsc, oneshot};

use super::access::Change;
use super::output::Failure;
use crate::limits::OPERATION_VALIDITY_MS;
use torrens_client::internal::Description;

tokio::task_local! {
    static REVIEWER: Reviewer;
    /// The effect of the next request on access.
    static FORECAST: Cell<Option<Change>>;
}

/// What the user is asked to approve.
#[derive(Serialize)]
pub struct Subject {
    pub request: Description,
    pub access: Option<Change>,
    /// The result of an edit's dry run.
    pub records: Option<Value>,
}

/// Dropping it declines.
pub struct Review {
    pub subject: Subject,
    pub approval: oneshot::Sender<()>,
}

#[derive(Clone)]
pub struct Reviewer(pub mpsc::Sender<Review>);

impl Reviewer {
    /// Runs a command, which then signs only what this reviewer approves.
    pub async fn supervise<T>(&self, command: impl Future<Output = T>) -> T {
        REVIEWER.scope(self.clone(), FORECAST.scope(Cell::new(None), command)).await
    }

    pub async fn ask(&self, subject: Subject) -> Result<(), Failure> {
        let (approval, approved) = oneshot::channel();
        // A failed send drops the review.
        let _ = self.0.send(Review { subject, approval }).await;
        // An abandoned command may hold a lock or an unused key.
        let answer = tokio::time::timeout(Duration::from_millis(OPERATION_VALIDITY_MS), approved).await;
        let answer = answer.map_err(|_| Failure::Usage("the request expired unsigned: review it again".into()))?;
        answer.map_err(|_| Failure::Usage("the request was declined and not signed".into()))
    }
}

/// Adds `change` to the next review, if the command has a reviewer.
pub fn forecast(change: &Change) {
    let _ = FORECAST.try_with(|forecast| forecast.set(Some(change.clone())));
}

/// Waits for the approval of the command's reviewer, if it has one.
pub async fn before_signing(describe: impl FnOnce() -> Description) -> Result<(), Failure> {
    let Ok(reviewer) = REVIEWER.try_with(Reviewer::clone) else { return Ok(()) };
    reviewer.ask(Subject { request: describe(), access: FORECAST.with(Cell::take), records: None }).await
}
