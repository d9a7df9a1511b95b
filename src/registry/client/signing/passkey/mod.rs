//! Passkeys: keys that a browser has its user's device sign with (W3C Web Authentication, level 2).
//!
//! Browsers do that for pages only. So a page is served on the owner's own machine, for as long as it takes to confirm
//! one thing: it says what is asked for, has the passkey sign the operation's digest as its challenge, and hands the
//! assertion back.
//!
//! ```text
//! GET  /TOKEN/          the page, and what it is made of
//! GET  /TOKEN/request   Request: what to make or to sign
//! POST /TOKEN/answer    Made or Asserted
//! ```
//!
//! The page is at every address that a browser may take for `localhost`: whoever else listened at one of them would be
//! sent TOKEN, and could have the passkey sign something else.
//!
//! TOKEN keeps other pages and users of the machine from reading the request and from answering it. `Scope` decides
//! whether another page can use the passkey for a request of its own.

mod recovery;

use std::future::IntoFuture;
use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, Ipv6Addr, TcpListener};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::extract::State;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Redirect};
use axum::routing::{get, post};
use axum::{Json, Router};
use data_encoding::BASE64URL_NOPAD;
use rand_core::{OsRng, RngCore};
use serde::{Deserialize, Serialize};
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;
use x509_cert::der::Decode;
use x509_cert::der::asn1::Uint;

use super::signer::Signed;
use crate::limits::PASSKEY_WAIT_MS;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::crypto::p256::{Assertion, HardwareKey, Point, normalized};
use torrens_registry::internal::{PASSKEY_HOST, PASSKEY_PORTS};

/// SubjectPublicKeyInfo of a P-256 key up to its point (RFC 5480 §2).
const SPKI: &[u8] = &[
    0x30, 0x59, 0x30, 0x13, 6, 7, 0x2a, 0x86, 0x48, 0xce, 0x3d, 2, 1, 6, 8, 0x2a, 0x86, 0x48, 0xce, 0x3d, 3, 1, 7, 3,
    0x42, 0,
];
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; base-uri 'none'; \
                      form-action 'none'; frame-ancestors 'none'";

/// What there is to know of a passkey: nothing secret.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Passkey {
    key: Point,
    /// By which the browser finds it.
    credential: Vec<u8>,
    scope: Scope,
}

/// Which pages can use a passkey. Browsers distinguish only host names.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Scope {
    /// From protocol version 17, replicas refuse its signatures for pages outside [`PASSKEY_PORTS`].
    ReservedPorts,
    /// Any page on `localhost`. Earlier releases create only these.
    AnyPort,
}

impl Scope {
    /// The relying party id.
    fn host(self) -> &'static str {
        match self {
            Self::ReservedPorts => PASSKEY_HOST,
            Self::AnyPort => "localhost",
        }
    }

    fn file_prefix(self) -> &'static str {
        match self {
            Self::ReservedPorts => "torrens-bound-passkey:",
            Self::AnyPort => "torrens-passkey:",
        }
    }
}

#[derive(Debug, thiserror::Error)]
pub enum PasskeyError {
    #[error("cannot serve the passkey page on localhost: {0}")]
    Unserved(io::Error),
    #[error("the request was not confirmed in the browser within {} minutes", PASSKEY_WAIT_MS / 60_000)]
    TooLate,
    #[error("the browser reported an error: {0}")]
    Refused(String),
    #[error("the browser returned an invalid passkey response")]
    BadAnswer,
}

