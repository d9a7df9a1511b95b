//! Applies an update with the owner's keys, and decides when to respond.
//!
//! NOERROR always means that the change is committed, so queries to the agent and the cluster's own CA see it. Replicas
//! answer DNS queries with it only after signing the changed RRsets, which can lag well behind a burst of updates. The
//! agent also waits for that step in two cases:
//!
//! - The update adds an ACME challenge record, which a public CA is about to look up at any replica.
//! - The title has no concurrent updates, so the wait is short and slows no bulk load. It is limited to
//!   [`LONE_UPDATE_WAIT_MS`].

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::timeout;

use super::Agent;
use crate::limits::{LONE_UPDATE_WAIT_MS, MAX_TTL};
use crate::reader::{records_of, unavailable};
use torrens_client::cluster::Zone;
use torrens_registry::directory::rules::WITH_RDATA_CASE;
use torrens_registry::directory::state::can_be_title;
use torrens_registry::directory::update::{Scope, names};
use torrens_zone::internal::is_classless;
use torrens_zone::name::Name;
use torrens_zone::records::{CHALLENGE_LABEL, CONSENT_LABEL};
use torrens_zone::rrset::Rtype;
use torrens_zone::update::{Change, Refusal, Update};
use torrens_zone::wire::Rcode;

impl Agent {
    /// Adapts a client's update to what the cluster stores, and applies it.
    pub(super) async fn apply_from_client(&self, mut update: Update) -> Result<(), Refusal> {
        if let Some(name) = update.cap_ttls() {
            tracing::warn!("{name}: TTL lowered to the maximum, {MAX_TTL} s");
        }
        let lowercase = update.clone().into_lowercase();
        if lowercase != update
            && self.client.protocol_version(WITH_RDATA_CASE).await.map_err(unavailable)? < WITH_RDATA_CASE
        {
            update = lowercase;
        }
        self.choose_zone(&mut update).await?;
        self.check_reachable(&update).await?;
        self.carry_out(&update).await?;
        self.managed.observe(&update.changes);
        let delegations = update.changes.iter().filter(|it| matches!(it, Change::Add { rtype: Rtype::NS, .. }));
        let delegations: BTreeSet<_> = delegations.map(|change| (change.name().clone(), Rtype::NS)).collect();
        if let Some((name, _)) = delegations.first()
            && let Ok(Ok(title)) = self.client.title_of(name).await
        {
            for warning in self.client.occlusion_warnings(&title, &delegations).await {
                tracing::warn!("{warning}");
            }
        }
        Ok(())
    }

    /// Refuses a PTR record below a classless label of a prefix, unless an alias leads reverse lookups to it.
    async fn check_reachable(&self, update: &Update) -> Result<(), Refusal> {
        let added = update.changes.iter().filter(|it| matches!(it, Change::Add { rtype: Rtype::PTR, .. }));
        // A PTR record at the label itself describes the network (RFC 4183).
        let names: Vec<&Name> =
            added.map(Change::name).filter(|it| it.parent().is_some_and(|it| is_classless(&it))).collect();
        let Some(first) = names.first() else { return Ok(()) };
        let placement = self.client.prefix_of(first).await.map_err(unavailable)?;
        let Some(prefix) = placement.filter(|it| it.is_registered).and_then(|it| it.prefix) else { return Ok(()) };
        let Some(title) = self.client.title(&prefix.title()).await.map_err(unavailable)?.body else { return Ok(()) };
        let records = records_of(&title)?;
        let stored = records.values().flat_map(|rrset| rrset.rdatas().iter().map(|rdata| (rrset.rtype, rdata)));
        let added = update.changes.iter().filter_map(|change| match change {
            Change::Add { rtype, rdata, .. } => Some((*rtype, rdata)),
            _ => None,
        });
        let aliases = stored.chain(added).filter(|(rtype, _)| [Rtype::CNAME, Rtype::DNAME].contains(rtype));
        let targets: BTreeSet<Name> = aliases.filter_map(|(_, rdata)| Name::from_wire(rdata).ok()).collect();
        let is_reached = |name: &Name| {
            let ancestors = || (1..=name.label_count()).filter_map(|labels| name.suffix(labels));
            ancestors().any(|it| targets.contains(&it)) && !ancestors().any(|it| records.contains_key(&(it, Rtype::NS)))
        };
        names.into_iter().find(|name| !is_reached(name)).map_or(Ok(()), |name| {
            let why =
                format!("no reverse lookup reaches {name}: use the address's own name, in the zone {}", title.zone);
            Err(Refusal::new(Rcode::REFUSED, why))
        })
    }

