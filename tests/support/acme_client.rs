//! A client of ACME that asks for whatever it is told to: stock ones ask for what is right.

use std::process::Command;

use data_encoding::BASE64URL_NOPAD;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use torrens::ca::acme::Account;
use torrens::crypto::ed25519::SecretKey;

use super::process::Run;

pub struct AcmeClient {
    key: SecretKey,
    pub directory: Value,
    /// Its account's URL.
    pub account: String,
}

#[derive(Debug)]
pub struct Answer {
    pub status: u16,
    head: String,
    pub body: Value,
}

impl Answer {
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut fields = self.head.lines().filter_map(|line| line.split_once(": "));
        fields.find(|(field, _)| field.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    /// It was refused for this reason (RFC 8555 §6.7).
    #[track_caller]
    pub fn refused(&self, status: u16, kind: &str) -> &str {
        let found = (self.status, self.body["type"].as_str());
        assert_eq!(found, (status, Some(&*format!("urn:ietf:params:acme:error:{kind}"))), "{self:?}");
        self.body["detail"].as_str().unwrap()
    }

    #[track_caller]
    pub fn ok(self) -> Value {
        assert!((200..300).contains(&self.status), "{self:?}");
        self.body
    }
}

fn curl(words: &[&str]) -> Answer {
    let said = Run::of(Command::new("curl").args(["--silent", "--include"]).args(words)).ok();
    let (head, body) = said.split_once("\r\n\r\n").unwrap();
    let status = head.split(' ').nth(1).unwrap().parse().unwrap();
    Answer { status, head: head.to_owned(), body: serde_json::from_str(body).unwrap_or_default() }
}

fn jwk(key: &SecretKey) -> Value {
    json!({ "kty": "OKP", "crv": "Ed25519", "x": BASE64URL_NOPAD.encode(&key.public().0) })
}

/// A client's key, as certbot keeps it.
pub fn key_file(seed: u8) -> String {
    jwk(&SecretKey::from_seed(&[seed; 32])).to_string()
}

fn sign(key: &SecretKey, protected: &Value, payload: &str) -> String {
    let [protected, payload] =
        [protected.to_string().as_str(), payload].map(|part| BASE64URL_NOPAD.encode(part.as_bytes()));
    let signature = BASE64URL_NOPAD.encode(&key.sign(format!("{protected}.{payload}").as_bytes()).to_bytes());
    json!({ "protected": protected, "payload": payload, "signature": signature }).to_string()
}

impl AcmeClient {
    /// One with a new account. `directory`: its URL.
    pub fn new(seed: u8, directory: &str) -> Self {
        let directory = curl(&[directory]).ok();
        let mut client = Self { key: SecretKey::from_seed(&[seed; 32]), directory, account: String::new() };
        let answer = client.register();
        client.account = answer.header("location").unwrap_or_else(|| panic!("{answer:?}")).to_owned();
        client
    }

    /// Whoever has another key, and says that it is this account's.
    pub fn with_key(&self, seed: u8) -> Self {
        let (directory, account) = (self.directory.clone(), self.account.clone());
        Self { key: SecretKey::from_seed(&[seed; 32]), directory, account }
    }

    pub fn register(&self) -> Answer {
        self.send(&self.url("newAccount"), json!({ "jwk": jwk(&self.key) }), "{}")
    }

    pub fn url(&self, name: &str) -> String {
        self.directory[name].as_str().unwrap().to_owned()
    }

    /// Without a payload it asks for what is at the URL.
    pub fn post(&self, url: &str, payload: &str) -> Answer {
        self.send(url, json!({ "kid": self.account }), payload)
    }

    pub fn order(&self, names: &[&str]) -> Answer {
        let names: Vec<Value> = names.iter().map(|name| json!({ "type": "dns", "value": name })).collect();
        self.post(&self.url("newOrder"), &json!({ "identifiers": names }).to_string())
    }

    /// The text of the TXT record that satisfies an authorization's first challenge.
    pub fn record(&self, authorization: &Value) -> String {
        let token = authorization["challenges"][0]["token"].as_str().unwrap();
        let thumbprint = Account::of_url(&self.account).unwrap().thumbprint();
        BASE64URL_NOPAD.encode(&Sha256::digest(format!("{token}.{thumbprint}")))
    }

    /// Asks for another key for its account, which the client has from then on if that is granted.
    pub fn change_key(&mut self, seed: u8) -> Answer {
        let (new, url) = (SecretKey::from_seed(&[seed; 32]), self.url("keyChange"));
        let header = json!({ "alg": "EdDSA", "jwk": jwk(&new), "url": url });
        let inner = sign(&new, &header, &json!({ "account": self.account, "oldKey": jwk(&self.key) }).to_string());
        let answer = self.post(&url, &inner);
        if answer.status == 200 {
            self.key = new;
        }
        answer
    }

    fn send(&self, url: &str, mut header: Value, payload: &str) -> Answer {
        let nonce = curl(&[&self.url("newNonce")]);
        header["alg"] = "EdDSA".into();
        header["nonce"] = nonce.header("replay-nonce").unwrap().into();
        header["url"] = url.into();
        let body = sign(&self.key, &header, payload);
        curl(&["--header", "Content-Type: application/jose+json", "--data-binary", &body, url])
    }
}
