//! What the page can change. This module checks a task and translates it, without any I/O.

use data_encoding::BASE64;
use serde::Deserialize;

use super::certificate::Order;
use super::commands::{Commands, Line};
use super::form::{self, Errors, Invalid};
use super::record::RecordForm;
use super::work::{Upload, Work};
use crate::cli::support::cluster::title_name;
use crate::cli::support::output::Failure;
use torrens_client::internal::public_key;
use torrens_core::text::secret;
use torrens_zone::rdata::rtype_from_text;

#[derive(Deserialize)]
pub(super) struct Task {
    name: String,
    /// The indices of the keys that sign.
    keys: Vec<usize>,
    #[serde(flatten)]
    kind: Kind,
}

#[derive(Deserialize)]
#[serde(tag = "kind", rename_all = "kebab-case")]
enum Kind {
    Register { invitation: Option<String> },
    // The lines to add are read together, like a zone file.
    Edit { remove: Vec<String>, add: Vec<String> },
    Record { record: RecordForm, replaces: Option<String> },
    Import { file_base64: String, prune: bool, apply_access: bool },
    Undo { by_anyone: bool },
    Renew,
    Transfer { to: String },
    Accept { keep_certificates: bool, clear_keys: bool },
    Cancel { requested_by: Option<String> },
    Complete,
    AddRecovery { key: String, delay: Option<String> },
    Delegate { key: String, owner: String, types: String },
    Publish { key: String, owner: String, purpose: String, port: Option<String> },
    RemoveAccess { id: String, keep: Vec<String> },
    Issue(Order),
    Revoke { serial: String, reason: String },
}

impl Task {
    pub(super) fn prepare(self, commands: &Commands) -> Result<(Line, Work), Invalid> {
        if self.keys.is_empty() {
            return Err(Failure::Usage("select a key to sign with".into()).into());
        }
        warn_if_confusable(&self.name);
        let command_for = |subcommand, name: &str| -> Result<Line, Failure> {
            let line = commands.line(subcommand)?.name(name);
            self.keys.iter().try_fold(line, |line, &key| Ok(line.option("key", &commands.key(key)?.file)))
        };
        let command = |subcommand| command_for(subcommand, &self.name);
        let title = || title_name(&self.name).map_err(Failure::Usage);
        let request = |line| (line, Work::Request);
        Ok(match self.kind {
            Kind::Register { invitation } => {
                request(command("title register")?.flag("sealed", true).optional("invitation", invitation))
            }
            Kind::Edit { remove, add } => {
                let add = (!add.is_empty()).then(|| add.join("\n")).into_iter().collect();
                (command("")?, Work::Edit { remove, add, field: "records" })
            }
            Kind::Record { record, replaces } => {
                let (remove, add) = (replaces.into_iter().collect(), vec![record.line(&title()?, &commands.zones)?]);
                (command("")?, Work::Edit { remove, add, field: record.last_field() })
            }
            Kind::Import { file_base64, prune, apply_access } => {
                let bytes = BASE64.decode(file_base64.as_bytes()).map_err(|_| Invalid::field("file", "not base64"))?;
                let line = command("title set")?.flag("prune", prune);
                let line = line.flag("apply-access", apply_access).flag("skip-access", !apply_access);
                (line, Work::Upload { upload: Upload::ZoneFile, bytes, signers: command("")? })
            }
            Kind::Undo { by_anyone } => (command("")?, Work::Undo { by_anyone }),
            Kind::Renew => request(command("title renew")?),
            Kind::Transfer { to } => {
                warn_if_confusable(&to);
                request(command("title transfer")?.option("to", to).flag("yes", true))
            }
            Kind::Accept { keep_certificates, clear_keys } => request(
                command("title accept")?.flag("keep-certificates", keep_certificates).flag("clear-keys", clear_keys),
            ),
            Kind::Cancel { requested_by } => request(command("title cancel")?.optional("requested-by", requested_by)),
            Kind::Complete => request(command("title complete")?),
            Kind::AddRecovery { key, delay } => {
                let key = public_key::parse(&key).map_err(|message| Invalid::field("key", message))?;
                (command("title protect")?.optional("delay", delay), Work::AddRecovery(title()?, key))
            }
            Kind::Delegate { key, owner, types } => {
                let mut errors = Errors::default();
                let key = errors.check("key", public_key::parse(&key));
                let owner = errors.check("owner", form::owner(&owner, &title()?, &commands.zones));
                let types = errors.check("types", type_list(&types));
                let ((key, owner), types) = errors.finish(key.zip(owner).zip(types))?;
                request(command("title protect")?.option("delegate", format!("{key}={owner}:{types}")))
            }
            Kind::Publish { key, owner, purpose, port } => {
                // It would be written to a temporary file.
                if secret::is_recognized(&key) {
                    return Err(Invalid::field(
                        "key",
                        "this is a secret, and must not be published: use the .pub file",
                    ));
                }
                let host = form::owner(&owner, &title()?, &commands.zones).map_err(|it| Invalid::field("owner", it))?;
                let line = command_for("key publish", &host.to_string())?.option("for", purpose);
                let work = Work::Upload { upload: Upload::PublicKey, bytes: key.into_bytes(), signers: command("")? };
                (line.optional("port", port), work)
            }
            Kind::RemoveAccess { id, keep } => {
                let line = command("title access")?.option("remove", id).flag("yes", true);
                request(keep.iter().fold(line, |line, id| line.option("keep", id)))
            }
            Kind::Issue(order) => (command("cert issue")?, Work::Issue { order, host: self.name.clone() }),
            Kind::Revoke { serial, reason } => {
                request(command("cert revoke")?.option("serial", serial).option("reason", reason))
            }
        })
    }
}

/// The argument parser prints this warning only to the terminal.
fn warn_if_confusable(name: &str) {
    if let Some(warning) = torrens_zone::confusable::warning(name) {
        tracing::warn!("{warning}");
    }
}

/// Reads types separated by commas or spaces, and joins them as `--delegate` expects.
fn type_list(text: &str) -> Result<String, String> {
    let types = text.split([',', ' ']).filter(|word| !word.is_empty());
    let types: Option<Vec<String>> = types.map(|word| Some(rtype_from_text(word)?.to_string())).collect();
    types.map(|types| types.join(",")).ok_or_else(|| "enter record types, such as A, AAAA".into())
}
