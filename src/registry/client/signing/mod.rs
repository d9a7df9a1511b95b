//! Signs operations with an owner's key file, SSH agent or passkey.

pub(crate) mod description;
pub mod keyfile;
pub mod passkey;
pub mod signer;
pub mod ssh_agent;
