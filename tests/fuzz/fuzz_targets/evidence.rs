//! Any bytes as an auditor's evidence.
#![no_main]

#[path = "../../support/evidence_input.rs"]
mod evidence_input;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    evidence_input::evidence(bytes);
});
