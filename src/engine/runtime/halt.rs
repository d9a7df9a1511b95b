//! Describes the software fault that has halted a replica, and paces its reloads.

use std::fmt::{self, Display};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

use prometheus_client::registry::Registry;

use crate::limits::{FIRST_RELOAD_DELAY, MAX_HALT_CAUSE, MAX_RELOAD_DELAY, RELOAD_DELAY_RESET};
use torrens_core::internal::Backoff;
use torrens_core::metrics::Gauges;

/// Why a replica serves its stored data but takes no part in consensus.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Halt {
    /// The last commit in the database.
    height: u64,
    cause: String,
}

impl Halt {
    /// A panic can quote a client's input, so `cause` is reduced to a short line that needs no escaping.
    pub fn new(height: u64, cause: &str) -> Self {
        let plain = |character: char| match character {
            '"' | '\\' => '\'',
            '!'..='~' => character,
            _ => ' ',
        };
        Self { height, cause: cause.chars().take(MAX_HALT_CAUSE).map(plain).collect() }
    }

    pub fn register_metrics(halt: Option<&Self>, registry: &mut Registry) {
        registry.register(
            "halted",
            "1 if the replica has halted and only serves its stored data",
            Gauges::plain(u64::from(halt.is_some())),
        );
        registry.register(
            "halted_height",
            "Height at which the replica has halted",
            Gauges::by("cause", halt.map(|halt| (&halt.cause, halt.height))),
        );
    }
}

impl Display for Halt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "halted at height {}: {}", self.height, self.cause)
    }
}

/// Turns a panic in `work` into the cause of a halt. The caller must discard whatever `work` was changing.
pub fn catch_panic<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref::<&str>().copied());
        format!("panic: {}", text.unwrap_or("see the log"))
    })
}

/// The cause of a halt if the loader rejects a store that is not damaged.
pub fn unloadable(error: &impl Display) -> String {
    let error = error.to_string();
    format!("the database is intact but does not load: {}", error.trim_start_matches("stored state is damaged: "))
}

/// Backs off between reloads, and starts again after a period without faults.
#[derive(Default)]
pub struct ReloadTimer {
    last: Option<(Instant, Duration)>,
}

impl ReloadTimer {
    /// The time to wait after a fault at `now`.
    pub fn after_fault(&mut self, now: Instant) -> Duration {
        let recent = self.last.filter(|(at, _)| now.duration_since(*at) < RELOAD_DELAY_RESET);
        let previous = recent.map_or(Duration::ZERO, |(_, delay)| delay);
        let delay = Backoff::new(FIRST_RELOAD_DELAY, MAX_RELOAD_DELAY).after(previous);
        self.last = Some((now, delay));
        delay
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_up_to_a_minute_and_resets() {
        let (mut backoff, now) = (ReloadTimer::default(), Instant::now());
        assert_eq!([(); 8].map(|()| backoff.after_fault(now).as_secs()), [1, 2, 4, 8, 16, 32, 60, 60]);
        assert_eq!(backoff.after_fault(now + RELOAD_DELAY_RESET).as_secs(), 1);
    }

    #[test]
    fn a_cause_cannot_add_lines_or_labels() {
        let cause = catch_panic::<()>(|| panic!("a\"}}\nREADY=1\x1b{}", "x".repeat(999))).unwrap_err();
        let halt = Halt::new(7, &cause);
        assert!(halt.to_string().starts_with("halted at height 7: panic: a'} READY=1 xx"), "{halt}");
        assert_eq!(halt.cause.len(), MAX_HALT_CAUSE);
    }
}
