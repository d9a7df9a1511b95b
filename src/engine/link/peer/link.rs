//! Code for both directions of a link: the hello, timeouts and errors.

use std::io;
use std::time::Duration;

use rustls::AlertDescription;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use super::frame::{Frame, FrameError, Hello};
use crate::connect::LookupError;
use crate::internal::batched_write;
use crate::limits::{HANDSHAKE_TIMEOUT_MS, LINK_IDLE_MS, MAX_QUICK_PINGS};
use torrens_core::crypto::digest::Digest;
use torrens_state::message::MessageError;

/// Why a link could not be established, or has ended.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    #[error("connection timed out after {HANDSHAKE_TIMEOUT_MS} ms")]
    Slow,
    #[error(transparent)]
    Lookup(#[from] LookupError),
    #[error("{0}")]
    Tls(io::Error),
    #[error("the peer's key is not a replica key of this cluster: check its secrets.key and link-keys")]
    UnknownKey,
    #[error(
        "the peer's key does not match the cluster's configuration: check its address, and its secrets.key and link-keys"
    )]
    WrongKey,
    #[error(
        "the peer rejected this replica's key: unless keys are just being rotated, check that secrets.key and genesis \
         belong to the peer's cluster"
    )]
    Refused,
    #[error(
        "the peer uses wire protocol version {theirs}, but this replica uses {ours}: run the same release on all replicas"
    )]
    Version { theirs: u8, ours: u8 },
    #[error("the peer belongs to cluster {theirs}, but this replica to {ours}: check the peer's address")]
    Network { theirs: Digest, ours: Digest },
    #[error("the peer did not prove its post-quantum key, or did not negotiate X25519MLKEM768")]
    Unproven,
    #[error("the peer's first frame is not a hello")]
    NoHello,
    #[error("no data received for {LINK_IDLE_MS} ms")]
    Silent,
    #[error("unexpected frame")]
    Unexpected,
    #[error("more than {MAX_QUICK_PINGS} consecutive pings above the rate limit")]
    Pings,
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error("{0}")]
    Message(#[from] MessageError),
    #[error("a link key was replaced, or the peer left the cluster")]
    KeyReplaced,
    #[error("the replica is shutting down")]
    NodeGone,
}

impl LinkError {
    /// Whether the peer violated the protocol, as opposed to being slow, down or unreachable.
    pub fn is_violation(&self) -> bool {
        match self {
            Self::Frame(error) => !matches!(error, FrameError::Closed | FrameError::Io(_)),
            Self::Message(_) | Self::Unexpected | Self::Pings => true,
            _ => false,
        }
    }
}

/// Classifies a failed TLS handshake. Returns `wrong_key` if this side rejected the peer's key.
pub fn handshake_error(error: io::Error, wrong_key: LinkError) -> LinkError {
    let tls = error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>());
    match tls {
        Some(rustls::Error::InvalidCertificate(_) | rustls::Error::NoCertificatesPresented) => wrong_key,
        Some(rustls::Error::AlertReceived(AlertDescription::AccessDenied | AlertDescription::CertificateRequired)) => {
            LinkError::Refused
        }
        _ => LinkError::Tls(error),
    }
}

/// Sends this side's hello and returns the peer's. It sends before it checks, so that both sides can report a mismatch.
pub async fn exchange_hello(link: &mut (impl AsyncRead + AsyncWrite + Unpin), ours: Hello) -> Result<Hello, LinkError> {
    let mut bytes = Vec::new();
    Frame::Hello(ours).write(&mut bytes);
    link.write_all(&bytes).await.map_err(LinkError::Tls)?;
    link.flush().await.map_err(LinkError::Tls)?;
    let frame = Frame::read(link).await.map_err(|error| match error {
        // In TLS 1.3, the dialer learns only on its first read that the peer has rejected its key.
        FrameError::Io(error) => handshake_error(error, LinkError::WrongKey),
        other => LinkError::Frame(other),
    })?;
    let Frame::Hello(theirs) = frame else { return Err(LinkError::NoHello) };
    if theirs.version != ours.version {
        return Err(LinkError::Version { theirs: theirs.version, ours: ours.version });
    }
    if theirs.network != ours.network {
        return Err(LinkError::Network { theirs: theirs.network, ours: ours.network });
    }
    Ok(theirs)
}

/// Reads a small frame, or one step of a large one, with a timeout.
pub async fn in_time<T>(read: impl Future<Output = Result<T, FrameError>>) -> Result<T, LinkError> {
    Ok(timeout(Duration::from_millis(LINK_IDLE_MS), read).await.map_err(|_| LinkError::Silent)??)
}

pub async fn write_all(link: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> Result<(), LinkError> {
    Ok(batched_write::write_all(link, bytes).await.map_err(FrameError::from)?)
}
