//! ACME accounts that have changed their key (RFC 8555 §7.3.5) or are deactivated (§7.3.6).
//!
//! An account without a row here is valid and uses the key in its URL. Rows are therefore never deleted, and no key can
//! be used twice. Only an account that is authorized for a title can create a row, and each title's quota limits how
//! many are created in 30 days.

use std::sync::Arc;

use imbl::{OrdMap, OrdSet, Vector};
use serde::{Deserialize, Serialize};

use crate::limits::{CERTIFICATES_PER_KEY_CHANGE, KEY_CHANGE_PERIOD_MS};
use torrens_core::codec;
use torrens_core::rows::{Row, Table, TableRows};
use torrens_core::time::Timestamp;
use torrens_registry::ca::acme::Account;
use torrens_registry::directory::quota::Quota;
use torrens_registry::directory::refusal::Refusal;
use torrens_zone::name::Name;

/// The key prefix of a deactivation's row, which the account's thumbprint follows. Thumbprints contain no slash.
const DEACTIVATED_ROW: &str = "deactivated/";

/// The limit on a title's key changes and deactivations in [`KEY_CHANGE_PERIOD_MS`].
pub(crate) fn limit(quota: Quota) -> usize {
    quota.certificates as usize / CERTIFICATES_PER_KEY_CHANGE
}

/// The role of a key that took part in a key change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum Entry {
    /// The key `first` is in an account's URL, and the account now signs with `now`.
    InUrl { first: Account, now: Account },
    /// The account with this thumbprint changed to this key. The change counts against `title`.
    Later { account: String, title: Name, at: Timestamp },
}

/// The changed and deactivated account keys, by thumbprint. Cheap to clone.
#[derive(Clone, Default)]
pub struct AccountKeys {
    entries: OrdMap<String, Arc<Entry>>,
    deactivated: OrdSet<String>,
    /// The times of each title's key changes and deactivations, in ascending order.
    of_title: OrdMap<Name, Vector<Timestamp>>,
}

/// The account that signs with a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Holder {
    /// The account that has this key in its URL.
    Itself,
    /// An account that has changed to this key.
    Account(Account),
    /// None, because the account has replaced this key.
    Nobody,
}

impl AccountKeys {
    /// The current key of the account whose URL has the key `account`. `None` if another account has changed to that
    /// key, so that no such account can exist.
    pub fn of<'a>(&'a self, account: &'a Account) -> Option<&'a Account> {
        match self.entries.get(&account.thumbprint()).map(|entry| &**entry) {
            None => Some(account),
            Some(Entry::InUrl { now, .. }) => Some(now),
            Some(Entry::Later { .. }) => None,
        }
    }

    /// The account that signs with `key`.
    pub fn holder(&self, key: &Account) -> Holder {
        self.holder_of(&key.thumbprint())
    }

    /// Like [`Self::holder`], given the key's thumbprint.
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

    /// Whether the account with this key in its URL is deactivated.
    #[doc(hidden)]
    pub fn is_deactivated(&self, account: &Account) -> bool {
        self.deactivated.contains(&account.thumbprint())
    }

    /// Checks that the account is valid and that `key` is its current key. `None` stands for the key in its URL.
    pub(crate) fn check(&self, account: &Account, key: Option<&Account>) -> Result<(), Refusal> {
        let is_current = self.of(account) == Some(key.unwrap_or(account));
        if is_current && !self.is_deactivated(account) { Ok(()) } else { Err(Refusal::NotAccountKey) }
    }

    /// Checks that the title's accounts may have another key change or deactivation.
    pub(super) fn check_capacity(&self, title: &Name, quota: Quota, now: Timestamp) -> Result<(), Refusal> {
        let times = self.of_title.get(title);
        let oldest_counted = times.and_then(|times| times.get(times.len().checked_sub(limit(quota))?));
        match oldest_counted.map(|at| Timestamp(at.0.saturating_add(KEY_CHANGE_PERIOD_MS))) {
            Some(until) if now <= until => Err(Refusal::TooManyKeyChanges { title: title.clone(), until }),
            _ => Ok(()),
        }
    }

