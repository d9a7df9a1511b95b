//! Which requests are paced as large ones.

use crate::directory::post_quantum::post_quantum_signers;
use crate::governance::note::SignedNote;
use crate::governance::{SignedAction, SignedStatement};
use crate::limits::LARGE_OPERATION;
use torrens_core::internal::{COUNTERSIGNATURE_BYTES, Countersignature, POST_QUANTUM_BYTES};

/// The size that decides whether a request is large. A signature alone must not make it so, or pacing would delay every
/// operation of a post-quantum key. It verifies nothing.
pub fn size_for_pacing(request: &[u8]) -> usize {
    if request.len() < LARGE_OPERATION {
        return request.len();
    }
    if SignedStatement::from_countersigned_bytes(request).is_some() {
        return request.len() - COUNTERSIGNATURE_BYTES;
    }
    if SignedAction::is_meant(request) || SignedNote::has_prefix(request) {
        return Countersignature::split_off(request).map_or(request, |(signed, _)| signed).len();
    }
    request.len().saturating_sub(post_quantum_signers(request) * POST_QUANTUM_BYTES)
}
