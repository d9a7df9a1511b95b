//! Controls systemd, the resolvers and the root store.

use std::collections::BTreeSet;
use std::fs;
use std::io::{Seek, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use super::command::{filter, has_program, output, run};
use super::compat::{self, RESOLVED_ANCHORS, ROUTE};
use super::files::{
    Environment, FORWARDER, FRONT, FRONT_SETTINGS, FRONT_SOCKET, Files, NETWORK_MANAGER_SETTINGS, RELAY, RELAY_ADDRESS,
    RELAY_SETTINGS, ROOTS, Resolver, SERVICE, Settings, TIMER, UNBOUND_SETTINGS, UNITS, VALIDATOR, VALIDATOR_SETTINGS,
    unit_path,
};
use super::packages;
use super::takeover::resolv_conf;
use torrens_client::shell::shell_word;

const PARTIAL_BUNDLE: &str = "/etc/ssl/certs/ca-certificates.crt.new";
const ROOT_HOOKS: &str = "/etc/ca-certificates/update.d";
/// The services and their settings, in the order in which they start. On a machine that 766affaf joined,
/// systemd-resolved queries the relay directly until the route has started.
const DAEMONS: [(&str, Option<&str>); 5] = [
    (VALIDATOR, Some(VALIDATOR_SETTINGS)),
    (ROUTE, Some(RELAY_SETTINGS)),
    (RELAY, Some(RELAY_SETTINGS)),
    (FORWARDER, None),
    (FRONT, Some(FRONT_SETTINGS)),
];

/// Fails unless the machine has everything that `settings` needs.
pub(super) fn check(settings: &Settings) -> Result<()> {
    ensure!(
        runs_systemd(),
        "this machine does not run systemd. `torrens trust add` saves the roots and trust anchors for a manual setup"
    );
    ensure!(
        is_system_program(&settings.program),
        "the timer runs this program as root, so it must be in a system directory that only root can change. Run `sudo \
         install {} /usr/local/bin/torrens`, and use that copy",
        shell_word(&settings.program)
    );
    ensure!(
        !settings.roots || has_program("update-ca-certificates"),
        "update-ca-certificates is missing: install the package ca-certificates, or add --no-roots"
    );
    if let Some((unit, _)) = settings.resolver.service() {
        ensure!(is_active(unit), "{unit} is not running");
    }
    match settings.resolver {
        Resolver::SystemdResolved => {
            ensure!(has_program("ip"), "ip is missing: install the package iproute2");
            ensure!(
                !settings.takes_over() || !resolv_conf::would_lose_servers(),
                "/etc/resolv.conf names DNS servers, but systemd-resolved knows none, so other domains would stop \
                 resolving. Give it the network's servers first, with `resolvectl dns INTERFACE ADDRESS`"
            );
            ensure!(
                packages::has_unbound() || has_program("apt-get"),
                "/usr/sbin/unbound is missing: install Unbound, without enabling its service"
            );
        }
        Resolver::Unbound => run("unbound-checkconf", &[])?,
        Resolver::None => {}
    }
    Ok(())
}

pub(super) fn runs_systemd() -> bool {
    Path::new("/run/systemd/system").exists()
}

/// Whether only root can replace the program, any user can run it, and its path needs no quoting in a unit.
fn is_system_program(path: &str) -> bool {
    let is_protected = |path: &Path| path.metadata().is_ok_and(|it| it.uid() == 0 && it.mode() & 0o023 == 0o001);
    path.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"/._-+".contains(&byte))
        && Path::new(path).ancestors().all(is_protected)
}

/// Whether the machine's Unbound can use a private one, which needs an address of its own and serves only that address.
pub(super) fn can_forward() -> bool {
    const NET_ADMIN: u64 = 1 << 12;
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let bounds = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("CapBnd:")?.trim(), 16).ok());
    let has_own_source = output("unbound-checkconf", &["-o", "outgoing-interface"]).is_ok_and(|it| !it.is_empty());
    packages::has_unbound()
        && !has_own_source
        && has_program("ip")
        && bounds.is_some_and(|bounds| bounds & NET_ADMIN != 0)
}

