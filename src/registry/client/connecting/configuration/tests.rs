//! A client against fake replicas on loopback that have changed, or lie about it.

mod epochs;
mod recoveries;

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use serde_json::json;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::*;
use crate::Client;
use crate::connecting::cluster::tests::{cluster_of, head_key, link_key};
use crate::connecting::head::tests::{head, signed};
use crate::connecting::seen::Seen;
use crate::relying::receipt::{self, Fact, Unproven};
use crate::report::receipt::{Part, Receipt, Subject};
use crate::tls::server_config_for_owners;
use torrens_core::codec;
use torrens_core::crypto::ed25519::PublicKey;
use torrens_core::crypto::merkle::{self, BucketDigest, Proof};
use torrens_core::rows::Table;
use torrens_registry::directory::primary::ZoneSource;
use torrens_registry::governance::{Member, ZoneConfiguration};
use torrens_registry::protocol::head::SignedHead;
use torrens_registry::signing::rrsig::dnskey_rdata;
use torrens_zone::name::Name;

fn name(text: &str) -> Name {
    Name::parse(text, None).unwrap()
}

fn zone(keys: &[u8]) -> ZoneConfiguration {
    ZoneConfiguration::new(ZoneSource::Titles, keys.iter().map(|&key| dnskey_rdata(&PublicKey([key; 32]))).collect())
}

/// The configuration of [`cluster_of`], with the zone `added.example` as well.
fn configuration(revision: u64) -> Configuration {
    let members = (0..4).map(|id| Member::new(link_key(id + 10).public(), link_key(id).public())).collect();
    let zones = BTreeMap::from([(name("names.example."), zone(&[5])), (name("added.example."), zone(&[6]))]);
    let mut configuration = Configuration::new(members, zones, Vec::new(), PublicKey([1; 32]));
    configuration.revision = revision;
    configuration
}

/// The root of a state whose only row is the configuration, and the parts for `keys` under it.
fn prove(configuration: &Configuration, keys: &[(Table, Vec<u8>)]) -> (Digest, Vec<Part>) {
    prove_row(ConfigurationProof::key(), codec::encode(configuration), keys)
}

fn prove_row((table, key): (Table, Vec<u8>), row: Vec<u8>, keys: &[(Table, Vec<u8>)]) -> (Digest, Vec<Part>) {
    let entry = (merkle::place(table, &key), merkle::row_content(table, &key, &row));
    let (bucket, bytes) = (merkle::bucket_of(&entry.0), row.len() as u64);
    let mut levels = vec![vec![BucketDigest::new(0, std::iter::empty()).leaf(); merkle::BUCKETS]];
    levels[0][bucket] = BucketDigest::new(bytes, std::iter::once((&entry.0, &entry.1))).leaf();
    while let Some(level) = levels.last().filter(|level| level.len() > 1) {
        levels.push(level.chunks(2).map(|pair| merkle::node(&pair[0], &pair[1])).collect());
    }
    let root = levels.pop().unwrap()[0];
    let part = |wanted: &(Table, Vec<u8>)| {
        let index = merkle::bucket_of(&merkle::place(wanted.0, &wanted.1));
        let path = levels.iter().enumerate().map(|(depth, level)| level[(index >> depth) ^ 1]).collect();
        let (bytes, entries) = if index == bucket { (bytes, vec![entry]) } else { (0, Vec::new()) };
        let rows = if (wanted.0, &wanted.1) == (table, &key) { vec![row.clone()] } else { Vec::new() };
        Part::new(rows, &Proof { bytes, entries, path })
    };
    (root, keys.iter().map(part).collect())
}

fn proof_signed_by(configuration: &Configuration, height: u64, sign: impl Fn(Head) -> SignedHead) -> Vec<u8> {
    let (root, mut parts) = prove(configuration, &[ConfigurationProof::key()]);
    let head = sign(Head { root, ..head(height) }).to_bytes();
    serde_json::to_vec(&ConfigurationProof { head, part: parts.remove(0) }).unwrap()
}

