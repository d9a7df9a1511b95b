//! Proxies in front of a testbed's replicas, through which they appear to lag, lie or be down.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::{Request, State};
use axum::http::StatusCode;
use http_body_util::BodyExt;
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::service::TowerToHyperService;
use rand_core::OsRng;
use serde_json::Value;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio_rustls::TlsAcceptor;
use torrens::client::Cluster;
use torrens::client::tls::server_config_for_owners;
use torrens::crypto::ed25519::SecretKey;

use crate::support::testbed::Testbed;

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Mode {
    Correct,
    Down,
    /// Reports titles as they were at the snapshot, and no outcomes.
    Lagging,
    /// Like `Lagging`, but claims the greatest height.
    Lying,
    /// Gives this many replies from the snapshot at the current height, as if the title changed only after them.
    Behind(u8),
    /// Lacks the route for tenures, as release b77f640c does.
    Old,
    /// Never reports the same version of a title twice, as if it changed between any two requests.
    Busy,
    /// Reports that the revocation with this serial number does not fit into the CRL.
    FullCrl(&'static str),
}

struct Shared {
    modes: [Mode; 4],
    /// Replies by path.
    snapshot: BTreeMap<String, Value>,
    requests: u64,
    forgery: Option<Forgery>,
    submitted: BTreeSet<Vec<u8>>,
}

/// Rewrites the body of a reply for a path.
type Forgery = Box<dyn Fn(&str, &mut Value) + Send>;

pub struct Fronts {
    runtime: Runtime,
    shared: Arc<Mutex<Shared>>,
}

impl Fronts {
    /// Redirects the testbed's commands, and keeps the original cluster file as `direct.toml`.
    pub fn start(bed: &Testbed) -> Self {
        let (runtime, path) = (Runtime::new().unwrap(), bed.path("cluster.toml"));
        let shared = Arc::new(Mutex::new(Shared {
            modes: [Mode::Correct; 4],
            snapshot: BTreeMap::new(),
            requests: 0,
            forgery: None,
            submitted: BTreeSet::new(),
        }));
        let mut cluster = Cluster::load(&path).unwrap();
        for (id, replica) in (0u16..).zip(&mut cluster.replicas) {
            let (listener, key) =
                (runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap(), SecretKey::generate(&mut OsRng));
            (replica.api, replica.link) = (listener.local_addr().unwrap().to_string(), key.public());
            let front = Front { id: id.into(), port: bed.http(id), shared: Arc::clone(&shared) };
            let tls = TlsAcceptor::from(Arc::new(server_config_for_owners(&key)));
            runtime.spawn(serve(listener, tls, Router::new().fallback(answer).with_state(front)));
        }
        fs::rename(&path, bed.file("direct.toml")).unwrap();
        fs::write(path, cluster.to_toml()).unwrap();
        Self { runtime, shared }
    }

    pub fn set(&self, modes: [Mode; 4]) {
        self.shared.lock().unwrap().modes = modes;
    }

    /// Makes all four replicas tell the same lie about titles.
    pub fn collude(&self, forgery: impl Fn(&str, &mut Value) + Send + 'static) {
        self.shared.lock().unwrap().forgery = Some(Box::new(forgery));
    }

    /// Every operation that the replicas have seen, whether or not they accepted it.
    pub fn submitted(&self) -> Vec<Vec<u8>> {
        self.shared.lock().unwrap().submitted.iter().cloned().collect()
    }

    pub fn snapshot(&self, bed: &Testbed, titles: impl Iterator<Item = String>) {
        bed.await_execution([0]);
        for path in titles.flat_map(|title| ["", "/tenure"].map(|route| format!("/v1/titles/{title}.{route}"))) {
            let request = Request::get(&path).body(Body::empty()).unwrap();
            let (status, body) = self.runtime.block_on(forward(bed.http(0), request)).unwrap();
            assert_eq!(status, StatusCode::OK, "{path}");
            self.shared.lock().unwrap().snapshot.insert(path, serde_json::from_slice(&body).unwrap());
        }
    }
}

#[derive(Clone)]
struct Front {
    id: usize,
    port: u16,
    shared: Arc<Mutex<Shared>>,
}

async fn serve(listener: TcpListener, tls: TlsAcceptor, router: Router) {
    while let Ok((stream, _)) = listener.accept().await {
        let _ = stream.set_nodelay(true);
        let (handshake, service) = (tls.accept(stream), TowerToHyperService::new(router.clone()));
        tokio::spawn(async move {
            let stream = TokioIo::new(handshake.await.ok()?);
            hyper::server::conn::http1::Builder::new().serve_connection(stream, service).await.ok()
        });
    }
}

async fn answer(State(front): State<Front>, mut request: Request) -> Result<(StatusCode, Bytes), StatusCode> {
    let path = request.uri().path().to_owned();
    if path == "/v1/operations" {
        let bytes = request.body_mut().collect().await.map_err(|_| StatusCode::BAD_REQUEST)?.to_bytes();
        front.shared.lock().unwrap().submitted.insert(bytes.to_vec());
        *request.body_mut() = bytes.into();
    }
    let (mode, saved, number) = {
        let mut shared = front.shared.lock().unwrap();
        shared.requests += 1;
        (shared.modes[front.id], shared.snapshot.get(&path).cloned(), shared.requests)
    };
    match (mode, saved) {
        (Mode::Behind(left @ 1..), Some(mut reply)) => {
            front.shared.lock().unwrap().modes[front.id] = Mode::Behind(left - 1);
            let (_, current) = forward(front.port, request).await.ok_or(StatusCode::BAD_GATEWAY)?;
            reply["height"] = serde_json::from_slice::<Value>(&current).unwrap()["height"].take();
            return Ok((StatusCode::OK, reply.to_string().into()));
        }
        (Mode::Down, _) => return Err(StatusCode::BAD_GATEWAY),
        (Mode::Old, _) if path.ends_with("/tenure") => {
            return Ok((StatusCode::NOT_FOUND, Bytes::from(r#"{"code": "no-such-endpoint", "detail": ""}"#)));
        }
        (Mode::Lagging | Mode::Lying, _) if path.starts_with("/v1/operations/") => return Err(StatusCode::NOT_FOUND),
        (Mode::Lagging | Mode::Lying, Some(mut reply)) => {
            if mode == Mode::Lying {
                reply["height"] = u64::MAX.into();
            }
            return Ok((StatusCode::OK, reply.to_string().into()));
        }
        _ => {}
    }
    let (status, mut body) = forward(front.port, request).await.ok_or(StatusCode::BAD_GATEWAY)?;
    if mode == Mode::Busy && status == StatusCode::OK && path.ends_with('.') {
        let mut reply: Value = serde_json::from_slice(&body).unwrap();
        reply["body"]["sequence"] = number.into();
        reply["body"]["head"] = format!("{number:064x}").into();
        body = reply.to_string().into();
    }
    if let Mode::FullCrl(serial) = mode
        && status == StatusCode::OK
        && path.ends_with("/access")
    {
        let mut reply: Value = serde_json::from_slice(&body).unwrap();
        reply["body"]["unlisted"] = vec![serial].into();
        body = reply.to_string().into();
    }
    if let Some(forgery) = &front.shared.lock().unwrap().forgery
        && status == StatusCode::OK
        && path.starts_with("/v1/titles/")
    {
        let mut reply: Value = serde_json::from_slice(&body).unwrap();
        forgery(&path, &mut reply["body"]);
        body = reply.to_string().into();
    }
    Ok((status, body))
}

async fn forward(port: u16, mut request: Request) -> Option<(StatusCode, Bytes)> {
    *request.uri_mut() = format!("http://127.0.0.1:{port}{}", request.uri()).parse().unwrap();
    let response = Client::builder(TokioExecutor::new()).build_http::<Body>().request(request).await.ok()?;
    Some((response.status(), response.into_body().collect().await.ok()?.to_bytes()))
}
