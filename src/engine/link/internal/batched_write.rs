//! Writes that time out on a blocked connection, but not on a slow one.

use std::io;
use std::time::Duration;

use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;

use crate::limits::{WRITE_BATCH, WRITE_TIMEOUT_MS};

/// Writes and flushes all bytes, with a timeout for each batch.
pub async fn write_all(stream: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    let timed_out = |_| io::Error::new(io::ErrorKind::TimedOut, format!("write timed out after {WRITE_TIMEOUT_MS} ms"));
    for batch in bytes.chunks(WRITE_BATCH) {
        let written = async {
            stream.write_all(batch).await?;
            stream.flush().await
        };
        timeout(Duration::from_millis(WRITE_TIMEOUT_MS), written).await.map_err(timed_out)??;
    }
    Ok(())
}
