use proptest::prelude::*;

use super::*;
use crate::master::parse_records;

fn name(text: &str) -> Name {
    Name::parse(text, None).unwrap()
}

/// The RDATA that a type and its text say, relative to `example.`.
fn wire(rtype: &str, text: &str) -> std::result::Result<Vec<u8>, String> {
    let line = format!("@ {rtype} {text}");
    let rrsets = parse_records(&[line], &name("example."), 300)
        .map_err(|errors| errors.iter().next().unwrap().message.clone())?;
    Ok(rrsets[0].1.rdatas()[0].clone())
}

/// Records of every type that a title may have, as they are printed.
const ZONE: &str = include_str!("../../../../zones/types.example.zone");

/// Of types that stand elsewhere, or that BIND does not know or does not take.
const OTHERS: &[(&str, &str)] = &[
    ("MD", "a.example."),
    ("MF", "a.example."),
    ("HTTPS", "16 . alpn=h2 ohttp"),
    ("A6", "0 2001:db8::1"),
    ("A6", "64 ::1234:5678:1212:5675 a.example."),
    ("A6", "128 a.example."),
    ("A6", "61 ::7:0:0:0:1 a.example."),
    ("SOA", "ns1.example. hostmaster.example. 1 10800 3600 1209600 300"),
    ("KEY", "512 3 15 AAECAwQFBgcICQoLDA0ODw=="),
    ("DNSKEY", "257 3 15 AAECAwQFBgcICQoLDA0ODw=="),
];

/// Type and text of every such record.
fn records() -> impl Iterator<Item = (&'static str, &'static str)> {
    let lines = ZONE.lines().filter(|line| line.starts_with(|first: char| first.is_ascii_lowercase()));
    let record = |line: &'static str| line.split_once(' ').and_then(|(_, record)| record.split_once(' '));
    lines.filter_map(record).chain(OTHERS.iter().copied())
}

#[test]
fn every_type_goes_from_text_to_wire_and_back() {
    for (rtype, text) in records() {
        let bytes = wire(rtype, text).unwrap_or_else(|error| panic!("{rtype} {text}: {error}"));
        assert_eq!(rdata_to_text(rtype_from_text(rtype).unwrap(), &bytes), text, "{rtype}");
    }
    let service_made = ["SIG", "RRSIG", "NSEC", "NSEC3", "NSEC3PARAM", "ZONEMD"];
    for (_, mnemonic, _) in TYPES.iter().filter(|(_, mnemonic, _)| !service_made.contains(mnemonic)) {
        assert!(records().any(|(rtype, _)| rtype == *mnemonic), "{mnemonic} has no record above");
    }
}

#[test]
fn types_that_the_cluster_generates_are_printed_too() {
    let rrsig = "A 15 2 300 20260904170000 20240229235959 57780 example. AQID";
    let mut wire = Vec::new();
    let words: Vec<Token<'_>> = rrsig.split(' ').map(|text| Token { text, quoted: false, glued: false }).collect();
    wire.extend(rdata_from_tokens(Rtype::RRSIG, &words, None).unwrap());
    assert_eq!(rdata_to_text(Rtype::RRSIG, &wire), rrsig);
    assert_eq!(wire[8..12], 1_788_541_200u32.to_be_bytes());

    let nsec = "a.example. A NS SOA MX TXT RRSIG NSEC DNSKEY CAA TYPE65280";
    let words: Vec<Token<'_>> = nsec.split(' ').map(|text| Token { text, quoted: false, glued: false }).collect();
    let wire = rdata_from_tokens(Rtype::NSEC, &words, None).unwrap();
    assert_eq!(rdata_to_text(Rtype::NSEC, &wire), nsec);
}

