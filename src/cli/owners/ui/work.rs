//! Runs a checked task. Every task waits for a review before it signs.

use std::io::Write;

use serde_json::{Value, json};

use super::certificate::Order;
use super::commands::{Commands, Line};
use super::form::Invalid;
use crate::cli::support::access::Change;
use crate::cli::support::edit::undo::{self, Target};
use crate::cli::support::edit::{self, Edit, EditError};
use crate::cli::support::operation::{Owner, protection_of};
use crate::cli::support::output::{Exit, Failure, Report, readable};
use crate::cli::support::review::{Reviewer, Subject};
use crate::limits::OPERATION_VALIDITY_MS;
use torrens_client::internal::Description;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_zone::name::Name;

const UPLOAD_PREFIX: &str = "torrens-upload-";

/// What to do with a task's command line.
pub(super) enum Work {
    /// Run it, with a review of each request.
    Request,
    /// Add the key to the title's recovery keys.
    AddRecovery(Name, PublicKey),
    /// `field` gets the reader's errors.
    Edit {
        remove: Vec<String>,
        add: Vec<String>,
        field: &'static str,
    },
    Undo {
        by_anyone: bool,
    },
    /// Pass it these bytes as a file. `signers` is a line with only the title and the keys.
    Upload {
        upload: Upload,
        bytes: Vec<u8>,
        signers: Line,
    },
    Issue {
        order: Order,
        host: String,
    },
}

#[derive(Clone, Copy)]
pub(super) enum Upload {
    ZoneFile,
    PublicKey,
}

impl Work {
    pub(super) async fn run(self, line: Line, commands: &Commands, reviewer: &Reviewer) -> Result<Report, Failure> {
        match self {
            Self::Request => reviewer.supervise(line.run()).await,
            Self::AddRecovery(title, key) => {
                let title = commands.cluster.client()?.title_at(&title, &[]).await?.body;
                let current = title.as_ref().map(protection_of).transpose()?.and_then(|it| it.recovery);
                let others = current.iter().flat_map(|set| set.keys()).filter(|other| **other != key);
                let line = others.chain([&key]).fold(line, |line, key| line.option("recovery", key.to_string()));
                let threshold = current.as_ref().map(|set| set.needed().to_string());
                reviewer.supervise(line.optional("recovery-threshold", threshold).run()).await
            }
            Self::Edit { remove, add, field } => {
                let owner = line.owner()?;
                let edit = Edit::default().remove_lines(&remove, &owner.name);
                match edit.and_then(|edit| edit.add_lines(&add, &owner.name)) {
                    Err(EditError::Refused(report)) => Ok(blame(report, field)),
                    edit => match preview_and_apply(&owner, edit, reviewer).await {
                        Err(EditError::Refused(report)) if report.json["line"].is_u64() => {
                            // Valid data is refused because of its name's other records or permissions.
                            let is_about_name = field != "records" && report.json["code"] != "bad-record-data";
                            Ok(blame(report, if is_about_name { "owner" } else { field }))
                        }
                        result => edit::finish(result),
                    },
                }
            }
            Self::Undo { by_anyone } => {
                let (owner, target) = (line.owner()?, if by_anyone { Target::Latest } else { Target::Mine });
                let edit = undo::prepare(&owner, target, by_anyone).await;
                edit::finish(preview_and_apply(&owner, edit, reviewer).await)
            }
            Self::Upload { upload, bytes, signers } => upload.run(line, &bytes, signers, reviewer).await,
            Self::Issue { order, host } => reviewer.supervise(order.issue(line, &host, &commands.certificates)).await,
        }
    }
}

impl Upload {
    pub(super) fn add_to(self, line: Line, path: &str) -> Line {
        match self {
            Self::ZoneFile => line.option("file", path),
            Self::PublicKey => line.name(path),
        }
    }

