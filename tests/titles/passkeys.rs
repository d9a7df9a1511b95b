//! Names that belong to a passkey, which Debian's Chromium makes and uses as its user would.

use std::fs;
use std::net::{Ipv4Addr, TcpListener};
use std::process::Command;

use data_encoding::BASE64URL_NOPAD;
use serde_json::json;
use x509_cert::der::Decode;
use x509_cert::der::asn1::Uint;

use super::signing::operation_in;
use crate::support::browser::Browser;
use crate::support::dns::dig;
use crate::support::eventually;
use crate::support::manual::Page;
use crate::support::process::{Process, Run};
use crate::support::testbed::{Testbed, torrens};
use torrens_client::report::OperationResult;
use torrens_client::seen::Seen;
use torrens_client::{Client, Cluster, Submission};
use torrens_core::crypto::p256::{Assertion, HardwareKey, Point, normalized};
use torrens_registry::directory::operation::SignedOperation;
use torrens_registry::internal::PASSKEY_PORTS;

const NAME: &str = "alice.names.example.";

struct User {
    bed: Testbed,
    browser: Browser,
}

impl User {
    fn command(&self, line: &str) -> Command {
        let mut command = torrens();
        command.env("XDG_STATE_HOME", self.bed.folder.path()).env("TORRENS_CLUSTER", "bed/cluster.toml");
        command.current_dir(self.bed.folder.path()).args(shlex::split(line).unwrap());
        command
    }

    /// Runs a command, and confirms each page that it links to, which must show the given text. Returns all its output.
    fn confirm(&mut self, line: &str, pages: &[&str]) -> String {
        let log = self.bed.folder.path().join("confirming.log");
        let _ = fs::remove_file(&log);
        let stdout = fs::File::options().create(true).append(true).open(&log).unwrap();
        let process = Process::start(self.command(line).stdout(stdout), &log);
        let printed = || fs::read_to_string(&log).unwrap();
        for (index, text) in pages.iter().enumerate() {
            let url = eventually("the page's address", || {
                let said = printed();
                let url = said.split_whitespace().filter(|word| word.starts_with("http://localhost:")).nth(index);
                url.map(str::to_owned).ok_or(said)
            });
            self.browser.open(&url);
            self.browser.shows(&[text]);
            self.browser.press("Enter");
        }
        assert!(process.wait().success(), "{}", printed());
        printed()
    }

    /// Has a replica's page at `host` ask the passkey to sign a transfer. The user confirms.
    fn sign_on_replica_page(&mut self, host: &str, file: &str) -> SignedOperation {
        let text = fs::read_to_string(self.bed.file(file)).unwrap();
        let contents = BASE64URL_NOPAD.decode(text.trim().split_once(':').unwrap().1.as_bytes()).unwrap();
        let key = Point(contents[..64].try_into().unwrap());
        let draft = self.bed.run(&format!("title transfer {NAME} --key bob.key --to bob.key --cosigner {file}"));
        let operation = operation_in(&draft.ok());
        let challenge = operation.digest_to_sign(&[key.identity()]).0;
        self.browser.open(&format!("http://{host}:{}/", self.bed.http(0)));
        self.browser.shows(&["names.example"]);
        let parts = self.browser.eval(&format!(
            "navigator.credentials.get({{ publicKey: {{ challenge: new Uint8Array({challenge:?}) }} }}).then(({{ response }}) =>
               [response.authenticatorData, response.clientDataJSON, response.signature].map((it) => [...new Uint8Array(it)]))"
        ));
        let [authenticator, client, der]: [Vec<u8>; 3] = serde_json::from_value(parts).unwrap();
        let mut signature = [0; 64];
        for (half, number) in signature.chunks_mut(32).zip(Vec::<Uint>::from_der(&der).unwrap()) {
            half[32 - number.as_bytes().len()..].copy_from_slice(number.as_bytes());
        }
        let signed = operation.signed_by(vec![(key.identity(), normalized(signature))]).unwrap();
        signed.with_hardware(vec![HardwareKey { key, assertion: Some(Assertion { authenticator, client }) }])
    }

    /// Submits an operation, and returns the error code if it is refused.
    fn refusal(&self, signed: &SignedOperation, sealed: bool) -> Option<String> {
        let submission = tokio::runtime::Runtime::new().unwrap().block_on(async {
            let client = Client::new(Cluster::load(&self.bed.path("cluster.toml")).unwrap(), Seen::in_memory());
            if sealed { client.submit_sealed(signed).await } else { client.submit(signed).await }
        });
        match submission.unwrap() {
            Submission::Refused(refused) => Some(refused.code),
            Submission::Confirmed(confirmed) => match confirmed.outcome.result {
                OperationResult::Refused { code, .. } => Some(code),
                OperationResult::Accepted { .. } => None,
            },
        }
    }
}

