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

/// A warning unless the installed Unbound, or else the one that apt offers, has the known fixes of its validator.
pub(super) fn unbound_warning(settings: &Settings) -> Option<String> {
    settings.resolver.service()?;
    let description = if has_unbound() {
        output("/usr/sbin/unbound", &["-V"])
    } else {
        output("apt-cache", &["show", "--no-all-versions", UNBOUND])
    };
    version_warning(&description.unwrap_or_default())
}

fn version_warning(description: &str) -> Option<String> {
    let version = description.lines().find_map(|line| line.strip_prefix("Version")?.split_whitespace().last());
    let numbers = version.unwrap_or_default().split(['.', '-', '+']).map_while(|number| number.parse::<u32>().ok());
    numbers.lt([1, 26, 2]).then(|| {
        format!(
            "Unbound's version is {}. Before 1.26.2, it has flaws by which a hostile zone could forge answers or run \
             code, unless your distribution has added the fixes (docs/reference/resolver-rules.md#what-validation-covers)",
            version.unwrap_or("unknown")
        )
    })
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_older_or_unknown_unbound_gets_a_warning() {
        for (description, named) in [
            ("Version 1.9.6\n\nConfigure line: --with-libevent", Some("1.9.6")),
            ("Package: unbound\nVersion: 1.26.1-3+deb13u1", Some("1.26.1-3+deb13u1")),
            ("", Some("unknown")),
            ("Version 1.26.2", None),
            ("Package: unbound\nVersion: 1.26.2-0+deb13u1", None),
            ("Version 2.0.0", None),
        ] {
            let warning = version_warning(description);
            assert_eq!(warning.is_some(), named.is_some(), "{description}");
            assert!(warning.zip(named).is_none_or(|(warning, version)| warning.contains(version)), "{description}");
        }
    }
}
