//! The proposals for reverse zones whose titles are prefixes ([`crate::directory::prefixes`]).

use serde::{Deserialize, Serialize};

use super::{Describe, Subject};
use crate::directory::Directory;
use crate::directory::rules::WITH_ADDRESS_SETS;
use crate::limits::MAX_CONSTRAINED_ZONES;
use torrens_zone::internal::AddressSet;
use torrens_zone::name::Name;
use torrens_zone::prefix::{Prefix, Titles};

/// Switches a zone's option `titles`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TitlesChange {
    pub zone: Name,
    pub titles: Titles,
}

/// Replaces the ranges in which owners can get certificates for their addresses.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CertifiedAddresses {
    /// In ascending order.
    pub ranges: Vec<Prefix>,
}

impl Describe for TitlesChange {
    fn subject(&self) -> Subject {
        Subject::of_zone("titles", &self.zone)
    }

    fn summary(&self) -> String {
        format!("make the titles of {} {}", self.zone, self.titles)
    }
}

impl Describe for CertifiedAddresses {
    fn subject(&self) -> Subject {
        Subject::of_cluster("certified-addresses")
    }

    fn summary(&self) -> String {
        match self.ranges.len() {
            0 => "stop issuing certificates for addresses".into(),
            _ => "issue certificates for the addresses in these ranges, and no others".into(),
        }
    }

    fn details(&self) -> Vec<String> {
        self.ranges.iter().map(Prefix::to_string).collect()
    }
}

impl CertifiedAddresses {
    /// Unstable: the same addresses, with each range that consists of several zones replaced by theirs.
    #[doc(hidden)]
    #[must_use]
    pub fn by_zone(&self, directory: &Directory, rules: u16) -> Self {
        if rules < WITH_ADDRESS_SETS || self.ranges.len() > MAX_CONSTRAINED_ZONES {
            return self.clone();
        }
        let mut spaces: Vec<Prefix> = directory.prefix_zones().map(|(_, space, _)| space).collect();
        spaces.sort_unstable();
        spaces.dedup_by(|inner, outer| outer.contains(*inner));
        let parts = |range: &Prefix| {
            let inside: Vec<Prefix> = spaces.iter().copied().filter(|space| range.contains(*space)).collect();
            if AddressSet::from_iter(&inside).contains(*range) { inside } else { vec![*range] }
        };
        Self { ranges: self.ranges.iter().flat_map(parts).collect() }
    }

    pub fn check(&self, directory: &Directory) -> Result<(), String> {
        let ranges = &self.ranges;
        if ranges.len() > MAX_CONSTRAINED_ZONES {
            return Err(format!(
                "{} ranges exceed the limit of {MAX_CONSTRAINED_ZONES}: use shorter prefixes",
                ranges.len()
            ));
        }
        if let Some([a, b]) = ranges.windows(2).find(|pair| pair[0] > pair[1] || pair[0].overlaps(pair[1])) {
            return Err(format!("the ranges {a} and {b} overlap, or are not in ascending order"));
        }
        let is_served = |range: &&Prefix| directory.prefix_zones().any(|(_, space, _)| space.contains(**range));
        match ranges.iter().find(|range| !is_served(range)) {
            Some(range) => Err(format!("{range} is not inside one zone whose policy has `titles = \"prefixes\"`")),
            None => Ok(()),
        }
    }
}