fn proof(configuration: &Configuration, height: u64) -> Vec<u8> {
    proof_signed_by(configuration, height, signed)
}

/// A replica that answers over TLS and plain HTTP.
#[derive(Clone, Default)]
struct Fake(Arc<Served>);

#[derive(Default)]
struct Served {
    /// The revision that it claims, and its proof. `None` is a replica of an earlier release.
    offer: Mutex<Option<(u64, Vec<u8>)>>,
    proof_requests: AtomicUsize,
    /// Replaces the default reply to other requests.
    handler: Mutex<Option<Handler>>,
    /// How often the handler was called.
    answered: AtomicUsize,
}

/// Takes the request's path.
type Handler = Box<dyn Fn(&str) -> Response + Send + Sync>;

impl Fake {
    fn offer(&self, revision: u64, proof: &[u8]) {
        *self.0.offer.lock().unwrap() = Some((revision, proof.to_vec()));
    }

    fn answer(&self, handler: impl Fn(&str) -> Response + Send + Sync + 'static) {
        *self.0.handler.lock().unwrap() = Some(Box::new(handler));
    }

    fn proof_requests(&self) -> usize {
        self.0.proof_requests.load(Ordering::SeqCst)
    }

    /// Listens with [`link_key`] `key`, and returns the address.
    async fn listen(&self, key: usize) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let tls = TlsAcceptor::from(Arc::new(server_config_for_owners(&link_key(key))));
        let service = TowerToHyperService::new(Router::new().fallback(respond).with_state(self.clone()));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (tls, service, http) = (tls.clone(), service.clone(), hyper::server::conn::http1::Builder::new());
                tokio::spawn(async move {
                    let mut first = [0];
                    stream.peek(&mut first).await.ok()?;
                    match first {
                        [22] => http.serve_connection(TokioIo::new(tls.accept(stream).await.ok()?), service).await.ok(),
                        _ => http.serve_connection(TokioIo::new(stream), service).await.ok(),
                    }
                });
            }
        });
        address
    }
}

async fn respond(State(fake): State<Fake>, request: Request) -> Response {
    let offer = fake.0.offer.lock().unwrap().clone();
    let mut response = match request.uri().path() {
        PROOF_PATH => {
            fake.0.proof_requests.fetch_add(1, Ordering::SeqCst);
            offer.clone().map(|(_, proof)| proof).ok_or(StatusCode::NOT_FOUND).into_response()
        }
        "/v1/head" => StatusCode::NOT_FOUND.into_response(),
        path => match &*fake.0.handler.lock().unwrap() {
            Some(handler) => {
                fake.0.answered.fetch_add(1, Ordering::SeqCst);
                handler(path)
            }
            None => json!({ "height": 100, "agreed_time": 1000, "body": "account" }).to_string().into_response(),
        },
    };
    if let Some((revision, _)) = offer {
        response.headers_mut().insert(REVISION_HEADER, revision.into());
    }
    response
}

/// Four replicas at their founding addresses, with their founding keys.
async fn founded() -> (Vec<Fake>, Cluster) {
    let (fakes, mut addresses): (Vec<Fake>, _) = ((0..4).map(|_| Fake::default()).collect(), Vec::new());
    for (id, fake) in fakes.iter().enumerate() {
        addresses.push(fake.listen(id).await);
    }
    (fakes, cluster_of(&addresses))
}

/// An address that closes every connection.
async fn abandoned() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move { while listener.accept().await.is_ok() {} });
    address
}

/// Moves all replicas to new addresses and keys. Returns one of them, and their configuration.
async fn moved() -> (Fake, Configuration) {
    let (fake, mut configuration) = (Fake::default(), configuration(7));
    for (id, member) in configuration.members.iter_mut().enumerate() {
        (member.http, member.link_key) = (Some(fake.listen(id + 20).await), link_key(id + 20).public());
    }
    fake.offer(7, &proof(&configuration, 50));
    (fake, configuration)
}

