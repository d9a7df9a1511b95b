//! Authorizations and their challenges (RFC 8555 §7.5). Both are what their URLs say; how they stand follows from the
//! state.
//!
//! A challenge is looked at here before anything is ordered: whoever has no record in the title costs nobody else
//! anything.

use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderValue, header};
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};

use super::failures::Failure;
use super::orders::parse_host;
use super::problem::Problem;
use super::request::Signed;
use super::{Issuer, Server};
use crate::http::Until;
use crate::limits::{ACME_RECORD_WAIT_MS, ACME_WAIT_MS, ORDER_VALIDITY_MS};
use torrens_client::report::OperationResult;
use torrens_core::time::Timestamp;
use torrens_registry::ca::acme::{Authorization, Challenge, ChallengeResponse};
use torrens_registry::directory::refusal::Refusal;
use torrens_zone::name::Name;

/// That which the owner's standing word meets ([`torrens_registry::ca::acme::consent`]).
const PERSISTENT: &str = "dns-persist-01";

/// How an authorization stands.
enum Standing {
    Valid,
    Pending(Refusal),
    /// Its client said that a challenge was met, and it was not.
    Failed(Arc<Failure>),
    /// Its order has ended.
    Over,
}

impl Standing {
    fn name(&self) -> &'static str {
        match self {
            Self::Valid => "valid",
            Self::Pending(_) => "pending",
            Self::Failed(_) | Self::Over => "invalid",
        }
    }
}

impl<B: Issuer> Server<B> {
    pub fn find_authorization(&self, id: &str) -> Option<Authorization> {
        Authorization::of_id(id).filter(|authorization| authorization.network == self.backend.network())
    }

    fn standing(&self, signed: &Signed, authorization: &Authorization) -> Result<Standing, Problem> {
        let Authorization { name, until, .. } = authorization;
        if *until < self.backend.state().1 {
            return Ok(Standing::Over);
        }
        let refusal = self.backend.unauthorized(&signed.account, std::slice::from_ref(name), *until)?;
        Ok(refusal.map_or(Standing::Valid, |refusal| {
            let failure = self.failures.find(&signed.account, authorization);
            failure.map_or(Standing::Pending(refusal), Standing::Failed)
        }))
    }

    pub fn authorization(&self, signed: &Signed, authorization: &Authorization) -> Result<Response, Problem> {
        let standing = self.standing(signed, authorization)?;
        let challenge = |kind: &str| self.challenge(signed, authorization, kind, standing.name());
        let kinds = Challenge::ALL.map(Challenge::kind).into_iter().chain([PERSISTENT]);
        let mut document = match &standing {
            Standing::Valid => {
                let met = self.backend.challenge_met(&signed.account, authorization);
                json!({ "challenges": [challenge(met.map_or(PERSISTENT, Challenge::kind))] })
            }
            // Who asks for anything but the authorization gives it up, having found no way to meet a challenge.
            Standing::Pending(refusal) if !signed.request.payload.is_empty() => return Err(refusal.clone().into()),
            Standing::Pending(refusal) => {
                json!({ "challenges": kinds.map(challenge).collect::<Vec<_>>(), "detail": refusal.to_string() })
            }
            Standing::Failed(failure) => json!({ "challenges": [failed(challenge(failure.kind), failure)] }),
            Standing::Over => json!({ "challenges": kinds.map(challenge).collect::<Vec<_>>() }),
        };
        document["status"] = standing.name().into();
        describe(&mut document, &authorization.name, authorization.until);
        Ok(axum::Json(document).into_response())
    }

    fn challenge(&self, signed: &Signed, authorization: &Authorization, kind: &str, status: &str) -> Value {
        let url = format!("{}/challenge/{}/{kind}", signed.base, authorization.id());
        let mut document = json!({ "type": kind, "url": url, "status": status, "token": authorization.token() });
        if kind == PERSISTENT {
            // It has no use for the token, but there are clients that read no challenge without one.
            document["accounturi"] = format!("{}/acct/{}", signed.base, signed.account.thumbprint()).into();
            // The draft has had both names for them.
            document["issuer-domain-names"] = self.backend.issues_for().into();
            document["issuerDomainNames"] = self.backend.issues_for().into();
        }
        document
    }

