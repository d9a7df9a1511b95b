//! Validly signed requests must cause no panic, and must leave a state that loads and then behaves the same.

use torrens_core::crypto::digest::Digest;
use torrens_machine::fixture::Fixture;

use crate::input::Input;
use crate::pipeline::Pipeline;
use crate::requests::{self, KINDS, Kind, LATER_KINDS, Requests};
use crate::{Coverage, deed_growth, post_quantum, setup};

const MAX_STEPS: usize = 48;
const LATER_STEPS: usize = 6;
const DAY: u32 = 86_400;

/// Runs one input.
pub fn run(bytes: &[u8]) -> Coverage {
    let input = &mut Input::new(bytes);
    let (fixture, store) = setup::choose(input);
    let mut pipeline = Pipeline::new(fixture, store);
    for _ in 0..MAX_STEPS {
        if input.is_empty() {
            break;
        }
        match input.below(64) {
            0..58 => request(KINDS, input, fixture, &mut pipeline),
            58..61 => {
                let seconds = input.pick(&[2, 61, 601, 3601, 8000, 3 * DAY, 48 * DAY, 100 * 365 * DAY]);
                pipeline.clock = pipeline.clock.later_by(seconds.into());
                pipeline.propose();
            }
            61..63 => pipeline.reload(),
            _ => (0..4).for_each(|_| pipeline.sign()),
        }
    }
    let input = &mut Input::new(Vec::from_iter(bytes.iter().rev().copied()));
    (0..LATER_STEPS).for_each(|_| request(LATER_KINDS, input, fixture, &mut pipeline));
    if input.one_in(4) {
        deed_growth::flood(input, fixture, &mut pipeline);
    }
    if input.one_in(4) {
        post_quantum::run(input, &mut pipeline);
    }
    pipeline.reload();
    pipeline.propose();
    pipeline.coverage
}

fn request(kinds: &[Kind], input: &mut Input, fixture: &Fixture, pipeline: &mut Pipeline) {
    let (kind, requests) = requests::build(kinds, input, fixture, &pipeline.machine);
    let last = deliver(pipeline, input, requests);
    if last.is_some_and(|digest| is_accepted(pipeline, &digest)) {
        pipeline.coverage.insert(format!("accepted {kind}"));
    }
}

/// What a sample of inputs must reach.
pub fn expected() -> Coverage {
    let others = [
        "selected with debt",
        "selected without debt",
        "accepted a sealed request",
        "metered a step",
        post_quantum::ACCEPTED,
    ];
    let others = others.map(String::from);
    KINDS.iter().chain(LATER_KINDS).map(|(kind, ..)| format!("accepted {kind}")).chain(others).collect()
}

/// Chooses a way into the log. Returns the digest of the last request, if it was admitted unsealed.
pub(crate) fn deliver(pipeline: &mut Pipeline, input: &mut Input, requests: Requests) -> Option<Digest> {
    let mut last = None;
    match input.below(32) {
        0..11 => {
            for request in &requests {
                last = pipeline.submit(request);
                pipeline.propose();
            }
        }
        11..23 => {
            requests.iter().for_each(|request| last = pipeline.submit(request));
            // Debt that arises after admission leaves unchecked requests in the pool.
            let has_debt = input.one_in(2);
            if has_debt {
                pipeline.incur_debt();
            }
            pipeline.propose();
            if has_debt && !input.one_in(4) {
                // Time repays it.
                pipeline.clock = pipeline.clock.later_by(200);
                pipeline.propose();
            }
        }
        23..31 => pipeline.force(requests),
        _ => {
            let envelope = pipeline.submit_sealed(requests.first()?)?;
            pipeline.propose();
            pipeline.sign();
            if pipeline.machine.accepted(&envelope) {
                pipeline.coverage.insert("accepted a sealed request".into());
            }
        }
    }
    last
}

/// Some kinds are remembered without an outcome if they succeed.
pub(crate) fn is_accepted(Pipeline { machine, .. }: &Pipeline, digest: &Digest) -> bool {
    machine.knows(digest) && machine.snapshot().outcomes.get(digest).is_none_or(|outcome| outcome.result.is_ok())
}
