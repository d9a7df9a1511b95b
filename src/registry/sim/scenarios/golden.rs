//! The rules, frozen: whoever changes what replicas agree on learns it here.
//!
//! For each version of the rules that this release knows there are two files:
//!
//! - `tests/golden/rules-N-log.hex`: what an order gave to the state machine. The genesis of a small network, then
//!   commits, with operations that are accepted or refused for every reason, open and sealed; certificates; a version
//!   from a registry's primary; heartbeats and renewals.
//! - `tests/golden/rules-N.txt`: what the [`Machine`] makes of that, commit by commit, with the root over all rows;
//!   which RDATA each type of record takes; the limits that take part in a decision; what the order makes of some
//!   graphs.
//!
//! `make golden` makes those of the newest anew. Those of earlier versions stay as they are: networks may keep to them.

mod access;
mod accounts;
mod approvals;
mod certificates;
mod deeds;
mod delays;
mod in_force;
mod lost_certificates;
mod member_names;
mod passkeys;
mod post_quantum;
mod prefixes;
mod proposals;
mod protections;
mod registration;
mod rejoining;
mod retirement;
mod retries;
mod safeguards;
mod signatures;
mod staging;
mod subtree;
mod succession;
mod terms;
mod time_stamps;
mod updates;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::path::PathBuf;
use std::sync::Arc;

use rand_chacha::ChaCha20Rng;
use rand_core::SeedableRng;
use serde::{Deserialize, Serialize};

use self::in_force::{limits_in_force, rdata_of_types};
use super::fixture::{Fixture, START, deal};
use crate::limits::{self, SEALED_PADDING};
use torrens_core::codec;
use torrens_core::committee::ReplicaId;
use torrens_core::crypto::coin::CoinValue;
use torrens_core::crypto::digest::{Digest, hash};
use torrens_core::crypto::ed25519::{PublicKey, SecretKey, Signature};
use torrens_core::time::Timestamp;
use torrens_machine::genesis::Genesis;
use torrens_machine::machine::{Executed, Machine};
use torrens_machine::payload::Payload;
use torrens_machine::primary::{Candidate, Part, Vote};
use torrens_machine::sealed::Opening;
use torrens_order::tests::graphs;
use torrens_order::{BlockRef, Commit, VerifiedBlock};
use torrens_registry::directory::operation::{Action, Operation, RecordChange, Side, SignedOperation};
use torrens_registry::directory::primary::{Changes, ZoneSource};
use torrens_registry::directory::rules::{NEWEST, OLDEST};
use torrens_registry::directory::terms::Terms;
use torrens_registry::directory::update::SignedUpdate;
use torrens_registry::protocol::envelope;
use torrens_registry::signing::policy::Policy;
use torrens_registry::signing::{Assignment, Signer};
use torrens_store::tree::StateTree;
use torrens_zone::master::{parse_records, parse_zone};
use torrens_zone::name::Name;
use torrens_zone::rrset::{Rrset, Rtype};

const MINUTE: u64 = 60_000;
const REPLICAS: u8 = 4;

/// What is read of a commit.
#[derive(Clone, Serialize, Deserialize)]
struct Step {
    round: u64,
    time: Timestamp,
    coin: CoinValue,
    /// Payload of a block of each replica, in this order.
    #[serde(with = "torrens_core::codec::bytes")]
    payloads: Vec<Vec<u8>>,
}

impl Step {
    fn commit(&self, height: u64) -> Commit {
        let &Self { round, time: agreed_time, coin, .. } = self;
        let carrying =
            |(author, bytes): (u8, &Vec<u8>)| VerifiedBlock::carrying(round, ReplicaId(author), bytes.clone());
        let blocks = (0..).zip(&self.payloads).map(|block| Arc::new(carrying(block))).collect();
        let leader = BlockRef { round, author: ReplicaId(0), digest: Digest::ZERO };
        let alive = (0..REPLICAS).map(ReplicaId).collect();
        Commit { height, leader, round, coin, agreed_time, blocks, alive, rows: Vec::new() }
    }
}

