//! Clusters that migrate, and an attacker who has every curve secret but no seed.

use super::*;
use crate::adversary::STRATEGIES;
use crate::cluster::operators::rejoin;
use crate::keys::Zones;
use crate::plan::Options;
use crate::run::run_scenario;
use crate::scenario::Scenario;
use crate::scenario::forced_recovery::Outage;
use crate::stream::Stream;
use torrens_core::committee::Committee;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::internal::{ApprovalKey, Countersignature, MemberSecret, OwnerKey, PostQuantumKey, encode_with};
use torrens_core::time::Timestamp;
use torrens_driver::Effect;
use torrens_driver::shares::MemoryShares;
use torrens_harness::world::Decisions;
use torrens_machine::machine::Machine;
use torrens_order::startup::{Answer, Question};
use torrens_order::{Header, VerifiedBlock, base_round};
use torrens_registry::directory::rules::NEWEST;
use torrens_registry::governance::approval_key::ApprovalKeyChange;
use torrens_registry::governance::registry_key::RegistryKeyChange;
use torrens_registry::governance::{Action, Origin, Statement, VerifiedAction, VerifiedStatement};
use torrens_registry::internal::{Migration, Objection};
use torrens_state::decision::{Decision, Refusal, Submission, Terms};
use torrens_state::head::{Head, SignedHead};
use torrens_state::message::PeerMessage;
use torrens_state::rosters::{MEMBER_KEYS_ROW, ROSTERS_ROW};
use torrens_threshold::keygen::{Purpose, Share, Stage};

const MEMBERS: [ReplicaId; 4] = [R0, R1, R2, R3];

impl Cluster {
    fn replace_registry_key(&mut self) -> Result<(), Stop> {
        let key = OwnerKey::PostQuantum(PostQuantumKey::from_secret(&[9; 32]));
        let (signature, half) = key.sign_seeded(&RegistryKeyChange::consent(&self.observed.network, &key.public()).0);
        self.pass(Change::RegistryKey(RegistryKeyChange { key: key.public(), signature, hardware: half.map(Box::new) }))
    }

    fn migrate(&mut self) -> Result<(), Stop> {
        self.replace_registry_key()?;
        let next = self.configuration().epoch + 1;
        self.pass(Change::Migration(Migration))?;
        self.await_epoch(next)
    }

    /// The member key that the attacker has: that of the faulty member.
    fn faulty_secret(&self) -> MemberSecret {
        MemberSecret::seeded(&self.first_key(R3))
    }

    /// Each forgery is tried without a countersignature, and with the faulty member's.
    fn accepts_block(&self) -> bool {
        let public = self.machine().order_public();
        let genuine = VerifiedBlock::verify(&public, stored_block(self)).unwrap();
        let key = || self.block_key(genuine.author()).unwrap();
        assert_ne!(genuine.author(), R3);
        [key(), key().countersigned_by(Arc::new(self.faulty_secret()))].iter().any(|key| {
            VerifiedBlock::verify(&public, VerifiedBlock::forge(&public, genuine.header().clone(), b"twin", key))
                .is_ok()
        })
    }

    fn accepts_statement(&self) -> bool {
        let network = &self.observed.network;
        let origin = Origin { member: R1, made: self.time() };
        let statement = Statement::Objection(Objection { proposal: Digest::ZERO });
        let signed = statement.sign(network, origin, &self.block_key(R1).unwrap());
        let forms = [signed.to_bytes(), signed.to_countersigned_bytes(network, &self.faulty_secret())];
        forms.iter().any(|bytes| VerifiedStatement::read(bytes, self.machine().rules()).is_ok())
    }

    /// It signs with the first key and with the member key's Ed25519 half, and also replays a genuine countersignature.
    fn accepts_approval(&self) -> bool {
        let network = &self.observed.network;
        let secret = hash("torrens v1 member key", &[&*self.first_key(R1).seed()]);
        let half = SecretKey::from_seed(&hash("torrens v1 post-quantum key: Ed25519 seed", &[&secret.0]).0);
        let genuine = Action::Approve(Digest([1; 32])).sign_with(network, R1, &self.approval_key(R1)).to_bytes();
        let replayed = Countersignature::split_off(&genuine).map(|(signed, _)| &genuine[signed.len()..]);
        [self.first_key(R1), half].iter().any(|key| {
            let forged = Action::Approve(Digest::ZERO).sign(network, R1, key).to_bytes();
            let forms = [[&forged, replayed.unwrap_or_default()].concat(), forged];
            forms.iter().any(|bytes| VerifiedAction::read(bytes, self.machine().rules()).is_ok())
        })
    }