pub(super) fn environment() -> Environment {
    // The private Unbound must answer every query in the end, however slow a server is. Older versions lack these options.
    let options = [("discard-timeout", 0), ("infra-cache-max-rtt", 10_000), ("wait-limit", 0)].into_iter();
    let supported = options.filter(|(name, _)| run("unbound-checkconf", &["-o", name, "/dev/null"]).is_ok());
    Environment {
        can_forward: can_forward(),
        unbound_options: supported.map(|(name, value)| format!("  {name}: {value}\n")).collect(),
        static_servers: resolv_conf::static_servers(),
    }
}

/// Fails if Unbound would reject these settings, and so leave the machine without DNS.
pub(super) fn check_unbound(settings: &str) -> Result<()> {
    let mut file = tempfile::NamedTempFile::new()?;
    file.write_all(settings.as_bytes())?;
    run("unbound-checkconf", &[&file.path().to_string_lossy()]).context("the private Unbound keeps its old settings")
}

fn daemons(files: &Files) -> impl Iterator<Item = (&'static str, Option<&'static str>)> {
    DAEMONS.into_iter().filter(|(unit, _)| files.contains_key(&unit_path(unit)))
}

/// Stops the units whose files are about to be removed, and removes their interface and address.
pub(super) fn stop_units(removed: &BTreeSet<PathBuf>) -> Result<()> {
    for unit in [TIMER, SERVICE, FRONT_SOCKET].into_iter().chain(DAEMONS.map(|(unit, _)| unit)) {
        let path = unit_path(unit);
        if removed.contains(&path) && path.exists() {
            run("systemctl", &["disable", unit])?;
            if runs_systemd() {
                run("systemctl", &["stop", unit])?;
            }
            reset(unit);
        }
    }
    if removed.contains(Path::new(RESOLVED_ANCHORS)) {
        compat::remove_interface()?;
    }
    if removed.contains(&unit_path(RELAY)) {
        // The address is absent if the relay never started.
        let _ = run("ip", &["address", "delete", &format!("{}/32", RELAY_ADDRESS.ip()), "dev", "lo"]);
    }
    Ok(())
}

/// Makes the changed files take effect. It continues after a failure, which must not keep a withdrawn key in use.
pub(super) fn activate(changes: &BTreeSet<PathBuf>, wanted: &Files) -> Result<()> {
    let has_changed = |prefix: &str| changes.iter().any(|path| path.starts_with(prefix));
    let mut results = Vec::new();
    if has_changed(UNITS) {
        results.push(run("systemctl", &["daemon-reload"]));
    }
    let roots = if has_changed(ROOTS) { update_root_store(changes, wanted) } else { Ok(()) };
    // The timer finishes an interrupted installation, so it must run before DNS depends on it.
    for unit in [TIMER, FRONT_SOCKET].into_iter().filter(|unit| wanted.contains_key(&unit_path(unit))) {
        if changes.contains(&unit_path(unit)) {
            results.push(run("systemctl", &["enable", "--now", unit]));
        }
    }
    for (unit, settings) in daemons(wanted) {
        // A change of resolver moves the validator to another address, which a reload would not apply.
        if changes.contains(&unit_path(unit)) || (unit == VALIDATOR && changes.contains(&unit_path(ROUTE))) {
            results.extend([run("systemctl", &["enable", unit]), control("restart", unit)]);
        } else if settings.is_some_and(has_changed) {
            results.push(control("reload-or-restart", unit));
        }
    }
    if has_changed(NETWORK_MANAGER_SETTINGS) && is_active("NetworkManager") {
        results.push(run("systemctl", &["reload", "NetworkManager"]));
    }
    if has_changed(UNBOUND_SETTINGS) && has_program("unbound-checkconf") {
        results.push(reload_unbound());
    }
    if has_changed(RESOLVED_ANCHORS) {
        results.push(compat::restart_resolved());
    }
    match results.into_iter().collect::<Result<()>>() {
        // A resolver that is broken for another reason must not prevent the removal of the package.
        Err(error) if wanted.is_empty() => {
            tracing::warn!("{error:#}. Correct that, and restart the resolver");
            roots
        }
        services => roots.and(services),
    }
}

