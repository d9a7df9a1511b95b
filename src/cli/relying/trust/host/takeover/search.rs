//! Adopts the network's search domains safely.
//!
//! After a rejected answer for `www.names.example`, glibc asks for `www.names.example.lan`, which the network's resolver
//! could answer. A domain therefore enters resolv.conf only once Unbound blocks each zone's name below it. The block
//! lasts until the next boot, because a running program may still have the old search list.

use std::fs;
use std::path::Path;

use anyhow::Result;

use super::super::consent::{Consent, Grant};
use super::super::files::{FRONT_SETTINGS, Files, RESOLV_CONF_COPY, Resolver, UNBOUND_SETTINGS};
use super::super::installation::{remove, write};
use super::super::limits::{MAX_BLOCKED_DOMAINS, MAX_SEARCH_DOMAINS};
use super::super::offer::{fallback, is_configurable};
use super::super::unbound;
use super::resolv_conf::{self, ResolvConf};
use torrens_zone::name::Name;

/// The domains that have been blocked since the last boot, one on each line.
const HISTORY: &str = "/run/torrens-trust.search";
const NETWORK_MANAGER_LIST: &str = "/run/NetworkManager/resolv.conf";
/// The rest of Unbound's file has only the blocks, so an update can replace them without reaching the cluster.
const BLOCKS: &str = "# The zones' names below the search domains.\n";

#[derive(Default)]
pub(in super::super) struct SearchList {
    domains: Vec<Name>,
    /// Includes `domains`.
    blocked: Vec<Name>,
    pub warnings: Vec<String>,
}

impl SearchList {
    /// The list for the machine's current networks. Without `consent`, the administrator is about to give it.
    pub fn current(resolver: Resolver, zones: &[Name], consent: Option<&Consent>) -> Self {
        let mut announced = ResolvConf::original().search_domains();
        let networks = if resolver == Resolver::Unbound { NETWORK_MANAGER_LIST } else { resolv_conf::RESOLVED_UPLINK };
        announced.extend(ResolvConf::read(networks).listed_domains());
        let history = fs::read_to_string(HISTORY).unwrap_or_default();
        let mut earlier: Vec<_> = history.lines().filter_map(|line| Name::parse(line, None).ok()).collect();
        if resolv_conf::is_ours() {
            earlier.extend(ResolvConf::read(resolv_conf::PATH).search_domains());
        }
        Self::select(&announced, &earlier, zones, consent)
    }

    fn select(announced: &[Name], earlier: &[Name], zones: &[Name], consent: Option<&Consent>) -> Self {
        let obstacle = |domain: &Name| {
            let mut blocks = zones.iter().filter_map(|zone| fallback(zone, domain));
            let lacks = |grant| consent.is_some_and(|consent| !consent.covers(&grant));
            if !is_configurable(domain) {
                Some("has special characters".to_owned())
            } else if blocks.any(|block| zones.iter().any(|zone| zone.is_within(&block))) {
                Some("would turn the names of one zone into those of another".into())
            } else {
                let needs_consent = zones.iter().filter_map(|zone| Grant::to_block(zone, domain)).any(lacks);
                needs_consent.then(|| "needs your consent: run `sudo torrens trust install`".into())
            }
        };
        let mut list = Self::default();
        for domain in earlier.iter().filter(|domain| obstacle(domain).is_none()) {
            list.blocked.extend((!list.blocked.contains(domain)).then(|| domain.clone()));
        }
        let mut omitted: Vec<(&Name, String)> = Vec::new();
        for domain in announced {
            if list.domains.contains(domain) || omitted.iter().any(|(name, _)| *name == domain) {
                continue;
            }
            let is_new = !list.blocked.contains(domain);
            if let Some(reason) = obstacle(domain) {
                omitted.push((domain, reason));
            } else if list.domains.len() == MAX_SEARCH_DOMAINS {
                omitted.push((domain, format!("exceeds the limit of {MAX_SEARCH_DOMAINS} search domains")));
            } else if is_new && list.blocked.len() >= MAX_BLOCKED_DOMAINS {
                omitted.push((domain, format!("exceeds the limit of {MAX_BLOCKED_DOMAINS} domains between reboots")));
            } else {
                list.domains.push(domain.clone());
                list.blocked.extend(is_new.then(|| domain.clone()));
            }
        }
        let mut reasons: Vec<_> = omitted.iter().collect();
        reasons.dedup_by(|a, b| a.1 == b.1);
        for (domain, reason) in reasons {
            let warning = format!("the search domain {domain} is left out, because it {reason}");
            list.warnings.push(warning);
        }
        list
    }

