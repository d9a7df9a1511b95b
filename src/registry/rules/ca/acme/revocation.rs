//! Requests to revoke a certificate (RFC 8555 §7.6), as clients sign them and as they are ordered.

use data_encoding::BASE64URL_NOPAD;

use super::account::{Account, Jwk};
use super::json::{Value, values};
use super::jws::SignedRequest;
use crate::ca::crl::Reason;
use crate::limits::MAX_ACME_REVOCATION;

/// What such a request begins with, where other operations have the digest of a network.
const MARK: &[u8; 32] = b"torrens: revoke by ACME request ";

/// Where requests to revoke go, in every account's URLs.
pub const PATH: &str = "/acme/revoke-cert";

/// A request whose signature holds. Made by [`Self::read`] only. Whether the signer may revoke, the state says.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Revocation {
    signer: Signer,
    /// The one that its account has now, if that is not in its URL.
    key: Option<Account>,
    /// DER.
    certificate: Vec<u8>,
    reason: Reason,
}

/// Who signed it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Signer {
    Account(Account),
    /// Whoever has this key: to be the certificate's own.
    Key(Account),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum NotRevoked {
    #[error("malformed revocation request")]
    Malformed,
    #[error("the request does not identify a valid account or signing key")]
    Signer,
    #[error("the request has no valid signature by the key it identifies, with the algorithm for that key type")]
    Signature,
    #[error("a certificate holder may use only revocation reasons 0, 1, 3, 4 and 5 (RFC 5280 §5.3.1)")]
    Reason,
}

impl Revocation {
    /// A request as it is ordered.
    pub fn to_bytes(request: &SignedRequest) -> Vec<u8> {
        request.to_ordered(MARK)
    }

    /// Whether ordered bytes are meant to be one.
    pub fn is_meant(bytes: &[u8]) -> bool {
        bytes.starts_with(MARK)
    }

    /// What the one who signed it asks for. The cheap checks come first.
    pub fn read(bytes: &[u8]) -> Result<Self, NotRevoked> {
        let request = SignedRequest::of_ordered(MARK, bytes, MAX_ACME_REVOCATION).ok_or(NotRevoked::Malformed)?;
        let mut header = values(&request.protected).ok_or(NotRevoked::Malformed)?;
        let text = |name: &str| header.get(name).and_then(Value::text);
        if !text("url").is_some_and(|url| url.ends_with(PATH)) {
            return Err(NotRevoked::Malformed);
        }
        let algorithm = text("alg").map(str::to_owned);
        let signer = match (header.remove("kid"), header.remove("jwk")) {
            (Some(Value::Text(url)), None) => Account::of_url(&url).map(Signer::Account),
            (None, Some(Value::Strings(key))) => {
                Jwk::of_strings(key).and_then(|key| Account::of_jwk(&key)).map(Signer::Key)
            }
            _ => None,
        };
        let signer = signer.ok_or(NotRevoked::Signer)?;
        let payload = values(&request.payload).ok_or(NotRevoked::Malformed)?;
        let certificate = payload.get("certificate").and_then(Value::text);
        let certificate = certificate.and_then(|text| BASE64URL_NOPAD.decode(text.as_bytes()).ok());
        let certificate = certificate.ok_or(NotRevoked::Malformed)?;
        let reason = match payload.get("reason") {
            None | Some(Value::Other) => Some(Reason::Unspecified),
            Some(Value::Number(code)) => u8::try_from(*code).ok().and_then(Reason::of_code),
            Some(_) => None,
        };
        let reason = reason.ok_or(NotRevoked::Reason)?;
        let key = match &signer {
            Signer::Account(account) => request.key_of(account),
            Signer::Key(key) => request.key.is_none().then_some(key),
        };
        let key = key.ok_or(NotRevoked::Signer)?;
        if algorithm.as_deref() != Some(key.algorithm()) || !request.is_signed_by(key) {
            return Err(NotRevoked::Signature);
        }
        Ok(Self { signer, key: request.key, certificate, reason })
    }

    pub fn signer(&self) -> &Signer {
        &self.signer
    }

    /// The key that signed it, if it is not the one in the account's URL.
    pub fn key(&self) -> Option<&Account> {
        self.key.as_ref()
    }

    /// DER, as the client has it.
    pub fn certificate(&self) -> &[u8] {
        &self.certificate
    }

    pub fn reason(&self) -> Reason {
        self.reason
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ca::acme::request::tests::Client;

    fn read(client: &Client, protected: &str, payload: &str) -> Result<Revocation, NotRevoked> {
        Revocation::read(&Revocation::to_bytes(&client.sign(protected, payload)))
    }

    fn header(client: &Client) -> String {
        let kid = format!("https://ca.example/acme/acct/{}", client.account.id());
        format!(r#"{{"alg":"EdDSA","kid":"{kid}","nonce":"n","url":"https://ca.example/acme/revoke-cert"}}"#)
    }

    #[test]
    fn a_request_yields_the_signer_the_certificate_and_the_reason() {
        let client = Client::new(1);
        let read = |payload| read(&client, &header(&client), payload).unwrap();
        let revocation = read(r#"{"certificate":"MAAA","reason":1}"#);
        assert_eq!(revocation.signer(), &Signer::Account(client.account.clone()));
        assert_eq!((revocation.certificate(), revocation.reason()), (&[0x30, 0, 0][..], Reason::KeyCompromise));
        assert_eq!(read(r#"{"certificate":"MAAA"}"#).reason(), Reason::Unspecified);
    }

    #[test]
    fn the_key_of_the_certificate_can_sign_as_well() {
        let client = Client::new(1);
        let jwk = client.jwk();
        let header =
            format!(r#"{{"alg":"EdDSA","jwk":{jwk},"nonce":"n","url":"https://ca.example/acme/revoke-cert"}}"#);
        let revocation = read(&client, &header, r#"{"certificate":"MAAA"}"#).unwrap();
        assert_eq!(revocation.signer(), &Signer::Key(client.account.clone()));
        let both = header.replace("\"nonce\"", r#""kid":"x","nonce""#);
        assert_eq!(read(&client, &both, r#"{"certificate":"MAAA"}"#), Err(NotRevoked::Signer));
    }

    #[test]
    fn a_request_for_another_url_or_by_another_key_revokes_nothing() {
        let (client, other) = (Client::new(1), Client::new(2));
        let (sound, payload) = (header(&client), r#"{"certificate":"MAAA"}"#);
        assert_eq!(read(&client, &sound.replace("revoke-cert", "new-order"), payload), Err(NotRevoked::Malformed));
        assert_eq!(read(&other, &sound, payload), Err(NotRevoked::Signature));
        assert_eq!(read(&client, &sound.replace("EdDSA", "none"), payload), Err(NotRevoked::Signature));
        for reason in ["2", "6", "8", "9", "10", "256", "\"1\"", "{}"] {
            let payload = format!(r#"{{"certificate":"MAAA","reason":{reason}}}"#);
            assert_eq!(read(&client, &sound, &payload), Err(NotRevoked::Reason), "{reason}");
        }
        for payload in ["", "{}", r#"{"certificate":"M"}"#, r#"{"certificate":"MAAA","reason":01}"#] {
            assert_eq!(read(&client, &sound, payload), Err(NotRevoked::Malformed), "{payload}");
        }
    }
}
