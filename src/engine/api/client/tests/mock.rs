//! A replica that answers from a script.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use tokio::io::{AsyncWriteExt, BufReader};
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_link::tls;

use crate::wire::{Answer, Call, Query, Response, Status};
use crate::{Outcome, Timestamp};

pub struct Mock {
    submissions: Arc<AtomicUsize>,
    /// The revision of the membership that responses claim.
    pub revision: Arc<AtomicU64>,
    server: JoinSet<()>,
}

impl Mock {
    /// A query for which `script` returns `None` gets no response.
    pub fn start(
        listener: TcpListener,
        link_key: &SecretKey,
        script: impl Fn(&Query) -> Option<Answer> + Send + Sync + 'static,
    ) -> Self {
        let acceptor = TlsAcceptor::from(Arc::new(tls::server_config_for_owners(link_key)));
        let (script, submissions, mut server) = (Arc::new(script), Arc::new(AtomicUsize::new(0)), JoinSet::new());
        let revision = Arc::new(AtomicU64::new(0));
        let (counter, claimed) = (Arc::clone(&submissions), Arc::clone(&revision));
        server.spawn(async move {
            let mut connections = JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                let (handshake, script, counter) = (acceptor.accept(stream), Arc::clone(&script), Arc::clone(&counter));
                let claimed = Arc::clone(&claimed);
                connections.spawn(async move {
                    let mut stream = BufReader::new(handshake.await?);
                    while let Ok(Call { id, query }) = Call::read(&mut stream).await {
                        if matches!(query, Query::Submit(_) | Query::SubmitSealed(_)) {
                            counter.fetch_add(1, Ordering::Relaxed);
                        }
                        let Some(answer) = script(&query) else { continue };
                        let (mut frame, revision) = (Vec::new(), claimed.load(Ordering::Relaxed));
                        Response { id, height: 1 << 40, time: Timestamp(1), revision, answer }.write(&mut frame);
                        stream.write_all(&frame).await?;
                        stream.flush().await?;
                    }
                    std::io::Result::Ok(())
                });
            }
        });
        Self { submissions, revision, server }
    }

    pub fn submissions(&self) -> usize {
        self.submissions.load(Ordering::Relaxed)
    }

    /// Frees the port.
    pub async fn stop(mut self) {
        self.server.shutdown().await;
    }
}

/// Reports the membership of the genesis.
pub fn status() -> Answer {
    let next_proposal = torrens_ledger::Basis { sequence: 0, epoch: 0, transition: None };
    Answer::Status(Status { revision: 0, next_proposal, keys: Vec::new() })
}

pub fn outcome(output: &[u8]) -> Answer {
    let result = Ok(output.to_vec());
    Answer::Outcome(Arc::new(Outcome { position: 1, height: 1, time: Timestamp(1), result, signatures: Vec::new() }))
}
