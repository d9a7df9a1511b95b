//! What the clones of a client share: the newest proven membership, the greatest height seen, and the faulty replicas.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use tokio::sync::watch;
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};
use torrens_core::crypto::bls::sealing::SealingKey;
use torrens_core::crypto::digest::Digest;
use torrens_ledger::{Genesis, Receipt};
use torrens_link::tls;
use torrens_state::limits::REVISIONS_PER_EPOCH;
use torrens_state::membership::Membership;
use torrens_state::rank::rank;

use super::connection::{Connection, Failure};
use super::lock;
use super::replica::Replica;
use super::survey::Survey;
use crate::wire::{Answer, Query, Response, Subject};

pub(super) struct Shared {
    pub genesis: Genesis,
    pub survey: Survey,
    roster: watch::Sender<Arc<Roster>>,
    height: AtomicU64,
    /// The epoch of the forced recovery that `height` follows. `None` until the client has observed anything.
    history: Mutex<Option<u64>>,
    /// By peer id.
    faulty: Mutex<BTreeSet<ReplicaId>>,
}

/// One revision of the membership. Votes count within one roster only.
pub(super) struct Roster {
    pub membership: Membership,
    pub committee: Committee,
    pub sealing_key: SealingKey,
    /// By seat.
    replicas: Vec<Arc<Replica>>,
}

impl Roster {
    /// Keeps the connections of the `known` replicas that have not changed. `None` if the membership is inconsistent.
    fn new(genesis: &Genesis, membership: Membership, known: &[Arc<Replica>]) -> Option<Self> {
        let committee = membership.committee.clone().unwrap_or_else(|| genesis.committee().clone());
        let sealing_key = genesis.sealing_key(&membership)?;
        let replicas = membership.members.iter().map(|member| {
            known.iter().find(|replica| replica.is(member)).cloned().unwrap_or_else(|| Arc::new(Replica::new(member)))
        });
        let replicas: Vec<_> = replicas.collect();
        (replicas.len() == committee.len()).then_some(Self { membership, committee, sealing_key, replicas })
    }

    pub fn replica(&self, seat: ReplicaId) -> &Arc<Replica> {
        &self.replicas[seat.index()]
    }

    /// The shortest prefix of `order` that includes a correct replica.
    pub fn kernel(&self, order: &[ReplicaId]) -> ReplicaSet {
        let mut seats = ReplicaSet::EMPTY;
        for &seat in order {
            if !self.committee.is_kernel(seats) {
                seats.insert(seat);
            }
        }
        seats
    }
}

impl Shared {
    pub fn new(genesis: Genesis) -> Self {
        let roster = Roster::new(&genesis, genesis.membership(), &[]).expect("a genesis has a consistent membership");
        let roster = watch::Sender::new(Arc::new(roster));
        Self {
            genesis,
            survey: Survey::default(),
            roster,
            height: AtomicU64::new(0),
            history: Mutex::default(),
            faulty: Mutex::default(),
        }
    }

    pub fn roster(&self) -> Arc<Roster> {
        Arc::clone(&self.roster.borrow())
    }

    /// Replaces the roster without a proof.
    #[cfg(test)]
    pub fn assume(&self, membership: Membership) {
        self.roster.send_replace(Arc::new(Roster::new(&self.genesis, membership, &[]).unwrap()));
    }

    /// Runs `attempt` to its end, or returns `None` as soon as `roster` is outdated.
    pub async fn while_current<T>(&self, roster: &Roster, attempt: impl Future<Output = T>) -> Option<T> {
        let mut rosters = self.roster.subscribe();
        let outdated = async {
            // `self` keeps the sender alive.
            let _ = rosters.wait_for(|newest| newest.membership.revision > roster.membership.revision).await;
        };
        let result = tokio::select! {
            biased;
            result = attempt => Some(result),
            () = outdated => None,
        };
        // The last response may itself have brought the newer membership.
        result.filter(|_| self.roster.borrow().membership.revision == roster.membership.revision)
    }

    /// A height that a correct replica has reached. Answers from lower heights are stale.
    pub fn height(&self) -> u64 {
        self.height.load(Ordering::Relaxed)
    }

    pub fn observe(&self, height: u64) {
        lock(&self.history).get_or_insert_with(|| self.roster().membership.recovery_epoch());
        self.height.fetch_max(height, Ordering::Relaxed);
    }

    pub fn unaccepted_recovery(&self) -> Option<u64> {
        let epoch = self.roster().membership.recovery_epoch();
        lock(&self.history).is_some_and(|accepted| accepted < epoch).then_some(epoch)
    }

