//! The state machine's test fixture, and the keys that only the driver needs.

use std::sync::{Arc, OnceLock};

use torrens_core::committee::ReplicaId;
pub use torrens_machine::fixture::*;

use torrens_machine::genesis::Genesis;
use torrens_order::OrderPublic;
use torrens_registry::signing::policy::Policy;

use crate::heads::{HeadKeys, ThresholdKey};
use crate::limits::HEAD_INTERVAL_MS;

pub fn head_keys(fixture: &Fixture, id: ReplicaId) -> HeadKeys {
    let signing = Box::new(ThresholdKey { public: fixture.genesis.heads.clone(), secret: fixture.head_secret(id) });
    HeadKeys { signing, interval_ms: HEAD_INTERVAL_MS }
}

/// A cluster that was founded with protocol version 14.
pub fn version_14_fixture() -> &'static Fixture {
    static FIXTURE: OnceLock<Fixture> = OnceLock::new();
    FIXTURE.get_or_init(|| {
        let zone = "$ORIGIN names.example.\n$TTL 300\n@ SOA ns host 7 3600 600 86400 60\n@ NS ns\nns A 192.0.2.3\n";
        let mut fixture = deal(&[(zone, Policy::default())]);
        let genesis = Genesis { rules: 14, ..Genesis::clone(&fixture.genesis) };
        let Genesis { committee, identities, coin, .. } = genesis.clone();
        fixture.public = Arc::new(OrderPublic::new(committee, genesis.network(), 0, identities, coin).unwrap());
        fixture.genesis = Arc::new(genesis);
        fixture
    })
}
