use std::collections::BTreeSet;

use super::*;

fn name(text: &str) -> Name {
    Name::parse(text, None).unwrap()
}

fn checked(text: &str) -> Checked {
    let mut no_files = |path: &str| Err(format!("there is no {path}"));
    check_zone(text, "zones/x.zone", Some(name("example.")), &mut no_files)
}

/// The zone, or the first error.
fn zone(text: &str) -> Result<ZoneFile, Finding> {
    let Checked { zone, errors, .. } = checked(text);
    zone.ok_or_else(|| errors.iter().next().unwrap().clone())
}

const HEAD: &str = "$TTL 300\n@ SOA ns hostmaster 1 2 3 4 5\n@ NS ns.other.\n";

fn with_head(text: &str) -> Result<ZoneFile, Finding> {
    zone(&format!("{HEAD}{text}"))
}

fn rdatas(zone: &ZoneFile, owner: &str, rtype: Rtype) -> Vec<String> {
    let rrset = &zone.records[&(name(owner), rtype)];
    rrset.rdatas().iter().map(|rdata| crate::rdata::rdata_to_text(rtype, rdata)).collect()
}

#[test]
fn owner_ttl_and_class_may_be_left_out_or_swapped() {
    let zone = with_head(
        "www IN 60 A 192.0.2.1\n\t61 IN A 192.0.2.2\nA 1h30m A 192.0.2.3\nin CLASS1 TXT in\n$ORIGIN sub\n@ A 192.0.2.4\n",
    )
    .unwrap();
    assert_eq!(zone.apex, name("example."));
    assert_eq!(rdatas(&zone, "www.example.", Rtype::A), ["192.0.2.1", "192.0.2.2"]);
    assert_eq!(zone.records[&(name("www.example."), Rtype::A)].ttl, 60, "the lowest");
    assert_eq!(zone.records[&(name("a.example."), Rtype::A)].ttl, 5400);
    assert_eq!(rdatas(&zone, "in.example.", Rtype::TXT), ["\"in\""]);
    assert_eq!(rdatas(&zone, "sub.example.", Rtype::A), ["192.0.2.4"]);
}

#[test]
fn a_missing_ttl_defaults_to_the_previous_one_or_the_soa_minimum() {
    let ttl = |text: &str, owner: &str| zone(text).unwrap().records[&(name(owner), Rtype::A)].ttl;
    let stated = "@ 99 SOA ns hostmaster 1 2 3 4 77\n@ 88 NS ns\nns 66 A 192.0.2.53\nwww A 192.0.2.1\n";
    assert_eq!(ttl(stated, "www.example."), 66);
    let nowhere = "@ SOA ns hostmaster 1 2 3 4 77\n@ NS ns\nns A 192.0.2.53\n@ 88 TXT x\nwww A 192.0.2.1\n";
    assert_eq!((ttl(nowhere, "ns.example."), ttl(nowhere, "www.example.")), (77, 77));
    assert!(checked(nowhere).warnings.to_string().contains("x.zone:1: no TTL specified: using the SOA MINIMUM, 77"));
}

/// As in BIND and NSD.
#[test]
fn ttls_of_an_included_file_apply_after_it() {
    let mut files = |_: &str| Ok("$TTL 60\n".to_string());
    let text = format!("{HEAD}$INCLUDE ttl.inc\nwww A 192.0.2.1\n");
    let zone = parse_zone(&text, "x.zone", Some(name("example.")), &mut files).unwrap();
    assert_eq!(zone.records[&(name("www.example."), Rtype::A)].ttl, 60);
}

#[test]
fn records_that_the_cluster_generates_are_dropped() {
    let dropped = "@ RRSIG no one reads this\n@ NSEC nor this\nwww NSEC3 1 0\n@ NSEC3PARAM x\n@ ZONEMD y\n\
                   @ DNSKEY 257 3 15 AAAA\n@ CDS 0 0 0 00\n@ CDNSKEY 0 3 0 AA==\n";
    let types: BTreeSet<Rtype> = with_head(dropped).unwrap().records.into_keys().map(|(_, rtype)| rtype).collect();
    assert_eq!(types, [Rtype::NS, Rtype::SOA].into());
    let warnings = checked(&format!("{HEAD}{dropped}")).warnings.to_string();
    let listed = "x.zone:4: RRSIG, NSEC, DNSKEY, NSEC3, NSEC3PARAM, CDS, CDNSKEY, ZONEMD records are not imported";
    assert!(warnings.contains(listed) && warnings.contains("NSEC replaces NSEC3"), "{warnings}");
}

