//! Makes the peer links and the client port follow the membership and this member's link key.
//!
//! A node switches to a membership when it has a receipt for it, and not when it executes the change: signing that state
//! root needs the old links. The receipt comes from its own state, from its directory or from a peer's announcement. A
//! member that missed epochs can therefore reach its peers, and verify their state roots, before it has synced.

use std::net::{IpAddr, SocketAddr, TcpListener};
use std::sync::Arc;
use std::sync::mpsc::SyncSender;
use std::time::Duration;

use rand_core::OsRng;
use tokio::sync::mpsc;
use tokio::task::{JoinSet, spawn_blocking};

use super::NodeError;
use super::directory::{Directory, own_entry, verify_membership};
use super::gate::Gate;
use super::process::{CoreHandle, Input, Request};
use crate::limits::{ANNOUNCEMENT_RATE, ANNOUNCEMENTS_QUEUED, CLIENT_CPU_DIVISOR};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_ledger::{Genesis, MemberKeys, Receipt};
use torrens_link::peer::{Announcement, Endpoint, Inbox, Mesh, MeshConfig, MeshHandle};
use torrens_link::tls::PresentedKey;
use torrens_runtime::shares::ShareDirectory;
use torrens_state::membership::{Member, Membership};

pub(super) struct Links {
    pub peer_id: ReplicaId,
    pub membership: Membership,
    /// `None` for the membership of the genesis.
    pub receipt: Option<Arc<Receipt>>,
    /// The key of the client port.
    pub presented: Arc<PresentedKey>,
    /// The link key could not be read, so a temporary one is in use. Announcements still arrive.
    pub lacks_key: bool,
    genesis: Genesis,
    keys: MemberKeys,
}

impl Links {
    pub fn load(directory: &Directory, genesis: &Genesis, keys: &MemberKeys) -> Result<Self, NodeError> {
        let (receipt, membership) = directory.membership(genesis).unzip();
        let membership = membership.unwrap_or_else(|| genesis.membership());
        Ok(Self {
            peer_id: own_entry(&membership, keys).ok_or(NodeError::NotListed)?.peer_id,
            membership,
            receipt: receipt.map(Arc::new),
            presented: Arc::new(PresentedKey::new(&keys.link)),
            lacks_key: false,
            genesis: genesis.clone(),
            keys: keys.clone(),
        })
    }

    /// Starts a mesh that has no peers until [`Self::apply`], and a task that verifies its announcements.
    pub async fn start_mesh(
        &self,
        listener: TcpListener,
        listen: SocketAddr,
        core: &CoreHandle,
        tasks: &mut JoinSet<()>,
    ) -> Result<MeshHandle, NodeError> {
        let config = MeshConfig {
            me: self.peer_id,
            link_key: SecretKey::generate(&mut OsRng),
            listen,
            peers: Vec::new(),
            network: self.genesis.network(),
            rules: 0,
            link_delay: Duration::ZERO,
        };
        let mesh = Mesh::start_thread_on(listener, config, core.peer_sink()).await?;
        let (sender, announced) = mpsc::channel(ANNOUNCEMENTS_QUEUED);
        mesh.accept_announcements(Arc::new(Announcements { gate: Gate::new(1), sender }));
        tasks.spawn(verify(announced, self.genesis.clone(), core.inputs.clone()));
        Ok(mesh)
    }

    /// Switches to a verified membership if it succeeds the current one. A receipt under a replaced state root key does not
    /// count, because former members could have signed it.
    pub fn follow(&mut self, receipt: Receipt, membership: Membership, directory: &Directory) -> bool {
        let known = &self.membership;
        let is_newer =
            membership.revision > known.revision && receipt.head.head.epoch >= known.epoch && !membership.undoes(known);
        if !is_newer || !receipt.follows(&known.head_keys) || !membership.head_keys.0.starts_with(&known.head_keys.0) {
            return false;
        }
        // Without the file, a restarted node learns the membership again from its state or its peers.
        if let Err(error) = directory.save_membership(&receipt) {
            tracing::warn!(%error, "cannot save the membership");
        }
        tracing::info!(replica = %self.peer_id, membership.revision, membership.epoch, "following a new membership");
        (self.membership, self.receipt) = (membership, Some(Arc::new(receipt)));
        true
    }

    /// Sets the peers and the link key. A replica that is not listed has no peers, because they would refuse it.
    pub fn apply(&mut self, mesh: &MeshHandle, shares: &ShareDirectory) {
        let own = own_entry(&self.membership, &self.keys).filter(|own| own.peer_id == self.peer_id);
        let key = own.and_then(|own| self.link_key(own, shares));
        let lacked_key = std::mem::replace(&mut self.lacks_key, own.is_some() && key.is_none());
        if self.lacks_key && !lacked_key {
            tracing::error!(
                replica = %self.peer_id,
                "cannot read this member's link key, so peers and clients will refuse it: restore the directory `shares`, \
                 or replace the member"
            );
        }
        let key = key.unwrap_or_else(|| SecretKey::generate(&mut OsRng));
        self.presented.replace(&key);
        if let Some(receipt) = &self.receipt {
            mesh.announce(Announcement { revision: self.membership.revision, proof: receipt.to_bytes().into() });
        }
        let peers = self.membership.peers().filter(|peer| own.is_some() && peer.peer_id != self.peer_id);
        let endpoint =
            |peer: &Member| Endpoint { addresses: Vec::from_iter(peer.peers.clone()), link_key: peer.link_key };
        mesh.reroute(&key, peers.map(|peer| (peer.peer_id, endpoint(peer))).collect());
    }

    /// The first link key is in `secrets.key`. Later ones derive from an entry of the share store.
    pub fn link_key(&self, own: &Member, shares: &ShareDirectory) -> Option<SecretKey> {
        if own.link_key == self.keys.link.public() {
            return Some(SecretKey::from_seed(&self.keys.link.seed()));
        }
        shares.peek(own.key_entry?).ok()?.link_key().filter(|key| key.public() == own.link_key)
    }
}

/// Passes the announced memberships that verify to the core. Peers repeat an announcement until it is adopted, so any may
/// be dropped.
async fn verify(mut announced: mpsc::Receiver<Vec<u8>>, genesis: Genesis, inputs: SyncSender<Input>) {
    while let Some(bytes) = announced.recv().await {
        let genesis = genesis.clone();
        if let Ok(Some(verified)) = spawn_blocking(move || verify_membership(&bytes, &genesis)).await {
            let _ = inputs.try_send(Request::Membership(Box::new(verified)).into());
        }
    }
}

struct Announcements {
    gate: Arc<Gate>,
    sender: mpsc::Sender<Vec<u8>>,
}

impl Inbox for Announcements {
    fn admit(&self, sender: IpAddr) -> bool {
        let cost = Duration::from_secs(1) / (ANNOUNCEMENT_RATE * CLIENT_CPU_DIVISOR);
        let pass = self.gate.enter(sender).filter(|pass| pass.charge(Duration::ZERO).is_zero());
        pass.map(|pass| pass.charge(cost)).is_some()
    }

    fn deliver(&self, proof: Vec<u8>) {
        let _ = self.sender.try_send(proof);
    }
}
