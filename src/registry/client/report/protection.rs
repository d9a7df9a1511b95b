//! Who decides over a title, as the API tells it: for people, and for clients that ask for another protection.

use serde::{Deserialize, Serialize};

use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::time::Timestamp;
use torrens_registry::directory::protection::{Delegate, KeySet, Party, Protected, Protection, Waiting};
use torrens_zone::name::Name;
use torrens_zone::rdata::rtype_from_text;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ProtectionReport {
    pub owners: Keys,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock: Option<Keys>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovery: Option<Keys>,
    /// Whether records and certificates are locked, too.
    pub locks_records: bool,
    /// Seconds that one party waits; none: it never decides alone.
    pub delay: Option<u32>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub delegates: Vec<DelegateReport>,
    /// What was asked for and others can still cancel.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub waiting: Vec<WaitingReport>,
}

/// Keys of which so many sign together.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Keys {
    pub needed: u8,
    pub keys: Vec<String>,
}

/// A key that may set records at a name and beneath it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DelegateReport {
    pub key: String,
    pub name: String,
    /// All, if there are none.
    pub types: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct WaitingReport {
    /// `owners`, `lock` or `recovery`.
    pub by: String,
    /// When it can be completed or accepted.
    pub from: Timestamp,
    /// Who would own the title; none: whoever it is offered to.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owners: Option<Keys>,
    /// All that would change of the title's protection, for people: who would own it may be the least of it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub protection: Option<String>,
}

/// All that it says, for those who sign it.
pub fn in_words(protection: &Protection) -> String {
    if protection.is_of_nobody() {
        return GIVEN_BACK.into();
    }
    parts(protection).into_iter().map(|(_, said)| said).collect::<Vec<_>>().join("; ")
}

const GIVEN_BACK: &str = "released, available for registration unless it is reserved for a member's host";

/// What another one would change, for those who can object to it.
fn changes(before: &Protection, next: &Protection) -> String {
    if next.is_of_nobody() {
        return GIVEN_BACK.into();
    }
    let (before, next) = (parts(before), parts(next));
    let stays = |subject: &String| next.iter().any(|(other, _)| other == subject);
    let gone = before.iter().filter(|(subject, _)| !stays(subject)).map(|(_, said)| format!("removed: {said}"));
    let new = next.iter().filter(|part| !before.contains(part)).map(|(_, said)| said.clone());
    let changes: Vec<String> = new.chain(gone).collect();
    if changes.is_empty() { "no change".into() } else { changes.join("; ") }
}

/// What a protection says, each with what it is about.
fn parts(protection: &Protection) -> Vec<(String, String)> {
    let Protection { owners, lock, recovery, locks_records, delay, delegates } = protection;
    let keys = |what: &str, set: &KeySet| {
        let keys: Vec<String> = set.keys().iter().map(PublicKey::to_string).collect();
        (what.to_owned(), format!("{what} {} of {}", set.needed(), keys.join(", ")))
    };
    let mut said = vec![keys("owners", owners)];
    said.extend(lock.iter().map(|lock| keys("lock", lock)));
    said.extend(recovery.iter().map(|recovery| keys("recovery", recovery)));
    said.extend(locks_records.then(|| ("records".into(), "records and certificates locked".into())));
    let waits =
        delay.map_or("no unilateral changes".into(), |delay| format!("unilateral changes wait {}", in_units(delay)));
    said.push(("delay".into(), waits));
    said.extend(delegates.iter().map(|Delegate { key, name, types }| {
        let types: Vec<String> = types.iter().map(ToString::to_string).collect();
        let types = if types.is_empty() { "all records".into() } else { types.join(", ") };
        (format!("{key} {name}"), format!("{types} at {name} delegated to {key}"))
    }));
    said
}

/// Seconds as people say them, in the largest unit that they are a whole number of: `7 days`.
pub fn in_units(seconds: u32) -> String {
    let units = [(86_400, "day"), (3600, "hour"), (60, "minute")];
    let unit = units.into_iter().find(|(length, _)| seconds > 0 && seconds.is_multiple_of(*length));
    let (count, unit) = unit.map_or((seconds, "second"), |(length, unit)| (seconds / length, unit));
    format!("{count} {unit}{}", if count == 1 { "" } else { "s" })
}

