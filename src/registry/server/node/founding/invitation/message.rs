//! The messages of the exchange. Each connection carries one request and one response.

use std::io;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use super::token::Secret;
use crate::limits::{INVITATION_CHUNK, INVITATION_CHUNK_TIMEOUT};
use torrens_core::codec;
use torrens_core::crypto::digest::Digest;

#[derive(Serialize, Deserialize)]
pub(super) struct Request {
    pub secret: Secret,
    /// The card that claims the seat. Without one, the request only tests the invitation.
    pub card: Option<String>,
    /// The plan that the invitee has stored.
    pub plan: Option<Digest>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Response {
    /// The inviter's clock, in seconds since 1970.
    pub clock: u64,
    pub answer: Answer,
}

#[derive(Serialize, Deserialize)]
pub(super) enum Answer {
    /// The invitation was revoked, or never issued.
    Unknown,
    /// Another machine has claimed the seat, with this card.
    Used(String),
    /// The reason why the card cannot be in the plan.
    Rejected(String),
    /// There is no plan yet. This many seats are vacant.
    Waiting(usize),
    Plan(String),
    /// The invitee's plan is the current one.
    Current,
    /// Why the inviter could not connect to the address on the card. The seat is unchanged.
    Unreachable(String),
}

pub(super) async fn write(stream: &mut (impl AsyncWrite + Unpin), encoded: &[u8]) -> io::Result<()> {
    let length = encoded.len().try_into().map_err(io::Error::other)?;
    timeout(INVITATION_CHUNK_TIMEOUT, stream.write_u32(length)).await??;
    for chunk in encoded.chunks(INVITATION_CHUNK) {
        timeout(INVITATION_CHUNK_TIMEOUT, stream.write_all(chunk)).await??;
    }
    timeout(INVITATION_CHUNK_TIMEOUT, stream.flush()).await?
}

pub(super) async fn read<T: Serialize + DeserializeOwned>(
    stream: &mut (impl AsyncRead + Unpin),
    limit: usize,
) -> io::Result<T> {
    let length = timeout(INVITATION_CHUNK_TIMEOUT, stream.read_u32()).await??;
    if length as usize > limit {
        return Err(io::Error::other("the peer uses another protocol"));
    }
    let mut bytes = zeroize::Zeroizing::new(vec![0; length as usize]);
    for chunk in bytes.chunks_mut(INVITATION_CHUNK) {
        timeout(INVITATION_CHUNK_TIMEOUT, stream.read_exact(chunk)).await??;
    }
    codec::decode(&bytes, limit).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::{ErrorKind, duplex};
    use tokio::time::{Instant, sleep};

    use super::*;

    /// Sends `plan` over a link that carries `rate` bytes per second.
    async fn transfer(plan: &str, rate: usize) -> (io::Result<()>, io::Result<String>) {
        let ((mut sender, mut input), (mut output, mut receiver)) = (duplex(rate), duplex(rate));
        tokio::spawn(async move {
            let mut buffer = vec![0; rate];
            while let Ok(length @ 1..) = input.read(&mut buffer).await
                && output.write_all(&buffer[..length]).await.is_ok()
            {
                sleep(Duration::from_secs(1)).await;
            }
        });
        let encoded = codec::encode(&plan.to_owned());
        tokio::join!(write(&mut sender, &encoded), read(&mut receiver, encoded.len()))
    }

    #[tokio::test(start_paused = true)]
    async fn a_slow_transfer_completes() {
        let (plan, started) = ("x".repeat(4_000_000), Instant::now());
        let (sent, received) = transfer(&plan, 1_000).await;
        sent.unwrap();
        assert!(received.unwrap() == plan);
        assert!(started.elapsed() > Duration::from_secs(3_600));
    }

    #[tokio::test(start_paused = true)]
    async fn both_sides_abandon_a_trickle() {
        let started = Instant::now();
        let (sent, received) = transfer(&"x".repeat(INVITATION_CHUNK), 10).await;
        assert_eq!(sent.unwrap_err().kind(), ErrorKind::TimedOut);
        assert_eq!(received.unwrap_err().kind(), ErrorKind::TimedOut);
        assert!(started.elapsed() < 2 * INVITATION_CHUNK_TIMEOUT);
    }
}