async fn read(client: &Client) -> bool {
    client.acme_account("key").await.is_ok()
}

#[tokio::test]
async fn an_unchanged_or_old_cluster_costs_no_extra_request() {
    let (fakes, anchor) = founded().await;
    fakes[0].offer(FOUNDING_REVISION, b"");
    let client = Client::new(anchor.clone(), Seen::in_memory());
    assert!(read(&client).await);
    assert_eq!((client.refresh().await, client.cluster(), client.configuration()), (Ok(()), &anchor, None));
    assert!(fakes.iter().all(|fake| fake.proof_requests() == 0));
}

#[tokio::test]
async fn a_result_comes_with_the_new_configuration_which_later_clients_reuse() {
    let ((fakes, anchor), folder) = (founded().await, tempfile::tempdir().unwrap());
    let client = || Client::new(anchor.clone(), Seen::in_folder(folder.path(), &anchor));
    let changed = proof(&configuration(2), 50);
    fakes[1..].iter().for_each(|fake| fake.offer(2, &changed));
    let first = client();
    let before = first.cluster();
    assert!(read(&first).await);
    assert_eq!((before.zones.len(), first.cluster().zones.len(), first.anchor()), (1, 2, &anchor));
    assert_eq!(first.cluster().fingerprint(), anchor.fingerprint());

    // Fresh fakes, because requests of the first client may still arrive at the others.
    let (fakes, elsewhere) = founded().await;
    fakes.iter().for_each(|fake| fake.offer(2, &changed));
    let second = Client::new(elsewhere, Seen::in_folder(folder.path(), &anchor));
    assert_eq!(second.cluster().zones, first.cluster().zones);
    assert!(read(&second).await && fakes.iter().all(|fake| fake.proof_requests() == 0));
}

#[tokio::test]
async fn a_client_follows_through_a_replica_whose_key_has_changed() {
    let (fake, configuration) = moved().await;
    let old = [abandoned().await, abandoned().await, abandoned().await, fake.listen(23).await];
    let (anchor, folder) = (cluster_of(&old), tempfile::tempdir().unwrap());
    // No directory can be created below a file.
    let unwritable = folder.path().join("file");
    fs::write(&unwritable, "").unwrap();
    let client = Client::new(anchor.clone(), Seen::in_folder(&unwritable, &anchor));
    assert!(read(&client).await);
    let replica = &client.cluster().replicas[0];
    assert_eq!((Some(&replica.api), replica.link), (configuration.members[0].http.as_ref(), link_key(20).public()));
    assert_eq!(replica.dns, anchor.replicas[0].dns);
}

#[tokio::test]
async fn a_client_without_a_working_address_can_be_given_one() {
    let (_, configuration) = moved().await;
    let old = [abandoned().await, abandoned().await, abandoned().await, abandoned().await];
    let client = Client::new(cluster_of(&old), Seen::in_memory());
    assert!(client.refresh().await.unwrap_err().why.contains("--from"));
    assert!(matches!(client.refresh_from(&old[0]).await, Err(Rejected::Unavailable(_))));
    assert_eq!(client.refresh_from(configuration.members[2].http.as_ref().unwrap()).await, Ok(()));
    assert_eq!(client.refresh().await, Ok(()));
    assert!(read(&client).await);
}

