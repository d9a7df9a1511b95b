//! Finds the next step for each member's host name, and for each delegation that a change of members has outdated.

use super::procedures::{Intent, Target};
use super::{Check, Level, Subject};
use crate::operating::delegation::Delegation;
use crate::report::TitleReport;
use crate::report::proposals::ZoneReport;
use crate::{Client, NotConfirmed, local_time};
use torrens_core::committee::ReplicaId;
use torrens_core::time::Timestamp;
use torrens_registry::internal::member_names::{Control, HostReport, NamesReport, host_of};

impl Client {
    pub(super) async fn host_checks(
        &self,
        names: &NamesReport,
        zones: &[ZoneReport],
    ) -> Result<Vec<Check>, NotConfirmed> {
        let mut checks = Vec::new();
        for replica in self.cluster.replicas.iter().filter(|replica| names.unknown.contains(&replica.id.0)) {
            let Some(host) = host_of(&replica.api).filter(|host| self.cluster.zone_for(host).is_some()) else {
                continue;
            };
            let (seat, dns, api) = (replica.id.0, replica.dns, &replica.api);
            let remedy = format!("any operator runs `torrens proposal new member {seat} --dns {dns} --http {api}`");
            let subject = Subject::new(format!("host {} of {}", host.to_host(), replica.id), remedy)
                .with_intent(Some(Intent::propose_for("member", Target::Member(replica.id))));
            checks.push(subject.result(Level::Warning, "is not reserved, because the cluster has no record of it"));
        }
        for host in &names.hosts {
            let title =
                if host.control == Control::AwaitsHandOver { self.title(&host.label).await?.body } else { None };
            checks.extend(check_host(host, title.as_ref().and_then(pending_release), local_time()));
        }
        // `torrens status` queries the parent of any other zone, and needs no confirmation.
        let private = zones.iter().filter(|zone| Delegation::of(zone) == Delegation::Private);
        for (zone, records) in private.filter_map(|it| names.delegations.get_key_value(&it.zone)) {
            let remedy = format!(
                "the parent's operator publishes these records:\n{}\n  Once the previous ones have expired from caches, \
                 or if the zone has no parent, any operator runs `torrens proposal new confirm-delegation {zone}`",
                records.join("\n")
            );
            let subject =
                Subject { is_stale_delegation: true, ..Subject::new(format!("delegation of {zone}"), remedy) };
            checks.push(subject.result(Level::Warning, "must be updated, because its NS records or glue have changed"));
        }
        Ok(checks)
    }
}

/// When the owner can complete the release that it has requested.
fn pending_release(title: &TitleReport) -> Option<Timestamp> {
    title.protection.as_ref()?.waiting.iter().find(|request| request.is_release()).map(|request| request.from)
}

/// A newcomer has no findings, because the member that it replaces may still have its host.
fn check_host(host: &HostReport, release: Option<Timestamp>, now: Timestamp) -> Option<Check> {
    let (seat, name, title) = (host.seat?, &host.name, host.label.to_host());
    let rename =
        format!("any operator runs `torrens proposal new member {seat} --http HOST:PORT`, with an unused host name");
    let change_member = Some(Intent::propose_for("member", Target::Member(ReplicaId(seat))));
    let (detail, remedy, intent) = match host.control {
        Control::AwaitsHandOver => {
            let remedy = match release {
                None => format!("the owner of {title} runs `torrens title hand-over {title} --key FILE`"),
                Some(from) if from > now => format!("wait until {from}, when the owner can complete the hand-over"),
                Some(_) => format!("the owner of {title} runs `torrens title complete {title} --key FILE`"),
            };
            let missing = host.missing_address.map(|it| format!(", and lacks the address {it}")).unwrap_or_default();
            let intent = release.filter(|from| *from > now && host.missing_address.is_none()).map(|_| Intent::Wait);
            (format!("is in a title, so it does not follow the member list{missing}"), remedy, intent)
        }
        Control::Cluster => {
            let (address, zone) = (host.missing_address?, host.label.parent()?);
            let rtype = if address.is_ipv4() { "A" } else { "AAAA" };
            let remedy = format!("any operator runs `torrens proposal new apex {zone} '{name} {rtype} {address}'`");
            (
                format!("lacks the member's address {address}"),
                remedy,
                Some(Intent::propose_for("apex", Target::Zone(zone))),
            )
        }
        Control::Unavailable => (
            format!("is reserved or used by another server, and lacks the address {}", host.missing_address?),
            rename,
            change_member,
        ),
        Control::Lapsed => {
            (format!("gets no certificate, because the title {title} ended without a hand-over"), rename, change_member)
        }
        _ => return None,
    };
    let subject = Subject::new(format!("host {} of replica-{seat}", name.to_host()), remedy);
    Some(subject.with_intent(intent).result(Level::Warning, detail))
}
