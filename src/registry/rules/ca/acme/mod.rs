//! The replicated part of ACME (RFC 8555): who signed a request, what it orders, and whether the account is authorized.
//! Free of I/O. The endpoints are in `http::acme`.
//!
//! # No state for unauthorized clients
//!
//! An account is identified by its key, which its URL contains ([`Account`]). An order's URL contains its names
//! ([`Order`]), and an authorization's URL contains a name with its order's expiry time and number ([`Authorization`]).
//! Any replica can therefore continue an exchange that another began, and creating a million accounts or orders stores
//! nothing.
//!
//! These requests go through consensus exactly as the client signed them. Every replica verifies them, so a Byzantine
//! replica cannot cause an action that no client requested, with the one exception that [`deactivation`] describes.
//!
//! | Request | RFC 8555 | Requires | Stores |
//! |---|---|---|---|
//! | challenge response ([`ChallengeResponse`]) | §7.5.1 | a record in the title | an authorization, for under an hour |
//! | finalization ([`Finalization`]) | §7.4 | the owner's authorization, or completed challenges | a certificate |
//! | revocation ([`Revocation`]) | §7.6 | the ordering account or the certificate's key | a CRL entry |
//! | key change ([`KeyChange`]) | §7.3.5 | a valid certificate that the account ordered | the key, permanently |
//! | deactivation | §7.3.6, §7.5.2 | an account that is authorized for some name | a permanent mark for an account; one for under an hour for an authorization |
//!
//! Replicated state is public, so contacts are not part of it. The replica that receives them keeps them.
//!
//! # Validation reads only replicated state
//!
//! When it executes a request, each replica looks up the owner's records in its own state. There is no network path to
//! hijack and no resolver to spoof. An account can be authorized for a name in two ways:
//!
//! - The owner lists the account in a persistent record ([`consent`], dns-persist-01). Standard clients find their
//!   authorizations already valid and skip the challenge.
//! - The client publishes a record for each order, using a tool that may change the owner's records ([`authorization`],
//!   dns-01 and dns-account-01).
//!
//! http-01 and tls-alpn-01 are not offered. Replicas would have to connect to the name's addresses and agree on the
//! result. Each has a different view of the network, an on-path attacker could obtain certificates, and n connections
//! per unauthenticated request would amplify denial-of-service attacks.
//!
//! `docs/reference/rfcs.md` lists the deviations from RFC 8555.
//!
//! The order's URL also contains the certificate's profile (draft-ietf-acme-profiles). The order's names are checked
//! against the CSR, but the CSR has no profile. An attacker who impersonates a replica can therefore make a client
//! request another one.
//!
//! Before protocol version 12 there are no challenges or key changes. An unauthorized order is refused, and the error
//! gives the command that the owner must run.

pub mod account;
pub mod authorization;
#[doc(hidden)]
pub mod certificate_id;
pub mod consent;
#[doc(hidden)]
pub mod deactivation;
mod json;
mod jws;
pub mod key_change;
pub mod order;
pub mod request;
pub mod revocation;

pub use account::Account;
pub use authorization::{Authorization, Challenge, ChallengeResponse};
pub use key_change::KeyChange;
pub use order::Order;
pub use request::{Finalization, NotFinalized, NotSigned, SignedRequest};
pub use revocation::Revocation;
