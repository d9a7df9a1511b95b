//! What members have said about a proposal. It has a row of its own, because the encoding of a record is released.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Governance, Status, closed};
use crate::directory::refusal::Refusal;
use crate::directory::rejection::Rejection;
use crate::governance::note::Note;
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;

/// A key prefix in [`Table::Meta`], followed by the proposal's id.
pub(super) const ROW: &[u8] = b"proposal-annotations/";

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub(super) struct Annotations {
    reason: Option<String>,
    /// A peer id.
    objector: Option<ReplicaId>,
}

impl Governance {
    /// Unstable: the author's reason for a pending or recently closed proposal.
    #[doc(hidden)]
    pub fn reason(&self, id: &Digest) -> Option<&str> {
        self.annotations.get(id)?.reason.as_deref()
    }

    /// Unstable: checks that `member` may give this reason.
    #[doc(hidden)]
    pub fn check_reason(&self, id: &Digest, member: ReplicaId, text: &str) -> Result<(), Refusal> {
        let Some(record) = self.get(id) else { return Err(Rejection::NoSuchProposal.into()) };
        let author = record.proposal.author;
        // The author's seat may have changed hands since a proposal was closed.
        if !record.status.is_pending() {
            return Err(Rejection::ProposalClosed.into());
        }
        if member != author {
            return Err(
                Rejection::NotAuthor.because(format!("only its author, {author}, can give a proposal's reason"))
            );
        }
        if self.reason(id).is_some() {
            return Err(Rejection::AlreadySigned.because("the proposal has a reason, which cannot be changed"));
        }
        Note::check_reason(text).map_err(|why| Rejection::BadProposal.because(why))
    }

    /// Unstable: stores a reason that passed [`Self::check_reason`].
    #[doc(hidden)]
    pub fn set_reason(&mut self, id: Digest, text: &str) -> Row {
        self.annotate(id, |annotations| annotations.reason = Some(text.into()))
    }

    /// Unstable: the peer id of the member whose objection closed the proposal.
    #[doc(hidden)]
    pub fn objector(&self, id: &Digest) -> Option<ReplicaId> {
        self.annotations.get(id)?.objector
    }

    /// Unstable: closes a proposal as failed. Its subject keeps its revision, so that other proposals stay open.
    #[doc(hidden)]
    pub fn object(&mut self, id: Digest, peer_id: ReplicaId, now: Timestamp, rows: &mut Vec<Row>) {
        let Some(record) = self.get(&id).cloned() else { return };
        self.put(id, closed(record, Status::Failed, now), rows);
        rows.push(self.annotate(id, |annotations| annotations.objector = Some(peer_id)));
    }

    fn annotate(&mut self, id: Digest, change: impl FnOnce(&mut Annotations)) -> Row {
        let annotations = Arc::make_mut(self.annotations.entry(id).or_default());
        change(annotations);
        Row::put(Table::Meta, [ROW, &id.0].concat(), codec::encode(&*annotations))
    }

    pub(super) fn forget_annotations(&mut self, id: &Digest) -> Option<Row> {
        self.annotations.remove(id).map(|_| Row::delete(Table::Meta, [ROW, &id.0].concat()))
    }
}
