//! Who controls a title: multi-signature owners, a lock key, recovery keys and delegated keys.
//!
//! An unprotected title has one owner key, which authorizes everything, either immediately or [after a
//! delay](#single-key-decisions). The owner can configure up to three *parties* ([`Action::Protect`]), each a threshold
//! of a set of keys:
//!
//! * The *owners* change records, obtain certificates and transfer the title.
//! * The *lock* is a key stored apart from the owner keys, so that one theft does not expose both. It acts like a
//!   registry lock (EPP's `clientTransferProhibited`, RFC 5731 §2.3), but needs no registry.
//! * The *recovery* keys replace lost owner keys. Friends, a notary or a safe might hold them.
//!
//! A *decision* changes a title's keys or protection, or transfers the title:
//!
//! | Signed by | Without a lock | With a lock |
//! |---|---|---|
//! | owners alone | immediate; a single key may be delayed | delayed; the lock can cancel |
//! | lock alone | | delayed; the owners can cancel |
//! | recovery alone | delayed; the owners can cancel | delayed; the owners or the lock can cancel |
//! | any two parties | immediate | immediate |
//!
//! Renewal is the exception: any one party can renew, without delay. It does not change ownership, and the owner keys
//! might be lost on the last day of the term ([`super::expiry`]).
//!
//! The owners choose the delay, or specify that one party's decision never takes effect. After the delay, an operation
//! applies the pending change ([`Action::Complete`]), or the recipient accepts the pending offer. Nothing happens
//! automatically, so no timer is needed. Each party can cancel its own request.
//!
//! A decision need not directly follow the title's latest operation. Otherwise a delegated or stolen key that changed
//! records continuously could make every multi-party decision stale. A decision stays valid unless every party that
//! signed it has made a decision since, or a joint decision has taken immediate effect. A thief who floods the title
//! with requests from one key therefore cannot stop its owner from deciding together with another party. Nor can one
//! party withdraw what it signed with another; that operation expires within an hour. (Before [`WITH_JOINT_DECISIONS`],
//! a later decision by any one signing party invalidated it.)
//!
//! Since [`WITH_UNDISTURBED_OWNERS`], one party's activity does not block the others:
//!
//! * An operation by the owners stays valid unless they have signed another since, whatever the lock, recovery or
//!   delegated keys did. Any two parties that change records together count as the owners here. An operation by a
//!   delegated key is invalidated only by an intervening one from the owners or a delegated key. An acceptance is
//!   invalidated only by another offer, and a completion only by a later decision of the party that requested the
//!   change.
//! * A party that objects alone cancels the others' requests and keeps its own. A second objection cancels its own.
//! * Neither the lock nor the recovery keys alone can replace a transfer offer that another party made.
//! * Without recovery keys, owners whose only copy of the lock key was stolen must request a new lock alone. In that
//!   configuration the lock alone can object for [`OBJECTING_DELAYS`] delay periods, and then cannot for an equal time.
//!   The window starts at the first objection, and restarts if there was none for half its length, so a lock that once
//!   cancelled a mistake can still stop a thief a year later. A thief of the owner key gains nothing from this limit
//!   while the real owner has both that key and the lock key, because the two together decide immediately.
//!
//! Since [`WITH_ACCESS_CONTROL`], an overtaken operation changes only what its signers saw:
//!
//! * A change of records stays valid unless one of its RRsets was written since, or the keys have changed.
//! * A new protection is merged with the unseen changes. A rekey keeps only the delegates that are in both.
//! * Only a joint decision invalidates another, or withdraws a joint offer.
//! * Removing a delegate is no decision. It needs the signatures of a record change, and applies at once.
//! * A pending request must be cancelled before a different one takes its place, unless that one reports a theft.
//!
//! # Single-key decisions
//!
//! A thief who steals a title's only key could transfer the title at once. For titles without a lock, a zone's policy
//! can therefore delay what a single owner key decides ([`super::delays`], since [`WITH_DELAYS`]): a transfer, a key
//! change, a protection change or the release of the name. Two keys still decide immediately: an owner key with a
//! recovery key, or two owner keys, even where the threshold is one. No request by one of those keys can make their
//! joint decision stale.
//!
//! The thief and the owner hold the same key and are indistinguishable. The thief's options are:
//!
//! | Attack | Gain | Reason |
//! |---|---|---|
//! | Request a transfer, or add the thief's own lock or recovery keys | none | The request is visible for days, and the owner cancels it. |
//! | Release the name in order to register it again | none | A release is delayed too, and the records stay published meanwhile. |
//! | Repeat requests so that every objection is stale | none | A key has one pending request. A new one restarts the delay. The thief must stay silent for the whole delay, and anything the owner signs in that time is valid. |
//! | Make a request just before the term ends, expecting that nothing can be cancelled in the redemption period | none | Requests can be cancelled in that period. |
//! | Cancel all of the owner's requests | stalemate | Neither can take the title or exclude the other. A second key resolves this: with a recovery key the owner replaces the stolen key immediately, and flooding cannot make that operation stale. |
//! | Delegate records to other keys | nothing new | Delegation is immediate, since the thief can already change the records. The owner can revoke it immediately, and must check for delegations after changing keys. |
//! | Wait for the owner to register titles with the stolen key | those titles | During a setup period after registration, a single key decides immediately. |
//!
//! The setup period lets the owner add a recovery key. That key need not belong to someone else: it can be the owner's
//! next key, kept offline (pre-rotation, in KERI's terms). For an owner without one, the delay has a cost: noticing the
//! theft first no longer lets the owner lock the thief out. Without a delay that race exists, but the thief chooses
//! when it starts.
//!
//! The recipient of a transfer gets no setup period. The recipient either waits, or has the seller install the
//! recipient's keys, including a second one, in an operation that the recipient also signs. Even where a single key may
//! never decide, it can add a second key after [`MAX_PROTECTION_DELAY`]. Otherwise a title whose new owner was unaware
//! of the policy could never change hands again.
//!
//! With a recovery key, the owner's own delay is never longer than the recovery delay, because a thief of the recovery
//! key would otherwise be faster. An objection can specify whose request it cancels ([`Action::CancelOf`]), since a
//! thief makes requests as the owner. A newly delegated key is not added to a pending rekey. A
//! renewal never becomes stale, however many operations precede it.
//!
//! # Compromised and lost keys
//!
//! | Key | What its holder can do | Remedy |
//! |---|---|---|
//! | delegated key | change the delegated records; not renew the title | the owners revoke it |
//! | owner key, threshold one | everything, if there is no lock and no zone delay; otherwise change records | any two parties replace the owners immediately |
//! | one owner key, higher threshold | nothing | |
//! | lock key | request the title and wait; object for a limited time | the owners cancel; with the recovery keys they replace the lock immediately |
//! | recovery keys | the same | the owners cancel and replace them |
//! | owner keys lost | | the recovery keys set new owners, after the delay |
//! | lock key lost | | owners and recovery keys replace it immediately; owners alone, after the delay |
//!
//! Records can also be locked. Two parties must then sign record changes and certificate requests. Delegated keys keep
//! their permissions, so that certificate renewal continues. A delegated key cannot authorize an ACME account
//! permanently (`_validation-persist`) unless it is delegated for exactly that name. From protocol version 12, however,
//! a key that may set TXT records at `_acme-challenge` can obtain certificates by completing challenges.
//!
//! New owner keys and a new lock key must co-sign the decision as proof of possession, so that no title goes to a key
//! that nobody holds. No key may belong to two parties, since it could then approve its own requests.
//!
//! Since [`WITH_REKEY_REVOKING`](super::rules::WITH_REKEY_REVOKING), changing the owner keys revokes the title's
//! certificates and ACME authorizations, because a thief of the old keys may have obtained them. As with a transfer,
//! the new owners can choose to keep the certificates. A change that only adds keys, so that all previous owners remain
//! owners, revokes nothing ([`KeySet::keeps`]).
//!
//! [`Action::Protect`]: super::operation::Action::Protect
//! [`Action::Complete`]: super::operation::Action::Complete
//! [`Action::CancelOf`]: super::operation::Action::CancelOf
//! [`OBJECTING_DELAYS`]: crate::limits::OBJECTING_DELAYS
//! [`WITH_DELAYS`]: super::rules::WITH_DELAYS
//! [`WITH_JOINT_DECISIONS`]: super::rules::WITH_JOINT_DECISIONS
//! [`WITH_UNDISTURBED_OWNERS`]: super::rules::WITH_UNDISTURBED_OWNERS

