//! Revoked certificates, and each issuer's CRL ([`torrens_registry::ca::crl`]).
//!
//! An issuer has a CRL as soon as it has a certificate. It signs a new one some seconds after a revocation, and when a
//! quarter of the last one's validity has passed. Without certificates it signs none, so that the cluster can be idle.
//!
//! An entry stays until a CRL has listed it after the certificate's expiry (RFC 5280 §3.3). A CRL's length is bounded.
//! Every title gets the same share of a full one, so nobody can push another title's entries off it.
//!
//! From protocol version 15, an entry that leaves the CRL is *retired* and kept, in case consensus time turns out to
//! have been ahead and the certificate has not expired.

mod compromise;
mod list;
pub(crate) mod lost;
mod removal;
mod revoking;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use imbl::OrdMap;
use serde::{Deserialize, Serialize};

use self::list::List;
use crate::signing::Started;
use torrens_core::rows::{Row, TableRows};
use torrens_core::time::Timestamp;
use torrens_registry::ca::Authority;
use torrens_registry::ca::crl::{Edition, Entry, Reason, Serial};
use torrens_registry::signing::TaskId;
use torrens_zone::name::Name;

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Revoked {
    pub title: Name,
    pub at: Timestamp,
    pub reason: Reason,
    /// When the certificate expires.
    pub expires: Timestamp,
}

/// What the CA must know about a certificate to revoke it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Revocable {
    pub issuer: u32,
    pub title: Name,
    pub expires: Timestamp,
}

/// The revocations and CRLs of all issuers. Cheap to clone.
#[derive(Clone, Default)]
pub struct Revocations {
    by_issuer: OrdMap<u32, List>,
    /// Caches [`Self::unlisted`] for readers.
    unlisted: Arc<OnceLock<BTreeMap<Name, Vec<Serial>>>>,
}

/// The keys of a later issuer's rows start with this byte and its number. No key of the founding issuer does.
const LATER_ISSUER: u8 = 0;

/// The issuer of a row, and the row's key in that issuer's list.
fn split_key(key: &[u8]) -> Option<(u32, &[u8])> {
    match key {
        [LATER_ISSUER, rest @ ..] => rest.split_first_chunk().map(|(issuer, key)| (u32::from_be_bytes(*issuer), key)),
        key => Some((0, key)),
    }
}

/// The issuer whose signed CRL is the row with this key, if it is one.
pub(crate) fn issuer_of_crl_row(key: &[u8]) -> Option<u32> {
    split_key(key).filter(|(_, key)| *key == list::SIGNED_ROW).map(|(issuer, _)| issuer)
}

impl Revocations {
    /// When and why this certificate was revoked, if it was.
    pub fn get(&self, serial: &Serial) -> Option<&Revoked> {
        self.by_issuer.values().find_map(|list| list.get(serial))
    }

    /// Unstable: each title's revoked certificates that do not fit into their issuer's CRL, the latest revocation first.
    #[doc(hidden)]
    pub fn unlisted(&self) -> &BTreeMap<Name, Vec<Serial>> {
        self.unlisted.get_or_init(|| {
            let mut entries: Vec<_> = self.by_issuer.values().flat_map(List::unlisted).collect();
            entries.sort_by_key(|(_, revoked)| Reverse(revoked.at));
            let mut by_title = BTreeMap::<_, Vec<_>>::new();
            for (serial, revoked) in entries {
                by_title.entry(revoked.title.clone()).or_default().push(*serial);
            }
            by_title
        })
    }

    pub(super) fn serials(&self) -> impl Iterator<Item = &Serial> {
        self.by_issuer.values().flat_map(List::serials)
    }

    /// Whether the issuer has revoked a certificate that is still valid at `now`.
    pub(super) fn has_unexpired(&self, issuer: u32, now: Timestamp) -> bool {
        self.by_issuer.get(&issuer).and_then(List::last_expiry).is_some_and(|expires| now < expires)
    }

    /// The founding issuer's latest CRL in DER, if it has signed one.
    pub fn list(&self) -> Option<&Arc<[u8]>> {
        self.list_of(0)
    }

    /// The same for any issuer.
    #[doc(hidden)]
    pub fn list_of(&self, issuer: u32) -> Option<&Arc<[u8]>> {
        self.by_issuer.get(&issuer)?.list()
    }

    /// Revokes a certificate, unless it is already revoked.
    pub(crate) fn revoke(&mut self, issuer: u32, serial: Serial, revoked: Revoked, rows: &mut Vec<Row>) {
        self.change(issuer, rows, |list, rows| list.revoke(serial, revoked, rows));
    }

