//! A leakage test in the style of dudect: fixed and random secrets in random order, and Welch's t-test on the cropped
//! running times.

#![allow(clippy::disallowed_methods, reason = "a benchmark measures time")]

use std::time::{Duration, Instant};

use rand_core::{OsRng, RngCore};
use torrens_core::crypto::ecdsa::Curve;

use crate::{percentile, timed};

/// An operation leaks if |t| exceeds this in two independent measurements. The second one removes the false alarms
/// that several hundred t-tests would cause.
const THRESHOLD: f64 = 4.5;
/// The percentiles beyond which deviations are discarded, one for each t-test. Interruptions cause long tails.
const CROPS: [usize; 6] = [25, 50, 75, 90, 97, 100];
/// Inputs are prepared in batches, so that no call runs in a processor state that its own preparation left.
const BATCH: usize = 32;
const MIN_SAMPLES: usize = 320;
/// With fewer times in a class, t is too far from a normal distribution.
const MIN_CLASS: usize = 20;

/// The bytes from which an operation derives its secrets.
#[derive(Clone, Copy)]
pub struct Secret(pub [u8; 32]);

impl Secret {
    /// A scalar of BLS12-381 or P-256.
    pub fn big_endian(mut self) -> [u8; 32] {
        self.0[0] &= 0x3f;
        self.0
    }

    /// A scalar of either ECDSA curve. The bytes repeat, so a sparse secret stays sparse.
    pub fn stretched<C: Curve>(self) -> Vec<u8> {
        let mut bytes = Vec::from_iter(self.0.into_iter().cycle().take(size_of::<C::ScalarBytes>()));
        bytes[0] &= 0x3f;
        bytes
    }

    /// A scalar of Curve25519.
    pub fn little_endian(mut self) -> [u8; 32] {
        self.0[31] &= 0x0f;
        self.0
    }
}

pub fn random<const N: usize>() -> [u8; N] {
    let mut bytes = [0; N];
    OsRng.fill_bytes(&mut bytes);
    bytes
}

pub struct Suite {
    duration: Duration,
    filter: String,
    has_matched: bool,
    failures: Vec<String>,
}

impl Suite {
    pub fn start(duration: Duration, filter: String) -> Self {
        println!("| Operation | Samples | Median, µs | Resolution, µs | t, fixed | t, sparse | Leak |");
        println!("|---|--:|--:|--:|--:|--:|---|");
        Self { duration, filter, has_matched: false, failures: Vec::new() }
    }

    /// Requires that the time of `run` is independent of the secret. Public values that go through variable-time code
    /// must be constant, or differ in every call even if the secret is fixed.
    pub fn test<I, O>(&mut self, name: &str, prepare: impl Fn(Secret) -> I, run: impl Fn(&mut I) -> O) {
        if name.contains(&self.filter) {
            self.has_matched = true;
            if self.leaks(name, prepare, run) {
                self.failures.push(format!("timing leak: {name}"));
            }
        }
    }

    /// Requires that a known leak is detected. The filter does not apply.
    pub fn control<I, O>(&mut self, name: &str, prepare: impl Fn(Secret) -> I, run: impl Fn(&mut I) -> O) {
        if !self.leaks(&format!("Control: {name}"), prepare, run) {
            self.failures.push(format!("known leak not detected: {name}; use an idle machine or more --seconds"));
        }
    }

    pub fn finish(mut self) -> Result<(), String> {
        if !self.has_matched {
            self.failures.push(format!("no operation matches {:?}", self.filter));
        }
        if self.failures.is_empty() { Ok(()) } else { Err(self.failures.join("\n")) }
    }

    fn leaks<I, O>(&self, name: &str, prepare: impl Fn(Secret) -> I, run: impl Fn(&mut I) -> O) -> bool {
        let fixed = random();
        let measure = || sample(self.duration, fixed, &prepare, &run);
        let first = measure();
        let summary = if first.leaks() { measure() } else { first };
        let Summary { samples, median, resolution, t: [fixed, sparse] } = summary;
        let verdict = if summary.leaks() { "yes" } else { "no" };
        println!("| {name} | {samples} | {median:.1} | {resolution:.4} | {fixed:.1} | {sparse:.1} | {verdict} |");
        summary.leaks()
    }
}

/// Measures random secrets, `fixed`, and a secret with a single bit set. A repeated secret trains the
/// branch predictor and the caches, and a sparse one takes every shortcut for zeros.
fn sample<I, O>(
    duration: Duration,
    fixed: [u8; 32],
    prepare: &impl Fn(Secret) -> I,
    run: &impl Fn(&mut I) -> O,
) -> Summary {
    let sparse: [u8; 32] = std::array::from_fn(|at| u8::from(at == 16));
    // Initializes lazy tables.
    run(&mut prepare(Secret(random())));
    let (mut times, mut medians, start) = (<[Vec<f64>; 3]>::default(), Vec::new(), Instant::now());
    while start.elapsed() < duration || medians.len() * BATCH < MIN_SAMPLES {
        let classes = random::<BATCH>().map(|byte| usize::from(byte % 3));
        let secrets = classes.map(|class| Secret([random(), fixed, sparse][class]));
        let mut inputs: Vec<I> = secrets.into_iter().map(prepare).collect();
        let measured: Vec<f64> = inputs.iter_mut().map(|input| timed(|| run(input)).1).collect();
        // The speed of a shared core drifts by far more than a small leak, so only deviations within a batch count.
        let median = percentile(&mut measured.clone(), 50);
        medians.push(median);
        for (class, time) in classes.into_iter().zip(measured) {
            times[class].push(time - median);
        }
    }
    Summary::of(&times, percentile(&mut medians, 50))
}

#[derive(Clone, Copy)]
struct Summary {
    samples: usize,
    median: f64,
    /// The difference of means that reaches the threshold, when the outermost tenth is cropped.
    resolution: f64,
    /// The largest |t| of each fixed class against the random one.
    t: [f64; 2],
}

impl Summary {
    fn of(times: &[Vec<f64>; 3], median: f64) -> Self {
        let [random, fixed, sparse] = times;
        let largest = |class: &Vec<f64>| {
            let tests = CROPS.iter().filter_map(|&crop| welch(class, random, crop));
            tests.map(|(difference, error)| difference.abs() / error).fold(0.0, f64::max)
        };
        Self {
            samples: times.iter().map(Vec::len).sum(),
            median,
            resolution: welch(fixed, random, 90).map_or(f64::NAN, |(_, error)| THRESHOLD * error),
            t: [fixed, sparse].map(largest),
        }
    }

    fn leaks(&self) -> bool {
        self.t.iter().any(|&t| t > THRESHOLD)
    }
}

/// The difference of the means and its standard error, without the deviations beyond a percentile of both classes.
fn welch(left: &[f64], right: &[f64], crop: usize) -> Option<(f64, f64)> {
    let limit = percentile(&mut left.iter().chain(right).map(|time| time.abs()).collect::<Vec<_>>(), crop);
    let moments = |times: &[f64]| {
        let kept: Vec<f64> = times.iter().copied().filter(|time| time.abs() <= limit).collect();
        let count = kept.len() as f64;
        let mean = kept.iter().sum::<f64>() / count;
        let variance = kept.iter().map(|time| (time - mean).powi(2)).sum::<f64>() / (count - 1.0);
        (kept.len() >= MIN_CLASS).then_some((mean, variance / count))
    };
    let (left, right) = (moments(left)?, moments(right)?);
    Some((left.0 - right.0, (left.1 + right.1).sqrt()))
}
