//! `torrens status`

mod approval_keys;
pub(crate) mod authorities;
mod change;
mod delegations;
mod denial;
#[cfg(feature = "server")]
mod departure;
mod membership;
#[cfg(feature = "server")]
pub(crate) mod operator;
mod post_quantum;
pub(crate) mod prefixes;
pub(crate) mod proposals;
pub(crate) mod recoveries;
mod safeguards;
mod sections;
mod violations;
mod zone_keys;

use std::fmt::Write;

use serde_json::{Value, json};

use self::membership::Membership;
use super::delegation::guides;
use crate::cli::local_time;
use crate::cli::support::cluster::{ClusterArgs, title_name};
use crate::cli::support::output::{Failure, Report, date, table};
use crate::cli::support::views::agenda::Agenda;
use crate::cli::support::views::{checks, outage, problems};
use torrens_client::health::{Check, MemberNames};
use torrens_client::internal::{Problem, Procedures, Rank, Triage};
use torrens_client::liars::Lie;
use torrens_client::report::Misbehaviour;
use torrens_client::report::quota::ZoneQuotaReport;
use torrens_client::{Client, NotConfirmed, ReplicaWord, Status};
use torrens_core::committee::ReplicaId;
use torrens_order::round_in_epoch;
use torrens_zone::name::Name;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  torrens status --cluster cluster.toml
  torrens status --json | jq -e '.troubles == []'
  torrens status alice.names.example

Problems are listed cause first. On a replica, the report ends with what waits for its operator. For a public zone, the
command queries the parent and the other name servers, and prints the next step of the delegation.

