//! Items that only other crates of this workspace use. They are unstable: any release may change them.

pub use crate::backoff::Backoff;
pub use crate::crypto::post_quantum::{OwnerKey, POST_QUANTUM_BYTES, PostQuantumHalf, PostQuantumKey};
pub use crate::fingerprint::Fingerprint;
pub use crate::fixed_bugs::FixedBug;
