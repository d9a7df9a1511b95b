//! Members that exchange messages in memory, in any order, and what each of them can do to the others.

mod dealerless;
pub(crate) mod p384;
mod post_quantum;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore, SeedableRng};

use super::card::{CardError, Facts};
use super::keys::{Bundle, Key, Shares};
use super::plan::PlanError;
use super::protocol::{Agreement, Phase};
use super::statement::{Commitments, Signed, Statement};
use super::transcript::Contribution;
use super::*;
use torrens_core::codec;
use torrens_core::committee::{Committee, ReplicaId};
use torrens_core::crypto::coin::CoinSecret;
use torrens_core::crypto::digest::Digest;
use torrens_core::crypto::ecdsa::EcdsaSecret;
use torrens_core::crypto::ed25519::{SecretKey, Signature};
use torrens_core::crypto::frost::FrostSecret;
use torrens_core::crypto::shoup::{self, RsaPublic, RsaSecret};
use torrens_core::time::Timestamp;
use torrens_machine::authorities::DealtRsa;
use torrens_machine::genesis::Genesis;
use torrens_registry::directory::rules;
use torrens_registry::signing::policy::Policy;
use torrens_zone::master::parse_zone;
use torrens_zone::name::Name;

type Authorities = Vec<DealtRsa>;

fn facts(id: u8) -> Facts {
    Facts {
        name: format!("Member {id}"),
        dns: ([192, 0, 2, id], 53).into(),
        http: format!("m{id}.example:5304"),
        peers: format!("m{id}.example:5305"),
    }
}

struct Member {
    keys: Arc<MemberKeys>,
    ceremony: Ceremony,
    /// What its disk has.
    dealing: Bundle,
    noted: Option<Commitments>,
    kept: Option<(Digest, Genesis, Shares)>,
    root: Option<EcdsaRootShare>,
    finished: Option<Vec<Agreement>>,
    stopped: Option<(Option<ReplicaId>, String)>,
}

struct World {
    plan: Arc<Plan>,
    members: Vec<Member>,
    /// By sender and receiver.
    links: BTreeMap<(u8, u8), VecDeque<Vec<u8>>>,
    authorities: Arc<dyn Fn() -> Authorities>,
    rng: ChaCha20Rng,
    lie: Option<Lie>,
    /// A link that loses everything.
    cut: Option<(u8, u8)>,
}

/// Member `by` sends the members `to` an altered contribution to one signing round.
#[derive(Clone, Copy)]
struct Lie {
    by: u8,
    round: usize,
    to: &'static [u8],
    alter: fn(&mut Contribution),
}

/// What clients are told is another module's business.
fn told(_: &Plan, genesis: &Genesis) -> Digest {
    genesis.network()
}

fn plan(cards: Vec<Card>) -> Plan {
    let zone = "$ORIGIN example.\n$TTL 300\n@ SOA ns h 1 2 3 4 5\n@ NS ns\nns A 192.0.2.1\n";
    let zone = parse_zone(zone, "example.zone", None, &mut |_| Err("none".into())).unwrap();
    Plan {
        rules: rules::NEWEST,
        digest: Plan::digest_of("the plan"),
        created: Timestamp(1_800_000_000_000),
        committee: Committee::new(cards.len()).unwrap(),
        members: cards,
        registry: SecretKey::from_seed(&[9; 32]).public(),
        zones: vec![(zone, Policy::default())],
        authority_dealer: ReplicaId(1),
    }
}

fn p384_seed(id: u8) -> Option<zeroize::Zeroizing<[u8; 32]>> {
    Some([id; 32].into())
}

impl World {
    fn new(seed: u64) -> Self {
        Self::with_rules(seed, rules::NEWEST)
    }

    fn with_rules(seed: u64, rules: u16) -> Self {
        Self::with_plan(seed, |plan| plan.rules = rules)
    }

    fn with_plan(seed: u64, change: impl FnOnce(&mut Plan)) -> Self {
        Self::with_cards(seed, Card::new, change)
    }

