//! Reaches the replica on this machine at the addresses on which it listens.
//!
//! Its published addresses may not work from here: many NAT routers do not loop them back, and they are outdated after a
//! move. Replies are authenticated as at any other address.

use std::net::SocketAddr;

use crate::Client;
use torrens_core::committee::ReplicaId;

#[derive(Clone, Copy, Debug)]
pub struct LocalReplica {
    pub peer_id: ReplicaId,
    pub api: SocketAddr,
    pub dns: SocketAddr,
}

impl Client {
    /// Unstable: names the replica on this machine. Call it before the first request.
    #[doc(hidden)]
    pub fn set_local_replica(&self, replica: LocalReplica) {
        self.cluster.set_local(replica);
    }
}
