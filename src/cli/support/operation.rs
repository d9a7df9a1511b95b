//! What all commands that change something share: read the title, sign the next operation, submit, report.

#[path = "../../registry/client/owning/owner/registration.rs"]
mod registration;
mod waiting;

use std::fmt::Write;
use std::io::IsTerminal;
use std::path::{Path, PathBuf};

use rand_core::{OsRng, RngCore};
use serde_json::{Value, json};

pub use self::registration::seals_by_default;
use super::cluster::{ClusterArgs, public_key, title_name};
pub use super::draft::Draft;
use super::output::{Exit, Failure, Report, date};
use super::replacement::Replacement;
use crate::limits;
use torrens_client::came_too_late;
use torrens_client::internal::Description;
use torrens_client::internal::edit::backoff;
pub use torrens_client::local_time;
use torrens_client::prefixes::Placement;
use torrens_client::report::receipt::{Bytes, Subject};
use torrens_client::report::{OperationResult, TitleReport};
use torrens_client::signer::{Signer, sign_by_all};
use torrens_client::{Client, Cluster, Confirmed, NotConfirmed, Refused, Submission};
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::time::Timestamp;
use torrens_registry::directory::invitation::Invitation;
use torrens_registry::directory::operation::{Action, Operation, SignedOperation};
use torrens_registry::directory::protection::Protection;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rules::{WITH_ACCESS_CONTROL, WITH_QUOTAS};
use torrens_registry::directory::staged::Staged;
use torrens_registry::internal::access::AccessRequest;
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
    pub fn open(&self) -> Result<Owner, Failure> {
        let mut keys = self.keys.iter().map(|path| Signer::load(path)).collect::<Result<Vec<_>, _>>()?.into_iter();
        let key = keys.next().ok_or_else(|| Failure::Usage("no signing key: pass --key FILE".into()))?;
        Ok(Owner {
            key,
            others: keys.collect(),
            cosigners: self.cosigners.clone(),
            client: self.cluster.client()?,
            name: self.name.clone(),
            sealed: self.sealed,
            receipt: self.receipt.clone(),
            invitation: None,
        })
    }

    /// ` --key K --cluster C`, for the command to type next.
    pub fn repeated(&self) -> String {
        super::environment::key_options(&self.keys) + &self.cluster.option()
    }
}

/// Somebody about to do something with a name.
pub struct Owner {
    pub key: Signer,
    /// That sign beside it.
    pub others: Vec<Signer>,
    /// That sign elsewhere.
    pub cosigners: Vec<PublicKey>,
    pub client: Client,
    pub name: Name,
    /// Whether nobody is to know of it before it is ordered.
    pub sealed: bool,
    /// Where its receipt is to be.
    pub receipt: Option<PathBuf>,
    /// With which a name is registered; its key is among the others.
    pub invitation: Option<Invitation>,
}

/// The result of [`Owner::prepare`].
pub type Prepared = Result<Operation, Report>;

/// How an operation went.
pub enum Done {
    Accepted(Accepted),
    /// The report says it all: it was refused, or others have to sign first.
    Told(Report),
}

impl Done {
    /// Whether a concurrent operation took the sequence number.
    pub fn came_too_late(&self) -> bool {
        matches!(self, Self::Told(report) if report.json["code"].as_str().is_some_and(came_too_late))
    }
}

pub struct Accepted {
    pub confirmed: Confirmed,
    pub zone: Name,
    pub serial: u32,
    pub certificate: Option<u64>,
    /// Where its receipt is.
    receipt: Option<PathBuf>,
}

impl Owner {
    /// Signs `action` as the title's next operation, submits it, waits for the outcome. If others were faster it is
    /// tried again, where that does no harm.
    pub async fn act(&self, action: Action) -> Result<Done, Failure> {
        let prepared = self.prepare(action.clone()).await?;
        self.act_prepared(action, prepared).await
    }

    /// Like [`Self::act`], but the first attempt uses an earlier result of [`Self::prepare`].
    pub async fn act_prepared(&self, action: Action, mut prepared: Prepared) -> Result<Done, Failure> {
        let tries = if is_safe_to_retry(&action) { limits::MAX_UPDATE_TRIES } else { 1 };
        for attempt in 1..tries {
            let done = self.act_once(prepared).await?;
            if !done.came_too_late() {
                return Ok(done);
            }
            self.back_off(attempt).await;
            prepared = self.prepare(action.clone()).await?;
        }
        self.act_once(prepared).await
    }

    /// Waits before the next attempt, after a concurrent operation took the sequence number.
    async fn back_off(&self, attempt: usize) {
        if attempt.is_multiple_of(8) {
            let (name, tries) = (&self.name, limits::MAX_UPDATE_TRIES);
            tracing::warn!("other clients keep changing {name}: attempt {attempt} of {tries} came too late");
        }
        tokio::time::sleep(backoff(attempt, OsRng.next_u64())).await;
    }

