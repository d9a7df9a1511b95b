//! Authenticated links between replicas. They carry messages, and are independent of the protocol above them.
//!
//! Each replica dials every other one. It sends messages only on the links that it dialled, and receives them only on
//! those that it accepted. A link is mutual TLS 1.3 (RFC 8446) with Ed25519 raw public keys (RFC 7250), and each side
//! accepts exactly the keys in its configuration ([`tls`]). Messages travel in frames ([`frame`]).
//!
//! Peers, addresses and keys can change while the mesh runs (`routes.rs`). A connection is closed when the key of either
//! end changes or the peer leaves. A new address is used from the next connection on, so a peer can publish it before
//! it moves. A peer that missed such changes is sent the current configuration (`announce.rs`).
//!
//! Messages arrive unaltered, authenticated and in order, but may be lost when a peer is slow or a link breaks. Lost
//! blocks are fetched again by digest. A caller that waits for an answer must repeat its request when the peer
//! reconnects ([`PeerEvent::Connected`]).
//!
//! Memory is bounded for each peer, whatever it does: an outbound queue with a cap in bytes ([`outbox`]), a budget of
//! received messages and bytes that the node has not processed yet ([`Slot`]), and one frame being read.

mod about;
mod accept;
mod announce;
mod counters;
mod dial;
pub mod frame;
mod link;
pub mod mesh;
mod outbox;
pub(crate) mod proof;
mod routes;
mod shared;
#[cfg(test)]
mod tests;
pub use crate::tls;

pub use about::{About, Told};
pub use announce::{Announcement, Inbox};
pub use counters::{LinkCounters, MeshCounters};
pub use mesh::{Mesh, MeshConfig, MeshError, MeshHandle, PeerAddress, SendError};
pub use routes::Endpoint;
pub use shared::{NoLink, PeerEvent, Sink, Slot};
pub use torrens_state::message::{MessageError, PeerMessage};
