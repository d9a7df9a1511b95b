//! `torrens title accept`

use crate::cli::owners::key::published::Inventory;
use crate::cli::support::access::{ChangeReport, DryRun};
use crate::cli::support::edit::{self, EditError};
use crate::cli::support::operation::{Done, OwnerArgs, Session};
use crate::cli::support::output::{Exit, Failure, Report};
use crate::cli::support::pasted::find;
use torrens_client::Name;
use torrens_client::internal::deeds::{Caveat, Chain, StepKind};
use torrens_client::owner::Change;
use torrens_client::shell::shell_word;
use torrens_client::signer::Signer;
use torrens_registry::internal::post_quantum::{claim_text, parse_claim};

const UNSIGNED: &str =
    "Your signed pin admits one only if you sign it with `torrens key publish`, from its holder's file.\n";

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Accepting revokes the previous owner's certificates for the name. If you keep them, anyone who has
their private keys can impersonate the name until they expire.

ACME authorizations and challenge records are deleted. All other records stay, including the SSH,
signing and TLS keys that the previous owner published. The command lists those keys.

The command prints the keys that signed the offer, but cannot know whether they are the seller's.
To check that, verify the name's deed with `torrens verify --from` and the seller's key.

Examples:
  torrens title accept alice.names.example. --key bob.key --clear-keys
  torrens title accept alice.names.example. --key bob.key --cluster cluster.toml
  torrens title accept 192.0.2.64/27 --key bob.key --code torrens-claim:…")]
pub struct Args {
    #[command(flatten)]
    pub owner: OwnerArgs,
    /// Do not revoke the name's certificates, for example if both keys are yours or the server moves with the name
    #[arg(long)]
    pub keep_certificates: bool,
    /// After accepting, withdraw all keys that the previous owner published
    #[arg(long)]
    pub clear_keys: bool,
    /// Claim code from the registry, or a file that contains it; --key becomes the owner
    #[arg(long, value_name = "CODE")]
    pub code: Option<String>,
    #[command(flatten)]
    pub preview: DryRun,
}