DNSSEC signatures, the CA chain and CRLs are validated against the local clock. Replicas report their links, stalls, the
parents' DS records, hidden primaries and their TLS certificates. The exit code is 0 whenever a status was obtained, even
if it lists problems. If too few replicas answer, it is 3, and the output says what is wrong with each.")]
pub struct Args {
    /// Show the progress of this name's latest change on each replica
    #[arg(value_parser = title_name)]
    name: Option<Name>,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[cfg(feature = "server")]
    #[command(flatten)]
    replica: operator::Args,
    /// From now on, do not count the protocol violations reported so far as problems for this user
    #[arg(long, conflicts_with = "name")]
    acknowledge_violations: bool,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        #[cfg(feature = "server")]
        let client = self.replica.client(&self.cluster)?;
        #[cfg(not(feature = "server"))]
        let client = self.cluster.client()?;
        if let Some(name) = &self.name {
            return client.across_epochs(|_| change::report(&client, name)).await;
        }
        // All parts must use the same seats.
        client.across_epochs(|_| self.report(&client)).await
    }

    async fn report(&self, client: &Client) -> Result<Report, Failure> {
        let status = match outage::status_or_report(client).await {
            Ok(status) => status,
            Err(report) => return Ok(report),
        };
        let expected = client.cluster().network;
        if status.cluster.body.network != expected {
            return Err(Failure::Usage(format!(
                "{}: the replicas belong to cluster {}, not the one in this file",
                self.cluster.file()?.display(),
                status.cluster.body.network
            )));
        }
        let version = status.cluster.body.rules;
        let surroundings = async {
            let settings = client.settings().await?;
            let guides = match &settings {
                Some(settings) => Box::pin(guides(client, settings)).await?,
                None => Vec::new(),
            };
            Ok::<_, NotConfirmed>((settings, guides))
        };
        let survey = async {
            let survey = client.survey().await;
            let names = client.names_in(&survey);
            (tokio::join!(sections::all(client, &names), Membership::read(client, &names)), survey, names)
        };
        let health = async {
            let status = client.complete_status(status).await;
            (client.health_checks(&status).await, status)
        };
        let ((mut checks, status), departed, quotas, surroundings, mut procedures, (read, survey, names)) = tokio::join!(
            health,
            client.departed_members(),
            client.zone_quotas(),
            surroundings,
            Procedures::read(client, version),
            survey
        );
        let ((mut sections, unread), membership) = read;
        let errors = [
            departed.as_ref().err(),
            surroundings.as_ref().err(),
            procedures.as_ref().err(),
            membership.as_ref().err(),
        ];
        let unread = unread.or_else(|| errors.into_iter().flatten().next().cloned());
        let ((settings, guides), mut agenda) = (surroundings.unwrap_or_default(), Agenda::default());
        checks.extend(survey.findings(None).into_iter().chain(departed.unwrap_or_default()));
        delegations::take_over(&guides, &mut checks, procedures.as_mut().ok());
        agenda.needs_former_members = unread.is_some() || delegations::may_lead_to_former(&guides, &checks);
        let membership = membership.ok().flatten();
        let epoch = membership.as_ref().map_or(client.epoch(), Membership::epoch);
        sections.splice(..0, membership.map(|it| it.section(agenda.needs_former_members)));
        agenda.add_decision(client, &survey).await;
        if let Ok(procedures) = &procedures {
            checks.extend_from_slice(&procedures.exposed);
            checks.iter_mut().for_each(|check| procedures.advise(check));
        }
        // The status matters most when reads fail, so it is shown without the quotas then.
        let quotas = quotas.unwrap_or_default();
        let unacknowledged = violations::without_acknowledged(client, &status, self.acknowledge_violations)?;
        let mut found = unacknowledged.problems(Some(&survey), client.cluster(), local_time());
        found.extend(checks.iter().filter(|check| !check.repeats_readiness(&survey)).filter_map(Check::problem));
        agenda.add_expiries(&checks, &survey, &found);
        if let Some(settings) = &settings {
            sections.push(delegations::section(client, settings, version, &guides, &mut agenda));
            sections.push(approval_keys::section(settings, &names));
            sections.push(post_quantum::section(client, settings, version, procedures.as_ref().ok(), &mut agenda));
            #[cfg(feature = "server")]
            sections.extend(self.replica.section(client, settings, &mut agenda).await);
        }
        found.extend(sections.iter().flat_map(|section| section.troubles.clone()));
        found.extend(unread.map(|error| Problem::ranked(Rank::Symptom, sections::incomplete(&error))));
        if let Some(moved) = agenda.moved.take() {
            problems::explain_by_move(&mut found, moved);
        }
        if let Ok(procedures) = &procedures {
            agenda.add_procedures(procedures, &mut found);
        }
        let triage = Triage::of(found);
        let text = problems::headline(&triage, &names)
            + &text(&status, &quotas, &post_quantum::fingerprint_in_use(client), &names)
            + &sections.iter().map(|section| section.text.as_str()).collect::<String>()
            + &names.annotate(&checks::text(&checks))
            + &names.annotate(&lies(client))
            + &problems::conclusion(&triage, &agenda, &names);
        let mut json = to_json(&status, &checks, &names);
        problems::add_json(&mut json, &triage, &agenda, &names);
        json["quotas"] = json!(quotas);
        for section in sections {
            json[section.key] = section.json;
        }
        json["epoch"] = epoch.into();
        Ok(Report::accepted(text, json))
    }
}

fn text(status: &Status, quotas: &[ZoneQuotaReport], fingerprint: &str, names: &MemberNames) -> String {
    let agreed = &status.cluster;
    let (height, time) = (agreed.height, date(agreed.agreed_time));
    let mut text = format!("cluster {fingerprint}, height {height}, consensus time {time}\n\n");
    let zones = &agreed.body.zones;
    let rows = zones.iter().map(|zone| [zone.zone.to_string(), zone.serial.to_string(), zone.names.to_string()]);
    text += &table(["zone", "serial", "names"], rows);
    if zones.is_empty() {
        text += "No zone is signed yet.\n";
    }
    let terms = zones.iter().filter_map(|zone| Some((&zone.zone, zone.terms.as_ref()?)));
    for (zone, terms) in terms.filter(|(_, terms)| terms.is_said()) {
        let _ = writeln!(text, "\nSigning and registration policy of {zone}:");
        terms.lines().for_each(|line| text += &format!("  {line}\n"));
    }
    if !quotas.is_empty() {
        text += "\nQuota per title:\n";
    }
    for ZoneQuotaReport { zone, quota, announced, .. } in quotas {
        let next = announced.map(|next| format!("; from {} on: {}", date(next.from), next.quota)).unwrap_or_default();
        let _ = writeln!(text, "  {zone} {quota}{next}");
    }
    text += "\nReplicas (self-reported):\n";
    let header = ["replica", "zones", "height", "round", "peers", "to sign", "version", "newest protocol"];
    let label = |seat: ReplicaId| names.annotate(&seat.to_string());
    text += &table(header, status.replicas.iter().map(|(id, word)| row(label(*id), word.as_ref())));
    text += &names.annotate(&jobs(status));
    text += &misbehaviour(status, label);
    text
}