/// One test, because it occupies the reserved ports.
#[test]
fn a_passkey_owns_a_name() {
    let mut user = User { bed: Testbed::start(&[]), browser: Browser::start() };
    let guide = Page::read("docs/owners/hardware-keys.md").section("Use a passkey");
    user.bed.key("bob");
    user.browser.call("WebAuthn.enable", json!({}));
    let device = json!({ "protocol": "ctap2", "transport": "internal", "hasResidentKey": true, "hasUserVerification": true,
                         "isUserVerified": true, "automaticPresenceSimulation": true });
    user.browser.call("WebAuthn.addVirtualAuthenticator", json!({ "options": device }));

    // The file of either kind can be recovered.
    for (file, option, prefix) in
        [("old.passkey", "--any-port", "torrens-passkey:"), ("me.passkey", "", "torrens-bound-passkey:")]
    {
        let created = user.confirm(&format!("key passkey --out {file} {option}"), &["Create a passkey"]);
        guide.with("me.passkey", file).assert_output("torrens key passkey", &created);
        let original = fs::read_to_string(user.bed.file(file)).unwrap();
        assert!(original.starts_with(prefix), "{original}");
        let recover = format!("key passkey --recover --out {file} {option}");
        Run::of(&mut user.command(&recover)).wrong("never overwritten");
        fs::remove_file(user.bed.file(file)).unwrap();
        user.confirm(&recover, &["step 1 of 2", "step 2 of 2"]);
        assert_eq!(fs::read_to_string(user.bed.file(file)).unwrap(), original);
    }

    // The kind that earlier releases create works on any port.
    let registered =
        user.confirm(&format!("title register {NAME} --key old.passkey"), &["alice.names.example.: to register it"]);
    guide.assert_output("torrens title register", &registered);
    let signed = user.sign_on_replica_page("localhost", "old.passkey");
    assert_eq!(user.refusal(&signed, false), None);

    // A new one does not.
    let public = Run::of(&mut user.command("key show me.passkey")).ok();
    user.confirm(&format!("title rekey {NAME} --key old.passkey --new-key me.passkey"), &[public.trim(); 2]);
    let signed = user.sign_on_replica_page("torrens.localhost", "me.passkey");
    assert!(signed.clone().verify().is_some());
    for sealed in [true, false] {
        assert_eq!(user.refusal(&signed, sealed).as_deref(), Some("bad-signature"));
    }

    // One free port is enough.
    let set = format!("title set {NAME} --key me.passkey 'www A 192.0.2.1' '@ TXT <b>text</b>'");
    let mut busy: Vec<_> = PASSKEY_PORTS.map(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).unwrap()).collect();
    Run::of(&mut user.command(&set)).wrong("free one of them");
    busy.pop();
    let printed = user.confirm(&set, &["www.alice.names.example. 3600 A 192.0.2.1"]);
    assert!(printed.contains("another program listens on port 28461"), "{printed}");
    let User { bed, mut browser } = user;
    browser.shows(&["<b>text</b>"]);

    let title = &bed.json(&format!("title show {NAME}"), &[])["title"];
    assert!(title["owner"] == public.trim() && title["offered_to"].is_null(), "{title}");
    bed.await_records(1, &format!("www.{NAME}"), "A", &["192.0.2.1"]);
    assert_eq!(dig(bed.dns(1), &format!("www.{NAME} A +dnssec")).answers.len(), 2, "an address and its signature");
    // It would have us offer RSA as well, which no title takes.
    browser.complaints.retain(|complaint| !complaint.contains("pubKeyCredParams"));
    assert_eq!(browser.complaints, Vec::<String>::new());
}
