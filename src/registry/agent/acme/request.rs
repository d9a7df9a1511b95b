//! Authenticates signed requests (RFC 8555 §6.2 to §6.5).

use std::sync::Arc;

use data_encoding::BASE64URL_NOPAD;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};

use super::Gateway;
use super::credentials::Credential;
use super::problem::Problem;
use super::store::Record;
use torrens_registry::ca::acme::account::{ALGORITHMS, Jwk};
use torrens_registry::ca::acme::{Account, SignedRequest};

/// How a request reached the gateway.
pub struct Origin {
    /// The prefix of all URLs for this client: `https://HOST:PORT/acme`.
    pub base: String,
    pub is_loopback: bool,
}

impl Origin {
    pub fn account_url(&self, id: &str) -> String {
        format!("{}/acct/{id}", self.base)
    }
}

#[derive(Deserialize)]
pub struct Header {
    alg: String,
    pub nonce: Option<String>,
    pub url: String,
    kid: Option<String>,
    jwk: Option<Jwk>,
    crit: Option<IgnoredAny>,
}

/// A JWS whose signature has not been verified.
pub struct Jws {
    signed: SignedRequest,
    pub header: Header,
}

impl Jws {
    pub fn parse(body: &[u8]) -> Result<Self, Problem> {
        let signed = SignedRequest::from_json(body).ok_or_else(|| Problem::malformed("expected a flattened JWS"))?;
        let header: Header = parse_object(&signed.protected, "protected header")?;
        if header.crit.is_some() {
            return Err(Problem::malformed("the protected header contains `crit`, but no extensions are supported"));
        }
        if !ALGORITHMS.contains(&header.alg.as_str()) {
            let detail = format!("unsupported signature algorithm: use one of {}", ALGORITHMS.join(", "));
            return Err(Problem::bad_request("badSignatureAlgorithm", detail));
        }
        if header.kid.is_some() == header.jwk.is_some() {
            return Err(Problem::malformed("the protected header must contain either `jwk` or `kid`"));
        }
        Ok(Self { signed, header })
    }

    /// The key in the `jwk` field.
    pub fn embedded_key(&self) -> Result<Account, Problem> {
        let jwk = self.header.jwk.as_ref().ok_or_else(|| Problem::malformed("this request must use `jwk`"))?;
        Account::check_jwk(jwk).map_err(|detail| Problem::bad_request("badPublicKey", detail))
    }

    /// Verifies the signature and returns the payload.
    pub fn verify(self, key: &Account) -> Result<Vec<u8>, Problem> {
        if self.header.alg != key.algorithm() {
            return Err(Problem::malformed(format!("this key type requires the algorithm {}", key.algorithm())));
        }
        if !self.signed.is_signed_by(key) {
            return Err(Problem::malformed("invalid signature"));
        }
        Ok(self.signed.payload)
    }
}

/// Parses a JSON object. Serde alone would also accept an array of the fields.
pub fn parse_object<T: DeserializeOwned>(json: &[u8], what: &str) -> Result<T, Problem> {
    if !json.trim_ascii_start().starts_with(b"{") {
        return Err(Problem::malformed(format!("the {what} must be a JSON object")));
    }
    serde_json::from_slice(json).map_err(|error| Problem::malformed(format!("invalid {what}: {error}")))
}

pub const WITHDRAWN: &str = "the account's credential was replaced or withdrawn";

/// Refuses a client's stored account. Current Caddy then registers again, but most clients need their user's help.
pub fn unusable_account(cause: &str) -> Problem {
    let detail = format!(
        "{cause}. Give the client its current file from the agent's acme/clients directory, delete the client's stored \
         account, and request its certificates again. The account is in /etc/letsencrypt/accounts/HOST:PORT (certbot), \
         .lego/accounts/HOST_PORT (lego), acme/HOST-PORT-acme-directory in the data directory (Caddy), acme.json \
         (Traefik), ~/.acme.sh/ca/HOST (acme.sh) or the Secret torrens-account (cert-manager)"
    );
    Problem::bad_request("accountDoesNotExist", detail)
}

/// An account that may use the gateway.
pub struct Caller {
    pub account: Arc<Record>,
    pub credential: Arc<Credential>,
}

/// A request with a valid signature, URL and nonce.
pub struct Signed {
    pub key: Account,
    /// `None` if the request used `jwk`.
    pub caller: Option<Caller>,
    pub url: String,
    pub payload: Vec<u8>,
}

