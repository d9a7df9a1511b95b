//! `torrens agent`: runs [`torrens_agent`] in the foreground.

use std::io::Write;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use futures_util::future::{OptionFuture, join, join_all};
use serde_json::Value;

use crate::cli::support::cluster::{ClusterArgs, absolute_name, title_name};
use crate::cli::support::output::{Failure, Report};
use crate::cli::support::signals::stop;
use torrens_agent::{Agent, acme, serve, tools};
use torrens_client::{keyfile, seen};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::internal::OwnerKey;
use torrens_zone::name::Name;

/// Run a local RFC 2136 and ACME server for standard DNS tools and certificate clients
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The agent is a DNS server that accepts dynamic updates (RFC 2136) and zone transfers (AXFR), both authenticated with \
TSIG. It signs each update with your key, submits it to the cluster, and responds once the change is committed. \
It generates the TSIG secret on first start and never sends it to the replicas. On startup it prints its address and \
an example command for each client.

A client may use either the cluster's zone or one of your titles as its zone. The agent logs the reason for each \
rejected update to standard error.

With --acme, the agent is also an ACME server (RFC 8555) for certbot, lego, Caddy, Traefik and others. It writes a \
configuration file with a credential for each client. Clients complete no challenge: the agent authorizes their orders \
with your key, and fails over between replicas.

Examples:
  torrens agent --key alice.key
  torrens agent --key alice.key --acme
  torrens agent --key alice.key --acme 192.0.2.10:5314 --acme-host acme.alice.names.example --allow-remote
  torrens agent --key alice.key --acme --acme-credential web=www.alice.names.example
  torrens agent --key alice.key --key bob.key --name alice.names.example --name bob.names.example
  torrens agent --key registry.key --register
  torrens agent --key keys/ --listen 127.0.0.1:53 --listen [::1]:53")]
pub struct Args {
    /// Owner key file, or a directory of *.key files (repeatable)
    #[arg(long = "key", value_name = "FILE", required = true)]
    keys: Vec<PathBuf>,
    /// Address to listen on, UDP and TCP (repeatable). Generated client configuration uses the first
    #[arg(long, value_name = "ADDRESS:PORT", default_value = tools::ADDRESS, value_delimiter = ',')]
    listen: Vec<SocketAddr>,
    /// Allow listening on non-loopback addresses. Any client with the TSIG secret can change your records
    #[arg(long, alias = "let-others-in")]
    allow_remote: bool,
    /// File with TSIG keys, as algorithm:name:secret or in the format of BIND, Knot or NSD [default: a generated key]
    #[arg(long, value_name = "FILE")]
    tsig_key: Option<PathBuf>,
    /// Title to include in transfers of its parent zone (repeatable). Not needed to transfer the title itself
    #[arg(long = "name", value_name = "NAME", value_parser = title_name)]
    names: Vec<Name>,
    /// With the registry key, register free names that updates add records to. Addresses in reverse zones need no option
    #[arg(long)]
    register: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    acme: AcmeArgs,
}

#[derive(Debug, clap::Args)]
struct AcmeArgs {
    /// Also serve ACME over HTTPS, on 127.0.0.1:5314 or the given address (repeatable)
    #[arg(long, value_name = "ADDRESS:PORT", num_args = 0..=1, default_missing_value = acme::ADDRESS)]
    #[arg(value_delimiter = ',')]
    acme: Vec<SocketAddr>,
    /// Name under your title by which other machines reach the ACME server. The agent obtains its certificate
    #[arg(long, value_name = "NAME", value_parser = absolute_name, requires = "acme")]
    acme_host: Option<Name>,
    /// Also create a credential that can order only these names and their subdomains (repeatable)
    #[arg(long, value_name = "LABEL=NAME,…", requires = "acme")]
    acme_credential: Vec<acme::Restriction>,
    /// Admit ACME clients on loopback without a credential. Every user of this machine can then get certificates
    #[arg(long, requires = "acme")]
    acme_allow_loopback: bool,
    /// Path of ca.pem on the clients' machines, for the generated configuration [default: the agent's own copy]
    #[arg(long, value_name = "FILE", requires = "acme")]
    acme_ca_path: Option<PathBuf>,
}

