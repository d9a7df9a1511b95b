mod p384;
mod suites;

use std::collections::BTreeMap;

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore, SeedableRng};

use super::*;
use crate::limits::MAX_OPERATION;
use torrens_core::codec;
use torrens_core::committee::{FailProne, ReplicaSet};
use torrens_core::crypto::bls::{heads, sealing};
use torrens_core::crypto::coin;
use torrens_core::crypto::dealing::bivariate::Content;
use torrens_core::crypto::dealing::{TransportKey, TransportSecret};

const KEY: KeyNumber = KeyNumber(0);

pub(super) type Behavior<'a> = &'a dyn Fn(ReplicaId, &mut KeyGeneration);

/// Members whose statements are ordered after random delays. The state is reloaded from its rows after every commit.
struct Cluster {
    keys: Keys<KeyNumber>,
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
    secrets: Vec<Secrets>,
    checked: BTreeMap<ReplicaId, Checked>,
    pending: BTreeMap<ReplicaId, KeyGeneration>,
    faults: Vec<(ReplicaId, String)>,
    suite: Suite,
    coin: [u8; 32],
    /// Makes every commit end as if a dealer had predicted its coin.
    fails_selection: bool,
    rng: ChaCha20Rng,
}

pub(super) fn set(ids: &[u8]) -> ReplicaSet {
    ids.iter().copied().map(ReplicaId).collect()
}

pub(super) fn general(n: usize, family: &str) -> Committee {
    Committee::general(n, FailProne::parse(family, &|_| None).unwrap()).unwrap()
}

pub(super) fn honest(_: ReplicaId, _: &mut KeyGeneration) {}

impl Cluster {
    fn new(committee: Committee, seed: u64) -> Self {
        Self::generating(Kind::Ed25519, committee, seed)
    }

    fn generating(kind: Kind, committee: Committee, seed: u64) -> Self {
        let secrets = vec![Secrets::default(); committee.len()];
        let mut rng = ChaCha20Rng::seed_from_u64(seed);
        let founding = Founding {
            coin: coin::deal(&committee, &mut rng).0,
            heads: heads::deal(&committee, &mut rng).0,
            sealing: sealing::deal(&committee, &mut rng).0,
            signing: BTreeMap::new(),
        };
        let mut keys = Keys::new(Digest::ZERO, Arc::new(founding));
        assert_eq!(keys.generate(kind), KEY);
        let (rows, checked, pending, faults) = Default::default();
        let mut cluster = Self {
            keys,
            rows,
            secrets,
            checked,
            pending,
            faults,
            suite: Suite::Schnorr,
            coin: [7; 32],
            fails_selection: false,
            rng,
        };
        cluster.commit();
        cluster
    }

    fn key(&self) -> Arc<Key<KeyNumber>> {
        Arc::clone(&self.keys.keys[&KEY])
    }

    fn commit(&mut self) {
        let mut scheduler = Scheduler::new(self.keys.committee().clone(), BTreeMap::new(), None);
        if !self.fails_selection {
            self.keys.advance(&self.coin, &mut scheduler);
        }
        for row in self.keys.take_rows() {
            match row.value {
                Some(value) => self.rows.insert(row.key, value),
                None => self.rows.remove(&row.key),
            };
        }
        self.keys = Keys::new(Digest::ZERO, Arc::clone(&self.keys.founding));
        self.keys.load(&self.rows, &mut scheduler).unwrap();
    }

    /// Orders one statement. Returns `false` if no member in `running` has one to make.
    fn step(&mut self, running: ReplicaSet, behavior: Behavior) -> bool {
        let key = self.key();
        for id in running.difference(self.pending.keys().copied().collect()).iter() {
            let (secrets, checked) = (&mut self.secrets[id.index()], self.checked.entry(id).or_default());
            while !key.check_messages(id, secrets, checked, &mut 1) {}
            if let Some(next) = key.next_secrets(id, secrets, checked, &self.rng.next_u64().to_be_bytes()) {
                *secrets = Secrets::from_bytes(&next.to_bytes()).unwrap();
            }
            if let Some(mut statement) = key.next_statement(id, (secrets, None), checked, ReplicaSet::EMPTY) {
                assert!(codec::encode(&statement).len() + 256 < MAX_OPERATION);
                behavior(id, &mut statement);
                self.pending.extend((!statement.steps.is_empty()).then_some((id, statement)));
            }
        }
        let index = self.rng.next_u64() as usize % self.pending.len().max(1);
        let Some(&author) = self.pending.keys().nth(index) else { return false };
        let statement = self.pending.remove(&author).unwrap();
        self.order(author, &statement);
        true
    }

