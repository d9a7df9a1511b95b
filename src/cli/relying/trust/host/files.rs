//! The paths and contents of the installed files. This module performs no I/O.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::compat;
use super::offer::Offer;
use super::unbound::{self, Upstream};
pub use crate::cli::support::cluster::{JOINED_CLUSTER as CLUSTER, JOINED_STATE as STATE};
use torrens_registry::ca::certificate::to_pem;
use torrens_registry::signing::keyring::ZoneAnchor;

pub(super) const DIRECTORY: &str = "/var/lib/torrens-trust";
pub(super) const RELAY_SETTINGS: &str = "/var/lib/torrens-trust/relay.env";
/// What /etc/resolv.conf is to contain.
pub(super) const RESOLV_CONF_COPY: &str = "/var/lib/torrens-trust/resolv.conf";
/// systemd-resolved reads this file only once a drop-in links to it.
pub(super) const RESOLVED_SETTINGS: &str = "/etc/systemd/resolved.conf.d/torrens.settings";
pub(super) const NETWORK_MANAGER_SETTINGS: &str = "/etc/NetworkManager/conf.d/zz-torrens.conf";
/// It sorts first, so that the hooks of resolvconf and systemd-resolved still receive each lease.
const DHCLIENT_HOOK: &str = "/etc/dhcp/dhclient-enter-hooks.d/00-torrens";
pub(super) const UNBOUND_SETTINGS: &str = "/etc/unbound/unbound.conf.d/torrens.conf";
/// Unbound's AppArmor profile allows no other directory. The machine's own Unbound does not read this file.
pub(super) const VALIDATOR_SETTINGS: &str = "/etc/unbound/torrens-trust.conf";
pub(super) const FRONT_SETTINGS: &str = "/etc/unbound/torrens-trust-resolver.conf";
pub(super) const ROOTS: &str = "/usr/local/share/ca-certificates";
pub(super) const UNITS: &str = "/etc/systemd/system";

pub(super) const SERVICE: &str = "torrens-trust.service";
pub(super) const TIMER: &str = "torrens-trust.timer";
pub(super) const RELAY: &str = "torrens-trust-relay.service";
/// The private Unbound behind the machine's own.
pub(super) const VALIDATOR: &str = "torrens-trust-unbound.service";
/// The private Unbound in front of systemd-resolved.
pub(super) const FRONT: &str = "torrens-trust-resolver.service";
/// Between that Unbound and systemd-resolved.
pub(super) const FORWARDER: &str = "torrens-trust-forwarder.service";
pub(super) const FRONT_SOCKET: &str = "torrens-trust-resolver.socket";

/// The relay's unit adds this address to the loopback interface.
pub(super) const RELAY_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(169, 254, 53, 5)), 753);
/// Where systemd-resolved listens by default, and the private Unbound in its place.
pub(super) const STUB_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 53);
/// Where systemd-resolved listens behind the private Unbound.
const RESOLVED_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 55);
/// The forwarder's unit names this address and the one above.
pub(super) const FORWARDER_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 56);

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
    /// False on a machine that an earlier release joined, until its administrator consents to the takeover.
    #[serde(default)]
    pub migrated: bool,
}

impl Settings {
    /// Whether Torrens controls resolv.conf and nsswitch.conf.
    pub(super) fn takes_over(&self) -> bool {
        self.migrated && self.resolver != Resolver::None
    }
}

/// The facts about this machine on which the files depend.
pub(super) struct Environment {
    /// Whether the machine's own Unbound can use a private one. Otherwise it queries the replicas directly.
    pub can_forward: bool,
    /// Options for the private Unbound that only some versions have.
    pub unbound_options: String,
    /// The servers that systemd-resolved took from the original resolv.conf.
    pub static_servers: Vec<IpAddr>,
}

pub(super) fn unit_path(name: &str) -> PathBuf {
    Path::new(UNITS).join(name)
}

pub(super) fn unit(settings: &Settings, name: &str, text: &str) -> (PathBuf, String) {
    (unit_path(name), text.replace("/usr/bin/torrens", &settings.program))
}

