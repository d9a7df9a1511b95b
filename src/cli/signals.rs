//! Shutdown signals for commands that keep running.

use std::io::Read;

use tokio::signal::unix::{SignalKind, signal};

/// Completes at SIGTERM, SIGINT or, if asked, at the end of standard input.
pub(super) async fn stop(until_stdin_ends: bool) {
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
