//! Places an adversary between a replica and its links, in every epoch in which the replica votes.
//!
//! A [`Behavior`] addresses replicas by seat, and has the keys of one epoch. Each epoch therefore gets a new instance, whose
//! keys come from the node's share store. The previous instance still gets ticks, and so attacks with the old keys. A member
//! that has left keeps its last instance.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::events::Timer;
use super::membership::Stage;
use super::{Node, NodeId, Role, Simulator, World};
use crate::adversary::{AdversaryState, Behavior, Secrets, Target};
use crate::stream::Stream;
use crate::verify::VerifyOnce;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::internal::MemberSecret;
use torrens_driver::heads::ThresholdKey;
use torrens_driver::shares::MemoryShares;
use torrens_order::{VerifiedBlock, epoch_of};
use torrens_state::message::PeerMessage;
use torrens_state::{Epochal, Machine};
use torrens_threshold::keygen::{self, Purpose, Share};

type Create<S> = Box<dyn Fn(&mut Stream) -> Box<<S as Simulator>::Behavior>>;

/// The adversary of one node.
pub struct Adversary<S: Simulator> {
    create: Create<S>,
    genesis: Arc<<S::Service as Target>::Genesis>,
    /// The seed of the node's first block key.
    first_key: [u8; 32],
    founding: Option<Secrets>,
    /// By epoch.
    instances: BTreeMap<u64, Instance<S>>,
}

/// The adversary in one epoch.
struct Instance<S: Simulator> {
    behavior: Box<S::Behavior>,
    state: AdversaryState<S::Service>,
    /// Peer ids, by address: first the members by seat, then the other peers.
    peers: Vec<ReplicaId>,
}