/// What the log of the newest rules has: something of everything.
pub(super) fn newest() -> (Genesis, Vec<Commit>) {
    let (genesis, steps) = from_hex(&std::fs::read_to_string(path(NEWEST, "-log.hex")).unwrap()).unwrap();
    (genesis, (1..).zip(&steps).map(|(height, step)| step.commit(height)).collect())
}

/// Executes steps and writes down what comes of them.
struct Reader {
    machine: Machine,
    height: u64,
    tree: StateTree,
    /// What the operations and envelopes ask for.
    asked: BTreeMap<Digest, String>,
    told: BTreeSet<Digest>,
    text: String,
}

impl Reader {
    fn new(genesis: &Genesis) -> Self {
        let (machine, rows) = Machine::genesis(genesis).unwrap();
        let mut tree = StateTree::default();
        rows.iter().for_each(|row| tree.apply(row));
        let text = format!("genesis: root {:?}\n", tree.root());
        let (asked, told) = Default::default();
        Self { machine, height: 0, tree, asked, told, text }
    }

    fn execute(&mut self, step: &Step) -> Executed {
        self.height += 1;
        step.payloads.iter().for_each(|bytes| self.note(&Payload::from_bytes(bytes).unwrap()));
        let executed = self.machine.execute(&step.commit(self.height));
        executed.rows.iter().for_each(|row| self.tree.apply(row));
        self.tell(step.time, &executed);
        executed
    }

    fn note(&mut self, payload: &Payload) {
        for bytes in &payload.operations {
            let other = if SignedUpdate::is_meant(bytes) { "a DNS update" } else { "no operation" };
            let asks = SignedOperation::from_bytes(bytes).map_or(other.into(), |signed| describe(&signed));
            self.asked.insert(SignedOperation::digest_of_bytes(bytes), asks);
        }
        for bytes in &payload.sealed {
            self.asked.insert(envelope::digest_of_bytes(bytes), "an envelope".into());
        }
    }

    fn tell(&mut self, time: Timestamp, executed: &Executed) {
        let snapshot = self.machine.snapshot();
        let (at, root) = (time.0 - START, self.tree.root());
        writeln!(self.text, "commit {} at {at} ms: root {root:?}", self.height).unwrap();
        let mut outcomes: Vec<_> = snapshot.outcomes.digests().difference(&self.told).copied().collect();
        outcomes.sort_by_key(|digest| (snapshot.outcomes.get(digest).unwrap().position, *digest));
        for digest in outcomes {
            let outcome = snapshot.outcomes.get(&digest).unwrap();
            let asked = self.asked.get(&digest).map_or("what was in it", String::as_str);
            let result = match &outcome.result {
                Ok(accepted) => format!("accepted for serial {}, {}", accepted.serial, accepted.title),
                Err(refusal) => format!("refused, {}", refusal.code()),
            };
            writeln!(self.text, "  {} {asked}: {result}", outcome.position).unwrap();
            self.told.insert(digest);
        }
        if executed.published {
            writeln!(self.text, "  published: {:?}", snapshot.serials.values().flatten().collect::<Vec<_>>()).unwrap();
        }
    }
}

fn describe(signed: &SignedOperation) -> String {
    let Operation { title, action, .. } = &signed.operation;
    let verb = match action {
        Action::Register => "register",
        Action::RegisterWith { .. } => "register on terms",
        Action::Set { .. } => "set records of",
        Action::Transfer { .. } => "transfer",
        Action::Accept => "accept",
        Action::IssueCertificate { .. } => "certify",
        Action::AcceptWithCertificates => "accept with its certificates",
        Action::RevokeCertificate { .. } => "revoke a certificate of",
        Action::Protect { .. } => "protect",
        Action::Cancel => "cancel what waits for",
        Action::CancelOf { .. } => "cancel what one party asked for",
        Action::Release => "release",
        Action::Renew => "renew",
        Action::Notarise { .. } => "notarise for",
        Action::Complete => "complete what waits for",
        Action::ProtectWithCertificates { .. } => "protect with its certificates",
        Action::CompleteWithCertificates => "complete with its certificates what waits for",
        Action::IssueCertificateFor { .. } => "certify for days",
        Action::IssueOneSidedCertificate { side: Side::Server, .. } => "certify a server",
        Action::IssueOneSidedCertificate { side: Side::Client, .. } => "certify a client",
    };
    format!("{verb} {title}")
}

