//! The replicas report the founders' addresses, an owner hands a host over, and names follow the members.

use super::proposals::{act, pass, propose};
use super::{MINUTE, TITLES, Writer, alice, apex};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::time::Timestamp;
use torrens_registry::ca::acme::Finalization;
use torrens_registry::ca::acme::request::tests::{Client, order};
use torrens_registry::directory::operation::Action;
use torrens_registry::governance::member::{EndorsedKey, MemberChange};
use torrens_registry::governance::{self, Change, Origin, Statement};
use torrens_registry::internal::member_names::{Control, Founders, MemberNamesChange};

const LINK_SEED: u8 = 211;

pub(super) fn member_names(log: &mut Writer) {
    let (network, zone, member) = (log.fixture.genesis.network(), apex(TITLES), ReplicaId(1));
    let follow = || Change::MemberNames(MemberNamesChange::FollowNameServers(zone.clone()));
    propose(log, 0, follow());
    for (reporter, first) in [(3, "forged"), (3, "ns"), (0, "ns"), (1, "ns"), (2, "ns")] {
        let apis = [first, "m1", "wpad", "held"].map(|label| format!("{label}.names.example:5304"));
        let founders = Founders::new((53..).zip(&apis).map(|(last, api)| (([192, 0, 2, last], 53).into(), &**api)));
        let origin = Origin { member: ReplicaId(reporter), made: Timestamp(log.time) };
        let signed =
            Statement::Founders(founders.unwrap()).sign(&network, origin, &log.fixture.identity(origin.member));
        log.order_bytes(vec![signed.to_bytes()]);
    }
    log.order(vec![log.next("ns", Action::Release).sign(&log.fixture.registry)]);
    log.order(["ns", "m1"].map(|label| log.next(label, Action::Register).sign(&alice())).into());

    let (old, new) = (log.reader.machine.configuration().members[1].link_key, SecretKey::from_seed(&[LINK_SEED; 32]));
    let link_key = Some(EndorsedKey::new(&network, &log.fixture.identity(member), &old, new.public()));
    pass(
        log,
        Change::Member(MemberChange { link_key, dns: "[2001:db8::1]:53".parse().ok(), ..MemberChange::of(member) }),
    );
    pass(log, follow());
    pass(log, Change::MemberNames(MemberNamesChange::FollowCrlUrls));
    let until = Timestamp(log.time + 10 * MINUTE);
    let finalize = |host| Finalization::to_bytes(&Client::new(LINK_SEED).finalize(&order(&[host], until), "1"));
    log.order_bytes(["ns.names.example.", "m1.names.example."].map(finalize).into());
    log.settle();
    for label in [b"m1", b"m2"] {
        pass(log, Change::MemberNames(MemberNamesChange::Revoke(zone.child(label).unwrap())));
    }

    let rename = |label| {
        Change::Member(MemberChange { http: Some(format!("{label}.names.example:5304")), ..MemberChange::of(member) })
    };
    let raced = propose(log, 0, rename("raced"));
    log.order(vec![log.next("raced", Action::Register).sign(&alice())]);
    act(log, &[1, 2], &governance::Action::Approve(raced));
    pass(log, rename("m1.hosts"));
    propose(log, 1, Change::MemberNames(MemberNamesChange::ConfirmDelegations { member, zones: vec![zone] }));
    log.settle();
    let names = log.reader.machine.snapshot().member_names().unwrap();
    let controls: Vec<_> = names.hosts.iter().map(|host| host.control).collect();
    assert_eq!(controls, [Control::Cluster, Control::Cluster, Control::Unavailable, Control::AwaitsHandOver]);
    assert!(names.crl_urls_follow && names.delegations.is_empty());
}
