//! The `post-quantum` proposal: starts the refresh after which the members countersign with ML-DSA.
//!
//! Specification: `docs/developers/post-quantum-clusters.md#migration`.

use serde::{Deserialize, Serialize};

use super::{Describe, Subject};

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Migration;

impl Describe for Migration {
    fn subject(&self) -> Subject {
        Subject::of_cluster("members")
    }

    fn summary(&self) -> String {
        "require the members' post-quantum signatures".into()
    }
}