/// Makes a log: an order in which all replicas do their part, and owners whatever they can.
struct Writer {
    fixture: Fixture,
    reader: Reader,
    steps: Vec<Step>,
    signers: Vec<Signer>,
    asked: Vec<Assignment>,
    time: u64,
    rng: ChaCha20Rng,
}

const TITLES: &str = "$ORIGIN names.example.\n$TTL 300\n@ SOA ns host 1 3h 1h 2w 5m\n NS ns\nns A 192.0.2.53\nheld TXT x\n\
     zone.inner NS ns.zone.inner\n";
const INNER: &str =
    "$ORIGIN zone.inner.names.example.\n$TTL 300\n@ SOA ns host 1 3h 1h 2w 5m\n NS ns\nns A 192.0.2.54\n";
const OTHER: &str =
    "$ORIGIN zone.other.names.example.\n$TTL 300\n@ SOA ns host 1 3h 1h 2w 5m\n NS ns\nns A 192.0.2.57\n";
const SLOW: &str = "$ORIGIN zone.slow.names.example.\n$TTL 300\n@ SOA ns host 1 3h 1h 2w 5m\n NS ns\nns A 192.0.2.58\n";
const REGISTRY: &str = "$ORIGIN registry.example.\n$TTL 300\n@ SOA ns host 1 3h 1h 2w 5m\n NS ns\nns A 192.0.2.55\n";

impl Writer {
    fn new() -> Self {
        let primary = Policy { source: ZoneSource::Primary, heartbeat: None, zonemd_names: 0, ..Policy::default() };
        let fixture = deal(&[
            (TITLES, Policy::default()),
            (INNER, Policy::default()),
            (REGISTRY, primary),
            (OTHER, Policy { terms: terms::TERMS, ..Policy::default() }),
            (SLOW, Policy { terms: terms::TERMS, delays: delays::DELAYS, ..Policy::default() }),
            (prefixes::REVERSE, Policy { heartbeat: None, ..Policy::default() }),
            (
                safeguards::GUARDED,
                Policy { heartbeat: None, terms: Terms { notice: 0, ..Terms::FOR_EVER }, ..Policy::default() },
            ),
        ]);
        let signers = (0..REPLICAS).map(|id| fixture.signer(ReplicaId(id), 1)).collect();
        let reader = Reader::new(&fixture.genesis);
        let (steps, asked, rng) = (Vec::new(), Vec::new(), ChaCha20Rng::seed_from_u64(7));
        Self { fixture, reader, steps, signers, asked, time: START, rng }
    }

    /// The next commit. The last replica's block carries `extra`, and all carry what they owe.
    fn step(&mut self, extra: Payload) {
        self.time += 50;
        let machine = &self.reader.machine;
        let round = self.steps.len() as u64 + 1;
        let mut payloads = Vec::new();
        for (id, signer) in (0..).map(ReplicaId).zip(&mut self.signers) {
            let mut payload = if id.0 + 1 == REPLICAS { extra.clone() } else { Payload::default() };
            let scheduler = machine.scheduler();
            let fresh = hash("test randomness", &[&self.time.to_be_bytes(), &[id.0]]).0;
            payload.nonces = signer.refill(scheduler, scheduler.pending().max(8), round, &fresh);
            let owed = self.asked.iter().filter(|asked| scheduler.owes(id, asked.task(), asked.attempt()));
            let rng = &mut self.rng;
            let share =
                |asked: &Assignment| signer.sign(asked).or_else(|| signer.certificate_share(asked, rng)?.compute());
            payload.shares = owed.filter_map(share).collect();
            let secret = self.fixture.sealing(id);
            let owed = machine.sealed().owed_by(id);
            payload.openings = owed.map(|(ticket, text)| Opening { ticket, share: secret.share(text) }).collect();
            payloads.push(payload.to_bytes());
        }
        let coin = CoinValue(hash("test coin", &[&round.to_be_bytes()]).0);
        let step = Step { round, time: Timestamp(self.time), coin, payloads };
        self.asked = self.reader.execute(&step).assignments;
        self.steps.push(step);
    }

