//! The time to find the title of an address, by the number of prefixes, against that of a name among as many titles.
//!
//! `cargo bench -p torrens-registry --bench prefixes`

#![expect(clippy::disallowed_methods, reason = "a benchmark measures time")]

use std::hint::black_box;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::time::Instant;

use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::time::Timestamp;
use torrens_registry::directory::Directory;
use torrens_registry::directory::rules::NEWEST;
use torrens_zone::master::ZoneFile;
use torrens_zone::name::Name;
use torrens_zone::prefix::{Prefix, Titles};
use torrens_zone::rrset::{Rrset, Rtype};

const LOOKUPS: u32 = 200_000;
const RUNS: usize = 5;

/// The name of a title, and of a host in it.
type Pair = (Name, Name);

fn name(text: &str) -> Name {
    Name::parse(text, None).expect("a valid name")
}

fn in_prefix(first: IpAddr, length: u8) -> Pair {
    let prefix = Prefix::new(first, length).expect("no host bits");
    (prefix.title(), Prefix::from(prefix.last()).title())
}

/// Nanoseconds per lookup of a random host, in the fastest run.
fn measure(apex: &str, titles: Titles, count: u32, pair: impl Fn(u32) -> Pair) -> f64 {
    let (apex, servers) = (name(apex), Rrset::new(Rtype::NS, 300, vec![name("ns.test.").as_wire().to_vec()]));
    let records = (0..count).map(|index| ((pair(index).0, Rtype::NS), servers.clone())).collect();
    let mut file = ZoneFile { apex: apex.clone(), records };
    titles.mark(&mut file);
    let registry = SecretKey::from_seed(&[1; 32]).public();
    let (directory, _) = Directory::genesis_under(vec![file], registry, Timestamp(0), NEWEST).expect("a valid zone");
    let hosts: Vec<Name> = (0..LOOKUPS).map(|step| pair(step.wrapping_mul(2_654_435_761) % count).1).collect();
    let run = |_| {
        let start = Instant::now();
        assert!(hosts.iter().all(|host| black_box(directory.title_in(&apex, host)).is_some()));
        start.elapsed().as_nanos() as f64 / f64::from(LOOKUPS)
    };
    (0..RUNS).map(run).fold(f64::INFINITY, f64::min)
}

fn main() {
    println!("| Titles | Name | IPv4 /27 | ÷ name | IPv6 /48 | ÷ name |\n|--:|--:|--:|--:|--:|--:|");
    for count in [100, 1_000, 10_000, 100_000] {
        let names = measure("example.", Titles::Names, count, |index| {
            (name(&format!("t{index}.example.")), name(&format!("www.t{index}.example.")))
        });
        let v4 = measure("10.in-addr.arpa.", Titles::Prefixes, count, |index| {
            in_prefix(Ipv4Addr::from(10 << 24 | index << 5).into(), 27)
        });
        let v6 = measure("d.f.ip6.arpa.", Titles::Prefixes, count, |index| {
            in_prefix(Ipv6Addr::from(0xfd << 120 | u128::from(index) << 80).into(), 48)
        });
        println!("| {count} | {names:.0} ns | {v4:.0} ns | {:.1} | {v6:.0} ns | {:.1} |", v4 / names, v6 / names);
    }
}
