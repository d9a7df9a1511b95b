//! The replica's ACME account, whose key is its link key.
//!
//! An owner authorizes an account, not a key. So when the link key changes, the replica changes the account's key
//! (RFC 8555 §7.3.5). The authorizations stay valid, and the old key can no longer order certificates. The CA allows
//! that only for an account with an unexpired certificate. Otherwise the new key is a new account, which keeps only
//! the consents that the state carries over.

use std::sync::Arc;

use anyhow::Context;
use data_encoding::BASE64URL_NOPAD;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::renewal::RetryTimer;
use crate::http::Backend;
use crate::limits::{ORDER_VALIDITY_MS, TLS_CHECK_INTERVAL};
use crate::node::api::Api;
use crate::node::process::clock;
use torrens_ceremony::hosts;
use torrens_core::crypto::ed25519::{PublicKey, SecretKey};
use torrens_machine::account_keys::{AccountKeys, Holder};
use torrens_machine::machine::Snapshot;
use torrens_registry::ca::acme::key_change::KeyChangePlace;
use torrens_registry::ca::acme::{Account, KeyChange, SignedRequest};
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::protocol::refusal::AdmissionError;

/// Replicas read only the paths of the URLs in a request.
pub(super) const BASE_URL: &str = "https://replica.invalid/acme";

/// The account that `key` signs for, or `None` if the account has replaced that key.
pub(super) fn account_of(key: &SecretKey, keys: &AccountKeys) -> Option<Account> {
    account_for(&key.public(), keys)
}

fn account_for(key: &PublicKey, keys: &AccountKeys) -> Option<Account> {
    let own = hosts::account(key);
    match keys.holder(&own) {
        Holder::Itself => Some(own),
        Holder::Account(account) => Some(account),
        Holder::Nobody => None,
    }
}

/// The account of an earlier link key, if the CA would let it change its key.
fn movable_account(key: &PublicKey, snapshot: &Snapshot) -> Option<Account> {
    account_for(key, &snapshot.account_keys).filter(|account| snapshot.certificates.has_ordered(&account.thumbprint()))
}

/// Whether `key` signs for an account that is in use.
fn has_account(key: &PublicKey, snapshot: &Snapshot) -> bool {
    let own = hosts::account(key);
    snapshot.account_keys.holder(&own) != Holder::Itself || snapshot.certificates.has_ordered(&own.thumbprint())
}

/// Whether [`take_over`] has yet to move the account of one of the `earlier` keys to `key`.
pub(super) fn awaits_move(key: &PublicKey, earlier: &[PublicKey], snapshot: &Snapshot) -> bool {
    !has_account(key, snapshot) && earlier.iter().any(|old| movable_account(old, snapshot).is_some())
}

/// A request to `url` by `account`, whose current key is `key`.
pub(super) fn request(key: &SecretKey, account: &Account, url: &str, payload: &Value) -> anyhow::Result<SignedRequest> {
    let signed = jws(key, &json!({ "alg": "EdDSA", "kid": url_of(account), "url": url }), payload);
    let mut request = SignedRequest::from_json(signed.to_string().as_bytes()).context("cannot encode the request")?;
    request.key = Some(hosts::account(&key.public())).filter(|key| key != account);
    Ok(request)
}

/// Moves the account of an earlier link key to `link_key`, if there is such an account. Erases the earlier keys from epoch
/// changes once they have no account to hand over.
pub(super) async fn take_over(api: Arc<Api>, link_key: Arc<SecretKey>) {
    let mut earlier = api.membership.keys.links.all();
    earlier.retain(|key| key.public() != link_key.public());
    let mut backoff = RetryTimer::default();
    while !earlier.is_empty() {
        let snapshot = api.snapshot();
        let is_done = has_account(&link_key.public(), &snapshot);
        let previous = earlier.iter().find_map(|key| Some((key, movable_account(&key.public(), &snapshot)?)));
        let until = snapshot.progress.agreed_time.max(clock::now()).later_by(ORDER_VALIDITY_MS / 1000);
        let is_current = snapshot.configuration().peer(api.me).is_some_and(|own| own.link_key == link_key.public());
        drop(snapshot);
        if is_current && (is_done || previous.is_none()) {
            for key in &earlier {
                if let Err(error) = api.membership.keys.links.erase_rotated(&key.public()) {
                    tracing::debug!(%error, "cannot erase a retired link key");
                }
            }
        }
        if is_done && is_current {
            return;
        }
        if let Some((old, account)) = previous
            && !is_done
            && api.ready().is_ok()
            && backoff.try_now(Instant::now())
        {
            let place = KeyChangePlace { network: api.network, until };
            let submit = async { anyhow::Ok(api.submit(key_change(old, &account, &link_key, place)?).await?) };
            match submit.await {
                Ok(_) => tracing::info!("moving the replica's ACME account to its new link key"),
                // The snapshot lags behind an earlier request, as it can after a restore. A later pass sees the result.
                Err(error) if is_already_moved(&error) => {
                    tracing::info!("the replica's ACME account has already left its earlier link key");
                }
                Err(error) => tracing::warn!(
                    "cannot move the replica's ACME account to its new link key: {error:#}. The replica retries; if \
                     this persists, run `torrens status`"
                ),
            }
        }
        sleep(TLS_CHECK_INTERVAL).await;
    }
}

fn is_already_moved(error: &anyhow::Error) -> bool {
    matches!(error.downcast_ref(), Some(AdmissionError::Refused(Refusal::NotAccountKey)))
}

fn key_change(old: &SecretKey, account: &Account, new: &SecretKey, place: KeyChangePlace) -> anyhow::Result<Vec<u8>> {
    let url = format!("{BASE_URL}/key-change/{}", place.id());
    let header = json!({ "alg": "EdDSA", "jwk": jwk(new), "url": url });
    let inner = jws(new, &header, &json!({ "account": url_of(account), "oldKey": jwk(old) }));
    Ok(KeyChange::to_bytes(&request(old, account, &url, &inner)?))
}

fn jws(key: &SecretKey, header: &Value, payload: &Value) -> Value {
    let [protected, payload] = [header, payload].map(|part| BASE64URL_NOPAD.encode(part.to_string().as_bytes()));
    let signature = BASE64URL_NOPAD.encode(&key.sign(format!("{protected}.{payload}").as_bytes()).to_bytes());
    json!({ "protected": protected, "payload": payload, "signature": signature })
}

fn jwk(key: &SecretKey) -> Value {
    json!({ "kty": "OKP", "crv": "Ed25519", "x": BASE64URL_NOPAD.encode(&key.public().0) })
}

fn url_of(account: &Account) -> String {
    format!("{BASE_URL}/acct/{}", account.id())
}

#[cfg(test)]
mod tests {
    use super::*;
    use torrens_core::crypto::digest::Digest;
    use torrens_core::time::Timestamp;

    #[test]
    fn the_first_and_later_key_changes_are_valid_requests() {
        let keys = [1, 2, 3].map(|seed| SecretKey::from_seed(&[seed; 32]));
        let [first, second, third] = keys.each_ref().map(|key| hosts::account(&key.public()));
        let place = KeyChangePlace { network: Digest([1; 32]), until: Timestamp(7) };
        let read = |old: usize| KeyChange::read(&key_change(&keys[old], &first, &keys[old + 1], place).unwrap());
        assert_eq!(read(0), Ok(KeyChange { account: first.clone(), key: None, new: second.clone(), place }));
        assert_eq!(read(1), Ok(KeyChange { account: first.clone(), key: Some(second), new: third, place }));
    }
}
