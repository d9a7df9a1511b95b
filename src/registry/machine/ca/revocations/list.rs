//! One issuer's revoked certificates and its CRL.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use super::Revoked;
use crate::ca::issuers::assemble;
use crate::limits::{
    CERTIFICATE_BACKDATE_S, CRL_ENTRIES_PER_MS, CRL_INTERVAL_MS, CRL_RENEWAL_S, CRL_VALIDITY_S, MAX_CRL_ENTRIES,
};
use crate::signing::Started;
use torrens_core::codec;
use torrens_core::rows::{Row, Table};
use torrens_core::time::Timestamp;
use torrens_registry::ca::Authority;
use torrens_registry::ca::crl::{Edition, Entry, Reason, Serial};
use torrens_registry::ca::profile::Period;
use torrens_registry::signing::TaskId;
use torrens_zone::name::Name;

#[derive(Clone, Default)]
pub(super) struct List {
    by_serial: OrdMap<Serial, Arc<Revoked>>,
    by_expiry: OrdSet<(Timestamp, Serial)>,
    /// By the certificate's expiry.
    retired: OrdMap<(Timestamp, Serial), Arc<Revoked>>,
    state: State,
    /// The latest signed CRL in DER, or empty if there is none.
    signed: Arc<[u8]>,
    /// The TBSCertList that is being signed, in DER.
    to_be_signed: Arc<[u8]>,
}

#[derive(Clone, Copy, Default, Debug, Serialize, Deserialize)]
struct State {
    /// The number of the latest CRL, signed or not.
    number: u64,
    /// When its signing began.
    begun: Timestamp,
    /// Whether something was revoked, or the issuer was certified again, since.
    is_stale: bool,
    /// Its signing task, while that is open.
    waiting: Option<TaskId>,
}

// The keys of the rows that are not serial numbers. CRLs are large, so each has a row of its own.
const STATE_ROW: &[u8] = b"";
pub(super) const SIGNED_ROW: &[u8] = b"s";
const TO_BE_SIGNED_ROW: &[u8] = b"t";
/// Followed by the serial number.
const RETIRED_ROW: u8 = b'r';

fn retired_key(serial: &Serial) -> Vec<u8> {
    [&[RETIRED_ROW], &serial[..]].concat()
}

impl List {
    /// When and why this certificate was revoked, if it was.
    pub fn get(&self, serial: &Serial) -> Option<&Revoked> {
        self.by_serial.get(serial).map(|revoked| &**revoked)
    }

    pub fn serials(&self) -> impl Iterator<Item = &Serial> {
        self.by_serial.keys()
    }

    /// When the last of the listed certificates expires.
    pub fn last_expiry(&self) -> Option<Timestamp> {
        self.by_expiry.get_max().map(|(expires, _)| *expires)
    }

    /// The latest signed CRL in DER, if there is one.
    pub fn list(&self) -> Option<&Arc<[u8]>> {
        Some(&self.signed).filter(|list| !list.is_empty())
    }

    /// Revokes a certificate, unless it is already revoked.
    pub fn revoke(&mut self, serial: Serial, revoked: Revoked, rows: &mut Vec<Row>) {
        if self.by_serial.contains_key(&serial) {
            return;
        }
        rows.push(Row::put(Table::Revoked, serial, codec::encode(&revoked)));
        self.insert(serial, revoked);
        self.outdate(rows);
    }

    /// Changes the reason of an existing entry to key compromise.
    pub fn escalate(&mut self, serial: Serial, rows: &mut Vec<Row>) {
        if let Some(revoked) = self.by_serial.remove(&serial) {
            self.revoke(serial, Revoked { reason: Reason::KeyCompromise, ..Revoked::clone(&revoked) }, rows);
        }
    }

    /// Makes the next CRL due within seconds.
    pub fn outdate(&mut self, rows: &mut Vec<Row>) {
        if !self.state.is_stale {
            self.state.is_stale = true;
            rows.push(self.state_row());
        }
    }

    /// Makes the next CRL due within seconds, with a number above `number`.
    pub fn supersede(&mut self, number: u64, rows: &mut Vec<Row>) {
        (self.state.number, self.state.is_stale) = (self.state.number.max(number), true);
        rows.push(self.state_row());
    }

    fn insert(&mut self, serial: Serial, revoked: Revoked) {
        self.by_expiry.insert((revoked.expires, serial));
        self.by_serial.insert(serial, Arc::new(revoked));
    }

    /// When the next CRL is due. `are_needed` says whether the issuer has certificates.
    pub fn next_due(&self, are_needed: bool) -> Option<Timestamp> {
        let State { begun, is_stale, waiting, .. } = self.state;
        if waiting.is_some() || !(are_needed || is_stale) {
            return None;
        }
        let interval = if is_stale {
            CRL_INTERVAL_MS + self.by_serial.len().min(MAX_CRL_ENTRIES) as u64 / CRL_ENTRIES_PER_MS
        } else {
            CRL_RENEWAL_S * 1000
        };
        Some(Timestamp(begun.0.saturating_add(interval)))
    }

