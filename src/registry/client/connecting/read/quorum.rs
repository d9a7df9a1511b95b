//! Reads that need a quorum, which is n − f replicas in the threshold model.
//!
//! Two quorums share a correct replica, so such a read reflects every change that a quorum has confirmed. An ordinary
//! read does not: f Byzantine replicas and one that lags can agree on an old state.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use tokio::time::Instant;

use super::poll::{Next, Replies};
use crate::connecting::submit::Confirmation;
use crate::connecting::transport::Transport;
use crate::owning::listing::owner_query;
use crate::report::{Answer, TitleReport};
use crate::{Agreed, Client, NotConfirmed};
use torrens_core::committee::{Committee, ReplicaId};
use torrens_registry::directory::operation::Action;
use torrens_state::vote::Votes;
use torrens_zone::name::Name;

/// Whether replicas of earlier releases may lack a route.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Route {
    Required,
    Optional,
}

impl Client {
    /// Unstable: makes later reads of the title reflect every change to it that a quorum has confirmed.
    #[doc(hidden)]
    pub async fn catch_up(&self, title: &Name) -> Result<(), NotConfirmed> {
        self.catch_up_with_sequence(title).await.map(drop)
    }

    /// Like [`Self::catch_up`]. Returns the title's sequence number if a quorum reported the same version.
    pub(crate) async fn catch_up_with_sequence(&self, title: &Name) -> Result<Option<u64>, NotConfirmed> {
        let (path, _) = owner_query(title, &[]);
        // Replicas may never agree on the version of a busy title, and those of an idle cluster rest at different heights.
        let counter = |committee: Committee| {
            let (mut versions, mut heights) = (Votes::new(committee.clone(), 0), Heights::default());
            move |id: ReplicaId, Answer { height, agreed_time, body }: Answer<Option<TitleReport>>| {
                versions.cast(id, Answer { height, agreed_time, body: body.map(|title| (title.sequence, title.head)) });
                heights.note(id, height);
                let settled =
                    versions.settled().map(|agreed| (agreed.height, agreed.body.map(|(sequence, _)| sequence)));
                settled.or_else(|| Some((heights.crossed(&committee)?, None)))
            }
        };
        let (height, sequence) =
            self.poll_quorum(&path, Route::Required, counter).await?.ok_or_else(|| self.unsupported())?;
        self.seen.raise(height);
        Ok(sequence)
    }

    /// Unstable: waits until a quorum has reached this sequence number of the title, or with `None`, has no such title.
    /// An answer such as "already removed" is then as final as a confirmed removal.
    #[doc(hidden)]
    pub async fn confirm_read(&self, title: &Name, sequence: Option<u64>) -> Result<(), NotConfirmed> {
        let vote = |reply: Option<TitleReport>| match (reply, sequence) {
            (Some(reply), Some(sequence)) => (reply.sequence >= sequence).then_some(()),
            (None, None) => Some(()),
            _ => None,
        };
        self.read_quorum(&owner_query(title, &[]).0, vote).await
    }

    /// Unstable: like [`Self::title`], but neither older nor newer than the state of a quorum.
    #[doc(hidden)]
    pub async fn confirmed_title(&self, name: &Name) -> Result<Option<TitleReport>, NotConfirmed> {
        self.catch_up(name).await?;
        let title = self.title(name).await?.body;
        self.confirm_read(name, title.as_ref().map(|title| title.sequence)).await?;
        Ok(title)
    }

    /// Unstable: the title without its records, read as carefully as `action` will be confirmed.
    #[doc(hidden)]
    pub async fn title_for(&self, name: &Name, action: &Action) -> Result<Agreed<Option<TitleReport>>, NotConfirmed> {
        let needs_quorum = Confirmation::of(action) == Confirmation::Quorum;
        if needs_quorum {
            self.catch_up(name).await?;
        }
        let title = self.title_at(name, &[]).await?;
        if needs_quorum && title.body.is_none() {
            self.confirm_read(name, None).await?;
        }
        Ok(title)
    }

    /// Like [`Self::read`], but a quorum must match. It does not save the height to disk.
    pub(crate) async fn read_quorum<T, V>(&self, path: &str, vote: impl Fn(T) -> Option<V>) -> Result<V, NotConfirmed>
    where
        T: DeserializeOwned + Send + 'static,
        V: PartialEq + Clone,
    {
        self.read_quorum_of(path, Route::Required, vote)
            .await?
            .map(|agreed| agreed.body)
            .ok_or_else(|| self.unsupported())
    }

