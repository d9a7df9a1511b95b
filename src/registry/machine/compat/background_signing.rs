//! How much of a large batch is signed at a time before protocol version 17.

use crate::limits::{
    BACKLOG_PER_SIGNATURE_AHEAD, BULK_AHEAD_FROM, MAX_BULKS_AHEAD, MAX_SIGNATURES_AHEAD, SIGNATURES_AHEAD,
};
use torrens_registry::directory::rules::{WITH_BACKGROUND_BULKS, WITH_LARGE_TITLES};

/// The open bulks for a batch of this many Ed25519 signatures, if it is signed in bulks.
pub(crate) fn bulks(rules: u16, signatures: usize) -> Option<usize> {
    (rules >= WITH_BACKGROUND_BULKS && signatures >= BULK_AHEAD_FROM).then_some(MAX_BULKS_AHEAD)
}

/// The open tasks for any other batch, whose title waits for `backlog` signatures.
pub(crate) fn single_tasks(rules: u16, backlog: usize) -> usize {
    let backlog = if rules >= WITH_LARGE_TITLES { backlog } else { 0 };
    (backlog / BACKLOG_PER_SIGNATURE_AHEAD).clamp(SIGNATURES_AHEAD, MAX_SIGNATURES_AHEAD)
}
