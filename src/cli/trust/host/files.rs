//! The paths and contents of the installed files. This module performs no I/O.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::offer::Offer;
use torrens_registry::ca::certificate::to_pem;
use torrens_registry::signing::keyring::TrustAnchor;
use torrens_zone::name::Name;

pub(super) const DIRECTORY: &str = "/var/lib/torrens-trust";
pub(in crate::cli) const CLUSTER: &str = "/var/lib/torrens-trust/cluster.toml";
pub(in crate::cli) const STATE: &str = "/var/lib/torrens-trust/state";
pub(super) const RELAY_SETTINGS: &str = "/var/lib/torrens-trust/relay.env";
pub(super) const RESOLVED_ANCHORS: &str = "/etc/dnssec-trust-anchors.d/torrens.positive";
pub(super) const UNBOUND_SETTINGS: &str = "/etc/unbound/unbound.conf.d/torrens.conf";
/// Unbound's AppArmor profile allows no other directory. The machine's own Unbound does not read this file.
pub(super) const VALIDATOR_SETTINGS: &str = "/etc/unbound/torrens-trust.conf";
pub(super) const ROOTS: &str = "/usr/local/share/ca-certificates";
pub(super) const UNITS: &str = "/etc/systemd/system";

pub(super) const SERVICE: &str = "torrens-trust.service";
pub(super) const TIMER: &str = "torrens-trust.timer";
pub(super) const RELAY: &str = "torrens-trust-relay.service";
pub(super) const ROUTE: &str = "torrens-trust-route.service";
pub(super) const VALIDATOR: &str = "torrens-trust-unbound.service";

/// The route's unit creates this interface.
pub(super) const INTERFACE: &str = "torrens0";
/// The relay's unit adds this address to the loopback interface.
pub(super) const RELAY_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(169, 254, 53, 5)), 753);
/// Where the private Unbound listens for systemd-resolved, on [`INTERFACE`].
pub(super) const BEHIND_RESOLVED: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(169, 254, 53, 4)), 753);
/// Where systemd-resolved listens.
pub(super) const STUB_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 53);

const HEADER: &str = "# Written by `torrens trust`, which overwrites any change.\n";

pub(super) type Files = BTreeMap<PathBuf, String>;

#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Resolver {
    SystemdResolved,
    Unbound,
    None,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Settings {
    pub resolver: Resolver,
    /// Whether the roots go into the system's store.
    pub roots: bool,
    /// The path of the binary that the units run.
    pub program: String,
}

/// Where the private Unbound listens for the machine's Unbound. That makes five attempts for each port, with timeouts as
/// short as 50 ms after answers from the cache. With one port, it would give up before distant replicas have answered.
fn behind_unbound() -> Vec<SocketAddr> {
    (754..760).map(|port| SocketAddr::new(RELAY_ADDRESS.ip(), port)).collect()
}

pub(super) fn unit_path(name: &str) -> PathBuf {
    Path::new(UNITS).join(name)
}