    fn accepts_checkpoint(&mut self) -> bool {
        let genuine = self.replica(R2).unwrap().head().unwrap().head;
        let far = 1_000_000;
        let head = Head {
            height: genuine.height + far,
            round: genuine.round + far,
            position: genuine.position + far,
            checkpoint: true,
            ..genuine
        };
        let keys = &torrens_state::Machine::core(self.machine()).keys;
        let key = keys.sharing(Stage::Current, &Purpose::Heads).unwrap();
        let shares = MEMBERS.map(|id| match key.share(id, &self.node(id).shares.entries[&key.number()]) {
            Some(Share::Heads(secret)) => (id, secret.sign(&head.digest())),
            _ => panic!("{id} has no share"),
        });
        let signed = SignedHead { head, signature: keys.heads().combine(&head.digest(), &shares).unwrap() };
        let replayed = torrens_driver::internal::attestations(self.replica(R2).unwrap(), &genuine);
        let victim = self.replica_mut(R2);
        for attestations in [None, replayed.as_ref()] {
            victim.receive(R3, PeerMessage::Head(encode_with(&signed, attestations)));
            (0..20).for_each(|_| drop(victim.retry()));
        }
        victim.sync_progress().is_some()
    }

    fn accepts_answer(&mut self) -> bool {
        self.isolate(set(&[R0]));
        self.crash(R0, 10 * MS);
        self.run_for(100 * MS).unwrap();
        let (public, key, secret) = (self.machine().order_public(), self.block_key(R1).unwrap(), self.faulty_secret());
        let victim = self.replica_mut(R0);
        let question = |victim: &mut torrens_machine::host::Replica| {
            victim.connected(R1).into_iter().find_map(|effect| match effect {
                Effect::Send { message: PeerMessage::StartupQuery { nonce }, .. } => {
                    Some(Question { asker: R0, nonce })
                }
                _ => None,
            })
        };
        let answer = Answer::new(&public, R1, &key, question(victim).unwrap(), base_round(1), None);
        for countersignature in [None, Some(secret.countersign(&Digest::ZERO))] {
            victim.receive(R1, PeerMessage::StartupAnswer(encode_with(&answer, countersignature.as_ref())));
        }
        question(victim).is_none()
    }

    fn offer(&mut self, id: ReplicaId) -> Terms {
        self.replica_mut(id).recovery_report().offer.unwrap()
    }

    /// A decision with the curve signatures of a quorum.
    fn forged_decision(&mut self) -> Submission {
        self.run_until("the replicas have one state", |cluster| cluster.have_converged(&MEMBERS)).unwrap();
        let mut terms = self.offer(R0);
        MEMBERS.into_iter().for_each(|id| terms.members[id.index()].nonce = self.offer(id).nonce(id));
        let approve = |id| {
            let key =
                if self.configuration().rosters.is_empty() { Some(self.first_key(id)) } else { self.block_key(id) };
            (id, key.unwrap().sign(&terms.digest().0))
        };
        Decision { approvals: [R0, R1, R2].map(approve).into(), terms }.into()
    }

    fn accepts_decision(&mut self) -> bool {
        let forged = self.forged_decision();
        self.submit_decision(&forged, &MEMBERS);
        self.correct().any(|(_, replica)| replica.machine().epoch() > 1)
    }
}

#[test]
fn forgeries_with_every_curve_secret_fail_only_after_the_migration() {
    for has_migrated in [false, true] {
        let start = || {
            let mut cluster = rsa(60, &[]);
            cluster.patience = crate::scenario::EPOCH_PATIENCE;
            if has_migrated { cluster.migrate() } else { cluster.refresh() }.unwrap();
            cluster.settle().unwrap();
            cluster
        };
        let mut cluster = start();
        let verdicts = [
            ("block", cluster.accepts_block()),
            ("statement", cluster.accepts_statement()),
            ("approval", cluster.accepts_approval()),
            ("start-up answer", cluster.accepts_answer()),
            ("checkpoint", cluster.accepts_checkpoint()),
            ("decision", start().accepts_decision()),
        ];
        assert_eq!(verdicts, verdicts.map(|(what, _)| (what, !has_migrated)));
    }
}

