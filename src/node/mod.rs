//! The shell: the one place with threads, tasks, sockets, a disk and a clock.
//!
//! | thread or task | does | talks through |
//! |---|---|---|
//! | core (one OS thread) | owns [`Replica`](crate::replica::Replica) and the store: input → effects → disk, links, views | bounded channel in |
//! | certificate (OS threads, one at a time) | this replica's share of a certificate's signature | the core, which starts it |
//! | links (tokio) | one task a link and direction | bounded queues, [`crate::peer`] |
//! | DNS workers (OS threads) | UDP, one socket each | the published view |
//! | DNS streams (tokio, of their own) | TCP, TLS, HTTPS, QUIC | the published view |
//! | state, blocks (OS threads) | read kept copies and old blocks for peers that ask, in turn | short queues in, links out |
//! | HTTP (tokio) | the API | the published view and snapshot, admission |
//! | service manager (tokio) | tells whoever started the replica how it goes | the API, the core's steps |
//!
//! The core is the only writer. Readers see a [`View`](crate::store::view::View) and a
//! [`Snapshot`](crate::replica::machine::Snapshot), both immutable, exchanged whole.

mod acme;
mod api;
pub mod backup;
mod block_service;
pub mod ceremony;
pub(crate) mod clock;
mod cookie_secrets;
mod core;
mod descriptors;
mod explorer;
mod health;
mod jobs;
pub mod join;
#[cfg(debug_assertions)]
pub mod liar;
mod listeners;
mod live;
mod metrics;
mod monitor;
pub mod pace;
pub mod passphrase;
mod primaries;
mod privileges;
mod receipts;
mod requests;
pub mod run;
mod scrub;
mod secondaries;
mod service_manager;
mod state_service;
mod taken_in;
pub mod takeover;
mod time_stamps;
pub mod together;
mod transports;
mod turns;
mod updates;