    /// Until all is opened, signed and published.
    fn settle(&mut self) {
        for _ in 0..100 {
            self.step(Payload::default());
            if !self.reader.machine.has_work(Timestamp(self.time)) {
                return;
            }
        }
        panic!("{} signatures are missing", self.reader.machine.scheduler().pending());
    }

    fn order(&mut self, operations: Vec<SignedOperation>) {
        self.order_bytes(operations.iter().map(SignedOperation::to_bytes).collect());
    }

    fn order_bytes(&mut self, operations: Vec<Vec<u8>>) {
        self.step(Payload { operations, ..Payload::default() });
    }

    fn seal(&mut self, messages: &[Vec<u8>]) {
        let key = self.fixture.genesis.sealing.key();
        for messages in messages.chunks(limits::MAX_SEALED_PER_BLOCK) {
            let sealed = messages.iter().map(|message| envelope::seal(message, &key, &mut self.rng)).collect();
            self.step(Payload { sealed, ..Payload::default() });
        }
        self.settle();
    }

    /// The title's next operation.
    fn next(&self, title: &str, action: Action) -> Operation {
        let title = Name::parse(title, Some(&self.fixture.genesis.zones[0].apex)).unwrap();
        let directory = self.reader.machine.directory();
        let last = directory.title(&title);
        Operation {
            network: self.fixture.genesis.network(),
            zone: directory.zone_of_title(&title).unwrap_or(&directory.zones()[&apex(TITLES)]).apex.clone(),
            title,
            sequence: last.map_or(0, |last| last.sequence + 1),
            previous: last.map_or(Digest::ZERO, |last| last.head),
            valid_until: Timestamp(self.time + 10 * MINUTE),
            action,
        }
    }

    /// Each of these changes of a title is asked for on its own, in the same state.
    fn set(&mut self, title: &str, lines: &[&str]) {
        let operation = self.next(title, records(title, lines));
        self.order(vec![operation.sign(&alice())]);
    }
}

fn apex(zone: &str) -> Name {
    parse_zone(zone, "test.zone", None, &mut |_| Err(String::new())).unwrap().apex
}

fn alice() -> SecretKey {
    SecretKey::from_seed(&[1; 32])
}

fn bob() -> SecretKey {
    SecretKey::from_seed(&[2; 32])
}

fn records(title: &str, lines: &[&str]) -> Action {
    let title = Name::parse(title, Some(&apex(TITLES))).unwrap();
    let lines: Vec<String> = lines.iter().map(|line| (*line).to_owned()).collect();
    let rrsets = parse_records(&lines, &title, 300).unwrap();
    Action::Set { changes: rrsets.into_iter().map(|(name, rrset)| RecordChange::Put { name, rrset }).collect() }
}

fn write_log() -> (Genesis, Vec<Step>) {
    let mut log = Writer::new();
    log.settle();
    registrations(&mut log);
    changes(&mut log);
    certificates::transfers_and_certificates(&mut log);
    certificates::orders(&mut log);
    certificates::revocations(&mut log);
    certificates::rekeying(&mut log);
    certificates::sold(&mut log);
    lost_certificates::lost_certificates(&mut log);
    accounts::accounts(&mut log);
    sealed(&mut log);
    protections::protections(&mut log);
    time_stamps::time_stamps(&mut log);
    updates::updates(&mut log);
    staging::staging(&mut log);
    safeguards::safeguards(&mut log);
    passkeys::passkeys(&mut log);
    succession::succession(&mut log);
    access::access(&mut log);
    delays::delays(&mut log);
    terms::terms(&mut log);
    registration::registration(&mut log);
    from_a_primary(&mut log);
    member_names::member_names(&mut log);
    rejoining::rejoining(&mut log);
    prefixes::prefixes(&mut log);
    approvals::approvals(&mut log);
    retirement::plan(&mut log);
    proposals::proposals(&mut log);
    for minutes in [10, 24 * 60] {
        log.time += minutes * MINUTE;
        log.settle();
    }
    retries::retries(&mut log);
    retirement::finish(&mut log);
    subtree::subtree(&mut log);
    signatures::signatures(&mut log);
    deeds::deeds(&mut log);
    access::withdrawals(&mut log);
    post_quantum::post_quantum(&mut log);
    proposals::algorithm_14(&mut log);
    (Genesis::clone(&log.fixture.genesis), log.steps)
}

