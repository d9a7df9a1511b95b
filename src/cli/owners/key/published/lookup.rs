//! `torrens key lookup` and `torrens key pin`

use std::time::Duration;

use serde_json::json;
use tokio::time::timeout;

use super::purpose;
use crate::cli::support::cluster::{ClusterArgs, absolute_name, public_key};
use crate::cli::support::deeds::key_set;
use crate::cli::support::output::{Failure, Report};
use crate::cli::support::views::recoveries;
use crate::limits::ALERT_CHECK_MS;
use torrens_client::internal::keys::{FoundKeys, LookupError, Pin, Purpose, Slot};
use torrens_client::report::protection::Keys;
use torrens_client::seen::Seen;
use torrens_client::shell::shell_word;
use torrens_client::{Client, PublicKey, PublishedKey};
use torrens_zone::name::Name;

const SSH_PORT: u16 = 22;

#[derive(Debug, clap::Args)]
#[command(mut_arg("timeout", |arg| arg.default_value("4").help("Timeout in seconds for the whole lookup")))]
#[command(after_help = "\
Prints authorized_keys lines for ssh-user, known_hosts lines for ssh-host, allowed_signers lines for
signing, and TLSA data for tls. It asks the replicas directly, and n - f of them must agree. If they do
not, or the name has no such key, it prints no key and fails. Wildcards and aliases supply no keys.
A lookup that times out after it has verified a newer cluster configuration is repeated once.

Use --pin wherever the keys grant access. Without it, the name's next owner gains that access.
A signed pin also leaves out, and reports, each key that the owners have not signed.

Examples:
  torrens key lookup alice.names.example --for ssh-user
  torrens key lookup mail.alice.names.example --for tls --port 25")]
pub struct Args {
    /// A title, or a name below one
    #[arg(value_parser = absolute_name)]
    name: Name,
    /// What the keys are used for
    #[arg(long = "for", value_name = "PURPOSE", value_parser = purpose())]
    purpose: Purpose,
    /// TCP port of the service [default: 443 for tls, 22 for ssh-host]
    #[arg(long)]
    port: Option<u16>,
    /// Refuse if the name's registration, owner keys or threshold have changed since `torrens key pin` printed this
    #[arg(long)]
    pin: Option<Pin>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        if self.port.is_some() && matches!(self.purpose, Purpose::SshUser | Purpose::Signing) {
            return Err(Failure::Usage("--port applies only to ssh-host and tls".into()));
        }
        let slot = Slot::new(self.name.clone(), self.purpose, self.port).map_err(Failure::Usage)?;
        let FoundKeys { keys: records, unsigned } = match client(&self.cluster)?.published_keys(&slot, self.pin).await {
            Ok(found) => found,
            Err(error @ LookupError::PinMismatch(_)) if self.pin.is_some_and(|pin| pin.is_signed()) => {
                let advice =
                    "Ask the person that you trust for a new signed pin. Do not take owner keys from the cluster";
                return Ok(Report::refused("pin-mismatch", &format!("{error}. {advice}")));
            }
            Err(error) => return refusal(error, &self.cluster),
        };
        let (mut text, mut keys, purpose) = (String::new(), Vec::new(), self.purpose.as_str());
        for PublishedKey { key, fingerprint, .. } in records {
            let line = self.line(&key);
            text.extend([line.as_str(), "\n"]);
            keys.push(json!({ "key": key, "fingerprint": fingerprint, "line": line }));
        }
        let mut report = match (keys.is_empty(), unsigned.is_empty()) {
            (false, _) => Report::accepted(text, json!({ "name": self.name, "purpose": purpose, "keys": keys })),
            (true, true) => {
                Report::refused("no-such-key", &format!("no valid {purpose} key is published at {}", slot.owner))
            }
            (true, false) => {
                let advice = "the owners sign one with `torrens key publish`";
                Report::refused("no-such-key", &format!("no key at {} is signed: {advice}", slot.owner))
            }
        };
        if self.pin.is_some_and(|pin| pin.is_signed()) {
            report.json["unsigned"] = unsigned.into_iter().map(|key| key.fingerprint).collect();
        }
        Ok(report)
    }

    fn line(&self, key: &str) -> String {
        let host = self.name.to_host();
        match (self.purpose, self.port) {
            (Purpose::SshUser, _) => format!("{key} {host}"),
            (Purpose::SshHost, Some(port)) if port != SSH_PORT => format!("[{host}]:{port} {key}"),
            (Purpose::SshHost | Purpose::Signing, _) => format!("{host} {key}"),
            _ => key.into(),
        }
    }
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Pass the pin to `torrens key lookup --pin`. It covers the whole title. It survives renewals and changes
of records, but not a transfer, a release, or a change of the owner keys or their threshold.

