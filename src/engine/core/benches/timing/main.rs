//! Timing leaks of the operations on secrets, and the CPU time of the BLS protocols. `benches/README.md` describes the
//! methods.

mod cost;
mod dudect;
mod operations;
mod previous;

use std::hint::black_box;
use std::process::ExitCode;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use torrens_core::committee::Committee;

const USAGE: &str = "usage: timing [--seconds SECONDS_PER_OPERATION] [PART_OF_NAME]\n       timing --cost";

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<(), String> {
    let (mut duration, mut filter) = (Duration::from_millis(1500), String::new());
    let mut arguments = std::env::args().skip(1);
    while let Some(argument) = arguments.next() {
        match argument.as_str() {
            // Cargo passes it.
            "--bench" => {}
            "--cost" => return cost::compare(),
            "--seconds" => {
                let seconds = arguments.next().and_then(|text| text.parse().ok()).ok_or(USAGE)?;
                duration = Duration::try_from_secs_f64(seconds).map_err(|_| USAGE)?;
            }
            _ if argument.starts_with('-') => return Err(USAGE.into()),
            _ => filter = argument,
        }
    }
    let mut suite = dudect::Suite::start(duration, filter);
    operations::test_all(&mut suite);
    suite.finish()
}

/// The result of `work`, and the CPU time that this thread spent on it, in microseconds.
#[inline(never)]
fn timed<T>(work: impl FnOnce() -> T) -> (T, f64) {
    let start = clock_gettime(ClockId::ThreadCPUTime);
    let result = black_box(black_box(work)());
    let end = clock_gettime(ClockId::ThreadCPUTime);
    (result, (end.tv_sec - start.tv_sec) as f64 * 1e6 + (end.tv_nsec - start.tv_nsec) as f64 / 1e3)
}

fn percentile(times: &mut [f64], percent: usize) -> f64 {
    let at = (times.len() - 1) * percent / 100;
    *times.select_nth_unstable_by(at, f64::total_cmp).1
}

fn committee() -> Committee {
    Committee::new(4).expect("four replicas are a committee")
}
