//! A `root-signed` proposal that names the holders who signed. Each finds it in the history of proposals, and counts it
//! as a check of its share. The replicas cannot verify the names, so nothing else may depend on them.

use serde::{Deserialize, Serialize};

use super::authorities::RootSigned;
use super::{Describe, Subject};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::internal::Fingerprint;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RootSigners {
    pub signed: RootSigned,
    pub root: u32,
    /// The fingerprint of the sharing that they used.
    pub sharing: [u8; 20],
    /// By holder ID.
    pub holders: ReplicaSet,
}

impl Describe for RootSigners {
    fn subject(&self) -> Subject {
        self.signed.subject()
    }

    fn summary(&self) -> String {
        self.signed.summary()
    }

    fn details(&self) -> Vec<String> {
        let holders: Vec<String> = self.holders.iter().map(|id| id.0.to_string()).collect();
        let holders = holders.join(", ");
        let sharing = Fingerprint::from(self.sharing).hyphenated();
        let mut details = self.signed.details();
        details.push(format!("signed by holders {holders} of root {}, with sharing {sharing}", self.root));
        details
    }

    fn decided_by(&self) -> Option<ReplicaId> {
        self.signed.decided_by()
    }
}
