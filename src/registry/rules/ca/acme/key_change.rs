//! Requests to give an account another key (RFC 8555 §7.3.5), as clients sign them and as they are ordered: a request
//! by the old key, in which there is one by the new.
//!
//! A request names its cluster and expires, so that nobody can withhold it until the client has discarded the new key.
//! Its URL has the cluster. From protocol version 16 the expiry derives from its nonce, which keeps the URL constant for
//! clients that cache the directory or fetch it twice. A URL that contains the expiry works in every version.

use data_encoding::BASE64URL_NOPAD;
use serde::{Deserialize, Serialize};

use super::account::{Account, Jwk};
use super::json::{Strings, Value, strings, values};
use super::jws::{NotSigned, SignedRequest};
use crate::limits::{KEY_CHANGE_VALIDITY_MS, MAX_KEY_CHANGE, MAX_META_ROW};
use torrens_core::codec;
use torrens_core::crypto::digest::Digest;
use torrens_core::time::Timestamp;

/// What such a request begins with, where other operations have the digest of a network.
const MARK: &[u8; 32] = b"torrens: change ACME account key";
/// The same for a request to the constant URL.
const DATED_BY_NONCE: &[u8; 32] = b"torrens: ACME key change (nonce)";

const PATH: &str = "/acme/key-change/";

/// The offset of the issue time in a decoded nonce: milliseconds, in eight bytes, big-endian.
#[doc(hidden)]
pub const NONCE_TIME_OFFSET: usize = 1;

/// What the URL ends with.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeyChangePlace {
    /// Digest of the genesis.
    pub network: Digest,
    /// Agreed time after which it is void.
    pub until: Timestamp,
}

impl KeyChangePlace {
    pub fn id(&self) -> String {
        BASE64URL_NOPAD.encode(&codec::encode(self))
    }

    /// What the constant URL ends with.
    #[doc(hidden)]
    pub fn constant_id(network: &Digest) -> String {
        BASE64URL_NOPAD.encode(&network.0)
    }

    /// Reads the protected header of a request whose URL ends with [`Self::id`].
    fn dated_by_url(header: &Strings) -> Option<Self> {
        codec::decode(&id_in(header)?, MAX_META_ROW).ok()
    }

    /// Reads that of a request whose URL ends with [`Self::constant_id`].
    fn dated_by_nonce(header: &Strings) -> Option<Self> {
        let network = Digest(id_in(header)?.try_into().ok()?);
        let nonce = BASE64URL_NOPAD.decode(header.get("nonce")?.as_bytes()).ok()?;
        let issued = u64::from_be_bytes(*nonce.get(NONCE_TIME_OFFSET..)?.first_chunk()?);
        Some(Self { network, until: Timestamp(issued.saturating_add(KEY_CHANGE_VALIDITY_MS)) })
    }
}

fn id_in(header: &Strings) -> Option<Vec<u8>> {
    BASE64URL_NOPAD.decode(header.get("url")?.split_once(PATH)?.1.as_bytes()).ok()
}

/// A request whose signatures hold, both of them. Made by [`Self::read`] only. Whether the account may, the state says.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct KeyChange {
    pub account: Account,
    /// The one that it has now, if that is not in its URL.
    pub key: Option<Account>,
    /// The one that it is to have.
    pub new: Account,
    pub place: KeyChangePlace,
}

impl KeyChange {
    /// A request as it is ordered.
    pub fn to_bytes(request: &SignedRequest) -> Vec<u8> {
        let by_nonce = strings(&request.protected).and_then(|header| KeyChangePlace::dated_by_nonce(&header));
        request.to_ordered(if by_nonce.is_some() { DATED_BY_NONCE } else { MARK })
    }

    /// Whether ordered bytes are meant to be one whose URL contains its expiry.
    pub fn is_meant(bytes: &[u8]) -> bool {
        bytes.starts_with(MARK)
    }

    /// Whether they are meant to be one to the constant URL.
    #[doc(hidden)]
    pub fn is_dated_by_nonce(bytes: &[u8]) -> bool {
        bytes.starts_with(DATED_BY_NONCE)
    }

