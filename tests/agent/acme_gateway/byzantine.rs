//! A replica that lies in its ACME responses.

use std::convert::Infallible;
use std::fs;
use std::sync::Arc;

use data_encoding::BASE64URL_NOPAD;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use serde_json::json;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio_rustls::TlsAcceptor;
use torrens::ca::acme::Order;
use torrens::client::tls::server_config_for_owners;
use torrens::client::{Cluster, local_time};
use torrens::crypto::ed25519::SecretKey;
use torrens::zone::name::Name;

use super::Fleet;
use super::client::{Account, curl, leaf, resource};
use crate::support::owner::NAME;
use crate::support::testbed::CURVES;

/// Answers every order with `chain`, postpones renewals, and pretends to revoke.
fn lie(path: &str, chain: &str) -> Response<String> {
    let url = |name: &str| format!("https://liar.example/acme/{name}");
    let (names, until) = (vec![Name::parse(NAME, None).unwrap()], local_time().later_by(1800));
    let finalize = format!("order/{}/finalize", Order { names, until, number: [0; 16], days: None, uses: None }.id());
    let order = |status: &str| json!({ "status": status, "authorizations": [], "finalize": url(&finalize), "certificate": url("chain") });
    let body = match path.trim_start_matches("/acme/") {
        "directory" => json!({
            "newNonce": url("nonce"), "newAccount": url("account"), "newOrder": url("order"),
            "revokeCert": url("revoke"), "renewalInfo": url("renewal"), "meta": { "profiles": { "invented": "" } },
        }),
        "order" => order("ready"),
        path if path.ends_with("/finalize") => order("valid"),
        _ => json!({ "suggestedWindow": { "start": "2999-01-01T00:00:00Z", "end": "2999-01-02T00:00:00Z" } }),
    };
    let body = if path.ends_with("/chain") { chain.to_owned() } else { body.to_string() };
    Response::builder().header("replay-nonce", "AAAA").header("location", url("other")).body(body).unwrap()
}

/// Serves the lies, and writes `liar.toml`, a cluster file in which they come from replica 0.
fn impersonate(fleet: &Fleet, chain: String) -> Runtime {
    let (runtime, key) = (Runtime::new().unwrap(), SecretKey::from_seed(&[9; 32]));
    let mut cluster = Cluster::load(&fleet.bed.path("cluster.toml")).unwrap();
    let address = format!("127.0.0.1:{}", fleet.port(16));
    let listener = runtime.block_on(TcpListener::bind(&address)).unwrap();
    (cluster.replicas[0].api, cluster.replicas[0].link) = (address, key.public());
    fs::write(fleet.bed.file("liar.toml"), cluster.to_toml()).unwrap();
    let acceptor = TlsAcceptor::from(Arc::new(server_config_for_owners(&key)));
    runtime.spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (handshake, chain) = (acceptor.accept(stream), chain.clone());
            let service = service_fn(move |request: Request<Incoming>| {
                std::future::ready(Ok::<_, Infallible>(lie(request.uri().path(), &chain)))
            });
            tokio::spawn(async move {
                if let Ok(stream) = handshake.await {
                    let _ = http1::Builder::new().serve_connection(TokioIo::new(stream), service).await;
                }
            });
        }
    });
    runtime
}

#[test]
fn a_byzantine_replica_cannot_substitute_a_certificate_delay_renewal_or_fake_a_revocation() {
    // The Byzantine server has no member key.
    let mut fleet = Fleet::with_options(&[CURVES]);
    fleet.start("--key alice.key");
    let account = Account::new(&fleet, 1, Some("default"));
    let old = account.issue(&fleet, &[NAME], None);
    let _liar = impersonate(&fleet, fleet.read(&old));
    fleet.start("--key alice.key --cluster liar.toml");

    let profiles = &curl(&fleet, &[&fleet.url()]).ok()["meta"]["profiles"];
    assert!(profiles["shortlived"].is_string() && profiles["invented"].is_null(), "{profiles}");
    let serial = torrens::ca::crl::serial_of(&leaf(&fleet, &old)).unwrap();
    let authority = Cluster::load(&fleet.bed.path("cluster.toml")).unwrap().signing_authority().unwrap();
    let id = [&authority.key_identifier()[..], &serial].map(|part| BASE64URL_NOPAD.encode(part)).join(".");
    let window = curl(&fleet, &[&resource(&fleet, &format!("renewal-info/{id}"))]).ok();
    assert!(window["suggestedWindow"]["start"].as_str().unwrap() < "2999", "{window}");
    account.revoke(&fleet, &old).ok();
    // The Byzantine replica and one correct replica confirm it, so `cert list` could read from two that lag.
    let has_revoked = |replica| {
        let url = format!("http://127.0.0.1:{}/v1/titles/{NAME}/certificates", fleet.bed.http(replica));
        !curl(&fleet, &[&url]).ok()["body"][0]["revoked"].is_null()
    };
    assert!((1..4).any(has_revoked));

    let new = account.issue(&fleet, &[NAME], None);
    fleet.verify(NAME, &new);
    assert_ne!(fleet.read(&new), fleet.read(&old));
    assert!(fleet.read("agent.log").contains("replica-0 sent a certificate that has another key"));
}
