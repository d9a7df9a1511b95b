//! `torrens title allow-acme`

use std::path::{Path, PathBuf};

use super::set::Mode;
use crate::cli::support::edit;
use crate::cli::support::operation::{OwnerArgs, missing_title};
use crate::cli::support::output::{Failure, Report};
use torrens_client::Client;
use torrens_client::input::{self, InputError};
use torrens_registry::ca::acme::consent::Record;
use torrens_registry::ca::acme::{Account, account, consent};

#[derive(Debug, clap::Args)]
#[command(after_help = "\
An authorized account can order certificates with any ACME client, from any replica's directory at
https://HOST:5304/acme/directory. Without this authorization, an account must pass a dns-01 challenge
for each order.

Identify the account by its key file. certbot stores it as accounts/…/private_key.json under
/etc/letsencrypt. If the client is on another machine, copy only the public key:
`openssl pkey -in KEY -pubout`.

The authorization is a dns-persist-01 TXT record at _validation-persist.NAME. It covers NAME, its
subdomains and wildcards.

Examples:
  torrens title allow-acme alice.names.example --key alice.key --account-key private_key.json
  torrens title allow-acme alice.names.example --key alice.key --account-key private_key.json --remove")]
pub struct Args {
    #[command(flatten)]
    owner: OwnerArgs,
    /// ACME account key file (JWK or PEM); the public key is sufficient
    #[arg(long, value_name = "FILE", required_unless_present = "account", conflicts_with = "account")]
    account_key: Option<PathBuf>,
    /// ACME account URL; less safe than --account-key, because the URL came from a single replica
    #[arg(long, value_name = "URL", value_parser = thumbprint_in_url)]
    account: Option<String>,
    /// Remove this account's authorization
    #[arg(long, alias = "no-more")]
    remove: bool,
    #[command(flatten)]
    mode: Mode,
}

/// With the key's thumbprint in its place: what it names stays the same.
fn thumbprint_in_url(text: &str) -> Result<String, String> {
    let thumbprint = account::thumbprint_of_uri(text);
    thumbprint
        .ok_or_else(|| "expected a complete ACME account URL, including /acme/acct/ and the account ID".to_owned())
}

fn thumbprint_in_file(path: &Path) -> Result<String, InputError> {
    let account = Account::check_key_file(&input::read(path)?);
    account.map(|account| account.thumbprint()).map_err(|cause| InputError::new(path, None, cause))
}

/// Whether a line of the zone names this account, by its key or the thumbprint.
fn names(line: &str, account: &str) -> bool {
    let text: String = line.split_once(" IN TXT ").map_or("", |(_, text)| text).replace("\" \"", "").replace('"', "");
    let uri = Record::read(text.as_bytes()).and_then(|record| account::thumbprint_of_uri(record.account));
    uri.is_some_and(|thumbprint| thumbprint == account)
}

impl Args {
    /// The thumbprint of the key that the account had first; none if it has another one than this now.
    async fn account(&self, client: &Client) -> Result<Option<String>, Failure> {
        if let Some(path) = &self.account_key {
            let key = thumbprint_in_file(path)?;
            let account = client.acme_account(&key).await;
            return Ok(account.map_or_else(
                |_| {
                    // Those of releases before this one have no such answer.
                    tracing::warn!(
                        "cannot look up the account for this key; assuming it is the account's original key"
                    );
                    Some(key)
                },
                |account| account.body,
            ));
        }
        if !self.remove {
            tracing::warn!(
                "the account URL came from a single replica; a Byzantine replica could have substituted its own account. \
                 Use `--account-key FILE` to confirm the account with several replicas"
            );
        }
        Ok(Some(self.account.clone().expect("required without a key")))
    }

    pub async fn run(self) -> Result<Report, Failure> {
        let owner = self.owner.open()?;
        let Some(account) = self.account(&owner.client).await? else {
            let message = "this account key has been replaced: pass the current key or the account URL";
            return Ok(Report::refused("no-such-account", message));
        };
        let place = consent::place(&owner.name)
            .ok_or_else(|| Failure::Usage("the name is too long for a _validation-persist record".into()))?;
        let title = owner.client.title_at(&owner.name, std::slice::from_ref(&place)).await?;
        let Some(title) = title.body else { return missing_title(&owner.client, &owner.name).await.map(Report::from) };
        let beginning = format!("{place} ");
        let is_text = |line: &&String| line.starts_with(&beginning) && line.contains(" IN TXT ");
        let existing = title.records.iter().filter(is_text).filter(|line| names(line, &account));
        let existing: Vec<String> = existing.cloned().collect();
        if self.remove && existing.is_empty() {
            let message = format!("no record at {place} authorizes this account");
            return Ok(Report::refused("not-allowed-before", &message));
        }
        let text = consent::text(&title.zone, &account::uri(&account, &title.zone));
        let (added, may) = match self.remove {
            true => (Vec::new(), "may no longer order certificates"),
            false => (vec![format!("{place} 300 TXT \"{text}\"")], "may order certificates"),
        };
        let next = format!("The account {account} {may} for {} and its subdomains.\n", owner.name);
        let input = edit::exchange(&owner.name, &existing, &added);
        self.mode.run(&owner, input, |applied| applied.report(&next)).await
    }
}
