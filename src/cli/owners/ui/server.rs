//! The HTTP server: the page's files, and `POST /api`, which is private to that page.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::http::{Method, Request, StatusCode, header};
use axum::response::{IntoResponse, Response};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use serde::Deserialize;
use tokio::net::TcpListener;
use tokio::sync::Semaphore;

use super::assets;
use super::commands::Commands;
use super::guard::{Denial, Guard};
use super::jobs::Jobs;
use super::query::Query;
use super::task::Task;
use crate::limits::{MAX_UI_CONNECTIONS, MAX_UI_REQUEST};

const SECURITY_HEADERS: [(&str, &str); 6] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; font-src 'self'; connect-src 'self'; \
         base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; \
         trusted-types 'none'",
    ),
    ("cross-origin-opener-policy", "same-origin"),
    ("cross-origin-resource-policy", "same-origin"),
    ("referrer-policy", "same-origin"),
    ("x-content-type-options", "nosniff"),
    ("cache-control", "no-store"),
];

/// The pause after a failed `accept`, as when file descriptors have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Call {
    Query(Query),
    Start(Box<Task>),
    Approve(u64),
    Decline(u64),
}

struct Server {
    guard: Guard,
    commands: Arc<Commands>,
    jobs: Jobs,
}

pub(super) async fn serve(listener: TcpListener, guard: Guard, commands: Commands) {
    let server = Arc::new(Server { guard, commands: Arc::new(commands), jobs: Jobs::default() });
    let slots = Arc::new(Semaphore::new(MAX_UI_CONNECTIONS));
    while let Ok(slot) = Arc::clone(&slots).acquire_owned().await {
        let Ok((stream, _)) = listener.accept().await else {
            tokio::time::sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let server = Arc::clone(&server);
        let service = service_fn(move |request| {
            let server = Arc::clone(&server);
            async move { Ok::<_, Infallible>((SECURITY_HEADERS, server.respond(request).await).into_response()) }
        });
        // With a timer, hyper closes connections that send no request.
        let connection = http1::Builder::new().timer(TokioTimer::new()).serve_connection(TokioIo::new(stream), service);
        tokio::spawn(async move {
            let _ = connection.await;
            drop(slot);
        });
    }
}

impl Server {
    async fn respond(&self, request: Request<Incoming>) -> Result<Response, Denial> {
        self.guard.check_host(request.headers())?;
        if request.method() != Method::POST || request.uri().path() != "/api" {
            let file = assets::find(request.uri().path()).filter(|_| request.method() == Method::GET);
            let (media_type, content) = file.ok_or_else(|| (StatusCode::NOT_FOUND, "Not found.".to_owned()))?;
            return Ok(([(header::CONTENT_TYPE, media_type)], content).into_response());
        }
        self.guard.check_caller(request.headers())?;
        let Ok(body) = Limited::new(request.into_body(), MAX_UI_REQUEST).collect().await else {
            return Err((StatusCode::PAYLOAD_TOO_LARGE, format!("The request exceeds {MAX_UI_REQUEST} bytes.")));
        };
        let call = serde_json::from_slice(&body.to_bytes())
            .map_err(|error| (StatusCode::BAD_REQUEST, format!("Invalid request: {error}")))?;
        let commands = Arc::clone(&self.commands);
        let step = match call {
            Call::Query(query) => self.jobs.start(move |_| async move { query.run(&commands).await }).await,
            Call::Start(task) => {
                let run = move |reviewer| async move {
                    match task.prepare(&commands) {
                        Ok(work) => work.run(&reviewer).await,
                        Err(invalid) => invalid.finish(),
                    }
                };
                self.jobs.start(run).await
            }
            Call::Approve(review) => self.jobs.answer(review, true).await,
            Call::Decline(review) => self.jobs.answer(review, false).await,
        };
        Ok(Json(step).into_response())
    }
}
