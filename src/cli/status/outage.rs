//! `torrens status` when too few replicas answer to agree on anything.

use std::time::Duration;

use serde_json::json;
use tokio::time::{Instant, sleep};

use super::problems;
use crate::cli::output::{Exit, Report};
use torrens_client::diagnosis::Trouble;
use torrens_client::health::Survey;
use torrens_client::limits::STATUS_PATIENCE_MS;
use torrens_client::{Client, Status};

/// The agreed status, or else a report on each replica. Gives up before the client's timeout if too few are running.
pub(super) async fn status_or_report(client: &Client) -> Result<Status, Report> {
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
    Err(report(client, &why, &survey))
}

fn report(client: &Client, why: &str, survey: &Survey) -> Report {
    let (committee, names) = (&client.cluster().committee, client.names_in(survey));
    let mut troubles = vec![match survey.expects_agreement() {
        true => Trouble {
            replica: None,
            what: "the replicas do not agree on a state that is as recent as one that this client has seen".into(),
            remedy:
                "resolve any problem below, and wait for the replicas to catch up. If the cluster was restored to an \
                     earlier state, see docs/backup.md"
                    .into(),
        },
        false if survey.has_serve_only() => Trouble {
            replica: None,
            what: format!(
                "too many replicas have halted or are unreachable (tolerated: {committee}): there is no quorum"
            ),
            remedy: "keep the halted replicas running and their data in place, and see TorrensHalted in the runbook"
                .into(),
        },
        false => Trouble {
            replica: None,
            what: format!("too many replicas are unreachable (tolerated: {committee}): there is no quorum"),
            remedy:
                "restore the replicas listed below. If they have moved or been replaced, run `torrens trust refresh \
                     --from HOST:PORT`. If their data is lost, see docs/backup.md"
                    .into(),
        },
    }];
    troubles.extend(committee.ids().filter_map(|id| survey.trouble_of(id)));
    let replica = |id| json!({ "id": id, "name": names.of_seat(id), "answered": survey.has_answered(id) });
    Report {
        exit: Exit::NotConfirmed,
        text: format!("torrens: {why}\n{}", problems::text(&troubles, &names)),
        json: json!({
            "result": "not-confirmed",
            "message": why,
            "troubles": problems::to_json(&troubles, &names),
            "replicas": committee.ids().map(replica).collect::<Vec<_>>(),
        }),
    }
}
