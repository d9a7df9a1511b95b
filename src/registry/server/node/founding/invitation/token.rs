//! The text form of an invitation.

use std::net::IpAddr;

use rand_core::{OsRng, RngCore};
use serde::{Deserialize, Serialize};
use zeroize::{ZeroizeOnDrop, Zeroizing};

use crate::limits::MAX_CARD;
use torrens_core::codec;
use torrens_core::constant_time::{self, BASE64URL_NOPAD};
use torrens_core::crypto::digest::hash;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::governance::member::check_address;

const CHECKSUM_BYTES: usize = 4;

/// The bearer secret that claims one seat.
#[derive(Clone, Serialize, Deserialize, ZeroizeOnDrop)]
pub(super) struct Secret([u8; 16]);

impl Secret {
    pub fn generate() -> Self {
        let mut secret = Self([0; 16]);
        OsRng.fill_bytes(&mut secret.0);
        secret
    }
}

impl PartialEq for Secret {
    fn eq(&self, other: &Self) -> bool {
        constant_time::equal(&self.0, &other.0)
    }
}

/// Lets one machine claim one seat in a new cluster.
#[derive(Serialize, Deserialize)]
pub struct Invitation {
    /// The inviter's API address, as `host:port`.
    pub address: String,
    /// Used if the host name does not resolve, as when it is in the new cluster's zone.
    pub ip: IpAddr,
    /// The inviter's link key.
    pub inviter: PublicKey,
    pub(super) secret: Secret,
}

impl Invitation {
    pub const PREFIX: &str = "torrens-join:";

    pub fn parse(text: &str) -> Option<Self> {
        let bytes = BASE64URL_NOPAD.decode(text.strip_prefix(Self::PREFIX)?)?;
        let (body, sum) = bytes.split_last_chunk::<CHECKSUM_BYTES>()?;
        let invitation: Self = codec::decode(body, MAX_CARD).ok()?;
        (constant_time::equal(sum, &checksum(body)) && check_address(&invitation.address).is_ok()).then_some(invitation)
    }

    pub fn to_text(&self) -> Zeroizing<String> {
        let body = Zeroizing::new(codec::encode(self));
        let bytes = Zeroizing::new([&body[..], &checksum(&body)].concat());
        Zeroizing::new([Self::PREFIX, BASE64URL_NOPAD.encode(&bytes).as_str()].concat())
    }
}

fn checksum(body: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let digest = hash("torrens v1 founding invitation", &[body]);
    std::array::from_fn(|index| digest.0[index])
}