#[test]
fn a_replica_that_applies_a_decision_alone_does_not_vote() {
    let mut cluster = rsa(59, &[]);
    cluster.patience = crate::scenario::EPOCH_PATIENCE;
    cluster.migrate().unwrap();
    cluster.settle().unwrap();
    assert!(!cluster.accepts_decision());
    // The forged approvals are a quorum, so the authorization of one operator suffices for its own replica.
    let offer = cluster.offer(R0);
    let forged = cluster.forged_decision().authorize(R0, &offer, &cluster.approval_key(R0));
    let wrong_key = forged.clone().authorize(R0, &offer, &cluster.approval_key(R1));
    assert_eq!(cluster.replica_mut(R0).submit_decision(&wrong_key).err(), Some(Refusal::Unauthorized));
    cluster.submit_decision(&forged, &MEMBERS);
    let epochs = MEMBERS.map(|id| cluster.replica(id).unwrap().machine().epoch());
    assert_eq!(epochs, [forged.decision.terms.epoch, 1, 1, 1]);
    assert!(cluster.replica(R0).unwrap().is_entering());
}

#[test]
fn a_member_that_is_restored_from_before_the_migration_trusts_only_an_attested_state() {
    let cluster = play(rsa(61, &[]), |cluster| {
        cluster.observed.reloaded.every = 1;
        cluster.settle()?;
        let backup = cluster.node(R3).backup();
        cluster.migrate()?;
        cluster.settle()?;
        cluster.isolate(set(&[R3]));
        cluster.crash(R3, 10 * MS);
        cluster.restore_backup(R3, backup);
        // Its operator supplies the post-quantum cluster file.
        cluster.node_mut(R3).membership = cluster.node(R0).proven.clone();
        cluster.run_for(100 * MS)?;
        assert!(cluster.replica(R3).unwrap().is_fenced());
        cluster.isolate(ReplicaSet::EMPTY);
        // The backup lacks the block key of the new epoch.
        let request = cluster.request_rejoin(R3, &cluster.first_key(R3));
        cluster.stop(R3);
        cluster.pass(rejoin(&[request], false))?;
        cluster.await_epoch(2)?;
        cluster.resume(R3);
        Ok(())
    });
    assert!(cluster.times("state sync") > 0);
}

#[test]
#[ignore = "long"]
fn a_migration_needs_post_quantum_keys_and_every_member() {
    play(rsa(62, &[]), |cluster| {
        assert!(cluster.propose(Change::Migration(Migration))?.unwrap_err().contains("registry key"));
        cluster.replace_registry_key()?;
        cluster.stop(R3);
        cluster.pass(Change::Migration(Migration))?;
        cluster.run_for(5000 * MS)?;
        assert_eq!(cluster.configuration().epoch, 0);
        cluster.cancel()?.unwrap();
        cluster.resume(R3);
        cluster.refresh()?;
        assert!(cluster.configuration().rosters.is_empty());
        cluster.pass(Change::Migration(Migration))?;
        cluster.await_epoch(2)?;
        let key = SecretKey::from_seed(&[8; 32]).public();
        let curve_key = Change::ApprovalKey(ApprovalKeyChange { member: R1, key, is_recovery: true });
        assert!(cluster.propose(curve_key)?.unwrap_err().contains("needs a post-quantum key"));
        Ok(())
    });
}

#[test]
#[ignore = "long"]
fn only_changes_of_members_add_rosters() {
    let cluster = play(rsa(63, &[]), |cluster| {
        cluster.observed.reloaded.every = 1;
        cluster.migrate()?;
        cluster.refresh()?;
        let add = vec![cluster.card(Arrival::Never)];
        cluster.pass(Change::Epoch(EpochChange { add, ..EpochChange::default() }))?;
        cluster.cancel()?.unwrap();
        cluster.replace(&[R0], 1)?;
        cluster.settle()?;
        // This member misses a roster, and is needed afterwards.
        cluster.stop(R1);
        cluster.replace(&[], 1)?;
        cluster.resume(R1);
        cluster.settle()?;
        cluster.stop(R2);
        cluster.refresh()?;
        cluster.resume(R2);
        Ok(())
    });
    let rosters = &cluster.configuration().rosters.all;
    assert_eq!(Vec::from_iter(rosters.iter().map(|it| (it.since, it.members.len()))), [(1, 4), (3, 4), (4, 5)]);
}

#[test]
#[ignore = "long"]
fn a_member_rejoins_with_its_member_key() {
    play(rsa(64, &[]), |cluster| {
        cluster.migrate()?;
        cluster.stop(R3);
        cluster.lose_disk(R3, true);
        cluster.node_mut(R3).shares = MemoryShares::default();
        let request = cluster.request_rejoin(R3, &cluster.first_key(R3));
        cluster.pass(rejoin(&[request], true))?;
        cluster.await_epoch(2)?;
        cluster.resume(R3);
        Ok(())
    });
}

