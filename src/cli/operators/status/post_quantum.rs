//! The post-quantum cluster file in `torrens status`.

use serde_json::json;

use super::sections::Section;
use crate::cli::support::views::agenda::{Agenda, Task};
use torrens_client::Client;
use torrens_client::internal::post_quantum::FILE;

pub(super) fn section(client: &Client, agenda: &mut Agenda) -> Option<Section> {
    let current = client.configuration()?.post_quantum_file(client.anchor())?;
    let fingerprint = current.full_fingerprint().to_string();
    let is_outdated = current.roster() != client.anchor().roster();
    if is_outdated {
        agenda.tasks.push(Task::new(
            "the cluster file in use still trusts former members".into(),
            format!(
                "replace it with `torrens trust add HOST:PORT --fingerprint \"{fingerprint}\" --out FILE`. Operators \
                 compare that fingerprint, and publish it"
            ),
        ));
    }
    Some(Section {
        key: "post_quantum",
        json: json!({ "fingerprint": fingerprint, "outdated": is_outdated }),
        text: format!("\nThe cluster is post-quantum. Its current {FILE} has the fingerprint {fingerprint}.\n"),
        troubles: Vec::new(),
    })
}
