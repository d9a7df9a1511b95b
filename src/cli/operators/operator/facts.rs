//! Turns an operator's host name and ports into the addresses on its card.

use std::net::{IpAddr, SocketAddr, ToSocketAddrs};

use torrens_ceremony::addresses;
use torrens_ceremony::card::Facts;

pub const DNS_PORT: u16 = 53;
pub const HTTP_PORT: u16 = 5304;
pub const PEERS_PORT: u16 = 5305;

pub fn build(
    name: &str,
    host: &str,
    dns: IpAddr,
    [dns_port, http_port, peers_port]: [u16; 3],
) -> Result<Facts, String> {
    let ip = literal(host)?;
    let at = |port: u16| ip.map_or_else(|| format!("{host}:{port}"), |ip| SocketAddr::new(ip, port).to_string());
    let dns = SocketAddr::new(dns.to_canonical(), dns_port);
    let facts = Facts { name: name.into(), dns, http: at(http_port), peers: at(peers_port) };
    addresses::check_member(&facts).map_err(|cause| format!("{cause}: use an address that other hosts can reach"))?;
    Ok(facts)
}

/// The port in `HOST:PORT`.
pub fn port(address: &str) -> Option<u16> {
    address.rsplit_once(':')?.1.parse().ok()
}

/// The IP address that `host` is, or `None` for a host name.
pub fn literal(host: &str) -> Result<Option<IpAddr>, String> {
    let unbracketed = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
    let ip = unbracketed.parse::<IpAddr>().ok().map(|ip| ip.to_canonical());
    if ip.is_none() && (host.is_empty() || host.contains([':', '[', ']', '/'])) {
        return Err(format!("--address {host}: expected a host name or IP address, without a port or scope"));
    }
    Ok(ip)
}

/// The default DNS address of `host`.
pub fn dns_address(host: &str) -> Result<IpAddr, String> {
    if let Some(ip) = literal(host)? {
        return Ok(ip);
    }
    let found = (host, DNS_PORT).to_socket_addrs();
    let found = found.map_err(|error| format!("cannot resolve {host}: {error}. {PASS_DNS_ADDRESS}"))?;
    choose_dns_address(host, &found.map(|address| address.ip().to_canonical()).collect::<Vec<_>>())
}

const PASS_DNS_ADDRESS: &str = "Pass this machine's public IP address with --dns-address";

/// Picks the card's DNS address from the local lookup of `host`. Prefers IPv4, which more resolvers can reach.
fn choose_dns_address(host: &str, found: &[IpAddr]) -> Result<IpAddr, String> {
    let usable = found.iter().filter(|&&ip| addresses::is_localhost(host) || addresses::is_reachable(ip));
    usable.min_by_key(|ip| ip.is_ipv6()).copied().ok_or_else(|| {
        let found = found.iter().map(IpAddr::to_string).collect::<Vec<_>>().join(", ");
        format!(
            "{host} resolves to {found} on this machine, which other hosts cannot reach (see /etc/hosts). \
             {PASS_DNS_ADDRESS}"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choose(host: &str, found: &str) -> Result<String, String> {
        let found: Vec<IpAddr> = found.split(' ').map(|ip| ip.parse().unwrap()).collect();
        choose_dns_address(host, &found).map(|ip| ip.to_string())
    }

    #[test]
    fn the_dns_address_is_the_first_reachable_one_preferring_ipv4() {
        assert_eq!(choose("a.example", "127.0.1.1 2001:db8::1 192.0.2.1 192.0.2.2").unwrap(), "192.0.2.1");
        assert_eq!(choose("a.example", "127.0.1.1 fe80::1 2001:db8::1").unwrap(), "2001:db8::1");
        assert_eq!(choose("localhost", "::1 127.0.0.1").unwrap(), "127.0.0.1");
    }

    #[test]
    fn a_name_with_only_local_addresses_is_refused() {
        let error = choose("a.example", "127.0.1.1 ::1 fe80::1").unwrap_err();
        assert!(error.starts_with("a.example resolves to 127.0.1.1, ::1, fe80::1 on this machine"), "{error}");
        assert!(error.ends_with("--dns-address"), "{error}");
    }
}
