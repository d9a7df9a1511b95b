//! Keys that owners publish for SSH, signatures and TLS.
//!
//! | Purpose | Records for `NAME` |
//! |---|---|
//! | `ssh-user` | `_ssh-user.NAME TXT "TYPE BASE64"` |
//! | `ssh-host` | `NAME SSHFP` (RFC 4255), and `_ssh-host.NAME TXT "TYPE BASE64"` because SSHFP has only a digest |
//! | `signing` | `_signing.NAME TXT "TYPE BASE64"` |
//! | `tls` | `_PORT._tcp.NAME TLSA` (RFC 6698) |
//!
//! These keys grant access, so both a lookup and a change that can remove one need a quorum.

pub(crate) mod choice;
pub(crate) mod endorsed;
pub(crate) mod file;
pub(crate) mod lookup;
pub(crate) mod pin;
pub(crate) mod record;
pub(crate) mod ssh;
