//! Finds conditions in the state that hurt users now or soon, for `torrens status`, `torrens check` and the metrics.
//!
//! Clients compare the text of several replicas, so a finding about the cluster must not contain the current time.

use std::collections::BTreeMap;
use std::net::IpAddr;

use prometheus_client::registry::Registry;

use super::backpressure;
use crate::limits::{INTRODUCTION_LEAD_S, PARENT_PATIENCE_S};
use crate::node::api::Api;
use crate::node::process::clock;
use torrens_client::internal::Delegation;
use torrens_client::report::health::Finding;
use torrens_core::metrics::Gauges;
use torrens_core::time::Timestamp;
use torrens_machine::machine::Snapshot;
use torrens_registry::ca::crl::Serial;
use torrens_registry::governance::Member;
use torrens_registry::internal::member_names::host_of;
use torrens_registry::signing::keyring::{DelegationFault, KeyRing, Trust};
use torrens_registry::signing::keys::KeyStatus;
use torrens_runtime::internal::RetainedLog;
use torrens_zone::name::Name;
use torrens_zone::rrset::Rtype;

impl Api {
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let (snapshot, now) = (self.snapshot(), clock::now());
        let delegations = snapshot.key_rings().filter_map(|(zone, ring)| {
            let mut finding = delegation(&snapshot, zone, ring, now)?;
            finding.zone = Some(zone.clone());
            Some(finding)
        });
        let suspended = self.jobs.executed().ecdsa.suspended.iter().map(|seat| {
            let detail = "is suspended, because it sent an invalid signing message";
            let remedy = "keep all other replicas running, and see TorrensSignerSuspended in the runbook";
            Finding::new("signer-suspended", format!("ECDSA signer {seat}"), detail, remedy)
        });
        let roots = snapshot.holder_shortages(&snapshot.configuration().members).into_iter().map(|shortage| {
            let subject = format!("key of root {}", shortage.root);
            let mut finding = Finding::new("root-holders", subject, shortage.detail(), shortage.remedy());
            finding.root = Some(shortage.root);
            proposing(if shortage.can_reshare { "root-reshared" } else { "add-root" }, finding)
        });
        let storage = [self.jobs.disk.finding(), self.backup_status().finding()].into_iter().flatten();
        delegations
            .chain(roots)
            .chain(storage)
            .chain(self.core.retained_log().and_then(limited_log))
            .chain(self.jobs.divergence.finding())
            .chain(suspended)
            .chain(backpressure::findings(self.jobs.awaited(), snapshot.configuration()))
            .chain(full_crl(snapshot.revocations.unlisted()))
            .chain(expired_epoch_change(&snapshot))
            .chain(self.key_shares(&snapshot))
            .chain(self.core.is_impersonated().then(impersonation))
            .collect()
    }

    fn key_shares(&self, snapshot: &Snapshot) -> Option<Finding> {
        let seat = snapshot.configuration().seat_of(self.me)?;
        let is_missing = |status| matches!(status, KeyStatus::Ready { missing } if missing.contains(seat));
        let detail = match snapshot.keys().iter().filter(|(_, key)| is_missing(key.status())).count() {
            _ if self.core.is_share_store_failing() => "cannot be read or written".to_owned(),
            0 => return None,
            count => format!("lacks the replica's share of {count} of the cluster's keys"),
        };
        let remedy = "make the replica's `shares` directory writable and check the free space; the replica then \
                      recovers its shares from its peers";
        let mut finding = Finding::new("key-shares", "share store", detail, remedy);
        finding.local = true;
        Some(finding)
    }
}

/// Lets clients replace the remedy while a proposal of this kind is pending.
fn proposing(kind: &str, mut finding: Finding) -> Finding {
    finding.proposal = Some(kind.into());
    finding
}

fn limited_log(log: RetainedLog) -> Option<Finding> {
    let detail = format!(
        "has reached its limit of {} MiB and covers {} hours, so an auditor that is offline for longer can get a gap",
        log.max_bytes >> 20,
        log.span.as_secs() / 3600
    );
    let remedy = "raise `log_mib` or lower `log_days` in replica.toml, and check the free disk space; see \
                  TorrensLogLimited in the runbook";
    let mut finding = Finding::new("log-limited", "consensus log", detail, remedy);
    finding.local = true;
    log.is_limited.then_some(finding)
}

