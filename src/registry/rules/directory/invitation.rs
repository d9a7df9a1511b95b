//! Invitations: codes with which a zone's registry lets others register a name each.
//!
//! A code is the seed of a key pair, and the registry's signature over the public key, the network, the zone and the
//! code's end. The registry makes codes offline. Whoever has one signs the registration with its key, too: so a replica
//! that sees it on its way cannot use it for a name of its own. A used one is remembered until it ends.
//!
//! The registry's signature has two forms, which differ only in their domain. Protocol versions before 15 accept only the
//! first, and forget a used code for good if their time runs ahead. A code of the second form cannot be among those, so it
//! is valid after any `recover-time` proposal.
//!
//! A post-quantum registry key signs with its Ed25519 half alone, so that codes stay short.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::Directory;
use torrens_core::codec;
use torrens_core::constant_time::BASE64URL_NOPAD;
use torrens_core::crypto::digest::{Digest, Domain};
use torrens_core::crypto::ed25519::{PublicKey, SecretKey, Signature};
use torrens_core::internal::OwnerKey;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;

/// What a code begins with.
const PREFIX: &str = "torrens-invitation:";
/// Bytes of a code: more than a seed, a time and a signature have.
const MAX_CODE: usize = 128;
/// Unstable: the row of [`Table::Meta`] with a post-quantum registry key and its Ed25519 half.
#[doc(hidden)]
pub const INVITATION_KEY_ROW: &[u8] = b"invitation-key";

static INVITED: Domain = Domain::new("torrens v1 invitation");
static INVITED_SINCE_15: Domain = Domain::new("torrens v1 invitation since version 15");

/// What a registration has of a code.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Invitation {
    /// Signs the registration beside the owner.
    pub key: PublicKey,
    /// Agreed time after which it is void.
    pub until: Timestamp,
    /// The registry's.
    pub signature: Signature,
}

impl Invitation {
    /// Whether this registry made it for this zone, with [`InvitationCode::new`].
    pub fn is_by(&self, registry: &PublicKey, network: &Digest, zone: &Name) -> bool {
        registry.verify(&invited(&INVITED, network, zone, &self.key, self.until).0, &self.signature)
    }

    /// The same for [`InvitationCode::since_version_15`].
    pub(super) fn is_since_version_15_by(&self, registry: &PublicKey, network: &Digest, zone: &Name) -> bool {
        registry.verify(&invited(&INVITED_SINCE_15, network, zone, &self.key, self.until).0, &self.signature)
    }
}

fn invited(domain: &Domain, network: &Digest, zone: &Name, key: &PublicKey, until: Timestamp) -> Digest {
    domain.hash(&[&network.0, zone.as_wire(), &key.0, &until.0.to_be_bytes()])
}

impl Directory {
    /// Unstable: the Ed25519 key with which `registry` signs invitations, if it is known.
    #[doc(hidden)]
    pub fn invitation_key(&self, registry: &PublicKey) -> Option<PublicKey> {
        let half = self.invitation_key.filter(|(key, _)| key == registry).map(|(_, half)| half);
        if registry.is_post_quantum() { half } else { Some(*registry) }
    }

    /// Unstable: records the Ed25519 half of a post-quantum registry key.
    #[doc(hidden)]
    pub fn set_invitation_key(&mut self, registry: PublicKey, half: PublicKey) -> Row {
        self.invitation_key = Some((registry, half));
        Row::put(Table::Meta, INVITATION_KEY_ROW, codec::encode(&(registry, half)))
    }

    /// Unstable: returns `None` if the row is damaged.
    #[doc(hidden)]
    pub fn load_invitation_key(&mut self, meta: &BTreeMap<Vec<u8>, Vec<u8>>) -> Option<()> {
        let row = meta.get(INVITATION_KEY_ROW).map(|row| codec::decode(row, usize::MAX));
        self.invitation_key = row.transpose().ok()?;
        Some(())
    }
}

/// A code: whoever has it can register.
pub struct InvitationCode {
    key: SecretKey,
    until: Timestamp,
    signature: Signature,
}

impl InvitationCode {
    /// `key`: a fresh one.
    pub fn new(network: &Digest, zone: &Name, until: Timestamp, registry: &SecretKey, key: SecretKey) -> Self {
        let signature = registry.sign(&invited(&INVITED, network, zone, &key.public(), until).0);
        Self { key, until, signature }
    }

    /// Like [`Self::new`], but in the form that requires protocol version 15.
    pub fn since_version_15(
        network: &Digest,
        zone: &Name,
        until: Timestamp,
        registry: &SecretKey,
        key: SecretKey,
    ) -> Self {
        let signature = registry.sign(&invited(&INVITED_SINCE_15, network, zone, &key.public(), until).0);
        Self { key, until, signature }
    }

    /// Unstable: like [`Self::new`] or [`Self::since_version_15`], for either kind of registry key.
    #[doc(hidden)]
    pub fn by_any_key(
        network: &Digest,
        zone: &Name,
        until: Timestamp,
        registry: &OwnerKey,
        key: SecretKey,
        is_version_15: bool,
    ) -> Self {
        let domain = if is_version_15 { &INVITED_SINCE_15 } else { &INVITED };
        let signature = registry.sign_with_ed25519(&invited(domain, network, zone, &key.public(), until).0);
        Self { key, until, signature }
    }

    /// As [`Self::to_text`] writes it.
    pub fn parse(text: &str) -> Option<Self> {
        let bytes = BASE64URL_NOPAD.decode(text.trim().strip_prefix(PREFIX)?)?;
        let (seed, until, signature) = codec::decode::<([u8; 32], Timestamp, Signature)>(&bytes, MAX_CODE).ok()?;
        Some(Self { key: SecretKey::from_seed(&Zeroizing::new(seed)), until, signature })
    }

    /// One word.
    pub fn to_text(&self) -> Zeroizing<String> {
        let bytes = Zeroizing::new(codec::encode(&(*self.key.seed(), self.until, self.signature)));
        Zeroizing::new(PREFIX.to_owned() + &BASE64URL_NOPAD.encode(&bytes))
    }

    /// What the registration says of it, and the key that signs beside the owner's.
    pub fn open(self) -> (Invitation, SecretKey) {
        (Invitation { key: self.key.public(), until: self.until, signature: self.signature }, self.key)
    }
}

impl fmt::Debug for InvitationCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "InvitationCode(until {})", self.until)
    }
}