    fn order(&mut self, author: ReplicaId, statement: &KeyGeneration) {
        self.keys.set_suite(self.suite);
        if self.keys.check(author, statement).is_ok() {
            self.faults.extend(self.keys.apply(author, statement));
            self.commit();
        }
    }

    fn run(&mut self, running: ReplicaSet, behavior: Behavior) {
        assert!((0..2000).any(|_| !self.step(running, behavior)), "the members never fall silent");
    }

    #[track_caller]
    fn assert_ready(&self, holders: ReplicaSet) {
        let key = self.key();
        assert!(self.keys.ready_key(&KEY).is_some(), "{}", key.status());
        assert!(holders.is_subset(key.holders()), "{}", key.status());
        assert!(holders.iter().all(|id| key.has_share(id, &self.secrets[id.index()])));
    }

    /// Orders a new enrolment, without a stored seed.
    fn enrol(&mut self, id: u8) {
        let steps = vec![Step::Enrol(TransportSecret::generate(&mut self.rng).key())];
        let enrolment = self.key().member(ReplicaId(id)).enrolment;
        self.order(ReplicaId(id), &KeyGeneration { key: KEY, enrolment, steps });
    }

    /// A member's statement before it has checked any message.
    fn statement(&self, id: u8) -> Option<KeyGeneration> {
        let secrets = &self.secrets[usize::from(id)];
        self.key().next_statement(ReplicaId(id), (secrets, None), &Checked::default(), ReplicaSet::EMPTY)
    }

    fn culprits(&self) -> ReplicaSet {
        self.faults.iter().map(|(culprit, _)| *culprit).collect()
    }
}

#[test]
fn all_members_get_shares_and_only_the_sum_remains() {
    for seed in 0..8 {
        let mut cluster = Cluster::new(Committee::new(4).unwrap(), seed);
        cluster.run(set(&[0, 1, 2, 3]), &honest);
        cluster.assert_ready(set(&[0, 1, 2, 3]));
        let key = cluster.key();
        assert!(cluster.faults.is_empty() && key.messages.is_empty() && key.lines.len() == 2);
        // The seed is erased: its presence byte follows the format number.
        assert!(cluster.secrets.iter().all(|secrets| secrets.to_bytes()[1] == 0));

        cluster.keys.retire(&KEY.label());
        cluster.commit();
        assert!(cluster.keys.is_retired(KEY) && !cluster.keys.is_retired(KeyNumber(1)));
        assert_eq!((cluster.rows.len(), cluster.keys.request(KeyAlgorithm::Ed25519)), (1, KeyNumber(1)));
    }
}

#[test]
fn the_coin_of_the_selecting_commit_alone_shifts_the_key() {
    // Returns the key, and the number of the statement whose commit selects the dealers.
    let generate = |special: Option<usize>| {
        let mut cluster = Cluster::new(Committee::new(4).unwrap(), 1);
        let selecting = (0..2000).find(|&at| {
            cluster.coin = [u8::from(Some(at) == special); 32];
            cluster.step(set(&[0, 1, 2, 3]), &honest);
            cluster.key().is_selected()
        });
        (cluster.key().header.selection.unwrap().digest, selecting.unwrap())
    };
    let (key, selecting) = generate(None);
    assert_eq!(generate(Some(selecting - 1)).0, key);
    assert_ne!(generate(Some(selecting)).0, key);
}