#[derive(Clone, Serialize)]
struct Request {
    /// Whether to create a passkey instead of signing.
    create: bool,
    /// For people.
    about: String,
    #[serde(with = "base64url")]
    challenge: Vec<u8>,
    /// The passkey that is to sign; if empty, the user chooses one.
    #[serde(with = "base64url", skip_serializing_if = "Vec::is_empty")]
    credential: Vec<u8>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
enum Answer {
    #[serde(rename_all = "camelCase")]
    Made {
        #[serde(with = "base64url")]
        public_key: Vec<u8>,
        #[serde(with = "base64url")]
        credential: Vec<u8>,
    },
    Asserted(Asserted),
    Refused(String),
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Asserted {
    #[serde(with = "base64url")]
    authenticator_data: Vec<u8>,
    #[serde(with = "base64url")]
    client_data: Vec<u8>,
    #[serde(with = "base64url")]
    signature: Vec<u8>,
    #[serde(with = "base64url", default)]
    credential: Vec<u8>,
}

impl Asserted {
    /// The signature in the form of an operation, if `key` made it for `message`.
    fn verify(&self, key: Point, message: &[u8; 32]) -> Option<Signed> {
        let assertion = Assertion { authenticator: self.authenticator_data.clone(), client: self.client_data.clone() };
        let key = HardwareKey { key, assertion: Some(assertion) };
        let signature = raw(&self.signature).map(normalized).filter(|signature| key.verify(message, signature))?;
        Some((signature, Some(key)))
    }
}

impl Passkey {
    /// As [`Self::to_text`] writes it; none if it is something else.
    pub fn parse(text: &str) -> Option<Self> {
        [Scope::ReservedPorts, Scope::AnyPort].into_iter().find_map(|scope| {
            let bytes = BASE64URL_NOPAD.decode(text.trim().strip_prefix(scope.file_prefix())?.as_bytes()).ok()?;
            let (key, credential) = bytes.split_first_chunk::<64>()?;
            Some(Self { key: Point(*key), credential: credential.to_vec(), scope })
        })
    }

    pub fn to_text(&self) -> String {
        let encoded = BASE64URL_NOPAD.encode(&[&self.key.0[..], &self.credential].concat());
        format!("{}{encoded}\n", self.scope.file_prefix())
    }

    /// What it is known by.
    pub fn public(&self) -> PublicKey {
        self.key.identity()
    }

    /// Has the user's browser make one. `tell` is given the page's address.
    pub fn make(tell: impl FnOnce(&str)) -> Result<Self, PasskeyError> {
        Self::create(Scope::ReservedPorts, tell)
    }

    /// Unstable: like [`Self::make`], but any page on `localhost` can use the passkey.
    #[doc(hidden)]
    pub fn make_for_any_port(tell: impl FnOnce(&str)) -> Result<Self, PasskeyError> {
        Self::create(Scope::AnyPort, tell)
    }

    fn create(scope: Scope, tell: impl FnOnce(&str)) -> Result<Self, PasskeyError> {
        let about = "Create a passkey for your Torrens names".to_owned();
        let request = Request { create: true, about, challenge: random_challenge().into(), credential: Vec::new() };
        match ask(scope, request, tell)? {
            Answer::Made { public_key, credential } => {
                let key = public_key.strip_prefix(SPKI).and_then(Point::from_sec1).ok_or(PasskeyError::BadAnswer)?;
                Ok(Self { key, credential, scope })
            }
            Answer::Refused(why) => Err(PasskeyError::Refused(why)),
            Answer::Asserted(_) => Err(PasskeyError::BadAnswer),
        }
    }

