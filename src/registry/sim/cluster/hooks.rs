//! What the event loop calls: launching a replica of the registry, its inputs, and the points at which checks look at it.

use std::sync::Arc;

use super::Cluster;
use crate::adversary::dealers::Cheat;
use crate::adversary::{AdversaryState, Behavior, RegistryTarget, Secrets};
use crate::check::{Seats, Sight};
use torrens_core::committee::ReplicaId;
use torrens_core::internal::MemberSecret;
use torrens_driver::{FoundingShares, Launch};
use torrens_harness::verify::VerifyOnce;
use torrens_harness::world::{LaunchError, Launched, Lifecycle, NodeId, Role, Simulator};
use torrens_machine::admission;
use torrens_machine::host::{Effect, RegistryHost, RegistryReplica, Replica};
use torrens_machine::machine::Machine;
use torrens_machine::storage::published::RecoverError;
use torrens_machine::storage::recovery::recover_any;
use torrens_order::{Verifier, VerifyEach, epoch_of};
use torrens_registry::directory::rules::NEWEST;
use torrens_registry::signing::Signer;
use torrens_zone::master::ZoneFile;

pub enum Event {
    /// The owners look for their outcomes.
    Owners,
    /// The primary serves its next version.
    NextVersion,
    /// A node checks the primary for a new version.
    Transfer(NodeId),
    /// The rate limits end.
    FastLinks,
}

pub enum Input {
    /// A request or an envelope from a client.
    Submit(Arc<[u8]>),
    /// A zone from the primary, or one that an adversary has invented.
    Transferred(Arc<ZoneFile>),
}

impl Simulator for Cluster {
    type Host = RegistryHost;
    type Service = RegistryTarget;
    type Behavior = dyn Behavior;
    type Event = Event;
    type Input = Input;

    fn launch(&mut self, id: NodeId) -> Result<Launched<RegistryHost>, LaunchError> {
        let (peer_id, node) = (id.peer, self.world.node_mut(id));
        let inherited = || unreachable!("the genesis has no predecessor");
        let genesis = self.founders.genesis();
        let recovery = recover_any(peer_id, genesis, &self.tuning, &mut node.store, NEWEST, &inherited, &mut |_| {});
        let recovery = recovery.map_err(|error| match error {
            RecoverError::Diverged { .. } => LaunchError::Halted,
            error => LaunchError::Damaged(error.to_string()),
        })?;
        let rng = node.entropy.generator();
        let (founding, signer) = if self.is_founder(peer_id) {
            let Secrets { coin, sealing, heads: head, .. } = self.founders.secrets(peer_id);
            (Some(FoundingShares { coin, sealing, head }), self.founders.signer(peer_id, recovery.boot))
        } else {
            (None, Signer::new(peer_id, recovery.boot, Default::default(), None))
        };
        let memoized: Arc<dyn Verifier> = Arc::<VerifyOnce>::clone(&self.verifier);
        let first_key = self.first_key(peer_id);
        let member = Arc::new(MemberSecret::seeded(&first_key));
        let launched = Replica::launch(Launch {
            host: RegistryHost::default(),
            peer_id,
            recovery,
            tuning: Arc::clone(&self.tuning),
            identity: first_key.countersigned_by(member),
            founding,
            signer,
            head_interval_ms: self.plan.head_interval_ms,
            far_behind: self.plan.far_behind,
            nonces_ahead: self.plan.nonces_ahead,
            verifier: if self.plan.real { Arc::new(VerifyEach) } else { memoized },
            rng,
        });
        self.start_monitor(id);
        self.see(&Sight::Started { by: peer_id, remembers: true });
        #[cfg(debug_assertions)]
        let launched = (self.instrument(id, launched.0), launched.1);
        Ok(launched)
    }

    fn on_event(&mut self, event: Event) {
        match event {
            Event::Owners => self.poll_owners(),
            Event::NextVersion => self.serve_next_version(),
            Event::Transfer(id) => self.transfer(id),
            Event::FastLinks => self.lift_rate_limits(),
        }
    }

    fn on_input(&mut self, id: NodeId, input: Input) -> Vec<Effect> {
        let (clock, replica) = (self.clock(id), self.world.replica_mut(id));
        match input {
            Input::Submit(bytes) => {
                let machine = replica.machine();
                let now = clock.max(machine.progress().agreed_time);
                let submission =
                    admission::check(&bytes, machine.rules(), machine.directory(), now).ok().or_else(|| {
                        self.envelopes.entry(bytes).or_insert_with_key(|it| admission::check_envelope(it).ok()).clone()
                    });
                // If the replica refuses it, the client submits it again.
                submission.iter().for_each(|submission| drop(replica.submit(submission)));
            }
            Input::Transferred(file) => {
                if replica.transferred((*file).clone()).is_err() {
                    self.count("not voted for");
                }
            }
        }
        Vec::new()
    }

    fn admits(&mut self, id: NodeId, from: ReplicaId, bytes: &Arc<[u8]>) -> bool {
        self.passes_gate(id, from, bytes)
    }