#[test]
fn no_fail_prone_set_deals_a_key_alone() {
    let structures =
        [(Committee::new(4).unwrap(), set(&[1])), (Committee::weighted(&[2, 2, 1, 1, 1], 2).unwrap(), set(&[2, 3]))];
    for (committee, faulty) in structures {
        let everybody = committee.everybody();
        let mut cluster = Cluster::new(committee, 1);
        // The correct members acknowledge the faulty dealers, but their own dealings are delayed.
        let delay = |id, statement: &mut KeyGeneration| {
            let is_dealing = |step: &Step| matches!(step, Step::Commit { .. } | Step::Send { .. });
            statement.steps.retain(|step| faulty.contains(id) || !is_dealing(step));
        };
        cluster.run(everybody, &delay);
        let key = cluster.key();
        assert!(everybody.iter().all(|id| faulty.is_subset(key.member(id).acknowledged)));
        assert!(!key.is_selected());
        cluster.run(everybody, &honest);
        cluster.assert_ready(everybody);
    }
}

#[test]
fn a_key_waits_for_a_quorum_and_absent_members_recover() {
    let structures = [
        (Committee::new(4).unwrap(), set(&[1])),
        (Committee::new(7).unwrap(), set(&[0, 5])),
        (Committee::weighted(&[2, 2, 1, 1, 1], 2).unwrap(), set(&[2, 3])),
        (general(9, "any 2 replicas or any 1 of [0 1 2 3, 4 5, 6 7, 8]"), set(&[0, 1, 2, 3])),
    ];
    for (committee, down) in structures {
        let (everybody, mut cluster) = (committee.everybody(), Cluster::new(committee, 1));
        let quorum = everybody.difference(down);
        let too_few: ReplicaSet = quorum.iter().skip(1).collect();
        cluster.run(too_few, &honest);
        assert_eq!(cluster.keys.status(KEY), Some(KeyStatus::Generating { missing: everybody.difference(too_few) }));
        cluster.run(quorum, &honest);
        assert_eq!(cluster.keys.status(KEY), Some(KeyStatus::Ready { missing: down }));
        let public = cluster.keys.public_key(KEY);
        cluster.run(everybody, &honest);
        cluster.assert_ready(everybody);
        assert!(cluster.keys.public_key(KEY) == public && cluster.key().messages.is_empty());
    }
}

#[test]
fn members_lose_their_stores_in_turn_while_another_is_down() {
    let mut cluster = Cluster::new(Committee::new(4).unwrap(), 2);
    cluster.run(set(&[0, 1, 2, 3]), &honest);
    let public = cluster.keys.public_key(KEY);
    for id in (0..4).cycle().take(8) {
        cluster.secrets[usize::from(id)] = Secrets::default();
        cluster.run(set(&[id, (id + 2) % 4, (id + 3) % 4]), &honest);
        cluster.assert_ready(set(&[0, 1, 2, 3]));
    }
    assert!(cluster.keys.public_key(KEY) == public && cluster.faults.is_empty());
}

#[test]
fn a_store_can_be_lost_or_rolled_back_at_any_step() {
    for seed in 0..24 {
        let (everybody, mut cluster) = (set(&[0, 1, 2, 3]), Cluster::new(Committee::new(4).unwrap(), seed));
        let mut copies = vec![Secrets::default()];
        for _ in 0..seed {
            cluster.step(everybody, &honest);
            copies.push(cluster.secrets[0].clone());
        }
        cluster.secrets[0] = copies.swap_remove(seed as usize % 3 * copies.len() / 3);
        cluster.run(everybody, &honest);
        cluster.assert_ready(everybody);
        assert_eq!(cluster.faults, []);
    }
}

#[test]
fn a_cheating_dealer_is_identified_and_its_victim_gets_a_share() {
    let cheat = |id: ReplicaId, statement: &mut KeyGeneration| statement.cheat(|to| (id.0, to.0) == (0, 3));
    for seed in 0..8 {
        let mut cluster = Cluster::new(Committee::new(4).unwrap(), seed);
        // Both enrol first, so that the dealing cannot be ignored.
        cluster.run(set(&[0, 3]), &cheat);
        cluster.run(set(&[0, 1, 2, 3]), &cheat);
        cluster.assert_ready(set(&[1, 2, 3]));
        assert_eq!(cluster.faults, [(ReplicaId(0), "generation of key 0: an invalid share for replica-3".into())]);
    }
}

