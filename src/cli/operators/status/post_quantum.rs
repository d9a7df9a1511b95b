//! The post-quantum cluster file in `torrens status`, or the next step towards one.

use serde_json::json;

use super::sections::Section;
use crate::cli::support::views::agenda::{Agenda, Task};
use torrens_client::internal::post_quantum::FILE;
use torrens_client::internal::{Intent, Procedures};
use torrens_client::report::proposals::ConfigurationReport;
use torrens_client::{Client, Cluster};
use torrens_registry::directory::rules::WITH_POST_QUANTUM_KEYS;
use torrens_registry::internal::post_quantum::MAX_ROSTER_MEMBERS;

pub(super) fn section(
    client: &Client,
    settings: &ConfigurationReport,
    version: u16,
    procedures: Option<&Procedures>,
    agenda: &mut Agenda,
) -> Section {
    let (text, json) = match client.configuration().and_then(|proven| proven.post_quantum_file(client.anchor())) {
        Some(current) => {
            let fingerprint = current.full_fingerprint().to_string();
            let is_outdated = is_outdated(client, &current);
            agenda.tasks.extend(is_outdated.then(|| replacement(&fingerprint)));
            let text = format!(
                "is post-quantum. Its current {FILE} has the fingerprint {fingerprint}.\nOperators publish that file and \
                 fingerprint, and clients add them with `torrens trust add`"
            );
            (text, json!({ "fingerprint": fingerprint, "outdated": is_outdated }))
        }
        None => {
            let next = next_step(settings, version, procedures);
            let text =
                format!("is not post-quantum, so an attacker who breaks the curves can rewrite its register. {next}");
            (text, json!({ "fingerprint": null, "next_step": next }))
        }
    };
    Section { key: "post_quantum", json, text: format!("\nThe cluster {text}.\n"), troubles: Vec::new() }
}

/// The fingerprint of the cluster file in use.
pub(super) fn fingerprint_in_use(client: &Client) -> String {
    let file = client.anchor();
    let current = client.configuration().and_then(|proven| proven.post_quantum_file(file));
    let note = if current.is_some_and(|it| it.roster() != file.roster()) { " (an earlier file)" } else { "" };
    format!("{}{note}", file.full_fingerprint().marked())
}

/// A replica keeps its first file, so the one that `trust add` has saved counts too.
fn is_outdated(client: &Client, current: &Cluster) -> bool {
    let saved = client.state_file(FILE).and_then(|file| Cluster::load(&file).ok());
    saved.iter().chain([client.anchor()]).all(|file| file.roster() != current.roster())
}

fn replacement(fingerprint: &str) -> Task {
    Task::new(
        "the cluster file in use still trusts former members".into(),
        format!(
            "run `torrens trust add HOST:PORT --fingerprint \"{fingerprint}\"`. Operators compare that fingerprint, add \
             `--out {FILE}`, and publish both"
        ),
    )
}

fn next_step(settings: &ConfigurationReport, version: u16, procedures: Option<&Procedures>) -> String {
    let is_changing = procedures.is_some_and(|it| it.epoch.as_ref().is_some_and(|it| it.transition.is_some()));
    let propose = |kind, command: &str| {
        let mut action = command.into();
        procedures.iter().for_each(|it| it.defer(Some(&Intent::propose(kind)), &mut action));
        action
    };
    if settings.members.len() > MAX_ROSTER_MEMBERS {
        format!("Only clusters of up to {MAX_ROSTER_MEMBERS} members can migrate")
    } else if version < WITH_POST_QUANTUM_KEYS {
        format!("To migrate, first activate protocol version {WITH_POST_QUANTUM_KEYS}")
    } else if !settings.registry.is_post_quantum() {
        let commands = "`torrens key generate --post-quantum --out registry.key`, and then `torrens proposal new registry-key registry.key`";
        format!("To migrate, first replace the registry key: {}", propose("registry-key", commands))
    } else if is_changing {
        "If the epoch change in progress is the migration, every member must take part in it".into()
    } else {
        let command = "replace any offline approval key with a post-quantum one, and then run `torrens proposal new post-quantum`";
        format!("To migrate, {}", propose("post-quantum", command))
    }
}
