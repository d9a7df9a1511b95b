//! The ACME server (RFC 8555), which every replica runs for standard clients such as certbot, lego and Caddy.
//!
//! ```text
//! GET  /acme/directory                    the directory (§7.1.1)
//! HEAD /acme/new-nonce                    (§7.2)
//! POST /acme/new-account                  (§7.3)
//! POST /acme/acct/{key}                   read, update or deactivate the account
//! POST /acme/acct/{key}/orders[/{before}] the account's orders (§7.1.2.1)
//! POST /acme/key-change/{cluster}         account key rollover (§7.3.5)
//! POST /acme/new-order                    (§7.4)
//! POST /acme/order/{names}[/finalize]     after /acme/replacing/{certificate} if it has `replaces` (RFC 9773 §5)
//! POST /acme/authz/{authorization}        (§7.5)
//! POST /acme/challenge/{authorization}/{type}
//! POST /acme/cert/{position}[/{root}]     the default or an alternate certificate chain in PEM (§7.4.2)
//! POST /acme/revoke-cert                  (§7.6)
//! GET  /acme/renewal-info/{certificate}   renewal information (RFC 9773 §4)
//! GET  /ca.crl                            the founding issuer's CRL in DER (RFC 5280 §5, RFC 2585 §3)
//! GET  /ca-{issuer}.crl                   a later issuer's CRL
//! GET  /ca-root-{root}.crl                a root's CRL
//! ```
//!
//! [`torrens_registry::ca::acme`] contains the parts that need consensus. This module contains what each replica answers
//! locally. Every replica accepts nonces issued by any other, so a client can switch replicas at any step. A request is
//! checked against the local state before it is submitted to consensus, so an unauthorized client causes no work at
//! other replicas. What it can make this replica store is bounded: used nonces, new accounts, unfinished orders and
//! failed authorizations.
//!
//! Profiles (draft-ietf-acme-profiles-00) select a certificate's lifetime and whether it is for server or client
//! authentication.
//!
//! Requests are rate-limited per client prefix ([`Shares`]). Those of an authorized account cost a fraction of the
//! others, so that a fleet behind one address fits in the limit.
//!
//! Requests are signed, but responses are protected only by the transport. Over plain HTTP, an on-path attacker can
//! withhold a certificate from a client, or substitute one for a different key, but cannot have a certificate issued.

mod account_index;
mod account_store;
mod accounts;
mod authorizations;
mod consensus;
mod contacts;
mod identifiers;
mod nonces;
mod order_urls;
mod orders;
mod problem;
mod profiles;
mod recent;
mod renewal;
mod request;
mod revocation;

use std::collections::BTreeMap;
use std::future::Future;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Extension, Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use rand_core::OsRng;
use serde_json::json;