/// All files except resolv.conf, which depends on the search list.
pub(super) fn render(settings: &Settings, cluster_file: &str, offer: &Offer, environment: &Environment) -> Files {
    let unit = |name, text| unit(settings, name, text);
    let own = |name: &str| Path::new(DIRECTORY).join(name);
    let mut files = Files::from([
        (CLUSTER.into(), cluster_file.to_owned()),
        (own("ca.pem"), offer.roots.iter().map(|root| to_pem(&root.certificate)).collect()),
        (own("bind.conf"), bind(offer)),
        (own("dnsmasq.conf"), dnsmasq(offer)),
        (own("unbound.conf"), unbound::zone_settings(offer, Upstream::Replicas)),
        (own("delv.conf"), configuration(bind_anchors(offer))),
        unit(SERVICE, include_str!("../../../../../deploy/torrens-trust.service")),
        unit(TIMER, include_str!("../../../../../deploy/torrens-trust.timer")),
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
    let options = &environment.unbound_options;
    match settings.resolver {
        Resolver::SystemdResolved if settings.takes_over() => {
            files.extend(relay(settings, offer, ""));
            files.extend([
                unit(FORWARDER, include_str!("../../../../../deploy/torrens-trust-forwarder.service")),
                unit(FRONT, include_str!("../../../../../deploy/torrens-trust-resolver.service")),
                unit(FRONT_SOCKET, include_str!("../../../../../deploy/torrens-trust-resolver.socket")),
                (FRONT_SETTINGS.into(), unbound::front(offer, options)),
                (RESOLVED_SETTINGS.into(), resolved(&environment.static_servers)),
            ]);
        }
        Resolver::SystemdResolved => files.extend(compat::render(settings, offer)),
        Resolver::Unbound if environment.can_forward => {
            files.extend(relay(settings, offer, ""));
            files.extend(validator(settings, offer, &unbound::behind_unbound(), Ipv4Addr::LOCALHOST, options));
            files.insert(UNBOUND_SETTINGS.into(), unbound::zone_settings(offer, Upstream::PrivateUnbound));
        }
        Resolver::Unbound => {
            files.extend([(PathBuf::from(UNBOUND_SETTINGS), unbound::zone_settings(offer, Upstream::Replicas))])
        }
        Resolver::None => {}
    }
    if settings.takes_over() {
        // Both programs would overwrite resolv.conf.
        files.extend([
            (NETWORK_MANAGER_SETTINGS.into(), format!("{HEADER}[main]\nrc-manager=unmanaged\n")),
            (DHCLIENT_HOOK.into(), dhclient_hook(settings.resolver)),
        ]);
    }
    files
}

/// `variables` are further lines for the file that the unit reads.
pub(super) fn relay(settings: &Settings, offer: &Offer, variables: &str) -> Files {
    let servers: Vec<_> = offer.servers.iter().map(ToString::to_string).collect();
    Files::from([
        unit(settings, RELAY, include_str!("../../../../../deploy/torrens-trust-relay.service")),
        (RELAY_SETTINGS.into(), format!("{HEADER}{variables}SERVERS=\"{}\"\n", servers.join(" "))),
    ])
}

/// A private Unbound that serves only `parent`, the machine's resolver.
pub(super) fn validator(
    settings: &Settings,
    offer: &Offer,
    listen: &[SocketAddr],
    parent: Ipv4Addr,
    options: &str,
) -> Files {
    let interfaces = listen.iter().map(|it| format!("  interface: {}@{}\n", it.ip(), it.port()));
    let access = format!("  ip-freebind: yes\n  access-control: {}/32 allow\n  infra-host-ttl: 60\n", listen[0].ip());
    let options: String = interfaces.chain([access, options.into()]).collect();
    Files::from([
        unit(settings, VALIDATOR, include_str!("../../../../../deploy/torrens-trust-unbound.service")),
        (VALIDATOR_SETTINGS.into(), unbound::validator(offer, parent, &options)),
    ])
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
             Chromium: import {file} as a trusted certificate at chrome://settings/certificates\n  \
             Firefox: import {file} under Settings, Certificates, Authorities\n"
        );
    }
    text
}

pub(super) fn configuration(lines: impl IntoIterator<Item = String>) -> String {
    lines.into_iter().fold(HEADER.to_owned(), |text, line| text + &line + "\n")
}

pub(super) fn anchors(offer: &Offer) -> impl Iterator<Item = &ZoneAnchor> {
    offer.zones.iter().flat_map(|zone| &zone.anchors)
}

fn ds_rdata(anchor: &ZoneAnchor) -> String {
    anchor.ds_text().rsplit(" DS ").next().unwrap_or_default().to_owned()
}

/// Has no TTL, which systemd-resolved would reject.
pub(super) fn ds_record(anchor: &ZoneAnchor) -> String {
    format!("{} IN DS {}", anchor.zone, ds_rdata(anchor))
}

/// On Debian 12, no other hook passes a lease to systemd-resolved.
fn dhclient_hook(resolver: Resolver) -> String {
    let pass_lease = r#"torrens_servers=${new_domain_name_servers:-$new_dhcp6_name_servers}
  torrens_domains=${new_domain_search:-${new_domain_name:-$new_dhcp6_domain_search}}
  [ -n "$torrens_servers" ] || return 0
  # A DHCPv6 lease does not replace the servers of an IPv4 lease.
  if [ -z "$new_domain_name_servers" ] && ip -4 address show dev "$interface" scope global | grep -q inet; then
    resolvectl -- dns "$interface" | grep -q ': [0-9]*\.' && return 0
  fi
  # systemd-resolved would reject a whole list that has its own address.
  torrens_servers=$(printf '%s\n' $torrens_servers | grep -v '^127\.0\.0\.5[3-6]$')
  torrens_pass() {
    resolvectl -- dns "$interface" ${torrens_servers:-""} && resolvectl -- domain "$interface" ${torrens_domains:-""}
  }
  # At boot, the lease can arrive before D-Bus has started.
  torrens_pass || (for _ in $(seq 60); do sleep 1; torrens_pass && break; done >/dev/null 2>&1 &)
  return 0"#;
    let body = if resolver == Resolver::SystemdResolved { pass_lease } else { "return 0" };
    // The machine's name takes precedence over DNS, and dhclient would replace even a configured one.
    let keep_name = "if grep -qsv -e '^localhost' -e '^#' -e '^$' /etc/hostname; then set_hostname() { :; }; fi";
    format!("{HEADER}{keep_name}\nmake_resolv_conf() {{\n  {body}\n}}\n")
}

pub(super) fn resolved(static_servers: &[IpAddr]) -> String {
    let servers = static_servers.iter().filter(|server| **server != STUB_ADDRESS);
    let servers: String = servers.map(|server| format!(" {server}")).collect();
    format!(
        "{HEADER}[Resolve]\nDNSStubListener=no\nDNSStubListenerExtra={RESOLVED_ADDRESS}\n\
         # systemd-resolved ignores the first address, but no longer copies the search list from /etc/resolv.conf.\n\
         DNS={STUB_ADDRESS}{servers}\n"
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