impl From<&KeySet> for Keys {
    fn from(set: &KeySet) -> Self {
        Self { needed: set.needed(), keys: set.keys().iter().map(PublicKey::to_string).collect() }
    }
}

impl Keys {
    pub(crate) fn meant(&self) -> Option<KeySet> {
        let keys = self.keys.iter().map(|key| PublicKey::parse(key)).collect::<Option<_>>()?;
        KeySet::new(self.needed, keys).ok()
    }
}

impl From<&Protected> for ProtectionReport {
    fn from(Protected { protection, waiting, decided: _, acted: _ }: &Protected) -> Self {
        let Protection { owners, lock, recovery, locks_records, delay, delegates } = protection;
        Self {
            owners: owners.into(),
            lock: lock.as_ref().map(Keys::from),
            recovery: recovery.as_ref().map(Keys::from),
            locks_records: *locks_records,
            delay: *delay,
            delegates: delegates.iter().map(DelegateReport::from).collect(),
            waiting: waiting.iter().map(|waiting| WaitingReport::new(waiting, protection)).collect(),
        }
    }
}

impl From<&Delegate> for DelegateReport {
    fn from(Delegate { key, name, types }: &Delegate) -> Self {
        let types = types.iter().map(ToString::to_string).collect();
        Self { key: key.to_string(), name: name.to_string(), types }
    }
}

/// As [`WaitingReport::by`] has it.
pub fn of_party(party: Party) -> &'static str {
    match party {
        Party::Owners => "owners",
        Party::Lock => "lock",
        Party::Recovery => "recovery",
    }
}

impl WaitingReport {
    /// Unstable: whether the request releases the name.
    #[doc(hidden)]
    pub fn is_release(&self) -> bool {
        self.owners == Some(Keys::from(&Protection::of_nobody().owners))
    }

    /// `now`: the title's protection until then.
    fn new(Waiting { from, by, protection }: &Waiting, now: &Protection) -> Self {
        let by = of_party(*by);
        let owners = protection.as_ref().map(|protection| Keys::from(&protection.owners));
        let protection = protection.as_deref().map(|next| changes(now, next));
        Self { by: by.into(), from: *from, owners, protection }
    }
}

impl ProtectionReport {
    /// The protection that this tells of; none if it is none.
    pub fn meant(&self) -> Option<Protection> {
        let delegate = |told: &DelegateReport| {
            Some(Delegate {
                key: PublicKey::parse(&told.key)?,
                name: Name::parse(&told.name, None).ok()?,
                types: told.types.iter().map(|text| rtype_from_text(text)).collect::<Option<_>>()?,
            })
        };
        let optional = |keys: &Option<Keys>| keys.as_ref().map_or(Some(None), |keys| keys.meant().map(Some));
        Some(Protection {
            owners: self.owners.meant()?,
            lock: optional(&self.lock)?,
            recovery: optional(&self.recovery)?,
            locks_records: self.locks_records,
            delay: self.delay,
            delegates: self.delegates.iter().map(delegate).collect::<Option<_>>()?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use torrens_core::crypto::ed25519::SecretKey;

    #[test]
    fn a_pending_decision_shows_what_would_change() {
        let [owner, lock, recovery, thief] = [1, 2, 3, 4].map(|seed| SecretKey::from_seed(&[seed; 32]).public());
        let (lock, recovery) = (Some(KeySet::one(lock)), Some(KeySet::one(recovery)));
        let now = Protection { lock, recovery, delay: Some(7 * 86_400), ..Protection::none(owner) };
        let next = Protection { recovery: Some(KeySet::one(thief)), ..now.clone() };
        assert_eq!(changes(&now, &next), format!("recovery 1 of {thief}"));
        let unlocked = Protection { lock: None, delay: Some(3600), ..now.clone() };
        let lock = now.lock.as_ref().unwrap().keys()[0];
        assert_eq!(changes(&now, &unlocked), format!("unilateral changes wait 1 hour; removed: lock 1 of {lock}"));
        assert_eq!(changes(&now, &now), "no change");
    }

    #[test]
    fn durations_are_shown_in_whole_units() {
        assert_eq!(
            [0, 1, 90, 3600, 7 * 86_400].map(in_units),
            ["0 seconds", "1 second", "90 seconds", "1 hour", "7 days"]
        );
    }
}
