//! Any bytes as a key, card or cluster file.
#![no_main]

#[path = "../../support/text_input.rs"]
mod text_input;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| text_input::text_file(bytes));