/// Without `forwarding` options, the machine's own Unbound queries the replicas directly.
pub(super) fn render(settings: &Settings, cluster_file: &str, offer: &Offer, forwarding: Option<String>) -> Files {
    let unit = |name: &str, text: &str| (unit_path(name), text.replace("/usr/bin/torrens", &settings.program));
    let own = |name: &str| Path::new(DIRECTORY).join(name);
    let mut files = Files::from([
        (CLUSTER.into(), cluster_file.to_owned()),
        (own("ca.pem"), offer.roots.iter().map(|root| to_pem(&root.certificate)).collect()),
        (own("bind.conf"), bind(offer)),
        (own("dnsmasq.conf"), dnsmasq(offer)),
        (own("unbound.conf"), unbound(offer, Upstream::Replicas)),
        (own("delv.conf"), configuration(bind_anchors(offer))),
        unit(SERVICE, include_str!("../../../../deploy/torrens-trust.service")),
        unit(TIMER, include_str!("../../../../deploy/torrens-trust.timer")),
    ]);
    if !offer.retired_roots.is_empty() {
        files.insert(own("ca.retired.pem"), offer.retired_roots.iter().map(|der| to_pem(der)).collect());
    }
    for root in &offer.roots {
        files.insert(own(&format!("root-{}.pem", root.number)), to_pem(&root.certificate));
        if settings.roots {
            files.insert(format!("{ROOTS}/torrens-root-{}.crt", root.number).into(), to_pem(&root.certificate));
        }
    }
    let validator = |listen: &[SocketAddr], parent, options: &str| {
        [
            unit(RELAY, include_str!("../../../../deploy/torrens-trust-relay.service")),
            unit(VALIDATOR, include_str!("../../../../deploy/torrens-trust-unbound.service")),
            (RELAY_SETTINGS.into(), relay(offer)),
            (VALIDATOR_SETTINGS.into(), private_unbound(offer, listen, parent, options)),
        ]
    };
    match settings.resolver {
        Resolver::SystemdResolved if !offer.zones.is_empty() => {
            files.extend(validator(&[BEHIND_RESOLVED], STUB_ADDRESS, ""));
            files.extend([
                unit(ROUTE, include_str!("../../../../deploy/torrens-trust-route.service")),
                (RESOLVED_ANCHORS.into(), configuration(anchors(offer).map(ds_record)).replacen('#', ";", 1)),
            ]);
        }
        Resolver::Unbound if let Some(options) = &forwarding => {
            files.extend(validator(&behind_unbound(), Ipv4Addr::LOCALHOST, options));
            files.insert(UNBOUND_SETTINGS.into(), unbound(offer, Upstream::PrivateUnbound));
        }
        Resolver::Unbound => files.extend([(PathBuf::from(UNBOUND_SETTINGS), unbound(offer, Upstream::Replicas))]),
        Resolver::SystemdResolved | Resolver::None => {}
    }
    files
}

/// Keeps the units of release 766affaf, in which systemd-resolved queries the relay, if `installed` has them.
pub(super) fn postpone_validator(wanted: &mut Files, installed: &Files) {
    if let Some(relay) = installed.get(&unit_path(RELAY)).filter(|_| !installed.contains_key(&unit_path(ROUTE))) {
        wanted.retain(|path, _| ![unit_path(ROUTE), unit_path(VALIDATOR), VALIDATOR_SETTINGS.into()].contains(path));
        wanted.insert(unit_path(RELAY), relay.clone());
    }
}

/// The zones that these files configure.
pub(super) fn zones(files: &Files) -> Vec<Name> {
    let lines = files.get(&Path::new(DIRECTORY).join("unbound.conf")).into_iter().flat_map(|text| text.lines());
    lines.filter_map(|line| Name::parse(line.strip_prefix("  name: ")?.trim_matches('"'), None).ok()).collect()
}

/// Instructions for the programs that an installation does not configure.
pub(super) fn manual_steps(offer: &Offer) -> String {
    let mut text = format!(
        "Programs with their own configuration need these steps, again whenever the files change:\n  \
         BIND: copy {DIRECTORY}/bind.conf to /etc/bind/torrens.conf, include it in named.conf, and restart\n  \
         dnsmasq: enable DNSSEC with the root anchors, add `conf-file={DIRECTORY}/dnsmasq.conf`, and restart. \
         It cannot follow delegations or DNAMEs\n"
    );
    for root in &offer.roots {
        let (alias, file) = (format!("torrens-root-{}", root.number), format!("{DIRECTORY}/root-{}.pem", root.number));
        text += &format!(
            "  Java: keytool -importcert -keystore torrens.p12 -alias {alias} -file {file}\n  \
             Chromium: certutil -d sql:$HOME/.pki/nssdb -A -t C,, -n {alias} -i {file}\n  \
             Firefox: import {file} under Settings, Certificates, Authorities\n"
        );
    }
    text
}

fn configuration(lines: impl IntoIterator<Item = String>) -> String {
    lines.into_iter().fold(HEADER.to_owned(), |text, line| text + &line + "\n")
}

fn anchors(offer: &Offer) -> impl Iterator<Item = &TrustAnchor> {
    offer.zones.iter().flat_map(|zone| &zone.anchors)
}

