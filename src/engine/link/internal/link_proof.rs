//! Proves a member's post-quantum key on a TLS connection, whose handshake has authenticated only its Ed25519 link key.
//!
//! Specification: `docs/developers/post-quantum-clusters.md#links`.

use rustls::ConnectionCommon;

use crate::tls::post_quantum_binding;
use torrens_core::crypto::digest::{Digest, hash};

/// In an API request, it asks for the proof. In the response, it has the countersignature in base64.
pub const HEADER: &str = "torrens-link-proof";

/// The side that signs.
#[derive(Clone, Copy)]
pub enum Role {
    Dialler = 0,
    Api = 1,
}

/// What the member countersigns. `None` without ML-KEM.
pub fn message<D>(connection: &ConnectionCommon<D>, network: &Digest, role: Role) -> Option<Digest> {
    let exported = post_quantum_binding(connection)?;
    Some(hash("torrens v1 link", &[&network.0, &[role as u8], &exported]))
}
