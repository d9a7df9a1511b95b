//! Answers take no memory from the allocator, whatever is asked: only a CNAME or DNAME that is followed may, and the
//! first answer on a thread, which gets a place there for reading what changes while the server runs.
//!
//! Allocations are counted as well where strangers choose how much there is to do: they are the same on every machine.

#[path = "support/example_zone.rs"]
mod example_zone;

use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use std::sync::Arc;

use torrens::ca::acme::Account;
use torrens::crypto::ed25519::SecretKey;
use torrens::directory::Directory;
use torrens::dns::{Requestor, Settings, Transport, answer, fetch, query};
use torrens::limits::MAX_SANS;
use torrens::replica::authorizations::Authorizations;
use torrens::replica::machine::judge_account;
use torrens::store::view::View;
use torrens::time::Timestamp;
use torrens::zone::master::parse_zone;
use torrens::zone::name::Name;
use torrens::zone::name_ref::NameBuffer;
use torrens::zone::rrset::{Rrset, Rtype};
use torrens::zone::signed::nsec3::Parameters;
use torrens::zone::signed::{NodeRef, SignedRrset};

/// The system's allocator, counting on this thread.
struct Counting;

thread_local! {
    static ALLOCATIONS: Cell<u64> = const { Cell::new(0) };
}

// SAFETY: every call goes to the system's allocator as it is; counting touches a thread-local number that needs no
// memory and has no destructor.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATIONS.set(ALLOCATIONS.get() + 1);
        // SAFETY: the caller's promises are the system allocator's demands.
        unsafe { System.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        // SAFETY: as above; all memory is the system allocator's.
        unsafe { System.dealloc(pointer, layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        ALLOCATIONS.set(ALLOCATIONS.get() + 1);
        // SAFETY: as above.
        unsafe { System.realloc(pointer, layout, size) }
    }
}

#[global_allocator]
static COUNTING: Counting = Counting;

fn allocations_of(work: impl FnOnce()) -> u64 {
    let before = ALLOCATIONS.get();
    work();
    ALLOCATIONS.get() - before
}

fn question(name: &str, rtype: u16, edns: bool) -> Vec<u8> {
    let mut message = vec![7, 7, 0, 0, 0, 1, 0, 0, 0, 0, 0, u8::from(edns)];
    message.extend_from_slice(Name::parse(name, None).unwrap().as_wire());
    message.extend_from_slice(&rtype.to_be_bytes());
    message.extend_from_slice(&[0, 1]);
    if edns {
        // DO, and a client cookie.
        message.extend_from_slice(&[0, 0, 41, 4, 208, 0, 0, 0x80, 0, 0, 12, 0, 10, 0, 8, 1, 2, 3, 4, 5, 6, 7, 8]);
    }
    message
}

#[test]
fn an_answer_allocates_nothing() {
    answer_without_allocating(example_zone::view());
}

#[test]
fn an_nsec3_answer_allocates_nothing() {
    let (mut view, parameters) = (example_zone::view(), Parameters::default());
    for (apex, zone) in &mut view.zones {
        let signed = |rtype, rdata| SignedRrset { rrset: Rrset::new(rtype, 60, vec![rdata]), rrsig: Some(vec![7; 90]) };
        let hash = |node: NodeRef<'_>| parameters.owner(node.owner(), apex.as_ref()).unwrap().as_ref().to_name();
        let owners: Vec<Name> = zone.nodes().map(hash).collect();
        let zone = Arc::make_mut(zone);
        owners.iter().for_each(|owner| zone.put(owner, signed(Rtype::NSEC3, parameters.nsec3_rdata(true, owner, &[]))));
        zone.put(apex, signed(Rtype::NSEC3PARAM, parameters.rdata()));
        assert!(zone.uses_nsec3());
    }
    answer_without_allocating(view);
}

fn answer_without_allocating(view: View) {
    let settings = Settings::new("counted", [7; 16]);
    let client = Requestor::new(Transport::Udp { max: 1232 }, [192, 0, 2, 1].into(), 1_000_000, &settings);
    let mut out = Vec::with_capacity(4096);
    let (mut counted, mut name) = (0, NameBuffer::default());
    drop(settings.cookies.load());
    let names =
        ["example.", "www.example.", "no.example.", "ent.example.", "a.ns.sub.example.", "x.y.wild.example.", "org."];
    for asked in names {
        for rtype in [1, 2, 6, 28, 43, 46, 47, 255, 65_280] {
            for edns in [true, false] {
                let message = question(asked, rtype, edns);
                let aliased = asked.contains("wild");
                let count = allocations_of(|| {
                    let parsed = [query::parse(&message, &mut name)];
                    fetch(&view, &parsed);
                    let [Ok(parsed)] = parsed else { panic!("a query") };
                    answer(&view, &parsed, &client, &mut out);
                });
                assert!(count == 0 || aliased, "{asked} {rtype}: {count} allocations");
                counted += 1;
            }
        }
    }
    assert_eq!(counted, names.len() * 18);
    assert_eq!(allocations_of(|| drop(vec![0; 9])), 1, "they are counted");
}

/// Each name was looked for at each of its ancestors, as a title, as a zone and as a place that lets the account order. Who
/// had one name, and orders for a hundred of 110 labels beneath it, stopped all replicas.
#[test]
fn an_order_for_long_names_is_checked_as_cheaply_as_one_for_short_ones() {
    const ZONE: &str = "$ORIGIN names.example.\n$TTL 300\n@ SOA ns host 1 3h 1h 2w 5m\n NS ns\nns A 192.0.2.53\n\
                        alice TXT \"a title\"\n";
    let zone = parse_zone(ZONE, "a zone", None, &mut |_| unreachable!("it includes nothing")).unwrap();
    let now = Timestamp(1_800_000_000_000);
    let (directory, _) = Directory::genesis(vec![zone], SecretKey::from_seed(&[1; 32]).public(), now).unwrap();
    let jwk = r#"{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}"#;
    let account = Account::of_jwk(&serde_json::from_str(jwk).unwrap()).unwrap();
    let judge = |labels: usize| {
        let beneath = |number| Name::parse(&format!("{number}.{}alice.names.example.", "a.".repeat(labels)), None);
        let names: Vec<Name> = (0..MAX_SANS).map(|number| beneath(number).unwrap()).collect();
        allocations_of(|| {
            let state = (&directory, &Authorizations::default());
            let (_, refused) = judge_account(state, &account, &names, (now, now)).unwrap_or_else(|_| panic!("a title"));
            assert_eq!(refused.count(), names.len());
        })
    };
    // The first reads what the title lets accounts do, too: once for all.
    let [_, short, long] = [1, 1, 106].map(judge);
    assert_eq!(short, long);
}
