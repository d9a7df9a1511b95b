//! Any bytes as the data of a record.
#![no_main]

#[allow(dead_code)] // Two targets share the file.
#[path = "../../support/zone_input.rs"]
mod zone_input;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| zone_input::rdata(bytes));
