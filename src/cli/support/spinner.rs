//! Shows the progress of work whose length is unknown.

use std::io::{self, Write};
use std::thread;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressFinish};

use super::output::readable;

const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// A spinner that disappears when it is dropped. Without a terminal, its message is printed at intervals instead.
pub(crate) fn spinner() -> ProgressBar {
    let bar = ProgressBar::new_spinner().with_finish(ProgressFinish::AndClear);
    bar.enable_steady_tick(Duration::from_millis(200));
    if bar.is_hidden() {
        let (bar, mut printed) = (bar.downgrade(), String::new());
        // The work does not depend on this thread.
        let _ = thread::Builder::new().name("progress".into()).spawn(move || {
            loop {
                thread::sleep(LOG_INTERVAL);
                let Some(message) = bar.upgrade().filter(|bar| !bar.is_finished()).map(|bar| bar.message()) else {
                    return;
                };
                if message != printed {
                    let _ = writeln!(io::stderr(), "{}", readable(&message));
                    printed = message;
                }
            }
        });
    }
    bar
}
