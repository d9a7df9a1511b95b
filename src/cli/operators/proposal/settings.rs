//! `torrens proposal settings`

use std::fmt::Write;

use serde_json::json;

use super::Connection;
use crate::cli::support::output::{Failure, Report, date, table};
use torrens_client::report::proposals::MemberReport;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::ed25519::PublicKey;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Kinds of approval key:
  online   the key in the replica's secrets.key
  offline  a key that was registered by proposal
  unknown  either; after an epoch change, only the founders' keys can be classified, from their signed cluster file

Example:
  torrens proposal settings --json | jq '.zones[].reserved_names'")]
pub struct Args {
    #[command(flatten)]
    connection: Connection,
}

impl Args {
    pub async fn run(mut self) -> Result<Report, Failure> {
        let (client, mut settings) = self.connection.open().await?;
        // The replicated state lacks the founders' names.
        let names = client.member_names().await;
        for member in settings.members.iter_mut().filter(|member| member.name.is_none()) {
            member.name = names.of_peer(ReplicaId(member.peer_id)).map(str::to_owned);
        }
        let file = client.anchor();
        let listed: Vec<PublicKey> = file.replicas.iter().map(|replica| replica.identity).collect();
        let row = |member: &MemberReport| match client.cluster().roster() {
            Some(roster) => {
                row(member, if roster.members.contains(&member.approval_key) { "online" } else { "offline" })
            }
            None => row(member, kind(member, settings.epoch, &listed, !file.signers.is_empty())),
        };
        let mut text =
            format!("registry key  {}\nCRL URLs      {}\n\n", settings.registry, settings.crl_urls.join(" "));
        text += &table(["replica", "name", "approval key", "kind"], settings.members.iter().map(row));
        for MemberReport { id, previous_approval_key, approval_key_signed, .. } in &settings.members {
            let pending = previous_approval_key.map(|key| format!("has never signed, so {key} is still valid"));
            let state = pending.or(approval_key_signed.map(|at| format!("last signed at {}", date(at))));
            text.extend(state.map(|state| format!("The key of replica {id} {state}.\n")));
        }
        if let Some(names) = &settings.member_names {
            let zones = names.following_zones.iter().map(|zone| format!("The NS records of {zone}"));
            let all = names.crl_urls_follow.then(|| "The CRL URLs".to_owned()).into_iter().chain(zones);
            text.extend(all.map(|what| format!("{what} follow the member list.\n")));
        }
        for zone in &settings.zones {
            let _ = writeln!(text, "\n{}", zone.zone);
            zone.records.iter().for_each(|record| text += &format!("  {record}\n"));
            if !zone.reserved_names.is_empty() {
                let _ = writeln!(text, "  reserved: {}", zone.reserved_names.join(" "));
            }
        }
        Ok(Report::accepted(text, json!(settings)))
    }
}

/// Whether the member approves with its first block key, which stays in `secrets.key` when the block key rotates.
///
/// The state does not keep that key. `listed` has the block keys in the cluster file. They are the founders' first ones
/// if the file is signed; an exported file has those of a later epoch.
fn kind(member: &MemberReport, epoch: u64, listed: &[PublicKey], is_signed: bool) -> &'static str {
    if member.approval_key == member.block_key || listed.contains(&member.approval_key) {
        "online"
    } else if epoch == 0 || (member.joined == 0 && is_signed) {
        "offline"
    } else {
        "unknown"
    }
}

fn row(member: &MemberReport, kind: &str) -> [String; 4] {
    [
        member.id.to_string(),
        member.name.clone().unwrap_or_else(|| "-".into()),
        member.approval_key.to_string(),
        kind.into(),
    ]
}

#[cfg(test)]
mod tests {
    use super::*;
    use torrens_core::crypto::ed25519::SecretKey;

    #[test]
    fn an_approval_key_is_offline_only_if_the_first_block_key_is_known_to_differ() {
        let [first, rotated, registered, link] = [1, 2, 3, 4].map(|seed| SecretKey::from_seed(&[seed; 32]).public());
        let member = |joined: u64, block_key: PublicKey, approval_key: PublicKey| -> MemberReport {
            serde_json::from_value(json!({
                "id": 0,
                "peer_id": 0,
                "joined": joined,
                "block_key": block_key.to_string(),
                "link_key": link.to_string(),
                "approval_key": approval_key.to_string(),
            }))
            .unwrap()
        };
        for is_signed in [false, true] {
            assert_eq!(kind(&member(0, first, first), 0, &[first], is_signed), "online");
            assert_eq!(kind(&member(0, first, registered), 0, &[first], is_signed), "offline");
            assert_eq!(kind(&member(0, rotated, first), 1, &[first], is_signed), "online", "after a refresh");
        }
        assert_eq!(kind(&member(0, rotated, registered), 1, &[first], true), "offline");
        assert_eq!(kind(&member(0, rotated, first), 1, &[rotated], false), "unknown", "with an exported file");
        assert_eq!(kind(&member(1, first, first), 1, &[], true), "online", "a newcomer");
        assert_eq!(kind(&member(1, rotated, first), 2, &[], true), "unknown", "a newcomer after a refresh");
    }
}
