//! Who signs for an owner: a key file, an SSH agent that has the key, or a browser.

use std::path::Path;

use rand_core::OsRng;

use super::keyfile;
use super::passkey::{Passkey, PasskeyError};
use super::ssh_agent::{AgentError, AgentKey};
use crate::input::{self, InputError};
use crate::signing::description::describe;
use torrens_core::crypto::ed25519::PublicKey;
pub use torrens_core::crypto::ed25519::{SecretKey, Signature};
pub use torrens_core::crypto::p256::HardwareKey;
use torrens_core::internal::{OwnerKey, PostQuantumKey};
use torrens_core::text::{layout, without_whitespace};
use torrens_registry::directory::operation::{Operation, SignedOperation};

pub enum Signer {
    File(SecretKey),
    /// A key that cannot be exported: one in an SSH agent, or a post-quantum key from a file.
    Agent(AgentKey),
    Passkey(Passkey),
}

/// A signature, with the further data of a hardware key or a post-quantum key.
pub type Signed = (Signature, Option<HardwareKey>);

#[derive(Debug, thiserror::Error)]
pub enum SignerError {
    #[error(transparent)]
    Agent(#[from] AgentError),
    #[error(transparent)]
    Passkey(#[from] PasskeyError),
}

impl Signer {
    /// Generates an Ed25519 key, and writes it to a new file that only the user can read.
    pub fn create(path: &Path) -> Result<Self, InputError> {
        let key = SecretKey::generate(&mut OsRng);
        keyfile::create(path, &key)?;
        Ok(Self::File(key))
    }

    /// Like [`Self::create`], for a key that signs with both Ed25519 and ML-DSA-65. It needs protocol version 20.
    pub fn create_post_quantum(path: &Path) -> Result<Self, InputError> {
        let key = PostQuantumKey::generate(&mut OsRng);
        keyfile::create_post_quantum(path, &key)?;
        Ok(Self::of(OwnerKey::PostQuantum(key)))
    }

    /// Released programs match this enum exhaustively, so a post-quantum key has no variant of its own.
    pub(crate) fn of(key: OwnerKey) -> Self {
        match key {
            OwnerKey::Ed25519(key) => Self::File(key),
            OwnerKey::PostQuantum(key) => Self::Agent(AgentKey::post_quantum(key)),
        }
    }

    /// From a key file; from the public half of a key that an SSH agent has, as `ssh-keygen` and `ssh-add -L` write it;
    /// or from what `torrens key passkey` wrote.
    pub fn load(path: &Path) -> Result<Self, InputError> {
        Self::from_text(path, &input::read_text(path)?)
    }

    /// Parses text already read from `path`, which may be a pipe.
    pub(crate) fn from_text(path: &Path, text: &str) -> Result<Self, InputError> {
        let trimmed = layout::trim_document(text);
        if let Some(passkey) = Passkey::parse(&without_whitespace(&trimmed)) {
            return Ok(Self::Passkey(passkey));
        }
        match AgentKey::parse(&trimmed) {
            None => keyfile::from_text(path, text).map(Self::of),
            Some(Ok(key)) => Ok(Self::Agent(key)),
            Some(Err(what)) => Err(InputError::new(path, Some(1), what)),
        }
    }

    /// What the key is known by.
    pub fn public(&self) -> PublicKey {
        match self {
            Self::File(key) => key.public(),
            Self::Agent(key) => key.public(),
            Self::Passkey(passkey) => passkey.public(),
        }
    }

    /// Signs what `about` says to its user, who may have to confirm or to touch something first.
    pub fn sign(&self, message: &[u8; 32], about: &str) -> Result<Signed, SignerError> {
        Ok(match self {
            Self::File(key) => (key.sign(message), None),
            Self::Agent(key) => key.sign(message)?,
            Self::Passkey(passkey) => passkey.sign(message, about, ask_to_open)?,
        })
    }
}

/// Tells whoever is at the terminal to go to their browser.
pub fn ask_to_open(url: &str) {
    eprintln!("Confirm in your browser: {url}");
}

/// The operation, signed by all of these; none if there are none.
pub fn sign_by_all(operation: Operation, signers: &[&Signer]) -> Result<Option<SignedOperation>, SignerError> {
    let keys: Vec<PublicKey> = signers.iter().map(|signer| signer.public()).collect();
    let (digest, about) = (operation.digest_to_sign(&keys), describe(&operation, &keys));
    let (mut signatures, mut hardware) = (Vec::new(), Vec::new());
    for (signer, key) in signers.iter().zip(keys) {
        let (signature, known) = signer.sign(&digest.0, &about)?;
        signatures.push((key, signature));
        hardware.extend(known);
    }
    Ok(operation.signed_by(signatures).map(|signed| SignedOperation { hardware, ..signed }))
}
