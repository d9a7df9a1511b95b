//! Process-wide counters of the requests that each limit has rejected.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

macro_rules! limits {
    ($($variant:ident $label:literal,)+) => {
        /// A local limit. `docs/reference/metrics.md` describes each one.
        #[derive(Clone, Copy, PartialEq, Eq, Debug)]
        pub enum Limit { $($variant,)+ }

        /// Metric label values, indexed by [`Limit`].
        const LABELS: &[&str] = &[$($label,)+];
    };
}

limits! {
    DnsResponseRate "dns_response_rate",
    DnsConnections "dns_connections",
    UpdateQueue "update_queue",
    UpdateRate "update_rate",
    UpdatesInFlight "updates_in_flight",
    HttpConnections "http_connections",
    TlsHandshakeRate "tls_handshake_rate",
    SubmissionRate "submission_rate",
    ReadRate "read_rate",
    RdapRate "rdap_rate",
    AcmeRequestRate "acme_request_rate",
    AcmeReadRate "acme_read_rate",
    TimestampRate "timestamp_rate",
    TimestampQueue "timestamp_queue",
    HistoryQueue "history_queue",
    OwnerLookupQueue "owner_lookup_queue",
    CoreQueue "core_queue",
    OperationPool "operation_pool",
    ZoneGrowth "zone_growth",
    PeerBlockQueue "peer_block_queue",
    PeerStateQueue "peer_state_queue",
    PeerBudget "peer_budget",
    LogRate "log_rate",
}

/// Threads count in separate cache lines so that UDP workers do not contend during a flood.
#[repr(align(128))]
struct Shard([AtomicU64; LABELS.len()]);

static SHARDS: [Shard; 32] = [const { Shard([const { AtomicU64::new(0) }; LABELS.len()]) }; 32];
static NEXT_SHARD: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    static SHARD: &'static Shard = &SHARDS[NEXT_SHARD.fetch_add(1, Ordering::Relaxed) % SHARDS.len()];
}

impl Limit {
    pub fn count_rejection(self) {
        SHARD.with(|shard| shard.0[self as usize].fetch_add(1, Ordering::Relaxed));
    }
}

/// Each limit's label and its rejections since the process started.
pub fn rejections() -> impl Iterator<Item = (&'static str, u64)> {
    let total = |index: usize| SHARDS.iter().map(|shard| shard.0[index].load(Ordering::Relaxed)).sum::<u64>();
    LABELS.iter().enumerate().map(move |(index, &label)| (label, total(index)))
}