    /// Makes the issuer's next CRL due within seconds, if it has ever begun one.
    pub(crate) fn outdate(&mut self, issuer: u32, rows: &mut Vec<Row>) {
        if self.by_issuer.get(&issuer).is_some_and(List::has_begun) {
            self.change(issuer, rows, List::outdate);
        }
    }

    /// Makes the issuer's next CRL due within seconds, with a number above `number`.
    pub(crate) fn supersede(&mut self, issuer: u32, number: u64, rows: &mut Vec<Row>) {
        self.change(issuer, rows, |list, rows| list.supersede(number, rows));
    }

    /// When the issuer's next CRL is due. `is_needed`: whether it has certificates.
    pub(crate) fn next_due(&self, issuer: u32, is_needed: bool) -> Option<Timestamp> {
        self.by_issuer.get(&issuer).map_or_else(|| List::default().next_due(is_needed), |list| list.next_due(is_needed))
    }

    /// Whether the issuer's latest CRL has all its entries, and no other is being signed.
    pub(super) fn is_settled(&self, issuer: u32) -> bool {
        self.by_issuer.get(&issuer).is_none_or(List::is_settled)
    }

    /// Whether the issuer has a CRL that is not due for replacement.
    pub(super) fn is_current(&self, issuer: u32, now: Timestamp) -> bool {
        self.list_of(issuer).is_some() && self.next_due(issuer, true).is_some_and(|due| now < due)
    }

    /// Starts signing the issuer's next CRL with `open`. Returns the serial numbers that left it because they expired.
    ///
    /// They are retired if `retain_from` is the earliest time to which consensus time could be set back. The CRL also lists
    /// the entries of `siblings`, which have the same key: clients may take it for theirs.
    pub(super) fn begin_list(
        &mut self,
        (issuer, authority, siblings): (u32, &Authority, &[u32]),
        now: Timestamp,
        min_number: u64,
        retain_from: Option<Timestamp>,
        open: impl FnOnce(Edition, Vec<Entry>) -> Started,
        rows: &mut Vec<Row>,
    ) -> Vec<Serial> {
        let others = siblings.iter().filter(|it| **it != issuer).filter_map(|it| self.by_issuer.get(it));
        let others = others.flat_map(List::listed).collect();
        self.change(issuer, rows, |list, rows| {
            let expired = list.forget(retain_from, rows);
            rows.extend(list.begin_list(now, min_number, authority, others, open));
            expired
        })
    }

    /// Deletes everything of a retired issuer except its last CRL.
    pub(crate) fn close(&mut self, issuer: u32, rows: &mut Vec<Row>) {
        if self.by_issuer.contains_key(&issuer) {
            self.change(issuer, rows, List::close);
        }
    }

    /// Makes a new CRL due after consensus time was set back to `now`, and abandons the one that is being signed.
    /// Restores the retired entries that have not expired. Returns the serial numbers of all entries that changed.
    pub(crate) fn rewind(&mut self, issuer: u32, now: Timestamp, rows: &mut Vec<Row>) -> Vec<Serial> {
        self.change(issuer, rows, |list, rows| list.rewind(now, rows))
    }

    /// Takes the signature of `task`, if a CRL waits for it.
    pub(crate) fn signed(&mut self, task: TaskId, signature: &[u8]) -> Option<Vec<Row>> {
        let (issuer, mut rows) = (*self.by_issuer.iter().find(|(_, list)| list.awaits(task))?.0, Vec::new());
        self.change(issuer, &mut rows, |list, rows| list.signed(signature, rows));
        Some(rows)
    }

    /// Changes an issuer's list, and gives the resulting rows that issuer's keys.
    fn change<T>(&mut self, issuer: u32, rows: &mut Vec<Row>, change: impl FnOnce(&mut List, &mut Vec<Row>) -> T) -> T {
        self.unlisted = Arc::default();
        let first = rows.len();
        let result = change(self.by_issuer.entry(issuer).or_default(), rows);
        for row in rows[first..].iter_mut().filter(|_| issuer > 0) {
            row.key = [&[LATER_ISSUER][..], &issuer.to_be_bytes(), &row.key].concat();
        }
        result
    }

    pub(crate) fn load(rows: &TableRows) -> Option<Self> {
        let mut by_issuer = BTreeMap::<u32, List>::new();
        for (key, value) in rows {
            let (issuer, key) = split_key(key)?;
            by_issuer.entry(issuer).or_default().load(key, value)?;
        }
        Some(Self { by_issuer: by_issuer.into_iter().collect(), unlisted: Arc::default() })
    }
}
