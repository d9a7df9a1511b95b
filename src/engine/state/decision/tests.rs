use proptest::prelude::*;

use super::*;
use crate::head::Head;
use crate::limits::{MAX_DECISION, MAX_DECISION_ATTEMPTS, MAX_REPLICAS};
use crate::membership::{Member, Membership};
use torrens_core::crypto::bls::HeadSignature;
use torrens_core::crypto::ed25519::SecretKey;

pub fn committee() -> Committee {
    Committee::new(4).unwrap()
}

pub fn key(seat: u8) -> SecretKey {
    SecretKey::from_seed(&[seat; 32])
}

/// The offer of a replica of epoch 0.
pub fn offer(seat: u8, height: u64, nonce: u8) -> Terms {
    let (progress, zero) = (Progress { height, ..Progress::default() }, Digest::ZERO);
    let Progress { agreed_time, position, round, .. } = progress;
    let head =
        Head { network: zero, epoch: 0, height, round, agreed_time, position, rows: 1, checkpoint: true, root: zero };
    let member = |id| Participant { approval_keys: vec![key(id).public()], nonce: (id == seat).then_some([nonce; 32]) };
    Terms {
        epoch: 1,
        root: SignedHead { head, signature: HeadSignature::from_bytes(&[0; 96]) },
        cut: Cut { epoch: 0, progress, commits: height, state: zero },
        members: (0..4).map(member).collect(),
    }
}

/// An offer at height 5, whose newest signed root is at `root_height`.
fn offer_with_root(seat: u8, root_height: u64) -> Terms {
    Terms { root: offer(seat, root_height, 1).root, ..offer(seat, 5, 1) }
}

pub fn report(offer: Terms) -> Report {
    Report {
        progress: offer.cut.progress,
        epochs: 1..=offer.epoch + 1,
        resharings: 0,
        offer: Ok(offer),
        attempts: Vec::new(),
        unfinished: None,
        decided: None,
    }
}

/// The result when these operators run the procedure in turn.
pub fn decide(height: u64, nonce: u8, approvers: &[u8]) -> Decision {
    let mut reports: BTreeMap<_, _> = committee().ids().map(|id| (id, report(offer(id.0, height, nonce)))).collect();
    let mut latest = None;
    for &seat in approvers {
        let step = Step::next(&committee(), ReplicaId(seat), &reports).unwrap();
        let signed = step.sign(ReplicaId(seat), &offer(seat, height, nonce), &key(seat)).decision;
        reports.get_mut(&ReplicaId(seat)).unwrap().attempts.push(latest.insert(signed).clone());
    }
    latest.unwrap()
}

fn admit(submission: impl Into<Submission>, attempts: &mut Vec<Decision>) -> Result<bool, Refusal> {
    submission.into().admit(&committee(), (ReplicaId(0), &offer(0, 5, 1)), attempts).map(|it| it.is_some())
}

#[test]
fn a_replica_applies_only_a_fresh_decision_of_a_quorum_on_its_own_state() {
    let altered = |alter: fn(&mut Decision)| {
        let mut decision = decide(5, 1, &[1, 2, 3]);
        alter(&mut decision);
        decision
    };
    for (decision, expected) in [
        (altered(|_| {}), Ok(true)),
        (decide(5, 1, &[1, 2, 2]), Ok(false)),
        (decide(4, 1, &[1, 2, 3]), Err(Refusal::OtherState)),
        (decide(5, 2, &[0, 1, 2]), Err(Refusal::Stale)),
        (altered(|it| it.terms.epoch = 0), Err(Refusal::Stale)),
        (altered(|it| it.terms.epoch = 2), Err(Refusal::Approvals)),
        (altered(|it| it.terms.root.head.network.0[0] = 1), Err(Refusal::OtherState)),
        (altered(|it| it.terms.members[1].approval_keys.push(key(9).public())), Err(Refusal::OtherState)),
        (altered(|it| it.terms.members[1].nonce = Some([9; 32])), Err(Refusal::Approvals)),
        (altered(|it| it.approvals.clear()), Err(Refusal::Approvals)),
        (altered(|it| _ = it.approvals.insert(ReplicaId(0), it.approvals[&ReplicaId(1)])), Err(Refusal::Approvals)),
        (altered(|it| _ = it.approvals.insert(ReplicaId(200), it.approvals[&ReplicaId(1)])), Err(Refusal::Approvals)),
    ] {
        assert_eq!(admit(decision.clone(), &mut Vec::new()), expected, "{decision:?}");
    }
}

