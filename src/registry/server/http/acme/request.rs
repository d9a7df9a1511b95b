//! What clients send: signed requests (RFC 8555 §6.2).

use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use serde::Deserialize;
use serde::de::IgnoredAny;

use super::problem::Problem;
use super::{Issuer, Server};
use crate::http::serve::Encrypted;
use crate::limits::ACME_CATCH_UP_WAIT;
use torrens_registry::ca::acme::account::{ALGORITHMS, Jwk};
use torrens_registry::ca::acme::{Account, SignedRequest, revocation};
use torrens_registry::directory::refusal::Refusal;

/// Scheme and host under which the client reached this replica, or whoever passes its requests on.
pub fn base(headers: &HeaderMap, Encrypted(is_encrypted): Encrypted) -> Result<String, Problem> {
    let of = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
    let host = of("host").ok_or_else(|| Problem::malformed("the request has no Host header"))?;
    let scheme = if is_encrypted || of("x-forwarded-proto") == Some("https") { "https" } else { "http" };
    Ok(format!("{scheme}://{host}/acme"))
}

/// The protected header of a request (§6.2).
#[derive(Deserialize)]
struct Header {
    alg: String,
    #[serde(default)]
    nonce: String,
    /// Extensions that whoever reads it has to know (RFC 7515 §4.1.11). None are known here.
    crit: Option<IgnoredAny>,
    url: String,
    kid: Option<String>,
    jwk: Option<Jwk>,
}

impl Header {
    /// Whoever is to have signed a request for this path.
    fn account(&self, path: &str) -> Result<Account, Problem> {
        match (&self.kid, &self.jwk) {
            (Some(url), None) if path != "/acme/new-account" => Account::of_url(url).ok_or_else(|| {
                let detail = "`kid` is not an account URL of this CA: register with `newAccount`";
                Problem::new(StatusCode::BAD_REQUEST, "accountDoesNotExist", detail)
            }),
            // The key of a new account, or a certificate's.
            (None, Some(jwk)) if ["/acme/new-account", revocation::PATH].contains(&path) => {
                Account::check_jwk(jwk).map_err(bad_public_key)
            }
            _ => Err(Problem::malformed(
                "newAccount requests must use `jwk`, and all other requests the account URL as `kid`",
            )),
        }
    }
}

/// A request whose account signed it, for this very URL.
pub struct Signed {
    pub request: SignedRequest,
    pub account: Account,
    /// The account's, as the client has it.
    pub account_url: String,
    /// What our own URLs begin with.
    pub base: String,
    /// Whether another replica issued the nonce.
    pub has_foreign_nonce: bool,
}

impl Signed {
    pub fn payload<'p, T: Deserialize<'p>>(&'p self) -> Result<T, Problem> {
        serde_json::from_slice(&self.request.payload)
            .map_err(|error| Problem::malformed(format!("invalid payload: {error}")))
    }

    pub fn url_of(&self, account: &Account) -> String {
        format!("{}/acct/{}", self.base, account.id())
    }

    /// The key that the account has now.
    pub fn key(&self) -> &Account {
        self.request.key.as_ref().unwrap_or(&self.account)
    }
}

pub fn bad_public_key(detail: String) -> Problem {
    Problem::new(StatusCode::BAD_REQUEST, "badPublicKey", detail)
}

pub fn bad_nonce() -> Problem {
    let detail =
        "the nonce was already used, or was not issued by a replica in the last hour: retry with the new nonce";
    Problem::new(StatusCode::BAD_REQUEST, "badNonce", detail)
}

impl<B: Issuer> Server<B> {
    /// Authenticates a request.
    pub async fn check(&self, body: &[u8], base: &str, head: &Parts) -> Result<Signed, Problem> {
        let mut request =
            SignedRequest::from_json(body).ok_or_else(|| Problem::malformed("the request is not a flattened JWS"))?;
        let (uri, content_type) = (&head.uri, head.headers.get(header::CONTENT_TYPE));
        let media_type = content_type.and_then(|value| value.to_str().ok()?.split(';').next());
        if !media_type.is_some_and(|media_type| media_type.trim().eq_ignore_ascii_case("application/jose+json")) {
            let detail = "the Content-Type must be application/jose+json";
            return Err(Problem::new(StatusCode::UNSUPPORTED_MEDIA_TYPE, "malformed", detail));
        }
        let header: Header = serde_json::from_slice(&request.protected)
            .map_err(|error| Problem::malformed(format!("invalid protected header: {error}")))?;
        if header.crit.is_some() {
            return Err(Problem::malformed("the protected header contains `crit`, but no extensions are supported"));
        }
        if !ALGORITHMS.contains(&header.alg.as_str()) {
            let detail = format!("unsupported signature algorithm: use one of {}", ALGORITHMS.join(", "));
            return Err(Problem::new(StatusCode::BAD_REQUEST, "badSignatureAlgorithm", detail));
        }
        if !header.nonce.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)) {
            return Err(Problem::malformed("the nonce is not in base64url"));
        }
        // A proxy may terminate TLS, so the scheme is not compared.
        let without_scheme = |url: &str| url.split_once("://").map(|(_, rest)| rest.to_owned());
        let asked = format!("{}{}", base.trim_end_matches("/acme"), uri.path_and_query().map_or("", |it| it.as_str()));
        if without_scheme(&header.url) != without_scheme(&asked) {
            return Err(Problem::new(StatusCode::FORBIDDEN, "unauthorized", "the request is signed for another URL"));
        }
        let account = header.account(uri.path())?;
        // The nonce is checked first and consumed last, so that a replayed request costs no signature verification.
        let nonce = self.nonces.find(&header.nonce, self.backend.state().1).ok_or_else(bad_nonce)?;
        let has_foreign_nonce = self.nonces.is_foreign(&nonce);
        if let Some(position) = nonce.position(&self.backend.network()).filter(|_| has_foreign_nonce) {
            self.backend.when_executed(position, ACME_CATCH_UP_WAIT).await;
        }
        let keys = self.backend.account_keys();
        if header.kid.is_some() {
            let key = keys.of(&account).ok_or_else(|| {
                let detail = "this key belongs or belonged to another account: look that account up with `newAccount`";
                Problem::new(StatusCode::BAD_REQUEST, "accountDoesNotExist", detail)
            })?;
            request.key = Some(key).filter(|key| **key != account).cloned();
        }
        let key = request.key.as_ref().unwrap_or(&account);
        if header.alg != key.algorithm() {
            let detail = format!("this key type requires the algorithm {}", key.algorithm());
            return Err(Problem::new(StatusCode::BAD_REQUEST, "badSignatureAlgorithm", detail));
        }
        if !request.is_signed_by(key) {
            return Err(match &request.key {
                Some(_) => Refusal::NotAccountKey.into(),
                None => Problem::malformed("invalid signature"),
            });
        }
        if !self.nonces.take(nonce) {
            return Err(bad_nonce());
        }
        if header.kid.is_some() {
            self.check_active(&account)?;
        }
        let account_url = header.kid.unwrap_or_default();
        Ok(Signed { request, account, account_url, base: base.to_owned(), has_foreign_nonce })
    }
}
