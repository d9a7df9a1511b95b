//! A new user moves a domain with web and mail, adds DKIM, and gives a server a key and takes it away.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};

use super::user::{Input, Ui, User};
use super::{NAME, OWNER, public_key, testbed_with, title};
use crate::support::eventually;
use crate::support::process::Run;
use crate::support::testbed::Testbed;

const OPTIONS: &str = "--key alice.key --cluster bed/cluster.toml";

#[test]
fn a_new_user_moves_a_domain_by_keyboard() {
    journey(Input::Keyboard);
}

#[test]
#[ignore = "long"]
fn a_new_user_moves_a_domain_by_mouse() {
    journey(Input::Mouse);
}

fn journey(input: Input) {
    let bed = testbed_with("decision-delay = \"3d\"");
    let ui = Ui::start(&bed, OPTIONS);
    let mut user = User::unlock(&ui, input);
    register_with_a_second_key(&bed, &mut user);
    import(&bed, &mut user);
    add_dkim(&bed, &mut user);
    export(&bed, &mut user);
    grant_access(&bed, &mut user);
    the_replica_lists_the_same_access(&bed, &ui, &mut user);
    end_access(&bed, &mut user);
    lose_the_name(&bed, &ui, &mut user);
    assert_eq!(user.browser.complaints, [""; 0]);
}

fn grants(bed: &Testbed, field: &str) -> Vec<Value> {
    let access = bed.json(&format!("title access {NAME}"), &[]);
    access["grants"].as_array().unwrap().iter().map(|grant| grant[field].clone()).collect()
}

fn register_with_a_second_key(bed: &Testbed, user: &mut User) {
    user.activate("Register a name");
    user.fill("Name", NAME);
    user.review(&["You will own"]);
    user.sign_and_see(&["is yours until", "takes effect at once. After that, it waits 3 days."]);
    user.inspect("registered");
    user.activate("Add a recovery key");
    user.fill("Public key", &public_key(bed, "recovery")[..40]);
    user.activate("Review");
    user.is_told("Public key", "incomplete");
    user.fill("Public key", &public_key(bed, "recovery"));
    user.fill("Label", "USB stick in the safe");
    user.inspect("recovery-form");
    user.review(&["Gains access", "USB stick in the safe", "takes effect at once", "will wait 7 days"]);
    user.inspect("recovery-review");
    user.sign();
    assert_eq!(title(bed)["protection"]["recovery"]["keys"], json!([public_key(bed, "recovery")]));
}

fn import(bed: &Testbed, user: &mut User) {
    fs::write(bed.file("broken.txt"), "www A 192.0.2.1\nmail A 192.0.2\n").unwrap();
    fs::write(bed.file("export.txt"), include_str!("export.txt")).unwrap();
    user.activate("Import");
    user.upload(&bed.file("broken.txt"));
    user.activate("Review");
    user.is_told("Zone file", "Line 2");
    user.inspect("import-error");
    user.upload(&bed.file("export.txt"));
    user.activate("Replace the provider");
    user.review(&["cached for only one second"]);
    user.activate("Back");
    user.activate("Replace the provider");
    user.review(&["0 removed, 6 added", "SOA", "NS"]);
    assert!(!user.sees(&[]).contains("torrens-upload"));
    user.inspect("import-review");
    assert_eq!(title(bed)["records"], json!([]));
    user.sign();
    bed.await_records(1, NAME, "MX", &[&format!("10 mail.{NAME}.")]);
    bed.await_records(1, NAME, "A", &["192.0.2.10"]);
    assert_eq!(title(bed)["records"][0], format!("{NAME}. 300 IN A 192.0.2.10"));

    user.activate("Add a record");
    user.choose("Type", "TXT");
    user.fill("Value", "v=spf1 -all");
    user.review(&["2 SPF records"]);
    user.activate("Close");

    user.activate("Edit @ MX");
    user.fill("Priority", "high");
    user.fill("Mail server", "mail.example.net");
    user.activate("Review");
    user.is_told("Priority", "Enter a number");
    user.inspect("record-error");
    user.fill("Priority", "20");
    user.review(&["1 removed, 1 added"]);
    user.sign();
    bed.await_records(1, NAME, "MX", &["20 mail.example.net."]);
}

fn add_dkim(bed: &Testbed, user: &mut User) {
    let key = format!("v=DKIM1; k=rsa; p={}", "A1b2".repeat(98));
    user.activate("Add a record");
    user.choose("Type", "TXT");
    user.fill("Name", &format!("s1._domainkey.{NAME}"));
    user.fill("Value", &key);
    user.inspect("record-form");
    user.review(&["0 removed, 1 added"]);
    user.inspect("dkim-review");
    user.sign();
    let strings = format!("\"{}\" \"{}\"", &key[..255], &key[255..]);
    bed.await_records(1, &format!("s1._domainkey.{NAME}"), "TXT", &[&strings]);

    user.activate("Edit s1._domainkey");
    assert_eq!(user.browser.eval("document.querySelector('[name=text]').value"), key);
    user.activate("Review");
    user.sees(&["Nothing to do."]);
    user.activate("Close");
}