    /// The zone in which the name is a title.
    pub async fn zone(&self) -> Result<Name, Failure> {
        self.client.refresh_unless_title(&self.name).await;
        self.known_zone()
    }

    /// Like [`Self::zone`], but does not look for added zones.
    pub fn known_zone(&self) -> Result<Name, Failure> {
        let cluster = self.client.cluster();
        // The delegation of one of the cluster's zones is a title in the zone above it.
        let above = self.name.parent().and_then(|parent| cluster.zone_for(&parent));
        let Some(zone) = above.or_else(|| cluster.zone_for(&self.name)).map(|zone| zone.name.clone()) else {
            let zones: Vec<String> = cluster.zones.iter().map(|zone| zone.name.to_string()).collect();
            let prefix = Prefix::of_title(&self.name).map(|prefix| format!(" ({prefix})")).unwrap_or_default();
            let (name, zones) = (&self.name, zones.join(" "));
            return Err(Failure::Usage(format!("{name}{prefix} is not in any of this cluster's zones: {zones}")));
        };
        Ok(zone)
    }

    async fn act_once(&self, prepared: Prepared) -> Result<Done, Failure> {
        match prepared {
            Ok(operation) => self.sign_and_submit(operation).await,
            Err(refusal) => Ok(Done::Told(refusal)),
        }
    }

    /// The title's next operation, ready to be signed, or the report of why there is none.
    pub async fn prepare(&self, action: Action) -> Result<Prepared, Failure> {
        let zone = self.zone().await?;
        if action == Action::Register {
            if let Some(prefix) =
                Prefix::of_title(&self.name).filter(|_| self.name.label_count() > zone.label_count() + 1)
                && self.client.prefix_zones().await?.iter().all(|it| it.zone != zone)
            {
                let reason =
                    format!("{prefix} cannot be a title, because the policy of {zone} lacks `titles = \"prefixes\"`");
                return Ok(Err(Report::refused("not-one-label-below", &reason)));
            }
            return self.registration(&zone).await;
        }
        let title = self.client.title_for(&self.name, &action).await?;
        let Some(last) = &title.body else { return Ok(Err(missing_title(&self.client, &self.name).await?)) };
        Ok(Ok(self.next_operation(last, title.agreed_time, action)))
    }

    /// Like [`Self::act`], but the operation is valid only if the title is still as it was read at `agreed_time`.
    pub async fn act_on(&self, title: &TitleReport, agreed_time: Timestamp, action: Action) -> Result<Done, Failure> {
        self.sign_and_submit(self.next_operation(title, agreed_time, action)).await
    }

    pub fn next_operation(&self, title: &TitleReport, agreed_time: Timestamp, action: Action) -> Operation {
        self.operation(&title.zone, (title.sequence.saturating_add(1), title.head), agreed_time, action)
    }

    fn operation(&self, zone: &Name, place: (u64, Digest), agreed_time: Timestamp, action: Action) -> Operation {
        let mut operation = self.client.operation(zone, &self.name, place, agreed_time, action);
        if !self.cosigners.is_empty() {
            // Co-signers need time. The margin below the replicas' limit allows for a fast local clock.
            let more = limits::MAX_OPERATION_VALIDITY_MS - 2 * limits::OPERATION_VALIDITY_MS;
            operation.valid_until = Timestamp(operation.valid_until.0.saturating_add(more) / 1000 * 1000);
        }
        operation
    }

    /// The public keys of all who sign, here or elsewhere.
    pub fn signers(&self) -> Vec<PublicKey> {
        let local = [&self.key].into_iter().chain(&self.others).map(Signer::public);
        local.chain(self.cosigners.iter().copied()).collect()
    }

    pub fn local_keys(&self) -> Vec<&Signer> {
        [&self.key].into_iter().chain(&self.others).collect()
    }

    /// Shows an operation to the person who must approve it before it is signed, if there is one.
    pub async fn approve(&self, operation: &Operation) -> Result<(), Failure> {
        let description = || Description::of(operation, &self.signers());
        super::review::before_signing(description).await?;
        show_for_agent(&self.local_keys(), || description().to_string());
        Ok(())
    }

    /// Signs exactly this operation with the local keys. Submits it, unless co-signers have yet to sign.
    pub async fn sign_and_submit(&self, operation: Operation) -> Result<Done, Failure> {
        self.approve(&operation).await?;
        let keys = self.local_keys();
        if self.cosigners.is_empty() {
            let signed = sign_by_all(operation, &keys)?.expect("one key at least");
            return submit(&self.client, signed, self.sealed, self.receipt.as_deref()).await;
        }
        let mut draft = Draft::new(operation, self.signers());
        for key in keys {
            draft.sign(key)?;
        }
        Ok(Done::Told(draft.report(self.sealed)))
    }

