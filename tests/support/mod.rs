//! Real processes for integration tests: the built `torrens`, and the stock tools that users have.
//!
//! Nothing here waits for a fixed time: conditions are asked for until they hold or a deadline is over. Every process
//! is stopped by its number when its value is dropped, after a panic too.

pub mod acme_client;
pub mod acme_input;
pub mod balancer;
pub mod browser;
pub mod corpus;
pub mod crypto_input;
pub mod dns;
pub mod evidence_input;
pub mod example_zone;
mod forced_recovery;
pub mod hosts;
pub mod inherited_input;
pub mod invitation_input;
pub mod lockstep;
pub mod manual;
pub mod namespace;
pub mod nsupdate;
pub mod owner;
pub mod owner_signature_input;
pub mod paths;
pub mod pebble;
pub mod ports;
pub mod process;
pub mod proposal_input;
pub mod proposals;
pub mod replica_tls;
pub mod secondaries;
pub mod skip;
pub mod successor;
pub mod testbed;
pub mod text_input;
pub mod tls;
pub mod update_input;
pub mod verifiers;
pub mod zone_input;

use std::path::Path;
use std::time::{Duration, Instant};

/// How long anything may take that takes a moment when all is well. The machine may be busy with other tests.
pub const SOON: Duration = Duration::from_secs(60);

/// For `LD_PRELOAD`; the dynamic linker expands `$LIB`. The `faketime` wrapper fails on a semaphore that a killed run has left.
pub const LIBFAKETIME: &str = "/usr/$LIB/faketime/libfaketimeMT.so.1";

/// Asks until `check` has a value. Its last complaint is what the panic says when time is over.
#[track_caller]
pub fn eventually<T>(what: &str, check: impl FnMut() -> Result<T, String>) -> T {
    eventually_within(SOON, what, check)
}

#[track_caller]
pub fn eventually_within<T>(limit: Duration, what: &str, mut check: impl FnMut() -> Result<T, String>) -> T {
    let deadline = Instant::now() + limit;
    loop {
        match check() {
            Ok(value) => return value,
            Err(complaint) if Instant::now() > deadline => panic!("{what}: not within {limit:?}: {complaint}"),
            Err(_) => std::thread::sleep(Duration::from_millis(20)),
        }
    }
}

/// Says on standard error what is tried next, with the seconds since the last one.
pub struct Steps(Instant);

impl Steps {
    pub fn new() -> Self {
        Self(Instant::now())
    }

    pub fn next(&mut self, what: &str) {
        eprintln!("[{:6.2} s] {what}", self.0.elapsed().as_secs_f64());
    }
}

/// The last lines of a log file, for a panic's message.
pub fn tail(path: &Path) -> String {
    let text = std::fs::read_to_string(path).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(25)..].join("\n")
}
