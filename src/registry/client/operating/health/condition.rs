//! What keeps each replica out of consensus, and what that means for the cluster.
//!
//! `torrens status` and `torrens operator recover` both decide from this, so that they give the same advice.

use serde::{Deserialize, Serialize};

use super::listed;
use super::problem::{Problem, Rank};
use super::procedures::Intent;
use crate::connecting::older_replicas;
use crate::report::health::Diagnosis;
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};

/// Replicas send the names of the variants, so those must not change.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
#[non_exhaustive]
pub enum Condition {
    Ready,
    /// It runs, but does not tell this client how it is.
    Undisclosed,
    /// It has lost blocks, and waits until the others have passed their rounds.
    RolledBack,
    Unreachable,
    /// It lacks its block key.
    LockedOut,
    /// The same, and it has made a request to rejoin.
    Rejoining,
    LacksLinkKey,
    Diverged,
    HistoryConflict,
    Halted,
    DiskFull,
    ClockUnconfirmed,
    /// It is ready, but knows of a decision with a higher epoch than its own. Clients ignore its replies.
    Outranked,
    /// It needs only time and a quorum, or reports a condition that this release does not know.
    #[serde(other)]
    Starting,
}

impl Condition {
    /// The condition of a replica that is not ready. Older replicas state none, and give only a reason.
    pub fn of_unready(stated: Option<Self>, reason: &str) -> Self {
        match stated {
            // Only the client can conclude these.
            Some(Self::Ready | Self::Undisclosed | Self::Unreachable | Self::Outranked) => Self::Starting,
            Some(condition) => condition,
            None => older_replicas::condition(reason),
        }
    }

    pub(crate) fn of_diagnosis(diagnosis: &Diagnosis) -> Self {
        diagnosis
            .health
            .not_ready
            .as_deref()
            .map_or(Self::Ready, |reason| Self::of_unready(diagnosis.condition, reason))
    }

    /// The condition in the body of a reply with status 503.
    pub(crate) fn of_problem(body: &[u8]) -> Self {
        #[derive(Deserialize)]
        struct Document {
            condition: Option<Condition>,
            detail: String,
        }
        serde_json::from_slice::<Document>(body).map_or(Self::Starting, |it| Self::of_unready(it.condition, &it.detail))
    }

    /// Whether the replica counts towards a quorum without its operator's help.
    pub fn can_vote(self) -> bool {
        matches!(self, Self::Ready | Self::Undisclosed | Self::Starting | Self::Outranked)
    }

    pub(super) fn rank(self) -> Rank {
        if matches!(self, Self::Starting | Self::RolledBack) { Rank::Starting } else { Rank::Replica }
    }

    /// What [`Self::remedy`] asks for.
    pub(super) fn intent(self) -> Option<Intent> {
        (self == Self::Rejoining).then(|| Intent::propose("rejoin"))
    }

    /// What to do while the other members form a quorum.
    pub fn remedy(self) -> &'static str {
        match self {
            Self::Ready | Self::Undisclosed | Self::Starting | Self::RolledBack => {
                "see the replica's log (`journalctl -u torrens-replica`), and do not stop another replica until it is ready"
            }
            Self::Unreachable => {
                "run `torrens operator recover` on its machine; `systemctl status torrens-replica` shows why it stopped"
            }
            Self::LockedOut | Self::LacksLinkKey | Self::Diverged => "run `torrens operator recover` on its machine",
            Self::Rejoining => {
                "another member proposes its request with `torrens proposal new rejoin`, and a quorum approves that with \
                 `torrens proposal review`"
            }
            Self::Outranked => {
                "check the clocks, and have each operator run `torrens operator recover`, which keeps the current \
                 history under a higher epoch. If the approvals lapse, see \"Decide again\" in \
                 docs/on-call/forced-recovery.md"
            }
            Self::HistoryConflict => "start all members, and then see TorrensHistoryConflict in the runbook",
            Self::Halted => {
                "keep the halted replicas running and their data in place, and see TorrensHalted in the runbook"
            }
            Self::DiskFull => "free space outside the database; the replica then resumes by itself",
            Self::ClockUnconfirmed => {
                "correct the clock or, if it is right, restart with --confirm-date: see TorrensClockRejected in the runbook"
            }
        }
    }
}

/// Why the members cannot form a quorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Outage {
    /// These members are locked out, and the others are too few to approve a rejoin.
    KeysLost(ReplicaSet),
    /// These members have lost blocks, and the others are too few to complete those rounds.
    DatabasesLost(ReplicaSet),
    /// These members alone are too many, and all have the same condition.
    Common(Condition, ReplicaSet),
    /// Each member needs its own remedy. These are locked out, and cannot rejoin before the others are back.
    Mixed(ReplicaSet),
    /// Consensus runs, but clients ignore these members, and the others are too few.
    Outranked(ReplicaSet),
}

