//! Each command's dry run predicts the difference that replicas then produce.

use super::{DELAYED, LOCKED, Scene, TWO_OF_THREE, Title};
use crate::support::eventually;

const GRANTS: &[&str] = &[
    "title protect NAME --key a.key --delegate d.key=@ --delegate c.key=mail:A",
    "key publish NAME --key d.key --for ssh-user id1.pub id2.pub",
    "title allow-acme NAME --key a.key --account-key account",
    "title add NAME --key a.key 'lab NS ns.example.org.' '_acme-challenge CNAME acme.example.org.'",
    "cert issue NAME --key a.key --csr tls.csr --out chain.pem",
];

/// A command, and `EFFECT | REMOVED | ADDED | SURVIVING`.
type Row<'a> = (&'a str, &'a str);

fn check(title: &Title<'_>, rows: &[Row<'_>]) {
    for (command, expected) in rows {
        let before = title.json("title access NAME");
        let mut predicted = title.json(&format!("{command} --dry-run"))["access"].take();
        assert_eq!(title.json("title access NAME"), before, "the dry run of {command} had an effect");
        let actual = title.json(command)["access"].take();
        let lists = ["removed", "added", "surviving"].map(|list| title.scene.summary(&actual[list]));
        let summary = format!("{} | {}", actual["effect"].as_str().unwrap(), lists.join(" | "));
        assert_eq!(summary.split_whitespace().collect::<Vec<_>>().join(" "), *expected, "{command}");
        predicted["applied"] = expected.starts_with("immediate").into();
        assert_eq!(predicted, actual, "{command}");
    }
}

#[test]
fn every_change_of_access_reports_its_difference() {
    let scene = Scene::start("");
    check(
        &scene.title("remove", &[GRANTS, &[LOCKED]].concat()),
        &[
            (
                "title access NAME --key a.key --remove rec.key",
                "delayed | recovery:rec | | acme-account certificate \
          challenge-alias delegate:c delegate:d lock:lock referral ssh-user:id1 ssh-user:id2",
            ),
            (
                "title access NAME --key a.key --remove d.key --keep id1.pub",
                "immediate | challenge-alias delegate:d ssh-user:id2 | | referral ssh-user:id1",
            ),
            ("title access NAME --key a.key --remove id1.pub", "immediate | ssh-user:id1 | |"),
            ("title access NAME --key a.key --remove account", "immediate | acme-account | |"),
            ("title access NAME --key a.key --remove chain.pem", "immediate | certificate | |"),
            ("title access NAME --key a.key --remove ns.example.org.", "immediate | referral | |"),
            ("title protect NAME --key a.key --no-delegates", "immediate | delegate:c | |"),
            // This is refused if a removal has cancelled the request.
            ("title cancel NAME --key lock.key", "immediate | | |"),
            ("title access NAME --key a.key --key rec.key --remove lock.key", "immediate | lock:lock | |"),
        ],
    );
    check(
        &scene.title("plain", GRANTS),
        &[
            (
                "title protect NAME --key a.key --no-delegates --delegate c.key=mail:A",
                "immediate | delegate:d | | challenge-alias referral ssh-user:id1 ssh-user:id2",
            ),
            (
                "title rekey NAME --key a.key --new-key new.key --keep-certificates",
                "immediate | acme-account challenge-alias owner:a | owner:new | certificate delegate:c referral ssh-user:id1 \
          ssh-user:id2",
            ),
            ("title transfer NAME --key new.key --to c.key", "immediate | | offer:c |"),
            ("title transfer NAME --key new.key --to b.key", "immediate | offer:c | offer:b |"),
            (
                "title accept NAME --key b.key --clear-keys",
                "immediate | certificate delegate:c offer:b owner:new ssh-user:id1 ssh-user:id2 | owner:b | referral",
            ),
            ("title release NAME --key b.key", "immediate | owner:b referral | |"),
        ],
    );
    check(
        &scene.title("stolen", &[GRANTS, &[LOCKED, "title transfer NAME --key a.key --to b.key"]].concat()),
        &[
            (
                "title rekey NAME --stolen --key a.key --key lock.key --new-key new.key --keep id1.pub --keep c.key \
          --keep chain.pem --keep account --keep acme.example.org.",
                "immediate | delegate:d offer:b owner:a ssh-user:id2 | owner:new | acme-account certificate challenge-alias \
          delegate:c recovery:rec referral ssh-user:id1",
            ),
            (
                "title rekey NAME --stolen --key new.key --key lock.key --new-key b.key --remove rec.key",
                "immediate | acme-account certificate challenge-alias delegate:c owner:new recovery:rec ssh-user:id1 | owner:b \
          | referral",
            ),
        ],
    );
    let shared = scene.title("shared", &["key publish NAME --key a.key --for ssh-user id1.pub id2.pub", TWO_OF_THREE]);
    shared.run("title rekey NAME --key a.key --key b.key --new-key new.key").refused("--replace");
    shared.run("title rekey NAME --key a.key --key b.key --new-key new.key --replace d.key").refused("not an owner");
    check(
        &shared,
        &[
            (
                "title rekey NAME --key a.key --key b.key --replace a.key --new-key new.key",
                "immediate | owner:a | owner:new | owner:c ssh-user:id1 ssh-user:id2",
            ),
            (
                "title access NAME --key new.key --key b.key --remove c.key --keep-own=no --keep id1.pub",
                "immediate | owner:c ssh-user:id2 | | ssh-user:id1",
            ),
            (
                "title access NAME --key new.key --key b.key --remove b.key --keep-own=no",
                "immediate | owner:b owner:new ssh-user:id1 | owner:new |",
            ),
            ("title protect NAME --key new.key --owner new.key --owner c.key", "immediate | | owner:c |"),
            (
                "title rekey NAME --key new.key --sole-owner --new-key a.key",
                "immediate | owner:c owner:new | owner:a |",
            ),
        ],
    );
    shared.all(&["title protect NAME --key a.key --owner a.key --owner b.key --delegate b.key=www"]);
    check(&shared, &[("title access NAME --key a.key --remove b.key", "immediate | delegate:b owner:b | |")]);
    a_delayed_rescue_ends_later_grants(&scene);
}

