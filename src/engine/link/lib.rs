//! Authenticated links between replicas, and the sockets and TLS configuration that clients and servers share.
//!
//! | Module | Contents |
//! |---|---|
//! | [`peer`] | The mesh of links between the replicas of a cluster |
//! | [`connect`] | Host name lookups, and the addresses to try when they fail |
//! | [`tls`] | TLS 1.3 with pinned Ed25519 keys |
//! | [`net`], [`listen`] | Listening sockets and their addresses |
//! | [`mod@file`] | Atomic replacement of files |
#![forbid(unsafe_code)]

pub mod connect;
pub mod file;
#[doc(hidden)]
pub mod internal;
#[doc(hidden)]
pub mod limits;
pub mod listen;
pub mod net;
pub mod peer;
pub mod tls;
