//! What the history says about who granted access and who wrote records, and what a removal makes of that.

use serde_json::json;

use super::{Scene, TWO_OF_THREE};
use crate::titles::signing::at_terminal;

const DELEGATE: &str = "title protect NAME --key a.key --delegate d.key=@";
const OWN_LOGIN: &str = "key publish NAME --key a.key --for ssh-user id1.pub";
const REMOVE: &str = "title access NAME --remove d.key --key a.key";
/// More RRsets than a history entry lists.
const LARGE: &str = "title add NAME --key d.key \"$(for n in 1 2 3 4 5 6 7 8 9; do echo h$n TXT x; done)\"";

#[test]
fn a_removal_keeps_only_what_remaining_owners_granted() {
    const THEIRS: &str = "key publish NAME --key d.key --for ssh-user id2.pub";
    let scene = Scene::start("");
    let cases: [(&[&str], &str, &str); 9] = [
        (&[DELEGATE, OWN_LOGIN], "", ""),
        (&[DELEGATE, OWN_LOGIN], "--keep-own", " ssh-user:id1"),
        (&[DELEGATE, OWN_LOGIN, "key publish NAME --key d.key --for signing id2.pub"], "--keep-own", " ssh-user:id1"),
        (&[DELEGATE, THEIRS, OWN_LOGIN], "--keep-own", " ssh-user:id1"),
        (&[DELEGATE, "key publish NAME --key a.key --key d.key --for ssh-user id1.pub"], "--keep-own", ""),
        (&[DELEGATE, OWN_LOGIN, LARGE], "--keep-own", " ssh-user:id1"),
        (&[DELEGATE, THEIRS, LARGE, "key withdraw NAME --key a.key --all", OWN_LOGIN], "--keep-own", " ssh-user:id1"),
        (&[DELEGATE, THEIRS, "key withdraw NAME --key a.key --all", OWN_LOGIN, LARGE], "--keep-own", " ssh-user:id1"),
        (&["title protect NAME --key a.key --delegate d.key=@:TXT", OWN_LOGIN], "", " ssh-user:id1"),
    ];
    for (index, (setup, option, kept)) in cases.into_iter().enumerate() {
        let title = scene.title(&index.to_string(), setup);
        title.all(&[&format!("{REMOVE} {option}")]);
        assert_eq!(title.access(), format!("owner:a{kept}"), "{setup:?}");
    }

    // A key's earlier or further role does not make its grants the owners' own, but an earlier owner key's are.
    const REKEY: &str = "title rekey NAME --key a.key --new-key new.key";
    const SHARE: &str = "title protect NAME --key new.key --owner new.key --owner b.key --threshold 1";
    const TOGETHER: &str = "title protect NAME --key a.key --owner a.key --owner b.key --threshold 1 --recovery c.key";
    let cases: [(&[&str], &str, &str); 6] = [
        (&[TOGETHER, OWN_LOGIN, &format!("{REKEY} --replace a.key --key c.key")], "b.key --key c.key", "ssh-user:id1"),
        (&[OWN_LOGIN, REKEY, SHARE], "b.key", "ssh-user:id1"),
        (&[OWN_LOGIN, REKEY, "title protect NAME --key new.key --delegate d.key=@"], "d.key", "ssh-user:id1"),
        (&[REKEY, "title protect NAME --key new.key --delegate a.key=@", OWN_LOGIN], "a.key", ""),
        (&[REKEY, "title protect NAME --key new.key --delegate d.key=@ --recovery d.key", THEIRS], "d.key", ""),
        (&[DELEGATE, THEIRS, REKEY, "title protect NAME --key new.key --no-delegates --delegate c.key=@"], "c.key", ""),
    ];
    for (index, (setup, removed, kept)) in cases.into_iter().enumerate() {
        let title = scene.title(&format!("former{index}"), setup);
        title.all(&[&format!("title access NAME --key new.key --keep-own --remove {removed}")]);
        let access = title.access();
        assert_eq!(access.split(' ').find(|it| it.starts_with("ssh-user")).unwrap_or_default(), kept, "{setup:?}");
    }

    let title = scene.title("same-key", &["title protect NAME --key a.key --delegate id1.pub=@", OWN_LOGIN]);
    title.all(&["title access NAME --key a.key --keep-own --remove \"$(\"$TORRENS\" key show id1.pub)\""]);
    assert_eq!(title.access(), "owner:a");

    let title = scene.title("terminal", &[DELEGATE, OWN_LOGIN]);
    at_terminal(&scene.bed, &REMOVE.replace("NAME", &title.name), "y\\n").ok();
    assert_eq!(title.access(), "owner:a ssh-user:id1");
    at_terminal(&scene.bed, &format!("title rekey {} --stolen --key a.key --new-key new.key", title.name), "y\\n").ok();
    assert_eq!(title.access(), "owner:new");

    let title = scene.title("joint", &[TWO_OF_THREE]);
    title.all(&[
        "title protect NAME --key a.key --key b.key --delegate d.key=www:A",
        "key publish NAME --key a.key --key b.key --for ssh-user id1.pub",
        "key publish NAME --key a.key --key c.key --for signing id2.pub",
        "cert issue NAME --key a.key --key b.key --csr tls.csr --out ours.pem",
        "cert issue NAME --key a.key --key c.key --csr other.csr --out theirs.pem",
    ]);
    let remove = "title access NAME --remove c.key --key a.key --key b.key";
    let removed = |options| scene.summary(&title.json(&format!("{remove} {options}"))["access"]["removed"]);
    assert_eq!(
        removed("--keep-own=no --dry-run"),
        "certificate certificate delegate:d owner:c signing:id2 ssh-user:id1"
    );
    assert_eq!(removed(""), "certificate owner:c signing:id2");

    // A co-owner who could act alone has since split into two keys that cannot.
    let title = scene.title("split", &["title protect NAME --key a.key --owner a.key --owner d.key --threshold 1"]);
    title.all(&[
        "key publish NAME --key d.key --for ssh-user id1.pub",
        "title protect NAME --key b.key --key c.key --key d.key --owner a.key --owner b.key --owner c.key --threshold 2",
    ]);
    let run = title.run(&format!("{remove} --keep-own"));
    assert!(
        run.code == 0 && run.err.contains("no remaining owner or delegate added") && run.err.contains(scene.id("id1")),
        "{run:?}"
    );

    // The history does not list all RRsets of the large edit, but it names the author of each key.
    let title = scene.title("gap", &[TWO_OF_THREE]);
    title.all(&[
        "title protect NAME --key a.key --key b.key --delegate d.key=@",
        &LARGE.replace("--key d.key", "--key a.key --key c.key"),
        "key publish NAME --key a.key --key b.key --for ssh-user id1.pub",
        "key publish NAME --key d.key --for signing id2.pub",
    ]);
    let removed = |options| scene.summary(&title.json(&format!("{remove} {options}"))["access"]["removed"]);
    assert_eq!(removed("--remove d.key --dry-run"), "delegate:d owner:c signing:id2");
    assert_eq!(removed(""), "owner:c");

    // A delegate's grants stay unless its delegation for them ends.
    let cases = [
        ("--key b.key --delegate d.key=_ssh-user:TXT", "--key c.key --delegate d.key=www:A", "", "delegate:d owner:c"),
        ("--key b.key --delegate new.key=www:A", "--key c.key --delegate d.key=@", "--keep d.key", "owner:c"),
        ("--key b.key --delegate d.key=_ssh-user:TXT", "--key c.key --delegate new.key=@", "", "delegate:new owner:c"),
        (
            "--key b.key --delegate new.key=_ssh-user:TXT",
            "--key c.key --delegate d.key=@",
            "",
            "delegate:d owner:c ssh-user:id1",
        ),
    ];
    for (index, (first, second, option, removed)) in cases.into_iter().enumerate() {
        let title = scene.title(&format!("staying{index}"), &[TWO_OF_THREE]);
        title.all(&[
            &format!("title protect NAME --key a.key {first}"),
            &format!("title protect NAME --key a.key {second}"),
            "key publish NAME --key d.key --for ssh-user id1.pub",
        ]);
        assert_eq!(scene.summary(&title.json(&format!("{remove} {option}"))["access"]["removed"]), removed);
    }

    // The default would keep more grants than a request can name.
    let title = scene.title("many", &[TWO_OF_THREE]);
    title.all(&[
        "title protect NAME --key a.key --key b.key --delegate d.key=@",
        "title add NAME --key d.key \"$(for n in $(seq 1025); do printf '_%d._tcp TLSA 3 1 1 %064x\\n' $n $n; done)\"",
    ]);
    for option in ["", "--keep-own"] {
        title.run(&format!("{remove} {option} --dry-run")).wrong("can be kept");
    }
}

