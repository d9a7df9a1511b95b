//! Applies the [bound on a deed's growth](DeedMeter) at admission.
//!
//! From protocol version 20, execution enforces the bound, and admission only tells a client to wait instead of keeping
//! its request in the pool. Under version 19, admission is the only check. It then uses a local meter of the steps that
//! have executed since this process started.

use std::cell::RefCell;
use std::collections::BTreeMap;

use crate::limits::{MAX_PACED_DIGESTS, PREDECESSOR_WAIT_MS};
use crate::machine::Machine;
use crate::metering::pacing::{Pacing, Payer};
use torrens_core::crypto::digest::Digest;
use torrens_core::time::Timestamp;
use torrens_registry::directory::decide::decide;
use torrens_registry::directory::operation::VerifiedOperation;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rules::WITH_BOUNDED_DEEDS;
use torrens_registry::internal::DeedMeter;
use torrens_registry::protocol::refusal::AdmissionError;
use torrens_zone::name::Name;

#[derive(Default)]
pub(super) struct DeedPacing {
    /// The local meters. Like the state, they take some memory for each name whose keys have changed.
    meters: BTreeMap<Name, DeedMeter>,
    /// When each operation that is ahead of its title was first submitted.
    ahead: RefCell<BTreeMap<Digest, Timestamp>>,
}

impl DeedPacing {
    /// `now` must follow the local clock, because consensus time stands still until a request is admitted.
    pub fn check(&self, machine: &Machine, verified: &VerifiedOperation, now: Timestamp) -> Result<(), AdmissionError> {
        let directory = machine.directory();
        let operation = verified.operation();
        let context = machine.context(now);
        if context.rules >= WITH_BOUNDED_DEEDS {
            let is_limited = directory.deed_meter(&operation.title).may_limit(directory, operation, context);
            let refusal = is_limited.then(|| decide(directory, verified, context).err()).flatten();
            return refusal.filter(Refusal::is_too_soon).map_or(Ok(()), |refusal| Err(refusal.into()));
        }
        let meter = self.meters.get(&operation.title).filter(|it| it.may_limit(directory, operation, context));
        let Some(meter) = meter else { return Ok(()) };
        // An operation that the state refuses now could be accepted by the time it executes, and escape the meter.
        let next = directory.title(&operation.title).map_or(0, |title| title.sequence.saturating_add(1));
        if operation.sequence > next && self.awaits_predecessor(verified.digest(), now) {
            return Err(AdmissionError::Busy);
        }
        Ok(decide(directory, verified, context)?.step_cost().map_or(Ok(()), |cost| meter.check(&cost))?)
    }

    /// The predecessor may be on its way, or this replica may lag. If it was refused, a client must not retry for ever.
    fn awaits_predecessor(&self, digest: Digest, now: Timestamp) -> bool {
        let mut ahead = self.ahead.borrow_mut();
        if ahead.len() >= MAX_PACED_DIGESTS {
            ahead.clear();
        }
        now.0.abs_diff(ahead.entry(digest).or_insert(now).0) < PREDECESSOR_WAIT_MS
    }

    /// Meters the steps of the latest commit.
    pub fn executed(&mut self, machine: &Machine, pacing: &mut Pacing) {
        if machine.rules().in_force() >= WITH_BOUNDED_DEEDS {
            *self = Self::default();
            return;
        }
        for step in &machine.charges.steps {
            let meter = self.meters.entry(step.title.clone()).or_default();
            // Admission cannot see into an envelope, so it can only slow all of them down.
            if let Some(proposer) = step.sealed_by.filter(|_| meter.check(&step.cost).is_err()) {
                pacing.charge(&Payer::Sealed(proposer), u64::MAX);
            }
            *meter = meter.after(&step.cost);
        }
    }
}
