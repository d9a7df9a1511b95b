//! The request that finalizes an order (RFC 8555 §7.4).

use data_encoding::BASE64URL_NOPAD;

use super::account::Account;
use super::json::strings;
pub use super::jws::{NotSigned, SignedRequest};
use super::order::Order;
use crate::ca::csr::{CertificateRequest, CsrError, is_ecdsa_sha512, names, reverse_names};
use crate::ca::csr_version::nonstandard_csr_version;
use crate::limits::MAX_FINALIZATION;

/// What a finalized order begins with, where other operations have the digest of a network.
const MARK: &[u8; 32] = b"torrens: finalize an ACME order ";

/// An order that its account finalized, for the key in its certification request. Made by [`Self::read`] only.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Finalization {
    account: Account,
    /// The one that it has now, if that is not in its URL.
    key: Option<Account>,
    order: Order,
    /// SubjectPublicKeyInfo, DER.
    public_key: Vec<u8>,
    is_ecdsa_sha512: bool,
    is_for_addresses: bool,
    has_nonstandard_version: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotFinalized {
    #[error("malformed request to finalize an order")]
    Malformed,
    #[error(transparent)]
    NotSigned(#[from] NotSigned),
    #[error("the CSR must contain exactly the names in the order (RFC 8555 §7.4)")]
    Names,
    #[error("invalid CSR: {0}")]
    Csr(String),
}

impl From<CsrError> for NotFinalized {
    fn from(error: CsrError) -> Self {
        Self::Csr(error.to_string())
    }
}

impl Finalization {
    /// A request as it is ordered.
    pub fn to_bytes(request: &SignedRequest) -> Vec<u8> {
        request.to_ordered(MARK)
    }

    /// Whether ordered bytes are meant to be one.
    pub fn is_meant(bytes: &[u8]) -> bool {
        bytes.starts_with(MARK)
    }

    /// What the account that signed it asks for. The cheap checks come first.
    pub fn read(bytes: &[u8]) -> Result<Self, NotFinalized> {
        let request = SignedRequest::of_ordered(MARK, bytes, MAX_FINALIZATION).ok_or(NotFinalized::Malformed)?;
        let header = strings(&request.protected).ok_or(NotFinalized::Malformed)?;
        let order = header.get("url").and_then(|url| order_in(url)).ok_or(NotFinalized::Malformed)?;
        let account = request.account(&header)?;
        let payload = strings(&request.payload).ok_or(NotFinalized::Malformed)?;
        let csr = payload.get("csr").and_then(|csr| BASE64URL_NOPAD.decode(csr.as_bytes()).ok());
        let csr = csr.ok_or(NotFinalized::Malformed)?;
        // Otherwise whoever answers the client in a replica's name could give it another order to finalize.
        let ordered = order.names.iter().map(|name| name.to_host());
        let asked = names(&csr);
        let is_for_addresses = asked.is_none() && reverse_names(&csr) == Some(order.names.iter().cloned().collect());
        if !is_for_addresses && asked != Some(ordered.collect()) {
            // What is no request at all is called that.
            if asked.is_none() {
                CertificateRequest::from_der(&csr)?;
            }
            return Err(NotFinalized::Names);
        }
        let CertificateRequest { spki_der } = CertificateRequest::from_der(&csr)?;
        let is_ecdsa_sha512 = is_ecdsa_sha512(&csr);
        Ok(Self {
            account,
            key: request.key,
            order,
            public_key: spki_der,
            is_ecdsa_sha512,
            is_for_addresses,
            has_nonstandard_version: nonstandard_csr_version(&csr).is_some(),
        })
    }

    pub fn account(&self) -> &Account {
        &self.account
    }

    /// The key that signed it, if it is not the one in the account's URL.
    pub fn key(&self) -> Option<&Account> {
        self.key.as_ref()
    }

    pub fn order(&self) -> &Order {
        &self.order
    }

    pub fn public_key(&self) -> &[u8] {
        &self.public_key
    }

    /// Whether the CSR has addresses, of which the order has the reverse names.
    #[doc(hidden)]
    pub fn is_for_addresses(&self) -> bool {
        self.is_for_addresses
    }

    /// Unstable: whether the CSR's version field is not 0.
    #[doc(hidden)]
    pub fn has_nonstandard_version(&self) -> bool {
        self.has_nonstandard_version
    }

    /// Whether the CSR is signed with ECDSA and SHA-512.
    #[doc(hidden)]
    pub fn is_ecdsa_sha512(&self) -> bool {
        self.is_ecdsa_sha512
    }
}

/// The order whose URL to finalize it this is (§7.4).
#[doc(hidden)]
pub fn order_in(url: &str) -> Option<Order> {
    let (_, path) = url.split_once("/acme/order/")?;
    Order::of_id(path.strip_suffix("/finalize")?)
}

#[cfg(any(test, debug_assertions))]
#[cfg_attr(not(test), allow(dead_code, unused_imports))]
#[doc(hidden)]
pub mod tests {
    use super::*;
    use crate::ca::acme::authorization::Authorization;
    use crate::ca::acme::key_change::KeyChangePlace;
    use crate::ca::testing::golden;
    use torrens_core::crypto::ed25519::SecretKey;
    use torrens_core::time::Timestamp;
    use torrens_zone::name::Name;

    /// A client with a key of its own.
    pub struct Client {
        key: SecretKey,
        pub account: Account,
    }

    impl Client {
        pub fn new(seed: u8) -> Self {
            let key = SecretKey::from_seed(&[seed; 32]);
            let jwk = jwk_of(&key);
            Self { account: Account::of_jwk(&serde_json::from_str(&jwk).unwrap()).unwrap(), key }
        }

        pub fn jwk(&self) -> String {
            jwk_of(&self.key)
        }

        pub fn sign(&self, protected: &str, payload: &str) -> SignedRequest {
            let [protected, payload] = [protected, payload].map(|part| part.as_bytes().to_vec());
            let signed = [&protected, &payload].map(|part| BASE64URL_NOPAD.encode(part)).join(".");
            let signature = self.key.sign(signed.as_bytes()).to_bytes().to_vec();
            SignedRequest { protected, payload, signature, key: None }
        }

        fn protected(&self, account: &Account, path: &str) -> String {
            let kid = format!("https://ca.example/acme/acct/{}", account.id());
            format!(r#"{{"alg":"EdDSA","kid":"{kid}","nonce":"n","url":"https://ca.example/acme/{path}"}}"#)
        }

        /// The header of a request about a challenge of this kind.
        pub fn challenge(&self, authorization: &Authorization, kind: &str) -> String {
            self.protected(&self.account, &format!("challenge/{}/{kind}", authorization.id()))
        }

        /// Asks for the key of `new` in the place of its own, which it calls that of `old`.
        pub fn change_key(&self, new: &Self, old: &Self, place: KeyChangePlace) -> SignedRequest {
            self.change_key_of(&self.account, new, old, place)
        }

        pub fn change_key_of(&self, account: &Account, new: &Self, old: &Self, place: KeyChangePlace) -> SignedRequest {
            let url = format!("https://ca.example/acme/key-change/{}", place.id());
            let inner = format!(r#"{{"alg":"EdDSA","jwk":{},"url":"{url}"}}"#, new.jwk());
            let account_url = format!("https://ca.example/acme/acct/{}", account.id());
            let inner = new.sign(&inner, &format!(r#"{{"account":"{account_url}","oldKey":{}}}"#, old.jwk()));
            let [protected, payload, signature] =
                [&inner.protected, &inner.payload, &inner.signature].map(|part| BASE64URL_NOPAD.encode(part));
            let inner = format!(r#"{{"protected":"{protected}","payload":"{payload}","signature":"{signature}"}}"#);
            self.sign(&self.protected(account, &format!("key-change/{}", place.id())), &inner)
        }

        /// As a client finalizes an order, at whichever replica.
        pub fn finalize(&self, order: &Order, nonce: &str) -> SignedRequest {
            let label = order.names[0].to_string().replace(".names.example.", "").replace('*', "_");
            self.finalize_with(order, nonce, &format!("csr-{label}"))
        }

        /// Like [`Self::finalize`], with the CSR in this golden file.
        pub fn finalize_with(&self, order: &Order, nonce: &str, csr: &str) -> SignedRequest {
            let base = "https://ca.example/acme";
            let url = format!("{base}/order/{}/finalize", order.id());
            let kid = format!("{base}/acct/{}", self.account.id());
            let csr = BASE64URL_NOPAD.encode(&golden(csr));
            let protected = format!(r#"{{"alg":"EdDSA","kid":"{kid}","nonce":"{nonce}","url":"{url}"}}"#);
            self.sign(&protected, &format!(r#"{{"csr":"{csr}"}}"#))
        }
    }

    fn jwk_of(key: &SecretKey) -> String {
        format!(r#"{{"kty":"OKP","crv":"Ed25519","x":"{}"}}"#, BASE64URL_NOPAD.encode(&key.public().0))
    }

    pub fn order(names: &[&str], until: Timestamp) -> Order {
        let names = names.iter().map(|name| Name::parse(name, None).unwrap()).collect();
        Order { names, until, number: [7; 16], days: None, uses: None }
    }

    #[test]
    fn a_finalization_yields_the_account_the_names_and_the_key() {
        let (client, order) = (Client::new(1), order(&["alice.names.example."], Timestamp(7)));
        let read = Finalization::read(&Finalization::to_bytes(&client.finalize(&order, "n"))).unwrap();
        assert_eq!((read.account(), read.order()), (&client.account, &order));
        assert_eq!(read.public_key(), CertificateRequest::parse(&golden("csr-alice")).unwrap().spki_der);
    }

    #[test]
    fn flipping_any_bit_invalidates_the_request() {
        let bytes =
            Finalization::to_bytes(&Client::new(1).finalize(&order(&["alice.names.example."], Timestamp(7)), "n"));
        for at in 0..bytes.len() {
            let mut changed = bytes.clone();
            changed[at] ^= 1;
            assert!(Finalization::read(&changed).is_err(), "byte {at}");
            assert!(Finalization::read(&bytes[..at]).is_err());
        }
    }

    #[test]
    fn a_wrong_algorithm_account_or_url_is_rejected() {
        let (client, other) = (Client::new(1), Client::new(2));
        let order = order(&["alice.names.example."], Timestamp(7));
        let sound = client.finalize(&order, "n");
        let (protected, payload) =
            (String::from_utf8(sound.protected.clone()).unwrap(), String::from_utf8(sound.payload.clone()).unwrap());
        let read = |protected: &str, payload: &str| {
            Finalization::read(&Finalization::to_bytes(&client.sign(protected, payload))).err()
        };
        assert_eq!(read(&protected, &payload), None);
        for algorithm in ["none", "HS256", "RS256", "ES256", ""] {
            let other = protected.replace("EdDSA", algorithm);
            assert_eq!(read(&other, &payload), Some(NotSigned::Signature.into()), "{algorithm}");
        }
        let stolen = protected.replace(&client.account.id(), &other.account.id());
        assert_eq!(read(&stolen, &payload), Some(NotSigned::Signature.into()));
        assert_eq!(read(&protected.replace("kid", "jwk"), &payload), Some(NotSigned::Account.into()));
        assert_eq!(read(&protected.replace("/finalize", ""), &payload), Some(NotFinalized::Malformed));
        assert_eq!(read(&protected, "{}"), Some(NotFinalized::Malformed));
        assert_eq!(read(&protected, ""), Some(NotFinalized::Malformed));
        for junk in [r#"{"csr":""}"#, r#"{"csr":"MAAA"}"#] {
            assert_eq!(read(&protected, junk), Some(CsrError::Malformed.into()));
        }
    }

    /// Who answers a client in a replica's name gives it another order's URLs: it signs them, for a key that is not its
    /// own.
    #[test]
    fn the_request_for_one_name_finalizes_no_order_for_another() {
        let client = Client::new(1);
        let [own, other] = ["alice", "*.alice"].map(|label| order(&[&format!("{label}.names.example.")], Timestamp(7)));
        let sound = client.finalize(&own, "n");
        let protected = String::from_utf8(sound.protected).unwrap().replace(&own.id(), &other.id());
        let mixed = client.sign(&protected, std::str::from_utf8(&sound.payload).unwrap());
        assert_eq!(Finalization::read(&Finalization::to_bytes(&mixed)), Err(NotFinalized::Names));
    }

    #[test]
    fn a_request_has_three_parts_and_no_more() {
        let request = Client::new(1).sign("{}", "");
        let [protected, signature] = [&request.protected, &request.signature].map(|part| BASE64URL_NOPAD.encode(part));
        let text = format!(r#"{{"protected":"{protected}","payload":"","signature":"{signature}"}}"#);
        assert_eq!(SignedRequest::from_json(text.as_bytes()), Some(request));
        assert_eq!(SignedRequest::from_json(text.replace(r#""payload":"","#, "").as_bytes()), None);
        assert_eq!(SignedRequest::from_json(text.replace('{', r#"{"header":"","#).as_bytes()), None);
        assert_eq!(SignedRequest::from_json(text.replace(&signature, &(signature.clone() + "==")).as_bytes()), None);
    }
}
