//! All four replicas lie to an owner who keeps working honestly, and then misuse whatever she signed.
//!
//! The attacks are those of docs/reference/owner-signatures.md. `TORRENS_SEED` selects another order of commands and
//! forgeries.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use super::fronts::Fronts;
use super::{ALICE, LOOKUP, as_alice, curve_testbed, fingerprint, lookup, signed_pin, ssh_key};
use crate::support::testbed::Testbed;
use crate::titles::deeds::Dice;
use torrens_client::internal::deeds::{Chain, Deed, Encoded};
use torrens_client::internal::keys::KeyRecord;
use torrens_client::report::protection::Keys;
use torrens_client::signer::{Signer, sign_by_all};
use torrens_client::{Cluster, Name, PublicKey, Rrset, Rtype, Timestamp};
use torrens_core::crypto::digest::Digest;
use torrens_registry::directory::operation::{Action, Operation, SignedOperation};
use torrens_registry::directory::protection::{KeySet, Protection};
use torrens_registry::internal::access::{AccessRequest, Condition, GrantId, Removal};
use torrens_registry::internal::signed::{Endorsement, Naming, Parties, Quorum, Step, StoredEndorsement};

const TITLE: &str = "/v1/titles/alice.names.example.";
const OTHER_CLUSTER: Digest = Digest([9; 32]);

pub(super) fn name(text: &str) -> Name {
    Name::parse(text, Some(&Name::root())).unwrap()
}

fn signer(bed: &Testbed, name: &str) -> Signer {
    let file = bed.file(&format!("{name}.key"));
    if !Path::new(&file).exists() {
        bed.key(name);
    }
    Signer::load(file.as_ref()).unwrap()
}

pub(super) fn network(bed: &Testbed) -> Digest {
    Cluster::load(&bed.path("cluster.toml")).unwrap().network
}

fn sign(network: Digest, action: Action, signers: &[&Signer]) -> SignedOperation {
    let (zone, title, previous, valid_until) = (name("names.example"), name(ALICE), Digest::ZERO, Timestamp(0));
    sign_by_all(Operation { network, zone, title, sequence: 1, previous, valid_until, action }, signers)
        .unwrap()
        .unwrap()
}

/// Replaces the title's records in every reply that has them.
pub(super) fn show_records(path: &str, body: &mut Value, lines: &[String]) {
    if path.starts_with(TITLE) && body["records"].is_array() {
        body["records"] = json!(lines);
    }
}