fn registrations(log: &mut Writer) {
    let good = log.next("alice", Action::Register);
    let mut all = vec![good.clone().sign(&alice()), good.clone().sign(&bob())];
    let long = "l".repeat(63);
    let titles =
        [long.as_str(), "-x", "x-", "xn--bcher-kva", "ab--c", "_x", "*", "a_b", "other", "held", "a.b", "x.inner"];
    let elsewhere = ["names.example.", "x.zone.inner.names.example.", "x.registry.example.", "other.example."];
    all.extend(titles.iter().chain(&elsewhere).map(|title| log.next(title, Action::Register).sign(&alice())));
    let carol = log.next("carol", Action::Register);
    let until = |time: u64| Operation { valid_until: Timestamp(time), ..carol.clone() };
    let now = log.time + 50;
    let wrong = [
        Operation { network: Digest::ZERO, ..carol.clone() },
        Operation { zone: apex(INNER), ..carol.clone() },
        Operation { sequence: 1, ..carol.clone() },
        Operation { previous: Digest([1; 32]), ..carol.clone() },
        Operation { action: Action::Accept, ..carol.clone() },
        until(now - 1),
        until(now - limits::LATE_OPERATION_MS),
        until(now - limits::LATE_OPERATION_MS - 1),
        until(now + limits::MAX_OPERATION_VALIDITY_MS + 1),
        until(u64::MAX),
        until(now + limits::MAX_OPERATION_VALIDITY_MS),
    ];
    all.extend(wrong.into_iter().map(|operation| operation.sign(&alice())));
    let again = all.clone();
    log.order(all);
    log.order(again);
    log.settle();
}

fn changes(log: &mut Writer) {
    let (alices, bobs) = (log.next("alice", records("alice", &["@ A 192.0.2.1"])), bob());
    let put = |name: &str, rrset: Rrset| {
        let name = Name::parse(name, Some(&apex(TITLES))).unwrap();
        Action::Set { changes: vec![RecordChange::Put { name, rrset }] }
    };
    let of = |rtype: u16, ttl: u32, rdatas: Vec<Vec<u8>>| Rrset::new(Rtype(rtype), ttl, rdatas);
    let address = |last: u8| vec![192, 0, 2, last];
    let many = |count: usize| (0..count).map(|at| address(at as u8)).collect();
    let actions = [
        Action::Set { changes: Vec::new() },
        put("bob", of(1, 300, vec![address(1)])),
        put("alice", of(1, limits::MAX_TTL + 1, vec![address(1)])),
        put("alice", of(1, 300, Vec::new())),
        put("alice", of(1, 300, vec![vec![1, 2, 3]])),
        put("alice", of(1, 300, many(limits::MAX_RECORDS_PER_RRSET + 1))),
        put("alice", of(6, 300, vec![vec![0; 22]])),
        put("alice", of(41, 300, vec![vec![0; 22]])),
        records("alice", &["c CNAME x.", "c A 192.0.2.1"]),
        records("alice", &["c CNAME x.", "c CNAME y."]),
        records("alice", &["d DNAME x.", "a.d A 192.0.2.1"]),
        records("alice", &["d DNAME x.", "d NS x."]),
        records("alice", &["s DS 1 15 2 0000000000000000000000000000000000000000000000000000000000000000"]),
        records("alice", &["*.w NS x."]),
        Action::Set {
            changes: [1, 2]
                .map(|last| match put("alice", of(1, 300, vec![address(last)])) {
                    Action::Set { mut changes } => changes.remove(0),
                    _ => unreachable!("it sets"),
                })
                .to_vec(),
        },
        Action::Set {
            changes: (0..=limits::MAX_TYPES_PER_NAME as u16)
                .map(|at| {
                    let name = Name::parse("alice", Some(&apex(TITLES))).unwrap();
                    RecordChange::Put { name, rrset: of(65280 + at, 300, vec![vec![1]]) }
                })
                .collect(),
        },
    ];
    let mut all: Vec<_> =
        actions.into_iter().map(|action| Operation { action, ..alices.clone() }.sign(&alice())).collect();
    all.push(Operation { sequence: 7, ..alices.clone() }.sign(&alice()));
    all.push(Operation { previous: Digest::ZERO, ..alices.clone() }.sign(&alice()));
    all.push(alices.sign(&bobs));
    log.order(all);
    log.set(
        "alice",
        &[
            "@ A 192.0.2.1",
            "@ MX 10 mail",
            "@ TXT \"some text\"",
            "@ CAA 0 issue \"example.net\"",
            "mail AAAA 2001:db8::1",
            "www CNAME @",
            "*.wild A 192.0.2.2",
            "_25._tcp.mail TLSA 3 1 1 0000000000000000000000000000000000000000000000000000000000000000",
            "srv SVCB 1 . alpn=h2 port=853",
            "sub NS ns.sub",
            "sub DS 1 15 2 0000000000000000000000000000000000000000000000000000000000000000",
            "ns.sub A 192.0.2.3",
            "old DNAME example.org.",
            "opaque TYPE65280 \\# 2 abcd",
        ],
    );
    let name = Name::parse("opaque.alice", Some(&apex(TITLES))).unwrap();
    let changes = vec![RecordChange::Delete { name, rtype: Rtype(65280) }];
    let delete = log.next("alice", Action::Set { changes }).sign(&alice());
    log.order(vec![delete]);
    log.settle();
}