fn ds_rdata(anchor: &TrustAnchor) -> String {
    anchor.ds_text().rsplit(" DS ").next().unwrap_or_default().to_owned()
}

/// Has no TTL, which systemd-resolved would reject.
fn ds_record(anchor: &TrustAnchor) -> String {
    format!("{} IN DS {}", anchor.zone, ds_rdata(anchor))
}

fn relay(offer: &Offer) -> String {
    let domains: Vec<_> = offer.routed_domains().iter().map(|domain| format!("~{domain}")).collect();
    let servers: Vec<_> = offer.servers.iter().map(ToString::to_string).collect();
    configuration([format!("DOMAINS=\"{}\"", domains.join(" ")), format!("SERVERS=\"{}\"", servers.join(" "))])
}

/// Where an Unbound sends its queries for the cluster's zones.
#[derive(Clone, Copy, PartialEq)]
enum Upstream {
    Replicas,
    PrivateUnbound,
    Relay,
}

fn unbound(offer: &Offer, upstream: Upstream) -> String {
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

/// `parent` is the machine's resolver.
fn private_unbound(offer: &Offer, listen: &[SocketAddr], parent: Ipv4Addr, options: &str) -> String {
    let interfaces: Vec<_> = listen.iter().map(|it| format!("interface: {}@{}", it.ip(), it.port())).collect();
    let (interfaces, address) = (interfaces.join("\n  "), listen[0].ip());
    unbound(offer, Upstream::Relay)
        + &format!(
            r#"server:
  {interfaces}
  ip-freebind: yes
  access-control: {address}/32 allow
  username: ""
  chroot: ""
  use-syslog: no
  val-log-level: 2
  # systemd-resolved sets the CD bit, which would let invalid answers through.
  ignore-cd-flag: yes
  module-config: "validator iterator"
  qname-minimisation: no
  trust-anchor-signaling: no
  unblock-lan-zones: yes
  infra-cache-min-rtt: 400
  infra-host-ttl: 60
  val-bogus-ttl: 5
  do-not-query-localhost: no
{options}remote-control:
  control-enable: no
# The targets of aliases and the servers of delegations can be in any domain.
forward-zone:
  name: "."
  forward-addr: {parent}
"#
        )
}

fn bind(offer: &Offer) -> String {
    // A static-stub zone follows delegations, but cannot name a port.
    let source = if offer.servers.iter().all(|server| server.port() == 53) {
        let servers: Vec<_> = offer.servers.iter().map(|server| format!("{};", server.ip())).collect();
        format!("type static-stub; server-addresses {{ {} }}; forwarders {{ }};", servers.join(" "))
    } else {
        let servers: Vec<_> =
            offer.servers.iter().map(|server| format!("{} port {};", server.ip(), server.port())).collect();
        format!("type forward; forward only; forwarders {{ {} }};", servers.join(" "))
    };
    let zones = offer.zones.iter().map(|zone| format!("zone \"{}\" {{ {source} }};", zone.name));
    configuration(zones.chain(bind_anchors(offer)))
}

fn bind_anchors(offer: &Offer) -> impl Iterator<Item = String> {
    anchors(offer).filter_map(|anchor| {
        let rdata = ds_rdata(anchor);
        let (fields, digest) = rdata.rsplit_once(' ')?;
        Some(format!("trust-anchors {{ \"{}\" static-ds {fields} \"{digest}\"; }};", anchor.zone))
    })
}

fn dnsmasq(offer: &Offer) -> String {
    let mut lines = Vec::new();
    for zone in &offer.zones {
        let name = zone.name.to_host();
        // A slash would separate two domains.
        if name.contains('/') {
            lines.push(format!("# dnsmasq cannot name the zone {name}"));
            continue;
        }
        lines.extend(offer.servers.iter().map(|server| format!("server=/{name}/{}#{}", server.ip(), server.port())));
        lines.extend(zone.anchors.iter().map(|it| format!("trust-anchor={name},{}", ds_rdata(it).replace(' ', ","))));
    }
    configuration(lines)
}
