//! Whether this replica is a member, a newcomer or a former member, and what the process does when that changes.

use std::sync::Arc;

use anyhow::anyhow;
use tokio::sync::watch;
use tokio::task::spawn_blocking;

use super::membership::Active;
use super::share_age::ShareAge;
use crate::config::secrets::Superseded;
use crate::node::api::Api;
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_machine::machine::Snapshot;
use torrens_registry::governance::Configuration;
use torrens_registry::governance::authorities::{IssuerKey, IssuerStatus};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Standing {
    Member {
        epoch: u64,
        seat: ReplicaId,
    },
    /// Has the phase of the epoch change, once the replica has synced that far.
    Joining(Option<&'static str>),
    /// It left at the start of `epoch`.
    Former {
        epoch: u64,
        may_stop: bool,
    },
    /// It left before the previous epoch change, or never became a member.
    Removed,
}

impl Standing {
    pub fn role(self) -> &'static str {
        match self {
            Self::Member { .. } => "member",
            Self::Joining(_) => "joining",
            Self::Former { .. } => "former",
            Self::Removed => "removed",
        }
    }

    pub fn may_stop(self) -> bool {
        matches!(self, Self::Former { may_stop: true, .. } | Self::Removed)
    }

    /// `None` for a member.
    pub fn why_not_ready(self) -> Option<String> {
        (!matches!(self, Self::Member { .. })).then(|| self.describe())
    }

    fn describe(self) -> String {
        match self {
            Self::Member { epoch, seat } => format!("this replica is a member in epoch {epoch}, as {seat}"),
            Self::Joining(None) => "this replica is joining the cluster: copying the state".into(),
            Self::Joining(Some(phase)) => format!("this replica is joining the cluster: the epoch change is {phase}"),
            Self::Former { epoch, may_stop: false } => {
                format!("this replica has left the cluster: keep it running until epoch {epoch} has signed a state root")
            }
            Self::Former { epoch, may_stop: true } => {
                format!("this replica has left the cluster and may be stopped: epoch {epoch} has signed a state root")
            }
            Self::Removed => {
                "this replica is not part of the cluster and may be stopped: it was removed, or its admission was abandoned. \
                 A removed member needs a new card from `torrens operator new` to join again"
                    .into()
            }
        }
    }
}

/// The seats of those `peers` that are members.
pub(crate) fn seats(configuration: &Configuration, peers: ReplicaSet) -> ReplicaSet {
    peers.iter().filter_map(|peer| configuration.seat_of(peer)).collect()
}

impl Api {
    pub(crate) fn standing(&self) -> Standing {
        let (snapshot, active) = (self.snapshot(), self.membership.active());
        let is_executed = snapshot.configuration().revision >= active.configuration.revision;
        let configuration = if is_executed { snapshot.configuration() } else { &active.configuration };
        let epoch = configuration.epoch;
        if let Some(seat) = configuration.seat_of(self.me) {
            Standing::Member { epoch, seat }
        } else if configuration.speaker_of(self.me).is_some() {
            let transition = snapshot.epochs().transition.as_ref().filter(|it| it.member(self.me).is_some());
            Standing::Joining(transition.map(|transition| transition.phase.as_str()))
        } else if configuration.peer(self.me).is_some() {
            Standing::Former { epoch, may_stop: self.latest_signed_epoch() >= epoch }
        } else if active.proven.is_some() {
            Standing::Removed
        } else {
            // It has lost its saved configuration, and waits for an announcement.
            Standing::Joining(None)
        }
    }

    fn latest_signed_epoch(&self) -> u64 {
        let proven = self.membership.active().proven.as_ref().map_or(0, |proven| proven.head().epoch);
        proven.max(*self.signed_epoch.borrow())
    }

