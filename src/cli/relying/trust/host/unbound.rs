//! The settings of each Unbound. This module performs no I/O.

use std::net::{Ipv4Addr, SocketAddr};

use super::files::{FORWARDER_ADDRESS, RELAY_ADDRESS, STUB_ADDRESS, anchors, configuration, ds_record};
use super::offer::Offer;
use torrens_zone::name::Name;

/// Unbound's empty zones that `unblock-lan-zones` leaves. A network or a VPN can have names in them.
const BUILT_IN_ZONES: [&str; 7] =
    ["home.arpa", "resolver.arpa", "service.arpa", "test", "onion", "invalid", "127.in-addr.arpa"];

/// Where the private Unbound listens for the machine's Unbound. That makes five attempts for each port, with timeouts as
/// short as 50 ms after answers from the cache. With one port, it would give up before distant replicas have answered.
pub(super) fn behind_unbound() -> Vec<SocketAddr> {
    (754..760).map(|port| SocketAddr::new(RELAY_ADDRESS.ip(), port)).collect()
}

/// Where an Unbound sends its queries for the cluster's zones.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Upstream {
    Replicas,
    PrivateUnbound,
    Relay,
}

/// The anchors and servers of the cluster's zones.
pub(super) fn zone_settings(offer: &Offer, upstream: Upstream) -> String {
    let (kind, servers) = match upstream {
        Upstream::Replicas => ("stub", offer.servers.clone()),
        Upstream::PrivateUnbound => ("forward", behind_unbound()),
        Upstream::Relay => ("stub", vec![RELAY_ADDRESS]),
    };
    let mut lines = vec!["server:".to_owned()];
    if servers.iter().any(|server| server.ip().is_loopback()) {
        lines.push("  do-not-query-localhost: no".into());
    }
    lines.extend(anchors(offer).map(|anchor| format!("  trust-anchor: \"{}\"", ds_record(anchor))));
    for zone in &offer.zones {
        // Unbound has built-in empty zones, such as home.arpa, and may be set to filter private addresses.
        lines.push(format!("  local-zone: \"{0}\" transparent\n  private-domain: \"{0}\"", zone.name));
        lines.extend(zone.fallbacks.iter().map(|name| format!("  local-zone: \"{name}\" always_nxdomain")));
    }
    for zone in &offer.zones {
        lines.push(format!("{kind}-zone:\n  name: \"{}\"", zone.name));
        lines.extend(servers.iter().map(|server| format!("  {kind}-addr: {}@{}", server.ip(), server.port())));
        // Version 1.17 applies the root's cached proof that a private top-level domain does not exist even to such a zone.
        // The other remedies would affect all domains. The private Unbound has no root anchor, and so can cache.
        lines.extend((upstream != Upstream::Relay).then(|| format!("  {kind}-no-cache: yes")));
    }
    configuration(lines)
}

/// The zones that a file for Unbound configures.
pub(super) fn zones(text: &str) -> Vec<Name> {
    let names =
        text.lines().filter_map(|line| Name::parse(line.strip_prefix("  name: ")?.trim_matches('"'), None).ok());
    names.filter(|name| !name.is_root()).collect()
}

/// A private Unbound that validates the cluster's zones. `parent` resolves all other domains, including the targets of
/// aliases and the servers of delegations.
pub(super) fn validator(offer: &Offer, parent: Ipv4Addr, options: &str) -> String {
    zone_settings(offer, Upstream::Relay)
        + &format!(
            r#"server:
  username: ""
  chroot: ""
  use-syslog: no
  val-log-level: 2
  # A client that sets the CD bit must not get invalid answers either.
  ignore-cd-flag: yes
  module-config: "validator iterator"
  # Before version 1.25.2, one delegated zone could use this to poison its siblings (CVE-2026-44690).
  aggressive-nsec: no
  qname-minimisation: no
  trust-anchor-signaling: no
  unblock-lan-zones: yes
  infra-cache-min-rtt: 400
  val-bogus-ttl: 5
  do-not-query-localhost: no
{options}remote-control:
  control-enable: no
forward-zone:
  name: "."
  forward-addr: {parent}
"#
        )
}

/// The validator that programs ask. It caches no other domain, because it cannot tell when the network changes.
pub(super) fn front(offer: &Offer, options: &str) -> String {
    let built_in = BUILT_IN_ZONES.map(|zone| format!("  local-zone: \"{zone}.\" nodefault\n")).concat();
    let options = format!(
        "  interface: {STUB_ADDRESS}
  use-systemd: yes
  rrset-roundrobin: no
  # A relay or forwarder that was down must soon be tried again.
  infra-host-ttl: 5
{built_in}{options}"
    );
    validator(offer, FORWARDER_ADDRESS, &options) + "  forward-no-cache: yes\n"
}
