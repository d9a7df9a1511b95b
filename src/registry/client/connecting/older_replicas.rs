//! Recovers typed data from the text that older replicas send in its place.
//!
//! Released clients look for the same phrases, so replicas must keep them while those clients are supported.

mod history;

use crate::operating::health::condition::Condition;
use crate::report::health::Finding;
use torrens_registry::internal::{EpochReply, KeyOwner};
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

/// The commands in the remedies of findings, each with the kind of proposal that it leads to.
const COMMANDS: [(&str, &str); 4] = [
    ("proposal new confirm-ds", "confirm-ds"),
    ("proposal new refresh", "refresh"),
    ("proposal new root-reshared", "root-reshared"),
    ("root request DIR --new-root", "add-root"),
];

/// Replicas include this in a reason only because released clients classify by it.
pub(crate) const ROLLBACK_MARKER: &str = ", which replaces --skip-startup-check";

/// Classifies a replica's reason for not being ready.
pub(crate) fn condition(reason: &str) -> Condition {
    PHRASES.iter().find(|(phrase, _)| reason.contains(phrase)).map_or(Condition::Starting, |(_, condition)| *condition)
}

/// Adds the root's number and the kind of proposal, so that the same finding from two releases compares equal.
pub(crate) fn complete_finding(mut finding: Finding) -> Finding {
    if finding.kind == "root-holders" && finding.root.is_none() {
        finding.root = finding.subject.rsplit(' ').next().and_then(|number| number.parse().ok());
    }
    if finding.proposal.is_none() {
        let found = COMMANDS.into_iter().find(|(command, _)| finding.remedy.contains(command));
        finding.proposal = found.map(|(_, kind)| kind.to_owned());
    }
    finding
}

/// Adds the owners of the keys, so that replies from two releases count as the same vote.
pub(crate) fn complete_epoch(mut reply: EpochReply) -> EpochReply {
    if reply.key_owners.is_empty() {
        reply.key_owners = reply.report.keys.iter().map(|key| key_owner(&key.key)).collect();
    }
    reply
}

fn key_owner(key: &str) -> KeyOwner {
    let number = |prefix: &str| key.strip_prefix(prefix)?.parse::<u32>().ok();
    let zone = key.strip_prefix("key ").and_then(|rest| Name::parse(rest.split_once(" of ")?.1, None).ok());
    KeyOwner { zone, issuer: number("the key of issuer "), root: number("the key of root ") }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};

    #[test]
    fn a_description_counts_only_if_the_owner_of_the_key_is_not_stated() {
        let read = |body: &Value| complete_epoch(serde_json::from_value(body.clone()).unwrap());
        for (key, owner) in [
            ("the sealing key", json!({})),
            ("key 7 of example.", json!({ "zone": "example." })),
            ("the key of issuer 1", json!({ "issuer": 1 })),
            ("the key of root 2", json!({ "root": 2 })),
        ] {
            let mut body = json!({
                "epoch": 0, "structure": "", "members": [], "former": [], "stale_keys": [],
                "keys": [{ "key": key, "exposed": true }],
            });
            let older = read(&body);
            body["key_owners"] = json!([owner]);
            assert_eq!(read(&body), older);
            body["keys"][0]["key"] = "the key of root 9".into();
            assert_eq!(read(&body).key_owners, older.key_owners);
        }
    }

    #[test]
    fn a_finding_about_a_root_is_equal_across_releases() {
        let older =
            Finding::new("root-holders", "key of root 2", "has too few holders", "proposal new root-reshared 2");
        let newer = Finding { root: Some(2), proposal: Some("root-reshared".into()), ..older.clone() };
        assert_eq!(complete_finding(older), newer);
    }
}
