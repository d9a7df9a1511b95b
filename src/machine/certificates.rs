//! Certificates that were asked for: what is to be signed, then the certificate, under the operation's position. Each
//! is forgotten when it is no longer valid. Of one that was ordered by ACME it is remembered by which order.

use std::collections::BTreeMap;
use std::sync::Arc;

use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use crate::limits::{
    CERTIFICATE_BACKDATE_S, FEW_CERTIFICATES, MAX_CERTIFICATE_ROW, MAX_CERTIFICATES_FORGOTTEN,
    MAX_CERTIFICATES_OF_NAMES, MAX_CERTIFICATES_PER_TITLE, MAX_CERTIFICATES_WITH_RENEWED,
    MAX_CERTIFICATES_WITH_REVOKED, MAX_WAITING_CERTIFICATES, MAX_WAITING_CERTIFICATES_PER_TITLE,
    NEXT_OF_FEW_CERTIFICATES_MS,
};
use crate::revocations::Revocations;
use torrens_core::codec;
use torrens_core::crypto::digest::Digest;
use torrens_core::rows::{Row, Table, TableRows};
use torrens_core::time::Timestamp;
use torrens_registry::ca;
use torrens_registry::ca::certificate::{begins, names_in, names_of, set_of_names};
use torrens_registry::ca::crl::{self, Serial};
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rules::{WITH_FREE_RENEWALS, WITH_HOURLY_CERTIFICATES, WITH_SHARED_LINE};
pub use torrens_registry::protocol::uses_of;
use torrens_registry::signing::TaskId;
use torrens_zone::name::Name;

