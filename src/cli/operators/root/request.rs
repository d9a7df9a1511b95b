//! `torrens root request`

use std::path::PathBuf;

use super::members::Participants;
use super::show;
use crate::cli::local_time;
use crate::cli::support::cluster::ClusterArgs;
use crate::cli::support::output::{Failure, Report};
use torrens_client::Client;
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};
use torrens_core::limits::MAX_REPLICAS;
use torrens_core::time::Timestamp;
use torrens_registry::ca::Algorithm;
use torrens_registry::ca::root::certifiable_zones;
use torrens_registry::directory::rules::WITH_ECDSA;
use torrens_registry::governance::authorities::{AuthoritySet, Root, outermost};
use torrens_server::root::{Constraints, Exchange, Request, Task};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A signing request contains the issuing CA certificates that proposals have asked for, and always the root's next CRL.
A holder's ID is the seat that it had when its share was made; `torrens root holder` shows it.

Examples:
  torrens root request signing --signers 0,1,3
  torrens root request new-root --new-root
  torrens root request handover --reshare --dealers 0,2")]
pub struct Args {
    /// New directory for the request and the holders' messages
    #[arg(value_name = "DIRECTORY")]
    directory: PathBuf,
    /// Number of the root, as in `torrens status` [default: the only one, or the only one with documents to sign]
    #[arg(long, value_name = "NUMBER")]
    root: Option<u32>,
    /// IDs of the holders that will sign. An ECDSA root needs at least 2f + 1, and all must take part [default
    /// for an RSA root: any f + 1]
    #[arg(long, value_name = "ID,...", value_delimiter = ',')]
    signers: Vec<u8>,
    /// Ask all members to generate a new root for the cluster's current zones and prefixes
    #[arg(long, conflicts_with_all = ["root", "signers"])]
    new_root: bool,
    /// Ask holders of an ECDSA root to give new shares of it to the cluster's current members
    #[arg(long, requires = "dealers", conflicts_with_all = ["new_root", "signers"])]
    reshare: bool,
    /// IDs of the holders that will reshare the root: exactly f + 1 of them
    #[arg(long, value_name = "ID,...", value_delimiter = ',', requires = "reshare")]
    dealers: Vec<u8>,
    /// Accept signers or dealers that the cluster does not know as members, such as a former member who takes part
    #[arg(long, conflicts_with = "new_root")]
    any_holders: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let (client, now) = (self.cluster.client()?, local_time());
        let set = authorities(&client).await?;
        let (task, command) = if self.new_root {
            (generation_task(&client).await?, "`torrens root generate`")
        } else if self.reshare {
            let (root, dealers) =
                (choose_root(&set, self.root)?, choose_holders("--dealers", MAX_REPLICAS, &self.dealers)?);
            let command = "`torrens root receive` (each member) or `torrens root reshare` (each dealer)";
            (resharing_task(&client, root, dealers).await?, command)
        } else {
            let root = choose_root(&set, self.root)?;
            let algorithm = root.authority().map_err(|error| Failure::Usage(error.to_string()))?.algorithm();
            client.refresh().await?;
            // An RSA root stays with the founders. An ECDSA root may have been shared in any epoch.
            // A post-quantum cluster file may list later members.
            let is_founders = client.epoch() == 0 || algorithm == Algorithm::Rsa && !client.anchor().is_post_quantum();
            let holders = is_founders.then(|| &client.anchor().committee);
            let signers = choose_signers(holders, algorithm, &self.signers)?;
            (signing_task(&set, root, signers, now)?, "`torrens root sign`")
        };
        let participants = Participants::of(&client, &set, &task).await;
        let has_chosen = !self.signers.is_empty() || !self.dealers.is_empty();
        if let Some(participants) = participants.as_ref().filter(|_| has_chosen && !self.any_holders) {
            participants.require_members()?;
        }
        let version = client.status().await?.cluster.body.rules;
        let request = Request::new(client.cluster().network, now, task).for_protocol(version);
        let exchange = Exchange::create(&self.directory, request)?;
        let (mut report, directory) = (show::describe(&exchange), self.directory.display());
        report.text.extend(participants.as_ref().map(Participants::text));
        report.text += &format!(
            "\nPass {directory} to the holders. Each runs `torrens root show {directory} --check`, then \
             {command} offline.\n"
        );
        Ok(report)
    }
}

/// The cluster's proven CA certificates.
pub(super) async fn authorities(client: &Client) -> Result<AuthoritySet, Failure> {
    let set = client.authorities_from_quorum().await?.body;
    if set.revision == 0 {
        return Err(Failure::Usage(format!(
            "CA renewal requires protocol version {WITH_ECDSA}: activate it first with `torrens network upgrade`"
        )));
    }
    Ok(set)
}

pub(super) fn signing_task(
    set: &AuthoritySet,
    root: &Root,
    signers: Vec<ReplicaId>,
    now: Timestamp,
) -> Result<Task, Failure> {
    let documents = set.to_sign(root.number, now).map_err(Failure::Usage)?;
    let documents = documents.into_iter().map(|document| document.tbs).collect();
    Ok(Task::Sign { root: root.certificate.der.clone(), signers, documents })
}

