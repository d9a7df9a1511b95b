//! The replica's runtime (the *shell*): threads, tasks, sockets, disk and clock around the I/O-free core.
//!
//! | Thread or task | Responsibility | Communicates through |
//! |---|---|---|
//! | core (one OS thread) | owns the replica and the store: input → effects → disk, links, views | a bounded input channel |
//! | scrub, adopt (OS threads) | look for damage on the disk; load a synced state | the core, which starts them |
//! | certificate (OS threads, one at a time) | computes this replica's share of a certificate signature | the core, which starts it |
//! | links (tokio) | one task per peer link and direction | bounded queues, [`crate::peer`] |
//! | DNS workers (OS threads) | UDP, one socket each | the published view |
//! | DNS streams (separate tokio runtime) | TCP, TLS, HTTPS, QUIC | the published view |
//! | state, blocks (OS threads) | serve state sync and old blocks to peers, round-robin | short input queues, peer links |
//! | divergence (OS thread) | compares the stored history with the peers' | the database, peer links |
//! | HTTP (tokio) | the API | the published view and snapshot, admission |
//! | membership (tokio) | follows the peers, their addresses and their link keys | the published snapshot, the core's proofs, peers' announcements and APIs |
//! | member status (tokio) | logs epoch changes and lock-outs, and erases superseded founding shares | the published snapshot, the proven configuration |
//! | TLS renewal (tokio) | orders the replica's own certificates | the published snapshot, admission |
//! | service manager (tokio) | reports readiness and status to the service manager | the API, the core's progress |
//!
//! The core is the only writer. Readers see a [`View`](torrens_zone::view::View) and a
//! [`Snapshot`](torrens_machine::machine::Snapshot). Both are immutable and are replaced atomically.
//!
//! | Folder | Subject |
//! |---|---|
//! | `process` | Start-up and shutdown, the core thread, sockets, privileges and the service manager |
//! | `api` | What the HTTP API reads and submits |
//! | `dns` | Stream transports, primaries, secondaries, dynamic updates and DNSSEC keys |
//! | `ca` | ACME, CA certificates, time stamps and the replica's own TLS certificates |
//! | `founding` | The key ceremony |
//! | `members` | The current membership, newcomers and lock-outs |
//! | `divergence` | Detects that the replica's history conflicts with its peers' |
//! | `monitor` | Health and metrics |
//! | `maintenance` | Backups, and carrying settings over |
//! | `compat` | Support for earlier releases |

pub(crate) mod api;
mod ca;
mod compat;
pub(crate) mod divergence;
mod dns;
pub(crate) mod founding;
pub(crate) mod maintenance;
pub(crate) mod members;
pub(crate) mod monitor;
pub(crate) mod process;

pub use self::compat::paths::*;