#[test]
#[ignore = "long"]
fn the_operators_of_a_post_quantum_cluster_recover_it_twice() {
    for seed in 65..68 {
        let cluster = play(rsa(seed, &[]), |cluster| {
            cluster.migrate()?;
            let outage = Outage { present: vec![R0, R1, R2], victims: 2, absent: Some(R3) };
            cluster.recover_twice_from_one_backup([&outage; 2], false, &mut Stream::new(seed, "recovery", 0))?;
            cluster.readmit_members()
        });
        assert!(cluster.times("recovery decision") >= 2);
    }
}

#[test]
#[ignore = "long"]
fn a_post_quantum_cluster_tolerates_every_strategy_of_a_newcomer() {
    for (seed, strategy) in (70..).zip(STRATEGIES) {
        play(rsa(seed, &[]), |cluster| {
            cluster.migrate()?;
            let change = cluster.change(&[], 1);
            cluster.newcomers[0].strategy = Some(strategy);
            cluster.enter(change)?;
            cluster.refresh()
        });
    }
}

/// A block of the last committed round.
fn stored_block(cluster: &Cluster) -> Vec<u8> {
    let round = cluster.machine().progress().round;
    cluster.node(R0).store.blocks_in(round..round + 1).unwrap().remove(0).bytes
}

#[test]
fn the_countersigned_forms_are_frozen() {
    let committee = Committee::new(4).unwrap();
    let founded = keyring().network_at(&committee, Zones { zonemd: false, registry: false }, NEWEST, true);
    let (network, key) = (founded.public.network, founded.identity(R1, true));
    let member = MemberSecret::seeded(&key);
    let (_, rows) = Machine::genesis(&founded.genesis).unwrap();
    let row = |name: &[u8]| rows.iter().rfind(|row| row.key == name).and_then(|row| row.value.clone()).unwrap();
    let (parents, coin) = Default::default();
    let header = Header { epoch: 0, round: 1, author: R1, parents, coin, timestamp: Timestamp(1), gap: false };
    let origin = Origin { member: R1, made: Timestamp(1) };
    let statement = Statement::Objection(Objection { proposal: Digest::ZERO }).sign(&network, origin, &key);
    let approval_key = ApprovalKey::PostQuantum(Box::new(MemberSecret::seeded(&key)));
    let forms = [
        ("genesis", founded.genesis.to_bytes()),
        ("rosters", row(ROSTERS_ROW)),
        ("member-keys", row(MEMBER_KEYS_ROW)),
        ("block", VerifiedBlock::forge(&founded.public, header, b"payload", &key)),
        ("statement", statement.to_countersigned_bytes(&network, &member)),
        ("approval", Action::Approve(Digest::ZERO).sign_with(&network, R1, &approval_key).to_bytes()),
    ];
    let line = |(name, bytes): (&str, Vec<u8>)| format!("{name} {} {}\n", bytes.len(), hash("golden", &[&bytes]));
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../tests/golden/post-quantum-cluster.txt");
    assert_eq!(forms.map(line).concat(), std::fs::read_to_string(path).unwrap());
}

#[test]
fn no_altered_or_truncated_block_is_valid() {
    let mut cluster = rsa(58, &[]);
    cluster.patience = crate::scenario::EPOCH_PATIENCE;
    cluster.migrate().unwrap();
    cluster.settle().unwrap();
    let (public, genuine) = (cluster.machine().order_public(), stored_block(&cluster));
    assert!(VerifiedBlock::verify(&public, genuine.clone()).is_ok());
    for at in (0..genuine.len()).step_by(7) {
        let mut altered = genuine.clone();
        altered[at] ^= 1;
        for bytes in [altered, genuine[..at].to_vec(), [&genuine[..], &genuine[at..]].concat()] {
            VerifiedBlock::peek(&public, &bytes);
            assert!(VerifiedBlock::verify(&public, bytes).is_err(), "byte {at}");
        }
    }
}

/// Plays the faults, workloads and epoch changes of these seeds in clusters that are post-quantum from their founding.
fn founded_clusters_pass(seeds: std::ops::Range<u64>) {
    let options = Options::default();
    let failure = |seed| {
        let mut scenario = Scenario::draw_with_epochs(seed, &options).with_features(&options);
        let features = &mut scenario.features;
        (features.version, features.upgrades, features.is_post_quantum) = (NEWEST, Vec::new(), true);
        run_scenario(scenario, &options, keyring()).violation.map(|violation| format!("{seed}: {violation:?}"))
    };
    let failures: Vec<String> = seeds.filter_map(failure).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
#[ignore = "long"]
fn founded_clusters_pass_the_first_seeds() {
    founded_clusters_pass(0..16);
}

#[test]
#[ignore = "long"]
fn founded_clusters_pass_further_seeds() {
    founded_clusters_pass(16..32);
}
