//! The state machine's test fixture, and the keys that only the driver needs.

use torrens_core::committee::ReplicaId;
pub use torrens_machine::fixture::*;

use crate::heads::{HeadKeys, ThresholdKey};
use crate::limits::HEAD_INTERVAL_MS;

pub fn head_keys(fixture: &Fixture, id: ReplicaId) -> HeadKeys {
    let signing = Box::new(ThresholdKey { public: fixture.genesis.heads.clone(), secret: fixture.head_secret(id) });
    HeadKeys { signing, interval_ms: HEAD_INTERVAL_MS }
}
