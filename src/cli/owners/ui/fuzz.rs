//! The fuzz target of the page's API. It covers a request up to the point where a command would run.

use std::net::{Ipv4Addr, SocketAddr};

use axum::http::{HeaderMap, HeaderValue, header};
use clap::Parser;

use super::commands::{Commands, Key};
use super::guard::Guard;
use super::server::Call;
use super::work::{Source, Work};
use crate::cli::support::cluster::ClusterArgs;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_zone::name::Name;

/// Treats `bytes` as headers and as the body of a request, and returns whether it is a task that could start.
///
/// # Panics
///
/// If the guard admits the bytes as a credential, or a refusal names no field.
pub fn ui_request(bytes: &[u8]) -> bool {
    check_guard(bytes);
    let Ok(Call::Start(task)) = serde_json::from_slice(bytes) else { return false };
    match task.prepare(&commands()) {
        Ok(work) => !matches!(work, Work::Edit(_, Source::Lines(Err(_), _))),
        Err(invalid) => {
            assert!(invalid.finish().ok().is_none_or(|report| report.json["fields"].is_object()));
            false
        }
    }
}

fn check_guard(bytes: &[u8]) {
    let Ok(value) = HeaderValue::from_bytes(bytes) else { return };
    let guard = Guard::new(SocketAddr::from((Ipv4Addr::LOCALHOST, 8000)));
    let origin = HeaderValue::try_from(guard.origin()).expect("an origin is ASCII");
    let headers =
        HeaderMap::from_iter([(header::HOST, value.clone()), (header::ORIGIN, origin), (header::AUTHORIZATION, value)]);
    assert_eq!(guard.check_host(&headers).is_ok(), bytes == b"127.0.0.1:8000");
    assert!(guard.check_caller(&headers).is_err());
}

fn commands() -> Commands {
    #[derive(Parser)]
    struct Options {
        #[command(flatten)]
        cluster: ClusterArgs,
    }
    Commands {
        keys: vec![Key { file: "owner.key".into(), public: PublicKey([1; 32]) }],
        cluster: Options::parse_from(["torrens", "--cluster=cluster.toml"]).cluster,
        zones: Name::parse("names.example.", None).into_iter().collect(),
        certificates: "tls".into(),
    }
}
