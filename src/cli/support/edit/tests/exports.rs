//! Files with the habits of the largest DNS hosts' exports.

use super::*;

const CLOUDFLARE: &str = ";;\n;; Domain:     a.example.\n;; SOA Record
a.example\t3600\tIN\tSOA\tone.ns.example. dns.example. 2050000000 10000 2400 604800 3600
a.example.\t86400\tIN\tNS\tone.ns.example.
a.example.\t1\tIN\tA\t192.0.2.1 ; cf_tags=cf-proxied:true
www.a.example.\t1\tIN\tCNAME\ta.example. ; the shop cf_tags=cf-proxied:true
a.example.\t1\tIN\tMX\t10 mx.example.
";
const CLOUDFLARE_OTHER: &str = "other.example 3600 IN SOA one.ns.example. dns.example. 1 10000 2400 604800 3600";
const GODADDY: &str = "; Domain: a.example\r\n$ORIGIN a.example.\r
@\t3600\t IN \tSOA\tns1.example.\tdns.example. (\r\n\t\t\t2026010100\r\n\t\t\t28800 7200 604800 3600\r\n\t\t\t)\r
@\t600\t IN \tA\t192.0.2.1\r
www\t3600\t IN \tCNAME\t@\r
_sip._tls.@\t3600\t IN \tSRV\t100\t1\t443\tsip.example.\r
@\t3600\t IN \tNS\tns1.example.\r
";
const ROUTE_53: &str = "$ORIGIN a.example.
@\t172800\tIN\tNS\tns-1.example.
@\t900\tIN\tSOA\tns-1.example. hostmaster.example. 1 7200 900 1209600 86400
\\052.app\t300\tIN\tA\t192.0.2.1
www\t60\tIN\tA\t192.0.2.2 ; AWS routing=\"WEIGHTED\" weight=1 identifier=\"blue\"
";
const GOOGLE: &str = "a.example. 21600 IN NS ns-cloud.example.
a.example. 21600 IN SOA ns-cloud.example. hostmaster.example. 1 21600 3600 259200 300
a.example. 300 IN TXT \"v=spf1 \" \"-all\"
";
const AZURE: &str = "; \tExported zone file\n$TTL 300\n$ORIGIN a.example
@\t3600\tIN\tSOA\tns1.example. hostmaster.example (\n  1 ; serial\n  3600 300 2419200 300 ; minimum\n  )
  172800 IN NS ns1.example.
  3600 IN MX 10 mail
mail 3600 IN A 192.0.2.1
";
const DIGITALOCEAN: &str = "$ORIGIN a.example.\n$TTL 1800
a.example. IN SOA ns1.example. hostmaster.a.example. 1500000000 10800 3600 604800 1800
a.example. 1800 IN NS ns1.example.
a.example. 1800 IN TXT v=spf1 -all
_dmarc.a.example. 1800 IN TXT v=DMARC1; p=none
";

#[test]
fn each_export_loads_with_a_warning_for_what_may_be_wrong() {
    let (skipped, doubtful) = ("record-skipped", "doubtful-record");
    for (text, records, notices) in [
        (
            CLOUDFLARE,
            "+ @ 1 A 192.0.2.1\n+ @ 1 MX 10 mx.example.\n+ www 1 CNAME @\n",
            vec![(skipped, 4), (skipped, 5), ("proxy-not-imported", 6), ("automatic-ttl", 6)],
        ),
        (
            GODADDY,
            "+ @ 600 A 192.0.2.1\n+ _sip._tls 3600 SRV 100 1 443 sip.example.\n+ www 3600 CNAME @\n",
            vec![(skipped, 3), (skipped, 10)],
        ),
        (
            ROUTE_53,
            "+ 4.app 300 A 192.0.2.1\n+ www 60 A 192.0.2.2\n",
            vec![(skipped, 2), (skipped, 3), (doubtful, 4), ("routing-not-imported", 5)],
        ),
        (GOOGLE, "+ @ 300 TXT \"v=spf1 \" \"-all\"\n", vec![(skipped, 1), (skipped, 2)]),
        (AZURE, "+ @ 3600 MX 10 mail\n+ mail 3600 A 192.0.2.1\n", vec![(skipped, 4), (skipped, 8)]),
        (
            DIGITALOCEAN,
            "+ @ 1800 TXT \"v=spf1\" \"-all\"\n+ _dmarc 1800 TXT \"v=DMARC1\"\n",
            vec![(skipped, 3), (skipped, 4), (doubtful, 5), (doubtful, 6)],
        ),
    ] {
        let world = World::default();
        let plan = world.preview(file(text, true)).unwrap();
        let found = plan.warnings.iter().map(|it| (it.code, it.location.as_ref().unwrap().line));
        assert_eq!(Vec::from_iter(found), notices, "{:#?}", plan.warnings);
        assert_eq!(world.diff(&file(text, true).unwrap()), records);
    }
}

