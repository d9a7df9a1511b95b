//! The parts of an operation that exceeds one request.
//!
//! Parts do not depend on the title's version. After a conflict, only the commit and the parts that differ are signed and
//! sent again, so a large edit is exposed to concurrent changes no longer than a small one.

use std::cell::RefCell;
use std::collections::BTreeSet;

use super::EditError;
use super::editor::Editor;
use crate::limits::{MAX_OPERATION, MAX_STAGED_UPDATE};
use crate::{Client, Submission};
use torrens_core::codec;
use torrens_core::crypto::digest::Digest;
use torrens_registry::directory::operation::{Operation, SignedOperation};
use torrens_registry::directory::staged;
use torrens_zone::name::Name;

type Request = Vec<u8>;

#[derive(Default)]
pub(super) struct Parts {
    /// The parts of the latest attempt.
    signed: Vec<SignedOperation>,
    stored: BTreeSet<Digest>,
}

impl Parts {
    /// The requests for the parts, and the commit.
    pub(super) fn sign<E: Editor>(
        &mut self,
        operation: Operation,
        editor: &E,
    ) -> Result<(Vec<Request>, Request), E::Error> {
        let too_large = EditError::TooLarge { bytes: codec::encode(&operation.action).len(), limit: MAX_STAGED_UPDATE };
        let results = RefCell::new(Vec::new());
        let requests = staged::split_reserving(editor.options().signature_overhead, operation, |part| {
            let is_same =
                |old: &&SignedOperation| old.operation.network == part.network && old.operation.action == part.action;
            let result = self.signed.iter().find(is_same).cloned().map_or_else(|| editor.sign(part), Ok);
            let signed = result.as_ref().ok().cloned();
            results.borrow_mut().push(result);
            signed
        });
        self.signed = results.into_inner().into_iter().collect::<Result<_, _>>()?;
        // The commit names a version of the title, so it is never reused.
        self.signed.pop();
        let mut requests = requests.unwrap_or_default();
        if let Some(request) = requests.iter().find(|request| request.len() > MAX_OPERATION) {
            return Err(EditError::TooLarge { bytes: request.len(), limit: MAX_OPERATION }.into());
        }
        let commit = requests.pop().ok_or(too_large)?;
        Ok((requests, commit))
    }

    /// Submits a part, unless the replicas have it. Returns their refusal, if any.
    pub(super) async fn store(
        &mut self,
        client: &Client,
        title: &Name,
        part: &[u8],
    ) -> Result<Option<Submission>, EditError> {
        let digest = SignedOperation::digest_of_bytes(part);
        if !self.stored.contains(&digest) {
            let submission = client.commit_request(part.to_vec(), title).await?;
            if submission.accepted().is_err() {
                return Ok(Some(submission));
            }
            self.stored.insert(digest);
        }
        Ok(None)
    }

    /// Forgets the parts if a refusal shows that the replicas have discarded them.
    pub(super) fn note_refusal(&mut self, code: &str) {
        if ["missing-part", "expired"].contains(&code) {
            *self = Self::default();
        }
    }
}
