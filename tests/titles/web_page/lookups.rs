//! Hosts, long lists, and what operators see.

use super::{issue, look_up, nothing_is_inaccessible};
use crate::support::browser::Browser;
use crate::support::eventually;
use crate::support::testbed::Testbed;

const RECORD_DATA: &str = "[aria-label=Records] td:last-child";
const CERTIFIED_HOSTS: &str = ".certificates a.name:not([href='#/alice.names.example'])";

#[track_caller]
fn lists(browser: &mut Browser, selector: &str, expected: &[&str]) {
    eventually(&format!("{expected:?} in {selector}"), || {
        let texts = browser.texts(selector);
        if texts == expected { Ok(()) } else { Err(format!("{texts:?}")) }
    });
}

fn filter(browser: &mut Browser, list: &str, text: &str) {
    browser.focus(&format!("Filter {list}"));
    browser.eval("document.activeElement.value = ''");
    browser.types(text);
}

fn press(browser: &mut Browser, button: &str) {
    browser.focus(button);
    browser.press("Enter");
}

/// Its pages end within an RRset and within the certificates.
fn the_access_list_is_that_of_the_command(bed: &Testbed, browser: &mut Browser) {
    browser.shows(&["Owner’s key"]);
    let mut listed = browser.texts(".access code");
    for page in ["Page 2", "Page 3"] {
        press(browser, "Next access");
        lists(browser, "[aria-labelledby=access] .none", &[page]);
        listed.extend(browser.texts(".access code"));
    }
    listed.sort();
    let access = bed.json("title access alice.names.example", &[]);
    let mut ids: Vec<&str> = access["grants"].as_array().unwrap().iter().map(|it| it["id"].as_str().unwrap()).collect();
    ids.sort_unstable();
    assert_eq!((listed.len(), listed), (58, ids.into_iter().map(String::from).collect()));
}