mod waiting;

use serde::{Deserialize, Serialize};

use super::access::grant::RecordKind;
use super::operation::RecordChange;
use super::post_quantum::is_owner_key;
use super::rrsets::is_consent;
use super::rules::{NEWEST, OLDEST, WITH_ACCESS_CONTROL, WITH_ACCESS_HISTORY};
use super::title::NOBODY;
use crate::limits::{MAX_DELEGATED_TYPES, MAX_DELEGATES, MAX_KEYS_PER_SET, MAX_PROTECTION_DELAY, MAX_SIGNATURES};
use torrens_core::crypto::ed25519::PublicKey;
use torrens_zone::name::Name;
use torrens_zone::prefix::Titles;
use torrens_zone::rrset::Rtype;

pub use self::waiting::{Acted, Protected, Waiting};

/// Keys of which so many sign together: k of m.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct KeySet {
    needed: u8,
    /// In ascending order.
    keys: Vec<PublicKey>,
}

/// What the owners of a title set.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Protection {
    pub owners: KeySet,
    pub lock: Option<KeySet>,
    pub recovery: Option<KeySet>,
    /// Whether the lock is on records and certificates, too.
    pub locks_records: bool,
    /// Seconds that one of the three waits if the others do not agree; none: for ever.
    pub delay: Option<u32>,
    pub delegates: Vec<Delegate>,
}

