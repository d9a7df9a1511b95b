//! Seeded moves between the cluster and one provider. A model of a validating resolver judges the guide.

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore, SeedableRng};

use super::observe::{Parent, Referral, Server, Visited, ZoneCopy};
use super::tests::{OTHER, OWN, TTL, at, key, name, server, zone};
use super::*;
use torrens_registry::signing::keyring::parent::ds_of;
use torrens_zone::rdata::rdata_to_text;

const SEEDS: u64 = 300;
const MEMBER: &str = "member";
const PROVIDER: &str = "other";
/// Longer than the TTL of the NS records, which is all that a late observer sees.
const DS_TTL: u32 = TTL + 50_000;

type Hosts = BTreeSet<&'static str>;

#[derive(Clone, PartialEq, Debug)]
struct Delegated {
    ns: Hosts,
    ds: BTreeSet<u8>,
}

#[derive(Clone, Debug)]
struct World {
    goal: Delegation,
    /// The parent's two servers.
    parents: [Delegated; 2],
    cluster_ns: Hosts,
    cluster_has_other_key: bool,
    provider: Provider,
}

#[derive(Clone, Debug)]
struct Provider {
    serves: bool,
    signs: bool,
    /// Whether it copies the cluster's NS records and declaration.
    follows: bool,
    has_cluster_key: bool,
    /// They list only its own key.
    has_cds: bool,
}

/// What a resolver gets from a server.
struct Answer {
    signer: Option<u8>,
    keys: Vec<u8>,
    ns: Hosts,
}

impl World {
    fn new(is_leaving: bool, is_signed: bool) -> Self {
        let (host, signer) = if is_leaving { (MEMBER, OWN) } else { (PROVIDER, OTHER) };
        let delegated =
            Delegated { ns: [host].into(), ds: (is_signed || is_leaving).then_some(signer).into_iter().collect() };
        let leaving = Delegation::Leaving { to: [name(PROVIDER)].into(), is_unsigned: !is_signed };
        let provider = Provider {
            serves: !is_leaving,
            follows: !is_leaving,
            signs: is_signed,
            has_cds: is_signed,
            has_cluster_key: false,
        };
        Self {
            goal: if is_leaving { leaving } else { Delegation::Public },
            parents: [delegated.clone(), delegated],
            cluster_ns: [host].into(),
            cluster_has_other_key: false,
            provider,
        }
    }

    fn answer(&self, host: &str) -> Option<Answer> {
        if host == MEMBER {
            let keys = [OWN].into_iter().chain(self.cluster_has_other_key.then_some(OTHER)).collect();
            return Some(Answer { signer: Some(OWN), keys, ns: self.cluster_ns.clone() });
        }
        let Provider { serves, signs, follows, has_cluster_key, .. } = self.provider;
        let keys = [OTHER].into_iter().chain(has_cluster_key.then_some(OWN)).filter(|_| signs).collect();
        let ns = if follows { self.cluster_ns.clone() } else { [PROVIDER].into() };
        serves.then_some(Answer { signer: signs.then_some(OTHER), keys, ns })
    }

    /// Whether a lookup can fail for a resolver that has any of these NS RRsets, and any of these DS RRsets.
    fn can_fail(&self, known: &[Delegated]) -> bool {
        known.iter().any(|Delegated { ns, .. }| {
            let mut answers = Vec::from_iter(ns.iter().filter_map(|host| self.answer(host)));
            let further = Vec::from_iter(answers.iter().flat_map(|it| &it.ns).filter_map(|host| self.answer(host)));
            answers.extend(further);
            let validates = |ds: &BTreeSet<u8>, keys: &Answer, data: &Answer| {
                keys.signer.is_some_and(|it| ds.contains(&it)) && data.signer.is_some_and(|it| keys.keys.contains(&it))
            };
            let is_bogus = |ds| answers.iter().any(|keys| answers.iter().any(|data| !validates(ds, keys, data)));
            answers.is_empty() || known.iter().any(|it| !it.ds.is_empty() && is_bogus(&it.ds))
        })
    }

