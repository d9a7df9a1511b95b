//! `torrens trust route`: makes systemd-resolved send the cluster's zones only to the private Unbound.
//!
//! systemd-resolved sends a query to every interface that has the longest matching domain. A search domain within a
//! zone, which DHCP or a VPN can supply, would therefore bypass validation. This command moves it to our interface.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail};
use serde_json::json;

use super::super::command::{output, run};
use super::super::failure;
use super::super::limits::{MAX_LINK_DOMAINS, MAX_SEARCH_DOMAINS};
use super::{BEHIND_RESOLVED, INTERFACE};
use crate::cli::support::output::{Failure, Report};

/// The unit's runtime directory. It has a file for each interface, with the domains that were last taken from it.
const MOVED: &str = "/run/torrens-trust-route";

#[derive(Debug, clap::Args)]
#[command(after_help = "\
torrens-trust-route.service runs this command.

Example:
  torrens trust route --watch names.example")]
pub struct Route {
    /// Repeat whenever the DNS settings of an interface change
    #[arg(long)]
    watch: bool,
    /// The cluster's zones
    #[arg(value_name = "DOMAIN", required = true)]
    zones: Vec<String>,
}

/// The values of one setting by interface name. The global values are under `None`.
type Setting = BTreeMap<Option<String>, Vec<String>>;

impl Route {
    pub fn run(self) -> Result<Report, Failure> {
        if self.watch { on_changes(|| self.apply()) } else { self.apply() }.map_err(failure)?;
        Ok(Report::accepted("", json!({ "result": "routed" })))
    }

    /// Writes only the settings that differ, because each write wakes the watcher.
    fn apply(&self) -> Result<()> {
        let (domains, ours) = (read("domain")?, Some(INTERFACE.to_owned()));
        let is_inside = |domain: &&String| is_within(domain, &self.zones);
        let searched = domains.values().flatten().filter(is_inside).filter(|domain| !domain.starts_with('~'));
        let wanted = link_domains(&self.zones, searched);

        let mut has_changed = false;
        let server = BEHIND_RESOLVED.to_string();
        let fixed =
            [("default-route", "no"), ("dnssec", "yes"), ("dnsovertls", "no"), ("llmnr", "no"), ("dns", &server)];
        let fixed = fixed.map(|(setting, value)| (setting, BTreeSet::from([value.to_owned()])));
        for (setting, values) in [("domain", wanted)].into_iter().chain(fixed) {
            if BTreeSet::from_iter(read(setting)?.remove(&ours).unwrap_or_default()) != values {
                write(setting, INTERFACE, &values)?;
                has_changed = true;
            }
        }
        let mut results = Vec::new();
        for (link, list) in &domains {
            let (moved, kept): (Vec<_>, Vec<_>) = list.iter().partition(is_inside);
            if let Some(link) = link.as_ref().filter(|link| *link != INTERFACE && !moved.is_empty()) {
                eprintln!("torrens: moving {moved:?} from {link} to {INTERFACE}, where the answers are validated");
                let record = serde_json::to_vec(&moved)?;
                results.push(write("domain", link, kept));
                results.push(fs::write(Path::new(MOVED).join(link), record).context(MOVED));
            }
        }
        if has_changed || !results.is_empty() {
            results.push(run("resolvectl", &["flush-caches"]));
        }
        results.into_iter().collect()
    }
}

/// The domains of our interface. The routes come first, and the network's search domains get only the remaining capacity.
fn link_domains<'a>(zones: &[String], searched: impl Iterator<Item = &'a String>) -> BTreeSet<String> {
    let mut routes: Vec<String> = Vec::new();
    for zone in zones {
        if routes.len() < MAX_LINK_DOMAINS && !is_within(zone, &routes) {
            routes.push(canonical(zone));
        }
    }
    // Sorted, so that the result does not depend on the interfaces' order, which this command changes.
    let searched: BTreeSet<_> = searched.map(|domain| canonical(domain)).collect();
    let capacity = MAX_SEARCH_DOMAINS.min(MAX_LINK_DOMAINS - routes.len());
    let mut domains: BTreeSet<_> = searched.into_iter().take(capacity).collect();
    routes.retain(|route| !domains.contains(route));
    domains.extend(routes.iter().map(|route| format!("~{route}")));
    domains
}

/// Whether systemd-resolved can use our interface. Otherwise it sends the zones to the ordinary servers.
pub(in super::super) fn is_interface_up() -> bool {
    let line = output("ip", &["-brief", "address", "show", INTERFACE]).unwrap_or_default();
    line.contains(" UP ") && line.contains(&format!(" {}/", BEHIND_RESOLVED.ip()))
}

/// Returns the moved domains to those of their interfaces that still exist.
pub(super) fn restore_domains() -> Result<()> {
    if !Path::new(MOVED).exists() {
        return Ok(());
    }
    for (link, mut domains) in read("domain")? {
        if let Some(link) = link
            && let Ok(record) = fs::read(Path::new(MOVED).join(&link))
        {
            domains.extend(serde_json::from_slice::<Vec<String>>(&record)?);
            write("domain", &link, &domains)?;
        }
    }
    fs::remove_dir_all(MOVED).context(MOVED)
}