    /// Returns `None` if the route is optional, and too few of the replicas that answer have it.
    pub(crate) async fn read_quorum_of<T, V>(
        &self,
        path: &str,
        route: Route,
        vote: impl Fn(T) -> Option<V>,
    ) -> Result<Option<Agreed<V>>, NotConfirmed>
    where
        T: DeserializeOwned + Send + 'static,
        V: PartialEq + Clone,
    {
        let vote = &vote;
        let counter = |committee: Committee| {
            // Only f + 1 replicas need to reach the floor, because the others may rest just below it.
            let (mut votes, floor) = (Votes::new(committee, 0), self.seen.height());
            move |id: ReplicaId, Answer { height, agreed_time, body }: Answer<T>| {
                votes.cast(id, Answer { height, agreed_time, body: vote(body)? });
                votes.settled().filter(|agreed| agreed.height >= floor)
            }
        };
        let agreed = self.poll_quorum(path, route, counter).await?;
        Ok(agreed.inspect(|agreed| self.seen.raise(agreed.height)))
    }

    /// Passes the replies to a counter until it has a result. Each epoch gets a new counter.
    async fn poll_quorum<T, R, C>(
        &self,
        path: &str,
        route: Route,
        counter: impl Fn(Committee) -> C,
    ) -> Result<Option<R>, NotConfirmed>
    where
        T: DeserializeOwned + Send + 'static,
        C: FnMut(ReplicaId, Answer<T>) -> Option<R>,
    {
        let deadline = Instant::now() + self.timeout;
        let attempt = |transport: Transport| {
            let count = counter(transport.committee().clone());
            self.poll_members(transport, path, route, count, deadline)
        };
        self.across_epochs(attempt).await
    }

    async fn poll_members<T: DeserializeOwned + Send + 'static, R>(
        &self,
        transport: Transport,
        path: &str,
        route: Route,
        mut count: impl FnMut(ReplicaId, Answer<T>) -> Option<R>,
        deadline: Instant,
    ) -> Result<Option<R>, NotConfirmed> {
        let (committee, mut result) = (transport.committee(), None);
        let is_optional = route == Route::Optional;
        let step = |replies: &Replies, id, answer: Option<Answer<T>>| {
            result = answer.and_then(|answer| count(id, answer));
            if result.is_some() || is_optional && committee.is_kernel(replies.unsupported) {
                Next::Stop
            } else if is_optional && !replies.unsupported.is_empty() {
                // During an upgrade, one replica may be old while another is down.
                Next::StopBy(deadline - self.timeout / 2)
            } else {
                Next::Continue
            }
        };
        let replies @ Replies { answered, unsupported, .. } =
            self.poll(&transport.for_quorum_read(), path, deadline, step).await;
        if result.is_some() || is_optional && !unsupported.is_empty() {
            return Ok(result);
        }
        Err(self.not_confirmed(format!(
            "{} of {} replicas answered, but no quorum agreed on the current state; see \
             `torrens status`{}",
            answered.len(),
            committee.len(),
            replies.describe(committee)
        )))
    }
}

/// The first and the latest height that each replica has reported.
#[derive(Default)]
struct Heights(BTreeMap<ReplicaId, (u64, u64)>);

impl Heights {
    fn note(&mut self, id: ReplicaId, height: u64) {
        self.0.entry(id).or_insert((height, height)).1 = height;
    }

    /// A height that a quorum had not exceeded at first and has reached since. No confirmed change lies above it.
    fn crossed(&self, committee: &Committee) -> Option<u64> {
        self.0.values().map(|&(first, _)| first).find(|height| {
            let replicas = self.0.iter().filter(|(_, (first, latest))| (*first..=*latest).contains(height));
            committee.is_quorum(replicas.map(|(&id, _)| id).collect())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_byzantine_and_a_lagging_replica_cannot_choose_the_height() {
        let committee = Committee::new(4).unwrap();
        let mut heights = Heights::default();
        for (id, height) in [(0, 0), (0, u64::MAX), (1, 5), (2, 20), (3, 22)] {
            heights.note(ReplicaId(id), height);
            assert_eq!(heights.crossed(&committee), None);
        }
        heights.note(ReplicaId(2), 30);
        assert_eq!(heights.crossed(&committee), Some(22));
    }
}