#[test]
fn what_cannot_be_loaded_names_its_line_and_a_remedy() {
    for (export, line, remedy) in [
        (GOOGLE, "a.example. 1 IN CNAME app.example.", "use A and AAAA records"),
        (GODADDY, "shop\t600\t IN \tA\tWebsiteBuilder Site", "write the server's address"),
        (GODADDY, "www.a.example 600 IN TXT x", "write www.a.example. if"),
        (ROUTE_53, "@\t60\tAWS\tALIAS\tA lb.example. Z1 false", "use a CNAME record"),
        (GOOGLE, "www.other.example. 300 IN A 192.0.2.1", "replace that domain with a.example."),
        ("", CLOUDFLARE_OTHER, "replace that domain with a.example."),
        ("", "b.a.example. 300 IN NSEC c A", "omit them"),
        (DIGITALOCEAN, "x.a.example. CNAME one.example.\nx.a.example. CNAME two.example.", "only one record"),
        ("", "{\n  \"ResourceRecordSets\": []\n}", "export in BIND format"),
    ] {
        let error = refusal(World::default().preview(file(&format!("{export}{line}\n"), true)));
        let number = export.lines().count() + 1;
        assert!(error.contains(&format!("): line {number}: ")) && error.contains(remedy), "{error}");
    }
}

#[test]
fn only_a_hosts_automatic_ttl_is_replaced() {
    let read =
        |text: &str| Input::read_file(text, &name("@"), false, AutomaticTtl::Replace, FileQuota::UNLIMITED).unwrap();
    let (world, text) = (World::default(), "a 1 TXT x\nb 2 TXT x");
    assert_eq!(world.diff(&read(text)), "+ a 300 TXT \"x\"\n+ b 2 TXT \"x\"\n");
    assert_eq!(read(text).warnings, []);
    assert_eq!(world.diff(&read(&format!("; torrens title export\n{text}"))), "+ a 1 TXT \"x\"\n+ b 2 TXT \"x\"\n");
}

#[test]
fn warnings_beyond_the_limit_are_counted() {
    let warnings = file(&"; @ 60 IN ALIAS x.example.\n".repeat(1000), false).unwrap().warnings;
    let (last, listed) = warnings.split_last().unwrap();
    assert_eq!(last.message, format!("the file has {} more warnings", 1000 - listed.len()));
}

#[test]
fn reading_stops_at_the_quota() {
    let quota = FileQuota { rrsets: 5000, bytes: 600_000 };
    let read = |text: String| Input::read_file(&text, &name("@"), false, AutomaticTtl::Warn, quota);
    let hosts = |count: usize| (0..count).map(|host| format!("h{host} A 192.0.2.1\n")).collect::<String>();
    assert!(read(format!("{GOOGLE}{}", hosts(4999).repeat(2))).is_ok());
    for (text, expected) in [
        (hosts(9000) + "broken", "(too-many-rrsets): line 5009: "),
        (format!("$GENERATE 1-400 h$ TXT {}\nbroken", "x".repeat(2000)), "(too-many-bytes): line 1: "),
        ((0..500).map(|it| format!("h TXT {it}\n")).collect(), "line 101: h.a.example. TXT: 101 records"),
        (format!("a A 192.0.2.1\nb A {}", "\u{1}".repeat(200_000)), "line 2: a value is too long"),
    ] {
        let error = refusal(read(text));
        assert!(error.contains(expected) && error.lines().count() == 1, "{error}");
    }
}
