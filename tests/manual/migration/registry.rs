//! Generates a registry with the shape of a volunteer network: 1,000 delegated domains, 1,000 IPv4 prefixes of which 79 %
//! are longer than /24, and 850 IPv6 prefixes of which 90 % are /48s.

use std::fmt::Write;
use std::fs;
use std::net::{Ipv4Addr, Ipv6Addr};
use std::path::Path;

use torrens::zone::prefix::Prefix;

fn apex(zone: &str) -> String {
    format!("$ORIGIN {zone}.\n$TTL 3600\n@ SOA ns.example. hostmaster.example. 1 3600 600 86400 60\n@ NS ns.example.\n")
}

/// The second is 10.0.0.64/27.
fn ipv4() -> impl Iterator<Item = Prefix> {
    let long = (0..790).map(|index| ((10 << 24) + 64 * index, [26, 27, 28, 29][index as usize % 4]));
    let short = (0..210).map(|index| ((10 << 24) + (1 << 16) + 1024 * index, [24, 24, 23, 22][index as usize % 4]));
    long.chain(short).map(|(first, length)| Prefix::new(Ipv4Addr::from_bits(first).into(), length).unwrap())
}

/// The second is fd00:0:1::/48.
fn ipv6() -> impl Iterator<Item = Prefix> {
    (0..850).map(|index: u16| {
        let (first, length) = match index {
            ..765 => (Ipv6Addr::new(0xfd00, index / 2 * 131, index % 2, 0, 0, 0, 0, 0), 48),
            _ => (Ipv6Addr::new(0xfd42, index, 0, 0, 0, 0, 0, 0), [44, 47, 56, 64][index as usize % 4]),
        };
        Prefix::new(first.into(), length).unwrap()
    })
}

/// Writes the files of `docs/operators/migration.md`, except the root. Every third domain goes to `owner`, and other
/// titles get codes.
/// `is_included` selects titles by their index in each zone. Returns the number of titles.
pub fn write(folder: &Path, owner: &str, is_included: fn(usize) -> bool) -> usize {
    let (mut domains, mut owners) = (apex("net.example"), String::from("title,owner\n"));
    for index in (0..1000).filter(|&index| is_included(index)) {
        let label = if index == 0 { "alice".into() } else { format!("domain-{index}") };
        writeln!(domains, "{label} NS ns1.host-{index}.example.\n{label} NS ns2.host-{index}.example.").unwrap();
        if index % 4 == 1 {
            writeln!(domains, "{label} DS {index} 13 2 {index:064x}").unwrap();
        }
        writeln!(owners, "{label}.net.example,{}", if index % 3 == 0 { owner } else { "" }).unwrap();
    }
    fs::write(folder.join("domains.zone"), domains).unwrap();
    let zones =
        [("ipv4.zone", "10.in-addr.arpa", Vec::from_iter(ipv4())), ("ipv6.zone", "d.f.ip6.arpa", ipv6().collect())];
    for (file, zone, prefixes) in zones {
        let mut text = apex(zone);
        for (index, prefix) in prefixes.into_iter().enumerate().filter(|&(index, _)| is_included(index)) {
            delegate(&mut text, prefix, &format!("ns1.host-{index}.example."));
            writeln!(owners, "{prefix},").unwrap();
        }
        fs::write(folder.join(file), text).unwrap();
    }
    fs::write(folder.join("owners.csv"), &owners).unwrap();
    owners.lines().count() - 1
}

fn delegate(text: &mut String, prefix: Prefix, server: &str) {
    let title = prefix.title();
    if prefix.needs_aliases() {
        writeln!(text, "{title} NS {server}").unwrap();
        for address in prefix.blocks().map(|name| name.to_string()) {
            writeln!(text, "{address} CNAME {}.{title}", address.split('.').next().unwrap()).unwrap();
        }
        return;
    }
    if !prefix.is_aligned() {
        writeln!(text, "{title} TXT \"held by the registry\"").unwrap();
    }
    prefix.blocks().for_each(|block| writeln!(text, "{block} NS {server}").unwrap());
}
