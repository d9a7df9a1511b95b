//! What operators and replicas exchange to reach a decision.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use super::{Decision, Refusal, Terms};
use crate::limits::{MAX_DECISION, MAX_DECISION_ATTEMPTS, MAX_RECOVERY_REPORT};
use crate::progress::Progress;
use torrens_core::codec;
use torrens_core::committee::{Committee, ReplicaId, ReplicaSet};
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::ed25519::{PublicKey, SecretKey, Signature};
use torrens_core::internal::{ApprovalKey, Countersignature, decode_with, encode_with, is_approved_by};
use torrens_order::epoch_of;

/// A replica's part in a forced recovery. An operator trusts only the report of its own replica.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Report {
    pub progress: Progress,
    /// The terms that it would apply, with only its own nonce.
    pub offer: Result<Terms, Refusal>,
    /// The epochs that its operator may approve: from the first that it does not know as used, to the next by its clock.
    pub epochs: RangeInclusive<u64>,
    /// The number of resharings in its state.
    pub resharings: u64,
    /// The decisions on that offer which lack a quorum.
    pub attempts: Vec<Decision>,
    /// The decision that it has applied, until the new epoch has signed a state root.
    pub unfinished: Option<Decision>,
    /// The latest decision in its state.
    pub decided: Option<Terms>,
}

/// What an operator signs next.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum Step {
    /// Add an approval, and send the result to every replica.
    Approve(Decision),
    /// Let the operator's replica apply a decision that another one has applied already.
    Follow(Decision),
}

/// A signed [`Step`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Submission {
    pub decision: Decision,
    /// For [`Step::Follow`]: a signature on the terms and the follower's current nonce.
    consent: Option<Signature>,
    /// A post-quantum approval key's signature for its own replica. It follows the encoding of the other fields.
    #[serde(skip)]
    authorization: Option<(ReplicaId, Signature, Countersignature)>,
}

impl Report {
    /// Whether the replica is at the state of `offer`, or has only applied a decision on it.
    pub fn has_state_of(&self, offer: &Terms) -> bool {
        self.offer.iter().chain(self.unfinished.iter().map(|it| &it.terms)).any(|terms| terms.has_state_of(offer))
    }

    /// The unfinished decision, if a quorum has approved it for the state of `offer`.
    pub fn applied_to(&self, offer: &Terms, committee: &Committee) -> Option<&Decision> {
        let decision = self.unfinished.as_ref();
        decision.filter(|it| it.terms.has_state_of(offer) && committee.is_quorum(it.approvers()) && it.is_authentic())
    }

    /// Whether the replica claims changes that a decision on `offer` would give up.
    pub fn is_ahead_of(&self, offer: &Terms) -> bool {
        let position = |progress: &Progress| (epoch_of(progress.round), progress.height);
        position(&self.progress) > position(&offer.cut.progress) && !self.has_state_of(offer)
    }

    pub fn to_bytes(&self) -> Vec<u8> {
        codec::encode(self)
    }

    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        codec::decode(bytes, MAX_RECOVERY_REPORT).ok()
    }
}

impl Step {
    /// The next step for the operator of `seat`, given the reports by seat. `None` unless its replica can follow a decision,
    /// or shares its state with a quorum.
    pub fn next(committee: &Committee, seat: ReplicaId, reports: &BTreeMap<ReplicaId, Report>) -> Option<Self> {
        let epochs = &reports.get(&seat)?.epochs;
        // An epoch from the future would outrank later decisions.
        let offer_of = |seat| reports.get(&seat)?.offer.as_ref().ok().filter(|offer| offer.epoch <= *epochs.end());
        let own = offer_of(seat)?;
        let is_valid =
            |it: &&Decision| epochs.contains(&it.terms.epoch) && it.terms.has_state_of(own) && it.is_authentic();
        let mut terms = own.clone();
        for (member, seat) in terms.members.iter_mut().zip(committee.ids()) {
            if let Some(offer) = offer_of(seat).filter(|offer| offer.has_state_of(own)) {
                (member.nonce, terms.epoch) = (offer.nonce(seat), terms.epoch.max(offer.epoch));
            }
        }
        let mut attempts = vec![Decision { terms, approvals: BTreeMap::new() }];
        let most = MAX_DECISION_ATTEMPTS * committee.len();
        for attempt in reports.values().flat_map(|report| report.attempts.iter().take(most)).filter(is_valid) {
            attempt.merge_into(&mut attempts);
        }
        let included = |attempt: &Decision| -> ReplicaSet {
            committee.ids().filter(|&seat| offer_of(seat).is_some_and(|it| attempt.terms.includes(seat, it))).collect()
        };
        attempts.retain(|attempt| included(attempt).contains(seat) && committee.is_quorum(included(attempt)));
        // Releases up to e28d6614 approve only their newest root. Running the procedure again must reach their attempt.
        attempts.retain(|attempt| attempt.terms.root == own.root || !attempt.approvers().contains(seat));
        // Faulty members alone must not be able to leave out a correct one.
        let rank = |it: &Decision| {
            // An operator who has signed moves on, because the attempt may leave out the only others who would sign.
            let needs_approval = committee.is_kernel(it.approvers()) && !it.approvers().contains(seat);
            (needs_approval, included(it).len(), it.approvals.len(), it.terms.digest())
        };
        let fresh = attempts.into_iter().max_by_key(rank);

        // Nor must they bring back a decision that the correct members have forgotten, while those can make a new one.
        let is_current = |decision: &&Decision| {
            let has_applied = |report: &Report| report.unfinished.as_ref().is_some_and(|it| it.terms == decision.terms);
            let witnesses = committee.ids().filter(|seat| reports.get(seat).is_some_and(has_applied)).collect();
            fresh.is_none() || decision.terms.epoch >= own.epoch || committee.is_kernel(witnesses)
        };
        let applied = reports.values().filter_map(|report| report.applied_to(own, committee));
        let latest = applied.filter(is_valid).filter(is_current).max_by_key(|decision| decision.terms.epoch);
        latest.cloned().map(Self::Follow).or(fresh.map(Self::Approve))
    }

