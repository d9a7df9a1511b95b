//! Describes a delegation and its next step. An action starts with who takes it, or with "wait".

use std::fmt;
use std::net::IpAddr;

use serde_json::{Value, json};

use super::chain::{Fault, Route};
use super::observe::{Obstacle, Parent, Referral, foreign};
use super::steps::{Expiry, Step};
use super::{Guide, listed};
use crate::cli::support::views::agenda::Task;
use crate::limits::DNSKEY_TTL;
use torrens_client::internal::{Delegation, Intent, Problem, Rank, Target};
use torrens_client::shell::shell_word;
use torrens_registry::directory::primary::ZoneSource;
use torrens_registry::signing::keyring::parent::ds_of;
use torrens_zone::name::Name;
use torrens_zone::rdata::rdata_to_text;
use torrens_zone::rrset::Rtype;

const PAGE: &str = "(docs/operators/adoption.md)";

impl Guide {
    pub fn name(&self) -> &Name {
        &self.zone.name
    }

    pub fn summary(&self) -> String {
        let Some(seen) = &self.seen else { return "unknown".into() };
        if seen.parent().referral.is_empty() {
            return "not delegated".into();
        }
        let is_foreign = foreign(&seen.delegated).iter().any(|(host, _)| seen.parent().referral.contains_key(*host));
        let whose = if is_foreign { " (another provider)" } else { "" };
        let security = if seen.parent().ds.is_empty() { "without" } else { "with" };
        format!("delegated to {}{whose}, {security} DS records", listed(seen.parent().referral.keys()))
    }

    pub fn to_json(&self) -> Value {
        let parent = self.seen.as_ref().map(|seen| [self.referral(&seen.parent().referral), self.parent_ds()].concat());
        let goal = if self.zone.goal == Delegation::Public { "public" } else { "leaving" };
        json!({ "zone": self.zone.name, "goal": goal, "parent": parent, "settled": self.is_settled, "dnskeys": self.keys_for_parent() })
    }

    /// The DNSKEY records of the DS records that the step asks for. Some registrars take only those.
    pub fn keys_for_parent(&self) -> Vec<String> {
        if let Step::SetDs(keys) = &self.step { self.lines(Rtype::DNSKEY, DNSKEY_TTL, keys) } else { Vec::new() }
    }

    pub fn problem(&self) -> Option<Problem> {
        let zone = shell_word(&self.name().to_string());
        let undo = |Route { host, via, .. }: &Route| match (via, self.seen.as_ref().map(|seen| &seen.parents[..])) {
            (Some(via), _) => format!(
                "restore the zone's previous NS and address records at {}, which lead resolvers to {} {PAGE}",
                via.to_host(),
                host.to_host()
            ),
            // Either of them may be the one that is wrong.
            (None, Some(parents @ [_, _, ..])) => {
                let describe = |it: &Parent| {
                    let servers = listed(it.referral.keys());
                    format!("{} has NS records for [{servers}] and {} DS records", it.host.to_host(), it.ds.len())
                };
                let parents = Vec::from_iter(parents.iter().map(describe)).join("; ");
                format!("have the parent's operator make its servers agree on records that validate: {parents}")
            }
            (None, _) => format!("undo the last change of the parent's DS or NS records, or repair {}", host.to_host()),
        };
        let (state, remedy) = match self.fault.as_ref()? {
            Fault::Bogus { server, parent } => {
                let is_ours = server.via.is_none() && foreign(&self.seen.as_ref()?.reachable).is_empty();
                let other = if is_ours {
                    format!(". Or add the DS records from `torrens ds {zone}`, and keep the others")
                } else {
                    String::new()
                };
                let parent = parent.to_host();
                (
                    format!("fails validation: no DS record at {parent} matches a valid signature of {server}"),
                    undo(server) + &other,
                )
            }
            Fault::MissingKey { server, lacking } => (
                format!("fails validation: {} does not publish the key with which {server} signs", lacking.to_host()),
                format!("publish that key again. Otherwise, {}", undo(server)),
            ),
            Fault::Expired(server) => (
                format!("fails validation: the signatures of {server} have expired"),
                at(&server.host, "brings its copy up to date, or stops it"),
            ),
            Fault::Lame(parent) => (
                format!("has no answering server among those to which {} delegates it", parent.to_host()),
                "repair those servers, or undo the last change of the parent's NS records".into(),
            ),
            Fault::Gone(parent) => (
                format!("is no longer delegated by {}", parent.to_host()),
                "ask the registrar whether the domain has expired or is on hold, and have the delegation restored"
                    .into(),
            ),
            Fault::Insecure(parent) => (
                format!("has lost its DS records at {}, so resolvers accept forged answers", parent.to_host()),
                "find out who removed them, and have them published again".into(),
            ),
            Fault::Foreign(host) => (
                format!(
                    "had moved in, but is now delegated to {}, which does not serve the cluster's records",
                    host.to_host()
                ),
                format!(
                    "find out who changed the parent's NS records. If the move was intended, declare that the zone is leaving {PAGE}"
                ),
            ),
        };
        Some(Problem::new(Rank::Fault, None, format!("the zone {} {state}", self.name()), remedy))
    }