/// The correct members of the acknowledging quorum are fewer than the signing threshold.
#[test]
fn correct_members_recover_after_a_fail_prone_set_falls_silent() {
    let committee = general(9, "any 2 replicas or any 1 of [0 1 2 3, 4 5, 6 7, 8]");
    let mut cluster = Cluster::new(committee, 3);
    let withhold = |id: ReplicaId, statement: &mut KeyGeneration| {
        statement.steps.retain(|step| id.0 > 3 || !matches!(step, Step::Confirm { .. }));
    };
    cluster.run(set(&[0, 1, 2, 3, 4, 6, 8]), &withhold);
    assert!(cluster.key().holders() == set(&[4, 6, 8]) && cluster.keys.public_key(KEY).is_none());
    cluster.run(set(&[4, 5, 6, 7, 8]), &honest);
    cluster.assert_ready(set(&[4, 5, 6, 7, 8]));
}

#[test]
fn byzantine_members_neither_block_the_key_nor_get_others_blamed() {
    let behaviors: [&dyn Fn(&mut KeyGeneration); 5] = [
        &|statement| statement.cheat(|_| true),
        &|statement| statement.steps.retain(|step| matches!(step, Step::Enrol(_))),
        &|statement| statement.steps.retain(|step| !matches!(step, Step::Send { to: ReplicaId(2 | 4), .. })),
        &|statement| statement.steps.retain(|step| !matches!(step, Step::Commit { line: 1, .. })),
        &|statement| {
            for step in &mut statement.steps {
                if let Step::Commit { points, .. } = step {
                    points[0] = vec![0xff; 32];
                }
            }
        },
    ];
    for (seed, behavior) in (0..10).zip(behaviors.iter().cycle()) {
        let mut cluster = Cluster::new(Committee::new(7).unwrap(), seed);
        cluster.run(ReplicaSet::first(7), &|id, statement| {
            if id.0 < 2 {
                behavior(statement);
            }
        });
        cluster.assert_ready(set(&[2, 3, 4, 5, 6]));
        assert!(cluster.culprits().is_subset(set(&[0, 1])), "{:?}", cluster.faults);
    }
}

#[test]
fn endless_enrolments_do_not_delay_the_key() {
    let mut cluster = Cluster::new(Committee::new(4).unwrap(), 4);
    let is_ready = (0..200).any(|step| {
        if step % 2 == 0 {
            cluster.secrets[0] = Secrets::default();
        }
        cluster.step(set(&[0, 1, 2, 3]), &honest);
        cluster.keys.public_key(KEY).is_some()
    });
    assert!(is_ready);
}

#[test]
fn a_false_complaint_excludes_its_author() {
    let mut cluster = Cluster::new(Committee::new(4).unwrap(), 5);
    cluster.run(set(&[0, 1]), &honest);
    let (key, from, content) = (cluster.key(), ReplicaId(1), Content::Dealing(0));
    let (_, message) = key.messages.iter().find(|(route, _)| (route.to.0, route.from) == (0, from)).unwrap();
    let complaint = message.ciphertext.complain(&TransportSecret::generate(&mut cluster.rng), &message.context);
    let steps = vec![Step::Complain { from, content, context: message.context, complaint }];
    cluster.order(ReplicaId(0), &KeyGeneration { key: KEY, enrolment: key.member(ReplicaId(0)).enrolment, steps });
    assert_eq!((cluster.culprits(), cluster.key().excluded()), (set(&[0]), set(&[0])));
    cluster.run(set(&[1, 2, 3]), &honest);
    cluster.assert_ready(set(&[1, 2, 3]));
}