#[test]
fn following_needs_a_quorum_and_fresh_consent_of_the_own_operator() {
    for (approvers, nonce, signer, expected) in [
        (&[1, 2, 3][..], 1, 0, Ok(true)),
        (&[1, 2], 1, 0, Err(Refusal::Approvals)),
        (&[1, 2, 3], 2, 0, Err(Refusal::Stale)),
        (&[1, 2, 3], 1, 1, Err(Refusal::Stale)),
    ] {
        let submission = Step::Follow(decide(5, 2, approvers)).sign(ReplicaId(0), &offer(0, 5, nonce), &key(signer));
        assert_eq!(admit(submission, &mut Vec::new()), expected);
    }
}

#[test]
fn simultaneous_approvals_add_up_although_one_member_floods() {
    let mut attempts = Vec::new();
    for nonce in 2..20 {
        let mut decision = decide(5, 1, &[3]);
        decision.terms.members[3].nonce = Some([nonce; 32]);
        let _ = admit(Step::Approve(decision).sign(ReplicaId(3), &offer(3, 5, 1), &key(3)), &mut attempts);
    }
    assert_eq!(attempts.len(), MAX_DECISION_ATTEMPTS);
    assert_eq!([0, 1, 2].map(|seat| admit(decide(5, 1, &[seat]), &mut attempts)), [Ok(false), Ok(false), Ok(true)]);
}

/// The reports of three running replicas.
fn reports_with_root(root_height: u64) -> BTreeMap<ReplicaId, Report> {
    (0..3).map(|seat| (ReplicaId(seat), report(offer_with_root(seat, root_height)))).collect()
}

/// Has the operator of `seat` approve, and its replica keep the attempt.
fn approve(seat: u8, reports: &mut BTreeMap<ReplicaId, Report>) -> Decision {
    let step = Step::next(&committee(), ReplicaId(seat), reports).unwrap();
    let own = reports.get_mut(&ReplicaId(seat)).unwrap();
    let signed = step.sign(ReplicaId(seat), own.offer.as_ref().unwrap(), &key(seat)).decision;
    own.attempts.push(signed.clone());
    signed
}

#[test]
fn an_approval_stays_valid_when_a_newer_root_is_signed() {
    let first = approve(0, &mut reports_with_root(2));
    let mut reports = reports_with_root(5);
    reports.get_mut(&ReplicaId(0)).unwrap().attempts.push(first.clone());
    approve(1, &mut reports);
    let last = approve(2, &mut reports);
    assert_eq!(last.terms, first.terms);
    assert_eq!(admit(last, &mut Vec::new()), Ok(true));
}

#[test]
fn a_redraft_changes_only_the_root() {
    let draft = |seat, root_height| Step::next(&committee(), ReplicaId(seat), &reports_with_root(root_height)).unwrap();
    let mut reports = reports_with_root(5);
    assert_ne!(draft(0, 2), draft(1, 5));
    assert_eq!(draft(0, 2).redraft(&committee(), ReplicaId(0), &reports), draft(1, 5));

    reports.insert(ReplicaId(2), report(offer(2, 5, 2)));
    assert_eq!(draft(0, 2).redraft(&committee(), ReplicaId(0), &reports), draft(0, 2), "a replica has restarted");
    let later = (0..3).map(|seat| (ReplicaId(seat), report(offer(seat, 6, 1)))).collect();
    assert_eq!(draft(0, 2).redraft(&committee(), ReplicaId(0), &later), draft(0, 2), "the state has changed");
}

