//! Authorizations that ACME accounts obtained by completing a challenge
//! ([`torrens_registry::ca::acme::authorization`]).
//!
//! Clients remove the challenge record as soon as it is validated, before they finalize the order, so the validation
//! must be stored in the replicated state. Only a client that can change a title's records can create an authorization,
//! and their number per title is limited. An authorization ends when its order expires, within an hour, or when the
//! title is transferred.
//!
//! A deactivated authorization (RFC 8555 §7.5.2) leaves a marker until its order expires. Markers count against the
//! same limit.

use imbl::{OrdMap, OrdSet};

use crate::ca::tally::Tally;
use crate::limits::{AUTHORIZATIONS_PER_CERTIFICATE, MAX_AUTHORIZATIONS_FORGOTTEN};
use torrens_core::codec;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::rows::{Row, Table, TableRows};
use torrens_core::time::Timestamp;
use torrens_registry::ca::acme::authorization::{Authorization, Challenge};
use torrens_registry::directory::quota::Quota;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::internal::access::AliasTargets;
use torrens_registry::protocol::outcome::last_time;
use torrens_zone::name::Name;

/// Title, name, and thumbprint of the account.
type Place = (Name, Name, String);

/// The key prefix of a marker's row. Other rows have a bare digest as their key.
const DEACTIVATED_ROW: &[u8] = b"deactivated/";

#[derive(Clone)]
struct Validation {
    until: Timestamp,
    challenge: Challenge,
    /// Stored from protocol version 15 on.
    time: Option<Timestamp>,
    /// Stored from protocol version 18 on.
    targets: Option<AliasTargets>,
}

/// The current authorizations and deactivation markers. Cheap to clone.
#[derive(Clone, Default)]
pub struct Authorizations {
    valid: OrdMap<Place, Validation>,
    by_time: OrdSet<(Timestamp, Place)>,
    /// The title of each marker, by expiry time and [`marker`].
    deactivated: OrdMap<(Timestamp, Digest), Name>,
    /// Validations and markers, by title and by title and expiry time.
    counts: Tally<Name>,
    expiries: Tally<(Name, Timestamp)>,
}

fn key((title, name, account): &Place) -> Digest {
    hash("torrens v1 ACME authorization", &[title.as_wire(), name.as_wire(), account.as_bytes()])
}

fn marker(authorization: &Authorization, account: &str) -> (Timestamp, Digest) {
    let parts = [&codec::encode(authorization), account.as_bytes()];
    (authorization.until, hash("torrens v1 deactivated ACME authorization", &parts))
}

/// The limit on a title's authorizations.
pub(crate) fn limit(quota: Quota) -> usize {
    quota.certificates as usize * AUTHORIZATIONS_PER_CERTIFICATE
}

impl Authorizations {
    /// The challenge that authorizes the account for a name of this title, in orders that expire at `until` or before.
    pub fn get(&self, title: &Name, name: &Name, account: &str, until: Timestamp) -> Option<Challenge> {
        let place = (title.clone(), name.clone(), account.to_owned());
        self.valid.get(&place).filter(|valid| until <= valid.until).map(|valid| valid.challenge)
    }

    /// When that challenge was validated.
    pub(crate) fn validated(&self, title: &Name, name: &Name, account: &str) -> Option<Timestamp> {
        self.valid.get(&(title.clone(), name.clone(), account.to_owned()))?.time
    }

    /// The alias targets of the account's validations for `names`, or `None` if one predates protocol version 18.
    pub(crate) fn alias_targets(&self, title: &Name, names: &[Name], account: &str) -> Option<AliasTargets> {
        let mut targets = Vec::new();
        for valid in names.iter().filter_map(|name| self.valid.get(&(title.clone(), name.clone(), account.to_owned())))
        {
            targets.extend(valid.targets.as_ref()?.names().cloned());
        }
        Some(AliasTargets::new(targets))
    }

    /// Whether the account with this thumbprint has deactivated the authorization.
    #[doc(hidden)]
    pub fn is_deactivated(&self, authorization: &Authorization, account: &str) -> bool {
        self.deactivated.contains_key(&marker(authorization, account))
    }

    /// The account's thumbprint and the name of every authorization.
    pub(crate) fn holders(&self) -> impl Iterator<Item = (&String, &Name)> {
        self.valid.keys().map(|(_, name, account)| (account, name))
    }

    /// Checks that the title may have another authorization.
    pub(super) fn check_capacity(&self, title: &Name, quota: Quota) -> Result<(), Refusal> {
        if self.counts.count(title) < limit(quota) {
            return Ok(());
        }
        let until = self.expiries.first_from((title.clone(), Timestamp(0))).map_or(Timestamp(0), |(_, until)| *until);
        Err(Refusal::TooManyAuthorizations { title: title.clone(), until })
    }

