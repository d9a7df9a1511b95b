//! Where a certificate's challenges were redirected to. The aliases may be gone by the time a delegate is removed.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::limits::{MAX_ALIAS_TARGET_BYTES, MAX_ALIAS_TARGETS};
use torrens_zone::name::Name;
use torrens_zone::prefix::Titles;

/// The names in a title that validation reached through CNAME records. A wildcard stands for its parent's subtree.
#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct AliasTargets(BTreeSet<Name>);

impl AliasTargets {
    /// Replaces names that exceed the limits with the smallest subtree that contains them all.
    pub fn new(names: impl IntoIterator<Item = Name>) -> Self {
        let names: BTreeSet<Name> = names.into_iter().collect();
        let bytes: usize = names.iter().map(|name| name.as_wire().len()).sum();
        if names.len() <= MAX_ALIAS_TARGETS && bytes <= MAX_ALIAS_TARGET_BYTES {
            return Self(names);
        }
        let mut ancestors = std::iter::successors(names.first().cloned(), Name::parent);
        let common = ancestors.find(|ancestor| names.iter().all(|name| name.is_within(ancestor)));
        Self(common.unwrap_or_else(Name::root).child(b"*").into_iter().collect())
    }

    pub fn names(&self) -> impl Iterator<Item = &Name> {
        self.0.iter()
    }

    /// Whether a target can be at or below `delegated`.
    pub(super) fn any_within(&self, delegated: &Name) -> bool {
        self.names().any(|target| {
            Titles::Prefixes.covers(delegated, target)
                || target.is_wildcard() && target.parent().is_some_and(|subtree| delegated.is_within(&subtree))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::directory::access::challenges::ChallengeAliases;
    use crate::directory::protection::Delegate;
    use crate::directory::update::testing::name;
    use torrens_core::crypto::ed25519::PublicKey;
    use torrens_zone::rrset::Rtype;

    #[test]
    fn long_targets_are_summarized() {
        let targets = AliasTargets::new((0..MAX_ALIAS_TARGETS).map(|host| name(&format!("{host:063}.auth.alice"))));
        assert_eq!(Vec::from_iter(targets.names()), [&name("*.auth.alice")]);
    }

    #[test]
    fn a_delegation_reaches_recorded_summarized_and_unrecorded_targets() {
        let [direct, exact, summarized] = [0, MAX_ALIAS_TARGETS, MAX_ALIAS_TARGETS + 1]
            .map(|count| AliasTargets::new((0..count).map(|host| name(&format!("h{host}.auth.alice")))));
        assert_eq!(Vec::from_iter(summarized.names()), [&name("*.auth.alice")]);
        for (delegated, rtype, expected) in [
            ("auth.alice", Rtype::TXT, [false, true, true, true]),
            ("h1.auth.alice", Rtype::CNAME, [false, true, true, true]),
            ("other.auth.alice", Rtype::TXT, [false, false, true, true]),
            ("lab.alice", Rtype::TXT, [false, false, false, true]),
            ("auth.alice", Rtype::A, [false; 4]),
            ("_acme-challenge.mail.alice", Rtype::TXT, [false; 4]),
            ("_validation-persist.mail.alice", Rtype::TXT, [false; 4]),
            ("_ssh-user.alice", Rtype::TXT, [false; 4]),
        ] {
            let delegate = Delegate { key: PublicKey([1; 32]), name: name(delegated), types: vec![rtype] };
            let scope = ChallengeAliases::default().scope([&delegate]);
            let reached = [Some(&direct), Some(&exact), Some(&summarized), None].map(|it| scope.includes_target(it));
            assert_eq!(reached, expected, "{delegated} {rtype}");
        }
    }
}
