//! Chooses the procedure that loses least, among those that can succeed.

use torrens_client::internal::{Condition, Outage};
use torrens_core::committee::{Committee, ReplicaId};

#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Database {
    Intact { height: u64 },
    Missing,
    Damaged(String),
    Diverged,
}

#[derive(Clone, Debug)]
pub struct Facts {
    pub committee: Committee,
    pub seat: ReplicaId,
    /// By seat.
    pub conditions: Vec<Condition>,
    /// Whether a process uses this directory's database.
    pub is_running: bool,
    /// Whether `replica.toml`, `cluster.toml`, the genesis and `secrets.key` are all in place.
    pub has_files: bool,
    pub has_block_key: bool,
    pub has_link_key: bool,
    /// Whether the share store is gone although a backup has one. In epoch 0, the member keeps its other keys without it.
    pub has_lost_shares: bool,
    pub is_impersonated: bool,
    pub database: Database,
    /// Whether a verified backup has the member's current keys.
    pub has_current_backup: bool,
}

/// Exhaustive, so that the command cannot fail to explain one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Procedure {
    /// The replica is ready, or will be.
    Nothing,
    Restart,
    Restore,
    LostDisk,
    Rejoin,
    /// The member answers, but not from this directory.
    StopOtherInstance,
    ReplaceMember,
    ReplaceLinkKey,
    /// The replica's own fault needs a person.
    Attend(Condition),
    /// Nothing on this machine helps before the other operators act.
    Cluster(Outage),
}

impl Facts {
    pub fn condition(&self) -> Condition {
        self.conditions.get(self.seat.index()).copied().unwrap_or(Condition::Unreachable)
    }

    /// Why there would be no quorum, if this replica had the condition `own`.
    pub fn outage(&self, own: Condition) -> Option<Outage> {
        let other = |id: ReplicaId| self.conditions.get(id.index()).copied().unwrap_or(Condition::Unreachable);
        Outage::of(&self.committee, |id| if id == self.seat { own } else { other(id) })
    }

    pub fn has_keys(&self) -> bool {
        self.has_block_key && self.has_link_key
    }

    /// Whether a backup could change the procedure. Verifying one takes as long as starting a replica.
    pub(super) fn could_use_backup(&self) -> bool {
        let is_lost = matches!(self.database, Database::Missing | Database::Damaged(_));
        !self.has_files
            || !self.has_keys()
            || self.has_lost_shares
            || is_lost && self.outage(Condition::RolledBack).is_some()
    }

    pub fn procedure(&self) -> Procedure {
        let own = self.condition();
        let given_quorum = |own, procedure| self.outage(own).map_or(procedure, Procedure::Cluster);
        if own != Condition::Unreachable && !self.is_running {
            return Procedure::StopOtherInstance;
        }
        if self.could_use_backup() && self.has_current_backup {
            return Procedure::Restore;
        }
        if !self.has_block_key {
            let procedure = if self.is_impersonated { Procedure::ReplaceMember } else { Procedure::Rejoin };
            return given_quorum(Condition::LockedOut, procedure);
        }
        if !self.has_link_key {
            return given_quorum(Condition::LacksLinkKey, Procedure::ReplaceLinkKey);
        }
        match (&self.database, own) {
            (_, Condition::DiskFull) => Procedure::Attend(own),
            // A database is given up only while the others can do without it.
            (Database::Diverged, _) => given_quorum(Condition::Diverged, Procedure::LostDisk),
            (Database::Missing, _) | (Database::Damaged(_), Condition::Unreachable) => Procedure::LostDisk,
            _ if !self.has_files => Procedure::LostDisk,
            (_, Condition::Unreachable | Condition::LockedOut | Condition::Rejoining | Condition::LacksLinkKey) => {
                Procedure::Restart
            }
            (_, Condition::Halted | Condition::ClockUnconfirmed | Condition::HistoryConflict) => Procedure::Attend(own),
            _ => given_quorum(own, Procedure::Nothing),
        }
    }
}
