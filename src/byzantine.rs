//! Makes a replica Byzantine while a file in its directory says so. Debug builds have it for tests and the benchmark `abuse`.
//!
//! The file `liar` names one of the simulator's strategies ([`torrens_sim::adversary`]), and is read at each tick. The
//! strategy intercepts the messages of a correct replica. It uses the replica's seat and shares of the current epoch, and
//! deceives only members.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use rand_core::{OsRng, RngCore};

use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::internal::MemberSecret;
use torrens_driver::FoundingShares;
use torrens_driver::heads::ThresholdKey;
use torrens_machine::genesis::Genesis;
use torrens_machine::host::RegistryHost;
use torrens_machine::keygen::{Purpose, Share, Stage};
use torrens_machine::machine::Machine;
use torrens_order::{OrderPublic, VerifyEach};
use torrens_replica::message::PeerMessage;
use torrens_runtime::core_thread::Interceptor;
use torrens_runtime::shares::ShareDirectory;
use torrens_server::config::SecretBundle;
use torrens_server::internal::founding_shares;
use torrens_server::peer::MeshHandle;
use torrens_sim::adversary::{self, Conduct, Mind, Secrets};

/// The file in a replica's directory.
pub const LIAR_FILE: &str = "liar";

/// The Byzantine behaviour of one replica.
pub struct Liar {
    file: PathBuf,
    name: String,
    behavior: Option<Box<dyn Conduct>>,
    /// `None` while the replica has no seat or no shares.
    seated: Option<Seated>,
    keys: Option<Keys>,
}

/// The strategy's state in one epoch.
struct Seated {
    epoch: u64,
    /// Addresses the members by seat.
    mind: Mind,
    /// Indexed by seat.
    peer_ids: Vec<ReplicaId>,
    /// Whether peers may have blocks that differ from those of the correct replica.
    lied: bool,
}

/// Where the secrets of each epoch come from.
struct Keys {
    home: PathBuf,
    bundle: Arc<Mutex<SecretBundle>>,
    genesis: Arc<Genesis>,
}

/// An interceptor that follows the replica through all epochs.
pub(crate) fn interceptor(
    home: &Path,
    bundle: &Arc<Mutex<SecretBundle>>,
    genesis: &Arc<Genesis>,
) -> Box<dyn Interceptor<RegistryHost>> {
    let keys = Keys { home: home.into(), bundle: Arc::clone(bundle), genesis: Arc::clone(genesis) };
    Box::new(Liar { file: home.join(LIAR_FILE), name: String::new(), behavior: None, seated: None, keys: Some(keys) })
}

impl Interceptor<RegistryHost> for Liar {
    fn tick(&mut self, machine: &Machine, mesh: &MeshHandle) {
        self.observe(machine);
        Liar::tick(self, mesh);
    }

    fn receive(&mut self, from: ReplicaId, message: &PeerMessage) -> bool {
        !self.hears(from, message)
    }

    fn send(&mut self, mesh: &MeshHandle, to: ReplicaId, message: &PeerMessage) -> bool {
        Liar::send(self, mesh, to, message)
    }

    fn broadcast(&mut self, machine: &Machine, mesh: &MeshHandle, message: &PeerMessage) -> bool {
        self.observe(machine);
        Liar::broadcast(self, mesh, message)
    }
}

impl Liar {
    /// Works in epoch 0 only.
    pub fn new(home: &Path, me: ReplicaId, public: Arc<OrderPublic>, genesis: &Genesis, secrets: Secrets) -> Self {
        let peer_ids = public.committee.ids().collect();
        let seated = Seated { epoch: 0, mind: mind(me, public, genesis, secrets), peer_ids, lied: false };
        Self { file: home.join(LIAR_FILE), name: String::new(), behavior: None, seated: Some(seated), keys: None }
    }

    /// Reads the name of the strategy, and gives the strategy a tick.
    pub fn tick(&mut self, mesh: &MeshHandle) {
        let wanted = std::fs::read_to_string(&self.file).unwrap_or_default();
        if wanted.trim() != self.name {
            self.name = wanted.trim().to_owned();
            self.behavior = adversary::burden(&self.name);
            tracing::warn!(strategy = self.name, lies = self.behavior.is_some(), "switching Byzantine strategy");
        }
        if let Some((behavior, seated)) = self.behavior.as_mut().zip(self.seated.as_mut()) {
            seated.lied = true;
            behavior.tick(&mut seated.mind);
            seated.send_queued(mesh);
        }
    }

    /// Follows the replica into its epoch, and lets the current strategy read its state.
    fn observe(&mut self, machine: &Machine) {
        self.seated.take_if(|seated| seated.epoch != machine.epoch());
        if self.behavior.is_none() {
            return;
        }
        if self.seated.is_none() {
            self.seated = self.keys.as_ref().and_then(|keys| keys.seat(machine));
        }
        if let Some(seated) = &mut self.seated {
            seated.mind.observe(machine);
        }
    }