/// Fails if resolved.conf has a domain within `zones`, which cannot be moved at run time.
pub(super) fn check_global(zones: &[String]) -> Result<()> {
    if let Some(domain) = read("domain")?.remove(&None).unwrap_or_default().iter().find(|it| is_within(it, zones)) {
        bail!(
            "systemd-resolved also sends {domain} to its global DNS servers, whose answers are not validated. Remove that \
             domain from `Domains=` in resolved.conf or from a static /etc/resolv.conf, and restart systemd-resolved. It \
             can be a search domain of any interface instead"
        );
    }
    Ok(())
}

fn canonical(domain: &str) -> String {
    domain.strip_prefix('~').unwrap_or(domain).trim_end_matches('.').to_ascii_lowercase()
}

fn is_within(domain: &str, zones: &[String]) -> bool {
    let domain = format!(".{}", canonical(domain));
    zones.iter().any(|zone| domain.ends_with(&format!(".{}", canonical(zone))))
}

fn read(setting: &str) -> Result<Setting> {
    parse(&output("resolvectl", &[setting])?).with_context(|| format!("unexpected output of `resolvectl {setting}`"))
}

fn write<'a>(setting: &str, link: &str, values: impl IntoIterator<Item = &'a String>) -> Result<()> {
    let mut values: Vec<_> = values.into_iter().map(String::as_str).collect();
    if values.is_empty() {
        values.push("");
    }
    run("resolvectl", &[&["--", setting, link], &values[..]].concat())
}

/// Reads lines such as `Link 2 (eth0): a b`, which continue on indented lines.
fn parse(text: &str) -> Option<Setting> {
    let mut setting = Setting::new();
    for line in text.replace("\n ", " ").lines() {
        let (label, values) = line.split_once(':')?;
        let link = label.strip_prefix("Link ").and_then(|it| it.split_once('(')?.1.strip_suffix(')'));
        setting.entry(link.map(str::to_owned)).or_default().extend(values.split_whitespace().map(str::to_owned));
    }
    Some(setting)
}

/// Calls `action` now, and after each change to the interface settings of systemd-resolved or systemd-networkd.
#[cfg(target_os = "linux")]
fn on_changes(action: impl Fn() -> Result<()>) -> Result<()> {
    use rustix::fs::inotify::{self, CreateFlags, WatchFlags};
    use rustix::io::Errno;

    let events = inotify::init(CreateFlags::CLOEXEC)?;
    loop {
        for directory in ["/run/systemd/resolve", "/run/systemd/resolve/netif", "/run/systemd/netif/links"] {
            match inotify::add_watch(&events, directory, WatchFlags::MOVED_TO | WatchFlags::DELETE) {
                Ok(_) | Err(Errno::NOENT) => {}
                Err(error) => return Err(error).context(directory),
            }
        }
        // An interface can vanish, or the resolver restart, during the first attempt.
        action().or_else(|_| action())?;
        rustix::io::retry_on_intr(|| rustix::io::read(&events, &mut [0; 65_536]))?;
    }
}

#[cfg(not(target_os = "linux"))]
fn on_changes(_: impl Fn() -> Result<()>) -> Result<()> {
    bail!("this command needs systemd")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrapped_lists_are_read_whole() {
        let setting = parse("Global:\nLink 2 (eth0): lan ~a.example\n        b.example\nLink 3 (wg.0): ::1").unwrap();
        assert!(setting[&None].is_empty());
        assert_eq!(setting[&Some("eth0".into())], ["lan", "~a.example", "b.example"]);
        assert_eq!(setting[&Some("wg.0".into())], ["::1"]);
        assert_eq!(parse("something else"), None);
    }

    #[test]
    fn no_number_of_search_domains_displaces_a_zone() {
        let many = |pattern: &str| (0..300).map(|it| pattern.replace('*', &it.to_string())).collect::<Vec<_>>();
        let (first, second) = (vec!["~names.example".to_owned()], vec!["~corp.test".to_owned()]);
        for zones in [
            [first.clone(), second.clone(), many("~names.example.*.lan")].concat(),
            // The order in which 680fe25b stored them.
            [first.clone(), many("~names.example.*.names.example"), second.clone()].concat(),
        ] {
            let domains = link_domains(&zones, many("*.names.example").iter());
            assert!(domains.len() <= MAX_LINK_DOMAINS && domains.contains(&first[0]) && domains.contains(&second[0]));
        }
    }

    #[test]
    fn only_domains_at_or_below_a_zone_are_moved() {
        let zones = ["~names.example".to_owned()];
        for domain in ["names.example", "~Alice.NAMES.example.", "a.b.names.example"] {
            assert!(is_within(domain, &zones), "{domain}");
        }
        for domain in ["~.", "example", "othernames.example", "names.example.org"] {
            assert!(!is_within(domain, &zones), "{domain}");
        }
    }
}