    fn with_cards(
        seed: u64,
        card: fn(Facts, &MemberKeys) -> Result<Card, CardError>,
        change: impl FnOnce(&mut Plan),
    ) -> Self {
        let mut rng = ChaCha20Rng::seed_from_u64(seed);
        let keys: Vec<_> = (0..4).map(|_| Arc::new(MemberKeys::generate(&mut rng))).collect();
        let cards = (0..).zip(&keys).map(|(id, keys)| card(facts(id), keys).unwrap());
        let mut plan = plan(cards.collect());
        change(&mut plan);
        let plan = Arc::new(plan);
        plan.check().unwrap();
        let committee = plan.committee.clone();
        let keys_to_deal = plan.authority_keys();
        let authorities: Arc<dyn Fn() -> Authorities> = Arc::new(move || {
            let deal = |key| {
                let (p, q) = shoup::fixture_primes_of(key);
                shoup::deal(&committee, p, q, &mut ChaCha20Rng::from_seed([5; 32])).unwrap()
            };
            (0..keys_to_deal).map(deal).collect()
        });
        let mut world =
            Self { plan, members: Vec::new(), links: BTreeMap::new(), authorities, rng, lie: None, cut: None };
        for (id, keys) in (0..).zip(keys) {
            let dealing = world.deal(id);
            let begun = Ceremony::begin_with_seed(
                Arc::clone(&world.plan),
                Arc::clone(&keys),
                p384_seed(id),
                dealing.clone(),
                None,
                told,
            );
            let (ceremony, effects) = begun.unwrap();
            let (noted, kept, root, finished, stopped) = Default::default();
            world.members.push(Member { keys, ceremony, dealing, noted, kept, root, finished, stopped });
            world.perform(id, effects);
        }
        world
    }

    fn deal(&mut self, id: u8) -> Bundle {
        let authorities = if self.plan.authority_dealer.0 == id { (self.authorities)() } else { Vec::new() };
        keys::deal(&self.plan, ReplicaId(id), &authorities, &mut self.rng).unwrap()
    }

    fn perform(&mut self, id: u8, effects: Vec<Effect>) {
        for effect in effects {
            let member = &mut self.members[usize::from(id)];
            match effect {
                Effect::Broadcast(bytes) => {
                    for to in (0..4).filter(|&to| to != id) {
                        self.links.entry((id, to)).or_default().push_back(bytes.clone());
                    }
                }
                Effect::Note(commitments) => member.noted = Some(commitments),
                Effect::Keep(outcome) => {
                    let Outcome { session, genesis, shares } = *outcome;
                    member.root = member.ceremony.take_root_share();
                    let before = member.kept.replace((session, genesis, shares));
                    let same = |(session, genesis, _): &(Digest, Genesis, Shares)| (*session, genesis.network());
                    assert!(before.is_none_or(|before| Some(same(&before)) == member.kept.as_ref().map(same)));
                }
                Effect::Finished(agreements) => member.finished = Some(agreements),
                Effect::Stop { culprit, what } => member.stopped = Some((culprit, what)),
            }
        }
    }

    /// Delivers one message; false if there is none.
    fn step(&mut self) -> bool {
        let waiting: Vec<_> = self.links.iter().filter(|(_, link)| !link.is_empty()).map(|(&ends, _)| ends).collect();
        if waiting.is_empty() {
            return false;
        }
        let (from, to) = waiting[self.rng.next_u32() as usize % waiting.len()];
        let bytes = self.links.get_mut(&(from, to)).unwrap().pop_front().unwrap();
        if self.cut != Some((from, to)) && !self.would_confess(from, &bytes) {
            let bytes = self.altered(from, to, &bytes).unwrap_or(bytes);
            let effects = self.members[usize::from(to)].ceremony.receive(ReplicaId(from), &bytes);
            self.perform(to, effects);
        }
        true
    }

    /// The liar's program refers to its unaltered contribution in later rounds. A liar that gave everybody the altered
    /// one keeps those to itself.
    fn would_confess(&self, from: u8, bytes: &[u8]) -> bool {
        let Some(lie) = self.lie.filter(|lie| lie.by == from && lie.to.len() == 3) else { return false };
        let signed: Signed = codec::decode(bytes, usize::MAX).unwrap();
        Contribution::open(&signed, &self.plan).is_some_and(|it| usize::from(it.round) > lie.round)
    }