#[test]
#[ignore = "long"]
fn a_large_title_is_paged_and_filtered_and_each_host_has_a_page() {
    let bed = Testbed::start(&[]);
    bed.key("alice");
    bed.run("title register alice.names.example --key alice.key").ok();
    let set = "title set alice.names.example --key alice.key";
    // More than one request searches, and an RRset that is longer than a page.
    let (text, digest) = ("x".repeat(250), "0".repeat(62));
    let records = format!(
        "$TTL 300\n$GENERATE 1-600 h$ TXT {text}\n$GENERATE 1-60 pool A 192.0.2.$\n\
         $GENERATE 10-39 mail TLSA 3 1 1 {digest}$\nwww A 198.51.100.1\na.www A 198.51.100.2\nxwww A 198.51.100.3\n"
    );
    std::fs::write(bed.file("records"), records).unwrap();
    bed.run(&format!("{set} --file records")).ok();
    let others = (0..24).map(|host| format!("c{host}"));
    for host in ["www", "xwww", "*"].map(String::from).into_iter().chain(others) {
        issue(&bed, &host);
    }

    let mut browser = Browser::start();
    browser.open(&format!("http://127.0.0.1:{}/#/alice.names.example", bed.http(0)));
    browser.shows(&["Page 1", "xwww.alice.names.example", "certificate for @, c23"]);
    for list in [RECORD_DATA, ".certificates li", ".timeline li"] {
        assert_eq!(browser.texts(list).len(), 25, "{list}");
    }
    nothing_is_inaccessible(&mut browser);
    the_access_list_is_that_of_the_command(&bed, &mut browser);
    press(&mut browser, "Next certificates");
    lists(&mut browser, CERTIFIED_HOSTS, &["c22.alice.names.example", "c23.alice.names.example"]);
    press(&mut browser, "Next history");
    browser.shows(&["registered by"]);
    filter(&mut browser, "certificates", "XW");
    lists(&mut browser, CERTIFIED_HOSTS, &["xwww.alice.names.example"]);
    filter(&mut browser, "records", "nothing");
    browser.shows(&["No matches."]);
    filter(&mut browser, "records", "198.51 WWW");
    lists(&mut browser, RECORD_DATA, &["198.51.100.1", "198.51.100.2", "198.51.100.3"]);

    filter(&mut browser, "history", "deleted");
    bed.run(&format!("{set} --delete xwww A")).ok();
    bed.run_with(&format!("{set} --delete h1 TXT"), &["h2 300 TXT new"]).ok();
    let events = ["records set: h2 TXT; records deleted: h1 TXT", "records deleted: xwww A"];
    lists(&mut browser, ".timeline .what", &events);
    lists(&mut browser, RECORD_DATA, &["198.51.100.1", "198.51.100.2"]);
    assert_eq!(browser.eval("document.activeElement.value"), "deleted", "an update keeps the focus and the filter");

    browser.eval("document.activeElement.blur()");
    browser.types("/www.alice.names.example");
    lists(&mut browser, "#found li", &["alice.names.example"]);
    browser.press("Enter");
    browser.shows(&["Part of alice.names.example."]);
    lists(&mut browser, RECORD_DATA, &["198.51.100.1", "198.51.100.2"]);
    lists(&mut browser, CERTIFIED_HOSTS, &["www.alice.names.example", "*.alice.names.example"]);
    nothing_is_inaccessible(&mut browser);
    look_up(&mut browser, "a.www.alice.names.example", &["198.51.100.2"]);
    lists(&mut browser, CERTIFIED_HOSTS, &[]);

    look_up(&mut browser, "pool.alice.names.example", &["Page 1"]);
    let mut listed = browser.texts(RECORD_DATA);
    for page in ["Page 2", "Page 3"] {
        press(&mut browser, "Next records");
        browser.shows(&[page]);
        listed.extend(browser.texts(RECORD_DATA));
    }
    assert_eq!(listed, (1..=60).map(|host| format!("192.0.2.{host}")).collect::<Vec<_>>());
    press(&mut browser, "Previous records");
    browser.shows(&["Page 2", "192.0.2.26"]);
    assert_eq!(browser.complaints, [""; 0]);
}

#[test]
#[ignore = "long"]
fn operators_see_keys_rollovers_and_ca_expiry() {
    let bed = Testbed::start(&[]);
    let ds = bed.run("ds names.example").ok();
    let tag = ds.split_whitespace().skip_while(|word| *word != "DS").nth(1).unwrap();
    let mut browser = Browser::start();
    browser.open(&format!("http://127.0.0.1:{}/", bed.http(0)));
    browser.shows(&[tag, "Root 0\ttrusted", "CRL of root 0", "Issuer 0\tactive"]);
    let root = torrens::ca::certificate::from_pem(&bed.text("trust/ca.pem"), &["CERTIFICATE"]).unwrap();
    let expires = torrens::ca::lifetime::Lifetime::of_certificate(&root).unwrap().not_after.0;
    assert_eq!(browser.eval("Date.parse(document.querySelector('.ca time').dateTime)").as_f64(), Some(expires as f64));
    lists(&mut browser, ".ca .wrong", &[]);

    browser.eval(&format!("Date.now = () => {expires} - 30 * 86400000"));
    bed.pass("roll-key names.example", &[]);
    bed.pass("roll-issuer", &[]);
    browser.shows(&["rollover in progress", "Issuer 1\tpending\tnot signed yet", " in 30 days"]);
    nothing_is_inaccessible(&mut browser);
    let active = format!("{tag}\tEd25519\tactive");
    look_up(&mut browser, "names.example", &[&active, "incoming", "A rollover is in progress.", "Waiting for"]);
    bed.propose("apex names.example", &["@ 300 TXT proposed"]);
    browser.shows(&["Pending proposals", "approved by replicas: 0"]);
    nothing_is_inaccessible(&mut browser);
    assert_eq!(browser.complaints, [""; 0]);
}
