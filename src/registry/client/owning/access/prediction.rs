//! Previews or submits a request, and reports its effect on access.

use serde_json::json;

use super::{AccessList, Change, Kind};
use crate::cli::support::access::warn_of_unlisted;
use crate::cli::support::operation::{Accepted, Done, Owner};
use crate::cli::support::output::{Exit, Failure, Report, readable};
use crate::cli::support::review;
use torrens_client::Client;
use torrens_client::internal::grants::Timing;
use torrens_client::report::protection::WaitingReport;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::directory::operation::Action;
use torrens_registry::directory::protection::Protection;
use torrens_registry::directory::rules::WITH_ACCESS_CONTROL;
use torrens_registry::internal::access::{AccessRequest, ChallengeAliases, Grant};

#[derive(Clone, Copy, Debug, clap::Args)]
pub struct Preview {
    /// Show how access would change, and sign nothing
    #[arg(long)]
    pub dry_run: bool,
}

/// A request with its predicted effect.
pub struct Plan {
    pub before: AccessList,
    pub change: Change,
    signers: Vec<PublicKey>,
    /// The protection that the request asks for.
    requested: Option<Protection>,
    /// A pending request that has to be cancelled first.
    conflict: Option<WaitingReport>,
}

impl Preview {
    /// Unless this is a dry run, a failed read only shortens the report: it must not keep an owner from ending access.
    pub async fn plan(
        self,
        client: &Client,
        mut before: AccessList,
        action: &Action,
        signers: Vec<PublicKey>,
    ) -> Result<Plan, Failure> {
        let tolerate = |failure| match failure {
            Failure::Usage(why) | Failure::NotConfirmed(why) if !self.dry_run => {
                tracing::warn!("the report of this change may be incomplete: {why}");
                Ok(())
            }
            failure => Err(failure),
        };
        if before.needs_all_grants(action) {
            before.complete(client).await.or_else(tolerate)?;
        }
        warn_of_detached_aliases(&before, action);
        let (mut after, timing) = match before.forecast(client, action, &signers).await {
            Ok(forecast) => forecast,
            Err(failure) => tolerate(failure).map(|()| (before.clone(), Timing::Immediate))?,
        };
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
        review::forecast(&change);
        let is_protect = matches!(action, Action::Protect { .. } | Action::ProtectWithCertificates { .. });
        let requested = is_protect.then_some(after.protection);
        Ok(Plan { before, change, signers, requested, conflict })
    }

    /// Runs an action that does not depend on the title's current keys. The caller adds the change to its report of an
    /// accepted request.
    pub async fn run(self, owner: &Owner, action: Action) -> Result<(Done, Change), Failure> {
        owner.zone().await?;
        match AccessList::signers(&owner.client, &owner.name).await? {
            Ok(list) => self.run_on(owner, list, action).await,
            Err(missing) => Ok((Done::Told(missing), Change::default())),
        }
    }

    /// Like [`Self::run`], for an action that was derived from `list`.
    pub async fn run_on(self, owner: &Owner, list: AccessList, action: Action) -> Result<(Done, Change), Failure> {
        let plan = Box::pin(self.plan(&owner.client, list, &action, owner.signers())).await?;
        if self.dry_run {
            return Ok((Done::Told(plan.report()), plan.change));
        }
        let copies_protection = match AccessRequest::from_action(&action) {
            Some(request) => matches!(request, AccessRequest::Stolen { .. }),
            None => matches!(action, Action::Protect { .. } | Action::ProtectWithCertificates { .. }),
        };
        let done = match copies_protection {
            true => Box::pin(owner.act_on_protection(&plan.before.title, plan.before.version, action)).await?,
            false => Box::pin(owner.act(action)).await?,
        };
        Ok(Box::pin(plan.conclude(&owner.client, done)).await)
    }
}

impl Plan {
    /// The result of a dry run.
    pub fn report(&self) -> Report {
        let mut report = self.change.dry_run();
        if let Some(request) = &self.conflict {
            report.text += &format!("First end the pending request by {} with `torrens title cancel`.\n", request.by);
            report.json["conflict"] = json!(request);
        }
        report
    }

    /// Replaces the prediction with what happened. The report of a draft gets the prediction.
    pub async fn conclude(&self, client: &Client, done: Done) -> (Done, Change) {
        match done {
            Done::Accepted(accepted) => {
                let change = self.observe(client, &accepted).await;
                (Done::Accepted(accepted), change)
            }
            Done::Told(mut report) => {
                if report.exit == Exit::Accepted {
                    report.text.insert_str(0, &self.change.text());
                    report.json["access"] = json!(self.change);
                }
                (Done::Told(report), self.change.clone())
            }
        }
    }

    pub async fn observe(&self, client: &Client, accepted: &Accepted) -> Change {
        let mut predicted = self.change.clone();
        let Ok(after) = self.before.reread(client).await else {
            tracing::warn!("cannot read the result: check it with `torrens title access {}`", self.before.title.name);
            return predicted;
        };
        let mut observed = Change::between(&self.before, &after, &self.signers);
        let Some(seconds) = accepted.delay(&after.title) else {
            observed.applied = true;
            observed.missing_parties =
                self.requested.iter().flat_map(|it| missing_parties(it, &after.protection)).collect();
            if observed.count_removed(Kind::Certificate) > 0 {
                observed.missing_from_crl = warn_of_unlisted(client, &after.title.name).await;
            }
            return observed;
        };
        (predicted.timing, predicted.ended_requests) = (Timing::Delayed { seconds }, observed.ended_requests);
        predicted
    }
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
            readable(records.trim_end())
        );
    }
}

/// An overtaken request restores no removed key, and a report of a theft keeps no unseen one. That can leave none.
fn missing_parties(requested: &Protection, result: &Protection) -> Vec<&'static str> {
    let parties = [("lock", &requested.lock, &result.lock), ("recovery", &requested.recovery, &result.recovery)];
    parties.into_iter().filter(|(_, asked, got)| asked.is_some() && got.is_none()).map(|(party, ..)| party).collect()
}
