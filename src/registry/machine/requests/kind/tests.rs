//! Compares everything that dispatches on [`classify`] with the oracle in [`chains`], under every protocol version.

mod chains;

use std::collections::BTreeSet;

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore, SeedableRng};

use super::*;
use crate::fixture::{Owner, fixture};
use crate::genesis::Genesis;
use crate::machine::{Executed, Machine};
use crate::metering::cost::Demand;
use crate::payload::Payload;
use crate::requests::admission::{self, Submission};
use crate::requests::extensions::Request;
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::coin::CoinValue;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ed25519::SecretKey;
use torrens_core::time::Timestamp;
use torrens_registry::directory::operation::{Action, Operation, SignedOperation};
use torrens_registry::directory::quota::Quota;
use torrens_registry::directory::quota::change::ZoneChange;
use torrens_registry::directory::rules::{Approval, NEWEST, OLDEST, Upgrade};
use torrens_registry::protocol::refusal::AdmissionError;
use torrens_state::Moment;

/// Every prefix of protocol version 17, and one that no version has.
const PREFIXES: [&[u8; 32]; 20] = [
    b"torrens: go over to other rules ",
    b"torrens: change terms of a zone ",
    b"torrens: change a zone's policy ",
    b"torrens: change a zone's delays ",
    b"torrens: finalize an ACME order ",
    b"torrens: revoke by ACME request ",
    b"torrens: ACME challenge was met ",
    b"torrens: change ACME account key",
    b"torrens: a time-stamp (RFC 3161)",
    b"torrens: DNS UPDATE with SIG(0) ",
    b"torrens: change a title's quota ",
    b"torrens: deactivate ACME object ",
    b"torrens: act on a proposal      ",
    b"torrens: statement of a replica ",
    b"torrens: staged record changes  ",
    b"torrens: report lost certificate",
    b"torrens: note by an approval key",
    b"torrens: signed by several keys ",
    b"torrens: signed by hardware keys",
    b"torrens: not a kind of request  ",
];

/// The last version whose kinds of request the oracle has.
const LAST_RELEASED: u16 = 15;

/// The genesis of a version's golden log, and each of its plain requests with its consensus time.
fn golden_log(version: u16) -> (Genesis, Vec<(Timestamp, Vec<u8>)>) {
    let path = format!("{}/../../../tests/golden/rules-{version}-log.hex", env!("CARGO_MANIFEST_DIR"));
    let text = std::fs::read_to_string(path).unwrap();
    let mut lines = text.lines().map(|line| data_encoding::HEXLOWER.decode(line.as_bytes()).unwrap());
    let (genesis, mut requests) = (Genesis::from_bytes(&lines.next().unwrap()).unwrap(), Vec::new());
    for line in lines {
        let (_round, time, _coin, payloads): (u64, Timestamp, CoinValue, Vec<Vec<u8>>) =
            codec::decode(&line, usize::MAX).unwrap();
        let operations = payloads.iter().flat_map(|payload| Payload::from_bytes(payload).unwrap().operations);
        requests.extend(operations.map(|bytes| (time, bytes)));
    }
    (genesis, requests)
}

/// An upgrade and a quota change, which the golden logs lack. Their operators have the fixture's keys.
fn by_operators(genesis: &Genesis) -> [Vec<u8>; 2] {
    let (network, operators) =
        (genesis.network(), [0, 1, 2].map(|id| (ReplicaId(id), fixture().identity(ReplicaId(id)))));
    let upgrade = operators.each_ref().map(|(id, key)| Approval::new(&network, genesis.rules + 1, *id, key));
    let (zone, from) = (genesis.zones[0].apex.clone(), genesis.created.later_by(365 * 86_400));
    let change = ZoneChange { zone, number: 0, from, quota: Quota::OPEN };
    let quota = operators.each_ref().map(|(id, key)| change.clone().approve(&network, *id, key));
    [Upgrade::new(&upgrade).unwrap().to_bytes(), SignedChange::approved(&quota).unwrap().to_bytes()]
}

/// Each prefix cut to every length, and validly signed operations that have it as their cluster id.
fn collisions(now: Timestamp) -> Vec<Vec<u8>> {
    let keys = [1, 2].map(|seed| SecretKey::from_seed(&[seed; 32]));
    let mut all = Vec::new();
    for prefix in PREFIXES {
        let mut owner = Owner::new("alice").until(now.later_by(60));
        let operation = SignedOperation::from_bytes(&owner.act(Action::Register)).unwrap().operation;
        let operation = Operation { network: Digest(*prefix), ..operation };
        all.push(operation.clone().sign(&keys[0]).to_bytes());
        all.push(operation.sign_by_all(&[&keys[0], &keys[1]]).unwrap().to_bytes());
        all.extend((0..=prefix.len()).map(|length| prefix[..length].to_vec()));
    }
    all
}

/// The request with another prefix, with two prefixes, truncated, or with one bit flipped in or near its prefix.
fn mutate(bytes: &[u8], rng: &mut ChaCha20Rng) -> Vec<u8> {
    let mut below = |bound: usize| rng.next_u32() as usize % bound.max(1);
    let prefix = &PREFIXES[below(PREFIXES.len())][..];
    match below(4) {
        0 => [prefix, bytes.get(prefix.len()..).unwrap_or_default()].concat(),
        1 => [prefix, bytes].concat(),
        2 => bytes[..below(bytes.len())].to_vec(),
        _ => {
            let mut flipped = bytes.to_vec();
            if let Some(byte) = flipped.get_mut(below(bytes.len().min(48))) {
                *byte ^= 1 << below(8);
            }
            flipped
        }
    }
}

