//! Signals for commands that keep running.
#![allow(unsafe_code)]

use std::io::Read;

use tokio::signal::unix::{SignalKind, signal};

/// Ignores SIGHUP until it is dropped.
///
/// Log rotation and closed terminals send that signal, and systemd does not restart a service that dies of it.
pub(crate) struct IgnoredHangup(libc::sighandler_t);

impl IgnoredHangup {
    pub(crate) fn new() -> Self {
        // SAFETY: ignoring a signal runs no code in a signal handler.
        Self(unsafe { libc::signal(libc::SIGHUP, libc::SIG_IGN) })
    }
}

impl Drop for IgnoredHangup {
    fn drop(&mut self) {
        // SAFETY: this restores the disposition that `signal` returned.
        unsafe { libc::signal(libc::SIGHUP, self.0) };
    }
}

/// Completes at SIGTERM, SIGINT or, if asked, at the end of standard input.
pub(crate) async fn stop(until_stdin_ends: bool) {
    let (Ok(mut terminate), Ok(mut interrupt)) = (signal(SignalKind::terminate()), signal(SignalKind::interrupt()))
    else {
        return;
    };
    let stdin = async {
        if until_stdin_ends {
            let (ended, end) = tokio::sync::oneshot::channel();
            // A thread of its own: the runtime would wait for a blocking task when it shuts down.
            std::thread::spawn(move || {
                let _ = std::io::stdin().read_to_end(&mut Vec::new());
                let _ = ended.send(());
            });
            let _ = end.await;
        } else {
            std::future::pending::<()>().await;
        }
    };
    tokio::select! {
        _ = terminate.recv() => {}
        _ = interrupt.recv() => {}
        () = stdin => {}
    }
}
