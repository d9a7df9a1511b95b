//! Finds out that this replica lacks the keys that the cluster lists for it, or is about to list.
//!
//! The evidence is the replica's own state or a configuration under a signed state root, never a peer's claim.

use std::fmt;

use super::membership::Active;
use crate::node::api::Api;
use torrens_client::internal::Condition;
use torrens_core::committee::ReplicaId;
use torrens_registry::governance::epochs::{Claim, rejoin_entry};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Lockout {
    /// It lacks its block key of this epoch.
    BlockKey { epoch: u64 },
    /// The same, and it has made new keys for the others to approve.
    Requested { epoch: u64 },
    /// The same, and somebody else has enrolled or announced keys in its name.
    Impersonated { epoch: u64 },
    /// It has its block key, so it can endorse another link key.
    LinkKey,
    /// It lacks keys that take effect when the epoch closes.
    NextKeys,
}

impl Lockout {
    pub fn condition(self) -> Condition {
        match self {
            Self::BlockKey { .. } | Self::Impersonated { .. } => Condition::LockedOut,
            Self::Requested { .. } => Condition::Rejoining,
            Self::LinkKey => Condition::LacksLinkKey,
            Self::NextKeys => Condition::Starting,
        }
    }
}

impl fmt::Display for Lockout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::BlockKey { epoch } => write!(
                f,
                "this replica is locked out of epoch {epoch}: it lacks its current block key, as after restoring a backup \
                 from an earlier epoch. Run `torrens operator recover`. It restores a backup from epoch {epoch}, runs \
                 `torrens operator rejoin` if a quorum is left to approve that, or explains how to found a successor"
            ),
            Self::Requested { epoch } => write!(
                f,
                "this replica is locked out of epoch {epoch}, and has requested to rejoin. It waits for a quorum of the \
                 other members to approve. `torrens operator recover` shows the request again, or explains how to found a \
                 successor if too few are left"
            ),
            Self::Impersonated { epoch } => write!(
                f,
                "this replica is locked out of epoch {epoch} after a possible impersonation: replace the member. Restore a \
                 backup or run `torrens operator rejoin` only if a second instance ran or its directory was rolled back"
            ),
            Self::LinkKey => f.write_str(
                "this replica is locked out: it lacks its current link key. Restore the directory `link-keys` from a \
                 backup, or run `torrens operator link-key` and propose the new key",
            ),
            Self::NextKeys => f.write_str(
                "this replica has lost the keys that it announced for the next epoch, and would be locked out of it. Do \
                 not restore another replica now. If this lasts, as it does before protocol version 16, end the epoch \
                 change with `torrens proposal new cancel-epoch` and propose it again",
            ),
        }
    }
}

impl Active {
    /// Whether the configuration proves that the peers refuse this replica, so that its zones can only be out of date. A
    /// replica that is not listed has no link key either.
    pub fn is_cut_off(&self) -> bool {
        self.proven.is_some() && !self.has_link_key
    }

    pub fn is_removed(&self, me: ReplicaId) -> bool {
        self.proven.is_some() && self.configuration.peer(me).is_none()
    }
}

impl Api {
    pub(crate) fn lockout(&self) -> Option<Lockout> {
        let (active, snapshot) = (self.membership.active(), self.snapshot());
        // The keys of an earlier epoch are erased. The saved configuration can be that old after a crash or a full disk.
        let is_member = active.configuration.seat_of(self.me).is_some()
            && active.configuration.epoch >= snapshot.configuration().epoch;
        if is_member && !active.has_block_key {
            let epoch = active.configuration.epoch;
            return Some(if self.core.is_impersonated() {
                Lockout::Impersonated { epoch }
            } else if self.membership.keys.shares.peek(rejoin_entry(epoch)).is_ok() {
                Lockout::Requested { epoch }
            } else {
                Lockout::BlockKey { epoch }
            });
        }
        if is_member && !active.has_link_key {
            return Some(Lockout::LinkKey);
        }
        let epochs = snapshot.epochs();
        let transition =
            epochs.transition.as_ref().filter(|_| snapshot.configuration().epoch >= active.configuration.epoch)?;
        let keys = transition.member(self.me)?.new_keys?;
        let entry = match epochs.claim(self.me) {
            Some(Claim::Rejoining { entry, .. }) => entry,
            Some(claim) if !claim.takes_effect() => return None,
            _ => transition.key_entry,
        };
        let stored = self.membership.keys.shares.peek(entry).ok().and_then(|secrets| secrets.block_key());
        stored.is_none_or(|key| key.public() != keys.block_key).then_some(Lockout::NextKeys)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_recognize_each_lockout() {
        for (lockout, condition) in [
            (Lockout::BlockKey { epoch: 1 }, Condition::LockedOut),
            (Lockout::Impersonated { epoch: 1 }, Condition::LockedOut),
            (Lockout::Requested { epoch: 1 }, Condition::Rejoining),
            (Lockout::LinkKey, Condition::LacksLinkKey),
            (Lockout::NextKeys, Condition::Starting),
        ] {
            assert_eq!(lockout.condition(), condition);
            assert_eq!(Condition::of_unready(None, &lockout.to_string()), condition, "an older client");
        }
    }
}
