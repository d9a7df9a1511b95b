//! `torrens operator`: what the operator of a replica does, for the network and for its keys.

mod check;
mod check_config;
mod copy_keys;
mod erase_shares;
mod erasure_proof;
pub(crate) mod facts;
mod join;
mod link_key;
mod recover;
mod rejoin;

use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use rand_core::OsRng;
use serde_json::json;
use zeroize::Zeroizing;

use super::approver::{Approver, ApproverArgs};
use super::locked_key;
use crate::cli::support::cluster::{CLUSTER_FILE, file_or_default};
use crate::cli::support::output::{Failure, Report};
use crate::cli::support::packaged;
use crate::cli::support::pasted::find;
use crate::cli::support::post_quantum::PostQuantumArgs;
use torrens_ceremony::card::Facts;
use torrens_ceremony::{Card, MemberKeys};
use torrens_client::Cluster;
use torrens_client::input::durations::check_policy_change;
use torrens_client::internal::durable;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::internal::ApprovalKey;
use torrens_machine::genesis::Genesis;
use torrens_registry::directory::quota::change::ZoneChange;
use torrens_registry::directory::rules::{self, Approval};
use torrens_registry::directory::terms::change::{TermsApproval, TermsChange};
use torrens_server::config::{RootShare, SecretBundle, custody, member, root_share};
use torrens_server::node::ceremony::GENESIS_FILE;
use torrens_server::node::passphrase;

#[derive(Debug, clap::Subcommand)]
pub enum Command {
    /// Generate this machine's keys and print its member card
    New(New),
    /// Join a running cluster as a new member, and run the replica
    Join(join::Args),
    /// Prove that your approval key, root share, passphrase and off-site backup still work
    Check(check::Args),
    /// Check replica.toml and the files that it names, without a restart
    CheckConfig(check_config::Args),
    /// Find the procedure that returns this member to service, and run it
    Recover(recover::Args),
    /// Restore this member from secrets.key, and request new keys if it is locked out
    Rejoin(rejoin::Args),
    /// Encrypt a replica's keys with a passphrase, required at each start
    Lock(Keys),
    /// Remove the passphrase from a replica's keys
    Unlock(Keys),
    /// Approve a protocol upgrade or a change to a zone's policy
    #[command(hide = true)]
    Approve(Approve),
    /// Make a new link key for a replica, and print the proposal that activates it
    LinkKey(link_key::Args),
    /// Erase the founding key shares from secrets.key and its copy after the first epoch change
    EraseShares(erase_shares::Args),
    /// Write and prove an encrypted copy of secrets.key
    CopyKeys(copy_keys::Args),
    /// Print a member card with its fingerprint and addresses
    #[command(after_help = "Example:\n  torrens operator card /var/lib/torrens")]
    Card {
        /// The directory created by `torrens operator new`, or a file that contains a card
        #[arg(value_name = "DIR", default_value = packaged::DIR)]
        card: String,
    },
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
The card is one line of text and contains no secrets. Send it to the person who writes the plan, or to a member of
the cluster that you are joining. Then confirm its fingerprint over a second channel, such as a phone call, in case the
card was replaced in transit.

Example:
  torrens operator new --name \"St Mary's Hospital\" --address torrens.example.org --lock")]
