//! `torrens ui` in Chromium.

mod byzantine;
mod forms;
mod guards;
mod moving;
mod user;

use std::fs;
use std::process::Command;

use serde_json::{Value, json};

use self::byzantine::Byzantine;
use self::user::{Input, Ui, User};
use crate::support::process::Run;
use crate::support::testbed::{CURVES, Testbed};
use crate::support::{Steps, eventually};

const NAME: &str = "alice.names.example";
const OWNER: &str = "alice.names.example --key alice.key";
const OPTIONS: &str = "--key alice.key --key bob.key --certificates tls";
const MARKUP: &str = "<script>alert(1)</script><img src=x onerror=alert(1)>";

fn testbed() -> Testbed {
    testbed_with("")
}

fn testbed_with(setting: &str) -> Testbed {
    start(&[], setting)
}

fn start(options: &[&str], setting: &str) -> Testbed {
    let policy = tempfile::NamedTempFile::new().unwrap();
    fs::write(policy.path(), format!("[default]\nterm = \"365d\"\n{setting}\n")).unwrap();
    let bed = Testbed::start(&[options, &["--policy", policy.path().to_str().unwrap()]].concat());
    for key in ["alice", "bob", "recovery", "new"] {
        bed.key(key);
    }
    bed
}

fn public_key(bed: &Testbed, name: &str) -> String {
    torrens::client::signer::Signer::load(bed.file(&format!("{name}.key")).as_ref()).unwrap().public().to_string()
}

fn title(bed: &Testbed) -> Value {
    bed.json(&format!("title show {NAME}"), &[])["title"].take()
}

#[test]
fn every_task_works_by_keyboard_and_only_for_the_owner() {
    let bed = testbed();
    assert!(
        bed.announced[1]
            .ends_with(&format!("torrens ui --key alice.key --cluster {}", bed.file("bed/cluster-pq.toml")))
    );
    let ui = Ui::start(&bed, &format!("{OPTIONS} --cluster bed/cluster.toml"));
    guards::other_callers_are_refused(&bed, &ui);
    let mut user = User::unlock(&ui, Input::Keyboard);
    register(&bed, &mut user);
    guards::unreviewed_and_invalid_tasks_change_nothing(&bed, &ui);
    forms::records_mean_what_was_typed(&ui);
    manage(&bed, &ui, &mut user);
    guards::a_page_on_another_port_gets_nothing(&bed, &ui, &mut user);
    assert!(ui.process.stop().success());
}

#[test]
#[ignore = "long"]
fn every_task_works_by_mouse_with_a_byzantine_replica() {
    // The Byzantine server has no member key.
    let bed = start(&[CURVES], "");
    let byzantine = Byzantine::start(&bed);
    let ui = Ui::start(&bed, &format!("{OPTIONS} --cluster byzantine.toml"));
    let mut user = User::unlock(&ui, Input::Mouse);
    register(&bed, &mut user);
    let lies = byzantine.lies();
    manage(&bed, &ui, &mut user);
    assert!(byzantine.lies() > lies);

    // Its word alone must not pass for an empty list of alerts.
    (1..4).for_each(|replica| bed.kill_replica(replica));
    let ui = Ui::start(&bed, &format!("{OPTIONS} --cluster byzantine.toml --timeout 2"));
    let text = User::unlock(&ui, Input::Keyboard).sees(&["not confirmed", "Cannot check for new alerts"]);
    assert!(!text.contains("You have no names"), "{text}");
}

fn register(bed: &Testbed, user: &mut User) {
    user.sees(&["You have no names yet"]);
    user.activate("Register a name");
    user.fill("Name", "\u{430}lice.names.example");
    user.review(&["xn--", &torrens_zone::confusable::warning("\u{430}lice.names.example").unwrap()]);
    user.activate("Back");
    user.fill("Name", NAME);
    user.review(&[
        NAME,
        "New owner",
        &format!("you (alice.key) {}", public_key(bed, "alice")),
        "Network ID",
        "Sequence",
    ]);
    user.sign_and_see(&["is yours until"]);
    user.activate("Not now");
    assert_eq!(title(bed)["owner"], public_key(bed, "alice"));
    user.sees(&["This name has no recovery key."]);
}

