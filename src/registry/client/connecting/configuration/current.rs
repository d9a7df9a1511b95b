//! The newest configuration that a client has accepted, shared by all its tasks.

use std::net::SocketAddr;
use std::ops::Deref;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock, PoisonError, RwLock};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::Instant;

use super::{FOUNDING_REVISION, ProvenConfiguration, Rejected, first_proof_file};
use crate::Cluster;
use crate::connecting::cluster::{Replica, Zone};
use crate::connecting::head::{ChainedHead, chain};
use crate::connecting::local_replica::LocalReplica;
use crate::connecting::post_quantum;
use crate::connecting::seen::Seen;
use crate::input::InputError;
use crate::limits::LINK_KEY_SWITCH_MS;
use torrens_core::committee::ReplicaId;
use torrens_registry::governance::epochs::HeadKeyChain;
use torrens_registry::protocol::head::SignedHead;

/// Dereferences to the cluster as last proven. Code that needs one consistent view across an `await` keeps the
/// reference. The committee is the same in all views of one epoch.
#[derive(Clone)]
pub(crate) struct Current(Arc<State>);

struct State {
    anchor: View,
    /// The replicas of the given cluster file, which a saved post-quantum one may no longer list.
    given: Vec<Replica>,
    /// The post-quantum cluster file that has replaced the anchor since the client started.
    crossed: OnceLock<Cluster>,
    /// Where the client's state keeps such a file, and why that could not be read.
    post_quantum_file: Option<PathBuf>,
    damage: Option<InputError>,
    /// Its write lock also serializes appending to `anchor`.
    proven: RwLock<Option<Arc<ProvenConfiguration>>>,
    file: Option<PathBuf>,
    local: RwLock<Option<LocalReplica>>,
    /// The epoch of a forced recovery, and a height in its history. Proofs under an earlier state root are stale.
    floor: (u64, u64),
    /// The epoch of the last view, and when a replica announced it.
    epoch: watch::Sender<(u64, Option<Instant>)>,
}

/// What a signed state root is worth as a statement about the present.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Standing {
    Current,
    /// It precedes a forced recovery or the replacement of its key, so it is old, given up, or forged by former members.
    Superseded,
    /// It may be signed by a key that the client has not learned yet.
    LaterEpoch,
    Invalid,
}

/// A list that only grows, because [`crate::Client::cluster`] hands out references that live as long as the client.
/// Only a signed change to the epoch, an address, a link key or a zone adds an entry.
pub(crate) struct View {
    pub cluster: Cluster,
    pub epoch: u64,
    /// By seat.
    pub peer_ids: Vec<ReplicaId>,
    next: OnceLock<Box<View>>,
}

impl Current {
    /// Starts from the saved post-quantum cluster file and the saved configuration, if there are any. It does not save
    /// `anchor`, which the user may only be inspecting.
    pub fn new(anchor: Cluster, seen: &Seen) -> Self {
        let post_quantum_file = seen.beside(post_quantum::FILE);
        let given = anchor.replicas.clone();
        let (anchor, damage) = match &post_quantum_file {
            Some(file) if !anchor.is_post_quantum() => match anchor.saved_replacement(file) {
                Ok(saved) => (saved.unwrap_or(anchor), None),
                Err(error) => (anchor.trusting_nobody(), Some(error)),
            },
            _ => (anchor, None),
        };
        let file = seen.beside("configuration");
        let saved = file.as_ref().and_then(|file| ProvenConfiguration::load_for(file, &anchor));
        let peer_ids = anchor.committee.ids().collect();
        let anchor = View { cluster: anchor, epoch: 0, peer_ids, next: OnceLock::new() };
        let floor = (seen.recoveries().unwrap_or_default().followed, seen.proven());
        let epoch = watch::Sender::new((0, None));
        let current = Self(Arc::new(State {
            anchor,
            given,
            crossed: OnceLock::new(),
            post_quantum_file,
            damage,
            proven: RwLock::default(),
            local: RwLock::default(),
            file,
            floor,
            epoch,
        }));
        if let Some(saved) = saved {
            // Nothing precedes it, so it cannot conflict.
            let _ = current.advance(Arc::new(saved), None);
        }
        current
    }