    /// Starts signing the next CRL, which is due. It lists `others` too, as far as they fit.
    pub fn begin_list(
        &mut self,
        now: Timestamp,
        min_number: u64,
        authority: &Authority,
        others: Vec<Entry>,
        open: impl FnOnce(Edition, Vec<Entry>) -> Started,
    ) -> Vec<Row> {
        let mut rows = Vec::new();
        (self.state.begun, self.state.is_stale) = (now, false);
        // Like a certificate, a CRL is backdated for clients whose clocks are behind.
        let first = now.seconds().saturating_sub(CERTIFICATE_BACKDATE_S);
        let last = now.seconds().saturating_add(CRL_VALIDITY_S).min(authority.validity().not_after());
        // An expired issuer has no valid certificates, so it needs no CRL.
        if let Ok(period) = Period::new(first, last) {
            self.state.number = min_number.max(self.state.number + 1);
            let edition = Edition { number: self.state.number, period };
            let (task, to_be_signed) =
                open(edition, self.listed().into_iter().chain(others).take(MAX_CRL_ENTRIES).collect());
            self.state.waiting = Some(task);
            rows.push(Row::put(Table::Revoked, TO_BE_SIGNED_ROW, to_be_signed.clone()));
            self.to_be_signed = to_be_signed.into();
        }
        rows.push(self.state_row());
        rows
    }

    /// The entries of the next CRL. If not all fit, each title gets the same maximum, filled with those that expire
    /// last.
    pub fn listed(&self) -> Vec<Entry> {
        let mut of_title = BTreeMap::<&Name, usize>::new();
        let mut most = usize::MAX;
        if self.by_serial.len() > MAX_CRL_ENTRIES {
            for revoked in self.by_serial.values() {
                *of_title.entry(&revoked.title).or_default() += 1;
            }
            let fits = |most: &usize| of_title.values().map(|count| count.min(most)).sum::<usize>() <= MAX_CRL_ENTRIES;
            // Find the largest maximum that fits, one bit at a time.
            let bits = (0..=MAX_CRL_ENTRIES.ilog2()).rev().map(|bit| 1usize << bit);
            most = bits.fold(0, |most, bit| Some(most | bit).filter(fits).unwrap_or(most)).max(1);
            of_title.clear();
        }
        let newest = self.by_expiry.iter().rev().filter_map(|(_, serial)| {
            let Revoked { title, at, reason, .. } = &**self.by_serial.get(serial)?;
            let before = of_title.entry(title).or_default();
            *before += 1;
            (*before <= most).then_some(Entry { serial: *serial, revoked: *at, reason: *reason })
        });
        newest.take(MAX_CRL_ENTRIES).collect()
    }

    /// The entries that [`Self::listed`] omits, unless they had expired when the last CRL was begun.
    pub fn unlisted(&self) -> Vec<(&Serial, &Arc<Revoked>)> {
        if self.by_serial.len() <= MAX_CRL_ENTRIES {
            return Vec::new();
        }
        let listed: BTreeSet<Serial> = self.listed().into_iter().map(|entry| entry.serial).collect();
        let omitted = self.by_serial.iter().filter(|(serial, _)| !listed.contains(*serial));
        omitted.filter(|(_, revoked)| revoked.expires >= self.state.begun).collect()
    }

    /// Removes the entries that a CRL has listed after their expiry, and returns their serial numbers.
    ///
    /// They are retired if `retain_from` is the earliest time to which consensus time could be set back.
    pub fn forget(&mut self, retain_from: Option<Timestamp>, rows: &mut Vec<Row>) -> Vec<Serial> {
        let mut serials = Vec::new();
        while let Some(&(expires, serial)) = self.by_expiry.get_min()
            && expires < self.state.begun
        {
            self.by_expiry.remove(&(expires, serial));
            if let Some(revoked) = self.by_serial.remove(&serial).filter(|_| retain_from.is_some()) {
                rows.push(Row::put(Table::Revoked, retired_key(&serial), codec::encode(&*revoked)));
                self.retired.insert((expires, serial), revoked);
            }
            rows.push(Row::delete(Table::Revoked, serial));
            serials.push(serial);
        }
        while let Some(&((expires, serial), _)) = self.retired.get_min()
            && (Some(expires) < retain_from || self.retired.len() > MAX_CRL_ENTRIES)
        {
            self.retired.remove(&(expires, serial));
            rows.push(Row::delete(Table::Revoked, retired_key(&serial)));
        }
        serials
    }

