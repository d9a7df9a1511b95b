//! Reaches servers through the HTTP proxy in `HTTPS_PROXY`, with CONNECT (RFC 9110 §9.3.6).
//!
//! The proxy is an additional route. Callers [`race()`] it against the direct one, so a broken proxy cannot break a
//! connection that works without it. It is as untrusted as the rest of the network: TLS runs inside the tunnel, with the
//! same pinned key. Links between replicas do not use this crate, and never use a proxy.

mod race;
mod settings;

use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Duration;

use axum::body::Bytes;
use axum::http::{Request, StatusCode, header};
use http_body_util::Empty;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio::time::timeout;

pub(crate) use self::race::{Attempt, race};
use self::settings::DEFAULT_PORT;
pub use self::settings::Proxy;
use crate::limits::{MAX_HTTP_HEAD, PROXY_TIMEOUT_MS};
use torrens_link::connect;

pub(crate) const TIMEOUT: Duration = Duration::from_millis(PROXY_TIMEOUT_MS);

static CONFIGURED: LazyLock<Option<Proxy>> = LazyLock::new(|| Proxy::from_variables(|name| std::env::var(name).ok()));

pub(crate) struct TunnelError {
    pub message: String,
    /// The proxy's answer, if it declined the request.
    status: Option<StatusCode>,
}

impl TunnelError {
    /// Whether the status is 403 or 407. Neither says anything about the target's health.
    pub fn is_refusal(&self) -> bool {
        matches!(self.status, Some(StatusCode::FORBIDDEN | StatusCode::PROXY_AUTHENTICATION_REQUIRED))
    }
}

impl From<String> for TunnelError {
    fn from(message: String) -> Self {
        Self { message, status: None }
    }
}

impl Proxy {
    /// The proxy that the environment names for `target`, which is `host:port`.
    pub(crate) fn for_target(target: &str) -> Option<&'static Self> {
        CONFIGURED.as_ref().filter(|proxy| proxy.applies_to(target))
    }

    /// Opens a tunnel to `target`, which is `host:port`. The proxy resolves the host name.
    pub(crate) async fn tunnel(&self, target: &str) -> Result<TcpStream, String> {
        self.probe(target).await.map_err(|error| error.message)
    }

    /// Like [`Self::tunnel`], for callers that act on the cause of a failure.
    pub(crate) async fn probe(&self, target: &str) -> Result<TcpStream, TunnelError> {
        let opened = timeout(TIMEOUT, self.open(target)).await.unwrap_or_else(|_| Err("timed out".to_owned().into()));
        opened.map_err(|cause| TunnelError { message: self.error(&cause.message), ..cause })
    }

    /// The proxy's error if its policy forbids a tunnel to `target`. Other errors, such as 502, may be the target's fault.
    pub(crate) async fn refusal(target: SocketAddr) -> Option<String> {
        let target = target.to_string();
        let error = Self::for_target(&target)?.probe(&target).await.err()?;
        (error.status == Some(StatusCode::FORBIDDEN)).then_some(error.message)
    }

    /// Names the variable instead of its value, which may contain a password.
    pub(crate) fn error(&self, cause: impl std::fmt::Display) -> String {
        // Other programs have other defaults, such as 1080 in curl. A wrong port can cause any of the errors.
        let port = match &self.server {
            Ok(server) if server.has_default_port => format!(" (tried port {DEFAULT_PORT}, as the URL gives no port)"),
            _ => String::new(),
        };
        format!("through the proxy in {}{port}: {cause}", self.variable)
    }

    async fn open(&self, target: &str) -> Result<TcpStream, TunnelError> {
        let server = self.server.as_ref().map_err(|error| error.to_string())?;
        let connected = connect::race(&server.address, &[], TcpStream::connect).await;
        let (_, stream) = connected.map_err(|failed| match failed.attempts.last() {
            Some((_, error)) => format!("cannot connect to the proxy: {error}"),
            None => "cannot resolve the proxy's host name".into(),
        })?;
        stream.set_nodelay(true).map_err(|error| error.to_string())?;

        let mut request = Request::connect(target).header(header::HOST, target);
        if let Some(authorization) = server.authorization() {
            request = request.header(header::PROXY_AUTHORIZATION, authorization);
        }
        let request = request.body(Empty::<Bytes>::new()).map_err(|_| "invalid address".to_owned())?;
        let failed = |error: hyper::Error| error.to_string();
        let mut builder = http1::Builder::new();
        let handshake = builder.title_case_headers(true).max_buf_size(MAX_HTTP_HEAD).handshake(TokioIo::new(stream));
        let (mut sender, connection) = handshake.await.map_err(failed)?;
        // Dropping the set closes the connection, unless it has become a tunnel.
        let mut tasks = JoinSet::new();
        tasks.spawn(connection.with_upgrades());
        let response = sender.send_request(request).await.map_err(failed)?;
        let status = response.status();
        if !status.is_success() {
            let message = match status {
                StatusCode::PROXY_AUTHENTICATION_REQUIRED => "missing or wrong credentials (407)".to_owned(),
                _ => format!("the proxy answered {status}"),
            };
            return Err(TunnelError { message, status: Some(status) });
        }
        match hyper::upgrade::on(response).await.map_err(failed)?.downcast::<TokioIo<TcpStream>>() {
            // The client speaks first in TLS, HTTP and DNS.
            Ok(parts) if parts.read_buf.is_empty() => Ok(parts.io.into_inner()),
            _ => Err("unexpected data in the tunnel".to_owned().into()),
        }
    }
}
