//! The arguments that an owner's commands share, and the reports of their requests.

mod waiting;

use std::fmt::Write;
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::cluster::{ClusterArgs, public_key, title_name};
use super::edit::{self, EditError};
use super::output::{Exit, Failure, Report, date};
use super::replacement::Replacement;
use super::review::Terminal;
pub use torrens_client::internal::owner::protection_of;
use torrens_client::internal::owner::{Sent, host_reservation};
pub use torrens_client::local_time;
use torrens_client::owner::{Draft, Error, Owner, Request};
use torrens_client::prefixes::Placement;
use torrens_client::report::OperationResult;
use torrens_client::report::receipt::{Bytes, Subject};
use torrens_client::signer::Signer;
use torrens_client::{Client, Cluster, Confirmed, Refused, Submission};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::directory::operation::{Action, SignedOperation};
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rules::WITH_QUOTAS;
use torrens_registry::directory::staged::Staged;
use torrens_registry::internal::access::AccessRequest;
use torrens_registry::internal::signed::{Endorsement, Naming};
use torrens_zone::name::Name;
use torrens_zone::prefix::Prefix;

#[derive(Debug, clap::Args)]
pub struct OwnerArgs {
    /// Domain name, with or without its trailing dot, or address prefix
    #[arg(value_parser = title_name)]
    pub name: Name,
    /// Key file, passkey file, or .pub file of a key in your SSH agent; repeat if several keys must sign
    #[arg(long = "key", value_name = "FILE", required = true)]
    pub keys: Vec<PathBuf>,
    /// Public key of a co-signer on another machine; prints the operation for `torrens title sign` instead of
    /// submitting it
    #[arg(long = "cosigner", value_name = "PUBKEY", value_parser = public_key)]
    pub cosigners: Vec<PublicKey>,
    /// Encrypt the operation until it is ordered, to prevent front-running (adds some latency)
    #[arg(long)]
    pub sealed: bool,
    /// Write a receipt for the operation and its outcome, which anyone can check with `torrens verify`
    #[arg(long, value_name = "FILE")]
    pub receipt: Option<PathBuf>,
    #[command(flatten)]
    pub cluster: ClusterArgs,
}

impl OwnerArgs {
    pub fn open(&self) -> Result<Session, Failure> {
        let mut keys = self.keys.iter().map(|path| Signer::load(path)).collect::<Result<Vec<_>, _>>()?.into_iter();
        let key = keys.next().ok_or_else(|| Failure::Usage("no signing key: pass --key FILE".into()))?;
        Ok(Session {
            key,
            others: keys.collect(),
            cosigners: self.cosigners.clone(),
            client: self.cluster.client()?,
            name: self.name.clone(),
            sealed: self.sealed,
            receipt: self.receipt.clone(),
        })
    }

    /// ` --key K --cluster C`, for the command to type next.
    pub fn repeated(&self) -> String {
        super::environment::key_options(&self.keys) + &self.cluster.option()
    }
}

/// A command's client and loaded keys.
pub struct Session {
    pub key: Signer,
    /// Further local keys.
    pub others: Vec<Signer>,
    pub cosigners: Vec<PublicKey>,
    pub client: Client,
    pub name: Name,
    pub sealed: bool,
    pub receipt: Option<PathBuf>,
}

/// How an operation went.
pub enum Done {
    Accepted(Accepted),
    /// The report says it all: it was refused, or others have to sign first.
    Told(Report),
}

pub struct Accepted {
    pub confirmed: Confirmed,
    pub zone: Name,
    pub serial: u32,
    pub certificate: Option<u64>,
    /// Where its receipt is.
    receipt: Option<PathBuf>,
}

impl Session {
    pub fn api(&self) -> Owner<'_> {
        let keys = Vec::from_iter([&self.key].into_iter().chain(&self.others));
        self.client.owner(&self.name, &keys).cosigners(&self.cosigners).sealed(self.sealed).observed_by(&Terminal)
    }

    pub fn signers(&self) -> Vec<PublicKey> {
        self.api().signers()
    }

    pub async fn zone(&self) -> Result<Name, Failure> {
        Ok(self.api().zone().await?)
    }

    /// Submits an action that changes no access.
    pub async fn act(&self, action: Action) -> Result<Done, Failure> {
        self.send(&mut self.api().plain_request(action)).await
    }

    /// Submits a request, and writes its receipt.
    pub async fn send(&self, request: &mut Request<'_>) -> Result<Done, Failure> {
        let receipt = self.receipt.as_deref().filter(|_| self.cosigners.is_empty());
        report_of(&self.client, Box::pin(request.send()), self.sealed, receipt).await
    }
}

