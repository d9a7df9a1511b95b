//! Limits of the installer, the relay and the forwarder.

use std::time::Duration;

/// How long a restarted resolver may take to validate a zone.
pub(super) const SELF_TEST_TIMEOUT: Duration = Duration::from_secs(20);
pub(super) const SELF_TEST_PAUSE: Duration = Duration::from_millis(250);
/// How long to wait for one DNS response.
pub(super) const QUERY_TIMEOUT: Duration = Duration::from_secs(2);
/// How long a restarted resolver may take to answer a held query. This is glibc's default timeout.
pub(super) const HELD_QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// Datagrams, and as many connections, that the relay serves at once. Also the queries held during a restart.
pub(super) const MAX_RELAYED: usize = 256;
/// Datagrams that the forwarder serves at once. Unbound has at most 1,024 lookups, and repeats each a few times.
pub(super) const MAX_FORWARDED: usize = 8192;
pub(super) const FORWARD_PAUSE: Duration = Duration::from_millis(100);
/// How long the forwarder uses the routing domains that it has read from systemd-resolved.
pub(super) const ROUTES_LIFETIME: Duration = Duration::from_secs(1);
/// How often the relay asks while a zone changes so fast that no two replicas agree.
pub(super) const RELAY_ATTEMPTS: usize = 3;
/// After more than f replicas were silent, the relay waits only `OUTAGE_WAIT` for a further response, for this long.
pub(super) const OUTAGE_MEMORY: Duration = Duration::from_secs(15);
pub(super) const OUTAGE_WAIT: Duration = Duration::from_millis(150);
pub(super) const RELAY_IDLE_TIMEOUT: Duration = Duration::from_secs(30);
/// Search domains that resolv.conf takes from the network.
pub(super) const MAX_SEARCH_DOMAINS: usize = 32;
/// Different search domains between two boots. Unbound keeps a block for each of them and each zone.
pub(super) const MAX_BLOCKED_DOMAINS: usize = 256;
/// systemd-resolved erases all domains of an interface that is given more than this.
pub(super) const MAX_LINK_DOMAINS: usize = 256;
/// Bytes of a DNS message over UDP. Replicas send at most 1,232.
pub(super) const MAX_DATAGRAM: usize = 4096;
