//! Any bytes as a message of a peer or of a forced recovery, or as a sparse manifest.
#![no_main]

use torrens::client::internal::decision::{Report, Submission};
use torrens::peer::PeerMessage;
use torrens_store::internal::expand_manifest;
use torrens_store::serve::read_manifest;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    if let Ok(message) = PeerMessage::decode(bytes) {
        assert_eq!(message.encode().as_deref(), Ok(bytes));
    }
    if let Some(manifest) = expand_manifest(bytes) {
        assert!(read_manifest(&manifest).is_some());
    }
    if let Some(submission) = Submission::from_bytes(bytes) {
        let decision = &submission.decision;
        assert!(!decision.is_authentic() || decision.approvers().len() <= decision.terms.members.len());
        assert_eq!(Submission::from_bytes(&submission.to_bytes()), Some(submission));
    }
    if let Some(report) = Report::from_bytes(bytes) {
        assert_eq!(Report::from_bytes(&report.to_bytes()), Some(report));
    }
});
