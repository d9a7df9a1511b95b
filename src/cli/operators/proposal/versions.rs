//! Checks a change against the active protocol version, and an upgrade against the replicas' releases.

use crate::cli::support::output::Failure;
use torrens_client::Client;
use torrens_core::committee::{Committee, ReplicaSet};
use torrens_registry::directory::rules::{WITH_APPROVAL_KEY_PROOFS, WITH_PROPOSALS};
use torrens_registry::governance::Change;

#[derive(Debug, clap::Args)]
pub(super) struct VersionCheck {
    /// For an upgrade: ID of a replica that may lack the version; may be repeated. It stops until it is upgraded
    #[arg(long, value_name = "I")]
    pub leave_behind: Vec<u8>,
}

/// Checks that the cluster can execute the change, and is not known to stop a replica outside `leave_behind`.
pub(super) async fn check(client: &Client, change: &Change, leave_behind: &[u8]) -> Result<(), Failure> {
    if let Change::Upgrade(upgrade) = change {
        Releases::read(client, upgrade.version).await?.check_proposal(leave_behind)?;
    }
    if matches!(change, Change::ApprovalKey(_)) && client.active_version().await? < WITH_APPROVAL_KEY_PROOFS {
        eprintln!(
            "warning: before protocol version {WITH_APPROVAL_KEY_PROOFS}, the old key becomes invalid at once. Sign with \
             the new key before another member changes its own"
        );
    }
    require(client, change.since_version(), &format!("this `{}` proposal", change.kind())).await
}

/// Fails unless `version` is active. Replicas would answer "retry later" until the timeout.
pub(super) async fn require(client: &Client, version: u16, what: &str) -> Result<(), Failure> {
    if version <= WITH_PROPOSALS {
        return Ok(());
    }
    match client.active_version().await? {
        active if active >= version => Ok(()),
        active => Err(Failure::Usage(format!(
            "{what} needs protocol version {version}, and version {active} is active: install the current release on \
             every replica, and run `torrens proposal new upgrade` first"
        ))),
    }
}

/// Returns the replicas that activating `version` would stop, if `leave_behind` lists them all and a quorum remains.
pub(in crate::cli) async fn check_releases(
    client: &Client,
    version: u16,
    leave_behind: &[u8],
) -> Result<ReplicaSet, Failure> {
    Releases::read(client, version).await?.check(leave_behind)
}

/// What the replicas report about a protocol version. Those in neither set did not answer.
struct Releases {
    version: u16,
    committee: Committee,
    supporting: ReplicaSet,
    lacking: ReplicaSet,
}

impl Releases {
    async fn read(client: &Client, version: u16) -> Result<Self, Failure> {
        let (mut supporting, mut lacking) = (ReplicaSet::EMPTY, ReplicaSet::EMPTY);
        for (id, reply) in client.complete_status(client.status().await?).await.replicas {
            let Some(reply) = reply else { continue };
            let set = if reply.status.known_rules >= version { &mut supporting } else { &mut lacking };
            set.insert(id);
        }
        Ok(Self { version, committee: client.cluster().committee.clone(), supporting, lacking })
    }

    fn behind(&self) -> ReplicaSet {
        self.committee.everybody().difference(self.supporting)
    }

    /// Like any proposal, an upgrade passes while a replica is down. Only one that reports an older release stops it.
    fn check_proposal(&self, leave_behind: &[u8]) -> Result<(), Failure> {
        if !self.lacking.is_empty() {
            return self.check(leave_behind).map(drop);
        }
        for id in self.behind().iter().filter(|id| !leave_behind.contains(&id.0)) {
            let version = self.version;
            eprintln!(
                "warning: {id} is unreachable. If it lacks protocol version {version}, it stops until it is upgraded"
            );
        }
        Ok(())
    }

    fn check(&self, leave_behind: &[u8]) -> Result<ReplicaSet, Failure> {
        let (version, behind) = (self.version, self.behind());
        let problem = |replicas: ReplicaSet| {
            let names: Vec<String> = replicas.iter().map(|id| id.to_string()).collect();
            format!("these replicas are unreachable or do not support protocol version {version}: {}", names.join(", "))
        };
        if !self.committee.is_quorum(self.supporting) {
            return Err(Failure::Usage(format!("the upgrade would leave no quorum; {}", problem(behind))));
        }
        let unlisted: ReplicaSet = behind.iter().filter(|id| !leave_behind.contains(&id.0)).collect();
        if !unlisted.is_empty() {
            return Err(Failure::Usage(format!(
                "{}. Upgrade them first, or list them with --leave-behind; they then stop until they are upgraded",
                problem(unlisted)
            )));
        }
        Ok(behind)
    }
}