#[test]
fn colluding_replicas_invent_no_key() {
    let (bed, mut dice) = (curve_testbed(), Dice::new(0));
    let (fronts, here, folder) = (Fronts::start(&bed), network(&bed), bed.folder.path());
    let [alice, bob, mallory] = ["alice", "bob", "mallory"].map(|it| signer(&bed, it));
    let keys = ["laptop", "desktop", "planted"].map(|it| ssh_key(folder, it, "ed25519"));
    let line = |owner: &str, key: &str| format!("{owner}.{ALICE}. 300 IN TXT \"{key}\"");
    let planted = line("_ssh-user", &keys[2]);
    as_alice(&bed, "title protect", "--key bob.key --owner alice.key --owner bob.key --threshold 2").ok();
    let owners = "alice.key --owner bob.key --threshold 2";
    let pin = signed_pin(&bed, owners);

    let shown = [line("_ssh-user", &keys[1]), planted.clone()];
    let show = || {
        let shown = shown.clone();
        fronts.collude(move |path, body| show_records(path, body, &shown));
    };
    show();
    fs::write(bed.file("export"), bed.run(&format!("title export {ALICE}")).ok()).unwrap();
    let by_fingerprint = format!("key publish {ALICE} --for ssh-user --fingerprint {}", fingerprint(folder, "desktop"));
    let mut commands = vec![
        (true, format!("key publish {ALICE} --for ssh-user laptop.pub")),
        (true, by_fingerprint),
        (true, format!("key publish {ALICE} --for signing desktop.pub")),
        (true, format!("key publish git.{ALICE} --for ssh-user laptop.pub")),
        (true, format!("key withdraw {ALICE} --for ssh-user planted.pub")),
        (true, format!("title add {ALICE} --apply-access | _ssh-user TXT comment")),
        (false, format!("title set {ALICE} --file export --apply-access")),
    ];
    while !commands.is_empty() {
        let (is_shown, command) = commands.swap_remove(dice.below(commands.len()));
        if is_shown {
            show()
        } else {
            fronts.collude(|path, body| show_records(path, body, &[]))
        }
        let words = Vec::from_iter(command.split(" | "));
        bed.run_with(&format!("{} --key alice.key --key bob.key", words[0]), &words[1..]).ok();
    }
    let mut pool = fronts.submitted();
    let has_planted = |bytes: &&Vec<u8>| bytes.windows(keys[2].len()).any(|it| it == keys[2].as_bytes());
    assert!(pool.iter().filter(has_planted).count() >= 3, "the owners have signed the planted key in other forms");

    let KeyRecord { slot, rdata, .. } = KeyRecord::parse(&planted).unwrap();
    let rrset = Rrset::new(Rtype::TXT, 300, vec![rdata.clone()]);
    let endorsement = Endorsement { owner: slot.owner.clone(), keys: rrset.clone(), digests: None }.to_action();
    let conditions = vec![Condition::Equal(slot.owner.clone(), Rtype::TXT, vec![rdata])];
    let addition =
        AccessRequest::Remove(Removal { added: vec![(slot.owner, rrset)], conditions, ..Removal::default() });
    let mut draft = sign(here, endorsement.clone(), &[&alice, &bob]);
    draft.others[0].1 = draft.signature;
    let forgeries = [
        sign(here, endorsement.clone(), &[&mallory]),
        sign(here, endorsement.clone(), &[&alice, &mallory]),
        sign(OTHER_CLUSTER, endorsement, &[&alice, &bob]),
        sign(here, addition.to_action(), &[&alice, &bob]),
        draft,
    ];
    pool.extend(forgeries.iter().map(SignedOperation::to_bytes));

    let slots = [
        ("", "ssh-user", &keys[..2]),
        ("", "signing", &keys[1..2]),
        ("git.", "ssh-user", &keys[..1]),
        ("git.", "signing", &[]),
    ];
    let owner_names = ["_signing", "_ssh-user", "_signing.git", "_ssh-user.git"];
    let lines = Vec::from_iter(owner_names.iter().flat_map(|owner| keys.iter().map(|key| line(owner, key))));
    let records = lines.iter().map(|line| KeyRecord::parse(line).unwrap());
    let current = BTreeSet::from_iter(records.map(|it| GrantId::of_record(&it.slot.owner, it.rtype, &it.rdata)));
    for round in 0..6 {
        let mut evidence = if round == 0 { pool.clone() } else { Vec::new() };
        for _ in 0..pool.len() {
            let [one, other] = [(); 2].map(|()| SignedOperation::from_bytes(&dice.pick(&pool)).unwrap());
            evidence.extend([other.to_bytes(), SignedOperation { operation: other.operation, ..one }.to_bytes()]);
        }
        let stored =
            evidence.into_iter().map(|operation| Encoded(StoredEndorsement { operation, current: current.clone() }));
        let (evidence, lines) = (json!(Vec::from_iter(stored)), lines.clone());
        fronts.collude(move |path, body| match path.ends_with("/endorsements") {
            true => body["endorsements"] = evidence.clone(),
            false => show_records(path, body, &lines),
        });
        assert_eq!(
            lookup(&bed, ALICE, "ssh-user").ok().lines().count(),
            keys.len(),
            "the forgery fools a lookup without a pin"
        );
        for (host, purpose, signed) in slots {
            let run = bed.run(&format!("{LOOKUP} {host}{ALICE} --for {purpose} --pin {pin}"));
            let found = Vec::from_iter(keys.iter().filter(|key| run.out.contains(*key)));
            assert!(
                found.iter().all(|key| signed.contains(key)) && (round > 0 || found.len() == signed.len()),
                "{host}{purpose}: {run:?}"
            );
            assert!(run.err.contains(&fingerprint(folder, "planted")), "{run:?}");
        }
    }

    for owners_shown in [KeySet::one(mallory.public()), KeySet::new(1, vec![alice.public(), bob.public()]).unwrap()] {
        fronts.collude(move |path, body| {
            if path == TITLE {
                body["protection"]["owners"] = json!(Keys::from(&owners_shown))
            }
        });
        assert_eq!(signed_pin(&bed, owners), pin);
        lookup(&bed, ALICE, &format!("ssh-user --pin {pin}")).refused("pin-mismatch");
    }
}

