//! A replica's log: written to standard error, at the level set in `replica.toml`, and rate-limited.
//!
//! Unauthenticated clients can trigger messages in our code and in libraries, for example by resetting HTTP/2 streams
//! or breaking off handshakes. Each call site therefore has a budget of lines. Lines over the budget are dropped, and
//! the call site's next line reports how many.

use std::collections::HashMap;
use std::fmt;
use std::io::{self, IsTerminal};
use std::sync::Mutex;
use std::time::{Duration, Instant};

use tracing::callsite::Identifier;
use tracing::field::{Field, Visit};
use tracing::{Event, Subscriber};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::fmt::format::{self, Writer};
use tracing_subscriber::fmt::time::{FormatTime, SystemTime};
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields, MakeWriter};
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt;

use crate::limits::{LOG_BURST, LOG_LINE_SECONDS};
use torrens_core::throttle::{Limit, TokenBucket, nanos};
use torrens_server::config::replica::LogLevel;

/// Logs from now on; `TORRENS_LOG` overrules the level.
pub fn start(level: LogLevel) {
    let clock = (!is_journal()).then_some(SystemTime);
    let filter = EnvFilter::try_from_env("TORRENS_LOG").unwrap_or_else(|_| EnvFilter::new(level.as_str()));
    subscriber(filter, clock, io::stderr().is_terminal(), io::stderr).init();
}

/// Whether standard error goes to journald, which adds the time. Processes with another one inherit the variable too, so
/// it must name this stream; see systemd.exec(5).
fn is_journal() -> bool {
    let Ok(stream) = rustix::fs::fstat(io::stderr()) else { return false };
    std::env::var("JOURNAL_STREAM").is_ok_and(|named| named == format!("{}:{}", stream.st_dev, stream.st_ino))
}

fn subscriber<W>(filter: EnvFilter, clock: Option<SystemTime>, ansi: bool, writer: W) -> impl Subscriber + Send + Sync
where
    W: for<'w> MakeWriter<'w> + Send + Sync + 'static,
{
    let format = Sparing { format: format::format().without_time().with_target(false), clock, kinds: Mutex::default() };
    // Reporting a failed write would panic if standard error is a file on a full disk, or a closed terminal.
    let builder = tracing_subscriber::fmt().log_internal_errors(false);
    builder.with_env_filter(filter).with_writer(writer).with_ansi(ansi).event_format(format).finish()
}

/// Writes messages as `format` does, and drops those that exceed the budget of their call site.
struct Sparing<F> {
    format: F,
    clock: Option<SystemTime>,
    /// As many as there are places in the source that write.
    kinds: Mutex<HashMap<(Identifier, u64), LineBudget>>,
}

impl<F> Sparing<F> {
    fn write_timestamp(&self, writer: &mut Writer<'_>) -> fmt::Result {
        let Some(clock) = self.clock else { return Ok(()) };
        clock.format_time(writer)?;
        writer.write_char(' ')
    }
}

impl<S, N, F> FormatEvent<S, N> for Sparing<F>
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
    F: FormatEvent<S, N>,
{
    fn format_event(&self, context: &FmtContext<'_, S, N>, mut writer: Writer<'_>, event: &Event<'_>) -> fmt::Result {
        let (metadata, now) = (event.metadata(), Instant::now());
        let mut line = LineOfLog(0);
        event.record(&mut line);
        let dropped = {
            let mut kinds = self.kinds.lock().expect("never poisoned: nothing panics while it is held");
            let budget = kinds.entry((metadata.callsite(), line.0)).or_insert_with(|| LineBudget::new(now));
            budget.take(now)
        };
        match dropped {
            None => return Ok(()),
            Some(0) => {}
            Some(count) => {
                self.write_timestamp(&mut writer)?;
                writeln!(writer, "{:>5} suppressed {count} messages like the following:", metadata.level())?;
            }
        }
        self.write_timestamp(&mut writer)?;
        self.format.format_event(context, writer, event)
    }
}

/// Messages that come by way of the `log` crate share a place; they bring the line of their own.
struct LineOfLog(u64);

impl Visit for LineOfLog {
    fn record_u64(&mut self, field: &Field, value: u64) {
        if field.name() == "log.line" {
            self.0 = value;
        }
    }

    fn record_debug(&mut self, _: &Field, _: &dyn fmt::Debug) {}
}

/// A token bucket for the lines of one call site.
struct LineBudget {
    /// Ticks in nanoseconds since `start`.
    bucket: TokenBucket,
    start: Instant,
    dropped: u64,
}

impl LineBudget {
    fn new(now: Instant) -> Self {
        Self { bucket: TokenBucket::default(), start: now, dropped: 0 }
    }

    /// Whether a message may be written, and how many were not since the last one.
    fn take(&mut self, now: Instant) -> Option<u64> {
        let (line, now) =
            (nanos(Duration::from_secs(LOG_LINE_SECONDS)), nanos(now.saturating_duration_since(self.start)));
        if self.bucket.take(line, line * u64::from(LOG_BURST), now).is_err() {
            Limit::LogRate.count_rejection();
            self.dropped += 1;
            return None;
        }
        Some(std::mem::take(&mut self.dropped))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    #[derive(Clone, Default)]
    struct Written(Arc<Mutex<Vec<u8>>>);

    impl io::Write for Written {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().extend(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// Lines that are written at this level while `talk` runs.
    fn log(level: LogLevel, talk: impl FnOnce()) -> Vec<String> {
        let written = Written::default();
        let writer = written.clone();
        let subscriber = subscriber(EnvFilter::new(level.as_str()), None, false, move || writer.clone());
        tracing::subscriber::with_default(subscriber, talk);
        let text = written.0.lock().unwrap().clone();
        String::from_utf8(text).unwrap().lines().map(str::to_string).collect()
    }

    /// HTTP/2 streams reset in a row made two gigabytes of log a day.
    #[test]
    fn repeated_log_lines_are_rate_limited() {
        let lines = log(LogLevel::Info, || {
            for number in 0..100_000 {
                tracing::warn!(number, "reset too early");
            }
            tracing::warn!("something else");
        });
        assert_eq!(lines.len(), LOG_BURST as usize + 1);
        assert!(lines.last().unwrap().contains("something else"), "each kind has its own");
    }

    #[test]
    fn the_configured_level_applies() {
        let talk = || {
            tracing::error!("e");
            tracing::info!("i");
            tracing::debug!("d");
        };
        for (level, lines) in [(LogLevel::Error, 1), (LogLevel::Warn, 1), (LogLevel::Info, 2), (LogLevel::Trace, 3)] {
            assert_eq!(log(level, talk).len(), lines, "{level:?}");
        }
    }

    #[test]
    fn a_suppressed_line_resumes_later_and_reports_the_number_dropped() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let mut budget = LineBudget::new(start);
        assert!((0..LOG_BURST).all(|_| budget.take(start) == Some(0)));
        assert!((0..7).all(|_| budget.take(at(LOG_LINE_SECONDS - 1)).is_none()));
        assert_eq!(budget.take(at(LOG_LINE_SECONDS)), Some(7));
        assert_eq!(budget.take(at(2 * LOG_LINE_SECONDS - 1)), None);
        assert_eq!(budget.take(at(1_000_000 * LOG_LINE_SECONDS)), Some(1));
        let left = std::iter::from_fn(|| budget.take(at(1_000_000 * LOG_LINE_SECONDS))).count();
        assert_eq!(left, LOG_BURST as usize - 1);
    }
}
