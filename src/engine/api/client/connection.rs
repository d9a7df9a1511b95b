//! One TLS connection to a replica, with many calls in flight.

use std::collections::HashMap;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use rustls::ClientConfig;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::{mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep_until, timeout};
use tokio_rustls::TlsConnector;
use tokio_util::io::InspectReader;
use torrens_link::tls;

use super::lock;
use crate::limits::{CLIENT_CONNECT_MS, MAX_WAIT_MS};
use crate::wire::{Call, FrameError, Query, Response};

/// Calls that wait to be written. Further callers wait for room.
const QUEUE: usize = 256;
/// How long a replica may send nothing while a call waits.
pub(super) const MAX_SILENCE: Duration = Duration::from_millis(MAX_WAIT_MS + CLIENT_CONNECT_MS);

/// Why a call got no response.
#[derive(Clone, Debug, thiserror::Error)]
pub(super) enum Failure {
    #[error("{0}")]
    Unreachable(String),
    #[error("it presented an unknown link key")]
    WrongKey,
    #[error("the connection was lost")]
    Lost,
    #[error("it did not respond in time")]
    TimedOut,
    #[error("it has missed a forced recovery")]
    BeforeRecovery,
    #[error("it has not proven its newer membership")]
    UnprovenMembership,
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        match error.get_ref().and_then(|inner| inner.downcast_ref()) {
            Some(rustls::Error::InvalidCertificate(_)) => Self::WrongKey,
            _ => Self::Unreachable(error.to_string()),
        }
    }
}

/// The callers that wait for a response, by call id.
type Waiting = Arc<Mutex<HashMap<u64, oneshot::Sender<Response>>>>;

/// Dropping it closes the connection.
pub(super) struct Connection {
    outgoing: mpsc::Sender<Call>,
    waiting: Waiting,
    last_read: Arc<Mutex<Instant>>,
    next_id: AtomicU64,
    task: AbortHandle,
}

impl Connection {
    pub fn is_open(&self) -> bool {
        !self.outgoing.is_closed()
    }

    pub async fn open(address: &str, config: ClientConfig) -> Result<Self, Failure> {
        let connect = async {
            let stream = TcpStream::connect(address).await?;
            stream.set_nodelay(true)?;
            TlsConnector::from(Arc::new(config)).connect(tls::server_name(), stream).await
        };
        let stream = timeout(Duration::from_millis(CLIENT_CONNECT_MS), connect).await;
        Ok(Self::new(stream.map_err(|_| Failure::TimedOut)??))
    }

    fn new(stream: impl AsyncRead + AsyncWrite + Send + 'static) -> Self {
        let (reader, writer) = tokio::io::split(stream);
        let last_read = Arc::new(Mutex::new(Instant::now()));
        let progress = Arc::clone(&last_read);
        let reader = InspectReader::new(reader, move |_| *lock(&progress) = Instant::now());
        let (outgoing, calls) = mpsc::channel(QUEUE);
        let waiting = Waiting::default();
        let callers = Arc::clone(&waiting);
        let task = tokio::spawn(async move {
            let ended = tokio::select! {
                ended = read_responses(reader, &callers) => ended,
                ended = write_calls(writer, calls) => ended,
            };
            if let Err(error) = ended {
                tracing::debug!(%error, "connection to a replica ended");
            }
        });
        Self { outgoing, waiting, last_read, next_id: AtomicU64::new(0), task: task.abort_handle() }
    }

    /// Sends a query and waits for the response. Closes the connection after [`MAX_SILENCE`]. A replica that
    /// trickles data can prolong the call indefinitely, so the caller needs its own deadline.
    pub async fn call(&self, query: Query) -> Result<Response, Failure> {
        let id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let (sender, response) = oneshot::channel();
        lock(&self.waiting).insert(id, sender);
        let _registration = Registration { waiting: &self.waiting, id };
        let exchange = async {
            self.outgoing.send(Call { id, query }).await.map_err(|_| Failure::Lost)?;
            tokio::select! {
                biased;
                response = response => response.map_err(|_| Failure::Lost),
                () = self.outgoing.closed() => Err(Failure::Lost),
            }
        };
        tokio::select! {
            biased;
            result = exchange => result,
            () = self.silence() => {
                self.task.abort();
                Err(Failure::TimedOut)
            }
        }
    }

    async fn silence(&self) {
        let mut deadline = Instant::now() + MAX_SILENCE;
        while Instant::now() < deadline {
            sleep_until(deadline).await;
            deadline = *lock(&self.last_read) + MAX_SILENCE;
        }
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Forgets a call when its caller stops waiting.
struct Registration<'a> {
    waiting: &'a Waiting,
    id: u64,
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        lock(self.waiting).remove(&self.id);
    }
}

async fn read_responses(reader: impl AsyncRead + Unpin, waiting: &Waiting) -> Result<(), FrameError> {
    let mut reader = BufReader::new(reader);
    loop {
        let response = Response::read(&mut reader).await?;
        let caller = lock(waiting).remove(&response.id);
        if let Some(caller) = caller {
            let _ = caller.send(response);
        }
    }
}

/// Writes all queued calls at once, so that concurrent callers share TLS records and system calls.
async fn write_calls(mut writer: impl AsyncWrite + Unpin, mut calls: mpsc::Receiver<Call>) -> Result<(), FrameError> {
    let mut batch = Vec::new();
    while calls.recv_many(&mut batch, QUEUE).await > 0 {
        let mut bytes = Vec::new();
        batch.drain(..).for_each(|call| call.write(&mut bytes));
        writer.write_all(&bytes).await?;
        writer.flush().await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wire::Answer;
    use tokio::time::sleep;
    use torrens_core::time::Timestamp;

    #[tokio::test(start_paused = true)]
    async fn only_silence_ends_a_call() {
        // The replica sends 1,000 bytes a second, and the whole response takes 101 s.
        for (seconds_sent, is_answered, seconds) in [(0, false, 15), (40, false, 55), (101, true, 101)] {
            let (near, mut far) = tokio::io::duplex(4096);
            let connection = Connection::new(near);
            sleep(2 * MAX_SILENCE).await;
            let replica = async {
                let (id, mut frame) = (Call::read(&mut far).await.unwrap().id, Vec::new());
                let answer = Answer::Value(Some(vec![7; 100_000]));
                Response { id, height: 1, time: Timestamp(1), revision: 0, answer }.write(&mut frame);
                for chunk in frame.chunks(1000).take(seconds_sent) {
                    sleep(Duration::from_secs(1)).await;
                    far.write_all(chunk).await.expect("the client must keep reading");
                }
            };
            let started = Instant::now();
            let (result, ()) = tokio::join!(connection.call(Query::Get(b"a".to_vec())), replica);
            assert_eq!((result.is_ok(), started.elapsed().as_secs()), (is_answered, seconds));
            tokio::task::yield_now().await;
            assert_eq!(connection.is_open(), is_answered);
        }
    }
}