pub struct New {
    /// Name of the organization that operates this replica
    #[arg(long, value_name = "NAME")]
    name: String,
    /// Host name, IPv4 address or IPv6 address at which other members and clients reach this machine
    #[arg(long, value_name = "HOST")]
    address: String,
    /// IP address at which resolvers reach this machine [default: the address of HOST, preferring IPv4]
    #[arg(long, value_name = "IP")]
    dns_address: Option<IpAddr>,
    /// Directory for the keys and, later, the replica's data; created if missing
    #[arg(long, value_name = "DIR", default_value = packaged::DIR)]
    dir: PathBuf,
    /// Encrypt the keys, and later the root CA key share, with a passphrase of at least 12 characters; recommended for
    /// founders
    #[arg(long)]
    lock: bool,
    /// Read that passphrase from the first line of this file instead of prompting; implies --lock
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
    /// DNS port (UDP and TCP)
    #[arg(long, value_name = "PORT", default_value_t = facts::DNS_PORT)]
    dns_port: u16,
    /// Port of the HTTP API and web page
    #[arg(long, value_name = "PORT", default_value_t = facts::HTTP_PORT)]
    http_port: u16,
    /// Port for connections from other replicas
    #[arg(long, value_name = "PORT", default_value_t = facts::PEERS_PORT)]
    peers_port: u16,
    #[command(flatten)]
    post_quantum: PostQuantumArgs,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A passphrase protects the keys if the disk or a backup is stolen. At start, the replica reads the passphrase from
--passphrase-file, from a systemd credential named `passphrase` (see LoadCredentialEncrypted= in systemd.exec(5)), or
from the terminal. If the passphrase is sealed to a TPM in DIR/passphrase.cred, commands unseal it instead of prompting.

Example:
  torrens operator lock")]
pub struct Keys {
    /// The replica's directory, or another one with secrets.key or a root share
    #[arg(long, value_name = "DIR", default_value = packaged::DIR)]
    dir: PathBuf,
    /// Change this registry key instead. Commands ask for its passphrase, or read the file in TORRENS_PASSPHRASE_FILE
    #[arg(long, value_name = "FILE", conflicts_with = "dir")]
    registry_key: Option<PathBuf>,
    /// Read the passphrase from the first line of this file instead of prompting
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
}

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A release supports several protocol versions. Replicas use the active version until a quorum of operators approves a
later one. Approve after your replica runs the new release, and send the output to the person who runs
`torrens network upgrade`. An approval is not secret and cannot be withdrawn.

Given a draft from `torrens network propose`, this command approves that change to a zone's policy instead. Review the
draft first.

Examples:
  torrens operator approve > st-marys.approval
  torrens operator approve draft > st-marys.approval
  torrens operator approve draft --approval-key approval.key --as 0 --cluster cluster.toml > st-marys.approval")]
pub struct Approve {
    /// Output of `torrens network propose`, or a file that contains it
    #[arg(value_name = "DRAFT")]
    draft: Option<String>,
    /// The replica's directory [default without --approval-key: /var/lib/torrens]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Cluster file that identifies the cluster if there is no --dir [default: the one saved by `torrens trust add`]
    #[arg(long, value_name = "FILE", env = CLUSTER_FILE)]
    cluster: Option<PathBuf>,
    /// Protocol version to approve [default: the latest that this release supports]
    #[arg(long = "protocol-version", alias = "rules", value_name = "VERSION", default_value_t = rules::NEWEST, hide_default_value = true)]
    rules: u16,
    #[command(flatten)]
    approver: ApproverArgs,
}

/// The output of `torrens network propose`.
enum Draft {
    Terms(Box<TermsChange>),
    Quota(ZoneChange),
}

impl Approve {
    fn run(mut self) -> Result<Report, Failure> {
        if !self.approver.names_key() {
            self.dir.get_or_insert_with(|| packaged::DIR.into());
        }
        let Some(draft) = &self.draft else { return self.approve_rules() };
        let parse = |token: &str| {
            let terms = TermsChange::parse(token).map(|change| Draft::Terms(Box::new(change)));
            terms.or_else(|| ZoneChange::parse(token).map(Draft::Quota))
        };
        let draft = find(draft, "policy draft", parse)?;
        let (network, id, identity) = self.member()?;
        let (words, approval) = match draft {
            Draft::Terms(change) => {
                for warning in check_policy_change(change.policy.as_deref(), change.terms, change.delays) {
                    eprintln!("warning: {warning}");
                }
                (change.in_words(), TermsApproval::new(&network, *change, id, &identity).to_string())
            }
            Draft::Quota(change) => (change.describe(), change.approve(&network, id, &identity).to_string()),
        };
        let text = format!("{approval}\n\n{id} approves this policy\n{words}\n");
        Ok(Report::accepted(text, json!({ "approval": approval, "replica": id.0 })))
    }

