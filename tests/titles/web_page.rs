//! The page and the registration data, as people and their programs see them: in a browser, and with curl.

mod commands;
mod lookups;

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use serde_json::{Value, json};

use crate::support::browser::Browser;
use crate::support::dns::dig;
use crate::support::process::{Run, signal};
use crate::support::testbed::Testbed;
use crate::support::{Steps, eventually};

/// A name and a text that are markup to whoever takes them for it.
const HOSTILE_NAME: &str = "<img/src=x>";
const HOSTILE_TEXT: &str = "<script>alert(1)</script><img src=x onerror=alert(1)>";
/// Rewrites lookups, because a testbed reserves no host. `cluster::member_names` checks that replicas set the field.
const RESERVE_ALL: &str = r#"{
    const original = fetch;
    globalThis.fetch = async (url, options) => {
        const response = await original(url, options);
        if (!url.startsWith('/v1/lookup/')) return response;
        return new Response((await response.text()).replace('"reserved_for_host":false', '"reserved_for_host":true'), response);
    };
    true
}"#;

#[test]
#[ignore = "long"]
fn the_page_shows_live_changes_to_the_cluster_and_to_a_name() {
    let mut steps = Steps::new();
    steps.next("a testbed with names");
    let bed = Testbed::start(&[]);
    bed.key("alice");
    bed.run("title register alice.names.example. --key alice.key").ok();
    let records = [format!("@ 300 TXT \"{HOSTILE_TEXT}\""), format!("{HOSTILE_NAME} 300 A 192.0.2.1")];
    bed.run_with("title set alice.names.example. --key alice.key", &records.each_ref().map(String::as_str)).ok();

    steps.next("the network");
    let mut browser = Browser::start();
    let page = format!("http://127.0.0.1:{}/", bed.http(0));
    browser.open(&page);
    browser.shows(&[
        "All four replicas are online.",
        "an unverified report from one replica, University",
        "names.example",
    ]);
    browser.shows(&["records set: TXT, <img/src=x> A"]);
    nothing_is_inaccessible(&mut browser);
    browser.eval("globalThis.neverLeft = true");

    steps.next("a message keeps the case of a leading identifier");
    let mut upper = |text: &str| browser.eval(&format!("import('/page/words.js').then((it) => it.upper({text:?}))"));
    for text in ["www.alice.example. A has just changed", "example. is full", "alice.key: no file", "ed25519:ab signs"]
    {
        assert_eq!(upper(text), text);
    }
    assert_eq!(upper("line 2: no type"), "Line 2: no type");

    steps.next("a name, by the keyboard alone");
    browser.types("/ali");
    browser.shows(&["alias.names.example\nalice.names.example"]);
    browser.press("ArrowDown");
    browser.press("ArrowDown");
    browser.press("Enter");
    browser.shows(&["Owner’s key", "History", HOSTILE_TEXT, HOSTILE_NAME, "torrens title show alice.names.example"]);
    nothing_is_inaccessible(&mut browser);

    steps.next("a name that nobody has");
    browser.eval(&format!("location.hash = '#/' + encodeURIComponent({HOSTILE_TEXT:?} + '.names.example')"));
    browser.shows(&[HOSTILE_TEXT, "This name is not registered."]);
    browser.eval("location.hash = '#/m\u{fc}nchen.names.example'");
    browser.shows(&["xn--mnchen-3ya.names.example", "It is not available for registration."]);
    steps.next("a zone");
    browser.eval("location.hash = '#/names.example'");
    browser.shows(&["A zone served by this cluster", "hostmaster.names.example.", "torrens check names.example"]);
    eventually("the SOA record that is served", || {
        let (served, shown) = (dig(bed.dns(0), "names.example. SOA").data("SOA").concat(), browser.texts("td"));
        if shown.contains(&served) { Ok(()) } else { Err(format!("{served} is not in {shown:?}")) }
    });
    nothing_is_inaccessible(&mut browser);
    browser.eval("location.hash = '#/alice.names.example'");
    browser.shows(&["Owner’s key"]);

    steps.next("an update");
    browser.eval("document.querySelector('[aria-label=Records]').focus()");
    bed.run_with("title set alice.names.example. --key alice.key", &["@ 300 A 192.0.2.77"]).ok();
    browser.shows(&["192.0.2.77", "records set: A"]);
    assert_eq!(browser.eval("document.activeElement.ariaLabel"), "Records", "the keyboard's focus stays");
    assert_eq!(browser.eval("document.querySelector('[role=status]').textContent"), "records set: A");

    steps.next("a replica is killed");
    browser.eval("location.hash = ''");
    browser.shows(&["All four replicas are online.", "The cluster can take one more failure."]);
    bed.kill_replica(2);
    browser.shows(&["Three of four replicas are online.", "offline", "One more failure can pause updates."]);

    steps.next("another one hangs: its links stay for a while");
    signal(bed.pid(3), "STOP");
    browser.shows(&["Two of four replicas are online."]);
    signal(bed.pid(3), "CONT");
    browser.shows(&["Three of four replicas are online."]);
    assert_eq!(browser.eval("neverLeft"), true, "without a reload");

    steps.next("a name that is reserved for a member's host");
    browser.eval(RESERVE_ALL);
    look_up(&mut browser, "ns9.names.example", &["This name is reserved for a member’s host."]);
    look_up(&mut browser, "www.ns9.names.example", &["ns9.names.example is reserved for a member’s host."]);

    steps.next("what the browser noted");
    assert!(browser.requests.iter().all(|url| url.starts_with(&format!("\"{page}"))), "{:?}", browser.requests);
    assert_eq!(browser.complaints, Vec::<String>::new());
    steps.next("end");
}

