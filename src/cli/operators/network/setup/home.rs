//! The directory of a member that has no replica yet: its addresses, keys and card.

use std::fs::File;
use std::net::IpAddr;
use std::path::Path;

use rand_core::OsRng;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use zeroize::Zeroizing;

use super::questions::{ask_once, ask_or, can_ask};
use super::{SetupArgs, failure};
use crate::cli::operators::network::{MachineArgs, wrong};
use crate::cli::operators::operator::facts::{self, DNS_PORT, HTTP_PORT, PEERS_PORT};
use crate::cli::operators::setup::address::{ask_nat, ask_public};
use crate::cli::support::local_replica::is_local;
use crate::cli::support::output::Failure;
use torrens_ceremony::card::Facts;
use torrens_ceremony::{Card, MemberKeys};
use torrens_client::internal::durable;
use torrens_registry::governance::member::check_address;
use torrens_server::config::listen::Addresses;
use torrens_server::config::{file, member};
use torrens_server::internal::check_ports;
use torrens_server::internal::setup::Answers;
use torrens_server::node::passphrase;

const HOST_QUESTION: &str = "Public host name or IP address of this machine";

/// Keeps other setup commands out of the directory until it is dropped.
pub(super) struct Home<'a> {
    machine: &'a MachineArgs,
    /// Whether the card gets a post-quantum key.
    pub is_post_quantum: bool,
    _lock: File,
}

/// A member's name and addresses. Its ports were free when this was made.
pub(super) struct Location {
    facts: Facts,
    /// The value for `--listen`.
    pub listen: Vec<IpAddr>,
    /// The local addresses of the API.
    pub http: Addresses,
}

pub(super) struct Identity {
    pub keys: MemberKeys,
    pub card: Card,
    pub passphrase: Option<Zeroizing<String>>,
}

pub(super) fn stored_card(dir: &Path) -> Option<Card> {
    member::read_card(&dir.join("card").to_string_lossy()).ok()
}

impl<'a> Home<'a> {
    pub fn open(machine: &'a MachineArgs) -> Result<Self, Failure> {
        let dir = &machine.dir;
        let lock = durable::create_dir_all(dir, 0o700).and_then(|()| File::open(dir)).map_err(|error| {
            wrong(format!("cannot use {}: {error}. Run this command as root, or pass --dir", dir.display()))
        })?;
        if flock(&lock, FlockOperation::NonBlockingLockExclusive) == Err(Errno::WOULDBLOCK) {
            return Err(wrong(format!("another command is already setting up {}", dir.display())));
        }
        Ok(Self { machine, is_post_quantum: machine.post_quantum.is_on(), _lock: lock })
    }

    pub fn has_keys(&self) -> bool {
        self.machine.dir.join("member.key").exists()
    }

    pub fn check_has_no_replica(&self) -> Result<(), Failure> {
        let files = ["secrets.key", "data", "replica.toml"].map(|name| self.machine.dir.join(name));
        files.iter().find(|file| file.exists()).map_or(Ok(()), |file| {
            Err(wrong(format!("{} belongs to an existing replica: use another directory", file.display())))
        })
    }

    /// Takes each value from its option, or else from an interrupted run, or else from the operator.
    pub fn locate(&self, args: &SetupArgs) -> Result<Location, Failure> {
        let (answers, card) = (Answers::of(&self.machine.dir), stored_card(&self.machine.dir).map(|card| card.facts));
        let name = match args.name.as_ref().or(card.as_ref().map(|facts| &facts.name)) {
            Some(name) => name.clone(),
            None => ask_once(&answers, "Name of your organization", "name", |name| {
                placeholder_card(name, 1).map(|_| name.to_owned())
            })?,
        };
        let (stored_host, stored_ip) = match &card {
            Some(facts) => (Some(host_of(facts).to_owned()), Some(facts.dns.ip())),
            None => (answers.get("address"), answers.get("dns-address")),
        };
        let host = match args.address.as_deref().or(card.as_ref().map(host_of)) {
            Some(host) => host.to_owned(),
            None => ask_once(&answers, HOST_QUESTION, "address", parse_host)?,
        };
        let stored_ip = stored_ip.filter(|_| stored_host.as_ref() == Some(&host));
        let ip = match args.dns_address.or(stored_ip).map_or_else(|| facts::dns_address(&host), Ok) {
            Ok(ip) => ip,
            Err(_) if can_ask() => {
                let ip = ask_public(None)?;
                self.remember(&host, ip, &[])?;
                ip
            }
            Err(error) => return Err(wrong(error)),
        };
        let [dns, http, peers] = card.as_ref().map_or([DNS_PORT, HTTP_PORT, PEERS_PORT], ports_of);
        let ports = [args.dns_port.unwrap_or(dns), args.http_port.unwrap_or(http), args.peers_port.unwrap_or(peers)];
        let mut listen = self.machine.listen.clone();
        if listen.is_empty() && stored_ip == Some(ip) {
            listen = answers.get("listen").unwrap_or_default();
            listen.retain(|ip| is_local(*ip));
        }
        self.check_location(&name, host, ip, ports, listen)
    }

