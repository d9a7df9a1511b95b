//! Inspects the resolver that this machine's programs use.

use std::net::Ipv4Addr;
use std::path::Path;

use anyhow::{Context, Result};

use super::command::{has_program, output};
use super::files::{Resolver, STUB_ADDRESS, Settings};
use super::system::{can_forward, is_active};
use super::takeover::resolv_conf::{self, ResolvConf};
use super::{compat, takeover};

impl Resolver {
    /// The running resolver to which programs send their queries.
    pub(super) fn detect() -> Result<Self> {
        let servers = ResolvConf::read(resolv_conf::PATH).values("nameserver");
        let is_used = |resolver: &Self| {
            resolver.service().is_some_and(|(unit, address)| is_active(unit) && servers.contains(&address.to_string()))
        };
        [Self::SystemdResolved, Self::Unbound].into_iter().find(is_used).context(
            "/etc/resolv.conf names neither a running systemd-resolved nor a local Unbound. Set up one of them (on Debian: \
             `apt install systemd-resolved`), or add `--resolver none` to get files for another resolver",
        )
    }

    /// Its unit, and the address that programs ask.
    pub(super) fn service(self) -> Option<(&'static str, Ipv4Addr)> {
        match self {
            Self::SystemdResolved => Some(("systemd-resolved", STUB_ADDRESS)),
            Self::Unbound => Some(("unbound", Ipv4Addr::LOCALHOST)),
            Self::None => None,
        }
    }
}

/// The ways in which this machine's configuration weakens validation.
pub(super) fn warnings(settings: &Settings) -> Vec<String> {
    let mut warnings = if settings.takes_over() { takeover::warnings() } else { compat::warnings(settings) };
    if settings.resolver == Resolver::Unbound && !can_forward() {
        warnings.push(
            "the private Unbound needs iproute2, CAP_NET_ADMIN, and no `outgoing-interface` in Unbound's settings. \
             Without it, answers are validated but not cached, and one faulty replica can make lookups fail"
                .into(),
        );
    }
    warnings
}

/// A warning for each installed VPN client that needs other settings once the machine has joined.
pub(super) fn vpn_warnings(settings: &Settings) -> Vec<String> {
    let warning = |client, effect, section| {
        format!("{client} is installed, and {effect} until you change its settings (docs/relying/vpns.md#{section})")
    };
    match settings.resolver {
        // Its script recognizes systemd-resolved only by a link at /etc/resolv.conf.
        Resolver::SystemdResolved if settings.takes_over() && Path::new("/usr/libexec/openvpn/dns-updown").exists() => {
            vec![warning("OpenVPN 2.7 or later", "loses its split DNS", "openvpn-27")]
        }
        Resolver::Unbound => {
            let clients = ["openconnect", "vpnc", "openvpn", "wg-quick"].into_iter().filter(|it| has_program(it));
            let effect = "can switch validation off or lose the VPN's names";
            clients.map(|client| warning(client, effect, "with-the-machines-own-unbound")).collect()
        }
        _ => Vec::new(),
    }
}

/// Whether systemd-resolved validates other domains.
pub(super) fn resolved_validates() -> bool {
    let settings = output("resolvectl", &["dnssec"]).unwrap_or_default();
    settings.lines().any(|line| !line.contains("(torrens") && !line.ends_with(": no"))
}