    /// Has the user confirm `about`, which `message` stands for.
    pub fn sign(&self, message: &[u8; 32], about: &str, tell: impl FnOnce(&str)) -> Result<Signed, PasskeyError> {
        let asserted = get_assertion(self.scope, &self.credential, message, about, tell)?;
        asserted.verify(self.key, message).ok_or(PasskeyError::BadAnswer)
    }
}

fn random_challenge() -> [u8; 32] {
    let mut challenge = [0; 32];
    OsRng.fill_bytes(&mut challenge);
    challenge
}

fn get_assertion(
    scope: Scope,
    credential: &[u8],
    challenge: &[u8; 32],
    about: &str,
    tell: impl FnOnce(&str),
) -> Result<Asserted, PasskeyError> {
    let request =
        Request { create: false, about: about.into(), challenge: challenge.into(), credential: credential.into() };
    match ask(scope, request, tell)? {
        Answer::Asserted(asserted) => Ok(asserted),
        Answer::Refused(why) => Err(PasskeyError::Refused(why)),
        Answer::Made { .. } => Err(PasskeyError::BadAnswer),
    }
}

/// r and s of an Ecdsa-Sig-Value (RFC 3279 §2.2.3).
fn raw(der: &[u8]) -> Option<[u8; 64]> {
    let numbers = Vec::<Uint>::from_der(der).ok()?;
    let [r, s] = &numbers[..] else { return None };
    let mut raw = [0; 64];
    for (half, number) in raw.chunks_mut(32).zip([r, s]) {
        let number = number.as_bytes();
        half[32_usize.checked_sub(number.len())?..].copy_from_slice(number);
    }
    Some(raw)
}

/// Serves the page until it has answered.
fn ask(scope: Scope, request: Request, tell: impl FnOnce(&str)) -> Result<Answer, PasskeyError> {
    let mut token = [0; 16];
    OsRng.fill_bytes(&mut token);
    let token = BASE64URL_NOPAD.encode(&token);
    let (port, listeners) = listen(scope).map_err(PasskeyError::Unserved)?;
    // The page redirects to the relying party.
    tell(&format!("http://localhost:{port}/{token}/"));
    // The caller may be in a runtime of its own, which must not be blocked on.
    let serving = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        runtime.block_on(serve(listeners, format!("{}:{port}", scope.host()), &token, request))
    });
    serving.join().expect("serving a page does not panic").map_err(PasskeyError::Unserved)?.ok_or(PasskeyError::TooLate)
}

/// Listens on the first port of the scope that is free at both loopback addresses.
fn listen(scope: Scope) -> io::Result<(u16, Vec<TcpListener>)> {
    let is_final = |bound: &io::Result<_>| !matches!(bound, Err(error) if error.kind() == ErrorKind::AddrInUse);
    if scope == Scope::AnyPort {
        return (0..100).map(|_| bind(0)).find(is_final).unwrap_or_else(|| Err(ErrorKind::AddrInUse.into()));
    }
    for port in PASSKEY_PORTS {
        let bound = bind(port);
        if is_final(&bound) {
            return bound;
        }
        tracing::warn!("another program listens on port {port}, where its pages could ask for your passkey");
    }
    let (first, last) = PASSKEY_PORTS.into_inner();
    let advice = format!("ports {first} to {last} are all in use: free one of them, then run the command again");
    Err(io::Error::new(ErrorKind::AddrInUse, advice))
}

fn bind(port: u16) -> io::Result<(u16, Vec<TcpListener>)> {
    let first = TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
    let port = first.local_addr()?.port();
    let listeners = match TcpListener::bind((Ipv6Addr::LOCALHOST, port)) {
        Ok(second) => vec![first, second],
        Err(error) if error.kind() == ErrorKind::AddrInUse => return Err(error),
        // Without IPv6, no other program can listen there either.
        Err(_) => vec![first],
    };
    listeners.iter().try_for_each(|listener| listener.set_nonblocking(true))?;
    Ok((port, listeners))
}

