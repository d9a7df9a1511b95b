//! Machines that 766affaf or 680fe25b joined, until their administrator migrates them.
//!
//! Programs on such a machine ask systemd-resolved, which sends the cluster's zones to the private Unbound through an
//! interface of its own. The network's search domains can change that route. Updates keep this arrangement working.

mod held_queries;
mod route;

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;

use anyhow::Result;

use self::held_queries::HeldQueries;
pub use self::route::Route;
pub(super) use self::route::is_interface_up;
use super::command::run;
use super::files::{
    self, Files, RELAY, RELAY_SETTINGS, Resolver, STUB_ADDRESS, Settings, VALIDATOR, VALIDATOR_SETTINGS, unit_path,
};
use super::limits::MAX_LINK_DOMAINS;
use super::offer::Offer;
use super::takeover::resolv_conf::{self, ResolvConf};
use super::{packages, system, takeover};
use torrens_zone::name::Name;

pub(super) const ROUTE: &str = "torrens-trust-route.service";
pub(super) const RESOLVED_ANCHORS: &str = "/etc/dnssec-trust-anchors.d/torrens.positive";
/// The route's unit creates this interface.
const INTERFACE: &str = "torrens0";
/// Where the private Unbound listens for systemd-resolved, on [`INTERFACE`].
const BEHIND_RESOLVED: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::new(169, 254, 53, 4)), 753);

const NOT_MIGRATED: &str = "a hostile network can direct this machine's lookups around the validator, with the DNS \
    settings that it announces. To prevent that, run `sudo torrens trust install --migrate`";
const NO_VALIDATOR: &str = "Unbound is missing, and without it this machine cannot reject forged DNS answers for the \
    cluster's zones. Run `sudo torrens trust install`, which offers to install it";
const NO_NSS_MODULE: &str = "names below a DNAME do not resolve, because /etc/nsswitch.conf does not use libnss-resolve. \
    `sudo torrens trust install` offers to install it";

impl Settings {
    pub(super) fn needs_migration(&self) -> bool {
        !self.migrated && self.resolver != Resolver::None
    }

    pub(super) fn is_behind_resolved(&self) -> bool {
        !self.migrated && self.resolver == Resolver::SystemdResolved
    }

    /// Release 766affaf did not need Unbound.
    pub(super) fn lacks_unbound(&self) -> bool {
        self.is_behind_resolved() && !packages::has_unbound()
    }
}

/// The ways in which this machine's configuration keeps programs from relying on its resolver.
pub(super) fn warnings(settings: &Settings) -> Vec<String> {
    let Some((unit, address)) = settings.resolver.service().filter(|_| !settings.migrated) else { return Vec::new() };
    let file = ResolvConf::read(resolv_conf::PATH);
    let others = file.values("nameserver").into_iter().filter(|it| *it != address.to_string() && it != "::1");
    let mut warnings = vec![NOT_MIGRATED.to_owned()];
    warnings.extend(others.map(|it| format!("/etc/resolv.conf names {it}, whose answers {unit} does not validate")));
    if !file.values("options").iter().any(|option| option == "trust-ad") {
        warnings.push("ssh does not trust SSHFP records until /etc/resolv.conf has `options edns0 trust-ad`".into());
    }
    warnings
}

/// What `trust install` would offer to install.
pub(super) fn package_warning(settings: &Settings) -> Option<String> {
    let lacks_module = settings.is_behind_resolved() && !takeover::uses_resolved();
    settings.lacks_unbound().then_some(NO_VALIDATOR).or(lacks_module.then_some(NO_NSS_MODULE)).map(Into::into)
}

/// The search domains below which an update blocks the zones' names. After a migration, `takeover::search` does that.
pub(super) fn search_domains(settings: &Settings) -> Vec<Name> {
    if settings.needs_migration() { ResolvConf::read(resolv_conf::PATH).search_domains() } else { Vec::new() }
}

/// The units and settings that validate behind systemd-resolved.
pub(super) fn render(settings: &Settings, offer: &Offer) -> Files {
    if offer.zones.is_empty() {
        return Files::new();
    }
    let domains: Vec<_> = routed_domains(offer).iter().map(|domain| format!("~{domain}")).collect();
    let anchors = files::configuration(files::anchors(offer).map(files::ds_record)).replacen('#', ";", 1);
    let mut wanted = files::relay(settings, offer, &format!("DOMAINS=\"{}\"\n", domains.join(" ")));
    wanted.extend(files::validator(settings, offer, &[BEHIND_RESOLVED], STUB_ADDRESS, ""));
    wanted.extend([
        files::unit(settings, ROUTE, include_str!("../../../../../../deploy/torrens-trust-route.service")),
        (RESOLVED_ANCHORS.into(), anchors),
    ]);
    wanted
}

/// The domains that only the validator may answer for. The zones come first, because an interface has only so many.
fn routed_domains(offer: &Offer) -> Vec<String> {
    let fallbacks = offer.zones.iter().flat_map(|zone| &zone.fallbacks);
    let fallbacks = fallbacks.filter(|name| !offer.zones.iter().any(|zone| name.is_within(&zone.name)));
    offer.zones.iter().map(|zone| &zone.name).chain(fallbacks).take(MAX_LINK_DOMAINS).map(Name::to_host).collect()
}

/// Fails if systemd-resolved's own configuration sends a zone elsewhere.
pub(super) fn check_route(settings: &Settings, offer: &Offer) -> Result<()> {
    if settings.is_behind_resolved() { route::check_global(&routed_domains(offer)) } else { Ok(()) }
}

/// Keeps the units of release 766affaf, in which systemd-resolved queries the relay, if `installed` has them.
pub(super) fn postpone_validator(wanted: &mut Files, installed: &Files) {
    if let Some(relay) = installed.get(&unit_path(RELAY)).filter(|_| !installed.contains_key(&unit_path(ROUTE)))
        && wanted.contains_key(&unit_path(VALIDATOR))
    {
        wanted.retain(|path, _| ![unit_path(ROUTE), unit_path(VALIDATOR), VALIDATOR_SETTINGS.into()].contains(path));
        wanted.insert(unit_path(RELAY), relay.clone());
    }
}

/// Whether the route still needs this file, which has its domains, until a migration has put Unbound in front.
pub(super) fn must_keep(path: &Path, wanted: &Files) -> bool {
    path == Path::new(RELAY_SETTINGS) && unit_path(ROUTE).exists() && !wanted.contains_key(&unit_path(ROUTE))
}

pub(super) fn remove_interface() -> Result<()> {
    if run("ip", &["link", "show", INTERFACE]).is_ok() {
        run("ip", &["link", "delete", INTERFACE])?;
        if let Err(error) = route::restore_domains() {
            tracing::warn!("{error:#}. Reconnect the network to restore its search domains");
        }
    }
    Ok(())
}

/// systemd-resolved 252 reads trust anchors only when it starts.
pub(super) fn restart_resolved() -> Result<()> {
    const UNIT: &str = "systemd-resolved";
    if system::is_stopped(UNIT)? {
        return Ok(());
    }
    // During a migration, the address already belongs to Unbound, which repeats its queries.
    let held = (!takeover::is_listening()).then(|| HeldQueries::at(SocketAddr::from((STUB_ADDRESS, 53))));
    system::control("restart", UNIT)?;
    // Another program may own the port, which must not keep a withdrawn key in use.
    if let Some(Ok(held)) = held {
        held.forward();
    }
    Ok(())
}
