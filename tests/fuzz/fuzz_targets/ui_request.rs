//! Any bytes as a request to the API of `torrens ui`.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    torrens::cli::internal::ui_request(bytes);
});
