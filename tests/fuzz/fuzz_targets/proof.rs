//! Any bytes as edits to a valid proof.
#![no_main]

#[path = "../../support/crypto_input/mod.rs"]
mod crypto_input;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    crypto_input::proof(bytes);
});