    /// Deactivates an account permanently, and counts that against `title`.
    pub(crate) fn deactivate(&mut self, account: &Account, title: &Name, at: Timestamp) -> Row {
        let thumbprint = account.thumbprint();
        let key = format!("{DEACTIVATED_ROW}{thumbprint}");
        self.deactivated.insert(thumbprint);
        self.count(title, at);
        Row::put(Table::AccountKey, key.as_bytes(), codec::encode(&(title, at)))
    }

    fn count(&mut self, title: &Name, at: Timestamp) {
        self.of_title.entry(title.clone()).or_default().insert_ord(at);
    }

    /// Changes an account's key. The caller has checked that `new` was never used.
    pub(crate) fn change(&mut self, account: &Account, new: &Account, title: &Name, at: Timestamp) -> [Row; 2] {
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
            self.count(title, *at);
        }
        self.entries.insert(key, Arc::new(entry));
    }

    pub(crate) fn load(rows: &TableRows) -> Option<Self> {
        let mut keys = Self::default();
        for (key, value) in rows {
            let key = std::str::from_utf8(key).ok()?;
            if let Some(account) = key.strip_prefix(DEACTIVATED_ROW) {
                let (title, at) = codec::decode(value, usize::MAX).ok()?;
                keys.deactivated.insert(account.to_owned());
                keys.count(&title, at);
            } else {
                keys.put(key.to_owned(), codec::decode(value, usize::MAX).ok()?);
            }
        }
        Some(keys)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::limits::MAX_KEY_CHANGES_PER_TITLE;
    use torrens_registry::ca::acme::request::tests::Client;

    #[test]
    fn a_key_change_keeps_the_account_url_and_retires_the_old_key_for_good() {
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
    fn key_changes_are_limited_per_title_and_month() {
        let (account, title) = (Client::new(1).account, Name::parse("alice.example.", None).unwrap());
        let mut keys = AccountKeys::default();
        for at in 0..MAX_KEY_CHANGES_PER_TITLE as u64 {
            assert_eq!(keys.check_capacity(&title, Quota::MINIMUM, Timestamp(at)), Ok(()));
            let _ = keys.change(&account, &Client::new(2 + at as u8).account, &title, Timestamp(1 + at));
        }
        let until = Timestamp(1 + KEY_CHANGE_PERIOD_MS);
        let refusal = Refusal::TooManyKeyChanges { title: title.clone(), until };
        assert_eq!(keys.check_capacity(&title, Quota::MINIMUM, until), Err(refusal));
        assert_eq!(keys.check_capacity(&title, Quota::MINIMUM, Timestamp(until.0 + 1)), Ok(()));
        assert_eq!(keys.check_capacity(&Name::parse("bob.example.", None).unwrap(), Quota::MINIMUM, until), Ok(()));
        assert_eq!(keys.check_capacity(&title, Quota::OPEN, until), Ok(()));
    }

    #[test]
    fn deactivations_survive_a_restart_and_count_against_the_title() {
        let (title, mut keys) = (Name::parse("alice.example.", None).unwrap(), AccountKeys::default());
        let accounts = (0..MAX_KEY_CHANGES_PER_TITLE as u8).map(|seed| Client::new(seed).account);
        let rows = accounts.map(|account| keys.deactivate(&account, &title, Timestamp(7)));
        let rows = rows.map(|row| (row.key, row.value.unwrap())).collect();
        for keys in [keys, AccountKeys::load(&rows).unwrap()] {
            let checked = [0, 99].map(|seed| keys.check(&Client::new(seed).account, None));
            assert_eq!(checked, [Err(Refusal::NotAccountKey), Ok(())]);
            assert!(keys.check_capacity(&title, Quota::MINIMUM, Timestamp(8)).is_err());
        }
    }
}
