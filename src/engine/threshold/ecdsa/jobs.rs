//! Pure computations that a shell may run on other threads.
//!
//! A [`Deferred`] owns the inputs and the result, and its [`Job`] is only a weak reference. Dropping the owner, as at an
//! epoch change or a state sync, therefore cancels the job and wipes its secrets. No result can reach another owner.

use std::sync::{Arc, Mutex, TryLockError, Weak};

const PANICKED: &str = "a threshold ECDSA job has panicked";

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum JobKind {
    /// Makes a dealing, which takes longest.
    Deal,
    /// Decrypts and verifies this member's shares of a phase.
    Open,
    /// Verifies a dealing before it is ordered.
    Verify,
}

/// A computation for a worker. The shell must eventually run it, and then advance the replica.
pub struct Job {
    pub kind: JobKind,
    state: Weak<Mutex<dyn Run + Send>>,
}

impl Job {
    /// Does nothing if the result is known or no longer needed. A panic recurs when the owner asks for the result.
    pub fn run(self) {
        if let Some(state) = self.state.upgrade()
            && let Ok(mut state) = state.lock()
        {
            state.run();
        }
    }
}

/// Where new jobs go.
#[non_exhaustive]
pub enum Jobs<'a> {
    /// They run on the calling thread.
    Inline,
    Workers(&'a mut Vec<Job>),
}

impl Jobs<'_> {
    pub(super) fn start<T: Send + 'static>(
        &mut self,
        kind: JobKind,
        compute: impl Fn() -> T + Send + 'static,
    ) -> Deferred<T> {
        let state = Arc::new(Mutex::new(State { compute: Some(Box::new(compute)), result: None }));
        let weak: Weak<Mutex<State<T>>> = Arc::downgrade(&state);
        let job = Job { kind, state: weak };
        match self {
            Self::Workers(jobs) => jobs.push(job),
            // The log verifies the dealing if it counts.
            Self::Inline if kind == JobKind::Verify => {}
            Self::Inline => job.run(),
        }
        Deferred(state)
    }
}

struct State<T> {
    /// Calling an `FnOnce` would move its secrets out of the box without wiping them.
    compute: Option<Box<dyn Fn() -> T + Send>>,
    result: Option<T>,
}

trait Run {
    /// Returns whether this call did the work.
    fn run(&mut self) -> bool;
}

impl<T> Run for State<T> {
    fn run(&mut self) -> bool {
        let Some(compute) = self.compute.take() else { return false };
        self.result = Some(compute());
        true
    }
}

/// The result of a job.
#[derive(Clone)]
pub(super) struct Deferred<T>(Arc<Mutex<State<T>>>);

impl<T> Deferred<T> {
    /// Takes the result if it is ready. Never blocks.
    pub fn take(&self) -> Option<T> {
        match self.0.try_lock() {
            Ok(mut state) => state.result.take(),
            Err(TryLockError::WouldBlock) => None,
            Err(TryLockError::Poisoned(_)) => panic!("{PANICKED}"),
        }
    }
}

impl<T: Clone> Deferred<T> {
    /// A copy of the result, and whether this call computed it. Waits only for a worker that has already started.
    pub fn force(&self) -> (T, bool) {
        let mut state = self.0.lock().expect(PANICKED);
        let was_pending = state.run();
        (state.result.clone().expect("a result is either taken or forced"), was_pending)
    }
}

#[cfg(test)]
mod tests {
    use std::panic::catch_unwind;

    use super::*;

    #[test]
    fn a_job_without_an_owner_holds_no_secret_and_does_not_run() {
        let (secret, mut jobs) = (Arc::new(7), Vec::new());
        let input = Arc::clone(&secret);
        drop(Jobs::Workers(&mut jobs).start::<()>(JobKind::Deal, move || panic!("ran with {input}")));
        assert_eq!(Arc::strong_count(&secret), 1);
        jobs.remove(0).run();
    }

    #[test]
    fn a_panic_in_a_worker_reaches_the_owner() {
        let mut jobs = Vec::new();
        let deferred = Jobs::Workers(&mut jobs).start::<()>(JobKind::Deal, || panic!("a bug"));
        assert_eq!(deferred.take(), None);
        assert!(std::thread::spawn(move || jobs.remove(0).run()).join().is_err());
        assert!(catch_unwind(|| deferred.take()).is_err() && catch_unwind(|| deferred.force()).is_err());
    }
}
