//! The registry's Byzantine strategies. Most place an adversary between a correct core and the network.
//!
//! The adversary holds only its own replica's keys. It sees what the core sends and receives, and may send anything at any
//! time. A run draws one strategy for each Byzantine replica.

mod burdens;
pub(crate) mod dealers;
mod non_signer;
mod replays;
pub(crate) mod spenders;
mod votes;

use std::sync::Arc;

use self::spenders::{Observed, Spender};
pub use super::stream::Stream;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::bls::SealingPublic;
pub use torrens_harness::adversary::Secrets;
use torrens_harness::adversary::burdens::{FalseHeads, Junk, OldBlocks};
use torrens_harness::adversary::{
    Behavior as GenericBehavior, Target, blocks, collusion, floods, heads, lies, openings, timing,
};
use torrens_machine::genesis::Genesis;
use torrens_machine::machine::Machine;
use torrens_machine::payload::Payload;
use torrens_machine::primary::{Part, Vote};
use torrens_order::VerifiedBlock;
use torrens_state::message::PeerMessage;
use torrens_zone::master::ZoneFile;
use torrens_zone::name::Name;

/// A way to misbehave.
#[derive(Debug)]
pub struct Strategy {
    pub name: &'static str,
    pub about: &'static str,
    pub kind: Kind,
}

#[derive(Clone, Copy, Debug)]
pub enum Kind {
    /// Never runs.
    Absent,
    /// Two correct processes with the same keys, each unaware of the other.
    Twins,
    /// Creates the adversary in front of a correct core.
    Layer(fn(&mut Stream) -> Box<dyn Behavior>),
}

impl Strategy {
    /// Whether it lets the cluster go idle. Any other strategy may keep the rounds going forever.
    pub fn is_quiet(&self) -> bool {
        matches!(self.kind, Kind::Absent)
    }

    /// Whether it needs several Byzantine replicas.
    pub fn is_joint(&self) -> bool {
        self.name == "colluders"
    }

    /// Whether it attacks sealed operations, so that the run needs some.
    pub fn wants_sealed(&self) -> bool {
        self.name.ends_with("-openings") || self.name == "envelope-thief"
    }

    /// Whether it attacks state sync, so that the run needs one.
    pub fn wants_copies(&self) -> bool {
        matches!(self.name, "lying-state" | "stale-heads" | "bad-heads")
    }

    /// Whether it attacks a zone that comes from a primary, so that the run needs one.
    pub fn wants_registry(&self) -> bool {
        matches!(self.name, "invented-zone" | "empty-votes")
    }

    /// Whether it cheats in key generation, which needs proposals.
    pub(crate) fn cheats_as_dealer(&self) -> bool {
        self.name == "cheating-dealer"
    }

    pub fn find(name: &str) -> Option<&'static Self> {
        STRATEGIES.iter().find(|strategy| strategy.name == name)
    }
}

macro_rules! strategies {
    ($($name:literal, $about:literal, $kind:expr;)*) => {
        /// All strategies, by name.
        pub const STRATEGIES: &[Strategy] = &[$(Strategy { name: $name, about: $about, kind: $kind }),*];
    };
}

macro_rules! layer {
    ($new:expr) => {
        Kind::Layer(|rng| Box::new($new(rng)))
    };
}