    fn altered(&self, from: u8, to: u8, bytes: &[u8]) -> Option<Vec<u8>> {
        let Lie { by, round, alter, .. } = self.lie.filter(|lie| lie.by == from && lie.to.contains(&to))?;
        let signed = codec::decode::<Signed>(bytes, usize::MAX).ok().filter(|signed| signed.author.0 == by)?;
        let mut lie = Contribution::open(&signed, &self.plan).filter(|it| usize::from(it.round) == round)?;
        alter(&mut lie);
        let key = &self.members[usize::from(by)].keys.identity;
        let lie = Contribution::new(&self.plan, lie.round.into(), lie.parts, lie.previous, key);
        Some(lie.sign(&self.plan, signed.author, key))
    }

    fn run(&mut self) {
        while self.step() {}
    }

    /// Everybody says what it has heard, and is told what it lacks. False if no link has anything to deliver.
    fn pass_on(&mut self) -> bool {
        for (of, to) in (0..4).flat_map(|of| (0..4).map(move |to| (of, to))).filter(|(of, to)| of != to) {
            let held = self.members[usize::from(to)].ceremony.held();
            let lacking = self.members[usize::from(of)].ceremony.lacking(held).cloned();
            self.links.entry((of, to)).or_default().extend(lacking);
        }
        let has_delivered = self.step();
        self.run();
        has_delivered
    }

    /// Its process ends and starts again: what was on its links is lost, and all tell it what they said.
    fn restart(&mut self, id: u8) {
        let Member { dealing, noted, .. } = &self.members[usize::from(id)];
        let (dealing, noted) = (dealing.clone(), noted.clone());
        self.restart_with(id, dealing, noted);
    }

    fn restart_with(&mut self, id: u8, dealing: Bundle, noted: Option<Commitments>) {
        for other in (0..4).filter(|&other| other != id) {
            self.links.insert((id, other), VecDeque::new());
            self.links.insert((other, id), self.members[usize::from(other)].ceremony.said().cloned().collect());
        }
        let (plan, keys) = (Arc::clone(&self.plan), Arc::clone(&self.members[usize::from(id)].keys));
        let (ceremony, effects) = Ceremony::begin_with_seed(plan, keys, p384_seed(id), dealing, noted, told).unwrap();
        self.members[usize::from(id)].ceremony = ceremony;
        self.perform(id, effects);
    }

    fn culprits(&self) -> Vec<Option<ReplicaId>> {
        self.members.iter().filter_map(|member| member.stopped.as_ref().map(|(culprit, _)| *culprit)).collect()
    }

    fn assert_finished(&self) {
        let networks: Vec<Digest> =
            self.members.iter().map(|member| member.kept.as_ref().unwrap().1.network()).collect();
        assert!(networks.iter().all(|network| *network == networks[0]));
        for (member, id) in self.members.iter().zip(0..) {
            assert_eq!(member.finished.as_ref().map(Vec::len), Some(4), "{:?}", member.ceremony.waits_for());
            let (_, genesis, shares) = member.kept.as_ref().unwrap();
            assert_eq!(Genesis::from_bytes(&genesis.to_bytes()).unwrap(), *genesis);
            let zone = &genesis.zones[0];
            let share = shares.zones[&zone.apex].as_slice().try_into().unwrap();
            assert!(FrostSecret::from_bytes(ReplicaId(id), share, &zone.key).is_ok());
            assert!(genesis.coin.matches(&CoinSecret::from_bytes(&shares.coin).unwrap()));
            assert!(genesis.signing_authority().is_ok());
            for (label, key) in &genesis.founding_keys().keys {
                assert!(EcdsaSecret::from_bytes(ReplicaId(id), &shares.zones[label], key).is_some());
            }
            assert_eq!(member.root.is_some(), self.plan.authority_dealer == crate::plan::NO_DEALER);
            if self.plan.dealer().is_none() {
                assert!(shares.authority.is_empty() && shares.root.is_none());
                continue;
            }
            assert!(RsaSecret::from_bytes(&shares.authority).unwrap().belongs_to(&genesis.authority.key));
            assert_eq!(shares.root.is_some(), genesis.root.is_some());
            assert_eq!(genesis.root.is_some(), genesis.rules >= rules::WITH_ISSUING_AUTHORITY);
            if let Some(root) = &shares.root {
                assert!(RsaSecret::from_bytes(&root.share).unwrap().belongs_to(&root.key));
                assert_ne!(root.key, genesis.authority.key);
            }
        }
    }
}