#[test]
fn only_a_signed_transfer_causes_a_warning() {
    let apex = name("example.");
    let warning = |rtype| super::transfer_warning(&apex, [(&apex, Rtype::SOA), (&apex, rtype)].into_iter());
    assert_eq!(warning(Rtype::NS), None);
    assert!(warning(Rtype::DNSKEY).unwrap().contains("DS record"));
}

#[test]
fn other_warnings_do_not_displace_the_dnssec_warning() {
    let Checked { warnings, .. } = checked(&format!("{HEAD}$GENERATE 1-2000 t$ TXT a b\n@ NSEC3PARAM 1 0 0 -\n"));
    assert!(warnings.omitted() > 0 && warnings.to_string().contains("NSEC replaces NSEC3"));
}

#[test]
fn errors_name_file_and_line_and_say_what_to_write() {
    for (text, line, says) in [
        ("www A 192.0.2.300\n", 4, "A: \"192.0.2.300\" is not an IPv4 address such as 192.0.2.1"),
        ("www\n", 4, "missing record type"),
        ("\nwww FOO bar\n", 5, "\"FOO\" is not a record type"),
        ("www CH A 192.0.2.1\n", 4, "class CH is not supported"),
        ("$TTL soon\n", 4, "\"soon\" is not a TTL"),
        ("$ORDER a\n", 4, "unknown directive $ORDER"),
        ("$GENERATE 9-1 a A 192.0.2.$\n", 4, "expected $GENERATE FIRST-LAST OWNER TYPE DATA"),
        ("$ORIGIN\n", 4, "expected $ORIGIN NAME."),
        ("www TXT (\n\"a\"\n", 4, "unmatched opening parenthesis"),
        ("www TXT \"a\n", 4, "unterminated string"),
        ("www A 192.0.2.1\nwww CNAME @\n", 5, "a CNAME cannot coexist with A records"),
        ("www CNAME a\nwww CNAME b\n", 4, "only one record of this type"),
        ("@ SOA ns h 2 2 3 4 5\n", 4, "duplicate SOA record (the first is on line 2)"),
        ("sub SOA ns h 2 2 3 4 5\n", 4, "SOA records at both example. and sub.example."),
        ("www TYPE250 \\# 0\n", 4, "TSIG records cannot be set"),
        ("@ DNAME other.\n", 4, "DNAME record at the apex"),
        ("*.sub NS ns\n", 4, "a wildcard cannot delegate"),
        ("$INCLUDE more.zone\n", 4, "cannot read zones/more.zone: there is no zones/more.zone; also tried more.zone"),
        ("ex\u{e4}mple A 192.0.2.1\n", 4, "\"ex\u{e4}mple\" is not ASCII: write xn--exmple-cua"),
        ("www CNAME \"a\"\n", 4, "write it without quotes"),
    ] {
        let error = with_head(text).unwrap_err();
        assert_eq!((error.file.as_str(), error.line), ("zones/x.zone", line), "{text}: {error}");
        assert!(error.to_string().contains(says), "{text}: {error}");
    }
    let error = with_head("www FOO bar").unwrap_err();
    let shown = "zones/x.zone:4: \"FOO\" is not a record type: expected A, AAAA, TXT, … or TYPEnnn";
    assert_eq!(error.to_string(), shown);
}

#[test]
fn the_generate_directive_expands_to_records() {
    let zone = with_head("$GENERATE 1-3 ${0,2} 60 PTR host-$.${0,3,n}\n").unwrap();
    assert_eq!(rdatas(&zone, "02.example.", Rtype::PTR), ["host-2.2.0.example."]);
    assert_eq!(zone.records.keys().filter(|(_, rtype)| *rtype == Rtype::PTR).count(), 3);
}

