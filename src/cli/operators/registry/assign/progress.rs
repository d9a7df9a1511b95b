//! Runs one step for many rows at once, and shows its progress.

use futures_util::{Stream, StreamExt, stream};
use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};

/// Titles that are read, registered or offered at once.
const CONCURRENCY: usize = 64;

/// The results of `tasks` as they complete. Shows a bar, or a line for every tenth of the work where there is no terminal.
pub(super) fn concurrently<F: Future>(
    what: &'static str,
    tasks: impl ExactSizeIterator<Item = F>,
) -> impl Stream<Item = F::Output> + Unpin {
    let total = tasks.len() as u64;
    let style = ProgressStyle::with_template("{prefix} {pos}/{len} [{bar:30}] {eta}").expect("a valid template");
    let bar = ProgressBar::new(total).with_style(style).with_prefix(what).with_finish(ProgressFinish::AndClear);
    stream::iter(tasks).buffer_unordered(CONCURRENCY).inspect(move |_| {
        bar.inc(1);
        if bar.is_hidden() && bar.position().is_multiple_of((total / 10).max(100)) {
            eprintln!("{what} {}/{total}", bar.position());
        }
    })
}