/// The report of a refusal. Any other error is a failure.
pub async fn refusal(client: &Client, error: Error) -> Result<Report, Failure> {
    match error {
        Error::NoSuchTitle(name) => missing_title(client, &name).await,
        error => edit::finish(Err(EditError::from(error))),
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            Error::Unavailable(cause) => cause.into(),
            Error::OutcomeUnknown { cause, title, digest, valid_until } => Self::NotConfirmed(format!(
                "{cause}\nOperation {digest} may still be executed until {}; check with `torrens title history {title}`.",
                date(valid_until)
            )),
            error => Self::Usage(error.to_string()),
        }
    }
}

/// `sealed` asks the last signer to seal the operation.
pub fn draft_report(draft: &Draft, sealed: bool) -> Report {
    let sealed = if sealed { " --sealed" } else { "" };
    let missing = Vec::from_iter(draft.missing().iter().map(PublicKey::to_string));
    let action = &draft.operation().action;
    let vouches = Naming::from_action(action).is_some() || Endorsement::from_action(action).is_some();
    let note = vouches.then_some(19).or(AccessRequest::from_action(action).map(|_| 18)).map_or_else(String::new, |version| {
        format!("Each signer needs a release that supports protocol version {version}: older ones misdescribe this request.\n")
    });
    let text = format!(
        "{}{note}Not submitted yet. Missing signatures: {}\nSend this command to the next signer:\n  torrens title sign {draft} --key KEY{sealed}\n",
        draft.describe(),
        missing.join(", ")
    );
    Report::accepted(text, json!({ "result": "to-be-signed", "operation": draft.to_string(), "missing": missing }))
}

/// With the operation in it, which replicas need not keep.
async fn write_receipt(
    client: &Client,
    file: Replacement,
    operation: Vec<u8>,
    done: &Confirmed,
) -> Result<(), Failure> {
    let digest = SignedOperation::digest_of_bytes(&operation);
    let (mut receipt, _) = client.receipt(&Subject::Operation(digest)).await.map_err(|error| {
        let word = match &done.outcome.result {
            OperationResult::Accepted { .. } => "accepted",
            OperationResult::Refused { .. } => "refused",
        };
        Failure::NotConfirmed(format!(
            "{word} at position {}, but the receipt could not be fetched: {error}\nOutcomes are kept for ten \
             minutes, or less under load. To fetch it:\n  \
             torrens title prove --operation {digest} --out FILE",
            done.position
        ))
    })?;
    // The commit of a staged update lacks its parts, so the receipt names it only by its digest.
    receipt.operation = (!Staged::is_meant(&operation)).then_some(Bytes(operation));
    file.finish(&receipt.to_text())
}

fn receipt_line(file: Option<&Path>) -> String {
    file.map_or_else(String::new, |file| {
        let file = file.display();
        format!("Wrote the receipt to {file}. To verify it:\n  torrens verify {file}\n")
    })
}

/// Submits an operation and waits for its outcome. Sealed, nobody knows of it before it is ordered. `receipt`: where
/// one is to be written.
pub async fn submit(
    client: &Client,
    signed: SignedOperation,
    sealed: bool,
    receipt: Option<&Path>,
) -> Result<Done, Failure> {
    report_of(client, client.send(&signed, sealed), sealed, receipt).await
}

/// Opens the receipt's file before anything is sent.
async fn report_of(
    client: &Client,
    send: impl Future<Output = Result<Sent, Error>>,
    sealed: bool,
    receipt: Option<&Path>,
) -> Result<Done, Failure> {
    let file = receipt.map(Replacement::open).transpose()?;
    match send.await {
        Ok(sent) => conclude(client, sent, sealed, file.zip(receipt)).await,
        Err(error) => refusal(client, error).await.map(Done::Told),
    }
}