impl AcmeArgs {
    async fn start(
        self,
        agent: &Arc<Agent>,
        signers: Vec<PublicKey>,
        folder: &Path,
    ) -> Result<Option<acme::Server>, Failure> {
        if self.acme.is_empty() {
            return Ok(None);
        }
        let config = acme::Config {
            listen: self.acme,
            signers,
            host: self.acme_host,
            restrictions: self.acme_credential,
            allow_loopback: self.acme_allow_loopback,
            ca_path: self.acme_ca_path,
        };
        match acme::Server::start(Arc::clone(agent), config, &folder.join("acme")).await {
            Ok(server) => Ok(Some(server)),
            Err(acme::StartError::Unavailable(message)) => Err(Failure::NotConfirmed(message)),
            Err(error) => Err(Failure::Usage(error.to_string())),
        }
    }
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let mut requested = self.listen.iter().chain(&self.acme.acme);
        if let Some(address) = requested.find(|address| !address.ip().is_loopback() && !self.allow_remote) {
            let message = format!("{address} is not a loopback address: pass --allow-remote to listen on it");
            return Err(Failure::Usage(message));
        }
        let keys = keys(&self.keys)?;
        let client = self.cluster.client()?;
        let folder = self.cluster.state.clone().or_else(seen::folder_of_user).ok_or_else(|| {
            Failure::Usage(
                "neither XDG_STATE_HOME nor HOME is set: pass --state with a directory for the TSIG key".into(),
            )
        })?;
        let (mut sockets, mut addresses) = (Vec::new(), Vec::new());
        for &address in &self.listen {
            let failed =
                |error| Failure::Usage(format!("cannot listen on {address}: {error}; choose another with --listen"));
            let only_v6 = self.listen.iter().any(|other| other.is_ipv4() && other.port() == address.port());
            let (udp, tcp) = serve::bind(address, only_v6).map_err(failed)?;
            addresses.push(udp.local_addr().map_err(failed)?);
            sockets.push((udp, tcp));
        }
        let Some((&address, others)) = addresses.split_first() else {
            return Err(Failure::Usage("--listen needs an address".into()));
        };
        let folder = tools::folder(&folder, address);
        let tsig_key = self.tsig_key.as_deref();
        let secrets =
            tools::prepare_with_key(&folder, address, tsig_key).map_err(|error| Failure::Usage(error.to_string()))?;
        let signers = keys.iter().map(OwnerKey::public).collect();
        let agent = Arc::new(Agent::with_any_keys(client, keys, self.names, secrets).registering_hosts(self.register));
        let acme = self.acme.start(&agent, signers, &folder).await?;
        let text = tools::introduction(address, others, &folder, tsig_key)
            + acme.as_ref().map_or("", acme::Server::introduction);
        // Standard output may be closed.
        let _ = std::io::stdout().write_all(text.as_bytes());
        let servers = sockets.into_iter().map(|(udp, tcp)| serve::serve(Arc::clone(&agent), udp, tcp));
        tokio::select! {
            _ = join(join_all(servers), OptionFuture::from(acme.map(acme::Server::serve))) => {}
            () = stop(false) => {}
        }
        Ok(Report::accepted("", Value::Null))
    }
}

fn keys(paths: &[PathBuf]) -> Result<Vec<OwnerKey>, Failure> {
    let mut keys = Vec::new();
    for path in paths {
        if !path.is_dir() {
            keys.push(keyfile::load_any(path)?);
            continue;
        }
        let unreadable = |error| Failure::Usage(format!("cannot read {}: {error}", path.display()));
        let entries = std::fs::read_dir(path).and_then(Iterator::collect::<Result<Vec<_>, _>>).map_err(unreadable)?;
        let mut files: Vec<PathBuf> = entries.into_iter().map(|entry| entry.path()).collect();
        files.retain(|file| file.extension().is_some_and(|extension| extension == "key"));
        if files.is_empty() {
            return Err(Failure::Usage(format!("{}: the directory contains no *.key files", path.display())));
        }
        files.sort();
        for file in files {
            keys.push(keyfile::load_any(&file)?);
        }
    }
    Ok(keys)
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use torrens_core::crypto::ed25519::SecretKey;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        args: Args,
    }

    #[tokio::test]
    async fn the_agent_listens_on_loopback_unless_remote_clients_are_allowed() {
        let command = Command::parse_from("agent --key alice.key --listen 0.0.0.0:0".split(' '));
        let Err(Failure::Usage(message)) = command.args.run().await else { panic!("refused before anything is read") };
        assert!(message.contains("--allow-remote"), "{message}");
    }

    #[tokio::test]
    async fn every_listen_address_is_checked() {
        let command = Command::parse_from("agent --key alice.key --listen 127.0.0.1:0,[::]:0".split(' '));
        let Err(Failure::Usage(message)) = command.args.run().await else { panic!("expected a usage error") };
        assert!(message.starts_with("[::]:0 is not a loopback address"), "{message}");
    }

    #[tokio::test]
    async fn acme_listens_on_loopback_unless_remote_clients_are_allowed() {
        let command = Command::parse_from("agent --acme --key alice.key".split(' '));
        assert_eq!(command.args.acme.acme, [acme::ADDRESS.parse().unwrap()]);
        assert!(Command::try_parse_from("agent --key alice.key --acme-allow-loopback".split(' ')).is_err());
        let command = Command::parse_from("agent --key alice.key --acme 0.0.0.0:0".split(' '));
        let Err(Failure::Usage(message)) = command.args.run().await else { panic!("expected a usage error") };
        assert!(message.contains("--allow-remote"), "{message}");
    }

    #[test]
    fn the_old_name_of_allow_remote_still_works() {
        assert!(Command::parse_from("agent --key alice.key --let-others-in".split(' ')).args.allow_remote);
    }

    #[test]
    fn a_folder_argument_loads_the_keys_in_it() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        assert!(keys(&[folder.path().into()]).is_err_and(|error| error.exit() == crate::cli::Exit::Usage));
        for (seed, name) in [(1, "alice.key"), (2, "bob.key"), (3, "notes")] {
            keyfile::create(&path(name), &SecretKey::from_seed(&[seed; 32])).unwrap();
        }
        let found = keys(&[folder.path().into(), path("notes")]).unwrap();
        let expected = [1, 2, 3].map(|seed| SecretKey::from_seed(&[seed; 32]).public());
        assert_eq!(Vec::from_iter(found.iter().map(OwnerKey::public)), expected);
    }
}
