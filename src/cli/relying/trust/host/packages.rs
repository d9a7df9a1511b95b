//! Installs the packages that validation needs.

use std::path::Path;

use anyhow::{Context, Result};

use super::command::{has_program, output, run};
use super::files::{Files, Resolver, Settings};
use super::installation;
use super::takeover::{self, HostName};

const UNBOUND: &str = "unbound";
/// Resolves the machine's own name in place of libnss-resolve.
const HOSTNAME_MODULE: &str = "libnss-myhostname";
/// Behind systemd-resolved, glibc needs this for a DNAME, because the DNS listener omits its CNAME record.
const RESOLVED_MODULE: &str = "libnss-resolve";
/// The package would start these. They take port 53, and register Unbound as the machine's resolver.
const UNBOUND_UNITS: [&str; 2] = ["unbound.service", "unbound-resolvconf.service"];

pub(super) fn has_unbound() -> bool {
    Path::new("/usr/sbin/unbound").exists()
}

/// The packages that `settings` lack, if this machine has apt.
pub(super) fn missing(settings: &Settings) -> Vec<&'static str> {
    if !has_program("apt-get") {
        return Vec::new();
    }
    let is_installed = |package: &&str| {
        let status = output("dpkg-query", &["--show", "--showformat=${db:Status-Status}\n", package]);
        status.is_ok_and(|status| status.lines().any(|line| line == "installed"))
    };
    let modules = [
        (settings.takes_over() && takeover::uses_resolved() && HostName::of_machine() == HostName::Static)
            .then_some(HOSTNAME_MODULE),
        settings.is_behind_resolved().then_some(RESOLVED_MODULE),
    ];
    let unbound = (settings.resolver == Resolver::SystemdResolved && !has_unbound()).then_some(UNBOUND);
    unbound.into_iter().chain(modules.into_iter().flatten().filter(|module| !is_installed(module))).collect()
}

/// Leaves Unbound's own services stopped and disabled.
pub(super) fn install(packages: &[&str]) -> Result<()> {
    if packages.is_empty() {
        return Ok(());
    }
    eprintln!("Installing {} with apt...", packages.join(" and "));
    let units: &[&str] = if packages.contains(&UNBOUND) { &UNBOUND_UNITS } else { &[] };
    let options = ["install", "--yes", "--no-install-recommends", "--no-remove", "-oDPkg::Lock::Timeout=120"];
    let apt = || run("apt-get", &[&options, packages].concat());

    // The preset keeps a first installation from enabling a unit, and the condition keeps any from starting it. A mask
    // would do both, but dpkg would then enable the unit at the next upgrade.
    let mut overrides = Files::new();
    for unit in units {
        overrides
            .insert(format!("/run/systemd/system-preset/00-torrens-{unit}.preset").into(), format!("disable {unit}\n"));
        overrides.insert(
            format!("/run/systemd/system/{unit}.d/torrens.conf").into(),
            "[Unit]\nConditionPathExists=!/\n".into(),
        );
    }
    overrides.iter().try_for_each(|(path, text)| installation::write(path, text.as_bytes(), 0o644))?;
    let installed = apt().or_else(|_| run("apt-get", &["update"]).and_then(|()| apt()));
    overrides.keys().try_for_each(std::fs::remove_file)?;
    let disabled = units.iter().try_for_each(|unit| run("systemctl", &["disable", unit]));
    installed.and(disabled).with_context(|| format!("cannot install {}", packages.join(" and ")))
}