impl Outage {
    pub fn of(committee: &Committee, condition: impl Fn(ReplicaId) -> Condition) -> Option<Self> {
        let with = |wanted: &[Condition]| committee.ids().filter(|id| wanted.contains(&condition(*id))).collect();
        let are_needed = |set: &ReplicaSet| !committee.is_quorum(committee.everybody().difference(*set));
        if committee.is_quorum(committee.ids().filter(|id| condition(*id).can_vote()).collect()) {
            return Some(with(&[Condition::Outranked])).filter(are_needed).map(Self::Outranked);
        }
        let locked_out: ReplicaSet = with(&[Condition::LockedOut, Condition::Rejoining]);
        if are_needed(&locked_out) {
            return Some(Self::KeysLost(locked_out));
        }
        // A member that is locked out cannot help, because it needs a quorum to return.
        let rolled_back = with(&[Condition::RolledBack]);
        if are_needed(&rolled_back.union(locked_out)) {
            return Some(Self::DatabasesLost(rolled_back.union(locked_out)));
        }
        let common = COMMON.iter().map(|(it, _)| (*it, with(&[*it]))).find(|(_, set)| are_needed(set));
        Some(common.map_or(Self::Mixed(locked_out), |(condition, set)| Self::Common(condition, set)))
    }

    pub fn problem(self, committee: &Committee) -> Problem {
        const REPAIR: &str = "repair each of them, starting with `torrens operator recover` on its machine. If they have \
                              moved, run `torrens trust refresh --from HOST:PORT`. If their keys are lost, found a \
                              successor before the signatures expire (docs/on-call/successor.md)";
        let (replicas, what, remedy) = match self {
            Self::KeysLost(set) => (
                set,
                format!("{} are locked out", listed(set)),
                "nobody can approve a rejoin. Each of them needs a backup of the current epoch, which `torrens operator \
                 recover` restores. Without those, keep the other replicas running, and found a successor before the \
                 signatures expire (docs/on-call/successor.md)",
            ),
            Self::DatabasesLost(set) => (
                set,
                format!("{} have lost data or were restored at the same time", listed(set)),
                "this needs a forced recovery. Start every replica, and have each operator run `torrens operator recover`, \
                 which shows what may be lost",
            ),
            Self::Common(Condition::Unreachable, _) => {
                (ReplicaSet::EMPTY, "too many replicas are unreachable".into(), REPAIR)
            }
            Self::Common(condition, set) => {
                let predicate = COMMON.iter().find(|(it, _)| *it == condition).map_or("are not ready", |it| it.1);
                (set, format!("{} {predicate}", listed(set)), condition.remedy())
            }
            Self::Outranked(set) => (
                set,
                format!("clients ignore {}, because a lost recovery decision has a higher epoch", listed(set)),
                Condition::Outranked.remedy(),
            ),
            Self::Mixed(set) => (set, "too many replicas are out of service".into(), REPAIR),
        };
        let what = format!("{what} (tolerated: {committee}): there is no quorum");
        Problem { replicas, ..Problem::new(Rank::Quorum, None, what, remedy) }
    }
}

/// The conditions that can strike many replicas at once, each with its predicate.
const COMMON: [(Condition, &str); 5] = [
    (Condition::Halted, "have halted"),
    (Condition::HistoryConflict, "have conflicting histories"),
    (Condition::ClockUnconfirmed, "were off for a long time, or their clocks are far ahead"),
    (Condition::DiskFull, "have full disks"),
    (Condition::Unreachable, "are unreachable"),
];

#[cfg(test)]
mod tests {
    use super::Condition::{Halted, LockedOut, Outranked, Ready, Rejoining, RolledBack, Starting, Unreachable};
    use super::*;

    #[test]
    fn the_reason_counts_only_if_no_condition_is_stated() {
        for (stated, expected) in
            [(None, Halted), (Some("locked-out"), LockedOut), (Some("ready"), Starting), (Some("unknown"), Starting)]
        {
            let body = serde_json::json!({ "condition": stated, "detail": "see TorrensHalted" });
            assert_eq!(Condition::of_problem(body.to_string().as_bytes()), expected, "{stated:?}");
        }
    }

    #[test]
    fn only_a_loss_that_no_restart_repairs_needs_a_forced_recovery_or_a_successor() {
        let (first, both) = (ReplicaSet::first(1), ReplicaSet::first(2));
        let cases = [
            ([LockedOut, Starting], None),
            ([LockedOut, Rejoining], Some(Outage::KeysLost(both))),
            ([LockedOut, Unreachable], Some(Outage::Mixed(first))),
            ([RolledBack, Unreachable], Some(Outage::Mixed(ReplicaSet::EMPTY))),
            ([RolledBack, RolledBack], Some(Outage::DatabasesLost(both))),
            ([RolledBack, LockedOut], Some(Outage::DatabasesLost(both))),
            ([Outranked, Unreachable], None),
            ([Outranked, Outranked], Some(Outage::Outranked(both))),
            ([Halted, Halted], Some(Outage::Common(Halted, both))),
        ];
        for (conditions, expected) in cases {
            let condition = |id: ReplicaId| conditions.get(id.index()).copied().unwrap_or(Ready);
            assert_eq!(Outage::of(&Committee::new(4).unwrap(), condition), expected, "{conditions:?}");
        }
    }
}
