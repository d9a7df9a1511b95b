//! Admits only the user's own page.
//!
//! | Threat | Defence |
//! |---|---|
//! | DNS rebinding | `Host` must be the listener's address. |
//! | Another site, or a page on another local port | `Origin` must be ours, and there are no CORS headers. |
//! | Another local user | Every API request needs the access code. |
//!
//! The code is not a cookie, because browsers send those to every port of a host. Nor is it in the URL: a clicked link
//! becomes an argument of the browser, which all local users can read.

use std::net::SocketAddr;

use axum::http::{HeaderMap, HeaderName, StatusCode, header};
use rand_core::{OsRng, RngCore};
use zeroize::Zeroizing;

use torrens_core::constant_time;

pub(super) struct Guard {
    host: String,
    access_code: Zeroizing<String>,
}

pub(super) type Denial = (StatusCode, String);

impl Guard {
    pub(super) fn new(address: SocketAddr) -> Self {
        let mut secret = Zeroizing::new([0; 16]);
        OsRng.fill_bytes(secret.as_mut_slice());
        Self { host: address.to_string(), access_code: constant_time::HEX.encode(secret.as_slice()) }
    }

    pub(super) fn origin(&self) -> String {
        format!("http://{}", self.host)
    }

    pub(super) fn access_code(&self) -> &str {
        &self.access_code
    }

    pub(super) fn check_host(&self, headers: &HeaderMap) -> Result<(), Denial> {
        if value(headers, header::HOST) != self.host.as_bytes() {
            return Err((StatusCode::MISDIRECTED_REQUEST, format!("Open {}/ instead.", self.origin())));
        }
        Ok(())
    }

    pub(super) fn check_caller(&self, headers: &HeaderMap) -> Result<(), Denial> {
        if value(headers, header::ORIGIN) != self.origin().as_bytes() {
            return Err((StatusCode::FORBIDDEN, "Requests from other origins are refused.".into()));
        }
        let code = value(headers, header::AUTHORIZATION).strip_prefix(b"Bearer ").unwrap_or_default();
        if !constant_time::equal(code, self.access_code.as_bytes()) {
            return Err((StatusCode::UNAUTHORIZED, "The access code is wrong. It changes at each start.".into()));
        }
        Ok(())
    }
}

fn value(headers: &HeaderMap, name: HeaderName) -> &[u8] {
    headers.get(name).map(|value| value.as_bytes()).unwrap_or_default()
}
