//! The web pages and `torrens title access` state the delays that replicas enforce.

use super::{DELAYED, LOCKED, Scene};
use crate::support::browser::Browser;

const RECOVERY: &str = "title protect NAME --key a.key --recovery rec.key --delegate d.key=www:A";

/// A title's setup, and the rule for its owner's key.
type Case<'a> = (&'a [&'a str], &'a str);

#[test]
#[ignore = "long"]
fn the_stated_delays_are_enforced() {
    let mut browser = Browser::start();
    let cases: [(&str, &[Case<'_>]); 3] = [
        (
            "",
            &[
                (&[RECOVERY], "The owners alone: at once"),
                (&[LOCKED], "The owners alone: after 7 days, unless the owners or the lock cancel"),
                (&[&format!("{LOCKED} --delay never")], "The owners alone: never"),
            ],
        ),
        (
            "decision-delay = \"5d\"",
            &[
                (&[], "The owners alone: at once"),
                (&[RECOVERY], "One owner key: after 5 days, unless the owners cancel"),
                (&[&format!("{RECOVERY} --delay 3d")], "One owner key: after 3 days, unless the owners cancel"),
            ],
        ),
        (DELAYED, &[(&[], "One owner key: after 5 days, unless the owners cancel")]),
    ];
    for (policy, titles) in cases {
        let scene = Scene::start(policy);
        for (index, (setup, rule)) in titles.iter().enumerate() {
            let title = scene.title(&index.to_string(), setup);
            let text = title.run("title access NAME").ok();
            let lines = text.split_once("Key changes and transfers:\n").unwrap().1.lines();
            let rules: Vec<&str> = lines.map_while(|line| line.strip_prefix("    ")).collect();
            assert_eq!(rules[0], *rule);
            browser.open(&format!("http://127.0.0.1:{}/?{index}#/{}", scene.bed.http(0), title.name));
            browser.shows(&[&title.name, &rules.join("\n")]);
            if text.contains(scene.id("d")) {
                browser.shows(&["Delegated key", scene.id("d")]);
            }
            let rekey = title.run("title rekey NAME --key a.key --new-key new.key");
            assert_eq!(rekey.code != 0, rule.ends_with("never"), "{rekey:?}");
            assert_eq!(title.access().contains("owner:new"), rule.ends_with("at once"), "{rule}");
            assert_eq!(title.run("title cancel NAME --key rec.key").code, 1);
            assert_eq!(title.run("title cancel NAME --key a.key").code == 0, rule.ends_with("cancel"), "{rule}");
        }
    }
}