strategies! {
    "silent", "sends nothing", Kind::Absent;
    "twins", "runs two correct instances with the same key", Kind::Twins;
    "flapper", "alternates between online and offline", layer!(timing::Flapper::new);
    "selective", "sends its blocks to only some replicas, for long periods", layer!(timing::Selective::new);
    "late", "delays each block until the others are rounds ahead", layer!(timing::Late::new);
    "withholder", "withholds its blocks, then releases them all at once", layer!(timing::Withholder::new);
    "deaf", "ignores one replica and forwards nothing", layer!(timing::Deaf::new);
    "equivocate-halves", "sends one block to half of the replicas and a conflicting block to the rest", layer!(blocks::Equivocator::halves);
    "equivocate-victim", "sends one replica a different block from the rest", layer!(blocks::Equivocator::victim);
    "equivocate-all", "sends every replica a different block", layer!(blocks::Equivocator::all);
    "bad-coin", "sends invalid coin shares", layer!(blocks::Tamperer::coin);
    "early-coin", "sends the coin share of a later round", layer!(blocks::Tamperer::early_coin);
    "bad-shares", "sends invalid signature shares", layer!(blocks::Tamperer::shares);
    "bad-openings", "sends invalid decryption shares", layer!(blocks::Tamperer::openings);
    "early-openings", "releases its decryption share for every sealed operation before it is ordered", layer!(openings::EarlyOpener::new);
    "envelope-thief", "gets a related ciphertext ordered, and uses its decryption shares to read a sealed operation", layer!(openings::Thief::new);
    "nonce-replayer", "reuses nonce commitments", layer!(blocks::Tamperer::nonces);
    "garbage-payload", "sends meaningless payloads", layer!(blocks::Tamperer::garbage);
    "censor", "omits all operations, and all parents by one replica", layer!(blocks::Tamperer::censor);
    "operation-replayer", "replays every operation it has seen", layer!(blocks::OperationReplayer::new);
    "mutator", "alters one field of a block slightly", layer!(blocks::Tamperer::mutate);
    "bit-flipper", "flips one bit of a message", layer!(blocks::BitFlipper::new);
    "invented-parents", "references parents that do not exist", layer!(floods::InventedParents::new);
    "future-spammer", "sends blocks at and beyond the edge of the round window", layer!(floods::FutureSpammer::new);
    "stale-flooder", "replays old blocks repeatedly", layer!(floods::StaleFlooder::new);
    "valid-flooder", "sends every message several times", layer!(floods::ValidFlooder::new);
    "fetch-flooder", "requests everything, endlessly", layer!(floods::FetchFlooder::new);
    "oversize", "sends oversized and malformed messages", layer!(floods::Oversize::new);
    "epoch-replayer", "sends blocks of another epoch and of another cluster", layer!(floods::EpochReplayer::new);
    "lying-startup", "sends false replies to starting replicas", layer!(lies::LyingStartup::new);
    "lying-server", "sends false replies to block requests", layer!(lies::LyingServer::new);
    "bad-heads", "sends invalid state root shares, shares of wrong state roots, and unsigned state roots", layer!(heads::BadHeads::new);
    "no-heads", "withholds state root shares and signed state roots", layer!(heads::NoHeads::new);
    "stale-heads", "sends its oldest signed state root, and shares of old ones", layer!(heads::StaleHeads::new);
    "lying-state", "serves wrong chunks, wrong manifests or nothing during state sync", layer!(heads::LyingState::new);
    "clock-liar", "sends timestamps from another year", layer!(lies::ClockLiar::new);
    "back-dater", "sends blocks for rounds long past", layer!(lies::BackDater::new);
    "colluders", "colludes: one shows a replica a chain that depends on another's hidden block, while all flood the rest", layer!(collusion::Colluder::new);
    "false-heads", "sends a hundred unsigned state roots, four times a second", layer!(FalseHeads::new);
    "old-blocks", "requests one of its own old blocks repeatedly", layer!(OldBlocks::new);
    "refused-operations", "fills blocks with operations that are rejected", layer!(burdens::RefusedOperations::new);
    "junk", "fills blocks with garbage", layer!(Junk::new);
    "own-changes", "fills blocks with valid changes to its own title", layer!(Spender::changes);
    "sealed-changes", "fills blocks with sealed changes to its own title", layer!(Spender::sealed);
    "invented-zone", "votes for a zone version that the primary never served, and proposes bogus parts", layer!(votes::InventedZone::new);
    "empty-votes", "copies others' votes, also votes for bogus digests, and supplies no parts", layer!(votes::EmptyVotes::new);
    "cheating-dealer", "sends invalid key shares to some replicas, or withholds them", Kind::Layer(|_| Box::new(Unaltered));
    "replayer", "repeats its earlier messages, including those of the previous epoch", layer!(replays::Replayer::new);
    "no-shares", "proposes blocks, but no signature shares and no steps of key generation", layer!(non_signer::NonSigner::new);
}

/// Leaves all messages as they are. A cheating dealer alters its statements before it signs them.
struct Unaltered;

impl Behavior for Unaltered {}

/// An attack on CPU time, memory or disk at its full strength, for real processes.
pub fn burden(name: &str) -> Option<Box<dyn Behavior>> {
    burdens::full(name)
}

