//! Tests of the limits in old and current protocol versions, and of the signing queue.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use super::quota::Limit;
use super::*;
use crate::ca::revocations::Revoked;
use crate::limits::*;
use torrens_registry::ca::crl::Reason;
use torrens_registry::ca::testing::{self, issued_for};
use torrens_registry::directory::quota::Quota;
use torrens_registry::directory::refusal::Refusal;
use torrens_registry::directory::rules::{
    WITH_CERTIFICATE_POOLS, WITH_FREE_RENEWALS, WITH_HOURLY_CERTIFICATES, WITH_QUOTAS, WITH_SHARED_LINE,
};

/// Without this limit, requests for many free titles delay the updates of all other titles.
#[test]
fn the_fixed_queue_is_bounded_across_all_titles() {
    let mut certificates = Certificates::default();
    let title = |at: usize| Name::parse(&format!("title-{at}.example."), None).unwrap();
    for at in 0..MAX_WAITING_CERTIFICATES {
        assert_eq!(certificates.check_fixed_queue(&title(at), WITH_SHARED_LINE), Ok(()));
        let _ = certificates.wait(at as u64, title(at), Timestamp(0), TaskId(at as u64), vec![0x30, 0]);
    }
    assert_eq!(certificates.check_fixed_queue(&title(0), WITH_SHARED_LINE), Err(Refusal::CertificatesWait));
    assert!(certificates.signed(TaskId(7), &[1; 256]).is_some());
    assert_eq!(certificates.check_fixed_queue(&title(7), WITH_SHARED_LINE), Ok(()));
}

/// Otherwise an attacker with a few dozen free titles could keep all other certificates from being signed.
#[test]
fn half_of_the_fixed_queue_is_reserved_for_titles_with_nothing_in_it() {
    let mut certificates = Certificates::default();
    let title = |at: usize| Name::parse(&format!("title-{at}.example."), None).unwrap();
    let mut position = 0;
    for rules in [WITH_SHARED_LINE, WITH_SHARED_LINE - 1] {
        for at in (0..36).cycle().take(36 * MAX_WAITING_CERTIFICATES_PER_TITLE) {
            if certificates.check_fixed_queue(&title(at), rules).is_ok() {
                let _ = certificates.wait(position, title(at), Timestamp(0), TaskId(position), vec![0x30, 0]);
                position += 1;
            }
        }
        let honest = certificates.check_fixed_queue(&title(99), rules);
        assert_eq!(honest.is_ok(), rules >= WITH_SHARED_LINE, "{position} wait");
    }
}

#[test]
fn a_title_regains_a_queue_slot_when_its_certificate_is_signed() {
    let mut certificates = Certificates::default();
    let [alice, bob] = ["alice.example.", "bob.example."].map(|name| Name::parse(name, None).unwrap());
    for at in 0..MAX_WAITING_CERTIFICATES_PER_TITLE as u64 {
        assert_eq!(certificates.check_fixed_queue(&alice, WITH_SHARED_LINE), Ok(()));
        let _ = certificates.wait(at, alice.clone(), Timestamp(0), TaskId(at), vec![0x30, 0]);
    }
    assert_eq!(
        certificates.check_fixed_queue(&alice, WITH_SHARED_LINE),
        Err(Refusal::CertificatesOfTitleWait { title: alice.clone() })
    );
    assert_eq!(certificates.check_fixed_queue(&bob, WITH_SHARED_LINE), Ok(()));
    assert!(certificates.signed(TaskId(0), &[1; 256]).is_some());
    assert_eq!(certificates.check_fixed_queue(&alice, WITH_SHARED_LINE), Ok(()));
}

const DAY: u64 = 24 * 3_600_000;
const VALID: u64 = 6 * DAY;

fn name(text: &str) -> Name {
    Name::parse(text, None).unwrap()
}

fn ask(certificates: &mut Certificates, position: u64, title: &str, now: u64) -> Result<Row, Refusal> {
    let rules = WITH_FREE_RENEWALS - 1;
    certificates.check_fixed_limits((&name(title), &[]), Timestamp(now), &Revocations::default(), rules)?;
    Ok(certificates.wait(position, name(title), Timestamp(now + VALID), TaskId(position), vec![7; 100]))
}

