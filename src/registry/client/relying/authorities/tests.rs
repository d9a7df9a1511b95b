//! A client against fake replicas on loopback, and offline verification across a replaced CA.

use axum::Router;
use axum::routing::get;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::verify::verify_new_time_stamp;
use super::*;
use crate::connecting::cluster::Issuer;
use crate::connecting::cluster::tests::{cluster_of, link_key};
use crate::connecting::head::tests::{head, signed};
use crate::connecting::seen::Seen;
use crate::report::receipt::Part;
use crate::tls::server_config_for_owners;
use torrens_core::codec;
use torrens_core::committee::Committee;
use torrens_core::crypto::ecdsa::testing::{deal, sign};
use torrens_core::crypto::merkle::{self, BucketDigest, Proof};
use torrens_registry::ca::certificate::assemble_signed;
use torrens_registry::ca::renewal::{Founding, FoundingFacts};
use torrens_registry::ca::testing::{NOW, P256_KEY, name};
use torrens_registry::ca::time_stamp::query::Hash;
use torrens_registry::ca::time_stamp::{Content, Facts, certificate::Certificate, response::granted};
use torrens_registry::ca::{self, Place, Request};
use torrens_registry::governance::authorities::{IssuerRevocation, IssuerRevocationReason, IssuerStatus};
use torrens_registry::protocol::head::Head;

/// A root with one issuer, and a certificate and a timestamp from that issuer.
struct Ca {
    set: AuthoritySet,
    leaf: Vec<u8>,
    time_stamp: Vec<u8>,
}

fn content() -> Content {
    Content { hash: Hash::Sha256, has_null: true, digest: [7; 32].into(), nonce: None }
}

impl Ca {
    fn new(seed: u64) -> Self {
        let (committee, mut rng) = (Committee::new(4).unwrap(), ChaCha20Rng::seed_from_u64(seed));
        let keys = [(); 3].map(|()| deal(&committee, &mut rng));
        let [root, issuer, tsa] = keys.each_ref().map(|(key, shares)| move |message: &[u8]| sign(key, shares, message));
        let [root_key, issuer_key, tsa_key] = &keys.each_ref().map(|(key, _)| key.spki_der());
        let zones = &[name("names.example.")];
        let facts =
            FoundingFacts { root_key, issuer_key, tsa_key: Some(tsa_key), zones, created: NOW, root_crl_urls: &[] };
        let founding = Founding::new(&facts).unwrap();
        let signatures: Vec<_> = founding.root_messages().iter().map(|message| root(message)).collect();
        let founded = founding.finish(&signatures, Some(&issuer(founding.tsa_message().unwrap()))).unwrap();
        let (ca, tsa_certificate) = (&founded.certified, founded.tsa.as_deref());
        let set = AuthoritySet::founding(Some((&ca.root, &ca.list)), &ca.issuing, tsa_certificate).unwrap();

        let names = &[name("alice.names.example.")];
        let request =
            Request { title: &names[0], names, public_key: &P256_KEY, days: None, uses: None, title_expires: None };
        let tbs = ca::issue(
            &authority_of(&set, set.active()).unwrap(),
            &request,
            &Place { coin: &[7; 32], position: 1, agreed_time: NOW },
        )
        .unwrap();
        let leaf = assemble_signed(tbs.tbs(), &issuer(tbs.tbs())).unwrap();

        let (content, certificate) = (&content(), Certificate::from_der(tsa_certificate.unwrap()).unwrap());
        let facts = Facts { content, position: 2, time: NOW.0 * 1000 };
        let signature = tsa(&facts.to_be_signed(&certificate).unwrap().into_bytes());
        let token = facts.token_signed(&certificate, &signature, Some(std::slice::from_ref(&ca.issuing)));
        Self { set, leaf, time_stamp: granted(&token.unwrap()) }
    }

    /// The set after `next` has taken over and this root was retired.
    fn replaced_by(&self, next: &Self) -> AuthoritySet {
        let mut set = self.set.clone();
        (set.revision, set.roots[0].retired, set.issuers[0].status) = (5, Some(NOW), IssuerStatus::Retired);
        set.roots.push(next.set.roots[0].clone());
        set.issuers.push(next.set.issuers[0].clone());
        (set.roots[1].number, set.issuers[1].number, set.issuers[1].certificates[0].root) = (1, 1, 1);
        set
    }

    fn verifies_under(&self, set: &AuthoritySet) -> [bool; 2] {
        let intermediates = [self.set.active().certificates[0].certificate.der.clone()];
        let certificate = verify_certificate(set, &self.leaf, &intermediates);
        [certificate.is_ok(), verify_time_stamp(set, &self.time_stamp, &content()).is_ok()]
    }
}

/// Proves `claimed` under the root of a state whose only row is `actual`.
fn proof(actual: &AuthoritySet, claimed: &AuthoritySet) -> Vec<u8> {
    let ((table, key), row) = (row_key(), codec::encode(actual));
    let (entry, bytes) = ((merkle::place(table, &key), merkle::row_content(table, &key, &row)), row.len() as u64);
    let mut root = BucketDigest::new(bytes, std::iter::once((&entry.0, &entry.1))).leaf();
    let (mut empty, mut path) = (BucketDigest::new(0, std::iter::empty()).leaf(), Vec::new());
    for depth in 0..merkle::BUCKETS.ilog2() {
        let is_left = (merkle::bucket_of(&entry.0) >> depth) & 1 == 0;
        root = if is_left { merkle::node(&root, &empty) } else { merkle::node(&empty, &root) };
        path.push(empty);
        empty = merkle::node(&empty, &empty);
    }
    let part = Part::new(vec![codec::encode(claimed)], &Proof { bytes, entries: vec![entry], path });
    serde_json::to_vec(&ConfigurationProof { head: signed(Head { root, ..head(9) }).to_bytes(), part }).unwrap()
}