/// What BIND warns of and goes on with; and what would make a stock Knot, NSD or BIND refuse the zone as secondaries,
/// though nobody could see it.
#[test]
fn oddities_are_left_out_or_changed_with_a_warning_each_and_the_zone_is_served() {
    let digest = "D4B7D520E7BB5F0F67674A0CCEB1E3E0614B93C4F9E99B8383F6A1E4469DA50A";
    let key = "KEY 512 3 15 AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8=";
    let odd = [
        ("www.other. A 192.0.2.1".into(), "skipped: www.other. is outside the zone example."),
        (
            "www DS 1 15 2 ".to_string() + digest,
            "skipped: a DS record requires a delegation, but www.example. has no NS",
        ),
        ("@ DS 1 15 2 ".to_string() + digest, "skipped: DS records belong in the parent zone"),
        (format!("a.www {key}"), "skipped: KEY at a.www.example.: the cluster publishes the title owner's key"),
        (format!("@ {key}"), "skipped: KEY at example."),
        ("old DNAME www\nx.old A 192.0.2.1".into(), "skipped: x.old.example. A is occluded by a DNAME record"),
        ("www 2w A 192.0.2.1".into(), "TTL of 1209600 s lowered to the maximum, 604800"),
        ("www 99999999999 A 192.0.2.1".into(), "lowered to the maximum, 604800"),
        ("$TTL 9w\nwww A 192.0.2.1\nwww AAAA ::1".into(), "TTL of 5443200 s lowered to the maximum, 604800"),
        ("www 60 A 192.0.2.1\nwww A 192.0.2.2".into(), "different TTLs, 300 and 60: using the lower one"),
        (
            "@ NS ns2.other.org".into(),
            "ns2.other.org has no trailing dot, so it expands to ns2.other.org.example.: write ns2.other.org.",
        ),
        ("@ NS ns2\nns2 TXT x".into(), "name server ns2.example. of example. has no address: add an A or AAAA record"),
        ("sub NS ns.sub".into(), "name server ns.sub.example. of sub.example. has no address"),
        ("t TXT \"\"v=spf1 mx -all\"\"".into(), "doubled quotes"),
        ("t TXT v=spf1 mx -all".into(), "3 strings will be concatenated without spaces, which breaks the SPF policy"),
    ];
    for (text, says) in odd {
        let Checked { zone, errors, warnings } = checked(&format!("{HEAD}{text}\n"));
        assert!(zone.is_some(), "{text}: {errors}");
        assert_eq!(warnings.iter().count(), 1, "{text}: {warnings}");
        assert!(warnings.to_string().contains(says), "{text}: {warnings}");
    }
    let owned =
        format!("www {key}\nsub NS ns.sub\nns.sub A 192.0.2.1\nsub {key}\nalias CNAME www\nalias {key}\n* {key}\n");
    let Checked { zone, errors, warnings } = checked(&format!("{HEAD}{owned}"));
    assert!(
        errors.is_empty() && warnings.to_string().contains("KEY records assign ownership of 4 names"),
        "{errors} {warnings}"
    );
    assert_eq!(zone.unwrap().records.keys().filter(|(_, rtype)| *rtype == Rtype::KEY).count(), 4);
    let nothing_odd = "sub NS ns.sub\nns.sub A 192.0.2.1\nsub2 NS ns2.sub\n@ NS ns.w\n@ MX 1 a.sub\n*.w A 192.0.2.1\n@ MX 2 a.w\nt TXT a\nt TXT \"b\" \"c\"\n\
                       t TXT k=\"a b\"\n";
    assert_eq!(checked(&format!("{HEAD}{nothing_odd}")).warnings.to_string(), "");
}

#[test]
fn a_name_that_ends_with_the_zones_twice_lacks_its_last_dot() {
    let text = "$ORIGIN names.example.\n$TTL 300\n@ SOA ns h 1 2 3 4 5\n@ NS ns\nwww.names.example A 192.0.2.1\n";
    let warnings = checked(text).warnings.to_string();
    let says = "x.zone:5: www.names.example.names.example. contains the zone name twice";
    assert!(warnings.contains(says), "{warnings}");
}

