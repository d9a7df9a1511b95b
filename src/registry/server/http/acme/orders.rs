//! Orders and certificates (RFC 8555 §7.4). An order's URL contains its parameters, and its status follows from the state.

use std::time::Duration;

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use data_encoding::BASE64URL_NOPAD;
use rand_core::{OsRng, RngCore};
use serde::Deserialize;
use serde_json::{Value, json};

use super::consensus::Submitted;
use super::identifiers::{Identifier, check_labels};
use super::order_urls::Placed;
use super::problem::Problem;
use super::profiles::PROFILES;
use super::request::Signed;
use super::{Issuer, Server};
use crate::limits::{
    ACME_RECORD_WAIT_MS, ACME_SIGNATURE_WAIT, MAX_ORDER_RETRY_AFTER_S, MAX_SANS, ORDER_VALIDITY_MS, ORDERS_PER_PAGE,
    QUEUED_PER_RETRY_SECOND,
};
use torrens_core::time::Timestamp;
use torrens_registry::ca::acme::certificate_id::check_replaces;
use torrens_registry::ca::acme::{Account, Finalization, Order};
use torrens_registry::ca::certificate::to_pem;
use torrens_registry::ca::csr;
use torrens_registry::ca::diagnosis::check_csr_for;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rules::{WITH_CHALLENGES, WITH_CSR_VERSIONS};
use torrens_registry::internal::nonstandard_csr_version;
use torrens_zone::name::Name;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct NewOrder {
    identifiers: Vec<Identifier>,
    not_before: Option<Value>,
    not_after: Option<Value>,
    profile: Option<String>,
    replaces: Option<String>,
}

#[derive(Deserialize)]
struct Finalize {
    csr: String,
}

/// The states of §7.1.6. A position is that of the executed finalization.
enum Status {
    Pending,
    Ready,
    Processing(Option<u64>),
    Valid(u64),
    Invalid(Problem),
}

impl Status {
    fn name(&self) -> &'static str {
        match self {
            Self::Pending => "pending",
            Self::Ready => "ready",
            Self::Processing(_) => "processing",
            Self::Valid(_) => "valid",
            Self::Invalid(_) => "invalid",
        }
    }
}

fn bad_csr(detail: String) -> Problem {
    Problem::new(StatusCode::BAD_REQUEST, "badCSR", detail)
}

fn not_ready(detail: impl Into<String>) -> Problem {
    Problem::new(StatusCode::FORBIDDEN, "orderNotReady", detail)
}

impl<B: Issuer> Server<B> {
    pub async fn new_order(&self, signed: &Signed) -> Result<Response, Problem> {
        let wanted: NewOrder = signed.payload()?;
        if wanted.not_before.is_some() || wanted.not_after.is_some() {
            return Err(Problem::malformed(
                "validity starts at issuance and its length is set by the profile: omit notBefore and notAfter",
            ));
        }
        let profile = self.profiles().find(|profile| wanted.profile.as_deref().is_none_or(|name| name == profile.name));
        let profile = profile.ok_or_else(|| {
            let names: Vec<_> = self.profiles().map(|profile| profile.name).collect();
            let detail = format!("unknown profile: the available profiles are {}", names.join(" and "));
            Problem::new(StatusCode::BAD_REQUEST, "invalidProfile", detail)
        })?;
        if !(1..=MAX_SANS).contains(&wanted.identifiers.len()) {
            return Err(Problem::malformed(format!("an order must have 1 to {MAX_SANS} names")));
        }
        let replaces = check_replaces(wanted.replaces).map_err(Problem::malformed)?;
        let mut names = Vec::new();
        for identifier in &wanted.identifiers {
            let name = self.name_of(identifier)?;
            // A certificate has each once.
            if !names.contains(&name) {
                names.push(name);
            }
        }
        let until = Timestamp(self.backend.state().1.0.saturating_add(ORDER_VALIDITY_MS));
        let missing = self.backend.unauthorized(&signed.account, &names, until)?;
        let mut number = [0; 16];
        OsRng.fill_bytes(&mut number);
        let order = Order { names, until, number, days: profile.days, uses: profile.uses };
        if missing.is_none() {
            self.accounts.note_authorized(&signed.account).await;
        }
        let placed = Placed { order, replaces };
        self.orders.insert((signed.account.thumbprint(), until, number), placed.clone());
        let mut response =
            self.describe(signed, &placed, if missing.is_none() { Status::Ready } else { Status::Pending });
        *response.status_mut() = StatusCode::CREATED;
        Ok(response)
    }

    pub fn order(&self, signed: &Signed, placed: &Placed) -> Result<Response, Problem> {
        self.check_owner(&signed.account, &placed.order)?;
        Ok(self.describe(signed, placed, self.status(&signed.account, &placed.order)))
    }

    /// An order belongs to the account that finalized it. Until then, each account sees its own status for the URL.
    fn check_owner(&self, account: &Account, order: &Order) -> Result<(), Problem> {
        let Some(state) = self.backend.replicated_state() else { return Ok(()) };
        let owner =
            state.certificates.of_order(&order.digest()).and_then(|position| state.certificates.account(position));
        if owner.is_some_and(|owner| owner != account.thumbprint()) {
            return Err(Problem::new(StatusCode::FORBIDDEN, "unauthorized", "this order belongs to another account"));
        }
        Ok(())
    }

