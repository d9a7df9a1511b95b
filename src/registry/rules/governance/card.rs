//! What a member tells the others about itself, in one line of text: `torrens-member:` and the base64url of its bytes.
//!
//! The card is signed by both of its Ed25519 keys: nobody puts another's key on its own card. What makes it somebody's
//! is that its fingerprint was compared, as on the telephone.

use std::fmt;
use std::net::SocketAddr;

use data_encoding::BASE64URL_NOPAD;
use rand_core::CryptoRngCore;
use serde::{Deserialize, Serialize};

use crate::limits::{MAX_CARD, MAX_HOST_NAME, MAX_NAME_DIGITS, MAX_OPERATOR_NAME};
use torrens_core::codec;
use torrens_core::crypto::dealing::{TransportKey, TransportSecret};
pub use torrens_core::crypto::digest::fingerprint;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::ed25519::{PublicKey, SecretKey, Signature};
use torrens_core::internal::{Fingerprint, MemberSecret};

const PREFIX: &str = "torrens-member:";
const VERSION: u8 = 1;
/// The version of a card that ends with its member's post-quantum identity, and a signature on that.
const POST_QUANTUM_VERSION: u8 = 2;

/// What a member says of itself.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Facts {
    /// Who runs the replica, as people know them.
    pub name: String,
    /// Where the replica answers questions.
    pub dns: SocketAddr,
    /// `host:port` of its API and page.
    pub http: String,
    /// `host:port` for the other replicas.
    pub peers: String,
}

/// A member as the others know it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Card {
    pub facts: Facts,
    /// Signs blocks, and in the ceremony everything.
    pub identity: PublicKey,
    /// Shows who it is on links.
    pub link: PublicKey,
    /// What its shares are encrypted to.
    pub transport: TransportKey,
    member_key: Option<(PublicKey, Signature)>,
    signatures: [Signature; 2],
}

/// A card as bytes.
#[derive(Serialize, Deserialize)]
struct Written {
    version: u8,
    facts: Facts,
    identity: PublicKey,
    link: PublicKey,
    transport: TransportKey,
    signatures: [Signature; 2],
}

/// Why a text is no card that anybody should take.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CardError {
    #[error("not a member card: expected one line that starts with {PREFIX}")]
    NotACard,
    #[error("the card is truncated or altered: ask the member to send it again")]
    Damaged,
    #[error("unsupported card version {0}: all members must run the same release")]
    Version(u8),
    #[error("{0}")]
    Facts(String),
}

/// A member's own keys. They become its replica's.
pub struct MemberKeys {
    pub identity: SecretKey,
    pub link: SecretKey,
    pub transport: TransportSecret,
}

impl MemberKeys {
    pub fn generate(rng: &mut impl CryptoRngCore) -> Self {
        let (identity, link) = (SecretKey::generate(rng), SecretKey::generate(rng));
        Self { identity, link, transport: TransportSecret::generate(rng) }
    }

    /// Whether the card is of these keys.
    pub fn have_made(&self, card: &Card) -> bool {
        (self.identity.public(), self.link.public(), self.transport.key()) == (card.identity, card.link, card.transport)
    }
}

impl fmt::Debug for MemberKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "MemberKeys([redacted] of {})", self.identity.public())
    }
}

impl Facts {
    /// What people read is printable, and what programs read has the form that they need.
    fn check(&self) -> Result<(), CardError> {
        let wrong = |what: String| Err(CardError::Facts(what));
        let name = self.name.trim();
        if name.is_empty() || name != self.name || self.name.len() > MAX_OPERATOR_NAME {
            return wrong(format!(
                "a member name must have 1 to {MAX_OPERATOR_NAME} bytes, without leading or trailing spaces"
            ));
        }
        // Neither invisible nor turned around nor, beside the real one, somebody else's fingerprint.
        let is_shown = |c: char| c.is_alphabetic() || c.is_ascii_digit() || " .,'’&()/+-".contains(c);
        if let Some(other) = self.name.chars().find(|&c| !is_shown(c)) {
            return wrong(format!(
                "a member name may contain only letters, digits, spaces and .,'&()/+-; found `{}`",
                other.escape_unicode()
            ));
        }
        if self.name.chars().filter(char::is_ascii_digit).count() > MAX_NAME_DIGITS || self.name.contains("  ") {
            return wrong(format!("a member name may have at most {MAX_NAME_DIGITS} digits and no consecutive spaces"));
        }
        for address in [&self.http, &self.peers] {
            let is_usable = address.rsplit_once(':').is_some_and(|(host, port)| {
                let is_host = |byte: u8| byte.is_ascii_alphanumeric() || b"-.:[]".contains(&byte);
                let has_port = port.parse::<u16>().is_ok_and(|port| port != 0);
                !host.is_empty() && host.len() <= MAX_HOST_NAME && host.bytes().all(is_host) && has_port
            });
            if !is_usable {
                return wrong(format!("invalid address `{}`: expected HOST:PORT", address.escape_debug()));
            }
        }
        if self.dns.port() == 0 || self.dns.ip().is_unspecified() {
            return wrong(format!(
                "invalid DNS address {}: resolvers need a specific IP address and a nonzero port",
                self.dns
            ));
        }
        Ok(())
    }
}

