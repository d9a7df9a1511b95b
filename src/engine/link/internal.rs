//! Items that only other crates of this workspace use. They are unstable: any release may change them.

pub mod batched_write;
pub mod client_state;
pub mod durable;
pub mod link_proof;

pub use crate::peer::proof::MemberProofs;
pub use crate::tls::provider as tls_provider;