fn full_crl(unlisted: &BTreeMap<Name, Vec<Serial>>) -> Option<Finding> {
    let (title, _) = unlisted.iter().max_by_key(|(_, serials)| serials.len())?;
    let count: usize = unlisted.values().map(Vec::len).sum();
    let detail = format!("is full: clients still accept {count} of the revoked certificates, such as those of {title}");
    let remedy = "wait until they expire, or revoke the issuing CA; see docs/operators/ca-renewal.md";
    let mut finding = Finding::new("crl-full", "CRL", detail, remedy);
    finding.failed = true;
    Some(finding)
}

fn delegation(snapshot: &Snapshot, zone: &Name, ring: &KeyRing, now: Timestamp) -> Option<Finding> {
    // Only the guide in `torrens status` knows whether another provider still needs its DS records.
    let guide =
        if is_declared(snapshot, zone) { "follow `torrens status`. If it cannot check the delegation, " } else { "" };
    let publish = format!(
        "{guide}have the parent publish exactly the records from `torrens ds {zone}`, unless another provider still \
         serves the zone. If it has them already, correct the [[parent]] tables in replica.toml"
    );
    let or_confirm = format!("{publish}, or confirm the records with `torrens proposal new confirm-ds`");
    let (ds, introduction) = (format!("parent's DS RRset for {zone}"), format!("introduction of {zone}"));
    let failed = |mut finding: Finding| {
        finding.failed = true;
        Some(finding)
    };
    match ring.delegation_fault(snapshot.rules.committee()) {
        Some(DelegationFault::PredecessorWithdrawn(tag)) => {
            let detail = format!(
                "by key {tag} has lapsed, and the parent was never seen with the new DS record: resolvers that follow \
                 the old one reject the zone"
            );
            return failed(proposing("confirm-ds", Finding::new("introduction", introduction, detail, or_confirm)));
        }
        Some(DelegationFault::CompromisedKey(tag)) => {
            let detail = format!("may still list the compromised key {tag}, whose holder can forge the zone");
            return Some(proposing("confirm-ds", Finding::new("parent-ds", ds, detail, or_confirm)));
        }
        Some(_) if is_served_elsewhere(snapshot, zone) => {
            let detail = "matches none of the zone's keys, as expected while another provider serves it";
            let remedy = "change nothing at the parent unless `torrens status` asks; see docs/operators/adoption.md";
            return Some(Finding::new("parent-other", ds, detail, remedy));
        }
        Some(_) => {
            let detail = "matches none of the zone's keys: validating resolvers reject the zone";
            return failed(Finding::new("parent-ds", ds, detail, publish));
        }
        None => {}
    }
    let has_anchors = ring.policy().trust != Trust::Parent;
    let end = snapshot.introduction_end(zone).filter(|end| *end < now.later_by(INTRODUCTION_LEAD_S));
    if let Some(end) = end.filter(|_| has_anchors || !ring.has_confirmed_ds()) {
        let detail = format!("lapses at {end}: resolvers that trust only the old key will then reject the zone");
        let remedy = match ring.policy().trust {
            Trust::Parent => or_confirm,
            _ => format!("give resolvers, and the parent if there is one, the new key from `torrens ds {zone}`"),
        };
        let remedy = remedy + ". To gain time, sign a longer introduction with `torrens zone introduce`";
        let finding = Finding::new("introduction", introduction, detail, remedy);
        return Some(if has_anchors { finding } else { proposing("confirm-ds", finding) });
    }
    let since = ring.waits_for_parent().filter(|since| since.later_by(PARENT_PATIENCE_S) < now)?;
    let detail = format!("has been due for a change since {since}");
    Some(proposing("confirm-ds", Finding::new("parent-wait", ds, detail, or_confirm)))
}