fn manage(bed: &Testbed, ui: &Ui, user: &mut User) {
    let mut steps = Steps::new();
    steps.next("records");
    edit_and_undo(bed, user);
    forms::a_conflict_is_shown_beside_the_name(ui);
    steps.next("renewal");
    renew(bed, user);
    steps.next("certificates");
    issue_and_revoke(bed, user);
    steps.next("transfer");
    transfer_and_accept(bed, user);
    steps.next("recovery");
    cancel_a_recovery(bed, user);
    let is_own = |url: &String| url.starts_with(&format!("\"{}/", ui.origin)) && !url.contains(&ui.code);
    assert!(user.browser.requests.iter().all(is_own), "{:?}", user.browser.requests);
    assert_eq!(user.browser.complaints, [""; 0]);
}

fn edit_and_undo(bed: &Testbed, user: &mut User) {
    user.activate("Paste records");
    user.fill("Records", "www A 192.0.2");
    user.activate("Review");
    user.is_told("Records", "192.0.2");
    user.inspect("error");
    assert_eq!(user.browser.eval("document.activeElement.value"), "www A 192.0.2");
    user.fill("Records", &format!("www 300 A 192.0.2.7\n@ TXT \"v=spf1 -all\"\n@ TXT \"{MARKUP}\""));
    user.review(&["0 removed, 3 added", MARKUP, "Submit before", "Sequence", "Set at signing"]);
    user.browser.press("Enter");
    assert_eq!(title(bed)["records"], json!([]), "a repeated key must not sign");
    user.sign();
    user.sees(&["192.0.2.7", MARKUP]);
    assert_eq!(user.browser.texts("body img, body script"), [""; 0]);

    user.activate("Remove @ TXT \"<script>");
    user.review(&["1 removed, 0 added"]);
    user.sign();
    let records = json!([format!("{NAME}. 3600 IN TXT \"v=spf1 -all\""), format!("www.{NAME}. 300 IN A 192.0.2.7")]);
    assert_eq!(title(bed)["records"], records);

    user.activate("Edit www A");
    user.fill("IPv4 address", "192.0.2.8");
    user.review(&[&format!("Remove\twww.{NAME}\tA\t300\t192.0.2.7"), &format!("Add\twww.{NAME}\tA\t300\t192.0.2.8")]);
    user.inspect("preview");
    user.sign();
    bed.await_records(1, &format!("www.{NAME}"), "A", &["192.0.2.8"]);
    user.activate("Undo");
    user.review(&[&format!("Add\twww.{NAME}\tA\t300\t192.0.2.7")]);
    user.sign();
    assert_eq!(title(bed)["records"], records);
}

fn renew(bed: &Testbed, user: &mut User) {
    let ends = || title(bed)["expiry"]["ends"].as_u64().unwrap();
    let before = ends();
    user.activate("Renew");
    user.review(&["renew"]);
    user.browser.press("Escape");
    user.sees(&["History", "signed by you"]);
    assert_eq!(user.browser.eval("document.activeElement.textContent"), "Renew");
    user.activate("Renew");
    user.review(&["renew"]);
    user.sign();
    assert_eq!(ends() - before, 365 * 86_400_000);
}

fn openssl(bed: &Testbed, arguments: &str) -> String {
    Run::of(Command::new("openssl").args(arguments.split(' ')).current_dir(bed.folder.path())).ok()
}

