//! Relates a root's holder IDs to the current members. An ID is an earlier seat, which another member may have by now.

use std::collections::BTreeMap;

use super::holder_list;
use crate::cli::support::output::Failure;
use torrens_client::Client;
use torrens_core::committee::ReplicaId;
use torrens_registry::governance::authorities::AuthoritySet;
use torrens_server::root::Task;

/// The holders that a request names.
pub(super) struct Participants {
    ids: Vec<ReplicaId>,
    /// The names of all holders that are members.
    members: BTreeMap<ReplicaId, String>,
}

impl Participants {
    /// Returns `None` if the task needs no share, or the cluster does not know the holders' IDs.
    pub async fn of(client: &Client, set: &AuthoritySet, task: &Task) -> Option<Self> {
        let (Task::Sign { root, signers: ids, .. } | Task::Reshare { root, dealers: ids, .. }) = task else {
            return None;
        };
        let root = set.root_of(root)?.number;
        let (holders, names) = tokio::join!(client.root_holders(), client.member_names());
        let seats = holders.iter().find(|holders| holders.root == root)?.by_id()?;
        let members = seats.into_iter().map(|(id, seat)| (id, names.annotate(&seat.to_string()))).collect();
        Some(Self { ids: ids.clone(), members })
    }

    pub fn text(&self) -> String {
        let line = |id: &ReplicaId| {
            format!("Holder {} is {}.\n", id.0, self.members.get(id).map_or("not a member", String::as_str))
        };
        format!("\n{}", self.ids.iter().map(line).collect::<String>())
    }

    pub fn require_members(&self) -> Result<(), Failure> {
        let absent: Vec<ReplicaId> = self.ids.iter().copied().filter(|id| !self.members.contains_key(id)).collect();
        if absent.is_empty() {
            return Ok(());
        }
        let members: String = self.members.iter().map(|(id, name)| format!("\n  holder {} is {name}", id.0)).collect();
        Err(Failure::Usage(format!(
            "no current member has the share of {}. If a former member will take part, or a resharing is not recorded \
             yet, add --any-holders{members}",
            holder_list(&absent)
        )))
    }
}
