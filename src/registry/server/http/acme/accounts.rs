//! Accounts (RFC 8555 §7.3).

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use serde::Deserialize;
use serde_json::{Value, json};

use super::account_store::Record;
use super::problem::Problem;
use super::request::{Signed, bad_nonce, bad_public_key};
use super::{Issuer, Server, contacts};
use crate::limits::ACME_WAIT_MS;
use torrens_machine::account_keys::Holder;
use torrens_registry::ca::acme::account::Jwk;
use torrens_registry::ca::acme::deactivation::{Deactivation, Target, cluster_tag};
use torrens_registry::ca::acme::{Account, KeyChange, SignedRequest};
use torrens_registry::directory::rules::WITH_ACME_ACCOUNTS;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct NewAccount {
    contact: Option<Vec<String>>,
    only_return_existing: Option<bool>,
}

#[derive(Deserialize)]
struct AccountUpdate {
    contact: Option<Vec<String>>,
    status: Option<String>,
}

fn describe(signed: &Signed, account: &Account, record: &Record, code: StatusCode) -> Response {
    let (url, status) = (signed.url_of(account), if record.is_deactivated { "deactivated" } else { "valid" });
    let mut document = json!({ "status": status, "orders": format!("{url}/orders") });
    if !record.contact.is_empty() {
        document["contact"] = json!(record.contact);
    }
    (code, [(header::LOCATION, url)], axum::Json(document)).into_response()
}

impl<B: Issuer> Server<B> {
    /// Rejects a deactivated account (§7.3.6).
    pub fn check_active(&self, account: &Account) -> Result<(), Problem> {
        let is_deactivated = self.backend.account_keys().is_deactivated(account)
            || self.accounts.cached(account).is_some_and(|record| record.is_deactivated);
        if is_deactivated {
            let detail = "this account is deactivated: create another one with a new key";
            return Err(Problem::new(StatusCode::UNAUTHORIZED, "unauthorized", detail));
        }
        Ok(())
    }

    pub fn has_ordered(&self, account: &Account) -> bool {
        self.backend.replicated_state().is_some_and(|state| state.certificates.has_ordered(&account.thumbprint()))
    }

    /// The account whose current key this is, if it registered at this replica or appears in the replicated state.
    pub async fn known_account(&self, key: &Account) -> Option<Account> {
        let keys = self.backend.account_keys();
        match keys.holder(key) {
            Holder::Account(account) => Some(account),
            Holder::Nobody => None,
            Holder::Itself => {
                let is_known =
                    keys.is_deactivated(key) || self.has_ordered(key) || self.accounts.load(key).await.is_some();
                is_known.then(|| key.clone())
            }
        }
    }

    pub async fn new_account(&self, signed: &Signed) -> Result<Response, Problem> {
        let (wanted, key) = (signed.payload::<NewAccount>()?, &signed.account);
        if let Some(account) = self.known_account(key).await {
            let record = self.accounts.load(&account).await.unwrap_or_default();
            self.check_active(&account)?;
            return Ok(describe(signed, &account, &record, StatusCode::OK));
        }
        let only_existing = wanted.only_return_existing == Some(true);
        let missing = |detail: &str| Problem::new(StatusCode::BAD_REQUEST, "accountDoesNotExist", detail);
        if self.backend.account_keys().holder(key) == Holder::Nobody {
            let detail = "the account that used this key has changed to another key: generate a new key";
            return Err(if only_existing {
                missing(detail)
            } else {
                Problem::new(StatusCode::FORBIDDEN, "unauthorized", detail)
            });
        }
        if only_existing {
            // A client that reaches several replicas under one name may have registered at any of them.
            if signed.has_foreign_nonce || self.authorized_name(key).await != Ok(None) {
                return Ok(describe(signed, key, &Record::default(), StatusCode::OK));
            }
            return Err(missing("no account has this key: create one"));
        }
        let record = Record { contact: wanted.contact.unwrap_or_default(), ..Record::default() };
        contacts::check(&record.contact)?;
        self.accounts.save(key, record.clone()).await;
        Ok(describe(signed, key, &record, StatusCode::CREATED))
    }