#[test]
fn members_starting_in_any_order_reach_one_genesis_with_a_share_each() {
    for seed in 0..3 {
        let mut world = World::new(seed);
        assert_eq!(world.members[0].ceremony.waits_for().0, Phase::Commitments);
        world.run();
        assert_eq!(world.culprits(), []);
        world.assert_finished();
    }
}

/// Their plan is of an earlier release: the authority is the root, and messages are what they were.
#[test]
fn a_plan_for_an_earlier_protocol_version_creates_a_single_ca() {
    let mut world = World::with_rules(31, rules::WITH_ISSUING_AUTHORITY - 1);
    world.run();
    assert_eq!(world.culprits(), []);
    world.assert_finished();
    let (_, genesis, _) = world.members[0].kept.as_ref().unwrap();
    assert_eq!(genesis.signing_authority().unwrap().path_length(), 0);
}

/// At any step: before it committed to anything that others saw, while they deal, after it agreed.
#[test]
fn a_member_that_restarts_at_any_step_finishes_with_the_others() {
    for steps in (0..60).step_by(9) {
        let mut world = World::new(100 + steps);
        (0..steps).for_each(|_| _ = world.step());
        let id = (steps / 9 % 4) as u8;
        world.restart(id);
        world.run();
        assert_eq!(world.culprits(), [], "after {steps} steps");
        world.assert_finished();
    }
}

/// Sends what member `by` signs, and nothing that its own program says.
fn says(world: &mut World, by: u8, to: &[u8], statement: &Statement) {
    let signed =
        Signed::new(&world.plan.digest, statement, ReplicaId(by), &world.members[usize::from(by)].keys.identity);
    for &to in to {
        world.links.entry((by, to)).or_default().push_back(codec::encode(&signed));
    }
}

#[test]
fn all_members_blame_the_dealer_of_a_bad_share_of_any_key() {
    for key in [Key::Coin, Key::Heads, Key::Sealing, Key::Zone(0), Key::Authority, Key::Root] {
        let mut world = World::new(11);
        let (liar, victim) = (ReplicaId(1), ReplicaId(3));
        let mut bundle = world.deal(liar.0);
        bundle.spoil(&world.plan, key, victim);
        world.restart_with(liar.0, bundle, None);
        world.run();
        assert_eq!(world.culprits(), [Some(liar); 4], "{key:?}");
        assert!(world.members.iter().all(|member| member.finished.is_none()));
    }
}

/// Or it could choose its part after it saw the others', and lead some to one network and some to another.
#[test]
fn a_member_that_deals_again_after_the_others_is_blamed_even_if_all_restarted() {
    let liar = ReplicaId(2);
    let mut world = World::new(21);
    while !world.members.iter().all(|member| member.ceremony.waits_for().0 > Phase::Dealings) {
        assert!(world.step());
    }
    let other = world.deal(liar.0);
    for id in [0, 1, 3] {
        world.restart(id);
    }
    world.restart_with(liar.0, other, None);
    world.run();
    for (id, member) in (0..).map(ReplicaId).zip(&world.members).filter(|(id, _)| *id != liar) {
        assert_eq!(member.stopped.as_ref().map(|(culprit, _)| *culprit), Some(Some(liar)), "{id}");
    }
    assert!(world.members.iter().all(|member| member.finished.is_none()));
}

