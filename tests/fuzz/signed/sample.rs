//! Runs the targets on their corpus and on seeded inputs. `TORRENS_FUZZ` sets the number of seeds, and `TORRENS_SEED`
//! the first.

#![cfg(debug_assertions)]

#[path = "sample/deeds.rs"]
mod deeds;
#[path = "sample/post_quantum.rs"]
mod post_quantum;

use std::panic::catch_unwind;
use std::{env, fs};

use torrens_fuzz_signed::{Coverage, full_titles, signed_peer_message, signed_request};
use torrens_harness::stream::Stream;

fn setting(variable: &str) -> Option<u64> {
    env::var(variable).ok().map(|text| text.parse().expect("a number"))
}

fn sample(target: &str, run: fn(&[u8]) -> Coverage, mut missing: Coverage, usual: u64) {
    let (first, count) = (setting("TORRENS_SEED").unwrap_or(0), setting("TORRENS_FUZZ").unwrap_or(usual));
    let corpus = fs::read_dir(format!("{}/../corpus/{target}", env!("CARGO_MANIFEST_DIR"))).unwrap();
    let files = corpus.map(|entry| entry.unwrap().path()).map(|it| (it.display().to_string(), fs::read(it).unwrap()));
    let seeded = (first..first + count).map(|seed| (format!("seed {seed}"), Stream::new(seed, target, 0).bytes(4096)));
    let mut failures = Vec::new();
    for (label, input) in files.chain(seeded) {
        match catch_unwind(|| run(&input)) {
            Ok(reached) => missing.retain(|situation| !reached.contains(situation)),
            Err(_) => failures.push(label),
        }
    }
    assert!(failures.is_empty(), "{target} panicked on {failures:?}");
    assert!(count < usual || missing.is_empty(), "no input has {missing:?}");
}

#[test]
fn signed_requests_cause_no_panic_and_leave_a_loadable_state() {
    sample("signed_request", signed_request::run, signed_request::expected(), 64);
}

#[test]
fn signed_peer_messages_cause_no_panic_divergence_or_halt() {
    sample("signed_peer_message", signed_peer_message::run, signed_peer_message::expected(), 8);
}

#[test]
fn requests_on_full_titles_pay_for_their_work() {
    // An input takes about as long as 16 of the others.
    let (first, count) = (setting("TORRENS_SEED").unwrap_or(0), (setting("TORRENS_FUZZ").unwrap_or(0) / 16).max(12));
    let mut missing = full_titles::expected();
    for seed in first..first + count {
        println!("seed {seed}");
        // The first byte takes the shapes in turn.
        let reached = full_titles::run(&[vec![seed as u8], Stream::new(seed, "full titles", 0).bytes(8192)].concat());
        missing.retain(|situation| !reached.contains(situation));
    }
    assert!(missing.is_empty(), "no input has {missing:?}");
}