    /// A challenge as it is, or after its client said that it is met (§7.5.1): if it is not, that is how it is.
    pub async fn respond(
        &self,
        signed: &Signed,
        authorization: &Authorization,
        kind: &str,
    ) -> Result<Response, Problem> {
        let challenge = Challenge::ALL.into_iter().find(|challenge| challenge.kind() == kind);
        if challenge.is_none() && kind != PERSISTENT {
            return Err(Problem::not_found("no such challenge"));
        }
        let kind = challenge.map_or(PERSISTENT, Challenge::kind);
        let describe = |status| self.challenge(signed, authorization, kind, status);
        let document = match self.standing(signed, authorization)? {
            Standing::Pending(_) | Standing::Failed(_) if !signed.request.payload.is_empty() => {
                match self.meet(signed, authorization, challenge).await {
                    Ok(status) => describe(status),
                    Err(problem) if problem.is_ours() => return Err(problem),
                    Err(problem) => {
                        let failure = Failure { kind, error: problem.document() };
                        failed(describe("invalid"), &self.failures.note(&signed.account, authorization, failure))
                    }
                }
            }
            Standing::Failed(failure) if failure.kind == kind => failed(describe("invalid"), &failure),
            standing => describe(standing.name()),
        };
        let mut response = axum::Json(document).into_response();
        let up = HeaderValue::from_str(&format!("<{}/authz/{}>;rel=\"up\"", signed.base, authorization.id()));
        response.headers_mut().extend(up.ok().map(|up| (header::LINK, up)));
        Ok(response)
    }

    /// Has it remembered that a challenge is met, if it is: that of the standing word is, as long as that stands.
    async fn meet(
        &self,
        signed: &Signed,
        authorization: &Authorization,
        challenge: Option<Challenge>,
    ) -> Result<&'static str, Problem> {
        let record = challenge.map(|challenge| {
            let record = challenge.record(authorization, &signed.account_url, signed.key());
            record.ok_or_else(|| Problem::malformed("the name is too long for a challenge record"))
        });
        let (record, wait) = (record.transpose()?, Duration::from_millis(ACME_RECORD_WAIT_MS));
        self.backend.when_met(&signed.account, authorization, record.as_ref(), wait).await?;
        if record.is_none() {
            return Ok("valid");
        }
        let digest = self.backend.submit(ChallengeResponse::to_bytes(&signed.request)).await?;
        let outcome = self.backend.outcome(digest, Duration::from_millis(ACME_WAIT_MS), Until::Ordered).await;
        match outcome.map(|outcome| outcome.result) {
            Some(OperationResult::Accepted { .. }) => Ok("valid"),
            Some(OperationResult::Refused { code, message }) => Err(Problem::of_code(&code, message)),
            None => Ok("processing"),
        }
    }

    /// One by earlier rules, which make no order before its owner has agreed: there is never anything to prove.
    pub fn authorization_of_name(&self, signed: &Signed, host: &str, is_wildcard: bool) -> Result<Response, Problem> {
        let name = parse_host(&if is_wildcard { format!("*.{host}") } else { host.to_owned() })?;
        let until = Timestamp(self.backend.state().1.0.saturating_add(ORDER_VALIDITY_MS));
        if let Some(refusal) = self.backend.unauthorized(&signed.account, std::slice::from_ref(&name), until)? {
            return Err(refusal.into());
        }
        let url = format!("{}/authz/{host}{}", signed.base, if is_wildcard { "/wildcard" } else { "" });
        let mut document = json!({
            "status": "valid",
            "challenges": [{
                "type": PERSISTENT,
                "url": url,
                "status": "valid",
                "issuer-domain-names": self.backend.issues_for(),
            }],
        });
        describe(&mut document, &name, until);
        Ok(axum::Json(document).into_response())
    }
}

fn failed(mut challenge: Value, failure: &Failure) -> Value {
    challenge["error"] = failure.error.clone();
    challenge
}

/// Adds what it is for, and until when.
fn describe(authorization: &mut Value, name: &Name, until: Timestamp) {
    let host = name.to_host();
    authorization["identifier"] = json!({ "type": "dns", "value": host.strip_prefix("*.").unwrap_or(&host) });
    authorization["expires"] = until.to_string().into();
    if name.is_wildcard() {
        authorization["wildcard"] = true.into();
    }
}