    /// `is_last` is whether every zone of the cluster has left.
    pub fn task(&self, is_last: bool) -> Option<Task> {
        let (state, action) = self.describe(is_last)?;
        let propose = |kind| Some(Intent::propose_for(kind, Target::Zone(self.name().clone())));
        let digests = |rtype, keys: &[Vec<u8>]| {
            self.lines(rtype, DNSKEY_TTL, &Vec::from_iter(keys.iter().map(|key| ds_of(self.name(), key))))
        };
        let (intent, records) = match &self.step {
            Step::ShareKeys(_, keys) => (None, self.lines(Rtype::DNSKEY, DNSKEY_TTL, keys)),
            Step::AddForeignKeys(keys) => (propose("add-foreign-key"), self.lines(Rtype::DNSKEY, DNSKEY_TTL, keys)),
            Step::RemoveForeignKeys(_) => (propose("remove-foreign-key"), Vec::new()),
            Step::SetDs(keys) => (None, digests(Rtype::DS, keys)),
            Step::WithdrawCds(_, keys) => {
                (None, [digests(Rtype::CDS, keys), self.lines(Rtype::CDNSKEY, DNSKEY_TTL, keys)].concat())
            }
            Step::ConfirmDs => (propose("confirm-ds"), self.parent_ds()),
            Step::SetNs(_) => (propose("apex"), Vec::new()),
            Step::Delegate => (None, self.referral(&self.seen.as_ref()?.wanted)),
            Step::Wait(..) | Step::AwaitKeys | Step::Unknown(Obstacle::ParentDiffers(..)) => {
                (Some(Intent::Wait), Vec::new())
            }
            _ => (None, Vec::new()),
        };
        Some(Task { what: format!("the zone {} {state}", self.name()), action, intent, records })
    }