#[test]
fn all_errors_are_reported_together_in_line_order() {
    let text = "a FOO x\nb A 192.0.2.1\nb CNAME a\nc..d A 192.0.2.1\n  MX belongs to it\ne TXT \"open\nf A 192.0.2\n\
                g CNAME a\ng CNAME b\ncb A 192.0.2.9 (\n";
    let errors = checked(&format!("{HEAD}{text}")).errors;
    assert_eq!(errors.iter().map(|error| error.line).collect::<Vec<_>>(), [4, 6, 7, 9, 10, 11, 13], "{errors}");
    let many: String = (0..500).map(|number| format!("n{number} FOO x\n")).collect();
    let errors = checked(&format!("{HEAD}{many}")).errors;
    assert_eq!((errors.iter().count(), errors.omitted()), (crate::limits::MAX_FINDINGS, 400));
}

/// BIND and NSD read two strings; in service parameters it is one word (RFC 9460 §2.1).
#[test]
fn quotes_within_a_word_begin_another_string_but_in_service_parameters() {
    let text = "t TXT site-verification=\"ab cd\"\ns SVCB 1 . alpn=\"h2\" key667=\"a b\"\n";
    let zone = with_head(text).unwrap();
    assert_eq!(rdatas(&zone, "t.example.", Rtype::TXT), ["\"site-verification=\" \"ab cd\""]);
    assert_eq!(rdatas(&zone, "s.example.", Rtype(64)), ["1 . alpn=h2 key667=\"a b\""]);
    for wrong in ["\"alpn=h2\"", "alpn=\"h2\"port=1"] {
        assert!(with_head(&format!("s SVCB 1 . {wrong}\n")).is_err(), "{wrong}");
    }
}

#[test]
fn other_encodings_of_a_file_are_read() {
    let latin = b"; Universit\xe4t\nt TXT \"B\xfcro\" \\\xfc\n".to_vec();
    let zone = with_head(&text_from_bytes(latin).unwrap()).unwrap();
    assert_eq!(rdatas(&zone, "t.example.", Rtype::TXT), ["\"B\\252ro\" \"\\252\""], "the bytes that stood there");
    assert!(checked(&format!("\u{feff}{HEAD}")).zone.is_some(), "a byte order mark is no name");
    assert_eq!(text_from_bytes(vec![0xff, 0xfe, b'@', 0]).unwrap(), "@");
    assert!(text_from_bytes(vec![0xff, 0xfe, b'@']).unwrap_err().contains("save it as UTF-8"));
}

#[test]
fn a_zone_has_a_soa_and_ns_at_its_apex_and_an_origin_for_relative_names() {
    assert!(zone("").unwrap_err().message.contains("no SOA record"));
    let error = zone("\n@ 5 SOA ns h 1 2 3 4 5\n").unwrap_err();
    assert_eq!((error.line, error.message.contains("no NS record at example.")), (2, true));
    let mut no_files = |_: &str| Err(String::new());
    let without_origin = "$TTL 300\n@ SOA ns h 1 2 3 4 5\n@ NS ns\nns FOO x\nns A 192.0.2.1\n";
    let errors = parse_zone(without_origin, "x", None, &mut no_files).unwrap_err();
    let lines: Vec<usize> = errors.iter().map(|error| error.line).collect();
    assert_eq!(lines, [2, 4], "what is missing above is said once: {errors}");
    assert!(errors.to_string().contains("no origin is known: add an $ORIGIN line"), "{errors}");
    let error = zone(" A 192.0.2.1").unwrap_err();
    assert!(error.message.contains("start it with a name"), "{error}");
    let error = zone("@ NS ns").unwrap_err();
    assert!(error.message.contains("no TTL specified: add one"), "{error}");
}

#[test]
fn more_records_at_a_name_than_an_answer_can_hold_are_refused() {
    let many: String = (0..101).map(|i| format!("www A 192.0.2.{i}\n")).collect();
    assert!(with_head(&many).unwrap_err().message.contains("101 records exceed the limit of 100 per RRset"));
}

