//! `torrens key lookup` and `torrens key pin`

use serde_json::json;

use super::purpose;
use crate::cli::support::cluster::{ClusterArgs, absolute_name};
use crate::cli::support::output::{Failure, Report};
use crate::cli::support::views::recoveries;
use torrens_client::internal::keys::{LookupError, Pin, Purpose, Slot};
use torrens_client::seen::Seen;
use torrens_client::shell::shell_word;
use torrens_client::{Client, PublishedKey};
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
        let records = match client(&self.cluster)?.look_up_keys(&self.name, self.purpose, self.port, self.pin).await {
            Ok(records) => records,
            Err(error) => return refusal(error, &self.cluster),
        };
        let (mut text, mut keys, purpose) = (String::new(), Vec::new(), self.purpose.as_str());
        for PublishedKey { key, fingerprint, .. } in records {
            let line = self.line(&key);
            text.extend([line.as_str(), "\n"]);
            keys.push(json!({ "key": key, "fingerprint": fingerprint, "line": line }));
        }
        if keys.is_empty() {
            return Ok(Report::refused(
                "no-such-key",
                &format!("no valid {purpose} key is published at {}", slot.owner),
            ));
        }
        Ok(Report::accepted(text, json!({ "name": self.name, "purpose": purpose, "keys": keys })))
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
Compare the pin with the one that the owner gets, over a channel that you trust, and pass it to
`torrens key lookup --pin`. It covers the whole title. It survives renewals and changes of records, but
not a transfer, a release, or a change of the owner keys or their threshold.

Example:
  torrens key pin alice.names.example")]
pub struct PinArgs {
    /// A title, or a name below one
    #[arg(value_parser = absolute_name)]
    name: Name,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl PinArgs {
    pub async fn run(self) -> Result<Report, Failure> {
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