fn export(bed: &Testbed, user: &mut User) {
    user.browser.call("Browser.setDownloadBehavior", json!({ "behavior": "allow", "downloadPath": bed.folder.path() }));
    user.activate("Export");
    let (file, expected) = (bed.file(&format!("{NAME}.zone")), bed.run(&format!("title export {NAME}")).ok());
    eventually("the download", || match fs::read_to_string(&file) {
        Ok(text) if text == expected => Ok(()),
        other => Err(format!("{other:?}")),
    });
}

fn server_writes(bed: &Testbed, record: &str) -> bool {
    bed.run_with(&format!("title add {NAME} --key server.key"), &[record]).code == 0
}

fn grant_access(bed: &Testbed, user: &mut User) {
    user.activate("Delegate to a key");
    user.fill("Public key", &bed.key("server"));
    user.fill("Label", "web server");
    user.fill("Host", "app");
    user.inspect("delegate-form");
    for (scope, next) in [
        ("A, AAAA records at and below app", "Get certificates for a host"),
        ("TXT records at and below _acme-challenge.app", "Change records that I choose"),
    ] {
        user.review(&[&format!("Can set {scope}.{NAME}")]);
        user.activate("Back");
        user.choose("The key may", next);
    }
    user.review(&["web server", &format!("Can set all records at and below app.{NAME}")]);
    user.sign();
    assert!(server_writes(bed, "app A 192.0.2.30") && !server_writes(bed, "mail A 192.0.2.30"));

    Run::of(Command::new("ssh-keygen").args(["-q", "-t", "ed25519", "-N", "", "-f", &bed.file("laptop")])).ok();
    user.activate("Publish a key");
    user.fill("Host", "app");
    user.fill("Public key", &fs::read_to_string(bed.file("laptop.pub")).unwrap());
    user.inspect("publish-form");
    user.review(&[&format!("Can log in as app.{NAME}")]);
    user.sign();
    user.activate("Label SSH login key");
    user.fill("Label", "<b>laptop</b>");
    user.inspect("label");
    user.activate("Save");
    user.sees(&["History", "<b>laptop</b>"]);
    user.activate("Label SSH login key");
    user.fill("Label", "laptop");
    user.activate("Save");
    user.sees(&["Owner’s key\nyou\n", "Recovery key\nUSB stick", "Delegated key\nweb server", "SSH login key\nlaptop"]);
    user.inspect("access");
}

fn the_replica_lists_the_same_access(bed: &Testbed, ui: &Ui, user: &mut User) {
    let ids = grants(bed, "id");
    assert_eq!(user.browser.texts(".access code"), ids);
    user.browser.open(&format!("http://127.0.0.1:{}/#/{NAME}", bed.http(0)));
    let text = user.sees(&["unverified report", "Delegated key", "SSH login key", "One owner key: after 3 days"]);
    assert_eq!(user.browser.texts(".access code"), ids);
    assert!(user.browser.texts(".access button").is_empty() && !text.contains("web server"));
    user.inspect("replica-access");
    user.browser.open(&format!("{}/#/{NAME}", ui.origin));
    user.sees(&["web server"]);
}

fn end_access(bed: &Testbed, user: &mut User) {
    assert!(server_writes(bed, &format!("app SSHFP 4 2 {}", "ab".repeat(32))));
    user.activate("Remove Delegated key web server");
    user.review(&["Loses access", "SSH host key", "Keeps access", "laptop", "Records to check"]);
    user.activate("Back");
    user.activate("Keep the access that only");
    user.review(&["Loses access", "laptop", "SSH host key", "ssh-keygen -lf"]);
    user.activate("Keep SSH login key laptop");
    user.sees(&["Keeps access"]);
    user.inspect("removal-review");
    user.sign();
    assert_eq!(grants(bed, "kind"), ["owner", "recovery", "ssh-user"]);
    assert!(!server_writes(bed, "app A 192.0.2.31"));

    user.activate("Remove SSH login key");
    user.sign();
    assert_eq!(grants(bed, "kind"), ["owner", "recovery"]);

    // One key now waits, and a further recovery key joins the first.
    user.activate("Add a recovery key");
    user.fill("Public key", &public_key(bed, "bob"));
    user.review(&["The change waits 3 days", &public_key(bed, "recovery"), "1 of 2 must sign"]);
    user.activate("Close");
    user.activate("Remove Recovery key");
    user.sees(&["The change waits 3 days", "will lose this access."]);
    user.activate("Sign");
    user.sees(&["Nothing has changed yet."]);
    user.activate("Close");
    user.sees(&["will change on", "Loses access"]);
    user.activate("Cancel request");
    user.sign();
}

fn lose_the_name(bed: &Testbed, ui: &Ui, user: &mut User) {
    bed.run(&format!("title rekey {NAME} --key recovery.key --new-key new.key")).ok();
    user.returns();
    user.sees(&["You will lose this name on ", " unless you cancel.", "Gains access"]);
    user.inspect("recovery-alert");
    bed.run(&format!("title rekey {OWNER} --key recovery.key --new-key new.key")).ok();
    // The page has never shown this name.
    bed.run("title register other.names.example --key alice.key").ok();
    bed.run("title release other.names.example --key alice.key").ok();

    user.browser.open(&ui.origin);
    user.sees(&[
        &format!("My names\nYou no longer own {NAME}."),
        "You no longer own other.names.example.",
        "No other alerts.",
    ]);
    user.inspect("lost");
    user.activate(&format!("Dismiss: {NAME}"));
    user.activate("Dismiss: other");
    user.sees(&["Nothing needs your attention"]);
}
