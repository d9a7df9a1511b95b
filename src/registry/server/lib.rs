//! The replica process: it connects the deterministic replica (`torrens_machine::host`) to threads, sockets, RocksDB and the clock.
//!
//! | Module | Contents |
//! |---|---|
//! | [`node`] | Start-up, the main loop, backups and monitoring |
//! | [`peer`] | Authenticated links between replicas |
//! | [`http`] | The owner API, ACME, RDAP and the web page |
//! | `audit` | An auditor that executes the log without any share |
//! | `root` | Offline signing with the root CA's shares |
//! | `successor` | Offline export of the state, and signing with old DNSSEC shares |
//! | [`config`] | Configuration, plan and key files |
#![forbid(unsafe_code)]

#[doc(hidden)]
pub mod audit;
pub mod config;
pub mod http;
#[doc(hidden)]
pub mod internal;
pub mod limits;
pub mod node;
pub use torrens_link::peer;
#[doc(hidden)]
pub mod root;
#[doc(hidden)]
pub mod successor;
