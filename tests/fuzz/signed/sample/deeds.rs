//! The bound on a deed along the whole path of a request: admission, the pool and execution.

use std::panic::catch_unwind;

use torrens_core::crypto::digest::Digest;
use torrens_fuzz_signed::deed_growth::{self, FAULT, RECOVERY, limited, report, sign};
use torrens_fuzz_signed::{Pipeline, key};
use torrens_harness::stream::Stream;
use torrens_registry::directory::operation::{Action, SignedOperation};
use torrens_registry::directory::rules::{NEWEST, WITH_BOUNDED_DEEDS};
use torrens_registry::limits::STEP_INTERVAL_MS;

const UNBOUNDED: u16 = WITH_BOUNDED_DEEDS - 1;

fn digest(request: &[u8]) -> Digest {
    SignedOperation::digest_of_bytes(request)
}

/// Key 0 owns the title again, has used up the allowance, and has just had its turn.
fn exhausted(version: u16) -> Pipeline {
    let mut pipeline = limited(version, "1KiB");
    for action in [report(1, 100), report(0, 0)] {
        let request = sign(&pipeline, action, &[0, 1]);
        pipeline.submit(&request).unwrap();
        pipeline.propose();
        assert!(pipeline.machine.accepted(&digest(&request)));
    }
    pipeline
}

#[test]
fn the_fuzzer_finds_the_unbounded_deeds_of_version_19() {
    let inputs = (0..4).map(|seed| Stream::new(seed, "deeds", 0).bytes(1024));
    let faults = inputs.filter_map(|input| {
        deed_growth::run(&input, NEWEST);
        catch_unwind(|| deed_growth::run(&input, UNBOUNDED)).err()
    });
    let messages = Vec::from_iter(faults.map(|panic| *panic.downcast::<String>().unwrap()));
    assert!(!messages.is_empty() && messages.iter().all(|it| it.starts_with(FAULT)), "{messages:?}");
}

#[test]
fn admission_makes_a_rekey_wait_by_the_local_clock() {
    for version in [UNBOUNDED, NEWEST] {
        let mut pipeline = exhausted(version);
        let rekey = sign(&pipeline, report(1, 0), &[0, 1]);
        assert_eq!(pipeline.admission(&rekey), Err("step-too-soon"));
        let offer = sign(&pipeline, Action::Transfer { to: key(2).public() }, &[0]);
        assert_eq!(pipeline.admission(&offer), Ok(()));
        assert_eq!(pipeline.admission(&sign(&pipeline, report(1, 100), &[0, 1, RECOVERY])), Ok(()));

        // No commit advances consensus time meanwhile, and one proposer checks what it admits and selects.
        pipeline.incur_debt();
        pipeline.clock.0 += STEP_INTERVAL_MS;
        assert_eq!(pipeline.admission(&rekey), Ok(()));
        pipeline.submit(&rekey).unwrap();
        pipeline.propose();
        assert!(pipeline.machine.accepted(&digest(&rekey)));
    }
}

#[test]
fn under_version_19_no_request_slips_past_admission() {
    let mut pipeline = exhausted(UNBOUNDED);
    pipeline.clock.0 += STEP_INTERVAL_MS;
    assert_eq!(pipeline.admission(&sign(&pipeline, report(1, 1), &[0, 1])), Err("history-limit"));

    // These two would be accepted after a request that is still on its way.
    let mut ahead = SignedOperation::from_bytes(&sign(&pipeline, report(2, 100), &[1, 2])).unwrap().operation;
    ahead.sequence += 1;
    let ahead = ahead.sign_by_all(&[&key(1), &key(2)]).unwrap().to_bytes();
    assert_eq!(pipeline.admission(&ahead), Err("busy"));
    assert_eq!(pipeline.admission(&sign(&pipeline, Action::Complete, &[1])), Err("nothing-waits"));

    // If that request never comes, the client gets a final answer.
    pipeline.clock = pipeline.clock.later_by(60);
    assert_eq!(pipeline.admission(&ahead), Err("wrong-owner"));
}

#[test]
fn under_version_19_an_excessive_sealed_step_slows_the_next_envelopes() {
    let mut pipeline = exhausted(UNBOUNDED);
    let seal = |pipeline: &mut Pipeline, owner| {
        let envelope = pipeline.submit_sealed(&sign(pipeline, report(owner, 100), &[0, 1])).unwrap();
        pipeline.propose();
        pipeline.sign();
        envelope
    };
    // Each of the two correct proposers runs up its own debt.
    let envelopes = [1, 0, 1].map(|owner| seal(&mut pipeline, owner));
    assert!(pipeline.machine.accepted(&envelopes[0]) && !pipeline.machine.knows(&envelopes[2]));
    pipeline.clock = pipeline.clock.later_by(60);
    pipeline.propose();
    pipeline.sign();
    assert!(pipeline.machine.knows(&envelopes[2]));
}

#[test]
fn a_rekey_that_is_ordered_too_soon_is_not_refused() {
    let mut pipeline = exhausted(NEWEST);
    let rekey = sign(&pipeline, report(1, 0), &[0, 1]);
    pipeline.reload();
    pipeline.force(vec![rekey.clone()]);
    let envelope = pipeline.submit_sealed(&rekey).unwrap();
    pipeline.propose();
    pipeline.sign();
    let outcome = pipeline.machine.snapshot().outcomes.get(&envelope).unwrap().clone();
    assert!(outcome.result.unwrap_err().is_too_soon());
    assert!(!pipeline.machine.knows(&digest(&rekey)));

    // Fast clocks admit it early. The pools then keep it, with or without debt, until consensus time lets it pass.
    let start = pipeline.clock;
    pipeline.clock.0 += STEP_INTERVAL_MS;
    pipeline.submit(&rekey).unwrap();
    pipeline.clock = start;
    pipeline.incur_debt();
    while !pipeline.machine.knows(&digest(&rekey)) {
        assert!(pipeline.is_in_every_pool(&digest(&rekey)) && pipeline.clock < start.later_by(30));
        pipeline.propose();
    }
    assert!(pipeline.machine.accepted(&digest(&rekey)));
}
