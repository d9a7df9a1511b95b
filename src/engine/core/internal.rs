//! Items that only other crates of this workspace use. They are unstable: any release may change them.

pub use crate::backoff::Backoff;
pub use crate::crypto::post_quantum::approval::{ApprovalKey, is_approved_by};
pub use crate::crypto::post_quantum::member::{
    COUNTERSIGNATURE_BYTES, Countersignature, MEMBER_SIGNATURE_BYTES, MemberKey, MemberSecret, decode_with, encode_with,
};
pub use crate::crypto::post_quantum::{
    OwnerKey, POST_QUANTUM_BYTES, PostQuantumHalf, PostQuantumKey, identity_of_halves,
};
pub use crate::fingerprint::Fingerprint;
pub use crate::fixed_bugs::FixedBug;