    /// Unstable: the [next](Self::next) step by later `reports`, if that approves the same terms apart from their root.
    /// Otherwise this step.
    ///
    /// Operators who have drafted before and after a new root was signed would otherwise split their approvals.
    #[doc(hidden)]
    pub fn redraft(self, committee: &Committee, seat: ReplicaId, reports: &BTreeMap<ReplicaId, Report>) -> Self {
        match (&self, Self::next(committee, seat, reports)) {
            (Self::Approve(old), Some(Self::Approve(new)))
                if Terms { root: old.terms.root, ..new.terms.clone() } == old.terms =>
            {
                Self::Approve(new)
            }
            _ => self,
        }
    }

    pub fn decision(&self) -> &Decision {
        let (Self::Approve(decision) | Self::Follow(decision)) = self;
        decision
    }

    /// Signs for the member in `seat`, whose replica has made `offer`. `key` is its approval key.
    pub fn sign(self, seat: ReplicaId, offer: &Terms, key: &SecretKey) -> Submission {
        match self {
            Self::Approve(mut decision) => {
                decision.approvals.insert(seat, key.sign(&decision.terms.digest().0));
                decision.into()
            }
            Self::Follow(decision) => {
                Submission { consent: Some(key.sign(&consent_message(&decision.terms, offer).0)), ..decision.into() }
            }
        }
    }
}

impl From<Decision> for Submission {
    fn from(decision: Decision) -> Self {
        Self { decision, consent: None, authorization: None }
    }
}

impl Submission {
    pub fn to_bytes(&self) -> Vec<u8> {
        encode_with(self, self.authorization.as_ref())
    }

    pub fn from_bytes(bytes: &[u8]) -> Option<Self> {
        let (submission, authorization) =
            decode_with(bytes, MAX_DECISION).ok().filter(|_| bytes.len() <= MAX_DECISION)?;
        Some(Self { authorization, ..submission })
    }

    /// Unstable: adds what the replica in `seat` needs from a post-quantum approval key. `offer` is that replica's.
    #[doc(hidden)]
    #[must_use]
    pub fn authorize(self, seat: ReplicaId, offer: &Terms, key: &ApprovalKey) -> Self {
        let (signature, countersignature) = key.sign(&self.authorization_message(seat, offer));
        Self { authorization: countersignature.map(|it| (seat, signature, it)), ..self }
    }

    /// Unstable: the check of [`Self::authorize`]. Fails if the operator of `seat` has signed with none of its `keys`.
    #[doc(hidden)]
    pub fn is_authorized(&self, seat: ReplicaId, offer: &Terms, keys: &[PublicKey]) -> Result<bool, Refusal> {
        let Some((_, signature, countersignature)) = self.authorization.as_ref().filter(|it| it.0 == seat) else {
            return Ok(false);
        };
        let message = self.authorization_message(seat, offer);
        let is_valid = keys.iter().any(|key| is_approved_by(key, &message, signature, Some(countersignature)));
        if is_valid { Ok(true) } else { Err(Refusal::Unauthorized) }
    }

    fn authorization_message(&self, seat: ReplicaId, offer: &Terms) -> Digest {
        let nonce = offer.nonce(seat).unwrap_or_default();
        hash("torrens v1 authorization of a recovery decision", &[&self.decision.terms.digest().0, &nonce])
    }

    /// Unstable: adds the approvals to the `attempts` of the replica that has made `offer`. Returns the decision to apply, once
    /// it has a quorum.
    #[doc(hidden)]
    pub fn admit(
        &self,
        committee: &Committee,
        (seat, offer): (ReplicaId, &Terms),
        attempts: &mut Vec<Decision>,
    ) -> Result<Option<Decision>, Refusal> {
        let (decision, terms) = (&self.decision, &self.decision.terms);
        if !terms.has_state_of(offer) {
            return Err(Refusal::OtherState);
        }
        let is_included = terms.includes(seat, offer);
        if !is_included && !self.consent.is_some_and(|it| offer.is_signed_by(seat, &consent_message(terms, offer), &it))
        {
            return Err(Refusal::Stale);
        }
        if decision.approvals.is_empty() || !decision.is_authentic() {
            return Err(Refusal::Approvals);
        }
        if committee.is_quorum(decision.approvers()) {
            return Ok(Some(decision.clone()));
        }
        if !is_included {
            return Err(Refusal::Approvals);
        }
        let has_room = |approver| {
            let others = attempts.iter().filter(|it| it.terms != *terms && it.approvals.contains_key(approver));
            others.count() < MAX_DECISION_ATTEMPTS
        };
        if !decision.approvals.keys().any(has_room) {
            return Err(Refusal::TooMany);
        }
        Ok(Some(decision.merge_into(attempts)).filter(|merged| committee.is_quorum(merged.approvers())).cloned())
    }
}

impl Decision {
    fn merge_into<'a>(&self, attempts: &'a mut Vec<Self>) -> &'a Self {
        let index = attempts.iter().position(|attempt| attempt.terms == self.terms).unwrap_or(attempts.len());
        match attempts.get_mut(index) {
            Some(attempt) => attempt.approvals.extend(&self.approvals),
            None => attempts.push(self.clone()),
        }
        &attempts[index]
    }
}

fn consent_message(terms: &Terms, offer: &Terms) -> Digest {
    hash("torrens v1 consent to a recovery decision", &[&terms.digest().0, &offer.digest().0])
}
