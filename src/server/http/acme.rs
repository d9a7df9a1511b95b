//! The ACME server (RFC 8555), which every replica runs for standard clients such as certbot, lego and Caddy.
//!
//! ```text
//! GET  /acme/directory                    the directory (§7.1.1)
//! HEAD /acme/new-nonce                    (§7.2)
//! POST /acme/new-account                  (§7.3)
//! POST /acme/acct/{key}                   the account object
//! POST /acme/key-change/{until}           account key rollover (§7.3.5)
//! POST /acme/new-order                    (§7.4)
//! POST /acme/order/{names}[/finalize]
//! POST /acme/authz/{authorization}        (§7.5)
//! POST /acme/challenge/{authorization}/{type}
//! POST /acme/cert/{position}              the certificate chain in PEM (§7.4.2)
//! POST /acme/revoke-cert                  (§7.6)
//! GET  /acme/renewal-info/{certificate}   renewal information (RFC 9773 §4)
//! GET  /ca.crl                            the CRL in DER (RFC 5280 §5, RFC 2585 §3)
//! ```
//!
//! [`torrens_registry::ca::acme`] contains the parts that need consensus, and lists the deviations from the RFC. This module
//! contains what each replica answers locally. Its only state is the used nonces and the recently failed challenges,
//! and every replica accepts nonces issued by any other, so a client can switch replicas at any step. A request is
//! checked against the local state before it is submitted to consensus, so an unauthorized client causes no work at
//! other replicas.
//!
//! Profiles (draft-ietf-acme-profiles-00) select a certificate's lifetime and whether it is for server or client
//! authentication.
//!
//! Verifying a signature costs more than creating one, so junk requests would cost the server more than the attacker.
//! Requests that do not lead to a certificate are therefore rate-limited per client prefix ([`Shares`]). A request over
//! the limit is rejected after its first bytes, which costs the sender more than the server (`docs/benchmarks.md`).
//! Over HTTPS, each rejection is also delayed.
//!
//! Requests are signed, but responses are protected only by the transport. Over plain HTTP, an on-path attacker can
//! withhold a certificate from a client, or substitute one for a different key, but cannot have a certificate issued.

mod accounts;
mod authorizations;
mod failures;
mod nonces;
mod orders;
mod problem;
mod renewal;
mod request;
mod revocation;

use std::collections::BTreeMap;
use std::future::Future;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Extension, Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use rand_core::OsRng;
use serde_json::json;
use tokio::time::sleep;

use self::failures::Failures;
pub use self::nonces::Nonces;
use self::orders::find_order;
use self::problem::Problem;
use self::request::base;
use super::api::{Unread, read_body};
use super::rates::ComeLater;
use super::serve::{Encrypted, Source};
use super::{Backend, Rates};
use crate::limits::{ACME_REFUSAL_DELAY, ACME_REQUEST, MAX_ACME_REQUEST, ORDER_VALIDITY_MS};
use torrens_core::crypto::digest::Digest;
use torrens_core::time::Timestamp;
use torrens_machine::account_keys::AccountKeys;
use torrens_registry::ca::acme::authorization::ChallengeRecord;
use torrens_registry::ca::acme::key_change::KeyChangePlace;
use torrens_registry::ca::acme::{Account, Authorization, Challenge};
use torrens_registry::ca::crl::Serial;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rules::{WITH_ACME, WITH_CHALLENGES};
use torrens_zone::name::Name;

