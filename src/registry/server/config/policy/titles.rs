//! The policy option `titles`.

use serde::Deserialize;

use torrens_client::files::file;
use torrens_registry::directory::primary::ZoneSource;
use torrens_registry::directory::quota::Quota;
use torrens_registry::directory::rules::{WITH_EXACT_IMPORTS, WITH_PREFIX_TITLES};
use torrens_registry::signing::policy::Policy;
use torrens_zone::internal::Import;
use torrens_zone::master::ZoneFile;
use torrens_zone::prefix::{Partition, Titles};
use torrens_zone::rrset::Rtype;

/// Checks that each zone's records can be divided among titles, in a cluster with protocol version `rules`.
#[doc(hidden)]
pub fn check_titles(zones: &[(ZoneFile, Policy)], rules: u16) -> Result<(), String> {
    zones.iter().try_for_each(|(zone, policy)| match (Titles::of_file(zone), policy.source) {
        (Titles::Names, ZoneSource::Primary) => Ok(()),
        (Titles::Names, ZoneSource::Titles) => {
            let mut keys = zone.records.keys().filter(|(_, rtype)| *rtype == Rtype::KEY);
            keys.find(|(name, _)| name.label_count() > zone.apex.label_count() + 1).map_or(Ok(()), |(name, _)| {
                Err(format!("{name} has the KEY record of a prefix's owner: set `titles = \"prefixes\"`, or remove it"))
            })
        }
        _ if rules < WITH_PREFIX_TITLES => Err(format!("prefixes need protocol version {WITH_PREFIX_TITLES}")),
        (Titles::Prefixes, ZoneSource::Primary) => {
            Err(format!("{} comes from a primary, so it has no titles", zone.apex))
        }
        (Titles::Prefixes, ZoneSource::Titles) => {
            let partition = if rules >= WITH_EXACT_IMPORTS { import(zone, policy)? } else { Partition::of(zone)? };
            zones.iter().try_for_each(|(inner, _)| partition.check_around(&inner.apex))
        }
    })
}

/// Its titles can be larger than those whose sizes [`Policies::assign`](super::Policies::assign) has checked.
fn import(zone: &ZoneFile, policy: &Policy) -> Result<Partition, String> {
    let partition = Import::of(zone).map_err(|errors| errors.join("\n"))?.partition;
    let quota = super::initial_quota(zone).unwrap_or_else(|| Quota::default_for(policy.terms.open_to));
    let sizes = partition.check_sizes(zone, quota.rrsets as usize, quota.bytes());
    sizes.map(|()| partition).map_err(|error| format!("zone {}: {error}", zone.apex))
}

/// The value that `options` give to `titles` in a running zone, if that is their only option.
#[doc(hidden)]
pub fn changed_titles(options: &str) -> Option<Titles> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Only {
        titles: Titles,
    }
    file::parse_toml(options).ok().map(|only: Only| only.titles)
}
