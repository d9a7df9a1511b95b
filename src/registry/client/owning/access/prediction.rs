//! Predicts a request's effect on access, and compares it with the result.

use super::{AccessList, Change, Kind};
use crate::internal::grants::Timing;
use crate::limits::MAX_PROTECTION_DELAY;
use crate::owner::Error;
use crate::report::TitleReport;
use crate::report::protection::WaitingReport;
use crate::{Client, Confirmed};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::directory::operation::Action;
use torrens_registry::directory::protection::Protection;
use torrens_registry::directory::rules::WITH_ACCESS_CONTROL;
use torrens_registry::internal::access::{AccessRequest, ChallengeAliases, Grant};
use torrens_registry::internal::signed::unmarked;

pub struct Prediction {
    pub before: AccessList,
    pub change: Change,
    /// A pending request that has to be cancelled first.
    pub conflict: Option<WaitingReport>,
    /// A failed read only shortens the prediction: it must not keep an owner from ending access.
    pub failure: Option<Error>,
    signers: Vec<PublicKey>,
    /// The protection that the request asks for.
    requested: Option<Protection>,
}

impl Prediction {
    pub async fn new(client: &Client, mut before: AccessList, action: &Action, signers: Vec<PublicKey>) -> Self {
        let action = &*unmarked(action);
        let mut failure = None;
        if before.needs_history(action) {
            before = before.with_history();
        }
        if before.needs_all_grants(action) {
            failure = before.complete(client).await.err();
        }
        warn_of_detached_aliases(&before, action);
        let (mut after, timing) = before.forecast(client, action, &signers).await.unwrap_or_else(|error| {
            failure.get_or_insert(error);
            (before.clone(), Timing::Immediate)
        });
        before.list_answers_if(after.lists_answers);
        let mut conflict = None;
        if matches!(timing, Timing::Delayed { .. }) {
            let replaced = before.replaced_by(action, &signers);
            after.pending = before.pending.iter().filter(|it| Some(*it) != replaced).cloned().collect();
            let may_replace = before.version < WITH_ACCESS_CONTROL || AccessRequest::from_action(action).is_some();
            conflict = replaced.filter(|_| !may_replace).cloned();
        }
        let mut change = Change::between(&before, &after, &signers);
        change.timing = timing;
        change.is_partial = failure.is_some();
        let is_protect = matches!(action, Action::Protect { .. } | Action::ProtectWithCertificates { .. });
        Self { before, change, conflict, failure, signers, requested: is_protect.then_some(after.protection) }
    }

    /// What the accepted request has changed, or will change after its delay.
    pub async fn observe(&self, client: &Client, confirmed: &Confirmed) -> Change {
        let (mut predicted, name) = (self.change.clone(), &self.before.title.name);
        let Ok(after) = self.before.reread(client).await else {
            tracing::warn!("cannot read the result: check it with `torrens title access {name}`");
            return predicted;
        };
        let mut observed = Change::between(&self.before, &after, &self.signers);
        if let Some((_, seconds)) = pending_request(&after.title, confirmed) {
            (predicted.timing, predicted.notes.ended_requests) =
                (Timing::Delayed { seconds }, observed.notes.ended_requests);
            return predicted;
        }
        (observed.applied, observed.is_partial) = (true, predicted.is_partial);
        observed.notes.missing_parties =
            self.requested.iter().flat_map(|it| missing_parties(it, &after.protection)).collect();
        if observed.removed.iter().any(|entry| entry.kind == Kind::Certificate) {
            observed.notes.missing_from_crl = client.warn_of_unlisted(name).await;
        }
        observed
    }
}

/// The request that has been pending since this operation was accepted, and its delay in seconds.
pub fn pending_request<'t>(title: &'t TitleReport, confirmed: &Confirmed) -> Option<(&'t WaitingReport, u32)> {
    let (protection, since) = (title.protection.as_deref()?, confirmed.outcome.agreed_time);
    // A single key that the zone never lets decide can still add a second key, after the longest delay.
    let of_one_key = title.wait_of_one_key().map(|(delay, _)| delay.unwrap_or(MAX_PROTECTION_DELAY));
    protection.waiting.iter().find_map(|request| {
        let mut delays = [protection.delay, of_one_key].into_iter().flatten();
        Some((request, delays.find(|&delay| request.from == since.later_by(delay.into()))?))
    })
}

/// Names the CNAME records that a report of a theft leaves in the title, although they stop being grants.
fn warn_of_detached_aliases(list: &AccessList, action: &Action) {
    let Some(AccessRequest::Stolen { kept, .. }) = AccessRequest::from_action(action) else { return };
    let records = list.records.iter().map(|(_, record)| record);
    let remaining = ChallengeAliases::new(records.filter(|record| kept.contains(&record.id())));
    let mut detached = list.reach_of_owners();
    detached.retain(|grant| matches!(grant, Grant::Record(_, it) if remaining.is_ordinary_cname(&it.name, it.rtype)));
    if !detached.is_empty() {
        let records: String = list.entries(&detached).iter().map(|entry| entry.text("")).collect();
        tracing::warn!(
            "these CNAME records stay, but no challenge will lead to them; check them before you restore an alias:\n{}",
            records.trim_end()
        );
    }
}

/// An overtaken request restores no removed key, and a report of a theft keeps no unseen one. That can leave none.
fn missing_parties(requested: &Protection, result: &Protection) -> Vec<&'static str> {
    let parties = [("lock", &requested.lock, &result.lock), ("recovery", &requested.recovery, &result.recovery)];
    parties.into_iter().filter(|(_, asked, got)| asked.is_some() && got.is_none()).map(|(party, ..)| party).collect()
}
