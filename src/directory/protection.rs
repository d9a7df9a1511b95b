//! Who decides over a title: several keys together, a lock, keys for a recovery, keys that may change some records
//! only.
//!
//! A title that was never protected has one owner's key, which decides everything, at once or [after a
//! while](#one-key-alone). Its owner may set more ([`Action::Protect`]): three
//! parties, each so many of a set of keys.
//!
//! * The *owners* change records, get certificates, and give the title away.
//! * The *lock* is a key that is kept where no thief of the owners' finds it, as registries lock names (EPP's
//!   `clientTransferProhibited`, RFC 5731 §2.3), but without a registry.
//! * The *recovery* keys are for the day on which the owners' are lost: friends, a notary, a safe.
//!
//! A decision over the title is one over its keys or its protection, or that it goes to somebody else:
//!
//! | agreed | without a lock | with a lock |
//! |---|---|---|
//! | owners alone | decided; one key may have to wait | waits; the lock may cancel it |
//! | lock alone | | waits; the owners may cancel it |
//! | recovery alone | waits; the owners may cancel it | waits; owners and lock may cancel it |
//! | two of the three | decided | decided |
//!
//! Only to renew a title takes no more than one of the three, and nobody waits: it stays with whose it is, and the day
//! on which the owners' keys are lost may be the last of its term ([`super::expiry`]).
//!
//! How long it waits the owners have said, or that it never becomes effective. What has waited long enough is completed
//! by an operation ([`Action::Complete`]), an offer by being accepted: nothing
//! happens by itself, and no clock is needed. Each may cancel what it asked for itself.
//!
//! A decision need not be the title's very next operation: whoever changes records all the time, with a delegated or a
//! stolen key, would otherwise have every decision of several people come too late. It counts unless each party that
//! signed it decided something since, or so many did together that it took effect at once. So a thief of one key, who
//! asks for something all the time, does not keep its owner from deciding with another party; nor does one party alone
//! take back what it signed with another, which is void within the hour. (Before [`WITH_JOINT_DECISIONS`], one party
//! that signed it sufficed.)
//!
//! What one does with a title does not hold up the others, since [`WITH_UNDISTURBED_OWNERS`]:
//!
//! * An operation of the owners counts unless they signed another since, whatever the lock's, the recovery or delegated
//!   keys did. Any two parties that change records together are as the owners here. One of a delegated key is void only
//!   if owners or delegated keys came before it. So is an acceptance only if another offer did, and the completion of a
//!   change only if whoever asked for it decided something since.
//! * Whoever objects alone takes back what others asked for, and keeps what it asked for itself. Another time it takes
//!   that back.
//! * Neither the lock nor the recovery keys alone offer the title in the place of an offer that others made.
//! * Where there are no recovery keys, the owners can ask for another lock only by themselves, if the old one's key was
//!   stolen and they have no copy. There the lock alone objects for [`OBJECTING_DELAYS`] delays and then has to rest
//!   for as long. That counts from the first objection, and anew if there was none for half of it: who objected once,
//!   to a mistake, can object to a thief another year. A thief of the owners' key gains nothing by it while somebody
//!   has the same key and the lock's: these two decide at once.
//!
//! # One key alone
//!
//! Whoever steals a title's one key would give it away in a second. So a zone's policy can have a title without a lock
//! wait for what one owner's key alone decides ([`super::delays`], since [`WITH_DELAYS`]): a transfer, other keys,
//! another protection, or that the name is given back. Two keys decide at once, as before: the owner's with a recovery
//! key, or two owners', also where one would do. Nothing that one of these asks for has it come too late.
//!
//! Nobody can tell the thief from the owner, who has the same key. What does he gain by
//!
//! | … | | since |
//! |---|---|---|
//! | asking for the title, or for a lock or recovery keys of his own | nothing | the owner sees it wait for days, and cancels it |
//! | giving the name back, to register it himself | nothing | that waits likewise, and all is published meanwhile |
//! | asking again and again, so that each objection comes too late | nothing | the key has one thing waiting at a time: what it asks for takes the place of what it asked for, and waits anew. To get through, he has to be silent for the whole delay, and whatever the owner signs then counts |
//! | asking just before the end of the term, as nothing can be cancelled in the redemption period | nothing | it can |
//! | cancelling whatever the owner asks for | a stalemate | neither gets the title from the other, nor rid of him. A second key ends it: with a recovery key the owner names another key at once, and no flood of the thief's makes that come too late |
//! | letting other keys change records | what he has | it is at once, as he could change them himself; the owner takes it back at once, and has to look for it when he has other keys |
//! | waiting for titles that the owner registers with the stolen key | these | there is a while after a registration in which one key decides at once |
//!
//! That while is for naming a recovery key, which need not be somebody else's: it may be the owner's next one, in a
//! drawer (what KERI calls pre-rotation). Whoever has none pays for the delay: he cannot shut out a thief by being the
//! first to notice him. That race was open before, and the thief chose its day.
//!
//! Whoever accepts a title has no such while of his own: he waits, or those who sell it set his keys, a second one among
//! them, and he signs as well. Where one key alone never decides, it can name a second one all the same, and waits for
//! [`MAX_PROTECTION_DELAY`]: nobody could ever decide over a title otherwise whose new owner did not know.
//!
//! With a recovery key, the owner waits no longer than that: whoever stole it would be faster. An objection can say whose
//! request it means ([`Action::CancelOf`]): a thief asks in the owner's name. Whose keys may change records gets into
//! nothing that waits already. And to renew a title is never too late, however many operations came before.
//!
//! # What each key is good for
//!
//! So what can whoever has …
//!
//! | … | do | what stops it |
//! |---|---|---|
//! | a delegated key | change the records that it is for, not renew the title | the owners take it back |
//! | an owner's key, if one is enough | everything, if there is no lock and the zone has nobody wait; or else change records | any two of the three name new owners, at once |
//! | an owner's key, if several have to sign | nothing | |
//! | the lock's key | ask for the title and wait; object for a while | the owners cancel; with the recovery keys they set another lock at once |
//! | the recovery keys | the same | the owners cancel, and name others |
//! | none: the owners' keys are lost | | the recovery keys name new owners, and wait |
//! | none: the lock's key is lost | | owners and recovery set another, at once; owners alone wait |
//!
//! Records can be locked, too: then two of the three have to sign for them and for certificates. Delegated keys go on
//! with what they are for, so that certificates are renewed. None lets ACME accounts have certificates for good
//! (`_validation-persist`) unless it is for that very name; but one that may set TXT records at `_acme-challenge` gets
//! certificates by meeting challenges, by rules of version 12 and later.
//!
//! New owners' keys, and a new lock's, sign beside those who decide: nobody gives a title to a key that does not exist.
//! No key may stand in two of the three sets: it would agree with itself.
//!
//! Since [`WITH_REKEY_REVOKING`](super::rules::WITH_REKEY_REVOKING), certificates do not outlive a change of the
//! owners' keys, nor do the ACME accounts that may order more: a thief of the old ones may have had them. It is as
//! after a transfer, and the new owners can keep the certificates. Who only takes in others, so that all who owned the
//! title still do, loses nothing ([`KeySet::keeps`]).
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

