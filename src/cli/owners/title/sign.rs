//! `torrens title sign`

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde_json::json;
use tokio::time::timeout;

use super::pins::warn_of_pins;
use super::set::warn_of_occlusion;
use super::warnings;
use crate::cli::owners::cert;
use crate::cli::support::access::{ChangeReport, DryRun, read_signers};
use crate::cli::support::cluster::ClusterArgs;
use crate::cli::support::edit::overtaken;
use crate::cli::support::operation::{Done, DraftReport, RequestReport, submit};
use crate::cli::support::output::{Failure, Report, readable};
use crate::cli::support::pasted::find;
use crate::cli::support::prompt::{confirm_signing, declined};
use crate::cli::support::replacement::Replacement;
use crate::cli::support::review::show_for_agent;
use crate::limits::ALERT_CHECK_MS;
use torrens_client::Client;
use torrens_client::internal::new_owner;
use torrens_client::internal::owner::Prediction;
use torrens_client::owner::{Draft, Order};
use torrens_client::shell::shell_word;
use torrens_client::signer::Signer;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::directory::decide::check_network;
use torrens_registry::directory::operation::{Action, Operation, RecordChange};
use torrens_registry::internal::access::AccessRequest;
use torrens_registry::internal::signed::{Endorsement, unmarked};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The first signer lists the other signers with --cosigner and sends them the printed operation. Each
signer reviews the operation, confirms it and passes on the new output. The last signer submits it.
All signatures must be collected within 50 minutes. `torrens title cancel --drafts` voids a draft.

Your signature vouches for the keys that are published, or listed under `Vouch for`. Check them with
their holders.

For a certificate, compare the hash of the TLS key with the one that its holder gets from
`openssl pkey -in tls.key -pubout -outform DER | sha256sum`.

Example:
  torrens title transfer alice.names.example. --key alice.key --cosigner ed25519:… --to ed25519:…
  torrens title sign torrens-operation:… --key bob.key")]