    pub(super) async fn carry_out(&self, update: &Update) -> Result<(), Refusal> {
        let zone = self.zone(&update.zone).await?;
        let titles = self.queues.writer.titles.find(zone, names(update)).await?;
        let scope =
            Scope::with_titles(update, &zone.name, |name| self.is_in(zone, name), |name| titles.title_of(name))?;
        let committed = self.queues.submit(zone, update.clone(), scope).await?;
        let Some(operation) = committed.operation else { return Ok(()) };
        if let Some(challenge) = update.changes.iter().find(|change| adds_challenge(change)) {
            if !operation.served(&self.client).await {
                tracing::warn!(
                    "{}: update committed, but timed out waiting for replicas to serve it",
                    challenge.name()
                );
            }
        } else if committed.is_alone {
            // The update has succeeded either way.
            let _ = timeout(Duration::from_millis(LONE_UPDATE_WAIT_MS), operation.served(&self.client)).await;
        }
        Ok(())
    }

    /// Compares only the zones' names, because a zone's key may change at any time.
    pub(super) fn is_in(&self, zone: &Zone, name: &Name) -> bool {
        self.client.cluster().zone_for(name).is_some_and(|found| found.name == zone.name)
    }

    /// The cluster's zone that is `apex`, or that could have `apex` as a title.
    pub(super) async fn zone(&self, apex: &Name) -> Result<&Zone, Refusal> {
        if self.known_zone(apex).is_err() {
            self.client.refresh_after_miss().await;
        }
        self.known_zone(apex)
    }

    fn known_zone(&self, apex: &Name) -> Result<&Zone, Refusal> {
        let cluster = self.client.cluster();
        let zone = cluster.zone_for(apex).filter(|zone| *apex == zone.name || can_be_title(&zone.name, apex));
        zone.ok_or_else(|| {
            let zones: Vec<String> = cluster.zones.iter().map(|zone| zone.name.to_string()).collect();
            let why = format!("unknown zone {apex}: use {} or a direct subdomain", zones.join(" or "));
            Refusal::new(Rcode::NOTAUTH, why)
        })
    }
}

/// A CNAME can move a challenge to any name, so this also recognizes the value: one string with a SHA-256 digest in
/// base64url (RFC 8555 §8.4).
fn adds_challenge(change: &Change) -> bool {
    let Change::Add { name, rtype, rdata, .. } = change else { return false };
    let is_base64url = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_".contains(byte);
    name.labels().any(|label| label == CHALLENGE_LABEL.as_bytes() || label == CONSENT_LABEL.as_bytes())
        || *rtype == Rtype::TXT
            && matches!(&rdata[..], [43, text @ ..] if text.len() == 43 && text.iter().all(is_base64url))
}

#[cfg(test)]
mod tests {
    use super::*;
    use torrens_registry::directory::update::testing::{ANY, add, bare, message};
    use torrens_zone::update::read;

    #[test]
    fn challenge_records_are_recognized_by_name_or_value() {
        let digest = format!("{}-_7", "a".repeat(40));
        for (record, expected) in [
            (add("_acme-challenge.alice TXT x"), true),
            (add("_account._acme-challenge.www.alice TXT x"), true),
            (add("_validation-persist.alice TXT x"), true),
            (add(&format!("alias.alice TXT {digest}")), true),
            (add(&format!("alias.alice TXT {digest}a")), false),
            (add("www.alice A 192.0.2.1"), false),
            (bare("_acme-challenge.alice", Rtype::TXT, ANY), false),
        ] {
            let change = &read(&message(&[], &[record])).unwrap().changes[0];
            assert_eq!(adds_challenge(change), expected, "{change:?}");
        }
    }
}
