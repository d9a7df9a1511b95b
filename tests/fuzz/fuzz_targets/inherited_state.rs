//! Any bytes as inherited state.
#![no_main]

#[path = "../../support/inherited_input.rs"]
mod inherited_input;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    inherited_input::inherited_state(bytes);
});