fn issue_and_revoke(bed: &Testbed, user: &mut User) {
    let host = format!("printer.{NAME}");
    user.activate("Get a certificate");
    user.fill("Host names", &host);
    user.inspect("certificate-form");
    user.review(&[&host]);
    user.inspect("certificate-review");
    user.sign();
    let (chain, key) = (format!("tls/{host}-1/chain.pem"), format!("tls/{host}-1/tls.key"));
    openssl(bed, &format!("verify -verify_hostname {host} -CAfile bed/trust/ca.pem -untrusted {chain} {chain}"));
    assert_eq!(
        openssl(bed, &format!("x509 -in {chain} -noout -pubkey")),
        openssl(bed, &format!("pkey -in {key} -pubout"))
    );

    user.activate("Revoke");
    user.review(&["revoke"]);
    user.sign();
    user.sees(&["owner\trevoked"]);
    user.inspect("certificates");
    let listed = bed.json(&format!("cert list {NAME}"), &[])["certificates"][0].take();
    assert!(listed["revoked"].is_u64() && listed["names"] == json!([host]), "{listed}");
}

fn transfer_and_accept(bed: &Testbed, user: &mut User) {
    let bob = public_key(bed, "bob");
    bed.run("title register bob.names.example --key bob.key").ok();
    bed.run_with(&format!("title add {OWNER}"), &[&format!("www SSHFP 4 2 {}", "ab".repeat(32))]).ok();
    user.activate("Transfer");
    user.fill("Recipient", "bob.names.example");
    user.review(&[&bob]);
    user.sign();
    user.activate("My names");
    user.sees(&["Alerts", "This name is offered to you."]);
    user.inspect("names");
    user.activate("Accept");
    user.review(&["New owner", &bob]);
    user.activate("Sign");
    user.sees(&["another request", "SSHFP"]);
    user.sign_and_see(&["is yours"]);
    user.activate("Not now");
    user.activate("My names");
    assert!(!user.sees(&["Nothing needs your attention"]).contains("no longer own"), "both keys are the user's");
    let title = title(bed);
    assert!(title["owner"] == bob && !title["records"].to_string().contains("SSHFP"), "{title}");
}

fn request_recovery(bed: &Testbed, owner: &str, delay: &str) {
    let recovery = public_key(bed, "recovery");
    bed.run(&format!("title protect {NAME} --key {owner}.key --recovery {recovery} --delay {delay}")).ok();
    bed.run(&format!("title rekey {NAME} --key recovery.key --new-key new.key")).ok();
}

fn cancel_a_recovery(bed: &Testbed, user: &mut User) {
    request_recovery(bed, "bob", "7d");
    user.returns();
    user.sees(&["Alerts", "You will lose this name on ", " unless you cancel.", &public_key(bed, "new")[8..16]]);
    user.activate(NAME);
    user.sees(&[
        "You will lose this name",
        "192.0.2.7",
        &public_key(bed, "bob"),
        "Gains access",
        &public_key(bed, "new"),
    ]);
    user.inspect("name");
    user.activate("Cancel request");
    user.review(&["cancel"]);
    user.sign();
    assert_eq!(title(bed)["protection"]["waiting"], Value::Null);
}

