//! Any bytes as a request of an ACME client, and as an ordered one.
#![no_main]

#[path = "../../support/acme_input.rs"]
mod acme_input;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| acme_input::acme_request(bytes));