    fn describe(&self, is_last: bool) -> Option<(&'static str, String)> {
        let zone = shell_word(&self.name().to_string());
        let propose = |kind: &str, rest: &str| format!("any operator runs `torrens proposal new {kind} {zone} {rest}`");
        let unverified = "FILE has these records, which are not authenticated: each approver checks them with";
        Some(match &self.step {
            Step::Done | Step::Repair => return None,
            Step::Unknown(obstacle) => ("has a delegation that cannot be checked", remedy(obstacle)),
            Step::ProviderSilent => (
                "is signed by a provider that does not answer",
                "check from another network. If that provider is gone for good, the parent's operator removes the DS records".into(),
            ),
            Step::Serve(host) if self.seen.as_ref()?.targets.iter().any(|it| it.host == *host && it.address.is_none()) => (
                "has a name server without an address",
                at(host, "publishes its A or AAAA record"),
            ),
            Step::Serve(host) => (
                "has a name server that does not serve the cluster's records",
                at(host, "makes it a secondary, unless an `apex` proposal replaces its NS record"),
            ),
            Step::Copy(host) => ("is not current at its next provider", at(host, "copies the zone from the replicas, and keeps it in step")),
            Step::Sign(host) => {
                let algorithm = self.zone.keys.zone_algorithm()?;
                let action = format!("signs it with its own keys of {algorithm}, if necessary by an algorithm rollover. Otherwise, move it unsigned");
                ("cannot stay signed while it moves", at(host, &action))
            }
            Step::Undelegate(host) => (
                "cannot stay signed while it moves to one of its secondaries",
                format!("{}, and takes {} out of the NS records before leaving. Otherwise, move it unsigned {PAGE}", propose("delegation", "public"), host.to_host()),
            ),
            Step::ShareKeys(host, _) => ("needs the cluster's key at the other provider", at(host, "adds these records, and suspends its key rollovers")),
            Step::WithdrawCds(host, _) if self.zone.member_hosts.contains(host) => (
                "has CDS records that would make its parent secure it again",
                format!("once the zone has no foreign keys, {}", propose("key-policy", "--cds delete")),
            ),
            Step::WithdrawCds(host, keys) => {
                let instead = if keys.is_empty() { "" } else { ", or publishes exactly these" };
                let action = format!("stops publishing CDS and CDNSKEY records until the move has ended{instead}");
                ("has CDS or CDNSKEY records that would make its parent undo the move", at(host, &action))
            }
            Step::AddForeignKeys(_) => ("needs the other provider's keys", format!("{}. {unverified} that provider", propose("add-foreign-key", "FILE"))),
            Step::RemoveForeignKeys(tags) => {
                let tags: Vec<_> = tags.iter().map(u16::to_string).collect();
                ("no longer needs its previous provider", propose("remove-foreign-key", &tags.join(" ")))
            }
            Step::SetDs(keys) if keys.is_empty() => ("must become insecure", "the parent's operator removes all its DS records".into()),
            Step::SetDs(_) => ("is ready for new DS records", "the parent's operator publishes exactly these DS records".into()),
            Step::ConfirmDs => ("has the right DS records", format!("{}. {unverified} the parent", propose("confirm-ds", "FILE"))),
            Step::SetNs(hosts) if self.zone.source == ZoneSource::Primary => {
                ("is ready for new NS records", format!("the hidden primary's operator sets them to {}", listed(hosts)))
            }
            Step::SetNs(hosts) => {
                let records: Vec<_> = hosts.iter().map(|it| shell_word(&format!("@ {} NS {it}", self.zone.ns.ttl))).collect();
                ("is ready for new NS records", propose("apex", &records.join(" ")))
            }
            Step::Delegate => {
                let mut action = "the parent's operator publishes exactly these NS records and glue".to_owned();
                let seen = self.seen.as_ref()?;
                if !foreign(&seen.delegated).is_empty() {
                    action += ". So does the previous provider, if it can. First check that the cluster has all its records";
                }
                let current = &seen.parent().referral;
                if current.keys().eq(seen.wanted.keys()) {
                    let differing = current.keys().filter(|host| current[*host] != seen.wanted[*host]);
                    action += &format!(". Only the glue of {} differs", listed(differing));
                }
                ("is ready for a new delegation", action)
            }
            Step::Wait(Expiry::Ds, until) => ("may have earlier DS records in caches", format!("wait until {until}")),
            Step::Wait(Expiry::Dnskeys, until) => ("may have earlier keys in caches", format!("wait until {until}")),
            Step::Wait(Expiry::Referral, until) => (
                "may have an earlier delegation in caches",
                format!("wait until {until}, and keep any previous servers running"),
            ),
            Step::AwaitKeys => {
                let next = self.zone.keys.next.iter().filter_map(|step| step.until).min();
                ("is changing its keys", next.map_or("wait for the replicas".into(), |until| format!("wait until {until}")))
            }
            Step::Detach(host) => (
                "is served only by its next provider",
                at(host, "stops copying it, and deletes the cluster's DNSSEC records and the torrens-delegation TXT record"),
            ),
            Step::Left if is_last => (
                "has left the cluster",
                format!("once no certificate or joined machine depends on the cluster {PAGE}, each operator runs `systemctl disable --now torrens-replica torrens-backup.timer`"),
            ),
            Step::Left => (
                "has left the cluster",
                format!("unless the other zones are leaving too, {}", propose("delegation", "private")),
            ),
        })
    }

    fn lines(&self, rtype: Rtype, ttl: u32, rdatas: &[Vec<u8>]) -> Vec<String> {
        rdatas.iter().map(|rdata| format!("{} {ttl} IN {rtype} {}", self.name(), rdata_to_text(rtype, rdata))).collect()
    }

    fn parent_ds(&self) -> Vec<String> {
        self.seen.iter().flat_map(|seen| self.lines(Rtype::DS, seen.parent().ds_ttl, &seen.parent().ds)).collect()
    }

    fn referral(&self, referral: &Referral) -> Vec<String> {
        let mut lines: Vec<_> = referral.keys().map(|host| format!("{} IN NS {host}", self.name())).collect();
        let rtype = |address: &IpAddr| if address.is_ipv4() { Rtype::A } else { Rtype::AAAA };
        for (host, glue) in referral {
            lines.extend(glue.iter().map(|address| format!("{host} IN {} {address}", rtype(address))));
        }
        lines
    }
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.host.to_host())?;
        self.address.iter().try_for_each(|address| write!(f, " ({address})"))
    }
}

fn at(host: &Name, action: &str) -> String {
    format!("the operator of {} {action} {PAGE}", host.to_host())
}

fn remedy(obstacle: &Obstacle) -> String {
    match obstacle {
        Obstacle::NoParent => "check the resolver in /etc/resolv.conf, which finds no parent zone".into(),
        Obstacle::ParentSilent => "check from another network: too few of the parent's servers answer".into(),
        Obstacle::ParentDiffers(one, other) => {
            format!("wait for the parent's servers to agree: {} and {} differ", one.to_host(), other.to_host())
        }
        Obstacle::SharedServer => {
            format!("move the zone's copy off the parent's servers, on which it hides the delegation {PAGE}")
        }
        Obstacle::MembersSilent => {
            "check that the members answer on port 53 before the parent delegates to them".into()
        }
        Obstacle::NoAddress(host) => format!("check that the replicas serve an address for {}", host.to_host()),
        Obstacle::NoState => "pass --state with a writable directory, in which the waits are recorded".into(),
    }
}