/// What ACME needs of a replica, beside the API.
pub trait Issuer: Backend {
    /// Version of the rules in force, and the time: agreed time, or the local clock's if that is later.
    fn state(&self) -> (u16, Timestamp);
    /// Digest of the genesis.
    fn network(&self) -> Digest;
    /// Why the account may not order for all of these names yet, in an order that ends at `until`: if it met a
    /// challenge for each, it could. An error if that is of no use, or not by the rules in force.
    fn unauthorized(&self, account: &Account, names: &[Name], until: Timestamp) -> Result<Option<Refusal>, Refusal>;
    /// Waits so long at most until the state has the record that meets a challenge; without one, until the owner lets
    /// the account order.
    fn when_met(
        &self,
        account: &Account,
        authorization: &Authorization,
        record: Option<&ChallengeRecord>,
        wait: Duration,
    ) -> impl Future<Output = Result<(), Refusal>> + Send;
    /// The certificate that the operation at `position` asked for, DER. Waits so long at most until it is signed.
    fn when_issued(&self, position: u64, wait: Duration) -> impl Future<Output = Option<Vec<u8>>> + Send;
    /// By which challenge the account got this authorization, if by any.
    fn challenge_met(&self, account: &Account, authorization: &Authorization) -> Option<Challenge>;
    /// Which accounts have other keys than those in their URLs.
    fn account_keys(&self) -> AccountKeys;
    /// The position at which an order with this digest was finalized, if it was.
    fn finalized(&self, order: &Digest) -> Option<u64>;
    /// The authority's own certificate, DER.
    fn authority(&self) -> Vec<u8>;
    /// Whether its certificates can hold longer than a week.
    fn has_long_lives(&self) -> bool;
    /// Zones whose names can be ordered: as host names.
    fn issues_for(&self) -> Vec<String>;
    /// How long the certificate with this serial number holds, if it does.
    fn validity(&self, serial: &Serial) -> Option<Validity>;
    /// The list of revoked certificates, DER, if there is one.
    fn revocation_list(&self) -> Option<Arc<[u8]>>;
}

#[derive(Clone, Copy, Debug)]
pub struct Validity {
    /// Its first second.
    pub begins: Timestamp,
    pub expires: Timestamp,
    /// When it was revoked, if it was.
    pub revoked: Option<Timestamp>,
}

/// How much one network of clients may ask.
pub struct Shares {
    /// For what anybody may read.
    pub reads: Rates,
    /// By signed requests of which no certificate comes.
    pub requests: Arc<Rates>,
}

/// What a signed request begins with, over plain HTTP.
pub(super) const REQUEST_BEGINS: &[u8; 11] = b"POST /acme/";

/// The answer to one that is refused by these bytes.
pub(super) fn too_much(later: ComeLater) -> String {
    let (seconds, body) = (later.0, Problem::too_much(later).document().to_string());
    format!(
        "HTTP/1.1 429 Too Many Requests\r\ncontent-type: application/problem+json\r\nretry-after: {seconds}\r\n\
         cache-control: no-store\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    )
}

/// The endpoints over a replica.
pub fn router<B: Issuer>(backend: Arc<B>, shares: Shares, nonces: Nonces) -> Router {
    let server = Arc::new(Server { backend, shares, nonces, failures: Failures::default() });
    Router::new()
        .route("/acme/directory", get(directory::<B>))
        .route("/acme/new-nonce", get(new_nonce::<B>).head(new_nonce::<B>))
        .route("/acme/renewal-info/{certificate}", get(renewal::information::<B>))
        .route("/ca.crl", get(revocation::list::<B>))
        .route("/acme/{*path}", post(answer::<B>))
        .with_state(server)
}

struct Server<B> {
    backend: Arc<B>,
    shares: Shares,
    nonces: Nonces,
    failures: Failures,
}

async fn directory<B: Issuer>(
    State(server): State<Arc<Server<B>>>,
    Extension(encrypted): Extension<Encrypted>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let base = base(&headers, encrypted)?;
    let (rules, now) = server.backend.state();
    if rules < WITH_ACME {
        let detail = format!("ACME orders require protocol version {WITH_ACME}, but the cluster runs version {rules}");
        return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "serverInternal", detail));
    }
    let profiles: BTreeMap<_, _> = server.profiles().map(|profile| (profile.name, profile.description)).collect();
    let key_change = if rules < WITH_CHALLENGES {
        format!("{base}/key-change")
    } else {
        let until = Timestamp(now.0.saturating_add(ORDER_VALIDITY_MS));
        format!("{base}/key-change/{}", KeyChangePlace { network: server.backend.network(), until }.id())
    };
    let directory = json!({
        "newNonce": format!("{base}/new-nonce"),
        "newAccount": format!("{base}/new-account"),
        "newOrder": format!("{base}/new-order"),
        "revokeCert": format!("{base}/revoke-cert"),
        "keyChange": key_change,
        "renewalInfo": format!("{base}/renewal-info"),
        "meta": {
            "caaIdentities": server.backend.issues_for(),
            "externalAccountRequired": false,
            "profiles": profiles,
        },
    });
    Ok(axum::Json(directory).into_response())
}