    /// Asks for the addresses, with those of `old` as the defaults.
    pub fn locate_again(&self, old: &Location) -> Result<Location, Failure> {
        let host = ask_or(HOST_QUESTION, host_of(&old.facts), parse_host)?;
        let ip = facts::literal(&host).map_err(wrong)?.map_or_else(|| ask_public(Some(old.facts.dns.ip())), Ok)?;
        let listen = if is_local(ip) { &self.machine.listen } else { &old.listen };
        self.check_location(&old.facts.name, host, ip, ports_of(&old.facts), listen.clone())
    }

    fn check_location(
        &self,
        name: &str,
        mut host: String,
        mut ip: IpAddr,
        ports: [u16; 3],
        mut listen: Vec<IpAddr>,
    ) -> Result<Location, Failure> {
        if listen.is_empty() && can_ask() && !is_local(ip) {
            let is_host = facts::literal(&host) == Ok(Some(ip));
            (ip, listen) = ask_nat(ip)?;
            if is_host {
                host = ip.to_string();
            }
            self.remember(&host, ip, &listen)?;
        }
        let facts = facts::build(name, &host, ip, ports).map_err(wrong)?;
        placeholder_card(name, 1).map_err(wrong)?;
        check_address(&facts.http).map_err(wrong)?;
        let http = check_ports(&facts, &listen).map_err(failure)?.http;
        Ok(Location { facts, listen, http })
    }

    fn remember(&self, host: &str, ip: IpAddr, listen: &[IpAddr]) -> Result<(), Failure> {
        let answers = Answers::of(&self.machine.dir);
        answers.set("address", &host).map_err(failure)?;
        answers.set("dns-address", &ip).map_err(failure)?;
        answers.set("listen", &listen).map_err(failure)
    }

    pub fn replace_card(&self, location: &Location, keys: &MemberKeys) -> Result<Card, Failure> {
        let card = self.card(location, keys)?;
        file::replace(&self.machine.dir.join("card"), format!("{card}\n").as_bytes(), 0o644).map_err(wrong)?;
        Ok(card)
    }

    fn card(&self, Location { facts, listen, .. }: &Location, keys: &MemberKeys) -> Result<Card, Failure> {
        let card =
            if self.is_post_quantum { Card::post_quantum } else { Card::new }(facts.clone(), keys).map_err(wrong)?;
        self.remember(host_of(facts), facts.dns.ip(), listen)?;
        Ok(card)
    }

    /// Opens or generates the member's own keys, and writes its card. `new_passphrase` is for new keys.
    pub fn identity(
        &self,
        location: &Location,
        new_passphrase: impl FnOnce() -> Result<Option<Zeroizing<String>>, String>,
    ) -> Result<Identity, Failure> {
        let (dir, has_keys) = (&self.machine.dir, self.has_keys());
        let (keys, passphrase) = if has_keys {
            let passphrase = || passphrase::find(self.machine.passphrase_file.as_deref(), None);
            member::open_keys(dir, &passphrase).map_err(wrong)?
        } else {
            (MemberKeys::generate(&mut OsRng), new_passphrase().map_err(wrong)?)
        };
        let card = if has_keys { self.replace_card(location, &keys) } else { self.card(location, &keys) }?;
        if !has_keys {
            member::write_locked(dir, &keys, &card, passphrase.as_deref().map(String::as_str)).map_err(wrong)?;
        }
        Ok(Identity { keys, card, passphrase })
    }
}

fn parse_host(host: &str) -> Result<String, String> {
    if facts::literal(host)?.is_none() {
        check_address(&format!("{host}:{HTTP_PORT}"))?;
    }
    Ok(host.to_owned())
}

fn host_of(facts: &Facts) -> &str {
    facts.http.rsplit_once(':').map_or(&facts.http, |(host, _)| host)
}

fn ports_of(card: &Facts) -> [u16; 3] {
    [card.dns.port(), facts::port(&card.http).unwrap_or(HTTP_PORT), facts::port(&card.peers).unwrap_or(PEERS_PORT)]
}

/// A card with discarded keys, to validate input before the real cards exist. Each `number` gives another address.
pub(super) fn placeholder_card(name: &str, number: u8) -> Result<Card, String> {
    let ip = IpAddr::from([192, 0, 2, number]);
    let facts = facts::build(name, &ip.to_string(), ip, [DNS_PORT, HTTP_PORT, PEERS_PORT])?;
    Card::new(facts, &MemberKeys::generate(&mut OsRng)).map_err(|error| error.to_string())
}
