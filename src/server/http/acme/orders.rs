//! Orders and certificates (RFC 8555 §7.4), and of what kinds they are (draft-ietf-acme-profiles-00).

use std::net::IpAddr;
use std::time::Duration;

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use rand_core::{OsRng, RngCore};
use serde::Deserialize;
use serde_json::{Value, json};

use super::problem::Problem;
use super::request::Signed;
use super::{Issuer, Server};
use crate::http::Until;
use crate::limits::{
    ACME_RECORD_WAIT_MS, ACME_REQUESTS, ACME_REQUESTS_PER_CHALLENGE, ACME_WAIT_MS, MAX_CERTIFICATE_DAYS, MAX_SANS,
    ORDER_VALIDITY_MS,
};
use torrens_client::report::OperationResult;
use torrens_core::time::Timestamp;
use torrens_registry::ca::Uses;
use torrens_registry::ca::acme::{Finalization, Order};
use torrens_registry::ca::authorize::Hostname;
use torrens_registry::ca::certificate::to_pem;
use torrens_registry::directory::rules::{WITH_CHALLENGES, WITH_ONE_SIDED_CERTIFICATES};
use torrens_zone::name::Name;

/// What certificates a client can order.
pub struct Profile {
    pub name: &'static str,
    /// How long they hold, if not as long as usual.
    days: Option<u8>,
    /// What they are for, if not for servers and clients.
    uses: Option<Uses>,
    /// For whoever has to choose.
    pub description: &'static str,
}

/// The first is that of clients which name none. The last are called as Let's Encrypt calls such.
const PROFILES: [Profile; 4] = [
    Profile {
        name: "shortlived",
        days: None,
        uses: None,
        description: "Valid for at most 7 days: for automated renewal",
    },
    Profile {
        name: "longlived",
        days: Some(MAX_CERTIFICATE_DAYS),
        uses: None,
        description: "Valid for 47 days: for printers and other devices whose certificates are installed manually",
    },
    Profile {
        name: "tlsserver",
        days: None,
        uses: Some(Uses::Servers),
        description: "Like shortlived, for server authentication only: a stolen key cannot authenticate as a client",
    },
    Profile {
        name: "tlsclient",
        days: None,
        uses: Some(Uses::Clients),
        description: "Like shortlived, for client authentication only: a stolen key cannot impersonate a server",
    },
];

