//! A file that another server, a transfer or a DNS host wrote gives the same records as a zone and as a title.

use std::process::Command;

use crate::support::process::Run;
use torrens::zone::master::import_zone_within;
use torrens::zone::name::Name;
use torrens::zone::rrset::{Rrset, Rtype};
use torrens_zone::internal::{FileQuota, read_title_file};

const SOA: &str = "a.example. 60 IN SOA a.example. h.example. 1 7200 900 86400 60\n";
const RECORDS: &str =
    "a.example. 60 IN NS ns.example.\na.example. 60 IN A 192.0.2.1\nwww.a.example. 60 IN CNAME a.example.\n";
const TSIG: &str = "key. 0 ANY TSIG hmac-sha256. 1800000000 300 3 AAAA 7 NOERROR 0\n";

/// Each reader's records, without SOA and NS, and its findings.
fn read(text: &str) -> [(Vec<(Name, Rrset)>, String); 2] {
    let apex = Name::parse("a.example.", None).unwrap();
    let zone = import_zone_within(1 << 20, text, "f", Some(apex.clone()), &mut |_| Err(String::new()));
    let records = zone.zone.into_iter().flat_map(|zone| zone.records).map(|((name, _), rrset)| (name, rrset));
    let records = records.filter(|(_, rrset)| ![Rtype::SOA, Rtype::NS].contains(&rrset.rtype));
    let title = match read_title_file(text, "f", &apex, 60, FileQuota::UNLIMITED) {
        Ok(read) => (read.rrsets.into_iter().map(|it| (it.name, it.rrset)).collect(), read.warnings.to_string()),
        Err(rejected) => (Vec::new(), rejected.errors.to_string()),
    };
    [(records.collect(), format!("{}{}", zone.errors, zone.warnings)), title]
}

fn signed(text: &str, command: &str) -> String {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("zone"), text).unwrap();
    let script = format!("key=$(dnssec-keygen -q -a 13 -f KSK -P sync now a.example) && {command}");
    Run::of(Command::new("sh").current_dir(&folder).args(["-c", &script])).ok()
}

#[test]
fn both_readers_report_what_they_drop() {
    let plain = format!("{SOA}{RECORDS}");
    let with = |line: &str| format!("{plain}{line}\n");
    let [(expected, warnings), _] = read(&with("; the ALIAS and URL records are gone\n; old 60 IN A 192.0.2.9"));
    assert_eq!((expected.len(), &*warnings), (2, ""));
    for (text, warning) in [
        (signed(&plain, "dnssec-signzone -q -S -z -o a.example -f - zone"), "RRSIG, NSEC, DNSKEY, CDS, CDNSKEY"),
        (signed(&plain, "dnssec-signzone -q -S -z -3 - -o a.example -f - zone"), "NSEC3, NSEC3PARAM"),
        (signed(&plain, "ldns-signzone -z 1:1 -f - zone $key"), "ZONEMD"),
        (with("@ TYPE65534 \\# 5 0d00010001"), "previous signer"),
        (format!("{SOA}{TSIG}{RECORDS}{SOA}{TSIG}"), "f:2: skipped the TSIG records"),
        (with("; Transfer failed."), "records may be missing"),
        (with("ns.example. A 192.0.2.53"), "outside the zone"),
        (with("pc.lab KEY 512 3 13 AAAA"), "skipped: KEY at pc.lab"),
        (with("gone DS 1 13 99 00"), "requires a delegation"),
        (plain.replace("60 IN A", "[AGE:3600000] 60 IN A"), "Windows DNS"),
        (plain.replacen("a.example.", "$ORIGIN .\n@", 1), "SOA record is at the root"),
        (with("; cf_tags=cf-proxied:true").replacen("a.example.", "a.example", 1), "proxy is not imported"),
        (with("; cf_tags=cf-flatten-cname"), "flattening is not imported"),
        (with("; AWS routing=\"WEIGHTED\""), "routing policy is not imported"),
        (with("; a.example. 3600 IN ALIAS site.example."), "not imported. ALIAS"),
        (with(";go.a.example. 60 IN URL https://site.example/"), "not imported. URL"),
    ] {
        for (records, findings) in read(&text) {
            assert_eq!(records, expected, "{text}{findings}");
            assert_eq!(findings.matches(warning).count(), 1, "{warning}: {findings}");
        }
    }
}

#[test]
fn both_readers_accept_and_explain_the_same_habits() {
    for (line, rrsets, finding) in [
        (&*format!("s._domainkey TXT {}", "x".repeat(400)), 3, ""),
        ("_sip._tls.@ SRV 1 1 443 sip.example.", 3, ""),
        ("shop 1 A 192.0.2.2", 3, "automatic"),
        ("_dmarc TXT v=DMARC1; p=none", 3, "semicolon starts a comment"),
        ("shop TYPE65401 \\# 3 016100", 3, "PowerDNS's ALIAS"),
        ("note\u{a0}IN\u{a0}TXT \"office\"", 0, "no-break space"),
        ("shop ALIAS site.example.", 0, "only at the previous DNS host"),
    ] {
        let [zone, title] = read(&format!("{SOA}{RECORDS}{line}\n"));
        assert_eq!((&zone.0, zone.0.len()), (&title.0, rrsets), "{line}: {}", zone.1);
        assert!(zone.1.contains(finding) && title.1.contains(finding), "{line}: {}\n{}", zone.1, title.1);
    }
}