/// A key that may set some records.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct Delegate {
    pub key: PublicKey,
    /// At this name and beneath it.
    pub name: Name,
    /// Of these types, in ascending order; all if there are none.
    pub types: Vec<Rtype>,
}

/// Who has a say in a title.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Party {
    Owners,
    Lock,
    Recovery,
}

/// What those who signed amount to.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Consent {
    /// They have no say.
    Nobody,
    /// One party, which others may object to.
    One(Party),
    /// They decide.
    Enough,
}

/// Why a protection would not protect.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
pub enum ProtectionFault {
    #[error(
        "a threshold of {needed} of {keys} keys is invalid: specify 1 to {MAX_KEYS_PER_SET} distinct keys and a \
         threshold no greater than their number"
    )]
    Quorum { needed: u8, keys: usize },
    #[error("{0} is not a valid signing key: create one with `torrens key generate`")]
    BadKey(PublicKey),
    #[error(
        "{0} would have two roles: use different owner, lock and recovery keys, so that one stolen key is not enough"
    )]
    TwoParts(PublicKey),
    #[error(
        "a delay of {0} s exceeds the maximum of {MAX_PROTECTION_DELAY} s: use the delay `never` to stop one party \
         from ever acting alone"
    )]
    TooSlow(u32),
    #[error("locking records requires a lock key: specify one")]
    NoLock,
    #[error(
        "two parties would need {needed} signatures together, but an operation holds at most {MAX_SIGNATURES}: lower \
         the thresholds"
    )]
    TooManyNeeded { needed: usize },
    #[error(
        "if no party can ever act alone, losing one party's keys is permanent: specify both a lock key and recovery \
         keys, or a delay"
    )]
    NoWayBack,
    #[error("{0} delegated keys exceed the maximum of {MAX_DELEGATES}")]
    TooManyDelegates(usize),
    #[error(
        "invalid delegation of {name} to {key}: specify the title or one of its subdomains, and at most \
         {MAX_DELEGATED_TYPES} distinct record types"
    )]
    BadDelegate { key: PublicKey, name: Name },
    #[error(
        "the zone's policy requires a delay of at least {least} s, {}: choose another with --delay",
        .longest.map_or("with no maximum".into(), |longest| format!("and at most {longest} s"))
    )]
    OutsidePolicy { least: u32, longest: Option<u32> },
}

impl KeySet {
    /// Of these keys, whatever their order, `needed` sign together.
    pub fn new(needed: u8, mut keys: Vec<PublicKey>) -> Result<Self, ProtectionFault> {
        keys.sort_unstable();
        let set = Self { needed, keys };
        set.check(NEWEST).map(|()| set)
    }

    pub fn one(key: PublicKey) -> Self {
        Self { needed: 1, keys: vec![key] }
    }

    pub fn needed(&self) -> u8 {
        self.needed
    }

    pub fn keys(&self) -> &[PublicKey] {
        &self.keys
    }

    pub(super) fn keys_mut(&mut self) -> &mut Vec<PublicKey> {
        &mut self.keys
    }

    fn check(&self, rules: u16) -> Result<(), ProtectionFault> {
        let is_ascending = self.keys.windows(2).all(|pair| pair[0] < pair[1]);
        let is_possible = (1..=self.keys.len()).contains(&usize::from(self.needed));
        if !is_ascending || !is_possible || self.keys.len() > MAX_KEYS_PER_SET {
            return Err(ProtectionFault::Quorum { needed: self.needed, keys: self.keys.len() });
        }
        match self.keys.iter().find(|key| !is_owner_key(key, rules)) {
            Some(key) => Err(ProtectionFault::BadKey(*key)),
            None => Ok(()),
        }
    }

    /// Whether enough of them are among `signers`, who are all different.
    pub fn agrees(&self, signers: &[PublicKey]) -> bool {
        self.count(signers) >= usize::from(self.needed)
    }

