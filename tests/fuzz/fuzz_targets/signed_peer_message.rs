//! Validly signed peer messages with boundary values.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    torrens_fuzz_signed::signed_peer_message::run(bytes);
});
