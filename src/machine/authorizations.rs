//! Authorizations that ACME accounts obtained by completing a challenge ([`torrens_registry::ca::acme::authorization`]).
//!
//! Clients remove the challenge record as soon as it is validated, before they finalize the order, so the validation
//! must be stored in the replicated state. Only a client that can change a title's records can create an authorization,
//! and their number per title is limited. An authorization ends when its order expires, within an hour, or when the
//! title is transferred.

use imbl::{OrdMap, OrdSet};

use crate::limits::{MAX_AUTHORIZATIONS_FORGOTTEN, MAX_AUTHORIZATIONS_PER_TITLE, MAX_META_ROW};
use torrens_core::codec;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::rows::{Row, Table, TableRows};
use torrens_core::time::Timestamp;
use torrens_registry::ca::acme::authorization::Challenge;
use torrens_registry::directory::refusal::Refusal;
use torrens_zone::name::Name;

/// Title, name, and thumbprint of the account.
type Place = (Name, Name, String);

/// Cheap to clone.
#[derive(Clone, Default)]
pub struct Authorizations {
    valid: OrdMap<Place, (Timestamp, Challenge)>,
    by_time: OrdSet<(Timestamp, Place)>,
}

fn key((title, name, account): &Place) -> Digest {
    hash("torrens v1 ACME authorization", &[title.as_wire(), name.as_wire(), account.as_bytes()])
}

impl Authorizations {
    /// By which challenge the account may order for a name of this title, in orders that end at `until` or before.
    pub fn get(&self, title: &Name, name: &Name, account: &str, until: Timestamp) -> Option<Challenge> {
        let place = (title.clone(), name.clone(), account.to_owned());
        self.valid.get(&place).filter(|(last, _)| until <= *last).map(|(_, challenge)| *challenge)
    }

    fn of_title(&self, title: &Name) -> impl Iterator<Item = (&Place, Timestamp)> {
        let first = (title.clone(), Name::root(), String::new());
        let own = self.valid.range(first..).take_while(move |((of, ..), _)| of == title);
        own.map(|(place, (until, _))| (place, *until))
    }

    /// Whether the title may have one more.
    pub(super) fn check_room(&self, title: &Name) -> Result<(), Refusal> {
        let until = self.of_title(title).map(|(_, until)| until).take(MAX_AUTHORIZATIONS_PER_TITLE);
        let (count, first) =
            until.fold((0, Timestamp(u64::MAX)), |(count, first), until| (count + 1, first.min(until)));
        if count < MAX_AUTHORIZATIONS_PER_TITLE {
            return Ok(());
        }
        Err(Refusal::TooManyAuthorizations { title: title.clone(), until: first })
    }

    /// The account met this challenge for a name of the title.
    pub(super) fn add(&mut self, title: &Name, name: &Name, account: String, met: (Timestamp, Challenge)) -> Row {
        let place = (title.clone(), name.clone(), account);
        // Orders that end later stay as they are.
        let (until, challenge) = self.valid.get(&place).copied().filter(|before| met.0 <= before.0).unwrap_or(met);
        let row = Row::put(Table::Authorization, key(&place).0, codec::encode(&(&place, until, challenge)));
        self.put(place, until, challenge);
        row
    }

    fn put(&mut self, place: Place, until: Timestamp, challenge: Challenge) {
        if let Some((before, _)) = self.valid.insert(place.clone(), (until, challenge)) {
            self.by_time.remove(&(before, place.clone()));
        }
        self.by_time.insert((until, place));
    }

    fn remove(&mut self, until: Timestamp, place: Place) -> Row {
        let row = Row::delete(Table::Authorization, key(&place).0);
        self.valid.remove(&place);
        self.by_time.remove(&(until, place));
        row
    }

    /// The title has another owner, or none.
    pub(super) fn end(&mut self, title: &Name) -> Vec<Row> {
        let ended: Vec<_> = self.of_title(title).map(|(place, until)| (until, place.clone())).collect();
        ended.into_iter().map(|(until, place)| self.remove(until, place)).collect()
    }

    /// Forgets those that are over at `now`, some at a time.
    pub(super) fn expire(&mut self, now: Timestamp) -> Vec<Row> {
        let mut rows = Vec::new();
        while rows.len() < MAX_AUTHORIZATIONS_FORGOTTEN
            && let Some((until, place)) = self.by_time.get_min().filter(|(until, _)| *until < now).cloned()
        {
            rows.push(self.remove(until, place));
        }
        rows
    }

    pub(super) fn load(rows: &TableRows) -> Option<Self> {
        let mut authorizations = Self::default();
        for (_, value) in rows {
            let (place, until, challenge) = codec::decode::<(Place, Timestamp, Challenge)>(value, MAX_META_ROW).ok()?;
            authorizations.put(place, until, challenge);
        }
        Some(authorizations)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> Name {
        Name::parse(text, None).unwrap()
    }

    #[test]
    fn one_is_for_its_name_and_account_until_its_order_ends_or_the_title_changes_hands() {
        let (alice, bob) = (name("alice.example."), name("bob.example."));
        let mut all = Authorizations::default();
        let mut add =
            |title: &Name, until: u64| all.add(title, title, "one".into(), (Timestamp(until), Challenge::Dns));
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
    fn a_title_has_so_many() {
        let (alice, mut all) = (name("alice.example."), Authorizations::default());
        for at in 0..MAX_AUTHORIZATIONS_PER_TITLE as u64 {
            assert_eq!(all.check_room(&alice), Ok(()));
            let _ = all.add(&alice, &alice, at.to_string(), (Timestamp(7 + at), Challenge::Dns));
        }
        let refusal = Refusal::TooManyAuthorizations { title: alice.clone(), until: Timestamp(7) };
        assert_eq!((all.check_room(&alice), all.check_room(&name("bob.example."))), (Err(refusal), Ok(())));
    }
}