/// Behind the thumbprint of an account that the title's owner before let order.
const FORMER: &str = " of a former owner";

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Certificate {
    title: Name,
    /// Agreed time from which on it is not valid.
    expires: Timestamp,
    state: State,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
enum State {
    /// To-be-signed bytes and the task that signs them.
    Waiting { task: TaskId, to_be_signed: Vec<u8> },
    /// DER.
    Issued(Vec<u8>),
}

impl Certificate {
    /// One of this title that is signed, in DER.
    pub fn issued(title: Name, expires: Timestamp, der: Vec<u8>) -> Self {
        Self { title, expires, state: State::Issued(der) }
    }

    /// Asked for at `position`, as it is stored.
    pub fn row(&self, position: u64) -> Row {
        Row::put(Table::Certificate, position.to_be_bytes(), codec::encode(self))
    }

    fn serial(&self) -> Option<Serial> {
        match &self.state {
            State::Waiting { to_be_signed, .. } => crl::serial_in(to_be_signed),
            State::Issued(der) => crl::serial_of(der),
        }
    }

    /// The set of names that it is for.
    fn names(&self) -> Option<Digest> {
        match &self.state {
            State::Waiting { to_be_signed, .. } => names_in(to_be_signed),
            State::Issued(der) => names_of(der),
        }
    }
}

/// All of them, by position; cheap to clone.
#[derive(Clone, Default)]
pub struct Certificates {
    by_position: OrdMap<u64, Arc<Certificate>>,
    waiting: OrdMap<TaskId, u64>,
    by_expiry: OrdSet<(Timestamp, u64)>,
    /// By title, end and position: the set of names.
    of_title: OrdMap<(Name, Timestamp, u64), Option<Digest>>,
    by_serial: OrdMap<Serial, u64>,
    /// Position by digest of the order; by position the order, and the account that finalized it.
    of_order: OrdMap<Digest, u64>,
    order_of: OrdMap<u64, (Digest, Arc<str>)>,
    /// Positions by the account that finalized the order.
    of_account: OrdSet<(Arc<str>, u64)>,
}

impl Certificates {
    /// The certificate that the operation at `position` asked for, in DER, once it is signed.
    pub fn issued(&self, position: u64) -> Option<&[u8]> {
        match &self.by_position.get(&position)?.state {
            State::Issued(der) => Some(der),
            State::Waiting { .. } => None,
        }
    }

    /// What a title has under way or valid: the positions, each with the time it expires and whether it is signed.
    pub fn of_title(&self, title: &Name) -> impl Iterator<Item = (u64, Timestamp, bool)> {
        let own = self.of_title.range((title.clone(), Timestamp(0), 0)..).map(|(key, _)| key);
        let own = own.take_while(move |(of, ..)| of == title);
        own.map(|(_, expires, position)| (*position, *expires, self.issued(*position).is_some()))
    }

    /// The serial numbers of these, each with the time it expires.
    pub(super) fn serials_of(&self, title: &Name) -> Vec<(Serial, Timestamp)> {
        let serial = |(position, expires, _)| Some((self.by_position.get(&position)?.serial()?, expires));
        self.of_title(title).filter_map(serial).collect()
    }

    /// The certificate with this serial number, while it is valid: its position, title and end.
    pub fn find(&self, serial: &Serial) -> Option<(u64, &Name, Timestamp)> {
        let position = *self.by_serial.get(serial)?;
        self.by_position.get(&position).map(|found| (position, &found.title, found.expires))
    }

    /// The serial number of the certificate at `position`.
    pub fn serial(&self, position: u64) -> Option<Serial> {
        self.by_position.get(&position)?.serial()
    }

    /// The position at which this order was finalized, if it was.
    pub fn of_order(&self, order: &Digest) -> Option<u64> {
        self.of_order.get(order).copied()
    }

    /// Thumbprint of the ACME account that ordered the certificate at `position`, if its title's owner did not.
    pub fn account(&self, position: u64) -> Option<&str> {
        self.order_of.get(&position).map(|(_, account)| &**account)
    }

    /// Remembers that the certificate at `position` is this order's, and which account finalized it.
    pub(super) fn note_order(&mut self, order: Digest, account: String, position: u64) -> Row {
        let row = Row::put(Table::Certificate, order.0, codec::encode(&(position, &account)));
        self.place_order(order, account, position);
        row
    }

    fn place_order(&mut self, order: Digest, account: String, position: u64) {
        let account: Arc<str> = account.into();
        self.of_order.insert(order, position);
        self.of_account.insert((Arc::clone(&account), position));
        if let Some((_, before)) = self.order_of.insert(position, (order, Arc::clone(&account)))
            && before != account
        {
            self.of_account.remove(&(before, position));
        }
    }

    /// The positions of certificates that this account ordered, the newest first.
    fn ordered_by(&self, account: &str) -> impl Iterator<Item = u64> {
        let account: Arc<str> = account.into();
        let own = self.of_account.range((Arc::clone(&account), 0)..=(account, u64::MAX));
        own.rev().map(|(_, position)| *position)
    }

    /// Whether this account ordered any that is not forgotten.
    pub(super) fn has_ordered(&self, account: &str) -> bool {
        self.ordered_by(account).next().is_some()
    }

    /// The title of the newest valid certificate that this account ordered. A transfer revokes them.
    pub(super) fn title_of_account(&self, account: &str, revocations: &Revocations) -> Option<&Name> {
        let mut ordered = self.ordered_by(account).take(MAX_CERTIFICATES_WITH_REVOKED);
        let position = ordered.find(|position| self.is_good(*position, revocations))?;
        self.by_position.get(&position).map(|certificate| &certificate.title)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_position.is_empty()
    }

    /// Certificates that are issued and valid.
    pub fn count(&self) -> usize {
        self.by_position.len() - self.waiting.len()
    }

    /// Whether one more of this title may wait. A signature takes the replicas tens of milliseconds: without a bound,
    /// whoever registers many titles would have all others wait for theirs. Half of the places are for titles of which
    /// none waits: whoever has three dozen would otherwise take all of them again and again.
    pub(super) fn check_room(&self, title: &Name, rules: u16) -> Result<(), Refusal> {
        let (all, own) = (self.waiting.len(), self.waiting_of(title));
        let is_shared = rules >= WITH_SHARED_LINE && own > 0;
        if all >= MAX_WAITING_CERTIFICATES || is_shared && all >= MAX_WAITING_CERTIFICATES / 2 {
            return Err(Refusal::CertificatesWait);
        }
        if own >= MAX_WAITING_CERTIFICATES_PER_TITLE {
            return Err(Refusal::CertificatesOfTitleWait { title: title.clone() });
        }
        Ok(())
    }

    /// How many of this title wait.
    pub(super) fn waiting_of(&self, title: &Name) -> usize {
        let of_title = |position: &&u64| self.by_position.get(*position).is_some_and(|other| other.title == *title);
        self.waiting.values().filter(of_title).count()
    }

    /// Whether a title may have one more at `now`, for these names. A renewal takes the place of what it renews, by
    /// later rules; there is a bound on all of them, too.
    pub(super) fn check(
        &self,
        (title, names): (&Name, &[Name]),
        now: Timestamp,
        revocations: &Revocations,
        rules: u16,
    ) -> Result<(), Refusal> {
        let has_free_renewals = rules >= WITH_FREE_RENEWALS;
        let most = if has_free_renewals { MAX_CERTIFICATES_WITH_RENEWED } else { MAX_CERTIFICATES_WITH_REVOKED };
        let live = self.of_title.range((title.clone(), now, u64::MAX)..).take_while(|((of, ..), _)| of == title);
        let live: Vec<_> =
            live.take(most).map(|((_, expires, position), names)| (*expires, *position, names)).collect();
        let good = live.iter().filter(|(_, position, _)| self.is_good(*position, revocations));
        let until = if live.len() >= most || !has_free_renewals {
            let is_full = live.len() >= most || good.count() >= MAX_CERTIFICATES_PER_TITLE;
            live.first().map(|(expires, ..)| *expires).filter(|_| is_full)
        } else {
            let hosts: Vec<String> = names.iter().map(Name::to_host).collect();
            let own = Some(set_of_names(hosts.iter().map(String::as_str)));
            let of_own: Vec<_> = live.iter().filter(|(_, _, names)| **names == own).map(|(end, ..)| *end).collect();
            // Of each set of names the end of the last one.
            let ends: BTreeMap<_, _> = good.map(|(expires, _, names)| (**names, *expires)).collect();
            let is_full = ends.len() >= MAX_CERTIFICATES_PER_TITLE && !ends.contains_key(&own);
            let next_of_own = of_own.first().copied().filter(|_| of_own.len() >= MAX_CERTIFICATES_OF_NAMES);
            next_of_own.or(ends.values().min().copied().filter(|_| is_full))
        };
        let until = until.map(|until| match rules >= WITH_HOURLY_CERTIFICATES {
            true => self.next_of_few(title, now, revocations).map_or(until, |next| next.min(until)),
            false => until,
        });
        match until.filter(|until| *until > now) {
            Some(until) => Err(Refusal::TooManyCertificates { title: title.clone(), until }),
            None => Ok(()),
        }
    }

    /// When a title that has few certificates may have one more, however many were revoked: an hour after the last.
    /// Whoever sold it may have had hundreds, and they all went with it.
    fn next_of_few(&self, title: &Name, now: Timestamp, revocations: &Revocations) -> Option<Timestamp> {
        let live = self.of_title(title).filter(|(_, expires, _)| *expires > now).map(|(position, ..)| position);
        let live: Vec<u64> = live.collect();
        let is_good = |position: &&u64| self.is_good(**position, revocations);
        let has_few = live.iter().filter(is_good).take(FEW_CERTIFICATES).count() < FEW_CERTIFICATES;
        let begins = begins(self.issued(*live.iter().max()?)?)?;
        let wait = CERTIFICATE_BACKDATE_S * 1000 + NEXT_OF_FEW_CERTIFICATES_MS;
        has_few.then(|| Timestamp(begins.0.saturating_add(wait)))
    }

    fn is_good(&self, position: u64, revocations: &Revocations) -> bool {
        self.serial(position).is_none_or(|serial| revocations.get(&serial).is_none())
    }

    /// What ACME accounts ordered for a title is the owner's alone now: they have no say in it any more.
    pub(super) fn pass_on(&mut self, title: &Name) -> Vec<Row> {
        let positions: Vec<u64> = self.of_title(title).map(|(position, ..)| position).collect();
        let pass_on = |position| {
            let (order, account) = self.order_of.get(&position).cloned()?;
            let before = format!("{}{FORMER}", account.trim_end_matches(FORMER));
            Some(self.note_order(order, before, position))
        };
        positions.into_iter().filter_map(pass_on).collect()
    }

    /// A certificate for `title`, which is valid until `expires`, waits for its signature.
    pub(super) fn wait(
        &mut self,
        position: u64,
        title: Name,
        expires: Timestamp,
        task: TaskId,
        to_be_signed: Vec<u8>,
    ) -> Row {
        self.put(position, Certificate { title, expires, state: State::Waiting { task, to_be_signed } })
    }

    /// Takes the signature of `task`, if a certificate waits for it.
    pub(super) fn signed(&mut self, task: TaskId, signature: &[u8]) -> Option<Row> {
        let position = self.waiting.remove(&task)?;
        let certificate = Certificate::clone(self.by_position.get(&position)?);
        let State::Waiting { to_be_signed, .. } = certificate.state else { return None };
        let signature = signature.try_into().expect("the scheme's signatures have the modulus' length");
        let der = ca::certificate::assemble(&to_be_signed, signature);
        Some(self.put(position, Certificate::issued(certificate.title, certificate.expires, der)))
    }

    /// Forgets those that are not valid any more at `now`, the first of them first, and at most so many at a time that
    /// a commit takes no longer for it.
    pub(super) fn expire(&mut self, now: Timestamp) -> Vec<Row> {
        let mut rows = Vec::new();
        while rows.len() < MAX_CERTIFICATES_FORGOTTEN
            && let Some(&(expires, position)) = self.by_expiry.get_min()
            && expires <= now
        {
            self.by_expiry.remove(&(expires, position));
            if let Some(certificate) = self.by_position.remove(&position) {
                self.of_title.remove(&(certificate.title.clone(), expires, position));
                if let Some(serial) = certificate.serial() {
                    self.by_serial.remove(&serial);
                }
                if let State::Waiting { task, .. } = &certificate.state {
                    self.waiting.remove(task);
                }
            }
            rows.push(Row::delete(Table::Certificate, position.to_be_bytes()));
            if let Some((order, account)) = self.order_of.remove(&position) {
                self.of_order.remove(&order);
                self.of_account.remove(&(account, position));
                rows.push(Row::delete(Table::Certificate, order.0));
            }
        }
        rows
    }

    fn put(&mut self, position: u64, certificate: Certificate) -> Row {
        let row = certificate.row(position);
        self.insert(position, certificate);
        row
    }

    fn insert(&mut self, position: u64, certificate: Certificate) {
        if let State::Waiting { task, .. } = certificate.state {
            self.waiting.insert(task, position);
        }
        self.by_expiry.insert((certificate.expires, position));
        self.of_title.insert((certificate.title.clone(), certificate.expires, position), certificate.names());
        if let Some(serial) = certificate.serial() {
            self.by_serial.insert(serial, position);
        }
        self.by_position.insert(position, Arc::new(certificate));
    }

    pub(super) fn load(rows: &TableRows) -> Option<Self> {
        let mut certificates = Self::default();
        for (key, value) in rows {
            if let Ok(order) = key.as_slice().try_into().map(Digest) {
                let (position, account) = codec::decode::<(u64, String)>(value, MAX_CERTIFICATE_ROW).ok()?;
                certificates.place_order(order, account, position);
                continue;
            }
            let position = u64::from_be_bytes(key.as_slice().try_into().ok()?);
            certificates.insert(position, codec::decode(value, MAX_CERTIFICATE_ROW).ok()?);
        }
        Some(certificates)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::revocations::Revoked;
    use torrens_registry::ca::crl::Reason;
    use torrens_registry::ca::testing::{self, issued_for};
    use torrens_registry::directory::rules::NEWEST;

    /// 1,200 requests for as many free titles held up the updates of all others for 23 seconds.
    #[test]
    fn so_many_certificates_wait_whoever_asks_for_them() {
        let mut certificates = Certificates::default();
        let title = |at: usize| Name::parse(&format!("title-{at}.example."), None).unwrap();
        for at in 0..MAX_WAITING_CERTIFICATES {
            assert_eq!(certificates.check_room(&title(at), NEWEST), Ok(()));
            let _ = certificates.wait(at as u64, title(at), Timestamp(0), TaskId(at as u64), vec![0x30, 0]);
        }
        assert_eq!(certificates.check_room(&title(0), NEWEST), Err(Refusal::CertificatesWait));
        assert!(certificates.signed(TaskId(7), &[1; 256]).is_some());
        assert_eq!(certificates.check_room(&title(7), NEWEST), Ok(()));
    }

    /// Thirty-six free titles kept everybody else's certificates from being signed.
    #[test]
    fn half_of_the_places_are_for_titles_of_which_none_waits() {
        let mut certificates = Certificates::default();
        let title = |at: usize| Name::parse(&format!("title-{at}.example."), None).unwrap();
        let mut position = 0;
        for rules in [WITH_SHARED_LINE, WITH_SHARED_LINE - 1] {
            for at in (0..36).cycle().take(36 * MAX_WAITING_CERTIFICATES_PER_TITLE) {
                if certificates.check_room(&title(at), rules).is_ok() {
                    let _ = certificates.wait(position, title(at), Timestamp(0), TaskId(position), vec![0x30, 0]);
                    position += 1;
                }
            }
            let honest = certificates.check_room(&title(99), rules);
            assert_eq!(honest.is_ok(), rules >= WITH_SHARED_LINE, "{position} wait");
        }
    }

    #[test]
    fn a_title_has_so_many_under_way_and_may_ask_again_when_one_is_signed() {
        let mut certificates = Certificates::default();
        let [alice, bob] = ["alice.example.", "bob.example."].map(|name| Name::parse(name, None).unwrap());
        for at in 0..MAX_WAITING_CERTIFICATES_PER_TITLE as u64 {
            assert_eq!(certificates.check_room(&alice, NEWEST), Ok(()));
            let _ = certificates.wait(at, alice.clone(), Timestamp(0), TaskId(at), vec![0x30, 0]);
        }
        assert_eq!(
            certificates.check_room(&alice, NEWEST),
            Err(Refusal::CertificatesOfTitleWait { title: alice.clone() })
        );
        assert_eq!(certificates.check_room(&bob, NEWEST), Ok(()));
        assert!(certificates.signed(TaskId(0), &[1; 256]).is_some());
        assert_eq!(certificates.check_room(&alice, NEWEST), Ok(()));
    }

    const DAY: u64 = 24 * 3_600_000;
    const VALID: u64 = 6 * DAY;

    fn name(text: &str) -> Name {
        Name::parse(text, None).unwrap()
    }

    fn ask(certificates: &mut Certificates, position: u64, title: &str, now: u64) -> Result<Row, Refusal> {
        let rules = WITH_FREE_RENEWALS - 1;
        certificates.check((&name(title), &[]), Timestamp(now), &Revocations::default(), rules)?;
        Ok(certificates.wait(position, name(title), Timestamp(now + VALID), TaskId(position), vec![7; 100]))
    }

    #[test]
    fn a_title_has_so_many_valid_certificates_and_is_told_when_it_may_have_the_next() {
        let mut certificates = Certificates::default();
        let most = MAX_CERTIFICATES_PER_TITLE as u64;
        for at in 0..most {
            ask(&mut certificates, at, "a.", DAY + at).unwrap();
        }
        let until = Timestamp(DAY + VALID);
        let refusal = Refusal::TooManyCertificates { title: name("a."), until };
        assert_eq!(ask(&mut certificates, most, "a.", 2 * DAY), Err(refusal));
        ask(&mut certificates, most, "b.", 2 * DAY).unwrap();
        ask(&mut certificates, most + 1, "a.", until.0).expect("the first is not valid any more, though not forgotten");
    }

    /// `certbot renew` issues twice a day, since none holds for thirty: the sixth host of a name got none.
    #[test]
    fn a_renewal_takes_the_place_of_what_it_renews_up_to_a_bound_on_all() {
        let (mut certificates, title) = (Certificates::default(), name("alice.names.example."));
        let issued = |names: &[Name]| issued_for(&title, names, None).unwrap().into_tbs();
        let mut ask = |names: &[Name], to_be_signed: &[u8], position: u64| {
            let now = Timestamp(DAY + position);
            certificates.check((&title, names), now, &Revocations::default(), WITH_FREE_RENEWALS)?;
            let expires = Timestamp(now.0 + VALID);
            let _ = certificates.wait(position, title.clone(), expires, TaskId(position), to_be_signed.to_vec());
            Ok(())
        };
        let full = |position: u64| {
            Err(Refusal::TooManyCertificates { title: title.clone(), until: Timestamp(DAY + VALID + position) })
        };
        let most = MAX_CERTIFICATES_PER_TITLE as u64;
        let hosts = |at: u64| ["a", "b"].map(|label| name(&format!("{label}{at}.alice.names.example.")));
        for at in 0..most {
            assert_eq!(ask(&hosts(at), &issued(&hosts(at)), at), Ok(()));
        }
        assert_eq!(ask(&hosts(most), &[], most), full(0));
        let all = MAX_CERTIFICATES_WITH_RENEWED as u64;
        let renewed: Vec<_> = (0..most)
            .map(|at| {
                let [first, second] = hosts(at);
                let swapped = [second, first];
                (issued(&swapped), swapped)
            })
            .collect();
        for at in most..all {
            let (to_be_signed, names) = &renewed[(at % most) as usize];
            assert_eq!(ask(names, to_be_signed, at), Ok(()), "{at}");
            let (to_be_signed, first) = &renewed[0];
            if at == all - most {
                assert_eq!(ask(first, to_be_signed, at), full(0), "as often as one set of names is renewed");
            }
        }
        assert_eq!(ask(&renewed[1].1, &[], all), full(0));
        assert_eq!(ask(&hosts(most), &[], VALID), full(all - most), "the last of the first set ends next");
    }

    /// Whoever sold a title could have its buyer wait for a certificate until his own had ended: up to 47 days.
    #[test]
    fn who_has_few_certificates_gets_one_each_hour_however_many_were_revoked() {
        const HOUR: u64 = 3_600_000;
        let (title, names) = (name("alice.names.example."), [name("alice.names.example.")]);
        let (mut certificates, mut revocations) = (Certificates::default(), Revocations::default());
        let asked = testing::NOW;
        let issue = |certificates: &mut Certificates, position: u64| {
            let to_be_signed = issued_for(&title, &names, None).unwrap().into_tbs();
            let expires = Timestamp(asked.0 + VALID);
            let _ = certificates.wait(position, title.clone(), expires, TaskId(position), to_be_signed);
            certificates.signed(TaskId(position), &[1; 256]).unwrap();
        };
        let check = |certificates: &Certificates, revocations: &Revocations, now: u64, rules: u16| {
            certificates.check((&title, &names), Timestamp(asked.0 + now), revocations, rules)
        };
        let full =
            |until: u64| Err(Refusal::TooManyCertificates { title: title.clone(), until: Timestamp(asked.0 + until) });
        for position in 0..MAX_CERTIFICATES_OF_NAMES as u64 {
            issue(&mut certificates, position);
        }
        let rules = WITH_HOURLY_CERTIFICATES;
        assert_eq!(check(&certificates, &revocations, HOUR, rules), full(VALID), "none was revoked");
        for (serial, expires) in certificates.serials_of(&title) {
            let revoked = Revoked { title: title.clone(), at: asked, reason: Reason::CessationOfOperation, expires };
            revocations.revoke(serial, revoked, &mut Vec::new());
        }
        assert_eq!(check(&certificates, &revocations, HOUR - 1, rules), full(HOUR));
        assert_eq!(check(&certificates, &revocations, HOUR, rules), Ok(()));
        assert_eq!(check(&certificates, &revocations, HOUR, rules - 1), full(VALID));
    }

    #[test]
    fn what_is_not_valid_is_forgotten_some_at_a_time() {
        let mut certificates = Certificates::default();
        let many = MAX_CERTIFICATES_FORGOTTEN as u64 + 3;
        let rows = (0..many).map(|at| ask(&mut certificates, at, &format!("n{at}."), DAY).unwrap());
        let rows: TableRows = rows.map(|row| (row.key, row.value.unwrap())).collect();
        certificates.signed(TaskId(0), &[1; 256]).unwrap();
        assert!(certificates.issued(0).is_some());
        let mut certificates = Certificates::load(&rows).unwrap();
        assert_eq!(certificates.expire(Timestamp(DAY + VALID - 1)), []);
        assert_eq!(certificates.expire(Timestamp(DAY + VALID)).len(), MAX_CERTIFICATES_FORGOTTEN);
        assert_eq!(certificates.expire(Timestamp(DAY + VALID)).len(), 3);
        assert!(certificates.by_position.is_empty() && certificates.waiting.is_empty());
        assert!(certificates.by_expiry.is_empty() && certificates.of_title.is_empty());
        assert_eq!(certificates.signed(TaskId(1), &[1; 256]), None, "a signature that comes too late");
    }
}
