//! What `torrens status` tells the operator of a replica that has left the cluster.

use std::path::Path;

use crate::cli::support::views::agenda::Task;
use torrens_client::{Client, Cluster};
use torrens_server::config::ReplicaConfig;
use torrens_server::node::ceremony::cluster_file;

/// Empty unless the replica in `dir` is known to have been a member. `keys` is the directory of its `secrets.key`.
pub(super) async fn tasks(dir: &Path, keys: &Path, client: &Client, is_delegated: bool) -> anyhow::Result<Vec<Task>> {
    let id = ReplicaConfig::read(&dir.join("replica.toml"))?.id;
    let Some(proven) = client.configuration() else { return Ok(Vec::new()) };
    let configuration = proven.configuration();
    let has_just_left = configuration.former.iter().any(|member| member.peer_id == id);
    // Any other unknown replica may be a newcomer whose admission was abandoned, and who needs its secrets to retry.
    let is_founder = || Cluster::load(&cluster_file(dir)).is_ok_and(|founders| founders.committee.contains(id));
    let is_former_founder = configuration.peer(id).is_none() && is_founder();
    if !has_just_left && !is_former_founder {
        return Ok(Vec::new());
    }
    if has_just_left && !client.has_signed_in(configuration.epoch).await {
        let action = format!("keep it running until epoch {} has signed a state root", configuration.epoch);
        return Ok(vec![Task::new("this replica is leaving the cluster".into(), action)]);
    }
    if is_delegated {
        let action = "keep it running until no delegation leads to it, also in caches".into();
        return Ok(vec![Task::new("this replica is leaving the cluster".into(), action)]);
    }
    Ok(vec![
        Task {
            what: "this replica has left the cluster, but old key shares can still sign".into(),
            action: format!(
                "stop it, and erase {}, every copy of that file, all backups, and everything in {} except a root share \
                 (docs/operators/membership.md)",
                keys.join("secrets.key").display(),
                dir.display()
            ),
            intent: None,
            records: Vec::new(),
        },
        // The cluster cannot see whether the members have tested their new shares.
        Task {
            what: "the members may still need your root share, if you hold one".into(),
            action: "erase every copy of it only after they confirm that the root was reshared or replaced".into(),
            intent: None,
            records: Vec::new(),
        },
    ])
}