#[test]
fn a_delegate_cannot_hide_what_it_did() {
    let scene = Scene::start("");
    let title = scene.title("hiding", &[DELEGATE, OWN_LOGIN]);
    title.all(&[
        "title add NAME --key a.key 'own A 192.0.2.1' '@ MX 1 mail.example.'",
        "title set NAME --key c.key --key d.key 'www A 192.0.2.66' --delete @ MX",
        "key publish NAME --key c.key --key d.key --for ssh-user id2.pub",
    ]);
    let grants = title.json("title access NAME")["grants"].clone();
    for (label, by) in [("a", &["a"][..]), ("d", &["a"]), ("id1", &["a"]), ("id2", &["c", "d"])] {
        let entry = grants.as_array().unwrap().iter().find(|it| it["id"] == scene.id(label)).unwrap();
        assert_eq!(entry["added"]["by"], json!(Vec::from_iter(by.iter().map(|it| scene.id(it)))), "{label}");
    }
    // A question mark follows what the history cannot attribute.
    let written = |command: &str| {
        let report = title.json(command);
        let words = report["access"]["written"].as_array().unwrap().iter().map(|it| {
            let label = it["name"].as_str().unwrap().split('.').next().unwrap().replace("case-hiding", "@");
            label + if it["time"].is_null() { "?" } else { "" }
        });
        Vec::from_iter(words).join(" ")
    };
    assert_eq!(written(&format!("{REMOVE} --dry-run")), "www @");
    title.all(&[LARGE]);
    assert_eq!(written(REMOVE), "h1 h2 h3 h4 h5 h6 h7 h8 www h9? own? @");
    assert_eq!(
        written("title rekey NAME --stolen --key a.key --new-key new.key"),
        "h1 h2 h3 h4 h5 h6 h7 h8 www own h9? @"
    );

    let (history, delegate) = (title.run("title history NAME").ok(), scene.id("d"));
    for part in
        [format!("{delegate} added for all"), format!("{delegate} removed"), format!("{}, {delegate}", scene.id("c"))]
    {
        assert!(history.contains(&part), "{part}: {history}");
    }
}

#[test]
fn a_withdrawal_conflicts_only_if_it_would_leave_a_key() {
    let scene = Scene::start("");
    for (index, (selection, meanwhile, applies)) in [
        ("--all", "title add NAME --key d.key 'www A 192.0.2.1'", true),
        ("--all", "key publish NAME --key d.key --for ssh-user id2.pub", false),
        ("id1.pub", "key publish NAME --key d.key --for ssh-user id2.pub", true),
        ("id1.pub", "title set NAME --key d.key --delete _ssh-user TXT", true),
    ]
    .into_iter()
    .enumerate()
    {
        let title = scene.title(&index.to_string(), &[DELEGATE, OWN_LOGIN, "title export NAME > copy"]);
        title.all(&[&format!("key withdraw NAME --key a.key --cosigner b.key {selection} > draft"), meanwhile]);
        assert_eq!(title.run("title sign draft --key b.key --yes").code == 0, applies);
        let again = title.run("title add NAME --key a.key \"$(grep ^_ssh-user copy)\"");
        assert_eq!(again.err.contains("would restore withdrawn"), applies, "{again:?}");
    }
}
