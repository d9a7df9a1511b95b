//! What the fields of the record form mean, and which field gets each error.

use serde_json::{Value, json};

use super::NAME;
use super::guards::call;
use super::user::Ui;

/// Returns the review or the error, and signs nothing.
fn preview(ui: &Ui, mut task: Value) -> Value {
    (task["name"], task["keys"]) = (NAME.into(), json!([0]));
    let step = call(ui, json!({ "start": task }));
    if step["step"] == "review" {
        call(ui, json!({ "decline": step["id"] }));
    }
    step
}

fn record(ui: &Ui, owner: &str, rtype: &str, mut fields: Value) -> Value {
    (fields["owner"], fields["type"]) = (owner.into(), rtype.into());
    preview(ui, json!({ "kind": "record", "record": fields }))
}

/// The title must have an A record at `www`.
pub fn a_conflict_is_shown_beside_the_name(ui: &Ui) {
    let step = record(ui, "www", "CNAME", json!({ "target": "example.net" }));
    let error = step["json"]["fields"]["owner"].as_str().unwrap_or_default();
    assert!(error.contains("cannot coexist") && !error.contains("line 1"), "{step}");
}

pub fn records_mean_what_was_typed(ui: &Ui) {
    let address = || json!({ "address": " 192.0.2.1 " });
    let mx = |target: &str| json!({ "priority": "10", "target": target });
    let long = format!("# 3600 IN TXT \"{}\" \"a\"", "a".repeat(255));
    // `#` stands for the title.
    for (owner, rtype, fields, line) in [
        ("", "A", address(), "# 3600 IN A 192.0.2.1"),
        ("WWW.alice.names.example", "A", address(), "www.# 3600 IN A 192.0.2.1"),
        ("www.alice.names.example.", "A", address(), "www.# 3600 IN A 192.0.2.1"),
        ("*.dev", "A", address(), "*.dev.# 3600 IN A 192.0.2.1"),
        ("m\u{fc}nchen", "A", address(), "xn--mnchen-3ya.# 3600 IN A 192.0.2.1"),
        ("in", "AAAA", json!({ "address": "2001:DB8::1", "ttl": "5m" }), "in.# 300 IN AAAA 2001:db8::1"),
        ("@", "MX", mx("mail.example.net"), "# 3600 IN MX 10 mail.example.net."),
        ("@", "MX", mx("mail"), "# 3600 IN MX 10 mail.#"),
        ("@", "MX", json!({ "priority": "0", "target": "." }), "# 3600 IN MX 0 ."),
        ("www", "CNAME", json!({ "target": "@" }), "www.# 3600 IN CNAME #"),
        (
            "_x._tcp",
            "SRV",
            json!({ "priority": "1", "weight": "2", "port": "3", "target": "a.b" }),
            "_x._tcp.# 3600 IN SRV 1 2 3 a.b.",
        ),
        (
            "",
            "CAA",
            json!({ "flags": "0", "tag": "issue", "text": "ca.test; a=b" }),
            "# 3600 IN CAA 0 issue \"ca.test; a=b\"",
        ),
        ("", "TXT", json!({ "text": " a; \"b\" (\\ \u{e9}\n" }), r#"# 3600 IN TXT " a; \"b\" (\\ \195\169""#),
        ("", "TXT", json!({ "text": "a".repeat(256) }), &long),
        ("", "HTTPS", json!({ "data": "0 cdn.example.net." }), "# 3600 IN HTTPS 0 cdn.example.net."),
    ] {
        let step = record(ui, owner, rtype, fields);
        assert_eq!(step["subject"]["records"]["added"], json!([line.replace('#', &format!("{NAME}."))]), "{step}");
    }
    for (owner, rtype, fields, invalid) in [
        ("bob.names.example", "A", address(), &["owner"][..]),
        ("example.net.", "A", address(), &["owner"]),
        ("a b", "A", json!({ "address": "2001:db8::1", "ttl": "4294967295" }), &["address", "owner", "ttl"]),
        ("", "MX", json!({ "priority": "65536", "target": "192.0.2.1" }), &["priority", "target"]),
        ("www", "CNAME", json!({ "target": "https://example.net" }), &["target"]),
        ("www", "CNAME", json!({}), &["target"]),
        ("", "TXT", json!({ "text": "a\nwww A 192.0.2.1" }), &["text"]),
        ("", "TLSA", json!({ "data": "3 1 1 00\nwww A 192.0.2.1" }), &["data"]),
        ("", "TLSA", json!({ "data": "3 1" }), &["data"]),
        ("", "A 192.0.2.1", json!({}), &["type"]),
    ] {
        let step = record(ui, owner, rtype, fields);
        let named: Vec<&String> = step["json"]["fields"].as_object().into_iter().flat_map(|it| it.keys()).collect();
        assert_eq!(named, invalid, "{step}");
    }
    for (owner, text, warning) in [
        ("mail.example.net", "a", "so it stands for"),
        ("", "\"a\"", "quotation marks"),
        ("", r#"( "v=DKIM1; " "p=a" )"#, "quotation marks"),
        ("", r#" "a" ; comment"#, "quotation marks"),
    ] {
        let step = record(ui, owner, "TXT", json!({ "text": text }));
        assert!(step["warnings"].to_string().contains(warning), "{step}");
    }
    let pasted =
        preview(ui, json!({ "kind": "edit", "remove": [], "add": ["www IN A 192.0.2.1\n    IN AAAA 2001:db8::1\n"] }));
    assert_eq!(pasted["subject"]["records"]["added"][1], format!("www.{NAME}. 3600 IN AAAA 2001:db8::1"), "{pasted}");
}