#[test]
fn withholding_a_message_from_one_member_does_not_make_it_look_silent() {
    let mut world = World::new(22);
    loop {
        world.links.remove(&(2, 0));
        if !world.step() {
            break;
        }
    }
    assert_eq!(world.members[0].ceremony.waits_for(), (Phase::SameView, vec![ReplicaId(2)]));
    for _ in 0..6 {
        world.links.remove(&(2, 0));
        world.pass_on();
    }
    assert_eq!(world.culprits(), []);
    world.assert_finished();
}

/// 7 divides p − 1 and not the order of v: the shares that were handed out pass every check, and make no signature.
#[test]
fn ca_key_shares_that_cannot_sign_are_detected_before_any_member_agrees() {
    #[derive(serde::Deserialize)]
    struct Dealt {
        key: RsaPublic,
        shares: Vec<String>,
    }
    let Dealt { key, shares } = serde_json::from_str(include_str!("testdata/hollow_key.json")).unwrap();
    let shares = shares.iter().map(|share| data_encoding::HEXLOWER.decode(share.as_bytes()).unwrap());
    assert_eq!(key.check(), Ok(()));
    let tried = shares.map(|share| {
        assert!(RsaSecret::from_bytes(&share).unwrap().belongs_to(&key));
        share_check::shares(&[(&key, &share)], &Digest::ZERO).unwrap()
    });
    let tried: Vec<_> = tried.collect();
    let tried: Vec<&[_]> = tried.iter().map(Vec::as_slice).collect();
    assert_eq!(share_check::judge(&[&key], &tried, &Digest::ZERO), Err(None));
}

#[test]
fn an_invalid_signature_share_is_blamed_on_its_author() {
    let (p, q) = shoup::fixture_primes();
    let (key, secrets) = shoup::deal(&Committee::new(4).unwrap(), p, q, &mut ChaCha20Rng::from_seed([5; 32])).unwrap();
    let shares = |secret: &RsaSecret| share_check::shares(&[(&key, &secret.to_bytes())], &Digest::ZERO).unwrap();
    let tried: Vec<_> = secrets.iter().map(shares).collect();
    let mut given: Vec<&[_]> = tried.iter().map(Vec::as_slice).collect();
    assert_eq!(share_check::judge(&[&key], &given, &Digest::ZERO), Ok(()));
    given[3] = &tried[2];
    assert_eq!(share_check::judge(&[&key], &given, &Digest::ZERO), Err(Some(ReplicaId(3))));
    given[3] = &[];
    assert_eq!(share_check::judge(&[&key], &given, &Digest::ZERO), Err(Some(ReplicaId(3))));
}

#[test]
fn false_complaints_double_commitments_and_agreement_to_another_genesis_are_blamed() {
    let liar = ReplicaId(2);
    let mut world = World::new(12);
    says(&mut world, 2, &[0], &Statement::Commit(Digest([1; 32])));
    world.run();
    assert!(world.culprits().contains(&Some(liar)) && world.members.iter().all(|member| member.finished.is_none()));

    for lie in 0..2 {
        let mut world = World::new(13 + lie);
        while world.members[0].ceremony.waits_for().0 != Phase::Agreement {
            assert!(world.step());
        }
        let (session, genesis, _) = world.members[0].kept.as_ref().unwrap();
        let (session, network) = (*session, genesis.network());
        let key = world.members[0].keys.transport.key();
        let complaint = world.members[2].keys.transport.complain(&key, &Digest::ZERO);
        let statement = match lie {
            0 => Statement::Complain { session, dealer: ReplicaId(0), key: Key::Coin, complaint },
            _ => Statement::Agree { session, network: Digest([1; 32]), clients: Signature::from_bytes([0; 64]) },
        };
        assert_ne!(network, Digest([1; 32]));
        // Or the others may have all agreed before the lie comes.
        world.links.clear();
        says(&mut world, 2, &[0], &statement);
        world.run();
        assert_eq!(world.members[0].stopped.as_ref().map(|(culprit, _)| *culprit), Some(Some(liar)), "{lie}");
        assert!(world.members[0].finished.is_none());
    }
}

