//! Any bytes as an UPDATE message.
#![no_main]

#[path = "../../support/update_input.rs"]
mod update_input;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| update_input::update_message(bytes));
