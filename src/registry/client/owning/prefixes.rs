//! Reads which title an address belongs to. Unlike the title of a name, that depends on what is registered.

use serde::{Deserialize, Serialize};

use crate::{Client, NotConfirmed, escaped};
use torrens_registry::directory::Directory;
use torrens_registry::directory::refusal::Refusal;
use torrens_zone::name::Name;
use torrens_zone::prefix::{Prefix, Titles};

/// A zone whose titles are prefixes.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct PrefixZoneReport {
    pub zone: Name,
    pub addresses: Prefix,
    /// The ranges in which owners can get certificates.
    pub certified: Vec<Prefix>,
}

impl PrefixZoneReport {
    pub fn all(directory: &Directory) -> Vec<Self> {
        let zones = directory.prefix_zones();
        zones
            .map(|(zone, addresses, certified)| Self { zone: zone.clone(), addresses, certified: certified.into() })
            .collect()
    }
}

/// The title that a name belongs to, or would belong to if it were registered.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Placement {
    pub title: Name,
    /// Set in a zone whose titles are prefixes.
    pub prefix: Option<Prefix>,
    pub is_registered: bool,
    /// A registered prefix that shares addresses with the one that was asked for.
    pub overlaps: Option<Prefix>,
}

impl Placement {
    /// `None` for an apex, and outside the zones.
    pub fn of(directory: &Directory, name: &Name) -> Option<Self> {
        let zone = &directory.zone_of_title(name).filter(|_| !directory.zones().contains_key(name))?.apex;
        let title = directory.title_name(zone, name)?;
        let is_registered = directory.title(&title).is_some();
        // Without a holder, a classless label stands for its whole prefix.
        let is_prefix = directory.titles_of(zone) == Titles::Prefixes;
        let title = if is_prefix && !is_registered && Prefix::of_title(name).is_some() { name.clone() } else { title };
        let overlaps = Prefix::of_title(name).and_then(|prefix| directory.overlapping(zone, prefix));
        Some(Self { prefix: Prefix::of_title(&title).filter(|_| is_prefix), title, is_registered, overlaps })
    }
}

impl Client {
    /// The list is empty if the replicas are too old to have such zones.
    #[doc(hidden)]
    pub async fn prefix_zones(&self) -> Result<Vec<PrefixZoneReport>, NotConfirmed> {
        let agreed = self.read_if_supported("/v1/prefix-zones".into(), Some::<Vec<PrefixZoneReport>>).await?;
        Ok(agreed.map(|agreed| agreed.body).unwrap_or_default())
    }

    /// The placement of `name` if it is in a prefix, and otherwise `None`. Only a reverse name causes a request.
    #[doc(hidden)]
    pub async fn prefix_of(&self, name: &Name) -> Result<Option<Placement>, NotConfirmed> {
        if Prefix::of_name(name).is_none() {
            return Ok(None);
        }
        let agreed =
            self.read_if_supported(format!("/v1/title-of/{}", escaped(name)), Some::<Option<Placement>>).await?;
        Ok(agreed.and_then(|agreed| agreed.body).filter(|placement| placement.prefix.is_some()))
    }

    /// Like [`Cluster::title_of`](crate::Cluster::title_of), but also for addresses and in added zones.
    #[doc(hidden)]
    pub async fn title_of(&self, name: &Name) -> Result<Result<Name, Refusal>, NotConfirmed> {
        self.find_zone(name).await;
        Ok(self.prefix_of(name).await?.map_or_else(|| self.cluster().title_of(name), |placement| Ok(placement.title)))
    }
}
