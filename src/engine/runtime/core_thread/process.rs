//! What a service adds to the core thread.

use std::sync::Arc;
use std::time::Duration;

use super::{CoreError, CoreThread, LaunchError};
use crate::clock::Clock;
use crate::pace::Load;
use torrens_core::committee::ReplicaId;
use torrens_driver::{Effect, Effects, Host, Replica};
use torrens_link::peer::MeshHandle;
use torrens_state::message::PeerMessage;
use torrens_store::rocks::RocksStore;

/// A replica that was just launched, and its first effects.
pub type Started<H> = (Replica<H>, Effects<H>);

/// Builds a replica from a store. The core thread calls it, mostly on another thread, whenever it replaces its replica.
pub type Launcher<P> =
    Arc<dyn Fn(&mut RocksStore) -> Result<Started<<P as Process>::Host>, <P as Process>::Error> + Send + Sync>;

pub type CoreResult<P, T = ()> = Result<T, CoreError<<P as Process>::Error>>;

/// The part of a replica process that runs on its core thread: it handles local requests, and publishes state to readers.
///
/// A turn calls [`Self::begin_turn`], [`Self::handle`] or [`Self::connected`] for each such input, [`Self::tick`] if one is
/// due, [`Self::publish`] if the state has changed, and [`Self::end_turn`].
#[allow(unused_variables)]
pub trait Process: Sized + 'static {
    type Host: Host + 'static;
    /// What the process's other threads ask of the replica.
    type Request: Send + 'static;
    type Error: LaunchError;

    /// How long a change may wait for the end of a busy turn before it is published anyway. In the middle of a turn, the
    /// replica can be ahead of the database. With `None`, readers only see what has been written to the database.
    const MAX_PUBLICATION_DELAY: Option<Duration> = None;

    /// Unstable: whether a conflicting state root pauses the thread instead of ending it. The process then sees
    /// [`Effect::Diverged`] in [`Self::observe`], and decides what to serve.
    #[doc(hidden)]
    const PAUSES_ON_DIVERGENCE: bool = false;

    /// Unstable: whether the thread must pause, or stay paused, because other members have a conflicting history.
    #[doc(hidden)]
    fn is_in_conflict(&self) -> bool {
        false
    }

    /// The source of the timestamps in this replica's blocks.
    fn clock(&self) -> &Clock;

    fn handle(core: &mut CoreThread<Self>, request: Self::Request) -> CoreResult<Self>;

    /// Answers or drops a request while the thread is paused. It must not write, sign or send anything.
    fn handle_while_paused(replica: &mut Replica<Self::Host>, request: Self::Request);

    /// Shows readers the replica's state, unless they have seen a later one. `signatures` is set if signed data has changed.
    fn publish(core: &mut CoreThread<Self>, signatures: bool) -> CoreResult<Self>;

    /// Stops serving the published state, which has diverged from the cluster's.
    fn withhold(&mut self);

    /// The thread has paused for a full disk or a fault, or has resumed with a new replica: see [`CoreThread::is_paused`].
    fn pause_changed(core: &mut CoreThread<Self>);

    fn begin_turn(core: &mut CoreThread<Self>) {}

    /// A link to `peer` came up.
    fn connected(core: &mut CoreThread<Self>, peer: ReplicaId) -> Effects<Self::Host> {
        core.replica.connected(peer)
    }

    /// Runs about every [`RETRY_INTERVAL`](crate::limits::RETRY_INTERVAL).
    fn tick(core: &mut CoreThread<Self>) -> CoreResult<Self> {
        Ok(())
    }

    fn end_turn(core: &mut CoreThread<Self>) -> CoreResult<Self> {
        Ok(())
    }

    /// Sees each effect just before it is carried out.
    fn observe(&mut self, effect: &Effect<<Self::Host as Host>::Notice>) {}

    /// Unstable: a synced state is about to be loaded, and `machine` will never execute again.
    #[doc(hidden)]
    fn retire(&mut self, machine: &mut <Self::Host as Host>::Machine) {}

    /// The replica is about to be replaced with one that was launched from the current store.
    fn replacing_replica(&mut self) {}

    /// The pending work, which determines the interval between blocks.
    fn load(replica: &Replica<Self::Host>) -> Load {
        Load { unordered_bytes: replica.unordered_bytes(), ..Load::default() }
    }

    /// How often operators have set consensus time back.
    fn time_resets(machine: &<Self::Host as Host>::Machine) -> u64 {
        0
    }
}

/// Stands between a correct replica and its links, so that tests can make a real process Byzantine.
///
/// The methods that see a message return `true` if they have consumed it, and `false` if it is to pass unchanged.
pub trait Interceptor<H: Host>: Send {
    fn tick(&mut self, machine: &H::Machine, mesh: &MeshHandle);

    fn receive(&mut self, from: ReplicaId, message: &PeerMessage) -> bool;

    fn send(&mut self, mesh: &MeshHandle, to: ReplicaId, message: &PeerMessage) -> bool;

    fn broadcast(&mut self, machine: &H::Machine, mesh: &MeshHandle, message: &PeerMessage) -> bool;
}