pub struct Args {
    /// Operation printed by the previous signer, or a file that contains it
    #[arg(value_name = "OPERATION")]
    draft: String,
    /// Key file, passkey file, or .pub file of a key in your SSH agent
    #[arg(long, value_name = "FILE", required_unless_present_any = ["show", "dry_run"])]
    key: Option<PathBuf>,
    /// Describe the operation without signing it
    #[arg(long, conflicts_with_all = ["yes", "dry_run"])]
    show: bool,
    /// Sign without prompting for confirmation
    #[arg(long)]
    yes: bool,
    /// Write the requested certificate and its chain to this file, if yours is the last signature
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Encrypt the operation until it is ordered, if yours is the last signature
    #[arg(long)]
    sealed: bool,
    /// Write a receipt to this file, if yours is the last signature
    #[arg(long, value_name = "FILE")]
    receipt: Option<PathBuf>,
    #[command(flatten)]
    preview: DryRun,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let mut draft = find(&self.draft, "operation from `torrens title … --cosigner`", Draft::parse)?;
        let description = draft.describe();
        let Operation { title, action, sequence, .. } = &draft.operation().clone();
        let changes: &[RecordChange] = &match (AccessRequest::from_action(action), action) {
            (Some(AccessRequest::Remove(removal)), _) => {
                removal.added.into_iter().map(|(name, rrset)| RecordChange::Put { name, rrset }).collect()
            }
            (None, Action::Set { changes }) if Endorsement::from_action(action).is_none() => changes.clone(),
            _ => Vec::new(),
        };
        if self.preview.dry_run {
            let client = self.cluster.client()?;
            let preview = |Prediction { change, conflict, .. }| {
                RequestReport { access: Some(change), ..Done::DryRun { conflict }.into() }.into()
            };
            let mut report = self.plan(&client, &draft).await?.map_or_else(|refusal| refusal, preview);
            if !changes.is_empty() {
                report.json["warnings"] = warn_of_occlusion(&client, title, changes).await.into();
            }
            report.text.insert_str(0, &description);
            return Ok(report);
        }
        let Some(key) = self.key.as_ref().filter(|_| !self.show) else {
            return Ok(Report::accepted(description.clone(), json!({ "result": "shown", "operation": description })));
        };
        let (signer, client) = (Signer::load(key)?, self.cluster.client()?);
        if let Some(refusal) = refusal(&draft, signer.public(), key, &client) {
            return Ok(refusal);
        }
        let out = self.out.as_deref().map(|path| open_chain(action, path)).transpose()?;
        let (mut plan, mut hidden) = (None, None);
        // A lookup would reveal the name of a sealed registration.
        if !action.is_registration() {
            // Every signer but the last may be offline.
            let alerts = warnings::warn(&client, title, &self.cluster, std::slice::from_ref(key));
            let limit = Duration::from_millis(ALERT_CHECK_MS);
            let (alerts, planned, occluded) = tokio::join!(
                timeout(limit, alerts),
                timeout(limit, self.plan(&client, &draft)),
                timeout(limit, warn_of_occlusion(&client, title, changes))
            );
            hidden = occluded.ok();
            plan = planned.ok().and_then(|planned| planned.ok()?.ok());
            if alerts.is_ok() && plan.is_none() {
                tracing::warn!("cannot show how this changes access to {title}: see --dry-run");
            }
            if alerts.is_err() {
                tracing::warn!("cannot check {title} for pending requests: the cluster did not answer in time");
            }
        }
        if plan.as_ref().is_some_and(|plan| plan.before.title.sequence.saturating_add(1) < *sequence) {
            let message =
                "the draft is for a future version of the title, so it could not be voided: nothing was signed";
            return Ok(Report::refused("wrong-sequence", message));
        }
        if let Some(plan) = &plan
            && let Action::Protect { protection } | Action::ProtectWithCertificates { protection } = &*unmarked(action)
        {
            warn_of_pins(&client, title, &plan.before.protection.owners, &protection.owners).await;
        }
        let effect = plan.as_ref().map(|plan| plan.change.text()).unwrap_or_default();
        if self.yes {
            show_for_agent(&[&signer], || description.clone());
        } else if !confirm_signing(&format!("{description}{}", readable(&effect)))? {
            return Ok(declined().into());
        }
        draft.sign(&signer)?;
        let Some(signed) = draft.complete() else {
            return Ok(Done::Draft(DraftReport::new(&draft, self.sealed)).into());
        };
        let accepted = match submit(&client, signed, self.sealed, self.receipt.as_deref()).await? {
            Done::Accepted(accepted) => accepted,
            other => {
                if matches!(&other, Done::Refused(denial) if denial.code == "wrong-sequence") {
                    tracing::warn!("this draft was voided, or conflicts with a later change: ask for a new one");
                }
                return Ok(other.into());
            }
        };
        let mut report = accepted.report(&description).with(None);
        match out {
            Some((order, out)) => {
                let (summary, chain) = cert::fetch(&client, &self.cluster, &accepted, &order, out).await?;
                report = accepted.report(&summary).with(Some(chain));
            }
            None => report.note_delay(&client, title).await,
        }
        if let Some(position) = accepted.certificate {
            let name = shell_word(&title.to_string());
            report.summary += &format!(
                "Send this command to the holder of the TLS key. It downloads the certificate:\n  \
                 torrens cert fetch {name} --position {position} --out chain.pem\n"
            );
        }
        let mut warnings = match hidden {
            Some(warnings) => warnings,
            // A large title could not be read before the prompt.
            None => warn_of_occlusion(&client, title, changes).await,
        };
        if !changes.is_empty() {
            let warning = overtaken::warning(&client, title, *sequence, &accepted.confirmed).await;
            warnings.extend(warning.inspect(|warning| tracing::warn!("{warning}")));
        }
        report.warnings = Some(warnings);
        if let Some(plan) = plan {
            report.access = Some(plan.observe(&client, &accepted.confirmed).await);
        }
        Ok(report.into())
    }

    /// The draft's effect on the title as it is now.
    async fn plan(&self, client: &Client, draft: &Draft) -> Result<Result<Prediction, Report>, Failure> {
        let Operation { title, action, sequence, .. } = draft.operation();
        if action.is_registration() {
            return Err(Failure::Usage("a registration changes nobody's access: review it with --show".into()));
        }
        let list = match read_signers(client, title).await? {
            Ok(list) => list,
            Err(missing) => return Ok(Err(missing)),
        };
        if *sequence <= list.title.sequence
            && matches!(*unmarked(action), Action::Protect { .. } | Action::ProtectWithCertificates { .. })
        {
            tracing::warn!(
                "{title} has changed since this draft was made, so the resulting delegations can differ from it"
            );
        }
        let prediction = Box::pin(Prediction::new(client, list, action, draft.signers())).await;
        self.preview.check(Some(&prediction))?;
        Ok(Ok(prediction))
    }
}

/// Opens the output file before the certificate is issued.
fn open_chain<'a>(action: &Action, path: &'a Path) -> Result<(Order, (Replacement, &'a Path)), Failure> {
    let none = || Failure::Usage("--out: this operation requests no certificate; nothing was signed".into());
    Ok((Order::of_action(action).ok_or_else(none)?, (Replacement::open(path)?, path)))
}

/// Why the key in `file` must not sign the draft, even if its user would confirm.
fn refusal(draft: &Draft, key: PublicKey, file: &Path, client: &Client) -> Option<Report> {
    let (Operation { network, title, action, .. }, signers, file) =
        (draft.operation(), draft.signers(), file.display());
    if !signers.contains(&key) {
        return Some(Report::refused("no-cosigner", &format!("{file} is not one of this operation's signers")));
    }
    // The commit of a staged update also has another id here, and authorizes changes that it does not contain.
    if let Err(refusal) = check_network(draft.operation(), client.cluster().network) {
        let message = format!("the operation is for another cluster, {network}: nothing was signed");
        return Some(Report::refused(refusal.code(), &message));
    }
    let owner = new_owner(action, &signers).filter(|owner| *owner != key && !action.is_registration())?;
    let message = format!(
        "this would give {title} to {owner}, not to {file}: nothing was signed. To accept a transfer, run `torrens title accept`"
    );
    Some(Report::refused("other-owner", &message))
}
