//! `torrens key list`

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::cli::support::cluster::{ClusterArgs, absolute_name};
use crate::cli::support::edit::EditError;
use crate::cli::support::operation::missing_title;
use crate::cli::support::output::{Failure, Report, table};
use torrens_client::Client;
use torrens_client::edit::Edit;
use torrens_client::internal::keys::{KeyRecord, Purpose, Slot};
use torrens_zone::name::Name;

#[derive(Debug, clap::Args)]
#[command(after_help = "Example:\n  torrens key list alice.names.example")]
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
        let mut keys = Inventory::read(&client, &title).await?;
        keys.0.retain(|record| record.slot.name.is_within(&self.name));
        Ok(Report::accepted(keys.text(), json!({ "name": self.name, "keys": keys.json() })))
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

    /// The edit that deletes their RRsets.
    pub fn deletion(&self) -> Edit {
        let places: BTreeSet<_> = self.0.iter().map(|record| (record.slot.owner.clone(), record.rtype)).collect();
        places.into_iter().fold(Edit::default().withdrawing(), |edit, (owner, rtype)| edit.delete(owner, rtype))
    }

    /// The two records of a host key share a row.
    fn rows(&self) -> BTreeSet<[String; 3]> {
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