#[test]
fn includes_are_relative_to_their_file_and_leave_origin_and_owner_alone() {
    let mut files = |path: &str| match path {
        "zones/parts/a.zone" => Ok("$ORIGIN deep\nx A 192.0.2.1\n$INCLUDE b.zone other.example.\n".to_string()),
        "zones/parts/b.zone" => Ok("y A 192.0.2.2\nz B".to_string()),
        _ => Err("not there".to_string()),
    };
    let text = format!("{HEAD}www A 192.0.2.3\n$INCLUDE parts/a.zone\n  AAAA 2001:db8::1\n");
    let errors = parse_zone(&text, "zones/x.zone", Some(name("example.")), &mut files).unwrap_err();
    let error = errors.iter().next().unwrap();
    assert_eq!((error.file.as_str(), error.line), ("zones/parts/b.zone", 2));

    let mut files = |_: &str| Ok("$ORIGIN deep\nx A 192.0.2.1\n".to_string());
    let zone = parse_zone(&text, "zones/x.zone", Some(name("example.")), &mut files).unwrap();
    assert!(zone.records.contains_key(&(name("x.deep.example."), Rtype::A)));
    assert!(zone.records.contains_key(&(name("www.example."), Rtype::AAAA)));
}

#[test]
fn a_file_that_includes_itself_ends_in_an_error() {
    let mut files = |_: &str| Ok("$INCLUDE me\n$INCLUDE me\n".to_string());
    let errors = parse_zone("$INCLUDE me", "me", None, &mut files).unwrap_err();
    assert!(errors.to_string().contains("whether a file includes itself"), "{errors}");
}

#[test]
fn record_lines_are_relative_to_the_title() {
    let origin = name("alice.example.");
    let lines = ["www 300 A 192.0.2.1", "www A 192.0.2.2", "@ TXT \"hi; there\"", "bob.example. IN MX 10 @"];
    let rrsets = parse_records(&lines.map(String::from), &origin, 3600).unwrap();
    let said: Vec<(String, Rtype, u32)> = rrsets.iter().map(|(n, r)| (n.to_string(), r.rtype, r.ttl)).collect();
    assert_eq!(
        said,
        [
            ("alice.example.".into(), Rtype::TXT, 3600),
            ("www.alice.example.".into(), Rtype::A, 300),
            ("bob.example.".into(), Rtype::MX, 3600),
        ]
    );
    for wrong in
        ["www 300 A", "", "; only a comment", "$TTL 5", "a A 192.0.2.1\nb A 192.0.2.1", "@ NSEC x", "@ A ( 192.0.2.1"]
    {
        let errors = parse_records(&["@ A 192.0.2.1".into(), wrong.into()], &origin, 60).unwrap_err();
        assert_eq!(errors.iter().map(|error| error.line).collect::<Vec<_>>(), [2], "{wrong}: {errors}");
    }
}

#[test]
fn the_default_zone_has_every_common_type() {
    let path = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../zones/names.example.zone");
    let text = std::fs::read_to_string(path).unwrap();
    let mut no_files = |_: &str| Err(String::new());
    let zone = parse_zone(&text, "zones/names.example.zone", None, &mut no_files).unwrap();
    assert_eq!(zone.apex, name("names.example."));
    let types: BTreeSet<String> = zone.records.keys().map(|(_, rtype)| rtype.to_string()).collect();
    for common in
        "A AAAA CAA CNAME DNAME DS HINFO HTTPS LOC MX NAPTR NS PTR RP SOA SRV SSHFP SVCB TLSA TXT URI".split(' ')
    {
        assert!(types.contains(common), "{common}");
    }
    let free = ["alice", "bob", "carol"].map(|label| name("names.example.").child(label.as_bytes()).unwrap());
    assert!(zone.records.keys().all(|(owner, _)| free.iter().all(|free| !owner.is_within(free))));
}

fn signed_zone(text: &str) -> Result<SignedZone, Finding> {
    let mut no_files = |path: &str| Err(format!("there is no {path}"));
    let zone = parse_signed_zone(text, "x.signed", Some(name("example.")), &mut no_files);
    zone.map_err(|errors| errors.iter().next().unwrap().clone())
}

const SOA: &str = "@ SOA ns hostmaster 1 2 3 4 5\n";
const SIGNATURE: &str = "A 15 2 300 20300101000000 20200101000000 7 example. ";