#[test]
#[ignore = "long"]
fn a_recovered_name_is_restored_and_a_stale_preview_is_refused() {
    let bed = testbed();
    bed.run(&format!("title register {OWNER}")).ok();
    bed.run_with(&format!("title set {OWNER}"), &["www A 192.0.2.1"]).ok();
    bed.run_with(&format!("title set {OWNER} --state thief"), &["www A 192.0.2.66"]).ok();
    request_recovery(&bed, "alice", "5s");
    let ui = Ui::start(&bed, "--key new.key --cluster bed/cluster.toml");
    let mut user = User::unlock(&ui, Input::Mouse);

    user.browser.open(&format!("http://127.0.0.1:{}/#/{NAME}", bed.http(0)));
    user.sees(&["unverified report", "A recovery is pending.", "Registered\n", "torrens ui --key"]);
    user.inspect("replica");

    let from = title(&bed)["protection"]["waiting"][0]["from"].as_u64().unwrap();
    eventually("the end of the delay", || {
        // An operation advances consensus time.
        let now = bed.json(&format!("title set {OWNER} --state thief"), &["www A 192.0.2.66"]);
        if now["agreed_time"].as_u64() >= Some(from) { Ok(()) } else { Err(now.to_string()) }
    });
    user.browser.open(&format!("{}/#/www.{NAME}", ui.origin));
    user.activate("Complete");
    user.sign();
    user.activate("Undo");
    user.activate("Review");
    user.sees(&["changed-by-others"]);
    user.activate("Include changes");
    user.review(&["192.0.2.66"]);
    user.sign();
    assert_eq!(title(&bed)["records"], json!([format!("www.{NAME}. 3600 IN A 192.0.2.1")]));

    // A deletion does not depend on the other records of its RRset, but a replacement does.
    user.activate("Remove www");
    user.sees(&["1 removed"]);
    bed.run_with(&format!("title add {NAME} --key new.key"), &["www A 192.0.2.2"]).ok();
    user.sign();
    assert_eq!(title(&bed)["records"], json!([format!("www.{NAME}. 3600 IN A 192.0.2.2")]));
    user.sees(&["www\tA\t3600\t192.0.2.2"]);
    user.activate("Edit www A");
    user.fill("IPv4 address", "192.0.2.3");
    user.review(&["1 removed, 1 added"]);
    bed.run_with(&format!("title add {NAME} --key new.key"), &["www A 192.0.2.4"]).ok();
    user.activate("Sign");
    user.sees(&["preview-outdated"]);
    user.activate("Close");
    assert_eq!(title(&bed)["records"].as_array().unwrap().len(), 2);

    let csr = openssl(&bed, "req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj / -keyout tls.key");
    user.activate("Get a certificate");
    user.fill("Host names", &format!("{NAME}, www.{NAME}"));
    user.fill("Days", "30");
    user.fill("Certificate signing request", &csr);
    user.review(&["30 days", &format!("www.{NAME}")]);
    user.sign();
    assert_eq!(
        openssl(&bed, &format!("x509 -in {NAME}-1/chain.pem -noout -pubkey")),
        openssl(&bed, "pkey -in tls.key -pubout")
    );

    ui.process.stop();
    user.returns();
    user.sees(&["may be out of date", "The program is not responding"]);
}

#[test]
#[ignore = "long"]
fn a_title_of_ten_thousand_hosts_is_paged_searched_and_edited() {
    let bed = testbed();
    bed.run(&format!("title register {OWNER}")).ok();
    fs::write(bed.file("hosts"), "$GENERATE 10000-19999 h$ 300 A 192.0.2.1\n").unwrap();
    bed.run(&format!("title set {OWNER} --file hosts --timeout 300")).ok();
    let ui = Ui::start(&bed, "--key alice.key --cluster bed/cluster.toml --timeout 300");
    let mut user = User::unlock(&ui, Input::Mouse);
    user.activate(NAME);
    user.activate("Next records");
    user.sees(&["h10025\tA", "Page 2"]);
    assert_eq!(user.browser.texts("[aria-label=Records] tbody tr").len(), 25);
    user.inspect("large");

    user.fill("Filter records", "h19999");
    user.activate("Edit h19999");
    user.fill("IPv4 address", "192.0.2.2");
    user.review(&["1 removed, 1 added"]);
    user.sign();
    user.sees(&["h19999\tA\t300\t192.0.2.2"]);
    user.activate("Undo");
    user.review(&["1 removed, 1 added"]);
    user.sign();
    user.sees(&["h19999\tA\t300\t192.0.2.1"]);

    user.activate("Undo");
    user.review(&["10,000 removed, 0 added"]);
    user.inspect("large-preview");
    user.browser.press("Escape");
    assert_eq!(title(&bed)["records"].as_array().unwrap().len(), 10_000);
    assert_eq!(user.browser.complaints, [""; 0]);
}
