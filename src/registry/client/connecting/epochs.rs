//! Runs requests across changes of members, and reads the state of such a change.

use super::transport::Transport;
use crate::{Agreed, Client, Cluster, NotConfirmed};
use torrens_core::committee::ReplicaId;
use torrens_registry::governance::epochs::EpochReport;

impl Client {
    /// The latest epoch that the client knows. A replica's id in [`Self::cluster`] is its seat in that epoch.
    pub fn epoch(&self) -> u64 {
        self.cluster.epoch()
    }

    /// The id of the member at `seat` that stays the same in other epochs.
    pub fn peer_id(&self, seat: ReplicaId) -> Option<ReplicaId> {
        self.cluster.view(self.epoch()).peer_ids.get(seat.index()).copied()
    }

    /// The current seat of the member with this peer id.
    pub fn seat_of(&self, peer_id: ReplicaId) -> Option<ReplicaId> {
        let view = self.cluster.view(self.epoch());
        view.cluster.committee.ids().zip(&view.peer_ids).find(|(_, id)| **id == peer_id).map(|(seat, _)| seat)
    }

    /// Like [`Self::cluster`], but with the current state root key, for programs that cannot follow changes.
    #[doc(hidden)]
    pub fn export(&self) -> Cluster {
        let mut cluster = self.cluster().clone();
        if let Some(proven) = self.configuration().filter(|_| cluster.is_post_quantum()) {
            let members = cluster.replicas.iter_mut().zip(&proven.configuration().members);
            members.for_each(|(replica, member)| replica.identity = member.block_key);
        }
        let cluster = cluster.with_curves_only();
        let current = self.configuration().and_then(|it| it.configuration().head_keys.key_of(&cluster.heads, u64::MAX));
        Cluster { heads: current.unwrap_or(cluster.heads), ..cluster }
    }

    /// The members, the transition in progress and the exposure of each key, as f + 1 replicas report them. Returns
    /// `None` if their release has no epochs.
    #[doc(hidden)]
    pub async fn epoch_report(&self) -> Result<Option<EpochReport>, NotConfirmed> {
        let agreed: Option<Agreed<EpochReport>> = self.read_if_supported("/v1/epoch".into(), Some).await?;
        Ok(agreed.map(|agreed| agreed.body))
    }

    /// Runs `attempt` with the current members. If the client learns of a later epoch meanwhile, it drops the attempt
    /// and starts another, so the attempt must be safe to repeat.
    #[doc(hidden)]
    pub async fn across_epochs<F: Future>(&self, attempt: impl Fn(Transport) -> F) -> F::Output {
        loop {
            let transport = self.transport.in_current_epoch();
            if self.is_behind_recovery() {
                // Boxed, so that the rare case does not enlarge the future of every request.
                Box::pin(self.follow_recovery()).await;
            }
            tokio::select! {
                biased;
                () = self.cluster.ended(transport.epoch()) => {}
                result = attempt(transport.clone()) => if transport.is_current() {
                    return result;
                },
            }
        }
    }

    /// Moves the seats of members that have sent provably invalid replies to the end.
    pub(crate) fn byzantine_last(&self, transport: &Transport, mut seats: Vec<ReplicaId>) -> Vec<ReplicaId> {
        seats.sort_by_key(|&seat| self.liars.has(transport.peer_id(seat)));
        seats
    }
}