fn sealed(log: &mut Writer) {
    let open = log.next("sealed", Action::Register).sign(&alice());
    let by = |signer: PublicKey, signature: Signature| SignedOperation { signer, signature, ..open.clone() }.to_bytes();
    let early = Operation { valid_until: Timestamp(u64::MAX), ..log.next("early", Action::Register) };
    log.seal(&[
        open.to_bytes(),
        b"nonsense".to_vec(),
        by(bob().public(), open.signature),
        by(PublicKey([0; 32]), open.signature),
        early.sign(&alice()).to_bytes(),
        open.to_bytes(),
    ]);
    log.order(vec![open]);
    let key = log.fixture.genesis.sealing.key();
    let nothing = key.seal(&[0; SEALED_PADDING], &mut log.rng).to_bytes();
    log.step(Payload { sealed: vec![nothing], ..Payload::default() });
    log.settle();
}

fn from_a_primary(log: &mut Writer) {
    let text = format!("{}www A 192.0.2.56\n", REGISTRY.replace("host 1", "host 7"));
    let file = parse_zone(&text, "test.zone", None, &mut |_| Err(String::new())).unwrap();
    let changes = Changes::between(log.reader.machine.directory(), &file);
    let (candidate, parts) = Candidate::cut(file.serial(), &changes).unwrap();
    let votes = vec![Vote { zone: file.apex.clone(), base: 0, candidate }];
    let parts: Vec<Part> = parts.into_iter().map(|bytes| Part { zone: file.apex.clone(), bytes }).collect();
    // One replica alone, then a second, whose block is made by hand.
    log.step(Payload { votes: votes.clone(), parts: parts.clone(), ..Payload::default() });
    let mut step = log.steps.last().unwrap().clone();
    (step.round, step.time) = (step.round + 1, Timestamp(step.time.0 + 50));
    log.time += 50;
    step.payloads = vec![Payload { votes, parts, ..Payload::default() }.to_bytes()];
    log.asked.extend(log.reader.execute(&step).assignments);
    log.steps.push(step);
    log.settle();
}

