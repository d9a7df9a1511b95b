//! Reads the zones' safeguards, and the stored records that a secondary rejects.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::limits::MAX_UNPORTABLE_LISTED;
use crate::{Client, NotConfirmed};
use torrens_registry::directory::Directory;
use torrens_registry::internal::{Safeguards, UnportableRrset};
use torrens_zone::name::Name;

#[derive(Clone, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct SafeguardsReport {
    /// The zones in which a safeguard is on.
    pub zones: BTreeMap<Name, Safeguards>,
    pub unportable: Vec<UnportableRrset>,
    /// Whether there are more unportable RRsets than are listed.
    pub truncated: bool,
}

impl SafeguardsReport {
    pub fn new(directory: &Directory) -> Self {
        let zones = directory.zones().keys().map(|zone| (zone.clone(), directory.safeguards(zone)));
        let mut unportable = directory.unportable_rrsets();
        Self {
            zones: zones.filter(|(_, safeguards)| !safeguards.is_off()).collect(),
            unportable: unportable.by_ref().take(MAX_UNPORTABLE_LISTED).collect(),
            truncated: unportable.next().is_some(),
        }
    }

    /// The report is empty if the replicas are too old to serve it.
    pub async fn read(client: &Client) -> Result<Self, NotConfirmed> {
        let agreed = client.read_if_supported("/v1/safeguards".into(), Some::<Self>).await?;
        Ok(agreed.map(|agreed| agreed.body).unwrap_or_default())
    }
}