/// Whether the zone is declared public or leaving.
fn is_declared(snapshot: &Snapshot, zone: &Name) -> bool {
    let txt = snapshot.directory.rrsets_at(zone, zone).into_iter().find(|rrset| rrset.rtype == Rtype::TXT);
    Delegation::in_rrset(txt.as_ref()) != Delegation::Private
}

/// Whether the zone's NS records name no member, by host name or by address. A move changes those records only while
/// the parent lists the cluster's key, or no key at all.
fn is_served_elsewhere(snapshot: &Snapshot, zone: &Name) -> bool {
    let members = &snapshot.configuration().members;
    // The configuration lacks the founders' first addresses.
    let founder = |member: &Member| snapshot.directory.member_hosts().founders.get(member.founding_seat()?.index());
    let hosts =
        Vec::from_iter(members.iter().filter_map(|it| host_of(it.http.as_ref().or(founder(it).map(|it| &it.api))?)));
    let rdatas = |name: &Name, types: &[Rtype]| {
        let rrsets = snapshot.directory.rrsets_at(zone, name).into_iter().filter(|it| types.contains(&it.rtype));
        Vec::from_iter(rrsets.flat_map(|rrset| rrset.rdatas().to_vec()))
    };
    let addresses =
        Vec::from_iter(members.iter().filter_map(|it| it.service.or(founder(it).map(|it| it.dns))).map(|it| {
            match it.ip() {
                IpAddr::V4(address) => address.octets().to_vec(),
                IpAddr::V6(address) => address.octets().to_vec(),
            }
        }));
    let is_member = |host: &Name| {
        hosts.contains(host)
            || host.is_within(zone) && rdatas(host, &[Rtype::A, Rtype::AAAA]).iter().any(|it| addresses.contains(it))
    };
    let servers = Vec::from_iter(rdatas(zone, &[Rtype::NS]).iter().filter_map(|rdata| Name::from_wire(rdata).ok()));
    // `torrens status` checks only declared zones, so the others depend on the alert.
    is_declared(snapshot, zone) && !hosts.is_empty() && !servers.is_empty() && !servers.iter().any(is_member)
}

fn impersonation() -> Finding {
    let detail = "was used by somebody else to enrol for a share, or to announce or dispute keys, or was reported lost \
                  in a rejoin request";
    let remedy = "replace the member, unless a second instance ran or its directory was rolled back to a snapshot; see \
                  TorrensImpersonation in the runbook";
    let mut finding = Finding::new("impersonation", "block key", detail, remedy);
    finding.local = true;
    finding
}

fn expired_epoch_change(snapshot: &Snapshot) -> Option<Finding> {
    let epochs = snapshot.epochs();
    epochs.failure.as_ref().filter(|failure| !failure.was_cancelled && epochs.transition.is_none())?;
    let detail =
        format!("was abandoned, so members and shares are unchanged: {}", snapshot.epoch_report().failure?.reason);
    let remedy = "correct the cause, then propose the change again, or `torrens proposal new refresh`";
    Some(proposing("refresh", Finding::new("epoch-change", "latest epoch change", detail, remedy)))
}

pub(crate) fn register_metrics(registry: &mut Registry, findings: &[Finding]) {
    let mut counts = BTreeMap::new();
    for Finding { kind, zone, failed, .. } in findings {
        let zone = zone.as_ref().map(Name::to_string).unwrap_or_default();
        let result = if *failed { "failed" } else { "warning" };
        *counts.entry(vec![("kind", kind.clone()), ("zone", zone), ("result", result.into())]).or_insert(0) += 1;
    }
    registry.register("findings", "Problems that the replica has found in its state", Gauges::new(counts));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_crl_is_a_failure_that_names_the_most_affected_title() {
        assert!(full_crl(&BTreeMap::new()).is_none());
        let title = |name, count| (Name::parse(name, None).unwrap(), vec![[1; 20]; count]);
        let finding = full_crl(&[title("a.", 1), title("b.", 3), title("c.", 2)].into()).unwrap();
        assert!(finding.failed && finding.detail.contains(" 6 of ") && finding.detail.ends_with(" b."), "{finding:?}");
    }
}
