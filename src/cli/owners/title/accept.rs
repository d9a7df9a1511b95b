//! `torrens title accept`

use crate::cli::owners::key::published::Inventory;
use crate::cli::support::access::{ChangeReport, DryRun};
use crate::cli::support::deeds;
use crate::cli::support::edit::{self, EditError};
use crate::cli::support::operation::{Done, OwnerArgs, Session};
use crate::cli::support::output::{Exit, Failure, Report};
use crate::cli::support::pasted::find;
use torrens_client::NotConfirmed;
use torrens_client::internal::deeds::{Caveat, Chain, Deed};
use torrens_client::shell::shell_word;
use torrens_client::signer::Signer;
use torrens_registry::directory::claim::ClaimCode;

const UNSIGNED: &str =
    "Your signed pin admits one only if you sign it with `torrens key publish`, from its holder's file.\n";

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Accepting revokes the previous owner's certificates for the name. If you keep them, anyone who has
their private keys can impersonate the name until they expire.

ACME authorizations and challenge records are deleted. All other records stay, including the SSH,
signing and TLS keys that the previous owner published. The command lists those keys.

The command warns if no chain of signatures in the name's deed leads to the current owners. Colluding
replicas could invent a whole chain: `torrens verify --from` with the seller's key rules that out.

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

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let mut owner = self.owner.open()?;
        // The identifier of a P-256 key also starts with `ed25519:`.
        let new_owner = match &owner.key {
            Signer::File(key) => key.public().to_string(),
            Signer::Agent(key) => format!("{} (the identifier of your SSH key)", key.public()),
            Signer::Passkey(key) => format!("{} (the identifier of your passkey)", key.public()),
        };
        let claim = self.code.as_ref().map(|code| find(code, "claim code", ClaimCode::parse)).transpose()?;
        let api = owner.api();
        let (request, deed) =
            tokio::join!(api.accept(claim, self.keep_certificates), owner.client.deed(&owner.name, 0));
        let mut has_chain = request.is_ok() && check_seller(&owner, deed);
        let (done, mut change) = self.preview.submit(&owner, request).await?;
        let mut report = match done {
            Done::Told(report) if self.clear_keys && self.preview.dry_run && report.exit == Exit::Accepted => {
                change.remove_published_keys();
                change.dry_run()
            }
            Done::Told(mut report) => {
                if report.has_code("not-offered-to-you") {
                    report.text += match self.code {
                        Some(_) => "This claim code is for another title, or the registry has replaced it.\n",
                        None => "If the registry sent you a claim code, add --code CODE.\n",
                    };
                }
                report
            }
            Done::Accepted(accepted) => {
                let (name, cluster) = (&owner.name, self.owner.cluster.option());
                let mut report = accepted.report(&format!(
                    "{name} belongs to {new_owner}. Any ACME authorizations and challenge records were deleted. To review its other \
                     records:\n  torrens title show {name}{cluster}\n"
                ));
                // The registry names no key in its offer. Replicas show any other offer only once it is accepted.
                has_chain &= self.code.is_none();
                has_chain = has_chain && check_offer(&owner).await;
                // The receipt is for the acceptance.
                owner.receipt = None;
                super::owned::remember(&owner.client, &owner.key.public(), name);
                let summary_end = report.text.len();
                if let Err(error) = self.handle_keys(&owner, &mut report).await {
                    self.add_failure(error, &mut report);
                } else if self.clear_keys {
                    change.remove_published_keys();
                }
                // The command that withdraws the keys stays on the last line.
                let keys = report.text.split_off(summary_end);
                let mut report = change.add_to(report);
                report.text += &keys;
                report
            }
        };
        report.json["deed_reaches_owners"] = has_chain.into();
        Ok(report)
    }

    /// Lists or clears the previous owner's keys. They are read after the transfer, when that owner can add no more.
    async fn handle_keys(&self, owner: &Session, report: &mut Report) -> Result<(), EditError> {
        let keys = Inventory::read(&owner.client, &owner.name).await?;
        report.json["previous_keys"] = keys.json();
        match (keys.0.is_empty(), self.clear_keys) {
            (true, _) => {}
            (false, true) => {
                edit::apply(owner, &keys.deletion().into()).await?;
                report.text += &format!("Withdrew the previous owner's keys:\n{}", keys.text());
            }
            (false, false) => {
                report.text += &format!(
                    "The previous owner's keys are still published:\n{}{UNSIGNED}{}",
                    keys.text(),
                    self.advice()
                );
            }
        }
        report.json["keys_cleared"] = self.clear_keys.into();
        Ok(())
    }

    /// The transfer stands, so the command fails only if it was asked to clear the keys.
    fn add_failure(&self, error: EditError, report: &mut Report) {
        let (exit, why) = match &error {
            EditError::Refused(refusal) => (refusal.exit, refusal.text.trim_end()),
            EditError::Failed(failure @ (Failure::Usage(why) | Failure::NotConfirmed(why))) => {
                (failure.exit(), why.as_str())
            }
        };
        report.text += &format!("The previous owner's keys may still be published: {why}\n{}", self.advice());
        report.json["keys_cleared"] = false.into();
        report.json["keys_error"] = why.into();
        if self.clear_keys {
            report.exit = exit;
        }
    }

    fn advice(&self) -> String {
        let name = shell_word(&self.owner.name.to_string());
        format!("To withdraw them:\n  torrens key withdraw {name} --all --subdomains{}\n", self.owner.repeated())
    }
}

/// Whether the deed is valid, and its last chain leads to the owners before the transfer. Warns otherwise.
fn check_seller(Session { client, name, .. }: &Session, deed: Result<Option<Deed>, NotConfirmed>) -> bool {
    let finding = match deed {
        Ok(Some(deed)) if deeds::report(&deed, &[client.anchor().network], None).1 => return true,
        Ok(_) => "no chain of signatures was found",
        Err(_) => "the deed could not be read, so no signatures were checked",
    };
    tracing::warn!(
        "{finding} for the current owners of {name} Only the cluster says that they hold it. For details, run \
         `torrens title prove {name} --deeds --out FILE`"
    );
    false
}

/// Whether the deed's last step continues the chain before it. Warns otherwise.
async fn check_offer(Session { client, name, .. }: &Session) -> bool {
    let (Ok(Some(deed)), clusters) = (client.deed(name, 0).await, [client.anchor().network]) else {
        tracing::warn!(
            "the deed of {name} could not be read after the transfer. To check it, run `torrens title prove {name} \
             --deeds --out FILE`"
        );
        return false;
    };
    let mut chain = Chain::new(name, &clusters, None);
    let findings: Result<Vec<_>, _> = deed.steps().map(|step| chain.follow(step)).collect();
    let continues = findings.is_ok_and(|all| all.last().is_some_and(|last| !last.caveats.contains(&Caveat::NewChain)));
    if !continues {
        tracing::warn!(
            "the deed of {name} does not show an offer to your key, so it cannot prove this transfer. That happens if \
             the seller did not use --to PUBKEY, or used an older release"
        );
    }
    continues
}