    fn servers(&self, hosts: &Referral, via: Option<&Name>) -> Vec<Server> {
        let observe = |host: &'static str| {
            let copy = self.answer(host).map(|Answer { keys, ns, .. }| ZoneCopy {
                goal: (host == MEMBER || self.provider.follows).then(|| self.goal.clone()),
                ns: referral(&ns),
                requested_ds: Vec::from_iter((host == PROVIDER && self.provider.has_cds).then(|| vec![ds(OTHER)])),
                ..server(host, &keys).copy.unwrap()
            });
            Server { copy, via: via.cloned(), ..server(host, &[]) }
        };
        [MEMBER, PROVIDER].into_iter().filter(|host| hosts.contains_key(&name(host))).map(observe).collect()
    }

    fn guide(&self, caches: &mut Caches, now: u32) -> Guide {
        let mut zone = zone(self.goal.clone());
        zone.ns = Rrset::new(Rtype::NS, 1, self.cluster_ns.iter().map(|host| name(host).as_wire().into()).collect());
        if self.cluster_has_other_key {
            let mut foreign = zone.keys.keys[0].clone();
            foreign.foreign = true;
            foreign.record = rdata_to_text(Rtype::DNSKEY, &key(OTHER));
            zone.keys.dnskey.push(foreign.record.clone());
            zone.keys.keys.push(foreign);
        }
        let mut answers = self.parents.to_vec();
        answers.dedup();
        let parent = |it: Delegated| Parent {
            host: name("parent"),
            referral: referral(&it.ns),
            ns_ttl: TTL,
            ds: it.ds.iter().copied().map(ds).collect(),
            ds_ttl: if it.ds.is_empty() { TTL } else { DS_TTL },
            hides_referral: false,
        };
        let parents = Vec::from_iter(answers.into_iter().map(parent));
        let mut visited = Visited::default();
        let delegated =
            Vec::from_iter(parents.iter().flat_map(|it| self.servers(&visited.unvisited(&it.referral), None)));
        let mut reachable = delegated.clone();
        for (server, copy) in delegated.iter().filter_map(|it| Some((it, it.copy.as_ref()?))) {
            reachable.extend(self.servers(&visited.unvisited(&copy.ns), Some(&server.host)));
        }
        let wanted =
            referral(&if self.goal == Delegation::Public { self.cluster_ns.clone() } else { [PROVIDER].into() });
        let seen =
            Observation { parents, reachable, delegated, targets: self.servers(&wanted, None), wanted, obstacle: None };
        Guide::new(zone, seen, caches, at(now))
    }

    /// A step at the parent reaches only its first server.
    fn take(&mut self, guide: &Guide, now: &mut u32) {
        let hosts =
            |names: Vec<&Name>| [MEMBER, PROVIDER].into_iter().filter(|it| names.contains(&&name(it))).collect();
        match &guide.step {
            Step::Copy(_) => {
                self.provider.serves = true;
                self.provider.follows = true;
            }
            Step::ShareKeys(..) => self.provider.has_cluster_key = true,
            Step::WithdrawCds(..) => self.provider.has_cds = false,
            Step::AddForeignKeys(_) => self.cluster_has_other_key = true,
            Step::RemoveForeignKeys(_) => self.cluster_has_other_key = false,
            Step::SetDs(keys) => {
                self.parents[0].ds = [OWN, OTHER].into_iter().filter(|it| keys.contains(&key(*it))).collect()
            }
            Step::SetNs(names) => self.cluster_ns = hosts(names.iter().collect()),
            Step::Delegate => self.parents[0].ns = hosts(guide.seen.as_ref().unwrap().wanted.keys().collect()),
            Step::Detach(_) => {
                self.provider.follows = false;
                self.provider.has_cluster_key = false;
            }
            Step::Wait(_, until) => *now = u32::try_from(until.0 / 1000).unwrap(),
            Step::Unknown(Obstacle::ParentDiffers(..)) => self.parents[1] = self.parents[0].clone(),
            _ => {}
        }
    }

    /// The parent follows the CDS records of the provider to which it delegates (RFC 7344).
    fn poll_cds(&mut self) {
        let is_polled = |it: &Delegated| it.ns.contains(PROVIDER) && it.ds.contains(&OTHER);
        if self.provider.has_cds && self.provider.serves && self.parents.iter().all(is_polled) {
            self.parents.iter_mut().for_each(|parent| parent.ds = [OTHER].into());
        }
    }

    /// Takes any step or undoes it, whether or not it is due.
    fn meddle(&mut self, rng: &mut ChaCha20Rng) {
        let hosts = Hosts::from_iter([MEMBER, PROVIDER].into_iter().filter(|_| below(rng, 2) == 0));
        let ds = BTreeSet::from_iter([OWN, OTHER].into_iter().filter(|_| below(rng, 2) == 0));
        let parents = &mut self.parents[below(rng, 2)..];
        match below(rng, 9) {
            0 => parents.iter_mut().for_each(|parent| parent.ns = hosts.clone()),
            1 => parents.iter_mut().for_each(|parent| parent.ds = ds.clone()),
            2 if !hosts.is_empty() => self.cluster_ns = hosts,
            3 => self.cluster_has_other_key ^= true,
            4 => self.provider.serves ^= true,
            5 => self.provider.signs ^= true,
            6 => self.provider.follows ^= true,
            7 => self.provider.has_cluster_key ^= true,
            _ => self.poll_cds(),
        }
    }
}

