//! ACME accounts that have another key than the one in their URL (RFC 8555 §7.3.5; [`torrens_registry::ca::acme::KeyChange`]).
//!
//! An account without a row here is the key in its URL. So a row must never go: the old key would be good again. No key
//! comes back either, or a request that was ordered before could be ordered once more: each that an account ever got
//! has a row. Strangers make none, since only an account with a valid certificate gets another key, and the title that
//! it is for speaks for so many in a month ([`MAX_KEY_CHANGES_PER_TITLE`]): that is less than its owner's own
//! operations leave in its history.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use crate::limits::{KEY_CHANGE_PERIOD_MS, MAX_KEY_CHANGES_PER_TITLE, MAX_META_ROW};
use torrens_core::codec;
use torrens_core::rows::{Row, Table, TableRows};
use torrens_core::time::Timestamp;
use torrens_registry::ca::acme::Account;
use torrens_registry::directory::refusal::Refusal;
use torrens_zone::name::Name;

/// What is known of a key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum Entry {
    /// It is in the URL of an account, which has another one now.
    InUrl { first: Account, now: Account },
    /// This account got it; a certificate of `title` spoke for that.
    Later { account: String, title: Name, at: Timestamp },
}

/// By thumbprint; cheap to clone.
#[derive(Clone, Default)]
pub struct AccountKeys {
    entries: OrdMap<String, Arc<Entry>>,
    /// Changes, each with the thumbprint of the new key.
    of_title: OrdSet<(Name, Timestamp, String)>,
}

/// Whose a key is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Holder {
    /// Of the account with it in its URL.
    Itself,
    /// This one.
    Account(Account),
    /// Nobody: the account that had it has another one.
    Nobody,
}

impl AccountKeys {
    /// The key that signs for the account with this one in its URL; none if there is no such account any more.
    pub fn of<'a>(&'a self, account: &'a Account) -> Option<&'a Account> {
        match self.entries.get(&account.thumbprint()).map(|entry| &**entry) {
            None => Some(account),
            Some(Entry::InUrl { now, .. }) => Some(now),
            Some(Entry::Later { .. }) => None,
        }
    }

    /// Whose key this is.
    pub fn holder(&self, key: &Account) -> Holder {
        self.holder_of(&key.thumbprint())
    }

    /// Whose the key with this thumbprint is.
    pub fn holder_of(&self, thumbprint: &str) -> Holder {
        let account = match self.entries.get(thumbprint).map(|entry| &**entry) {
            None => return Holder::Itself,
            Some(Entry::InUrl { .. }) => return Holder::Nobody,
            Some(Entry::Later { account, .. }) => account,
        };
        match self.entries.get(account).map(|entry| &**entry) {
            Some(Entry::InUrl { first, now }) if now.thumbprint() == thumbprint => Holder::Account(first.clone()),
            _ => Holder::Nobody,
        }
    }

    /// Whether `key` signs for the account; none stands for that in its URL.
    pub(super) fn check(&self, account: &Account, key: Option<&Account>) -> Result<(), Refusal> {
        if self.of(account) == Some(key.unwrap_or(account)) { Ok(()) } else { Err(Refusal::NotAccountKey) }
    }

    /// Whether certificates of a title may speak for one more change.
    pub(super) fn check_room(&self, title: &Name, now: Timestamp) -> Result<(), Refusal> {
        let since = Timestamp(now.0.saturating_sub(KEY_CHANGE_PERIOD_MS));
        let lately = self.of_title.range((title.clone(), since, String::new())..).take_while(|(of, ..)| of == title);
        let lately: Vec<Timestamp> = lately.take(MAX_KEY_CHANGES_PER_TITLE).map(|(_, at, _)| *at).collect();
        match lately[..] {
            [first, ..] if lately.len() == MAX_KEY_CHANGES_PER_TITLE => {
                let until = Timestamp(first.0.saturating_add(KEY_CHANGE_PERIOD_MS));
                Err(Refusal::TooManyKeyChanges { title: title.clone(), until })
            }
            _ => Ok(()),
        }
    }

