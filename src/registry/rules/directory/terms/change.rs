//! How operators change a zone's registration policy, or its whole policy.
//!
//! 1. Anyone drafts a [`TermsChange`]. It contains the zone, the complete registration policy, optionally the rest of
//!    the zone's policy, and the time at which the change takes effect.
//! 2. Each operator reviews it and signs a [`TermsApproval`] with its approval key.
//! 3. Anyone collects approvals from a quorum and submits them as one operation, [`ApprovedTerms`].
//!
//! The quorum is the same as for a protocol upgrade ([`crate::directory::rules`]). The guarantees are:
//!
//! * Owners get notice. A change must be ordered at least the zone's notice period before it takes effect. From then on
//!   it is public state and appears in the zone's history.
//! * A change carries the count of earlier changes. It cannot be replayed, and of two concurrent changes only one
//!   applies. Nor can it be held back: it becomes invalid once the remaining notice is too short.
//! * A change affects no title. No operation lets operators seize or modify one.
//! * A policy that is invalid in a genesis is refused here too. The zone's source (titles or a primary) cannot change.
//!
//! In the encoding, the rest of the policy (since [`WITH_ORDERED_POLICY`]) follows the original fields, and the
//! ownership-change delays (since [`WITH_DELAYS`]) follow that. Each form has its own prefix.

use std::collections::BTreeMap;
use std::fmt;

use data_encoding::BASE64URL_NOPAD;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Terms, ZoneTerms};
use crate::directory::delays::Delays;
use crate::directory::policy::{Policy, PolicyError, heartbeat_name};
use crate::directory::primary::ZoneSource;
use crate::directory::refusal::Refusal;
use crate::directory::rules::{Approvals, NotUpgraded, Rules, WITH_DELAYS, WITH_ORDERED_POLICY, WITH_TERMS};
use crate::directory::state::{Directory, title_key, zone_key};
use crate::directory::title::{Event, HistoryEntry};
use crate::limits::MAX_UPGRADE;
use torrens_core::codec::{self, CodecError};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::{Digest, Domain};
use torrens_core::crypto::ed25519::{PublicKey, SecretKey, Signature};
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_zone::name::Name;

/// What such an operation begins with, where others have the digest of a network.
const MARK: &[u8; 32] = b"torrens: change terms of a zone ";
/// The same of one that changes the rest of the policy, too.
const POLICY_MARK: &[u8; 32] = b"torrens: change a zone's policy ";
/// The same of one that changes how long decisions over titles wait.
const DELAYS_MARK: &[u8; 32] = b"torrens: change a zone's delays ";
const MARKS: [(&[u8; 32], u16); 3] =
    [(MARK, WITH_TERMS), (POLICY_MARK, WITH_ORDERED_POLICY), (DELAYS_MARK, WITH_DELAYS)];
/// What a draft and an approval begin with, where people see them: in the same order.
const DRAFT: [&str; 3] = ["torrens-terms:", "torrens-policy:", "torrens-delays:"];
const APPROVAL: [&str; 3] = ["torrens-terms-approval:", "torrens-policy-approval:", "torrens-delays-approval:"];

static APPROVED: Domain = Domain::new("torrens v1 approval of terms");

/// What operators agree on.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TermsChange {
    pub zone: Name,
    /// How many changes of the zone's terms there were before.
    pub number: u64,
    /// Agreed time from which on they hold.
    pub from: Timestamp,
    pub terms: Terms,
    /// All the rest of the zone's policy, if that is to be another.
    #[serde(skip)]
    pub policy: Option<Box<Policy>>,
    /// How long decisions over titles wait, if that is to be different.
    #[serde(skip)]
    pub delays: Option<Delays>,
}

/// One operator's word.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct TermsApproval {
    pub change: TermsChange,
    pub member: ReplicaId,
    signature: Signature,
}

/// A change with the signatures of those who approve: what is ordered.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ApprovedTerms {
    pub change: TermsChange,
    approvals: BTreeMap<ReplicaId, Signature>,
}

impl TermsChange {
    fn digest(&self, network: &Digest) -> Digest {
        let (change, policy) = (codec::encode(self), self.policy.as_deref().map(codec::encode));
        let mut parts = vec![&network.0[..], &change];
        // One part more than any other change has.
        let delays = self.delays.map(|delays| codec::encode(&delays));
        match &delays {
            Some(delays) => parts.extend([policy.as_deref().unwrap_or_default(), delays]),
            None => parts.extend(policy.as_deref()),
        }
        APPROVED.hash(&parts)
    }

    /// As [`fmt::Display`] writes it.
    pub fn parse(text: &str) -> Option<Self> {
        from_text(text, DRAFT)
    }

