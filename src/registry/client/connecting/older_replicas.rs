//! Recovers typed data from the text that older replicas send in its place.
//!
//! Released clients look for the same phrases, so replicas must keep them while those clients are supported.

use crate::operating::health::condition::Condition;
use crate::operating::health::procedures::{CaGoal, Goal};
use crate::report::health::Finding;
use torrens_zone::name::Name;

const PHRASES: [(&str, Condition); 9] = [
    ("TorrensHalted", Condition::Halted),
    ("TorrensHistoryConflict", Condition::HistoryConflict),
    ("TorrensDiverged", Condition::Diverged),
    ("has requested to rejoin", Condition::Rejoining),
    ("locked out of epoch", Condition::LockedOut),
    ("lacks its current link key", Condition::LacksLinkKey),
    ("the disk is full", Condition::DiskFull),
    ("--confirm-date", Condition::ClockUnconfirmed),
    ("--skip-startup-check", Condition::RolledBack),
];

/// Classifies a replica's reason for not being ready.
pub(crate) fn condition(reason: &str) -> Condition {
    PHRASES.iter().find(|(phrase, _)| reason.contains(phrase)).map_or(Condition::Starting, |(_, condition)| *condition)
}

/// Adds the root's number, so that the same finding from two releases compares equal.
pub(crate) fn complete_finding(mut finding: Finding) -> Finding {
    if finding.kind == "root-holders" && finding.root.is_none() {
        finding.root = finding.subject.rsplit(' ').next().and_then(|number| number.parse().ok());
    }
    finding
}

/// The goal for an exposed key. Current replicas use these words too, because clients vote on them across releases.
pub(crate) fn goal_for_exposed(key: &str) -> Option<Goal> {
    let number = |prefix| key.strip_prefix(prefix)?.parse().ok();
    let issuer = number("the key of issuer ").map(CaGoal::DistrustIssuer);
    let zone = || Name::parse(key.strip_prefix("key ")?.split_once(" of ")?.1, None).ok().map(Goal::ZoneKey);
    issuer.or_else(|| number("the key of root ").map(CaGoal::ReplaceRoot)).map(Goal::Ca).or_else(zone)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_finding_about_a_root_is_equal_across_releases() {
        let older = Finding::new("root-holders", "key of root 2", "has too few holders", "reshare it");
        let newer = Finding { root: Some(2), ..older.clone() };
        assert_eq!(complete_finding(older), newer);
    }
}
