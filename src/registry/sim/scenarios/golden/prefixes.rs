//! A zone that is switched to prefixes, a claim code, and address certificates under an outside root.

use super::proposals::{pass, propose};
use super::{Writer, alice, apex, bob, records};
use crate::operation::Act;
use crate::outside_ca::{Order, OutsideCa};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::time::Timestamp;
use torrens_registry::directory::operation::Action;
use torrens_registry::directory::policy::Policy;
use torrens_registry::governance::Change;
use torrens_registry::governance::authorities::{IssuerChain, IssuerCsr, RootCrlLifetime};
use torrens_registry::governance::prefixes::{CertifiedAddresses, TitlesChange};
use torrens_registry::governance::reserved_names::ReservedNamesChange;
use torrens_registry::governance::zones::AddZone;
use torrens_registry::internal::ChainInstallation;
use torrens_zone::master::parse_zone;
use torrens_zone::prefix::{Titles, parse_title};

pub(super) const REVERSE: &str = "$ORIGIN 0.192.in-addr.arpa.\n$TTL 300\n@ SOA ns.example. h.example. 1 3h 1h 2w 5m\n NS ns.example.\n1 NS ns.example.\n";

fn name(text: &str) -> String {
    parse_title(text).unwrap().to_string()
}

pub(super) fn prefixes(log: &mut Writer) {
    let register = |log: &mut Writer, titles: &[&str]| {
        log.order(titles.iter().map(|it| log.next(&name(it), Action::Register).sign(&alice())).collect());
    };
    let switch = |titles| Change::Titles(TitlesChange { zone: apex(REVERSE), titles });
    register(log, &["192.0.2.64/30"]);
    pass(log, switch(Titles::Prefixes));
    register(log, &["192.0.2.64/30", "192.0.2.64/29", "192.0.1.7", "192.0.4.0/23", "x.0.192.in-addr.arpa"]);
    propose(log, 0, switch(Titles::Names));
    let (title, wide) = (name("192.0.2.64/30"), name("192.0.4.0/23"));
    for lines in [&["192.0.2.65 PTR a.example."][..], &["192.0.2.68 PTR a.example."], &["@ NS ns.example."]] {
        log.set(&title, lines);
    }
    log.set(&wide, &["@ NS ns.example."]);
    log.order(vec![log.next(&wide, records(&wide, &["192.0.5.0/24 NS ns.example."])).sign(&alice())]);
    log.order(vec![log.next(&wide, Action::Release).sign(&alice())]);
    register(log, &["192.0.5.0/24"]);
    log.set(&name("192.0.5.0/24"), &["@ NS other.example."]);
    classless(log);
    log.settle();

    let code = SecretKey::from_seed(&[3; 32]);
    log.order(vec![log.next(&title, Action::Transfer { to: code.public() }).sign(&alice())]);
    for signers in [[&bob(), &code], [&code, &bob()]] {
        log.order(vec![log.next(&title, Action::Accept).sign_by_all(&signers).unwrap()]);
    }

    let certify = |log: &mut Writer, addresses: &[&str]| {
        for address in addresses {
            log.order(vec![log.next(&title, Act::Certify.action(&parse_title(address).unwrap())).sign(&bob())]);
        }
        log.settle();
    };
    certify(log, &["192.0.2.65"]);
    pass(log, Change::CertifiedAddresses(CertifiedAddresses { ranges: vec!["192.0.2.0/24".parse().unwrap()] }));
    pass(log, Change::RootCrlLifetime(RootCrlLifetime { days: 730 }));
    pass(log, Change::IssuerCsr(IssuerCsr));
    certify(log, &["192.0.2.65"]);
    let csr = log.reader.machine.authorities().signing_request().unwrap().csr.clone().unwrap();
    let now = Timestamp(log.time);
    let (root, order) = (OutsideCa::new("Root", None, now), Order { csr: &csr, renamed: None, now, days: 365 });
    propose(log, 0, root.chain(Order { days: 30, ..order }));
    pass(log, root.chain(order));
    certify(log, &["192.0.2.65", "192.0.2.68", "192.0.2.64/30"]);
    pass(log, OutsideCa::new("Other", None, now).chain(Order { renamed: Some("Renamed"), ..order }));
    log.settle();
    certify(log, &["192.0.2.66"]);
    // A second default, which also serves timestamps.
    let certificates = root.certify(Order { renamed: Some("Renamed"), ..order });
    let chain = IssuerChain { certificates, is_alternate: false, allows_unconstrained: false };
    pass(log, Change::ChainInstallation(ChainInstallation { is_for_time_stamps: true, ..chain.into() }));
}

/// Reserved addresses, a delegation under another name, and an import with an unclear holder.
fn classless(log: &mut Writer) {
    let (zone, add) = (apex(REVERSE), ["8".into()].into());
    pass(log, Change::ReservedNames(ReservedNamesChange { zone, add, remove: [].into() }));
    for title in ["192.0.8.0/25", "192.0.9.8", "192.0.9.64/31"] {
        log.order(vec![log.next(&name(title), Action::Register).sign(&alice())]);
    }
    for line in ["64-65.9.0.192.in-addr.arpa. NS ns.example.", "@ NS other.example."] {
        log.set(&name("192.0.9.64/31"), &[line]);
    }
    let text = REVERSE.replace("0.192", "51.198") + "10-20.100 NS ns.example.\n";
    let mut file = parse_zone(&text, "reverse.zone", None, &mut |_| Err("no includes".into())).unwrap();
    Titles::Prefixes.mark(&mut file);
    propose(log, 0, Change::AddZone(Box::new(AddZone::new(file, Policy::default(), ReplicaId(0)).0)));
}