/// Goes to the page of a name, and waits until it shows all of `parts`.
#[track_caller]
fn look_up(browser: &mut Browser, name: &str, parts: &[&str]) {
    let go = format!("location.hash = '#/' + encodeURIComponent({})", json!(name));
    browser.eval(&format!("new Promise((done) => {{ addEventListener('hashchange', () => done()); {go} }})"));
    browser.shows(parts);
}

/// Issues a certificate for Alice's title and one host in it.
fn issue(bed: &Testbed, host: &str) {
    let request = "req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj / -keyout tls.key -out tls.csr";
    Run::of(Command::new("openssl").args(request.split(' ')).current_dir(bed.folder.path())).ok();
    let options = format!("--key alice.key --csr tls.csr --san {host}.alice.names.example --out {host}.pem");
    bed.run(&format!("cert issue alice.names.example {options}")).ok();
}

/// Axe (Deque Systems, https://github.com/dequelabs/axe-core, MPL 2.0) looks for what keeps people out: WCAG 2.2 and
/// more. In either colour scheme, on a desk and on a phone.
pub(super) fn nothing_is_inaccessible(browser: &mut Browser) {
    let axe = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/axe-core-4.min.js.gz");
    browser.eval(&Run::of(Command::new("gzip").args(["-dc", axe])).ok());
    for (scheme, width) in [("light", 1280), ("dark", 390)] {
        let features = json!([{ "name": "prefers-color-scheme", "value": scheme }]);
        browser.call("Emulation.setEmulatedMedia", json!({ "features": features }));
        let metrics = json!({ "width": width, "height": 900, "deviceScaleFactor": 1, "mobile": width < 600 });
        browser.call("Emulation.setDeviceMetricsOverride", metrics);
        let found = browser.eval(
            "axe.run().then(({ violations }) => violations.map(({ id, nodes }) => [id, nodes.map(({ html }) => html)]))",
        );
        assert_eq!(found, json!([]), "{scheme}, {width} pixels wide");
        let overflow = browser.eval("document.documentElement.scrollWidth - innerWidth");
        assert!(overflow.as_i64().is_some_and(|pixels| pixels <= 0), "{width}: {overflow} pixels too wide");
    }
}

