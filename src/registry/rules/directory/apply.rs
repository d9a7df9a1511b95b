//! Changes carried out: the new state, what is to be signed anew, and what is to be written down.

use std::collections::{BTreeMap, BTreeSet};

use super::access::details::Fact;
use super::access::store::{AccessChange, EndedAccess};
use super::decide::pass::Used;
use super::operation::Side;
use super::quota::Quota;
use super::rules::{WITH_ACCESS_HISTORY, WITH_PAID_READS};
use super::safeguards::allowance::Allowances;
use super::safeguards::deed_meter::StepCost;
use super::state::Directory;
use super::sweep::Sweep;
use super::title::{Event, HistoryEntry, Title};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::internal::FixedBug;
use torrens_core::rows::Row;
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;
use torrens_zone::rrset::Rrset;

/// What an accepted operation does. Made by [`decide`](super::decide::decide) only, for the state it was shown.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Change {
    pub(super) title: Title,
    entry: HistoryEntry,
    certificate: Option<CertificateRequest>,
    revocation: Option<Revocation>,
    used: Option<Used>,
    /// The sorted owner names at which records may have changed, unless the title is released.
    edited: Vec<Name>,
    /// How many of the title's places count as one against the zone's growth rate.
    places_per_unit: u32,
    /// Whether the names below removed delegations are published in steps, if they are many.
    in_steps: bool,
    /// The title's history allowances, if they change.
    pub(super) allowances: Option<Allowances>,
    pub(super) access: AccessChange,
}

/// What an operation revokes of a title's certificates.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Revocation {
    /// All of the title.
    OfTitle,
    /// None; but whoever ordered them may not have them revoked any more.
    OfAccounts,
    /// One, for this reason: CRLReason.
    One { serial: [u8; 20], reason: u8 },
}

/// A certificate that a title's owner asked for, as far as the directory can judge it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CertificateRequest {
    pub title: Name,
    pub owner: PublicKey,
    /// SubjectPublicKeyInfo in DER.
    pub public_key: Vec<u8>,
    pub names: Vec<Name>,
    /// How long it is to hold, if not as long as usual.
    pub days: Option<u8>,
    /// What it is for, if not for both.
    pub side: Option<Side>,
    /// Place of the operation in the order.
    pub position: u64,
    pub time: Timestamp,
}

/// What became of a change.
#[must_use]
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Applied {
    pub zone: Name,
    pub title: Name,
    /// Names in the zone whose RRsets, or whose standing (authoritative, cut, occluded), are not what they were, each
    /// with what is to be published there.
    pub dirty: BTreeMap<Name, Vec<Rrset>>,
    pub entry: HistoryEntry,
    pub certificate: Option<CertificateRequest>,
    pub rows: Vec<Row>,
}

impl Change {
    pub(super) fn new(
        title: Title,
        entry: HistoryEntry,
        certificate: Option<CertificateRequest>,
        revocation: Option<Revocation>,
    ) -> Self {
        Self {
            title,
            entry,
            certificate,
            revocation,
            used: None,
            edited: Vec::new(),
            places_per_unit: 1,
            in_steps: false,
            allowances: None,
            access: AccessChange::default(),
        }
    }

    /// Records where the records changed, in a title with this quota.
    ///
    /// The registry or the operators chose any quota above the default of an open zone. Filling such a quota counts no more
    /// against the zone's growth rate than filling the default does.
    pub(super) fn editing(self, edited: Vec<Name>, quota: Quota, rules: u16) -> Self {
        let in_steps = rules >= WITH_PAID_READS && !FixedBug::SubtreeRepublishedAtOnce.is_planted();
        Self { edited, in_steps, places_per_unit: quota.rrsets.div_ceil(Quota::OPEN.rrsets), ..self }
    }

    /// What lets its owner register is used up with it.
    pub(super) fn using(self, used: Option<Used>) -> Self {
        Self { used, ..self }
    }

    pub(super) fn with_allowances(self, allowances: Option<Allowances>) -> Self {
        Self { allowances, ..self }
    }

    pub(super) fn with_access(self, access: AccessChange) -> Self {
        Self { access, ..self }
    }

    pub(super) fn with_cosigners(mut self, cosigners: &[PublicKey], rules: u16) -> Self {
        self.access.cosigners = (rules >= WITH_ACCESS_HISTORY).then(|| cosigners.to_vec());
        self
    }

