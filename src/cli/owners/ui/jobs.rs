//! Runs each command on its own thread, because signers block, and holds it while the user reviews a request.
//!
//! A command runs to its end even if the page goes away, but its remaining reviews are then declined.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use serde::Serialize;
use serde_json::Value;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};

use crate::cli::support::output::{Exit, Failure, Report, readable};
use crate::cli::support::review::{Review, Reviewer, Subject};
use crate::limits::MAX_UI_REVIEWS;

/// As much as the main thread has, on which commands otherwise run.
const STACK_BYTES: usize = 8 << 20;

/// What the page shows next.
#[derive(Serialize)]
#[serde(tag = "step", rename_all = "lowercase")]
pub(super) enum Step {
    Review { id: u64, subject: Box<Subject>, warnings: Vec<String> },
    Done { status: Status, text: String, json: Value, warnings: Vec<String> },
}

#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Status {
    Succeeded,
    Failed,
    /// The operation may still be executed.
    Unconfirmed,
}

impl Step {
    fn done(result: Result<Report, Failure>, warnings: Vec<String>) -> Self {
        let (status, text, json) = match result {
            Ok(Report { exit: Exit::Accepted, text, json }) => (Status::Succeeded, text, json),
            Ok(Report { exit: Exit::NotConfirmed, text, json }) => (Status::Unconfirmed, text, json),
            Ok(Report { text, json, .. }) => (Status::Failed, text, json),
            Err(Failure::Usage(text)) => (Status::Failed, text, Value::Null),
            Err(Failure::NotConfirmed(text)) => (Status::Unconfirmed, text, Value::Null),
        };
        Self::Done { status, text: readable(&text).into_owned(), json, warnings }
    }

    fn failed(failure: Failure) -> Self {
        Self::done(Err(failure), Vec::new())
    }
}

struct Job {
    reviews: mpsc::Receiver<Review>,
    result: oneshot::Receiver<Result<Report, Failure>>,
    warnings: std::sync::mpsc::Receiver<String>,
}

struct Paused {
    job: Job,
    approval: oneshot::Sender<()>,
}

#[derive(Default)]
pub(super) struct Jobs {
    paused: Mutex<BTreeMap<u64, Paused>>,
    next_review: AtomicU64,
}

impl Jobs {
    pub(super) async fn start<F>(&self, command: impl FnOnce(Reviewer) -> F + Send + 'static) -> Step
    where
        F: Future<Output = Result<Report, Failure>>,
    {
        let ((reviewer, reviews), (finished, result)) = (mpsc::channel(1), oneshot::channel());
        let (log, warnings) = std::sync::mpsc::channel();
        let runtime = Handle::current();
        let thread = std::thread::Builder::new().stack_size(STACK_BYTES).spawn(move || {
            let result = Warnings(log).capture(|| runtime.block_on(command(Reviewer(reviewer))));
            let _ = finished.send(result);
        });
        match thread {
            Ok(_) => self.next_step(Job { reviews, result, warnings }).await,
            Err(error) => Step::failed(Failure::Usage(format!("cannot start a thread: {error}"))),
        }
    }

    pub(super) async fn answer(&self, review: u64, approves: bool) -> Step {
        let Some(Paused { job, approval }) = self.paused().remove(&review) else {
            return Step::failed(Failure::Usage("this review is no longer open".into()));
        };
        if approves {
            let _ = approval.send(());
        } else {
            drop(approval);
        }
        self.next_step(job).await
    }

    async fn next_step(&self, mut job: Job) -> Step {
        let review = job.reviews.recv().await;
        let warnings = job.warnings.try_iter().collect();
        let Some(Review { subject, approval }) = review else {
            let crashed = |_| Err(Failure::NotConfirmed("the command crashed: see the terminal".into()));
            return Step::done(job.result.await.unwrap_or_else(crashed), warnings);
        };
        let id = self.next_review.fetch_add(1, Ordering::Relaxed);
        let mut paused = self.paused();
        paused.insert(id, Paused { job, approval });
        if paused.len() > MAX_UI_REVIEWS {
            paused.pop_first();
        }
        Step::Review { id, subject: Box::new(subject), warnings }
    }

    fn paused(&self) -> MutexGuard<'_, BTreeMap<u64, Paused>> {
        self.paused.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A log writer that receives one event per write.
#[derive(Clone)]
struct Warnings(std::sync::mpsc::Sender<String>);

impl Warnings {
    /// Takes the warnings that this thread would print to the terminal.
    fn capture<T>(self, run: impl FnOnce() -> T) -> T {
        let subscriber = tracing_subscriber::fmt()
            .with_max_level(tracing::Level::WARN)
            .with_writer(move || self.clone())
            .without_time()
            .with_level(false)
            .with_target(false)
            .with_ansi(false);
        tracing::subscriber::with_default(subscriber.finish(), run)
    }
}

impl Write for Warnings {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let _ = self.0.send(readable(String::from_utf8_lossy(event).trim()).into_owned());
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
