//! An operator's part in a forced recovery: compares the replicas' states, shows what may be lost, and signs.

use std::collections::BTreeMap;
use std::io::{IsTerminal, stdin};
use std::time::Instant;

use serde_json::json;

use super::explanation::Explanation;
use super::{Args, await_readiness, usage};
use crate::cli::support::output::{Exit, Failure, Report, readable};
use crate::cli::support::prompt;
use crate::cli::support::spinner::spinner;
use crate::limits::{CONVERGENCE_PATIENCE, JOIN_POLL, RECOVERY_PATIENCE};
use torrens_client::health::Survey;
use torrens_client::internal::decision::{self, Decision, Refusal, Step, Terms};
use torrens_client::internal::{Condition, Outage};
use torrens_client::{Client, keyfile, local_time};
use torrens_core::committee::{ReplicaId, ReplicaSet};
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::internal::ApprovalKey;
use torrens_server::config::SecretBundle;
use torrens_server::internal::recovery::{Examination, Procedure};
use torrens_server::node::membership;

/// By seat.
pub(super) type Reports = BTreeMap<ReplicaId, decision::Report>;

pub(super) struct ForcedRecovery<'a> {
    pub args: &'a Args,
    pub client: &'a Client,
    pub found: &'a Examination,
}

impl ForcedRecovery<'_> {
    pub async fn reports(&self) -> Reports {
        let mut reports = self.client.recovery_reports().await;
        reports.retain(|seat, _| !self.args.without.contains(&seat.0));
        reports
    }

    /// Whether only a decision can restore the quorum.
    pub fn is_needed(&self, reports: &Reports) -> bool {
        let facts = &self.found.facts;
        let offer = reports.get(&facts.seat).and_then(|own| own.offer.as_ref().ok());
        let is_unfinished =
            || offer.is_some_and(|offer| reports.values().any(|it| it.applied_to(offer, &facts.committee).is_some()));
        reports.get(&facts.seat).is_some_and(|own| own.offer != Err(Refusal::Version))
            && match facts.procedure() {
                Procedure::Cluster(Outage::DatabasesLost(_) | Outage::Outranked(_)) => true,
                Procedure::Cluster(Outage::Mixed(_)) => !self.args.without.is_empty() || is_unfinished(),
                Procedure::Nothing => is_unfinished(),
                _ => false,
            }
    }

    /// The key for the approval that clients verify. For a post-quantum approval key, which then follows, that is the
    /// block key.
    fn keys(&self, secrets: SecretBundle, offer: &Terms) -> Result<(SecretKey, Option<ApprovalKey>), Failure> {
        let named = self.args.approval_key.as_deref().map(keyfile::load_any).transpose()?.map(ApprovalKey::from);
        let is_post_quantum = self.client.cluster().is_post_quantum();
        let keys = match named.unwrap_or_else(|| ApprovalKey::online(&secrets.identity, is_post_quantum)) {
            ApprovalKey::Ed25519(key) => (*key, None),
            key => (membership::block_key(&self.args.dir, &secrets).map_err(usage)?, Some(key)),
        };
        let own = offer.members.get(self.found.facts.seat.index());
        // In epoch 0, the block key that stands in for a post-quantum key is also the former online key.
        let listed =
            self.client.configuration().and_then(|it| it.configuration().member(self.found.facts.seat).cloned());
        let is_stand_in = keys.1.is_none()
            && listed.is_some_and(|it| it.approval_key.is_post_quantum() && it.block_key == keys.0.public());
        let mut candidates = own.map_or(&[][..], |own| &own.approval_keys).iter().skip(usize::from(is_stand_in));
        if !candidates.any(|key| *key == keys.0.public()) {
            return Err(usage(
                "this is not the member's approval key in the kept state: pass that with --approval-key FILE",
            ));
        }
        Ok(keys)
    }

    pub async fn run(&self, secrets: SecretBundle) -> Result<Report, Failure> {
        let (reports, facts) = (self.converge().await, &self.found.facts);
        let mut explanation = Explanation::of_decision(self.found, &reports);
        let (step, offer) = match self.next_step(&reports, &self.client.survey().await) {
            Ok(next) => next,
            Err(obstacle) => {
                explanation.step(obstacle);
                return Ok(explanation.report(Exit::Faulty, "guidance"));
            }
        };
        explanation.describe(self.found, &reports, &step, offer);
        if !self.args.without.is_empty() {
            explanation.show_excluded(&self.client.recovery_reports().await, offer);
        }
        let mut report = explanation.report(Exit::Faulty, "guidance");
        report.json["decision"] = to_json(step.decision(), offer);
        if self.args.dry_run || !self.args.yes && !stdin().is_terminal() {
            report.text += "\nNothing was signed. To sign, confirm at a terminal, or pass --yes.\n";
            return Ok(report);
        }
        let (key, approval_key) = self.keys(secrets, offer)?;
        eprint!("{}", readable(&report.text));
        if !self.args.yes && !prompt::confirm("Give up the later history?")? {
            return Ok(prompt::declined().into());
        }
        if !self.args.no_wait {
            await_settlement(&step.decision().terms).await;
        }
        let shown = step.decision().terms.digest();
        let step = step.redraft(&facts.committee, facts.seat, &self.reports().await);
        let id = step.decision().terms.digest();
        if id != shown {
            eprintln!("The replicas have signed a newer root for the same state, so the decision is now {id}.");
        }
        let mut submission = step.sign(facts.seat, offer, &key);
        if let Some(approval_key) = &approval_key {
            submission = submission.authorize(facts.seat, offer, approval_key);
        }
        let mut verdict = self.client.submit_decision(&submission).await.remove(&facts.seat);
        // The reply can be lost while the replica changes epochs. Submitting is idempotent.
        let started = Instant::now();
        while verdict.is_none() && started.elapsed() < CONVERGENCE_PATIENCE {
            tokio::time::sleep(JOIN_POLL).await;
            verdict = self.client.submit_decision(&submission).await.remove(&facts.seat);
        }
        if let Err(reason) = verdict.unwrap_or_else(|| Err("the replica does not answer".into())) {
            return Ok(Report::refused("bad-decision", &format!("{reason}: run this command again")));
        }
        Ok(self.conclude(submission.decision, offer, Report { exit: Exit::Accepted, ..report }).await)
    }

    /// Polls until the replicas have the same state, or stop getting closer.
    async fn converge(&self) -> Reports {
        let (bar, started) = (spinner(), Instant::now());
        let (mut heights, mut changed) = (Vec::new(), started);
        loop {
            let reports = self.reports().await;
            let own = reports.get(&self.found.facts.seat).and_then(|own| own.offer.as_ref().ok());
            let agrees = |report: &decision::Report| own.is_some_and(|own| report.has_state_of(own));
            let current: Vec<u64> = reports.values().map(|report| report.progress.height).collect();
            if current != heights {
                (heights, changed) = (current, Instant::now());
            }
            let is_stuck = changed.elapsed() > CONVERGENCE_PATIENCE || started.elapsed() > RECOVERY_PATIENCE;
            if is_stuck || reports.values().all(agrees) {
                return reports;
            }
            bar.set_message(format!("the replicas are exchanging their last changes, at heights {heights:?}"));
            tokio::time::sleep(JOIN_POLL).await;
        }
    }

    /// The step and this replica's offer, or what must happen first.
    fn next_step<'r>(&self, reports: &'r Reports, survey: &Survey) -> Result<(Step, &'r Terms), String> {
        let facts = &self.found.facts;
        let offer = match reports.get(&facts.seat).map_or(&Err(Refusal::Unavailable), |own| &own.offer) {
            Ok(offer) if reports[&facts.seat].resharings >= self.found.resharings => offer,
            Ok(_) | Err(Refusal::LaterEpoch(_)) => {
                return Err(
                    "a recovery must not undo an epoch change. Start a replica or restore a backup of the latest \
                            epoch, or found a successor (docs/on-call/successor.md)"
                        .into(),
                );
            }
            Err(refusal) => return Err(format!("{refusal}. Run this command again when that has changed")),
        };
        if offer.epoch <= self.found.epoch {
            return Err(format!(
                "an earlier decision started epoch {}, which this replica's clock has not passed. Check the clock, restart \
                 the replica in ten minutes, and run this command again. If that decision was signed with fast clocks, \
                 restore a backup of its epoch, or ignore such backups by passing the restored one with --backup DIR",
                self.found.epoch
            ));
        }
        if let Some((seat, _)) = reports.iter().find(|(_, report)| report.is_ahead_of(offer)) {
            return Err(format!(
                "{seat} reports later changes, but has not supplied them. Repair its peer links, and run this command \
                 again. To give up those changes, add --without {}",
                seat.0
            ));
        }
        let is_silent = |seat: &ReplicaId| !reports.contains_key(seat) && !self.args.without.contains(&seat.0);
        if let Some(seat) =
            facts.committee.ids().filter(is_silent).find(|it| survey.condition(*it) == Condition::Starting)
        {
            return Err(format!(
                "{seat} is still loading its database, which may have later changes. Run this command again when it has \
                 started. To give up those changes, add --without {}",
                seat.0
            ));
        }
        let step = Step::next(&facts.committee, facts.seat, reports).ok_or(
            "too few replicas have this one's state. Have the other operators run `torrens operator recover`, and run it \
             again here. Their clocks must agree within five minutes. A replica that has applied another decision must start once with --lost-disk",
        )?;
        Ok((step, offer))
    }

    async fn conclude(&self, mut decision: Decision, offer: &Terms, mut report: Report) -> Report {
        let (facts, epoch) = (&self.found.facts, decision.terms.epoch);
        let own = self.reports().await.remove(&facts.seat);
        let is_applied = own.as_ref().is_some_and(|own| own.decided.as_ref() == Some(&decision.terms));
        let mut merged = own.into_iter().flat_map(|own| own.attempts.into_iter().chain(own.unfinished));
        decision = merged.find(|it| it.terms == decision.terms).unwrap_or(decision);
        report.json["decision"] = to_json(&decision, offer);
        // The replica has accepted these approvals, but may be too busy with the new epoch to report it.
        if is_applied || facts.committee.is_quorum(decision.approvers()) {
            report.text = format!("A quorum has approved. The replica has entered epoch {epoch}.\n");
            await_readiness(self.client, facts.seat, &mut report).await;
        } else {
            report.json["result"] = "approved".into();
            report.text = format!(
                "Approved by {}. Epoch {epoch} starts when a quorum has run this command. Do not restart the replica \
                 until then.\n",
                listed(decision.approvers())
            );
        }
        report
    }
}

