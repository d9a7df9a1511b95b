//! A rejoin request starts a transition, in which a member announces, confirms and disputes its keys.

use super::Writer;
use super::proposals::{act, pass, propose, register_key};
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::time::Timestamp;
use torrens_registry::governance::epochs::{CancelEpoch, Claim, EpochStatement, EpochStep, NewKeys, RotationStatement};
use torrens_registry::governance::rejoin::{Rejoin, RejoinRequest};
use torrens_registry::governance::{Action, Change, Origin, Statement};
use torrens_registry::internal::Objection;

pub(super) fn rejoining(log: &mut Writer) {
    let (network, key) = (log.fixture.genesis.network(), |seed| SecretKey::from_seed(&[seed; 32]));
    let lost = log.reader.machine.configuration().members[3].clone();
    let rejoin = |identity: &SecretKey| {
        let requests = vec![RejoinRequest::new(&network, (&lost, 0), identity, &key(201), &key(202))];
        Change::Rejoin(Rejoin { requests, shares_destroyed: false, within: 3600 })
    };
    propose(log, 0, rejoin(&key(200)));
    let own = rejoin(&log.fixture.identity(lost.peer_id));
    let proposal = propose(log, 1, own.clone());
    for member in [2, 3].map(ReplicaId) {
        let origin = Origin { member, made: Timestamp(log.time) };
        let signed = Statement::Objection(Objection { proposal }).sign(&network, origin, &log.fixture.identity(member));
        log.order_bytes(vec![signed.to_bytes()]);
    }
    assert_eq!(log.reader.machine.governance().objector(&proposal), Some(lost.peer_id));
    // Another member's pending approval key blocks neither the request nor the announcement.
    register_key(log, 2, &key(201));
    let id = propose(log, 0, own);
    act(log, &[3, 1, 2], &Action::Approve(id));
    register_key(log, 2, &key(203));

    let (member, transition) = (ReplicaId(1), log.reader.machine.epochs().transition.as_ref().unwrap().key_entry);
    let step = EpochStep::NewKeys(NewKeys::new(&network, transition, member, &key(203), &key(204)));
    let confirm =
        |claim| Statement::Rotation(RotationStatement::confirm(&network, transition, member, claim, &key(203)));
    let dispute = || Statement::Rotation(RotationStatement::dispute(transition));
    for statement in [
        EpochStatement { transition, step }.into(),
        confirm(Claim::Unconfirmed),
        dispute(),
        confirm(Claim::Unconfirmed),
        confirm(Claim::Disputed),
        dispute(),
    ] {
        log.time += 1;
        let origin = Origin { member, made: Timestamp(log.time) };
        let signed = statement.sign(&network, origin, &log.fixture.identity(member));
        log.order_bytes(vec![signed.to_bytes()]);
    }
    assert_eq!(log.reader.machine.epochs().claim(member), Some(Claim::Final));
    pass(log, Change::CancelEpoch(CancelEpoch { transition }));
    let previous = log.fixture.identity(ReplicaId(2));
    register_key(log, 2, &previous);
}
