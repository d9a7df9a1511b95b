//! Pending approval keys, notes, objections and quota proposals.

use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng;

use super::proposals::{apex, approval_key, assert_restarts_change_nothing, code, key, upgraded, zone};
use super::world::World;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::{PublicKey, SecretKey};
use torrens_registry::directory::quota::Quota;
use torrens_registry::directory::quota::change::{SignedChange, ZoneChange};
use torrens_registry::governance::approval_key::ApprovalKeyChange;
use torrens_registry::governance::card::{Card, Facts, MemberKeys};
use torrens_registry::governance::epochs::{EpochChange, EpochStatement, EpochStep, NewKeys};
use torrens_registry::governance::member::{EndorsedKey, MemberChange};
use torrens_registry::governance::rejoin::{Rejoin, RejoinRequest};
use torrens_registry::governance::{Action, Change, Origin, Statement, Status};
use torrens_registry::internal::{Note, Objection, QuotaChange};
use torrens_registry::limits::{KEY_PROOF_SKEW_S, MAX_PROPOSAL_REASON};

type Verdict = Result<(), &'static str>;

fn identity(world: &World, member: u8) -> SecretKey {
    world.fixture().identity(ReplicaId(member))
}

fn note(world: &mut World, key: &SecretKey, note: Note) -> Verdict {
    code(world.order(&note.sign(key).to_bytes()))
}

/// Orders a proof that is dated `ahead` seconds from now.
fn prove(world: &mut World, key: &SecretKey, ahead: u64) -> Verdict {
    let made = world.now().later_by(ahead);
    note(world, key, Note::KeyProof { made })
}

fn register(world: &mut World, member: u8, key: PublicKey) -> Verdict {
    let change = ApprovalKeyChange { member: ReplicaId(member), key, is_recovery: false };
    code(world.propose(member, Change::ApprovalKey(change)))
}

fn previous_key(world: &World, member: u8) -> Option<PublicKey> {
    world.replica(0).machine().governance().previous_key(ReplicaId(member))
}

#[test]
fn mistyped_keys_lock_nobody_out_and_a_recovery_voids_both_keys() {
    let mut world = upgraded(1);
    let [second, third] = [2, 3].map(|member| identity(&world, member));
    for (member, seed) in [(2, 50), (2, 51), (3, 52)] {
        world.propose(member, approval_key(member, seed, false)).unwrap();
    }
    assert_eq!([2, 3].map(|member| previous_key(&world, member)), [Some(second.public()), Some(third.public())]);
    assert_eq!(prove(&mut world, &key(50), 0), Err("bad-approval"), "a replaced pending key");
    assert_eq!(prove(&mut world, &second, 0), Err("bad-approval"), "it must not confirm the pending key");

    world.pass(approval_key(3, 53, true));
    let open = world.propose(0, apex(&["@ TXT x"])).unwrap();
    for (signer, expected) in [(third, Err("bad-approval")), (key(52), Err("bad-approval")), (key(53), Ok(()))] {
        assert_eq!(code(world.act_with(3, &signer, Action::Approve(open))), expected);
    }

    register(&mut world, 2, second.public()).unwrap();
    assert_eq!(previous_key(&world, 2), None);
    assert_eq!(prove(&mut world, &key(51), 0), Err("bad-approval"));
    assert_restarts_change_nothing(&world);
}

#[test]
fn a_member_blocks_no_change_by_registering_its_key() {
    let mut world = upgraded(5);
    let (network, victim) =
        (world.fixture().genesis.network(), world.replica(0).machine().configuration().members[2].clone());
    let (member, secret) = (victim.peer_id, identity(&world, 2));
    let requests = vec![RejoinRequest::new(&network, (&victim, 0), &secret, &key(60), &key(61))];
    let link_key = Some(EndorsedKey::new(&network, &secret, &victim.link_key, key(62).public()));
    let newcomer = MemberKeys::generate(&mut ChaCha20Rng::seed_from_u64(99));
    let (http, peers) = ("new.example:5304".into(), "new.example:5305".into());
    let card =
        Card::new(Facts { name: "New".into(), dns: ([192, 0, 2, 9], 53).into(), http, peers }, &newcomer).unwrap();
    let (remove, add) = (vec![ReplicaId(3)], vec![card.to_string()]);
    let replacement = Change::Epoch(EpochChange { remove, add, within: 3600, ..EpochChange::default() });
    for (taken, change) in [
        (key(60).public(), Change::Rejoin(Rejoin { requests, shares_destroyed: false, within: 3600 })),
        (key(62).public(), Change::Member(MemberChange { link_key, ..MemberChange::of(member) })),
        (card.link, replacement.clone()),
        (card.identity, replacement.clone()),
    ] {
        register(&mut world, 3, taken).unwrap();
        world.propose(0, change).unwrap();
    }
    let id = world.propose(0, replacement).unwrap();
    for approver in [1, 2] {
        world.act(approver, Action::Approve(id)).unwrap();
    }
    assert_eq!(previous_key(&world, 3), None);

    register(&mut world, 3, key(63).public()).unwrap();
    let machine = world.replica(0).machine();
    let (transition, peer_id) =
        (machine.epochs().transition.as_ref().unwrap().key_entry, machine.configuration().joining[0].peer_id);
    let step = EpochStep::NewKeys(NewKeys::new(&network, transition, peer_id, &key(63), &key(64)));
    assert_eq!(EpochStatement { transition, step }.check(machine, ReplicaId(4)), Ok(()));

    assert_eq!(register(&mut world, 2, key(63).public()), Err("bad-proposal"));
    let recovery = world.propose(0, approval_key(2, 63, true)).unwrap();
    for approver in [1, 3] {
        world.act(approver, Action::Approve(recovery)).unwrap();
    }
    let members = &world.replica(0).machine().configuration().members;
    assert_eq!([2, 3].map(|seat| members[seat].approval_key), [key(63).public(), identity(&world, 3).public()]);
    assert_restarts_change_nothing(&world);
}