    fn on_link(&mut self, id: NodeId, peer: ReplicaId) {
        self.compare_on_new_link(id, peer);
    }

    fn on_poll(&mut self) {
        self.poll_monitors();
        self.check_state_roots();
        self.check_lookups();
        self.check_resources();
        self.check_deadline();
        self.admit_newcomers();
        self.request_upgrade();
        self.draw_fault();
    }

    fn on_progress(&mut self, id: NodeId) {
        self.follow_decisions(id);
        #[cfg(debug_assertions)]
        self.check_records(id);
        let node = self.world.node(id);
        let Some(replica) = &node.replica else { return };
        if node.is_checked() {
            self.observed.commits = self.observed.commits.max(replica.order().height());
        }
        if node.is_correct() {
            self.observed.note(replica.machine());
        }
        let falls_silent = matches!(self.cheats.get(&id.peer), Some(Cheat::BadSharesThenSilence(_)));
        if falls_silent && replica.machine().epoch() > 0 && !node.has_effects() {
            self.stop(id);
        }
    }

    fn on_effect(&mut self, id: NodeId, effect: &Effect) {
        match effect {
            Effect::Write(batch) if self.node(id).is_correct() => {
                for (round, seat, _, bytes) in &batch.blocks {
                    self.checks.stored(id.peer, epoch_of(*round), *seat, bytes.len());
                }
                self.see(&Sight::Wrote { by: id.peer, rows: &batch.rows });
            }
            Effect::Notice(_) => self.count("not voted for any more"),
            _ => {}
        }
    }

    fn on_publish(&mut self, id: NodeId, _signatures: bool) {
        self.check_lookups();
        if self.node(id).is_correct() {
            self.expose(id.peer);
        }
    }

    fn on_epoch(&mut self, number: u64) {
        let epoch = &self.world.epochs[&number];
        let correct = epoch.seats(|id| self.world.node(id).role == Role::Correct);
        self.checks.enter_epoch(number, &Seats { correct, byzantine: epoch.seats(|_| true).difference(correct) });
    }

    fn on_crash(&mut self, id: NodeId) {
        self.monitors.remove(&id);
        self.primary.iter_mut().for_each(|primary| primary.forget(id));
    }

    fn on_heal(&mut self) {
        self.chaos = None;
        self.owners.hurry(self.world.now);
        if !self.net.bandwidth.keeps_limits() {
            self.set_deadline();
        }
    }

    fn inform(adversary: &mut AdversaryState, machine: &Machine) {
        adversary.observe(machine);
    }

    fn describe_service(&self) -> String {
        let Some(machine) = self.newest() else { return String::new() };
        let keys: Vec<_> = machine.keys().iter().map(|(number, key)| (number.0, key.status())).collect();
        let (phase, failure) = (self.phase(), &machine.epochs().failure);
        let missing = self.missing().unwrap_or_default();
        format!("members {:?}, phase {phase:?}, failure {failure:?}, keys {keys:?}\n{missing}", self.members())
    }
}

/// These need the hooks of a debug build.
#[cfg(debug_assertions)]
impl Cluster {
    /// Makes a correct replica record its commits and presignatures. Most faulty ones cheat in threshold ECDSA.
    fn instrument(&self, id: NodeId, mut replica: Replica) -> Replica {
        use torrens_registry::signing::ecdsa::Cheat as EcdsaCheat;
        if self.node(id).role == Role::Correct {
            replica.recorded = Some(Vec::new());
            replica.ecdsa().uses = Some(Vec::new());
        } else {
            let rng = &mut crate::stream::Stream::new(self.seed, "ecdsa cheat", id.peer.0.into());
            replica.ecdsa().cheat = EcdsaCheat::ALL.get(rng.below(EcdsaCheat::ALL.len() as u64 + 2) as usize).copied();
        }
        if self.cheats.get(&id.peer) == Some(&Cheat::WrongSecret) {
            replica.deal_wrong_secrets();
        }
        replica
    }

    /// Checks what the replica has recorded since the last call.
    fn check_records(&mut self, id: NodeId) {
        let is_current = !self.node(id).lacks_decision;
        let replica = self.world.replica_mut(id);
        let commits = replica.recorded.as_mut().map(std::mem::take).filter(|_| is_current);
        let uses = replica.ecdsa().uses.as_mut().map(std::mem::take);
        if let Some(record) = replica.machine().epochs().decisions.last().filter(|_| is_current) {
            let result = self.observed.reloaded.decided(self.founders.genesis(), &record.decision.terms);
            self.check("reload", result);
        }
        for (commit, rows) in commits.into_iter().flatten() {
            let result = self.observed.reloaded.executed(self.founders.genesis(), commit, rows);
            self.check("reload", result);
        }
        for (presignature, hash, coin) in uses.into_iter().flatten() {
            self.count("presignatures opened");
            if *self.observed.opened.entry(presignature).or_insert((hash, coin)) != (hash, coin) {
                let what = format!("{id} opened presignature {presignature} for a second message or coin");
                self.violate("presignatures", what);
            }
        }
    }
}
