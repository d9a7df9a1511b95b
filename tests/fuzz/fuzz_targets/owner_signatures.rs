//! Any bytes as a deed, an endorsement or a pin.
#![no_main]

#[path = "../../support/owner_signature_input.rs"]
mod owner_signature_input;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    owner_signature_input::owner_signatures(bytes);
});
