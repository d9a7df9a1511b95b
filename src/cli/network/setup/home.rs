//! The directory of a member that has no replica yet: its addresses, keys and card.

use std::fs::File;
use std::net::{IpAddr, UdpSocket};
use std::path::Path;

use rand_core::OsRng;
use rustix::fs::{FlockOperation, flock};
use rustix::io::Errno;
use zeroize::Zeroizing;

use super::questions::{ask, can_ask};
use super::{SetupArgs, failure};
use crate::cli::network::{MachineArgs, wrong};
use crate::cli::operator::facts::{self, DNS_PORT, HTTP_PORT, PEERS_PORT};
use crate::cli::output::Failure;
use torrens_ceremony::card::Facts;
use torrens_ceremony::{Card, MemberKeys};
use torrens_client::internal::durable;
use torrens_registry::governance::member::check_address;
use torrens_server::config::listen::Addresses;
use torrens_server::config::{file, member};
use torrens_server::internal::check_ports;
use torrens_server::node::passphrase;

/// Keeps other setup commands out of the directory until it is dropped.
pub(super) struct Home<'a> {
    machine: &'a MachineArgs,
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
        Ok(Self { machine, _lock: lock })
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

    /// Takes each value from its option, or else from the card of an interrupted run, or else from the operator.
    pub fn locate(&self, args: &SetupArgs) -> Result<Location, Failure> {
        let facts = choose_facts(args, stored_card(&self.machine.dir).map(|card| card.facts).as_ref())?;
        let (mut listen, ip) = (self.machine.listen.clone(), facts.dns.ip());
        if listen.is_empty() && can_ask() && UdpSocket::bind((ip, 0)).is_err() {
            let question = format!("This machine does not have the address {ip}. Its own address behind NAT");
            listen.push(ask(&question, "--listen", ip_address)?);
        }
        let http = check_ports(&facts, &listen).map_err(failure)?.http;
        Ok(Location { facts, listen, http })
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
        let card = Card::new(location.facts.clone(), &keys).map_err(wrong)?;
        if has_keys {
            file::replace(&dir.join("card"), format!("{card}\n").as_bytes(), 0o644).map_err(wrong)?;
        } else {
            member::write_locked(dir, &keys, &card, passphrase.as_deref().map(String::as_str)).map_err(wrong)?;
        }
        Ok(Identity { keys, card, passphrase })
    }
}

fn choose_facts(args: &SetupArgs, stored: Option<&Facts>) -> Result<Facts, Failure> {
    let name = match args.name.as_ref().or(stored.map(|facts| &facts.name)) {
        Some(name) => name.clone(),
        None => ask("Name of your organization", "--name", |name| placeholder_card(name, 1).map(|_| name.to_owned()))?,
    };
    let stored_host = stored.and_then(|facts| facts.http.rsplit_once(':')).map(|(host, _)| host);
    let host = match args.address.as_deref().or(stored_host) {
        Some(host) => host.to_owned(),
        None => ask("Public host name or IP address of this machine", "--address", |host| {
            facts::literal(host).map(|_| host.to_owned())
        })?,
    };
    let stored_ip = stored.filter(|_| stored_host == Some(host.as_str())).map(|facts| facts.dns.ip());
    let ip = match args.dns_address.or(stored_ip).map_or_else(|| facts::dns_address(&host), Ok) {
        Ok(ip) => ip,
        Err(_) if can_ask() => ask("Public IP address of this machine", "--dns-address", ip_address)?,
        Err(error) => return Err(wrong(error)),
    };
    let port = |address: &str| address.rsplit_once(':')?.1.parse::<u16>().ok();
    let ports = [
        args.dns_port.or(stored.map(|facts| facts.dns.port())).unwrap_or(DNS_PORT),
        args.http_port.or(stored.and_then(|facts| port(&facts.http))).unwrap_or(HTTP_PORT),
        args.peers_port.or(stored.and_then(|facts| port(&facts.peers))).unwrap_or(PEERS_PORT),
    ];
    let facts = facts::build(&name, &host, ip, ports).map_err(wrong)?;
    check_address(&facts.http).map_err(wrong)?;
    Ok(facts)
}

fn ip_address(text: &str) -> Result<IpAddr, String> {
    text.parse().map_err(|_| "expected an IPv4 or IPv6 address".to_owned())
}

/// A card with discarded keys, to validate input before the real cards exist. Each `number` gives another address.
pub(super) fn placeholder_card(name: &str, number: u8) -> Result<Card, String> {
    let ip = IpAddr::from([192, 0, 2, number]);
    let facts = facts::build(name, &ip.to_string(), ip, [DNS_PORT, HTTP_PORT, PEERS_PORT])?;
    Card::new(facts, &MemberKeys::generate(&mut OsRng)).map_err(|error| error.to_string())
}