/// What the machine, as it is now, makes of a log.
fn verdicts(genesis: &Genesis, steps: &[Step]) -> String {
    let mut reader = Reader::new(genesis);
    for step in steps {
        let _ = reader.execute(step);
    }
    let text =
        format!("rules {}\n{}{}{}", genesis.rules, reader.text, rdata_of_types(), limits_in_force(genesis.rules));
    text + &graphs::committed()
}

fn path(version: u16, file: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(format!("../../../tests/golden/rules-{version}{file}"))
}

fn to_hex(genesis: &Genesis, steps: &[Step]) -> String {
    let lines = std::iter::once(genesis.to_bytes()).chain(steps.iter().map(codec::encode));
    lines.map(|line| data_encoding::HEXLOWER.encode(&line) + "\n").collect()
}

/// None if the encoding is another by now.
fn from_hex(text: &str) -> Option<(Genesis, Vec<Step>)> {
    let mut lines = text.lines().map(|line| data_encoding::HEXLOWER.decode(line.as_bytes()).unwrap());
    let genesis = Genesis::from_bytes(&lines.next()?).ok()?;
    let steps = lines.map(|line| codec::decode::<Step>(&line, usize::MAX).ok());
    Some((genesis, steps.collect::<Option<_>>()?))
}

const WHAT_TO_DO: &str = "what replicas agree on has changed: one with this change and one without it would come to \
    different states. If that is not meant, undo it. If it is, it may hold for the newest rules only, and those before stay as \
    they are; if a release had these, count `rules::NEWEST` up. Then run `make golden`, and look at what `git diff` shows";

#[test]
fn a_change_of_the_rules_needs_a_new_protocol_version() {
    if std::env::var_os("TORRENS_WRITE_GOLDEN").is_some() {
        let (genesis, steps) = write_log();
        std::fs::write(path(NEWEST, "-log.hex"), to_hex(&genesis, &steps)).unwrap();
        std::fs::write(path(NEWEST, ".txt"), verdicts(&genesis, &steps)).unwrap();
    }
    for version in OLDEST..=NEWEST {
        let read = |file| std::fs::read_to_string(path(version, file)).unwrap();
        let Some((genesis, steps)) = from_hex(&read("-log.hex")) else {
            panic!("the log of rules {version} cannot be read any more: {WHAT_TO_DO}");
        };
        assert_eq!(genesis.rules, version);
        let (expected, found) = (read(".txt"), verdicts(&genesis, &steps));
        let differs = expected.lines().zip(found.lines()).find(|(expected, found)| expected != found);
        if let Some((expected, found)) = differs {
            panic!("rules {version}: {WHAT_TO_DO}.\n  it was: {expected}\n  it is:  {found}");
        }
        assert!(expected == found, "rules {version}: {WHAT_TO_DO}");
    }
}

/// Refusals of what is so large, or takes so much before it, that a file of it would be a burden. The limits are
/// frozen.
const TOO_LARGE: [&str; 8] = [
    "too-large",
    "too-many-rrsets",
    "too-many-bytes",
    "too-many-bytes-at-name",
    "certificates-wait",
    "certificates-of-title-wait",
    "too-many-authorizations",
    "too-many-key-changes",
];

/// Only an agent takes a name for a zone of its own.
const OF_AGENT: &str = "servers-of-zone";

/// So that a reason to refuse cannot be left out of the log.
#[test]
fn the_log_has_every_refusal() {
    let source = include_str!("../../../registry/rules/directory/refusal.rs").to_owned()
        + include_str!("../../../registry/zone/records.rs")
        + include_str!("../../../registry/rules/directory/update/fault.rs");
    let codes = source.lines().filter_map(|line| {
        let code = line.trim().strip_prefix("Self::")?.split_once("=> \"")?.1;
        code.strip_suffix("\",")
    });
    let verdicts = std::fs::read_to_string(path(NEWEST, ".txt")).unwrap();
    let is_missing = |code: &&str| {
        !verdicts.contains(&format!("refused, {code}\n")) && !TOO_LARGE.contains(code) && *code != OF_AGENT
    };
    let missing: Vec<&str> = codes.filter(is_missing).collect();
    assert_eq!(missing, [""; 0], "add operations that are refused for these reasons to the log, and run `make golden`");
}