/// A cluster founded with `ca` whose replicas serve these proofs. `None` is a replica of an earlier release.
async fn cluster(ca: &Ca, proofs: [Option<&Vec<u8>>; 4]) -> Cluster {
    let mut apis = Vec::new();
    for (id, proof) in proofs.into_iter().enumerate() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        apis.push(listener.local_addr().unwrap().to_string());
        let reply = proof.cloned().ok_or(StatusCode::NOT_FOUND);
        let service = TowerToHyperService::new(Router::new().route("/v1/authorities/proof", get(|| async { reply })));
        let tls = TlsAcceptor::from(Arc::new(server_config_for_owners(&link_key(id))));
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let (tls, service, http) = (tls.clone(), service.clone(), hyper::server::conn::http1::Builder::new());
                tokio::spawn(async move {
                    http.serve_connection(TokioIo::new(tls.accept(stream).await.ok()?), service).await.ok()
                });
            }
        });
    }
    let (root, certificate) = (&ca.set.roots[0], ca.set.active().certificates[0].certificate.der.clone());
    let issuer = Some(Issuer { certificate, root_list: root.crl.clone().unwrap().der });
    Cluster { ca: root.certificate.der.clone(), issuer, ..cluster_of(&apis) }
}

#[tokio::test]
async fn an_earlier_release_yields_the_founding_ca() {
    let ca = Ca::new(1);
    let client = Client::new(cluster(&ca, [None; 4]).await, Seen::in_memory());
    let agreed = client.authorities().await.unwrap();
    assert_eq!((agreed.height, agreed.body.revision, &agreed.body.roots), (0, 0, &ca.set.roots));
    assert!(client.chains(&ca.leaf).await.unwrap().is_some());
    assert!(client.chains(&Ca::new(2).leaf).await.unwrap().is_none());
}

#[tokio::test]
async fn the_newest_proof_wins_and_is_never_forgotten() {
    let (ca, folder) = (Ca::new(1), tempfile::tempdir().unwrap());
    let (mut old, new) = (ca.set.clone(), ca.replaced_by(&Ca::new(2)));
    old.revision = 1;
    let (old_proof, new_proof) = (proof(&old, &old), proof(&new, &new));
    let client = |cluster: Cluster| Client::new(cluster.clone(), Seen::in_folder(folder.path(), &cluster));
    let current = client(cluster(&ca, [Some(&old_proof), Some(&new_proof), Some(&new_proof), Some(&new_proof)]).await);
    assert_eq!(current.authorities().await.unwrap().body, new);

    let replayed = client(cluster(&ca, [Some(&old_proof); 4]).await);
    assert_eq!(replayed.known_authorities().unwrap().body, new);
    assert_eq!(replayed.authorities().await.unwrap().body, new);
}

#[tokio::test]
async fn a_root_without_a_proof_is_not_trusted() {
    let ca = Ca::new(1);
    let forged = proof(&ca.set, &ca.replaced_by(&Ca::new(2)));
    let client = Client::new(cluster(&ca, [Some(&forged); 4]).await, Seen::in_memory());
    let client = client.with_timeout(Duration::from_millis(500));
    assert!(client.authorities().await.unwrap_err().why.starts_with("0 of 4 replicas proved"));
    assert_eq!(client.best_authorities().await.unwrap().body.roots, ca.set.roots);
}

#[test]
fn old_timestamps_verify_after_a_replacement_and_new_signatures_only_then() {
    let (old, new) = (Ca::new(1), Ca::new(2));
    let set = old.replaced_by(&new);
    assert_eq!((old.verifies_under(&old.set), new.verifies_under(&old.set)), ([true; 2], [false; 2]));
    assert_eq!((old.verifies_under(&set), new.verifies_under(&set)), ([false, true], [true; 2]));
    assert_eq!(verify_new_time_stamp(&set, &old.time_stamp, &content()).err(), Some(Untrusted::RetiredRoot));
    assert_eq!([&old, &new].map(|ca| is_stranded(&set, &ca.leaf)), [true, false]);
    assert_eq!(bundle(&set), bundle(&new.set));
    let roots = |ca: &Ca| Chains::of(&set, &ca.leaf).unwrap().roots().collect::<Vec<_>>();
    assert_eq!((roots(&old), roots(&new)), (vec![0], vec![1]));
}

#[test]
fn a_retired_root_vouches_for_no_unknown_issuer() {
    let (old, new) = (Ca::new(1), Ca::new(2));
    let mut set = old.replaced_by(&new);
    set.issuers[0].certificates.clear();
    assert_eq!(old.verifies_under(&set), [false; 2]);
    set.roots[0].retired = None;
    assert_eq!(old.verifies_under(&set), [true; 2]);
}

#[test]
fn a_revocation_spares_only_earlier_timestamps_of_an_uncompromised_issuer() {
    let ca = Ca::new(1);
    for (at, reason, is_spared) in [
        (NOW.later_by(1), IssuerRevocationReason::Superseded, true),
        (NOW.later_by(1), IssuerRevocationReason::Compromised, false),
        (Timestamp(NOW.0 - 1), IssuerRevocationReason::Superseded, false),
    ] {
        let mut set = ca.set.clone();
        set.issuers[0].revoked = Some(IssuerRevocation { at, reason });
        assert_eq!(ca.verifies_under(&set), [false, is_spared], "{reason:?} at {at}");
    }
}