#[tokio::test]
async fn a_byzantine_replica_changes_nothing() {
    let ((fakes, anchor), folder) = (founded().await, tempfile::tempdir().unwrap());
    let seen = Seen::in_folder(folder.path(), &anchor);
    seen.raise(40);
    seen.prove(&signed(head(40)));
    let client = Client::new(anchor.clone(), seen);
    let genuine = proof(&configuration(5), 50);
    fakes[1..].iter().for_each(|fake| fake.offer(5, &genuine));
    assert!(read(&client).await);
    let current = client.cluster().clone();

    let hijacked = |revision| {
        let mut configuration = configuration(revision);
        configuration.members[1].link_key = link_key(30).public();
        configuration
    };
    let mut other_row: ConfigurationProof = serde_json::from_slice(&genuine).unwrap();
    other_row.part.rows[0].0 = codec::encode(&hijacked(9));
    let forged = |head| SignedHead { head, ..signed(self::head(50)) };
    let foreign = |head| signed(Head { network: Digest([0x12; 32]), ..head });
    for (lie, expected) in [
        (proof(&hijacked(4), 45), Ok(())),
        (proof(&hijacked(9), 39), Err(Rejected::Stale { height: 39, seen: 40 })),
        (serde_json::to_vec(&other_row).unwrap(), Err(Rejected::Unproven)),
        (proof_signed_by(&hijacked(9), 60, forged), Err(Rejected::Unproven)),
        (proof_signed_by(&hijacked(9), 60, foreign), Err(Rejected::Unproven)),
        (b"{}".to_vec(), Err(Rejected::Malformed)),
    ] {
        fakes[0].offer(u64::MAX, &lie);
        assert_eq!(client.refresh_from(&anchor.replicas[0].api).await, expected);
        assert!(read(&client).await);
        assert_eq!((client.refresh().await, client.cluster(), client.configuration_revision()), (Ok(()), &current, 5));
    }
    assert_eq!(Client::new(anchor.clone(), Seen::in_folder(folder.path(), &anchor)).cluster(), &current);
}

#[tokio::test]
async fn responses_under_a_replaced_key_do_not_count() {
    let (fakes, anchor) = founded().await;
    let mut configuration = configuration(2);
    for (id, member) in configuration.members.iter_mut().enumerate().skip(1) {
        member.link_key = link_key(id + 20).public();
    }
    let replaced = proof(&configuration, 50);
    fakes.iter().for_each(|fake| fake.offer(2, &replaced));
    let client = Client::new(anchor, Seen::in_memory()).with_timeout(Duration::from_millis(700));
    assert!(!read(&client).await);
}

#[test]
fn a_saved_configuration_is_verified_and_never_goes_back() {
    let (folder, key, network) = (tempfile::tempdir().unwrap(), head_key().0.key(), head(1).network);
    let path = folder.path().join("state/cluster.configuration");
    let anchor = cluster_of(&["a:1", "b:1", "c:1", "d:1"].map(String::from));
    let proven = |revision| ProvenConfiguration::verify(&proof(&configuration(revision), 50), &key, network).unwrap();
    let saved = || ProvenConfiguration::load(&path, &key, network).map(|saved| saved.revision());
    for (revision, expected) in [(3, 3), (2, 3), (4, 4)] {
        proven(revision).save_if_newer(&path, &anchor).unwrap();
        assert_eq!(saved(), Some(expected));
    }
    fs::write(&path, proof_signed_by(&configuration(9), 50, |head| SignedHead { head, ..signed(self::head(1)) }))
        .unwrap();
    assert_eq!(saved(), None);
    proven(2).save_if_newer(&path, &anchor).unwrap();
    assert_eq!(saved(), Some(2));
}

