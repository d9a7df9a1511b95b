//! The registry's part of the core thread ([`torrens_runtime::core_thread`]).
//!
//! Readers never see a state that is older than one they have seen, nor an unsigned one after the replica has lost its
//! own. They get [`View::withheld`] instead.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use arc_swap::ArcSwap;
use tokio::sync::{oneshot, watch};

use super::clock;
use super::startup::{LoadError, Retired};
use crate::limits::FLUSH_INTERVAL;
use crate::node::divergence::Verdict;
use crate::node::dns::prepublication::Prepublication;
use crate::node::dns::secondaries::Catalog;
use crate::node::members::member_status::seats;
use crate::node::members::membership::Active;
use crate::node::monitor::jobs::Jobs;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::merkle::Proof;
use torrens_core::rows::Table;
use torrens_driver::internal::attestations;
use torrens_driver::shell::Shell;
use torrens_machine::admission::Submission;
use torrens_machine::host::{Absence, Effect, NotVotedFor, RegistryHost, RegistryReplica, Replica};
use torrens_machine::internal::PreviousState;
use torrens_machine::internal::Publisher;
use torrens_machine::machine::{Machine, Snapshot};
use torrens_machine::storage::published::Outdated;
use torrens_registry::governance::Statement;
use torrens_registry::protocol::head::SignedHead;
use torrens_registry::protocol::refusal::AdmissionError;
use torrens_runtime::clock::Clock;
use torrens_runtime::containment::contain;
use torrens_runtime::core_thread::{self, CoreError, CoreResult, CoreThread, Process};
use torrens_runtime::internal::DecisionMarker;
use torrens_runtime::pace::Load;
use torrens_state::decision;
use torrens_state::rosters::Attestations;
use torrens_zone::master::ZoneFile;
use torrens_zone::view::View;

pub type Input = core_thread::Input<Request>;
pub type CoreHandle = core_thread::CoreHandle<Request>;

type Proven = (SignedHead, Vec<Proof>, Option<Attestations>);

/// What the other threads ask of the replica.
pub enum Request {
    Submit(Submission, oneshot::Sender<Result<(), AdmissionError>>),
    /// A zone as its primary serves it.
    Transferred(Box<ZoneFile>, oneshot::Sender<Result<(), NotVotedFor>>),
    /// For `Replica::make_statement`. The sender repeats it until the snapshot shows it.
    Statement(Box<Statement>),
    /// For `Replica::prove`.
    Prove(Vec<(Table, Vec<u8>)>, oneshot::Sender<Option<Proven>>),
    RecoveryReport(oneshot::Sender<decision::Report>),
    Decision(Box<decision::Submission>, oneshot::Sender<Result<(), decision::Refusal>>),
}

/// What the core thread publishes for readers.
pub struct Published {
    pub view: Arc<ArcSwap<View>>,
    pub snapshot: watch::Sender<Arc<Snapshot>>,
    /// Why the replica does not take part in consensus, if it does not.
    pub absence: watch::Sender<Option<Absence>>,
    /// `Replica::agreed_height`.
    pub agreed: watch::Sender<u64>,
    /// The epoch of the newest signed state root that the replica has.
    pub signed_epoch: watch::Sender<u64>,
    pub jobs: Arc<Jobs>,
}

pub(super) struct RegistryProcess {
    pub catalog: Catalog,
    pub prepublication: Prepublication,
    /// The proven configuration, which can be epochs ahead of the replica's state.
    pub configurations: watch::Receiver<Arc<Active>>,
    /// The epoch of the latest configuration that the replica has been given.
    pub trusted_epoch: u64,
    pub publisher: Publisher,
    pub published: Published,
    pub retired: Retired,
    pub decision_marker: DecisionMarker,
}

impl Process for RegistryProcess {
    type Host = RegistryHost;
    type Request = Request;
    type Error = LoadError;

    const MAX_PUBLICATION_DELAY: Option<Duration> = Some(FLUSH_INTERVAL);
    const PAUSES_ON_DIVERGENCE: bool = true;

    fn is_in_conflict(&self) -> bool {
        self.published.jobs.divergence.verdict() != Verdict::Consistent
    }

    fn clock(&self) -> &Clock {
        &clock::CLOCK
    }

