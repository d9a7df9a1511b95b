//! Account requests (RFC 8555 §7.3). These functions write to disk, so they run on a blocking thread.

use std::sync::Arc;

use hyper::{StatusCode, header};
use serde::Deserialize;
use serde_json::json;

use super::credentials::Binding;
use super::problem::{Problem, Response, document, with_header};
use super::request::{Jws, Origin, Signed, WITHDRAWN, parse_object, unusable_account};
use super::store::Record;
use super::{Gateway, random_id};
use crate::limits::{MAX_GATEWAY_CONTACT, MAX_GATEWAY_CONTACTS};
use torrens_registry::ca::acme::Account;
use torrens_registry::ca::acme::account::Jwk;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct NewAccount {
    contact: Option<Vec<String>>,
    only_return_existing: Option<bool>,
    external_account_binding: Option<Binding>,
}

#[derive(Deserialize)]
struct AccountUpdate {
    contact: Option<Vec<String>>,
    status: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct KeyChange {
    account: String,
    old_key: Jwk,
}

impl Gateway {
    pub(super) fn new_account(&self, origin: &Origin, signed: &Signed) -> Result<Response, Problem> {
        if signed.caller.is_some() {
            return Err(Problem::malformed("a newAccount request must use `jwk`"));
        }
        let NewAccount { contact, only_return_existing, external_account_binding: binding } = signed.payload()?;
        let writer = self.accounts.writer();
        let existing = self.accounts.with_key(&signed.key);
        if let Some(account) = &existing {
            account.check_active()?;
            // An account whose credential was withdrawn must be admitted again.
            if self.credentials.get(account.credential.as_deref(), origin).is_some() {
                return Ok(describe(StatusCode::OK, origin, account));
            }
        }
        if only_return_existing == Some(true) {
            return Err(unusable_account(existing.map_or("this agent has no account with that key", |_| WITHDRAWN)));
        }
        let credential =
            binding.as_ref().map(|it| self.credentials.verify(it, &signed.key, &signed.url)).transpose()?;
        if self.credentials.get(credential.as_deref(), origin).is_none() {
            let detail = "configure the client with the external account binding that `torrens agent --acme` wrote";
            return Err(Problem::new(StatusCode::FORBIDDEN, "externalAccountRequired", detail));
        }
        let contact = check_contacts(contact.unwrap_or_default())?;
        let id = existing.map_or_else(random_id, |account| account.id.clone());
        let record = Record { id, key: signed.key.clone(), credential, binding, contact, deactivated: false };
        let account = writer.save(record)?;
        Ok(describe(StatusCode::CREATED, origin, &account))
    }

    pub(super) fn update_account(&self, origin: &Origin, signed: &Signed) -> Result<Response, Problem> {
        let writer = self.accounts.writer();
        let mut account = self.current_account(signed)?;
        if signed.url != origin.account_url(&account.id) {
            return Err(Problem::unauthorized("this account belongs to another client"));
        }
        if !signed.payload.is_empty() {
            let AccountUpdate { contact, status } = signed.payload()?;
            let contact = contact.map_or_else(|| Ok(account.contact.clone()), check_contacts)?;
            let deactivated = status.as_deref() == Some("deactivated");
            if deactivated || contact != account.contact {
                account = writer.save(Record { contact, deactivated, ..Record::clone(&account) })?;
            }
        }
        Ok(describe(StatusCode::OK, origin, &account))
    }

    /// §7.3.5.
    pub(super) fn change_key(&self, origin: &Origin, signed: &Signed) -> Result<Response, Problem> {
        let writer = self.accounts.writer();
        let account = self.current_account(signed)?;
        let inner = Jws::parse(&signed.payload)?;
        if inner.header.nonce.is_some() || inner.header.url != signed.url {
            return Err(Problem::malformed("the inner JWS must have the outer one's URL and no nonce"));
        }
        let key = inner.embedded_key()?;
        let change: KeyChange = parse_object(&inner.verify(&key)?, "key change")?;
        let is_old_key = Account::of_jwk(&change.old_key).as_ref() == Some(&account.key);
        if change.account != origin.account_url(&account.id) || !is_old_key {
            return Err(Problem::malformed("`account` and `oldKey` must identify the account that signed the request"));
        }
        if let Some(holder) = self.accounts.with_key(&key) {
            let conflict = Problem::new(StatusCode::CONFLICT, "malformed", "the new key already belongs to an account");
            return Ok(with_header(conflict.to_response(), header::LOCATION, &origin.account_url(&holder.id)));
        }
        let account = writer.save(Record { key, ..Record::clone(&account) })?;
        Ok(describe(StatusCode::OK, origin, &account))
    }

    /// Reads the caller's account again, because another request may have changed it since authentication.
    fn current_account(&self, signed: &Signed) -> Result<Arc<Record>, Problem> {
        let account = self.accounts.get(&signed.caller()?.account.id).filter(|account| account.key == signed.key);
        let account = account.ok_or_else(|| Problem::unauthorized("the account's key has changed"))?;
        account.check_active()?;
        Ok(account)
    }
}

fn describe(status: StatusCode, origin: &Origin, account: &Record) -> Response {
    let url = origin.account_url(&account.id);
    let mut body = json!({
        "status": if account.deactivated { "deactivated" } else { "valid" },
        "contact": account.contact,
        "orders": format!("{url}/orders"),
    });
    if let Some(binding) = &account.binding {
        body["externalAccountBinding"] = json!(binding);
    }
    with_header(document(status, &body), header::LOCATION, &url)
}

fn check_contacts(contacts: Vec<String>) -> Result<Vec<String>, Problem> {
    if contacts.len() > MAX_GATEWAY_CONTACTS || contacts.iter().any(|contact| contact.len() > MAX_GATEWAY_CONTACT) {
        let detail = format!("an account may have {MAX_GATEWAY_CONTACTS} contacts of {MAX_GATEWAY_CONTACT} bytes each");
        return Err(Problem::bad_request("invalidContact", detail));
    }
    for contact in &contacts {
        let address = contact.strip_prefix("mailto:");
        let address = address.ok_or_else(|| Problem::bad_request("unsupportedContact", "use a mailto: URL"))?;
        if !address.contains('@') || address.contains([',', '?']) {
            return Err(Problem::bad_request("invalidContact", "a contact must be one address without header fields"));
        }
    }
    Ok(contacts)
}
