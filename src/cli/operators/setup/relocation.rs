//! Moves a member to a new address: in `replica.toml` at once, and in the member list by a proposal.

use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use serde::{Deserialize, Serialize};

use super::address::{ask_nat, ask_public};
use super::{failure, progress};
use crate::cli::operators::operator::facts::{self, port};
use crate::cli::support::local_replica::is_local;
use crate::cli::support::output::Failure;
use torrens_client::Client;
use torrens_client::cluster::Replica;
use torrens_client::shell::shell_word;
use torrens_core::committee::ReplicaId;
use torrens_registry::governance::member::check_address;
use torrens_server::config::ReplicaFile;
use torrens_server::config::listen::Addresses;
use torrens_server::internal::setup::{Answers, replace_settings};

const ANSWER: &str = "move";

#[derive(Debug, clap::Args)]
pub struct AddressArgs {
    /// New host name or IP address at which other members and clients reach this machine [default: unchanged]
    #[arg(long, value_name = "HOST")]
    address: Option<String>,
    /// New public IP address of this machine [default: ask, if the machine lacks the published one]
    #[arg(long, value_name = "IP")]
    dns_address: Option<IpAddr>,
    /// Local IP address to listen on instead of the public one, as behind NAT; may be repeated
    #[arg(long, value_name = "ADDRESS", value_delimiter = ',')]
    listen: Vec<IpAddr>,
}

/// The addresses that the member list should have.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub struct Move {
    /// The DNS and API addresses before the move. Any change of them completes it.
    from: (SocketAddr, String),
    dns: SocketAddr,
    /// Whether this machine had the new address. If it no longer has, the member has moved back.
    was_local: bool,
    /// The API and peer addresses, unless they keep their host name.
    host: Option<(String, String)>,
}

impl Move {
    /// The move of the replica in `dir` that still needs its proposal.
    pub fn pending(dir: &Path, published: &Replica) -> Option<Self> {
        let stored = Answers::of(dir).get::<Self>(ANSWER).filter(|it| it.was_local == is_local(it.dns.ip()));
        stored.filter(|it| it.from == (published.dns, published.api.clone()))
    }

    pub fn proposal(&self, seat: ReplicaId) -> String {
        let mut command = format!("torrens proposal new member {} --dns {}", seat.0, shell_word(&self.dns.to_string()));
        if let Some((http, peers)) = &self.host {
            command += &format!(" --http {} --peers {}", shell_word(http), shell_word(peers));
        }
        command
    }
}

pub struct Relocation {
    pub wanted: Option<Move>,
    /// The addresses that replace the obsolete ones. Empty if the replica listens as before.
    pub listen: Vec<IpAddr>,
    obsolete: Vec<IpAddr>,
    /// Whether [`Self::apply`] has anything to do.
    pub is_new: bool,
}

