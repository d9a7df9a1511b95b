//! Work that pays for a name ([`torrens_registry::directory::work`]), done.

use std::num::NonZero;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::Instant;

use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_registry::directory::operation::Operation;
use torrens_registry::directory::work::Puzzle;

/// A number that is worth so many tries for this registration, looked for on all cores until then. `tried` counts.
pub fn search(
    registration: &Operation,
    owner: &PublicKey,
    beacon: Option<&Digest>,
    worth: u64,
    tried: &AtomicU64,
    until: Instant,
) -> Option<u64> {
    let threads = thread::available_parallelism().map_or(1, NonZero::get);
    let done = AtomicBool::new(false);
    let look = |first: usize| {
        let mut puzzle = Puzzle::new(registration, owner, beacon);
        let numbers = (first as u64..).step_by(threads);
        let mut numbers = numbers.take_while(|_| !done.load(Ordering::Relaxed) && Instant::now() < until);
        let found = numbers.find(|&number| {
            tried.fetch_add(1, Ordering::Relaxed);
            puzzle.worth(number) >= worth
        });
        done.fetch_or(found.is_some(), Ordering::Relaxed);
        found
    };
    thread::scope(|scope| {
        let searches: Vec<_> = (0..threads).map(|first| scope.spawn(move || look(first))).collect();
        searches.into_iter().filter_map(|search| search.join().ok()?).next()
    })
}