#[test]
fn any_signature_of_a_pending_key_voids_the_previous_key() {
    type Sign = fn(&mut World, Digest) -> Verdict;
    let ways: [(Sign, bool); 4] = [
        (|world, _| prove(world, &key(50), 0), false),
        (|world, open| code(world.act_with(2, &key(50), Action::Approve(open))), true),
        (|world, open| code(world.act_with(2, &key(50), Action::Withdraw(open))), false),
        (
            |world, _| {
                let change = ZoneChange { zone: zone(), number: 0, from: world.now(), quota: Quota::MANAGED };
                let (network, keys) =
                    (world.fixture().genesis.network(), [identity(world, 0), identity(world, 1), key(50)]);
                let approvals =
                    [0, 1, 2].map(|id: u8| change.clone().approve(&network, ReplicaId(id), &keys[usize::from(id)]));
                code(world.order(&SignedChange::approved(&approvals).unwrap().to_bytes()))
            },
            false,
        ),
    ];
    for (seed, (sign, approves)) in (0..).zip(ways) {
        let mut world = upgraded(seed);
        let open = world.propose(0, apex(&["@ TXT x"])).unwrap();
        world.propose(2, approval_key(2, 50, false)).unwrap();
        world.act(2, Action::Approve(open)).unwrap();
        let last_signed = |world: &World| world.replica(0).machine().governance().last_signed(ReplicaId(2));
        assert_eq!(last_signed(&world), None);
        sign(&mut world, open).unwrap();
        assert!(last_signed(&world).is_some());
        assert_eq!(world.record(open).approvals.contains(ReplicaId(2)), approves);
        assert_eq!(code(world.propose(2, apex(&["@ TXT y"]))), Err("bad-approval"));
    }
}

#[test]
fn a_proposal_gets_one_reason_from_its_author_and_a_proof_cannot_go_back() {
    let mut world = upgraded(2);
    let (id, [author, other]) = (world.propose(0, apex(&["@ TXT x"])).unwrap(), [0, 1].map(|it| identity(&world, it)));
    let long = "x".repeat(MAX_PROPOSAL_REASON + 1);
    for (signer, proposal, text, expected) in [
        (&key(9), id, "why", Err("bad-approval")),
        (&other, id, "why", Err("not-author")),
        (&author, Digest::ZERO, "why", Err("no-such-proposal")),
        (&author, id, "", Err("bad-proposal")),
        (&author, id, "two\nlines", Err("bad-proposal")),
        (&author, id, long.as_str(), Err("bad-proposal")),
        (&author, id, "why", Ok(())),
        (&author, id, "again", Err("already-signed")),
    ] {
        assert_eq!(note(&mut world, signer, Note::Reason { proposal, text: text.into() }), expected, "{text}");
    }
    assert_eq!(world.replica(3).machine().governance().reason(&id), Some("why"));
    for (ahead, expected) in [(2 * KEY_PROOF_SKEW_S, Err("bad-approval")), (3600, Ok(())), (0, Err("already-signed"))] {
        assert_eq!(prove(&mut world, &other, ahead), expected, "{ahead}");
    }
    assert_restarts_change_nothing(&world);
}

#[test]
fn an_objection_closes_only_one_rejoin_in_the_members_own_name() {
    let mut world = upgraded(3);
    let (network, member) =
        (world.fixture().genesis.network(), world.replica(0).machine().configuration().members[3].clone());
    let requests = vec![RejoinRequest::new(&network, (&member, 0), &identity(&world, 3), &key(60), &key(61))];
    let rejoin = Change::Rejoin(Rejoin { requests, shares_destroyed: false, within: 3600 });
    // A refresh has the subject of a rejoin, like every change of members.
    let refresh = Change::Epoch(EpochChange { within: 3600, ..EpochChange::default() });
    let [first, second, other] = [rejoin.clone(), rejoin, refresh].map(|change| world.propose(0, change).unwrap());
    for (member, proposal, expected) in
        [(2, first, Err("bad-statement")), (3, other, Err("bad-statement")), (3, first, Ok(()))]
    {
        let origin = Origin { member: ReplicaId(member), made: world.now() };
        let signed = Statement::Objection(Objection { proposal }).sign(&network, origin, &identity(&world, member));
        assert_eq!(code(world.order(&signed.to_bytes())), expected);
    }
    assert_eq!([first, second, other].map(|id| world.record(id).status), [Status::Failed, Status::Open, Status::Open]);
    assert_eq!(code(world.act(1, Action::Approve(first))), Err("proposal-closed"));
    world.act(1, Action::Approve(other)).unwrap();
    assert_restarts_change_nothing(&world);
}

#[test]
fn a_higher_quota_applies_at_once_and_a_lower_one_after_notice() {
    let mut world = upgraded(4);
    let change = |number, quota| Change::Quota(QuotaChange { zone: zone(), number, quota });
    world.pass(change(0, Quota::MANAGED));
    assert_eq!(code(world.propose(0, change(0, Quota::OPEN))), Err("bad-proposal"));
    world.pass(change(1, Quota::MINIMUM));
    let machine = world.replica(0).machine();
    let (directory, now) = (machine.directory(), machine.progress().agreed_time);
    let after_notice = now.later_by(directory.terms().of(&zone(), now).notice.into());
    assert_eq!([now, after_notice].map(|at| directory.zone_quota(&zone(), at)), [Quota::MANAGED, Quota::MINIMUM]);
}