    /// What it says, for people.
    pub fn in_words(&self) -> String {
        let Self { zone, from, terms, policy, delays, number: _ } = self;
        let policy = policy.as_ref().map_or_else(String::new, |policy| format!("\n{zone} from {from} on: {policy}"));
        let delays = delays.map_or_else(String::new, |delays| format!("\n{zone} from {from} on: {delays}"));
        format!("{zone} from {from} on: {terms}{policy}{delays}")
    }
}

impl TermsApproval {
    /// `identity` is the member's approval key.
    pub fn new(network: &Digest, change: TermsChange, member: ReplicaId, identity: &SecretKey) -> Self {
        let signature = identity.sign(&change.digest(network).0);
        Self { change, member, signature }
    }

    /// As [`fmt::Display`] writes it.
    pub fn parse(text: &str) -> Option<Self> {
        from_text(text, APPROVAL)
    }
}

/// What has a change in it, and its policy and delays behind all the rest.
trait OfChange: Serialize + DeserializeOwned {
    fn change(&self) -> &TermsChange;
    fn change_mut(&mut self) -> &mut TermsChange;

    /// With the place in a list of three of what it begins with.
    fn encode(&self) -> (usize, Vec<u8>) {
        let TermsChange { policy, delays, .. } = self.change();
        match (policy, delays) {
            (None, None) => (0, codec::encode(self)),
            (Some(policy), None) => (1, codec::encode(&(self, policy))),
            (policy, Some(delays)) => (2, codec::encode(&(self, policy, delays))),
        }
    }

    fn decode(kind: usize, bytes: &[u8]) -> Result<Self, CodecError> {
        let (mut read, policy, delays): (Self, Option<Policy>, Option<Delays>) = match kind {
            0 => return codec::decode(bytes, MAX_UPGRADE),
            1 => codec::decode(bytes, MAX_UPGRADE).map(|(read, policy)| (read, Some(policy), None))?,
            _ => codec::decode(bytes, MAX_UPGRADE).map(|(read, policy, delays)| (read, policy, Some(delays)))?,
        };
        let change = read.change_mut();
        (change.policy, change.delays) = (policy.map(Box::new), delays);
        Ok(read)
    }
}

impl OfChange for TermsChange {
    fn change(&self) -> &TermsChange {
        self
    }

    fn change_mut(&mut self) -> &mut TermsChange {
        self
    }
}

impl OfChange for TermsApproval {
    fn change(&self) -> &TermsChange {
        &self.change
    }

    fn change_mut(&mut self) -> &mut TermsChange {
        &mut self.change
    }
}

impl OfChange for ApprovedTerms {
    fn change(&self) -> &TermsChange {
        &self.change
    }

    fn change_mut(&mut self) -> &mut TermsChange {
        &mut self.change
    }
}

fn from_text<T: OfChange>(text: &str, prefixes: [&str; 3]) -> Option<T> {
    let read =
        |(kind, prefix)| Some((kind, BASE64URL_NOPAD.decode(text.trim().strip_prefix(prefix)?.as_bytes()).ok()?));
    let (kind, bytes) = prefixes.into_iter().enumerate().find_map(read)?;
    T::decode(kind, &bytes).ok()
}

fn write_text(f: &mut fmt::Formatter<'_>, value: &impl OfChange, prefixes: [&str; 3]) -> fmt::Result {
    let (kind, bytes) = value.encode();
    write!(f, "{}{}", prefixes[kind], BASE64URL_NOPAD.encode(&bytes))
}

impl fmt::Display for TermsChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_text(f, self, DRAFT)
    }
}

impl fmt::Display for TermsApproval {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write_text(f, self, APPROVAL)
    }
}

impl ApprovedTerms {
    /// What these approve; none if there are none, or of different changes.
    pub fn new(approvals: &[TermsApproval]) -> Option<Self> {
        let change = approvals.first()?.change.clone();
        let is_same = approvals.iter().all(|approval| approval.change == change);
        let signed = approvals.iter().map(|approval| (approval.member, approval.signature)).collect();
        is_same.then_some(Self { change, approvals: signed })
    }

    /// As it is ordered.
    pub fn to_bytes(&self) -> Vec<u8> {
        let (kind, bytes) = self.encode();
        [&MARKS[kind].0[..], &bytes].concat()
    }

    /// The first rules by which these bytes are one; none if they are none by any.
    pub fn since_rules(bytes: &[u8]) -> Option<u16> {
        MARKS.into_iter().find(|(mark, _)| bytes.starts_with(*mark)).map(|(_, since)| since)
    }

    /// The change, and the key of the first who signed it, if a quorum of the operators did.
    pub fn read(bytes: &[u8], rules: &Rules) -> Result<(TermsChange, PublicKey), NotUpgraded> {
        let Self { change, approvals } = Self::from_bytes(bytes).ok_or(NotUpgraded::Malformed)?;
        let first = rules.check_quorum(&change.digest(&rules.network()), &approvals)?;
        Ok((change, first))
    }

    pub(crate) fn approvals_in(bytes: &[u8], network: &Digest) -> Option<Approvals> {
        Self::from_bytes(bytes).map(|Self { change, approvals }| (change.digest(network), approvals))
    }

    fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let mut marks = MARKS.into_iter().enumerate();
        marks.find_map(|(kind, (mark, _))| Some(Self::decode(kind, bytes.strip_prefix(mark)?)))?.ok()
    }
}

impl Directory {
    /// Whether the zone's terms can be changed so at this agreed time.
    pub fn check_terms(&self, change: &TermsChange, now: Timestamp) -> Result<(), Refusal> {
        let TermsChange { zone, number, from, terms, policy, delays } = change;
        let before = self.terms().zone(zone).cloned().unwrap_or_default();
        match self.zones().get(zone).map(|zone| zone.source) {
            Some(ZoneSource::Titles) => {}
            // Its names are the registry's, but how it is kept is the operators' matter there, too.
            Some(ZoneSource::Primary) if policy.is_some() && delays.is_none() && *terms == before.last() => {}
            Some(ZoneSource::Primary) => {
                return Err(Refusal::NamesOfRegistry { name: zone.clone(), zone: zone.clone() });
            }
            None => {
                let zones = self.zones().keys().cloned().collect();
                return Err(Refusal::OutsideZones { name: zone.clone(), zones });
            }
        }
        if *number != before.changes() {
            return Err(Refusal::TermsHaveChanged { zone: zone.clone() });
        }
        terms.check().map_err(Refusal::BadTerms)?;
        if let Some(policy) = policy {
            self.check_policy(zone, policy).map_err(Refusal::BadPolicy)?;
        }
        if let Some(delays) = delays {
            delays.check().map_err(|fault| Refusal::BadPolicy(fault.into()))?;
        }
        let earliest = Timestamp(now.0 + 1000 * u64::from(before.at(now).notice));
        if *from < earliest {
            return Err(Refusal::ShortNotice { zone: zone.clone(), earliest });
        }
        let is_full = before.is_full(now) || policy.is_some() && self.policies().is_full(zone);
        if is_full { Err(Refusal::TooManyTerms { zone: zone.clone() }) } else { Ok(()) }
    }

    /// At least as strict as a genesis.
    fn check_policy(&self, zone: &Name, policy: &Policy) -> Result<(), PolicyError> {
        policy.check()?;
        policy.check_pace(self.titles(zone).count())?;
        if policy.source != self.policies().of(zone).source {
            return Err(PolicyError::SourceIsFixed);
        }
        // Whatever stands beneath that name belongs to the title, or to a zone of its own; and nobody can register it
        // later.
        let is_free = |name: &Name| self.title(name).is_none() && self.zone_beneath(name).is_none();
        if policy.heartbeat.is_some() && !heartbeat_name(zone).is_some_and(|name| is_free(&name)) {
            return Err(PolicyError::NoPlaceForHeartbeat(zone.clone()));
        }
        Ok(())
    }

    /// Changes them, as [`Self::check_terms`] allows. `entry` says in the zone's history who did, and when.
    pub fn change_terms(&mut self, change: &TermsChange, entry: &HistoryEntry) -> Vec<Row> {
        let mut terms = self.terms().clone();
        terms.update(&change.zone, |zone| zone.change(change.from, change.terms, entry.time));
        let key = [&zone_key(&change.zone)[..], &entry.sequence.to_be_bytes()].concat();
        let mut rows = vec![terms.row(), Row::put(Table::History, key, codec::encode(entry))];
        self.set_terms(terms);
        if let Some(policy) = &change.policy {
            let mut policies = self.policies().clone();
            rows.push(policies.change(&change.zone, change.from, policy));
            self.set_policies(policies);
        }
        if let Some(delays) = change.delays {
            let mut all = self.delays().clone();
            rows.push(all.change(&change.zone, change.from, delays, entry.time));
            self.set_delays(all);
        }
        rows
    }

    /// The history of this name: a title's, or else a zone's. What keys of its rows begin with, and the number of the
    /// last.
    pub fn history(&self, name: &Name) -> Option<(Vec<u8>, u64)> {
        let of_title = self.title(name).map(|title| (title_key(name), title.sequence));
        of_title.or_else(|| self.history_of_zone(name))
    }

    /// That of a zone whose terms were changed.
    pub fn history_of_zone(&self, zone: &Name) -> Option<(Vec<u8>, u64)> {
        let last = self.terms().zone(zone).map(ZoneTerms::changes)?.checked_sub(1)?;
        Some((zone_key(zone), last))
    }
}

impl TermsChange {
    /// What the zone's history says of it.
    pub fn event(&self) -> Event {
        let Self { from, terms, policy, delays, .. } = self.clone();
        match (policy, delays) {
            (policy, Some(delays)) => Event::DelaysChanged { from, terms, policy, delays },
            (Some(policy), None) => Event::PolicyChanged { from, terms, policy },
            (None, None) => Event::TermsChanged { from, terms },
        }
    }
}
