//! The fuzz target of the page's API. It covers a request up to the point where a command would run.

use std::ffi::OsString;
use std::net::{Ipv4Addr, SocketAddr};

use axum::http::{HeaderMap, HeaderValue, header};
use clap::Parser;

use super::commands::{Bare, Commands, Key};
use super::guard::Guard;
use super::server::Call;
use super::work::Work;
use crate::cli::support::cluster::ClusterArgs;
use crate::cli::support::edit::Edit;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_zone::name::Name;

/// No request may change these options, which select files.
const FILE_OPTIONS: [(&str, &str); 3] =
    [("--key=", "owner.key"), ("--cluster=", "cluster.toml"), ("--file=", "upload")];

/// Treats `bytes` as headers and as the body of a request, and returns whether it is a task that could start.
///
/// # Panics
///
/// If the guard admits the bytes as a credential, or the request selects a file or a command of its own.
pub fn ui_request(bytes: &[u8]) -> bool {
    check_guard(bytes);
    let Ok(Call::Start(task)) = serde_json::from_slice(bytes) else { return false };
    let (line, work) = match task.prepare(&commands()) {
        Ok(prepared) => prepared,
        Err(invalid) => {
            assert!(invalid.finish().ok().is_none_or(|report| report.json["fields"].is_object()));
            return false;
        }
    };
    let line = match &work {
        Work::Upload { upload, .. } => upload.add_to(line, "upload"),
        _ => line,
    };
    let words: Vec<OsString> = line.clone().arguments().collect();
    let options: Vec<&str> = words.iter().filter_map(|word| word.to_str()).take_while(|word| *word != "--").collect();
    for (option, file) in FILE_OPTIONS {
        assert!(options.iter().filter_map(|word| word.strip_prefix(option)).all(|it| it == file), "{options:?}");
    }
    let mut after_subcommand = options.iter().skip_while(|word| !word.starts_with("--"));
    assert!(after_subcommand.all(|word| word.starts_with("--")), "{options:?}");
    match work {
        Work::Edit { remove, add, .. } => line.parse::<Bare>().is_ok_and(|Bare { owner }| {
            Edit::default().remove_lines(&remove, &owner.name).and_then(|it| it.add_lines(&add, &owner.name)).is_ok()
        }),
        Work::Undo { .. } => line.parse::<Bare>().is_ok(),
        // The parser of a recipient reads files, and an order lacks its output file until it runs.
        _ if options.iter().any(|word| word.starts_with("--to=")) || matches!(work, Work::Issue { .. }) => true,
        _ => line.parse::<crate::cli::Cli>().is_ok(),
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