#[test]
fn steps_that_change_nothing_are_refused() {
    let mut cluster = Cluster::new(Committee::new(4).unwrap(), 6);
    cluster.run(set(&[0]), &honest);
    for step in [
        Step::Enrol(TransportKey([0; 32])),
        Step::Resign,
        Step::Commit { line: 2, points: Vec::new() },
        Step::Acknowledge { dealer: ReplicaId(200), enrolment: 0 },
        Step::Confirm { is_complete: true },
    ] {
        let statement = KeyGeneration { key: KEY, enrolment: 1, steps: vec![step] };
        assert!(cluster.keys.check(ReplicaId(0), &statement).is_err(), "{statement:?}");
    }
}

#[test]
fn damaged_secrets_are_rejected_or_encode_to_the_same_bytes() {
    let mut cluster = Cluster::new(Committee::new(4).unwrap(), 7);
    cluster.run(set(&[0, 1, 2]), &honest);
    let bytes = cluster.secrets[0].to_bytes();
    for at in 0..bytes.len() {
        assert!(Secrets::from_bytes(&bytes[..at]).is_none());
        let mut changed = bytes.clone();
        changed[at] ^= cluster.rng.next_u32() as u8;
        assert!(Secrets::from_bytes(&changed).is_none_or(|secrets| secrets.to_bytes() == changed));
    }
}

#[test]
fn dealings_go_to_the_earliest_enrolments_first() {
    let mut cluster = Cluster::new(Committee::new(4).unwrap(), 8);
    cluster.run(set(&[2]), &honest);
    [0, 3, 1, 0].into_iter().for_each(|id| cluster.enrol(id));
    let recipient = |step: &Step| if let Step::Send { to, .. } = step { Some(to.0) } else { None };
    assert_eq!(cluster.statement(2).unwrap().steps.iter().filter_map(recipient).collect::<Vec<_>>(), [3, 1, 0]);
}

#[test]
fn a_statement_that_an_enrolment_overtakes_is_void_but_not_refused() {
    let mut cluster = Cluster::new(Committee::new(4).unwrap(), 9);
    cluster.run(set(&[0, 1, 2]), &honest);
    cluster.enrol(3);
    let pieces = cluster.statement(0).unwrap();
    cluster.enrol(3);
    assert_eq!(cluster.keys.check(ReplicaId(0), &pieces), Ok(()));
    let rows = cluster.rows.clone();
    cluster.order(ReplicaId(0), &pieces);
    assert!(cluster.rows == rows && cluster.faults.is_empty());
}

#[test]
fn a_message_is_checked_once_and_before_any_verdict() {
    let mut cluster = Cluster::new(Committee::new(7).unwrap(), 10);
    let never_acknowledge = |_: ReplicaId, statement: &mut KeyGeneration| {
        statement.steps.retain(|step| !matches!(step, Step::Acknowledge { .. }));
    };
    cluster.run(set(&[0, 1, 2]), &never_acknowledge);
    assert_eq!(cluster.statement(0), None);
    let (key, me, mut checked) = (cluster.key(), ReplicaId(0), Checked::default());
    for (mut budget, expected) in [(2, (false, 0, 2)), (2, (true, 1, 3)), (2, (true, 2, 3))] {
        let is_done = key.check_messages(me, &cluster.secrets[0], &mut checked, &mut budget);
        let statement = key.next_statement(me, (&cluster.secrets[0], None), &checked, ReplicaSet::EMPTY).unwrap();
        assert_eq!((is_done, budget, statement.steps.len()), expected);
    }
}

#[test]
fn a_selection_that_failed_is_retried_without_a_further_statement() {
    let committee = Committee::new(4).unwrap();
    let everybody = committee.everybody();
    let mut cluster = Cluster { fails_selection: true, ..Cluster::new(committee, 1) };
    cluster.run(everybody, &honest);
    cluster.fails_selection = false;
    cluster.commit();
    assert!(!cluster.key().is_selected(), "only the retry helps");
    cluster.keys.retry_selections(&cluster.coin);
    cluster.commit();
    cluster.run(everybody, &honest);
    cluster.assert_ready(everybody);
}