#[test]
fn a_second_run_joins_a_member_whose_release_needs_the_newest_root() {
    let mut earlier = reports_with_root(2);
    approve(0, &mut earlier);
    let outdated = approve(1, &mut earlier);
    // Release e28d6614 ignores that attempt.
    let mut reports = reports_with_root(5);
    let current = approve(2, &mut reports);
    reports.get_mut(&ReplicaId(0)).unwrap().attempts.push(outdated);
    approve(0, &mut reports);
    let last = approve(1, &mut reports);
    assert_eq!(last.terms, current.terms);
    assert_eq!(last.approvals.len(), 3);
}

#[test]
fn one_member_cannot_leave_out_another() {
    let mut reports: BTreeMap<_, _> = committee().ids().map(|id| (id, report(offer(id.0, 5, 1)))).collect();
    let mut partial = decide(5, 1, &[3]);
    partial.terms.members[2].nonce = None;
    let partial = Step::Approve(partial).sign(ReplicaId(3), &offer(3, 5, 1), &key(3)).decision;
    reports.get_mut(&ReplicaId(3)).unwrap().attempts.push(partial);
    assert!(Step::next(&committee(), ReplicaId(0), &reports).unwrap().decision().terms.nonce(ReplicaId(2)).is_some());
}

#[test]
fn one_member_can_neither_lower_the_epoch_nor_take_one_from_the_future() {
    for (claimed, expected) in [(1, 50), (50, 50), (51, 51), (52, 50), (u64::MAX - 1, 50)] {
        let offers = [50, 49, 49, claimed].into_iter().zip(0..).map(|(epoch, id)| Terms { epoch, ..offer(id, 5, 1) });
        let mut reports: BTreeMap<_, _> = committee().ids().zip(offers.map(report)).collect();
        let mut attempt = decide(5, 1, &[3]);
        attempt.terms.epoch = claimed;
        let attempt = Step::Approve(attempt).sign(ReplicaId(3), &offer(3, 5, 1), &key(3)).decision;
        reports.get_mut(&ReplicaId(3)).unwrap().attempts.push(attempt);
        assert_eq!(Step::next(&committee(), ReplicaId(0), &reports).unwrap().decision().terms.epoch, expected);
    }
}

#[test]
fn one_member_cannot_replay_an_old_decision_to_a_quorum() {
    for (running, applied, follows) in [(0..3, 3..4, false), (0..2, 3..4, true), (0..2, 2..4, true)] {
        let current = |id| report(Terms { epoch: 50, ..offer(id, 5, 2) });
        let old = |id| Report { unfinished: Some(decide(5, 1, &[1, 2, 3])), ..report(offer(id, 6, 2)) };
        let reports = running.map(|id| (ReplicaId(id), current(id))).chain(applied.map(|id| (ReplicaId(id), old(id))));
        let step = Step::next(&committee(), ReplicaId(0), &reports.collect()).unwrap();
        assert_eq!(matches!(step, Step::Follow(_)), follows);
    }
}

#[test]
fn a_decision_supersedes_another_but_no_resharing() {
    let record = |from, to| {
        let mut decision = decide(5, 1, &[1, 2, 3]);
        (decision.terms.cut.epoch, decision.terms.epoch) = (from, to);
        Record { committee: committee(), decision }
    };
    let (theirs, earlier) = ([record(1, 90)], [record(1, 50), record(50, 60)]);
    for (ours, epoch, reshared) in [(&[][..], 1, 1), (&[], 2, 2), (&earlier, 60, 1), (&earlier, 61, 61)] {
        let expected = if reshared > 1 { Lineage::Lost } else { Lineage::Supersedes(&theirs[0].decision.terms) };
        assert_eq!(
            (sharing_epoch(ours, epoch), Lineage::of(&theirs, ours, (epoch, 9), Floor(0))),
            (reshared, expected)
        );
    }
}

