//! `torrens status` when too few replicas answer to agree on anything.

use std::time::Duration;

use serde_json::json;
use tokio::time::{Instant, sleep};

use super::agenda::Agenda;
use super::problems;
use crate::cli::support::output::{Exit, Failure, Report};
use torrens_client::health::Survey;
use torrens_client::internal::{Problem, Rank, Triage};
use torrens_client::limits::STATUS_PATIENCE_MS;
use torrens_client::{Client, NotConfirmed, Status};

/// The agreed status, or else a report on each replica. Gives up before the client's timeout if too few are running.
pub(crate) async fn status_or_report(client: &Client) -> Result<Status, Report> {
    let started = Instant::now();
    let hopeless = async {
        loop {
            sleep(Duration::from_millis(STATUS_PATIENCE_MS)).await;
            let survey = client.survey().await;
            if !survey.expects_agreement() {
                return survey;
            }
        }
    };
    let (why, survey) = tokio::select! {
        status = client.status() => match status {
            Ok(status) => return Ok(status),
            Err(error) => (error.to_string(), client.survey().await),
        },
        survey = hopeless => {
            let (seconds, needed) = (started.elapsed().as_secs(), client.cluster().committee.kernel_in_words());
            (format!("not confirmed within {seconds} s: too few replicas answered (required: {needed})"), survey)
        }
    };
    Err(report(client, &why, &survey).await)
}

/// Adds the cause to the error of another command's request, as far as the replicas show it.
pub(in crate::cli) async fn explained<T>(client: &Client, result: Result<T, NotConfirmed>) -> Result<T, Failure> {
    let error = match result {
        Ok(value) => return Ok(value),
        Err(error) => error,
    };
    let survey = client.survey().await;
    let causes = problems::list(&Triage::of(causes(client, &survey)).causes, &client.names_in(&survey));
    Err(Failure::NotConfirmed(format!("{error}\n{}", causes.trim_end())))
}

fn causes(client: &Client, survey: &Survey) -> Vec<Problem> {
    let of_replicas = client.cluster().committee.ids().filter_map(|id| survey.problem_of(id));
    let stale = || {
        let what = "the replicas do not agree on a state that is as recent as one that this client has seen";
        // A lost decision is in more files than a lost height.
        let knows_decision = client.configuration().is_some_and(|it| it.configuration().recovery_epoch() > 0);
        let files =
            if knows_decision { "{authorities,configuration,decisions,head*,recovery,unproven*}" } else { "head" };
        let forget = client.state_file(files).map(|file| {
            format!(". If the operators confirm that they restored an earlier state, delete {}", file.display())
        });
        let remedy = format!("wait for the replicas to catch up{}", forget.unwrap_or_default());
        survey.expects_agreement().then(|| Problem::new(Rank::Fault, None, what, remedy))
    };
    survey.isolation().or_else(|| survey.outage()).or_else(stale).into_iter().chain(of_replicas).collect()
}

async fn report(client: &Client, why: &str, survey: &Survey) -> Report {
    let (found, names, mut agenda) = (causes(client, survey), client.names_in(survey), Agenda::default());
    agenda.add_expiries(&[], survey, &found);
    agenda.add_decision(client, survey).await;
    let triage = Triage::of(found);
    let replica = |id| json!({ "id": id, "name": names.of_seat(id), "answered": survey.has_answered(id) });
    let replicas: Vec<_> = client.cluster().committee.ids().map(replica).collect();
    let mut json = json!({ "result": "not-confirmed", "message": why, "replicas": replicas });
    problems::add_json(&mut json, &triage, &agenda, &names);
    let text = format!("torrens: {why}\n{}", problems::conclusion(&triage, &agenda, &names));
    Report { exit: Exit::NotConfirmed, text, json }
}