    /// What the blocks need.
    pub fn grants(&self, zones: &[Name]) -> Vec<Grant> {
        zones.iter().flat_map(|zone| self.blocked.iter().filter_map(|domain| Grant::to_block(zone, domain))).collect()
    }

    /// Puts the blocks in the file of the Unbound that programs ask. Only then does it add resolv.conf.
    pub fn add_to(&self, files: &mut Files, resolver: Resolver) {
        let (Some((_, address)), Some(text)) = (resolver.service(), files.get_mut(settings_path(resolver))) else {
            files.remove(Path::new(RESOLV_CONF_COPY));
            return;
        };
        let zones = unbound::zones(text);
        text.truncate(text.find(BLOCKS).unwrap_or(text.len()));
        *text += &format!("{BLOCKS}server:\n");
        for name in zones.iter().flat_map(|zone| self.blocked.iter().filter_map(|domain| fallback(zone, domain))) {
            *text += &format!("  local-zone: \"{name}\" always_nxdomain\n");
        }
        files.insert(RESOLV_CONF_COPY.into(), ResolvConf::original().replacement(address, &self.domains));
    }

    /// Call this before the list takes effect.
    pub fn remember(&self) -> Result<()> {
        let lines: String = self.blocked.iter().map(|domain| format!("{domain}\n")).collect();
        write(Path::new(HISTORY), lines.as_bytes(), 0o644)
    }
}

/// The file of the Unbound that programs ask.
pub(in super::super) fn settings_path(resolver: Resolver) -> &'static Path {
    Path::new(if resolver == Resolver::Unbound { UNBOUND_SETTINGS } else { FRONT_SETTINGS })
}

pub(super) fn forget() -> Result<()> {
    remove(Path::new(HISTORY))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn names(text: &str) -> Vec<Name> {
        text.split_whitespace().map(|name| Name::parse(name, Some(&Name::root())).unwrap()).collect()
    }

    #[test]
    fn a_domain_that_cannot_be_blocked_is_left_out() {
        let consent = Consent(names("corp.lan").into_iter().map(Grant::Block).collect());
        for (zones, announced, adopted, warning) in [
            ("names.example", "lan a\\034b LAN", "lan", "special characters"),
            ("names.example a.names.example.org", "org lan", "lan", "those of another"),
            ("corp", "example.org lan", "lan", "your consent"),
        ] {
            let list = SearchList::select(&names(announced), &[], &names(zones), Some(&consent));
            assert_eq!((&list.domains, &list.blocked), (&names(adopted), &names(adopted)));
            assert!(matches!(&list.warnings[..], [only] if only.contains(warning)), "{:?}", list.warnings);
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(24))]

        #[test]
        fn every_domain_that_a_program_may_have_read_stays_blocked(
            leases in prop::collection::vec(prop::collection::vec(0..600u32, 0..80), 1..24),
        ) {
            let (zones, mut list, mut read) = (names("names.example"), SearchList::default(), Vec::new());
            for lease in leases {
                let announced: Vec<_> = lease.iter().flat_map(|number| names(&format!("d{number}.lan"))).collect();
                list = SearchList::select(&announced, &list.blocked, &zones, None);
                read.extend(list.domains.clone());
                prop_assert!(read.iter().all(|domain| list.blocked.contains(domain)));
                prop_assert!(list.domains.len() <= MAX_SEARCH_DOMAINS && list.blocked.len() <= MAX_BLOCKED_DOMAINS);
                prop_assert_eq!(list.warnings.is_empty(), announced.iter().all(|it| list.domains.contains(it)));
            }
        }
    }
}
