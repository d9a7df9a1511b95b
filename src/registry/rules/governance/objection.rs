//! The statement with which a member closes a [`rejoin`](super::rejoin) proposal in its name.
//!
//! Its signature shows that the block key is not lost. It affects no other proposal, so a thief of that key cannot
//! prevent the member's replacement or removal.

use serde::{Deserialize, Serialize};

use super::{Change, Member, Record, Status};
use torrens_core::crypto::digest::Digest;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Objection {
    pub proposal: Digest,
}

impl Objection {
    /// Whether the proposal is open, and claims that `member` has lost its current block key.
    pub fn is_possible(record: &Record, member: &Member) -> bool {
        let Change::Rejoin(rejoin) = &record.proposal.change else { return false };
        record.status == Status::Open && rejoin.requests.iter().any(|request| request.applies_to(member))
    }
}
