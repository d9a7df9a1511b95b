//! Bounds the growth of a name's deed in a zone with `history-per-day`.
//!
//! Each step belongs to one [`Lane`], and each lane has a leaky bucket of its own that drains `history-per-day` each
//! day. A step is accepted at once while its bucket is below the limit. Beyond the limit, an optional step is refused,
//! and the lane accepts one other step every [`STEP_INTERVAL_MS`]. Those leave no debt.
//!
//! Only a step can fill a lane, and only a change of the keys can make another one wait. A party that does so could also
//! have removed the keys that signed the waiting request.
//!
//! The meter belongs to the name, so neither a new key nor a new registration resets it. It is replicated from
//! [`WITH_BOUNDED_DEEDS`](crate::directory::rules::WITH_BOUNDED_DEEDS). Under version 19, each replica keeps its own
//! for admission.

use serde::{Deserialize, Serialize};

use super::allowance::DAY_MS;
use crate::directory::access::request::AccessRequest;
use crate::directory::decide::Context;
use crate::directory::operation::{Action, Operation, SignedOperation, VerifiedOperation};
use crate::directory::refusal::Refusal;
use crate::directory::rejection::Rejection;
use crate::directory::signed_forms::{Naming, Parties, Step, unmarked};
use crate::directory::state::Directory;
use crate::directory::title::Title;
use crate::limits::STEP_INTERVAL_MS;
use torrens_core::codec;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Lane {
    /// Registrations, and what the owners decide with no more keys than they need.
    Owners,
    /// What a further key has signed or requested. A thief of the owners' keys cannot use it.
    Rescue,
    /// An owner key can declare even where it cannot change the keys, so declarations must not delay other steps.
    Declarations,
}

impl Lane {
    fn of(title: &Title, signers: &[PublicKey]) -> Self {
        let is_rescue = title.protected.as_ref().is_some_and(|protected| {
            let has_party = protected.protection.agreed(signers).next().is_some();
            protected.is_joint(signers) || has_party && !protected.protection.is_by_owners_alone(signers)
        });
        if is_rescue { Self::Rescue } else { Self::Owners }
    }
}

/// What one step counts against a [`DeedMeter`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct StepCost {
    lane: Lane,
    bytes: usize,
    /// Whether it is a declaration or keeps grants. Everything else in a step has a small fixed limit.
    is_optional: bool,
    time: Timestamp,
    /// The zone's `history-per-day`.
    per_day: u64,
}

/// What a name's deed has used lately.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
pub struct DeedMeter {
    at: Timestamp,
    lanes: [Bucket; 3],
}

#[derive(Clone, Copy, PartialEq, Eq, Default, Debug, Serialize, Deserialize)]
struct Bucket {
    /// In bytes times [`DAY_MS`], so that it drains a whole number of units per millisecond.
    used: u128,
    /// The earliest time of the next step beyond the limit.
    next_step: Timestamp,
}

impl Bucket {
    fn is_full(self, per_day: u64) -> bool {
        self.used >= u128::from(per_day) * DAY_MS
    }
}

impl DeedMeter {
    fn drained(self, now: Timestamp, per_day: u64) -> Self {
        // Operators have set time back, or this is a successor with an earlier time. Nothing may wait for it to catch up.
        let Some(elapsed) = now.0.checked_sub(self.at.0) else { return Self { at: now, ..Self::default() } };
        let drained = u128::from(per_day) * u128::from(elapsed);
        Self { at: now, lanes: self.lanes.map(|it| Bucket { used: it.used.saturating_sub(drained), ..it }) }
    }

    /// Refuses a step that is optional or too soon, if its lane has used up its allowance.
    pub fn check(self, step: &StepCost) -> Result<(), Refusal> {
        let bucket = self.drained(step.time, step.per_day).lanes[step.lane as usize];
        if !bucket.is_full(step.per_day) {
            Ok(())
        } else if step.is_optional {
            Err(Rejection::HistoryLimit.into())
        } else if step.time < bucket.next_step {
            Err(Rejection::StepTooSoon.into())
        } else {
            Ok(())
        }
    }