impl Card {
    /// The card of whoever holds these keys.
    pub fn new(facts: Facts, keys: &MemberKeys) -> Result<Self, CardError> {
        facts.check()?;
        let (identity, link, transport) = (keys.identity.public(), keys.link.public(), keys.transport.key());
        let signed = signed(&facts, &identity, &link, &transport);
        let signatures = [keys.identity.sign(&signed.0), keys.link.sign(&signed.0)];
        Ok(Self { facts, identity, link, transport, member_key: None, signatures })
    }

    /// Unstable: a card for a post-quantum cluster.
    #[doc(hidden)]
    pub fn post_quantum(facts: Facts, keys: &MemberKeys) -> Result<Self, CardError> {
        let card = Self::new(facts, keys)?;
        let key = MemberSecret::of(&keys.identity).identity();
        let signed = signed(&card.facts, &card.identity, &card.link, &card.transport);
        Ok(Self { member_key: Some((key, keys.identity.sign(&signed_with(&signed, &key).0))), ..card })
    }

    /// Unstable: the identity of its member's post-quantum key, if the card has one.
    #[doc(hidden)]
    pub fn post_quantum_key(&self) -> Option<PublicKey> {
        self.member_key.map(|(key, _)| key)
    }

    /// Unstable: the card that [`Self::new`] makes, which releases up to 0.1.2 can read.
    #[doc(hidden)]
    #[must_use]
    pub fn without_post_quantum_key(self) -> Self {
        Self { member_key: None, ..self }
    }

    pub fn parse(text: &str) -> Result<Self, CardError> {
        let base64 = text.trim().strip_prefix(PREFIX).ok_or(CardError::NotACard)?;
        let bytes = BASE64URL_NOPAD.decode(base64.as_bytes()).map_err(|_| CardError::Damaged)?;
        let decoded = match bytes.first() {
            Some(&VERSION) => codec::decode(&bytes, MAX_CARD).map(|written| (written, None)),
            Some(&POST_QUANTUM_VERSION) => codec::decode(&bytes, MAX_CARD).map(|(written, key)| (written, Some(key))),
            Some(&other) => return Err(CardError::Version(other)),
            None => return Err(CardError::Damaged),
        };
        let (Written { facts, identity, link, transport, signatures, .. }, member_key) =
            decoded.map_err(|_| CardError::Damaged)?;
        let signed = signed(&facts, &identity, &link, &transport);
        let are_signed = identity.verify(&signed.0, &signatures[0]) && link.verify(&signed.0, &signatures[1]);
        let is_valid = |(key, signature): (PublicKey, Signature)| {
            key.is_post_quantum() && identity.verify(&signed_with(&signed, &key).0, &signature)
        };
        if !are_signed || !transport.is_usable() || !member_key.is_none_or(is_valid) {
            return Err(CardError::Damaged);
        }
        facts.check()?;
        Ok(Self { facts, identity, link, transport, member_key, signatures })
    }

    /// The first 80 bits of the fingerprint, as releases up to 0.1.2 print it.
    pub fn fingerprint(&self) -> String {
        self.full_fingerprint().short()
    }

    /// Unstable: what people compare.
    #[doc(hidden)]
    pub fn full_fingerprint(&self) -> Fingerprint {
        Fingerprint::of(&hash("torrens v1 member fingerprint", &[self.to_string().as_bytes()]))
    }
}

impl fmt::Display for Card {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { facts, identity, link, transport, member_key, signatures } = self.clone();
        let version = if member_key.is_some() { POST_QUANTUM_VERSION } else { VERSION };
        let mut bytes = codec::encode(&Written { version, facts, identity, link, transport, signatures });
        bytes.extend(member_key.iter().flat_map(codec::encode));
        write!(f, "{PREFIX}{}", BASE64URL_NOPAD.encode(&bytes))
    }
}

fn signed(facts: &Facts, identity: &PublicKey, link: &PublicKey, transport: &TransportKey) -> Digest {
    hash("torrens v1 member card", &[&codec::encode(facts), &identity.0, &link.0, &transport.0])
}

fn signed_with(card: &Digest, member_key: &PublicKey) -> Digest {
    hash("torrens v2 member card", &[&card.0, &member_key.0])
}