#[tokio::test]
async fn zones_and_their_keys_follow_the_configuration() {
    let (fakes, anchor) = founded().await;
    let client = Client::new(anchor.clone(), Seen::in_memory());
    let keys = || client.cluster().zones.iter().map(|zone| zone.dnskey[0]).collect::<Vec<_>>();
    let publish = |revision, zones: &[(&str, &[u8])]| {
        let mut configuration = configuration(revision);
        configuration.zones = zones.iter().map(|(apex, keys)| (name(apex), zone(keys))).collect();
        let proof = proof(&configuration, 50);
        fakes.iter().for_each(|fake| fake.offer(revision, &proof));
    };
    publish(2, &[("names.example.", &[4, 5]), ("added.example.", &[6]), ("unsigned.example.", &[])]);
    assert!(client.find_zone(&name("a.added.example.")).await.is_some());
    assert_eq!((keys(), client.dnskeys(&anchor.zones[0])), (vec![5, 6], zone(&[4, 5]).dnskeys));
    assert_eq!(client.configuration().unwrap().anchors().len(), 3);

    publish(3, &[("names.example.", &[4])]);
    client.refresh().await.unwrap();
    assert_eq!((keys(), client.dnskeys(&anchor.zones[0])), (vec![4], zone(&[4]).dnskeys));

    publish(4, &[("names.example.", &[4]), ("child.names.example.", &[6]), (".", &[7]), ("other.example.", &[8])]);
    client.refresh().await.unwrap();
    let (within, outside) = client.configuration().unwrap().anchors_within(&anchor);
    let keys = [within, outside].map(|keys| keys.iter().map(|key| key.public_key[0]).collect::<Vec<_>>());
    assert_eq!(keys, [[4, 6], [7, 8]]);

    // A zone that has only a P-256 key stays known.
    let (mut configuration, dnskeys) = (configuration(5), vec![[&[1, 1, 3, 13][..], &[9; 64]].concat()]);
    configuration.zones = [(name("names.example."), zone(&[]))].into();
    configuration.zones.values_mut().for_each(|zone| zone.dnskeys.clone_from(&dnskeys));
    let proof = proof(&configuration, 50);
    fakes.iter().for_each(|fake| fake.offer(5, &proof));
    client.refresh().await.unwrap();
    let zone = &client.cluster().zones[0];
    assert_eq!((zone.anchor(), client.dnskeys(zone)), (None, dnskeys));
}

#[test]
fn a_receipt_for_a_free_name_in_an_added_zone_verifies_with_the_original_file() {
    let anchor = cluster_of(&[1, 2, 3, 4].map(|port| format!("127.0.0.1:{port}")));
    let verify = |text: &str, with_configuration: bool| {
        let subject = Subject::Title(name(text));
        let keys =
            [subject.keys(None), with_configuration.then(ConfigurationProof::key).into_iter().collect()].concat();
        let (root, parts) = prove(&configuration(2), &keys);
        let receipt = Receipt::new(subject, &signed(Head { root, ..head(50) }), parts);
        receipt::verify(&receipt.to_text(), &anchor).map(|proven| proven.fact)
    };
    assert_eq!(verify("a.added.example.", true), Ok(Fact::Free(name("a.added.example."))));
    for (text, with_configuration) in [("a.added.example.", false), ("b.a.added.example.", true), ("a.other.", true)] {
        assert_eq!(verify(text, with_configuration), Err(Unproven::NoTitle(name(text))));
    }
}

#[tokio::test]
async fn a_quorum_excludes_replicas_with_an_unproven_configuration() {
    let (fakes, anchor) = founded().await;
    let has_quorum = async |seconds: u64| {
        let client = Client::new(anchor.clone(), Seen::in_memory()).with_timeout(Duration::from_secs(seconds));
        client.read_quorum("/v1/any", Some::<String>).await.is_ok()
    };
    fakes[0].offer(2, b"");
    assert!(has_quorum(60).await);
    fakes[1].offer(2, b"");
    assert!(!has_quorum(1).await);
    fakes[1].offer(2, &proof(&configuration(2), 50));
    assert!(has_quorum(60).await);
}

#[tokio::test]
async fn a_quorum_excludes_restored_replicas_of_release_680fe25b() {
    let (fakes, anchor) = founded().await;
    for (restored, seconds, has_quorum) in [(1, 60, true), (2, 1, false)] {
        for (index, fake) in fakes.iter().enumerate() {
            let header = (index < restored).then_some([("Torrens-Restored", "1")]);
            fake.answer(move |_| (header, r#"{"height":1,"agreed_time":1,"body":"old"}"#).into_response());
        }
        let client = Client::new(anchor.clone(), Seen::in_memory()).with_timeout(Duration::from_secs(seconds));
        assert_eq!(client.read_quorum("/v1/any", Some::<String>).await.is_ok(), has_quorum);
    }
}