fn a_delayed_rescue_ends_later_grants(scene: &Scene) {
    let title = scene.title(
        "delayed",
        &[
            "title protect NAME --key a.key --recovery rec.key --delay 1s",
            "key publish NAME --key a.key --for ssh-user id1.pub",
        ],
    );
    let rekey = "title rekey NAME --stolen --key rec.key --new-key new.key --keep id1.pub";
    check(&title, &[(rekey, "delayed | owner:a | owner:new | ssh-user:id1")]);
    assert_eq!(title.json("title access NAME")["pending"][0]["ends_grants"], true);
    let complete = "title complete NAME --key rec.key --state elsewhere";
    eventually("the end of the delay", || {
        let change = title.json(&format!("{complete} --dry-run"));
        if change["access"]["effect"] == "immediate" { Ok(()) } else { Err(change.to_string()) }
    });
    title.all(&["key publish NAME --key a.key --for ssh-user id2.pub"]);
    check(&title, &[(complete, "immediate | owner:a ssh-user:id2 | owner:new | owner:new ssh-user:id1")]);
}

#[test]
fn a_dry_run_knows_the_zones_delay() {
    let scene = Scene::start(DELAYED);
    let title = scene.title("single", &[]);
    check(
        &title,
        &[
            ("title protect NAME --key a.key --delegate d.key=www", "immediate | | delegate:d |"),
            ("title release NAME --key a.key", "delayed | delegate:d owner:a | |"),
            ("title access NAME --key a.key --remove d.key", "immediate | delegate:d | |"),
        ],
    );
    let transfer = "title transfer NAME --key a.key --to b.key";
    assert_eq!(title.json(&format!("{transfer} --dry-run"))["conflict"]["by"], "owners");
    title.run(transfer).refused("request-pending");
    check(&title, &[("title rekey NAME --stolen --key a.key --new-key new.key", "delayed | owner:a | owner:new |")]);
    assert_eq!(title.json("title release NAME --key b.key --dry-run")["access"]["effect"], "never");
}