impl Signed {
    pub fn caller(&self) -> Result<&Caller, Problem> {
        self.caller.as_ref().ok_or_else(|| Problem::malformed("this request must use the account URL as `kid`"))
    }

    /// The caller of a POST-as-GET request (§6.3).
    pub fn reader(&self) -> Result<&Caller, Problem> {
        if !self.payload.is_empty() {
            return Err(Problem::malformed("this resource is read-only: send an empty payload"));
        }
        self.caller()
    }

    pub fn payload<T: DeserializeOwned>(&self) -> Result<T, Problem> {
        parse_object(&self.payload, "payload")
    }
}

impl Gateway {
    /// Authenticates a request that was sent to `url`.
    pub(super) fn authenticate(&self, origin: &Origin, url: String, body: &[u8]) -> Result<Signed, Problem> {
        let jws = Jws::parse(body)?;
        if jws.header.url != url {
            return Err(Problem::unauthorized("the request is signed for another URL"));
        }
        let nonce = BASE64URL_NOPAD.decode(jws.header.nonce.as_deref().unwrap_or_default().as_bytes());
        let nonce = nonce.map_err(|_| Problem::malformed("the nonce is not base64url"))?;
        if !self.nonces.consume(&nonce) {
            return Err(Problem::bad_request("badNonce", "the nonce is unknown or used: retry with the new nonce"));
        }
        let caller = jws.header.kid.as_deref().map(|url| self.caller(origin, url)).transpose()?;
        let key = match &caller {
            Some(caller) => caller.account.key.clone(),
            None => jws.embedded_key()?,
        };
        Ok(Signed { payload: jws.verify(&key)?, key, caller, url })
    }

    fn caller(&self, origin: &Origin, url: &str) -> Result<Caller, Problem> {
        let account = url.strip_prefix(&origin.account_url("")).and_then(|id| self.accounts.get(id));
        let account = account.ok_or_else(|| unusable_account("this agent has no such account"))?;
        account.check_active()?;
        let credential = self.credentials.get(account.credential.as_deref(), origin);
        let credential = credential.ok_or_else(|| unusable_account(WITHDRAWN))?;
        Ok(Caller { account, credential })
    }
}

#[cfg(test)]
mod tests {
    use rand_chacha::ChaCha20Rng;
    use rand_core::{RngCore, SeedableRng};
    use serde_json::json;

    use super::*;
    use crate::acme::upstream::AccountKey;
    use torrens_core::crypto::ed25519::SecretKey;

    fn open(body: &[u8]) -> Result<Vec<u8>, Problem> {
        let jws = Jws::parse(body)?;
        let key = jws.embedded_key()?;
        jws.verify(&key)
    }

    #[test]
    fn headers_that_the_rfc_forbids_are_refused() {
        let key = AccountKey::new(SecretKey::from_seed(&[1; 32]));
        for (field, value, kind) in [
            ("alg", json!("none"), "badSignatureAlgorithm"),
            ("alg", json!("HS256"), "badSignatureAlgorithm"),
            ("alg", json!("ES256"), "malformed"),
            ("kid", json!("both"), "malformed"),
            ("crit", json!(["b64"]), "malformed"),
            ("jwk", json!({ "kty": "oct" }), "badPublicKey"),
        ] {
            let mut header = json!({ "alg": "EdDSA", "jwk": key.jwk(), "url": "u" });
            header[field] = value;
            assert_eq!(open(key.sign(&header, "{}").as_bytes()).unwrap_err().kind, kind, "{header}");
        }
    }

    #[test]
    fn a_mutated_request_is_refused_or_unchanged() {
        let key = AccountKey::new(SecretKey::from_seed(&[1; 32]));
        let body = key.sign(&json!({ "alg": "EdDSA", "jwk": key.jwk(), "url": "u" }), "{}").into_bytes();
        assert_eq!(open(&body).unwrap(), b"{}");
        let mut rng = ChaCha20Rng::seed_from_u64(1);
        for _ in 0..2000 {
            let (mut changed, at) = (body.clone(), rng.next_u32() as usize % body.len());
            changed[at] = rng.next_u32() as u8;
            assert!(open(&changed).is_err() || changed == body, "byte {at}");
            assert!(open(&body[..at]).is_err());
        }
    }
}
