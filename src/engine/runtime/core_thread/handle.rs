//! How other threads reach a core thread.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwapOption;

use crate::halt::Halt;
use crate::limits::CORE_INPUTS;
use crate::retention::RetainedLog;
use torrens_link::peer::{PeerEvent, Sink};
use torrens_store::StoreError;

/// An entry in a core thread's queue.
pub enum Input<R> {
    Peer(PeerEvent),
    /// For [`Process::handle`](super::Process::handle).
    Request(R),
    /// A reader found that stored rows differ from what was written.
    Damaged(StoreError),
    /// Starts a turn.
    Wake,
}

impl<R> From<R> for Input<R> {
    fn from(request: R) -> Self {
        Self::Request(request)
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stop {
    /// Sync the database first.
    Clean,
    /// Drop the writes that have not reached the database, as a crash would.
    Kill,
}

/// The sending side of a core thread's queue, and its signs of life.
pub struct CoreHandle<R> {
    pub inputs: SyncSender<Input<R>>,
    /// Counts inputs and turns. It also grows while the thread is idle or paused, so a watchdog can rely on it.
    pub steps: Arc<AtomicU64>,
    flags: Arc<Flags>,
}

#[derive(Default)]
struct Flags {
    stop: OnceLock<Stop>,
    is_share_store_failing: AtomicBool,
    is_impersonated: AtomicBool,
    halt: ArcSwapOption<Halt>,
    retained_log: ArcSwapOption<RetainedLog>,
}

impl<R> Clone for CoreHandle<R> {
    fn clone(&self) -> Self {
        Self { inputs: self.inputs.clone(), steps: Arc::clone(&self.steps), flags: Arc::clone(&self.flags) }
    }
}

impl<R: Send + 'static> CoreHandle<R> {
    /// Also returns the queue for [`CoreThread::run`](super::CoreThread::run).
    pub fn new() -> (Self, Receiver<Input<R>>) {
        let (inputs, queue) = sync_channel(CORE_INPUTS);
        (Self { inputs, steps: Arc::default(), flags: Arc::default() }, queue)
    }

    /// The destination for the events of the peer links. The links wait while the queue is full.
    pub fn peer_sink(&self) -> Sink {
        let inputs = self.inputs.clone();
        Arc::new(move |event| inputs.send(Input::Peer(event)).is_ok())
    }

    /// Makes the thread end before it takes another input. Only the first call counts.
    pub fn stop(&self, stop: Stop) {
        self.flags.stop.get_or_init(|| stop);
        // If the queue is full, the thread is awake.
        let _ = self.inputs.try_send(Input::Wake);
    }

    pub fn is_share_store_failing(&self) -> bool {
        self.flags.is_share_store_failing.load(Ordering::Relaxed)
    }

    pub(super) fn set_share_store_failing(&self, is_failing: bool) {
        self.flags.is_share_store_failing.store(is_failing, Ordering::Relaxed);
    }

    /// Whether somebody else has used this member's block key, and the operator has not acknowledged that.
    pub fn is_impersonated(&self) -> bool {
        self.flags.is_impersonated.load(Ordering::Relaxed)
    }

    pub(super) fn set_impersonated(&self, is_impersonated: bool) {
        self.flags.is_impersonated.store(is_impersonated, Ordering::Relaxed);
    }

    /// Unstable: the fault that has halted the replica, until a reloaded one has proved to work.
    #[doc(hidden)]
    pub fn halt(&self) -> Option<Arc<Halt>> {
        self.flags.halt.load_full()
    }

    pub(super) fn set_halt(&self, halt: Option<Halt>) {
        self.flags.halt.store(halt.map(Arc::new));
    }

    /// Unstable: the log that the replica had at its last check.
    #[doc(hidden)]
    pub fn retained_log(&self) -> Option<RetainedLog> {
        self.flags.retained_log.load().as_deref().copied()
    }

    pub(super) fn set_retained_log(&self, log: RetainedLog) {
        self.flags.retained_log.store(Some(Arc::new(log)));
    }

    pub(super) fn stop_request(&self) -> Option<Stop> {
        self.flags.stop.get().copied()
    }
}
