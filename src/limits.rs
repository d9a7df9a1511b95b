//! The limits of all crates. `docs/reference/limits.md` lists those that users meet.

#[cfg(feature = "server")]
#[path = "compat/limits.rs"]
mod deprecated;

#[cfg(feature = "server")]
pub use self::deprecated::*;
pub use torrens_agent::limits::*;
#[cfg(feature = "server")]
pub use torrens_server::limits::*;

/// RRsets of each zone that founders see in their terminal, besides KEY records. The plan file has the others.
#[cfg(feature = "server")]
pub(crate) const MAX_REVIEWED_RRSETS: usize = 200;
/// Changed records that an edit lists at a terminal. Redirected and JSON output have all of them.
pub(crate) const MAX_TERMINAL_LINES: usize = 200;
/// Pages of certificates that `retire-root` lists.
#[cfg(feature = "server")]
pub(crate) const MAX_ROOT_USAGE_PAGES: usize = 20;
/// How long a finished command waits for its threads. Only one that is blocked, as in a host lookup, uses this up.
pub(crate) const WORKERS_STOP_TIMEOUT: std::time::Duration = std::time::Duration::from_millis(250);

/// How long a command waits for the usage of a root.
pub(crate) const ROOT_USAGE_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(3);

/// Characters of a key's label in `torrens ui`.
pub(crate) const MAX_UI_LABEL: usize = 60;

/// Files that `key lookup --remember` keeps for one name and purpose.
pub(crate) const MAX_REMEMBERED_KEYS: usize = 10_000;

/// Grants of one kind that a text report lists. The JSON output has all of them.
pub(crate) const MAX_LISTED_GRANTS: usize = 50;

/// Name servers of one zone that `torrens status` queries, and addresses of each.
pub(crate) const MAX_OBSERVED_SERVERS: usize = 64;
pub(crate) const MAX_OBSERVED_ADDRESSES: usize = 8;
/// Length of a chain of servers, each named by the one before, that it follows.
pub(crate) const MAX_OBSERVED_HOPS: usize = 4;
/// Zones whose parents it queries at once.
pub(crate) const CONCURRENT_DELEGATIONS: usize = 4;
/// How long it waits for the addresses of a name server.
pub(crate) const HOST_LOOKUP_TIMEOUT: std::time::Duration = std::time::Duration::from_secs(5);
