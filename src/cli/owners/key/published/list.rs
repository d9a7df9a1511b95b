//! `torrens key list`

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::cli::support::cluster::{ClusterArgs, absolute_name};
use crate::cli::support::edit::EditError;
use crate::cli::support::operation::{missing_title, protection_of};
use crate::cli::support::output::{Failure, Report, table};
use torrens_client::Client;
use torrens_client::edit::Edit;
use torrens_client::internal::keys::{KeyRecord, Purpose, Slot};
use torrens_registry::internal::access::Withdrawal;
use torrens_registry::internal::signed::Quorum;
use torrens_zone::name::Name;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A key is signed if the owners whom the cluster reports have published it with `torrens key publish`.

Example:
  torrens key list alice.names.example")]
pub struct Args {
    /// A title, or a name below one
    #[arg(value_parser = absolute_name)]
    name: Name,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl Args {
    pub async fn run(&self) -> Result<Report, EditError> {
        let client = self.cluster.client()?;
        let title = client.title_of(&self.name).await??;
        let (keys, signed) = tokio::join!(Inventory::read(&client, &title), Inventory::signed(&client, &title));
        let mut keys = keys?;
        let (signed, owners) = signed?;
        let signed = signed.rows();
        keys.0.retain(|record| record.slot.name.is_within(&self.name));
        let (mut json, mut rows) = (keys.json(), Vec::new());
        for (index, row) in keys.rows().into_iter().enumerate() {
            let (is_signed, [name, purpose, fingerprint]) = (signed.contains(&row), row);
            json[index]["signed"] = is_signed.into();
            rows.push([name, purpose, fingerprint, if is_signed { "yes" } else { "no" }.into()]);
        }
        let text = match rows.is_empty() {
            true => keys.text(),
            false => {
                let table = table(["name", "purpose", "fingerprint", "signed"], rows);
                format!("{table}\"signed\" means by the owners whom the cluster reports: {owners}\n")
            }
        };
        let keys = Vec::from_iter(owners.keys.iter().map(ToString::to_string));
        let signed_by = json!({ "threshold": owners.threshold, "keys": keys });
        Ok(Report::accepted(text, json!({ "name": self.name, "keys": json, "signed_by": signed_by })))
    }
}

/// Records for keys, whether or not a lookup would accept them.
pub struct Inventory(pub Vec<KeyRecord>);

impl Inventory {
    /// All such records of a title, in a state that a quorum has confirmed.
    pub async fn read(client: &Client, name: &Name) -> Result<Self, EditError> {
        let Some(title) = client.confirmed_title(name).await? else {
            return Err(missing_title(client, name).await?.into());
        };
        if title.omitted > 0 {
            return Err(Failure::Usage(format!("the replicas are too old to list all records of {name}")).into());
        }
        Ok(Self(title.records.iter().filter_map(|line| KeyRecord::parse(line)).collect()))
    }

    /// The keys that are signed by the owners whom the cluster reports, and those owners.
    pub async fn signed(client: &Client, name: &Name) -> Result<(Self, Quorum), Failure> {
        let (title, evidence) = tokio::try_join!(client.title_at(name, &[]), client.evidence(name))?;
        let owners = title.body.as_ref().map(protection_of).transpose()?.map(|it| Quorum::from(&it.owners));
        let owners = owners.unwrap_or_default();
        Ok((Self(evidence.verify(&owners, &[client.anchor().network]).0.into_values().collect()), owners))
    }

    /// The edit that deletes their RRsets.
    pub fn deletion(&self) -> Edit {
        let places: BTreeSet<_> = self.0.iter().map(|record| (record.slot.owner.clone(), record.rtype)).collect();
        places
            .into_iter()
            .fold(Edit::default().withdrawing(Withdrawal::All), |edit, (owner, rtype)| edit.delete(owner, rtype))
    }

    /// The two records of a host key share a row.
    pub fn rows(&self) -> BTreeSet<[String; 3]> {
        let row = |record: &KeyRecord| {
            let Slot { name, purpose, owner } = &record.slot;
            let name = if *purpose == Purpose::Tls { owner } else { name };
            let fingerprint = record.fingerprint().map_or_else(|| "invalid".into(), |it| it.to_string());
            [name.to_string(), purpose.as_str().into(), fingerprint]
        };
        self.0.iter().map(row).collect()
    }

    pub fn text(&self) -> String {
        if self.0.is_empty() {
            "No keys are published.\n".into()
        } else {
            table(["name", "purpose", "fingerprint"], self.rows())
        }
    }

    pub fn json(&self) -> Value {
        let rows = self.rows().into_iter();
        rows.map(|[name, purpose, digest]| json!({ "name": name, "purpose": purpose, "fingerprint": digest })).collect()
    }
}