    /// Unstable: makes the history of a removal report only the revocations that happen. The directory cannot tell
    /// which of the named certificates are the title's, and still valid.
    #[doc(hidden)]
    pub fn confirm_revocations(&mut self, is_revocable: impl Fn(&[u8; 20]) -> bool) {
        let named = &self.access.ended.certificates;
        if named.is_empty() || self.access.cosigners.is_none() {
            return;
        }
        let revoked = BTreeSet::from_iter(named.iter().copied().filter(is_revocable));
        if matches!(self.entry.event, Event::CertificateRevoked { .. }) {
            let otherwise = Event::ProtectionSet { owner: self.title.owner, has_other_owners: false };
            self.entry.event = revoked.first().map_or(otherwise, |&serial| Event::CertificateRevoked { serial });
        }
        self.access.facts.extend((!revoked.is_empty()).then_some(Fact::CertificatesRevoked(revoked.len() as u64)));
    }

    /// Unstable: what the CA must end in addition to [`Self::revocation`].
    #[doc(hidden)]
    pub fn ended_access(&self) -> &EndedAccess {
        &self.access.ended
    }

    /// Unstable: the cost of the step that it adds to a deed, if its zone meters that.
    #[doc(hidden)]
    pub fn step_cost(&self) -> Option<StepCost> {
        self.access.step_cost
    }

    pub fn entry(&self) -> &HistoryEntry {
        &self.entry
    }

    /// The certificate asked for: whoever issues it judges it before the change is applied.
    pub fn certificate(&self) -> Option<&CertificateRequest> {
        self.certificate.as_ref()
    }

    /// What it revokes: whoever keeps certificates judges it likewise.
    pub fn revocation(&self) -> Option<Revocation> {
        self.revocation
    }
}

impl Directory {
    /// Carries out a change that was decided on this very state. Cannot fail.
    pub fn apply(&mut self, change: Change) -> Applied {
        let Change { title, entry, certificate, used, edited, in_steps, allowances, mut access, .. } = change;
        let mut rows: Vec<Row> = title.rows(&entry).into();
        let before = self.title(&title.name).map(|title| &**title);
        rows.extend(title.protection_row(before));
        rows.extend(title.hardware_row(before));
        rows.extend(title.expiry_row(before));
        let kept = before.filter(|_| !title.is_held()).map(|before| self.kept_addresses(before));
        rows.extend(used.map(|used| self.use_up(&title.zone, used, entry.time)));
        rows.extend(allowances.map(|allowances| self.put_allowances(&title.name, allowances)));
        let (zone, name) = (title.zone.clone(), title.name.clone());
        self.record_details((&title, &entry, &edited), &mut access, &mut rows);
        if let Some(step) = &access.step {
            self.append_step(&name, step, &mut rows);
        }
        self.access.apply(&name, access, &mut rows);
        self.access.endorsements.prune(&title, &edited, &mut rows);
        let dirty = match in_steps.then(|| self.first_of_large_cuts(&title, &edited)).flatten() {
            Some(cut) => self.replace_in_steps(title, &edited, cut, &mut rows),
            None => self.replace(title, &edited, &mut rows),
        };
        rows.extend(self.edit_operator_records(kept.unwrap_or_default()));
        if matches!(entry.event, Event::Released) {
            rows.extend(self.hand_over_hosts(&name));
        }
        Applied { zone, title: name, dirty, rows, entry, certificate }
    }

    /// Stores `next`, whose records differ from the current ones only at `edited`, and appends the rows of its owner names.
    /// Returns the names to publish, with their RRsets.
    pub(super) fn replace(&mut self, next: Title, edited: &[Name], rows: &mut Vec<Row>) -> BTreeMap<Name, Vec<Rrset>> {
        let name = next.name.clone();
        if !next.is_held() {
            self.access.forget(&name, rows);
        }
        let before = self.title(&name).map(|title| &**title);
        if let Some(sweep) = before.and_then(|before| Sweep::between(before, &next)) {
            self.put(next);
            return self.begin_sweep(&name, sweep, rows);
        }
        let (mut dirty, name_rows) = (self.dirty(&next, edited), next.name_rows(before, edited));
        let is_split = next.records.is_split();
        self.put(next);
        if is_split {
            dirty.extend(self.delete_leftovers(&name, rows));
        }
        rows.extend(name_rows);
        dirty
    }

    /// How many places this change counts against the zone's growth rate.
    pub fn growth(&self, change: &Change) -> u32 {
        let now = self.title(&change.title.name).map_or(0, |title| title.places);
        let units = |places: u32| places.div_ceil(change.places_per_unit);
        units(change.title.places).saturating_sub(units(now))
    }
}