#[derive(Default, serde::Serialize)]
struct Acceptance {
    /// Always false: the user names no seller, so no chain is verified.
    deed_reaches_owners: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    offer_signers: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    previous_keys: Option<serde_json::Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    keys_cleared: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    keys_error: Option<String>,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let mut owner = self.owner.open()?;
        // The identifier of a P-256 key also starts with `ed25519:`.
        let new_owner = match &owner.key {
            Signer::File(key) => key.public().to_string(),
            key if key.public().is_post_quantum() => key.public().to_string(),
            Signer::Agent(key) => format!("{} (the identifier of your SSH key)", key.public()),
            Signer::Passkey(key) => format!("{} (the identifier of your passkey)", key.public()),
        };
        let claim = self.code.as_ref().map(|code| find(code, "claim code", parse_claim)).transpose()?;
        let api = owner.api();
        let request = match claim {
            Some(claim) => api.accept_code(&claim_text(&claim), self.keep_certificates).await,
            None => api.accept(None, self.keep_certificates).await,
        };
        let mut report = self.preview.submit(&owner, request).await?;
        let mut details = Acceptance::default();
        let mut exit = None;
        match &mut report.done {
            Done::Refused(denial) if denial.code == "not-offered-to-you" => {
                denial.advice += match self.code {
                    Some(_) => "This claim code is for another title, or the registry has replaced it.\n",
                    None => "If the registry sent you a claim code, add --code CODE.\n",
                };
            }
            Done::Accepted(_) => {
                let name = &owner.name;
                report.summary = format!(
                    "{name} belongs to {new_owner}. Any ACME authorizations and challenge records were deleted. To review its other \
                     records:\n  torrens title show {name}{}\n",
                    self.owner.cluster.option()
                );
                // The registry names no key in its offer. Replicas show any other offer only once it is accepted.
                if self.code.is_none() {
                    details.offer_signers = offer_signers(&owner).await;
                    report.summary.extend(details.offer_signers.as_ref().map(|signers| offer_text(name, signers)));
                }
                // The receipt is for the acceptance.
                owner.receipt = None;
                super::owned::remember(&owner.client, &owner.key.public(), name);
                let result = self.handle_keys(&owner, &mut details).await;
                details.keys_cleared = Some(self.clear_keys && result.is_ok());
                report.advice = result.unwrap_or_else(|error| {
                    let (failure, why) = cause_of(error);
                    // The transfer stands, so the command fails only if it was asked to clear the keys.
                    exit = self.clear_keys.then_some(failure);
                    let why = details.keys_error.insert(why.trim_end().into());
                    format!("The previous owner's keys may still be published: {why}\n{}", self.advice())
                });
            }
            _ => {}
        }
        if details.keys_cleared.unwrap_or(self.clear_keys && self.preview.dry_run) {
            report.access.iter_mut().for_each(Change::remove_published_keys);
        }
        let report = Report::from(report.with(details));
        Ok(Report { exit: exit.unwrap_or(report.exit), ..report })
    }

    /// Lists or clears the previous owner's keys. They are read after the transfer, when that owner can add no more.
    async fn handle_keys(&self, owner: &Session, details: &mut Acceptance) -> Result<String, EditError> {
        let keys = Inventory::read(&owner.client, &owner.name).await?;
        details.previous_keys = Some(keys.json());
        if keys.0.is_empty() {
            return Ok(String::new());
        }
        if !self.clear_keys {
            return Ok(format!(
                "The previous owner's keys are still published:\n{}{UNSIGNED}{}",
                keys.text(),
                self.advice()
            ));
        }
        edit::apply(owner, &keys.deletion().into()).await?;
        Ok(format!("Withdrew the previous owner's keys:\n{}", keys.text()))
    }

    fn advice(&self) -> String {
        let name = shell_word(&self.owner.name.to_string());
        format!("To withdraw them:\n  torrens key withdraw {name} --all --subdomains{}\n", self.owner.repeated())
    }
}

fn cause_of(error: EditError) -> (Exit, String) {
    match &error {
        EditError::Refused(denial) => (Exit::Refused, denial.text()),
        EditError::Failed(failure @ (Failure::Usage(why) | Failure::NotConfirmed(why))) => {
            (failure.exit(), why.clone())
        }
    }
}

/// The keys that signed the offer which the owner has just accepted. Warns if the deed shows none.
async fn offer_signers(Session { client, name, key, .. }: &Session) -> Option<Vec<String>> {
    let Ok(Some(deed)) = client.deed_since(name, u64::MAX).await else {
        tracing::warn!(
            "the deed of {name} could not be read after the transfer. To check it, run `torrens title prove {name} --deeds --out FILE`"
        );
        return None;
    };
    let clusters = [client.anchor().network];
    let last = deed.steps().last().and_then(|step| Chain::new(name, &clusters, None).follow(step).ok());
    let last = last.filter(|it| it.kind == StepKind::Transfer && it.signers == [key.public()]);
    let last = last.filter(|it| !it.caveats.contains(&Caveat::OtherCluster));
    let signers = Vec::from_iter(last.iter().flat_map(|it| &it.requesters).map(ToString::to_string));
    if signers.is_empty() {
        tracing::warn!(
            "the deed of {name} does not show an offer to your key, so it cannot prove this transfer. That happens if \
             the seller did not use --to PUBKEY, or used an older release"
        );
        return None;
    }
    Some(signers)
}

fn offer_text(name: &Name, signers: &[String]) -> String {
    format!(
        "An offer to your key is signed by {}. To check that it comes from the seller:\n  \
         torrens title prove {name} --deeds --out FILE\n  torrens verify FILE --from SELLER_KEY\n",
        signers.join(", ")
    )
}
