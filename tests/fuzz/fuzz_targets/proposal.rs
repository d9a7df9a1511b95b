//! Any bytes as a proposal or statement.
#![no_main]

#[path = "../../support/proposal_input.rs"]
mod proposal_input;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    proposal_input::proposal(bytes);
});
