//! Approved changes that wait for their notice period, as `torrens ds` and `torrens zone keys` account for them.
//!
//! The client combines them with the key reports, so replicas of all releases still give matching replies. Callers read
//! the proposals first: one that applies between the two reads is then seen twice, and never missed.

use serde_json::{Value, json};

use crate::cli::support::output::date;
use torrens_client::report::proposals::ProposalReport;
use torrens_client::{Client, NotConfirmed};
use torrens_registry::governance::{Change, Status};
use torrens_registry::signing::keyring::CdsPolicy;
use torrens_registry::signing::keyring::report::KeysReport;
use torrens_registry::signing::rrsig::key_tag;
use torrens_zone::name::Name;

/// The waiting proposals. A change is `None` if this release cannot decode it.
#[derive(Default)]
pub struct Waiting(Vec<(ProposalReport, Option<Change>)>);

impl Waiting {
    pub async fn read(client: &Client) -> Result<Self, NotConfirmed> {
        let mut waiting = Vec::new();
        for listed in client.proposals("").await?.into_iter().filter(|it| it.status == Status::Waiting) {
            if let Some(detail) = client.proposal(listed.id).await?.filter(|it| it.report.status == Status::Waiting) {
                let change = detail.proposal(&client.cluster().network).map(|proposal| proposal.change);
                waiting.push((detail.report, change));
            }
        }
        Ok(Self(waiting))
    }

    fn of(&self, zone: &Name) -> Vec<&(ProposalReport, Option<Change>)> {
        let concerns_zone = |change: &Change| match change {
            Change::RemoveZone(removal) => zone.is_within(&removal.apex),
            other => other.subject().zone.as_ref() == Some(zone),
        };
        self.0.iter().filter(|(_, change)| change.as_ref().is_none_or(concerns_zone)).collect()
    }

    /// Adds the approved foreign keys to the records that the parent should publish.
    pub fn add_foreign_keys(&self, report: &mut KeysReport) {
        for (_, change) in self.of(&report.zone) {
            if let Some(Change::AddForeignKeys(change)) = change {
                report.expect_foreign(&change.dnskeys);
            }
        }
    }

    #[cfg(feature = "server")]
    pub fn has_foreign_keys(&self, zone: &Name) -> bool {
        self.of(zone).iter().any(|(_, change)| matches!(change, Some(Change::AddForeignKeys(_))))
    }

    /// One line for each change to the zone.
    pub fn describe(&self, report: &KeysReport) -> Vec<String> {
        let lines = self.of(&report.zone).into_iter().map(|(proposal, change)| {
            let (id, due) = (proposal.id.to_string(), date(proposal.due.unwrap_or(proposal.since)));
            let advice = change.as_ref().map_or_else(String::new, |change| advice(change, report));
            let summary = proposal.summary.replace('\n', " ");
            format!("proposal {id:.12} ({summary}) waits for its notice period until {due}.{advice}")
        });
        lines.collect()
    }

    pub fn to_json(&self, zone: &Name) -> Value {
        self.of(zone).into_iter().map(|(proposal, _)| json!(proposal)).collect()
    }
}

fn advice(change: &Change, report: &KeysReport) -> String {
    match change {
        Change::AddForeignKeys(change) => {
            let tags: Vec<String> = change.dnskeys.iter().map(|key| key_tag(key).to_string()).collect();
            format!(
                " The cluster does not publish the foreign keys ({}) yet. Leave the DS and NS records as they are \
                 until then.",
                tags.join(", ")
            )
        }
        Change::RemoveZone(removal) if removal.apex == report.zone => {
            " A DS record for the cluster's key alone will then break the zone.".into()
        }
        Change::CdsPolicy(change) if change.cds == CdsPolicy::Delete => {
            " The zone will then ask its parent to remove all DS records.".into()
        }
        _ => String::new(),
    }
}