    /// Records that the account completed a challenge for a name of the title. An authorization that expires later is
    /// kept.
    pub(crate) fn add(
        &mut self,
        place: Place,
        (until, challenge): (Timestamp, Challenge),
        time: Option<Timestamp>,
        targets: Option<AliasTargets>,
    ) -> Row {
        let later = self.valid.get(&place).filter(|before| until <= before.until).cloned();
        let valid = later.unwrap_or(Validation { until, challenge, time, targets });
        let mut value = codec::encode(&(&place, valid.until, valid.challenge));
        value.extend(valid.time.iter().flat_map(codec::encode));
        value.extend(valid.targets.iter().flat_map(codec::encode));
        let row = Row::put(Table::Authorization, key(&place).0, value);
        self.insert(place, valid);
        row
    }

    /// Marks an authorization as deactivated, and removes the validation that it created, if any.
    pub(crate) fn deactivate(&mut self, title: &Name, authorization: &Authorization, account: String) -> Vec<Row> {
        let marker = marker(authorization, &account);
        let mut rows = vec![Row::put(Table::Authorization, marker_key(marker.1), codec::encode(&(marker, title)))];
        self.insert_marker(marker, title.clone());
        let place = (title.clone(), authorization.name.clone(), account);
        if self.valid.get(&place).is_some_and(|valid| valid.until == authorization.until) {
            rows.push(self.remove(&place));
        }
        rows
    }

    fn insert(&mut self, place: Place, valid: Validation) {
        self.forget(&place);
        self.count(&place.0, valid.until);
        self.by_time.insert((valid.until, place.clone()));
        self.valid.insert(place, valid);
    }

    fn insert_marker(&mut self, marker: (Timestamp, Digest), title: Name) {
        self.count(&title, marker.0);
        self.deactivated.insert(marker, title);
    }

    fn remove(&mut self, place: &Place) -> Row {
        self.forget(place);
        Row::delete(Table::Authorization, key(place).0)
    }

    fn forget(&mut self, place: &Place) {
        if let Some(Validation { until, .. }) = self.valid.remove(place) {
            self.by_time.remove(&(until, place.clone()));
            self.uncount(&place.0, until);
        }
    }

    fn count(&mut self, title: &Name, until: Timestamp) {
        self.counts.add(title);
        self.expiries.add(&(title.clone(), until));
    }

    fn uncount(&mut self, title: &Name, until: Timestamp) {
        self.counts.remove(title);
        self.expiries.remove(&(title.clone(), until));
    }

    /// Removes the title's validations, when it is transferred or ends.
    pub(crate) fn end(&mut self, title: &Name) -> Vec<Row> {
        let from_first = self.valid.range((title.clone(), Name::root(), String::new())..).map(|(place, _)| place);
        let ended: Vec<Place> = from_first.take_while(|(of, ..)| of == title).cloned().collect();
        ended.iter().map(|place| self.remove(place)).collect()
    }

    /// Removes the validations of all titles. Markers stay.
    pub(crate) fn remove_validations(&mut self, rows: &mut Vec<Row>) {
        rows.extend(self.valid.clone().keys().map(|place| self.remove(place)));
    }

    /// Removes what has expired at `now`, a bounded number per commit.
    pub(crate) fn expire(&mut self, now: Timestamp) -> Vec<Row> {
        let mut rows = Vec::new();
        while rows.len() < MAX_AUTHORIZATIONS_FORGOTTEN
            && let Some((_, place)) = self.by_time.get_min().filter(|(until, _)| *until < now).cloned()
        {
            rows.push(self.remove(&place));
        }
        // An order can still execute shortly after it expires, and its markers must outlast that.
        while rows.len() < MAX_AUTHORIZATIONS_FORGOTTEN
            && let Some((marker, title)) =
                self.deactivated.get_min().filter(|((until, _), _)| last_time(*until) < now).cloned()
        {
            self.deactivated.remove(&marker);
            self.uncount(&title, marker.0);
            rows.push(Row::delete(Table::Authorization, marker_key(marker.1)));
        }
        rows
    }

    pub(crate) fn load(rows: &TableRows) -> Option<Self> {
        let mut authorizations = Self::default();
        for (key, value) in rows {
            if key.len() > size_of::<Digest>() {
                let (marker, title) = codec::decode(value, usize::MAX).ok()?;
                authorizations.insert_marker(marker, title);
            } else if let Ok((place, until, challenge)) = codec::decode(value, usize::MAX) {
                authorizations.insert(place, Validation { until, challenge, time: None, targets: None });
            } else if let Ok((place, until, challenge, time)) = codec::decode(value, usize::MAX) {
                authorizations.insert(place, Validation { until, challenge, time: Some(time), targets: None });
            } else {
                let (place, until, challenge, time, targets) = codec::decode(value, usize::MAX).ok()?;
                authorizations.insert(place, Validation { until, challenge, time: Some(time), targets: Some(targets) });
            }
        }
        Some(authorizations)
    }
}