    /// Like [`Self::act`], for an action that contains an edited copy of the protection of `basis`.
    pub async fn act_on_protection(&self, basis: &TitleReport, version: u16, action: Action) -> Result<Done, Failure> {
        let (seen, mut attempt) = (protection_of(basis)?, 1);
        // A rescue names all that it keeps, so the thief's activity does not change its meaning.
        let tries = if AccessRequest::from_action(&action).is_some() { limits::MAX_UPDATE_TRIES } else { 1 };
        loop {
            let answer = self.client.title_at(&self.name, &[]).await?;
            let Some(title) = &answer.body else {
                return Ok(Done::Told(missing_title(&self.client, &self.name).await?));
            };
            let current = protection_of(title)?;
            let read = if current == seen {
                title
            } else if version >= WITH_ACCESS_CONTROL && current.delegates_otherwise(&seen) {
                // The older sequence number tells replicas which delegations the signers did not see.
                basis
            } else {
                let message =
                    "the title's keys or protection have just changed: check them, then run the command again";
                return Ok(Done::Told(Report::refused("wrong-sequence", message)));
            };
            let done = self.sign_and_submit(self.next_operation(read, answer.agreed_time, action.clone())).await?;
            if attempt == tries || current != seen || !done.came_too_late() {
                return Ok(done);
            }
            attempt += 1;
        }
    }
}

pub fn protection_of(title: &TitleReport) -> Result<Protection, Failure> {
    let Some(report) = &title.protection else { return Ok(Protection::none(title.owner)) };
    let unknown = "this release does not support the title's protection settings: upgrade torrens";
    report.meant().ok_or_else(|| Failure::Usage(unknown.into()))
}

/// Shows a person what the SSH agent is about to sign, because a security key has no display.
pub fn show_for_agent(keys: &[&Signer], description: impl FnOnce() -> String) {
    if keys.iter().any(|key| matches!(key, Signer::Agent(_))) && std::io::stderr().is_terminal() {
        eprintln!("{}Signing with the SSH agent. Touch your security key only if this is right.", description());
    }
}

/// Whether the action can be signed again after a concurrent change to the title. A decision over the title cannot,
/// because the owner made it for the state that they saw.
fn is_safe_to_retry(action: &Action) -> bool {
    match action {
        // RRsets must be computed again, which `edit::apply` does.
        Action::Set { .. } => AccessRequest::from_action(action).is_some(),
        Action::Renew | Action::Notarise { .. } | Action::Accept => true,
        Action::IssueCertificate { .. }
        | Action::IssueCertificateFor { .. }
        | Action::IssueOneSidedCertificate { .. } => true,
        Action::RevokeCertificate { .. } => true,
        Action::Register | Action::RegisterWith { .. } | Action::Release | Action::AcceptWithCertificates => false,
        Action::Transfer { .. } | Action::Protect { .. } | Action::ProtectWithCertificates { .. } => false,
        Action::Cancel | Action::CancelOf { .. } => false,
        Action::Complete | Action::CompleteWithCertificates => false,
    }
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
    let bytes = signed.to_bytes();
    if bytes.len() > limits::MAX_OPERATION {
        let refusal = Refusal::TooLarge { bytes: bytes.len() };
        return Ok(Done::Told(Report::refused(refusal.code(), &refusal.to_string())));
    }
    let file = receipt.map(Replacement::open).transpose()?;
    let submission = if sealed { client.submit_sealed(&signed).await } else { client.submit(&signed).await };
    let (digest, Operation { title, valid_until, .. }) = (SignedOperation::digest_of_bytes(&bytes), &signed.operation);
    let submission = submission.map_err(|cause| outcome_unknown(&cause, title, digest, *valid_until))?;
    conclude(client, bytes, submission, file.zip(receipt)).await
}

pub fn outcome_unknown(cause: &NotConfirmed, title: &Name, digest: Digest, valid_until: Timestamp) -> Failure {
    Failure::NotConfirmed(format!(
        "{cause}\nOperation {digest} may still be executed until {}; check with `torrens title history {title}`.",
        date(valid_until)
    ))
}

/// Writes the receipt of the submitted request `bytes`, if one is wanted, and reports its result.
pub async fn conclude(
    client: &Client,
    bytes: Vec<u8>,
    submission: Submission,
    receipt: Option<(Replacement, &Path)>,
) -> Result<Done, Failure> {
    let (file, receipt) = receipt.unzip();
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
        if let Some(reason) = registration::host_reservation(client, name).await {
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
