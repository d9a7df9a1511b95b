//! Quota proposals, reasons, the record of a resharing, and a consent that follows a member to its next link key.

use super::accounts::{finalize, order_for};
use super::proposals::{act, pass, propose};
use super::{INNER, TITLES, Writer, alice, apex, records};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_registry::ca::acme::request::tests::Client;
use torrens_registry::ca::acme::{Account, consent};
use torrens_registry::directory::operation;
use torrens_registry::directory::quota::Quota;
use torrens_registry::governance::member::{EndorsedKey, MemberChange};
use torrens_registry::governance::root_holders::RootReshared;
use torrens_registry::governance::{Action, Change};
use torrens_registry::internal::{Note, QuotaChange, RootSharing};

pub(super) fn approvals(log: &mut Writer) {
    let first = log.reader.machine.directory().zone_quota_changes(&apex(INNER));
    let quota = |number, quota| Change::Quota(QuotaChange { zone: apex(INNER), number, quota });
    let id = propose(log, 0, quota(first, Quota::MANAGED));
    let [author, other] = [0, 1].map(|id| log.fixture.identity(ReplicaId(id)));
    let reason =
        |key: &SecretKey, proposal, text: &str| Note::Reason { proposal, text: text.into() }.sign(key).to_bytes();
    log.order_bytes(vec![
        reason(&author, id, "\n"),
        reason(&author, id, "why"),
        reason(&author, id, "again"),
        reason(&author, Digest::ZERO, "why"),
        reason(&other, id, "why"),
        reason(&alice(), id, "why"),
    ]);
    act(log, &[1, 2], &Action::Approve(id));
    log.order_bytes(vec![reason(&author, id, "late")]);
    propose(log, 0, quota(first, Quota::MINIMUM));
    pass(log, quota(first + 1, Quota::MINIMUM));
    pass(log, Change::RootSharing(RootSharing { reshared: RootReshared { root: 0 }, sharing: [7; 20] }));

    let (member, old, zone) = (ReplicaId(1), log.reader.machine.configuration().members[1].link_key, apex(TITLES));
    let line = format!("_validation-persist TXT \"{}\"", consent::text(&zone, &Account::of_ed25519(&old).uri(&zone)));
    for action in [operation::Action::Register, records("replica", &[line.as_str()])] {
        let signed = log.next("replica", action).sign(&log.fixture.registry);
        log.order(vec![signed]);
    }
    let (network, new) = (log.fixture.genesis.network(), SecretKey::from_seed(&[210; 32]).public());
    let link_key = |old, new| {
        Change::Member(MemberChange {
            link_key: Some(EndorsedKey::new(&network, &other, &old, new)),
            ..MemberChange::of(member)
        })
    };
    pass(log, link_key(old, new));
    assert_eq!(log.reader.machine.snapshot().carried_consents(member).len(), 1);
    let orders = ["replica", "sub.replica"].map(|label| finalize(&Client::new(210), &order_for(log, label)));
    log.order_bytes(orders.into());
    propose(log, 0, link_key(new, old));
    log.settle();
}