/// Starts the installed units, now and at each boot.
pub(super) fn enable(files: &Files) -> Result<()> {
    let mut units = DAEMONS
        .map(|(unit, _)| unit)
        .into_iter()
        .chain([FRONT_SOCKET, TIMER])
        .filter(|unit| files.contains_key(&unit_path(unit)));
    units.try_for_each(|unit| run("systemctl", &["enable", "--now", unit]))
}

/// Restarts the installed daemons that are down, or whose program an upgrade has replaced.
pub(super) fn restart_outdated(files: &Files) -> Result<()> {
    let is_current = |unit: &str| {
        let program = property(unit, "MainPID").ok().and_then(|pid| fs::read_link(format!("/proc/{pid}/exe")).ok());
        is_active(unit)
            && (unit != ROUTE || compat::is_interface_up())
            && !program.is_some_and(|program| program.to_string_lossy().ends_with(" (deleted)"))
    };
    let outdated = daemons(files).filter(|(unit, _)| !is_current(unit));
    let results: Vec<_> = outdated.map(|(unit, _)| control("restart", unit)).collect();
    results.into_iter().collect()
}

/// A reload keeps the sockets open, but in a chroot it would read an old copy of the configuration.
fn reload_unbound() -> Result<()> {
    run("unbound-checkconf", &[])?;
    let is_confined = !output("unbound-checkconf", &["-o", "chroot"])?.is_empty();
    if is_stopped("unbound")? {
        return Ok(());
    }
    control(if is_confined { "restart" } else { "reload-or-restart" }, "unbound")
}

fn update_root_store(changes: &BTreeSet<PathBuf>, wanted: &Files) -> Result<()> {
    // An interrupted run leaves a partial bundle, possibly with a removed root. The next run only appends to it.
    if Path::new(PARTIAL_BUNDLE).exists() {
        run("update-ca-certificates", &[])?;
    }
    let removed = changes.iter().filter(|path| path.starts_with(ROOTS) && !wanted.contains_key(*path));
    let removed: Vec<_> = removed.filter_map(|path| path.file_stem()?.to_str()).collect();
    if removed.is_empty() {
        return run("update-ca-certificates", &[]);
    }
    // Without --fresh, the links to a removed local certificate remain. Even with it, the hooks that maintain other stores,
    // such as Java's, are not told of the removal.
    run("update-ca-certificates", &["--fresh"])?;
    let mut list = tempfile::tempfile()?;
    removed.iter().try_for_each(|stem| writeln!(list, "-/etc/ssl/certs/{stem}.pem"))?;
    for hook in output("run-parts", &["--test", ROOT_HOOKS]).unwrap_or_default().lines() {
        list.rewind()?;
        if let Err(error) = filter(hook, &[], list.try_clone()?.into()) {
            tracing::warn!("{error:#}. Its store may still contain {}", removed.join(", "));
        }
    }
    Ok(())
}

pub(super) fn is_stopped(unit: &str) -> Result<bool> {
    Ok(property(unit, "ActiveState")? == "inactive")
}

pub(super) fn control(verb: &str, unit: &str) -> Result<()> {
    reset(unit);
    run("systemctl", &[verb, unit])
}

pub(super) fn property(unit: &str, name: &str) -> Result<String> {
    output("systemctl", &["show", "--value", &format!("--property={name}"), unit])
}

/// Clears the unit's failure and its start rate limit, if it is loaded.
pub(super) fn reset(unit: &str) {
    let _ = run("systemctl", &["reset-failed", unit]);
}

pub(super) fn is_active(unit: &str) -> bool {
    run("systemctl", &["is-active", unit]).is_ok()
}
