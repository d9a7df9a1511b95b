//! `torrens registry quota`

use std::path::{Path, PathBuf};

use serde_json::json;

use crate::cli::local_time;
use crate::cli::support::cluster::{ClusterArgs, title_name};
use crate::cli::support::operation::{missing_title, position_if_accepted, require_quotas};
use crate::cli::support::output::{Failure, Report};
use crate::limits::OPERATION_VALIDITY_MS;
use torrens_client::report::quota::TitleQuotaReport;
use torrens_client::{Agreed, Client, keyfile};
use torrens_core::time::Timestamp;
use torrens_registry::directory::quota::Quota;
use torrens_registry::directory::quota::change::TitleChange;
use torrens_zone::name::Name;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without --rrsets or --certificates, shows the quota and its usage. An option that you omit keeps its
value. The zone's quota still applies where it is higher, so a lower number withdraws a grant but
deletes nothing. A grant ends when the name is released or expires.

Examples:
  torrens registry quota alice.names.example.
  torrens registry quota alice.names.example. --rrsets 200000 --certificates 50000 --key registry.key")]
pub struct Args {
    /// Registered name; the trailing dot is optional
    #[arg(value_name = "TITLE", value_parser = title_name)]
    title: Name,
    /// Number of RRsets that the title may have
    #[arg(long, value_name = "N", requires = "key")]
    rrsets: Option<u32>,
    /// Number of distinct sets of names that may have a valid certificate
    #[arg(long, value_name = "N", requires = "key")]
    certificates: Option<u32>,
    /// Registry key file (the key that owns the zone's initial names)
    #[arg(long, value_name = "FILE")]
    key: Option<PathBuf>,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl Args {
    pub async fn run(self) -> Result<Report, Failure> {
        let client = self.cluster.client()?;
        let Some(current) = client.title_quota(&self.title).await? else {
            if client.title_at(&self.title, &[]).await?.body.is_none() {
                return missing_title(&client, &self.title).await.map(Report::from);
            }
            return Err(Failure::Usage("the replicas run a release that has no quotas".into()));
        };
        match &self.key {
            Some(key) if self.rrsets.is_some() || self.certificates.is_some() => {
                self.grant(&client, key, current).await
            }
            _ => Ok(Report::accepted(
                self.describe(&current.body),
                json!({ "title": self.title, "quota": current.body }),
            )),
        }
    }

    async fn grant(&self, client: &Client, key: &Path, current: Agreed<TitleQuotaReport>) -> Result<Report, Failure> {
        let TitleQuotaReport { since, granted, changes, .. } = current.body;
        let before = granted.unwrap_or(Quota::MINIMUM);
        let quota = Quota::new(self.rrsets.unwrap_or(before.rrsets), self.certificates.unwrap_or(before.certificates))
            .map_err(|error| Failure::Usage(error.to_string()))?;
        let key = keyfile::load_any(key)?;
        require_quotas(client).await?;
        let valid_until = Timestamp(current.agreed_time.max(local_time()).0.saturating_add(OPERATION_VALIDITY_MS));
        let change = TitleChange { title: self.title.clone(), since, number: changes, valid_until, quota };
        let submission =
            client.submit_setting(change.to_request(&client.cluster().network, |digest| key.sign(digest))).await?;
        let position = match position_if_accepted(submission) {
            Ok(position) => position,
            Err(mut refusal) => {
                if refusal.code == "bad-signature" {
                    refusal.advice += "Only the zone's registry key can change a title's quota.\n";
                }
                return Ok(refusal.into());
            }
        };
        // The change is done, so a failed read is not an error.
        let after = client.title_quota(&self.title).await.ok().flatten().map(|agreed| agreed.body);
        let text = after.as_ref().map(|after| self.describe(after)).unwrap_or_default();
        let json = json!({ "result": "accepted", "position": position, "title": self.title, "quota": after });
        Ok(Report::accepted(format!("accepted at position {position}\n{text}"), json))
    }

    fn describe(&self, report: &TitleQuotaReport) -> String {
        let source = match report.granted {
            None => "The zone's quota applies.".into(),
            Some(granted) if granted == report.quota => "The registry granted this quota.".into(),
            Some(granted) => format!("The registry granted {granted}; the zone's quota applies where it is higher."),
        };
        format!("{} uses {}.\n{source}\n", self.title, report.describe())
    }
}
