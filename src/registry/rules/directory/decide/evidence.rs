//! Decides the [signed forms](crate::directory::signed_forms), and which signed bytes replicas keep.

use super::signers::{self, ALL_RECORDS};
use super::{Context, Step, decide_action};
use crate::directory::access::details::Fact;
use crate::directory::access::endorsements::{StoredEndorsement, retained};
use crate::directory::access::store::AccessChange;
use crate::directory::apply::Change;
use crate::directory::operation::{Action, Operation, RecordChange, VerifiedOperation};
use crate::directory::refusal::Refusal;
use crate::directory::rules::WITH_BOUNDED_DEEDS;
use crate::directory::signed_forms::{self, Endorsement, Naming, Parties, unmarked};
use crate::directory::title::Event;
use crate::directory::{Directory, frozen_text};
use crate::limits::{MAX_ENDORSEMENT_BYTES_PER_NAME, PLACE_BYTES};
use torrens_core::codec;
use torrens_zone::records::RecordsError;
use torrens_zone::rrset::Rrset;

/// Decides an operation other than a change of records, and extends the deed if it changes the title's parties.
pub(super) fn decide_with_deed(
    directory: &Directory,
    verified: &VerifiedOperation,
    context: Context,
) -> Result<Change, Refusal> {
    let operation @ Operation { title: name, action, .. } = verified.operation();
    let naming = Naming::from_action(action);
    let is_declaration = matches!(naming, Some(Naming::Declaration { .. }));
    let plain = naming.filter(|_| !is_declaration).map(|_| {
        verified
            .standing_for(Operation { action: unmarked(action).into_owned(), ..operation.clone() }, verified.digest())
    });
    let mut change = decide_action(directory, plain.as_ref().unwrap_or(verified), context)?;

    let (title, next, signers) = (directory.title(name).map(|it| &**it), &change.title, verified.signers());
    let protected = title.map(|title| title.protected());
    let signed = verified.bytes().ok_or(Refusal::Malformed)?.to_vec();
    let mut requests = directory.access.requests.get(name).cloned().unwrap_or_default();
    let completed = match action {
        Action::Accept | Action::AcceptWithCertificates => Some(None),
        Action::Complete | Action::CompleteWithCertificates => {
            protected.as_ref().and_then(|it| it.to_complete(signers)).map(|request| Some(request.by))
        }
        _ => None,
    };
    let request = completed.and_then(|slot| requests.remove(&slot));
    let opened = match change.entry().event {
        Event::Offered { .. } | Event::OfferedFrom { .. } => Some(None),
        Event::AskedToProtect { .. } => protected.and_then(|it| it.protection.agreed(signers).next()).map(Some),
        _ => None,
    };
    requests.extend(opened.map(|slot| (slot, signed.clone())));
    let waiting = next.protected().waiting;
    requests.retain(|slot, _| match slot {
        None => next.offered_to.is_some(),
        Some(party) => waiting.iter().any(|it| it.by == *party && it.protection.is_some()),
    });
    change.access.requests = Some(requests);

    let result = Parties::from(next);
    if is_declaration || title.is_none_or(|title| Parties::from(title) != result) {
        let step =
            signed_forms::Step { sequence: next.sequence, time: context.now, operation: signed, request, result };
        // The zone's registration policy prices the first step.
        if let Some(title) = title {
            let bytes = codec::encode(&step).len();
            change.allowances = match is_declaration {
                true => directory.charge_declaration(title, bytes, context)?,
                false => directory.charge_step(title, change.allowances, bytes, context),
            };
        }
        change.access.step_cost = directory.step_cost(verified, &step, context.rules);
        if let Some(cost) = change.access.step_cost.filter(|_| context.rules >= WITH_BOUNDED_DEEDS) {
            let meter = directory.deed_meter(name);
            meter.check(&cost)?;
            change.access.deed_meter = Some(Box::new(meter.after(&cost)));
        }
        change.access.step = Some(Box::new(step));
    }
    Ok(change)
}

impl Step<'_> {
    pub(super) fn declare(&self, named: &Parties) -> Result<Change, Refusal> {
        signers::check_owners(self.title, self.verified.signers())?;
        self.check_succession(|protected| self.survives(protected, ALL_RECORDS))?;
        if *named != Parties::from(self.title) {
            return Err(Refusal::WrongPrevious { expected: self.title.head });
        }
        let next = self.next();
        let access = AccessChange { facts: vec![Fact::KeysDeclared], ..self.note(&next, &[], false) };
        Ok(self.change(next, super::removal::access_changed(self.title), access))
    }

    /// Decides the `Set` that adds the records, and keeps the operation as evidence.
    pub(super) fn endorse(&self, endorsement: &Endorsement) -> Result<Change, Refusal> {
        let Self { directory, title, verified, context, .. } = *self;
        signers::check_owners(title, verified.signers())?;
        // A staged operation cannot be verified by itself.
        let operation = verified.bytes().ok_or(Refusal::Malformed)?.to_vec();
        let changes = endorsement.additions().map(|(name, added)| {
            let old = title.records.get(name, added.rtype).unwrap_or(added);
            let rrset = Rrset::new(added.rtype, old.ttl, [old.rdatas(), added.rdatas()].concat());
            RecordChange::Put { name: name.clone(), rrset }
        });
        let mut change = self.decide(&Action::Set { changes: changes.collect() }, None)?;

        let (stored, owner, current) = (&directory.access.endorsements, endorsement.owner.clone(), endorsement.ids());
        let earlier = stored.at(&title.name, &owner);
        let mut list = retained(earlier, |id| !current.contains(id));
        change.access.facts.push(Fact::KeysEndorsed(current.len() as u64));
        list.push(StoredEndorsement { operation, current });
        if StoredEndorsement::size(&list) > MAX_ENDORSEMENT_BYTES_PER_NAME {
            let (rtype, why) = (endorsement.keys.rtype, frozen_text::TOO_MANY_ENDORSEMENTS.into());
            return Err(RecordsError::BadData { name: owner, rtype, why }.into());
        }
        let evidence = stored.bytes(&title.name) - StoredEndorsement::size(earlier) + StoredEndorsement::size(&list);
        let bytes = change.title.records.size().bytes + evidence;
        let quota = directory.quota(&title.name, context.now, context.rules);
        if bytes > quota.bytes().max(directory.record_bytes(&title.name)) {
            return Err(RecordsError::TooManyBytes { bytes }.into());
        }
        change.title.places = change.title.places.max(change.title.places_needed() + (evidence / PLACE_BYTES) as u32);
        change.access.endorsed = Some((owner, list));
        Ok(change)
    }
}