impl<B: Issuer> Server<B> {
    /// Those that this network has.
    pub fn profiles(&self) -> impl Iterator<Item = &'static Profile> {
        let (has_long_lives, rules) = (self.backend.has_long_lives(), self.backend.state().0);
        let has_one_sided = rules >= WITH_ONE_SIDED_CERTIFICATES;
        PROFILES.iter().filter(move |profile| {
            (profile.days.is_none() || has_long_lives) && (profile.uses.is_none() || has_one_sided)
        })
    }

    pub fn new_order(&self, signed: &Signed) -> Result<Response, Problem> {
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
        let mut names = Vec::new();
        for identifier in &wanted.identifiers {
            let name = identifier.name()?;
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
        let mut response = self.describe(signed, &order, Some(if missing.is_none() { "ready" } else { "pending" }));
        *response.status_mut() = StatusCode::CREATED;
        Ok(response)
    }

    /// `status`: if that is known better than from the state.
    pub fn describe(&self, signed: &Signed, order: &Order, status: Option<&'static str>) -> Response {
        let position = self.backend.finalized(&order.digest());
        let issued = position.filter(|position| self.backend.certificate(*position).body.is_some());
        let (rules, now) = self.backend.state();
        let is_over = order.until < now;
        let status = status.unwrap_or_else(|| match (position, issued) {
            (_, Some(_)) => "valid",
            (Some(_), None) => "processing",
            (None, _) if is_over => "invalid",
            (None, _) => match self.backend.unauthorized(&signed.account, &order.names, order.until) {
                Ok(None) => "ready",
                Ok(Some(_)) => "pending",
                Err(_) => "invalid",
            },
        });
        let (base, url) = (&signed.base, format!("{}/order/{}", signed.base, order.id()));
        let identifier = |name: &Name| json!({ "type": "dns", "value": name.to_host() });
        let authorization = |name: &Name| match name.to_host().strip_prefix("*.") {
            _ if rules >= WITH_CHALLENGES => {
                format!("{base}/authz/{}", order.authorization(self.backend.network(), name).id())
            }
            Some(parent) => format!("{base}/authz/{parent}/wildcard"),
            None => format!("{base}/authz/{}", name.to_host()),
        };
        let mut document = json!({
            "status": status,
            "expires": order.until.to_string(),
            "identifiers": order.names.iter().map(identifier).collect::<Vec<_>>(),
            "authorizations": order.names.iter().map(authorization).collect::<Vec<_>>(),
            "finalize": format!("{url}/finalize"),
        });
        if let Some(profile) = PROFILES.iter().find(|it| (it.days, it.uses) == (order.days, order.uses)) {
            document["profile"] = profile.name.into();
        }
        if let Some(position) = issued {
            document["certificate"] = format!("{base}/cert/{position}").into();
        }
        let mut response = axum::Json(document).into_response();
        let headers = response.headers_mut();
        headers.extend(HeaderValue::from_str(&url).map(|url| (header::LOCATION, url)));
        if status == "processing" {
            headers.insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }

    pub async fn finalize(&self, signed: &Signed, order: &Order, client: IpAddr) -> Result<Response, Problem> {
        // Whoever knows how can write an order's URL himself.
        order.names.iter().try_for_each(check_labels)?;
        if self.backend.finalized(&order.digest()).is_none() {
            if order.until < self.backend.state().1 {
                let detail = "the order has expired: create a new one";
                return Err(Problem::new(StatusCode::FORBIDDEN, "orderNotReady", detail));
            }
            if self.backend.unauthorized(&signed.account, &order.names, order.until)?.is_some() {
                self.when_authorized(signed, order).await?;
            }
            let digest = self.backend.submit(Finalization::to_bytes(&signed.request)).await?;
            let outcome = self.backend.outcome(digest, Duration::from_millis(ACME_WAIT_MS), Until::Visible).await;
            match outcome.map(|outcome| outcome.result) {
                // One request alone finalizes an order, however many ask for it.
                Some(OperationResult::Accepted { .. }) => {
                    self.shares.requests.give_back(client, self.requests_for(signed, order));
                }
                // If another replica was asked too, the order may have been finalized all the same.
                _ if self.backend.finalized(&order.digest()).is_some() => {}
                Some(OperationResult::Refused { code, message }) => return Err(Problem::of_code(&code, message)),
                // It is under way: clients that hear `ready` would take that for a failure.
                None => return Ok(self.describe(signed, order, Some("processing"))),
            }
        }
        Ok(self.describe(signed, order, None))
    }

    /// How many a client needs to have this order finalized.
    fn requests_for(&self, signed: &Signed, order: &Order) -> u32 {
        let has_challenge = |name: &&Name| {
            let authorization = order.authorization(self.backend.network(), name);
            self.backend.challenge_met(&signed.account, &authorization).is_some()
        };
        let challenges = order.names.iter().filter(has_challenge).count() as u32;
        ACME_REQUESTS + order.names.len() as u32 + ACME_REQUESTS_PER_CHALLENGE * challenges
    }

    /// Another replica may have told the client that it met the challenges, and this one be a little behind.
    async fn when_authorized(&self, signed: &Signed, order: &Order) -> Result<(), Problem> {
        for name in &order.names {
            let authorization = order.authorization(self.backend.network(), name);
            let wait = Duration::from_millis(ACME_RECORD_WAIT_MS);
            let met = self.backend.when_met(&signed.account, &authorization, None, wait).await;
            met.map_err(|refusal| Problem::new(StatusCode::FORBIDDEN, "orderNotReady", refusal.to_string()))?;
        }
        Ok(())
    }

    /// Another replica may have named it to the client, and this one be a little behind.
    pub async fn certificate(&self, position: &str) -> Result<Response, Problem> {
        let unknown = || Problem::not_found("the certificate does not exist or has not been issued yet");
        let position = position.parse().map_err(|_| unknown())?;
        let wait = Duration::from_millis(ACME_RECORD_WAIT_MS);
        let certificate = self.backend.when_issued(position, wait).await.ok_or_else(unknown)?;
        let chain = to_pem(&certificate) + &to_pem(&self.backend.authority());
        Ok(([(header::CONTENT_TYPE, "application/pem-certificate-chain")], chain).into_response())
    }
}

pub fn find_order(id: &str) -> Result<Order, Problem> {
    Order::of_id(id).ok_or_else(|| Problem::not_found("no such order"))
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct NewOrder {
    identifiers: Vec<Identifier>,
    not_before: Option<Value>,
    not_after: Option<Value>,
    profile: Option<String>,
}

#[derive(Deserialize)]
struct Identifier {
    #[serde(rename = "type")]
    kind: String,
    value: String,
}

impl Identifier {
    fn name(&self) -> Result<Name, Problem> {
        if self.kind != "dns" {
            let detail = format!("only dns identifiers are supported, not {}", self.kind.escape_default());
            return Err(Problem::new(StatusCode::BAD_REQUEST, "unsupportedIdentifier", detail));
        }
        parse_host(&self.value)
    }
}

/// A name as certificates have it, without a last dot.
pub fn parse_host(text: &str) -> Result<Name, Problem> {
    let wrong = |why: String| {
        let detail = format!("{}: {why}", text.escape_default());
        Problem::new(StatusCode::BAD_REQUEST, "rejectedIdentifier", detail)
    };
    if text.ends_with('.') || text.contains('\\') {
        return Err(wrong("write the name without a trailing dot or escapes".into()));
    }
    let name = Name::parse(text, None).map_err(|error| wrong(error.to_string()))?;
    Hostname::of(&name).map_err(|error| wrong(error.to_string()))?;
    check_labels(&name)?;
    Ok(name)
}

fn check_labels(name: &Name) -> Result<(), Problem> {
    let Some(label) = name.false_a_label() else { return Ok(()) };
    let detail = format!("{}: {label} starts with xn-- but is not valid Punycode", name.to_host());
    Err(Problem::new(StatusCode::BAD_REQUEST, "rejectedIdentifier", detail))
}
