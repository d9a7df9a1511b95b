//! Verifies a receipt offline, and describes what it proves.

use std::path::Path;

use serde_json::{Value, json};

use super::views::history;
use super::views::title::card;
use crate::cli::support::cluster::{checked, client_with_default_state};
use crate::cli::support::output::{Failure, Report, date};
use torrens_client::head::{Distrusted, Replacement};
use torrens_client::receipt::records::{ProvenRecords, verify_any};
use torrens_client::receipt::{Fact, Proven};
use torrens_client::report::{HistoryLine, TitleReport, asked_for, lines};
use torrens_client::seen::Seen;
use torrens_client::{Client, Cluster};
use torrens_registry::directory::operation::SignedOperation;
use torrens_registry::protocol::outcome::Outcome;
use torrens_zone::prefix::Prefix;

#[derive(Debug, clap::Args)]
pub struct KeyAge {
    /// Accept a receipt that is dated or positioned after its key was replaced. Use this only if you had the file before then
    #[arg(long)]
    held_before_replacement: bool,
}

impl KeyAge {
    /// Verifies a receipt, and returns the replacement of its key if there was one.
    pub fn verify(&self, client: &Client, text: &str) -> Result<(ProvenRecords, Option<Replacement>), String> {
        let curves = client.anchor().with_curves_only();
        let verified = match client.verify_receipt(text) {
            Err(Distrusted::Unattested) if self.held_before_replacement => {
                eprintln!("warning: only curve keys vouch for this receipt");
                client.verify_receipt_with(text, &curves)
            }
            verified => verified,
        };
        match verified {
            Err(Distrusted::AfterReplacement(end)) if self.held_before_replacement => {
                Ok((verify_any(text, &curves).map_err(|error| error.to_string())?, Some(end)))
            }
            Err(error @ Distrusted::Unattested) => Err(format!(
                "{error}\nIf you had this file before those members took over, add --held-before-replacement. For a current \
                 receipt, run `torrens title prove`."
            )),
            Err(error @ Distrusted::AfterReplacement(_)) => Err(format!(
                "{error}\nA receipt from before a forced recovery or `recover-time` can look the same. If you had this \
                 file before the replacement, add --held-before-replacement."
            )),
            result => result.map_err(|error| error.to_string()),
        }
    }
}

pub fn warn_of_replacement(report: &mut Report, replaced: Option<Replacement>) {
    let Some(replaced) = replaced else { return };
    report.text += &format!(
        "warning: {replaced}. The receipt proves nothing after that, and former members could have backdated it. For a \
         current receipt, run `torrens title prove`.\n"
    );
    report.json["key_replaced"] = json!(replaced);
}

/// A client with the state in `state`, or else with the user's.
pub fn offline_client(cluster: Cluster, state: Option<&Path>) -> Result<Client, Failure> {
    match state.map(|folder| Seen::in_folder(folder, &cluster)) {
        Some(seen) => checked(Client::new(cluster, seen)),
        None => client_with_default_state(cluster),
    }
}

/// What is proven, when it was so, by whom, and what is not.
pub fn report(proven: &Proven, cluster: &Cluster) -> Report {
    let Proven { head, tells_end, fact } = proven;
    let (what, mut json, not) = describe(fact);
    let is_held = matches!(fact, Fact::Title(_) | Fact::History(..));
    let end = if is_held && !tells_end { ", or the registration's expiry" } else { "" };
    let records = match fact {
        Fact::Title(title) | Fact::History(title, _) if title.records.is_split() => {
            ", or the records at other names than those selected with `torrens title prove --at`"
        }
        _ => "",
    };
    let time = date(head.agreed_time);
    let fingerprint = cluster.full_fingerprint().marked();
    let text = format!(
        "{what}\nProven as of consensus time {time}, height {}: signed by a quorum of cluster {fingerprint}.\nNot \
         proven: {not}{end}{records}.\n",
        head.height
    );
    json["result"] = "proven".into();
    json["height"] = head.height.into();
    json["agreed_time"] = head.agreed_time.0.into();
    json["network"] = head.network.to_string().into();
    Report::accepted(text, json)
}

/// Like [`report`], preceded by the records at each selected name.
pub fn report_with_records(proven: &ProvenRecords, cluster: &Cluster) -> Report {
    let mut report = report(&proven.title, cluster);
    let mut text = String::new();
    for (name, rrsets) in &proven.names {
        let records: Vec<String> = rrsets.iter().flat_map(|rrset| lines(name, rrset)).collect();
        text += &match records.is_empty() {
            true => format!("The title has no records at {name}\n\n"),
            false => format!("All records of the title at {name}\n  {}\n\n", records.join("\n  ")),
        };
        report.json["names"][name.to_string()] = records.into();
    }
    report.text.insert_str(0, &text);
    report
}

/// In words and for programs, and what it leaves open.
fn describe(fact: &Fact) -> (String, Value, &'static str) {
    match fact {
        Fact::Free(name) => {
            let json = json!({ "of": "title", "name": name.to_string(), "title": null });
            let unproven = match Prefix::of_title(name) {
                Some(_) => "that the name is still unregistered, or that no prefix contains its addresses",
                None => "that the name is still unregistered",
            };
            (format!("{name} was not registered\n"), json, unproven)
        }
        Fact::Title(title) => {
            let title = TitleReport::from(&**title);
            (card(&title), json!({ "of": "title", "name": title.name.to_string(), "title": title }), SINCE)
        }
        Fact::History(title, entries) => {
            let (title, lines) = (TitleReport::from(&**title), entries.iter().map(HistoryLine::from));
            let lines: Vec<HistoryLine> = lines.collect();
            let text = format!("{}\nComplete history:\n{}", card(&title), history::lines(&lines));
            let name = title.name.to_string();
            (text, json!({ "of": "history", "name": name, "title": title, "history": lines }), SINCE)
        }
        Fact::Operation { digest, operation, outcome } => {
            let Outcome { position, time, result, .. } = &**outcome;
            let (code, became) = match result {
                Ok(_) => (None, "accepted".to_owned()),
                Err(refusal) => (Some(refusal.code()), format!("refused ({}): {refusal}", refusal.code())),
            };
            let asked = operation.as_ref().map(|signed| {
                let SignedOperation { operation, signer, .. } = &**signed;
                let by = if signed.clone().verify().is_some() { "signed by" } else { "with an invalid signature for" };
                format!("{}: {}, {by} {signer}\n", operation.title, asked_for(&operation.action))
            });
            let text = format!(
                "operation {digest}\n{}ordered at position {position}, {}\n{became}\n",
                asked.as_deref().unwrap_or_default(),
                date(*time)
            );
            let json = json!({
                "of": "operation",
                "digest": digest.to_string(),
                "asked": asked.map(|asked| asked.trim_end().to_owned()),
                "position": position,
                "ordered": time,
                "accepted": result.is_ok(),
                "code": code,
            });
            (text, json, "that the operation's effect is still current")
        }
    }
}

const SINCE: &str = "later changes to the title";
