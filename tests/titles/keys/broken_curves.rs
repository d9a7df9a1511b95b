//! All four replicas lie, and can compute every discrete logarithm: they have each Ed25519 scalar, but no other secret.

use std::collections::BTreeSet;
use std::fs;

use serde_json::json;

use super::collusion::{name, network, show_records};
use super::fronts::Fronts;
use super::{ALICE, LOOKUP, as_alice, signed_pin, ssh_key};
use crate::support::testbed::{CURVES, Testbed};
use torrens_client::internal::deeds::{Deed, Encoded};
use torrens_client::internal::keys::KeyRecord;
use torrens_client::{PublicKey, Rrset, Rtype, Timestamp, keyfile};
use torrens_core::crypto::digest::Digest;
use torrens_core::internal::{OwnerKey, PostQuantumHalf, PostQuantumKey};
use torrens_registry::directory::operation::{Action, Operation, SignedOperation};
use torrens_registry::directory::protection::Protection;
use torrens_registry::internal::access::GrantId;
use torrens_registry::internal::signed::{Endorsement, Naming, Parties, Step, StoredEndorsement};

struct Attacker<'a> {
    bed: &'a Testbed,
    /// His own key is post-quantum, so that no verdict depends on that.
    own: OwnerKey,
}

impl<'a> Attacker<'a> {
    fn new(bed: &'a Testbed) -> Self {
        Self { bed, own: OwnerKey::PostQuantum(PostQuantumKey::from_secret(&[66; 32])) }
    }

    fn operation(&self, action: Action) -> Operation {
        let zone = name("names.example");
        let network = network(self.bed);
        Operation {
            network,
            zone,
            title: name(ALICE),
            sequence: 1,
            previous: Digest::ZERO,
            valid_until: Timestamp(0),
            action,
        }
    }

    /// Every way to present `action` as signed by the key in `file`. With `is_cosigned`, his own key signs too.
    fn forge(&self, file: &str, action: Action, is_cosigned: bool) -> Vec<Vec<u8>> {
        let victim = keyfile::load_any(self.bed.file(file).as_ref()).unwrap();
        // Her earlier signature on something else is public.
        let seen = victim.sign(&[0; 32]).1;
        let operation = self.operation(action);
        let forge = |signer: PublicKey, half: &dyn Fn(&[u8; 32]) -> Option<_>| {
            let signers = [signer, self.own.public()];
            let sign = |key: &PublicKey, digest: &[u8; 32]| {
                Some(if *key == signer {
                    (victim.sign_with_ed25519(digest), half(digest))
                } else {
                    self.own.sign(digest)
                })
            };
            operation.clone().sign_with(&signers[..=usize::from(is_cosigned)], sign).unwrap().to_bytes()
        };
        let mut forgeries = vec![forge(victim.public(), &|_| None)];
        if let Some(seen) = seen {
            let with_own_signature = |digest: &[u8; 32], has_own_key: bool| {
                let mut half = self.own.sign(digest).1?;
                half.key = seen.key;
                if !has_own_key {
                    half.assertion.as_mut()?.authenticator = seen.assertion.clone()?.authenticator;
                }
                Some(half)
            };
            forgeries.extend([
                forge(victim.public(), &|_| Some(seen.clone())),
                forge(victim.public(), &|digest| with_own_signature(digest, true)),
                forge(victim.public(), &|digest| with_own_signature(digest, false)),
                forge(PostQuantumHalf::of(&seen).unwrap().ed25519, &|_| None),
            ]);
        }
        forgeries
    }

    fn seizure(&self) -> Action {
        let protection = Box::new(Protection::none(self.own.public()));
        Naming::Change { named: Parties::from(&*protection), action: Action::Protect { protection } }.to_action()
    }

    /// Whether the first `genuine` steps of the title's deed, and then this one, lead from `alice.key` to him.
    /// If so, returns whether `verify` calls the chain post-quantum.
    fn verdict(&self, genuine: usize, operation: &[u8], request: Option<&[u8]>) -> Option<bool> {
        let mut deed = Deed::parse(&fs::read_to_string(self.bed.file("deed")).unwrap()).unwrap().unwrap();
        let result = Parties::from(&Protection::none(self.own.public()));
        deed.parties = Encoded(result.clone());
        deed.steps.truncate(genuine);
        let request = request.map(<[u8]>::to_vec);
        deed.steps.push(Encoded(Step {
            sequence: 9,
            time: Timestamp(0),
            operation: operation.to_vec(),
            request,
            result,
        }));
        fs::write(self.bed.file("forged"), json!(deed).to_string()).unwrap();
        let run = self.bed.run("verify forged --from alice.key --json");
        let report: serde_json::Value = serde_json::from_str(&run.out).unwrap();
        assert!(run.code == 0 || report["post_quantum"] != true, "{run:?}");
        (run.code == 0).then(|| report["post_quantum"].as_bool().unwrap())
    }
}