    fn status(&self, account: &Account, order: &Order) -> Status {
        if let Some(position) = self.backend.finalized(&order.digest()) {
            let is_issued = self.backend.certificate(position).body.is_some();
            return if is_issued { Status::Valid(position) } else { Status::Processing(Some(position)) };
        }
        if order.until < self.backend.state().1 {
            return Status::Invalid(Problem::malformed("the order has expired"));
        }
        if let Some(request) = self.finalizing.get(&(account.thumbprint(), order.digest())) {
            return match self.refusal_of(&request) {
                None | Some(Refusal::OrderFinalized) => Status::Processing(None),
                Some(refusal) => Status::Invalid(self.refused(refusal, &order.names)),
            };
        }
        let network = self.backend.network();
        if let Some(ended) =
            order.names.iter().find_map(|name| self.ended(account, &order.authorization(network, name)))
        {
            return Status::Invalid(ended.problem());
        }
        match self.backend.unauthorized(account, &order.names, order.until) {
            Ok(None) => Status::Ready,
            Ok(Some(_)) => Status::Pending,
            Err(refusal) => Status::Invalid(refusal.into()),
        }
    }

    fn describe(&self, signed: &Signed, placed: &Placed, status: Status) -> Response {
        let (rules, order) = (self.backend.state().0, &placed.order);
        let (base, url) = (&signed.base, self.order_url(signed, placed));
        let authorization = |name: &Name| match name.to_host().strip_prefix("*.") {
            _ if rules >= WITH_CHALLENGES => {
                format!("{base}/authz/{}", order.authorization(self.backend.network(), name).id())
            }
            Some(parent) => format!("{base}/authz/{parent}/wildcard"),
            None => format!("{base}/authz/{}", name.to_host()),
        };
        let mut document = json!({
            "status": status.name(),
            "expires": order.until.to_string(),
            "identifiers": order.names.iter().map(|name| self.identifier(name)).collect::<Vec<_>>(),
            "authorizations": order.names.iter().map(authorization).collect::<Vec<_>>(),
            "finalize": format!("{url}/finalize"),
        });
        if let Some(profile) = PROFILES.iter().find(|it| (it.days, it.uses) == (order.days, order.uses)) {
            document["profile"] = profile.name.into();
        }
        if let Some(replaces) = &placed.replaces {
            document["replaces"] = replaces.as_str().into();
        }
        let mut retry_after = None;
        match status {
            Status::Valid(position) => document["certificate"] = format!("{base}/cert/{position}").into(),
            Status::Invalid(problem) => document["error"] = problem.document(),
            Status::Processing(position) => {
                let state = self.backend.replicated_state().zip(position);
                let backlog = state.map_or(0, |(state, position)| state.certificates.backlog(position));
                retry_after = Some((1 + backlog / QUEUED_PER_RETRY_SECOND).min(MAX_ORDER_RETRY_AFTER_S));
            }
            Status::Pending | Status::Ready => {}
        }
        let mut response = axum::Json(document).into_response();
        let headers = response.headers_mut();
        headers.extend(HeaderValue::from_str(&url).map(|url| (header::LOCATION, url)));
        headers.extend(retry_after.map(|seconds| (header::RETRY_AFTER, HeaderValue::from(seconds))));
        response
    }

    /// Queues the certificate. The response waits briefly for the signature, which saves most clients a poll.
    pub async fn finalize(&self, signed: &Signed, placed: &Placed) -> Result<Response, Problem> {
        let order = &placed.order;
        // A client can construct an order's URL without newOrder.
        order.names.iter().try_for_each(check_labels)?;
        self.check_owner(&signed.account, order)?;
        match self.status(&signed.account, order) {
            Status::Ready => {}
            Status::Pending => self.when_authorized(signed, order).await?,
            Status::Invalid(problem) => return Err(not_ready(format!("the order is invalid: {}", problem.detail()))),
            status => return Err(not_ready(format!("the order is already {}: fetch it from its URL", status.name()))),
        }
        let der = BASE64URL_NOPAD.decode(signed.payload::<Finalize>()?.csr.as_bytes());
        let der = der.map_err(|_| Problem::malformed("the CSR must be in base64url without padding"))?;
        // Admission would refuse it too, but with an error that asks the client to retry.
        if let Some(version) = nonstandard_csr_version(&der).filter(|_| self.backend.state().0 < WITH_CSR_VERSIONS) {
            return Err(bad_csr(format!(
                "the CSR's version field is {version} instead of 0 (RFC 2986 §4.1): upgrade the ACME client, or ask the \
                 operators to activate protocol version {WITH_CSR_VERSIONS}"
            )));
        }
        self.check_certificate_key(signed, &der).await?;
        match self.submit(Finalization::to_bytes(&signed.request), &order.names).await {
            Ok(Submitted::Accepted) => {}
            Ok(Submitted::Pending(request)) => {
                self.finalizing.insert((signed.account.thumbprint(), order.digest()), request)
            }
            // A concurrent request, possibly at another replica, finalized the order first.
            Err(_) if self.backend.finalized(&order.digest()).is_some() => {}
            Err(problem) if problem.is("badCSR") => {
                return Err(check_csr_for(&der, &order.names).err().map_or(problem, bad_csr));
            }
            Err(problem) => return Err(problem),
        }
        if let Some(position) = self.backend.finalized(&order.digest()) {
            self.backend.when_issued(position, ACME_SIGNATURE_WAIT).await;
        }
        self.order(signed, placed)
    }