    /// The meter after a step. Version 19 also executes steps that fail the [check](Self::check), and those overdraw.
    #[must_use]
    pub fn after(self, step: &StepCost) -> Self {
        let mut meter = self.drained(step.time, step.per_day);
        let bucket = &mut meter.lanes[step.lane as usize];
        let is_full = bucket.is_full(step.per_day);
        if is_full {
            bucket.next_step = Timestamp(step.time.0.saturating_add(STEP_INTERVAL_MS));
        }
        if !is_full || self.check(step).is_err() {
            bucket.used = bucket.used.saturating_add(step.bytes as u128 * DAY_MS);
        }
        meter
    }

    /// Whether changes of the title's keys have used up an allowance, and `operation` may be another. This does not
    /// decide the operation, and so also works for one whose predecessor has not executed yet.
    pub fn may_limit(self, directory: &Directory, operation: &Operation, context: Context) -> bool {
        let Some(per_day) = directory.history_per_day(&operation.zone, context.rules) else { return false };
        let lanes = self.drained(context.now, per_day).lanes;
        if ![Lane::Owners, Lane::Rescue].into_iter().any(|lane| lanes[lane as usize].is_full(per_day)) {
            return false;
        }
        match &*unmarked(&operation.action) {
            action @ (Action::Protect { protection } | Action::ProtectWithCertificates { protection }) => {
                let current = directory.title(&operation.title).map(|title| Parties::from(&**title));
                keeps_grants(action) || current != Some(Parties::from(&**protection))
            }
            Action::Register | Action::RegisterWith { .. } | Action::Release => true,
            Action::Accept | Action::AcceptWithCertificates => true,
            Action::Complete | Action::CompleteWithCertificates => true,
            Action::Set { .. } | Action::Transfer { .. } | Action::Cancel | Action::CancelOf { .. } => false,
            Action::Renew | Action::Notarise { .. } | Action::RevokeCertificate { .. } => false,
            Action::IssueCertificate { .. } | Action::IssueCertificateFor { .. } => false,
            Action::IssueOneSidedCertificate { .. } => false,
        }
    }
}

fn keeps_grants(action: &Action) -> bool {
    matches!(AccessRequest::from_action(&unmarked(action)), Some(AccessRequest::Stolen { kept, .. }) if !kept.is_empty())
}

impl Directory {
    /// Unstable: the name's replicated meter.
    #[doc(hidden)]
    pub fn deed_meter(&self, name: &Name) -> DeedMeter {
        self.access.deed_meter.get(name).copied().unwrap_or_default()
    }

    /// The cost of the `step` that `verified` adds, or `None` if it is not metered.
    pub(in crate::directory) fn step_cost(
        &self,
        verified: &VerifiedOperation,
        step: &Step,
        rules: u16,
    ) -> Option<StepCost> {
        let Operation { zone, title: name, action, .. } = verified.operation();
        let per_day = self.history_per_day(zone, rules)?;
        let title = self.title(name);
        // Most names never get a second step, and then need no meter.
        if title.is_none() && self.deed_length(name) == 0 {
            return None;
        }
        let request = step.request.as_ref().and_then(|bytes| SignedOperation::from_bytes(bytes).ok());
        let is_declaration = matches!(Naming::from_action(action), Some(Naming::Declaration { .. }));
        let lane = match (title, &request) {
            _ if is_declaration => Lane::Declarations,
            (None, _) => Lane::Owners,
            (Some(title), None) => Lane::of(title, verified.signers()),
            // The new owners can sign a completion or an acceptance alone, so the request shows who has decided.
            (Some(title), Some(request)) => {
                let others = request.others.iter().map(|(key, _)| *key);
                Lane::of(title, &Vec::from_iter(others.chain([request.signer])))
            }
        };
        let is_optional =
            is_declaration || keeps_grants(action) || request.is_some_and(|it| keeps_grants(&it.operation.action));
        Some(StepCost { lane, bytes: codec::encode(step).len(), is_optional, time: step.time, per_day })
    }
}
