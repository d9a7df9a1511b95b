//! Any bytes as messages of the invitation exchange.
#![no_main]

#[path = "../../support/invitation_input.rs"]
mod invitation_input;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    invitation_input::invitation(bytes);
});
