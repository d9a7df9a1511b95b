//! Recreates a lost passkey file from the authenticator.
//!
//! An authenticator reveals a public key only when it creates it. But few keys fit an ECDSA signature, and they can be
//! computed from it. A second signature selects the right one.

use p256::ecdsa::{RecoveryId, Signature, VerifyingKey};
use sha2::{Digest as _, Sha256};

use super::{Asserted, Passkey, PasskeyError, Scope, get_assertion, random_challenge, raw};
use torrens_core::crypto::p256::Point;

impl Passkey {
    /// Finds a passkey that [`Self::make`] created. The user confirms twice; `tell` gets the address of each page.
    pub fn recover(tell: impl FnMut(&str)) -> Result<Self, PasskeyError> {
        recover(Scope::ReservedPorts, tell)
    }

    /// Unstable: like [`Self::recover`], for a passkey of `localhost`, as earlier releases create it.
    #[doc(hidden)]
    pub fn recover_for_any_port(tell: impl FnMut(&str)) -> Result<Self, PasskeyError> {
        recover(Scope::AnyPort, tell)
    }
}

fn recover(scope: Scope, mut tell: impl FnMut(&str)) -> Result<Passkey, PasskeyError> {
    let about =
        |step: u8| format!("Recover a passkey file, step {step} of 2\nThis signs a random number and changes no name.");
    let first = get_assertion(scope, &[], &random_challenge(), &about(1), &mut tell)?;
    let challenge = random_challenge();
    let second = get_assertion(scope, &first.credential, &challenge, &about(2), &mut tell)?;
    let key = candidates(&first).into_iter().find(|key| second.verify(*key, &challenge).is_some());
    Ok(Passkey { key: key.ok_or(PasskeyError::BadAnswer)?, credential: first.credential, scope })
}

/// The public keys under which the assertion is valid.
fn candidates(asserted: &Asserted) -> Vec<Point> {
    let signature = raw(&asserted.signature).and_then(|bytes| Signature::from_slice(&bytes).ok());
    let digest =
        Sha256::digest([&asserted.authenticator_data[..], &Sha256::digest(&asserted.client_data)[..]].concat());
    let candidate = |id| {
        let key = VerifyingKey::recover_from_prehash(&digest, signature.as_ref()?, RecoveryId::from_byte(id)?).ok()?;
        Point::from_sec1(key.to_sec1_point(false).as_bytes())
    };
    (0..=RecoveryId::MAX).filter_map(candidate).collect()
}
