//! The DNS transports that a replica serves beside UDP, on threads of their own.
//!
//! As many as answer UDP (`workers`). Whatever clients make them do (handshakes above all), the core, the links and the
//! API have theirs. One thread among one: nothing is stolen, nobody is woken, so that a client who pipelines costs one
//! wait, one read and one write for all that it had sent.

use std::sync::Arc;

use anyhow::Context;
use rustls::ServerConfig;
use tokio::runtime::{Builder, Runtime};

use super::cookie_secrets;
use crate::config::ReplicaConfig;
use crate::limits::DNS_WORKERS_STOP_TIMEOUT;
use crate::node::process::listeners::Streams;
use torrens_dns::certificates::Certificates;
use torrens_dns::{Server, https, quic, stream, tls};

/// Running transports; dropped, they end with all that they serve.
pub struct Transports {
    /// There until this is dropped.
    runtime: Option<Runtime>,
    certificates: Arc<Certificates>,
}

impl Transports {
    /// Serves the bound sockets.
    pub fn start(
        config: &ReplicaConfig,
        listeners: Streams,
        server: &Server,
        certificates: Arc<Certificates>,
    ) -> anyhow::Result<Self> {
        let mut builder = Builder::new_multi_thread();
        let runtime = builder.worker_threads(config.dns_workers).thread_name("dns-streams").enable_all().build()?;
        let transports = Self { runtime: Some(runtime), certificates };
        transports.spawn(config, listeners, server)?;
        Ok(transports)
    }

    /// The TLS configuration for API clients that expect an X.509 certificate.
    pub fn https(&self) -> anyhow::Result<Arc<ServerConfig>> {
        Ok(Arc::new(tls::server_config(&self.certificates, &[b"http/1.1"])?))
    }

    fn spawn(&self, config: &ReplicaConfig, listeners: Streams, server: &Server) -> anyhow::Result<()> {
        let Some(runtime) = &self.runtime else { return Ok(()) };
        let _within = runtime.enter();
        runtime.spawn(stream::serve_tcp_on(listeners.tcp.listen()?, server.clone()));
        if let Some(file) = &config.dns_cookie_secrets {
            runtime.spawn(cookie_secrets::watch(file.clone(), Arc::clone(&server.settings)));
        }
        let certificates = Arc::clone(&self.certificates);
        if let Some(listener) = listeners.tls {
            let acceptor = tls::acceptor(&certificates, &[tls::PROTOCOL])?;
            runtime.spawn(tls::serve_tls_on(listener.listen()?, acceptor, server.clone()));
        }
        if let Some(listener) = listeners.https {
            let acceptor = tls::acceptor(&certificates, &https::PROTOCOLS)?;
            runtime.spawn(https::serve_https_on(listener.listen()?, acceptor, server.clone()));
        }
        if let Some(sockets) = listeners.quic {
            let endpoints = sockets.into_iter().map(|socket| quic::listen(socket, &certificates));
            let endpoints = endpoints.collect::<Result<_, _>>().context("cannot serve DNS over QUIC")?;
            runtime.spawn(quic::serve_quic_on(endpoints, server.clone()));
        }
        runtime.spawn(certificates.watch());
        Ok(())
    }
}

impl Drop for Transports {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            // AWS-LC aborts if a worker begins to use it while the process exits. Tokio forbids this wait inside a task.
            std::thread::scope(|scope| drop(scope.spawn(|| runtime.shutdown_timeout(DNS_WORKERS_STOP_TIMEOUT))));
        }
    }
}