/// Writes the receipt of a submitted request, if one is wanted, and reports its result.
pub async fn conclude(
    client: &Client,
    sent: Sent,
    sealed: bool,
    receipt: Option<(Replacement, &Path)>,
) -> Result<Done, Failure> {
    let (file, receipt) = receipt.unzip();
    let (bytes, submission) = match sent {
        Sent::Submitted { request, submission } => (request, *submission),
        Sent::Draft(draft) => return Ok(Done::Told(draft_report(&draft, sealed))),
        Sent::Unchanged => return Ok(Done::Told(Report::accepted("", json!({ "result": "unchanged" })))),
    };
    let confirmed = match submission {
        Submission::Confirmed(confirmed) => confirmed,
        Submission::Refused(Refused { code, message }) => {
            if file.is_some() {
                tracing::warn!("no receipt was written: the operation was refused before it was ordered");
            }
            return Ok(Done::Told(Report::refused(&code, &message)));
        }
    };
    if let Some(file) = file {
        write_receipt(client, file, bytes, &confirmed).await?;
    }
    Ok(match confirmed.outcome.result.clone() {
        OperationResult::Accepted { zone, serial, certificate } => {
            Done::Accepted(Accepted { confirmed, zone, serial, certificate, receipt: receipt.map(Path::to_owned) })
        }
        OperationResult::Refused { code, message } => {
            let mut report = refused_at(&confirmed, &code, &message);
            report.text += &receipt_line(receipt);
            Done::Told(report)
        }
    })
}

impl Accepted {
    /// The report of an accepted operation; `next` is what its owner may want to do now.
    pub fn report(&self, next: &str) -> Report {
        let Self { confirmed, zone, serial, .. } = self;
        let mut text = format!("accepted at position {}, zone {zone} serial {serial}\n", confirmed.position);
        if !confirmed.visible {
            let _ = writeln!(text, "Not served yet: serial {serial} was still being signed at the timeout.");
        }
        text += &receipt_line(self.receipt.as_deref());
        text += next;
        Report { exit: Exit::Accepted, text, json: self.json() }
    }

    pub fn json(&self) -> Value {
        let mut json = json!(self.confirmed.outcome);
        json["visible"] = self.confirmed.visible.into();
        json
    }
}

/// The position of a policy or quota change, or the report of its refusal.
pub fn position_if_accepted(submission: Submission) -> Result<u64, Report> {
    match submission {
        Submission::Refused(Refused { code, message }) => Err(Report::refused(&code, &message)),
        Submission::Confirmed(confirmed) => match confirmed.outcome.result {
            OperationResult::Refused { code, message } => Err(Report::refused(&code, &message)),
            OperationResult::Accepted { .. } => Ok(confirmed.position),
        },
    }
}

/// Fails unless the active protocol version has quotas. Replicas would answer a change with "retry later".
pub async fn require_quotas(client: &Client) -> Result<(), Failure> {
    match client.status().await?.cluster.body.rules {
        WITH_QUOTAS.. => Ok(()),
        rules => Err(Failure::Usage(format!(
            "in protocol version {rules}, quotas are fixed. Activate version {WITH_QUOTAS} first with `torrens network upgrade`"
        ))),
    }
}

fn refused_at(confirmed: &Confirmed, code: &str, message: &str) -> Report {
    let text = format!("refused at position {} ({code}): {message}\n", confirmed.position);
    Report { exit: Exit::Refused, text, json: json!(confirmed.outcome) }
}

/// Like [`no_such_title`], but also for prefixes.
pub async fn missing_title(client: &Client, name: &Name) -> Result<Report, Failure> {
    let Some(Placement { prefix: Some(prefix), overlaps, .. }) = client.prefix_of(name).await? else {
        if let Some(reason) = host_reservation(client, name).await {
            return Ok(Report::refused("no-such-title", &reason));
        }
        return Ok(no_such_title(client.cluster(), name));
    };
    let asked = Prefix::of_title(name).map_or_else(|| name.to_string(), |asked| asked.to_string());
    let message = match overlaps {
        Some(held) => format!("{asked} is not a title: use {held}, which is registered and overlaps it"),
        None => format!("{asked} is not registered; register it with `torrens title register {prefix}`"),
    };
    Ok(Report::refused("no-such-title", &message))
}

/// What to say of a name that is nobody's title: what can be registered in its place, if it cannot.
pub fn no_such_title(cluster: &Cluster, name: &Name) -> Report {
    let refusal = match cluster.title_of(name) {
        Ok(title) if title == *name => {
            let message = format!("{name} is not registered; register it with `torrens title register {name}`");
            return Report::refused("no-such-title", &message);
        }
        Ok(title) => {
            let zone = title.parent().expect("a title lies below a zone");
            Refusal::NotOneLabelBelow { name: name.clone(), zone, title }
        }
        Err(refusal) => refusal,
    };
    Report::refused(refusal.code(), &refusal.to_string())
}
