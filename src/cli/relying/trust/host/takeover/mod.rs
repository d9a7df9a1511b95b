//! Makes a validating Unbound the only resolver that programs ask, and undoes that.
//!
//! These are the only changes to files that Torrens does not own. Each step is one rename or one systemd job, and DNS
//! works before and after it, so a kill or a reboot between two steps is harmless.

mod listener;
mod nsswitch;
pub(super) mod resolv_conf;
pub(super) mod search;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::Result;

use super::files::{Files, RESOLV_CONF_COPY, RESOLVED_SETTINGS, Resolver, STUB_ADDRESS};
use super::installation::remove_partial_copies;

pub(super) use self::listener::is_listening;
pub(super) use self::nsswitch::{HostName, PATH as NSSWITCH, add_marker, uses_resolved, warnings};

/// What to do if DNS has stopped working.
pub(super) const WAY_BACK: &str =
    "`sudo torrens trust uninstall` restores the earlier resolver, even without a network";

/// Directs programs to the resolver of `wanted`, whose files must already be in effect.
///
/// Without `may_replace`, which needs the administrator's consent, the files that another program has rewritten stay.
pub(super) fn claim(wanted: &Files, changes: &BTreeSet<PathBuf>, may_replace: bool) -> Result<()> {
    let Some(text) = wanted.get(Path::new(RESOLV_CONF_COPY)) else { return Ok(()) };
    let write = || if may_replace || resolv_conf::is_ours() { resolv_conf::claim(text) } else { Ok(()) };
    if may_replace {
        nsswitch::claim()?;
        nsswitch::add_marker()?;
    }
    // Without its listener, systemd-resolved puts the network's servers in the file that a link names. A regular file
    // must stay until then instead, because systemd-resolved may be taking its servers from it.
    if Path::new(resolv_conf::PATH).is_symlink() {
        write()?;
    }
    if wanted.contains_key(Path::new(RESOLVED_SETTINGS)) {
        if may_replace && !(listener::is_claimed() && is_listening()) {
            listener::claim()?;
        } else if listener::is_claimed() && changes.contains(Path::new(RESOLVED_SETTINGS)) {
            listener::reload()?;
        }
    }
    write()
}

/// Undoes the parts of [`claim`] that `wanted` no longer needs.
pub(super) fn release(wanted: &Files) -> Result<()> {
    if !wanted.contains_key(Path::new(RESOLV_CONF_COPY)) {
        [nsswitch::PATH, resolv_conf::PATH].map(Path::new).into_iter().for_each(remove_partial_copies);
        nsswitch::release()?;
        resolv_conf::release()?;
        search::forget()?;
    }
    if !wanted.contains_key(Path::new(RESOLVED_SETTINGS)) {
        listener::release()?;
    }
    Ok(())
}

/// The parts of [`claim`] that are in effect.
pub(super) struct Claims {
    resolv_conf: resolv_conf::Snapshot,
    nsswitch: bool,
    listener: bool,
}

impl Claims {
    pub(super) fn current() -> Self {
        Self {
            resolv_conf: resolv_conf::Snapshot::take(),
            nsswitch: nsswitch::is_claimed(),
            listener: listener::is_claimed(),
        }
    }

    /// False if the administrator has restored DNS by hand, or a first installation did not get that far.
    pub(super) fn has_resolv_conf(&self) -> bool {
        !matches!(self.resolv_conf, resolv_conf::Snapshot::Original)
    }

    /// Releases the other parts, which a failed installation has claimed since.
    pub(super) fn restore(self) -> Result<()> {
        if !self.nsswitch {
            nsswitch::release()?;
        }
        self.resolv_conf.restore()?;
        if self.listener { Ok(()) } else { listener::release() }
    }
}

/// An error message for each file that no longer directs programs to `resolver`.
pub(super) fn conflicts(resolver: Resolver) -> Vec<String> {
    let files = [
        (resolv_conf::PATH, resolv_conf::is_ours()),
        (nsswitch::PATH, nsswitch::is_claimed()),
        (listener::DROP_IN, resolver != Resolver::SystemdResolved || listener::is_claimed()),
    ];
    let message = |(path, _)| {
        if path == nsswitch::PATH && nsswitch::is_claimed_for(HostName::Static) {
            return format!(
                "dhcpcd or ConnMan is installed, or /etc/hostname has no name, so a lease could give this machine one of \
                 the cluster's names. Run `sudo torrens trust install`, which removes `myhostname` from {path}"
            );
        }
        format!(
            "another program or user has changed {path}, so lookups can bypass validation. If a program did, configure \
             it to leave the file alone. Then run `sudo torrens trust install` \
             (docs/relying/relying.md#other-programs-and-dns-settings)"
        )
    };
    files.into_iter().filter(|(_, is_intact)| !is_intact).map(message).collect()
}

/// The lines of an installation's plan that describe [`claim`].
pub(super) fn describe(resolver: Resolver) -> String {
    let mut text = String::new();
    if !resolv_conf::is_ours() {
        let is_again = Claims::current().has_resolv_conf();
        let fate = if is_again { "discard its contents; the original stays" } else { "keep the original" };
        text += &format!("  replace {}, and {fate} as {}\n", resolv_conf::PATH, resolv_conf::ORIGINAL);
    }
    if !nsswitch::is_claimed() {
        text += &format!("  make {} use DNS, and not libnss-resolve\n", nsswitch::PATH);
    }
    if !nsswitch::has_marker() {
        text += &format!("  add a line to {} that keeps OpenConnect from replacing resolv.conf\n", nsswitch::PATH);
    }
    if resolver == Resolver::SystemdResolved && !listener::is_claimed() {
        text += &format!("  link {}, and restart systemd-resolved once, to free its address\n", listener::DROP_IN);
        for server in resolv_conf::static_servers().into_iter().filter(|server| *server != STUB_ADDRESS) {
            text += &format!("  keep {server} from resolv.conf as a server of systemd-resolved, on every network\n");
        }
    }
    text
}
