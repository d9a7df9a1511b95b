//! Lets the caller of a command approve each request before it is signed.

use std::io::IsTerminal;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use serde::Serialize;
use serde_json::Value;
use tokio::sync::{mpsc, oneshot};

use super::access::Change;
use crate::limits::OPERATION_VALIDITY_MS;
use torrens_client::internal::Description;
use torrens_client::internal::owner::{Approval, Observer, Signing};
use torrens_client::owner::Error;
use torrens_client::signer::Signer;

tokio::task_local! {
    static REVIEWER: Reviewer;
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
        REVIEWER.scope(self.clone(), command).await
    }

    pub async fn ask(&self, subject: Subject) -> Result<(), Error> {
        let (approval, approved) = oneshot::channel();
        // A failed send drops the review.
        let _ = self.0.send(Review { subject, approval }).await;
        // An abandoned command may hold a lock or an unused key.
        let answer = tokio::time::timeout(Duration::from_millis(OPERATION_VALIDITY_MS), approved).await;
        let answer = answer.map_err(|_| Error::Invalid("the request expired unsigned: review it again".into()))?;
        answer.map_err(|_| Error::Invalid("the request was declined and not signed".into()))
    }
}

/// Shows progress, and waits for the approval of the command's reviewer, if it has one.
pub struct Terminal;

impl Observer for Terminal {
    fn approve<'a>(&self, Signing { operation, signers, local_keys, change }: Signing<'a>) -> Approval<'a> {
        Box::pin(async move {
            let description = || Description::of(operation, &signers);
            if let Ok(reviewer) = REVIEWER.try_with(Reviewer::clone) {
                reviewer.ask(Subject { request: description(), access: change.cloned(), records: None }).await?;
            }
            show_for_agent(local_keys, || description().to_string());
            Ok(())
        })
    }

    fn progress(&self, length: Option<u64>) -> ProgressBar {
        let style = ProgressStyle::with_template("{elapsed:>4} [{bar:30}] {wide_msg}").expect("a valid template");
        length.map_or_else(super::spinner::spinner, |length| ProgressBar::new(length).with_style(style))
    }
}

/// Shows a person what the SSH agent is about to sign, because a security key has no display.
pub fn show_for_agent(keys: &[&Signer], description: impl FnOnce() -> String) {
    let is_in_agent = |key: &&Signer| matches!(key, Signer::Agent(_)) && !key.public().is_post_quantum();
    if keys.iter().any(is_in_agent) && std::io::stderr().is_terminal() {
        eprintln!("{}Signing with the SSH agent. Touch your security key only if this is right.", description());
    }
}