#[test]
fn colluding_replicas_invent_no_owner() {
    let (bed, mut dice) = (curve_testbed(), Dice::new(0));
    let (fronts, here) = (Fronts::start(&bed), network(&bed));
    let [alice, new, buyer, spare, partner, mallory] =
        ["alice", "new", "buyer", "spare", "partner", "mallory"].map(|it| signer(&bed, it));
    bed.run("title register buyer.names.example --key mallory.key").ok();
    as_alice(&bed, "title protect", "--recovery spare.key").ok();

    // The partner is one of two owners who must both sign. She colludes, and so must never suffice alone.
    let set = |needed, keys: &[&Signer]| KeySet::new(needed, keys.iter().map(|it| it.public()).collect()).unwrap();
    let lies = [
        ("recovery", set(1, &[&mallory])),
        ("recovery", set(1, &[&spare, &mallory])),
        ("lock", set(1, &[&mallory])),
        ("owners", set(1, &[&alice, &mallory])),
        ("owners", set(1, &[&alice, &partner])),
    ];
    for (party, keys) in lies {
        fronts.collude(move |path, body| {
            if path == TITLE {
                body["protection"][party] = json!(Keys::from(&keys));
                // The real replicas then refuse the request, which leaves the state for the next lie.
                body["head"] = "0".repeat(64).into();
            }
        });
        for (command, arguments) in [
            ("protect", "--key partner.key --delegate buyer.key=www"),
            ("protect", "--key partner.key --owner alice.key --owner partner.key --threshold 2"),
            ("rekey", "--key partner.key --new-key new.key --replace alice.key"),
            ("rekey", "--new-key new.key --sole-owner --stolen"),
        ] {
            as_alice(&bed, &format!("title {command}"), arguments).refused("wrong-previous");
        }
        as_alice(&bed, "title declare", "--owner alice.key --recovery spare.key").refused("nothing was signed");
    }
    fronts.collude(|_, _| {});
    bed.run("title register other.names.example --key alice.key").ok();
    bed.run("title transfer other.names.example --key alice.key --to mallory.key").ok();
    as_alice(&bed, "title transfer", "--to buyer.names.example.").ok();
    as_alice(&bed, "title transfer", "--to buyer.key").ok();
    bed.run(&format!("title accept {ALICE} --key buyer.key")).ok();
    bed.run(&format!("title prove {ALICE} --deeds --out deed")).ok();
    let deed = Deed::parse(&fs::read_to_string(bed.file("deed")).unwrap()).unwrap().unwrap();

    let named = |owners: KeySet, recovery| {
        let protection = Box::new(Protection { owners, recovery, ..Protection::of_nobody() });
        Naming::Change { named: Parties::from(&*protection), action: Action::Protect { protection } }.to_action()
    };
    let (seizure, offer) = (named(set(1, &[&mallory]), None), Naming::Offer(mallory.public()).to_action());
    let mut pool = fronts.submitted();
    pool.extend(deed.steps().map(|step| step.operation.clone()));
    for action in [
        Action::Register,
        seizure.clone(),
        offer.clone(),
        named(set(1, &[&alice, &mallory]), None),
        named(set(1, &[&alice]), Some(set(1, &[&mallory]))),
    ] {
        pool.push(sign(here, action, &[&mallory, &partner]).to_bytes());
    }
    for action in [seizure, offer] {
        pool.push(sign(OTHER_CLUSTER, action.clone(), &[&alice]).to_bytes());
        pool.push(SignedOperation { signer: alice.public(), ..sign(here, action, &[&mallory]) }.to_bytes());
    }
    let result = Parties::owned_by(Quorum::new(1, &[mallory.public()]));
    let step = |operation: &Vec<u8>, request: Option<&Vec<u8>>| Step {
        sequence: 9,
        time: Timestamp(0),
        operation: operation.clone(),
        request: request.cloned(),
        result: result.clone(),
    };
    let mut steps = Vec::from_iter(pool.iter().map(|it| step(it, None)).chain(deed.steps().cloned()));
    for ending in [Action::Accept, Action::Complete].map(|action| sign(here, action, &[&mallory]).to_bytes()) {
        steps.extend(pool.iter().map(Some).chain([None]).map(|request| step(&ending, request)));
    }

    // The verifier's state is what it has empowered, so this explores every splice of these steps, of any length.
    let (title, clusters, coalition) = (name(ALICE), [here], [mallory.public(), partner.public()]);
    let mut open = vec![(Chain::new(&title, &clusters, Some(Quorum::new(1, &[alice.public()]))), Vec::new())];
    let (mut seen, mut owners) = (vec![open[0].0.clone()], BTreeSet::<PublicKey>::new());
    while !open.is_empty() {
        let (chain, path) = open.swap_remove(dice.below(open.len()));
        for step in &steps {
            let (mut chain, mut path) = (chain.clone(), path.clone());
            let Some(finding) = chain.follow(step).ok().filter(|_| !seen.contains(&chain)) else { continue };
            path.push(finding.clone());
            if chain.reaches(finding.empowered.owners()) {
                assert!(!finding.empowered.0.iter().any(|party| party.is_met_by(&coalition)), "{path:#?}");
                owners.extend(&finding.empowered.owners().keys);
            }
            seen.push(chain.clone());
            open.push((chain, path));
        }
    }
    assert_eq!(owners, [&alice, &new, &buyer, &partner].map(Signer::public).into());

    let watch = || bed.run(&format!("title watch {ALICE} --once --json"));
    watch().ok();
    let expiry = json!(Encoded(step(&sign(here, Action::Register, &[&mallory]).to_bytes(), None)));
    let (parties, owner) = (json!(Encoded(result.clone())), mallory.public().to_string());
    fronts.collude(move |path, body| {
        if path == TITLE {
            body["owner"] = owner.clone().into();
        } else if path.ends_with("/deeds") {
            body["steps"].as_array_mut().unwrap().push(expiry.clone());
            body["parties"] = parties.clone();
        }
    });
    assert!(watch().out.contains(r#""signed":false"#));
    bed.run(&format!("title prove {ALICE} --deeds --out deed")).ok();
    bed.run("verify deed --from alice.key").refused("not-shown");
}

#[test]
fn a_watch_reports_a_chain_only_from_the_users_key() {
    let bed = curve_testbed();
    let fronts = Fronts::start(&bed);
    bed.key("new");
    let [planted, thief] = ["planted", "thief"].map(|it| signer(&bed, it));
    let watch = |subject: &str| bed.run(&format!("title watch {subject} --once --json")).out;
    for subject in [ALICE, "--key alice.key", "--key new.key"] {
        watch(subject);
    }
    as_alice(&bed, "title rekey", "--new-key new.key").ok();
    assert!(watch("--key alice.key").contains(r#""signed":true"#));
    let by_name = watch(ALICE);
    assert!(by_name.contains(r#""signers":["#) && !by_name.contains(r#""signed":"#), "{by_name}");
    watch("--key new.key");

    // The replicas first report their own key as the owner, and then let it sign a change.
    let owners = json!(Keys::from(&KeySet::one(planted.public())));
    fronts.collude(move |path, body| {
        if path == TITLE {
            body["protection"] = json!({ "owners": owners, "locks_records": false, "delay": 0 });
        }
    });
    assert!(watch("--key new.key").contains(r#""signed":false"#));
    let protection = Box::new(Protection { owners: KeySet::one(thief.public()), ..Protection::of_nobody() });
    let result = Parties::from(&*protection);
    let action = Naming::Change { named: result.clone(), action: Action::Protect { protection } }.to_action();
    let operation = sign(network(&bed), action, &[&planted, &thief]).to_bytes();
    let step = Step { sequence: 2, time: Timestamp(0), operation, request: None, result: result.clone() };
    let deed = json!({ "omitted": 0, "steps": [Encoded(step)], "parties": Encoded(result) });
    let owner = thief.public().to_string();
    fronts.collude(move |path, body| {
        if path == TITLE {
            body["owner"] = owner.clone().into();
            body["sequence"] = 2.into();
        } else if path.ends_with("/deeds") {
            *body = deed.clone();
        }
    });
    let events = watch("--key new.key");
    assert!(events.contains(&planted.public().to_string()) && !events.contains(r#""signed":true"#), "{events}");
}