    /// What both keys signed. The cheap checks come first.
    pub fn read(bytes: &[u8]) -> Result<Self, NotSigned> {
        let by_nonce = Self::is_dated_by_nonce(bytes);
        let mark = if by_nonce { DATED_BY_NONCE } else { MARK };
        let outer = SignedRequest::of_ordered(mark, bytes, MAX_KEY_CHANGE).ok_or(NotSigned::Malformed)?;
        let header = strings(&outer.protected).ok_or(NotSigned::Malformed)?;
        let url = header.get("url").ok_or(NotSigned::Malformed)?;
        let place =
            if by_nonce { KeyChangePlace::dated_by_nonce(&header) } else { KeyChangePlace::dated_by_url(&header) };
        let place = place.ok_or(NotSigned::Malformed)?;
        let inner = SignedRequest::from_json(&outer.payload).ok_or(NotSigned::Malformed)?;
        let mut inner_header = values(&inner.protected).ok_or(NotSigned::Malformed)?;
        let mut payload = values(&inner.payload).ok_or(NotSigned::Malformed)?;
        let is_same = |value: Option<&Value>, text: Option<&String>| {
            text.is_some_and(|text| value.and_then(Value::text) == Some(text))
        };
        if !is_same(inner_header.get("url"), Some(url)) || !is_same(payload.get("account"), header.get("kid")) {
            return Err(NotSigned::Malformed);
        }
        let key_in = |value: Option<Value>| match value {
            Some(Value::Strings(members)) => Jwk::of_strings(members).and_then(|jwk| Account::of_jwk(&jwk)),
            _ => None,
        };
        let new = key_in(inner_header.remove("jwk")).ok_or(NotSigned::Account)?;
        let old = key_in(payload.remove("oldKey")).ok_or(NotSigned::Account)?;
        let algorithm = inner_header.get("alg").and_then(Value::text);
        if algorithm != Some(new.algorithm()) || !inner.is_signed_by(&new) {
            return Err(NotSigned::Signature);
        }
        let account = outer.account(&header)?;
        if old != *outer.key.as_ref().unwrap_or(&account) {
            return Err(NotSigned::Account);
        }
        Ok(Self { account, key: outer.key, new, place })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ca::acme::request::tests::Client;

    const PLACE: KeyChangePlace = KeyChangePlace { network: Digest([1; 32]), until: Timestamp(7) };

    fn read(request: &SignedRequest) -> Result<KeyChange, NotSigned> {
        KeyChange::read(&KeyChange::to_bytes(request))
    }

    #[test]
    fn both_keys_sign_and_each_names_the_other() {
        let [old, new, other] = [1, 2, 3].map(Client::new);
        let change = read(&old.change_key(&new, &old, PLACE)).unwrap();
        assert_eq!((&change.account, &change.new, change.place), (&old.account, &new.account, PLACE));
        assert_eq!(read(&old.change_key(&new, &other, PLACE)), Err(NotSigned::Account), "another old key is named");
        let of_other = KeyChange { account: other.account.clone(), ..change };
        assert_eq!(read(&other.change_key(&new, &other, PLACE)), Ok(of_other));
    }

    /// With the other prefix, a request would have a second digest, or execute in an earlier protocol version.
    #[test]
    fn a_request_to_the_constant_url_expires_with_its_nonce_and_has_its_own_prefix() {
        let [old, new] = [1, 2].map(Client::new);
        let dated = old.change_key(&new, &old, PLACE);
        let nonce = format!("{:?}", BASE64URL_NOPAD.encode(&[3, 0, 0, 0, 0, 0, 0, 1, 0, 9]));
        let id = KeyChangePlace::constant_id(&PLACE.network);
        let edit = |part: &[u8]| String::from_utf8_lossy(part).replace(&PLACE.id(), &id).replace("\"n\"", &nonce);
        let inner = SignedRequest::from_json(&dated.payload).unwrap();
        let inner = new.sign(&edit(&inner.protected), &edit(&inner.payload));
        let [protected, payload, signature] =
            [inner.protected, inner.payload, inner.signature].map(|part| BASE64URL_NOPAD.encode(&part));
        let inner = serde_json::json!({ "protected": protected, "payload": payload, "signature": signature });
        let constant = old.sign(&edit(&dated.protected), &inner.to_string());
        let until = Timestamp(256 + KEY_CHANGE_VALIDITY_MS);
        assert_eq!(read(&constant).unwrap().place, KeyChangePlace { until, ..PLACE });
        for bytes in [constant.to_ordered(MARK), dated.to_ordered(DATED_BY_NONCE)] {
            assert_eq!(KeyChange::read(&bytes), Err(NotSigned::Malformed));
        }
    }

    #[test]
    fn flipping_any_bit_invalidates_the_request() {
        let [old, new] = [1, 2].map(Client::new);
        let bytes = KeyChange::to_bytes(&old.change_key(&new, &old, PLACE));
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert!(KeyChange::read(&changed).is_err(), "byte {at}");
        }
    }

    #[test]
    fn the_accounts_new_key_signs_the_next_change() {
        let [first, second, third] = [1, 2, 3].map(Client::new);
        let mut request = second.change_key_of(&first.account, &third, &second, PLACE);
        assert_eq!(read(&request), Err(NotSigned::Signature));
        request.key = Some(second.account.clone());
        let change = read(&request).unwrap();
        assert_eq!((change.account, change.key, change.new), (first.account, Some(second.account), third.account));
    }
}
