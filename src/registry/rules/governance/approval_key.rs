//! The `approval-key` proposal: replaces the key with which a member approves changes.
//!
//! A member replaces its own key by signing with the current one, and needs no quorum. A quorum replaces a lost or stolen
//! key. These are different subjects, so a thief cannot make the recovery stale by replacing the key again.
//!
//! From protocol version 17, a key that a member registers itself is pending until it has signed something. The previous
//! key stays valid until then, so a mistyped key locks nobody out. A recovery voids both keys at once.

use serde::{Deserialize, Serialize};

use super::{Configuration, Describe, Subject};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::ed25519::PublicKey;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ApprovalKeyChange {
    pub member: ReplicaId,
    pub key: PublicKey,
    /// Whether a quorum decides, instead of the member.
    pub is_recovery: bool,
}

impl Describe for ApprovalKeyChange {
    fn subject(&self) -> Subject {
        Subject::of_member(if self.is_recovery { "approval-key-recovery" } else { "approval-key" }, self.member)
    }

    fn summary(&self) -> String {
        let verb = if self.is_recovery { "recover" } else { "replace" };
        format!("{verb} the approval key of {}", self.member)
    }

    fn details(&self) -> Vec<String> {
        vec![format!("new key {}", self.key)]
    }

    fn decided_by(&self) -> Option<ReplicaId> {
        (!self.is_recovery).then_some(self.member)
    }
}

impl ApprovalKeyChange {
    pub fn check(&self, configuration: &Configuration) -> Result<(), String> {
        let Self { member, key, .. } = self;
        if configuration.member(*member).is_none() {
            return Err(format!("{member} is not a member of this cluster"));
        }
        if !key.is_usable() && !key.is_post_quantum() {
            return Err(format!("{key} is not a valid signing key: create one with `torrens key generate`"));
        }
        if configuration.is_member_key(key) {
            return Err(format!("a member already uses {key}: create a new key with `torrens key generate`"));
        }
        Ok(())
    }
}
