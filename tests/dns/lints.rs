//! The warnings about targets and mail policies, beside those of `named-checkzone`.

use std::fs;
use std::process::Command;

use crate::cluster::input_files::run;
use crate::support::owner::NAME;
use crate::support::process::Run;
use crate::support::testbed::Testbed;

const ZONE: &str = "$ORIGIN a.example.\n$TTL 300\n@ SOA ns h 1 7200 900 86400 300\n@ NS ns\nns A 192.0.2.1
alias CNAME ns\ntext TXT x\n*.wild A 192.0.2.2\nx.empty.wild TXT x\n*.cdn CNAME ns\nold DNAME wild\nsub NS ns.example.\n";

/// Records with the warning that they get. BIND reports them too.
const LIKE_BIND: [(&str, &str); 14] = [
    ("@ MX 1 alias", "is an alias"),
    ("@ MX 1 x.cdn", "is an alias"),
    ("@ MX 1 x.old", "is an alias"),
    ("@ MX 1 absent", "has no address"),
    ("@ MX 1 text", "has no address"),
    ("@ MX 1 empty.wild", "has no address"),
    ("@ MX 1 192.0.2.1.", "not an address"),
    ("@ MX 1 my_mail.example.", "not a host name"),
    ("_x._tcp SRV 0 0 1 alias", "is an alias"),
    ("_x._tcp SRV 0 0 1 absent", "has no address"),
    ("_x._tcp SRV 0 0 1 sip.example:5060.", "not a host name"),
    ("lab NS alias", "is an alias"),
    ("lab NS ns.lab", "has no address"),
    ("@ SPF \"v=spf1 -all\"", "as a TXT record"),
];

const BEYOND_BIND: [(&str, &str); 15] = [
    ("www CNAME https://site.example/.", "not a host name"),
    ("www CNAME site.example/shop", "not a host name"),
    ("www DNAME a.example,b.example.", "not a host name"),
    ("www CNAME absent", "has no records"),
    ("www CNAME @", "has no address"),
    ("www CNAME www", "loop"),
    ("* CNAME lb", "loop"),
    ("@ HTTPS 1 absent alpn=h2", "has no records"),
    ("@ MX 0 .\n@ MX 1 ns", "accepts no mail"),
    ("@ TXT \"v=spf1 -all\"\n@ TXT \"V=SP\" \"F1 mx\"", "2 SPF records"),
    ("_dmarc TXT \"v=DMARC1; p=none\"\n TXT \"v=DMARC1;p=reject\"", "2 DMARC records"),
    ("_mta-sts TXT \"v=STSv1; id=1\"\n TXT \"v=STSv1; id=2\"", "2 MTA-STS records"),
    ("_smtp._tls TXT \"v=TLSRPTv1; rua=a\"\n TXT \"v=TLSRPTv1; rua=b\"", "2 TLS reporting records"),
    ("default._bimi TXT \"v=BIMI1; l=a\"\n TXT \"v=BIMI1; l=b\"", "2 BIMI records"),
    ("s._domainkey TXT \"v=DKIM1; p=a\"\n TXT \"p=b\"", "2 DKIM records"),
];

const CORRECT: &str = r#"@ MX 1 NS
@ MX 2 x.wild
@ MX 3 x.sub
@ MX 4 mx.example.
none MX 0 .
_x._tcp SRV 0 0 0 .
_ipp._tcp PTR Our\032Printer._ipp._tcp.a.example.
www CNAME alias
@ HTTPS 0 alias
s._domainkey CNAME text
t._domainkey CNAME t._domainkey.example.
_acme-challenge CNAME challenges
@ TXT "v=spf1 -all"
@ TXT "v=spf10"
@ SPF "v=spf1 -all""#;

#[test]
fn a_zone_gets_binds_warnings_and_more() {
    let folder = tempfile::tempdir().unwrap();
    let check = |records: &str| {
        fs::write(folder.path().join("zone"), format!("{ZONE}{records}\n")).unwrap();
        let bind =
            Run::of(Command::new("named-checkzone").current_dir(&folder).args(["-i", "local", "a.example", "zone"]));
        (run(folder.path(), "zone check zone").ok(), bind.out != "zone a.example/IN: loaded serial 1\nOK\n")
    };
    let (report, bind_objects) = check(CORRECT);
    assert!(!report.contains("warning") && !bind_objects, "{report}");
    for row @ (records, warning) in LIKE_BIND.into_iter().chain(BEYOND_BIND) {
        let (report, bind_objects) = check(records);
        assert!(report.matches("warning").count() == 1 && report.contains(warning), "{records}: {report}");
        assert!(bind_objects || !LIKE_BIND.contains(&row), "{records}");
    }
}

/// An edit reads only some names of such a title.
#[test]
fn a_preview_of_a_large_title_reads_the_targets() {
    let bed = Testbed::start(&[]);
    bed.key("alice");
    bed.run(&format!("title register {NAME} --key alice.key")).ok();
    // Records below a delegation need no signatures.
    let text = "$GENERATE 1-520 h$.sub TXT x\nsub NS ns.example.\n@ MX 1 mail\n@ MX 2 spare\nmail A 192.0.2.1
spare A 192.0.2.2\nweb A 192.0.2.3\nwww CNAME web\n*.wild A 192.0.2.4\n";
    fs::write(bed.file("zone"), text).unwrap();
    bed.run(&format!("title set {NAME} --key alice.key --file zone")).ok();
    for (verb, record, expected) in [
        ("add", "@ MX 3 web", None),
        ("add", &format!("@ MX 3 a.b.wild.{NAME}."), None),
        ("add", &format!("@ MX 3 a.sub.{NAME}."), None),
        ("add", "shop CNAME www", None),
        ("add", "@ MX 3 www", Some("alias-target")),
        ("add", "@ MX 3 absent", Some("unreachable-target")),
        ("remove", "mail A 192.0.2.1", Some("unreachable-target")),
    ] {
        let report = bed.json(&format!("title {verb} {NAME} --key alice.key --dry-run"), &[record]);
        let codes = report["notices"].as_array().unwrap().iter().map(|it| it["code"].as_str().unwrap());
        assert_eq!(Vec::from_iter(codes), expected.as_slice(), "{record}: {report}");
    }
}
