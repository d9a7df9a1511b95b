//! The part of `torrens status` for the operator of this machine's replica.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::sections::Section;
use crate::cli::local_time;
use crate::cli::operators::setup::relocation::Move;
use crate::cli::support::cluster::ClusterArgs;
use crate::cli::support::local_replica::route_locally;
use crate::cli::support::output::{Failure, date, table};
use crate::cli::support::packaged;
use crate::cli::support::views::agenda::{Agenda, Task};
use crate::limits::SHARE_REFRESH_AGE;
use torrens_client::diagnosis::Trouble;
use torrens_client::internal::{Intent, Problem};
use torrens_client::report::proposals::ConfigurationReport;
use torrens_client::shell::shell_word;
use torrens_client::{Client, Cluster};
use torrens_core::committee::ReplicaId;
use torrens_server::internal::checks::{Item, Operator, Standing};
use torrens_server::node::ceremony::cluster_file;

const KEY: &str = "operator_checks";

#[derive(Debug, clap::Args)]
#[group(skip)]
pub(super) struct Args {
    /// Also report what waits for the operator of the replica in this directory [default: the packaged replica]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
}

impl Args {
    pub fn client(&self, cluster: &ClusterArgs) -> Result<Client, Failure> {
        self.dir.as_deref().map_or_else(|| cluster.client(), |dir| client_of(dir, cluster))
    }

    /// Adds this operator's tasks to `agenda`. Returns `None` if this machine has no member.
    pub async fn section(
        &self,
        client: &Client,
        settings: &ConfigurationReport,
        agenda: &mut Agenda,
    ) -> Option<Section> {
        let dir = self.dir.clone().or_else(|| packaged::replica_of(client.cluster().network))?;
        read(&dir, client, settings, agenda).await.unwrap_or_else(|error| {
            let what = format!("what waits for this operator is unknown: {error:#}");
            let trouble = Trouble { replica: None, what, remedy: "run `torrens operator recover` as root".into() };
            Some(Section {
                key: KEY,
                json: Value::Null,
                text: String::new(),
                troubles: vec![Problem::warning(trouble, None)],
            })
        })
    }
}

/// A client for the cluster of the replica in `dir`.
pub(in crate::cli) fn client_of(dir: &Path, cluster: &ClusterArgs) -> Result<Client, Failure> {
    if cluster_file(dir).try_exists().is_ok_and(|exists| !exists) {
        let dir = shell_word(&dir.to_string_lossy());
        return Err(Failure::Usage(format!(
            "{dir} has no cluster.toml. If the replica has lost its files, run `torrens operator recover --dir {dir}`"
        )));
    }
    let mut cluster = cluster.clone();
    cluster.default_to(torrens_server::internal::trusted_file(dir));
    let client = cluster.client()?;
    if Cluster::load(&cluster_file(dir))?.network != client.cluster().network {
        let file = cluster.file()?;
        return Err(Failure::Usage(format!("{} and {} belong to different clusters", dir.display(), file.display())));
    }
    route_locally(&client, dir);
    Ok(client)
}

async fn read(
    dir: &Path,
    client: &Client,
    settings: &ConfigurationReport,
    agenda: &mut Agenda,
) -> anyhow::Result<Option<Section>> {
    let keys = packaged::keys(None, dir).unwrap_or(dir);
    let Some(operator) = Operator::read(dir, keys, client, settings).await? else {
        agenda.tasks.extend(super::departure::tasks(dir, keys, client, agenda.needs_former_members).await?);
        return Ok(None);
    };
    agenda.personalize(&client.proposals_awaiting(&operator.member).await?);

    let (standings, mut troubles) = (operator.standings(), Vec::new());
    let replica = Some(ReplicaId(operator.member.id));
    for standing @ Standing { item, failure, .. } in &standings {
        let action = format!("run {}", operator.remedy(*item));
        let risk = (*item == Item::Backup).then(|| operator.backup_risk()).flatten();
        let remedy = match &risk {
            Some(_) if packaged::is_replica_dir(dir) => {
                format!("run `torrens operator recover --backups DIR` with another disk. For a mirror, {action}")
            }
            Some(_) => format!("keep or mirror the backups elsewhere, and {action}"),
            None => format!("correct that, and {action}"),
        };
        // A new share passes its check only after the resharing is recorded.
        let intent = matches!(item, Item::RootShare(_)).then(|| Intent::propose("root-reshared"));
        if let Some(failure) = failure {
            let what = format!("needs attention: {failure}");
            troubles.push(Problem::warning(Trouble { replica, what, remedy }, intent));
        } else if let Some(risk) = risk {
            let what = format!("has no backup that would survive the loss of its disk: {risk}");
            troubles.push(Problem::warning(Trouble { replica, what, remedy }, intent));
        } else if standing.is_due(local_time()) {
            let is_stale = *item == Item::KeyCopy && standing.proved.is_some() && standing.until.is_none();
            let state = if is_stale { "has superseded shares" } else { "is due for a check" };
            let checks_copy = matches!(item, Item::KeyCopy | Item::Backup) && operator.renewal(*item).is_none();
            let intent = checks_copy.then_some(Intent::CheckCopy).or(intent);
            agenda.tasks.push(Task { what: format!("your {item} {state}"), action, intent, records: Vec::new() });
        }
    }
    let published = client.cluster().replicas.get(usize::from(operator.member.id));
    if let Some(proposal) = published.and_then(|it| Some(Move::pending(dir, it)?.proposal(it.id))) {
        let what = "has moved, but the others still use its old address".into();
        // The address comes from a file that the replica can write.
        let remedy = format!("run `{proposal}` if that address is yours");
        agenda.moved = Some(Trouble { replica, what, remedy });
    }
    if let Some(made) = operator.shares_made().filter(|made| made.later_by(SHARE_REFRESH_AGE.as_secs()) < local_time())
    {
        let what = format!("the key shares date from {}, so all break-ins since then add up", date(made));
        let action = "any operator runs `torrens proposal new refresh`".into();
        agenda.tasks.push(Task { intent: Some(Intent::propose("refresh")), ..Task::new(what, action) });
    }
    let next = standings.iter().filter_map(|it| it.until).filter(|until| *until > local_time()).min();
    agenda.add(next, "`torrens operator check` is due");
    let text = format!("\nYour secrets and backups:\n{}", text(&standings));
    Ok(Some(Section { key: KEY, json: to_json(&standings), text, troubles }))
}

fn verdict(standing: &Standing) -> &'static str {
    match standing {
        Standing { failure: Some(_), .. } => "failed",
        Standing { is_held: false, .. } => "unknown",
        _ if standing.is_due(local_time()) => "due",
        _ => "ok",
    }
}

pub(in crate::cli) fn text(standings: &[Standing]) -> String {
    let row = |it: &Standing| [verdict(it).into(), it.item.to_string(), it.proved.map_or("never".into(), date)];
    table(["result", "item", "last proved"], standings.iter().map(row))
}

pub(in crate::cli) fn to_json(standings: &[Standing]) -> Value {
    let entry = |it: &Standing| {
        (it.item.id(), json!({ "result": verdict(it), "proved": it.proved, "until": it.until, "failure": it.failure }))
    };
    Value::Object(standings.iter().map(entry).collect())
}