async fn new_nonce<B: Issuer>(State(server): State<Arc<Server<B>>>, method: Method) -> Response {
    let status = if method == Method::HEAD { StatusCode::OK } else { StatusCode::NO_CONTENT };
    server.with_nonce(status.into_response())
}

async fn answer<B: Issuer>(
    State(server): State<Arc<Server<B>>>,
    Extension(Source(client)): Extension<Source>,
    Extension(encrypted): Extension<Encrypted>,
    request: Request,
) -> Response {
    let index = base(request.headers(), encrypted).ok();
    let index = index.and_then(|base| HeaderValue::from_str(&format!("<{base}/directory>;rel=\"index\"")).ok());
    let answered = match server.shares.requests.take(client, 1) {
        Ok(()) => server.answer(request, client, encrypted).await,
        Err(later) => Err(Problem::too_much(later)),
    };
    let mut response = server.with_nonce(answered.into_response());
    response.headers_mut().extend(index.map(|index| (header::LINK, index)));
    if response.status() == StatusCode::TOO_MANY_REQUESTS {
        // Whoever goes on all the same has to connect anew each time: that is most of what it costs either side. A new
        // handshake would cost us as much again, and his neighbours their share of these: there he has to wait.
        if encrypted.0 {
            sleep(ACME_REFUSAL_DELAY).await;
        } else {
            response.headers_mut().insert(header::CONNECTION, HeaderValue::from_static("close"));
        }
    }
    response
}

impl<B: Issuer> Server<B> {
    fn with_nonce(&self, mut response: Response) -> Response {
        let headers = response.headers_mut();
        if let Ok(nonce) = HeaderValue::from_str(&self.nonces.fresh(self.backend.state().1, &mut OsRng)) {
            headers.insert("replay-nonce", nonce);
        }
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        response
    }

    async fn answer(&self, request: Request, client: IpAddr, encrypted: Encrypted) -> Result<Response, Problem> {
        let (base, uri) = (base(request.headers(), encrypted)?, request.uri().clone());
        let body = read_body(request, MAX_ACME_REQUEST).await.map_err(|unread| match unread {
            Unread::TooLong(_) => {
                Problem::malformed(format!("the request exceeds the limit of {MAX_ACME_REQUEST} bytes"))
            }
            Unread::TooSlow | Unread::Broken => Problem::malformed("the request body is incomplete"),
        })?;
        // Orders for many names take as much more to answer. What is only announced counts for nothing: it would be his
        // neighbours' share.
        self.shares.requests.take(client, body.len() as u32 / ACME_REQUEST).map_err(Problem::too_much)?;
        let signed = self.check(&body, &base, &uri)?;
        let path = uri.path().trim_start_matches("/acme/").to_owned();
        match path.split('/').collect::<Vec<_>>()[..] {
            ["new-account"] => self.new_account(&signed),
            ["revoke-cert"] => self.revoke(&signed).await,
            ["key-change"] => Err(Problem::malformed(
                "an account is identified by its key: register the new key, and authorize it with `torrens title \
                 allow-acme`",
            )),
            ["key-change", _] => self.change_key(&signed).await,
            ["acct", id] if id == signed.account.id() => self.account(&signed),
            ["acct", _] => {
                Err(Problem::new(StatusCode::FORBIDDEN, "unauthorized", "this account belongs to another client"))
            }
            ["new-order"] => self.new_order(&signed),
            ["order", id] => Ok(self.describe(&signed, &find_order(id)?, None)),
            ["order", id, "finalize"] => self.finalize(&signed, &find_order(id)?, client).await,
            ["authz", id] => match self.find_authorization(id) {
                Some(authorization) => self.authorization(&signed, &authorization),
                None => self.authorization_of_name(&signed, id, false),
            },
            ["authz", name, "wildcard"] => self.authorization_of_name(&signed, name, true),
            ["challenge", id, kind] => match self.find_authorization(id) {
                Some(authorization) => self.respond(&signed, &authorization, kind).await,
                None => Err(Problem::not_found("no such challenge")),
            },
            ["cert", position] => self.certificate(position).await,
            _ => Err(Problem::not_found("no such resource: see the ACME directory")),
        }
    }
}
