//! Lists the requests in blocks that could not be ordered. Replicas that are gone may have ordered and confirmed them.

use crate::machine::Machine;
use crate::payload::Payload;
use crate::requests::kind::{Extension, RequestKind, classify};
use torrens_core::crypto::digest::Digest;
use torrens_order::VerifiedBlock;
use torrens_registry::directory::operation::{Action, SignedOperation};
use torrens_registry::directory::staged::Staged;
use torrens_registry::directory::update::SignedUpdate;
use torrens_registry::protocol::envelope;
use torrens_zone::name::Name;

/// What a request claims to be. Its signatures are not verified.
#[derive(Debug)]
pub struct UnexecutedRequest {
    pub digest: Digest,
    pub kind: &'static str,
    pub title: Option<Name>,
    /// Only an owner's operation has one.
    pub action: Option<Action>,
}

/// The requests in `block` that `machine` has not executed, and that would change what a successor inherits.
pub(super) fn requests_in(block: &VerifiedBlock, machine: &Machine) -> Vec<UnexecutedRequest> {
    let Ok(payload) = Payload::from_bytes(block.payload()) else { return Vec::new() };
    let plain = payload.operations.iter().filter_map(|bytes| describe(bytes, machine));
    let sealed = payload.sealed.iter().map(|bytes| UnexecutedRequest {
        digest: envelope::digest_of_bytes(bytes),
        kind: "a sealed operation",
        title: None,
        action: None,
    });
    plain.chain(sealed).filter(|request| !machine.knows(&request.digest)).collect()
}

fn describe(bytes: &[u8], machine: &Machine) -> Option<UnexecutedRequest> {
    let unexpired = |bytes: &[u8]| {
        let operation = SignedOperation::from_bytes(bytes).ok()?.operation;
        (operation.valid_until >= machine.progress().agreed_time).then_some(operation)
    };
    let (kind, title, action) = match classify(bytes).kind {
        RequestKind::Operation => unexpired(bytes).map(|it| ("an operation", Some(it.title), Some(it.action)))?,
        RequestKind::Extension(Extension::Staged) => {
            ("a staged update", Some(unexpired(Staged::fields(bytes)?.1)?.title), None)
        }
        RequestKind::Update => ("a DNS update", SignedUpdate::read(bytes).ok()?.title(), None),
        RequestKind::Order => ("an ACME order", None, None),
        RequestKind::Revocation => ("an ACME revocation", None, None),
        RequestKind::KeyChange | RequestKind::Extension(Extension::Deactivation) => {
            ("a change of an ACME account", None, None)
        }
        RequestKind::Terms | RequestKind::Extension(Extension::Quota | Extension::Proposal) => {
            ("an operator's request", None, None)
        }
        RequestKind::Upgrade
        | RequestKind::ChallengeResponse
        | RequestKind::TimeStamp
        | RequestKind::Extension(Extension::Statement | Extension::LostCertificate | Extension::Note) => return None,
    };
    Some(UnexecutedRequest { digest: SignedOperation::digest_of_bytes(bytes), kind, title, action })
}