    /// Makes a new CRL due after consensus time was set back to `now`, and abandons the one that is being signed.
    /// Restores the retired entries that have not expired. Returns the serial numbers of all entries that changed.
    pub fn rewind(&mut self, now: Timestamp, rows: &mut Vec<Row>) -> Vec<Serial> {
        let misdated = self.by_serial.iter().filter(|(_, revoked)| revoked.at > now);
        let mut entries: Vec<_> = misdated.map(|(serial, revoked)| (*serial, Arc::clone(revoked))).collect();
        for ((expires, serial), revoked) in std::mem::take(&mut self.retired) {
            rows.push(Row::delete(Table::Revoked, retired_key(&serial)));
            entries.extend((expires >= now).then_some((serial, revoked)));
        }
        for (serial, revoked) in &entries {
            let revoked = Revoked { at: revoked.at.min(now), ..Revoked::clone(revoked) };
            rows.push(Row::put(Table::Revoked, *serial, codec::encode(&revoked)));
            self.insert(*serial, revoked);
        }
        self.state = State { begun: Timestamp(0), is_stale: self.state.number > 0, waiting: None, ..self.state };
        self.to_be_signed = Arc::default();
        rows.extend([Row::delete(Table::Revoked, TO_BE_SIGNED_ROW), self.state_row()]);
        entries.into_iter().map(|(serial, _)| serial).collect()
    }

    pub fn has_begun(&self) -> bool {
        self.state.begun > Timestamp(0)
    }

    pub fn is_settled(&self) -> bool {
        !self.state.is_stale && self.state.waiting.is_none()
    }

    pub fn awaits(&self, task: TaskId) -> bool {
        self.state.waiting == Some(task)
    }

    /// Takes the signature that the next CRL waits for.
    pub fn signed(&mut self, signature: &[u8], rows: &mut Vec<Row>) {
        self.state.waiting = None;
        let list = assemble(&std::mem::take(&mut self.to_be_signed), signature);
        self.signed = list.as_slice().into();
        rows.extend([Row::put(Table::Revoked, SIGNED_ROW, list), Row::delete(Table::Revoked, TO_BE_SIGNED_ROW)]);
        rows.push(self.state_row());
    }

    /// Deletes everything except the last CRL.
    pub fn close(&mut self, rows: &mut Vec<Row>) {
        rows.extend(self.by_serial.keys().map(|serial| Row::delete(Table::Revoked, *serial)));
        rows.extend(self.retired.keys().map(|(_, serial)| Row::delete(Table::Revoked, retired_key(serial))));
        rows.extend([STATE_ROW, TO_BE_SIGNED_ROW].map(|key| Row::delete(Table::Revoked, key)));
        *self = Self { signed: Arc::clone(&self.signed), ..Self::default() };
    }

    fn state_row(&self) -> Row {
        Row::put(Table::Revoked, STATE_ROW, codec::encode(&self.state))
    }

    /// Reads one row.
    pub fn load(&mut self, key: &[u8], value: &[u8]) -> Option<()> {
        match key {
            STATE_ROW => self.state = codec::decode(value, usize::MAX).ok()?,
            SIGNED_ROW => self.signed = value.into(),
            TO_BE_SIGNED_ROW => self.to_be_signed = value.into(),
            [RETIRED_ROW, serial @ ..] if serial.len() == size_of::<Serial>() => {
                let revoked: Revoked = codec::decode(value, usize::MAX).ok()?;
                self.retired.insert((revoked.expires, serial.try_into().ok()?), Arc::new(revoked));
            }
            serial => self.insert(serial.try_into().ok()?, codec::decode(value, usize::MAX).ok()?),
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn revoke(revocations: &mut List, title: &str, number: u32, rows: &mut Vec<Row>) -> Serial {
        let mut serial = [0x41; 20];
        serial[16..].copy_from_slice(&number.to_be_bytes());
        let expires = Timestamp(u64::from(number));
        let title = Name::parse(title, None).unwrap();
        let revoked = Revoked { title, at: Timestamp(7), reason: Reason::CessationOfOperation, expires };
        revocations.revoke(serial, revoked, rows);
        serial
    }

    /// If a full CRL dropped the entries that expire first, a thief could remove a stolen certificate by revoking many
    /// others.
    #[test]
    fn nobody_pushes_the_certificate_of_another_title_off_a_full_list() {
        let (mut revocations, mut rows) = (List::default(), Vec::new());
        let stolen = revoke(&mut revocations, "alice.example.", 0, &mut rows);
        for number in 1..=MAX_CRL_ENTRIES as u32 + 100 {
            revoke(&mut revocations, &format!("mallory-{}.example.", number % 1000), number, &mut rows);
        }
        let listed = revocations.listed();
        assert!(listed.iter().any(|entry| entry.serial == stolen));
        assert!((MAX_CRL_ENTRIES - 1000..=MAX_CRL_ENTRIES).contains(&listed.len()));
        let mut read = List::default();
        rows.into_iter().for_each(|row| read.load(&row.key, &row.value.unwrap()).unwrap());
        assert_eq!(read.listed(), listed, "as it is read back");

        let mut all = crate::ca::revocations::Revocations::default();
        assert!(all.unlisted().is_empty());
        all.change(0, &mut Vec::new(), |list, _| *list = read);
        let unlisted: BTreeSet<&Serial> = all.unlisted().values().flatten().collect();
        assert_eq!(unlisted.len() + listed.len(), MAX_CRL_ENTRIES + 101, "every omitted entry is reported");
        assert!(listed.iter().all(|entry| !unlisted.contains(&entry.serial)));
    }
}