use super::operation::RecordChange;
use super::title::NOBODY;
use crate::crypto::ed25519::PublicKey;
use crate::limits::{MAX_DELEGATED_TYPES, MAX_DELEGATES, MAX_KEYS_PER_SET, MAX_PROTECTION_DELAY, MAX_SIGNATURES};
use crate::zone::name::Name;
use crate::zone::records::CONSENT_LABEL;
use crate::zone::rrset::Rtype;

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
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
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
        set.check().map(|()| set)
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

    fn check(&self) -> Result<(), ProtectionFault> {
        let is_ascending = self.keys.windows(2).all(|pair| pair[0] < pair[1]);
        let is_possible = (1..=self.keys.len()).contains(&usize::from(self.needed));
        if !is_ascending || !is_possible || self.keys.len() > MAX_KEYS_PER_SET {
            return Err(ProtectionFault::Quorum { needed: self.needed, keys: self.keys.len() });
        }
        match self.keys.iter().find(|key| !key.is_usable()) {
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

    fn sets(&self) -> impl Iterator<Item = (Party, &KeySet)> {
        let lock = self.lock.iter().map(|keys| (Party::Lock, keys));
        let recovery = self.recovery.iter().map(|keys| (Party::Recovery, keys));
        [(Party::Owners, &self.owners)].into_iter().chain(lock).chain(recovery)
    }

    pub fn check(&self, title: &Name) -> Result<(), ProtectionFault> {
        self.sets().try_for_each(|(_, set)| set.check())?;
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
        match self.delegates.iter().find(|delegate| !delegate.is_sound(title)) {
            Some(Delegate { key, name, .. }) => Err(ProtectionFault::BadDelegate { key: *key, name: name.clone() }),
            None => Ok(()),
        }
    }

    /// The parties that these signers, who are all different, speak for.
    fn agreed(&self, signers: &[PublicKey]) -> impl Iterator<Item = Party> {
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
        let Self { owners, lock, recovery, locks_records, delay, delegates } = self;
        // For whom the delay would be.
        let has_others = lock.is_some() || recovery.is_some();
        let is_same = (owners, lock, recovery, locks_records)
            == (&before.owners, &before.lock, &before.recovery, &before.locks_records);
        is_same && (*delay == before.delay || !has_others) && *delegates != before.delegates
    }

    /// Whether the owners stay, who were alone before, and a lock or recovery keys come to them.
    pub fn has_another_party_than(&self, before: &Self) -> bool {
        let has_others = |it: &Self| it.lock.is_some() || it.recovery.is_some();
        self.owners == before.owners && has_others(self) && !has_others(before)
    }

    /// Whether a key among these may make this change, and nothing else of the title.
    pub fn is_delegated(&self, signers: &[PublicKey], change: &RecordChange) -> bool {
        let (name, rtype) = change.place();
        self.delegates.iter().any(|delegate| signers.contains(&delegate.key) && delegate.is_for(&name, rtype))
    }

    /// Whether the keys that are new in this, owners' and lock's, are among the signers.
    pub fn has_new_keys_of(&self, before: &Self, signers: &[PublicKey]) -> bool {
        let is_held = |set: &KeySet, before: Option<&KeySet>| before == Some(set) || set.agrees(signers);
        is_held(&self.owners, Some(&before.owners))
            && self.lock.as_ref().is_none_or(|lock| is_held(lock, before.lock.as_ref()))
    }
}

impl Delegate {
    fn is_sound(&self, title: &Name) -> bool {
        let is_ascending = self.types.windows(2).all(|pair| pair[0] < pair[1]);
        self.key.is_usable() && self.name.is_within(title) && is_ascending && self.types.len() <= MAX_DELEGATED_TYPES
    }

    fn is_for(&self, name: &Name, rtype: Rtype) -> bool {
        let is_consent = name.labels().next() == Some(CONSENT_LABEL.as_bytes());
        let is_place = if is_consent { *name == self.name } else { name.is_within(&self.name) };
        is_place && (self.types.is_empty() || self.types.contains(&rtype))
    }
}
