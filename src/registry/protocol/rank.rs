//! The order in which replicas propose an operation. Clients submit in the same order.

use torrens_core::committee::{Committee, ReplicaId};
use torrens_core::crypto::digest::{Digest, hash};
use torrens_zone::name::Name;

/// What ranks the replicas for an operation on `title` that is not sealed: all of an owner's changes come to the same
/// one first, which can propose them together.
pub fn turn_of(title: &Name) -> Digest {
    hash("torrens v1 turn", &[title.as_wire()])
}

/// Turn of `replica` to propose an operation, from 0. Clients send to the lowest ranks first.
pub fn rank(committee: &Committee, turn: &Digest, replica: ReplicaId) -> u64 {
    let n = committee.len() as u64;
    let first = u64::from(u16::from_le_bytes([turn.0[0], turn.0[1]])) % n;
    (u64::from(replica.0) + n - first) % n
}