#[test]
fn a_signed_zone_is_the_same_in_whatever_order_its_records_come() {
    let lines = [
        SOA.to_string(),
        "www A 192.0.2.1\n".into(),
        "www AAAA 2001:db8::1\n".into(),
        "www A 192.0.2.2\n".into(),
        format!("www RRSIG {SIGNATURE} AAAA\n"),
        format!("mail RRSIG {SIGNATURE} BBBB\n"),
        "mail 60 A 192.0.2.3\n".into(),
        "mail 90 A 192.0.2.4\n".into(),
        format!("www RRSIG {SIGNATURE} CCCC\n"),
    ];
    let zone = |order: &[usize]| {
        let text: String = order.iter().map(|line| lines[*line].as_str()).collect();
        signed_zone(&format!("$TTL 300\n{text}")).unwrap()
    };
    let sorted = zone(&[0, 1, 2, 3, 4, 5, 6, 7, 8]);
    let www = sorted.get(&name("www.example.")).unwrap();
    assert_eq!(www.rrsets().map(|rrset| rrset.rdatas().count()).collect::<Vec<_>>(), [2, 1]);
    let rrsig = |owner: &str| sorted.rrset(&name(owner), Rtype::A).and_then(|rrset| rrset.rrsig()).unwrap();
    assert!(rrsig("www.example.").ends_with(&[0, 0, 0]), "of two, the first in canonical order");
    assert!(rrsig("mail.example.").ends_with(&[4, 16, 65]));
    assert_eq!(sorted.rrset(&name("mail.example."), Rtype::A).unwrap().ttl, 60);
    for order in [[8, 7, 6, 5, 4, 3, 2, 1, 0], [5, 1, 7, 4, 3, 0, 8, 2, 6], [4, 6, 1, 0, 5, 3, 7, 2, 8]] {
        assert_eq!(zone(&order), sorted, "{order:?}");
    }
}

#[test]
fn a_signed_zone_without_one_soa_record_with_a_foreign_name_or_too_many_records_is_refused() {
    let message = |text: &str| signed_zone(&format!("$TTL 300\n{text}")).unwrap_err().message;
    assert!(message("www A 192.0.2.1").contains("one SOA record: this file has none"));
    assert!(
        message(&format!("{SOA}sub SOA ns hostmaster 1 2 3 4 5\n")).contains("one SOA record: this file has them at")
    );
    assert!(message(&format!("{SOA}www.example.org. A 192.0.2.1\n")).contains("outside the zone"));
    assert!(message(&format!("www.example.org. A 192.0.2.1\n{SOA}")).contains("outside the zone"));
    let many: String = (0..70u32).map(|number| format!("www TXT {}\n", format!("{number:0>250} ").repeat(4))).collect();
    assert!(message(&format!("{SOA}{many}")).contains("more TXT records than fit in a DNS message"));
}

/// Its owner can set it, and nobody could read the zone's file otherwise.
#[test]
fn a_txt_record_with_more_strings_than_the_token_limit_round_trips() {
    let mut zone = with_head("").unwrap();
    zone.records.insert((name("t.example."), Rtype::TXT), Rrset::new(Rtype::TXT, 60, vec![vec![0; 5000]]));
    let Checked { zone: read, errors, .. } = checked(&zone.to_text());
    assert_eq!((errors.to_string(), read), (String::new(), Some(zone)));
}

#[test]
fn a_zone_name_without_its_dot_is_reported_at_the_soa_record() {
    let check = |text: &str| check_zone(text, "f", Some(name("a.example.")), &mut |_| unreachable!());
    let refused = check("$TTL 60\na.example SOA ns. h. 1 1 1 1 1\na.example. NS ns.");
    assert!(refused.zone.is_none() && refused.warnings.is_empty(), "{refused:?}");
    let accepted = check("$ORIGIN a.example\n@ 60 SOA ns. h. 1 1 1 1 1\n@ NS ns.");
    assert_eq!(accepted.zone.unwrap().apex, name("a.example.a.example."));
    for findings in [refused.errors, accepted.warnings].map(|findings| findings.to_string()) {
        assert!(findings.starts_with("f:2: ") && findings.contains("a.example. with its trailing dot"), "{findings}");
    }
}