/// Filters the messages of a correct core, and adds others. The defaults change nothing.
pub trait Behavior: Send {
    /// The core has created a block.
    fn block(&mut self, state: &mut AdversaryState, block: &Arc<VerifiedBlock>) {
        state.broadcast(&PeerMessage::Block(block.bytes().to_vec()));
    }

    /// The core sends any other message, or a block to one replica.
    fn send(&mut self, state: &mut AdversaryState, to: ReplicaId, message: PeerMessage) {
        state.send(to, &message);
    }

    /// A message has arrived. Returns whether the core receives it.
    fn hear(&mut self, _state: &mut AdversaryState, _from: ReplicaId, _message: &PeerMessage) -> bool {
        true
    }

    /// The primary serves this zone. Returns the zone that the core gets instead.
    fn transfer(&mut self, _state: &mut AdversaryState, file: &ZoneFile) -> Option<ZoneFile> {
        Some(file.clone())
    }

    /// Called four times a second.
    fn tick(&mut self, _state: &mut AdversaryState) {}

    /// A new error of the core's clock, in milliseconds.
    fn clock_error(&mut self, _state: &mut AdversaryState) -> Option<i64> {
        None
    }
}

impl<B: GenericBehavior<RegistryTarget>> Behavior for B {
    fn block(&mut self, state: &mut AdversaryState, block: &Arc<VerifiedBlock>) {
        GenericBehavior::block(self, state, block);
    }

    fn send(&mut self, state: &mut AdversaryState, to: ReplicaId, message: PeerMessage) {
        GenericBehavior::send(self, state, to, message);
    }

    fn hear(&mut self, state: &mut AdversaryState, from: ReplicaId, message: &PeerMessage) -> bool {
        GenericBehavior::hear(self, state, from, message)
    }

    fn tick(&mut self, state: &mut AdversaryState) {
        GenericBehavior::tick(self, state);
    }

    fn clock_error(&mut self, state: &mut AdversaryState) -> Option<i64> {
        GenericBehavior::clock_error(self, state)
    }
}

/// Lets the event loop drive the registry's adversaries.
impl GenericBehavior<RegistryTarget> for dyn Behavior {
    fn block(&mut self, state: &mut AdversaryState, block: &Arc<VerifiedBlock>) {
        Behavior::block(self, state, block);
    }

    fn send(&mut self, state: &mut AdversaryState, to: ReplicaId, message: PeerMessage) {
        Behavior::send(self, state, to, message);
    }

    fn hear(&mut self, state: &mut AdversaryState, from: ReplicaId, message: &PeerMessage) -> bool {
        Behavior::hear(self, state, from, message)
    }

    fn tick(&mut self, state: &mut AdversaryState) {
        Behavior::tick(self, state);
    }

    fn clock_error(&mut self, state: &mut AdversaryState) -> Option<i64> {
        Behavior::clock_error(self, state)
    }
}

/// The released names.
pub use self::{AdversaryState as Mind, Behavior as Conduct};

/// The knowledge, keys and outbox of a Byzantine replica. Its `zone` is one whose names have owners, and its
/// `primary_zone` is the one that comes from a primary.
pub type AdversaryState = torrens_harness::adversary::AdversaryState<RegistryTarget>;

/// The registry, as the target of the generic adversaries.
#[doc(hidden)]
pub struct RegistryTarget;

impl Target for RegistryTarget {
    type Vote = Vote;
    type Part = Part;
    type Genesis = Genesis;
    type State = Machine;
    type Scope = Name;
    type Observed = Observed;

    fn sealing(genesis: &Genesis) -> SealingPublic {
        genesis.sealing.clone()
    }

    fn scopes(genesis: &Genesis) -> (Name, Option<Name>) {
        (genesis.zones[0].apex.clone(), genesis.zones.get(1).map(|zone| zone.apex.clone()))
    }

    fn observe(machine: &Machine, me: ReplicaId, zone: &Name) -> Observed {
        Observed::of(machine, me, zone)
    }
}

/// Applies `change` to an encoded payload.
fn edit(bytes: &[u8], change: impl FnOnce(&mut Payload)) -> Vec<u8> {
    blocks::edit::<RegistryTarget>(bytes, change)
}
