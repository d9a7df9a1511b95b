//! Accounts (RFC 8555 §7.3).

use std::time::Duration;

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Deserialize;
use serde_json::json;

use super::problem::Problem;
use super::request::Signed;
use super::{Issuer, Server};
use crate::http::Until;
use crate::limits::ACME_WAIT_MS;
use torrens_client::report::OperationResult;
use torrens_machine::account_keys::Holder;
use torrens_registry::ca::acme::KeyChange;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct NewAccount {
    #[serde(default)]
    only_return_existing: bool,
}

#[derive(Deserialize)]
struct AccountUpdate {
    status: Option<String>,
}

fn described() -> Response {
    axum::Json(json!({ "status": "valid" })).into_response()
}

impl<B: Issuer> Server<B> {
    /// Every account exists: it is its key, or the one that it had first.
    pub fn new_account(&self, signed: &Signed) -> Result<Response, Problem> {
        let wanted: NewAccount = signed.payload()?;
        let (account, exists) = match self.backend.account_keys().holder(&signed.account) {
            Holder::Itself => (signed.account.clone(), wanted.only_return_existing),
            Holder::Account(account) => (account, true),
            Holder::Nobody => {
                let detail = "the account that used this key has changed to another key: generate a new key";
                return Err(Problem::new(StatusCode::FORBIDDEN, "unauthorized", detail));
            }
        };
        let status = if exists { StatusCode::OK } else { StatusCode::CREATED };
        Ok((status, [(header::LOCATION, signed.url_of(&account))], described()).into_response())
    }

    pub fn account(&self, signed: &Signed) -> Result<Response, Problem> {
        if !signed.request.payload.is_empty() && signed.payload::<AccountUpdate>()?.status.is_some() {
            let detail = "accounts are not stored and cannot be deactivated: remove the account's authorization with \
                 `torrens title allow-acme … --remove`";
            return Err(Problem::malformed(detail));
        }
        Ok(described())
    }

    /// Gives the account another key, at all replicas (§7.3.5).
    pub async fn change_key(&self, signed: &Signed) -> Result<Response, Problem> {
        let request = KeyChange::to_bytes(&signed.request);
        let new = KeyChange::read(&request).map_err(|error| Problem::malformed(error.to_string()))?.new;
        let holder = match self.backend.account_keys().holder(&new) {
            Holder::Itself => Some(new),
            Holder::Account(account) => Some(account),
            Holder::Nobody => None,
        };
        let holder = holder.map(|account| signed.url_of(&account));
        let changed = match self.backend.submit(request).await {
            Ok(digest) => self.backend.outcome(digest, Duration::from_millis(ACME_WAIT_MS), Until::Ordered).await,
            Err(error) => return Err(Problem::from(error).with_holder(holder)),
        };
        match changed.map(|outcome| outcome.result) {
            Some(OperationResult::Accepted { .. }) => Ok(described()),
            Some(OperationResult::Refused { code, message }) => {
                Err(Problem::of_code(&code, message).with_holder(holder))
            }
            None => {
                let detail = "the key change is not committed yet: check which key the account has before you discard \
                     either";
                Err(Problem::new(StatusCode::SERVICE_UNAVAILABLE, "serverInternal", detail))
            }
        }
    }
}