fn start(option: &str) -> Testbed {
    let bed = Testbed::start(&[CURVES]);
    bed.generate_key("alice", option);
    as_alice(&bed, "title register", "").ok();
    bed
}

fn prove(bed: &Testbed) -> bool {
    bed.run(&format!("title prove {ALICE} --deeds --out deed")).ok();
    bed.json("verify deed --from alice.key", &[])["post_quantum"].as_bool().unwrap()
}

#[test]
fn each_forgery_succeeds_against_a_curve_key_and_fails_against_a_post_quantum_key() {
    for (option, is_post_quantum) in [("", false), ("--post-quantum", true)] {
        let bed = start(option);
        let fronts = Fronts::start(&bed);
        let attacker = Attacker::new(&bed);
        let [laptop, planted] = ["laptop", "planted"].map(|it| ssh_key(bed.folder.path(), it, "ed25519"));
        as_alice(&bed, "key publish", "--for ssh-user laptop.pub").ok();
        let pin = signed_pin(&bed, "alice.key");
        assert_eq!(prove(&bed), is_post_quantum);

        let lines = [&laptop, &planted].map(|key| format!("_ssh-user.{ALICE}. 300 IN TXT \"{key}\""));
        let records = lines.each_ref().map(|line| KeyRecord::parse(line).unwrap());
        let current =
            BTreeSet::from_iter(records.iter().map(|it| GrantId::of_record(&it.slot.owner, it.rtype, &it.rdata)));
        let keys = Rrset::new(Rtype::TXT, 300, vec![records[1].rdata.clone()]);
        let endorsement = Endorsement { owner: records[1].slot.owner.clone(), keys, digests: None }.to_action();
        let mut evidence = attacker.forge("alice.key", endorsement, false);
        evidence.extend(fronts.submitted());
        let stored = |operation| Encoded(StoredEndorsement { operation, current: current.clone() });
        let evidence = json!(Vec::from_iter(evidence.into_iter().map(stored)));
        fronts.collude(move |path, body| match path.ends_with("/endorsements") {
            true => body["endorsements"] = evidence.clone(),
            false => show_records(path, body, &lines),
        });
        let found = bed.run(&format!("{LOOKUP} {ALICE} --for ssh-user --pin {pin}")).ok();
        assert_eq!((found.contains(&laptop), found.contains(&planted)), (true, !is_post_quantum), "{found}");

        let expected = (!is_post_quantum).then_some(false);
        for seizure in attacker.forge("alice.key", attacker.seizure(), true) {
            assert_eq!(attacker.verdict(1, &seizure, None), expected);
        }
        let own = [attacker.own.public()];
        let acceptance =
            attacker.operation(Action::Accept).sign_with(&own, |_, digest| Some(attacker.own.sign(digest)));
        let acceptance = acceptance.unwrap().to_bytes();
        for offer in attacker.forge("alice.key", Naming::Offer(own[0]).to_action(), false) {
            assert_eq!(attacker.verdict(1, &acceptance, Some(&offer)), expected);
        }
    }
}

#[test]
fn a_chain_through_a_curve_key_is_not_called_post_quantum() {
    let bed = start("--post-quantum");
    let fronts = Fronts::start(&bed);
    let attacker = Attacker::new(&bed);
    bed.key("curve");

    as_alice(&bed, "title transfer", "--to curve.key").ok();
    as_alice(&bed, "title cancel", "").ok();
    assert!(prove(&bed));
    let is_offer = |bytes: &Vec<u8>| {
        SignedOperation::from_bytes(bytes)
            .is_ok_and(|it| matches!(Naming::from_action(&it.operation.action), Some(Naming::Offer(_))))
    };
    let offer = fronts.submitted().into_iter().find(is_offer).unwrap();
    let acceptance = attacker.forge("curve.key", Action::Accept, true).remove(0);
    assert_eq!(attacker.verdict(1, &acceptance, Some(&offer)), Some(false), "a cancelled offer");

    as_alice(&bed, "title protect", "--recovery curve.key").ok();
    as_alice(&bed, "title access", "--key curve.key --remove curve.key --yes").ok();
    assert!(!prove(&bed));
    let seizure = attacker.forge("curve.key", attacker.seizure(), true).remove(0);
    assert_eq!(attacker.verdict(2, &seizure, None), Some(false), "a removed recovery key");

    // A new key is a new anchor, and the deed still does not vouch for the time before it.
    bed.generate_key("next", "--post-quantum");
    as_alice(&bed, "title rekey", "--new-key next.key").ok();
    assert!(!prove(&bed));
    assert!(bed.run("verify deed --from next.key").ok().contains("The chain is post-quantum"));
}