async fn serve(listeners: Vec<TcpListener>, host: String, token: &str, request: Request) -> io::Result<Option<Answer>> {
    let (sender, mut answered) = oneshot::channel();
    let (stop, stopped) = watch::channel(());
    let file = |kind: &'static str, text: &'static str| {
        let headers = [(header::CONTENT_TYPE, kind), (header::CONTENT_SECURITY_POLICY, POLICY)];
        get(async move || (headers, text))
    };
    let at = |path: &str| format!("/{token}/{path}");
    let url = format!("http://{host}/{token}/");
    let page = move |request: HeaderMap| async move {
        if request.get(header::HOST).is_none_or(|asked| asked.as_bytes() != host.as_bytes()) {
            return Redirect::temporary(&url).into_response();
        }
        let headers = [(header::CONTENT_TYPE, "text/html; charset=utf-8"), (header::CONTENT_SECURITY_POLICY, POLICY)];
        (headers, include_str!("page.html")).into_response()
    };
    let router = Router::new()
        .route(&at(""), get(page))
        .route(&at("page.js"), file("text/javascript; charset=utf-8", include_str!("page.js")))
        .route(&at("page.css"), file("text/css; charset=utf-8", include_str!("page.css")))
        .route(&at("request"), get(async move || Json(request)))
        .route(&at("answer"), post(take))
        .with_state(Arc::new(Mutex::new(Some(sender))));
    let mut servers = JoinSet::new();
    for listener in listeners {
        let (listener, mut stopped) = (tokio::net::TcpListener::from_std(listener)?, stopped.clone());
        let shutdown = async move { _ = stopped.changed().await };
        servers.spawn(axum::serve(listener, router.clone()).with_graceful_shutdown(shutdown).into_future());
    }
    let answer = tokio::time::timeout(Duration::from_millis(PASSKEY_WAIT_MS), &mut answered).await;
    // What was answered is told to the browser; one that keeps its connection does not hold us up.
    drop(stop);
    let _ = tokio::time::timeout(Duration::from_millis(500), servers.join_all()).await;
    Ok(answer.ok().and_then(Result::ok))
}

type Waiting = Arc<Mutex<Option<oneshot::Sender<Answer>>>>;

async fn take(State(waiting): State<Waiting>, Json(answer): Json<Answer>) -> impl IntoResponse {
    let sender = waiting.lock().expect("no panic while it is held").take();
    match sender.map(|sender| sender.send(answer)) {
        Some(Ok(())) => StatusCode::NO_CONTENT,
        _ => StatusCode::GONE,
    }
}

mod base64url {
    use data_encoding::BASE64URL_NOPAD;
    use serde::{Deserialize, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64URL_NOPAD.encode(bytes))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
        let text = String::deserialize(deserializer)?;
        BASE64URL_NOPAD.decode(text.as_bytes()).map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Some browsers try `::1` first, and every user sees which ports are listened at.
    #[test]
    fn no_other_process_can_listen_on_the_pages_addresses() {
        let has_both = TcpListener::bind((Ipv6Addr::LOCALHOST, 0)).is_ok();
        let (port, listeners) = listen(Scope::AnyPort).unwrap();
        assert_eq!(listeners.len(), if has_both { 2 } else { 1 });
        for address in ["127.0.0.1", "0.0.0.0", "::1", "::"] {
            assert!(TcpListener::bind((address, port)).is_err(), "{address}");
        }
    }

    #[test]
    fn a_passkey_file_round_trips() {
        for scope in [Scope::ReservedPorts, Scope::AnyPort] {
            let passkey = Passkey { key: Point([7; 64]), credential: vec![1, 2, 3], scope };
            assert_eq!(Passkey::parse(&passkey.to_text()), Some(passkey));
        }
        assert_eq!(Passkey::parse("torrens-passkey:AAAA"), None);
        assert_eq!(Passkey::parse("-----BEGIN PRIVATE KEY-----"), None);
    }

    #[test]
    fn browser_signatures_are_der_sequences_of_two_integers() {
        // r = 1, and s with its first bit set.
        let der = [&[0x30, 0x26, 2, 1, 1, 2, 0x21, 0][..], &[0x80; 32]].concat();
        let mut expected = [0; 64];
        expected[31] = 1;
        expected[32..].fill(0x80);
        assert_eq!(raw(&der), Some(expected));
        assert_eq!(raw(&der[..20]), None);
        assert_eq!(raw(&[0x30, 3, 2, 1, 1]), None);
        let long = [&[0x30, 0x26, 2, 0x21, 1][..], &[1; 32], &[2, 1, 1]].concat();
        assert_eq!(raw(&long), None);
    }
}