use self::account_index::AccountIndex;
use self::account_store::AccountStore;
use self::authorizations::Ended;
pub(crate) use self::nonces::NonceKeys;
pub use self::nonces::Nonces;
use self::order_urls::Placed;
use self::problem::Problem;
use self::recent::Recent;
use self::request::{Signed, base};
use super::api::{Unread, read_body};
use super::serve::{Encrypted, Source};
use super::{Backend, Rates};
use crate::limits::{
    ACME_REQUEST, COST_OF_UNAUTHORIZED_ACME, KEY_CHANGE_URL_PERIOD_MS, KEY_CHANGE_VALIDITY_MS, MAX_ACME_REQUEST,
    MAX_FAILED_CHALLENGES, MAX_UNFINISHED_ORDERS,
};
use torrens_core::crypto::digest::Digest;
use torrens_core::time::Timestamp;
use torrens_machine::account_keys::AccountKeys;
use torrens_machine::machine::Snapshot;
use torrens_registry::ca::acme::authorization::ChallengeRecord;
use torrens_registry::ca::acme::key_change::KeyChangePlace;
use torrens_registry::ca::acme::{Account, Authorization, Challenge};
use torrens_registry::ca::crl::Serial;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rules::{WITH_ACME, WITH_CHALLENGES, WITH_STABLE_ACME_URLS};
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
    /// Unstable: describes the record that leads a DNS lookup of `name` where validation does not follow.
    #[doc(hidden)]
    fn detour(&self, _name: &Name) -> Option<String> {
        None
    }
    /// The certificate that the operation at `position` asked for, DER. Waits so long at most until it is signed.
    fn when_issued(&self, position: u64, wait: Duration) -> impl Future<Output = Option<Vec<u8>>> + Send;
    /// By which challenge the account got this authorization, if by any.
    fn challenge_met(&self, account: &Account, authorization: &Authorization) -> Option<Challenge>;
    /// Which accounts have other keys than those in their URLs.
    fn account_keys(&self) -> AccountKeys;
    /// The position at which an order with this digest was finalized, if it was.
    fn finalized(&self, order: &Digest) -> Option<u64>;
    /// The active issuing CA's certificate, DER.
    fn authority(&self) -> Vec<u8>;
    /// Whether its certificates can hold longer than a week.
    fn has_long_lives(&self) -> bool;
    /// Zones whose names can be ordered: as host names.
    fn issues_for(&self) -> Vec<String>;
    /// How long the certificate with this serial number holds, if it does.
    fn validity(&self, serial: &Serial) -> Option<Validity>;
    /// The founding issuer's CRL, DER, if there is one.
    fn revocation_list(&self) -> Option<Arc<[u8]>>;
    /// The whole replicated state. Without it, nothing can be deactivated at other replicas, accounts list no
    /// finalized orders, and there is only one chain and one CRL.
    #[doc(hidden)]
    fn replicated_state(&self) -> Option<Arc<Snapshot>> {
        None
    }
    /// Waits, for at most `wait`, until the operation at `position` has executed.
    #[doc(hidden)]
    fn when_executed(&self, _position: u64, _wait: Duration) -> impl Future<Output = ()> + Send {
        async {}
    }
    /// Where to store authorized accounts. Without it, they are kept only in memory.
    #[doc(hidden)]
    fn account_directory(&self) -> Option<PathBuf> {
        None
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Validity {
    /// Its first second.
    pub begins: Timestamp,
    pub expires: Timestamp,
    /// When it was revoked, if it was.
    pub revoked: Option<Timestamp>,
}

/// The rate limits per client prefix.
pub struct Shares {
    /// For CRL downloads.
    pub reads: Rates,
    /// For signed requests and renewal information.
    pub requests: Arc<Rates>,
}

/// The endpoints over a replica.
pub fn router<B: Issuer>(backend: Arc<B>, shares: Shares, nonces: Nonces) -> Router {
    let server = Arc::new(Server {
        accounts: AccountStore::new(backend.account_directory()),
        index: AccountIndex::default(),
        orders: Recent::new(MAX_UNFINISHED_ORDERS),
        finalizing: Recent::new(MAX_UNFINISHED_ORDERS),
        ended: Recent::new(MAX_FAILED_CHALLENGES),
        backend,
        shares,
        nonces,
    });
    Router::new()
        .route("/acme/directory", get(directory::<B>).post(answer::<B>))
        .route("/acme/new-nonce", get(new_nonce::<B>).post(answer::<B>))
        .route("/acme/renewal-info/{certificate}", get(renewal::information::<B>))
        .route("/ca.crl", get(revocation::list::<B>))
        .route("/ca-{file}", get(revocation::list::<B>))
        .route("/acme/{*path}", post(answer::<B>).fallback(answer::<B>))
        .with_state(server)
}

/// Status 503, as an ACME problem document.
pub(crate) fn unavailable(detail: &str) -> Response {
    Problem::new(StatusCode::SERVICE_UNAVAILABLE, "serverInternal", detail).into_response()
}

struct Server<B> {
    backend: Arc<B>,
    shares: Shares,
    nonces: Nonces,
    accounts: AccountStore,
    index: AccountIndex,
    /// Orders created at this replica, by the account's thumbprint, expiry time and number.
    orders: Recent<(String, Timestamp, [u8; 16]), Placed>,
    /// The digests of finalizations that were reported as `processing` before they executed, by account and order.
    finalizing: Recent<(String, Digest), Digest>,
    /// Authorizations that failed, or were deactivated while pending.
    ended: Recent<Digest, Ended>,
}

async fn directory<B: Issuer>(
    State(server): State<Arc<Server<B>>>,
    Extension(encrypted): Extension<Encrypted>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    server.directory(&base(&headers, encrypted)?)
}

async fn new_nonce<B: Issuer>(
    State(server): State<Arc<Server<B>>>,
    Extension(encrypted): Extension<Encrypted>,
    method: Method,
    headers: HeaderMap,
) -> Response {
    let status = if method == Method::HEAD { StatusCode::OK } else { StatusCode::NO_CONTENT };
    server.with_headers(status.into_response(), base(&headers, encrypted).ok())
}

async fn answer<B: Issuer>(
    State(server): State<Arc<Server<B>>>,
    Extension(Source(client)): Extension<Source>,
    Extension(encrypted): Extension<Encrypted>,
    request: Request,
) -> Response {
    let base = base(request.headers(), encrypted).ok();
    let response = if request.method() == Method::POST {
        server.answer(request, client, encrypted).await.into_response()
    } else {
        let problem =
            Problem::new(StatusCode::METHOD_NOT_ALLOWED, "malformed", "use POST, or POST-as-GET (RFC 8555 §6.3)");
        ([(header::ALLOW, "POST")], problem).into_response()
    };
    server.with_headers(response, base)
}

impl<B: Issuer> Server<B> {
    /// Adds a fresh nonce and the link to the directory.
    fn with_headers(&self, mut response: Response, base: Option<String>) -> Response {
        let position = self.backend.replicated_state().map_or(0, |state| state.progress.position);
        let nonce = self.nonces.fresh(self.backend.state().1, (&self.backend.network(), position), &mut OsRng);
        let headers = response.headers_mut();
        if let Ok(nonce) = HeaderValue::from_str(&nonce) {
            headers.insert("replay-nonce", nonce);
        }
        if let Some(Ok(index)) = base.map(|base| HeaderValue::from_str(&format!("<{base}/directory>;rel=\"index\""))) {
            headers.append(header::LINK, index);
        }
        headers.insert(header::CACHE_CONTROL, HeaderValue::from_static("no-store"));
        response
    }

    fn directory(&self, base: &str) -> Result<Response, Problem> {
        let (rules, now) = self.backend.state();
        if rules < WITH_ACME {
            let detail =
                format!("ACME orders require protocol version {WITH_ACME}, but the cluster runs version {rules}");
            return Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "serverInternal", detail));
        }
        let profiles: BTreeMap<_, _> = self.profiles().map(|profile| (profile.name, profile.description)).collect();
        let key_change = if rules < WITH_CHALLENGES {
            format!("{base}/key-change")
        } else if rules >= WITH_STABLE_ACME_URLS {
            format!("{base}/key-change/{}", KeyChangePlace::constant_id(&self.backend.network()))
        } else {
            let until = Timestamp((now.0 - now.0 % KEY_CHANGE_URL_PERIOD_MS).saturating_add(KEY_CHANGE_VALIDITY_MS));
            format!("{base}/key-change/{}", KeyChangePlace { network: self.backend.network(), until }.id())
        };
        let directory = json!({
            "newNonce": format!("{base}/new-nonce"),
            "newAccount": format!("{base}/new-account"),
            "newOrder": format!("{base}/new-order"),
            "revokeCert": format!("{base}/revoke-cert"),
            "keyChange": key_change,
            "renewalInfo": format!("{base}/renewal-info"),
            "meta": {
                "caaIdentities": self.backend.issues_for(),
                "externalAccountRequired": false,
                "profiles": profiles,
            },
        });
        Ok(axum::Json(directory).into_response())
    }

    /// Authenticates a request, charges it to the client prefix, and answers it.
    async fn answer(&self, request: Request, client: IpAddr, encrypted: Encrypted) -> Result<Response, Problem> {
        let charge = |requests: u32| {
            self.shares.requests.take(client, requests * COST_OF_UNAUTHORIZED_ACME).map_err(Problem::too_many_requests)
        };
        charge(1)?;
        let (head, body) = request.into_parts();
        let base = base(&head.headers, encrypted)?;
        let body =
            read_body(Request::from_parts(head.clone(), body), MAX_ACME_REQUEST).await.map_err(
                |unread| match unread {
                    Unread::TooLong(_) => {
                        Problem::malformed(format!("the request exceeds the limit of {MAX_ACME_REQUEST} bytes"))
                    }
                    Unread::TooSlow | Unread::Broken => Problem::malformed("the request body is incomplete"),
                },
            )?;
        // Orders for many names take longer to answer.
        let extra = body.len() as u32 / ACME_REQUEST;
        charge(extra)?;
        let signed = self.check(&body, &base, &head).await?;
        let response = self.dispatch(&signed, head.uri.path().trim_start_matches("/acme/")).await;
        if self.accounts.cached(&signed.account).is_some_and(|record| record.is_authorized)
            || self.has_ordered(&signed.account)
        {
            self.shares.requests.give_back(client, (1 + extra) * (COST_OF_UNAUTHORIZED_ACME - 1));
        }
        response
    }

    async fn dispatch(&self, signed: &Signed, path: &str) -> Result<Response, Problem> {
        match path.split('/').collect::<Vec<_>>()[..] {
            ["directory"] => self.directory(&signed.base),
            ["new-nonce"] => Ok(StatusCode::NO_CONTENT.into_response()),
            ["new-account"] => self.new_account(signed).await,
            ["revoke-cert"] => self.revoke(signed).await,
            ["key-change"] => Err(Problem::malformed(
                "an account is identified by its key: register the new key, and authorize it with `torrens title \
                 allow-acme`",
            )),
            ["key-change", _] => self.change_key(signed).await,
            ["acct", id, ..] if id != signed.account.id() => {
                Err(Problem::new(StatusCode::FORBIDDEN, "unauthorized", "this account belongs to another client"))
            }
            ["acct", _] => self.account(signed).await,
            ["acct", _, "orders"] => self.list_orders(signed, None),
            ["acct", _, "orders", before] => self.list_orders(signed, Some(before)),
            ["new-order"] => self.new_order(signed).await,
            ["order", id] => self.order(signed, &self.find_order(signed, id, None)?),
            ["order", id, "finalize"] => self.finalize(signed, &self.find_order(signed, id, None)?).await,
            ["replacing", old, "acme", "order", id] => self.order(signed, &self.find_order(signed, id, Some(old))?),
            ["replacing", old, "acme", "order", id, "finalize"] => {
                self.finalize(signed, &self.find_order(signed, id, Some(old))?).await
            }
            ["authz", id] => match self.find_authorization(id) {
                Some(authorization) => self.authorization(signed, &authorization).await,
                None => self.authorization_of_name(signed, id, false),
            },
            ["authz", name, "wildcard"] => self.authorization_of_name(signed, name, true),
            ["challenge", id, kind] => match self.find_authorization(id) {
                Some(authorization) => self.respond(signed, &authorization, kind).await,
                None => Err(Problem::not_found("no such challenge")),
            },
            ["cert", position] => self.certificate(signed, position, None).await,
            ["cert", position, root] => self.certificate(signed, position, Some(root)).await,
            _ => Err(Problem::not_found("no such resource: see the ACME directory")),
        }
    }
}