    /// Gives an account a key that nobody has or had.
    pub(super) fn change(&mut self, account: &Account, new: &Account, title: &Name, at: Timestamp) -> [Row; 2] {
        let thumbprint = account.thumbprint();
        let later = Entry::Later { account: thumbprint.clone(), title: title.clone(), at };
        let in_url = Entry::InUrl { first: account.clone(), now: new.clone() };
        [(thumbprint, in_url), (new.thumbprint(), later)].map(|(key, entry)| {
            let row = Row::put(Table::AccountKey, key.as_bytes(), codec::encode(&entry));
            self.put(key, entry);
            row
        })
    }

    fn put(&mut self, key: String, entry: Entry) {
        if let Entry::Later { title, at, .. } = &entry {
            self.of_title.insert((title.clone(), *at, key.clone()));
        }
        self.entries.insert(key, Arc::new(entry));
    }

    pub(super) fn load(rows: &TableRows) -> Option<Self> {
        let mut keys = Self::default();
        for (key, value) in rows {
            keys.put(String::from_utf8(key.clone()).ok()?, codec::decode(value, MAX_META_ROW).ok()?);
        }
        Some(keys)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use torrens_registry::ca::acme::request::tests::Client;

    #[test]
    fn an_account_keeps_its_url_and_the_keys_that_it_had_are_nobodys_for_ever() {
        let [first, second, third, other] = [1, 2, 3, 4].map(|seed| Client::new(seed).account);
        let title = Name::parse("alice.example.", None).unwrap();
        let mut keys = AccountKeys::default();
        assert_eq!((keys.of(&first), keys.holder(&first)), (Some(&first), Holder::Itself));
        let mut rows = BTreeMap::new();
        for (new, at) in [(&second, 1), (&third, 2)] {
            let changed = keys.change(&first, new, &title, Timestamp(at));
            rows.extend(changed.into_iter().map(|row| (row.key, row.value.unwrap())));
        }
        for keys in [keys, AccountKeys::load(&rows.into_iter().collect()).unwrap()] {
            assert_eq!([&first, &second, &third].map(|account| keys.of(account)), [Some(&third), None, None]);
            assert_eq!(keys.holder(&third), Holder::Account(first.clone()));
            assert_eq!([&first, &second].map(|key| keys.holder(key)), [Holder::Nobody, Holder::Nobody]);
            assert_eq!((keys.of(&other), keys.holder(&other)), (Some(&other), Holder::Itself));
            assert_eq!(keys.check(&first, Some(&third)), Ok(()));
            for key in [None, Some(&second), Some(&other)] {
                assert_eq!(keys.check(&first, key), Err(Refusal::NotAccountKey));
            }
            assert_eq!(keys.check(&second, None), Err(Refusal::NotAccountKey));
        }
    }

    #[test]
    fn the_certificates_of_a_title_speak_for_so_many_changes_in_a_month() {
        let (account, title) = (Client::new(1).account, Name::parse("alice.example.", None).unwrap());
        let mut keys = AccountKeys::default();
        for at in 0..MAX_KEY_CHANGES_PER_TITLE as u64 {
            assert_eq!(keys.check_room(&title, Timestamp(at)), Ok(()));
            let _ = keys.change(&account, &Client::new(2 + at as u8).account, &title, Timestamp(1 + at));
        }
        let until = Timestamp(1 + KEY_CHANGE_PERIOD_MS);
        let refusal = Refusal::TooManyKeyChanges { title: title.clone(), until };
        assert_eq!(keys.check_room(&title, until), Err(refusal));
        assert_eq!(keys.check_room(&title, Timestamp(until.0 + 1)), Ok(()));
        assert_eq!(keys.check_room(&Name::parse("bob.example.", None).unwrap(), until), Ok(()));
    }
}
