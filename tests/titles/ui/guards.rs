//! Only the user's own page can use the API, and only to sign what it has reviewed.

use std::process::Command;

use data_encoding::BASE64;
use serde_json::{Value, json};

use super::user::{Ui, User};
use super::{NAME, title};
use crate::support::corpus;
use crate::support::process::Run;
use crate::support::testbed::Testbed;

/// Returns the response with its headers.
fn curl(ui: &Ui, path: &str, headers: &[&str], options: &[&str]) -> String {
    let mut command = Command::new("curl");
    command.args(["-si", "--noproxy", "*", "--path-as-is"]).args(options).arg(format!("{}{path}", ui.origin));
    Run::of(command.args(headers.iter().flat_map(|header| ["-H", *header]))).ok()
}

fn credentials(ui: &Ui) -> [String; 2] {
    [format!("Origin: {}", ui.origin), format!("Authorization: Bearer {}", ui.code)]
}

pub fn call(ui: &Ui, request: Value) -> Value {
    let [origin, code] = credentials(ui);
    let response = curl(ui, "/api", &[&origin, &code], &["-d", &request.to_string()]);
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).expect(&response)
}

pub fn other_callers_are_refused(bed: &Testbed, ui: &Ui) {
    let [origin, code] = credentials(ui);
    let other_port = format!("Origin: http://127.0.0.1:{}", bed.http(0));
    let session = ["-d", r#"{"query":{"kind":"session"}}"#];
    let cases: [(&str, &[&str], &[&str], u16); 14] = [
        ("/api", &[&origin, &code], &session, 200),
        ("/api", &[&origin], &session, 401),
        ("/api", &[&origin, "Authorization: Bearer "], &session, 401),
        ("/api", &[&origin, &code[..code.len() - 1]], &session, 401),
        ("/api", &[&code], &session, 403),
        ("/api", &[&other_port, &code], &session, 403),
        ("/api", &["Origin: null", &code], &session, 403),
        ("/api", &[&origin, &code, "Host: rebound.example"], &session, 421),
        ("/api", &[&other_port, "Access-Control-Request-Method: POST"], &["-X", "OPTIONS"], 404),
        ("/api", &[&origin, &code], &["-d", "{"], 400),
        ("/", &[], &[], 200),
        ("/", &["Host: rebound.example"], &[], 421),
        ("/alice.key", &[&origin, &code], &[], 404),
        ("/page/../alice.key", &[&origin, &code], &[], 404),
    ];
    for (path, headers, options, status) in cases {
        let response = curl(ui, path, headers, options);
        assert!(response.starts_with(&format!("HTTP/1.1 {status} ")), "{path} {headers:?}: {response}");
        assert!(response.contains("frame-ancestors 'none'"), "{response}");
        for forbidden in ["set-cookie", "access-control-", "PRIVATE KEY", &ui.code] {
            assert!(!response.contains(forbidden), "{response}");
        }
    }
}

pub fn unreviewed_and_invalid_tasks_change_nothing(bed: &Testbed, ui: &Ui) {
    let before = title(bed);
    let start = |kind: &str, more: Value| {
        let mut task = json!({ "kind": kind, "name": NAME, "keys": [0], "san": [] });
        task.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        call(ui, json!({ "start": task }))
    };
    let key = std::fs::read_to_string(bed.file("alice.key")).unwrap();
    let import =
        |text: &str| json!({ "file_base64": BASE64.encode(text.as_bytes()), "prune": false, "apply_access": false });
    for (kind, more, error) in [
        ("renew", json!({ "keys": [] }), "select a key"),
        ("renew", json!({ "keys": [9] }), "there is no key 9"),
        ("renew", json!({ "name": "--help" }), "not in any of this cluster's zones"),
        ("transfer", json!({ "to": "--help" }), "invalid recipient"),
        ("transfer", json!({ "to": key }), "not shown"),
        ("register", json!({ "invitation": "alice.key" }), "no invitation"),
        ("edit", json!({ "remove": [], "add": ["$INCLUDE alice.key"] }), "bad-record"),
        ("import", import("$INCLUDE alice.key"), "$INCLUDE"),
        ("import", import(&key), "not a zone file"),
        ("add-recovery", json!({ "key": "bob.key" }), "key: expected"),
        ("add-recovery", json!({ "key": key }), "key: expected"),
        ("delegate", json!({ "key": "bob.key", "owner": "", "types": "" }), "key: expected"),
        ("publish", json!({ "key": key, "owner": "", "purpose": "ssh-user" }), "key: this is a secret"),
        ("publish", json!({ "key": "alice.key", "owner": "", "purpose": "ssh-user" }), "expected an SSH public key"),
        ("remove-access", json!({ "id": "--help", "keep": [] }), "no-such-key"),
        ("issue", json!({ "name": "../../x" }), "invalid name"),
        ("issue", json!({ "days": "48" }), "1 to 47 days"),
        ("issue", json!({ "csr": key }), "request.csr"),
    ] {
        let step = start(kind, more);
        assert!(step["status"] == "failed" && step["text"].as_str().unwrap().contains(error), "{kind}: {step}");
        assert!(!step.to_string().contains(key.lines().nth(1).unwrap()), "{kind}");
    }
    let review = start("issue", json!({}));
    assert_eq!(call(ui, json!({ "decline": review["id"] }))["text"], "the request was declined and not signed");
    assert_eq!(call(ui, json!({ "approve": review["id"] }))["text"], "this review is no longer open");
    assert_eq!(std::fs::read_dir(bed.file("tls")).unwrap().count(), 0);
    assert_eq!(title(bed), before);
}

/// Goes to a replica's page in the same tab, with its own policy off.
pub fn a_page_on_another_port_gets_nothing(bed: &Testbed, ui: &Ui, user: &mut User) {
    user.browser.call("Page.setBypassCSP", json!({ "enabled": true }));
    user.browser.open(&format!("http://127.0.0.1:{}/", bed.http(0)));
    user.sees(&["This page never asks for a key"]);
    assert_eq!(user.browser.eval("[document.cookie, sessionStorage.length, localStorage.length]"), json!(["", 0, 0]));
    let request = json!({ "method": "POST", "headers": { "Authorization": format!("Bearer {}", ui.code) } });
    let fetch = format!("fetch('{}/api', {request}).then(() => 'answered', () => 'blocked')", ui.origin);
    assert_eq!(user.browser.eval(&fetch), "blocked");
}

#[test]
fn mutated_requests_are_prepared_or_refused() {
    for task in ["register", "paste", "srv", "txt", "import", "recovery", "delegate", "publish", "remove", "undo"] {
        assert!(torrens::cli::internal::ui_request(&corpus::file("ui_request", task)), "{task}");
    }
    corpus::replay("ui_request", 500, |bytes| {
        torrens::cli::internal::ui_request(bytes);
    });
}
