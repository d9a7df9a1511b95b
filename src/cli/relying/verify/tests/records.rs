//! Receipts for selected records.

use super::*;
use torrens_client::report::receipt::RecordsReceipt;
use torrens_registry::directory::operation::RecordChange;
use torrens_zone::master::parse_records;

/// Alice's title with `count` hosts.
fn with_hosts(count: usize) -> World {
    let mut world = World::new();
    world.act(Action::Register, 2).1.unwrap();
    let lines: Vec<String> = (0..count).map(|host| format!("host{host} A 192.0.2.1")).collect();
    let rrsets = parse_records(&lines, &name(ALICE), 300).unwrap().into_iter();
    let changes = rrsets.map(|(name, rrset)| RecordChange::Put { name, rrset }).collect();
    world.act(Action::Set { changes }, 2).1.unwrap();
    world
}

fn selecting(world: &mut World, names: &[&str]) -> RecordsReceipt {
    let title = world.receipt(Subject::Title(name(ALICE)));
    let part = |text: &&str| {
        let owner = Name::parse(text, Some(&name(ALICE))).unwrap();
        let key = RecordsReceipt::key(&name(ALICE), &owner);
        let rows = world.rows.get(&key).cloned().into_iter().collect();
        (owner, Part::new(rows, &world.tree.prove(key.0, &key.1).unwrap()))
    };
    RecordsReceipt::new(title, names.iter().map(part))
}

#[test]
fn selected_records_and_their_absence_are_proven_whatever_the_size_of_the_title() {
    for count in [10, 2000] {
        let text = selecting(&mut with_hosts(count), &["host7", "missing"]).to_text();
        assert!(text.len() < 8000, "{} bytes", text.len());
        let proven = verify_any(&text.replace('\n', "\r\n"), &cluster()).unwrap();
        let Report { json, text: said, .. } = report_with_records(&proven, &cluster());
        let address = "host7.alice.names.example. 300 IN A 192.0.2.1";
        assert_eq!(
            json["names"],
            json!({ "host7.alice.names.example.": [address], "missing.alice.names.example.": [] })
        );
        assert!(said.contains("The title has no records at missing.alice.names.example."), "{said}");
        assert_eq!(verify(&text, &cluster()), Err(Unproven::Version(3)));
    }
}

#[test]
fn a_large_title_is_never_shown_as_having_no_records() {
    let text = with_hosts(600).receipt(Subject::Title(name(ALICE))).to_text();
    let Report { json, text: said, .. } = report(&verify(&text, &cluster()).unwrap(), &cluster());
    assert_eq!(json["title"]["omitted"], 600);
    assert!(said.contains("title prove --at") && !said.contains("only the owner's KEY record"), "{said}");
}

#[test]
fn records_cannot_be_hidden_or_moved_to_another_name() {
    let mut world = with_hosts(600);
    let sound = selecting(&mut world, &["host1", "host2"]);
    let why = |receipt: &RecordsReceipt| verify_any(&receipt.to_text(), &cluster()).unwrap_err();
    let mut forged = sound.clone();
    forged.names[0].part.rows.clear();
    assert_eq!(why(&forged), Unproven::NotUnderRoot("the records"));
    forged = sound.clone();
    forged.names[1].name = name("host3.alice.names.example.");
    assert_eq!(why(&forged), Unproven::NotUnderRoot("the records"));
    forged = sound.clone();
    forged.names.reverse();
    assert_eq!(why(&forged), Unproven::Rewritten);
    let outside = why(&selecting(&mut world, &["ns.names.example."]));
    assert!(outside.to_string().contains("outside the title"), "{outside}");
}

#[test]
fn rows_left_by_a_released_title_prove_no_records() {
    let mut world = with_hosts(600);
    for action in [Action::Release, Action::Register] {
        world.act(action, 2).1.unwrap();
        let receipt = selecting(&mut world, &["host0"]);
        assert_eq!(receipt.names[0].part.rows.len(), 1, "the row is not deleted yet");
        assert_eq!(verify_any(&receipt.to_text(), &cluster()).unwrap().names[&name("host0.alice.names.example.")], []);
    }
}
