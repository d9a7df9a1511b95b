//! The messages of the exchange. Each connection carries one request and one response.

use std::io;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::token::Secret;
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
}

pub(super) async fn write(stream: &mut (impl AsyncWrite + Unpin), encoded: &[u8]) -> io::Result<()> {
    stream.write_u32(encoded.len().try_into().map_err(io::Error::other)?).await?;
    stream.write_all(encoded).await?;
    stream.flush().await
}

pub(super) async fn read<T: Serialize + DeserializeOwned>(
    stream: &mut (impl AsyncRead + Unpin),
    limit: usize,
) -> io::Result<T> {
    let length = stream.read_u32().await?;
    if length as usize > limit {
        return Err(io::Error::other("the peer uses another protocol"));
    }
    let mut bytes = zeroize::Zeroizing::new(vec![0; length as usize]);
    stream.read_exact(&mut bytes).await?;
    codec::decode(&bytes, limit).map_err(io::Error::other)
}