#[test]
fn a_later_epoch_is_ahead_at_any_height() {
    let mut survivor = report(offer(0, 200, 1));
    assert_eq!([199, 200, 600].map(|height| survivor.is_ahead_of(&offer(1, height, 1))), [true, false, false]);
    survivor.progress.round = torrens_order::base_round(1);
    assert!(survivor.is_ahead_of(&offer(1, 600, 1)));
}

#[test]
fn a_recovery_must_exceed_every_known_epoch_and_keep_every_known_resharing() {
    // One letter for each epoch: a decision, a refresh, or a resharing that expels a member.
    let after = |history: &str| {
        let mut membership = Membership::founding(vec![Member::new(key(0).public(), key(0).public()); 5]);
        for (event, epoch) in history.chars().zip(1..) {
            if event == 'd' {
                membership.recover(epoch)
            } else {
                membership.epoch = epoch
            }
            membership.members.pop_if(|_| event == 'x');
            membership.revision += 7;
        }
        membership
    };
    for (history, known) in
        [("d", ""), ("dd", "d"), ("rd", "r"), ("rddr", "r"), ("drd", "dr"), ("rdd", "rd"), ("xdrd", "x"), ("dxd", "x")]
    {
        assert!(!after(history).undoes(&after(known)), "{history} after {known}");
    }
    for (history, known) in [
        ("d", "r"),
        ("dd", "r"),
        ("ddr", "r"),
        ("rd", "rr"),
        ("ddd", "rd"),
        ("ddd", "dr"),
        ("drd", "x"),
        ("drrdrd", "dx"),
    ] {
        assert!(after(history).undoes(&after(known)), "{history} after {known}");
    }
}

#[test]
fn the_largest_decision_fits_its_limit() {
    let mut decision = decide(u64::MAX, 1, &[0]);
    let member = Participant { approval_keys: vec![key(0).public(); 2], nonce: Some([1; 32]) };
    decision.terms.members = vec![member; MAX_REPLICAS];
    decision.approvals = (0..MAX_REPLICAS as u8).map(|id| (ReplicaId(id), decision.approvals[&ReplicaId(0)])).collect();
    assert!(Step::Follow(decision).sign(ReplicaId(0), &offer(0, 5, 1), &key(0)).to_bytes().len() <= MAX_DECISION);
}

#[test]
fn the_stored_bytes_are_frozen() {
    let record = Record { committee: committee(), decision: decide(5, 1, &[0, 1, 2]) };
    assert!(record.verify(&Digest::ZERO) && !record.verify(&Digest([1; 32])));
    let graph = record.decision.terms.graph(1);
    let frozen = format!("{}\n{graph}\n", data_encoding::HEXLOWER.encode(&codec::encode(&vec![record])));
    assert_eq!(frozen, include_str!("../../../../tests/golden/recovery-decision.txt"));
}

proptest! {
    #[test]
    fn no_altered_submission_is_applied(at in any::<prop::sample::Index>(), change in 1..=u8::MAX) {
        let mut bytes = Submission::from(decide(5, 1, &[1, 2, 3])).to_bytes();
        *at.get_mut(&mut bytes) ^= change;
        prop_assert_ne!(Submission::from_bytes(&bytes).map(|it| admit(it, &mut Vec::new())), Some(Ok(true)));
    }
}

#[test]
fn three_operators_decide_although_the_last_one_restarts_and_the_fourth_never_signs() {
    let mut reports: BTreeMap<_, _> = committee().ids().map(|id| (id, report(offer(id.0, 5, 1)))).collect();
    reports.get_mut(&ReplicaId(0)).unwrap().attempts.push(decide(5, 1, &[0, 1]));
    reports.insert(ReplicaId(2), report(offer(2, 5, 2)));
    let approvals = [2, 0, 1].map(ReplicaId).map(|seat| {
        let step = Step::next(&committee(), seat, &reports).unwrap();
        let own = reports.get_mut(&seat).unwrap();
        let signed = step.sign(seat, own.offer.as_ref().unwrap(), &key(seat.0)).decision;
        own.attempts.push(signed.clone());
        signed.approvals.len()
    });
    assert_eq!(approvals, [1, 2, 3]);
}