/// What a correct replica would send.
#[derive(Clone, Copy)]
enum Expected<'a> {
    Nothing,
    To(ReplicaId, &'a Arc<[u8]>),
    ToAll(&'a Arc<[u8]>),
}

impl<S: Simulator> Adversary<S> {
    /// `create` makes the behavior for each epoch. `founding` is `None` for a newcomer.
    pub fn new(
        create: impl Fn(&mut Stream) -> Box<S::Behavior> + 'static,
        genesis: Arc<<S::Service as Target>::Genesis>,
        first_key: &SecretKey,
        founding: Option<Secrets>,
    ) -> Self {
        Self { create: Box::new(create), genesis, first_key: *first_key.seed(), founding, instances: BTreeMap::new() }
    }

    /// Unstable: supplies the founding secrets again, for an epoch that a recovery decision starts without a resharing.
    #[doc(hidden)]
    pub fn rearm(&mut self, founding: Secrets) {
        self.founding = Some(founding);
    }

    /// The secrets of the machine's epoch.
    fn secrets(&mut self, machine: &impl Machine, seat: ReplicaId, store: &MemoryShares) -> Option<Secrets> {
        if machine.membership().committee.is_none() {
            return self.founding.take();
        }
        let keys = &machine.core().keys;
        let identity = match machine.membership().member(seat)?.key_entry {
            Some(entry) => store.entries.get(&entry)?.block_key()?,
            None => SecretKey::from_seed(&self.first_key),
        };
        let member = MemberSecret::seeded(&SecretKey::from_seed(&self.first_key));
        let shares = [Purpose::Coin, Purpose::Sealing, Purpose::Heads].map(|purpose| {
            let key = keys.sharing(keygen::Stage::Current, &purpose)?;
            key.share(seat, store.entries.get(&key.number())?)
        });
        let [Some(Share::Coin(coin)), Some(Share::Sealing(sealing)), Some(Share::Heads(secret))] = shares else {
            return None;
        };
        Some(Secrets {
            identity: identity.countersigned_by(Arc::new(member)),
            coin,
            sealing,
            heads: Box::new(ThresholdKey { public: keys.heads().clone(), secret }),
        })
    }
}

impl<S: Simulator> Instance<S> {
    /// The id under which the behavior knows a peer. One without a seat gets an id above the seats.
    fn address(&mut self, peer: ReplicaId) -> ReplicaId {
        let known = self.peers.iter().position(|&known| known == peer);
        let address = ReplicaId(known.unwrap_or(self.peers.len()) as u8);
        if known.is_none() {
            self.peers.push(peer);
            self.state.observers.insert(address);
        }
        address
    }
}

impl<S: Simulator> World<S> {
    /// Creates the instance for the replica's epoch once the replica votes in it. Returns the latest epoch that has one.
    fn seat_adversary(&mut self, id: NodeId) -> Option<u64> {
        let Node { adversary: Some(adversary), replica: Some(replica), .. } = self.node(id) else { return None };
        let number = replica.machine().epoch();
        if replica.is_voting() && !adversary.instances.contains_key(&number) {
            self.create_instance(id, number);
        }
        self.node(id).adversary.as_ref()?.instances.keys().next_back().copied()
    }

    fn create_instance(&mut self, id: NodeId, number: u64) -> Option<()> {
        let epoch = self.epochs.get(&number)?;
        let is_fellow =
            |peer| peer != id.peer && self.nodes.get(&NodeId::from(peer)).is_some_and(|it| it.role == Role::Byzantine);
        let (seat, fellows) = (epoch.seat_of(id.peer)?, epoch.seats(is_fellow));
        let Node { adversary: Some(adversary), replica: Some(replica), shares, .. } = self.nodes.get_mut(&id)? else {
            return None;
        };
        let secrets = adversary.secrets(replica.machine(), seat, shares)?;
        let mut rng = Stream::new(self.seed, "adversary", number << 8 | id.index() as u64);
        let behavior = (adversary.create)(&mut rng);
        let (public, verifier) = (Arc::clone(&epoch.public), Arc::<VerifyOnce>::clone(&self.verifier));
        let mut state = AdversaryState::new(seat, fellows, public, &*adversary.genesis, secrets, verifier, rng);
        (state.epoch, state.sealed_to) = (number, replica.machine().core().keys.sealing().clone());
        adversary.instances.insert(number, Instance { behavior, state, peers: epoch.members.clone() });
        Some(())
    }

    /// Lets the instance of this epoch act, if there is one, and sends its messages.
    fn misbehave<R>(
        &mut self,
        id: NodeId,
        epoch: u64,
        expected: Expected<'_>,
        act: impl FnOnce(&mut Instance<S>) -> R,
    ) -> Option<R> {
        let instance = self.nodes.get_mut(&id)?.adversary.as_mut()?.instances.get_mut(&epoch)?;
        instance.state.now = self.now;
        let result = act(instance);
        let (out, read) = (instance.state.take_out(), std::mem::take(&mut instance.state.read));
        let out: Vec<_> =
            out.into_iter().map(|(delay, to, bytes)| (delay, instance.peers[to.index()], bytes)).collect();
        let is_expected = match expected {
            Expected::Nothing => out.is_empty(),
            Expected::To(to, bytes) => out == [(0, to, Arc::clone(bytes))],
            Expected::ToAll(bytes) => {
                out.len() + 1 == instance.peers.len() && out.iter().all(|(delay, _, sent)| (*delay, sent) == (0, bytes))
            }
        };
        if !is_expected {
            self.count_misbehavior(epoch);
        }
        self.check("secrecy", read.iter().try_for_each(|envelope| self.safety.secrecy.read(envelope)));
        for (delay, to, bytes) in out {
            match delay {
                0 => self.transmit(id, to, &bytes),
                _ => self.set_timer(id, delay, Timer::Emit(to, bytes)),
            }
        }
        Some(result)
    }

    fn count_misbehavior(&mut self, epoch: u64) {
        self.count("Byzantine action");
        self.count(match self.stage(epoch) {
            _ if self.epochs.contains_key(&(epoch + 1)) => "Byzantine action with the keys of a closed epoch",
            Stage::Before => "Byzantine action in the first epoch",
            Stage::During => "Byzantine action during an epoch change",
            Stage::After => "Byzantine action after an epoch change",
        });
    }
}

/// Calls the node's adversary, if it has one, and sends its messages.
pub fn with_adversary<S: Simulator, R>(
    world: &mut World<S>,
    id: NodeId,
    act: impl FnOnce(&mut S::Behavior, &mut AdversaryState<S::Service>) -> R,
) -> Option<R> {
    let epoch = world.seat_adversary(id)?;
    world.misbehave(id, epoch, Expected::Nothing, |it| act(&mut it.behavior, &mut it.state))
}

pub(super) fn tick<S: Simulator>(sim: &mut S, id: NodeId) {
    let Some(epoch) = sim.seat_adversary(id) else { return };
    // A recovery decision skips epochs.
    let previous = sim.node(id).adversary.as_ref().and_then(|it| it.instances.range(..epoch).next_back());
    if let Some((&previous, _)) = previous {
        sim.misbehave(id, previous, Expected::Nothing, |it| it.behavior.tick(&mut it.state));
    }
    let clock_error = sim.misbehave(id, epoch, Expected::Nothing, |it| {
        it.behavior.tick(&mut it.state);
        it.behavior.clock_error(&mut it.state)
    });
    if let Some(error) = clock_error.flatten() {
        sim.count_misbehavior(epoch);
        sim.node_mut(id).clock_error = error;
    }
}

/// Whether the replica receives the message.
pub(super) fn hears<S: Simulator>(sim: &mut S, id: NodeId, from: ReplicaId, message: &PeerMessage) -> bool {
    let Some(epoch) = sim.seat_adversary(id) else { return true };
    let is_dropped = Some(false)
        == sim.misbehave(id, epoch, Expected::Nothing, |it| {
            let from = it.address(from);
            it.state.note(message);
            it.behavior.hear(&mut it.state, from, message)
        });
    if is_dropped {
        sim.count_misbehavior(epoch);
    }
    !is_dropped
}

/// Returns whether an adversary has handled the message, whose encoding is `bytes`.
pub(super) fn send<S: Simulator>(
    sim: &mut S,
    id: NodeId,
    to: ReplicaId,
    message: &PeerMessage,
    bytes: &Arc<[u8]>,
) -> bool {
    let Some(epoch) = sim.seat_adversary(id) else { return false };
    let act = |it: &mut Instance<S>| {
        let to = it.address(to);
        it.behavior.send(&mut it.state, to, message.clone());
    };
    sim.misbehave(id, epoch, Expected::To(to, bytes), act).is_some()
}

/// Returns whether an adversary has handled the block. `message` is the encoded message that contains it.
pub(super) fn broadcast_block<S: Simulator>(
    sim: &mut S,
    id: NodeId,
    block: &Arc<VerifiedBlock>,
    message: &Arc<[u8]>,
) -> bool {
    let epoch = epoch_of(block.round());
    sim.seat_adversary(id);
    let Node { adversary: Some(adversary), replica: Some(replica), .. } = sim.node_mut(id) else { return false };
    let Some(instance) = adversary.instances.get_mut(&epoch) else { return false };
    S::inform(&mut instance.state, replica.machine());
    let act = |it: &mut Instance<S>| {
        it.state.note(&PeerMessage::Block(block.bytes().to_vec()));
        it.behavior.block(&mut it.state, block);
    };
    sim.misbehave(id, epoch, Expected::ToAll(message), act).is_some()
}