    /// Returns, updates (§7.3.2) or deactivates (§7.3.6) the account.
    pub async fn account(&self, signed: &Signed) -> Result<Response, Problem> {
        let account = &signed.account;
        let mut record = self.accounts.load(account).await.unwrap_or_default();
        self.check_active(account)?;
        if !signed.request.payload.is_empty() {
            let update: AccountUpdate = signed.payload()?;
            if update.status.as_deref() == Some("deactivated") {
                self.deactivate_account(signed).await?;
                record.is_deactivated = true;
                self.accounts.save(account, Record { contact: Vec::new(), ..record.clone() }).await;
            } else if let Some(contact) = update.contact {
                contacts::check(&contact)?;
                record.contact = contact;
                record.is_authorized = record.is_authorized || self.authorized_name(account).await != Ok(None);
                self.accounts.save(account, record.clone()).await;
            }
        }
        Ok(describe(signed, account, &record, StatusCode::OK))
    }

    /// Replicates the deactivation, unless the account is authorized for nothing.
    async fn deactivate_account(&self, signed: &Signed) -> Result<(), Problem> {
        let name = self.authorized_name(&signed.account).await.map_err(|refusal| self.refused(refusal, &[]))?;
        let Some(name) = name else { return Ok(()) };
        if self.backend.state().0 < WITH_ACME_ACCOUNTS {
            return Err(Problem::malformed(format!(
                "deactivation requires protocol version {WITH_ACME_ACCOUNTS}: remove the account's authorization with \
                 `torrens title allow-acme … --remove`"
            )));
        }
        let request = Deactivation::to_bytes(&signed.request, Some(&name));
        let read = Deactivation::read(&request).map_err(|error| Problem::malformed(error.to_string()))?;
        // Nonces from an earlier release do not identify the cluster.
        if read.target != (Target::Account { cluster: cluster_tag(&self.backend.network()), authorized_for: name }) {
            return Err(bad_nonce());
        }
        self.execute(request, "the deactivation is not committed yet: it is safe to retry").await
    }

    /// Gives the account another key, at all replicas (§7.3.5).
    pub async fn change_key(&self, signed: &Signed) -> Result<Response, Problem> {
        let inner = SignedRequest::from_json(&signed.request.payload);
        let header = inner.and_then(|inner| serde_json::from_slice::<Value>(&inner.protected).ok()).unwrap_or_default();
        if header.get("nonce").is_some() {
            return Err(Problem::malformed("the inner JWS of a key change must not have a nonce"));
        }
        let outer = serde_json::from_slice::<Value>(&signed.request.protected).unwrap_or_default();
        if header.is_object() && header["url"] != outer["url"] {
            return Err(Problem::malformed("the inner and outer JWS of a key change must have the same `url`"));
        }
        if let Ok(jwk) = Jwk::deserialize(&header["jwk"]) {
            Account::check_jwk(&jwk).map_err(bad_public_key)?;
        }
        let request = KeyChange::to_bytes(&signed.request);
        let KeyChange { new, place, .. } =
            KeyChange::read(&request).map_err(|error| Problem::malformed(error.to_string()))?;
        if KeyChange::is_dated_by_nonce(&request) && place.until.0 < self.backend.state().1.0 + ACME_WAIT_MS {
            return Err(bad_nonce());
        }
        if let Some(holder) = self.known_account(&new).await {
            let conflict = Problem::new(StatusCode::CONFLICT, "malformed", "an account already uses the new key");
            return Err(conflict.with_location(&signed.url_of(&holder)));
        }
        let if_pending =
            "the key change is not committed yet: check which key the account has before you discard either";
        self.execute(request, if_pending).await?;
        let record = self.accounts.load(&signed.account).await.unwrap_or_default();
        Ok(describe(signed, &signed.account, &record, StatusCode::OK))
    }
}