fn marker_key(digest: Digest) -> Vec<u8> {
    [DEACTIVATED_ROW, &digest.0].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::MAX_AUTHORIZATIONS_PER_TITLE;
    use torrens_registry::ca::acme::authorization::tests::authorization;

    fn name(text: &str) -> Name {
        Name::parse(text, None).unwrap()
    }

    #[test]
    fn an_authorization_covers_one_name_and_account_until_expiry_or_transfer() {
        let (alice, bob) = (name("alice.example."), name("bob.example."));
        let mut all = Authorizations::default();
        let mut add = |title: &Name, until: u64| {
            all.add((title.clone(), title.clone(), "one".into()), (Timestamp(until), Challenge::Dns), None, None)
        };
        let rows = [add(&alice, 5), add(&bob, 9), add(&alice, 7), add(&alice, 6)];
        let stored = [1, 3]
            .into_iter()
            .map(|at: usize| &rows[at])
            .map(|row| (row.key.clone(), row.value.clone().unwrap()))
            .collect();
        for mut all in [all, Authorizations::load(&stored).unwrap()] {
            let get = |all: &Authorizations, name: &Name, account: &str, until: u64| {
                all.get(&alice, name, account, Timestamp(until)).is_some()
            };
            assert!(get(&all, &alice, "one", 7) && !get(&all, &alice, "one", 8) && !get(&all, &alice, "other", 7));
            assert!(!get(&all, &name("*.alice.example."), "one", 7) && !get(&all, &name("a.alice.example."), "one", 7));
            assert_eq!((all.clone().expire(Timestamp(7)).len(), all.clone().expire(Timestamp(8)).len()), (0, 1));
            assert_eq!(all.end(&alice).len(), 1);
            assert!(!get(&all, &alice, "one", 7));
            assert_eq!((all.valid.len(), all.by_time.len()), (1, 1), "of others they stay");
        }
    }

    #[test]
    fn authorizations_are_limited_per_title() {
        let (alice, mut all) = (name("alice.example."), Authorizations::default());
        for at in 0..MAX_AUTHORIZATIONS_PER_TITLE as u64 {
            assert_eq!(all.check_capacity(&alice, Quota::MINIMUM), Ok(()));
            let _ = all.add(
                (alice.clone(), alice.clone(), at.to_string()),
                (Timestamp(7 + at), Challenge::Dns),
                None,
                None,
            );
        }
        let refusal = Refusal::TooManyAuthorizations { title: alice.clone(), until: Timestamp(7) };
        assert_eq!(all.check_capacity(&alice, Quota::MINIMUM), Err(refusal));
        assert_eq!(all.check_capacity(&name("bob.example."), Quota::MINIMUM), Ok(()));
        assert_eq!(all.check_capacity(&alice, Quota::OPEN), Ok(()));
    }

    #[test]
    fn alias_targets_survive_a_restart_and_are_unknown_if_one_validation_lacks_them() {
        let (alice, mut all) = (name("alice.example."), Authorizations::default());
        let hosts = ["consented.alice.example.", "new.alice.example.", "old.alice.example."].map(name);
        let targets = Some(AliasTargets::new([name("auth.alice.example.")]));
        let rows = [(&hosts[1], targets.clone()), (&hosts[2], None)].map(|(host, targets)| {
            let place = (alice.clone(), host.clone(), "one".into());
            all.add(place, (Timestamp(7), Challenge::Dns), Some(Timestamp(3)), targets)
        });
        let rows = rows.into_iter().map(|row| (row.key, row.value.unwrap())).collect();
        for all in [all, Authorizations::load(&rows).unwrap()] {
            let found = [1, 2, 3].map(|count| all.alias_targets(&alice, &hosts[..count], "one"));
            assert_eq!(found, [Some(AliasTargets::default()), targets.clone(), None]);
        }
    }

    #[test]
    fn validation_times_and_deactivations_survive_a_restart() {
        let (alice, mut all) = (name("alice.example."), Authorizations::default());
        let (authorization, time) = (authorization("alice.example."), Some(Timestamp(3)));
        let until = authorization.until;
        let [_, kept] = ["one", "other"].map(|account| {
            all.add((alice.clone(), alice.clone(), account.into()), (until, Challenge::Dns), time, None)
        });
        let marker = all.deactivate(&alice, &authorization, "one".into()).remove(0);
        let rows = [kept, marker].into_iter().map(|row| (row.key, row.value.unwrap())).collect();
        for mut all in [all, Authorizations::load(&rows).unwrap()] {
            assert_eq!(["one", "other"].map(|account| all.is_deactivated(&authorization, account)), [true, false]);
            assert_eq!(["one", "other"].map(|account| all.validated(&alice, &alice, account)), [None, time]);
            assert_eq!((all.expire(last_time(until)).len(), all.counts.count(&alice)), (1, 1));
            assert_eq!((all.expire(last_time(until).later_by(1)).len(), all.counts.count(&alice)), (1, 0));
        }
    }
}
