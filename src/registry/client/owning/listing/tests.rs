//! Listings against mock replicas that hold a real [`Title`].

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router};
use serde::Serialize;
use serde_json::{Value, json};
use tokio::net::TcpListener;

use super::*;
use crate::connecting::cluster::tests::cluster_of;
use crate::connecting::seen::Seen;
use crate::limits::MAX_CERTIFICATE_PAGE;
use crate::report::lines;
use crate::report::pages::CertificatePage;
use crate::tests::Listener;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_registry::directory::Directory;
use torrens_registry::directory::title::Title;
use torrens_zone::master::ZoneFile;
use torrens_zone::rrset::{Rrset, Rtype};

const HOSTS: usize = 1500;
const CERTIFICATES: u64 = 2 * MAX_CERTIFICATE_PAGE as u64 + 1;

#[derive(Clone, Copy, PartialEq)]
enum Kind {
    Current,
    /// Release 5139d82: it ignores query parameters and has no paged routes.
    Released,
    /// Byzantine: it claims that every page is the last.
    Truncating,
    /// Reports a newer version of the title in every page.
    Busy,
    /// Reports a later registration of the name in every page.
    Reregistered,
}

#[derive(Clone)]
struct Mock {
    kind: Kind,
    title: Arc<Title>,
    pages: Arc<AtomicU64>,
}

fn name(text: &str) -> Name {
    Name::parse(text, None).unwrap()
}

fn host(number: usize) -> Name {
    name(&format!("host{number:04}.fleet.example."))
}

/// Three RRsets per host, so that the first reply ends in the middle of a name. Every 500th host fills a page alone.
fn fleet(hosts: usize) -> Title {
    let mut records = BTreeMap::new();
    for number in 0..hosts {
        let strings = if number % 500 == 499 { 100 } else { 1 };
        let texts = (0..strings).map(|first| [&[200, first][..], &[0; 199]].concat());
        let texts = if strings > 1 { texts.collect() } else { vec![b"\x01x".to_vec()] };
        for (rtype, rdatas) in [(Rtype::A, vec![vec![1; 4]]), (Rtype::TXT, texts), (Rtype::AAAA, vec![vec![1; 16]])] {
            records.insert((host(number), rtype), Rrset::new(rtype, 300, rdatas));
        }
    }
    let file = ZoneFile { apex: name("example."), records };
    let (directory, _) = Directory::genesis(vec![file], SecretKey::from_seed(&[1; 32]).public(), Timestamp(5)).unwrap();
    Title::clone(directory.title(&name("fleet.example.")).unwrap())
}

fn records(title: &Title, wanted: impl Fn(&Name) -> bool) -> Vec<String> {
    let rrsets = title.records.iter().filter(|((owner, _), _)| wanted(owner));
    rrsets.flat_map(|((owner, _), rrset)| lines(owner, rrset)).collect()
}

fn certificate(position: u64) -> CertificateLine {
    let (expires, serial) = (Timestamp(position / 7), format!("{position:040X}"));
    CertificateLine { position, expires, issued: true, account: None, serial, revoked: None }
}

fn answer(body: impl Serialize) -> Json<Value> {
    Json(json!({ "height": 10, "agreed_time": 1000, "body": body }))
}

async fn serve_title(State(mock): State<Mock>, Query(query): Query<Vec<(String, String)>>) -> Json<Value> {
    if query.is_empty() || mock.kind == Kind::Released {
        return answer(TitleReport::from(&*mock.title));
    }
    assert!(query.len() <= MAX_OWNERS_PER_READ);
    let owners = query.iter().filter(|(_, owner)| !owner.is_empty()).map(|(_, owner)| name(owner));
    let slice = TitleSlice::new(&mock.title, &owners.collect());
    answer(TitleSlice { next: slice.next.filter(|_| mock.kind != Kind::Truncating), ..slice })
}

async fn serve_records(State(mock): State<Mock>, Query(query): Query<BTreeMap<String, String>>) -> Json<Value> {
    let page = RecordPage::new(&mock.title, &name(&query["from"]), query.get("limit").map(|it| it.parse().unwrap()));
    let count = mock.pages.fetch_add(1, Ordering::Relaxed) + 1;
    answer(match mock.kind {
        Kind::Truncating => RecordPage { next: None, ..page },
        Kind::Busy => RecordPage { sequence: count, head: Digest([count as u8; 32]), ..page },
        Kind::Reregistered => RecordPage { since: Timestamp(6), ..page },
        Kind::Current | Kind::Released => page,
    })
}

async fn serve_certificates(State(mock): State<Mock>, Query(query): Query<BTreeMap<String, String>>) -> Json<Value> {
    let from: CertificateCursor = query["from"].parse().unwrap();
    let page = CertificatePage::new((from.position..CERTIFICATES).map(certificate), |_| None);
    answer(CertificatePage { next: page.next.filter(|_| mock.kind != Kind::Truncating), ..page })
}