    fn approve_rules(&self) -> Result<Report, Failure> {
        let (rules, newest) = (self.rules, rules::NEWEST);
        if rules > newest {
            return Err(Failure::Usage(format!(
                "this release supports protocol versions up to {newest}: install a newer release first"
            )));
        }
        let (network, id, identity) = self.member()?;
        for leftover in self.dir.as_deref().map(custody::leftovers).unwrap_or_default() {
            eprintln!("warning: {leftover}");
        }
        let approval = Approval::new(&network, rules, id, &identity).to_string();
        let text = format!("{approval}\n\n{id} approves protocol version {rules} for cluster {network}.\n");
        Ok(Report::accepted(text, json!({ "approval": approval, "rules": rules, "replica": id.0 })))
    }

    /// The cluster's digest, the member and its approval key.
    fn member(&self) -> Result<(Digest, ReplicaId, SecretKey), Failure> {
        let network = match &self.dir {
            Some(dir) => {
                let path = dir.join(GENESIS_FILE);
                let unreadable = |error: &dyn std::fmt::Display| Failure::Usage(format!("{}: {error}", path.display()));
                let genesis = fs::read(&path).map_err(|error| unreadable(&error))?;
                Genesis::from_bytes(&genesis).map_err(|error| unreadable(&error))?.network()
            }
            None => Cluster::load(&file_or_default(self.cluster.as_deref())?)?.network,
        };
        let Approver { member, key } = self.approver.load(self.dir.as_deref(), &[])?;
        match key {
            ApprovalKey::Ed25519(key) => Ok((network, member, *key)),
            ApprovalKey::PostQuantum(_) => {
                Err(Failure::Usage("a post-quantum key approves only proposals: use `torrens proposal new`".into()))
            }
        }
    }
}

impl Keys {
    /// The directory of `secrets.key`.
    fn keys(&self) -> &Path {
        packaged::keys(None, &self.dir).unwrap_or(&self.dir)
    }

    fn passphrase(&self) -> Result<Zeroizing<String>, String> {
        passphrase::of_keys(self.passphrase_file.as_deref(), self.keys())
    }

    /// Whether a replica's directory has a locked root share, which must never be decrypted onto that disk.
    fn keeps_root_share(&self) -> bool {
        let is_kept = self.dir.join("replica.toml").exists() && root_share::is_locked_in(&self.dir);
        if is_kept {
            eprintln!("warning: {} keeps its passphrase: move it to offline storage", root_share::FILE);
        }
        is_kept
    }