    /// Rejects a CSR for an account's key (§11.1).
    async fn check_certificate_key(&self, signed: &Signed, der: &[u8]) -> Result<(), Problem> {
        if let Some(key) = csr::unverified_key(der).and_then(Account::of_public_key_info)
            && (key == *signed.key() || self.known_account(&key).await.is_some())
        {
            let detail = "the CSR contains the key of an ACME account: generate a separate key for the certificate";
            return Err(bad_csr(detail.into()));
        }
        Ok(())
    }

    /// Waits briefly, because this replica may be behind the one that validated the challenges.
    async fn when_authorized(&self, signed: &Signed, order: &Order) -> Result<(), Problem> {
        for name in &order.names {
            let authorization = order.authorization(self.backend.network(), name);
            let wait = Duration::from_millis(ACME_RECORD_WAIT_MS);
            let met = self.backend.when_met(&signed.account, &authorization, None, wait).await;
            met.map_err(|refusal| not_ready(refusal.to_string()))?;
        }
        Ok(())
    }

    /// A page of the account's orders (§7.1.2.1). The first page starts with the unfinished ones that were created at
    /// this replica. Those with a certificate follow, newest first, from position `before` down.
    pub fn list_orders(&self, signed: &Signed, before: Option<&str>) -> Result<Response, Problem> {
        let (account, mut orders) = (signed.account.thumbprint(), Vec::new());
        let before: Option<u64> = before.map(str::parse).transpose().map_err(|_| Problem::not_found("no such page"))?;
        if before.is_none() {
            let unexpired =
                (account.clone(), self.backend.state().1, [0; 16])..(account.clone(), Timestamp(u64::MAX), [0; 16]);
            orders = self.orders.last(unexpired, ORDERS_PER_PAGE);
            orders
                .retain(|it| !matches!(self.status(&signed.account, &it.order), Status::Valid(_) | Status::Invalid(_)));
        }
        let state = self.backend.replicated_state();
        let finalized =
            state.iter().flat_map(|state| state.certificates.orders_of(&account, before.unwrap_or(u64::MAX)));
        let finalized: Vec<_> = finalized.take(ORDERS_PER_PAGE).collect();
        let next = finalized.get(ORDERS_PER_PAGE - 1).and_then(|(position, _)| {
            HeaderValue::from_str(&format!("<{}/orders/{position}>;rel=\"next\"", signed.url_of(&signed.account))).ok()
        });
        orders.extend(finalized.into_iter().filter_map(|(_, order)| Some(self.recall_order(signed, order?))));
        let urls: Vec<String> = orders.iter().map(|placed| self.order_url(signed, placed)).collect();
        let mut response = axum::Json(json!({ "orders": urls })).into_response();
        response.headers_mut().extend(next.map(|next| (header::LINK, next)));
        Ok(response)
    }

    /// Waits briefly, because this replica may be behind the one that returned the URL.
    pub async fn certificate(&self, signed: &Signed, position: &str, root: Option<&str>) -> Result<Response, Problem> {
        let unknown = || Problem::not_found("the certificate does not exist or has not been issued yet");
        let position = position.parse().map_err(|_| unknown())?;
        let wait = Duration::from_millis(ACME_RECORD_WAIT_MS);
        let certificate = self.backend.when_issued(position, wait).await.ok_or_else(unknown)?;
        let state = self.backend.replicated_state();
        let chains = state.as_ref().and_then(|state| state.authorities().chains_of(&certificate));
        let mut chains = chains.map(|(_, chains)| chains).unwrap_or_default();
        let path = |certified| state.iter().flat_map(|it| it.authorities().path(certified)).map(to_pem).collect();
        let path: String = match root {
            None if chains.is_empty() => to_pem(&self.backend.authority()),
            None => path(chains.remove(0)),
            Some(root) => {
                let index = chains.iter().position(|it| it.root.to_string() == root);
                let index = index.ok_or_else(|| Problem::not_found("the certificate has no chain to that root"))?;
                path(chains.remove(index))
            }
        };
        let chain = to_pem(&certificate) + &path;
        let mut response = ([(header::CONTENT_TYPE, "application/pem-certificate-chain")], chain).into_response();
        for other in chains {
            let link = format!("<{}/cert/{position}/{}>;rel=\"alternate\"", signed.base, other.root);
            if let Ok(link) = HeaderValue::from_str(&link) {
                response.headers_mut().append(header::LINK, link);
            }
        }
        Ok(response)
    }
}
