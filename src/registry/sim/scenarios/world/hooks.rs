//! What the event loop calls: launching a replica, the scripts' events, and the checks that the scripts add.

use std::sync::Arc;

use super::World;
use crate::limits::{HEAD_INTERVAL_MS, NONCES_AHEAD};
use crate::scenarios::fixture::signer;
use torrens_core::committee::ReplicaId;
use torrens_driver::heads::ThresholdKey;
use torrens_driver::{FoundingShares, Launch, sync, tuning_like};
use torrens_harness::adversary::{AnyMachine, Behavior};
use torrens_harness::delays::MS;
use torrens_harness::verify::VerifyOnce;
use torrens_harness::world::{EventLoop, LaunchError, Launched, Lifecycle, NodeId, Simulator};
use torrens_machine::admission;
use torrens_machine::host::{Effect, RegistryHost, RegistryReplica, Replica};
use torrens_machine::machine::Snapshot;
use torrens_machine::primary::{Part, Vote};
use torrens_machine::storage::recovery::{self, Reading};
use torrens_registry::protocol::refusal::AdmissionError;
use torrens_state::message::PeerMessage;
use torrens_zone::signed::NodeRef;

pub enum Event {
    Submit(ReplicaId, Vec<u8>),
    Crash { id: ReplicaId, restart_after: Option<u64> },
    Restart(ReplicaId),
}

impl Simulator for World {
    type Host = RegistryHost;
    type Service = AnyMachine<Vote, Part>;
    type Behavior = dyn Behavior<Self::Service>;
    type Event = Event;
    /// An operation or an envelope from a client.
    type Input = Vec<u8>;

    fn launch(&mut self, id: NodeId) -> Result<Launched<RegistryHost>, LaunchError> {
        let (fixture, me, known) = (self.fixture, id.peer, self.known_rules[id.index()]);
        let node = self.inner.node_mut(id);
        let mut early = None;
        let mut report = |reading| {
            if let Reading::Shown(view) = reading {
                early = Some(view);
            }
        };
        let recovery = recovery::recover(me, &fixture.genesis, &self.public, &mut node.store, known, &mut report)
            .map_err(|error| LaunchError::Damaged(error.to_string()))?;
        let rng = node.entropy.generator();
        if let Some(mut early) = early {
            // What the replica served while it was loading must equal what it has loaded.
            let whole = recovery.machine.view();
            early.zones.retain(|_, zone| zone.serial().is_some());
            assert!(early.starting && !whole.starting);
            assert!((early.height, early.agreed_time, early.zones) == (whole.height, whole.agreed_time, whole.zones));
            self.shown_early += 1;
        }
        let head = Box::new(ThresholdKey { public: fixture.genesis.heads.clone(), secret: fixture.head_secret(me) });
        Ok(Replica::launch(Launch {
            host: RegistryHost::recording(),
            peer_id: me,
            signer: signer(fixture, me, recovery.boot),
            recovery,
            tuning: tuning_like(Arc::clone(&self.public)),
            identity: fixture.identity(me),
            founding: Some(FoundingShares { coin: fixture.coin(me), sealing: fixture.sealing(me), head }),
            head_interval_ms: HEAD_INTERVAL_MS,
            far_behind: self.far_behind,
            nonces_ahead: NONCES_AHEAD,
            verifier: Arc::<VerifyOnce>::clone(&self.verifier),
            rng,
        }))
    }

    fn on_event(&mut self, event: Event) {
        match event {
            Event::Submit(id, operation) => EventLoop::input(self, id, operation),
            Event::Crash { id, restart_after } => {
                self.stop(id);
                restart_after.into_iter().for_each(|after| self.schedule(after * MS, Event::Restart(id)));
            }
            Event::Restart(id) if self.is_running(id.0) => {}
            Event::Restart(id) => self.start(id.0),
        }
    }

