//! Authorizations and their challenges (RFC 8555 §7.5). Their URLs contain their parameters, and their status follows
//! from the state.
//!
//! A challenge is checked locally before it is submitted, so a client without a record in the title causes no work at
//! other replicas. A failure is therefore known only to the replica that checked it.

use std::sync::Arc;
use std::time::Duration;

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::consensus::Submitted;
use super::identifiers::parse_host;
use super::problem::Problem;
use super::request::Signed;
use super::{Issuer, Server};
use crate::limits::{ACME_RECORD_WAIT_MS, ORDER_VALIDITY_MS};
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::time::Timestamp;
use torrens_registry::ca::acme::deactivation::Deactivation;
use torrens_registry::ca::acme::{Account, Authorization, Challenge, ChallengeResponse};
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rules::WITH_ACME_ACCOUNTS;
use torrens_zone::name::Name;

/// The challenge that a consent record satisfies ([`torrens_registry::ca::acme::consent`]).
const PERSISTENT: &str = "dns-persist-01";

/// Why an authorization can no longer become valid.
#[derive(Clone)]
pub enum Ended {
    /// The challenge of this type failed.
    Failed(&'static str, Arc<Problem>),
    Deactivated,
}

impl Ended {
    /// The error of the authorization's order.
    pub fn problem(&self) -> Problem {
        match self {
            Self::Failed(_, problem) => Problem::clone(problem),
            Self::Deactivated => {
                Problem::new(StatusCode::FORBIDDEN, "unauthorized", "an authorization was deactivated")
            }
        }
    }
}

enum Status {
    Valid,
    Pending(Refusal),
    Ended(Ended),
    Expired,
}

#[derive(Deserialize)]
struct Update {
    status: Option<String>,
}

/// Each account has its own status for an authorization's URL.
fn key(account: &Account, authorization: &Authorization) -> Digest {
    hash("torrens ACME authorization status", &[account.thumbprint().as_bytes(), authorization.id().as_bytes()])
}

impl<B: Issuer> Server<B> {
    pub fn find_authorization(&self, id: &str) -> Option<Authorization> {
        Authorization::of_id(id).filter(|authorization| authorization.network == self.backend.network())
    }

    pub fn ended(&self, account: &Account, authorization: &Authorization) -> Option<Ended> {
        let state = self.backend.replicated_state();
        if state.is_some_and(|state| state.authorizations.is_deactivated(authorization, &account.thumbprint())) {
            return Some(Ended::Deactivated);
        }
        self.ended.get(&key(account, authorization))
    }

    fn authorization_status(&self, account: &Account, authorization: &Authorization) -> Result<Status, Problem> {
        let Authorization { name, until, .. } = authorization;
        if let Some(ended) = self.ended(account, authorization) {
            return Ok(Status::Ended(ended));
        }
        if *until < self.backend.state().1 {
            return Ok(Status::Expired);
        }
        Ok(self
            .backend
            .unauthorized(account, std::slice::from_ref(name), *until)?
            .map_or(Status::Valid, Status::Pending))
    }

    /// Returns or deactivates (§7.5.2) an authorization.
    pub async fn authorization(&self, signed: &Signed, authorization: &Authorization) -> Result<Response, Problem> {
        let mut status = self.authorization_status(&signed.account, authorization)?;
        if !signed.request.payload.is_empty() {
            self.deactivate_authorization(signed, authorization, &status).await?;
            status = Status::Ended(Ended::Deactivated);
        }
        // No DNS challenge proves control of an address (RFC 8738 §7). Only its owner's consent record does.
        let address = self.address_of(&authorization.name);
        let offered = Challenge::ALL.map(Challenge::kind).into_iter().filter(|_| address.is_none());
        let offered = offered.chain([PERSISTENT]).collect();
        let (name, kinds) = match &status {
            Status::Valid => ("valid", vec![self.validated_by(&signed.account, authorization)]),
            Status::Pending(_) => ("pending", offered),
            Status::Ended(Ended::Failed(kind, _)) => ("invalid", vec![*kind]),
            Status::Ended(Ended::Deactivated) => ("deactivated", offered),
            Status::Expired => ("expired", offered),
        };
        let challenges: Vec<_> =
            kinds.into_iter().map(|kind| self.challenge(signed, authorization, kind, &status)).collect();
        let mut document = json!({ "status": name, "challenges": challenges });
        if let Status::Pending(refusal) = status {
            document["detail"] = refusal.to_string().into();
        }
        describe(&mut document, &authorization.name, authorization.until);
        if address.is_some() {
            document["identifier"] = self.identifier(&authorization.name);
        }
        Ok(axum::Json(document).into_response())
    }

    async fn deactivate_authorization(
        &self,
        signed: &Signed,
        authorization: &Authorization,
        status: &Status,
    ) -> Result<(), Problem> {
        if signed.payload::<Update>()?.status.as_deref() != Some("deactivated") {
            return Err(Problem::malformed("an authorization's status can only be changed to \"deactivated\""));
        }
        match status {
            Status::Ended(Ended::Deactivated) => Ok(()),
            Status::Ended(Ended::Failed(..)) | Status::Expired => {
                Err(Problem::malformed("only a pending or valid authorization can be deactivated"))
            }
            // It grants nothing at any replica, so there is nothing to replicate.
            Status::Pending(_) => {
                self.ended.insert(key(&signed.account, authorization), Ended::Deactivated);
                Ok(())
            }
            Status::Valid if self.backend.state().0 < WITH_ACME_ACCOUNTS => Err(Problem::malformed(format!(
                "deactivating a valid authorization requires protocol version {WITH_ACME_ACCOUNTS}"
            ))),
            Status::Valid => {
                let request = Deactivation::to_bytes(&signed.request, None);
                self.execute(request, "the deactivation is not committed yet: it is safe to retry").await
            }
        }
    }

