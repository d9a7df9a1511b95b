//! Founders keep their shares of the first state root key, and forge receipts after it was replaced.

use std::fs;

use rand_core::OsRng;
use torrens::client::head::ChainedHead;
use torrens::client::report::receipt::Receipt;
use torrens::config::SecretBundle;
use torrens::crypto::bls::{HeadPublic, HeadSecret, HeadSignature, heads};
use torrens::crypto::digest::Digest;
use torrens::replica::genesis::Genesis;
use torrens_registry::governance::epochs::{HeadKeyChain, HeadKeyLink};
use torrens_registry::protocol::head::{Head, SignedHead};
use torrens_server::audit::evidence::Evidence;

use super::members::{containing, parse};
use super::{with_title, write};
use crate::support::owner::NAME;
use crate::support::testbed::{CURVES, Testbed};

struct Key(HeadPublic, Vec<HeadSecret>);

impl Key {
    fn sign(&self, digest: &Digest) -> HeadSignature {
        let shares: Vec<_> = self.1[..3].iter().map(|secret| (secret.index(), secret.sign(digest))).collect();
        self.0.combine(digest, &shares).unwrap()
    }

    fn root(&self, head: Head, links: Vec<HeadKeyLink>) -> ChainedHead {
        ChainedHead::new(SignedHead { head, signature: self.sign(&head.digest()) }, &HeadKeyChain(links))
    }
}

#[test]
fn a_replaced_key_proves_nothing_after_its_replacement() {
    let bed = &with_title(Testbed::start(&[CURVES]));
    let genesis = Genesis::from_bytes(&fs::read(bed.path("replica-0/genesis")).unwrap()).unwrap();
    let share = |id| {
        let secrets = SecretBundle::read(&bed.path(&format!("replica-{id}/secrets.key"))).unwrap();
        HeadSecret::from_bytes(&secrets.head_share).unwrap()
    };
    let old = Key(genesis.heads.clone(), (0..3).map(share).collect());
    bed.run(&format!("title prove {NAME} --history --out old.receipt")).ok();
    bed.run(&format!("title prove {NAME} --at @ --out records.receipt")).ok();
    bed.pass_as(&[0, 1, 2], "refresh --replace-keys");
    bed.await_epoch(1, &[0, 1, 2, 3]);
    write(bed, "later", "");
    bed.run(&format!("title prove {NAME} --out new.receipt")).ok();
    bed.run("trust refresh --state late").ok();

    let verify = |arguments: &str| bed.run_local(&format!("verify --trust bed {arguments}"));
    assert!(!verify("new.receipt").ok().contains("replaced"));
    containing(verify("records.receipt").ok(), "the signing key was replaced for epoch 1, at 20").unwrap();
    let end = parse(&verify("old.receipt --json").ok())["key_replaced"].take();

    // As if a Byzantine replica or an earlier release had dropped the record of the replacement.
    // A client that saw two revisions under the new key has also kept the first proof.
    for entry in fs::read_dir(bed.file("late")).unwrap() {
        let saved = entry.unwrap().path();
        let text = fs::read_to_string(&saved).unwrap();
        if text.contains("key_replacements") {
            let mut proof = parse(&text);
            proof.as_object_mut().unwrap().remove("key_replacements").unwrap();
            fs::write(&saved, proof.to_string()).unwrap();
        }
    }
    containing(verify("old.receipt --state late").ok(), "no later than").unwrap();
    bed.run("trust refresh --state late").ok();
    assert_eq!(parse(&verify("old.receipt --json --state late").ok())["key_replaced"], end);
    let [height, position, time] = ["height", "position", "agreed_time"].map(|field| end[field].as_u64().unwrap());

    let receipt: Receipt = serde_json::from_str(&fs::read_to_string(bed.file("old.receipt")).unwrap()).unwrap();
    let forge = |root: &ChainedHead| {
        let forged = Receipt::with_chain(receipt.subject.clone(), root, receipt.parts.clone());
        fs::write(bed.file("forged.receipt"), forged.to_text()).unwrap();
        // The cluster file alone does not expose the forgery.
        verify("forged.receipt --state none").ok();
        verify("forged.receipt")
    };
    let mut last = Head { height, position, ..ChainedHead::from_bytes(&receipt.head).unwrap().signed.head };
    last.agreed_time.0 = time;
    containing(forge(&old.root(last, Vec::new())).ok(), "could have backdated it").unwrap();
    let later = Head { agreed_time: last.agreed_time.later_by(1), ..last };
    for head in [Head { height: height + 1, ..last }, Head { position: position + 1, ..last }, later] {
        forge(&old.root(head, Vec::new())).refused("a later time or position than its key allows");
    }
    containing(verify("forged.receipt --held-before-replacement").ok(), "was replaced").unwrap();
    bed.run("title check forged.receipt --predecessor bed/cluster.toml").refused("than its key allows");

    let (public, secrets) = heads::deal(old.0.committee(), &mut OsRng);
    let own = Key(public, secrets);
    forge(&old.root(Head { epoch: 1, ..later }, Vec::new())).refused("conflicts");
    for epoch in [1, 9] {
        let endorsement = old.sign(&HeadKeyLink::message(&last.network, epoch, &own.0.key()));
        let link = HeadKeyLink { epoch, key: own.0.key().to_bytes().into(), endorsement };
        forge(&own.root(Head { epoch, ..later }, vec![link])).refused("conflicts");
    }
    verify("forged.receipt --held-before-replacement").refused("conflicts");
    let audit = bed.run("audit --dir auditor --once --receipt forged.receipt --state auditor-state");
    assert!(audit.code != 0 && audit.err.contains("conflicts"), "{audit:?}");

    let evidence = Evidence::ConflictingRoots([last, later].map(|head| old.root(head, Vec::new()).to_bytes()));
    fs::write(bed.file("evidence"), evidence.to_bytes()).unwrap();
    containing(verify("evidence").ok(), "does not implicate the current key").unwrap();
    bed.assert_no_impersonation(&[0, 1, 2, 3]);
}