    pub fn set_local(&self, replica: LocalReplica) {
        *self.0.local.write().unwrap_or_else(PoisonError::into_inner) = Some(replica);
    }

    /// The replica at `seat`, if it is on this machine.
    pub fn local(&self, seat: ReplicaId) -> Option<LocalReplica> {
        let local = *self.0.local.read().unwrap_or_else(PoisonError::into_inner);
        local.filter(|local| self.last().peer_ids.get(seat.index()) == Some(&local.peer_id))
    }

    /// The address at which this machine queries the DNS server with a published address.
    pub fn dns_route(&self, published: SocketAddr) -> SocketAddr {
        let replica = self.replicas.iter().find(|replica| replica.dns == published);
        replica.and_then(|replica| self.local(replica.id)).map_or(published, |local| local.dns)
    }

    pub fn anchor(&self) -> &Cluster {
        self.0.crossed.get().unwrap_or(&self.0.anchor.cluster)
    }

    /// The replicas of every cluster file that this client has read.
    pub fn listed_replicas(&self) -> impl Iterator<Item = &Replica> {
        self.0.given.iter().chain(&self.anchor().replicas)
    }

    pub fn damage(&self) -> Option<&InputError> {
        self.0.damage.as_ref()
    }

    pub fn proven(&self) -> Option<Arc<ProvenConfiguration>> {
        self.0.proven.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The earliest saved configuration whose newest state root key is from `epoch`, if a later one has superseded it.
    pub fn first_with_key_of(&self, epoch: u64) -> Option<ProvenConfiguration> {
        let newest = self.proven()?;
        let first = ProvenConfiguration::load_for(&first_proof_file(self.0.file.as_ref()?, epoch), self.anchor())?;
        newest.may_follow(first.configuration()).then_some(first)
    }

    pub fn revision(&self) -> u64 {
        self.proven().map_or(FOUNDING_REVISION, |proven| proven.revision())
    }

    pub fn epoch(&self) -> u64 {
        self.last().epoch
    }

    /// The epoch that the latest known forced recovery started, or 0.
    pub fn recovery_epoch(&self) -> u64 {
        self.proven().map_or(0, |proven| proven.configuration().recovery_epoch())
    }

    /// The last view of `epoch`, which must be one that [`Self::epoch`] returned.
    pub fn view(&self, epoch: u64) -> &View {
        let mut view = &self.0.anchor;
        while let Some(next) = view.next.get().filter(|next| next.epoch <= epoch) {
            view = next;
        }
        view
    }

    /// Completes once the client knows a later epoch.
    pub async fn ended(&self, epoch: u64) {
        // `self` keeps the sender alive.
        let _ = self.0.epoch.subscribe().wait_for(|(current, _)| *current > epoch).await;
    }

    /// Whether the epoch is so new that its members may still present their previous link keys.
    pub fn is_switching_keys(&self) -> bool {
        self.0.epoch.borrow().1.is_some_and(|since| since.elapsed() < Duration::from_millis(LINK_KEY_SWITCH_MS))
    }

    /// Verifies a state root with the keys that the client knows.
    #[allow(
        clippy::disallowed_methods,
        reason = "callers that accept a row under the root also check its attestations"
    )]
    pub fn standing(&self, signed: &SignedHead) -> Standing {
        let (Cluster { heads, network, .. }, proven) = (self.anchor(), self.proven());
        let configuration = proven.as_ref().map(|proven| proven.configuration());
        let chain = configuration.map_or_else(HeadKeyChain::default, |it| chain::after(&it.head_keys, heads));
        if !chain.has_signed(signed, heads, *network) {
            let is_later = signed.head.epoch > configuration.map_or(0, |it| it.epoch);
            return if is_later { Standing::LaterEpoch } else { Standing::Invalid };
        }
        // The state root that announced the newest key is the only one until the new epoch signs.
        let is_announcement = proven.is_some_and(|proven| *proven.head() == signed.head);
        let is_replaced = chain.0.last().is_some_and(|link| link.epoch > signed.head.epoch);
        let may_be_lost = signed.head.epoch < self.recovery_epoch();
        if is_replaced && !is_announcement || may_be_lost { Standing::Superseded } else { Standing::Current }
    }

    pub fn chained(&self, signed: SignedHead) -> ChainedHead {
        self.proven().map_or(signed.into(), |proven| ChainedHead::new(signed, &proven.configuration().head_keys))
    }

    /// The RDATA of the zone's DNSKEY records.
    pub fn dnskeys(&self, zone: &Zone) -> Vec<Vec<u8>> {
        let published = self.proven().and_then(|it| Some(it.configuration().zones.get(&zone.name)?.dnskeys.clone()));
        published.unwrap_or_else(|| zone.anchor().map(|key| key.dnskey()).into_iter().collect())
    }

    /// Verifies a proof, and adopts and saves its configuration if that is newer.
    pub fn accept(&self, proof: &[u8]) -> Result<(), Rejected> {
        let Cluster { heads, network, .. } = self.anchor();
        let proven = Arc::new(ProvenConfiguration::verify_with(proof, heads, *network, self.roster().as_ref())?);
        let (height, seen) = (proven.head().height, self.0.floor.1);
        if (proven.configuration().recovery_epoch(), height) < self.0.floor {
            return Err(Rejected::Stale { height, seen });
        }
        if self.advance(Arc::clone(&proven), Some(Instant::now()))?
            && let Some(file) = &self.0.file
            && let Err(error) = proven.save_if_newer(file, self.anchor())
        {
            tracing::warn!("{error}; the cluster's configuration will be fetched again next time");
        }
        Ok(())
    }

    /// Returns whether the configuration was newer, or its proof more complete.
    fn advance(&self, new: Arc<ProvenConfiguration>, announced: Option<Instant>) -> Result<bool, Rejected> {
        let mut proven = self.0.proven.write().unwrap_or_else(PoisonError::into_inner);
        if proven.as_ref().is_some_and(|known| new.completes(known)) {
            *proven = Some(new);
            return Ok(true);
        }
        if new.revision() <= proven.as_ref().map_or(FOUNDING_REVISION, |known| known.revision()) {
            return Ok(false);
        }
        let last = self.last();
        if proven.as_ref().is_some_and(|known| !new.may_follow(known.configuration())) {
            return Err(Rejected::Conflicting { epoch: last.epoch });
        }
        if !self.anchor().is_post_quantum()
            && let Some(cluster) = new.post_quantum_file(self.anchor())
        {
            // An exported or edited file is unsigned, and must not replace the founders' for later clients.
            let file = self.0.post_quantum_file.iter().filter(|_| !self.anchor().signers.is_empty());
            file.for_each(|file| cluster.save_post_quantum(file));
            self.0.crossed.get_or_init(|| cluster);
        }
        let (cluster, epoch) = (new.apply_to(self.anchor()), new.configuration().epoch);
        if cluster != last.cluster || epoch != last.epoch {
            let peer_ids = new.configuration().members.iter().map(|member| member.peer_id).collect();
            last.next.get_or_init(|| Box::new(View { cluster, epoch, peer_ids, next: OnceLock::new() }));
        }
        *proven = Some(new);
        if epoch != last.epoch {
            self.0.epoch.send_replace((epoch, announced));
        }
        Ok(true)
    }

    fn last(&self) -> &View {
        self.view(u64::MAX)
    }
}

impl Deref for Current {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        &self.last().cluster
    }
}

impl Drop for State {
    /// Unlinks the list in a loop, because recursion could overflow the stack.
    fn drop(&mut self) {
        let mut next = self.anchor.next.take();
        while let Some(mut view) = next {
            next = view.next.take();
        }
    }
}