#[test]
fn a_title_at_its_limit_is_refused_until_its_first_certificate_expires() {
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

/// `certbot renew` renews twice a day, because no certificate is valid for 30 days. That must not use up the title's
/// limit.
#[test]
fn renewals_count_only_against_the_limit_on_stored_certificates() {
    let (mut certificates, title) = (Certificates::default(), name("alice.names.example."));
    let issued = |names: &[Name]| issued_for(&title, names, None).unwrap().into_tbs();
    let mut ask = |names: &[Name], to_be_signed: &[u8], position: u64| {
        let now = Timestamp(DAY + position);
        certificates.check_fixed_limits((&title, names), now, &Revocations::default(), WITH_FREE_RENEWALS)?;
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

/// A seller's revoked certificates must not block the buyer until they expire, which can take 47 days.
#[test]
fn a_title_with_few_unrevoked_certificates_gets_one_per_hour() {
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
        certificates.check_fixed_limits((&title, &names), Timestamp(asked.0 + now), revocations, rules)
    };
    let full =
        |until: u64| Err(Refusal::TooManyCertificates { title: title.clone(), until: Timestamp(asked.0 + until) });
    for position in 0..MAX_CERTIFICATES_OF_NAMES as u64 {
        issue(&mut certificates, position);
    }
    let rules = WITH_HOURLY_CERTIFICATES;
    assert_eq!(check(&certificates, &revocations, HOUR, rules), full(VALID), "none was revoked");
    for serial in certificates.serials_of(&title) {
        let (.., expires) = certificates.find(&serial).unwrap();
        let revoked = Revoked { title: title.clone(), at: asked, reason: Reason::CessationOfOperation, expires };
        revocations.revoke(0, serial, revoked, &mut Vec::new());
    }
    assert_eq!(check(&certificates, &revocations, HOUR - 1, rules), full(HOUR));
    assert_eq!(check(&certificates, &revocations, HOUR, rules), Ok(()));
    assert_eq!(check(&certificates, &revocations, HOUR, rules - 1), full(VALID));
}

#[test]
fn expired_certificates_are_deleted_in_bounded_steps() {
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

/// Certificates, revocations and their rows, as the machine keeps them in protocol version 15.
#[derive(Default)]
struct Fleet {
    certificates: Certificates,
    revocations: Revocations,
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
    next: u64,
}

const ALICE: &str = "alice.names.example.";

/// A name under [`ALICE`]. All have the same length.
fn host_name(host: &str) -> Name {
    name(&format!("{host:x>7}.{ALICE}"))
}

impl Fleet {
    fn write(&mut self, rows: impl IntoIterator<Item = Row>) {
        for Row { key, value, .. } in rows {
            match value {
                Some(value) => self.rows.insert(key, value),
                None => self.rows.remove(&key),
            };
        }
    }

    fn reloaded(&self) -> Certificates {
        let mut loaded = Certificates::load(&self.rows.clone().into_iter().collect()).unwrap();
        loaded.load_revocations(&self.revocations);
        loaded
    }

    fn check(&self, host: &str, quota: u32, elapsed: u64) -> Result<(), (Limit, u64)> {
        self.check_under(WITH_QUOTAS, host, quota, elapsed)
    }

    fn check_under(&self, rules: u16, host: &str, quota: u32, elapsed: u64) -> Result<(), (Limit, u64)> {
        let (title, names) = (name(ALICE), [host_name(host)]);
        let quota = Quota::new(512, quota).unwrap();
        match self.certificates.check_quota(&title, &names, quota, Timestamp(testing::NOW.0 + elapsed), rules) {
            Err(Refusal::TooManyCertificates { until, .. }) => {
                Err((self.certificates.limit_reached(&title, &names, quota, rules), until.0 - testing::NOW.0))
            }
            other => other.map_err(|refusal| panic!("{refusal}")),
        }
    }

    fn enqueue(&mut self, title: &str, to_be_signed: Vec<u8>) -> u64 {
        self.next += 1;
        let row = self.certificates.enqueue(self.next, name(title), Timestamp(testing::NOW.0 + VALID), to_be_signed);
        self.write([row]);
        self.next
    }

    /// Starts the signing tasks that fit, and completes the oldest. Returns its certificate's position.
    fn sign_one(&mut self) -> Option<u64> {
        let next = &mut self.next;
        let rows = self.certificates.start_signing(
            |_| Algorithm::Rsa,
            |_, _| {
                *next += 1;
                TaskId(*next)
            },
        );
        self.write(rows);
        let &(task, position) = self.certificates.waiting.get_min()?;
        let row = self.certificates.signed(task, &[1; 256]);
        self.write(row);
        Some(position)
    }

    /// Building and linting a certificate is slow in a debug build, so this edits the serial number and name of one.
    fn issue(&mut self, host: &str) -> u64 {
        static TEMPLATE: LazyLock<Vec<u8>> =
            LazyLock::new(|| issued_for(&name(ALICE), &[host_name("")], None).unwrap().into_tbs());
        let mut to_be_signed = TEMPLATE.clone();
        let mut replace = |old: &[u8], new: &[u8]| {
            for at in (0..TEMPLATE.len()).filter(|at| TEMPLATE[*at] == old[0] && TEMPLATE[*at..].starts_with(old)) {
                to_be_signed[at..at + new.len()].copy_from_slice(new);
            }
        };
        replace(host_name("").to_host().as_bytes(), host_name(host).to_host().as_bytes());
        replace(&crl::serial_in(&TEMPLATE).unwrap(), &(self.next | 1 << 62).to_be_bytes());
        self.enqueue(ALICE, to_be_signed);
        self.sign_one().unwrap()
    }

    fn revoke(&mut self, position: u64) {
        let serial = self.certificates.serial(position).unwrap();
        let revoked =
            Revoked { title: name(ALICE), at: testing::NOW, reason: Reason::Superseded, expires: Timestamp(0) };
        self.revocations.revoke(0, serial, revoked, &mut Vec::new());
        self.certificates.set_revoked(&serial, true);
    }
}

#[test]
fn the_quota_counts_name_sets_with_an_unrevoked_certificate() {
    let mut fleet = Fleet::default();
    let first: Vec<u64> = (0..65).map(|host| fleet.issue(&format!("h{host}"))).collect();
    assert_eq!((fleet.check("new", 65, 0), fleet.check("new", 66, 0)), (Err((Limit::NameSets, VALID)), Ok(())));
    assert_eq!(fleet.check("h0", 64, 0), Ok(()), "a renewal does not count, even above a lowered quota");
    let renewed = fleet.issue("h0");
    fleet.revoke(first[0]);
    assert_eq!(fleet.check("new", 65, 0), Err((Limit::NameSets, VALID)));
    fleet.revoke(renewed);
    assert_eq!(fleet.check("new", 65, 0), Ok(()));
    assert_eq!(fleet.reloaded().usage, fleet.certificates.usage);
    let rows = fleet.certificates.expire(Timestamp(testing::NOW.0 + VALID));
    fleet.write(rows);
    assert!(fleet.rows.is_empty() && fleet.certificates.usage == Usage::default());
}

#[test]
fn revoked_certificates_limit_their_names_to_one_per_hour() {
    const HOUR: u64 = 3_600_000;
    let mut fleet = Fleet::default();
    for host in 0..FEW_CERTIFICATES {
        fleet.issue(&format!("h{host}"));
    }
    let positions: Vec<u64> = (0..MAX_CERTIFICATES_OF_NAMES).map(|_| fleet.issue("www")).collect();
    assert_eq!((fleet.check("www", 64, HOUR), fleet.check("h0", 64, 0)), (Err((Limit::SameNames, VALID)), Ok(())));
    positions.into_iter().for_each(|position| fleet.revoke(position));
    assert_eq!(
        (fleet.check("www", 64, HOUR - 1), fleet.check("www", 64, HOUR)),
        (Err((Limit::SameNames, HOUR)), Ok(()))
    );
}

/// A server that renews at half of the lifetime briefly has three unexpired certificates.
#[test]
fn a_pool_of_1000_renews_twice_in_the_default_quota_and_cannot_block_other_hosts() {
    let mut fleet = Fleet::default();
    let check = |fleet: &Fleet, host, quota| fleet.check_under(WITH_CERTIFICATE_POOLS, host, quota, 0);
    for number in 0..3 * 1000 {
        assert_eq!(check(&fleet, "www", OPEN_ZONE_CERTIFICATES), Ok(()), "{number}");
        fleet.issue("www");
    }
    assert_eq!(check(&fleet, "www", OPEN_ZONE_CERTIFICATES), Err((Limit::SameNames, VALID)));
    assert_eq!(check(&fleet, "www", OPEN_ZONE_CERTIFICATES + 1), Ok(()));
    for (host, share) in [("a", 429), ("b", 61), ("c", 16), ("d", 16), ("e", 16)] {
        for number in 0..share {
            assert_eq!(check(&fleet, host, OPEN_ZONE_CERTIFICATES), Ok(()), "{number} of {host}");
            fleet.issue(host);
        }
        assert_eq!(check(&fleet, host, OPEN_ZONE_CERTIFICATES), Err((Limit::SameNames, VALID)), "{host}");
    }
    assert_eq!(check(&fleet, "mail", OPEN_ZONE_CERTIFICATES), Ok(()));
}

#[test]
fn stored_certificates_are_bounded_even_if_all_are_revoked() {
    let mut fleet = Fleet::default();
    for host in 0..64 * MAX_CERTIFICATES_OF_NAMES {
        let position = fleet.issue(&format!("h{host}"));
        fleet.revoke(position);
    }
    assert_eq!((fleet.check("new", 64, 0), fleet.check("new", 257, 0)), (Err((Limit::Stored, 3_600_000)), Ok(())));
    assert_eq!(fleet.check("new", 64, 3_600_000), Ok(()));
}

#[test]
fn the_queue_alternates_between_titles_and_survives_a_restart() {
    let mut fleet = Fleet::default();
    let large: Vec<u64> = (0..1000).map(|_| fleet.enqueue("large.", vec![0x30, 0])).collect();
    assert_eq!(fleet.sign_one(), Some(large[0]));
    let small = [(); 2].map(|()| fleet.enqueue("small.", vec![0x30, 0]));
    let mut restarted = Fleet { certificates: fleet.reloaded(), next: fleet.next, ..Fleet::default() };
    let order: Vec<u64> = std::iter::from_fn(|| fleet.sign_one()).collect();
    let at = MAX_SIGNING_PER_TITLE;
    assert_eq!(order[at - 1..at + 5], [large[at], large[at + 1], small[0], large[at + 2], small[1], large[at + 3]]);
    assert_eq!((order.len(), fleet.certificates.count()), (1001, 1002));
    assert_eq!(std::iter::from_fn(|| restarted.sign_one()).collect::<Vec<_>>(), order);
}

#[test]
fn half_of_the_queue_is_reserved_for_titles_with_few_queued() {
    let mut fleet = Fleet::default();
    for _ in 0..FEW_QUEUED_CERTIFICATES {
        fleet.enqueue("large.", vec![0x30, 0]);
    }
    let check = |title: &str, quota, ahead| fleet.certificates.check_queue(&name(title), quota, ahead);
    assert_eq!(check("large.", Quota::MINIMUM, 0), Err(Refusal::CertificatesOfTitleWait { title: name("large.") }));
    let (quota, free) = (Quota::new(512, 100_000).unwrap(), MAX_QUEUED_CERTIFICATES / 2 - FEW_QUEUED_CERTIFICATES);
    assert_eq!(
        (check("large.", quota, free - 1), check("large.", quota, free)),
        (Ok(()), Err(Refusal::CertificatesWait))
    );
    for position in 0..free as u64 {
        fleet.certificates.queue.insert(&name("other."), position, position);
    }
    assert_eq!(fleet.certificates.check_queue(&name("small."), quota, FEW_QUEUED_CERTIFICATES - 1), Ok(()));
}

#[test]
fn a_replica_admits_only_the_orders_that_will_all_be_accepted() {
    let mut fleet = Fleet::default();
    fleet.issue("www");
    let pending = |host: &str, number: usize| {
        let order = torrens_registry::ca::acme::request::tests::order(
            &[&host_name(host).to_string()],
            Timestamp(number as u64),
        );
        fleet.certificates.pending_order(&name(ALICE), &order)
    };
    let admitted_under = |rules, orders: Vec<PendingOrder>| {
        let mut ahead = Vec::new();
        for order in &orders {
            if fleet.certificates.fits_after(order, &ahead, Quota::MINIMUM, rules) {
                ahead.push(order);
            }
        }
        ahead.len()
    };
    let pool = (0..100).map(|number| pending("www", number)).collect();
    assert_eq!(admitted_under(WITH_CERTIFICATE_POOLS, pool), 64, "as many as the title may queue");
    let admitted = |orders| admitted_under(WITH_QUOTAS, orders);
    assert_eq!(admitted((0..100).map(|number| pending(&format!("h{number}"), 0)).collect()), 63);
    assert_eq!(admitted((0..100).map(|number| pending("www", number)).collect()), MAX_CERTIFICATES_OF_NAMES - 1);
    assert_eq!(admitted((0..100).map(|_| pending("www", 0)).collect()), 1);
}

/// A replica that restarts after serving a certificate early has to sign it again.
#[test]
fn an_order_is_listed_before_its_certificate_is_signed() {
    let (title, mut certificates) = (name("alice.names.example."), Certificates::default());
    let (names, until) = (vec![title.clone()], Timestamp(9));
    let to_be_signed = torrens_registry::ca::testing::issued_for(&title, &names, None).unwrap().into_tbs();
    let order = torrens_registry::ca::acme::Order { names, until, number: [1; 16], days: None, uses: None };
    let _ = certificates.enqueue(1, title, until, to_be_signed);
    let _ = certificates.note_order(&order, "account".into(), None, 1, WITH_QUOTAS);
    assert_eq!(Vec::from_iter(certificates.orders_of("account", u64::MAX)), [(1, Some(order))]);
}
