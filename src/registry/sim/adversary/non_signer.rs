//! A member that helps to order but not to sign, so that signing needs every correct member.

use std::sync::Arc;

use super::{AdversaryState, Behavior, edit};
use crate::stream::Stream;
use torrens_core::committee::ReplicaId;
use torrens_order::VerifiedBlock;
use torrens_state::message::PeerMessage;
use torrens_state::statement::is_statement;

/// Removes the signature shares and the steps of key generation from its blocks. It does sign state roots, which hides the
/// stall from a replica that watches only those.
pub struct NonSigner;

impl NonSigner {
    pub fn new(_: &mut Stream) -> Self {
        Self
    }
}

impl Behavior for NonSigner {
    fn block(&mut self, state: &mut AdversaryState, block: &Arc<VerifiedBlock>) {
        state.broadcast_with(block, |_| {
            edit(block.payload(), |payload| {
                payload.shares.clear();
                payload.operations.retain(|request| !is_statement(request));
            })
        });
    }

    fn send(&mut self, state: &mut AdversaryState, to: ReplicaId, message: PeerMessage) {
        if !matches!(&message, PeerMessage::Operation(request) if is_statement(request)) {
            let message = state.with_what_was_sent(message);
            state.send(to, &message);
        }
    }
}