    /// Whether all who agreed by the set `before` do so by this one.
    pub fn keeps(&self, before: &Self) -> bool {
        let gone = before.keys.iter().filter(|key| self.keys.binary_search(key).is_err()).count();
        // As many of those as can be were among them.
        usize::from(before.needed).saturating_sub(gone) >= usize::from(self.needed)
    }

    /// How many of them are.
    pub fn count(&self, signers: &[PublicKey]) -> usize {
        signers.iter().filter(|signer| self.keys.binary_search(signer).is_ok()).count()
    }
}

impl Protection {
    /// That of a title which has none: its owner decides.
    pub fn none(owner: PublicKey) -> Self {
        let owners = KeySet::one(owner);
        Self { owners, lock: None, recovery: None, locks_records: false, delay: Some(0), delegates: Vec::new() }
    }

    /// That of a title which is to be given back.
    pub fn of_nobody() -> Self {
        Self::none(NOBODY)
    }

    pub fn is_of_nobody(&self) -> bool {
        self.owners.keys == [NOBODY]
    }

    /// Whether it says no more than who the one owner is.
    pub fn is_none(&self) -> bool {
        let Self { owners, lock, recovery, delegates, locks_records: _, delay: _ } = self;
        owners.keys.len() == 1 && lock.is_none() && recovery.is_none() && delegates.is_empty()
    }

    pub(super) fn sets(&self) -> impl Iterator<Item = (Party, &KeySet)> {
        let lock = self.lock.iter().map(|keys| (Party::Lock, keys));
        let recovery = self.recovery.iter().map(|keys| (Party::Recovery, keys));
        [(Party::Owners, &self.owners)].into_iter().chain(lock).chain(recovery)
    }

    pub fn check(&self, title: &Name) -> Result<(), ProtectionFault> {
        self.check_in(Titles::Names, title)
    }

    /// Like [`Self::check`], in a zone with this option.
    #[doc(hidden)]
    pub fn check_in(&self, titles: Titles, title: &Name) -> Result<(), ProtectionFault> {
        self.check_under(NEWEST, titles, title)
    }

