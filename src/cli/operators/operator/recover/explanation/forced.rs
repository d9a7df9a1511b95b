//! Explains what a recovery decision keeps and gives up.

use super::super::decision::{Reports, listed};
use super::{Explanation, findings};
use crate::cli::support::spinner::spinner;
use crate::limits::MAX_DISCARDED_TITLES;
use torrens_client::internal::decision::{Decision, Step, Terms};
use torrens_core::committee::ReplicaSet;
use torrens_server::internal::recovery::{Database, Examination};

impl Explanation {
    pub fn of_decision(found: &Examination, reports: &Reports) -> Self {
        let mut findings = findings(found);
        for (seat, report) in reports {
            let (height, operations) = (report.progress.height, report.progress.position);
            let remark = match (&report.offer, &report.unfinished) {
                (Err(refusal), _) => format!(", but {refusal}"),
                (_, Some(decision)) => format!(", and has applied decision {}", decision.terms.digest()),
                _ => String::new(),
            };
            findings.push(format!("{seat} is at height {height} with {operations} operations{remark}."));
        }
        Self { findings, procedure: "forced-recovery", ..Self::default() }
    }

    /// Shows the root of the own replica's `offer`, because a faulty member may have drafted the step.
    pub fn describe(&mut self, found: &Examination, reports: &Reports, step: &Step, offer: &Terms) {
        let decision @ Decision { terms: terms @ Terms { epoch, cut, .. }, .. } = step.decision();
        let (height, time) = (cut.progress.height, cut.progress.agreed_time);
        self.findings.push(format!(
            "The latest provable state is at height {height}, from {time}. It extends the signed root {} of height {}.",
            offer.root.head.root, offer.root.head.height
        ));
        if !decision.approvals.is_empty() {
            self.findings.push(format!("The decision has the approval of {}.", listed(decision.approvers())));
        }
        self.step(format!(
            "confirm with the other operators that no later database or backup exists, and that no change of members or \
             refresh has completed since {time}"
        ));
        if matches!(step, Step::Follow(_)) {
            self.step(format!(
                "confirm that the decision, drafted shortly before {}, is from this outage. Following an older one can bring \
                 back its history: add --without for the member that reports it",
                terms.settled_at()
            ));
        }
        self.step("save the newest CRLs from servers and caches");
        let verb = if matches!(step, Step::Follow(_)) { "follow" } else { "sign" };
        self.step(format!("{verb} decision {}, which starts epoch {epoch} and is reported to clients", terms.digest()));
        self.step(
            "afterwards, run `torrens proposal new restore-revocations`, have the owners repeat lost withdrawals, \
             and force a full transfer on any secondary that does not follow",
        );
        self.loss(format!(
            "every change after {time}, including sales, revocations and withdrawals of keys with receipts"
        ));
        if found.epoch > cut.epoch && found.epoch != *epoch {
            self.loss(format!("every epoch after {}, including what followed earlier decisions", cut.epoch));
        }
        let is_absent = |seat: &_| !reports.get(seat).is_some_and(|report| report.has_state_of(terms));
        let absent: ReplicaSet = found.facts.committee.ids().filter(is_absent).collect();
        if !absent.is_empty() {
            self.loss(format!("any later changes on {}. Start every replica first, if you can", listed(absent)));
        }
        if cut.commits > height {
            self.loss(format!("{} commits that wait for the decryption of a sealed request", cut.commits - height));
        }
    }

    /// Shows how far ahead the members are that the operator has excluded.
    pub fn show_excluded(&mut self, all: &Reports, offer: &Terms) {
        for (seat, report) in all.iter().filter(|(_, report)| report.is_ahead_of(offer)) {
            let (height, operations) = (report.progress.height, report.progress.position);
            self.loss(format!("the changes that {seat} reports, up to height {height} and {operations} operations"));
        }
    }

    /// Names the titles that a diverged database has changed after the decision that f + 1 members report.
    pub(super) fn show_discarded(&mut self, found: &Examination, reports: &Reports) {
        let is_confirmed = |terms: &&Terms| {
            let seats = reports.iter().filter(|(_, it)| it.decided.as_ref() == Some(terms)).map(|(seat, _)| *seat);
            found.facts.committee.is_kernel(seats.collect())
        };
        let decided = reports.values().filter_map(|report| report.decided.as_ref()).find(is_confirmed);
        let Some(terms) = decided.filter(|_| found.facts.database == Database::Diverged) else { return };
        let (id, height, time) = (terms.digest(), terms.cut.progress.height, terms.cut.progress.agreed_time);
        self.findings.push(format!("Decision {id} gave up the history after height {height} ({time})."));
        let bar = spinner();
        bar.set_message("reading the history");
        match found.discarded_titles(terms) {
            Ok(titles) => {
                let shown = titles.iter().take(MAX_DISCARDED_TITLES);
                self.losses.extend(shown.map(|title| format!("This database's later changes to {title}")));
                if titles.len() > MAX_DISCARDED_TITLES {
                    self.loss(format!("its later changes to {} more titles", titles.len() - MAX_DISCARDED_TITLES));
                }
            }
            Err(error) => self.findings.push(format!("The database's later changes cannot be listed: {error:#}.")),
        }
    }
}