/// The members that RFC 9083 requires or its examples have, read as any client would.
#[test]
fn rdap_responses_follow_the_rfc() {
    let bed = Testbed::start(&[]);
    let key = bed.key("alice");
    bed.run("title register alice.names.example. --key alice.key").ok();
    eventually("replica 1 has the title", || {
        let said = dig(bed.dns(1), "+norecurse alice.names.example. KEY");
        if said.data("KEY").is_empty() { Err(format!("{said:?}")) } else { Ok(()) }
    });
    let get = |path: &str, status: u16| -> Value {
        let url = format!("http://127.0.0.1:{}/rdap/{path}", bed.http(1));
        let format = "\n%{http_code} %{content_type} %header{access-control-allow-origin}";
        let out = Run::of(Command::new("curl").args(["--silent", "--location", "--write-out", format, &url])).ok();
        let (body, head) = out.rsplit_once('\n').unwrap();
        assert_eq!(head, format!("{status} application/rdap+json *"), "{path}: {body}");
        let object: Value = serde_json::from_str(body).unwrap();
        assert_eq!(object["rdapConformance"], json!(["rdap_level_0"]), "{path}");
        assert!(object["notices"][0]["title"].is_string() && object["notices"][0]["description"].is_array(), "{path}");
        object
    };
    let domain = get("domain/ALICE.names.example", 200);
    assert_eq!((&domain["objectClassName"], &domain["ldhName"]), (&json!("domain"), &json!("alice.names.example")));
    assert_eq!((&domain["status"], &domain["secureDNS"]["zoneSigned"]), (&json!(["active"]), &json!(true)));
    let owner = &domain["entities"][0];
    assert_eq!((&owner["roles"], &owner["vcardArray"][1][1][3]), (&json!(["registrant"]), &json!(key)));
    let beneath = get("domain/www.alice.names.example.", 200);
    assert_eq!(domain["handle"], beneath["handle"], "what lies beneath leads to the title");

    let entity = get(&format!("entity/{}", owner["handle"].as_str().unwrap()), 200);
    assert_eq!((&entity["objectClassName"], &entity["handle"]), (&json!("entity"), &owner["handle"]));
    let signed = get("domain/signed.names.example", 200);
    assert_eq!(signed["secureDNS"]["dsData"][0]["keyTag"], 60485);
    assert_eq!(signed["nameservers"][0]["ipAddresses"]["v4"], json!(["192.0.2.153"]));
    let server = get("nameserver/ns1.signed.names.example", 200);
    assert_eq!(
        (&server["objectClassName"], &server["ipAddresses"]["v6"]),
        (&json!("nameserver"), &json!(["2001:db8::153"]))
    );
    assert_eq!(get("domain/names.example", 200)["nameservers"].as_array().map(Vec::len), Some(2));
    let found = get("domains?name=ali*", 200);
    assert_eq!(found["domainSearchResults"].as_array().map(Vec::len), Some(2));
    get("help", 200);

    for (path, status) in [
        ("domain/nobody.names.example", 404),
        ("domain/example.com", 404),
        ("domain/a..b", 400),
        ("nameserver/www.names.example", 404),
        (&format!("entity/{}", "00".repeat(32)), 404),
        ("entity/alice", 400),
        ("ip/192.0.2.1", 404),
        ("ip/192.0.2.1/24", 400),
        ("autnum/64496", 501),
        ("nameservers?name=ns*", 501),
        ("entities?fn=a*", 501),
        ("domains?nsLdhName=ns1.signed.names.example", 501),
        ("domains", 400),
        ("domains?name=*ice", 422),
    ] {
        let error = get(path, status);
        assert_eq!((&error["errorCode"], error["title"].is_string()), (&json!(status), true), "{path}: {error}");
    }
}

/// A thousand pages that are open and never read, and searches for everything without a pause.
#[test]
fn load_on_the_page_affects_neither_resolvers_nor_owners() {
    let bed = Testbed::start(&[]);
    bed.key("alice");
    bed.run("title register alice.names.example. --key alice.key").ok();
    let ask = |path: &str| {
        let mut stream = TcpStream::connect(("127.0.0.1", bed.http(0)))?;
        write!(stream, "GET {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n")?;
        Ok::<_, std::io::Error>(stream)
    };
    let pages: Vec<_> = (0..1000).map_while(|_| ask("/v1/network/live").ok()).collect();
    assert_eq!(pages.len(), 1000);
    let (stop, answered) = (AtomicBool::new(false), AtomicU64::new(0));
    std::thread::scope(|scope| {
        for letter in ["a", "s", "n", "w"] {
            let (stop, answered) = (&stop, &answered);
            scope.spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    let mut answer = String::new();
                    let read =
                        ask(&format!("/v1/names?start={letter}")).and_then(|mut it| it.read_to_string(&mut answer));
                    answered
                        .fetch_add(u64::from(read.is_ok() && answer.contains(".names.example.")), Ordering::Relaxed);
                }
            });
        }
        eventually(
            "some searches",
            || if answered.load(Ordering::Relaxed) > 100 { Ok(()) } else { Err(String::new()) },
        );
        for round in 1..=5 {
            bed.run_with("title set alice.names.example. --key alice.key", &[&format!("@ 300 A 192.0.2.{round}")]).ok();
            assert_eq!(dig(bed.dns(0), "www.names.example. A").data("A"), ["192.0.2.80", "192.0.2.81"]);
        }
        stop.store(true, Ordering::Relaxed);
    });
}
