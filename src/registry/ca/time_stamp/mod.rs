//! Time-stamps: the CA's signed statement that a document existed at a given time. Free of I/O.
//!
//! The protocol is RFC 3161, with CMS (RFC 5652) and RFC 5816 (the signer's certificate is identified by its SHA-256
//! hash). Issuance has three steps:
//!
//! 1. A client sends a document's digest ([`Query`]) to any replica, which submits it to consensus ([`Request`]).
//! 2. [`token`] builds the bytes to sign from replicated state, and [`lint`] checks them. Only the linter can create a
//!    [`Signable`], and only a [`Signable`] can open a signing task.
//! 3. The same data and the combined threshold signature form the token, which the client receives in a [`response`].
//!
//! # Token contents
//!
//! `serialNumber` is the query's position among all ordered operations. `genTime` is the consensus time of a later
//! commit, to which no correct replica contributed a timestamp before it had the query; `replica::time_stamps` gives
//! the argument. The document therefore existed at that time by a correct replica's clock, even if an attacker controls
//! f replicas and the network. `accuracy` bounds the error of such a clock. `ordering` is true: a later position has a
//! later time, by at least one microsecond.
//!
//! # One key for certificates and time-stamps
//!
//! RFC 3161 §2.3 requires a dedicated key and a certificate restricted to time-stamping. A second threshold key would
//! need another key ceremony, which running clusters cannot hold, and the same replicas would control it. The CA key
//! therefore signs both, and [`certificate`] is an end-entity certificate for that key. This is safe because the signed
//! structures cannot be confused:
//!
//! - Certificates and CRLs are signed as a SEQUENCE, which starts with byte 0x30. For a time-stamp, the signed
//!   attributes are signed as a SET OF (RFC 5652 §5.4), which starts with 0x31.
//! - CMS can also sign content without attributes, so a certificate holder could present a TBSCertificate as time-stamp
//!   content. But a TBSCertificate starts with `[0]`, a TBSCertList with an INTEGER and a SEQUENCE, and a TSTInfo with
//!   an INTEGER and an OBJECT IDENTIFIER. No verifier can parse one as another.
//! - A critical extension restricts the certificate to time-stamping, and it is not a CA certificate.
//!
//! # Deviations
//!
//! - The certificate is derived from the CA certificate and has the same validity, so a verifier needs one file that
//!   never changes. It has no revocation information, because compromising its key also compromises the CA.
//! - `policy` is `anyPolicy`: this specification is the only statement of what a time-stamp guarantees.
//! - §2.4.2: `tsa` is omitted, as OpenSSL does. The signed attributes identify the signer's certificate.
//! - SHA-1 and older hash algorithms are refused (`badAlg`).

pub mod certificate;
pub mod lint;
pub mod query;
pub mod reply;
pub mod response;
pub mod token;

#[cfg(test)]
mod tests;

pub use lint::Signable;
pub use query::{Content, Query, Request};
pub use response::Failure;
pub use token::Facts;