    fn superseded(&self, standing: Standing) -> Option<Superseded> {
        let snapshot = self.snapshot();
        let mut issuers = snapshot.authorities().issuers.iter();
        let needs_rsa = issuers.any(|issuer| issuer.key == IssuerKey::Rsa && issuer.status != IssuerStatus::Retired);
        let superseded = if needs_rsa && !standing.may_stop() { Superseded::AllButRsa } else { Superseded::All };
        self.membership
            .active()
            .configuration
            .has_replaced_founding_shares(self.latest_signed_epoch())
            .then_some(superseded)
    }
}

/// The inputs of [`Api::standing`].
struct Changes {
    snapshots: watch::Receiver<Arc<Snapshot>>,
    configurations: watch::Receiver<Arc<Active>>,
    signed_epoch: watch::Receiver<u64>,
}

impl Changes {
    fn of(api: &Api) -> Self {
        let (snapshots, signed_epoch) = (api.published.clone(), api.signed_epoch.clone());
        Self { snapshots, configurations: api.membership.active.subscribe(), signed_epoch }
    }

    /// Never completes once the replica is stopping.
    async fn next(&mut self) {
        tokio::select! {
            Ok(()) = self.snapshots.changed() => {}
            Ok(()) = self.configurations.changed() => {}
            Ok(()) = self.signed_epoch.changed() => {}
            else => std::future::pending().await,
        }
    }
}

/// Logs each change of standing, erases superseded founding shares and dates the current ones, until the task is dropped.
pub(crate) async fn follow(api: Arc<Api>) {
    let (mut changes, mut erased, mut failed_at) = (Changes::of(&api), None, None);
    let (mut logged, mut locked_out) = (Standing::Member { epoch: 0, seat: api.me }, None);
    let mut recorded = None;
    loop {
        let standing = api.standing();
        if let Some(superseded) = api.superseded(standing).filter(|now| Some(*now) > erased) {
            erased = Some(superseded);
            let api = Arc::clone(&api);
            if let Err(error) = spawn_blocking(move || api.founding_shares.supersede(superseded)).await {
                tracing::error!(%error, "cannot erase the superseded key shares");
            }
        }
        if std::mem::replace(&mut logged, standing) != standing {
            tracing::info!("{}", standing.describe());
        }
        let lockout = api.lockout();
        if let Some(lockout) = lockout.filter(|_| locked_out != lockout) {
            tracing::error!("{lockout}");
        }
        locked_out = lockout;
        let snapshot = api.snapshot();
        let failure = snapshot.epochs().failure.as_ref().map(|failure| failure.at);
        if std::mem::replace(&mut failed_at, failure) != failure
            && let Some(failure) = snapshot.epoch_report().failure
        {
            tracing::warn!(at = %failure.at, "the latest epoch change was abandoned: {}", failure.reason);
        }
        let resharings = snapshot.configuration().resharings();
        let made = if resharings == 0 { api.membership.founded() } else { snapshot.epochs().scheduled_from };
        drop(snapshot);
        let age = ShareAge { resharings, made };
        if recorded != Some(age) {
            let home = api.membership.home.clone();
            recorded = matches!(spawn_blocking(move || age.record(&home)).await, Ok(Ok(()))).then_some(age);
        }
        changes.next().await;
    }
}

/// Completes if this replica is dropped from the cluster before it has been a member.
pub(crate) async fn abandonment(api: &Api) -> anyhow::Error {
    let mut changes = Changes::of(api);
    while let Standing::Joining(_) = api.standing() {
        changes.next().await;
    }
    if api.standing() != Standing::Removed {
        return std::future::pending().await;
    }
    let snapshot = api.snapshot();
    let is_current = snapshot.configuration().revision >= api.membership.active().configuration.revision;
    let failure = snapshot.epoch_report().failure.filter(|_| is_current);
    anyhow!(
        "the epoch change that would admit this replica was abandoned{}. The cluster continues without it: correct the \
         problem, ask for a new proposal with the same card, and run this command again",
        failure.map_or_else(String::new, |failure| format!(" ({})", failure.reason))
    )
}
