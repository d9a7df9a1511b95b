//! The peers with their addresses and link keys, all of which can change while the mesh runs.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::proof::MemberProofs;
use crate::tls::{self, Pinned};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::ed25519::{PublicKey, SecretKey};

/// Where to reach a peer, and the key that it must present.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Endpoint {
    /// `host:port`, in order of preference. A peer without any can only dial this replica.
    pub addresses: Vec<String>,
    pub link_key: PublicKey,
}

/// A connection stays open only while all of these are current.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct LinkKeys {
    own: PublicKey,
    peer: PublicKey,
    sends_proof: bool,
    /// The post-quantum key that the peer must prove.
    pub identity: Option<PublicKey>,
}

/// The TLS configuration for one set of keys.
pub(super) struct Routes {
    own_key: PublicKey,
    pub acceptor: TlsAcceptor,
    pub members: Arc<Pinned>,
    pub peers: BTreeMap<ReplicaId, Route>,
    pub proofs: Option<MemberProofs>,
}

pub(super) struct Route {
    pub endpoint: Endpoint,
    pub connector: TlsConnector,
}

impl Routes {
    pub fn new(link_key: &SecretKey, peers: BTreeMap<ReplicaId, Endpoint>, proofs: Option<MemberProofs>) -> Self {
        let members = Arc::new(Pinned::new(peers.iter().map(|(&id, endpoint)| (id, endpoint.link_key))));
        let acceptor = TlsAcceptor::from(Arc::new(tls::server_config(link_key, Arc::clone(&members))));
        let route = |(id, endpoint): (ReplicaId, Endpoint)| {
            let config = tls::client_config(link_key, Pinned::new([(id, endpoint.link_key)]));
            (id, Route { endpoint, connector: TlsConnector::from(Arc::new(config)) })
        };
        Self { own_key: link_key.public(), acceptor, members, peers: peers.into_iter().map(route).collect(), proofs }
    }

    /// The keys for connections with `peer`, or `None` if it is not a peer.
    pub fn keys(&self, peer: ReplicaId) -> Option<LinkKeys> {
        Some(LinkKeys {
            own: self.own_key,
            peer: self.peers.get(&peer)?.endpoint.link_key,
            sends_proof: self.proofs.is_some(),
            identity: self.proofs.as_ref().and_then(|proofs| proofs.required.get(&peer).copied()),
        })
    }
}