fn below(rng: &mut ChaCha20Rng, bound: usize) -> usize {
    rng.next_u32() as usize % bound
}

fn ds(seed: u8) -> Vec<u8> {
    ds_of(&name("zone"), &key(seed))
}

fn referral(hosts: &Hosts) -> Referral {
    hosts.iter().map(|host| (name(host), [].into())).collect()
}

#[test]
fn status_lists_a_problem_whenever_a_resolver_can_fail() {
    let mut failures = 0;
    for seed in 0..SEEDS {
        let mut rng = ChaCha20Rng::seed_from_u64(seed);
        let mut world = World::new(seed % 2 == 0, seed % 4 < 2);
        let mut caches = Caches::default();
        let mut now = 0;
        for _ in 0..30 {
            let guide = world.guide(&mut caches, now);
            if guide.step == Step::Left {
                break;
            }
            if world.can_fail(&world.parents) {
                failures += 1;
                assert!(guide.problem().is_some(), "seed {seed}: {world:?}");
                // Only a lost delegation needs an earlier observation.
                let is_delegated = world.parents.iter().all(|parent| !parent.ns.is_empty());
                assert!(
                    !is_delegated || world.guide(&mut Caches::default(), now).problem().is_some(),
                    "seed {seed}: {world:?}"
                );
            }
            if below(&mut rng, 3) == 0 { world.meddle(&mut rng) } else { world.take(&guide, &mut now) }
        }
    }
    assert!(failures > SEEDS);
}

#[test]
fn following_the_advice_breaks_no_lookup_and_ends_the_move() {
    for seed in 0..SEEDS {
        let mut rng = ChaCha20Rng::seed_from_u64(seed);
        let mut world = World::new(seed % 2 == 0, seed % 4 < 2);
        let mut operators = [Caches::default(), Caches::default()];
        let mut now = 0;
        // The parent's earlier answers, each with the last time at which it was served.
        let mut served = Vec::<(Delegated, u32)>::new();
        let has_ended = (0..200).any(|_| {
            let operator = &mut operators[usize::from(below(&mut rng, 4) == 0)];
            // A further operator takes over, who has seen nothing.
            if below(&mut rng, 20) == 0 {
                *operator = Caches::default();
            }
            let guide = world.guide(operator, now);
            assert_eq!(guide.fault, None, "seed {seed}: {world:?}");
            served.extend(world.parents.clone().map(|answer| (answer, now)));
            world.take(&guide, &mut now);
            if below(&mut rng, 2) == 0 {
                world.poll_cds();
            }
            let current = &world.parents[0];
            let cached = served.iter().map(|(Delegated { ns, ds }, time)| Delegated {
                ns: if now < time + TTL { ns } else { &current.ns }.clone(),
                ds: if now < time + if ds.is_empty() { TTL } else { DS_TTL } { ds } else { &current.ds }.clone(),
            });
            let mut known = Vec::from_iter(cached.chain(world.parents.clone()));
            known.dedup();
            assert!(!world.can_fail(&known), "seed {seed}, after {:?}: {world:?}", guide.step);
            matches!(guide.step, Step::Done | Step::Left)
        });
        assert!(has_ended, "seed {seed}: {world:?}");
    }
}