A signed pin admits only keys that the owners signed with `torrens key publish`, even if all replicas
collude. The owner makes it from her own key files, and sends it over a channel that both sides trust.

A plain pin relies on the replicas, and also admits the keys that a delegate publishes. Compare it
with the one that the owner gets.

Examples:
  torrens key pin alice.names.example --signed --owner alice.pub
  torrens key pin alice.names.example --signed --owner alice.pub --owner bob.pub --threshold 2
  torrens key pin alice.names.example")]
pub struct PinArgs {
    /// A title, or a name below one
    #[arg(value_parser = absolute_name)]
    name: Name,
    /// Make a pin that demands the owners' signature for each key
    #[arg(long, requires = "owners")]
    signed: bool,
    /// An owner's public key or key file, never copied from the cluster; repeat for every owner
    #[arg(long = "owner", value_name = "PUBKEY", value_parser = public_key, requires = "signed")]
    owners: Vec<PublicKey>,
    /// Number of owner keys that must sign; required for several
    #[arg(long, value_name = "N", requires = "signed")]
    threshold: Option<u8>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl PinArgs {
    /// The replicas can cause a warning, but have no say in the pin.
    async fn signed_pin(&self) -> Result<Report, Failure> {
        let (owners, client) = (key_set(&self.owners, self.threshold, "--threshold")?, client(&self.cluster)?);
        let pin = Pin::signed(client.anchor(), owners.keys(), owners.needed()).expect("the set is valid");
        let (name, owners) = (&self.name, Keys::from(&owners));
        match timeout(Duration::from_millis(ALERT_CHECK_MS), client.pin(name)).await {
            Ok(Ok((_, reported, _))) if reported == owners => {}
            Ok(Ok(_)) => tracing::warn!(
                "the cluster reports other owners or another threshold for {name}, so lookups with this pin fail for now"
            ),
            Ok(Err(error)) => tracing::warn!("cannot check the owners of {name}: {error}"),
            Err(_) => tracing::warn!("cannot check the owners of {name}: the cluster did not answer in time"),
        }
        Ok(Report::accepted(
            format!("{pin}\n"),
            json!({ "name": name, "pin": pin.to_string(), "owners": owners, "signed": true }),
        ))
    }

    pub async fn run(self) -> Result<Report, Failure> {
        if self.signed {
            return self.signed_pin().await;
        }
        match client(&self.cluster)?.pin(&self.name).await {
            Ok((pin, owners, since)) => {
                eprintln!("Owned since {since} by {} of {}", owners.needed, owners.keys.join(", "));
                let json = json!({ "name": self.name, "pin": pin.to_string(), "owners": owners, "since": since });
                Ok(Report::accepted(format!("{pin}\n"), json))
            }
            Err(error) => refusal(error, &self.cluster),
        }
    }
}

/// Other commands ignore a saved configuration that they cannot load. That would let former members answer a lookup.
fn client(args: &ClusterArgs) -> Result<Client, Failure> {
    let args = args.or_machine_state();
    let client = args.client()?;
    if let Some(folder) = args.state.as_ref().filter(|_| client.configuration().is_none())
        && let Some(file) = Seen::in_folder(folder, client.anchor()).beside("configuration")
        && file.try_exists().unwrap_or(true)
    {
        let file = file.display();
        return Err(Failure::Usage(format!(
            "{file} is unreadable or damaged, so the current members are unknown. On a joined machine, \
             `sudo torrens trust update` repairs it"
        )));
    }
    if let Some(folder) = args.state.as_ref().filter(|folder| !folder.exists()) {
        return Err(Failure::Usage(format!(
            "{} does not exist, so the current members are unknown: correct --state, or create the directory",
            folder.display()
        )));
    }
    Ok(client)
}

fn refusal(error: LookupError, cluster: &ClusterArgs) -> Result<Report, Failure> {
    let mut message = error.to_string();
    Ok(match error {
        LookupError::NotConfirmed(error) => return Err(error.into()),
        LookupError::NoTitle(refusal) => Report::refused(refusal.code(), &message),
        LookupError::Expired(_) | LookupError::Hidden(_) => Report::refused("no-such-key", &message),
        LookupError::Unaccepted(recovery) => recoveries::refusal(&recovery, Some(&cluster.or_machine_state())),
        LookupError::NoOwner(_) => Report::refused("cannot-pin", &message),
        LookupError::PinMismatch(title) => {
            let state = cluster.state.iter().map(|it| format!(" --state {}", shell_word(&it.to_string_lossy())));
            message += &format!(
                ". A sale can look like a change of key. Ask the person that you trust whether the name and its keys are \
                 still theirs, then pin it again:\n  torrens key pin {title}{}{}",
                cluster.option(),
                state.collect::<String>()
            );
            Report::refused("pin-mismatch", &message)
        }
        _ => return Err(Failure::Usage(message)),
    })
}