    pub(super) fn check_under(&self, rules: u16, titles: Titles, title: &Name) -> Result<(), ProtectionFault> {
        self.sets().try_for_each(|(_, set)| set.check(rules))?;
        let mut keys: Vec<PublicKey> = self.sets().flat_map(|(_, set)| set.keys.iter().copied()).collect();
        keys.sort_unstable();
        if let Some(pair) = keys.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(ProtectionFault::TwoParts(pair[0]));
        }
        if let Some(delay) = self.delay.filter(|delay| *delay > MAX_PROTECTION_DELAY) {
            return Err(ProtectionFault::TooSlow(delay));
        }
        if self.locks_records && self.lock.is_none() {
            return Err(ProtectionFault::NoLock);
        }
        let mut needed: Vec<usize> = self.sets().map(|(_, set)| set.needed.into()).collect();
        needed.sort_unstable();
        let needed: usize = needed.iter().rev().take(2).sum();
        if self.lock.is_some() && needed > MAX_SIGNATURES {
            return Err(ProtectionFault::TooManyNeeded { needed });
        }
        if self.delay.is_none() && self.lock.is_some() != self.recovery.is_some() {
            return Err(ProtectionFault::NoWayBack);
        }
        if self.delegates.len() > MAX_DELEGATES {
            return Err(ProtectionFault::TooManyDelegates(self.delegates.len()));
        }
        match self.delegates.iter().find(|delegate| !delegate.is_valid(rules, titles, title)) {
            Some(Delegate { key, name, .. }) => Err(ProtectionFault::BadDelegate { key: *key, name: name.clone() }),
            None => Ok(()),
        }
    }

    /// The parties that these signers, who are all different, speak for.
    pub(super) fn agreed(&self, signers: &[PublicKey]) -> impl Iterator<Item = Party> {
        self.sets().filter(|(_, set)| set.agrees(signers)).map(|(party, _)| party)
    }

    /// What they have to say about the title.
    pub fn consent(&self, signers: &[PublicKey]) -> Consent {
        let mut agreed = self.agreed(signers);
        match (agreed.next(), agreed.next()) {
            (None, _) => Consent::Nobody,
            (Some(_), Some(_)) => Consent::Enough,
            (Some(Party::Owners), None) if self.lock.is_none() => Consent::Enough,
            (Some(party), None) => Consent::One(party),
        }
    }

    /// Whether they speak for the owners, and for nobody else.
    pub fn is_by_owners_alone(&self, signers: &[PublicKey]) -> bool {
        self.agreed(signers).eq([Party::Owners])
    }

    /// Whether it differs from the one before in what delegated keys may do, and in nothing else.
    pub fn delegates_otherwise(&self, before: &Self) -> bool {
        self.has_same_settings(before) && self.delegates != before.delegates
    }

    /// Unstable: whether these signers may change every record.
    #[doc(hidden)]
    pub fn may_change_records(&self, signers: &[PublicKey]) -> bool {
        self.consent(signers) == Consent::Enough || self.owners.agrees(signers) && !self.locks_records
    }

    /// Whether only the delegates can differ.
    pub(super) fn has_same_settings(&self, before: &Self) -> bool {
        let Self { owners, lock, recovery, locks_records, delay, delegates: _ } = self;
        // For whom the delay would be.
        let has_others = lock.is_some() || recovery.is_some();
        let is_same = (owners, lock, recovery, locks_records)
            == (&before.owners, &before.lock, &before.recovery, &before.locks_records);
        is_same && (*delay == before.delay || !has_others)
    }

    /// Whether the owners stay, who were alone before, and a lock or recovery keys come to them.
    pub fn has_another_party_than(&self, before: &Self) -> bool {
        let has_others = |it: &Self| it.lock.is_some() || it.recovery.is_some();
        self.owners == before.owners && has_others(self) && !has_others(before)
    }

    /// Whether a key among these is delegated for this change, by the rules before protocol version 18.
    pub fn is_delegated(&self, signers: &[PublicKey], change: &RecordChange) -> bool {
        self.is_delegated_in(Titles::Names, signers, change)
    }

    /// Like [`Self::is_delegated`], in a zone with this option.
    #[doc(hidden)]
    pub fn is_delegated_in(&self, titles: Titles, signers: &[PublicKey], change: &RecordChange) -> bool {
        self.is_delegated_under(OLDEST, titles, signers, change)
    }

    /// Unstable: like [`Self::is_delegated_in`], in a protocol version.
    #[doc(hidden)]
    pub fn is_delegated_under(&self, rules: u16, titles: Titles, signers: &[PublicKey], change: &RecordChange) -> bool {
        let (name, rtype) = change.place();
        self.delegates
            .iter()
            .any(|delegate| signers.contains(&delegate.key) && delegate.reaches(rules, titles, &name, rtype))
    }

    /// Whether the keys that are new in this, owners' and lock's, are among the signers.
    pub fn has_new_keys_of(&self, before: &Self, signers: &[PublicKey]) -> bool {
        let is_held = |set: &KeySet, before: Option<&KeySet>| before == Some(set) || set.agrees(signers);
        is_held(&self.owners, Some(&before.owners))
            && self.lock.as_ref().is_none_or(|lock| is_held(lock, before.lock.as_ref()))
    }
}

impl Delegate {
    fn is_valid(&self, rules: u16, titles: Titles, title: &Name) -> bool {
        let is_ascending = self.types.windows(2).all(|pair| pair[0] < pair[1]);
        is_owner_key(&self.key, rules)
            && titles.covers(title, &self.name)
            && is_ascending
            && self.types.len() <= MAX_DELEGATED_TYPES
    }

    /// Unstable: whether the key may write this RRset in a protocol version.
    ///
    /// A consent needs a delegation for exactly its name. From version 18, so does a key that is published as a TXT
    /// record, unless the delegation is for all types.
    #[doc(hidden)]
    pub fn reaches(&self, rules: u16, titles: Titles, name: &Name, rtype: Rtype) -> bool {
        let is_text_key = rtype == Rtype::TXT && RecordKind::of(name, rtype).is_some_and(RecordKind::is_published_key);
        let must_be_named = is_consent(name) || rules >= WITH_ACCESS_CONTROL && is_text_key && !self.types.is_empty();
        self.has_type(rtype) && if must_be_named { *name == self.name } else { titles.covers(&self.name, name) }
    }

    /// Whether the key could write this RRset in any protocol version.
    pub(super) fn may_have_written(&self, titles: Titles, name: &Name, rtype: Rtype) -> bool {
        self.reaches(OLDEST, titles, name, rtype)
    }

    /// Whether the grants in this RRset are deleted with the delegation.
    pub(super) fn sweeps(&self, rules: u16, titles: Titles, name: &Name, rtype: Rtype) -> bool {
        self.reaches(if rules >= WITH_ACCESS_HISTORY { rules } else { OLDEST }, titles, name, rtype)
    }

    pub(super) fn has_type(&self, rtype: Rtype) -> bool {
        self.types.is_empty() || self.types.contains(&rtype)
    }
}