/// Two machines with the same genesis: one dispatches by [`classify`], and the other by the oracle.
struct Pair {
    machine: Machine,
    oracle: Machine,
}

impl Pair {
    /// Admits, prices, prechecks and executes `bytes` in both. Returns whether the request was accepted.
    fn compare(&mut self, bytes: &[u8], proposer: ReplicaId, now: Timestamp) -> bool {
        let Self { machine, oracle } = self;
        (machine.core.progress.agreed_time, oracle.core.progress.agreed_time) = (now, now);
        let case = format!("version {}, request {}", machine.rules.in_force(), data_encoding::HEXLOWER.encode(bytes));

        let summary = |it: Submission| (it.digest, it.bytes, std::mem::discriminant(&it.content));
        let admitted = admission::check(bytes, &machine.rules, &machine.directory, now).map(summary);
        let (since, version) = (classify(bytes).since, machine.rules.in_force());
        if since <= LAST_RELEASED {
            assert_eq!(admitted, chains::check(bytes, &oracle.rules, &oracle.directory, now).map(summary), "{case}");
            assert_eq!(Request::since_rules(bytes), chains::request_since(bytes), "{case}");
            let expected = oracle.would_accept_by_chain(bytes, proposer, now);
            assert_eq!(machine.would_accept(bytes, proposer, now), expected, "{case}");
        } else if version < since {
            // A later kind must still be priced and executed as a release that lacks it does.
            assert_eq!(admitted, Err(AdmissionError::LaterRules(since)), "{case}");
        } else {
            return false;
        }
        assert_eq!(Demand::under(version, bytes), Demand::by_chain(bytes), "{case}");

        let (digest, moment) =
            (SignedOperation::digest_of_bytes(bytes), Moment { coin: CoinValue([7; 32]), reached: now });
        let (mut executed, mut expected) = (Executed::default(), Executed::default());
        let is_accepted = machine.execute_bytes(bytes, digest, proposer, &moment, &mut executed);
        assert_eq!(is_accepted, oracle.execute_by_chain(bytes, digest, proposer, &moment, &mut expected), "{case}");
        let effects = |machine: &mut Machine, executed: Executed| {
            let Executed { rows, operations, passed_over, without_room, changed, .. } = executed;
            // Clearing the quota keeps the proposer from being throttled, which would hide the outcomes of refusals.
            let refusals = std::mem::take(&mut machine.refusal_quota).take_row();
            (rows, operations, passed_over, without_room, changed, refusals, machine.upgraded, machine.progress())
        };
        assert_eq!(effects(machine, executed), effects(oracle, expected), "{case}");
        is_accepted
    }
}

#[test]
fn every_version_treats_valid_damaged_and_colliding_requests_as_its_release_did() {
    let (_, latest) = golden_log(NEWEST);
    let (mut seen, mut accepted) = (BTreeSet::new(), BTreeSet::new());
    for version in OLDEST..=NEWEST {
        let mut rng = ChaCha20Rng::seed_from_u64(version.into());
        let (genesis, mut requests) = golden_log(version);
        let [machine, oracle] = [(); 2].map(|()| Machine::genesis(&genesis).unwrap().0);
        let mut pair = Pair { machine, oracle };
        for bytes in collisions(genesis.created) {
            pair.compare(&bytes, ReplicaId(0), genesis.created);
        }
        requests.extend(by_operators(&genesis).map(|bytes| (genesis.created, bytes)));
        // The latest log has well-formed requests of the kinds that earlier versions lack.
        requests.extend(latest.iter().filter(|(_, bytes)| classify(bytes).since > version).cloned());
        for (now, bytes) in requests {
            let (proposer, kind) = (ReplicaId(rng.next_u32() as u8 % 4), format!("{:?}", classify(&bytes).kind));
            pair.compare(&mutate(&bytes, &mut rng), proposer, now);
            if pair.compare(&bytes, proposer, now) {
                accepted.insert(kind.clone());
            }
            seen.insert(kind);
        }
    }
    assert_eq!(seen.len(), 16, "the requests must include every kind: {seen:?}");
    // Requests execute here outside commits, and nothing is signed. The other kinds are therefore only refused.
    let expected = [
        "Extension(Proposal)",
        "Extension(Quota)",
        "Extension(Statement)",
        "Operation",
        "Order",
        "Terms",
        "TimeStamp",
        "Update",
        "Upgrade",
    ];
    assert!(expected.iter().all(|kind| accepted.contains(*kind)), "{accepted:?}");
}

#[test]
fn no_prefix_belongs_to_two_kinds() {
    for prefix in PREFIXES {
        let rows = KINDS.iter().filter(|(has_prefix, ..)| has_prefix(prefix)).count();
        assert!(rows + usize::from(ApprovedTerms::since_rules(prefix).is_some()) <= 1, "{prefix:?}");
        assert_eq!(classify(&prefix[..31]).kind, RequestKind::Operation);
    }
}
