//! A member as the client sees it: its connection, and whether it has been responsive.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::{Instant, timeout};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::internal::Backoff;
use torrens_link::tls::{self, Pinned};
use torrens_state::membership::Member;

use super::connection::{Connection, Failure, MAX_SILENCE};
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
    followed: tokio::sync::Mutex<Followed>,
}

/// When a fetch of the membership last started, and when one last ended without being cancelled.
#[derive(Default)]
struct Followed {
    started: Option<Instant>,
    ended: Option<Instant>,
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
            followed: tokio::sync::Mutex::default(),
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
        // The probe outlasts the limit on silence, so that it closes a dead connection.
        if let Ok(Ok(response)) = timeout(2 * MAX_SILENCE, connection.call(Query::Status)).await
            && matches!(response.answer, Answer::Status(_))
            && response.height >= height
            && sent.elapsed() < Duration::from_millis(CLIENT_WIDEN_MS)
        {
            *lock(&self.avoided) = None;
        }
    }

    /// Runs a fetch of the membership, unless another has ended since this call began. Fetches are rate-limited.
    pub async fn follow(&self, fetch: impl Future<Output = Result<(), String>>) {
        let began = Instant::now();
        let mut followed = self.followed.lock().await;
        if followed.ended.is_some_and(|ended| ended > began) {
            return;
        }
        pause(followed.started.map_or(Duration::ZERO, |started| REDIAL.saturating_sub(started.elapsed()))).await;
        followed.started = Some(Instant::now());
        if let Err(error) = fetch.await {
            tracing::debug!(replica = %self.peer_id, "cannot fetch the membership: {error}");
        }
        followed.ended = Some(Instant::now());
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

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_membership_is_not_requested_while_it_is_arriving() {
        let replica = Replica::new(&Member::new(PublicKey([1; 32]), PublicKey([2; 32])));
        let fetched = Mutex::new(Vec::new());
        let follow_at = async |second| {
            pause(Duration::from_secs(second)).await;
            let fetch = async {
                pause(Duration::from_secs(10)).await;
                lock(&fetched).push(second);
                Ok(())
            };
            replica.follow(fetch).await;
        };
        tokio::join!(follow_at(0), follow_at(5), follow_at(11));
        assert_eq!(*lock(&fetched), [0, 11]);
    }
}