    /// The type of the challenge that made an authorization valid.
    fn validated_by(&self, account: &Account, authorization: &Authorization) -> &'static str {
        self.backend.challenge_met(account, authorization).map_or(PERSISTENT, Challenge::kind)
    }

    /// The issuer names that a dns-persist-01 record for `name` may have.
    fn issuer_names(&self, name: &Name) -> Vec<String> {
        let issuer = self.backend.replicated_state().and_then(|state| state.validator().issuer_name(name));
        issuer.map_or_else(|| self.backend.issues_for(), |issuer| vec![issuer.to_host()])
    }

    fn challenge(&self, signed: &Signed, authorization: &Authorization, kind: &str, status: &Status) -> Value {
        let url = format!("{}/challenge/{}/{kind}", signed.base, authorization.id());
        let mut document = json!({ "type": kind, "url": url, "status": "invalid", "token": authorization.token() });
        match status {
            Status::Valid => {
                let state = self.backend.replicated_state().filter(|_| kind != PERSISTENT);
                let recorded =
                    state.and_then(|state| state.validated(&signed.account.thumbprint(), &authorization.name));
                // A consent record is checked when the order is created.
                let created = Timestamp(authorization.until.0.saturating_sub(ORDER_VALIDITY_MS));
                document["status"] = "valid".into();
                document["validated"] = recorded.unwrap_or(created).to_string().into();
            }
            Status::Pending(_) => document["status"] = "pending".into(),
            Status::Ended(Ended::Failed(failed, problem)) if *failed == kind => document["error"] = problem.document(),
            Status::Ended(_) | Status::Expired => {}
        }
        if kind == PERSISTENT {
            // It has no use for the token, but there are clients that read no challenge without one.
            document["accounturi"] = format!("{}/acct/{}", signed.base, signed.account.thumbprint()).into();
            // The draft has had both names for them.
            document["issuer-domain-names"] = self.issuer_names(&authorization.name).into();
            document["issuerDomainNames"] = self.issuer_names(&authorization.name).into();
        }
        document
    }

    /// Returns a challenge, after validating it if the request has a payload (§7.5.1).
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
        let (account, is_response) = (&signed.account, !signed.request.payload.is_empty());
        if is_response {
            signed.payload::<Map<String, Value>>()?;
        }
        if is_response && matches!(self.authorization_status(account, authorization)?, Status::Pending(_)) {
            self.validate(signed, authorization, challenge).await?;
        }
        let status = self.authorization_status(account, authorization)?;
        let mut document = self.challenge(signed, authorization, kind, &status);
        if is_response && matches!(status, Status::Pending(_)) {
            document["status"] = "processing".into();
        }
        let mut response = axum::Json(document).into_response();
        let up = HeaderValue::from_str(&format!("<{}/authz/{}>;rel=\"up\"", signed.base, authorization.id()));
        response.headers_mut().extend(up.ok().map(|up| (header::LINK, up)));
        Ok(response)
    }

    /// Looks for the challenge's record, and stores the result. `None` stands for [`PERSISTENT`], whose success needs no
    /// storing. An error leaves the authorization pending.
    async fn validate(
        &self,
        signed: &Signed,
        authorization: &Authorization,
        challenge: Option<Challenge>,
    ) -> Result<(), Problem> {
        let record = challenge.map(|challenge| {
            let record = challenge.record(authorization, &signed.account_url, signed.key());
            record.ok_or_else(|| Problem::malformed("the name is too long for a challenge record"))
        });
        let (record, wait) = (record.transpose()?, Duration::from_millis(ACME_RECORD_WAIT_MS));
        if let Err(refusal) = self.backend.when_met(&signed.account, authorization, record.as_ref(), wait).await {
            let problem = if let Refusal::ChallengeNotMet { at, .. } = &refusal
                && let Some(detour) = self.backend.detour(at)
            {
                Problem::of_code(refusal.code(), format!("{detour}. As it is, {refusal}"))
            } else {
                refusal.into()
            };
            let failed = Ended::Failed(challenge.map_or(PERSISTENT, Challenge::kind), Arc::new(problem));
            self.ended.insert(key(&signed.account, authorization), failed);
            return Ok(());
        }
        if record.is_none()
            || matches!(self.submit(ChallengeResponse::to_bytes(&signed.request), &[]).await?, Submitted::Accepted)
        {
            self.accounts.note_authorized(&signed.account).await;
        }
        Ok(())
    }

    /// An authorization before protocol version 12, where an order exists only if its account is already authorized.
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
                "validated": self.backend.state().1.to_string(),
                "issuer-domain-names": self.issuer_names(&name),
            }],
        });
        describe(&mut document, &name, until);
        Ok(axum::Json(document).into_response())
    }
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
