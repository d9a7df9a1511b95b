//! Runs the user's hook. Events reach it only on standard input, so no text from the cluster is ever shell syntax.

use std::io;
use std::process::Stdio;
use std::time::Duration;

use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use crate::limits::WATCH_HOOK_TIMEOUT_S;

pub(super) async fn run(command: &str, input: &str) -> io::Result<()> {
    let mut shell = Command::new("/bin/sh");
    // Standard output is reserved for events.
    let mut child =
        shell.args(["-c", command]).stdin(Stdio::piped()).stdout(io::stderr()).kill_on_drop(true).spawn()?;
    let finished = async {
        if let Some(mut stdin) = child.stdin.take() {
            // A hook need not read its input. Its exit status decides.
            let _ = stdin.write_all(input.as_bytes()).await;
        }
        child.wait().await
    };
    let status = tokio::time::timeout(Duration::from_secs(WATCH_HOOK_TIMEOUT_S), finished).await;
    let status = status.map_err(|_| io::Error::other(format!("it ran for more than {WATCH_HOOK_TIMEOUT_S} s")))??;
    if status.success() { Ok(()) } else { Err(io::Error::other(status.to_string())) }
}