    pub fn accept_recovery(&self, epoch: u64) {
        let mut history = lock(&self.history);
        if *history < Some(epoch) && epoch == self.roster().membership.recovery_epoch() {
            self.height.store(0, Ordering::Relaxed);
            *history = Some(epoch);
        }
    }

    pub fn faulty(&self) -> Vec<ReplicaId> {
        lock(&self.faulty).iter().copied().collect()
    }

    pub fn accuse(&self, replica: &Replica, what: &str) {
        if lock(&self.faulty).insert(replica.peer_id) {
            tracing::warn!(replica = %replica.peer_id, "replica is faulty: {what}");
        }
    }

    /// All seats, in the order in which they propose a request with this digest, but unresponsive and faulty ones last.
    pub fn order(&self, roster: &Roster, digest: &Digest) -> Vec<ReplicaId> {
        let (faulty, height) = (self.faulty(), self.height());
        let mut seats: Vec<_> = roster.committee.ids().collect();
        seats.sort_by_cached_key(|&seat| {
            let replica = roster.replica(seat);
            (faulty.contains(&replica.peer_id), replica.is_avoided(height), rank(&roster.committee, digest, seat))
        });
        seats
    }

    /// Calls a replica, and follows any change of the membership that it reveals.
    pub async fn call(&self, replica: &Replica, query: Query) -> Result<Response, Failure> {
        self.call_with(replica, query, || (), |(), _| ()).await
    }

    /// Like [`Self::call`]. `sending` runs just before the query leaves the client. `received` gets its result and the
    /// answer, even if that answer may not count as a vote.
    pub async fn call_with<T>(
        &self,
        replica: &Replica,
        query: Query,
        sending: impl FnOnce() -> T,
        received: impl FnOnce(T, &Answer),
    ) -> Result<Response, Failure> {
        let connection = match replica.connection().await {
            Ok(connection) => connection,
            Err(failure) => {
                replica.avoid();
                if matches!(failure, Failure::WrongKey) {
                    replica.follow(Box::pin(self.follow_unpinned(&replica.address))).await;
                }
                return Err(failure);
            }
        };
        let sent = sending();
        let response = connection.call(query).await.inspect_err(|_| replica.avoid())?;
        received(sent, &response.answer);
        // A replica that claims a newer revision delays only its own response.
        let is_unproven = || response.revision > self.roster.borrow().membership.revision;
        if is_unproven() {
            replica.follow(Box::pin(self.follow(&connection))).await;
        }
        // That revision may have removed the replica, whose state is then stale.
        if is_unproven() {
            replica.avoid();
            return Err(Failure::UnprovenMembership);
        }
        if response.revision / REVISIONS_PER_EPOCH < self.roster.borrow().membership.recovery_epoch() {
            return Err(Failure::BeforeRecovery);
        }
        Ok(response)
    }

    /// Fetches the membership from a server that is not authenticated. The proof does not depend on who delivers it.
    pub async fn follow_unpinned(&self, address: &str) -> Result<(), String> {
        let connection = Connection::open(address, tls::client_config_unpinned()).await;
        self.follow(&connection.map_err(|failure| failure.to_string())?).await
    }

    async fn follow(&self, connection: &Connection) -> Result<(), String> {
        let response = connection.call(Query::Prove(Subject::Membership)).await;
        match response.map_err(|failure| failure.to_string())?.answer {
            Answer::Receipt(receipt) => self.adopt(&receipt),
            _ => Err("it has no proof of the membership yet".into()),
        }
    }

    /// Verifies a proof of the membership, and switches to that membership if it is newer.
    pub fn adopt(&self, receipt: &Receipt) -> Result<(), String> {
        let membership = receipt.membership(&self.genesis).map_err(|error| error.to_string())?;
        let mut result = Ok(());
        self.roster.send_if_modified(|roster| {
            let known = &roster.membership;
            if membership.revision <= known.revision {
                return false;
            }
            let is_successor = receipt.head.head.epoch >= known.epoch
                && !membership.undoes(known)
                && receipt.follows(&known.head_keys)
                && membership.head_keys.0.starts_with(&known.head_keys.0);
            match Roster::new(&self.genesis, membership, &roster.replicas).filter(|_| is_successor) {
                Some(next) => *roster = Arc::new(next),
                None => result = Err("its membership contradicts one that was proven before".into()),
            }
            result.is_ok()
        });
        result
    }
}