async fn client(title: &Title, kinds: [Kind; 4]) -> Client {
    let (mut apis, pages) = (Vec::new(), Arc::default());
    for (key, kind) in kinds.into_iter().enumerate() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        apis.push(listener.local_addr().unwrap().to_string());
        let whole_list = || async { answer((0..CERTIFICATES).map(certificate).collect::<Vec<_>>()) };
        let router = Router::new().route("/v1/titles/{name}", get(serve_title));
        let router = match kind {
            Kind::Released => router.route("/v1/titles/{name}/certificates", get(whole_list)),
            _ => router
                .route("/v1/titles/{name}/records", get(serve_records))
                .route("/v1/titles/{name}/certificates/page", get(serve_certificates)),
        };
        let router = router
            .fallback(|| async { (StatusCode::NOT_FOUND, Json(json!({ "code": "no-such-endpoint", "detail": "" }))) })
            .with_state(Mock { kind, title: Arc::new(title.clone()), pages: Arc::clone(&pages) });
        tokio::spawn(async move { axum::serve(Listener::new(listener, key), router).await });
    }
    Client::new(cluster_of(&apis), Seen::in_memory())
}

const ONE_TRUNCATES: [Kind; 4] = [Kind::Truncating, Kind::Current, Kind::Current, Kind::Current];

#[tokio::test]
async fn a_large_title_is_read_whole_although_one_replica_truncates_it() {
    let title = fleet(HOSTS);
    let listing = client(&title, ONE_TRUNCATES).await.list_title(&title.name, None).await.unwrap();
    let read = listing.title.body.unwrap();
    assert_eq!((read.omitted, listing.changed), (0, false));
    assert!(read.records == records(&title, |_| true));
}

#[tokio::test]
async fn a_listing_finishes_while_no_two_replies_have_the_same_sequence_number() {
    let title = fleet(HOSTS);
    let listing = client(&title, [Kind::Busy; 4]).await.list_title(&title.name, None).await.unwrap();
    let read = listing.title.body.unwrap();
    assert!(listing.changed && read.records == records(&title, |_| true));
    assert_eq!((read.sequence, read.head), (title.sequence, title.head), "the header is never newer than the records");
}

#[tokio::test]
async fn records_of_different_registrations_are_never_combined() {
    let title = fleet(200);
    let error = client(&title, [Kind::Reregistered; 4]).await.title(&title.name).await.unwrap_err();
    assert!(error.why.contains("released repeatedly"), "{error}");
}

#[test]
fn a_page_older_than_the_header_gets_no_vote() {
    let first = TitleReport { sequence: 3, ..TitleReport::header(&fleet(1)) };
    let version = |since, sequence| Version::of(&first, Timestamp(since), sequence, Digest::ZERO);
    assert_eq!([version(5, 2), version(4, 9)], [None, None]);
    assert_eq!([version(5, 4), version(6, 0)], [Some(Version::Changed), Some(Version::Replaced)]);
}

#[tokio::test]
async fn any_number_of_owners_can_be_read() {
    let title = fleet(HOSTS);
    let client = client(&title, ONE_TRUNCATES).await;
    let absent = ["absent.fleet.example.", "a&b=c.fleet.example.", "other.example."].map(name);
    let odd = (0..HOSTS).rev().filter(|number| number % 2 == 1).map(host);
    let owners: Vec<Name> = odd.chain(absent).chain([host(1)]).collect();
    for owners in [&owners[..], &owners[..1], &[]] {
        let read = client.title_at(&title.name, owners).await.unwrap().body.unwrap();
        let wanted: BTreeSet<&Name> = owners.iter().collect();
        assert!(read.records == records(&title, |owner| wanted.contains(owner)), "{} owners", owners.len());
        assert_eq!((read.omitted, read.head), (0, title.head));
    }
}

#[tokio::test]
async fn replicas_of_the_previous_release_vote_with_current_ones() {
    let title = fleet(100);
    let vote = |title: TitleReport| restrict(TitleSlice { title, next: None }, &[&host(7)]);
    assert_eq!(vote(TitleReport::from(&title)), vote(TitleSlice::new(&title, &[host(7)].into()).title));
    let client = client(&title, [Kind::Released; 4]).await;
    let read = client.title_at(&title.name, &[host(7)]).await.unwrap().body.unwrap();
    assert_eq!((read.records, read.omitted), (records(&title, |owner| *owner == host(7)), 0));
}

#[tokio::test]
async fn what_the_previous_release_cannot_list_is_reported_as_omitted() {
    let title = fleet(200);
    let client = client(&title, [Kind::Released; 4]).await;
    assert_eq!(client.title(&title.name).await.unwrap().body, Some(TitleReport::from(&title)));
    // The 512th RRset is the second of host 170.
    for (owners, is_complete) in [(vec![], true), (vec![host(169)], true), (vec![host(170)], false)] {
        let read = client.title_at(&title.name, &owners).await.unwrap().body.unwrap();
        assert_eq!(read.omitted == 0, is_complete, "{owners:?}");
    }
}

#[tokio::test]
async fn the_name_after_a_gap_is_found_by_either_release() {
    let title = fleet(100);
    for kind in [Kind::Current, Kind::Released] {
        let client = client(&title, [kind; 4]).await;
        let after = async |from: &str| client.first_records_from(&title.name, &name(from)).await.unwrap();
        assert_eq!(after("host0007x.fleet.example.").await, records(&title, |owner| *owner == host(8)));
        assert_eq!(after("z.fleet.example.").await, [""; 0]);
    }
}

#[tokio::test]
async fn all_certificates_are_listed_by_either_release() {
    let (title, all) = (fleet(1), (0..CERTIFICATES).map(certificate).collect::<Vec<_>>());
    for kinds in [ONE_TRUNCATES, [Kind::Released; 4], [Kind::Released, Kind::Released, Kind::Current, Kind::Current]] {
        assert!(client(&title, kinds).await.certificates(&title.name).await.unwrap().body == all);
    }
}