    /// Runs the command with `--dry-run`, and after the review with `--only-if`.
    async fn run(self, line: Line, bytes: &[u8], signers: Line, reviewer: &Reviewer) -> Result<Report, Failure> {
        let file = tempfile::Builder::new()
            .prefix(UPLOAD_PREFIX)
            .tempfile()
            .and_then(|mut file| file.write_all(bytes).map(|()| file));
        let file = file.map_err(|error| Failure::Usage(format!("cannot write a temporary file: {error}")))?;
        let path = file.path().display().to_string();
        let field = match self {
            Self::ZoneFile => "file",
            Self::PublicKey => "key",
        };
        let line = self.add_to(line, &path);
        let preview = match line.clone().flag("dry-run", true).run().await {
            Ok(preview) if preview.exit == Exit::Accepted => preview,
            Ok(report) if report.json["line"].is_u64() || report.json["code"] == "bad-record" => {
                return Ok(blame(report, field));
            }
            Err(Failure::Usage(text)) if text.contains(&path) => {
                return Invalid::field(field, without_uploads(&text)).finish();
            }
            failed => return failed,
        };
        let fingerprint = preview.json["fingerprint"].as_str().unwrap_or_default().to_owned();
        if !changes_records(&preview.json) {
            return Ok(preview);
        }
        review(&signers.owner()?, preview.json, reviewer).await?;
        line.option("only-if", fingerprint).run().await
    }
}

/// Rewrites the references to temporary files, which the user has never seen.
pub(super) fn without_uploads(text: &str) -> String {
    let start = std::env::temp_dir().join(UPLOAD_PREFIX).display().to_string();
    let mut parts = text.split(&start);
    let first = parts.next().unwrap_or_default().to_owned();
    parts.map(|part| part.trim_start_matches(|c: char| c.is_ascii_alphanumeric())).fold(first, |text, rest| match rest
        .strip_prefix(": ")
        .or_else(|| rest.strip_prefix(", "))
    {
        Some(message) => text + message,
        None if rest.starts_with(':') => text + "line " + &rest[1..],
        None => text + "the file" + rest,
    })
}

/// Shows a refusal beside `field`. Only a file and the text box have lines.
fn blame(mut report: Report, field: &str) -> Report {
    let message = readable(report.json["message"].as_str().unwrap_or_default()).into_owned();
    let message =
        message.strip_prefix("line 1: ").filter(|_| !["file", "records"].contains(&field)).unwrap_or(&message);
    report.json["fields"] = json!({ field: message });
    report
}

fn lines(preview: &Value, part: &str) -> Vec<String> {
    preview[part].as_array().into_iter().flatten().filter_map(|line| Some(line.as_str()?.to_owned())).collect()
}

fn changes_records(preview: &Value) -> bool {
    ["removed", "added"].iter().any(|part| preview[part].get(0).is_some())
}

/// The user approves an edit's effect, because its operations do not say which records they replace, and there can be
/// many of them. Each gets its sequence number and deadline when it is signed.
async fn review(owner: &Owner, preview: Value, reviewer: &Reviewer) -> Result<(), Failure> {
    let labels = ["Signers"].into_iter().chain(std::iter::repeat(""));
    let mut fields: Vec<_> = labels.zip(owner.signers().iter().map(ToString::to_string)).collect();
    let minutes = OPERATION_VALIDITY_MS / 60_000;
    fields.push(("Submit before", format!("Set at signing: {minutes} minutes after each operation is prepared")));
    fields.push(("Zone", owner.zone().await?.to_string()));
    fields.push(("Network ID", owner.client.cluster().network.to_string()));
    fields
        .push(("Sequence", "Set at signing: the next number in the name's history, after its latest operation".into()));
    let request = Description { summary: format!("{}: to change these records", owner.name), fields };
    let access = Change::of_records(&lines(&preview, "removed"), &lines(&preview, "added"));
    reviewer.ask(Subject { request, access: Some(access), records: Some(preview) }).await
}

async fn preview_and_apply(
    owner: &Owner,
    edit: Result<Edit, EditError>,
    reviewer: &Reviewer,
) -> Result<Report, EditError> {
    let edit = edit?;
    let plan = edit::plan(owner, &edit).await?;
    let edit = edit.only_if(plan.fingerprint());
    if !plan.diff.is_empty() {
        review(owner, edit::finish(Ok(plan.report()))?.json, reviewer).await?;
    }
    Ok(edit::apply(owner, &edit).await?.report(""))
}