/// See [`Terms::settled_at`]. An epoch that is further ahead of the clock comes from a remembered one, and needs no wait.
async fn await_settlement(terms: &Terms) {
    let until = terms.settled_at();
    if local_time() < until && terms.epoch <= decision::clock_epoch(local_time()) + 1 {
        eprintln!("Signing at {until}, so that any later recovery gets a higher epoch.");
        let bar = spinner();
        while let Some(remaining) = until.0.checked_sub(local_time().0) {
            bar.set_message(format!("signing in {} s", remaining / 1000));
            tokio::time::sleep(JOIN_POLL).await;
        }
    }
}

pub(super) fn listed(seats: ReplicaSet) -> String {
    seats.iter().map(|seat| seat.to_string()).collect::<Vec<_>>().join(", ")
}

/// Has the root of the own replica's `offer`, because a faulty member may have drafted the decision.
fn to_json(decision: &Decision, offer: &Terms) -> serde_json::Value {
    let Terms { epoch, cut, .. } = &decision.terms;
    json!({
        "id": decision.terms.digest().to_string(),
        "epoch": epoch,
        "height": cut.progress.height,
        "agreed_time": cut.progress.agreed_time.0,
        "root": offer.root.head.root.to_string(),
        "root_height": offer.root.head.height,
        "approvals": decision.approvers().iter().map(|seat| seat.0).collect::<Vec<_>>(),
    })
}