pub(super) async fn generation_task(client: &Client) -> Result<Task, Failure> {
    client.refresh().await?;
    let cluster = client.cluster();
    let zones = certifiable_zones(&cluster.zones.iter().map(|zone| zone.name.clone()).collect::<Vec<_>>());
    let ranges = outermost(client.prefix_zones().await?.iter().map(|zone| zone.addresses).collect());
    Ok(Task::Generate { committee: cluster.committee.clone(), zones: Constraints { zones, ranges }.into_names() })
}

pub(super) async fn resharing_task(client: &Client, root: &Root, dealers: Vec<ReplicaId>) -> Result<Task, Failure> {
    client.refresh().await?;
    Ok(Task::Reshare { root: root.certificate.der.clone(), dealers, committee: client.cluster().committee.clone() })
}

fn choose_root(set: &AuthoritySet, number: Option<u32>) -> Result<&Root, Failure> {
    let trusted: Vec<&Root> = set.trusted_roots().filter(|root| !set.is_outside(root.number)).collect();
    if number.map_or(trusted.is_empty(), |number| set.is_outside(number)) {
        let advice = "the members sign nothing with an outside root: see `torrens proposal new issuer-csr --help`";
        return Err(Failure::Usage(advice.into()));
    }
    let has_work = |root: &&Root| {
        let mut requests = set.issuers.iter().flat_map(|issuer| &issuer.requests);
        set.is_crl_outdated(root) || requests.any(|request| request.root == root.number)
    };
    let candidates: Vec<&Root> = match number {
        Some(number) => return set.root(number).ok_or_else(|| Failure::Usage(format!("there is no root {number}"))),
        None if trusted.len() == 1 => trusted.clone(),
        None => trusted.iter().copied().filter(has_work).collect(),
    };
    match candidates[..] {
        [root] => Ok(root),
        _ => {
            let numbers: Vec<String> = trusted.iter().map(|root| root.number.to_string()).collect();
            Err(Failure::Usage(format!(
                "the cluster has roots {}, and each needs its own request: choose one with --root",
                numbers.join(", ")
            )))
        }
    }
}

/// Sorts the IDs of this option, which must be below `count`.
fn choose_holders(option: &str, count: usize, ids: &[u8]) -> Result<Vec<ReplicaId>, Failure> {
    match ids.iter().find(|&&id| usize::from(id) >= count) {
        Some(id) => Err(Failure::Usage(format!("{option}: the root has no holder {id}"))),
        None => Ok(ids.iter().copied().map(ReplicaId).collect::<ReplicaSet>().iter().collect()),
    }
}

/// `holders` is the committee among which the root is shared. If that is unknown, `torrens root sign` checks the choice.
fn choose_signers(holders: Option<&Committee>, algorithm: Algorithm, ids: &[u8]) -> Result<Vec<ReplicaId>, Failure> {
    let signers = choose_holders("--signers", holders.map_or(MAX_REPLICAS, Committee::len), ids)?;
    let faults = holders.map_or(1, Committee::faults);
    let needed = match (algorithm, holders) {
        (Algorithm::Rsa, Some(holders)) if ids.is_empty() => return Ok(holders.ids().collect()),
        (Algorithm::Rsa, _) => faults + 1,
        (Algorithm::P256, _) => 2 * faults + 1,
    };
    if signers.len() < needed {
        let example: Vec<String> = (0..needed).map(|id| id.to_string()).collect();
        let bound = if holders.is_some() { "" } else { "at least " };
        return Err(Failure::Usage(format!(
            "this {algorithm} root needs {bound}{needed} holders: name those who will sign, as in --signers {}",
            example.join(",")
        )));
    }
    Ok(signers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_p256_root_needs_named_signers() {
        let choose = |algorithm, ids: &[u8]| match choose_signers(Committee::new(4).ok().as_ref(), algorithm, ids) {
            Ok(signers) => torrens_server::root::list(&signers),
            Err(failure) => format!("{failure:?}"),
        };
        assert_eq!(choose(Algorithm::P256, &[3, 0, 1]), "replica-0, replica-1, replica-3");
        assert_eq!(choose(Algorithm::Rsa, &[]), "replica-0, replica-1, replica-2, replica-3");
        assert!(choose(Algorithm::P256, &[]).contains("--signers 0,1,2"));
        assert!(choose(Algorithm::P256, &[0, 1, 1]).contains("needs 3 holders"));
        assert!(choose(Algorithm::Rsa, &[2]).contains("needs 2 holders"));
        assert!(choose(Algorithm::P256, &[0, 1, 4]).contains("no holder 4"));
    }

    #[test]
    fn after_an_epoch_change_any_possible_holders_can_be_named() {
        let choose = |ids: &[u8]| choose_signers(None, Algorithm::P256, ids).map_err(|failure| format!("{failure:?}"));
        assert_eq!(choose(&[6, 0, 5]).unwrap(), [0, 5, 6].map(ReplicaId));
        assert!(choose(&[0, 6]).unwrap_err().contains("at least 3 holders"));
        assert!(choose(&[0, 1, 200]).unwrap_err().contains("no holder 200"));
    }
}