    fn handle(core: &mut CoreThread<Self>, request: Request) -> CoreResult<Self> {
        match request {
            Request::Submit(submission, reply) => {
                let queued = core.replica.submit(&submission);
                if queued.is_ok() {
                    core.process.published.jobs.monitor().queued(submission.digest(), Instant::now());
                }
                // The requester may have stopped waiting.
                let _ = reply.send(queued);
            }
            Request::Statement(statement) => {
                if let Err(error) = core.replica.make_statement(*statement) {
                    tracing::debug!(%error, "statement not admitted");
                }
            }
            Request::RecoveryReport(reply) => drop(reply.send(core.replica.recovery_report())),
            Request::Decision(submission, reply) => _ = reply.send(core.submit_decision(&submission)?),
            // These write, sign and send nothing.
            Request::Transferred(..) | Request::Prove(..) => Self::handle_while_paused(&mut core.replica, request),
        }
        Ok(())
    }

    fn handle_while_paused(replica: &mut Replica, request: Request) {
        // The requesters may have stopped waiting.
        match request {
            Request::Submit(_, reply) => drop(reply.send(Err(AdmissionError::Busy))),
            // After a pause, the next replica inherits the zone and votes for it.
            Request::Transferred(file, reply) => drop(reply.send(replica.transferred(*file))),
            // Proofs are under a state root that a quorum has signed.
            Request::Prove(keys, reply) => {
                let attest = |(signed, proofs): (SignedHead, _)| (signed, proofs, attestations(replica, &signed.head));
                drop(reply.send(contain(|| replica.prove(&keys)).flatten().map(attest)));
            }
            Request::Statement(_) | Request::RecoveryReport(_) | Request::Decision(..) => {}
        }
    }

    fn publish(core: &mut CoreThread<Self>, zones: bool) -> CoreResult<Self> {
        let (machine, process) = (core.replica.machine(), &mut core.process);
        process.decision_marker.update(machine);
        let shown = Arc::clone(&process.published.snapshot.borrow());
        let reached = (machine.configuration().recovery_epoch(), machine.progress().height);
        if reached < (shown.configuration().recovery_epoch(), shown.progress.height) {
            return Ok(());
        }
        if zones && !process.is_cut_off() && !core.replica.is_fenced() {
            if core.replica.is_unproven() {
                process.withhold();
            } else {
                let extend = |view| process.prepublication.apply(process.catalog.extend(view, machine));
                let mut view = process.publisher.view(machine, extend);
                // A replica that has lost its disk can sync to a checkpoint from before the first signatures.
                if view.zones.is_empty() {
                    let unsigned = View::starting(machine.configuration().zones.keys().cloned());
                    view = Arc::new(View { height: view.height, agreed_time: view.agreed_time, ..unsigned });
                }
                process.published.view.store(view);
            }
        }
        let snapshot = process.publisher.snapshot(machine);
        core.mesh.reached(snapshot.progress.height);
        core.mesh.keeps_to(snapshot.rules.in_force());
        process.published.snapshot.send_replace(snapshot);
        Ok(())
    }

    fn withhold(&mut self) {
        self.publisher = Publisher::default();
        self.published.view.store(Arc::new(View::withheld()));
    }

    fn pause_changed(core: &mut CoreThread<Self>) {
        if core.is_paused() {
            // The replica that is recovered afterwards knows only its stored configuration.
            core.process.trusted_epoch = 0;
        } else {
            core.process.published.absence.send_replace(core.replica.absence().map(Absence::from));
            core.process.published.jobs.observe(&core.replica);
        }
        core.process.published.jobs.disk.set_quarantined(core.quarantined());
        core.process.published.jobs.disk.set_full(core.is_disk_full());
    }

    fn begin_turn(core: &mut CoreThread<Self>) {
        core.process.trust_head_keys(&mut core.replica);
    }

    fn connected(core: &mut CoreThread<Self>, peer: ReplicaId) -> Vec<Effect> {
        // The link may be the result of a configuration that was adopted during this turn.
        core.process.trust_head_keys(&mut core.replica);
        let known = core.replica.machine().known_rules();
        if is_outdated(core, known) {
            // This replica could not read a state that it synced from these peers, and would accuse them.
            vec![Effect::Outdated { version: known + 1 }]
        } else {
            core.replica.connected(peer)
        }
    }

