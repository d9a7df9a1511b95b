//! A replica that lies while a file in its directory says so: for tests, and for the benchmark `abuse`.
//!
//! Exists in debug builds only, for tests. The file `liar` holds the name of a strategy of the simulator's
//! ([`torrens_sim::adversary`]); it is looked for at each tick. As there, the liar stands between an honest core and the
//! links.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use rand_core::{OsRng, RngCore};

use crate::peer::MeshHandle;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_machine::genesis::Genesis;
use torrens_machine::machine::Machine;
use torrens_order::{OrderPublic, VerifyEach};
use torrens_replica::message::PeerMessage;
use torrens_sim::adversary::{self, Conduct, Mind, Secrets};

/// The file in a replica's directory.
pub const LIAR_FILE: &str = "liar";

pub struct Liar {
    file: PathBuf,
    name: String,
    conduct: Option<Box<dyn Conduct>>,
    mind: Mind,
    /// It lied: others have blocks that are not its core's.
    lied: bool,
}

impl Liar {
    pub fn new(home: &Path, me: ReplicaId, public: Arc<OrderPublic>, genesis: &Genesis, secrets: Secrets) -> Self {
        let rng = adversary::Stream::new(OsRng.next_u64(), "adversary", 0);
        let mind = Mind::new(me, ReplicaSet::EMPTY, public, genesis, secrets, Arc::new(VerifyEach), rng);
        Self { file: home.join(LIAR_FILE), name: String::new(), conduct: None, mind, lied: false }
    }

    /// Looks how it is to behave, and acts accordingly.
    pub fn tick(&mut self, mesh: &MeshHandle) {
        let wanted = std::fs::read_to_string(&self.file).unwrap_or_default();
        if wanted.trim() != self.name {
            self.name = wanted.trim().to_owned();
            self.conduct = adversary::burden(&self.name);
            self.lied |= self.conduct.is_some();
            tracing::warn!(strategy = self.name, lies = self.conduct.is_some(), "switching Byzantine strategy");
        }
        if let Some(conduct) = &mut self.conduct {
            conduct.tick(&mut self.mind);
            self.say(mesh);
        }
    }

    /// Lets the current strategy read this replica's state.
    pub(super) fn observe(&mut self, machine: &Machine) {
        if self.conduct.is_some() {
            self.mind.observe(machine);
        }
    }

    /// Says something else than the core wants to, or the same; `false` if the core may speak for itself.
    pub fn broadcast(&mut self, mesh: &MeshHandle, message: &PeerMessage) -> bool {
        if !self.lied {
            return false;
        }
        if !matches!(message, PeerMessage::Block(_)) {
            for to in self.mind.peers() {
                self.send(mesh, to, message);
            }
            return true;
        }
        self.mind.note(message);
        let Some(block) = self.mind.heard.clone() else { return false };
        match &mut self.conduct {
            Some(conduct) => conduct.block(&mut self.mind, &block),
            None => self.mind.broadcast_with(&block, |_| block.payload().to_vec()),
        }
        self.say(mesh);
        true
    }

    /// As [`Self::broadcast`], to one replica.
    pub fn send(&mut self, mesh: &MeshHandle, to: ReplicaId, message: &PeerMessage) -> bool {
        if !self.lied {
            return false;
        }
        let message = self.mind.with_what_was_sent(message.clone());
        match &mut self.conduct {
            Some(conduct) => conduct.send(&mut self.mind, to, message),
            None => self.mind.send(to, &message),
        }
        self.say(mesh);
        true
    }

    /// Whether the core hears it.
    pub fn hears(&mut self, from: ReplicaId, message: &PeerMessage) -> bool {
        let Some(conduct) = &mut self.conduct else { return true };
        conduct.hear(&mut self.mind, from, message)
    }

    fn say(&mut self, mesh: &MeshHandle) {
        for (_, to, bytes) in self.mind.take_out() {
            if let Ok(message) = PeerMessage::decode(&bytes) {
                // What is over the limits stays unsaid.
                let _ = mesh.send(to, &message);
            }
        }
    }
}