/// Who lied to this user.
fn lies(client: &Client) -> String {
    let liars = client.liars();
    let kept = liars.file().map_or_else(String::new, |file| format!(" The evidence is in {}.", file.display()));
    let line = |lie: Lie| {
        let seat = client.seat_of(ReplicaId(lie.replica))?;
        Some(format!("\n{seat} sent an invalid reply ({}) and is now queried last.{kept}\n", lie.what))
    };
    liars.all().into_iter().filter_map(line).collect()
}

/// What takes replicas long.
fn jobs(status: &Status) -> String {
    let words = status.replicas.iter().filter_map(|(id, word)| Some((id, word.as_ref()?)));
    let jobs = words.flat_map(|(id, word)| word.status.jobs.iter().map(move |job| format!("{id} is {job}\n")));
    let jobs: String = jobs.collect();
    if jobs.is_empty() { jobs } else { format!("\n{jobs}") }
}

/// What the replicas say of each other. With proof, it can be checked: see the HTTP API.
fn misbehaviour(status: &Status, label: impl Fn(ReplicaId) -> String) -> String {
    let words = status.replicas.iter().filter_map(|(id, word)| Some((id, word.as_ref()?)));
    let said = words.flat_map(|(id, word)| word.status.evidence.iter().map(move |misbehaviour| (id, misbehaviour)));
    let rows: Vec<[String; 5]> = said
        .map(|(id, misbehaviour)| {
            let proof = if misbehaviour.proven { "kept" } else { "-" };
            let Misbehaviour { culprit, round, what, .. } = misbehaviour;
            [label(*id), label(ReplicaId(*culprit)), round.to_string(), what.clone(), proof.into()]
        })
        .collect();
    if rows.is_empty() {
        return String::new();
    }
    format!(
        "\nReported protocol violations:\n{}",
        table(["reporter", "replica", "round", "violation", "proof"], rows.into_iter())
    )
}

fn row(label: String, word: Option<&ReplicaWord>) -> [String; 8] {
    let Some(word) = word else {
        let nothing = || "-".to_owned();
        return [label, "no answer".into(), nothing(), nothing(), nothing(), nothing(), nothing(), nothing()];
    };
    let said = &word.status;
    [
        label,
        if word.zones_as_agreed { "match" } else { "differ" }.to_owned(),
        word.height.max(said.height).to_string(),
        round_in_epoch(said.round).to_string(),
        said.peers_connected.len().to_string(),
        said.pending_signatures.to_string(),
        said.version.clone(),
        said.known_rules.to_string(),
    ]
}

fn to_json(status: &Status, checks: &[Check], names: &MemberNames) -> Value {
    let replicas: Vec<Value> = status
        .replicas
        .iter()
        .map(|(id, word)| match word {
            None => json!({ "id": id.0, "name": names.of_seat(*id), "answered": false }),
            Some(word) => json!({
                "id": id.0,
                "name": names.of_seat(*id),
                "answered": true,
                "zones_as_agreed": word.zones_as_agreed,
                "own_word": { "height": word.height, "status": word.status },
            }),
        })
        .collect();
    let agreed = &status.cluster;
    json!({
        "checks": checks::to_json(checks),
        "height": agreed.height,
        "agreed_time": agreed.agreed_time,
        "cluster": agreed.body,
        "replicas": replicas,
    })
}
