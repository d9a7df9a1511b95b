//! Skips a test at run time, which the standard harness cannot do.

use std::env;
use std::fs::File;
use std::io::{self, Write};

/// The harness names each test's thread after the test.
pub fn test_name() -> String {
    std::thread::current().name().expect("called on the test's own thread").to_owned()
}

/// Records that this machine cannot run the current test, for `tests/runner` to count. Panics in CI.
pub fn skip(reason: &str) {
    assert!(!env::var("CI").is_ok_and(|value| value == "true"), "no test may be skipped in CI: {reason}");
    let line = format!("skipped {}: {reason}\n", test_name());
    match env::var_os("TORRENS_SKIPPED_TESTS") {
        Some(path) => File::options().append(true).open(path).unwrap().write_all(line.as_bytes()).unwrap(),
        // The harness would capture and discard the output of `eprint!`.
        None => io::stderr().write_all(line.as_bytes()).unwrap(),
    }
}
