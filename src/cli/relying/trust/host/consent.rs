//! What the administrator has allowed the cluster to vouch for.

use std::fmt;
use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

use super::offer::{Offer, fallback};
use torrens_zone::name::Name;
use torrens_zone::prefix::Prefix;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Grant {
    Resolve(Name),
    CertifyNames(Name),
    CertifyAddresses(Prefix),
    /// The SHA-256 of a certificate that may have no constraints.
    OutsideRoot(String),
    /// Such a server can be the resolver or the relay itself. Unbound allows loopback servers only for all domains.
    LocalServers,
    /// A fallback of a top-level zone, such as `corp.example.org` for `corp`. Unlike a longer one, it may be in use.
    Block(Name),
}

fn is_top_level(zone: &Name) -> bool {
    !zone.to_host().contains('.')
}

fn is_local(server: &SocketAddr) -> bool {
    match server.ip().to_canonical() {
        IpAddr::V4(ip) => ip.is_loopback() || ip.is_unspecified() || ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_loopback() || ip.is_unspecified() || ip.is_unicast_link_local(),
    }
}

impl Grant {
    /// What it takes to block the name of `zone` below a search domain.
    pub(super) fn to_block(zone: &Name, domain: &Name) -> Option<Self> {
        fallback(zone, domain).filter(|_| is_top_level(zone)).map(Self::Block)
    }

    fn covers(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Resolve(zone), Self::Resolve(name)) | (Self::CertifyNames(zone), Self::CertifyNames(name)) => {
                name.is_within(zone)
            }
            (Self::CertifyAddresses(range), Self::CertifyAddresses(other)) => range.contains(*other),
            _ => self == other,
        }
    }
}

impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Resolve(zone) => write!(f, "DNS answers for {zone} and below"),
            Self::CertifyNames(zone) if zone.is_root() => f.write_str("certificates for ANY name"),
            Self::CertifyNames(zone) => write!(f, "certificates for {zone} and below"),
            Self::CertifyAddresses(range) => write!(f, "certificates for the addresses {range}"),
            Self::OutsideRoot(digest) => write!(f, "an outside root, which may certify ANY name (sha256 {digest})"),
            Self::Block(name) => {
                write!(f, "blocking {name} and below, which the search list makes of the cluster's names")
            }
            Self::LocalServers => {
                f.write_str("name servers at local addresses (Unbound may then query loopback for ANY domain)")
            }
        }
    }
}

#[derive(Clone, Default, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Consent(pub Vec<Grant>);

impl Consent {
    /// The consent that all of `offer` needs.
    pub(super) fn required_by(offer: &Offer) -> Self {
        let zones = offer.zones.iter().map(|zone| Grant::Resolve(zone.name.clone()));
        let mut consent = Self::default();
        for grant in zones.chain(offer.roots.iter().flat_map(|root| root.grants.clone())) {
            if !consent.covers(&grant) {
                consent.0.push(grant);
            }
        }
        consent.0.extend(offer.servers.iter().any(is_local).then_some(Grant::LocalServers));
        let top_level = offer.zones.iter().filter(|zone| is_top_level(&zone.name));
        consent.0.extend(top_level.flat_map(|zone| zone.fallbacks.iter().cloned().map(Grant::Block)));
        consent
    }

    pub(super) fn covers(&self, grant: &Grant) -> bool {
        self.0.iter().any(|given| given.covers(grant))
    }

    /// Removes the zones, roots and servers that exceed this consent, and returns the grants that they lack.
    pub(super) fn restrict(&self, offer: &mut Offer) -> Vec<Grant> {
        let mut missing = Self::required_by(offer).0;
        missing.retain(|grant| !self.covers(grant));
        offer.zones.retain(|zone| self.covers(&Grant::Resolve(zone.name.clone())));
        for zone in offer.zones.iter_mut().filter(|zone| is_top_level(&zone.name)) {
            zone.fallbacks.retain(|name| self.covers(&Grant::Block(name.clone())));
        }
        offer.roots.retain(|root| root.grants.iter().all(|grant| self.covers(grant)));
        offer.servers.retain(|server| !is_local(server) || self.covers(&Grant::LocalServers));
        missing
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_local_server_needs_consent() {
        let remote: SocketAddr = "192.0.2.1:53".parse().unwrap();
        for local in ["127.0.0.53:53", "0.0.0.0:53", "169.254.53.4:1053", "[::1]:53", "[::ffff:127.0.0.1]:53"] {
            let servers = vec![remote, local.parse().unwrap()];
            let mut offer = Offer {
                unaccepted: Vec::new(),
                zones: Vec::new(),
                roots: Vec::new(),
                retired_roots: Vec::new(),
                servers,
            };
            assert!(Consent::required_by(&offer).restrict(&mut offer).is_empty());
            assert_eq!(Consent::default().restrict(&mut offer), [Grant::LocalServers], "{local}");
            assert_eq!(offer.servers, [remote]);
        }
    }

    #[test]
    fn consent_covers_only_narrower_grants_of_the_same_kind() {
        let name = |text: &str| Name::parse(text, None).unwrap();
        let range = |text: &str| Grant::CertifyAddresses(text.parse().unwrap());
        let consent = Consent(vec![
            Grant::Resolve(name("a.example.")),
            Grant::CertifyNames(name("b.example.")),
            range("192.0.2.0/24"),
            Grant::OutsideRoot("01".into()),
        ]);
        for (grant, expected) in [
            (Grant::Resolve(name("x.a.example.")), true),
            (Grant::Resolve(name("xa.example.")), false),
            (Grant::Resolve(name("example.")), false),
            (Grant::Resolve(name("b.example.")), false),
            (Grant::CertifyNames(name("b.example.")), true),
            (Grant::CertifyNames(name("a.example.")), false),
            (Grant::CertifyNames(Name::root()), false),
            (range("192.0.2.128/25"), true),
            (range("192.0.2.0/23"), false),
            (range("2001:db8::/32"), false),
            (Grant::OutsideRoot("01".into()), true),
            (Grant::OutsideRoot("02".into()), false),
        ] {
            assert_eq!(consent.covers(&grant), expected, "{grant}");
        }
    }
}
