//! A member as the client sees it: its connection, and whether it has been responsive.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::Instant;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::internal::Backoff;
use torrens_link::tls::{self, Pinned};
use torrens_state::membership::Member;

use super::connection::{Connection, Failure};
use super::lock;
use crate::limits::{CLIENT_AVOID_MS, CLIENT_REDIAL_MS, CLIENT_RETRY_MS, CLIENT_SHUN_MS, CLIENT_WIDEN_MS};
use crate::wire::{Answer, Query};

const AVOID: Duration = Duration::from_millis(CLIENT_AVOID_MS);
const REDIAL: Duration = Duration::from_millis(CLIENT_REDIAL_MS);

pub(super) struct Replica {
    pub peer_id: ReplicaId,
    pub address: String,
    link_key: PublicKey,
    /// The result of the latest attempt to connect, and when it ended.
    dialled: tokio::sync::Mutex<Option<Dialled>>,
    /// If it is avoided, when the next probe is due.
    avoided: Mutex<Option<Instant>>,
    /// When it was last asked for the membership.
    followed: Mutex<Option<Instant>>,
}

struct Dialled {
    result: Result<Arc<Connection>, Failure>,
    at: Instant,
}

impl Replica {
    pub fn new(member: &Member) -> Self {
        Self {
            peer_id: member.peer_id,
            address: member.http.clone().unwrap_or_default(),
            link_key: member.link_key,
            dialled: tokio::sync::Mutex::default(),
            avoided: Mutex::default(),
            followed: Mutex::default(),
        }
    }

    /// Whether connections to this replica are also connections to `member`.
    pub fn is(&self, member: &Member) -> bool {
        (self.peer_id, self.link_key) == (member.peer_id, member.link_key)
            && member.http.as_ref() == Some(&self.address)
    }

    /// The open connection, or a new one. Concurrent callers share one attempt.
    pub async fn connection(&self) -> Result<Arc<Connection>, Failure> {
        let mut dialled = self.dialled.lock().await;
        if let Some(Dialled { result, at }) = &*dialled {
            match result {
                Ok(connection) if connection.is_open() => return Ok(Arc::clone(connection)),
                _ if at.elapsed() < REDIAL => return Err(result.clone().err().unwrap_or(Failure::Lost)),
                _ => {}
            }
        }
        let config = tls::client_config_of_owner(Pinned::new([(self.peer_id, self.link_key)]));
        let result = Connection::open(&self.address, config).await.map(Arc::new);
        *dialled = Some(Dialled { result: result.clone(), at: Instant::now() });
        result
    }

    /// Ranks it last until it passes a probe.
    pub fn avoid(&self) {
        lock(&self.avoided).get_or_insert_with(|| Instant::now() + AVOID);
    }

    /// Like [`Self::avoid`], but postpones the probe, which a replica that stalls only requests would pass.
    pub fn shun(&self) {
        *lock(&self.avoided) = Some(Instant::now() + Duration::from_millis(CLIENT_SHUN_MS));
    }

    /// Also starts a probe if one is due, so that no request has to wait for a replica that is still down. The probe
    /// passes if the replica promptly shows that it has reached `height`.
    pub fn is_avoided(self: &Arc<Self>, height: u64) -> bool {
        let mut avoided = lock(&self.avoided);
        let Some(due) = &mut *avoided else { return false };
        if Instant::now() >= *due {
            *due = Instant::now() + AVOID;
            tokio::spawn(Arc::clone(self).probe(height));
        }
        true
    }

    async fn probe(self: Arc<Self>, height: u64) {
        let Ok(connection) = self.connection().await else { return };
        let sent = Instant::now();
        if let Ok(response) = connection.call(Query::Status).await
            && matches!(response.answer, Answer::Status(_))
            && response.height >= height
            && sent.elapsed() < Duration::from_millis(CLIENT_WIDEN_MS)
        {
            *lock(&self.avoided) = None;
        }
    }

    /// Limits how often a replica can make the client fetch and verify the membership.
    pub fn may_follow(&self) -> bool {
        let mut followed = lock(&self.followed);
        let is_due = followed.is_none_or(|at| at.elapsed() >= REDIAL);
        if is_due {
            *followed = Some(Instant::now());
        }
        is_due
    }
}

/// The pause before the next call to a replica, given the one before the last call.
pub(super) fn longer(pause: Duration) -> Duration {
    Backoff::from_millis(CLIENT_RETRY_MS).after(pause)
}

/// Unlike `sleep`, this does not wait for the timer's next tick if `duration` is zero.
pub(super) async fn pause(duration: Duration) {
    if !duration.is_zero() {
        tokio::time::sleep(duration).await;
    }
}