    fn lock(&self) -> Result<(), String> {
        if let Some(path) = &self.registry_key {
            let passphrase = passphrase::choose(self.passphrase_file.as_deref(), None)?;
            return locked_key::labels(path).lock(path, &passphrase, &mut OsRng).map_err(|error| error.to_string());
        }
        let passphrase = passphrase::choose(self.passphrase_file.as_deref(), Some(self.keys()))?;
        if !self.keeps_root_share() {
            RootShare::lock(&self.dir, &passphrase, &mut OsRng).map_err(|error| error.to_string())?;
        }
        if !self.has_only_root_share() {
            SecretBundle::lock(self.keys(), &passphrase, &mut OsRng).map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    fn unlock(&self) -> Result<(), String> {
        if let Some(path) = &self.registry_key {
            let passphrase = || passphrase::find(self.passphrase_file.as_deref(), None);
            return locked_key::labels(path).unlock(path, &passphrase).map_err(|error| error.to_string());
        }
        if !self.keeps_root_share() {
            RootShare::unlock(&self.dir, &|| self.passphrase()).map_err(|error| error.to_string())?;
        }
        if !self.has_only_root_share() {
            SecretBundle::unlock(self.keys(), &|| self.passphrase()).map_err(|error| error.to_string())?;
        }
        Ok(())
    }

    /// Whether the directory is the offline storage of a root share.
    fn has_only_root_share(&self) -> bool {
        let has = |name: &str| self.dir.join(name).exists();
        has(root_share::FILE) && !has("secrets.key") && !has("replica.toml")
    }
}

impl Command {
    pub async fn run(self) -> Result<Report, Failure> {
        let wrong = |error: &dyn std::fmt::Display| Failure::Usage(error.to_string());
        match self {
            Self::CheckConfig(args) => args.run(),
            Self::New(new) => {
                if let Some(name) =
                    ["member.key", "secrets.key", "data"].iter().find(|name| new.dir.join(name).exists())
                {
                    return Err(wrong(&format!(
                        "{} already exists: a directory holds the keys of one member. Choose another directory",
                        new.dir.join(name).display()
                    )));
                }
                let keys = MemberKeys::generate(&mut OsRng);
                let card = new
                    .post_quantum
                    .card(new.facts().map_err(Failure::Usage)?, &keys)
                    .map_err(|error| wrong(&error))?;
                let file = new.passphrase_file.as_deref();
                let passphrase = (new.lock || file.is_some()).then(|| passphrase::choose(file, None));
                let passphrase = passphrase.transpose().map_err(Failure::Usage)?;
                durable::create_dir_all(&new.dir, 0o777)
                    .map_err(|error| wrong(&format!("cannot create {}: {error}", new.dir.display())))?;
                member::write_locked(&new.dir, &keys, &card, passphrase.as_deref().map(String::as_str))
                    .map_err(|error| wrong(&error))?;
                Ok(report(&card))
            }
            Self::Join(_) | Self::Rejoin(_) => unreachable!("`main` runs these before any thread starts"),
            Self::Check(args) => args.run().await,
            Self::Recover(args) => args.run().await,
            Self::CopyKeys(args) => args.run().await,
            Self::EraseShares(args) => args.run().await,
            Self::Lock(keys) => {
                keys.lock().map_err(Failure::Usage)?;
                let text = "Locked. The keys cannot be recovered without the passphrase.\n";
                Ok(Report::accepted(text, json!({ "result": "locked" })))
            }
            Self::Unlock(keys) => {
                keys.unlock().map_err(Failure::Usage)?;
                Ok(Report::accepted("Unlocked.\n", json!({ "result": "unlocked" })))
            }
            Self::Approve(approve) => approve.run(),
            Self::LinkKey(args) => args.run(),
            Self::Card { card } => member::read_card(&card).map(|card| report(&card)).map_err(|error| wrong(&error)),
        }
    }
}

impl New {
    fn facts(&self) -> Result<Facts, String> {
        let dns = self.dns_address.map_or_else(|| facts::dns_address(&self.address), Ok)?;
        facts::build(&self.name, &self.address, dns, [self.dns_port, self.http_port, self.peers_port])
    }
}

fn report(card: &Card) -> Report {
    let text = card.to_string();
    let fingerprint = card.full_fingerprint();
    let facts = &card.facts;
    let json = json!({
        "card": text, "fingerprint": fingerprint.short(), "full_fingerprint": fingerprint.to_string(),
        "name": facts.name, "dns": facts.dns.to_string(), "http": facts.http, "peers": facts.peers,
    });
    let mut shown = format!(
        "{text}\n\nfingerprint  {fingerprint}\nname         {}\nDNS          {}\nHTTP API     {}\npeers        {}\n",
        facts.name, facts.dns, facts.http, facts.peers
    );
    if card.post_quantum_key().is_some() {
        let earlier = card.clone().without_post_quantum_key().full_fingerprint();
        shown += &format!("\nClusters before version 20 of the protocol show the card as {earlier}.\n");
    }
    Report::accepted(shown, json)
}