/// Whoever was interrupted when all others had finished needs no more than this text.
#[test]
fn the_agreements_of_all_members_authenticate_a_cluster() {
    let mut world = World::new(5);
    world.run();
    let (session, genesis, _) = world.members[2].kept.as_ref().unwrap();
    let signatures = world.members[0].finished.clone().unwrap();
    let text = agreements::write(&world.plan, genesis.network(), &signatures);
    let read = |network, text: &str| agreements::read(&world.plan, (*session, network), genesis.network(), text);
    assert_eq!(read(genesis.network(), &text), Some(signatures));
    assert_eq!(read(Digest::ZERO, &text), None);
    assert_eq!(agreements::read(&world.plan, (*session, genesis.network()), Digest::ZERO, &text), None);
    let without_one: Vec<&str> = text.lines().take(5).collect();
    assert_eq!(read(genesis.network(), &without_one.join("\n")), None);
}

#[test]
fn a_card_is_read_back_and_a_changed_one_is_refused() {
    let mut rng = ChaCha20Rng::from_seed([3; 32]);
    let keys = MemberKeys::generate(&mut rng);
    let card = Card::new(facts(1), &keys).unwrap();
    let text = card.to_string();
    assert_eq!((Card::parse(&text), keys.have_made(&card)), (Ok(card.clone()), true));
    assert!(text.len() < 500 && !text.contains('\n'), "{text}");
    assert_eq!(card.fingerprint().len(), 24);
    for at in ["torrens-member:".len() + 4, text.len() / 2, text.len() - 1] {
        let mut bytes = text.clone().into_bytes();
        bytes[at] = if bytes[at] == b'A' { b'B' } else { b'A' };
        let changed = String::from_utf8(bytes).unwrap();
        assert_eq!(Card::parse(&changed), Err(CardError::Damaged));
    }
    assert_eq!(Card::parse("card"), Err(CardError::NotACard));
    assert_eq!(Card::parse(&text[..text.len() - 9]), Err(CardError::Damaged));
    // Invisible, turned around, and with somebody else's fingerprint.
    let names = ["a\u{200b}", "a\u{202e}b", "University  6187 0e85 5ff1 467f cf11", "University 6187-0e85-5ff1"];
    for (name, peers) in names.map(|name| (name, "a:1")).into_iter().chain([
        ("", "a:1"),
        ("a\u{7}", "a:1"),
        ("a", "a:0"),
        ("a", "no port"),
        ("a", "a b:1"),
    ]) {
        let facts = Facts { name: name.into(), peers: peers.into(), ..facts(1) };
        assert!(matches!(Card::new(facts, &keys), Err(CardError::Facts(_))), "{name} {peers}");
    }
}

#[test]
fn a_plan_with_a_member_twice_or_too_few_is_refused() {
    let world = World::new(7);
    let plan = (*world.plan).clone();
    let mut twice = plan.clone();
    twice.members[3] = twice.members[0].clone();
    assert!(matches!(twice.check(), Err(PlanError::Twice { .. })));
    let mut few = plan.clone();
    few.members.pop();
    assert!(matches!(few.check(), Err(PlanError::Members { found: 3, expected: 4 })));
    let mut zones = plan;
    zones.zones.clear();
    assert!(matches!(zones.check(), Err(PlanError::NoZones)));
}

/// Otherwise all members would find out after they dealt.
#[test]
fn a_plan_that_cannot_produce_a_cluster_is_refused() {
    let world = World::new(7);
    let refused = |change: &dyn Fn(&mut Plan)| {
        let mut plan = (*world.plan).clone();
        change(&mut plan);
        plan.check().unwrap_err().to_string()
    };
    let label = "a".repeat(60);
    let long = Name::parse(&format!("{label}.{label}.{label}.{label}.example."), None).unwrap();
    assert!(refused(&|plan| plan.zones[0].0.apex = long.clone()).contains("too long for a heartbeat record"));
    for apex in [Name::parse("*.example.", None).unwrap(), torrens_zone::label::reserved("0")] {
        assert!(refused(&|plan| plan.zones[0].0.apex = apex.clone()).contains("cannot issue certificates for zone"));
    }
    assert!(refused(&|plan| plan.created = Timestamp(u64::MAX)).contains("certificate authority"));
    assert!(refused(&|plan| plan.zones[0].1.validity = 1).contains("policy of example."));
}