impl Relocation {
    /// `source` has the `replica.toml` that will be used, if any survives. With `may_ask`, the operator confirms a
    /// public address that this machine lacks. Changes nothing.
    pub fn plan(
        args: &AddressArgs,
        client: &Client,
        seat: ReplicaId,
        source: &Path,
        may_ask: bool,
    ) -> Result<Self, Failure> {
        let published = client.cluster().replicas.get(seat.index());
        let published = published.ok_or_else(|| failure("the members have just changed: run the command again"))?;
        let pending = Move::pending(source, published);
        let known = pending.as_ref().map_or(published.dns, |it| it.dns).ip();
        let mut settings = ReplicaFile::read(&source.join("replica.toml")).ok();
        let used: Vec<IpAddr> = settings.as_mut().map_or(vec![known], |settings| {
            listeners(settings).flat_map(|it| it.all().to_vec()).map(|it| it.ip()).collect()
        });
        let literal = args.address.as_deref().map(facts::literal).transpose().map_err(failure)?.flatten();
        let mut public = match args.dns_address.or(literal) {
            Some(ip) => ip.to_canonical(),
            None if may_ask && !is_local(known) => ask_public(Some(known))?,
            None => known,
        };
        let is_obsolete = |ip: &IpAddr| !ip.is_unspecified() && (!is_local(*ip) || *ip == known && public != known);
        let obsolete: Vec<IpAddr> = used.iter().copied().filter(is_obsolete).collect();
        let mut listen = if obsolete.is_empty() && settings.is_some() { Vec::new() } else { args.listen.clone() };
        if listen.is_empty() && args.listen.iter().any(|ip| !used.contains(ip)) {
            progress("warning: ignoring --listen, because the addresses in replica.toml still work");
        }
        if listen.is_empty() && !obsolete.is_empty() {
            if may_ask {
                (public, listen) = ask_nat(public)?;
            }
            listen.extend(listen.is_empty().then_some(public));
        }
        if let Some(ip) = listen.iter().find(|ip| !is_local(**ip)) {
            return Err(failure(format!(
                "this machine does not have the address {ip}. Pass its public address with --dns-address and, behind \
                 NAT, its own with --listen; nothing was changed"
            )));
        }
        let wanted = if public == known && args.address.is_none() {
            pending.clone()
        } else {
            let peers =
                client.configuration().and_then(|it| it.configuration().members.get(seat.index())?.peers.clone());
            let peers_port = peers.as_deref().and_then(port).or(settings.map(|it| it.listen.peers.first().port()));
            let api = pending.as_ref().and_then(|it| it.host.as_ref()).map_or(&published.api, |(http, _)| http);
            let host = args.address.clone().unwrap_or_else(|| match api.rsplit_once(':') {
                Some((name, _)) if api.parse::<SocketAddr>().is_err() => name.to_owned(),
                _ => public.to_string(),
            });
            to(published, &host, public, peers_port.unwrap_or(facts::PEERS_PORT)).map_err(failure)?
        };
        Ok(Self { is_new: wanted != pending || !listen.is_empty(), wanted, listen, obsolete })
    }

    pub fn apply(&self, dir: &Path) -> anyhow::Result<()> {
        if !self.is_new {
            return Ok(());
        }
        Answers::of(dir).set(ANSWER, &self.wanted)?;
        if self.listen.is_empty() {
            return Ok(());
        }
        Answers::of(dir).set("listen", &self.listen)?;
        let mut settings = ReplicaFile::read(&dir.join("replica.toml"))?;
        listeners(&mut settings).for_each(|addresses| *addresses = self.replace(addresses));
        replace_settings(dir, settings)
    }

    fn replace(&self, addresses: &Addresses) -> Addresses {
        let mut replaced = Vec::new();
        for old in addresses.all() {
            let new = self.listen.iter().map(|ip| SocketAddr::new(*ip, old.port()));
            for address in if self.obsolete.contains(&old.ip()) { new.collect() } else { vec![*old] } {
                if !replaced.contains(&address) {
                    replaced.push(address);
                }
            }
        }
        Addresses::new(replaced).unwrap_or_else(|| addresses.clone())
    }
}

/// `None` if the member list already has these addresses.
fn to(published: &Replica, host: &str, ip: IpAddr, peers_port: u16) -> Result<Option<Move>, String> {
    let ports = [published.dns.port(), port(&published.api).unwrap_or(facts::HTTP_PORT), peers_port];
    let new = facts::build("this member", host, ip, ports)?;
    check_address(&new.http)?;
    let host = (new.http != published.api).then_some((new.http, new.peers));
    let is_changed = host.is_some() || new.dns != published.dns;
    Ok(is_changed.then(|| Move {
        from: (published.dns, published.api.clone()),
        dns: new.dns,
        was_local: is_local(ip),
        host,
    }))
}

fn listeners(ReplicaFile { listen, encrypted, .. }: &mut ReplicaFile) -> impl Iterator<Item = &mut Addresses> {
    let optional = [&mut encrypted.tls, &mut encrypted.https, &mut encrypted.quic];
    [&mut listen.dns, &mut listen.http, &mut listen.peers].into_iter().chain(optional.into_iter().flatten())
}