    fn tick(core: &mut CoreThread<Self>) -> CoreResult<Self> {
        core.process.published.jobs.observe(&core.replica);
        // A commit that changes nothing is published only along with an earlier one, which depends on timing. Idle replicas
        // must report the same height, because clients ignore replies below a height that they have seen.
        let published = core.process.published.snapshot.borrow().progress.height;
        if core.replica.machine().progress().height > published && !core.replica.is_unproven() {
            core.show(false)?;
        }
        Ok(())
    }

    fn end_turn(core: &mut CoreThread<Self>) -> CoreResult<Self> {
        if core.replica.superseded_by().is_some() {
            core.process.published.jobs.divergence.report_superseded();
        }
        match (core.process.published.view.load().withheld, core.process.is_cut_off() || core.replica.is_fenced()) {
            (false, true) => core.process.withhold(),
            (true, false) if !core.replica.is_unproven() => core.publish(true)?,
            _ => {}
        }
        let (replica, published) = (&core.replica, &core.process.published);
        published.jobs.note_published(replica);
        send_if_changed(&published.absence, replica.absence().map(Absence::from));
        send_if_changed(&published.agreed, replica.agreed_height());
        send_if_changed(&published.signed_epoch, replica.head().map_or(0, |signed| signed.head.epoch));
        Ok(())
    }

    fn observe(&mut self, effect: &Effect) {
        if let Effect::Notice(error) = effect {
            self.published.jobs.monitor().dropped(error);
            tracing::warn!("no longer voting for the transferred zone version: {error}");
        } else if let Effect::Diverged { .. } = effect {
            self.published.jobs.divergence.report_conflict();
        }
    }

    fn retire(&mut self, machine: &mut Machine) {
        self.retired.store(Some(Arc::new(PreviousState::retire(machine))));
    }

    fn replacing_replica(&mut self) {
        self.published.jobs.divergence.report_reload();
    }

    fn load(replica: &Replica) -> Load {
        // This runs several times per turn, and both certificate queries can scan all timers of the state.
        let has_certificates = torrens_state::Machine::core(replica.machine()).scheduler.pending_certificates() > 0;
        Load {
            unordered_bytes: replica.unordered_bytes(),
            certificates: if has_certificates { replica.awaited_certificates() } else { 0 },
            nothing_else: has_certificates && replica.only_awaits_certificates(),
        }
    }

    fn time_resets(machine: &Machine) -> u64 {
        machine.recoveries()
    }
}

impl RegistryProcess {
    fn is_cut_off(&self) -> bool {
        self.configurations.borrow().is_cut_off() || self.published.jobs.divergence.must_hide_zones()
    }

    /// Lets a replica that missed epochs verify the current state roots.
    fn trust_head_keys(&mut self, replica: &mut Replica) {
        let active = self.configurations.borrow().clone();
        if active.configuration.epoch > self.trusted_epoch {
            self.trusted_epoch = active.configuration.epoch;
            replica.trust_membership(&active.configuration);
        }
    }
}

/// Whether a kernel of the current members reports a protocol version after `known`.
fn is_outdated(core: &CoreThread<RegistryProcess>, known: u16) -> bool {
    let (active, machine) = (core.process.configurations.borrow().clone(), core.replica.machine());
    let beyond = |configuration| seats(configuration, core.mesh.beyond(known));
    match active.configuration.committee.as_ref().filter(|_| active.configuration.epoch > machine.epoch()) {
        Some(committee) => committee.is_kernel(beyond(&active.configuration)),
        None => machine.is_kernel(beyond(machine.configuration())),
    }
}

fn send_if_changed<T: Copy + PartialEq>(sender: &watch::Sender<T>, value: T) {
    sender.send_if_modified(|published| std::mem::replace(published, value) != value);
}

/// Tells the operator why the core thread ended.
pub(super) fn explain(error: CoreError<LoadError>) -> anyhow::Error {
    const STOPPING: &str = "the replica is stopping";
    match error {
        CoreError::Store(error) => anyhow!(error).context(STOPPING),
        CoreError::Outdated(rules) => anyhow!(Outdated { rules }).context(STOPPING),
        CoreError::Process(LoadError(error)) => anyhow!("{STOPPING}: it cannot load its state: {error:#}"),
        CoreError::Diverged { .. } | CoreError::Thread(_) | CoreError::Panicked => anyhow!("{STOPPING}: {error}"),
    }
}
