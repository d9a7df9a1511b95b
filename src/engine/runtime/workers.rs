//! Threads that make and verify ECDSA presignatures for the core thread.
//!
//! The queues need no limit of their own: a batch has a bounded number of jobs, and those of a discarded one take no time.

use std::sync::mpsc::{Receiver, Sender, SyncSender, channel};
use std::sync::{Arc, Mutex};
use std::thread;

use crate::core_thread::Input;
use crate::halt::catch_panic;
use crate::limits::{DEALING_THREADS, VERIFYING_THREADS};
use torrens_threshold::internal::{Job, JobKind};

/// A job with its reference to [`Workers::unfinished`].
type Queued = (Job, Arc<()>);

/// The threads start with their first job, and end after this is dropped.
#[derive(Default)]
pub(crate) struct Workers {
    dealing: Option<Sender<Queued>>,
    /// A commit may soon need these results, so they do not queue behind dealings.
    verifying: Option<Sender<Queued>>,
    unfinished: Arc<()>,
}

impl Workers {
    /// Runs the job, and then wakes the core thread.
    pub fn run<R: Send + 'static>(&mut self, job: Job, core: &SyncSender<Input<R>>) {
        let queue = match job.kind {
            JobKind::Deal => self.dealing.get_or_insert_with(|| start("ecdsa-deal", DEALING_THREADS, core)),
            _ => self.verifying.get_or_insert_with(|| start("ecdsa-verify", VERIFYING_THREADS, core)),
        };
        // This fails only if no thread could be started.
        if let Err(unsent) = queue.send((job, Arc::clone(&self.unfinished))) {
            finish(unsent.0, core);
        }
    }

    pub fn are_busy(&self) -> bool {
        Arc::strong_count(&self.unfinished) > 1
    }
}

fn start<R: Send + 'static>(name: &str, threads: usize, core: &SyncSender<Input<R>>) -> Sender<Queued> {
    let (sender, queue) = channel();
    let queue = Arc::new(Mutex::new(queue));
    for _ in 0..threads {
        let (queue, core) = (Arc::clone(&queue), core.clone());
        let work = move || {
            while let Some(queued) = next(&queue) {
                finish(queued, &core);
            }
        };
        if let Err(error) = thread::Builder::new().name(name.into()).spawn(work) {
            tracing::warn!(%error, "cannot start a worker thread; ECDSA signing is slower");
        }
    }
    sender
}

fn next(queue: &Mutex<Receiver<Queued>>) -> Option<Queued> {
    queue.lock().ok()?.recv().ok()
}

fn finish<R>((job, unfinished): Queued, core: &SyncSender<Input<R>>) {
    // The replica halts when it asks for the result.
    let _ = catch_panic(|| job.run());
    drop(unfinished);
    // If the queue is full, the thread is awake.
    let _ = core.try_send(Input::Wake);
}