/// RFC 9460 appendix D.2, RFC 1876 §4 and others: bytes that others compute.
#[test]
fn known_texts_have_known_bytes() {
    let hex = |rtype, text| data_encoding::HEXLOWER.encode(&wire(rtype, text).unwrap());
    assert_eq!(hex("HTTPS", "0 foo.example.com."), "000003666f6f076578616d706c6503636f6d00");
    assert_eq!(hex("SVCB", "16 foo.example.org. port=53"), "001003666f6f076578616d706c65036f726700000300020035");
    assert_eq!(
        hex("SVCB", "16 foo.example.org. (alpn=h2,h3-19 mandatory=ipv4hint,alpn ipv4hint=192.0.2.1)"),
        "001003666f6f076578616d706c65036f72670000000004000100040001000902683205\
         68332d313900040004c0000201"
    );
    assert_eq!(
        hex("SVCB", r#"16 foo.example.org. alpn="f\\\\oo\\,bar,h2""#),
        "001003666f6f076578616d706c65036f726700000100 0c08665c6f6f2c626172026832".replace(' ', "")
    );
    assert_eq!(hex("LOC", "42 21 54 N 71 06 18 W -24m 30m"), "00331613 8917 2dd0 70be 15f0 0098 8d20".replace(' ', ""));
    assert_eq!(hex("CAA", "0 issue \"ca.example\""), "0005697373756563612e6578616d706c65");
    assert_eq!(hex("TXT", "plain \"two words\""), "05706c61696e0974776f20776f726473");
    assert_eq!(hex("MX", "10 MAIL"), "000a046d61696c076578616d706c6500");
}

#[test]
fn the_generic_form_is_validated_against_its_type() {
    assert_eq!(wire("TYPE1", "\\# 4 C0 00 02 01"), wire("A", "192.0.2.1"));
    assert_eq!(wire("A", "\\# 5 c000020100"), Err("A: trailing data after the last RDATA field (1 bytes)".into()));
    assert_eq!(wire("A", "\\# 4 c00002"), Err("A: \\# says 4 bytes and 3 follow".into()));
    assert!(wire("TYPE65280", "abc").unwrap_err().contains("\\# LENGTH HEX"));
}

#[test]
fn invalid_text_is_refused_with_the_reason() {
    for (rtype, text, says) in [
        ("A", "192.0.2.256", "\"192.0.2.256\" is not an IPv4 address"),
        ("A", "192.0.2.1 192.0.2.2", "after the last field of the A record"),
        ("AAAA", "192.0.2.1", "is not an IPv6 address"),
        ("MX", "mail", "is not a number from 0 to 65535"),
        ("MX", "10", "a domain name is missing"),
        ("TXT", "", "at least one string"),
        ("DS", "1 15 2 abcd", "a digest of type 2 has 32 bytes, not 2"),
        ("TLSA", "3 1 1 00", "a digest of type 1 has 32 bytes, not 1"),
        ("TLSA", "3 1 0", "hexadecimal data is missing"),
        ("CAA", "0 is-sue \"x\"", "letters and digits"),
        ("HTTPS", "1 . alpn=h2 alpn=h3", "given twice"),
        ("HTTPS", "1 . mandatory=port", "present among the parameters"),
        ("HTTPS", "1 . no-default-alpn", "requires alpn"),
        ("HTTPS", "1 . colour=red", "is not a service parameter"),
        ("LOC", "91 N 0 E 0m", "not an angle"),
        ("LOC", "42 60 N 0 E 0m", "not an angle"),
        ("CNAME", "\"www\"", "without quotes"),
        ("CNAME", "a..b", "a label is empty"),
        ("SSHFP", "4 2 xyz", "not hexadecimal data"),
        // What a stock BIND or PowerDNS refuses a whole zone for, as a secondary.
        ("NAPTR", "1 1 u x \"!(a!b!\" .", "an expression such as"),
        ("IPSECKEY", "10 0 4 . AQID", "1 for DSA or 2 for RSA"),
        ("RKEY", "1 3 15 AQID", "the RKEY flags must be 0"),
        ("CDNSKEY", "257 3 253 AQID", "private algorithms"),
        ("CERT", "0 0 0 AQID", "0 is not a type of certificate"),
        ("DLV", "1 15 2 abcd", "a digest of type 2 has 32 bytes"),
        ("HTTPS", "0 a. alpn=h2", "(AliasMode) must not have service parameters"),
        ("HTTPS", "1 . alpn=h;2", "one or more protocols"),
        ("HTTPS", "1 . key667=\"a;b\"", "must not contain ( ) or ;"),
        ("HTTPS", "1 . alpn=h2 dohpath=/q", "a path such as /dns-query{?dns}"),
        ("A6", "129 a.", "at most 128 bits"),
        ("KEY", "512 3 15 ###", "not base64 data"),
    ] {
        let error = wire(rtype, text).unwrap_err();
        assert!(error.contains(says), "{rtype} {text}: {error}");
    }
}

#[test]
fn wire_data_that_is_invalid_for_its_type_is_refused() {
    for (rtype, bytes) in [
        (Rtype::A, &[192, 0, 2][..]),
        (Rtype::A, &[192, 0, 2, 1, 0]),
        (Rtype::NS, b"\x03ns1"),
        (Rtype::NS, b"\x03ns1\xc0\x0c"),
        (Rtype::NS, b""),
        (Rtype::MX, &[0]),
        (Rtype::TXT, b""),
        (Rtype::TXT, b"\x05abc"),
        (Rtype(52), &[3]),
        (Rtype::NSEC, b"\x00\x00\x01"),
        (Rtype::NSEC, b"\x00\x00\x01\x00"),
        (Rtype(64), &[0, 1, 0, 0, 3, 0, 2, 0, 80, 0, 3, 0, 2, 0, 81]),
        (Rtype(29), &[1; 16]),
    ] {
        assert!(check_rdata(rtype, bytes).is_err(), "{rtype} {bytes:?}");
    }
    assert!(check_rdata(Rtype(65280), &vec![0; MAX_RDATA + 1]).is_err());
}

#[test]
fn names_in_rdata_are_lowered() {
    assert_eq!(check_rdata(Rtype::MX, b"\x00\x0a\x04MAIL\x00").unwrap(), b"\x00\x0a\x04mail\x00");
}

#[test]
fn hickory_reads_the_same_bytes() {
    use hickory_proto::rr::{RData, RecordType};
    use hickory_proto::serialize::binary::BinEncodable;
    for (rtype, text) in records() {
        // The types that hickory reads without its DNSSEC stack, and writes without compression.
        let known = ["A", "AAAA", "NS", "CNAME", "MX", "SRV", "TLSA", "SSHFP", "CAA", "NAPTR", "CSYNC"];
        if !known.contains(&rtype) {
            continue;
        }
        let record_type = RecordType::from(rtype_from_text(rtype).unwrap().0);
        let theirs = RData::try_from_str(record_type, text).unwrap_or_else(|error| panic!("{rtype} {text}: {error}"));
        assert_eq!(theirs.to_bytes().unwrap(), wire(rtype, text).unwrap(), "{rtype} {text}");
    }
}

fn any_known_type() -> impl Strategy<Value = Rtype> {
    prop_oneof![(0..TYPES.len()).prop_map(|at| Rtype(TYPES[at].0)), any::<u16>().prop_map(Rtype),]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2000))]

    #[test]
    fn arbitrary_bytes_are_validated_and_printed_without_a_panic(rtype in any_known_type(), bytes in proptest::collection::vec(any::<u8>(), 0..64)) {
        let text = rdata_to_text(rtype, &bytes);
        if let Ok(canonical) = check_rdata(rtype, &bytes) {
            prop_assert_eq!(check_rdata(rtype, &canonical).unwrap(), canonical.clone());
            let printed = rdata_to_text(rtype, &canonical);
            let mut entries = crate::master::token::Entries::new(&printed);
            let tokens = entries.next_entry().unwrap().map_or(Vec::new(), |entry| entry.tokens);
            prop_assert_eq!(rdata_from_tokens(rtype, &tokens, None).unwrap(), canonical, "{} {}", rtype, text);
        }
    }

    #[test]
    fn records_with_one_byte_changed_print_what_parses_back(at in any::<proptest::sample::Index>(), place in any::<usize>(), byte: u8) {
        let (rtype, text) = at.get(&records().collect::<Vec<_>>()).to_owned();
        let mut bytes = wire(rtype, text).unwrap();
        let rtype = rtype_from_text(rtype).unwrap();
        if !bytes.is_empty() {
            let place = place % bytes.len();
            bytes[place] = byte;
        }
        if let Ok(canonical) = check_rdata(rtype, &bytes) {
            let printed = rdata_to_text(rtype, &canonical);
            let mut entries = crate::master::token::Entries::new(&printed);
            let tokens = entries.next_entry().unwrap().map_or(Vec::new(), |entry| entry.tokens);
            prop_assert_eq!(rdata_from_tokens(rtype, &tokens, None).unwrap(), canonical);
        }
    }
}

#[test]
fn records_with_the_most_tokens_are_read_back() {
    let all_types: Vec<u8> = (1..=255).flat_map(|window| [window, 32].into_iter().chain([0xff; 32])).collect();
    for (rtype, rdata) in [
        (Rtype(11), [&[192, 0, 2, 1, 17][..], &[0xff; 8192]].concat()),
        (Rtype::TXT, vec![0; crate::limits::MAX_RDATA]),
        (Rtype(62), [&[0; 6][..], &all_types].concat()),
    ] {
        let read = wire(&rtype.to_string(), &rdata_to_text(rtype, &rdata));
        assert_eq!(read.map(|read| read == rdata), Ok(true), "{rtype}");
    }
}
