//! Explains why an account key is refused. Messages never quote key material.

use data_encoding::BASE64URL_NOPAD;
use pkcs8::PrivateKeyInfoRef;
use x509_cert::der::Decode;
use x509_cert::der::asn1::{AnyRef, BitStringRef};

use super::key_file::{elements, sec1_field};
use super::{Account, Jwk};
use crate::ca::diagnosis::keys::{self, REMEDY};
use crate::ca::public_key::{EC_PUBLIC_KEY, RSA_ENCRYPTION};
use torrens_core::text::{self, pem, without_whitespace};

const EXPORT: &str = "pass the output of `openssl pkey -in KEY -pubout`";

impl Account {
    /// Like [`Self::of_jwk`], with the cause of a refusal.
    #[doc(hidden)]
    pub fn check_jwk(jwk: &Jwk) -> Result<Self, String> {
        Self::of_jwk(jwk).ok_or_else(|| of_jwk(jwk))
    }

    /// Like [`Self::of_key_file`], for the bytes of a file, with the cause of a refusal.
    #[doc(hidden)]
    pub fn check_key_file(bytes: &[u8]) -> Result<Self, String> {
        if elements(bytes).is_some() {
            return Err(format!("the file is in DER or PKCS#12, not PEM: {EXPORT}"));
        }
        let text = text::decode(bytes).map_err(|error| format!("line {}: {}", error.line, error.cause))?;
        Self::of_key_file(&text).ok_or_else(|| of_text(&text))
    }
}

fn of_jwk(jwk: &Jwk) -> String {
    let number = |text: &Option<String>| BASE64URL_NOPAD.decode(text.as_deref()?.as_bytes()).ok();
    let required = |members: &str| format!("the JWK must have {members}, in base64url without padding");
    match (jwk.kty.as_str(), jwk.crv.as_deref()) {
        ("EC", Some("P-256")) => required("`x` and `y` of 32 bytes each"),
        ("EC", Some("P-384")) => required("`x` and `y` of 48 bytes each"),
        ("OKP", Some("Ed25519")) => required("`x` of 32 bytes"),
        ("EC" | "OKP", Some(curve)) => format!("the curve {:.32} is not supported: {REMEDY}", printable(curve)),
        ("EC" | "OKP", None) => "the JWK lacks `crv`".into(),
        ("RSA", Some(_)) => "the JWK of an RSA key must not have `crv`".into(),
        ("RSA", None) => {
            let integers = number(&jwk.n).zip(number(&jwk.e));
            let minimal = integers.filter(|(n, e)| !n.starts_with(&[0]) && !e.starts_with(&[0]));
            minimal.and_then(|(n, e)| keys::rsa(&n, &e)).unwrap_or_else(|| required("`n` and `e` with no leading zero"))
        }
        (other, _) => format!("the key type {:.32} is not supported: {REMEDY}", printable(other)),
    }
}

fn printable(text: &str) -> String {
    text.escape_default().to_string()
}

fn of_text(text: &str) -> String {
    if text.trim_start().starts_with('{') {
        return match serde_json::from_str(&without_whitespace(text)) {
            Ok(jwk) => of_jwk(&jwk),
            Err(_) => "the file is not a JSON Web Key: pass the account's key file, not its registration".into(),
        };
    }
    let Some(block) = pem::blocks(text).find(|block| block.label().ends_with(" KEY")) else {
        return match pem::blocks(text).any(|block| block.label().contains("CERTIFICATE")) {
            true => "the file has a certificate or a CSR: pass the key of the ACME account instead".into(),
            false => "the file has no key in PEM or JWK format".into(),
        };
    };
    if block.label().starts_with("ENCRYPTED ") || text.contains("Proc-Type: 4,ENCRYPTED") {
        return format!("the key is encrypted: {EXPORT}, which asks for the passphrase, or use --account with its URL");
    }
    let der = match block.decode() {
        Ok(der) => der,
        Err(error) => return format!("line {}: {}", error.line, error.cause),
    };
    let cause = match block.label() {
        "PUBLIC KEY" => keys::public_key(&der),
        "PRIVATE KEY" => of_pkcs8(&der),
        "RSA PRIVATE KEY" => of_pkcs1(&der),
        "EC PRIVATE KEY" => of_sec1(&der),
        "RSA PUBLIC KEY" => Some(
            "the public key is in PKCS#1 format: pass the output of `openssl rsa -RSAPublicKey_in -in KEY -pubout`"
                .into(),
        ),
        "OPENSSH PRIVATE KEY" => Some("this is an OpenSSH key: pass the key of the ACME account instead".into()),
        _ => Some(format!("the key's type or format is not supported: {REMEDY}")),
    };
    cause.unwrap_or_else(|| "the key is damaged, or does not match its PEM label".into())
}

fn of_pkcs8(der: &[u8]) -> Option<String> {
    let info = PrivateKeyInfoRef::from_der(der).ok()?;
    keys::algorithm(info.algorithm.oid, info.algorithm.parameters).or_else(|| match info.algorithm.oid {
        RSA_ENCRYPTION => of_pkcs1(info.private_key.as_bytes()),
        EC_PUBLIC_KEY => of_sec1(info.private_key.as_bytes()),
        _ => None,
    })
}

fn of_pkcs1(der: &[u8]) -> Option<String> {
    keys::rsa_integers(elements(der)?.get(1..3)?)
}

fn of_sec1(der: &[u8]) -> Option<String> {
    elements(der).filter(|fields| (2..=4).contains(&fields.len()))?;
    let parameters = sec1_field(der, 0).and_then(|field| AnyRef::from_der(field).ok());
    keys::algorithm(EC_PUBLIC_KEY, parameters).or_else(|| match sec1_field(der, 1) {
        Some(field) => keys::point(BitStringRef::from_der(field).ok()?.as_bytes()?),
        None => Some(format!("the file omits the public key: {EXPORT}")),
    })
}
