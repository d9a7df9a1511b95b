//! The next operation on a title.

use std::time::{SystemTime, UNIX_EPOCH};

use crate::Client;
use crate::limits;
use torrens_core::crypto::digest::Digest;
use torrens_core::time::Timestamp;
use torrens_registry::directory::operation::{Action, Operation};
use torrens_zone::name::Name;

impl Client {
    /// An operation on a title, to be signed. `place`: its sequence number and the digest of the one before it.
    /// `agreed_time`: when that was read.
    pub fn operation(
        &self,
        zone: &Name,
        title: &Name,
        place: (u64, Digest),
        agreed_time: Timestamp,
        action: Action,
    ) -> Operation {
        let now = agreed_time.max(local_time());
        Operation {
            network: self.cluster.network,
            zone: zone.clone(),
            title: title.clone(),
            sequence: place.0,
            previous: place.1,
            valid_until: Timestamp(now.0.saturating_add(limits::OPERATION_VALIDITY_MS)),
            action,
        }
    }
}

pub fn local_time() -> Timestamp {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    Timestamp(u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX))
}