    fn on_input(&mut self, id: NodeId, operation: Vec<u8>) -> Vec<Effect> {
        let replica = self.inner.replica_mut(id);
        let Snapshot { directory, rules, .. } = replica.snapshot();
        let submission = admission::check(&operation, &rules, &directory, Default::default())
            .or_else(|_| admission::check_envelope(&operation))
            .unwrap();
        match replica.submit(&submission) {
            Err(AdmissionError::Refused(_)) => self.refused += 1,
            submitted => submitted.unwrap(),
        }
        Vec::new()
    }

    fn on_progress(&mut self, id: NodeId) {
        self.compare_questions(id);
        if self.has_staged.take_if(|staged| *staged == id).is_some() {
            self.interrupts_sync(id);
        }
    }

    fn on_effect(&mut self, id: NodeId, effect: &Effect) {
        match effect {
            Effect::Write(batch) | Effect::Persist { batch, .. } => {
                self.batches_written += 1;
                self.writes +=
                    batch.rows.len() + batch.blocks.len() + batch.local.len() + usize::from(batch.own.is_some());
            }
            Effect::Broadcast(PeerMessage::Block(bytes)) => self.broadcasts.push((id.peer, bytes.clone())),
            Effect::BeginStaging | Effect::Stage(_) => self.has_staged = Some(id),
            Effect::Adopt => assert!(self.interrupts_sync(id) || sync::is_whole(&self.node(id).store).unwrap()),
            Effect::Fault { culprit, what } => {
                if self.tampered.borrow().contains(culprit) {
                    self.inner.excuse(*culprit);
                }
                self.faults.push((*culprit, what.clone()));
            }
            Effect::Notice(notice) => self.not_voted_for.push((id.peer, notice.clone())),
            _ => {}
        }
    }

    /// Checks that all replicas publish the same bytes under the same serial.
    fn on_publish(&mut self, id: NodeId, signatures: bool) {
        if !signatures {
            return;
        }
        for zone in self.replica(id.peer.0).view().zones.values() {
            let bytes: Vec<u8> = zone.nodes().flat_map(NodeRef::as_bytes).copied().collect();
            let serial = zone.serial().unwrap();
            if *self.shown.entry((zone.apex().clone(), serial)).or_insert_with(|| bytes.clone()) != bytes {
                self.violate("served", format!("serial {serial} differs at {id}"));
            }
        }
    }

    fn on_outdated(&mut self, id: NodeId, version: u16) {
        self.outdated.push((id.peer, version));
        if version <= self.known_rules[id.index()] || self.known_rules.iter().all(|&known| known < version) {
            self.violate("agreement", format!("{id} has stopped at protocol version {version} without cause"));
        }
    }

    fn describe_service(&self) -> String {
        let each = self.running().map(|(id, replica)| {
            let (pending, unfinished) = (replica.machine().scheduler().pending(), replica.order().unfinished());
            format!("{id}: pending {pending}, pool {}, unfinished {unfinished}\n", replica.pool().len())
        });
        each.collect()
    }
}

impl World {
    /// Checks that every answer to a signing attempt is for the same message. A nonce that signs two reveals the key.
    fn compare_questions(&mut self, id: NodeId) {
        let signer = self.inner.replica_mut(id).internals().signer;
        for answered in signer.answered.replace(Vec::new()).expect("the fixture's signers record") {
            let attempt = (answered.task(), answered.attempt());
            if *self.questions.entry(attempt).or_insert_with(|| answered.clone()) != answered {
                self.violate("signatures", format!("{id} answers another message at {attempt:?}"));
            }
        }
    }

    /// Counts a step of a state sync, and crashes the node if that is due. Returns whether it has crashed.
    fn interrupts_sync(&mut self, id: NodeId) -> bool {
        self.sync_steps += 1;
        let is_due = self.syncs_to_interrupt > 0 && self.sync_steps == self.steps_until_crash;
        if is_due {
            self.syncs_to_interrupt -= 1;
            self.sync_steps = 0;
            self.steps_until_crash = self.steps_until_crash % 2 + 1;
            Lifecycle::crash(self, id, 100 * MS);
        }
        is_due
    }
}