    /// Sends the message or a replacement. Returns `false` if the caller must send the message itself.
    pub fn broadcast(&mut self, mesh: &MeshHandle, message: &PeerMessage) -> bool {
        let Some(seated) = self.seated.as_mut().filter(|seated| seated.lied) else { return false };
        let observers: Vec<ReplicaId> = mesh.connected().iter().filter(|id| !seated.peer_ids.contains(id)).collect();
        if let PeerMessage::Block(_) = message {
            seated.mind.note(message);
            let Some(block) = seated.mind.heard.clone() else { return false };
            match &mut self.behavior {
                Some(behavior) => behavior.block(&mut seated.mind, &block),
                None => seated.mind.broadcast_with(&block, |_| block.payload().to_vec()),
            }
            seated.send_queued(mesh);
            return true;
        }
        let members: Vec<ReplicaId> = seated.mind.peers().iter().map(|seat| seated.peer_ids[seat.index()]).collect();
        for to in members.into_iter().chain(observers) {
            if !self.send(mesh, to, message) {
                let _ = mesh.send(to, message);
            }
        }
        true
    }

    /// As [`Self::broadcast`], to one replica.
    pub fn send(&mut self, mesh: &MeshHandle, to: ReplicaId, message: &PeerMessage) -> bool {
        let Some(seated) = self.seated.as_mut().filter(|seated| seated.lied) else { return false };
        let Some(to) = seated.seat_of(to) else { return false };
        let message = seated.mind.with_what_was_sent(message.clone());
        match &mut self.behavior {
            Some(behavior) => behavior.send(&mut seated.mind, to, message),
            None => seated.mind.send(to, &message),
        }
        seated.send_queued(mesh);
        true
    }

    /// Whether the message is delivered to the replica.
    pub fn hears(&mut self, from: ReplicaId, message: &PeerMessage) -> bool {
        let Some((behavior, seated)) = self.behavior.as_mut().zip(self.seated.as_mut()) else { return true };
        seated.seat_of(from).is_none_or(|from| behavior.hear(&mut seated.mind, from, message))
    }
}

impl Seated {
    fn seat_of(&self, peer_id: ReplicaId) -> Option<ReplicaId> {
        (0..).map(ReplicaId).zip(&self.peer_ids).find(|(_, id)| **id == peer_id).map(|(seat, _)| seat)
    }

    fn send_queued(&mut self, mesh: &MeshHandle) {
        for (_, seat, bytes) in self.mind.take_out() {
            if let (Some(to), Ok(message)) = (self.peer_ids.get(seat.index()), PeerMessage::decode(&bytes)) {
                // An oversized message is dropped.
                let _ = mesh.send(*to, &message);
            }
        }
    }
}

impl Keys {
    fn seat(&self, machine: &Machine) -> Option<Seated> {
        let (bundle, configuration) =
            (self.bundle.lock().unwrap_or_else(PoisonError::into_inner), machine.configuration());
        let seat = configuration.seat_of(bundle.id)?;
        let secrets = self.secrets(&bundle, machine, seat)?;
        let mut mind = mind(seat, Arc::new(machine.order_public()), &self.genesis, secrets);
        mind.sealed_to = machine.keys().sealing().clone();
        let peer_ids = configuration.members.iter().map(|member| member.peer_id).collect();
        Some(Seated { epoch: machine.epoch(), mind, peer_ids, lied: true })
    }

    fn secrets(&self, bundle: &SecretBundle, machine: &Machine, seat: ReplicaId) -> Option<Secrets> {
        let store = ShareDirectory::new(&self.home, &bundle.identity, self.genesis.network());
        let identity = match machine.configuration().member(seat)?.key_entry {
            Some(entry) => store.peek(entry).ok()?.block_key()?,
            None => SecretKey::from_seed(&bundle.identity.seed()),
        };
        let identity = identity.countersigned_by(Arc::new(MemberSecret::of(&bundle.identity)));
        if machine.configuration().committee.is_none() {
            let FoundingShares { coin, sealing, head } = founding_shares(bundle, &self.genesis).ok()??;
            return Some(Secrets { identity, coin, sealing, heads: head });
        }
        let shares = [Purpose::Coin, Purpose::Sealing, Purpose::Heads].map(|purpose| {
            let key = machine.keys().sharing(Stage::Current, &purpose)?;
            key.share(seat, &store.peek(key.number()).ok()?)
        });
        let [Some(Share::Coin(coin)), Some(Share::Sealing(sealing)), Some(Share::Heads(secret))] = shares else {
            return None;
        };
        let heads = Box::new(ThresholdKey { public: machine.keys().heads().clone(), secret });
        Some(Secrets { identity, coin, sealing, heads })
    }
}

fn mind(me: ReplicaId, public: Arc<OrderPublic>, genesis: &Genesis, secrets: Secrets) -> Mind {
    let rng = adversary::Stream::new(OsRng.next_u64(), "adversary", 0);
    Mind::new(me, ReplicaSet::EMPTY, public, genesis, secrets, Arc::new(VerifyEach), rng)
}
