//! The part of `replica.toml` that is about primaries: registries' own servers, from which zones come.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use toml::Spanned;

use super::secondaries::name;
use crate::limits::MAX_PRIMARIES;
use torrens_client::files::file::Fault;
use torrens_zone::name::Name;

/// Where a zone is transferred from, and the key that signs it: one that no other replica has.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Primary {
    pub zone: Name,
    pub address: SocketAddr,
    pub key: Name,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WrittenPrimary {
    zone: String,
    address: SocketAddr,
    key: String,
}

/// What is meant; what is wrong, and where. `has_keys`: the file with the keys is named.
pub(super) fn meant(written: Vec<Spanned<WrittenPrimary>>, has_keys: bool) -> Result<Vec<Primary>, Fault> {
    let mut primaries: Vec<Primary> = Vec::new();
    for entry in written {
        let span = entry.span();
        let wrong = |what: String| (span.clone(), what);
        let WrittenPrimary { zone, address, key } = entry.into_inner();
        if !has_keys {
            return Err(wrong(format!("key `{key}` requires a key file: set `tsig_keys` under [dns]")));
        }
        let (zone, key) = (name(&zone).map_err(wrong)?, name(&key).map_err(wrong)?);
        if primaries.iter().any(|primary| primary.zone == zone) {
            return Err(wrong(format!("zone {zone} has more than one [[primary]] entry")));
        }
        if primaries.len() == MAX_PRIMARIES {
            return Err(wrong(format!("at most {MAX_PRIMARIES} [[primary]] entries are allowed")));
        }
        primaries.push(Primary { zone, address, key });
    }
    Ok(primaries)
}

impl From<&Primary> for WrittenPrimary {
    fn from(Primary { zone, address, key }: &Primary) -> Self {
        Self { zone: zone.to_string(), address: *address, key: key.to_string() }
    }
}
