//! An operation that several people sign, each on a machine of their own.

use std::fmt;

use data_encoding::BASE64URL_NOPAD;
use serde::{Deserialize, Serialize};

use super::Error;
use crate::internal::describe;
use crate::limits::MAX_OPERATION;
use crate::signer::{Signer, SignerError};
use crate::{Client, Confirmed};
use torrens_core::codec;
use torrens_core::crypto::ed25519::{PublicKey, Signature};
use torrens_core::crypto::p256::HardwareKey;
use torrens_registry::directory::operation::{Operation, SignedOperation};

const PREFIX: &str = "torrens-operation:";

/// An operation with the signatures that it has so far. Its text form is what `torrens title sign` takes.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Draft {
    operation: Operation,
    signers: Vec<(PublicKey, Option<Signature>)>,
    hardware: Vec<HardwareKey>,
}

impl Draft {
    pub(super) fn new(operation: Operation, signers: impl IntoIterator<Item = PublicKey>) -> Self {
        let signers = signers.into_iter().map(|signer| (signer, None)).collect();
        Self { operation, signers, hardware: Vec::new() }
    }

    /// As [`fmt::Display`] writes it.
    pub fn parse(text: &str) -> Option<Self> {
        let bytes = BASE64URL_NOPAD.decode(text.trim().strip_prefix(PREFIX)?.as_bytes()).ok()?;
        codec::decode(&bytes, 2 * MAX_OPERATION).ok()
    }

    pub fn operation(&self) -> &Operation {
        &self.operation
    }

    pub fn signers(&self) -> Vec<PublicKey> {
        self.signers.iter().map(|(signer, _)| *signer).collect()
    }

    /// The keys that have yet to sign.
    pub fn missing(&self) -> Vec<PublicKey> {
        self.signers.iter().filter(|(_, signature)| signature.is_none()).map(|(signer, _)| *signer).collect()
    }

    /// Adds the signature of this key. Returns false if it is not among the signers.
    pub fn sign(&mut self, key: &Signer) -> Result<bool, SignerError> {
        let (signers, public, about) = (self.signers(), key.public(), self.describe());
        let Some((_, place)) = self.signers.iter_mut().find(|(signer, _)| *signer == public) else { return Ok(false) };
        let (signature, hardware) = key.sign(&self.operation.digest_to_sign(&signers).0, &about)?;
        *place = Some(signature);
        self.hardware.retain(|known| known.identity() != public);
        self.hardware.extend(hardware);
        Ok(true)
    }

    /// Submits the operation once everybody has signed, and waits until its result is served.
    pub async fn submit(&self, client: &Client) -> Result<Confirmed, Error> {
        let signed = self.complete().ok_or_else(|| Error::MissingSignatures(self.missing()))?;
        client.submit_signed(&signed, false).await?.accepted().cloned().map_err(Error::Refused)
    }

    /// The operation for [`Client::submit`], once everybody has signed.
    pub fn complete(&self) -> Option<SignedOperation> {
        let signatures = self.signers.iter().map(|(signer, signature)| Some((*signer, (*signature)?)));
        let signed = self.operation.clone().signed_by(signatures.collect::<Option<_>>()?)?;
        Some(signed.with_hardware(self.hardware.clone()))
    }

    /// What a signer approves, for people.
    pub fn describe(&self) -> String {
        describe(&self.operation, &self.signers())
    }
}

impl fmt::Display for Draft {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{PREFIX}{}", BASE64URL_NOPAD.encode(&codec::encode(self)))
    }
}
