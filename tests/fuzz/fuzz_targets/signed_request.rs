//! Validly signed requests with boundary values.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    torrens_fuzz_signed::signed_request::run(bytes);
    // These runs are slow, so only a few inputs get one.
    if let [0xff, rest @ ..] = bytes {
        torrens_fuzz_signed::full_titles::run(rest);
    }
});
