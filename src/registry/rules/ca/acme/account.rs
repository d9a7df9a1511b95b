//! Accounts: keys (RFC 8555 §7.1.2; RFC 7517, RFC 7518 §6, RFC 8037 §2).

mod diagnosis;
mod key_file;

use data_encoding::BASE64URL_NOPAD;
use ring::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, RSA_PKCS1_2048_8192_SHA256, RsaPublicKeyComponents,
    UnparsedPublicKey, VerificationAlgorithm,
};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::json::Strings;
use crate::ca::public_key::{curve_public_key_info, rsa_public_key_info};
use crate::limits::{MAX_ACCOUNT, MAX_RSA_BITS, MIN_RSA_BITS};
use torrens_core::codec;
use torrens_core::crypto::ed25519::{PublicKey, Signature};
use torrens_zone::name::Name;

/// Where the URL of an account has the key, or its thumbprint.
const IN_URL: &str = "/acme/acct/";
/// 65537, the one exponent that keys have.
const RSA_EXPONENT: [u8; 3] = [1, 0, 1];

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Account {
    kind: Kind,
    /// Both coordinates of a point on a curve; an RSA modulus, big-endian; an Ed25519 key.
    #[serde(with = "codec::bytes")]
    key: Vec<u8>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum Kind {
    P256,
    P384,
    Ed25519,
    Rsa,
}

/// A JSON Web Key, as far as it is one of these.
#[derive(Deserialize)]
pub struct Jwk {
    kty: String,
    crv: Option<String>,
    x: Option<String>,
    y: Option<String>,
    n: Option<String>,
    e: Option<String>,
}

impl Jwk {
    /// The key whose members are these.
    pub(super) fn of_strings(mut members: Strings) -> Option<Self> {
        let mut take = |name: &str| members.remove(name);
        Some(Self { kty: take("kty")?, crv: take("crv"), x: take("x"), y: take("y"), n: take("n"), e: take("e") })
    }
}

impl Account {
    /// The account with this key, if it is of a kind and size that clients may have.
    pub fn of_jwk(jwk: &Jwk) -> Option<Self> {
        let number = |text: &Option<String>| BASE64URL_NOPAD.decode(text.as_deref()?.as_bytes()).ok();
        let (kind, key) = match (jwk.kty.as_str(), jwk.crv.as_deref()) {
            ("EC", Some("P-256")) => (Kind::P256, [number(&jwk.x)?, number(&jwk.y)?].concat()),
            ("EC", Some("P-384")) => (Kind::P384, [number(&jwk.x)?, number(&jwk.y)?].concat()),
            ("OKP", Some("Ed25519")) => (Kind::Ed25519, number(&jwk.x)?),
            ("RSA", None) if number(&jwk.e)? == RSA_EXPONENT => (Kind::Rsa, number(&jwk.n)?),
            _ => return None,
        };
        Some(Self { kind, key }).filter(Self::is_valid)
    }

    /// Unstable: the account with this key in its URL.
    #[doc(hidden)]
    pub fn of_ed25519(key: &PublicKey) -> Self {
        Self { kind: Kind::Ed25519, key: key.0.to_vec() }
    }

    pub(super) fn is_valid(&self) -> bool {
        match self.kind {
            Kind::P256 => self.key.len() == 64,
            Kind::P384 => self.key.len() == 96,
            Kind::Ed25519 => self.key.len() == 32,
            Kind::Rsa => {
                let bits = MIN_RSA_BITS as usize / 8..=MAX_RSA_BITS as usize / 8;
                bits.contains(&self.key.len()) && self.key[0] >= 0x80
            }
        }
    }

    /// What the account's URL ends with.
    pub fn id(&self) -> String {
        BASE64URL_NOPAD.encode(&codec::encode(self))
    }

    /// Its URL as owners name it in their records, whom this zone's titles are of: short, and the same at every
    /// replica.
    pub fn uri(&self, issuer: &Name) -> String {
        uri(&self.thumbprint(), issuer)
    }

    /// The account with this URL, whichever replica's it is.
    pub fn of_url(url: &str) -> Option<Self> {
        let (_, id) = url.split_once(IN_URL)?;
        let bytes = BASE64URL_NOPAD.decode(id.as_bytes()).ok()?;
        codec::decode(&bytes, MAX_ACCOUNT).ok().filter(Self::is_valid)
    }

    /// Digest of the key (RFC 7638 §3): shorter than it, and as good a name.
    pub fn thumbprint(&self) -> String {
        let text = |bytes: &[u8]| BASE64URL_NOPAD.encode(bytes);
        let on_curve = |name: &str| {
            let (x, y) = self.key.split_at(self.key.len() / 2);
            format!(r#"{{"crv":"{name}","kty":"EC","x":"{}","y":"{}"}}"#, text(x), text(y))
        };
        let jwk = match self.kind {
            Kind::P256 => on_curve("P-256"),
            Kind::P384 => on_curve("P-384"),
            Kind::Ed25519 => format!(r#"{{"crv":"Ed25519","kty":"OKP","x":"{}"}}"#, text(&self.key)),
            Kind::Rsa => format!(r#"{{"e":"{}","kty":"RSA","n":"{}"}}"#, text(&RSA_EXPONENT), text(&self.key)),
        };
        text(&Sha256::digest(jwk))
    }

    /// SubjectPublicKeyInfo, DER, if it is a key that a certificate may carry.
    pub fn public_key_info(&self) -> Option<Vec<u8>> {
        match self.kind {
            Kind::P256 | Kind::P384 => curve_public_key_info(&self.key),
            Kind::Rsa => Some(rsa_public_key_info(&self.key, 65537)),
            Kind::Ed25519 => None,
        }
    }

    /// How it signs (RFC 7518 §3.1, RFC 8037 §3.1).
    pub fn algorithm(&self) -> &'static str {
        match self.kind {
            Kind::P256 => "ES256",
            Kind::P384 => "ES384",
            Kind::Ed25519 => "EdDSA",
            Kind::Rsa => "RS256",
        }
    }

    #[must_use]
    pub fn verify(&self, message: &[u8], signature: &[u8]) -> bool {
        let on_curve = |algorithm: &'static dyn VerificationAlgorithm| {
            let point = [&[4], &self.key[..]].concat();
            UnparsedPublicKey::new(algorithm, point).verify(message, signature).is_ok()
        };
        match self.kind {
            Kind::P256 => on_curve(&ECDSA_P256_SHA256_FIXED),
            Kind::P384 => on_curve(&ECDSA_P384_SHA384_FIXED),
            Kind::Ed25519 => {
                let key = self.key.as_slice().try_into().map(PublicKey);
                let signature = signature.try_into().map(Signature::from_bytes);
                key.is_ok_and(|key| signature.is_ok_and(|signature| key.verify(message, &signature)))
            }
            Kind::Rsa => {
                let key = RsaPublicKeyComponents { n: &self.key[..], e: &RSA_EXPONENT[..] };
                key.verify(&RSA_PKCS1_2048_8192_SHA256, message, signature).is_ok()
            }
        }
    }
}

/// All that [`Account::algorithm`] gives.
pub const ALGORITHMS: [&str; 4] = ["ES256", "ES384", "EdDSA", "RS256"];

/// [`Account::uri`] of the account whose key has this thumbprint.
pub fn uri(thumbprint: &str, issuer: &Name) -> String {
    format!("https://{}{IN_URL}{thumbprint}", issuer.to_host())
}

/// The thumbprint of the account that a URI names, if it can be one of ours.
pub fn thumbprint_of_uri(uri: &str) -> Option<String> {
    if let Some(account) = Account::of_url(uri) {
        return Some(account.thumbprint());
    }
    let (_, thumbprint) = uri.split_once(IN_URL)?;
    let is_digest = BASE64URL_NOPAD.decode(thumbprint.as_bytes()).is_ok_and(|digest| digest.len() == 32);
    is_digest.then(|| thumbprint.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// RFC 7638 §3.1: the key and its thumbprint.
    const N: &str = "0vx7agoebGcQSuuPiLJXZptN9nndrQmbXEps2aiAFbWhM78LhWx4cbbfAAtVT86zwu1RK7aPFFxuhDR1L6tSoc_BJECPebWKRXjBZCiFV4n3oknjhMstn64tZ_2W-5JsGY4Hc5n9yBXArwl93lqt7_RN5w6Cf0h4QyQ5v-65YGjQR0_FDW2QvzqY368QQMicAtaSqzs8KJZgnYb9c7d0zgdAZHzu6qMQvRL5hajrn1n91CbOpbISD08qNLyrdkt-bFTWhAI4vMQFh6WeZu0fM4lFd2NcRwr3XPksINHaQ-G_xBniIqbw0Ls1jF44-csFCur-kEgU8awapJzKnqDKgw";
    const THUMBPRINT: &str = "NzbLsXh8uDCcd-6MNwXF4W_7noWXFZAfHkxZsRGC9Xs";

    fn account(jwk: &str) -> Option<Account> {
        Account::of_jwk(&serde_json::from_str(jwk).unwrap())
    }

    #[test]
    fn the_thumbprint_matches_rfc_7638() {
        let account =
            account(&format!(r#"{{"kty":"RSA","n":"{N}","e":"AQAB","alg":"RS256","kid":"2011-04-29"}}"#)).unwrap();
        assert_eq!((account.thumbprint().as_str(), account.algorithm()), (THUMBPRINT, "RS256"));
        let names = |uri: &str| thumbprint_of_uri(uri).is_some_and(|thumbprint| thumbprint == THUMBPRINT);
        assert!(names(&format!("https://ca.example/acme/acct/{THUMBPRINT}")));
        assert!(names(&format!("http://192.0.2.1:5304/acme/acct/{}", account.id())));
        assert!(!names(THUMBPRINT) && !names(&format!("https://ca.example/acme/acct/{}", &THUMBPRINT[1..])));
        assert_eq!(Account::of_url(&format!("https://ca.example/acme/acct/{}", account.id())), Some(account));
    }

    /// RFC 8037 §A.3, A.5: signed with the key of §A.1.
    #[test]
    fn the_signature_of_rfc_8037_verifies_and_altered_ones_do_not() {
        let account =
            account(r#"{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}"#).unwrap();
        assert_eq!(account.thumbprint(), "kPrK_qmxVWaYVA9wwBF6Iuo3vVzz7TxHCTwXBygrS4k");
        let message = b"eyJhbGciOiJFZERTQSJ9.RXhhbXBsZSBvZiBFZDI1NTE5IHNpZ25pbmc";
        let signature = "hgyY0il_MGCjP0JzlnLWG1PPOt7-09PGcvMg3AIbQR6dWbhijcNR4ki4iylGjg5BhVsPt9g7sVvpAr_MuM0KAg";
        let signature = BASE64URL_NOPAD.decode(signature.as_bytes()).unwrap();
        assert!(account.verify(message, &signature));
        assert!(!account.verify(&message[1..], &signature) && !account.verify(message, &signature[1..]));
    }

    #[test]
    fn unsupported_key_types_and_sizes_are_rejected() {
        for jwk in [
            r#"{"kty":"oct","k":"AAAA"}"#.to_owned(),
            r#"{"kty":"EC","crv":"P-521","x":"AAAA","y":"AAAA"}"#.to_owned(),
            r#"{"kty":"EC","crv":"P-256","x":"AAAA","y":"AAAA"}"#.to_owned(),
            r#"{"kty":"EC","crv":"P-256","x":"AAAA"}"#.to_owned(),
            format!(r#"{{"kty":"RSA","n":"{}","e":"AQAB"}}"#, &N[..171]),
            format!(r#"{{"kty":"RSA","n":"{N}","e":"Aw"}}"#),
        ] {
            assert_eq!(account(&jwk), None, "{jwk}");
        }
        assert_eq!(Account::of_url("https://ca.example/acme/acct/AAAA"), None);
    }
}
