//! The `root-reshared` proposal. A root is reshared offline, so the cluster learns its holders only from the operators.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Describe, Subject};
use torrens_core::committee::{ReplicaId, ReplicaSet};

/// Records that every current member holds a share of a root.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RootReshared {
    pub root: u32,
}

impl Describe for RootReshared {
    fn subject(&self) -> Subject {
        Subject::of_cluster("root-holders")
    }

    fn summary(&self) -> String {
        format!("record that every current member holds a share of root {}", self.root)
    }
}

/// Unstable: the current members that have a share of one offline root.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[doc(hidden)]
pub struct RootHolders {
    pub root: u32,
    /// The number of holders that it takes to sign.
    pub signers: usize,
    /// The number of holders that it takes to reshare. `None` for an RSA root.
    pub dealers: Option<usize>,
    /// Each member's holder ID, by seat. An ID can be unknown if the shares predate protocol version 18.
    pub members: Vec<(ReplicaId, Option<ReplicaId>)>,
}

impl RootHolders {
    pub fn seats(&self) -> ReplicaSet {
        self.members.iter().map(|(seat, _)| *seat).collect()
    }

    /// The seats by holder ID, if every ID is known.
    pub fn by_id(&self) -> Option<BTreeMap<ReplicaId, ReplicaId>> {
        self.members.iter().map(|&(seat, id)| Some((id?, seat))).collect()
    }

    pub fn can_sign(&self) -> bool {
        self.members.len() >= self.signers
    }
}
