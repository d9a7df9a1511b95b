//! A `root-reshared` proposal that identifies the new shares. Holders compare theirs with the history of proposals.

use serde::{Deserialize, Serialize};

use super::root_holders::RootReshared;
use super::{Describe, Subject};
use torrens_core::internal::Fingerprint;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RootSharing {
    pub reshared: RootReshared,
    /// The fingerprint of the sharing's public part.
    pub sharing: [u8; 20],
}

impl Describe for RootSharing {
    fn subject(&self) -> Subject {
        self.reshared.subject()
    }

    fn summary(&self) -> String {
        self.reshared.summary()
    }

    fn details(&self) -> Vec<String> {
        vec![format!(
            "sharing {}, which `torrens root holder` must show for your new share",
            Fingerprint::from(self.sharing).hyphenated()
        )]
    }
}
